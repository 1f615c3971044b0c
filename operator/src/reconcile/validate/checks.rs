//! Checks that the rules in the resource's schema can't make, because they depend on other objects
//! or on earlier specs. While there is a problem, the operator changes nothing.

use std::ops::Range;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::Api;

use super::identity::ClusterIdentity;
use super::resources;
use crate::crd::Pool;
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError};
use crate::reconcile::common::reasons::FORMER_OBJECT;
use crate::reconcile::observe::claims;
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::observe::volumes::desired_storage;

/// Checks the cached objects.
pub(crate) fn problems(observed: &ObservedObjects, identity: &ClusterIdentity) -> Vec<Problem> {
    let mut problems = Vec::new();
    problems.extend(resources::problem(&observed.cluster.spec));
    problems.extend(unreadable_pools(observed));
    problems.extend(overlapping_node_ids(observed));
    problems.extend(changed_node_ids(observed));
    problems.extend(former_objects(observed));
    problems.extend(foreign_volumes(observed, identity));
    problems.extend(volumes_of_other_pools(observed));
    problems
}

/// Removed pools whose former spec can't be read, for example because a newer operator has written it.
/// They can't be drained, and must not be taken for pools that are gone.
fn unreadable_pools(observed: &ObservedObjects) -> Vec<Problem> {
    let problem = |(pool, why): (&str, String)| Problem {
        reason: "PoolUnreadable",
        message: format!(
            "Pool {pool} was removed from the spec, and the operator can't read its former spec from the StatefulSet: {why}. \
             It leaves the cluster as it is. Upgrade the operator, or put the pool back into the spec."
        ),
    };
    observed
        .unreadable_pools()
        .into_iter()
        .map(problem)
        .collect()
}

/// A removed pool keeps its node ids until it is drained. A renamed pool counts as removed.
fn overlapping_node_ids(observed: &ObservedObjects) -> Vec<Problem> {
    let mut problems = Vec::new();
    let spec = &observed.cluster.spec;
    for removed in observed.removed_pools() {
        let replicas = observed.replicas(&removed.name).unwrap_or(0);
        if replicas == 0 {
            continue;
        }
        for pool in &spec.pools {
            let is_disjoint = removed.first_node_id + replicas <= pool.first_node_id
                || pool.first_node_id + spec.replicas_of(pool) <= removed.first_node_id;
            if !is_disjoint {
                problems.push(Problem {
                    reason: "NodeIdsOverlap",
                    message: format!(
                        "Pool {} has node ids of pool {}, which was removed from the spec and still has {replicas} nodes. A pool \
                         can't be renamed. Put pool {} back into the spec, or give pool {} another firstNodeId.",
                        pool.name, removed.name, removed.name, pool.name
                    ),
                });
            }
        }
    }
    problems
}

/// A pool was removed, and came back with another `firstNodeId`.
fn changed_node_ids(observed: &ObservedObjects) -> Vec<Problem> {
    let former = |pool: &Pool| -> Option<Pool> {
        let set = observed.stateful_sets.get(&pool.name)?;
        serde_json::from_str(set.annotations().get(names::POOL_SPEC)?).ok()
    };
    let problem = |pool: &Pool| {
        let former = former(pool)?;
        (former.first_node_id != pool.first_node_id).then(|| Problem {
            reason: "NodeIdsMoved",
            message: format!(
                "The nodes of pool {} still have their node ids from {} on. Set its firstNodeId back to {}.",
                pool.name, former.first_node_id, former.first_node_id
            ),
        })
    };
    observed
        .cluster
        .spec
        .pools
        .iter()
        .filter_map(problem)
        .collect()
}

/// Objects of an earlier resource of this name. The cluster is created after Kubernetes has deleted
/// them.
fn former_objects(observed: &ObservedObjects) -> Vec<Problem> {
    let problem = |(kind, name): &(crate::build::Kind, String)| Problem {
        reason: FORMER_OBJECT,
        message: format!(
            "{} {name} belongs to an earlier resource of this name, and Kubernetes has not deleted it yet. If it stays, \
             delete it.",
            kind.as_str()
        ),
    };
    observed.foreign_objects.iter().map(problem).collect()
}

