//! Opens and closes the message WAL and the logs of each data directory.
//!
//! An error in the directory with the metadata ends the node. One in a further directory takes only
//! that directory offline.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::blocking;
use chronik_base::io::disk::Disk;
use chronik_base::io::disk::watched::{DiskMonitor, WatchedDisk};
use chronik_config::NodeConfig;
use chronik_core::log::{
    Assignments, DirStatus, LogDir, LogDirs, LogManager, LogManagerOptions, NodeLogState,
};
use chronik_core::metadata::Image;
use chronik_core::wal::{GroupCommitWal, OnFatal, WalError, WalOptions, WalRunMode};
use futures::future::join_all;
use tokio::sync::mpsc;

use super::tasks::TaskGroup;
use super::{DiskWatchdog, Io, NodeError, failed};
use crate::datadir::{DataDir, DataDirError, FurtherDir};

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
        round_threads: sizes.wal_round_threads,
        was_clean_shutdown: false,
    }
}

/// The open data directories of a node.
pub(super) struct Storage {
    pub(super) logs: Arc<LogDirs>,
    /// Of the further directories.
    pub(super) watchdogs: Vec<Arc<DiskWatchdog>>,
    metadata_disk: Arc<dyn Disk>,
    /// The further directories that could be opened.
    further: Vec<(Arc<LogDir>, DataDir)>,
    has_wal_threads: bool,
}

/// What all directories are opened with.
#[derive(Clone)]
pub(super) struct StorageOptions {
    io: Io,
    wal: WalOptions,
    logs: LogManagerOptions,
    stall_timeout: Duration,
    node: NodeLogState,
}

impl StorageOptions {
    /// Divides the limits of `wal` between `count` directories.
    pub(super) fn new(
        io: &Io,
        wal: WalOptions,
        logs: LogManagerOptions,
        count: usize,
        config: &NodeConfig,
    ) -> Self {
        Self {
            io: io.clone(),
            wal: WalOptions {
                queue_bytes: wal.queue_bytes.div_ceil(count),
                deferred_bytes: wal.deferred_bytes.div_ceil(count as u64),
                open_files: wal.open_files.div_ceil(count),
                ..wal
            },
            logs,
            stall_timeout: config.disk_stall_timeout,
            node: NodeLogState::default(),
        }
    }

    /// Opens all directories at once. Recovers those whose last shutdown was not clean. In the
    /// simulation, `fatal_errors` receives the reason if the WAL beside the metadata can no longer run.
    /// `tasks` get the watchdogs of the further directories.
    pub(super) async fn open(
        &self,
        dir: &DataDir,
        further: Vec<FurtherDir>,
        assignments: Assignments,
        fatal_errors: mpsc::Sender<String>,
        tasks: &mut TaskGroup,
    ) -> Result<Storage, NodeError> {
        // Without a handler a disk error ends the process at once.
        let has_wal_threads = matches!(self.io.wal_run_mode, WalRunMode::Threads);
        // If the channel is full, it already has a reason.
        let report = move |error: &WalError| drop(fatal_errors.try_send(error.to_string()));
        let on_fatal = (!has_wal_threads).then(|| Box::new(report) as OnFatal);
        let first = self.job(
            dir,
            self.io.disk.clone(),
            DirStatus::new(&self.node),
            on_fatal,
        );
        let mut watchdogs = Vec::new();
        let further = further.into_iter().map(|dir| {
            let (status, monitor) = (
                DirStatus::new(&self.node),
                DiskMonitor::new(self.io.clock.clone()),
            );
            let watchdog = DiskWatchdog::new(monitor.clone(), Some(status.clone()));
            watchdog.spawn(&self.io.clock, self.stall_timeout, tasks);
            watchdogs.push(watchdog);
            self.open_further(dir, status, monitor)
        });
        let further = join_all(further);
        let (first, further) = tokio::join!(biased; blocking(first), further);
        let (further, data_dirs): (Vec<_>, Vec<_>) = further.into_iter().unzip();
        let logs = LogDirs::new(
            std::iter::once(first?).chain(further).collect(),
            assignments,
        );
        let further = logs.dirs()[1..].iter().zip(data_dirs);
        let further = further
            .filter_map(|(dir, data_dir)| Some((dir.clone(), data_dir?)))
            .collect();
        Ok(Storage {
            logs,
            watchdogs,
            metadata_disk: self.io.disk.clone(),
            further,
            has_wal_threads,
        })
    }

