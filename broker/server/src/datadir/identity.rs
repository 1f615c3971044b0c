//! `node.json`: the identity of a data directory. It has a checksum and a copy ([`CheckedJson`]).

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_base::ids::NodeId;
use chronik_base::io::disk::Disk;
use chronik_core::log::{CheckedJson, JsonContents};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::files::is_empty;
use super::{DataDirError, WAL_DIR, io_error};

/// The format of a directory until its cluster has version 2. Every release can read it.
const FIRST_FORMAT: u32 = 1;
/// The first format that has further data directories.
const FURTHER_DIR_FORMAT: u32 = 4;
/// The first format that only releases open which keep the copies of `node.json` and
/// `replica-dirs.json` up to date.
pub(super) const COPIES_FORMAT: u32 = 5;
/// The newest format that this binary can read. A directory has the format with the number of its
/// cluster's version: 2 may have transactions in its logs, 3 ACLs and credentials in its metadata.
pub const FORMAT_VERSION: u32 = 7;

pub(super) const IDENTITY_FILE: &str = "node.json";

/// The node and the cluster to which a data directory belongs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDirIdentity {
    /// The cluster id, as clients see it.
    pub cluster_id: String,
    pub node: NodeId,
    /// Identifies the directory itself. A directory that was emptied or replaced gets a new id.
    pub directory: Uuid,
}

/// The contents of `node.json`.
#[derive(Serialize, Deserialize)]
struct IdentityFile {
    format_version: u32,
    cluster_id: String,
    node_id: i32,
    directory_id: Uuid,
    /// Whether the node has formed or joined a cluster. If so, the directory must contain its
    /// metadata.
    formed: bool,
    /// In a further data directory, the id of the one that has its node's metadata.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    metadata_directory_id: Option<Uuid>,
}

/// The contents of a `node.json` that was read.
#[derive(Debug, Clone)]
pub(super) struct StoredIdentity {
    pub identity: DataDirIdentity,
    /// Whether the node has formed or joined a cluster.
    pub formed: bool,
    /// In a further data directory, the id of the one that has its node's metadata.
    pub metadata_directory: Option<Uuid>,
}

/// The part of `node.json` that is the same in all versions.
#[derive(Deserialize)]
struct FormatOnly {
    format_version: u32,
}

/// Creates the identity of a new directory, which must be empty. Does not write it.
pub(super) fn new_identity(
    disk: &dyn Disk,
    path: &Path,
    node: NodeId,
    cluster_id: Option<&str>,
    mut new_uuid: impl FnMut() -> Uuid,
) -> Result<DataDirIdentity, DataDirError> {
    if !is_empty(disk, &path.join(WAL_DIR))? {
        return Err(DataDirError::NoIdentity(path.to_owned()));
    }
    // The same format as Kafka's UUIDs. An id must not start with a dash, because it would look
    // like an option on a command line.
    let mut new_cluster_id = || loop {
        let text = URL_SAFE_NO_PAD.encode(new_uuid().as_bytes());
        if !text.starts_with('-') {
            return text;
        }
    };
    let cluster_id = cluster_id.map_or_else(&mut new_cluster_id, str::to_owned);
    Ok(DataDirIdentity {
        cluster_id,
        node,
        directory: new_uuid(),
    })
}

/// Checks that the directory belongs to this node, and to this cluster if one is given.
pub(super) fn check_identity(
    path: &Path,
    found: &DataDirIdentity,
    node: NodeId,
    cluster_id: Option<&str>,
) -> Result<(), DataDirError> {
    if found.node != node {
        return Err(DataDirError::OtherNode {
            path: path.to_owned(),
            found: found.node,
            given: node,
        });
    }
    match cluster_id {
        Some(given) if given != found.cluster_id => Err(DataDirError::OtherCluster {
            path: path.to_owned(),
            found: found.cluster_id.clone(),
            given: given.to_owned(),
        }),
        _ => Ok(()),
    }
}

