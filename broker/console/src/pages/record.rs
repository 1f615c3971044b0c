//! One record: its key, value and headers as JSON, text or hex, and their download.

use std::slice;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_base::record::batch::TimestampType;
use maud::{Html, html};
use serde::{Serialize, Serializer};

use super::record_query::readable_topic;
use crate::backend::Encoded;
use crate::components::frame::sheet_header;
use crate::components::{Icon, Level, notice, text, topic_link, topic_url};
use crate::decoding::Decoded;
use crate::failure::{Failure, Part};
use crate::format::{self, exact};
use crate::json;
use crate::params::Url;
use crate::search::{Direction, Filter, Record, Search, TopicSource, TransactionState};
use crate::view::{Context, Page, View};

/// How much of a key or a value is shown, in bytes. A download has all of it.
const SHOWN_BYTES: usize = 64 << 10;
const SHOWN_HEADER_BYTES: usize = 1 << 10;
const PREVIEW_BYTES: usize = 256;
const PREVIEW_HEX_BYTES: usize = 48;

/// The first bytes of a key, a value or a part of a header.
#[derive(Debug, Serialize)]
pub(crate) struct Payload {
    #[serde(rename = "base64", serialize_with = "as_base64")]
    bytes: Bytes,
    /// Of all its bytes.
    size: u32,
    /// The id or the GUID of the schema that it names.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<Part<DecodedJson>>,
}

/// The first bytes of the JSON of a key or a value.
#[derive(Debug, Serialize)]
struct DecodedJson {
    json: String,
    size: u32,
}

fn as_base64<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

impl Payload {
    pub(crate) fn new(all: &Bytes, limit: usize) -> Self {
        Self {
            bytes: all.slice(..all.len().min(limit)),
            size: all.len() as u32,
            schema: None,
            decoded: None,
        }
    }

    fn with_decoded(all: &Bytes, encoded: Option<Encoded<'_>>, decoded: Decoded) -> Self {
        let decoded = decoded.map(|result| {
            let json = result.map_err(Failure::bad_request)?;
            let start = json
                .get(..json.floor_char_boundary(SHOWN_BYTES))
                .unwrap_or_default();
            Ok::<_, Failure>(DecodedJson {
                json: start.to_owned(),
                size: json.len() as u32,
            })
        });
        let schema = encoded
            .filter(|_| decoded.is_some())
            .and_then(|it| it.schema_id());
        Self {
            schema: schema.map(|it| it.to_string()),
            decoded: decoded.map(Part::from),
            ..Self::new(all, SHOWN_BYTES)
        }
    }

    fn decoded_json(&self) -> Option<&DecodedJson> {
        self.decoded.as_ref()?.get()
    }

    fn decoding_error(&self) -> Option<&str> {
        match &self.decoded {
            Some(Part::Failed(why)) if self.document().is_none() => Some(&why.message),
            _ => None,
        }
    }

    fn is_cut(&self) -> bool {
        self.bytes.len() < self.size as usize
    }

    /// `None` for bytes that people can't read.
    fn text(&self) -> Option<&str> {
        text::as_utf8(&self.bytes, self.is_cut()).filter(|it| !it.contains('\0'))
    }

    fn document(&self) -> Option<&str> {
        if let Some(decoded) = self.decoded_json() {
            return Some(&decoded.json);
        }
        // A serializer for JSON Schema puts five bytes before the document.
        let ([0, _, _, _, _, content @ ..] | content) = &self.bytes[..];
        let is_json = if self.is_cut() {
            json::begins_like_document
        } else {
            json::is_document
        };
        text::as_utf8(content, self.is_cut()).filter(|it| is_json(it))
    }
}

