//! `controller_mutation_rate`. At one partition per second, the token bucket holds 11.

use super::*;

const EXCEEDED: i16 = 89;

fn start() -> Server {
    Server::with_quota("controller_mutation_rate", 1.0)
}

fn has_topic(server: &Server, name: &str) -> bool {
    server.test.broker.metadata.image().topic(name).is_some()
}

#[tokio::test(start_paused = true)]
async fn topics_beyond_the_quota_are_refused_until_the_throttle_time_is_over() {
    let server = start();
    let mut client = server.connect("alice", "app");
    let mut validation = create_topics(&[("v", 100)]);
    validation.validate_only = true;
    assert_eq!(client.call(6, &validation).await.topics[0].error_code, 0);
    let topics = [("t", 100), ("a", 16), ("b", 1)];
    let exists = 36;
    let expected = (vec![exists, 0, EXCEEDED], 4900);
    assert_eq!(client.create(6, &topics).await, expected);
    assert!(!has_topic(&server, "b"));
    assert_eq!(client.create(6, &[("b", 1)]).await, (vec![0], 0));
}

#[tokio::test(start_paused = true)]
async fn old_versions_are_carried_out_and_then_throttled() {
    let server = start();
    let mut client = server.connect("alice", "app");
    let created = client.create(5, &[("a", 16), ("b", 1)]).await;
    assert_eq!(created, (vec![0, 0], 5900));
    assert_eq!(client.muted_seconds().await, 6);
}

#[tokio::test(start_paused = true)]
async fn added_and_deleted_partitions_count() {
    let server = start();
    let add = |count| {
        let topics = vec![message!(CreatePartitionsTopic {
            name: "t".into(),
            count,
            assignments: None
        })];
        message!(CreatePartitionsRequest {
            topics,
            timeout_ms: 100
        })
    };
    let delete = message!(DeleteTopicsRequest {
        topic_names: vec!["t".into()],
        timeout_ms: 100
    });
    let connect = || server.connect("alice", "app");
    assert_eq!(connect().call(2, &add(14)).await.throttle_time_ms, 1900);
    let refused = connect().call(3, &add(15)).await;
    assert_eq!(refused.results[0].error_code, EXCEEDED);
    let refused = connect().call(5, &delete).await;
    assert_eq!(refused.responses[0].error_code, EXCEEDED);
    sleep(60 * SECOND).await;
    assert_eq!(connect().call(4, &delete).await.throttle_time_ms, 2900);
    assert!(!has_topic(&server, "t"));
}

#[tokio::test(start_paused = true)]
async fn automatic_creation_waits_for_the_quota_and_does_not_throttle() {
    let server = start();
    let mut client = server.connect("alice", "app");
    let names: Vec<String> = (0..20).map(|index| format!("auto-{index}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let created = || names.iter().filter(|it| has_topic(&server, it)).count();
    assert_eq!(client.call(9, &metadata(&names)).await.throttle_time_ms, 0);
    assert_eq!(created(), 12);
    sleep(10 * SECOND).await;
    client.call(9, &metadata(&names)).await;
    assert_eq!(created(), 20);
}
