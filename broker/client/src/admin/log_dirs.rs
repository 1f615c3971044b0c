//! The data directories of nodes, and the sizes of the replicas in them (KIP-113).

use std::collections::BTreeMap;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::{ErrorCode, message};
use futures::future::try_join_all;
use kafka_wire::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_wire::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_wire::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_wire::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use serde::Serialize;

use super::{node_connection, single};
use crate::error::{Needs, check};
use crate::offsets::TopicPartition;
use crate::{ClientError, NetworkClient, TopicMetadata};

/// A data directory.
#[derive(Debug, Clone, Serialize)]
pub struct LogDir {
    pub node: i32,
    pub path: String,
    pub online: bool,
    /// Whether it takes no new replicas, because its node is drained. Releases up to 0.3 don't say.
    #[serde(skip)]
    pub cordoned: bool,
    /// The size of its file system, if it is known.
    pub total_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    pub replicas: Vec<ReplicaLog>,
}

/// The log of a replica.
#[derive(Debug, Clone, Serialize)]
pub struct ReplicaLog {
    pub topic: String,
    pub partition: i32,
    pub bytes: u64,
    /// For the copy of a replica that is moving to this directory, how many offsets it lacks.
    pub move_lag: Option<i64>,
}

/// The size of a partition or a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct LogSize {
    /// Of the largest replica of each partition.
    pub bytes: u64,
    /// Of all replicas on nodes that are alive.
    pub disk_bytes: u64,
}

impl LogDir {
    fn new(node: i32, dir: DescribeLogDirsResult) -> Self {
        let mut replicas = Vec::new();
        for topic in &dir.topics {
            replicas.extend(topic.partitions.iter().map(|it| ReplicaLog {
                topic: topic.name.to_string(),
                partition: it.partition_index,
                bytes: it.partition_size.max(0) as u64,
                move_lag: it.is_future_key.then_some(it.offset_lag),
            }));
        }
        replicas.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Self {
            node,
            path: dir.log_dir.to_string(),
            online: dir.error_code == ErrorCode::None.code(),
            cordoned: dir.is_cordoned,
            total_bytes: u64::try_from(dir.total_bytes).ok(),
            free_bytes: u64::try_from(dir.usable_bytes).ok(),
            replicas,
        }
    }
}

/// Describes the data directories of one node, or of all that are alive, with the replicas of one
/// topic or of all. Sends one request to each node.
pub async fn describe_log_dirs(
    client: &NetworkClient,
    node: Option<i32>,
    topic: Option<&TopicMetadata>,
) -> Result<Vec<LogDir>, ClientError> {
    let mut nodes = Vec::from_iter(node);
    if nodes.is_empty() {
        let brokers = client.metadata(Some(&[])).await?.brokers;
        nodes.extend(brokers.iter().map(|it| it.node_id));
        nodes.sort_unstable();
    }
    let request = message!(DescribeLogDirsRequest {
        topics: topic.map(|topic| {
            vec![message!(DescribableLogDirTopic {
                topic: topic.name.as_str().into(),
                partitions: topic.partitions.iter().map(|it| it.index).collect(),
            })]
        })
    });
    let request = &request;
    let dirs = try_join_all(nodes.into_iter().map(|node| async move {
        let response = node_connection(client, node).await?.send(request).await?;
        let attempt = || format!("describe the data directories of node {node}");
        check(attempt, response.error_code, None).needs(
            AclOperation::Describe,
            ResourceType::Cluster,
            "",
        )?;
        let dirs = response.results.into_iter();
        Ok::<Vec<_>, ClientError>(dirs.map(|dir| LogDir::new(node, dir)).collect())
    }));
    Ok(dirs.await?.into_iter().flatten().collect())
}

/// The size of each partition that has a replica in these directories.
pub fn partition_sizes(dirs: &[LogDir]) -> BTreeMap<TopicPartition, LogSize> {
    let mut sizes: BTreeMap<TopicPartition, LogSize> = BTreeMap::new();
    for replica in dirs.iter().flat_map(|dir| &dir.replicas) {
        let partition = (replica.topic.clone(), replica.partition);
        let size = sizes.entry(partition).or_default();
        size.bytes = size.bytes.max(replica.bytes);
        size.disk_bytes += replica.bytes;
    }
    sizes
}

/// The size of each topic that has a replica in these directories.
pub fn topic_sizes(dirs: &[LogDir]) -> BTreeMap<String, LogSize> {
    let mut sizes: BTreeMap<String, LogSize> = BTreeMap::new();
    for ((topic, _), partition) in partition_sizes(dirs) {
        let size = sizes.entry(topic).or_default();
        size.bytes += partition.bytes;
        size.disk_bytes += partition.disk_bytes;
    }
    sizes
}

/// Starts to move a replica to another data directory of its node.
pub async fn move_replica(
    client: &NetworkClient,
    node: i32,
    (topic, partition): &TopicPartition,
    path: &str,
) -> Result<(), ClientError> {
    let request = message!(AlterReplicaLogDirsRequest {
        dirs: vec![message!(AlterReplicaLogDir {
            path: path.into(),
            topics: vec![message!(AlterReplicaLogDirTopic {
                name: topic.as_str().into(),
                partitions: vec![*partition],
            })],
        })]
    });
    let response = node_connection(client, node).await?.send(&request).await?;
    let attempt = || format!("move {topic}-{partition} to {path} on node {node}");
    let code = single(single(response.results, attempt)?.partitions, attempt)?.error_code;
    let no_replica = code == ErrorCode::ReplicaNotAvailable.code();
    let message = no_replica.then_some("the node has no replica of it");
    check(attempt, code, message).needs(AclOperation::Alter, ResourceType::Cluster, "")
}
