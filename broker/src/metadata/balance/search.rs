//! Finds the steps that balance a cluster: greedily, the cheapest and least disruptive kinds first.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::model::{Model, Step, StepKind};
use super::pairs::best_pair;
use super::usage::{DISK, Effect};

/// A step is taken if it is at least this good beside the best one. Insisting on the best would mean
/// evaluating most steps again after each.
const GOOD_ENOUGH: f64 = 0.8;

const LEADERSHIP: &[StepKind] = &[StepKind::Leadership];
const ALL_KINDS: &[StepKind] = &[StepKind::Leadership, StepKind::Replica];

/// What a step must achieve, beyond a gain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Requirement {
    /// It helps both nodes, and harms neither. Such a step wastes no byte.
    Mutual,
    /// No excess grows.
    Harmless,
    Any,
    /// It helps a node that is out of balance, by more than noise could explain.
    Significant,
}

impl Requirement {
    /// Whether a step with this effect on its source can meet the requirement.
    fn allows_on_source(self, effect: &Effect) -> bool {
        match self {
            Self::Mutual => self.is_met_by(effect),
            Self::Harmless => !effect.harms,
            Self::Any | Self::Significant => true,
        }
    }

    pub(super) fn is_met_by(self, effect: &Effect) -> bool {
        effect.gain > 0.0
            && match self {
                Self::Mutual => effect.helps_all && !effect.harms,
                Self::Harmless => !effect.harms,
                Self::Any => true,
                Self::Significant => effect.is_needed && effect.gain > effect.uncertainty,
            }
    }
}

/// Whether a rebalance is justified. It needs a significant step to begin, and then takes all steps
/// with any gain. So afterwards the load must change by more than noise before the next one begins.
pub(super) fn is_worthwhile(model: &Model<'_>) -> bool {
    let has_step = |kind: &StepKind| {
        let mut replicas = model.movable(*kind);
        replicas.any(|replica| best_step(model, *kind, replica, Requirement::Significant).is_some())
    };
    !model.is_within_tolerance()
        && (ALL_KINDS.iter().any(has_step)
            || best_pair(model, ALL_KINDS, Requirement::Significant).is_some())
}

/// Takes steps until the cluster is settled, or no step has a gain. Whenever replicas have moved,
/// leadership gets its turn again before more of them do.
pub(super) fn improve(model: &mut Model<'_>) {
    let requirements = [Requirement::Mutual, Requirement::Harmless, Requirement::Any];
    while model.may_continue(1) {
        for requirement in requirements {
            take_steps(model, StepKind::Leadership, requirement);
        }
        if take_pairs(model, LEADERSHIP, Requirement::Significant) {
            continue;
        }
        if model.unsettled_resources().next().is_none() {
            return;
        }
        let mut requirements = requirements.into_iter();
        let has_moved = requirements.any(|requirement| take_steps(model, StepKind::Replica, requirement))
            || take_pairs(model, ALL_KINDS, Requirement::Any)
            // An earlier step of this round may have made another one possible.
            || take_steps(model, StepKind::Leadership, Requirement::Any);
        if !has_moved {
            return;
        }
    }
}

/// A quick form of [`improve`], without pairs.
pub(super) fn take_single_steps(model: &mut Model<'_>) {
    while (ALL_KINDS.iter()).any(|kind| take_steps(model, *kind, Requirement::Any)) {}
}

/// The step of a replica with the highest gain.
fn best_step(
    model: &Model<'_>,
    kind: StepKind,
    (partition, node): (usize, usize),
    requirement: Requirement,
) -> Option<(f64, Step)> {
    let on_source = model.effect_on_source(kind, partition, node);
    if !requirement.allows_on_source(&on_source) {
        return None;
    }
    let steps = model.steps(kind, partition, node);
    steps
        .iter()
        .map(|step| (on_source.and(model.effect_on_destination(step)), *step))
        .filter(|(effect, _)| requirement.is_met_by(effect))
        .map(|(effect, step)| (effect.gain, step))
        .max_by(|a, b| a.0.total_cmp(&b.0))
}

/// Takes the steps of one kind that meet a requirement, those with the most gain for each copied
/// byte first.
/// Each replica takes at most one. Returns whether there was any.
fn take_steps(model: &mut Model<'_>, kind: StepKind, requirement: Requirement) -> bool {
    // Each move costs something beside its bytes. Otherwise many tiny ones would beat a single one.
    let partitions = &model.cluster.partitions;
    let bytes: u64 = partitions.iter().map(|it| it.bytes).sum();
    let overhead = 1.0 + 0.1 * bytes as f64 / partitions.len().max(1) as f64;
    let scored = |model: &Model<'_>, replica| {
        let (gain, step) = best_step(model, kind, replica, requirement)?;
        Some((gain / (overhead + step.amounts[DISK] as f64), step))
    };
    // The bits of positive numbers have the order of the numbers.
    let mut queue: BinaryHeap<(u64, Reverse<(usize, usize)>)> = model
        .movable(kind)
        .filter_map(|replica| Some((scored(model, replica)?.0.to_bits(), Reverse(replica))))
        .collect();
    let mut has_moved = false;
    // Scores mostly fall as the balance improves, so only the first in the queue is evaluated again.
    while model.may_continue(1)
        && let Some((_, Reverse(replica))) = queue.pop()
    {
        let Some((score, step)) = scored(model, replica) else {
            continue;
        };
        let next_best = queue.peek().map_or(0.0, |(it, _)| f64::from_bits(*it));
        if score >= GOOD_ENOUGH * next_best {
            model.apply(step);
            has_moved = true;
        } else {
            queue.push((score.to_bits(), Reverse(replica)));
        }
    }
    has_moved
}

/// Takes pairs of steps until the cluster is settled. Returns whether there was any.
fn take_pairs(model: &mut Model<'_>, kinds: &[StepKind], requirement: Requirement) -> bool {
    let mut has_moved = false;
    while model.may_continue(2)
        && let Some(pair) = best_pair(model, kinds, requirement)
    {
        for step in pair {
            model.apply(step);
        }
        has_moved = true;
    }
    has_moved
}
