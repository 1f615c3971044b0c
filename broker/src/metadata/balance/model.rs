//! The cluster while it is being planned: where the replicas are, how far each node is from its
//! share, and what a step would change.
//!
//! Nodes and partitions are numbered by their positions in the [`ClusterLoad`].

use std::cell::Cell;
use std::collections::BTreeMap;

use chronik_base::ids::NodeId;
use smallvec::SmallVec;

use super::usage::{Amounts, DISK, Effect, RESOURCES, Usage, WEIGHTS};
use super::{ClusterLoad, DiskSpace, Goals, Imbalance, PartitionLoad, PlannedMove};
use crate::metadata::spread::Racks;

/// No more bytes are moved once all deviations are below this.
const SETTLED: f64 = 0.75;
/// By how much a plan must lower a deviation that is beyond the tolerance.
const MIN_PROGRESS: f64 = 0.5;
/// The least tolerance for leaders. Their number can't always be within 1 of the mean.
const MIN_LEADERS: f64 = 1.5;
/// The gain that justifies copying as many bytes as a node's tolerance for disk use.
const PRICE_OF_COPY: f64 = 0.02;
/// How many nodes are tried as a replica's destination: the lowest in each resource, and overall.
const DESTINATIONS: [usize; 4] = [2, 2, 2, 3];
/// The bound on the work, in evaluated steps. It makes the time linear even in the worst case.
const EVALUATIONS_PER_REPLICA: u64 = 500;
const MIN_EVALUATIONS: u64 = 3_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepKind {
    /// Another replica becomes the leader.
    Leadership,
    /// A replica moves to another node, and keeps its role.
    Replica,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) kind: StepKind,
    pub(super) partition: usize,
    pub(super) from: usize,
    pub(super) to: usize,
    /// What goes from one node to the other.
    pub(super) amounts: Amounts,
}

#[derive(Debug, Clone, Default)]
struct ModelNode {
    takes_part: bool,
    usage: [Usage; 3],
    /// The bytes that it can still take. What it gives away does not count, because that may leave
    /// last.
    room: i64,
    /// The same for the number of replicas.
    slots: i64,
}

#[derive(Debug, Clone)]
struct ModelPartition {
    /// The leader is first.
    replicas: SmallVec<usize, 4>,
    /// The same before the first step.
    original: SmallVec<usize, 4>,
    /// Whether it stays as it is: its preferred leader takes no part, or a detour has just moved it.
    is_pinned: bool,
    /// What each replica uses, and what the leader uses in addition.
    replica: Amounts,
    leadership: Amounts,
}

impl ModelPartition {
    /// A partition counts as led by its preferred leader, because the controller will elect that.
    fn new(load: &PartitionLoad, positions: &BTreeMap<NodeId, usize>, nodes: &[ModelNode]) -> Self {
        let mut replicas: SmallVec<usize, 4> =
            load.replicas.iter().map(|node| positions[node]).collect();
        let is_pinned = !nodes[replicas[0]].takes_part;
        if is_pinned {
            replicas.sort_by_key(|node| *node != positions[&load.leader]);
        }
        Self {
            original: replicas.clone(),
            replicas,
            is_pinned,
            replica: [load.bytes as i64, load.bytes_in as i64, 0],
            leadership: [0, load.leader_bytes_out() as i64, 1],
        }
    }

    fn has_changed(&self) -> bool {
        self.replicas[0] != self.original[0]
            || self.replicas.iter().any(|it| !self.original.contains(it))
    }

    fn used_on(&self, node: usize) -> Amounts {
        let leads = i64::from(self.replicas[0] == node);
        std::array::from_fn(|it| self.replica[it] + leads * self.leadership[it])
    }
}

#[derive(Clone)]
pub(super) struct Model<'a> {
    pub(super) cluster: &'a ClusterLoad,
    pub(super) goals: &'a Goals,
    nodes: Vec<ModelNode>,
    racks: Racks,
    partitions: Vec<ModelPartition>,
    /// The nodes that take part, by rising deviation: in each resource, and in their sum.
    ranks: [Vec<usize>; 4],
    /// The gain that justifies a move. It is small beside that of an average replica.
    price_of_move: f64,
    /// The number of changed partitions, and its limit.
    changed: usize,
    max_moves: usize,
    evaluations: Cell<u64>,
    max_evaluations: u64,
}

