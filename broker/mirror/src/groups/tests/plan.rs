//! Tests of the decisions about a group whose members wait, and that is empty at the source.

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_coordinator::group::OffsetKey;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{
    LogReset, PartitionChange, PartitionChangeKind, PartitionFailure, TopicFailure, VerifiedTopic,
};

use super::*;
use crate::groups::plan::{OffsetMismatch, Position, SourceGroup, SourceIds, Topics, plan_group};

/// The stored offset with its epoch, and the mismatch.
type Planned = (Option<(i64, i32)>, Option<OffsetMismatch>);

/// Partition `t-0` has the leader epoch 10 and the high watermark 100.
struct Case {
    cluster: Cluster,
    source_ids: SourceIds,
    high_watermark: Option<i64>,
}

impl Case {
    fn new() -> Self {
        let mut case = Self {
            cluster: Cluster::of(1),
            source_ids: SourceIds::from([("t".into(), Some(Cluster::topic_id(1)))]),
            high_watermark: Some(100),
        };
        case.cluster.done(create_mirror("m", "t.*|__.*"));
        case.change(MirrorChange::CreateTopics(vec![new_mirror_topic(
            "t",
            1,
            &[&[0]],
        )]));
        case
    }

    fn change(&mut self, change: MirrorChange) {
        let command = change_mirror(&self.cluster.image(), "m", change);
        self.cluster.done(command);
    }

    fn plan(&self, topic: &str, partition: i32, offset: i64, leader_epoch: i32) -> Planned {
        let key = OffsetKey {
            topic: topic.into(),
            partition,
        };
        let position = Position {
            offset,
            leader_epoch,
            metadata: "".into(),
        };
        let mut group = SourceGroup {
            offsets: BTreeMap::from([(key, Some(position))]),
            ..SourceGroup::default()
        };
        let image = self.cluster.image();
        let topics = Topics {
            image: &image,
            mirror: "m",
            matcher: &NameMatcher::new(&image.mirror("m").unwrap().spec.topics).unwrap(),
            source_ids: &self.source_ids,
        };
        let id = self.cluster.first_partition_of("t");
        let ends = self.high_watermark.map(|it| (id, it)).into_iter().collect();
        let plan = plan_group(&group, true, topics, &ends, 0);
        assert_eq!(plan.promotes, plan.mismatches.is_empty());
        assert!(!plan_group(&group, false, topics, &ends, 0).promotes);
        group.is_active = true;
        assert!(!plan_group(&group, true, topics, &ends, 0).promotes);
        let stored = plan
            .offsets
            .first()
            .map(|(_, it)| (it.offset, it.leader_epoch));
        (stored, plan.mismatches.first().map(|it| it.1))
    }
}

#[test]
fn mirror_rule_14_an_offset_beyond_the_high_watermark_is_clamped_and_loses_its_epoch() {
    let mut case = Case::new();
    assert_eq!(case.plan("t", 0, 0, 3), (Some((0, 3)), None));
    assert_eq!(case.plan("t", 0, 100, 3), (Some((100, 3)), None));
    for offset in [101, i64::MAX] {
        assert_eq!(
            case.plan("t", 0, offset, 3),
            (Some((100, -1)), Some(OffsetMismatch::Clamped))
        );
    }
    case.high_watermark = None;
    assert_eq!(
        case.plan("t", 0, 5, 3),
        (None, Some(OffsetMismatch::NoHighWatermark))
    );
}

#[test]
fn mirror_rule_5_no_offset_has_an_epoch_above_the_local_one() {
    let case = Case::new();
    for (epoch, stored) in [(10, 10), (11, -1), (i32::MAX, -1), (-7, -1)] {
        assert_eq!(case.plan("t", 0, 5, epoch), (Some((5, stored)), None));
    }
}

