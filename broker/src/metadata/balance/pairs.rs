//! Finds two steps that have a gain only together. With a few large partitions, any single move may
//! just shift the excess to another node. A swap with a smaller partition helps then, or a chain in
//! which the receiving node passes something on.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::model::{Model, Step, StepKind};
use super::search::Requirement;
use super::usage::{DISK, TRAFFIC};

/// How many of the most loaded nodes of each resource are tried as the first source.
const SOURCES: usize = 2;
/// How many of a node's replicas are tried: the largest, the busiest, and a sample of all.
const REPLICAS_OF_EACH_SORT: usize = 8;

/// The search ends at a pair with this gain.
const AMPLE_GAIN: f64 = 0.02;

/// A pair with an ample gain, or else the highest, in which the second step leaves the node that the first one enters.
/// `None` if the cluster is settled.
pub(super) fn best_pair(
    model: &Model<'_>,
    kinds: &[StepKind],
    requirement: Requirement,
) -> Option<[Step; 2]> {
    let sources: BTreeSet<usize> = model
        .unsettled_resources()
        .flat_map(|resource| model.rank(resource).iter().rev().take(SOURCES).copied())
        .collect();
    if sources.is_empty() {
        return None;
    }
    let mut held = vec![Vec::new(); model.cluster.nodes.len()];
    for (partition, node) in model.movable(StepKind::Replica) {
        held[node].push(partition);
    }
    model.count_work(model.cluster.partitions.len());
    let mut known = BTreeMap::new();
    let mut best: Option<(f64, [Step; 2])> = None;
    for source in sources {
        for first in MoveCandidates::of(model, kinds, source, &held[source]).steps {
            let candidates = known
                .entry(first.to)
                .or_insert_with(|| MoveCandidates::of(model, kinds, first.to, &held[first.to]));
            // The source is among the most loaded nodes, so it is none of the usual destinations.
            let swaps = (candidates.replicas.iter())
                .filter_map(|(kind, partition)| model.step(*kind, *partition, first.to, source));
            let seconds = candidates
                .steps
                .iter()
                .copied()
                .filter(|it| it.to != source);
            for second in seconds.chain(swaps) {
                if second.partition == first.partition {
                    continue;
                }
                let effect = model.effect_of_pair(&first, &second);
                if requirement.is_met_by(&effect) && best.is_none_or(|(gain, _)| effect.gain > gain)
                {
                    best = Some((effect.gain, [first, second]));
                }
            }
            if let Some((_, pair)) = best.filter(|(gain, _)| *gain >= AMPLE_GAIN) {
                return Some(pair);
            }
        }
    }
    best.map(|(_, pair)| pair)
}

/// What may leave a node as part of a pair.
struct MoveCandidates {
    replicas: Vec<(StepKind, usize)>,
    steps: Vec<Step>,
}

impl MoveCandidates {
    fn of(model: &Model<'_>, kinds: &[StepKind], node: usize, held: &[usize]) -> Self {
        let partitions = sample(model, node, held);
        let replicas: Vec<(StepKind, usize)> = (kinds.iter())
            .flat_map(|kind| partitions.iter().map(|partition| (*kind, *partition)))
            .collect();
        let steps = (replicas.iter())
            .flat_map(|(kind, partition)| model.steps(*kind, *partition, node))
            .collect();
        Self { replicas, steps }
    }
}

/// A bounded choice of a node's partitions. All of them if they are few.
fn sample(model: &Model<'_>, node: usize, held: &[usize]) -> BTreeSet<usize> {
    if held.len() <= 3 * REPLICAS_OF_EACH_SORT {
        return held.iter().copied().collect();
    }
    model.count_work(held.len());
    let mut chosen = BTreeSet::new();
    let mut held = held.to_vec();
    for resource in [DISK, TRAFFIC] {
        held.sort_by_cached_key(|partition| Reverse(model.used_on(*partition, node)[resource]));
        chosen.extend(&held[..REPLICAS_OF_EACH_SORT]);
    }
    let quietest_first = held.iter().rev();
    chosen.extend(quietest_first.step_by(held.len() / REPLICAS_OF_EACH_SORT));
    chosen
}
