//! The durable state of a share partition: where it starts, and what happened to the records after
//! that.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_base::ids::{Offset, PartitionIndex, TopicId, TopicPartition};

/// Names a share partition: a partition as one share group sees it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharePartitionKey {
    pub group: Arc<str>,
    pub partition: TopicPartition,
}

impl SharePartitionKey {
    pub fn new(group: &Arc<str>, partition: TopicPartition) -> Self {
        Self {
            group: Arc::clone(group),
            partition,
        }
    }

    /// `group:topic id:partition`, whose hash selects the share coordinator.
    pub fn coordinator_key(&self) -> String {
        let topic = URL_SAFE_NO_PAD.encode(self.partition.topic.to_bytes());
        format!("{}:{topic}:{}", self.group, self.partition.partition)
    }

    /// The reverse of [`Self::coordinator_key`]. A group id may contain colons.
    pub fn parse(key: &str) -> Option<Self> {
        let mut parts = key.rsplitn(3, ':');
        let partition = PartitionIndex::try_from(parts.next()?.parse::<i32>().ok()?).ok()?;
        let topic = URL_SAFE_NO_PAD.decode(parts.next()?).ok()?;
        let topic = TopicId::from_bytes(topic.try_into().ok()?)?;
        let group = parts.next().filter(|group| !group.trim().is_empty())?;
        Some(Self {
            group: group.into(),
            partition: TopicPartition { topic, partition },
        })
    }
}

/// Identifies one initialization of a share partition's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateEpoch(pub(super) i32);

impl StateEpoch {
    /// Precedes the epoch of the first initialization.
    pub(super) const NONE: Self = Self(0);

    pub(super) fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }
}

/// Why a share group has given up on a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ArchiveCause {
    DeliveryLimit,
    Rejected,
}

/// The durable states of a record. That a record is acquired is not stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordState {
    Available,
    /// A member has accepted it.
    Acknowledged,
    /// The group has given up on it, and it is not known to be in the dead-letter topic yet.
    Archiving(ArchiveCause),
    /// It was rejected, has reached the delivery limit, or is not a record for consumers.
    Archived,
}

impl RecordState {
    /// Kafka's number of the state, and whether it is `Archiving` after a rejection.
    pub(super) fn encode(self) -> (i8, bool) {
        match self {
            Self::Available => (0, false),
            Self::Acknowledged => (2, false),
            Self::Archiving(cause) => (3, cause == ArchiveCause::Rejected),
            Self::Archived => (4, false),
        }
    }

    pub(super) fn decode(id: i32, is_rejected: bool) -> Option<Self> {
        match id {
            0 => Some(Self::Available),
            2 => Some(Self::Acknowledged),
            3 if is_rejected => Some(Self::Archiving(ArchiveCause::Rejected)),
            3 => Some(Self::Archiving(ArchiveCause::DeliveryLimit)),
            4 => Some(Self::Archived),
            _ => None,
        }
    }

    pub fn is_archiving(self) -> bool {
        matches!(self, Self::Archiving(_))
    }

    /// Whether the group is done with the record, so that its start offset may pass it.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Consecutive offsets in the same state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    pub state: RecordState,
    pub delivery_count: i16,
}

impl StateBatch {
    /// Grows during the life of a record.
    fn progress(&self) -> (bool, bool, i16, RecordState) {
        let state = self.state;
        (
            state.is_terminal(),
            state.is_archiving(),
            self.delivery_count,
            state,
        )
    }
}

/// The state of a share partition, or a change of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareState {
    /// All records below are done with. `None` until the partition's leader has applied
    /// `share.auto.offset.reset`.
    pub start_offset: Option<Offset>,
    /// Ordered and disjoint. An offset without a batch is available and was never delivered.
    pub batches: Vec<StateBatch>,
}

impl ShareState {
    pub fn starting_at(start_offset: Option<Offset>) -> Self {
        Self {
            start_offset,
            batches: Vec::new(),
        }
    }

    /// Whether the batches are ordered and disjoint, and have valid offsets.
    pub fn is_valid(&self) -> bool {
        let has_offsets = |batch: &StateBatch| {
            (0..=batch.last_offset).contains(&batch.first_offset) && batch.last_offset < i64::MAX
        };
        let precedes = |one: &StateBatch, next: &StateBatch| one.last_offset < next.first_offset;
        self.batches.iter().all(has_offsets) && self.batches.is_sorted_by(precedes)
    }

