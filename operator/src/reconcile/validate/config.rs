//! Asks the running brokers about `spec.config`, before anything of the spec is applied. A misspelt name looks like
//! a setting that was removed, so even the parts of such a spec that the brokers accept can do harm.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;

use crate::admin::{AdminResponses, BrokerConnections};
use crate::build::{DesiredCluster, broker_container, config};
use crate::lifecycle::Problem;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::common::memory::{ClusterMemory, RefusedConfig, deadline};
use crate::reconcile::common::reasons::CONFIG_REFUSED;
use crate::reconcile::observe::dereference::ObservedObjects;

/// What the running brokers say about the settings in the spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// They have no objection, or don't run.
    Accepted,
    /// The dynamic settings can't be set now. They may be once the nodes have the rest of the spec, so the
    /// brokers decide when it is tried.
    Doubtful,
    /// They don't know whether the new image takes the settings, and none is changed until all nodes have it.
    Postponed,
    Refused(Problem),
}

pub(crate) async fn check(
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    responses: &AdminResponses,
    memory: &mut ClusterMemory,
) -> Result<Verdict, ReconcileError> {
    let verdict = find_verdict(observed, desired, responses, memory).await?;
    memory.refused_config = match &verdict {
        Verdict::Refused(problem) => Some(RefusedConfig {
            image: desired.image.clone(),
            settings: desired.spec.config.clone(),
            problem: problem.clone(),
        }),
        _ => None,
    };
    Ok(verdict)
}

async fn find_verdict(
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    responses: &AdminResponses,
    memory: &ClusterMemory,
) -> Result<Verdict, ReconcileError> {
    // Any broker will do, because all have the same version, or a refusal does not count.
    let (Some(connections), Some(node)) = (&memory.connections, responses.nodes.keys().next())
    else {
        let refusal = former_refusal(observed, desired, memory);
        return Ok(refusal.map_or(Verdict::Accepted, Verdict::Refused));
    };
    // Without an answer the file must not be written: a node that stops would not start again.
    let check_file = async |settings: &BTreeMap<String, String>| {
        let checked = connections.check_config_file(*node, config::file_with(settings));
        let failure = |status| ReconcileError::CheckConfig(Box::new(status));
        checked.await.map_err(failure)
    };
    let all = &desired.spec.config;
    let in_file = config::static_settings(all);
    let mut error = check_file(&in_file).await?;
    error = error.or_else(|| unknown_settings(&in_file, responses));
    if error.is_none() {
        if accepts_dynamic_settings(all, responses, connections).await? {
            return Ok(Verdict::Accepted);
        }
        // A file can have dynamic settings too. So they are judged together with the new static ones.
        error = check_file(all).await?;
    }
    let has_image = |pod: &Pod| {
        let container = pod.spec.as_ref().and_then(broker_container);
        container.and_then(|it| it.image.as_ref()) == Some(&desired.image)
    };
    Ok(match error {
        None => Verdict::Doubtful,
        Some(why) if observed.pods.iter().all(|pod| has_image(pod)) => Verdict::Refused(Problem {
            reason: CONFIG_REFUSED,
            message: format!(
                "The cluster is left as it is, because the brokers refuse spec.config: {why}"
            ),
        }),
        Some(_) => Verdict::Postponed,
    })
}

/// Only values that differ from the present ones cause a request.
async fn accepts_dynamic_settings(
    spec: &BTreeMap<String, String>,
    responses: &AdminResponses,
    connections: &BrokerConnections,
) -> Result<bool, ReconcileError> {
    let Some(current) = &responses.settings else {
        return Ok(true);
    };
    let values = config::changed_dynamic_settings(spec, current);
    if values.is_empty() {
        return Ok(true);
    }
    let accepted = connections.accepts_settings(values).await;
    accepted.map_err(|status| ReconcileError::CheckConfig(Box::new(status)))
}

/// A refusal of these settings counts while no broker answers. They read the configuration file when they start.
/// The status has it for an operator that was restarted, and the memory for a spec in which other fields have changed.
fn former_refusal(
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    memory: &ClusterMemory,
) -> Option<Problem> {
    if let Some(refused) = &memory.refused_config
        && refused.image == desired.image
        && refused.settings == desired.spec.config
    {
        return Some(refused.problem.clone());
    }
    let reported = deadline::reported(&observed.cluster, CONFIG_REFUSED)?;
    Some(Problem {
        reason: CONFIG_REFUSED,
        message: reported.message.clone(),
    })
}

/// Static settings that the brokers don't know. Those that can check a whole configuration file have said so
/// already.
fn unknown_settings(
    settings: &BTreeMap<String, String>,
    responses: &AdminResponses,
) -> Option<String> {
    let known = responses.settings.as_ref()?;
    // Chronik's own settings have no dots or this prefix. The brokers list only Kafka's settings.
    let is_kafka = |name: &&String| name.contains('.') && !name.starts_with("chronik.");
    let unknown: Vec<&str> = settings
        .keys()
        .filter(is_kafka)
        .filter(|name| !known.iter().any(|it| it.name == **name))
        .map(String::as_str)
        .collect();
    (!unknown.is_empty()).then(|| format!("they know no setting {}", unknown.join(", ")))
}
