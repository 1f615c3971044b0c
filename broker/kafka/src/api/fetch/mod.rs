//! Fetch: reads records for consumers, and delays the response until there are enough.
//!
//! Consumers can fetch from followers too. The leader may direct a consumer to a closer one
//! (KIP-392). Any replica reads the older records of a tiered topic from the object store.

mod delayed_fetch;
mod preferred_replica;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::AclOperation;
use chronik_core::log::TopicCounter;
use chronik_core::stream::Partition;
use chronik_protocol::ErrorCode;
use chronik_protocol::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchedPartitions, PartitionData,
};
use chronik_protocol::response_memory::ResponseReservation;

use self::delayed_fetch::{DelayedFetch, FetchParams, FetchTarget};
use self::preferred_replica::RackAwareReplicaSelector;
use crate::RequestContext;
use crate::common::partition_reads::PartitionReader;
use crate::common::replica_lookup::{current_leader, find_replica};

/// First version whose errors name the current leader (KIP-951).
const CURRENT_LEADER_VERSION: i16 = 16;
/// First version whose clients can fetch from followers (KIP-392).
const FOLLOWER_FETCH_VERSION: i16 = 11;

/// Handles a Fetch request. In a fetch session, the partitions to read come from the session, and
/// the response only has the partitions that have changed.
pub async fn handle(context: &RequestContext, mut request: FetchRequest) -> FetchResponse {
    match fetch(context, &mut request).await {
        Ok(response) => response,
        Err(error) => FetchResponse {
            error: Some(error),
            ..FetchResponse::default()
        },
    }
}

async fn fetch(
    context: &RequestContext,
    request: &mut FetchRequest,
) -> Result<FetchResponse, ErrorCode> {
    let broker = &context.broker;
    let fetch_context = broker.fetch_sessions.begin(
        context.version,
        &context.session.principal,
        request,
        broker.clock.monotonic(),
    )?;
    if !context.throttle.admit_fetch() {
        return Ok(FetchResponse {
            session_id: fetch_context.session_id(),
            ..FetchResponse::default()
        });
    }
    let (partitions, reservation) = if request.replica_id >= 0 {
        (reject_follower(context, &fetch_context.partitions), None)
    } else {
        read(context, request, &fetch_context.partitions).await
    };
    let (session_id, partitions) = broker.fetch_sessions.finish(
        context.version,
        fetch_context,
        partitions,
        broker.clock.monotonic(),
        rand::random,
    )?;
    let mut response = FetchResponse {
        session_id,
        partitions,
        reservation,
        ..FetchResponse::default()
    };
    if context.version >= CURRENT_LEADER_VERSION {
        add_current_leaders(context, &mut response);
    }
    Ok(response)
}

/// Rejects the fetch of a Kafka follower. The replicas of this cluster do not fetch: their leader
/// streams the WAL to them.
fn reject_follower(context: &RequestContext, partitions: &[FetchPartition]) -> FetchedPartitions {
    let error = match context
        .access()
        .authorize_cluster(AclOperation::ClusterAction)
    {
        Ok(()) => ErrorCode::NotLeaderOrFollower,
        Err(_) => ErrorCode::TopicAuthorizationFailed,
    };
    let rejected = |fetch: &FetchPartition| PartitionData::without_records(fetch.index, error);
    partitions
        .iter()
        .map(|fetch| (fetch.topic.clone(), rejected(fetch)))
        .collect()
}

