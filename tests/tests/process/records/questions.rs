//! On a terminal, a command that destroys records says how many, and asks.

use std::io::Write as _;
use std::process::{Command, Stdio};

use chronik_tests::Node;
use chronik_tests::command::chronik_binary;

use super::run;

/// Runs a shell command on a pseudo-terminal, on which `answer` is typed. `@` stands for `chronik` with the
/// address of the node. Returns the exit code and what the terminal shows.
fn on_terminal(node: &Node, command: &str, answer: &str) -> (i32, String) {
    let (binary, bootstrap) = (chronik_binary(), node.bootstrap());
    let command = command.replace(
        '@',
        &format!("{} --bootstrap {bootstrap}", binary.display()),
    );
    let mut script = Command::new("script")
        .args(["--quiet", "--return", "--command", &command, "/dev/null"])
        .env("SHELL", "/bin/sh")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("script is installed");
    let mut keyboard = script.stdin.take().expect("stdin was piped");
    keyboard
        .write_all(answer.as_bytes())
        .expect("a pipe takes a line");
    drop(keyboard);
    let output = script.wait_with_output().expect("it is our child");
    let screen = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code().unwrap_or(-1), screen)
}

fn lacks_script() -> bool {
    let version = Command::new("script").arg("--version").output();
    !version.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("util-linux"))
}

#[test]
fn a_command_that_destroys_records_counts_them_and_can_be_declined() {
    if lacks_script() {
        return chronik_tests::skip("needs script from util-linux");
    }
    let node = Node::start_default();
    let done = |command: &str, input: &str| run(&node, command, input).expect_success();
    done("topic create own -c retention.ms=30d", "");
    done("produce own -k k --timestamp 10d", "a\n");
    for topic in ["own", "t"] {
        done(&format!("produce {topic} -k k --timestamp 2h"), "b\nc\n");
        done(&format!("produce {topic} -k k"), "d\n");
    }
    let state = || {
        [
            "topic config t",
            "topic config own",
            "broker config",
            "consume t -o 0 -e",
        ]
        .map(|it| done(it, ""))
    };
    let before = state();
    let admin = format!("--admin {}", node.grpc_address());
    let chronik = chronik_binary().display().to_string();
    for (command, shown) in [
        (
            "@ topic delete t own missing",
            "t loses 3 records\r\nown loses 4 records\r\nThis",
        ),
        (
            "@ topic delete-records t --before-offset 1",
            "t loses 1 of 3 records",
        ),
        (
            "@ topic config t --set retention.ms=1h",
            "t loses 2 of 3 records",
        ),
        (
            "@ topic config t --set retention.bytes=0",
            "t loses 3 records",
        ),
        (
            "@ topic config t --set cleanup.policy=compact",
            "t may lose any of its 3 records",
        ),
        (
            "@ topic config own --unset retention.ms",
            "own loses 1 of 4 records",
        ),
        (
            "@ broker config --set log.retention.ms=1h",
            "t loses 2 of 3 records",
        ),
        (
            &format!("{chronik} broker config --set log.retention.ms=1h {admin}"),
            "can't be counted",
        ),
        (
            &format!("{chronik} cluster elect --unclean t:0 {admin}"),
            "can't be counted",
        ),
    ] {
        let (code, screen) = on_terminal(&node, command, "n\n");
        let has_asked = screen.contains(shown) && screen.contains("[y/N]");
        assert!(code == 1 && has_asked, "{command}: {code} {screen}");
        assert_eq!(
            screen.contains("own loses"),
            command.contains("own"),
            "{screen}"
        );
    }
    assert_eq!(state(), before);
    assert_eq!(on_terminal(&node, "@ topic delete t", "y\n").0, 0);
    assert!(!done("topic list", "").contains("\nt "));
}

#[test]
fn nothing_is_asked_of_a_script_or_if_no_record_is_lost() {
    if lacks_script() {
        return chronik_tests::skip("needs script from util-linux");
    }
    let node = Node::start_default();
    for (command, deletes) in [
        ("@ topic config t --set retention.ms=1d", false),
        ("@ topic delete t --dry-run", false),
        ("@ topic delete t --yes", true),
        ("@ topic delete t </dev/null", true),
        ("@ topic delete t 2>/dev/null", true),
        ("set -m; @ topic delete t & wait $!", true),
        (
            "@ topic delete-records t --all -y && @ topic delete t",
            true,
        ),
    ] {
        node.produce("t", "a\n");
        let (code, screen) = on_terminal(&node, command, "");
        assert!(
            code == 0 && !screen.contains("[y/N]"),
            "{command}: {code} {screen}"
        );
        let is_gone = run(&node, "topic describe t", "").code == 1;
        assert_eq!(is_gone, deletes, "{command}");
    }
}
