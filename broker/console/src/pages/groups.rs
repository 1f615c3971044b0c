//! The list of groups of all types, with their lag.

use std::collections::BTreeMap;

use chronik_client::admin;
use chronik_protocol::message;
use futures::join;
use kafka_wire::ListGroupsRequest;
use kafka_wire::list_groups_response::ListedGroup;
use maud::{Html, html};
use serde::Serialize;

use crate::ask_each;
use crate::components::chart::sparkline;
use crate::components::table::{self, Column, amount, table, unknown};
use crate::components::{
    Icon, Level, command, empty, form, group_link, head, state, text, topic_links,
};
use crate::facts::{GroupLag, History, MAX_QUERY_ITEMS, Position, Span, Subject};
use crate::failure::{Failure, check};
use crate::format::{self, count};
use crate::listing::{self, Listing, SortKey, Words};
use crate::view::{Context, Page, View, promptly};

/// A smaller lag, in records, is what a group that keeps up has between two commits.
const NOTABLE_LAG: u64 = 1000;
/// A group whose oldest unconsumed record is younger than this keeps up.
const NOTABLE_AGE_MS: u64 = 15_000;

#[derive(Debug, Default, Serialize)]
pub(super) struct GroupRow {
    pub group: String,
    #[serde(rename = "type")]
    pub group_type: String,
    pub state: String,
    pub members: Option<u32>,
    pub topics: Vec<String>,
    /// In records.
    pub lag: Option<u64>,
    /// The age of the oldest batch that it has not consumed.
    pub lag_ms: Option<u64>,
    /// The growth of the lag, in records per second.
    pub lag_rate: Option<f64>,
    pub consumed_rate: Option<f64>,
    pub seconds_to_catch_up: Option<f64>,
}

impl GroupRow {
    pub(super) fn with_lag(self, lag: &GroupLag) -> Self {
        Self {
            members: Some(lag.members),
            topics: lag.topics.iter().map(|it| it.topic.clone()).collect(),
            lag: lag.lag,
            lag_rate: lag.lag_rate,
            consumed_rate: lag.consumed_rate,
            seconds_to_catch_up: lag.seconds_to_catch_up(),
            ..self
        }
    }

    pub(super) fn lag_age(&self) -> String {
        format::duration(self.lag_ms.map(|it| it as i64))
    }

    /// Where the lag is going.
    pub(super) fn outlook(&self) -> Html {
        let is_recent = self.lag_ms.is_some_and(|age| age < NOTABLE_AGE_MS);
        match (self.lag, self.seconds_to_catch_up) {
            (None, _) => unknown(),
            (Some(0), _) => state(Level::Good, "Caught up"),
            _ if self.members == Some(0) && self.consumed_rate.is_none_or(|it| it == 0.0) => {
                state(Level::Idle, "No consumers")
            }
            _ if is_recent => state(Level::Good, "Keeping up"),
            (_, Some(seconds)) => state(
                Level::Info,
                format!(
                    "Catches up in {}",
                    format::duration((seconds.ceil() * 1000.0) as i64)
                ),
            ),
            _ if self.consumed_rate == Some(0.0) => state(Level::Bad, "Stuck"),
            _ if self.lag_rate.is_some_and(|it| it > 0.0) => {
                state(Level::Warning, "Falling behind")
            }
            _ => state(Level::Warning, "Behind"),
        }
    }
}

pub(super) fn group_state(name: &str) -> Html {
    match name {
        "Stable" => state(Level::Good, name),
        "Empty" | "Dead" => state(Level::Idle, name),
        "PreparingRebalance" | "CompletingRebalance" => state(Level::Warning, "Rebalancing"),
        _ => state(Level::Warning, text::text(name)),
    }
}

/// By default large lags come first, by their order of magnitude, so that rows don't change places
/// with every refresh.
const SORT_KEYS: [SortKey<GroupRow>; 4] = [
    ("health", |it| {
        it.lag
            .filter(|it| *it >= NOTABLE_LAG)
            .map(|it| it.ilog10().into())
    }),
    ("name", |_| None),
    ("members", |it| it.members.map(f64::from)),
    ("lag", |it| it.lag.map(|it| it as f64)),
];

