//! The lag of groups that commit offsets. That of a share group is in DescribeShareGroupOffsets.

use serde::{Deserialize, Serialize};

/// The lag of a group in the topics that the caller may describe.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct GroupLag {
    pub group: String,
    pub members: u32,
    /// In records. `None` if the group has no offsets, or the end of a partition is unknown.
    pub lag: Option<u64>,
    /// The records per second that it has committed in the last minute.
    pub consumed_rate: Option<f64>,
    /// By how many records per second the lag has grown in the last minute. Negative if it shrinks.
    pub lag_rate: Option<f64>,
    /// By name.
    pub topics: Vec<TopicLag>,
    /// When this was measured.
    pub time_ms: i64,
}

impl GroupLag {
    /// When the lag will be gone if it keeps shrinking as it does.
    pub fn seconds_to_catch_up(&self) -> Option<f64> {
        match self.lag? {
            0 => Some(0.0),
            lag => self
                .lag_rate
                .filter(|rate| *rate < 0.0)
                .map(|rate| lag as f64 / -rate),
        }
    }

    /// The committed offsets of the partitions that have a lag.
    pub fn positions_behind(&self) -> impl Iterator<Item = Position> {
        self.topics.iter().flat_map(|topic| {
            let behind = topic.partitions.iter().filter(|it| it.lag != Some(0));
            behind.map(|it| Position {
                topic: topic.topic.clone(),
                partition: it.partition,
                offset: it.committed,
            })
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicLag {
    pub topic: String,
    pub lag: Option<u64>,
    /// Empty unless the query names the group.
    pub partitions: Vec<PartitionLag>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLag {
    pub partition: i32,
    pub committed: i64,
    pub lag: Option<u64>,
}

/// The next offset that a consumer reads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}
