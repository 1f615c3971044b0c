//! Deletes objects that the cluster owns and no longer needs. StatefulSets and volumes are never
//! deleted here.

use kube::api::{Api, DeleteParams, DynamicObject, Preconditions};

use super::objects::refused_object;
use crate::build::{Kind, Object};
use crate::lifecycle::Problem;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, is_conflict};
use crate::reconcile::observe::dereference::{ObservedObjects, is_owned};

/// Returns a problem for each object whose deletion the API server refuses.
pub(crate) async fn delete_orphans(
    context: &Context,
    observed: &ObservedObjects,
    desired: &[Object],
) -> Result<Vec<Problem>, ReconcileError> {
    let mut problems = Vec::new();
    for ((kind, name), live) in &observed.objects {
        let is_desired = desired
            .iter()
            .any(|object| object.kind == *kind && object.name == *name);
        // An object without an owner may be a copy that somebody has made.
        let is_own = is_owned(live.as_ref(), &observed.uid);
        let is_kept = *kind == Kind::StatefulSet || is_desired || !is_own;
        if is_kept || live.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let resource = observed.resource(*kind).expect("the object was read");
        let api: Api<DynamicObject> =
            Api::namespaced_with(context.client.clone(), &observed.namespace, &resource);
        let preconditions = Preconditions {
            uid: live.metadata.uid.clone(),
            resource_version: None,
        };
        tracing::info!(
            cluster = observed.name,
            object = format!("{} {name}", kind.as_str()),
            "deleting an object that is no longer needed"
        );
        match api
            .delete(name, &DeleteParams::default().preconditions(preconditions))
            .await
        {
            Err(why) if is_conflict(&why) => {}
            outcome => {
                let outcome = outcome.attempt(|| format!("delete {} {name}", kind.as_str()));
                if let Err(error) = outcome {
                    problems.push(refused_object(error)?);
                }
            }
        }
    }
    Ok(problems)
}
