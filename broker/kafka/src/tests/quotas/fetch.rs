//! `consumer_byte_rate`. `crate::tests::share_groups` has the test of ShareFetch.

use super::*;

const KEY: &str = "consumer_byte_rate";

/// Reads batches of 500 bytes for two minutes, without heeding the throttle time. Returns how many.
async fn consume(mut client: Client<'_>) -> i64 {
    let (mut offset, end) = (0, Instant::now() + 120 * SECOND);
    while Instant::now() < end {
        let bytes = fetched_bytes(&client.call(12, &fetch(offset)).await);
        assert!(bytes <= 1000, "a fetch is cut to one second of the quota");
        offset += bytes as i64 / 500;
    }
    offset
}

#[tokio::test(start_paused = true)]
async fn consumers_that_share_a_quota_get_it_together_and_none_starves() {
    let server = Server::with_quota(KEY, 1000.0);
    server.fill(400, 500);
    let consumers = ["a", "b", "c"].map(|id| consume(server.connect("alice", id)));
    let batches = futures::future::join_all(consumers).await;
    let seconds = batches.iter().sum::<i64>() / 2;
    assert!((120..=120 + 17).contains(&seconds), "{batches:?}");
    assert!(batches.iter().all(|count| *count >= 60), "{batches:?}");
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_larger_than_the_whole_window_is_delivered() {
    let server = Server::with_quota(KEY, 1000.0);
    server.fill(2, 25_000);
    let mut client = server.connect("alice", "app");
    let first = client.call(12, &fetch(0)).await;
    assert_eq!(fetched_bytes(&first), 25_000);
    assert_eq!(first.throttle_time_ms, 15_000);
    let since = Instant::now();
    assert_eq!(fetched_bytes(&client.call(12, &fetch(1)).await), 25_000);
    assert_eq!(since.elapsed().as_secs(), 15);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_over_the_quota_is_empty_and_its_session_continues() {
    let server = Server::with_quota(KEY, 1000.0);
    let in_session = |session_id, session_epoch| {
        let mut request = fetch(0);
        (request.session_id, request.session_epoch) = (session_id, session_epoch);
        if session_epoch > 0 {
            request.topics.clear();
        }
        request
    };
    let mut member = server.connect("alice", "app");
    let id = member.call(12, &in_session(0, 0)).await.session_id;
    assert_ne!(id, 0);
    server.fill(1, 12_000);
    server.connect("alice", "app").call(12, &fetch(0)).await;

    let empty = member.call(12, &in_session(id, 1)).await;
    assert_eq!((empty.error_code, empty.session_id), (0, id));
    assert_eq!((empty.responses.len(), empty.throttle_time_ms), (0, 2000));
    let mut newcomer = server.connect("alice", "app");
    let empty = newcomer.call(12, &in_session(0, 0)).await;
    assert_eq!((empty.responses.len(), empty.throttle_time_ms), (0, 2000));
    assert_eq!(empty.session_id, 0);
    assert_eq!(server.test.broker.fetch_sessions.len(), 1);

    let next = member.call(12, &in_session(id, 2)).await;
    assert_eq!((fetched_bytes(&next), next.session_id), (12_000, id));
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_is_charged_for_what_it_returns() {
    let server = Server::with_quota(KEY, 1000.0);
    let mut client = server.connect("alice", "app");
    let mut request = fetch(0);
    (request.max_wait_ms, request.min_bytes) = (10_000, 1 << 20);
    let idle = client.call(12, &request).await;
    assert_eq!((fetched_bytes(&idle), idle.throttle_time_ms), (0, 0));
    let since = Instant::now();
    let (response, ()) = tokio::join!(client.call(12, &request), async {
        sleep(3 * SECOND).await;
        server.fill(1, 12_000);
    });
    assert_eq!(since.elapsed().as_secs(), 3, "min_bytes is cut too");
    assert_eq!(fetched_bytes(&response), 12_000);
    assert_eq!(response.throttle_time_ms, 2000);
}
