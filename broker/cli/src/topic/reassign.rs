//! `chronik topic reassign`: moves a topic's replicas to other nodes, or changes the replication
//! factor. It uses only Kafka's own APIs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_client::admin::{self, PartitionReassignment};
use chronik_client::{ClientError, NetworkClient, PartitionMetadata, TopicMetadata};
use chronik_core::metadata::spread::Standing;
use clap::Args;
use kafka_wire::DescribeClusterResponse;
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;

use crate::Failure;
use crate::args::GlobalArgs;
use crate::output::{ActionResult, count_of, join_ids};
use crate::replica_moves::{MoveProgress, wait_unless_interrupted, warn_of_fenced_targets};
use chronik_server::admin::replica_plan::{CandidateNode, plan_replicas};

/// How often to ask for the state of the moves.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long no broker may answer before the command gives up. The moves continue.
const OUTAGE_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct ReassignArgs {
    /// Name of the topic
    name: String,
    /// Nodes that may hold replicas (default: all active nodes)
    #[arg(long, value_name = "NODE[,…]", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    to: Vec<i32>,
    /// Replicas per partition (default: unchanged)
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Cancel the current moves and restore the replicas from before them
    #[arg(long, conflicts_with_all = ["to", "replication_factor", "dry_run"])]
    cancel: bool,
    /// Only show what would move
    #[arg(long)]
    dry_run: bool,
    /// Change nothing, and print the moves as a plan for chronik cluster reassign start
    #[arg(long, conflicts_with = "cancel")]
    export: bool,
    /// Return as soon as the moves have started; they continue in the background
    #[arg(long)]
    detach: bool,
}

#[derive(Serialize)]
struct PlannedMove {
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
}

pub(super) async fn run(args: ReassignArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    if args.cancel {
        return cancel(&client, &args.name, global).await;
    }
    let mut topic = client.topic(&args.name).await?;
    let moving = admin::list_reassignments(&client, &args.name).await?;
    remove_leaving_replicas(&mut topic.partitions, &moving);
    let cluster = admin::describe_cluster(&client).await?;
    let mut candidates = candidate_nodes(&cluster, &args.to)?;
    avoid_drained_nodes(&client, &topic, &mut candidates).await?;
    let replication_factor = args.replication_factor.map(usize::from);
    let current: Vec<Vec<i32>> = topic
        .partitions
        .iter()
        .map(|partition| partition.replicas.clone())
        .collect();
    let planned = plan_replicas(&current, &candidates, replication_factor)
        .map_err(|why| Failure::Usage(why.to_string()))?;
    let moves = planned_moves(&topic.partitions, planned);
    warn_of_fenced_targets(
        moves.iter().flat_map(|it| it.to.iter().copied()),
        &fenced_nodes(&cluster),
    );
    if args.export {
        let partition = |it: &PlannedMove| json!({"topic": args.name, "partition": it.partition, "replicas": it.to});
        let partitions: Vec<_> = moves.iter().map(partition).collect();
        let plan = json!({"version": 1, "partitions": partitions});
        return global.stdout().print(&plan, |plan| format!("{plan:#}\n"));
    }
    if !args.dry_run && !moves.is_empty() {
        let targets: Vec<(i32, Option<Vec<i32>>)> = moves
            .iter()
            .map(|it| (it.partition, Some(it.to.clone())))
            .collect();
        admin::alter_reassignments(&client, &args.name, &targets).await?;
        if !args.detach {
            let still_running = format!(
                "the moves of topic {} continue in the background; to cancel them: chronik topic reassign {} --cancel{}",
                args.name,
                args.name,
                global.bootstrap_flag()
            );
            wait_unless_interrupted(
                &still_running,
                wait_for_moves(moves.len(), || moves_in_progress(&client, &args.name)),
            )
            .await?;
        }
    }
    global
        .stdout()
        .if_empty("no replica needs to move")
        .print_table(&["PARTITION", "FROM", "TO"], &moves, |it| {
            vec![
                it.partition.to_string(),
                join_ids(&it.from),
                join_ids(&it.to),
            ]
        })
}

