//! Sizes and storage classes of volumes, and volumes that are no longer used.

use std::cmp::Ordering;

use super::decision::{ClaimRef, PodRef, Step};
use super::lost_volumes::VOLUME_REPLACEMENT;
use super::problems::{storage_class_fixed, volumes_cannot_grow, volumes_cannot_shrink};
use super::recommendation::Recommendation;
use super::replicas::end_ordinal;
use super::state::{ClaimPhase, ClaimState, ClusterState, NodeState, PoolState};
use crate::crd::DeletionPolicy;
use crate::quantity;
use crate::text::count;

const VOLUME_GROWTH: &str = "VolumeGrowth";
const SCALE_DOWN: &str = "ScaleDown";

/// The first recommendation for one of the pools. A pool that was removed from the spec is only drained.
fn for_each_pool(
    state: &ClusterState,
    recommend: impl Fn(&ClusterState, &PoolState) -> Recommendation,
) -> Recommendation {
    let pools = state.pools.iter().filter(|pool| pool.desired_replicas > 0);
    pools.fold(Recommendation::Nothing, |first, pool| {
        first.or_else(|| recommend(state, pool))
    })
}

/// The claims of a pool that are not being deleted, each with its node.
fn claims<'a>(
    state: &'a ClusterState,
    pool: &'a PoolState,
) -> impl Iterator<Item = (&'a NodeState, &'a ClaimState)> {
    let own = state.nodes.values().filter(|node| node.pool == pool.name);
    own.filter_map(|node| Some((node, node.claim.as_ref()?)))
        .filter(|(_, claim)| !claim.terminating)
}

/// The claims of the nodes that the pool has or should have. The retained ones of removed nodes stay as
/// they are.
fn claims_in_use<'a>(
    state: &'a ClusterState,
    pool: &'a PoolState,
) -> impl Iterator<Item = &'a ClaimState> {
    claims(state, pool)
        .filter(|(node, _)| node.pod.is_some() || node.ordinal < pool.desired_replicas)
        .map(|(_, claim)| claim)
}

/// Gives pools another storage class as long as they have no volumes.
pub(super) fn change_storage_classes(state: &ClusterState) -> Recommendation {
    for_each_pool(state, |state, pool| {
        if pool.storage_class == pool.template_storage_class {
            return Recommendation::Nothing;
        }
        // A claim without a volume holds nothing, and is replaced afterwards. If the spec now names the
        // default class, the volumes may have it already.
        let is_in_the_way = |(_, claim): &(&NodeState, &ClaimState)| {
            claim.phase != ClaimPhase::Pending && claim.storage_class != pool.storage_class
        };
        if let Some((_, claim)) = claims(state, pool).find(is_in_the_way) {
            let problem = storage_class_fixed(&pool.name, &claim.name);
            return Recommendation::problem(VOLUME_REPLACEMENT, problem.reason, problem.message);
        }
        recreate_stateful_set(VOLUME_REPLACEMENT, pool, "storage class")
    })
}

/// Replaces pods that can't start because they have no volume, once something has changed: their claim is gone,
/// or comes from a former claim template. The StatefulSet creates both pod and claim again.
pub(super) fn replace_pending_claims(state: &ClusterState) -> Recommendation {
    let waits = |node: &&NodeState| {
        let pod = node.pod.as_ref();
        pod.is_none_or(|pod| !pod.running && !pod.terminating)
    };
    for (id, node) in state.nodes.iter().filter(|(_, node)| waits(node)) {
        let never_bound = |claim: &&ClaimState| claim.phase == ClaimPhase::Pending;
        let claim = node.claim.as_ref().filter(never_bound);
        if let Some(claim) = claim.filter(|claim| claim.outdated && !claim.terminating) {
            return Recommendation::step(
                VOLUME_REPLACEMENT,
                format!("Replacing the volume claim of node {id}, which never had a volume"),
                Step::DeleteClaim(ClaimRef::unchanged(claim)),
            );
        }
        let Some(pod) = &node.pod else { continue };
        let is_claim_going = claim.is_some_and(|claim| claim.terminating);
        if is_claim_going || (node.claim.is_none() && pod.unschedulable) {
            return Recommendation::step(
                VOLUME_REPLACEMENT,
                format!("Replacing {}, whose volume claim is gone", pod.name),
                Step::ReplaceDead(vec![PodRef::unchanged(*id, pod)]),
            );
        }
    }
    Recommendation::Nothing
}

/// Makes the volumes of existing nodes larger, then the claim template of the StatefulSet, so that
/// new pods get volumes of the new size.
pub(super) fn grow_volumes(state: &ClusterState) -> Recommendation {
    for_each_pool(state, grow_pool)
}

