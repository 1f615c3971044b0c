//! `replica-dirs.json`: which data directory has which replica.
//!
//! The file is in the directory with the metadata, so the node knows what a directory had even if it
//! is gone. A replica is in the file before its log gets a record, unless it is in the directory with
//! the metadata. Replacing the file is also what completes a move.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use chronik_base::ids::{PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::disk::Disk;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::checked_json::{CheckedJson, JsonContents};
use crate::log::error::LogError;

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
    /// Grows with each write, to tell which of the file and its copy is newer.
    generation: u64,
}

#[derive(Serialize, Deserialize)]
struct StoredFile {
    version: u32,
    #[serde(default)]
    generation: u64,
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
    pub const FILE: &str = FILE;

    /// Reads the file in the directory with the metadata, if there is one.
    pub fn load(disk: &dyn Disk, data_dir: &Path) -> Result<Self, LogError> {
        Self::load_with(disk, data_dir, false)
    }

    /// Like `load`. With `trusts_copy`, the copy stands in for a file that is damaged, missing or from
    /// an earlier release. That is wrong if such a release may have moved a replica since the copy was
    /// written.
    pub fn load_with(
        disk: &dyn Disk,
        data_dir: &Path,
        trusts_copy: bool,
    ) -> Result<Self, LogError> {
        let found = read(disk, data_dir)?;
        let corrupt = |what| LogError::Corrupt {
            path: data_dir.join(FILE),
            position: 0,
            what,
        };
        let copy = match &found.copy {
            JsonContents::Intact(bytes) => Some(Self::decode(bytes).map_err(corrupt)?),
            _ => None,
        };
        let next_generation = copy.as_ref().map_or(0, |copy| copy.generation + 1);
        let without_generation = match (found.file, copy) {
            (JsonContents::Intact(bytes), copy) => {
                let file = Self::decode(&bytes).map_err(corrupt)?;
                let newer = copy.filter(|copy| copy.generation > file.generation);
                return Ok(newer.unwrap_or(file));
            }
            (_, Some(copy)) if trusts_copy => return Ok(copy),
            (JsonContents::Damaged(why), _) => return Err(corrupt(why)),
            (JsonContents::Unchecked(bytes), _) => Self::decode(&bytes).map_err(corrupt)?,
            (JsonContents::Missing, _) => Self::default(),
        };
        Ok(Self {
            generation: next_generation,
            ..without_generation
        })
    }

    /// Makes the file and its copy equal to these assignments, which were loaded from them. To be
    /// called before a log is changed.
    pub fn repair(&self, disk: &dyn Disk, data_dir: &Path) -> Result<(), LogError> {
        if self.directories.is_empty() {
            return Ok(());
        }
        let repaired = read(disk, data_dir)?.repair(disk, &self.to_bytes());
        repaired.map_err(LogError::io("writing", &data_dir.join(FILE)))
    }

    /// What is wrong with the file or its copy. Reads only.
    pub fn finding(disk: &dyn Disk, data_dir: &Path) -> Result<Option<String>, LogError> {
        Ok(read(disk, data_dir)?.finding())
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
        known.map_or_default(|(_, path)| path.into())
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
        let mut assignments = Self {
            generation: file.generation,
            ..Self::default()
        };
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

    /// The next generation of the file.
    pub(super) fn encode(&mut self) -> Vec<u8> {
        self.generation += 1;
        self.to_bytes()
    }

    fn to_bytes(&self) -> Vec<u8> {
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
            generation: self.generation,
            directories: directories.collect(),
            moves: moves.collect(),
        };
        CheckedJson::seal(&serde_json::to_vec(&file).expect("strings and numbers are always JSON"))
    }
}

fn read(disk: &dyn Disk, data_dir: &Path) -> Result<CheckedJson, LogError> {
    let path = data_dir.join(FILE);
    CheckedJson::read(disk, &path).map_err(LogError::io("reading", &path))
}

