//! Replication of a mirror partition, whose logs have the epochs of another cluster.

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};

use super::{Cluster, node};
use crate::log::{CleanupPolicy, LogConfig};
use crate::metadata::mirror::{
    LogReset, MirrorChange, MirrorCommand, PartitionChange, PartitionChangeKind, PartitionFailure,
};
use crate::metadata::testing::mirror::{change_mirror, create_mirror};
use crate::metadata::{ClusterVersion, Command};
use crate::stream::testing::{append_mirrored, stored_batch, value_batch};
use crate::stream::{Acks, PartitionError};

/// A batch of the source. Its values say which version of the source's log it is from.
fn fetched(version: &str, base: i64, records: i64, epoch: i32) -> Bytes {
    let values = (base..base + records).map(|offset| format!("{version}{offset}"));
    stored_batch(&value_batch(values), base, epoch)
}

impl Cluster {
    /// Three nodes, of which node 0 leads a mirror in leader epoch 20.
    fn mirroring(min_insync: usize) -> Self {
        let mut cluster = Self::new(3, min_insync);
        cluster.adopt();
        cluster
    }

    fn adopt(&mut self) {
        self.accept(create_mirror("m", "t"));
        self.change(MirrorChange::AdoptTopics(vec![self.partition.topic]));
        self.raise(20);
        self.run(4);
    }

    fn accept(&mut self, command: Command) {
        let outcome = self.command(command);
        assert!(outcome.refused().is_none(), "{outcome:?}");
    }

    fn change(&mut self, change: MirrorChange) {
        self.accept(change_mirror(self.image(), "m", change));
    }

    fn raise(&mut self, epoch: i32) {
        let epochs = vec![(self.partition, LeaderEpoch::new(epoch))];
        self.accept(Command::Mirror(MirrorCommand::RaiseLeaderEpochs(epochs)));
    }

    fn fail_over(&mut self) {
        self.change(MirrorChange::FailOver {
            topics: None,
            at_ms: 0,
        });
        self.deliver_images();
    }

    fn copy(&self, batches: &[Bytes]) {
        let leader = self.replica(self.leader().expect("there is a leader"));
        let appended = append_mirrored(&leader.expect("it runs"), batches);
        assert_eq!(appended.expect("appended").stop, None);
    }

    fn stop(&mut self, member: usize) {
        self.crash(member, None);
        self.fence(member);
        self.deliver_images();
    }

    /// Resets the log of node 0, which leads.
    fn reset(&mut self, reset: LogReset) {
        let missed_offsets = 0;
        let begin = PartitionChangeKind::Reset {
            reset,
            missed_offsets,
        };
        for kind in [begin, PartitionChangeKind::FinishReset] {
            let registration = self.image().partition(&self.partition).expect("it exists");
            let change = PartitionChange {
                partition: self.partition,
                leader_epoch: registration.leader_epoch,
                kind,
            };
            self.accept(Command::Mirror(MirrorCommand::ChangePartitions(vec![
                change,
            ])));
            self.deliver_images();
            let leader = self.replica(0).expect("it runs");
            if let Some(epoch) = leader.reset_epoch() {
                let done = self.members[0].blocking(|_| leader.reset_log_now(epoch));
                done.expect("it runs").expect("reset");
            }
        }
    }

    /// Like `settle`, after a reset has removed committed records.
    fn settle_after_reset(&mut self) {
        self.committed.clear();
        self.high_watermark = Offset::FIRST;
        self.run(20);
    }

    fn values(&self, member: usize) -> String {
        let replica = self.replica(member).expect("it runs");
        let records = node::records(&replica, replica.offsets().flushed_end);
        let values: Vec<_> = records.into_iter().map(|(_, value)| value).collect();
        values.join(" ")
    }
}

