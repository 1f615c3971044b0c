//! Runs the background work on the logs: retention, checkpoints and compaction. Each data directory has
//! its own tasks, so that none waits for another one's disk.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_base::io::disk::Disk;
use chronik_config::Settings;
use chronik_core::log::{LogDir, LogDirs};
use chronik_core::metadata::Image;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::METADATA_PLANE_ENDED;
use super::storage::Storage;
use super::tasks::{TaskGroup, TaskResult};

/// How often the log manager checks whether maintenance is due. Each kind of maintenance has its
/// own, longer interval.
const MAINTENANCE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the tasks. Changes of the dynamic settings apply at once.
pub(super) fn spawn(
    storage: &Storage,
    settings: &Arc<Settings>,
    images: watch::Receiver<Arc<Image>>,
    tasks: &mut TaskGroup,
) {
    tasks.spawn("apply the settings of the logs", |stop| {
        follow_settings(storage.logs.clone(), settings.clone(), images, stop)
    });
    for (dir, disk) in storage.opened_dirs() {
        tasks.spawn("maintain the logs", |stop| {
            let task = maintain(disk.clone(), dir.clone(), stop.clone());
            abandon_if_offline(task, dir.clone(), stop)
        });
        tasks.spawn("compact the logs", |stop| {
            let task = compact(disk.clone(), dir.clone(), stop.clone());
            abandon_if_offline(task, dir.clone(), stop)
        });
    }
}

/// A node that stops does not wait for the task of a directory that is offline.
async fn abandon_if_offline(
    task: impl Future<Output = TaskResult>,
    dir: Arc<LogDir>,
    stop: CancellationToken,
) -> TaskResult {
    let abandoned = async {
        stop.cancelled().await;
        dir.status().offline().await;
    };
    tokio::select! {
        biased;
        result = task => result,
        () = abandoned => Ok(()),
    }
}

async fn follow_settings(
    logs: Arc<LogDirs>,
    settings: Arc<Settings>,
    mut images: watch::Receiver<Arc<Image>>,
    stop: CancellationToken,
) -> TaskResult {
    loop {
        let image = images.borrow_and_update().clone();
        logs.set_options(&settings.log_manager_options(&image));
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

async fn maintain(disk: Arc<dyn Disk>, dir: Arc<LogDir>, stop: CancellationToken) -> TaskResult {
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(MAINTENANCE_CHECK_INTERVAL) => {}
        }
        let dir = dir.clone();
        on_disk(&*disk, move || dir.maintain()).await?;
    }
}

/// Looks for due compactions on one more thread each second, up to the limit. A thread that finds
/// none ends at once.
async fn compact(disk: Arc<dyn Disk>, dir: Arc<LogDir>, stop: CancellationToken) -> TaskResult {
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(outcome) = running.next() => outcome?,
            () = tokio::time::sleep(MAINTENANCE_CHECK_INTERVAL) => {
                if running.len() < dir.logs().map_or(0, |logs| logs.compaction_threads()) {
                    let dir = dir.clone();
                    running.push(on_disk(&*disk, move || dir.compact_due()));
                }
            }
        }
    }
    while let Some(outcome) = running.next().await {
        outcome?;
    }
    Ok(())
}
