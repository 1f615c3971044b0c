//! The leader epochs of the records that a consumer has read from a partition. With them a leader can
//! tell that its log no longer has those records, even if it has others at their offsets (KIP-320).

use std::collections::VecDeque;

use crate::offsets::Position;

/// Older epochs are forgotten. A truncation that reaches them continues where the leader says.
const MAX_EPOCHS: usize = 1024;

/// Each epoch with the first offset that is known to be in it. Both ascend.
#[derive(Debug, Default)]
pub(super) struct EpochHistory(VecDeque<(i32, i64)>);

impl From<Position> for EpochHistory {
    fn from(Position { offset, epoch }: Position) -> Self {
        Self(epoch.map(|epoch| (epoch, offset)).into_iter().collect())
    }
}

impl EpochHistory {
    /// The epoch to name in a fetch or a commit at this offset.
    pub(super) fn at(&self, offset: i64) -> Option<i32> {
        let mut newest_first = self.0.iter().rev();
        let found = newest_first.find(|(_, start)| *start <= offset);
        found.map(|(epoch, _)| *epoch)
    }

    /// Notes the epoch of a batch, which is negative if it has none.
    pub(super) fn push(&mut self, epoch: i32, offset: i64) {
        // The epoch of a start position may be that of a leader whose first record comes later.
        self.0.retain(|(known, _)| *known <= epoch);
        if epoch < 0 || self.0.back().is_some_and(|(last, _)| *last == epoch) {
            return;
        }
        if self.0.len() == MAX_EPOCHS {
            self.0.pop_front();
        }
        self.0.push_back((epoch, offset));
    }

    /// Takes the leader's word that its log has no newer epoch than `epoch` in common with these, and
    /// that this one ends at `end`. Returns the offset from which a consumer at `position` has to read.
    pub(super) fn truncate(&mut self, position: i64, epoch: i32, end: i64) -> i64 {
        let asked = self.at(position);
        let newer = self.0.iter().find(|(known, _)| *known > epoch);
        let common = newer.map_or(end, |(_, start)| end.min(*start));
        let common = common.min(position);
        self.0
            .retain(|(known, start)| *known <= epoch && *start <= common);
        if (common, self.at(common)) == (position, asked) {
            // The same fetch would get the same answer for ever.
            self.0.clear();
        } else if self.0.is_empty() && epoch >= 0 {
            self.0.push_back((epoch, common));
        }
        common
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Epoch 1 from offset 0, epoch 3 from 10, and epoch 4 from 20.
    fn history() -> EpochHistory {
        let mut history = EpochHistory::default();
        for (epoch, offset) in [(1, 0), (1, 5), (3, 10), (4, 20)] {
            history.push(epoch, offset);
        }
        history
    }

    #[test]
    fn reading_continues_where_either_log_has_left_the_common_epoch() {
        for (epoch, end, expected) in [
            (4, 25, (25, Some(4))),
            (3, 15, (15, Some(3))),
            // The leader has records of epoch 3 where the consumer has read those of epoch 4.
            (3, 28, (20, Some(3))),
            (2, 12, (10, Some(1))),
            (0, 0, (0, Some(0))),
            // Nothing diverges, so the epoch is not named again.
            (4, 40, (30, None)),
        ] {
            let mut history = history();
            let offset = history.truncate(30, epoch, end);
            assert_eq!((offset, history.at(offset)), expected, "{epoch} {end}");
        }
    }

    #[test]
    fn only_the_newest_epochs_are_kept() {
        let mut history = EpochHistory::default();
        (0..2000).for_each(|epoch| history.push(epoch, epoch.into()));
        assert_eq!(history.0.len(), MAX_EPOCHS);
        assert_eq!([history.at(0), history.at(5000)], [None, Some(1999)]);
    }
}
