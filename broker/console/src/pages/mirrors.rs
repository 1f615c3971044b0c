//! The mirrors of other clusters: how far their topics and groups are, and what needs attention.

use maud::{Html, html};
use serde::Serialize;

use crate::components::table::{self, Column};
use crate::components::{
    Icon, Level, command, duration_figure, empty, figure, group_link, head, meter, nothing, notice,
    state, tabs, text, tile, topic_link,
};
use crate::facts::{Mirror, MirrorGroup, MirrorState, MirrorTopic, MirrorTopicState};
use crate::failure::Failure;
use crate::format::{self, Unit, count};
use crate::listing::{Listing, Words};
use crate::params::Url;
use crate::view::{Context, Page, View};

/// The most lines of one notice. `chronik mirror describe` has all.
const LISTED_LINES: usize = 10;

/// A topic or a group, with the name of its mirror.
#[derive(Serialize)]
struct Row<T> {
    mirror: String,
    #[serde(flatten)]
    item: T,
}

/// A mirror without its lists.
#[derive(Serialize)]
struct Summary {
    name: String,
    source_cluster_id: String,
    state: MirrorState,
    forwards_produce: bool,
    source_error: String,
    findings: Vec<String>,
    obstacles: Vec<String>,
    acls: u32,
    quotas: u32,
    topics: u32,
    failed_topics: u32,
    stopped_topics: u32,
    /// Of the topics that are not stopped. `None` if that of one is unknown.
    lag_records: Option<u64>,
    lag_ms: Option<u64>,
    groups: u32,
    promoted_groups: u32,
}

fn is_stopped(topic: &MirrorTopic) -> bool {
    topic.state >= MirrorTopicState::Promoted
}

impl Summary {
    fn new(mirror: Mirror) -> Self {
        let copied = || mirror.topics.iter().filter(|it| !is_stopped(it));
        let failed = copied().filter(|it| it.state == MirrorTopicState::Failed);
        let lag_records = copied().try_fold(0, |sum, it| Some(it.lag_records?.saturating_add(sum)));
        let lag_ms = copied().try_fold(0, |most, it| Some(it.lag_ms?.max(most)));
        let has_lag = mirror.state != MirrorState::Ended;
        Self {
            topics: mirror.topics.len() as u32,
            failed_topics: failed.count() as u32,
            stopped_topics: (mirror.topics.len() - copied().count()) as u32,
            lag_records: lag_records.filter(|_| has_lag),
            lag_ms: lag_ms.filter(|_| has_lag),
            groups: mirror.groups.len() as u32,
            promoted_groups: mirror.groups.iter().filter(|it| it.is_promoted).count() as u32,
            name: mirror.name,
            source_cluster_id: mirror.source_cluster_id,
            state: mirror.state,
            forwards_produce: mirror.forwards_produce,
            source_error: mirror.source_error,
            findings: mirror.findings,
            obstacles: mirror.obstacles,
            acls: mirror.acls,
            quotas: mirror.quotas,
        }
    }

    fn verdict(&self) -> Html {
        match self.state {
            MirrorState::Paused => state(Level::Idle, "Paused"),
            MirrorState::Ended => state(Level::Idle, "Ended"),
            MirrorState::Deleted => state(Level::Idle, "Deleted"),
            _ if !self.source_error.is_empty() => state(Level::Bad, "No source"),
            _ if self.failed_topics > 0 => state(Level::Bad, "Topics have failed"),
            MirrorState::Promoting => state(Level::Info, "Promoting"),
            MirrorState::Running => state(Level::Good, "Running"),
        }
    }

    fn render(&self) -> Html {
        let of = |part: u32, all: u32| html! { (part) small { "of " (all) } };
        let source = html! {
            "Cluster " span.mono { (text::text(&self.source_cluster_id)) }
            @if self.forwards_produce { span.tag { "forwards writes" } }
        };
        let lag = figure(Unit::Count, self.lag_records.map(|it| it as f64));
        let lag_time = duration_figure(self.lag_ms.map(|it| it as i64));
        let copied =
            html! { (count(self.acls, "ACL")) " and " (count(self.quotas, "quota")) " copied" };
        let groups = html! { (self.promoted_groups) " of " (count(self.groups, "group")) };
        let promotion = match self.state {
            MirrorState::Promoting => (Level::Info, "The promotion waits:"),
            _ => (Level::Warning, "The last promotion was refused:"),
        };
        html! {
            div.tiles data-key=(self.name) {
                (tile(&self.name, self.verdict(), source, html! {}))
                (tile("Lag in records", lag, copied, html! {}))
                (tile("Lag in time", lag_time, html! { "Of the slowest partition" }, html! {}))
                (tile("Promoted topics", of(self.stopped_topics, self.topics), groups, html! {}))
            }
            @if !self.source_error.is_empty() { (notice(Level::Bad, text::text(&self.source_error))) }
            (lines(promotion.0, promotion.1, &self.obstacles))
            (lines(Level::Warning, "Not copied as it is:", &self.findings))
        }
    }
}

