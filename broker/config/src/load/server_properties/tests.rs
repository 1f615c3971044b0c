use std::path::Path;

use proptest::prelude::*;

use crate::{DirContent, LinkSecurity, Machine, NodeConfig, load_on};

/// What the file of a node with both roles has, without its controllers.
const NODE: &str = "\
# A broker
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://a:9092,CONTROLLER://a:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
log.dirs=/kafka
num.io.threads=8
log.retention.hours=24
";
const VOTERS: &str = "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093\n";

struct WithData(DirContent);

impl Machine for WithData {
    fn content(&self, _dir: &Path) -> DirContent {
        self.0
    }
}

fn load_as(
    name: &str,
    bytes: &[u8],
    flags: &[(&str, &str)],
    content: DirContent,
) -> Result<NodeConfig, String> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(name);
    std::fs::write(&file, bytes).unwrap();
    let flags = flags
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    load_on(&WithData(content), Some(&file), [], flags).map_err(|why| why.to_string())
}

fn load(lines: &str, flags: &[(&str, &str)]) -> Result<NodeConfig, String> {
    let text = format!("{NODE}{lines}");
    load_as(
        "server.properties",
        text.as_bytes(),
        flags,
        DirContent::Missing,
    )
}

#[test]
fn the_only_controller_runs_alone() {
    for quorum in [
        "controller.quorum.voters=1@localhost:9093",
        "controller.quorum.bootstrap.servers=localhost:9093",
    ] {
        let config = load(quorum, &[]).unwrap();
        assert_eq!((config.node_id.get(), config.listeners.len()), (1, 1));
        assert_eq!(config.data_dirs, [Path::new("/kafka")]);
        assert_eq!(config.broker["log.retention.hours"], "24");
        assert!(config.cluster.initial_voters.is_empty() && config.cluster.seeds.is_empty());
        assert_eq!(config.cluster.link_security, LinkSecurity::LoopbackOnly);
    }
}

#[test]
fn the_controllers_become_the_voters() {
    let voter = load(VOTERS, &[]).unwrap();
    assert_eq!(
        (
            voter.cluster.initial_voters.len(),
            voter.cluster.grpc_addr.port
        ),
        (3, 9093)
    );
    assert!(
        voter.has_quorum_variables && !voter.without_effect.iter().any(|it| it.contains("voters"))
    );
    let broker = load(
        &format!("{VOTERS}process.roles=broker"),
        &[("node_id", "4")],
    )
    .unwrap();
    assert_eq!(broker.cluster.seeds.len(), 3);
    assert!(
        broker.warnings[0].contains("a:9093"),
        "{:?}",
        broker.warnings
    );

    for protection in [
        "listener.security.protocol.map=CONTROLLER:SSL,PLAINTEXT:PLAINTEXT",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ] {
        let lines = format!("{VOTERS}{protection}");
        assert!(load(&lines, &[]).unwrap_err().contains("tls_dir"));
        assert!(load(&lines, &[("tls_dir", "/tls")]).is_ok());
    }
}

#[test]
fn a_node_stays_in_the_cluster_that_it_has() {
    let (text, content) = (
        format!("{NODE}{VOTERS}"),
        DirContent::Node {
            has_other_cluster: true,
        },
    );
    let config = load_as("server.properties", text.as_bytes(), &[], content).unwrap();
    assert!(
        config.cluster.initial_voters.is_empty() && config.warnings[0].contains("does not join")
    );
}

