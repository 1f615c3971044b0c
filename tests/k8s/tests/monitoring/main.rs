//! Every query of the alert rules and of the dashboard finds series in the metrics of running
//! brokers. [`operator`] has the tests of the operator's alerts, [`backups`] those of the
//! thresholds for the object store, [`mirrors`] those for mirrors, [`degradation`] those for degraded nodes,
//! and [`outage`] those for absent series.

mod backups;
mod degradation;
mod mirrors;
mod operator;
mod outage;
mod promql;

use chronik_k8s_tests::tool::repository;
use chronik_tests::exposition::{ExpositionFormat, Labels, Sample, parse_metrics};
use chronik_tests::object_store::TestStore;
use chronik_tests::raw_connection::exceed_connection_limit;
use chronik_tests::secured::SecurityFiles;
use chronik_tests::{Cluster, Node, NodeBuilder, wait_for, wait_until};
use promql::{QueryEngine, Scrape};
use serde_json::Value;

/// The brokers' limit of connections from one address: small, so that the test can exceed it.
const MAX_CONNECTIONS: usize = 10;

/// Reads a file of the repository.
fn read_file(file: &str) -> String {
    let path = repository().join(file);
    std::fs::read_to_string(&path).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
}

/// The names and the queries of the alerts in a file.
fn read_alerts(file: &str) -> Vec<(String, String)> {
    read_alerts_if(file, |_| true)
}

fn read_alerts_if(file: &str, is_wanted: fn(&Value) -> bool) -> Vec<(String, String)> {
    let mut queries = Vec::new();
    let rules: Value = serde_yaml::from_str(&read_file(&format!("deploy/monitoring/{file}")))
        .expect("the rules are YAML");
    for group in rules["groups"].as_array().expect("there are groups") {
        let rules = group["rules"].as_array().expect("a group has rules");
        for rule in rules.iter().filter(|it| is_wanted(it)) {
            let name = rule["alert"].as_str().expect("a rule has a name");
            for annotation in ["summary", "description"] {
                assert!(
                    rule["annotations"][annotation].is_string(),
                    "{name} has no {annotation}"
                );
            }
            queries.push((
                name.to_owned(),
                rule["expr"]
                    .as_str()
                    .expect("a rule has a query")
                    .to_owned(),
            ));
        }
    }
    queries
}

/// The query of the sample for autoscalers, for the cluster of this test.
fn autoscaler_query() -> String {
    let sample = read_file("deploy/samples/autoscaling.yaml");
    let sample: Value = serde_yaml::from_str(&sample).expect("the sample is YAML");
    let query = sample["spec"]["triggers"][0]["metadata"]["query"].as_str();
    let query = query
        .expect("it has a query")
        .replace("default", "$namespace");
    query.replace("events", "$cluster")
}

/// Every query of the rules and of the dashboard, with the name of its alert, panel or variable.
fn read_queries() -> Vec<(String, String)> {
    let mut queries = read_alerts("rules.yaml");
    queries.push(("the autoscaler".to_owned(), autoscaler_query()));
    let dashboard: Value =
        serde_json::from_str(&read_file("deploy/monitoring/dashboard.json")).expect("it is JSON");
    for panel in dashboard["panels"].as_array().expect("there are panels") {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let title = panel["title"].as_str().expect("a panel has a title");
            let query = target["expr"].as_str().expect("a target has a query");
            queries.push((title.to_owned(), query.replace("$__rate_interval", "5m")));
        }
    }
    for variable in dashboard["templating"]["list"]
        .as_array()
        .expect("there are variables")
    {
        // `label_values` is a function of Grafana: the values that a label has in these series.
        let values = variable["query"]["query"].as_str().unwrap_or_default();
        let inner = values
            .strip_prefix("label_values(")
            .and_then(|it| it.strip_suffix(')'));
        if let Some((series, label)) = inner.and_then(|inner| inner.rsplit_once(", ")) {
            let title = format!("the variable {}", variable["name"]);
            queries.push((title, format!("sum by ({label}) ({series})")));
        }
    }
    assert!(queries.len() > 30, "{queries:?}");
    queries
}

