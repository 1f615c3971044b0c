//! The signals that ask this process to stop: a node, or a long-running command.

use std::io;

use futures::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM, SIGINT (Ctrl-C) and SIGHUP (the terminal was closed). After `listen`, none of them ends the
/// process by itself.
pub struct StopSignals(Vec<(&'static str, Signal)>);

impl StopSignals {
    pub fn listen() -> io::Result<Self> {
        let mut kinds = vec![
            ("SIGTERM", SignalKind::terminate()),
            ("SIGINT", SignalKind::interrupt()),
        ];
        if !ignores_hangup() {
            kinds.push(("SIGHUP", SignalKind::hangup()));
        }
        let signals = kinds
            .into_iter()
            .map(|(name, kind)| Ok((name, signal(kind)?)));
        signals.collect::<io::Result<_>>().map(Self)
    }

    /// Waits for the next signal, and returns its name. Cancel-safe: no signal is lost.
    pub async fn next(&mut self) -> &'static str {
        let received = self.0.iter_mut().map(|(name, signal)| {
            Box::pin(async move {
                signal.recv().await;
                *name
            })
        });
        select_all(received).await.0
    }
}

/// Whether this process was started with SIGHUP ignored, as `nohup` does. Without `/proc` this is
/// unknown, and SIGHUP is handled.
#[cfg(target_os = "linux")]
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // SIGHUP is signal 1, the lowest bit of the mask.
    ignored
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 1)
}

#[cfg(not(target_os = "linux"))]
fn ignores_hangup() -> bool {
    survives_hangup(&mut std::process::Command::new("/bin/sh"))
}

/// Whether a shell survives a SIGHUP that it sends to itself. A child inherits which signals are
/// ignored, so this tells the same as `sigaction`, which needs `unsafe`. Without a shell the answer
/// is unknown, and SIGHUP is handled.
#[cfg(any(test, not(target_os = "linux")))]
fn survives_hangup(shell: &mut std::process::Command) -> bool {
    let ended = shell.args(["-c", "kill -HUP $$"]).output();
    ended.is_ok_and(|it| it.status.success())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_tells_whether_sighup_is_ignored() {
        let _spawning = crate::io::process::SPAWN_LOCK.lock();
        assert!(survives_hangup(Command::new("nohup").arg("/bin/sh")));
        assert_eq!(
            survives_hangup(&mut Command::new("/bin/sh")),
            ignores_hangup()
        );
    }
}
