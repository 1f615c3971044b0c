//! What a node reports about its disks and links, and what it does when the cluster finds it unwell.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::io::backoff::Backoff;
use chronik_core::log::LogDirs;
use chronik_core::metadata::controller::{Isolation, LocalHealth};
use chronik_core::metadata::heartbeat::{LinkReport, SyncReport};
use chronik_core::metadata::{DiskState, Membership as _, MetadataPlane as _};
use chronik_core::raft::RaftNode;
use chronik_core::stream::links::LinkMetrics;
use chronik_core::stream::{ReplicaManager, watch_links};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::tasks::TaskGroup;
use super::{DiskWatchdog, Withdrawal, lifecycle};

/// How often a degraded node checks whether it is the controller. One that loses packets would soon fence healthy nodes.
const HAND_OVER_INTERVAL: Duration = Duration::from_millis(100);
/// Raft takes no proposals during an attempt, so those that fail become rare.
const HAND_OVER_BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(250),
    max: Duration::from_secs(8),
};

pub(super) struct NodeHealth {
    pub(super) logs: Arc<LogDirs>,
    /// Of the disk with the metadata.
    pub(super) disk: Arc<DiskWatchdog>,
    pub(super) further_disks: Vec<Arc<DiskWatchdog>>,
    pub(super) link_metrics: LinkMetrics,
    /// `None` until the node replicates.
    pub(super) links: Mutex<Option<LinkReport>>,
    /// Empty until then.
    pub(super) partitions: Mutex<Weak<ReplicaManager>>,
    pub(super) withdrawal: Arc<Withdrawal>,
}

impl LocalHealth for NodeHealth {
    fn is_disk_full(&self) -> bool {
        self.logs.is_full()
    }

    fn disk_state(&self) -> DiskState {
        self.disk.state()
    }

    fn sync_times(&self) -> Option<SyncReport> {
        // A further directory that has stalled is offline, so nothing waits for it.
        let further = self.further_disks.iter();
        let online = further.filter(|it| !it.state().keeps_fenced());
        let times = online.chain([&self.disk]).filter_map(|it| it.sync_times());
        let slowest = times.max_by_key(|it| (it.sustained, it.recent))?;
        Some(SyncReport {
            recent: slowest.recent,
            sustained: slowest.sustained,
            bytes_per_second: slowest.bytes_per_second,
        })
    }

    fn links(&self) -> Option<LinkReport> {
        self.links.lock().clone()
    }

    fn has_links(&self) -> bool {
        self.link_metrics.has_links()
    }

    fn set_standing(&self, is_fenced: bool, isolation: Option<Isolation>) {
        self.withdrawal
            .update(self.disk.state(), is_fenced, isolation);
    }

    fn set_lease(&self, end: Option<Instant>) {
        let partitions = self.partitions.lock().upgrade();
        if let Some(partitions) = partitions {
            partitions.set_lease(end);
        }
    }
}

impl NodeHealth {
    /// Starts the tasks that watch the links, and hand over the Raft leadership.
    pub(super) fn spawn(
        self: Arc<Self>,
        raft: Arc<RaftNode>,
        partitions: Arc<ReplicaManager>,
        tasks: &mut TaskGroup,
    ) {
        *self.partitions.lock() = Arc::downgrade(&partitions);
        tasks.spawn("watch the links to followers", |stop| async move {
            let report = |links| *self.links.lock() = Some(links);
            stop.run_until_cancelled(watch_links(&partitions, &self.link_metrics, report))
                .await;
            Ok(())
        });
        tasks.spawn(
            "hand over the Raft leadership while degraded",
            |stop| async move {
                stop.run_until_cancelled(hand_over_while_degraded(&raft))
                    .await;
                Ok(())
            },
        );
    }
}

/// A degraded controller would slow down each change of the metadata, and blame the others for its network.
async fn hand_over_while_degraded(raft: &RaftNode) {
    let (mut images, mut attempts) = (raft.subscribe(), 0);
    loop {
        let degraded = images.wait_for(|it| it.is_degraded(raft.node())).await;
        let Ok(image) = degraded.map(|it| Arc::clone(&it)) else {
            return;
        };
        let successor = raft.status().successor(&image);
        if successor.is_some_and(|it| !image.is_degraded(it)) {
            lifecycle::transfer_raft_leadership(raft).await;
            attempts = u32::saturating_add(attempts, 1);
            tokio::time::sleep(HAND_OVER_BACKOFF.after(attempts)).await;
        }
        tokio::time::sleep(HAND_OVER_INTERVAL).await;
        if raft.leadership().borrow().is_none() || !raft.image().is_degraded(raft.node()) {
            attempts = 0;
        }
    }
}
