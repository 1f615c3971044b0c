//! Connections to a peer that starts, dies or moves.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use chronik_base::io::grpc;
use chronik_base::io::net::{Connection, Listener, NetworkFuture};
use chronik_base::timeouts::TimeoutScale;
use tokio::io::AsyncReadExt as _;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tonic::service::Routes;

use super::*;
use crate::metadata::TargetRole;
use crate::raft::driver_input::DriverInput;
use crate::raft::peers_service::PeersService;
use crate::raft::tests::testing::{MemoryNetwork, TestCluster};

/// More dials than are possible with pauses between them.
const TOO_MANY_DIALS: usize = 100;

const EMFILE: i32 = 24;

/// Counts the dials, and can let them fail.
#[derive(Default)]
struct CountingNetwork {
    network: MemoryNetwork,
    dials: AtomicUsize,
    too_many: Notify,
    is_out_of_descriptors: AtomicBool,
}

impl Network for CountingNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        self.network.listen(address)
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        if self.dials.fetch_add(1, Ordering::Relaxed) == TOO_MANY_DIALS {
            self.too_many.notify_one();
        }
        if self.is_out_of_descriptors.load(Ordering::Relaxed) {
            let error = io::Error::from_raw_os_error(EMFILE);
            return Box::pin(std::future::ready(Err(error)));
        }
        self.network.dial(address)
    }
}

/// A list with this one member.
fn list_of(node: &LocalNode) -> MemberList {
    let (node, directory, address) = (node.node, node.directory, node.address.clone());
    let member = Member {
        node,
        directory,
        address,
        target: TargetRole::Voter,
    };
    MemberList {
        index: 1,
        members: [(node, member)].into(),
    }
}

fn transport(network: Arc<dyn Network>) -> (Transport, mpsc::UnboundedReceiver<DriverInput>) {
    let (inputs, received) = mpsc::unbounded_channel();
    (
        Transport::new(TestCluster::node(0, 100), network, Rng::seeded(1), inputs),
        received,
    )
}

/// Starts the gRPC server of a peer that has no Raft node yet.
async fn start_peer(network: &CountingNetwork, peer: &LocalNode) -> JoinHandle<()> {
    let listener = network.listen(&peer.address).await.expect("a free address");
    let stop = CancellationToken::new();
    let service = PeersService::new(peer.clone(), false, stop.clone());
    let routes = Routes::new(PeersService::server(service));
    tokio::spawn(async move {
        let _ = grpc::serve(listener, routes, TimeoutScale::default(), stop).await;
    })
}

