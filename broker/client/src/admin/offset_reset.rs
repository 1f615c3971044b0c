//! Resets the offsets of a group of any type: first a plan with the old and the new offsets, then
//! the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::security::acl::AclOperation;
use chronik_protocol::ErrorCode;
use serde::Serialize;

use super::log_range::{LogRange, log_ranges};
use super::{
    PartitionSelection, alter_share_offsets, commit_offsets, committed_offsets, describe_group,
    select_partitions, share_offsets,
};
use crate::offsets::TopicPartition;
use crate::units::Time;
use crate::{ClientError, NetworkClient};

/// Where a group is to continue. An offset that does not exist becomes the nearest that does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResetTarget {
    Earliest,
    Latest,
    Offset(i64),
    /// The first record at or after this time, or else the end.
    Time(Time),
    /// This many records further; back if negative.
    Shift(i64),
    /// An offset for each partition.
    Offsets(BTreeMap<TopicPartition, i64>),
}

/// A group's offsets before a change.
#[derive(Debug, Clone)]
pub struct GroupOffsets {
    pub group: String,
    pub exists: bool,
    /// For a group that does not exist, whether a reset creates a share group.
    pub is_share_group: bool,
    pub member_count: usize,
    /// The committed offsets, or the start offsets of a share group.
    pub offsets: BTreeMap<TopicPartition, i64>,
}

/// The change of one offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OffsetReset {
    pub topic: String,
    pub partition: i32,
    pub from: Option<i64>,
    pub to: i64,
    /// The requested offset, if it is before the log's start or after its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beyond: Option<i64>,
    /// Whether `to` is the end, because no record is as new as the requested time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub after_last_record: bool,
}

impl OffsetReset {
    /// Why the new offset is not the requested one; empty if it is.
    pub fn note(&self) -> String {
        match self.beyond {
            Some(wanted) if wanted > self.to => format!("{wanted} is after the end"),
            Some(wanted) => format!("{wanted} is before the start"),
            None if self.after_last_record => "the end: no record is that new".to_owned(),
            None => String::new(),
        }
    }
}

/// Fetches the offsets of a group of any type. A group that does not exist has none.
pub async fn group_offsets(
    client: &Arc<NetworkClient>,
    group: &str,
) -> Result<GroupOffsets, ClientError> {
    let described = match describe_group(client, group).await {
        Err(why) if why.is(ErrorCode::GroupIdNotFound) => None,
        described => Some(described?),
    };
    let share = match &described {
        Some(it) if it.group_type == "share" => share_offsets(client, group).await?,
        _ => None,
    };
    Ok(GroupOffsets {
        group: group.to_owned(),
        exists: described.is_some(),
        is_share_group: share.is_some(),
        member_count: described.map_or(0, |it| it.members.len()),
        offsets: match share {
            Some(share) => share.start_offsets,
            None => committed_offsets(client, group, None).await?,
        },
    })
}

/// Computes the new offsets of the selected partitions, and changes nothing. Without a selection
/// they are those of [`ResetTarget::Offsets`], or else all partitions of the topics in which the group
/// has an offset. Only existing offsets can be shifted, so [`ResetTarget::Shift`] selects just those.
pub async fn plan_offset_reset(
    client: &Arc<NetworkClient>,
    group: &GroupOffsets,
    selections: &[PartitionSelection],
    target: &ResetTarget,
) -> Result<Vec<OffsetReset>, ClientError> {
    let selections: Vec<PartitionSelection> = match target {
        _ if !selections.is_empty() => selections.to_vec(),
        ResetTarget::Offsets(offsets) => offsets.keys().map(Into::into).collect(),
        ResetTarget::Shift(_) => group.offsets.keys().map(Into::into).collect(),
        _ => {
            let topics: BTreeSet<&String> = group.offsets.keys().map(|(topic, _)| topic).collect();
            let whole = |topic: &String| PartitionSelection {
                topic: topic.clone(),
                partitions: None,
            };
            topics.into_iter().map(whole).collect()
        }
    };
    let partitions = select_partitions(client, &selections, AclOperation::Read).await?;
    let time = match target {
        ResetTarget::Time(time) => Some(*time),
        _ => None,
    };
    let ranges = log_ranges(client, &partitions, time).await?.into_iter();
    ranges
        .map(|(partition, range)| plan_partition(group, partition, range, target))
        .collect()
}

