//! `chronik mirror promote` and `reverse`: the planned ways to take over, which lose nothing.

use std::path::PathBuf;
use std::time::Duration;

use chronik_client::units::parse_duration;
use chronik_mirror::proto::{
    CancelPromotionRequest, PromoteGroupsRequest, PromoteTopicsRequest, PromoteTopicsResponse,
};
use chronik_mirror::reversal::{
    self, PollOptions, Progress, PromotionResult, Reversal, ReversalError,
};
use clap::{ArgGroup, Args, ValueEnum};
use serde::Serialize;
use tonic::{Response, Status};

use super::args::TopicArgs;
use super::change::print_topics;
use super::progress::StatusLine;
use super::rows::{Lag, lines};
use super::session::Session;
use crate::admin_service::{AdminArgs, send_command};
use crate::args::parse_addresses;
use crate::output::{ActionResult, count_of};
use crate::replica_moves::wait_unless_interrupted;
use crate::{Failure, exit};

/// Without a terminal, a promotion that ends sooner does not say what it waits for.
const SHOW_AFTER: Duration = Duration::from_secs(2);
/// Clients may be cut off already, so the promotion does not wait long for its preview.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
const ALL_HELP: &str = "All topics and groups; the mirror then ends";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").args(["topic", "all", "group", "cancel"]).required(true))]
#[command(mut_arg("all", |it| it.help(ALL_HELP)))]
pub(super) struct PromoteArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    topics: TopicArgs,
    /// Let the members of this group join now, although it has members at the source or its offsets are
    /// behind; they may read records again; may be repeated
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["timeout", "fence", "accept_loss", "dry_run"])]
    group: Vec<String>,
    /// End the running promotion; its topics go back to mirroring
    #[arg(long, conflicts_with_all = ["timeout", "fence", "accept_loss", "dry_run"])]
    cancel: bool,
    /// How long to wait for the source's writers to stop, and for the last records
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_timeout)]
    timeout: Duration,
    /// How to stop writes at the source. Producers there get an error, and super users go on
    #[arg(long, value_name = "HOW", value_enum, default_value = "auto")]
    fence: FenceKind,
    /// Also promote topics that lack older records which the source still has, and although promoted groups
    /// without members lack offsets
    #[arg(long)]
    accept_loss: bool,
    /// Only list the obstacles and notes that there are now; exit code 1 if there are obstacles
    #[arg(long)]
    dry_run: bool,
}

/// The values of `--fence`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum FenceKind {
    /// With an ACL that denies Write, once the writers have stopped, and only where the source allows it
    Auto,
    /// With that ACL at once, which stops running writers; refuses topics that can't be fenced
    Acl,
    /// Change nothing at the source
    None,
}

#[derive(Debug, Args)]
#[command(group = TopicArgs::required())]
#[command(mut_arg("all", |it| it.help(ALL_HELP)))]
pub(super) struct ReverseArgs {
    /// Name of the mirror; the one in the other direction gets the same
    name: String,
    #[command(flatten)]
    topics: TopicArgs,
    /// gRPC addresses of one or more nodes of the source
    #[arg(long, value_name = "HOST:PORT[,…]", value_parser = parse_addresses)]
    source_grpc: String,
    /// Like --tls-dir, for the source
    #[arg(long, value_name = "DIR")]
    source_tls_dir: Option<PathBuf>,
    /// How long to wait for open transactions, and for the last records
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_timeout)]
    timeout: Duration,
    /// Also promote topics that lack older records which the source still has; the source then deletes them
    /// too. Also go on although promoted groups without members lack offsets
    #[arg(long)]
    accept_loss: bool,
}

/// The service takes 0 for its default.
fn parse_timeout(text: &str) -> Result<Duration, String> {
    match parse_duration(text).map_err(|why| why.to_string())? {
        timeout if timeout < Duration::from_secs(1) => Err("must be at least 1s".to_owned()),
        timeout => Ok(timeout),
    }
}

/// How a promotion has ended, or would end.
#[derive(Debug, Default, Serialize)]
struct Report {
    /// `promoted`, `would promote`, `unchanged` or `refused`.
    outcome: &'static str,
    topics: Vec<String>,
    obstacles: Vec<String>,
    notes: Vec<String>,
}

