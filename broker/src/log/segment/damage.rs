//! What is known of the damage of a segment's file.

use std::ops::Range;

use chronik_base::ids::Offset;

/// A part of a segment whose batches cannot be read. Readers skip it until it is repaired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hole {
    /// Never empty. The file may end before.
    pub bytes: Range<u32>,
    /// From the end of the intact batch before the hole to the base of the one after it.
    pub offsets: Range<Offset>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SegmentDamage {
    /// In order.
    pub holes: Vec<Hole>,
    /// A read has failed outside of the holes, and the segment was not surveyed since.
    pub is_suspect: bool,
    /// The file was deleted or replaced while it was open, so a restart would lose its batches.
    pub is_unlinked: bool,
}

impl SegmentDamage {
    pub(crate) fn is_intact(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a read that has failed at this position has met a known hole.
    pub(crate) fn explains(&self, position: u64) -> bool {
        let mut holes = self.holes.iter().map(|hole| &hole.bytes);
        holes.any(|bytes| (bytes.start.into()..bytes.end.into()).contains(&position))
    }

    /// Forgets what is beyond the segment's new end.
    pub(crate) fn truncate(&mut self, size: u32, end: Offset) {
        self.holes.retain(|hole| hole.bytes.start < size);
        if let Some(last) = self.holes.last_mut() {
            last.offsets.end = last.offsets.end.min(end);
        }
    }

    /// Returns false if the hole is not known, or if one of its halves would be empty.
    pub(crate) fn split_hole(&mut self, hole: &Hole, (position, offset): (u32, Offset)) -> bool {
        let (mut first, mut second) = (hole.clone(), hole.clone());
        (first.bytes.end, first.offsets.end) = (position, offset);
        (second.bytes.start, second.offsets.start) = (position, offset);
        let is_empty = |it: &Hole| it.bytes.is_empty() || it.offsets.is_empty();
        let known = self.holes.iter().position(|it| it == hole);
        let Some(at) = known.filter(|_| !is_empty(&first) && !is_empty(&second)) else {
            return false;
        };
        self.holes.splice(at..=at, [first, second]);
        true
    }

    /// Splits the bytes into intact parts, each with the hole after it. A part may be empty.
    pub(crate) fn split(&self, bytes: Range<u32>) -> Vec<(Range<u32>, Option<Hole>)> {
        let mut parts = Vec::new();
        let mut from = bytes.start;
        for hole in &self.holes {
            if hole.bytes.end > from && hole.bytes.start < bytes.end {
                parts.push((from..hole.bytes.start.max(from), Some(hole.clone())));
                from = hole.bytes.end;
            }
        }
        if from < bytes.end {
            parts.push((from..bytes.end, None));
        }
        parts
    }
}
