//! The output of `chronik cluster rebalance`: a plan, and the progress of a rebalance.

use chronik_base::io::printable::escape;
use chronik_client::units::format_size;
use serde::Serialize;

use crate::output::{cell_or_dash, count_of, join_ids, table};
use chronik_server::admin::proto::{
    HoldReason, MoveKind, NodeBalance, NodeLoad, Rebalance, RebalanceHold, RebalanceMove,
    RebalancePlan, RebalanceState,
};

/// Text output has at most this many moves. JSON output has all.
const MAX_ROWS: usize = 50;

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub(super) plan: Option<PlanReport>,
    pub(super) rebalance: Option<RebalanceRow>,
}

impl Report {
    pub(super) fn new(plan: Option<RebalancePlan>, rebalance: Option<Rebalance>) -> Self {
        Self {
            plan: plan.map(PlanReport::from),
            rebalance: rebalance.map(RebalanceRow::from),
        }
    }

    pub(super) fn text(&self) -> String {
        let plan = self.plan.iter().map(PlanReport::text);
        let rebalance = self.rebalance.iter().map(|row| row.line() + "\n");
        plan.chain(rebalance).collect()
    }
}

#[derive(Debug, Serialize)]
pub(super) struct PlanReport {
    nodes: Vec<NodeRow>,
    moves: Vec<MoveRow>,
    bytes: u64,
    hold: Option<HoldRow>,
    balanced: bool,
    summary: String,
}

impl From<RebalancePlan> for PlanReport {
    fn from(plan: RebalancePlan) -> Self {
        Self {
            nodes: plan.nodes.into_iter().map(NodeRow::from).collect(),
            moves: plan.moves.into_iter().map(MoveRow::from).collect(),
            bytes: plan.bytes,
            hold: plan.hold.map(HoldRow::from),
            balanced: plan.balanced,
            summary: plan.summary,
        }
    }
}

impl PlanReport {
    fn text(&self) -> String {
        let mut sections = Vec::new();
        if !self.moves.is_empty() {
            let headings = ["TOPIC", "PARTITION", "MOVE", "FROM", "TO", "COPY"];
            let rows = self.moves.iter().take(MAX_ROWS).map(MoveRow::cells);
            let more = match self.moves.len().saturating_sub(MAX_ROWS) {
                0 => String::new(),
                more => format!("and {more} more; --output json lists all\n"),
            };
            sections.push(table(&headings, rows) + &more);
        }
        if !self.nodes.is_empty() {
            let headings = [
                "NODE",
                "RACK",
                "STORED",
                "DISK FULL",
                "TRAFFIC/S",
                "LEADERS",
                "REPLICAS",
            ];
            sections.push(table(&headings, self.nodes.iter().map(NodeRow::cells)));
        }
        let excluded = self.nodes.iter().filter_map(|row| {
            let why = row.excluded.as_ref()?;
            Some(format!("node {} takes no part: {why}", row.node))
        });
        let lines = excluded.chain([self.summary.clone()]);
        sections.push(
            lines
                .map(|line| escape(&line).into_owned() + "\n")
                .collect(),
        );
        sections.join("\n")
    }
}

#[derive(Debug, Serialize)]
struct NodeRow {
    node: i32,
    rack: Option<String>,
    capacity_bytes: Option<u64>,
    excluded: Option<String>,
    before: LoadRow,
    after: LoadRow,
}

impl From<NodeBalance> for NodeRow {
    fn from(it: NodeBalance) -> Self {
        Self {
            node: it.node,
            rack: it.rack,
            capacity_bytes: it.capacity_bytes,
            excluded: (!it.excluded.is_empty()).then_some(it.excluded),
            before: it.before.unwrap_or_default().into(),
            after: it.after.unwrap_or_default().into(),
        }
    }
}

impl NodeRow {
    fn cells(&self) -> Vec<String> {
        let change = |cell: &dyn Fn(&LoadRow) -> String| match [&self.before, &self.after].map(cell)
        {
            [before, after] if before == after => before,
            [before, after] => format!("{before} -> {after}"),
        };
        let used_percent = |load: &LoadRow| {
            let (capacity, free) = self.capacity_bytes.zip(load.free_bytes)?;
            let used = capacity.saturating_sub(free) as f64 / capacity.max(1) as f64;
            Some(format!("{:.0} %", 100.0 * used))
        };
        vec![
            self.node.to_string(),
            cell_or_dash(self.rack.as_ref()),
            change(&|it| format_size(it.disk_bytes)),
            change(&|it| cell_or_dash(used_percent(it))),
            change(&|it| format_size(it.bytes_in_per_second + it.bytes_out_per_second)),
            change(&|it| it.leaders.to_string()),
            change(&|it| it.replicas.to_string()),
        ]
    }
}

#[derive(Debug, Serialize)]
struct LoadRow {
    disk_bytes: u64,
    free_bytes: Option<u64>,
    bytes_in_per_second: u64,
    bytes_out_per_second: u64,
    leaders: u32,
    replicas: u32,
}

impl From<NodeLoad> for LoadRow {
    fn from(it: NodeLoad) -> Self {
        Self {
            disk_bytes: it.disk_bytes,
            free_bytes: it.free_bytes,
            bytes_in_per_second: it.bytes_in_per_second,
            bytes_out_per_second: it.bytes_out_per_second,
            leaders: it.leaders,
            replicas: it.replicas,
        }
    }
}

#[derive(Debug, Serialize)]
struct MoveRow {
    topic: String,
    partition: i32,
    kind: &'static str,
    from: Vec<i32>,
    to: Vec<i32>,
    bytes: u64,
}