/// A key or a value in a cell. `if_null` names a missing one.
pub(crate) fn preview(payload: Option<&Payload>, if_null: &str) -> Html {
    let Some(payload) = payload else {
        return html! { span.tag { (if_null) } };
    };
    let start = Payload {
        size: payload.size,
        ..Payload::new(&payload.bytes, PREVIEW_BYTES)
    };
    let decoded = payload
        .decoded_json()
        .and_then(|it| it.json.get(..it.json.floor_char_boundary(PREVIEW_BYTES)));
    html! {
        @if let (Some(id), None) = (&payload.schema, decoded) {
            @let error = payload.decoding_error();
            span.tag.marked[error.is_some()].warning[error.is_some()] title=[error.map(text::escaped)] {
                "schema " (id) @if error.is_some() { ", not decoded" }
            }
            " "
        }
        @if let Some(document) = decoded.or(start.document()) {
            (text::compact_json(document))
        } @else if let Some(readable) = start.text() {
            (text::text(readable))
        } @else {
            span.muted { (text::hex(start.bytes.get(..PREVIEW_HEX_BYTES).unwrap_or(&start.bytes))) }
        }
    }
}

#[derive(Debug, Serialize)]
struct Header {
    name: Payload,
    value: Option<Payload>,
}

#[derive(Debug, Serialize)]
pub(super) struct RecordView {
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<Payload>,
    pub value: Option<Payload>,
    /// The first of `header_count`.
    headers: Vec<Header>,
    header_count: u32,
    /// `None` if it is in no transaction.
    transaction: Option<TransactionState>,
}

impl RecordView {
    /// Decodes the records.
    pub(super) async fn of_all(source: &TopicSource<'_>, records: &[Record]) -> Vec<Self> {
        let decoded = source.decode_records(records).await;
        records
            .iter()
            .zip(decoded)
            .map(|(record, decoded)| Self::new(record, decoded))
            .collect()
    }

    fn new(record: &Record, [key, value]: [Decoded; 2]) -> Self {
        let [encoded_key, encoded_value] = record.encoded();
        let header = |(name, value): &(Bytes, Option<Bytes>)| Header {
            name: Payload::new(name, SHOWN_HEADER_BYTES),
            value: value
                .as_ref()
                .map(|it| Payload::new(it, SHOWN_HEADER_BYTES)),
        };
        Self {
            partition: record.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record
                .key
                .as_ref()
                .map(|it| Payload::with_decoded(it, encoded_key, key)),
            value: record
                .value
                .as_ref()
                .map(|it| Payload::with_decoded(it, encoded_value, value)),
            headers: record.headers.iter().map(header).collect(),
            header_count: record.header_count as u32,
            transaction: record.transaction,
        }
    }

    /// Marks a record that consumers with `read_committed` don't get, or may not get.
    pub(super) fn transaction_mark(&self) -> Html {
        let (level, word, explanation) = match self.transaction {
            None | Some(TransactionState::Committed) => return html! {},
            Some(TransactionState::Aborted) => (
                Level::Bad,
                "aborted",
                "Its transaction was aborted, so consumers with read_committed skip it.",
            ),
            Some(TransactionState::Open) => (
                Level::Warning,
                "open",
                "Its transaction is open, so consumers with read_committed wait before it.",
            ),
            Some(TransactionState::Unknown) => (
                Level::Idle,
                "outcome unknown",
                "An earlier transaction is open. Until that ends, the outcome of this one is not known here.",
            ),
        };
        html! { span.tag.marked.(level.class()) title=(explanation) { (word) } " " }
    }

    pub(super) fn url(&self, path: &'static str, topic: &str) -> Url {
        topic_url(path, topic)
            .with("partition", self.partition)
            .with("offset", self.offset)
    }

    /// Of the key and the value.
    pub(super) fn size(&self) -> u64 {
        self.key
            .iter()
            .chain(&self.value)
            .map(|it| u64::from(it.size))
            .sum()
    }
}

/// The record of the parameters `topic`, `partition` and `offset`.
async fn fetch(cx: &Context<'_>, source: &TopicSource<'_>) -> Result<Record, Failure> {
    let (params, topic) = (cx.params(), source.topic);
    let (partition, offset): (i32, i64) = (
        params.required_number("partition")?,
        params.required_number("offset")?,
    );
    let absent = |why| {
        Failure::not_found(format!(
            "{}-{partition} has no record at offset {offset}{why}.",
            topic.name
        ))
    };
    let ranges = source.ranges(&[partition]).await?;
    if ranges
        .get(&partition)
        .is_some_and(|it| !it.contains(&offset))
        || partition as usize >= topic.partitions.len()
    {
        return Err(absent(""));
    }
    let range = [(partition, offset..offset.saturating_add(1))];
    let search = Search::new(Direction::Forward, range.into(), Filter::All);
    let mut step = search.step(source).await?;
    match (step.records.pop(), step.skipped.pop()) {
        (Some(record), _) => Ok(record),
        (None, Some(skipped)) => Err(Failure::unavailable(format!(
            "The record can't be read: {}",
            skipped.why
        ))),
        (None, None) if step.remaining > 0 => Err(Failure::unavailable(
            "The partition's leader did not answer in time.",
        )),
        (None, None) => Err(absent(": it was compacted away, or it ends a transaction")),
    }
}

