//! Which replica leads when logs may lack records.

use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset};
use chronik_base::io::disk::sim::Damage as DiskDamage;
use chronik_base::record::TransactionResult;

use super::cluster::{Cluster, FOLDER, Stop};
use super::{marker, numbered, plain, with_30_records};
use crate::log::{EndState, LeaderEpochCache, LogSummary};
use crate::metadata::testing::ids;
use crate::metadata::{ClusterVersion, Command, Damage, DamagedReplica};
use crate::stream::ReplicaSummary;
use crate::stream::repair::leader_check::longer_replica;
use crate::stream::testing::registration;

/// Node 0 leads, and has lost records 20 to 29 without a trace.
async fn after_a_silent_loss() -> Cluster {
    let mut cluster = Cluster::start(3, plain()).await;
    cluster.append(&numbered(0..20));
    cluster.append_to(&[1, 2], &numbered(20..30));
    for at in 0..3 {
        cluster.stop(at, Stop::Crash);
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn rule_23_after_a_crash_the_replica_with_more_records_leads() {
    let mut cluster = after_a_silent_loss().await;
    cluster.restart(0);
    assert_eq!(cluster.registration().leader, Some(NodeId::new(0)));
    cluster.restart(2);
    cluster.until("leader", |it| it.serving().is_some()).await;
    assert_eq!(cluster.serving(), Some(2));
    let registration = cluster.registration();
    assert_eq!(
        (registration.isr, registration.elr),
        (ids(&[1, 2]), ids(&[]))
    );
}

#[tokio::test(start_paused = true)]
async fn rule_23_a_clean_restart_does_not_verify_the_end() {
    let mut cluster = after_a_silent_loss().await;
    cluster.restart(0);
    cluster.stop(0, Stop::Clean);
    cluster.restart(0);
    assert_eq!(cluster.log(0).end_state(), EndState::Unverified);
}

#[tokio::test(start_paused = true)]
async fn rule_23_after_a_mere_crash_a_replica_leads_also_if_no_other_answers() {
    let mut cluster = after_a_silent_loss().await;
    cluster.restart(0);
    cluster.until("leader", |it| it.serving() == Some(0)).await;
}

#[tokio::test(start_paused = true)]
async fn rule_23_the_last_eligible_replica_waits_for_all_others_if_it_may_lack_records() {
    for is_accepted in [false, true] {
        let mut cluster = Cluster::start(3, plain()).await;
        cluster.append(&numbered(0..20));
        cluster.append_to(&[2], &numbered(20..30));
        for at in [1, 2] {
            let (node, image) = (NodeId::new(at as i32), cluster.plane_image());
            let epoch = image.node(node).expect("registered").epoch;
            cluster.command(Command::FenceNode { node, epoch });
            cluster.stop(at, Stop::Clean);
        }
        cluster.logs(0).distrust_ends().expect("stored");
        cluster.stop(0, Stop::Crash);
        cluster.restart(0);
        cluster.restart(1);
        assert!(!cluster.run(|it| it.serving().is_some()).await);
        assert!(cluster.registration().damaged[0].damage.may_lack_end);
        if is_accepted {
            cluster.command(Command::AcceptLoss(cluster.id, None));
        } else {
            cluster.restart(2);
        }
        cluster.until("leader", |it| it.serving().is_some()).await;
        assert_eq!(cluster.serving(), Some(if is_accepted { 0 } else { 2 }));
    }
}

#[tokio::test(start_paused = true)]
async fn rule_24_after_a_conflict_the_leader_waits_for_the_replica_that_has_reported_it() {
    let mut cluster = with_30_records(3).await;
    cluster.run(|_| false).await;
    cluster.stop(1, Stop::Clean);
    let node = NodeId::new(1);
    let damage = Damage {
        conflict: Some(Offset::new(30)..Offset::new(31)),
        ..Damage::default()
    };
    cluster.command(Command::ReportDamage {
        node,
        epoch: cluster.plane_image().node(node).expect("registered").epoch,
        replicas: vec![(cluster.id, damage)],
    });
    assert!(!cluster.run(|it| it.serving().is_some()).await);
    cluster.restart(1);
    cluster.until("leader", |it| it.serving().is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn before_version_5_a_damaged_leader_does_not_wait_for_replicas_that_cannot_answer() {
    let mut cluster = Cluster::start_at(ClusterVersion::OPERATIONS, 3, plain()).await;
    cluster.append(&[marker(7, TransactionResult::Abort)]);
    (0..3).for_each(|at| cluster.stop(at, Stop::Clean));
    cluster.damage(0, FOLDER.as_ref(), &DiskDamage::Delete);
    cluster.restart(0);
    cluster.until("leader", |it| it.serving().is_some()).await;
}

/// A log without holes, whose records are of these epochs from these offsets on.
fn summary(epochs: &[(i32, i64)], offsets: std::ops::Range<i64>) -> ReplicaSummary {
    let mut history = LeaderEpochCache::default();
    for (epoch, start) in epochs {
        history.assign(LeaderEpoch::new(*epoch), Offset::new(*start));
    }
    let log = LogSummary {
        epochs: history,
        log_start: Offset::new(offsets.start),
        offsets: Offset::new(offsets.start)..Offset::new(offsets.end),
        high_watermark: Offset::new(offsets.start),
        cleaned_end: Offset::FIRST,
        purged_end: Offset::FIRST,
        compactions: 0,
        holes: Vec::new(),
    };
    ReplicaSummary {
        broker_epoch: BrokerEpoch::new(1),
        leader_epoch: LeaderEpoch::new(7),
        log,
    }
}

#[test]
fn rule_23_records_that_a_later_epoch_has_replaced_do_not_come_back_with_an_old_copy() {
    let (newer, older) = (summary(&[(0, 0), (1, 6)], 0..10), summary(&[(0, 0)], 0..10));
    let registration = registration(7, &[0, 1], &[0, 1]);
    let hands_over = |own: &ReplicaSummary, other| {
        longer_replica(&own.log, false, &registration, &[(NodeId::new(1), other)]).is_some()
    };
    assert!(!hands_over(&newer, &older));
    assert!(hands_over(&older, &newer));
}

#[test]
fn rule_23_a_mere_crash_does_not_bring_deleted_records_back() {
    let (own, stale) = (summary(&[], 100..100), summary(&[(1, 0)], 0..150));
    let registration = registration(7, &[0, 1], &[0]);
    let others = [(NodeId::new(1), &stale)];
    assert_eq!(
        longer_replica(&own.log, false, &registration, &others),
        None
    );
}

#[test]
fn rule_23_a_replica_that_may_lack_its_end_does_not_replace_one_that_has_merely_crashed() {
    let (own, longer) = (summary(&[(1, 0)], 0..100), summary(&[(1, 0)], 0..101));
    let mut registration = registration(7, &[0, 1, 2], &[0, 2]);
    let others = [(NodeId::new(1), &longer)];
    assert!(longer_replica(&own.log, false, &registration, &others).is_some());
    registration.damaged.push(DamagedReplica {
        node: NodeId::new(1),
        damage: Damage {
            may_lack_end: true,
            ..Damage::default()
        },
        is_loss_accepted: false,
    });
    assert_eq!(
        longer_replica(&own.log, false, &registration, &others),
        None
    );
    assert!(longer_replica(&own.log, true, &registration, &others).is_some());
}