/// Reads `node.json`, if it exists.
pub(super) fn read_identity(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Option<StoredIdentity>, DataDirError> {
    let Some(file) = read_file(disk, dir)? else {
        return Ok(None);
    };
    let node = NodeId::try_from(file.node_id).map_err(|error| damaged(dir, error))?;
    Ok(Some(StoredIdentity {
        identity: DataDirIdentity {
            cluster_id: file.cluster_id,
            node,
            directory: file.directory_id,
        },
        formed: file.formed,
        metadata_directory: file.metadata_directory_id,
    }))
}

/// The format of a directory, if it has an identity.
pub(super) fn read_format(disk: &dyn Disk, dir: &Path) -> Result<Option<u32>, DataDirError> {
    Ok(read_file(disk, dir)?.map(|file| file.format_version))
}

pub(super) fn read_both(disk: &dyn Disk, dir: &Path) -> Result<CheckedJson, DataDirError> {
    let path = dir.join(IDENTITY_FILE);
    CheckedJson::read(disk, &path).map_err(io_error("read", &path))
}

/// Uses the copy if the file is damaged or missing. An earlier release may have left the copy behind.
/// Then it has a lower format, which is raised again, or names metadata that was replaced, and the
/// directory gets a new id.
fn read_file(disk: &dyn Disk, dir: &Path) -> Result<Option<IdentityFile>, DataDirError> {
    let found = read_both(disk, dir)?;
    let bytes = match (found.file, found.copy) {
        // A directory without logs may have been emptied for a new node.
        (JsonContents::Missing, JsonContents::Intact(_)) if is_empty(disk, &dir.join(WAL_DIR))? => {
            return Ok(None);
        }
        (JsonContents::Intact(bytes) | JsonContents::Unchecked(bytes), _)
        | (_, JsonContents::Intact(bytes)) => bytes,
        (JsonContents::Damaged(why), _) => return Err(damaged(dir, why)),
        (JsonContents::Missing, _) => return Ok(None),
    };
    let format: FormatOnly = serde_json::from_slice(&bytes).map_err(|error| damaged(dir, error))?;
    if format.format_version > FORMAT_VERSION {
        return Err(DataDirError::NewerFormat {
            path: dir.to_owned(),
            found: format.format_version,
        });
    }
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|error| damaged(dir, error))
}

fn damaged(dir: &Path, what: impl std::fmt::Display) -> DataDirError {
    DataDirError::Damaged {
        path: dir.join(IDENTITY_FILE),
        what: what.to_string(),
    }
}

/// Replaces `node.json` atomically and durably. A further directory has format 4 from the beginning.
pub(super) fn write_identity(
    disk: &dyn Disk,
    dir: &Path,
    identity: &DataDirIdentity,
    formed: bool,
    metadata_directory_id: Option<Uuid>,
) -> Result<(), DataDirError> {
    let file = IdentityFile {
        format_version: metadata_directory_id.map_or(FIRST_FORMAT, |_| FURTHER_DIR_FORMAT),
        metadata_directory_id,
        cluster_id: identity.cluster_id.clone(),
        node_id: identity.node.get(),
        directory_id: identity.directory,
        formed,
    };
    write_file(disk, dir, &file)
}

/// Gives an open data directory at least this format, so that older releases refuse it before they
/// change a file. Blocks on the disk.
pub fn raise_format(disk: &dyn Disk, dir: &Path, format: u32) -> Result<(), DataDirError> {
    let mut file = read_file(disk, dir)?.ok_or_else(|| DataDirError::NoIdentity(dir.to_owned()))?;
    if file.format_version >= format {
        return Ok(());
    }
    file.format_version = format;
    write_file(disk, dir, &file)
}

/// Writes `node.json` or its copy again if it is damaged, missing or outdated.
pub(super) fn repair_identity(disk: &dyn Disk, dir: &Path) -> Result<(), DataDirError> {
    let file = read_file(disk, dir)?.ok_or_else(|| DataDirError::NoIdentity(dir.to_owned()))?;
    let repaired = read_both(disk, dir)?.repair(disk, &encode(&file));
    repaired.map_err(io_error("write", &dir.join(IDENTITY_FILE)))
}

fn write_file(disk: &dyn Disk, dir: &Path, file: &IdentityFile) -> Result<(), DataDirError> {
    let path = dir.join(IDENTITY_FILE);
    CheckedJson::write(disk, &path, &encode(file)).map_err(io_error("write", &path))
}

fn encode(file: &IdentityFile) -> Vec<u8> {
    CheckedJson::seal(
        &serde_json::to_vec_pretty(file).expect("strings and numbers are always JSON"),
    )
}