/// Volume claims that have the name of one of the pods' claims, but belong to something else or to
/// another node.
fn foreign_volumes(observed: &ObservedObjects, identity: &ClusterIdentity) -> Vec<Problem> {
    let mut problems = Vec::new();
    for pool in &observed.cluster.spec.pools {
        let replicas = observed
            .replicas(&pool.name)
            .unwrap_or(0)
            .max(observed.cluster.spec.replicas_of(pool));
        let volumes = pool.storage.claim_templates();
        for name in volumes
            .iter()
            .flat_map(|it| claim_names(observed, pool, &it.name, 0..replicas))
        {
            let Some(claim) = observed.all_claims.get(&name) else {
                continue;
            };
            let is_own = names::cluster_of(claim.labels()) == Some(observed.name.as_str())
                && claim.labels().get(names::POOL) == Some(&pool.name)
                && claims::is_of(claim, &identity.cluster_id);
            let first = claim.annotations().get(names::FIRST_NODE_ID);
            if !is_own {
                problems.push(foreign_volume(&name));
            } else if first.is_some_and(|first| *first != pool.first_node_id.to_string()) {
                problems.push(Problem {
                    reason: "NodeIdsMoved",
                    message: format!(
                        "Volume claim {name} holds the data of a node whose pool had the firstNodeId {}. Set the firstNodeId of \
                         pool {} to that, or delete the claim if its data is not needed.",
                        first.map_or("", String::as_str),
                        pool.name
                    ),
                });
            }
        }
    }
    problems
}

/// The names of the claims for a volume of the pods with these ordinals.
fn claim_names(
    observed: &ObservedObjects,
    pool: &Pool,
    volume: &str,
    ordinals: Range<i32>,
) -> Vec<String> {
    let pods = ordinals.map(|it| names::pod(&observed.name, &pool.name, it));
    pods.map(|pod| names::claim(volume, &pod)).collect()
}

fn foreign_volume(name: &str) -> Problem {
    Problem {
        reason: "ForeignVolume",
        message: format!(
            "A pod of this cluster would use volume claim {name}, which belongs to something else. The operator does not \
             change it. Delete the claim if its data is not needed, or give the cluster or its pool another name."
        ),
    }
}

/// An earlier cluster of this name has left volumes, and none belongs to a pool of the spec. A new
/// cluster would get the id of those volumes, but none of their data.
fn volumes_of_other_pools(observed: &ObservedObjects) -> Option<Problem> {
    let is_new = observed
        .cluster
        .status
        .as_ref()
        .is_none_or(|status| status.cluster_id.is_none());
    let pool_of = |claim: &PersistentVolumeClaim| claim.labels().get(names::POOL).cloned();
    let is_in_spec = |pool: &Option<String>| {
        observed
            .cluster
            .spec
            .pools
            .iter()
            .any(|it| Some(&it.name) == pool.as_ref())
    };
    let left: Vec<Option<String>> = observed.claims.iter().map(|claim| pool_of(claim)).collect();
    if !is_new || left.is_empty() || left.iter().any(is_in_spec) {
        return None;
    }
    let mut pools: Vec<String> = left.into_iter().flatten().collect();
    pools.dedup();
    Some(Problem {
        reason: "VolumesOfOtherPools",
        message: format!(
            "An earlier cluster of this name has left volumes of pool {}, which is not in the spec. Add that pool to the spec \
             to restore the data, or delete the volume claims.",
            pools.join(", ")
        ),
    })
}

/// Checks the volume claims of pods and volumes that don't exist yet. The caches lack claims without
/// the operator's label, so the API server is asked.
pub(crate) async fn unlabelled_volumes(
    context: &Context,
    observed: &ObservedObjects,
) -> Result<Vec<Problem>, ReconcileError> {
    let api: Api<PersistentVolumeClaim> =
        Api::namespaced(context.client.clone(), &observed.namespace);
    let mut problems = Vec::new();
    for pool in &observed.cluster.spec.pools {
        let desired = observed.cluster.spec.replicas_of(pool);
        let present = observed.replicas(&pool.name).unwrap_or(0);
        let templates = observed.claim_templates(&pool.name);
        let mut new_claims = Vec::new();
        for volume in desired_storage(observed, pool).0.claim_templates() {
            let ordinals = if templates.contains_key(&volume.name) {
                present..desired
            } else {
                0..present.max(desired)
            };
            new_claims.extend(claim_names(observed, pool, &volume.name, ordinals));
        }
        for name in new_claims {
            if observed.all_claims.contains_key(&name) {
                continue;
            }
            let found = api
                .get_opt(&name)
                .await
                .attempt(|| format!("look for the claim {name}"))?;
            let is_managed = |claim: &PersistentVolumeClaim| {
                claim.labels().get(names::MANAGED_BY).map(String::as_str) == Some(names::MANAGER)
            };
            if found.is_some_and(|claim| !is_managed(&claim)) {
                problems.push(foreign_volume(&name));
            }
        }
    }
    Ok(problems)
}
