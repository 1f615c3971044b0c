//! The timers of a shard. They do not read a clock: the time is passed in.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::time::Duration;

use chronik_base::io::clock::Clock;

/// The time at which a shard handles a request, a timer or the result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CurrentTime {
    /// Time of the monotonic clock, for timers.
    pub monotonic: Duration,
    /// Time of the wall clock in ms since the epoch, for records.
    pub wall_ms: i64,
    /// The time by which state expires; `None` while nothing may. See [`Clock::expiry_ms`].
    pub expiry_ms: Option<i64>,
}

impl CurrentTime {
    pub(super) fn of(clock: &dyn Clock) -> Self {
        Self {
            monotonic: clock.monotonic(),
            wall_ms: clock.wall_ms(),
            expiry_ms: clock.expiry_ms(),
        }
    }

    /// How much time is known to have passed since a time of the wall clock, ms.
    pub(crate) fn known_age_ms(self, since_ms: i64) -> Option<i64> {
        Some(self.expiry_ms?.saturating_sub(since_ms).max(0))
    }

    /// Lets time pass on all clocks.
    #[cfg(test)]
    pub(crate) fn advance(&mut self, time: Duration) {
        let ms = time.as_millis() as i64;
        self.monotonic += time;
        self.wall_ms += ms;
        self.expiry_ms = self.expiry_ms.map(|it| it + ms);
    }
}

/// Something that a shard has to do at a deadline.
pub trait Timer {
    /// Identifies a timer. A new timer replaces the one with the same key.
    type Key: Eq + Hash;

    fn key(&self) -> Self::Key;
}

/// All timers of a shard, ordered by deadline. Timers with equal deadlines fire in the order in
/// which they were set.
#[derive(Debug)]
pub struct Timers<T: Timer> {
    by_deadline: BTreeMap<(Duration, u64), T>,
    by_key: HashMap<T::Key, (Duration, u64)>,
    /// The number of timers set so far. It orders timers with equal deadlines.
    set_count: u64,
}

impl<T: Timer> Default for Timers<T> {
    fn default() -> Self {
        Self {
            by_deadline: BTreeMap::new(),
            by_key: HashMap::new(),
            set_count: 0,
        }
    }
}

impl<T: Timer> Timers<T> {
    /// Sets a timer. It replaces the one with the same key.
    pub fn set(&mut self, timer: T, deadline: Duration) {
        self.set_count += 1;
        let position = (deadline, self.set_count);
        if let Some(replaced) = self.by_key.insert(timer.key(), position) {
            self.by_deadline.remove(&replaced);
        }
        self.by_deadline.insert(position, timer);
        debug_assert_eq!(self.by_key.len(), self.by_deadline.len());
    }

    pub fn is_set(&self, key: &T::Key) -> bool {
        self.by_key.contains_key(key)
    }

    pub fn cancel(&mut self, key: &T::Key) {
        if let Some(position) = self.by_key.remove(key) {
            self.by_deadline.remove(&position);
        }
    }

    pub fn next_deadline(&self) -> Option<Duration> {
        self.by_deadline
            .first_key_value()
            .map(|((deadline, _), _)| *deadline)
    }

    /// Removes and returns the next timer whose deadline has passed.
    pub fn pop_due(&mut self, now: Duration) -> Option<T> {
        let entry = self.by_deadline.first_entry()?;
        if entry.key().0 > now {
            return None;
        }
        let timer = entry.remove();
        self.by_key.remove(&timer.key());
        Some(timer)
    }
}
