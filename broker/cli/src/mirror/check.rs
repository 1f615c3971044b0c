//! `chronik mirror check`: what a mirror would copy, and what it would not.

use chronik_base::io::printable::escape;
use chronik_mirror::proto::{
    CheckMirrorRequest, CheckMirrorResponse, ImpliedSpec, MirrorSpec, Severity,
};
use clap::Args;
use serde::Serialize;

use super::args::SpecArgs;
use super::rows::{FindingRow, rows};
use super::session::Session;
use crate::Failure;
use crate::output::{count_of, table};

#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// Name of the mirror, and of its properties file; without further flags, the mirror must exist
    name: String,
    #[command(flatten)]
    spec: SpecArgs,
}

#[derive(Serialize)]
struct Report {
    source_cluster_id: String,
    source_brokers: u32,
    topics: Vec<TopicRow>,
    groups: Vec<String>,
    acls: u32,
    quotas: u32,
    /// The most severe last, where a person sees them.
    findings: Vec<FindingRow>,
}

#[derive(Serialize)]
struct TopicRow {
    name: String,
    partitions: u32,
    records: u64,
}

impl From<CheckMirrorResponse> for Report {
    fn from(mut it: CheckMirrorResponse) -> Self {
        it.findings.sort_by_key(|finding| finding.severity);
        let topics = it.topics.into_iter().map(|topic| TopicRow {
            name: topic.name,
            partitions: topic.partitions,
            records: topic.records,
        });
        Self {
            source_cluster_id: it.source_cluster_id,
            source_brokers: it.source_brokers,
            topics: topics.collect(),
            groups: it.groups,
            acls: it.acls,
            quotas: it.quotas,
            findings: rows(it.findings),
        }
    }
}

impl Report {
    fn to_text(&self) -> String {
        let mut text = format!(
            "the source is cluster {}, with {}\na mirror would copy {}, the offsets of {}, {} and {}\n",
            escape(&self.source_cluster_id),
            count_of(self.source_brokers.into(), "broker"),
            count_of(self.topics.len() as u64, "topic"),
            count_of(self.groups.len() as u64, "group"),
            count_of(self.acls.into(), "ACL"),
            count_of(self.quotas.into(), "quota"),
        );
        if !self.topics.is_empty() {
            let cells = self.topics.iter().map(|it| {
                let (partitions, records) = (it.partitions.to_string(), it.records.to_string());
                vec![it.name.clone(), partitions, records]
            });
            text.extend(["\n", &table(&["TOPIC", "PARTITIONS", "RECORDS"], cells)]);
        }
        if !self.groups.is_empty() {
            let cells = self.groups.iter().map(|it| vec![it.clone()]);
            text.extend(["\n", &table(&["GROUP"], cells)]);
        }
        if !self.findings.is_empty() {
            text.push('\n');
            text.extend(self.findings.iter().map(FindingRow::line));
        }
        text
    }
}

pub(super) async fn run(args: CheckArgs, session: &Session<'_>) -> Result<(), Failure> {
    if args.spec.is_empty() {
        return check(args.name, None, ImpliedSpec::default(), session).await;
    }
    let (spec, implied) = args
        .spec
        .for_new_mirror(session.running_spec(&args.name).await?);
    check(args.name, Some(spec), implied, session).await
}

/// Prints what a mirror with this spec would copy, or else the existing one. Fails if something would not
/// move.
pub(super) async fn check(
    name: String,
    spec: Option<MirrorSpec>,
    implied: ImpliedSpec,
    session: &Session<'_>,
) -> Result<(), Failure> {
    let request = CheckMirrorRequest {
        name,
        spec,
        implied: Some(implied),
    };
    let response = session.client().check_mirror(request).await?.into_inner();
    let findings = response.findings.iter();
    let errors = findings
        .filter(|it| it.severity() == Severity::Error)
        .count();
    let report = Report::from(response);
    session.stdout().print(&report, Report::to_text)?;
    match errors {
        0 => Ok(()),
        _ => Err(Failure::Failed(format!(
            "{}: not everything would move",
            count_of(errors as u64, "error")
        ))),
    }
}
