//! AlterReplicaLogDirs (KIP-113): asks for replicas to be moved to another data directory of their node.
//! `DescribeLogDirs` shows the progress.

use std::collections::BTreeMap;
use std::path::Path;

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_core::log::MoveError;
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_wire::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use crate::RequestContext;
use crate::common::errors::ApiError;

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
    let (logs, dir) = (&context.broker.logs, Path::new(dir));
    let image = context.broker.metadata.image();
    let id = image.topic(topic).and_then(|topic| {
        let partition = PartitionIndex::try_from(partition).ok()?;
        Some(TopicPartition {
            topic: topic.id,
            partition,
        })
    });
    let outcome = match id.filter(|id| image.partition(id).is_some()) {
        Some(id) => logs.request_move(id, dir).map(|()| ErrorCode::None),
        None => logs
            .check_target(dir)
            .map(|()| ErrorCode::UnknownTopicOrPartition),
    };
    outcome.unwrap_or_else(|error| match error {
        MoveError::UnknownDir => ErrorCode::LogDirNotFound,
        MoveError::Offline => ErrorCode::KafkaStorageError,
        MoveError::ClusterVersionTooOld => ErrorCode::UnsupportedVersion,
        // `kafka-reassign-partitions` asks again until the reassignment has created the replica.
        MoveError::NoReplica => ErrorCode::ReplicaNotAvailable,
    })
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
        let here = context.broker.logs.dirs()[0].path().display().to_string();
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
