//! DescribeLogDirs (KIP-113, KIP-827): the data directories, their disk space, and the size of their logs.
//! As in Kafka, the size of a tiered partition is that of its local segments. The directories of a
//! drained node are cordoned (KIP-1066), because they take no new replicas.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use chronik_core::log::{DiskSpace, Log};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_wire::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::RequestContext;
use crate::common::errors::ApiError;

/// Stands for an unknown disk space, as in Kafka.
const UNKNOWN: i64 = -1;

/// The log of a replica.
struct ReplicaInfo {
    topic: String,
    partition: i32,
    bytes: u64,
    /// For the copy of a replica that is moving here, how many offsets it lacks.
    future_lag: Option<u64>,
}

impl ReplicaInfo {
    fn new(log: &Log, bytes: u64, future_lag: Option<u64>) -> Self {
        Self {
            topic: log.topic().to_string(),
            partition: log.id().partition.get(),
            bytes,
            future_lag,
        }
    }
}

pub async fn handle(
    context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let logs = &context.broker.logs;
    // First, so that a replica whose move ends meanwhile is not shown as staying in its old directory.
    let futures = logs.future_replicas();
    let with_dir = |id| Some((logs.dir_of(&id)?, logs.get(&id)?));
    let current: Vec<_> = logs.replicas().into_iter().filter_map(with_dir).collect();
    let image = context.broker.metadata.image();
    let is_cordoned = context.version >= 5 && image.drain(context.broker.node).is_some();
    let results = logs.dirs().iter().map(|dir| {
        if dir.status().is_offline() {
            return message!(DescribeLogDirsResult {
                error_code: ErrorCode::KafkaStorageError.code(),
                log_dir: dir.path().display().to_string().into(),
            });
        }
        let current = current.iter().filter(|(of, _)| Arc::ptr_eq(of, dir));
        let current = current.map(|(_, log)| ReplicaInfo::new(log, log.size_bytes(), None));
        let futures = futures.iter().filter(|it| Arc::ptr_eq(&it.target, dir));
        let futures = futures.map(|it| ReplicaInfo::new(&it.log, it.copied_bytes, Some(it.lag)));
        let mut result = describe(
            &request,
            current.chain(futures),
            dir.path(),
            dir.space(),
            context.version,
        );
        result.is_cordoned = is_cordoned;
        result
    });
    message!(DescribeLogDirsResponse {
        results: results.collect()
    })
}

pub(super) fn error_response(
    _: &DescribeLogDirsRequest,
    error: &ApiError,
    version: i16,
) -> DescribeLogDirsResponse {
    // Before version 3, clients take a response without directories for a denial.
    let mut response = DescribeLogDirsResponse::default();
    if version >= 3 {
        response.error_code = error.code.code();
    }
    response
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Describes a directory that is online.
fn describe(
    request: &DescribeLogDirsRequest,
    replicas: impl Iterator<Item = ReplicaInfo>,
    folder: &Path,
    space: Option<DiskSpace>,
    version: i16,
) -> DescribeLogDirsResult {
    let mut requested: HashMap<&str, HashSet<i32>> = HashMap::new();
    for topic in request.topics.iter().flatten() {
        requested
            .entry(topic.topic.as_str())
            .or_default()
            .extend(&topic.partitions);
    }
    let mut topics: BTreeMap<String, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in replicas {
        let is_requested = request.topics.is_none()
            || requested
                .get(log.topic.as_str())
                .is_some_and(|it| it.contains(&log.partition));
        if is_requested {
            let partition = message!(DescribeLogDirsPartition {
                partition_index: log.partition,
                partition_size: signed(log.bytes),
                offset_lag: signed(log.future_lag.unwrap_or(0)),
                is_future_key: log.future_lag.is_some(),
            });
            topics.entry(log.topic).or_default().push(partition);
        }
    }
    let topic = |(name, partitions): (String, Vec<DescribeLogDirsPartition>)| {
        message!(DescribeLogDirsTopic {
            name: name.into(),
            partitions
        })
    };
    let mut result = message!(DescribeLogDirsResult {
        error_code: ErrorCode::None.code(),
        log_dir: folder.display().to_string().into(),
        topics: topics.into_iter().map(topic).collect(),
    });
    if version >= 4 {
        result.total_bytes = space.map_or(UNKNOWN, |it| signed(it.total_bytes));
        result.usable_bytes = space.map_or(UNKNOWN, |it| signed(it.free_bytes));
    }
    result
}

#[cfg(test)]
mod tests {
    use chronik_protocol::EncodeResponse;
    use kafka_wire::describe_log_dirs_request::DescribableLogDirTopic;

    use super::*;

    fn send(topics: Option<&[(&str, &[i32])]>, version: i16) -> Vec<(String, Vec<i32>)> {
        let log = |topic: &str, partition| ReplicaInfo {
            topic: topic.to_owned(),
            partition,
            bytes: 7,
            future_lag: None,
        };
        let replicas = [log("b", 0), log("a", 0), log("a", 1)];
        let topic = |(topic, partitions): &(&str, &[i32])| {
            message!(DescribableLogDirTopic {
                topic: (*topic).into(),
                partitions: partitions.to_vec()
            })
        };
        let request = message!(DescribeLogDirsRequest {
            topics: topics.map(|topics| topics.iter().map(topic).collect())
        });
        let result = describe(
            &request,
            replicas.into_iter(),
            Path::new("/data"),
            Some(DiskSpace {
                total_bytes: 100,
                free_bytes: 50,
            }),
            version,
        );
        let response = message!(DescribeLogDirsResponse {
            results: vec![result]
        });
        response
            .clone()
            .encode(version)
            .unwrap_or_else(|error| panic!("v{version}: {error}"));
        let result = &response.results[0];
        assert_eq!(result.log_dir.as_str(), "/data");
        assert_eq!(result.usable_bytes, if version >= 4 { 50 } else { UNKNOWN });
        let shown = result.topics.iter().map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .map(|it| it.partition_index)
                .collect();
            (topic.name.as_str().to_owned(), partitions)
        });
        shown.collect()
    }

    #[test]
    fn null_asks_for_all_and_a_list_for_what_it_names() {
        let shown = |topic: &str, partitions: &[i32]| (topic.to_owned(), partitions.to_vec());
        for version in 1..=5 {
            assert_eq!(send(None, version), [shown("a", &[0, 1]), shown("b", &[0])]);
            assert_eq!(send(Some(&[]), version), []);
            assert_eq!(
                send(Some(&[("a", &[1, 9]), ("none", &[0])]), version),
                [shown("a", &[1])]
            );
        }
    }
}
