//! Which pods others may evict: any one while all data is in sync, and otherwise at most that of the only node
//! that is not. Its machine may be the cause, and must not be the one that can't be drained.

use super::decision::PodRef;
use super::state::{ClusterMetadata, ClusterState};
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

/// The node whose replicas are the only ones that are not in sync, if its pod is ready and all other nodes
/// serve. A pod that is not ready can always be evicted.
pub fn only_lagging_node(state: &ClusterState) -> Option<i32> {
    let metadata = state.metadata.as_ref()?;
    let mut lagging = metadata.members.iter().filter(|it| it.1.out_of_sync > 0);
    let (&id, _) = lagging.next()?;
    let pod = state.nodes.get(&id)?.pod.as_ref()?;
    let is_only_one = lagging.next().is_none() && state.down().iter().all(|it| *it == id);
    let is_ready = pod.ready && !pod.terminating;
    (is_only_one && is_ready && metadata.under_replicated > 0 && metadata.offline == 0)
        .then_some(id)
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

/// The pod that may be evicted although no other may.
pub fn evictable_pod(state: &ClusterState) -> Option<PodRef> {
    let id = only_lagging_node(state)?;
    let pod = state.nodes[&id].pod.as_ref()?;
    let obstacle = obstacle(state, state.metadata.as_ref()?, id);
    obstacle.is_none().then(|| PodRef::new(id, pod))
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
