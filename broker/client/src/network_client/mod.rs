//! The client of a cluster: it finds the brokers and keeps connections to them.

mod pinned;
#[cfg(test)]
mod tests;
mod topic_metadata;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::find_coordinator_response::Coordinator;
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use kafka_wire_core::StrBytes;
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::topic_metadata::{PartitionMetadata, TopicMetadata};
use super::connection::CLIENT_ID;
use super::error::{Needs, check, check_topic};
use super::retry::{DelayCallback, RetryMonitor, retry, retry_while};
use super::{BrokerConnection, ClientError, ClientSecurity, Connector, connector};

/// How long the automatic creation of a topic may take.
const TOPIC_CREATION_TIMEOUT: Duration = Duration::from_secs(3);
/// The first version of FindCoordinator that has a list of keys (KIP-699).
const BATCHED_FIND_COORDINATOR: i16 = 4;

/// What a connection is for. A broker answers the requests of a connection in order. On a slow link
/// a small request would wait behind megabytes of records, until it times out. So records have
/// connections of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    /// All requests except Produce and Fetch.
    Control,
    /// Produce and Fetch.
    Records,
}

/// A client of a cluster, which is found through its bootstrap servers.
pub struct NetworkClient {
    /// `HOST:PORT[,HOST:PORT…]`
    bootstrap_servers: String,
    security: Arc<ClientSecurity>,
    client_id: &'static str,
    /// Replaces TCP, `security` and `client_id`.
    connector: Option<Arc<dyn Connector>>,
    /// The id of the only cluster whose brokers the client may use.
    cluster_id: Option<Arc<str>>,
    /// The address of each broker, from the last Metadata response.
    brokers: Mutex<BTreeMap<i32, String>>,
    /// The last connection to each address for each purpose. It may be closed.
    connections: Mutex<BTreeMap<(String, Purpose), Arc<BrokerConnection>>>,
    retry_monitor: Mutex<RetryMonitor>,
    on_delay: DelayCallback,
}

impl NetworkClient {
    /// Connects to the first bootstrap server that answers, in plaintext and without a login.
    pub async fn connect(bootstrap_servers: &str) -> Result<Arc<Self>, ClientError> {
        Self::connect_with(
            bootstrap_servers,
            ClientSecurity::default(),
            Arc::new(|_| ()),
        )
        .await
    }

    /// Like `connect`, with TLS and SASL. `on_delay` is called when retries or responses take long.
    pub async fn connect_with(
        bootstrap_servers: &str,
        security: ClientSecurity,
        on_delay: DelayCallback,
    ) -> Result<Arc<Self>, ClientError> {
        let client = Arc::new(Self::new(bootstrap_servers, security, on_delay));
        client.any_broker().await?;
        Ok(client)
    }

    /// A client with a `client.id` of its own. It connects when it is first used.
    pub fn named(
        client_id: &'static str,
        bootstrap_servers: &str,
        security: ClientSecurity,
    ) -> Arc<Self> {
        Arc::new(Self {
            client_id,
            ..Self::new(bootstrap_servers, security, Arc::new(|_| ()))
        })
    }

    /// A client that reaches the brokers through a connector, beginning with these nodes. It
    /// connects when it is first used.
    pub fn through(connector: Arc<dyn Connector>, bootstrap_nodes: &[i32]) -> Arc<Self> {
        let addresses = bootstrap_nodes.iter().copied().map(connector::address_of);
        let addresses = addresses.collect::<Vec<_>>().join(",");
        Arc::new(Self {
            connector: Some(connector),
            ..Self::new(&addresses, ClientSecurity::default(), Arc::new(|_| ()))
        })
    }

    /// The address to connect to for a broker that advertises this host and port.
    fn address_of(&self, node: i32, host: &str, port: i32) -> String {
        match self.connector {
            Some(_) => connector::address_of(node),
            None => format!("{host}:{port}"),
        }
    }

