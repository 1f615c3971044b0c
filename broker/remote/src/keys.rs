//! The layout of the bucket.
//!
//! ```text
//! timelines/{timeline}
//! alive/{timeline}-{sequence}-{period in ms}
//! backups/{timeline}-{Raft index}
//! logs/{topic id}/{partition}/{timeline}-{leader epoch}-{sequence}
//! logs/packs/{timeline}-{Raft index}-{node}-{number}
//! ```
//!
//! Numbers have a fixed width, so keys sort by age. A bucket may contain other people's files, so a
//! key is only recognised in exactly the spelling that is written here.

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_core::metadata::{BackupId, ObjectId, PackId, Timeline};

pub const TIMELINES: &str = "timelines/";
pub const ALIVE: &str = "alive/";
pub const BACKUPS: &str = "backups/";
pub const LOGS: &str = "logs/";
pub const PACKS: &str = "logs/packs/";

/// The key of the object that names a timeline's owner.
pub fn timeline(timeline: Timeline) -> String {
    format!("{TIMELINES}{:06}", timeline.get())
}

pub fn parse_timeline(key: &str) -> Option<Timeline> {
    let parsed = Timeline::new(key.strip_prefix(TIMELINES)?.parse().ok()?)?;
    (timeline(parsed) == key).then_some(parsed)
}

pub fn backup(id: BackupId) -> String {
    format!("{BACKUPS}{id}")
}

pub fn parse_backup(key: &str) -> Option<BackupId> {
    let parsed = key.strip_prefix(BACKUPS)?.parse().ok()?;
    (backup(parsed) == key).then_some(parsed)
}

/// What the keys of all objects of a partition begin with.
pub fn partition_prefix(partition: TopicPartition) -> String {
    let (topic, index) = (partition.topic, partition.partition.get());
    format!("{LOGS}{topic}/{index:010}/")
}

pub fn pack(timeline: Timeline, id: PackId) -> String {
    let (timeline, node) = (timeline.get(), id.node.get());
    format!(
        "{PACKS}{timeline:06}-{:016}-{node:010}-{:010}",
        id.index, id.number
    )
}

pub fn parse_pack(key: &str) -> Option<(Timeline, PackId)> {
    let mut numbers = key.strip_prefix(PACKS)?.split('-');
    let timeline = Timeline::new(numbers.next()?.parse().ok()?)?;
    let id = PackId {
        index: numbers.next()?.parse().ok()?,
        node: NodeId::try_from(numbers.next()?.parse::<i32>().ok()?).ok()?,
        number: numbers.next()?.parse().ok()?,
    };
    (pack(timeline, id) == key).then_some((timeline, id))
}

/// The key of an object of a partition, or of the pack that has it. Other keys are in the order of the
/// partition, then of the id.
pub fn log_object(partition: TopicPartition, id: ObjectId) -> String {
    if let Some(slot) = id.slot {
        return pack(id.timeline, slot.pack);
    }
    format!(
        "{}{:06}-{:010}-{:016}",
        partition_prefix(partition),
        id.timeline.get(),
        id.leader_epoch.get(),
        id.sequence
    )
}

pub fn parse_log_object(key: &str) -> Option<(TopicPartition, ObjectId)> {
    let (topic, rest) = key.strip_prefix(LOGS)?.split_once('/')?;
    let (index, name) = rest.split_once('/')?;
    let (timeline, rest) = name.split_once('-')?;
    let (epoch, sequence) = rest.split_once('-')?;
    let partition = TopicPartition {
        topic: TopicId::from_uuid(topic.parse().ok()?)?,
        partition: PartitionIndex::try_from(index.parse::<i32>().ok()?).ok()?,
    };
    let id = ObjectId {
        timeline: Timeline::new(timeline.parse().ok()?)?,
        leader_epoch: LeaderEpoch::try_from(epoch.parse::<i32>().ok()?).ok()?,
        sequence: sequence.parse().ok()?,
        slot: None,
    };
    (log_object(partition, id) == key).then_some((partition, id))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn object(numbers: (u128, i32, u32, i32, u64)) -> (TopicPartition, ObjectId) {
        let (topic, index, timeline, epoch, sequence) = numbers;
        let partition = TopicPartition {
            topic: TopicId::from_uuid(Uuid::from_u128(topic)).expect("not nil"),
            partition: PartitionIndex::new(index),
        };
        let id = ObjectId {
            timeline: Timeline::new(timeline).expect("not 0"),
            leader_epoch: LeaderEpoch::new(epoch),
            sequence,
            slot: None,
        };
        (partition, id)
    }

    fn objects() -> impl Strategy<Value = (TopicPartition, ObjectId)> {
        let topics = prop_oneof![4 => Just(1), 1 => 1..u128::MAX];
        let numbers = || prop_oneof![3 => Just(9), 2 => 0..12, 1 => 0..i32::MAX];
        let timelines = prop_oneof![3 => Just(9), 2 => 1..12_u32, 1 => 1..999_999_u32];
        (topics, numbers(), timelines, numbers(), 0..1_u64 << 50).prop_map(object)
    }

    #[test]
    fn the_layout_is_fixed() {
        let (partition, id) = object((0xab, 7, 1, 12, 345));
        assert_eq!(
            log_object(partition, id),
            "logs/00000000-0000-0000-0000-0000000000ab/0000000007/000001-0000000012-0000000000000345"
        );
        let id = PackId {
            index: 4711,
            node: NodeId::new(2),
            number: 9,
        };
        let key = "logs/packs/000001-0000000000004711-0000000002-0000000009";
        assert_eq!(pack(Timeline::FIRST, id), key);
        assert_eq!(parse_pack(key), Some((Timeline::FIRST, id)));
        assert_eq!(parse_pack(&format!("{key}-copy")), None);
        assert_eq!(timeline(Timeline::FIRST), "timelines/000001");
        assert_eq!(parse_timeline("timelines/000001"), Some(Timeline::FIRST));
        let id = BackupId {
            timeline: Timeline::FIRST,
            index: 4711,
        };
        assert_eq!(backup(id), "backups/000001-0000000000004711");
        assert_eq!(parse_backup(&backup(id)), Some(id));
    }

    #[test]
    fn other_files_are_not_taken_for_objects() {
        let (partition, id) = object((0xab, 7, 1, 12, 345));
        let key = log_object(partition, id);
        for other in [
            format!("{key}.copy"),
            format!("old/{key}"),
            key.replace("ab/", "AB/"),
            key.replace("/0000000007/", "/7/"),
            key.replace("/000001-", "/+00001-"),
            key.replace("/000001-", "/000000-"),
            "logs/readme.txt".to_owned(),
        ] {
            assert_eq!(parse_log_object(&other), None, "{other}");
        }
        assert_eq!(parse_timeline("timelines/1"), None);
        assert_eq!(parse_backup("backups/1-4711"), None);
    }

    proptest! {
        #[test]
        fn keys_are_parsed_and_sort_by_partition_and_age(one in objects(), other in objects()) {
            let (key, other_key) = (log_object(one.0, one.1), log_object(other.0, other.1));
            prop_assert_eq!(parse_log_object(&key), Some(one));
            prop_assert_eq!(key.cmp(&other_key), one.cmp(&other));
        }
    }
}
