//! Keeps the data of a volume when its claim is deleted, by setting the reclaim policy of the persistent volume to
//! `Retain`. The volume has a note of its former policy, and gets it back when its data is no longer needed.
//!
//! Volumes are not watched, because the cache would have those of all applications.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolume, PersistentVolumeClaim};
use kube::api::{Api, ListParams, Patch, PatchParams};
use kube::runtime::events::EventType;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::crd::DeletionPolicy;
use crate::lifecycle::{self, ClaimPhase, ClusterState};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, is_refusal};
use crate::reconcile::common::events;
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::observe::claims::{VOTERS, is_of, node_id_of_claim};
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::observe::pods::claim_phase;

const RETAIN: &str = "Retain";
/// How long a volume is taken to be as the operator has left it.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_mins(5);
/// The annotations that a cluster needs on its claims to start with their data.
const NOTES: [&str; 5] = [
    names::CLUSTER_ID,
    names::FIRST_NODE_ID,
    names::LOG_DIRS,
    names::OWNED_SETTINGS,
    VOTERS,
];

/// What happens to a volume's data when its claim is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retention {
    /// What the volume's own policy says.
    None,
    /// It stays until a person deletes it.
    Lasting,
    /// It stays until all replicas are in sync again.
    UntilCopied,
}

/// Gives the volumes of the cluster's claims the retention that the deletion policy asks for, and lets go of
/// replaced volumes. A failure holds up nothing else.
pub(crate) async fn update(
    context: &Context,
    observed: &ObservedObjects,
    state: &ClusterState,
    memory: &mut ClusterMemory,
    now: Timestamp,
) {
    let volumes = &mut memory.volumes;
    volumes
        .checked
        .retain(|_, (at, _)| now.duration_since(*at) < CHECK_INTERVAL);
    let mut errors = Vec::new();
    for claim in &observed.claims {
        let Some(retention) = desired_retention(observed, state, claim) else {
            continue;
        };
        let uid = claim.uid().unwrap_or_default();
        let notes = json!(metadata(claim, retention));
        if volumes.checked.get(&uid).is_some_and(|it| it.1 == notes) {
            continue;
        }
        let outcome = set(context, claim, retention).await;
        if outcome.as_ref().err().is_none_or(is_lasting) {
            volumes.checked.insert(uid, (now, notes));
        }
        // Without the permission the operator has retained nothing that it would have to let go of.
        errors.extend(
            outcome
                .err()
                .filter(|it| retention != Retention::None || !is_lasting(it)),
        );
    }
    if !volumes.are_replaced_released && lifecycle::has_all_copies(state) {
        let outcome = release_replaced(context, observed, &state.cluster_id).await;
        volumes.are_replaced_released = outcome.as_ref().map_or_else(is_lasting, |it| *it);
        errors.extend(outcome.err().filter(|it| !is_lasting(it)));
    }
    if let Some(error) = errors.iter().find(|it| is_lasting(it))
        && !std::mem::replace(&mut volumes.is_refusal_reported, true)
    {
        let note = format!(
            "The operator can't retain the cluster's persistent volumes, so their own reclaim policy applies if the \
             namespace is deleted: {error}"
        );
        let regarding = observed.cluster.object_ref(&());
        events::publish(
            context,
            &regarding,
            EventType::Warning,
            "VolumesNotRetained",
            &note,
        )
        .await;
    }
    if let Some(why) = errors.first() {
        let (cluster, namespace) = (&observed.name, &observed.namespace);
        tracing::warn!(cluster, namespace, %why, "failed to set the reclaim policy of a volume");
    }
}

/// Sets the retention of a volume whose claim the operator deletes next. Without the permission, the volume's own
/// policy applies.
pub(crate) async fn prepare_deletion(
    context: &Context,
    claim: &PersistentVolumeClaim,
    retention: Retention,
    memory: &mut ClusterMemory,
) -> Result<(), ReconcileError> {
    let volumes = &mut memory.volumes;
    // The deletion may fail, and the machine return.
    volumes.checked.remove(&claim.uid().unwrap_or_default());
    volumes.are_replaced_released &= retention != Retention::UntilCopied;
    match set(context, claim, retention).await {
        Err(why) if is_lasting(&why) => {
            tracing::warn!(claim = claim.name_any(), %why, "a volume keeps its reclaim policy");
            Ok(())
        }
        outcome => outcome,
    }
}

