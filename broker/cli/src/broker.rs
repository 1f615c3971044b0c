//! `chronik broker`: the settings and the data directories of brokers.

use chronik_client::admin::{self, ConfigResource, LogDir, PartitionSelection};
use chronik_client::units::compact_size;
use clap::{Args, Subcommand};

use super::Failure;
use super::access::AccessArgs;
use super::args::GlobalArgs;
use super::confirm::ConfirmArgs;
use super::output::{ActionResult, cell_or_dash, table};
use super::settings::{self, SettingArgs};

#[derive(Debug, Subcommand)]
pub(super) enum BrokerCommand {
    /// Show or change the settings of one broker, or the defaults of all, while they run
    #[command(after_help = "Example: chronik broker config --set log.retention.ms=3d")]
    Config {
        /// Node id (default: what is set for all brokers)
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        node: Option<i32>,
        #[command(flatten)]
        settings: SettingArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
        #[command(flatten)]
        access: AccessArgs,
    },
    /// Show the data directories of the nodes that are alive, and the sizes of their replicas
    LogDirs(LogDirsArgs),
    /// Start to move a replica to another data directory of its node
    MoveReplica(MoveArgs),
}

#[derive(Debug, Args)]
pub(super) struct LogDirsArgs {
    /// Node id (default: all)
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    node: Option<i32>,
    /// List the replicas of this topic
    #[arg(short, long)]
    topic: Option<String>,
    /// List all replicas
    #[arg(long, conflicts_with = "topic")]
    replicas: bool,
}

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// Node id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    /// The partition
    #[arg(value_name = "TOPIC:PARTITION", value_parser = parse_partition)]
    partition: (String, i32),
    /// Absolute path of the data directory on the node; the replica's current one cancels a move
    #[arg(value_name = "DIR")]
    dir: String,
}

fn parse_partition(text: &str) -> Result<(String, i32), &'static str> {
    const SYNTAX: &str = "must be TOPIC:PARTITION";
    let selection: PartitionSelection = text.parse().map_err(|_| SYNTAX)?;
    match Vec::from_iter(selection.partitions.unwrap_or_default())[..] {
        [index] => Ok((selection.topic, index)),
        _ => Err(SYNTAX),
    }
}

pub(super) async fn run(command: BrokerCommand, global: &GlobalArgs) -> Result<(), Failure> {
    match command {
        BrokerCommand::Config {
            node,
            settings,
            confirm,
            access,
        } => match (access.admin(), node) {
            (Some(admin), None) => {
                settings::run_at_admin_port(admin, settings, confirm, global).await
            }
            (Some(_), Some(_)) => Err(Failure::Usage(
                "--admin only reaches the settings for all brokers; leave out the node id"
                    .to_owned(),
            )),
            (None, _) => {
                let resource = node.map_or(ConfigResource::AllBrokers, ConfigResource::Broker);
                settings::run(resource, settings, Some(confirm), global).await
            }
        },
        BrokerCommand::LogDirs(args) => show_log_dirs(args, global).await,
        BrokerCommand::MoveReplica(args) => {
            let client = global.connect().await?;
            admin::move_replica(&client, args.node, &args.partition, &args.dir).await?;
            let name = format!("{}-{}", args.partition.0, args.partition.1);
            let detail = format!("to {} on node {}", args.dir, args.node);
            let result = ActionResult::new("started", "move", name).with_detail(detail);
            global.stdout().print_results(&[result])
        }
    }
}

async fn show_log_dirs(args: LogDirsArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let topic = match &args.topic {
        Some(name) => Some(client.topic(name).await?),
        None => None,
    };
    let dirs = admin::describe_log_dirs(&client, args.node, topic.as_ref()).await?;
    global.stdout().print(&dirs, |dirs| {
        if args.replicas || topic.is_some() {
            replica_table(dirs)
        } else {
            dir_table(dirs)
        }
    })
}

fn dir_table(dirs: &[LogDir]) -> String {
    let rows = dirs.iter().map(|dir| {
        vec![
            dir.node.to_string(),
            dir.path.clone(),
            if dir.online { "online" } else { "offline" }.to_owned(),
            dir.replicas.len().to_string(),
            compact_size(dir.replicas.iter().map(|it| it.bytes).sum()),
            cell_or_dash(dir.free_bytes.map(compact_size)),
        ]
    });
    table(&["NODE", "DIR", "STATE", "REPLICAS", "SIZE", "FREE"], rows)
}

fn replica_table(dirs: &[LogDir]) -> String {
    let rows = dirs.iter().flat_map(|dir| {
        dir.replicas.iter().map(move |replica| {
            let note = |lag| format!("moving here; {lag} offsets behind");
            vec![
                dir.node.to_string(),
                dir.path.clone(),
                replica.topic.clone(),
                replica.partition.to_string(),
                compact_size(replica.bytes),
                replica.move_lag.map_or_default(note),
            ]
        })
    });
    table(&["NODE", "DIR", "TOPIC", "PARTITION", "SIZE", ""], rows)
}
