//! `chronik dev`, which runs a development cluster: what it refuses, how it restarts nodes, and how
//! it ends.

use std::io::{BufRead, BufReader, Read};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use chronik_tests::cluster::free_ports;
use chronik_tests::command::{chronik_binary, remove_test_variables};
use chronik_tests::{Release, run_chronik, send_signal, test_releases_since, wait_for, wait_until};

/// A development cluster of one node. Stopped with SIGTERM when dropped.
struct DevCluster {
    process: Child,
    port: u16,
}

fn dev_command(nodes: u16, data_dir: &Path, port: u16) -> Command {
    dev_command_of(&chronik_binary(), nodes, data_dir, port)
}

fn dev_command_of(binary: &Path, nodes: u16, data_dir: &Path, port: u16) -> Command {
    // If the tests run under `nohup`, the cluster would otherwise ignore SIGHUP, too.
    let mut command = Command::new("env");
    remove_test_variables(&mut command);
    command
        .arg("--default-signal=HUP")
        .arg(binary)
        .args(["dev", "--nodes", &nodes.to_string()])
        .args(["--base-port", &port.to_string()])
        .arg("--data-dir")
        .arg(data_dir);
    command
}

impl DevCluster {
    /// Starts the cluster and waits until it says that it is ready.
    fn start(data_dir: &Path, port: u16) -> Self {
        Self::start_binary(&chronik_binary(), data_dir, port)
    }

    fn start_binary(binary: &Path, data_dir: &Path, port: u16) -> Self {
        let mut process = dev_command_of(binary, 1, data_dir, port)
            .stdout(Stdio::piped())
            .spawn()
            .expect("chronik can be started");
        let stdout = process.stdout.take().expect("stdout was piped");
        let cluster = Self { process, port };
        let ready = BufReader::new(stdout)
            .lines()
            .map_while(Result::ok)
            .find(|line| line.contains("serves"))
            .expect("the cluster becomes ready");
        assert!(ready.starts_with("1 node serves localhost:"), "{ready}");
        cluster
    }

    /// Waits until the node has a process other than this one, and returns its id.
    fn wait_for_node_process(&self, previous: Option<u32>) -> u32 {
        wait_for("a process of the node", || {
            node_process(&self.process).filter(|node| Some(*node) != previous)
        })
    }

    fn is_listening(&self) -> bool {
        TcpStream::connect(("127.0.0.1", self.port)).is_ok()
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        let status = self.process.try_wait().expect("the cluster is our child");
        if status.is_none() {
            send_signal(self.process.id(), "TERM");
            let status = self.process.wait().expect("the cluster is our child");
            assert!(status.success(), "the cluster failed at its end: {status}");
        }
    }
}

/// The process id of the only node of a development cluster; `None` if the node is not running.
fn node_process(dev: &Child) -> Option<u32> {
    let children = Command::new("pgrep")
        .args(["--parent", &dev.id().to_string()])
        .output()
        .expect("pgrep is installed");
    let children = String::from_utf8_lossy(&children.stdout);
    children.lines().next()?.parse().ok()
}

/// Finds a base port with which all ports of two nodes are free.
fn free_base_port() -> u16 {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let are_free = |port: u16| is_free(port) && is_free(port + 1);
    let ports = std::iter::repeat_with(|| free_ports(2))
        .take(1000)
        .find(|ports| {
            ports[1] == ports[0] + 1
                && [199, 299, 399, 499]
                    .iter()
                    .all(|offset| are_free(ports[0] + offset))
        });
    ports.expect("there are free ports")[0]
}

/// Asserts that `chronik dev` refuses to start with one error message that has all these parts.
fn assert_refused(dev: &mut Command, message_parts: &[&str]) {
    let output = dev.output().expect("chronik can be started");
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{message}");
    assert_eq!(message.lines().count(), 1, "{message}");
    for part in message_parts {
        assert!(message.contains(part), "{part} is missing: {message}");
    }
    assert!(output.stdout.is_empty(), "no cluster became ready");
}