    async fn open_further(
        &self,
        dir: FurtherDir,
        status: Arc<DirStatus>,
        monitor: Arc<DiskMonitor>,
    ) -> (LogDir, Option<DataDir>) {
        let FurtherDir { path, id, opened } = dir;
        let opening = async {
            let mut dir = opened.map_err(failed)?;
            dir.set_disk(Arc::new(WatchedDisk::new(dir.disk().clone(), monitor)));
            let (failing, failing_path) = (status.clone(), path.clone());
            let on_fatal = Box::new(move |error: &WalError| failing.fail(&failing_path, error));
            let mut options = self.clone();
            // An event loop that hangs in a commit could never be stopped.
            options.wal.inline_commit_time = Duration::ZERO;
            let open = options.job(&dir, dir.disk().clone(), status.clone(), Some(on_fatal));
            blocking(move || {
                dir.begin_use(options.wal.durability).map_err(failed)?;
                Ok((open()?, Some(dir)))
            })
            .await
        };
        let opened = tokio::select! {
            biased;
            opened = opening => opened,
            () = status.offline() => Err(failed(DataDirError::Stalled(path.clone()))),
        };
        opened.unwrap_or_else(|why: NodeError| {
            status.fail(&path, &why);
            (LogDir::failed(id, path, status), None)
        })
    }

    /// Returns the blocking work that opens a directory.
    fn job(
        &self,
        dir: &DataDir,
        disk: Arc<dyn Disk>,
        status: Arc<DirStatus>,
        on_fatal: Option<OnFatal>,
    ) -> impl FnOnce() -> Result<LogDir, NodeError> + use<> {
        let Self { io, wal, logs, .. } = self.clone();
        let (id, path) = (dir.identity().directory, dir.path().to_owned());
        let journal_dir = dir.wal_dir().join(crate::datadir::JOURNAL_DIR);
        let was_clean_shutdown = dir.clean_shutdown().is_some();
        let wal = WalOptions {
            was_clean_shutdown,
            ..wal
        };
        move || {
            let wal = match on_fatal {
                None => GroupCommitWal::open(disk.clone(), journal_dir, wal),
                Some(on_fatal) => GroupCommitWal::open_with(
                    disk.clone(),
                    journal_dir,
                    wal,
                    io.wal_run_mode,
                    on_fatal,
                ),
            };
            let (wal, absolute) = (wal.map_err(failed)?, absolute(&path)?);
            let logs =
                LogManager::open(disk, path, wal, io.clock, logs, was_clean_shutdown, status);
            LogDir::open(id, absolute, &logs.map_err(failed)?).map_err(failed)
        }
    }
}

/// Without a trailing slash, because Kafka's tools compare the paths as texts.
fn absolute(path: &Path) -> Result<PathBuf, NodeError> {
    let absolute = std::path::absolute(path).map_err(failed)?;
    Ok(absolute.components().collect())
}

impl Storage {
    /// The directories that could be opened, with their disks.
    pub(super) fn opened_dirs(&self) -> impl Iterator<Item = (&Arc<LogDir>, &Arc<dyn Disk>)> {
        let further = self
            .further
            .iter()
            .map(|(dir, data_dir)| (dir, data_dir.disk()));
        std::iter::once((&self.logs.dirs()[0], &self.metadata_disk)).chain(further)
    }

