//! `chronik dev`: runs a development cluster on this machine. Each node is a process of its own,
//! and is restarted when it is killed.

mod layout;
mod supervisor;

use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;

use chronik_base::io::signals::StopSignals;
use chronik_config::{HostPort, NodeConfig};
use clap::Args;
use futures::future::{join_all, try_join_all};
use layout::ClusterLayout;
use supervisor::NodeSupervisor;
use tokio::time::{Instant, sleep};

use super::Failure;
use super::args::parse_setting;
use super::cluster::upgrade_cluster;
use super::exit::note;
use super::output::count_of;

/// The time for all nodes to become ready.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// How long to wait for ports that are in use. The nodes of a cluster that was killed need a moment
/// to stop.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);
const PORT_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Nodes are not restarted while the cluster version is raised, so that must not take long.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_NODES: u16 = 50;
/// Printed by the build of `make run`, which optimises only the path of a record.
const UNOPTIMISED_NOTE: &str = if cfg!(debug_assertions) {
    "This build is only partly optimised. For benchmarks, use the one of `make build`.\n\n"
} else {
    ""
};

#[derive(Debug, Args)]
#[command(after_help = "\
The nodes have the ids 0, 1, … and serve Kafka clients on the ports P, P+1, …. A node's other ports are higher than its \
Kafka port: replication by 199, gRPC by 299, HTTP by 399, the web console by 499, and the schema registry by 599.

The properties files of mirrors go into the folder `mirrors` of the data directory.")]
pub(super) struct DevArgs {
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    nodes: u16,
    /// Directory for the nodes' data and logs
    #[arg(long, value_name = "DIR", default_value = "./dev-data")]
    data_dir: PathBuf,
    /// Kafka port of the first node
    #[arg(long, value_name = "P", default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=60000))]
    base_port: u16,
    /// Set any setting on all nodes; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
}

/// Runs the cluster until a stop signal arrives or a node can't start.
pub(super) async fn run(args: DevArgs) -> Result<(), Failure> {
    let layout = ClusterLayout::new(args.nodes, args.base_port, args.data_dir, args.set);
    let first = check_layout(&layout).await?;
    let mirrors = layout.mirror_config_dir();
    std::fs::create_dir_all(&mirrors)
        .map_err(|why| failed(format!("can't create {}: {why}", mirrors.display())))?;
    let mut stop = StopSignals::listen().map_err(failed)?;
    let mut nodes = Vec::new();
    for id in layout.nodes() {
        nodes.push(NodeSupervisor::start(&layout, id)?);
    }
    let running = async {
        wait_until_ready(&layout, &mut nodes).await?;
        upgrade(&layout).await;
        print_instructions(&layout, &nodes, &first)?;
        try_join_all(nodes.iter_mut().map(NodeSupervisor::keep_running)).await
    };
    let outcome = tokio::select! {
        _ = stop.next() => Ok(()),
        ended = running => ended.map(drop),
    };
    let stopped = join_all(nodes.iter_mut().map(NodeSupervisor::stop)).await;
    outcome.and(stopped.into_iter().collect())
}

/// Checks the settings and ports of all nodes. Without the check of the ports, another cluster on
/// the same addresses would be mistaken for this one. Returns the first node's settings.
async fn check_layout(layout: &ClusterLayout) -> Result<NodeConfig, Failure> {
    layout.check().map_err(Failure::Usage)?;
    let deadline = Instant::now() + PORT_TIMEOUT;
    let mut first = None;
    for node in layout.nodes() {
        let environment = chronik_config::environment()
            .filter(|(name, _)| !supervisor::CLIENT_VARIABLES.contains(&name.as_str()));
        let config = chronik_config::load(None, environment, layout.settings(node))
            .map_err(|why| Failure::Usage(why.to_string()))?;
        let console = config.console.as_ref().map(|it| &it.address);
        let cluster = &config.cluster;
        for address in [
            &config.listeners[0].address,
            &cluster.wal_receiver_addr,
            &cluster.grpc_addr,
            &config.http_addr,
        ]
        .into_iter()
        .chain(console)
        .chain(config.registry.as_ref().map(|it| &it.address))
        {
            let port_failure = |why| {
                Failure::Usage(format!(
                    "node {node} can't listen on {address} (see --base-port): {why}"
                ))
            };
            wait_until_free(address, deadline)
                .await
                .map_err(port_failure)?;
        }
        first.get_or_insert(config);
    }
    Ok(first.expect("--nodes is at least 1"))
}

