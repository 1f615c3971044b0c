//! Pauses the reconciliation of a cluster, so that a person can change its objects by hand.

use jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::controller::Action;
use serde_json::json;

use super::common::context::Context;
use super::common::error::{ErrorContext, ReconcileError, is_conflict};
use super::status::conditions::NewCondition;
use crate::crd::{ChronikCluster, ClusterObject, RECONCILING};
use crate::names::{self, PAUSE};

pub(super) fn is_paused(cluster: &ChronikCluster) -> bool {
    cluster.metadata.deletion_timestamp.is_none() && names::is_paused(cluster.annotations())
}

/// Reports the pause in the condition `Reconciling`. The rest of the status stays. It keeps the generation of
/// the spec that it describes, so tools see that a later change was not made.
pub(super) async fn report(
    cluster: &ChronikCluster,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let before = cluster.status.clone().unwrap_or_default();
    let message = format!("The operator changes nothing until the annotation {PAUSE} is removed.");
    let condition = NewCondition::new(RECONCILING, false, "Paused", message)
        .with_transition_time(&before, Timestamp::now());
    let mut conditions = before.conditions;
    if conditions.contains(&condition) {
        return Ok(Action::await_change());
    }
    conditions.retain(|it| it.type_ != RECONCILING);
    conditions.push(condition);
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    tracing::info!(cluster = name, namespace, "the reconciliation is paused");
    let patch = json!({
        "metadata": { "resourceVersion": cluster.metadata.resource_version },
        "status": { "conditions": conditions },
    });
    let api: Api<ClusterObject> = Api::namespaced(context.client.clone(), &namespace);
    let params = PatchParams {
        field_manager: Some(names::MANAGER.to_owned()),
        ..PatchParams::default()
    };
    match api
        .patch_status(&name, &params, &Patch::Merge(&patch))
        .await
    {
        // The watch delivers the new version of the resource.
        Err(why) if is_conflict(&why) => {}
        written => {
            written.attempt(|| format!("write the status of {name}"))?;
        }
    }
    Ok(Action::await_change())
}
