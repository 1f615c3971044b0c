//! Stops all nodes of a suspended cluster (`spec.suspend`), and starts them again.
//!
//! Each StatefulSet gets the size 0. The same write adds an annotation with its former size, which
//! counts as the size of the pool until the nodes start again. So every node that has data comes
//! back, whatever the spec says by then. Meanwhile nothing is moved or removed.

use std::collections::BTreeMap;

use super::causes;
use super::decision::{Decision, Operation};
use super::kinds::{RESUME, SUSPEND};
use super::recommendation::Recommendation;
use super::replicas::present_size;
use super::state::{ClusterState, PoolState};
use crate::text::count;

/// How many nodes of a suspended cluster may be evicted at once. There is nothing to protect, and a drain
/// of machines must not wait.
pub(super) const MAX_UNAVAILABLE: i32 = 1;

/// The decision for a suspended cluster. There is no step, and the notes about surplus and new nodes
/// stay as they are.
pub(super) fn suspend(state: &ClusterState) -> Decision {
    let former_sizes = by_pool(state, |pool| Some(present_size(state, pool)));
    let stopping = state
        .nodes
        .values()
        .filter(|node| node.pod.is_some())
        .count();
    let total: i32 = former_sizes.values().sum();
    let total = usize::try_from(total).unwrap_or(0).max(stopping);
    let pods = state.nodes.values().filter_map(|node| node.pod.as_ref());
    let why = pods.filter(|pod| pod.terminating).find_map(causes::of_pod);
    let why = why.map_or_default(|why| format!(". {why}"));
    let operation = Operation {
        kind: SUSPEND,
        step: format!(
            "Stopping all nodes: {} left{why}",
            count(u32::try_from(stopping).unwrap_or(u32::MAX), "pod")
        ),
        progress: Some((total - stopping, total)),
        to_copy: None,
    };
    Decision {
        replicas: by_pool(state, |_| Some(0)),
        former_sizes,
        surplus_from: by_pool(state, |pool| pool.surplus_from),
        fill: by_pool(state, |pool| pool.fill),
        operation: (stopping > 0).then_some(operation),
        max_unavailable: super::max_unavailable(state),
        ..Decision::default()
    }
}

fn by_pool<T>(
    state: &ClusterState,
    value: impl Fn(&PoolState) -> Option<T>,
) -> BTreeMap<String, T> {
    let entry = |pool: &PoolState| Some((pool.name.clone(), value(pool)?));
    state.pools.iter().filter_map(entry).collect()
}

/// Waits until the StatefulSets have their sizes again. Before that, an observed StatefulSet may be
/// outdated, and a step could remove the annotation with the former size.
pub(super) fn resume(state: &ClusterState) -> Recommendation {
    if state.pools.iter().any(|pool| pool.stopped) {
        return Recommendation::wait(RESUME, "Starting all nodes");
    }
    Recommendation::Nothing
}
