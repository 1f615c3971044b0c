//! Keeps the producer state of a node's logs within `chronik.max.producer.states`. Leaders also
//! refuse new producers, which is up to the Produce API.

use std::sync::Arc;

use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::LogManager;
use crate::log::config::LogManagerOptions;
use crate::log::context::{LogContext, LogCounters};
use crate::log::partition_log::Log;

static FORGOTTEN: RateLimitedLog = RateLimitedLog::new("evicted producers that are forgotten");

impl LogManager {
    pub(super) fn limit_producers(&self, logs: &[Arc<Log>], options: &LogManagerOptions) {
        self.evict_producers(logs, options);
        // The logs with the most give way, so that a careless application costs only its own topics.
        let (used, max) = (
            self.context.evicted_batches().used(),
            self.context.max_evicted_batches(),
        );
        if used == 0 {
            return;
        }
        let count = |log: &Arc<Log>| log.state().producers().evicted_batches() as u64;
        let counts: Vec<u64> = logs.iter().map(count).collect();
        // Another data directory may have the excess.
        let own: u64 = counts.iter().sum();
        let kept = u128::from(own) * u128::from(max.min(used)) / u128::from(used);
        let cap = cap_for_total(counts, kept as u64);
        for log in logs {
            forget_evicted(log, cap);
        }
    }

    /// While the limit is near, evicts the producers that have been idle the longest. Each call halves
    /// the idle time from which they go, so that it needs one pass, and no memory.
    fn evict_producers(&self, logs: &[Arc<Log>], options: &LogManagerOptions) {
        let limit = self.context.producer_limit();
        let idle_ms = {
            let idle_ms = &mut self.schedule.lock().eviction_idle_ms;
            if !limit.is_near() {
                *idle_ms = None;
                return;
            }
            let last_ms = idle_ms.unwrap_or(options.producer_id_expiration_ms);
            *idle_ms.insert((last_ms / 2).max(options.producer_eviction_idle_ms))
        };
        let evict = |idle_ms| {
            for log in logs {
                evict_idle(&self.context, log, idle_ms);
            }
        };
        evict(idle_ms);

        // A follower or a mirror can't refuse what other nodes have accepted.
        let is_far_above = || limit.used() / 2 >= limit.max();
        if is_far_above() {
            evict(options.producer_eviction_idle_ms);
        }
        if is_far_above() {
            let counts: Vec<u64> = logs.iter().map(|log| log.followed_producers()).collect();
            let excess = limit.used().saturating_sub(limit.max() / 4 * 7);
            let kept = counts.iter().sum::<u64>().saturating_sub(excess);
            let cap = cap_for_total(counts, kept.max(limit.max() / 2));
            for log in logs {
                evict_recent(
                    &self.context,
                    log,
                    usize::try_from(cap).unwrap_or(usize::MAX),
                );
            }
        }
    }
}

/// The highest count to which the largest of `counts` must be cut, so that their sum is at most `total`.
fn cap_for_total(mut counts: Vec<u64>, mut total: u64) -> u64 {
    counts.sort_unstable();
    for (count, remaining) in counts.iter().zip((1..=counts.len() as u64).rev()) {
        if *count > total / remaining {
            return total / remaining;
        }
        total -= count;
    }
    u64::MAX
}

/// Reduces the state of a log that was just opened, if the node holds too much. Snapshots may have
/// producers that were evicted since, and an earlier release had no limit. `log_count` is the number
/// of logs in the data directory.
pub(super) fn evict_after_recovery(
    context: &LogContext,
    log: &Log,
    log_count: usize,
    options: &LogManagerOptions,
) {
    let limit = context.producer_limit();
    if limit.is_near() {
        evict_idle(context, log, options.producer_eviction_idle_ms);
    }
    // Idle producers take three quarters of the limit at most, and a node with this limit had no more
    // than twice as many recent ones.
    if limit.used() / 3 >= limit.max() {
        evict_recent(context, log, (limit.max() / 2) as usize / log_count);
    }
    let max = context.max_evicted_batches();
    if context.evicted_batches().used() / 2 >= max {
        forget_evicted(log, max / log_count as u64);
    }
}

fn evict_idle(context: &LogContext, log: &Log, idle_ms: u64) {
    let evicted = (log.state()).evict_idle_producers(context.monotonic_ms(), idle_ms);
    LogCounters::add(&context.counters.producers_evicted, evicted);
}

/// Leaves a log that no client writes to with the `count` producers that wrote last.
fn evict_recent(context: &LogContext, log: &Log, count: usize) {
    let evicted = log.evict_followed_producers(count.max(1));
    LogCounters::add(&context.counters.producers_evicted, evicted);
}

/// Leaves a log with the `count` newest batches of its evicted producers.
fn forget_evicted(log: &Log, count: u64) {
    let batches = (log.state()).forget_evicted_beyond(usize::try_from(count).unwrap_or(usize::MAX));
    if batches > 0
        && let Some(line) = FORGOTTEN.line()
    {
        tracing::warn!(
            log = log.name(),
            batches,
            left_out = line.left_out(),
            "the replica has forgotten its oldest evicted producers, because it has too many, and will not \
             recognize their retries: reuse producers, or raise chronik.max.producer.states"
        );
    }
}
