//! `chronik cluster status`: an overview of the cluster, as the connected node knows it.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::io::printable::escape;
use chronik_client::units::format_size;
use serde::Serialize;
use tonic::Status;

use super::clocks::ClockRow;
use super::damage::{DamageRow, damage_rows, damage_table, scope_without_intact_copy};
use super::drain::DrainRow;
use super::failover;
use super::nodes::{NodeRow, nodes_table};
use super::object_storage::ObjectStorageStatus;
use super::reassign::{MoveRow, list_moves};
use super::rebalance::RebalanceRow;
use super::rebuild::RebuildRow;
use super::upgrade::available_version;
use super::voters::{self, RaftGroupStatus};
use crate::Failure;
use crate::admin_service::{AdminConnection, is_interrupted};
use crate::exit::{note, status_text};
use crate::mirror::MirrorsStatus;
use crate::output::{Output, cell_or_dash, count_of, join_ids, table};
use chronik_server::admin::proto::{
    DescribeClusterRequest, DescribeClusterResponse, ListDamagedPartitionsRequest,
    ListUnhealthyPartitionsRequest, ListUnhealthyPartitionsResponse, PartitionCounts,
    PartitionHealth, UnhealthyPartition,
};

/// Long lists are cut to this many rows in text output. JSON output has all rows that the service
/// sends.
const MAX_ROWS: usize = 20;
/// The same for the names in a line.
const MAX_NAMES: usize = 5;
/// How long a node that knows of damage may take to get the newest metadata.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize)]
pub(super) struct ClusterStatus {
    cluster_id: String,
    answered_by: i32,
    cluster_version: u32,
    /// A newer cluster version that all nodes support.
    available_cluster_version: Option<u32>,
    metadata: RaftGroupStatus,
    nodes: Vec<NodeRow>,
    topics: u32,
    partitions: u32,
    offline: u32,
    under_minimum: u32,
    at_minimum: u32,
    under_replicated: u32,
    reassigning: u32,
    not_preferred: u32,
    /// The partitions that are in fewer racks than they could be.
    not_spread: u32,
    /// The partitions with a damaged replica, and those of them that can't be repaired.
    damaged: u32,
    without_intact_copy: u32,
    /// The most severe first, of at most a thousand partitions.
    damage: Vec<DamageRow>,
    /// The most severe first. The service sends at most a thousand.
    unhealthy: Vec<UnhealthyRow>,
    /// The number of all unhealthy partitions.
    unhealthy_total: u32,
    /// The topics with a partition that has only one replica. The service sends at most a hundred.
    unreplicated_topics: Vec<String>,
    unreplicated_topics_total: u32,
    doubted_clocks: Vec<ClockRow>,
    drains: Vec<DrainRow>,
    /// The running rebalance, or else the last one.
    rebalance: Option<RebalanceRow>,
    rebuild: Option<RebuildRow>,
    moves: Vec<MoveRow>,
    stop_granted_to: Option<i32>,
    operator: Option<String>,
    throttle_bytes_per_second: Option<u64>,
    object_storage: Option<ObjectStorageStatus>,
    #[serde(flatten)]
    mirrors: MirrorsStatus,
}

#[derive(Serialize)]
struct UnhealthyRow {
    topic: String,
    partition: i32,
    health: &'static str,
    leader: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// The number of in-sync replicas that acks=all needs.
    minimum: u32,
}

impl From<UnhealthyPartition> for UnhealthyRow {
    fn from(it: UnhealthyPartition) -> Self {
        Self {
            health: match it.health() {
                PartitionHealth::Offline => "offline",
                PartitionHealth::NoIntactCopy => "no intact copy",
                PartitionHealth::UnderMinimum => "under minimum",
                PartitionHealth::UnderReplicated => "under-replicated",
                PartitionHealth::Unspecified => "-",
            },
            topic: it.topic,
            partition: it.partition,
            leader: it.leader,
            replicas: it.replicas,
            isr: it.in_sync,
            minimum: it.minimum,
        }
    }
}

