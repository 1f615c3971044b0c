//! The admin APIs, with mirror topics and the names that a mirror includes.

use std::time::Duration;

use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{TransactionResult, TransactionVersion};
use chronik_coordinator::runtime::{Producer, TransactionMarker};
use chronik_coordinator::transaction::MarkerTarget;
use chronik_core::metadata::ConfigResource;
use chronik_core::metadata::testing::Cluster;
use chronik_protocol::{ErrorCode, message};
use kafka_wire::create_partitions_request::CreatePartitionsTopic;
use kafka_wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::{
    CreatePartitionsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    MetadataRequest,
};

use super::*;
use crate::api::{create_partitions, delete_records, delete_topics, describe_configs, metadata};
use crate::common::configs::{ConfigAlteration, alter, resource_type};
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::topics::RequestedTopic;

const REFUSED: i16 = ErrorCode::PolicyViolation.code();

#[tokio::test]
async fn mirror_rule_12_only_the_mirror_creates_the_names_that_it_includes() {
    let broker = start(false);
    let create = |name: &str| {
        let requested = RequestedTopic {
            name: name.to_owned(),
            partitions: 1,
            replication_factor: 1,
            ..RequestedTopic::default()
        };
        let planned = requested.plan(
            ControllerClient::new(&broker.broker),
            &broker.node.plane.image(),
        );
        planned.map(drop).map_err(|error| error.code)
    };
    assert_eq!(create("t"), Err(ErrorCode::TopicAlreadyExists));
    assert_eq!(create("other"), Ok(()));
    for is_paused in [true, false] {
        change(&broker, MirrorChange::SetPaused(is_paused));
        assert_eq!(create("t2"), Err(ErrorCode::PolicyViolation));
    }
    let request = message!(MetadataRequest {
        topics: Some(vec![message!(MetadataRequestTopic {
            name: Some("t2".into())
        })]),
        allow_auto_topic_creation: true
    });
    let response = metadata::handle(&broker.context::<MetadataRequest>(9), request).await;
    assert_eq!(
        response.decoded().topics[0].error_code,
        ErrorCode::UnknownTopicOrPartition.code()
    );
    assert!(broker.node.plane.image().topic("t2").is_none());
    fail_over(&broker);
    assert_eq!(create("t2"), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_12_clients_change_neither_the_partitions_nor_the_records() {
    let broker = start(false);
    copy(&broker, 5);

    let topic = message!(CreatePartitionsTopic {
        name: "t".into(),
        count: 2,
        assignments: None
    });
    let request = message!(CreatePartitionsRequest {
        topics: vec![topic],
        timeout_ms: 1000,
        validate_only: true
    });
    let context = broker.context::<CreatePartitionsRequest>(3);
    let response = create_partitions::handle(&context, request).await;
    assert_eq!(response.results[0].error_code, REFUSED);

    let topic = message!(DeleteRecordsTopic {
        name: "t".into(),
        partitions: vec![message!(DeleteRecordsPartition { offset: 2 })]
    });
    let request = message!(DeleteRecordsRequest {
        topics: vec![topic]
    });
    let response =
        delete_records::handle(&broker.context::<DeleteRecordsRequest>(2), request).await;
    assert_eq!(response.topics[0].partitions[0].error_code, REFUSED);

    let marker = TransactionMarker {
        producer: Producer {
            id: ProducerId::new(1),
            epoch: ProducerEpoch::FIRST,
        },
        result: TransactionResult::Abort,
        coordinator_epoch: 0,
        version: TransactionVersion::V1,
    };
    let partition = partition(&broker);
    let target = MarkerTarget {
        id: partition.id(),
        leader_epoch: partition.led_epoch().expect("this node leads"),
    };
    let errors = broker
        .broker
        .transactions
        .append_markers(marker, &[target])
        .await;
    assert_eq!(errors, [ErrorCode::PolicyViolation]);
    let offsets = partition.offsets();
    assert_eq!((offsets.log_start.get(), offsets.log_end.get()), (0, 5));

    let request = message!(DeleteTopicsRequest {
        topic_names: vec!["t".into()],
        timeout_ms: 1000
    });
    let context = broker.context::<DeleteTopicsRequest>(5);
    let refused = delete_topics::handle(&context, request.clone())
        .await
        .responses
        .remove(0);
    assert_eq!(refused.error_code, REFUSED);
    assert!(
        refused
            .error_message
            .is_some_and(|it| it.contains("--exclude-topics"))
    );
    change(
        &broker,
        MirrorChange::PauseTopics(vec![Cluster::topic_id(1)]),
    );
    assert_eq!(
        delete_topics::handle(&context, request).await.responses[0].error_code,
        0
    );
}

#[tokio::test]
async fn mirror_rule_13_only_local_settings_can_be_changed() {
    let broker = start(false);
    let copied = MirrorChange::SetTopicConfigs {
        topic: Cluster::topic_id(1),
        changes: vec![("retention.ms".to_owned(), Some("5".to_owned()))],
    };
    change(&broker, copied);
    let resource = ConfigResource::Topic("t".into());
    let replace = async |settings: &[(&str, &str)]| {
        let setting =
            |(name, value): &(&str, &str)| ((*name).to_owned(), Some((*value).to_owned()));
        let alteration = ConfigAlteration::Replace(settings.iter().map(setting).collect());
        let controller = ControllerClient::new(&broker.broker);
        let deadline = RequestDeadline::after(Duration::from_secs(5));
        let altered = alter(controller, &resource, &alteration, false, deadline).await;
        altered.map_err(|error| error.code)
    };
    let local = ("min.insync.replicas", "1");
    assert_eq!(
        replace(&[("retention.ms", "6")]).await,
        Err(ErrorCode::PolicyViolation)
    );
    assert_eq!(replace(&[local]).await, Err(ErrorCode::PolicyViolation));
    assert_eq!(replace(&[("retention.ms", "5"), local]).await, Ok(()));
    assert_eq!(
        broker.node.plane.image().config(&resource, local.0),
        Some("1")
    );
    fail_over(&broker);
    assert_eq!(replace(&[]).await, Ok(()));
}

#[tokio::test]
async fn a_mirror_topic_names_its_mirror_until_it_is_taken_over() {
    let broker = start(false);
    let describe = async |key: &str| {
        let resource = message!(DescribeConfigsResource {
            resource_type: resource_type::TOPIC,
            resource_name: "t".into(),
            configuration_keys: Some(vec![key.into()])
        });
        let request = message!(DescribeConfigsRequest {
            resources: vec![resource]
        });
        let context = broker.context::<DescribeConfigsRequest>(4);
        describe_configs::handle(&context, request)
            .await
            .decoded()
            .results
            .remove(0)
            .configs
    };
    let configs = describe("mirror.name").await;
    let shown: Vec<_> = configs
        .iter()
        .map(|it| (it.value.as_deref(), it.read_only))
        .collect();
    assert_eq!(shown, [(Some("m"), true)]);
    assert_eq!(describe("retention.ms").await.len(), 1);
    fail_over(&broker);
    assert!(describe("mirror.name").await.is_empty());
}
