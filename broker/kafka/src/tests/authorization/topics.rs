//! What a client learns about topics, and which topics it can create and delete.

use chronik_protocol::message;
use kafka_wire::delete_topics_request::DeleteTopicState;
use kafka_wire::*;

use super::requests::Requests;
use super::*;

const UNKNOWN_TOPIC: i16 = 3;

#[tokio::test]
async fn lists_leave_out_forbidden_topics_and_an_id_does_not_reveal_its_name() {
    let f = Fixture::start().await;
    f.test.node.create("mine", 1);
    f.allow(&["write topic mi*"]);
    let alice = f.connect("alice");
    let all = message!(MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true
    });
    let response = alice.call(10, all).await;
    let topics = response
        .topics
        .iter()
        .map(|it| (it.name.as_deref(), it.topic_authorized_operations));
    let write_and_describe = 1 << 4 | 1 << 8;
    assert_eq!(
        topics.collect::<Vec<_>>(),
        [(Some("mine"), write_and_describe)]
    );
    assert_eq!(response.cluster_authorized_operations, 0);
    let response = alice
        .call(0, DescribeTopicPartitionsRequest::default())
        .await;
    let topics = response
        .topics
        .iter()
        .map(|it| (it.name.as_deref(), it.topic_authorized_operations));
    assert_eq!(
        topics.collect::<Vec<_>>(),
        [(Some("mine"), write_and_describe)]
    );

    let by_id = message!(metadata_request::MetadataRequestTopic {
        topic_id: f.topic_id,
        name: None
    });
    let response = alice
        .call(
            12,
            message!(MetadataRequest {
                topics: Some(vec![by_id])
            }),
        )
        .await;
    let topic = &response.topics[0];
    assert_eq!(
        (topic.error_code, topic.name.as_deref()),
        (TOPIC_DENIED, None)
    );
    let response = alice.call(12, Requests::metadata(&["t"])).await;
    assert_eq!(response.topics[0].topic_id, Uuid::ZERO);
}

#[tokio::test]
async fn a_topic_is_created_only_with_create_on_it_or_on_the_cluster() {
    let f = Fixture::start().await;
    let alice = f.connect("alice");
    let exists = |name| f.test.broker.metadata.image().topic(name).is_some();
    f.allow(&["write topic *"]);
    assert_eq!(
        alice.errors(12, Requests::metadata(&["a"])).await,
        [TOPIC_DENIED]
    );
    let mut without_creation = Requests::metadata(&["a"]);
    without_creation.allow_auto_topic_creation = false;
    assert_eq!(alice.errors(12, without_creation).await, [UNKNOWN_TOPIC]);
    assert!(!exists("a"));

    f.allow(&["create topic a"]);
    let errors = alice.errors(12, Requests::metadata(&["a", "b"])).await;
    assert_eq!(errors, [UNKNOWN_TOPIC, TOPIC_DENIED]);
    assert_eq!((exists("a"), exists("b")), (true, false));

    f.allow(&["create cluster kafka-cluster", "describe-configs topic c"]);
    for (name, config_error) in [("b", TOPIC_DENIED), ("c", 0)] {
        let response = alice.call(7, Requests::create_topic(name)).await;
        let topic = &response.topics[0];
        assert_eq!(
            (topic.error_code, topic.topic_config_error_code),
            (0, config_error)
        );
        assert_eq!(
            topic.configs.as_ref().unwrap().is_empty(),
            config_error != 0
        );
    }
}

#[tokio::test]
async fn a_deletion_reveals_only_what_may_be_described() {
    let f = Fixture::start().await;
    let alice = f.connect("alice");
    let delete = async |topics: Vec<DeleteTopicState>| {
        let request = message!(DeleteTopicsRequest {
            topics,
            timeout_ms: 100
        });
        let results = alice.call(6, request).await.responses.into_iter();
        results
            .map(|it| (it.error_code, it.name.is_some(), !it.topic_id.is_zero()))
            .collect::<Vec<_>>()
    };
    let by_id = || {
        message!(DeleteTopicState {
            topic_id: f.topic_id
        })
    };
    let by_name = |name: &str| {
        message!(DeleteTopicState {
            name: Some(name.into())
        })
    };
    let all = || vec![by_id(), by_name("t"), by_name("missing")];
    let name_denied = (TOPIC_DENIED, true, false);
    assert_eq!(
        delete(all()).await,
        [(TOPIC_DENIED, false, true), name_denied, name_denied]
    );
    f.allow(&["describe topic *"]);
    assert_eq!(
        delete(all()).await,
        [
            (TOPIC_DENIED, true, true),
            name_denied,
            (UNKNOWN_TOPIC, true, false)
        ]
    );
    f.allow(&["delete topic t"]);
    assert_eq!(delete(vec![by_id()]).await, [(0, true, true)]);
}
