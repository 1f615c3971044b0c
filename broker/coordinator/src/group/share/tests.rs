//! Heartbeats and changes of the share state, with a model of the share coordinator.

use chronik_base::ids::{Offset, PartitionIndex, TopicPartition};
use chronik_core::metadata::testing::Cluster;
use proptest::prelude::*;

use super::*;
use crate::group::modern::testing::TestContext;
use crate::runtime::LogRecord;

struct TestGroup {
    context: TestContext,
    group: ShareGroup,
    /// The change that is under way.
    change: Option<StateChange>,
    /// The start offsets that the share coordinator has.
    stored: BTreeMap<TopicPartition, Option<Offset>>,
}

fn partitions(assignment: &Assignment) -> impl Iterator<Item = TopicPartition> {
    assignment.iter().flat_map(|(&topic, indexes)| {
        let indexes = indexes.iter().map(|index| PartitionIndex::new(*index));
        indexes.map(move |partition| TopicPartition { topic, partition })
    })
}

impl TestGroup {
    /// The topics `t` and `u` have two partitions each.
    fn new() -> Self {
        let mut context = TestContext::new();
        context.cluster.create("t", 1, &[&[0], &[0]], 1);
        context.cluster.create("u", 2, &[&[0], &[0]], 1);
        Self {
            context,
            group: ShareGroup::new("g".into()),
            change: None,
            stored: BTreeMap::new(),
        }
    }

    /// Returns the member's epoch, and the number of its partitions if the response has them.
    fn heartbeat(
        &mut self,
        member: &str,
        epoch: i32,
        topic: Option<&str>,
    ) -> Result<(i32, Option<usize>), ErrorCode> {
        let request = ShareHeartbeatRequest {
            member_id: member.into(),
            epoch,
            topics: topic.map(|name| [name.into()].into()),
            ..ShareHeartbeatRequest::default()
        };
        let response = self.context.call(|cx| self.group.heartbeat(cx, &request));
        let response = response.map_err(|error| error.code)?;
        if let Some(change) = response.state_change {
            self.begin(change);
        }
        Ok((
            response.epoch,
            response.assignment.map(|it| partitions(&it).count()),
        ))
    }

    fn request(&mut self, request: StateRequest) -> Result<(), ErrorCode> {
        let change = self
            .context
            .call(|cx| self.group.request_state_change(cx, request));
        change
            .map(|change| self.begin(change))
            .map_err(|error| error.code)
    }

    fn begin(&mut self, change: StateChange) {
        assert_eq!(self.change.replace(change), None, "two changes at once");
    }

    /// The share coordinator carries out the change. The group may be told that it failed.
    fn finish(&mut self, has_succeeded: bool) {
        let Some(change) = self.change.take() else {
            return;
        };
        self.stored.retain(|id, _| !change.deletions.contains(id));
        self.stored.extend(&change.initializations);
        let finished = self
            .context
            .call(|cx| self.group.finish_state_change(cx, &change, has_succeeded));
        assert_eq!(finished, Ok(()));
    }

    fn pass(&mut self, seconds: u64) {
        self.context
            .advance(&mut self.group, Duration::from_secs(seconds));
        self.change
            .take_if(|it| it.deadline <= self.context.now.monotonic);
    }

    /// Loads the group from the last record of each key, in the order of the keys.
    fn reloaded(&self) -> ShareGroup {
        let records = self.context.records.iter();
        let compacted: BTreeMap<_, _> = records.map(|it| (it.key(), it.value())).collect();
        let mut group = ShareGroup::new("g".into());
        for (key, value) in compacted {
            let Ok(CoordinatorRecord::Share { record, .. }) = CoordinatorRecord::parse(key, value)
            else {
                panic!("a record cannot be read");
            };
            group.apply(record);
        }
        group
    }
}

#[test]
fn a_member_gets_partitions_once_they_are_initialized() {
    let mut test = TestGroup::new();
    assert_eq!(test.heartbeat("a", 0, Some("t")), Ok((2, Some(0))));
    test.pass(1);
    assert_eq!(test.heartbeat("a", 2, None), Ok((2, None)));
    test.finish(true);
    assert_eq!(test.heartbeat("a", 2, None), Ok((3, Some(2))));
    assert_eq!(
        test.heartbeat("a", 2, None),
        Ok((3, Some(2))),
        "the response was lost"
    );
    assert_eq!(test.heartbeat("a", 3, None), Ok((3, None)));
    assert_eq!(
        test.heartbeat("b", 0, Some("t")),
        Ok((3, Some(0))),
        "within the interval"
    );
    test.pass(1);
    assert_eq!(test.heartbeat("b", 3, None), Ok((4, Some(1))));
    test.pass(44);
    assert_eq!(
        test.heartbeat("b", 4, None),
        Ok((5, Some(2))),
        "a has timed out"
    );
}