#[test]
fn mirror_rule_4_a_new_leader_copies_nothing_before_the_isr_has_dropped_what_it_lacks() {
    let mut cluster = Cluster::mirroring(2);
    cluster.copy(&[fetched("a", 0, 2, 1)]);
    cluster.run(4);
    // Only node 2 gets these, which the source then compacts away.
    cluster.cut(0, 1);
    cluster.copy(&[fetched("a", 2, 2, 1), fetched("a", 4, 2, 2)]);
    for _ in 0..12 {
        cluster.step_link(0);
    }
    cluster.flush(2);
    assert_eq!(cluster.values(2), "a0 a1 a2 a3 a4 a5");
    cluster.stop(0);
    assert_eq!(cluster.leader(), Some(1));
    let leader = cluster.replica(1).expect("it runs");
    assert!(!leader.mirror_position().expect("it leads").has_minimum_isr);
    let early = append_mirrored(&leader, &[fetched("a", 8, 2, 2)]);
    assert!(matches!(early, Err(PartitionError::NotEnoughReplicas)));
    cluster.run(4);
    cluster.copy(&[fetched("a", 8, 2, 2)]);
    cluster.restart(0, false);
    cluster.run(20);
    cluster.check_converged();
    assert_eq!(cluster.values(2), "a0 a1 a8 a9");
}

#[test]
fn mirror_rule_4_a_returning_replica_keeps_no_uncommitted_batch_of_the_same_epoch() {
    let mut cluster = Cluster::mirroring(2);
    cluster.copy(&[fetched("a", 0, 2, 1)]);
    cluster.run(4);
    cluster.members[0].maintain();
    // From a replica of the source that has compacted the offsets 2 to 5 away.
    cluster.copy(&[fetched("a", 6, 1, 1)]);
    cluster.flush(0);
    cluster.stop(0);
    cluster.run(4);
    cluster.copy(&[fetched("a", 2, 4, 1), fetched("a", 6, 1, 1)]);
    cluster.run(4);
    cluster.restart(0, false);
    cluster.run(20);
    cluster.check_converged();
    assert_eq!(cluster.values(0), "a0 a1 a2 a3 a4 a5 a6");
}

#[test]
fn mirror_rule_4_a_full_disk_leaves_no_epoch_in_the_log() {
    let mut cluster = Cluster::new(1, 1);
    cluster.adopt();
    cluster.copy(&[fetched("a", 0, 2, 1)]);
    cluster.flush(0);
    let batches = [fetched("a", 2, 1, 1), fetched("a", 3, 1, 4)];
    cluster.copy(&batches);
    cluster.refuse_unflushed(0);
    let leader = cluster.replica(0).expect("it runs");
    assert_eq!(leader.offsets().log_end.get(), 2);
    cluster.copy(&batches);
    let epochs = [2, 3].map(|at| leader.log().epoch_at(Offset::new(at)));
    assert_eq!(epochs, [1, 4].map(|it| Some(LeaderEpoch::new(it))));
}

#[test]
fn mirror_rule_6_a_follower_that_copies_a_compacted_log_gets_the_epochs_of_its_leader() {
    let config = LogConfig {
        segment_bytes: 200,
        min_cleanable_dirty_ratio: 0.0,
        cleanup_policy: CleanupPolicy {
            delete: false,
            compact: true,
        },
        ..LogConfig::default()
    };
    let mut cluster = Cluster::with_config(ClusterVersion::NEWEST, 3, 2, 1, &config);
    cluster.adopt();
    cluster.stop(2);
    cluster.run(4);
    for base in 0..12 {
        let value = base.to_string();
        let batch = BatchBuilder::new(Compression::None);
        let batch = batch.record(1000, Some(b"key"), Some(value.as_bytes()));
        cluster.copy(&[stored_batch(&batch.build(), base, base as i32 / 3 + 1)]);
    }
    cluster.run(8);
    cluster.members[0].compact();
    assert!(!cluster.values(0).starts_with('0'), "it is compacted");
    cluster.restart(2, false);
    cluster.run(20);
    assert_eq!(cluster.isr(), [0, 1, 2]);
    let epochs = |member| {
        let replica = cluster.replica(member).expect("it runs");
        replica.log().epochs_below(Offset::new(12))
    };
    assert_eq!(epochs(2), epochs(0));
}

