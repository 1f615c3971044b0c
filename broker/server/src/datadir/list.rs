//! Opens all directories of `log.dirs`, and finds the one with the metadata.
//!
//! Directories are known by their ids, so their order and their paths may change. Only a node without
//! metadata depends on the order: it puts it into the first.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::blocking;
use chronik_base::io::disk::Disk;
use chronik_core::log::Assignments;
use futures::future::join_all;
use uuid::Uuid;

use super::identity::{COPIES_FORMAT, StoredIdentity, read_format, read_identity};
use super::{DataDir, DataDirError, io_error};

/// Arguments of [`DataDirs::open`].
pub struct DataDirsOptions {
    /// At least one, each with its disk.
    pub dirs: Vec<(PathBuf, Arc<dyn Disk>)>,
    pub node: NodeId,
    pub cluster_id: Option<String>,
    /// Whether the node can get lost metadata back from other nodes.
    pub can_rejoin: bool,
    /// How long to wait for the disk of a further directory.
    pub timeout: Duration,
}

/// The data directories of a node, locked.
pub struct DataDirs {
    /// The one with the metadata.
    pub metadata: DataDir,
    pub further: Vec<FurtherDir>,
    /// Which directory has which replica.
    pub assignments: Assignments,
}

/// A data directory without the metadata.
pub struct FurtherDir {
    /// Absolute.
    pub path: PathBuf,
    /// The id that it has on disk, or else had when it was last used.
    pub id: Option<Uuid>,
    /// An error means that the directory is offline.
    pub opened: Result<DataDir, DataDirError>,
}

/// What a directory shows before it is locked.
struct Probe {
    /// The path without symbolic links.
    resolved: PathBuf,
    exists: bool,
    /// Whether its parent is the root of a mounted file system.
    is_on_mount_point: bool,
    stored: Option<StoredIdentity>,
}

impl DataDirs {
    /// Like [`DataDir::open`] for each directory. A further one that the node has used before, and that
    /// is missing or unreadable now, is no error. An empty one replaces the one that was there.
    pub async fn open(
        options: &DataDirsOptions,
        new_uuid: impl Fn() -> Uuid + Clone + Send + 'static,
    ) -> Result<Self, DataDirError> {
        let probes = options
            .dirs
            .iter()
            .filter(|_| options.dirs.len() > 1)
            .map(|(path, disk)| {
                let (disk, probed) = (disk.clone(), path.clone());
                within(options.timeout, path, move || probe(&*disk, &probed))
            });
        let mut probes = join_all(probes).await;
        let first = find_metadata(options, &mut probes)?;
        let (path, disk) = options.dirs[first].clone();
        let (node, cluster_id, uuids) =
            (options.node, options.cluster_id.clone(), new_uuid.clone());
        let (metadata, assignments) = blocking(move || {
            let dir = DataDir::open(disk.clone(), &path, node, cluster_id.as_deref(), uuids)?;
            let trusts_copy = read_format(&*disk, &path)? >= Some(COPIES_FORMAT);
            Ok::<_, DataDirError>((dir, Assignments::load_with(&*disk, &path, trusts_copy)?))
        })
        .await?;
        let found: Vec<Uuid> = probes
            .iter()
            .filter_map(stored)
            .map(|it| it.identity.directory)
            .collect();
        let mut further = Vec::new();
        for (at, probe) in probes
            .into_iter()
            .enumerate()
            .filter(|(at, _)| *at != first)
        {
            let (given, disk) = options.dirs[at].clone();
            let path = std::path::absolute(&given).map_err(io_error("resolve", &given))?;
            let last_id = assignments.directory_at(&path);
            let stored_id = stored(&probe).map(|it| it.identity.directory);
            let opened = match probe {
                Ok(probe) if !probe.exists && last_id.is_some() => {
                    Err(DataDirError::Missing(given))
                }
                Ok(_) => {
                    let (owner, new_id) = (metadata.identity().clone(), new_uuid());
                    within(options.timeout, &path, move || {
                        DataDir::open_further(disk, &given, &owner, new_id)
                    })
                    .await
                }
                Err(error) => Err(error),
            };
            match opened {
                Err(error) if !is_disk_fault(&error) || stored_id.or(last_id).is_none() => {
                    return Err(error);
                }
                opened => {
                    // The directory that was at this path may be at another one now.
                    let id = stored_id.or(last_id.filter(|id| !found.contains(id)));
                    further.push(FurtherDir { path, id, opened });
                }
            }
        }
        let (disk, path) = (metadata.disk().clone(), metadata.path().to_owned());
        let repair = move || assignments.repair(&*disk, &path).map(|()| assignments);
        let assignments = blocking(repair).await?;
        Ok(Self {
            metadata,
            further,
            assignments,
        })
    }
}

