//! The consumer of a share group (KIP-932). `membership` learns its partitions, and `session` builds
//! the requests to their leaders.
//!
//! It fetches from one leader at a time, and never more records than its caller asks for. Each
//! delivery counts towards a record's limit, so records that were fetched and released again would
//! in the end be archived without anybody having seen them.

mod membership;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_wire::share_fetch_response::PartitionData;
use kafka_wire::{ShareAcknowledgeRequest, ShareFetchResponse};
use kafka_wire_core::{StrBytes, Uuid};
use membership::{Assignment, ShareMember};
use session::{Acquisition, PartitionId, ShareSession};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::consumer::PartitionRecords;
use super::error::check;
use super::offsets::TopicPartition;
use super::records::decode_batches;
use super::retry::{RETRY_PAUSE, RETRY_TIMEOUT, retry};
use super::{ClientError, NetworkClient};

/// How long all leaders together may wait for new records, in ms.
const MAX_WAIT_MS: usize = 500;
/// The approximate size of a response, in bytes.
const MAX_BYTES: i32 = 4 << 20;
/// The most records that are acquired at once. It is the default of Kafka's `max.poll.records`.
const MAX_RECORDS: u64 = 500;
/// The `share.acquire.mode` in which a leader delivers no more than the maximum (KIP-1206).
const RECORD_LIMIT: i8 = 1;

type Pending<T> = BoxFuture<'static, Result<T, ClientError>>;

/// Reads topics as a member of a share group. `poll` and `acknowledge` can be cancelled and called
/// again.
pub struct ShareConsumer {
    member: Arc<ShareMember>,
    /// The one task that sends heartbeats.
    heartbeats: JoinSet<Result<Infallible, ClientError>>,
    assignment: watch::Receiver<Assignment>,
    /// The assigned partitions of each leader; `None` if they must be looked up.
    leaders: Option<BTreeMap<i32, BTreeSet<PartitionId>>>,
    topic_names: BTreeMap<Uuid, String>,
    sessions: BTreeMap<i32, ShareSession>,
    /// The leader of the last fetch.
    leader: i32,
    /// How many fetches in a row have returned nothing.
    empty_fetches: usize,
    /// Whether to pause before the next fetch, because of a retriable error.
    backoff: bool,
    fetch: Option<Pending<ShareFetchResponse>>,
    /// The records of the last fetch, until they are acknowledged.
    acquired: Vec<(TopicPartition, Acquisition)>,
    acknowledgement: Option<Pending<()>>,
}

impl ShareConsumer {
    /// Creates a consumer, which begins to join the group.
    pub fn new(client: Arc<NetworkClient>, group: &str, topics: Vec<String>) -> Self {
        let member = Arc::new(ShareMember {
            client,
            group: group.to_owned(),
            id: StrBytes::from(URL_SAFE_NO_PAD.encode(rand::random::<[u8; 16]>())),
            topics,
        });
        let (assigned, assignment) = watch::channel(Assignment::new());
        let (mut heartbeats, joining) = (JoinSet::new(), Arc::clone(&member));
        heartbeats.spawn(async move { joining.run(assigned).await });
        Self {
            member,
            heartbeats,
            assignment,
            leaders: None,
            topic_names: BTreeMap::new(),
            sessions: BTreeMap::new(),
            leader: -1,
            empty_fetches: 0,
            backoff: false,
            fetch: None,
            acquired: Vec::new(),
            acknowledgement: None,
        }
    }

    /// Waits until the member has partitions, or has failed, but not longer than requests are
    /// retried. `poll` reports the failure.
    pub async fn wait_for_partitions(&mut self) {
        let assigned = self
            .assignment
            .wait_for(|partitions| !partitions.is_empty());
        drop(tokio::time::timeout(RETRY_TIMEOUT, assigned).await);
        self.leaders = None;
    }

    /// Acquires at most `max_records` records, and possibly none. Those of the last call must be
    /// acknowledged first. Waits until an outage is over.
    pub async fn poll(&mut self, max_records: u64) -> Result<Vec<PartitionRecords>, ClientError> {
        assert!(
            self.acquired.is_empty() && self.acknowledgement.is_none(),
            "records are acknowledged before the next poll"
        );
        match self.heartbeats.try_join_next() {
            Some(Ok(Err(why))) => return Err(why),
            Some(Err(ended)) => std::panic::resume_unwind(ended.into_panic()),
            _ => {}
        }
        if self.backoff {
            tokio::time::sleep(RETRY_PAUSE).await;
            self.backoff = false;
        }
        match self.fetch(max_records).await {
            // The leaders are looked up with retries, so the topic was deleted.
            Err(why) if why.is(ErrorCode::UnknownTopicOrPartition) => Err(why),
            Err(why) if why.is_retriable() || is_session_lost(&why) => {
                self.sessions.remove(&self.leader);
                self.retry_later(&why);
                Ok(Vec::new())
            }
            fetched => fetched,
        }
    }