    fn new(bootstrap_servers: &str, security: ClientSecurity, on_delay: DelayCallback) -> Self {
        Self {
            bootstrap_servers: bootstrap_servers.to_owned(),
            security: Arc::new(security),
            client_id: CLIENT_ID,
            connector: None,
            cluster_id: None,
            brokers: Mutex::default(),
            connections: Mutex::default(),
            retry_monitor: Mutex::default(),
            on_delay,
        }
    }

    /// A client without bootstrap servers.
    #[cfg(test)]
    pub(super) fn unconnected() -> Arc<Self> {
        Arc::new(Self::new("", ClientSecurity::default(), Arc::new(|_| ())))
    }

    /// Notes that a request is retried because of this error. Calls `on_delay` if retries take
    /// long.
    pub(super) fn record_retry(&self, why: &ClientError) {
        if self.retry_monitor.lock().record(Instant::now()) {
            (self.on_delay)(why);
        }
    }

    /// A connection to any bootstrap server. Open connections come first, because another server
    /// may hang. Servers whose connection has failed come last, for the same reason.
    ///
    /// A pinned client also uses the other brokers that it knows.
    pub async fn any_broker(&self) -> Result<Arc<BrokerConnection>, ClientError> {
        let others = self.fallback_addresses();
        let mut addresses: Vec<&str> = self
            .bootstrap_servers
            .split(',')
            .map(str::trim)
            .filter(|address| !address.is_empty())
            .collect();
        for other in &others {
            if !addresses.contains(&other.as_str()) {
                addresses.push(other);
            }
        }
        let open = |address: &&str| self.open_connection(address, Purpose::Control);
        if let Some(connection) = addresses.iter().find_map(open) {
            return Ok(connection);
        }
        addresses.sort_by_key(|address| self.was_connected(address));
        let (mut last_error, mut wrong_cluster) = (None, None);
        for address in addresses {
            match self.connection(address, Purpose::Control).await {
                Ok(connection) => return Ok(connection),
                Err(why) if why.is_retriable() => last_error = Some(why),
                Err(why @ ClientError::WrongCluster { .. }) => wrong_cluster = Some(why),
                // The other servers would refuse the same credentials.
                Err(why) => return Err(why),
            }
        }
        let error = wrong_cluster.or(last_error);
        Err(error.unwrap_or_else(|| ClientError::Connect {
            address: self.bootstrap_servers.clone(),
            why: "not HOST:PORT[,HOST:PORT…]".to_owned(),
        }))
    }

    /// Opens new connections for all further requests. The old ones close after their last
    /// response.
    pub fn reconnect(&self) {
        self.connections.lock().clear();
    }

    /// The end of the last throttle time of any connection. It may be past.
    pub fn throttled_until(&self) -> Option<Instant> {
        let connections = self.connections.lock();
        connections
            .values()
            .filter_map(|it| it.throttled_until())
            .max()
    }

    /// Whether there was a connection to this address, which may be closed now.
    fn was_connected(&self, address: &str) -> bool {
        let key = (address.to_owned(), Purpose::Control);
        self.connections.lock().contains_key(&key)
    }

    fn open_connection(&self, address: &str, purpose: Purpose) -> Option<Arc<BrokerConnection>> {
        self.connections
            .lock()
            .get(&(address.to_owned(), purpose))
            .filter(|connection| !connection.is_closed())
            .cloned()
    }

    /// The connection to an address. It is opened if necessary.
    async fn connection(
        &self,
        address: &str,
        purpose: Purpose,
    ) -> Result<Arc<BrokerConnection>, ClientError> {
        if let Some(connection) = self.open_connection(address, purpose) {
            return Ok(connection);
        }
        // Boxed, because the future is large, and rarely needed.
        let opened = Arc::new(Box::pin(self.open(address)).await?);
        let mut connections = self.connections.lock();
        // Another task may have opened a connection in the meantime. Then all tasks use that one,
        // because a producer takes another connection for a new leader.
        let kept = connections
            .entry((address.to_owned(), purpose))
            .or_insert_with(|| opened.clone());
        if kept.is_closed() {
            *kept = opened;
        }
        Ok(kept.clone())
    }