/// The metrics of all brokers, with the series and the labels that Prometheus adds on Kubernetes. The
/// values of two labels are the names of Grafana's variables, so that queries with these variables match.
fn scrape<'a>(nodes: impl Iterator<Item = &'a Node>) -> Scrape {
    let mut scrape = Scrape::new();
    for (id, node) in nodes.enumerate() {
        let (_, page) = node.metrics_for("application/openmetrics-text");
        let families =
            parse_metrics(&page, ExpositionFormat::OpenMetrics).expect("the page is valid");
        let up = Sample {
            name: "up".to_owned(),
            labels: Labels::new(),
            value: 1.0,
        };
        let samples = families.into_iter().flat_map(|family| family.samples);
        for mut sample in samples.chain([up]) {
            for (label, value) in [
                ("namespace", "$namespace"),
                ("chronik_cluster", "$cluster"),
                ("pod", &format!("broker-{id}")),
            ] {
                sample.labels.insert(label.to_owned(), value.to_owned());
            }
            scrape.push(sample);
        }
    }
    scrape
}

/// Creates a topic with records, and consumes one of them as a group.
fn use_cluster(cluster: &Cluster, topic: &str) {
    let node = &cluster[0];
    node.create_topic(topic, 3, 3);
    node.produce(topic, "a\nb\n");
    let consume = ["consume", topic, "--from-beginning", "--max-messages", "1"];
    node.run(&[&consume[..], &["--group", "readers"]].concat())
        .expect_success();
}

/// The series that exist only while a record has no intact copy.
fn damage_series() -> Scrape {
    let mut node = Node::start_default();
    node.produce("t", "a\n");
    node.stop();
    let segment = node.data_dir().join("wal/t/0/00000000000000000000.log");
    std::fs::remove_file(segment).expect("the segment exists");
    node.start();
    wait_until("the damage", || node.metrics().contains("no_intact_copy"));
    let mut series = scrape([&node].into_iter());
    series.retain(|it| it.name == "chronik_replica_damage");
    series
}

#[test]
fn every_query_finds_series_in_the_metrics_of_running_brokers() {
    let settings = [
        ("offsets.topic.num.partitions", "3"),
        ("max.connections.per.ip", &MAX_CONNECTIONS.to_string()),
    ];
    let store = TestStore::directory();
    let cluster = Cluster::start(3, &store.settings_with(&settings));
    use_cluster(&cluster, "first");
    for node in cluster.nodes() {
        exceed_connection_limit(node, MAX_CONNECTIONS);
        wait_until("the end of all connections", || {
            node.metrics().contains("\nchronik_kafka_connections 0\n")
        });
    }
    let (_source, mirror, _files) = mirrors::start_mirror();
    let mirrored = scrape([&mirror].into_iter()).into_iter();
    let mirrored: Scrape = mirrored
        .filter(|it| it.name.starts_with("chronik_mirror_"))
        .collect();
    let before = [scrape(cluster.nodes()), mirrored.clone()].concat();
    use_cluster(&cluster, "second");
    let mut now = [scrape(cluster.nodes()), mirrored].concat();
    // Only a listener with TLS has this metric. Its task may first run after the node is ready.
    let expiry_metric = "chronik_kafka_certificate_expiry_timestamp_seconds";
    let files = SecurityFiles::new();
    let secured = files.secure(NodeBuilder::default()).start();
    now.push(wait_for("the expiry of the certificate", || {
        let mut series = scrape([&secured].into_iter()).into_iter();
        series.find(|it| it.name == expiry_metric)
    }));
    now.extend(damage_series());
    now.extend(operator::samples(operator::PAGE));
    let engine = QueryEngine {
        before,
        now,
        time: 0.0,
        filters: false,
        allows_absent: false,
    };
    for (name, query) in read_queries() {
        let result = engine
            .query(&query)
            .unwrap_or_else(|why| panic!("{name}: {why}: {query}"));
        assert!(!result.is_empty(), "{name} finds no series: {query}");
        assert!(
            result.iter().all(|(_, value)| value.is_finite()),
            "{name}: {result:?}: {query}"
        );
    }
}
