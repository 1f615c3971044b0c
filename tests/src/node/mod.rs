//! A node: one `chronik start` process with its own ports and data directory.

mod http;
mod log;
mod memory;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;

use log::NodeLog;
use serde_json::Value;
use tempfile::TempDir;

use crate::command::{
    CommandOutput, chronik_binary, remove_test_variables, run_chronik_with_input, send_signal,
};
use crate::wait::{WAIT_TIMEOUT, wait_for};

/// Configures a node before its first start.
#[derive(Debug, Clone, Default)]
pub struct NodeBuilder {
    settings: Vec<(String, String)>,
    data_dir: Option<PathBuf>,
    host: Option<String>,
    binary: Option<PathBuf>,
    command_prefix: Vec<String>,
    /// The working directory and the variables.
    container: Option<(PathBuf, Vec<(String, String)>)>,
}

impl NodeBuilder {
    /// Adds a broker setting.
    #[must_use]
    pub fn set(mut self, name: &str, value: &str) -> Self {
        self.settings.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds several broker settings.
    #[must_use]
    pub fn set_all(self, settings: &[(&str, &str)]) -> Self {
        settings
            .iter()
            .fold(self, |node, (name, value)| node.set(name, value))
    }

    /// The address that the node listens on. Default: 127.0.0.1.
    #[must_use]
    pub fn host(mut self, host: &str) -> Self {
        self.host = Some(host.to_owned());
        self
    }

    /// A command that runs `chronik` in the same process, such as `ip netns exec NAME`.
    #[must_use]
    pub fn command_prefix(mut self, prefix: &[&str]) -> Self {
        self.command_prefix = prefix.iter().map(|&word| word.to_owned()).collect();
        self
    }

    /// Leaves the data directory and the addresses for clients and for Raft to these variables.
    #[must_use]
    pub fn container(mut self, working_dir: &Path, variables: &[(&str, &str)]) -> Self {
        let owned = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
        self.container = Some((
            working_dir.to_owned(),
            variables.iter().map(owned).collect(),
        ));
        self
    }

    /// The data directory. Default: a new temporary one.
    #[must_use]
    pub fn data_dir(mut self, path: &Path) -> Self {
        self.data_dir = Some(path.to_owned());
        self
    }

    /// Starts the node and waits until it is ready.
    pub fn start(self) -> Node {
        let mut node = self.build();
        node.start();
        node
    }

    /// Creates the node without starting it.
    pub fn build(self) -> Node {
        let temp_dir = TempDir::new().expect("a temporary directory can be created");
        let data_dir = self
            .data_dir
            .clone()
            .unwrap_or_else(|| temp_dir.path().join("data"));
        Node {
            builder: self,
            _temp_dir: temp_dir,
            data_dir,
            ports: Ports::free(),
            process: None,
        }
    }
}

/// The ports of a node.
#[derive(Debug, Clone, Copy)]
struct Ports {
    kafka: u16,
    wal: u16,
    grpc: u16,
    http: u16,
    /// `None` if the console is off. It has another port after each start.
    console: Option<u16>,
    /// The same for the schema registry.
    registry: Option<u16>,
}

impl Ports {
    /// Chosen before the first start. Other nodes' settings name the gRPC port, and no other process may
    /// get a port while this node is down.
    fn free() -> Self {
        let free = crate::cluster::free_ports(4);
        Self {
            kafka: free[0],
            wal: free[1],
            grpc: free[2],
            http: free[3],
            console: None,
            registry: None,
        }
    }

    /// Reads the ports from the node's log line `ready`.
    fn from_ready_line(ready: &Value) -> Self {
        let port = |field: &str| {
            let address = ready[field].as_str().expect("the line has this address");
            address
                .rsplit(':')
                .next()
                .and_then(|port| port.parse().ok())
                .expect("an address is host:port")
        };
        Self {
            kafka: port("kafka"),
            wal: port("wal"),
            grpc: port("grpc"),
            http: port("http"),
            console: ready.get("console").map(|_| port("console")),
            registry: ready
                .get("schema_registry")
                .map(|_| port("schema_registry")),
        }
    }
}

#[derive(Debug)]
struct NodeProcess {
    child: Child,
    log: NodeLog,
}

/// A node, running or not. Its process is killed when it is dropped.
#[derive(Debug)]
pub struct Node {
    builder: NodeBuilder,
    _temp_dir: TempDir,
    data_dir: PathBuf,
    ports: Ports,
    process: Option<NodeProcess>,
}

/// Starting and stopping.
impl Node {
    /// Starts a node with default settings.
    pub fn start_default() -> Self {
        Self::start_with(&[])
    }

