//! Recognises sequential readers, and decides how far to read ahead of each.
//!
//! Readers have no identity here. As in Linux's page cache, a read is sequential if it continues an
//! earlier one, and the window grows with what has been read.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use tokio::time::Instant;

/// Further readers get no read-ahead. Their windows would be too small anyway.
const MAX_READERS: usize = 4096;
/// A reader that has paused for so long begins again with a small window.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Reader {
    /// Where its last read began. A share group continues within it, at the first record that was
    /// not acquired.
    last_from: Offset,
    read_bytes: usize,
    last_read: Instant,
}

/// The recent readers, by the end of their last read.
#[derive(Debug, Default)]
pub(super) struct SequentialReaders(BTreeMap<(TopicPartition, Offset), Reader>);

impl SequentialReaders {
    /// Notes a read, which is empty if it waits for a download. Returns the bytes to have ready after
    /// it. All readers get equal parts of `total_bytes`.
    pub(super) fn window_after(
        &mut self,
        partition: TopicPartition,
        read: Range<Offset>,
        bytes: usize,
        total_bytes: usize,
        now: Instant,
    ) -> usize {
        let next = self.0.range((partition, read.start)..).next();
        let continued = next
            .filter(|((of, _), reader)| *of == partition && reader.last_from <= read.start)
            .map(|(key, _)| *key);
        let earlier = continued.and_then(|key| self.0.remove(&key));
        let earlier_bytes = earlier.map_or(0, |reader| reader.read_bytes);
        let read_bytes = earlier_bytes.saturating_add(bytes);
        if read_bytes > 0 && self.0.len() < MAX_READERS {
            let reader = Reader {
                last_from: read.start,
                read_bytes,
                last_read: now,
            };
            self.0.insert((partition, read.end), reader);
        }
        let share = total_bytes / self.0.len().max(1);
        earlier_bytes.saturating_mul(2).min(share)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0
            .retain(|_, reader| now < reader.last_read + IDLE_TIMEOUT);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
