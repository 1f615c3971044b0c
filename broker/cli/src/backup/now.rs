//! `chronik backup now`: has the controller take a backup.

use std::time::Duration;

use chronik_client::units::{format_duration, parse_duration};
use clap::Args;

use super::report::BackupReport;
use crate::admin_service::{AdminArgs, AdminSource};
use crate::args::GlobalArgs;
use crate::{Failure, exit};
use chronik_server::admin::backup_call_timeout;
use chronik_server::admin::proto::CreateBackupRequest;

/// After this time, the user sees what the command waits for.
const REPORT_WAIT_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct NowArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
    /// How long to wait for uploads and open transactions, at most 1h; partitions that need longer are
    /// behind in the backup
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    timeout: Duration,
}

pub(super) async fn run(
    args: NowArgs,
    source: AdminSource,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    // The node that passes the call on gives up first, and says why.
    let call_timeout = backup_call_timeout(args.timeout) + Duration::from_mins(1);
    let admin = args.admin.with_request_timeout(call_timeout);
    let mut client = source.connect(&admin, global).await?.client;
    let mut response = std::pin::pin!(client.create_backup(CreateBackupRequest {
        timeout_ms: Some(u64::try_from(args.timeout.as_millis()).unwrap_or(u64::MAX)),
        forwarded: false,
    }));
    let in_time = tokio::time::timeout(REPORT_WAIT_AFTER, &mut response).await;
    let response = if let Ok(response) = in_time {
        response
    } else {
        exit::note(&format!(
            "waiting up to {} for uploads and open transactions; `chronik cluster status` shows what is left",
            format_duration(args.timeout)
        ));
        response.await
    };
    let response = response.map_err(|status| match status.code() {
        tonic::Code::Unimplemented => {
            Failure::Failed("the node runs a release without backups to an object store".to_owned())
        }
        _ => status.into(),
    });
    let report = BackupReport::from(response?.into_inner());
    global.stdout().print(&report, BackupReport::to_text)?;
    match report.partitions_behind {
        0 => Ok(()),
        _ => Err(Failure::Failed(
            "the backup is incomplete: it lacks the newest records of the partitions that are behind"
                .to_owned(),
        )),
    }
}
