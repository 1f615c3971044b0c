//! Fetch: reads records for consumers, and delays the response until there are enough.
//!
//! Consumers can fetch from followers too. The leader may direct a consumer to a closer one
//! (KIP-392). Any replica reads the older records of a tiered topic from the object store.

mod delayed_fetch;
mod preferred_replica;
mod targets;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::AclOperation;
use chronik_core::log::TopicCounter;
use chronik_core::stream::Partition;
use chronik_protocol::ErrorCode;
use chronik_protocol::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchedPartitions, PartitionData,
};
use chronik_protocol::fields::TopicRef;
use chronik_protocol::response_memory::ResponseReservation;
use tokio::time::Instant;

use self::delayed_fetch::{DelayedFetch, FetchParams, check_epoch};
use self::preferred_replica::RackAwareReplicaSelector;
use self::targets::{FetchTargets, unreadable};
use crate::RequestContext;
use crate::common::missed_records::{note_in_range, note_out_of_range};
use crate::common::partition_reads::PartitionReader;
use crate::common::replica_lookup::current_leader;
use crate::session::{FetchConditions, IdlePartitions, MAX_IDLE_AGE, OrderedFetch};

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
    let mut fetch_context = broker.fetch_sessions.begin(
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
    let mut list_idle = None;
    let (partitions, reservation) = if request.replica_id >= 0 {
        let idle = fetch_context.idle.take_all().into_iter().map(|it| it.fetch);
        fetch_context.partitions.extend(idle);
        (reject_follower(context, &fetch_context.partitions), None)
    } else if let Some(busy) = fetch_context.take_incremental() {
        read(context, request, busy, &mut fetch_context.idle, None).await
    } else {
        let idle = list_idle.insert(std::mem::take(&mut *context.session.idle_partitions.lock()));
        let list = &fetch_context.partitions;
        read(context, request, idle.select(list), idle, Some(list)).await
    };
    let (session_id, partitions) = broker.fetch_sessions.finish(
        context.version,
        fetch_context,
        partitions,
        broker.clock.monotonic(),
        rand::random,
    )?;
    // Without a session, the next request lists all partitions again. That includes a client that
    // asked for one while the session cache was full.
    if let Some(idle) = list_idle.filter(|_| session_id == 0) {
        *context.session.idle_partitions.lock() = idle;
    }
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

/// Reads the `busy` partitions for a consumer, and those that are no longer `idle`. Returns their
/// data and the reservation for the records. With the complete `list` of the request, the data of the
/// idle partitions is returned too.
async fn read(
    context: &RequestContext,
    request: &FetchRequest,
    mut busy: Vec<OrderedFetch>,
    idle: &mut IdlePartitions,
    list: Option<&[FetchPartition]>,
) -> (FetchedPartitions, Option<ResponseReservation>) {
    let broker = &context.broker;
    let image = broker.metadata.image();
    let settings = broker.settings.broker(&image);
    let duration = |ms: i32| Duration::from_millis(ms.max(0) as u64);
    let max_bytes = request.max_bytes.clamp(0, settings.fetch_max_bytes) as usize;
    let leader_only = context.version < FOLLOWER_FETCH_VERSION;
    let started = Instant::now();
    busy.extend(idle.take_unless(FetchConditions {
        image_index: image.index(),
        leader_only,
    }));
    busy.extend(idle.take_changed(started));
    let mut delayed_fetch = DelayedFetch {
        targets: FetchTargets::new(context, busy),
        idle,
        params: FetchParams {
            max_wait: duration(request.max_wait_ms),
            download_wait: duration(settings.remote_fetch_max_wait_ms),
            min_bytes: request.min_bytes.max(0) as usize,
            max_bytes: context.throttle.limit_fetch(max_bytes),
            read_committed: request.read_committed,
            leader_only,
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
    let mut result = delayed_fetch.run(started).await;
    let DelayedFetch {
        targets,
        idle,
        params,
        ..
    } = delayed_fetch;
    // The client decides how long it waits. Its right may have been revoked meanwhile.
    let has_new_acls = context.access().has_authorizer()
        && !Arc::ptr_eq(image.acls(), broker.metadata.image().acls());
    let is_allowed = |topic: &TopicRef| {
        if has_new_acls {
            context
                .access()
                .authorize_topic_ref(AclOperation::Read, topic)
        } else {
            Ok(())
        }
    };
    for (topic, data) in &mut result.partitions {
        if let Err(error) = is_allowed(topic) {
            *data = unreadable(data.index, error);
        }
    }
    count_requests(context, &targets, &result.partitions);
    idle.count_request();
    // After an empty or a slow response, the entries would probably expire before they are used.
    let now = Instant::now();
    if result.bytes > 0 && now < started + MAX_IDLE_AGE {
        add_idle_partitions(idle, &targets, &result.partitions, &params, now);
    }
    let idle_data = |fetch: &FetchPartition| match is_allowed(&fetch.topic) {
        Ok(()) => idle.data(fetch, params.read_committed),
        Err(error) => idle
            .contains(&fetch.topic, fetch.index)
            .then(|| unreadable(fetch.index, error)),
    };
    let partitions = targets.into_response(result.partitions, list, idle_data);
    context.throttle.record_fetch(result.bytes);
    let reservation = (result.bytes > 0).then_some(result.reservation);
    (partitions, reservation)
}

/// Adds the targets for which the consumer has read all records to the `idle` partitions.
fn add_idle_partitions(
    idle: &mut IdlePartitions,
    targets: &FetchTargets<'_>,
    read: &FetchedPartitions,
    params: &FetchParams,
    now: Instant,
) {
    for (target, (_, data)) in targets.found.iter().zip(read) {
        let (Ok(partition), fetch) = (&target.replica, &target.requested.fetch) else {
            continue;
        };
        // The leader may have changed since the read.
        if idle.add_if_idle(&target.requested, partition, data, now)
            && check_epoch(partition, fetch, params).is_err()
        {
            idle.remove(&fetch.topic, fetch.index);
        }
    }
}

/// Counts what was read of each target, for its topic and for the client, and notes lost positions.
fn count_requests(context: &RequestContext, targets: &FetchTargets<'_>, read: &FetchedPartitions) {
    for (target, (_, data)) in targets.found.iter().zip(read) {
        if let Ok(partition) = &target.replica {
            count_request(partition, data);
            match data.error {
                ErrorCode::None => note_in_range(&context.session, partition),
                ErrorCode::OffsetOutOfRange => {
                    note_out_of_range(context, partition, target.requested.fetch.fetch_offset);
                }
                _ => {}
            }
            if let Some(tracker) = &context.session.tracker {
                tracker.fetched(partition.topic(), data.size());
            }
        }
    }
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