fn grow_pool(state: &ClusterState, pool: &PoolState) -> Recommendation {
    let compare = |size: &str| quantity::compare(size, &pool.volume_size);
    // A request that was raised too far can be lowered again while the volume is smaller.
    let differs = |claim: &&ClaimState| match compare(&claim.size) {
        Some(Ordering::Greater) => {
            let capacity = claim.capacity.as_deref();
            capacity.and_then(compare) == Some(Ordering::Less)
        }
        ordering => ordering == Some(Ordering::Less),
    };
    let to_change: Vec<ClaimRef> = claims_in_use(state, pool)
        .filter(|claim| claim.phase == ClaimPhase::Bound)
        .filter(differs)
        .map(ClaimRef::from)
        .collect();
    if !to_change.is_empty() {
        if let Some(obstacle) = &pool.growth_obstacle {
            let problem = volumes_cannot_grow(&pool.name, &pool.volume_size, obstacle);
            return Recommendation::problem(VOLUME_GROWTH, problem.reason, problem.message);
        }
        let message = format!(
            "Changing the size of {} of pool {} to {}",
            count(to_change.len() as u32, "volume"),
            pool.name,
            pool.volume_size
        );
        let step = Step::GrowClaims {
            pool: pool.name.clone(),
            claims: to_change,
            size: pool.volume_size.clone(),
        };
        return Recommendation::step_unless_refused(state, VOLUME_GROWTH, message, step);
    }
    let template_size = pool.template_size.as_deref().unwrap_or(&pool.volume_size);
    if compare(template_size) == Some(Ordering::Greater) {
        // A claim that a person has enlarged does not count, because then the template has the size of the
        // spec.
        let has_grown = |claim: &&ClaimState| {
            claim.phase != ClaimPhase::Pending && compare(&claim.size) == Some(Ordering::Greater)
        };
        if let Some(claim) = claims_in_use(state, pool).find(has_grown) {
            let problem =
                volumes_cannot_shrink(&pool.name, &pool.volume_size, &claim.name, &claim.size);
            return Recommendation::problem(VOLUME_GROWTH, problem.reason, problem.message);
        }
    }
    // The annotations about new and surplus nodes would be lost with the StatefulSet. So new nodes are
    // filled first, and drains end or are cancelled first.
    let has_notes = pool.fill.is_some() || pool.surplus_from.is_some();
    // Without its StatefulSet, a pool has the size that its pods show.
    let pods_show_size =
        Some(end_ordinal(state, pool, |node| node.pod.is_some())) == pool.current_replicas;
    if !quantity::same(template_size, &pool.volume_size) && !has_notes && pods_show_size {
        return recreate_stateful_set(VOLUME_GROWTH, pool, "volume size");
    }
    await_growth(state, pool)
}

fn recreate_stateful_set(kind: &'static str, pool: &PoolState, change: &str) -> Recommendation {
    let message = format!(
        "Recreating the StatefulSet of pool {} with the new {change}. Its pods keep running",
        pool.name
    );
    let pool = pool.name.clone();
    Recommendation::step(kind, message, Step::RecreateStatefulSet { pool })
}

/// Reports volumes that don't have their requested size yet.
fn await_growth(state: &ClusterState, pool: &PoolState) -> Recommendation {
    let is_growing = |claim: &&ClaimState| {
        let capacity = claim.capacity.as_ref();
        claim.phase == ClaimPhase::Bound
            && capacity.is_some_and(|capacity| {
                quantity::compare(capacity, &claim.size) == Some(Ordering::Less)
            })
    };
    let total = claims_in_use(state, pool).count();
    let growing: Vec<&ClaimState> = claims_in_use(state, pool).filter(is_growing).collect();
    let Some(first) = growing.first() else {
        return Recommendation::Nothing;
    };
    let message = format!(
        "Waiting for the growth of {} of pool {} to {}. `kubectl describe persistentvolumeclaim {}` says what keeps it up",
        count(growing.len() as u32, "volume"),
        pool.name,
        first.size,
        first.name
    );
    Recommendation::in_progress(VOLUME_GROWTH, message).with_progress(total - growing.len(), total)
}

/// Deletes the volumes of removed nodes, if the deletion policy is `Delete`. The Raft leader must
/// confirm that the nodes are no longer in the cluster.
pub(super) fn delete_unused_volumes(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    if state.deletion_policy != DeletionPolicy::Delete {
        return Recommendation::Nothing;
    }
    let mut terminating = Recommendation::Nothing;
    for (id, node) in &state.nodes {
        let Some(claim) = &node.claim else { continue };
        let Some(pool) = state.pool(&node.pool) else {
            continue;
        };
        let size = pool
            .desired_replicas
            .max(pool.current_replicas.unwrap_or(i32::MAX));
        if node.ordinal < size || node.pod.is_some() || metadata.members.contains_key(id) {
            continue;
        }
        if claim.terminating {
            terminating = Recommendation::in_progress(
                SCALE_DOWN,
                format!("Waiting until the volume of node {id} is deleted"),
            );
            continue;
        }
        return Recommendation::step(
            SCALE_DOWN,
            format!("Deleting the volume of node {id}"),
            Step::DeleteClaim(claim.into()),
        );
    }
    terminating
}
