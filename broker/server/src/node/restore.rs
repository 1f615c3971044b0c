//! The part of a node's start that restores a backup into a new cluster.

use std::pin::pin;
use std::time::Duration;

use chronik_config::{ConfigLayers, NodeConfig, RestoreConfig, RestoreMode};
use chronik_core::metadata::{ClusterVersion, Image, LeaderRecovery, MetadataPlane as _};
use chronik_core::raft::{RaftNode, RaftOptions};
use chronik_remote::restore::{self, RestoreError, RestoreRequest};
use chronik_remote::store::Store;

use super::{METADATA_PLANE_ENDED, NodeError, failed, refused};
use crate::datadir::DataDir;

/// How often a node logs again that it waits for the others.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// After so many refusals a supervisor restarts the node. It would get the prefix in the first outage of
/// the cluster that uses it, with nobody watching.
const MAX_REFUSALS: usize = 3;

fn restore_config(config: &NodeConfig) -> Option<&RestoreConfig> {
    config.remote.as_ref()?.restore.as_ref()
}

/// The image from which the node that forms the Raft group begins: that of the backup in its settings,
/// or else an empty one. `version` is the newest that all initial voters understand.
pub(super) async fn first_image(
    config: &NodeConfig,
    store: Option<&Store>,
    options: &RaftOptions,
    dir: &DataDir,
    version: ClusterVersion,
) -> Result<Image, NodeError> {
    let (cluster_id, rng): (&str, _) = (&options.local.cluster_id, &options.rng);
    let (Some(remote), Some(restore), Some(store)) =
        (&config.remote, restore_config(config), store)
    else {
        return Ok(Image::empty_at(cluster_id, version));
    };
    if version < ClusterVersion::NEWEST {
        return Err(refused(
            "cannot restore a backup: another initial voter runs an earlier release; run this one on all nodes",
        ));
    }
    let refusals = dir.refused_restores(cluster_id).map_err(failed)?;
    let source = match &restore.mode {
        RestoreMode::TakeOverIfUnused if refusals >= MAX_REFUSALS => {
            return Err(refused(format!(
                "cannot restore a backup: {} was, or may have been, in use by another cluster at {refusals} starts, so this node no longer takes it by itself; for a drill, set chronik.restore.read.only=true; to replace that cluster, set chronik.restore.take.over=true",
                store.name()
            )));
        }
        RestoreMode::CopyFrom(source) => {
            Some(Store::open(source, options.disk.clone(), rng.clone()).map_err(refused)?)
        }
        _ => None,
    };
    let voters = config.cluster.initial_voters.iter();
    let request = RestoreRequest {
        config: restore.clone(),
        cluster_id: cluster_id.to_owned(),
        initial_voters: voters.map(|voter| voter.node).collect(),
        source,
        layers: ConfigLayers::from_static(config),
        backup_interval: remote.backup.interval,
        now_ms: options.clock.wall_ms(),
    };
    let image = restore::first_image(store, &request, rng).await;
    let count = match &image {
        Ok(_) => 0,
        Err(RestoreError::InUse { .. } | RestoreError::MayBeInUse(_)) => refusals + 1,
        Err(_) => refusals,
    };
    if count != refusals {
        dir.set_refused_restores(cluster_id, count)
            .map_err(failed)?;
    }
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
