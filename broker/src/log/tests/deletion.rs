//! Deletion of logs that are in use, and on a full disk.

use std::sync::mpsc;

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::sim::Operation;

use super::*;

#[test]
fn a_log_deleted_during_a_checkpoint_is_left_out_of_it() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, idempotent_batch(0));
    let capture = log
        .capture_checkpoint(None)
        .expect("something to write down");
    node.manager
        .delete(&id(1, 0), RemovalReason::TopicDeleted)
        .expect("deleted");
    let next = node
        .manager
        .open_or_create("topic", id(2, 0), Arc::new(small_segments()))
        .expect("made in the same directory");
    append_flushed(&node, &next, batch(&["new"]));
    let before = node.disk.list(folder()).expect("listed");
    assert!(
        log.store_capture(capture, true)
            .expect("no failure")
            .is_none(),
        "nothing is written down"
    );
    assert_eq!(
        node.disk.list(folder()).expect("listed"),
        before,
        "nor into another log's directory"
    );
    log.truncate_to(offset(0), TruncationReason::Recopy)
        .expect("nothing to cut");
    assert_eq!(values(&next), ["new"]);
}

fn write_until_closed(node: &Node, log: &Log, written: &mpsc::Sender<()>) {
    for sequence in 0.. {
        match append(log, idempotent_batch(sequence), 0) {
            Ok(_) => node.wal.sync_all().expect("the WAL runs"),
            Err(error) => return assert_eq!(error, AppendError::Closed),
        }
        // The receiver waits only for the first.
        let _ = written.send(());
    }
}

#[test]
fn logs_are_deleted_while_they_are_written_and_maintained() {
    let node = Node::start(SimDisk::new());
    std::thread::scope(|scope| {
        for partition in 0..3 {
            let node = &node;
            scope.spawn(move || {
                for topic in 1..=40 {
                    let id = id(topic, partition);
                    let log = node
                        .manager
                        .open_or_create("topic", id, Arc::new(small_segments()))
                        .expect("made");
                    let (written, reached) = mpsc::channel();
                    let writer = scope.spawn(move || write_until_closed(node, &log, &written));
                    reached.recv().expect("the writer writes");
                    node.manager
                        .delete(&id, RemovalReason::TopicDeleted)
                        .expect("deleted");
                    writer.join().expect("refused in the end");
                }
            });
        }
        for _ in 0..40 {
            node.clock.advance(5_000);
            node.manager.maintain().expect("maintained");
        }
    });
    node.manager.close().expect("closed");
    assert!(Node::start(node.disk.crash(1)).manager.logs().is_empty());
}

/// Creates a log with one record.
fn create(node: &Node, id: TopicPartition) {
    let log = node
        .manager
        .open_or_create("topic", id, Arc::new(small_segments()))
        .expect("made");
    append_flushed(node, &log, batch(&["value"]));
}

#[test]
fn the_bytes_of_a_deleted_log_are_known_until_its_files_are_gone() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        file_delete_delay_ms: 60_000,
        ..small_segments()
    });
    append_flushed(&node, &log, batch(&["value"]));
    let size = log.size_bytes();
    assert_ne!(size, 0);
    assert_eq!(node.manager.deleted_log_bytes(), 0);
    node.manager
        .delete(&id(1, 0), RemovalReason::TopicDeleted)
        .expect("deleted");
    for expected in [size, 0] {
        node.clock.advance(40_000);
        node.maintain();
        assert_eq!(node.manager.deleted_log_bytes(), expected);
    }
}

#[test]
fn the_folder_of_a_topic_is_deleted_with_its_last_partition() {
    let node = Node::start(SimDisk::new());
    let has_folder_after_deletion = |id| {
        node.manager
            .delete(&id, RemovalReason::TopicDeleted)
            .expect("deleted");
        node.clock.advance(10);
        node.manager.maintain().expect("maintained");
        node.disk
            .exists(Path::new("data/wal/topic"))
            .expect("looked")
    };
    create(&node, id(1, 0));
    create(&node, id(1, 1));
    assert!(has_folder_after_deletion(id(1, 0)));
    assert!(!has_folder_after_deletion(id(1, 1)));

    create(&node, id(2, 0));
    node.manager
        .delete(&id(2, 0), RemovalReason::TopicDeleted)
        .expect("deleted");
    create(&node, id(3, 0));
    node.clock.advance(10);
    node.manager.maintain().expect("maintained");
    let node = node.crash(1);
    let log = node.manager.get(&id(3, 0)).expect("there");
    assert_eq!(values(&log), ["value"], "a new topic has the same name");
}

#[test]
fn deletions_wait_for_a_free_file_descriptor() {
    const EMFILE: i32 = 24;
    let node = Node::start(SimDisk::new());
    for partition in 0..3 {
        create(&node, id(1, partition));
        node.manager
            .delete(&id(1, partition), RemovalReason::TopicDeleted)
            .expect("deleted");
    }
    node.clock.advance(10);
    // Each deletion lists its directory twice.
    node.disk.fail(Operation::List, ".deleted", 3, EMFILE);
    let count_left = || {
        node.manager.maintain().expect("it is no failure");
        let left = node.disk.list(Path::new("data/wal/topic"));
        left.map_or(0, |left| left.len())
    };
    assert_eq!(count_left(), 2);
    assert_eq!(count_left(), 0);
}

#[test]
fn on_a_full_disk_a_deleted_log_frees_its_space_at_once_for_the_others() {
    let disk = SimDisk::new();
    let options = WalOptions {
        reserve_bytes: 50_000,
        ..wal_options()
    };
    let node = Node::start_with(disk, false, options).expect("starts");
    let config = Arc::new(LogConfig {
        segment_bytes: 20_000,
        ..LogConfig::default()
    });
    let large = node
        .manager
        .open_or_create("large", id(1, 0), Arc::clone(&config))
        .expect("made");
    let small = node
        .manager
        .open_or_create("small", id(2, 0), Arc::clone(&config))
        .expect("made");
    append_flushed(&node, &small, batch(&["before"]));
    node.disk.set_capacity(Some(node.disk.used() + 500_000));

    let value = "x".repeat(5_000);
    while append(&large, batch(&[&value]), 0).is_ok() {
        node.wal.sync_all().expect("a full disk is not the end");
    }
    let fresh = node
        .manager
        .open_or_create("fresh", id(3, 0), config)
        .expect("made, though its file finds no room");
    for log in [&small, &fresh] {
        assert_eq!(
            append(log, batch(&["refused"]), 0).err(),
            Some(AppendError::DiskFull)
        );
    }
    node.manager.maintain().expect("a full disk is not the end");
    assert!(node.wal.is_full());

    node.manager
        .delete(&id(1, 0), RemovalReason::TopicDeleted)
        .expect("deleted");
    node.manager.maintain().expect("maintained");
    assert!(
        !node.wal.is_full(),
        "though file.delete.delay.ms has not passed"
    );
    append_flushed(&node, &small, batch(&["after"]));
    append_flushed(&node, &fresh, batch(&["first"]));
    let node = node.crash(1);
    assert_eq!(
        values(&node.manager.get(&id(2, 0)).expect("there")),
        ["before", "after"]
    );
    assert_eq!(
        values(&node.manager.get(&id(3, 0)).expect("there")),
        ["first"]
    );
}