async fn cancel(
    client: &Arc<NetworkClient>,
    topic: &str,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let moving = admin::list_reassignments(client, topic).await?;
    let targets: Vec<(i32, Option<Vec<i32>>)> =
        moving.iter().map(|it| (it.partition, None)).collect();
    if targets.is_empty() {
        return Err(Failure::Failed(format!(
            "topic {topic}: no replicas are being moved"
        )));
    }
    admin::alter_reassignments(client, topic, &targets).await?;
    let cancelled = moving
        .iter()
        .map(|it| ActionResult::new("cancelled", "move", format!("{topic}-{}", it.partition)));
    global
        .stdout()
        .print_results(&cancelled.collect::<Vec<_>>())
}

/// The nodes that are registered but fenced.
fn fenced_nodes(cluster: &DescribeClusterResponse) -> BTreeSet<i32> {
    cluster
        .brokers
        .iter()
        .filter(|node| node.is_fenced)
        .map(|node| node.broker_id)
        .collect()
}

/// The requested nodes, or all active nodes if none are requested.
fn candidate_nodes(
    cluster: &DescribeClusterResponse,
    requested: &[i32],
) -> Result<Vec<CandidateNode>, Failure> {
    let known: BTreeMap<i32, CandidateNode> = cluster
        .brokers
        .iter()
        .map(|it| {
            let candidate = CandidateNode {
                node: it.broker_id,
                rack: it.rack.as_ref().map(ToString::to_string),
                standing: Standing {
                    is_away: it.is_fenced,
                    is_avoided: false,
                },
            };
            (it.broker_id, candidate)
        })
        .collect();
    if requested.is_empty() {
        return Ok(known
            .into_values()
            .filter(|candidate| !candidate.standing.is_away)
            .collect());
    }
    let candidate = |node: &i32| {
        let candidate = known.get(node).cloned();
        candidate.ok_or_else(|| {
            let nodes: Vec<i32> = known.keys().copied().collect();
            Failure::Usage(format!(
                "there is no node {node}; the cluster has the nodes {}",
                join_ids(&nodes)
            ))
        })
    };
    requested.iter().map(candidate).collect()
}

/// Marks the nodes that are drained, so that no replica moves there for the sake of their rack.
async fn avoid_drained_nodes(
    client: &NetworkClient,
    topic: &TopicMetadata,
    candidates: &mut [CandidateNode],
) -> Result<(), ClientError> {
    if candidates.iter().all(|it| it.rack.is_none()) {
        return Ok(());
    }
    for candidate in candidates.iter_mut().filter(|it| !it.standing.is_away) {
        let dirs = admin::describe_log_dirs(client, Some(candidate.node), Some(topic)).await?;
        candidate.standing.is_avoided = dirs.iter().any(|dir| dir.cordoned);
    }
    Ok(())
}

/// Removes the replicas that current moves will remove. Until then, the metadata lists them beside
/// the new ones.
fn remove_leaving_replicas(partitions: &mut [PartitionMetadata], moving: &[PartitionReassignment]) {
    for partition in partitions {
        let is_leaving = |node: &i32| {
            moving
                .iter()
                .any(|it| it.partition == partition.index && it.removing.contains(node))
        };
        partition.replicas.retain(|node| !is_leaving(node));
    }
}

/// The partitions whose replicas change.
fn planned_moves(partitions: &[PartitionMetadata], planned: Vec<Vec<i32>>) -> Vec<PlannedMove> {
    let moves = partitions.iter().zip(planned).map(|(now, to)| PlannedMove {
        partition: now.index,
        from: now.replicas.clone(),
        to,
    });
    moves.filter(|it| it.from != it.to).collect()
}

