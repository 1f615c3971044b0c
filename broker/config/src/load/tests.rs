use chronik_core::wal::Durability;

use super::*;

fn pairs(settings: &[(&str, &str)]) -> Vec<(String, String)> {
    settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

pub(super) fn load_from(
    yaml: &str,
    environment: &[(&str, &str)],
    command_line: &[(&str, &str)],
) -> Result<NodeConfig, ConfigError> {
    let folder = tempfile::tempdir().expect("a temp directory");
    let file = folder.path().join("chronik.yaml");
    std::fs::write(&file, yaml).expect("a temp file");
    let file = (!yaml.is_empty()).then_some(&*file);
    load(file, pairs(environment), pairs(command_line))
}

#[test]
fn a_value_in_yaml_stays_as_it_is_written() {
    for text in [
        "1.10", "1e3", "0x1F", "0o17", "+5", "007", "1.", ".inf", "True", "10.0",
    ] {
        for yaml in [
            format!("broker.rack: {text}"),
            format!("node_id: 1\nconfig: {{num.partitions: 2, broker.rack: [{text}]}}"),
            format!("ssl.provider: &same {text}\nconfig:\n  broker.rack: *same"),
        ] {
            let config = load_from(&yaml, &[], &[]).expect(&yaml);
            assert_eq!(config.broker["broker.rack"], text, "{yaml}");
        }
    }
}

#[test]
fn a_yaml_file_without_settings_is_refused() {
    let folder = tempfile::tempdir().expect("a temp directory");
    let file = folder.path().join("chronik.yaml");
    for text in [
        "",
        "\n",
        "\u{feff}",
        "# node_id: 1\n",
        "---\n",
        "{}",
        "config:\n",
    ] {
        std::fs::write(&file, text).expect("a temp file");
        let error = load(Some(&file), [], []).expect_err(text).to_string();
        assert!(error.ends_with("it has no settings"), "{text:?}: {error}");
    }
    load_from("config: {}\n", &[], &[]).expect("the operator writes this");
}

#[test]
fn defaults() {
    let config = load(None, [], []).expect("the defaults are valid");
    assert_eq!(config.listeners[0].address.to_string(), "0.0.0.0:9092");
    assert_eq!(config.http_addr.to_string(), "0.0.0.0:9491");
    assert_eq!(config.data_dirs, [Path::new("./data")]);
    assert_eq!(config.node_id, NodeId::new(0));
    assert_eq!(config.durability, Durability::Fsync);
    assert_eq!(config.max_decompressed_batch_bytes, 64 << 20);
    assert!(config.broker.is_empty());
}

#[test]
fn flags_override_the_environment_and_the_environment_overrides_the_file() {
    let yaml = "node_id: 1\nnum.partitions: 1\nconfig:\n  log.retention.ms: 1\n  log.cleanup.policy: [compact, delete]\n";
    let environment = [
        ("CHRONIK_NODE_ID", "2"),
        ("CHRONIK_LOG_RETENTION_MS", "2"),
        ("HOME", "/"),
    ];
    let config = load_from(yaml, &environment, &[("node_id", "3")]).expect("valid");
    assert_eq!(config.node_id, NodeId::new(3));
    assert_eq!(config.broker["log.retention.ms"], "2");
    assert_eq!(config.broker["num.partitions"], "1");
    assert_eq!(config.broker["log.cleanup.policy"], "compact,delete");
}

#[test]
fn chroniks_own_settings_can_be_given_by_kafkas_names() {
    let yaml = "node.id: 4\nlisteners: PLAINTEXT://:1234\nadvertised.listeners: PLAINTEXT://broker:1\nlog.dirs: /d\n";
    let config = load_from(yaml, &[("CHRONIK_DURABILITY", "os")], &[]).expect("valid");
    assert_eq!(config.node_id, NodeId::new(4));
    assert_eq!(config.listeners[0].address.to_string(), "[::]:1234");
    assert_eq!(
        config.listeners[0]
            .advertised
            .as_ref()
            .map(ToString::to_string)
            .as_deref(),
        Some("broker:1")
    );
    assert_eq!(config.data_dirs, [Path::new("/d")]);
    assert_eq!(config.durability, Durability::Os);
}

#[test]
fn the_node_id_can_be_the_sum_of_pool_and_pod_index() {
    let pod = |first: &str, index: &str, more: &[(&str, &str)]| {
        let both = [
            ("CHRONIK_POOL_FIRST_NODE_ID", first),
            ("CHRONIK_POD_INDEX", index),
        ];
        load_from("", &[&both[..], more].concat(), &[])
    };
    assert_eq!(
        pod("100", "2", &[]).expect("valid").node_id,
        NodeId::new(102)
    );
    assert_eq!(
        pod("0", "2147483647", &[]).expect("valid").node_id,
        NodeId::new(i32::MAX)
    );
    let in_cluster = [("CHRONIK_CLUSTER_ID", "c"), ("CHRONIK_SEEDS", "a:1")];
    assert_eq!(
        pod("3", "0", &in_cluster)
            .expect("the node id counts as given")
            .node_id,
        NodeId::new(3)
    );
    for (first, index, more, parts) in [
        (
            "1",
            "2147483647",
            &[][..],
            &["pool_first_node_id=1", "pod_index=2147483647", "2147483647"][..],
        ),
        ("-1", "2", &[], &["pool_first_node_id", "-1"]),
        ("1", "-2", &[], &["pod_index", "-2"]),
        ("1", "chronik-2", &[], &["pod_index", "whole number"]),
        (
            "1",
            "2",
            &[("CHRONIK_NODE_ID", "3")],
            &["node_id=3 (in CHRONIK_NODE_ID)", "pod_index=2"],
        ),
        (
            "1",
            "2",
            &[("CHRONIK_BROKER_ID", "3")],
            &["broker.id=3", "pool_first_node_id=1"],
        ),
    ] {
        let error = pod(first, index, more)
            .expect_err("it is refused")
            .to_string();
        assert_eq!(error.lines().count(), 1, "{error}");
        for part in parts {
            assert!(error.contains(part), "{error:?} lacks {part:?}");
        }
    }
    for (given, missing) in [
        ("CHRONIK_POOL_FIRST_NODE_ID", "without pod_index"),
        ("CHRONIK_POD_INDEX", "without pool_first_node_id"),
    ] {
        let error = load_from("", &[(given, "1")], &[])
            .expect_err("one of two settings is missing")
            .to_string();
        assert!(error.contains(given) && error.contains(missing), "{error}");
    }
}

#[test]
fn the_environment_alone_can_set_the_node_id() {
    let node_id = |environment: &[(&str, &str)]| {
        node_id_in_environment(pairs(environment))
            .map(|id| id.map(NodeId::get))
            .map_err(|error| error.to_string())
    };
    assert_eq!(
        node_id(&[("CHRONIK_NO_SETTING", "1"), ("HOME", "/")]),
        Ok(None)
    );
    assert_eq!(node_id(&[("CHRONIK_NODE_ID", "2")]), Ok(Some(2)));
    assert_eq!(
        node_id(&[("CHRONIK_BROKER_ID", "2"), ("CHRONIK_NODE_ID", "2")]),
        Ok(Some(2))
    );
    assert_eq!(
        node_id(&[
            ("CHRONIK_POOL_FIRST_NODE_ID", "100"),
            ("CHRONIK_POD_INDEX", "2")
        ]),
        Ok(Some(102))
    );
    assert!(
        node_id(&[("CHRONIK_POD_INDEX", "2")])
            .is_err_and(|error| error.contains("without pool_first_node_id"))
    );
    assert!(
        node_id(&[("CHRONIK_NODE_ID", "x")]).is_err_and(|error| error.contains("whole number"))
    );
}

#[test]
fn the_rack_is_set_in_one_place() {
    let config = load_from("broker_rack_file: /etc/pod/rack", &[], &[]).expect("valid");
    assert_eq!(
        config.rack_file.as_deref(),
        Some(Path::new("/etc/pod/rack"))
    );
    let both = load_from("broker_rack_file: /etc/pod/rack\nbroker.rack: a", &[], &[])
        .expect_err("two settings for the rack")
        .to_string();
    assert!(
        both.contains("broker_rack_file=/etc/pod/rack") && both.contains("broker.rack=a"),
        "{both}"
    );
}

#[test]
fn settings_without_effect_are_accepted_and_reported() {
    let config = load_from(
        "config: {background.threads: 3, num.partitions: 2}",
        &[],
        &[],
    )
    .expect("valid");
    assert_eq!(config.without_effect, ["background.threads"]);
}

#[test]
fn variables_of_other_programs_are_ignored() {
    let environment = [
        ("CHRONIK_SERVICE_HOST", "10.0.0.1"),
        ("CHRONIK_SERVICE_PORT", "9092"),
        ("CHRONIK_PORT", "tcp://10.0.0.1:9092"),
        ("CHRONIK_PORT_9092_TCP_ADDR", "10.0.0.1"),
        ("CHRONIK_KAFKA_SERVICE_HOST", "10.0.0.1"),
        ("CHRONIK_KAFKA_SERVICE_PORT", "9092"),
        ("CHRONIK_KAFKA_PORT", "tcp://10.0.0.1:9092"),
        ("CHRONIK_KAFKA_PORT_9092_TCP", "tcp://10.0.0.1:9092"),
        ("CHRONIK_BOOTSTRAP", "localhost:9092"),
        ("CHRONIK_ADMIN", "localhost:9391"),
    ];
    assert!(load(None, pairs(&environment), []).is_ok());
}

/// A node that ignored `CHRONIK_SEED` would form a new cluster instead of joining the existing one.
#[test]
fn an_unknown_variable_is_an_error_that_suggests_the_right_one() {
    for (variable, value, message) in [
        (
            "CHRONIK_SEED",
            "broker-1:9391",
            "unknown environment variable CHRONIK_SEED; did you mean CHRONIK_SEEDS?",
        ),
        (
            "CHRONIK_NUM_PARTITION",
            "1",
            "unknown environment variable CHRONIK_NUM_PARTITION; did you mean CHRONIK_NUM_PARTITIONS?",
        ),
        (
            "CHRONIK_DURABILTY",
            "os",
            "unknown environment variable CHRONIK_DURABILTY; did you mean CHRONIK_DURABILITY?",
        ),
        // Kubernetes sets this one as well, but to a URL.
        (
            "CHRONIK_KAFKA_PORT",
            "9092",
            "unknown environment variable CHRONIK_KAFKA_PORT",
        ),
    ] {
        let error = load(None, pairs(&[(variable, value)]), []).expect_err(variable);
        assert_eq!(error.to_string(), message);
    }
}

/// Each error is one line that names the setting.
#[test]
fn errors_name_the_setting() {
    type Case<'a> = (
        &'a str,
        &'a [(&'a str, &'a str)],
        &'a [(&'a str, &'a str)],
        &'a [&'a str],
    );
    let cases: &[Case<'_>] = &[
        (
            "num.partition: 1",
            &[],
            &[],
            &[
                "unknown setting num.partition",
                "did you mean num.partitions?",
            ],
        ),
        (
            "durability: os",
            &[],
            &[],
            &["did you mean chronik.durability?"],
        ),
        (
            "",
            &[],
            &[("quite.another", "1")],
            &["unknown setting quite.another (on the command line)"],
        ),
        (
            "num.partitions: 0",
            &[],
            &[],
            &[
                "\"0\" for num.partitions",
                "at least 1",
                "chronik.yaml, line 1",
            ],
        ),
        (
            "kafka_addr: nowhere",
            &[],
            &[],
            &["kafka_addr", "host:port"],
        ),
        (
            "listeners: SSL://:1",
            &[],
            &[],
            &["listener SSL", "ssl.keystore.location"],
        ),
        (
            "advertised_addr: 0.0.0.0:1",
            &[],
            &[],
            &["advertised_addr", "wildcard"],
        ),
        ("node_id: -1", &[], &[], &["node_id", "-1"]),
        ("cluster_id: a b", &[], &[], &["cluster_id"]),
        (
            "chronik.max.decompressed.batch.bytes: 0",
            &[],
            &[],
            &["chronik.max.decompressed.batch.bytes", "from 1 to"],
        ),
        (
            "chronik.response.memory.bytes: 1000",
            &[],
            &[],
            &["chronik.response.memory.bytes", "from 8388608 to"],
        ),
        (
            "chronik.cores: 0",
            &[],
            &[],
            &["chronik.cores", "from 1 to"],
        ),
        (
            "chronik.memory.bytes: 1Gi",
            &[],
            &[],
            &["chronik.memory.bytes", "without a unit"],
        ),
        (
            "chronik.durability: maybe",
            &[],
            &[],
            &["chronik.durability", "fsync or os"],
        ),
        (
            "node_id: 1\nbroker.id: 2",
            &[],
            &[],
            &["contradictory", "node_id=1", "broker.id=2"],
        ),
        (
            "log.retention.ms: 0",
            &[],
            &[],
            &["contradictory", "log.retention.ms=0"],
        ),
        (
            "group.min.session.timeout.ms: 9999999",
            &[],
            &[],
            &["group.min.session.timeout.ms", "group.max"],
        ),
        (
            "ssl.key.password: [a, {b: c}]",
            &[],
            &[],
            &["ssl.key.password (line 1)", "not a text"],
        ),
        (
            "node_id: 1\nconfig:\n  log.dirs:\n    a: b",
            &[],
            &[],
            &["log.dirs (line 3)", "not a text"],
        ),
        (
            "node_id: 1\n\nnum.partitions:\n",
            &[],
            &[],
            &[
                "invalid configuration file",
                "num.partitions (line 3) has no value",
            ],
        ),
        (
            "config:\n  num.partitions: many",
            &[],
            &[],
            &["\"many\" for num.partitions", "chronik.yaml, line 2"],
        ),
        (
            "node_id: 1\nnum.partition: 1",
            &[],
            &[],
            &["unknown setting num.partition", "chronik.yaml, line 2"],
        ),
        ("- a", &[], &[], &["chronik.yaml", "no names"]),
        ("a: [", &[], &[], &["chronik.yaml"]),
    ];
    for (yaml, environment, command_line, expected) in cases {
        let error = load_from(yaml, environment, command_line)
            .expect_err(yaml)
            .to_string();
        assert_eq!(error.lines().count(), 1, "{error}");
        for part in *expected {
            assert!(error.contains(part), "{error:?} lacks {part:?}");
        }
    }
    let missing = load(Some(Path::new("/no/such/file")), [], [])
        .expect_err("missing")
        .to_string();
    assert!(missing.contains("/no/such/file"), "{missing}");
}

