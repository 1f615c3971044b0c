//! Writes the metadata of volume claims: labels, annotations, and the owner that the deletion policy
//! asks for.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::{Api, Patch, PatchParams};
use serde_json::{Map, Value, json};

use crate::build::DesiredCluster;
use crate::crd::DeletionPolicy;
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::patch::{self, PatchFailures};
use crate::reconcile::decide::settings;
use crate::reconcile::observe::claims::{VOTERS, is_of};
use crate::reconcile::observe::dereference::{ObservedObjects, is_owned};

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
pub(crate) async fn label(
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

/// Records on all claims of the cluster which settings the operator has set or is about to set, which
/// nodes vote, and whether nodes use their additional volumes.
///
/// This must happen before the settings are set, and before the ConfigMap is applied, which deletes
/// the record of earlier versions.
pub(crate) async fn record_notes(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
) -> Option<Problem> {
    let settings = settings::annotation(&desired.owned_settings);
    let status = observed.cluster.status.as_ref();
    let voters = status.and_then(|status| status.metadata.as_ref());
    let voters = voters.map_or_else(String::new, |metadata| list(&metadata.voters));
    let mut pools = desired.pools.iter();
    let uses_log_dirs =
        desired.allows_log_dirs && pools.any(|it| !it.pool.storage.additional_volumes.is_empty());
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
        if uses_log_dirs && recorded(names::LOG_DIRS).is_empty() {
            changes.insert(names::LOG_DIRS.to_owned(), json!("true"));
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

/// Makes the cluster the owner of its claims if the deletion policy is `Delete`, so that Kubernetes
/// deletes them together with the cluster. Otherwise it removes the owner reference.
pub(crate) async fn apply_deletion_policy(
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
