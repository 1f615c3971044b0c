//! Runs one node of a development cluster, and restarts its process when it ends.

use std::convert::Infallible;
use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use chronik_base::io::backoff::Backoff;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, sleep, timeout};

use super::failed;
use super::layout::ClusterLayout;
use crate::start::STOP_WITH_STDIN;
use crate::{Failure, exit};

/// How often to check whether a node is ready.
const READY_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A node that ran for a shorter time is restarted only after a delay.
const MIN_UPTIME: Duration = Duration::from_secs(10);
/// The first delay before a restart. It doubles each time, up to the maximum.
const RESTART_BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(100),
    max: Duration::from_secs(10),
};
/// A node needs at most 25 s to stop. One that takes longer hangs, and is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The exit code of a node that can't start with its settings or data directory.
const USAGE_EXIT_CODE: i32 = 2;
/// How many bytes at the end of a log are searched for its last line.
const LOG_TAIL_BYTES: u64 = 2000;

/// A node and its current process.
pub(super) struct NodeSupervisor {
    node: u16,
    log: PathBuf,
    http_port: u16,
    settings: Vec<(String, String)>,
    process: NodeProcess,
    started: Instant,
    /// The delay before the last start.
    restart_delay: Duration,
    /// Whether the current process has become ready.
    is_ready: bool,
    /// Whether any process of the node has become ready.
    was_ever_ready: bool,
}

/// A node's process.
struct NodeProcess {
    child: Child,
    /// The system closes this pipe when `chronik dev` ends, even if it is killed. Then the node
    /// stops.
    _stdin: ChildStdin,
}

impl NodeSupervisor {
    pub(super) fn start(layout: &ClusterLayout, node: u16) -> Result<Self, Failure> {
        let dir = layout.node_dir(node);
        std::fs::create_dir_all(&dir)
            .map_err(|why| failed(format!("can't create {}: {why}", dir.display())))?;
        let (log, settings) = (dir.join("log"), layout.settings(node));
        Ok(Self {
            node,
            http_port: layout.http_port(node),
            process: spawn(&settings, &log)?,
            log,
            settings,
            started: Instant::now(),
            restart_delay: Duration::ZERO,
            is_ready: false,
            was_ever_ready: false,
        })
    }

    /// The id of the process; 0 if it has ended.
    pub(super) fn pid(&self) -> u32 {
        self.process.child.id().unwrap_or(0)
    }

