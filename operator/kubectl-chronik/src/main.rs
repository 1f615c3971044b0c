//! `kubectl chronik`, a plugin for kubectl. It runs kubectl for every request, and so uses the caller's
//! configuration and permissions.
//!
//! Reading order: [`kubectl`] (runs kubectl), then the commands: [`status`], [`brokers`], [`roll`],
//! [`console`], [`bundle`].

mod brokers;
mod bundle;
mod console;
mod kubectl;
mod roll;
mod status;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use kubectl::Kubectl;

/// Inspect and manage Chronik clusters on Kubernetes
#[derive(Debug, Parser)]
#[command(
    name = "kubectl-chronik",
    bin_name = "kubectl chronik",
    version,
    arg_required_else_help = true
)]
struct Arguments {
    /// Namespace of the cluster; by default the one of kubectl's context
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    /// Context in the kubeconfig file
    #[arg(long, global = true)]
    context: Option<String>,
    /// Path to the kubeconfig file
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the clusters, or show the operation in progress, the conditions and the nodes of one
    Status {
        /// Name of the cluster; all are listed by default
        cluster: Option<String>,
    },
    /// List the nodes and their state, as reported by the brokers
    Nodes(ClusterArgument),
    /// List the topics, or show the partitions and settings of one; this needs no Kafka user
    Topics {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Name of the topic; all are listed by default
        topic: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// List the consumer groups with their lag, or show the members and offsets of one; this needs no
    /// Kafka user
    Groups {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Name of the group; all are listed by default
        group: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// List the mirrors, or show all topics, partitions and groups of one with their present lag
    Mirrors {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Name of the mirror; all are listed by default
        mirror: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Forward a local port to the web console, and print its URL
    Console {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Local port; 0 for any free one
        #[arg(short, long, default_value_t = console::PORT)]
        port: u16,
    },
    /// Move leaders and replicas so that disk use, traffic and leaders of all nodes are even
    Rebalance {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Only show the plan, and the load of each node before and after it
        #[arg(long, group = "mode")]
        dry_run: bool,
        /// Begin the moves, and don't wait for their end
        #[arg(long, group = "mode")]
        detach: bool,
        /// Show the progress of the rebalance
        #[arg(long, group = "mode")]
        status: bool,
        /// Cancel the rebalance; finished moves stay
        #[arg(long, group = "mode")]
        cancel: bool,
        /// Further options of `chronik cluster rebalance`
        #[arg(last = true, value_name = "OPTION")]
        options: Vec<String>,
    },
    /// Take a backup now, and wait until it is in the object store
    Backup {
        #[command(flatten)]
        cluster: ClusterArgument,
        #[command(flatten)]
        action: BackupAction,
    },
    /// Move all replicas to other nodes, and assign no new ones to the node
    Drain {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Id of the node
        node: i32,
        /// Stop draining the node; replicas that were moved are not moved back
        #[arg(long)]
        cancel: bool,
    },
    /// Restart the nodes one after the other, each as soon as that is safe
    Roll {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Restart only the nodes of this pool
        #[arg(long)]
        pool: Option<String>,
    },
    /// Print the logs of the brokers
    Logs {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Print only the log of this node
        #[arg(long)]
        node: Option<i32>,
        /// Print new lines as they are written
        #[arg(short, long)]
        follow: bool,
        /// Print only lines that are newer than this duration, such as 10m
        #[arg(long)]
        since: Option<String>,
    },
    /// Collect resources, events, logs and the brokers' status into an archive for support; it
    /// contains neither Secrets nor records
    Bundle {
        #[command(flatten)]
        cluster: ClusterArgument,
        /// Path of the archive; by default CLUSTER-bundle.tar.gz, with a number if that exists
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Namespace of the operator, whose log is collected; by default all namespaces are searched
        #[arg(long, value_name = "NAMESPACE")]
        operator_namespace: Option<String>,
    },
}

#[derive(Debug, Args)]
struct BackupAction {
    /// List the backups in the object store instead
    #[arg(long, group = "action")]
    list: bool,
    /// Check instead that the newest backup is whole
    #[arg(long, group = "action")]
    verify: bool,
    /// Show the state of the cluster and its backups instead, as reported by the brokers
    #[arg(long, group = "action")]
    status: bool,
    /// Further arguments of `chronik backup now`, `list` or `verify`
    #[arg(last = true, value_name = "ARGUMENT")]
    arguments: Vec<String>,
}

impl BackupAction {
    /// The arguments of `chronik`. In a pod it finds the store's settings in its environment.
    fn command(&self) -> Vec<&str> {
        let command = match self {
            Self { list: true, .. } => ["backup", "list"],
            Self { verify: true, .. } => ["backup", "verify"],
            Self { status: true, .. } => ["cluster", "status"],
            _ => ["backup", "now"],
        };
        let further = self.arguments.iter().map(String::as_str);
        command.into_iter().chain(further).collect()
    }
}

#[derive(Debug, Args)]
struct OutputArgument {
    /// Output format
    #[arg(id = "output", short, long, value_name = "FORMAT", default_value = "table", value_parser = ["table", "json"])]
    format: String,
}

/// The arguments of `chronik` that list the objects of a kind, or describe one, through the admin port.
fn inspection<'a>(
    kind: &'a str,
    list: &[&'a str],
    name: Option<&'a str>,
    output: &'a OutputArgument,
) -> Vec<&'a str> {
    let options = ["--output", &output.format, "--admin"];
    match name {
        // A name may begin with a dash.
        Some(name) => [&[kind, "describe"][..], &options, &["--", name]].concat(),
        None => [&[kind], list, &options].concat(),
    }
}

#[derive(Debug, Args)]
struct ClusterArgument {
    /// Name of the cluster
    #[arg(id = "cluster", value_name = "CLUSTER")]
    name: String,
}

fn main() -> ExitCode {
    let Arguments {
        namespace,
        context,
        kubeconfig,
        command,
    } = Arguments::parse();
    let kubectl = Kubectl::new(namespace, context, kubeconfig);
    let result = match command {
        Command::Status { cluster } => status::show(&kubectl, cluster.as_deref()),
        Command::Nodes(cluster) => {
            brokers::run_chronik(&kubectl, &cluster.name, &["cluster", "nodes"])
        }
        Command::Topics {
            cluster,
            topic,
            output,
        } => {
            let arguments = inspection("topic", &["list"], topic.as_deref(), &output);
            brokers::run_chronik(&kubectl, &cluster.name, &arguments)
        }
        Command::Groups {
            cluster,
            group,
            output,
        } => {
            let arguments = inspection("group", &["list", "--lag"], group.as_deref(), &output);
            brokers::run_chronik(&kubectl, &cluster.name, &arguments)
        }
        Command::Mirrors {
            cluster,
            mirror,
            output,
        } => {
            let arguments = match &mirror {
                Some(name) => vec!["mirror", "describe", "--output", &output.format, "--", name],
                None => vec!["mirror", "list", "--output", &output.format],
            };
            brokers::run_chronik(&kubectl, &cluster.name, &arguments)
        }
        Command::Rebalance {
            cluster,
            dry_run,
            detach,
            status,
            cancel,
            options,
        } => {
            let modes = [
                (dry_run, "--dry-run"),
                (detach, "--detach"),
                (status, "--status"),
                (cancel, "--cancel"),
            ];
            let mut arguments = vec!["cluster", "rebalance"];
            arguments.extend(
                modes
                    .iter()
                    .filter(|(is_set, _)| *is_set)
                    .map(|(_, flag)| *flag),
            );
            arguments.extend(options.iter().map(String::as_str));
            brokers::run_chronik(&kubectl, &cluster.name, &arguments)
        }
        Command::Drain {
            cluster,
            node,
            cancel,
        } => {
            let verb = if cancel { "undrain" } else { "drain" };
            brokers::run_chronik(
                &kubectl,
                &cluster.name,
                &["cluster", verb, &node.to_string()],
            )
        }
        Command::Backup { cluster, action } => {
            brokers::run_chronik(&kubectl, &cluster.name, &action.command())
        }
        Command::Console { cluster, port } => console::forward(&kubectl, &cluster.name, port),
        Command::Roll { cluster, pool } => roll::roll(&kubectl, &cluster.name, pool.as_deref()),
        Command::Logs {
            cluster,
            node,
            follow,
            since,
        } => brokers::logs(&kubectl, &cluster.name, node, follow, since.as_deref()),
        Command::Bundle {
            cluster,
            output,
            operator_namespace,
        } => bundle::collect(
            &kubectl,
            &cluster.name,
            output,
            operator_namespace.as_deref(),
        ),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("kubectl chronik: {why}");
            ExitCode::FAILURE
        }
    }
}
