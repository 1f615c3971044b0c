//! One group: its lag and the history of it, its members, and its offsets.

use std::collections::BTreeMap;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::admin::{self, MemberDescription, PartitionLag};
use chronik_client::offsets::TopicPartition;
use chronik_protocol::message;
use futures::join;
use kafka_wire::list_groups_response::ListedGroup;
use maud::{Html, html};
use serde::Serialize;

use super::groups::{GroupRow, group_state};
use crate::components::chart::{self, Line, sparkline};
use crate::components::form::{self, Emphasis};
use crate::components::table::{self, Column, amount, table, unknown};
use crate::components::{
    Level, duration_figure, figure, group_url, head, meter, nothing, panel, subtitle, text, tile,
    topic_link, topic_partitions, topic_url,
};
use crate::facts::{History, MAX_QUERY_ITEMS, Position, Subject};
use crate::failure::Failure;
use crate::format::{self, Unit, count};
use crate::listing::{self, Listing, SortKey};
use crate::view::{Context, Page, View};

const LISTED_MEMBERS: usize = 200;

#[derive(Serialize)]
pub(crate) struct Group {
    #[serde(rename = "group")]
    summary: GroupRow,
    assignor: String,
    history: History,
    members: Vec<Member>,
    offsets: Listing<OffsetRow>,
}

#[derive(Serialize)]
struct Member {
    #[serde(flatten)]
    description: MemberDescription,
    lag: Option<u64>,
}

#[derive(Serialize)]
struct OffsetRow {
    topic: String,
    partition: i32,
    offset: i64,
    end_offset: Option<i64>,
    lag: Option<u64>,
    lag_ms: Option<u64>,
    /// Of the member that has the partition.
    client_id: Option<String>,
}

impl OffsetRow {
    fn position(&self) -> Position {
        Position {
            topic: self.topic.clone(),
            partition: self.partition,
            offset: self.offset,
        }
    }
}

const SORT_KEYS: [SortKey<OffsetRow>; 3] = [
    ("name", |_| None),
    ("lag", |it| it.lag.map(|it| it as f64)),
    ("age", |it| it.lag_ms.map(|it| it as f64)),
];

fn assigned(member: &MemberDescription) -> impl Iterator<Item = TopicPartition> {
    let topics = member.assignment.iter();
    topics.flat_map(|(topic, partitions)| partitions.iter().map(|it| (topic.clone(), *it)))
}

/// The offsets as they are now. The rates and the history come from periodic measurements.
async fn load_offsets(
    cx: &Context<'_>,
    group: &str,
    group_type: &str,
    members: &[MemberDescription],
) -> Result<Vec<OffsetRow>, Failure> {
    let listed = [message!(ListedGroup {
        group_id: group.into(),
        group_type: group_type.into()
    })];
    let lag = admin::group_lags(&cx.viewer.client, &listed)
        .await?
        .remove(group);
    let mut owners = BTreeMap::new();
    for member in members {
        owners.extend(assigned(member).map(|it| (it, &member.client)));
    }
    let row = |(id, it): (TopicPartition, PartitionLag)| OffsetRow {
        client_id: owners.get(&id).map(|it| (*it).clone()),
        topic: id.0,
        partition: id.1,
        offset: it.offset,
        end_offset: it.end_offset,
        lag: it.lag.map(i64::unsigned_abs),
        lag_ms: (it.lag == Some(0)).then_some(0),
    };
    let mut rows: Vec<_> = lag
        .transpose()?
        .unwrap_or_default()
        .partitions
        .into_iter()
        .map(row)
        .collect();
    let behind = rows
        .iter()
        .filter(|it| it.lag_ms.is_none())
        .map(OffsetRow::position);
    let behind = behind.take(MAX_QUERY_ITEMS).collect();
    let ages = cx.accept(cx.viewer.lag_ages(behind).await);
    for row in &mut rows {
        row.lag_ms = row.lag_ms.or(ages.get(&row.position()).copied());
    }
    Ok(rows)
}

