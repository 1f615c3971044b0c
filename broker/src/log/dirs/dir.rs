//! One data directory: its logs if it could be opened, its free space, and how its errors are handled.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use chronik_base::io::rate_limited_log::RateLimitedLog;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::log::dir_status::DirStatus;
use crate::log::error::LogError;
use crate::log::manager::LogManager;
use crate::wal::WalError;

/// How often a thread that waits for a directory checks whether it has gone offline.
const OFFLINE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

static UNKNOWN_SPACE: RateLimitedLog = RateLimitedLog::new("failed reads of the free space");

/// The size of a directory's file system, and how much of it is free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

/// A data directory.
pub struct LogDir {
    /// `None` if it can't be read, and the node never used its path.
    pub(super) id: Option<Uuid>,
    path: PathBuf,
    status: Arc<DirStatus>,
    logs: Option<Arc<LogManager>>,
    space: Mutex<Option<DiskSpace>>,
    pub(super) has_metadata: bool,
}

impl LogDir {
    /// A directory whose logs were opened. `path` is absolute. Blocks.
    pub fn open(id: Uuid, path: PathBuf, logs: &Arc<LogManager>) -> Result<Self, LogError> {
        let dir = Self {
            id: Some(id),
            path,
            status: Arc::clone(&logs.context().status),
            logs: Some(Arc::clone(logs)),
            space: Mutex::default(),
            has_metadata: false,
        };
        dir.measure_space(logs)?;
        Ok(dir)
    }

    /// A directory that could not be opened. `status` has the reason.
    pub fn failed(id: Option<Uuid>, path: PathBuf, status: Arc<DirStatus>) -> Self {
        assert!(
            status.has_failed(),
            "a directory without logs is never used"
        );
        Self {
            id,
            path,
            status,
            logs: None,
            space: Mutex::default(),
            has_metadata: false,
        }
    }

    /// The absolute path, by which clients know the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn status(&self) -> &Arc<DirStatus> {
        &self.status
    }

    /// `None` if the directory could not be opened.
    pub fn logs(&self) -> Option<&Arc<LogManager>> {
        self.logs.as_ref()
    }

    /// The space at the last maintenance. `None` if it is not known. Never waits for the disk.
    pub fn space(&self) -> Option<DiskSpace> {
        self.space.lock().filter(|_| !self.status.is_offline())
    }

    /// Whether the directory is online, but refuses appends for lack of space.
    pub fn is_full(&self) -> bool {
        self.online_logs().is_ok_and(|logs| logs.wal().was_full())
    }

    /// [`LogManager::maintain`], unless the directory is offline. Blocks.
    pub fn maintain(&self) -> Result<(), LogError> {
        let Ok(logs) = self.online_logs() else {
            return Ok(());
        };
        let maintained = logs.maintain().and_then(|()| self.measure_space(logs));
        maintained.or_else(|error| self.fail(error))
    }

    /// [`LogManager::compact_due`], unless the directory is offline. Blocks.
    pub fn compact_due(&self) -> Result<(), LogError> {
        let compacted = self.online_logs().map_or(Ok(()), |logs| logs.compact_due());
        compacted.or_else(|error| self.fail(error))
    }

    /// Writes everything to disk, so that the next start has nothing to recover. Blocks.
    pub fn close(&self) -> Result<(), LogError> {
        let logs = self.online_logs()?;
        logs.wal().sync_all()?;
        logs.close()?;
        Ok(logs.wal().shutdown()?)
    }

    /// This is also what notices that an idle directory is gone.
    fn measure_space(&self, logs: &LogManager) -> Result<(), LogError> {
        let (disk, path) = (&logs.context().disk, &self.path);
        let space = disk.total_bytes(path).and_then(|total_bytes| {
            Ok(DiskSpace {
                total_bytes,
                free_bytes: disk.free_bytes(path)?,
            })
        });
        *self.space.lock() = space.as_ref().ok().copied();
        match space {
            // Not worth ending the node. The WAL does that if it needs the answer.
            Err(error) if self.has_metadata => {
                if let Some(line) = UNKNOWN_SPACE.line() {
                    tracing::warn!(path = %path.display(), %error, left_out = line.left_out(), "can't read the free space");
                }
                Ok(())
            }
            other => other
                .map(drop)
                .map_err(LogError::io("reading the free space of", path)),
        }
    }

    pub(super) fn online_logs(&self) -> Result<&Arc<LogManager>, LogError> {
        let logs = self.logs.as_ref().filter(|_| !self.status.is_offline());
        logs.ok_or_else(|| self.offline_error())
    }

    pub(super) fn offline_error(&self) -> LogError {
        LogError::DirOffline(self.path.clone())
    }

    /// Takes the directory offline because of an error. Returns the error if it must end the node.
    fn fail(&self, error: LogError) -> Result<(), LogError> {
        if self.has_metadata {
            return Err(error);
        }
        self.status.fail(&self.path, &error);
        if let Some(logs) = &self.logs {
            logs.stop_background();
            logs.wal().fail(&WalError::Ended);
        }
        Ok(())
    }

    /// Runs work for a caller that serves the other directories too. It waits only while this one is
    /// online; the work may end later. An error that would end a node with one directory takes this
    /// one offline.
    pub(super) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LogManager) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        let logs = self.online_logs()?;
        let outcome = if self.has_metadata || chronik_base::io::threads(2) == 1 {
            work(logs)
        } else {
            self.run_on_thread(Arc::clone(logs), work)
        };
        match outcome {
            Err(error) if !error.is_retriable() => {
                self.fail(error)?;
                Err(self.offline_error())
            }
            outcome => outcome,
        }
    }

    fn run_on_thread<T: Send + 'static>(
        &self,
        logs: Arc<LogManager>,
        work: impl FnOnce(&LogManager) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        let (sender, outcome) = mpsc::sync_channel(1);
        let thread = std::thread::Builder::new().name("log-dir".to_owned());
        // Sending fails if the caller no longer waits.
        let started = thread.spawn(move || drop(sender.send(work(&logs))));
        started.map_err(LogError::io("starting a thread for", &self.path))?;
        loop {
            match outcome.recv_timeout(OFFLINE_CHECK_INTERVAL) {
                Ok(outcome) => return outcome,
                Err(RecvTimeoutError::Timeout) => drop(self.online_logs()?),
                Err(RecvTimeoutError::Disconnected) => {
                    panic!("the work on a data directory panicked")
                }
            }
        }
    }
}
