//! Notices that the disk no longer answers. It looks only at the age of the running operations, and
//! never touches the disk itself.
//!
//! The heartbeats report the state of the disk with the metadata, and the controller fences a stalled node if others
//! can take over. Each further data directory has its own watchdog, which only takes that directory offline until
//! its disk has recovered.

mod health;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_base::io::clock::Clock;
use chronik_base::io::disk::sync_times::SyncTimes;
use chronik_base::io::disk::watched::{DiskMonitor, RunningOperation};
use chronik_core::log::{DirState, DirStatus};
use chronik_core::metadata::DiskState;
use parking_lot::Mutex;

use self::health::DiskHealth;
use super::tasks::TaskGroup;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a continuing stall is logged again.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The state of a disk of this node.
pub struct DiskWatchdog {
    monitor: Arc<DiskMonitor>,
    /// `None` for the disk with the metadata.
    further_dir: Option<Arc<DirStatus>>,
    state: Mutex<DiskState>,
    stalls: AtomicU64,
}

impl DiskWatchdog {
    pub(super) fn new(monitor: Arc<DiskMonitor>, further_dir: Option<Arc<DirStatus>>) -> Arc<Self> {
        Arc::new(Self {
            monitor,
            further_dir,
            state: Mutex::default(),
            stalls: AtomicU64::new(0),
        })
    }

    pub fn state(&self) -> DiskState {
        *self.state.lock()
    }

    pub fn oldest_operation(&self) -> Option<RunningOperation> {
        self.monitor.oldest_operation()
    }

    /// How often the disk has stalled since the start.
    pub fn stalls(&self) -> u64 {
        self.stalls.load(Ordering::Relaxed)
    }

    pub(super) fn sync_times(&self) -> Option<SyncTimes> {
        self.monitor.sync_times()
    }

    /// Describes the stall, if there is one.
    pub(super) fn stall(&self) -> Option<String> {
        (self.state() == DiskState::Stalled).then(|| match self.oldest_operation() {
            Some(RunningOperation { kind, age, .. }) => format!(
                "the disk has stalled: an operation ({kind}) has been waiting for {} s",
                age.as_secs()
            ),
            // The operation has just ended, and the state follows at the next check.
            None => "the disk is recovering from a stall".to_owned(),
        })
    }

    /// Returns the state before.
    pub(super) fn set_state(&self, state: DiskState) -> DiskState {
        std::mem::replace(&mut self.state.lock(), state)
    }

    /// Starts the task that keeps the state up to date.
    pub(super) fn spawn(
        self: &Arc<Self>,
        clock: &Arc<dyn Clock>,
        timeout: Duration,
        tasks: &mut TaskGroup,
    ) {
        let (disk, clock) = (self.clone(), clock.clone());
        tasks.spawn("watch the disk", |stop| async move {
            stop.run_until_cancelled(disk.run(&*clock, timeout)).await;
            Ok(())
        });
    }

    /// Keeps the state up to date. Never returns.
    pub(super) async fn run(&self, clock: &dyn Clock, timeout: Duration) {
        let mut health = DiskHealth::new(timeout, clock.monotonic());
        let mut logged_at = Duration::ZERO;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let (now, oldest) = (clock.monotonic(), self.oldest_operation());
            let (age, without_progress) = oldest
                .as_ref()
                .map_or_default(|it| (it.age, it.without_progress));
            let state = health.check(now, age, without_progress);
            let is_new = self.set_state(state) != state;
            match (state, oldest) {
                (DiskState::Stalled, Some(oldest)) if is_new || now >= logged_at + LOG_INTERVAL => {
                    self.stalls.fetch_add(u64::from(is_new), Ordering::Relaxed);
                    logged_at = now;
                    tracing::error!(
                        operation = oldest.kind,
                        path = %oldest.path.display(),
                        seconds = oldest.age.as_secs(),
                        "the disk has stalled: an operation has taken longer than chronik.disk.stall.timeout.ms"
                    );
                }
                (DiskState::Recovering, _) if is_new => tracing::info!(
                    recovery_ms = health.recovery_time().as_millis() as u64,
                    "the disk answers again"
                ),
                _ => {}
            }
            match &self.further_dir {
                None => {}
                Some(dir) if state.keeps_fenced() => _ = dir.set(DirState::Stalled),
                Some(dir) => _ = dir.set(DirState::Online),
            }
        }
    }
}
