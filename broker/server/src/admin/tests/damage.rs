//! Damaged replicas, and the acceptance of a loss.

use chronik_base::ids::Offset;
use chronik_core::metadata::{self, Command, Outcome};
use tonic::{Code, Request, Response, Status};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::{Cluster, id};

async fn report(cluster: &Cluster, node: i32, damage: metadata::Damage) {
    let command = Command::ReportDamage {
        node: id(node),
        epoch: cluster.image().node(id(node)).expect("registered").epoch,
        replicas: vec![(cluster.partition(0), damage)],
    };
    let outcome = cluster.apply(command).await;
    assert_eq!(outcome, Outcome::Partitions(vec![Ok(())]));
}

fn hole(end: i64, is_unrepairable: bool) -> metadata::Damage {
    metadata::Damage {
        holes: std::iter::once(Offset::new(1)..Offset::new(end)).collect(),
        is_unrepairable,
        ..Default::default()
    }
}

fn unknown_end() -> metadata::Damage {
    metadata::Damage {
        may_lack_end: true,
        ..Default::default()
    }
}

async fn accept(
    cluster: &Cluster,
    confirmed: Option<DamagedPartition>,
) -> Result<AcceptLossResponse, Status> {
    let request = AcceptLossRequest {
        topic: "t".to_owned(),
        confirmed,
        ..Default::default()
    };
    let response = cluster.service().accept_loss(Request::new(request)).await;
    response.map(Response::into_inner)
}

async fn plan_and_accept(cluster: &Cluster) -> Result<DamageState, Code> {
    let plan = accept(cluster, None).await.map_err(|it| it.code())?;
    let accepted = accept(cluster, plan.loss).await.map_err(|it| it.code())?;
    Ok(accepted.loss.expect("it is set").damage[0].state())
}

fn is_unclean(cluster: &Cluster) -> bool {
    let image = cluster.image();
    let partition = image.partition(&cluster.partition(0)).expect("it exists");
    partition.unclean_epoch == Some(partition.leader_epoch)
}

#[tokio::test]
async fn only_the_loss_that_was_shown_is_accepted() {
    let cluster = Cluster::of(1).await;
    cluster.topic(&[&[0]], 1).await;
    report(&cluster, 0, hole(2, false)).await;
    let refused = plan_and_accept(&cluster).await;
    assert_eq!(refused, Err(Code::FailedPrecondition));
    report(&cluster, 0, hole(2, true)).await;
    let plan = accept(&cluster, None).await.expect("it is damaged");
    report(&cluster, 0, hole(9, true)).await;
    let refused = accept(&cluster, plan.loss).await.expect_err("it has grown");
    assert_eq!(refused.code(), Code::Aborted);
    let accepted = plan_and_accept(&cluster).await;
    assert_eq!(accepted, Ok(DamageState::NoIntactCopy));
    let counts = cluster.describe().await.partitions.expect("it is set");
    assert_eq!((counts.damaged, counts.without_intact_copy), (1, 0));
}

#[tokio::test]
async fn the_end_of_a_log_is_given_up_only_by_a_leader_that_waits_for_an_absent_replica() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], 1).await;
    report(&cluster, 1, unknown_end()).await;
    let follower = accept(&cluster, None).await.expect_err("it catches up");
    assert!(follower.message().contains("nothing more"), "{follower}");
    report(&cluster, 0, unknown_end()).await;
    let refused = plan_and_accept(&cluster).await;
    assert_eq!(refused, Err(Code::FailedPrecondition));
    cluster.fence(1).await;
    assert!(!is_unclean(&cluster));
    assert_eq!(plan_and_accept(&cluster).await, Ok(DamageState::MayLackEnd));
    assert!(is_unclean(&cluster));
}

#[tokio::test]
async fn a_conflict_can_be_given_up() {
    let cluster = Cluster::of(2).await;
    cluster.topic(&[&[0, 1]], 1).await;
    let conflict = metadata::Damage {
        conflict: Some(Offset::new(5)..Offset::new(7)),
        ..Default::default()
    };
    report(&cluster, 1, conflict).await;
    assert_eq!(plan_and_accept(&cluster).await, Ok(DamageState::Conflict));
    assert!(is_unclean(&cluster));
}