fn is_lasting(error: &ReconcileError) -> bool {
    matches!(error, ReconcileError::Kubernetes { source, .. } if is_refusal(source))
}

/// `None` if the volume stays as it is.
fn desired_retention(
    observed: &ObservedObjects,
    state: &ClusterState,
    claim: &PersistentVolumeClaim,
) -> Option<Retention> {
    let is_bound =
        claim_phase(claim) == ClaimPhase::Bound && claim.metadata.deletion_timestamp.is_none();
    if !is_bound || !is_of(claim, &state.cluster_id) {
        return None;
    }
    if state.deletion_policy == DeletionPolicy::Delete {
        return Some(Retention::None);
    }
    // A node that has left was drained, so deleting its claim should free its disk.
    let has_left = match node_id_of_claim(observed, claim) {
        Some(id) if !state.is_desired(id) => !state.metadata.as_ref()?.members.contains_key(&id),
        _ => false,
    };
    Some(if has_left {
        Retention::None
    } else {
        Retention::Lasting
    })
}

fn volume_name(claim: &PersistentVolumeClaim) -> Option<&String> {
    claim.spec.as_ref()?.volume_name.as_ref()
}

fn claim_ref(volume: &PersistentVolume) -> Option<&ObjectReference> {
    volume.spec.as_ref()?.claim_ref.as_ref()
}

/// The operator's labels and annotations on a volume, but for the former policy. Those without a value are removed.
#[derive(serde::Serialize)]
struct VolumeMetadata {
    labels: BTreeMap<&'static str, Option<String>>,
    annotations: BTreeMap<&'static str, Option<String>>,
}

fn metadata(claim: &PersistentVolumeClaim, retention: Retention) -> VolumeMetadata {
    let if_kept = |value: Option<String>| value.filter(|_| retention != Retention::None);
    let if_replaced = |value: Option<String>| value.filter(|_| retention == Retention::UntilCopied);
    let cluster = names::cluster_of(claim.labels()).map(str::to_owned);
    let cluster_id = claim.annotations().get(names::CLUSTER_ID).cloned();
    VolumeMetadata {
        labels: [
            (names::CLUSTER, if_kept(cluster)),
            (names::CLUSTER_NAMESPACE, if_kept(claim.namespace())),
            (names::REPLACED_IN, if_replaced(cluster_id)),
        ]
        .into(),
        annotations: [
            (
                names::CLAIM_MANIFEST,
                if_kept(Some(manifest(claim).to_string())),
            ),
            (names::REPLACED_CLAIM, if_replaced(claim.uid())),
        ]
        .into(),
    }
}

/// A claim for the same volume, with what the operator has to know about its data.
fn manifest(claim: &PersistentVolumeClaim) -> Value {
    let mut annotations = claim.annotations().clone();
    annotations.retain(|name, _| NOTES.contains(&name.as_str()));
    let mut spec = claim.spec.clone().unwrap_or_default();
    (spec.data_source, spec.data_source_ref) = (None, None);
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": claim.name_any(), "namespace": claim.namespace(),
            "labels": claim.labels(), "annotations": annotations,
        },
        "spec": spec,
    })
}

