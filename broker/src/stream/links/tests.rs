//! Tests of both ends together, over real and simulated networks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::net::Network;
use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::net::tls::TlsNetwork;
use chronik_base::io::net::tls::testing::Authority;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use uuid::Uuid;

use super::error::LinkError;
use super::frame::{Frame, Hello, Lane, MAX_LIVE_LANES};
use super::frame_io::{FrameReader, FrameWriter, framed};
use super::testing::{
    CLUSTER, FakeFollowers, FakeLeaders, FollowerLog, LeaderEvent, MemoryNetwork, batch,
    large_batch, partition, session,
};
use super::timeouts::{LINK_TIMEOUT, LinkTimeouts};
use super::{LinkMetrics, LocalBroker, WalReceiver, WalSenderOptions, WalSenders};
use crate::metadata::testing::node as registration;
use crate::metadata::{ClusterVersion, Command, Image, Move, NewTopic, State};
use crate::stream::replication::RejectReason;
use crate::wal::EventLoops;

/// Nodes 1 to 3, all of them registered.
struct Cluster {
    network: Arc<dyn Network>,
    images: watch::Sender<Arc<Image>>,
    tasks: JoinSet<()>,
    /// The setting of all nodes.
    live_lanes: Arc<AtomicUsize>,
    /// Where the links of all nodes run.
    runtimes: Vec<Handle>,
    /// Of the leaders.
    metrics: LinkMetrics,
}

/// A node that follows.
struct Receiver {
    followers: Arc<FakeFollowers>,
    address: String,
    stop: DropGuard,
}

/// A node that leads.
struct Sender {
    leaders: Arc<FakeLeaders>,
    lost_followers: tokio::sync::broadcast::Receiver<NodeId>,
    _stop: DropGuard,
}

impl Cluster {
    fn on(network: impl Network) -> Self {
        Self::at_version(network, ClusterVersion::NEWEST)
    }

    fn at_version(network: impl Network, version: ClusterVersion) -> Self {
        let mut state = State::new(Image::empty_at(CLUSTER, version));
        for id in 1..=3 {
            state.apply(
                id as u64,
                Command::RegisterNode {
                    node: registration(id),
                    acked_may_be_lost: false,
                },
            );
        }
        let images = watch::Sender::new(state.image());
        Self {
            network: Arc::new(network),
            images,
            tasks: JoinSet::new(),
            live_lanes: Arc::new(AtomicUsize::new(1)),
            runtimes: vec![Handle::current()],
            metrics: LinkMetrics::default(),
        }
    }

    fn set_live_lanes(&self, count: usize) {
        self.live_lanes.store(count, Ordering::Relaxed);
        self.images.send_modify(|_| {});
    }

    /// The number of live lanes to node 2 that are established.
    fn live_lanes_up(&self) -> i64 {
        self.metrics.links_up_to(NodeId::new(2), Lane::Live(0))
    }

    /// Starts a throttled reassignment that adds a node to a partition of node 1.
    fn begin_reassignment(&self, index: i32, added: i32, bytes_per_second: u64) {
        let mut state = State::new(Image::clone(&self.images.borrow()));
        let [one, added] = [1, added].map(NodeId::new);
        let partition = partition(index);
        let topic = NewTopic {
            name: "t".to_owned(),
            id: partition.topic,
            assignment: vec![vec![one]],
            configs: vec![],
        };
        let moved = Move {
            partition,
            target: vec![one, added],
            partition_epoch: None,
        };
        let commands = [
            Command::CreateTopic(topic),
            Command::SetThrottle(Some(bytes_per_second)),
            Command::BeginReassignment(vec![moved]),
        ];
        for command in commands {
            state.apply(state.index() + 1, command);
        }
        self.images.send_replace(state.image());
    }

    fn local_broker(&self, id: i32) -> LocalBroker {
        let image = self.images.borrow();
        let node = image
            .node(NodeId::new(id))
            .expect("nodes 1 to 3 are registered");
        LocalBroker {
            cluster: CLUSTER.to_owned(),
            node: node.id,
            directory: node.directory,
            epoch: node.epoch,
            timeouts: LinkTimeouts::default(),
        }
    }

    async fn receiver(&mut self, id: i32, address: &str) -> Receiver {
        self.receiver_with(id, address, Arc::default()).await
    }

