//! The table of partitions with a column for each node, which shows where the replicas are.

use std::collections::BTreeSet;

use chronik_client::PartitionMetadata;
use maud::{Html, html};
use serde::Serialize;

use crate::components::table::{Column, amount, list};
use crate::components::{Level, state, topic_link, topic_url};
use crate::facts::{Damage, Follower, PartitionSelection};
use crate::format::{self, Unit};
use crate::listing::Listing;
use crate::view::Context;

#[derive(Debug, Serialize)]
pub(super) struct PartitionRow {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    /// The preferred leader is first.
    pub replicas: Vec<i32>,
    isr: Vec<i32>,
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    size_bytes: Option<u64>,
    followers: Vec<Follower>,
    /// Whether it has records that no replica can read.
    lacks_intact_copy: bool,
}

impl PartitionRow {
    pub(super) fn new(topic: &str, metadata: PartitionMetadata) -> Self {
        Self {
            topic: topic.to_owned(),
            partition: metadata.index,
            leader: metadata.leader,
            replicas: metadata.replicas,
            isr: metadata.isr,
            start_offset: None,
            end_offset: None,
            size_bytes: None,
            followers: Vec::new(),
            lacks_intact_copy: false,
        }
    }

    pub(super) fn state(&self) -> (Level, &'static str) {
        match self.leader {
            None => (Level::Bad, "Offline"),
            Some(_) if self.lacks_intact_copy => (Level::Bad, "No intact copy"),
            Some(_) if self.isr.len() < self.replicas.len() => (Level::Warning, "Under-replicated"),
            leader if leader != self.replicas.first().copied() => {
                (Level::Info, "Leader not preferred")
            }
            Some(_) => (Level::Good, "In sync"),
        }
    }

    /// That of the slowest follower. Unknown if that of any follower is.
    fn follower_lag(&self) -> Option<u64> {
        let lags: Option<Vec<u64>> = self.followers.iter().map(|it| it.lag).collect();
        lags?.into_iter().max()
    }

    /// Whether an election would move the leader.
    pub(super) fn can_elect_preferred(&self) -> bool {
        let preferred = self.replicas.first();
        preferred.is_some_and(|it| self.leader != Some(*it) && self.isr.contains(it))
    }

    fn replica(&self, node: i32) -> Html {
        let lag = self
            .followers
            .iter()
            .find(|it| it.node == node)
            .and_then(|it| it.lag);
        let (class, role) = match self.leader {
            _ if !self.replicas.contains(&node) => return html! {},
            None => ("offline", "offline"),
            Some(leader) if leader == node => ("leader", "leader"),
            Some(_) if self.isr.contains(&node) => ("in-sync", "in sync"),
            Some(_) => ("behind", "out of sync"),
        };
        let label = match lag {
            Some(lag) => format!(
                "Node {node}: {role}, {} behind",
                format::count(lag, "record")
            ),
            None => format!("Node {node}: {role}"),
        };
        html! {
            span.replica.(class) role="img" aria-label=(label) title=(label) {}
            @if let Some(lag) = lag.filter(|it| class == "behind" && *it > 0) {
                small aria-hidden="true" { "−" (Unit::Count.show(lag as f64)) }
            }
        }
    }
}

/// Notes the damage, and puts the unhealthy partitions first.
pub(super) fn sort(rows: &mut [PartitionRow], damage: &[Damage]) {
    let lost = damage.iter().filter(|it| it.is_unrepairable);
    let lost: BTreeSet<_> = lost.map(|it| (it.topic.as_str(), it.partition)).collect();
    for row in rows.iter_mut() {
        row.lacks_intact_copy = lost.contains(&(row.topic.as_str(), row.partition));
    }
    rows.sort_by_key(|it| std::cmp::Reverse(it.state().0));
}

/// Adds what only the leaders know. Returns whether the person may see it.
pub(super) async fn add_statuses(cx: &Context<'_>, rows: &mut [PartitionRow]) -> bool {
    let listed = rows
        .iter()
        .map(|it| (it.topic.clone(), it.partition))
        .collect();
    let Ok(statuses) = cx
        .viewer
        .partitions(PartitionSelection::Listed(listed))
        .await
    else {
        return false;
    };
    let mut statuses = cx.accept(statuses);
    for row in rows {
        if let Some(status) = statuses.remove(&(row.topic.clone(), row.partition)) {
            row.start_offset = Some(status.log_start);
            row.end_offset = Some(status.high_watermark);
            row.size_bytes = Some(status.size_bytes);
            row.followers = status.followers;
        }
    }
    true
}

pub(super) fn legend() -> Html {
    html! {
        ul.legend {
            li { span.replica.leader {} "Leader" }
            li { span.replica {} "In sync" }
            li { span.replica.behind {} "Behind" }
        }
    }
}

/// With `names_topics`, the rows are of several topics.
pub(super) fn table(
    cx: &Context<'_>,
    listing: &Listing<PartitionRow>,
    names_topics: bool,
    if_empty: Html,
) -> Html {
    let nodes: BTreeSet<i32> = listing
        .rows
        .iter()
        .flat_map(|it| &it.replicas)
        .copied()
        .collect();
    let labels: Vec<_> = nodes.iter().map(|node| format!("Node {node}")).collect();
    let mut columns = vec![Column::text("Partition"), Column::text("State")];
    columns.extend(labels.iter().map(|it| Column::centred(it)));
    columns.extend(["Follower lag", "Start offset", "End offset", "Size"].map(Column::number));
    let row = |row: &PartitionRow| {
        let (level, word) = row.state();
        html! {
            tr data-key={ (row.topic) " " (row.partition) } {
                td {
                    @if names_topics {
                        (topic_link(&row.topic)) span.mono.muted { "-" (row.partition) }
                    } @else {
                        a.mono href=(topic_url("/records", &row.topic).with("partition", row.partition))
                            title="Show its records" { (row.partition) }
                    }
                }
                td { (state(level, word)) }
                @for node in &nodes { td.centre { (row.replica(*node)) } }
                td.number { (amount(row.follower_lag())) }
                td.number { (format::exact(row.start_offset)) }
                td.number { (format::exact(row.end_offset)) }
                td.number { (format::size(row.size_bytes)) }
            }
        }
    };
    list(cx, "partition", listing, &columns, row, if_empty)
}