/// Reads the partitions for a consumer. Returns their data and the reservation for the records.
async fn read(
    context: &RequestContext,
    request: &FetchRequest,
    partitions: &[FetchPartition],
) -> (FetchedPartitions, Option<ResponseReservation>) {
    let broker = &context.broker;
    let image = broker.metadata.image();
    let settings = broker.settings.broker(&image);
    let duration = |ms: i32| Duration::from_millis(ms.max(0) as u64);
    let max_bytes = request.max_bytes.clamp(0, settings.fetch_max_bytes) as usize;
    let (targets, unknown) = find_targets(context, partitions);
    let delayed_fetch = DelayedFetch {
        targets,
        params: FetchParams {
            max_wait: duration(request.max_wait_ms),
            download_wait: duration(settings.remote_fetch_max_wait_ms),
            min_bytes: request.min_bytes.max(0) as usize,
            max_bytes: context.throttle.limit_fetch(max_bytes),
            read_committed: request.read_committed,
            leader_only: context.version < FOLLOWER_FETCH_VERSION,
        },
        replica_selector: RackAwareReplicaSelector::new(
            &image,
            &settings,
            broker.node,
            &context.session.listener,
            &request.rack_id,
        ),
        memory: &broker.response_memory,
        reader: PartitionReader::new(broker),
    };
    let mut result = delayed_fetch.run().await;
    // The client decides how long it waits. Its right may have been revoked meanwhile.
    if context.access().has_authorizer()
        && !Arc::ptr_eq(image.acls(), broker.metadata.image().acls())
    {
        for (topic, data) in &mut result.partitions {
            if let Err(error) = context
                .access()
                .authorize_topic_ref(AclOperation::Read, topic)
            {
                *data = unreadable(data.index, error);
            }
        }
    }
    for (target, (_, data)) in delayed_fetch.targets.iter().zip(&result.partitions) {
        if let Ok(partition) = &target.replica {
            count_request(partition, data);
            if let Some(tracker) = &context.session.tracker {
                tracker.fetched(partition.topic(), data.size());
            }
        }
    }
    context.throttle.record_fetch(result.bytes);
    result.partitions.extend(unknown);
    let reservation = (result.bytes > 0).then_some(result.reservation);
    (result.partitions, reservation)
}

/// Counts the request in the metrics of the partition's topic. As in Kafka, errors that consumers
/// handle on their own are not failures.
fn count_request(partition: &Partition, data: &PartitionData) {
    let metrics = partition.log().topic_metrics();
    metrics.add(TopicCounter::FetchRequests, 1);
    let bytes = data.size();
    if bytes > 0 {
        partition.log().count_bytes_out(bytes as u64);
    }
    if !matches!(
        data.error,
        ErrorCode::None
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::OffsetOutOfRange
    ) {
        metrics.add(TopicCounter::FailedFetchRequests, 1);
    }
}

/// Finds the replicas to read. Unknown and forbidden partitions are returned separately, because
/// they do not end the wait for the others. As in Kafka, they come last in the response.
fn find_targets<'a>(
    context: &RequestContext,
    partitions: &'a [FetchPartition],
) -> (Vec<FetchTarget<'a>>, FetchedPartitions) {
    let mut targets = Vec::with_capacity(partitions.len());
    let mut unknown = Vec::new();
    let access = context.access();
    for fetch in partitions {
        let allowed = access.authorize_topic_ref(AclOperation::Read, &fetch.topic);
        match allowed.and_then(|()| find_replica(&context.broker, &fetch.topic, fetch.index)) {
            Err(
                error @ (ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::TopicAuthorizationFailed),
            ) => unknown.push((fetch.topic.clone(), unreadable(fetch.index, error))),
            replica => targets.push(FetchTarget { fetch, replica }),
        }
    }
    (targets, unknown)
}

/// As in Kafka, an unknown or forbidden partition has an empty list of aborted transactions.
fn unreadable(index: i32, error: ErrorCode) -> PartitionData {
    PartitionData {
        aborted: Some(Vec::new()),
        ..PartitionData::without_records(index, error)
    }
}

/// Names the current leader of each partition that the client should not have fetched from this
/// node.
fn add_current_leaders(context: &RequestContext, response: &mut FetchResponse) {
    let is_stale = |data: &PartitionData| {
        matches!(
            data.error,
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
        )
    };
    if !response.partitions.iter().any(|(_, data)| is_stale(data)) {
        return;
    }
    let image = context.broker.metadata.image();
    for (topic, data) in &mut response.partitions {
        if is_stale(data) {
            data.current_leader = Some(current_leader(
                &image,
                &context.session.listener,
                topic,
                data.index,
                &mut response.endpoints,
            ));
        }
    }
}

#[cfg(test)]
mod tests;
