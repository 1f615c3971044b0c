//! `chronik mirror failover`: takes over without the source, and shows what that loses.

use chronik_mirror::proto::{FailOverTopicsRequest, FailOverTopicsResponse, TopicState};
use clap::Args;
use serde::Serialize;

use super::args::TopicArgs;
use super::rows::{Lag, TopicRow, lines, rows, topic_table};
use super::session::Session;
use crate::admin_service::send_command;
use crate::output::count_of;
use crate::{Failure, exit};

#[derive(Debug, Args)]
#[command(group = TopicArgs::required())]
#[command(mut_arg("all", |it| it.help("All topics and groups; the mirror then ends")))]
pub(super) struct FailoverArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    topics: TopicArgs,
    /// Only show the topics, and the lag that would be lost
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Report {
    /// `failed over` or `would fail over`.
    outcome: &'static str,
    /// As they were before.
    topics: Vec<TopicRow>,
    #[serde(flatten)]
    lag: Lag,
    notes: Vec<String>,
}

impl Report {
    fn new(mut response: FailOverTopicsResponse, dry_run: bool) -> Self {
        // Their leaders no longer ask the source, so they see no new records there.
        for topic in &mut response.topics {
            if matches!(topic.state(), TopicState::Paused | TopicState::Failed) {
                topic.lag_records = topic.lag_records.filter(|it| *it > 0);
            }
        }
        Self {
            outcome: if dry_run {
                "would fail over"
            } else {
                "failed over"
            },
            lag: Lag::of(&response.topics),
            topics: rows(response.topics),
            notes: response.notes,
        }
    }

    fn topic_count(&self) -> String {
        count_of(self.topics.len() as u64, "topic")
    }

    fn lag_text(&self) -> String {
        match (self.lag.records, self.lag.unknown_topics) {
            (0, unknown @ 1..) => format!("unknown in {}", count_of(unknown, "topic")),
            _ => self.lag.to_string(),
        }
    }

    /// The topics, and what they lack.
    fn loss(&self) -> String {
        let notes = lines("note: ", &self.notes);
        if self.topics.is_empty() {
            return notes;
        }
        format!(
            "{}\nnot copied: {}; and what the source has accepted since its last answer\n{notes}",
            topic_table(&self.topics),
            self.lag_text()
        )
    }

    fn to_text(&self) -> String {
        format!("{}{} {}\n", self.loss(), self.outcome, self.topic_count())
    }
}

pub(super) async fn run(args: FailoverArgs, session: &Session<'_>) -> Result<(), Failure> {
    let send = async |dry_run| {
        let request = FailOverTopicsRequest {
            operator_epoch: None,
            name: args.name.clone(),
            topics: Some(args.topics.selection()),
            dry_run,
        };
        let response = send_command(session.client().fail_over_topics(request)).await?;
        Ok::<_, Failure>(Report::new(response, dry_run))
    };
    if !args.dry_run && !session.is_confirmed {
        let plan = send(true).await?;
        let action = format!(
            "fail over {}, and lose the lag ({})",
            plan.topic_count(),
            plan.lag_text()
        );
        session.confirm(&plan.loss(), &action)?;
    }
    let report = send(args.dry_run).await?;
    session.stdout().print(&report, Report::to_text)?;
    if !args.dry_run && !report.topics.is_empty() {
        exit::note(
            "keep clients away from the source: it accepts writes when it is back. If it is a Chronik cluster, run `chronik mirror create --fail-back` there",
        );
    }
    Ok(())
}