#[test]
fn a_second_cluster_with_the_same_ports_or_folder_is_refused() {
    let temp_dir = tempfile::tempdir().expect("a temporary directory can be created");
    let first_dir = temp_dir.path().join("first");
    let second_dir = temp_dir.path().join("second");
    let port = free_base_port();
    let _first = DevCluster::start(&first_dir, port);
    assert_refused(
        &mut dev_command(1, &second_dir, port),
        &[&format!("127.0.0.1:{port}"), "--base-port"],
    );
    // The second node would wait for the first one.
    assert_refused(
        &mut dev_command(2, &first_dir, free_base_port()),
        &[first_dir.to_str().unwrap(), "in use"],
    );
}

#[test]
fn settings_of_single_nodes_and_a_wrong_node_count_are_refused() {
    let data_dir = tempfile::tempdir().expect("a temporary directory can be created");
    for setting in ["node_id=1", "seeds=localhost:1", "data_dir=/elsewhere"] {
        let (name, _) = setting.split_once('=').expect("a setting has a name");
        assert_refused(
            dev_command(1, data_dir.path(), free_base_port()).args(["--set", setting]),
            &[name, "each node"],
        );
    }
    for node in ["0", "1", "2"] {
        let node_dir = data_dir.path().join(node).join("data");
        std::fs::create_dir_all(node_dir).expect("a directory can be created");
    }
    assert_refused(
        &mut dev_command(1, data_dir.path(), free_base_port()),
        &["3 nodes", "--nodes 3", "--data-dir"],
    );
}

#[test]
fn a_node_is_restarted_each_time_it_is_killed() {
    let data_dir = tempfile::tempdir().expect("a temporary directory can be created");
    let cluster = DevCluster::start(data_dir.path(), free_base_port());
    let mut killed = None;
    for _ in 0..4 {
        let node = cluster.wait_for_node_process(killed);
        send_signal(node, "KILL");
        killed = Some(node);
    }
    cluster.wait_for_node_process(killed);
    wait_until("the node to listen again", || cluster.is_listening());
}

/// `chronik dev` can't stop its nodes when it is killed. They have to notice it, so that the next
/// cluster can use their ports and their directories.
#[test]
fn nodes_shut_down_cleanly_when_chronik_dev_is_killed() {
    let data_dir = tempfile::tempdir().expect("a temporary directory can be created");
    let port = free_base_port();
    let mut cluster = DevCluster::start(data_dir.path(), port);
    cluster.process.kill().expect("the cluster is our child");
    cluster.process.wait().expect("the cluster is our child");
    let marker = data_dir.path().join("0/data/clean-shutdown");
    wait_until("the node's clean shutdown", || marker.exists());
    drop(DevCluster::start(data_dir.path(), port));
}

#[test]
fn each_signal_to_stop_ends_it_cleanly_also_while_it_starts() {
    let data_dir = tempfile::tempdir().expect("a temporary directory can be created");
    for signal in ["HUP", "INT", "TERM"] {
        let mut dev = dev_command(1, data_dir.path(), free_base_port())
            .stderr(Stdio::piped())
            .spawn()
            .expect("chronik can be started");
        wait_for("a process of the node", || node_process(&dev));
        send_signal(dev.id(), signal);
        let mut errors = String::new();
        dev.stderr
            .take()
            .expect("stderr was piped")
            .read_to_string(&mut errors)
            .expect("the output is text");
        let status = dev.wait().expect("the cluster is our child");
        assert!(
            status.success() && errors.is_empty(),
            "SIG{signal}: {status}: {errors}"
        );
    }
}

test_releases_since!(V0_1, the_cluster_version_of_earlier_data_is_raised);
fn the_cluster_version_of_earlier_data_is_raised(release: Release, earlier: &Path) {
    let [old_data, new_data] =
        [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory can be created"));
    let port = free_base_port();
    let admin = format!("127.0.0.1:{}", port + 299);
    let version_after_start = |binary: &Path, data_dir: &Path| {
        let _cluster = DevCluster::start_binary(binary, data_dir, port);
        let status = run_chronik(&["cluster", "status", "--output", "json", "--admin", &admin]);
        status.json()["cluster_version"].as_u64()
    };
    let newest = version_after_start(&chronik_binary(), new_data.path());
    let old = Some(u64::from(release.cluster_version()));
    assert!(newest > old, "{newest:?}");
    assert_eq!(version_after_start(earlier, old_data.path()), old);
    assert_eq!(
        version_after_start(&chronik_binary(), old_data.path()),
        newest
    );
}
