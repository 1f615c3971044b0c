//! The log of a node's process, read while it runs.

use std::io::{BufRead, BufReader};
use std::process::ChildStderr;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;
use std::time::Instant;

use serde_json::Value;

use super::Node;
use crate::wait::WAIT_TIMEOUT;

#[derive(Debug)]
pub(super) struct NodeLog {
    lines: Arc<Mutex<Vec<String>>>,
    /// The lines up to `ready`; taken by the first wait for it. The lock lets threads share a node.
    startup_lines: Mutex<Option<mpsc::Receiver<String>>>,
    reader: JoinHandle<()>,
}

impl NodeLog {
    /// Starts a thread that reads the log. After the line `ready` it also prints the log, as output
    /// of the test.
    pub(super) fn read(stderr: ChildStderr) -> Self {
        let (sender, startup_lines) = mpsc::channel();
        let lines = Arc::new(Mutex::new(Vec::new()));
        let all_lines = Arc::clone(&lines);
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                if sender.send(line.clone()).is_err() {
                    eprintln!("{line}");
                }
                all_lines.lock().expect("no thread panicked").push(line);
            }
        });
        Self {
            lines,
            startup_lines: Mutex::new(Some(startup_lines)),
            reader,
        }
    }

    /// The whole log of a process that has ended.
    pub(super) fn into_lines(self) -> Vec<String> {
        self.reader.join().expect("the reader does not panic");
        std::mem::take(&mut self.lines.lock().expect("no thread panicked"))
    }

    /// Waits for the line `ready`, which names the node's addresses. The error has the log.
    pub(super) fn wait_for_ready_line(&mut self) -> Result<Value, String> {
        let startup_lines = self.startup_lines.get_mut().expect("no thread panicked");
        let startup_lines = startup_lines.take().expect("this is the first wait");
        let mut log = String::new();
        // One deadline for all lines: a node may log errors for ever and never become ready.
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            match startup_lines.recv_timeout(remaining) {
                Ok(line) => {
                    let event: Value = serde_json::from_str(&line).unwrap_or_default();
                    if event["message"] == "ready" {
                        return Ok(event);
                    }
                    log = log + &line + "\n";
                }
                Err(why) => return Err(format!("{why}\n{log}")),
            }
        }
    }
}

impl Node {
    /// The log lines since the last start that contain this text.
    pub fn log_lines_containing(&self, text: &str) -> Vec<Value> {
        let lines = self.running().log.lines.lock().expect("no thread panicked");
        lines
            .iter()
            .filter(|line| line.contains(text))
            .filter_map(|line| serde_json::from_str(line).ok())
            .collect()
    }
}
