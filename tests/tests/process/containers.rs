//! Nodes that are configured by the variables of Kafka's container images.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use chronik_tests::cluster::free_ports;
use chronik_tests::{Node, NodeBuilder, run_chronik, wait_for, wait_until};
use tempfile::TempDir;

const VOLUME: &str = "/var/lib/kafka/data";
const SINGLE: &str = "KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0 CHRONIK_GRPC_ADDR=127.0.0.1:0";

/// A node with these variables, `NAME=VALUE` separated by blanks, and `root` as its working directory.
fn container(root: &Path, variables: &str) -> NodeBuilder {
    let variables: Vec<_> = variables
        .split_whitespace()
        .map(|it| it.split_once('=').unwrap())
        .collect();
    NodeBuilder::default().container(root, &variables)
}

/// A single node that sees `volume` where Confluent's image has its data. As in the image, it may write
/// only what the files' modes allow.
fn with_volume(root: &Path, volume: &Path) -> NodeBuilder {
    let script = format!(
        "mount -t tmpfs tmpfs /var/lib && mkdir -p {VOLUME} && mount --bind \"$0\" {VOLUME} && \
         exec setpriv --bounding-set=-dac_override --inh-caps=-dac_override \"$@\""
    );
    let volume = volume.to_str().unwrap();
    container(root, SINGLE).command_prefix(&["unshare", "--mount", "sh", "-c", &script, volume])
}

fn can_mount() -> bool {
    let output = Command::new("unshare")
        .args(["--mount", "setpriv", "--bounding-set=-dac_override", "true"])
        .output();
    let can_mount = output.is_ok_and(|it| it.status.success());
    if !can_mount {
        chronik_tests::skip("needs root, unshare and setpriv");
    }
    can_mount
}

fn logged_data_dir(node: &Node) -> String {
    wait_for("the data directory in the line `ready`", || {
        let lines = node.log_lines_containing("\"ready\"");
        Some(lines.first()?["data_dir"].as_str().unwrap().to_owned())
    })
}

fn temp_dirs<const N: usize>() -> [TempDir; N] {
    std::array::from_fn(|_| TempDir::new().unwrap())
}

#[test]
fn the_data_outlasts_its_container_and_an_existing_node_keeps_its_directory() {
    if !can_mount() {
        return;
    }
    let [volume, first, second, old, empty] = temp_dirs();
    with_volume(first.path(), volume.path())
        .start()
        .produce("t", "on the volume\n");
    let node = with_volume(second.path(), volume.path()).start();
    assert_eq!(node.consume_all("t"), "on the volume\n");
    assert_eq!(logged_data_dir(&node), VOLUME);
    drop(node);

    let data_dir = old.path().canonicalize().unwrap().join("data");
    let node = NodeBuilder::default().data_dir(&data_dir).start();
    node.produce("t", "in the container\n");
    drop(node);
    let node = with_volume(old.path(), empty.path()).start();
    assert_eq!(node.consume_all("t"), "in the container\n");
    assert_eq!(Path::new(&logged_data_dir(&node)), data_dir);
    drop(node);

    let error = with_volume(old.path(), volume.path()).build().refusal();
    assert!(
        error.contains("both ./data and /var/lib/kafka/data"),
        "{error}"
    );
}

#[test]
fn a_volume_that_cannot_be_used_is_refused_with_the_cause() {
    if !can_mount() {
        return;
    }
    let [root, of_kafka, read_only] = temp_dirs();
    std::fs::write(of_kafka.path().join("meta.properties"), "version=1\n").unwrap();
    std::fs::set_permissions(read_only.path(), std::fs::Permissions::from_mode(0o555)).unwrap();
    for (volume, cause) in [(of_kafka, "Apache Kafka"), (read_only, "change its owner")] {
        let error = with_volume(root.path(), volume.path()).build().refusal();
        assert!(error.contains(VOLUME) && error.contains(cause), "{error}");
    }
    assert!(!root.path().join("data").exists());
}

#[test]
fn a_node_does_not_start_without_the_protection_that_its_variables_ask_for() {
    let [root] = temp_dirs();
    let own = "CHRONIK_KAFKA_ADDR=127.0.0.1:0 CHRONIK_GRPC_ADDR=127.0.0.1:0 CHRONIK_DATA_DIR=data";
    for variable in [
        "KAFKA_LISTENERS=SASL_PLAINTEXT://127.0.0.1:0",
        "KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ] {
        let error = container(root.path(), &format!("{own} {variable}"))
            .build()
            .refusal();
        assert!(
            error.contains(variable.split('=').next().unwrap()),
            "{error}"
        );
    }
    let of_service =
        "KAFKA_PORT=tcp://127.0.0.1:1 KAFKA_SERVICE_HOST=127.0.0.1 KAFKA_SERVICE_PORT_SASL_SSL=1";
    container(root.path(), &format!("{own} {of_service}")).start();
}

