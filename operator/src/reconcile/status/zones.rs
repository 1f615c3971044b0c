//! The condition `ZoneRedundant`: pure.

use super::conditions::NewCondition;
use super::results::ReconcileResults;
use crate::admin::proto::DescribeClusterResponse;
use crate::crd::{ChronikCluster, Rebalance, ZONE_REDUNDANT};
use crate::lifecycle::{ClusterState, Step};
use crate::reconcile::apply::restart::RESTART;
use crate::reconcile::decide::zones::wrong_racks;
use crate::text::count;

const PARTITIONS_SHARE_ZONE: &str = "PartitionsShareZone";
const MOVING: &str = "Replicas are being moved. After that, the operator repairs what is left.";

/// The first cluster version whose nodes register a rack that they learn while they run.
const LATE_RACK_VERSION: u32 = 6;

/// During an operation pods are missing and voters change, so the former condition stays until it has ended.
pub(super) fn zone_condition(
    cluster: &ChronikCluster,
    results: &ReconcileResults,
) -> Option<NewCondition> {
    let mut conditions = cluster.status.iter().flat_map(|it| &it.conditions);
    let former = conditions
        .find(|it| it.type_ == ZONE_REDUNDANT)
        .map(|it| NewCondition::new(ZONE_REDUNDANT, it.status == "True", &it.reason, &it.message));
    let is_idle = results.has_decided && results.decision.operation.is_none();
    let state = results.state.as_ref();
    let state = state.filter(|it| is_idle && it.metadata.is_some());
    let (Some(state), Some(described)) = (state, &results.responses.cluster) else {
        return former;
    };
    let voters = zones_of_voters(state).and_then(|zones| from_zones(&zones));
    if voters.as_ref().is_some_and(|it| it.status == "False") {
        return voters;
    }
    // A partition counts as spread once its move has begun, but it is not safe before the move has ended.
    let is_moving = described.partitions.is_some_and(|it| it.reassigning > 0);
    let unfinished = former.filter(|it| is_moving && it.reason == PARTITIONS_SHARE_ZONE);
    from_racks(state, described)
        .or_else(|| from_partitions(cluster.spec.rebalance, results, described))
        .or(unfinished)
        .or(voters)
}

/// `None` unless each voter has one.
fn zones_of_voters(state: &ClusterState) -> Option<Vec<&str>> {
    let members = state.metadata.as_ref()?.members.iter();
    members
        .filter(|(_, member)| member.votes)
        .map(|(id, _)| state.nodes.get(id)?.pod.as_ref()?.zone.as_deref())
        .collect()
}

/// `None` for a single voter, which is not meant to survive anything.
fn from_zones(zones: &[&str]) -> Option<NewCondition> {
    let voters = zones.len();
    let counts = zones
        .iter()
        .map(|zone| (zones.iter().filter(|it| *it == zone).count(), zone));
    let (most, zone) = counts.max().filter(|_| voters > 1)?;
    Some(if 2 * most < voters {
        let message = "A majority of the voters survives the loss of any zone.";
        NewCondition::new(ZONE_REDUNDANT, true, "VotersSpread", message)
    } else {
        let message = format!(
            "Zone {zone} has {most} of the {voters} voters, so the cluster does not survive its loss. Add nodes in other \
             zones, and the operator moves voters there."
        );
        NewCondition::new(ZONE_REDUNDANT, false, "VotersShareZone", message)
    })
}

/// `None` if the brokers know the zones of all pods.
fn from_racks(state: &ClusterState, described: &DescribeClusterResponse) -> Option<NewCondition> {
    let wrong = wrong_racks(state, described);
    let (first, others) = wrong.split_first()?;
    let others = match others.len() {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    let rack = (first.rack).map_or_else(|| "no rack".to_owned(), |it| format!("the rack {it}"));
    let advice = if described.cluster_version >= LATE_RACK_VERSION {
        "It registers the zone when the kubelet has updated the pod's files. If this lasts for minutes, restart it"
    } else {
        "Brokers of this version read their zone only when they start, so restart it"
    };
    let message = format!(
        "Node {}{others} is in zone {}, but has registered {rack}, so replicas may share a zone unnoticed. {advice}: \
         `kubectl annotate pod {} {RESTART}=true`.",
        first.node, first.zone, first.pod
    );
    Some(NewCondition::new(
        ZONE_REDUNDANT,
        false,
        "RackMismatch",
        message,
    ))
}

/// `None` if all partitions are spread, or the brokers don't count them.
fn from_partitions(
    mode: Rebalance,
    results: &ReconcileResults,
    described: &DescribeClusterResponse,
) -> Option<NewCondition> {
    let counts = described.partitions.filter(|it| it.not_spread > 0)?;
    let request = results
        .spread_repair
        .as_ref()
        .and_then(|it| it.request.as_ref());
    let is_asked_now = matches!(results.decision.step, Some(Step::RepairSpread(_)));
    let advice = match (mode, request.map(|(_, answer)| answer)) {
        (Rebalance::Manual, _) => {
            "Run `kubectl chronik rebalance NAME`, or set spec.rebalance to OnScale or Continuous.".to_owned()
        }
        (Rebalance::Continuous, _) => {
            "The operator's rebalances repair that. The condition Balanced says what they wait for.".to_owned()
        }
        _ if counts.reassigning > 0 => MOVING.to_owned(),
        (_, Some(Ok(1..))) if is_asked_now => MOVING.to_owned(),
        (_, Some(Err(why))) => {
            format!("The operator's request to repair that has failed, and is repeated each minute: {why}.")
        }
        (_, Some(Ok(_))) => {
            "The brokers did not repair that when the operator asked. A node in the missing zone needs free space, and \
             must be neither drained nor degraded. The operator asks again when the nodes change. `kubectl chronik \
             rebalance NAME` tries it now."
                .to_owned()
        }
        (_, None) => {
            "The operator repairs that once all nodes have their addresses, all replicas are in sync, and no rebalance is running.".to_owned()
        }
    };
    let message = format!(
        "The replicas of {} are in fewer zones than they could be, so the loss of a zone can make them unavailable. {advice}",
        count(counts.not_spread, "partition")
    );
    Some(NewCondition::new(
        ZONE_REDUNDANT,
        false,
        PARTITIONS_SHARE_ZONE,
        message,
    ))
}
