//! Client commands when a broker accepts connections and never responds, or when a partition has no
//! leader.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use chronik_tests::command::chronik_binary;
use chronik_tests::{Cluster, run_chronik, run_chronik_with_input, wait_until};

/// Accepts connections and never reads from them.
struct SilentListener(TcpListener);

impl SilentListener {
    fn bind() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").expect("there is a free port"))
    }

    fn address(&self) -> String {
        let address = self.0.local_addr().expect("the listener is bound");
        address.to_string()
    }
}

#[test]
fn a_command_tries_the_next_address_if_the_first_one_does_not_respond() {
    let (silent, cluster) = (SilentListener::bind(), Cluster::start(1, &[]));
    let both = format!("{},{}", silent.address(), cluster.bootstrap());
    let created = run_chronik(&["topic", "create", "t", "--bootstrap", &both]);
    assert_eq!(created.code, 0, "{created:?}");
    assert!(
        created
            .stderr
            .contains(&format!("{} has not answered", silent.address())),
        "{created:?}"
    );
    let failed = run_chronik(&["topic", "list", "--bootstrap", &silent.address()]);
    assert_eq!(failed.code, 1, "{failed:?}");
    assert!(
        failed.stderr.contains(&silent.address()) && failed.stderr.contains("in time"),
        "{failed:?}"
    );
}

/// The suspended node is the first bootstrap address, and leads a third of the partitions when the
/// commands begin.
#[test]
fn producers_and_consumers_use_the_next_leader_when_one_is_suspended() {
    let cluster = Cluster::start(3, &[]);
    cluster[0].create_topic("t", 3, 3);
    cluster.wait_until_in_sync(0, "t");
    cluster[0].signal("STOP");
    let values: BTreeSet<String> = (0..300).map(|number| format!("value-{number}")).collect();
    let lines: Vec<String> = values
        .iter()
        .map(|value| format!("key of {value}:{value}\n"))
        .collect();
    let bootstrap = ["--bootstrap", &cluster.bootstrap()];
    let produce = ["produce", "t", "--key-separator", ":"];
    let produced = run_chronik_with_input(&[&produce[..], &bootstrap].concat(), &lines.concat());
    assert_eq!(produced.code, 0, "{produced:?}");
    assert!(produced.stderr.contains("has not answered"), "{produced:?}");
    let consume = ["consume", "t", "--from-beginning", "--exit-at-end"];
    let consumed = run_chronik(&[&consume[..], &bootstrap].concat()).expect_success();
    assert_eq!(consumed.lines().count(), values.len(), "each record once");
    let consumed: BTreeSet<String> = consumed.lines().map(ToOwned::to_owned).collect();
    assert_eq!(consumed, values);
    cluster[0].signal("CONT");
}

/// The suspended node leads the partition, and is the only one that the consumer has talked to.
#[test]
fn a_running_consumer_uses_the_next_address_when_its_broker_is_suspended() {
    let cluster = Cluster::start(3, &[]);
    cluster[0].create_topic("t", 1, 3);
    cluster.wait_until_in_sync(0, "t");
    let first = cluster.partition_leader(0, "t", 0);
    let next = (first + 1) % cluster.node_count();
    cluster[first].produce("t", "before\n");
    let bootstrap = [first, next].map(|id| cluster[id].bootstrap()).join(",");
    let mut consumer = Command::new(chronik_binary())
        .args(["consume", "t", "--from-beginning", "--max-messages", "2"])
        .args(["--timeout-ms", "60000", "--bootstrap", &bootstrap])
        .stdout(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let mut stdout = BufReader::new(consumer.stdout.take().expect("stdout was piped"));
    let mut output = String::new();
    stdout.read_line(&mut output).expect("the output is text");
    cluster[first].signal("STOP");
    cluster.wait_for_partitions(next, "t", "another leader", |it| {
        it.is_led_by_other_than(first)
    });
    cluster[next].produce("t", "after\n");
    stdout
        .read_to_string(&mut output)
        .expect("the output is text");
    let status = consumer.wait().expect("the consumer is our child");
    cluster[first].signal("CONT");
    assert_eq!(output, "before\nafter\n");
    assert!(status.success(), "{status}");
}

#[test]
fn a_consumer_names_a_partition_without_a_leader_and_ends() {
    let mut cluster = Cluster::start(3, &[]);
    cluster[0].create_topic("t", 3, 1);
    cluster[2].kill();
    wait_until("a partition without a leader", || {
        let partitions = cluster.describe_topic(0, "t").unwrap_or_default();
        partitions.iter().any(|it| it.leader.is_none())
    });
    let consumed = cluster[0].run(&["consume", "t", "--from-beginning", "--exit-at-end"]);
    assert_eq!(consumed.code, 1, "{consumed:?}");
    assert!(
        consumed.stderr.lines().count() == 2 && consumed.stderr.contains("still trying"),
        "there is a notice while it tries, and an error at the end: {consumed:?}"
    );
    assert!(
        consumed.stderr.contains("has no leader now"),
        "{consumed:?}"
    );
}
