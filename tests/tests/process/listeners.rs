//! Nodes with several listeners, and with TLS.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::pem;
use chronik_tests::certificates::{CertificateAuthority, replace_file};
use chronik_tests::cluster::free_ports;
use chronik_tests::command::run_chronik_with_input;
use chronik_tests::raw_connection::{api_key, encode_request};
use chronik_tests::{Cluster, Node, NodeBuilder, WAIT_TIMEOUT, run_chronik, wait_until};
use rcgen::{CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;

type TlsClient = StreamOwned<ClientConnection, TcpStream>;

fn tls_client(stream: TcpStream, trusted: &CertificateAuthority) -> TlsClient {
    tls_client_as(stream, trusted, None)
}

/// `own` has the client's key and certificates.
fn tls_client_as(
    stream: TcpStream,
    trusted: &CertificateAuthority,
    own: Option<&str>,
) -> TlsClient {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pem::certificates(trusted.pem().as_bytes()).unwrap());
    let provider = Arc::new(chronik_base::io::net::tls::crypto_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let config = match own.map(str::as_bytes) {
        Some(own) => config
            .with_client_auth_cert(
                pem::certificates(own).unwrap(),
                pem::private_key(own).unwrap(),
            )
            .unwrap(),
        None => config.with_no_client_auth(),
    };
    let connection = ClientConnection::new(config.into(), "localhost".try_into().unwrap());
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    StreamOwned::new(connection.unwrap(), stream)
}

fn connect(node: &Node, trusted: &CertificateAuthority) -> TlsClient {
    tls_client(TcpStream::connect(node.bootstrap()).unwrap(), trusted)
}

fn ask_for_versions(client: &mut TlsClient) -> std::io::Result<()> {
    client.write_all(&encode_request(api_key::API_VERSIONS, 0, b""))?;
    let mut size = [0; 4];
    client.read_exact(&mut size)?;
    client.read_exact(&mut vec![0; u32::from_be_bytes(size) as usize])
}

fn start_tls_node(dir: &Path, settings: &[(&str, &str)]) -> Node {
    let file = |name| dir.join(name).display().to_string();
    let (certificate, key) = (file("tls.crt"), file("tls.key"));
    let tls = [
        ("kafka_addr", "SSL://127.0.0.1:0"),
        ("ssl.certificate.location", &certificate),
        ("ssl.key.location", &key),
    ];
    Node::start_with(&[&tls, settings].concat())
}

/// The ports of the brokers in the metadata for a client of this port.
fn advertised_ports(port: u16) -> Vec<u16> {
    let mut config = rdkafka::ClientConfig::new();
    let client: BaseConsumer = config
        .set("bootstrap.servers", format!("127.0.0.1:{port}"))
        .create()
        .unwrap();
    let metadata = client.fetch_metadata(None, WAIT_TIMEOUT).unwrap();
    let mut brokers: Vec<_> = metadata
        .brokers()
        .iter()
        .map(|it| (it.id(), it.port() as u16))
        .collect();
    brokers.sort_unstable();
    brokers.into_iter().map(|(_, port)| port).collect()
}

#[test]
fn a_listener_is_added_node_by_node_and_has_its_own_addresses() {
    let mut cluster = Cluster::start(3, &[]);
    cluster[0].create_topic("orders", 3, 3);
    let port = |node: &Node| {
        node.bootstrap()
            .rsplit_once(':')
            .unwrap()
            .1
            .parse()
            .unwrap()
    };
    let (inner, outer): (Vec<u16>, _) = (cluster.nodes().map(port).collect(), free_ports(3));
    for id in 0..3 {
        let listeners = format!(
            "INNER://127.0.0.1:{},OUTER://127.0.0.1:{}",
            inner[id], outer[id]
        );
        cluster[id].change_setting("kafka_addr", &listeners);
        cluster[id].change_setting(
            "listener.security.protocol.map",
            "INNER:PLAINTEXT,OUTER:PLAINTEXT",
        );
        cluster.restart(id);
        cluster.wait_until_in_sync(id, "orders");
        wait_until("the addresses of both listeners", || {
            advertised_ports(outer[0]) == outer[..=id]
                && inner.iter().all(|&port| advertised_ports(port) == inner)
        });
    }
    let bootstrap = format!("127.0.0.1:{}", outer[1]);
    run_chronik_with_input(
        &["--bootstrap", &bootstrap, "produce", "orders"],
        "from outside\n",
    )
    .expect_success();
    assert_eq!(cluster[0].consume_all("orders"), "from outside\n");
}

#[test]
fn a_node_leads_nothing_until_all_its_listeners_have_addresses() {
    let (dir, ports) = (TempDir::new().unwrap(), free_ports(6));
    let (inner, outer) = ports.split_at(3);
    let publish = |id: usize, content: &str| replace_file(dir.path(), &id.to_string(), content);
    let address = |id: usize| format!("OUTER://127.0.0.1:{}", outer[id]);
    publish(0, &address(0));
    publish(1, &address(1));
    let mut cluster = Cluster::build(3, |id, node| {
        let listeners = format!("INNER://127.0.0.1:{},{}", inner[id], address(id));
        let file = dir.path().join(id.to_string());
        node.set("kafka_addr", &listeners)
            .set(
                "listener.security.protocol.map",
                "INNER:PLAINTEXT,OUTER:PLAINTEXT",
            )
            .set("advertised_listeners_file", file.to_str().unwrap())
    });
    cluster.start_all();
    let bootstrap = format!("127.0.0.1:{}", outer[0]);
    let produce_from_outside = |topic: &str| {
        let partitions =
            cluster.wait_for_partitions(0, topic, "leaders that all clients reach", |it| {
                it.is_led_by_other_than(2)
            });
        let arguments = ["--bootstrap", &bootstrap, "produce", topic];
        run_chronik_with_input(&arguments, "from outside\n").expect_success();
        partitions
    };
    cluster[2].create_topic("single", 3, 1);
    produce_from_outside("single");
    cluster[2].create_topic("orders", 3, 3);
    let partitions = produce_from_outside("orders");
    assert!(
        partitions.iter().any(|it| it.replicas[0] == 2),
        "it gets its share"
    );
    let refused = cluster.administer(&["fill", "2"]);
    assert!(refused.stderr.contains("no addresses"), "{refused:?}");

    publish(2, &address(2));
    wait_until("the new address", || advertised_ports(outer[0]) == outer);
    cluster.wait_until_in_sync(0, "orders");
    cluster.administer(&["elect"]).expect_success();
    cluster.wait_for_partitions(0, "orders", "the preferred leaders", |it| {
        it.leader == Some(it.replicas[0])
    });

    publish(2, "");
    produce_from_outside("orders");
    assert_eq!(cluster[0].consume_all("orders"), "from outside\n".repeat(2));
}

#[test]
fn renewed_certificates_are_used_for_new_connections() {
    let (dir, old, new) = (
        TempDir::new().unwrap(),
        CertificateAuthority::new(),
        CertificateAuthority::new(),
    );
    old.issue_for_host(dir.path(), "localhost");
    let node = start_tls_node(
        dir.path(),
        &[("http_tls_dir", dir.path().to_str().unwrap())],
    );
    let metrics = |trusted| {
        let (mut client, mut page) = (tls_client(node.connect_http(), trusted), String::new());
        client
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
            .ok()?;
        client.read_to_string(&mut page).ok().map(|_| page)
    };
    let mut open = connect(&node, &old);
    ask_for_versions(&mut open).unwrap();
    let expiry = "chronik_kafka_certificate_expiry_timestamp_seconds{listener=\"SSL\"}";
    wait_until("the metric", || metrics(&old).unwrap().contains(expiry));

    new.issue_for_host(dir.path(), "localhost");
    wait_until("the new certificate on both ports", || {
        ask_for_versions(&mut open).unwrap();
        ask_for_versions(&mut connect(&node, &new)).is_ok() && metrics(&new).is_some()
    });
    assert!(ask_for_versions(&mut connect(&node, &old)).is_err());
    wait_until("the cause in the log", || {
        !node
            .log_lines_containing("may not trust this server's certificate")
            .is_empty()
    });
}

/// A node that requires client certificates, and has its files in a directory.
struct MutualTls {
    dir: TempDir,
    authority: CertificateAuthority,
    node: Node,
}

impl MutualTls {
    fn start(trusted: &str) -> Self {
        let (dir, authority) = (TempDir::new().unwrap(), CertificateAuthority::new());
        authority.issue_for_host(dir.path(), "localhost");
        replace_file(dir.path(), "clients.pem", trusted);
        let store = dir.path().join("clients.pem").display().to_string();
        let settings = [
            ("ssl.client.auth", "required"),
            ("ssl.truststore.location", &store),
        ];
        let node = start_tls_node(dir.path(), &settings);
        Self {
            dir,
            authority,
            node,
        }
    }

    fn serves(&self, own: &str) -> bool {
        let stream = TcpStream::connect(self.node.bootstrap()).unwrap();
        ask_for_versions(&mut tls_client_as(stream, &self.authority, Some(own))).is_ok()
    }
}

#[test]
fn a_client_whose_certificate_is_in_the_trust_store_cannot_issue_another_name() {
    let params = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::ExplicitNoCa;
        params
    };
    let alice = CertifiedIssuer::self_signed(
        params("alice"),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap();
    let listener = MutualTls::start(&alice.pem());
    assert!(listener.serves(&(alice.key().serialize_pem() + &alice.pem())));
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let admin = params("admin").signed_by(&key, &alice).unwrap();
    assert!(!listener.serves(&(key.serialize_pem() + &admin.pem())));
}

#[test]
fn a_removed_authority_is_not_trusted_while_the_listeners_key_is_wrong() {
    let (kept, removed) = (CertificateAuthority::new(), CertificateAuthority::new());
    let [alice, bob] = [&kept, &removed].map(|authority| {
        let dir = TempDir::new().unwrap();
        authority.issue_for_host(dir.path(), "client");
        let read = |name| std::fs::read_to_string(dir.path().join(name)).unwrap();
        read("tls.key") + &read("tls.crt")
    });
    let listener = MutualTls::start(&(kept.pem() + &removed.pem()));
    assert!(listener.serves(&bob));
    let dir = listener.dir.path();
    replace_file(
        dir,
        "tls.key",
        &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .unwrap()
            .serialize_pem(),
    );
    replace_file(dir, "clients.pem", &kept.pem());
    wait_until("the removal", || !listener.serves(&bob));
    assert!(listener.serves(&alice));
    replace_file(dir, "clients.pem", "");
    wait_until("the emptied store", || !listener.serves(&alice));
}

#[test]
fn a_secret_in_place_of_a_path_is_not_printed() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .unwrap()
        .serialize_pem();
    let secret = key.lines().nth(1).unwrap();
    let log = NodeBuilder::default()
        .set("kafka_addr", "SSL://127.0.0.1:0")
        .set("ssl.keystore.location", &key)
        .build()
        .refusal();
    assert!(
        log.contains("must be the path") && !log.contains(secret),
        "{log}"
    );

    let node = Node::start_default();
    let (admin, bootstrap) = (node.grpc_address(), node.bootstrap());
    let (tls_dir, properties) = (
        format!("--tls-dir={key}"),
        format!("sasl.password={secret}"),
    );
    for arguments in [
        &["cluster", "nodes", "--admin", &admin, &tls_dir][..],
        &["cluster", "nodes", "--admin", &admin, "--tls-dir", &key],
        &[
            "topic",
            "list",
            "--bootstrap",
            &bootstrap,
            "--command-config",
            &properties,
        ],
        &[
            "user",
            "create",
            "a",
            "--admin",
            &admin,
            "--password-file",
            &secret[4..24],
        ],
    ] {
        let output = run_chronik(arguments);
        assert!(
            output.code == 2 && !output.stderr.contains(&secret[4..24]),
            "{output:?}"
        );
    }
}