/// Whether the disk is to blame, and not the configuration.
fn is_disk_fault(error: &DataDirError) -> bool {
    matches!(
        error,
        DataDirError::Io { .. }
            | DataDirError::Damaged { .. }
            | DataDirError::Missing(_)
            | DataDirError::Stalled(_)
    )
}

/// Runs blocking work, and gives up on a disk that hangs.
async fn within<T: Send + 'static>(
    timeout: Duration,
    path: &Path,
    work: impl FnOnce() -> Result<T, DataDirError> + Send + 'static,
) -> Result<T, DataDirError> {
    let done = tokio::time::timeout(timeout, blocking(work)).await;
    done.unwrap_or_else(|_| Err(DataDirError::Stalled(path.to_owned())))
}

fn probe(disk: &dyn Disk, path: &Path) -> Result<Probe, DataDirError> {
    let absolute = std::path::absolute(path).map_err(io_error("resolve", path))?;
    // Only what exists can be resolved.
    let resolved = absolute.ancestors().find_map(|above| {
        Some(
            above
                .canonicalize()
                .ok()?
                .join(absolute.strip_prefix(above).ok()?),
        )
    });
    Ok(Probe {
        is_on_mount_point: absolute.parent().is_some_and(is_mount_point),
        resolved: resolved.unwrap_or(absolute),
        exists: disk.exists(path).map_err(io_error("look for", path))?,
        stored: read_identity(disk, path)?,
    })
}

/// False if that is unknown, and for `/`.
fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|it| it.dev());
    let devices = device(path).zip(device(&path.join("..")));
    devices.is_some_and(|(own, above)| own != above)
}

fn stored(probe: &Result<Probe, DataDirError>) -> Option<&StoredIdentity> {
    probe.as_ref().ok()?.stored.as_ref()
}

