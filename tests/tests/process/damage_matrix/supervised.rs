//! A cluster whose nodes are started again whenever they have ended, as a supervisor would do.

use std::time::{Duration, Instant};

use chronik_tests::fake_clock::FakeClock;
use chronik_tests::object_store::TestStore;
use chronik_tests::volume::Volume;
use chronik_tests::{Cluster, WAIT_TIMEOUT, wait_for};

use super::{clocks, store};

pub(super) const NODES: usize = 3;

/// The least time between two starts of a node that ends by itself.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);
/// The number of log lines that are printed of a process.
const PRINTED_LINES: usize = 40;

pub(super) struct Supervised {
    pub nodes: Cluster,
    next_starts: [Instant; NODES],
    /// One for each node, or none. They are dropped after the nodes.
    pub volumes: Vec<Volume>,
    /// Likewise.
    pub clocks: Vec<FakeClock>,
    pub store: Option<TestStore>,
}

impl Supervised {
    pub(super) fn start(min_insync: u64, has_store: bool, volumes: Vec<Volume>) -> Self {
        let min_insync = min_insync.to_string();
        let settings = [
            ("min.insync.replicas", min_insync.as_str()),
            ("transaction.state.log.min.isr", &min_insync),
            ("transaction.state.log.num.partitions", "1"),
            ("offsets.topic.num.partitions", "1"),
            ("replica.lag.time.max.ms", "5000"),
            ("log.segment.bytes", "1048576"),
            ("log.segment.delete.delay.ms", "100"),
            ("log.cleaner.backoff.ms", "200"),
            ("log.cleaner.min.cleanable.ratio", "0.01"),
            ("chronik.scrub.interval.ms", "1000"),
            ("chronik.scrub.bytes.per.second", "104857600"),
        ];
        let store = has_store.then(TestStore::directory);
        let clocks: Vec<_> = (0..NODES).map_while(|_| FakeClock::new_or_skip()).collect();
        let nodes = Cluster::build(NODES, |id, mut node| {
            if let Some(volume) = volumes.get(id) {
                node = node.data_dir(&volume.data_dir());
            }
            if let Some(clock) = clocks.get(id) {
                node = clock.install(node);
            }
            if let Some(store) = &store {
                node = node.set_all(&store.settings_with(&store::SETTINGS));
            }
            node.set_all(&settings).set_all(&clocks::SETTINGS)
        });
        let mut this = Self {
            nodes,
            next_starts: [Instant::now(); NODES],
            volumes,
            clocks,
            store,
        };
        this.nodes.start_all();
        this
    }

    /// Calls `attempt` until it succeeds, and keeps all nodes running meanwhile. Panics with the last
    /// error if that takes too long.
    pub(super) fn wait_for<T>(
        &mut self,
        mut attempt: impl FnMut(&Cluster) -> Result<T, String>,
    ) -> T {
        // It ends before the wait does, which would not know the error.
        let deadline = Instant::now() + WAIT_TIMEOUT.mul_f64(0.9);
        wait_for("an attempt to end", || {
            self.start_ended_nodes();
            match attempt(&self.nodes) {
                Err(why) if Instant::now() > deadline => panic!("timed out: {why}"),
                result => result.ok(),
            }
        })
    }

    fn start_ended_nodes(&mut self) {
        for (id, next_start) in self.next_starts.iter_mut().enumerate() {
            let node = &mut self.nodes[id];
            if let Some((status, log)) = node.take_exit() {
                let last = log.last().map_or("", String::as_str);
                println!("node {id} has ended by itself, with {status}: {last}");
            }
            if !node.is_running() && Instant::now() >= *next_start {
                node.spawn();
                *next_start = Instant::now() + RESTART_INTERVAL;
            }
        }
    }

    /// Stops these nodes at the same time. They stay down until the next wait.
    pub(super) fn stop(&mut self, ids: &[usize]) {
        let running = self.running(ids);
        for &id in &running {
            self.nodes[id].signal("TERM");
        }
        for id in running {
            let status = self.nodes[id].wait_for_exit();
            if !status.success() {
                println!("node {id} has stopped with {status}");
            }
        }
    }

    /// Likewise with SIGKILL. None of them sees the end of another.
    pub(super) fn kill(&mut self, ids: &[usize]) {
        let running = self.running(ids);
        for &id in &running {
            self.nodes[id].signal("STOP");
        }
        for id in running {
            self.nodes[id].kill();
        }
    }

    fn running(&self, ids: &[usize]) -> Vec<usize> {
        let ids = ids.iter().copied();
        ids.filter(|id| self.nodes[*id].is_running()).collect()
    }

    pub(super) fn print_logs(&self) {
        for id in self.running(&[0, 1, 2]) {
            let lines = self.nodes[id].log_lines_containing("");
            for line in &lines[lines.len().saturating_sub(PRINTED_LINES)..] {
                println!("node {id}: {line}");
            }
        }
    }
}
