//! The first page: health, traffic, nodes, backups, the slowest groups and the latest events.

use std::collections::BTreeMap;

use futures::join;
use maud::{Html, html};
use serde::Serialize;

use super::backups;
use super::events::Timeline;
use super::groups::{self, GroupRow};
use super::health::Health;
use super::topics::create_button;
use crate::components::chart::{self, Line, sparkline};
use crate::components::table::{Column, rate, table, unknown};
use crate::components::{
    Icon, Level, command, empty, figure, head, meter, node_link, nothing, panel, part, state, text,
    tile,
};
use crate::facts::{
    Backups, Cluster, Disk, DiskState, History, Node, NodeStatus, RaftRole, Subject, Traffic,
};
use crate::failure::{Failure, Part};
use crate::format::{self, Unit, count};
use crate::view::{Context, Page, View};

const LISTED_GROUPS: usize = 6;
const LISTED_EVENTS: usize = 6;
const LISTED_REFUSALS: usize = 2;
/// The events that the charts can mark.
const LOADED_EVENTS: usize = 100;

#[derive(Serialize)]
pub(crate) struct Overview {
    /// It needs DESCRIBE on the cluster.
    cluster: Part<ClusterState>,
    slowest_groups: Part<Vec<GroupRow>>,
}

#[derive(Serialize)]
struct ClusterState {
    health: Health,
    metadata: Cluster,
    statuses: BTreeMap<i32, NodeStatus>,
    /// `None` without an object store.
    backups: Option<Backups>,
    history: History,
    timeline: Timeline,
}

impl View for Overview {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        // A wrong parameter fails the request, and not just a part of the page.
        chart::span(cx)?;
        let (cluster, groups) = join!(
            ClusterState::load(cx),
            groups::slowest(cx, None, LISTED_GROUPS)
        );
        Ok(Self {
            cluster: cluster.into(),
            slowest_groups: groups.into(),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let groups = part(&self.slowest_groups, |rows| match &rows[..] {
            [] => nothing("No group has committed an offset yet."),
            rows => groups::short_table(cx, rows),
        });
        let groups = panel(
            "Slowest groups",
            html! { a href="/groups" { "All groups" } },
            groups,
        );
        let body = match &self.cluster {
            Part::Loaded(cluster) => cluster.render(cx, groups),
            failed @ Part::Failed(_) => html! {
                (head("Overview", html! {}, html! { a.button href="/topics" { "Your topics" } }))
                (groups)
                (panel("Nodes, traffic and events", html! {}, part(failed, |_| html! {})))
            },
        };
        Page::live("Overview", body)
    }
}

impl ClusterState {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let metadata = cx.viewer.cluster().await?;
        let (statuses, backups, history, timeline) = join!(
            cx.viewer.nodes(),
            cx.viewer.backups(),
            chart::load(cx, Subject::Nodes),
            Timeline::load(cx, LOADED_EVENTS, LISTED_REFUSALS)
        );
        let statuses = cx.accept(statuses?);
        Ok(Self {
            health: Health::new(&metadata, &statuses),
            metadata,
            statuses,
            backups: backups?,
            history: history?,
            timeline: timeline?,
        })
    }

