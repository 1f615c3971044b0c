//! Committed offsets whose partitions get other records, or still have unread ones.

use std::ops::Range;

use chronik_base::ids::{LeaderEpoch, NodeId};
use chronik_core::metadata::{Command, ElectionKind, NewTopic, RemoteLog, RestoreCommand};

use super::*;
use crate::group::positions::Position;

const DAY: Duration = Duration::from_hours(24);

fn key(partition: i32) -> OffsetKey {
    let topic = "t".into();
    OffsetKey { topic, partition }
}

impl Harness {
    /// With the topic `t` of one partition.
    fn with_topic() -> Self {
        let mut h = Self::new();
        h.create_t(1, 1);
        h
    }

    fn publish(&mut self) {
        self.shard.on_new_image(self.cluster.image(), self.now);
        self.flush();
    }

    fn create_t(&mut self, id: u128, partitions: usize) {
        self.cluster.create("t", id, &vec![&[0][..]; partitions], 1);
        self.publish();
    }

    fn delete_t(&mut self) {
        let id = self.cluster.first_partition_of("t").topic;
        self.cluster.done(Command::DeleteTopic(id));
        self.publish();
    }

    /// Commits for partition 0 by its name. `member` has its id and generation.
    fn commit_in_epoch(&mut self, member: (&str, i32), offset: i64, leader_epoch: i32) {
        let mut request = commit("g", member.1, member.0, "t", offset, self.now);
        request.offsets[0].1.topic_id = Some(self.cluster.first_partition_of("t").topic);
        request.offsets[0].1.leader_epoch = leader_epoch;
        response(self.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)))
            .expect("committed");
    }

    fn stored(&mut self, partition: i32) -> Option<CommittedOffset> {
        let (group, keys) = ("g".into(), vec![key(partition)]);
        let request = FetchOffsetsRequest::Some { group, keys };
        let fetch = |reply| GroupRequest::FetchOffsets(request, reply);
        response(self.send_and_flush(fetch)).remove(0).1
    }

    /// The epoch at whose end the offset of partition 0 stops being valid.
    fn valid_through(&mut self) -> Option<i32> {
        let stored = self.stored(0).expect("it has an offset");
        match stored.position(&self.cluster.image(), &key(0)) {
            Position::Valid => None,
            Position::UpToEndOf(_, epoch) => Some(epoch.get()),
            other => panic!("{other:?} is not returned"),
        }
    }

    /// As when the leaders answer that the partitions have these records.
    pub(super) fn check_expiry(&mut self, records: Range<i64>) {
        let overdue = response(self.send(GroupRequest::OverdueOffsets));
        let records = overdue.into_iter().map(|id| (id, records.clone()));
        let records = Arc::new(records.collect());
        response(self.send_and_flush(|reply| GroupRequest::ExpireOffsets(records, reply)));
    }
}

const NO_MEMBER: (&str, i32) = ("", -1);

#[test]
fn the_offsets_of_a_deleted_topic_are_hidden_until_another_takes_its_name() {
    let mut h = Harness::with_topic();
    h.commit_in_epoch(NO_MEMBER, 50, -1);
    h.delete_t();
    assert_eq!(h.stored(0), None);
    h.restart();
    assert_eq!(h.stored(0), None);
    assert!(
        response(h.send(GroupRequest::Metrics))
            .consumed()
            .is_empty()
    );

    h.create_t(2, 2);
    assert_eq!(h.stored(0).map(|it| it.offset), Some(0));
    assert_eq!(
        h.stored(1).map(|it| it.offset),
        Some(0),
        "a further partition"
    );
    assert_eq!(h.stored(2), None);
    h.commit_in_epoch(NO_MEMBER, 50, -1);
    assert_eq!(h.valid_through(), None, "an administrator has chosen it");
}

#[test]
fn only_an_offset_in_the_original_counts_in_a_restored_topic() {
    for is_replaced in [false, true] {
        let mut h = Harness::with_topic();
        h.cluster.own_store();
        let original = h.cluster.first_partition_of("t");
        h.commit_in_epoch(NO_MEMBER, 50, -1);
        h.delete_t();
        if is_replaced {
            h.create_t(2, 1);
            h.commit_in_epoch(NO_MEMBER, 70, -1);
            h.delete_t();
        }
        h.cluster.done(Command::Restore(RestoreCommand::Topic {
            topic: NewTopic {
                name: "t".to_owned(),
                id: Cluster::topic_id(3),
                assignment: vec![vec![NodeId::new(0)]],
                configs: Vec::new(),
            },
            leader_epoch: LeaderEpoch::FIRST.next(),
            logs: vec![(original, RemoteLog::EMPTY)],
        }));
        h.publish();
        let position = (h.stored(0).map(|it| it.offset), h.valid_through());
        if is_replaced {
            assert_eq!(position, (Some(0), None));
        } else {
            assert_eq!(position, (Some(50), Some(0)));
        }
    }
}

