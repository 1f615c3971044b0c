//! A cluster of real `chronik` processes.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::ops::{Index, IndexMut, Range};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};

use crate::command::{CommandOutput, run_chronik};
use crate::wait::wait_for;
use crate::{NO_REBALANCE_DELAY, Node, NodeBuilder};

/// The ports that [`free_ports`] chooses from: 12000 to 31999. They are below Linux's range of
/// ephemeral ports, which begins at 32768.
const FIRST_PORT: u16 = 12_000;
const PORT_COUNT: u16 = 20_000;

/// The cluster id of every test cluster.
pub const CLUSTER_ID: &str = "test-cluster";

/// Nodes with the ids 0, 1, 2, …; `cluster[1]` is node 1.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
}

/// Starting and stopping.
impl Cluster {
    /// Starts a cluster in which each node is a voter, and waits until all nodes are ready.
    pub fn start(node_count: usize, settings: &[(&str, &str)]) -> Self {
        let mut cluster = Self::build(node_count, |_, node| node.set_all(settings));
        cluster.start_all();
        cluster
    }

    /// Creates a cluster without starting it. `configure` gets each node's id and builder.
    pub fn build(node_count: usize, configure: impl Fn(usize, NodeBuilder) -> NodeBuilder) -> Self {
        let mut nodes: Vec<Node> = (0..node_count)
            .map(|id| configure(id, node_builder(id)).build())
            .collect();
        let voters: Vec<String> = nodes
            .iter()
            .enumerate()
            .map(|(id, node)| format!("{id}@{}", node.grpc_address()))
            .collect();
        for node in &mut nodes {
            node.change_setting("initial_voters", &voters.join(","));
        }
        Self { nodes }
    }

    /// Starts one more node, which finds the cluster by its `seeds`. Returns the new node's id.
    pub fn add_node(&mut self, settings: &[(&str, &str)]) -> usize {
        self.add_nodes(1, settings).start
    }

    /// Like `add_node`, for several nodes that start at once.
    pub fn add_nodes(&mut self, count: usize, settings: &[(&str, &str)]) -> Range<usize> {
        let ids = self.nodes.len()..self.nodes.len() + count;
        let seeds = self.admin_addresses();
        for id in ids.clone() {
            let mut node = node_builder(id)
                .set("seeds", &seeds)
                .set_all(settings)
                .build();
            node.spawn();
            self.nodes.push(node);
        }
        for id in ids.clone() {
            self.nodes[id].wait_until_ready();
        }
        ids
    }

    /// Starts the nodes that are not running, all at once, and waits until they are ready.
    pub fn start_all(&mut self) {
        let mut stopped: Vec<&mut Node> = self
            .nodes
            .iter_mut()
            .filter(|node| !node.is_running())
            .collect();
        for node in &mut stopped {
            node.spawn();
        }
        for node in stopped {
            node.wait_until_ready();
        }
    }

    /// Stops a node with SIGTERM and starts it again.
    pub fn restart(&mut self, id: usize) {
        self.nodes[id].stop();
        self.nodes[id].start();
    }

    /// The number of nodes, running or not.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    pub fn into_nodes(self) -> impl Iterator<Item = Node> {
        self.nodes.into_iter()
    }
}

fn node_builder(id: usize) -> NodeBuilder {
    NodeBuilder::default()
        .set("node_id", &id.to_string())
        .set("cluster_id", CLUSTER_ID)
        .set_all(&[NO_REBALANCE_DELAY])
}

/// Commands that are run against the cluster.
impl Cluster {
    /// The addresses of all nodes for Kafka clients.
    pub fn bootstrap(&self) -> String {
        self.addresses(Node::bootstrap)
    }

    /// The addresses of all nodes for `--admin`.
    pub fn admin_addresses(&self) -> String {
        self.addresses(Node::grpc_address)
    }