impl Report {
    fn to_text(&self) -> String {
        let topics = match self.outcome {
            "unchanged" => "no topic was left to promote\n".to_owned(),
            outcome => lines(&format!("{outcome} topic "), &self.topics),
        };
        topics + &lines("obstacle: ", &self.obstacles) + &lines("note: ", &self.notes)
    }

    /// Prints the report. Fails if it has obstacles, with `consequence` in the message.
    fn finish(self, consequence: &str, session: &Session<'_>) -> Result<(), Failure> {
        session.stdout().print(&self, Self::to_text)?;
        if self.obstacles.is_empty() {
            return Ok(());
        }
        let count = count_of(self.obstacles.len() as u64, "obstacle");
        Err(Failure::Failed(format!("{count}: {consequence}")))
    }
}

pub(super) async fn run(args: PromoteArgs, session: &Session<'_>) -> Result<(), Failure> {
    if args.cancel {
        return cancel(args.name, session).await;
    }
    if args.topics.is_empty() {
        return promote_groups(args.name, args.group, session).await;
    }
    let name = args.name;
    let request = PromoteTopicsRequest {
        operator_epoch: None,
        name: name.clone(),
        topics: Some(args.topics.selection()),
        timeout_ms: u64::try_from(args.timeout.as_millis()).unwrap_or(u64::MAX),
        fence_with_acl: args.fence == FenceKind::Acl,
        fence_at_end: args.fence == FenceKind::Auto,
        dry_run: args.dry_run,
        accept_loss: args.accept_loss,
    };
    if args.dry_run {
        return list_obstacles(request, session).await;
    }
    announce(&request, session).await;
    let still_running = format!(
        "the promotion continues in the background, until it succeeds or its time is up; see: {}; to cancel it: {}",
        session.command(&format!("describe {name}")),
        session.command(&format!("promote {name} --cancel")),
    );
    let promotion = async {
        let line = StatusLine::new(SHOW_AFTER);
        let show = |step: Progress<'_>| show_step(&line, &step);
        let mut client = session.client();
        Ok(reversal::promote_and_wait(&mut client, request, PollOptions::default(), &show).await)
    };
    let outcome = wait_unless_interrupted(&still_running, promotion).await?;
    report(outcome)?.finish("nothing was promoted, and mirroring continues", session)
}

pub(super) async fn reverse(args: ReverseArgs, session: &Session<'_>) -> Result<(), Failure> {
    let source = AdminArgs::new(args.source_grpc, args.source_tls_dir);
    let source = source.connect().await.map_err(|why| {
        let why = why.to_string().replace("--admin", "--source-grpc");
        let why = why.replace("--tls-dir", "--source-tls-dir");
        Failure::Failed(format!("the source: {why}"))
    })?;
    let reversal = Reversal {
        name: args.name,
        topics: args.topics.selection(),
        timeout: args.timeout,
        accepts_loss: args.accept_loss,
        polling: PollOptions::default(),
    };
    let interrupted = "the reversal is not finished, and the source may refuse writes; repeat this command to finish it";
    let steps = async {
        let line = StatusLine::new(SHOW_AFTER);
        let show = |step: Progress<'_>| show_step(&line, &step);
        let (mut here, mut there) = (session.client(), source.mirrors.clone());
        Ok(reversal::reverse(&mut here, &mut there, &reversal, &show).await)
    };
    let outcome = wait_unless_interrupted(interrupted, steps).await?;
    let refused = "nothing was promoted, and the source accepts writes";
    report(outcome)?.finish(refused, session)?;
    exit::note(&format!(
        "the former source mirrors this cluster now; see: chronik mirror describe {}{}",
        reversal.name,
        source.admin_flag()
    ));
    Ok(())
}

fn report(outcome: Result<PromotionResult, ReversalError>) -> Result<Report, Failure> {
    match outcome {
        Ok(PromotionResult { topics, notes }) => Ok(Report {
            outcome: if topics.is_empty() {
                "unchanged"
            } else {
                "promoted"
            },
            topics,
            notes,
            ..Report::default()
        }),
        Err(ReversalError::Refused { obstacles }) if !obstacles.is_empty() => Ok(Report {
            outcome: "refused",
            obstacles,
            ..Report::default()
        }),
        Err(ReversalError::Call(status)) => Err(status.into()),
        Err(why) => Err(Failure::Failed(why.to_string())),
    }
}

