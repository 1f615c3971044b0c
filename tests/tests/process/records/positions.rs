//! `chronik consume` skips no record when the offset that it has reached loses its meaning.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};

use chronik_tests::command::chronik_binary;
use chronik_tests::{Cluster, NO_REBALANCE_DELAY, Node, send_signal, wait_until};

use super::{expect, run};

const FEW_PARTITIONS: (&str, &str) = ("offsets.topic.num.partitions", "1");

fn done(node: &Node, command: &str) -> String {
    run(node, command, "").expect_success()
}

#[test]
fn a_group_continues_at_the_first_record_after_its_offset_was_deleted() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY, FEW_PARTITIONS]);
    node.produce("t", "a\nb\nc\nd\n");
    assert_eq!(done(&node, "consume t -G g --from-beginning -n 1"), "a\n");
    done(&node, "topic delete-records t --before-offset 2");
    let note = "no longer has offset 1; continuing at offset 2";
    assert_eq!(
        expect(run(&node, "consume t -G g -e", ""), 0, &[note]),
        "c\nd\n"
    );
    assert_eq!(done(&node, "consume t -G g -e"), "");
}

/// Starts a consumer, and stops its process after it has printed the records `a` and `b`.
fn paused_consumer(node: &Node, options: &[&str]) -> (Child, BufReader<ChildStdout>) {
    node.produce("t", "a\nb\n");
    let mut process = Command::new(chronik_binary())
        .args(["consume", "t", "--from-beginning", "--timeout", "20s"])
        .args(["--bootstrap", &node.bootstrap()])
        .args(options)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let mut stdout = BufReader::new(process.stdout.take().expect("stdout was piped"));
    let first = stdout.by_ref().lines().take(2).map(Result::unwrap);
    assert_eq!(Vec::from_iter(first), ["a", "b"]);
    send_signal(process.id(), "STOP");
    (process, stdout)
}

#[test]
fn a_topic_that_is_created_again_is_read_from_its_beginning() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY, FEW_PARTITIONS]);
    for options in [&["-n", "5"][..], &["-n", "5", "-G", "g"]] {
        let (process, stdout) = paused_consumer(&node, options);
        done(&node, "topic delete t");
        node.produce("t", "x\ny\nz\n");
        send_signal(process.id(), "CONT");
        assert_eq!(std::io::read_to_string(stdout).unwrap(), "x\ny\nz\n");
        let output = process.wait_with_output().expect("it is our child");
        assert!(output.status.success(), "{output:?}");
        done(&node, "topic delete t");
    }

    let (process, _stdout) = paused_consumer(&node, &[]);
    done(&node, "topic delete t");
    node.create_topic("t", 2, 1);
    send_signal(process.id(), "CONT");
    let output = process.wait_with_output().expect("it is our child");
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(
        message.contains("another number of partitions"),
        "{message}"
    );
}

#[test]
fn a_group_reads_the_records_that_have_replaced_truncated_ones() {
    let mut cluster = Cluster::start(3, &[NO_REBALANCE_DELAY, FEW_PARTITIONS]);
    done(&cluster[0], "topic create t -r 2 -c min.insync.replicas=1");
    let replicas = cluster.wait_until_in_sync(0, "t").remove(0).replicas;
    let (first, second) = (replicas[0], replicas[1]);
    let third = 3 - first - second;
    cluster[third].produce("t", "kept\n");
    assert_eq!(
        done(&cluster[third], "consume t -G g --from-beginning -e"),
        "kept\n"
    );
    cluster[second].stop();
    cluster[third].produce("t", "lost\nlost\n");
    assert_eq!(done(&cluster[third], "consume t -G g -e"), "lost\nlost\n");
    cluster[first].kill();
    cluster[second].start();
    cluster.wait_for_partitions(third, "t", "the loss of the leader", |it| {
        it.leader.is_none()
    });
    wait_until("the election", || {
        cluster.administer(&["elect", "--unclean", "t:0"]).code == 0
    });
    // The group's offset is the end of the new log, too.
    cluster[third].produce("t", "x\ny\n");
    assert_eq!(done(&cluster[third], "consume t -G g -e"), "x\ny\n");
}
