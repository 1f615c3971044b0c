//! The options of `chronik consume`.

use std::time::Duration;

use chronik_client::offsets::{IsolationLevel, OffsetSpec};
use chronik_client::read_range::{End, Start};
use chronik_client::units::{Time, parse_duration};
use clap::{ArgGroup, Args, ValueEnum};

use super::decoder::{Decoder, Parts};
use super::format::{self, RecordFormat};
use super::printer::LineFormat;
use crate::Failure;
use crate::args::GlobalArgs;
use crate::output::OutputFormat;
use crate::registry_access::RegistryArgs;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("start").args(["from_beginning", "from_timestamp", "offset", "last"]))]
#[command(group = ArgGroup::new("end").args(["until_offset", "until_timestamp"]))]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct ConsumeArgs {
    /// Topics to read
    #[arg(value_name = "TOPIC", required_unless_present = "topic_flags")]
    topics: Vec<String>,
    /// A topic, as an option (can be repeated)
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic_flags: Vec<String>,
    /// Start at the first record (default: at the end, to print only new records)
    #[arg(long)]
    from_beginning: bool,
    /// Start at the first record at or after this time: 2026-12-26T06:00:00Z, a date, a duration
    /// before now such as 1h, or milliseconds since the Unix epoch
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub(super) from_timestamp: Option<Time>,
    /// Start at this offset of each partition: a number, beginning, end, or -N for --last N
    #[arg(short, long, value_name = "OFFSET", allow_negative_numbers = true, value_parser = parse_offset)]
    offset: Option<Start>,
    /// Start with the last N records of each partition
    #[arg(long, value_name = "N")]
    last: Option<u32>,
    /// Read only these partitions
    #[arg(short, long = "partition", alias = "partitions", value_name = "N[,…]", value_delimiter = ',', conflicts_with = "group", value_parser = clap::value_parser!(i32).range(0..))]
    pub(super) partitions: Vec<i32>,
    /// Join this consumer group: start at its committed offsets (where it has none, as without a
    /// group), share the partitions with its other members, and commit the offsets of printed
    /// records
    #[arg(short, short_alias = 'G', long, value_name = "GROUP")]
    pub(super) group: Option<String>,
    /// Join this share group, and accept the printed records. Where the group starts, and whether it
    /// reads only committed records, are settings of the group
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "partitions", "end", "exit_at_end", "read_committed", "read_uncommitted", "isolation_level"])]
    pub(super) share_group: Option<String>,
    /// Also print the records of aborted and open transactions (default: skip the aborted ones, and wait
    /// until the open ones end)
    #[arg(long, conflicts_with = "read_committed")]
    read_uncommitted: bool,
    /// With --exit-at-end or --until-…: stop before a partition's first open transaction, instead of
    /// waiting for it
    #[arg(long)]
    read_committed: bool,
    /// Kafka's way to say --read-committed or --read-uncommitted
    #[arg(long, value_enum, hide = true, conflicts_with_all = ["read_committed", "read_uncommitted"])]
    isolation_level: Option<Isolation>,
    /// Format of a line: %k key, %v or %s value, %K and %V or %S their sizes (-1 for null), %t topic,
    /// %p partition, %o offset, %T timestamp in milliseconds, %D as a date, %h headers (default: %v)
    #[arg(long, value_name = "FORMAT", value_parser = format::parse)]
    format: Option<RecordFormat>,
    /// Like --format, but adds no line end; write \n for one
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "format", value_parser = format::parse)]
    printf: Option<RecordFormat>,
    /// Print this text for keys, values and header values that are null (default: nothing)
    #[arg(long, alias = "null-literal", value_name = "TEXT")]
    null: Option<String>,
    /// The same as --null NULL
    #[arg(short = 'Z', long, conflicts_with = "null")]
    show_null: bool,
    /// Print keys or values as JSON, with the schema that each names in the registry. The command stops
    /// at a record that it can't decode
    #[arg(long, value_name = "PART", value_enum)]
    decode: Option<Parts>,
    /// With --decode: print what can't be decoded as it is, and say why on standard error
    #[arg(long, requires = "decode")]
    keep_undecodable: bool,
    #[command(flatten)]
    registry: RegistryArgs,
    /// Exit after this many records
    #[arg(short = 'n', short_alias = 'c', long, alias = "num", value_name = "N")]
    pub(super) max_messages: Option<u64>,
    /// Exit after the last record that exists when the command starts
    #[arg(short, long)]
    exit_at_end: bool,
    /// Like --exit-at-end, but stop before this offset of each partition
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    until_offset: Option<i64>,
    /// Like --exit-at-end, but stop before each partition's first record at or after this time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub(super) until_timestamp: Option<Time>,
    /// Exit if no record arrives for this time, such as 10s
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// Like --timeout, in milliseconds
    #[arg(long, value_name = "MS", conflicts_with = "timeout")]
    timeout_ms: Option<u64>,
}

/// The values of `--isolation-level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum Isolation {
    ReadCommitted,
    ReadUncommitted,
}