    async fn open(&self, address: &str) -> Result<BrokerConnection, ClientError> {
        let on_delay = self.on_delay.clone();
        let opened = if let Some(connector) = self.connector.as_deref() {
            BrokerConnection::open_through(connector, address, on_delay).await?
        } else {
            let security = self.security.clone();
            BrokerConnection::open_as(self.client_id, address, security, on_delay).await?
        };
        self.check_cluster(&opened).await?;
        Ok(opened)
    }

    /// Opens a connection to a broker that no other user of this client gets.
    pub async fn own_connection(&self, id: i32) -> Result<BrokerConnection, ClientError> {
        let address = self.address_of_node(id).await?;
        let opened = Box::pin(self.open(&address)).await;
        opened.map_err(|why| why.at_node(id))
    }

    /// The connection to a broker by its node id, for all requests except Produce and Fetch.
    pub async fn broker(&self, id: i32) -> Result<Arc<BrokerConnection>, ClientError> {
        self.connection_to_node(id, Purpose::Control).await
    }

    /// The connection to a partition's leader by its node id, for Produce and Fetch.
    pub(super) async fn leader(&self, id: i32) -> Result<Arc<BrokerConnection>, ClientError> {
        self.connection_to_node(id, Purpose::Records).await
    }

    async fn connection_to_node(
        &self,
        id: i32,
        purpose: Purpose,
    ) -> Result<Arc<BrokerConnection>, ClientError> {
        let address = self.address_of_node(id).await?;
        self.connection(&address, purpose)
            .await
            .map_err(|why| why.at_node(id))
    }

    async fn address_of_node(&self, id: i32) -> Result<String, ClientError> {
        let known = || self.brokers.lock().get(&id).cloned();
        if let Some(address) = known() {
            return Ok(address);
        }
        self.metadata(Some(&[])).await?;
        known().ok_or_else(|| ClientError::Connect {
            address: format!("node {id}"),
            why: "the cluster has no such node".to_owned(),
        })
    }

    /// The connection to the active controller, which handles changes of topics and settings.
    pub async fn controller(&self) -> Result<Arc<BrokerConnection>, ClientError> {
        let id = self.metadata(Some(&[])).await?.controller_id;
        self.broker(id).await
    }

    /// The connection to a group's coordinator. Waits while the group has none.
    pub async fn coordinator(&self, group: &str) -> Result<Arc<BrokerConnection>, ClientError> {
        let found = self.find_coordinator("group", 0, group).await;
        found.needs(AclOperation::Describe, ResourceType::Group, group)
    }

    /// The connection to the coordinator of a transactional id. Waits while it has none.
    pub(super) async fn transaction_coordinator(
        &self,
        id: &str,
    ) -> Result<Arc<BrokerConnection>, ClientError> {
        let found = self.find_coordinator("transaction", 1, id).await;
        found.needs(AclOperation::Describe, ResourceType::TransactionalId, id)
    }

    async fn find_coordinator(
        &self,
        kind: &str,
        key_type: i8,
        key: &str,
    ) -> Result<Arc<BrokerConnection>, ClientError> {
        retry(self, || async {
            let broker = self.any_broker().await?;
            let coordinator = ask_for_coordinator(&broker, key_type, key).await?;
            let coordinator = coordinator.ok_or_else(|| {
                ClientError::refused(
                    format!("{kind} {key}"),
                    ErrorCode::CoordinatorNotAvailable.code(),
                    None,
                )
            })?;
            check(
                || format!("{kind} {key}"),
                coordinator.error_code,
                coordinator.error_message.as_deref(),
            )?;
            let address = self.address_of(coordinator.node_id, &coordinator.host, coordinator.port);
            self.connection(&address, Purpose::Control)
                .await
                .map_err(|why| why.at_node(coordinator.node_id))
        })
        .await
    }

