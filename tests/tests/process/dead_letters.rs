//! The dead-letter queue of a share group in a cluster whose nodes are killed.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use chronik_client::NetworkClient;
use chronik_protocol::message;
use chronik_tests::{Cluster, Node, wait_for, wait_until};
use kafka_wire::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_wire::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::{ShareAcknowledgeRequest, ShareFetchRequest};
use tokio::runtime::Runtime;

const NODES: usize = 3;
/// One for each node, so that some dead letters go to another node and some don't.
const PARTITIONS: usize = 3;
const DEAD_LETTER_PARTITIONS: usize = 2;
const STATE_TOPIC: &str = "__share_group_state";
const REJECT: i8 = 3;
const RECORD_LIMIT: i8 = 1;
const WAITING: &str = "records of a share group wait for its dead-letter topic";

/// A cluster in which the share group `workers` rejects all records of the topic `jobs`.
struct Setup {
    cluster: Cluster,
    runtime: Runtime,
    /// The number of records in each partition.
    jobs: usize,
}

impl Setup {
    fn start(dead_letter_topic_settings: &[&str]) -> Self {
        let settings = [
            ("offsets.topic.num.partitions", "1"),
            ("share.coordinator.state.topic.num.partitions", "1"),
            // A connection that ends between a fetch and its acknowledgement costs a delivery.
            ("group.share.delivery.count.limit", "10"),
        ];
        let cluster = Cluster::start(NODES, &settings);
        let node = &cluster[0];
        node.create_topic("jobs", PARTITIONS as i32, NODES as i32);
        let create = format!("topic create dlq.jobs -p {DEAD_LETTER_PARTITIONS} -r {NODES}");
        run(
            node,
            &[&[&*create], dead_letter_topic_settings]
                .concat()
                .join(" --config "),
        );
        run(
            node,
            "group config workers --set errors.deadletterqueue.topic.name=dlq.jobs --set errors.deadletterqueue.copy.record.enable=true",
        );
        run(
            node,
            "group reset workers --share --topic jobs --to-earliest",
        );
        Self {
            cluster,
            runtime: Runtime::new().expect("a runtime can be created"),
            jobs: 0,
        }
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.cluster.nodes().filter(|node| node.is_running())
    }

    fn node(&self) -> &Node {
        self.running().next().expect("a node runs")
    }

    /// Adds records to each partition. Key and value have the partition and the offset.
    fn produce(&mut self, count: usize) {
        for partition in 0..PARTITIONS {
            let mut lines = String::new();
            for offset in self.jobs..self.jobs + count {
                writeln!(lines, "k{partition}.{offset}:v{partition}.{offset}")
                    .expect("a string has room");
            }
            let command = [
                "produce",
                "jobs",
                "--key-separator",
                ":",
                "--partition",
                &partition.to_string(),
            ];
            self.node()
                .run_with_input(&command, &lines)
                .expect_success();
        }
        self.jobs += count;
    }

    /// Opens a share session, rejects what it acquires of a partition, and closes the session.
    /// Returns the number of confirmed rejections, or `None` after an error.
    fn reject(&self, partition: usize, max_records: i32) -> Option<i64> {
        self.runtime.block_on(async {
            let client = NetworkClient::connect(&self.node().bootstrap())
                .await
                .ok()?;
            let topic = client.topic("jobs").await.ok()?;
            let (topic_id, partition_index) = (topic.id, partition as i32);
            let leader = topic.partitions[partition].leader?;
            let is_running = self.cluster[leader as usize].is_running();
            let leader = client.broker(is_running.then_some(leader)?).await.ok()?;
            let fetch = message!(ShareFetchRequest {
                group_id: Some("workers".into()),
                member_id: Some("member".into()),
                max_wait_ms: 200,
                max_records,
                batch_size: max_records,
                share_acquire_mode: RECORD_LIMIT,
                topics: vec![message!(FetchTopic {
                    topic_id,
                    partitions: vec![message!(FetchPartition { partition_index })],
                })],
            });
            let fetched = leader.send(&fetch).await.ok()?;
            let acquired = &fetched
                .responses
                .first()?
                .partitions
                .first()?
                .acquired_records;
            let batches = acquired.iter().map(|it| {
                message!(AcknowledgementBatch {
                    first_offset: it.first_offset,
                    last_offset: it.last_offset,
                    acknowledge_types: vec![REJECT],
                })
            });
            let acknowledge = message!(ShareAcknowledgeRequest {
                group_id: fetch.group_id.clone(),
                member_id: fetch.member_id.clone(),
                share_session_epoch: -1,
                topics: vec![message!(AcknowledgeTopic {
                    topic_id,
                    partitions: vec![message!(AcknowledgePartition {
                        partition_index,
                        acknowledgement_batches: batches.collect(),
                    })],
                })],
            });
            let response = leader.send(&acknowledge).await.ok()?;
            let error = response.responses.first()?.partitions.first()?.error_code;
            (error == 0).then(|| {
                acquired
                    .iter()
                    .map(|it| it.last_offset - it.first_offset + 1)
                    .sum()
            })
        })
    }

    /// Rejects so many records of each partition, and waits for the confirmations.
    fn reject_in_each_partition(&self, count: i64) {
        for partition in 0..PARTITIONS {
            let mut left = count;
            wait_until("confirmed rejections", || {
                left -= self.reject(partition, left as i32).unwrap_or(0);
                left == 0
            });
        }
    }

    /// The sum of the series of all running nodes that begin with `name`.
    fn metric(&self, name: &str) -> usize {
        let pages: String = self.running().map(Node::metrics).collect();
        let values = (pages.lines().filter(|line| line.starts_with(name)))
            .map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        values.sum::<Option<f64>>().expect("each has a value") as usize
    }

