//! Whether a cluster can be changed, what became of a resource, and its status: pure.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::Resource;
use serde_json::{Value, json};

use crate::build::SECURITY_VERSION;
use crate::crd::{ChronikCluster, ClusterObject, READY};
use crate::mirror::MIRROR_VERSION;
use crate::reconcile::common::error::{ReconcileError, is_refusal};
use crate::reconcile::pause::is_paused;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::reconcile) enum Readiness {
    Ready,
    /// Ready, but a person has to act to keep it ready.
    AtRisk,
    /// The obstacle says nothing about the entity. A resource that is ready stays ready until its spec
    /// changes.
    Waiting,
    /// A person has to act.
    Failed,
}

/// What was different in the brokers when a resource was applied.
#[derive(Debug, Default)]
pub(in crate::reconcile) struct Drift {
    /// What was changed, such as "the ACLs". Unless the resource is new or has changed, another tool had
    /// changed it before.
    pub(super) changed: Vec<&'static str>,
    /// The reason and the note of a warning that data is lost.
    pub(super) loss: Option<(&'static str, String)>,
}

/// What became of a resource.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::reconcile) struct Outcome {
    pub(super) readiness: Readiness,
    /// The reason and the message of the condition `Ready`.
    pub(super) reason: &'static str,
    pub(super) message: String,
    /// Other fields of the status. `null` removes one, and those that are absent stay.
    pub(super) fields: Value,
    /// Whether a failure is checked only as often as a ready resource.
    pub(super) is_lasting: bool,
}

impl Outcome {
    fn new(readiness: Readiness, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            readiness,
            reason,
            message: message.into(),
            fields: json!({}),
            is_lasting: false,
        }
    }

    pub(super) fn ready(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Readiness::Ready, reason, message)
    }

    pub(super) fn at_risk(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Readiness::AtRisk, reason, message)
    }

    pub(super) fn waiting(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Readiness::Waiting, reason, message)
    }

    pub(super) fn failed(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Readiness::Failed, reason, message)
    }

    pub(super) fn with_fields(self, fields: Value) -> Self {
        Self { fields, ..self }
    }

    pub(super) fn lasting(self) -> Self {
        Self {
            is_lasting: true,
            ..self
        }
    }

    /// The merge patch that gives a status this outcome. `None` if the status needs no change.
    pub(super) fn status_patch(
        &self,
        before: &Value,
        generation: Option<i64>,
        now: Timestamp,
    ) -> Option<Value> {
        let conditions: Vec<Condition> =
            serde_json::from_value(before["conditions"].clone()).unwrap_or_default();
        let former = conditions.iter().find(|it| it.type_ == READY);
        let is_current = before["observedGeneration"].as_i64() == generation;
        let was_ready = former.is_some_and(|it| it.status == "True");
        if self.readiness == Readiness::Waiting && is_current && was_ready {
            return None;
        }
        let is_ready = matches!(self.readiness, Readiness::Ready | Readiness::AtRisk);
        let status = if is_ready { "True" } else { "False" };
        let unchanged = former.filter(|it| it.status == status);
        let condition = Condition {
            last_transition_time: unchanged.map_or(Time(now), |it| it.last_transition_time.clone()),
            message: self.message.clone(),
            observed_generation: None,
            reason: self.reason.to_owned(),
            status: status.to_owned(),
            type_: READY.to_owned(),
        };
        let mut fields = self.fields.as_object().into_iter().flatten();
        let has_fields = fields.all(|(name, value)| before[name] == *value);
        if is_current && has_fields && former == Some(&condition) {
            return None;
        }
        let mut patch = self.fields.clone();
        patch["observedGeneration"] = json!(generation);
        patch["conditions"] = json!([condition]);
        Some(patch)
    }
}

