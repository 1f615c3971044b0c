//! The records of `__transaction_state`: `TransactionLogKey` 0 and `TransactionLogValue` 1, so that
//! the tools of Kafka can read them. Two facts that Kafka does not store are in tagged fields of
//! Chronik's own, which these tools skip.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{PartitionIndex, TopicId};
use chronik_base::record::TransactionVersion;

use super::metadata::{TransactionMetadata, TransactionState, TransactionTopic};
use super::transitions::ClaimedProducer;
use crate::record_codec::{CoordinatorRecordError, ReadResult, RecordReader, RecordWriter};
use crate::runtime::LogRecord;

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

const PREVIOUS_PRODUCER_ID_TAG: u32 = 0;
const NEXT_PRODUCER_ID_TAG: u32 = 1;
const TRANSACTION_VERSION_TAG: u32 = 2;
/// Chronik's own. Without it, a request that is retried after a failover would be fenced.
const PREVIOUS_EPOCH_TAG: u32 = 10_000;
/// Chronik's own, in each topic. It tells a deleted topic from a new one with the same name.
const TOPIC_ID_TAG: u32 = 10_000;

/// Upper bound for the size of a batch with one record, without its id and its topics.
const RECORD_OVERHEAD: usize = 256;
/// Upper bound for the size of a topic, without its name and its partitions.
const TOPIC_OVERHEAD: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionRecord {
    pub transactional_id: Arc<str>,
    /// `None` deletes the id.
    pub metadata: Option<Arc<TransactionMetadata>>,
}

/// Upper bound for the size of a batch with this state, or with any later state of its transaction.
pub(super) fn max_batch_bytes(transactional_id: &str, metadata: &TransactionMetadata) -> usize {
    let topics = metadata.topics.values();
    let topics = topics.map(|topic| TOPIC_OVERHEAD + topic.name.len() + 4 * topic.partitions.len());
    RECORD_OVERHEAD + transactional_id.len() + topics.sum::<usize>()
}

impl LogRecord for TransactionRecord {
    fn key(&self) -> Bytes {
        let mut out = RecordWriter::new(KEY_VERSION);
        out.string(&self.transactional_id);
        out.finish()
    }

    fn value(&self) -> Option<Bytes> {
        self.metadata.as_deref().map(write_value)
    }

    fn parse(key: Bytes, value: Option<Bytes>) -> ReadResult<Self> {
        let (version, mut key) = RecordReader::open(key, "transaction's key")?;
        if version != KEY_VERSION {
            return Err(CoordinatorRecordError::UnknownKey(version));
        }
        Ok(Self {
            transactional_id: key.string()?,
            metadata: value.map(read_value).transpose()?.map(Arc::new),
        })
    }
}

fn write_value(metadata: &TransactionMetadata) -> Bytes {
    let mut out = RecordWriter::flexible(VALUE_VERSION);
    out.i64(metadata.producer.id.get());
    out.i16(metadata.producer.epoch.get());
    out.i32(metadata.timeout_ms);
    let state = TransactionState::ALL
        .iter()
        .position(|state| *state == metadata.state);
    out.i8(state.expect("the list has all states") as i8);
    if metadata.state == TransactionState::Empty {
        out.null_array();
    } else {
        out.array(&metadata.topics, |out, (id, topic)| {
            out.string(&topic.name);
            out.array(&topic.partitions, |out, index| out.i32(index.get()));
            out.tagged_field(TOPIC_ID_TAG, |out| out.topic_id(*id));
            out.end_struct();
        });
    }
    out.i64(metadata.update_ms);
    out.i64(metadata.start_ms);
    if let Some(previous) = metadata.previous {
        out.tagged_field(PREVIOUS_PRODUCER_ID_TAG, |out| out.i64(previous.id.get()));
    }
    if let Some(next) = metadata.next_producer_id {
        out.tagged_field(NEXT_PRODUCER_ID_TAG, |out| out.i64(next.get()));
    }
    out.tagged_field(TRANSACTION_VERSION_TAG, |out| {
        out.i16(metadata.version.level());
    });
    if let Some(previous) = metadata.previous {
        out.tagged_field(PREVIOUS_EPOCH_TAG, |out| out.i16(previous.epoch.get()));
    }
    out.finish()
}

fn read_value(value: Bytes) -> ReadResult<TransactionMetadata> {
    let (version, mut reader) = RecordReader::open(value, "transaction's value")?;
    if version != VALUE_VERSION {
        return Err(CoordinatorRecordError::UnknownValue(version));
    }
    reader.flexible = true;
    let producer = ClaimedProducer {
        id: reader.i64()?,
        epoch: reader.i16()?,
    };
    let timeout_ms = reader.i32()?;
    let state = TransactionState::ALL.get(reader.i8()? as usize).copied();
    let mut metadata = TransactionMetadata {
        producer: producer.valid().ok_or_else(|| reader.malformed())?,
        previous: None,
        next_producer_id: None,
        timeout_ms,
        state: state.ok_or_else(|| reader.malformed())?,
        topics: reader.nullable_array(read_topic)?.unwrap_or_default(),
        update_ms: reader.i64()?,
        start_ms: reader.i64()?,
        version: TransactionVersion::V1,
    };
    let mut previous = ClaimedProducer { id: -1, epoch: -1 };
    reader.tagged_fields(|tag, field| {
        match tag {
            PREVIOUS_PRODUCER_ID_TAG => previous.id = field.i64()?,
            PREVIOUS_EPOCH_TAG => previous.epoch = field.i16()?,
            NEXT_PRODUCER_ID_TAG => metadata.next_producer_id = field.i64()?.try_into().ok(),
            TRANSACTION_VERSION_TAG => {
                metadata.version = TransactionVersion::from_level(field.i16()?);
            }
            _ => {}
        }
        Ok(())
    })?;
    metadata.previous = previous.valid();
    Ok(metadata)
}

fn read_topic(reader: &mut RecordReader) -> ReadResult<(TopicId, TransactionTopic)> {
    let name = reader.string()?;
    let partitions = reader
        .array(|reader| PartitionIndex::try_from(reader.i32()?).map_err(|_| reader.malformed()))?;
    let mut id = None;
    reader.tagged_fields(|tag, field| {
        if tag == TOPIC_ID_TAG {
            id = field.topic_id()?;
        }
        Ok(())
    })?;
    let id = id.ok_or_else(|| reader.malformed())?;
    Ok((id, TransactionTopic { name, partitions }))
}
