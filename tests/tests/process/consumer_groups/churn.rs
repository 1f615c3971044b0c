//! The members of one group leave, crash and return with another protocol, round after round.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chronik_client::{NetworkClient, admin};
use chronik_tests::{Cluster, NO_REBALANCE_DELAY, SeededRng, env_number, wait_for, wait_until};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::member::Protocol::{self, Consumer, Cooperative, Eager};
use super::member::{self, Setup};
use super::{GROUP, TOPIC};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const PARTITIONS_PER_MEMBER: usize = 2;

/// The protocols of the members after each round, and the type that the group has then.
const ROUNDS: [(&[Protocol], &str); 3] = [
    (&[Consumer, Eager, Cooperative], "consumer"),
    (&[Consumer], "consumer"),
    (&[Eager, Cooperative], "classic"),
];

struct Group {
    runtime: Runtime,
    setup: Arc<Setup>,
    rng: SeededRng,
    /// The number of each running member, and the sender that stops it.
    members: Vec<(usize, oneshot::Sender<()>)>,
    started: usize,
    last_crash: Option<Instant>,
}

fn connect(runtime: &Runtime, bootstrap: &str) -> Arc<NetworkClient> {
    wait_for("a connection", || {
        runtime.block_on(NetworkClient::connect(bootstrap)).ok()
    })
}

impl Group {
    /// Starts a cluster, and a classic group on it.
    fn start(size: usize, session_timeout: Duration) -> (Cluster, Self) {
        let heartbeat_interval = session_timeout / 10;
        let [session_ms, heartbeat_ms] =
            [session_timeout, heartbeat_interval].map(|it| it.as_millis().to_string());
        let cluster = Cluster::start(
            3,
            &[
                NO_REBALANCE_DELAY,
                ("offsets.topic.num.partitions", "1"),
                ("group.min.session.timeout.ms", &session_ms),
                ("group.consumer.session.timeout.ms", &session_ms),
                ("group.consumer.heartbeat.interval.ms", &heartbeat_ms),
                ("group.consumer.assignment.interval.ms", &heartbeat_ms),
            ],
        );
        let partitions = (size * PARTITIONS_PER_MEMBER) as i32;
        cluster[0].create_topic(TOPIC, partitions, 1);
        for node in 0..3 {
            cluster.wait_until_in_sync(node, TOPIC);
        }
        let (runtime, bootstrap) = (Runtime::new().expect("a runtime"), cluster.bootstrap());
        let client = connect(&runtime, &bootstrap);
        let metadata = runtime
            .block_on(client.metadata(Some(&[TOPIC])))
            .expect("metadata");
        let setup = Setup {
            bootstrap,
            topic_id: metadata.topics[0].topic_id,
            partitions,
            session_timeout,
            heartbeat_interval,
            ledger: Mutex::default(),
        };
        let mut group = Self {
            runtime,
            setup: Arc::new(setup),
            rng: SeededRng::new(env_number("CHRONIK_SEED", 1)),
            members: Vec::new(),
            started: 0,
            last_crash: None,
        };
        (0..size).for_each(|_| group.start_member(&[Eager, Cooperative]));
        (cluster, group)
    }

    fn start_member(&mut self, protocols: &[Protocol]) {
        self.started += 1;
        let protocol = protocols[self.started % protocols.len()];
        let client = connect(&self.runtime, &self.setup.bootstrap);
        let (leave, left) = oneshot::channel();
        self.runtime.spawn(member::run(
            Arc::clone(&self.setup),
            client,
            self.started,
            protocol,
            left,
        ));
        self.members.push((self.started, leave));
    }

    /// Replaces all members in random order, eight in each heartbeat interval. One in five crashes.
    fn replace_members(&mut self, protocols: &[Protocol], mut halfway: impl FnMut()) {
        let size = self.members.len();
        let mut pace = self
            .runtime
            .block_on(async { tokio::time::interval(self.setup.heartbeat_interval / 8) });
        for remaining in (1..=size).rev() {
            self.runtime.block_on(pace.tick());
            let (_, leave) = self.members.remove(self.rng.below(remaining));
            if self.rng.below(5) == 0 {
                self.last_crash = Some(Instant::now());
            } else {
                leave.send(()).expect("the member runs");
            }
            self.start_member(protocols);
            if remaining == size / 2 {
                halfway();
            }
        }
    }

    /// Waits until each member has its share, and the coordinator agrees.
    fn wait_until_settled(&self, group_type: &str) {
        let client = connect(&self.runtime, &self.setup.bootstrap);
        let is_divided = || {
            let ledger = self.setup.ledger();
            assert!(ledger.violations.is_empty(), "{:#?}", ledger.violations);
            ledger.committed.len() == self.setup.partitions as usize
                && ledger.is_divided(
                    self.members.iter().map(|(number, _)| *number),
                    PARTITIONS_PER_MEMBER,
                )
        };
        wait_until(&format!("a stable {group_type} group"), || {
            is_divided()
                && self
                    .runtime
                    .block_on(admin::describe_group(&client, GROUP))
                    .is_ok_and(|group| (group.group_type, &*group.state) == (group_type, "Stable"))
        });
    }
}

#[test]
fn no_partition_has_two_owners_and_no_commit_is_lost() {
    let size = env_number("CHRONIK_GROUP_MEMBERS", 12) as usize;
    let length = Duration::from_secs(env_number("CHRONIK_GROUP_SECONDS", 0));
    let session_timeout = Duration::from_millis(env_number("CHRONIK_GROUP_SESSION_MS", 2500));
    let (mut cluster, mut group) = Group::start(size, session_timeout);
    group.wait_until_settled("classic");
    let start = Instant::now();
    let rounds = ROUNDS.iter().cycle().enumerate();
    for (round, (protocols, group_type)) in
        rounds.take_while(|(round, _)| *round < ROUNDS.len() || start.elapsed() < length)
    {
        group.replace_members(protocols, || {
            if round % 2 == 1 {
                let coordinator = cluster.partition_leader(0, OFFSETS_TOPIC, 0);
                cluster[coordinator].kill();
                cluster[coordinator].start();
            }
        });
        let replaced = Instant::now();
        group.wait_until_settled(group_type);
        // No coordinator can know of a crash before the session has timed out.
        let noticed = group
            .last_crash
            .map_or(replaced, |at| replaced.max(at + session_timeout));
        println!(
            "round {round}, {protocols:?}: settled {:.1?} after the last restart, {:.1?} after the last session timeout",
            replaced.elapsed(),
            noticed.elapsed()
        );
    }
    let ledger = group.setup.ledger();
    assert!(ledger.violations.is_empty(), "{:#?}", ledger.violations);
    assert!(ledger.handovers > ledger.committed.len() as u64);
    let commits: i64 = ledger.committed.values().sum();
    println!(
        "{} members, {} handovers, {commits} committed offsets",
        group.started, ledger.handovers
    );
}
