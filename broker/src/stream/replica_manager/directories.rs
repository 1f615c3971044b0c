//! Tells the metadata plane what has happened to replicas because of their data directories: which
//! are offline, and which were reopened and need a new leader epoch.
//!
//! No record depends on these reports. An offline replica is closed, so it neither leads nor
//! acknowledges, whatever the metadata says. The reports only let the other replicas go on.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::ReplicaManager;
use crate::metadata::{Command, Image, MetadataPlane, ProposeError};
use crate::stream::isr_maintenance::REPLY_TIMEOUT;

/// The time after which reports are repeated if no new image was applied.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Proposals at a time. The others follow after the next image is applied.
const MAX_RENEWALS: usize = 1000;

/// Compares each applied image with the replicas, and proposes the difference. Runs until it is
/// dropped.
pub async fn report_directories(manager: Arc<ReplicaManager>, plane: Arc<dyn MetadataPlane>) {
    let mut applied = manager.applied_index.subscribe();
    // Images are searched for offline replicas only if this process may have reported some.
    let (mut is_first, mut has_reported) = (true, false);
    loop {
        applied.mark_unchanged();
        let mut commands = Vec::new();
        if let Some(image) = manager.image.load_full() {
            if std::mem::take(&mut is_first) || has_reported || manager.logs.has_offline_dir() {
                commands.extend(manager.offline_report(&image));
                has_reported |= !commands.is_empty() || manager.logs.has_offline_dir();
            }
            commands.extend(manager.renewals(&image));
        }
        let has_proposed = !commands.is_empty();
        join_all(commands.into_iter().map(|it| propose(&*plane, it))).await;
        tokio::select! {
            biased;
            changed = applied.changed() => changed.expect("the manager has the sender"),
            () = tokio::time::sleep(RETRY_DELAY), if has_proposed => {}
        }
    }
}

/// Proposes once. The next image shows whether the command is still needed.
async fn propose(plane: &dyn MetadataPlane, command: Command) {
    let reply = tokio::time::timeout(REPLY_TIMEOUT, plane.propose(command)).await;
    let outcome = reply.unwrap_or(Err(ProposeError::TimedOut));
    tracing::debug!(
        ?outcome,
        "reported the state of replicas in a data directory"
    );
}

impl ReplicaManager {
    fn offline_report(&self, image: &Image) -> Option<Command> {
        let mut offline: BTreeSet<_> = self.logs.offline_replicas().into_iter().collect();
        if self.logs.has_offline_dir() {
            // Its move may wait for that directory.
            offline.extend(self.replicas.load().switching);
        }
        let mut partitions = image.partitions();
        let is_known = partitions.all(|(id, registration)| {
            !registration.replicas.contains(&self.node)
                || registration.offline.contains(&self.node) == offline.contains(&id)
        });
        (!is_known).then(|| Command::SetOfflineReplicas {
            node: self.node,
            epoch: self.broker_epoch,
            partitions: offline.into_iter().collect(),
        })
    }

    /// For the replicas that are open again, and still have the leader epoch that they ended.
    fn renewals(&self, image: &Image) -> Vec<Command> {
        let replicas = self.replicas.load();
        let due = replicas.ended_epochs.iter().filter(|(id, epoch)| {
            !replicas.offline.contains(*id)
                && image
                    .partition(id)
                    .is_some_and(|it| it.leader_epoch == **epoch)
        });
        due.take(MAX_RENEWALS)
            .map(|(&partition, &leader_epoch)| Command::RenewLeaderEpoch {
                partition,
                leader_epoch,
            })
            .collect()
    }
}
