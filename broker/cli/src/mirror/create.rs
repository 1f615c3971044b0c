//! `chronik mirror create` and `alter`.

use chronik_mirror::proto::{
    AdoptTopicsRequest, AlterMirrorRequest, CreateMirrorRequest, ImpliedSpec, Mirror, MirrorTopic,
    TopicSelection, TopicState,
};
use clap::Args;

use super::args::{SPEC, SpecArgs, WaitArgs};
use super::session::Session;
use super::{catch_up, check};
use crate::admin_service::send_command;
use crate::output::{ActionResult, count_of};
use crate::{Failure, exit};

#[derive(Debug, Args)]
#[command(mut_arg("topics", |it| it.required(true)))]
pub(super) struct CreateArgs {
    /// Name of the mirror, and of its properties file
    name: String,
    #[command(flatten)]
    spec: SpecArgs,
    /// After a failover, at the former source: make the topics that have the same ids in both clusters
    /// read-only copies of those in the other
    #[arg(long)]
    fail_back: bool,
    /// With --fail-back, also topics of which the other cluster keeps less; they lose those records here
    #[arg(long, requires = "fail_back")]
    accept_loss: bool,
    #[command(flatten)]
    wait: WaitArgs,
    /// Only check what would be copied, as `chronik mirror check` does
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
}

#[derive(Debug, Args)]
#[command(mut_group(SPEC, |it| it.required(true)))]
pub(super) struct AlterArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    spec: SpecArgs,
    /// Only check what would be copied, as `chronik mirror check` does
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: CreateArgs, session: &mut Session<'_>) -> Result<(), Failure> {
    let name = args.name;
    let (spec, implied) = args.spec.for_new_mirror(session.running_spec(&name).await?);
    if args.dry_run {
        return check::check(name, Some(spec), implied, session).await;
    }
    let request = CreateMirrorRequest {
        operator_epoch: None,
        name: name.clone(),
        spec: Some(spec),
        implied: Some(implied),
    };
    let response = send_command(session.client().create_mirror(request)).await?;
    let outcome = if response.created {
        "created"
    } else {
        "unchanged"
    };
    let source = format!("it copies cluster {}", response.source_cluster_id);
    let mut results = vec![ActionResult::new(outcome, "mirror", &name).with_detail(source)];
    let adopted = if args.fail_back {
        let adopted = adopt_all(&name, args.accept_loss, session).await;
        adopted.map(|it| results.extend(it))
    } else {
        Ok(())
    };
    // The mirror exists even if its topics were not adopted.
    session.stdout().print_results(&results)?;
    adopted?;
    for finding in response.findings {
        exit::note(&format!("{}: {}", finding.subject, finding.message));
    }
    if let Some(timeout) = args.wait.timeout() {
        let request = catch_up::request_for(&name);
        let (mirror, outcome) = catch_up::wait(&request, timeout, session).await?;
        outcome?;
        // No failure, because the source may get its topics later.
        if mirror.topics.is_empty() {
            let purpose = "warning: the mirror has no topics, so it copies no records; see";
            session.suggest(purpose, &format!("check {name}"));
            return Ok(());
        }
        if let Some(promoted) = promoted_topics(&mirror) {
            let mut states = mirror.topics.iter().map(MirrorTopic::state);
            if states.all(|it| it == TopicState::Stopped) {
                return Err(Failure::Failed(format!("nothing is copied; {promoted}")));
            }
            exit::note(&promoted);
        }
        exit::note("the mirror has caught up");
    } else {
        if let Some(promoted) = promoted_topics(&session.describe(&name).await?) {
            exit::note(&promoted);
        }
        session.suggest("to follow it", &format!("describe {name} --watch"));
    }
    Ok(())
}

/// A warning about the topics that an earlier mirror of this name has promoted or failed over. They stay
/// writable, and so are no standby of the source's.
fn promoted_topics(mirror: &Mirror) -> Option<String> {
    let states = mirror.topics.iter().map(MirrorTopic::state);
    let count = states.filter(|it| *it == TopicState::Stopped).count();
    (count > 0).then(|| {
        format!(
            "this cluster has taken over {}; to follow the source again and refuse writes here, repeat the command with --fail-back",
            count_of(count as u64, "topic")
        )
    })
}

async fn adopt_all(
    name: &str,
    accept_loss: bool,
    session: &Session<'_>,
) -> Result<Vec<ActionResult>, Failure> {
    let request = AdoptTopicsRequest {
        operator_epoch: None,
        name: name.to_owned(),
        topics: Some(TopicSelection {
            all: true,
            names: Vec::new(),
        }),
        dry_run: false,
        accept_loss,
    };
    let adopted = send_command(session.client().adopt_topics(request)).await?;
    for note in &adopted.notes {
        exit::note(note);
    }
    let result = |topic| ActionResult::new("adopted", "topic", topic);
    Ok(adopted.topics.into_iter().map(result).collect())
}

pub(super) async fn alter(args: AlterArgs, session: &Session<'_>) -> Result<(), Failure> {
    let name = args.name;
    let old = session.describe(&name).await?.spec.unwrap_or_default();
    let new = args.spec.apply_to(old.clone());
    if args.dry_run {
        return check::check(name, Some(new), ImpliedSpec::default(), session).await;
    }
    let asks_for_minimum = new.min_insync_replicas && !old.min_insync_replicas;
    let outcome = if new == old { "unchanged" } else { "changed" };
    let request = AlterMirrorRequest {
        operator_epoch: None,
        name: name.clone(),
        spec: Some(new),
    };
    send_command(session.client().alter_mirror(request)).await?;
    if asks_for_minimum
        && (session.running_spec(&name).await?).is_some_and(|it| !it.min_insync_replicas)
    {
        return Err(Failure::Failed(
            "--min-insync-replicas needs cluster version 7, and any other change was made without it; see: chronik cluster upgrade".to_owned(),
        ));
    }
    let result = ActionResult::new(outcome, "mirror", name);
    session.stdout().print_results(&[result])
}
