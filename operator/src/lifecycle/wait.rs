//! What a roll waits for before the next node may stop: nodes that are down, and replicas that lag.

use std::collections::BTreeSet;

use super::kinds::{FORM, RECOVER, RESUME, ROLL, SCALE_UP, VOLUME_REPLACEMENT};
use super::recommendation::Recommendation;
use super::state::{ClusterMetadata, ClusterState};
use super::{lost_machines, machines};
use crate::text::count;

/// Waits until all replicas are in sync.
pub(super) fn await_replicas(metadata: &ClusterMetadata, kind: &'static str) -> Recommendation {
    let advice = if metadata.offline > 0 {
        format!(
            ". There is no leader of {}. If the data is lost, delete the topics, or run `chronik cluster elect --unclean \
             TOPIC:PARTITION`",
            count(metadata.offline, "partition")
        )
    } else if let Some((id, cause)) = metadata.degraded.first_key_value() {
        format!(
            ". Node {id} is degraded: {cause}. `chronik cluster maintenance end {id}` lets it rejoin now"
        )
    } else {
        String::new()
    };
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

fn waiting_for_node(state: &ClusterState, id: i32) -> String {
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
        _ => message,
    }
}
