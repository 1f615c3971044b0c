//! The control record that clears the state of producers whose ids two clusters have given out
//! (mirroring rule 19).
//!
//! Its batch has no producer id and belongs to no transaction. Clients skip it, as they do all
//! control records of a type that they don't know.

use chronik_base::ids::{Offset, ProducerId};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_base::record::{BatchBuilder, Compression};

use super::{ProducerStateManager, ProducerUndo};

/// Version 0 of the control type 10,000, which is far from those of Apache Kafka.
const KEY: [u8; 4] = 10_000_u32.to_be_bytes();
/// The value begins with its version.
const VALUE_VERSION: [u8; 2] = [0, 0];
/// The attribute of a control batch.
const CONTROL: i16 = 0x20;

/// Clears the state of the producers that have a lower id, and no open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProducerReset {
    pub below: ProducerId,
}

impl ProducerReset {
    /// `None` if the whole batch is anything else.
    pub(crate) fn from_batch(header: &BatchHeader, batch: &[u8]) -> Option<Self> {
        if !header.is_control() || header.producer().is_some() {
            return None;
        }
        let mut records = Records::new(&batch[HEADER_BYTES..], header.count);
        let record = records.next()?.ok()?;
        if record.key? != KEY {
            return None;
        }
        let below = record.value?.strip_prefix(&VALUE_VERSION)?.first_chunk()?;
        let below = ProducerId::try_from(i64::from_be_bytes(*below)).ok()?;
        Some(Self { below })
    }

    /// The batch, without an offset and a leader epoch.
    pub(crate) fn to_batch(self, timestamp_ms: i64) -> Vec<u8> {
        let value = [&VALUE_VERSION[..], &self.below.get().to_be_bytes()].concat();
        let mut batch = BatchBuilder::new(Compression::None)
            .record(timestamp_ms, Some(&KEY), Some(&value))
            .build_vec();
        let mut header = BatchHeader::read(&batch).expect("a whole batch, which was just built");
        header.attributes |= CONTROL;
        header.write(&mut batch);
        batch
    }
}

impl ProducerStateManager {
    /// Applies a reset whose record has the offset `at`.
    pub(crate) fn reset(&mut self, reset: ProducerReset, at: Offset) -> Vec<ProducerUndo> {
        // Like an ended transaction, so that the state is not empty while the record may be
        // truncated. A truncation takes an empty state for one that was empty before.
        self.ended.push((at.get(), at.get()));
        // There is no undo for these, because a reset that the disk refuses is written again.
        self.evicted
            .retain(|it| it.producer_id >= reset.below.get());
        self.entries
            .extract_if(|id, it| *id < reset.below.get() && it.transaction_start.is_none())
            .map(|(producer_id, before)| ProducerUndo {
                producer_id,
                before: Some(before),
            })
            .collect()
    }
}
