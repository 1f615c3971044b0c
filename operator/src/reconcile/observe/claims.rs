//! What volume claims say: whose data they hold, which nodes voted, and whether they can grow.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::Api;
use kube::{Resource, ResourceExt};

use super::dereference::{ObservedObjects, claim_size, ordinal};
use crate::reconcile::common::context::Context;
use crate::reconcile::common::memory::ClusterMemory;
use crate::{names, quantity};

/// Annotation of a volume claim: the voters of the Raft group. A cluster can only be restored from the volumes
/// of most of them.
pub(crate) const VOTERS: &str = "chronik.io/voters";

/// The voters that are recorded on a claim.
pub(crate) fn recorded_voters(claim: &PersistentVolumeClaim) -> Option<Vec<i32>> {
    let voters = claim.annotations().get(VOTERS)?;
    voters.split(',').map(|id| id.parse().ok()).collect()
}

/// Whether a claim holds data of the cluster with this id.
pub(crate) fn is_of(claim: &PersistentVolumeClaim, cluster_id: &str) -> bool {
    let id = claim.annotations().get(names::CLUSTER_ID);
    id.map(String::as_str) == Some(cluster_id)
}

/// The claims with the data of a cluster, as the owners of an object that must last as long as that data.
pub(crate) fn as_owners(
    context: &Context,
    namespace: &str,
    cluster_id: &str,
) -> Vec<OwnerReference> {
    let claims = context.stores.claims.state_filter(|claim| {
        claim.metadata.namespace.as_deref() == Some(namespace)
            && claim.metadata.deletion_timestamp.is_none()
            && is_of(claim, cluster_id)
    });
    let mut owners: Vec<_> = claims.iter().filter_map(|it| it.owner_ref(&())).collect();
    owners.sort_by(|a, b| a.name.cmp(&b.name));
    owners
}

/// The name of the pod that a volume claim was created for.
pub(crate) fn pod_of_claim(claim: &str) -> Option<&str> {
    names::split_claim(claim).map(|(_, pod)| pod)
}

/// Whether a claim is for the volume with this name.
pub(crate) fn is_for(claim: &PersistentVolumeClaim, volume: &str) -> bool {
    names::split_claim(&claim.name_any()).is_some_and(|(it, _)| it == volume)
}

/// The id of the node whose data a claim holds. Its pool need not exist any more.
pub(crate) fn node_id_of_claim(
    observed: &ObservedObjects,
    claim: &PersistentVolumeClaim,
) -> Option<i32> {
    let first_node_id: i32 = claim
        .annotations()
        .get(names::FIRST_NODE_ID)?
        .parse()
        .ok()?;
    let pool = claim.labels().get(names::POOL)?;
    let ordinal = ordinal(&observed.name, pool, pod_of_claim(&claim.name_any())?)?;
    first_node_id.checked_add(ordinal)
}

/// How long it is remembered whether volumes can grow.
const CACHE_TTL: SignedDuration = SignedDuration::from_mins(5);

/// The name of a pool, and of one of its volumes.
pub(crate) type PoolVolume = (String, String);

/// Why volumes can't grow. Those that have the desired size are left out.
pub(crate) async fn growth_obstacles(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> BTreeMap<PoolVolume, String> {
    let mut obstacles = BTreeMap::new();
    let is_recent = |read_at: &Timestamp| now.duration_since(*read_at) < CACHE_TTL;
    let mut volumes = Vec::new();
    for pool in &observed.cluster.spec.pools {
        volumes.extend(
            pool.storage
                .claim_templates()
                .into_iter()
                .map(|it| (pool, it)),
        );
    }
    for (pool, volume) in volumes {
        let key = (pool.name.clone(), volume.name.clone());
        let differs = |claim: &&Arc<PersistentVolumeClaim>| {
            claim.labels().get(names::POOL) == Some(&pool.name)
                && is_for(claim, &volume.name)
                && claim_size(claim).is_some_and(|size| !quantity::same(&size, &volume.size))
        };
        let Some(claim) = observed.claims.iter().find(differs) else {
            continue;
        };
        if let Some((refused_at, why)) = memory.refused_growth.get(&key)
            && is_recent(refused_at)
        {
            obstacles.insert(key, why.clone());
            continue;
        }
        // The claim also names the class if it got the default one.
        let Some(class) = claim
            .spec
            .as_ref()
            .and_then(|spec| spec.storage_class_name.clone())
        else {
            continue;
        };
        let cached = memory
            .expandable
            .get(&class)
            .filter(|(read_at, _)| is_recent(read_at));
        let can_grow = if let Some((_, can_grow)) = cached {
            *can_grow
        } else {
            match Api::<StorageClass>::all(context.client.clone())
                .get_opt(&class)
                .await
            {
                Ok(found) => {
                    let can_grow =
                        found.is_some_and(|class| class.allow_volume_expansion == Some(true));
                    memory.expandable.insert(class, (now, can_grow));
                    can_grow
                }
                // An operator with a Role for one namespace may not read storage classes. Then the API
                // server refuses the growth if it is not allowed.
                Err(why) => {
                    tracing::debug!(%why, class, "failed to read a storage class");
                    true
                }
            }
        };
        if !can_grow {
            let why = "their storage class does not allow it (allowVolumeExpansion)";
            obstacles.insert(key, why.to_owned());
        }
    }
    obstacles
}
