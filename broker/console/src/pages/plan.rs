//! Changes of offsets are shown before they are made. The form carries the offsets that it shows,
//! so that exactly those are applied, even if the partitions have grown since.

use std::collections::BTreeMap;

use chronik_client::admin::PartitionSelection;
use chronik_client::offsets::TopicPartition;
use maud::{Html, html};

use crate::components::table::{Column, table};
use crate::components::{part, text};
use crate::failure::{Failure, Part};
use crate::format::exact;
use crate::params::Params;
use crate::view::Context;

/// The most rows that a preview shows.
const SHOWN: usize = 200;

pub(super) struct Change<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub from: Option<i64>,
    pub to: i64,
    /// Why the new offset is not the requested one.
    pub note: String,
}

/// A plan, or why there is none. A field that is still empty is no error.
pub(super) fn effect<T>(cx: &Context<'_>, plan: &Part<T>, render: impl FnOnce(&T) -> Html) -> Html {
    match plan {
        Part::Failed(why)
            if why
                .field
                .as_deref()
                .is_some_and(|it| cx.params().get(it).is_none()) =>
        {
            html! { p.muted { "The new offsets appear here when the fields above are filled in." } }
        }
        _ => part(plan, render),
    }
}

/// `labels` are those of the old offset, the new one, and their difference.
pub(super) fn preview(cx: &Context<'_>, labels: [&str; 3], changes: &[Change<'_>]) -> Html {
    let [from, to, difference] = labels.map(Column::number);
    let lines: Vec<_> = changes
        .iter()
        .map(|it| format!("{}:{}={}", it.topic, it.partition, it.to))
        .collect();
    let rows = html! {
        @for it in changes.iter().take(SHOWN) {
            tr {
                td.fill { (text::name(&format!("{}-{}", it.topic, it.partition))) }
                td.number.muted { (exact(it.from)) }
                td.number {
                    @if !it.note.is_empty() { span.tag title=(it.note) { "nearest" } " " }
                    (exact(it.to))
                }
                td.number { (exact(it.from.map(|from| it.to.saturating_sub(from)))) }
            }
        }
    };
    html! {
        div #plan {
            input type="hidden" name="offsets" value=(lines.join("\n"));
            (table(cx, "Offsets", &[Column::text("Partition"), from, to, difference], rows))
            @if changes.len() > SHOWN { p.muted { "And " (changes.len() - SHOWN) " more partitions." } }
        }
    }
}

/// The offsets of the parameter `offsets`, which has lines of the form `topic:partition=offset`.
pub(super) fn offsets(params: &Params) -> Result<Option<BTreeMap<TopicPartition, i64>>, Failure> {
    if params.get("offsets").is_none() {
        return Ok(None);
    }
    let entry = |(name, offset): (String, String)| {
        let (topic, partition) = name.split_once(':')?;
        let offset = offset.parse().ok().filter(|it| *it >= 0)?;
        Some(((topic.to_owned(), partition.parse().ok()?), offset))
    };
    let entries: Option<_> = params.pairs("offsets")?.into_iter().map(entry).collect();
    let why = "must have topic:partition=offset in each line";
    entries
        .map(Some)
        .ok_or_else(|| Failure::invalid("offsets", why))
}

/// The parameters `topic` and `partition`. Without a topic, nothing is selected.
pub(super) fn selection(params: &Params) -> Result<Vec<PartitionSelection>, Failure> {
    let partition: Option<i32> = params.number("partition")?;
    if params.get("topic").is_none() && partition.is_none() {
        return Ok(Vec::new());
    }
    Ok(vec![PartitionSelection {
        topic: params.name("topic")?.to_owned(),
        partitions: partition.map(|it| [it].into()),
    }])
}
