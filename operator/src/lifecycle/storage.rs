//! Sizes and storage classes of volumes, and volumes that are no longer used.

use std::cmp::Ordering;

use super::decision::{ClaimRef, PodRef, Problem, Step};
use super::kinds::{SCALE_DOWN, VOLUME_GROWTH, VOLUME_REPLACEMENT};
use super::lost_machines;
use super::problems::{
    pool_volume, storage_class_fixed, volumes_cannot_grow, volumes_cannot_shrink,
};
use super::recommendation::Recommendation;
use super::replicas::end_ordinal;
use super::state::{ClaimPhase, ClaimState, ClusterState, NodeState, PoolState, VolumeState};
use crate::crd::DeletionPolicy;
use crate::quantity;
use crate::text::count;

/// The first recommendation for one of the pools. A pool that was removed from the spec is only drained.
pub(super) fn for_each_pool(
    state: &ClusterState,
    recommend: impl Fn(&ClusterState, &PoolState) -> Recommendation,
) -> Recommendation {
    let pools = state.pools.iter().filter(|pool| pool.desired_replicas > 0);
    pools.fold(Recommendation::Nothing, |first, pool| {
        first.or_else(|| recommend(state, pool))
    })
}

/// The first recommendation for one of a pool's volumes.
fn for_each_volume(
    pool: &PoolState,
    recommend: impl Fn(&VolumeState) -> Recommendation,
) -> Recommendation {
    pool.volumes
        .iter()
        .fold(Recommendation::Nothing, |first, volume| {
            first.or_else(|| recommend(volume))
        })
}

/// A pool's claims for a volume that are not being deleted, each with its node.
fn claims<'a>(
    state: &'a ClusterState,
    pool: &'a PoolState,
    volume: &'a VolumeState,
) -> impl Iterator<Item = (&'a NodeState, &'a ClaimState)> {
    let own = state.nodes.values().filter(|node| node.pool == pool.name);
    own.filter_map(|node| Some((node, node.claim_of(&volume.name)?)))
        .filter(|(_, claim)| !claim.terminating)
}

/// The claims of the nodes that the pool has or should have. The retained ones of removed nodes stay as
/// they are.
fn claims_in_use<'a>(
    state: &'a ClusterState,
    pool: &'a PoolState,
    volume: &'a VolumeState,
) -> impl Iterator<Item = &'a ClaimState> {
    claims(state, pool, volume)
        .filter(|(node, _)| node.pod.is_some() || node.ordinal < pool.desired_replicas)
        .map(|(_, claim)| claim)
}

fn changes_class(volume: &VolumeState) -> bool {
    volume.storage_class != volume.template_storage_class
}

/// Why one of a pool's volumes can't get the storage class of the spec.
fn class_problem(state: &ClusterState, pool: &PoolState) -> Option<Problem> {
    let mut changed = pool.volumes.iter().filter(|it| changes_class(it));
    changed.find_map(|volume| {
        // A claim without a volume holds nothing, and is replaced afterwards. If the spec now names the
        // default class, the volumes may have it already.
        let (_, claim) = claims(state, pool, volume).find(|(_, claim)| {
            claim.phase != ClaimPhase::Pending && claim.storage_class != volume.storage_class
        })?;
        Some(storage_class_fixed(&pool.name, &volume.name, &claim.name))
    })
}

/// Whether the claim templates may get the sizes and classes of the spec. A new StatefulSet gets all of them,
/// whatever it is created for.
pub(super) fn can_take_spec(state: &ClusterState, pool: &PoolState) -> bool {
    class_problem(state, pool).is_none() && resize_pool(state, pool) == Recommendation::Nothing
}