fn lines(level: Level, title: &str, lines: &[String]) -> Html {
    let content = html! {
        p { strong { (title) } }
        @for line in lines.iter().take(LISTED_LINES) { p { (text::text(line)) } }
        @if lines.len() > LISTED_LINES { p { "and " (lines.len() - LISTED_LINES) " more" } }
    };
    html! { @if !lines.is_empty() { (notice(level, content)) } }
}

/// The rows of all mirrors that have the words of the filter.
fn rows<T: Clone>(
    cx: &Context<'_>,
    mirrors: &[Mirror],
    items: fn(&Mirror) -> &[T],
    name: fn(&T) -> &str,
) -> Vec<Row<T>> {
    let (words, mut rows) = (Words::new(cx.params()), Vec::new());
    for mirror in mirrors {
        let matching = items(mirror)
            .iter()
            .filter(|it| words.are_in(&[&mirror.name, name(it)]));
        rows.extend(matching.map(|it| Row {
            mirror: mirror.name.clone(),
            item: it.clone(),
        }));
    }
    rows
}

fn page(cx: &Context<'_>, mirrors: &[Summary], filter: &str, list: Html) -> Page {
    let body = html! {
        (head("Mirrors", html! {}, html! {}))
        @if mirrors.is_empty() {
            section.panel {
                (empty(
                    Icon::Mirrors,
                    "No mirrors",
                    "A mirror copies another Kafka cluster at the same offsets, to move from it or to fail over.",
                    command(cx, "mirror check NAME --topics '.*'"),
                ))
            }
        } @else {
            @for mirror in mirrors { (mirror.render()) }
            (tabs(cx, &[("Topics", Url::new("/mirrors")), ("Groups", Url::new("/mirrors/groups"))]))
            section.panel { (table::filter(cx, filter, html! {})) (list) }
        }
    };
    Page::live("Mirrors", body)
}

#[derive(Serialize)]
pub(crate) struct Topics {
    mirrors: Vec<Summary>,
    topics: Listing<Row<MirrorTopic>>,
}

