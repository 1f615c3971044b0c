//! `chronik group describe`: a group's members, offsets and lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::io::printable::escape;
use chronik_client::admin::MemberDescription;
use chronik_client::assignor::Assignment;
use chronik_client::offsets::{OffsetSpec, TopicPartition, list_offsets_of_led};
use chronik_client::{NetworkClient, admin};
use clap::Args;
use serde::Serialize;

use crate::Failure;
use crate::access::AccessArgs;
use crate::args::GlobalArgs;
use crate::output::{cell_or_dash, count_of, join_ids, table};

#[derive(Debug, Args)]
pub(crate) struct DescribeArgs {
    /// Name of the group
    group: String,
    #[command(flatten)]
    access: AccessArgs,
}

#[derive(Serialize)]
struct GroupDescription {
    group: String,
    #[serde(flatten)]
    described: admin::GroupDescription,
    offsets: Vec<OffsetRow>,
    /// Of the partitions whose lag is known.
    total_lag: i64,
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

pub(super) async fn run(args: DescribeArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = args.access.connect_to_describe(global).await?;
    let group = admin::describe_group(&client, &args.group).await?;
    let share = admin::share_offsets(&client, &args.group).await?;
    let committed = match &share {
        Some(share) => share.start_offsets.clone(),
        None => admin::committed_offsets(&client, &args.group, None).await?,
    };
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
        total_lag: offsets.iter().filter_map(|row| row.lag).sum(),
        offsets,
    };
    let out = global.stdout();
    let is_terminal = out.is_terminal();
    out.print(&description, |it| to_text(it, is_terminal))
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

/// Only a terminal gets the total lag and no empty tables, because scripts count the rows.
fn to_text(group: &GroupDescription, is_terminal: bool) -> String {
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
    let offsets = if is_terminal && group.offsets.is_empty() {
        "no offsets\n".to_owned()
    } else {
        table(
            &["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER"],
            offsets,
        )
    };
    let unknown = match group.offsets.iter().filter(|it| it.lag.is_none()).count() {
        0 => String::new(),
        count => format!(" (not known in {})", count_of(count as u64, "partition")),
    };
    let total = is_terminal.then(|| format!("\ntotal lag: {}{unknown}\n", group.total_lag));
    format!(
        "group {}: {}{}\n\n{offsets}\n{}{}",
        escape(&group.group),
        escape(&described.state),
        escape(&details.unwrap_or_default()),
        members_table(described, is_terminal),
        total.unwrap_or_default()
    )
}

/// Members of a classic group have neither epochs nor targets.
fn members_table(group: &admin::GroupDescription, is_terminal: bool) -> String {
    if is_terminal && group.members.is_empty() {
        return "no members\n".to_owned();
    }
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
        let host = if is_terminal {
            member.address()
        } else {
            &member.host
        };
        let row = [
            member.id.clone(),
            member.client.clone(),
            host.to_owned(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_terminal_gets_the_total_lag_and_the_tidier_tables() {
        let texts = |members| {
            let group = GroupDescription {
                group: "g".to_owned(),
                described: admin::GroupDescription {
                    group_type: "classic",
                    state: "Stable".to_owned(),
                    protocol: String::new(),
                    epoch: None,
                    members,
                },
                offsets: Vec::new(),
                total_lag: 0,
            };
            [false, true].map(|is_terminal| to_text(&group, is_terminal))
        };
        assert_eq!(
            texts(Vec::new()),
            [
                "group g: Stable\n\nTOPIC  PARTITION  OFFSET  END  LAG  MEMBER\n\nMEMBER  CLIENT  HOST  ASSIGNMENT\n",
                "group g: Stable\n\nno offsets\n\nno members\n\ntotal lag: 0\n"
            ]
        );
        let [piped, shown] = texts(vec![MemberDescription {
            host: "/127.0.0.1".to_owned(),
            ..MemberDescription::default()
        }]);
        assert!(piped.ends_with(" /127.0.0.1\n"), "{piped}");
        assert!(shown.contains(" 127.0.0.1\n"), "{shown}");
    }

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
}
