//! `chronik cluster`: shows and administers the cluster through the gRPC port of any node.

mod accept_loss;
mod args;
mod clocks;
mod damage;
mod drain;
mod elect;
mod failover;
mod maintenance;
mod nodes;
mod object_storage;
mod partition_results;
mod reassign;
mod rebalance;
mod rebuild;
mod scrub;
mod status;
mod upgrade;
mod voters;

use args::NodeArgs;
use clap::{Args, Subcommand};
pub(super) use upgrade::upgrade_cluster;

use super::Failure;
use super::admin_service::{AdminArgs, AdminSource};
use super::args::GlobalArgs;

#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
    #[command(flatten)]
    admin: AdminArgs,
    #[arg(skip)]
    pub(super) admin_source: AdminSource,
    #[command(subcommand)]
    command: ClusterCommand,
}

impl ClusterArgs {
    /// The `--admin` flag that a suggested command needs to reach the same cluster.
    pub(super) fn admin_flag(&self) -> String {
        self.admin.admin_flag()
    }
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show the nodes, the metadata's Raft group, unhealthy and damaged partitions, backups, mirrors, drains and replica moves
    Status,
    /// List the nodes
    Nodes,
    /// Move all replicas away from a node and assign no new ones to it
    Drain(drain::DrainArgs),
    /// Cancel a drain; replicas that have already moved do not move back
    Undrain(NodeArgs),
    /// Move a fair share of replicas and leaders to new or empty nodes
    Fill(nodes::FillArgs),
    /// Move leaders and replicas until the nodes' disk use, traffic and leaders are even
    Rebalance(rebalance::RebalanceArgs),
    /// Remove a node from the cluster; it must be stopped and hold no replicas
    Remove(NodeArgs),
    /// Check whether a node can be stopped now, or should wait for other replicas or voters (exit
    /// code 1); partitions without another replica become unavailable in any case, and are listed
    CanStop(NodeArgs),
    /// Keep clients from waiting for a node while you work on it, without moving its replicas
    #[command(subcommand)]
    Maintenance(maintenance::MaintenanceCommand),
    /// List, start, cancel or throttle replica moves
    Reassign(reassign::ReassignArgs),
    /// Move leadership back to the preferred leaders, or force an unclean election
    Elect(elect::ElectArgs),
    /// Check all logs of running nodes for damage now; exit code 1 if any is left after the repairs
    Scrub(scrub::ScrubArgs),
    /// Give up the records of damaged partitions that have no intact copy, so that consumers can pass them
    AcceptLoss(accept_loss::AcceptLossArgs),
    /// Show the metadata's Raft group, or change its voters and leader
    Voters(voters::VotersArgs),
    /// Enable what a new release adds, once all nodes run it; they can't return to the earlier release
    /// afterwards
    Upgrade,
}

pub(super) async fn run(args: ClusterArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let connection = args.admin_source.connect(&args.admin, global).await?;
    let out = global.stdout();
    match args.command {
        ClusterCommand::Status => status::show(&connection, out).await,
        ClusterCommand::Nodes => nodes::list(&connection, out).await,
        ClusterCommand::Drain(args) => drain::run(&args, &connection, out).await,
        ClusterCommand::Undrain(args) => nodes::undrain(args, &connection, out).await,
        ClusterCommand::Fill(args) => nodes::fill(args, &connection, out).await,
        ClusterCommand::Rebalance(args) => rebalance::run(&args, &connection, global).await,
        ClusterCommand::Remove(args) => nodes::remove(args, &connection, out).await,
        ClusterCommand::CanStop(args) => nodes::can_stop(args, &connection, out).await,
        ClusterCommand::Maintenance(command) => maintenance::run(command, &connection, out).await,
        ClusterCommand::Reassign(args) => reassign::run(args, &connection, out).await,
        ClusterCommand::Elect(args) => elect::run(&args, &connection, out).await,
        ClusterCommand::Scrub(args) => scrub::run(&args, &connection, out).await,
        ClusterCommand::AcceptLoss(args) => accept_loss::run(&args, &connection, out).await,
        ClusterCommand::Upgrade => upgrade::run(&connection, out).await,
        ClusterCommand::Voters(args) => voters::run(args, &connection, out).await,
    }
}