impl View for Group {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let names = [cx.params().name("group")?.to_owned()];
        let [name] = &names;
        let described = admin::describe_group(&cx.viewer.client, name).await?;
        let (offsets, lags, history) = join!(
            load_offsets(cx, name, described.group_type, &described.members),
            cx.viewer.group_lags(Some(&names)),
            chart::load(cx, Subject::Group(name.clone())),
        );
        let mut offsets = offsets?;
        let measured = cx.accept(lags).remove(name).unwrap_or_default();
        let known = |total: Option<u64>| total.filter(|_| !offsets.is_empty());
        let summary = GroupRow {
            group: name.clone(),
            group_type: described.group_type.to_owned(),
            state: described.state,
            members: Some(described.members.len() as u32),
            lag: known(
                offsets
                    .iter()
                    .try_fold(0, |sum: u64, it| Some(sum.saturating_add(it.lag?))),
            ),
            lag_ms: known(
                offsets
                    .iter()
                    .try_fold(0, |oldest: u64, it| Some(oldest.max(it.lag_ms?))),
            ),
            ..GroupRow::default().with_lag(&measured)
        };
        let lags: BTreeMap<_, _> = offsets
            .iter()
            .map(|it| ((it.topic.clone(), it.partition), it.lag))
            .collect();
        let member = |description: MemberDescription| Member {
            lag: assigned(&description)
                .filter_map(|it| *lags.get(&it)?)
                .reduce(u64::saturating_add),
            description,
        };
        let mut members: Vec<_> = described
            .members
            .into_iter()
            .take(LISTED_MEMBERS)
            .map(member)
            .collect();
        members.sort_by(|a, b| a.description.client.cmp(&b.description.client));
        listing::sort(cx.params(), &mut offsets, &SORT_KEYS)?;
        Ok(Self {
            summary,
            assignor: described.protocol,
            history: history?,
            members,
            offsets: Listing::new(cx.params(), offsets)?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let (group, name) = (&self.summary, &self.summary.group);
        let button = |label, emphasis, path, operation| {
            form::button(
                cx,
                label,
                emphasis,
                &group_url(path, name),
                &[(operation, Resource::Group(name))],
            )
        };
        let actions = html! {
            (button("Reset offsets", Emphasis::Plain, "/group/reset", AclOperation::Read))
            (button("Delete group", Emphasis::Danger, "/group/delete", AclOperation::Delete))
        };
        let summary = html! {
            (group_state(&group.state))
            span { (count(group.members.unwrap_or(0), "member")) }
            span { "Type " (group.group_type) }
            @if !self.assignor.is_empty() { span { "Assignor " (text::text(&self.assignor)) } }
        };
        let lines = [Line::new("Records", &self.history.points, |it| it.lag)];
        let body = html! {
            (head(subtitle("Groups", "/groups", name), summary, actions))
            (self.tiles())
            (chart::chart_with_switch(cx, "Lag", Unit::Count, &self.history, &lines))
            (panel("Members", html! {}, self.member_table(cx)))
            (panel("Offsets", html! {}, self.offset_table(cx)))
        };
        Page::live(name, body)
    }
}

impl Group {
    fn tiles(&self) -> Html {
        let (group, history) = (&self.summary, Some(&self.history));
        let trend = html! {
            @match group.lag_rate {
                Some(rate) if rate >= 0.5 => { "Grows by " (Unit::PerSecond.show(rate)) }
                Some(rate) if rate <= -0.5 => { "Shrinks by " (Unit::PerSecond.show(-rate)) }
                Some(_) => "Steady",
                None => "In records",
            }
        };
        let catch_up = group
            .seconds_to_catch_up
            .map(|it| (it.ceil() * 1000.0) as i64);
        html! {
            div.tiles {
                (tile(
                    "Lag",
                    figure(Unit::Count, group.lag.map(|it| it as f64)),
                    trend,
                    sparkline(history, |it| it.lag),
                ))
                (tile(
                    "Behind by",
                    duration_figure(group.lag_ms.map(|it| it as i64)),
                    html! { "Age of the oldest unread record" },
                    html! {},
                ))
                (tile(
                    "Consumed",
                    figure(Unit::PerSecond, group.consumed_rate),
                    html! { "Records, in the last minute" },
                    sparkline(history, |it| it.consumed_rate),
                ))
                (tile("Time to catch up", duration_figure(catch_up), group.outlook(), html! {}))
            }
        }
    }

    fn member_table(&self, cx: &Context<'_>) -> Html {
        if self.members.is_empty() {
            return nothing("No consumer is in this group now, so its offsets can be reset.");
        }
        let columns = [
            Column::text("Client id"),
            Column::text("Address"),
            Column::text("Member id").optional(),
            Column::text("Partitions"),
            Column::number("Lag"),
        ];
        let rows = html! {
            @for Member { description: it, lag } in &self.members {
                tr data-key=(it.id) {
                    td { (text::name(&it.client)) }
                    td.mono.muted { (text::text(it.address())) }
                    td.muted.optional { (text::name(&it.id)) }
                    td.wrap {
                        @for (topic, partitions) in &it.assignment {
                            (topic_partitions(topic, partitions))
                        }
                        @if it.assignment.is_empty() { span.muted { "None" } }
                    }
                    td.number { (amount(*lag)) }
                }
            }
        };
        table(cx, "Members", &columns, rows)
    }

    fn offset_table(&self, cx: &Context<'_>) -> Html {
        let columns = [
            Column::text("Partition").sorted_by("name"),
            Column::text("Consumer").optional(),
            Column::number("Offset"),
            Column::number("End offset"),
            Column::number("Behind by").sorted_by("age"),
            Column::number("Lag").sorted_by("lag"),
        ];
        let largest = self
            .offsets
            .rows
            .iter()
            .filter_map(|it| it.lag)
            .max()
            .unwrap_or(0)
            .max(1);
        let row = |it: &OffsetRow| {
            let next = topic_url("/records", &it.topic)
                .with("partition", it.partition)
                .with("from", "offset")
                .with("at", it.offset);
            html! {
                tr data-key={ (it.topic) " " (it.partition) } {
                    td { (topic_link(&it.topic)) span.mono.muted { "-" (it.partition) } }
                    td.optional { (it.client_id.as_deref().map_or_else(unknown, text::name)) }
                    td.number {
                        a href=(next) title="Show the records that it reads next" { (format::exact(it.offset)) }
                    }
                    td.number { (format::exact(it.end_offset)) }
                    td.number { (format::duration(it.lag_ms.map(|it| it as i64))) }
                    td.number { (amount(it.lag)) (meter(Level::Info, it.lag.unwrap_or(0) as f64 / largest as f64)) }
                }
            }
        };
        table::list(
            cx,
            "partition",
            &self.offsets,
            &columns,
            row,
            nothing("The group has committed no offsets."),
        )
    }
}
