//! Connections to the brokers of one cluster. Each goes to a pod's IP address, and uses mutual TLS:
//! the broker must have the certificate of the node that the pod should run.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Response, Status};

use super::proto::admin_client::AdminClient;
use super::proto::{
    AcquireOperatorLeaseRequest, CheckConfigFileRequest, DescribeClusterRequest,
    DescribeClusterResponse, DescribeConfigsRequest, DescribeNodeRequest, DescribeNodeResponse,
    IsSafeToStopRequest, IsSafeToStopResponse, ListUnhealthyPartitionsRequest, NodesConfig,
    SetConfigsRequest, UnhealthyPartition,
};
use crate::certificates;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A change of the Raft group takes up to 30 s.
const WRITE_TIMEOUT: Duration = Duration::from_secs(40);
/// Enough for a cluster of 1,000 nodes. Brokers truncate longer lists.
pub(crate) const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The operator's certificate, and the CAs that it trusts.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub cluster_id: String,
    /// The certificates of the CAs, PEM.
    pub authorities: Vec<u8>,
    /// The operator's certificate, PEM.
    pub certificate: Vec<u8>,
    /// Its private key, PEM.
    pub key: Vec<u8>,
}

/// The address of a node's pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAddress {
    /// The node that the pod should run.
    pub node: i32,
    /// The pod's UID. A new pod needs a new connection.
    pub pod: String,
    pub ip: String,
}

/// What the brokers answered to the read requests of one reconciliation.
#[derive(Debug, Clone, Default)]
pub struct AdminResponses {
    /// By the node that the pod should run.
    pub nodes: BTreeMap<i32, DescribeNodeResponse>,
    /// The cluster as the Raft leader knows it; `None` without a leader.
    pub cluster: Option<DescribeClusterResponse>,
    /// Whether the node that has the stop grant can stop now; `None` without a grant or without an
    /// answer.
    pub can_stop: Option<IsSafeToStopResponse>,
    /// The unhealthy partitions, those without a leader first. Empty while all have a leader, and without
    /// an answer.
    pub unhealthy: Vec<UnhealthyPartition>,
    /// The settings that all nodes share. `None` without a leader, or if its version can't describe
    /// them.
    pub settings: Option<Vec<NodesConfig>>,
}

struct BrokerConnection {
    address: NodeAddress,
    channel: Channel,
}

/// The connections to the brokers of one cluster.
pub struct BrokerConnections {
    credentials: Credentials,
    by_node: BTreeMap<i32, BrokerConnection>,
    /// The Raft leader, as of the last [`Self::describe`]. It takes the other requests.
    leader: Option<i32>,
    /// The epoch of the operator's lease in this cluster.
    epoch: Option<u64>,
    admin_port: u16,
}

impl BrokerConnections {
    /// Connects only when a request is sent.
    pub fn new(credentials: Credentials, admin_port: u16) -> Self {
        Self {
            credentials,
            by_node: BTreeMap::new(),
            leader: None,
            epoch: None,
            admin_port,
        }
    }

    /// Follows changes of certificates and addresses. Unaffected connections stay open.
    pub fn update(
        &mut self,
        credentials: Credentials,
        addresses: &[NodeAddress],
    ) -> Result<(), Status> {
        if credentials != self.credentials {
            self.credentials = credentials;
            self.by_node.clear();
        }
        self.by_node
            .retain(|_, connection| addresses.contains(&connection.address));
        for address in addresses {
            if !self.by_node.contains_key(&address.node) {
                let connection = BrokerConnection {
                    address: address.clone(),
                    channel: self.channel(address)?,
                };
                self.by_node.insert(address.node, connection);
            }
        }
        Ok(())
    }

    fn channel(&self, address: &NodeAddress) -> Result<Channel, Status> {
        let host = if address.ip.contains(':') {
            format!("[{}]", address.ip)
        } else {
            address.ip.clone()
        };
        let tls = ClientTlsConfig::new()
            .domain_name(certificates::tls_server_name(
                &self.credentials.cluster_id,
                address.node,
            ))
            .ca_certificate(Certificate::from_pem(&self.credentials.authorities))
            .identity(Identity::from_pem(
                &self.credentials.certificate,
                &self.credentials.key,
            ));
        let invalid =
            |why: tonic::transport::Error| Status::internal(format!("connect to {host}: {why}"));
        let endpoint = Endpoint::from_shared(format!("https://{host}:{}", self.admin_port))
            .map_err(invalid)?;
        Ok(endpoint
            .tls_config(tls)
            .map_err(invalid)?
            .connect_timeout(CONNECT_TIMEOUT)
            .connect_lazy())
    }