impl ClusterStatus {
    fn new(
        answer: DescribeClusterResponse,
        unhealthy: ListUnhealthyPartitionsResponse,
        moves: Vec<MoveRow>,
    ) -> Self {
        let PartitionCounts {
            topics,
            partitions,
            under_replicated,
            under_minimum,
            at_minimum,
            offline,
            reassigning,
            not_preferred,
            damaged,
            without_intact_copy,
            not_spread,
        } = answer.partitions.unwrap_or_default();
        let available_cluster_version = available_version(&answer);
        let unreplicated = answer.unreplicated_topics.unwrap_or_default();
        Self {
            available_cluster_version,
            cluster_id: answer.cluster_id,
            answered_by: answer.answered_by,
            cluster_version: answer.cluster_version,
            metadata: RaftGroupStatus::from(answer.raft.unwrap_or_default()),
            nodes: answer.nodes.into_iter().map(NodeRow::from).collect(),
            topics,
            partitions,
            offline,
            under_minimum,
            at_minimum,
            under_replicated,
            reassigning,
            not_preferred,
            not_spread,
            damaged,
            without_intact_copy,
            damage: Vec::new(),
            unhealthy: unhealthy
                .partitions
                .into_iter()
                .map(UnhealthyRow::from)
                .collect(),
            unhealthy_total: unhealthy.total,
            unreplicated_topics: unreplicated.names,
            unreplicated_topics_total: unreplicated.total,
            moves,
            doubted_clocks: answer
                .doubted_clocks
                .into_iter()
                .map(ClockRow::from)
                .collect(),
            drains: answer.drains.into_iter().map(DrainRow::from).collect(),
            rebalance: answer.rebalance.map(RebalanceRow::from),
            rebuild: answer.rebuild.map(RebuildRow::from),
            stop_granted_to: answer.stop.map(|stop| stop.node),
            operator: answer.operator.map(|lease| lease.holder),
            throttle_bytes_per_second: answer.throttle_bytes_per_second,
            object_storage: answer.object_storage.map(ObjectStorageStatus::from),
            mirrors: MirrorsStatus::default(),
        }
    }
}

pub(super) async fn show(connection: &AdminConnection, out: Output) -> Result<(), Failure> {
    let status = fetch(connection).await?;
    out.print(&status, to_text)?;
    status.metadata.require_leader(connection).await
}

pub(super) async fn fetch(connection: &AdminConnection) -> Result<ClusterStatus, Failure> {
    let is_complete = |(status, mirrors_error): &(ClusterStatus, Option<Status>)| {
        status.metadata.leader.is_some() && !mirrors_error.as_ref().is_some_and(is_interrupted)
    };
    let (status, mirrors_error) = failover::read(connection, query, is_complete).await?;
    // Only a note, because the rest of the status is still of use.
    if let Some(why) = mirrors_error.as_ref().map(status_text) {
        note(&format!("the state of the mirrors is unknown: {why}"));
    }
    Ok(status)
}

/// The status as one node knows it, and why it lacks the mirrors, if their request failed.
async fn query(connection: &AdminConnection) -> Result<(ClusterStatus, Option<Status>), Status> {
    let mut answer = failover::describe(connection).await?;
    let mut client = connection.client.clone();
    let has_damage = answer.partitions.as_ref().is_some_and(|it| it.damaged > 0);
    if has_damage && failover::has_leader(&answer) {
        // Another node may just have reported the repair. A node that can't catch up still has a status.
        let latest = client.describe_cluster(DescribeClusterRequest { latest: true });
        if let Ok(Ok(latest)) = tokio::time::timeout(CATCH_UP_TIMEOUT, latest).await {
            answer = latest.into_inner();
        }
    }
    let unhealthy = client
        .list_unhealthy_partitions(ListUnhealthyPartitionsRequest {})
        .await?
        .into_inner();
    let moves = list_moves(connection)
        .await?
        .into_iter()
        .map(MoveRow::from)
        .collect();
    let mut status = ClusterStatus::new(answer, unhealthy, moves);
    // A release without this call counts no damage.
    if status.damaged > 0 {
        let request = ListDamagedPartitionsRequest::default();
        let listed = client.list_damaged_partitions(request).await?.into_inner();
        status.damage = damage_rows(&listed.partitions);
    }
    if status.metadata.leader.is_some() {
        match MirrorsStatus::fetch(connection).await {
            Ok(mirrors) => status.mirrors = mirrors,
            Err(why) => return Ok((status, Some(why))),
        }
    }
    Ok((status, None))
}