/// Checks that the directories are distinct. Returns the index of the one that has the metadata, or
/// is to get it.
fn find_metadata(
    options: &DataDirsOptions,
    probes: &mut Vec<Result<Probe, DataDirError>>,
) -> Result<usize, DataDirError> {
    let path = |at: usize| options.dirs[at].0.clone();
    let has_metadata = |probe| stored(probe).is_some_and(|it| it.metadata_directory.is_none());
    for (at, one) in probes.iter().enumerate() {
        for (other_at, other) in probes.iter().enumerate().skip(at + 1) {
            let conflict = match (one, other) {
                (Ok(a), Ok(b))
                    if a.resolved.starts_with(&b.resolved)
                        || b.resolved.starts_with(&a.resolved) =>
                {
                    DataDirError::Overlap
                }
                _ if stored(one)
                    .zip(stored(other))
                    .is_some_and(|(a, b)| a.identity.directory == b.identity.directory) =>
                {
                    DataDirError::Duplicate
                }
                _ if has_metadata(one) && has_metadata(other) => DataDirError::TwoWithMetadata,
                _ => continue,
            };
            return Err(conflict(path(at), path(other_at)));
        }
    }
    if let Some(at) = probes.iter().position(has_metadata) {
        return Ok(at);
    }
    if let Some(Err(error)) = probes
        .iter()
        .position(Result::is_err)
        .map(|at| probes.remove(at))
    {
        // That one may have the metadata.
        return Err(error);
    }
    match probes.iter().position(|probe| stored(probe).is_some()) {
        Some(at) if at == 0 || !options.can_rejoin => Err(DataDirError::OnlyPartitions(path(at))),
        // On a new disk that is mounted, the directory may be missing too. That is how Kubernetes
        // replaces a volume.
        Some(at) if matches!(&probes[0], Ok(it) if !it.exists && !it.is_on_mount_point) => {
            Err(DataDirError::MissingFirst {
                first: path(0),
                further: path(at),
            })
        }
        _ => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::{Operation, SimDisk};
    use chronik_core::wal::Durability;

    use super::*;

    type Dirs<'a> = &'a [(&'a str, &'a SimDisk)];

    async fn open_as(
        node: i32,
        can_rejoin: bool,
        dirs: Dirs<'_>,
    ) -> Result<DataDirs, DataDirError> {
        let dirs = dirs
            .iter()
            .map(|(path, disk)| (PathBuf::from(path), Arc::new((*disk).clone()) as _));
        let options = DataDirsOptions {
            dirs: dirs.collect(),
            node: NodeId::new(node),
            cluster_id: Some("cluster".to_owned()),
            can_rejoin,
            timeout: Duration::from_mins(1),
        };
        DataDirs::open(&options, Uuid::new_v4).await
    }

    /// Uses the directories as a node does, and returns the id of the last.
    async fn used_by(node: i32, dirs: Dirs<'_>) -> Uuid {
        let mut dirs = open_as(node, true, dirs).await.expect("opens");
        let meta = dirs.metadata.meta_dir().join("log");
        dirs.metadata.begin_use(Durability::Fsync).expect("written");
        dirs.metadata.disk().create_dir_all(&meta).expect("created");
        let mut id = dirs.metadata.identity().directory;
        for further in dirs.further {
            let mut dir = further.opened.expect("online");
            dir.begin_use(Durability::Fsync).expect("written");
            id = dir.identity().directory;
        }
        id
    }

    async fn refusal(dirs: Dirs<'_>) -> String {
        open_as(1, false, dirs)
            .await
            .err()
            .expect("refused")
            .to_string()
    }

    #[tokio::test]
    async fn the_order_of_the_directories_does_not_matter() {
        let (a, b) = (SimDisk::new(), SimDisk::new());
        let id = used_by(1, &[("/a", &a), ("/b", &b)]).await;
        let dirs = open_as(
            1,
            false,
            &[("/new", &SimDisk::new()), ("/b", &b), ("/a", &a)],
        )
        .await
        .expect("opens");
        assert_eq!(dirs.metadata.path(), Path::new("/a"));
        assert_eq!(dirs.further[1].id, Some(id));
    }

    #[tokio::test]
    async fn foreign_duplicate_and_nested_directories_are_refused() {
        let [a, b, c, d] = [(); 4].map(|()| SimDisk::new());
        used_by(1, &[("/a", &a), ("/b", &b)]).await;
        used_by(2, &[("/c", &c), ("/d", &d)]).await;
        let copy = b.crash(0);
        let b = b.kill();
        copy.rename(Path::new("/b"), Path::new("/copy"))
            .expect("renamed");
        let empty = SimDisk::new();
        let cases: [(Dirs<'_>, &str); 8] = [
            (&[("/a", &a), ("/d", &d)], "/d belongs to node 2"),
            (&[("/a", &a), ("/c", &c)], "both hold the metadata"),
            (&[("/a", &a), ("/a/", &a)], "are the same"),
            (&[("/a", &a), ("/a/in", &a)], "inside the other"),
            (&[("/a", &a), ("/b", &b), ("/copy", &copy)], "the same id"),
            (&[("/b", &b)], "/b has only partitions"),
            (&[("/b", &b), ("/a", &empty)], "/b has only partitions"),
            (&[("/a", &empty), ("/b", &b)], "/b has only partitions"),
        ];
        for (dirs, expected) in cases {
            let refusal = refusal(dirs).await;
            assert!(refusal.contains(expected), "{refusal}");
        }
    }

    #[tokio::test]
    async fn a_directory_gets_a_new_id_when_the_one_with_the_metadata_is_replaced() {
        let b = SimDisk::new();
        let before = used_by(1, &[("/a", &SimDisk::new()), ("/b", &b)]).await;
        let replaced = SimDisk::new();
        replaced.create_dir_all(Path::new("/a")).expect("created");
        let dirs = [("/a", &replaced), ("/b", &b)];
        let after = used_by(1, &dirs).await;
        assert_ne!(after, before);
        assert_eq!(used_by(1, &dirs).await, after);
    }

    #[tokio::test]
    async fn a_start_without_the_first_disk_is_refused_and_changes_nothing() {
        let [a, b, unmounted] = [(); 3].map(|()| SimDisk::new());
        let id = used_by(1, &[("/a", &a), ("/b", &b)]).await;
        let before = [b.fault_points(), unmounted.fault_points()];
        let refused = open_as(1, true, &[("/a", &unmounted), ("/b", &b)]).await;
        let refusal = refused.err().expect("refused").to_string();
        assert!(
            refusal.contains("/a does not exist, and /b belongs"),
            "{refusal}"
        );
        assert_eq!([b.fault_points(), unmounted.fault_points()], before);
        assert_eq!(used_by(1, &[("/a", &a), ("/b", &b)]).await, id);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_mounted_disk_is_told_from_an_ordinary_directory() {
        assert!(is_mount_point(Path::new("/proc")));
        for other in ["/", env!("CARGO_MANIFEST_DIR"), "/proc/missing"] {
            assert!(!is_mount_point(Path::new(other)), "{other}");
        }
    }

    #[tokio::test]
    async fn directories_that_two_nodes_have_swapped_are_refused_and_not_written() {
        let [a, b, c, d, empty] = [(); 5].map(|()| SimDisk::new());
        used_by(1, &[("/a", &a), ("/b", &b)]).await;
        used_by(2, &[("/c", &c), ("/d", &d)]).await;
        empty.create_dir_all(Path::new("/e")).expect("created");
        let identities = || {
            [
                ("/a", &a),
                ("/b", &b),
                ("/c", &c),
                ("/d", &d),
                ("/e", &empty),
            ]
            .map(|(dir, disk)| {
                let path = Path::new(dir).join("node.json");
                crate::datadir::files::read(disk, &path).expect("no faults")
            })
        };
        let before = identities();
        let cases: [(Dirs<'_>, &str); 4] = [
            (&[("/c", &c)], "/c"),
            (&[("/c", &c), ("/b", &b)], "/c"),
            (&[("/a", &a), ("/d", &d)], "/d"),
            (&[("/e", &empty), ("/d", &d)], "/d"),
        ];
        for (dirs, foreign) in cases {
            let refusal = open_as(1, true, dirs).await.err().expect("refused");
            let expected = format!("the data directory {foreign} belongs to node 2, not to node 1");
            assert_eq!(refusal.to_string(), expected);
            assert_eq!(identities(), before);
        }
    }

    #[tokio::test]
    async fn a_new_directory_that_cannot_be_used_is_a_mistake_and_no_failed_disk() {
        let broken = SimDisk::new();
        broken.fail(Operation::Create, "/b", 1, 5);
        let refusal = refusal(&[("/a", &SimDisk::new()), ("/b", &broken)]).await;
        assert!(refusal.starts_with("create /b"), "{refusal}");
    }
}