async fn set(
    context: &Context,
    claim: &PersistentVolumeClaim,
    retention: Retention,
) -> Result<(), ReconcileError> {
    let Some(name) = volume_name(claim) else {
        return Ok(());
    };
    let volume = Api::<PersistentVolume>::all(context.client.clone())
        .get_opt(name)
        .await;
    let volume = volume.attempt(|| format!("read the persistent volume {name}"))?;
    // A claim can name any volume, but only Kubernetes binds them.
    let is_bound =
        |volume: &PersistentVolume| claim_ref(volume).is_some_and(|it| it.uid == claim.uid());
    let Some(volume) = volume.filter(is_bound) else {
        return Ok(());
    };
    let Some(changes) = changes(&volume, metadata(claim, retention), retention) else {
        return Ok(());
    };
    // The cache may still have a claim that the operator has just deleted, whose volume must stay as it was left.
    let namespace = claim.namespace().unwrap_or_default();
    let claims = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &namespace);
    let present = claims.get_opt(&claim.name_any()).await;
    let present = present.attempt(|| format!("read the claim {}", claim.name_any()))?;
    if present.is_some_and(|it| it.uid() == claim.uid() && it.metadata.deletion_timestamp.is_none())
    {
        write(context, &volume, changes).await?;
    }
    Ok(())
}

/// The merge patch for a volume. `None` if it is as it should be.
fn changes(
    volume: &PersistentVolume,
    mut desired: VolumeMetadata,
    retention: Retention,
) -> Option<Value> {
    let present = volume
        .spec
        .as_ref()?
        .persistent_volume_reclaim_policy
        .as_deref();
    let present = present.unwrap_or(RETAIN);
    let noted = volume.annotations().get(names::FORMER_RECLAIM_POLICY);
    // A policy other than `Retain` is newer than the note.
    let own = noted
        .filter(|_| present == RETAIN)
        .map_or(present, String::as_str);
    let policy = if retention == Retention::None {
        own
    } else {
        RETAIN
    };
    let former = (policy != own).then(|| own.to_owned());
    desired
        .annotations
        .insert(names::FORMER_RECLAIM_POLICY, former);
    let has = |present: &BTreeMap<String, String>, desired: &BTreeMap<&str, Option<String>>| {
        desired
            .iter()
            .all(|(name, value)| present.get(*name) == value.as_ref())
    };
    let is_current = policy == present
        && has(volume.labels(), &desired.labels)
        && has(volume.annotations(), &desired.annotations);
    (!is_current).then(
        || json!({ "metadata": desired, "spec": { "persistentVolumeReclaimPolicy": policy } }),
    )
}

/// Fails if the volume has changed since it was read.
async fn write(
    context: &Context,
    volume: &PersistentVolume,
    mut changes: Value,
) -> Result<(), ReconcileError> {
    changes["metadata"]["resourceVersion"] = json!(volume.resource_version());
    let (api, name) = (
        Api::<PersistentVolume>::all(context.client.clone()),
        volume.name_any(),
    );
    let params = PatchParams {
        field_manager: Some(names::MANAGER.to_owned()),
        ..PatchParams::default()
    };
    let written = api.patch(&name, &params, &Patch::Merge(changes)).await;
    written
        .map(drop)
        .attempt(|| format!("change the persistent volume {name}"))
}

/// Gives the volumes that the cluster has replaced their own policy back. One that a person has given to another
/// claim stays. Returns `false` if one has to wait for the end of its claim.
async fn release_replaced(
    context: &Context,
    observed: &ObservedObjects,
    cluster_id: &str,
) -> Result<bool, ReconcileError> {
    let selector = ListParams::default().labels(&format!("{}={cluster_id}", names::REPLACED_IN));
    let volumes = Api::<PersistentVolume>::all(context.client.clone())
        .list(&selector)
        .await;
    let mut are_all_released = true;
    for volume in volumes.attempt(|| "list the replaced persistent volumes".to_owned())? {
        let replaced = volume.annotations().get(names::REPLACED_CLAIM);
        let is_as_left = claim_ref(&volume).is_some_and(|it| {
            it.namespace.as_ref() == Some(&observed.namespace) && it.uid.as_ref() == replaced
        });
        let no_notes = metadata(&PersistentVolumeClaim::default(), Retention::None);
        if observed
            .claims
            .iter()
            .any(|it| it.uid().as_ref() == replaced)
        {
            are_all_released = false;
        } else if is_as_left && let Some(changes) = changes(&volume, no_notes, Retention::None) {
            write(context, &volume, changes).await?;
        }
    }
    Ok(are_all_released)
}