    /// Starts a node with these broker settings. [`NodeBuilder`] can configure more than settings.
    pub fn start_with(settings: &[(&str, &str)]) -> Self {
        NodeBuilder::default().set_all(settings).start()
    }

    /// Starts the node, on the ports of its first start, and waits until it is ready.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_until_ready();
    }

    /// Starts the node without waiting until it is ready.
    pub fn spawn(&mut self) {
        assert!(self.process.is_none(), "the node is running already");
        let binary = self.builder.binary.clone().unwrap_or_else(chronik_binary);
        let mut command = match self.builder.command_prefix.split_first() {
            None => Command::new(binary),
            Some((program, arguments)) => {
                let mut command = Command::new(program);
                command.args(arguments).arg(binary);
                command
            }
        };
        remove_test_variables(&mut command);
        command.args(["start", "--log-format", "json"]);
        let mut ports = vec![("wal-receiver", self.ports.wal), ("http", self.ports.http)];
        if let Some((working_dir, variables)) = &self.builder.container {
            command.current_dir(working_dir).envs(variables.clone());
        } else {
            command.arg("--data-dir").arg(&self.data_dir);
            ports.extend([("kafka", self.ports.kafka), ("grpc", self.ports.grpc)]);
        }
        let host = self.host();
        for (listener, port) in ports {
            command
                .arg(format!("--{listener}-addr"))
                .arg(format!("{host}:{port}"));
        }
        for (name, value) in &self.builder.settings {
            command.arg("--set").arg(format!("{name}={value}"));
        }
        let mut child = command
            .stderr(Stdio::piped())
            .spawn()
            .expect("chronik can be started");
        let log = NodeLog::read(child.stderr.take().expect("stderr was piped"));
        self.process = Some(NodeProcess { child, log });
    }

    /// Waits until a node that was started with [`spawn`](Self::spawn) is ready.
    pub fn wait_until_ready(&mut self) {
        let process = self.process.as_mut().expect("the node was spawned");
        let ready = process.log.wait_for_ready_line();
        let ready = ready.unwrap_or_else(|log| panic!("the node did not become ready: {log}"));
        self.ports = Ports::from_ready_line(&ready);
    }

    /// Starts the node, asserts that it exits with code 2 before it is ready, and returns its log.
    pub fn refusal(mut self) -> String {
        self.spawn();
        let process = self.process.as_mut().expect("the node was spawned");
        let log = process.log.wait_for_ready_line();
        let log = log.expect_err("the node is refused");
        let status = wait_for("the node to exit", || {
            process.child.try_wait().expect("the node is our child")
        });
        self.process = None;
        assert_eq!(status.code(), Some(2), "{log}");
        log
    }

    /// Kills the node with SIGKILL.
    pub fn kill(&mut self) {
        let mut child = self.process.take().expect("the node is running").child;
        child.kill().expect("the node is our child");
        child.wait().expect("the node is our child");
    }

    /// Stops the node with SIGTERM, and asserts that it exits in time and without an error.
    pub fn stop(&mut self) {
        self.signal("TERM");
        let status = self.wait_for_exit();
        assert!(
            status.success(),
            "the node failed when it stopped: {status}"
        );
    }

