//! DescribeLogDirs (KIP-113, KIP-827): the data directory, its disk space, and the size of its logs.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_wire::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::common::errors::ApiError;
use crate::{Broker, RequestContext};

/// Stands for an unknown disk space, as in Kafka.
const UNKNOWN: i64 = -1;

/// The log of a replica.
struct ReplicaInfo {
    topic: String,
    partition: i32,
    bytes: i64,
}

pub async fn handle(
    context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let replicas = context.broker.partitions.all();
    let replicas = replicas.iter().map(|replica| ReplicaInfo {
        topic: replica.topic().to_string(),
        partition: replica.id().partition.get(),
        bytes: replica.log().size_bytes() as i64,
    });
    let folder = log_dir(&context.broker);
    let disk_space = disk_space(&folder);
    respond(&request, replicas, &folder, disk_space, context.version)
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

/// The absolute path of the data directory. Clients know it as the node's only log directory.
pub(super) fn log_dir(broker: &Broker) -> PathBuf {
    let folder = &broker.settings.config().data_dir;
    std::path::absolute(folder).unwrap_or_else(|_| folder.clone())
}

/// Returns the total and the free bytes of the file system.
fn disk_space(folder: &Path) -> (i64, i64) {
    match rustix::fs::statvfs(folder) {
        Ok(found) => {
            let bytes = |blocks: u64| {
                i64::try_from(blocks.saturating_mul(found.f_frsize)).unwrap_or(i64::MAX)
            };
            (bytes(found.f_blocks), bytes(found.f_bavail))
        }
        Err(error) => {
            tracing::warn!(folder = %folder.display(), %error, "failed to read the disk space of the data directory");
            (UNKNOWN, UNKNOWN)
        }
    }
}

fn respond(
    request: &DescribeLogDirsRequest,
    replicas: impl Iterator<Item = ReplicaInfo>,
    folder: &Path,
    (total_bytes, usable_bytes): (i64, i64),
    version: i16,
) -> DescribeLogDirsResponse {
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
                partition_size: log.bytes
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
        result.total_bytes = total_bytes;
        result.usable_bytes = usable_bytes;
    }
    message!(DescribeLogDirsResponse {
        results: vec![result]
    })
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
        let response = respond(
            &request,
            replicas.into_iter(),
            Path::new("/data"),
            (100, 50),
            version,
        );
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
