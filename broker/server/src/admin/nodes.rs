//! Clients of the admin service. The command line uses them, and nodes ask each other for what only
//! the other one knows.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::net::{Connection, Expected, Network};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};

use super::caller::ClaimedIdentity;
use super::proto::admin_client::AdminClient;
use super::proto::{
    Backup, CreateBackupRequest, DescribeLoadRequest, DescribeLoadResponse, DescribeRaftRequest,
    DescribeReplicasRequest, DescribeReplicasResponse, DescribeUploadsRequest, NodeUploads,
    RaftGroup, UploadPartitionsRequest, UploadPartitionsResponse,
};

/// The timeout of a request to another node. It is short, because a description of the cluster must
/// not wait for a dead node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest response of another node, in bytes. It has room for 100,000 replicas of topics with
/// long names.
const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// A client of the admin service. It sends the caller's identity with each request.
pub type AdminServiceClient = AdminClient<InterceptedService<Channel, ClaimedIdentity>>;

/// The future of a response from another node.
pub type ResponseFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, Status>> + Send + 'a>>;

/// The admin services of the other nodes. `address` is that of the node's gRPC port.
pub trait OtherNodes: Send + Sync + 'static {
    /// Asks a node for its view of the Raft group.
    fn raft<'a>(&'a self, node: NodeId, address: &'a str) -> ResponseFuture<'a, RaftGroup>;

    /// Asks a node for the sizes of its replicas of partitions that are being moved.
    fn replicas<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
    ) -> ResponseFuture<'a, DescribeReplicasResponse>;

    /// Asks a node for the sizes and the traffic of all its replicas.
    fn load<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
    ) -> ResponseFuture<'a, DescribeLoadResponse>;

    /// Asks a node about its work with the object store.
    fn uploads<'a>(&'a self, node: NodeId, address: &'a str) -> ResponseFuture<'a, NodeUploads>;

    /// Asks a leader to upload partitions.
    fn upload<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
        request: UploadPartitionsRequest,
    ) -> ResponseFuture<'a, UploadPartitionsResponse>;

    /// Asks the controller for a backup.
    fn backup<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
        request: CreateBackupRequest,
        timeout: Duration,
    ) -> ResponseFuture<'a, Backup>;
}

/// Asks other nodes over gRPC, and keeps the connections open. With mutual TLS, only the intended
/// node can answer.
pub struct GrpcNodes {
    network: Arc<dyn Network>,
    cluster: String,
    identity: ClaimedIdentity,
    clients: Mutex<BTreeMap<(NodeId, String), AdminServiceClient>>,
}

/// The number of clients after which all are dropped. A cluster has fewer nodes, so most of them
/// must be for old addresses.
const MAX_CLIENTS: usize = 1000;

impl GrpcNodes {
    /// `cluster` is the cluster's id, `identity` that of this node.
    pub fn new(network: Arc<dyn Network>, cluster: &str, identity: ClaimedIdentity) -> Self {
        Self {
            network,
            cluster: cluster.to_owned(),
            identity,
            clients: Mutex::default(),
        }
    }

    fn client(&self, node: NodeId, address: &str) -> Result<AdminServiceClient, Status> {
        let mut clients = self.clients.lock();
        let key = (node, address.to_owned());
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        if clients.len() >= MAX_CLIENTS {
            clients.clear();
        }
        let client = self.new_client(node, address, REQUEST_TIMEOUT)?;
        clients.insert(key, client.clone());
        Ok(client)
    }

    fn new_client(
        &self,
        node: NodeId,
        address: &str,
        timeout: Duration,
    ) -> Result<AdminServiceClient, Status> {
        let expected = Expected {
            cluster: self.cluster.clone(),
            node: Some(node.get()),
        };
        let client = client(
            Arc::clone(&self.network),
            address,
            Some(expected),
            self.identity,
            timeout,
        )?;
        Ok(client.max_decoding_message_size(MAX_RESPONSE_BYTES))
    }
}

impl OtherNodes for GrpcNodes {
    fn uploads<'a>(&'a self, node: NodeId, address: &'a str) -> ResponseFuture<'a, NodeUploads> {
        Box::pin(async move {
            let mut client = self.client(node, address)?;
            Ok(client
                .describe_uploads(DescribeUploadsRequest {})
                .await?
                .into_inner())
        })
    }

    fn upload<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
        request: UploadPartitionsRequest,
    ) -> ResponseFuture<'a, UploadPartitionsResponse> {
        Box::pin(async move {
            let mut client = self.client(node, address)?;
            Ok(client.upload_partitions(request).await?.into_inner())
        })
    }

    fn backup<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
        request: CreateBackupRequest,
        timeout: Duration,
    ) -> ResponseFuture<'a, Backup> {
        Box::pin(async move {
            let mut client = self.new_client(node, address, timeout)?;
            Ok(client.create_backup(request).await?.into_inner())
        })
    }

    fn load<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
    ) -> ResponseFuture<'a, DescribeLoadResponse> {
        Box::pin(async move {
            let mut client = self.client(node, address)?;
            Ok(client
                .describe_load(DescribeLoadRequest {})
                .await?
                .into_inner())
        })
    }

    fn raft<'a>(&'a self, node: NodeId, address: &'a str) -> ResponseFuture<'a, RaftGroup> {
        Box::pin(async move {
            let response = self
                .client(node, address)?
                .describe_raft(DescribeRaftRequest {})
                .await?;
            Ok(response.into_inner())
        })
    }

    fn replicas<'a>(
        &'a self,
        node: NodeId,
        address: &'a str,
    ) -> ResponseFuture<'a, DescribeReplicasResponse> {
        Box::pin(async move {
            let response = self
                .client(node, address)?
                .describe_replicas(DescribeReplicasRequest {})
                .await?;
            Ok(response.into_inner())
        })
    }
}

/// Creates a client of the admin service at `address` (`HOST:PORT`). It connects when it is first
/// used, and again after a connection is lost.
///
/// With mutual TLS, the other end must be `expected`. `identity` is sent with each request, and
/// `timeout` applies to each.
pub fn client(
    network: Arc<dyn Network>,
    address: &str,
    expected: Option<Expected>,
    identity: ClaimedIdentity,
    timeout: Duration,
) -> Result<AdminServiceClient, Status> {
    let channel = channel(network, address, expected, timeout)?;
    Ok(AdminClient::with_interceptor(channel, identity))
}

/// The connection of such a client, for any service on the gRPC port.
pub fn channel(
    network: Arc<dyn Network>,
    address: &str,
    expected: Option<Expected>,
    timeout: Duration,
) -> Result<Channel, Status> {
    // The scheme is always http, because `network` adds TLS if it is configured.
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|why| {
        Status::invalid_argument(format!("{address} is not a valid address: {why}"))
    })?;
    let dialled: Arc<str> = address.into();
    let connector = tower::service_fn(move |_: Uri| {
        let (network, address, expected) =
            (Arc::clone(&network), Arc::clone(&dialled), expected.clone());
        async move {
            let Connection {
                stream, identity, ..
            } = network.dial(&address).await?;
            if let Some(expected) = expected {
                expected.check(&address, identity.as_ref())?;
            }
            Ok::<_, std::io::Error>(TokioIo::new(stream))
        }
    });
    Ok(endpoint
        .connect_timeout(timeout)
        .timeout(timeout)
        .connect_with_connector_lazy(connector))
}