impl<'a> Model<'a> {
    pub(super) fn new(cluster: &'a ClusterLoad, goals: &'a Goals, max_moves: usize) -> Self {
        let specs = cluster.nodes.iter();
        let racks = Racks::new(specs.map(|it| (it.id.get(), it.rack.as_deref(), it.takes_part)));
        let mut nodes = Vec::new();
        for node in &cluster.nodes {
            let room = |space: DiskSpace| space.free as i64 - reserve(space, goals) as i64;
            nodes.push(ModelNode {
                takes_part: node.takes_part,
                room: node.space.map_or(i64::MAX / 2, room),
                slots: node.max_replicas.map_or(i64::MAX / 2, i64::from),
                ..ModelNode::default()
            });
        }
        let positions = cluster.positions();
        let partitions: Vec<ModelPartition> = (cluster.partitions.iter())
            .map(|load| ModelPartition::new(load, &positions, &nodes))
            .collect();
        for partition in &partitions {
            for &node in &partition.replicas {
                nodes[node].slots -= 1;
                for (usage, used) in nodes[node].usage.iter_mut().zip(partition.used_on(node)) {
                    usage.add(used);
                }
            }
        }
        let members: Vec<usize> = (0..nodes.len())
            .filter(|node| nodes[*node].takes_part)
            .collect();
        let replicas: usize = partitions.iter().map(|it| it.replicas.len()).sum();
        let mut model = Self {
            cluster,
            goals,
            nodes,
            racks,
            partitions,
            ranks: Default::default(),
            price_of_move: 0.1 * members.len() as f64 / replicas.max(1) as f64,
            changed: 0,
            max_moves,
            evaluations: Cell::new(0),
            max_evaluations: MIN_EVALUATIONS + EVALUATIONS_PER_REPLICA * replicas as u64,
        };
        model.divide_load(&members);
        for node in members {
            model.rank_node(node);
        }
        model
    }

    /// Gives each node its share: of the bytes by the space that its logs can use, if that is known of
    /// all nodes, and otherwise an equal one.
    fn divide_load(&mut self, members: &[usize]) {
        let usable = |node: &usize| {
            let free = self.cluster.nodes[*node].space?.free;
            Some((free as f64 + self.nodes[*node].usage[DISK].load as f64).max(1.0))
        };
        let equal = vec![1.0; members.len()];
        let usable: Option<Vec<f64>> = members.iter().map(usable).collect();
        let parts = [usable.as_ref().unwrap_or(&equal), &equal, &equal];
        let least = [
            self.goals.min_disk_bytes.max(1) as f64,
            self.goals.min_traffic.max(1) as f64,
            MIN_LEADERS,
        ];
        let tolerance = f64::from(self.goals.tolerance_percent) / 100.0;
        for (resource, parts) in parts.into_iter().enumerate() {
            let loads = members
                .iter()
                .map(|it| self.nodes[*it].usage[resource].load);
            let per_part = loads.sum::<i64>() as f64 / parts.iter().sum::<f64>();
            for (&node, part) in members.iter().zip(parts) {
                let share = per_part * part;
                self.nodes[node].usage[resource]
                    .set_share(share, (tolerance * share).max(least[resource]));
            }
        }
    }

    /// Moves a node whose load has changed to its place in each rank.
    fn rank_node(&mut self, node: usize) {
        for (resource, rank) in self.ranks.iter_mut().enumerate() {
            let key = |node: usize| {
                let usage = &self.nodes[node].usage;
                let overall = || {
                    usage
                        .iter()
                        .zip(WEIGHTS)
                        .map(|(it, w)| it.deviation * w)
                        .sum()
                };
                (
                    usage.get(resource).map_or_else(overall, |it| it.deviation),
                    node,
                )
            };
            rank.retain(|other| *other != node);
            let place = rank.partition_point(|other| key(*other) < key(node));
            rank.insert(place, node);
        }
    }

    /// The nodes that take part, by rising deviation in a resource.
    pub(super) fn rank(&self, resource: usize) -> &[usize] {
        &self.ranks[resource]
    }

