//! The metadata plane with 100,000 partitions and thousands of topics. The limits of time and
//! memory are generous, also for a busy machine and an unoptimized build. So a failure means that
//! something became much slower or larger, not a little.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_base::ids::{BrokerEpoch, NodeId, TopicId};
use chronik_base::io::clock::SystemClock;
use chronik_base::io::disk::real::RealDisk;
use chronik_base::io::grpc;
use chronik_base::io::net::Network as _;
use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::rng::Rng;
use chronik_base::timeouts::TimeoutScale;
use chronik_core::metadata::controller::drain_planner::next_drain_moves;
use chronik_core::metadata::{
    ClusterVersion, Command, FullDisks, Image, Membership as _, MetadataPlane, NewTopic, Node,
    Outcome, State, is_safe_to_stop, snapshot,
};
use chronik_core::raft::{
    BootstrapAction, BootstrapPeers, LocalNode, PeersService, RaftLimits, RaftNode, RaftOptions,
    RaftRunMode, bootstrap,
};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

fn node(id: i32) -> Node {
    Node {
        id: NodeId::new(id),
        directory: uuid::Uuid::from_u128(id as u128),
        epoch: BrokerEpoch::FIRST,
        fenced: false,
        stopping: false,
        host: "localhost".to_owned(),
        port: 9092,
        wal: None,
        grpc: None,
        rack: None,
        version: "test".to_owned(),
        newest_version: ClusterVersion::NEWEST,
    }
}

fn create_topic(number: usize, assignment: Vec<Vec<NodeId>>) -> Command {
    Command::CreateTopic(NewTopic {
        name: format!("topic-{number}"),
        id: TopicId::from_uuid(uuid::Uuid::from_u128(number as u128 + 1)).expect("not nil"),
        assignment,
        configs: Vec::new(),
    })
}

/// The resident memory of this process. `None` where there is no `/proc`.
fn resident_bytes() -> Option<u64> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let statm = std::fs::read_to_string("/proc/self/statm").expect("Linux has this file");
    let pages: u64 = statm
        .split(' ')
        .nth(1)
        .and_then(|pages| pages.parse().ok())
        .expect("the second field is a number");
    Some(pages * 4096)
}

/// Measures a computation by the CPU time of this thread, which does not grow while the machine
/// runs something else. Only Linux reports it, in steps of 10 ms; elsewhere the clock has to do.
struct Stopwatch {
    clock: Instant,
    cpu_time: Option<Duration>,
}

impl Stopwatch {
    fn start() -> Self {
        Self {
            clock: Instant::now(),
            cpu_time: thread_cpu_time(),
        }
    }

    fn elapsed(&self) -> Duration {
        match self.cpu_time.zip(thread_cpu_time()) {
            Some((start, now)) => now.saturating_sub(start),
            None => self.clock.elapsed(),
        }
    }
}

fn thread_cpu_time() -> Option<Duration> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let stat = std::fs::read_to_string("/proc/thread-self/stat").expect("Linux has this file");
    let (_, after_name) = stat.rsplit_once(") ").expect("the name is in parentheses");
    // `utime` and `stime`.
    let fields = after_name.split(' ').skip(11).take(2);
    let ticks: u64 = fields
        .map(|field| field.parse::<u64>().expect("a number"))
        .sum();
    Some(Duration::from_millis(
        ticks * 1_000 / rustix::param::clock_ticks_per_second(),
    ))
}

fn assert_takes_less_than(limit: Duration, what: &str, time: Duration) {
    println!("{what}: {time:?}");
    assert!(time < limit, "{what} took {time:?}, more than {limit:?}");
}

/// One test for all parts, because they must not run at the same time: the first one measures the
/// memory of the process.
#[test]
fn the_metadata_plane_at_scale() {
    a_state_of_100_000_partitions();
    thousands_of_topics_on_one_node();
    thousands_of_commands_on_three_nodes();
}

