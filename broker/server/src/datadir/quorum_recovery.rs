//! Opens the directory of a stopped node to make it the only voter.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::disk::Disk;
use chronik_core::raft::RaftError;
use chronik_core::raft::peers::MemberId;
pub use chronik_core::raft::quorum_recovery::{QuorumRecoveryError, RecoveryPlan};
use uuid::Uuid;

use super::identity::read_identity;
use super::{DataDir, DataDirError};

impl DataDir {
    /// Locks the directory that has the metadata of a stopped node, whichever node that is. Changes no file.
    /// Returns `None` if no node has been part of a cluster with it.
    pub fn open_stopped(disk: Arc<dyn Disk>, path: &Path) -> Result<Option<Self>, DataDirError> {
        // Any other error comes again below, with its context.
        if disk.exists(path).is_ok_and(|exists| !exists) {
            return Err(DataDirError::NotFound(path.to_owned()));
        }
        let Some(stored) = read_identity(&*disk, path)?.filter(|it| it.formed) else {
            return Ok(None);
        };
        let identity = stored.identity;
        Self::open(disk, path, identity.node, None, || identity.directory).map(Some)
    }

    /// See [`RecoveryPlan::read`].
    pub fn plan_quorum_recovery(
        &self,
        lost: Option<BTreeSet<NodeId>>,
        id: Uuid,
    ) -> Result<Option<RecoveryPlan>, QuorumRecoveryError> {
        let local = MemberId {
            node: self.identity.node,
            directory: self.identity.directory,
        };
        let (dirs, is_clean) = (
            (&*self.meta_dir(), self.path()),
            self.clean_shutdown.is_some(),
        );
        RecoveryPlan::read(&*self.disk, dirs, is_clean, local, lost, id)
    }

    pub fn recover_quorum(&self, plan: &RecoveryPlan) -> Result<(), RaftError> {
        plan.write(&*self.disk, &self.meta_dir())
    }
}
