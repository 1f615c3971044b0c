//! Asks the running brokers about themselves and the cluster.

use kube::ResourceExt;

use super::dereference::{ObservedObjects, all_pools, ordinal};
use super::pods::is_running;
use crate::admin::{AdminResponses, BrokerConnections, Credentials, NodeAddress};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::common::memory::ClusterMemory;

/// Asks the running brokers about themselves and the cluster. Without credentials there are no
/// answers.
pub(crate) async fn ask_brokers(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    credentials: Option<Credentials>,
) -> Result<AdminResponses, ReconcileError> {
    let Some(credentials) = credentials else {
        return Ok(AdminResponses::default());
    };
    let connections = memory.connections.get_or_insert_with(|| {
        BrokerConnections::new(credentials.clone(), context.settings.admin_port)
    });
    connections
        .update(credentials, &broker_addresses(observed))
        .map_err(|status| ReconcileError::Connect(Box::new(status)))?;
    Ok(connections.describe().await)
}

/// The addresses of the running brokers.
fn broker_addresses(observed: &ObservedObjects) -> Vec<NodeAddress> {
    let mut addresses = Vec::new();
    for (pool, _) in all_pools(observed) {
        for pod in observed
            .pods
            .iter()
            .filter(|pod| pod.labels().get(names::POOL) == Some(&pool.name))
        {
            let ip = pod
                .status
                .as_ref()
                .and_then(|status| status.pod_ip.clone())
                .filter(|ip| !ip.is_empty());
            let (Some(ip), true) = (ip, is_running(pod)) else {
                continue;
            };
            let Some(ordinal) = ordinal(&observed.name, &pool.name, &pod.name_any()) else {
                continue;
            };
            addresses.push(NodeAddress {
                node: pool.node_id(ordinal),
                pod: pod.uid().unwrap_or_default(),
                ip,
            });
        }
    }
    addresses
}
