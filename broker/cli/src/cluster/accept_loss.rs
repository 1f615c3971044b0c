//! `chronik cluster accept-loss`: gives up damaged records of a partition, a topic or the cluster.

use clap::{ArgGroup, Args};
use serde::Serialize;
use tonic::Code;

use super::args::PartitionArg;
use super::damage::{DamageRow, damage_rows};
use crate::Failure;
use crate::admin_service::{AdminConnection, send_command};
use crate::confirm::confirm;
use crate::exit::note;
use crate::output::{Output, count_of};
use chronik_server::admin::proto::{
    AcceptLossRequest, Damage, DamageState, DamagedPartition, ListDamagedPartitionsRequest,
};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("scope").required(true).args(["partition", "all"])))]
#[command(
    after_help = "This can't be undone. It first shows what each replica gives up, which may include records \
                  that only a follower has."
)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct AcceptLossArgs {
    /// A damaged partition, or a topic for all its damaged partitions
    #[arg(value_name = "TOPIC[:PARTITION]")]
    partition: Option<PartitionArg>,
    /// All damaged partitions of the cluster
    #[arg(long)]
    all: bool,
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

/// What one partition would lose.
#[derive(Serialize)]
struct Loss {
    accepted: bool,
    /// Why a repair may still succeed.
    possible_repair: Option<String>,
    damage: Vec<DamageRow>,
    #[serde(skip)]
    partition: DamagedPartition,
}

/// The result for a topic, or for the cluster.
#[derive(Default, Serialize)]
#[expect(
    clippy::struct_field_names,
    reason = "they are the keys of the JSON output"
)]
struct Losses {
    losses: Vec<Loss>,
    left_out: Vec<LeftOut>,
    /// The damaged partitions that the node has not listed, because there are too many.
    not_listed: u64,
}

#[derive(Serialize)]
struct LeftOut {
    topic: String,
    partition: i32,
    reason: String,
}

impl Loss {
    async fn fetch(
        connection: &AdminConnection,
        topic: &str,
        partition: i32,
    ) -> Result<Self, Failure> {
        let request = AcceptLossRequest {
            topic: topic.to_owned(),
            partition,
            ..AcceptLossRequest::default()
        };
        let plan = send_command(connection.client.clone().accept_loss(request)).await?;
        let partition = plan.loss.unwrap_or_default();
        Ok(Self {
            accepted: false,
            possible_repair: Some(plan.possible_repair).filter(|why| !why.is_empty()),
            damage: damage_rows(std::slice::from_ref(&partition)),
            partition,
        })
    }

    /// Fails if the damage has changed since it was fetched.
    async fn accept(&mut self, connection: &AdminConnection, force: bool) -> Result<(), Failure> {
        let request = AcceptLossRequest {
            topic: self.partition.topic.clone(),
            partition: self.partition.partition,
            confirmed: Some(self.partition.clone()),
            force,
        };
        send_command(connection.client.clone().accept_loss(request)).await?;
        self.accepted = true;
        Ok(())
    }

    fn name(&self) -> String {
        format!("{}:{}", self.partition.topic, self.partition.partition)
    }

    fn repair_text(&self) -> Option<String> {
        let why = self.possible_repair.as_ref()?;
        Some(format!("a repair may still succeed: {why}"))
    }

    /// Why the partition is not accepted along with others, unless that is forced.
    fn objection(&self) -> Option<String> {
        let mut states = self.partition.damage.iter().map(Damage::state);
        let deletes_intact =
            states.any(|it| matches!(it, DamageState::MayLackEnd | DamageState::Conflict));
        match self.repair_text() {
            Some(repair) => Some(format!("{repair}; wait for it, or add --force")),
            None => deletes_intact.then(|| {
                "other replicas would delete intact records; name the partition, or add --force"
                    .to_owned()
            }),
        }
    }
}

impl Losses {
    /// `topic` is `None` for the whole cluster.
    async fn fetch(
        connection: &AdminConnection,
        topic: Option<&str>,
        force: bool,
    ) -> Result<Self, Failure> {
        let request = ListDamagedPartitionsRequest {
            topic: topic.map(str::to_owned),
        };
        let mut listed =
            send_command(connection.client.clone().list_damaged_partitions(request)).await?;
        let mut all = Self {
            not_listed: u64::from(listed.total).saturating_sub(listed.partitions.len() as u64),
            ..Self::default()
        };
        // A node of 0.3 lists all topics.
        listed
            .partitions
            .retain(|it| topic.is_none_or(|name| name == it.topic));
        for damaged in &listed.partitions {
            match Loss::fetch(connection, &damaged.topic, damaged.partition).await {
                Ok(loss) => match loss.objection().filter(|_| !force) {
                    Some(reason) => all.left_out.push(LeftOut::new(damaged, reason)),
                    None => all.losses.push(loss),
                },
                // It is repaired, accepted or deleted by now, or has nothing to give up.
                Err(Failure::Admin(why))
                    if matches!(why.code(), Code::FailedPrecondition | Code::NotFound) =>
                {
                    note(why.message());
                }
                Err(why) => return Err(why),
            }
        }
        Ok(all)
    }

    fn details(&self) -> String {
        self.losses
            .iter()
            .map(|it| consequences(&it.partition))
            .collect()
    }