#[test]
fn ten_thousand_idle_and_half_open_connections_do_not_keep_a_client_out() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    if maximum.is_some_and(|files| files < 11_000) {
        return chronik_tests::skip("a process may not open 11,000 files");
    }
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )
    .unwrap();
    let (dir, authority) = (TempDir::new().unwrap(), CertificateAuthority::new());
    authority.issue_for_host(dir.path(), "localhost");
    let node = start_tls_node(dir.path(), &[("max.connections", "3000")]);
    let mut first = connect(&node, &authority);
    ask_for_versions(&mut first).unwrap();
    let mut strangers = Vec::new();
    for count in 1..=10_000 {
        let mut stranger = TcpStream::connect(node.bootstrap()).unwrap();
        if count % 2 == 0 {
            stranger.write_all(&[0x16, 3, 1, 2, 0, 1]).unwrap();
        }
        strangers.push(stranger);
        if count % 1000 == 0 {
            ask_for_versions(&mut connect(&node, &authority)).unwrap();
            ask_for_versions(&mut first).unwrap();
        }
    }
    assert!(node.peak_resident_bytes() < 200 << 20);
}

#[test]
fn only_the_nodes_user_can_read_the_metadata() {
    let mut node = Node::start_default();
    let dir = node.data_dir().join("wal/__meta");
    let mode = || std::fs::metadata(&dir).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o700);
    node.stop();
    // Earlier releases created it like this.
    std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o755)).unwrap();
    node.start();
    assert_eq!(mode(), 0o700);
}