fn to_text(status: &ClusterStatus) -> String {
    let mut lines = vec![format!(
        "cluster {}: {}, {}, {}",
        status.cluster_id,
        count_of(status.nodes.len() as u64, "node"),
        count_of(status.topics.into(), "topic"),
        count_of(status.partitions.into(), "partition"),
    )];
    if status.metadata.leader.is_none() {
        let node = status.answered_by;
        lines.push(format!(
            "THE METADATA HAS NO LEADER: the state below is the last that node {node} knew"
        ));
    }
    lines.extend(partition_summary(status));
    lines.extend(unreplicated_line(status));
    lines.extend(rack_lines(status));
    lines.extend(status.available_cluster_version.map(|version| {
        format!("all nodes support cluster version {version}: `chronik cluster upgrade` enables it")
    }));
    let offline = status.nodes.iter().filter(|node| node.offline_replicas > 0);
    lines.extend(offline.map(|node| {
        format!(
            "a data directory of node {} has failed or stalled; its offline replicas: {}",
            node.node, node.offline_replicas
        )
    }));
    let full_disks = status.nodes.iter().filter(|node| node.disk_full);
    lines.extend(full_disks.map(|node| {
        format!(
            "the disk of node {} is full: it accepts no records until there is space",
            node.node
        )
    }));
    lines.extend(status.nodes.iter().filter_map(NodeRow::degradation_line));
    lines.extend(status.nodes.iter().flat_map(NodeRow::broken_link_lines));
    lines.extend(status.doubted_clocks.iter().map(ClockRow::line));
    lines.extend(
        status
            .object_storage
            .iter()
            .flat_map(ObjectStorageStatus::lines),
    );
    lines.extend(status.mirrors.lines());
    lines.extend(status.drains.iter().map(DrainRow::line));
    lines.extend(status.rebuild.iter().map(RebuildRow::line));
    let rebalance = status.rebalance.as_ref().filter(|it| it.is_running());
    lines.extend(rebalance.map(RebalanceRow::line));
    lines.extend(status.stop_granted_to.map(|node| {
        format!("node {node} may stop: its partition leaders are moving to other nodes")
    }));
    lines.extend(
        status
            .operator
            .as_ref()
            .map(|holder| format!("managed by the operator {}", escape(holder))),
    );
    let throttle = status.throttle_bytes_per_second;
    lines.extend(throttle.map(|rate| {
        format!(
            "replica moves are limited to {}/s per node",
            format_size(rate)
        )
    }));
    let (nodes, metadata) = (
        nodes_table(&status.nodes),
        voters::to_text(&status.metadata),
    );
    let mut text = format!("{}\n\n{nodes}\nmetadata: {metadata}", lines.join("\n"));
    if !status.unhealthy.is_empty() {
        let shown = &status.unhealthy[..MAX_ROWS.min(status.unhealthy.len())];
        text.extend([
            "\n",
            &unhealthy_table(shown),
            &rows_left(status.unhealthy_total as usize, shown.len()),
        ]);
    }
    text += &damage_section(status);
    if !status.moves.is_empty() {
        let shown = &status.moves[..MAX_ROWS.min(status.moves.len())];
        let moves = table(&MoveRow::HEADINGS, shown.iter().map(MoveRow::cells));
        text.extend([
            "\nreplica moves under way\n",
            &moves,
            &rows_left(status.moves.len(), shown.len()),
        ]);
    }
    text
}

/// Names the topics that would not survive the loss of one disk.
fn unreplicated_line(status: &ClusterStatus) -> Option<String> {
    let (all, total) = (
        &status.unreplicated_topics,
        status.unreplicated_topics_total,
    );
    if total == 0 {
        return None;
    }
    let shown = &all[..MAX_NAMES.min(all.len())];
    let more = match (total as usize).saturating_sub(shown.len()) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let advice = match status.nodes.len().min(3) {
        0 | 1 => "more replicas need more nodes".to_owned(),
        replicas => format!("`chronik topic reassign TOPIC -r {replicas}` adds replicas"),
    };
    Some(format!(
        "{} with one replica would not survive the loss of a disk ({}{more}): {advice}",
        count_of(total.into(), "topic"),
        shown.join(", ")
    ))
}