pub(crate) struct Download {
    pub name: String,
    pub content: Bytes,
}

/// All bytes of the value, or with `part=key` of the key.
pub(crate) async fn download(cx: &Context<'_>) -> Result<Download, Failure> {
    let part = cx
        .params()
        .choice("part", &[("value", "value"), ("key", "key")])?;
    let topic = readable_topic(cx).await?;
    let record = fetch(cx, &TopicSource::new(cx.viewer, &topic)).await?;
    let content = if part == "key" {
        record.key
    } else {
        record.value
    };
    Ok(Download {
        // The topic exists, so its name has only characters that are safe in a header.
        name: format!(
            "{}-{}-{}.{part}",
            cx.params().text("topic"),
            record.partition,
            record.offset
        ),
        content: content.ok_or_else(|| Failure::not_found(format!("The record has no {part}.")))?,
    })
}

#[derive(Serialize)]
pub(crate) struct Detail {
    topic: String,
    record: RecordView,
    is_log_append_time: bool,
    compression: String,
    producer_id: Option<i64>,
    is_transactional: bool,
}

impl View for Detail {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let topic = readable_topic(cx).await?;
        let source = TopicSource::new(cx.viewer, &topic);
        let record = fetch(cx, &source).await?;
        let (batch, mut decoded) = (
            record.batch,
            source.decode_records(slice::from_ref(&record)).await,
        );
        Ok(Self {
            topic: topic.name.clone(),
            record: RecordView::new(&record, decoded.pop().unwrap_or_default()),
            is_log_append_time: batch.timestamp_type() == TimestampType::LogAppendTime,
            compression: format!("{:?}", batch.compression()).to_lowercase(),
            producer_id: Some(batch.producer_id).filter(|it| *it >= 0),
            is_transactional: batch.is_transactional(),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let record = &self.record;
        let url = record.url("/record", &self.topic);
        let following = topic_url("/records", &self.topic)
            .with("partition", record.partition)
            .with("from", "offset")
            .with("at", record.offset);
        let title = format!(
            "Offset {} of partition {}",
            exact(record.offset),
            record.partition
        );
        let body = html! {
            section.panel.sheet.record {
                (sheet_header(html! { (title) }))
                div.body {
                    dl.facts {
                        dt { "Topic" } dd { (topic_link(&self.topic)) }
                        dt { @if self.is_log_append_time { "Appended" } @else { "Created" } }
                        dd {
                            time { (format::time(record.timestamp_ms, format::DATE_AND_TIME)) " UTC" }
                            " " time.muted { "· " (format::age(record.timestamp_ms, cx.now_ms)) }
                        }
                        dt { "Compression" } dd { (self.compression) }
                        @if let Some(id) = self.producer_id {
                            dt { "Producer id" } dd { (id) }
                        }
                        @if let Some(state) = record.transaction {
                            dt { "Transaction" }
                            dd { @if state == TransactionState::Committed { "committed" } (record.transaction_mark()) }
                        }
                    }
                    (self.section(cx, "Key", "key", record.key.as_ref()))
                    (self.section(cx, "Value", "value", record.value.as_ref()))
                    @if !record.headers.is_empty() { (self.headers()) }
                    div.actions {
                        a.button href=(url) data-copy { (Icon::Link) "Copy link" }
                        a.button href=(following) { "Read on from here" }
                    }
                }
            }
        };
        Page::fixed(title, body)
    }
}

impl Detail {
    /// The parameter with the name of the part chooses its format.
    fn section(
        &self,
        cx: &Context<'_>,
        label: &str,
        part: &str,
        payload: Option<&Payload>,
    ) -> Html {
        let Some(payload) = payload else {
            return html! {
                section {
                    header { h2 { (label) } span.muted { @if part == "key" { "null" } @else { "null, a tombstone" } } }
                }
            };
        };
        let document = payload.document();
        let shown = match cx.params().text(part) {
            chosen @ ("text" | "hex") => chosen,
            _ if document.is_some() => "json",
            _ if payload.text().is_some() => "text",
            _ => "hex",
        };
        let is_cut = match payload.decoded_json().filter(|_| shown == "json") {
            Some(decoded) => decoded.json.len() < decoded.size as usize,
            None => payload.is_cut(),
        };
        let formats = [("json", "JSON"), ("text", "Text"), ("hex", "Hex")];
        html! {
            section {
                header {
                    h2 { (label) }
                    span.muted {
                        (format::size(u64::from(payload.size)))
                        @if let Some(id) = &payload.schema { " · " a href=(Url::new("/schema").with("id", id)) { "schema " (id) } }
                        @if is_cut { " · the first " (format::size(SHOWN_BYTES as u64)) " are shown" }
                    }
                    nav.segments aria-label={ "Format of the " (part) } {
                        @for (name, label) in formats.into_iter().skip(document.is_none().into()) {
                            a #{ (part) "-" (name) } href=(cx.url.clone().with(part, name)) data-sheet
                                aria-current=[(name == shown).then_some("true")] {
                                (label)
                            }
                        }
                    }
                    a.button.quiet href=(self.record.url("/record/download", &self.topic).with("part", part))
                        download title={ "Download the " (part) } {
                        (Icon::Download)
                    }
                }
                @if let Some(why) = payload.decoding_error() {
                    (notice(Level::Warning, html! { "These are its bytes, because " (text::text(why)) }))
                }
                pre.(shown) tabindex=[(shown == "hex").then_some(0)] {
                    @match (shown, document) {
                        ("json", Some(document)) => (text::indented_json(document)),
                        ("hex", _) => (text::hex_dump(&payload.bytes)),
                        // The parser would drop a line end right after the tag.
                        _ => span { (text::lossless(&payload.bytes)) },
                    }
                }
            }
        }
    }