    /// Fetches the metadata of the named topics, or of all. The brokers' addresses come with it.
    pub async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse, ClientError> {
        self.fetch_metadata(&*self.any_broker().await?, topics, false)
            .await
    }

    /// Like `metadata`, from a certain broker. Another one may be out of date.
    pub async fn metadata_from(
        &self,
        broker: i32,
        topics: Option<&[&str]>,
    ) -> Result<MetadataResponse, ClientError> {
        self.fetch_metadata(&*self.broker(broker).await?, topics, false)
            .await
    }

    async fn fetch_metadata(
        &self,
        broker: &BrokerConnection,
        topics: Option<&[&str]>,
        create: bool,
    ) -> Result<MetadataResponse, ClientError> {
        let topics = topics.map(|names| {
            let topic = |name: &&str| {
                message!(MetadataRequestTopic {
                    name: Some(StrBytes::from(*name))
                })
            };
            names.iter().map(topic).collect()
        });
        let request = message!(MetadataRequest {
            topics,
            allow_auto_topic_creation: create
        });
        let response = broker.send(&request).await?;
        let addresses = response
            .brokers
            .iter()
            .map(|it| (it.node_id, self.address_of(it.node_id, &it.host, it.port)));
        // A broker that has just started may know none.
        if !response.brokers.is_empty() {
            *self.brokers.lock() = addresses.collect();
        }
        Ok(response)
    }

    /// Fetches the metadata of one topic.
    pub async fn topic(&self, name: &str) -> Result<TopicMetadata, ClientError> {
        let topic = self.fetch_topic(name, false).await;
        topic.needs(AclOperation::Describe, ResourceType::Topic, name)
    }

    /// Like `topic`. If the topic does not exist, the broker creates it, provided that
    /// `auto.create.topics.enable` is set.
    pub async fn topic_or_create(&self, name: &str) -> Result<TopicMetadata, ClientError> {
        retry_while(TOPIC_CREATION_TIMEOUT, ClientError::is_retriable, || {
            self.fetch_topic(name, true)
        })
        .await
    }

    async fn fetch_topic(&self, name: &str, create: bool) -> Result<TopicMetadata, ClientError> {
        let broker = self.any_broker().await?;
        let response = self.fetch_metadata(&broker, Some(&[name]), create).await?;
        let topic = response
            .topics
            .into_iter()
            .next()
            .ok_or_else(|| ClientError::no_topic(name))?;
        if create && topic.is_internal && topic.error_code != ErrorCode::None.code() {
            return Err(ClientError::internal_topic(format!("topic {name}")));
        }
        check_topic(name, || format!("topic {name}"), topic.error_code, None)?;
        Ok(topic.into())
    }

    /// Fetches the metadata of all topics, ordered by name.
    pub async fn topics(&self) -> Result<Vec<TopicMetadata>, ClientError> {
        let response = self.metadata(None).await?;
        let mut topics: Vec<TopicMetadata> = response.topics.into_iter().map(Into::into).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }
}

async fn ask_for_coordinator(
    broker: &BrokerConnection,
    key_type: i8,
    key: &str,
) -> Result<Option<Coordinator>, ClientError> {
    let key = StrBytes::from(key);
    if broker.version_of::<FindCoordinatorRequest>()? >= BATCHED_FIND_COORDINATOR {
        let request = message!(FindCoordinatorRequest {
            coordinator_keys: vec![key],
            key_type
        });
        return Ok(broker.send(&request).await?.coordinators.into_iter().next());
    }
    let request = message!(FindCoordinatorRequest { key, key_type });
    let response = broker.send(&request).await?;
    Ok(Some(message!(Coordinator {
        node_id: response.node_id,
        host: response.host,
        port: response.port,
        error_code: response.error_code,
        error_message: response.error_message,
    })))
}
