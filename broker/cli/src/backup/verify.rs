//! `chronik backup verify`: checks the objects of a backup.

use std::collections::BTreeSet;

use chronik_base::io::printable::escape;
use chronik_client::units::format_size;
use chronik_core::metadata::BackupId;
use chronik_remote::backup::{self, Backup, Problem, VerifyDepth};
use chronik_remote::store::Store;
use clap::Args;
use serde::Serialize;

use super::report::BackupReport;
use super::store::StoreArgs;
use crate::Failure;
use crate::output::{Output, count_of};
use crate::progress::byte_progress;
use chronik_server::admin::describe_backup;

const WHAT_FOLLOWS: &str = "if its cluster runs with cluster version 5 or later, the hourly checks find this loss in their newest backup: the next one, or for damaged records in a large backup a later one; leaders then upload again what they still have, for the backups after that; see: chronik cluster status";

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// The backup's name, as `chronik backup list` shows it
    #[arg(value_name = "NAME", default_value = "latest")]
    name: String,
    /// Also download all records and check their checksums; otherwise only manifests and indexes are read
    #[arg(long)]
    records: bool,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Serialize)]
struct VerifyReport {
    backup: BackupReport,
    records_checked: bool,
    objects: u64,
    bytes: u64,
    problems: Vec<ProblemRow>,
}

#[derive(Serialize)]
struct ProblemRow {
    topic: String,
    partition: i32,
    key: String,
    /// `missing` or `damaged`.
    problem: &'static str,
    reason: String,
}

impl ProblemRow {
    fn new(backup: &Backup, problem: Problem) -> Self {
        let id = problem.partition;
        let topic = backup.image.topic_by_id(id.topic);
        Self {
            topic: topic.map_or_else(|| id.topic.to_string(), |it| it.name.to_string()),
            partition: id.partition.get(),
            key: problem.key,
            problem: if problem.is_missing {
                "missing"
            } else {
                "damaged"
            },
            reason: problem.reason,
        }
    }
}

impl VerifyReport {
    fn to_text(&self) -> String {
        let problems = self.problems.iter().map(|it| {
            let (topic, reason) = (escape(&it.topic), escape(&it.reason));
            format!("{}: {topic}:{}: {reason}\n", it.problem, it.partition)
        });
        // Many partitions may share an object.
        let lost: BTreeSet<_> = self.problems.iter().map(|it| &it.key).collect();
        let summary = format!(
            "checked the {} of {} with {}: {}\n",
            if self.records_checked {
                "indexes and records"
            } else {
                "indexes"
            },
            count_of(self.objects, "object"),
            format_size(self.bytes),
            match lost.len() {
                0 => "no problems".to_owned(),
                count => format!("{count} missing or damaged"),
            }
        );
        let heading = if lost.is_empty() {
            self.backup.to_text()
        } else {
            self.backup.to_text_with("damaged")
        };
        let lines = std::iter::once(heading).chain(problems);
        lines.chain([summary]).collect()
    }
}

pub(super) async fn run(args: &VerifyArgs, out: Output) -> Result<(), Failure> {
    let wanted = parse_name(&args.name)?;
    let store = args.store.open()?;
    let id = find(&store, wanted).await?;
    let backup = backup::read(&store, id).await?;
    let depth = if args.records {
        VerifyDepth::Everything
    } else {
        VerifyDepth::Indexes
    };
    let bar = byte_progress(backup.header.bytes);
    let verification = backup::verify(&store, &backup, depth, |it| bar.set_position(it.bytes));
    let verification = verification.await;
    bar.finish_and_clear();
    let verification = verification?;
    if !verification.problems.is_empty() && !backup::kept(&store).await?.contains(&id) {
        return Err(Failure::Failed(format!(
            "backup {id} has expired during the check; verify a newer one"
        )));
    }
    let problems = verification.problems.into_iter();
    let report = VerifyReport {
        backup: describe_backup(&backup).into(),
        records_checked: args.records,
        objects: verification.objects,
        bytes: verification.bytes,
        problems: problems.map(|it| ProblemRow::new(&backup, it)).collect(),
    };
    // The reader may stop early, as `head` does. The exit code must still tell of the damage.
    let printed = out.print(&report, VerifyReport::to_text);
    if report.problems.is_empty() {
        return printed;
    }
    Err(Failure::Failed(format!(
        "backup {id} has missing or damaged objects; {WHAT_FOLLOWS}"
    )))
}

/// `None` stands for the latest backup.
fn parse_name(name: &str) -> Result<Option<BackupId>, Failure> {
    if name == "latest" {
        return Ok(None);
    }
    let id = name.parse().map_err(|_| {
        Failure::Usage(format!(
            "{name:?} is neither `latest` nor the name of a backup (see: chronik backup list --config FILE)"
        ))
    });
    id.map(Some)
}

async fn find(store: &Store, wanted: Option<BackupId>) -> Result<BackupId, Failure> {
    let kept = backup::kept(store).await?;
    let url = store.name();
    match (wanted, kept.last()) {
        (_, None) => Err(Failure::Failed(format!("{url} has no backups"))),
        (None, Some(latest)) => Ok(*latest),
        (Some(id), _) if kept.contains(&id) => Ok(id),
        (Some(id), _) => Err(Failure::Failed(format!(
            "{url} has no backup {id}; it may have expired (see: chronik backup list --config FILE)"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use chronik_server::admin::proto;

    use super::*;

    #[test]
    fn a_backup_that_lacks_a_shared_object_is_damaged_and_lacks_one() {
        let problem = |partition| ProblemRow {
            topic: "t".to_owned(),
            partition,
            key: "logs/packs/1".to_owned(),
            problem: "missing",
            reason: String::new(),
        };
        let report = VerifyReport {
            backup: proto::Backup::default().into(),
            records_checked: false,
            objects: 3,
            bytes: 0,
            problems: vec![problem(0), problem(1)],
        };
        let text = report.to_text();
        assert!(text.contains(": damaged\n"), "{text}");
        assert!(text.ends_with(": 1 missing or damaged\n"), "{text}");
    }
}
