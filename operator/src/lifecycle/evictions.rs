//! Which pods others may evict: any one while all data is in sync, and otherwise at most that of the only node
//! that is not. Its machine may be the cause, and must not be the one that can't be drained.

use super::decision::PodRef;
use super::state::{ClusterMember, ClusterMetadata, ClusterState, PodState};
use super::{is_healthy, problems, suspension, voters};

/// What the brokers say about a stop of the [only node that lags](only_lagging_node).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopCheck {
    pub node: i32,
    /// Why partitions or the metadata would become unavailable.
    pub obstacle: Option<String>,
}

/// How many nodes may be evicted at once: one while all data is in sync and its pod would come back,
/// otherwise none.
pub fn max_unavailable(state: &ClusterState) -> i32 {
    // Before the StatefulSets have the size 0, the nodes serve as usual.
    if state.suspended && state.pools.iter().all(|pool| pool.stopped) {
        return suspension::MAX_UNAVAILABLE;
    }
    i32::from(do_pods_return(state) && is_healthy(state))
}

fn do_pods_return(state: &ClusterState) -> bool {
    state.pools.iter().all(|pool| pool.pod_refusal.is_none())
        && problems::wrong_identities(state).is_empty()
}

/// The only node that is down or has replicas that are not in sync, if its pod is on a machine.
pub fn only_lagging_node(state: &ClusterState) -> Option<i32> {
    let metadata = state.metadata.as_ref().filter(|it| it.offline == 0)?;
    let mut nodes = state.down();
    // The replicas of a node that is down may be rebuilt on the others.
    let is_any_down = !nodes.is_empty();
    let lags = |it: &ClusterMember| it.out_of_sync > if is_any_down { it.adding } else { 0 };
    let members = metadata.members.iter();
    let lagging = members.filter(|(_, it)| metadata.under_replicated > 0 && lags(it));
    nodes.extend(lagging.map(|(id, _)| *id));
    let id = nodes.pop_first().filter(|_| nodes.is_empty())?;
    placed_pod(state, id).map(|_| id)
}

/// Kubernetes asks no budget about other pods.
fn placed_pod(state: &ClusterState, id: i32) -> Option<&PodState> {
    let pod = state.nodes.get(&id)?.pod.as_ref();
    pod.filter(|pod| !pod.terminating && !pod.unschedulable)
}

/// Why the only node that lags has to stay.
fn obstacle(state: &ClusterState, metadata: &ClusterMetadata, id: i32) -> Option<String> {
    let Some(check) = metadata.stop_check.as_ref().filter(|it| it.node == id) else {
        return Some("the brokers did not answer whether it is safe".to_owned());
    };
    let granted = metadata.stop_grant.as_ref().map(|grant| grant.node);
    if let Some(other) = granted.filter(|other| *other != id) {
        Some(format!("node {other} is about to stop"))
    } else if !do_pods_return(state) {
        Some("its pod might not come back".to_owned())
    } else if check.obstacle.is_some() {
        check.obstacle.clone()
    } else if voters::can_spare(state, id) {
        None
    } else {
        Some("the metadata would lose its quorum".to_owned())
    }
}

/// The pod that may be evicted although the budgets would keep it: that of the only node that lags, or else one
/// that is not ready and holds nothing, for example because its node has never joined.
pub fn evictable_pod(state: &ClusterState) -> Option<PodRef> {
    let metadata = state.metadata.as_ref()?;
    let lagging = only_lagging_node(state).filter(|id| obstacle(state, metadata, *id).is_none());
    let is_idle =
        |id: &i32| state.is_released(*id) && placed_pod(state, *id).is_some_and(|pod| !pod.ready);
    let id = lagging.or_else(|| state.nodes.keys().copied().find(is_idle))?;
    Some(PodRef::new(id, placed_pod(state, id)?))
}

/// A sentence for people that says whether the only node that lags can be evicted.
pub fn eviction_note(state: &ClusterState) -> Option<String> {
    let id = only_lagging_node(state)?;
    let pod = &state.nodes[&id].pod.as_ref()?.name;
    Some(match obstacle(state, state.metadata.as_ref()?, id) {
        None => format!("Only node {id} lags, so pod {pod} can be evicted, and no other."),
        Some(why) if !do_pods_return(state) => {
            format!("Only node {id} lags, but pod {pod} can't be evicted: {why}.")
        }
        Some(why) => format!(
            "Only node {id} lags, but pod {pod} can't be evicted: {why}. To move it anyway, delete the pod."
        ),
    })
}
