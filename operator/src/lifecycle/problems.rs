//! Problems that only a person can solve, and that no single operation reports.

use super::decision::Problem;
use super::state::{ClaimState, ClusterState, LeaderlessPartition, VolumeState};
use crate::names;
use crate::text::{count, first_names};

/// The reason of the problem that a data directory has failed or stalled.
pub const VOLUME_OFFLINE: &str = "VolumeOffline";
/// The reason of the problem that a container fails again and again.
pub const POD_CANNOT_START: &str = "PodCannotStart";

/// Pods whose broker has another node id or cluster id than the pod should have. Somebody has mixed
/// up volumes or names, and any step could hit the wrong node.
pub(super) fn wrong_identities(state: &ClusterState) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (id, node) in &state.nodes {
        let Some(pod) = &node.pod else { continue };
        let Some(report) = &pod.report else { continue };
        if report.node_id != *id || report.cluster_id != state.cluster_id {
            problems.push(Problem {
                reason: "WrongNode",
                message: format!(
                    "Pod {} should run node {id} of cluster {}, but its broker reports node {} of cluster {}. The operator \
                     stops and moves nothing until this is fixed. Check whether the pod's volume was replaced or changed.",
                    pod.name, state.cluster_id, report.node_id, report.cluster_id
                ),
            });
        }
    }
    problems
}

