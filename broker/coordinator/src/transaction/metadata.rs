//! The state of one transactional id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicPartition};
use chronik_base::record::{TransactionResult, TransactionVersion};

use crate::runtime::Producer;

/// The memory of an id without its text and its partitions.
pub(super) const ID_BYTES: usize = 256;
const TOPIC_BYTES: usize = 512;
const PARTITION_BYTES: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionState {
    /// The producer has not begun a transaction yet.
    Empty,
    Ongoing,
    /// The result is decided, and the markers are being written.
    Prepare(TransactionResult),
    /// All markers are committed.
    Complete(TransactionResult),
}

impl TransactionState {
    /// All states. The index of each is its number in the log.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepare(TransactionResult::Commit),
        Self::Prepare(TransactionResult::Abort),
        Self::Complete(TransactionResult::Commit),
        Self::Complete(TransactionResult::Abort),
    ];

    /// The name in Kafka's protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Prepare(TransactionResult::Commit) => "PrepareCommit",
            Self::Prepare(TransactionResult::Abort) => "PrepareAbort",
            Self::Complete(TransactionResult::Commit) => "CompleteCommit",
            Self::Complete(TransactionResult::Abort) => "CompleteAbort",
        }
    }

    /// Whether consumers with `read_committed` may be waiting for the transaction.
    pub(super) fn is_open(self) -> bool {
        matches!(self, Self::Ongoing | Self::Prepare(_))
    }
}

/// The partitions of one topic in a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionTopic {
    pub name: Arc<str>,
    pub partitions: BTreeSet<PartitionIndex>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionMetadata {
    pub producer: Producer,
    /// The id and epoch that the same client had before. It may not have got the new ones, and then
    /// retries its request. `None` if another client has taken over the transactional id.
    pub previous: Option<Producer>,
    /// The producer id after this transaction, if it has used up the epochs.
    pub next_producer_id: Option<ProducerId>,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub topics: BTreeMap<TopicId, TransactionTopic>,
    /// When the last transaction began, in ms since the epoch, or −1.
    pub start_ms: i64,
    /// When the state last changed, in ms since the epoch.
    pub update_ms: i64,
    /// The protocol of the last change. With version 2, the markers have a new epoch.
    pub version: TransactionVersion,
}

impl TransactionMetadata {
    pub(super) fn contains(&self, id: &TopicPartition) -> bool {
        let topic = self.topics.get(&id.topic);
        topic.is_some_and(|topic| topic.partitions.contains(&id.partition))
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().flat_map(|(&topic, added)| {
            let indexes = added.partitions.iter();
            indexes.map(move |&partition| TopicPartition { topic, partition })
        })
    }

    /// An estimate of the memory that the id takes with this state.
    pub(super) fn memory_bytes(&self, id: &str) -> u64 {
        let topics = self.topics.values();
        let partitions = topics.map(|it| TOPIC_BYTES + it.partitions.len() * PARTITION_BYTES);
        (ID_BYTES + id.len() + partitions.sum::<usize>()) as u64
    }

    /// The id and epoch for the next transaction.
    pub(super) fn next_producer(&self) -> Producer {
        self.next_producer_id.map_or(self.producer, |id| Producer {
            id,
            epoch: ProducerEpoch::FIRST,
        })
    }

    /// The state after all markers are committed.
    pub(super) fn completed(&self, result: TransactionResult, now_ms: i64) -> Self {
        Self {
            producer: self.next_producer(),
            next_producer_id: None,
            state: TransactionState::Complete(result),
            topics: BTreeMap::new(),
            update_ms: now_ms,
            ..*self
        }
    }
}
