//! A degraded node gives up what other replicas can take over, and nothing else.

use chronik_base::ids::NodeId;
use proptest::prelude::*;

use super::properties::{Choice, command};
use crate::metadata::placement::{Replication, place_in};
use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{ClusterVersion, Command, Degradation, ElectionKind, FullDisks, Refused};

const UNRELIABLE: Degradation = Degradation::Unreliable { outages: 2 };

fn degrade(id: i32, cause: Degradation) -> Command {
    let node = NodeId::new(id);
    Command::DegradeNode { node, cause }
}

fn end(id: i32, is_manual: bool) -> Command {
    let node = NodeId::new(id);
    Command::EndDegradation { node, is_manual }
}

fn leader_and_isr(cluster: &Cluster) -> (Option<i32>, Vec<NodeId>) {
    let mut partition = cluster.partition("t");
    partition.isr.sort_unstable();
    (partition.leader.map(NodeId::get), partition.isr)
}

fn elect_preferred(cluster: &mut Cluster) {
    let partitions = vec![cluster.first_partition_of("t")];
    let kind = ElectionKind::Preferred;
    cluster.apply(Command::ElectLeaders { kind, partitions });
}

#[test]
fn an_isr_keeps_its_minimum_and_two_copies() {
    for (replicas, minimum, leader, isr) in [
        (&[0, 1, 2][..], 1, 1, &[1, 2][..]),
        (&[0, 1, 2], 2, 1, &[1, 2]),
        (&[0, 1, 2], 3, 1, &[0, 1, 2]),
        (&[0, 1], 1, 1, &[0, 1]),
        (&[0], 1, 0, &[0]),
    ] {
        let mut cluster = Cluster::of(3);
        cluster.create("t", 1, &[replicas], minimum);
        cluster.done(degrade(0, UNRELIABLE));
        elect_preferred(&mut cluster);
        let expected = (Some(leader), ids(isr));
        assert_eq!(leader_and_isr(&cluster), expected, "{replicas:?} {minimum}");
    }
}

#[test]
fn a_degraded_node_leads_if_no_other_can_and_again_after_its_return() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[0, 1]], 1);
    cluster.done(degrade(0, UNRELIABLE));
    cluster.fence(1);
    assert_eq!(leader_and_isr(&cluster).0, Some(0));
    cluster.unfence(1);
    cluster.set_isr("t", &[0, 1]);
    cluster.done(degrade(0, Degradation::Maintenance));
    assert_eq!(leader_and_isr(&cluster).0, Some(1));
    cluster.done(end(0, true));
    elect_preferred(&mut cluster);
    assert_eq!(leader_and_isr(&cluster).0, Some(0));
}

#[test]
fn a_leader_without_links_makes_way_for_the_elr() {
    let peers = ids(&[1, 2]);
    for (cause, leads) in [
        (UNRELIABLE, true),
        (Degradation::BrokenLinks { peers }, false),
    ] {
        let mut cluster = Cluster::of(3);
        cluster.create("t", 1, &[&[0, 1, 2]], 2);
        cluster.set_isr("t", &[0]);
        cluster.done(degrade(0, cause));
        let leader = leader_and_isr(&cluster).0.expect("it has one");
        assert_eq!(leader == 0, leads);
    }
}

#[test]
fn only_an_administrator_degrades_a_node_without_a_healthy_majority_or_ends_maintenance() {
    let mut cluster = Cluster::of(3);
    cluster.done(degrade(0, UNRELIABLE));
    let refused = cluster.apply(degrade(1, UNRELIABLE)).refused();
    assert_eq!(refused, Some(Refused::NoHealthyMajority));
    cluster.done(degrade(1, Degradation::Maintenance));
    cluster.done(end(0, false));
    cluster.done(degrade(1, UNRELIABLE));
    cluster.done(end(1, false));
    cluster.register(node(1), false);
    let image = cluster.image();
    let degraded: Vec<_> = image.degraded_nodes().collect();
    assert_eq!(degraded, [(NodeId::new(1), &Degradation::Maintenance)]);
    cluster.done(end(1, true));
    assert_eq!(cluster.image().degraded_nodes().count(), 0);
}

#[test]
fn an_isr_keeps_a_degraded_member_for_a_move_and_for_a_node_that_stops() {
    let mut moving = Cluster::of(4);
    moving.create("t", 1, &[&[1, 2, 3]], 2);
    moving.reassign("t", &[1, 2, 0]);
    moving.set_isr("t", &[0, 1, 2, 3]);
    moving.done(degrade(0, UNRELIABLE));
    assert_eq!(moving.complete("t").refused(), None);
    assert_eq!(leader_and_isr(&moving).1, ids(&[0, 1, 2]));

    let mut stopping = Cluster::of(3);
    stopping.create("t", 1, &[&[0, 1, 2]], 2);
    stopping.begin_stop(1);
    stopping.done(degrade(0, Degradation::Maintenance));
    assert_eq!(leader_and_isr(&stopping), (Some(2), ids(&[0, 1, 2])));
}

#[test]
fn new_partitions_that_would_wait_for_a_degraded_node_avoid_it() {
    let mut cluster = Cluster::of(3);
    cluster.done(degrade(0, UNRELIABLE));
    for (factor, is_used) in [(1, false), (2, false), (3, true)] {
        let placed = place_in(
            &cluster.image(),
            &FullDisks::new(),
            6,
            Replication::without_minimum(factor),
            0,
        );
        let placed = placed.expect("there are enough nodes").concat();
        assert_eq!(placed.contains(&NodeId::new(0)), is_used, "{factor}");
    }
}

#[test]
fn earlier_releases_get_neither_command() {
    for command in [degrade(0, UNRELIABLE), end(0, true)] {
        assert!(command.since().get() >= 6, "{command:?}");
    }
}

proptest! {
    #[test]
    fn no_partition_loses_its_leader_or_a_copy_that_it_needs(
        choices in prop::collection::vec(any::<Choice>(), 0..80),
    ) {
        let mut cluster = Cluster::at(ClusterVersion::NEWEST, 4);
        for choice in choices {
            let before = cluster.image();
            let command = command(&before, choice);
            let is_degradation = matches!(command, Command::DegradeNode { .. });
            cluster.apply(command);
            let after = cluster.image();
            for topic in before.topics().filter(|_| is_degradation) {
                let now = &after.topic(&topic.name).expect("it stays").partitions;
                for (was, is) in topic.partitions.iter().zip(now) {
                    let minimum = was.minimum_isr(before.min_insync_replicas(&topic.name));
                    prop_assert_eq!(is.leader.is_some(), was.leader.is_some());
                    prop_assert!(is.isr.len() >= was.isr.len().min(minimum.max(2)));
                    prop_assert!(is.isr.iter().all(|it| was.is_eligible(*it)));
                }
            }
        }
    }
}
