//! `chronik cluster accept-loss`, and the rows in which all commands show damage.

use clap::Args;
use serde::Serialize;

use super::PartitionArg;
use super::connect::{AdminConnection, send_command};
use crate::Failure;
use crate::confirm::confirm;
use crate::exit::note;
use crate::output::{Output, table};
use chronik_server::admin::proto::{AcceptLossRequest, DamageState, DamagedPartition};

#[derive(Debug, Args)]
pub(super) struct AcceptLossArgs {
    /// The damaged partition
    #[arg(value_name = "TOPIC:PARTITION")]
    partition: PartitionArg,
    /// Give the records up even if a repair may still succeed, as when a node with a replica is down
    #[arg(long)]
    force: bool,
    /// Only show what would be given up
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation; required if standard input is not a terminal
    #[arg(short, long)]
    yes: bool,
}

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

#[derive(Serialize)]
struct Loss {
    accepted: bool,
    /// Why a repair may still succeed.
    possible_repair: Option<String>,
    damage: Vec<DamageRow>,
}

/// How to get at the records that only a backup has.
pub(super) fn backup_advice(loss: &DamagedPartition) -> Option<String> {
    let (backup, topic) = (
        loss.damage.iter().find_map(|it| it.backup.as_ref())?,
        &loss.topic,
    );
    Some(format!(
        "  backup {backup} has some of them, but a repair from it could bring deleted keys back; to read them, first run: chronik backup restore {topic} --as NEW --backup {backup}\n"
    ))
}

/// What each replica gives up, in a line for each.
fn consequences(loss: &DamagedPartition) -> String {
    let lines = loss.damage.iter().map(|it| {
        let (node, offsets) = (it.node, it.offsets_text());
        match it.state() {
            DamageState::MayLackEnd => format!(
                "  node {node} leads with the log that it has; other replicas delete any records beyond its end\n"
            ),
            DamageState::Conflict => format!(
                "  node {node} deletes the committed offsets {offsets}, which its leader lacks\n"
            ),
            _ => format!(
                "  node {node} gives up the offsets {offsets}, except those of which it still finds a copy\n"
            ),
        }
    });
    let mut lines: String = lines.collect();
    lines.extend(backup_advice(loss));
    format!("partition {}:{}\n{lines}", loss.topic, loss.partition)
}

pub(super) async fn accept_loss(
    args: &AcceptLossArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let named = args.partition.to_partition()?;
    let send = async |confirmed| {
        let request = AcceptLossRequest {
            topic: named.topic.clone(),
            partition: named.partition,
            confirmed,
            force: args.force,
        };
        send_command(connection.client.clone().accept_loss(request)).await
    };
    let plan = send(None).await?;
    let damage = plan.loss.unwrap_or_default();
    let details = consequences(&damage);
    let mut loss = Loss {
        accepted: false,
        possible_repair: Some(plan.possible_repair).filter(|why| !why.is_empty()),
        damage: damage_rows(std::slice::from_ref(&damage)),
    };
    let repair =
        (loss.possible_repair.as_ref()).map(|it| format!("a repair may still succeed: {it}"));
    if args.dry_run {
        if let Some(why) = &repair {
            note(why);
        }
        return out.print(&loss, |_| details);
    }
    if let Some(why) = repair.filter(|_| !args.force) {
        out.print(&loss, |_| details)?;
        return Err(Failure::Failed(format!(
            "nothing was given up, because {why}; wait for it, or add --force"
        )));
    }
    if !args.yes {
        let action = format!("give up these records of {} for good", args.partition);
        match confirm(&details, &action) {
            Ok(true) => {}
            Ok(false) => return Err(Failure::Failed("nothing was given up".to_owned())),
            Err(why) => {
                out.print(&loss, |_| details)?;
                return Err(why);
            }
        }
    }
    send(Some(damage)).await?;
    loss.accepted = true;
    let shown = if args.yes { details.as_str() } else { "" };
    out.print(&loss, |_| {
        format!("{shown}accepted the loss in {}\n", args.partition)
    })
}
