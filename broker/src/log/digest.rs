//! Checksums over ranges of batches, with which replicas compare their logs.

use std::collections::VecDeque;
use std::ops::Range;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::record::batch::BatchHeader;
use crc_fast::{CrcAlgorithm, Digest};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// While comparisons are slower than the scrubber, further ranges are left to its next pass.
const MAX_QUEUED: usize = 4096;

/// Identifies committed batches that no compaction has changed. Two logs that have the same leader
/// epoch at the end of the range must have the same checksum (rule 18).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeDigest {
    pub offsets: Range<Offset>,
    pub last_epoch: i32,
    pub checksum: u64,
}

/// Computes the digest of the batches within a range.
pub(super) struct DigestBuilder {
    wanted: Range<Offset>,
    /// Of the last batch.
    end: Offset,
    last_epoch: i32,
    checksum: Digest,
    /// Replicas compact at different times.
    is_compacted: bool,
    /// The positions of the batches, if they are in one segment.
    pub(super) bytes: Option<Range<u64>>,
}

impl DigestBuilder {
    pub(super) fn new(wanted: Range<Offset>) -> Self {
        Self {
            end: wanted.start,
            wanted,
            last_epoch: -1,
            checksum: Digest::new(CrcAlgorithm::Crc64Nvme),
            is_compacted: false,
            bytes: None,
        }
    }

    pub(super) fn add(&mut self, position: u64, header: &BatchHeader) {
        if header.end() <= self.wanted.start || header.end() > self.wanted.end {
            return;
        }
        self.is_compacted |=
            header.base() != self.end || header.has_gaps() || header.delete_horizon_ms().is_some();
        (self.end, self.last_epoch) = (header.end(), header.leader_epoch);
        self.checksum.update(&header.base_offset.to_be_bytes());
        self.checksum.update(&header.leader_epoch.to_be_bytes());
        self.checksum.update(&header.crc.to_be_bytes());
        let start = self.bytes.as_ref().map_or(position, |bytes| bytes.start);
        self.bytes = Some(start..position + header.size() as u64);
    }

    /// `None` if there is nothing to compare.
    pub(super) fn finish(&self) -> Option<RangeDigest> {
        (self.bytes.is_some() && !self.is_compacted).then(|| RangeDigest {
            offsets: self.wanted.start..self.end,
            last_epoch: self.last_epoch,
            checksum: self.checksum.finalize(),
        })
    }
}

/// The ranges that were scrubbed, and not yet compared with another replica.
#[derive(Debug, Default)]
pub struct DigestQueue {
    queued: Mutex<VecDeque<(TopicPartition, RangeDigest)>>,
    added: Notify,
}

impl DigestQueue {
    pub(super) fn push(&self, id: TopicPartition, digest: RangeDigest) {
        let mut queued = self.queued.lock();
        if queued.len() < MAX_QUEUED {
            queued.push_back((id, digest));
            self.added.notify_one();
        }
    }

    /// Waits for the oldest one. For a single task.
    pub async fn pop(&self) -> (TopicPartition, RangeDigest) {
        loop {
            if let Some(oldest) = self.queued.lock().pop_front() {
                return oldest;
            }
            self.added.notified().await;
        }
    }
}