/// Waits until no moves are in progress. `poll` returns their number and what blocks them. Brokers
/// may restart in the meantime.
async fn wait_for_moves(
    total: usize,
    poll: impl AsyncFn() -> Result<(usize, String), ClientError>,
) -> Result<(), Failure> {
    let mut progress = MoveProgress::new();
    let mut last_answer = Instant::now();
    loop {
        match poll().await {
            Ok((0, _)) => return Ok(()),
            Ok((moving, blocked)) => {
                last_answer = Instant::now();
                let done = total.saturating_sub(moving);
                progress.show(done as u64, total as u64, blocked);
            }
            Err(why) if why.is_retriable() && last_answer.elapsed() < OUTAGE_TIMEOUT => {}
            Err(why) => return Err(why.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The number of a topic's partitions that are being moved, and what blocks them.
async fn moves_in_progress(
    client: &Arc<NetworkClient>,
    topic: &str,
) -> Result<(usize, String), ClientError> {
    let moving = admin::list_reassignments(client, topic).await?;
    if moving.is_empty() {
        return Ok((0, String::new()));
    }
    let partitions = client.topic(topic).await?.partitions;
    let fenced = fenced_nodes(&admin::describe_cluster(client).await?);
    Ok((moving.len(), blocked_reason(&partitions, &moving, &fenced)))
}

/// Why moves make no progress, as a suffix of the progress line. Empty if nothing blocks them.
fn blocked_reason(
    partitions: &[PartitionMetadata],
    moving: &[PartitionReassignment],
    fenced: &BTreeSet<i32>,
) -> String {
    let is_moving = |index: i32| moving.iter().any(|it| it.partition == index);
    let leaderless = partitions
        .iter()
        .filter(|it| it.leader.is_none() && is_moving(it.index))
        .count();
    let down: BTreeSet<i32> = moving
        .iter()
        .flat_map(|it| &it.adding)
        .copied()
        .filter(|it| fenced.contains(it))
        .collect();
    let leaderless = (leaderless > 0).then(|| {
        format!(
            "; no leader to copy from: {}",
            count_of(leaderless as u64, "partition")
        )
    });
    let down = (!down.is_empty())
        .then(|| format!("; not alive: node {}", join_ids(&Vec::from_iter(down))));
    [leaderless, down].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_that_replaces_another_one_keeps_the_number_of_replicas() {
        let mut partitions = [0, 1].map(|index| PartitionMetadata {
            index,
            leader: Some(0),
            leader_epoch: 0,
            replicas: vec![4, 0],
            isr: vec![0],
        });
        let moving = [PartitionReassignment {
            partition: 1,
            adding: vec![4],
            removing: vec![0],
        }];
        remove_leaving_replicas(&mut partitions, &moving);
        let current = partitions.map(|partition| partition.replicas);
        assert_eq!(current, [vec![4, 0], vec![4]]);
        let candidates = [5, 6].map(|node| CandidateNode {
            node,
            ..CandidateNode::default()
        });
        let planned = plan_replicas(&current, &candidates, None).expect("enough");
        let counts: Vec<usize> = planned.iter().map(Vec::len).collect();
        assert_eq!(counts, [2, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_moves_survives_a_restart_of_the_broker_but_no_lasting_outage() {
        let polls = std::cell::Cell::new(0);
        let poll = |ends_at: u32| {
            let polls = &polls;
            async move || match polls.replace(polls.get() + 1) {
                0 => Ok((1, String::new())),
                poll if poll == ends_at => Ok((0, String::new())),
                _ => Err(ClientError::Connection {
                    address: "a:1".to_owned(),
                    why: "closed".to_owned(),
                }),
            }
        };
        let waited = wait_for_moves(1, poll(3)).await;
        assert!(waited.is_ok() && polls.replace(0) == 4, "{waited:?}");
        let waited = wait_for_moves(1, poll(u32::MAX)).await;
        assert!(matches!(waited, Err(Failure::Broker(_))), "{waited:?}");
    }

    #[test]
    fn a_blocked_move_says_why() {
        let partition = |index, leader| PartitionMetadata {
            index,
            leader,
            leader_epoch: 0,
            replicas: vec![0, 4],
            isr: vec![],
        };
        let moving = |partition| PartitionReassignment {
            partition,
            adding: vec![4],
            removing: vec![0],
        };
        let partitions = [
            partition(0, None),
            partition(1, Some(0)),
            partition(2, None),
        ];
        let (none, four) = (BTreeSet::new(), BTreeSet::from([4, 5]));
        assert_eq!(blocked_reason(&partitions, &[moving(1)], &none), "");
        assert_eq!(
            blocked_reason(&partitions, &[moving(0), moving(1)], &none),
            "; no leader to copy from: 1 partition"
        );
        assert_eq!(
            blocked_reason(&partitions, &[moving(1)], &four),
            "; not alive: node 4"
        );
    }
}