    fn largest_deviation(&self, resource: usize) -> f64 {
        let rank = self.rank(resource);
        let ends = rank.first().into_iter().chain(rank.last());
        ends.map(|node| self.nodes[*node].usage[resource].deviation.abs())
            .fold(0.0, f64::max)
    }

    pub(super) fn is_within_tolerance(&self) -> bool {
        (0..RESOURCES.len()).all(|resource| self.largest_deviation(resource) <= 1.0)
    }

    /// The sum that the planner lowers.
    pub(super) fn cost(&self) -> f64 {
        let usages = self
            .rank(DISK)
            .iter()
            .flat_map(|node| self.nodes[*node].usage.iter().zip(WEIGHTS));
        usages
            .map(|(usage, weight)| weight * usage.excess().powi(2))
            .sum()
    }

    /// Whether a node that was outside the tolerance has come clearly closer to its share.
    pub(super) fn is_clearly_better_than(&self, earlier: &Self) -> bool {
        let usages = |node: &usize| {
            earlier.nodes[*node]
                .usage
                .into_iter()
                .zip(self.nodes[*node].usage)
        };
        self.rank(DISK).iter().flat_map(usages).any(|(old, new)| {
            old.deviation.abs() > 1.0 && old.deviation.abs() - new.deviation.abs() >= MIN_PROGRESS
        })
    }

    /// Keeps a partition out of [`Self::movable`], or lets it in again.
    pub(super) fn set_pinned(&mut self, partition: usize, is_pinned: bool) {
        self.partitions[partition].is_pinned = is_pinned;
    }

    /// The resources in which a node is outside the tolerance, or close to that.
    pub(super) fn unsettled_resources(&self) -> impl Iterator<Item = usize> {
        (0..RESOURCES.len()).filter(|resource| self.largest_deviation(*resource) > SETTLED)
    }

    /// The replicas that may move, or hand over their leadership, as partition and node.
    pub(super) fn movable(&self, kind: StepKind) -> impl Iterator<Item = (usize, usize)> {
        let count = match kind {
            StepKind::Leadership => 1,
            StepKind::Replica => usize::MAX,
        };
        let partitions = self.partitions.iter().enumerate();
        partitions
            .filter(|(_, partition)| !partition.is_pinned)
            .flat_map(move |(index, it)| it.replicas.iter().take(count).map(move |n| (index, *n)))
            .filter(|(_, node)| self.nodes[*node].takes_part)
    }

    /// What a node's replica of a partition uses.
    pub(super) fn used_on(&self, partition: usize, node: usize) -> Amounts {
        self.partitions[partition].used_on(node)
    }

    /// The step, if it is allowed. `from` is a node of [`Self::movable`], now or before other steps.
    pub(super) fn step(
        &self,
        kind: StepKind,
        index: usize,
        from: usize,
        to: usize,
    ) -> Option<Step> {
        let partition = &self.partitions[index];
        let replicas = partition.replicas.as_slice();
        let (is_allowed, amounts) = match kind {
            StepKind::Leadership => (
                replicas[0] == from && replicas[1..].contains(&to),
                partition.leadership,
            ),
            StepKind::Replica => (
                replicas.contains(&from)
                    && !replicas.contains(&to)
                    && self.nodes[to].room >= partition.replica[DISK]
                    && self.nodes[to].slots > 0
                    && self.racks.keeps_spread(replicas, from, to),
                partition.used_on(from),
            ),
        };
        (is_allowed && self.nodes[to].takes_part).then_some(Step {
            kind,
            partition: index,
            from,
            to,
            amounts,
        })
    }

    /// The allowed steps that take a partition to a rack that it lacks, for each replica that it can
    /// spare to the lowest nodes of the ranks.
    pub(super) fn repairs(&self, index: usize) -> SmallVec<Step, 9> {
        let partition = &self.partitions[index];
        let replicas = partition.replicas.as_slice();
        let mut steps = SmallVec::new();
        if partition.is_pinned || self.racks.is_spread(replicas) {
            return steps;
        }
        for &from in replicas {
            if self.nodes[from].takes_part && self.racks.can_spare(from, replicas) {
                steps.extend(self.ranks.iter().filter_map(|rank| {
                    let lacking = rank
                        .iter()
                        .filter(|to| self.racks.adds_rack(**to, replicas));
                    lacking
                        .copied()
                        .find_map(|to| self.step(StepKind::Replica, index, from, to))
                }));
            }
        }
        steps
    }

