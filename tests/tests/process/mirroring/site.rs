//! A cluster that can be either end of the mirror [`MIRROR`].

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use chronik_client::NetworkClient;
use chronik_client::offsets::{OffsetSpec, list_offsets};
use chronik_client::records::next_batch;
use chronik_protocol::message;
use chronik_tests::certificates::replace_file;
use chronik_tests::{Cluster, CommandOutput, NodeBuilder, run_chronik, wait_for};
use kafka_wire::FetchRequest;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use rdkafka::producer::{FutureProducer, FutureRecord};
use serde_json::Value;
use tempfile::TempDir;

pub(super) const MIRROR: &str = "dr";
/// More than any test writes.
const MAX_FETCH_BYTES: i32 = 32 << 20;

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    config_dir: TempDir,
}

impl Site {
    pub(super) fn start(cluster_id: &str, nodes: usize) -> Self {
        Self::start_with(cluster_id, nodes, |node| node)
    }

    pub(crate) fn start_with(
        cluster_id: &str,
        nodes: usize,
        configure: impl Fn(NodeBuilder) -> NodeBuilder,
    ) -> Self {
        let mut site = Self::build(cluster_id, nodes, configure);
        site.cluster.start_all();
        site.cluster.administer(&["upgrade"]).expect_success();
        site
    }

    /// Three nodes of this release, in a cluster that an earlier one has formed and that is not upgraded.
    pub(super) fn formed_by(cluster_id: &str, earlier: &Path) -> Self {
        let mut site = Self::build(cluster_id, 3, |node| node);
        for id in 0..3 {
            site.cluster[id].change_binary(Some(earlier.to_owned()));
        }
        site.cluster.start_all();
        for id in 0..3 {
            site.cluster[id].change_binary(None);
            site.cluster.restart(id);
        }
        site
    }

    fn build(
        cluster_id: &str,
        nodes: usize,
        configure: impl Fn(NodeBuilder) -> NodeBuilder,
    ) -> Self {
        let config_dir = TempDir::new().unwrap();
        let cluster = Cluster::build(nodes, |_, node| {
            configure(node.set_all(&[
                ("cluster_id", cluster_id),
                (
                    "chronik.mirror.config.dir",
                    config_dir.path().to_str().unwrap(),
                ),
                ("offsets.topic.num.partitions", "2"),
                ("transaction.state.log.num.partitions", "1"),
            ]))
        });
        Self {
            cluster,
            config_dir,
        }
    }

    /// Writes the mirror's properties file: the source's address, and these other lines.
    pub(super) fn point_at(&self, source: &Self, properties: &str) {
        let servers = source.cluster.bootstrap();
        replace_file(
            self.config_dir.path(),
            &format!("{MIRROR}.properties"),
            &format!("{properties}\nbootstrap.servers={servers}\n"),
        );
    }

    /// Runs `chronik mirror COMMAND dr FLAGS`. Spaces separate the flags.
    pub(crate) fn mirror(&self, command: &str, flags: &str) -> CommandOutput {
        let (admin, bootstrap) = (self.cluster.admin_addresses(), self.cluster.bootstrap());
        let mut arguments = vec!["mirror", command, MIRROR, "--admin", &admin];
        if !flags.contains("--bootstrap") {
            arguments.extend(["--bootstrap", &bootstrap]);
        }
        arguments.extend(flags.split_whitespace());
        run_chronik(&arguments)
    }

    /// Runs a client command. Spaces separate its arguments.
    pub(super) fn run(&self, command: &str, input: &str) -> CommandOutput {
        let arguments: Vec<&str> = command.split(' ').collect();
        self.cluster[0].run_with_input(&arguments, input)
    }

    /// Mirrors all topics and groups of `source`, and waits for their records.
    pub(crate) fn copy(&self, source: &Self, flags: &str) {
        self.point_at(source, "");
        let flags = format!("--topics .* --groups .* --wait --timeout 1m {flags}");
        self.mirror("create", &flags).expect_success();
    }