    fn outcome(&self) -> String {
        let accepted = self.losses.iter().filter(|it| it.accepted);
        let accepted = accepted.map(|it| format!("accepted the loss in {}\n", it.name()));
        let left_out = (self.left_out.iter())
            .map(|it| format!("left out {}:{}: {}\n", it.topic, it.partition, it.reason));
        let not_listed = (self.not_listed > 0).then(|| {
            let more = count_of(self.not_listed, "more damaged partition");
            format!("left out {more}, for which the command must be repeated\n")
        });
        accepted.chain(left_out).chain(not_listed).collect()
    }
}

impl LeftOut {
    fn new(damaged: &DamagedPartition, reason: String) -> Self {
        Self {
            topic: damaged.topic.clone(),
            partition: damaged.partition,
            reason,
        }
    }
}

/// How to get at the records that only a backup has.
fn backup_advice(loss: &DamagedPartition) -> Option<String> {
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
                "  node {node} leads with the log that it has; other replicas delete any records beyond its end, and uploads whose objects or manifest are lost are given up\n"
            ),
            DamageState::Conflict => format!(
                "  node {node} deletes the committed offsets {offsets}, which its leader lacks\n"
            ),
            _ => format!(
                "  node {node} gives up the offsets {offsets}, except those of which it still finds a copy\n"
            ),
        }
    });
    let lines: String = lines.chain(backup_advice(loss)).collect();
    format!("partition {}:{}\n{lines}", loss.topic, loss.partition)
}

pub(super) async fn run(
    args: &AcceptLossArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    match &args.partition {
        Some(PartitionArg {
            topic,
            partition: Some(partition),
        }) => {
            let loss = Loss::fetch(connection, topic, *partition).await?;
            accept_one(loss, args, connection, out).await
        }
        scope => {
            let topic = scope.as_ref().map(|it| it.topic.as_str());
            let losses = Losses::fetch(connection, topic, args.force).await?;
            accept_many(losses, args, connection, out).await
        }
    }
}

async fn accept_one(
    mut loss: Loss,
    args: &AcceptLossArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let (details, repair) = (consequences(&loss.partition), loss.repair_text());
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
    match is_confirmed(args, &details, &loss.name()) {
        Ok(true) => {}
        Ok(false) => return Err(Failure::Failed("nothing was given up".to_owned())),
        Err(why) => return out.print(&loss, |_| details).and(Err(why)),
    }
    loss.accept(connection, args.force).await?;
    let shown = if args.yes { details.as_str() } else { "" };
    out.print(&loss, |it| {
        format!("{shown}accepted the loss in {}\n", it.name())
    })
}

async fn accept_many(
    mut all: Losses,
    args: &AcceptLossArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    if all.losses.is_empty() && all.left_out.is_empty() && all.not_listed == 0 {
        return Err(Failure::Failed(
            "there is nothing to give up; `chronik cluster scrub` looks for damage that is not known yet".to_owned(),
        ));
    }
    let details = all.details();
    let plan = format!("{details}{}", all.outcome());
    if args.dry_run {
        return out.print(&all, |_| plan);
    }
    if !all.losses.is_empty() {
        match is_confirmed(args, &plan, &count_of(all.losses.len() as u64, "partition")) {
            Ok(true) => {}
            Ok(false) => return Err(Failure::Failed("nothing was given up".to_owned())),
            Err(why) => return out.print(&all, |_| plan).and(Err(why)),
        }
    }
    let mut result = Ok(());
    for loss in &mut all.losses {
        match loss.accept(connection, args.force).await {
            Ok(()) => {}
            Err(Failure::Admin(why))
                if matches!(
                    why.code(),
                    Code::Aborted | Code::FailedPrecondition | Code::NotFound
                ) =>
            {
                all.left_out
                    .push(LeftOut::new(&loss.partition, why.message().to_owned()));
            }
            // The others would fail in the same way, each after its timeout.
            Err(why) => {
                result = Err(why);
                break;
            }
        }
    }
    let shown = if args.yes { details.as_str() } else { "" };
    out.print(&all, |it| format!("{shown}{}", it.outcome()))?;
    result?;
    match all.left_out.len() as u64 + all.not_listed {
        0 => Ok(()),
        left => Err(Failure::Failed(format!(
            "left out {}",
            count_of(left, "damaged partition")
        ))),
    }
}

fn is_confirmed(args: &AcceptLossArgs, details: &str, place: &str) -> Result<bool, Failure> {
    Ok(args.yes
        || confirm(
            details,
            &format!("give up these records of {place} for good"),
        )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_named_partition_loses_records_that_another_replica_has() {
        for (state, is_left_out) in [
            (DamageState::NoIntactCopy, false),
            (DamageState::MayLackEnd, true),
            (DamageState::Conflict, true),
        ] {
            let damage = Damage {
                state: state.into(),
                ..Damage::default()
            };
            let loss = Loss {
                accepted: false,
                possible_repair: None,
                damage: Vec::new(),
                partition: DamagedPartition {
                    damage: vec![damage],
                    ..DamagedPartition::default()
                },
            };
            assert_eq!(loss.objection().is_some(), is_left_out, "{state:?}");
        }
    }
}
