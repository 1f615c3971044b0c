//! A network in memory, and whole nodes on it.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::SystemClock;
use chronik_base::io::disk::Disk as _;
use chronik_base::io::disk::sim::SimDisk;
use chronik_base::io::grpc;
use chronik_base::io::net::{Connection, Listener, Network, NetworkFuture};
use chronik_base::io::rng::Rng;
use chronik_base::timeouts::TimeoutScale;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use uuid::Uuid;

use crate::metadata::{ClusterVersion, Command, MetadataPlane as _, Outcome, VotingRole};
use crate::raft::{
    BootstrapAction, BootstrapError, BootstrapPeers, LocalNode, PeersService, RaftLimits, RaftNode,
    RaftOptions, RaftRunMode, bootstrap,
};

/// What a connection buffers in each direction.
const BUFFER_BYTES: usize = 1 << 20;

/// Connects listeners within the process. Addresses are arbitrary names.
#[derive(Default)]
pub(in crate::raft) struct MemoryNetwork {
    listeners: Mutex<BTreeMap<String, mpsc::UnboundedSender<Connection>>>,
    /// How many connections were made.
    pub(super) connections: AtomicUsize,
}

struct MemoryListener(mpsc::UnboundedReceiver<Connection>);

/// A name that stands for all nodes, like that of a headless Service in Kubernetes.
pub(super) const ALL_NODES: &str = "all:9391";

/// Tests do not look at the socket addresses.
const ANY_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

impl Network for MemoryNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.listeners.lock().insert(address.to_owned(), sender);
        Box::pin(std::future::ready(Ok(
            Box::new(MemoryListener(receiver)) as Box<dyn Listener>
        )))
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let end = |stream| Connection {
            stream: Box::new(stream),
            peer: ANY_ADDRESS,
            identity: None,
            packets: None,
        };
        let listeners = self.listeners.lock();
        // The system chooses one of many addresses. Here it is the last node, which is the one that
        // dials in these tests.
        let chosen = if address == ALL_NODES {
            listeners.values().last()
        } else {
            listeners.get(address)
        };
        let accepted = chosen.is_some_and(|listener| listener.send(end(far)).is_ok());
        drop(listeners);
        self.connections
            .fetch_add(accepted.into(), Ordering::Relaxed);
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        Box::pin(std::future::ready(
            accepted.then(|| end(near)).ok_or_else(refused),
        ))
    }

    fn resolve<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Vec<String>> {
        let every = || self.listeners.lock().keys().cloned().collect();
        Box::pin(std::future::ready(Ok(if address == ALL_NODES {
            every()
        } else {
            vec![address.to_owned()]
        })))
    }
}

/// Delays every byte of another network.
pub(super) struct SlowNetwork {
    pub(super) network: Arc<dyn Network>,
    pub(super) delay: Duration,
}

impl Network for SlowNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        self.network.listen(address)
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        Box::pin(async move {
            let connection = self.network.dial(address).await?;
            let (near, far) = tokio::io::duplex(BUFFER_BYTES);
            let (from_peer, to_peer) = tokio::io::split(connection.stream);
            let (from_dialler, to_dialler) = tokio::io::split(far);
            tokio::spawn(copy_delayed(from_dialler, to_peer, self.delay));
            tokio::spawn(copy_delayed(from_peer, to_dialler, self.delay));
            Ok(Connection {
                stream: Box::new(near),
                ..connection
            })
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Vec<String>> {
        self.network.resolve(address)
    }
}

async fn copy_delayed(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
) {
    let (queue, mut queued) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = queue.send((Instant::now() + delay, buffer[..length].to_vec()));
        }
    };
    let write = async move {
        while let Some((due, bytes)) = queued.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
        let _ = to.shutdown().await;
    };
    tokio::join!(read, write);
}

impl Listener for MemoryListener {
    fn local_addr(&self) -> SocketAddr {
        ANY_ADDRESS
    }

    fn accept(&mut self) -> NetworkFuture<'_, Connection> {
        Box::pin(async move {
            match self.0.recv().await {
                Some(connection) => Ok(connection),
                None => std::future::pending().await,
            }
        })
    }
}

/// The usual limits, but with a small reserve file, because the simulated disks are in memory.
pub(super) fn limits() -> RaftLimits {
    RaftLimits {
        reserve_bytes: 64 << 10,
        ..RaftLimits::default()
    }
}

/// One node's process.
pub(super) struct Process {
    pub(super) local: LocalNode,
    pub(super) disk: SimDisk,
    pub(super) node: Arc<RaftNode>,
    /// The fatal error, if there was one.
    pub(super) failure: watch::Receiver<Option<String>>,
    stop: CancellationToken,
    server: tokio::task::JoinHandle<()>,
}

/// What all nodes of a test have in common.
#[derive(Clone)]
pub(in crate::raft) struct TestCluster {
    pub(super) network: Arc<dyn Network>,
    pub(super) peers: BootstrapPeers,
    pub(super) run_mode: RaftRunMode,
    /// Whether a node that starts again has had a clean shutdown.
    pub(super) stops_cleanly: bool,
    /// The newest version with which the cluster is formed.
    pub(super) version: ClusterVersion,
}

