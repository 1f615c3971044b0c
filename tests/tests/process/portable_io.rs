//! A node that uses its disk as it does on macOS: without `syncfs`, `sendfile`, direct I/O and reads
//! that don't wait.

use std::fmt::Write as _;

use chronik_tests::write_load::{WriteLoad, WriteLoadOptions};
use chronik_tests::{NO_REBALANCE_DELAY, Node, NodeBuilder};

/// Records that must be acknowledged between two kills.
const ACKS_BETWEEN_KILLS: u64 = 500;

fn builder(value: &str) -> NodeBuilder {
    let variable = format!("CHRONIK_PORTABLE_IO={value}");
    NodeBuilder::default().command_prefix(&["env", &variable])
}

fn start_portable(settings: &[(&str, &str)]) -> Node {
    let node = builder("true").set_all(settings).start();
    assert_eq!(node.log_lines_containing("using portable I/O").len(), 1);
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_kills() {
    let mut node = start_portable(&[NO_REBALANCE_DELAY]);
    let options = WriteLoadOptions {
        replication_factor: 1,
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&node, options).await;
    for _ in 0..3 {
        load.wait_for_acks(ACKS_BETWEEN_KILLS).await;
        node.kill();
        node.start();
    }
    load.wait_for_acks(ACKS_BETWEEN_KILLS).await;
    let without_offset = load.stop_and_verify(&node).await;
    assert_eq!(without_offset, 0);
}

/// On Linux, fetches of this size are sent with `sendfile`.
#[test]
fn large_fetches_return_every_record_from_open_and_closed_segments() {
    let mut node = start_portable(&[("log.segment.bytes", "2097152")]);
    let mut lines = String::new();
    for number in 0..600 {
        writeln!(lines, "{}", format!("{number:010}").repeat(1000)).unwrap();
    }
    node.create_topic("large", 1, 1);
    node.produce("large", &lines);
    assert!(node.consume_all("large") == lines, "before the kill");
    node.kill();
    node.start();
    assert!(node.consume_all("large") == lines, "after the kill");
    node.stop();
    node.start();
    assert!(node.consume_all("large") == lines, "after a clean restart");
}

#[test]
fn a_value_other_than_true_or_false_is_refused() {
    let refusal = builder("yes").build().refusal();
    assert!(
        refusal.contains("CHRONIK_PORTABLE_IO must be true or false"),
        "{refusal}"
    );
}
