//! Groups: what their members need, and what their descriptions show.

use chronik_protocol::message;
use kafka_wire::*;

use super::requests::Requests;
use super::*;

const NONE: [i16; 0] = [];

fn assigned(response: &ConsumerGroupHeartbeatResponse) -> Vec<Uuid> {
    let topics = response
        .assignment
        .iter()
        .flat_map(|it| &it.topic_partitions);
    topics.map(|topic| topic.topic_id).collect()
}

#[tokio::test]
async fn a_consumer_needs_read_on_its_group_and_its_topic() {
    let f = Fixture::start().await;
    f.allow(&["read group g", "read topic t"]);
    let alice = f.connect("alice");
    let find = message!(FindCoordinatorRequest {
        coordinator_keys: vec!["g".into()]
    });
    assert_eq!(alice.errors(6, find).await, NONE);
    assert_eq!(
        alice.errors(10, f.requests(10).commit_offset("g")).await,
        NONE
    );
    let joined = alice.call(1, Requests::join_consumer_group()).await;
    assert_eq!(assigned(&joined), [f.topic_id]);

    let describe = message!(ConsumerGroupDescribeRequest {
        group_ids: vec!["g".into()],
        include_authorized_operations: true
    });
    let described = alice.call(1, describe.clone()).await;
    let read_and_describe = 1 << 3 | 1 << 8;
    assert_eq!(described.groups[0].authorized_operations, read_and_describe);
    let all_offsets = message!(OffsetFetchRequest {
        group_id: "g".into(),
        topics: None
    });
    assert_eq!(alice.call(7, all_offsets.clone()).await.topics.len(), 1);

    f.revoke("read topic t");
    let described = alice.call(1, describe).await;
    assert_eq!(
        (errors(&described), described.groups[0].members.len()),
        (vec![TOPIC_DENIED], 0)
    );
    let offsets = alice.call(7, all_offsets).await;
    assert_eq!((errors(&offsets), offsets.topics.len()), (vec![], 0));
}

#[tokio::test]
async fn a_list_has_the_groups_that_may_be_described() {
    let f = Fixture::start().await;
    for group in ["g", "other"] {
        let commit = f.requests(9).commit_offset(group);
        assert_eq!(f.connect("admin").errors(9, commit).await, NONE);
    }
    for (right, count) in [
        ("read topic t", 0),
        ("read group g", 1),
        ("describe cluster kafka-cluster", 2),
    ] {
        f.allow(&[right]);
        let listed = f
            .connect("alice")
            .call(5, ListGroupsRequest::default())
            .await;
        assert_eq!(listed.groups.len(), count, "{right}");
    }
}

#[tokio::test]
async fn a_regular_expression_stands_for_the_topics_that_may_be_described() {
    let f = Fixture::start().await;
    let other = wire_id(f.test.node.create("t2", 1));
    f.allow(&["read group g", "read topic t"]);
    let alice = f.connect("alice");
    let mut request = Requests::join_consumer_group();
    request.subscribed_topic_names = None;
    request.subscribed_topic_regex = Some(".*".into());
    let joined = alice.call(1, request.clone()).await;
    assert_eq!(assigned(&joined), [f.topic_id]);

    f.revoke("read topic t");
    f.allow(&["read topic t2"]);
    // The member owns nothing, so it needs no heartbeat to give up `t`.
    request.member_epoch = joined.member_epoch;
    let reassigned = async {
        loop {
            let response = alice.call(1, request.clone()).await;
            assert_eq!(response.error_code, 0);
            request.member_epoch = response.member_epoch;
            if assigned(&response) == [other] {
                break;
            }
        }
    };
    in_time(&f.test, reassigned).await;
}

#[tokio::test]
async fn a_streams_application_needs_create_on_its_internal_topics() {
    let f = Fixture::start().await;
    f.allow(&["read group g", "read topic t", "describe topic log"]);
    let alice = f.connect("alice");
    let exists = || f.test.broker.metadata.image().topic("log").is_some();
    let response = alice.call(1, Requests::join_streams_group()).await;
    let detail = &response.status.unwrap()[0].status_detail;
    assert!(
        detail.contains("log (not authorized to CREATE it)"),
        "{detail}"
    );
    assert!(!exists());

    f.allow(&["create topic log"]);
    assert_eq!(alice.errors(1, Requests::join_streams_group()).await, NONE);
    assert!(exists());
    let describe = message!(StreamsGroupDescribeRequest {
        group_ids: vec!["g".into()]
    });
    assert_eq!(alice.errors(0, describe.clone()).await, NONE);
    f.revoke("describe topic log");
    assert_eq!(alice.errors(0, describe).await, [TOPIC_DENIED]);
}