/// Three containers of Bitnami's image with a dynamic quorum.
struct Quorum {
    roots: [TempDir; 3],
    /// Of the controller listeners.
    ports: Vec<u16>,
}

impl Quorum {
    fn new() -> Self {
        Self {
            roots: temp_dirs(),
            ports: free_ports(3),
        }
    }

    fn address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.ports[id])
    }

    fn bootstrap_servers(&self) -> String {
        let servers = [0, 1, 2].map(|id| self.address(id)).join(",");
        format!("KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={servers}")
    }

    fn variables(&self) -> String {
        let controllers =
            [0, 1, 2].map(|id| format!("{id}@{}:AAAAAAAAAAAAAAAAAAAA{id}A", self.address(id)));
        format!(
            "KAFKA_INITIAL_CONTROLLERS={} {}",
            controllers.join(","),
            self.bootstrap_servers()
        )
    }

    fn node(&self, id: usize, more: &str) -> Node {
        let address = self.address(id);
        // The first node gets its port from the listener. The others have it even if they run alone.
        let grpc = match id {
            0 => String::new(),
            _ => format!("CHRONIK_GRPC_ADDR={address}"),
        };
        let variables = format!(
            "KAFKA_CFG_NODE_ID={id} KAFKA_CFG_PROCESS_ROLES=controller,broker KAFKA_CLUSTER_ID=shop \
             KAFKA_CFG_LISTENERS=PLAINTEXT://127.0.0.1:0,CONTROLLER://{address} KAFKA_CFG_LOG_DIRS=data \
             KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER {grpc} {more}"
        );
        container(self.roots[id].path(), &variables).build()
    }
}

fn node_count(asked: &Node) -> Option<usize> {
    let admin = asked.grpc_address();
    let nodes = run_chronik(&["cluster", "nodes", "--output", "json", "--admin", &admin]);
    Some(nodes.json_if_success()?.as_array()?.len())
}

#[test]
fn three_containers_with_a_dynamic_quorum_form_one_cluster() {
    let quorum = Quorum::new();
    for round in ["first\n", "after the containers were replaced\n"] {
        let mut nodes = [0, 1, 2].map(|id| quorum.node(id, &quorum.variables()));
        nodes.iter_mut().for_each(Node::spawn);
        nodes.iter_mut().for_each(Node::wait_until_ready);
        wait_until("each node to know all", || {
            nodes.iter().all(|node| node_count(node) == Some(3))
        });
        let topic = format!("t{}", round.len());
        nodes[0].create_topic(&topic, 1, 3);
        nodes[0].produce(&topic, round);
        wait_until("the record at another node", || {
            let consume = ["consume", &topic, "--from-beginning", "--exit-at-end"];
            nodes[2].run(&consume).stdout == round
        });
    }
}

#[test]
fn containers_without_the_ids_of_their_controllers_are_refused() {
    let quorum = Quorum::new();
    let error = quorum.node(1, &quorum.bootstrap_servers()).refusal();
    assert!(error.contains("a cluster by itself"), "{error}");
    let only_itself = format!(
        "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={}",
        quorum.address(1)
    );
    let error = quorum.node(2, &only_itself).refusal();
    assert!(
        error.contains("not this node's controller listener"),
        "{error}"
    );
    quorum.node(1, &only_itself).start();
}

/// Release 0.2 ignored the variables, so its containers hold clusters with the same id.
#[test]
fn containers_that_have_run_alone_keep_their_own_data() {
    let quorum = Quorum::new();
    for id in [1, 2] {
        let mut node = quorum.node(id, "");
        node.start();
        node.produce("t", &format!("of node {id}\n"));
    }
    let mut nodes = [1, 2].map(|id| (id, quorum.node(id, &quorum.variables())));
    for (id, node) in &mut nodes {
        node.start();
        assert_eq!(node.consume_all("t"), format!("of node {id}\n"));
        assert_eq!(node_count(node), Some(1));
        assert_eq!(node.log_lines_containing("does not join them").len(), 1);
    }
}
