//! Decides what a request does to a transactional id (rules unique-epochs and end-txn-retries).
//! These are pure functions.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use chronik_base::record::{TransactionResult, TransactionVersion};
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{MirrorState, WriteFence};
use chronik_protocol::ErrorCode;

use super::metadata::{TransactionMetadata, TransactionState, TransactionTopic};
use crate::runtime::Producer;

/// No client gets this epoch. It only fences the one before.
pub(super) const FENCING_EPOCH: ProducerEpoch = ProducerEpoch::new(i16::MAX);

/// A producer id and an epoch from a request. They can be any numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClaimedProducer {
    pub id: i64,
    pub epoch: i16,
}

impl ClaimedProducer {
    /// `None` if a number is negative.
    pub fn valid(self) -> Option<Producer> {
        Some(Producer {
            id: self.id.try_into().ok()?,
            epoch: self.epoch.try_into().ok()?,
        })
    }

    fn is_current(self, metadata: &TransactionMetadata) -> bool {
        self.valid() == Some(metadata.producer) && metadata.producer.epoch != FENCING_EPOCH
    }

    fn is_previous(self, metadata: &TransactionMetadata) -> bool {
        metadata.previous.map(Self::from) == Some(self)
    }

    fn check_current(self, metadata: &TransactionMetadata) -> Result<(), ErrorCode> {
        if self.is_current(metadata) {
            Ok(())
        } else if self.id == metadata.producer.id.get() || self.is_previous(metadata) {
            Err(ErrorCode::ProducerFenced)
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        }
    }
}

impl From<Producer> for ClaimedProducer {
    fn from(producer: Producer) -> Self {
        Self {
            id: producer.id.get(),
            epoch: producer.epoch.get(),
        }
    }
}

