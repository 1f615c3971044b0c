//! The gRPC server of a node. It serves Raft peers from the beginning, and administrators and
//! coordinators once the node is registered.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_base::io::grpc;
use chronik_base::io::net::Listener;
use chronik_config::Settings;
use chronik_coordinator::Coordinators;
use chronik_coordinator::high_watermarks::HighWatermarks;
use chronik_coordinator::peers::PeerAuthenticator;
use chronik_coordinator::peers::proto::dead_letters_server::DeadLettersServer;
use chronik_coordinator::peers::proto::partition_leaders_server::PartitionLeadersServer;
use chronik_coordinator::peers::proto::share_groups_server::ShareGroupsServer;
use chronik_coordinator::peers::proto::transactions_server::TransactionsServer;
use chronik_coordinator::share_state::ShareCoordinator;
use chronik_coordinator::transaction::TransactionService;
use chronik_core::metadata::quorum::QuorumView;
use chronik_core::raft::{LocalNode, PeersService, RaftNode};
use chronik_core::stream::{LoadMeter, ReplicaManager};
use chronik_kafka::share_partition::{DeadLetterService, SharePartitions};
use chronik_mirror::proto::mirror_peers_server::MirrorPeersServer;
use chronik_mirror::proto::mirrors_server::MirrorsServer;
use chronik_mirror::{MirrorPeerService, MirrorService, Mirroring};
use chronik_registry::{RegistryPeersServer, RegistryService};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tower::Service;

use super::Io;
use super::replica_peers::{ReplicaService, ReplicasServer};
use super::tasks::TaskGroup;
use crate::admin::proto::admin_server::AdminServer;
use crate::admin::{
    AdminOptions, AdminService, CallerAuthenticator, ClaimedIdentity, GrpcNodes, LeaderView,
};
use crate::clock::NodeClock;
use crate::console_backend::{ConsoleServer, ConsoleService};

/// The admin service behind the check of the caller's certificate. Without mutual TLS, it accepts
/// every caller.
type AuthenticatedAdmin = InterceptedService<AdminServer<AdminService>, CallerAuthenticator>;

/// A service that only other nodes may call.
type PeerService<S> = DeferredService<InterceptedService<S, PeerAuthenticator>>;

/// The place of the service for the consoles of other nodes. It is filled when this node's console
/// starts.
#[derive(Clone)]
pub(super) struct ConsoleRoute(PeerService<ConsoleServer<ConsoleService>>);

impl ConsoleRoute {
    pub(super) fn serve(&self, cluster_id: &str, service: ConsoleService) {
        let cluster = cluster_id.into();
        self.0.set(ConsoleServer::with_interceptor(
            service,
            PeerAuthenticator { cluster },
        ));
    }
}

/// The place of the service for the schema registries of other nodes. It is filled when the node is ready.
#[derive(Clone)]
pub(super) struct RegistryRoute(PeerService<RegistryPeersServer<RegistryService>>);

impl RegistryRoute {
    pub(super) fn serve(&self, cluster_id: &str, service: RegistryService) {
        let cluster = cluster_id.into();
        self.0.set(RegistryPeersServer::with_interceptor(
            service,
            PeerAuthenticator { cluster },
        ));
    }
}

/// How long the shutdown waits until clients have closed their connections. A client that does not
/// respond must not delay it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct GrpcServer {
    peers: Arc<PeersService>,
    admin: DeferredService<AuthenticatedAdmin>,
    transactions: PeerService<TransactionsServer<TransactionService>>,
    share_groups: PeerService<ShareGroupsServer<ShareCoordinator>>,
    dead_letters: PeerService<DeadLettersServer<DeadLetterService>>,
    partition_leaders: PeerService<PartitionLeadersServer<HighWatermarks>>,
    mirrors: DeferredService<InterceptedService<MirrorsServer<MirrorService>, CallerAuthenticator>>,
    mirror_peers: PeerService<MirrorPeersServer<MirrorPeerService>>,
    replicas: PeerService<ReplicasServer<ReplicaService>>,
    pub(super) console: ConsoleRoute,
    pub(super) registry: RegistryRoute,
    /// Ends all running requests.
    stop_requests: CancellationToken,
}

