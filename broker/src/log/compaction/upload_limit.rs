//! Compaction of a topic that is backed up stays below the remote end. Otherwise a tombstone could
//! vanish before its upload, and a restore would bring its key back.
//!
//! It does not wait for ever, because an outage of the store must not fill the disks, or make the
//! coordinators take long to load their topics. If it then purges above the remote end, the purged
//! end shows that, and the next upload replaces the whole remote log.

use chronik_base::ids::Offset;
use chronik_base::io::rate_limited_log::RateLimitedLog;

use crate::log::partition_log::Log;
use crate::log::state::MaintenanceState;
#[cfg(any(test, feature = "testing"))]
use crate::planted_bugs::{PlantedBug, is_planted};

/// Limits the log lines about compactions that no longer wait.
static OVERDUE: RateLimitedLog = RateLimitedLog::new("compactions above the remote end");

/// The offset from which compaction has to wait for an upload; `None` if it need not.
pub(super) fn upload_limit(log: &Log, maintenance: &mut MaintenanceState) -> Option<Offset> {
    #[cfg(any(test, feature = "testing"))]
    if is_planted(PlantedBug::CompactionAboveRemoteEnd) {
        return None;
    }
    let awaited = maintenance.awaited_upload.take();
    let policy = log.context().remote_policy();
    if !(policy.is_backed_up)(log.topic()) || log.config().tiering.is_copy_disabled {
        return None;
    }
    let (limit, sealed_end) = {
        let state = log.state();
        (state.upload_start(), state.active().base())
    };
    if limit >= sealed_end {
        return Some(limit);
    }
    let now_ms = log.context().monotonic_ms();
    let unmoved = awaited.filter(|(end, _)| *end == limit);
    let since_ms = unmoved.map_or(now_ms, |(_, since_ms)| since_ms);
    maintenance.awaited_upload = Some((limit, since_ms));
    if now_ms.abs_diff(since_ms) < policy.max_compaction_delay_ms {
        return Some(limit);
    }
    if let Some(line) = OVERDUE.line() {
        tracing::warn!(log = %log.name(), remote_end = %limit, left_out = line.left_out(), "compaction no longer waits for the upload of its records");
    }
    None
}
