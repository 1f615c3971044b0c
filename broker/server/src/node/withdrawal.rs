//! Decides when a node *withdraws*: it closes the connections of its clients, accepts no new ones, and is not ready.
//!
//! It does so while its metadata is out of date, because it would go on telling clients the old leaders. That is the
//! case if it is isolated, or fenced for a stalled disk, on which it can't write its Raft log.

use std::fmt;
use std::sync::Arc;

use chronik_core::metadata::DiskState;
use chronik_core::metadata::controller::Isolation;
use tokio::sync::watch;

use super::DiskWatchdog;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reason {
    StalledDisk,
    RecoveringDisk,
    Isolation(Isolation),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // `problem` names the operation, as long as that runs.
            Self::StalledDisk | Self::RecoveringDisk => {
                f.write_str("the disk is recovering from a stall")
            }
            Self::Isolation(isolation) => isolation.fmt(f),
        }
    }
}

pub struct Withdrawal {
    /// Of the disk with the metadata.
    disk: Arc<DiskWatchdog>,
    reason: watch::Sender<Option<Reason>>,
    is_withdrawn: watch::Sender<bool>,
}

impl Withdrawal {
    pub(super) fn new(disk: Arc<DiskWatchdog>) -> Arc<Self> {
        Arc::new(Self {
            disk,
            reason: watch::Sender::new(None),
            is_withdrawn: watch::Sender::new(false),
        })
    }

    /// True while the node must not serve clients.
    pub fn subscribe(&self) -> watch::Receiver<bool> {
        self.is_withdrawn.subscribe()
    }

    /// Why the node is not ready, if it is not.
    pub fn problem(&self) -> Option<String> {
        let reason = *self.reason.borrow();
        self.disk.stall().or(reason.map(|it| it.to_string()))
    }

    /// Waits until other nodes have taken over, and the disk still does not answer.
    pub async fn replaced_for_stall(&self) {
        let mut reasons = self.reason.subscribe();
        let stalled = reasons
            .wait_for(|it| *it == Some(Reason::StalledDisk))
            .await;
        drop(stalled.expect("this has the sender"));
    }

    /// `is_fenced` is what the controller says.
    pub(super) fn update(&self, disk: DiskState, is_fenced: bool, isolation: Option<Isolation>) {
        let before = *self.reason.borrow();
        let was_stalled = matches!(before, Some(Reason::StalledDisk | Reason::RecoveringDisk));
        let reason = match disk {
            DiskState::Stalled if is_fenced || was_stalled => Some(Reason::StalledDisk),
            DiskState::Recovering if was_stalled => Some(Reason::RecoveringDisk),
            _ => isolation.map(Reason::Isolation),
        };
        if reason == before {
            return;
        }
        self.reason.send_replace(reason);
        if reason.is_some() != before.is_some() {
            self.is_withdrawn.send_replace(reason.is_some());
        }
        match reason {
            Some(Reason::StalledDisk) if !was_stalled => tracing::warn!(
                "closing all client connections until the disk has recovered, so that clients go to the other nodes"
            ),
            Some(Reason::Isolation(why)) => {
                tracing::warn!("{why}; it serves no clients, so that they go to the other nodes");
            }
            None if was_stalled => {
                tracing::info!("the disk has recovered: accepting clients again");
            }
            None => tracing::info!("accepting clients again"),
            Some(Reason::StalledDisk | Reason::RecoveringDisk) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::clock::SystemClock;
    use chronik_base::io::disk::watched::DiskMonitor;

    use super::*;

    #[test]
    fn a_node_is_not_ready_while_it_is_stalled_or_withdrawn() {
        use DiskState::{Recovering, Slow, Stalled, Working};
        let disk = DiskWatchdog::new(DiskMonitor::new(Arc::new(SystemClock::start())), None);
        let withdrawal = Withdrawal::new(disk.clone());
        let cut_off = Some(Isolation::CutOff);
        for (state, is_fenced, isolation, is_withdrawn, is_ready) in [
            (Slow, true, None, false, true),
            (Stalled, false, None, false, false),
            (Recovering, false, None, false, true),
            (Stalled, true, None, true, false),
            (Recovering, false, None, true, false),
            (Working, true, None, false, true),
            (Working, false, cut_off, true, false),
            (Recovering, false, None, false, true),
        ] {
            disk.set_state(state);
            withdrawal.update(state, is_fenced, isolation);
            assert_eq!(
                (
                    *withdrawal.subscribe().borrow(),
                    withdrawal.problem().is_none()
                ),
                (is_withdrawn, is_ready),
                "{state:?}, fenced: {is_fenced}, {isolation:?}"
            );
        }
    }
}
