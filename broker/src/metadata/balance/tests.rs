//! Examples and properties of the planner.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{PartitionIndex, TopicId};
use chronik_base::testing::short_or_long;
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

fn nodes(count: i32) -> ClusterLoad {
    let node = |id| NodeSpec {
        id: NodeId::new(id),
        rack: None,
        space: None,
        max_replicas: None,
        takes_part: true,
    };
    ClusterLoad {
        nodes: (0..count).map(node).collect(),
        partitions: Vec::new(),
    }
}

/// Adds a partition that is read as fast as it is written.
fn add(cluster: &mut ClusterLoad, replicas: &[i32], bytes: u64, rate: u64) {
    cluster.partitions.push(PartitionLoad {
        id: TopicPartition {
            topic: TopicId::from_bytes([1; 16]).expect("not zero"),
            partition: PartitionIndex::new(cluster.partitions.len() as i32),
        },
        replicas: replicas.iter().copied().map(NodeId::new).collect(),
        leader: NodeId::new(replicas[0]),
        bytes,
        bytes_in: rate,
        bytes_out: rate,
    });
}

fn planned(cluster: &ClusterLoad) -> Plan {
    plan(cluster, &Goals::default(), usize::MAX)
}

fn executed(cluster: &ClusterLoad, plan: &Plan) -> ClusterLoad {
    cluster.after(plan.moves.iter().map(|(_, planned)| planned))
}

fn kinds(plan: &Plan) -> BTreeSet<MoveKind> {
    plan.moves.iter().map(|(kind, _)| *kind).collect()
}

fn disks(loads: &[NodeLoad]) -> Vec<u64> {
    loads.iter().map(|load| load.disk_bytes / GIB).collect()
}

fn space(capacity_gib: u64, free_gib: u64) -> Option<DiskSpace> {
    (capacity_gib > 0).then_some(DiskSpace {
        capacity: capacity_gib * GIB,
        free: free_gib * GIB,
    })
}

#[test]
fn nothing_is_copied_if_moves_of_leadership_are_enough() {
    let mut cluster = nodes(4);
    for index in 0..40 {
        let pair = index % 2 * 2;
        add(&mut cluster, &[pair, pair + 1], GIB, MIB);
    }
    let plan = planned(&cluster);
    assert_eq!(kinds(&plan), [MoveKind::Leadership].into());
    assert_eq!((plan.moves.len(), plan.bytes()), (20, 0));
    assert!(plan.after.iter().all(|load| load.leaders == 10));
}

#[test]
fn a_new_node_gets_its_share_and_no_other_byte_moves() {
    let mut cluster = nodes(5);
    for index in 0..400 {
        add(&mut cluster, &[index % 4, (index + 1) % 4], GIB, MIB);
    }
    let plan = planned(&cluster);
    assert_eq!(plan.imbalance, None);
    assert_eq!(plan.bytes(), plan.after[4].disk_bytes);
    assert!((148..=160).contains(&(plan.bytes() / GIB)), "{plan:?}");
}

#[test]
fn partitions_are_swapped_if_no_single_move_helps() {
    let mut cluster = nodes(2);
    for (node, gib) in [(0, 10), (0, 10), (1, 7), (1, 7)] {
        add(&mut cluster, &[node], gib * GIB, 0);
    }
    assert_eq!(disks(&planned(&cluster).after), [17, 17]);
}

#[test]
fn a_difference_within_the_tolerance_moves_nothing_and_one_beyond_it_is_halved() {
    let with = |surplus: i32| {
        let mut cluster = nodes(2);
        for index in 0..200 {
            add(&mut cluster, &[i32::from(index >= 100 + surplus)], GIB, 0);
        }
        disks(&planned(&cluster).after)
    };
    assert_eq!(with(10), [110, 90]);
    assert_eq!(with(11), [105, 95]);
}

#[test]
fn small_differences_in_a_nearly_empty_cluster_move_nothing() {
    let mut cluster = nodes(2);
    for (node, mib) in [(0, 50), (0, 50), (1, 0), (1, 0)] {
        add(&mut cluster, &[node], mib * MIB, mib * 100);
    }
    let plan = planned(&cluster);
    assert_eq!((plan.moves, plan.imbalance), (vec![], None));
}

#[test]
fn a_larger_disk_gets_a_larger_share() {
    let mut cluster = nodes(2);
    for index in 0..120 {
        add(&mut cluster, &[index % 2], u64::from(index < 60) * GIB, 0);
    }
    cluster.nodes[0].space = space(100, 70);
    cluster.nodes[1].space = space(200, 170);
    assert_eq!(disks(&planned(&cluster).after), [21, 39]);
}

