//! The reasons for which a node does not write to the store, in words for its administrator.

use chronik_base::io::printable::escape;
use chronik_core::metadata::{Capability, Timeline};

use super::timeline_object::TimelineError;
use crate::store::StoreError;

const NEW_PREFIX: &str =
    "set chronik.remote.url to an empty prefix on all nodes, and run: chronik backup reset";
const RECLAIM: &str = "take the prefix back with `chronik backup reclaim`";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotOwner {
    #[error("the node has not yet checked which cluster owns the store")]
    Unchecked,
    #[error(
        "object storage needs cluster version {}; see: chronik cluster upgrade",
        Capability::ObjectStorage.since()
    )]
    ClusterVersionTooOld,
    /// The store or the metadata plane did not answer.
    #[error("cannot check which cluster owns the store: {0}")]
    Unreachable(String),
    #[error("this cluster is a read-only restore, which changes nothing in the store")]
    ReadOnly,
    #[error(
        "{store} is in use by another cluster{}; give this one a prefix of its own in chronik.remote.url, or, to replace that cluster, start with empty data directories and chronik.restore.backup=latest",
        cluster_id.as_ref().map_or_default(|id| format!(", whose id is {}", escape(id)))
    )]
    PrefixInUse {
        store: String,
        /// `None` if the prefix has objects, but no timeline.
        cluster_id: Option<String>,
    },
    #[error(
        "cluster {} was restored from {store}, and has taken it over with timeline {timeline}; stop this cluster, or {RECLAIM}, or {NEW_PREFIX}",
        escape(cluster_id)
    )]
    Superseded {
        store: String,
        cluster_id: String,
        timeline: Timeline,
    },
    #[error(
        "{store}/{key} is a backup of a cluster that was restored from this prefix, and a restore would take it for the latest; {RECLAIM}"
    )]
    LaterBackup { store: String, key: String },
    #[error(
        "{store}/{key} does not exist, so objects were deleted, or this is not the store that the cluster has written to; mount its volume, correct chronik.remote.url or bring the objects back, or else {NEW_PREFIX}"
    )]
    Missing { store: String, key: String },
    #[error(
        "the store has a backup that is newer than this cluster's metadata, so its data directories are from an older copy; restore the backup into a new cluster, or {NEW_PREFIX}"
    )]
    Diverged,
    /// Also an object of a newer release.
    #[error("cannot read {store}/{key}: {reason}")]
    Damaged {
        store: String,
        key: String,
        reason: String,
    },
}

impl NotOwner {
    /// Whether it lasts until an administrator acts, although the cluster is meant to write.
    pub fn is_stopped(&self) -> bool {
        !matches!(
            self,
            Self::Unchecked | Self::ClusterVersionTooOld | Self::Unreachable(_) | Self::ReadOnly
        )
    }

    /// Whether the ownership check was inconclusive, so the cluster may still own the prefix. A damaged
    /// timeline counts, because it may have been corrupted in transit.
    pub(crate) fn is_undecided(&self) -> bool {
        matches!(
            self,
            Self::Unchecked | Self::Unreachable(_) | Self::Damaged { .. }
        )
    }

    /// Whether the next check may succeed without any change in the cluster, as when a volume is mounted again.
    pub(super) fn may_end_soon(&self) -> bool {
        matches!(
            self,
            Self::Unreachable(_)
                | Self::Damaged { .. }
                | Self::Missing { .. }
                | Self::PrefixInUse { .. }
        )
    }

    /// A name for the kind of reason.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Unchecked => "unchecked",
            Self::ClusterVersionTooOld => "cluster_version_too_old",
            Self::Unreachable(_) => "unreachable",
            Self::ReadOnly => "read_only",
            Self::PrefixInUse { .. } => "prefix_in_use",
            Self::Superseded { .. } | Self::LaterBackup { .. } => "superseded",
            Self::Missing { .. } => "missing",
            Self::Diverged => "diverged",
            Self::Damaged { .. } => "damaged",
        }
    }
}

impl From<StoreError> for NotOwner {
    fn from(error: StoreError) -> Self {
        Self::Unreachable(error.to_string())
    }
}

impl From<TimelineError> for NotOwner {
    fn from(error: TimelineError) -> Self {
        match error {
            TimelineError::Store(error) => error.into(),
            TimelineError::Damaged { store, key, reason } => Self::Damaged { store, key, reason },
        }
    }
}

/// Why the cluster did not begin anew.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResetError {
    #[error(
        "{store} is not empty: it has {}; set chronik.remote.url to an empty prefix on all nodes first",
        escape(key)
    )]
    NotEmpty { store: String, key: String },
    #[error(
        "topic {0} is tiered, so its older records may be only in the former store; copy that store's objects to the new prefix instead, or give those records up with remote.storage.enable=false and remote.log.delete.on.disable=true"
    )]
    Tiered(String),
    #[error(transparent)]
    NotOwner(#[from] NotOwner),
}
