//! The data directory: its identity, its lock, and whether its last use ended with a clean shutdown.
//!
//! `node.json` contains the identity: a directory id that is created with the directory, the node and
//! the cluster to which the directory belongs, and whether the node has been part of a cluster. The
//! directory is refused if it belongs to another node or cluster, has the format of a newer version,
//! or is in use.
//!
//! A node may have several data directories (`list`). One has the metadata. The *further* ones have
//! only logs, and their `node.json` names that one.

mod clean_shutdown;
mod files;
mod identity;
pub mod known_time;
mod list;
mod quorum_recovery;
#[cfg(test)]
mod tests;
mod verify;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::disk::{Disk, create_dir_durably};
use chronik_core::wal::Durability;
use rustix::io::Errno;
use uuid::Uuid;

use self::clean_shutdown::{CLEAN_SHUTDOWN_FILE, LAST_RUN_FILE};
use self::files::{is_empty, replace};
pub use self::identity::{DataDirIdentity, FORMAT_VERSION, raise_format};
use self::identity::{
    IDENTITY_FILE, StoredIdentity, check_identity, new_identity, read_identity, repair_identity,
    write_identity,
};
pub use self::list::{DataDirs, DataDirsOptions, FurtherDir};
pub use self::quorum_recovery::{QuorumRecoveryError, RecoveryPlan};
pub use self::verify::{verify, verify_node_files};

const LOCK_FILE: &str = ".lock";
/// This file exists while acknowledged records may not be on disk.
const UNFLUSHED_FILE: &str = "unflushed";
/// This file exists if the node found its cluster by the quorum variables of Kafka's images.
const QUORUM_MARK_FILE: &str = "kafka-quorum";
/// This file has a line with the cluster id for each restore that found its prefix in use.
const REFUSED_RESTORES_FILE: &str = "refused-restores";
/// Apache Kafka writes this file into each of its data directories.
pub(crate) const KAFKA_IDENTITY_FILE: &str = "meta.properties";
const WAL_DIR: &str = "wal";
/// Name of the metadata log's directory, which is among those of the topics.
pub const META: &str = "__meta";
/// The directory of the journal, next to the directories of the topics.
pub const JOURNAL_DIR: &str = "__commit";

/// Why a data directory can't be used. Each message is one line with the path of the directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error("the data directory {0} does not exist")]
    NotFound(PathBuf),
    #[error("the data directory {0} is in use by another process")]
    InUse(PathBuf),
    #[error(
        "the data directory {path} has format {found}, written by a newer version; this one reads up to {FORMAT_VERSION}"
    )]
    NewerFormat { path: PathBuf, found: u32 },
    #[error("the data directory {path} belongs to node {found}, not to node {given}")]
    OtherNode {
        path: PathBuf,
        found: NodeId,
        given: NodeId,
    },
    #[error("the data directory {path} belongs to cluster {found}, not to cluster {given}")]
    OtherCluster {
        path: PathBuf,
        found: String,
        given: String,
    },
    /// The directory contains data, but `node.json` is missing.
    #[error(
        "the data directory {0} holds data but no node.json: the file was lost, or this is not a data directory"
    )]
    NoIdentity(PathBuf),
    #[error(
        "the data directory {0} holds data of Apache Kafka, which Chronik cannot read and leaves as it is: name an empty \
         directory in log.dirs, or with --data-dir"
    )]
    OfKafka(PathBuf),
    /// The node was part of a cluster, but the directory contains neither metadata nor logs.
    #[error(
        "the data directory {0} holds no metadata, but its node was part of a cluster: the data was lost or is not mounted"
    )]
    NoMetadata(PathBuf),
    #[error(
        "the data directories {0} and {1} are the same, or one is inside the other: give each a directory of its own"
    )]
    Overlap(PathBuf, PathBuf),
    #[error(
        "the data directories {0} and {1} have the same id: one is a copy of the other, or the same disk is mounted twice"
    )]
    Duplicate(PathBuf, PathBuf),
    #[error(
        "the data directories {0} and {1} both hold the metadata of a node: remove the one that is not this node's from log.dirs"
    )]
    TwoWithMetadata(PathBuf, PathBuf),
    #[error(
        "the data directory {0} has only partitions, and the directory with its node's metadata is not in log.dirs or not \
         mounted; if that disk is lost, a node of a cluster can start with an empty directory as the first of log.dirs"
    )]
    OnlyPartitions(PathBuf),
    #[error(
        "the data directory {0} does not exist: its disk is not mounted, or was replaced and needs an empty directory"
    )]
    Missing(PathBuf),
    #[error(
        "the data directory {first} does not exist, and {further} belongs to a node that had its metadata elsewhere: mount \
         that disk; only if it is lost, create the empty directory {first}"
    )]
    MissingFirst { first: PathBuf, further: PathBuf },
    #[error("the data directory {0} does not answer within chronik.disk.stall.timeout.ms")]
    Stalled(PathBuf),
    /// The file that says which directory has which replica can't be read.
    #[error(transparent)]
    Assignments(#[from] chronik_core::log::LogError),
    /// A file in the directory is damaged.
    #[error("{path} is damaged: {what}")]
    Damaged { path: PathBuf, what: String },
    #[error("{action} {path}: {source}")]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl DataDirError {
    /// Whether a file is not what was written, or the disk can't read it.
    fn is_damage(&self) -> bool {
        match self {
            Self::Io { source, .. } => Errno::from_io_error(source) == Some(Errno::IO),
            other => matches!(other, Self::Damaged { .. }),
        }
    }
}