/// A later source overrides the same name only. Otherwise it would be unclear which value applies.
#[test]
fn different_names_of_a_setting_must_have_the_same_value() {
    let flag = |name: &str, value: &str| pairs(&[(name, value)]);
    for (yaml, environment, name, value, other) in [
        (
            "",
            &[("CHRONIK_LOG_DIRS", "/a")][..],
            "data_dir",
            "/b",
            "log.dirs=/a (in CHRONIK_LOG_DIRS)",
        ),
        ("log.dirs: /a", &[], "data_dir", "/b", "log.dirs=/a (in "),
        (
            "listeners: PLAINTEXT://:9092",
            &[],
            "kafka_addr",
            "127.0.0.1:9092",
            "listeners=PLAINTEXT://:9092",
        ),
        (
            "advertised_addr: a:1",
            &[],
            "advertised.listeners",
            "PLAINTEXT://b:1",
            "advertised_addr=a:1",
        ),
        ("config: {node.id: 1}", &[], "node_id", "2", "node.id=1"),
    ] {
        let error = load_from(yaml, environment, &[(name, value)])
            .expect_err(name)
            .to_string();
        let own = format!("{name}={value} (on the command line)");
        assert!(error.starts_with("contradictory settings: "), "{error}");
        assert!(
            error.contains(&own) && error.contains(other),
            "{error:?} names both settings"
        );
        assert_eq!(error.lines().count(), 1, "{error}");
    }
    let both = [flag("data_dir", "/a"), flag("log.dirs", "/b")].concat();
    assert!(load(None, [], both).is_err(), "also on the command line");
}

