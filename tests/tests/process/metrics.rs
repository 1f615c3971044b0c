//! The metrics of running nodes: their format, and sums over all nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};

use chronik_tests::exposition::{
    ExpositionFormat, MetricFamily, MetricType, Sample, parse_metrics,
};
use chronik_tests::{Cluster, Node, wait_for, wait_until};

/// The `Accept` header that Prometheus sends, without its newest escaping schemes.
const PROMETHEUS_ACCEPT: &str = "application/openmetrics-text;version=1.0.0;q=0.5,application/openmetrics-text;version=0.0.1;q=0.4,\
                          text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
/// A group whose name has every character that must be escaped in a label's value.
const GROUP: &str = "a \"group\",\\ of\ntwo lines}";

fn scrape(
    node: &Node,
    accept: &str,
    expected_type: &str,
    format: ExpositionFormat,
) -> Vec<MetricFamily> {
    let (content_type, page) = node.metrics_for(accept);
    assert_eq!(content_type, expected_type, "{accept}");
    parse_metrics(&page, format).unwrap_or_else(|why| panic!("{accept}: {why}\n{page}"))
}

fn series_names(families: &[MetricFamily]) -> BTreeSet<&str> {
    let samples = families.iter().flat_map(|family| &family.samples);
    samples.map(|sample| sample.name.as_str()).collect()
}

#[test]
fn the_whole_page_follows_the_format_that_the_scraper_asks_for() {
    let cluster = Cluster::start(3, &[("offsets.topic.num.partitions", "3")]);
    cluster[0].create_topic("t", 3, 3);
    cluster[0].produce("t", "a\nb\n");
    cluster[0]
        .run(&[
            "consume",
            "t",
            "--group",
            GROUP,
            "--from-beginning",
            "--max-messages",
            "2",
        ])
        .expect_success();
    let mut groups = BTreeSet::new();
    for node in cluster.nodes() {
        let open_metrics = scrape(
            node,
            PROMETHEUS_ACCEPT,
            OPEN_METRICS,
            ExpositionFormat::OpenMetrics,
        );
        let text = scrape(
            node,
            "text/plain",
            PROMETHEUS_TEXT,
            ExpositionFormat::PrometheusText,
        );
        // The second page may have more series, because a connection may have ended in between.
        assert!(series_names(&open_metrics).is_subset(&series_names(&text)));
        let histograms = open_metrics
            .iter()
            .filter(|family| family.metric_type == MetricType::Histogram);
        assert!(
            histograms.count() >= 3,
            "latencies of requests, syncs and commands"
        );
        let samples = open_metrics.iter().flat_map(|family| &family.samples);
        groups.extend(samples.filter_map(|sample| sample.labels.get("consumergroup").cloned()));
    }
    assert_eq!(groups, BTreeSet::from([GROUP.to_owned()]));
}

/// The series of one metric on one node that have these labels, and maybe others.
fn series(node: &Node, name: &str, labels: &[(&str, &str)]) -> Vec<Sample> {
    let families = scrape(
        node,
        PROMETHEUS_ACCEPT,
        OPEN_METRICS,
        ExpositionFormat::OpenMetrics,
    );
    let samples = families.into_iter().flat_map(|family| family.samples);
    let matches = |sample: &Sample| {
        let has = |(label, value): &(&str, &str)| {
            sample.labels.get(*label).map_or("", String::as_str) == *value
        };
        sample.name == name && labels.iter().all(has)
    };
    samples.filter(matches).collect()
}

/// The sum of series whose values are whole numbers.
fn sum(samples: &[Sample]) -> u64 {
    samples.iter().map(|sample| sample.value as u64).sum()
}

/// The sum of one metric over all nodes.
fn cluster_sum(cluster: &Cluster, name: &str, labels: &[(&str, &str)]) -> u64 {
    let nodes = cluster.nodes();
    nodes.map(|node| sum(&series(node, name, labels))).sum()
}

