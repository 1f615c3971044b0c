//! Decides which log is compacted next, and with how much memory.
//!
//! Logs are compacted in rounds. Each log that is due gets one pass in a round, the dirtiest first,
//! so none waits forever. A pass may take hours. So the internal topics, whose load time grows
//! while they wait, have their own rounds, thread and memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_base::ids::TopicPartition;

use super::LogManager;
use super::background::{postpone_if_full, take_turn};
use crate::log::compaction::{Dirtiness, compact_log, dirtiness, may_compact};
use crate::log::config::LogManagerOptions;
use crate::log::error::LogError;
use crate::log::partition_log::Log;

/// The internal topics get `log.cleaner.dedupe.buffer.size` divided by this.
const INTERNAL_MEMORY_DIVISOR: u64 = 8;

/// Logs that wait for the same threads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lane {
    Internal,
    Other,
}

impl Lane {
    const ALL: [Self; 2] = [Self::Internal, Self::Other];

    fn of(log: &Log, options: &LogManagerOptions) -> Self {
        if (options.is_internal_topic)(log.topic()) {
            Self::Internal
        } else {
            Self::Other
        }
    }

    /// The number of threads, and the memory for all their offset maps.
    fn limits(self, options: &LogManagerOptions) -> (usize, u64) {
        let all_bytes = options.cleaner_dedupe_bytes;
        let internal_bytes = all_bytes / INTERNAL_MEMORY_DIVISOR;
        match self {
            Self::Internal => (1, internal_bytes),
            Self::Other => (options.cleaner_threads, all_bytes - internal_bytes),
        }
    }
}

/// The compactions of one lane.
#[derive(Debug, Default)]
struct LaneState {
    /// The rest of the round.
    waiting: VecDeque<TopicPartition>,
    /// With the memory that each may use.
    running: BTreeMap<TopicPartition, u64>,
    /// When the last round began, ms of the monotonic clock.
    last_round: Option<u64>,
    /// A pass has ended because its map was full, so the next round begins without a pause.
    is_unfinished: bool,
}

impl LaneState {
    /// Takes the next log of the round, if a thread and memory are free. Returns also that memory.
    fn start_next(&mut self, threads: usize, all_bytes: u64) -> Option<(TopicPartition, u64)> {
        let bytes = all_bytes / threads as u64;
        // Passes that began before a change of the settings may have more than their part.
        let used_bytes: u64 = self.running.values().sum();
        if self.running.len() >= threads || used_bytes + bytes > all_bytes {
            return None;
        }
        let id = self.waiting.pop_front()?;
        self.running.insert(id, bytes);
        Some((id, bytes))
    }
}

/// The compactions of a node.
#[derive(Debug, Default)]
pub(super) struct Cleaner {
    lanes: [LaneState; 2],
}

impl Cleaner {
    fn lane(&mut self, lane: Lane) -> &mut LaneState {
        &mut self.lanes[lane as usize]
    }
}

impl LogManager {
    /// How many calls of `compact_due` can work at the same time.
    pub fn compaction_threads(&self) -> usize {
        let options = self.options();
        Lane::ALL.iter().map(|lane| lane.limits(&options).0).sum()
    }

    /// Compacts logs that are due, one after the other, until none is left for this thread. That
    /// may take long, so it is separate from `maintain` and may run at the same time. If the disk
    /// is full, the work is postponed. Blocks. To be called about every second, also while earlier
    /// calls still run.
    pub fn compact_due(&self) -> Result<(), LogError> {
        // Only at first, because a log that could not be compacted is still due.
        let mut may_begin_round = true;
        let clock = &self.context.clock;
        while let Some((lane, id, map_bytes)) = self.next_compaction(may_begin_round) {
            may_begin_round = false;
            let outcome = match self.get(&id).filter(|log| is_compacted(log)) {
                Some(log) => compact_log(&log, clock.expiry_ms(), clock.wall_ms(), map_bytes),
                None => Ok(false),
            };
            let is_unfinished = matches!(outcome, Ok(true));
            // No checkpoint gets the log while it is compacted, and the next pass follows at once.
            let saved = if is_unfinished {
                self.checkpoint(false)
            } else {
                outcome.map(drop)
            };
            {
                let mut cleaner = self.cleaner.lock();
                let state = cleaner.lane(lane);
                state.running.remove(&id);
                state.is_unfinished |= is_unfinished;
            }
            // One by one, because another log may need less space.
            postpone_if_full(saved)?;
        }
        Ok(())
    }

    fn next_compaction(&self, may_begin_round: bool) -> Option<(Lane, TopicPartition, u64)> {
        let (options, now_ms) = (self.options(), self.monotonic_ms());
        let mut cleaner = self.cleaner.lock();
        for lane in Lane::ALL {
            let state = cleaner.lane(lane);
            let backoff_ms = options.cleaner_backoff_ms;
            if state.waiting.is_empty()
                && (std::mem::take(&mut state.is_unfinished)
                    || (may_begin_round && take_turn(&mut state.last_round, now_ms, backoff_ms)))
            {
                state.waiting = self.due_logs(|log| {
                    Lane::of(log, &options) == lane && !state.running.contains_key(&log.id())
                });
            }
        }
        Lane::ALL.into_iter().find_map(|lane| {
            let (threads, all_bytes) = lane.limits(&options);
            let (id, bytes) = cleaner.lane(lane).start_next(threads, all_bytes)?;
            Some((lane, id, bytes))
        })
    }

    /// Those of the candidates that are to be compacted, the dirtiest first.
    fn due_logs(&self, is_candidate: impl Fn(&Log) -> bool) -> VecDeque<TopicPartition> {
        let now_ms = self.context.clock.expiry_ms();
        let with_dirtiness = |log: Arc<Log>| Some((dirtiness(&log, now_ms)?, log.id()));
        let logs = self.logs().into_iter();
        let mut due: Vec<(Dirtiness, TopicPartition)> = logs
            .filter(|log| is_compacted(log) && is_candidate(log))
            .filter_map(with_dirtiness)
            .collect();
        due.sort_by(|(one, _), (other, _)| other.total_cmp(*one));
        due.into_iter().map(|(_, id)| id).collect()
    }
}

fn is_compacted(log: &Log) -> bool {
    log.config().cleanup_policy.compact && may_compact(log)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::tests::id;

    #[test]
    fn more_threads_wait_for_the_memory_of_a_pass_that_began_alone() {
        let mut state = LaneState {
            waiting: (0..4).map(|partition| id(1, partition)).collect(),
            ..LaneState::default()
        };
        assert_eq!(state.start_next(1, 100), Some((id(1, 0), 100)));
        assert_eq!(state.start_next(2, 100), None);
        state.running.clear();
        assert_eq!(state.start_next(2, 100), Some((id(1, 1), 50)));
        assert_eq!(state.start_next(2, 100), Some((id(1, 2), 50)));
        assert_eq!(state.start_next(2, 100), None);
    }
}
