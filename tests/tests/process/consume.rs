//! `chronik consume --group`: however the command ends, it commits exactly the records that it has
//! written to its output.

use std::fs::File;
use std::io::{BufRead, BufReader, Lines, Read};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use chronik_tests::command::chronik_binary;
use chronik_tests::{NO_REBALANCE_DELAY, Node, send_signal, wait_for, wait_until};
use serde_json::Value;

/// How long the command may take to end after a signal, also if the group does not respond.
const MAX_EXIT_TIME: Duration = Duration::from_secs(10);
/// The capacity of a pipe on Linux.
const PIPE_BYTES: usize = 64 << 10;
/// How much the tests read from a pipe at once.
const READ_BYTES: usize = 8 << 10;

/// Numbered lines of equal length, to be produced as records.
fn numbered_lines(count: usize) -> String {
    (0..count).fold(String::new(), |text, n| text + &format!("value {n:06}\n"))
}

/// `chronik consume t --group g --from-beginning` with further options.
fn consume_command(node: &Node, options: &[&str]) -> Command {
    let mut command = Command::new(chronik_binary());
    command
        .args(["consume", "t", "--group", "g", "--from-beginning"])
        .args(["--bootstrap", &node.bootstrap()])
        .args(options);
    command
}

/// Starts the command with its output in a pipe.
fn start_consumer(node: &Node) -> (Child, ChildStdout) {
    let mut process = consume_command(node, &[])
        .stdout(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let stdout = process.stdout.take().expect("stdout was piped");
    (process, stdout)
}

fn assert_next_lines(lines: &mut Lines<BufReader<ChildStdout>>, count: usize) {
    let read = lines.take(count).map_while(Result::ok).count();
    assert_eq!(read, count, "the consumer ended early");
}

/// Waits for the end of the command. Returns its exit code and how long it took.
fn wait_for_exit(mut process: Child) -> (Option<i32>, Duration) {
    let started = Instant::now();
    let status = wait_for("the consumer's end", || {
        process.try_wait().expect("the consumer is our child")
    });
    (status.code(), started.elapsed())
}

fn assert_exits_soon(process: Child, code: i32) {
    let (actual, time) = wait_for_exit(process);
    assert_eq!(actual, Some(code));
    assert!(time < MAX_EXIT_TIME, "it took {time:?}");
}

/// The group as `chronik group describe` shows it; `None` before it exists.
fn describe_group(node: &Node) -> Option<Value> {
    node.run(&["group", "describe", "g", "--output", "json"])
        .json_if_success()
}

fn member_count(group: &Value) -> usize {
    group["members"].as_array().map_or(0, Vec::len)
}

/// The group's committed offset; 0 if it has committed none. Asserts that all members have left.
fn committed_offset(node: &Node) -> usize {
    let group = describe_group(node).expect("the group exists");
    assert_eq!(member_count(&group), 0, "a member did not leave: {group}");
    let offset = group["offsets"][0]["offset"].as_u64().unwrap_or(0);
    usize::try_from(offset).expect("a small number")
}

/// Consumes the records that the group has not committed.
fn consume_rest(node: &Node) -> String {
    let output = consume_command(node, &["--exit-at-end"]).output();
    let output = output.expect("chronik can be started");
    String::from_utf8(output.stdout).expect("the output is text")
}

#[test]
fn records_that_do_not_fit_on_a_full_disk_are_not_committed() {
    const FULL_DEVICE: &str = "/dev/full";
    if !Path::new(FULL_DEVICE).exists() {
        return chronik_tests::skip("there is no /dev/full");
    }
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    node.produce("t", &numbered_lines(1000));
    for options in [
        &[][..],
        &["--format", "%o %v"],
        &["--output", "json"],
        &["--max-messages", "5"],
    ] {
        let full = File::options()
            .write(true)
            .open(FULL_DEVICE)
            .expect("it can be opened");
        let output = consume_command(&node, options).stdout(full).output();
        let output = output.expect("chronik can be started");
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{options:?}: {message}");
        assert!(message.contains("No space left"), "{options:?}: {message}");
        assert_eq!(committed_offset(&node), 0, "{options:?}");
    }
    assert_eq!(consume_rest(&node), numbered_lines(1000));
}

/// The output is a file with a size limit, which takes only a part of the last record.
#[test]
fn a_record_that_was_written_in_part_is_not_committed_and_those_before_it_are() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    let all = numbered_lines(100_000);
    node.produce("t", &all);
    let temp_dir = tempfile::tempdir().expect("a temporary directory can be created");
    let path = temp_dir.path().join("output");
    let mut committed = 0;
    for options in [&[][..], &["--format", "%o\t%v"], &["--output", "json"]] {
        let command = consume_command(&node, options);
        let status = Command::new("sh")
            .args(["-c", "trap '' XFSZ; ulimit -f 300; exec \"$0\" \"$@\""])
            .arg(command.get_program())
            .args(command.get_args())
            .stdout(File::create(&path).expect("a file can be created"))
            .status();
        let status = status.expect("sh is installed");
        assert_eq!(status.code(), Some(1), "{options:?}");
        let written = std::fs::read_to_string(&path).expect("the output is text");
        let whole_lines = written.matches('\n').count();
        assert!(
            whole_lines > 0 && !written.ends_with('\n'),
            "{options:?}: {whole_lines} lines"
        );
        committed += whole_lines;
        assert_eq!(committed_offset(&node), committed, "{options:?}");
    }
    assert!(consume_rest(&node) == all[committed * all.len() / 100_000..]);
}

