//! The rows in which all commands show damage.

use serde::Serialize;

use crate::output::table;
use chronik_server::admin::proto::{DamageState, DamagedPartition};

/// One kind of damage of one replica.
#[derive(Serialize)]
pub(super) struct DamageRow {
    topic: String,
    partition: i32,
    node: i32,
    state: &'static str,
    offsets: Vec<OffsetsRow>,
    #[serde(skip)]
    offsets_text: String,
    /// One that has some of the offsets, if no replica does.
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<String>,
}

#[derive(Serialize)]
struct OffsetsRow {
    first: i64,
    last: i64,
}

pub(super) fn damage_rows(partitions: &[DamagedPartition]) -> Vec<DamageRow> {
    let rows = partitions.iter().flat_map(|partition| {
        partition.damage.iter().map(|damage| {
            let offsets = damage.offsets.iter().map(|it| OffsetsRow {
                first: it.first,
                last: it.last,
            });
            DamageRow {
                topic: partition.topic.clone(),
                partition: partition.partition,
                node: damage.node,
                state: damage.state().name(),
                offsets: offsets.collect(),
                offsets_text: damage.offsets_text(),
                backup: damage.backup.clone(),
            }
        })
    });
    rows.collect()
}

pub(super) fn damage_table(rows: &[DamageRow]) -> String {
    let cells = rows.iter().map(|it| {
        vec![
            it.topic.clone(),
            it.partition.to_string(),
            it.node.to_string(),
            (it.backup.as_ref()).map_or(it.state.to_owned(), |it| format!("only in backup {it}")),
            it.offsets_text.clone(),
        ]
    });
    table(&["TOPIC", "PARTITION", "NODE", "DAMAGE", "OFFSETS"], cells)
}

/// The narrowest argument of `accept-loss` that covers all records without an intact copy.
pub(super) fn scope_without_intact_copy(rows: &[DamageRow]) -> String {
    let mut lost = rows
        .iter()
        .filter(|it| it.state == DamageState::NoIntactCopy.name());
    match lost.next() {
        Some(first) if lost.clone().all(|it| it.topic == first.topic) => {
            if lost.all(|it| it.partition == first.partition) {
                format!("{}:{}", first.topic, first.partition)
            } else {
                first.topic.clone()
            }
        }
        _ => "--all".to_owned(),
    }
}
