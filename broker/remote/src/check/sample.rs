//! Chooses the objects whose records a check downloads. There is no I/O here.

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::ObjectId;

use crate::backup::BackupOptions;
use crate::keys;
use crate::manifest::ObjectEntry;

/// The least that an object counts for, so that the number of requests has a limit too. Those of a pack
/// share their requests.
const MIN_BYTES: u64 = 256 << 10;
const MIN_PACKED_BYTES: u64 = 4 << 10;

/// The bytes that may still be downloaded.
pub(super) struct Budget(u64);

impl Budget {
    pub(super) fn new(bytes: u64) -> Self {
        Self(bytes)
    }

    /// Whether there was room for the object.
    pub(super) fn take(&mut self, object: &ObjectEntry) -> bool {
        let min = object.id.slot.map_or(MIN_BYTES, |_| MIN_PACKED_BYTES);
        let left = self.0.checked_sub(object.bytes().max(min));
        self.0 = left.unwrap_or(self.0);
        left.is_some()
    }
}

/// Each object has a fixed place on a ring, and each check downloads the next slice of that. So all are
/// read in turn, although nothing is stored about them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slice {
    start: u32,
    width: u32,
}

impl Slice {
    /// A slice with at most about half of the bytes of a check. A new controller takes the number from the
    /// clock, so it goes on about where the last one has ended.
    pub(super) fn numbered(number: u64, total_bytes: u64, options: &BackupOptions) -> Option<Self> {
        let slices = total_bytes
            .checked_div(options.check_bytes / 2)?
            .saturating_add(1)
            .max(options.check_slices.max(2));
        let width = (1_u64 << 32).div_ceil(slices);
        Some(Self {
            start: number.wrapping_mul(width) as u32,
            width: width as u32,
        })
    }

    pub(super) fn next(self, total_bytes: u64, options: &BackupOptions) -> Option<Self> {
        Some(Self {
            start: self.start.wrapping_add(self.width),
            ..Self::numbered(0, total_bytes, options)?
        })
    }

    pub(super) fn has(self, partition: TopicPartition, object: ObjectId) -> bool {
        // The objects of a pack have the same key, so they are read together.
        let place = crc_fast::crc32_iscsi(keys::log_object(partition, object).as_bytes());
        place.wrapping_sub(self.start) < self.width
    }
}
