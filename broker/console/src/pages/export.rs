//! Downloads all that a search finds: as the JSON lines that `chronik produce` imports, or as CSV.

use std::time::Duration;

use axum::http::StatusCode;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_client::json_record::write_record;
use chronik_client::records::ConsumerRecord;
use maud::html;
use serde::Serialize;
use tokio::time::Instant;

use super::record::Download;
use super::record_query::{self, Query};
use crate::components::form::{self, Field};
use crate::components::frame::sheet_header;
use crate::components::{partition_ranges, text};
use crate::decoding::Decoded;
use crate::failure::Failure;
use crate::format::{self, count};
use crate::params::Url;
use crate::search::{Direction, Record, TopicSource, TransactionState};
use crate::view::{Context, Page, View};

/// The file is built in memory.
const MAX_BYTES: usize = 16 << 20;
const MAX_TIME: Duration = Duration::from_secs(12);
const MAX_HEADERS: usize = 1000;
/// A step holds up to its limit of records for each partition. This is about their sum.
const STEP_RECORDS: usize = 50_000;
/// The parameters of the search.
const SEARCH: [&str; 6] = ["topic", "q", "match", "partition", "from", "at"];
/// The values of `committed`.
const ISOLATION_LEVELS: [(&str, &str); 2] = [
    (
        "true",
        "Committed records, up to the first open transaction",
    ),
    ("false", "Also records of aborted and open transactions"),
];
/// With the byte-order mark, spreadsheets read UTF-8.
const CSV_HEAD: &str =
    "\u{feff}partition,offset,time,transaction,key,key_encoding,value,value_encoding,headers\r\n";

#[derive(Serialize)]
pub(crate) struct Export {
    topic: String,
}

impl View for Export {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let topic = record_query::readable_topic(cx).await?.name;
        Ok(Self { topic })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let formats = [
            (
                "jsonl",
                "JSON lines with the exact bytes, for chronik produce",
            ),
            ("csv", "CSV with decoded records, for a spreadsheet"),
        ];
        let body = html! {
            section.panel.sheet {
                (sheet_header(html! { "Export records" }))
                form action="/records/download" {
                    div.body {
                        (form::hidden(cx, &SEARCH))
                        p {
                            "The file has the records of " (text::name(&self.topic))
                            @if let Some(pattern) = cx.params().get("q") { " that match " code { (text::text(pattern)) } }
                            ", also those that the page has not loaded yet."
                        }
                        (Field::new(cx, "format", "Format").select(&formats))
                        (Field::new(cx, "limit", "At most")
                            .placeholder("all records")
                            .hint("The first ones of the list. A file has at most 16 MiB.")
                            .input())
                        (Field::new(cx, "committed", "Transactions").select(&ISOLATION_LEVELS))
                        @if cx.params().get("q").is_some() {
                            (form::checkbox(cx, "skip_unreadable", "Skip records that can't be searched completely"))
                        }
                    }
                    footer {
                        button.button.primary { "Download" }
                        a.button href=(Url::with_params("/records", cx.params().clone())) data-close { "Cancel" }
                    }
                }
            }
        };
        Page::fixed("Export records", body)
    }
}

/// A file that would lack records is an error, because nothing in it could say so.
pub(crate) async fn download(cx: &Context<'_>) -> Result<Download, Failure> {
    let format = cx
        .params()
        .choice("format", &[("jsonl", "jsonl"), ("csv", "csv")])?;
    let limit = cx.params().number("limit")?.unwrap_or(usize::MAX);
    let topic = record_query::readable_topic(cx).await?;
    let source = TopicSource::new(cx.viewer, &topic);
    // An import would turn aborted records into committed ones.
    let is_chosen = cx.params().get("committed").is_some();
    let Query {
        mut search,
        offline_partitions,
        held_back_offsets,
        ..
    } = Query::new(
        cx.params(),
        &source,
        !is_chosen || cx.params().flag("committed"),
    )
    .await?;
    if held_back_offsets > 0 && !is_chosen {
        return Err(Failure::unavailable(
            "Nothing was exported, because a transaction is open. Try again when it has ended, or export only the records before it (committed=true).",
        ));
    }
    if !offline_partitions.is_empty() {
        let partitions = partition_ranges(&offline_partitions);
        return Err(Failure::unavailable(format!(
            "Nothing was exported, because these partitions have no leader: {partitions}."
        )));
    }
    search.max_headers = MAX_HEADERS;
    let step_limit = (STEP_RECORDS / search.ranges.len().max(1)).clamp(100, 5000);
    let _turn = record_query::take_turn(cx).await?;
    let (deadline, mut lines, mut bytes) = (Instant::now() + MAX_TIME, Vec::new(), 0);
    while !search.ranges.is_empty() && lines.len() < limit {
        if Instant::now() >= deadline {
            return Err(too_much(
                &format!("takes more than {} s", MAX_TIME.as_secs()),
                lines.len(),
            ));
        }
        search.limit = step_limit.min(limit - lines.len());
        let step = search.step(&source).await?;
        if let Some(it) = step.skipped.first() {
            return Err(Failure::unavailable(format!(
                "Nothing was exported, because the offsets {} to {} of partition {} can't be read: {}",
                it.first_offset, it.last_offset, it.partition, it.why
            )));
        }
        if let Some(it) = step
            .partly_searched
            .as_ref()
            .filter(|_| !cx.params().flag("skip_unreadable"))
        {
            return Err(Failure::bad_request(format!(
                "Nothing was exported, because offset {} of partition {} may match: {}. To do without such records, choose to skip them (skip_unreadable).",
                it.offset, it.partition, it.why
            )));
        }
        let decoded = match format {
            "csv" => source.decode_records(&step.records).await,
            _ => Vec::new(),
        };
        let mut decoded = decoded.into_iter();
        for record in step.records {
            let line = line(&topic.name, record, decoded.next())?;
            bytes += line.len();
            if bytes > MAX_BYTES {
                return Err(too_much(
                    &format!("has more than {} MiB", MAX_BYTES >> 20),
                    lines.len(),
                ));
            }
            lines.push(line);
        }
        search.resume(&step.cursor);
    }
    // An import keeps the order of the file.
    if search.direction == Direction::Backward {
        lines.reverse();
    }
    if format == "csv" {
        lines.insert(0, CSV_HEAD.into());
    }
    Ok(Download {
        // The topic exists, so its name has only characters that are safe in a header.
        name: format!("{}.{format}", topic.name),
        content: lines.concat().into(),
    })
}

