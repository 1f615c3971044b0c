//! The command line: one module per command, and what the commands share: global flags, output
//! formats and exit codes.

mod access;
mod acl;
mod address_flags;
mod admin_port;
mod admin_service;
mod args;
mod backup;
mod bench;
mod broker;
mod certificate;
mod cluster;
mod completions;
mod confirm;
mod consume;
mod delete;
mod dev;
mod dump;
mod escape;
mod exit;
mod group;
mod kafka_flags;
mod man;
mod mirror;
mod output;
mod produce;
mod progress;
mod quota;
mod record_loss;
mod recover_quorum;
pub mod reference;
mod registry_access;
mod replica_moves;
mod schema;
mod settings;
mod start;
mod topic;
mod transaction;
mod user;
mod verify;
mod version;

use std::ffi::OsString;
use std::process::ExitCode;

use address_flags::AddressFlags;
use admin_service::AdminSource;
use args::GlobalArgs;
use clap::parser::ValueSource;
use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand};
pub use exit::Failure;
use futures::future::LocalBoxFuture;

/// A Kafka-compatible broker and its command-line tools.
#[derive(Parser)]
#[command(
    name = "chronik",
    version,
    propagate_version = true,
    max_term_width = 120,
    arg_required_else_help = true
)]
#[command(after_help = "Exit codes: 0 success, 1 failure, 2 wrong usage or configuration.")]
struct Cli {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a broker node
    Start(start::StartArgs),
    /// Run a development cluster on this machine
    Dev(dev::DevArgs),
    /// List, create, describe, configure, reassign and delete topics, and delete their records
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Write lines, exported records or files to a topic
    Produce(produce::ProduceArgs),
    /// Print or export the records of topics
    Consume(consume::ConsumeArgs),
    /// List, describe, configure, reset and delete consumer, share and streams groups
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// List, register, check, delete and import the schemas of a schema registry
    Schema(schema::SchemaArgs),
    /// List, describe and abort transactions, and find those that hang
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// List, create and delete users, and change their passwords
    User(user::UserArgs),
    /// List, add and remove ACLs, which say what each user may do
    Acl(acl::AclArgs),
    /// List, set and remove quotas, which limit what clients may use
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Show and change the settings of brokers, and show their data directories
    #[command(subcommand)]
    Broker(broker::BrokerCommand),
    /// Show the cluster's status and administer its nodes
    Cluster(cluster::ClusterArgs),
    /// Take, list, verify and restore the backups in an object store
    Backup(backup::BackupArgs),
    /// Copy another cluster at the same offsets, and take over from it: for migration and disaster
    /// recovery
    Mirror(mirror::MirrorArgs),
    /// Print the contents of segment, index and journal files, and of an object store's objects
    Dump(dump::DumpArgs),
    /// Check a stopped node's data directory for damage, without changing it
    Verify(verify::VerifyArgs),
    /// Make a stopped node the only voter, after a majority of the voters is gone for good
    RecoverQuorum(recover_quorum::RecoverQuorumArgs),
    /// Copy one node's certificate out of a shared directory, and keep the copy up to date (on
    /// Kubernetes, a container beside each node runs this)
    Certificate(certificate::CertificateArgs),
    /// Measure the throughput and latency of a cluster
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Print a shell completion script
    #[command(after_help = "To enable completion in bash: source <(chronik completions bash)")]
    Completions(completions::CompletionsArgs),
    /// Write the manual pages of all commands to a directory
    #[command(after_help = "To read one: man -l DIR/chronik.1")]
    Man(man::ManArgs),
    /// Print the version
    Version,
    /// Parse schemas for the node that has started this process
    #[command(name = chronik_registry::WORKER_COMMAND, hide = true)]
    SchemaWorker,
}

/// Runs a command line and returns its exit code.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let parsed = command()
        .try_get_matches_from(arguments)
        .and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (mut cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(usage) => return exit::print_usage(&kafka_flags::explain(usage)),
    };
    cli.global.has_default_bootstrap =
        matches.value_source("bootstrap") == Some(ValueSource::DefaultValue);
    if let (Command::Cluster(args), Some((_, arguments))) = (&mut cli.command, matches.subcommand())
    {
        args.admin_source = AdminSource::of(arguments);
    }
    if let (Command::Mirror(args), Some((_, arguments))) = (&mut cli.command, matches.subcommand())
    {
        args.admin_source = AdminSource::of(arguments);
    }
    if let (Command::Backup(args), Some((_, arguments))) = (&mut cli.command, matches.subcommand())
        && let Some((_, arguments)) = arguments.subcommand()
        && args.uses_admin()
    {
        args.admin_source = AdminSource::of(arguments);
    }
    let flags = AddressFlags {
        bootstrap: cli.global.bootstrap_flag(),
        admin: match &cli.command {
            Command::Cluster(args) => args.admin_flag(),
            Command::Backup(args) => args.admin_flag(),
            Command::Mirror(args) => args.admin_flag(),
            Command::User(args) => args.access.admin_flag(),
            Command::Acl(args) => args.access.admin_flag(),
            _ => String::new(),
        },
    };
    let outcome = args::check_paths(&matches)
        .and_then(|()| admin_service::check_address(&matches))
        .and_then(|()| dispatch(cli));
    exit::report(outcome, &flags)
}