fn show_step(line: &StatusLine, step: &Progress<'_>) {
    let text = match step {
        Progress::Noted(note) => return line.note(note),
        Progress::CheckingSource => "checking that the source can mirror this cluster".to_owned(),
        Progress::Fencing => "stopping the writes at the source".to_owned(),
        Progress::Draining { open_transactions } => format!(
            "waiting for the open transactions in {} at the source",
            count_of((*open_transactions).into(), "partition")
        ),
        Progress::Verifying(mirror) => {
            let promotion = mirror.promotion.as_ref();
            match promotion.map_or(&[][..], |it| &it.obstacles) {
                [] => format!("verifying; lag {}", Lag::of(&mirror.topics)),
                [only] => format!("verifying: {only}"),
                [first, more @ ..] => format!("verifying: {first} (and {} more)", more.len()),
            }
        }
        Progress::MirroringBack => "making the source mirror this cluster".to_owned(),
        Progress::Unfencing => "allowing writes at the source again".to_owned(),
    };
    line.show(&text);
}

/// Says what the copy lacks while the promotion can still be cancelled. If that fails, the promotion
/// reports the same error, or the same notes at its end.
async fn announce(request: &PromoteTopicsRequest, session: &Session<'_>) {
    let dry_run = PromoteTopicsRequest {
        dry_run: true,
        ..request.clone()
    };
    let mut client = session.client();
    for note in preview_notes(Box::pin(client.promote_topics(dry_run))).await {
        exit::note(&note);
    }
}

async fn preview_notes(
    dry_run: impl Future<Output = Result<Response<PromoteTopicsResponse>, Status>>,
) -> Vec<String> {
    match tokio::time::timeout(ANNOUNCE_TIMEOUT, dry_run).await {
        Ok(Ok(response)) => response.into_inner().promotion.unwrap_or_default().notes,
        Ok(Err(_)) => Vec::new(),
        Err(_elapsed) => vec![
            "the preview of what the copy lacks took too long; see the result, or --dry-run"
                .to_owned(),
        ],
    }
}

async fn list_obstacles(
    request: PromoteTopicsRequest,
    session: &Session<'_>,
) -> Result<(), Failure> {
    let response = session.client().promote_topics(request).await?.into_inner();
    let promotion = response.promotion.unwrap_or_default();
    let (outcome, topics) = if !promotion.obstacles.is_empty() {
        ("refused", Vec::new())
    } else if response.topics.is_empty() {
        ("unchanged", Vec::new())
    } else {
        ("would promote", response.topics)
    };
    let report = Report {
        outcome,
        topics,
        obstacles: promotion.obstacles,
        notes: promotion.notes,
    };
    report.finish("a promotion would not succeed now", session)
}

async fn cancel(name: String, session: &Session<'_>) -> Result<(), Failure> {
    let request = CancelPromotionRequest {
        operator_epoch: None,
        name: name.clone(),
    };
    let changed = send_command(session.client().cancel_promotion(request)).await?;
    let topics = changed.topics;
    let cancelled = (!topics.is_empty()).then(|| ActionResult::new("cancelled", "promotion", name));
    print_topics(cancelled, "resumed", topics, session)
}

async fn promote_groups(
    name: String,
    groups: Vec<String>,
    session: &Session<'_>,
) -> Result<(), Failure> {
    let result = |group| ActionResult::new("promoted", "group", group);
    let results: Vec<ActionResult> = groups.iter().map(result).collect();
    let request = PromoteGroupsRequest {
        operator_epoch: None,
        name,
        groups,
    };
    send_command(session.client().promote_groups(request)).await?;
    session.stdout().print_results(&results)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn mirror_rule_21_a_preview_that_takes_too_long_says_so() {
        let notes = preview_notes(std::future::pending()).await;
        assert!(notes[0].contains("--dry-run"), "{notes:?}");
    }
}
