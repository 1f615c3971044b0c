//! `chronik produce`: writes each line of standard input to a topic as a record.

use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use chronik_base::io::clock::unix_ms;
use chronik_base::io::text::decode_stream;
use chronik_client::producer::{Producer, ProducerOptions, RequiredAcks};
use chronik_client::records::ProducerRecord;
use clap::{Args, ValueEnum};
use serde::Serialize;
use tokio::sync::mpsc;

use super::Failure;
use super::args::{Codec, GlobalArgs};
use super::escape::unescape_text;
use super::output::count_of;
use super::progress::RecordProgress;

/// The size of the buffer for standard input.
const BUFFER_BYTES: usize = 64 << 10;

#[derive(Debug, Args)]
pub(super) struct ProduceArgs {
    /// Topic to write to
    topic: String,
    /// Text between the key and the value of a line, such as ':' or '\t' (default: lines have no
    /// key)
    #[arg(long, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Compression of record batches
    #[arg(long, value_enum, default_value_t = Codec::None)]
    compression: Codec,
    /// Acknowledgement to wait for
    #[arg(long, value_enum, default_value_t = Acks::All)]
    acks: Acks,
}

/// The values of `--acks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Acks {
    /// No acknowledgement
    #[value(name = "0")]
    None,
    /// From the leader
    #[value(name = "1")]
    Leader,
    /// From all in-sync replicas; a retry stores no duplicates
    #[value(name = "all", alias = "-1")]
    All,
}

impl From<Acks> for RequiredAcks {
    fn from(acks: Acks) -> Self {
        match acks {
            Acks::None => Self::None,
            Acks::Leader => Self::Leader,
            Acks::All => Self::All,
        }
    }
}

pub(super) async fn run(args: ProduceArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let options = ProducerOptions {
        acks: args.acks.into(),
        compression: args.compression.into(),
        ..ProducerOptions::default()
    };
    let producer = Producer::open(client, &args.topic, options, Arc::new(|_| ())).await?;
    let mut lines = read_lines();
    let is_interactive = io::stdin().is_terminal();
    if is_interactive && io::stderr().is_terminal() {
        eprintln!(
            "each line becomes a record of topic {}; press Ctrl-D to finish",
            args.topic
        );
    }
    let mut progress = if is_interactive {
        RecordProgress::hidden()
    } else {
        RecordProgress::new(None)
    };
    let separator = args.key_separator.as_deref().map(unescape_text);
    let sent = send_lines(&producer, &mut lines, separator.as_deref(), &mut progress).await;
    // The lines before a bad one are written nevertheless.
    producer.close().await?;
    sent?;
    let report = ProduceReport {
        topic: args.topic,
        records: progress.count(),
    };
    // Clears the progress line before the report is printed.
    drop(progress);
    global.stdout().print(&report, |report| {
        format!(
            "produced {} to topic {}\n",
            count_of(report.records, "record"),
            report.topic
        )
    })
}

#[derive(Serialize)]
struct ProduceReport {
    topic: String,
    records: u64,
}

async fn send_lines(
    producer: &Producer,
    lines: &mut mpsc::Receiver<io::Result<Vec<Bytes>>>,
    key_separator: Option<&str>,
    progress: &mut RecordProgress,
) -> Result<(), Failure> {
    while let Some(chunk) = lines.recv().await {
        let chunk =
            chunk.map_err(|why| Failure::Failed(format!("can't read standard input: {why}")))?;
        for line in chunk {
            let Some((key, value)) = split_key(line, key_separator) else {
                return Err(Failure::Failed(format!(
                    "line {} has no key: {:?} (--key-separator) is not in it; the lines before it were written",
                    progress.count() + 1,
                    key_separator.unwrap_or_default()
                )));
            };
            producer
                .send(ProducerRecord {
                    key,
                    value: Some(value),
                    headers: Vec::new(),
                    timestamp_ms: now_ms(),
                })
                .await?;
            progress.increment();
        }
    }
    Ok(())
}

/// Reads standard input on a thread of its own, because these reads block.
fn read_lines() -> mpsc::Receiver<io::Result<Vec<Bytes>>> {
    let (sender, receiver) = mpsc::channel(8);
    std::thread::spawn(move || {
        let mut input = match decode_stream(io::stdin().lock()) {
            Ok(input) => BufReader::with_capacity(BUFFER_BYTES, input),
            Err(why) => {
                // The receiver is gone after a failure, which the command reports.
                let _ = sender.blocking_send(Err(why));
                return;
            }
        };
        loop {
            let chunk = read_chunk(&mut input);
            let last = !matches!(&chunk, Ok(lines) if !lines.is_empty());
            // The receiver is gone after a failure, which the command reports.
            if sender.blocking_send(chunk).is_err() || last {
                return;
            }
        }
    });
    receiver
}

/// Waits for a line, then also takes the lines that are already buffered. So a typed line is sent
/// at once, and a file in large batches. Lines may end as on Windows.
fn read_chunk<R: Read>(input: &mut BufReader<R>) -> io::Result<Vec<Bytes>> {
    let mut lines = Vec::new();
    while lines.is_empty() || input.buffer().contains(&b'\n') {
        let mut line = Vec::new();
        if input.read_until(b'\n', &mut line)? == 0 {
            break;
        }
        if line.ends_with(b"\r\n") {
            line.truncate(line.len() - 2);
        } else if line.ends_with(b"\n") {
            line.pop();
        }
        lines.push(Bytes::from(line));
    }
    Ok(lines)
}

/// Returns the key and the value of a line, or `None` if the separator is not in it. Without a
/// separator, lines have no key.
fn split_key(line: Bytes, separator: Option<&str>) -> Option<(Option<Bytes>, Bytes)> {
    let separator = separator.unwrap_or_default().as_bytes();
    if separator.is_empty() {
        return Some((None, line));
    }
    let at = line
        .windows(separator.len())
        .position(|window| window == separator)?;
    let value = line.slice(at + separator.len()..);
    Some((Some(line.slice(..at)), value))
}

/// Milliseconds since the Unix epoch.
pub(super) fn now_ms() -> i64 {
    unix_ms(SystemTime::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_in_chunks_and_the_last_needs_no_newline() {
        let mut input = BufReader::with_capacity(8, &b"a\nb\r\nccc\n\r\n\nc\rr\nlast"[..]);
        let mut lines = Vec::new();
        loop {
            let chunk = read_chunk(&mut input).unwrap();
            if chunk.is_empty() {
                break;
            }
            lines.extend(chunk);
        }
        assert_eq!(lines, ["a", "b", "ccc", "", "", "c\rr", "last"]);
    }

    #[test]
    fn a_line_splits_at_its_first_separator() {
        let split = |line: &'static str, separator| {
            split_key(Bytes::from_static(line.as_bytes()), separator)
        };
        let record = |key: Option<&'static str>, value: &'static str| {
            Some((key.map(Bytes::from), Bytes::from(value)))
        };
        assert_eq!(split("k:v:w", Some(":")), record(Some("k"), "v:w"));
        assert_eq!(split("k=>v", Some("=>")), record(Some("k"), "v"));
        assert_eq!(split("no key", Some(":")), None);
        assert_eq!(split("k:v", None), record(None, "k:v"));
        assert_eq!(split(":", Some(":")), record(Some(""), ""));
    }
}