    async fn receiver_with(
        &mut self,
        id: i32,
        address: &str,
        followers: Arc<FakeFollowers>,
    ) -> Receiver {
        let (network, images) = (self.network.as_ref(), self.images.subscribe());
        let local_broker = self.local_broker(id);
        let listener = network.listen(address).await.unwrap();
        let receiver = WalReceiver::new(
            listener,
            local_broker,
            followers.clone(),
            images,
            LinkMetrics::default(),
        );
        let stop = CancellationToken::new();
        let address = receiver.local_addr().to_string();
        self.tasks
            .spawn(receiver.serve(self.runtimes.clone(), stop.clone()));
        Receiver {
            followers,
            address,
            stop: stop.drop_guard(),
        }
    }

    fn sender(&mut self, id: i32, to: &[&Receiver]) -> Sender {
        let leaders = Arc::new(FakeLeaders::default());
        let live_lanes = Arc::clone(&self.live_lanes);
        let senders = WalSenders::new(WalSenderOptions {
            local_broker: self.local_broker(id),
            network: Arc::clone(&self.network),
            leaders: leaders.clone(),
            images: self.images.subscribe(),
            override_addresses: to.iter().map(|receiver| receiver.address.clone()).collect(),
            live_queue_bytes: 32 << 20,
            metrics: self.metrics.clone(),
            live_lanes: Box::new(move |_| live_lanes.load(Ordering::Relaxed)),
            runtimes: self.runtimes.clone(),
        });
        let lost_followers = senders.lost_followers();
        let stop = CancellationToken::new();
        self.tasks.spawn(senders.run(stop.clone()));
        Sender {
            leaders,
            lost_followers,
            _stop: stop.drop_guard(),
        }
    }

    /// Opens a connection without a handshake.
    async fn dial(&self, receiver: &Receiver) -> (FrameReader, FrameWriter) {
        framed(self.network.dial(&receiver.address).await.unwrap().stream)
    }

    fn hello(&self, from: i32, to: i32) -> Hello {
        let cluster = CLUSTER.to_owned();
        Hello {
            cluster,
            from: self.local_broker(from).identity(),
            to: NodeId::new(to),
            lane: Lane::Live(0),
        }
    }
}

/// Sends a frame, and returns the answer.
async fn request(
    (reader, writer): &mut (FrameReader, FrameWriter),
    frame: Frame,
) -> Result<Frame, LinkError> {
    writer.push(&frame);
    let exchange = async {
        writer.write_all().await?;
        reader.read_frame().await
    };
    timeout(Duration::from_secs(5), exchange)
        .await
        .expect("the receiver answers in time")
}

#[tokio::test]
async fn each_follower_has_what_the_leader_appends_and_answers_as_itself() {
    let mut cluster = Cluster::on(RealNetwork);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let three = cluster.receiver(3, "127.0.0.1:0").await;
    let one = cluster.sender(1, &[&two, &three]);
    one.leaders.lead(0, &[2, 3]);
    one.leaders.lead(1, &[3]);
    for base in 0..100 {
        one.leaders.append(0, batch(base, base + 1));
        one.leaders.append(1, batch(base, base + 1));
    }
    one.leaders.wait_until_acked(0).await;
    one.leaders.wait_until_acked(1).await;
    let records: Vec<_> = (0..100).map(|base| batch(base, base + 1)).collect();
    assert_eq!(two.followers.log(0).records, records);
    assert_eq!(three.followers.log(1).records, records);
    assert_eq!(three.followers.log(0).leader, Some(NodeId::new(1)));
    let events = one.leaders.events();
    assert!(events.contains(&LeaderEvent::Acked(0, 2, 100)));
    assert!(events.contains(&LeaderEvent::Acked(0, 3, 100)));
    assert!(
        !events
            .iter()
            .any(|event| matches!(event, LeaderEvent::Acked(1, 2, _))),
        "node 2 does not follow partition 1"
    );
    two.followers
        .wait_until(0, |log| {
            log.leader_offsets
                .is_some_and(|offsets| offsets.high_watermark.get() == 100)
        })
        .await;
}

/// Appends one record to each of the partitions 0 to 11, and waits until they are acknowledged.
async fn append_to_twelve(leader: &Sender, base: i64) {
    for index in 0..12 {
        leader.leaders.append(index, batch(base, base + 1));
    }
    for index in 0..12 {
        leader.leaders.wait_until_acked(index).await;
    }
}

#[tokio::test]
async fn partitions_share_several_live_lanes_on_several_threads() {
    let threads = EventLoops::start("links", 2).expect("the test's machine has threads");
    let mut cluster = Cluster::on(RealNetwork);
    cluster.runtimes = threads.runtimes();
    cluster.set_live_lanes(3);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let one = cluster.sender(1, &[&two]);
    (0..12).for_each(|index| one.leaders.lead(index, &[2]));
    for base in 0..10 {
        append_to_twelve(&one, base).await;
    }
    assert_eq!(cluster.live_lanes_up(), 3);
    let records: Vec<_> = (0..10).map(|base| batch(base, base + 1)).collect();
    for index in 0..12 {
        let log = two.followers.log(index);
        assert_eq!(log.records, records);
    }
}

