//! The consumer. It keeps the position of each partition, and one Fetch request in flight to each
//! leader.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::fetch_response::PartitionData;
use kafka_wire::{FetchRequest, FetchResponse};
use kafka_wire_core::StrBytes;
use tokio::time::Instant;

use super::error::check;
use super::offsets::{IsolationLevel, OffsetSpec, TopicPartition, list_visible_offsets};
use super::records::{ConsumerRecord, decode_batches};
use super::retry::{REPORT_THRESHOLD, RETRY_PAUSE, RETRY_TIMEOUT, retry};
use super::{ClientError, NetworkClient};

#[cfg(test)]
mod tests;

/// The newest Fetch version with topic names. Newer versions have topic ids.
const NEWEST_VERSION_WITH_NAMES: i16 = 12;
/// How long a broker may wait for new records, in ms.
const MAX_WAIT_MS: i32 = 500;
/// If no response arrives for this time, the consumer checks whether the leaders have changed.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long a storage error is retried. Meanwhile a broker repairs a damaged replica, or another one takes
/// over. One that lasts needs an operator, as when the broker has given up on the object store.
const STORAGE_ERROR_TIMEOUT: Duration = Duration::from_secs(10);
/// The approximate size of a response, in bytes. Even on a slow link it has to arrive before the
/// request's timeout.
const MAX_BYTES: i32 = 4 << 20;
/// The approximate size of one partition in a response, in bytes.
const PARTITION_MAX_BYTES: i32 = 1 << 20;

/// Fetched records of one partition.
#[derive(Debug)]
pub struct PartitionRecords {
    pub partition: TopicPartition,
    /// Empty if the fetched batches have only transaction markers, or if the position was deleted.
    pub records: Vec<ConsumerRecord>,
    /// The offset at which the next fetch starts.
    pub next_offset: i64,
}

/// Why a consumer returns other records of a partition than its user may expect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// The partition no longer has the consumer's position, so it continues at another offset.
    Reset { from: i64, to: i64 },
    /// With `ReadCommitted`: the consumer has waited for some time at an open transaction.
    OpenTransaction { offset: i64 },
    /// With `ReadUncommitted`: the consumer has passed the end of an aborted transaction.
    AbortedTransaction,
}

/// The leader that was asked, and its response.
type FetchResult = (i32, Result<FetchResponse, ClientError>);

/// Reads partitions from given offsets.
pub struct Consumer {
    client: Arc<NetworkClient>,
    /// The next offset of each assigned partition.
    positions: BTreeMap<TopicPartition, i64>,
    /// If set, partitions are read only up to these offsets, and the others not at all.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// The last notice of each partition that was not taken yet.
    notices: BTreeMap<TopicPartition, Notice>,
    /// Partitions that wait at an open transaction: at which offset, and since when, unless that
    /// was noticed already.
    blocked: HashMap<TopicPartition, (i64, Option<Instant>)>,
    /// Since when fetches of a partition fail with a storage error.
    unreadable_since: HashMap<TopicPartition, Instant>,
    /// Where a partition is read from after its position was deleted.
    offset_reset: OffsetSpec,
    isolation: IsolationLevel,
    leaders: HashMap<TopicPartition, i32>,
    in_flight: FuturesUnordered<BoxFuture<'static, FetchResult>>,
    /// The leaders that have a request in flight.
    pending_leaders: Vec<i32>,
    /// The number of requests that each leader was sent.
    request_counts: HashMap<i32, usize>,
    /// Partitions whose position was deleted. They are reset before the next fetch.
    out_of_range: Vec<TopicPartition>,
    /// Whether to pause before the next fetch, because of a retriable error.
    backoff: bool,
    next_leader_check: Instant,
    /// Since when a partition has had no leader.
    leaderless_since: Option<Instant>,
    /// Whether an outage that lasts is an error.
    fail_if_unavailable: bool,
    /// An error that is returned after the records that precede it.
    pending_error: Option<ClientError>,
}

impl Consumer {
    /// Creates a consumer without partitions. `offset_reset` says where a partition is read from
    /// after its position was deleted.
    pub fn new(client: Arc<NetworkClient>, offset_reset: OffsetSpec) -> Self {
        Self {
            client,
            positions: BTreeMap::new(),
            ends: None,
            notices: BTreeMap::new(),
            blocked: HashMap::new(),
            unreadable_since: HashMap::new(),
            offset_reset,
            isolation: IsolationLevel::ReadUncommitted,
            leaders: HashMap::new(),
            in_flight: FuturesUnordered::new(),
            pending_leaders: Vec::new(),
            request_counts: HashMap::new(),
            out_of_range: Vec::new(),
            backoff: false,
            next_leader_check: Instant::now() + LEADER_CHECK_INTERVAL,
            leaderless_since: None,
            fail_if_unavailable: false,
            pending_error: None,
        }
    }

