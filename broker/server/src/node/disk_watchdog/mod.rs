//! Notices that the disk no longer answers. It looks only at the age of the running operations, and
//! never touches the disk itself.
//!
//! The heartbeats report the state, and the controller fences a stalled node if others can take over.
//! Such a node can't write its Raft log, so it never learns the new leaders, and would go on telling
//! clients the old ones. So it *withdraws*: it serves no clients until its disk has recovered.
//!
//! That is for the disk with the metadata. Each further data directory has its own watchdog, which
//! only takes that directory offline until its disk has recovered.

mod health;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chronik_base::io::clock::Clock;
use chronik_base::io::disk::watched::{DiskMonitor, RunningOperation};
use chronik_core::log::{DirState, DirStatus};
use chronik_core::metadata::DiskState;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::health::DiskHealth;
use super::tasks::TaskGroup;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a continuing stall is logged again.
const LOG_INTERVAL: Duration = Duration::from_mins(1);
const RECOVERING: &str = "the disk is recovering from a stall";

/// The state of a disk of this node.
pub struct DiskWatchdog {
    monitor: Arc<DiskMonitor>,
    /// `None` for the disk with the metadata.
    further_dir: Option<Arc<DirStatus>>,
    state: Mutex<DiskState>,
    /// According to the controller. The image may be outdated.
    is_fenced: AtomicBool,
    withdrawn: watch::Sender<bool>,
    stalls: AtomicU64,
}

impl DiskWatchdog {
    pub(super) fn new(monitor: Arc<DiskMonitor>, further_dir: Option<Arc<DirStatus>>) -> Arc<Self> {
        Arc::new(Self {
            monitor,
            further_dir,
            state: Mutex::default(),
            is_fenced: AtomicBool::new(false),
            withdrawn: watch::Sender::new(false),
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

    /// True while the node must not serve clients.
    pub fn withdrawn(&self) -> watch::Receiver<bool> {
        self.withdrawn.subscribe()
    }

    /// Why the disk keeps the node from its work, if it does.
    pub fn problem(&self) -> Option<String> {
        match (self.state(), self.oldest_operation()) {
            (DiskState::Stalled, Some(RunningOperation { kind, age, .. })) => Some(format!(
                "the disk has stalled: an operation ({kind}) has been waiting for {} s",
                age.as_secs()
            )),
            // The operation has just ended, and the state follows at the next check.
            (DiskState::Stalled, None) => Some(RECOVERING.to_owned()),
            _ => (*self.withdrawn.borrow()).then(|| RECOVERING.to_owned()),
        }
    }

    pub(super) fn set_fenced(&self, is_fenced: bool) {
        self.is_fenced.store(is_fenced, Ordering::Relaxed);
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
                .map(|it| (it.age, it.without_progress))
                .unwrap_or_default();
            let state = health.check(now, age, without_progress);
            let before = std::mem::replace(&mut *self.state.lock(), state);
            let is_new = state != before;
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
                None => self.update_withdrawal(state),
                Some(dir) if state.keeps_fenced() => _ = dir.set(DirState::Stalled),
                Some(dir) => _ = dir.set(DirState::Online),
            }
        }
    }

    fn update_withdrawal(&self, state: DiskState) {
        let was_withdrawn = *self.withdrawn.borrow();
        let is_withdrawn = if was_withdrawn {
            state.keeps_fenced()
        } else {
            state == DiskState::Stalled && self.is_fenced.load(Ordering::Relaxed)
        };
        if is_withdrawn == was_withdrawn {
            return;
        }
        self.withdrawn.send_replace(is_withdrawn);
        if is_withdrawn {
            tracing::warn!(
                "closing all client connections until the disk has recovered, so that clients go to the other nodes"
            );
        } else {
            tracing::info!("the disk has recovered: accepting clients again");
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::clock::SystemClock;

    use super::*;

    #[test]
    fn a_node_is_not_ready_while_it_is_stalled_or_withdrawn() {
        use DiskState::{Recovering, Slow, Stalled, Working};
        let watchdog = DiskWatchdog::new(DiskMonitor::new(Arc::new(SystemClock::start())), None);
        for (state, is_fenced, is_withdrawn, is_ready) in [
            (Slow, true, false, true),
            (Stalled, false, false, false),
            (Recovering, false, false, true),
            (Stalled, true, true, false),
            (Recovering, false, true, false),
            (Working, true, false, true),
        ] {
            *watchdog.state.lock() = state;
            watchdog.set_fenced(is_fenced);
            watchdog.update_withdrawal(state);
            assert_eq!(
                (*watchdog.withdrawn.borrow(), watchdog.problem().is_none()),
                (is_withdrawn, is_ready),
                "{state:?}, fenced: {is_fenced}"
            );
        }
    }
}
