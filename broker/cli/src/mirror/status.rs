//! Mirrors in one line each, for `chronik mirror list` and `chronik cluster status`.

use std::time::Duration;

use chronik_base::io::printable::escape;
use chronik_mirror::proto::{Mirror, MirrorPhase, Severity, TopicState};
use serde::Serialize;
use tonic::{Code, Status};

use super::rows::{Lag, phase_name};
use super::session::request_for;
use crate::admin_service::AdminConnection;
use crate::output::count_of;

/// The status of a cluster is needed most when nodes hang, and must not wait long for their lag.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize)]
pub(super) struct MirrorSummary {
    pub(super) name: String,
    pub(super) source_cluster_id: String,
    pub(super) phase: &'static str,
    pub(super) source_error: Option<String>,
    pub(super) topics: u64,
    /// Also those that were failed over.
    pub(super) promoted_topics: u64,
    pub(super) failed_topics: u64,
    /// Written at the source after a promotion.
    late_records: u64,
    /// The findings about what is not copied.
    errors: u64,
    #[serde(flatten)]
    pub(super) lag: Option<Lag>,
}

impl From<&Mirror> for MirrorSummary {
    fn from(mirror: &Mirror) -> Self {
        let topics = &mirror.topics;
        let count = |state| topics.iter().filter(|it| it.state() == state).count() as u64;
        let findings = mirror.findings.iter();
        let late = topics.iter().map(|it| it.late_records);
        Self {
            name: mirror.name.clone(),
            source_cluster_id: mirror.source_cluster_id.clone(),
            phase: phase_name(mirror.phase()),
            source_error: Some(mirror.source_error.clone()).filter(|it| !it.is_empty()),
            topics: topics.len() as u64,
            promoted_topics: count(TopicState::Stopped),
            failed_topics: count(TopicState::Failed),
            late_records: late.fold(0, u64::saturating_add),
            errors: findings
                .filter(|it| it.severity() == Severity::Error)
                .count() as u64,
            lag: Lag::of_mirror(mirror),
        }
    }
}

impl MirrorSummary {
    /// `None` if the mirror has ended, and nothing is wrong.
    fn line(&self) -> Option<String> {
        let name = &self.name;
        let problem = if self.late_records > 0 {
            let records = count_of(self.late_records, "record");
            Some(format!("the source got {records} after the promotion"))
        } else if self.phase == phase_name(MirrorPhase::Ended) {
            return None;
        } else if self.failed_topics > 0 {
            Some(format!("{} failed", count_of(self.failed_topics, "topic")))
        } else if self.source_error.is_some() {
            Some("it can't read the source".to_owned())
        } else {
            (self.errors > 0).then(|| "not all is copied".to_owned())
        };
        let line = match problem {
            Some(problem) => {
                format!("mirror {name}: {problem}; `chronik mirror describe {name}` has details")
            }
            None => format!(
                "mirror {name} is {}: {}, lag {}",
                self.phase,
                count_of(self.topics - self.promoted_topics, "topic"),
                self.lag?
            ),
        };
        Some(escape(&line).into_owned())
    }
}

/// The part of `chronik cluster status` about mirrors.
#[derive(Debug, Default, Serialize)]
pub(crate) struct MirrorsStatus {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mirrors: Vec<MirrorSummary>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fenced_topics: Vec<String>,
}

impl MirrorsStatus {
    pub(crate) async fn fetch(connection: &AdminConnection) -> Result<Self, Status> {
        let mut client = connection.mirrors.clone();
        let answer = client.describe_mirrors(request_for(""));
        match tokio::time::timeout(STATUS_TIMEOUT, answer).await {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                Ok(Self {
                    mirrors: response.mirrors.iter().map(Into::into).collect(),
                    fenced_topics: response.fenced_topics,
                })
            }
            // The node runs a release without mirrors.
            Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(Self::default()),
            Ok(Err(status)) => Err(status),
            Err(_elapsed) => Err(Status::deadline_exceeded("no answer in time")),
        }
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let mirrors = self.mirrors.iter().filter_map(MirrorSummary::line);
        mirrors.chain(fence_line(&self.fenced_topics))
    }
}

/// Says that topics accept no writes, if there are such topics.
pub(super) fn fence_line(topics: &[String]) -> Option<String> {
    let others = match topics.len() {
        0 | 1 => String::new(),
        count => format!(" and {}", count_of(count as u64 - 1, "other topic")),
    };
    Some(format!(
        "writes to {}{others} are fenced by `chronik mirror reverse` at the other cluster; if it was interrupted, repeat it",
        escape(topics.first()?)
    ))
}
