//! `chronik topic describe`: a topic's settings, and the replicas, offsets and sizes of its
//! partitions.

use std::fmt::Write;
use std::sync::Arc;

use chronik_base::io::printable::escape;
use chronik_client::admin::{self, ConfigResource, LogSize};
use chronik_client::offsets::{OffsetSpec, list_offsets_of_led, list_stable_offsets_of_led};
use chronik_client::units::compact_size;
use chronik_client::{ClientError, NetworkClient, TopicMetadata};
use chronik_protocol::ErrorCode;
use clap::Args;
use serde::Serialize;

use super::topic_id;
use crate::access::AccessArgs;
use crate::args::GlobalArgs;
use crate::output::{cell_or_dash, join_ids, table};
use crate::settings::{self, SettingRow};
use crate::{Failure, exit};

/// The read-only setting that only a mirror topic has.
const MIRROR_NAME: &str = "mirror.name";

#[derive(Debug, Args)]
pub(crate) struct DescribeArgs {
    /// Name of the topic
    name: String,
    /// Show the size of each partition's largest replica
    #[arg(short, long)]
    size: bool,
    #[command(flatten)]
    access: AccessArgs,
}

#[derive(Serialize)]
struct TopicDescription {
    name: String,
    id: String,
    internal: bool,
    /// The mirror that copies the topic from another cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    mirror: Option<String>,
    /// `None` if the user may not see them.
    settings: Option<Vec<SettingRow>>,
    partitions: Vec<PartitionRow>,
}

#[derive(Serialize)]
struct PartitionRow {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    last_stable_offset: Option<i64>,
    /// Only of a tiered topic: the first offset on the leader's disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    local_start_offset: Option<i64>,
    /// Only of a tiered topic: the offset after the last one in the object store.
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_end_offset: Option<i64>,
    /// The transaction that holds the last stable offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    open_transaction: Option<TransactionRow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<LogSize>,
}

#[derive(Serialize)]
struct TransactionRow {
    producer_id: i64,
    transactional_id: Option<String>,
}

impl PartitionRow {
    /// The last stable offset, if it is before the end.
    fn held_offset(&self) -> Option<i64> {
        self.last_stable_offset
            .filter(|it| Some(*it) < self.end_offset)
    }

    /// Says who holds the last stable offset, if it is before the end.
    fn transaction_note(&self, bootstrap_flag: &str) -> Option<String> {
        let offset = self.held_offset()?;
        let holder = match &self.open_transaction {
            None => String::new(),
            Some(TransactionRow {
                producer_id,
                transactional_id: Some(id),
            }) => format!(" of producer {producer_id}, transactional id {id}"),
            Some(TransactionRow { producer_id, .. }) => format!(
                " of producer {producer_id} (see: chronik transaction find-hanging{bootstrap_flag})"
            ),
        };
        Some(format!(
            "partition {}: read_committed consumers wait at offset {offset} for an open transaction{holder}",
            self.partition
        ))
    }
}

pub(super) async fn run(args: DescribeArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = args.access.connect_to_describe(global).await?;
    let topic = client.topic(&args.name).await?;
    let mut partitions = partition_rows(&client, &topic).await?;
    add_open_transactions(&client, &topic, &mut partitions).await;
    if args.size {
        let dirs = admin::describe_log_dirs(&client, None, Some(&topic)).await?;
        let sizes = admin::partition_sizes(&dirs);
        for row in &mut partitions {
            row.size = sizes.get(&(topic.name.clone(), row.partition)).copied();
        }
    }
    let mut settings: Option<Vec<SettingRow>> =
        match settings::describe(&client, &ConfigResource::Topic(args.name)).await {
            Err(why) if why.is(ErrorCode::TopicAuthorizationFailed) => {
                exit::note(&why.to_string());
                None
            }
            all => Some(all?),
        };
    let mirror = settings.iter().flatten().find(|it| it.name == MIRROR_NAME);
    let mirror = mirror.and_then(|it| it.value.clone());
    if let Some(settings) = &mut settings {
        settings.retain(|it| !it.default && it.name != MIRROR_NAME);
    }
    let is_tiered = |it: &SettingRow| {
        let is_true = |value: &str| value.trim().eq_ignore_ascii_case("true");
        it.name == "remote.storage.enable" && it.value.as_deref().is_some_and(is_true)
    };
    if settings.iter().flatten().any(is_tiered)
        && let Err(why) = add_tiers(&client, &topic, &mut partitions).await
    {
        // Older versions of Apache Kafka don't know these offsets.
        exit::note(&why.to_string());
    }
    let description = TopicDescription {
        id: topic_id(&topic),
        internal: topic.internal,
        mirror,
        settings,
        partitions,
        name: topic.name,
    };
    let out = global.stdout();
    let is_terminal = out.is_terminal();
    out.print(&description, |it| to_text(it, args.size, is_terminal))?;
    for row in &description.partitions {
        if let Some(note) = row.transaction_note(&global.bootstrap_flag()) {
            exit::note(&note);
        }
    }
    Ok(())
}

async fn partition_rows(
    client: &Arc<NetworkClient>,
    topic: &TopicMetadata,
) -> Result<Vec<PartitionRow>, Failure> {
    let key = |index: i32| (topic.name.clone(), index);
    let all: Vec<(String, i32)> = topic.partitions.iter().map(|it| key(it.index)).collect();
    // Only the leader of a partition knows its offsets.
    let starts = list_offsets_of_led(client, &all, OffsetSpec::Earliest).await?;
    let ends = list_offsets_of_led(client, &all, OffsetSpec::Latest).await?;
    // After the ends, so that new records do not look like an open transaction.
    let stable = list_stable_offsets_of_led(client, &all).await?;
    let rows = topic.partitions.iter().map(|partition| {
        let key = key(partition.index);
        let end_offset = ends.get(&key).copied();
        PartitionRow {
            partition: partition.index,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            start_offset: starts.get(&key).copied(),
            end_offset,
            last_stable_offset: stable.get(&key).copied().min(end_offset),
            local_start_offset: None,
            remote_end_offset: None,
            open_transaction: None,
            size: None,
        }
    });
    Ok(rows.collect())
}