/// Waits until a node can listen on an address.
async fn wait_until_free(address: &HostPort, deadline: Instant) -> io::Result<()> {
    loop {
        match TcpListener::bind((address.host.as_str(), address.port)) {
            Err(why) if why.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                sleep(PORT_RETRY_INTERVAL).await;
            }
            bound => return bound.map(drop),
        }
    }
}

fn failed(why: impl std::fmt::Display) -> Failure {
    Failure::Failed(why.to_string())
}

/// Waits until all nodes are ready.
async fn wait_until_ready(
    layout: &ClusterLayout,
    nodes: &mut [NodeSupervisor],
) -> Result<(), Failure> {
    // If a node can't start, others may wait for it until the timeout.
    let all = try_join_all(nodes.iter_mut().map(NodeSupervisor::wait_until_ready));
    let ready = tokio::time::timeout(START_TIMEOUT, all).await;
    let timed_out = |_| {
        failed(format!(
            "the nodes did not become ready in time; see the logs in {}",
            layout.data_dir().display()
        ))
    };
    ready.map_err(timed_out)?.map(drop)
}

/// Raises the cluster version of data that an earlier release has left. The cluster is usable even if
/// that fails.
async fn upgrade(layout: &ClusterLayout) {
    let upgraded = upgrade_cluster(layout.admin());
    let why = match tokio::time::timeout(UPGRADE_TIMEOUT, upgraded).await {
        Ok(Ok(())) => return,
        Ok(Err(why)) => why.to_string(),
        Err(_elapsed) => "no answer in time".to_owned(),
    };
    note(&format!(
        "the cluster version may be outdated, because `chronik cluster upgrade` failed: {why}"
    ));
}

/// Prints the cluster's addresses and some commands to try.
fn print_instructions(
    layout: &ClusterLayout,
    nodes: &[NodeSupervisor],
    first: &NodeConfig,
) -> Result<(), Failure> {
    use std::io::Write as _;
    let bootstrap = layout.bootstrap();
    let program = std::env::args()
        .next()
        .unwrap_or_else(|| "chronik".to_owned());
    let first_pid = nodes.first().expect("--nodes is at least 1").pid();
    let (replicas, admin) = (layout.replication_factor(), layout.admin());
    let console = first
        .console
        .as_ref()
        .map(|it| ("web console", it.address.port));
    let registry = first
        .registry
        .as_ref()
        .map(|it| ("schema registry", it.address.port));
    let registry_variable = registry
        .map_or_default(|(_, port)| format!(" CHRONIK_SCHEMA_REGISTRY=http://localhost:{port}"));
    let urls = console.into_iter().chain(registry);
    let mut urls: Vec<String> = urls
        .map(|(name, port)| format!("The {name} is at http://localhost:{port}\n"))
        .collect();
    urls.extend((!urls.is_empty()).then(|| "\n".to_owned()));
    let urls = urls.concat();
    let login = if first.is_open() {
        String::new()
    } else {
        format!(
            "  {program} user create NAME --admin    # if the listener has SASL\n\
             \x20 export CHRONIK_COMMAND_CONFIG=FILE    # the client's properties for TLS and SASL\n"
        )
    };
    let text = format!(
        "\n{} serve{} {bootstrap}; data and logs are in {}. Press Ctrl-C to stop.\n\n{urls}To try it, run in another terminal:\n\
         \x20 export CHRONIK_BOOTSTRAP={bootstrap} CHRONIK_ADMIN={admin}{registry_variable}\n{login}\
         \x20 {program} topic create greetings --partitions 3 --replication-factor {replicas}\n\
         \x20 echo 'hello, log' | {program} produce greetings\n\
         \x20 {program} consume greetings --from-beginning --exit-at-end\n\
         \x20 {program} cluster status\n\
         \x20 kill -9 {first_pid}    # kills node 0, which restarts by itself\n\n{UNOPTIMISED_NOTE}",
        count_of(nodes.len() as u64, "node"),
        if nodes.len() == 1 { "s" } else { "" },
        layout.data_dir().display(),
    );
    std::io::stdout().write_all(text.as_bytes()).map_err(failed)
}
