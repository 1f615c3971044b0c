//! Tests that the cost of a change does not depend on the size of its topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use crate::metadata::testing::{Cluster, ids};
use crate::metadata::{Command, Move, Topic, snapshot};

/// Two nodes, and a topic with this many partitions on both.
fn cluster_with(partitions: usize) -> Cluster {
    let mut cluster = Cluster::of(2);
    cluster.create("large", 1, &vec![&[0, 1][..]; partitions], 1);
    cluster
}

fn topic(cluster: &Cluster) -> Arc<Topic> {
    Arc::clone(cluster.image().topic("large").expect("created"))
}

/// Changes one partition: its replicas get another order.
fn swap_replicas(cluster: &mut Cluster, index: i32) {
    let partition = TopicPartition {
        topic: Cluster::topic_id(1),
        partition: PartitionIndex::new(index),
    };
    cluster.apply(Command::BeginReassignment(vec![Move {
        partition,
        target: ids(&[1, 0]),
        partition_epoch: None,
    }]));
}

#[test]
fn a_change_of_one_partition_copies_few_others() {
    let mut cluster = cluster_with(10_000);
    let before = topic(&cluster);
    swap_replicas(&mut cluster, 5000);
    let after = topic(&cluster);
    assert_eq!(after.partitions[5000].replicas, ids(&[1, 0]));
    let pairs = before.partitions.iter().zip(&after.partitions);
    let copied = pairs.filter(|(a, b)| !std::ptr::eq(*a, *b)).count();
    assert!(copied < 100, "{copied} partitions were copied");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(64, 256)))]

    #[test]
    fn the_changed_partitions_are_found_also_in_an_image_from_a_snapshot(
        changed in prop::collection::btree_set(0..600, 0..20),
        added in 1..40,
    ) {
        let mut cluster = cluster_with(600);
        let before = topic(&cluster);
        for index in &changed {
            swap_replicas(&mut cluster, *index);
        }
        cluster.done(Command::CreatePartitions {
            topic: before.id,
            existing: PartitionIndex::new(600),
            assignment: (0..added).map(|_| ids(&[0])).collect(),
        });
        let expected: BTreeSet<i32> = changed.into_iter().chain(600..600 + added).collect();
        let restored = snapshot::decode(snapshot::encode(&cluster.image()).into()).expect("just encoded");
        for after in [&topic(&cluster), restored.topic("large").expect("created")] {
            let found = after.changed_since(&before).map(|(id, _)| id.partition.get());
            prop_assert_eq!(&found.collect::<BTreeSet<_>>(), &expected);
        }
    }
}
