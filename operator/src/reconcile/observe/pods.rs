//! Translates pods and volume claims into the terms of the lifecycle.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use super::addresses::awaits_addresses;
use super::dereference::claim_size;
use super::racks::annotated_rack;
use super::volumes::{as_template, claim_templates};
use crate::lifecycle::{BrokerReport, ClaimPhase, ClaimState, Machine, PodState};
use crate::names;

fn is_true(annotations: &BTreeMap<String, String>, name: &str) -> bool {
    annotations.get(name).is_some_and(|value| value == "true")
}

/// `machine` is the pod's, if it was looked up.
pub(crate) fn pod_state(
    pod: &Pod,
    report: Option<BrokerReport>,
    machine: Option<Machine>,
) -> PodState {
    let terminating = pod.metadata.deletion_timestamp.is_some();
    // The pod's status is outdated then.
    let machine_lost = terminating && machine.as_ref().is_some_and(Machine::is_off);
    let status = pod.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref());
    let has_condition = |kind: &str, value: &str| {
        let conditions = status.and_then(|status| status.conditions.as_ref());
        conditions.is_some_and(|all| all.iter().any(|it| it.type_ == kind && it.status == value))
    };
    PodState {
        name: pod.name_any(),
        uid: pod.uid().unwrap_or_default(),
        resource_version: pod.resource_version().unwrap_or_default(),
        template_hash: pod.annotations().get(names::TEMPLATE_HASH).cloned(),
        running: is_running(pod) && !machine_lost,
        ready: has_condition("Ready", "True") && !machine_lost,
        ended: matches!(phase, Some("Failed" | "Succeeded")),
        volumes: pod_volumes(pod),
        in_sync: pod.labels().contains_key(names::IN_SYNC),
        terminating,
        unschedulable: has_condition("PodScheduled", "False"),
        machine_lost,
        machine,
        zone: annotated_rack(pod),
        replace_volume: is_true(pod.annotations(), names::REPLACE_VOLUME),
        accepts_data_loss: is_true(pod.annotations(), names::ACCEPT_DATA_LOSS),
        awaits_addresses: awaits_addresses(pod),
        start_error: start_error(pod),
        report,
    }
}

/// The names of a pod's volumes that come from claim templates.
pub(crate) fn pod_volumes(pod: &Pod) -> BTreeSet<String> {
    let volumes = pod.spec.iter().flat_map(|it| it.volumes.iter().flatten());
    let own = volumes.filter(|volume| {
        let source = volume.persistent_volume_claim.as_ref();
        source.is_some_and(|it| it.claim_name == names::claim(&volume.name, &pod.name_any()))
    });
    let additional = own.filter(|it| names::entry_of_volume(&it.name).is_some());
    let mut volumes: BTreeSet<String> = additional.map(|it| it.name.clone()).collect();
    volumes.insert(names::DATA_VOLUME.to_owned());
    volumes
}

/// Reasons of a waiting container that don't go away by themselves.
const START_ERRORS: [&str; 6] = [
    "CrashLoopBackOff",
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
];

/// Why a container of a pod can't start.
fn start_error(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let containers = status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .flatten();
    let mut waiting = containers.filter_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting
            .reason
            .as_deref()
            .filter(|reason| START_ERRORS.contains(reason))?;
        // The last message of the process is more useful than Kubernetes' message about its
        // back-off.
        let terminated = container
            .last_state
            .as_ref()
            .and_then(|state| state.terminated.as_ref());
        let message = terminated
            .and_then(|it| it.message.clone())
            .or_else(|| waiting.message.clone());
        let exit_code = terminated.map_or_default(|it| format!(" (exit code {})", it.exit_code));
        Some(format!(
            "{reason}{exit_code}: {}",
            message.unwrap_or_default().trim()
        ))
    });
    waiting.next()
}

/// Whether the broker's container is running.
pub(crate) fn is_running(pod: &Pod) -> bool {
    let statuses = pod
        .status
        .as_ref()
        .and_then(|status| status.container_statuses.as_ref());
    let broker = statuses.and_then(|all| {
        all.iter()
            .find(|container| container.name == names::BROKER_CONTAINER)
    });
    broker.is_some_and(|container| {
        container
            .state
            .as_ref()
            .is_some_and(|state| state.running.is_some())
    })
}

/// The phase of a claim. `Pending` means that it has never had a volume, and that there is no data to fill
/// one with.
pub(crate) fn claim_phase(claim: &PersistentVolumeClaim) -> ClaimPhase {
    let phase = claim.status.as_ref().and_then(|it| it.phase.as_deref());
    let has_data = claim.spec.as_ref().is_none_or(|spec| {
        spec.volume_name.is_some() || spec.data_source.is_some() || spec.data_source_ref.is_some()
    });
    match phase {
        Some("Pending") if !has_data => ClaimPhase::Pending,
        Some("Bound") => ClaimPhase::Bound,
        _ => ClaimPhase::Other,
    }
}

/// `stateful_set` is the present one of the claim's pool, and `machine` that of a local volume.
pub(crate) fn claim_state(
    claim: &PersistentVolumeClaim,
    stateful_set: Option<&StatefulSet>,
    machine: Option<Machine>,
    now: Timestamp,
) -> ClaimState {
    let capacity = claim
        .status
        .as_ref()
        .and_then(|status| status.capacity.as_ref()?.get("storage"));
    ClaimState {
        phase: claim_phase(claim),
        storage_class: claim
            .spec
            .as_ref()
            .and_then(|spec| spec.storage_class_name.clone()),
        outdated: stateful_set.is_some_and(|set| is_outdated(claim, set, now)),
        name: claim.name_any(),
        uid: claim.uid().unwrap_or_default(),
        resource_version: claim.resource_version().unwrap_or_default(),
        size: claim_size(claim).unwrap_or_default(),
        capacity: capacity.map(|size| size.0.clone()),
        terminating: claim.metadata.deletion_timestamp.is_some(),
        replace_volume: is_true(claim.annotations(), names::REPLACE_VOLUME),
        accepts_data_loss: is_true(claim.annotations(), names::ACCEPT_DATA_LOSS),
        held: is_true(claim.annotations(), names::HELD),
        machine,
    }
}

/// A younger claim may just be getting its volume.
const BINDING_GRACE: SignedDuration = SignedDuration::from_mins(1);

/// Whether a claim is older than the StatefulSet, and has no template there, or one with another storage class
/// or size. If the template names no class, it is not known which one a new claim would get.
fn is_outdated(claim: &PersistentVolumeClaim, stateful_set: &StatefulSet, now: Timestamp) -> bool {
    let name = claim.name_any();
    let Some((volume, _)) = names::split_claim(&name) else {
        return false;
    };
    let is_same = claim_templates(stateful_set)
        .get(volume)
        .is_some_and(|it| it.storage_class.is_some() && *it == as_template(volume, claim));
    let created = claim.creation_timestamp();
    let is_young = created.is_none_or(|it| now.duration_since(it.0) < BINDING_GRACE);
    !is_same && !is_young && is_newer(stateful_set, claim)
}

/// Whether `object` was created after `other`.
pub(crate) fn is_newer(object: &impl ResourceExt, other: &impl ResourceExt) -> bool {
    let (object, other) = (object.creation_timestamp(), other.creation_timestamp());
    matches!((object, other), (Some(object), Some(other)) if object.0 > other.0)
}