fn plan_partition(
    group: &GroupOffsets,
    partition: TopicPartition,
    range: LogRange,
    target: &ResetTarget,
) -> Result<OffsetReset, ClientError> {
    let from = group.offsets.get(&partition).copied();
    let refusal = |why: &str| {
        let why = format!("{}-{} {why}", partition.0, partition.1);
        ClientError::invalid(format!("reset group {}", group.group), &why)
    };
    let wanted = match target {
        ResetTarget::Earliest => range.start,
        ResetTarget::Latest => range.end,
        ResetTarget::Offset(offset) => *offset,
        ResetTarget::Time(_) => range.at_time,
        // As in `kafka-consumer-groups`, only a committed offset can be shifted.
        ResetTarget::Shift(count) => from
            .ok_or_else(|| refusal("has no committed offset yet; reset it to an offset first"))?
            .saturating_add(*count),
        ResetTarget::Offsets(offsets) => *offsets
            .get(&partition)
            .ok_or_else(|| refusal("is selected, but the file has no offset for it"))?,
    };
    let to = wanted.clamp(range.start, range.end);
    Ok(OffsetReset {
        topic: partition.0,
        partition: partition.1,
        from,
        to,
        beyond: (to != wanted).then_some(wanted),
        after_last_record: matches!(target, ResetTarget::Time(_)) && to == range.end,
    })
}

/// Sets the new offsets. The group must have no members. It is created if it does not exist.
pub async fn reset_offsets(
    client: &Arc<NetworkClient>,
    group: &GroupOffsets,
    resets: &[OffsetReset],
) -> Result<(), ClientError> {
    let offset = |it: &OffsetReset| ((it.topic.clone(), it.partition), it.to);
    let offsets = resets.iter().map(offset).collect();
    if group.is_share_group {
        return alter_share_offsets(client, &group.group, &offsets).await;
    }
    let committed = commit_offsets(client, &group.group, None, &offsets).await;
    committed.map_err(|why| reset_error(&group.group, why))
}

/// A group with members refuses the commit of anybody who is not one of them.
fn reset_error(group: &str, why: ClientError) -> ClientError {
    if !why.is(ErrorCode::UnknownMemberId) {
        return why;
    }
    let attempt = format!("reset group {group}");
    ClientError::refused(attempt, ErrorCode::NonEmptyGroup.code(), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The new offset and the note of a partition with the offsets 2 to 9, or the error.
    fn planned(from: Option<i64>, target: ResetTarget, at_time: i64) -> String {
        let partition = ("t".to_owned(), 3);
        let group = GroupOffsets {
            group: "g".to_owned(),
            exists: true,
            is_share_group: false,
            member_count: 0,
            offsets: from.map(|it| (partition.clone(), it)).into_iter().collect(),
        };
        let range = LogRange {
            start: 2,
            end: 9,
            at_time,
        };
        match plan_partition(&group, partition, range, &target) {
            Ok(reset) => format!("{} {}", reset.to, reset.note()),
            Err(why) => why.to_string(),
        }
    }

    #[test]
    fn an_offset_that_does_not_exist_becomes_the_nearest_with_a_note() {
        for (wanted, expected) in [
            (3, "3 "),
            (2, "2 "),
            (9, "9 "),
            (1, "2 1 is before the start"),
            (100, "9 100 is after the end"),
        ] {
            assert_eq!(planned(None, ResetTarget::Offset(wanted), 9), expected);
        }
        let at = |offset| planned(None, ResetTarget::Time(Time::now()), offset);
        assert_eq!([at(8), at(9)], ["8 ", "9 the end: no record is that new"]);
    }

    #[test]
    fn only_a_committed_offset_is_shifted() {
        assert_eq!(planned(Some(5), ResetTarget::Shift(-2), 9), "3 ");
        let refused = planned(None, ResetTarget::Shift(-2), 9);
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
