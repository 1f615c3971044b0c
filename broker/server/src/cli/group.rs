//! `chronik group`: manages consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::io::printable::escape;
use chronik_client::admin::MemberDescription;
use chronik_client::assignor::Assignment;
use chronik_client::offsets::{OffsetSpec, TopicPartition, list_offsets, list_offsets_of_led};
use chronik_client::{ClientError, NetworkClient, admin};
use chronik_protocol::ErrorCode;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::Failure;
use super::args::GlobalArgs;
use super::delete::delete_each;
use super::output::{cell_or_dash, join_ids, table};

#[derive(Debug, Subcommand)]
pub(super) enum GroupCommand {
    /// List consumer groups
    List,
    /// Show a group's members, committed offsets and lag
    Describe(DescribeArgs),
    /// Change a group's committed offsets; the group must have no members
    Reset(ResetArgs),
    /// Delete groups and their committed offsets
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Name of the group
    group: String,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("where").required(true))]
pub(super) struct ResetArgs {
    /// Name of the group
    group: String,
    /// Change only the offsets of this topic (default: all topics in which the group has offsets)
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Reset to the first record
    #[arg(long, group = "where")]
    to_earliest: bool,
    /// Reset to the end, after the last record
    #[arg(long, group = "where")]
    to_latest: bool,
    /// Reset to this offset, or to the nearest one that exists
    #[arg(long, group = "where", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time, in milliseconds since the Unix epoch
    #[arg(long, group = "where", value_name = "MS", value_parser = clap::value_parser!(i64).range(0..))]
    to_timestamp: Option<i64>,
    /// Move forward by this many records, or backward if negative
    #[arg(long, group = "where", value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Only show the new offsets
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Names of the groups
    #[arg(required = true)]
    groups: Vec<String>,
}

pub(super) async fn run(command: GroupCommand, global: &GlobalArgs) -> Result<(), Failure> {
    match command {
        GroupCommand::List => list_groups(global).await,
        GroupCommand::Describe(args) => describe(args, global).await,
        GroupCommand::Reset(args) => reset(args, global).await,
        GroupCommand::Delete(args) => delete(args, global).await,
    }
}

#[derive(Serialize)]
struct GroupRow {
    group: String,
    state: String,
    protocol_type: String,
    r#type: String,
}

async fn list_groups(global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let groups = admin::list_groups(&client).await?;
    let rows: Vec<GroupRow> = groups
        .iter()
        .map(|group| GroupRow {
            group: group.group_id.to_string(),
            state: group.group_state.to_string(),
            protocol_type: group.protocol_type.to_string(),
            r#type: group.group_type.to_string(),
        })
        .collect();
    global
        .stdout()
        .print_table(&["GROUP", "STATE", "PROTOCOL", "TYPE"], &rows, |group| {
            vec![
                group.group.clone(),
                group.state.clone(),
                group.protocol_type.clone(),
                group.r#type.clone(),
            ]
        })
}

async fn delete(args: DeleteArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    delete_each("group", args.groups, global.stdout(), async |group| {
        admin::delete_group(&client, group).await
    })
    .await
}

#[derive(Serialize)]
struct GroupDescription {
    group: String,
    #[serde(flatten)]
    described: admin::GroupDescription,
    offsets: Vec<OffsetRow>,
}

#[derive(Serialize)]
struct OffsetRow {
    topic: String,
    partition: i32,
    /// `None` if the group has not committed an offset yet.
    offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    member: Option<String>,
}

/// The partitions with a committed offset, and those that are assigned to a member.
fn offset_rows(
    members: &[MemberDescription],
    committed: &BTreeMap<TopicPartition, i64>,
    ends: &BTreeMap<TopicPartition, i64>,
) -> Vec<OffsetRow> {
    let row = |partition: TopicPartition| {
        let offset = committed.get(&partition).copied();
        let end_offset = ends.get(&partition).copied();
        OffsetRow {
            offset,
            end_offset,
            lag: end_offset
                .zip(offset)
                .map(|(end, offset)| (end - offset).max(0)),
            member: assigned_member(members, &partition),
            topic: partition.0,
            partition: partition.1,
        }
    };
    group_partitions(members, committed)
        .into_iter()
        .map(row)
        .collect()
}

