//! Leader epochs, resets and fences.

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex};

use super::*;
use crate::metadata::ElectionKind;
use crate::metadata::mirror::{MAX_RAISED_EPOCH, PartitionFailure, WriteFence, epoch_above};
use crate::metadata::testing::{ids, node};

fn raise(cluster: &mut Cluster, topic: &str, epoch: i32) -> i32 {
    let raised = (cluster.first_partition_of(topic), LeaderEpoch::new(epoch));
    let command = MirrorCommand::RaiseLeaderEpochs(vec![raised]);
    cluster.done(Command::Mirror(command));
    cluster.partition(topic).leader_epoch.get()
}

fn stale(cluster: &Cluster) -> Vec<(i32, i64)> {
    let stale = marks(cluster).stale_replicas.into_iter();
    stale.map(|(node, end)| (node.get(), end.get())).collect()
}

pub(super) fn elect_uncleanly(cluster: &mut Cluster) {
    let outcome = cluster.apply(Command::ElectLeaders {
        kind: ElectionKind::Unclean,
        partitions: vec![cluster.first_partition_of("t")],
    });
    assert_eq!(outcome, Outcome::Partitions(vec![Ok(())]));
}

#[test]
fn mirror_rule_5_epochs_only_rise_with_or_without_a_leader() {
    let mut cluster = cluster();
    cluster.create("plain", 3, &[&[0]], 1);
    let before = cluster.partition("t");
    assert_eq!(raise(&mut cluster, "t", 5), 10);
    assert_eq!(cluster.partition("t"), before);
    assert_eq!(raise(&mut cluster, "t", 50), 50);
    let after = cluster.partition("t");
    assert_eq!((after.leader, after.isr), (before.leader, before.isr));
    assert_eq!(raise(&mut cluster, "plain", 50), 0);
    cluster.fence(1);
    assert_eq!(raise(&mut cluster, "u", 50), 50);
    assert_eq!(cluster.partition("u").leader, None);
}

#[test]
fn mirror_rule_5_no_source_can_make_an_epoch_overflow() {
    let (mut cluster, highest) = (cluster(), MAX_RAISED_EPOCH.get());
    let above = |epoch| epoch_above(LeaderEpoch::new(epoch));
    assert_eq!(above(highest - 10), Some(MAX_RAISED_EPOCH));
    assert_eq!((above(highest - 9), above(i32::MAX)), (None, None));
    assert_eq!(raise(&mut cluster, "t", i32::MAX), 10);
    assert_eq!(raise(&mut cluster, "t", highest), highest);
    done(&mut cluster, fail_over(Some(&[1])));
    assert_eq!(cluster.partition("t").leader_epoch.get(), highest + 10_000);
    let refused = change(&mut cluster, MirrorChange::AdoptTopics(topics(&[1])));
    assert_eq!(refused, Err(Refused::LeaderEpochTooHigh));
}

#[test]
fn mirror_rule_7_a_failure_stops_one_partition_until_it_is_reset() {
    let mut cluster = cluster();
    let id = cluster.first_partition_of("t");
    let kind = PartitionChangeKind::Fail(PartitionFailure::Diverged(Offset::new(4)));
    let late = MirrorCommand::ChangePartitions(vec![PartitionChange {
        partition: id,
        leader_epoch: LeaderEpoch::new(9),
        kind,
    }]);
    let fenced = Outcome::Partitions(vec![Err(Refused::FencedLeaderEpoch)]);
    assert_eq!(cluster.apply(Command::Mirror(late)), fenced);
    assert!(cluster.image().is_copied(&id));
    assert_eq!(change_partition(&mut cluster, kind), Ok(()));
    assert!(!cluster.image().is_copied(&id));
    assert!(cluster.image().is_copied(&cluster.first_partition_of("u")));
    assert_eq!(reset(&mut cluster, truncation(4)), Ok(()));
    assert!(cluster.image().is_copied(&id));
}

#[test]
fn mirror_rule_8_only_the_leader_is_eligible_until_it_has_reset_its_log() {
    let mut cluster = cluster();
    cluster.set_isr("t", &[0]);
    assert_eq!(cluster.partition("t").elr, ids(&[1, 2]));
    assert_eq!(reset(&mut cluster, truncation(30)), Ok(()));
    let partition = cluster.partition("t");
    assert_eq!((partition.isr, partition.elr), (ids(&[0]), ids(&[])));
    assert_eq!(partition.leader_epoch, LeaderEpoch::new(11));
    let pending = Err(Refused::ResetPending);
    assert_eq!(reset(&mut cluster, truncation(40)), pending);
    for isr in [&[0, 1][..], &[1]] {
        let command = Command::AlterPartition(cluster.proposal("t", isr));
        assert_eq!(attempt(&mut cluster, command), pending);
    }
    cluster.fence(0);
    assert_eq!(cluster.partition("t").leader, None);
    cluster.register(node(0), false);
    assert_eq!(cluster.partition("t").leader, Some(NodeId::FIRST));
    assert_eq!(marks(&cluster).reset, Some(truncation(30)));
    finish_reset(&mut cluster);
    cluster.set_isr("t", &[0, 1]);
    assert_eq!(stale(&cluster), [(2, 30)]);
}

