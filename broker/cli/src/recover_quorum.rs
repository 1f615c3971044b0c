//! `chronik recover-quorum`: makes a stopped node the only voter, after the loss of most voters.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::disk::real::RealDisk;
use chronik_base::io::rng::Rng;
use chronik_core::metadata::{ClusterVersion, PartitionRisk};
use chronik_server::datadir::{DataDir, DataDirError, RecoveryPlan};
use clap::Args;
use serde::Serialize;

use super::Failure;
use super::args::GlobalArgs;
use super::confirm::confirm;
use super::output::{count_of, table};

#[derive(Debug, Args)]
#[command(
    after_help = "Use it only if a majority of the voters is gone for good, and on one survivor only: the one \
                  whose last entry has the highest term, and then the highest index."
)]
pub(super) struct RecoverQuorumArgs {
    /// The data directory with the metadata of a stopped voter or learner
    #[arg(value_name = "DATA_DIR")]
    data_dir: PathBuf,
    /// The nodes that are gone for good. All others keep their data [default: all other voters]
    #[arg(long, value_name = "NODE,…", value_delimiter = ',', value_parser = parse_node)]
    lost: Option<Vec<NodeId>>,
    /// Show what may be lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// State that the lost nodes are wiped or can't be reached by any client, instead of being asked; required if standard input is not a terminal
    #[arg(short, long)]
    yes: bool,
}

fn parse_node(text: &str) -> Result<NodeId, String> {
    let id = text.parse::<i32>().ok().and_then(|it| it.try_into().ok());
    id.ok_or_else(|| "a node id is a number from 0 on".to_owned())
}

#[derive(Serialize)]
struct Report {
    /// `planned`, `recovered` or `unchanged`.
    outcome: &'static str,
    cluster_id: String,
    node: i32,
    /// Absent if the node was the only voter already.
    #[serde(flatten)]
    plan: Option<PlanReport>,
}

#[derive(Serialize)]
struct PlanReport {
    last_term: u64,
    last_index: u64,
    lost_nodes: Vec<i32>,
    kept_nodes: Vec<i32>,
    partitions: usize,
    partitions_at_risk: Vec<RiskRow>,
    paused_mirrors: Vec<String>,
    takes_over_object_store: bool,
    raised_cluster_version: Option<u32>,
}

#[derive(Serialize)]
struct RiskRow {
    topic: String,
    partition: i32,
    /// `no_replica`, `not_in_sync` or `waits`.
    risk: &'static str,
    /// The survivor that is going to lead.
    leader: Option<i32>,
    #[serde(skip)]
    text: String,
}

impl PlanReport {
    fn new(plan: &RecoveryPlan) -> Self {
        let numbers = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|it| it.get()).collect();
        let rows = plan.at_risk.iter().map(|(risk, topic, partition)| {
            let (risk, leader, text) = match *risk {
                PartitionRisk::NoReplica => (
                    "no_replica",
                    None,
                    "no survivor has a replica: it stays offline".to_owned(),
                ),
                PartitionRisk::NotInSync(node) => (
                    "not_in_sync",
                    Some(node.get()),
                    format!("node {node} was not in sync: the newest records may be lost"),
                ),
                PartitionRisk::WaitsFor(node) => (
                    "waits",
                    Some(node.get()),
                    format!("offline until node {node} is back, which was in sync"),
                ),
            };
            RiskRow {
                topic: topic.to_string(),
                partition: partition.get(),
                risk,
                leader,
                text,
            }
        });
        Self {
            last_term: plan.last_entry.0,
            last_index: plan.last_entry.1,
            lost_nodes: numbers(&plan.lost),
            kept_nodes: numbers(&plan.kept),
            partitions: plan.partitions,
            partitions_at_risk: rows.collect(),
            paused_mirrors: plan.mirrors.iter().map(ToString::to_string).collect(),
            takes_over_object_store: plan.has_object_store,
            raised_cluster_version: plan.raised_version.map(ClusterVersion::get),
        }
    }

    fn text(&self, cluster_id: &str, node: i32) -> String {
        let list = |nodes: &[i32]| match nodes {
            [] => "none".to_owned(),
            _ => (nodes.iter().map(i32::to_string).collect::<Vec<_>>()).join(", "),
        };
        let mut lines = vec![
            format!("survivor:     node {node} of cluster {cluster_id}"),
            format!(
                "last entry:   term {}, index {}",
                self.last_term, self.last_index
            ),
            format!("lost nodes:   {}", list(&self.lost_nodes)),
            format!("other nodes:  {}", list(&self.kept_nodes)),
            format!(
                "in sync here: {} of {}",
                self.partitions - self.partitions_at_risk.len(),
                count_of(self.partitions as u64, "partition")
            ),
            String::new(),
            "Whatever the cluster did after that entry is lost: changes of topics, settings, users and ACLs,"
                .to_owned(),
            "and records that were written without the survivors. The data directories of the lost nodes can"
                .to_owned(),
            "never be used in this cluster again. Lost voters that came back together, out of this node's reach,"
                .to_owned(),
            "would acknowledge records that this cluster never gets. Writes with acks=all wait until partitions"
                .to_owned(),
            "have min.insync.replicas copies again.".to_owned(),
        ];
        if self.takes_over_object_store {
            lines.push("The cluster begins a new timeline in its object store.".to_owned());
        }
        if !self.paused_mirrors.is_empty() {
            let names = self.paused_mirrors.join(", ");
            lines.push(format!("These mirrors are paused: {names}."));
        }
        if let Some(version) = self.raised_cluster_version {
            lines.push(format!(
                "The cluster version becomes {version}, so all nodes need this release."
            ));
        }
        let mut text = lines.join("\n") + "\n";
        if !self.partitions_at_risk.is_empty() {
            let rows = (self.partitions_at_risk.iter())
                .map(|it| vec![it.topic.clone(), it.partition.to_string(), it.text.clone()]);
            text += "\n";
            text += &table(&["TOPIC", "PARTITION", "RISK"], rows);
        }
        text
    }
}

