//! Files are damaged by hand. No record is lost silently, and nothing is deleted that may be the
//! only copy.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use chronik_tests::command::ANY_PORTS;
use chronik_tests::{Node, run_chronik};

const FIRST_SEGMENT: &str = "00000000000000000000.log";

/// A node that was stopped with SIGTERM. Topic `t` has the records `a` and `b`, each in a batch of
/// its own.
fn stopped_node_with_two_batches() -> Node {
    let mut node = Node::start_default();
    node.run(&["topic", "create", "t"]).expect_success();
    node.produce("t", "a\n");
    node.produce("t", "b\n");
    node.stop();
    node
}

fn partition_dir(node: &Node) -> PathBuf {
    node.data_dir().join("wal/t/0")
}

/// Removes this many bytes from the end of a file.
fn truncate(path: &Path, bytes: u64) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() - bytes)
        .unwrap();
}

#[test]
fn a_damaged_metadata_log_is_refused_and_no_record_is_deleted() {
    let mut node = stopped_node_with_two_batches();
    let metadata_log = node.data_dir().join("wal/__meta").join(FIRST_SEGMENT);
    let intact = fs::read(&metadata_log).unwrap();
    fs::write(&metadata_log, [0xa5; 3000]).unwrap();
    let data_dir = node.data_dir().to_str().unwrap().to_owned();
    // The second start must not treat what the first one left as valid.
    for _ in 0..2 {
        let start = ["start", "--data-dir", &data_dir];
        let refused = run_chronik(&[&start[..], &ANY_PORTS].concat());
        assert_eq!(refused.code, 2, "{refused:?}");
        let errors: Vec<&str> = refused
            .stderr
            .lines()
            .filter(|line| line.starts_with("chronik: "))
            .collect();
        assert!(
            errors.len() == 1 && errors[0].contains(FIRST_SEGMENT) && errors[0].contains("backup"),
            "one error names the file and what to do: {refused:?}"
        );
        assert!(partition_dir(&node).join(FIRST_SEGMENT).exists());
    }
    fs::write(&metadata_log, intact).unwrap();
    node.start();
    assert_eq!(node.consume_all("t"), "a\nb\n");
}

#[test]
fn a_partition_folder_without_its_identity_is_recognized_by_the_checkpoint() {
    let mut node = stopped_node_with_two_batches();
    fs::remove_file(partition_dir(&node).join("partition.json")).unwrap();
    node.start();
    assert_eq!(node.consume_all("t"), "a\nb\n");
}

#[test]
fn a_partition_folder_that_nothing_identifies_is_moved_aside_with_its_records() {
    let mut node = stopped_node_with_two_batches();
    let records = fs::read(partition_dir(&node).join(FIRST_SEGMENT)).unwrap();
    fs::remove_file(partition_dir(&node).join("partition.json")).unwrap();
    for file in ["log-checkpoint", "log-checkpoint.copy"] {
        fs::remove_file(node.data_dir().join(file)).unwrap();
    }
    node.start();
    let moved = node.data_dir().join("stray/t/0.unknown");
    assert_eq!(fs::read(moved.join(FIRST_SEGMENT)).unwrap(), records);
}

#[test]
fn a_segment_that_was_truncated_keeps_its_offsets() {
    let mut node = stopped_node_with_two_batches();
    truncate(&partition_dir(&node).join(FIRST_SEGMENT), 10);
    node.start();
    node.produce("t", "c\n");
    let consume = ["consume", "t", "--exit-at-end"];
    let consumed = node.run(&[&consume[..], &["--from-beginning"]].concat());
    assert_eq!(
        (consumed.code, &*consumed.stdout),
        (1, "a\n"),
        "{consumed:?}"
    );
    let after = node.run(&[&consume[..], &["--partition", "0", "--offset", "2"]].concat());
    assert_eq!(after.expect_success(), "c\n");
}

#[test]
fn a_damaged_last_round_of_the_journal_is_reported_and_keeps_its_offsets() {
    const LAST: &str = "the last record";
    let mut node = stopped_node_with_two_batches();
    node.start();
    let segment = partition_dir(&node).join(FIRST_SEGMENT);
    let checkpoint = node.data_dir().join("log-checkpoint");
    let before = [&segment, &checkpoint].map(|path| fs::read(path).unwrap());
    node.produce("t", LAST);
    node.kill();
    // As after a power failure.
    fs::write(&segment, &before[0]).unwrap();
    // Then the missing batch is a hole instead.
    let is_in_checkpoint = fs::read(&checkpoint).unwrap() != before[1];
    for file in fs::read_dir(node.data_dir().join("wal/__commit")).unwrap() {
        let path = file.unwrap().path();
        if path.extension() != Some("journal".as_ref()) {
            continue;
        }
        let bytes = fs::read(&path).unwrap();
        if let Some(at) = (bytes.windows(LAST.len())).position(|it| it == LAST.as_bytes()) {
            let file = OpenOptions::new().write(true).open(path).unwrap();
            file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
        }
    }
    node.start();
    node.produce("t", "c\n");
    let consume = [
        "consume",
        "t",
        "--exit-at-end",
        "--partition=0",
        "--offset=3",
    ];
    assert_eq!(node.run(&consume).expect_success(), "c\n");
    if !is_in_checkpoint {
        let reports = node.log_lines_containing("its offsets are skipped");
        assert_eq!(reports.len(), 1);
        assert_eq!(node.consume_all("t"), "a\nb\nc\n");
    }
}

#[test]
fn a_consumer_gets_an_error_if_a_segment_is_truncated_while_the_node_runs() {
    let mut node = stopped_node_with_two_batches();
    node.start();
    truncate(&partition_dir(&node).join(FIRST_SEGMENT), 10);
    let consumed = node.run(&["consume", "t", "--from-beginning", "--exit-at-end"]);
    assert_eq!(
        (consumed.code, consumed.stdout.as_str()),
        (1, "a\n"),
        "{consumed:?}"
    );
    assert!(consumed.stderr.contains("t-0"), "{consumed:?}");
}

#[test]
fn a_member_of_a_group_prints_and_commits_the_records_before_a_damaged_batch() {
    let mut node = stopped_node_with_two_batches();
    node.start();
    let path = partition_dir(&node).join(FIRST_SEGMENT);
    let segment = fs::read(&path).unwrap();
    let last = segment.len() - 1;
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(&[segment[last] ^ 1], last as u64)
        .unwrap();
    let consume = ["consume", "t", "--group", "g", "--from-beginning"];
    // The second run begins after `a`, because the first one has committed that.
    for expected in ["a\n", ""] {
        let consumed = node.run(&consume);
        assert_eq!(
            (consumed.code, consumed.stdout.as_str()),
            (1, expected),
            "{consumed:?}"
        );
        assert!(
            consumed.stderr.contains("t-0") && consumed.stderr.contains("offset 1"),
            "{consumed:?}"
        );
    }
}
