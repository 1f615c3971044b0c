//! gRPC between the coordinators and the partition leaders of different nodes.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, NodeId, TopicId, TopicPartition};
use chronik_base::io::grpc::{self, Link};
use chronik_base::io::net::{Expected, Network};
use chronik_core::metadata::MetadataPlane;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The messages and services of `proto/coordinators.proto`.
#[allow(clippy::pedantic, unreachable_pub)]
pub mod proto {
    tonic::include_proto!("chronik.coordinators.v1");
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than a node waits for a write, so that its own error arrives first.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The connection to one process of a node. The first call opens it.
struct PeerConnection {
    epoch: BrokerEpoch,
    channel: OnceCell<Channel>,
}

/// The connections to other nodes.
pub struct Peers {
    network: Arc<dyn Network>,
    metadata: Arc<dyn MetadataPlane>,
    connections: Mutex<BTreeMap<NodeId, Arc<PeerConnection>>>,
}

impl Peers {
    pub fn new(network: Arc<dyn Network>, metadata: Arc<dyn MetadataPlane>) -> Arc<Self> {
        Arc::new(Self {
            network,
            metadata,
            connections: Mutex::default(),
        })
    }

    /// Makes one call to a node, with a time limit. After an error the call may still take effect,
    /// and the next call opens a new connection.
    ///
    /// The call also fails if the node gets fenced meanwhile. Other nodes then lead its partitions,
    /// but with a stalled disk it doesn't learn that, and answers only after its own timeout.
    pub async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        node: NodeId,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<T, Status> {
        let image = self.metadata.image();
        let (Some(registration), Some(member)) = (image.node(node), image.member(node)) else {
            return Err(Status::unavailable("the node is not registered"));
        };
        let connection = self.connection(node, registration.epoch);
        let scale = self.metadata.timeout_scale();
        let dial = || async {
            let expected = Expected {
                cluster: image.cluster_id().to_owned(),
                node: Some(node.get()),
            };
            let dialled = grpc::dial(&*self.network, &member.address, &expected, scale).await;
            dialled.map(|connection| connection.channel)
        };
        let channel = timeout(
            scale.of(CONNECT_TIMEOUT),
            connection.channel.get_or_try_init(dial),
        )
        .await
        .map_err(|_elapsed| Status::unavailable("connecting timed out"))?
        .map_err(|error| Status::unavailable(error.to_string()))?;
        let response = tokio::select! {
            biased;
            response = timeout(CALL_TIMEOUT, call(channel.clone())) => {
                response.unwrap_or_else(|_elapsed| Err(Status::deadline_exceeded("the call timed out")))
            }
            () = self.fenced(node), if !registration.fenced => Err(Status::unavailable("the node was fenced")),
        };
        if response.is_err() {
            let mut connections = self.connections.lock();
            connections.retain(|_, open| !Arc::ptr_eq(open, &connection));
        }
        response.map(Response::into_inner)
    }

    async fn fenced(&self, node: NodeId) {
        let mut images = self.metadata.subscribe();
        let fenced = images.wait_for(|image| image.node(node).is_some_and(|it| it.fenced));
        if fenced.await.is_err() {
            // This node stops, and gets no more metadata.
            pending::<()>().await;
        }
    }

    fn connection(&self, node: NodeId, epoch: BrokerEpoch) -> Arc<PeerConnection> {
        let mut connections = self.connections.lock();
        if let Some(connection) = connections.get(&node).filter(|open| open.epoch == epoch) {
            return Arc::clone(connection);
        }
        let connection = Arc::new(PeerConnection {
            epoch,
            channel: OnceCell::new(),
        });
        connections.insert(node, Arc::clone(&connection));
        connection
    }
}

pub fn encode_partition(id: &TopicPartition) -> proto::Partition {
    proto::Partition {
        topic_id: Bytes::copy_from_slice(&id.topic.to_bytes()),
        index: id.partition.get(),
    }
}

pub fn decode_partition(partition: &proto::Partition) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: TopicId::from_bytes(partition.topic_id[..].try_into().ok()?)?,
        partition: partition.index.try_into().ok()?,
    })
}

/// With mutual TLS, accepts only the calls of this cluster's nodes. Without it, accepts all calls.
#[derive(Clone)]
pub struct PeerAuthenticator {
    pub cluster: Arc<str>,
}

impl Interceptor for PeerAuthenticator {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let link = request.extensions().get::<Link>();
        match link.and_then(|link| link.identity.as_ref()) {
            Some(peer) if peer.cluster != *self.cluster || peer.node.is_none() => {
                Err(Status::unauthenticated(format!(
                    "the certificate is of {peer}, but only nodes of cluster {} may call coordinators",
                    self.cluster
                )))
            }
            _ => Ok(request),
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::net::PeerIdentity;
    use chronik_base::io::net::real::RealNetwork;
    use chronik_core::metadata::testing::{self, Cluster, InMemoryMetadata};
    use chronik_core::metadata::{Command, Outcome};
    use tokio::net::TcpListener;

    use super::*;

    /// A node whose disk hangs answers pings, so only its fencing shows that a call is in vain.
    #[tokio::test]
    async fn a_call_ends_when_its_node_is_fenced_but_a_fenced_node_can_be_called() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (mut cluster, node) = (Cluster::of(2), NodeId::new(1));
        cluster.done(Command::AdmitMember {
            node,
            directory: testing::node(1).directory,
            address: socket.local_addr().unwrap().to_string(),
            vote: true,
        });
        let epoch = cluster.epoch(1);
        let metadata = InMemoryMetadata::with_state(cluster.0);
        let peers = Peers::new(Arc::new(RealNetwork), metadata.clone());

        let hang = async |_| {
            let fenced = metadata.propose(Command::FenceNode { node, epoch }).await;
            assert_eq!(fenced.unwrap(), Outcome::Done);
            pending::<Result<Response<()>, _>>().await
        };
        let status = peers.call(node, hang).await.unwrap_err();
        assert_eq!(status.message(), "the node was fenced");

        let answer = async |_| {
            tokio::task::yield_now().await;
            Ok(Response::new(7))
        };
        assert_eq!(peers.call(node, answer).await.unwrap(), 7);
    }

    #[test]
    fn with_certificates_only_nodes_of_the_cluster_are_accepted() {
        let is_accepted = |identity: Option<(&str, Option<i32>)>| {
            let mut request = Request::new(());
            request.extensions_mut().insert(Link {
                peer: ([127, 0, 0, 1], 9).into(),
                identity: identity.map(|(cluster, node)| PeerIdentity {
                    cluster: cluster.to_owned(),
                    node,
                }),
            });
            let cluster = "ours".into();
            PeerAuthenticator { cluster }.call(request).is_ok()
        };
        assert!(is_accepted(None));
        assert!(is_accepted(Some(("ours", Some(1)))));
        assert!(!is_accepted(Some(("ours", None))), "an operator");
        assert!(!is_accepted(Some(("theirs", Some(1)))));
    }
}
