//! Pods without the variables that a cloud's webhook adds for the object store.
//!
//! The webhook acts only when a pod is created, and may overlook a ServiceAccount or an association that is
//! new. The broker then exits at each start, and only another pod helps. The cause may also last, so the
//! delay before the next pod doubles.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ContainerState, Pod};
use kube::ResourceExt;

use crate::build::broker_container;
use crate::lifecycle::{ClusterState, Problem};
use crate::names;
use crate::reconcile::common::memory::{ClusterMemory, MissingIdentity};
use crate::reconcile::common::reasons::CLOUD_IDENTITY_MISSING;
use crate::reconcile::observe::dereference::ObservedObjects;

/// The age at which the first such pod of a node is replaced, and the limit for later ones.
const FIRST_DELAY: SignedDuration = SignedDuration::from_secs(10);
const MAX_DELAY: SignedDuration = SignedDuration::from_mins(5);

struct Webhook {
    /// Those that the broker does not start without.
    variables: &'static [&'static str],
    /// What the pods' ServiceAccount needs.
    requirement: &'static str,
}

const EKS_ROLE: Webhook = Webhook {
    variables: &["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"],
    requirement: "the annotation eks.amazonaws.com/role-arn, from spec.inheritedMetadata.annotations",
};
const EKS_POD_IDENTITY: Webhook = Webhook {
    variables: &[
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    ],
    requirement: "an association of EKS Pod Identity",
};
const AZURE: Webhook = Webhook {
    variables: &[
        "AZURE_CLIENT_ID",
        "AZURE_TENANT_ID",
        "AZURE_FEDERATED_TOKEN_FILE",
    ],
    requirement: "the annotation azure.workload.identity/client-id, from spec.inheritedMetadata.annotations",
};

/// The variables that a pod lacks for its own settings, and what its ServiceAccount needs to get them. `None`
/// if it lacks none.
pub(super) fn missing_variables(pod: &Pod) -> Option<(Vec<&'static str>, &'static str)> {
    let broker = broker_container(pod.spec.as_ref()?)?;
    // Any variable may come from there.
    if broker.env_from.as_ref().is_some_and(|it| !it.is_empty()) {
        return None;
    }
    let variable = |name: &str| broker.env.iter().flatten().rfind(|it| it.name == name);
    let value = |name: &str| variable(name)?.value.as_deref();
    let webhook = match value("CHRONIK_REMOTE_CREDENTIALS")? {
        "web-identity" if value("CHRONIK_REMOTE_URL")?.starts_with("az:") => AZURE,
        "web-identity" => EKS_ROLE,
        "pod-identity" => EKS_POD_IDENTITY,
        _ => return None,
    };
    // Without an annotation, Azure's webhook adds an empty variable.
    let is_set = |name: &str| {
        value(name).is_some_and(|it| !it.trim().is_empty())
            || variable(name).is_some_and(|it| it.value_from.is_some())
    };
    let mut missing = webhook.variables.to_vec();
    missing.retain(|name| !is_set(name));
    (!missing.is_empty()).then_some((missing, webhook.requirement))
}

/// Whether the broker has exited at least once.
fn has_exited(pod: &Pod) -> bool {
    let statuses = pod.status.iter().flat_map(|it| &it.container_statuses);
    let mut brokers = (statuses.flatten()).filter(|it| it.name == names::BROKER_CONTAINER);
    let has_ended = |state: &ContainerState| state.terminated.is_some();
    brokers.any(|it| it.state.iter().chain(&it.last_state).any(has_ended))
}

fn delay(earlier_pods: u32) -> SignedDuration {
    (FIRST_DELAY * (1_i32 << earlier_pods.min(8))).min(MAX_DELAY)
}

/// Makes the stopped pods outdated that lack their variables and are old enough. Returns the problem, which
/// lasts until their nodes have pods with the variables, or the spec changes their template.
pub(crate) fn mark_outdated(
    observed: &ObservedObjects,
    state: &mut ClusterState,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> Option<Problem> {
    let known = &mut memory.missing_identities;
    known.retain(|id, _| !state.suspended && state.is_desired(*id));
    let outdated = state.outdated();
    for (id, node) in &mut state.nodes {
        let Some(pod) = node.pod.as_mut().filter(|pod| !pod.terminating) else {
            continue;
        };
        let mut objects = observed.pods.iter();
        let Some(object) = objects.find(|it| it.name_any() == pod.name) else {
            continue;
        };
        let missing = missing_variables(object).filter(|_| !pod.ready && !outdated.contains(id));
        let Some((variables, requirement)) = missing else {
            known.remove(id);
            continue;
        };
        if !has_exited(object) {
            continue;
        }
        let earlier_pods = known.get(id).map_or(0, |it| {
            it.earlier_pods.saturating_add(u32::from(it.uid != pod.uid))
        });
        let account = object
            .spec
            .as_ref()
            .and_then(|it| it.service_account_name.as_deref());
        let missing = MissingIdentity {
            pod: pod.name.clone(),
            uid: pod.uid.clone(),
            earlier_pods,
            explanation: format!(
                "lacks {}, which the cloud's webhook adds to new pods. Check that the webhook runs, and that the \
                 ServiceAccount {} has {requirement}",
                variables.join(" and "),
                account.unwrap_or_default()
            ),
        };
        known.insert(*id, missing);
        // The problem below is the more exact one.
        pod.start_error = None;
        let created = object.creation_timestamp();
        let is_due = created.is_some_and(|it| now.duration_since(it.0) >= delay(earlier_pods));
        if is_due && !pod.running {
            // This is the hash of no template.
            pod.template_hash = None;
        }
    }
    problem(known)
}

fn problem(known: &BTreeMap<i32, MissingIdentity>) -> Option<Problem> {
    let first = known.values().next()?;
    let others = match known.len() - 1 {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    Some(Problem {
        reason: CLOUD_IDENTITY_MISSING,
        message: format!(
            "Pod {}{others} {}. The operator replaces such a pod, after a delay that grows to five minutes.",
            first.pod, first.explanation
        ),
    })
}
