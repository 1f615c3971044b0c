//! `replica-dirs.json`: which data directory has which replica.
//!
//! The file is in the directory with the metadata, so the node knows what a directory had even if it
//! is gone. A replica is in the file before its log gets a record, unless it is in the directory with
//! the metadata. Replacing the file is also what completes a move.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use chronik_base::ids::{PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::disk::{Disk, OpenMode};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::log::error::LogError;
use crate::log::files::{read_small, sync_folder};

const FILE: &str = "replica-dirs.json";
const VERSION: u32 = 1;

/// A move between two directories. It is complete once the replica is assigned to the target, and
/// is remembered until the log in the source is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Move {
    pub source: Uuid,
    pub target: Uuid,
}

/// The contents of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assignments {
    /// The directories with their last paths. Those in `log.dirs` come first. Empty without a file.
    pub(super) directories: Vec<(Uuid, String)>,
    pub(super) replicas: BTreeMap<TopicPartition, Uuid>,
    pub(super) moves: BTreeMap<TopicPartition, Move>,
}

#[derive(Serialize, Deserialize)]
struct StoredFile {
    version: u32,
    directories: Vec<StoredDirectory>,
    moves: Vec<StoredMove>,
}

#[derive(Serialize, Deserialize)]
struct StoredDirectory {
    id: Uuid,
    path: String,
    /// The partitions by topic id.
    replicas: BTreeMap<Uuid, Vec<i32>>,
}

#[derive(Serialize, Deserialize)]
struct StoredMove {
    topic_id: Uuid,
    partition: i32,
    source: Uuid,
    target: Uuid,
}

impl Assignments {
    /// Reads the file in the directory with the metadata, if there is one.
    pub fn load(disk: &dyn Disk, data_dir: &Path) -> Result<Self, LogError> {
        let path = data_dir.join(FILE);
        let bytes = read_small(disk, &path, u64::MAX).map_err(LogError::io("reading", &path))?;
        let decoded = bytes.map_or_else(|| Ok(Self::default()), |bytes| Self::decode(&bytes));
        decoded.map_err(|what| LogError::Corrupt {
            path,
            position: 0,
            what,
        })
    }

    /// The id of the directory that was at this absolute path when the file was written.
    pub fn directory_at(&self, path: &Path) -> Option<Uuid> {
        let path = path.to_string_lossy();
        let mut directories = self.directories.iter();
        directories
            .find(|(_, known)| Path::new(known) == Path::new(&*path))
            .map(|(id, _)| *id)
    }

    pub(super) fn path_of(&self, directory: Uuid) -> PathBuf {
        let known = self.directories.iter().find(|(id, _)| *id == directory);
        known.map(|(_, path)| path.into()).unwrap_or_default()
    }

    /// Puts these directories first, and forgets those of the others that have no replica.
    pub(super) fn set_directories(&mut self, mut current: Vec<(Uuid, String)>) {
        for (id, path) in std::mem::take(&mut self.directories) {
            if current.iter().all(|(it, _)| *it != id) && self.replicas.values().any(|it| *it == id)
            {
                current.push((id, path));
            }
        }
        self.directories = current;
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let file: StoredFile = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if file.version != VERSION {
            return Err(format!(
                "it has version {}, and this release reads {VERSION}",
                file.version
            ));
        }
        let id = |topic, partition: i32| {
            Ok::<_, String>(TopicPartition {
                topic: TopicId::from_uuid(topic).ok_or("a topic id is zero")?,
                partition: PartitionIndex::try_from(partition)
                    .map_err(|error| error.to_string())?,
            })
        };
        let mut assignments = Self::default();
        for directory in file.directories {
            for (topic, partitions) in directory.replicas {
                for partition in partitions {
                    assignments
                        .replicas
                        .insert(id(topic, partition)?, directory.id);
                }
            }
            assignments.directories.push((directory.id, directory.path));
        }
        for StoredMove {
            topic_id,
            partition,
            source,
            target,
        } in file.moves
        {
            assignments
                .moves
                .insert(id(topic_id, partition)?, Move { source, target });
        }
        Ok(assignments)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let directories = self.directories.iter().map(|(directory, path)| {
            let mut replicas: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
            for (id, _) in self.replicas.iter().filter(|(_, it)| *it == directory) {
                replicas
                    .entry(id.topic.uuid())
                    .or_default()
                    .push(id.partition.get());
            }
            StoredDirectory {
                id: *directory,
                path: path.clone(),
                replicas,
            }
        });
        let moves = self.moves.iter().map(|(id, it)| StoredMove {
            topic_id: id.topic.uuid(),
            partition: id.partition.get(),
            source: it.source,
            target: it.target,
        });
        let file = StoredFile {
            version: VERSION,
            directories: directories.collect(),
            moves: moves.collect(),
        };
        serde_json::to_vec(&file).expect("strings and numbers are always JSON")
    }
}

/// Replaces the file atomically and durably.
pub(super) fn store(disk: &dyn Disk, data_dir: &Path, bytes: &[u8]) -> Result<(), LogError> {
    let path = data_dir.join(FILE);
    let temporary = path.with_extension("json.tmp");
    let write = || -> io::Result<()> {
        let file = disk.open(&temporary, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(&[IoSlice::new(bytes)], 0)?;
        file.sync_all()?;
        disk.rename(&temporary, &path)
    };
    write().map_err(LogError::io("writing", &path))?;
    sync_folder(disk, data_dir)
}