    /// Whether a move takes its partition to a rack that it lacks.
    pub(super) fn adds_racks(&self, planned: &PlannedMove) -> bool {
        let (from, to) = (&planned.from, &planned.to);
        !self.racks.is_spread(from) && self.racks.count(to) > self.racks.count(from)
    }

    /// The allowed steps of a replica that are worth evaluating. Their number does not depend on that
    /// of the nodes.
    pub(super) fn steps(&self, kind: StepKind, index: usize, from: usize) -> SmallVec<Step, 9> {
        let step = |to: &usize| self.step(kind, index, from, *to);
        let replicas = &self.partitions[index].replicas;
        if kind == StepKind::Leadership {
            return replicas.iter().filter_map(step).collect();
        }
        let mut steps: SmallVec<Step, 9> = SmallVec::new();
        for (rank, count) in self.ranks.iter().zip(DESTINATIONS) {
            for step in rank.iter().filter_map(step).take(count) {
                if steps.iter().all(|other| other.to != step.to) {
                    steps.push(step);
                }
            }
            // Each rank has all nodes, so the others have no further destination.
            if steps.len() < count {
                break;
            }
        }
        steps
    }

    /// What it does to a node if it gets these amounts (`sign` 1), or loses them (-1).
    fn effect_on(&self, node: usize, sign: i64, amounts: Amounts) -> Effect {
        Effect::of(&self.nodes[node].usage, amounts.map(|it| sign * it))
    }

    /// The part of a step's effect that does not depend on its destination.
    pub(super) fn effect_on_source(&self, kind: StepKind, index: usize, from: usize) -> Effect {
        let partition = &self.partitions[index];
        let amounts = match kind {
            StepKind::Leadership => partition.leadership,
            StepKind::Replica => partition.used_on(from),
        };
        self.effect_on(from, -1, amounts)
    }

    /// The rest of it.
    pub(super) fn effect_on_destination(&self, step: &Step) -> Effect {
        self.count_work(1);
        self.effect_on(step.to, 1, step.amounts)
            .less(self.price(step))
    }

    fn price(&self, step: &Step) -> f64 {
        let copied = self.nodes[step.to].usage[DISK].in_tolerances(step.amounts[DISK]);
        self.price_of_move + PRICE_OF_COPY * copied
    }

    /// The effect of two steps of different partitions, the second from the destination of the first.
    pub(super) fn effect_of_pair(&self, first: &Step, second: &Step) -> Effect {
        self.count_work(1);
        let kept = std::array::from_fn(|it| first.amounts[it] - second.amounts[it]);
        let ends = if second.to == first.from {
            self.effect_on(first.from, -1, kept)
        } else {
            let source = self.effect_on(first.from, -1, first.amounts);
            source.and(self.effect_on(second.to, 1, second.amounts))
        };
        let middle = self.effect_on(first.to, 1, kept);
        ends.and(middle)
            .less(self.price(first) + self.price(second))
    }

    /// Whether the plan has room for so many more moves, and work is left to find them.
    pub(super) fn may_continue(&self, moves: usize) -> bool {
        self.changed + moves <= self.max_moves && self.evaluations() < self.max_evaluations
    }

    pub(super) fn evaluations(&self) -> u64 {
        self.evaluations.get()
    }

    /// Counts other work as that of so many evaluations.
    pub(super) fn count_work(&self, evaluations: usize) {
        self.evaluations
            .set(self.evaluations() + evaluations as u64);
    }

    pub(super) fn apply(&mut self, step: Step) {
        let partition = &mut self.partitions[step.partition];
        self.changed -= usize::from(partition.has_changed());
        let place = |node: usize| {
            let place = partition.replicas.iter().position(|it| *it == node);
            place.expect("the step was allowed, so the node has a replica")
        };
        match step.kind {
            StepKind::Leadership => {
                let place = place(step.to);
                partition.replicas.swap(0, place);
            }
            StepKind::Replica => {
                let place = place(step.from);
                partition.replicas[place] = step.to;
                // Only copies need room, and a replica that moves on is never copied here.
                let copy = |node| i64::from(!partition.original.contains(&node));
                self.nodes[step.to].room -= copy(step.to) * step.amounts[DISK];
                self.nodes[step.from].room += copy(step.from) * step.amounts[DISK];
                self.nodes[step.to].slots -= copy(step.to);
                self.nodes[step.from].slots += copy(step.from);
            }
        }
        self.changed += usize::from(partition.has_changed());
        for (node, sign) in [(step.from, -1), (step.to, 1)] {
            for (usage, amount) in self.nodes[node].usage.iter_mut().zip(step.amounts) {
                usage.add(sign * amount);
            }
            self.rank_node(node);
        }
    }

