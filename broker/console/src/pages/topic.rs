//! One topic: its traffic, partitions, producers and groups.

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::offsets::{OffsetSpec, list_offsets_of_led};
use futures::{join, try_join};
use maud::{Html, html};
use serde::Serialize;

use super::groups::{self, GroupRow};
use super::overview::traffic_tiles;
use super::replicas::{self, PartitionRow};
use super::topics::TopicRow;
use crate::components::chart::{self, Line};
use crate::components::form::{self, Emphasis};
use crate::components::table::{Column, rate, table};
use crate::components::{
    figure, head, nothing, panel, part, subtitle, tabs, text, tile, topic_url,
};
use crate::facts::{History, Subject};
use crate::failure::{Failure, Part};
use crate::format::{self, Unit, count};
use crate::listing::Listing;
use crate::view::{Context, Page, View, promptly};

const LISTED_CLIENTS: usize = 10;

#[derive(Serialize)]
pub(crate) struct Topic {
    #[serde(rename = "topic")]
    summary: TopicRow,
    history: History,
    partitions: Listing<PartitionRow>,
    producers: Part<Vec<Producer>>,
    groups: Part<Vec<GroupRow>>,
}

/// The connections of one client to all nodes.
#[derive(Serialize)]
struct Producer {
    principal: String,
    client_id: String,
    address: String,
    bytes_in: f64,
}

/// The title, the buttons and the tabs that all pages of a topic have.
pub(super) fn header(cx: &Context<'_>, topic: &TopicRow) -> Html {
    let name = &topic.name;
    let button = |label, emphasis, path, operation| {
        form::button(
            cx,
            label,
            emphasis,
            &topic_url(path, name),
            &[(operation, Resource::Topic(name))],
        )
    };
    let actions = html! {
        @if !topic.internal {
            (button("Add partitions", Emphasis::Plain, "/topic/add-partitions", AclOperation::Alter))
            (button("Delete records", Emphasis::Danger, "/topic/delete-records", AclOperation::Delete))
            (button("Delete topic", Emphasis::Danger, "/topic/delete", AclOperation::Delete))
            (button("Produce", Emphasis::Primary, "/record/produce", AclOperation::Write))
        }
    };
    let summary = html! {
        (topic.state())
        span { (count(topic.partitions, "partition")) }
        span { (count(topic.replication_factor, "replica")) }
        @if topic.internal { span { "Internal" } }
    };
    let views = [
        ("Overview", "/topic"),
        ("Records", "/records"),
        ("Settings", "/topic/settings"),
    ];
    html! {
        (head(subtitle("Topics", "/topics", name), summary, actions))
        (tabs(cx, &views.map(|(label, path)| (label, topic_url(path, name)))))
    }
}