/// Finds out which records of a tiered topic are on the disk, and which in the object store.
async fn add_tiers(
    client: &Arc<NetworkClient>,
    topic: &TopicMetadata,
    rows: &mut [PartitionRow],
) -> Result<(), ClientError> {
    let key = |row: &PartitionRow| (topic.name.clone(), row.partition);
    let all: Vec<_> = rows.iter().map(key).collect();
    let local_starts = list_offsets_of_led(client, &all, OffsetSpec::EarliestLocal).await?;
    let last_tiered = list_offsets_of_led(client, &all, OffsetSpec::LatestTiered).await?;
    for (row, key) in rows.iter_mut().zip(&all) {
        row.local_start_offset = local_starts.get(key).copied();
        let last = last_tiered.get(key).filter(|last| **last >= 0);
        row.remote_end_offset = last.map(|last| last.saturating_add(1));
    }
    Ok(())
}

/// Finds out who holds the last stable offsets. That needs more permissions and more nodes than the
/// rest, so a failure is only a note.
async fn add_open_transactions(
    client: &NetworkClient,
    topic: &TopicMetadata,
    rows: &mut [PartitionRow],
) {
    let mut held = topic.clone();
    let mut is_held = rows.iter().map(|row| row.held_offset().is_some());
    held.partitions.retain(|_| is_held.next() == Some(true));
    let open = match admin::open_transactions_of(client, &held).await {
        Ok(open) => open,
        Err(why) => return exit::note(&why.to_string()),
    };
    for row in rows {
        let first = open.iter().find(|it| it.partition == row.partition);
        row.open_transaction = first.map(|it| TransactionRow {
            producer_id: it.producer.producer_id,
            transactional_id: it.transactional_id.clone(),
        });
    }
}

fn to_text(topic: &TopicDescription, with_size: bool, is_terminal: bool) -> String {
    let mut text = format!("topic {} ({})\n", topic.name, topic.id);
    if let Some(mirror) = topic.mirror.as_deref().map(escape) {
        let _ = writeln!(
            text,
            "  a mirror topic: its records come from another cluster (see: chronik mirror describe {mirror})"
        );
    }
    for setting in topic.settings.iter().flatten() {
        let value = setting.value.as_deref().unwrap_or_default();
        let _ = writeln!(text, "  {}={}", escape(&setting.name), escape(value));
    }
    text.push('\n');
    text + &partition_table(&topic.partitions, with_size, is_terminal)
}

fn partition_table(rows: &[PartitionRow], with_size: bool, is_terminal: bool) -> String {
    // A script may take the last column for END.
    let with_stable = is_terminal && rows.iter().any(|row| row.held_offset().is_some());
    let with_tiers = is_terminal && rows.iter().any(|row| row.local_start_offset.is_some());
    let mut headings = vec![
        "PARTITION",
        "LEADER",
        "EPOCH",
        "REPLICAS",
        "ISR",
        "START",
        "END",
    ];
    headings.extend(with_size.then_some("SIZE"));
    headings.extend(with_stable.then_some("STABLE"));
    if with_tiers {
        headings.extend(["LOCAL-START", "REMOTE-END"]);
    }
    let cells = rows.iter().map(|row| {
        let mut cells = vec![
            row.partition.to_string(),
            row.leader
                .map_or_else(|| "none".to_owned(), |it| it.to_string()),
            row.leader_epoch.to_string(),
            join_ids(&row.replicas),
            join_ids(&row.isr),
            cell_or_dash(row.start_offset),
            cell_or_dash(row.end_offset),
        ];
        cells.extend(with_size.then(|| cell_or_dash(row.size.map(|it| compact_size(it.bytes)))));
        cells.extend(with_stable.then(|| cell_or_dash(row.last_stable_offset)));
        if with_tiers {
            cells.extend([row.local_start_offset, row.remote_end_offset].map(cell_or_dash));
        }
        cells
    });
    table(&headings, cells)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> PartitionRow {
        PartitionRow {
            partition: 0,
            leader: Some(1),
            leader_epoch: 0,
            replicas: vec![1],
            isr: vec![1],
            start_offset: Some(0),
            end_offset: Some(3),
            last_stable_offset: Some(3),
            local_start_offset: None,
            remote_end_offset: None,
            open_transaction: None,
            size: None,
        }
    }

    #[test]
    fn only_a_terminal_gets_columns_for_the_tiers() {
        let words = |is_terminal| {
            let row = PartitionRow {
                local_start_offset: Some(1),
                remote_end_offset: Some(2),
                ..row()
            };
            let table = partition_table(&[row], false, is_terminal);
            table.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert!(words(true).ends_with("END LOCAL-START REMOTE-END 0 1 0 1 1 0 3 1 2"));
        assert!(words(false).ends_with("START END 0 1 0 1 1 0 3"));
    }

    #[test]
    fn only_a_terminal_gets_a_column_for_a_held_stable_offset() {
        let has_column = |last_stable_offset, is_terminal| {
            let row = PartitionRow {
                last_stable_offset: Some(last_stable_offset),
                ..row()
            };
            partition_table(&[row], false, is_terminal).contains("END  STABLE\n")
        };
        assert!(has_column(2, true));
        assert!(!has_column(3, true) && !has_column(2, false));
    }
}