    /// The moves from the original placement to this one, and the elections of preferred leaders that
    /// the model has taken for granted.
    pub(super) fn moves(&self) -> Vec<PlannedMove> {
        let mut elections_left = self.max_moves - self.changed;
        let mut moves = Vec::new();
        for (partition, load) in self.partitions.iter().zip(&self.cluster.partitions) {
            let to: Vec<NodeId> = if partition.has_changed() {
                let replicas = partition.replicas.iter();
                replicas.map(|node| self.cluster.nodes[*node].id).collect()
            } else if !partition.is_pinned && load.leader != load.replicas[0] && elections_left > 0
            {
                elections_left -= 1;
                load.replicas.clone()
            } else {
                continue;
            };
            let copies = to.iter().filter(|it| !load.replicas.contains(it)).count() as u64;
            moves.push(PlannedMove {
                partition: load.id,
                from: load.replicas.clone(),
                to,
                bytes: copies * load.bytes,
                write_rate: copies * load.bytes_in,
            });
        }
        moves
    }

    /// The disks that are above their limit, the fullest first.
    pub(super) fn nearly_full_disks(&self) -> Vec<(usize, DiskSpace)> {
        let nodes = self.cluster.nodes.iter().enumerate();
        let mut disks: Vec<_> = nodes
            .filter_map(|(index, node)| Some((index, node.space.filter(|_| node.takes_part)?)))
            .filter(|(_, space)| space.free < least_free(*space, self.goals))
            .collect();
        disks.sort_by_key(|(_, space)| std::cmp::Reverse(used_percent(*space)));
        disks
    }

    /// The worst imbalance before any step.
    pub(super) fn imbalance(&self) -> Option<Imbalance> {
        if let Some(&(node, space)) = self.nearly_full_disks().first() {
            return Some(Imbalance::NearlyFull {
                node: self.cluster.nodes[node].id,
                used_percent: used_percent(space),
            });
        }
        let is_not_spread = |it: &&ModelPartition| !self.racks.is_spread(it.replicas.as_slice());
        let partitions = self.partitions.iter().filter(is_not_spread).count();
        if partitions > 0 {
            return Some(Imbalance::NotSpread { partitions });
        }
        let distance = |(node, it): &(usize, usize)| self.nodes[*node].usage[*it].deviation.abs();
        let weighted = |it: &(usize, usize)| distance(it) * WEIGHTS[it.1];
        let (index, resource) = (0..RESOURCES.len())
            .flat_map(|resource| self.rank(resource).iter().map(move |it| (*it, resource)))
            .filter(|it| distance(it) > 1.0)
            .max_by(|a, b| weighted(a).total_cmp(&weighted(b)))?;
        let ratio = self.nodes[index].usage[resource].ratio();
        Some(Imbalance::Uneven {
            node: self.cluster.nodes[index].id,
            resource: RESOURCES[resource],
            percent: (100.0 * (ratio - 1.0)).round() as i64,
        })
    }
}

fn used_percent(space: DiskSpace) -> u32 {
    let used = space.capacity.saturating_sub(space.free);
    (100.0 * used as f64 / space.capacity.max(1) as f64).round() as u32
}

/// The free bytes of a disk that is at its limit.
fn least_free(space: DiskSpace, goals: &Goals) -> u64 {
    space.capacity / 100 * u64::from(100_u32.saturating_sub(goals.disk_limit_percent))
}

/// The free bytes that moves leave on a disk, and that relief restores. They are more than at the
/// limit, so that the disk does not need relief again at once.
pub(super) fn reserve(space: DiskSpace, goals: &Goals) -> u64 {
    least_free(space, goals) / 3 * 4
}