#[derive(Debug, Clone)]
pub enum Operation {
    /// `producer` is set if the client has an id already, and only needs a new epoch.
    InitProducerId {
        producer: Option<ClaimedProducer>,
        timeout_ms: i32,
    },
    AddPartitions {
        producer: ClaimedProducer,
        partitions: Vec<TopicPartition>,
        version: TransactionVersion,
    },
    /// Asks whether partitions are in the transaction.
    VerifyPartitions {
        producer: ClaimedProducer,
        partitions: Vec<TopicPartition>,
    },
    End {
        producer: ClaimedProducer,
        result: TransactionResult,
        version: TransactionVersion,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperationResponse {
    /// The id and epoch with which the client continues.
    pub producer: Producer,
    /// The partitions of `VerifyPartitions` that are not in the transaction.
    pub missing: BTreeSet<TopicPartition>,
}

#[derive(Debug)]
pub(super) enum Decision {
    /// Write the new state, if there is one, and respond.
    Respond(Option<TransactionMetadata>, OperationResponse),
    /// Write the new state, if there is one, and decide again after the markers.
    Wait(Option<TransactionMetadata>),
    /// Decide again with a new producer id.
    NeedsProducerId,
}

impl Decision {
    fn write(next: TransactionMetadata) -> Self {
        let (producer, missing) = (next.next_producer(), BTreeSet::new());
        Self::Respond(Some(next), OperationResponse { producer, missing })
    }

    fn unchanged(current: &TransactionMetadata, missing: BTreeSet<TopicPartition>) -> Self {
        let producer = current.producer;
        Self::Respond(None, OperationResponse { producer, missing })
    }
}

/// What a decision depends on, beside the state and the request.
pub(super) struct DecisionContext<'a> {
    pub image: &'a Image,
    pub now_ms: i64,
    /// An unused id, after [`Decision::NeedsProducerId`].
    pub new_producer_id: Option<ProducerId>,
}

pub(super) fn decide(
    current: Option<&TransactionMetadata>,
    operation: &Operation,
    cx: &DecisionContext<'_>,
) -> Result<Decision, ErrorCode> {
    if current.is_some_and(|current| matches!(current.state, TransactionState::Prepare(_))) {
        return Ok(Decision::Wait(None));
    }
    let known = current.ok_or(ErrorCode::InvalidProducerIdMapping);
    match *operation {
        Operation::InitProducerId {
            producer,
            timeout_ms,
        } => init_producer_id(current, producer, timeout_ms, cx),
        Operation::AddPartitions {
            producer,
            ref partitions,
            version,
        } => {
            producer.check_current(known?)?;
            add_partitions(known?, partitions, version, cx)
        }
        Operation::VerifyPartitions {
            producer,
            ref partitions,
        } => {
            let current = known?;
            producer.check_current(current)?;
            let missing = partitions.iter().filter(|id| !current.contains(id));
            Ok(Decision::unchanged(current, missing.copied().collect()))
        }
        Operation::End {
            producer,
            result,
            version,
        } => match version {
            TransactionVersion::V1 => end_v1(known?, producer, result, cx),
            TransactionVersion::V2 => end_v2(known?, producer, result, cx),
        },
    }
}

/// Decides the result of a transaction, with markers that fence the epoch of its records.
pub(super) fn prepare_with_next_epoch(
    current: &TransactionMetadata,
    result: TransactionResult,
    now_ms: i64,
) -> TransactionMetadata {
    TransactionMetadata {
        producer: with_next_epoch(current.producer),
        previous: Some(current.producer),
        state: TransactionState::Prepare(result),
        update_ms: now_ms,
        version: TransactionVersion::V2,
        ..current.clone()
    }
}

fn with_next_epoch(producer: Producer) -> Producer {
    let epoch = ProducerEpoch::new(producer.epoch.get().saturating_add(1));
    Producer { epoch, ..producer }
}

fn init_producer_id(
    current: Option<&TransactionMetadata>,
    claimed: Option<ClaimedProducer>,
    timeout_ms: i32,
    cx: &DecisionContext<'_>,
) -> Result<Decision, ErrorCode> {
    let previous = claimed.and_then(ClaimedProducer::valid);
    let is_ongoing = current.is_some_and(|current| current.state == TransactionState::Ongoing);
    let producer = match (current, claimed) {
        (None, _) => None,
        // The client has missed the response with the current epoch.
        (Some(current), Some(claimed)) if claimed.is_previous(current) && !is_ongoing => {
            Some(current.producer)
        }
        (Some(current), Some(claimed)) if !claimed.is_current(current) => {
            return Err(ErrorCode::ProducerFenced);
        }
        (Some(current), _) if is_ongoing => {
            let abort = prepare_with_next_epoch(current, TransactionResult::Abort, cx.now_ms);
            return Ok(Decision::Wait(Some(TransactionMetadata {
                previous,
                ..abort
            })));
        }
        (Some(current), _) => Some(with_next_epoch(current.producer)),
    };
    let usable = producer.filter(|producer| producer.epoch != FENCING_EPOCH);
    let epoch = ProducerEpoch::FIRST;
    let Some(producer) = usable.or(cx.new_producer_id.map(|id| Producer { id, epoch })) else {
        return Ok(Decision::NeedsProducerId);
    };
    Ok(Decision::write(TransactionMetadata {
        producer,
        previous,
        next_producer_id: None,
        timeout_ms,
        state: TransactionState::Empty,
        topics: BTreeMap::new(),
        start_ms: -1,
        update_ms: cx.now_ms,
        version: TransactionVersion::V1,
    }))
}

fn add_partitions(
    current: &TransactionMetadata,
    partitions: &[TopicPartition],
    version: TransactionVersion,
    cx: &DecisionContext<'_>,
) -> Result<Decision, ErrorCode> {
    let is_ongoing = current.state == TransactionState::Ongoing;
    if is_ongoing && partitions.iter().all(|id| current.contains(id)) {
        return Ok(Decision::unchanged(current, BTreeSet::new()));
    }
    let mut next = TransactionMetadata {
        state: TransactionState::Ongoing,
        start_ms: if is_ongoing {
            current.start_ms
        } else {
            cx.now_ms
        },
        update_ms: cx.now_ms,
        version,
        ..current.clone()
    };
    for id in partitions {
        // The partition's leader may know a new partition before this node does.
        let topic = cx.image.partition(id).and(cx.image.topic_by_id(id.topic));
        let topic = topic.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        if !(is_ongoing && current.contains(id)) {
            check_mirroring(cx.image, id, is_ongoing, version)?;
        }
        let added = next
            .topics
            .entry(id.topic)
            .or_insert_with(|| TransactionTopic {
                name: topic.name.clone(),
                partitions: BTreeSet::new(),
            });
        added.partitions.insert(id.partition);
    }
    Ok(Decision::write(next))
}

/// Checks that a partition may join a transaction (mirroring rules 12 and 20). Clients retry after
/// COORDINATOR_NOT_AVAILABLE.
fn check_mirroring(
    image: &Image,
    id: &TopicPartition,
    is_ongoing: bool,
    version: TransactionVersion,
) -> Result<(), ErrorCode> {
    let Some(marks) = image.partition(id).and_then(|it| it.mirror.as_deref()) else {
        return Ok(());
    };
    if marks.is_mirror {
        let topic = image.mirror_topic(id.topic);
        let is_stopping = topic.is_some_and(|topic| topic.state == MirrorState::Stopping);
        // With version 2 the leader asks. It knows better, and may have seen the promotion already.
        return Err(if is_stopping || version == TransactionVersion::V2 {
            ErrorCode::CoordinatorNotAvailable
        } else {
            ErrorCode::PolicyViolation
        });
    }
    match marks.fence {
        None => Ok(()),
        Some(WriteFence::Draining) if is_ongoing => Ok(()),
        Some(_) => Err(ErrorCode::CoordinatorNotAvailable),
    }
}

fn end_v1(
    current: &TransactionMetadata,
    producer: ClaimedProducer,
    result: TransactionResult,
    cx: &DecisionContext<'_>,
) -> Result<Decision, ErrorCode> {
    producer.check_current(current)?;
    match current.state {
        TransactionState::Ongoing => Ok(Decision::write(TransactionMetadata {
            state: TransactionState::Prepare(result),
            update_ms: cx.now_ms,
            version: TransactionVersion::V1,
            ..current.clone()
        })),
        TransactionState::Complete(ended) if ended == result => {
            Ok(Decision::unchanged(current, BTreeSet::new()))
        }
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

fn end_v2(
    current: &TransactionMetadata,
    producer: ClaimedProducer,
    result: TransactionResult,
    cx: &DecisionContext<'_>,
) -> Result<Decision, ErrorCode> {
    let mut next = if producer.is_previous(current) {
        match current.state {
            TransactionState::Complete(ended) if ended == result => {}
            TransactionState::Complete(TransactionResult::Commit) => {
                return Err(ErrorCode::InvalidTxnState);
            }
            // This includes a commit after an abort by timeout (KAFKA-20785).
            _ => return Err(ErrorCode::ProducerFenced),
        }
        // An abort by timeout can leave the fencing epoch. The client then needs a new id.
        if current.producer.epoch != FENCING_EPOCH {
            return Ok(Decision::unchanged(current, BTreeSet::new()));
        }
        current.clone()
    } else {
        producer.check_current(current)?;
        prepare_with_next_epoch(current, result, cx.now_ms)
    };
    if next.producer.epoch == FENCING_EPOCH {
        let Some(id) = cx.new_producer_id else {
            return Ok(Decision::NeedsProducerId);
        };
        next.next_producer_id = Some(id);
    }
    if current.state != TransactionState::Ongoing {
        // A transaction without partitions needs no markers.
        next.start_ms = cx.now_ms;
        next = next.completed(result, cx.now_ms);
    }
    Ok(Decision::write(next))
}