    /// Makes `poll` fail if no broker answers for a while, or if a partition stays without a
    /// leader. By default it waits until the outage is over.
    pub fn fail_if_unavailable(&mut self) {
        self.fail_if_unavailable = true;
    }

    /// By default the records of open and aborted transactions are read too.
    pub fn set_isolation(&mut self, isolation: IsolationLevel) {
        self.isolation = isolation;
    }

    /// Replaces the assigned partitions and their positions.
    pub fn assign(&mut self, positions: BTreeMap<TopicPartition, i64>) {
        self.positions = positions;
        self.out_of_range.clear();
        self.pending_error = None;
        self.unreadable_since.clear();
        self.forget_leaders();
    }

    /// Returns only records before these offsets from now on, and none of other partitions.
    pub fn stop_at(&mut self, ends: BTreeMap<TopicPartition, i64>) {
        self.ends = Some(ends);
    }

    /// Whether all partitions have reached the offsets of `stop_at`.
    pub fn is_at_end(&self) -> bool {
        self.ends.is_some() && self.unfinished().next().is_none()
    }

    fn end_of(&self, partition: &TopicPartition) -> i64 {
        let ends = self.ends.as_ref();
        ends.map_or(i64::MAX, |ends| ends.get(partition).copied().unwrap_or(0))
    }

    /// The partitions that are not at their end, with their positions.
    fn unfinished(&self) -> impl Iterator<Item = (&TopicPartition, &i64)> {
        let positions = self.positions.iter();
        positions.filter(|(partition, position)| **position < self.end_of(partition))
    }

    /// Takes the notices since the last call. A partition has only its last one.
    pub fn take_notices(&mut self) -> BTreeMap<TopicPartition, Notice> {
        std::mem::take(&mut self.notices)
    }

    /// The assigned partitions, with the next offset of each.
    pub fn positions(&self) -> &BTreeMap<TopicPartition, i64> {
        &self.positions
    }

    /// Drops the requests in flight and the known leaders.
    fn forget_leaders(&mut self) {
        self.leaders.clear();
        self.in_flight.clear();
        self.pending_leaders.clear();
    }

    /// Waits for the next response and returns its records, of which there may be none. The future
    /// can be dropped without losing records, because nothing is awaited after a response arrives.
    pub async fn poll(&mut self) -> Result<Vec<PartitionRecords>, ClientError> {
        if let Some(why) = self.pending_error.take() {
            return Err(why);
        }
        if self.backoff {
            tokio::time::sleep(RETRY_PAUSE).await;
            self.backoff = false;
        }
        if !self.out_of_range.is_empty() {
            let reset = self.reset_positions().await;
            return reset.or_else(|why| self.handle_outage(why));
        }
        if let Err(why) = self.find_leaders().await {
            return self.handle_outage(why);
        }
        self.send_fetches();
        let Ok(received) =
            tokio::time::timeout_at(self.next_leader_check, self.in_flight.next()).await
        else {
            self.next_leader_check = Instant::now() + LEADER_CHECK_INTERVAL;
            let checked = self.check_leaders().await;
            return checked.map_or_else(|why| self.handle_outage(why), |()| Ok(Vec::new()));
        };
        self.next_leader_check = Instant::now() + LEADER_CHECK_INTERVAL;
        let Some((leader, response)) = received else {
            self.backoff = true;
            return Ok(Vec::new());
        };
        self.pending_leaders.retain(|pending| *pending != leader);
        match response {
            Ok(response) => self.handle_response(response),
            Err(why) if why.is_retriable() => {
                self.client.record_retry(&why);
                self.forget_leaders();
                self.backoff = true;
                Ok(Vec::new())
            }
            Err(why) => Err(why),
        }
    }

    /// Handles the last error of a request whose retries have all failed. Unless the caller wants
    /// the error, the next `poll` tries again. A deleted topic is always an error.
    fn handle_outage(&mut self, why: ClientError) -> Result<Vec<PartitionRecords>, ClientError> {
        let is_outage = why.is_retriable() && !why.is(ErrorCode::UnknownTopicOrPartition);
        if self.fail_if_unavailable || !is_outage {
            return Err(why);
        }
        self.backoff = true;
        Ok(Vec::new())
    }

    /// Gives partitions whose position was deleted a new one. Returns the new positions without
    /// records, so that a group commits them even if the command ends before the next response. With
    /// the old ones the next consumer would be reset again, possibly to the end, and would skip the
    /// records produced in between.
    async fn reset_positions(&mut self) -> Result<Vec<PartitionRecords>, ClientError> {
        let offsets = list_visible_offsets(
            &self.client,
            &self.out_of_range,
            self.offset_reset,
            self.isolation,
        )
        .await?;
        // The list is emptied only now, so that it stays complete if this future is dropped.
        self.out_of_range.clear();
        let reset = offsets.into_iter().map(|(partition, next_offset)| {
            if let Some(from) = self.positions.insert(partition.clone(), next_offset) {
                let notice = Notice::Reset {
                    from,
                    to: next_offset,
                };
                self.notices.insert(partition.clone(), notice);
            }
            PartitionRecords {
                partition,
                records: Vec::new(),
                next_offset,
            }
        });
        Ok(reset.collect())
    }

