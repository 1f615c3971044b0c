//! Tests of groups that a mirror includes. The mirror is `m`, and includes the groups `g.*`.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};
use chronik_core::log::Verification;
use chronik_core::metadata::Command;
use chronik_core::metadata::mirror::{MirrorChange, MirrorCommand};
use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use chronik_protocol::ErrorCode::{
    CoordinatorLoadInProgress, GroupIdNotFound, InvalidRequest, NonEmptyGroup, UnknownMemberId,
};

use super::*;
use crate::group::share::{ShareHeartbeatRequest, StateRequest};
use crate::group::streams::StreamsHeartbeat;
use crate::group::{
    ConsumerHeartbeatRequest, LocalGroup, MirrorRequest, MirroredOffsets, ShareGroupRequest,
};
use crate::runtime::Producer;

mod expiry;

impl Harness {
    /// With mirror `m` and its topic `t`.
    fn mirroring() -> Self {
        let mut h = Self::new();
        h.begin_mirror("m");
        let topics = vec![new_mirror_topic("t", 1, &[&[0]])];
        h.change("m", MirrorChange::CreateTopics(topics));
        h
    }

    fn command(&mut self, command: Command) {
        self.cluster.done(command);
        self.shard.on_new_image(self.cluster.image(), self.now);
    }

    fn begin_mirror(&mut self, name: &str) {
        let mut command = create_mirror(name, "t");
        if let Command::Mirror(MirrorCommand::Create { spec, .. }) = &mut command {
            spec.groups.include = vec!["g.*".to_owned()];
        }
        self.command(command);
    }

    fn change(&mut self, name: &str, change: MirrorChange) {
        self.command(change_mirror(&self.cluster.image(), name, change));
    }

    fn fail_over(&mut self) {
        let (topics, at_ms) = (None, 0);
        self.change("m", MirrorChange::FailOver { topics, at_ms });
    }

    fn mirror_id(&self, name: &str) -> u64 {
        self.cluster.image().mirror(name).expect("it exists").id
    }

    fn mirror<T>(&mut self, request: impl FnOnce(oneshot::Sender<T>) -> MirrorRequest) -> T {
        response(self.send_and_flush(|reply| GroupRequest::Mirror(request(reply))))
    }

    fn mirrored_offsets(&self, group: &str, offset: i64, promotes: bool) -> MirroredOffsets {
        let mut offsets = commit(group, -1, "", "t", offset, self.now).offsets;
        offsets[0].1.topic_id = Some(Cluster::topic_id(1));
        MirroredOffsets {
            mirror: self.mirror_id("m"),
            group: group.into(),
            offsets,
            promotes,
        }
    }

    fn store(&mut self, group: &str, offset: i64, promotes: bool) -> Result<(), ErrorCode> {
        let offsets = self.mirrored_offsets(group, offset, promotes);
        let stored = self.mirror(|reply| MirrorRequest::Store(offsets, reply));
        stored.map_err(|error| error.code)
    }

    fn promote(&mut self, mirror: &str, group: &str) -> Result<(), ErrorCode> {
        let id = self.mirror_id(mirror);
        let promoted = self.mirror(|reply| MirrorRequest::Promote(id, group.into(), reply));
        promoted.map_err(|error| error.code)
    }

    fn local(&mut self, group: &str) -> LocalGroup {
        let id = self.mirror_id("m");
        let groups = self.mirror(|reply| MirrorRequest::List(id, reply));
        groups.get(group).copied().unwrap_or_default()
    }

    fn consumer(&mut self, group: &str, epoch: i32) -> Result<(), ErrorCode> {
        let request = ConsumerHeartbeatRequest {
            group: group.into(),
            member_id: "consumer".into(),
            epoch,
            rebalance_timeout_ms: Some(1000),
            topics: Some(BTreeSet::from(["t".into()])),
            owned: Some(BTreeMap::new()),
            ..ConsumerHeartbeatRequest::default()
        };
        let result = self.send_and_flush(|reply| GroupRequest::ConsumerHeartbeat(request, reply));
        response(result).map(drop).map_err(|error| error.code)
    }

