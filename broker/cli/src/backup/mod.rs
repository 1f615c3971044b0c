//! `chronik backup`: takes backups through the admin service, and reads them from the object store alone.

mod list;
mod now;
mod reclaim;
mod report;
mod restore;
mod store;
mod verify;

use clap::{Args, Subcommand};
pub(super) use report::BackupReport;
use store::StoreArgs;

use super::Failure;
use super::admin_service::{AdminArgs, AdminSource, send_command};
use super::args::GlobalArgs;
use chronik_server::admin::proto::ResetObjectStorageRequest;

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    #[arg(skip)]
    pub(super) admin_source: AdminSource,
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Take a backup, and wait until it is in the object store; exit code 1 if partitions are behind
    #[command(after_help = "Example: chronik backup now --admin node-0:9391")]
    Now(now::NowArgs),
    /// List the backups that can be restored; needs only the object store
    #[command(after_help = "Example: chronik backup list --config /etc/chronik/chronik.yaml")]
    List(StoreArgs),
    /// Check that all objects of a backup are there and whole; needs only the object store; exit code 1 if
    /// one is missing or damaged
    #[command(
        after_help = "Example: chronik backup verify latest --records --set chronik.remote.url=file:///mnt/backups"
    )]
    Verify(verify::VerifyArgs),
    /// Restore one topic into the running cluster, with the offsets of its records
    #[command(after_help = "Example: chronik backup restore orders --as orders-restored")]
    Restore(restore::RestoreArgs),
    /// Let the restore of a topic go on without the records of missing or damaged objects
    SkipLost(restore::SkipLostArgs),
    /// Take the prefix back from a cluster that was restored from it, and take a backup
    Reclaim(reclaim::ReclaimArgs),
    /// Forget all uploads, and back up everything again, after the nodes were given a new, empty prefix
    Reset(AdminArgs),
}

impl BackupArgs {
    /// The `--admin` flag that a suggested command needs to reach the same cluster.
    pub(super) fn admin_flag(&self) -> String {
        match &self.command {
            BackupCommand::Now(now::NowArgs { admin, .. })
            | BackupCommand::Restore(restore::RestoreArgs { admin, .. })
            | BackupCommand::SkipLost(restore::SkipLostArgs { admin, .. })
            | BackupCommand::Reclaim(reclaim::ReclaimArgs { admin, .. })
            | BackupCommand::Reset(admin) => admin.admin_flag(),
            BackupCommand::List(_) | BackupCommand::Verify(_) => String::new(),
        }
    }

    /// Whether the command has the flag `--admin`.
    pub(super) fn uses_admin(&self) -> bool {
        !matches!(
            self.command,
            BackupCommand::List(_) | BackupCommand::Verify(_)
        )
    }
}

pub(super) async fn run(args: BackupArgs, global: &GlobalArgs) -> Result<(), Failure> {
    match args.command {
        BackupCommand::Now(now) => now::run(now, args.admin_source, global).await,
        BackupCommand::List(store) => list::run(&store.open()?, global.stdout()).await,
        BackupCommand::Verify(verify) => verify::run(&verify, global.stdout()).await,
        BackupCommand::Restore(it) => restore::run(it, args.admin_source, global).await,
        BackupCommand::SkipLost(it) => restore::skip_lost(it, args.admin_source, global).await,
        BackupCommand::Reclaim(it) => reclaim::run(it, args.admin_source, global).await,
        BackupCommand::Reset(admin) => reset(&admin, args.admin_source, global).await,
    }
}

async fn reset(admin: &AdminArgs, source: AdminSource, global: &GlobalArgs) -> Result<(), Failure> {
    #[derive(serde::Serialize)]
    struct Reset {
        timeline: u32,
    }
    let mut client = source.connect(admin, global).await?.client;
    let response = send_command(client.reset_object_storage(ResetObjectStorageRequest {})).await?;
    let reset = Reset {
        timeline: response.timeline,
    };
    global.stdout().print(&reset, |reset| {
        format!(
            "the cluster begins timeline {} and uploads all records again\n",
            reset.timeline
        )
    })
}