impl From<ReconcileError> for Outcome {
    fn from(error: ReconcileError) -> Self {
        match &error {
            ReconcileError::Kubernetes { source, .. } if is_refusal(source) => Self::failed(
                "ObjectRefused",
                format!("The API server refuses a request of the operator: {error}."),
            ),
            ReconcileError::Kubernetes { .. } => Self::waiting(
                "RequestFailed",
                format!("A request to the API server failed, and is repeated: {error}."),
            ),
            _ => Self::failed(
                "ReconciliationFailed",
                format!("The operator can't continue, and tries again: {error}."),
            ),
        }
    }
}

/// A cluster whose users and topics may be changed now.
pub(super) struct AvailableCluster {
    pub(super) resource: Arc<ChronikCluster>,
    pub(super) cluster_id: String,
}

/// Returns the cluster if its users and topics may be changed now, or else why not.
pub(super) fn available(
    name: &str,
    cluster: Option<&ClusterObject>,
) -> Result<AvailableCluster, Outcome> {
    let waiting = |reason, what: &str| {
        Err(Outcome::waiting(
            reason,
            format!("The cluster {name} {what}."),
        ))
    };
    let cluster = match cluster.filter(|it| it.meta().deletion_timestamp.is_none()) {
        Some(ClusterObject::Readable(cluster)) => cluster,
        Some(ClusterObject::Unreadable(_)) => {
            return waiting(
                "ClusterNotReady",
                "has a resource that the operator can't read",
            );
        }
        None => {
            let message = format!("There is no ChronikCluster {name} in this namespace.");
            return Err(Outcome::failed("ClusterNotFound", message));
        }
    };
    if is_paused(cluster) {
        return waiting("ClusterPaused", "has its reconciliation paused");
    }
    if cluster.spec.suspend {
        return waiting("ClusterSuspended", "is suspended");
    }
    let status = cluster.status.as_ref();
    let metadata = status.and_then(|it| it.metadata.as_ref());
    let (Some(cluster_id), Some(metadata)) = (
        status.and_then(|it| it.cluster_id.clone()),
        metadata.filter(|it| it.leader.is_some()),
    ) else {
        return waiting("ClusterNotReady", "does not serve now; its status says why");
    };
    if metadata.cluster_version < SECURITY_VERSION {
        let what = format!(
            "has cluster version {}, and users and topics need version {SECURITY_VERSION}, mirrors {MIRROR_VERSION}. Set its \
             spec.image to a newer release: the operator raises the version when all nodes run it",
            metadata.cluster_version
        );
        return waiting("ClusterVersionTooLow", &what);
    }
    Ok(AvailableCluster {
        resource: cluster.clone(),
        cluster_id,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a time")
    }

    fn ready_status() -> Value {
        let ready = Outcome::ready("Ready", "").with_fields(json!({ "secret": "app" }));
        let status = ready.status_patch(&Value::Null, Some(1), at(1));
        status.expect("a first status")
    }

    #[test]
    fn a_status_is_written_only_if_it_differs() {
        let patch = |fields| {
            let outcome = Outcome::ready("Ready", "").with_fields(fields);
            outcome.status_patch(&ready_status(), Some(1), at(2))
        };
        assert_eq!(patch(json!({ "secret": "app", "other": null })), None);
        let removal = patch(json!({ "secret": null })).expect("a change");
        assert_eq!(removal.get("secret"), Some(&Value::Null));
        assert_eq!(removal["conditions"], ready_status()["conditions"]);
    }

    #[test]
    fn a_ready_resource_stays_ready_while_it_waits_unless_its_spec_has_changed() {
        let status = |outcome: Outcome, generation| {
            let patch = outcome.status_patch(&ready_status(), Some(generation), at(2))?;
            Some(patch["conditions"][0]["status"].clone())
        };
        assert_eq!(status(Outcome::waiting("A", ""), 1), None);
        assert_eq!(status(Outcome::waiting("A", ""), 2), Some(json!("False")));
        assert_eq!(status(Outcome::failed("A", ""), 1), Some(json!("False")));
    }
}
