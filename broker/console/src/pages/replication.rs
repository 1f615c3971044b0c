//! Where the replicas are and how far their followers are; damage, drains and reassignments; and
//! the election of preferred leaders.

use std::collections::BTreeMap;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_protocol::{ErrorCode, message};
use futures::join;
use kafka_wire::ElectLeadersRequest;
use kafka_wire::elect_leaders_request::TopicPartitions;
use maud::{Html, html};
use serde::Serialize;

use super::events::Timeline;
use super::overview::node_state;
use super::replicas::{self, PartitionRow};
use crate::components::form::{self, Emphasis, Form};
use crate::components::table::{self, Column, table};
use crate::components::{
    Icon, Level, empty, head, meter, node_link, notice, panel, state, tabs, text, tile, topic_link,
};
use crate::facts::Cluster;
use crate::failure::{Failure, check};
use crate::format::{self, Unit, count};
use crate::listing::{Listing, Words};
use crate::params::Url;
use crate::view::{Action, Context, Outcome, Page, View};

const LISTED_EVENTS: usize = 4;
const LISTED_DAMAGE: usize = 20;
const ELECTION_TIMEOUT_MS: i32 = 15_000;

#[derive(Serialize)]
pub(crate) struct Replication {
    cluster: Cluster,
    partitions: Listing<PartitionRow>,
    timeline: Timeline,
}

async fn all_partitions(cx: &Context<'_>) -> Result<Vec<PartitionRow>, Failure> {
    let mut rows = Vec::new();
    for topic in cx.viewer.client.topics().await? {
        rows.extend(
            topic
                .partitions
                .into_iter()
                .map(|it| PartitionRow::new(&topic.name, it)),
        );
    }
    Ok(rows)
}

pub(super) fn header(cx: &Context<'_>, actions: Html) -> Html {
    html! {
        (head("Replication", html! {}, actions))
        (tabs(cx, &[("Replicas", Url::new("/replication")), ("Events", Url::new("/events"))]))
    }
}