    fn headers(&self) -> Html {
        let record = &self.record;
        let content = |it: &Payload| html! { (text::lossless(&it.bytes)) @if it.is_cut() { "…" } };
        html! {
            section {
                header {
                    h2 { "Headers" }
                    span.muted {
                        @if record.headers.len() < record.header_count as usize {
                            "the first " (record.headers.len()) " of "
                        }
                        (record.header_count)
                    }
                }
                dl.facts.mono {
                    @for it in &record.headers {
                        dt { (content(&it.name)) }
                        dd { @match &it.value { Some(value) => (content(value)), None => span.tag { "null" } } }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(bytes: &[u8]) -> String {
        let encoded = Encoded {
            header: None,
            data: bytes,
        };
        let decoded = encoded
            .schema_id()
            .filter(|_| !encoded.may_be_integer())
            .map(|_| Err("no registry".to_owned()));
        let payload = Payload::with_decoded(&Bytes::copy_from_slice(bytes), Some(encoded), decoded);
        preview(Some(&payload), "").into_string()
    }

    #[test]
    fn a_preview_fits_the_kind_of_its_bytes() {
        assert_eq!(shown(b"a < b"), "a &lt; b");
        assert!(shown(br#"{"id":9223372036854775807}"#).contains(">9223372036854775807<"));
        assert!(shown(b"\0\0\0\0\x07\x02\xff").contains("schema 7"));
        assert_eq!(
            shown(&70_000_000_i64.to_be_bytes()),
            r#"<span class="muted">00 00 00 00 04 2c 1d 80 </span>"#
        );
        // The cut falls inside a character.
        assert!(shown(format!("a{}", "ü".repeat(200)).as_bytes()).ends_with('ü'));
    }

    proptest! {
        #[test]
        fn a_preview_is_short_whatever_the_record(bytes in prop::collection::vec(any::<u8>(), 0..2000)) {
            prop_assert!(shown(&bytes).len() < 50 * PREVIEW_BYTES);
        }
    }
}
