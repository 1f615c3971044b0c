//! The offsets between which a group can be reset, or records can be deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::offsets::{OffsetSpec, TopicPartition, list_offsets};
use crate::units::Time;
use crate::{ClientError, NetworkClient};

/// The offsets of a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogRange {
    pub(super) start: i64,
    pub(super) end: i64,
    /// The first record at or after the time that was asked for. Without one, the end.
    pub(super) at_time: i64,
}

pub(super) async fn log_ranges(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    time: Option<Time>,
) -> Result<BTreeMap<TopicPartition, LogRange>, ClientError> {
    let starts = list_offsets(client, partitions, OffsetSpec::Earliest).await?;
    // Before the search by time. If that finds nothing, a later end could be behind new records.
    let ends = list_offsets(client, partitions, OffsetSpec::Latest).await?;
    let found = match time {
        Some(time) => list_offsets(client, partitions, OffsetSpec::Timestamp(time.ms())).await?,
        None => BTreeMap::new(),
    };
    let mut ranges = BTreeMap::new();
    for partition in partitions {
        let (Some(&start), Some(&end)) = (starts.get(partition), ends.get(partition)) else {
            let (topic, partition) = partition.clone();
            return Err(ClientError::NoLeader { topic, partition });
        };
        let end = end.max(start);
        let at_time = found.get(partition).map_or(end, |it| end.min(*it));
        let range = LogRange {
            start,
            end,
            at_time,
        };
        ranges.insert(partition.clone(), range);
    }
    Ok(ranges)
}