    fn retry_later(&mut self, why: &ClientError) {
        self.member.client.record_retry(why);
        (self.leaders, self.backoff) = (None, true);
    }

    async fn fetch(&mut self, max_records: u64) -> Result<Vec<PartitionRecords>, ClientError> {
        if self.fetch.is_none() {
            // An error means that the heartbeats have ended, which the next poll reports.
            if self.assignment.has_changed().unwrap_or(false) {
                self.leaders = None;
            }
            let leaders = match self.leaders.take() {
                Some(leaders) => leaders,
                None => self.find_leaders().await?,
            };
            self.fetch = self.next_fetch(&leaders, max_records);
            let found: usize = leaders.values().map(BTreeSet::len).sum();
            // Partitions without a leader are looked up again.
            self.leaders = (found == self.assignment.borrow().len()).then_some(leaders);
        }
        let Some(fetch) = &mut self.fetch else {
            self.backoff = true;
            return Ok(Vec::new());
        };
        let response = fetch.await;
        self.fetch = None;
        self.handle_response(response?)
    }

    async fn find_leaders(&mut self) -> Result<BTreeMap<i32, BTreeSet<PartitionId>>, ClientError> {
        let assigned: BTreeSet<_> = self
            .assignment
            .borrow_and_update()
            .iter()
            .copied()
            .collect();
        let client = &self.member.client;
        let mut leaders: BTreeMap<i32, BTreeSet<PartitionId>> = BTreeMap::new();
        for name in &self.member.topics {
            let topic = retry(client, || client.topic(name)).await?;
            self.topic_names.insert(topic.id, name.clone());
            for partition in &topic.partitions {
                let id = (topic.id, partition.index);
                match partition.leader {
                    _ if !assigned.contains(&id) => {}
                    Some(leader) => {
                        leaders.entry(leader).or_default().insert(id);
                    }
                    None => client.record_retry(&ClientError::NoLeader {
                        topic: name.clone(),
                        partition: partition.index,
                    }),
                }
            }
        }
        Ok(leaders)
    }

    /// The fetch from the next leader in turn, if there is any.
    fn next_fetch(
        &mut self,
        leaders: &BTreeMap<i32, BTreeSet<PartitionId>>,
        max_records: u64,
    ) -> Option<Pending<ShareFetchResponse>> {
        let next = leaders.iter().find(|(leader, _)| **leader > self.leader);
        let (&leader, partitions) = next.or_else(|| leaders.first_key_value())?;
        self.leader = leader;
        let mut request = (self.sessions.entry(leader).or_default()).fetch(partitions.clone());
        request.group_id = Some(StrBytes::from(self.member.group.as_str()));
        request.member_id = Some(self.member.id.clone());
        // An idle leader must not delay the records of a busy one.
        if self.empty_fetches >= leaders.len() {
            request.max_wait_ms = MAX_WAIT_MS.div_ceil(leaders.len()) as i32;
        }
        (request.min_bytes, request.max_bytes) = (1, MAX_BYTES);
        request.max_records = max_records.min(MAX_RECORDS) as i32;
        request.batch_size = request.max_records;
        request.share_acquire_mode = RECORD_LIMIT;
        let client = Arc::clone(&self.member.client);
        let fetch = async move { client.leader(leader).await?.send(&request).await };
        Some(fetch.boxed())
    }

