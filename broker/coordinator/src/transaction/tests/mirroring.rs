//! Tests of transactions with fenced partitions and mirror partitions.

use chronik_core::metadata::mirror::{MirrorChange, MirrorCommand, WriteFence};
use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror};
use chronik_protocol::ErrorCode::{CoordinatorNotAvailable, PolicyViolation};

use super::*;

fn cluster() -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1, &[&[0], &[0], &[0]], 1);
    cluster
}

#[test]
fn mirror_rule_20_a_fence_stops_new_transactions_and_lets_running_ones_end() {
    let (mut h, mut cluster, client) = (Harness::at_epoch(0), cluster(), producer(1, 0));
    let mut set_fence = |h: &mut Harness, fence| {
        let topics = vec![Cluster::topic_id(1)];
        cluster.done(Command::Mirror(MirrorCommand::Fence { topics, fence }));
        h.shard.on_new_image(cluster.image(), h.now);
    };
    h.begin(client);
    set_fence(&mut h, Some(WriteFence::Draining));
    assert_eq!(h.run(add(client, 0..2)), Ok(client));
    set_fence(&mut h, Some(WriteFence::Closed));
    assert_eq!(h.run(add(client, 0..2)), Ok(client));
    assert_eq!(h.run(add(client, 0..3)), Err(CoordinatorNotAvailable));
    assert_eq!(h.run(end(client, Commit, V1)), Ok(client));
    for fence in [WriteFence::Closed, WriteFence::Draining] {
        set_fence(&mut h, Some(fence));
        assert_eq!(h.run(add(client, 0..1)), Err(CoordinatorNotAvailable));
    }
    set_fence(&mut h, None);
    h.begin(client);
}

#[test]
fn mirror_rule_12_no_transaction_adds_a_mirror_partition() {
    let (mut h, mut cluster, client) = (Harness::at_epoch(0), cluster(), producer(1, 0));
    cluster.done(create_mirror("m", "t"));
    let mut change = |h: &mut Harness, change| {
        cluster.done(change_mirror(&cluster.image(), "m", change));
        h.shard.on_new_image(cluster.image(), h.now);
    };
    let topics = vec![Cluster::topic_id(1)];
    change(&mut h, MirrorChange::AdoptTopics(topics.clone()));
    assert_eq!(h.run(add(client, 0..1)), Err(PolicyViolation));
    let promotion = MirrorChange::BeginPromotion {
        topics,
        deadline_ms: 0,
        ends_mirror: false,
        fences_with_acl: false,
        fences_at_end: false,
        accepts_loss: false,
    };
    change(&mut h, promotion);
    assert_eq!(h.run(add(client, 0..1)), Err(CoordinatorNotAvailable));
    let (topics, at_ms) = (None, 0);
    change(&mut h, MirrorChange::FailOver { topics, at_ms });
    h.begin(client);
}
