//! Creating, changing and deleting topics.

use chronik_core::metadata::ConfigResource;
use chronik_core::metadata::mirror::MirrorChange;
use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use tonic::{Code, Request, Status};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::Cluster;

fn topic(partitions: u32, replicas: u32, configs: &[(&str, &str)]) -> ApplyTopicRequest {
    let configs = configs
        .iter()
        .map(|&(name, value)| (name.into(), value.into()));
    ApplyTopicRequest {
        topic: "t".to_owned(),
        partitions: Some(partitions),
        replication_factor: Some(replicas),
        configs: configs.collect(),
        ..Default::default()
    }
}

fn named(name: &str) -> ApplyTopicRequest {
    ApplyTopicRequest {
        topic: name.to_owned(),
        ..Default::default()
    }
}

async fn apply(
    cluster: &Cluster,
    request: ApplyTopicRequest,
) -> Result<ApplyTopicResponse, Status> {
    Ok(cluster
        .service()
        .apply_topic(Request::new(request))
        .await?
        .into_inner())
}

async fn delete(
    cluster: &Cluster,
    name: &str,
    id: Option<&str>,
    epoch: Option<u64>,
) -> Result<bool, Status> {
    let request = DeleteTopicRequest {
        operator_epoch: epoch,
        topic: name.to_owned(),
        topic_id: id.map(str::to_owned),
    };
    Ok(cluster
        .service()
        .delete_topic(Request::new(request))
        .await?
        .into_inner()
        .deleted)
}

fn targets(cluster: &Cluster) -> Vec<Vec<i32>> {
    let image = cluster.image();
    let partitions = image.topic("t").unwrap().partitions.iter();
    partitions
        .map(|it| it.target().iter().map(|node| node.get()).collect())
        .collect()
}

#[tokio::test]
async fn a_topic_is_created_then_changed_and_a_repeated_request_writes_nothing() {
    let cluster = Cluster::of(3).await;
    let first = topic(
        2,
        1,
        &[
            ("retention.ms", "5"),
            ("segment.ms", "6000"),
            ("flush.ms", "7"),
        ],
    );
    let mut second = topic(4, 3, &[("retention.ms", "8")]);
    second.reset = vec!["flush.ms".to_owned(), "cleanup.policy".to_owned()];
    for (request, expected) in [(first, (true, 2, 1, 0)), (second, (false, 4, 3, 2))] {
        let it = apply(&cluster, request.clone()).await.unwrap();
        assert_eq!(
            (
                it.created,
                it.partitions,
                it.replication_factor,
                it.reassigning
            ),
            expected
        );
        assert!(it.changed && it.topic_id.len() == 22);
        let index = cluster.image().index();
        let unchanged = ApplyTopicResponse {
            created: false,
            changed: false,
            ..it
        };
        assert_eq!(apply(&cluster, request).await.unwrap(), unchanged);
        assert_eq!(apply(&cluster, named("t")).await.unwrap(), unchanged);
        assert_eq!(cluster.image().index(), index);
    }
    assert!(targets(&cluster).iter().all(|replicas| replicas.len() == 3));
    let (image, resource) = (cluster.image(), ConfigResource::Topic("t".into()));
    let configs: Vec<_> = image.configs(&resource).collect();
    assert_eq!(configs, [("retention.ms", "8"), ("segment.ms", "6000")]);
}

#[tokio::test]
async fn a_fenced_node_keeps_its_replicas_gets_no_new_ones_and_loses_surplus_first() {
    let cluster = Cluster::of(4).await;
    cluster
        .topic(&[&[0, 1], &[2, 3], &[0, 1, 2], &[2, 1, 3, 0]], 0)
        .await;
    cluster.fence(1).await;
    let applied = apply(&cluster, topic(4, 3, &[])).await.unwrap();
    assert_eq!(applied.reassigning, 3);
    assert_eq!(
        targets(&cluster),
        [[0, 1, 3], [2, 3, 0], [0, 1, 2], [2, 3, 0]]
    );
}

