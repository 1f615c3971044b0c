//! What topics get without settings: replicas, a minimum ISR, and a first leader epoch.

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex};
use proptest::prelude::*;

use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{
    ClusterVersion, Command, ConfigResource, MIN_INSYNC_REPLICAS, MinInsync, NewTopic,
    RestoreCommand, codec, snapshot,
};

fn new_topic(id: u128, replicas: &[i32]) -> NewTopic {
    NewTopic {
        name: "t".to_owned(),
        id: Cluster::topic_id(id),
        assignment: vec![ids(replicas)],
        configs: Vec::new(),
    }
}

/// Creates `t` on all nodes, as a node without settings does.
fn create_by_default(cluster: &mut Cluster, has_default_replicas: bool) {
    let image = cluster.image();
    let replicas: Vec<_> = (0..image.default_replicas() as i32).collect();
    let command = image.creation_of(new_topic(1, &replicas), has_default_replicas);
    let encoded = codec::encode(&command);
    cluster.done(codec::decode(encoded.into()).expect("valid"));
}

/// Also checks that a snapshot has the whole state.
fn join(cluster: &mut Cluster, id: i32) {
    let image = cluster.image();
    let decoded = snapshot::decode(snapshot::encode(&image).into());
    assert_eq!(decoded.expect("valid"), *image);
    cluster.register(node(id), false);
}

fn minimum(cluster: &Cluster) -> usize {
    let min_insync = cluster.image().min_insync_replicas(&"t".into());
    cluster.partition("t").minimum_isr(min_insync)
}

#[test]
fn a_topic_gets_up_to_three_replicas_and_with_three_a_minimum_of_two() {
    for (nodes, replicas, expected) in [(1, 1, 1), (2, 2, 1), (3, 3, 2), (5, 3, 2)] {
        let mut cluster = Cluster::of(nodes);
        if nodes > 1 {
            cluster.fence(1);
        }
        create_by_default(&mut cluster, true);
        assert_eq!(cluster.partition("t").replicas.len(), replicas);
        assert_eq!(minimum(&cluster), expected, "{nodes} nodes");
    }
}

#[test]
fn a_topic_of_a_small_cluster_gets_its_replicas_when_nodes_join() {
    let mut cluster = Cluster::of(1);
    create_by_default(&mut cluster, true);
    for (id, target) in [(1, &[0, 1][..]), (2, &[0, 1, 2]), (3, &[0, 1, 2])] {
        join(&mut cluster, id);
        assert_eq!(cluster.partition("t").target(), ids(target));
        assert_eq!(minimum(&cluster), 1, "writes don't wait for the copies");
    }
    cluster.set_isr("t", &[0, 1, 2]);
    cluster.complete("t");
    assert_eq!(minimum(&cluster), 2);
}

#[test]
fn a_chosen_number_of_replicas_stays() {
    let mut chosen = Cluster::of(1);
    create_by_default(&mut chosen, false);
    let mut reduced = Cluster::of(2);
    create_by_default(&mut reduced, true);
    reduced.reassign("t", &[0]);
    let mut old = Cluster::at(ClusterVersion::SELF_HEALING, 1);
    create_by_default(&mut old, true);
    for mut cluster in [chosen, reduced, old] {
        join(&mut cluster, 2);
        assert_eq!(cluster.partition("t").target(), ids(&[0]));
    }
}

#[test]
fn a_topic_that_is_created_during_a_drain_gets_its_third_replica_when_that_is_cancelled() {
    let mut cluster = Cluster::of(3);
    cluster.done(Command::BeginDrain(NodeId::new(2)));
    create_by_default(&mut cluster, true);
    assert_eq!(cluster.partition("t").replicas, ids(&[0, 1]));
    cluster.done(Command::CancelDrain(NodeId::new(2)));
    assert_eq!(cluster.partition("t").target(), ids(&[0, 1, 2]));
}

#[test]
fn raising_the_version_removes_only_a_minimum_of_one() {
    for (stored, after) in [("1", MinInsync::Default), ("3", MinInsync::Set(3))] {
        let mut cluster = Cluster::at(ClusterVersion::SELF_HEALING, 3);
        let minimum = |it: &Cluster| it.image().min_insync_replicas(&"t".into());
        assert_eq!(minimum(&cluster), MinInsync::Set(1));
        cluster.done(Command::SetConfigs {
            resource: ConfigResource::BrokerDefault,
            changes: vec![(MIN_INSYNC_REPLICAS.to_owned(), Some(stored.to_owned()))],
        });
        cluster.done(Command::SetClusterVersion(ClusterVersion::SAFE_DEFAULTS));
        assert_eq!(minimum(&cluster), after);
    }
}

#[test]
fn before_version_7_a_topic_that_is_created_again_begins_at_epoch_0() {
    let mut cluster = Cluster::at(ClusterVersion::SELF_HEALING, 1);
    for id in 1..=2 {
        cluster.done(Command::CreateTopic(new_topic(id, &[0])));
        assert_eq!(cluster.partition("t").leader_epoch, LeaderEpoch::FIRST);
        cluster.done(Command::DeleteTopic(Cluster::topic_id(id)));
    }
}

proptest! {
    /// Each life of the name is a creation or a restore from an old backup, elections, and a new partition.
    #[test]
    fn the_epochs_of_a_name_never_go_back(lives in prop::collection::vec((any::<bool>(), 0..4), 1..6)) {
        let mut cluster = Cluster::of(2);
        cluster.own_store();
        let mut seen = None;
        for (id, (is_restored, elections)) in (1..).zip(lives) {
            let topic = new_topic(id, &[0, 1]);
            cluster.done(if is_restored {
                let leader_epoch = LeaderEpoch::FIRST.next();
                Command::Restore(RestoreCommand::Topic { topic, leader_epoch, logs: Vec::new() })
            } else {
                Command::CreateTopic(topic)
            });
            let first = cluster.partition("t").leader_epoch;
            prop_assert!(Some(first) > seen);
            let divergence = cluster.image().divergence_epoch(cluster.first_partition_of("t"));
            prop_assert_eq!(divergence, (is_restored || id > 1).then_some(first));
            for _ in 0..elections {
                let leader = cluster.partition("t").leader.expect("both are in sync");
                join(&mut cluster, leader.get());
            }
            cluster.done(Command::CreatePartitions {
                topic: Cluster::topic_id(id),
                existing: PartitionIndex::new(1),
                assignment: vec![ids(&[1])],
            });
            let image = cluster.image();
            prop_assert_eq!(image.topic("t").expect("created").partitions[1].leader_epoch, first);
            seen = Some(cluster.partition("t").leader_epoch);
            cluster.done(Command::DeleteTopic(Cluster::topic_id(id)));
            join(&mut cluster, 1);
        }
    }
}
