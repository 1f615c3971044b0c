//! `chronik mirror recover`: saves the records that the source does not have, and then drops them
//! (mirroring rules 7 and 24).

mod batches;
mod outcomes;
mod save;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_client::NetworkClient;
use chronik_client::offsets::{OffsetSpec, TopicPartition, list_offsets};
use chronik_client::units::Time;
use chronik_mirror::proto::{Mirror, TruncatePartitionsRequest, Truncation};
use clap::Args;
use save::{Saved, TopicFiles, UNCOMMITTED_DIR};
use serde::Serialize;

use super::args::TopicArgs;
use super::progress::StatusLine;
use super::session::{Session, request_for};
use crate::admin_service::send_command;
use crate::output::{cell_or_dash, count_of, table};
use crate::{Failure, exit};

/// Without a terminal, saving that ends sooner shows no progress.
const SHOW_AFTER: std::time::Duration = std::time::Duration::from_secs(5);

#[derive(Debug, Args)]
#[command(mut_arg("all", |it| it.help("All topics (default)")))]
pub(super) struct RecoverArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    topics: TopicArgs,
    /// Save the records, which reads them through --bootstrap; then drop them, and continue to mirror
    #[arg(long)]
    truncate: bool,
    /// Empty the partitions whose divergent records are in tiered storage, and copy them again from the source
    #[arg(long, requires = "truncate")]
    copy_again: bool,
    /// Save the records in this directory, one file for each topic, as `chronik produce --input json` reads
    /// them; no file is overwritten (default with --truncate: NAME-divergent-TIME)
    #[arg(long, value_name = "DIR")]
    save_to: Option<PathBuf>,
    /// Only list the partitions
    #[arg(long)]
    dry_run: bool,
}

/// A partition whose log parts from the source's.
#[derive(Debug, Serialize)]
struct Divergence {
    topic: String,
    partition: i32,
    diverged_at: i64,
    /// `None` if the leader did not answer.
    end_offset: Option<i64>,
    /// Whether divergent records are in tiered storage, so that the partition can only be emptied.
    tiered: bool,
    #[serde(flatten)]
    saved: Option<Saved>,
}

impl Divergence {
    fn key(&self) -> TopicPartition {
        (self.topic.clone(), self.partition)
    }
}

#[derive(Debug, Serialize)]
struct Report {
    partitions: Vec<Divergence>,
    /// Where the records are saved.
    directory: Option<String>,
    truncated: bool,
}

impl Report {
    /// The partitions that need `--copy-again`, as in "2 tiered partitions".
    fn tiered(&self) -> Option<String> {
        let count = self.partitions.iter().filter(|it| it.tiered).count();
        (count > 0).then(|| count_of(count as u64, "tiered partition"))
    }

    fn to_text(&self) -> String {
        if self.partitions.is_empty() {
            return "no partition has diverged\n".to_owned();
        }
        let mut headings = vec!["TOPIC", "PARTITION", "DIVERGED-AT", "END"];
        if self.directory.is_some() {
            headings.extend(["SAVED", "UNCOMMITTED"]);
        }
        let cells = self.partitions.iter().map(|it| {
            let mut cells = vec![
                it.topic.clone(),
                it.partition.to_string(),
                it.diverged_at.to_string(),
                cell_or_dash(it.end_offset),
            ];
            let counts = it.saved.iter();
            let counts = counts.flat_map(|it| [it.saved_records, it.uncommitted_records]);
            cells.extend(counts.map(|count| count.to_string()));
            cells
        });
        let mut text = table(&headings, cells);
        if let Some(directory) = &self.directory {
            text.extend(["\n", &self.saved_lines(directory)]);
        }
        if self.truncated {
            let count = count_of(self.partitions.len() as u64, "partition");
            text.extend(["truncated ", &count, "; mirroring continues\n"]);
            if let Some(tiered) = self.tiered() {
                text.extend(["emptied ", &tiered, ", to be copied again\n"]);
            }
        }
        text
    }

    fn saved_lines(&self, directory: &str) -> String {
        let saved = || self.partitions.iter().filter_map(|it| it.saved);
        let records = count_of(saved().map(|it| it.saved_records).sum(), "record");
        let text = format!("saved {records} in {directory}\n");
        match saved().map(|it| it.uncommitted_records).sum() {
            0 => text,
            count => format!(
                "{text}saved {} of aborted and open transactions in {directory}/{UNCOMMITTED_DIR}\n",
                count_of(count, "record")
            ),
        }
    }
}