    /// Kills the leader of a topic's first partition, once all replicas are in sync.
    fn kill_leader(&mut self, topic: &str, just_before: impl FnOnce(&Self)) -> usize {
        for topic in ["jobs", "dlq.jobs", "__consumer_offsets", STATE_TOPIC] {
            self.cluster.wait_until_in_sync(0, topic);
        }
        let victim = self.cluster.partition_leader(0, topic, 0);
        just_before(self);
        self.cluster[victim].kill();
        victim
    }

    /// Whether the group is done with all records.
    fn is_done(&self) -> bool {
        let describe = ["group", "describe", "workers", "--output", "json"];
        let group = self
            .node()
            .run(&describe)
            .json_if_success()
            .unwrap_or_default();
        (0..PARTITIONS).all(|it| group["offsets"][it]["offset"] == self.jobs)
    }

    /// Waits until the group is done with all records. By then each must have its dead letter.
    fn assert_all_have_dead_letters(&self) {
        wait_until("a lag of 0", || self.is_done());
        let consume = [
            "consume",
            "dlq.jobs",
            "--from-beginning",
            "--exit-at-end",
            "--format",
            "%p %k %v %h",
        ];
        let letters = wait_for("a readable dead-letter topic", || {
            let output = self.node().run(&consume);
            (output.code == 0).then_some(output.stdout)
        });
        let mut expected = BTreeSet::new();
        for (partition, offset) in
            (0..PARTITIONS).flat_map(|it| (0..self.jobs).map(move |offset| (it, offset)))
        {
            expected.insert(format!(
                "{} k{partition}.{offset} v{partition}.{offset} __dlq.errors.topic=jobs,\
                 __dlq.errors.partition={partition},__dlq.errors.offset={offset},__dlq.errors.group=workers,\
                 __dlq.errors.message=Offset rejected by client.",
                partition % DEAD_LETTER_PARTITIONS
            ));
        }
        let without_count = |line: &str| {
            let (before, rest) = line.split_once("__dlq.errors.delivery.count=")?;
            Some(format!("{before}{}", rest.split_once(',')?.1))
        };
        let letters = letters
            .lines()
            .map(|line| without_count(line).unwrap_or_else(|| panic!("{line}")));
        assert_eq!(letters.collect::<BTreeSet<_>>(), expected);
    }
}

fn run(node: &Node, command: &str) {
    node.run(&command.split(' ').collect::<Vec<_>>())
        .expect_success();
}

#[test]
fn each_rejected_record_gets_a_dead_letter_when_a_leader_or_the_coordinator_is_killed() {
    let mut setup = Setup::start(&["errors.deadletterqueue.group.enable=true"]);
    for topic in ["jobs", "dlq.jobs", STATE_TOPIC] {
        setup.produce(40);
        // The last of these dead letters are being written at the kill.
        let victim = setup.kill_leader(topic, |setup| setup.reject_in_each_partition(20));
        wait_until("the rejection of the other records", || {
            for partition in 0..PARTITIONS {
                setup.reject(partition, 20);
            }
            setup.is_done()
        });
        setup.assert_all_have_dead_letters();
        setup.cluster[victim].start();
    }
}

#[test]
fn records_wait_for_their_topic_through_kills_and_need_no_member_to_reach_it() {
    let mut setup = Setup::start(&[]);
    setup.produce(10);
    setup.reject_in_each_partition(10);
    let all = 10 * PARTITIONS;
    assert_eq!(setup.metric("chronik_share_group_archiving_records{"), all);
    wait_until("a warning with the cause", || {
        let cause = "dlq.jobs does not have errors.deadletterqueue.group.enable=true";
        let mut warnings = setup
            .running()
            .flat_map(|it| it.log_lines_containing(WAITING));
        warnings.any(|line| line.to_string().contains(cause))
    });
    assert!(setup.metric("chronik_share_dead_letter_failures") > 0);

    let victim = setup.kill_leader("jobs", |_| {});
    setup.cluster[victim].start();
    setup.kill_leader(STATE_TOPIC, |_| {});
    wait_until("new leaders that know the waiting records", || {
        setup.metric("chronik_share_group_archiving_records{") == all
    });
    let enable = [
        "topic",
        "config",
        "dlq.jobs",
        "--set",
        "errors.deadletterqueue.group.enable=true",
    ];
    wait_until("an enabled topic", || setup.node().run(&enable).code == 0);
    setup.assert_all_have_dead_letters();
    assert!(setup.metric("chronik_share_dead_letters_total{outcome=\"written\"}") >= all);
}

#[test]
fn a_record_above_the_usual_limit_of_calls_between_nodes_is_copied() {
    const LIMIT: &str = "max.message.bytes=7000000";
    let setup = Setup::start(&["errors.deadletterqueue.group.enable=true", LIMIT]);
    run(setup.node(), &format!("topic config jobs --set {LIMIT}"));
    let leader = |topic, partition| setup.cluster.partition_leader(0, topic, partition);
    let partition = (0..PARTITIONS)
        .find(|it| leader("jobs", *it) != leader("dlq.jobs", it % DEAD_LETTER_PARTITIONS))
        .expect(
            "the partitions 0 and 2 have different leaders, and the same dead-letter partition",
        );
    let line = "x".repeat(5_000_000) + "\n";
    let produce = ["produce", "jobs", "--partition", &partition.to_string()];
    wait_until("a leader with the new limit", || {
        setup.node().run_with_input(&produce, &line).code == 0
    });
    wait_until("the rejection", || setup.reject(partition, 1) == Some(1));
    wait_until("a dead letter", || {
        setup.metric("chronik_share_dead_letters_total") > 0
    });
    assert!(setup.node().consume_all("dlq.jobs").starts_with(&line));
}