/// What keeps the cluster from surviving the loss of a rack.
fn rack_lines(status: &ClusterStatus) -> Vec<String> {
    let mut lines = Vec::new();
    if status.not_spread > 0 {
        lines.push(format!(
            "{} in fewer racks than possible: `chronik cluster rebalance` or `fill` repairs that",
            count_of(status.not_spread.into(), "partition")
        ));
    }
    lines.extend(voters_line(status));
    if status.nodes.iter().any(|node| node.rack.is_some()) {
        let without_rack = status.nodes.iter().filter(|node| node.rack.is_none());
        lines.extend(without_rack.map(|node| {
            format!(
                "node {} has no rack, but others have: its replicas may share a rack with theirs",
                node.node
            )
        }));
    }
    lines
}

/// Names a rack without which no majority of the voters is left, if three racks would allow one.
fn voters_line(status: &ClusterStatus) -> Option<String> {
    let mut voters_by_rack = BTreeMap::<&str, usize>::new();
    for node in &status.nodes {
        if let Some(rack) = &node.rack {
            *voters_by_rack.entry(rack).or_default() += usize::from(node.votes());
        }
    }
    let total = status.nodes.iter().filter(|node| node.votes()).count();
    let (rack, voters) = voters_by_rack.iter().max_by_key(|(_, voters)| **voters)?;
    (voters_by_rack.len() >= 3 && *voters > 0 && 2 * voters >= total).then(|| {
        format!(
            "rack {} has {voters} of {}, so its loss stops the cluster: move votes with `chronik cluster voters promote` and `demote`",
            escape(rack),
            count_of(total as u64, "voter")
        )
    })
}

fn damage_section(status: &ClusterStatus) -> String {
    if status.damage.is_empty() {
        return String::new();
    }
    let shown = &status.damage[..MAX_ROWS.min(status.damage.len())];
    let rest = rows_left(status.damage.len(), shown.len());
    let advice = if status.without_intact_copy > 0 {
        let scope = scope_without_intact_copy(&status.damage);
        format!(
            "if you have a copy of the data directory, follow \"Restoring a segment from a copy\" in the manual\n\
             otherwise `chronik cluster accept-loss {scope}` gives up the records that have no intact copy\n"
        )
    } else {
        String::new()
    };
    format!("\ndamaged replicas\n{}{rest}{advice}", damage_table(shown))
}

fn unhealthy_table(partitions: &[UnhealthyRow]) -> String {
    let rows = partitions.iter().map(|it| {
        vec![
            it.topic.clone(),
            it.partition.to_string(),
            it.health.to_owned(),
            cell_or_dash(it.leader),
            join_ids(&it.replicas),
            join_ids(&it.isr),
            it.minimum.to_string(),
        ]
    });
    table(
        &[
            "TOPIC",
            "PARTITION",
            "HEALTH",
            "LEADER",
            "REPLICAS",
            "IN SYNC",
            "MINIMUM",
        ],
        rows,
    )
}

/// The last line of a list that was cut; empty if all rows are shown.
fn rows_left(total: usize, shown: usize) -> String {
    match total.saturating_sub(shown) {
        0 => String::new(),
        more => format!("and {more} more: --output json\n"),
    }
}

