//! The harness of the process tests: real `chronik` processes, real Kafka clients, real faults.
//!
//! A test starts a [`Node`] or a [`Cluster`], runs commands against it, and checks their output:
//!
//! ```text
//! let mut node = chronik_tests::Node::start_default();
//! node.produce("t", "a\nb\n");
//! node.kill();
//! node.start();
//! assert_eq!(node.consume_all("t"), "a\nb\n");
//! ```
//!
//! Everything that a test starts ends when it is dropped. Beyond commands there are:
//!
//! - [`clients`]: producers, consumers and administration with librdkafka;
//! - [`console`]: requests to the web console;
//! - [`java`]: programs with Apache Kafka's own clients;
//! - [`write_load`]: writers that run while a test causes faults, and a check that no acknowledged
//!   record is lost, duplicated or reordered;
//! - [`raw_connection`]: Kafka requests that no client would send;
//! - [`network`], [`small_disk`], [`link_proxy`]: network partitions, full disks, recorded links;
//! - [`name_server`]: DNS that is slow;
//! - [`object_store`]: a directory or an S3 server for backups and tiered topics;
//! - [`release`]: the binaries of earlier releases;
//! - [`secured`]: nodes with TLS, SCRAM and ACLs;
//! - [`memory_cgroup`]: a memory limit;
//! - [`metrics_reference`]: a check that metrics are documented;
//! - [`volume`]: real file systems on a device that is slow, hangs or loses power;
//! - [`wait_for`] and [`wait_until`]: waiting for a condition. Tests never sleep.

pub mod certificates;
pub mod clients;
pub mod cluster;
pub mod command;
pub mod console;
pub mod exposition;
pub mod fake_clock;
pub mod java;
pub mod link_proxy;
pub mod memory_cgroup;
pub mod metrics_reference;
pub mod name_server;
pub mod network;
pub mod node;
pub mod object_store;
pub mod raw_connection;
pub mod registry;
pub mod release;
pub mod secured;
pub mod seeded_rng;
pub mod small_disk;
pub mod volume;
pub mod wait;
pub mod write_load;

pub use chronik_test_support::skip;
pub use cluster::Cluster;
pub use command::{
    CommandOutput, run_chronik, run_chronik_with_env, run_chronik_with_input, send_signal,
};
pub use node::{Node, NodeBuilder};
pub use release::Release;
pub use seeded_rng::SeededRng;
pub use wait::{WAIT_TIMEOUT, wait_for, wait_until};

/// Broker setting with which a consumer group assigns partitions as soon as its first member joins.
pub const NO_REBALANCE_DELAY: (&str, &str) = ("group.initial.rebalance.delay.ms", "0");

/// Reads a number from the environment, for tests that can be made longer (`CHRONIK_KILL_ROUNDS`)
/// or repeated (`CHRONIK_SEED`).
pub fn env_number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| {
        text.parse()
            .unwrap_or_else(|why| panic!("{variable}={text}: {why}"))
    })
}