#[tokio::test]
async fn an_invalid_request_changes_nothing() {
    let cluster = Cluster::of(2).await;
    apply(&cluster, topic(2, 1, &[])).await.unwrap();
    apply(&cluster, named("a.b")).await.unwrap();
    let index = cluster.image().index();
    let good = [("retention.ms", "5")];
    let contradictory = ApplyTopicRequest {
        reset: vec!["retention.ms".to_owned()],
        ..topic(2, 1, &good)
    };
    for (request, code, why) in [
        (
            topic(1, 1, &good),
            Code::InvalidArgument,
            "can't be removed",
        ),
        (
            topic(0, 1, &good),
            Code::InvalidArgument,
            "at least 1 partition",
        ),
        (
            topic(2, 0, &good),
            Code::InvalidArgument,
            "at least 1 replica",
        ),
        (
            topic(u32::MAX, 1, &good),
            Code::InvalidArgument,
            "at most 10000",
        ),
        (topic(2, 3, &good), Code::FailedPrecondition, "only 2"),
        (topic(3, 3, &good), Code::FailedPrecondition, "only 2"),
        (
            topic(3, 2, &[("colour", "red")]),
            Code::InvalidArgument,
            "colour",
        ),
        (
            topic(3, 2, &[("retention.ms", "x")]),
            Code::InvalidArgument,
            "retention.ms",
        ),
        (contradictory, Code::InvalidArgument, "sets and resets"),
        (named("a_b"), Code::InvalidArgument, "collides"),
        (named("a/b"), Code::InvalidArgument, "name is invalid"),
        (
            named("__consumer_offsets"),
            Code::InvalidArgument,
            "internal",
        ),
        (
            named("__cluster_metadata"),
            Code::InvalidArgument,
            "internal",
        ),
    ] {
        let status = apply(&cluster, request).await.unwrap_err();
        assert!(
            status.code() == code && status.message().contains(why),
            "{why}: {status}"
        );
    }
    for (name, id) in [("__transaction_state", None), ("t", Some("7"))] {
        let status = delete(&cluster, name, id, None).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
    }
    assert_eq!(cluster.image().index(), index);
}

#[tokio::test]
async fn a_topic_is_deleted_once_and_only_with_its_own_id_and_the_current_lease() {
    let cluster = Cluster::of(1).await;
    let (stale, current) = (Some(cluster.lease().await), Some(cluster.lease().await));
    let earlier = apply(&cluster, named("t")).await.unwrap().topic_id;
    assert!(delete(&cluster, "t", None, None).await.unwrap());
    let id = apply(&cluster, named("t")).await.unwrap().topic_id;

    assert!(
        !delete(&cluster, "t", Some(&earlier), current)
            .await
            .unwrap()
    );
    let refused = delete(&cluster, "t", Some(&id), stale).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let unchanged = ApplyTopicRequest {
        operator_epoch: stale,
        ..named("t")
    };
    assert_eq!(
        apply(&cluster, unchanged).await.unwrap_err().code(),
        Code::PermissionDenied
    );

    assert!(delete(&cluster, "t", Some(&id), current).await.unwrap());
    assert!(!delete(&cluster, "t", Some(&id), current).await.unwrap());
    assert!(cluster.image().topic("t").is_none());
}

#[tokio::test]
async fn a_topic_with_surplus_partitions_can_get_its_other_changes() {
    let cluster = Cluster::of(2).await;
    apply(&cluster, topic(4, 1, &[])).await.unwrap();
    let request = ApplyTopicRequest {
        keep_surplus_partitions: true,
        ..topic(2, 2, &[("retention.ms", "5")])
    };
    let applied = apply(&cluster, request.clone()).await.unwrap();
    assert_eq!((applied.partitions, applied.replication_factor), (4, 2));
    assert!(targets(&cluster).iter().all(|it| it.len() == 2));
    let (image, resource) = (cluster.image(), ConfigResource::Topic("t".into()));
    let configs: Vec<_> = image.configs(&resource).collect();
    assert_eq!(configs, [("retention.ms", "5")]);
    assert!(!apply(&cluster, request).await.unwrap().changed);
}

