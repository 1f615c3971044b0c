//! The records of a topic: the newest, from an offset or a time, or live; all of them, or those that
//! a search finds.

use std::time::Duration;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::TopicMetadata;
use chronik_client::offsets::OffsetSpec;
use maud::{Markup, html};
use serde::Serialize;

use super::record::{self, RecordView};
use super::topic;
use super::topics::TopicRow;
use crate::components::table::{self, Column, list_url, table};
use crate::components::{
    Icon, Level, command, empty, form, meter, notice, part, partition_ranges, state, text,
    topic_url,
};
use crate::failure::{Failure, Part};
use crate::format::{self, count, exact};
use crate::params::Params;
use crate::search::{Cursor, Direction, Filter, Search, Skipped, TopicSource};
use crate::view::{Context, Format, Page, View, promptly};

const PAGE_RECORDS: usize = 50;
const STEP_MATCHES: usize = 100;
/// How long a step waits while other searches run on this node.
const TURN_TIMEOUT: Duration = Duration::from_secs(4);
const LISTED_NOTICES: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Newest,
    Live,
    Oldest,
    Time,
    Offset,
}

const STARTS: [(&str, &str, Start); 5] = [
    ("newest", "Newest first", Start::Newest),
    ("live", "Live", Start::Live),
    ("oldest", "Oldest first", Start::Oldest),
    ("time", "From a time", Start::Time),
    ("offset", "From an offset", Start::Offset),
];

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
    /// The partitions that could not be read, because they have no leader.
    offline_partitions: Vec<i32>,
    /// The parameter `cursor` of the next step. `None` at the end.
    cursor: Option<String>,
    /// The offsets of the whole search, and those that later steps will examine.
    offsets: i64,
    remaining_offsets: i64,
    #[serde(skip)]
    is_live: bool,
}

fn cursor(params: &Params) -> Result<Option<Cursor>, Failure> {
    let cursor = params.get("cursor").map(str::parse).transpose();
    cursor.map_err(|()| Failure::invalid("cursor", "is not one that a search has returned"))
}

/// The whole search that the parameters describe, without regard to its cursor.
async fn plan(
    params: &Params,
    start: Start,
    source: &TopicSource<'_>,
    partitions: &[i32],
) -> Result<Search, Failure> {
    let filter = Filter::from_params(params)?;
    let mut ranges = promptly(source.ranges(partitions)).await?;
    let firsts = match start {
        Start::Time => {
            promptly(source.offsets(partitions, OffsetSpec::Timestamp(params.time("at")?.ms())))
                .await?
        }
        Start::Offset => {
            let offset = params.required_number("at")?;
            partitions.iter().map(|it| (*it, offset)).collect()
        }
        Start::Live => cursor(params)?.unwrap_or_default().0,
        Start::Newest | Start::Oldest => Cursor::default().0,
    };
    for (partition, range) in &mut ranges {
        range.start = match firsts.get(partition) {
            Some(..0) => range.end,
            Some(first) => range.start.max(*first).min(range.end),
            None => range.start,
        };
    }
    let is_backward = matches!(start, Start::Newest | Start::Live);
    Ok(Search {
        direction: if is_backward {
            Direction::Backward
        } else {
            Direction::Forward
        },
        ranges,
        limit: if matches!(filter, Filter::All) {
            PAGE_RECORDS
        } else {
            STEP_MATCHES
        },
        filter,
    })
}

