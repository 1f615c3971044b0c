//! The records of a topic: the newest, from an offset or a time, or live; all of them, or those that
//! a search finds.

use chronik_client::TopicMetadata;
use maud::{Html, html};
use serde::Serialize;

use super::record::{self, RecordView};
use super::record_query::{self, Query, STARTS, Start, cursor};
use super::topic;
use super::topics::TopicRow;
use crate::components::table::{self, Column, list_url, table};
use crate::components::{
    Icon, Level, command, empty, form, meter, notice, part, partition_ranges, state, text,
    topic_url,
};
use crate::failure::{Failure, Part};
use crate::format::{self, count, exact};
use crate::params::Url;
use crate::search::{Filter, PartlySearched, SkipReason, Skipped, TopicSource};
use crate::view::{Context, Format, Page, View};

const PAGE_RECORDS: usize = 50;
const STEP_MATCHES: usize = 100;
/// The script keeps as many rows.
const LIVE_RECORDS: usize = 500;
const LISTED_NOTICES: usize = 5;

#[derive(Serialize)]
pub(crate) struct Records {
    #[serde(skip)]
    topic: TopicRow,
    /// On the page, an error in the search stands below the form that caused it.
    #[serde(flatten)]
    step: Part<Step>,
}

#[derive(Serialize)]
struct Step {
    records: Vec<RecordView>,
    skipped: Vec<Skipped>,
    partly_searched: Option<PartlySearched>,
    /// Whether none of the records that this step has examined had the fields of the search.
    lacks_fields: bool,
    /// The partitions that could not be read, because they have no leader.
    offline_partitions: Vec<i32>,
    /// The offsets that `committed` leaves out, from the first open transaction of each partition on.
    held_back_offsets: i64,
    /// The parameter `cursor` of the next step. `None` at the end.
    cursor: Option<String>,
    /// The offsets of the whole search, and those that later steps will examine.
    offsets: i64,
    remaining_offsets: i64,
    #[serde(skip)]
    is_live: bool,
    /// The texts to mark in the records, as JSON.
    #[serde(skip)]
    highlights: String,
}

impl Step {
    async fn load(cx: &Context<'_>, topic: &TopicMetadata) -> Result<Self, Failure> {
        let (source, cursor) = (TopicSource::new(cx.viewer, topic), cursor(cx.params())?);
        let Query {
            start,
            mut search,
            offline_partitions,
            held_back_offsets,
        } = Query::new(cx.params(), &source, cx.params().flag("committed")).await?;
        let (offsets, is_live) = (search.size(), start == Start::Live);
        let is_update = is_live && cursor.is_some();
        search.limit = match search.filter {
            _ if is_update => LIVE_RECORDS,
            Filter::All => PAGE_RECORDS,
            _ => STEP_MATCHES,
        };
        let mut ends = cursor.clone().unwrap_or_default();
        ends.0
            .extend(search.ranges.iter().map(|(index, it)| (*index, it.end)));
        if let Some(cursor) = cursor.filter(|_| !is_live) {
            search.resume(&cursor);
        }
        let _turn = record_query::take_turn(cx).await?;
        let mut step = search.step(&source).await?;
        // The next update begins after what this one has not reached.
        if is_update {
            step.skipped
                .extend(step.cursor.0.iter().filter_map(|(partition, end)| {
                    Some(Skipped {
                        partition: *partition,
                        first_offset: search.ranges.get(partition)?.start,
                        last_offset: end - 1,
                        why: SkipReason::TooFast,
                    })
                }));
        }
        let next = if is_live {
            Some(ends)
        } else {
            Some(step.cursor).filter(|it| !it.0.is_empty())
        };
        Ok(Self {
            records: RecordView::of_all(&source, &step.records).await,
            skipped: step.skipped,
            partly_searched: step.partly_searched,
            lacks_fields: step.lacks_fields,
            offline_partitions,
            held_back_offsets,
            cursor: next.map(|it| it.to_string()),
            offsets,
            remaining_offsets: step.remaining,
            is_live,
            highlights: serde_json::json!(search.filter.highlights()).to_string(),
        })
    }
}

