//! Damaged replicas: who stays in the ISR, and who leads.

use chronik_base::ids::{NodeId, Offset};

use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{
    ClusterVersion, Command, Damage, ElectionKind, Image, Outcome, Refused, State, codec,
    is_safe_to_stop, snapshot,
};

fn hole(from: i64, to: i64) -> Damage {
    Damage {
        holes: std::iter::once(Offset::new(from)..Offset::new(to)).collect(),
        ..Damage::default()
    }
}

fn lost_end() -> Damage {
    Damage {
        may_lack_end: true,
        ..Damage::default()
    }
}

fn report(cluster: &Cluster, id: i32, damage: Damage) -> Command {
    Command::ReportDamage {
        node: NodeId::new(id),
        epoch: cluster.epoch(id),
        replicas: vec![(cluster.first_partition_of("t"), damage)],
    }
}

fn reported(cluster: &mut Cluster, id: i32, damage: Damage) {
    let outcome = cluster.apply(report(cluster, id, damage));
    assert_eq!(outcome, Outcome::Partitions(vec![Ok(())]));
}

fn hand_over(cluster: &Cluster, to: i32) -> Command {
    Command::HandOver {
        partition: cluster.first_partition_of("t"),
        leader_epoch: cluster.partition("t").leader_epoch,
        to: NodeId::new(to),
        to_epoch: cluster.epoch(to),
    }
}

fn cluster(min_insync: u32) -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[0, 1, 2]], min_insync);
    cluster
}

#[track_caller]
fn assert_roles(cluster: &Cluster, leader: i32, isr: &[i32], elr: &[i32]) {
    let partition = cluster.partition("t");
    assert_eq!(
        (partition.leader, partition.isr, partition.elr),
        (Some(NodeId::new(leader)), ids(isr), ids(elr))
    );
}

#[test]
fn rule_21_a_replica_with_holes_is_in_sync_only_while_no_intact_one_is() {
    let mut cluster = cluster(2);
    reported(&mut cluster, 0, hole(5, 6));
    assert_roles(&cluster, 1, &[1, 2], &[]);
    let back = Command::AlterPartition(cluster.proposal("t", &[0, 1, 2]));
    assert_eq!(
        cluster.apply(back).refused(),
        Some(Refused::IneligibleReplica)
    );
    reported(&mut cluster, 1, hole(6, 7));
    assert_roles(&cluster, 2, &[2], &[1]);
    reported(&mut cluster, 2, hole(7, 8));
    cluster.set_isr("t", &[0, 1, 2]);
    assert_roles(&cluster, 2, &[0, 1, 2], &[]);
    reported(&mut cluster, 0, Damage::default());
    assert_roles(&cluster, 0, &[0], &[1, 2]);
}

#[test]
fn rule_21_a_replica_that_may_lack_records_is_eligible_only_if_no_other_is() {
    let mut cluster = cluster(2);
    cluster.fence(2);
    cluster.fence(1);
    reported(&mut cluster, 0, lost_end());
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, partition.elr), (None, ids(&[1])));
    cluster.unfence(1);
    reported(&mut cluster, 1, lost_end());
    assert_roles(&cluster, 1, &[1], &[]);
}

#[test]
fn rule_23_a_leader_that_hands_over_is_no_longer_eligible() {
    let mut cluster = cluster(3);
    cluster.set_isr("t", &[0, 1]);
    let (stale, to_itself) = (hand_over(&cluster, 1), hand_over(&cluster, 0));
    assert_eq!(
        cluster.apply(to_itself).refused(),
        Some(Refused::IneligibleReplica)
    );
    let to_restarted = hand_over(&cluster, 2);
    cluster.register(node(2), false);
    assert_eq!(
        cluster.apply(to_restarted).refused(),
        Some(Refused::IneligibleReplica)
    );
    cluster.done(hand_over(&cluster, 2));
    assert_roles(&cluster, 2, &[1, 2], &[]);
    assert_eq!(cluster.partition("t").unclean_epoch, None);
    assert_eq!(
        cluster.apply(stale).refused(),
        Some(Refused::FencedLeaderEpoch)
    );
}

#[test]
fn an_accepted_loss_covers_no_later_damage() {
    let mut cluster = cluster(1);
    let accept = Command::AcceptLoss(cluster.first_partition_of("t"), None);
    assert_eq!(
        cluster.apply(accept.clone()).refused(),
        Some(Refused::NotDamaged)
    );
    reported(&mut cluster, 1, hole(5, 9));
    cluster.done(accept);
    for (damage, is_accepted) in [(hole(6, 9), true), (hole(6, 10), false)] {
        reported(&mut cluster, 1, damage);
        assert_eq!(
            cluster.partition("t").damaged[0].is_loss_accepted,
            is_accepted
        );
    }
}