impl View for Topics {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let mirrors = cx.viewer.mirrors().await?.map_err(Failure::unavailable)?;
        let mut rows = rows(cx, &mirrors, |it| &it.topics, |it| &it.name);
        rows.sort_by_key(|it| {
            (
                it.item.state,
                std::cmp::Reverse(it.item.lag_ms.map(|ms| ms / 10_000)),
            )
        });
        Ok(Self {
            topics: Listing::new(cx.params(), rows)?,
            mirrors: mirrors.into_iter().map(Summary::new).collect(),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let columns = [
            Column::text("Topic"),
            Column::text("Mirror").optional(),
            Column::text("State"),
            Column::number("Partitions").optional(),
            Column::number("Copied"),
            Column::number("Lag in records"),
            Column::number("Lag in time"),
        ];
        let if_empty = nothing("No topic of a source is included.");
        let list = table::list(cx, "topic", &self.topics, &columns, topic_row, if_empty);
        page(cx, &self.mirrors, "Filter by topic", list)
    }
}

fn topic_row(Row { mirror, item }: &Row<MirrorTopic>) -> Html {
    let (level, word) = match item.state {
        MirrorTopicState::Failed => (Level::Bad, "Failed"),
        MirrorTopicState::Stopping => (Level::Info, "Stopping"),
        MirrorTopicState::Mirroring => (Level::Good, "Mirroring"),
        MirrorTopicState::Paused => (Level::Idle, "Paused"),
        MirrorTopicState::Promoted => (Level::Idle, "Promoted"),
        MirrorTopicState::FailedOver => (Level::Idle, "Failed over"),
    };
    let lag = item.lag_records.filter(|_| !is_stopped(item));
    let lag_ms = item.lag_ms.filter(|_| !is_stopped(item));
    let share = lag.map(|lag| match lag {
        0 => 1.0,
        _ => item.records as f64 / item.records.saturating_add(lag) as f64,
    });
    html! {
        tr data-key=(item.name) {
            td { (topic_link(&item.name)) }
            td.optional { (text::name(mirror)) }
            (state_cell(level, word, &item.reason))
            td.number.optional { (item.partitions) }
            td.number {
                @if let Some(share) = share { ((share * 100.0).floor()) " %" (meter(Level::Info, share)) }
                @else { (table::unknown()) }
            }
            td.number { (table::amount(lag)) }
            td.number { span.muted[lag_ms.is_none_or(|it| it == 0)] { (format::duration(lag_ms.map(|it| it as i64))) } }
        }
    }
}

fn state_cell(level: Level, word: &str, reason: &str) -> Html {
    html! { td.wrap[!reason.is_empty()] { (state(level, word)) @if !reason.is_empty() { p.muted { (text::text(reason)) } } } }
}

#[derive(Serialize)]
pub(crate) struct Groups {
    mirrors: Vec<Summary>,
    groups: Listing<Row<MirrorGroup>>,
}

impl View for Groups {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let mirrors = cx.viewer.mirrors().await?.map_err(Failure::unavailable)?;
        let mut rows = rows(cx, &mirrors, |it| &it.groups, |it| &it.name);
        rows.sort_by_key(|it| (it.item.waiting_members == 0, it.item.is_promoted));
        Ok(Self {
            groups: Listing::new(cx.params(), rows)?,
            mirrors: mirrors.into_iter().map(Summary::new).collect(),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let columns = [
            Column::text("Group"),
            Column::text("Mirror").optional(),
            Column::text("Offsets"),
            Column::text("At the source"),
            Column::number("Waiting members"),
        ];
        let if_empty = nothing("No group of a source is included.");
        let list = table::list(cx, "group", &self.groups, &columns, group_row, if_empty);
        page(cx, &self.mirrors, "Filter by group", list)
    }
}

fn group_row(Row { mirror, item }: &Row<MirrorGroup>) -> Html {
    let (level, word) = match (item.is_promoted, item.is_in_sync) {
        (true, _) => (Level::Idle, "Promoted"),
        (false, true) => (Level::Good, "In sync"),
        (false, false) => (Level::Warning, "Behind"),
    };
    html! {
        tr data-key={ (mirror) "/" (text::escaped(&item.name)) } {
            td { (group_link(&item.name)) }
            td.optional { (text::name(mirror)) }
            (state_cell(level, word, &item.reason))
            td {
                @if item.is_promoted && !item.is_active_at_source { (table::unknown()) }
                @else if item.is_active_at_source { "Has members" } @else { span.muted { "Empty" } }
            }
            td.number { (table::amount(Some(item.waiting_members.into()))) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mirror(topics: &[(MirrorTopicState, Option<u64>)]) -> Mirror {
        let topics = topics.iter().map(|&(state, lag)| MirrorTopic {
            name: "orders".to_owned(),
            state,
            reason: String::new(),
            partitions: 1,
            records: 0,
            lag_records: lag,
            lag_ms: lag,
        });
        Mirror {
            name: "old".to_owned(),
            source_cluster_id: "<b>".to_owned(),
            state: MirrorState::Running,
            forwards_produce: false,
            source_error: "<b>".to_owned(),
            findings: vec!["<b>".to_owned()],
            obstacles: vec!["<b>".to_owned()],
            acls: 0,
            quotas: 0,
            topics: topics.collect(),
            groups: Vec::new(),
        }
    }

    fn summary(topics: &[(MirrorTopicState, Option<u64>)]) -> Summary {
        Summary::new(mirror(topics))
    }

    #[test]
    fn a_mirror_that_has_ended_has_no_lag() {
        let ended = Summary::new(Mirror {
            state: MirrorState::Ended,
            ..mirror(&[(MirrorTopicState::Promoted, None)])
        });
        assert_eq!((ended.lag_records, ended.lag_ms), (None, None));
    }

    #[test]
    fn the_lag_of_a_mirror_is_unknown_unless_every_copied_topic_has_one() {
        use MirrorTopicState::{Failed, Mirroring, Promoted};
        let known = summary(&[(Mirroring, Some(3)), (Failed, Some(4)), (Promoted, None)]);
        assert_eq!((known.lag_records, known.lag_ms), (Some(7), Some(4)));
        assert_eq!((known.failed_topics, known.stopped_topics), (1, 1));
        let unknown = summary(&[(Mirroring, Some(3)), (Mirroring, None)]);
        assert_eq!((unknown.lag_records, unknown.lag_ms), (None, None));
    }

    #[test]
    fn what_a_source_says_stays_text() {
        let html = summary(&[]).render().into_string();
        assert_eq!(html.matches("&lt;b&gt;").count(), 4);
    }
}