#[test]
fn equal_values_and_overrides_of_the_same_name_are_no_contradiction() {
    let yaml = "listeners: PLAINTEXT://:9092\nlog.dirs: /a/\nnum.partitions: 1";
    let environment = [
        ("CHRONIK_KAFKA_ADDR", "0.0.0.0:9092"),
        ("CHRONIK_NUM_PARTITIONS", "2"),
    ];
    let config = load_from(
        yaml,
        &environment,
        &[("data_dir", "/a"), ("num.partitions", "3")],
    )
    .expect("the values are equal");
    assert_eq!(config.listeners[0].address.to_string(), "[::]:9092");
    assert_eq!(config.broker["num.partitions"], "3");
    let overridden = load_from(
        "log.dirs: /a",
        &[("CHRONIK_LOG_DIRS", "/b")],
        &[("data_dir", "/b")],
    );
    assert_eq!(
        overridden
            .expect("the variable overrides the file")
            .data_dirs[0],
        Path::new("/b")
    );
}

proptest::proptest! {
    #[test]
    fn never_panics(
        yaml in "(([a-z_.]{1,12}|num.partitions|config|node_id|listeners): ?([-0-9a-z:/,]{0,12}|\\[a\\])\n){0,4}|\\PC{0,40}",
        variable in "CHRONIK_[A-Z_]{0,20}",
        name in "[a-z_.]{0,20}|log.retention.ms|kafka_addr",
        value in "\\PC{0,12}|-?[0-9]{0,20}",
    ) {
        if let Ok(mut settings) = read_yaml(Path::new("x"), &yaml)
            && read_environment([(variable, value.clone())], &mut settings).is_ok()
        {
            settings.push(RawSetting { name, value, origin: ConfigOrigin::CommandLine });
            let _: Result<NodeConfig, ConfigError> = build_config(settings, &BlankMachine);
        }
    }
}

#[test]
fn only_kafkas_names_take_a_list_of_data_directories() {
    let dirs = |settings: &[(&str, &str)]| {
        let settings = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        load(None, [], settings).map(|config| config.data_dirs).ok()
    };
    let both = Some(vec!["/a".into(), "/b".into()]);
    assert_eq!(dirs(&[("log.dirs", "/a, /b")]), both);
    assert_eq!(dirs(&[("log.dirs", "/a,/b"), ("data_dir", "/a/")]), both);
    assert_eq!(dirs(&[("data_dir", "/a,/b")]), None);
    assert_eq!(dirs(&[("log.dirs", "/a,/b"), ("data_dir", "/b")]), None);
    assert_eq!(dirs(&[("log.dirs", "/a,,/b")]), None);
    let variable = [("CHRONIK_LOG_DIRS".to_owned(), "/a,/b".to_owned())];
    assert_eq!(
        load(None, variable, []).map(|config| config.data_dirs).ok(),
        both
    );
}
