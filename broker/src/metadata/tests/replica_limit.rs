//! Tests of the limit for the replicas of each node.

use chronik_base::ids::{NodeId, PartitionIndex};

use crate::metadata::heartbeat::FullDisks;
use crate::metadata::placement::{Replication, place_in};
use crate::metadata::testing::{Cluster, ids};
use crate::metadata::topic_names::OFFSETS_TOPIC;
use crate::metadata::{Command, ConfigResource, NewTopic, Refused, snapshot};

const SMALL: NodeId = NodeId::new(1);

/// Three nodes, of which one can hold two replicas.
fn cluster() -> Cluster {
    let mut cluster = Cluster::of(3);
    for (node, max) in [(SMALL, 2), (NodeId::new(2), 100), (NodeId::new(0), 100)] {
        cluster.done(Command::SetReplicaLimit { node, max });
    }
    cluster
}

fn create(name: &str, id: u128, replicas: &[i32], partitions: usize) -> Command {
    Command::CreateTopic(NewTopic {
        name: name.to_owned(),
        id: Cluster::topic_id(id),
        assignment: vec![ids(replicas); partitions],
        configs: Vec::new(),
    })
}

#[test]
fn a_full_node_gets_no_new_partitions_but_those_of_coordinators() {
    let mut cluster = cluster();
    cluster.done(create("a", 1, &[2, 1], 2));
    let full = Some(Refused::TooManyReplicas {
        node: SMALL,
        replicas: 3,
        max: 2,
    });
    assert_eq!(cluster.apply(create("b", 2, &[1], 1)).refused(), full);
    let more = Command::CreatePartitions {
        topic: Cluster::topic_id(1),
        existing: PartitionIndex::new(2),
        assignment: vec![ids(&[0, 1])],
    };
    assert_eq!(cluster.apply(more).refused(), full);
    cluster.done(create(OFFSETS_TOPIC, 3, &[1], 5));
    cluster.done(create("b", 2, &[2, 0], 1));

    let decoded = snapshot::decode(snapshot::encode(&cluster.image()).into());
    assert_eq!(decoded.expect("it is valid").replica_limit(SMALL), Some(2));
}

#[test]
fn the_smallest_node_limits_the_partitions_of_the_cluster() {
    let mut cluster = cluster();
    cluster.done(create("a", 1, &[2], 16));
    let (node, max) = (SMALL, 16);
    let refused = Some(Refused::TooManyPartitions { node, max });
    assert_eq!(cluster.apply(create("b", 2, &[0], 1)).refused(), refused);
    cluster.done(Command::DeleteTopic(Cluster::topic_id(1)));
    cluster.done(create("b", 2, &[0], 1));
}

#[test]
fn new_partitions_are_placed_around_a_node_without_room() {
    let image = cluster().image();
    for (partitions, uses_small) in [(3, true), (6, false)] {
        let placed = place_in(
            &image,
            &FullDisks::new(),
            partitions,
            Replication::without_minimum(2),
            0,
        )
        .expect("placed");
        assert_eq!(placed.concat().contains(&SMALL), uses_small);
        assert_eq!(image.check_room(&placed), Ok(()));
    }
}

#[test]
fn settings_acls_users_and_quotas_are_limited_and_can_still_be_changed_and_removed() {
    let mut cluster = cluster();
    let set = |group: usize, value: Option<&str>| Command::SetConfigs {
        resource: ConfigResource::Group(group.to_string().into()),
        changes: vec![("share.isolation.level".to_owned(), value.map(str::to_owned))],
    };
    for group in 0..8 {
        cluster.done(set(group, Some("read_committed")));
    }
    let refused = cluster.apply(set(8, Some("read_committed"))).refused();
    assert_eq!(
        refused,
        Some(Refused::TooManyEntries {
            node: SMALL,
            max: 8
        })
    );
    cluster.done(set(0, Some("read_uncommitted")));
    cluster.done(set(0, None));
    cluster.done(set(8, Some("read_committed")));
}