#[test]
fn rule_24_a_conflict_begins_an_epoch_and_only_an_unclean_one_ends_it() {
    let mut cluster = cluster(1);
    let conflict = Damage {
        conflict: Some(Offset::new(5)..Offset::new(9)),
        ..Damage::default()
    };
    let first = cluster.partition("t").leader_epoch;
    for _ in 0..2 {
        reported(&mut cluster, 1, conflict.clone());
        let partition = cluster.partition("t");
        assert_eq!(
            (partition.leader_epoch, partition.unclean_epoch),
            (first.next(), None)
        );
    }
    cluster.done(Command::AcceptLoss(cluster.first_partition_of("t"), None));
    assert_eq!(
        cluster.partition("t").unclean_epoch,
        Some(first.next().next())
    );
}

#[test]
fn rule_24_unclean_elections_are_recorded_from_version_5_on() {
    let mut cluster = Cluster(State::new(Image::empty_at(
        "cluster",
        ClusterVersion::OPERATIONS,
    )));
    for id in 0..2 {
        cluster.register(node(id), false);
    }
    cluster.create("t", 1, &[&[0, 1]], 1);
    let elect_unclean = |cluster: &mut Cluster, last: i32| {
        cluster.fence(1 - last);
        cluster.fence(last);
        cluster.unfence(1 - last);
        cluster.apply(Command::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: vec![cluster.first_partition_of("t")],
        });
        cluster.partition("t")
    };
    let partition = elect_unclean(&mut cluster, 0);
    assert_eq!(
        (partition.leader, partition.unclean_epoch),
        (Some(NodeId::new(1)), None)
    );
    let too_new = report(&cluster, 1, hole(1, 2));
    assert_eq!(
        cluster.apply(too_new).refused(),
        Some(Refused::ClusterVersionTooOld)
    );
    cluster.done(Command::SetClusterVersion(ClusterVersion::INTEGRITY));
    assert_eq!(
        cluster.partition("t").unclean_epoch,
        Some(partition.leader_epoch)
    );
    let partition = elect_unclean(&mut cluster, 1);
    assert_eq!(partition.unclean_epoch, Some(partition.leader_epoch));
}

#[test]
fn the_commands_and_the_state_are_decoded_as_they_were_encoded() {
    let mut cluster = cluster(1);
    let damage = Damage {
        is_unrepairable: true,
        may_lack_end: true,
        conflict: Some(Offset::new(7)..Offset::new(8)),
        ..hole(5, 6)
    };
    let accept = Command::AcceptLoss(cluster.first_partition_of("t"), None);
    for command in [hand_over(&cluster, 1), report(&cluster, 2, damage), accept] {
        let decoded = codec::decode(codec::encode(&command).into());
        assert_eq!(decoded.expect("it is valid"), command);
        assert_eq!(cluster.apply(command).refused(), None);
    }
    let image = cluster.image();
    let decoded = snapshot::decode(snapshot::encode(&image).into());
    assert_eq!(decoded.expect("it is valid"), *image);
}

#[test]
fn a_loss_is_not_accepted_if_the_damage_has_changed_since_it_was_shown() {
    let mut cluster = cluster(1);
    reported(&mut cluster, 1, hole(5, 6));
    let seen = cluster.partition("t").partition_epoch;
    let accept = Command::AcceptLoss(cluster.first_partition_of("t"), Some(seen));
    reported(&mut cluster, 1, hole(5, 9));
    let accept = codec::decode(codec::encode(&accept).into()).expect("it is valid");
    assert_eq!(
        cluster.apply(accept).refused(),
        Some(Refused::PartitionEpochChanged)
    );
}

#[test]
fn a_node_is_not_safe_to_stop_while_another_replica_may_need_its_records() {
    let is_safe = |damage: Damage| {
        let mut cluster = cluster(1);
        reported(&mut cluster, 1, damage);
        is_safe_to_stop(&cluster.image(), NodeId::new(2))
            .blocking
            .is_empty()
    };
    assert!(!is_safe(hole(5, 6)));
    assert!(
        is_safe(Damage {
            is_unrepairable: true,
            ..hole(5, 6)
        }),
        "waiting would not help"
    );
}

#[test]
fn rule_21_a_leader_whose_uncommitted_records_have_no_copy_gives_way_to_an_eligible_replica() {
    let mut cluster = cluster(2);
    cluster.set_isr("t", &[0, 1]);
    cluster.set_isr("t", &[0]);
    reported(&mut cluster, 0, hole(5, 9));
    assert_roles(&cluster, 0, &[0], &[1]);
    let without_copy = Damage {
        is_unrepairable: true,
        ..hole(5, 9)
    };
    reported(&mut cluster, 1, hole(0, 2));
    reported(&mut cluster, 0, without_copy);
    assert_roles(&cluster, 0, &[0], &[1]);
    reported(&mut cluster, 1, Damage::default());
    assert_roles(&cluster, 1, &[1], &[0]);
    assert_eq!(cluster.partition("t").unclean_epoch, None);
}
