//! `chronik verify`: checks the data directory of a stopped node without changing it.

use std::path::{Path, PathBuf};

use chronik_client::units::format_size;
use chronik_core::log::offline_check::{Finding, FindingKind};
use chronik_server::datadir::{DataDirError, verify};
use clap::Args;
use serde::Serialize;

use super::Failure;
use super::args::GlobalArgs;
use super::output::{count_of, table};
use super::progress::byte_progress;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// One data directory of a stopped node, or a copy of it
    #[arg(value_name = "DATA_DIR")]
    data_dir: PathBuf,
}

#[derive(Serialize)]
struct Report {
    replicas: u64,
    bytes: u64,
    /// The worst first.
    findings: Vec<FindingRow>,
}

#[derive(Serialize)]
struct FindingRow {
    kind: &'static str,
    /// Within the data directory.
    file: String,
    first_offset: Option<i64>,
    last_offset: Option<i64>,
    what: String,
}

impl FindingRow {
    fn new(finding: Finding, data_dir: &Path) -> Self {
        let file = finding.path.strip_prefix(data_dir).unwrap_or(&finding.path);
        Self {
            kind: match finding.kind {
                FindingKind::Note => "note",
                FindingKind::Rebuildable => "rebuildable",
                FindingKind::Unchecked => "unchecked",
                FindingKind::Damaged => "damaged",
            },
            file: file.display().to_string(),
            first_offset: finding.offsets.as_ref().map(|it| it.start.get()),
            last_offset: finding.offsets.map(|it| it.end.get() - 1),
            what: finding.what,
        }
    }

    fn cells(&self) -> Vec<String> {
        let offsets = match self.first_offset.zip(self.last_offset) {
            None => "-".to_owned(),
            Some((first, last)) if first == last => first.to_string(),
            Some((first, last)) => format!("{first}-{last}"),
        };
        let (kind, file, what) = (self.kind.to_owned(), self.file.clone(), self.what.clone());
        vec![kind, file, offsets, what]
    }
}

pub(super) fn run(args: &VerifyArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let path = &args.data_dir;
    let bar = byte_progress(0);
    let checked = verify(path, &mut |bytes, total| {
        bar.set_length(total);
        bar.set_position(bytes);
    });
    bar.finish_and_clear();
    let checked = checked.map_err(|why| match why {
        DataDirError::InUse(_) => Failure::Usage(format!(
            "{why}; stop its node, or check that with `chronik cluster scrub`"
        )),
        DataDirError::Io { .. } if path.is_dir() => Failure::Failed(why.to_string()),
        _ => Failure::Usage(why.to_string()),
    })?;
    let checked = checked
        .ok_or_else(|| Failure::Usage(format!("{} is not a data directory", path.display())))?;
    let mut findings = checked.findings;
    findings.sort_by_key(|it| std::cmp::Reverse(it.kind));
    let problems = findings.partition_point(|it| it.kind > FindingKind::Note) as u64;
    let findings = findings.into_iter().map(|it| FindingRow::new(it, path));
    let report = Report {
        replicas: checked.logs,
        bytes: checked.bytes,
        findings: findings.collect(),
    };
    let outcome = match problems {
        0 => "no damage".to_owned(),
        _ => count_of(problems, "problem"),
    };
    global.stdout().print(&report, |report| {
        let replicas = count_of(report.replicas, "replica");
        let mut text = format!("{replicas}, {}: {outcome}\n", format_size(report.bytes));
        if !report.findings.is_empty() {
            let rows = report.findings.iter().map(FindingRow::cells);
            text += &table(&["FINDING", "FILE", "OFFSETS", "WHAT"], rows);
        }
        text
    })?;
    if problems > 0 {
        return Err(Failure::Failed(format!("{} has {outcome}", path.display())));
    }
    Ok(())
}