fn a_state_of_100_000_partitions() {
    let before = resident_bytes();
    let mut state = State::new(Image::empty("cluster"));
    for id in 0..3 {
        state.apply(
            state.index() + 1,
            Command::RegisterNode {
                node: node(id),
                acked_may_be_lost: false,
            },
        );
    }
    let replicas = |partition: i32| {
        (0..3)
            .map(|step| NodeId::new((partition + step) % 3))
            .collect()
    };
    for number in 0..10_000 {
        let outcome = state.apply(
            state.index() + 1,
            create_topic(number, (0..10).map(replicas).collect()),
        );
        assert_eq!(outcome, Outcome::Done);
    }
    let image = state.image();
    if let Some((before, after)) = before.zip(resident_bytes()) {
        let image_bytes = after.saturating_sub(before);
        println!("image of 100,000 partitions: {} MB", image_bytes >> 20);
        assert!(image_bytes < 200 << 20, "{image_bytes} bytes");
    } else {
        chronik_base::testing::skip("only Linux reports the resident memory in /proc");
    }

    let start = Stopwatch::start();
    let bytes = snapshot::encode(&image);
    assert_takes_less_than(
        Duration::from_secs(2),
        "encoding a snapshot of 100,000 partitions",
        start.elapsed(),
    );
    println!("snapshot: {} kB", bytes.len() >> 10);
    let start = Stopwatch::start();
    let decoded = snapshot::decode(bytes.into()).expect("the snapshot is valid");
    assert_takes_less_than(
        Duration::from_secs(2),
        "decoding the snapshot",
        start.elapsed(),
    );
    assert_eq!(decoded, *image);

    let start = Stopwatch::start();
    state.apply(
        state.index() + 1,
        create_topic(10_000, vec![vec![NodeId::new(0)]]),
    );
    assert_eq!(state.image().changed_topics(&image).count(), 1);
    assert_takes_less_than(
        Duration::from_millis(50),
        "creating one more topic and listing the changed topics",
        start.elapsed(),
    );

    let start = Stopwatch::start();
    state.apply(
        state.index() + 1,
        Command::RegisterNode {
            node: node(0),
            acked_may_be_lost: false,
        },
    );
    assert_takes_less_than(
        Duration::from_secs(2),
        "electing new leaders for a third of 100,000 partitions",
        start.elapsed(),
    );

    a_node_of_100_000_partitions_is_drained_and_dies(state);
}

fn a_node_of_100_000_partitions_is_drained_and_dies(mut state: State) {
    state.apply(
        state.index() + 1,
        Command::RegisterNode {
            node: node(3),
            acked_may_be_lost: false,
        },
    );
    let drained = NodeId::new(0);
    let start = Stopwatch::start();
    assert_eq!(
        state.apply(state.index() + 1, Command::BeginDrain(drained)),
        Outcome::Done
    );
    let moves = next_drain_moves(&state.image(), &FullDisks::new(), 20);
    assert_takes_less_than(
        Duration::from_secs(1),
        "planning a drain among 100,000 partitions",
        start.elapsed(),
    );
    assert_eq!(moves.len(), 20);

    let start = Stopwatch::start();
    assert!(is_safe_to_stop(&state.image(), drained).is_safe());
    assert_takes_less_than(
        Duration::from_secs(1),
        "checking whether a stop is safe",
        start.elapsed(),
    );

    let epoch = state.image().node(drained).expect("registered").epoch;
    let start = Stopwatch::start();
    assert_eq!(
        state.apply(
            state.index() + 1,
            Command::FenceNode {
                node: drained,
                epoch
            }
        ),
        Outcome::Done
    );
    assert_takes_less_than(
        Duration::from_secs(2),
        "fencing a replica of 100,000 partitions",
        start.elapsed(),
    );
}

fn thousands_of_topics_on_one_node() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let plane = start(folder.path());
    runtime.block_on(async {
        let register = Command::RegisterNode {
            node: node(0),
            acked_may_be_lost: false,
        };
        assert!(matches!(
            plane.propose(register).await,
            Ok(Outcome::Registered(_))
        ));
        let start = Instant::now();
        for number in 0..1_000 {
            let outcome = plane
                .propose(create_topic(number, vec![vec![NodeId::new(0)]; 10]))
                .await;
            assert_eq!(outcome, Ok(Outcome::Done));
        }
        assert_takes_less_than(
            Duration::from_secs(10),
            "1,000 topics, one after the other",
            start.elapsed(),
        );

        let start = Instant::now();
        let mut creations = tokio::task::JoinSet::new();
        for number in 1_000..2_000 {
            let plane = Arc::clone(&plane);
            creations.spawn(async move {
                plane
                    .propose(create_topic(number, vec![vec![NodeId::new(0)]; 10]))
                    .await
            });
        }
        while let Some(created) = creations.join_next().await {
            assert_eq!(created.expect("no panic"), Ok(Outcome::Done));
        }
        assert_takes_less_than(
            Duration::from_secs(10),
            "1,000 topics at once",
            start.elapsed(),
        );
    });
    plane.shutdown();
    let restart = Instant::now();
    let plane = self::start(folder.path());
    assert_takes_less_than(
        Duration::from_secs(3),
        "restart with 20,000 partitions",
        restart.elapsed(),
    );
    assert_eq!(plane.image().topic_count(), 2_000);
    plane.shutdown();
}

fn start(folder: &Path) -> Arc<RaftNode> {
    let local = LocalNode {
        cluster_id: "cluster".to_owned(),
        node: NodeId::new(0),
        directory: uuid::Uuid::from_u128(1),
        address: String::new(),
        timeout_scale: TimeoutScale::default(),
    };
    let options = options(local, folder);
    RaftNode::form(&options, ClusterVersion::NEWEST).expect("the directory is empty");
    RaftNode::start(options).expect("the directory has a Raft log")
}

