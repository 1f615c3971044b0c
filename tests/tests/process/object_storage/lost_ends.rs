//! Leaders that have lost the end of their logs, and producers that are ahead of a restored topic.

use std::fs;
use std::path::Path;
use std::process::Command;

use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_tests::object_store::TestStore;
use chronik_tests::raw_connection::{RawConnection, produce};
use chronik_tests::secured::as_operator;
use chronik_tests::{Cluster, Node, wait_for, wait_until};

use super::restore::{back_up, run};
use super::{QUICK, create_tiered_topic, lines, local_bytes};

const TOPICS: [&str; 2] = ["tiered", "plain"];
const LINE_BYTES: usize = 16 << 10;

fn copy_dir(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(copied.unwrap().success());
}

fn numbers(node: &Node, topic: &str) -> Vec<usize> {
    let number = |line: &str| line.split(' ').next().unwrap().parse().unwrap();
    node.consume_all(topic).lines().map(number).collect()
}

/// These nodes have all replicas, and return from copies that lack most of what is uploaded.
fn return_from_old_copies(replicas: &[usize]) {
    let store = TestStore::directory();
    let settings = store.settings_with(QUICK);
    let mut cluster = Cluster::start(1, &settings);
    for _ in replicas {
        cluster.add_node(&settings);
    }
    create_tiered_topic(&cluster[0], "tiered", 1, 1, &[]);
    cluster[0].create_topic("plain", 1, 1);
    for topic in TOPICS {
        cluster.start_reassignment(&[(topic, 0, replicas)]);
        cluster.wait_for_partitions(0, topic, "the reassignment", |it| it.replicas == replicas);
    }
    let write = |cluster: &Cluster, numbers: std::ops::Range<usize>| {
        let records = lines(numbers, LINE_BYTES);
        for topic in TOPICS {
            cluster.wait_until_in_sync(0, topic);
            cluster[0].produce(topic, &records);
        }
        back_up(&cluster[0]);
    };
    write(&cluster, 0..50);
    let copies = tempfile::tempdir().unwrap();
    for &id in replicas {
        cluster[id].kill();
        copy_dir(cluster[id].data_dir(), &copies.path().join(id.to_string()));
    }
    cluster.start_all();
    write(&cluster, 50..200);
    for &id in replicas {
        cluster[id].kill();
        let (copy, data_dir) = (copies.path().join(id.to_string()), cluster[id].data_dir());
        // With old metadata the node may exit once, which other tests cover.
        fs::remove_dir_all(copy.join("wal/__meta")).unwrap();
        for name in ["wal/__meta", "metadata-end"] {
            copy_dir(&data_dir.join(name), &copy.join(name));
        }
        fs::remove_dir_all(data_dir).unwrap();
        copy_dir(&copy, data_dir);
    }
    cluster.start_all();

    write(&cluster, 200..400);
    wait_until("local retention", || {
        (replicas.iter()).all(|&id| local_bytes(&cluster[id], "tiered") < 2 << 20)
    });
    for topic in TOPICS {
        assert_eq!(
            numbers(&cluster[0], topic),
            (0..400).collect::<Vec<_>>(),
            "{topic}"
        );
    }
}

#[test]
fn the_only_replica_returns_from_an_old_copy() {
    return_from_old_copies(&[1]);
}

#[test]
fn all_replicas_return_from_old_copies() {
    return_from_old_copies(&[1, 2]);
}

#[test]
fn a_single_node_that_has_lost_its_journal_continues_its_backup() {
    let store = TestStore::directory();
    let mut node = Node::start_with(&store.settings());
    create_tiered_topic(&node, "tiered", 1, 1, &[]);
    node.create_topic("plain", 1, 1);
    for topic in TOPICS {
        node.produce(topic, &lines(0..50, 10));
    }
    node.stop();
    let copies = tempfile::tempdir().unwrap();
    let (wal, checkpoint) = (
        node.data_dir().join("wal"),
        node.data_dir().join("log-checkpoint"),
    );
    for topic in TOPICS {
        copy_dir(&wal.join(topic), &copies.path().join(topic));
    }
    node.start();
    let checkpointed = fs::read(&checkpoint).unwrap();
    for topic in TOPICS {
        node.produce(topic, &lines(50..200, 10));
    }
    back_up(&node);
    node.kill();
    // The records since the start were only in the journal.
    fs::remove_dir_all(wal.join("__commit")).unwrap();
    fs::write(&checkpoint, checkpointed).unwrap();
    for topic in TOPICS {
        fs::remove_dir_all(wal.join(topic)).unwrap();
        copy_dir(&copies.path().join(topic), &wal.join(topic));
    }
    node.start();
    for topic in TOPICS {
        node.produce(topic, &lines(200..250, 10));
        assert_eq!(
            numbers(&node, topic),
            (0..250).collect::<Vec<_>>(),
            "{topic}"
        );
    }
    back_up(&node);
}

/// Sends a batch of an idempotent producer to the leader, and returns the error code.
fn send(cluster: &Cluster, topic: &str, producer: i64, sequence: i32) -> i16 {
    const UNKNOWN_TOPIC: i16 = 3;
    const NOT_LEADER: i16 = 6;
    /// The partition does not know the producer, and waits for its retry.
    const NOT_ENOUGH_REPLICAS: i16 = 19;
    let batch = BatchBuilder::new(Compression::None)
        .idempotent(
            ProducerId::new((1 << 40) + producer),
            ProducerEpoch::FIRST,
            sequence,
        )
        .record(
            1000,
            Some(b"key"),
            Some(format!("{producer}.{sequence}").as_bytes()),
        )
        .build();
    wait_for("a leader that answers", || {
        let leader = &cluster[cluster.partition_leader(0, topic, 0)];
        let leader = Some(leader).filter(|it| it.is_running())?;
        let code = produce(&mut RawConnection::open(leader), topic, &batch);
        Some(code).filter(|it| ![UNKNOWN_TOPIC, NOT_LEADER, NOT_ENOUGH_REPLICAS].contains(it))
    })
}

#[test]
fn the_producers_of_a_deleted_topic_go_on_after_its_restore() {
    let store = TestStore::directory();
    let mut cluster = Cluster::start(3, &store.settings_with(&[("log.retention.ms", "-1")]));
    cluster[0].create_topic("t", 1, 3);
    let send_all = |sequence| (0..3).all(|producer| send(&cluster, "t", producer, sequence) == 0);
    assert!(send_all(0));
    wait_until("the commit", || {
        cluster[0].consume_all("t").lines().count() == 3
    });
    back_up(&cluster[0]);
    assert!(send_all(1));
    run(&cluster[0], "topic delete t");
    as_operator(&cluster[0], "backup restore t", "").expect_success();
    cluster.wait_until_in_sync(0, "t");
    assert_eq!(send(&cluster, "t", 0, 2), 0, "at the first leader");

    let first = cluster.partition_leader(0, "t", 0);
    cluster.restart(first);
    cluster.wait_until_in_sync(0, "t");
    assert_ne!(cluster.partition_leader(0, "t", 0), first);
    assert_eq!(send(&cluster, "t", 1, 2), 0, "after a failover");

    (0..3).for_each(|id| cluster[id].kill());
    cluster.start_all();
    cluster.wait_until_in_sync(0, "t");
    assert_eq!(send(&cluster, "t", 2, 2), 0, "after a crash");
    assert_eq!(send(&cluster, "t", 2, 4), 45, "its sequence counts again");
}
