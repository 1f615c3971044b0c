//! A share group of Apache Kafka's Java consumers. Members die with records in hand, and nodes are
//! killed. `CHRONIK_SHARE_ROUNDS` makes the test longer.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use chronik_tests::java::{JavaProgram, prepare_or_skip};
use chronik_tests::{Cluster, CommandOutput, Node, env_number, wait_until};
use tempfile::NamedTempFile;

const NODES: usize = 3;
const PARTITIONS: usize = 3;
const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    (
        "share.coordinator.snapshot.update.records.per.snapshot",
        "5",
    ),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.heartbeat.interval.ms", "200"),
    ("group.share.min.heartbeat.interval.ms", "200"),
    ("group.share.session.timeout.ms", "3000"),
    ("group.share.min.session.timeout.ms", "3000"),
];

/// A consumer that is killed when it is dropped.
struct Worker {
    program: JavaProgram,
    journal: NamedTempFile,
}

impl Worker {
    fn start(cluster: &Cluster, mode: &str) -> Self {
        let journal = NamedTempFile::new().expect("a file can be created");
        let path = journal.path().to_string_lossy();
        let program =
            JavaProgram::start("ShareWorker", &[&cluster.bootstrap(), "jobs", &path, mode]);
        Self { program, journal }
    }

    /// The jobs in the journal's complete lines of one kind.
    fn jobs(&mut self, kind: &str) -> Vec<usize> {
        assert!(self.program.is_running(), "a consumer has failed");
        let text = std::fs::read_to_string(self.journal.path()).expect("the journal is readable");
        text.split_inclusive('\n')
            .filter_map(|line| line.strip_prefix(kind)?.strip_suffix('\n'))
            .map(|job| job.trim().parse().expect("a job is a number"))
            .collect()
    }
}

/// Adds jobs, whose keys spread them over the partitions. Jobs are numbered from 0 on.
fn produce(node: &Node, count: &mut usize) {
    let mut lines = String::new();
    for _ in 0..60 {
        writeln!(lines, "{count}:{count}").expect("a string has room");
        *count += 1;
    }
    let command = ["produce", "jobs", "--key-separator", ":"];
    node.run_with_input(&command, &lines).expect_success();
}

/// Waits until every job was delivered to the worker, and the group is done with all partitions.
fn wait_until_done(cluster: &Cluster, worker: &mut Worker, count: usize) {
    wait_until("the delivery of every job", || {
        BTreeSet::from_iter(worker.jobs("delivered")).len() == count
    });
    wait_until("a lag of 0", || {
        let pages: String = cluster
            .nodes()
            .filter(|it| it.is_running())
            .map(Node::metrics)
            .collect();
        let lags = pages
            .lines()
            .filter(|it| it.starts_with("chronik_share_group_lag{"));
        lags.filter(|line| line.ends_with(" 0.0")).count() == PARTITIONS
    });
}

#[test]
fn no_record_is_lost_and_no_confirmed_one_comes_again_when_consumers_and_nodes_die() {
    if !prepare_or_skip() {
        return;
    }
    let mut cluster = Cluster::start(NODES, SETTINGS);
    cluster[0].create_topic("jobs", PARTITIONS as i32, NODES as i32);
    let mut worker = Worker::start(&cluster, "accept");
    let mut count = 0;
    // The group starts at the latest offsets.
    wait_until_done(&cluster, &mut worker, count);
    produce(&cluster[0], &mut count);
    for round in 0..env_number("CHRONIK_SHARE_ROUNDS", 1) as usize {
        let mut holder = Worker::start(&cluster, "hold");
        wait_until("two members with partitions", || {
            describe(&cluster[0])
                .json_if_success()
                .is_some_and(|group| {
                    (0..2).all(|it| group["members"][it]["assignment"]["jobs"].is_array())
                })
        });
        wait_until("a confirmed job, and a consumer that holds jobs", || {
            produce(&cluster[0], &mut count);
            !holder.jobs("delivered").is_empty() && !worker.jobs("confirmed").is_empty()
        });
        let confirmed = BTreeSet::from_iter(worker.jobs("confirmed"));
        let earlier_deliveries = worker.jobs("delivered").len();
        drop(holder);

        for topic in ["jobs", "__consumer_offsets", "__share_group_state"] {
            cluster.wait_until_in_sync(0, topic);
        }
        let victim = cluster.partition_leader(0, "jobs", round % PARTITIONS);
        let survivor = (victim + 1) % NODES;
        produce(&cluster[survivor], &mut count);
        cluster[victim].kill();
        produce(&cluster[survivor], &mut count);
        wait_until_done(&cluster, &mut worker, count);

        let mut again = worker.jobs("delivered").split_off(earlier_deliveries);
        again.retain(|job| confirmed.contains(job));
        assert!(again.is_empty(), "confirmed jobs came again: {again:?}");
        cluster[victim].start();
    }
    worker.program.stop();
    reset_and_delete(&cluster[0]);
}

fn describe(node: &Node) -> CommandOutput {
    node.run(&["group", "describe", "workers", "--output", "json"])
}

fn reset_and_delete(node: &Node) {
    // Whether the group is empty, and of each partition one field is 0 and another the end offset.
    let is_empty_with = |zero: &str, end: &str| {
        describe(node).json_if_success().is_some_and(|group| {
            let mut rows = (0..PARTITIONS).map(|it| &group["offsets"][it]);
            group["state"] == "Empty" && rows.all(|it| it[zero] == 0 && it[end] == it["end_offset"])
        })
    };
    wait_until("an empty group", || is_empty_with("lag", "offset"));
    node.run(&["group", "reset", "workers", "--to-earliest"])
        .expect_success();
    wait_until("all jobs as lag", || is_empty_with("offset", "lag"));
    node.run(&["group", "delete", "workers"]).expect_success();
    assert_ne!(describe(node).code, 0);
}