#[test]
fn mirror_rule_15_a_group_waits_only_for_the_topics_of_the_mirror() {
    let mut case = Case::new();
    case.cluster.create("t-local", 2, &[&[0]], 1);
    case.cluster.create("t-returning", 3, &[&[0]], 1);
    for name in ["t-local", "t-returning"] {
        case.source_ids
            .insert(name.into(), Some(Cluster::topic_id(3)));
    }
    for (topic, partition) in [("t", 1), ("t-new", 0), ("t-returning", 0)] {
        assert_eq!(
            case.plan(topic, partition, 5, 3),
            (None, Some(OffsetMismatch::NotMirrored))
        );
    }
    for (topic, partition) in [
        ("other", 0),
        (OFFSETS_TOPIC, 0),
        ("t-local", 0),
        ("t/", 0),
        ("t", -1),
    ] {
        assert_eq!(case.plan(topic, partition, 5, 3), (None, None), "{topic}");
    }
}

#[test]
fn mirror_rule_14_offsets_that_may_name_other_records_are_not_copied() {
    let mut case = Case::new();
    case.source_ids
        .insert("t".into(), Some(Cluster::topic_id(9)));
    assert_eq!(
        case.plan("t", 0, 5, 3),
        (None, Some(OffsetMismatch::Recreated))
    );

    case.source_ids.insert("t".into(), None);
    let failure = (Cluster::topic_id(1), TopicFailure::Recreated);
    case.change(MirrorChange::FailTopics(vec![failure]));
    assert_eq!(
        case.plan("t", 0, 5, 3),
        (None, Some(OffsetMismatch::Recreated))
    );

    let mut case = Case::new();
    let change = PartitionChange {
        partition: case.cluster.first_partition_of("t"),
        leader_epoch: LeaderEpoch::new(10),
        kind: PartitionChangeKind::Fail(PartitionFailure::Diverged(Offset::new(50))),
    };
    case.cluster
        .apply(Command::Mirror(MirrorCommand::ChangePartitions(vec![
            change,
        ])));
    assert_eq!(
        case.plan("t", 0, 60, 3),
        (None, Some(OffsetMismatch::Diverged))
    );

    let (topics, at_ms) = (Some(vec![Cluster::topic_id(1)]), 0);
    case.change(MirrorChange::FailOver { topics, at_ms });
    assert_eq!(case.plan("t", 0, 60, 3), (None, None));
}

#[test]
fn a_partition_that_begins_at_the_first_offset_of_its_source_has_not_diverged() {
    let offset = Offset::new(50);
    for (reset, mismatch) in [
        (LogReset::TruncateTo(offset), OffsetMismatch::Diverged),
        (LogReset::RestartAt(offset), OffsetMismatch::NotMirrored),
    ] {
        let mut case = Case::new();
        let change = PartitionChange {
            partition: case.cluster.first_partition_of("t"),
            leader_epoch: LeaderEpoch::new(10),
            kind: PartitionChangeKind::Reset {
                reset,
                missed_offsets: 0,
            },
        };
        let command = MirrorCommand::ChangePartitions(vec![change]);
        case.cluster.apply(Command::Mirror(command));
        assert_eq!(case.plan("t", 0, 60, 3), (None, Some(mismatch)));
    }
}

#[test]
fn mirror_rule_14_offsets_of_a_promoted_topic_skip_no_local_record() {
    let (mut case, topic) = (Case::new(), Cluster::topic_id(1));
    case.change(MirrorChange::BeginPromotion {
        topics: vec![topic],
        deadline_ms: 0,
        ends_mirror: false,
        fences_with_acl: false,
        fences_at_end: false,
        accepts_loss: false,
    });
    let image = case.cluster.image();
    let partitions = vec![(LeaderEpoch::new(10), Offset::new(50))];
    case.change(MirrorChange::CompletePromotion {
        promotion: image.mirror("m").unwrap().promotion.as_ref().unwrap().id,
        topics: vec![VerifiedTopic { topic, partitions }],
        at_ms: 0,
        notes: Vec::new(),
    });
    assert_eq!(case.plan("t", 0, 50, 3), (Some((50, 3)), None));
    assert_eq!(case.plan("t", 0, 60, 3), (Some((50, -1)), None));
}
