//! Pods that Kubernetes can't create or schedule, with its own words for the reason.

use std::cmp::Reverse;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::events::v1::Event;
use kube::ResourceExt;
use kube::api::{Api, ListParams};

use crate::lifecycle::{MachineState, Problem};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::memory::machines::Machines;
use crate::reconcile::common::reasons::{FAILED_CREATE, FAILED_SCHEDULING};
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::observe::machines::condition;
use crate::reconcile::observe::pods::pod_volumes;

/// How often the events about a StatefulSet are read while it lacks pods.
const READ_INTERVAL: SignedDuration = SignedDuration::from_secs(10);
/// The StatefulSet controller retries after 17 minutes at most. Older events are outdated.
const MAX_EVENT_AGE: SignedDuration = SignedDuration::from_mins(20);

pub(crate) async fn problems(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> Vec<Problem> {
    let not_created = not_created(context, observed, memory, now).await;
    not_created
        .into_iter()
        .chain(not_scheduled(observed, &memory.machines))
        .collect()
}

fn not_scheduled(observed: &ObservedObjects, machines: &Machines) -> Option<Problem> {
    let mut waiting = observed.pods.iter().filter_map(|pod| {
        if pod.metadata.deletion_timestamp.is_some() || condition(pod, "Ready", "True").is_some() {
            return None;
        }
        let why = condition(pod, "PodScheduled", "False")?.message.as_ref()?;
        Some((pod.name_any(), why, advice(observed, machines, pod)?))
    });
    let (pod, why, advice) = waiting.next()?;
    let others = match waiting.count() {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    Some(Problem {
        reason: FAILED_SCHEDULING,
        message: format!(
            "Pod {pod}{others} can't be scheduled: {}. {advice}",
            why.trim_end_matches('.')
        ),
    })
}

/// What helps a pod that fits on no machine. `None` if something is wrong with the machine of its local volume,
/// which the lifecycle reports.
fn advice(observed: &ObservedObjects, machines: &Machines, pod: &Pod) -> Option<String> {
    const USUAL: &str = "Add or free machines, or correct the pool in the spec.";
    let annotate = format!("annotate the pod with {}=true", names::REPLACE_VOLUME);
    if let Some(refusal) = machines.refusals.get(&pod.name_any()) {
        let option = if observed.cluster.spec.replace_lost_volumes {
            ", so spec.replaceLostVolumes has no effect"
        } else {
            ""
        };
        return Some(format!(
            "{USUAL} If it has a local volume whose machine is gone, {annotate}. The operator may not read Kubernetes nodes \
             and persistent volumes to find that out{option}: {}.",
            refusal.trim_end_matches('.')
        ));
    }
    let machine_of = |volume: String| {
        let claim = observed
            .all_claims
            .get(&names::claim(&volume, &pod.name_any()))?;
        machines.of_claims.get(&claim.uid()?)
    };
    match pod_volumes(pod).into_iter().find_map(machine_of) {
        None => Some(USUAL.to_owned()),
        Some(machine) if machine.state == MachineState::Ready => Some(format!(
            "Only machine {} has its local volume. Let the pod run there, or correct the pool in the spec. To move it to \
             another machine with an empty volume, {annotate}.",
            machine.name
        )),
        Some(_) => None,
    }
}

/// A missing pod that the StatefulSet controller failed to create. Only its events say why.
async fn not_created(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> Option<Problem> {
    let exists = |name: &String| observed.pods.iter().any(|pod| pod.name_any() == *name);
    let is_suspended = |pool: &&String| observed.former_size(pool).is_some();
    for pool in observed.stateful_sets.keys().filter(|it| !is_suspended(it)) {
        let missing: Vec<String> = (0..observed.replicas(pool).unwrap_or(0))
            .map(|ordinal| names::pod(&observed.name, pool, ordinal))
            .filter(|name| !exists(name))
            .collect();
        if missing.is_empty() {
            continue;
        }
        let notes = failure_notes(context, observed, memory, pool, now).await;
        // The events are selected by their reason, but only the note names the pod.
        let about_missing = |note: &&String| {
            let is_about = |pod: &String| note.contains(&format!(" {pod} "));
            missing.iter().any(is_about)
        };
        if let Some(note) = notes.iter().find(about_missing) {
            // "create Pod P in StatefulSet S failed error: WHY"
            let why = note.split_once("failed error: ").map_or(&**note, |it| it.1);
            return Some(Problem {
                reason: FAILED_CREATE,
                message: format!(
                    "Kubernetes can't create a pod of pool {pool}: {}. Allow it, or correct the spec.",
                    why.trim_end_matches('.')
                ),
            });
        }
    }
    None
}

/// The notes of a StatefulSet's `FailedCreate` events, the latest first.
async fn failure_notes(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    pool: &str,
    now: Timestamp,
) -> Vec<String> {
    if let Some((read_at, notes)) = memory.failed_creations.get(pool)
        && now.duration_since(*read_at) < READ_INTERVAL
    {
        return notes.clone();
    }
    let api: Api<Event> = Api::namespaced(context.client.clone(), &observed.namespace);
    let set = names::stateful_set(&observed.name, pool);
    let selector =
        format!("regarding.kind=StatefulSet,regarding.name={set},reason={FAILED_CREATE}");
    let mut events = match api.list(&ListParams::default().fields(&selector)).await {
        Ok(events) => events.items,
        Err(why) => {
            tracing::debug!(%why, set, "failed to read the events about a StatefulSet");
            Vec::new()
        }
    };
    events.retain(|event| {
        last_seen(event).is_some_and(|seen| now.duration_since(seen) < MAX_EVENT_AGE)
    });
    events.sort_by_key(|event| Reverse(last_seen(event)));
    let notes: Vec<String> = events.into_iter().filter_map(|event| event.note).collect();
    memory
        .failed_creations
        .insert(pool.to_owned(), (now, notes.clone()));
    notes
}

/// When an event happened last. Events of Kubernetes' own controllers have only the deprecated field.
fn last_seen(event: &Event) -> Option<Timestamp> {
    let in_series = event.series.as_ref().map(|it| it.last_observed_time.0);
    in_series
        .or(event.deprecated_last_timestamp.as_ref().map(|it| it.0))
        .or(event.event_time.as_ref().map(|it| it.0))
}