fn io_error<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> DataDirError + 'a {
    move |source| DataDirError::Io {
        action,
        path: path.to_owned(),
        source,
    }
}

/// What a directory shows of its node without being opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundNode {
    /// Whether it has any log. A node that still waits for its cluster has none.
    pub has_data: bool,
    /// See [`DataDir::set_quorum_mark`].
    pub has_quorum_mark: bool,
}

/// Returns `None` if no node has used the directory. Changes nothing.
pub fn find_node(disk: &dyn Disk, path: &Path) -> Result<Option<FoundNode>, DataDirError> {
    let has = |name| {
        disk.exists(&path.join(name))
            .map_err(io_error("look in", path))
    };
    let found = FoundNode {
        has_data: !is_empty(disk, &path.join(WAL_DIR))?,
        has_quorum_mark: has(QUORUM_MARK_FILE)?,
    };
    Ok((found.has_data || has(IDENTITY_FILE)?).then_some(found))
}

/// An open data directory. It is locked against other processes until this is dropped.
pub struct DataDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    identity: DataDirIdentity,
    formed: bool,
    /// In a further directory, the id of the one with the metadata.
    metadata_directory: Option<Uuid>,
    clean_shutdown: Option<BrokerEpoch>,
    identity_state: IdentityState,
    /// Whether an earlier run may have left acknowledged records unflushed: the `unflushed` file was
    /// there when this run began.
    unflushed: bool,
    _lock: Box<dyn Send + Sync>,
}

/// Whether the directory has an identity on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IdentityState {
    /// `node.json` is up to date.
    Written,
    /// `node.json` does not exist, or its node was never part of a cluster. Then it must be written
    /// again.
    Unwritten,
    /// This start has created the directory, and not written `node.json` yet.
    NewFolder,
}