    fn addresses(&self, address: impl Fn(&Node) -> String) -> String {
        let addresses: Vec<String> = self.nodes.iter().map(address).collect();
        addresses.join(",")
    }

    /// Runs `chronik cluster` with these arguments, such as `drain 2`.
    pub fn administer(&self, arguments: &[&str]) -> CommandOutput {
        let admin = self.admin_addresses();
        run_chronik(&[&["cluster"], arguments, &["--admin", &admin]].concat())
    }

    /// The output of `chronik cluster status` when only this node is asked; `None` if it fails.
    pub fn status_from(&self, node: usize) -> Option<Value> {
        let admin = self[node].grpc_address();
        run_chronik(&["cluster", "status", "--output", "json", "--admin", &admin]).json_if_success()
    }

    /// Starts to move partitions to other replicas: topic, partition, and the new replicas.
    pub fn start_reassignment(&self, moves: &[(&str, i32, &[usize])]) {
        let partitions: Vec<Value> = moves
            .iter()
            .map(|(topic, partition, replicas)| {
                json!({ "topic": topic, "partition": partition, "replicas": replicas })
            })
            .collect();
        let plan = json!({ "version": 1, "partitions": partitions });
        let file = tempfile::NamedTempFile::new().expect("a temporary file can be created");
        std::fs::write(file.path(), plan.to_string()).expect("the file can be written");
        self.administer(&["reassign", "start", &file.path().to_string_lossy()])
            .expect_success();
    }
}

/// The state of the cluster. The parameter `asked` is the id of the node that is asked for it.
impl Cluster {
    /// Waits until one of these running nodes leads the Raft group, and returns its id.
    pub fn raft_leader(&self, asked: &[usize]) -> usize {
        let is_leader = |id: &usize| {
            self[*id].metrics().lines().any(|line| {
                line.starts_with("kafka_controller_kafkacontroller_activecontrollercount 1")
            })
        };
        wait_for("a Raft leader", || asked.iter().copied().find(is_leader))
    }

    /// Waits until a partition has a leader, and returns its node id.
    pub fn partition_leader(&self, asked: usize, topic: &str, partition: usize) -> usize {
        wait_for("a partition leader", || {
            self.describe_topic(asked, topic)?.get(partition)?.leader
        })
    }

    /// The partitions of a topic; `None` if the node can't describe it now.
    pub fn describe_topic(&self, asked: usize, topic: &str) -> Option<Vec<PartitionState>> {
        let described = self[asked]
            .run(&["topic", "describe", topic, "--output", "json"])
            .json_if_success()?;
        let partitions = described["partitions"].as_array()?;
        Some(partitions.iter().map(PartitionState::from_json).collect())
    }

    /// Waits until each partition of a topic meets the condition.
    pub fn wait_for_partitions(
        &self,
        asked: usize,
        topic: &str,
        what: &str,
        condition: impl Fn(&PartitionState) -> bool,
    ) -> Vec<PartitionState> {
        wait_for(what, || {
            self.describe_topic(asked, topic)
                .filter(|partitions| partitions.iter().all(&condition))
        })
    }

    /// Waits until each partition of a topic has a leader and all its replicas are in sync.
    pub fn wait_until_in_sync(&self, asked: usize, topic: &str) -> Vec<PartitionState> {
        self.wait_for_partitions(asked, topic, "all replicas to be in sync", |it| {
            it.leader.is_some() && it.in_sync.len() == it.replicas.len()
        })
    }