    fn render(&self, cx: &Context<'_>, groups: Html) -> Html {
        let (history, marks) = (&self.history, self.timeline.marks());
        let size = self
            .statuses
            .values()
            .map(|it| it.size_bytes)
            .fold(0, u64::saturating_add);
        let connections: u64 = self
            .statuses
            .values()
            .map(|it| u64::from(it.connections))
            .sum();
        let summary = html! {
            span { (count(self.metadata.partitions.total, "partition")) }
            span { (format::size(size)) " on disk" }
            span { (count(connections, "connection")) }
            span.mono title="The address for Kafka clients" { (cx.viewer.about.bootstrap) }
            (backups::summary(cx, self.backups.as_ref()))
        };
        let traffic = [
            Line::new("Produced", &history.points, |it| it.bytes_in),
            Line::new("Consumed", &history.points, |it| it.bytes_out),
        ];
        let latency = (history.by_node.iter()).map(|(node, points)| {
            Line::new(format!("Node {node}"), points, |it| it.produce_p99_ms)
        });
        let latency: Vec<_> = match history.by_node.len() {
            ..=6 => latency.collect(),
            _ => vec![Line::new("Slowest node", &history.points, |it| {
                it.produce_p99_ms
            })],
        };
        html! {
            (head(state(self.health.level, &self.health.summary), summary, chart::span_switch(cx)))
            @if self.metadata.partitions.total == 0 { (first_steps(cx)) }
            (self.tiles())
            div.columns {
                (chart::chart("Traffic", Unit::BytesPerSecond, history, &traffic, &marks))
                (chart::chart("Produce latency, p99", Unit::Milliseconds, history, &latency, &marks))
            }
            (panel("Nodes", html! { a href="/replication" { "Replication" } }, self.nodes(cx)))
            (backups::section(cx, self.backups.as_ref()))
            div.columns {
                (groups)
                (panel(
                    "Latest events",
                    html! { a href="/events" { "All events" } },
                    self.timeline.latest(cx, LISTED_EVENTS),
                ))
            }
        }
    }

    fn tiles(&self) -> Html {
        let mut total = Traffic::default();
        for status in self.statuses.values() {
            total += status.traffic;
        }
        let latencies = self
            .statuses
            .values()
            .filter_map(|it| Some((it.produce_p99_ms?, it.node)));
        let slowest = latencies.max_by(|a, b| a.0.total_cmp(&b.0));
        let note = html! {
            @match slowest {
                Some((_, node)) => { "p99 of node " (node) }
                None => "Nothing is being produced",
            }
        };
        html! {
            div.tiles {
                (traffic_tiles(Some(total), Some(&self.history)))
                (tile(
                    "Produce latency",
                    figure(Unit::Milliseconds, slowest.map(|it| it.0)),
                    note,
                    sparkline(Some(&self.history), |it| it.produce_p99_ms),
                ))
            }
        }
    }

    fn nodes(&self, cx: &Context<'_>) -> Html {
        let columns = [
            Column::text("Node"),
            Column::text("State"),
            Column::text("Raft role"),
            Column::text("Address").optional(),
            Column::number("Leaders"),
            Column::number("Replicas"),
            Column::number("Produced"),
            Column::number("Consumed"),
            Column::number("Size"),
            Column::number("Disk used"),
            Column::number("Uptime").optional(),
        ];
        let rows = html! {
            @for node in &self.metadata.nodes {
                @let status = self.statuses.get(&node.id);
                tr data-key=(node.id) {
                    td { (node_link(node.id)) }
                    td { (node_state(node, status.is_some())) }
                    td { (status.map_or_else(unknown, |it| raft_role(it.raft_role))) }
                    td.optional {
                        span.mono.muted { (text::text(node.address.as_deref().unwrap_or(format::UNKNOWN))) }
                        @if let Some(rack) = &node.rack { span.tag title="Rack" { (text::text(rack)) } }
                        @if node.version != cx.viewer.about.version { span.tag title="Version" { (node.version) } }
                    }
                    td.number { (format::exact(i64::from(node.leaders))) }
                    td.number { (format::exact(i64::from(node.replicas))) }
                    td.number { (rate(Unit::BytesPerSecond, status.map(|it| it.traffic.bytes_in))) }
                    td.number { (rate(Unit::BytesPerSecond, status.map(|it| it.traffic.bytes_out))) }
                    td.number { (format::size(status.map(|it| it.size_bytes))) }
                    td.number {
                        @for disk in status.map_or_default(|it| &it.disks[..]) { (disk_usage(disk)) }
                        @if status.is_none() { (unknown()) }
                    }
                    td.number.optional {
                        (format::duration(status.map(|it| cx.now_ms.saturating_sub(it.started_at_ms))))
                    }
                }
            }
        };
        table(cx, "Nodes", &columns, rows)
    }
}

