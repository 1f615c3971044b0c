//! `chronik produce` and `chronik consume`: the daily jobs, exports, and what they say if something
//! is not as the user expects.

mod export;
mod jobs;
mod positions;
mod questions;
mod surprises;

use chronik_tests::{CommandOutput, Node};

/// Runs a command with this standard input. Spaces separate its arguments.
fn run(node: &Node, command: &str, input: &str) -> CommandOutput {
    node.run_with_input(&command.split(' ').collect::<Vec<_>>(), input)
}

/// Asserts the exit code of a command, and that its standard error has these texts. Returns its
/// standard output.
#[track_caller]
fn expect(output: CommandOutput, code: i32, texts: &[&str]) -> String {
    let has_all = texts.iter().all(|text| output.stderr.contains(text));
    assert!(
        output.code == code && has_all,
        "expected {code} and {texts:?}, got {} and {:?}",
        output.code,
        output.stderr
    );
    output.stdout
}