impl View for Replication {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let cluster = cx.viewer.cluster().await?;
        let (words, node) = (Words::new(cx.params()), cx.params().number("node")?);
        let mut rows = all_partitions(cx).await?;
        rows.retain(|it| {
            words.are_in(&[&it.topic]) && node.is_none_or(|node| it.replicas.contains(&node))
        });
        // The brokers' own topics have many partitions, and would fill the first pages.
        rows.sort_by_key(|it| it.topic.starts_with("__"));
        replicas::sort(&mut rows, &cluster.damage);
        let mut partitions = Listing::new(cx.params(), rows)?;
        let (_, timeline) = join!(
            replicas::add_statuses(cx, &mut partitions.rows),
            Timeline::load(cx, LISTED_EVENTS, 0)
        );
        Ok(Self {
            cluster,
            partitions,
            timeline: timeline?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let needs = [(AclOperation::Alter, Resource::Cluster)];
        let elect = form::button(
            cx,
            "Elect preferred leaders",
            Emphasis::Plain,
            &Url::new("/replication/elect"),
            &needs,
        );
        let nodes: Vec<_> = self
            .cluster
            .nodes
            .iter()
            .map(|it| (it.id.to_string(), format!("Node {}", it.id)))
            .collect();
        let nodes = nodes.iter().map(|(id, label)| (&**id, &**label));
        let nodes: Vec<_> = [("", "All nodes")].into_iter().chain(nodes).collect();
        let controls = html! { (replicas::legend()) (form::select(cx, "node", "Node", &nodes)) };
        let if_empty = empty(
            Icon::Replication,
            "No partitions",
            "The replicas of all topics appear here.",
            html! {},
        );
        let body = html! {
            (header(cx, elect))
            (self.tiles())
            @if !self.cluster.damage.is_empty() { div #damage { (self.damage(cx)) } }
            div.columns {
                (panel("Nodes", html! {}, self.nodes(cx)))
                (panel(
                    "Latest events",
                    html! { a href="/events" { "All events" } },
                    self.timeline.latest(cx, LISTED_EVENTS),
                ))
            }
            @if !self.cluster.reassignments.is_empty() { div #reassignments { (self.reassignments(cx)) } }
            section.panel {
                (table::filter(cx, "Filter by topic", controls))
                (replicas::table(cx, &self.partitions, true, if_empty))
            }
        };
        Page::live("Replication", body)
    }
}

impl Replication {
    fn tiles(&self) -> Html {
        let counts = self.cluster.partitions;
        let problem = |label, number: u32, level, meaning: &str| {
            let note = if number == 0 {
                state(Level::Good, "None")
            } else {
                state(level, meaning)
            };
            tile(
                label,
                html! { (format::exact(i64::from(number))) },
                note,
                html! {},
            )
        };
        html! {
            div.tiles {
                (problem("Offline partitions", counts.offline, Level::Bad, "No reads or writes"))
                (problem("Below min.insync.replicas", counts.under_min_isr, Level::Bad, "No writes with acks=all"))
                (problem("Under-replicated", counts.under_replicated, Level::Warning, "A replica is behind"))
                (problem("Leader not preferred", counts.not_preferred, Level::Info, "The load may be uneven"))
                @if counts.not_spread > 0 {
                    (problem("In too few racks", counts.not_spread, Level::Warning, "A rebalance repairs that"))
                }
            }
        }
    }

    fn nodes(&self, cx: &Context<'_>) -> Html {
        let columns = [
            Column::text("Node"),
            Column::text("State"),
            Column::number("Replicas in sync"),
            Column::number("Leaders"),
        ];
        let missing = cx.missing();
        let rows = html! {
            @for node in &self.cluster.nodes {
                tr data-key=(node.id) {
                    td { (node_link(node.id)) }
                    td {
                        (node_state(node, missing.iter().all(|it| it.node != node.id)))
                        @if let Some(why) = node.degraded_because() { span.muted { " " (why) } }
                        @if let Some(drain) = node.drain {
                            span.tag {
                                (drain.initial_replicas.saturating_sub(node.replicas)) " of "
                                    (drain.initial_replicas) " moved"
                            }
                        }
                    }
                    td.number { (node.in_sync_replicas) span.muted { " of " (node.replicas) } }
                    td.number {
                        (node.leaders)
                        (meter(Level::Info, f64::from(node.leaders) / f64::from(self.cluster.partitions.total.max(1))))
                    }
                }
            }
        };
        table(cx, "Nodes", &columns, rows)
    }

    fn damage(&self, cx: &Context<'_>) -> Html {
        let columns = ["Partition", "Node", "Damage", "Offsets"].map(Column::text);
        let rows = html! {
            @for it in self.cluster.damage.iter().take(LISTED_DAMAGE) {
                tr {
                    td { (topic_link(&it.topic)) span.mono.muted { "-" (it.partition) } }
                    td { (node_link(it.node)) }
                    td { (state(if it.is_unrepairable { Level::Bad } else { Level::Warning }, &it.state)) }
                    td {
                        span.list {
                            @for (first, last) in &it.offsets {
                                span { (first) @if last > first { "-" (last) } }
                            }
                        }
                        @if it.offsets.is_empty() { span.muted { "unknown" } }
                    }
                }
            }
        };
        let counts = self.cluster.partitions;
        let aside = html! {
            span.muted {
                (count(counts.damaged, "partition"))
                @if counts.without_intact_copy > 0 {
                    "; restore what has no intact copy from a copy of the data directory, or give it up with "
                    code { "chronik cluster accept-loss" }
                }
            }
        };
        let rows = table(cx, "Damaged replicas", &columns, rows);
        panel("Damaged replicas", aside, rows)
    }

    fn reassignments(&self, cx: &Context<'_>) -> Html {
        let nodes = |ids: &[i32]| html! { span.list { @for id in ids { span { (id) } } } };
        let columns = ["Partition", "From nodes", "To nodes", "Catching up"].map(Column::text);
        let rows = html! {
            @for it in self.cluster.reassignments.iter().take(10) {
                tr {
                    td { (topic_link(&it.topic)) span.mono.muted { "-" (it.partition) } }
                    td { (nodes(&it.original)) }
                    td { (nodes(&it.target)) }
                    td { (nodes(&it.catching_up)) }
                }
            }
        };
        let aside = html! {
            span.muted {
                (count(self.cluster.partitions.reassigning, "partition"))
                @if let Some(limit) = self.cluster.reassignment_throttle {
                    ", at most " (Unit::BytesPerSecond.show(limit as f64)) " from each node"
                }
            }
        };
        panel(
            "Reassignments",
            aside,
            table(cx, "Reassignments", &columns, rows),
        )
    }
}

/// Moves leaders back to the preferred replicas that are in sync.
#[derive(Serialize)]
pub(crate) struct Elect {
    partitions: Listing<PartitionRow>,
}

async fn electable(cx: &Context<'_>) -> Result<Vec<PartitionRow>, Failure> {
    let mut rows = all_partitions(cx).await?;
    rows.retain(PartitionRow::can_elect_preferred);
    Ok(rows)
}

impl View for Elect {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let partitions = Listing::new(cx.params(), electable(cx).await?)?;
        Ok(Self { partitions })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let total = self.partitions.total;
        let columns = [
            Column::text("Partition"),
            Column::number("Leader"),
            Column::number("New leader"),
        ];
        let node = |id: Option<i32>| format::exact(id.map(i64::from));
        let rows = html! {
            @for it in &self.partitions.rows {
                tr {
                    td { (text::name(&format!("{}-{}", it.topic, it.partition))) }
                    td.number { (node(it.leader)) }
                    td.number { (node(it.replicas.first().copied())) }
                }
            }
        };
        let fields = html! {
            @if total == 0 {
                (notice(Level::Good, html! { "Every preferred replica that is in sync leads its partition already." }))
            } @else {
                p {
                    "This moves the leaders of " (count(total, "partition"))
                        ". Clients retry briefly, and no record is lost."
                }
                (table(cx, "New leaders", &columns, rows))
            }
        };
        Form::new(cx, "Elect preferred leaders", &[], Url::new("/replication"))
            .enabled_if(total > 0)
            .page(cx, fields)
    }
}

impl Action for Elect {
    const DONE: &'static str = "The preferred leaders were elected.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for row in electable(cx).await? {
            topics.entry(row.topic).or_default().push(row.partition);
        }
        let topics = topics.into_iter().map(|(name, partitions)| {
            message!(TopicPartitions {
                topic: name.as_str().into(),
                partitions
            })
        });
        let request = message!(ElectLeadersRequest {
            topic_partitions: Some(topics.collect()),
            timeout_ms: ELECTION_TIMEOUT_MS
        });
        let response = cx.viewer.client.controller().await?.send(&request).await?;
        check(|| "elect leaders".to_owned(), response.error_code)?;
        let mut elected = 0_u32;
        for topic in &response.replica_election_results {
            let needed = topic.partition_result.iter();
            for it in needed.filter(|it| it.error_code != ErrorCode::ElectionNotNeeded.code()) {
                check(
                    || format!("elect the leader of {}-{}", topic.topic, it.partition_id),
                    it.error_code,
                )?;
                elected += 1;
            }
        }
        Ok(Outcome::from(Url::new("/replication")).with("elected", elected))
    }
}
