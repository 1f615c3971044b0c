//! Runs the `chronik` program that is under test.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;

/// Options of `chronik start` that let a node listen on any free ports.
pub const ANY_PORTS: [&str; 8] = [
    "--kafka-addr",
    "127.0.0.1:0",
    "--wal-receiver-addr",
    "127.0.0.1:0",
    "--grpc-addr",
    "127.0.0.1:0",
    "--http-addr",
    "127.0.0.1:0",
];

/// The path of the `chronik` program under test: `CHRONIK_BIN`, or the one that `make test` has
/// built in the same profile as the tests.
pub fn chronik_binary() -> PathBuf {
    if let Some(path) = std::env::var_os("CHRONIK_BIN") {
        return path.into();
    }
    let test = std::env::current_exe().expect("a running test has a path");
    let mut candidates = test.ancestors().map(|dir| dir.join("chronik"));
    let binary = candidates.find(|it| it.is_file());
    binary.expect("chronik is built: make test-binary")
}

/// The exit code and the output of a command that has ended.
#[derive(Debug)]
pub struct CommandOutput {
    /// -1 if a signal ended the command.
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    /// Asserts that the command succeeded, and returns its standard output.
    pub fn expect_success(self) -> String {
        assert_eq!(self.code, 0, "the command failed: {self:?}");
        self.stdout
    }

    /// Asserts that the command succeeded, and parses its standard output as JSON.
    pub fn json(self) -> Value {
        let stdout = self.expect_success();
        serde_json::from_str(&stdout).unwrap_or_else(|why| panic!("{why}: {stdout}"))
    }

    /// The standard output as JSON; `None` if the command failed. For use in `wait_for`.
    pub fn json_if_success(self) -> Option<Value> {
        (self.code == 0).then(|| self.json())
    }
}

/// Removes the variables that configure the tests (such as `CHRONIK_KILL_ROUNDS`) from a command's
/// environment, because `chronik` would read them as its own settings.
pub fn remove_test_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CHRONIK_") && name != "CHRONIK_LOG" {
            command.env_remove(name);
        }
    }
}

/// Runs `chronik` with these arguments until it ends.
pub fn run_chronik(arguments: &[&str]) -> CommandOutput {
    run(&[], arguments, "")
}

/// Runs `chronik` with this text as its standard input.
pub fn run_chronik_with_input(arguments: &[&str], input: &str) -> CommandOutput {
    run(&[], arguments, input)
}

/// Runs `chronik` with additional environment variables.
pub fn run_chronik_with_env(environment: &[(&str, &str)], arguments: &[&str]) -> CommandOutput {
    run(environment, arguments, "")
}

fn run(environment: &[(&str, &str)], arguments: &[&str], input: &str) -> CommandOutput {
    let mut command = Command::new(chronik_binary());
    remove_test_variables(&mut command);
    let mut child = command
        .envs(environment.iter().copied())
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let mut stdin = child.stdin.take().expect("stdin was piped");
    let input = input.to_owned();
    // Writing fails if the command does not read its input. That is no failure of the test.
    let writer = std::thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let output = child.wait_with_output().expect("chronik ends");
    writer.join().expect("the writer does not panic");
    CommandOutput {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Sends a signal, given by its name without `SIG`, to a process that the test has started.
pub fn send_signal(pid: u32, signal: &str) {
    let status = Command::new("kill")
        .args([&format!("-{signal}"), &pid.to_string()])
        .status();
    assert!(
        status.expect("kill is installed").success(),
        "SIG{signal} could not be sent to process {pid}"
    );
}
