//! Runs the programs in `tests/java`, which use Apache Kafka's own clients, and Kafka's tools.

use std::process::{Child, Command, Stdio};

use crate::{skip, wait_for};

const RUN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/java/run");
const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/bench/peer/kafka");

/// Whether a JDK and Maven are installed. Reports the test as skipped if not.
pub fn is_installed_or_skip() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    for program in ["javac", "mvn"] {
        if !std::env::split_paths(&path).any(|directory| directory.join(program).is_file()) {
            skip(&format!("its Java clients need {program}"));
            return false;
        }
    }
    true
}

/// The command that runs a tool of Apache Kafka, such as `kafka-transactions`.
pub fn kafka_tool(name: &str) -> Command {
    let mut command = Command::new(KAFKA);
    command.args(["tool", name]);
    command
}

/// Compiles the programs. Without a JDK and Maven it reports the test as skipped, and returns false.
pub fn prepare_or_skip() -> bool {
    if !is_installed_or_skip() {
        return false;
    }
    let status = Command::new(RUN).status().expect("the script starts");
    assert!(status.success(), "the Java programs are not compiled");
    true
}

/// A program that runs until its standard input ends. It is killed when this is dropped.
#[derive(Debug)]
pub struct JavaProgram(Child);

impl JavaProgram {
    pub fn start(name: &str, arguments: &[&str]) -> Self {
        let mut command = Command::new(RUN);
        command.arg(name).args(arguments).stdin(Stdio::piped());
        Self(command.spawn().expect("the script starts"))
    }

    pub fn is_running(&mut self) -> bool {
        self.0.try_wait().expect("it is a child").is_none()
    }

    /// Ends the program's input, and asserts that it exits without an error.
    pub fn stop(mut self) {
        drop(self.0.stdin.take());
        let status = wait_for("a Java program to end", || {
            self.0.try_wait().expect("it is a child")
        });
        assert!(status.success(), "a Java program failed: {status}");
    }
}

impl Drop for JavaProgram {
    fn drop(&mut self) {
        // Both fail only if the program has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
