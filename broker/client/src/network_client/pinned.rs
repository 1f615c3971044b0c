//! A client that uses only the brokers of one cluster. It runs for months, and meanwhile a name or
//! an address may be given to a broker of another cluster.

use std::sync::Arc;

use chronik_protocol::message;
use kafka_wire::MetadataRequest;
use parking_lot::Mutex;

use super::NetworkClient;
use crate::{BrokerConnection, ClientError};

impl NetworkClient {
    /// A new client with the same way to the brokers, which checks the cluster's id on each
    /// connection that it opens.
    pub fn pinned_to(&self, cluster_id: Arc<str>) -> Arc<Self> {
        Arc::new(Self {
            bootstrap_servers: self.bootstrap_servers.clone(),
            security: Arc::clone(&self.security),
            client_id: self.client_id,
            connector: self.connector.clone(),
            cluster_id: Some(cluster_id),
            brokers: Mutex::default(),
            connections: Mutex::default(),
            retry_monitor: Mutex::default(),
            on_delay: Arc::clone(&self.on_delay),
        })
    }

    /// The brokers to try besides the bootstrap servers. Only a pinned client has any, because it
    /// notices if an old address belongs to another cluster by now.
    pub(super) fn fallback_addresses(&self) -> Vec<String> {
        if self.cluster_id.is_none() {
            return Vec::new();
        }
        self.brokers.lock().values().cloned().collect()
    }

    pub(super) async fn check_cluster(&self, broker: &BrokerConnection) -> Result<(), ClientError> {
        let Some(expected) = self.cluster_id.as_deref() else {
            return Ok(());
        };
        let request = message!(MetadataRequest {
            topics: Some(Vec::new()),
            allow_auto_topic_creation: false
        });
        let found = broker.send(&request).await?.cluster_id.unwrap_or_default();
        if found.as_str() == expected {
            return Ok(());
        }
        Err(ClientError::WrongCluster {
            address: broker.address().to_owned(),
            expected: expected.to_owned(),
            found: found.into_string(),
        })
    }
}