    async fn find_leaders(&mut self) -> Result<(), ClientError> {
        if self
            .unfinished()
            .all(|(partition, _)| self.leaders.contains_key(partition))
        {
            return Ok(());
        }
        let mut topics: Vec<String> = self
            .positions
            .keys()
            .map(|(topic, _)| topic.clone())
            .collect();
        topics.dedup();
        for topic in topics {
            self.leaders
                .extend(fetch_leaders(&self.client, &topic).await?);
        }
        self.handle_leaderless()
    }

    /// Reports a partition without a leader to the user. If that lasts and `fail_if_unavailable` is
    /// set, this is an error.
    fn handle_leaderless(&mut self) -> Result<(), ClientError> {
        let leaderless = self
            .unfinished()
            .map(|(partition, _)| partition)
            .find(|partition| !self.leaders.contains_key(*partition));
        let Some((topic, partition)) = leaderless else {
            self.leaderless_since = None;
            return Ok(());
        };
        let why = ClientError::NoLeader {
            topic: topic.clone(),
            partition: *partition,
        };
        let since = *self.leaderless_since.get_or_insert_with(Instant::now);
        if self.fail_if_unavailable && since.elapsed() > RETRY_TIMEOUT {
            return Err(why);
        }
        self.client.record_retry(&why);
        Ok(())
    }

    /// Drops all requests in flight if a leader has changed, because the old leader may hang.
    async fn check_leaders(&mut self) -> Result<(), ClientError> {
        let topics: BTreeSet<String> = self
            .leaders
            .keys()
            .map(|(topic, _)| topic.clone())
            .collect();
        for topic in topics {
            let current = fetch_leaders(&self.client, &topic).await?;
            if current.iter().any(|(partition, leader)| {
                self.leaders
                    .get(partition)
                    .is_some_and(|known| known != leader)
            }) {
                self.forget_leaders();
                return Ok(());
            }
        }
        Ok(())
    }

    /// Sends a Fetch request to each leader that has none in flight.
    fn send_fetches(&mut self) {
        for (leader, request) in self.next_requests() {
            let client = self.client.clone();
            let fetch = async move {
                let response = match client.leader(leader).await {
                    Ok(connection) => {
                        connection
                            .send_up_to(NEWEST_VERSION_WITH_NAMES, &request)
                            .await
                    }
                    Err(why) => Err(why),
                };
                (leader, response)
            };
            self.pending_leaders.push(leader);
            self.in_flight.push(fetch.boxed());
        }
    }

    /// The next request to each leader that has none in flight. A leader reads the partitions in the
    /// order of the request until the response is full. So each request begins with another one.
    /// Otherwise busy partitions could keep the consumer from the ones after them.
    fn next_requests(&mut self) -> Vec<(i32, FetchRequest)> {
        let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<FetchPartition>>> = BTreeMap::new();
        for (partition, offset) in &self.positions {
            if *offset >= self.end_of(partition) {
                continue;
            }
            let Some(leader) = self
                .leaders
                .get(partition)
                .filter(|leader| !self.pending_leaders.contains(leader))
            else {
                continue;
            };
            let (topic, index) = partition;
            let fetch = message!(FetchPartition {
                partition: *index,
                fetch_offset: *offset,
                partition_max_bytes: PARTITION_MAX_BYTES,
            });
            by_leader
                .entry(*leader)
                .or_default()
                .entry(topic.as_str())
                .or_default()
                .push(fetch);
        }
        let mut requests = Vec::with_capacity(by_leader.len());
        for (leader, topics) in by_leader {
            let count = self.request_counts.entry(leader).or_default();
            let mut topics: Vec<_> = topics.into_iter().collect();
            let (round, first_topic) = (*count / topics.len(), *count % topics.len());
            topics.rotate_left(first_topic);
            let topic = |(name, mut partitions): (&str, Vec<FetchPartition>)| {
                let first = round % partitions.len();
                partitions.rotate_left(first);
                message!(FetchTopic {
                    topic: StrBytes::from(name),
                    partitions
                })
            };
            let request = message!(FetchRequest {
                max_wait_ms: MAX_WAIT_MS,
                min_bytes: 1,
                max_bytes: MAX_BYTES,
                isolation_level: self.isolation as i8,
                session_epoch: -1,
                topics: topics.into_iter().map(topic).collect::<Vec<_>>(),
            });
            *count += 1;
            requests.push((leader, request));
        }
        requests
    }