#[test]
fn mirror_rule_8_every_replica_drops_the_divergent_records_of_the_same_epoch() {
    let mut cluster = Cluster::mirroring(1);
    cluster.copy(&[fetched("a", 0, 2, 1), fetched("a", 2, 3, 1)]);
    cluster.run(4);
    cluster.members[2].maintain();
    cluster.stop(2);
    cluster.reset(LogReset::TruncateTo(Offset::new(2)));
    assert_eq!(cluster.isr(), [0]);
    let follower = cluster.replica(1).expect("it runs");
    assert!(follower.check_replica(None).is_err(), "it is stale");
    cluster.copy(&[fetched("b", 2, 1, 1)]);
    cluster.settle_after_reset();
    assert_eq!(follower.offsets().high_watermark.get(), 3);
    assert!(follower.check_replica(None).is_ok());
    cluster.copy(&[fetched("b", 3, 4, 1)]);
    cluster.raise(30);
    cluster.restart(2, false);
    cluster.settle_after_reset();
    cluster.check_converged();
    for member in 0..3 {
        cluster.crash(member, Some(7));
        cluster.restart(member, false);
        assert_eq!(cluster.values(member), "a0 a1 b2 b3 b4 b5 b6");
    }
}

#[test]
fn mirror_rule_9_every_replica_begins_again_where_the_leader_does() {
    for start in [2, 100] {
        let mut cluster = Cluster::mirroring(1);
        cluster.copy(&[fetched("a", 0, 2, 3), fetched("a", 2, 2, 3)]);
        cluster.run(4);
        cluster.reset(LogReset::RestartAt(Offset::new(start)));
        cluster.copy(&[fetched("b", 105, 1, 3)]);
        cluster.settle_after_reset();
        cluster.check_converged();
        assert_eq!(cluster.values(2), "b105");
    }
}

#[test]
fn mirror_rule_9_a_transaction_whose_records_are_all_deleted_holds_no_consumer_back() {
    let mut cluster = Cluster::mirroring(2);
    let open = |producer, base| {
        let batch = BatchBuilder::new(Compression::None)
            .transactional(ProducerId::new(producer), ProducerEpoch::FIRST, 0)
            .record(1000, None, None);
        stored_batch(&batch.build(), base, 1)
    };
    cluster.copy(&[open(1 << 20, 0), fetched("a", 1, 2, 1), open(2 << 20, 3)]);
    cluster.run(4);
    let leader = cluster.replica(0).expect("it runs");
    let epoch = leader.led_epoch().expect("it leads");
    (leader.follow_log_start(epoch, Offset::new(1))).expect("it leads");
    cluster.run(4);
    for member in 0..3 {
        let offsets = cluster.replica(member).expect("it runs").offsets();
        assert_eq!((offsets.log_start.get(), offsets.last_stable.get()), (1, 3));
    }
    // A takeover aborts it like the other one.
    cluster.fail_over();
    cluster.run(10);
    let offsets = cluster.replica(2).expect("it runs").offsets();
    assert_eq!(offsets.last_stable.get(), 6);
}

#[test]
fn mirror_rule_9_no_replica_applies_retention_until_the_takeover() {
    let config = LogConfig {
        retention_bytes: Some(0),
        ..LogConfig::default()
    };
    let mut cluster = Cluster::with_config(ClusterVersion::NEWEST, 3, 2, 1, &config);
    cluster.adopt();
    cluster.copy(&[fetched("a", 0, 2, 1)]);
    cluster.run(4);
    cluster.stop(2);
    cluster.restart(2, false);
    cluster.run(20);
    for member in 0..3 {
        cluster.members[member].apply_retention();
        assert_eq!(cluster.values(member), "a0 a1");
    }
    cluster.fail_over();
    let replica = cluster.replica(0).expect("it runs");
    assert_eq!(*replica.log().config(), config);
}

#[test]
fn mirror_rule_9_a_topic_that_does_not_follow_its_source_is_not_compacted() {
    let config = LogConfig {
        segment_bytes: 200,
        min_cleanable_dirty_ratio: 0.0,
        cleanup_policy: CleanupPolicy {
            delete: false,
            compact: true,
        },
        ..LogConfig::default()
    };
    for is_paused in [true, false] {
        let mut cluster = Cluster::with_config(ClusterVersion::NEWEST, 1, 1, 1, &config);
        cluster.adopt();
        for base in 0..12 {
            let batch = BatchBuilder::new(Compression::None);
            let batch = batch.record(1000, Some(b"key"), Some(base.to_string().as_bytes()));
            cluster.copy(&[stored_batch(&batch.build(), base, 1)]);
        }
        cluster.run(8);
        for paused in [true, is_paused] {
            cluster.change(MirrorChange::SetPaused(paused));
            cluster.deliver_images();
        }
        cluster.members[0].compact();
        assert_eq!(cluster.values(0).starts_with("0 1 2 "), is_paused);
    }
}

