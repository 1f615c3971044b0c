//! Takes replicas from disks that are above their limit. This comes before all other steps, so that
//! it gets the room on the other disks.

use std::cmp::Reverse;

use chronik_base::ids::NodeId;

use super::model::{Model, StepKind, reserve};
use super::usage::DISK;

/// Relieves the fullest disk first. Returns the nodes that needed it.
pub(super) fn relieve(model: &mut Model<'_>) -> Vec<NodeId> {
    let disks = model.nearly_full_disks();
    // Such a disk gets no replicas, so its list stays valid while the others are relieved.
    let mut replicas = vec![Vec::new(); model.cluster.nodes.len()];
    for (partition, node) in model.movable(StepKind::Replica) {
        replicas[node].push((model.used_on(partition, node)[DISK], partition));
    }
    for &(node, space) in &disks {
        let missing = (reserve(space, model.goals) - space.free) as i64;
        free_space(model, node, std::mem::take(&mut replicas[node]), missing);
    }
    let nodes = disks.iter().map(|(node, _)| model.cluster.nodes[*node].id);
    nodes.collect()
}

/// Moves the largest replicas that are no larger than what is missing, and then the smallest of the
/// others. That takes few moves, and hardly more bytes than necessary.
fn free_space(
    model: &mut Model<'_>,
    node: usize,
    mut replicas: Vec<(i64, usize)>,
    mut missing: i64,
) {
    replicas.retain(|(bytes, _)| *bytes > 0);
    replicas.sort_by_key(|(bytes, _)| Reverse(*bytes));
    let mut too_large = Vec::new();
    for (bytes, partition) in replicas {
        if bytes > missing {
            too_large.push(partition);
        } else if move_away(model, partition, node) {
            missing -= bytes;
        }
    }
    while missing > 0
        && let Some(partition) = too_large.pop()
    {
        if move_away(model, partition, node) {
            return;
        }
    }
}

/// Moves a replica to where it does the most for the balance, if possible in a rack that its partition
/// lacks. Returns `false` if it fits nowhere.
fn move_away(model: &mut Model<'_>, partition: usize, node: usize) -> bool {
    if !model.may_continue(1) {
        return false;
    }
    let mut steps = model.repairs(partition);
    steps.retain(|step| step.from == node);
    if steps.is_empty() {
        steps = model.steps(StepKind::Replica, partition, node);
    }
    let best = steps
        .into_iter()
        .map(|step| (model.effect_on_destination(&step).gain, step))
        .max_by(|a, b| a.0.total_cmp(&b.0));
    best.map(|(_, step)| model.apply(step)).is_some()
}