impl Step {
    async fn load(cx: &Context<'_>, topic: &TopicMetadata) -> Result<Self, Failure> {
        let params = cx.params();
        let start = params.choice("from", &STARTS.map(|(name, _, start)| (name, start)))?;
        let all = 0..topic.partitions.len() as i32;
        let mut partitions: Vec<i32> = match params.number("partition")? {
            Some(one) if all.contains(&one) => vec![one],
            Some(_) => {
                return Err(Failure::invalid(
                    "partition",
                    &format!("must be less than {}", all.end),
                ));
            }
            None => all.collect(),
        };
        let source = TopicSource {
            client: &cx.viewer.client,
            topic,
        };
        let mut search = plan(params, start, &source, &partitions).await?;
        partitions.retain(|it| !search.ranges.contains_key(it));
        let (offsets, is_live) = (search.size(), start == Start::Live);
        // The live view shows the newest records since its last step, and leaves out what it can't
        // keep up with.
        let mut ends = cursor(params)?.unwrap_or_default();
        ends.0
            .extend(search.ranges.iter().map(|(index, it)| (*index, it.end)));
        if let Some(cursor) = cursor(params)?.filter(|_| !is_live) {
            search.resume(&cursor);
        }
        let turn = tokio::time::timeout(TURN_TIMEOUT, cx.viewer.search_steps.acquire()).await;
        let Ok(Ok(_turn)) = turn else {
            return Err(Failure::unavailable(
                "This node is busy with other searches. Try again.",
            ));
        };
        let step = search.step(&source).await?;
        let next = if is_live {
            Some(ends)
        } else {
            Some(step.cursor).filter(|it| !it.0.is_empty())
        };
        Ok(Self {
            records: step.records.into_iter().map(RecordView::from).collect(),
            skipped: step.skipped,
            offline_partitions: partitions,
            cursor: next.map(|it| it.to_string()),
            offsets,
            remaining_offsets: step.remaining,
            is_live,
        })
    }
}

impl View for Records {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let topic = cx.viewer.client.topic(cx.params().name("topic")?).await?;
        // The leader refuses to send records too, but it is not asked for an empty topic.
        cx.require(AclOperation::Read, Resource::Topic(&topic.name))?;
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
    fn toolbar(&self, cx: &Context<'_>) -> Markup {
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
            ("field", "JSON field=value"),
        ];
        html! {
            form.toolbar action="/records" role="search" {
                (form::hidden(cx, &["topic"]))
                (table::search_field(cx, "Search keys, values and headers", true))
                (form::select(cx, "match", "Kind of search", &kinds))
                (form::select(cx, "partition", "Partition", &partitions))
                (form::select(cx, "from", "Start", &STARTS.map(|(name, label, _)| (name, label))))
                input name="at" value=(cx.params().text("at")) aria-label="Time or offset"
                    placeholder="15m, 2026-01-31 12:00, 42";
                button.button { "Search" }
            }
        }
    }
}

impl Step {
    fn render(&self, cx: &Context<'_>, topic: &str) -> Markup {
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
                    td.mono.fill { (record::preview(it.value.as_ref(), "tombstone")) }
                    td.number.muted.optional { (format::size(it.size())) }
                }
            }
        };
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
            div #skipped { (self.notices()) }
            div #records { (table(cx, "Records", &columns, rows)) }
            div #no-records { (self.absence(cx, topic)) }
            footer #progress { (self.progress(cx)) }
        }
    }

    fn notices(&self) -> Markup {
        html! {
            @for it in self.skipped.iter().take(LISTED_NOTICES) {
                (notice(Level::Warning, html! {
                    "Offsets " (exact(it.first_offset)) " to " (exact(it.last_offset)) " of partition " (it.partition)
                    " were skipped: " (text::text(&it.why))
                }))
            }
            @if self.skipped.len() > LISTED_NOTICES {
                (notice(
                    Level::Warning,
                    html! {
                        (count(self.skipped.len() - LISTED_NOTICES, "further range")) " could not be read either."
                    },
                ))
            }
        }
    }

    /// The stylesheet shows this only while the table has no rows.
    fn absence(&self, cx: &Context<'_>, topic: &str) -> Markup {
        let is_narrowed = cx.params().get("partition").is_some()
            || matches!(cx.params().text("from"), "time" | "offset");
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
                "Nothing was found so far.",
                html! {},
            ),
            (Some(pattern), None) => empty(
                Icon::Search,
                "Nothing matches",
                &format!("No record has “{pattern}”."),
                html! {},
            ),
            (None, None) if is_narrowed => {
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

    fn progress(&self, cx: &Context<'_>) -> Markup {
        let examined = (self.offsets - self.remaining_offsets).max(0);
        let is_search = cx.params().get("q").is_some();
        let next = self
            .cursor
            .as_ref()
            .map(|it| list_url(cx).with("cursor", it));
        html! {
            @if self.is_live {
                span {
                    (state(Level::Good, "Live"))
                    @if self.remaining_offsets > 0 { span.tag { "only the newest records of each update are shown" } }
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