/// Produces this many records, with keys that spread them over the partitions.
fn produce_with_keys(node: &Node, topic: &str, records: u64) {
    let lines: String = (0..records)
        .map(|key| key.to_string() + ":value\n")
        .collect();
    node.run_with_input(&["produce", topic, "--key-separator", ":"], &lines)
        .expect_success();
}

#[test]
fn the_coordinator_reports_the_whole_lag_of_a_group_and_no_other_node_does() {
    const PARTITIONS: usize = 6;
    const RECORDS: u64 = 100;
    let cluster = Cluster::start(3, &[("offsets.topic.num.partitions", "3")]);
    // Without followers, a node knows only the offsets of the partitions that it leads.
    cluster[0].create_topic("t", PARTITIONS as i32, 1);
    let leaders: Vec<usize> = (0..PARTITIONS)
        .map(|partition| cluster.partition_leader(0, "t", partition))
        .collect();
    assert_eq!(BTreeSet::from_iter(&leaders).len(), 3, "{leaders:?}");
    produce_with_keys(&cluster[0], "t", RECORDS);
    cluster[0]
        .run(&["group", "reset", "g", "--topic", "t", "--to-earliest"])
        .expect_success();

    let group = [("consumergroup", "g"), ("topic", "t")];
    let lags = |node: &Node| series(node, "kafka_consumergroup_lag", &group);
    // A leader that is slow to answer is asked again by the next scrape.
    let coordinator = wait_for("the lag of every partition", || {
        cluster
            .nodes()
            .position(|node| lags(node).len() == PARTITIONS)
    });
    let by_node: Vec<u64> = cluster.nodes().map(|node| sum(&lags(node))).collect();
    let mut expected = [0; 3];
    expected[coordinator] = RECORDS;
    assert_eq!(by_node, expected);
    for (name, expected) in [
        ("kafka_consumergroup_lag_sum", RECORDS),
        ("kafka_consumergroup_current_offset_sum", 0),
    ] {
        let sums = cluster
            .nodes()
            .flat_map(|node| series(node, name, &group))
            .collect::<Vec<_>>();
        assert_eq!((sums.len(), sum(&sums)), (1, expected), "{name}: {sums:?}");
    }

    produce_with_keys(&cluster[0], "t", RECORDS);
    wait_until("the lag of the new records", || {
        sum(&lags(&cluster[coordinator])) == 2 * RECORDS
    });
    // A leader that does not answer neither blocks the page nor removes its partitions from it.
    cluster[(coordinator + 1) % 3].signal("STOP");
    let lags_there = lags(&cluster[coordinator]);
    assert_eq!(sum(&lags_there), 2 * RECORDS, "{lags_there:?}");
}

#[test]
fn each_partition_and_each_byte_is_counted_once_over_all_nodes() {
    let cluster = Cluster::start(3, &[]);
    cluster[0].create_topic("t", 6, 3);
    produce_with_keys(&cluster[0], "t", 100);
    cluster[0].consume_all("t");
    let topic = [("topic", "t")];
    let total = |name: &str| cluster_sum(&cluster, name, &topic);
    assert_eq!(total("kafka_topic_partition_current_offset"), 100);
    assert_eq!(total("kafka_topic_partition_replicas"), 18);
    assert_eq!(cluster_sum(&cluster, "kafka_brokers", &[]), 3);
    let traffic = |name: &str, labels: &[(&str, &str)]| {
        let name = format!("kafka_server_brokertopicmetrics_{name}_total");
        cluster_sum(&cluster, &name, labels)
    };
    assert_eq!(traffic("messagesin", &topic), 100);
    let bytes = traffic("bytesin", &topic);
    assert!(bytes > 0);
    assert_eq!(traffic("bytesout", &topic), bytes);
    assert_eq!(traffic("bytesin", &[]), bytes, "there is no other topic");
    for direction in ["replicationbytesin", "replicationbytesout"] {
        wait_until("two copies of each record", || {
            traffic(direction, &[]) == 2 * bytes
        });
    }
}

