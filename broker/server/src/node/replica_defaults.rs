//! What a node does at its start so that topics get the replication that its settings mean.

use std::sync::Arc;
use std::time::Duration;

use chronik_config::{ClusterConfig, Settings};
use chronik_core::metadata::{
    Capability, Command, ConfigResource, DEFAULT_REPLICAS, Image, MIN_INSYNC_REPLICAS,
    MetadataPlane, ProposeError,
};
use tokio_util::sync::CancellationToken;

use super::tasks::TaskResult;
use super::{METADATA_PLANE_ENDED, NodeError, failed};

/// How long the nodes of a new cluster wait for each other. They register within moments, because a
/// cluster is formed only when all its initial voters answer.
const PEERS_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a proposal that no leader has answered.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Waits until there are nodes for all replicas of a topic, if the cluster is going to have them.
pub(super) async fn wait_for_first_nodes(metadata: &dyn MetadataPlane, cluster: &ClusterConfig) {
    let expected = cluster.initial_voters.len().min(DEFAULT_REPLICAS);
    let mut images = metadata.subscribe();
    let registered = images.wait_for(|image| image.nodes().count() >= expected);
    if tokio::time::timeout(PEERS_TIMEOUT, registered)
        .await
        .is_err()
    {
        tracing::warn!(
            "not all initial voters have registered; new topics get their other replicas when they do"
        );
    }
}

/// The command that stores this node's `min.insync.replicas` for a cluster that has none. Leaders and the
/// controller must agree on it (KIP-966), so they read it from the metadata only.
fn minimum_to_store(image: &Image, settings: &Settings) -> Option<Command> {
    let resource = ConfigResource::BrokerDefault;
    if image.config(&resource, MIN_INSYNC_REPLICAS).is_some() {
        return None;
    }
    // Nodes of earlier releases expect a value.
    let implied = (!image.supports(Capability::DefaultReplication)).then_some("1");
    let configured = settings.config().broker.get(MIN_INSYNC_REPLICAS);
    let value = configured.map(|it| it.trim()).or(implied)?;
    let changes = vec![(MIN_INSYNC_REPLICAS.to_owned(), Some(value.to_owned()))];
    Some(Command::SetConfigs { resource, changes })
}

/// A node that gets a snapshot meanwhile does not learn the outcome of its proposal, so it looks at the
/// image again.
pub(super) async fn store_minimum(
    metadata: &dyn MetadataPlane,
    settings: &Settings,
) -> Result<(), NodeError> {
    const MAX_RETRIES: u32 = 3;
    let mut retries = 0;
    while let Some(command) = minimum_to_store(&metadata.image(), settings) {
        match metadata.propose(command).await {
            Err(ProposeError::TimedOut | ProposeError::LeaderChanged) if retries < MAX_RETRIES => {
                retries += 1;
            }
            outcome => return outcome.map(drop).map_err(failed),
        }
    }
    Ok(())
}

/// Raising the cluster version removes a stored minimum of 1, because it can't tell whether that was
/// configured. A node that has it in its settings stores it again.
pub(super) async fn keep_configured_minimum(
    metadata: Arc<dyn MetadataPlane>,
    settings: Arc<Settings>,
    stop: CancellationToken,
) -> TaskResult {
    let keep = async {
        let mut images = metadata.subscribe();
        let raised = images.wait_for(|it| it.supports(Capability::DefaultReplication));
        raised.await.map(drop).map_err(|_| METADATA_PLANE_ENDED)?;
        while let Err(error) = store_minimum(&*metadata, &settings).await {
            tracing::warn!(%error, "could not store {MIN_INSYNC_REPLICAS}; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
        }
        std::future::pending().await
    };
    stop.run_until_cancelled(keep).await.unwrap_or(Ok(()))
}

#[cfg(test)]
mod tests {
    use chronik_config::load;
    use chronik_core::metadata::testing::InMemoryMetadata;
    use chronik_core::metadata::{ClusterVersion, MinInsync};

    use super::*;

    fn settings(minimum: Option<&str>) -> Arc<Settings> {
        let given = minimum.map(|it| (MIN_INSYNC_REPLICAS.to_owned(), it.to_owned()));
        Arc::new(Settings::new(load(None, [], given).expect("valid")))
    }

    #[tokio::test(start_paused = true)]
    async fn an_upgraded_cluster_gets_the_default_minimum_unless_it_had_set_its_own() {
        for (configured, before, after) in [
            (None, 1, MinInsync::Default),
            (Some("1"), 1, MinInsync::Set(1)),
            (Some("3"), 3, MinInsync::Set(3)),
        ] {
            let metadata = InMemoryMetadata::at(ClusterVersion::SELF_HEALING);
            let settings = settings(configured);
            let minimum = || metadata.image().min_insync_replicas(&"t".into());
            store_minimum(&*metadata, &settings).await.expect("applied");
            assert_eq!(minimum(), MinInsync::Set(before));

            let raise = Command::SetClusterVersion(ClusterVersion::SAFE_DEFAULTS);
            metadata.propose(raise).await.expect("applied");
            let keep = keep_configured_minimum(metadata.clone(), settings, Default::default());
            let ended = tokio::time::timeout(RETRY_DELAY, keep).await;
            assert!(ended.is_err(), "it runs until the node stops");
            assert_eq!(minimum(), after, "{configured:?}");
        }
    }

    #[test]
    fn a_new_cluster_stores_only_a_minimum_that_is_configured() {
        let image = Image::empty("cluster");
        assert_eq!(minimum_to_store(&image, &settings(None)), None);
        assert!(minimum_to_store(&image, &settings(Some("1"))).is_some());
    }
}
