//! The operator lease, voters, and removing nodes.

use chronik_core::metadata::{Command, Outcome};
use tonic::{Code, Request};
use uuid::Uuid;

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::{Cluster, id};

#[tokio::test]
async fn writes_under_an_older_lease_are_refused_by_every_node() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], 1).await;
    let acquire = |holder: &str| {
        let request = Request::new(AcquireOperatorLeaseRequest {
            holder: holder.to_owned(),
        });
        async {
            cluster
                .service()
                .acquire_operator_lease(request)
                .await
                .expect("acquired")
                .into_inner()
                .epoch
        }
    };
    let (old, new) = (acquire("operator-a").await, acquire("operator-b").await);
    assert!(new > old);
    let drain = |epoch| {
        cluster.services[0].drain_node(Request::new(DrainNodeRequest {
            operator_epoch: epoch,
            node: 2,
        }))
    };
    let transfer = |epoch| {
        let request = TransferRaftLeadershipRequest {
            operator_epoch: epoch,
            to: Some(1),
        };
        cluster.services[0].transfer_raft_leadership(Request::new(request))
    };
    assert_eq!(
        drain(Some(old)).await.err().map(|it| it.code()),
        Some(Code::PermissionDenied)
    );
    assert_eq!(
        transfer(Some(old)).await.err().map(|it| it.code()),
        Some(Code::PermissionDenied)
    );
    drain(Some(new)).await.expect("the current operator may");
    transfer(Some(new)).await.expect("the current operator may");
    drain(None).await.expect("a person has no lease");
    assert_eq!(
        cluster.describe().await.operator.map(|lease| lease.holder),
        Some("operator-b".to_owned())
    );
    let nameless = cluster
        .service()
        .acquire_operator_lease(Request::new(AcquireOperatorLeaseRequest::default()))
        .await;
    assert_eq!(
        nameless.err().map(|it| it.code()),
        Some(Code::InvalidArgument)
    );
}

#[tokio::test]
async fn voters_are_demoted_and_promoted_and_the_last_one_stays() {
    let cluster = Cluster::of(2).await;
    let demote = |node| {
        cluster
            .service()
            .demote_voter(Request::new(DemoteVoterRequest {
                node,
                ..Default::default()
            }))
    };
    demote(1).await.expect("node 0 still votes");
    assert_eq!(cluster.describe().await.nodes[1].role(), RaftRole::Learner);
    let last = demote(0).await.expect_err("there would be no voter");
    assert_eq!(last.code(), Code::FailedPrecondition);
    assert!(
        last.message().starts_with("demote node 0: "),
        "{}",
        last.message()
    );
    let promote = |directory: Option<&str>| {
        let directory = directory.map(ToOwned::to_owned);
        cluster
            .service()
            .promote_voter(Request::new(PromoteVoterRequest {
                node: 1,
                directory,
                ..Default::default()
            }))
    };
    let wiped = promote(Some(&Uuid::from_u128(5).to_string()))
        .await
        .expect_err("another data directory");
    assert_eq!(wiped.code(), Code::NotFound);
    assert_eq!(
        promote(Some("no uuid")).await.err().map(|it| it.code()),
        Some(Code::InvalidArgument)
    );
    promote(None).await.expect("it may vote again");
    assert_eq!(cluster.describe().await.nodes[1].role(), RaftRole::Voter);
}

#[tokio::test]
async fn a_node_is_removed_only_if_it_is_stopped_and_empty_and_a_partial_removal_is_completed() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], 1).await;
    let remove = |node| {
        cluster
            .service()
            .remove_node(Request::new(RemoveNodeRequest {
                node,
                ..Default::default()
            }))
    };
    assert_eq!(
        remove(2).await.err().map(|it| it.code()),
        Some(Code::FailedPrecondition),
        "it is alive"
    );
    cluster.fence(1).await;
    assert_eq!(
        remove(1).await.err().map(|it| it.code()),
        Some(Code::FailedPrecondition),
        "it holds a replica"
    );
    cluster.fence(2).await;
    // An earlier request unregistered the node, and failed before it removed the member.
    let unregister = Command::UnregisterNode {
        node: id(2),
        only_if_empty: true,
    };
    assert_eq!(cluster.apply(unregister).await, Outcome::Done);
    remove(2).await.expect("the member is removed");
    assert_eq!(cluster.image().member(id(2)), None);
    assert_eq!(
        remove(2).await.err().map(|it| it.code()),
        Some(Code::NotFound)
    );
}
