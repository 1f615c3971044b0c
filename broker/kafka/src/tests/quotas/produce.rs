//! `producer_byte_rate`.

use super::*;

const KEY: &str = "producer_byte_rate";

#[tokio::test(start_paused = true)]
async fn records_are_stored_and_answered_at_once_and_the_next_request_waits() {
    let server = Server::with_quota(KEY, 1000.0);
    let mut client = server.connect("alice", "app");
    let since = Instant::now();
    assert_eq!(client.produce(13_000).await, 3000);
    assert!(since.elapsed() < SECOND);
    assert_eq!(server.records(), 1);
    assert_eq!(client.muted_seconds().await, 3);
    assert_eq!(client.muted_seconds().await, 0);
    assert_eq!(server.connect("bob", "app").produce(13_000).await, 0);
}

/// Such a client never learns of the throttle time.
#[tokio::test(start_paused = true)]
async fn a_flood_without_acknowledgements_is_stored_at_the_quota_even_after_its_client_left() {
    let server = Server::with_quota(KEY, 1000.0);
    let mut client = server.connect("alice", "app");
    for _ in 0..100 {
        client.send(9, &produce(2000, 0)).await;
    }
    drop(client.stream);
    sleep(100 * SECOND).await;
    let stored = server.records();
    assert!((50..=57).contains(&stored), "{stored} requests of 2 s each");
    let ended = timeout(110 * SECOND, client.connection).await;
    assert!(matches!(ended, Ok(Ok(CloseReason::ClosedByClient))));
    assert_eq!(server.records(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_user_shares_its_quota_and_a_default_client_id_does_not() {
    let server = Server::with_quota(KEY, 1000.0);
    let any_client = ("client-id", None);
    server.test.set_quota(&[any_client], KEY, Some(1000.0));
    let is_throttled = async |user, id| server.connect(user, id).produce(6000).await > 0;
    assert!(!is_throttled("alice", "one").await);
    assert!(is_throttled("alice", "other").await);
    assert!(!is_throttled("bob", "one").await);
    assert!(is_throttled("carol", "one").await);

    let mut client = server.connect("bob", "first");
    assert_eq!(client.produce(6000).await, 0);
    client.id = "one";
    assert!(client.produce(1000).await > 0, "each request has its id");
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_quota_holds_from_the_next_request_on() {
    let server = Server::start();
    let mut client = server.connect("alice", "app");
    for (quota, throttle_time_ms) in [
        (None, 0),
        (Some(1000.0), 3000),
        (Some(1_000_000.0), 0),
        (Some(1000.0), 3026),
        (None, 0),
    ] {
        server.test.set_quota(&[ALICE], KEY, quota);
        assert_eq!(client.produce(13_000).await, throttle_time_ms, "{quota:?}");
    }
}
