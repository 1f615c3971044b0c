//! Nodes that await the address of a listener lead only what no other replica can.

use std::collections::BTreeSet;

use chronik_base::ids::NodeId;
use proptest::prelude::*;

use crate::metadata::fill::{FillError, fill_moves};
use crate::metadata::placement::{Replication, place_in};
use crate::metadata::testing::{Cluster, node};
use crate::metadata::{
    ClusterVersion, Command, ElectionKind, FullDisks, ListenerEndpoints, codec, snapshot,
};

fn leader(cluster: &Cluster, topic: &str) -> Option<i32> {
    cluster.partition(topic).leader.map(NodeId::get)
}

fn elect_preferred(cluster: &mut Cluster, topic: &str) {
    let partitions = vec![cluster.first_partition_of(topic)];
    let kind = ElectionKind::Preferred;
    cluster.apply(Command::ElectLeaders { kind, partitions });
}

#[test]
fn a_node_leads_once_it_has_its_addresses() {
    let mut cluster = Cluster::of(3);
    cluster.set_awaits_addresses(2, true);
    cluster.create("t", 1, &[&[2, 0, 1]], 1);
    assert_eq!(leader(&cluster, "t"), Some(0));
    cluster.fence(0);
    elect_preferred(&mut cluster, "t");
    assert_eq!(leader(&cluster, "t"), Some(1));
    let new = BTreeSet::from([NodeId::new(2)]);
    let refused = fill_moves(&cluster.image(), &FullDisks::new(), &new);
    assert_eq!(refused, Err(FillError::NoAddresses(NodeId::new(2))));

    cluster.set_awaits_addresses(2, false);
    elect_preferred(&mut cluster, "t");
    assert_eq!(leader(&cluster, "t"), Some(2));
    assert!(fill_moves(&cluster.image(), &FullDisks::new(), &new).is_ok());
}

#[test]
fn leaders_are_balanced_and_leave_a_stopping_node_while_all_nodes_await_addresses() {
    let mut cluster = Cluster::of(2);
    cluster.set_awaits_addresses(0, true);
    cluster.set_awaits_addresses(1, true);
    cluster.create("t", 1, &[&[0, 1]], 1);
    cluster.begin_stop(0);
    assert_eq!(leader(&cluster, "t"), Some(1));
    cluster.register(node(0), false);
    elect_preferred(&mut cluster, "t");
    assert_eq!(leader(&cluster, "t"), Some(0));
}

#[test]
fn earlier_releases_get_no_command_that_they_would_apply_differently() {
    let cluster = Cluster::of(1);
    for (awaits_addresses, since) in [
        (false, ClusterVersion::SECURITY),
        (true, ClusterVersion::OPERATIONS),
    ] {
        let command = Command::SetEndpoints {
            node: NodeId::new(0),
            epoch: cluster.epoch(0),
            endpoints: ListenerEndpoints::new(),
            awaits_addresses,
        };
        assert_eq!(command.since(), since);
        assert_eq!(
            codec::decode(codec::encode(&command).into()).expect("a command"),
            command
        );
    }
}

#[test]
fn a_snapshot_says_which_nodes_await_addresses() {
    let mut cluster = Cluster::of(2);
    cluster.set_awaits_addresses(0, false);
    cluster.set_awaits_addresses(1, true);
    let image = cluster.image();
    assert_eq!(
        snapshot::decode(snapshot::encode(&image).into()).expect("a snapshot"),
        *image
    );
}

proptest! {
    #[test]
    fn a_new_partition_has_a_replica_that_all_clients_reach(
        awaiting in prop::collection::btree_set(0..6_i32, 0..6),
        replicas in 1..4_usize,
        start in 0..6_usize,
    ) {
        let mut cluster = Cluster::of(6);
        let place = |cluster: &Cluster| {
            place_in(&cluster.image(), &FullDisks::new(), 12, Replication::without_minimum(replicas), start).expect("enough nodes")
        };
        let balanced = place(&cluster);
        for id in &awaiting {
            cluster.set_awaits_addresses(*id, true);
        }
        let is_reached = |nodes: &[NodeId]| nodes.iter().any(|it| !awaiting.contains(&it.get()));
        for (placed, balanced) in place(&cluster).iter().zip(&balanced) {
            prop_assert!(is_reached(placed));
            prop_assert!(placed == balanced || !is_reached(balanced));
        }
    }

    #[test]
    fn a_node_that_awaits_addresses_leads_only_if_no_other_can(
        steps in prop::collection::vec((0..5_u8, 0..3_i32), 0..30),
    ) {
        let mut cluster = Cluster::of(3);
        cluster.create("t", 1, &[&[0, 1, 2]], 1);
        for (step, id) in steps {
            match step {
                0 | 1 => cluster.set_awaits_addresses(id, step == 0),
                2 => cluster.fence(id),
                3 => elect_preferred(&mut cluster, "t"),
                _ => {
                    cluster.unfence(id);
                    let mut isr: Vec<i32> = cluster.partition("t").isr.iter().map(|it| it.get()).collect();
                    if !isr.is_empty() && !isr.contains(&id) {
                        isr.push(id);
                        cluster.set_isr("t", &isr);
                    }
                }
            }
            let (image, partition) = (cluster.image(), cluster.partition("t"));
            prop_assert_eq!(partition.leader.is_some(), !partition.isr.is_empty());
            if partition.leader.is_some_and(|it| image.awaits_addresses(it)) {
                prop_assert!(partition.isr.iter().all(|it| image.awaits_addresses(*it)));
            }
        }
    }
}