/// The number of partitions with each problem, the most severe first. `None` if nothing is known.
fn partition_summary(status: &ClusterStatus) -> Option<String> {
    let storage = status.object_storage.as_ref();
    let counts = [
        (status.offline, "offline"),
        (
            status.without_intact_copy,
            "without an intact copy of some records",
        ),
        (
            storage.map_or(0, |it| it.recovering_partitions),
            "loading from the object store",
        ),
        (status.under_minimum, "under min.insync.replicas"),
        (
            status.damaged.saturating_sub(status.without_intact_copy),
            "with a damaged replica",
        ),
        (status.under_replicated, "under-replicated"),
        (status.reassigning, "moving"),
    ];
    let mut problems: Vec<String> = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    // Without a leader of the metadata, the counts may be outdated.
    if problems.is_empty() && status.metadata.leader.is_some() {
        if status.not_preferred == 0 {
            return Some("all partitions are in sync".to_owned());
        }
        problems.push("all in sync".to_owned());
    }
    if status.not_preferred > 0 {
        let count = status.not_preferred;
        problems.push(format!("{count} not led by their preferred node"));
    }
    (!problems.is_empty()).then(|| format!("partitions: {}", problems.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_server::admin::proto::{
        Degradation, Drain, DrainState, Node, OperatorLease, RaftGroup, RaftMember, RaftProgress,
        RaftRole, StopGrant, UnreplicatedTopics,
    };

    fn answer() -> DescribeClusterResponse {
        let member = |node, role: RaftRole, progress| RaftMember {
            node,
            role: role.into(),
            progress,
            wants_vote: true,
            ..Default::default()
        };
        let progress = RaftProgress {
            matched_index: 90,
            last_contact_ms: Some(12),
            ..Default::default()
        };
        let node = |id, role: RaftRole| Node {
            id,
            kafka_address: format!("n{id}:9092"),
            role: role.into(),
            version: "0.1.0".to_owned(),
            leaders: 2,
            replicas: 4,
            ..Default::default()
        };
        DescribeClusterResponse {
            cluster_id: "c".to_owned(),
            raft: Some(RaftGroup {
                leader: Some(0),
                term: 2,
                committed: 100,
                members: vec![
                    member(0, RaftRole::Leader, None),
                    member(1, RaftRole::Voter, Some(progress)),
                ],
            }),
            nodes: vec![
                node(0, RaftRole::Leader),
                Node {
                    fenced: true,
                    ..node(1, RaftRole::Voter)
                },
            ],
            partitions: Some(PartitionCounts {
                topics: 1,
                partitions: 4,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn healthy(answer: DescribeClusterResponse) -> ClusterStatus {
        ClusterStatus::new(
            answer,
            ListUnhealthyPartitionsResponse::default(),
            Vec::new(),
        )
    }

    #[test]
    fn long_lists_are_cut_in_text() {
        let partition = UnhealthyPartition {
            topic: "t".to_owned(),
            health: PartitionHealth::Offline.into(),
            replicas: vec![0, 1],
            minimum: 1,
            ..Default::default()
        };
        let unhealthy = ListUnhealthyPartitionsResponse {
            partitions: vec![partition; MAX_ROWS + 1],
            total: 3000,
        };
        let shown = to_text(&ClusterStatus::new(answer(), unhealthy, Vec::new()));
        let lines: Vec<&str> = shown.lines().rev().take(MAX_ROWS + 2).collect();
        assert_eq!(lines[0], "and 2980 more: --output json");
        assert_eq!(
            lines[1],
            "t      0          offline  -       0,1                1"
        );
        assert_eq!(
            lines[MAX_ROWS + 1],
            "TOPIC  PARTITION  HEALTH   LEADER  REPLICAS  IN SYNC  MINIMUM"
        );
    }

    #[test]
    fn the_overview_of_a_healthy_cluster() {
        assert_eq!(
            to_text(&healthy(answer())),
            "cluster c: 2 nodes, 1 topic, 4 partitions\n\
             all partitions are in sync\n\n\
             NODE  ADDRESS  RACK  STATE   METADATA  LEADERS  REPLICAS  OUT OF SYNC  VERSION\n\
             0     n0:9092  -     active  leader    2        4         0            0.1.0\n\
             1     n1:9092  -     fenced  voter     2        4         0            0.1.0\n\n\
             metadata: leader 0, term 2, committed 100\n\n\
             NODE  ROLE    ADDRESS  BEHIND  HEARD      DIRECTORY\n\
             0     leader           -       -\n\
             1     voter            10      12 ms ago\n"
        );
    }

    #[test]
    fn a_degraded_node_is_named_with_its_cause_and_fenced_wins_in_the_table() {
        for (cause, state) in [("slow_disk", "degraded"), ("maintenance", "maintenance")] {
            let mut answer = answer();
            for node in &mut answer.nodes {
                node.degradation = Some(Degradation {
                    cause: cause.to_owned(),
                    description: "why".to_owned(),
                });
            }
            let status = healthy(answer);
            let shown = to_text(&status);
            assert_eq!(shown.lines().nth(2), Some("node 0 is degraded: why"));
            let table = nodes_table(&status.nodes);
            let states = table.lines().filter_map(|it| it.split_whitespace().nth(3));
            assert_eq!(states.collect::<Vec<_>>(), ["STATE", state, "fenced"]);
            let json = serde_json::to_value(&status).expect("it is JSON");
            assert_eq!(json["nodes"][0]["degradation"]["cause"], cause);
        }
    }

    #[test]
    fn partitions_that_a_restore_still_loads_are_not_called_healthy() {
        let restoring = DescribeClusterResponse {
            object_storage: Some(chronik_server::admin::proto::ObjectStorage {
                recovering_partitions: 3,
                ..Default::default()
            }),
            ..answer()
        };
        assert_eq!(
            to_text(&healthy(restoring)).lines().nth(1),
            Some("partitions: 3 loading from the object store")
        );
    }

    #[test]
    fn without_a_leader_no_partition_is_called_healthy() {
        let unled = DescribeClusterResponse {
            answered_by: 1,
            raft: Some(RaftGroup {
                leader: None,
                ..answer().raft.expect("a group")
            }),
            ..answer()
        };
        let shown = to_text(&healthy(unled));
        let summary: Vec<&str> = shown
            .lines()
            .take_while(|line| !line.is_empty())
            .skip(1)
            .collect();
        assert_eq!(
            summary,
            ["THE METADATA HAS NO LEADER: the state below is the last that node 1 knew"]
        );
    }

    #[test]
    fn partitions_with_another_leader_are_in_sync() {
        let after_failover = DescribeClusterResponse {
            partitions: Some(PartitionCounts {
                partitions: 9,
                not_preferred: 3,
                ..Default::default()
            }),
            ..answer()
        };
        assert_eq!(
            to_text(&healthy(after_failover)).lines().nth(1),
            Some("partitions: all in sync, 3 not led by their preferred node")
        );
    }

    #[test]
    fn partitions_in_too_few_racks_and_nodes_without_one_are_named() {
        let mut answer = answer();
        answer.nodes[0].rack = Some("a".to_owned());
        answer.partitions.get_or_insert_default().not_spread = 3;
        assert_eq!(
            rack_lines(&healthy(answer)),
            [
                "3 partitions in fewer racks than possible: `chronik cluster rebalance` or `fill` repairs that",
                "node 1 has no rack, but others have: its replicas may share a rack with theirs",
            ]
        );
    }

    #[test]
    fn topics_with_one_replica_are_named_with_what_the_nodes_allow() {
        for (nodes, advice) in [
            (1, "more replicas need more nodes"),
            (2, "`chronik topic reassign TOPIC -r 2` adds replicas"),
            (5, "`chronik topic reassign TOPIC -r 3` adds replicas"),
        ] {
            let names = ('a'..='g').map(String::from).collect();
            let answer = DescribeClusterResponse {
                nodes: vec![Node::default(); nodes],
                unreplicated_topics: Some(UnreplicatedTopics { names, total: 200 }),
                ..answer()
            };
            let expected = format!(
                "200 topics with one replica would not survive the loss of a disk (a, b, c, d, e and 195 more): {advice}"
            );
            assert_eq!(to_text(&healthy(answer)).lines().nth(2), Some(&*expected));
        }
    }

    #[test]
    fn the_most_severe_problem_comes_first() {
        let partitions = PartitionCounts {
            partitions: 9,
            under_replicated: 3,
            under_minimum: 2,
            offline: 1,
            reassigning: 4,
            not_preferred: 5,
            ..Default::default()
        };
        let troubled = DescribeClusterResponse {
            partitions: Some(partitions),
            drains: vec![Drain {
                node: 1,
                state: DrainState::Moving.into(),
                partitions_total: 9,
                partitions_left: 4,
                ..Default::default()
            }],
            stop: Some(StopGrant {
                node: 0,
                leaders_left: 2,
            }),
            operator: Some(OperatorLease {
                holder: "operator-0".to_owned(),
                epoch: 1,
            }),
            throttle_bytes_per_second: Some(1 << 20),
            ..answer()
        };
        let shown = to_text(&healthy(troubled));
        let summary: Vec<&str> = shown
            .lines()
            .take_while(|line| !line.is_empty())
            .skip(1)
            .collect();
        assert_eq!(
            summary,
            [
                "partitions: 1 offline, 2 under min.insync.replicas, 3 under-replicated, 4 moving, \
                 5 not led by their preferred node",
                "drain of node 1: 4 of 9 partitions left",
                "node 0 may stop: its partition leaders are moving to other nodes",
                "managed by the operator operator-0",
                "replica moves are limited to 1.00 MiB/s per node",
            ]
        );
    }
}
