//! The state of the backups, from the admin service.

use chronik_console::facts::{BackupState, Backups};

use crate::admin::proto::BackupHealth;
use crate::console_backend::NodeBackend;
use crate::console_backend::rights::Rights;

impl NodeBackend {
    /// `None` without an object store.
    pub(super) async fn backups(&self, rights: &Rights<'_>) -> Option<Backups> {
        // The connections to other nodes outlast this call, and the admin service uses them, too.
        let admin = self.admin.clone();
        let described = self
            .node_runtime
            .spawn(async move { admin.object_storage().await });
        let storage = match described.await {
            Ok(storage) => storage?,
            Err(why) if why.is_panic() => std::panic::resume_unwind(why.into_panic()),
            // The node is stopping.
            Err(_) => return None,
        };
        let mut names = rights.image.topics().map(|topic| &*topic.name);
        let is_hidden = |name| storage.message.contains(name) && !rights.sees_topic(name);
        let reason = if names.any(is_hidden) {
            "the reason has the name of a topic that you may not describe".to_owned()
        } else {
            storage.message.clone()
        };
        Some(Backups {
            state: match storage.health() {
                BackupHealth::Healthy => BackupState::Healthy,
                BackupHealth::NoBackup | BackupHealth::ClusterVersion => BackupState::Waiting,
                BackupHealth::ReadOnly => BackupState::ReadOnly,
                BackupHealth::Late | BackupHealth::Incomplete => BackupState::Behind,
                BackupHealth::Failing | BackupHealth::NotOwner | BackupHealth::Unspecified => {
                    BackupState::Failing
                }
            },
            url: storage.url,
            reason,
            has_all_topics: storage.backup_enabled,
            interval_ms: storage.backup_interval_ms,
            last_complete_ms: storage.last_complete_backup.map(|it| it.time_ms),
            last_verified_ms: storage.last_verified_backup.map(|it| it.time_ms),
            pending_bytes: storage.pending_bytes,
            remote_bytes: storage.remote_bytes,
            tiered_topics: storage.tiered_topics,
        })
    }
}