/// One request to each coordinator.
pub(super) async fn list_groups(
    cx: &Context<'_>,
) -> Result<BTreeMap<String, ListedGroup>, Failure> {
    let client = &cx.viewer.client;
    let lists = ask_each(cx.brokers().await?, |node| async move {
        let response = client
            .broker(node)
            .await?
            .send(&ListGroupsRequest::default())
            .await?;
        check(|| "list groups".to_owned(), response.error_code)?;
        Ok::<_, Failure>(response.groups)
    });
    let groups = cx
        .accept(lists.await)
        .into_iter()
        .flat_map(|(_, groups)| groups);
    Ok(groups.map(|it| (it.group_id.to_string(), it)).collect())
}

/// The groups with the largest lag, in one topic or in all.
pub(super) async fn slowest(
    cx: &Context<'_>,
    topic: Option<&str>,
    limit: usize,
) -> Result<Vec<GroupRow>, Failure> {
    let mut rows = Vec::new();
    for (group, lag) in cx.accept(cx.viewer.group_lags(None).await) {
        let mut row = GroupRow {
            group,
            ..GroupRow::default()
        }
        .with_lag(&lag);
        if let Some(own) = lag
            .topics
            .iter()
            .find(|it| topic.is_none_or(|topic| it.topic == topic))
        {
            row.lag = if topic.is_some() { own.lag } else { row.lag };
            rows.push(row);
        }
    }
    rows.sort_by_key(|it| std::cmp::Reverse(it.lag));
    rows.truncate(limit);
    add_lag_ages(cx, &mut rows, topic).await;
    Ok(rows)
}

/// Reading an age may touch the disk, so this is for visible rows only.
async fn add_lag_ages(cx: &Context<'_>, rows: &mut [GroupRow], topic: Option<&str>) {
    let behind = rows.iter().filter(|it| it.lag.is_some_and(|lag| lag > 0));
    let names: Vec<_> = behind.map(|it| it.group.clone()).collect();
    let mut positions: BTreeMap<String, Vec<Position>> = BTreeMap::new();
    if !names.is_empty() {
        for (group, lag) in cx.accept(cx.viewer.group_lags(Some(&names)).await) {
            let own = lag
                .positions_behind()
                .filter(|it| topic.is_none_or(|topic| it.topic == topic));
            positions.insert(group, own.collect());
        }
    }
    let all = positions
        .values()
        .flatten()
        .take(MAX_QUERY_ITEMS)
        .cloned()
        .collect();
    let ages = cx.accept(cx.viewer.lag_ages(all).await);
    for row in rows {
        row.lag_ms = match positions.get(&row.group) {
            Some(own) => own
                .iter()
                .try_fold(0, |oldest: u64, it| Some(oldest.max(*ages.get(it)?))),
            None => row.lag.filter(|it| *it == 0),
        };
    }
}

/// Only their coordinators know the lag of share groups.
async fn add_share_lags(cx: &Context<'_>, rows: &mut [GroupRow]) {
    let listed = |it: &GroupRow| {
        message!(ListedGroup {
            group_id: it.group.as_str().into(),
            group_type: "share".into()
        })
    };
    let groups: Vec<_> = rows
        .iter()
        .filter(|it| it.group_type == "share")
        .map(listed)
        .collect();
    // A lag that can't be fetched is shown as unknown. The group's own page has the reason.
    let lags = promptly(admin::group_lags(&cx.viewer.client, &groups))
        .await
        .unwrap_or_default();
    for row in rows {
        if let Some(Ok(lag)) = lags.get(&row.group) {
            row.lag = lag.total().map(i64::unsigned_abs);
            row.topics = lag
                .partitions
                .keys()
                .map(|(topic, _)| topic.clone())
                .collect();
            row.topics.dedup();
        }
    }
}