    fn handle_response(
        &mut self,
        response: FetchResponse,
    ) -> Result<Vec<PartitionRecords>, ClientError> {
        check(|| "fetch".to_owned(), response.error_code, None)?;
        let mut fetched = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let partition = (topic.topic.as_str().to_owned(), data.partition_index);
                fetched.extend(self.handle_partition(partition, data));
            }
        }
        match self.pending_error.take_if(|_| fetched.is_empty()) {
            Some(why) => Err(why),
            None => Ok(fetched),
        }
    }

    /// Handles the response for one partition. An error that a retry can't fix becomes the pending
    /// error.
    fn handle_partition(
        &mut self,
        partition: TopicPartition,
        data: PartitionData,
    ) -> Option<PartitionRecords> {
        let &position = self.positions.get(&partition)?;
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.out_of_range.push(partition);
            return None;
        }
        let outcome = check(
            || format!("fetch {}-{}", partition.0, partition.1),
            data.error_code,
            None,
        );
        let has_lasted = data.error_code == ErrorCode::KafkaStorageError.code() && {
            let since = self.unreadable_since.entry(partition.clone());
            since.or_insert_with(Instant::now).elapsed() >= STORAGE_ERROR_TIMEOUT
        };
        match outcome {
            Ok(()) => _ = self.unreadable_since.remove(&partition),
            Err(_) if data.error_code == ErrorCode::CorruptMessage.code() => {
                self.pending_error.get_or_insert(ClientError::Records {
                    topic: partition.0,
                    partition: partition.1,
                    offset: position,
                    why:
                        "the cluster has no intact copy; `chronik cluster status` names the offsets"
                            .to_owned(),
                });
                return None;
            }
            Err(why) if why.is_retriable() && !has_lasted => {
                self.client.record_retry(&why);
                self.leaders.remove(&partition);
                self.backoff = true;
                return None;
            }
            Err(why) => {
                let why = why.needs(AclOperation::Read, ResourceType::Topic, &partition.0);
                self.pending_error.get_or_insert(why);
                return None;
            }
        }
        self.watch_open_transaction(&partition, position, &data);
        let aborted = data.aborted_transactions.iter().flatten();
        let aborted = aborted
            .map(|it| (it.producer_id, it.first_offset))
            .collect();
        let mut decoded = decode_batches(position, data.records.unwrap_or_default(), aborted);
        let end = self.end_of(&partition).max(position);
        if decoded.next_offset >= end {
            decoded.records.retain(|record| record.offset < end);
            (decoded.next_offset, decoded.error) = (end, None);
        }
        if decoded.has_abort_marker && self.isolation == IsolationLevel::ReadUncommitted {
            let notice = self.notices.entry(partition.clone());
            notice.or_insert(Notice::AbortedTransaction);
        }
        self.positions
            .insert(partition.clone(), decoded.next_offset);
        let has_progress = decoded.error.is_none() || decoded.next_offset > position;
        if let Some((offset, why)) = decoded.error {
            self.pending_error.get_or_insert(ClientError::Records {
                topic: partition.0.clone(),
                partition: partition.1,
                offset,
                why: why.to_string(),
            });
        }
        has_progress.then_some(PartitionRecords {
            partition,
            records: decoded.records,
            next_offset: decoded.next_offset,
        })
    }

    /// Notices a partition that stays at its last stable offset, although there are more records.
    fn watch_open_transaction(
        &mut self,
        partition: &TopicPartition,
        position: i64,
        data: &PartitionData,
    ) {
        let is_blocked = self.isolation == IsolationLevel::ReadCommitted
            && (data.last_stable_offset..data.high_watermark).contains(&position);
        let offset = data.last_stable_offset;
        if !is_blocked {
            self.blocked.remove(partition);
            return;
        }
        match self.blocked.get_mut(partition) {
            Some((known, since)) if *known == offset => {
                if since
                    .take_if(|it| it.elapsed() >= REPORT_THRESHOLD)
                    .is_some()
                {
                    self.notices
                        .insert(partition.clone(), Notice::OpenTransaction { offset });
                }
            }
            _ => {
                self.blocked
                    .insert(partition.clone(), (offset, Some(Instant::now())));
            }
        }
    }
}

/// Fetches the leaders of a topic's partitions. Partitions without a leader are missing.
async fn fetch_leaders(
    client: &NetworkClient,
    topic: &str,
) -> Result<Vec<(TopicPartition, i32)>, ClientError> {
    let metadata = retry(client, || client.topic(topic)).await?;
    let leaders = metadata
        .partitions
        .iter()
        .filter_map(|it| Some(((topic.to_owned(), it.index), it.leader?)));
    Ok(leaders.collect())
}
