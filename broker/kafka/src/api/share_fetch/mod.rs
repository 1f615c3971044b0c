//! ShareFetch: a member of a share group acknowledges records and acquires new ones.

mod delayed_share_fetch;

use std::sync::Arc;
use std::time::Duration;

use chronik_protocol::ErrorCode;
use chronik_protocol::share_fetch::{ShareFetchResponse, TopicIdPartition};
use kafka_wire::ShareFetchRequest;
use tokio::time::{Instant, sleep_until};

use self::delayed_share_fetch::{DelayedShareFetch, ShareFetchParams, ShareFetchTarget};
use crate::RequestContext;
use crate::common::errors::ApiError;
use crate::common::share_requests::{Acknowledgements, ShareMember, read_acknowledgements};
use crate::share_partition::{
    AcquireMode, AcquireRequest, FINAL_EPOCH, INITIAL_EPOCH, SessionPartition,
};

pub async fn handle(context: &RequestContext, request: ShareFetchRequest) -> ShareFetchResponse {
    let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms.max(0) as u64);
    match fetch(context, request, deadline).await {
        Ok(response) => response,
        Err(error) => {
            if error == ErrorCode::ShareSessionLimitReached {
                // The client retries at once.
                sleep_until(deadline).await;
            }
            ShareFetchResponse {
                error: Some(error),
                ..ShareFetchResponse::default()
            }
        }
    }
}

async fn fetch(
    context: &RequestContext,
    request: ShareFetchRequest,
    deadline: Instant,
) -> Result<ShareFetchResponse, ErrorCode> {
    let shares = &context.broker.shares;
    let member = ShareMember::new(
        context,
        request.group_id.as_deref(),
        request.member_id.as_deref(),
    )?;
    let params = params(context, &member, &request)?;
    let (added, acknowledgements) = read_topics(&request);
    if request.share_session_epoch == INITIAL_EPOCH && !acknowledgements.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let mut partitions = update_session(context, &member, &request, &added)?;
    let written = member.acknowledge(acknowledgements);
    if request.share_session_epoch == FINAL_EPOCH {
        shares.close_session(&member.key);
    }
    if request.share_session_epoch == FINAL_EPOCH || request.is_renew_ack {
        partitions.clear();
    }
    drop(request);

    let mut response = ShareFetchResponse {
        acquisition_lock_timeout_ms: member.lock_timeout_ms(),
        ..ShareFetchResponse::default()
    };
    // The locks of new records would run while this waits, so they are acquired afterwards.
    for (id, outcome) in written.await {
        let data = response.partitions.entry(id).or_default();
        if let Err(error) = outcome {
            data.current_leader = member.new_leader(id, &error, &mut response.endpoints);
            data.acknowledge_error = Some(error.code);
            data.acknowledge_error_message = error.message;
        }
    }
    if params.max_bytes == 0 || params.acquire.max_records <= 0 {
        for &SessionPartition { id, .. } in &partitions {
            if let Err(error) = member.replica(id) {
                add_error(&member, id, error, &mut response);
            }
        }
    } else if context.throttle.admit_fetch() {
        acquire(
            context,
            &member,
            params,
            &partitions,
            deadline,
            &mut response,
        )
        .await;
        context.throttle.record_fetch(response.record_bytes());
        let answered = response
            .partitions
            .iter()
            .map(|(id, data)| (*id, data.error.is_some()));
        shares.sessions().answered(&member.key, answered);
    }
    Ok(response)
}

fn params(
    context: &RequestContext,
    member: &ShareMember<'_>,
    request: &ShareFetchRequest,
) -> Result<ShareFetchParams, ErrorCode> {
    // A renewal must not wait, and the member has no time for more records.
    let amounts = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    if request.is_renew_ack && amounts != [0; 4] {
        return Err(ErrorCode::InvalidRequest);
    }
    let settings = member
        .broker
        .settings
        .broker(&member.broker.metadata.image());
    let max_bytes = request.max_bytes.clamp(0, settings.fetch_max_bytes);
    let max_bytes = context.throttle.limit_fetch(max_bytes as usize);
    Ok(ShareFetchParams {
        download_wait: Duration::from_millis(settings.remote_fetch_max_wait_ms.max(0) as u64),
        min_bytes: max_bytes.min(request.min_bytes.max(0) as usize),
        max_bytes,
        read_committed: member.options.read_committed,
        acquire: AcquireRequest {
            member: Arc::clone(&member.key.member),
            mode: match request.share_acquire_mode {
                0 => AcquireMode::BatchOptimized,
                1 => AcquireMode::RecordLimit,
                _ => return Err(ErrorCode::InvalidRequest),
            },
            max_records: request.max_records.into(),
            batch_size: request.batch_size.into(),
        },
    })
}

