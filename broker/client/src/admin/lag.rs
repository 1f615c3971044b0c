//! The lag of many groups. The number of requests grows with the number of nodes, not with that of
//! groups or topics.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::message;
use futures::future::join_all;
use kafka_wire::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_wire::list_groups_response::ListedGroup;
use kafka_wire::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_wire::{DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, OffsetFetchRequest};

use super::ShareOffsets;
use super::groups::{NEWEST_VERSION_WITH_NAMES, fetched_positions};
use super::share_groups::described_offsets;
use crate::error::{Needs, check};
use crate::offsets::{TopicPartition, list_latest_offsets_of_leader, without_epochs};
use crate::{ClientError, NetworkClient};

/// Bounds the size of a request and of its response.
const GROUPS_PER_REQUEST: usize = 1000;

/// How far a group is behind in each partition in which it has an offset.
#[derive(Debug, Clone, Default)]
pub struct GroupLag {
    pub partitions: BTreeMap<TopicPartition, PartitionLag>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionLag {
    /// The committed offset, or the start offset of a share group.
    pub offset: i64,
    /// `None` if no leader has said it.
    pub end_offset: Option<i64>,
    pub lag: Option<i64>,
}

impl GroupLag {
    /// `None` if the group has no offsets, or if its lag in a partition is not known.
    pub fn total(&self) -> Option<i64> {
        let total: Option<i64> = self.partitions.values().map(|it| it.lag).sum();
        total.filter(|_| !self.partitions.is_empty())
    }

    /// A share group's own `lags` count, because it may be done with records after its offset.
    fn new(offsets: BTreeMap<TopicPartition, i64>, lags: &BTreeMap<TopicPartition, i64>) -> Self {
        let partitions = offsets.into_iter().map(|(partition, offset)| {
            let lag = PartitionLag {
                offset,
                end_offset: None,
                lag: lags.get(&partition).copied(),
            };
            (partition, lag)
        });
        Self {
            partitions: partitions.collect(),
        }
    }
}

/// The lag of each group by its name, or why it is not known.
pub type GroupLags = BTreeMap<String, Result<GroupLag, ClientError>>;

/// Fetches the lag of groups of any type. Nothing is retried, so a coordinator or a leader that is
/// missing affects only its own groups and partitions.
pub async fn group_lags(
    client: &NetworkClient,
    groups: &[ListedGroup],
) -> Result<GroupLags, ClientError> {
    let mut lags = GroupLags::new();
    for groups in groups.chunks(GROUPS_PER_REQUEST) {
        let batches = batch_by_coordinator(client, groups, &mut lags).await?;
        let mut fetches = Vec::new();
        for ((node, is_share), names) in &batches {
            fetches.push(fetch_offsets(client, *node, *is_share, names));
        }
        let outcomes = join_all(fetches).await;
        for (names, outcome) in batches.values().zip(outcomes) {
            match outcome {
                Ok(fetched) => lags.extend(fetched),
                Err(why) => lags.extend(names.iter().map(|it| (it.clone(), Err(why.clone())))),
            }
        }
    }
    let known = lags.values().flatten();
    let partitions = known.flat_map(|it| it.partitions.keys().cloned()).collect();
    let ends = end_offsets(client, &partitions).await?;
    for (partition, it) in lags
        .values_mut()
        .flatten()
        .flat_map(|it| &mut it.partitions)
    {
        it.end_offset = ends.get(partition).copied();
        it.lag = it.lag.or(it.end_offset.map(|end| (end - it.offset).max(0)));
    }
    Ok(lags)
}

/// The names of the groups, by their coordinator and whether they are share groups. A group without
/// a coordinator gets its error in `lags`.
async fn batch_by_coordinator(
    client: &NetworkClient,
    groups: &[ListedGroup],
    lags: &mut GroupLags,
) -> Result<BTreeMap<(i32, bool), Vec<String>>, ClientError> {
    let request = message!(FindCoordinatorRequest {
        coordinator_keys: groups.iter().map(|it| it.group_id.clone()).collect()
    });
    let response = client.any_broker().await?.send(&request).await?;
    let is_share = |it: &&ListedGroup| it.group_type.eq_ignore_ascii_case("share");
    let share_groups = groups.iter().filter(is_share);
    let share_groups: BTreeSet<&str> = share_groups.map(|it| it.group_id.as_str()).collect();
    let mut batches: BTreeMap<(i32, bool), Vec<String>> = BTreeMap::new();
    for found in response.coordinators {
        let name = found.key.to_string();
        let checked = check(|| format!("group {name}"), found.error_code, None);
        if let Err(why) = checked.needs(AclOperation::Describe, ResourceType::Group, &name) {
            lags.insert(name, Err(why));
        } else {
            let batch = (found.node_id, share_groups.contains(name.as_str()));
            batches.entry(batch).or_default().push(name);
        }
    }
    Ok(batches)
}

async fn fetch_offsets(
    client: &NetworkClient,
    node: i32,
    is_share: bool,
    names: &[String],
) -> Result<GroupLags, ClientError> {
    let coordinator = client.broker(node).await?;
    let mut lags = GroupLags::new();
    if is_share {
        let mut request = DescribeShareGroupOffsetsRequest::default();
        for name in names {
            request
                .groups
                .push(message!(DescribeShareGroupOffsetsRequestGroup {
                    group_id: name.as_str().into(),
                    topics: None
                }));
        }
        for group in coordinator.send(&request).await?.groups {
            let lag = |it: ShareOffsets| GroupLag::new(it.start_offsets, &it.lags);
            lags.insert(
                group.group_id.to_string(),
                described_offsets(group).map(lag),
            );
        }
    } else {
        let mut request = OffsetFetchRequest::default();
        for name in names {
            request.groups.push(message!(OffsetFetchRequestGroup {
                group_id: name.as_str().into(),
                topics: None
            }));
        }
        let response = coordinator.send_up_to(NEWEST_VERSION_WITH_NAMES, &request);
        for group in response.await?.groups {
            let lag = |offsets| GroupLag::new(offsets, &BTreeMap::new());
            let name = group.group_id.to_string();
            let positions = fetched_positions(group);
            lags.insert(name, positions.map(|it| lag(without_epochs(&it))));
        }
    }
    Ok(lags)
}

/// The end offsets of those partitions whose leader answers.
async fn end_offsets(
    client: &NetworkClient,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let names: BTreeSet<&str> = partitions.iter().map(|it| it.0.as_str()).collect();
    let topics = client.metadata(Some(&Vec::from_iter(names))).await?.topics;
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for topic in &topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for it in &topic.partitions {
            if it.leader_id >= 0 && partitions.contains(&(name.to_owned(), it.partition_index)) {
                let led = by_leader.entry(it.leader_id).or_default();
                led.entry(name).or_default().push(it.partition_index);
            }
        }
    }
    let mut requests = Vec::new();
    for (leader, led) in &by_leader {
        requests.push(async move {
            let leader = client.broker(*leader).await?;
            list_latest_offsets_of_leader(&leader, led).await
        });
    }
    let mut ends = BTreeMap::new();
    for listed in join_all(requests).await {
        match listed {
            // The leader is down, and the cluster has not replaced it yet.
            Err(why) if why.is_retriable() => {}
            listed => ends.extend(listed?),
        }
    }
    Ok(ends)
}