#[test]
fn a_late_commit_with_an_old_epoch_does_not_count_for_the_new_topic() {
    let mut h = Harness::with_topic();
    h.delete_t();
    h.create_t(2, 1);
    for _ in 0..2 {
        h.commit_in_epoch(NO_MEMBER, 50, 0);
        assert_eq!(h.valid_through(), Some(0));
    }
    h.restart();
    assert_eq!(h.valid_through(), Some(0));
    for _ in 0..2 {
        h.commit_in_epoch(NO_MEMBER, 60, 0);
        assert_eq!(h.valid_through(), None, "this client always sends 0");
    }
    h.commit_in_epoch(NO_MEMBER, 20, 1);
    assert_eq!(h.valid_through(), None);
}

#[test]
fn members_without_epochs_are_rebalanced_and_their_late_commits_do_not_count() {
    let recreate = |h: &mut Harness| {
        h.cluster.done(Command::DeleteTopic(Cluster::topic_id(1)));
        h.cluster.create("t", 2, &[&[0]], 1);
    };
    let truncate = |h: &mut Harness| {
        h.cluster.fence(0);
        let mut wiped = chronik_core::metadata::testing::node(0);
        wiped.directory = Uuid::from_u128(7);
        h.cluster.register(wiped, false);
        let partitions = vec![h.cluster.first_partition_of("t")];
        let kind = ElectionKind::Unclean;
        h.cluster.apply(Command::ElectLeaders { kind, partitions });
        assert!(h.cluster.partition("t").unclean_epoch > Some(LeaderEpoch::FIRST));
    };
    for (diverge, valid_through, offset) in [
        (recreate as fn(&mut Harness), None, 0),
        (truncate, Some(0), 100),
    ] {
        // The coordinator sees the change, or is elected after it.
        for notice in [Harness::publish as fn(&mut Harness), Harness::restart] {
            let mut h = Harness::with_topic();
            let (member, generation) = h.stable_group("g");
            h.commit_in_epoch((&member, generation), 50, -1);
            diverge(&mut h);
            notice(&mut h);
            h.commit_in_epoch((&member, generation), 100, -1);
            assert_eq!(h.valid_through(), valid_through);
            assert_eq!(h.stored(0).map(|it| it.offset), Some(offset));
            h.commit_in_epoch((&member, generation), -1, -1);
            assert_eq!(h.stored(0).map(|it| it.offset), Some(offset));
            assert_eq!(
                h.heartbeat("g", generation, &member),
                ErrorCode::RebalanceInProgress
            );

            let next = response(h.join("g", &member)).generation;
            response(h.sync("g", next, &member, &[(&member, "all")]));
            h.commit_in_epoch((&member, next), 100, -1);
            assert_eq!(h.valid_through(), None);
        }
    }
}

#[test]
fn members_with_epochs_and_groups_of_other_topics_are_not_rebalanced() {
    for committed_epoch in [Some(0), None] {
        let mut h = Harness::with_topic();
        let (member, generation) = h.stable_group("g");
        if let Some(epoch) = committed_epoch {
            h.commit_in_epoch((&member, generation), 50, epoch);
        }
        h.delete_t();
        h.create_t(2, 1);
        assert_eq!(h.heartbeat("g", generation, &member), ErrorCode::None);
    }
}

#[test]
fn an_offset_expires_only_when_its_group_has_read_everything() {
    for (records, expires) in [
        (0..100, false),
        (60..100, false),
        (0..10, true),
        (100..100, true),
    ] {
        let mut h = Harness::with_topic();
        h.commit_in_epoch(NO_MEMBER, 10, 0);
        h.advance(6 * DAY);
        h.check_expiry(records.clone());
        h.advance(2 * DAY);
        assert!(h.stored(0).is_some(), "the leader has not answered");
        h.check_expiry(records.clone());
        assert_eq!(h.stored(0).is_none(), expires, "{records:?}");
    }
}

#[test]
fn an_abandoned_offset_expires_when_the_records_of_its_time_have() {
    let mut h = Harness::with_topic();
    h.commit_in_epoch(NO_MEMBER, 10, 0);
    // A week each for the offset, for the segment to be closed, and for its records.
    h.advance(20 * DAY);
    h.check_expiry(500..900);
    assert!(h.stored(0).is_some());
    h.advance(2 * DAY);
    assert_eq!(h.stored(0), None);
    assert_eq!(h.state("g"), "none");
}
