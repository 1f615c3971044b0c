//! `kill -9` of a single node under load: no acknowledged record is lost, duplicated or reordered.

use chronik_tests::write_load::{WriteLoad, WriteLoadOptions};
use chronik_tests::{NO_REBALANCE_DELAY, Node, env_number};

/// Records that must be acknowledged between two kills.
const ACKS_BETWEEN_KILLS: u64 = 500;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_kills_once_and_in_order() {
    let mut node = Node::start_with(&[NO_REBALANCE_DELAY]);
    let options = WriteLoadOptions {
        replication_factor: 1,
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&node, options).await;
    for _ in 0..env_number("CHRONIK_KILL_ROUNDS", 5) {
        load.wait_for_acks(ACKS_BETWEEN_KILLS).await;
        node.kill();
        node.start();
    }
    load.wait_for_acks(ACKS_BETWEEN_KILLS).await;
    let without_offset = load.stop_and_verify(&node).await;
    assert_eq!(
        without_offset, 0,
        "a retried write is acknowledged with the offset of the first attempt"
    );
}
