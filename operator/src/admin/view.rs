//! Translates responses of the admin service into the terms of the lifecycle.

use std::collections::BTreeMap;

use super::connections::AdminResponses;
use super::proto::{
    DescribeClusterResponse, DescribeNodeResponse, IsSafeToStopResponse, RaftProgress, RaftRole,
    RebalanceState,
};
use crate::lifecycle::{
    BrokerReport, ClusterMember, ClusterMetadata, LeaderlessPartition, OnlyCopies,
    RunningRebalance, StopCheck, StopGrant,
};
use crate::text::{count, first_names};

/// A member of the Raft group that has not had the leader's whole log for this long lacks the metadata, and so
/// does one that was silent for this long. The leader sends several heartbeats a second.
const MAX_RAFT_LAG_MS: u64 = 5000;

pub fn broker_report(response: &DescribeNodeResponse) -> BrokerReport {
    BrokerReport {
        node_id: response.id,
        cluster_id: response.cluster_id.clone(),
        supported_version: response.supported_cluster_version,
    }
}

/// The cluster's metadata; `None` without a Raft leader.
pub fn cluster_metadata(responses: &AdminResponses) -> Option<ClusterMetadata> {
    let cluster = responses.cluster.as_ref()?;
    let raft = cluster.raft.as_ref()?;
    let mut members: BTreeMap<i32, ClusterMember> = BTreeMap::new();
    for raft_member in &raft.members {
        let member = members.entry(raft_member.node).or_default();
        member.wants_vote = raft_member.wants_vote;
        member.votes = matches!(raft_member.role(), RaftRole::Leader | RaftRole::Voter);
        member.lacks_metadata = raft.leader != Some(raft_member.node)
            && (raft_member.progress.as_ref()).is_some_and(|it| is_behind(it, raft.committed));
    }
    for node in &cluster.nodes {
        let member = members.entry(node.id).or_default();
        member.registered = true;
        member.fenced = node.fenced;
        member.draining = node.draining;
        member.replicas = node.replicas;
        member.out_of_sync = node.out_of_sync;
        member.adding = node.adding;
        member.offline_replicas = node.offline_replicas;
        member.leaders = node.leaders;
        member.preferred_leaders = node.preferred_leaders;
        member.disk_full = node.disk_full;
    }
    let partitions = cluster.partitions.unwrap_or_default();
    let leaderless = responses.unhealthy.iter().filter(|it| it.leader.is_none());
    let leaderless = leaderless.map(|it| LeaderlessPartition {
        name: partition_name(&it.topic, it.partition),
        replicas: it.replicas.clone(),
    });
    let degraded = cluster.nodes.iter().filter_map(|node| {
        let why = node.degradation.as_ref()?.description.clone();
        Some((node.id, why))
    });
    let rebalance = cluster.rebalance.as_ref();
    let running = rebalance.filter(|it| it.state() == RebalanceState::Running);
    Some(ClusterMetadata {
        leader: raft.leader?,
        cluster_version: cluster.cluster_version,
        members,
        degraded: degraded.collect(),
        stop_grant: cluster.stop.map(|grant| StopGrant {
            node: grant.node,
            obstacle: stop_obstacle(responses.can_stop.as_ref()),
        }),
        stop_check: None,
        under_replicated: partitions.under_replicated,
        offline: partitions.offline,
        leaderless: leaderless.collect(),
        damaged: partitions.damaged,
        recovering: (cluster.object_storage.as_ref()).map_or(0, |it| it.recovering_partitions),
        only_copies: BTreeMap::new(),
        rebalance: running.map(|it| RunningRebalance {
            by_operator: it.by_operator,
            throttle_bytes_per_second: it.throttle_bytes_per_second,
            max_moves: it.max_moves,
        }),
    })
}

fn is_behind(progress: &RaftProgress, committed: u64) -> bool {
    let is_long_ago = |ms: Option<u64>| ms.is_none_or(|ms| ms > MAX_RAFT_LAG_MS);
    progress.receives_snapshot
        || is_long_ago(progress.last_contact_ms)
        || (progress.matched_index < committed && is_long_ago(progress.last_caught_up_ms))
}

/// Whether a node that lags can stop. Unlike a roll, this also needs another copy of each partition: the
/// node's machine may be failing, so it may not come back.
pub fn stop_check(node: i32, can_stop: &IsSafeToStopResponse) -> StopCheck {
    let obstacle = match only_copies(Some(can_stop)) {
        OnlyCopies::Partitions { names, total } => Some(format!(
            "it has the only copy of {} ({}), which `chronik topic reassign` can move",
            count(total, "partition"),
            first_names(&names, total)
        )),
        _ => stop_obstacle(Some(can_stop)),
    };
    StopCheck { node, obstacle }
}

/// A partition as `chronik cluster elect` takes it.
fn partition_name(topic: &str, partition: i32) -> String {
    format!("{topic}:{partition}")
}

/// The partitions that would be lost with a node's volume.
///
/// Brokers up to 0.2 tell only which ones a stop makes unavailable. Those with one replica are among them.
pub fn only_copies(can_stop: Option<&IsSafeToStopResponse>) -> OnlyCopies {
    let Some(response) = can_stop else {
        return OnlyCopies::Unknown;
    };
    let (listed, total) = match response.only_copies_total {
        Some(total) => (&response.only_copies, total as usize),
        None => (&response.unavoidable, response.unavoidable.len()),
    };
    if total == 0 {
        return OnlyCopies::Nothing;
    }
    let names = listed
        .iter()
        .map(|it| partition_name(&it.topic, it.partition));
    OnlyCopies::Partitions {
        names: names.collect(),
        total,
    }
}

/// Whether both descriptions show the same process of a node, and not fenced. A fenced node is in no ISR, so it
/// seems to have no only copies.
pub fn stayed_active(
    node: i32,
    before: Option<&DescribeClusterResponse>,
    after: Option<&DescribeClusterResponse>,
) -> bool {
    let active_epoch = |cluster: Option<&DescribeClusterResponse>| {
        let found = cluster?.nodes.iter().find(|it| it.id == node)?;
        (!found.fenced).then_some(found.epoch)
    };
    active_epoch(before).is_some_and(|epoch| active_epoch(after) == Some(epoch))
}

/// Why a node that has the stop grant can't stop now.
///
/// Does not use `leaders_left` of `proto::StopGrant`: older brokers, which have no `CancelStop`, also
/// count partitions that no other replica can lead. All others have moved when the stop was granted.
fn stop_obstacle(can_stop: Option<&IsSafeToStopResponse>) -> Option<String> {
    match can_stop {
        Some(response) if response.safe => None,
        Some(response) => Some(response.reasons.join("; ")),
        None => Some("the brokers did not answer whether it is safe".to_owned()),
    }
}