#[tokio::test]
async fn the_number_of_live_lanes_follows_the_cluster_version_and_the_setting() {
    let mut cluster = Cluster::at_version(RealNetwork, ClusterVersion::SECURITY);
    cluster.set_live_lanes(3);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let one = cluster.sender(1, &[&two]);
    (0..12).for_each(|index| one.leaders.lead(index, &[2]));
    append_to_twelve(&one, 0).await;
    assert_eq!(cluster.live_lanes_up(), 1, "an earlier release may follow");

    let newest = Cluster::on(RealNetwork).images.borrow().clone();
    cluster.images.send_replace(newest);
    for (base, lanes) in [(1, 3), (2, 2)] {
        cluster.set_live_lanes(lanes as usize);
        for index in 0..12 {
            let is_reopened = |log: &FollowerLog| log.sessions.len() as i64 > base;
            two.followers.wait_until(index, is_reopened).await;
        }
        append_to_twelve(&one, base).await;
        assert_eq!(cluster.live_lanes_up(), lanes);
    }
    assert!((0..12).all(|index| two.followers.log(index).end().get() == 3));
}

#[tokio::test]
async fn a_lane_beyond_the_limit_is_refused() {
    let mut cluster = Cluster::on(RealNetwork);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    for (number, is_accepted) in [(MAX_LIVE_LANES - 1, true), (MAX_LIVE_LANES, false)] {
        let hello = Hello {
            lane: Lane::Live(number),
            ..cluster.hello(1, 2)
        };
        let answer = request(&mut cluster.dial(&two).await, Frame::Hello(hello)).await;
        assert_eq!(matches!(answer, Ok(Frame::HelloAck(_))), is_accepted);
    }
}

#[tokio::test]
async fn a_follower_far_behind_catches_up_on_its_own_lane_and_returns_to_the_live_lane() {
    for live_lanes in [1, 8] {
        catch_up_and_return(live_lanes).await;
    }
}

async fn catch_up_and_return(live_lanes: usize) {
    let mut cluster = Cluster::on(RealNetwork);
    cluster.set_live_lanes(live_lanes);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let one = cluster.sender(1, &[&two]);
    one.leaders.lead(0, &[2]);
    one.leaders.lead(1, &[2]);
    one.leaders.wait_until_acked(0).await;
    two.followers
        .wait_until(0, |log| !log.sessions.is_empty())
        .await;
    one.leaders.resign(0);
    one.leaders.lead(2, &[]);
    for base in 0..20 {
        one.leaders.append(2, large_batch(base, 1 << 20));
    }
    one.leaders.add_follower(2, 2);
    one.leaders.wait_until_acked(2).await;
    one.leaders.append(2, batch(20, 21));
    one.leaders.wait_until_acked(2).await;
    // One session on the live lane, one on the catch-up lane, and one on the live lane again.
    two.followers
        .wait_until(2, |log| log.sessions.len() >= 3)
        .await;
    let log = two.followers.log(2);
    assert_eq!(log.end().get(), 21);
    assert!(
        log.sessions.is_sorted(),
        "each session is newer than the one before"
    );
    two.followers
        .wait_until(2, |_| one.leaders.has_subscribers(2))
        .await;
}

#[tokio::test]
async fn a_follower_that_restarts_is_reconnected_and_continues_at_its_last_record() {
    let mut cluster = Cluster::on(RealNetwork);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let mut one = cluster.sender(1, &[&two]);
    one.leaders.lead(0, &[2]);
    one.leaders.append(0, batch(0, 1));
    one.leaders.wait_until_acked(0).await;
    let Receiver {
        followers,
        address,
        stop,
    } = two;
    drop(stop);
    assert_eq!(one.lost_followers.recv().await, Ok(NodeId::new(2)));
    assert!(
        one.leaders
            .events()
            .contains(&LeaderEvent::Lost(0, 2, None))
    );
    one.leaders.append(0, batch(1, 2));
    let two = cluster.receiver_with(2, &address, followers).await;
    one.leaders.wait_until_acked(0).await;
    assert_eq!(two.followers.log(0).records, [batch(0, 1), batch(1, 2)]);
}