pub(super) fn short_table(cx: &Context<'_>, rows: &[GroupRow]) -> Html {
    let columns = [
        Column::text("Group"),
        Column::number("Lag"),
        Column::number("Behind by"),
        Column::text("Outlook"),
    ];
    let rows = html! {
        @for it in rows {
            tr data-key=(it.group) {
                td.fill { (group_link(&it.group)) }
                td.number { (amount(it.lag)) }
                td.number { (it.lag_age()) }
                td { (it.outlook()) }
            }
        }
    };
    table(cx, "Groups", &columns, rows)
}

/// The values of the parameter `type`, with their labels.
const TYPES: [(&str, &str); 5] = [
    ("", "All types"),
    ("classic", "Classic"),
    ("consumer", "Consumer"),
    ("share", "Share"),
    ("streams", "Streams"),
];

#[derive(Serialize)]
pub(crate) struct Groups {
    groups: Listing<GroupRow>,
    /// One for each row.
    #[serde(skip)]
    histories: Vec<History>,
}

impl View for Groups {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        if cx.params().get("type").is_some() {
            cx.params().choice("type", &TYPES[1..])?;
        }
        let (listed, lags) = join!(list_groups(cx), cx.viewer.group_lags(None));
        let (lags, words, wanted_type) = (
            cx.accept(lags),
            Words::new(cx.params()),
            cx.params().get("type"),
        );
        let mut rows = Vec::new();
        for (group, it) in listed? {
            let lag = lags.get(&group);
            let (group_type, state) = (it.group_type.to_lowercase(), it.group_state.to_string());
            let mut row = GroupRow {
                group,
                group_type,
                state,
                ..GroupRow::default()
            };
            if let Some(lag) = lag {
                row = row.with_lag(lag);
            }
            if wanted_type.is_none_or(|it| it == row.group_type)
                && words.are_in(&[&row.group, &row.topics.join(" ")])
            {
                rows.push(row);
            }
        }
        listing::sort(cx.params(), &mut rows, &SORT_KEYS)?;
        let mut groups = Listing::new(cx.params(), rows)?;
        let subjects: Vec<_> = groups
            .rows
            .iter()
            .map(|it| Subject::Group(it.group.clone()))
            .collect();
        let (histories, ()) = join!(cx.viewer.history(&subjects, Span::FiveMinutes), async {
            add_share_lags(cx, &mut groups.rows).await;
            add_lag_ages(cx, &mut groups.rows, None).await;
        });
        Ok(Self {
            groups,
            histories: cx.accept(histories?),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let columns = [
            Column::text("Group").sorted_by("name"),
            Column::text("Type").optional(),
            Column::text("State"),
            Column::number("Members").sorted_by("members"),
            Column::text("Topics").optional(),
            Column::number("Lag").sorted_by("lag"),
            Column::number("Behind by"),
            Column::text("Last 5 min").optional(),
            Column::text("Outlook"),
        ];
        let row = |row: &GroupRow| {
            let history = self
                .groups
                .rows
                .iter()
                .zip(&self.histories)
                .find(|(it, _)| it.group == row.group);
            html! {
                tr data-key=(row.group) {
                    td { (group_link(&row.group)) }
                    td.muted.optional { (row.group_type) }
                    td { (group_state(&row.state)) }
                    td.number { (amount(row.members.map(u64::from))) }
                    td.fill.optional { (topic_links(row.topics.iter().map(String::as_str))) }
                    td.number { (amount(row.lag)) }
                    td.number { (row.lag_age()) }
                    td.trend.optional { (sparkline(history.map(|it| it.1), |it| it.lag)) }
                    td { (row.outlook()) }
                }
            }
        };
        let explanation = "Consumers in a group share the partitions of their topics, and the group \
                           remembers how far they have read.";
        let if_empty = empty(
            Icon::Groups,
            "No groups",
            explanation,
            command(cx, "consume orders --group billing"),
        );
        let body = html! {
            (head("Groups", html! { (count(self.groups.total, "group")) }, html! {}))
            section.panel {
                (table::filter(cx, "Filter by group or topic", form::select(cx, "type", "Type", &TYPES)))
                (table::list(cx, "group", &self.groups, &columns, row, if_empty))
            }
        };
        Page::live("Groups", body)
    }
}
