//! [`RaftError`]: why this node's part of the metadata plane cannot continue. Each one ends the
//! process or prevents its start.

use std::error::Error;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use chronik_base::ids::NodeId;
use chronik_base::io::disk::{is_full_error, is_out_of_descriptors};
use rustix::io::Errno;

use super::message_check::InvalidMessage;
use crate::metadata::codec::DecodeError;

#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    #[error("{action} {path}: {source}")]
    Io {
        /// A verb, such as "sync".
        action: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// A file holds bytes that this binary never wrote there.
    #[error("{path} is corrupt: {source}")]
    Corrupt {
        path: PathBuf,
        source: Box<dyn Error + Send + Sync>,
    },
    /// The directory has no snapshot, although this node has joined a cluster.
    #[error(
        "{0} holds no metadata, but this node was part of a cluster: its data is lost or not mounted"
    )]
    Empty(PathBuf),
    /// A data directory, this node's or those of a majority, was restored from an old copy. Votes and
    /// acknowledgements given since the copy was made are forgotten, so Raft is no longer safe.
    #[error("{path} does not match the cluster: {source}. {}", old_copy_remedy(*.source))]
    OldCopy {
        path: PathBuf,
        source: InvalidMessage,
    },
    /// This node is no longer a member.
    #[error(
        "node {0} was removed from its cluster while it was running; it asks to join again when it is restarted"
    )]
    Removed(NodeId),
    /// A quorum recovery has given up this node's data directory. The file records that.
    #[error(
        "the cluster was recovered without this node (chronik recover-quorum), so its data directory can't be used \
         any more, and is left as it is. To use this machine again, move its data directories away, and start it with \
         a node of the recovered cluster among its seeds. Only to give up the recovered cluster instead, stop all its \
         nodes for good, and delete {0}"
    )]
    Excluded(PathBuf),
    /// The node has registered, and then got the metadata of a quorum recovery. Its replicas may be ahead of
    /// that, which only a start can deal with.
    #[error(
        "the cluster was recovered from the loss of its voters: start this node again to take part"
    )]
    QuorumRecovered,
    /// A committed command, or a snapshot, was written by a newer version. Skipping it would make
    /// this node's state differ from the others'.
    #[error("the metadata at index {index} cannot be applied: {source}")]
    Undecodable { index: u64, source: DecodeError },
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
}

fn old_copy_remedy(proof: InvalidMessage) -> &'static str {
    if proof == InvalidMessage::MissingAcknowledgedEntries {
        "It is an old copy. Start the node again: at its next start it sets the copy aside, and gets the metadata from the other nodes"
    } else {
        "One of the two is an old copy. To continue with the cluster as it is, move this directory away and start \
         the node: it gets the metadata from the other nodes. Keep the rest of its data directory, which may have the \
         only copy of some records"
    }
}

impl RaftError {
    /// Whether a file is missing, unreadable, or not what was written. Missing permissions and a lack
    /// of resources are no damage.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt { .. } | Self::Empty(_) => true,
            Self::Io { source, .. } => {
                matches!(
                    source.kind(),
                    ErrorKind::NotFound | ErrorKind::UnexpectedEof
                ) || matches!(
                    Errno::from_io_error(source),
                    Some(Errno::IO | Errno::BADMSG)
                )
            }
            _ => false,
        }
    }

    /// For `map_err` on a file operation.
    pub(super) fn io<'a>(
        action: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(std::io::Error) -> Self + 'a {
        move |source| Self::Io {
            action,
            path: path.to_owned(),
            source,
        }
    }

    /// Whether the disk is full, or the quota is used up.
    pub(super) fn is_storage_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full_error(source))
    }

    /// Whether the operation can succeed later, because only space or a file descriptor is missing.
    /// A caller may continue only if nothing relies on the file yet.
    pub(super) fn is_temporary(&self) -> bool {
        self.is_storage_full()
            || matches!(self, Self::Io { source, .. } if is_out_of_descriptors(source))
    }

    pub(super) fn corrupt(path: &Path, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Corrupt {
            path: path.to_owned(),
            source: source.into(),
        }
    }
}