#[tokio::test]
async fn a_rejected_session_is_reported_with_its_reason_and_opened_again() {
    let mut cluster = Cluster::on(RealNetwork);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let one = cluster.sender(1, &[&two]);
    one.leaders.lead(0, &[2]);
    one.leaders.append(0, batch(0, 1));
    one.leaders.wait_until_acked(0).await;
    *two.followers.reject_next.lock() = Some(RejectReason::DiskFull);
    one.leaders.append(0, batch(1, 2));
    one.leaders.append(0, batch(2, 3));
    one.leaders.wait_until_acked(0).await;
    assert!(
        one.leaders
            .events()
            .contains(&LeaderEvent::Lost(0, 2, Some(RejectReason::DiskFull)))
    );
    assert_eq!(two.followers.log(0).end().get(), 3);
}

#[tokio::test]
async fn a_leader_with_a_wrong_identity_is_refused_with_the_reason() {
    let mut cluster = Cluster::on(RealNetwork);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let good = cluster.hello(1, 2);
    let mut old = good.clone();
    old.from.epoch = old.from.epoch.next();
    let mut elsewhere = good.clone();
    elsewhere.cluster = "other".to_owned();
    let mut wiped = good.clone();
    wiped.from.directory = Uuid::from_u128(99);
    let cases = [
        (old, "broker epoch"),
        (elsewhere, "cluster other"),
        (wiped, "data directory"),
        (
            cluster.hello(1, 3),
            "node 2 answered where node 3 was expected",
        ),
        (cluster.hello(2, 2), "own id"),
    ];
    for (hello, expected) in cases {
        let mut link = cluster.dial(&two).await;
        let answer = request(&mut link, Frame::Hello(hello)).await;
        assert!(
            matches!(&answer, Ok(Frame::HelloRefused(reason)) if reason.contains(expected)),
            "{answer:?}"
        );
        assert!(matches!(link.0.fill_buffer().await, Err(LinkError::Closed)));
    }
    let answer = request(&mut cluster.dial(&two).await, Frame::Hello(good)).await;
    assert_eq!(
        answer.unwrap(),
        Frame::HelloAck(cluster.local_broker(2).identity())
    );
}

#[tokio::test]
async fn a_newer_connection_replaces_an_older_one() {
    let mut cluster = Cluster::on(RealNetwork);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let mut older = cluster.dial(&two).await;
    let hello = Frame::Hello(cluster.hello(1, 2));
    request(&mut older, hello.clone()).await.unwrap();
    let mut newer = cluster.dial(&two).await;
    request(&mut newer, hello).await.unwrap();
    while older.0.fill_buffer().await.is_ok() {}
    let state = request(&mut newer, Frame::OpenSession(session(0, 1))).await;
    assert!(matches!(state, Ok(Frame::FollowerState(..))), "{state:?}");
}

#[tokio::test]
async fn connections_without_a_valid_hello_are_closed() {
    let mut cluster = Cluster::on(RealNetwork);
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    let mut early = cluster.dial(&two).await;
    early.1.push(&Frame::OpenSession(session(0, 1)));
    early.1.write().await.unwrap();
    assert!(
        early.0.fill_buffer().await.is_err(),
        "opened a session before the handshake"
    );
    let mut stream = cluster.network.dial(&two.address).await.unwrap().stream;
    tokio::io::AsyncWriteExt::write_all(&mut stream, b"GET / HTTP/1.1\r\n\r\n")
        .await
        .unwrap();
    assert!(
        framed(stream).0.fill_buffer().await.is_err(),
        "sent no frame"
    );
    let mut silent = cluster.dial(&two).await;
    tokio::time::pause();
    assert!(silent.0.fill_buffer().await.is_err(), "sent nothing");
}

