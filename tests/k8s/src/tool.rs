//! Runs the tools that users run: kubectl and helm.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

#[derive(Debug)]
pub struct ToolOutput {
    pub success: bool,
    pub stdout: String,
    pub stderr: String,
}

impl ToolOutput {
    /// Asserts that the tool succeeded, and returns its standard output. `what` names in the panic
    /// message what was attempted.
    pub fn expect(self, what: &str) -> String {
        assert!(
            self.success,
            "{what} failed: {}{}",
            self.stdout, self.stderr
        );
        self.stdout
    }
}

/// Runs a tool with this text as its standard input, and waits for its end.
pub fn run(program: &str, arguments: &[&str], input: &str) -> ToolOutput {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|why| panic!("{program} can't be started: {why}"));
    let mut stdin = child.stdin.take().expect("stdin was piped");
    let input = input.to_owned();
    // Writing fails if the tool does not read its input. Its exit code tells whether it failed.
    let writer = std::thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let output = child.wait_with_output().expect("the tool is our child");
    writer.join().expect("the writer does not panic");
    ToolOutput {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

pub fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// The root of the repository.
pub fn repository() -> PathBuf {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = crate_dir.ancestors().nth(2);
    root.expect("the crate is in tests/k8s").to_owned()
}

/// The absolute path of a file of the repository, as an argument for a tool.
pub fn path(relative: &str) -> String {
    repository().join(relative).to_string_lossy().into_owned()
}

/// The path of `kubectl-chronik` of this build.
pub fn plugin() -> String {
    let test = std::env::current_exe().expect("the test has a path");
    let mut candidates = test.ancestors().map(|dir| dir.join("kubectl-chronik"));
    let plugin = candidates.find(|it| it.is_file());
    plugin
        .expect("kubectl-chronik is built")
        .display()
        .to_string()
}