#[test]
fn a_nearly_full_disk_is_relieved_first_and_gets_the_only_room() {
    let mut cluster = nodes(3);
    for _ in 0..20 {
        add(&mut cluster, &[0], GIB, 10 * MIB);
        add(&mut cluster, &[1], GIB, 0);
    }
    // Node 0 has all the traffic, but other files have nearly filled the disk of node 1.
    for (node, free) in cluster.nodes.iter_mut().zip([20, 12, 28]) {
        node.space = space(100, free);
    }
    let plan = planned(&cluster);
    assert_eq!(kinds(&plan), [MoveKind::Relief].into());
    assert_eq!(disks(&plan.after), [20, 12, 8]);
}

#[test]
fn a_disk_that_no_other_can_relieve_is_named() {
    let mut cluster = nodes(2);
    add(&mut cluster, &[0], GIB, 0);
    cluster.nodes[0].space = space(100, 5);
    cluster.nodes[1].space = space(100, 18);
    let (plan, node, used_percent) = (planned(&cluster), NodeId::FIRST, 95);
    assert_eq!(plan.moves, []);
    assert_eq!(
        plan.imbalance,
        Some(Imbalance::NearlyFull { node, used_percent })
    );
}

#[test]
fn a_partition_that_is_larger_than_a_share_is_left_alone_on_its_node() {
    let mut cluster = nodes(3);
    add(&mut cluster, &[0], 60 * GIB, 0);
    for index in 0..6 {
        add(&mut cluster, &[index % 3], 5 * GIB, 0);
    }
    let plan = planned(&cluster);
    assert_eq!(disks(&plan.after), [60, 15, 15]);
    let imbalance = Imbalance::Uneven {
        node: NodeId::FIRST,
        resource: Resource::Disk,
        percent: 100,
    };
    assert_eq!(plan.imbalance, Some(imbalance));
}

#[test]
fn a_preferred_leader_that_does_not_lead_is_elected() {
    let mut cluster = nodes(2);
    add(&mut cluster, &[0, 1], GIB, MIB);
    add(&mut cluster, &[1, 0], GIB, MIB);
    cluster.partitions[1].leader = NodeId::FIRST;
    let plan = planned(&cluster);
    assert_eq!((plan.before[0].leaders, plan.after[0].leaders), (2, 1));
    assert_eq!(plan.moves.len(), 1);
}

/// Nodes 0 and 1 are in rack a, and have all replicas. Node 2 is in rack b.
fn in_one_of_two_racks() -> ClusterLoad {
    let mut cluster = nodes(3);
    for (node, rack) in cluster.nodes.iter_mut().zip(["a", "a", "b"]) {
        node.rack = Some(rack.to_owned());
    }
    for index in 0..10 {
        add(&mut cluster, &[index % 2, 1 - index % 2], GIB, 0);
    }
    cluster
}

#[test]
fn partitions_are_spread_over_the_racks_although_that_makes_the_load_uneven() {
    let plan = planned(&in_one_of_two_racks());
    assert_eq!(kinds(&plan), [MoveKind::Spread].into());
    assert_eq!(disks(&plan.after), [5, 5, 10]);
}

#[test]
fn partitions_for_which_a_rack_has_no_room_are_counted() {
    let (mut small_disk, mut few_replicas) = (in_one_of_two_racks(), in_one_of_two_racks());
    small_disk.nodes[2].space = space(100, 24);
    few_replicas.nodes[2].max_replicas = Some(4);
    for cluster in [small_disk, few_replicas] {
        let plan = planned(&cluster);
        assert_eq!(plan.after[2].replicas, 4);
        assert_eq!(plan.imbalance, Some(Imbalance::NotSpread { partitions: 6 }));
    }
}

#[test]
fn a_cluster_without_nodes_or_partitions_is_balanced() {
    for count in [0, 1, 3] {
        let plan = planned(&nodes(count));
        assert_eq!((plan.moves, plan.imbalance), (vec![], None));
    }
}

/// A cluster in which a few partitions carry most of the bytes, and the first nodes most partitions.
fn skewed(rng: &mut StdRng, node_count: i32, partitions: usize) -> ClusterLoad {
    let mut cluster = nodes(node_count);
    for _ in 0..partitions {
        let factor = rng.random_range(1..=node_count.min(3));
        let mut replicas: Vec<i32> = (0..rng.random_range(factor..=node_count)).collect();
        replicas.shuffle(rng);
        let weight = if rng.random_bool(0.15) { 1000 } else { 50 };
        let bytes = rng.random_range(0..weight) * 100 * MIB;
        let rate = rng.random_range(0..weight) * MIB / 10;
        add(&mut cluster, &replicas[..factor as usize], bytes, rate);
    }
    cluster
}

