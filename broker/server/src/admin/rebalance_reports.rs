//! Describes the plan of a rebalance, its progress, and why nothing moves.

use std::fmt::Display;

use chronik_base::ids::NodeId;
use chronik_core::metadata::Image;
use chronik_core::metadata::balance::{
    ClusterLoad, Imbalance, MoveKind, NodeLoad, NodeSpec, Plan, PlannedMove, Resource,
};
use chronik_core::metadata::rebalance::{Hold, MAX_PLANNED_MOVES, RebalanceState};
use indicatif::BinaryBytes;

use super::proto::{self, HoldReason};
use super::replica_sizes::ReplicaSizes;

pub(super) fn hold(reason: HoldReason, why: impl Display) -> proto::RebalanceHold {
    proto::RebalanceHold {
        reason: reason.into(),
        message: why.to_string(),
    }
}

pub(super) fn describe_hold(why: Hold) -> proto::RebalanceHold {
    let reason = match why {
        Hold::ClusterVersion => HoldReason::ClusterVersion,
        Hold::Stopping(_) => HoldReason::Rolling,
        Hold::NodeDown(_) | Hold::UnhealthyPartitions => HoldReason::Unhealthy,
        Hold::Draining(_) | Hold::Reassigning => HoldReason::Moving,
    };
    hold(reason, why)
}

/// The answer when no plan can be made.
pub(super) fn held_plan(hold: proto::RebalanceHold) -> proto::RebalancePlan {
    proto::RebalancePlan {
        summary: format!("nothing can move now: {}", hold.message),
        hold: Some(hold),
        ..Default::default()
    }
}

pub(super) fn describe_plan(
    image: &Image,
    cluster: &ClusterLoad,
    plan: &Plan,
    hold: Option<proto::RebalanceHold>,
) -> proto::RebalancePlan {
    let loads = plan.before.iter().zip(&plan.after);
    let node = |(node, (before, after)): (&NodeSpec, (&NodeLoad, &NodeLoad))| proto::NodeBalance {
        node: node.id.get(),
        rack: node.rack.clone(),
        before: Some(describe_load(before)),
        after: Some(describe_load(after)),
        capacity_bytes: node.space.map(|space| space.capacity),
        excluded: match image.drain(node.id) {
            _ if node.takes_part => String::new(),
            Some(_) => "it is drained".to_owned(),
            None => "it has no addresses for some of its listeners yet".to_owned(),
        },
    };
    let moves = plan.moves.iter();
    let without_hold = || proto::RebalancePlan {
        summary: summary(plan),
        ..Default::default()
    };
    proto::RebalancePlan {
        nodes: cluster.nodes.iter().zip(loads).map(node).collect(),
        moves: (moves.filter_map(|(kind, it)| describe_move(image, *kind, it))).collect(),
        bytes: plan.bytes(),
        balanced: plan.imbalance.is_none(),
        ..hold.map_or_else(without_hold, held_plan)
    }
}

fn describe_load(load: &NodeLoad) -> proto::NodeLoad {
    proto::NodeLoad {
        disk_bytes: load.disk_bytes,
        bytes_in_per_second: load.bytes_in,
        bytes_out_per_second: load.bytes_out,
        leaders: load.leaders,
        replicas: load.replicas,
        free_bytes: load.free_bytes,
    }
}

fn describe_move(
    image: &Image,
    kind: MoveKind,
    planned: &PlannedMove,
) -> Option<proto::RebalanceMove> {
    let id = planned.partition;
    let leader = image.partition(&id)?.leader;
    let mut from = planned.from.clone();
    from.sort_by_key(|node| Some(*node) != leader);
    let kind = match kind {
        MoveKind::Leadership => proto::MoveKind::Leadership,
        MoveKind::Relief => proto::MoveKind::Relief,
        MoveKind::Spread => proto::MoveKind::Spread,
        MoveKind::Replica => proto::MoveKind::Replica,
    };
    Some(proto::RebalanceMove {
        topic: image.topic_by_id(id.topic)?.name.to_string(),
        partition: id.partition.get(),
        from: from.into_iter().map(NodeId::get).collect(),
        to: planned.to.iter().copied().map(NodeId::get).collect(),
        bytes: planned.bytes,
        kind: kind.into(),
    })
}