fn too_much(excess: &str, records: usize) -> Failure {
    Failure::bad_request(format!(
        "Nothing was exported, because the export {excess}. It had {} by then. Set a limit, choose a partition or a start, or use chronik consume --output json.",
        count(records, "record")
    ))
}

/// A line of CSV if there is a result of decoding, and otherwise one of JSON.
fn line(topic: &str, record: Record, decoded: Option<[Decoded; 2]>) -> Result<Vec<u8>, Failure> {
    if record.headers.len() < record.header_count {
        return Err(Failure::bad_request(format!(
            "Nothing was exported, because offset {} of partition {} has more than {MAX_HEADERS} headers. Use chronik consume --output json.",
            record.offset, record.partition
        )));
    }
    let mut line = Vec::new();
    let written = if let Some(decoded) = decoded {
        write_csv(&record, decoded, &mut line)
    } else {
        let exported = ConsumerRecord {
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key,
            value: record.value,
            headers: record.headers,
        };
        write_record(&(topic.to_owned(), record.partition), &exported, &mut line)
            .map(|()| line.push(b'\n'))
    };
    written.map_err(|why| Failure::new(StatusCode::INTERNAL_SERVER_ERROR, why.to_string()))?;
    Ok(line)
}

fn write_csv(
    record: &Record,
    [key, value]: [Decoded; 2],
    line: &mut Vec<u8>,
) -> std::io::Result<()> {
    let headers = record.headers.iter().map(|(name, value)| {
        let text = |bytes: &Bytes| {
            std::str::from_utf8(bytes)
                .map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
        };
        value.as_ref().map_or_else(
            || text(name),
            |value| format!("{}={}", text(name), text(value)),
        )
    });
    let [(key, key_encoding), (value, value_encoding)] = [
        cell(record.key.as_ref(), key),
        cell(record.value.as_ref(), value),
    ];
    let cells: [&str; 9] = [
        &record.partition.to_string(),
        &record.offset.to_string(),
        &format::time(record.timestamp_ms, "%Y-%m-%dT%H:%M:%S%.3fZ"),
        record.transaction.map_or("", TransactionState::name),
        &key,
        key_encoding,
        &value,
        value_encoding,
        &headers.collect::<Vec<_>>().join("\n"),
    ];
    let mut writer = csv::WriterBuilder::new()
        .terminator(csv::Terminator::CRLF)
        .buffer_capacity(256)
        .from_writer(line);
    writer.write_record(cells.map(without_formulas))?;
    writer.flush()
}

/// A key or a value, and what kind of text that is.
fn cell(bytes: Option<&Bytes>, decoded: Decoded) -> (String, &'static str) {
    let text = bytes
        .and_then(|it| std::str::from_utf8(it).ok())
        .filter(|it| !it.contains('\0'));
    match (bytes, decoded, text) {
        (None, ..) => (String::new(), "null"),
        (_, Some(Ok(json)), _) => (json, "decoded"),
        (_, _, Some(text)) => (text.to_owned(), "text"),
        (Some(bytes), ..) => (BASE64_STANDARD.encode(bytes), "base64"),
    }
}

/// Puts an apostrophe before what a spreadsheet would run as a formula. In many countries it splits lines
/// at semicolons, and then also at line ends within quotes, so a cell may begin after those too.
fn without_formulas(text: &str) -> String {
    if text
        .strip_prefix('-')
        .is_some_and(|it| it.bytes().all(|it| it.is_ascii_digit() || it == b'.'))
    {
        return text.to_owned();
    }
    let (mut safe, mut is_start) = (String::with_capacity(text.len()), true);
    for character in text.chars() {
        if is_start && "=+-@＝＋－＠".contains(character) {
            safe.push('\'');
        }
        is_start = ";\t\r\n".contains(character)
            || (is_start
                && (character.is_whitespace() || character.is_control() || character == '"'));
        safe.push(character);
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_begins_with_a_formula_however_a_spreadsheet_splits_the_line() {
        for (text, safe) in [
            ("=1+1", "'=1+1"),
            (" \t@SUM(A1)", " \t'@SUM(A1)"),
            ("a;+1\n-2+3", "a;'+1\n'-2+3"),
            ("a;\"=1", "a;\"'=1"),
            ("-1+1", "'-1+1"),
            ("-12.5", "-12.5"),
            (r#"{"a":-1,"b":"x=y"}"#, r#"{"a":-1,"b":"x=y"}"#),
        ] {
            assert_eq!(without_formulas(text), safe);
        }
    }
}