fn first_steps(cx: &Context<'_>) -> Html {
    let explanation =
        "Create one, and produce a record. Its traffic and its consumers then appear on this page.";
    let remedy = html! { (create_button(cx)) (command(cx, "produce orders")) };
    html! { section.panel #first-steps { (empty(Icon::Topics, "The cluster has no topics yet", explanation, remedy)) } }
}

/// Three tiles, for the cluster or for a topic.
pub(super) fn traffic_tiles(traffic: Option<Traffic>, history: Option<&History>) -> Html {
    let busy = traffic.filter(|it| it.records_in > 0.0 && it.bytes_in > 0.0);
    let peak = |measure| {
        let values = chart::values(history.map_or_default(|it| &it.points[..]), measure);
        let peak = values.into_iter().flatten().reduce(f64::max);
        html! { "Peak " (Unit::BytesPerSecond.show(peak)) }
    };
    let rate_tile = |label, value, measure| {
        tile(
            label,
            figure(Unit::BytesPerSecond, value),
            peak(measure),
            sparkline(history, measure),
        )
    };
    html! {
        (rate_tile("Produced", traffic.map(|it| it.bytes_in), |it| it.bytes_in))
        div.series-1 { (rate_tile("Consumed", traffic.map(|it| it.bytes_out), |it| it.bytes_out)) }
        (tile(
            "Records produced",
            figure(Unit::PerSecond, traffic.map(|it| it.records_in)),
            html! { "Average size " (Unit::Bytes.show(busy.map(|it| (it.bytes_in / it.records_in).round()))) },
            sparkline(history, |it| it.records_in),
        ))
    }
}

pub(super) fn node_state(node: &Node, has_answered: bool) -> Html {
    match node.drain {
        _ if node.fenced => state(Level::Bad, "Down"),
        _ if node.stopping => state(Level::Warning, "Stopping"),
        _ if !has_answered => state(Level::Warning, "Silent"),
        _ if node.is_in_maintenance() => state(Level::Info, "Maintenance"),
        _ if node.degradation.is_some() => state(Level::Warning, "Degraded"),
        Some(_) if node.replicas == 0 => state(Level::Idle, "Drained"),
        Some(_) => state(Level::Info, "Draining"),
        None if node.in_sync_replicas < node.replicas => state(Level::Warning, "Catching up"),
        None => state(Level::Good, "Up"),
    }
}

fn raft_role(role: RaftRole) -> Html {
    match role {
        RaftRole::Leader => html! { "Controller" },
        RaftRole::Follower => html! { span.muted { "Voter" } },
        RaftRole::Learner => html! { span.muted { "Learner" } },
        RaftRole::Candidate => state(Level::Warning, "Candidate"),
    }
}

fn disk_usage(disk: &Disk) -> Html {
    let sizes = disk
        .total_bytes
        .zip(disk.free_bytes)
        .filter(|(total, _)| *total > 0);
    let used = sizes.map(|(total, free)| 1.0 - free as f64 / total as f64);
    html! {
        @let (free, total) = (format::size(disk.free_bytes), format::size(disk.total_bytes));
        div title={ (text::escaped(&disk.path)) ": " (free) " free of " (total) } {
            @match (disk.state, used) {
                (DiskState::Full, _) => (state(Level::Bad, "Full")),
                (DiskState::Stalled, _) => (state(Level::Bad, "Stalled")),
                (DiskState::Failed, _) => (state(Level::Bad, "Failed")),
                (DiskState::Online, None) => (unknown()),
                (DiskState::Online, Some(used)) => {
                    (format!("{:.0} %", used * 100.0))
                    (meter(if used > 0.9 { Level::Warning } else { Level::Info }, used))
                }
            }
        }
    }
}