#[test]
fn mirror_rule_8_a_replica_is_stale_from_the_lowest_reset_until_it_is_in_sync_or_removed() {
    let mut cluster = cluster();
    let restart = LogReset::RestartAt(Offset::new(90));
    for (next, expected) in [
        (truncation(30), [(1, 30), (2, 30)]),
        (truncation(50), [(1, 50), (2, 30)]),
        (restart, [(1, 0), (2, 0)]),
    ] {
        assert_eq!(reset(&mut cluster, next), Ok(()));
        assert_eq!(stale(&cluster), expected);
        finish_reset(&mut cluster);
        cluster.set_isr("t", &[0, 1]);
    }
    let mut removing = cluster.clone();
    removing.reassign("t", &[0, 1]);
    assert_eq!(removing.complete("t"), Outcome::Done);
    assert_eq!(stale(&removing), []);

    // It joins and is elected in one command.
    cluster.set_isr("t", &[2]);
    assert_eq!((stale(&cluster), marks(&cluster).reset), (vec![], None));
}

#[test]
fn mirror_rule_8_a_stale_replica_that_is_elected_uncleanly_makes_up_for_the_reset() {
    for is_finished in [false, true] {
        let mut cluster = cluster();
        assert_eq!(reset(&mut cluster, truncation(30)), Ok(()));
        if is_finished {
            finish_reset(&mut cluster);
        }
        cluster.fence(0);
        elect_uncleanly(&mut cluster);
        assert_eq!(marks(&cluster).reset, Some(truncation(30)));
        assert_eq!(stale(&cluster), [(0, 30), (2, 30)]);
    }
}

#[test]
fn mirror_rule_9_missed_offsets_are_added_up() {
    let mut cluster = cluster();
    let id = cluster.first_partition_of("t");
    for (missed_offsets, sum) in [(5, 5), (7, 12), (u64::MAX, u64::MAX)] {
        let kind = PartitionChangeKind::Reset {
            reset: LogReset::RestartAt(Offset::new(90)),
            missed_offsets,
        };
        assert_eq!(change_partition(&mut cluster, kind), Ok(()));
        finish_reset(&mut cluster);
        let image = cluster.image();
        let topic = image.mirror_topic(id.topic).expect("mirrored");
        assert_eq!(topic.missed_offsets[&id.partition], sum);
    }
}

#[test]
fn mirror_rule_20_a_fence_changes_in_a_new_epoch_and_covers_new_partitions() {
    let mut cluster = cluster();
    cluster.create("plain", 3, &[&[0]], 1);
    let fence = |numbers: &[u128], fence| {
        let topics = topics(numbers);
        Command::Mirror(MirrorCommand::Fence { topics, fence })
    };
    let (draining, closed) = (Some(WriteFence::Draining), Some(WriteFence::Closed));
    let refused = attempt(&mut cluster, fence(&[3, 1], closed));
    assert_eq!(refused, Err(Refused::MirrorTopic));
    cluster.fence(0);
    for (wanted, epoch) in [(draining, 2), (draining, 2), (None, 3), (closed, 4)] {
        cluster.done(fence(&[3], wanted));
        let partition = cluster.partition("plain");
        assert_eq!(partition.write_fence(), wanted);
        assert_eq!(partition.mirror.is_some(), wanted.is_some());
        assert_eq!(partition.leader_epoch.get(), epoch);
    }
    // A late request of a reversal that was interrupted.
    cluster.done(fence(&[3], draining));
    assert_eq!(cluster.partition("plain").write_fence(), closed);
    cluster.done(Command::CreatePartitions {
        topic: Cluster::topic_id(3),
        existing: PartitionIndex::new(1),
        assignment: vec![ids(&[1])],
    });
    let fences = |cluster: &Cluster| -> Vec<_> {
        let image = cluster.image();
        let partitions = image.topic("plain").expect("created").partitions.iter();
        partitions.map(|it| it.write_fence()).collect()
    };
    assert_eq!(fences(&cluster), [closed; 2]);
    done(&mut cluster, MirrorChange::AdoptTopics(topics(&[3])));
    assert_eq!(fences(&cluster), [None; 2]);
}
