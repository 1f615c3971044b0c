//! The part of a node's start that restores a backup into a new cluster.

use std::pin::pin;
use std::time::Duration;

use chronik_base::io::rng::Rng;
use chronik_config::{NodeConfig, RestoreConfig};
use chronik_core::metadata::{ClusterVersion, Image, LeaderRecovery, MetadataPlane as _};
use chronik_core::raft::RaftNode;
use chronik_remote::restore::{self, RestoreError, RestoreRequest};
use chronik_remote::store::Store;

use super::{METADATA_PLANE_ENDED, NodeError, failed, refused};

/// How often a node logs again that it waits for the others.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

fn restore_config(config: &NodeConfig) -> Option<&RestoreConfig> {
    config.remote.as_ref()?.restore.as_ref()
}

/// The image from which the node that forms the Raft group begins: that of the backup in its settings,
/// or else an empty one. `version` is the newest that all initial voters understand.
pub(super) async fn first_image(
    config: &NodeConfig,
    store: Option<&Store>,
    cluster_id: &str,
    version: ClusterVersion,
    rng: &Rng,
) -> Result<Image, NodeError> {
    let Some((restore, store)) = restore_config(config).zip(store) else {
        return Ok(Image::empty_at(cluster_id, version));
    };
    if version < ClusterVersion::NEWEST {
        return Err(refused(
            "cannot restore a backup: another initial voter runs an earlier release; run this one on all nodes",
        ));
    }
    let voters = config.cluster.initial_voters.iter();
    let request = RestoreRequest {
        config: restore.clone(),
        cluster_id: cluster_id.to_owned(),
        initial_voters: voters.map(|voter| voter.node).collect(),
    };
    let image = restore::first_image(store, &request, rng).await;
    image.map_err(|error| {
        let message = format!("cannot restore a backup: {error}");
        match error {
            RestoreError::Transient(_) => failed(message),
            _ => refused(message),
        }
    })
}

/// Refuses the start of a node without a store during a restore. As a leader it would begin with an
/// empty log, and the partition's records would be lost.
pub(super) fn check_not_restoring(image: &Image) -> Result<(), NodeError> {
    let mut partitions = image.partitions();
    if image.is_restoring()
        || partitions.any(|(_, it)| it.recovery == Some(LeaderRecovery::Restore))
    {
        return Err(refused(
            "chronik.remote.url is not set, but the cluster is being restored from a backup. Set it as on the other nodes",
        ));
    }
    Ok(())
}

/// Waits until the restored topics have their replicas. A client that came earlier would find the
/// topics missing. The node must be registered, because the controller waits for that.
pub(super) async fn wait_for_topics(raft: &RaftNode, config: &NodeConfig) -> Result<(), NodeError> {
    let claim = raft.image().timeline_claim().copied();
    if restore_config(config).is_some() && claim.and_then(|it| it.restored_from).is_none() {
        tracing::warn!(
            "chronik.restore.backup is ignored, because this node's cluster exists already; a restore needs empty data directories, and the setting on the first of the initial voters"
        );
    }
    let mut images = raft.subscribe();
    let mut placed = pin!(async { images.wait_for(|it| !it.is_restoring()).await.map(drop) });
    loop {
        match tokio::time::timeout(LOG_INTERVAL, &mut placed).await {
            Ok(placed) => return placed.map_err(|_| failed(METADATA_PLANE_ENDED)),
            Err(_elapsed) => tracing::info!(
                "the restored topics wait for the other nodes; are all initial voters running?"
            ),
        }
    }
}
