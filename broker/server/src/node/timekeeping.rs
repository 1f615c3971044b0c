//! Gives a node its clock, and keeps the time that it knows for the next start.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_base::io::clock::Clock as _;
use tokio::time::sleep;

use super::Io;
use super::tasks::TaskGroup;
use crate::clock::NodeClock;
use crate::datadir::DataDir;
use crate::datadir::known_time::KnownTimeFile;

const SAVE_INTERVAL: Duration = Duration::from_mins(10);
/// How often a node that does not know the time checks whether it has one to save.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);

/// Replaces the system's clock in `io` with the node's.
pub(super) fn guard_clock(io: &mut Io, dir: &DataDir) -> Arc<NodeClock> {
    let clock = NodeClock::new(io.clock.clone(), KnownTimeFile::of(dir).read());
    io.clock = clock.clone();
    clock
}

/// A failure is only logged: the node must also run with a full disk.
pub(super) fn save_known_time(clock: Arc<NodeClock>, dir: &DataDir, tasks: &mut TaskGroup) {
    let (file, disk) = (KnownTimeFile::of(dir), dir.disk().clone());
    let saves = async move {
        loop {
            let Some(time_ms) = clock.expiry_ms() else {
                sleep(WAIT_INTERVAL).await;
                continue;
            };
            if let Some(delay) = disk.simulated_delay() {
                delay.await;
            }
            let file = file.clone();
            if let Err(error) = blocking(move || file.write(time_ms)).await {
                tracing::warn!(%error, "the next start may take the time since the last save for a jump of the clock");
            }
            sleep(SAVE_INTERVAL).await;
        }
    };
    tasks.spawn("save the known time", |stop| async move {
        stop.run_until_cancelled(saves).await;
        Ok(())
    });
}
