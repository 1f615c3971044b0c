//! The disk of a node is full. Writes that don't fit are refused with a clear error, the other
//! nodes take over, and no acknowledged record is lost.

use std::time::Duration;

use chronik_tests::clients::{create_producer, create_topic};
use chronik_tests::small_disk::SmallDisk;
use chronik_tests::write_load::{
    ACKS_PER_PARTITION, PARTITIONS, TOPIC, WriteLoad, WriteLoadOptions,
};
use chronik_tests::{Cluster, NodeBuilder, WAIT_TIMEOUT, wait_for};
use rdkafka::error::KafkaError;
use rdkafka::producer::FutureRecord;
use rdkafka::types::RDKafkaErrorCode;
use tokio::task::block_in_place;

/// The node whose disk fills up.
const FULL: usize = 2;
/// Enough for the journal and for everything that the tests write.
const DISK_MIB: u32 = 512;
/// Large records, because a node checks its free space after a number of bytes.
const RECORD_BYTES: usize = 16 << 10;
/// Less than the 64 MiB that a node keeps free.
const BELOW_RESERVE: u64 = 24 << 20;

fn start_cluster(disk: &SmallDisk) -> Cluster {
    let mut cluster = Cluster::build(3, |id, node| {
        if id == FULL {
            node.data_dir(&disk.data_dir())
        } else {
            node
        }
    });
    cluster.start_all();
    cluster
}

/// Waits until the full node is in no ISR of the topic, and other nodes lead all partitions.
fn wait_until_replaced(cluster: &Cluster, topic: &str) {
    cluster.wait_for_partitions(0, topic, "other leaders and smaller ISRs", |it| {
        it.is_led_by_other_than(FULL) && !it.in_sync.contains(&FULL)
    });
}

/// Waits until the full node leads a partition of this topic.
fn partition_led_by_full_node(cluster: &Cluster, topic: &str) -> i32 {
    wait_for("a partition that the full node leads", || {
        let partitions = cluster.describe_topic(0, topic)?;
        let led = partitions.iter().find(|it| it.leader == Some(FULL))?;
        Some(led.partition)
    })
}

/// Produces one record without retries, and returns the error code of the broker, if any.
async fn produce_once(cluster: &Cluster, topic: &str, partition: i32) -> Option<RDKafkaErrorCode> {
    let settings = [
        ("enable.idempotence", "false"),
        ("acks", "1"),
        ("retries", "0"),
        ("message.timeout.ms", "5000"),
    ];
    let producer = create_producer(cluster, &settings);
    let payload = vec![b'x'; RECORD_BYTES];
    let record = FutureRecord::<(), _>::to(topic)
        .partition(partition)
        .payload(&payload);
    match producer.send(record, Duration::ZERO).await {
        Ok(_) => None,
        Err((KafkaError::MessageProduction(code), _)) => Some(code),
        Err((why, _)) => panic!("{why}"),
    }
}

fn status(cluster: &Cluster) -> String {
    cluster.administer(&["status"]).expect_success()
}

/// New topics go to the other nodes, and the status says why.
fn assert_full_disk_is_reported_and_avoided(cluster: &Cluster) {
    let message = format!("the disk of node {FULL} is full: it accepts no records");
    let is_reported = || status(cluster).contains(&message).then_some(());
    wait_for("a status that names the full disk", is_reported);
    // Any node may place the topic, and each learns of the disk with its own heartbeat.
    for node in 0..3 {
        wait_for("each node to know of the full disk", || {
            let status = cluster.status_from(node)?;
            (status["nodes"][FULL]["disk_full"] == true).then_some(())
        });
    }
    let settings = ["--partitions", "6", "--replication-factor", "2"];
    let topic = "new";
    cluster[1]
        .run(&[&["topic", "create", topic], &settings[..]].concat())
        .expect_success();
    let partitions = cluster.describe_topic(0, topic).expect("created");
    assert!(partitions.iter().all(|it| !it.replicas.contains(&FULL)));
}