    /// Waits until all replicas of a topic are in sync, stops all nodes, and asserts that the
    /// replicas of each partition have the same record batches on disk.
    pub fn stop_and_compare_replicas(&mut self, topic: &str) {
        let partitions = self.wait_until_in_sync(0, topic);
        for node in self.nodes.iter_mut().filter(|node| node.is_running()) {
            node.stop();
        }
        for state in partitions {
            let partition_dir = format!("wal/{topic}/{}", state.partition);
            let mut replicas: Vec<Vec<PathBuf>> = (state.replicas.iter())
                .map(|id| segment_paths(&self[*id].data_dir().join(&partition_dir)))
                .collect();
            // A dump takes seconds, and that of the same bytes is the same.
            replicas.dedup_by(|one, other| read_files(one) == read_files(other));
            let logs: Vec<_> = replicas.iter().map(|it| dump_batches(it)).collect();
            assert!(!logs[0].is_empty(), "{partition_dir} has no records");
            assert!(
                logs.iter().all(|log| *log == logs[0]),
                "the replicas of {partition_dir} differ"
            );
        }
    }
}

impl Index<usize> for Cluster {
    type Output = Node;

    fn index(&self, id: usize) -> &Node {
        &self.nodes[id]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, id: usize) -> &mut Node {
        &mut self.nodes[id]
    }
}

/// A partition, as `chronik topic describe` shows it. Leader and replicas are node ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    pub partition: i32,
    pub leader: Option<usize>,
    pub replicas: Vec<usize>,
    pub in_sync: Vec<usize>,
}

impl PartitionState {
    fn from_json(described: &Value) -> Self {
        let id = |value: &Value| value.as_i64().and_then(|id| usize::try_from(id).ok());
        let ids = |field: &str| {
            let values = described[field].as_array().into_iter().flatten();
            values.filter_map(id).collect()
        };
        Self {
            partition: described["partition"]
                .as_i64()
                .and_then(|number| i32::try_from(number).ok())
                .expect("a partition has a number"),
            leader: id(&described["leader"]),
            replicas: ids("replicas"),
            in_sync: ids("isr"),
        }
    }

    /// Whether a node other than this one leads the partition.
    pub fn is_led_by_other_than(&self, node: usize) -> bool {
        self.leader.is_some_and(|leader| leader != node)
    }
}

/// The segments of a partition, in the order of their offsets.
fn segment_paths(partition_dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(partition_dir)
        .unwrap_or_else(|why| panic!("{}: {why}", partition_dir.display()));
    let paths = entries.map(|entry| entry.expect("the directory can be read").path());
    // Sorted by name, which is the base offset.
    let segments: BTreeMap<_, _> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .map(|path| (path.file_name().map(ToOwned::to_owned), path))
        .collect();
    segments.into_values().collect()
}

fn read_files(paths: &[PathBuf]) -> Vec<Vec<u8>> {
    let read = |path| std::fs::read(path).expect("the segment can be read");
    paths.iter().map(read).collect()
}

/// The record batches in these segments. Their positions are removed, because replicas may roll their
/// segments at different offsets.
fn dump_batches(segments: &[PathBuf]) -> Vec<Value> {
    let mut batches = Vec::new();
    for path in segments {
        let path = path.to_string_lossy();
        let mut segment = run_chronik(&["dump", "--records", "--output", "json", &path]).json();
        for batch in segment["batches"]
            .as_array_mut()
            .expect("a segment has batches")
        {
            batch
                .as_object_mut()
                .expect("a batch is an object")
                .remove("position");
            batches.push(batch.take());
        }
    }
    batches
}

/// Finds free ports, all different. Linux gives none of them to a process that asks for any port,
/// so they are still free when the node starts.
pub fn free_ports(count: usize) -> Vec<u16> {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    // Test processes that run at the same time begin at different ports.
    let begin = std::process::id().wrapping_mul(61);
    let next_port = || {
        let tried = TRIED.fetch_add(1, Ordering::Relaxed);
        let offset = begin.wrapping_add(tried) % u32::from(PORT_COUNT);
        FIRST_PORT + u16::try_from(offset).expect("it is less than PORT_COUNT")
    };
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    let ports: Vec<u16> = std::iter::repeat_with(next_port)
        .take(usize::from(PORT_COUNT))
        .filter(is_free)
        .take(count)
        .collect();
    assert_eq!(ports.len(), count, "there are too few free ports");
    ports
}