#[tokio::test]
async fn mirror_rule_12_requests_about_a_topic_of_a_mirror_wait_for_promotion() {
    let cluster = Cluster::of(1).await;
    let change = |change| cluster.apply(change_mirror(&cluster.image(), "old", change));
    cluster.apply(create_mirror("old", "t|later")).await;
    let topics = vec![new_mirror_topic("t", 1, &[&[0]])];
    change(MirrorChange::CreateTopics(topics)).await;
    // A paused topic can be deleted by a person, but not because a resource is gone.
    change(MirrorChange::SetPaused(true)).await;
    for status in [
        apply(&cluster, named("t")).await.unwrap_err(),
        apply(&cluster, named("later")).await.unwrap_err(),
        delete(&cluster, "t", None, None).await.unwrap_err(),
    ] {
        let message = status.message();
        assert_eq!(status.code(), Code::FailedPrecondition, "{message}");
        // The operator of commit f23af196 looks for the last words, and later ones for the reason.
        assert!(message.contains("mirror old") && message.contains("waits for promotion"));
        let reason = status.metadata().get("chronik-error-reason");
        assert_eq!(reason.unwrap(), "ERROR_REASON_MIRROR_TOPIC");
    }
    assert!(apply(&cluster, named("other")).await.unwrap().created);
    assert!(!delete(&cluster, "later", None, None).await.unwrap());

    let (topics, at_ms) = (None, 0);
    change(MirrorChange::FailOver { topics, at_ms }).await;
    assert!(apply(&cluster, topic(2, 1, &[])).await.unwrap().changed);
    assert!(apply(&cluster, named("later")).await.unwrap().created);
    assert!(delete(&cluster, "t", None, None).await.unwrap());
}

async fn set_for_all(cluster: &Cluster, name: &str, value: &str) -> Result<(), Status> {
    let request = SetConfigsRequest {
        values: [(name.to_owned(), value.to_owned())].into(),
        ..Default::default()
    };
    let response = cluster.service().set_configs(Request::new(request)).await;
    response.map(drop)
}

#[track_caller]
fn assert_violates(status: &Status, reason: &str) {
    let has = |text| status.message().contains(text);
    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
    assert!(has("POLICY_VIOLATION") && has(reason), "{status}");
}

#[tokio::test]
async fn a_request_that_breaks_a_rule_for_topics_changes_nothing() {
    let cluster = Cluster::of(3).await;
    for (rule, value) in [
        ("min.replicas", "2"),
        ("max.partitions", "3"),
        ("min.retention.ms", "10"),
    ] {
        let name = format!("chronik.topic.rules.{rule}");
        set_for_all(&cluster, &name, value).await.unwrap();
    }
    let lowered = set_for_all(&cluster, "log.retention.ms", "9").await;
    let refused = lowered.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().contains("rules.min.retention.ms"));
    // First the topic is new, and then it exists.
    for _ in 0..2 {
        let index = cluster.image().index();
        for (request, rule) in [
            (topic(3, 1, &[("segment.ms", "5")]), "rules.min.replicas"),
            (topic(4, 2, &[("segment.ms", "5")]), "rules.max.partitions"),
            (
                topic(3, 3, &[("retention.ms", "9")]),
                "rules.min.retention.ms",
            ),
        ] {
            assert_violates(&apply(&cluster, request).await.unwrap_err(), rule);
        }
        assert_eq!(cluster.image().index(), index);
        apply(&cluster, topic(2, 2, &[])).await.unwrap();
    }
    assert!(
        cluster
            .reassign(0, &[1])
            .await
            .contains("rules.min.replicas")
    );

    set_for_all(&cluster, "chronik.topic.rules.max.partitions", "1")
        .await
        .unwrap();
    let older = topic(2, 2, &[("segment.ms", "5")]);
    assert!(apply(&cluster, older).await.unwrap().changed);
}

#[tokio::test]
async fn a_protected_topic_is_not_deleted() {
    let cluster = Cluster::of(1).await;
    let protected = |value| topic(1, 1, &[("chronik.deletion.protection", value)]);
    apply(&cluster, protected("true")).await.unwrap();
    let refused = delete(&cluster, "t", None, None).await;
    assert_violates(&refused.unwrap_err(), "is protected against deletion");
    apply(&cluster, protected("false")).await.unwrap();
    assert!(delete(&cluster, "t", None, None).await.unwrap());
}
