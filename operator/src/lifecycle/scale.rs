//! Adds and removes nodes. A node leaves in this order, and each step is decided from the observed
//! state: it is drained (and stays in the Raft group), it becomes a learner, its pod is removed
//! (see [`super::replicas`]), it is removed from the cluster, and its volume is kept or deleted.

use super::decision::Step;
use super::kinds::{SCALE_DOWN, SCALE_UP};
use super::recommendation::Recommendation;
use super::state::{ClusterState, NodeState, PodState, PoolState};
use super::wait::kind_unless_forming;
use super::{causes, replacements};
use crate::crd::DeletionPolicy;
use crate::text::count;

/// The ordinals and ids of a pool's members of the cluster, from an ordinal on. The highest come
/// first.
fn members_from<'a>(state: &'a ClusterState, pool: &'a PoolState, from: i32) -> Vec<(i32, i32)> {
    let Some(metadata) = &state.metadata else {
        return Vec::new();
    };
    let ordinal_of = |id: i32| {
        let (at, ordinal) = state.place(id)?;
        (at.name == pool.name && ordinal >= from).then_some(ordinal)
    };
    let mut members: Vec<(i32, i32)> = metadata
        .members
        .keys()
        .filter_map(|id| Some((ordinal_of(*id)?, *id)))
        .collect();
    members.sort_unstable_by(|a, b| b.cmp(a));
    members
}

/// Cancels drains that the operator began for nodes that the spec asks for again. Drains that
/// somebody else began continue.
pub(super) fn cancel_drains(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    for pool in &state.pools {
        let Some(from) = pool.surplus_from else {
            continue;
        };
        let needed_again = members_from(state, pool, from)
            .into_iter()
            .find(|(ordinal, id)| {
                *ordinal < pool.desired_replicas && metadata.members[id].draining
            });
        if let Some((_, id)) = needed_again {
            return Recommendation::step(
                SCALE_UP,
                format!("Cancelling the drain of node {id}"),
                Step::CancelDrain(id),
            );
        }
    }
    Recommendation::Nothing
}

/// Drains surplus nodes, the highest ordinals first. Each drain begins without waiting for the
/// previous one, so that no replica moves to a node that is drained next. For the same reason they wait
/// until the new nodes have joined: the replicas would move to the remaining old ones first.
pub(super) fn drain_surplus_nodes(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    let mut next = Recommendation::Nothing;
    let mut replicas_left = 0;
    let mut draining = Vec::new();
    for pool in &state.pools {
        for (_, id) in members_from(state, pool, pool.desired_replicas) {
            let member = metadata.members[&id];
            if member.registered && !member.draining {
                next = next.or_else(|| {
                    await_replacements(state, id).unwrap_or_else(|| start_drain(state, id))
                });
                // The lower nodes can't go before this one.
                break;
            }
            if member.replicas > 0 {
                replicas_left += member.replicas;
                draining.push(id.to_string());
            }
        }
    }
    if draining.is_empty() {
        return next;
    }
    let advice = if metadata.offline > 0 {
        format!(". {}", causes::of_offline_partitions(metadata))
    } else {
        String::new()
    };
    let message = format!(
        "Draining node{} {}: {} left to move{advice}",
        if draining.len() == 1 { "" } else { "s" },
        draining.join(", "),
        count(replicas_left, "replica")
    );
    next.or_else(|| {
        Recommendation::in_progress(SCALE_DOWN, message).with_replicas_to_copy(replicas_left)
    })
}

/// `None` if the drain of a node waits for no new one.
fn await_replacements(state: &ClusterState, id: i32) -> Option<Recommendation> {
    let awaited = replacements::awaited(state);
    let (pool, ordinal) = awaited.first()?;
    let message = format!(
        "Waiting for {} to join before node {id} is drained. {}",
        count(awaited.len(), "node"),
        causes::of_new_node(state, pool, *ordinal)
    );
    let desired = desired_nodes(state);
    let wait = Recommendation::in_progress(SCALE_UP, message);
    Some(wait.with_progress(desired - awaited.len(), desired))
}

fn desired_nodes(state: &ClusterState) -> usize {
    let desired: i32 = state.pools.iter().map(|pool| pool.desired_replicas).sum();
    usize::try_from(desired).unwrap_or(0)
}

/// Drains surplus nodes that are down. They may never come back, so this waits for nothing, not even for
/// the end of a roll.
pub(super) fn drain_dead_nodes(state: &ClusterState) -> Recommendation {
    let is_waiting = |id: &i32| {
        let member = state.member(*id);
        !state.is_desired(*id) && member.is_some_and(|it| it.registered && !it.draining)
    };
    let waiting = state.down().into_iter().rev().filter(is_waiting);
    waiting.fold(Recommendation::Nothing, |first, id| {
        first.or_else(|| start_drain(state, id))
    })
}

