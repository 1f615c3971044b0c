//! What the parts of this crate need of their node.

use std::sync::Arc;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::io::clock::Clock;
use chronik_base::io::rng::Rng;
use chronik_config::Settings;
use chronik_core::metadata::{Image, MetadataPlane, RemoteLog};
use chronik_core::stream::ReplicaManager;
use tokio::sync::watch;

use crate::ownership::OwnershipState;
use crate::store::Store;

/// The store, and the parts of a node that uploads and downloads work with.
#[derive(Clone)]
pub struct RemoteContext {
    pub node: NodeId,
    pub store: Store,
    pub metadata: Arc<dyn MetadataPlane>,
    pub partitions: Arc<ReplicaManager>,
    pub settings: Arc<Settings>,
    pub clock: Arc<dyn Clock>,
    pub rng: Rng,
    /// Whether this cluster may change the bucket (rule 21).
    pub ownership: watch::Receiver<OwnershipState>,
}

impl RemoteContext {
    /// `chronik.backup.enable`.
    pub fn is_backup_enabled(&self) -> bool {
        let remote = self.settings.config().remote.as_ref();
        remote.is_some_and(|remote| remote.backup.is_enabled)
    }

    pub(crate) fn is_owner(&self) -> bool {
        self.ownership.borrow().is_ok()
    }
}

/// What Raft has of a partition's remote log.
pub(crate) fn remote_log(image: &Image, partition: TopicPartition) -> RemoteLog {
    let record = image.remote_log(&partition);
    record.copied().unwrap_or(RemoteLog::EMPTY)
}