async fn assert_dialled_with_pauses(network: &CountingNetwork) {
    let many = tokio::time::timeout(Duration::from_secs(20), network.too_many.notified()).await;
    assert!(many.is_err(), "dialled {TOO_MANY_DIALS} times");
    assert!(
        network.dials.load(Ordering::Relaxed) > 1,
        "it is tried again"
    );
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_is_starting_is_not_dialled_without_a_pause() {
    let (network, peer) = (
        Arc::new(CountingNetwork::default()),
        TestCluster::node(1, 101),
    );
    let server = start_peer(&network, &peer).await;
    let (transport, mut received) = transport(network.clone());
    transport.set_members(&list_of(&peer));
    assert_dialled_with_pauses(&network).await;
    let mut lost = transport.subscribe_to_lost_peers();
    server.abort();
    assert_eq!(lost.recv().await, Ok(peer.node), "its end is noticed");
    assert!(
        std::iter::from_fn(|| received.try_recv().ok())
            .any(|it| matches!(it, DriverInput::PeerDied(_)))
    );
    transport.stop();
}

/// Like a peer that rejects this node's certificate, or a proxy in front of a dead one.
#[tokio::test(start_paused = true)]
async fn a_peer_that_closes_each_connection_is_not_dialled_without_a_pause() {
    let (network, peer) = (
        Arc::new(CountingNetwork::default()),
        TestCluster::node(1, 101),
    );
    let mut listener = network.listen(&peer.address).await.expect("a free address");
    let server = tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let (transport, _received) = transport(network.clone());
    transport.set_members(&list_of(&peer));
    assert_dialled_with_pauses(&network).await;
    transport.stop();
    server.abort();
}

#[tokio::test(start_paused = true)]
async fn a_peer_is_dead_only_if_it_refuses_connections() {
    let (network, peer) = (
        Arc::new(CountingNetwork::default()),
        TestCluster::node(1, 101),
    );
    let server = start_peer(&network, &peer).await;
    let (transport, mut received) = transport(network.clone());
    let mut lost = transport.subscribe_to_lost_peers();
    transport.set_members(&list_of(&peer));
    assert_dialled_with_pauses(&network).await;
    network.is_out_of_descriptors.store(true, Ordering::Relaxed);
    server.abort();
    let reported = tokio::time::timeout(Duration::from_secs(10), lost.recv()).await;
    assert!(reported.is_err(), "the cause is on this node");
    assert!(
        !std::iter::from_fn(|| received.try_recv().ok())
            .any(|it| matches!(it, DriverInput::PeerDied(_)))
    );
    network
        .is_out_of_descriptors
        .store(false, Ordering::Relaxed);
    assert_eq!(lost.recv().await, Ok(peer.node));
    transport.stop();
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_on_its_way_to_a_peer_that_moves_is_reported_lost() {
    let (transport, mut received) = transport(Arc::new(MemoryNetwork::default()));
    let peer = TestCluster::node(1, 101);
    transport.set_members(&list_of(&peer));
    transport.send(Message {
        msg_type: MessageType::MsgSnapshot,
        to: 2,
        from: 1,
        ..Message::default()
    });
    transport.set_members(&list_of(&LocalNode {
        address: "moved:9391".to_owned(),
        ..peer
    }));
    let lost = |input| {
        matches!(
            input,
            DriverInput::SnapshotSent {
                delivered: false,
                ..
            }
        )
    };
    assert!(std::iter::from_fn(|| received.try_recv().ok()).any(lost));
    transport.stop();
}

#[tokio::test(start_paused = true)]
async fn a_vote_does_not_wait_for_the_next_attempt_to_connect() {
    let (network, peer) = (
        Arc::new(CountingNetwork::default()),
        TestCluster::node(1, 101),
    );
    let (transport, _received) = transport(network.clone());
    transport.set_members(&list_of(&peer));
    assert_dialled_with_pauses(&network).await;
    let mut listener = network.listen(&peer.address).await.expect("a free address");
    let (marker, sent_at) = (b"a vote", tokio::time::Instant::now());
    transport.send(Message {
        msg_type: MessageType::MsgRequestPreVote,
        to: 2,
        from: 1,
        context: marker[..].into(),
        ..Message::default()
    });
    let arrival = async {
        let mut stream = listener.accept().await.expect("it is dialled").stream;
        let mut bytes = Vec::new();
        while !bytes.ends_with(marker) {
            bytes.push(stream.read_u8().await.expect("it stays connected"));
        }
    };
    let arrived = tokio::time::timeout(Duration::from_secs(5), arrival).await;
    assert!(arrived.is_ok(), "the vote was dropped");
    assert_eq!(sent_at.elapsed(), Duration::ZERO, "the clock is paused");
    transport.stop();
}

#[tokio::test(start_paused = true)]
async fn a_death_is_reported_again_for_the_case_that_a_last_message_arrives_late() {
    let (network, peer) = (
        Arc::new(CountingNetwork::default()),
        TestCluster::node(1, 101),
    );
    let mut listener = network.listen(&peer.address).await.expect("a free address");
    let (transport, mut received) = transport(network.clone());
    let mut lost = transport.subscribe_to_lost_peers();
    transport.set_members(&list_of(&peer));
    drop(listener.accept().await.expect("it is dialled"));
    drop(listener);
    assert_dialled_with_pauses(&network).await;
    let reports = std::iter::from_fn(|| received.try_recv().ok())
        .filter(|it| matches!(it, DriverInput::PeerDied(_)))
        .count();
    assert!((2..=4).contains(&reports), "{reports} reports");
    assert_eq!((lost.try_recv(), lost.len()), (Ok(peer.node), 0));
    transport.stop();
}

#[tokio::test(start_paused = true)]
async fn two_learners_connect_only_for_a_message_or_once_one_is_to_vote() {
    let peer = TestCluster::node(1, 101);
    let list = |voters: &[i32]| {
        let mut list = list_of(&peer);
        list.members
            .extend(list_of(&TestCluster::node(0, 100)).members);
        for member in list.members.values_mut() {
            if !voters.contains(&member.node.get()) {
                member.target = TargetRole::Learner;
            }
        }
        list
    };
    let message = Message {
        to: RaftId::of(peer.node).0,
        ..Message::default()
    };
    let reasons: [&dyn Fn(&Transport); 4] = [
        &|transport| transport.set_members(&list(&[0])),
        &|transport| transport.set_members(&list(&[1])),
        &|transport| transport.send(message.clone()),
        &|transport| assert!(transport.channel(peer.node).is_none()),
    ];
    for reason in reasons {
        let network = Arc::new(CountingNetwork::default());
        let (transport, _received) = transport(network.clone());
        let has_dialled = async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            network.dials.load(Ordering::Relaxed) > 0
        };
        transport.set_members(&list(&[]));
        assert!(!has_dialled().await);
        reason(&transport);
        assert!(has_dialled().await);
        transport.stop();
    }
}
