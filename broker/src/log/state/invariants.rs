//! What is true of a log's state at all times. Builds with assertions, which are those of the tests and
//! the simulation, check it after recovery and after each change of the segments other than an append.

use super::LogState;

impl LogState {
    /// Returns the first invariant that does not hold.
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        let require = |holds: bool, what| if holds { Ok(()) } else { Err(what) };
        let offsets = [
            self.log_start,
            self.local_start,
            self.high_watermark,
            self.flushed_end,
            self.log_end,
        ];
        require(
            offsets.is_sorted(),
            "log start <= local start <= high watermark <= flushed end <= log end",
        )?;
        let (Some(first), Some(active)) = (self.segments.first(), self.segments.last()) else {
            return Err("a log has a segment");
        };
        require(
            first.base() <= self.local_start,
            "the segments begin at or below the local start",
        )?;
        // The end of the last segment may be lost, and deleted.
        require(
            self.log_end == active.end().max(self.local_start),
            "the log ends with its active segment",
        )?;
        for pair in self.segments.windows(2) {
            require(
                pair[0].base() < pair[1].base() && pair[0].end() <= pair[1].base(),
                "segments are in order, and don't overlap",
            )?;
        }
        for segment in &self.segments {
            require(
                segment.base() <= segment.end() && segment.flushed_size() <= segment.size(),
                "a segment ends after its base, and only its own bytes are durable",
            )?;
        }
        let epochs = self.epochs.entries();
        require(
            epochs.is_sorted_by(|one, next| one.epoch < next.epoch && one.start < next.start),
            "leader epochs grow with their offsets",
        )?;
        require(
            epochs.last().is_none_or(|it| it.start <= self.log_end),
            "no leader epoch begins after the log end",
        )?;
        require(
            self.pending.is_empty() == (self.flushed_end == self.log_end),
            "exactly the pending appends are not durable",
        )
    }

    #[track_caller]
    pub(super) fn debug_validate(&self) {
        debug_assert_eq!(self.validate(), Ok(()), "in the log {}", self.name);
    }
}
