//! The size of each StatefulSet. It is never so small that a node loses its pod while it holds
//! something, and never so large that a new pod would get the id of another pool's node.

use std::collections::BTreeMap;

use super::decision::Problem;
use super::problems::removal;
use super::state::{ClaimState, ClusterState, NodeState, PoolState};
use crate::crd::DeletionPolicy;

/// The sizes of the StatefulSets, by pool.
#[derive(Debug, Default)]
pub(super) struct StatefulSetSizes {
    pub(super) replicas: BTreeMap<String, i32>,
    /// The ordinal from which nodes are surplus.
    pub(super) surplus_from: BTreeMap<String, i32>,
    /// Why a pool can't have the size that the spec asks for.
    pub(super) problems: Vec<Problem>,
}

pub(super) fn sizes(state: &ClusterState) -> StatefulSetSizes {
    let mut sizes = StatefulSetSizes::default();
    for pool in &state.pools {
        let needed = pool.desired_replicas.max(min_size(state, pool));
        let conflict = (present_size(state, pool)..needed)
            .find_map(|ordinal| Some((ordinal, node_id_owner(state, pool, ordinal)?)));
        let size = conflict.as_ref().map_or(needed, |(ordinal, _)| *ordinal);
        let advice = match &conflict {
            Some((_, NodeIdOwner::RetainedClaim(claim))) => Some(format!(
                "volume claim {claim} holds the data of another node with that id. Put the pool of that claim back into the \
                 spec, or delete the claim if its data is not needed"
            )),
            Some((ordinal, NodeIdOwner::NodeWithoutPool)) => Some(format!(
                "a node that belongs to no pool has it. Put its pool back into the spec, or {}",
                removal(pool.node_id(*ordinal))
            )),
            Some((_, NodeIdOwner::Leaving)) | None => None,
        };
        if let Some(advice) = advice {
            sizes.problems.push(Problem {
                reason: "NodeIdsOverlap",
                message: format!(
                    "Pool {} can't have more than {size} nodes: the next one would get node id {}, and {advice}.",
                    pool.name,
                    pool.node_id(size)
                ),
            });
        }
        sizes.replicas.insert(pool.name.clone(), size);
        if let Some(from) = surplus_from(state, pool, size) {
            sizes.surplus_from.insert(pool.name.clone(), from);
        }
    }
    sizes
}

/// One more than the highest ordinal among the nodes of a pool that match.
pub(super) fn end_ordinal(
    state: &ClusterState,
    pool: &PoolState,
    matches: impl Fn(&NodeState) -> bool,
) -> i32 {
    let own = state
        .nodes
        .values()
        .filter(|node| node.pool == pool.name && matches(node));
    own.map(|node| node.ordinal + 1).max().unwrap_or(0)
}

/// The size that a pool has now. If its StatefulSet is gone, its pods may still be there.
pub(super) fn present_size(state: &ClusterState, pool: &PoolState) -> i32 {
    pool.current_replicas
        .unwrap_or_else(|| end_ordinal(state, pool, |node| node.pod.is_some()))
}

/// One more than the highest ordinal that must have a pod.
///
/// Nothing shrinks without a Raft leader, because only it knows which node holds what. A node that
/// has neither a pod nor a volume gets no new pod: it would start empty, without what the node
/// held.
fn min_size(state: &ClusterState, pool: &PoolState) -> i32 {
    let present = present_size(state, pool);
    if state.metadata.is_none() {
        return present;
    }
    let has_objects = |node: &NodeState| node.pod.is_some() || node.claim.is_some();
    let end = present.max(end_ordinal(state, pool, has_objects));
    // A released node whose pod is already gone needs no new one.
    let is_held = |ordinal: &i32| {
        let id = pool.node_id(*ordinal);
        let node = state.nodes.get(&id).filter(|node| node.pool == pool.name);
        !state.is_released(id) && (*ordinal < present || node.is_some_and(has_objects))
    };
    let last_held = (0..end).rev().find(is_held);
    last_held.map_or(0, |ordinal| ordinal + 1)
}

/// The other owner of a node id that a new pod would get.
enum NodeIdOwner<'a> {
    /// A node of another pool, or its volume. It is being removed, so the id becomes free.
    Leaving,
    /// A volume claim that stays.
    RetainedClaim(&'a str),
    /// A member of the cluster whose StatefulSet is gone.
    NodeWithoutPool,
}

fn node_id_owner<'a>(
    state: &'a ClusterState,
    pool: &PoolState,
    ordinal: i32,
) -> Option<NodeIdOwner<'a>> {
    let id = pool.node_id(ordinal);
    let node = state.nodes.get(&id);
    if let Some(other) = node.filter(|node| node.pool != pool.name) {
        // Only a Raft leader knows that a node has left.
        let has_left = state.metadata.is_some() && state.member(id).is_none();
        let is_gone = other.pod.is_none() && has_left;
        let is_retained = |claim: &&ClaimState| {
            is_gone && !claim.terminating && state.deletion_policy == DeletionPolicy::Retain
        };
        let claim = other.claims().map(|(_, it)| it).filter(is_retained).last();
        return Some(claim.map_or(NodeIdOwner::Leaving, |claim| {
            NodeIdOwner::RetainedClaim(&claim.name)
        }));
    }
    // A node that has its own volume existed before, so the id is its own.
    if node.is_some_and(|node| node.claim.is_some()) {
        return None;
    }
    match state.other_claims.get(&id) {
        Some(claim) => Some(NodeIdOwner::RetainedClaim(claim)),
        None if node.is_none() && state.member(id).is_some() => Some(NodeIdOwner::NodeWithoutPool),
        None if may_be_leaving(state, pool, id) => Some(NodeIdOwner::Leaving),
        None => None,
    }
}

/// Whether a surplus node of another pool may still be a member, although its pod and its volume are gone. Only
/// a Raft leader knows, and no node can join without one anyway.
fn may_be_leaving(state: &ClusterState, pool: &PoolState, id: i32) -> bool {
    let is_surplus_id = |other: &PoolState| {
        other.name != pool.name
            && other
                .surplus_from
                .is_some_and(|from| id >= other.node_id(from))
    };
    state.metadata.is_none() && state.pools.iter().any(is_surplus_id)
}

/// The ordinal from which nodes are surplus. It is kept after a pool has its desired size again,
/// until no drain from that ordinal on is left to cancel.
fn surplus_from(state: &ClusterState, pool: &PoolState, size: i32) -> Option<i32> {
    let recorded = pool.surplus_from;
    let desired = pool.desired_replicas;
    if size > desired
        || pool
            .current_replicas
            .is_some_and(|current| current > desired)
    {
        return Some(recorded.map_or(desired, |recorded| recorded.min(desired)));
    }
    recorded.filter(|from| {
        state.metadata.as_ref().is_none_or(|metadata| {
            metadata.members.iter().any(|(id, member)| {
                let is_surplus = state
                    .place(*id)
                    .is_some_and(|(at, ordinal)| at.name == pool.name && ordinal >= *from);
                is_surplus && member.draining
            })
        })
    })
}
