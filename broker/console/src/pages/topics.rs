//! The list of topics. The section Records begins with the same list, to choose one.

use chronik_client::TopicMetadata;
use futures::join;
use maud::{Html, html};
use serde::Serialize;

use crate::components::chart::sparkline;
use crate::components::form::{self, Emphasis};
use crate::components::table::{self, Column, amount, rate};
use crate::components::{Icon, Level, command, empty, head, state, text, topic_url};
use crate::facts::{Damage, History, Span, Subject, TopicStatus, Traffic};
use crate::failure::Failure;
use crate::format::{self, Unit, count};
use crate::listing::{self, Listing, SortKey, Words};
use crate::params::Url;
use crate::view::{Context, Page, View};

#[derive(Debug, Serialize)]
pub(super) struct TopicRow {
    pub name: String,
    pub internal: bool,
    pub partitions: u32,
    pub replication_factor: u32,
    offline_partitions: u32,
    under_replicated_partitions: u32,
    /// Whether it has records that no replica can read.
    lacks_intact_copy: bool,
    /// `None` unless all leaders have answered, like the size.
    pub records: Option<u64>,
    pub size_bytes: Option<u64>,
    pub disk_bytes: Option<u64>,
    /// `None` unless the topic is tiered. The other sizes are those on the disks.
    pub remote_bytes: Option<u64>,
    pub traffic: Option<Traffic>,
}

impl TopicRow {
    pub(super) fn new(topic: &TopicMetadata, status: Option<&TopicStatus>) -> Self {
        let partitions = topic.partitions.len() as u32;
        let whole = status.filter(|it| it.partitions >= partitions);
        let led = topic.partitions.iter().filter(|it| it.leader.is_some());
        Self {
            name: topic.name.clone(),
            internal: topic.internal,
            partitions,
            replication_factor: topic
                .partitions
                .iter()
                .map(|it| it.replicas.len() as u32)
                .min()
                .unwrap_or(0),
            offline_partitions: partitions - led.clone().count() as u32,
            under_replicated_partitions: led.filter(|it| it.isr.len() < it.replicas.len()).count()
                as u32,
            lacks_intact_copy: false,
            records: whole.map(|it| it.records),
            size_bytes: whole.and_then(|it| it.size_bytes),
            disk_bytes: whole.and_then(|it| it.disk_bytes),
            remote_bytes: whole.and_then(|it| it.remote_bytes),
            traffic: status.map(|it| it.traffic),
        }
    }

    pub(super) fn with_damage(mut self, damage: &[Damage]) -> Self {
        self.lacks_intact_copy = damage
            .iter()
            .any(|it| it.is_unrepairable && it.topic == self.name);
        self
    }

    pub(super) fn state(&self) -> Html {
        match (self.offline_partitions, self.under_replicated_partitions) {
            (0, _) if self.lacks_intact_copy => state(Level::Bad, "No intact copy"),
            (0, 0) => state(Level::Good, "Healthy"),
            (0, behind) => state(Level::Warning, format!("{behind} under-replicated")),
            (offline, _) => state(Level::Bad, format!("{offline} offline")),
        }
    }

    /// Offline topics are first, then under-replicated ones.
    fn trouble(&self) -> u8 {
        2 * u8::from(self.offline_partitions > 0 || self.lacks_intact_copy)
            + u8::from(self.under_replicated_partitions > 0)
    }
}

const SORT_KEYS: [SortKey<TopicRow>; 7] = [
    ("health", |it| Some(it.trouble().into())),
    ("name", |_| None),
    ("partitions", |it| Some(it.partitions.into())),
    ("records", |it| it.records.map(|it| it as f64)),
    ("size", |it| it.size_bytes.map(|it| it as f64)),
    ("produced", |it| it.traffic.map(|it| it.bytes_in)),
    ("consumed", |it| it.traffic.map(|it| it.bytes_out)),
];

#[derive(Serialize)]
pub(crate) struct Topics {
    #[serde(rename = "topics")]
    listing: Listing<TopicRow>,
    /// Of the topics that match, on all pages.
    partitions: u32,
    /// One for each row.
    #[serde(skip)]
    histories: Vec<History>,
}