fn group_partitions(
    members: &[MemberDescription],
    committed: &BTreeMap<TopicPartition, i64>,
) -> BTreeSet<TopicPartition> {
    let assigned = members.iter().flat_map(|member| &member.assignment);
    let assigned = assigned.flat_map(|(topic, partitions)| {
        partitions
            .iter()
            .map(|partition| (topic.clone(), *partition))
    });
    assigned.chain(committed.keys().cloned()).collect()
}

async fn describe(args: DescribeArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let group = admin::describe_group(&client, &args.group).await?;
    let share = admin::share_offsets(&client, &args.group).await?;
    let committed = positions(&client, &args.group, share.as_ref()).await?;
    let ends = end_offsets(&client, &group_partitions(&group.members, &committed)).await?;
    let mut offsets = offset_rows(&group.members, &committed, &ends);
    if let Some(share) = share {
        for row in &mut offsets {
            row.lag = share.lags.get(&(row.topic.clone(), row.partition)).copied();
        }
    }
    let description = GroupDescription {
        group: args.group,
        described: group,
        offsets,
    };
    global.stdout().print(&description, to_text)
}

/// The start offsets of a share group, or the committed offsets of another group.
async fn positions(
    client: &Arc<NetworkClient>,
    group: &str,
    share: Option<&admin::ShareOffsets>,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    match share {
        Some(share) => Ok(share.start_offsets.clone()),
        None => admin::committed_offsets(client, group, None).await,
    }
}

/// The end offsets of the partitions that still exist and have a leader.
async fn end_offsets(
    client: &Arc<NetworkClient>,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let topics = client.topics().await?;
    let exists = |partition: &&TopicPartition| {
        let topic = topics.iter().find(|topic| topic.name == partition.0);
        topic.is_some_and(|topic| topic.partitions.iter().any(|p| p.index == partition.1))
    };
    let partitions: Vec<TopicPartition> = partitions.iter().filter(exists).cloned().collect();
    Ok(list_offsets_of_led(client, &partitions, OffsetSpec::Latest).await?)
}

/// The member that a partition is assigned to.
fn assigned_member(members: &[MemberDescription], partition: &TopicPartition) -> Option<String> {
    let is_assigned = |member: &&MemberDescription| {
        member
            .assignment
            .get(&partition.0)
            .is_some_and(|partitions| partitions.contains(&partition.1))
    };
    members
        .iter()
        .find(is_assigned)
        .map(|member| member.id.clone())
}

fn to_text(group: &GroupDescription) -> String {
    let offsets = group.offsets.iter().map(|offset| {
        vec![
            offset.topic.clone(),
            offset.partition.to_string(),
            cell_or_dash(offset.offset),
            cell_or_dash(offset.end_offset),
            cell_or_dash(offset.lag),
            cell_or_dash(offset.member.as_ref()),
        ]
    });
    let described = &group.described;
    let details = described.epoch.map(|epoch| {
        let assignor = match described.protocol.as_str() {
            "" => String::new(),
            name => format!(", assignor {name}"),
        };
        format!(" ({} group, epoch {epoch}{assignor})", described.group_type)
    });
    format!(
        "group {}: {}{}\n\n{}\n{}",
        escape(&group.group),
        escape(&described.state),
        escape(&details.unwrap_or_default()),
        table(
            &["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER"],
            offsets
        ),
        members_table(described)
    )
}

/// Members of a classic group have neither epochs nor targets.
fn members_table(group: &admin::GroupDescription) -> String {
    let header = [
        "MEMBER",
        "CLIENT",
        "HOST",
        "ASSIGNMENT",
        "TARGET",
        "EPOCH",
        "TYPE",
    ];
    let columns = if group.epoch.is_some() {
        header.len()
    } else {
        4
    };
    let rows = group.members.iter().map(|member| {
        let row = [
            member.id.clone(),
            member.client.clone(),
            member.host.clone(),
            assignment_cell(&member.assignment),
            cell_or_dash(member.target.as_ref().map(assignment_cell)),
            cell_or_dash(member.epoch),
            cell_or_dash(member.member_type),
        ];
        row[..columns].to_vec()
    });
    table(&header[..columns], rows)
}

fn assignment_cell(assignment: &Assignment) -> String {
    let topics = assignment
        .iter()
        .map(|(topic, partitions)| format!("{topic}[{}]", join_ids(partitions)));
    topics.collect::<Vec<_>>().join(" ")
}

