//! Starts the backups, their checks and the deletion of expired objects. They only act on the controller.

use std::sync::Arc;

use chronik_core::raft::RaftNode;
use chronik_remote::Remote;
use chronik_remote::backup::{BackupContext, Backups};
use chronik_remote::check::Checks;
use chronik_remote::deletion::Deletion;

use super::tasks::TaskGroup;
use crate::admin::{AdminService, ObjectStorage};

/// Also hands them to the admin service, through which the controller reaches the leaders.
pub(super) fn start(
    remote: Arc<Remote>,
    raft: &Arc<RaftNode>,
    admin: &AdminService,
    tasks: &mut TaskGroup,
) -> ObjectStorage {
    let backups = Backups::new(BackupContext {
        store: remote.context.store.clone(),
        metadata: raft.clone(),
        ownership: remote.ownership.clone(),
        leaders: admin.leaders(remote.clone()),
        clock: remote.context.clock.clone(),
        settings: remote.context.settings.clone(),
        options: remote.options.backup.clone(),
    });
    let storage = ObjectStorage {
        remote,
        checks: Checks::new(backups.clone()),
        deletion: Deletion::new(backups.clone()),
        backups,
    };
    admin.set_object_storage(storage.clone());
    let ObjectStorage {
        backups,
        checks,
        deletion,
        ..
    } = storage.clone();
    tasks.spawn("take backups", |stop| async move {
        stop.run_until_cancelled(backups.run()).await;
        Ok(())
    });
    tasks.spawn("check backups", |stop| async move {
        stop.run_until_cancelled(checks.run()).await;
        Ok(())
    });
    tasks.spawn("delete expired objects", |stop| async move {
        stop.run_until_cancelled(deletion.run()).await;
        Ok(())
    });
    storage
}