    fn share(&mut self, group: &str, epoch: i32) -> Result<(), ErrorCode> {
        let request = ShareHeartbeatRequest {
            member_id: "share".into(),
            epoch,
            topics: Some(BTreeSet::from(["t".into()])),
            ..ShareHeartbeatRequest::default()
        };
        let result = self.send_and_flush(|reply| {
            GroupRequest::Share(group.into(), ShareGroupRequest::Heartbeat(request, reply))
        });
        response(result).map(drop).map_err(|error| error.code)
    }

    fn streams(&mut self, group: &str, epoch: i32) -> Result<(), ErrorCode> {
        let request = Box::new(StreamsHeartbeat {
            group_id: group.into(),
            member_id: "streams".into(),
            epoch,
            ..StreamsHeartbeat::default()
        });
        let result = self.send_and_flush(|reply| GroupRequest::StreamsHeartbeat(request, reply));
        response(result).map(drop).map_err(|error| error.code)
    }

    /// Keeps only the last record of each key, and no tombstones.
    fn compact(&mut self) {
        let mut seen = BTreeSet::new();
        self.log.reverse();
        self.log
            .retain(|record| seen.insert(record.key()) && record.value().is_some());
        self.log.reverse();
    }
}

#[test]
fn mirror_rule_15_members_of_every_protocol_wait_and_leave_no_trace() {
    let mut h = Harness::mirroring();
    assert_eq!(response(h.join("g", "")).error, CoordinatorLoadInProgress);
    for _ in 0..2 {
        for result in [h.consumer("g", 0), h.share("g", 0), h.streams("g", 0)] {
            assert_eq!(result, Err(CoordinatorLoadInProgress));
        }
    }
    assert_eq!(h.local("g").waiting_members, 4);
    assert_eq!((h.state("g"), h.log.len()), ("none", 0));
    h.change("m", MirrorChange::SetPaused(true));
    assert_eq!(h.consumer("g", 0), Err(CoordinatorLoadInProgress));
    assert_eq!(h.store("g", 1, true), Err(InvalidRequest));
    h.advance(Duration::from_secs(10));
    assert_eq!(h.local("g").waiting_members, 0);
    assert_eq!(h.consumer("other", 0), Ok(()));
}

#[test]
fn mirror_rule_15_the_first_waiting_member_wakes_the_sync() {
    let mut h = Harness::mirroring();
    let (sender, mut waiters) = tokio::sync::watch::channel(());
    h.shard = shard(&h.options, &h.settings, 1).reporting_waiters_to(sender);
    h.shard.on_loaded(h.cluster.image(), h.now);
    for is_first in [true, false] {
        assert_eq!(h.consumer("g", 0), Err(CoordinatorLoadInProgress));
        assert_eq!(waiters.borrow_and_update().has_changed(), is_first);
    }
}

#[test]
fn mirror_rule_15_a_promoted_group_is_never_overwritten() {
    let mut h = Harness::mirroring();
    assert_eq!(h.store("g", 5, false), Ok(()));
    assert_eq!(h.consumer("g", 0), Err(CoordinatorLoadInProgress));
    let last = h.mirrored_offsets("g", 7, true);
    let mut stored = h.send(|reply| GroupRequest::Mirror(MirrorRequest::Store(last, reply)));
    assert!(is_waiting(&mut stored));
    assert_eq!(
        h.queue[0].records.len(),
        2,
        "one batch has the offset and the mark"
    );
    h.flush();
    assert_eq!(response(stored), Ok(()));
    h.compact();
    h.restart();
    assert_eq!(h.store("g", 9, false), Err(NonEmptyGroup));
    // The mark outlives a change of the group's type.
    assert_eq!((h.consumer("g", 0), h.consumer("g", -1)), (Ok(()), Ok(())));
    let (member, _) = h.stable_group("g");
    h.leave("g", &[(&member, None)]);
    h.compact();
    h.restart();
    assert_eq!(h.store("g", 9, false), Err(NonEmptyGroup));
    assert_eq!(h.committed("g", "t"), Some(7));
}