/// Fills the disk of one node under load until this many bytes are free, and frees it later.
async fn fill_disk_under_load(free_bytes: u64) {
    let Some(disk) = SmallDisk::new(DISK_MIB) else {
        return;
    };
    let mut cluster = start_cluster(&disk);
    let options = WriteLoadOptions {
        min_record_bytes: RECORD_BYTES,
        pause: Duration::from_millis(2),
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&cluster, options).await;
    create_topic(&cluster, "refused", PARTITIONS, 3, &[]).await;
    load.wait_for_acks_per_partition(20).await;
    block_in_place(|| {
        cluster.wait_until_in_sync(0, TOPIC);
        disk.fill(free_bytes);
        wait_until_replaced(&cluster, TOPIC);
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;

    // Of the other topic the full node may still lead partitions. It refuses writes with an error
    // that producers retry, and then gives up the partition.
    let refused = async {
        loop {
            let partition = block_in_place(|| partition_led_by_full_node(&cluster, "refused"));
            let error = produce_once(&cluster, "refused", partition).await;
            if error.is_some() {
                return (partition, error);
            }
        }
    };
    let (partition, error) = tokio::time::timeout(WAIT_TIMEOUT, refused)
        .await
        .expect("a write is refused in time");
    assert_eq!(
        error,
        Some(RDKafkaErrorCode::KafkaStorageError),
        "partition {partition}"
    );
    block_in_place(|| {
        cluster.wait_for_partitions(0, "refused", "another leader of the partition", |it| {
            it.partition != partition || it.is_led_by_other_than(FULL)
        });
    });
    assert_eq!(produce_once(&cluster, "refused", partition).await, None);

    block_in_place(|| assert_full_disk_is_reported_and_avoided(&cluster));

    disk.free();
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        cluster.wait_until_in_sync(0, TOPIC);
        wait_for("a status without a full disk", || {
            (!status(&cluster).contains("disk")).then_some(())
        });
    });
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_less_free_space_than_its_reserve_is_replaced_and_comes_back() {
    fill_disk_under_load(BELOW_RESERVE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_any_free_space_is_replaced_and_comes_back() {
    fill_disk_under_load(0).await;
}

#[test]
fn a_topic_that_is_created_while_a_disk_is_full_accepts_records_on_the_other_nodes() {
    let Some(disk) = SmallDisk::new(DISK_MIB) else {
        return;
    };
    let cluster = start_cluster(&disk);
    disk.fill(0);
    let settings = [
        "--partitions",
        "6",
        "--replication-factor",
        "3",
        "--config",
        "min.insync.replicas=2",
    ];
    cluster[0]
        .run(&[&["topic", "create", "t"], &settings[..]].concat())
        .expect_success();
    let lines = (0..100).fold(String::new(), |text, n| text + &format!("{n}:{n}\n"));
    let produced = cluster[0].run_with_input(
        &["produce", "t", "--key-separator", ":", "--acks", "all"],
        &lines,
    );
    assert_eq!(
        produced.expect_success(),
        "produced 100 records to topic t\n"
    );
    wait_until_replaced(&cluster, "t");
    disk.free();
    cluster.wait_until_in_sync(0, "t");
}

/// It has no retention of its own, so nothing else would free its disk.
#[test]
fn a_follower_with_a_full_disk_deletes_what_its_leader_has_deleted() {
    let Some(disk) = SmallDisk::new(DISK_MIB) else {
        return;
    };
    let cluster = start_cluster(&disk);
    cluster[0].create_topic("t", 3, 3);
    let partitions = cluster.wait_until_in_sync(0, "t");
    let followed = partitions.iter().find(|it| it.is_led_by_other_than(FULL));
    let partition = followed.expect("each node leads one").partition.to_string();
    let produce = |lines: &str| {
        let arguments = ["produce", "t", "--partition", &partition];
        cluster[0]
            .run_with_input(&arguments, lines)
            .expect_success();
    };
    produce("old\n");
    produce("new\n");
    disk.fill(0);
    wait_for("the follower to leave the ISR", || {
        produce(&format!("{}\n", "x".repeat(RECORD_BYTES)).repeat(500));
        let partitions = cluster.describe_topic(0, "t")?;
        partitions
            .into_iter()
            .find(|it| !it.in_sync.contains(&FULL) && it.partition.to_string() == partition)
    });
    // The command waits for all replicas that are alive.
    let delete = ["topic", "delete-records", &format!("t:{partition}")];
    (cluster[0].run(&[&delete[..], &["--before-offset", "1"]].concat())).expect_success();
}

#[test]
fn chronik_produce_reports_that_the_disk_is_full() {
    let Some(disk) = SmallDisk::new(DISK_MIB) else {
        return;
    };
    let node = NodeBuilder::default().data_dir(&disk.data_dir()).start();
    node.produce("t", "before\n");
    disk.fill(BELOW_RESERVE);
    // More bytes than the node writes between two checks of its free space.
    let lines = "a line that does not fit any more\n".repeat(500_000);
    let refused = node.run_with_input(&["produce", "t"], &lines);
    assert_eq!(refused.code, 1, "{refused:?}");
    let messages: Vec<&str> = refused.stderr.lines().collect();
    assert_eq!(
        messages.len(),
        2,
        "there is a notice while it retries, and an error at the end: {refused:?}"
    );
    assert!(
        messages[0].starts_with("chronik: still trying: ")
            && messages.iter().all(|it| it.contains("disk is full")),
        "{refused:?}"
    );
    disk.free();
    node.produce("t", "after\n");
}
