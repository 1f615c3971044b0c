//! Leaves a placement that no step or pair of steps improves. One large partition may have to change
//! its place for many small ones. So a large step is taken on trial although it makes things worse,
//! and kept if the steps that follow more than make up for it.

use std::cmp::Reverse;

use super::model::{Model, Step, StepKind};
use super::search::{improve, take_single_steps};
use super::usage::{DISK, TRAFFIC};

/// The gain that justifies the moves of a detour.
const MIN_GAIN: f64 = 0.1;
/// No detour is tried after so much work. Large clusters have enough choice without them.
const MAX_EVALUATIONS: u64 = 1_000_000;
/// How many of the most and of the least loaded nodes are tried, and how many partitions between two.
const SOURCES: usize = 2;
const DESTINATIONS: usize = 4;
const PARTITIONS: usize = 3;

pub(super) fn take_detours(model: &mut Model<'_>) {
    while take_detour(model) {
        improve(model);
    }
}

fn take_detour(model: &mut Model<'_>) -> bool {
    for step in large_steps(model) {
        if !model.may_continue(1) || model.evaluations() >= MAX_EVALUATIONS {
            return false;
        }
        let mut trial = model.clone();
        trial.apply(step);
        // Otherwise the first step to follow would undo it.
        trial.set_pinned(step.partition, true);
        take_single_steps(&mut trial);
        trial.set_pinned(step.partition, false);
        if trial.cost() + MIN_GAIN < model.cost() {
            *model = trial;
            return true;
        }
        model.count_work((trial.evaluations() - model.evaluations()) as usize);
    }
    false
}

/// The largest steps from the most loaded nodes to the least loaded ones, those of leadership first.
fn large_steps(model: &Model<'_>) -> Vec<Step> {
    let mut steps = Vec::new();
    for kind in [StepKind::Leadership, StepKind::Replica] {
        for resource in model
            .unsettled_resources()
            .filter(|it| [DISK, TRAFFIC].contains(it))
        {
            let rank = model.rank(resource);
            for &source in rank.iter().rev().take(SOURCES) {
                let held = || model.movable(kind).filter(|(_, node)| *node == source);
                for &to in rank.iter().take(DESTINATIONS) {
                    let mut possible: Vec<Step> = held()
                        .filter_map(|(partition, _)| model.step(kind, partition, source, to))
                        .filter(|step| step.amounts[resource] > 0)
                        .collect();
                    possible.sort_by_key(|step| Reverse(step.amounts[resource]));
                    steps.extend(possible.into_iter().take(PARTITIONS));
                }
            }
        }
    }
    steps
}
