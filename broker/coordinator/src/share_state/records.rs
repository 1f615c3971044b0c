//! The records of `__share_group_state`, in Kafka's format.

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicPartition};

use super::state::{RecordState, SharePartitionKey, ShareState, StateBatch, StateEpoch};
use crate::record_codec::{CoordinatorRecordError, ReadResult, RecordReader, RecordWriter};
use crate::runtime::LogRecord;

const SNAPSHOT_KEY: i16 = 0;
const UPDATE_KEY: i16 = 1;
/// An empty tagged field of a batch that is archiving after a rejection. Kafka does not have it, and
/// guesses the cause from the delivery count.
const REJECTED_TAG: u32 = 10_000;

/// The whole state of a share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ShareSnapshot {
    /// Counts the snapshots.
    pub snapshot_epoch: i32,
    /// New with each initialization.
    pub state_epoch: StateEpoch,
    /// The newest leader of the partition that has read the state.
    pub leader_epoch: LeaderEpoch,
    pub create_timestamp_ms: i64,
    pub write_timestamp_ms: i64,
    pub state: ShareState,
}

/// A change since the last snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ShareUpdate {
    pub snapshot_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub change: ShareState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ShareValue {
    Snapshot(ShareSnapshot),
    Update(ShareUpdate),
    Tombstone,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ShareRecord {
    pub key: SharePartitionKey,
    pub value: ShareValue,
}

impl LogRecord for ShareRecord {
    fn key(&self) -> Bytes {
        let mut to = RecordWriter::new(match self.value {
            ShareValue::Snapshot(_) | ShareValue::Tombstone => SNAPSHOT_KEY,
            ShareValue::Update(_) => UPDATE_KEY,
        });
        to.string(&self.key.group);
        to.topic_id(self.key.partition.topic);
        to.i32(self.key.partition.partition.get());
        to.finish()
    }

    /// Kafka's optional `DeliveryCompleteCount` is left out, because the batches determine it.
    fn value(&self) -> Option<Bytes> {
        let mut to = RecordWriter::flexible(0);
        let batches = match &self.value {
            ShareValue::Snapshot(snapshot) => {
                to.i32(snapshot.snapshot_epoch);
                to.i32(snapshot.state_epoch.0);
                to.i32(snapshot.leader_epoch.get());
                to.i64(snapshot.state.start_offset.map_or(-1, Offset::get));
                to.i64(snapshot.create_timestamp_ms);
                to.i64(snapshot.write_timestamp_ms);
                &snapshot.state.batches
            }
            ShareValue::Update(update) => {
                to.i32(update.snapshot_epoch);
                to.i32(update.leader_epoch.get());
                to.i64(update.change.start_offset.map_or(-1, Offset::get));
                &update.change.batches
            }
            ShareValue::Tombstone => return None,
        };
        to.array(batches, |to, batch| {
            to.i64(batch.first_offset);
            to.i64(batch.last_offset);
            let (state, is_rejected) = batch.state.encode();
            to.i8(state);
            to.i16(batch.delivery_count);
            if is_rejected {
                to.tagged_field(REJECTED_TAG, |_| {});
            }
            to.end_struct();
        });
        Some(to.finish())
    }

    fn parse(key: Bytes, value: Option<Bytes>) -> ReadResult<Self> {
        let (key_type, mut from) = RecordReader::open(key, "key of a share partition")?;
        if !matches!(key_type, SNAPSHOT_KEY | UPDATE_KEY) {
            return Err(CoordinatorRecordError::UnknownKey(key_type));
        }
        let key = SharePartitionKey {
            group: from.string()?,
            partition: TopicPartition {
                topic: from.topic_id()?.ok_or_else(|| from.malformed())?,
                partition: PartitionIndex::try_from(from.i32()?).map_err(|_| from.malformed())?,
            },
        };
        let value = match value {
            Some(value) => read_value(key_type, value)?,
            None => ShareValue::Tombstone,
        };
        Ok(Self { key, value })
    }
}

fn read_value(key_type: i16, value: Bytes) -> ReadResult<ShareValue> {
    let (version, mut from) = RecordReader::open(value, "state of a share partition")?;
    if version != 0 {
        return Err(CoordinatorRecordError::UnknownValue(version));
    }
    from.flexible = true;
    let snapshot_epoch = from.i32()?;
    if key_type == UPDATE_KEY {
        return Ok(ShareValue::Update(ShareUpdate {
            snapshot_epoch,
            leader_epoch: read_leader_epoch(&mut from)?,
            change: read_state(from.i64()?, &mut from)?,
        }));
    }
    let state_epoch = StateEpoch(from.i32()?);
    let leader_epoch = read_leader_epoch(&mut from)?;
    let start_offset = from.i64()?;
    Ok(ShareValue::Snapshot(ShareSnapshot {
        snapshot_epoch,
        state_epoch,
        leader_epoch,
        create_timestamp_ms: from.i64()?,
        write_timestamp_ms: from.i64()?,
        state: read_state(start_offset, &mut from)?,
    }))
}

fn read_leader_epoch(from: &mut RecordReader) -> ReadResult<LeaderEpoch> {
    LeaderEpoch::try_from(from.i32()?).map_err(|_| from.malformed())
}

/// A `start_offset` of −1 stands for none.
fn read_state(start_offset: i64, from: &mut RecordReader) -> ReadResult<ShareState> {
    let batches = from.array(|from| {
        let (first_offset, last_offset) = (from.i64()?, from.i64()?);
        let (state, delivery_count) = (from.i8()?, from.i16()?);
        let mut is_rejected = false;
        from.tagged_fields(|tag, _| {
            is_rejected |= tag == REJECTED_TAG;
            Ok(())
        })?;
        Ok(StateBatch {
            first_offset,
            last_offset,
            state: RecordState::decode(state.into(), is_rejected)
                .ok_or_else(|| from.malformed())?,
            delivery_count,
        })
    })?;
    let state = ShareState {
        start_offset: Offset::try_from(start_offset).ok(),
        batches,
    };
    Some(state)
        .filter(ShareState::is_valid)
        .ok_or_else(|| from.malformed())
}
