//! Nodes and clients with the files that people have from Kafka: `server.properties`, and the stores of
//! keytool and OpenSSL.

use std::path::Path;
use std::process::Command;

use chronik_base::io::net::tls::testing::{are_installed, run_tools};
use chronik_tests::cluster::free_ports;
use chronik_tests::java::{is_installed_or_skip, kafka_tool};
use chronik_tests::{Node, NodeBuilder, run_chronik, skip, wait_until};
use tempfile::TempDir;

/// A node that has only `server.properties` in `dir`, which gets these lines.
fn node_with(dir: &Path, lines: &str) -> NodeBuilder {
    std::fs::write(dir.join("server.properties"), lines).unwrap();
    NodeBuilder::default().container(dir, &[("CHRONIK_CONFIG", "server.properties")])
}

#[test]
fn three_files_with_the_same_controllers_give_one_cluster() {
    let ports = free_ports(3);
    let voters: Vec<String> = (0..3)
        .map(|id| format!("{id}@127.0.0.1:{}", ports[id]))
        .collect();
    let dirs = [(); 3].map(|()| TempDir::new().unwrap());
    let node = |id: usize| {
        let lines = format!(
            "process.roles=broker,controller\r\nnode.id={id}\r\ncontroller.quorum.voters={}\r\n\
             listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{}\r\n\
             controller.listener.names=CONTROLLER\r\nlog.dirs=logs\r\n",
            voters.join(",\\\r\n  "),
            ports[id]
        );
        node_with(dirs[id].path(), &lines).build()
    };
    let mut nodes = [0, 1, 2].map(node);
    nodes.iter_mut().for_each(Node::spawn);
    nodes.iter_mut().for_each(Node::wait_until_ready);
    nodes[0].create_topic("orders", 1, 3);
    nodes[0].produce("orders", "a\n");
    assert_eq!(nodes[2].consume_all("orders"), "a\n");
}

#[test]
fn a_data_directory_of_kafka_is_left_as_it_is() {
    let dir = TempDir::new().unwrap();
    let of_kafka = dir.path().join("kafka");
    std::fs::create_dir(&of_kafka).unwrap();
    std::fs::write(of_kafka.join("meta.properties"), "version=1\n").unwrap();
    let lines =
        |dirs| format!("listeners=PLAINTEXT://127.0.0.1:0\ngrpc_addr=127.0.0.1:0\nlog.dirs={dirs}");
    for dirs in ["kafka", "new,kafka", "kafka,new"] {
        let error = node_with(dir.path(), &lines(dirs)).build().refusal();
        assert!(
            error.contains("kafka holds data of Apache Kafka"),
            "{error}"
        );
    }
    node_with(dir.path(), &lines("kafka"))
        .set("data_dir", "new")
        .start();
    assert_eq!(std::fs::read_dir(of_kafka).unwrap().count(), 1);
}

/// The CA has P-384 and signs with SHA-512. The broker has an EC key of keytool in JKS, with a version 1
/// certificate that has its host only as the common name. The client `p521` has PKCS#12, and the client
/// `pinned` a self-signed certificate in the trust store.
const STORES: &str = "
    ec P-384 ca; root ca -sha512
    broker='-storetype JKS -keystore broker.jks -storepass store-secret -keypass key-secret -alias broker'
    keytool -genkeypair $broker -keyalg EC -dname CN=localhost
    keytool -certreq $broker | openssl x509 -req -CA ca.crt -CAkey ca.key -sha512 | cat - ca.crt >broker.crt
    keytool -importcert $broker -file broker.crt
    ec P-521 p521; issue p521 ca '' -sha512
    openssl pkcs12 -export -in p521.crt -inkey p521.key -passout pass:p521-secret -out p521.p12
    ec P-256 pinned; root pinned
    for name in ca pinned; do
      keytool -importcert -storetype PKCS12 -keystore trust.p12 -storepass trust-secret -alias $name -file $name.crt
    done";

#[test]
fn java_kcat_and_the_commands_keep_their_stores_and_their_principals() {
    if !are_installed(&["openssl", "keytool", "kcat"]) {
        return skip("it needs openssl, keytool and kcat");
    }
    let (dir, port) = (TempDir::new().unwrap(), free_ports(1)[0]);
    run_tools(dir.path(), STORES);
    let path = |name: &str| dir.path().join(name).display().to_string();
    let trust = format!(
        "ssl.truststore.type=PKCS12\nssl.truststore.location={}\nssl.truststore.password=trust-secret\n",
        path("trust.p12")
    );
    let lines = format!(
        "listeners=SSL://127.0.0.1:{port}\nadvertised.listeners=SSL://localhost:{port}\ngrpc_addr=127.0.0.1:0\n\
         log.dirs=logs\nssl.keystore.type=JKS\nssl.keystore.location=broker.jks\n\
         ssl.keystore.password=store-secret\nssl.key.password=key-secret\n{trust}ssl.client.auth=requested\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:CN=p521;User:CN=pinned\n"
    );
    let node = node_with(dir.path(), &lines).start();
    let bootstrap = format!("localhost:{port}");
    let client = |name: &str, lines: &str| {
        std::fs::write(path(name), format!("security.protocol=SSL\n{lines}")).unwrap();
        path(name)
    };
    let own = format!(
        "ssl.keystore.location={}\nssl.keystore.password=p521-secret\n",
        path("p521.p12")
    );
    let of_java = client("java", &format!("{trust}ssl.keystore.type=PKCS12\n{own}"));
    let (ca, certificate, key) = (path("ca.crt"), path("pinned.crt"), path("pinned.key"));
    let of_kcat = [
        client("kcat-p521", &format!("ssl.ca.location={ca}\n{own}")),
        client(
            "kcat-pinned",
            &format!(
                "ssl.ca.location={ca}\nssl.certificate.location={certificate}\nssl.key.location={key}\n"
            ),
        ),
    ];
    let chronik = |file: &str, command: &[&str]| {
        run_chronik(
            &[
                &["--bootstrap", &bootstrap, "--command-config", file],
                command,
            ]
            .concat(),
        )
    };

    // Only the two super users may create and see topics.
    let anonymous = chronik(&client("anonymous", &trust), &["topic", "create", "denied"]);
    assert!(anonymous.stderr.contains("authorized"), "{anonymous:?}");
    wait_until("the anonymous client in the log", || {
        !node
            .log_lines_containing("because it sent no certificate")
            .is_empty()
    });
    for (index, file) in [&of_java, &of_kcat[0], &of_kcat[1]].into_iter().enumerate() {
        chronik(file, &["topic", "create", &format!("topic-{index}")]).expect_success();
    }
    let assert_sees_topics = |command: &mut Command| {
        let output = command.output().unwrap();
        assert!(
            String::from_utf8_lossy(&output.stdout).contains("topic-2"),
            "{output:?}"
        );
    };
    for file in &of_kcat {
        // Cargo's path for libraries has the librdkafka of the tests, which lacks TLS.
        let mut kcat = Command::new("kcat");
        kcat.env_remove("LD_LIBRARY_PATH");
        assert_sees_topics(kcat.args(["-b", &bootstrap, "-F", file, "-L", "-m", "30"]));
    }
    if is_installed_or_skip() {
        let arguments = [
            "--bootstrap-server",
            &bootstrap,
            "--command-config",
            &of_java,
            "--list",
        ];
        assert_sees_topics(kafka_tool("kafka-topics").args(arguments));
    }
    assert!(node.log_lines_containing("-secret").is_empty());
}