fn random_cluster(rng: &mut StdRng) -> ClusterLoad {
    let (node_count, partitions) = (rng.random_range(2..=7), rng.random_range(1..=30));
    skewed(rng, node_count, partitions)
}

/// Adds racks, nodes that take no part, and leaders that are not the preferred ones.
fn with_constraints(mut cluster: ClusterLoad, rng: &mut StdRng) -> ClusterLoad {
    let racks = rng.random_range(1..=3);
    for node in &mut cluster.nodes {
        node.rack = (racks > 1).then(|| rng.random_range(0..racks).to_string());
        node.takes_part = rng.random_bool(0.9);
    }
    for partition in &mut cluster.partitions {
        if rng.random_bool(0.1) {
            partition.leader = *partition.replicas.last().expect("it has replicas");
        }
    }
    cluster
}

/// Gives the nodes disks of different sizes, some of them nearly full.
fn with_disks(mut cluster: ClusterLoad, rng: &mut StdRng) -> ClusterLoad {
    let loads = cluster.node_loads();
    for (node, load) in cluster.nodes.iter_mut().zip(loads) {
        let free = rng.random_range(1..200);
        node.space = space(load.disk_bytes / GIB + 1 + free, free);
    }
    cluster
}

/// The same cluster with each size and rate off by up to 2 %.
fn with_noise(cluster: &ClusterLoad, rng: &mut StdRng) -> ClusterLoad {
    let mut cluster = cluster.clone();
    for it in &mut cluster.partitions {
        for value in [&mut it.bytes, &mut it.bytes_in, &mut it.bytes_out] {
            *value = *value * rng.random_range(980..=1020) / 1000;
        }
    }
    cluster
}

/// The number of replicas in each rack, the highest first.
fn rack_counts(cluster: &ClusterLoad, replicas: &[NodeId]) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    for node in replicas {
        let rack = &cluster.nodes[node.get() as usize].rack;
        *counts.entry(rack).or_insert(0) += 1;
    }
    let mut counts: Vec<usize> = counts.into_values().collect();
    counts.sort_unstable_by(|a, b| b.cmp(a));
    counts
}

