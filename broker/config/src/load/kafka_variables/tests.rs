use std::path::{Path, PathBuf};

use chronik_base::io::keystore::StoreSource;
use proptest::prelude::*;

use crate::{DirContent, LinkSecurity, Machine, NodeConfig, load_on};

const DEFAULT: &str = "./data";
const CONFLUENT: &str = "/var/lib/kafka/data";
const BITNAMI: &str = "/bitnami/kafka/data";
const EMPTY: DirContent = DirContent::Unused { is_writable: true };
const OLD_NODE: DirContent = DirContent::Node {
    has_other_cluster: true,
};
const PLAINTEXT: &str = "KAFKA_LISTENERS=PLAINTEXT://:9092";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

#[derive(Debug, Default)]
struct Container {
    /// Each with its content, and its depth in a volume.
    dirs: Vec<(&'static str, DirContent, Option<usize>)>,
    works_in_root: bool,
}

impl Machine for Container {
    fn content(&self, dir: &Path) -> DirContent {
        let found = self.dirs.iter().find(|it| Path::new(it.0) == dir);
        found.map_or(DirContent::Missing, |it| it.1)
    }

    fn depth_in_volume(&self, dir: &Path) -> Option<usize> {
        self.dirs.iter().find(|it| Path::new(it.0) == dir)?.2
    }

    fn works_in_root(&self) -> bool {
        self.works_in_root
    }

    fn read_text(&self, file: &Path) -> std::io::Result<String> {
        match file.to_str() {
            Some("/etc/kafka/secrets/password") => Ok("a\n".to_owned()),
            Some("/etc/kafka/secrets/spaced") => Ok("hunter2 \r\n".to_owned()),
            _ => Err(std::io::ErrorKind::NotFound.into()),
        }
    }