pub(super) async fn run(args: RecoverArgs, session: &Session<'_>) -> Result<(), Failure> {
    let name = &args.name;
    let saves = !args.dry_run && (args.truncate || args.save_to.is_some());
    let (mirror, client) = if saves {
        let (mirror, client) = session.describe_and_connect(request_for(name)).await?;
        (mirror, Some(client))
    } else {
        (session.describe(name).await?, None)
    };
    let mut report = Report {
        partitions: divergences(mirror, &args.topics.selection().names)?,
        directory: None,
        truncated: false,
    };
    if let Some(client) = client.filter(|_| !report.partitions.is_empty()) {
        if args.truncate {
            let count = count_of(report.partitions.len() as u64, "partition");
            let mut action = format!("save the divergent records of {count}, and drop them");
            match report.tiered() {
                Some(tiered) if args.copy_again => action.extend(["; and empty ", &tiered]),
                Some(tiered) => {
                    return Err(Failure::Failed(format!(
                        "{tiered} can't be truncated, because the divergent records are uploaded; --copy-again also drops the older records, and copies them from the source again"
                    )));
                }
                None => {}
            }
            session.confirm(&report.to_text(), &action)?;
        }
        let default = || format!("{name}-divergent-{}", Time::now().ms()).into();
        let directory = args.save_to.unwrap_or_else(default);
        let shown = directory.display().to_string();
        let saved = save_all(&client, &mut report.partitions, &directory).await;
        saved.map_err(|why| {
            Failure::Failed(format!(
                "nothing was truncated, because the records could not be saved in {shown}: {why}"
            ))
        })?;
        if args.truncate {
            let copy_again = args.copy_again && report.tiered().is_some();
            let truncated = truncate(name, &report.partitions, copy_again, session).await;
            truncated.inspect_err(|_| exit::note(&format!("the records are saved in {shown}")))?;
        }
        (report.directory, report.truncated) = (Some(shown), args.truncate);
    }
    session.stdout().print(&report, Report::to_text)?;
    if report.truncated {
        exit::note(
            "to write saved records to the source: chronik produce TOPIC --input json --keep-partitions --bootstrap SOURCE < FILE",
        );
    } else if !report.partitions.is_empty() {
        let topics = match args.topics.selection().names.as_slice() {
            [] => String::new(),
            names => format!(" --topic {}", names.join(",")),
        };
        let mut purpose = "to save and drop these records".to_owned();
        let mut arguments = format!("recover {name}{topics} --truncate");
        if let Some(tiered) = report.tiered() {
            purpose.extend([", and copy ", &tiered, " again from the start"]);
            arguments += " --copy-again";
        }
        session.suggest(&purpose, &(arguments + &session.global.bootstrap_flag()));
        let purpose = "to keep them, and stop mirroring a topic";
        session.suggest(purpose, &format!("failover {name} --topic TOPIC"));
    }
    Ok(())
}

/// The divergent partitions of the named topics, or else of all.
fn divergences(mut mirror: Mirror, named: &[String]) -> Result<Vec<Divergence>, Failure> {
    let is_known = |name: &String| mirror.topics.iter().any(|it| it.name == *name);
    if let Some(unknown) = named.iter().find(|name| !is_known(name)) {
        let why = format!("mirror {} has no topic {unknown}", mirror.name);
        return Err(Failure::Failed(why));
    }
    let is_wanted = |name: &String| named.is_empty() || named.contains(name);
    mirror.topics.retain(|it| is_wanted(&it.name));
    let found = mirror.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|it| {
            Some(Divergence {
                topic: topic.name.clone(),
                partition: it.index,
                diverged_at: it.diverged_at?,
                end_offset: it.high_watermark,
                tiered: it.has_tiered_divergence,
                saved: None,
            })
        })
    });
    Ok(found.collect())
}

/// Saves the records of all partitions durably, and notes for each how far.
async fn save_all(
    client: &Arc<NetworkClient>,
    partitions: &mut [Divergence],
    directory: &Path,
) -> Result<(), Failure> {
    let keys: Vec<TopicPartition> = partitions.iter().map(Divergence::key).collect();
    let starts = list_offsets(client, &keys, OffsetSpec::Earliest).await?;
    let ends = list_offsets(client, &keys, OffsetSpec::Latest).await?;
    let range_of = |it: &Divergence| -> Option<Range<i64>> {
        let key = it.key();
        Some(it.diverged_at.max(*starts.get(&key)?)..*ends.get(&key)?)
    };
    let line = StatusLine::new(SHOW_AFTER);
    for of_topic in partitions.chunk_by_mut(|a, b| a.topic == b.topic) {
        let topic = of_topic[0].topic.clone();
        let mut reader = batches::TopicReader::new(client, &topic);
        let mut files = TopicFiles::create(directory, &topic)?;
        for partition in of_topic {
            let name = format!("{topic}-{}", partition.partition);
            line.show(&format!("saving {name}"));
            let unknown = || Failure::Failed(format!("the offsets of {name} are unknown"));
            let range = range_of(partition).ok_or_else(unknown)?;
            partition.end_offset = Some(range.end);
            partition.saved = Some(files.save(&mut reader, &partition.key(), range).await?);
        }
        files.finish()?;
    }
    Ok(())
}

async fn truncate(
    name: &str,
    saved: &[Divergence],
    copy_again: bool,
    session: &Session<'_>,
) -> Result<(), Failure> {
    let partitions = saved.iter().map(|it| Truncation {
        topic: it.topic.clone(),
        partition: it.partition,
        offset: it.diverged_at,
        saved_end: it.end_offset.unwrap_or(it.diverged_at),
    });
    let request = TruncatePartitionsRequest {
        operator_epoch: None,
        name: name.to_owned(),
        partitions: partitions.collect(),
        copy_again,
    };
    send_command(session.client().truncate_partitions(request)).await?;
    Ok(())
}