fn start_drain(state: &ClusterState, id: i32) -> Recommendation {
    let message = format!("Starting to drain node {id}");
    Recommendation::step_unless_refused(state, SCALE_DOWN, message, Step::Drain(id))
}

/// Deletes the StatefulSet of a removed pool after the pool's last node has left the cluster.
pub(super) fn delete_empty_pools(state: &ClusterState) -> Recommendation {
    if state.metadata.is_none() {
        return Recommendation::Nothing;
    }
    // A claim that is to be deleted is only found as long as its pool is known.
    let has_objects = |node: &NodeState| {
        node.pod.is_some()
            || (node.claims().next().is_some() && state.deletion_policy == DeletionPolicy::Delete)
    };
    let is_empty = |pool: &&PoolState| {
        let mut own = state.nodes.values().filter(|node| node.pool == pool.name);
        !own.any(has_objects) && members_from(state, pool, 0).is_empty()
    };
    let mut removed = state
        .pools
        .iter()
        .filter(|pool| pool.desired_replicas == 0 && pool.current_replicas == Some(0));
    match removed.find(is_empty) {
        Some(PoolState { name, .. }) => Recommendation::step(
            SCALE_DOWN,
            format!("Deleting the StatefulSet of the removed pool {name}"),
            Step::DeleteStatefulSet { pool: name.clone() },
        ),
        None => Recommendation::Nothing,
    }
}

/// Reports that a StatefulSet is becoming smaller, or that a surplus pod still exists. The node can
/// only be removed from the cluster afterwards.
pub(super) fn await_pod_removal(state: &ClusterState) -> Recommendation {
    let surplus_pods = |pool: &PoolState| -> Vec<&PodState> {
        let own = state.nodes.values().filter(|node| node.pool == pool.name);
        let surplus = own.filter(|node| node.ordinal >= pool.desired_replicas);
        surplus.filter_map(|node| node.pod.as_ref()).collect()
    };
    let shrinking = state.pools.iter().find(|pool| {
        pool.current_replicas
            .is_some_and(|current| current > pool.desired_replicas)
            || !surplus_pods(pool).is_empty()
    });
    let Some(pool) = shrinking.filter(|_| state.metadata.is_some()) else {
        return Recommendation::Nothing;
    };
    let mut terminating = surplus_pods(pool).into_iter().filter(|pod| pod.terminating);
    let why = terminating.find_map(causes::of_pod);
    let why = why.map_or_default(|why| format!(". {why}"));
    let message = format!("Removing the last pods of pool {}{why}", pool.name);
    Recommendation::in_progress(SCALE_DOWN, message)
}

/// Removes nodes from the cluster that are drained and whose pods are gone.
pub(super) fn remove_drained_nodes(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    for pool in &state.pools {
        let Some(current) = pool.current_replicas else {
            continue;
        };
        for (_, id) in members_from(state, pool, current.max(pool.desired_replicas)) {
            let has_pod = state.nodes.get(&id).is_some_and(|node| node.pod.is_some());
            if has_pod || !state.is_released(id) {
                continue;
            }
            let member = metadata.members[&id];
            if member.is_active() {
                return Recommendation::wait(
                    SCALE_DOWN,
                    format!(
                        "Waiting until the cluster notices that node {id} has stopped, which takes a few seconds"
                    ),
                );
            }
            return Recommendation::step(
                SCALE_DOWN,
                format!("Removing node {id} from the cluster"),
                Step::Remove(id),
            );
        }
    }
    Recommendation::Nothing
}

/// Reports new nodes that have not joined the cluster yet.
pub(super) fn await_new_nodes(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    let desired = desired_nodes(state);
    let joined = metadata
        .members
        .iter()
        .filter(|(id, member)| member.registered && state.is_desired(**id))
        .count();
    if joined >= desired {
        return Recommendation::Nothing;
    }
    let missing = count(desired - joined, "node");
    let places = state
        .pools
        .iter()
        .flat_map(|pool| (0..pool.desired_replicas).map(move |ordinal| (pool, ordinal)));
    let is_missing = |(pool, ordinal): &(&PoolState, i32)| {
        let id = pool.node_id(*ordinal);
        !(state.is_desired(id) && state.member(id).is_some_and(|it| it.registered))
    };
    // A node that waits for its id comes last, because that may wait for the others.
    let why = replacements::awaited(state)
        .into_iter()
        .chain(places)
        .find(is_missing)
        .map(|(pool, ordinal)| format!(". {}", causes::of_new_node(state, pool, ordinal)));
    let message = format!("Waiting for {missing} to join{}", why.unwrap_or_default());
    let kind = kind_unless_forming(state, SCALE_UP);
    Recommendation::in_progress(kind, message).with_progress(joined, desired)
}