    /// Waits until the node's process has ended.
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let mut child = self.process.take().expect("the node is running").child;
        let (sender, receiver) = mpsc::channel();
        let waiter = std::thread::spawn(move || drop(sender.send(child.wait())));
        let status = receiver
            .recv_timeout(WAIT_TIMEOUT)
            .expect("the node stops in time")
            .expect("the node is our child");
        waiter.join().expect("the waiter does not panic");
        status
    }

    /// If the node's process has ended by itself, returns its status and its log lines. The node then
    /// counts as not running.
    pub fn take_exit(&mut self) -> Option<(ExitStatus, Vec<String>)> {
        let child = &mut self.process.as_mut()?.child;
        let status = child.try_wait().expect("the node is our child")?;
        Some((status, self.process.take()?.log.into_lines()))
    }

    /// Sends a signal to the node: `STOP` suspends it, `CONT` resumes it.
    pub fn signal(&self, signal: &str) {
        send_signal(self.pid(), signal);
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub fn pid(&self) -> u32 {
        self.running().child.id()
    }

    fn running(&self) -> &NodeProcess {
        self.process.as_ref().expect("the node is running")
    }
}

/// Commands that are run against the node.
impl Node {
    /// Runs a client command, such as `topic list`, against this node.
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.run_with_input(arguments, "")
    }

    /// Runs a client command against this node, with this text as its standard input.
    pub fn run_with_input(&self, arguments: &[&str], input: &str) -> CommandOutput {
        let bootstrap = self.bootstrap();
        run_chronik_with_input(&[arguments, &["--bootstrap", &bootstrap]].concat(), input)
    }

    pub fn create_topic(&self, topic: &str, partitions: i32, replication_factor: i32) {
        let (partitions, factor) = (partitions.to_string(), replication_factor.to_string());
        let create = ["topic", "create", topic, "--partitions", &partitions];
        self.run(&[&create[..], &["--replication-factor", &factor]].concat())
            .expect_success();
    }

    /// Produces each line as a record, and asserts that all are acknowledged. Creates the topic if
    /// it does not exist.
    pub fn produce(&self, topic: &str, lines: &str) {
        self.run_with_input(&["produce", topic], lines)
            .expect_success();
    }

    /// Consumes a topic from its beginning to its end. Returns each record's value as a line.
    pub fn consume_all(&self, topic: &str) -> String {
        self.run(&["consume", topic, "--from-beginning", "--exit-at-end"])
            .expect_success()
    }
}

/// Addresses and settings.
impl Node {
    pub fn host(&self) -> &str {
        self.builder.host.as_deref().unwrap_or("127.0.0.1")
    }

    /// The address for Kafka clients.
    pub fn bootstrap(&self) -> String {
        format!("{}:{}", self.host(), self.ports.kafka)
    }

    /// The address of Raft and of the admin service.
    pub fn grpc_address(&self) -> String {
        format!("{}:{}", self.host(), self.ports.grpc)
    }

    /// The address where partition leaders send records to this node.
    pub fn wal_address(&self) -> String {
        format!("{}:{}", self.host(), self.ports.wal)
    }

    pub fn console_address(&self) -> String {
        let port = self.ports.console.expect("the console is on");
        format!("{}:{port}", self.host())
    }

    pub fn registry_address(&self) -> String {
        let port = self.ports.registry.expect("the registry has a port");
        format!("{}:{port}", self.host())
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The value that the test has given to a setting.
    pub fn setting(&self, name: &str) -> &str {
        let settings = &self.builder.settings;
        let setting = settings.iter().rfind(|(given, _)| given == name);
        let (_, value) = setting.unwrap_or_else(|| panic!("{name} was not set"));
        value
    }

    /// Changes a setting. Takes effect at the next start.
    pub fn change_setting(&mut self, name: &str, value: &str) {
        self.remove_setting(name);
        let setting = (name.to_owned(), value.to_owned());
        self.builder.settings.push(setting);
    }

    /// Removes a setting. Takes effect at the next start.
    pub fn remove_setting(&mut self, name: &str) {
        self.builder.settings.retain(|(given, _)| given != name);
    }

    /// Uses another build of `chronik` from the next start on; `None`: the one under test.
    pub fn change_binary(&mut self, binary: Option<PathBuf>) {
        self.builder.binary = binary;
    }

    /// Sets the WAL port before the first start, for settings of other nodes that name it.
    pub fn set_wal_port(&mut self, port: u16) {
        self.ports.wal = port;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.is_running() {
            self.kill();
        }
    }
}