/// Gives volumes another storage class as long as no node has them.
pub(super) fn change_storage_classes(state: &ClusterState) -> Recommendation {
    for_each_pool(state, |state, pool| match class_problem(state, pool) {
        Some(it) => Recommendation::problem(VOLUME_REPLACEMENT, it.reason, it.message),
        None if pool.volumes.iter().any(changes_class) => {
            recreate_stateful_set(VOLUME_REPLACEMENT, pool, "storage class")
        }
        None => Recommendation::Nothing,
    })
}

/// Replaces pods that can't start because they lack a volume, once something has changed: its claim is gone,
/// or comes from a former claim template. The StatefulSet creates both pod and claim again.
pub(super) fn replace_pending_claims(state: &ClusterState) -> Recommendation {
    for (id, node) in &state.nodes {
        let pod = node.pod.as_ref();
        let waits = pod.is_none_or(|pod| !pod.running && !pod.terminating);
        let is_unused = |volume| pod.is_some_and(|pod| !pod.volumes.contains(volume));
        let outdated = node.claims().find(|(volume, claim)| {
            let never_bound = claim.phase == ClaimPhase::Pending;
            never_bound && claim.outdated && !claim.terminating && (waits || is_unused(*volume))
        });
        if let Some((_, claim)) = outdated {
            return Recommendation::step(
                VOLUME_REPLACEMENT,
                format!("Replacing the volume claim of node {id}, which never had a volume"),
                Step::DeleteClaim(ClaimRef::unchanged(claim)),
            );
        }
        let Some(pod) = pod.filter(|_| waits) else {
            continue;
        };
        let is_gone = |volume: &String| match node.claim_of(volume) {
            Some(claim) => claim.phase == ClaimPhase::Pending && claim.terminating,
            None => pod.unschedulable,
        };
        // A new pod would bring new claims, before the last of the lost ones is deleted.
        let has_lost_claim = lost_machines::next_claim(state, *id).is_some()
            || (state.has_lost_volume(*id) && node.next_lost_claim().is_some());
        if pod.volumes.iter().any(is_gone) && !has_lost_claim {
            return Recommendation::step(
                VOLUME_REPLACEMENT,
                format!("Replacing {}, whose volume claim is gone", pod.name),
                Step::ReplaceDead(vec![PodRef::unchanged(*id, pod)]),
            );
        }
    }
    Recommendation::Nothing
}

/// Makes the volumes of existing nodes larger, then the claim templates of the StatefulSet, so that
/// new pods get volumes of the new size.
pub(super) fn grow_volumes(state: &ClusterState) -> Recommendation {
    for_each_pool(state, grow_pool)
}

fn grow_pool(state: &ClusterState, pool: &PoolState) -> Recommendation {
    let resize = resize_pool(state, pool);
    if resize != Recommendation::Nothing {
        return resize;
    }
    let differs = |volume: &VolumeState| {
        let template_size = volume.template_size.as_deref();
        template_size.is_some_and(|size| !quantity::same(size, &volume.size))
    };
    if pool.volumes.iter().any(differs) && !has_notes(pool) && pods_show_size(state, pool) {
        return recreate_stateful_set(VOLUME_GROWTH, pool, "volume size");
    }
    for_each_volume(pool, |volume| await_growth(state, pool, volume))
}

/// Whether the StatefulSet has annotations about new or surplus nodes, which would be lost with it. So new
/// nodes are filled first, and drains end or are cancelled first.
pub(super) fn has_notes(pool: &PoolState) -> bool {
    pool.fill.is_some() || pool.surplus_from.is_some()
}

/// Without its StatefulSet, a pool has the size that its pods show.
pub(super) fn pods_show_size(state: &ClusterState, pool: &PoolState) -> bool {
    Some(end_ordinal(state, pool, |node| node.pod.is_some())) == pool.current_replicas
}

/// Gives the claims of a pool the sizes of the spec, or says why they can't have them.
fn resize_pool(state: &ClusterState, pool: &PoolState) -> Recommendation {
    for_each_volume(pool, |volume| resize_claims(state, pool, volume))
}

