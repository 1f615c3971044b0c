//! Upgrades from each release, and rollbacks to it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use chronik_tests::clients::{
    client_config, create_consumer, create_producer, create_topic, receive_records,
};
use chronik_tests::cluster::CLUSTER_ID;
use chronik_tests::command::{ANY_PORTS, remove_test_variables, run_chronik};
use chronik_tests::object_store::TestStore;
use chronik_tests::raw_connection::{RawConnection, api_key};
use chronik_tests::release::NEWEST_VERSION;
use chronik_tests::write_load::{ACKS_BETWEEN_FAULTS, TOPIC, WriteLoad};
use chronik_tests::{
    Cluster, Node, NodeBuilder, Release, WAIT_TIMEOUT, test_releases_since, wait_until,
};
use rdkafka::consumer::{CommitMode, Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use tokio::task::block_in_place;

/// The keys of EndTxn and ConsumerGroupHeartbeat, which 0.1 lacks.
const NEW_APIS: [i16; 2] = [26, 68];
/// This API is new too, but concerns only the node that is asked. So it is not hidden.
const ALTER_REPLICA_LOG_DIRS: i16 = 34;
/// The APIs of SASL, ACLs, quotas and credentials. They are not hidden, and refuse changes until the raise.
const SECURITY_APIS: [i16; 9] = [17, 29, 30, 31, 36, 48, 49, 50, 51];
/// A topic with one partition, and the group that reads it before and after the upgrade.
const ORDERS: &str = "orders";
const GROUP: &str = "billing";

/// The keys of the APIs that a node advertises on this connection.
fn api_keys(connection: &mut RawConnection) -> BTreeSet<i16> {
    let response = connection.request(api_key::API_VERSIONS, 0, b"");
    // The error code and the count have six bytes, and so has each API with its range of versions.
    let apis = response.chunks(6).skip(1);
    apis.map(|api| i16::from_be_bytes([api[0], api[1]]))
        .collect()
}

fn has_new_apis(node: &Node) -> bool {
    api_keys(&mut RawConnection::open(node)).is_superset(&NEW_APIS.into())
}

fn assert_no_damage(node: &Node) {
    let damage = node.log_lines_containing("damaged");
    assert!(damage.is_empty(), "{damage:?}");
}

/// Starts three nodes, of which these run the earlier release.
fn start_cluster(earlier: &Path, old_nodes: &[usize]) -> Cluster {
    let mut cluster = Cluster::build(3, |_, node| node);
    for &id in old_nodes {
        cluster[id].change_binary(Some(earlier.to_owned()));
    }
    cluster.start_all();
    cluster
}

/// Restarts a node with another binary. `None` is the one under test.
fn replace(cluster: &mut Cluster, id: usize, binary: Option<PathBuf>) {
    cluster[id].change_binary(binary);
    cluster.restart(id);
    wait_until("all replicas to be in sync", || {
        cluster
            .status_from(id)
            .is_some_and(|status| status["unhealthy_total"] == 0)
    });
    assert_no_damage(&cluster[id]);
}

/// The nodes of a rolling upgrade with their next binaries. Node 1 rolls back once, after all nodes
/// have run the new release.
fn restarts_with_a_rollback(earlier: &Path) -> [(usize, Option<PathBuf>); 5] {
    [
        (0, None),
        (1, None),
        (2, None),
        (1, Some(earlier.to_owned())),
        (1, None),
    ]
}

fn assert_upgrade_is_refused_for(cluster: &Cluster, old_node: usize) {
    let refused = cluster.administer(&["upgrade"]);
    assert_eq!(refused.code, 1, "{refused:?}");
    let reason = format!("node {old_node} supports up to");
    assert!(refused.stderr.contains(&reason), "{refused:?}");
}

/// Raises the cluster version. Clients that know only the old APIs must have to connect again.
fn raise_version(cluster: &Cluster, release: Release) {
    let mut connections: Vec<_> = cluster.nodes().map(RawConnection::open).collect();
    connections
        .iter_mut()
        .for_each(RawConnection::assert_responds);
    let status = cluster.administer(&["status"]).expect_success();
    assert!(status.contains("chronik cluster upgrade"), "{status}");
    let raised = cluster.administer(&["upgrade"]).expect_success();
    let old = release.cluster_version();
    assert_eq!(
        raised,
        format!("raised the cluster version from {old} to {NEWEST_VERSION}\n")
    );
    assert!(connections.iter_mut().all(RawConnection::is_closed));
    assert!(cluster.nodes().all(has_new_apis));
}

async fn send_order(producer: &FutureProducer, value: &str) {
    let record = FutureRecord::<(), _>::to(ORDERS).payload(value);
    let sent = tokio::time::timeout(WAIT_TIMEOUT, producer.send(record, WAIT_TIMEOUT)).await;
    sent.expect("in time").expect("the record is acknowledged");
}

/// Joins the group, asserts which order is its next one, and commits it.
async fn assert_next_order(consumer: StreamConsumer, value: &str) {
    consumer.subscribe(&[ORDERS]).expect("the name is valid");
    assert_eq!(receive_records(&consumer, 1).await[0].value, value);
    block_in_place(move || consumer.commit_consumer_state(CommitMode::Sync))
        .expect("the offset is committed");
}

/// A consumer of KIP-848 continues at the group's offset, and reads only the committed transaction.
async fn assert_new_apis_work(cluster: &Cluster) {
    let settings = [
        ("transactional.id", "shop"),
        ("message.timeout.ms", "60000"),
    ];
    let producer = create_producer(cluster, &settings);
    block_in_place(|| producer.init_transactions(WAIT_TIMEOUT)).expect("it gets an id");
    producer.begin_transaction().expect("none is open");
    send_order(&producer, "aborted").await;
    block_in_place(|| producer.abort_transaction(WAIT_TIMEOUT)).expect("it is aborted");
    producer.begin_transaction().expect("none is open");
    send_order(&producer, "committed").await;
    block_in_place(|| producer.commit_transaction(WAIT_TIMEOUT)).expect("it is committed");
    let consumer = client_config(cluster)
        .set("group.id", GROUP)
        .set("group.protocol", "consumer")
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create();
    assert_next_order(consumer.expect("the settings are valid"), "committed").await;
}

test_releases_since!(V0_1, a_rolling_upgrade_loses_no_record_and_no_offset);
#[tokio::main(worker_threads = 2)]
async fn a_rolling_upgrade_loses_no_record_and_no_offset(release: Release, earlier: &Path) {
    let mut cluster = start_cluster(earlier, &[0, 1, 2]);
    let old_apis = api_keys(&mut RawConnection::open(&cluster[0]));
    let load = WriteLoad::start(&cluster).await;
    create_topic(&cluster, ORDERS, 1, 3, &[]).await;
    let producer = create_producer(&cluster, &[]);
    for (step, (id, binary)) in restarts_with_a_rollback(earlier).into_iter().enumerate() {
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        send_order(&producer, &step.to_string()).await;
        assert_next_order(create_consumer(&cluster, GROUP), &step.to_string()).await;
        block_in_place(|| {
            // Before the first step no node knows a newer version. Only 0.1 refuses even then.
            if binary.is_none() && (step > 0 || release == Release::V0_1) {
                assert_upgrade_is_refused_for(&cluster, id);
            }
            replace(&mut cluster, id, binary);
        });
        let apis = api_keys(&mut RawConnection::open(&cluster[id]));
        assert!(apis.is_superset(&old_apis), "{apis:?}");
        if release == Release::V0_1 {
            let is_shown =
                |key: &i16| *key == ALTER_REPLICA_LOG_DIRS || SECURITY_APIS.contains(key);
            assert!(apis.difference(&old_apis).all(is_shown), "{apis:?}");
        }
    }
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    block_in_place(|| {
        let create_user = || cluster[0].run_with_input(&["user", "create", "ann"], "secret\n");
        if release == Release::V0_1 {
            let refused = create_user();
            assert!(
                refused.code != 0 && refused.stderr.contains("version"),
                "{refused:?}"
            );
        }
        raise_version(&cluster, release);
        create_user().expect_success();
    });
    assert_new_apis_work(&cluster).await;
    // Each node reads its files in the new format.
    for id in 0..3 {
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        block_in_place(|| replace(&mut cluster, id, None));
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

test_releases_since!(
    V0_1,
    a_store_that_is_turned_on_in_an_upgrade_gets_the_old_records
);
#[tokio::main(worker_threads = 2)]
async fn a_store_that_is_turned_on_in_an_upgrade_gets_the_old_records(
    release: Release,
    earlier: &Path,
) {
    let store = TestStore::directory();
    let mut cluster = start_cluster(earlier, &[0, 1, 2]);
    let load = WriteLoad::start(&cluster).await;
    // Only the earlier release writes to this topic and this group.
    create_topic(&cluster, ORDERS, 1, 3, &[]).await;
    let producer = create_producer(&cluster, &[]);
    for order in ["first", "second"] {
        send_order(&producer, order).await;
    }
    assert_next_order(create_consumer(&cluster, GROUP), "first").await;
    for id in 0..3 {
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        for (name, value) in store.settings() {
            cluster[id].change_setting(name, value);
        }
        block_in_place(|| replace(&mut cluster, id, None));
    }
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    block_in_place(|| {
        if release < Release::V0_3Preview {
            assert_eq!(store.keys(""), [""; 0], "a rollback is still possible");
        }
        cluster.administer(&["upgrade"]).expect_success();
        wait_until("the first backup", || !store.keys("backups/").is_empty());
    });
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    load.stop_and_verify(&cluster).await;

    let restored = block_in_place(|| {
        let now = ["backup", "now", "--admin", &cluster.admin_addresses()];
        run_chronik(&now).expect_success();
        let restore = [
            ("chronik.restore.backup", "latest"),
            ("chronik.restore.read.only", "true"),
        ];
        let restored = Node::start_with(&store.settings_with(&restore));
        for topic in [TOPIC, ORDERS] {
            let records = |node: &Node| {
                let mut lines: Vec<_> =
                    node.consume_all(topic).lines().map(str::to_owned).collect();
                lines.sort_unstable();
                lines
            };
            let found = records(&restored);
            assert!(found == records(&cluster[0]), "{topic} differs");
            println!("the backup has all {} records of {topic}", found.len());
        }
        restored
    });
    assert_next_order(create_consumer(&restored, GROUP), "second").await;
}

test_releases_since!(V0_1, a_new_cluster_starts_at_the_version_of_its_oldest_node);
fn a_new_cluster_starts_at_the_version_of_its_oldest_node(release: Release, earlier: &Path) {
    // Node 0 forms the cluster.
    for old_node in [0, 2] {
        let cluster = start_cluster(earlier, &[old_node]);
        let status = cluster.status_from(1).expect("the node is ready");
        assert_eq!(status["cluster_version"], release.cluster_version());
        for node in cluster.nodes() {
            assert_eq!(has_new_apis(node), release > Release::V0_1);
        }
        assert_upgrade_is_refused_for(&cluster, old_node);
    }
}

#[test]
fn a_new_cluster_needs_no_upgrade() {
    let cluster = Cluster::start(3, &[]);
    assert!(cluster.nodes().all(has_new_apis));
    assert_eq!(
        cluster.administer(&["upgrade"]).expect_success(),
        format!("the cluster has version {NEWEST_VERSION}, the newest that its nodes support\n")
    );
}

test_releases_since!(
    V0_1,
    an_earlier_node_logs_why_it_cannot_join_a_cluster_of_a_newer_version
);
fn an_earlier_node_logs_why_it_cannot_join_a_cluster_of_a_newer_version(
    release: Release,
    earlier: &Path,
) {
    let cluster = Cluster::start(1, &[]);
    let mut node = NodeBuilder::default()
        .set("node_id", "1")
        .set("cluster_id", CLUSTER_ID)
        .set("seeds", &cluster.admin_addresses())
        .build();
    node.change_binary(Some(earlier.to_owned()));
    node.spawn();
    let old = release.cluster_version();
    let reason =
        format!("the cluster has version {NEWEST_VERSION}, and node 1 supports up to {old}");
    wait_until("the reason in both logs", || {
        [&node, &cluster[0]]
            .iter()
            .all(|it| !it.log_lines_containing(&reason).is_empty())
    });
    node.kill();
    node.change_binary(None);
    node.start();
    assert!(has_new_apis(&node));
}

test_releases_since!(
    V0_1,
    a_standalone_node_upgrades_at_its_start_and_cannot_return
);
fn a_standalone_node_upgrades_at_its_start_and_cannot_return(_: Release, earlier: &Path) {
    let mut node = NodeBuilder::default().build();
    node.change_binary(Some(earlier.to_owned()));
    node.start();
    node.create_topic(ORDERS, 1, 1);
    node.produce(ORDERS, "kept\n");
    node.kill();
    node.change_binary(None);
    node.start();
    assert!(has_new_apis(&node));
    assert_eq!(node.consume_all(ORDERS), "kept\n");
    node.stop();

    let mut start = Command::new(earlier);
    remove_test_variables(&mut start);
    start.args(["start", "--data-dir"]).arg(node.data_dir());
    let refused = start.args(ANY_PORTS).output().expect("it can be started");
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{message}");
    let reason = format!("has format {NEWEST_VERSION}, written by a newer version");
    assert!(message.contains(&reason), "{message}");
}

test_releases_since!(
    V0_1,
    compacted_and_trimmed_logs_open_after_a_stop_and_after_a_kill
);
fn compacted_and_trimmed_logs_open_after_a_stop_and_after_a_kill(_: Release, earlier: &Path) {
    let run = |node: &Node, command: &str, input: &str| {
        let arguments: Vec<_> = command.split(' ').collect();
        node.run_with_input(&arguments, input).expect_success()
    };
    let offsets = |node: &Node, topic: &str| -> BTreeSet<usize> {
        let consume = format!("consume {topic} --from-beginning --exit-at-end --format %o");
        run(node, &consume, "")
            .lines()
            .map(|it| it.parse().unwrap())
            .collect()
    };
    // Five segments or more. Compaction keeps every tenth record.
    let records: Vec<_> = (0..500)
        .map(|it| format!("{}:{it:10000}\n", it / 10))
        .collect();
    let newest: BTreeSet<usize> = (9..500).step_by(10).collect();
    for end in [Node::stop, Node::kill] {
        let mut node = NodeBuilder::default()
            .set("log.cleaner.backoff.ms", "100")
            .set("log.retention.check.interval.ms", "200")
            .set("log.segment.delete.delay.ms", "0")
            .build();
        node.change_binary(Some(earlier.to_owned()));
        node.start();
        for (topic, policy) in [("table", "compact"), ("events", "delete")] {
            let settings =
                format!("--config cleanup.policy={policy} --config segment.bytes=1048576");
            run(
                &node,
                &format!("topic create {topic} --partitions 1 {settings}"),
                "",
            );
            run(
                &node,
                &format!("produce {topic} --key-separator :"),
                &records.concat(),
            );
        }
        run(&node, "topic delete-records events --before-offset 250", "");
        // A kill takes the new log start back until a checkpoint has it. No segment is removed before that.
        let first_segment = node.data_dir().join(format!("wal/events/0/{:020}.log", 0));
        wait_until("the removal of a segment", || !first_segment.exists());
        wait_until("compaction", || offsets(&node, "table").len() < 250);
        let compacted = offsets(&node, "table");
        end(&mut node);

        node.change_binary(None);
        // In the old format, and then in the new one.
        for _ in 0..2 {
            run_chronik(&["verify", node.data_dir().to_str().unwrap()]).expect_success();
            node.start();
            assert_eq!(offsets(&node, "events"), (250..500).collect());
            let table = offsets(&node, "table");
            assert!(
                table.is_superset(&newest) && table.is_subset(&compacted),
                "{table:?}"
            );
            assert_no_damage(&node);
            end(&mut node);
        }
    }
}