    pub(super) fn catch_up(&self) {
        self.mirror("describe", "--wait --timeout 1m")
            .expect_success();
    }

    pub(super) fn describe(&self) -> Value {
        self.mirror("describe", "--output json").json()
    }

    /// Waits until one of the mirror's `topics` or `groups` meets the condition, and returns it.
    pub(super) fn wait_for_item(
        &self,
        list: &str,
        name: &str,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        wait_for(&format!("{name} among the mirror's {list}"), || {
            let described = self.describe();
            let mut items = described[list].as_array()?.iter();
            items
                .find(|it| it["name"] == name && condition(it))
                .cloned()
        })
    }

    /// Asserts that a topic is read-only.
    pub(super) fn expect_refused_write(&self, topic: &str) {
        let refused = self.run(&format!("produce {topic}"), "refused\n");
        assert!(
            refused.code == 1 && refused.stderr.contains("mirror"),
            "{refused:?}"
        );
    }

    /// The bytes of each partition's batches, with their offsets and leader epochs.
    pub(super) async fn logs(&self, topic: &str) -> BTreeMap<i32, Bytes> {
        self.cluster.wait_until_in_sync(0, topic);
        let client = NetworkClient::connect(&self.cluster.bootstrap()).await;
        let client = client.unwrap();
        let partitions = client.topic(topic).await.unwrap().partitions;
        let keys = partitions.iter().map(|it| (topic.to_owned(), it.index));
        let keys: Vec<_> = keys.collect();
        let ends = list_offsets(&client, &keys, OffsetSpec::Latest).await;
        let ends = ends.unwrap();
        let mut logs = BTreeMap::new();
        for (partition, key) in partitions.iter().zip(&keys) {
            let leader = client.broker(partition.leader.unwrap()).await.unwrap();
            let (mut log, mut offset) = (Vec::new(), 0);
            while offset < ends[key] {
                let request = fetch_request(topic, partition.index, offset);
                let response = leader.send_up_to(12, &request).await.unwrap();
                let data = &response.responses[0].partitions[0];
                let mut records = data.records.clone().unwrap_or_default();
                assert!(!records.is_empty(), "{key:?} at {offset}: {data:?}");
                log.extend_from_slice(&records);
                while let Some((header, _)) = next_batch(&mut records).unwrap() {
                    offset = header.last_offset() + 1;
                }
            }
            logs.insert(partition.index, log.into());
        }
        logs
    }
}

fn fetch_request(topic: &str, partition: i32, fetch_offset: i64) -> FetchRequest {
    let partition = message!(FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: MAX_FETCH_BYTES,
    });
    let topic = message!(FetchTopic {
        topic: topic.into(),
        partitions: vec![partition],
    });
    message!(FetchRequest {
        max_wait_ms: 10_000,
        min_bytes: 1,
        max_bytes: MAX_FETCH_BYTES,
        session_epoch: -1,
        topics: vec![topic],
    })
}

/// Asserts that both clusters have the same batches in a topic, and that there are some.
pub(super) async fn expect_same_logs(a: &Site, b: &Site, topic: &str) {
    let (a, b) = (a.logs(topic).await, b.logs(topic).await);
    assert!(a.values().any(|log| !log.is_empty()), "{topic} is empty");
    assert_eq!(a.len(), b.len(), "the partitions of {topic}");
    for (partition, log) in &a {
        assert!(*log == b[partition], "{topic}-{partition} differs");
    }
}

/// Writes a record to partition 0, and waits for its acknowledgement.
pub(super) async fn deliver(producer: &FutureProducer, topic: &str, value: &str) {
    let record = FutureRecord::<(), _>::to(topic).partition(0).payload(value);
    let delivery = producer.send_result(record).unwrap();
    let outcome = tokio::time::timeout(chronik_tests::WAIT_TIMEOUT, delivery).await;
    outcome.expect("in time").unwrap().expect("it is written");
}
