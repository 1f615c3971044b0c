//! `chronik consume`: prints the records of a topic, alone or as a member of a consumer group.

mod console_consumer;
mod format;
mod printer;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::sync::Arc;

use chronik_base::io::signals::StopSignals;
use chronik_client::NetworkClient;
use chronik_client::group::GroupMember;
use chronik_client::offsets::{IsolationLevel, OffsetSpec, TopicPartition, list_visible_offsets};
use clap::Args;
use console_consumer::ConsoleConsumer;
use format::RecordFormat;
use printer::{LineFormat, Printer};

use super::args::GlobalArgs;
use super::output::OutputFormat;
use super::{Failure, exit};

#[derive(Debug, Args)]
pub(super) struct ConsumeArgs {
    /// Topic to read
    topic: String,
    /// Start at the first record (default: at the end, to print only new records)
    #[arg(long)]
    from_beginning: bool,
    /// Start at the first record at or after this time, in milliseconds since the Unix epoch
    #[arg(long, value_name = "MS", conflicts_with = "from_beginning", value_parser = clap::value_parser!(i64).range(0..))]
    from_timestamp: Option<i64>,
    /// Read only this partition
    #[arg(long, value_name = "N", conflicts_with = "group", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Join this consumer group: start at its committed offsets (where it has none, as without a
    /// group), share the partitions with its other members, and commit the offsets of printed
    /// records
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Skip the records of aborted transactions, and read only up to the first open one
    #[arg(long)]
    read_committed: bool,
    /// Format of a line: %k key, %v value, %t topic, %p partition, %o offset, %T timestamp, %h
    /// headers
    #[arg(long, value_name = "FORMAT", default_value = "%v", value_parser = format::parse)]
    format: RecordFormat,
    /// Exit after this many records
    #[arg(long, value_name = "N")]
    max_messages: Option<u64>,
    /// Exit after the last record that exists when the command starts
    #[arg(long)]
    exit_at_end: bool,
    /// Exit if no record arrives for this many milliseconds
    #[arg(long, value_name = "MS")]
    timeout_ms: Option<u64>,
}

impl ConsumeArgs {
    /// Tells a new user why nothing is printed yet, although the topic may hold records.
    fn explain_silence(&self) {
        let new_only = matches!(self.start(), OffsetSpec::Latest);
        if !new_only {
            return;
        }
        // Scripts get this hint, too: nothing else tells them that there may be records.
        if self.exit_at_end && self.group.is_none() {
            exit::note(
                "nothing to print: --exit-at-end needs --from-beginning or --from-timestamp",
            );
        } else if io::stderr().is_terminal() && !self.exit_at_end {
            eprintln!(
                "{}",
                match self.group {
                    None =>
                        "waiting for new records (--from-beginning also prints the existing ones); press Ctrl-C to stop",
                    Some(_) =>
                        "waiting for records after the committed offsets (a new group starts at the end, unless \
                            --from-beginning is given); press Ctrl-C to stop",
                }
            );
        }
    }

    fn isolation(&self) -> IsolationLevel {
        if self.read_committed {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        }
    }

    fn start(&self) -> OffsetSpec {
        match (self.from_beginning, self.from_timestamp) {
            (_, Some(ms)) => OffsetSpec::Timestamp(ms),
            (true, None) => OffsetSpec::Earliest,
            (false, None) => OffsetSpec::Latest,
        }
    }
}

pub(super) async fn run(args: ConsumeArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    // Fails now if the topic does not exist: a group would wait until somebody creates it.
    let all = partitions(&client, &args).await?;
    let ends = if args.exit_at_end {
        Some(list_visible_offsets(&client, &all, OffsetSpec::Latest, args.isolation()).await?)
    } else {
        None
    };
    let line_format = match global.output {
        OutputFormat::Json => LineFormat::Json,
        OutputFormat::Table => LineFormat::Text(args.format.clone()),
    };
    let printer = Printer::new(line_format, args.max_messages)?;
    let mut consumer = ConsoleConsumer::new(client.clone(), &args, printer, ends);
    if args.group.is_none() {
        consumer.assign(all, BTreeMap::new()).await?;
    }
    args.explain_silence();
    // Until here a signal may end the process at once, because there is nothing to commit.
    let mut stop = StopSignals::listen()?;
    match &args.group {
        None => consumer.run_alone(&mut stop).await,
        Some(group) => {
            let member = GroupMember::new(client, group, &args.topic);
            consumer.run_in_group(member, &mut stop).await
        }
    }
}

/// The partition that was asked for, or all partitions of the topic.
async fn partitions(
    client: &Arc<NetworkClient>,
    args: &ConsumeArgs,
) -> Result<Vec<TopicPartition>, Failure> {
    let topic = client.topic(&args.topic).await?;
    let selected: Vec<TopicPartition> = topic
        .partitions
        .iter()
        .filter(|p| args.partition.is_none_or(|only| only == p.index))
        .map(|p| (args.topic.clone(), p.index))
        .collect();
    if let (true, Some(index)) = (selected.is_empty(), args.partition) {
        let (name, last) = (&args.topic, topic.partitions.len().saturating_sub(1));
        return Err(Failure::Failed(format!(
            "topic {name} has no partition {index}: its last is {last}"
        )));
    }
    Ok(selected)
}