#[tokio::test(start_paused = true)]
async fn a_link_stays_up_while_both_of_its_nodes_are_short_of_cpu_time() {
    let network = MemoryNetwork::default();
    let mut cluster = Cluster::on(network.clone());
    let two = cluster.receiver(2, "10.0.0.2:9291").await;
    let one = cluster.sender(1, &[&two]);
    one.leaders.lead(0, &[2]);
    for offset in 0..3 {
        one.leaders.append(0, batch(offset, offset + 1));
        one.leaders.wait_until_acked(0).await;
        assert_eq!(network.connection_count(), 1);
        // No task runs in this time.
        tokio::time::advance(LINK_TIMEOUT * 3 / 2).await;
    }
    one.leaders.append(0, batch(3, 4));
    one.leaders.wait_until_acked(0).await;
    assert!(cluster.metrics.has_links());

    network.black_out();
    tokio::time::sleep(LINK_TIMEOUT * 11 / 10).await;
    assert_eq!(cluster.live_lanes_up(), 1);
    assert!(
        !cluster.metrics.has_links(),
        "a node that is cut off still learns that in time"
    );
    one.leaders.append(0, batch(4, 5));
    one.leaders.wait_until_acked(0).await;
    assert_eq!(network.connection_count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_silent_link_is_closed_and_established_again() {
    let network = MemoryNetwork::default();
    let mut cluster = Cluster::on(network.clone());
    let two = cluster.receiver(2, "10.0.0.2:9291").await;
    let one = cluster.sender(1, &[&two]);
    one.leaders.lead(0, &[2]);
    one.leaders.append(0, batch(0, 1));
    one.leaders.wait_until_acked(0).await;
    let (start, links) = (Instant::now(), network.connection_count());
    tokio::time::sleep(10 * LINK_TIMEOUT).await;
    assert_eq!(network.connection_count(), links, "an idle link stays up");
    assert!(start.elapsed() >= LINK_TIMEOUT);
    network.black_out();
    let blackout = Instant::now();
    one.leaders.append(0, batch(1, 2));
    one.leaders.wait_until_acked(0).await;
    // The last frame before the blackout may be as old as the heartbeat interval.
    let silence = Duration::from_millis(1_200)..Duration::from_millis(1_800);
    assert!(
        silence.contains(&blackout.elapsed()),
        "{:?}",
        blackout.elapsed()
    );
    assert_eq!(two.followers.log(0).end().get(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_throttled_partition_does_not_slow_others_that_catch_up() {
    let mut cluster = Cluster::on(MemoryNetwork::default());
    cluster.begin_reassignment(0, 2, 1_000);
    let two = cluster.receiver(2, "10.0.0.2:9291").await;
    let one = cluster.sender(1, &[&two]);
    for index in 0..2 {
        one.leaders.lead(index, &[]);
        for base in 0..12 {
            one.leaders.append(index, large_batch(base, 1 << 20));
        }
        one.leaders.add_follower(index, 2);
    }
    let start = Instant::now();
    one.leaders.wait_until_acked(1).await;
    assert!(
        start.elapsed() < Duration::from_secs(10),
        "{:?}",
        start.elapsed()
    );
    assert!(
        two.followers.log(0).end().get() < 12,
        "the other one is throttled"
    );
    one.leaders.wait_until_acked(0).await;
    assert!(
        start.elapsed() > Duration::from_mins(4),
        "{:?}",
        start.elapsed()
    );
}

/// A TLS network with the certificate of this node.
async fn tls_network(authority: &Authority, id: i32) -> Arc<dyn Network> {
    let dir = tempfile::tempdir().unwrap();
    authority.issue(dir.path(), &[&format!("chronik://{CLUSTER}/node/{id}")]);
    Arc::new(
        TlsNetwork::open(Arc::new(RealNetwork), dir.path())
            .await
            .unwrap(),
    )
}

#[tokio::test]
async fn records_are_sent_over_tls_and_both_ends_must_match_their_certificates() {
    let authority = Authority::new();
    let mut cluster = Cluster::on(RealNetwork);
    cluster.network = tls_network(&authority, 2).await;
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    cluster.network = tls_network(&authority, 1).await;
    let one = cluster.sender(1, &[&two]);
    one.leaders.lead(0, &[2]);
    for base in 0..5 {
        one.leaders.append(0, large_batch(base, 1 << 20));
    }
    one.leaders.wait_until_acked(0).await;
    assert_eq!(two.followers.log(0).end().get(), 5);

    cluster.network = tls_network(&authority, 3).await;
    let hello = Frame::Hello(cluster.hello(1, 2));
    let refused = request(&mut cluster.dial(&two).await, hello).await;
    assert!(
        matches!(&refused, Ok(Frame::HelloRefused(reason)) if reason.contains("its certificate belongs to node 3")),
        "{refused:?}"
    );
}

#[tokio::test]
async fn a_follower_with_the_certificate_of_another_node_receives_nothing() {
    let authority = Authority::new();
    let mut cluster = Cluster::on(RealNetwork);
    cluster.network = tls_network(&authority, 3).await;
    let impostor = cluster.receiver(2, "127.0.0.1:0").await;
    cluster.network = tls_network(&authority, 2).await;
    let two = cluster.receiver(2, "127.0.0.1:0").await;
    cluster.network = tls_network(&authority, 1).await;
    // The leader tries both addresses, that of the impostor first.
    let one = cluster.sender(1, &[&impostor, &two]);
    one.leaders.lead(0, &[2]);
    one.leaders.append(0, batch(0, 1));
    one.leaders.wait_until_acked(0).await;
    assert_eq!(two.followers.log(0).end().get(), 1);
    assert!(impostor.followers.is_empty());
}