/// The definition of the whole command line. [`run`] parses with it, and the completions and the reference
/// are generated from it.
fn command() -> clap::Command {
    let command = Cli::command();
    let flags: Vec<Arg> = command.get_arguments().cloned().collect();
    command.mut_subcommands(|subcommand| {
        // A command's own copy of a global flag takes the place of the inherited one.
        let ignored = ignored_flags(subcommand.get_name());
        let hidden = flags
            .iter()
            .filter(|it| ignored.contains(&it.get_id().as_str()));
        subcommand.args(hidden.map(|it| it.clone().hide(true)))
    })
}

/// The global flags that a command accepts, but does not use. Its help leaves them out.
fn ignored_flags(command: &str) -> &'static [&'static str] {
    match command {
        "start" | "dev" | "certificate" | "completions" | "man" => {
            &["bootstrap", "command_config", "output"]
        }
        "dump" | "verify" | "recover-quorum" | "version" => &["bootstrap", "command_config"],
        _ => &[],
    }
}

fn dispatch(Cli { global, command }: Cli) -> Result<(), Failure> {
    match command {
        Command::Start(args) => start::run(args),
        Command::Dev(args) => block_on(Box::pin(dev::run(args))),
        Command::Topic(command) => block_on_client(&global, Box::pin(topic::run(command, &global))),
        Command::Produce(args) => block_on_client(&global, Box::pin(produce::run(args, &global))),
        Command::Consume(args) => block_on_client(&global, Box::pin(consume::run(args, &global))),
        Command::Group(command) => block_on_client(&global, Box::pin(group::run(command, &global))),
        Command::Transaction(command) => {
            block_on_client(&global, Box::pin(transaction::run(command, &global)))
        }
        Command::Schema(args) => block_on(Box::pin(schema::run(args, &global))),
        Command::User(args) => block_on(Box::pin(user::run(args, &global))),
        Command::Acl(args) => block_on(Box::pin(acl::run(args, &global))),
        Command::Quota(command) => block_on(Box::pin(quota::run(command, &global))),
        Command::Broker(command) => {
            block_on_client(&global, Box::pin(broker::run(command, &global)))
        }
        Command::Cluster(args) => block_on(Box::pin(cluster::run(args, &global))),
        Command::Backup(args) => block_on(Box::pin(backup::run(args, &global))),
        Command::Mirror(args) => block_on(Box::pin(mirror::run(args, &global))),
        Command::Dump(args) => dump::run(&args, &global),
        Command::Verify(args) => verify::run(&args, &global),
        Command::RecoverQuorum(args) => recover_quorum::run(args, &global),
        Command::Certificate(args) => block_on(Box::pin(certificate::run(args))),
        Command::Bench(command) => block_on_client(&global, Box::pin(bench::run(command, &global))),
        Command::Completions(args) => completions::run(&args),
        Command::Man(args) => man::run(&args),
        Command::Version => version::run(&global),
        Command::SchemaWorker => {
            chronik_registry::serve_jobs().map_err(|why| Failure::Failed(why.to_string()))
        }
    }
}

/// Runs a command that names topics or groups.
fn block_on_client(
    global: &GlobalArgs,
    command: LocalBoxFuture<'_, Result<(), Failure>>,
) -> Result<(), Failure> {
    block_on(Box::pin(global.suggesting_names(command)))
}

/// Runs an asynchronous command. One thread is enough for it. The command is boxed, so that the
/// runtime's scheduler is compiled once and not for each command.
fn block_on(command: LocalBoxFuture<'_, Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|why| Failure::Failed(format!("can't start the async runtime: {why}")))?;
    let outcome = runtime.block_on(command);
    // A thread that is blocked on standard input must not keep the process alive.
    runtime.shutdown_background();
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    fn help(arguments: &str) -> String {
        let line = format!("chronik {arguments} --help");
        let shown = command().try_get_matches_from(line.split(' '));
        shown.expect_err("help ends the parsing").to_string()
    }

    #[test]
    fn start_accepts_the_flags_of_clients_but_does_not_list_them() {
        let text = help("start");
        assert!(text.contains("--data-dir"), "{text}");
        for hidden in [
            "--bootstrap",
            "--command-config",
            "--output",
            "Client options",
        ] {
            assert!(!text.contains(hidden), "{text}");
        }
        for line in [
            "chronik start -b h:1 --command-config f --output json",
            "chronik --brokers h:1 --command-config f --output json start",
        ] {
            let matches = command().try_get_matches_from(line.split(' '));
            let cli = Cli::from_arg_matches(&matches.expect(line)).expect(line);
            assert_eq!(cli.global.output, output::OutputFormat::Json);
        }
    }

    #[test]
    fn the_flags_of_clients_follow_those_of_the_command() {
        for (arguments, own, client) in [
            ("topic create", "--partitions", "--bootstrap"),
            ("topic list", "--internal", "--tls-dir"),
            ("cluster drain", "--detach", "--admin"),
            ("schema list", "--output", "--schema-registry"),
        ] {
            let text = help(arguments);
            let (before, after) = text.split_once("Client options:").expect(&text);
            assert!(before.contains(own) && after.contains(client), "{text}");
        }
    }

    #[test]
    fn wrong_usage_is_rejected() {
        let parses =
            |arguments: &[&str]| Cli::try_parse_from([&["chronik"], arguments].concat()).is_ok();
        assert!(!parses(&["topic", "create"]));
        assert!(!parses(&[
            "topic",
            "create",
            "t",
            "--config",
            "no-equals-sign"
        ]));
        assert!(parses(&["topic", "create", "t", "--config", "a=b=c"]));
        assert!(!parses(&["group", "reset", "g"]));
    }
}
