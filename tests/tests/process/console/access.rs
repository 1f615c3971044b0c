//! Who reaches the console: its port, its guards, and TLS.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use chronik_tests::certificates::CertificateAuthority;
use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::secured::SecurityFiles;
use chronik_tests::{Cluster, Node, NodeBuilder, Release, test_releases_since, wait_until};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// The number of ports on which a node listens.
fn open_ports(node: &Node) -> usize {
    let files = fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap();
    let files = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    let files: BTreeSet<_> = files.map(|it| it.display().to_string()).collect();
    let table =
        |name| fs::read_to_string(format!("/proc/{}/net/{name}", node.pid())).unwrap_or_default();
    let listener = |line: &str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        (fields[3] == "0A").then(|| format!("socket:[{}]", fields[9]))
    };
    // A set, because Linux can repeat lines if other processes open ports while the table is read.
    let tables = table("tcp") + &table("tcp6");
    let listeners: BTreeSet<_> = tables.lines().filter_map(listener).collect();
    listeners.intersection(&files).count()
}

test_releases_since!(V0_1, an_upgrade_opens_no_port);
fn an_upgrade_opens_no_port(_: Release, earlier: &Path) {
    let mut node = NodeBuilder::default().build();
    node.change_binary(Some(earlier.to_owned()));
    node.start();
    let before = open_ports(&node);
    node.stop();
    node.change_binary(None);
    node.start();
    assert_eq!(open_ports(&node), before);
    node.stop();
    node.change_setting(CONSOLE.0, CONSOLE.1);
    node.start();
    assert_eq!(open_ports(&node), before + 1);
}

#[test]
fn a_node_without_a_console_gives_other_consoles_nothing() {
    let mut cluster = Cluster::build(1, |_, node| node.set_all(&[CONSOLE]));
    cluster.start_all();
    let other = cluster.add_node(&[]);
    assert_eq!(open_ports(&cluster[other]) + 1, open_ports(&cluster[0]));
    let assign = [
        "topic",
        "create",
        "t",
        "--partitions",
        "2",
        "--replication-factor",
        "1",
    ];
    cluster[other].run(&assign).expect_success();
    cluster.wait_until_in_sync(0, "t");
    let partition = usize::from(cluster.partition_leader(0, "t", 0) != other);
    let console = ConsoleClient::new(&cluster[0]);
    let missing = console.get("/api/v1/topics").json()["missing_nodes"].to_string();
    assert!(missing.contains("its console is off"), "{missing}");
    let records = console.get(&format!("/api/v1/records?topic=t&partition={partition}"));
    assert_eq!(records.status, 503, "{records:?}");
}

#[test]
fn a_foreign_host_or_origin_is_refused_and_a_public_console_is_read_only() {
    let mut node = Node::start_with(&[CONSOLE]);
    let create = |client: &ConsoleClient| client.post("/api/v1/topic/create", "topic=t").status;
    let console = ConsoleClient::new(&node);
    let named = console.with("host", "kafka.example");
    assert_eq!((named.get("/").status, create(&named)), (403, 403));
    assert_eq!(create(&console.with("origin", "http://other.example")), 403);
    assert_eq!(create(&console.with("sec-fetch-site", "cross-site")), 403);
    assert_eq!(
        console.get("/api/v1/records?topic=t").status,
        404,
        "GET creates no topic"
    );
    assert_eq!(create(&console), 200);
    node.stop();

    node.change_setting("console_url", "https://kafka.example");
    node.start();
    let named = ConsoleClient::new(&node).with("host", "kafka.example");
    assert_eq!(named.get("/").status, 200);
    let refused = named.post("/api/v1/topic/delete", "topic=t&confirm=t");
    assert!(
        refused.status == 403 && refused.body.contains("console_read_only"),
        "{refused:?}"
    );
}

#[test]
fn a_listener_that_requires_certificates_makes_the_console_require_them() {
    let (files, clients) = (SecurityFiles::new(), CertificateAuthority::new());
    clients.issue_for_host(&files.path("client"), "browser");
    let node = files.secure(NodeBuilder::default()).set_all(&[
        CONSOLE,
        ("listener.security.protocol.map", "PLAINTEXT:SSL"),
        ("ssl.client.auth", "required"),
        ("ssl.truststore.type", "PEM"),
        (
            "ssl.truststore.location",
            &files.write("clients.crt", &clients.pem()),
        ),
        ("ssl.principal.mapping.rules", "RULE:^CN=.*$/admin/"),
    ]);
    let node = node.start();
    let console = ConsoleClient::new(&node);
    let plain = console.get("/");
    assert!(
        plain.status == 400 && plain.body.contains("https://"),
        "{plain:?}"
    );

    let status = |has_certificate: bool| {
        let mut roots = RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_file(files.path("ca.crt")).unwrap())
            .unwrap();
        let config = ClientConfig::builder_with_provider(
            chronik_base::io::net::tls::crypto_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
        let config = if has_certificate {
            let certificate = CertificateDer::from_pem_file(files.path("client/tls.crt")).unwrap();
            let key = PrivateKeyDer::from_pem_file(files.path("client/tls.key")).unwrap();
            config
                .with_client_auth_cert(vec![certificate], key)
                .unwrap()
        } else {
            config.with_no_client_auth()
        };
        let tls = ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap());
        let mut stream = StreamOwned::new(tls.unwrap(), console.connect());
        let response = console.send(&mut stream, "GET", "/api/v1/refusals", "");
        response.map(|it| (it.status, it.body))
    };
    assert_eq!(status(false), None);
    // Only the super user may see refusals, such as that of a client without TLS.
    assert_ne!(node.run(&["topic", "list"]).code, 0);
    wait_until("the refused connection", || {
        let (status, body) = status(true).unwrap();
        assert_eq!(status, 200, "{body}");
        body.contains("the client does not use TLS")
    });
}
