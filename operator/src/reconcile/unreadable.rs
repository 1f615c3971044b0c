//! Resources that this operator can't read, for example because a field has a value of a newer
//! version. They are reported in the log, in an event and in the status. Their clusters are left as
//! they are.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::controller::Action;
use kube::runtime::events::EventType;
use kube::{Resource, ResourceExt};
use serde_json::json;

use super::apply::renewal;
use super::common::context::Context;
use super::common::error::{ErrorContext, ReconcileError, is_conflict};
use super::common::events;
use super::common::memory::ClusterMemory;
use super::decide::desired::desired_cluster;
use super::observe::addresses::Addresses;
use super::observe::dereference::dereference;
use super::status::conditions::failed_conditions;
use super::validate::identity::{ClusterIdentity, present_cluster_id};
use crate::crd::{ChronikCluster, ChronikClusterStatus, ClusterObject, UnreadableCluster};
use crate::decode::decode;
use crate::lifecycle::Decision;
use crate::names;

const REASON: &str = "Unreadable";
/// The delay after a failure to write the status.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// How often the certificates are checked.
const RENEWAL_INTERVAL: Duration = Duration::from_hours(1);

pub(super) async fn report(
    object: &ClusterObject,
    cluster: &UnreadableCluster,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let (name, namespace) = (object.name_any(), object.namespace().unwrap_or_default());
    if cluster.metadata.deletion_timestamp.is_some() {
        context.forget(&namespace, &name);
        return Ok(Action::await_change());
    }
    let message = format!(
        "The operator can't read this resource: {}. It leaves the cluster as it is. Correct the resource, or upgrade the \
         operator.",
        cluster.error
    );
    let memory = context.memory(&namespace, &name);
    let mut memory = memory.lock().await;
    let reported = Some((object.uid().unwrap_or_default(), cluster.error.clone()));
    if memory.unreadable != reported {
        tracing::warn!(
            cluster = name,
            namespace,
            error = cluster.error,
            "can't read a ChronikCluster, leaving its cluster as it is"
        );
        let regarding = object.object_ref(&());
        events::publish(context, &regarding, EventType::Warning, REASON, &message).await;
        *memory = ClusterMemory {
            unreadable: reported,
            ..ClusterMemory::default()
        };
    }
    write_status(&name, &namespace, cluster, &message, context).await?;
    renew_certificates(cluster, context).await?;
    Ok(Action::requeue(RENEWAL_INTERVAL))
}

/// Renews the certificates, which needs nothing of the spec.
async fn renew_certificates(
    cluster: &UnreadableCluster,
    context: &Context,
) -> Result<(), ReconcileError> {
    context.stores.ready().await?;
    let spec = decode(&json!({ "pools": [] })).expect("a spec without pools");
    let cluster = ChronikCluster {
        metadata: cluster.metadata.clone(),
        spec,
        status: None,
    };
    let observed = dereference(context, Arc::new(cluster)).await?;
    let Some(cluster_id) = present_cluster_id(&observed) else {
        return Ok(());
    };
    let identity = ClusterIdentity {
        cluster_id,
        image: None,
        initial_voters: Vec::new(),
    };
    let desired = desired_cluster(context, &observed, &identity, &Decision::default());
    let (addresses, now) = (Addresses::new(), Timestamp::now());
    for problem in renewal::renew(context, &observed, &desired, &addresses, now).await? {
        tracing::warn!(
            cluster = observed.name,
            namespace = observed.namespace,
            problem = problem.message,
            "failed to renew the certificates"
        );
    }
    Ok(())
}

/// Logs that the status was not written, and retries it.
pub(super) fn error_policy(object: &ClusterObject, error: &ReconcileError) -> Action {
    let (name, namespace) = (object.name_any(), object.namespace().unwrap_or_default());
    tracing::warn!(cluster = name, namespace, why = %error, "failed to report an unreadable ChronikCluster, will retry");
    Action::requeue(RETRY_INTERVAL)
}

/// Writes only the conditions. The rest of the status is needed once the resource is readable
/// again.
async fn write_status(
    name: &str,
    namespace: &str,
    cluster: &UnreadableCluster,
    message: &str,
    context: &Context,
) -> Result<(), ReconcileError> {
    let conditions = conditions(cluster, message);
    let generation = cluster.metadata.generation;
    if conditions == cluster.conditions && generation == cluster.observed_generation {
        return Ok(());
    }
    let patch = json!({
        "metadata": { "resourceVersion": cluster.metadata.resource_version },
        "status": { "observedGeneration": generation, "conditions": conditions },
    });
    let api: Api<ClusterObject> = Api::namespaced(context.client.clone(), namespace);
    let params = PatchParams {
        field_manager: Some(names::MANAGER.to_owned()),
        ..PatchParams::default()
    };
    match api.patch_status(name, &params, &Patch::Merge(&patch)).await {
        // The watch delivers the new version of the resource.
        Err(why) if is_conflict(&why) => Ok(()),
        written => written
            .map(drop)
            .attempt(|| format!("write the status of {name}")),
    }
}

fn conditions(cluster: &UnreadableCluster, message: &str) -> Vec<Condition> {
    let before = ChronikClusterStatus {
        conditions: cluster.conditions.clone(),
        ..ChronikClusterStatus::default()
    };
    failed_conditions(&before, REASON, message, Timestamp::now())
}
