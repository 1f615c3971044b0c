//! The command line of `chronik-operator`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use chronik_operator::crd::yaml;
use chronik_operator::definitions;
use chronik_operator::logging;
use chronik_operator::run::{self, Options};
use clap::{Args, Parser, Subcommand};

/// The operator allocates many small objects, which takes less CPU time than with glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Operates Chronik clusters on Kubernetes
#[derive(Parser)]
#[command(name = "chronik-operator", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the operator
    Run(RunArguments),
    /// Print or apply the custom resource definitions
    #[command(subcommand)]
    Crds(CrdsCommand),
}

#[derive(Subcommand)]
enum CrdsCommand {
    /// Print the definitions as YAML, or write them to files
    Print {
        /// Write a file for each definition into this folder
        #[arg(long)]
        into: Option<PathBuf>,
        /// Write nothing, and fail if a file in the folder is missing or out of date
        #[arg(long, requires = "into")]
        check: bool,
    },
    /// Apply the definitions to the API server of the current kubeconfig or service account
    Apply,
}

#[derive(Args)]
struct RunArguments {
    /// Default broker image, for clusters without `spec.image`
    #[arg(long, env = "CHRONIK_OPERATOR_IMAGE")]
    image: String,
    /// Namespaces to watch; all by default
    #[arg(
        long,
        env = "CHRONIK_OPERATOR_WATCH",
        value_delimiter = ',',
        value_name = "NAMESPACE[,…]"
    )]
    watch: Vec<String>,
    /// Further namespaces in which only `ChronikAccess` resources are watched
    #[arg(
        long,
        env = "CHRONIK_OPERATOR_ACCESS_NAMESPACES",
        value_delimiter = ',',
        value_name = "NAMESPACE[,…]"
    )]
    access_namespaces: Vec<String>,
    /// Namespace of the Lease for leader election
    #[arg(long, env = "CHRONIK_OPERATOR_NAMESPACE", default_value = "default")]
    namespace: String,
    /// Name of the Lease for leader election
    #[arg(
        long,
        env = "CHRONIK_OPERATOR_LEASE",
        default_value = "chronik-operator"
    )]
    lease: String,
    /// Name of this process, which must be unique among all operators
    #[arg(long, env = "POD_NAME", default_value = "chronik-operator")]
    name: String,
    /// Address of the HTTP server for health checks and metrics
    #[arg(long, env = "CHRONIK_OPERATOR_HTTP", default_value = "[::]:8080")]
    http: SocketAddr,
    /// Port of the brokers' admin service
    #[arg(
        long,
        env = "CHRONIK_OPERATOR_ADMIN_PORT",
        default_value_t = 9391,
        hide = true
    )]
    admin_port: u16,
    /// Update the custom resource definitions first, unless they belong to a newer version
    #[arg(long, env = "CHRONIK_OPERATOR_APPLY_CRDS")]
    apply_crds: bool,
    /// Leave the user and group ids of pods to the platform, as OpenShift requires
    #[arg(long, env = "CHRONIK_OPERATOR_ASSIGNED_IDS")]
    assigned_ids: bool,
    /// Log level, or a list of targets with levels such as `info,chronik_operator=debug`
    #[arg(long, env = "CHRONIK_OPERATOR_LOG", default_value = "info")]
    log: String,
}

fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Command::Crds(CrdsCommand::Print { into, check }) => print_crds(into, check),
        Command::Crds(CrdsCommand::Apply) => block_on(definitions::apply_all()),
        Command::Run(arguments) => run_operator(arguments),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("chronik-operator: {why}");
            ExitCode::FAILURE
        }
    }
}

fn run_operator(arguments: RunArguments) -> Result<(), String> {
    logging::start_logging(&arguments.log)?;
    let options = Options {
        namespaces: arguments.watch,
        access_namespaces: arguments.access_namespaces,
        default_image: arguments.image,
        namespace: arguments.namespace,
        lease: arguments.lease,
        holder: arguments.name,
        http: arguments.http,
        admin_port: arguments.admin_port,
        assigned_ids: arguments.assigned_ids,
    };
    block_on(async {
        if arguments.apply_crds {
            definitions::update().await;
        }
        run::run(options).await
    })
}

/// Runs a task on a single thread, which is enough because the operator mostly waits for I/O.
fn block_on(task: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime
        .map_err(|why| format!("cannot start the runtime: {why}"))?
        .block_on(task)
}

fn print_crds(into: Option<PathBuf>, check: bool) -> Result<(), String> {
    let Some(folder) = into else {
        for definition in yaml::definitions() {
            println!("---\n{}", yaml::to_yaml(&definition));
        }
        return Ok(());
    };
    if !check {
        return yaml::write_files(&folder)
            .map_err(|why| format!("cannot write to {}: {why}", folder.display()));
    }
    match yaml::stale_files(&folder).first() {
        None => Ok(()),
        Some(path) => Err(format!(
            "{} is out of date: run `make crds`",
            path.display()
        )),
    }
}