#[test]
fn wrong_epochs_and_members_beyond_the_limit_are_refused() {
    let mut test = TestGroup::new();
    test.context.broker.group_share_max_size = 1;
    assert_eq!(test.heartbeat("a", 0, Some("t")), Ok((2, Some(0))));
    for (member, epoch, error) in [
        ("a", 1, ErrorCode::FencedMemberEpoch),
        ("a", 3, ErrorCode::FencedMemberEpoch),
        ("b", 2, ErrorCode::UnknownMemberId),
        ("b", -1, ErrorCode::UnknownMemberId),
        ("b", 0, ErrorCode::GroupMaxSizeReached),
    ] {
        assert_eq!(test.heartbeat(member, epoch, Some("t")), Err(error));
    }
    assert_eq!(
        test.request(StateRequest::DeleteAll),
        Err(ErrorCode::NonEmptyGroup)
    );
}

#[test]
fn a_further_partition_of_a_known_topic_is_read_from_its_beginning() {
    let mut test = TestGroup::new();
    let first = test.context.cluster.first_partition_of("t");
    assert_eq!(
        test.request(StateRequest::Reset([(first, Some(Offset::new(7)))].into())),
        Ok(())
    );
    for topic in ["t", "u"] {
        test.finish(true);
        assert!(test.heartbeat("a", 0, Some(topic)).is_ok());
    }
    test.finish(true);
    assert_eq!(
        test.stored.into_values().collect::<Vec<_>>(),
        [Some(Offset::new(7)), Some(Offset::FIRST), None, None]
    );
}

#[test]
fn a_topic_that_is_created_again_is_read_from_its_beginning() {
    let mut test = TestGroup::new();
    assert!(test.heartbeat("a", 0, Some("t")).is_ok());
    test.finish(true);
    let deleted = test.context.cluster.first_partition_of("t").topic;
    (test.context.cluster).done(chronik_core::metadata::Command::DeleteTopic(deleted));
    // Another change of the state, and one that fails, must not forget the name.
    assert!(test.heartbeat("b", 0, Some("u")).is_ok());
    test.finish(true);
    test.context.cluster.create("t", 3, &[&[0]], 1);
    for has_succeeded in [false, true] {
        assert!(test.heartbeat("a", 0, Some("t")).is_ok());
        test.finish(has_succeeded);
    }
    let created = test.context.cluster.first_partition_of("t");
    assert_eq!(test.stored.get(&created), Some(&Some(Offset::FIRST)));
}

#[test]
fn nobody_joins_during_a_reset() {
    let mut test = TestGroup::new();
    let first = test.context.cluster.first_partition_of("t");
    assert_eq!(
        test.request(StateRequest::Reset([(first, Some(Offset::new(7)))].into())),
        Ok(())
    );
    assert_eq!(
        test.heartbeat("a", 0, Some("t")),
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    test.finish(true);
    assert!(test.heartbeat("a", 0, Some("t")).is_ok());
    assert!(
        test.change.is_some(),
        "the second partition is being initialized"
    );
    assert!(test.heartbeat("b", 0, Some("t")).is_ok());
}

proptest! {
    #[test]
    fn assigned_partitions_have_state_and_the_log_restores_the_group(
        steps in prop::collection::vec((0..9, 0..2_usize, 0..2_usize), 0..40),
    ) {
        let mut test = TestGroup::new();
        for (kind, member, choice) in steps {
            let (member, topic) = (["a", "b"][member], ["t", "u"][choice]);
            let epoch = test.group.assignments.get(member).map(|it| it.epoch);
            let may_change = test.group.members.is_empty() && test.change.is_none();
            match kind {
                0 | 1 => prop_assert!(test.heartbeat(member, epoch.unwrap_or(0), Some(topic)).is_ok()),
                2 | 3 => prop_assert_eq!(test.heartbeat(member, -1, None).is_ok(), epoch.is_some()),
                4..=6 => test.finish(kind != 4),
                7 => test.pass([1, 30][choice]),
                _ => {
                    let topics = [Cluster::topic_id(choice as u128 + 1)].into();
                    prop_assert_eq!(test.request(StateRequest::DeleteTopics(topics)).is_ok(), may_change);
                }
            }
            let mut assigned = test.group.assignments.values().flat_map(|it| partitions(&it.partitions));
            prop_assert!(assigned.all(|id| test.stored.contains_key(&id)));
            prop_assert!(test.stored.is_empty() || test.group.validate_deletion().is_err());
        }
        let durable = ShareGroup { state_change_deadline: None, checked_image: None, ..test.group.clone() };
        prop_assert_eq!(test.reloaded(), durable);

        // Without further faults a new member gets everything, and a deletion leaves nothing.
        test.pass(45);
        prop_assert!(test.heartbeat("c", 0, Some("t")).is_ok());
        test.finish(true);
        test.pass(1);
        prop_assert_eq!(test.heartbeat("c", 0, Some("t")).map(|it| it.1), Ok(Some(2)));
        test.pass(45);
        prop_assert_eq!(test.request(StateRequest::DeleteAll), Ok(()));
        test.finish(true);
        prop_assert!(test.stored.is_empty() && test.group.validate_deletion().is_ok());
        test.context.records.extend(test.group.tombstones());
        prop_assert_eq!(test.reloaded(), ShareGroup::new("g".into()));
    }
}