    fn is_own_host(&self, host: &str) -> Option<bool> {
        (host != "unresolved").then_some(host == "myself")
    }
}

impl Container {
    fn with(dirs: &[(&'static str, DirContent, Option<usize>)]) -> Self {
        Self {
            dirs: dirs.to_vec(),
            works_in_root: false,
        }
    }

    /// `variables` has `NAME=VALUE`, separated by blanks. Of two with the same name the last one counts.
    fn load(&self, variables: &str) -> Result<NodeConfig, String> {
        let pairs = variables
            .split_whitespace()
            .map(|it| it.split_once('=').unwrap());
        let environment: std::collections::BTreeMap<_, _> = pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        load_on(self, None, environment, []).map_err(|error| error.to_string())
    }
}

fn load(variables: &str) -> Result<NodeConfig, String> {
    Container::default().load(variables)
}

#[test]
fn a_new_node_takes_the_directory_that_has_a_volume() {
    let bitnami = "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092";
    let replaced = format!("{PLAINTEXT} CHRONIK_KAFKA_ADDR=:1 KAFKA_LOG_DIRS=/logs");
    let both = [(CONFLUENT, EMPTY, Some(0)), (BITNAMI, EMPTY, Some(2))];
    let read_only = DirContent::Unused { is_writable: false };
    for (dirs, variables, expected, warns) in [
        (&both[..], PLAINTEXT, CONFLUENT, false),
        (&both, bitnami, BITNAMI, false),
        (&both[1..], PLAINTEXT, BITNAMI, false),
        (&both, "", DEFAULT, false),
        (
            &both,
            &format!("{PLAINTEXT} KAFKA_LOG_DIRS=/logs"),
            "/logs",
            false,
        ),
        (
            &both,
            &format!("{PLAINTEXT} CHRONIK_DATA_DIR=/own"),
            "/own",
            false,
        ),
        (&both, &replaced, CONFLUENT, false),
        (
            &[both[0], ("/logs", EMPTY, Some(0))],
            &replaced,
            "/logs",
            false,
        ),
        (
            &[both[0], (DEFAULT, EMPTY, Some(0))],
            PLAINTEXT,
            DEFAULT,
            false,
        ),
        (
            &[(CONFLUENT, read_only, Some(0))],
            PLAINTEXT,
            CONFLUENT,
            false,
        ),
        (&[(CONFLUENT, EMPTY, None)], PLAINTEXT, CONFLUENT, true),
        (
            &[(CONFLUENT, EMPTY, None), (DEFAULT, EMPTY, Some(3))],
            PLAINTEXT,
            DEFAULT,
            false,
        ),
        (&[(CONFLUENT, read_only, None)], PLAINTEXT, DEFAULT, true),
        (
            &[(CONFLUENT, DirContent::Kafka, Some(3))],
            PLAINTEXT,
            DEFAULT,
            true,
        ),
        (&[], PLAINTEXT, DEFAULT, true),
    ] {
        let config = Container::with(dirs).load(variables).unwrap();
        let found = (config.data_dirs[0].clone(), !config.warnings.is_empty());
        assert_eq!(
            found,
            (PathBuf::from(expected), warns),
            "{dirs:?} {variables}"
        );
    }
    let error = Container::with(&[(BITNAMI, DirContent::Kafka, Some(1))]).load(bitnami);
    assert!(error.unwrap_err().contains("holds data of Apache Kafka"));
}

#[test]
fn the_volume_that_the_image_declares_is_used_unless_the_user_mounts_another() {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../deploy/images/Containerfile"
    );
    let recipe = std::fs::read_to_string(file).unwrap();
    let declared: Vec<&str> = recipe
        .lines()
        .filter(|it| it.starts_with("VOLUME"))
        .collect();
    assert_eq!(declared, ["VOLUME /data"]);
    for (other, expected) in [
        ((CONFLUENT, EMPTY, None), DEFAULT),
        ((CONFLUENT, EMPTY, Some(1)), CONFLUENT),
        ((BITNAMI, EMPTY, Some(2)), BITNAMI),
    ] {
        for variables in ["", PLAINTEXT] {
            let dirs = vec![(DEFAULT, EMPTY, Some(0)), other];
            let image = Container {
                dirs,
                works_in_root: true,
            };
            let config = image.load(variables).unwrap();
            assert_eq!(
                config.data_dirs,
                [PathBuf::from(expected)],
                "{other:?} {variables}"
            );
        }
    }
}

fn any_dir(path: &'static str) -> impl Strategy<Value = (&'static str, DirContent, Option<usize>)> {
    let contents = vec![DirContent::Missing, EMPTY, OLD_NODE, DirContent::Kafka];
    (
        Just(path),
        prop::sample::select(contents),
        prop::option::of(0..4_usize),
    )
}

proptest! {
    #[test]
    fn a_node_never_starts_beside_its_data(
        dirs in [any_dir(DEFAULT), any_dir(CONFLUENT), any_dir(BITNAMI)],
        variables in prop::sample::select(vec![
            "",
            PLAINTEXT,
            "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092",
            "KAFKA_LISTENERS=PLAINTEXT://:9092 CHRONIK_KAFKA_ADDR=:1",
        ]),
    ) {
        let container = Container { dirs: dirs.to_vec(), works_in_root: true };
        let holders: Vec<&str> = dirs.iter().filter(|it| it.1 == OLD_NODE).map(|it| it.0).collect();
        let chosen = container.load(variables).map(|config| config.data_dirs[0].clone());
        match holders[..] {
            [] => prop_assert!(chosen.is_ok() || chosen.unwrap_err().contains("Apache Kafka")),
            [only] => prop_assert_eq!(chosen, Ok(PathBuf::from(only))),
            _ => {
                let error = chosen.unwrap_err();
                prop_assert_eq!(holders.iter().filter(|dir| error.contains(**dir)).count(), 2);
            }
        }
    }
}

const OWN_ADDRESS: &str = "CHRONIK_KAFKA_ADDR=:9092";
const OWN_TLS: &str = "CHRONIK_LISTENERS=SSL://:9092 CHRONIK_SSL_KEYSTORE_LOCATION=/k";
const TLS: &str =
    "KAFKA_LISTENERS=SSL://:9092 KAFKA_SSL_KEYSTORE_LOCATION=/k KAFKA_SSL_TRUSTSTORE_LOCATION=/t";
const SASL: &str = "KAFKA_LISTENERS=SASL_PLAINTEXT://:9092 KAFKA_SASL_ENABLED_MECHANISMS=PLAIN";

#[test]
fn a_node_is_not_less_protected_than_a_variable_asks_for() {
    let authorizer = format!("KAFKA_AUTHORIZER_CLASS_NAME={AUTHORIZER}");
    let map = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP";
    // The last variable is the one to name.
    for variables in [
        authorizer.clone(),
        format!("KAFKA_CFG_AUTHORIZER_CLAS_NAME={AUTHORIZER}"),
        format!("{PLAINTEXT} {OWN_ADDRESS} {authorizer}"),
        format!("{PLAINTEXT} CHRONIK_AUTHORIZER_CLASS_NAME= {authorizer}"),
        format!(
            "{PLAINTEXT} {authorizer} CHRONIK_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=false"
        ),
        format!("{OWN_ADDRESS} KAFKA_LISTENERS=SASL_PLAINTEXT://:1"),
        "CHRONIK_ADVERTISED_ADDR=a:1 KAFKA_ADVERTISED_LISTENERS=ssl://${HOST}:${PORT}".to_owned(),
        format!(
            "{OWN_ADDRESS} {map}=IN:PLAINTEXT,OUT:SASL_SSL KAFKA_LISTENERS=IN://:1,OUT://:9092"
        ),
        format!("{OWN_TLS} KAFKA_LISTENERS=SASL_SSL://:9092"),
        format!(
            "{map}=A:SSL CHRONIK_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT KAFKA_LISTENERS=A://:1"
        ),
        format!("{map}=PLAINTEXT:SASL_PLAINTEXT"),
        "KAFKA_LISTNERS=SASL_SSL://:9092".to_owned(),
        "KAFKA_SASL_ENABLED_MECHANISMS=PLAIN".to_owned(),
        "KAFKA_SSL_CLIENT_AUTH=required".to_owned(),
        "KAFKA_LISTENER_NAME_OUT_SSL_KEYSTORE_LOCATION=/k".to_owned(),
        format!("{TLS} {OWN_TLS} KAFKA_SSL_CLIENT_AUTH=requested"),
        format!("{TLS} {OWN_TLS} KAFKA_LISTENER_NAME_SSL_SSL_CLIENT_AUTH=required"),
        format!("{TLS} {OWN_TLS} KAFKA_SSL_ENABLED_PROTOCOLS=TLSv1.3"),
        format!("{TLS} KAFKA_TLS_SSL_CLIENT_AUTH=required"),
        format!("{TLS} KAFKA_SSL_CLIENT_AUTH=requested KAFKA_TLS_SSL_CLIENT_AUTH=required"),
        format!("{SASL} KAFKA_CONNECTION_MAX_REAUTH_MS=1000"),
        format!("{PLAINTEXT} CHRONIK_INSECURE_LINKS=true KAFKA_TLS_DIR=/tls"),
    ] {
        let last = variables.rsplit(' ').next().unwrap();
        let expected = format!("{} asks for", last.split('=').next().unwrap());
        let error = load(&variables).expect_err(&variables);
        assert!(error.starts_with(&expected), "{variables}: {error}");
    }
}

#[test]
fn variables_that_ask_for_nothing_more_do_not_stop_a_node() {
    let services = "KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SERVICE_HOST=10.0.0.1 KAFKA_SERVICE_PORT=9092 \
        KAFKA_SERVICE_PORT_SASL_SSL=9094 KAFKA_PORT_9092_TCP=tcp://10.0.0.1:9092 KAFKA_PORT_9092_TCP_PROTO=tcp \
        KAFKA_SSL_PORT=tcp://10.0.0.2:9093 KAFKA_SASL_SERVICE_HOST=10.0.0.3 KAFKA_TLS_PORT=tcp://10.0.0.4:1 \
        KAFKA_AUTHORIZER_SERVICE_HOST=10.0.0.5 KAFKA_LISTENER_PORT=tcp://10.0.0.6:1";
    let of_clients = "KAFKA_SECURITY_PROTOCOL=SASL_SSL KAFKA_SASL_MECHANISM=PLAIN KAFKA_SASL_JAAS_CONFIG=x \
        KAFKA_SSL_KEYSTORE_LOCATION=/k KAFKA_SSL_ENABLED_PROTOCOLS=TLSv1.3 KAFKA_BOOTSTRAP_SERVERS=SSL://a:1";
    let map = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,SSL:SSL,C:SSL KAFKA_CONTROLLER_LISTENER_NAMES=C";
    for variables in [
        services.to_owned(),
        format!("{services} {PLAINTEXT}"),
        format!("{services} {SASL}"),
        format!("{services} {PLAINTEXT} {OWN_ADDRESS}"),
        of_clients.to_owned(),
        format!("{of_clients} {OWN_TLS}"),
        map.to_owned(),
        format!("{map} KAFKA_LISTENERS=PLAINTEXT://:9092,C://:9093 {OWN_ADDRESS}"),
        "KAFKA_AUTHORIZER_CLASS_NAME= KAFKA_SSL_CLIENT_AUTH=none".to_owned(),
        format!(
            "KAFKA_AUTHORIZER_CLASS_NAME={AUTHORIZER} CHRONIK_AUTHORIZER_CLASS_NAME={AUTHORIZER}"
        ),
        format!("{TLS} {OWN_TLS}"),
        format!("{TLS} KAFKA_TLS_SSL_CLIENT_AUTH=required KAFKA_SSL_CLIENT_AUTH=required"),
        format!(
            "{TLS} KAFKA_SSL_CLIENT_AUTH=required KAFKA_LISTENER_NAME_SSL_SSL_CLIENT_AUTH=none"
        ),
        format!("{PLAINTEXT} KAFKA_SSL_CLIENT_AUTH=required KAFKA_SASL_ENABLED_MECHANISMS=PLAIN"),
        format!(
            "{TLS} KAFKA_LISTENERS=PLAINTEXT://:9092,SSL://:9093 KAFKA_ADVERTISED_LISTENERS=SSL://a:9092"
        ),
    ] {
        load(&variables).expect(&variables);
    }
    let unused = load(of_clients).unwrap().without_effect;
    assert!(unused.contains(&"KAFKA_SSL_KEYSTORE_LOCATION".to_owned()));
}

const NODE_2: &str = "KAFKA_CFG_NODE_ID=2 KAFKA_CFG_PROCESS_ROLES=broker,controller \
    KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093 KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://b:9092 \
    KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER";
const SERVERS: &str = "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS";
const INITIAL: &str =
    "KAFKA_INITIAL_CONTROLLERS=1@a:9093:JEXY6aqzQY-32P5TStzaFg,2@b:9093:123,3@[::1]:9093";

#[test]
fn the_initial_controllers_of_a_dynamic_quorum_become_the_voters() {
    let variables = format!("{NODE_2} {INITIAL} {SERVERS}=a:9093,b:9093");
    let config = load(&variables).unwrap();
    let fixed = "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@[::1]:9093";
    assert_eq!(config.cluster.initial_voters.len(), 3);
    assert_eq!(config, load(&format!("{NODE_2} {fixed}")).unwrap());

    let only_broker =
        format!("{NODE_2} KAFKA_CFG_PROCESS_ROLES=broker {SERVERS}=a:9093,c:9093,[::1]:9093");
    for variables in [format!("{variables} KAFKA_CFG_NODE_ID=4"), only_broker] {
        let cluster = load(&variables).unwrap().cluster;
        assert_eq!((cluster.initial_voters.len(), cluster.seeds.len()), (0, 3));
    }

    let own = load(&format!("{variables} CHRONIK_SEEDS=a:1 CLUSTER_ID=c"))
        .unwrap()
        .cluster;
    assert_eq!((own.initial_voters.len(), own.grpc_addr.port), (0, 9391));
}

#[test]
fn a_single_container_with_a_dynamic_quorum_stays_closed_to_other_nodes() {
    for variables in [
        format!("{SERVERS}=localhost:9093"),
        format!("{SERVERS}=b:9093"),
        format!("{SERVERS}=myself:9093 KAFKA_INITIAL_CONTROLLERS="),
        format!(
            "{SERVERS}=unresolved:9093 KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092"
        ),
        format!("{SERVERS}=unresolved:9093 KAFKA_INITIAL_CONTROLLERS=2@unresolved:9093:x"),
    ] {
        let cluster = load(&format!("{NODE_2} {variables}"))
            .expect(&variables)
            .cluster;
        assert!(cluster.is_standalone(), "{variables}");
        assert_eq!(cluster.link_security, LinkSecurity::LoopbackOnly);
    }
}

#[test]
fn containers_that_would_form_several_clusters_are_refused_unless_they_have() {
    let old = Container::with(&[(DEFAULT, OLD_NODE, Some(0))]);
    for (variables, why) in [
        (format!("{SERVERS}=a:9093,b:9093,c:9093"), "no node ids"),
        (
            "KAFKA_CONTROLLER_QUORUM_VOTERS=a:9093,b:9093,c:9093".to_owned(),
            "no node ids",
        ),
        (format!("{SERVERS}=a:9093"), "only controller"),
        (format!("{SERVERS}=unresolved:9093"), "only controller"),
        (format!("{SERVERS}=localhost:9193"), "only controller"),
        (
            "KAFKA_INITIAL_CONTROLLERS=1@a:9093:x".to_owned(),
            "only controller",
        ),
        (
            format!("KAFKA_INITIAL_CONTROLLERS=2@b:9093:x {SERVERS}=a:9093,b:9093"),
            "only controller",
        ),
        (format!("{INITIAL} {OWN_ADDRESS}"), "not read"),
        (
            "KAFKA_INITIAL_CONTROLLERS=1@a:9093:x,2@b:9093:y".to_owned(),
            "1, 3 or 5",
        ),
    ] {
        let variables = format!("{NODE_2} {variables}");
        let error = load(&variables).expect_err(&variables);
        assert!(error.contains(why), "{variables}: {error}");
        let config = old.load(&variables).expect(&variables);
        assert!(config.cluster.is_standalone() && config.cluster_id.is_none());
        assert!(config.warnings[0].contains("does not join"), "{variables}");
    }
    let fixed = format!("{NODE_2} KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093");
    assert!(!old.load(&fixed).unwrap().cluster.is_standalone());
}

#[test]
fn links_are_not_in_plaintext_if_the_listener_between_brokers_is_not() {
    let cluster = format!("{NODE_2} {INITIAL} KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INNER:SSL");
    for variable in [
        "KAFKA_INTER_BROKER_LISTENER_NAME=INNER",
        "KAFKA_SECURITY_INTER_BROKER_PROTOCOL=SASL_SSL",
    ] {
        let error = load(&format!("{cluster} {variable}")).unwrap_err();
        assert!(error.contains("tls_dir"), "{error}");
        load(&format!("{cluster} {variable} CHRONIK_INSECURE_LINKS=true")).unwrap();
    }
}

#[test]
fn stores_and_their_passwords_are_taken_from_the_secrets_of_the_image() {
    let variables = "KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_KEYSTORE_FILENAME=k.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=password \
        KAFKA_SSL_KEY_CREDENTIALS=hunter2 KAFKA_SSL_TRUSTSTORE_FILENAME=t.jks KAFKA_SSL_TRUSTSTORE_LOCATION=/t.pem \
        KAFKA_SSL_CLIENT_AUTH=required";
    let config = Container::default().load(variables).unwrap();
    let acceptor = config.listeners[0].tls.clone().unwrap().acceptor;
    let expected = StoreSource::file("/etc/kafka/secrets/k.jks").with_password(Some("a"));
    assert_eq!(acceptor.certificate.key, expected);
    assert_eq!(
        acceptor.client_auth.unwrap().truststore.to_string(),
        "/t.pem"
    );
    assert_eq!(
        config.without_effect,
        ["KAFKA_SSL_KEY_CREDENTIALS", "KAFKA_SSL_TRUSTSTORE_FILENAME"]
    );
    let warning = &config.warnings[0];
    assert!(
        warning.starts_with("KAFKA_SSL_KEY_CREDENTIALS must name") && !warning.contains("hunter2")
    );
}

#[test]
fn a_password_file_with_a_space_at_its_end_is_refused() {
    let variables = "KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_KEYSTORE_FILENAME=k.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=spaced";
    let error = load(variables).unwrap_err();
    assert!(
        error.contains("secrets/spaced") && error.contains("white space"),
        "{error}"
    );
    assert!(!error.contains("hunter2"), "{error}");
}

#[test]
fn a_variable_that_protects_data_is_applied_or_refused() {
    for variable in [
        "KAFKA_LOG_RETENTION_MS=-1",
        "KAFKA_CFG_LOG_RETENTION_HOURS=169",
        "KAFKA_LOG_CLEANUP_POLICY=compact",
        "KAFKA_MIN_INSYNC_REPLICAS=3",
        "KAFKA_DELETE_TOPIC_ENABLE=false",
    ] {
        load(&format!("{variable} {PLAINTEXT}")).expect(variable);
        for unread in [variable, &format!("{variable} {PLAINTEXT} {OWN_ADDRESS}")] {
            let error = load(unread).expect_err(unread);
            assert!(error.contains("a protection of data"), "{error}");
        }
    }
    load(&format!("KAFKA_LOG_RETENTION_HOUR=999 {PLAINTEXT}")).unwrap_err();
    load("KAFKA_LOG_RETENTION_HOURS=1 KAFKA_MIN_INSYNC_REPLICAS=1 KAFKA_DELETE_TOPIC_ENABLE=true")
        .unwrap();
    load("KAFKA_LOG_RETENTION_HOURS=999 CHRONIK_LOG_RETENTION_MS=-1").unwrap();
}
