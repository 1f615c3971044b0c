//! Why the operator waits, and what ends the wait. The texts continue a message after a full stop, and
//! have none at their end. They change only when the cause does, because each change is a write.

use super::machines;
use super::state::{ClusterMetadata, ClusterState, PodState, PoolState};
use crate::text::{count, nodes};

/// Why a node does not serve.
pub(super) fn of_node(state: &ClusterState, id: i32) -> String {
    let Some(pod) = state.nodes.get(&id).and_then(|node| node.pod.as_ref()) else {
        return "It has no pod. If that lasts, `kubectl describe statefulset` says why".to_owned();
    };
    if let Some(cause) = machines::cause(state, id) {
        return format!("Its {cause}");
    }
    let name = &pod.name;
    let is_other_down = state.down().iter().any(|other| *other != id);
    let would_return = state
        .place(id)
        .is_some_and(|(pool, _)| pool.pod_refusal.is_none());
    if pod.running && is_other_down && would_return && state.is_outdated(&state.nodes[&id]) {
        return format!(
            "Pod {name} has a former template, and is not restarted while another node is down. If you accept that \
             clients may have to wait, run `kubectl delete pod {name}`"
        );
    }
    let logs = format!("`kubectl logs {name} -c chronik`");
    of_pod(pod).unwrap_or_else(|| match state.member(id) {
        Some(member) if member.is_active() => format!(
            "Its broker runs, but pod {name} is not ready. If that lasts, `kubectl describe pod {name}` names the \
             container: repair its volume, or correct the pool in the spec"
        ),
        Some(member) if member.registered => format!(
            "The controller does not hear from its broker. If that lasts, check the network between the pods, and {logs}"
        ),
        _ => format!("Its broker has not joined the cluster yet. If that lasts, {logs} says why"),
    })
}

/// The same, after a message about another node.
pub(super) fn of_other_node(state: &ClusterState, id: i32) -> String {
    format!("Node {id} does not serve. {}", of_node(state, id))
}

/// Why a pod has no running broker, or is not gone yet. `None` if its broker runs.
pub(super) fn of_pod(pod: &PodState) -> Option<String> {
    let name = &pod.name;
    let machine = pod.machine.as_ref();
    if let Some(machine) = machine.filter(|it| !it.is_ready() && !it.is_off()) {
        Some(format!(
            "Pod {name} is on machine {}, which is down. If that is off, delete its Node",
            machine.name
        ))
    } else if pod.terminating {
        Some(format!(
            "Pod {name} is terminating. If that lasts, `kubectl describe pod {name}` names its machine and its finalizers"
        ))
    } else if pod.unschedulable {
        Some(format!(
            "Pod {name} fits on no machine. `kubectl describe pod {name}` says what it needs"
        ))
    } else if pod.start_error.is_some() {
        Some(format!(
            "Pod {name} can't start. `kubectl describe pod {name}` says why: correct the pool in the spec"
        ))
    } else if pod.running {
        None
    } else {
        Some(format!(
            "Pod {name} is starting. If that lasts, `kubectl describe pod {name}` says why"
        ))
    }
}

/// Why a node that the spec asks for has not joined the cluster, or can't take partitions yet.
pub(super) fn of_new_node(state: &ClusterState, pool: &PoolState, ordinal: i32) -> String {
    let id = pool.node_id(ordinal);
    match state.nodes.get(&id) {
        Some(node) if node.pool != pool.name => format!(
            "Pool {} gets the id {id} once the node of pool {} and its volume are gone",
            pool.name, node.pool
        ),
        Some(_) if state.member(id).is_some() && !state.is_down(id) => format!(
            "Node {id} has no address for a listener yet. The condition ListenersReady says why"
        ),
        _ => of_other_node(state, id),
    }
}

/// Why there is no Raft leader. Only a leader knows the voters, so any node may be one.
pub(super) fn of_missing_leader(state: &ClusterState) -> String {
    // A machine that is lost for good must not hide a pod that can be repaired.
    let of_machine = state.nodes.keys().find_map(|id| {
        let cause = machines::cause(state, *id)?;
        Some(format!("Node {id} is down: {cause}. "))
    });
    let others = state.nodes.iter();
    let mut others = others.filter(|(id, _)| machines::cause(state, **id).is_none());
    let of_other = others.find_map(|(_, node)| of_pod(node.pod.as_ref()?));
    let cause = format!(
        "{}{}If most voters run, check the network between the pods, and their logs",
        of_machine.unwrap_or_default(),
        of_other.map_or_default(|it| format!("{it}. "))
    );
    if state.formed {
        format!(
            "{cause}. If the volumes of most voters are lost, run `chronik recover-quorum` on a survivor"
        )
    } else {
        cause
    }
}

/// Why replicas are not in sync. `None` if the brokers name no node.
pub(super) fn of_lag(state: &ClusterState, metadata: &ClusterMetadata) -> Option<String> {
    if metadata.offline > 0 {
        return Some(of_offline_partitions(metadata));
    }
    if let Some((id, cause)) = metadata.degraded.first_key_value() {
        return Some(format!(
            "Node {id} is degraded: {cause}. `chronik cluster maintenance end {id}` lets it rejoin now"
        ));
    }
    let lagging = || metadata.members.iter().filter(|(_, it)| it.out_of_sync > 0);
    let lasting = lagging().find_map(|(id, member)| {
        if !state.nodes.contains_key(id) && !member.is_active() {
            Some(format!(
                "Node {id} is down and belongs to no pool. Put its pool back into the spec, or run `chronik cluster drain {id}`"
            ))
        } else if member.disk_full {
            Some(format!(
                "The disk of node {id} is full. Raise the size of its volume, or delete records"
            ))
        } else if member.offline_replicas > 0 {
            Some(format!(
                "A volume of node {id} has failed or hangs. Repair or replace it"
            ))
        } else {
            None
        }
    });
    let ids: Vec<i32> = lagging().map(|(id, _)| *id).collect();
    lasting.or_else(|| (!ids.is_empty()).then(|| of_copying(&ids)))
}

/// What to do about nodes that serve, and whose replicas are not in sync.
pub(super) fn of_copying(ids: &[i32]) -> String {
    format!(
        "Records are being copied to {}. If that makes no progress, check the disk and the network there",
        nodes(ids)
    )
}

/// Partitions without a leader can neither catch up nor move.
pub(super) fn of_offline_partitions(metadata: &ClusterMetadata) -> String {
    format!(
        "There is no leader of {}. If the data is lost, delete the topics, or run `chronik cluster elect --unclean \
         TOPIC:PARTITION`",
        count(metadata.offline, "partition")
    )
}