impl View for Topic {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let name = cx.params().name("topic")?;
        let metadata = cx.viewer.client.topic(name).await?;
        let mut rows: Vec<_> = metadata
            .partitions
            .iter()
            .map(|it| PartitionRow::new(name, it.clone()))
            .collect();
        let damage = cx.viewer.damage().await;
        replicas::sort(&mut rows, &damage);
        let mut partitions = Listing::new(cx.params(), rows)?;
        let (statuses, history, offsets, producers, groups) = join!(
            cx.viewer.topics(Some(name)),
            chart::load(cx, Subject::Topic(name.to_owned())),
            add_offsets(cx, &mut partitions.rows),
            producers(cx, name),
            groups::slowest(cx, Some(name), LISTED_CLIENTS),
        );
        offsets?;
        Ok(Self {
            summary: TopicRow::new(&metadata, cx.accept(statuses).get(name)).with_damage(&damage),
            history: history?,
            partitions,
            producers: producers.into(),
            groups: groups.into(),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let topic = &self.summary;
        let lines = [
            Line::new("Produced", &self.history.points, |it| it.bytes_in),
            Line::new("Consumed", &self.history.points, |it| it.bytes_out),
        ];
        let sizes = html! {
            @if topic.remote_bytes.is_some() {
                span title={ "The topic is tiered. All replicas have " (format::size(topic.disk_bytes)) " on disk." } {
                    (format::size(topic.size_bytes)) " local, " (format::size(topic.remote_bytes)) " remote"
                }
            } @else if topic.size_bytes.is_some() {
                (format::size(topic.size_bytes)) ", " (format::size(topic.disk_bytes)) " with all replicas"
            } @else {
                "Between the start and end offsets"
            }
        };
        let groups = part(&self.groups, |rows| match &rows[..] {
            [] => nothing("No group has committed offsets of this topic."),
            rows => groups::short_table(cx, rows),
        });
        let body = html! {
            (header(cx, topic))
            div.tiles {
                (traffic_tiles(topic.traffic, Some(&self.history)))
                (tile("Records stored", figure(Unit::Count, topic.records.map(|it| it as f64)), sizes, html! {}))
            }
            (chart::chart_with_switch(cx, "Traffic", Unit::BytesPerSecond, &self.history, &lines))
            div.columns {
                (panel("Producers", html! {}, part(&self.producers, |it| producer_table(cx, it))))
                (panel("Groups", html! {}, groups))
            }
            (panel("Partitions", replicas::legend(), replicas::table(cx, &self.partitions, false, html! {})))
        };
        Page::live(&topic.name, body)
    }
}

/// Without DESCRIBE on the cluster, the offsets come from ListOffsets.
async fn add_offsets(cx: &Context<'_>, rows: &mut [PartitionRow]) -> Result<(), Failure> {
    if replicas::add_statuses(cx, rows).await {
        return Ok(());
    }
    let ids: Vec<_> = rows
        .iter()
        .map(|it| (it.topic.clone(), it.partition))
        .collect();
    let list = |spec| promptly(list_offsets_of_led(&cx.viewer.client, &ids, spec));
    let (starts, ends) = try_join!(list(OffsetSpec::Earliest), list(OffsetSpec::Latest))?;
    for (row, id) in rows.iter_mut().zip(&ids) {
        (row.start_offset, row.end_offset) = (starts.get(id).copied(), ends.get(id).copied());
    }
    Ok(())
}

/// The busiest clients that have written to the topic.
async fn producers(cx: &Context<'_>, topic: &str) -> Result<Vec<Producer>, Failure> {
    let mut rates = std::collections::BTreeMap::new();
    for client in cx.accept(cx.viewer.clients(Some(topic)).await?) {
        if let Some(written) = client
            .topics
            .iter()
            .find(|it| it.topic == topic && it.total_bytes_in > 0)
        {
            *rates
                .entry((client.principal, client.client_id, client.address))
                .or_insert(0.0) += written.bytes_in;
        }
    }
    let producer = |((principal, client_id, address), bytes_in)| Producer {
        principal,
        client_id,
        address,
        bytes_in,
    };
    let mut producers: Vec<_> = rates.into_iter().map(producer).collect();
    producers.sort_by(|a, b| b.bytes_in.total_cmp(&a.bytes_in));
    producers.truncate(LISTED_CLIENTS);
    Ok(producers)
}

fn producer_table(cx: &Context<'_>, producers: &[Producer]) -> Html {
    if producers.is_empty() {
        return nothing("No client has written to this topic in the last five minutes.");
    }
    let columns = [
        Column::text("Client id"),
        Column::text("Principal"),
        Column::text("Address").optional(),
        Column::number("Produced"),
    ];
    let rows = html! {
        @for it in producers {
            tr {
                td.fill { (text::name(&it.client_id)) }
                td { (text::name(&it.principal)) }
                td.mono.muted.optional { (it.address) }
                td.number { (rate(Unit::BytesPerSecond, it.bytes_in)) }
            }
        }
    };
    table(cx, "Producers", &columns, rows)
}
