//! Keeps the producer state of a node's logs within `chronik.max.producer.states`. Leaders also
//! refuse new producers, which is up to the Produce API.

use std::sync::Arc;

use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::LogManager;
use crate::log::config::LogManagerOptions;
use crate::log::context::{LogContext, LogCounters};
use crate::log::partition_log::Log;

static RECENT_EVICTED: RateLimitedLog = RateLimitedLog::new("evictions of recent producers");

impl LogManager {
    /// While the limit is near, removes the producers that have been idle the longest. Each call halves
    /// the idle time from which they go, so that it needs one pass, and no memory.
    pub(super) fn evict_producers(&self, logs: &[Arc<Log>], options: &LogManagerOptions) {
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
}

fn evict_idle(context: &LogContext, log: &Log, idle_ms: u64) {
    let evicted = log.expire_producers(context.monotonic_ms() as u64, idle_ms);
    LogCounters::add(&context.counters.producers_evicted, evicted);
}

/// Leaves a log that no client writes to with the `count` producers that wrote last.
fn evict_recent(context: &LogContext, log: &Log, count: usize) {
    let evicted = log.evict_followed_producers(count.max(1));
    LogCounters::add(&context.counters.producers_evicted, evicted);
    if evicted > 0
        && let Some(line) = RECENT_EVICTED.line()
    {
        tracing::warn!(
            log = log.name(),
            evicted,
            left_out = line.left_out(),
            "the node holds twice chronik.max.producer.states, and has removed the oldest \
             producers of a replica: if they write to it next, it will not recognize their retries"
        );
    }
}