#[derive(Serialize)]
struct OffsetReset {
    topic: String,
    partition: i32,
    from: Option<i64>,
    to: i64,
    /// The requested offset, if it is before the log's start or after its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    beyond: Option<i64>,
}

/// The new offset of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ResetTarget {
    to: i64,
    /// The requested offset, if it is before the log's start or after its end.
    beyond: Option<i64>,
}

impl ResetTarget {
    /// The offset nearest to `wanted` that exists.
    fn nearest(start: i64, end: i64, wanted: i64) -> Self {
        let to = wanted.clamp(start, end.max(start));
        Self {
            to,
            beyond: (to != wanted).then_some(wanted),
        }
    }
}

impl From<i64> for ResetTarget {
    fn from(to: i64) -> Self {
        Self { to, beyond: None }
    }
}

impl OffsetReset {
    fn note(&self) -> String {
        match self.beyond {
            Some(wanted) if wanted > self.to => format!("{wanted} is after the end"),
            Some(wanted) => format!("{wanted} is before the start"),
            None => String::new(),
        }
    }
}

async fn reset(args: ResetArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let share = admin::share_offsets(&client, &args.group).await?;
    let mut committed = positions(&client, &args.group, share.as_ref()).await?;
    let partitions = match &args.topic {
        Some(topic) => {
            committed.retain(|partition, _| partition.0 == *topic);
            let metadata = client.topic(topic).await?;
            metadata
                .partitions
                .iter()
                .map(|partition| (topic.clone(), partition.index))
                .collect()
        }
        None => committed.keys().cloned().collect::<Vec<_>>(),
    };
    if partitions.is_empty() {
        let hint = "name a topic with --topic to set offsets in it";
        return Err(Failure::Failed(format!(
            "group {} has no offsets, or does not exist: {hint} (see: chronik group list{})",
            args.group,
            global.bootstrap_flag()
        )));
    }
    let targets = reset_targets(&client, &args, &partitions, &committed).await?;
    if !args.dry_run {
        let positions = targets
            .iter()
            .map(|(partition, target)| (partition.clone(), target.to))
            .collect();
        if share.is_some() {
            admin::alter_share_offsets(&client, &args.group, &positions).await?;
        } else {
            admin::commit_offsets(&client, &args.group, None, &positions)
                .await
                .map_err(|why| reset_error(&args.group, why))?;
        }
    }
    let reset =
        |(partition, ResetTarget { to, beyond }): (TopicPartition, ResetTarget)| OffsetReset {
            from: committed.get(&partition).copied(),
            topic: partition.0,
            partition: partition.1,
            to,
            beyond,
        };
    let resets: Vec<OffsetReset> = targets.into_iter().map(reset).collect();
    let to = if args.dry_run { "WOULD MOVE TO" } else { "TO" };
    global
        .stdout()
        .print_table(&["TOPIC", "PARTITION", "FROM", to, ""], &resets, |reset| {
            vec![
                reset.topic.clone(),
                reset.partition.to_string(),
                cell_or_dash(reset.from),
                reset.to.to_string(),
                reset.note(),
            ]
        })
}

/// Why a group's offsets were not reset. A group with members refuses the commit of anybody who is
/// not one of them.
fn reset_error(group: &str, why: ClientError) -> ClientError {
    if !why.is(ErrorCode::UnknownMemberId) {
        return why;
    }
    let attempt = format!("reset group {group}");
    ClientError::refused(attempt, ErrorCode::NonEmptyGroup.code(), None)
}

/// The new offset of each partition, always between its log's start and end.
async fn reset_targets(
    client: &Arc<NetworkClient>,
    args: &ResetArgs,
    partitions: &[TopicPartition],
    committed: &BTreeMap<TopicPartition, i64>,
) -> Result<BTreeMap<TopicPartition, ResetTarget>, Failure> {
    let exactly = |offsets: BTreeMap<TopicPartition, i64>| {
        offsets
            .into_iter()
            .map(|(partition, to)| (partition, to.into()))
            .collect()
    };
    if args.to_latest {
        return Ok(exactly(
            list_offsets(client, partitions, OffsetSpec::Latest).await?,
        ));
    }
    if let Some(ms) = args.to_timestamp {
        return Ok(exactly(
            list_offsets(client, partitions, OffsetSpec::Timestamp(ms)).await?,
        ));
    }
    let starts = list_offsets(client, partitions, OffsetSpec::Earliest).await?;
    if args.to_earliest {
        return Ok(exactly(starts));
    }
    let ends = list_offsets(client, partitions, OffsetSpec::Latest).await?;
    let mut targets = BTreeMap::new();
    for (partition, &start) in &starts {
        let end = ends.get(partition).copied().unwrap_or(start);
        let wanted = requested_offset(args, partition, committed.get(partition).copied())?;
        targets.insert(partition.clone(), ResetTarget::nearest(start, end, wanted));
    }
    Ok(targets)
}