/// The names in the shipped alerts and dashboard that the page has.
fn shipped_names(families: &[MetricFamily]) -> BTreeSet<&str> {
    let read = |file| {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/monitoring");
        std::fs::read_to_string(format!("{dir}/{file}")).unwrap()
    };
    let text = read("rules.yaml") + &read("dashboard.json");
    let words: BTreeSet<&str> = text
        .split(|it: char| !it.is_alphanumeric() && it != '_')
        .collect();
    let mut names = series_names(families);
    names.retain(|name| words.contains(name));
    names
}

#[test]
fn a_page_by_topic_has_the_sums_of_the_partitions() {
    let node = Node::start_with(&[("offsets.topic.num.partitions", "2")]);
    for topic in ["a", "b"] {
        node.create_topic(topic, 4, 1);
        produce_with_keys(&node, topic, 20);
        node.run(&["group", "reset", "g", "--topic", topic, "--to-offset", "1"])
            .expect_success();
    }
    let page = |path| {
        let (status, page) = node.http("GET", path, "");
        assert_eq!(status, 200, "{page}");
        parse_metrics(&page, ExpositionFormat::OpenMetrics).unwrap()
    };
    let (by_partition, by_topic) = (page("/metrics"), page("/metrics?by=topic"));
    let mut expected = BTreeMap::new();
    for sample in by_partition.iter().flat_map(|it| &it.samples) {
        let mut labels = sample.labels.clone();
        if labels.remove("partition").is_some() && !labels["topic"].starts_with("__") {
            *expected.entry((&sample.name, labels)).or_insert(0) += sample.value as u64;
        }
    }
    expected.retain(|(name, _), _| *name != "kafka_topic_partition_leader");
    assert_eq!(expected.len(), 2 * 9, "{expected:?}");
    for sample in by_topic.iter().flat_map(|it| &it.samples) {
        assert!(!sample.labels.contains_key("partition"), "{sample:?}");
        assert_ne!(sample.name, "kafka_topic_partition_leader");
        let is_zero = sample.name == "chronik_metrics_omitted_series";
        let sum = expected.remove(&(&sample.name, sample.labels.clone()));
        if let Some(sum) = sum.or(is_zero.then_some(0)) {
            assert_eq!(sample.value as u64, sum, "{sample:?}");
        }
    }
    assert_eq!(expected, BTreeMap::new());
    let shipped = shipped_names(&by_partition);
    assert!(shipped.contains("kafka_log_log_size"));
    assert!(shipped.is_subset(&series_names(&by_topic)));

    let (status, why) = node.http("GET", "/metrics?by=node", "");
    assert!(
        status == 400 && why.contains("`partition` or `topic`"),
        "{why}"
    );
}

#[test]
fn a_page_is_compressed_for_a_client_that_accepts_gzip() {
    let node = Node::start_default();
    node.create_topic("t", 200, 1);
    let mut stream = node.connect_http();
    let request =
        "GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\nAccept-Encoding: gzip\r\n\r\n";
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let end = response
        .windows(4)
        .position(|it| it == b"\r\n\r\n")
        .unwrap();
    let (head, body) = response.split_at(end + 4);
    let head = String::from_utf8_lossy(head);
    assert!(head.contains("\r\ncontent-encoding: gzip\r\n"), "{head}");
    let page = std::io::read_to_string(flate2::read::GzDecoder::new(body)).unwrap();
    assert!(
        page.len() > 5 * body.len(),
        "{} of {}",
        body.len(),
        page.len()
    );
    let families = parse_metrics(&page, ExpositionFormat::OpenMetrics).unwrap();
    let sizes = families.iter().flat_map(|it| &it.samples);
    assert_eq!(
        sizes.filter(|it| it.name == "kafka_log_log_size").count(),
        200
    );
}
