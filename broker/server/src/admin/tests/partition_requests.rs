//! Reassignments, elections, and filling new nodes.

use tonic::{Code, Request};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::Cluster;

#[tokio::test]
async fn a_reassignment_is_begun_listed_with_its_bytes_and_cancelled() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], 100).await;
    assert_eq!(cluster.reassign(0, &[0, 2]).await, "");
    cluster.set_size(2, 0, 30);
    let list = || async {
        let request = Request::new(ListReassignmentsRequest::default());
        cluster
            .service()
            .list_reassignments(request)
            .await
            .expect("listed")
            .into_inner()
            .reassignments
    };
    let listed = list().await;
    assert_eq!(
        (listed[0].adding.as_slice(), listed[0].removing.as_slice()),
        (&[2][..], &[1][..])
    );
    assert_eq!(listed[0].bytes_left, Some(70));
    assert_eq!(cluster.reassign(0, &[]).await, "");
    assert_eq!(list().await, []);
    assert_ne!(
        cluster.reassign(0, &[]).await,
        "",
        "there is nothing to cancel"
    );
}

/// The drain would begin the reassignment again.
#[tokio::test]
async fn a_reassignment_that_a_drain_needs_is_not_cancelled() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], 100).await;
    cluster.drain(1).await;
    assert_eq!(cluster.reassign(0, &[0, 2]).await, "");
    let refused = cluster.reassign(0, &[]).await;
    assert_eq!(
        refused,
        "the drain of node 1 needs this reassignment; to cancel both: chronik cluster undrain 1"
    );
}

#[tokio::test]
async fn an_invalid_target_is_refused_with_a_reason() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], 100).await;
    cluster.drain(2).await;
    for (replicas, message) in [
        (&[0, 9][..], "there is no node 9"),
        (&[0, 0], "node 0 is named twice"),
        (&[0, 2], "node 2 is being drained"),
    ] {
        assert_eq!(cluster.reassign(0, replicas).await, message);
    }
    assert_eq!(
        cluster.reassign(5, &[0]).await,
        "there is no such partition; the topic has 1"
    );
    let twice = [vec![0], vec![1]].map(|replicas| Target {
        topic: "t".to_owned(),
        replicas,
        ..Default::default()
    });
    assert_eq!(
        cluster.reassign_each(twice.to_vec()).await,
        ["the request names it 2 times"; 2],
        "it is unclear which target is meant"
    );
    let stale = Target {
        topic: "t".to_owned(),
        replicas: vec![1, 0],
        partition_epoch: Some(77),
        ..Default::default()
    };
    assert_eq!(
        cluster.reassign_each(vec![stale]).await,
        ["the partition epoch has changed"]
    );
}

#[tokio::test]
async fn new_nodes_are_filled_once_and_under_the_lease() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1], &[1, 0], &[0, 1]], 10).await;
    let fill = async |nodes: &[i32], operator_epoch| {
        let request = FillNodesRequest {
            operator_epoch,
            nodes: nodes.to_vec(),
        };
        cluster
            .service()
            .fill_nodes(Request::new(request))
            .await
            .map(|answer| answer.into_inner().results)
    };
    let begun = fill(&[2], None).await.expect("begun");
    assert!(
        begun.len() == 2
            && begun
                .iter()
                .all(|result| result.topic == "t" && result.error.is_empty()),
        "{begun:?}"
    );
    let moving = |id: &i32| {
        cluster
            .image()
            .partition(&cluster.partition(*id))
            .expect("the partition exists")
            .reassignment
            .is_some()
    };
    assert_eq!(
        (0..3).filter(moving).count(),
        2,
        "the moves are in the metadata"
    );
    assert_eq!(
        fill(&[2], None).await.expect("answered"),
        [],
        "nothing is left to do"
    );
    let stale = fill(&[2], Some(77))
        .await
        .expect_err("there is no such lease");
    assert_eq!(stale.code(), Code::PermissionDenied);
    assert_eq!(
        fill(&[], None).await.expect_err("no node is named").code(),
        Code::InvalidArgument
    );
    let unknown = fill(&[2, 9], None).await.expect_err("there is no node 9");
    assert_eq!(
        unknown.message(),
        "fill nodes: there is no node 9; see: chronik cluster nodes"
    );
    cluster.fence(2).await;
    let fenced = fill(&[2], None).await.expect_err("the node is fenced");
    assert_eq!(fenced.code(), Code::FailedPrecondition);
    let message = "fill nodes: node 2 is fenced: it is not running, or is not heard; see: chronik cluster nodes";
    assert_eq!(fenced.message(), message);
}

#[tokio::test]
async fn preferred_leaders_are_elected_where_they_are_in_sync() {
    let cluster = Cluster::of(2).await;
    cluster.topic(&[&[0, 1], &[1, 0]], 1).await;
    let elect = |kind: ElectionKind, partitions: Vec<Partition>| {
        let request = ElectLeadersRequest {
            kind: kind.into(),
            partitions,
            ..Default::default()
        };
        async {
            cluster
                .service()
                .elect_leaders(Request::new(request))
                .await
                .map(|it| it.into_inner().results)
        }
    };
    assert_eq!(
        elect(ElectionKind::Preferred, vec![])
            .await
            .expect("nothing to do"),
        []
    );
    let named = vec![
        Partition {
            topic: "t".to_owned(),
            partition: 0,
        },
        Partition {
            topic: "none".to_owned(),
            partition: 0,
        },
    ];
    let results = elect(ElectionKind::Preferred, named)
        .await
        .expect("answered");
    assert_eq!(
        results[0].error, "",
        "it is led by its preferred node already"
    );
    assert_eq!(results[1].error, "there is no such topic");
    cluster.fence(0).await;
    let results = elect(ElectionKind::Preferred, vec![])
        .await
        .expect("answered");
    assert_eq!(
        results
            .iter()
            .map(|it| (it.partition, it.error.as_str()))
            .collect::<Vec<_>>(),
        [(0, "the preferred leader is not available")]
    );
    let unspecified = elect(ElectionKind::Unspecified, vec![]).await;
    assert_eq!(
        unspecified.err().map(|it| it.code()),
        Some(Code::InvalidArgument)
    );
}
