//! Finds records that the source has below the start of their copy (mirroring rule 9). No fetch ever
//! brings them. An adopted topic may lack them, and so may one that an earlier release has copied.

use std::collections::BTreeMap;

use chronik_base::ids::TopicPartition;
use chronik_client::ClientError;
use chronik_core::metadata::Topic;
use chronik_core::metadata::mirror::MirrorTopic;

use super::topics::original;
use crate::findings::some_of;
use crate::proto::LeaderReport;
use crate::source_admin::{Bound, PartitionKey, SourceAdmin, SourceCluster};

pub(crate) const COPY_AGAIN: &str = "to copy the topic again, pause it and delete it here";

#[derive(Debug, Default)]
pub(crate) struct LogStarts {
    /// What is missing, by topic.
    pub(crate) lacking: Vec<(String, String)>,
    /// The partitions whose start the source has not told.
    pub(crate) unknown: Vec<(PartitionKey, ClientError)>,
}

/// `leaders` were asked before the source, so its retention can't look like a loss.
pub(crate) async fn compare_log_starts(
    source_admin: &SourceAdmin,
    source: &SourceCluster,
    topics: &[(&Topic, &MirrorTopic)],
    leaders: &BTreeMap<TopicPartition, LeaderReport>,
) -> LogStarts {
    let mut starts: Vec<(PartitionKey, i64)> = Vec::new();
    for (topic, state) in topics {
        let is_same = original(source, topic, state).is_some();
        for (id, _) in topic.indexed().filter(|_| is_same) {
            if let Some(leader) = leaders.get(&id).filter(|it| it.log_start > 0) {
                let key = (topic.name.to_string(), id.partition.get());
                starts.push((key, leader.log_start));
            }
        }
    }
    let keys: Vec<_> = starts.iter().map(|(key, _)| key.clone()).collect();
    let at_source = source_admin.offsets(source, &keys, Bound::LogStart).await;
    let (mut found, mut ranges) = (LogStarts::default(), Vec::new());
    for (key, here) in starts {
        match &at_source[&key] {
            Ok(there) if there.get() < here => {
                let range = format!("{there} to {} of partition {}", here - 1, key.1);
                ranges.push((key.0, range));
            }
            Ok(_) => {}
            Err(why) => found.unknown.push((key, why.clone())),
        }
    }
    for of_topic in ranges.chunk_by(|one, next| one.0 == next.0) {
        let ranges = some_of(of_topic.iter().map(|(_, range)| range));
        let lack = format!("it lacks offsets that the source still has: {ranges}");
        found.lacking.push((of_topic[0].0.clone(), lack));
    }
    found
}
