//! The mirror commands that are one request each: `pause`, `resume`, `adopt`, `unfence` and `delete`.

use chronik_mirror::proto::{
    AdoptTopicsRequest, DeleteMirrorRequest, Fence, FenceTopicsRequest, PauseMirrorRequest,
    ResumeMirrorRequest,
};
use clap::Args;

use super::args::TopicArgs;
use super::session::Session;
use crate::admin_service::send_command;
use crate::output::{ActionResult, count_of};
use crate::{Failure, exit};

#[derive(Debug, Args)]
#[command(mut_arg("all", |it| it.help("The whole mirror, with its groups, ACLs and quotas (default)")))]
pub(super) struct PauseArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    topics: TopicArgs,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
#[command(group = TopicArgs::required())]
#[command(mut_arg("all", |it| it.help("Each topic that the mirror includes, and that has the same id at the source")))]
pub(super) struct AdoptArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    topics: TopicArgs,
    /// Also adopt topics of which the source keeps less; they lose those records here
    #[arg(long)]
    accept_loss: bool,
    /// Only show the topics that would be adopted
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
#[command(group = TopicArgs::required())]
pub(super) struct UnfenceArgs {
    #[command(flatten)]
    topics: TopicArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Name of the mirror
    name: String,
    /// Only show the topics that would stay read-only
    #[arg(long)]
    dry_run: bool,
}

impl PauseArgs {
    /// Prints the topics that have changed, after the mirror if all of it was meant.
    fn print(
        self,
        outcome: &'static str,
        topics: Vec<String>,
        session: &Session<'_>,
    ) -> Result<(), Failure> {
        let whole = self.topics.selection().all;
        let mirror = whole.then(|| ActionResult::new(outcome, "mirror", self.name));
        print_topics(mirror, outcome, topics, session)
    }
}

pub(super) async fn pause(args: PauseArgs, session: &Session<'_>) -> Result<(), Failure> {
    let request = PauseMirrorRequest {
        operator_epoch: None,
        name: args.name.clone(),
        topics: Some(args.topics.selection()),
        dry_run: args.dry_run,
    };
    let changed = send_command(session.client().pause_mirror(request)).await?;
    let outcome = if args.dry_run {
        "would pause"
    } else {
        "paused"
    };
    args.print(outcome, changed.topics, session)
}

pub(super) async fn resume(args: PauseArgs, session: &Session<'_>) -> Result<(), Failure> {
    let request = ResumeMirrorRequest {
        operator_epoch: None,
        name: args.name.clone(),
        topics: Some(args.topics.selection()),
        dry_run: args.dry_run,
    };
    let changed = send_command(session.client().resume_mirror(request)).await?;
    let outcome = if args.dry_run {
        "would resume"
    } else {
        "resumed"
    };
    args.print(outcome, changed.topics, session)
}

pub(super) async fn adopt(args: AdoptArgs, session: &Session<'_>) -> Result<(), Failure> {
    let request = AdoptTopicsRequest {
        operator_epoch: None,
        name: args.name,
        topics: Some(args.topics.selection()),
        dry_run: args.dry_run,
        accept_loss: args.accept_loss,
    };
    let changed = send_command(session.client().adopt_topics(request)).await?;
    for note in &changed.notes {
        exit::note(note);
    }
    let outcome = if args.dry_run {
        "would adopt"
    } else {
        "adopted"
    };
    print_topics(None, outcome, changed.topics, session)
}

pub(super) async fn unfence(args: UnfenceArgs, session: &Session<'_>) -> Result<(), Failure> {
    let request = FenceTopicsRequest {
        operator_epoch: None,
        topics: Some(args.topics.selection()),
        fence: Fence::None.into(),
    };
    let changed = send_command(session.client().fence_topics(request)).await?;
    print_topics(None, "unfenced", changed.topics, session)
}

pub(super) async fn delete(args: DeleteArgs, session: &Session<'_>) -> Result<(), Failure> {
    let name = args.name;
    let request = DeleteMirrorRequest {
        operator_epoch: None,
        name: name.clone(),
        dry_run: args.dry_run,
    };
    let response = send_command(session.client().delete_mirror(request)).await?;
    let (outcome, left) = if args.dry_run {
        ("would delete", "would leave read-only")
    } else {
        ("deleted", "left read-only")
    };
    let read_only = response.read_only_topics.len() as u64;
    let mirror = ActionResult::new(outcome, "mirror", &name);
    print_topics(Some(mirror), left, response.read_only_topics, session)?;
    if read_only > 0 && !args.dry_run {
        let purpose = format!("to make {} writable", count_of(read_only, "topic"));
        session.suggest(&purpose, &format!("failover {name} --all"));
    }
    Ok(())
}

/// Prints a result for each topic, after that of the mirror.
pub(super) fn print_topics(
    mirror: Option<ActionResult>,
    outcome: &'static str,
    topics: Vec<String>,
    session: &Session<'_>,
) -> Result<(), Failure> {
    let result = |topic| ActionResult::new(outcome, "topic", topic);
    let topics = topics.into_iter().map(result);
    let results: Vec<ActionResult> = mirror.into_iter().chain(topics).collect();
    if results.is_empty() {
        exit::note("there was nothing to do");
    }
    session.stdout().print_results(&results)
}