/// Replaces the file and its copy, each atomically and durably.
pub(super) fn store(disk: &dyn Disk, data_dir: &Path, bytes: &[u8]) -> Result<(), LogError> {
    let path = data_dir.join(FILE);
    CheckedJson::write(disk, &path, bytes).map_err(LogError::io("writing", &path))
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::{Operation, SimDisk};

    use super::*;
    use crate::log::files::{read_small, replace_file};

    fn dir() -> &'static Path {
        Path::new("/data")
    }

    fn put(disk: &SimDisk, bytes: &[u8]) {
        replace_file(disk, &dir().join(FILE), bytes).expect("no faults");
    }

    /// Stores that partition 0 is in the directory with this id.
    fn assign(disk: &SimDisk, assignments: &mut Assignments, directory: u128) -> Vec<u8> {
        let id = TopicPartition {
            topic: TopicId::from_uuid(Uuid::from_u128(9)).expect("not zero"),
            partition: PartitionIndex::new(0),
        };
        assignments.directories = (1..=2)
            .map(|it| (Uuid::from_u128(it), format!("/{it}")))
            .collect();
        assignments.replicas.insert(id, Uuid::from_u128(directory));
        let bytes = assignments.encode();
        disk.create_dir_all(dir()).expect("no faults");
        store(disk, dir(), &bytes).expect("no faults");
        bytes
    }

    #[test]
    fn no_flipped_bit_changes_the_assignments() {
        let (disk, mut stored) = (SimDisk::new(), Assignments::default());
        let bytes = assign(&disk, &mut stored, 2);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            put(&disk, &flipped);
            if let Ok(found) = Assignments::load(&disk, dir()) {
                assert_eq!(found.replicas, stored.replicas, "bit {bit}");
            }
            let found = Assignments::load_with(&disk, dir(), true).expect("there is a copy");
            assert_eq!(found, stored, "bit {bit}");
        }
    }

    #[test]
    fn the_copy_replaces_a_file_that_is_older_missing_or_unreadable() {
        let (disk, mut stored) = (SimDisk::new(), Assignments::default());
        let older = assign(&disk, &mut stored, 1);
        let newer = assign(&disk, &mut stored, 2);
        let path = dir().join(FILE);
        let faults: [&dyn Fn(); 3] = [
            &|| put(&disk, &older),
            &|| disk.remove_file(&path).expect("no faults"),
            &|| disk.fail(Operation::Read, FILE, 1, 5),
        ];
        for fault in faults {
            fault();
            let found = Assignments::load_with(&disk, dir(), true).expect("there is a copy");
            assert_eq!(found, stored);
            found.repair(&disk, dir()).expect("no faults");
            assert_eq!(
                read_small(&disk, &path, u64::MAX).expect("no faults"),
                Some(newer.clone())
            );
        }
    }

    #[test]
    fn what_an_earlier_release_has_written_replaces_the_copy_or_on_a_full_disk_removes_it() {
        for is_full in [false, true] {
            let (disk, mut moved) = (SimDisk::new(), Assignments::default());
            let bytes = assign(&SimDisk::new(), &mut moved, 2);
            assign(&disk, &mut moved.clone(), 1);
            let mut json: serde_json::Map<_, _> = serde_json::from_slice(&bytes).expect("JSON");
            json.retain(|name, _| name != "checksum" && name != "generation");
            put(&disk, &serde_json::to_vec(&json).expect("JSON"));
            let found = Assignments::load(&disk, dir()).expect("intact");
            assert_eq!(found.replicas, moved.replicas);
            disk.set_capacity(is_full.then(|| disk.used()));
            found.repair(&disk, dir()).expect("a full disk is no error");
            let found = Assignments::load_with(&disk, dir(), true).expect("intact");
            assert_eq!(found.replicas, moved.replicas);
            assert_eq!(Assignments::finding(&disk, dir()).expect("no faults"), None);
        }
    }
}