/// An up-to-date pod that can't start. Outdated ones need no person, because they are replaced.
pub(super) fn pod_cannot_start(state: &ClusterState) -> Option<Problem> {
    let mut pods = state.nodes.values().filter_map(|node| {
        let pod = node
            .pod
            .as_ref()
            .filter(|pod| !pod.terminating && !state.is_outdated(node))?;
        Some((pod, pod.start_error.as_ref()?))
    });
    let (pod, error) = pods.next()?;
    let others = match pods.count() {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    Some(Problem {
        reason: POD_CANNOT_START,
        message: format!(
            "Pod {}{others} can't start: {error}. The operator stops no other node meanwhile. Correct the spec, and the pod \
             is replaced.",
            pod.name
        ),
    })
}

/// Partitions that have no leader although no replica is down. Waiting for a node does not help them.
pub(super) fn lost_partitions(state: &ClusterState) -> Option<Problem> {
    let may_return = |id: &i32| state.member(*id).is_some_and(|it| !it.is_active());
    let is_lost = |partition: &&LeaderlessPartition| !partition.replicas.iter().any(may_return);
    let lost = state.metadata.as_ref()?.leaderless.iter().filter(is_lost);
    let names: Vec<&str> = lost.map(|it| it.name.as_str()).collect();
    let first = names.first()?;
    Some(Problem {
        reason: "PartitionsOffline",
        message: format!(
            "No leader for {}: no replica has all records. Accept the loss with `chronik cluster elect --unclean {first}`, \
             or delete the topic. Until then no pod can be evicted.",
            first_names(&names, names.len())
        ),
    })
}

/// Nodes that accept no records because their disks are full.
pub(super) fn full_disks(state: &ClusterState) -> Option<Problem> {
    let members = &state.metadata.as_ref()?.members;
    let full = members
        .iter()
        .filter(|(_, member)| member.is_active() && member.disk_full);
    let nodes: Vec<String> = full.map(|(id, _)| id.to_string()).collect();
    let which = match nodes.as_slice() {
        [] => return None,
        [node] => format!("The disk of node {node} is full, and it accepts"),
        _ => format!(
            "The disks of the nodes {} are full, and they accept",
            nodes.join(", ")
        ),
    };
    Some(Problem {
        reason: "DiskFull",
        message: format!(
            "{which} no records until there is space. Raise storage.size of the pool or the size of the additional \
             volume, shorten the retention of topics, or delete topics."
        ),
    })
}

/// A node that serves without one of its data directories. A volume that is being replaced needs nobody.
pub(super) fn offline_volumes(state: &ClusterState) -> Option<Problem> {
    let members = &state.metadata.as_ref()?.members;
    let mut affected = members.iter().filter_map(|(id, member)| {
        let is_affected = member.is_active() && member.offline_replicas > 0;
        let node = state
            .nodes
            .get(id)
            .filter(|it| is_affected && !it.is_marked())?;
        Some((id, member.offline_replicas, &node.pod.as_ref()?.name))
    });
    let (id, replicas, pod) = affected.next()?;
    let others = match affected.count() {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    Some(Problem {
        reason: VOLUME_OFFLINE,
        message: format!(
            "A volume of node {id}{others} has failed or hangs, and takes {} offline. The log of pod {pod} names it. \
             Repair it and restart the pod, or annotate its volume claim with {}=true to replace it.",
            count(replicas, "replica"),
            names::REPLACE_VOLUME
        ),
    })
}

/// A dead node that belongs to no pool, because its StatefulSet was deleted before the node was
/// drained. Partitions lack its replicas, and every roll waits for them.
pub(super) fn node_without_pool(state: &ClusterState) -> Option<Problem> {
    let metadata = state.metadata.as_ref()?;
    let (id, _) = metadata
        .members
        .iter()
        .find(|(id, member)| member.registered && member.fenced && !state.nodes.contains_key(id))?;
    let volume = match state.other_claims.get(id) {
        Some(claim) => format!(" Volume claim {claim} holds its data."),
        None => String::new(),
    };
    Some(Problem {
        reason: "NodeWithoutPool",
        message: format!(
            "Node {id} is down and belongs to no pool.{volume} Put its pool back into the spec, or {}.",
            removal(*id)
        ),
    })
}

/// Names one of a pool's volumes, after words such as "the volumes of".
pub(super) fn pool_volume(pool: &str, volume: &str) -> String {
    match names::entry_of_volume(volume) {
        Some(entry) => format!("pool {pool} (additional volume {entry})"),
        None => format!("pool {pool}"),
    }
}

/// The volumes of a pool can't have the size that the spec asks for. `why` is what the API server says,
/// or what the storage class does not allow.
pub fn volumes_cannot_grow(pool: &str, volume: &str, size: &str, why: &str) -> Problem {
    let pool = pool_volume(pool, volume);
    let why = why.trim_end_matches('.');
    Problem {
        reason: "VolumeCannotGrow",
        message: format!(
            "The volumes of {pool} can't get the size {size}: {why}. Allow it, restore the former size, or add a pool \
             with other volumes and remove this one: the operator drains it first."
        ),
    }
}

/// The spec asks for smaller volumes than `claim` already has.
pub(super) fn volumes_cannot_shrink(
    pool: &str,
    volume: &VolumeState,
    claim: &ClaimState,
) -> Problem {
    let (pool, size) = (pool_volume(pool, &volume.name), &volume.size);
    let (claim, present) = (&claim.name, &claim.size);
    Problem {
        reason: "VolumeCannotShrink",
        message: format!(
            "The volumes of {pool} can't shrink to {size}: volume claim {claim} has {present}. Set the size to {present}, \
             or add a pool with smaller volumes and remove this one: the operator drains it first."
        ),
    }
}

/// The spec asks for another storage class, and `claim` already has a volume.
pub(super) fn storage_class_fixed(pool: &str, volume: &str, claim: &str) -> Problem {
    let pool = pool_volume(pool, volume);
    Problem {
        reason: "StorageClassCannotChange",
        message: format!(
            "The storage class of {pool} can't change, because volume claim {claim} has a volume. Restore the former \
             class, or add a pool with the new class and remove this one: the operator drains it first."
        ),
    }
}

/// How a person removes a node that is down.
pub(super) fn removal(id: i32) -> String {
    format!(
        "remove the node from the cluster: `chronik cluster drain {id}`, then `chronik cluster remove {id}`"
    )
}
