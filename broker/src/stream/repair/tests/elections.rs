//! Which replica leads when logs may lack records.

use chronik_base::ids::{NodeId, Offset};
use chronik_base::io::disk::sim::Damage as DiskDamage;
use chronik_base::record::TransactionResult;

use super::cluster::{Cluster, FOLDER, Stop};
use super::{marker, numbered, plain, with_30_records};
use crate::log::EndState;
use crate::metadata::testing::{claim_commands, ids};
use crate::metadata::{
    ClusterVersion, Command, Damage, ManifestLocation, ObjectId, RemoteChange, RemoteCommit,
    RemoteLog, Timeline,
};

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
        cluster.logs(0).set_may_lack_end().expect("stored");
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

#[tokio::test(start_paused = true)]
async fn rule_20_a_replica_with_more_than_the_store_leads_although_nothing_else_shows_a_loss() {
    let mut cluster = Cluster::start(3, plain()).await;
    cluster.append(&numbered(0..20));
    cluster.append_to(&[1, 2], &numbered(20..30));
    for command in claim_commands() {
        cluster.command(command);
    }
    let leader_epoch = cluster.registration().leader_epoch;
    let object = ObjectId {
        timeline: Timeline::FIRST,
        leader_epoch,
        sequence: 0,
        slot: None,
    };
    let log = RemoteLog {
        end: Offset::new(25),
        last_epoch: Some(leader_epoch),
        manifest: Some(ManifestLocation {
            object,
            position: 0,
            len: 1,
        }),
        ..RemoteLog::EMPTY
    };
    cluster.command(Command::CommitRemoteLogs(vec![RemoteCommit {
        partition: cluster.id,
        leader_epoch,
        change: RemoteChange::Upload {
            previous: None,
            log,
        },
    }]));
    cluster.stop(0, Stop::Clean);
    cluster.restart(0);
    cluster.until("leader", |it| it.serving().is_some()).await;
    assert_eq!(cluster.serving(), Some(1));
}
