//! Replica sizes that some nodes have not reported.

use std::collections::BTreeMap;

use super::super::progress;
use super::super::proto::*;
use super::super::replica_sizes::ReplicaSizes;
use super::fixture::{Cluster, id};

#[tokio::test]
async fn an_added_replica_is_empty_until_it_is_reported_but_the_leaders_size_is_unknown() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], 100).await;
    cluster.drain(1).await;
    assert_eq!(cluster.reassign(0, &[0, 2]).await, "");
    let image = cluster.image();
    let mut sizes = ReplicaSizes::default();
    let mut report = |node, replicas| {
        sizes.insert(&image, &DescribeReplicasResponse { node, replicas });
        let drain = progress::drain(&image, &sizes, id(1)).expect("node 1 is being drained");
        (sizes.replacing_replicas(&image, id(1)), drain.bytes_left)
    };
    let added = |size| BTreeMap::from([((cluster.partition(0), id(2)), size)]);
    // The metadata of node 0, the leader, does not have the drain yet.
    assert_eq!(report(0, vec![]), (added(None), None));
    assert_eq!(report(2, vec![]), (added(Some(0)), None));
    let leader = Replica {
        topic: "t".to_owned(),
        partition: 0,
        bytes: 100,
    };
    assert_eq!(report(0, vec![leader]), (added(Some(0)), Some(100)));
}
