//! Moves a share of the existing partitions to new nodes, unless `spec.rebalance` is `Manual`.
//! This happens once, after all new nodes have joined.
//!
//! An annotation on the StatefulSet says which nodes are new. The write that makes the StatefulSet
//! larger adds it, and it stays until the partitions have moved. If the operator crashes after it
//! asked for the moves, it asks again, and the brokers find nothing left to move.

use std::collections::BTreeMap;

use super::causes;
use super::decision::Step;
use super::kinds::SCALE_UP;
use super::recommendation::Recommendation;
use super::state::{ClusterState, Fill, PoolState};

/// The new nodes of each pool, as the annotations on the StatefulSets should say.
pub(super) fn pending(state: &ClusterState) -> BTreeMap<String, Fill> {
    let pending = |pool: &PoolState| Some((pool.name.clone(), pending_in_pool(state, pool)?));
    state.pools.iter().filter_map(pending).collect()
}

/// A cluster that is still forming has no partitions to move. If a pool becomes smaller, the drains
/// move the partitions of its surplus nodes.
fn pending_in_pool(state: &ClusterState, pool: &PoolState) -> Option<Fill> {
    if !state.rebalances || !state.formed {
        return None;
    }
    if let Some(from) = first_new_ordinal(state, pool) {
        let from = pool.fill.map_or(from, |fill| fill.from.min(from));
        return Some(Fill { from, begun: false });
    }
    let fill = pool.fill.filter(|fill| fill.from < pool.desired_replicas)?;
    let begun = fill.begun || has_begun(state, pool, fill);
    let is_done =
        begun && state.metadata.is_some() && arriving_replicas(state, node_ids(pool, fill)) == 0;
    (!is_done).then_some(Fill { begun, ..fill })
}

/// The lowest ordinal that is being added now. Its node is beyond the StatefulSet's size and has
/// never joined, or it is a node whose drain is to be cancelled, or one that was added under `Manual`.
fn first_new_ordinal(state: &ClusterState, pool: &PoolState) -> Option<i32> {
    let has_joined = |id| match &state.metadata {
        Some(_) => state.member(id).is_some_and(|member| member.registered),
        // Without a Raft leader, a node that has a volume is assumed to have joined before.
        None => state
            .nodes
            .get(&id)
            .is_some_and(|node| node.claim.is_some()),
    };
    let added = (pool.current_replicas.unwrap_or(0)..pool.desired_replicas)
        .find(|ordinal| !has_joined(pool.node_id(*ordinal)));
    let needed_again = pool.surplus_from.and_then(|from| {
        (from..pool.desired_replicas).find(|ordinal| is_draining(state, pool.node_id(*ordinal)))
    });
    let empty = state.empty_nodes().into_iter().filter_map(|id| {
        let (own, ordinal) = state.place(id)?;
        (state.fills_empty_nodes && own.name == pool.name).then_some(ordinal)
    });
    added.into_iter().chain(needed_again).chain(empty).min()
}

fn node_ids(pool: &PoolState, fill: Fill) -> impl Iterator<Item = i32> {
    (fill.from..pool.desired_replicas).map(|ordinal| pool.node_id(ordinal))
}

/// How many replicas are being added to these nodes. Other reassignments don't count: somebody else
/// has asked for them.
fn arriving_replicas(state: &ClusterState, nodes: impl Iterator<Item = i32>) -> u32 {
    nodes
        .filter_map(|id| state.member(id))
        .map(|member| member.adding)
        .sum()
}

fn is_draining(state: &ClusterState, id: i32) -> bool {
    state.member(id).is_some_and(|member| member.draining)
}

/// Whether this operator has asked for the moves to all nodes of a fill, and the annotation does
/// not say so yet.
fn has_begun(state: &ClusterState, pool: &PoolState, fill: Fill) -> bool {
    state.metadata.is_some()
        && node_ids(pool, fill).all(|id| state.filled.contains(&id) || is_draining(state, id))
}

/// Asks for the moves to all new nodes at once, when the last of them serves and has its addresses.
pub(super) fn fill_new_nodes(
    state: &ClusterState,
    pending: &BTreeMap<String, Fill>,
) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    let (mut new, mut begun) = (Vec::new(), Vec::new());
    for pool in &state.pools {
        let Some(fill) = pending.get(&pool.name) else {
            continue;
        };
        let nodes = node_ids(pool, *fill).filter(|id| !is_draining(state, *id));
        if fill.begun {
            begun.extend(nodes);
        } else {
            new.extend(nodes);
        }
    }
    if !new.is_empty() {
        let serves = |id: &i32| metadata.members.contains_key(id) && !state.is_down(*id);
        let names = list(&new);
        if let Some(id) = new.iter().find(|id| !serves(id)) {
            let why = causes::of_node(state, *id);
            return Recommendation::in_progress(
                SCALE_UP,
                format!(
                    "Waiting until nodes {names} serve, to move partitions to them. Node {id} does not. {why}"
                ),
            );
        }
        let awaits_addresses = |id: &&i32| {
            let pod = state.nodes.get(*id).and_then(|node| node.pod.as_ref());
            pod.is_some_and(|pod| pod.awaits_addresses)
        };
        if let Some(id) = new.iter().find(awaits_addresses) {
            return Recommendation::in_progress(
                SCALE_UP,
                format!(
                    "Waiting until node {id} has addresses for all listeners, to move partitions to it. The condition \
                     ListenersReady says which one is missing"
                ),
            );
        }
        let message = format!("Planning which partitions move to nodes {names}");
        return Recommendation::step(SCALE_UP, message, Step::Fill(new));
    }
    if begun.is_empty() {
        return Recommendation::Nothing;
    }
    let arriving = arriving_replicas(state, begun.iter().copied());
    let message = format!(
        "Moving partitions to nodes {}: {arriving} replicas left to copy",
        list(&begun)
    );
    Recommendation::in_progress(SCALE_UP, message).with_replicas_to_copy(arriving)
}

fn list(nodes: &[i32]) -> String {
    let ids: Vec<String> = nodes.iter().map(i32::to_string).collect();
    ids.join(", ")
}