impl GrpcServer {
    /// Starts to serve Raft peers. `was_empty` is whether the node started without metadata. Peers
    /// ask for that when they decide whether to form a new group.
    pub(super) fn serve(
        listener: Box<dyn Listener>,
        local_node: LocalNode,
        was_empty: bool,
        has_console: bool,
        tasks: &mut TaskGroup,
    ) -> Self {
        let (stop_requests, scale) = (CancellationToken::new(), local_node.timeout_scale);
        let peers = PeersService::new(local_node, was_empty, stop_requests.clone());
        let admin = DeferredService::new(stop_requests.clone());
        let transactions = DeferredService::new(stop_requests.clone());
        let share_groups = DeferredService::new(stop_requests.clone());
        let dead_letters = DeferredService::new(stop_requests.clone());
        let partition_leaders = DeferredService::new(stop_requests.clone());
        let mirrors = DeferredService::new(stop_requests.clone());
        let mirror_peers = DeferredService::new(stop_requests.clone());
        let replicas = DeferredService::new(stop_requests.clone());
        let registry = RegistryRoute(DeferredService::new(stop_requests.clone()));
        let mut routes = Routes::new(PeersService::server(peers.clone()))
            .add_service(registry.0.clone())
            .add_service(admin.clone())
            .add_service(transactions.clone())
            .add_service(share_groups.clone())
            .add_service(dead_letters.clone())
            .add_service(partition_leaders.clone())
            .add_service(mirrors.clone())
            .add_service(mirror_peers.clone())
            .add_service(replicas.clone());
        let console = ConsoleRoute(DeferredService::new(stop_requests.clone()));
        // The service reads records on behalf of any principal, so no node has it unasked.
        if has_console {
            routes = routes.add_service(console.0.clone());
        }
        let server = Self {
            console,
            registry,
            peers,
            admin,
            transactions,
            share_groups,
            dead_letters,
            partition_leaders,
            mirrors,
            mirror_peers,
            replicas,
            stop_requests: stop_requests.clone(),
        };
        tasks.spawn("serve gRPC requests", |stop| async move {
            let close_timeout = async {
                stop.cancelled().await;
                stop_requests.cancel();
                tokio::time::sleep(CLOSE_TIMEOUT).await;
            };
            tokio::select! {
                biased;
                result = grpc::serve(listener, routes, scale, stop.clone()) => Ok(result?),
                () = close_timeout => Ok(()),
            }
        });
        server
    }

    pub(super) fn peers_service(&self) -> Arc<PeersService> {
        self.peers.clone()
    }

    /// Starts to serve the replicas of other nodes.
    pub(super) fn serve_replicas(&self, local_node: &LocalNode, partitions: &Arc<ReplicaManager>) {
        let cluster = local_node.cluster_id.as_str().into();
        self.replicas.set(ReplicasServer::with_interceptor(
            ReplicaService(partitions.clone()),
            PeerAuthenticator { cluster },
        ));
    }

    /// Starts to serve the coordinators and partition leaders of other nodes.
    pub(super) fn serve_coordinators(
        &self,
        local_node: &LocalNode,
        coordinators: &Coordinators,
        shares: &Arc<SharePartitions>,
    ) {
        let authenticator = PeerAuthenticator {
            cluster: local_node.cluster_id.as_str().into(),
        };
        let share_groups =
            ShareGroupsServer::from_arc(coordinators.share_groups.coordinator.clone());
        self.share_groups
            .set(InterceptedService::new(share_groups, authenticator.clone()));
        let dead_letters = DeadLetterService::new(shares).into_server();
        self.dead_letters
            .set(InterceptedService::new(dead_letters, authenticator.clone()));
        let leaders = PartitionLeadersServer::from_arc(coordinators.groups.high_watermarks.clone());
        self.partition_leaders
            .set(InterceptedService::new(leaders, authenticator.clone()));
        let transactions = TransactionService::new(coordinators.transactions.clone());
        self.transactions.set(TransactionsServer::with_interceptor(
            transactions,
            authenticator,
        ));
    }

    /// Starts to serve administrators. Returns the service, and the Raft leader's view of the group,
    /// which the Kafka API DescribeQuorum needs, too.
    pub(super) fn serve_admin(
        &self,
        local_node: &LocalNode,
        (io, clock): (&Io, &Arc<NodeClock>),
        raft: &Arc<RaftNode>,
        partitions: &Arc<ReplicaManager>,
        settings: &Arc<Settings>,
        load: Arc<LoadMeter>,
    ) -> (AdminService, Arc<dyn QuorumView>) {
        let nodes = Arc::new(GrpcNodes::new(
            io.network.clone(),
            &local_node.cluster_id,
            ClaimedIdentity::node(local_node.node, Some(local_node.directory)),
        ));
        let quorum = Arc::new(LeaderView::new(raft.clone(), nodes.clone()));
        let service = AdminService::new(AdminOptions {
            node: local_node.node,
            directory: local_node.directory,
            clock: clock.clone(),
            metadata: raft.clone(),
            quorum: quorum.clone(),
            replicas: partitions.clone(),
            load,
            nodes,
            settings: settings.clone(),
            environment: chronik_config::environment().collect(),
            stop: self.stop_requests.clone(),
        });
        self.admin.set(AdminServer::with_interceptor(
            service.clone(),
            CallerAuthenticator::new(&local_node.cluster_id, raft.clone()),
        ));
        (service, quorum)
    }