impl From<RebalanceMove> for MoveRow {
    fn from(it: RebalanceMove) -> Self {
        Self {
            kind: match it.kind() {
                MoveKind::Leadership => "leadership",
                MoveKind::Relief => "relief",
                MoveKind::Spread => "spread",
                MoveKind::Replica | MoveKind::Unspecified => "replica",
            },
            topic: it.topic,
            partition: it.partition,
            from: it.from,
            to: it.to,
            bytes: it.bytes,
        }
    }
}

impl MoveRow {
    fn cells(&self) -> Vec<String> {
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            self.kind.to_owned(),
            join_ids(&self.from),
            join_ids(&self.to),
            format_size(self.bytes),
        ]
    }
}

#[derive(Debug, Serialize)]
struct HoldRow {
    reason: &'static str,
    message: String,
}

impl From<RebalanceHold> for HoldRow {
    fn from(it: RebalanceHold) -> Self {
        Self {
            reason: match it.reason() {
                HoldReason::Unhealthy => "unhealthy",
                HoldReason::Rolling => "rolling",
                HoldReason::Moving => "moving",
                HoldReason::Measuring => "measuring",
                HoldReason::ClusterVersion => "cluster_version",
                HoldReason::Unspecified => "other",
            },
            message: it.message,
        }
    }
}

/// A rebalance in the output.
#[derive(Debug, Serialize)]
pub(in crate::cluster) struct RebalanceRow {
    id: u64,
    state: &'static str,
    by_operator: bool,
    moves_total: u32,
    moves_done: u32,
    moves_in_progress: u32,
    moves_skipped: u32,
    bytes_total: u64,
    bytes_left: u64,
    throttle_bytes_per_second: u64,
    max_moves: u32,
    hold: Option<HoldRow>,
}

impl From<Rebalance> for RebalanceRow {
    fn from(it: Rebalance) -> Self {
        Self {
            state: match it.state() {
                RebalanceState::Running => "running",
                RebalanceState::Done => "done",
                RebalanceState::Cancelled => "cancelled",
                RebalanceState::Expired => "expired",
                RebalanceState::Unspecified => "ended",
            },
            id: it.id,
            by_operator: it.by_operator,
            moves_total: it.moves_total,
            moves_done: it.moves_done,
            moves_in_progress: it.moves_in_progress,
            moves_skipped: it.moves_skipped,
            bytes_total: it.bytes_total,
            bytes_left: it.bytes_left,
            throttle_bytes_per_second: it.throttle_bytes_per_second,
            max_moves: it.max_moves,
            hold: it.hold.map(HoldRow::from),
        }
    }
}

impl RebalanceRow {
    pub(in crate::cluster) fn is_running(&self) -> bool {
        self.state == "running"
    }

    /// The rebalance as one line.
    pub(in crate::cluster) fn line(&self) -> String {
        let total = count_of(self.moves_total.into(), "move");
        let (state, done, details) = (self.state, self.moves_done, self.details());
        escape(&format!(
            "rebalance {state}: {done} of {total} finished{details}"
        ))
        .into_owned()
    }

    /// What follows the number of finished moves.
    pub(super) fn details(&self) -> String {
        let skipped = (self.moves_skipped > 0).then(|| format!(", {} skipped", self.moves_skipped));
        let left = self.is_running().then(|| {
            let (left, throttle) = (self.bytes_left, self.throttle_bytes_per_second);
            let (left, throttle) = (format_size(left), format_size(throttle));
            format!(", {left} to copy at up to {throttle}/s per node")
        });
        let hold = (self.hold.as_ref()).map(|hold| format!("; on hold: {}", hold.message));
        [skipped, left, hold].into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_shows_its_moves_and_what_changes_on_each_node() {
        let load = |gib: u64, leaders| NodeLoad {
            disk_bytes: gib << 30,
            free_bytes: Some((10 - gib) << 30),
            leaders,
            replicas: 3,
            ..Default::default()
        };
        let plan = RebalancePlan {
            nodes: vec![
                NodeBalance {
                    before: Some(load(9, 3)),
                    after: Some(load(7, 2)),
                    capacity_bytes: Some(10 << 30),
                    ..Default::default()
                },
                NodeBalance {
                    node: 1,
                    excluded: "it is drained".to_owned(),
                    ..Default::default()
                },
            ],
            moves: vec![RebalanceMove {
                topic: "t".to_owned(),
                partition: 4,
                from: vec![0, 2],
                to: vec![3, 2],
                bytes: 2 << 30,
                kind: MoveKind::Relief.into(),
            }],
            summary: "1 move".to_owned(),
            ..Default::default()
        };
        let expected = "\
TOPIC  PARTITION  MOVE    FROM  TO   COPY
t      4          relief  0,2   3,2  2.00 GiB

NODE  RACK  STORED                DISK FULL     TRAFFIC/S  LEADERS  REPLICAS
0     -     9.00 GiB -> 7.00 GiB  90 % -> 70 %  0 B        3 -> 2   3
1     -     0 B                   -             0 B        0        0

node 1 takes no part: it is drained
1 move
";
        assert_eq!(Report::new(Some(plan), None).text(), expected);
    }

    #[test]
    fn a_rebalance_is_one_line_with_its_hold() {
        let rebalance = Rebalance {
            state: RebalanceState::Running.into(),
            moves_total: 9,
            moves_done: 4,
            moves_skipped: 1,
            bytes_left: 3 << 20,
            throttle_bytes_per_second: 1 << 20,
            hold: Some(RebalanceHold {
                reason: HoldReason::Unhealthy.into(),
                message: "node 2 is down".to_owned(),
            }),
            ..Default::default()
        };
        assert_eq!(
            RebalanceRow::from(rebalance).line(),
            "rebalance running: 4 of 9 moves finished, 1 skipped, 3.00 MiB to copy at up to 1.00 MiB/s per node; \
             on hold: node 2 is down"
        );
    }
}