/// The partitions that a request names, and their acknowledgements.
fn read_topics(request: &ShareFetchRequest) -> (Vec<TopicIdPartition>, Acknowledgements) {
    let (mut named, mut acknowledgements) = (Vec::new(), Acknowledgements::new());
    for topic in &request.topics {
        for partition in &topic.partitions {
            let id = TopicIdPartition {
                topic: topic.topic_id.to_bytes(),
                index: partition.partition_index,
            };
            named.push(id);
            if !partition.acknowledgement_batches.is_empty() {
                let batches = (partition.acknowledgement_batches.iter())
                    .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
                acknowledgements.insert(id, read_acknowledgements(batches, request.is_renew_ack));
            }
        }
    }
    (named, acknowledgements)
}

/// Opens or continues the member's session, and returns its partitions.
fn update_session(
    context: &RequestContext,
    member: &ShareMember<'_>,
    request: &ShareFetchRequest,
    added: &[TopicIdPartition],
) -> Result<Vec<SessionPartition>, ErrorCode> {
    let forgotten = request.forgotten_topics_data.iter().flat_map(|forgotten| {
        let topic = forgotten.topic_id.to_bytes();
        forgotten
            .partitions
            .iter()
            .map(move |&index| TopicIdPartition { topic, index })
    });
    let forgotten: Vec<_> = forgotten.collect();
    let mut sessions = context.broker.shares.sessions();
    match request.share_session_epoch {
        INITIAL_EPOCH => sessions.open(&member.key, context.session.peer)?,
        epoch => sessions.advance(&member.key, epoch)?,
    }
    sessions.update(&member.key, added, &forgotten)
}

/// Acquires records. Adds the partitions with something to report to the response.
async fn acquire(
    context: &RequestContext,
    member: &ShareMember<'_>,
    params: ShareFetchParams,
    partitions: &[SessionPartition],
    mut deadline: Instant,
    response: &mut ShareFetchResponse,
) {
    let mut targets = Vec::with_capacity(partitions.len());
    for &SessionPartition { id, is_new } in partitions {
        match member.partition(id) {
            Ok(partition) => {
                if is_new {
                    partition.revalidate();
                    response.partitions.entry(id).or_default();
                }
                targets.push(ShareFetchTarget::new(id, partition));
            }
            Err(error) => {
                // The client learns of a new error at once. A lasting one must not make it spin.
                if !is_new {
                    deadline = Instant::now();
                }
                add_error(member, id, error, response);
            }
        }
    }
    let fetch = DelayedShareFetch::new(member.broker, params);
    response.reservation = fetch.run(&mut targets, deadline).await;
    for target in targets {
        if let Some(tracker) = &context.session.tracker {
            tracker.fetched(
                target.topic(),
                target.records.iter().map(bytes::Bytes::len).sum(),
            );
        }
        if target.acquisition.count > 0 {
            // The right may have been revoked during the wait. The locks of the records then expire.
            if let Err(error) = member.authorize_again(target.id) {
                add_error(member, target.id, error, response);
                continue;
            }
            let data = response.partitions.entry(target.id).or_default();
            data.records = target.records;
            data.acquired = target.acquisition.ranges;
        } else if let Some(error) = target.error {
            add_error(member, target.id, error, response);
        }
    }
}

fn add_error(
    member: &ShareMember<'_>,
    id: TopicIdPartition,
    error: ApiError,
    response: &mut ShareFetchResponse,
) {
    let data = response.partitions.entry(id).or_default();
    data.current_leader = member.new_leader(id, &error, &mut response.endpoints);
    data.error = Some(error.code);
    data.error_message = error.message;
}