impl View for Topics {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let (metadata, statuses) = join!(cx.viewer.client.topics(), cx.viewer.topics(None));
        let statuses = cx.accept(statuses);
        let (words, with_internal) = (Words::new(cx.params()), cx.params().flag("internal"));
        let damage = cx.viewer.damage().await;
        let mut rows = Vec::new();
        for topic in metadata? {
            if (with_internal || !topic.internal) && words.are_in(&[&topic.name]) {
                rows.push(TopicRow::new(&topic, statuses.get(&topic.name)).with_damage(&damage));
            }
        }
        listing::sort(cx.params(), &mut rows, &SORT_KEYS)?;
        let partitions = rows.iter().map(|it| it.partitions).sum();
        let listing = Listing::new(cx.params(), rows)?;
        let subjects: Vec<_> = listing
            .rows
            .iter()
            .map(|it| Subject::Topic(it.name.clone()))
            .collect();
        let histories = cx.accept(cx.viewer.history(&subjects, Span::FiveMinutes).await?);
        Ok(Self {
            listing,
            partitions,
            histories,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let summary = html! {
            span { (count(self.listing.total, "topic")) }
            span { (count(self.partitions, "partition")) }
        };
        let body = html! { (head("Topics", summary, create_button(cx))) (self.list(cx, "/topic")) };
        Page::live("Topics", body)
    }
}

/// An ACL for a prefix may allow some names, so the button needs no particular one.
pub(super) fn create_button(cx: &Context<'_>) -> Html {
    form::button(
        cx,
        "Create topic",
        Emphasis::Primary,
        &Url::new("/topic/create"),
        &[],
    )
}

impl Topics {
    /// The names link to `path`.
    fn list(&self, cx: &Context<'_>, path: &'static str) -> Html {
        let columns = [
            Column::text("Topic").sorted_by("name"),
            Column::text("State").sorted_by("health"),
            Column::number("Partitions").sorted_by("partitions"),
            Column::number("Replicas").optional(),
            Column::number("Records").sorted_by("records"),
            Column::number("Size").sorted_by("size"),
            Column::number("Consumed").sorted_by("consumed"),
            Column::number("Produced").sorted_by("produced"),
            Column::text("Last 5 min").optional(),
        ];
        let row = |row: &TopicRow| {
            let history = self
                .listing
                .rows
                .iter()
                .zip(&self.histories)
                .find(|(it, _)| it.name == row.name);
            html! {
                tr data-key=(row.name) {
                    td {
                        a href=(topic_url(path, &row.name)) { (text::name(&row.name)) }
                        @if row.internal { span.tag { "internal" } }
                    }
                    td { (row.state()) }
                    td.number { (row.partitions) }
                    td.number.optional { (row.replication_factor) }
                    td.number { (amount(row.records)) }
                    td.number { (format::size(row.size_bytes)) }
                    td.number.rate { (rate(Unit::BytesPerSecond, row.traffic.map(|it| it.bytes_out))) }
                    td.number.rate { (rate(Unit::BytesPerSecond, row.traffic.map(|it| it.bytes_in))) }
                    td.trend.optional { (sparkline(history.map(|it| it.1), |it| it.bytes_in)) }
                }
            }
        };
        let remedy = html! { (create_button(cx)) (command(cx, "topic create orders")) };
        let explanation = "A topic is a log of records, split into partitions. Those that you may \
                           describe appear here.";
        html! {
            section.panel {
                (table::filter(cx, "Filter topics", form::checkbox(cx, "internal", "Internal topics")))
                (table::list(
                    cx,
                    "topic",
                    &self.listing,
                    &columns,
                    row,
                    empty(Icon::Topics, "No topics yet", explanation, remedy),
                ))
            }
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Chooser(Topics);

impl View for Chooser {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        Topics::load(cx).await.map(Self)
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let summary = html! { "Choose a topic to read, search or follow its records." };
        Page::live(
            "Records",
            html! { (head("Records", summary, html! {})) (self.0.list(cx, "/records")) },
        )
    }
}