    /// Waits until the node is ready, and restarts it if its process ends. Fails if the process
    /// exits with an error before the node was ever ready, because it would fail again.
    pub(super) async fn wait_until_ready(&mut self) -> Result<(), Failure> {
        while !self.is_ready {
            let port = self.http_port;
            let ready = async {
                while !responds_ready(port).await {
                    sleep(READY_CHECK_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                status = self.process.child.wait() => {
                    let status = status.map_err(failed)?;
                    if !self.was_ever_ready && status.code().is_some_and(|code| code != 0) {
                        return Err(self.failure(status));
                    }
                    self.restart(status).await?;
                }
                () = ready => (self.is_ready, self.was_ever_ready) = (true, true),
            }
        }
        Ok(())
    }

    /// Restarts the node whenever it ends.
    pub(super) async fn keep_running(&mut self) -> Result<Infallible, Failure> {
        loop {
            self.wait_until_ready().await?;
            let status = self.process.child.wait().await.map_err(failed)?;
            self.restart(status).await?;
        }
    }

    async fn restart(&mut self, status: ExitStatus) -> Result<(), Failure> {
        let why = if status.success() || status.code().is_none() {
            String::new()
        } else {
            format!(": {}", self.last_log_line())
        };
        exit::note(&format!(
            "node {} ended ({status}){why}; restarting it",
            self.node
        ));
        self.is_ready = false;
        self.restart_delay = restart_delay(self.started.elapsed(), self.restart_delay);
        sleep(self.restart_delay).await;
        self.process = spawn(&self.settings, &self.log)?;
        self.started = Instant::now();
        Ok(())
    }

    /// Sends SIGTERM to the process and waits for its end. Kills it if it hangs. While it was still
    /// starting, any exit status is accepted.
    pub(super) async fn stop(&mut self) -> Result<(), Failure> {
        let pid = self
            .process
            .child
            .id()
            .and_then(|pid| Pid::from_raw(pid.cast_signed()));
        // Without an id the process has already ended.
        let Some(pid) = pid else { return Ok(()) };
        kill_process(pid, Signal::TERM)
            .map_err(|why| failed(format!("can't stop node {}: {why}", self.node)))?;
        let child = &mut self.process.child;
        let Ok(status) = timeout(STOP_TIMEOUT, child.wait()).await else {
            child.kill().await.map_err(failed)?;
            return Err(failed(format!(
                "node {} did not stop in time, so it was killed",
                self.node
            )));
        };
        let status = status.map_err(failed)?;
        if status.success() || !self.is_ready {
            Ok(())
        } else {
            Err(self.failure(status))
        }
    }

    /// The failure to report for a process that ended so.
    fn failure(&self, status: ExitStatus) -> Failure {
        let why = format!("node {}: {}", self.node, self.last_log_line());
        match status.code() {
            Some(USAGE_EXIT_CODE) => Failure::Usage(why),
            _ => failed(format!(
                "{why} ({status}); its log is {}",
                self.log.display()
            )),
        }
    }

    /// The last line of the node's log. If the process exited on its own, this is the reason.
    fn last_log_line(&self) -> String {
        let log = read_log_tail(&self.log);
        log.lines()
            .last()
            .unwrap_or("the log is empty")
            .trim_start_matches("chronik: ")
            .to_owned()
    }
}

/// The delay before a restart. `last` is the delay before the start that has just failed.
fn restart_delay(uptime: Duration, last: Duration) -> Duration {
    if uptime >= MIN_UPTIME {
        Duration::ZERO
    } else {
        RESTART_BACKOFF.next(last)
    }
}

/// Variables that a person sets for `chronik cluster` with another cluster. The nodes would take them for
/// their own settings.
pub(super) const CLIENT_VARIABLES: [&str; 1] = ["CHRONIK_TLS_DIR"];

/// Starts the process of a node. It has its own process group, so that Ctrl-C reaches only `chronik
/// dev`, which then stops the nodes in order.
fn spawn(settings: &[(String, String)], log: &Path) -> Result<NodeProcess, Failure> {
    let program = std::env::current_exe()
        .map_err(|why| failed(format!("can't find the chronik program: {why}")))?;
    let output = OpenOptions::new().create(true).append(true).open(log);
    let output = output.map_err(|why| failed(format!("can't open {}: {why}", log.display())))?;
    let mut command = Command::new(program);
    command
        .args(["start", "--log-format", "text"])
        .arg(format!("--{STOP_WITH_STDIN}"));
    for (name, value) in settings {
        command.arg("--set").arg(format!("{name}={value}"));
    }
    for variable in CLIENT_VARIABLES {
        command.env_remove(variable);
    }
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(output)
        .process_group(0)
        .kill_on_drop(true);
    let mut child = command
        .spawn()
        .map_err(|why| failed(format!("can't start a node: {why}")))?;
    let stdin = child.stdin.take().expect("standard input is a pipe");
    Ok(NodeProcess {
        child,
        _stdin: stdin,
    })
}

/// Whether `/readyz` answers with status 200. If nothing listens yet, the node is not ready.
async fn responds_ready(port: u16) -> bool {
    let response = async {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream
            .write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .await?;
        let mut bytes = Vec::new();
        stream.take(1024).read_to_end(&mut bytes).await?;
        Ok::<_, std::io::Error>(bytes)
    };
    response
        .await
        .is_ok_and(|bytes| bytes.starts_with(b"HTTP/1.1 200"))
}

/// The end of a log, or why it can't be read.
fn read_log_tail(log: &Path) -> String {
    let read = || -> std::io::Result<String> {
        let mut file = File::open(log)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    read().unwrap_or_else(|why| format!("the log can't be read: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise Ctrl-C would not end `chronik dev` after `kill -STOP` of a node.
    #[tokio::test]
    async fn a_node_that_does_not_stop_is_killed() {
        let mut child = Command::new("sh")
            .args(["-c", "trap '' TERM; echo; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("there is a shell");
        let stdin = child.stdin.take().expect("standard input is a pipe");
        let mut stdout = child.stdout.take().expect("standard output is a pipe");
        // The process ignores SIGTERM from now on.
        stdout.read_u8().await.expect("it writes a line");
        let mut node = NodeSupervisor {
            node: 0,
            log: PathBuf::new(),
            http_port: 0,
            settings: vec![],
            process: NodeProcess {
                child,
                _stdin: stdin,
            },
            started: Instant::now(),
            restart_delay: Duration::ZERO,
            is_ready: true,
            was_ever_ready: true,
        };
        tokio::time::pause();
        let killed = node.stop().await.expect_err("it did not stop by itself");
        assert_eq!(
            killed.to_string(),
            "node 0 did not stop in time, so it was killed"
        );
        assert_eq!(node.pid(), 0);
    }

    #[test]
    fn only_a_node_that_keeps_failing_is_delayed_and_longer_each_time() {
        let (short, long) = (Duration::from_secs(1), Duration::from_mins(1));
        assert_eq!(restart_delay(long, RESTART_BACKOFF.max), Duration::ZERO);
        let delays = std::iter::successors(Some(Duration::ZERO), |last| {
            Some(restart_delay(short, *last))
        });
        let delays: Vec<Duration> = delays.skip(1).take(9).collect();
        assert_eq!(
            (delays[0], delays[1], delays[8]),
            (
                RESTART_BACKOFF.min,
                RESTART_BACKOFF.min * 2,
                RESTART_BACKOFF.max
            )
        );
        assert!(delays.is_sorted());
    }
}