impl DataDir {
    /// Opens the directory, and creates it if it does not exist. Checks `cluster_id` if the
    /// directory has one already. If neither exists, creates a new one. `new_uuid` returns random
    /// UUIDs.
    ///
    /// Changes no existing file. So if the start fails before `begin_use`, the mark of a clean
    /// shutdown stays, and a new directory is removed again.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        node: NodeId,
        cluster_id: Option<&str>,
        new_uuid: impl FnMut() -> Uuid,
    ) -> Result<Self, DataDirError> {
        let (lock, unwritten) = create_and_lock(disk.as_ref(), path)?;
        let (identity, formed, identity_state) = match read_identity(disk.as_ref(), path)? {
            Some(found) if found.metadata_directory.is_some() => {
                return Err(DataDirError::OnlyPartitions(path.to_owned()));
            }
            // The node was never part of a cluster, so its ids may change: the ones before may have
            // been a mistake.
            Some(StoredIdentity {
                identity: found,
                formed: false,
                ..
            }) if is_empty(disk.as_ref(), &path.join(WAL_DIR))? => {
                let cluster_id = cluster_id.map_or(found.cluster_id, str::to_owned);
                (
                    DataDirIdentity {
                        cluster_id,
                        node,
                        directory: found.directory,
                    },
                    false,
                    IdentityState::Unwritten,
                )
            }
            Some(StoredIdentity {
                identity, formed, ..
            }) => {
                check_identity(path, &identity, node, cluster_id)?;
                (identity, formed, IdentityState::Written)
            }
            None => {
                let identity = new_identity(disk.as_ref(), path, node, cluster_id, new_uuid)?;
                (identity, false, unwritten)
            }
        };
        let stored = StoredIdentity {
            identity,
            formed,
            metadata_directory: None,
        };
        let dir = Self::locked(disk, path, stored, identity_state, lock)?;
        // If only the metadata is gone, the other nodes may be able to replace it.
        if formed && is_empty(dir.disk.as_ref(), &dir.wal_dir())? {
            return Err(DataDirError::NoMetadata(dir.path.clone()));
        }
        Ok(dir)
    }

    /// Like `open`, for a further directory of the node whose metadata is in `owner`. `new_id` is the
    /// id that it gets if it needs one.
    fn open_further(
        disk: Arc<dyn Disk>,
        path: &Path,
        owner: &DataDirIdentity,
        new_id: Uuid,
    ) -> Result<Self, DataDirError> {
        let (lock, unwritten) = create_and_lock(disk.as_ref(), path)?;
        let cluster_id = Some(owner.cluster_id.as_str());
        let (identity, identity_state) = match read_identity(disk.as_ref(), path)? {
            Some(found) => {
                check_identity(path, &found.identity, owner.node, cluster_id)?;
                if found.metadata_directory == Some(owner.directory) {
                    (found.identity, IdentityState::Written)
                } else {
                    // The directory with the metadata was replaced. Should the old one come back, it
                    // must not take these logs for the ones that it knew.
                    (
                        DataDirIdentity {
                            directory: new_id,
                            ..found.identity
                        },
                        IdentityState::Unwritten,
                    )
                }
            }
            None => (
                new_identity(disk.as_ref(), path, owner.node, cluster_id, || new_id)?,
                unwritten,
            ),
        };
        let stored = StoredIdentity {
            identity,
            formed: true,
            metadata_directory: Some(owner.directory),
        };
        Self::locked(disk, path, stored, identity_state, lock)
    }

    fn locked(
        disk: Arc<dyn Disk>,
        path: &Path,
        stored: StoredIdentity,
        identity_state: IdentityState,
        lock: Box<dyn Send + Sync>,
    ) -> Result<Self, DataDirError> {
        let unflushed = disk
            .exists(&path.join(UNFLUSHED_FILE))
            .map_err(io_error("look in", path))?;
        let mut dir = Self {
            disk,
            path: path.to_owned(),
            identity: stored.identity,
            formed: stored.formed,
            metadata_directory: stored.metadata_directory,
            clean_shutdown: None,
            identity_state,
            unflushed,
            _lock: lock,
        };
        match clean_shutdown::read_clean_shutdown(dir.disk.as_ref(), path) {
            Ok(epoch) => dir.clean_shutdown = epoch,
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "the last shutdown does not count as clean");
            }
            Err(error) => return Err(error),
        }
        Ok(dir)
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Replaces the disk by one that wraps it.
    pub fn set_disk(&mut self, disk: Arc<dyn Disk>) {
        self.disk = disk;
    }

    /// Must be called before anything else is written to the directory. Writes the identity of a new
    /// directory or repairs that of an old one, and writes whether this run acknowledges unflushed records. Removes the mark of a clean
    /// shutdown, which is valid for one start only.
    pub fn begin_use(&mut self, durability: Durability) -> Result<(), DataDirError> {
        if self.identity_state == IdentityState::Written {
            repair_identity(self.disk.as_ref(), &self.path)?;
        } else {
            self.write_identity()?;
            self.identity_state = IdentityState::Written;
        }
        if durability == Durability::Os && !self.unflushed {
            replace(
                self.disk.as_ref(),
                &self.path,
                UNFLUSHED_FILE,
                b"acknowledged before it was flushed\n",
            )?;
        }
        // Also a damaged one: it may be readable at the next start.
        let has_mark = self.disk.exists(&self.path.join(CLEAN_SHUTDOWN_FILE));
        if !has_mark.map_err(io_error("look in", &self.path))? {
            return Ok(());
        }
        self.remove(CLEAN_SHUTDOWN_FILE)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn identity(&self) -> &DataDirIdentity {
        &self.identity
    }

    /// Whether its node has formed or joined a cluster.
    pub fn is_formed(&self) -> bool {
        self.formed
    }

    /// Records that the node has formed or joined a cluster. From now on it does not start without
    /// metadata, so call this only after the metadata is durable.
    pub fn set_formed(&mut self) -> Result<(), DataDirError> {
        self.formed = true;
        self.write_identity()
    }

    fn write_identity(&self) -> Result<(), DataDirError> {
        write_identity(
            self.disk.as_ref(),
            &self.path,
            &self.identity,
            self.formed,
            self.metadata_directory,
        )
    }

    /// Records whether the node finds its cluster by the quorum variables of Kafka's images. Without the
    /// mark, a later start can't tell it from a node that an earlier release started alone with the
    /// same variables. Call this before the node forms or joins a cluster.
    pub fn set_quorum_mark(&self, has_quorum_variables: bool) -> Result<(), DataDirError> {
        let has_mark = self.disk.exists(&self.path.join(QUORUM_MARK_FILE));
        match (
            has_mark.map_err(io_error("look in", &self.path))?,
            has_quorum_variables,
        ) {
            (false, true) => replace(
                self.disk.as_ref(),
                &self.path,
                QUORUM_MARK_FILE,
                b"the cluster was found by Kafka's quorum variables\n",
            ),
            (true, false) if !self.formed => self.remove(QUORUM_MARK_FILE),
            _ => Ok(()),
        }
    }

    /// How often a restore into this cluster has found its prefix in use.
    pub fn refused_restores(&self, cluster_id: &str) -> Result<usize, DataDirError> {
        let bytes = files::read(self.disk.as_ref(), &self.path.join(REFUSED_RESTORES_FILE))?;
        let text = String::from_utf8_lossy(bytes.as_deref().unwrap_or_default());
        Ok(text.lines().filter(|line| *line == cluster_id).count())
    }

    pub fn set_refused_restores(&self, cluster_id: &str, count: usize) -> Result<(), DataDirError> {
        if count == 0 {
            return self.remove(REFUSED_RESTORES_FILE);
        }
        let lines = format!("{cluster_id}\n").repeat(count);
        replace(
            self.disk.as_ref(),
            &self.path,
            REFUSED_RESTORES_FILE,
            lines.as_bytes(),
        )
    }

    /// The broker epoch of the last run, if it ended with a clean shutdown. `None` at the first
    /// start, after a crash, and if the file is damaged.
    pub fn clean_shutdown(&self) -> Option<BrokerEpoch> {
        self.clean_shutdown
    }

    /// Whether a power loss may have taken acknowledged records: some were not flushed, and the
    /// last run did not end with a clean shutdown.
    pub fn acked_may_be_lost(&self) -> bool {
        self.unflushed && self.clean_shutdown.is_none()
    }

    /// Records that no acknowledged record is unflushed any more. Call this after the cluster was
    /// informed about possible losses and all existing data was flushed, if the node now flushes
    /// before it acknowledges.
    pub fn set_flushed(&mut self) -> Result<(), DataDirError> {
        if !std::mem::take(&mut self.unflushed) {
            return Ok(());
        }
        self.remove(UNFLUSHED_FILE)
    }

    /// The broker epoch of the last run that has used this directory, if that is known.
    pub fn last_run(&self) -> Option<BrokerEpoch> {
        let read = clean_shutdown::read_epoch(self.disk.as_ref(), &self.path, LAST_RUN_FILE);
        let epoch = read.unwrap_or_else(|error| {
            tracing::warn!(%error, "the last run of the data directory is not known");
            None
        });
        epoch.max(self.clean_shutdown)
    }

    /// To be called before a registration, because the node may end before it knows the new epoch.
    pub fn forget_last_run(&self) -> Result<(), DataDirError> {
        let has_file = self.disk.exists(&self.path.join(LAST_RUN_FILE));
        if has_file.map_err(io_error("look in", &self.path))? {
            self.remove(LAST_RUN_FILE)?;
        }
        Ok(())
    }

    /// A failure is only logged: the node must also start with a full disk.
    pub fn set_last_run(&self, epoch: BrokerEpoch) {
        let text = clean_shutdown::encode(epoch);
        if let Err(error) = replace(
            self.disk.as_ref(),
            &self.path,
            LAST_RUN_FILE,
            text.as_bytes(),
        ) {
            tracing::warn!(%error, "a copy of the data directory from this run will not be known as old");
        }
    }

    /// Records a clean shutdown in this broker epoch. Must be the last write, after everything was
    /// flushed.
    pub fn set_clean_shutdown(&self, epoch: BrokerEpoch) -> Result<(), DataDirError> {
        replace(
            self.disk.as_ref(),
            &self.path,
            CLEAN_SHUTDOWN_FILE,
            clean_shutdown::encode(epoch).as_bytes(),
        )
    }

    /// The directory that contains the logs and the commit journal.
    pub fn wal_dir(&self) -> PathBuf {
        self.path.join(WAL_DIR)
    }

    /// The directory of the metadata log.
    pub fn meta_dir(&self) -> PathBuf {
        self.path.join(WAL_DIR).join(META)
    }

    /// Removes a directory that this start has created and not used. Removing the lock file is safe,
    /// because a process that gets the lock checks that the file still has this name
    /// ([`Disk::lock`]).
    fn remove_unused(&self) -> Result<(), DataDirError> {
        let lock = self.path.join(LOCK_FILE);
        self.disk
            .remove_file(&lock)
            .map_err(io_error("remove", &lock))?;
        if is_empty(self.disk.as_ref(), &self.path)? {
            self.disk
                .remove_dir_all(&self.path)
                .map_err(io_error("remove", &self.path))?;
        }
        Ok(())
    }

    /// Removes a file, durably.
    fn remove(&self, name: &str) -> Result<(), DataDirError> {
        let path = self.path.join(name);
        self.disk
            .remove_file(&path)
            .map_err(io_error("remove", &path))?;
        self.disk
            .sync_dir(&self.path)
            .map_err(io_error("sync", &self.path))
    }
}

/// Returns the lock, and the state of an identity that is still to be written.
fn create_and_lock(
    disk: &dyn Disk,
    path: &Path,
) -> Result<(Box<dyn Send + Sync>, IdentityState), DataDirError> {
    let exists = disk.exists(path).map_err(io_error("look for", path))?;
    let has = |name| {
        disk.exists(&path.join(name))
            .map_err(io_error("look in", path))
    };
    // Earlier releases started beside Kafka's files, and such a node keeps its data.
    if exists && has(KAFKA_IDENTITY_FILE)? && !has(IDENTITY_FILE)? {
        return Err(DataDirError::OfKafka(path.to_owned()));
    }
    create_dir_durably(disk, path).map_err(io_error("create", path))?;
    let lock_path = path.join(LOCK_FILE);
    let lock = disk.lock(&lock_path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => DataDirError::InUse(path.to_owned()),
        _ => io_error("lock", &lock_path)(error),
    })?;
    Ok((
        lock,
        if exists {
            IdentityState::Unwritten
        } else {
            IdentityState::NewFolder
        },
    ))
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if self.identity_state == IdentityState::NewFolder
            && let Err(why) = self.remove_unused()
        {
            tracing::warn!(%why, "failed to remove an unused data directory");
        }
    }
}
