//! `chronik backup reclaim`: takes the prefix back from a cluster that was restored from it.

use std::time::Duration;

use chronik_server::admin::backup_call_timeout;
use chronik_server::admin::proto::ReclaimPrefixRequest;
use clap::Args;
use serde::Serialize;

use super::report::BackupReport;
use crate::admin_service::{AdminArgs, AdminSource};
use crate::args::GlobalArgs;
use crate::{Failure, exit};

#[derive(Debug, Args)]
pub(super) struct ReclaimArgs {
    /// Take it at once, even if the other cluster still runs; that one's backups stop then
    #[arg(long)]
    force: bool,
    /// Take it even if the other cluster may have deleted records of tiered topics
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

#[derive(Serialize)]
struct Reclaimed {
    timeline: u32,
    backup: BackupReport,
}

pub(super) async fn run(
    args: ReclaimArgs,
    source: AdminSource,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let timeout = backup_call_timeout(Duration::from_mins(15));
    let admin = args.admin.with_request_timeout(timeout);
    let mut client = source.connect(&admin, global).await?.client;
    if !args.force {
        exit::note(
            "if another cluster has the prefix, it takes up to 30 s to see whether it still runs",
        );
    }
    let request = ReclaimPrefixRequest {
        force: args.force,
        accept_loss: args.accept_loss,
    };
    let response = client.reclaim_prefix(request).await?.into_inner();
    let reclaimed = Reclaimed {
        timeline: response.timeline,
        backup: response.backup.unwrap_or_default().into(),
    };
    global.stdout().print(&reclaimed, |it| {
        format!("the cluster owns its prefix\n{}", it.backup.to_text())
    })
}
