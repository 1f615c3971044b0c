//! How long a held chunk may stay unused while a fetch waits for its memory.
//!
//! The cache can't tell a reader that is slow from one that is gone. So the time shrinks with each
//! held chunk that is evicted, and grows whenever such a chunk is asked for again.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use chronik_base::ids::Offset;

use super::{LogKey, MAX_CHUNKS};

const FIRST_TIME: Duration = Duration::from_secs(1);
const MIN_TIME: Duration = Duration::from_millis(5);
const MAX_TIME: Duration = Duration::from_secs(30);
/// An eviction halves the time. So it stays the same if one in four evicted chunks is needed again.
const GROWTH_FACTOR: u32 = 16;

pub(super) struct Patience {
    time: Duration,
    /// The offsets of the last held chunks that were evicted.
    evicted: VecDeque<(LogKey, Range<Offset>)>,
}

impl Patience {
    pub(super) fn new() -> Self {
        Self {
            time: FIRST_TIME,
            evicted: VecDeque::new(),
        }
    }

    pub(super) fn time(&self) -> Duration {
        self.time
    }

    pub(super) fn note_eviction(&mut self, log: LogKey, offsets: Range<Offset>) {
        self.time = (self.time / 2).max(MIN_TIME);
        self.evicted.truncate(MAX_CHUNKS - 1);
        self.evicted.push_front((log, offsets));
    }

    pub(super) fn note_miss(&mut self, log: LogKey, offset: Offset) {
        let mut evicted = self.evicted.iter();
        if let Some(at) = evicted.position(|(of, offsets)| *of == log && offsets.contains(&offset))
        {
            self.evicted.remove(at);
            self.time = (self.time * GROWTH_FACTOR).min(MAX_TIME);
        }
    }
}