    /// Starts to serve the administrators of mirrors, and the other nodes' questions about them.
    pub(super) fn serve_mirrors(
        &self,
        local_node: &LocalNode,
        raft: &Arc<RaftNode>,
        mirroring: &Arc<Mirroring>,
        admin: &AdminService,
    ) {
        let cluster = local_node.cluster_id.as_str().into();
        let peers = MirrorPeersServer::from_arc(mirroring.peer_service());
        self.mirror_peers.set(InterceptedService::new(
            peers,
            PeerAuthenticator { cluster },
        ));
        self.mirrors.set(MirrorsServer::with_interceptor(
            MirrorService::new(mirroring.clone(), Arc::new(admin.clone())),
            CallerAuthenticator::new(&local_node.cluster_id, raft.clone()),
        ));
    }
}

/// A service that starts later than the server and stops earlier. Outside of that time, and for
/// calls that are running when it stops, it returns the status `unavailable`, so that clients
/// retry.
struct DeferredService<S> {
    service: Arc<OnceLock<S>>,
    stop: CancellationToken,
}

impl<S> DeferredService<S> {
    fn new(stop: CancellationToken) -> Self {
        Self {
            service: Arc::default(),
            stop,
        }
    }

    fn set(&self, service: S) {
        assert!(self.service.set(service).is_ok(), "the service is set once");
    }
}

impl<S> Clone for DeferredService<S> {
    fn clone(&self) -> Self {
        Self {
            service: self.service.clone(),
            stop: self.stop.clone(),
        }
    }
}