#[test]
fn mirror_rule_14_unchanged_offsets_are_not_written_again() {
    let mut h = Harness::mirroring();
    assert_eq!(h.store("g", 5, false), Ok(()));
    let records = h.log.len();
    h.advance(Duration::from_secs(5));
    assert_eq!((h.store("g", 5, false), h.log.len()), (Ok(()), records));
    assert_eq!((h.store("g", 4, false), h.log.len()), (Ok(()), records + 1));
    assert_eq!(h.committed("g", "t"), Some(4));
}

#[test]
fn mirror_rule_14_what_the_log_cannot_hold_is_refused() {
    let mut h = Harness::mirroring();
    assert_eq!(
        h.store(&"g".repeat(40_000), 1, true),
        Err(ErrorCode::InvalidGroupId)
    );
    assert_eq!(h.store("other", 1, true), Err(InvalidRequest));
    let mut offsets = h.mirrored_offsets("g", 1, true);
    offsets.offsets[0].1.metadata = "x".repeat(40_000).into();
    let error = h.mirror(|reply| MirrorRequest::Store(offsets, reply));
    assert_eq!(
        error.map_err(|it| it.code),
        Err(ErrorCode::OffsetMetadataTooLarge)
    );
    assert_eq!(h.log, []);
}

#[test]
fn mirror_rule_15_a_commit_without_membership_promotes() {
    let mut h = Harness::mirroring();
    assert_eq!(h.store("g", 5, false), Ok(()));
    let request = commit("g", -1, "", "t", 6, h.now);
    let committed = h.send(|reply| GroupRequest::CommitOffsets(request, reply));
    assert_eq!(
        h.store("g", 9, false),
        Err(NonEmptyGroup),
        "even before it is durable"
    );
    assert_eq!(
        (response(committed), h.committed("g", "t")),
        (Ok(()), Some(6))
    );

    let producer = Producer {
        id: ProducerId::new(1),
        epoch: ProducerEpoch::FIRST,
    };
    let request = commit("g2", -1, "", "t", 6, h.now);
    let transaction = (producer, Verification::Disabled);
    let committed = h.send_and_flush(|reply| {
        GroupRequest::CommitTransactionalOffsets(request, transaction, reply)
    });
    assert_eq!(response(committed), Ok(()));
    h.restart();
    assert!(h.local("g").is_promoted && h.local("g2").is_promoted);
}

#[test]
fn members_that_come_from_the_source_are_told_to_join_again() {
    let mut h = Harness::mirroring();
    assert_eq!(h.store("g-offsets", 5, false), Ok(()));
    let records = h.log.len();
    assert_eq!(h.commit("g-offsets", -1, "old", 9), Err(UnknownMemberId));
    for has_ended in [false, true] {
        if has_ended {
            h.fail_over();
        }
        for group in ["g-offsets", "g-new"] {
            let results = [
                h.consumer(group, 3),
                h.share(group, 3),
                h.streams(group, 3),
                h.commit(group, 3, "old", 9),
            ];
            assert_eq!(results, [Err(UnknownMemberId); 4], "{group}");
        }
    }
    assert_eq!(
        (h.log.len(), h.committed("g-offsets", "t")),
        (records, Some(5))
    );
    assert_eq!(h.consumer("other", 3), Err(GroupIdNotFound));
    h.stable_group("g-new");
    assert_eq!(
        h.consumer("g-new", 3),
        Err(UnknownMemberId),
        "classic members came first"
    );
    h.change("m", MirrorChange::Delete);
    assert_eq!(h.consumer("g-offsets", 3), Err(UnknownMemberId));
}

#[test]
fn mirror_rule_15_the_first_join_after_a_failover_stores_the_promotion() {
    let mut h = Harness::mirroring();
    assert_eq!(h.store("g", 5, false), Ok(()));
    let before = h.cluster.clone();
    h.fail_over();
    assert_eq!(h.store("g", 6, false), Err(InvalidRequest));
    assert_eq!((h.consumer("g", 0), h.consumer("g", -1)), (Ok(()), Ok(())));
    // A coordinator whose metadata is behind.
    h.cluster = before;
    h.restart();
    assert_eq!(h.store("g", 6, false), Err(NonEmptyGroup));
}

