//! Stop grants.

use chronik_core::metadata::{Command, ConfigResource, Outcome};
use tonic::{Code, Request, Response, Status};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::Cluster;

async fn prepare_stop(
    cluster: &Cluster,
    node: i32,
) -> Result<Response<PrepareStopResponse>, Status> {
    let request = PrepareStopRequest {
        node,
        ..Default::default()
    };
    cluster.service().prepare_stop(Request::new(request)).await
}

#[tokio::test]
async fn only_one_stop_is_granted_at_a_time_and_only_if_it_is_safe() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1, 2], &[1]], 1).await;
    let minimum = Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))],
    };
    assert_eq!(cluster.apply(minimum).await, Outcome::Done);
    let is_safe = |node| {
        cluster
            .service()
            .is_safe_to_stop(Request::new(IsSafeToStopRequest { node }))
    };
    let one = is_safe(1).await.expect("answered").into_inner();
    assert!(one.safe, "{one:?}");
    assert_eq!(
        one.unavoidable,
        [Partition {
            topic: "t".to_owned(),
            partition: 1
        }]
    );
    let grant = prepare_stop(&cluster, 1)
        .await
        .expect("granted")
        .into_inner()
        .grant
        .expect("answered");
    assert_eq!(
        (grant.node, grant.leaders_left),
        (1, 0),
        "partition 1 has no other replica, so its leader can't move"
    );
    let other = prepare_stop(&cluster, 2).await.expect_err("one at a time");
    assert_eq!(other.code(), Code::FailedPrecondition);
    cluster.fence(0).await;
    let two = is_safe(2).await.expect("answered").into_inner();
    assert!(!two.safe, "{two:?}");
    assert_eq!(
        two.reasons[0],
        "1 partition would have fewer in-sync replicas than min.insync.replicas"
    );
    assert_eq!(
        two.blocking,
        [Partition {
            topic: "t".to_owned(),
            partition: 0
        }]
    );
    assert_eq!(
        is_safe(7).await.err().map(|it| it.code()),
        Some(Code::NotFound),
        "there is no node 7"
    );
}

#[tokio::test]
async fn a_granted_stop_can_be_cancelled() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1, 2]], 1).await;
    let cancel = |node| {
        cluster
            .service()
            .cancel_stop(Request::new(CancelStopRequest {
                node,
                ..Default::default()
            }))
    };
    prepare_stop(&cluster, 1).await.expect("granted");
    cancel(2)
        .await
        .expect("node 2 has no grant, so this does nothing");
    assert_eq!(cluster.describe().await.stop.map(|it| it.node), Some(1));
    cancel(1).await.expect("cancelled");
    let described = cluster.describe().await;
    assert_eq!(described.stop, None);
    assert!(!described.nodes[1].stopping, "it may lead again");
    prepare_stop(&cluster, 2)
        .await
        .expect("the next one is granted at once");
}

#[tokio::test]
async fn only_copies_are_told_apart_from_partitions_that_a_stop_interrupts() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1], &[1]], 1).await;
    let minimum = Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))],
    };
    assert_eq!(cluster.apply(minimum).await, Outcome::Done);
    for (node, unavoidable, only_copies) in [(0, 1, vec![]), (1, 2, vec![1])] {
        let request = Request::new(IsSafeToStopRequest { node });
        let answer = cluster.service().is_safe_to_stop(request).await;
        let answer = answer.expect("answered").into_inner();
        assert_eq!(answer.unavoidable.len(), unavoidable);
        assert_eq!(answer.only_copies_total, Some(only_copies.len() as u32));
        let listed: Vec<i32> = answer.only_copies.iter().map(|it| it.partition).collect();
        assert_eq!(listed, only_copies);
    }
}