impl TestCluster {
    /// This many initial voters on a network in memory, in the test's own runtime.
    pub(super) fn with_voters(count: i32) -> Self {
        let initial_voters = (0..count)
            .map(|node| (NodeId::new(node), address_of(node)))
            .collect();
        let peers = BootstrapPeers {
            initial_voters,
            seeds: vec![address_of(0), address_of(1)],
        };
        Self {
            network: Arc::new(MemoryNetwork::default()),
            peers,
            run_mode: RaftRunMode::Task,
            stops_cleanly: false,
            version: ClusterVersion::NEWEST,
        }
    }

    pub(in crate::raft) fn node(node: i32, directory: u128) -> LocalNode {
        LocalNode {
            cluster_id: "cluster-1".to_owned(),
            node: NodeId::new(node),
            directory: Uuid::from_u128(directory),
            address: address_of(node),
            timeout_scale: TimeoutScale::default(),
        }
    }

    /// Starts a node as the server does: it answers its peers before it has a Raft node.
    pub(super) async fn start(
        &self,
        local: LocalNode,
        disk: SimDisk,
    ) -> Result<Process, BootstrapError> {
        let rng = Rng::seeded(local.directory.as_u128() as u64);
        let (fatal, failure) = watch::channel(None);
        let formed = disk.exists("/data/wal".as_ref()).expect("no faults");
        let options = RaftOptions {
            local: local.clone(),
            dir: PathBuf::from("/data/wal/__meta"),
            data_dir: PathBuf::from("/data"),
            has_crashed: formed && !self.stops_cleanly,
            limits: limits(),
            disk: Arc::new(disk.clone()),
            clock: Arc::new(SystemClock::start()),
            rng: rng.clone(),
            network: self.network.clone(),
            run_mode: self.run_mode,
            fatal: Arc::new(move |error| drop(fatal.send_replace(Some(error.to_string())))),
        };
        let stop = CancellationToken::new();
        let service = PeersService::new(local.clone(), !formed, stop.clone());
        let listener = self
            .network
            .listen(&local.address)
            .await
            .expect("a free address");
        let routes = Routes::new(PeersService::server(service.clone()));
        let serve = grpc::serve(listener, routes, TimeoutScale::default(), stop.clone());
        let server =
            tokio::spawn(async move { serve.await.expect("it serves until it is stopped") });
        let stop_on_error = stop.clone().drop_guard();
        if !formed {
            match bootstrap::decide(&local, &self.peers, &self.network, &rng).await? {
                BootstrapAction::Form(version) => {
                    RaftNode::form(&options, version.min(self.version)).expect("no faults");
                }
                BootstrapAction::Join(members) => {
                    RaftNode::join(&options, members).expect("no faults");
                }
            }
        }
        if let Err(error) = RaftNode::check(&options, false) {
            assert!(error.is_damage(), "{error}");
            let recovery = bootstrap::recover(&local, 0, &self.peers, &self.network, &rng);
            RaftNode::start_over(&options, recovery.await?).expect("no faults");
        }
        let node = RaftNode::start(options).expect("formed or joined");
        service.set_node(node.clone());
        stop_on_error.disarm();
        Ok(Process {
            local,
            disk,
            node,
            failure,
            stop,
            server,
        })
    }
}

fn address_of(node: i32) -> String {
    format!("node{node}:9391")
}

impl Process {
    /// Makes a member a voter, and waits until it is one in this node's image.
    pub(super) async fn promote(&self, node: NodeId) {
        self.change(node, Some(VotingRole::Voter), |directory| {
            Command::SetMemberVote {
                node,
                directory,
                vote: true,
            }
        })
        .await;
    }

    /// Makes a voter a learner, and waits until it is one in this node's image.
    pub(super) async fn demote(&self, node: NodeId) {
        self.change(node, Some(VotingRole::Learner), |directory| {
            Command::SetMemberVote {
                node,
                directory,
                vote: false,
            }
        })
        .await;
    }

    /// Removes a member, and waits until it is gone from this node's image.
    pub(super) async fn remove(&self, node: NodeId) {
        self.change(node, None, |directory| Command::RemoveMember {
            node,
            directory,
        })
        .await;
    }

    async fn change(
        &self,
        node: NodeId,
        role: Option<VotingRole>,
        command: impl FnOnce(Uuid) -> Command,
    ) {
        let directory = self.node.image().member(node).expect("a member").directory;
        assert_eq!(
            self.node.propose(command(directory)).await,
            Ok(Outcome::Done)
        );
        self.node
            .subscribe()
            .wait_for(|image| image.voting_role(node) == role)
            .await
            .expect("the node runs");
    }

    /// Ends the process without a clean shutdown, as far as its peers can see. Returns its disk.
    pub(super) async fn kill(self) -> SimDisk {
        assert_eq!(*self.failure.borrow(), None, "it ran until now");
        self.end().await
    }

    /// Like `kill`, but it may have failed.
    pub(super) async fn end(self) -> SimDisk {
        self.node.shutdown();
        self.stop.cancel();
        self.server.abort();
        drop(self.node);
        // Its peers notice the end when its connections are closed.
        drop(self.server.await);
        self.disk.kill()
    }
}