fn parse_offset(text: &str) -> Result<Start, String> {
    let parsed = match (text, text.strip_prefix('-')) {
        ("json" | "table", _) => return Err(format!("-o is the offset; use --output {text}")),
        ("beginning" | "earliest" | "start", _) => Some(Start::At(OffsetSpec::Earliest)),
        ("end" | "latest", _) => Some(Start::At(OffsetSpec::Latest)),
        (_, Some(count)) => count.parse().ok().map(Start::Last),
        // In rpk, +N counts from the first record.
        _ if text.starts_with('+') => None,
        _ => text.parse().ok().map(Start::Offset),
    };
    parsed.ok_or_else(|| {
        "must be a number, beginning, end, or -N; see also --from-timestamp and --until-offset"
            .to_owned()
    })
}

impl ConsumeArgs {
    /// Refuses the combinations that the parser can't explain.
    pub(super) fn check(&self) -> Result<(), String> {
        let is_empty = match (self.start(), self.end()) {
            (Start::Offset(from), Some(End::Offset(until)))
            | (Start::At(OffsetSpec::Timestamp(from)), Some(End::Timestamp(until))) => from > until,
            _ => false,
        };
        match (self.start(), &self.group, &self.share_group) {
            _ if is_empty => Err("the start is after the end".to_owned()),
            (Start::Offset(_) | Start::Last(_), Some(_), _) => Err(
                "a group starts at its committed offsets; change them with: chronik group reset"
                    .to_owned(),
            ),
            (start, _, Some(_)) if start != Start::At(OffsetSpec::Latest) => Err(
                "a share group starts where its setting share.auto.offset.reset says: chronik group config GROUP --set share.auto.offset.reset=earliest".to_owned(),
            ),
            _ => Ok(()),
        }
    }

    /// The topics, each once.
    pub(super) fn topics(&self) -> Vec<String> {
        let mut topics = [&self.topics[..], &self.topic_flags].concat();
        topics.sort();
        topics.dedup();
        topics
    }

    pub(super) fn isolation(&self) -> IsolationLevel {
        if self.read_uncommitted || self.isolation_level == Some(Isolation::ReadUncommitted) {
            IsolationLevel::ReadUncommitted
        } else {
            IsolationLevel::ReadCommitted
        }
    }

    /// How the end is looked up. By default it is after the open transactions, because committed records
    /// may follow them, which an export must not lack.
    pub(super) fn end_isolation(&self) -> IsolationLevel {
        let is_asked =
            self.read_committed || self.isolation_level == Some(Isolation::ReadCommitted);
        let counts_from_end = self.group.is_none()
            && matches!(self.start(), Start::Last(_) | Start::At(OffsetSpec::Latest));
        if is_asked || counts_from_end {
            self.isolation()
        } else {
            IsolationLevel::ReadUncommitted
        }
    }

    pub(super) fn start(&self) -> Start {
        let spec = match self.from_timestamp {
            Some(time) => OffsetSpec::Timestamp(time.ms()),
            None if self.from_beginning => OffsetSpec::Earliest,
            None => OffsetSpec::Latest,
        };
        let offset = self.offset.or(self.last.map(Start::Last));
        offset.unwrap_or(Start::At(spec))
    }

    /// Where to stop, unless new records are awaited.
    pub(super) fn end(&self) -> Option<End> {
        (self.until_offset.map(End::Offset))
            .or(self.until_timestamp.map(|time| End::Timestamp(time.ms())))
            .or(self.exit_at_end.then_some(End::Latest))
    }

    pub(super) fn idle_timeout(&self) -> Option<Duration> {
        self.timeout.or(self.timeout_ms.map(Duration::from_millis))
    }

    pub(super) fn decoder(&self, global: &GlobalArgs) -> Result<Option<Decoder>, Failure> {
        let Some(parts) = self.decode else {
            return Ok(None);
        };
        Ok(Some(Decoder::new(
            self.registry.client(global)?,
            parts,
            self.keep_undecodable,
        )))
    }

    /// Whether any option says how to print a record as text.
    pub(super) fn has_text_format(&self) -> bool {
        self.format.is_some() || self.printf.is_some() || self.null.is_some() || self.show_null
    }

    pub(super) fn line_format(&self, output: OutputFormat) -> LineFormat {
        let null = self.null.as_deref().or(self.show_null.then_some("NULL"));
        let line = || self.format.clone().unwrap_or_default().with_line_end();
        match output {
            OutputFormat::Json => LineFormat::Json,
            OutputFormat::Table => {
                let format = self.printf.clone().unwrap_or_else(line);
                LineFormat::Text(format.with_null(null.unwrap_or_default()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_a_number_a_word_or_a_count_from_the_end() {
        assert_eq!(parse_offset("7"), Ok(Start::Offset(7)));
        assert_eq!(parse_offset("-7"), Ok(Start::Last(7)));
        assert_eq!(parse_offset("start"), Ok(Start::At(OffsetSpec::Earliest)));
        for wrong in ["", "+7", "--7", "3:5", "s@1", "stored", "json"] {
            assert!(parse_offset(wrong).is_err(), "{wrong}");
        }
        assert!(parse_offset("json").is_err_and(|why| why.ends_with("use --output json")));
    }
}