    fn client(channel: &Channel) -> AdminClient<Channel> {
        AdminClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    /// A client of the Raft leader.
    fn leader_client(&self) -> Option<AdminClient<Channel>> {
        let connection = self.by_node.get(&self.leader?)?;
        Some(Self::client(&connection.channel))
    }

    /// Asks every broker about itself, and the Raft leader about the cluster.
    pub async fn describe(&mut self) -> AdminResponses {
        let requests = self.by_node.iter().map(|(node, connection)| async move {
            let mut client = Self::client(&connection.channel);
            match read(client.describe_node(DescribeNodeRequest {})).await {
                Ok(response) => Some((*node, response)),
                Err(status) => {
                    tracing::debug!(node, why = root_cause(&status), "a broker did not answer");
                    None
                }
            }
        });
        let nodes: BTreeMap<i32, DescribeNodeResponse> =
            join_all(requests).await.into_iter().flatten().collect();
        let cluster = self.describe_cluster(&nodes).await;
        self.leader = cluster
            .as_ref()
            .and_then(|cluster| cluster.raft.as_ref()?.leader);
        let stop_grant = cluster.as_ref().and_then(|cluster| cluster.stop);
        let can_stop = match stop_grant {
            Some(grant) => self.can_stop(grant.node).await,
            None => None,
        };
        let counts = cluster.as_ref().and_then(|cluster| cluster.partitions);
        let unhealthy = if counts.is_some_and(|it| it.offline > 0) {
            self.unhealthy_partitions().await.unwrap_or_default()
        } else {
            Vec::new()
        };
        let settings = self.describe_settings().await;
        AdminResponses {
            nodes,
            cluster,
            can_stop,
            unhealthy,
            settings,
        }
    }

    /// Asks a node whether a broker could start with a configuration file. Returns why not. Earlier versions
    /// can't say, so they have no objection.
    pub async fn check_config_file(
        &self,
        node: i32,
        content: String,
    ) -> Result<Option<String>, Status> {
        let Some(connection) = self.by_node.get(&node) else {
            return Ok(None);
        };
        let mut client = Self::client(&connection.channel);
        match read(client.check_config_file(CheckConfigFileRequest { content })).await {
            Ok(response) => Ok(response.error),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(status),
        }
    }

    /// Asks the Raft leader whether it would set these dynamic settings.
    pub async fn accepts_settings(&self, values: BTreeMap<String, String>) -> Result<bool, Status> {
        let no_leader = || Status::unavailable("there is no Raft leader");
        let mut client = self.leader_client().ok_or_else(no_leader)?;
        let request = SetConfigsRequest {
            values: values.into_iter().collect(),
            validate_only: true,
            ..SetConfigsRequest::default()
        };
        match read(client.set_configs(request)).await {
            Ok(_) => Ok(true),
            Err(status) if status.code() == Code::InvalidArgument => Ok(false),
            Err(status) => Err(status),
        }
    }

    async fn unhealthy_partitions(&self) -> Option<Vec<UnhealthyPartition>> {
        let mut client = self.leader_client()?;
        let listed =
            read(client.list_unhealthy_partitions(ListUnhealthyPartitionsRequest {})).await;
        let listed = listed.inspect_err(|status| {
            tracing::debug!(
                why = root_cause(status),
                "the leader did not list the partitions without a leader"
            );
        });
        Some(listed.ok()?.partitions)
    }

    async fn describe_settings(&self) -> Option<Vec<NodesConfig>> {
        let mut client = self.leader_client()?;
        match read(client.describe_configs(DescribeConfigsRequest {})).await {
            Ok(response) => Some(response.configs),
            Err(status) => {
                tracing::debug!(
                    why = root_cause(&status),
                    "the leader did not describe the settings"
                );
                None
            }
        }
    }

    /// Asks the Raft leader first, then another node that knows a leader.
    pub async fn describe_cluster(
        &self,
        nodes: &BTreeMap<i32, DescribeNodeResponse>,
    ) -> Option<DescribeClusterResponse> {
        let is_member =
            |node: &DescribeNodeResponse| node.cluster_id == self.credentials.cluster_id;
        let mut candidates: Vec<i32> = nodes
            .iter()
            .filter(|(_, node)| is_member(node) && node.leader.is_some())
            .map(|(id, _)| *id)
            .collect();
        candidates.sort_by_key(|id| nodes[id].leader != Some(*id));
        let has_leader = |response: &DescribeClusterResponse| {
            let raft = response.raft.as_ref();
            raft.is_some_and(|raft| raft.leader.is_some())
        };
        for node in candidates.into_iter().take(2) {
            let mut client = Self::client(&self.by_node[&node].channel);
            match read(client.describe_cluster(DescribeClusterRequest { latest: true })).await {
                Ok(response) if has_leader(&response) => return Some(response),
                Ok(_) => {}
                Err(status) => {
                    tracing::debug!(
                        node,
                        why = root_cause(&status),
                        "a broker did not describe the cluster"
                    );
                }
            }
        }
        None
    }

    /// Asks whether a node can stop now, and which partitions would become unavailable. `None`
    /// without an answer.
    pub async fn can_stop(&self, node: i32) -> Option<IsSafeToStopResponse> {
        let mut client = self.leader_client()?;
        match read(client.is_safe_to_stop(IsSafeToStopRequest { node })).await {
            Ok(response) => Some(response),
            Err(status) => {
                tracing::debug!(
                    node,
                    why = root_cause(&status),
                    "the leader did not say whether a node can stop"
                );
                None
            }
        }
    }

    /// A client for writes, and the epoch of the operator's lease, which every write carries.
    pub async fn write_client(
        &mut self,
        holder: &str,
    ) -> Result<(AdminClient<Channel>, u64), Status> {
        let (channel, epoch) = self.write_channel(holder).await?;
        Ok((Self::client(&channel), epoch))
    }

    /// Like [`Self::write_client`], for any service.
    pub async fn write_channel(&mut self, holder: &str) -> Result<(Channel, u64), Status> {
        let connection = self
            .leader
            .and_then(|leader| self.by_node.get(&leader))
            .or_else(|| self.by_node.values().next())
            .ok_or_else(|| Status::unavailable("no broker is running"))?;
        let mut client = Self::client(&connection.channel);
        let epoch = if let Some(epoch) = self.epoch {
            epoch
        } else {
            let request = AcquireOperatorLeaseRequest {
                holder: holder.to_owned(),
            };
            write(client.acquire_operator_lease(request)).await?.epoch
        };
        self.epoch = Some(epoch);
        Ok((connection.channel.clone(), epoch))
    }

    /// Forgets the operator's lease if a write failed because another operator has a newer one.
    /// Returns whether that is the case.
    pub fn forget_lost_lease<T>(&mut self, outcome: &Result<T, Status>) -> bool {
        let is_lost = outcome
            .as_ref()
            .is_err_and(|status| status.code() == Code::PermissionDenied);
        if is_lost {
            self.epoch = None;
        }
        is_lost
    }

    /// Forgets the operator's lease if it still has this epoch, which the brokers have refused.
    pub fn forget_epoch(&mut self, refused: u64) {
        self.epoch.take_if(|epoch| *epoch == refused);
    }
}

async fn with_timeout<T>(
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    tokio::time::timeout(timeout, call)
        .await
        .unwrap_or_else(|_| {
            let seconds = timeout.as_secs();
            Err(Status::deadline_exceeded(format!(
                "no answer within {seconds} s"
            )))
        })
        .map(Response::into_inner)
}

/// Waits for the answer to a read request.
async fn read<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    with_timeout(READ_TIMEOUT, call).await
}

