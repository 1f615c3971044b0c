//! What a roll waits for before the next node may stop: nodes that are down, and replicas that lag.

use std::collections::BTreeSet;

use super::kinds::{FORM, RECOVER, RESUME, ROLL, SCALE_UP, VOLUME_REPLACEMENT};
use super::recommendation::Recommendation;
use super::state::{ClusterMetadata, ClusterState};
use super::{causes, lost_machines, machines, voters};
use crate::text::count;

/// Waits until all replicas are in sync.
pub(super) fn await_replicas(
    state: &ClusterState,
    metadata: &ClusterMetadata,
    kind: &'static str,
) -> Recommendation {
    let why = causes::of_lag(state, metadata);
    let advice = why.map_or_default(|why| format!(". {why}"));
    let message = format!(
        "Waiting until all replicas of {} are in sync{advice}",
        count(metadata.under_replicated, "partition")
    );
    Recommendation::wait(kind, message).with_replicas_to_copy(metadata.under_replicated)
}

/// Reports a node that is down while no pod needs a replacement. Other operations continue.
pub(super) fn await_nodes(state: &ClusterState) -> Recommendation {
    match first_to_await(state, &state.down()) {
        Some(id) => Recommendation::in_progress(kind_of_wait(state), waiting_for_node(state, id)),
        None => Recommendation::Nothing,
    }
}

/// The kind of the operation while nodes are down. An operation that starts nodes lasts until they serve.
pub(super) fn kind_of_wait(state: &ClusterState) -> &'static str {
    match state.previous_kind() {
        Some(kind @ (FORM | RESUME | ROLL | SCALE_UP | VOLUME_REPLACEMENT)) => kind,
        _ => RECOVER,
    }
}

/// The kind of a step that is also a part of a new cluster's first start, and then counts as that.
pub(super) fn kind_unless_forming(state: &ClusterState, kind: &'static str) -> &'static str {
    if state.previous_kind() == Some(FORM) {
        FORM
    } else {
        kind
    }
}

/// Chooses the node to wait for: the first one that the spec asks for, or else the first one.
pub(super) fn first_to_await(state: &ClusterState, down: &BTreeSet<i32>) -> Option<i32> {
    let is_surplus = |id: &i32| !state.is_desired(*id);
    down.iter().copied().min_by_key(is_surplus)
}

/// Waits until a node is back. A surplus node may never come back, so its removal continues meanwhile.
pub(super) fn wait_for_node(state: &ClusterState, kind: &'static str, id: i32) -> Recommendation {
    let message = waiting_for_node(state, id);
    if state.is_desired(id) {
        Recommendation::wait(kind, message)
    } else {
        Recommendation::in_progress(kind, message)
    }
}

/// Reports a node that a person has drained, and that is down. Nothing waits for it, but the spec asks for it.
pub(super) fn report_drained_nodes(state: &ClusterState) -> Recommendation {
    let mut ids = state.nodes.keys().copied();
    match ids.find(|id| state.is_desired(*id) && state.is_down(*id)) {
        Some(id) => Recommendation::in_progress(kind_of_wait(state), waiting_for_node(state, id)),
        None => Recommendation::Nothing,
    }
}

fn waiting_for_node(state: &ClusterState, id: i32) -> String {
    let message = waiting_for_return(state, id);
    match why_not_released(state, id) {
        Some(why) => format!("{message}. {why}"),
        None => message,
    }
}

fn waiting_for_return(state: &ClusterState, id: i32) -> String {
    if let Some(message) = lost_machines::wait_message(state, id) {
        return message;
    }
    let message = match machines::cause(state, id) {
        Some(cause) => format!("Waiting until node {id} is ready: {cause}"),
        None => format!("Waiting until node {id} is ready"),
    };
    let node = state.nodes.get(&id).filter(|_| state.has_lost_volume(id));
    match node.and_then(|node| node.pod.as_ref()) {
        Some(pod) if pod.terminating && pod.machine_lost => {
            format!("{message}. Kubernetes removes pod {}", pod.name)
        }
        Some(pod) if pod.terminating => format!(
            "{message}. Its volume is replaced when pod {} is gone. If the pod's machine is lost, delete the machine's Node \
             object in Kubernetes",
            pod.name
        ),
        _ if machines::cause(state, id).is_some() => message,
        _ => format!("{message}. {}", causes::of_node(state, id)),
    }
}

/// The wait for a surplus node also ends when it has left. `None` if nothing is in the way of that.
fn why_not_released(state: &ClusterState, id: i32) -> Option<String> {
    let member = state.member(id).filter(|_| !state.is_desired(id))?;
    let metadata = state.metadata.as_ref()?;
    if member.replicas > 0 && metadata.offline > 0 {
        let why = causes::of_offline_partitions(metadata);
        return Some(format!("It can leave once its replicas have moved. {why}"));
    }
    let why = voters::why_not_replaced(state).filter(|_| member.votes)?;
    Some(format!(
        "It can leave once another node has its vote. {why}"
    ))
}
