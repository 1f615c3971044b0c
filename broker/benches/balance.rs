//! Measures how long the planner of rebalances takes: `make bench-balance`.
//!
//! Each cluster has three racks and three replicas of each partition. A tenth of its nodes are new and
//! empty, the first nodes have the most replicas, and a twentieth of the partitions carry most bytes.

use std::time::{Duration, Instant};

use chronik_base::ids::{NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_core::metadata::balance::{
    ClusterLoad, DiskSpace, Goals, NodeSpec, PartitionLoad, plan,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const RACKS: i32 = 3;
const ROUNDS: u64 = 5;

fn cluster(nodes: i32, replicas: i32, rng: &mut StdRng) -> ClusterLoad {
    let node = |id| NodeSpec {
        id: NodeId::new(id),
        rack: Some((id % RACKS).to_string()),
        space: None,
        max_replicas: None,
        takes_part: true,
    };
    let used_in_rack = nodes * 9 / 10 / RACKS;
    let partition = |index| {
        let mut replica = |rack| {
            let [a, b] = [(); 2].map(|()| rng.random_range(0..used_in_rack));
            NodeId::new(a.min(b) * RACKS + (index + rack) % RACKS)
        };
        let replicas: Vec<NodeId> = (0..RACKS).map(&mut replica).collect();
        let weight = if rng.random_bool(0.05) { 5000 } else { 100 };
        let bytes_in = rng.random_range(0..weight) << 10;
        PartitionLoad {
            id: TopicPartition {
                topic: TopicId::from_bytes([1; 16]).expect("not zero"),
                partition: PartitionIndex::new(index),
            },
            leader: replicas[0],
            replicas,
            bytes: rng.random_range(0..weight) << 23,
            bytes_in,
            bytes_out: bytes_in * rng.random_range(0..4),
        }
    };
    let mut cluster = ClusterLoad {
        nodes: (0..nodes).map(node).collect(),
        partitions: (0..replicas / RACKS).map(partition).collect(),
    };
    let (loads, capacity) = (cluster.node_loads(), 16 << 40);
    for (node, load) in cluster.nodes.iter_mut().zip(loads) {
        let free = capacity - load.disk_bytes;
        node.space = Some(DiskSpace { capacity, free });
    }
    cluster
}

fn timed<T>(work: impl FnOnce() -> T) -> (Duration, T) {
    let started = Instant::now();
    let result = work();
    (started.elapsed(), result)
}

fn main() {
    println!("nodes  replicas  seed     time  evaluations   moves  copied/surplus  again  left");
    for (nodes, replicas) in [(10, 10_000), (100, 10_000), (100, 100_000)] {
        for seed in 0..ROUNDS {
            let cluster = cluster(nodes, replicas, &mut StdRng::seed_from_u64(seed));
            let (time, first) = timed(|| plan(&cluster, &Goals::default(), usize::MAX));
            let after = cluster.after(first.moves.iter().map(|(_, planned)| planned));
            let again = plan(&after, &Goals::default(), usize::MAX);
            let disks = || first.before.iter().map(|load| load.disk_bytes);
            let mean = disks().sum::<u64>() / nodes as u64;
            let surplus: u64 = disks().map(|bytes| bytes.saturating_sub(mean)).sum();
            println!(
                "{nodes:5}  {replicas:8}  {seed:4}  {:5.2} s  {:11}  {:6}  {:14.2}  {:5}  {:?}",
                time.as_secs_f64(),
                first.evaluations,
                first.moves.len(),
                first.bytes() as f64 / surplus as f64,
                again.moves.len(),
                first.imbalance,
            );
        }
    }
}