impl View for Records {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let topic = record_query::readable_topic(cx).await?;
        let step = match Step::load(cx, &topic).await {
            Err(why) if cx.format == Format::Json => return Err(why),
            step => Part::unless_forbidden(step)?,
        };
        Ok(Self {
            topic: TopicRow::new(&topic, None),
            step,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let name = &self.topic.name;
        let body = html! {
            (topic::header(cx, &self.topic))
            section.panel { (self.toolbar(cx)) (part(&self.step, |step| step.render(cx, name))) }
        };
        Page::fixed(format!("Records of {name}"), body)
    }
}

impl Records {
    fn toolbar(&self, cx: &Context<'_>) -> Html {
        let numbers: Vec<_> = (0..self.topic.partitions)
            .map(|it| (it.to_string(), format!("Partition {it}")))
            .collect();
        let partitions = numbers.iter().map(|(value, label)| (&**value, &**label));
        let partitions: Vec<_> = [("", "All partitions")]
            .into_iter()
            .chain(partitions)
            .collect();
        let kinds = [
            ("text", "Text"),
            ("regex", "Regular expression"),
            ("field", "Fields: a.b>=1 AND c=x"),
        ];
        let export = Url::with_params("/records/export", cx.params().clone())
            .without("cursor")
            .without("done");
        html! {
            form.toolbar action="/records" role="search" {
                (form::hidden(cx, &["topic"]))
                (table::search_field(cx, "Search keys, values and headers", true))
                (form::select(cx, "match", "Kind of search", &kinds))
                (form::select(cx, "partition", "Partition", &partitions))
                (form::select(cx, "from", "Start", &STARTS.map(|(name, label, _)| (name, label))))
                input name="at" value=(cx.params().text("at")) aria-label="Time or offset"
                    placeholder="15m, 2026-01-31 12:00, 42";
                (form::checkbox(cx, "committed", "Committed only"))
                button.button { "Search" }
                a.button href=(export) data-sheet { (Icon::Download) "Export" }
            }
        }
    }
}

impl Step {
    fn render(&self, cx: &Context<'_>, topic: &str) -> Html {
        let columns = [
            Column::text("Time (UTC)").optional(),
            Column::number("Partition").optional(),
            Column::number("Offset"),
            Column::text("Key"),
            Column::text("Value"),
            Column::number("Size").optional(),
        ];
        let rows = html! {
            @for it in &self.records {
                tr {
                    td.muted.optional { time { (format::time(it.timestamp_ms, format::DATE_AND_TIME)) } }
                    td.number.optional { (it.partition) }
                    td.number { a href=(it.url("/record", topic)) data-sheet { (exact(it.offset)) } }
                    td.mono.cut { (record::preview(it.key.as_ref(), "null")) }
                    td.mono.fill { (it.transaction_mark()) (record::preview(it.value.as_ref(), "tombstone")) }
                    td.number.muted.optional { (format::size(it.size())) }
                }
            }
            (self.gap(cx, columns.len()))
        };
        html! {
            @if self.is_live { header #progress { (self.progress(cx)) } }
            div #skipped { (self.notices(topic)) }
            div #records data-highlights=(self.highlights) { (table(cx, "Records", &columns, rows)) }
            div #no-records { (self.absence(cx, topic)) }
            @if !self.is_live { footer #progress { (self.progress(cx)) } }
        }
    }

    /// The row that stands for what an update of the live view leaves out.
    fn gap(&self, cx: &Context<'_>, columns: usize) -> Html {
        let gaps: Vec<_> = self
            .skipped
            .iter()
            .filter(|it| it.why == SkipReason::TooFast)
            .collect();
        let url = list_url(cx).without("cursor").with("from", "offset");
        html! {
            @if !gaps.is_empty() {
                tr.gap {
                    td.wrap colspan=(columns) {
                        strong { (count(self.remaining_offsets, "record")) }
                        @if cx.params().get("q").is_some() { " not searched" } @else { " left out" }
                        ", because they arrived too fast: "
                        span.list {
                            @for it in gaps.iter().take(LISTED_NOTICES) {
                                a href=(url.clone().with("partition", it.partition).with("at", it.first_offset)) {
                                    "partition " (it.partition) " from " (exact(it.first_offset))
                                }
                            }
                        }
                        @if gaps.len() > LISTED_NOTICES { ", and " (count(gaps.len() - LISTED_NOTICES, "more partition")) }
                    }
                }
            }
        }
    }

    fn notices(&self, topic: &str) -> Html {
        let skipped: Vec<_> = self
            .skipped
            .iter()
            .filter(|it| it.why != SkipReason::TooFast)
            .collect();
        html! {
            @if !self.offline_partitions.is_empty() {
                (notice(
                    Level::Warning,
                    html! {
                        "These partitions have no leader, so their records are missing: "
                            (partition_ranges(&self.offline_partitions))
                    },
                ))
            }
            // The script adds the counts of later steps.
            @if skipped.len() < self.skipped.len() {
                (notice(Level::Warning, html! {
                    "Records that this page has left out so far, because they arrived too fast: "
                    strong data-total="left-out" data-count=(self.remaining_offsets) { (exact(self.remaining_offsets)) }
                    ". To see all, stop, or start from a time."
                }))
            }
            @if let Some(it) = &self.partly_searched {
                (notice(Level::Warning, html! {
                    "Records that could not be searched completely, and may match: "
                    strong data-total="partly" data-count=(it.records) { (exact(it.records)) } ". One is "
                    a href=(topic_url("/record", topic).with("partition", it.partition).with("offset", it.offset)) data-sheet {
                        "offset " (exact(it.offset)) " of partition " (it.partition)
                    }
                    ": " (text::text(&it.why)) "."
                }))
            }
            @for it in skipped.iter().take(LISTED_NOTICES) {
                (notice(Level::Warning, html! {
                    "Offsets " (exact(it.first_offset)) " to " (exact(it.last_offset)) " of partition " (it.partition)
                    " were skipped: " (text::text(&it.why.to_string()))
                }))
            }
            @if skipped.len() > LISTED_NOTICES {
                (notice(
                    Level::Warning,
                    html! {
                        (count(skipped.len() - LISTED_NOTICES, "further range")) " could not be read either."
                    },
                ))
            }
        }
    }

    /// The stylesheet shows this only while the table has no rows.
    fn absence(&self, cx: &Context<'_>, topic: &str) -> Html {
        let is_narrowed = cx.params().get("partition").is_some()
            || matches!(cx.params().text("from"), "time" | "offset");
        let is_text = matches!(cx.params().text("match"), "" | "text");
        let hint = if self.lacks_fields {
            " The last records that were searched don't have these fields. Name a field from the top of the record, as in customer.city, and as the list spells it."
        } else if is_text && cx.params().text("q").contains(['=', '<', '>']) {
            " To compare fields, choose “Fields” instead of “Text”."
        } else {
            ""
        };
        match (cx.params().get("q"), &self.cursor) {
            _ if self.is_live => empty(
                Icon::Overview,
                "Waiting for records",
                "New records appear here as they arrive.",
                html! {},
            ),
            (_, Some(_)) => empty(
                Icon::Search,
                "Searching…",
                &format!("Nothing was found so far.{hint}"),
                html! {},
            ),
            (Some(pattern), None) => empty(
                Icon::Search,
                "Nothing matches",
                &format!("The search for “{pattern}” found no record.{hint}"),
                html! {},
            ),
            (None, None) if is_narrowed || cx.params().flag("committed") => {
                let all = html! { a.button href=(topic_url("/records", topic)) { "Show the newest records" } };
                empty(
                    Icon::Records,
                    "No records here",
                    "The topic has no records in this range.",
                    all,
                )
            }
            (None, None) => empty(
                Icon::Records,
                "No records yet",
                "What producers write to this topic appears here.",
                command(cx, &format!("produce {topic}")),
            ),
        }
    }

    fn progress(&self, cx: &Context<'_>) -> Html {
        let examined = (self.offsets - self.remaining_offsets).max(0);
        let is_search = cx.params().get("q").is_some();
        let next = self
            .cursor
            .as_ref()
            .map(|it| list_url(cx).with("cursor", it));
        html! {
            @if self.held_back_offsets > 0 {
                span { (state(Level::Warning, count(self.held_back_offsets, "offset") + " held back by open transactions")) }
            }
            @if self.is_live {
                span {
                    (state(Level::Good, "Live"))
                    span.tag { "the page keeps the newest " (LIVE_RECORDS) " records" }
                }
                div.actions {
                    @if let Some(next) = next {
                        a.button.without-script href=(next) data-step="live" { "Newer records" }
                    }
                    a.button href=(list_url(cx).without("from").without("cursor")) { "Stop" }
                }
            } @else {
                span role="status" {
                    @if is_search { "Searched " } @else { "Read " }
                    (exact(examined)) " of " (count(self.offsets, "offset"))
                    @if is_search { (meter(Level::Info, examined as f64 / self.offsets.max(1) as f64)) }
                }
                @if let Some(next) = next {
                    a.button href=(next) data-step=(if is_search { "search" } else { "more" }) {
                        @if is_search { "Search further" } @else { "Show more" }
                    }
                }
            }
        }
    }
}
