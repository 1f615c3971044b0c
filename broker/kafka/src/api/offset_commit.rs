//! OffsetCommit (KIP-320, KIP-848): stores the committed offsets of a group.

use std::cell::LazyCell;
use std::collections::HashSet;

use chronik_base::ids::TopicId;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::{CommitOffsetsRequest, CommittedOffset, GroupRequest, OffsetKey};
use chronik_core::metadata::Topic;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::offset_commit_request::OffsetCommitRequestPartition;
use kafka_wire::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_wire::{OffsetCommitRequest, OffsetCommitResponse};

use crate::RequestContext;
use crate::common::group_requests::{has_partition, owned, owned_option, storable, topic};

/// First version with topic ids instead of names.
const TOPIC_IDS_VERSION: i16 = 10;
/// Stands for the retention time of the broker. Versions 2–4 can set another one.
const DEFAULT_RETENTION: i64 = -1;

/// Responds once the offsets are durable and replicated.
pub async fn handle(
    context: &RequestContext,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let commit = |offsets| async {
        let commit = commit_request(&request, offsets, context.version >= 9)?;
        context
            .broker
            .groups
            .request_with_timeout(&request.group_id, |reply| {
                GroupRequest::CommitOffsets(commit, reply).limited(context.client())
            })
            .await?
    };
    let has_topic_ids = context.version >= TOPIC_IDS_VERSION;
    let plan = CommitPlan::new(context, &request, has_topic_ids, Ok(()));
    response(
        context.version,
        &request,
        plan.execute(commit).await.into_iter(),
    )
}

pub(super) fn commit_request(
    request: &OffsetCommitRequest,
    offsets: Vec<(OffsetKey, CommittedOffset)>,
    supports_member_epoch: bool,
) -> Result<CommitOffsetsRequest, ErrorCode> {
    if !storable([&request.group_id]) {
        return Err(ErrorCode::InvalidGroupId);
    }
    Ok(CommitOffsetsRequest {
        group: owned(&request.group_id),
        generation: request.generation_id_or_member_epoch,
        member_id: owned(&request.member_id),
        instance_id: owned_option(request.group_instance_id.as_ref()),
        offsets,
        supports_member_epoch,
    })
}

/// The outcome for a partition, as far as it does not depend on the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PartitionOutcome {
    Rejected(ErrorCode),
    /// Rejected, unless the group rejects the whole request.
    MetadataTooLarge,
    Committed,
}

/// The offsets of a request that the group has to decide about.
#[derive(Debug)]
pub(super) struct CommitPlan {
    offsets: Vec<(OffsetKey, CommittedOffset)>,
    /// One outcome for each partition, in the order of the request.
    outcomes: Vec<PartitionOutcome>,
    /// Whether the request has an existing partition. Otherwise the group is not checked, as in
    /// Kafka.
    needs_coordinator: bool,
}

impl CommitPlan {
    /// `allowed` is the outcome of the checks that come before that of the group.
    pub(super) fn new(
        context: &RequestContext,
        request: &OffsetCommitRequest,
        has_topic_ids: bool,
        allowed: Result<(), ErrorCode>,
    ) -> Self {
        let (broker, access) = (&context.broker, context.access());
        let allowed =
            allowed.and_then(|()| access.authorize_group(AclOperation::Read, &request.group_id));
        let (image, now_ms) = (&broker.metadata.image(), broker.clock.wall_ms());
        let metadata_limit = broker.groups.options().offset_metadata_max;
        let mut plan = Self {
            offsets: Vec::new(),
            outcomes: Vec::new(),
            needs_coordinator: false,
        };
        let expires = (request.retention_time_ms != DEFAULT_RETENTION)
            .then(|| now_ms.saturating_add(request.retention_time_ms));
        let deleted: LazyCell<HashSet<_>, _> =
            LazyCell::new(|| image.deleted_topics().map(TopicId::to_bytes).collect());
        for requested in &request.topics {
            let topic = allowed.and_then(|()| {
                let found = topic(image, &requested.name, requested.topic_id, has_topic_ids);
                // Java's consumer would repeat its commit for five minutes before it gives the partition up.
                if has_topic_ids
                    && found.is_err()
                    && deleted.contains(&requested.topic_id.to_bytes())
                {
                    return Err(ErrorCode::UnknownTopicOrPartition);
                }
                let name = if has_topic_ids {
                    &*found?.name
                } else {
                    requested.name.as_str()
                };
                access.authorize_topic(AclOperation::Read, name).and(found)
            });
            for partition in &requested.partitions {
                let own = match topic {
                    Err(error) => PartitionOutcome::Rejected(error),
                    Ok(topic) if !has_partition(topic, partition.partition_index) => {
                        PartitionOutcome::Rejected(ErrorCode::UnknownTopicOrPartition)
                    }
                    Ok(_) if metadata_len(partition) > metadata_limit => {
                        PartitionOutcome::MetadataTooLarge
                    }
                    Ok(topic) => {
                        plan.offsets.push(offset(topic, partition, now_ms, expires));
                        PartitionOutcome::Committed
                    }
                };
                plan.needs_coordinator |= !matches!(own, PartitionOutcome::Rejected(_));
                plan.outcomes.push(own);
            }
        }
        plan
    }

    /// Passes the offsets to `commit`. Returns the error code of each partition of the request.
    pub(super) async fn execute<F: Future<Output = Result<(), ErrorCode>>>(
        self,
        commit: impl FnOnce(Vec<(OffsetKey, CommittedOffset)>) -> F,
    ) -> Vec<ErrorCode> {
        let error = if self.needs_coordinator {
            commit(self.offsets).await.err()
        } else {
            None
        };
        let errors = self.outcomes.into_iter().map(|outcome| match outcome {
            PartitionOutcome::Rejected(error) => error,
            PartitionOutcome::MetadataTooLarge => {
                error.unwrap_or(ErrorCode::OffsetMetadataTooLarge)
            }
            PartitionOutcome::Committed => error.unwrap_or(ErrorCode::None),
        });
        errors.collect()
    }
}

/// The length of the metadata in UTF-16 units, as in Java.
fn metadata_len(partition: &OffsetCommitRequestPartition) -> usize {
    partition
        .committed_metadata
        .as_ref()
        .map_or(0, |text| text.as_str().encode_utf16().count())
}

fn offset(
    topic: &Topic,
    partition: &OffsetCommitRequestPartition,
    now_ms: i64,
    expires: Option<i64>,
) -> (OffsetKey, CommittedOffset) {
    let key = OffsetKey {
        topic: topic.name.clone(),
        partition: partition.partition_index,
    };
    let value = CommittedOffset {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: owned_option(partition.committed_metadata.as_ref()).unwrap_or_else(|| "".into()),
        commit_timestamp_ms: now_ms,
        expire_timestamp_ms: expires,
        topic_id: Some(topic.id),
        epochs: None,
    };
    (key, value)
}

fn response(
    version: i16,
    request: &OffsetCommitRequest,
    mut outcomes: impl Iterator<Item = ErrorCode>,
) -> OffsetCommitResponse {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let outcome = outcomes
                .next()
                .expect("there is an outcome for each partition");
            message!(OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: outcome.code(),
            })
        });
        let partitions = partitions.collect();
        topics.push(if version >= TOPIC_IDS_VERSION {
            message!(OffsetCommitResponseTopic {
                topic_id: topic.topic_id,
                partitions: partitions
            })
        } else {
            message!(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                partitions: partitions
            })
        });
    }
    message!(OffsetCommitResponse { topics: topics })
}
