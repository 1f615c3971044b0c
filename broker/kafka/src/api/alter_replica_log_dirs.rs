//! AlterReplicaLogDirs (KIP-113): moves replicas to another log directory of their node. A node of Chronik has
//! one directory, so a replica is either there already, or the directory does not exist.

use std::collections::BTreeMap;
use std::path::Path;

use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_wire::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use super::describe_log_dirs::log_dir;
use crate::RequestContext;
use crate::common::errors::ApiError;
use crate::common::replica_lookup::find_replica_by_name;

pub async fn handle(
    context: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    respond(&request, |topic, partition, dir| {
        move_replica(context, topic, partition, dir)
    })
}

pub(super) fn error_response(
    request: &AlterReplicaLogDirsRequest,
    error: &ApiError,
    _: i16,
) -> AlterReplicaLogDirsResponse {
    respond(request, |_, _, _| error.code)
}

/// `outcome` gets the topic, the partition and the directory.
fn respond(
    request: &AlterReplicaLogDirsRequest,
    outcome: impl Fn(&str, i32, &str) -> ErrorCode,
) -> AlterReplicaLogDirsResponse {
    // As in Kafka, the last directory counts if a partition is listed more than once.
    let mut requested: BTreeMap<&str, BTreeMap<i32, &str>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let partitions = topic.partitions.iter();
            requested
                .entry(topic.name.as_str())
                .or_default()
                .extend(partitions.map(|partition| (*partition, dir.path.as_str())));
        }
    }
    let topics = requested.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(partition, dir)| {
            message!(AlterReplicaLogDirPartitionResult {
                partition_index: partition,
                error_code: outcome(topic, partition, dir).code(),
            })
        });
        message!(AlterReplicaLogDirTopicResult {
            topic_name: StrBytes::from(topic.to_owned()),
            partitions: partitions.collect()
        })
    });
    message!(AlterReplicaLogDirsResponse {
        results: topics.collect()
    })
}

fn move_replica(context: &RequestContext, topic: &str, partition: i32, dir: &str) -> ErrorCode {
    if Path::new(dir) != log_dir(&context.broker) {
        return ErrorCode::LogDirNotFound;
    }
    match find_replica_by_name(&context.broker, topic, partition) {
        Ok(_) => ErrorCode::None,
        // Kafka keeps this answer for clients from before KIP-392.
        Err(ErrorCode::NotLeaderOrFollower) => ErrorCode::ReplicaNotAvailable,
        Err(error) => error,
    }
}

#[cfg(test)]
mod tests {
    use kafka_wire::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};

    use super::*;
    use crate::testing::TestBroker;

    #[tokio::test]
    async fn a_replica_can_only_stay_in_the_one_folder() {
        let broker = TestBroker::start();
        broker.node.partition("t");
        let context = broker.context::<AlterReplicaLogDirsRequest>(2);
        let here = log_dir(&context.broker).display().to_string();
        let errors = async |dir: &str, topic: &str| {
            let topic = message!(AlterReplicaLogDirTopic {
                name: StrBytes::from(topic.to_owned()),
                partitions: vec![0]
            });
            let dir = message!(AlterReplicaLogDir {
                path: StrBytes::from(dir.to_owned()),
                topics: vec![topic]
            });
            let request = message!(AlterReplicaLogDirsRequest { dirs: vec![dir] });
            let response = handle(&context, request).await;
            response.results[0].partitions[0].error_code
        };
        assert_eq!(errors(&here, "t").await, ErrorCode::None.code());
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(errors(&here, "none").await, unknown);
        let not_found = ErrorCode::LogDirNotFound.code();
        assert_eq!(errors("/elsewhere", "t").await, not_found);
    }
}