/// Waits for the answer to a write request.
pub(crate) async fn write<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    with_timeout(WRITE_TIMEOUT, call).await
}

/// The message of the innermost error. The outer ones only say "transport error".
pub(crate) fn root_cause(status: &Status) -> String {
    let mut message = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(inner) = source {
        message = inner.to_string();
        source = inner.source();
    }
    message
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use tonic::service::Routes;
    use tonic::transport::Server;
    use tonic::transport::server::{ServerTlsConfig, TcpIncoming};

    use super::*;
    use crate::certificates::{
        CA, CERTIFICATE, CaPurpose, ClusterCa, KEY, node_certificates, operator_certificate,
    };

    /// Node 1 now answers at the former address of node 0. It must not get node 0's requests.
    #[tokio::test]
    async fn a_node_is_asked_that_shows_the_certificate_of_the_node_that_is_meant() {
        let now = Timestamp::now();
        let authorities = ClusterCa::load_or_create(CaPurpose::Nodes, None, "c1", now, false)
            .expect("an authority can be made");
        let nodes = node_certificates(&authorities, "c1", &[("a-1".to_owned(), 1)], None, now)
            .expect("a certificate");
        let mut own = operator_certificate(&authorities, "c1", None, now).expect("a certificate");
        let mut own = |name| own.remove(name).expect("the Secret has it");
        let credentials = Credentials {
            cluster_id: "c1".to_owned(),
            authorities: own(CA),
            certificate: own(CERTIFICATE),
            key: own(KEY),
        };
        let incoming =
            TcpIncoming::bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
        let port = incoming.local_addr().expect("bound").port();
        let tls = ServerTlsConfig::new()
            .identity(Identity::from_pem(&nodes["a-1.crt"], &nodes["a-1.key"]))
            .client_ca_root(Certificate::from_pem(&nodes[CA]));
        let mut server = Server::builder()
            .tls_config(tls)
            .expect("the certificates are valid");
        // The server has no services, so `Unimplemented` means that the TLS handshake succeeded.
        let serving = tokio::spawn(
            server
                .add_routes(Routes::default())
                .serve_with_incoming(incoming),
        );

        let connections = BrokerConnections::new(credentials, port);
        let ask = async |node| {
            let address = NodeAddress {
                node,
                pod: "uid".to_owned(),
                ip: "127.0.0.1".to_owned(),
            };
            let channel = connections.channel(&address).expect("an address");
            let mut client = BrokerConnections::client(&channel);
            read(client.describe_node(DescribeNodeRequest {}))
                .await
                .expect_err("there is no such service")
        };
        assert_eq!(ask(1).await.code(), Code::Unimplemented);
        let other = ask(0).await;
        assert!(
            root_cause(&other).contains("certificate not valid for name"),
            "{}",
            root_cause(&other)
        );
        serving.abort();
    }
}