#[test]
fn mirror_rule_24_a_group_is_mirrored_again_once_its_members_have_left() {
    let mut h = Harness::mirroring();
    h.fail_over();
    let (member, generation) = h.stable_group("g");
    h.begin_mirror("m");
    assert_eq!(h.commit("g", generation, &member, 3), Ok(()));
    assert_eq!(response(h.join("g", &member)).error, ErrorCode::None);
    assert_eq!(h.store("g", 9, false), Err(NonEmptyGroup));
    assert!(h.local("g").has_members && !h.local("g").is_promoted);
    h.leave("g", &[(&member, None)]);
    assert_eq!(response(h.join("g", "")).error, CoordinatorLoadInProgress);
    assert_eq!(
        (h.store("g", 9, false), h.committed("g", "t")),
        (Ok(()), Some(9))
    );
}

#[test]
fn mirror_rule_15_each_mirror_that_includes_a_group_has_to_release_it() {
    let mut h = Harness::mirroring();
    h.begin_mirror("second");
    assert_eq!(h.promote("m", "g"), Ok(()));
    assert_eq!(h.consumer("g", 0), Err(CoordinatorLoadInProgress));
    assert_eq!(h.promote("second", "g"), Ok(()));
    h.restart();
    assert_eq!(h.consumer("g", 0), Ok(()));
}

#[test]
fn mirror_rule_14_the_retention_time_begins_when_the_mirroring_ends() {
    let mut h = Harness::mirroring();
    let (retention, check) = (
        h.options.offsets_retention,
        h.options.offsets_retention_check_interval,
    );
    for group in ["g-promoted", "g-ended"] {
        assert_eq!(h.store(group, 5, false), Ok(()));
    }
    h.advance(2 * retention);
    for group in ["g-promoted", "g-unused"] {
        assert_eq!(h.promote("m", group), Ok(()));
    }
    h.fail_over();
    h.advance(retention.saturating_sub(check));
    assert_eq!(
        [h.committed("g-promoted", "t"), h.committed("g-ended", "t")],
        [Some(5); 2]
    );
    assert!(h.local("g-unused").is_promoted);
    h.advance(3 * check);
    h.compact();
    assert_eq!(h.log, []);
}

#[test]
fn a_deleted_group_loses_its_mark_only_if_the_deletion_is_written() {
    let mut h = Harness::mirroring();
    assert_eq!(h.store("g", 5, true), Ok(()));
    let failed = h.send(|reply| GroupRequest::DeleteGroup("g".into(), reply));
    h.fail(WriteError::Unavailable);
    assert_ne!(response(failed), ErrorCode::None);
    assert_eq!(h.store("g", 6, false), Err(NonEmptyGroup));
    let deleted = h.send_and_flush(|reply| GroupRequest::DeleteGroup("g".into(), reply));
    assert_eq!(response(deleted), ErrorCode::None);
    assert!(!h.local("g").is_promoted);
    h.restart();
    assert_eq!(h.store("g", 6, false), Ok(()));
}

#[test]
fn mirror_rule_14_start_offsets_are_mirrored_until_an_administrator_sets_them() {
    let mut h = Harness::mirroring();
    let (mirror, partition) = (h.mirror_id("m"), h.cluster.first_partition_of("t"));
    let reset = || StateRequest::Reset(BTreeMap::from([(partition, Some(Offset::new(4)))]));
    let start = |reply| MirrorRequest::StartShareChange(mirror, "g".into(), reset(), reply);
    let change = h.mirror(start).expect("it is mirrored");
    assert_eq!(change.initializations[&partition], Some(Offset::new(4)));
    assert_eq!(h.share("g", 0), Err(CoordinatorLoadInProgress));
    assert_eq!(
        h.store("g", 1, false),
        Err(InvalidRequest),
        "it has no committed offsets"
    );
    h.advance(crate::group::share::STATE_CHANGE_TIMEOUT);
    let changed = h.send_and_flush(|reply| {
        GroupRequest::Share(
            "g".into(),
            ShareGroupRequest::StartStateChange(reset(), reply),
        )
    });
    response(changed).expect("the group is empty");
    assert_eq!(h.mirror(start).map_err(|it| it.code), Err(NonEmptyGroup));
}