    fn handle_response(
        &mut self,
        response: ShareFetchResponse,
    ) -> Result<Vec<PartitionRecords>, ClientError> {
        let attempt = || format!("fetch for share group {}", self.member.group);
        check(
            attempt,
            response.error_code,
            response.error_message.as_deref(),
        )
        .map_err(|why| self.member.needs_read(why))?;
        let mut fetched = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                fetched.extend(self.handle_partition(topic.topic_id, data)?);
            }
        }
        self.empty_fetches = if fetched.is_empty() {
            self.empty_fetches.saturating_add(1)
        } else {
            0
        };
        Ok(fetched)
    }

    fn handle_partition(
        &mut self,
        topic_id: Uuid,
        data: PartitionData,
    ) -> Result<Option<PartitionRecords>, ClientError> {
        let Some(topic) = self.topic_names.get(&topic_id).cloned() else {
            return Ok(None);
        };
        let index = data.partition_index;
        let attempt = || format!("fetch {topic}-{index}");
        match check(attempt, data.error_code, data.error_message.as_deref()) {
            Ok(()) => {}
            Err(why) if why.is_retriable() || is_stale(&why) => {
                self.retry_later(&why);
                return Ok(None);
            }
            Err(why) => return Err(why.needs(AclOperation::Read, ResourceType::Topic, &topic)),
        }
        let ranges = data.acquired_records.iter();
        let ranges: Vec<_> = ranges.map(|it| it.first_offset..=it.last_offset).collect();
        let (Some(first), Some(last)) = (ranges.first(), ranges.last()) else {
            return Ok(None);
        };
        let next_offset = last.end().saturating_add(1);
        // The leader leaves out aborted records. Its batches also have those of other members.
        let mut decoded = decode_batches(*first.start(), data.records, BTreeSet::new());
        if let Some((offset, why)) = decoded.error {
            return Err(ClientError::Records {
                topic,
                partition: index,
                offset,
                why: why.to_string(),
            });
        }
        decoded.records.retain(|record| {
            let at = ranges.partition_point(|range| *range.end() < record.offset);
            ranges.get(at).is_some_and(|it| it.contains(&record.offset))
        });
        let (partition, id) = ((topic, index), (topic_id, index));
        self.acquired
            .push((partition.clone(), Acquisition { id, ranges }));
        Ok(Some(PartitionRecords {
            partition,
            records: decoded.records,
            // Offsets that were acquired and not sent must be released.
            next_offset: next_offset.min(decoded.next_offset),
        }))
    }

    /// Accepts the records of the last poll that are before these positions, and releases the
    /// others. After an error, the group may deliver them again; the consumer can go on.
    pub async fn acknowledge(
        &mut self,
        positions: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), ClientError> {
        if !self.acquired.is_empty() {
            let acquired = self.acquired.drain(..).map(|(partition, acquisition)| {
                (acquisition, positions.get(&partition).copied().unwrap_or(0))
            });
            let request = (self.sessions.entry(self.leader).or_default()).acknowledge(acquired);
            let sent = send_acknowledgement(Arc::clone(&self.member), self.leader, request);
            self.acknowledgement = Some(sent.boxed());
        }
        let Some(acknowledgement) = &mut self.acknowledgement else {
            return Ok(());
        };
        let outcome = acknowledgement.await;
        self.acknowledgement = None;
        if outcome.is_err() {
            self.sessions.remove(&self.leader);
        }
        outcome
    }

    /// Ends the sessions and leaves the group. Records that are not acknowledged are released.
    pub async fn close(mut self) -> Result<(), ClientError> {
        self.heartbeats.shutdown().await;
        if self.fetch.is_some() {
            // That session ends with its connection, which also releases what the fetch acquires.
            self.sessions.remove(&self.leader);
        }
        let closes = self.sessions.keys().map(|leader| {
            send_acknowledgement(Arc::clone(&self.member), *leader, ShareSession::close())
        });
        let (closed, left) = tokio::join!(futures::future::join_all(closes), self.member.leave());
        // A session whose leader is gone has ended, too.
        let mut errors = closed.into_iter().filter_map(Result::err);
        let error = errors.find(|why| !why.is_retriable() && !is_session_lost(why));
        error.map_or(left, Err)
    }
}

/// Uses the connection for small requests, which a quota for fetches does not delay.
async fn send_acknowledgement(
    member: Arc<ShareMember>,
    leader: i32,
    mut request: ShareAcknowledgeRequest,
) -> Result<(), ClientError> {
    request.group_id = Some(StrBytes::from(member.group.as_str()));
    request.member_id = Some(member.id.clone());
    let response = member.client.broker(leader).await?.send(&request).await?;
    let attempt = || format!("acknowledge records in share group {}", member.group);
    check(
        attempt,
        response.error_code,
        response.error_message.as_deref(),
    )?;
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    partitions.try_for_each(|it| check(attempt, it.error_code, it.error_message.as_deref()))
}

fn is_session_lost(why: &ClientError) -> bool {
    why.is(ErrorCode::ShareSessionNotFound)
        || why.is(ErrorCode::InvalidShareSessionEpoch)
        || why.is(ErrorCode::ShareSessionLimitReached)
}

/// Whether the leader has yet to learn of the topic, or of the partition's state in the group.
fn is_stale(why: &ClientError) -> bool {
    why.is(ErrorCode::UnknownTopicId) || why.is(ErrorCode::FencedStateEpoch)
}
