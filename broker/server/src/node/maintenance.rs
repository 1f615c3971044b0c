//! Runs the background work on the logs: retention, checkpoints, compaction and scrubbing. Each data directory has
//! its own tasks, so that none waits for another one's disk.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_base::io::disk::Disk;
use chronik_config::Settings;
use chronik_core::log::{LogDir, LogDirs, LogError, Scrubber};
use chronik_core::metadata::{Image, MetadataPlane as _};
use chronik_core::raft::{FileCheck, RaftNode};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::METADATA_PLANE_ENDED;
use super::storage::Storage;
use super::tasks::{TaskGroup, TaskResult};

/// How often the log manager checks whether maintenance is due. Each kind of maintenance has its
/// own, longer interval.
const MAINTENANCE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What the scrubber reads at a time. A write may have to wait for that.
const SCRUB_STEP_BYTES: u64 = 256 << 10;
/// How often the position of a running pass is saved.
const SCRUB_SAVE_INTERVAL: Duration = Duration::from_mins(1);
/// The metadata is small, and a node cannot start without it.
const MAX_METADATA_SCRUB_INTERVAL: Duration = Duration::from_hours(1);

/// Starts the tasks. Changes of the dynamic settings apply at once.
pub(super) fn spawn(
    storage: &Storage,
    settings: &Arc<Settings>,
    raft: &Arc<RaftNode>,
    tasks: &mut TaskGroup,
) {
    tasks.spawn("apply the settings of the logs", |stop| {
        follow_settings(
            storage.logs.clone(),
            settings.clone(),
            raft.subscribe(),
            stop,
        )
    });
    let config = settings.config();
    if config.scrub_bytes_per_second > 0 {
        let interval = config.scrub_interval.min(MAX_METADATA_SCRUB_INTERVAL);
        tasks.spawn("scrub the metadata", |stop| {
            scrub_metadata(raft.clone(), interval, stop)
        });
    }
    for (dir, disk) in storage.opened_dirs() {
        tasks.spawn("maintain the logs", |stop| {
            let task = maintain(disk.clone(), dir.clone(), stop.clone());
            abandon_if_offline(task, dir.clone(), stop)
        });
        if config.scrub_bytes_per_second > 0 {
            let pace = (config.scrub_interval, config.scrub_bytes_per_second);
            tasks.spawn("scrub the logs", |stop| {
                let task = scrub(disk.clone(), dir.clone(), pace, stop.clone());
                abandon_if_offline(task, dir.clone(), stop)
            });
        }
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

/// Begins a pass over the directory's logs after each `interval`. An error only skips a log: the node
/// works without scrubbing.
async fn scrub(
    disk: Arc<dyn Disk>,
    dir: Arc<LogDir>,
    (interval, bytes_per_second): (Duration, u64),
    stop: CancellationToken,
) -> TaskResult {
    let logs = dir.logs().expect("the directory was opened").clone();
    let warn = |error: LogError| {
        tracing::warn!(data_dir = %dir.path().display(), %error, "a step of scrubbing has failed");
    };
    let (mut scrubber, failure) = on_disk(&*disk, move || match Scrubber::resume(logs.clone()) {
        Ok(scrubber) => (scrubber, None),
        Err(error) => (Scrubber::new(logs), Some(error)),
    })
    .await;
    if let Some(error) = failure {
        warn(error);
    }
    let (mut pause, mut saved_at) = (MAINTENANCE_CHECK_INTERVAL, Instant::now());
    while (stop.run_until_cancelled(tokio::time::sleep(pause)).await).is_some() {
        pause = MAINTENANCE_CHECK_INTERVAL;
        if dir.status().is_offline() {
            continue;
        }
        if !scrubber.is_running() {
            if !scrubber.is_due(interval.as_millis() as u64) {
                continue;
            }
            scrubber.begin_pass();
        }
        let must_save = saved_at.elapsed() >= SCRUB_SAVE_INTERVAL;
        if must_save {
            saved_at = Instant::now();
        }
        let scrubbed;
        (scrubber, scrubbed) = on_disk(&*disk, move || {
            let scrubbed = scrubber.step(SCRUB_STEP_BYTES).and_then(|bytes| {
                if must_save || !scrubber.is_running() {
                    scrubber.save()?;
                }
                Ok(bytes)
            });
            (scrubber, scrubbed)
        })
        .await;
        match scrubbed {
            Ok(bytes) => pause = Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64),
            Err(error) => warn(error),
        }
    }
    if scrubber.is_running() {
        on_disk(&*disk, move || scrubber.save())
            .await
            .unwrap_or_else(warn);
    }
    Ok(())
}

/// The start has checked the files, so the first pass waits too.
async fn scrub_metadata(
    raft: Arc<RaftNode>,
    interval: Duration,
    stop: CancellationToken,
) -> TaskResult {
    let passes = async {
        loop {
            tokio::time::sleep(interval.max(MAINTENANCE_CHECK_INTERVAL)).await;
            match raft.verify_files().await {
                None => break,
                Some(FileCheck::Intact | FileCheck::Repaired(_)) => {}
                Some(FileCheck::Unfinished(error)) => {
                    tracing::info!(%error, "the files of the metadata are checked again later");
                }
            }
        }
    };
    stop.run_until_cancelled(passes).await;
    Ok(())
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
