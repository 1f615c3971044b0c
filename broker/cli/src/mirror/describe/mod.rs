//! `chronik mirror describe` and `list`.

mod text;

use std::time::Duration;

use chronik_base::io::signals::StopSignals;
use chronik_mirror::proto::{DescribeMirrorsRequest, Mirror, MirrorPartition};
use clap::Args;

use super::args::WaitArgs;
use super::catch_up;
use super::progress::CopyProgress;
use super::rows::{MirrorRow, lag_time};
use super::session::{POLL_INTERVAL, Session, request_for};
use super::status::{MirrorSummary, fence_line};
use crate::output::cell_or_dash;
use crate::{Failure, exit};

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Name of the mirror
    name: String,
    /// List all partitions, and not only those with a problem
    #[arg(long)]
    partitions: bool,
    /// Show the progress of each topic until Ctrl-C is pressed
    #[arg(long, conflicts_with = "wait")]
    watch: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn run(args: DescribeArgs, session: &mut Session<'_>) -> Result<(), Failure> {
    let name = args.name;
    let timeout = args.wait.timeout();
    let request = DescribeMirrorsRequest {
        name: name.clone(),
        partitions: args.partitions || timeout.is_some(),
        groups: true,
    };
    let (mut mirror, outcome) = match timeout {
        Some(timeout) => catch_up::wait(&request, timeout, session).await?,
        None if args.watch => (watch(&request, session).await?, Ok(())),
        None => (session.describe_with(request).await?, Ok(())),
    };
    if !args.partitions {
        for topic in &mut mirror.topics {
            topic.partitions.retain(has_problem);
        }
    }
    let mut partitions = mirror.topics.iter().flat_map(|it| &it.partitions);
    let has_diverged = partitions.any(|it| it.diverged_at.is_some());
    let to_text = |it: &MirrorRow| text::to_text(it, args.partitions);
    session.stdout().print(&MirrorRow::from(mirror), to_text)?;
    if has_diverged {
        let purpose = "to see the records that the source lacks";
        session.suggest(purpose, &format!("recover {name}"));
    }
    outcome
}

fn has_problem(partition: &MirrorPartition) -> bool {
    !partition.failure.is_empty() || !partition.error.is_empty() || partition.missed_offsets > 0
}

/// Shows the progress until a stop signal arrives, and returns the last description.
async fn watch(
    request: &DescribeMirrorsRequest,
    session: &mut Session<'_>,
) -> Result<Mirror, Failure> {
    let mut mirror = session.poll(request).await?;
    let mut stop = StopSignals::listen()?;
    let mut progress = CopyProgress::new(Duration::ZERO);
    loop {
        progress.show(&mirror);
        let next = async {
            tokio::time::sleep(POLL_INTERVAL).await;
            session.poll(request).await
        };
        tokio::select! {
            next = next => mirror = next?,
            _ = stop.next() => return Ok(mirror),
        }
    }
}

pub(super) async fn list(session: &Session<'_>) -> Result<(), Failure> {
    let response = session.client().describe_mirrors(request_for("")).await?;
    let response = response.into_inner();
    let rows: Vec<MirrorSummary> = response.mirrors.iter().map(Into::into).collect();
    let headings = [
        "MIRROR", "SOURCE", "PHASE", "TOPICS", "PROMOTED", "FAILED", "LAG", "LAG-TIME",
    ];
    let out = session.stdout().if_empty("there are no mirrors");
    out.print_table(&headings, &rows, |it| {
        let is_known = it.lag.is_none_or(|lag| lag.unknown_topics == 0);
        let at_least = if is_known { "" } else { "+" };
        vec![
            it.name.clone(),
            it.source_cluster_id.clone(),
            it.phase.to_owned(),
            it.topics.to_string(),
            it.promoted_topics.to_string(),
            it.failed_topics.to_string(),
            cell_or_dash(it.lag.map(|lag| format!("{}{at_least}", lag.records))),
            cell_or_dash(it.lag.map(|lag| format!("{}{at_least}", lag_time(lag.ms)))),
        ]
    })?;
    for row in &rows {
        if let Some(why) = &row.source_error {
            exit::note(&format!("mirror {} can't read its source: {why}", row.name));
        }
    }
    if let Some(line) = fence_line(&response.fenced_topics) {
        exit::note(&line);
    }
    Ok(())
}
