//! Volume claims: their labels and annotations, the deletion policy, and whether they can grow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use serde_json::{Map, Value, json};

use super::context::{ClusterMemory, Context};
use super::dereference::{ObservedObjects, claim_size, is_owned};
use super::patch::PatchFailures;
use super::{patch, settings};
use crate::build::DesiredCluster;
use crate::crd::DeletionPolicy;
use crate::lifecycle::Problem;
use crate::{names, quantity};

/// The field manager of the claims' owner references.
const OWNER_MANAGER: &str = "chronik-operator-retention";
/// The name of the objects in problem messages.
const KIND: &str = "volume claims";

/// The delay after a failure to label claims.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// Labels all volume claims, including those of deleted clusters. Ends after success, or when the
/// operator shuts down.
pub async fn label_all(context: Arc<Context>) {
    while context.stores.ready().await.is_ok() {
        let Some(problem) = label(&context, &context.stores.claims.state()).await else {
            return;
        };
        tracing::warn!("{}", problem.message);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Adds the cluster's label and the annotations for Argo CD to claims that lack them.
pub(super) async fn label(
    context: &Context,
    claims: &[Arc<PersistentVolumeClaim>],
) -> Option<Problem> {
    let missing_metadata = |claim: &PersistentVolumeClaim| {
        let (mut labels, mut annotations) = (Map::new(), Map::new());
        if let Some(cluster) = names::cluster_of(claim.labels())
            && !claim.labels().contains_key(names::CLUSTER)
        {
            labels.insert(names::CLUSTER.to_owned(), json!(cluster));
        }
        // An annotation with another value is a person's choice.
        for (option, value) in names::ARGO_CD {
            if !claim.annotations().contains_key(option) {
                annotations.insert(option.to_owned(), json!(value));
            }
        }
        let complete = labels.is_empty() && annotations.is_empty();
        (!complete).then(|| json!({ "labels": labels, "annotations": annotations }))
    };
    update(context, claims, missing_metadata).await
}

/// Annotation of a volume claim: the voters of the Raft group. A cluster can only be restored from the volumes
/// of most of them.
const VOTERS: &str = "chronik.io/voters";

/// Records on all claims of the cluster which settings the operator has set or is about to set, and which
/// nodes vote.
///
/// This must happen before the settings are set, and before the ConfigMap is applied, which deletes
/// the record of earlier versions.
pub(super) async fn record_notes(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
) -> Option<Problem> {
    let settings = settings::annotation(&desired.owned_settings);
    let status = observed.cluster.status.as_ref();
    let voters = status.and_then(|status| status.metadata.as_ref());
    let voters = voters.map_or_else(String::new, |metadata| list(&metadata.voters));
    let outdated = |claim: &PersistentVolumeClaim| {
        let recorded = |name: &str| claim.annotations().get(name).map_or("", String::as_str);
        let mut changes = Map::new();
        if recorded(names::OWNED_SETTINGS) != settings {
            // A merge patch deletes the annotation if its value is null.
            let value = (!settings.is_empty()).then_some(&settings);
            changes.insert(names::OWNED_SETTINGS.to_owned(), json!(value));
        }
        if recorded(VOTERS) != voters && !voters.is_empty() {
            changes.insert(VOTERS.to_owned(), json!(voters));
        }
        (!changes.is_empty() && is_of(claim, &desired.cluster_id))
            .then(|| json!({ "annotations": changes }))
    };
    update(context, &observed.claims, outdated).await
}

fn list(nodes: &[i32]) -> String {
    let ids: Vec<String> = nodes.iter().map(i32::to_string).collect();
    ids.join(",")
}

/// The voters that are recorded on a claim.
pub(super) fn recorded_voters(claim: &PersistentVolumeClaim) -> Option<Vec<i32>> {
    let voters = claim.annotations().get(VOTERS)?;
    voters.split(',').map(|id| id.parse().ok()).collect()
}

/// Changes the metadata of claims. `change` returns the fields to merge into a claim's metadata, if
/// any.
async fn update(
    context: &Context,
    claims: &[Arc<PersistentVolumeClaim>],
    change: impl Fn(&PersistentVolumeClaim) -> Option<Value>,
) -> Option<Problem> {
    let mut failures = PatchFailures::default();
    for claim in claims {
        let Some(metadata) = change(claim).filter(|_| claim.metadata.deletion_timestamp.is_none())
        else {
            continue;
        };
        let (name, namespace) = (claim.name_any(), claim.namespace().unwrap_or_default());
        let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &namespace);
        let fields = json!({ "metadata": metadata });
        let changed = patch::merge(&api, &name, claim.uid().as_deref(), fields).await;
        failures.record(&name, changed);
    }
    failures.into_problem(KIND)
}

/// Whether a claim holds data of the cluster with this id.
pub(super) fn is_of(claim: &PersistentVolumeClaim, cluster_id: &str) -> bool {
    let id = claim.annotations().get(names::CLUSTER_ID);
    id.map(String::as_str) == Some(cluster_id)
}

/// The claims with the data of a cluster, as the owners of an object that must last as long as that data.
pub(super) fn as_owners(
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

/// Makes the cluster the owner of its claims if the deletion policy is `Delete`, so that Kubernetes
/// deletes them together with the cluster. Otherwise it removes the owner reference.
pub(super) async fn apply_deletion_policy(
    context: &Context,
    observed: &ObservedObjects,
    cluster_id: &str,
) -> Option<Problem> {
    let mut failures = PatchFailures::default();
    let api: Api<PersistentVolumeClaim> =
        Api::namespaced(context.client.clone(), &observed.namespace);
    let should_own = observed.cluster.spec.deletion_policy == DeletionPolicy::Delete;
    for claim in &observed.claims {
        if !is_of(claim, cluster_id)
            || claim.metadata.deletion_timestamp.is_some()
            || is_owned(claim.as_ref(), &observed.uid) == should_own
        {
            continue;
        }
        let name = claim.name_any();
        let owners = if should_own {
            json!([{
                "apiVersion": "chronik.io/v1alpha1", "kind": "ChronikCluster",
                "name": observed.name, "uid": observed.uid,
            }])
        } else {
            json!([])
        };
        let desired = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": { "name": name, "uid": claim.uid(), "ownerReferences": owners },
        });
        let params = PatchParams::apply(OWNER_MANAGER).force();
        let changed = api.patch(&name, &params, &Patch::Apply(&desired)).await;
        failures.record(&name, changed);
    }
    failures.into_problem(KIND)
}

/// How long it is remembered whether volumes can grow.
const CACHE_TTL: SignedDuration = SignedDuration::from_mins(5);

/// Why the volumes of pools can't grow, by pool. Pools whose volumes have the desired size are left out.
pub(super) async fn growth_obstacles(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> BTreeMap<String, String> {
    let mut obstacles = BTreeMap::new();
    let is_recent = |read_at: &Timestamp| now.duration_since(*read_at) < CACHE_TTL;
    for pool in &observed.cluster.spec.pools {
        let differs = |claim: &&Arc<PersistentVolumeClaim>| {
            claim.labels().get(names::POOL) == Some(&pool.name)
                && claim_size(claim).is_some_and(|size| !quantity::same(&size, &pool.storage.size))
        };
        let Some(claim) = observed.claims.iter().find(differs) else {
            continue;
        };
        if let Some((refused_at, why)) = memory.refused_growth.get(&pool.name)
            && is_recent(refused_at)
        {
            obstacles.insert(pool.name.clone(), why.clone());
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
            obstacles.insert(pool.name.clone(), why.to_owned());
        }
    }
    obstacles
}
