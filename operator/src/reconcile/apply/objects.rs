//! Writes objects that differ from what they should be, by server-side apply with the operator's
//! own field manager. Objects that the cluster does not own are never changed.

use kube::ResourceExt;
use kube::api::{Api, DynamicObject, Patch, PatchParams};

use super::compare::covers;
use crate::build::{Kind, Object};
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, is_refusal};
use crate::reconcile::common::reasons::{FOREIGN_OBJECT, OBJECT_REFUSED};
use crate::reconcile::observe::dereference::{ObservedObjects, belongs_to};

/// Applies the objects that differ, in their order. Returns the problems that only a person can solve.
///
/// A refused object ends this, because the later objects need the earlier ones: a pod must not start
/// from a new template with a former ConfigMap.
pub(crate) async fn apply_all(
    context: &Context,
    observed: &ObservedObjects,
    objects: impl IntoIterator<Item = &Object>,
) -> Result<Vec<Problem>, ReconcileError> {
    let mut problems = Vec::new();
    for object in objects {
        match apply(context, observed, object).await {
            Ok(problem) => problems.extend(problem),
            Err(error) => {
                problems.push(refused_object(error)?);
                break;
            }
        }
    }
    Ok(problems)
}

/// Applies an object if it differs. Returns a problem if an object of somebody else has its name.
async fn apply(
    context: &Context,
    observed: &ObservedObjects,
    object: &Object,
) -> Result<Option<Problem>, ReconcileError> {
    let Object { kind, name, value } = object;
    let cached = observed.objects.get(&(*kind, name.clone()));
    if let Some(live) = cached {
        // An object that is being deleted is created again once it is gone.
        if live.metadata.deletion_timestamp.is_some() || is_up_to_date(live, object)? {
            return Ok(None);
        }
    }
    // The cluster runs without routes that Kubernetes can't have. That has a problem of its own.
    let Some(resource) = observed.resource(*kind) else {
        return Ok(None);
    };
    let api: Api<DynamicObject> =
        Api::namespaced_with(context.client.clone(), &observed.namespace, &resource);
    let description = || format!("{} {name}", kind.as_str());
    let live = match cached {
        Some(live) => Some(live.as_ref().clone()),
        None => api
            .get_opt(name)
            .await
            .attempt(|| format!("look for {}", description()))?,
    };
    let mut desired = value.clone();
    desired["apiVersion"] = resource.api_version.into();
    if let Some(live) = live {
        if !belongs_to(&live, &observed.name, &observed.uid) {
            return Ok(Some(foreign_object(&description())));
        }
        if *kind == Kind::StatefulSet
            && cached.is_none()
            && live.labels().contains_key(names::INSTANCE)
        {
            return Err(ReconcileError::Outdated(description()));
        }
        // The write must fail if the object has changed since it was read. A Secret may contain other private
        // keys now, and the size and annotations of a StatefulSet follow from those that were read.
        if matches!(kind, Kind::Secret | Kind::StatefulSet) {
            desired["metadata"]["resourceVersion"] =
                serde_json::json!(live.metadata.resource_version);
        }
    }
    tracing::info!(
        cluster = observed.name,
        namespace = observed.namespace,
        object = description(),
        "applying an object"
    );
    let params = PatchParams::apply(names::MANAGER).force();
    api.patch(name, &params, &Patch::Apply(&desired))
        .await
        .attempt(|| format!("apply {}", description()))?;
    context.metrics.record_apply(kind.as_str());
    Ok(None)
}

fn is_up_to_date(live: &DynamicObject, object: &Object) -> Result<bool, ReconcileError> {
    let applied = &object.value["metadata"]["annotations"][names::APPLIED_HASH];
    if live
        .annotations()
        .get(names::APPLIED_HASH)
        .map(String::as_str)
        != applied.as_str()
    {
        return Ok(false);
    }
    let unreadable = |source| ReconcileError::Unreadable {
        object: object.name.clone(),
        source,
    };
    let mut live = serde_json::to_value(live).map_err(unreadable)?;
    // Objects from a list response lack these two fields. They are right, because each kind has its
    // own cache.
    for key in ["apiVersion", "kind"] {
        live[key] = object.value[key].clone();
    }
    Ok(covers(&live, &object.value))
}

/// The problem that the API server refuses a request, or the error if it failed for another reason.
pub(crate) fn refused_object(error: ReconcileError) -> Result<Problem, ReconcileError> {
    refusal(&error).ok_or(error)
}

/// The problem that the API server refuses a request. `None` if the request failed for another reason.
pub(crate) fn refusal(error: &ReconcileError) -> Option<Problem> {
    match error {
        ReconcileError::Kubernetes { source, .. } if is_refusal(source) => Some(Problem {
            reason: OBJECT_REFUSED,
            message: format!(
                "The API server refuses a request of the operator: {error}. Correct the spec or allow the request. Until then the \
                 operator stops and moves no node."
            ),
        }),
        _ => None,
    }
}

fn foreign_object(description: &str) -> Problem {
    Problem {
        reason: FOREIGN_OBJECT,
        message: format!(
            "{description} exists and does not belong to this cluster. The operator does not change it. Delete it, or give \
             the cluster another name."
        ),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_was_listed_without_its_kind_is_not_written_again() {
        let metadata = json!({ "name": "c", "annotations": { names::APPLIED_HASH: "1" } });
        let value = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "a": "1" } });
        let object = Object {
            kind: Kind::ConfigMap,
            name: "c".to_owned(),
            value,
        };
        let listed = |a: &str| {
            let item = json!({ "metadata": metadata, "data": { "a": a } });
            serde_json::from_value::<DynamicObject>(item).expect("an object")
        };
        assert!(is_up_to_date(&listed("1"), &object).expect("readable"));
        assert!(!is_up_to_date(&listed("2"), &object).expect("readable"));
    }
}
