//! Adds volumes to the nodes of a pool. The StatefulSet is created again with further claim templates, which
//! makes its pods outdated, and an ordinary roll replaces them.

use std::collections::BTreeSet;

use super::decision::{PodRef, Problem, Step};
use super::kinds::VOLUME_CHANGE;
use super::recommendation::Recommendation;
use super::state::{ClusterState, NodeState, PoolState, VolumeObstacle};
use super::storage::{
    can_take_spec, for_each_pool, has_notes, pods_show_size, recreate_stateful_set,
};
use crate::names;

/// The cluster version from which brokers have several data directories.
pub const LOG_DIRS_VERSION: u32 = 4;

/// Gives each StatefulSet a claim template for each volume that its nodes should have, and no other.
pub(super) fn change_templates(state: &ClusterState) -> Recommendation {
    for_each_pool(state, |state, pool| {
        let volumes: BTreeSet<&String> = pool.volumes.iter().map(|it| &it.name).collect();
        if volumes.into_iter().eq(&pool.template_volumes) || !can_take_spec(state, pool) {
            return Recommendation::Nothing;
        }
        // The last pod may be missing because of the volume that is taken back, as when a quota refuses
        // its claim.
        let keeps_size =
            pods_show_size(state, pool) || pool.current_replicas == Some(pool.desired_replicas);
        // Whatever is in the way is an operation of its own.
        if has_notes(pool) || !keeps_size {
            return Recommendation::Nothing;
        }
        recreate_stateful_set(VOLUME_CHANGE, pool, "list of volumes")
    })
}

/// Does the work of the StatefulSet controller for the pods that it does not get to.
///
/// The controller goes through the pods in the order of their ordinals. It tries to add missing volumes to
/// a pod, which the API server refuses, and then gives up on the later pods. These would not come back
/// until all earlier ones are replaced, and no pod is replaced while a node is down.
pub(super) fn create_missing_pods(state: &ClusterState) -> Recommendation {
    let pools = state.pools.iter().filter(|pool| !pool.stopped);
    let nodes = pools.flat_map(|pool| unattended_nodes(state, pool));
    nodes.fold(Recommendation::Nothing, |first, (id, node)| {
        first.or_else(|| create_pod(state, id, node))
    })
}

/// The nodes of a StatefulSet from the first one on whose pod lacks a volume.
fn unattended_nodes<'a>(
    state: &'a ClusterState,
    pool: &'a PoolState,
) -> impl Iterator<Item = (i32, &'a NodeState)> {
    let size = pool.current_replicas.unwrap_or(0);
    let own = state.nodes.iter().map(|(id, node)| (*id, node));
    own.filter(move |(_, node)| node.pool == pool.name && node.ordinal < size)
        .skip_while(|(_, node)| {
            let pod = node.pod.as_ref();
            pod.is_none_or(|pod| pool.template_volumes.is_subset(&pod.volumes))
        })
}

fn create_pod(state: &ClusterState, id: i32, node: &NodeState) -> Recommendation {
    match &node.pod {
        Some(pod) if pod.ended && !pod.running && !pod.terminating => Recommendation::step(
            VOLUME_CHANGE,
            format!("Replacing {}, which has ended", pod.name),
            Step::ReplaceDead(vec![PodRef::unchanged(id, pod)]),
        ),
        // A new pod would keep a claim from being deleted.
        None if !node.claims().any(|(_, claim)| claim.terminating) => {
            let step = Step::CreatePod {
                pool: node.pool.clone(),
                ordinal: node.ordinal,
            };
            let message = format!("Creating the pod of node {id}");
            Recommendation::step_unless_refused(state, VOLUME_CHANGE, message, step)
        }
        _ => Recommendation::Nothing,
    }
}

/// Reports volumes that wait for the cluster version. That is a problem if a broker does not support it.
pub(super) fn await_version(state: &ClusterState) -> Recommendation {
    let waits = |pool: &&PoolState| pool.volume_obstacle == Some(VolumeObstacle::ClusterVersion);
    let Some(pool) = state.pools.iter().find(waits) else {
        return Recommendation::Nothing;
    };
    let pods = state.nodes.values().filter_map(|node| node.pod.as_ref());
    let supported = pods.filter_map(|pod| Some(pod.report.as_ref()?.supported_version));
    let need = format!(
        "The additional volumes of pool {} need cluster version {LOG_DIRS_VERSION}",
        pool.name
    );
    match supported.min() {
        Some(version) if version < LOG_DIRS_VERSION => {
            let message = format!(
                "{need}, and the brokers support only version {version}. Until then each node uses only its first volume. \
                 Set spec.image to a newer image."
            );
            Recommendation::problem(VOLUME_CHANGE, "ClusterVersionTooLow", message)
        }
        _ => Recommendation::in_progress(
            VOLUME_CHANGE,
            format!(
                "{need}. Waiting for it: the operator raises it once all nodes are up to date and answer"
            ),
        ),
    }
}

/// Volumes that were removed from the spec or renamed, and stay because they may hold data.
pub(super) fn volumes_in_use(state: &ClusterState) -> impl Iterator<Item = Problem> {
    state.pools.iter().filter_map(|pool| {
        let Some(VolumeObstacle::InUse { entry, claim }) = &pool.volume_obstacle else {
            return None;
        };
        Some(Problem {
            reason: "VolumeCannotBeRemoved",
            message: format!(
                "Volume {entry} of pool {} can't be removed or renamed, because volume claim {claim} may hold data. The nodes \
                 keep it, and get no new volumes. Put it back into storage.additionalVolumes. To get rid of it, add a pool \
                 without it and remove this one: the operator drains it first. To replace a failed volume, annotate its claim \
                 with {}=true.",
                pool.name,
                names::REPLACE_VOLUME
            ),
        })
    })
}