impl<S: NamedService> NamedService for DeferredService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<Request<Body>> for DeferredService<S>
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
    B: tonic::codegen::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<tonic::codegen::StdError>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // The services of tonic are always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let unavailable = |reason: &str| Ok(tonic::Status::unavailable(reason).into_http());
        let Some(mut service) = self.service.get().cloned() else {
            return Box::pin(std::future::ready(unavailable("this node is starting")));
        };
        let (response, stop) = (service.call(request), self.stop.clone());
        Box::pin(async move {
            match stop.run_until_cancelled(response).await {
                Some(response) => Ok(response?.map(Body::new)),
                None => unavailable(
                    "this node is stopping, and the request may still take effect; try another node",
                ),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{NodeId, TopicId, TopicPartition};
    use chronik_base::io::clock::SystemClock;
    use chronik_base::io::net::Network as _;
    use chronik_base::io::net::real::RealNetwork;
    use chronik_base::timeouts::TimeoutScale;
    use chronik_config::load;
    use chronik_core::metadata::testing::TestMember;
    use chronik_core::metadata::testing::{InMemoryMetadata, node};
    use chronik_core::metadata::{Command, MetadataPlane as _, NewTopic};
    use chronik_core::stream::{LoadReport, LoadSource};
    use tokio::time::timeout;
    use tonic::Code;
    use uuid::Uuid;

    use super::*;
    use crate::admin::ReplicaTotals;
    use crate::admin::{AdminServiceClient, LocalReplicas, client, proto};

    /// Far more than a shutdown needs.
    const TEST_TIMEOUT: Duration = Duration::from_secs(20);

    struct NoReplicas;

    impl LoadSource for NoReplicas {
        fn report(&self) -> LoadReport {
            LoadReport::default()
        }
    }

    impl LocalReplicas for NoReplicas {
        fn bytes(&self, _: &TopicPartition) -> Option<u64> {
            None
        }

        fn totals(&self) -> ReplicaTotals {
            ReplicaTotals::default()
        }
    }

    /// Starts the gRPC server of node 0. The node is being drained, but the drain never ends
    /// because no controller moves its partition. Returns the address and a client.
    async fn start_server(tasks: &mut TaskGroup) -> (String, AdminServiceClient) {
        let plane = InMemoryMetadata::new();
        let id = TopicId::from_uuid(Uuid::from_u128(7)).expect("not zero");
        let topic = NewTopic {
            name: "t".to_owned(),
            id,
            assignment: vec![vec![NodeId::FIRST]],
            configs: vec![],
        };
        // Without a second node, the drain would be refused.
        let register = Command::RegisterNode {
            node: node(1),
            acked_may_be_lost: false,
        };
        for command in [
            register,
            Command::CreateTopic(topic),
            Command::BeginDrain(NodeId::FIRST),
        ] {
            assert_eq!(
                plane
                    .propose(command)
                    .await
                    .map(|outcome| outcome.refused()),
                Ok(None)
            );
        }
        let network = Arc::new(RealNetwork);
        let listener = network.listen("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().to_string();
        let local_node = LocalNode {
            cluster_id: "c".to_owned(),
            node: NodeId::FIRST,
            directory: node(0).directory,
            address: address.clone(),
            timeout_scale: TimeoutScale::default(),
        };
        let server = GrpcServer::serve(listener, local_node.clone(), false, false, tasks);
        let member = TestMember::for_nodes(&plane, std::iter::once(local_node.node)).remove(0);
        let service = AdminService::new(AdminOptions {
            node: local_node.node,
            directory: local_node.directory,
            clock: NodeClock::new(Arc::new(SystemClock::start()), None),
            metadata: member.clone(),
            quorum: member,
            replicas: Arc::new(NoReplicas),
            load: Arc::new(NoReplicas),
            environment: Vec::new(),
            nodes: Arc::new(GrpcNodes::new(
                network.clone(),
                "c",
                ClaimedIdentity::OPERATOR,
            )),
            settings: Arc::new(Settings::new(
                load(None, [], []).expect("the defaults are valid"),
            )),
            stop: server.stop_requests.clone(),
        });
        server.admin.set(AdminServer::with_interceptor(
            service,
            CallerAuthenticator::new("c", plane),
        ));
        let client = client(
            network,
            &address,
            None,
            ClaimedIdentity::OPERATOR,
            TEST_TIMEOUT,
        )
        .expect("an address");
        (address, client)
    }

    #[tokio::test]
    async fn only_the_certificate_of_a_node_may_call_the_console() {
        use chronik_base::io::net::PeerIdentity;
        let mut route = ConsoleRoute(DeferredService::new(CancellationToken::new()));
        route.serve("c", ConsoleService::stopped());
        for (cluster, node, is_refused) in [
            ("c", Some(1), false),
            ("c", None, true),
            ("d", Some(1), true),
        ] {
            let cluster = cluster.to_owned();
            let link = grpc::Link {
                peer: ([127, 0, 0, 1], 1).into(),
                identity: Some(PeerIdentity { cluster, node }),
            };
            let request = Request::post("/chronik.console.v1.Console/ServeKafka").extension(link);
            let response = route
                .0
                .call(request.body(Body::empty()).unwrap())
                .await
                .unwrap();
            let status = tonic::Status::from_header_map(response.headers()).unwrap();
            assert_eq!(
                status.code() == Code::Unauthenticated,
                is_refused,
                "{status}"
            );
        }
    }

    #[tokio::test]
    async fn stopping_the_server_ends_streaming_requests() {
        let mut tasks = TaskGroup::new();
        let (_, mut client) = start_server(&mut tasks).await;
        let response = client
            .watch_drain(proto::WatchDrainRequest { node: 0 })
            .await;
        let mut progress = response.expect("the node is being drained").into_inner();
        progress
            .message()
            .await
            .expect("the server reports the progress")
            .expect("the drain has not ended");
        timeout(TEST_TIMEOUT, tasks.stop())
            .await
            .expect("the shutdown does not wait for the end of the drain");
        let status = progress
            .message()
            .await
            .expect_err("the stream ends with an error, so that the client tries another node");
        assert_eq!(status.code(), Code::Unavailable, "{status}");
    }

    #[tokio::test]
    async fn stopping_the_server_does_not_wait_for_silent_clients() {
        let mut tasks = TaskGroup::new();
        let (address, mut client) = start_server(&mut tasks).await;
        let silent_client = tokio::net::TcpStream::connect(address)
            .await
            .expect("the server listens");
        // The server accepts connections in order, so it has accepted the silent one after this.
        client
            .describe_node(proto::DescribeNodeRequest {})
            .await
            .expect("the server responds");
        timeout(TEST_TIMEOUT, tasks.stop())
            .await
            .expect("the shutdown does not wait for the client");
        drop(silent_client);
    }
}
