//! Replicas of topics with records in the object store: new ones, restarted ones and lost ones.
//!
//! `CHRONIK_TIERED_MIB=5120` gives the first test a partition of that size, with segments of 32 MiB and
//! a local retention of 128 MiB.

use std::time::{Duration, Instant};

use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_tests::object_store::TestStore;
use chronik_tests::raw_connection::{RawConnection, produce};
use chronik_tests::{Cluster, Node, env_number, run_chronik, wait_until};

use super::{QUICK, create_tiered_topic, lines, local_bytes};

const TOPIC: &str = "orders";
const LINE_BYTES: usize = 16 << 10;
const LINES_PER_MIB: usize = (1 << 20) / LINE_BYTES;

/// Sends the same batch of an idempotent producer each time, until the node leads and takes it.
fn produce_first_record(node: &Node) {
    let batch = BatchBuilder::new(Compression::None)
        .idempotent(ProducerId::new(1 << 40), ProducerEpoch::FIRST, 0)
        .record(1000, None, Some(b"first"))
        .build();
    let mut connection = RawConnection::open(node);
    wait_until("the batch to be accepted", || {
        produce(&mut connection, TOPIC, &batch) == 0
    });
}

fn move_to(cluster: &Cluster, topic: &str, replicas: &[usize]) {
    cluster.start_reassignment(&[(topic, 0, replicas)]);
    cluster.wait_for_partitions(0, topic, "the reassignment", |it| {
        it.replicas == replicas && it.in_sync.len() == replicas.len() && it.leader.is_some()
    });
}

#[test]
fn a_new_replica_copies_only_the_tail_and_leads_with_the_whole_log_after_a_restart() {
    let mib = env_number("CHRONIK_TIERED_MIB", 6) as usize;
    let is_large = mib > 256;
    let store = TestStore::directory();
    let mut settings = store.settings_with(if is_large { &[] } else { QUICK });
    settings.push(("follower.fetch.last.tiered.offset.enable", "true"));
    let mut cluster = Cluster::start(1, &settings);
    let mut topic = vec![("retention.ms", "-1")];
    if is_large {
        topic.extend([
            ("segment.bytes", "33554432"),
            ("local.retention.bytes", "134217728"),
        ]);
    }
    let max_local_bytes = if is_large { 300 << 20 } else { 2 << 20 };
    create_tiered_topic(&cluster[0], TOPIC, 1, 1, &topic);
    let (old, new) = (0, cluster.add_node(&settings));
    produce_first_record(&cluster[old]);
    let part = lines(0..mib.min(64) * LINES_PER_MIB, LINE_BYTES);
    let parts = mib.div_ceil(64);
    for _ in 0..parts {
        cluster[old].produce(TOPIC, &part);
    }
    wait_until("local retention", || {
        local_bytes(&cluster[old], TOPIC) < max_local_bytes
    });

    let start = Instant::now();
    move_to(&cluster, TOPIC, &[old, new]);
    let (elapsed, copied) = (start.elapsed(), local_bytes(&cluster[new], TOPIC));
    println!("{mib} MiB: the new replica was in sync after {elapsed:?}, with {copied} bytes");
    assert!(!is_large || elapsed < Duration::from_secs(10));
    let started = cluster[new].log_lines_containing("copies only the end of the log");
    assert!(!started.is_empty() && copied < max_local_bytes);

    cluster[new].kill();
    cluster[new].start();
    cluster.wait_until_in_sync(old, TOPIC);
    move_to(&cluster, TOPIC, &[new]);
    cluster.restart(new);
    produce_first_record(&cluster[new]);
    cluster[new].produce(TOPIC, "last\n");
    let consume = |arguments: &[&str]| {
        let command = [&["consume", TOPIC, "--exit-at-end"], arguments].concat();
        cluster[new].run(&command).expect_success()
    };
    let end = format!("{}", parts * part.lines().count() + 1);
    assert_eq!(
        consume(&["--partition", "0", "--offset", &end]),
        "last\n",
        "the retry is a duplicate"
    );
    let first = consume(&["--from-beginning", "--max-messages", "1"]);
    assert_eq!(first, "first\n", "the log start is kept");
    if !is_large {
        assert!(cluster[new].consume_all(TOPIC) == format!("first\n{}last\n", part.repeat(parts)));
    }
}

#[test]
fn a_partition_survives_the_loss_of_all_its_disks() {
    let store = TestStore::directory();
    let settings = store.settings_with(QUICK);
    let mut cluster = Cluster::start(1, &settings);
    let replicas = [cluster.add_node(&settings), cluster.add_node(&settings)];
    let topics = [TOPIC, "untiered"];
    create_tiered_topic(&cluster[0], TOPIC, 1, 1, &[]);
    cluster[0].create_topic("untiered", 1, 1);
    let records = lines(0..2 * LINES_PER_MIB, LINE_BYTES);
    for topic in topics {
        move_to(&cluster, topic, &replicas);
        cluster[0].produce(topic, &records);
    }
    let admin = cluster[0].grpc_address();
    run_chronik(&["backup", "now", "--admin", &admin]).expect_success();

    for id in replicas {
        cluster[id].kill();
        std::fs::remove_dir_all(cluster[id].data_dir()).expect("the directory belongs to the test");
    }
    cluster.start_all();
    for topic in topics {
        cluster.wait_for_partitions(0, topic, "the loss of the leader", |it| it.leader.is_none());
        cluster
            .administer(&["elect", "--unclean", &format!("{topic}:0")])
            .expect_success();
        cluster.wait_until_in_sync(0, topic);
        cluster[0].produce(topic, "new\n");
        assert!(
            cluster[0].consume_all(topic) == format!("{records}new\n"),
            "{topic}"
        );
    }
    assert!(local_bytes(&cluster[replicas[1]], TOPIC) < 1024);
}