fn options(local: LocalNode, folder: &Path) -> RaftOptions {
    RaftOptions {
        rng: Rng::seeded(local.directory.as_u128() as u64),
        local,
        dir: folder.join("__meta"),
        data_dir: folder.to_owned(),
        has_crashed: false,
        disk: Arc::new(RealDisk),
        clock: Arc::new(SystemClock::start()),
        network: Arc::new(RealNetwork),
        limits: RaftLimits::default(),
        run_mode: RaftRunMode::Thread,
        fatal: Arc::new(|error| panic!("{error}")),
    }
}

/// The nodes communicate over TCP, and each has its own directory and syncs it.
fn thousands_of_commands_on_three_nodes() {
    let folders: Vec<_> = (0..3)
        .map(|_| tempfile::tempdir().expect("a temporary directory"))
        .collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let mut initial_voters = Vec::new();
        for id in 0..3 {
            let listener = RealNetwork
                .listen("127.0.0.1:0")
                .await
                .expect("a free port");
            initial_voters.push((NodeId::new(id), listener.local_addr().to_string()));
        }
        let cluster = BootstrapPeers {
            initial_voters,
            seeds: Vec::new(),
        };
        let starting = folders
            .iter()
            .enumerate()
            .map(|(at, folder)| start_voter(&cluster, at, folder.path()));
        let planes: Vec<Arc<RaftNode>> = futures::future::join_all(starting).await;
        for plane in &planes {
            let mut images = plane.subscribe();
            images
                .wait_for(|image| image.members().voters.len() == 3)
                .await
                .expect("the node runs");
        }
        let follower = planes
            .iter()
            .find(|plane| plane.leadership().borrow().is_none())
            .expect("two of three nodes are followers")
            .clone();
        let register = Command::RegisterNode {
            node: node(0),
            acked_may_be_lost: false,
        };
        assert!(matches!(
            follower.propose(register).await,
            Ok(Outcome::Registered(_))
        ));

        let mut latencies = Vec::new();
        for number in 0..200 {
            let start = Instant::now();
            assert_eq!(
                follower
                    .propose(create_topic(number, vec![vec![NodeId::new(0)]]))
                    .await,
                Ok(Outcome::Done)
            );
            latencies.push(start.elapsed());
        }
        latencies.sort();
        println!(
            "a command that a follower of three proposes: median {:?}",
            latencies[100]
        );
        assert_takes_less_than(
            Duration::from_millis(500),
            "its 99th percentile",
            latencies[198],
        );

        let start = Instant::now();
        let mut creations = tokio::task::JoinSet::new();
        for number in 1_000..4_000 {
            let plane = planes[number % 3].clone();
            creations.spawn(async move {
                plane
                    .propose(create_topic(number, vec![vec![NodeId::new(0)]]))
                    .await
            });
        }
        while let Some(created) = creations.join_next().await {
            assert_eq!(created.expect("no panic"), Ok(Outcome::Done));
        }
        assert_takes_less_than(
            Duration::from_secs(30),
            "3,000 commands at once on all three",
            start.elapsed(),
        );
        for plane in &planes {
            plane.barrier().await.expect("there is a leader");
            assert_eq!(plane.image().topic_count(), 3_200);
        }
        tokio::task::spawn_blocking(move || planes.iter().for_each(|plane| plane.shutdown()))
            .await
            .expect("no panic");
    });
}

async fn start_voter(cluster: &BootstrapPeers, at: usize, folder: &Path) -> Arc<RaftNode> {
    let (id, address) = cluster.initial_voters[at].clone();
    let local = LocalNode {
        cluster_id: "cluster".to_owned(),
        node: id,
        directory: uuid::Uuid::from_u128(at as u128 + 1),
        address,
        timeout_scale: TimeoutScale::default(),
    };
    let options = options(local.clone(), folder);
    let (network, rng) = (options.network.clone(), options.rng.clone());
    let serving = PeersService::new(local.clone(), true, CancellationToken::new());
    let listener = network.listen(&local.address).await.expect("a free port");
    let routes = Routes::new(PeersService::server(serving.clone()));
    tokio::spawn(grpc::serve(
        listener,
        routes,
        TimeoutScale::default(),
        CancellationToken::new(),
    ));
    match bootstrap::decide(&local, cluster, &network, &rng)
        .await
        .expect("the node joins the cluster")
    {
        BootstrapAction::Form(version) => {
            RaftNode::form(&options, version).expect("the directory is empty");
        }
        BootstrapAction::Join(members) => {
            RaftNode::join(&options, members).expect("the directory is empty");
        }
    }
    let plane = RaftNode::start(options).expect("the directory has a Raft log");
    serving.set_node(plane.clone());
    plane
}