fn check_invariants(cluster: &ClusterLoad, plan: &Plan) {
    assert!(plan.moves.is_sorted_by_key(|(kind, _)| *kind));
    let mut moved = BTreeSet::new();
    let mut copied = vec![0; cluster.nodes.len()];
    for (kind, it) in &plan.moves {
        let partition = &cluster.partitions[it.partition.partition.get() as usize];
        assert!(moved.insert(it.partition), "one move for each partition");
        assert_eq!(it.from, partition.replicas);
        assert!(it.to != it.from || it.to[0] != partition.leader, "{it:?}");
        assert_eq!(BTreeSet::from_iter(&it.to).len(), it.from.len());
        assert_eq!(*kind == MoveKind::Leadership, it.is_leadership());
        assert_eq!(it.bytes, it.adding().count() as u64 * partition.bytes);
        let (old, new) = (rack_counts(cluster, &it.from), rack_counts(cluster, &it.to));
        assert!(new.len() >= old.len() && new[0] <= old[0], "{it:?}");
        for node in cluster.nodes.iter().filter(|node| !node.takes_part) {
            assert_eq!(it.from.contains(&node.id), it.to.contains(&node.id));
            assert_ne!(it.to[0], node.id);
        }
        for node in it.adding() {
            copied[node.get() as usize] += partition.bytes;
        }
    }
    for (node, copied) in cluster.nodes.iter().zip(copied) {
        if let Some(space) = node.space.filter(|_| copied > 0) {
            // The copies may all arrive before any replica leaves. A KiB is for rounding.
            assert!(space.free + 1024 >= copied + space.capacity / 5, "{node:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(12, 1000)))]

    #[test]
    fn a_plan_keeps_replicas_racks_and_room(seed: u64, max_moves in 0..40_usize) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let cluster = with_disks(with_constraints(random_cluster(rng), rng), rng);
        let plan = plan(&cluster, &Goals::default(), max_moves);
        prop_assert!(plan.moves.len() <= max_moves);
        check_invariants(&cluster, &plan);
    }

    #[test]
    fn after_a_plan_nothing_moves(seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let cluster = with_constraints(random_cluster(rng), rng);
        let plan = planned(&cluster);
        check_invariants(&cluster, &plan);
        prop_assert_eq!(planned(&executed(&cluster, &plan)).moves, []);
    }

    /// Here a plan can make room for the next one, or be cut short.
    #[test]
    fn with_tight_disks_and_few_moves_the_plans_come_to_an_end(seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut cluster = with_disks(with_constraints(random_cluster(rng), rng), rng);
        let mut seen = Vec::new();
        loop {
            let plan = plan(&cluster, &Goals::default(), 8);
            if plan.moves.is_empty() {
                break;
            }
            let next = executed(&cluster, &plan);
            seen.push(std::mem::replace(&mut cluster, next));
            prop_assert!(!seen.contains(&cluster) && seen.len() < 30);
        }
    }

    /// A cluster that was just short of a rebalance may still get one. Rarely, other figures also lead
    /// the search to a real gain that it had missed.
    #[test]
    fn noise_does_not_keep_a_cluster_moving(seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut cluster = with_constraints(random_cluster(rng), rng);
        for partition in &mut cluster.partitions {
            partition.leader = partition.replicas[0];
        }
        let mut earlier = Vec::new();
        for _ in 0..10 {
            let plan = planned(&with_noise(&cluster, rng));
            if !plan.moves.is_empty() {
                earlier.push(cluster.node_loads());
                cluster = executed(&cluster, &plan);
                prop_assert!(!earlier.contains(&cluster.node_loads()));
            }
        }
        prop_assert!(earlier.len() <= 2, "{} rebalances", earlier.len());
    }

    #[test]
    fn five_nodes_come_within_15_percent_or_the_largest_partition(seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let partitions = rng.random_range(5..60);
        let cluster = skewed(rng, 5, partitions);
        let after = planned(&cluster).after;
        let largest = |of: fn(&PartitionLoad) -> u64| cluster.partitions.iter().map(of).max();
        let disk: Vec<u64> = after.iter().map(|it| it.disk_bytes).collect();
        let traffic = after.iter().map(|it| it.bytes_in + it.bytes_out).collect();
        let resources = [
            (disk, largest(|it| it.bytes)),
            (traffic, largest(|it| it.bytes_in + it.leader_bytes_out())),
        ]
        .map(|(loads, largest)| {
            let mean = loads.iter().sum::<u64>() as f64 / 5.0;
            let distances = loads.iter().map(|it| (*it as f64 / mean - 1.0).abs());
            (distances.fold(0.0, f64::max), largest.expect("there are partitions") as f64 / mean)
        });
        // A partition that fills a node's share of one resource leaves it no room for more of the other.
        let dominant = resources.iter().map(|it| it.1).filter(|largest| *largest > 1.0);
        let allowed = dominant.fold(0.15, f64::max);
        for (distance, largest) in resources {
            prop_assert!(distance <= allowed.max(largest), "{after:?}");
        }
    }
}

#[test]
fn the_work_grows_linearly_and_little_more_than_the_surplus_is_copied() {
    let work = |node_count: i32| {
        let rng = &mut StdRng::seed_from_u64(1);
        let cluster = skewed(rng, node_count, 100 * node_count as usize);
        let plan = planned(&cluster);
        assert_eq!(plan.imbalance, None);
        let disks = || plan.before.iter().map(|load| load.disk_bytes);
        let mean = disks().sum::<u64>() / node_count as u64;
        let surplus: u64 = disks().map(|bytes| bytes.saturating_sub(mean)).sum();
        assert!(
            plan.bytes() < surplus * 11 / 10,
            "{} of {surplus}",
            plan.bytes()
        );
        plan.evaluations
    };
    let (small, large) = (work(10), work(30));
    assert!(large < 5 * small, "{small} and {large} evaluations");
}

/// Six of thirty partitions carry most bytes, and two of five nodes are empty.
#[test]
fn a_few_hot_partitions_are_spread_and_then_stay() {
    for seed in 0..short_or_long(6, 300) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut cluster = nodes(5);
        for index in 0..35 {
            let mut replicas = [0, 1, 2];
            replicas.shuffle(rng);
            let weight = if index < 6 { 10 } else { u64::from(index < 30) };
            add(&mut cluster, &replicas[..2], weight * GIB, weight * MIB);
        }
        let balanced = executed(&cluster, &planned(&with_noise(&cluster, rng)));
        for load in balanced.node_loads() {
            // The means are 33.6 GiB and 67.2 MiB/s.
            assert!(
                (30..=37).contains(&(load.disk_bytes / GIB)),
                "seed {seed}: {load:?}"
            );
            let traffic = (load.bytes_in + load.bytes_out) / MIB;
            assert!((60..=74).contains(&traffic), "seed {seed}: {load:?}");
        }
        for _ in 0..5 {
            let again = planned(&with_noise(&balanced, rng));
            assert!(
                again.moves.is_empty(),
                "seed {seed}: {:?}, {:?}",
                again.before,
                again.after
            );
        }
    }
}