#[test]
fn mirror_rule_9_a_diverged_partition_is_neither_compacted_nor_expires() {
    let config = LogConfig {
        segment_bytes: 200,
        min_cleanable_dirty_ratio: 0.0,
        retention_bytes: Some(0),
        cleanup_policy: CleanupPolicy {
            delete: true,
            compact: true,
        },
        ..LogConfig::default()
    };
    let mut cluster = Cluster::with_config(ClusterVersion::NEWEST, 1, 1, 1, &config);
    cluster.adopt();
    for base in 0..12 {
        let batch = BatchBuilder::new(Compression::None);
        let batch = batch.record(1000, Some(b"key"), Some(base.to_string().as_bytes()));
        cluster.copy(&[stored_batch(&batch.build(), base, 1)]);
    }
    cluster.run(8);
    let registration = cluster.image().partition(&cluster.partition);
    let failure = PartitionChange {
        partition: cluster.partition,
        leader_epoch: registration.expect("it exists").leader_epoch,
        kind: PartitionChangeKind::Fail(PartitionFailure::Diverged(Offset::new(2))),
    };
    cluster.accept(Command::Mirror(MirrorCommand::ChangePartitions(vec![
        failure,
    ])));
    cluster.deliver_images();
    cluster.members[0].apply_retention();
    cluster.members[0].compact();
    assert_eq!(cluster.values(0), "0 1 2 3 4 5 6 7 8 9 10 11");
}

#[test]
fn mirror_rule_22_aborts_that_a_full_disk_refuses_are_written_again() {
    for is_written_to in [false, true] {
        let mut cluster = Cluster::new(1, 1);
        cluster.adopt();
        let open = BatchBuilder::new(Compression::None)
            .transactional(ProducerId::new(1 << 20), ProducerEpoch::FIRST, 0)
            .record(1000, None, None);
        cluster.copy(&[stored_batch(&open.build(), 0, 1)]);
        cluster.flush(0);
        // The WAL runs while the node applies the failover, so the disk must be full before.
        cluster.members[0].set_full(true);
        cluster.fail_over();
        cluster.refuse_unflushed(0);
        let leader = cluster.replica(0).expect("it runs");
        assert_eq!(leader.offsets().log_end.get(), 1);
        if is_written_to {
            cluster.produce(0, Acks::All).expect("accepted");
        } else {
            cluster.tick();
        }
        cluster.flush(0);
        let end = 2 + i64::from(is_written_to);
        assert_eq!(leader.offsets().last_stable.get(), end);
    }
}

#[test]
fn mirror_rule_22_a_failover_keeps_what_is_committed_and_replicates_new_records() {
    let mut cluster = Cluster::mirroring(2);
    cluster.copy(&[fetched("a", 0, 2, 1)]);
    cluster.run(4);
    cluster.copy(&[fetched("a", 2, 2, 2)]);
    cluster.flush(0);
    cluster.stop(0);
    cluster.fail_over();
    let value = cluster.produce_batch(1, Acks::All, 3).expect("accepted");
    cluster.restart(0, false);
    cluster.run(20);
    cluster.check_converged();
    assert!(cluster.acked(value));
    assert_eq!(cluster.values(0), "a0 a1 0 0+1 0+2");
}

#[test]
fn mirror_rule_24_no_replica_of_an_adopted_topic_keeps_an_epoch_without_records() {
    let mut cluster = Cluster::new(3, 2);
    cluster.produce(0, Acks::All).expect("accepted");
    cluster.run(4);
    // Nodes 1 and 0 each begin an epoch, and write nothing.
    for member in [0, 1] {
        cluster.stop(member);
        cluster.restart(member, false);
        cluster.run(10);
    }
    cluster.adopt();
    cluster.copy(&[fetched("a", 1, 2, 0), fetched("a", 3, 1, 15)]);
    cluster.run(10);
    cluster.check_converged();
    let log = std::sync::Arc::clone(cluster.replica(2).expect("it runs").log());
    assert_eq!(log.epoch_at(Offset::new(2)), Some(LeaderEpoch::FIRST));
}
