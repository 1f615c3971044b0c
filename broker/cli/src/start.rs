//! `chronik start`: runs a broker node until it is stopped.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use chronik_base::io::set_exit_deadline;
use chronik_base::logging::{self, LogFormat};
use chronik_config::{MAX_BLOCKING_THREADS, NodeConfig, environment};
use clap::Args;
use rustix::process::{Signal, getpid, kill_process};

use super::Failure;
use super::args::parse_setting;
use chronik_server::node::NodeError;
use chronik_server::server;

/// The stack size of a runtime thread.
const STACK_BYTES: usize = 1 << 20;
/// A thread for blocking work ends when it was idle for so long. Idle threads take turns, so with
/// Tokio's 10 s a few jobs per second keep all threads of a peak. Work of each second keeps its own.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(1500);
/// The flag with which `chronik dev` starts its nodes, so that they stop when it ends.
pub(super) const STOP_WITH_STDIN: &str = "stop-with-stdin";

#[derive(Debug, Args)]
#[command(after_help = "\
Settings are read from the file, from CHRONIK_* environment variables and from these flags. A later source overrides an \
earlier one.")]
pub(super) struct StartArgs {
    /// File with settings: YAML, or Kafka's server.properties
    #[arg(long, value_name = "FILE", env = "CHRONIK_CONFIG")]
    config: Option<PathBuf>,
    /// Address to listen on for Kafka clients (default: 0.0.0.0:9092)
    #[arg(long, value_name = "HOST:PORT")]
    kafka_addr: Option<String>,
    /// Address that Kafka clients connect to, if it differs from --kafka-addr
    #[arg(long, value_name = "HOST:PORT")]
    advertised_addr: Option<String>,
    /// Address to listen on for the metadata's Raft group and for administration (default:
    /// 0.0.0.0:9391, without TLS 127.0.0.1:9391)
    #[arg(long, value_name = "HOST:PORT")]
    grpc_addr: Option<String>,
    /// Address to listen on for records from partition leaders (default: 0.0.0.0:9291, without TLS
    /// 127.0.0.1:9291)
    #[arg(long, value_name = "HOST:PORT")]
    wal_receiver_addr: Option<String>,
    /// Address to listen on for health checks and metrics (default: 0.0.0.0:9491)
    #[arg(long, value_name = "HOST:PORT")]
    http_addr: Option<String>,
    /// Data directory (default: ./data)
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Id of the node in its cluster (default: 0)
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    node_id: Option<String>,
    /// Set any setting, including Kafka's broker settings; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    /// Log level, or a list of TARGET=LEVEL (default: info)
    #[arg(long, value_name = "FILTER", env = "CHRONIK_LOG")]
    log: Option<String>,
    /// Format of log lines
    #[arg(long, value_enum, default_value_t = LogFormat::Auto, env = "CHRONIK_LOG_FORMAT")]
    log_format: LogFormat,
    /// Stop when standard input is closed, because the parent process has ended
    #[arg(long = STOP_WITH_STDIN, hide = true)]
    stop_with_stdin: bool,
}

impl StartArgs {
    /// The settings that were given as flags.
    fn settings(&self) -> Vec<(String, String)> {
        let flags = [
            ("kafka_addr", &self.kafka_addr),
            ("advertised_addr", &self.advertised_addr),
            ("grpc_addr", &self.grpc_addr),
            ("wal_receiver_addr", &self.wal_receiver_addr),
            ("http_addr", &self.http_addr),
            ("data_dir", &self.data_dir),
            ("node_id", &self.node_id),
        ];
        let given = flags
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value.clone()?)));
        given.chain(self.set.iter().cloned()).collect()
    }
}

pub(super) fn run(args: StartArgs) -> Result<(), Failure> {
    let config = load(&args)?;
    config.resources.check().map_err(Failure::Usage)?;
    server::limit_allocator(config.resources);
    let log_level = logging::start(args.log.as_deref(), args.log_format)
        .map_err(|why| Failure::Usage(why.to_string()))?;
    end_on_panic();
    if args.stop_with_stdin {
        stop_with_stdin();
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(config.pool_sizes().runtime_threads)
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .enable_all()
        .thread_stack_size(STACK_BYTES)
        .build()
        .map_err(|why| Failure::Failed(format!("can't start the async runtime: {why}")))?;
    let outcome = runtime.block_on(server::run(config, log_level));
    // The server has stopped in order. A thread that is still blocked is not worth waiting for.
    runtime.shutdown_background();
    logging::flush();
    let failure = match outcome {
        Ok(()) => return Ok(()),
        Err(NodeError::Refused(why)) => Failure::Usage(why),
        Err(NodeError::Failed(why)) => Failure::Failed(why),
    };
    let code = failure.exit_code().into();
    set_exit_deadline(move || std::process::exit(code));
    Err(failure)
}

/// Ends the process at a panic of any thread. A panic is a defect, and other threads must not
/// continue on state that is half changed.
fn end_on_panic() {
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        set_exit_deadline(|| std::process::exit(1));
        print_panic(panic);
        std::process::exit(1);
    }));
}

/// Sends this process SIGTERM when standard input is closed.
fn stop_with_stdin() {
    std::thread::spawn(|| {
        // A read error also means that the other end is gone.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        kill_process(getpid(), Signal::TERM).expect("a process may signal itself");
    });
}

fn load(args: &StartArgs) -> Result<NodeConfig, Failure> {
    chronik_config::load_on(
        &server::ThisMachine,
        args.config.as_deref(),
        environment(),
        args.settings(),
    )
    .map_err(|why| Failure::Usage(why.to_string()))
}
