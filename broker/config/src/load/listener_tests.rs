use chronik_base::io::keystore::StoreSource;
use chronik_core::metadata::ListenerId;

use super::tests::load_from;
use crate::{LinkSecurity, NodeConfig};

fn described(config: &NodeConfig) -> Vec<String> {
    let describe = |it: &crate::ListenerConfig| {
        let advertised = it
            .advertised
            .as_ref()
            .map_or(String::new(), ToString::to_string);
        format!(
            "{} {} {} {advertised}",
            it.name(),
            it.protocol.name(),
            it.address
        )
    };
    config.listeners.iter().map(describe).collect()
}

#[test]
fn one_plaintext_listener_has_no_name() {
    for yaml in [
        "",
        "kafka_addr: a:1",
        "listeners: PLAINTEXT://:1,C://:2\ncontroller.listener.names: c",
    ] {
        let config = load_from(yaml, &[], &[]).unwrap();
        assert_eq!(config.listeners.len(), 1);
        assert_eq!(config.listeners[0].id, ListenerId::UNNAMED, "{yaml}");
    }
}

#[test]
fn each_listener_has_its_protocol_and_address() {
    let yaml = "
listeners: [inner://:1, 'SSL://127.0.0.1:2', 'CONTROLLER://:3', 'OUTER://:4']
advertised.listeners: OUTER://a:5,INNER://:6,CONTROLLER://b:3
listener.security.protocol.map: INNER:PLAINTEXT, outer:ssl, CONTROLLER:SASL_SSL
controller.listener.names: CONTROLLER
ssl.keystore.location: /k.pem
";
    let config = load_from(yaml, &[], &[]).unwrap();
    let expected = [
        "INNER PLAINTEXT [::]:1 :6",
        "SSL SSL 127.0.0.1:2 ",
        "OUTER SSL [::]:4 a:5",
    ];
    assert_eq!(described(&config), expected);
    let firsts: Vec<bool> = config.listeners.iter().map(|it| it.id.is_first).collect();
    assert_eq!(firsts, [true, false, false]);
}

#[test]
fn an_advertised_address_without_a_host_does_not_affect_a_listener_with_a_similar_name() {
    let yaml = "
listeners: A://:1,OUTER_A://:2
advertised.listeners: A://a:1,OUTER_A://:2
listener.security.protocol.map: A:PLAINTEXT,OUTER_A:PLAINTEXT
";
    let config = load_from(yaml, &[], &[]).unwrap();
    let expected = ["A PLAINTEXT [::]:1 a:1", "OUTER_A PLAINTEXT [::]:2 :2"];
    assert_eq!(described(&config), expected);
}

#[test]
fn a_setting_with_a_prefix_applies_to_its_listener_only() {
    let yaml = "
listeners: A://:1,A_SSL://:2,SSL://:3
listener.security.protocol.map: A:SSL,A_SSL:SSL
ssl.certificate.location: /general.crt
ssl.key.location: /general.key
listener.name.a.ssl.keystore.location: /overridden.pem
listener.name.a.ssl.provider: SunJSSE
ssl.keystore.password: general
listener.name.a.ssl.keystore.password: own
";
    let environment = [
        ("CHRONIK_LISTENER_NAME_A_SSL_KEYSTORE_LOCATION", "/a.pem"),
        (
            "CHRONIK_LISTENER_NAME_A_SSL_SSL_KEYSTORE_LOCATION",
            "/a_ssl.pem",
        ),
    ];
    let config = load_from(yaml, &environment, &[]).unwrap();
    let keys = config
        .listeners
        .iter()
        .map(|it| it.tls.clone().unwrap().acceptor.certificate.key);
    let files = [
        ("/a.pem", "own"),
        ("/a_ssl.pem", "general"),
        ("/general.key", "general"),
    ];
    let files = files.map(|(path, password)| StoreSource::file(path).with_password(Some(password)));
    assert_eq!(keys.collect::<Vec<_>>(), files);
    assert_eq!(config.without_effect, ["listener.name.a.ssl.provider"]);
}

#[test]
fn a_setting_that_protects_nothing_is_reported() {
    let sasl_ssl =
        "listeners: SASL_SSL://:1\nssl.keystore.location: /k\nsasl.enabled.mechanisms: PLAIN\n";
    assert!(
        load_from(sasl_ssl, &[], &[])
            .unwrap()
            .without_effect
            .is_empty()
    );
    for (others, name, value) in [
        ("", "ssl.client.auth", "required"),
        ("", "ssl.key.location", "/k"),
        ("", "sasl.enabled.mechanisms", "PLAIN"),
        ("", "listener.name.plaintext.ssl.client.auth", "required"),
        ("", "super.users", "User:admin"),
        (sasl_ssl, "ssl.client.auth", "required"),
    ] {
        let yaml = format!("{others}{name}: '{value}'");
        let config = load_from(&yaml, &[], &[]).unwrap();
        assert_eq!(config.without_effect, [name], "{yaml}");
    }
}

#[test]
fn a_private_key_is_not_in_the_description_of_a_listener() {
    let yaml = "listeners: SSL://:1\nssl.keystore.key: hunter2\nssl.key.password: hunter2\nssl.keystore.certificate.chain: c";
    let config = load_from(yaml, &[], &[]).unwrap();
    assert!(!format!("{:?}", config.listeners).contains("hunter2"));
}

#[test]
fn a_key_in_place_of_a_path_is_refused_and_not_quoted() {
    let key = "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----";
    let tls = "listeners: SSL://:1\nssl.keystore.location: /k\nlog.dirs: /d";
    let jaas = format!(
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.location=\"{}\";",
        key.replace('\n', " ")
    );
    let oauth = "listeners: SASL_PLAINTEXT://:1\nsasl.enabled.mechanisms: OAUTHBEARER\n\
                 sasl.oauthbearer.jwks.endpoint.url: file:///k";
    let url = format!("file:///{key}");
    for (yaml, name, value) in [
        (tls, "ssl.key.location", key),
        (tls, "ssl.keystore.location", key),
        (tls, "ssl.certificate.location", key),
        (tls, "ssl.truststore.location", key),
        (tls, "listener.name.ssl.ssl.key.location", key),
        (tls, "sasl.oauthbearer.assertion.private.key.file", key),
        (tls, "tls_dir", key),
        (tls, "http_tls_dir", key),
        (tls, "data_dir", key),
        (tls, "broker_rack_file", key),
        (tls, "advertised_listeners_file", key),
        (tls, "ssl.client.auth", key),
        (oauth, "sasl.jaas.config", &jaas),
        (oauth, "sasl.oauthbearer.jwks.endpoint.url", &url),
    ] {
        let error = load_from(yaml, &[], &[(name, value)])
            .expect_err(name)
            .to_string();
        assert!(
            error.contains(name) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn listeners_that_cannot_work_are_refused() {
    let tls = "listeners: SSL://:1\nssl.keystore.location: /k\n";
    for (yaml, reason) in [
        ("listeners: A://:1", "listener A has no protocol"),
        (
            "listeners: A://:1\nlistener.security.protocol.map: A:TLS",
            "\"TLS\" is not a protocol",
        ),
        ("listeners: PLAINTEXT://:1,SSL://a:1", "have the same port"),
        (
            "listeners: C://:1\ncontroller.listener.names: C",
            "add a listener for clients",
        ),
        ("advertised.listeners: SSL://a:1", "listeners has no SSL"),
        ("advertised.listeners: PLAINTEXT://0.0.0.0:1", "wildcard"),
        (
            "listeners: PLAINTEXT://:1,SSL://:2\nkafka_addr: ':1'",
            "are the same setting",
        ),
        (
            "listener.name.other.ssl.client.auth: required",
            "name of a listener (plaintext)",
        ),
        (
            "listener.name.plaintext.num.partitions: 1",
            "unknown setting",
        ),
        (
            "listener.name.plaintext.ssl.client.auth: always",
            "must be one of required",
        ),
        (
            "authorizer.class.name: com.example.Authorizer",
            "cannot load Java classes",
        ),
        ("super.users: alice", "write it as User:NAME"),
        (
            &format!("{tls}ssl.client.auth: required"),
            "set ssl.truststore.location",
        ),
        (
            &format!("{tls}ssl.enabled.protocols: TLSv1.1"),
            "must include TLSv1.2",
        ),
        (
            &format!("{tls}ssl.cipher.suites: TLS_RSA_WITH_RC4_128_SHA"),
            "TLS_AES_128_GCM_SHA256",
        ),
        (
            &format!("{tls}ssl.principal.mapping.rules: RULE:a"),
            "RULE:pattern/replacement/",
        ),
        (
            &format!("{tls}principal.builder.class: com.example.Builder"),
            "cannot load Java classes",
        ),
    ] {
        let error = load_from(yaml, &[], &[]).expect_err(yaml).to_string();
        assert!(error.contains(reason), "{yaml}: {error}");
    }
}

const CONTAINER: [(&str, &str); 9] = [
    ("KAFKA_NODE_ID", "2"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    (
        "KAFKA_LISTENERS",
        "CONTROLLER://:9093,DOCKER://:19092,HOST://:9092",
    ),
    (
        "KAFKA_ADVERTISED_LISTENERS",
        "DOCKER://b:19092,HOST://localhost:29092",
    ),
    (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "CONTROLLER:PLAINTEXT,DOCKER:PLAINTEXT,HOST:PLAINTEXT",
    ),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "DOCKER"),
    ("KAFKA_CFG_NUM_PARTITIONS", "3"),
    ("KAFKA_HEAP_OPTS", "-Xmx1G"),
];

fn container(voters: &str, yaml: &str) -> NodeConfig {
    let environment = [
        &CONTAINER[..],
        &[("KAFKA_CONTROLLER_QUORUM_VOTERS", voters)],
    ]
    .concat();
    load_from(yaml, &environment, &[]).unwrap()
}

#[test]
fn the_variables_of_a_kafka_container_configure_a_node() {
    let config = container("2@b:9093", "");
    let expected = [
        "DOCKER PLAINTEXT [::]:19092 b:19092",
        "HOST PLAINTEXT [::]:9092 localhost:29092",
    ];
    assert_eq!(described(&config), expected);
    assert_eq!(
        (config.node_id.get(), &*config.broker["num.partitions"]),
        (2, "3")
    );
    assert!(
        config
            .without_effect
            .contains(&"KAFKA_HEAP_OPTS".to_owned())
    );
    assert!(config.cluster.is_standalone());
    assert_eq!(config.cluster.link_security, LinkSecurity::LoopbackOnly);
    assert_eq!(container("2@b:9093", "node_id: 7").node_id.get(), 7);

    let only_advertised = [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://a:29092")];
    let config = load_from("", &only_advertised, &[]).unwrap();
    assert_eq!(
        described(&config),
        ["PLAINTEXT PLAINTEXT 0.0.0.0:29092 a:29092"]
    );
}

#[test]
fn the_controllers_of_kafka_containers_become_the_voters() {
    let voter = container("1@a:9093,2@b:9093,3@c:9093", "").cluster;
    assert_eq!(voter.initial_voters.len(), 3);
    assert_eq!(voter.grpc_addr.to_string(), "[::]:9093");
    assert_eq!(voter.link_security, LinkSecurity::Insecure);
    let other = container("1@a:9093", "").cluster;
    assert_eq!(other.seeds[0].to_string(), "a:9093");
    assert_eq!(other.grpc_advertised_addr.unwrap().to_string(), "b:9391");
}

#[test]
fn kafkas_variables_are_ignored_unless_only_they_configure_the_listeners() {
    let default = load_from("", &[], &[]).unwrap();
    let unrelated = [("KAFKA_NODE_ID", "x"), ("CLUSTER_ID", "y")];
    assert_eq!(load_from("", &unrelated, &[]).unwrap(), default);
    let mut config = container("2@b:1", "kafka_addr: 0.0.0.0:9092");
    assert!(config.warnings.remove(0).contains("not on a volume"));
    let reported = std::mem::take(&mut config.without_effect);
    assert_eq!(config, default);
    for (variable, _) in CONTAINER {
        assert!(reported.contains(&variable.to_owned()), "{variable}");
    }
}

#[test]
fn containers_with_an_authorizer_do_not_open_their_admin_service() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let more = [
        (
            "KAFKA_CONTROLLER_QUORUM_VOTERS",
            "1@a:9093,2@b:9093,3@c:9093",
        ),
        ("KAFKA_AUTHORIZER_CLASS_NAME", class),
    ];
    let error = load_from("", &[&CONTAINER[..], &more].concat(), &[]).unwrap_err();
    assert!(error.to_string().contains("tls_dir"), "{error}");
}

#[test]
fn a_mistyped_variable_does_not_leave_a_container_open() {
    let environment = [&CONTAINER[..], &[("KAFKA_AUTHORIZER_CLAS_NAME", "a")]].concat();
    let error = load_from("", &environment, &[]).unwrap_err().to_string();
    assert!(
        error.contains("did you mean authorizer.class.name?"),
        "{error}"
    );
}