    /// Adds a batch after all others, and joins it with the last one if they are alike.
    pub fn push(&mut self, batch: StateBatch) {
        match self.batches.last_mut() {
            Some(last)
                if last.last_offset + 1 == batch.first_offset
                    && last.progress() == batch.progress() =>
            {
                last.last_offset = batch.last_offset;
            }
            _ => self.batches.push(batch),
        }
    }

    /// Applies a change. Each offset keeps the state that is further in the life of a record, so a
    /// change that arrives late or twice does no harm.
    pub fn merge(&mut self, change: &Self) {
        self.start_offset = self.start_offset.max(change.start_offset);
        let before = std::mem::take(&mut self.batches);
        let start = self.start_offset.map_or(0, Offset::get);
        let mut borders: Vec<i64> = (before.iter().chain(&change.batches))
            .flat_map(|batch| [batch.first_offset, batch.last_offset + 1])
            .map(|border| border.max(start))
            .collect();
        borders.sort_unstable();
        borders.dedup();
        for piece in borders.windows(2) {
            let furthest = [&before, &change.batches]
                .into_iter()
                .filter_map(|batches| batch_at(batches, piece[0]))
                .max_by_key(StateBatch::progress);
            if let Some(batch) = furthest {
                self.push(StateBatch {
                    first_offset: piece[0],
                    last_offset: piece[1] - 1,
                    ..batch
                });
            }
        }
    }

    /// The number of offsets after the start that are done with. They are not part of the lag.
    pub fn delivery_complete_count(&self) -> i64 {
        let done = self.batches.iter().filter(|it| it.state.is_terminal());
        done.map(|it| it.last_offset - it.first_offset + 1).sum()
    }
}

fn batch_at(batches: &[StateBatch], offset: i64) -> Option<StateBatch> {
    let index = batches.partition_point(|batch| batch.last_offset < offset);
    let batch = batches.get(index)?;
    (batch.first_offset <= offset).then_some(*batch)
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub(in crate::share_state) fn any_state() -> impl Strategy<Value = ShareState> {
        let states = prop::sample::select(vec![
            RecordState::Available,
            RecordState::Acknowledged,
            RecordState::Archiving(ArchiveCause::DeliveryLimit),
            RecordState::Archiving(ArchiveCause::Rejected),
            RecordState::Archived,
        ]);
        let batch = (0..4_i64, 0..6_i64, states, 1..4_i16);
        (0..12_i64, prop::collection::vec(batch, 0..6)).prop_map(|(start, batches)| {
            let mut state = ShareState::starting_at(Some(Offset::new(start)));
            let mut next = 0;
            for (gap, more, record_state, delivery_count) in batches {
                state.push(StateBatch {
                    first_offset: next + gap,
                    last_offset: next + gap + more,
                    state: record_state,
                    delivery_count,
                });
                next += gap + more + 1;
            }
            state
        })
    }

    fn merged<'a>(changes: impl Iterator<Item = &'a ShareState>) -> ShareState {
        let mut state = ShareState::default();
        changes.for_each(|change| state.merge(change));
        state
    }

    proptest! {
        #[test]
        fn each_offset_keeps_its_furthest_state_in_any_order_of_changes(
            changes in prop::collection::vec(any_state(), 1..5),
        ) {
            let state = merged(changes.iter());
            prop_assert!(state.is_valid());
            prop_assert_eq!(&state, &merged(changes.iter().rev().chain(&changes)));
            for offset in 0..60 {
                let furthest = (changes.iter().flat_map(|change| &change.batches))
                    .filter(|batch| (batch.first_offset..=batch.last_offset).contains(&offset))
                    .map(StateBatch::progress)
                    .max()
                    .filter(|_| Some(Offset::new(offset)) >= state.start_offset);
                prop_assert_eq!(batch_at(&state.batches, offset).map(|it| it.progress()), furthest);
            }
        }
    }

    #[test]
    fn a_coordinator_key_is_read_from_its_end() {
        let text = "a:b:AQEBAQEBAQEBAQEBAQEBAQ:7";
        let key = SharePartitionKey::parse(text).expect("it is valid");
        assert_eq!(&*key.group, "a:b");
        assert_eq!(key.coordinator_key(), text);
        for invalid in [
            "g",
            "g:x:0",
            ":AQEBAQEBAQEBAQEBAQEBAQ:0",
            "g:AQEBAQEBAQEBAQEBAQEBAQ:x",
        ] {
            assert_eq!(SharePartitionKey::parse(invalid), None, "{invalid}");
        }
    }
}