impl Report {
    fn details(&self) -> String {
        let plan = self.plan.as_ref();
        plan.map_or_else(String::new, |it| {
            it.text(&self.cluster_id, self.node) + "\n"
        })
    }
}

pub(super) fn run(args: RecoverQuorumArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let dir = open(&args)?;
    let names_lost_nodes = args.lost.is_some();
    let lost = args.lost.map(BTreeSet::from_iter);
    let plan = dir.plan_quorum_recovery(lost, Rng::from_os().uuid());
    let plan = plan.map_err(|why| Failure::Usage(why.to_string()))?;
    let node = dir.identity().node;
    let mut report = Report {
        outcome: plan.as_ref().map_or("unchanged", |_| "planned"),
        cluster_id: dir.identity().cluster_id.clone(),
        node: node.get(),
        plan: plan.as_ref().map(PlanReport::new),
    };
    let mut details = report.details();
    let result = match plan {
        None if names_lost_nodes => format!(
            "node {node} is the only voter already: nothing was changed. If an earlier run has left out a lost node, start this one, and replace or remove that node"
        ),
        None => format!("node {node} is the only voter already: nothing was changed"),
        Some(_) if args.dry_run => "dry run: nothing was changed".to_owned(),
        Some(plan) => {
            let action = format!(
                "confirm that the lost nodes are wiped or can't be reached by any client, and make node {node} the only voter"
            );
            if !args.yes && !confirm(&std::mem::take(&mut details), &action)? {
                return Err(Failure::Failed("nothing was changed".to_owned()));
            }
            dir.recover_quorum(&plan)
                .map_err(|why| Failure::Failed(format!("{why}; repeat the command")))?;
            report.outcome = "recovered";
            format!(
                "node {node} is the only voter: start it, and then the replacements with it among their seeds or initial voters"
            )
        }
    };
    global
        .stdout()
        .print(&report, |_| format!("{details}{result}\n"))
}

fn open(args: &RecoverQuorumArgs) -> Result<DataDir, Failure> {
    let path = &args.data_dir;
    let opened = DataDir::open_stopped(Arc::new(RealDisk), path).map_err(|why| match why {
        DataDirError::InUse(_) => Failure::Usage(format!("{why}; stop its node first")),
        DataDirError::OnlyPartitions(_) => Failure::Usage(format!(
            "{} has only partitions: name the node's data directory that has wal/__meta",
            path.display()
        )),
        DataDirError::Io { .. } if path.is_dir() => Failure::Failed(why.to_string()),
        _ => Failure::Usage(why.to_string()),
    })?;
    opened.ok_or_else(|| {
        Failure::Usage(format!(
            "{} is not the data directory of a node that was part of a cluster",
            path.display()
        ))
    })
}
