//! Opens, maintains and closes the message WAL and the logs of a node.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_base::io::disk::Disk;
use chronik_config::{NodeConfig, Settings};
use chronik_core::log::{LogManager, LogManagerOptions};
use chronik_core::metadata::Image;
use chronik_core::wal::{GroupCommitWal, WalError, WalOptions, WalRunMode};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::tasks::{TaskGroup, TaskResult};
use super::{Io, METADATA_PLANE_ENDED, NodeError, failed};
use crate::datadir::DataDir;

/// The directory of the journal, next to the directories of the topics.
pub const JOURNAL_DIR: &str = "__commit";
/// How often the log manager checks whether maintenance is due. Each kind of maintenance has its
/// own, longer interval.
const MAINTENANCE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Storage {
    pub(super) wal: Arc<GroupCommitWal>,
    pub(super) logs: Arc<LogManager>,
}

/// Opens the message WAL and the logs. Recovers them if the last shutdown was not clean. In the
/// simulation, `fatal_errors` receives the reason if the WAL can no longer run.
pub(super) async fn open(
    io: &Io,
    options: WalOptions,
    dir: &DataDir,
    settings: Arc<Settings>,
    log_options: LogManagerOptions,
    fatal_errors: mpsc::Sender<String>,
) -> Result<Storage, NodeError> {
    let (disk, clock, run_mode) = (io.disk.clone(), io.clock.clone(), io.wal_run_mode.clone());
    let journal_dir = dir.wal_dir().join(JOURNAL_DIR);
    let was_clean_shutdown = dir.clean_shutdown().is_some();
    blocking(move || {
        let wal = match run_mode {
            // After a disk error this ends the process at once.
            WalRunMode::Threads => GroupCommitWal::open(disk.clone(), journal_dir, options),
            WalRunMode::Task(_) => {
                // If the channel is full, it already has a reason.
                let on_fatal_error = Box::new(move |error: &WalError| {
                    drop(fatal_errors.try_send(error.to_string()));
                });
                GroupCommitWal::open_with(
                    disk.clone(),
                    journal_dir,
                    options,
                    run_mode,
                    on_fatal_error,
                )
            }
        };
        let wal = wal.map_err(failed)?;
        let data_dir = settings.config().data_dir.clone();
        let logs = LogManager::open(
            disk,
            data_dir,
            wal.clone(),
            clock,
            log_options,
            was_clean_shutdown,
        )
        .map_err(failed)?;
        Ok(Storage { wal, logs })
    })
    .await
}

/// Returns the options of the message WAL. `open_files` is the maximum number of log files that it
/// keeps open.
pub fn wal_options(config: &NodeConfig, open_files: usize) -> WalOptions {
    let sizes = config.pool_sizes();
    WalOptions {
        journal_file_bytes: 64 << 20,
        journal_files: 8,
        queue_bytes: sizes.wal_queue_bytes,
        direct_sync_bytes: 1 << 20,
        writeback_bytes: 1 << 20,
        deferred_bytes: sizes.wal_deferred_bytes as u64,
        reserve_bytes: 64 << 20,
        open_files,
        durability: config.durability,
        inline_commit_time: Duration::from_millis(1),
    }
}

/// Starts the background maintenance of the logs: retention, checkpoints and compaction. Changes of
/// the dynamic settings apply at once.
pub(super) fn spawn_maintenance(
    disk: &Arc<dyn Disk>,
    logs: &Arc<LogManager>,
    settings: &Arc<Settings>,
    images: watch::Receiver<Arc<Image>>,
    tasks: &mut TaskGroup,
) {
    tasks.spawn("apply the settings of the logs", |stop| {
        follow_settings(logs.clone(), settings.clone(), images, stop)
    });
    tasks.spawn("maintain the logs", |stop| {
        maintain(disk.clone(), logs.clone(), stop)
    });
    tasks.spawn("compact the logs", |stop| {
        compact(disk.clone(), logs.clone(), stop)
    });
}

/// Writes everything to disk, so that the next start has nothing to recover. Blocks.
pub(super) fn close(wal: &GroupCommitWal, logs: &LogManager) -> Result<(), NodeError> {
    wal.sync_all().map_err(failed)?;
    logs.close().map_err(failed)?;
    wal.shutdown().map_err(failed)
}

async fn follow_settings(
    logs: Arc<LogManager>,
    settings: Arc<Settings>,
    mut images: watch::Receiver<Arc<Image>>,
    stop: CancellationToken,
) -> TaskResult {
    loop {
        let image = images.borrow_and_update().clone();
        logs.set_options(settings.log_manager_options(&image));
        match stop.run_until_cancelled(images.changed()).await {
            None => return Ok(()),
            Some(changed) => changed.map_err(|_| METADATA_PLANE_ENDED)?,
        }
    }
}

/// Like `blocking`, but in the simulation it first waits for a disk that is slow or hangs.
async fn on_disk<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if let Some(delay) = disk.simulated_delay() {
        delay.await;
    }
    blocking(work).await
}

async fn maintain(
    disk: Arc<dyn Disk>,
    logs: Arc<LogManager>,
    stop: CancellationToken,
) -> TaskResult {
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(MAINTENANCE_CHECK_INTERVAL) => {}
        }
        let logs = logs.clone();
        on_disk(&*disk, move || logs.maintain()).await?;
    }
}

/// Looks for due compactions on one more thread each second, up to the limit. A thread that finds
/// none ends at once.
async fn compact(
    disk: Arc<dyn Disk>,
    logs: Arc<LogManager>,
    stop: CancellationToken,
) -> TaskResult {
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(outcome) = running.next() => outcome?,
            () = tokio::time::sleep(MAINTENANCE_CHECK_INTERVAL) => {
                if running.len() < logs.compaction_threads() {
                    let logs = logs.clone();
                    running.push(on_disk(&*disk, move || logs.compact_due()));
                }
            }
        }
    }
    while let Some(outcome) = running.next().await {
        outcome?;
    }
    Ok(())
}