    /// The directories that have open logs.
    fn dirs_with_logs<'a>(
        &'a self,
        metadata_dir: &'a DataDir,
    ) -> impl Iterator<Item = (&'a Arc<LogDir>, &'a DataDir)> {
        let further = self.further.iter().map(|(dir, data_dir)| (dir, data_dir));
        let all = std::iter::once((&self.logs.dirs()[0], metadata_dir)).chain(further);
        all.filter(|(dir, _)| dir.logs().is_some())
    }

    /// Finds the directories that were last used before the node's last registration, although the
    /// node has had them since. They are old copies, such as restored snapshots of their volumes. To be
    /// called before the node registers again.
    pub(super) async fn distrust_old_copies(
        &self,
        metadata_dir: &DataDir,
        image: &Image,
    ) -> Result<(), NodeError> {
        let identity = metadata_dir.identity();
        let node = image.node(identity.node);
        let node = node.filter(|node| node.directory == identity.directory);
        for (dir, data_dir) in self.dirs_with_logs(metadata_dir) {
            let logs = Arc::clone(dir.logs().expect("it has logs"));
            let was_offline = || {
                let ids = logs.logs().into_iter().map(|it| it.id());
                let mut replicas = ids.filter_map(|id| image.partition(&id));
                replicas.any(|registration| registration.offline.contains(&identity.node))
            };
            let last_run = data_dir.last_run();
            let is_old = last_run
                .zip(node)
                .is_some_and(|(run, node)| run < node.epoch);
            if is_old && !was_offline() {
                tracing::error!(
                    data_dir = %dir.path().display(),
                    "the data directory is an old copy: the node has run since it was made. Its replicas don't lead before they are compared with the others"
                );
                blocking(move || logs.set_may_lack_end())
                    .await
                    .map_err(failed)?;
            }
            match data_dir.forget_last_run() {
                Err(error) if !std::ptr::eq(data_dir, metadata_dir) => {
                    dir.status().fail(dir.path(), &error);
                }
                forgotten => forgotten.map_err(failed)?,
            }
        }
        Ok(())
    }

    /// Sets aside the replicas that the metadata assigns to other nodes, which a start would otherwise delete.
    /// After a quorum recovery the metadata may lack their move to this node, which may have the last copy.
    pub(super) async fn set_aside_unassigned(
        &self,
        node: NodeId,
        image: Arc<Image>,
    ) -> Result<(), NodeError> {
        let logs = Arc::clone(&self.logs);
        let set_aside = move || {
            let mut replicas = logs.replicas();
            replicas
                .retain(|id| (image.partition(id)).is_some_and(|it| !it.replicas.contains(&node)));
            let why = "the recovered metadata assigns it to other nodes";
            replicas.iter().try_for_each(|id| logs.set_aside(id, why))
        };
        blocking(set_aside).await.map_err(failed)
    }

    /// [`DataDir::set_last_run`] of all directories.
    pub(super) fn set_last_run(&self, metadata_dir: &DataDir, epoch: BrokerEpoch) {
        for (_, data_dir) in self.dirs_with_logs(metadata_dir) {
            data_dir.set_last_run(epoch);
        }
    }

    /// [`DataDir::acked_may_be_lost`] of any further directory.
    pub(super) fn acked_may_be_lost(&self) -> bool {
        self.further.iter().any(|(_, dir)| dir.acked_may_be_lost())
    }

    /// [`DataDir::set_flushed`] of the further directories.
    pub(super) fn set_flushed(&mut self) {
        for (dir, data_dir) in &mut self.further {
            if let Err(error) = data_dir.set_flushed() {
                dir.status().fail(dir.path(), &error);
            }
        }
    }

    /// Writes everything to disk, so that the next start has nothing to recover. Returns the further
    /// directories, which are marked as shut down cleanly. One that is offline is left as after a crash.
    pub(super) async fn close(self, epoch: BrokerEpoch) -> Result<Vec<DataDir>, NodeError> {
        let further = self.further.into_iter().map(|(dir, data_dir)| async move {
            let closing = dir.clone();
            let closing = blocking(move || {
                closing.close().map_err(failed)?;
                data_dir.set_clean_shutdown(epoch).map_err(failed)?;
                Ok(data_dir)
            });
            let closed = tokio::select! {
                biased;
                closed = closing => closed,
                () = dir.status().offline() => Err(failed("it is offline")),
            };
            let closed = closed.inspect_err(|why: &NodeError| {
                tracing::warn!(data_dir = %dir.path().display(), %why, "a data directory was not shut down cleanly");
            });
            if closed.is_err() && self.has_wal_threads {
                // Dropping its WAL would wait for threads that may wait for the disk.
                std::mem::forget(dir);
            }
            closed.ok()
        });
        let first = self.logs.dirs()[0].clone();
        let (first, further) =
            tokio::join!(biased; blocking(move || first.close()), join_all(further));
        first.map_err(failed)?;
        Ok(further.into_iter().flatten().collect())
    }
}
