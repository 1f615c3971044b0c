//! The network for the links between nodes, with the security that the settings demand.

use std::path::Path;
use std::sync::Arc;

use chronik_base::io::net::plain::LoopbackOnly;
use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::net::tls::TlsNetwork;
use chronik_base::io::net::{Network, PeerIdentity};
use chronik_config::{LinkSecurity, NodeConfig};

use crate::node::tasks::TaskGroup;
use crate::node::{NodeError, refused};

/// Returns the network for the links to other nodes. `cluster_id` is the id in the data directory.
pub(super) async fn peer_network(
    config: &NodeConfig,
    cluster_id: &str,
    tasks: &mut TaskGroup,
) -> Result<Arc<dyn Network>, NodeError> {
    let network: Arc<dyn Network> = Arc::new(RealNetwork);
    match &config.cluster.link_security {
        LinkSecurity::Insecure => {
            tracing::warn!("links between nodes are in plaintext, because insecure_links is set");
            Ok(network)
        }
        LinkSecurity::LoopbackOnly => Ok(Arc::new(LoopbackOnly::new(network))),
        LinkSecurity::Tls(dir) => {
            let network = TlsNetwork::open(network, dir)
                .await
                .map_err(|error| refused(format!("tls_dir: {error}")))?;
            check_certificate(dir, &network.identity(), cluster_id, config)?;
            let network = Arc::new(network);
            let reloading = network.clone();
            tasks.spawn("reload the TLS credentials", |stop| async move {
                reloading.reload_on_change(stop).await;
                Ok(())
            });
            Ok(network)
        }
    }
}

/// Checks that the certificate belongs to this node. Otherwise all other nodes would reject its
/// connections, and the reason would be hard to find.
fn check_certificate(
    dir: &Path,
    identity: &PeerIdentity,
    cluster_id: &str,
    config: &NodeConfig,
) -> Result<(), NodeError> {
    let node = config.node_id.get();
    if identity.cluster == cluster_id && identity.node == Some(node) {
        return Ok(());
    }
    let owner = match identity.node {
        Some(other) => format!("node {other}"),
        None => "the operator".to_owned(),
    };
    Err(refused(format!(
        "tls_dir {}: the certificate is of {owner} of cluster {}, not of node {node} of cluster {cluster_id}",
        dir.display(),
        identity.cluster
    )))
}
