//! What people are told about users and topics besides their status: events, and the words for conflicts.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Resource;
use kube::runtime::events::EventType;

use super::Entity;
use super::brokers::Brokers;
use super::cache::StoredResource;
use super::outcome::{Drift, Outcome};
use crate::reconcile::common::context::Context;
use crate::reconcile::common::events;
use crate::text::count;

/// Publishes a warning about a resource.
pub(super) async fn warn<E: Entity>(
    context: &Context,
    stored: &StoredResource<E>,
    reason: &str,
    note: &str,
) {
    let regarding = ObjectReference {
        api_version: Some(E::api_version(&()).into_owned()),
        kind: Some(E::kind(&()).into_owned()),
        name: Some(stored.name.clone()),
        namespace: stored.metadata.namespace.clone(),
        uid: stored.metadata.uid.clone(),
        ..ObjectReference::default()
    };
    events::publish(context, &regarding, EventType::Warning, reason, note).await;
}

/// Reports what other tools had done to an entity.
pub(super) async fn report_drift<E: Entity>(
    context: &Context,
    stored: &StoredResource<E>,
    drift: Drift,
) {
    let (reason, note) = match drift.loss {
        Some(loss) => loss,
        None if stored.is_applied() && !drift.changed.is_empty() => {
            let note = format!(
                "The {} differed from this resource, and the operator has set back {}. Make changes in the resource, not with \
                 other tools.",
                E::NOUN,
                drift.changed.join(" and ")
            );
            ("DriftCorrected", note)
        }
        None => return,
    };
    let cluster = &stored.cluster;
    tracing::warn!(
        cluster = cluster.name,
        namespace = cluster.namespace,
        resource = stored.name,
        reason,
        note,
        "a resource was applied again"
    );
    warn(context, stored, reason, &note).await;
}

/// Reports that a resource manages the entity of the resource `former` from now on.
pub(super) async fn report_takeover<E: Entity>(
    context: &Context,
    stored: &StoredResource<E>,
    former: &str,
) {
    let (kind, noun) = (E::kind(&()), E::NOUN);
    let note = format!(
        "This resource takes the {noun} over from the {kind} {former}: {}.",
        E::TAKEOVER
    );
    warn(context, stored, "TakenOver", &note).await;
}

/// Reports the entities that give access and have no resource, when a cluster gets its ledger. They are not
/// removed, because they may have been made with other tools.
pub(super) async fn report_unmanaged<E: Entity>(brokers: &Brokers<'_>, names: &BTreeSet<String>) {
    if names.is_empty() {
        return;
    }
    let quoted: Vec<String> = names.iter().map(|it| format!("{it:?}")).collect();
    let note = format!(
        "The cluster has {} with a password or ACLs and without a {}: {}. They keep their access. If the cluster was \
         restored, apply their resources, or remove them with `chronik user delete` and `chronik acl`.",
        count(names.len(), E::NOUN),
        E::kind(&()),
        quoted.join(", ")
    );
    let (regarding, warning) = (brokers.cluster.object_ref(&()), EventType::Warning);
    events::publish(
        brokers.context,
        &regarding,
        warning,
        "UnmanagedUsers",
        &note,
    )
    .await;
}

/// The outcome of the resource `name`, whose entity the resource `manager` manages.
pub(super) fn conflict<E: Entity>(name: &str, manager: &str) -> Outcome {
    let (kind, noun) = (E::kind(&()), E::NOUN);
    Outcome::failed(
        "Conflict",
        format!(
            "The {kind} {manager} manages this {noun} already. Delete {name} to keep the {noun} as it is. If you delete \
             {manager}, {name} takes over at once: {}.",
            E::TAKEOVER
        ),
    )
}