fn resize_claims(state: &ClusterState, pool: &PoolState, volume: &VolumeState) -> Recommendation {
    let compare = |size: &str| quantity::compare(size, &volume.size);
    // A request that was raised too far can be lowered again while the volume is smaller.
    let differs = |claim: &&ClaimState| match compare(&claim.size) {
        Some(Ordering::Greater) => {
            let capacity = claim.capacity.as_deref();
            capacity.and_then(compare) == Some(Ordering::Less)
        }
        ordering => ordering == Some(Ordering::Less),
    };
    let to_change: Vec<ClaimRef> = claims_in_use(state, pool, volume)
        .filter(|claim| claim.phase == ClaimPhase::Bound)
        .filter(differs)
        .map(ClaimRef::from)
        .collect();
    if !to_change.is_empty() {
        if let Some(obstacle) = &volume.growth_obstacle {
            let problem = volumes_cannot_grow(&pool.name, &volume.name, &volume.size, obstacle);
            return Recommendation::problem(VOLUME_GROWTH, problem.reason, problem.message);
        }
        let message = format!(
            "Changing the size of {} of {} to {}",
            count(to_change.len() as u32, "volume"),
            pool_volume(&pool.name, &volume.name),
            volume.size
        );
        let step = Step::GrowClaims {
            pool: pool.name.clone(),
            volume: volume.name.clone(),
            claims: to_change,
            size: volume.size.clone(),
        };
        return Recommendation::step_unless_refused(state, VOLUME_GROWTH, message, step);
    }
    if volume.template_size.as_deref().and_then(compare) == Some(Ordering::Greater) {
        // A claim that a person has enlarged does not count, because then the template has the size of the
        // spec.
        let has_grown = |claim: &&ClaimState| {
            claim.phase != ClaimPhase::Pending && compare(&claim.size) == Some(Ordering::Greater)
        };
        if let Some(claim) = claims_in_use(state, pool, volume).find(has_grown) {
            let problem = volumes_cannot_shrink(&pool.name, volume, claim);
            return Recommendation::problem(VOLUME_GROWTH, problem.reason, problem.message);
        }
    }
    Recommendation::Nothing
}

pub(super) fn recreate_stateful_set(
    kind: &'static str,
    pool: &PoolState,
    change: &str,
) -> Recommendation {
    let message = format!(
        "Recreating the StatefulSet of pool {} with the new {change}. Its pods keep running",
        pool.name
    );
    let pool = pool.name.clone();
    Recommendation::step(kind, message, Step::RecreateStatefulSet { pool })
}

/// Reports volumes that don't have their requested size yet.
fn await_growth(state: &ClusterState, pool: &PoolState, volume: &VolumeState) -> Recommendation {
    let is_growing = |claim: &&ClaimState| {
        let capacity = claim.capacity.as_ref();
        claim.phase == ClaimPhase::Bound
            && capacity.is_some_and(|capacity| {
                quantity::compare(capacity, &claim.size) == Some(Ordering::Less)
            })
    };
    let total = claims_in_use(state, pool, volume).count();
    let growing: Vec<&ClaimState> = claims_in_use(state, pool, volume)
        .filter(is_growing)
        .collect();
    let Some(first) = growing.first() else {
        return Recommendation::Nothing;
    };
    let message = format!(
        "Waiting for the growth of {} of {} to {}. `kubectl describe persistentvolumeclaim {}` says what keeps it up",
        count(growing.len() as u32, "volume"),
        pool_volume(&pool.name, &volume.name),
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
        let remaining = node.claims().find(|(_, claim)| !claim.terminating);
        let Some((_, claim)) = remaining.or_else(|| node.claims().next()) else {
            continue;
        };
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
                format!(
                    "Waiting until the volume of node {id} is deleted. If that lasts, `kubectl describe \
                     persistentvolumeclaim {}` names the finalizers and pods that keep it",
                    claim.name
                ),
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