#[test]
fn the_file_is_read_as_java_reads_it_whatever_its_name_is() {
    let text = format!(
        "{NODE}! note\r\nnum.partitions 2\r  num.partitions : 3 \nlog.dir=/ignored\nlog.dirs=/ä,\\\n  /\\u00f6\n"
    );
    let utf16: Vec<u8> = format!("\u{feff}{text}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let latin1: Vec<u8> = text.chars().map(|it| it as u8).collect();
    for (name, bytes) in [
        ("a.properties", text.as_bytes()),
        ("kafka.conf", &utf16),
        ("a.yaml", &latin1),
    ] {
        let config = load_as(name, bytes, &[], DirContent::Missing).unwrap();
        assert_eq!(config.data_dirs, ["/ä", "/ö"].map(Path::new));
        assert_eq!(config.broker["num.partitions"], "3");
    }
    let yaml = b"log.dirs: '/a=b' # note\nconfig:\n  num.partitions: 2";
    let config = load_as("server.properties", yaml, &[], DirContent::Missing).unwrap();
    assert_eq!(config.data_dirs, [Path::new("/a=b")]);
}

#[test]
fn a_comment_after_the_start_of_a_yaml_document_is_no_property() {
    let yaml = b"--- # node=1\nconfig:\n  num.partitions: 2";
    let config = load_as("node.yaml", yaml, &[], DirContent::Missing).unwrap();
    assert_eq!(config.broker["num.partitions"], "2");
}

#[test]
fn a_flag_overrides_the_file_under_any_name() {
    let config = load("", &[("data_dir", "/new"), ("node_id", "7")]).unwrap();
    assert_eq!(
        (config.node_id.get(), &*config.data_dirs[0]),
        (7, Path::new("/new"))
    );
}

#[test]
fn settings_of_plugins_and_older_versions_are_reported() {
    let config = load(
        "inter.broker.protocol.version=3.6\nconfluent.balancer.enable=true\nport=1",
        &[],
    )
    .unwrap();
    for name in [
        "inter.broker.protocol.version",
        "confluent.balancer.enable",
        "port",
    ] {
        assert!(config.without_effect.iter().any(|it| it == name), "{name}");
    }
}

#[test]
fn what_would_start_another_node_than_the_file_describes_is_refused() {
    for (lines, parts) in [
        (
            "process.roles=controller",
            &["dedicated controller", "controller.quorum.voters"][..],
        ),
        (
            "process.roles=\nzookeeper.connect=z:2181",
            &["ZooKeeper", "initial_voters"],
        ),
        ("clientPort=2181", &["ZooKeeper's own file"]),
        (
            "process.roles=broker\nnode.id=2\ncontroller.quorum.voters=1@localhost:9093",
            &[
                "controller.quorum.voters names other nodes",
                "only controller",
            ],
        ),
        (
            "controller.quorum.bootstrap.servers=a:9093,b:9093,c:9093",
            &["no node ids", "controller.quorum.voters"],
        ),
        ("listners=SSL://:1", &["line 12", "did you mean listeners?"]),
        (
            "SSL.CLIENT.AUTH=required",
            &["did you mean ssl.client.auth?"],
        ),
        (
            "controller.quorum.voter=1@a:1,2@b:1,3@c:1",
            &["unknown setting"],
        ),
        (
            "controller.listener.names=",
            &["names none of the listeners"],
        ),
        ("log.dirs=\"/kafka\"", &["line 12", "no quotes"]),
        ("chronik.nonsense=1", &["unknown setting"]),
        ("\u{a0}ssl.client.auth=required", &["line 12", "invisible"]),
        (
            "sasl.jaas.config=M required\n  hunter2=\"a\";",
            &["line 13", "end a line with"],
        ),
        (
            "config.providers=env\nssl.key.password=${env:hunter2}",
            &["ssl.key.password", "config.providers"],
        ),
        ("num.partitions=3 # three", &["line 12", "3 # three"]),
        ("log.dirs=C:\\users", &["line 12", "backslash"]),
    ] {
        let error = load(lines, &[]).expect_err(lines);
        assert!(parts.iter().all(|it| error.contains(it)), "{error}");
        assert!(
            !error.contains("hunter2") && !error.contains("KAFKA_"),
            "{error}"
        );
    }
    let error = load_as(
        "a.properties",
        b"bootstrap.servers=a:1",
        &[],
        DirContent::Missing,
    );
    assert!(error.unwrap_err().contains("a client's file"));
    let error = load_as("a.properties", b"# a", &[], DirContent::Missing);
    assert!(error.unwrap_err().contains("no settings"));
    let cluster = [
        (
            "initial_voters",
            "1@localhost:1,2@localhost:2,3@localhost:3",
        ),
        ("cluster_id", "a"),
    ];
    load("process.roles=\nzookeeper.connect=z:2181", &cluster).unwrap();
}

proptest! {
    #[test]
    fn no_text_causes_a_panic(
        text in "(node\\.id|log\\.dirs?|listeners|controller\\.quorum\\.voters|[=:@,1a \\\\u#\n\r]|\\PC){0,20}"
    ) {
        drop(load(&text, &[]));
    }
}