/// As with `chronik consume … | head -1`.
#[test]
fn a_closed_pipe_ends_it_without_an_error_and_commits_what_the_pipe_took() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    let all = numbered_lines(100_000);
    let line_bytes = all.len() / 100_000;
    node.produce("t", &all);
    let (process, stdout) = start_consumer(&node);
    let mut first = String::new();
    BufReader::with_capacity(READ_BYTES, stdout)
        .read_line(&mut first)
        .expect("the output is text");
    assert_eq!(first, all[..line_bytes]);
    assert_eq!(wait_for_exit(process).0, Some(0));
    let committed = committed_offset(&node);
    assert!(
        committed > 0 && committed * line_bytes <= PIPE_BYTES + READ_BYTES,
        "{committed} records are committed"
    );
    assert!(consume_rest(&node) == all[committed * line_bytes..]);
}

#[test]
fn each_signal_to_stop_commits_what_was_written_and_leaves_the_group() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    let mut written = 0;
    for signal in ["TERM", "INT"] {
        node.produce("t", &numbered_lines(100));
        let (process, stdout) = start_consumer(&node);
        let mut lines = BufReader::new(stdout).lines();
        assert_next_lines(&mut lines, 100);
        send_signal(process.id(), signal);
        assert_eq!(wait_for_exit(process).0, Some(0), "SIG{signal}");
        written += 100;
        assert_eq!(committed_offset(&node), written, "SIG{signal}");
    }
}

#[test]
fn ctrl_c_ends_it_within_seconds_while_its_output_is_not_read() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    let all = numbered_lines(100_000);
    let line_bytes = all.len() / 100_000;
    node.produce("t", &all);
    let (process, mut stdout) = start_consumer(&node);
    let mut output = vec![0; READ_BYTES];
    stdout.read_exact(&mut output).expect("records arrive");
    send_signal(process.id(), "INT");
    assert_exits_soon(process, 0);
    stdout
        .read_to_end(&mut output)
        .expect("the rest can be read");
    let (committed, written) = (committed_offset(&node) * line_bytes, output.len());
    // The last write may have been interrupted: the pipe took it, and it is not committed.
    assert!(
        committed <= written && written - committed < PIPE_BYTES + line_bytes,
        "{committed} of {written} bytes are committed"
    );
    assert!(consume_rest(&node) == all[committed..]);
}

#[test]
fn ctrl_c_ends_it_within_seconds_while_it_waits_for_other_members() {
    let node = Node::start_with(&[("group.initial.rebalance.delay.ms", "60000")]);
    node.produce("t", "a\n");
    let process = consume_command(&node, &[])
        .spawn()
        .expect("chronik can be started");
    wait_until("a member that waits for others", || {
        describe_group(&node).is_some_and(|group| member_count(&group) == 1)
    });
    send_signal(process.id(), "INT");
    assert_exits_soon(process, 0);
    let group = describe_group(&node).expect("the group exists");
    assert_eq!(member_count(&group), 0, "{group}");
}

#[test]
fn ctrl_c_ends_it_with_an_error_if_it_can_not_commit() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    node.produce("t", "a\n");
    let mut process = consume_command(&node, &[])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let mut stdout = process.stdout.take().expect("stdout was piped");
    stdout.read_exact(&mut [0; 2]).expect("a record arrives");
    node.signal("STOP");
    let stderr = BufReader::new(process.stderr.take().expect("stderr was piped"));
    let mut messages = stderr.lines().map_while(Result::ok);
    assert!(messages.any(|line| line.contains("has not answered")));
    send_signal(process.id(), "INT");
    let (code, time) = wait_for_exit(process);
    node.signal("CONT");
    assert_eq!(code, Some(1));
    assert!(time < MAX_EXIT_TIME, "it took {time:?}");
    assert!(
        messages.any(|line| line.contains("come again")),
        "it says that records will be consumed twice"
    );
}

/// A member has to commit what it has written before it gives up its partitions.
#[test]
fn no_record_is_consumed_twice_when_another_member_joins() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    node.create_topic("t", 2, 1);
    let (mut first, stdout) = start_consumer(&node);
    let mut lines = BufReader::new(stdout).lines();
    let is_stable = |members: usize| {
        describe_group(&node)
            .is_some_and(|group| group["state"] == "Stable" && member_count(&group) == members)
    };
    wait_until("the first member", || is_stable(1));
    let keyed_lines = (0..100).fold(String::new(), |text, n| text + &format!("{n}:{n}\n"));
    node.run_with_input(&["produce", "t", "--key-separator", ":"], &keyed_lines)
        .expect_success();
    assert_next_lines(&mut lines, 100);
    let second = consume_command(&node, &[])
        .stdout(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    wait_until("both members", || is_stable(2));
    send_signal(first.id(), "INT");
    send_signal(second.id(), "INT");
    let second = second
        .wait_with_output()
        .expect("the consumer is our child");
    let first = first.wait().expect("the consumer is our child");
    assert!(first.success() && second.status.success());
    let more_lines: Vec<_> = lines.map_while(Result::ok).collect();
    assert!(
        more_lines.is_empty() && second.stdout.is_empty(),
        "consumed twice: {more_lines:?} {second:?}"
    );
}
