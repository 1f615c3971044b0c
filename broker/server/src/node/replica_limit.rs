//! Publishes how many replicas this node can hold, and warns when it has nearly so many.

use std::sync::Arc;
use std::time::Duration;

use chronik_config::Settings;
use chronik_core::metadata::propose::propose;
use chronik_core::metadata::{Command, MetadataPlane};
use chronik_core::stream::ReplicaManager;
use tokio_util::sync::CancellationToken;

use super::tasks::TaskResult;

/// The shortest time between two checks, and between two attempts.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Follows the setting, and waits for the cluster version that has the limits.
pub(super) async fn publish(
    metadata: Arc<dyn MetadataPlane>,
    settings: Arc<Settings>,
    partitions: Arc<ReplicaManager>,
    stop: CancellationToken,
) -> TaskResult {
    let node = settings.node();
    let mut images = metadata.subscribe();
    let follow = async {
        let mut was_near = false;
        loop {
            let image = images.borrow_and_update().clone();
            let max = settings.pool_sizes(&image).limits.replicas;
            let replicas = partitions.all().len();
            let is_near = replicas >= (max - max / 4) as usize;
            if is_near && !was_near {
                tracing::warn!(
                    "a limit is near: the node holds {replicas} replicas, and chronik.max.replicas is {max}"
                );
            }
            was_near = is_near;
            let command = Command::SetReplicaLimit { node, max };
            if image.allows(&command) && image.replica_limit(node) != Some(max) {
                if let Err(error) = propose(&*metadata, command).await {
                    tracing::debug!(?error, "the limit of replicas is not published yet");
                }
            } else if images.changed().await.is_err() {
                return;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    stop.run_until_cancelled(follow).await;
    Ok(())
}
