//! The new nodes that take over from surplus ones, when one change of the spec adds and removes nodes.

use super::decision::{Problem, Step};
use super::state::{ClusterState, PoolState};
use super::voters;

/// The first node of a pool whose id a node of another pool still has. Neither it nor a later one gets a
/// pod before that node has left.
fn first_blocked(state: &ClusterState, pool: &PoolState) -> Option<i32> {
    (0..pool.desired_replicas).find(|ordinal| {
        let id = pool.node_id(*ordinal);
        let node = state.nodes.get(&id);
        let other = node.filter(|node| node.pool != pool.name);
        other.is_some_and(|other| other.pod.is_some() || state.member(id).is_some())
    })
}

/// The nodes that a drain waits for, by pool and ordinal: they are new, and can't take partitions yet. Those
/// that wait for the drain themselves are left out.
pub(super) fn awaited(state: &ClusterState) -> Vec<(&PoolState, i32)> {
    let is_awaited = |id: i32| {
        let Some(member) = state.member(id).filter(|it| it.registered) else {
            return true;
        };
        let pod = state.nodes.get(&id).and_then(|node| node.pod.as_ref());
        let is_new = member.replicas == 0 && !member.draining;
        is_new && (member.fenced || pod.is_some_and(|pod| pod.awaits_addresses))
    };
    let places = state.pools.iter().flat_map(|pool| {
        let end = first_blocked(state, pool).unwrap_or(pool.desired_replicas);
        (0..end).map(move |ordinal| (pool, ordinal))
    });
    places
        .filter(|(pool, ordinal)| is_awaited(pool.node_id(*ordinal)))
        .collect()
}

/// A pool waits for the id of a surplus node, which can't leave before that pool has taken over its vote or its
/// replicas. The operator could only end that with fewer voters or replicas than were asked for.
pub(super) fn circular_wait(state: &ClusterState) -> Option<Problem> {
    if !awaited(state).is_empty() {
        return None;
    }
    let lacks_voter = voters::lack_replacement(state);
    let keeps = |id: i32| {
        let mut refused = state.refused_steps.iter();
        if refused.any(|(step, _)| *step == Step::Drain(id)) {
            Some("replicas")
        } else {
            let votes = state.member(id)?.wants_vote;
            (votes && lacks_voter).then_some("vote")
        }
    };
    state.pools.iter().find_map(|pool| {
        let id = pool.node_id(first_blocked(state, pool)?);
        let owner = &state.nodes[&id];
        // The pods of a StatefulSet go from the last one.
        let mut later = state.nodes.range(id..).filter(|it| it.1.pool == owner.pool);
        let (stuck, what) = later.find_map(|(id, _)| Some((id, keeps(*id)?)))?;
        let (new, old) = (&pool.name, &owner.pool);
        Some(Problem {
            reason: "NodeIdsOverlap",
            message: format!(
                "Pool {new} waits for node id {id} of pool {old}, which can't shrink until a new node takes over the {what} of \
                 node {stuck}. Replace pool {new} with one that has another name and a firstNodeId whose ids are unused, or \
                 undo the change."
            ),
        })
    })
}