/// What the plan does, and what it leaves.
fn summary(plan: &Plan) -> String {
    let free = plan.moves.iter().filter(|(_, it)| it.is_leadership());
    let (total, free) = (plan.moves.len(), free.count());
    let moves = format!(
        "{total} {} ({free} of leadership only), {} to copy",
        if total == 1 { "move" } else { "moves" },
        BinaryBytes(plan.bytes())
    );
    match (total, plan.imbalance.map(explain)) {
        (0, None) => "the cluster is balanced".to_owned(),
        (0, Some(why)) => format!("nothing moves: {why}"),
        (_, None) => format!("{moves}; then the cluster is balanced"),
        // The planner's last step may need room for two moves.
        (_, Some(_)) if total + 1 >= MAX_PLANNED_MOVES => {
            format!("{moves}; that is the most for one rebalance, and the next one continues")
        }
        (_, Some(why)) => format!("{moves}; then {why}"),
    }
}

fn explain(imbalance: Imbalance) -> String {
    match imbalance {
        Imbalance::NearlyFull { node, used_percent } => format!(
            "the disk of node {node} is {used_percent} % full, but no other node can take enough of its replicas"
        ),
        Imbalance::NotSpread { partitions } => format!(
            "{partitions} {} in fewer racks than possible, but no node in another rack can take a replica now",
            if partitions == 1 {
                "partition is"
            } else {
                "partitions are"
            }
        ),
        Imbalance::Uneven {
            node,
            resource,
            percent,
        } => format!(
            "node {node} is {} % {} its share of {}, but large partitions, racks or disks near the disk limit allow nothing much better",
            percent.abs(),
            if percent < 0 { "below" } else { "above" },
            match resource {
                Resource::Disk => "the stored bytes",
                Resource::Traffic => "the traffic",
                Resource::Leaders => "the leaders",
            }
        ),
    }
}

/// The running rebalance, or else the last one. A copy whose progress is unknown counts as not begun.
pub(super) fn describe_rebalance(image: &Image, sizes: &ReplicaSizes) -> Option<proto::Rebalance> {
    let rebalance = image.rebalance()?;
    let left_of_copy = |planned: &PlannedMove| {
        let partition = image.partition(&planned.partition);
        let left = partition.and_then(|it| sizes.bytes_left(&planned.partition, it));
        left.map_or(planned.bytes, |left| left.min(planned.bytes))
    };
    let copying: u64 = rebalance.moving.values().map(|it| left_of_copy(it)).sum();
    let state = match rebalance.state {
        RebalanceState::Running => proto::RebalanceState::Running,
        RebalanceState::Done => proto::RebalanceState::Done,
        RebalanceState::Cancelled => proto::RebalanceState::Cancelled,
        RebalanceState::Expired => proto::RebalanceState::Expired,
    };
    let hold = (image.running_rebalance()).and_then(|_| image.rebalance_hold());
    Some(proto::Rebalance {
        id: rebalance.id,
        state: state.into(),
        moves_total: rebalance.total,
        moves_done: rebalance.done,
        moves_in_progress: rebalance.moving.len() as u32,
        moves_skipped: rebalance.skipped,
        bytes_total: rebalance.bytes,
        bytes_left: copying + rebalance.pending.iter().map(|it| it.bytes).sum::<u64>(),
        throttle_bytes_per_second: rebalance.limits.throttle,
        max_moves: rebalance.limits.max_moves,
        hold: hold.map(describe_hold),
        by_operator: rebalance.by_operator,
    })
}