/// The offset that `--to-offset` or `--shift-by` asks for. As in `kafka-consumer-groups`, only a
/// committed offset can be shifted.
fn requested_offset(
    args: &ResetArgs,
    (topic, partition): &TopicPartition,
    committed: Option<i64>,
) -> Result<i64, Failure> {
    if let Some(offset) = args.to_offset {
        return Ok(offset);
    }
    let committed = committed.ok_or_else(|| {
        Failure::Failed(format!(
            "reset group {}: {topic}-{partition} has no committed offset that could be shifted; choose one, for example with --to-earliest",
            args.group
        ))
    })?;
    Ok(committed.saturating_add(args.shift_by.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As in `kafka-consumer-groups`. A new member that has not committed yet may be far behind.
    #[test]
    fn assigned_partitions_are_listed_before_the_first_commit() {
        let members = [MemberDescription {
            id: "m".to_owned(),

            assignment: BTreeMap::from([("t".to_owned(), vec![0, 1])]),
            ..MemberDescription::default()
        }];
        let at = |offsets: &[(i32, i64)]| {
            let named = offsets
                .iter()
                .map(|(partition, offset)| (("t".to_owned(), *partition), *offset));
            named.collect::<BTreeMap<TopicPartition, i64>>()
        };
        let rows = offset_rows(&members, &at(&[(1, 4), (2, 5)]), &at(&[(0, 9), (1, 9)]));
        let rows = rows.iter().map(|row| {
            let member = row.member.as_deref();
            (row.partition, row.offset, row.end_offset, row.lag, member)
        });
        assert_eq!(
            rows.collect::<Vec<_>>(),
            [
                (0, None, Some(9), None, Some("m")),
                (1, Some(4), Some(9), Some(5), Some("m")),
                (2, Some(5), None, None, None),
            ]
        );
    }

    #[test]
    fn an_offset_that_does_not_exist_becomes_the_nearest_with_a_note() {
        for (wanted, to, note) in [
            (3, 3, ""),
            (2, 2, ""),
            (9, 9, ""),
            (1, 2, "1 is before the start"),
            (100, 9, "100 is after the end"),
        ] {
            let ResetTarget { to: found, beyond } = ResetTarget::nearest(2, 9, wanted);
            let reset = OffsetReset {
                topic: "t".to_owned(),
                partition: 0,
                from: None,
                to: found,
                beyond,
            };
            assert_eq!((found, reset.note().as_str()), (to, note));
        }
    }

    #[test]
    fn only_a_committed_offset_is_shifted() {
        let args = |to_offset, shift_by| ResetArgs {
            group: "g".to_owned(),
            topic: None,
            to_earliest: false,
            to_latest: false,
            to_offset,
            to_timestamp: None,
            shift_by,
            dry_run: false,
        };
        let requested = |args: &ResetArgs, committed| {
            requested_offset(args, &("t".to_owned(), 3), committed).map_err(|why| why.to_string())
        };
        assert_eq!(requested(&args(None, Some(-2)), Some(5)), Ok(3));
        assert_eq!(requested(&args(Some(7), None), None), Ok(7));
        let refused = requested(&args(None, Some(-2)), None).expect_err("there is no offset");
        assert!(
            refused.starts_with("reset group g: t-3 has no committed offset"),
            "{refused}"
        );
    }

    #[test]
    fn a_group_with_members_is_not_reset() {
        let refused = |code: ErrorCode| {
            let why = ClientError::refused("commit", code.code(), Some("refused"));
            reset_error("g", why).to_string()
        };
        assert_eq!(
            refused(ErrorCode::UnknownMemberId),
            "reset group g: the group has members; stop them first"
        );
        assert_eq!(refused(ErrorCode::KafkaStorageError), "commit: refused");
    }
}
