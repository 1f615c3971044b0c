//! Whether the brokers know the zones of their pods, and whether to ask them to spread partitions over these.

use jiff::Timestamp;

use crate::admin::AdminResponses;
use crate::admin::proto::DescribeClusterResponse;
use crate::crd::Rebalance;
use crate::lifecycle::ClusterState;
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::memory::spread_repair::SpreadRepair;

/// A running node that has not registered the zone of its pod as its rack.
pub(crate) struct WrongRack<'a> {
    pub(crate) node: i32,
    pub(crate) pod: &'a str,
    pub(crate) zone: &'a str,
    pub(crate) rack: Option<&'a str>,
}

pub(crate) fn wrong_racks<'a>(
    state: &'a ClusterState,
    cluster: &'a DescribeClusterResponse,
) -> Vec<WrongRack<'a>> {
    // The registration of a fenced node may be that of an earlier pod.
    let running = cluster.nodes.iter().filter(|node| !node.fenced);
    let wrong = running.filter_map(|node| {
        let pod = state.nodes.get(&node.id)?.pod.as_ref()?;
        let (zone, rack) = (pod.zone.as_deref()?, node.rack.as_deref());
        (rack != Some(zone)).then_some(WrongRack {
            node: node.id,
            pod: &pod.name,
            zone,
            rack,
        })
    });
    wrong.collect()
}

/// Notes which nodes to fill, if that is due to spread partitions over the zones. Under `Continuous` the
/// rebalances do it, within the limits of the spec.
pub(crate) fn add_spread_repair(
    mode: Rebalance,
    responses: &AdminResponses,
    state: &mut ClusterState,
    memory: &mut ClusterMemory,
    now: Timestamp,
) {
    let Some(cluster) = &responses.cluster else {
        return;
    };
    SpreadRepair::update(&mut memory.spread_repair, cluster);
    let is_moving = cluster.partitions.is_some_and(|it| it.reassigning > 0);
    // Moves that are planned with wrong racks may make it worse.
    if mode != Rebalance::OnScale || is_moving || !wrong_racks(state, cluster).is_empty() {
        return;
    }
    let due = memory.spread_repair.as_ref().filter(|it| it.is_due(now));
    state.balancing.spread_over = due.map_or_default(|it| it.placement.nodes());
}
