//! The consumer. It keeps the position of each partition, and one Fetch request in flight to each
//! leader.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use kafka_wire::FetchResponse;
use kafka_wire::fetch_response::PartitionData;
use kafka_wire_core::Uuid;
use tokio::time::Instant;

use self::epochs::EpochHistory;
use super::error::check;
use super::offsets::{IsolationLevel, Position, Positions, TopicPartition};
use super::records::{ConsumerRecord, decode_batches};
use super::retry::{REPORT_THRESHOLD, RETRY_PAUSE, RETRY_TIMEOUT, retry};
use super::{ClientError, NetworkClient};

mod epochs;
mod requests;
mod reset;
#[cfg(test)]
mod tests;

/// If no response arrives for this time, the consumer checks whether the leaders have changed.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long a storage error is retried. Meanwhile a broker repairs a damaged replica, or another one takes
/// over. One that lasts needs an operator, as when the broker has given up on the object store.
const STORAGE_ERROR_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a consumer that has to reach an end waits at one open transaction. By default a transaction
/// times out after 60 s, which its coordinator checks every 10 s.
const OPEN_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(75);
/// Fetched records of one partition.
#[derive(Debug)]
pub struct PartitionRecords {
    pub partition: TopicPartition,
    /// Empty if the fetched batches have only transaction markers, or if the position was moved.
    pub records: Vec<ConsumerRecord>,
    /// The offset at which the next fetch starts.
    pub next_offset: i64,
}

/// Why a consumer returns other records of a partition than its user may expect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// The records at the consumer's position were deleted, so it continues at the first that is left.
    Reset { from: i64, to: i64 },
    /// The partition no longer has the records before the consumer's position, and may have others at
    /// their offsets. So the consumer goes back.
    Truncated { from: i64, to: i64 },
    /// The topic was deleted and created again, so the consumer reads it from its beginning.
    Recreated,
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
    epochs: HashMap<TopicPartition, EpochHistory>,
    /// The id and the number of partitions of each topic that was looked up.
    topics: HashMap<String, (Uuid, usize)>,
    /// Partitions whose position may be that of an earlier log, until their leader has accepted it.
    unchecked: BTreeSet<TopicPartition>,
    /// New positions that `poll` has not returned yet.
    moved: Vec<PartitionRecords>,
    /// If set, partitions are read only up to these offsets, and the others not at all.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// The last notice of each partition that was not taken yet.
    notices: BTreeMap<TopicPartition, Notice>,
    /// Partitions that wait at an open transaction: at which offset, since when, and whether that
    /// was noticed already.
    blocked: HashMap<TopicPartition, (i64, Instant, bool)>,
    /// Since when fetches of a partition fail with a storage error.
    unreadable_since: HashMap<TopicPartition, Instant>,
    isolation: IsolationLevel,
    leaders: HashMap<TopicPartition, i32>,
    in_flight: FuturesUnordered<BoxFuture<'static, FetchResult>>,
    /// The leaders that have a request in flight.
    pending_leaders: Vec<i32>,
    /// The number of requests that each leader was sent.
    request_counts: HashMap<i32, usize>,
    /// Partitions whose position is out of range. They are reset before the next fetch.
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
    /// Creates a consumer without partitions.
    pub fn new(client: Arc<NetworkClient>) -> Self {
        Self {
            client,
            positions: BTreeMap::new(),
            epochs: HashMap::new(),
            topics: HashMap::new(),
            unchecked: BTreeSet::new(),
            moved: Vec::new(),
            ends: None,
            notices: BTreeMap::new(),
            blocked: HashMap::new(),
            unreadable_since: HashMap::new(),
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
    /// leader or behind an open transaction. By default it waits until the outage is over.
    pub fn fail_if_unavailable(&mut self) {
        self.fail_if_unavailable = true;
    }

    /// By default the records of open and aborted transactions are read too.
    pub fn set_isolation(&mut self, isolation: IsolationLevel) {
        self.isolation = isolation;
    }

    /// Replaces the assigned partitions and their positions.
    pub fn assign(&mut self, positions: BTreeMap<TopicPartition, impl Into<Position>>) {
        self.positions.clear();
        self.epochs.clear();
        for (partition, position) in positions {
            self.insert(partition, position.into());
        }
        self.unchecked.clear();
        self.moved.clear();
        self.blocked.clear();
        self.out_of_range.clear();
        self.pending_error = None;
        self.unreadable_since.clear();
        self.forget_leaders();
    }

    /// Like `assign`, with further partitions at positions that were stored earlier. Their leaders are
    /// asked whether these are still valid, even if they are at the end of `stop_at` or beyond it.
    pub fn resume(&mut self, new: Positions, stored: Positions) {
        self.assign(new);
        for (partition, position) in stored {
            self.unchecked.insert(partition.clone());
            self.insert(partition, position);
        }
        // Others may have stored valid positions since a topic that is not assigned was created again.
        let assigned: BTreeSet<_> = self.positions.keys().map(|(topic, _)| topic).collect();
        self.topics.retain(|topic, _| assigned.contains(topic));
    }

    fn insert(&mut self, partition: TopicPartition, position: Position) {
        self.positions.insert(partition.clone(), position.offset);
        self.epochs.insert(partition, position.into());
    }

    /// Adds their leader epochs to offsets that this consumer has reached, for a commit.
    pub fn with_epochs(&self, offsets: &BTreeMap<TopicPartition, i64>) -> Positions {
        let position = |(partition, &offset): (&TopicPartition, &i64)| {
            let epoch = self.epoch_at(partition, offset);
            (partition.clone(), Position { offset, epoch })
        };
        offsets.iter().map(position).collect()
    }

    fn epoch_at(&self, partition: &TopicPartition, offset: i64) -> Option<i32> {
        self.epochs.get(partition)?.at(offset)
    }

    /// Returns only records before these offsets from now on, and none of other partitions.
    pub fn stop_at(&mut self, ends: BTreeMap<TopicPartition, i64>) {
        self.ends = Some(ends);
    }

    /// Whether all partitions have reached the offsets of `stop_at`.
    pub fn is_at_end(&self) -> bool {
        self.ends.is_some()
            && self.pending_error.is_none()
            && self.moved.is_empty()
            && self.unfinished().next().is_none()
    }

    fn end_of(&self, partition: &TopicPartition) -> i64 {
        let ends = self.ends.as_ref();
        ends.map_or(i64::MAX, |ends| ends.get(partition).copied().unwrap_or(0))
    }

    /// The partitions that are not at their end, with their positions.
    fn unfinished(&self) -> impl Iterator<Item = (&TopicPartition, &i64)> {
        let positions = self.positions.iter();
        positions.filter(|(partition, position)| {
            **position < self.end_of(partition) || self.unchecked.contains(partition)
        })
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
        if !self.moved.is_empty() {
            return Ok(std::mem::take(&mut self.moved));
        }
        if let Some(why) = self.pending_error.take() {
            return Err(why);
        }
        if self.backoff {
            tokio::time::sleep(RETRY_PAUSE).await;
            self.backoff = false;
        }
        if !self.out_of_range.is_empty() {
            return match self.reset_positions().await {
                Ok(()) => Ok(std::mem::take(&mut self.moved)),
                Err(why) => self.handle_outage(why),
            };
        }
        if let Err(why) = self.find_leaders().await {
            return self.handle_outage(why);
        }
        if !self.moved.is_empty() {
            return Ok(std::mem::take(&mut self.moved));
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
            let leaders = self.fetch_leaders(&topic).await?;
            self.leaders.extend(leaders);
        }
        self.handle_leaderless()
    }

    /// Fetches the leaders of a topic's partitions. Partitions without a leader are missing.
    async fn fetch_leaders(
        &mut self,
        topic: &str,
    ) -> Result<Vec<(TopicPartition, i32)>, ClientError> {
        let metadata = retry(&self.client, || self.client.topic(topic)).await?;
        self.check_identity(topic, &metadata);
        let partitions = metadata.partitions.iter();
        let leaders = partitions.filter_map(|it| Some(((topic.to_owned(), it.index), it.leader?)));
        Ok(leaders.collect())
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
            let current = self.fetch_leaders(&topic).await?;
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

    fn handle_response(
        &mut self,
        response: FetchResponse,
    ) -> Result<Vec<PartitionRecords>, ClientError> {
        check(|| "fetch".to_owned(), response.error_code, None)?;
        let mut fetched = Vec::new();
        for topic in response.responses {
            let mut known = self.topics.iter();
            let by_id = known.find(|(_, (id, _))| !id.is_zero() && *id == topic.topic_id);
            let name = by_id
                .map_or(topic.topic.as_str(), |(name, _)| name.as_str())
                .to_owned();
            for data in topic.partitions {
                let partition = (name.clone(), data.partition_index);
                fetched.extend(self.handle_partition(partition, data));
            }
        }
        fetched.append(&mut self.moved);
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
            // The metadata tells whether the topic is gone, or has a new id.
            Err(why)
                if (why.is_retriable() || why.is(ErrorCode::UnknownTopicId)) && !has_lasted =>
            {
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
        let diverging = &data.diverging_epoch;
        if diverging.end_offset >= 0 {
            self.truncate(partition, position, diverging.epoch, diverging.end_offset);
            return None;
        }
        self.unchecked.remove(&partition);
        self.take_records(partition, position, data)
    }

    /// Decodes the records of a partition, and moves its position behind them.
    fn take_records(
        &mut self,
        partition: TopicPartition,
        position: i64,
        data: PartitionData,
    ) -> Option<PartitionRecords> {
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
        let history = self.epochs.entry(partition.clone()).or_default();
        for &(epoch, offset) in &decoded.epochs {
            history.push(epoch, offset);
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
            && (data.last_stable_offset..data.high_watermark).contains(&position)
            && position < self.end_of(partition);
        let offset = data.last_stable_offset;
        if !is_blocked {
            self.blocked.remove(partition);
            return;
        }
        let begun = (offset, Instant::now(), false);
        let wait = self.blocked.entry(partition.clone()).or_insert(begun);
        if wait.0 != offset {
            *wait = begun;
        }
        let (_, since, is_noticed) = wait;
        if since.elapsed() >= REPORT_THRESHOLD && !std::mem::replace(is_noticed, true) {
            self.notices
                .insert(partition.clone(), Notice::OpenTransaction { offset });
        }
        if self.fail_if_unavailable && since.elapsed() >= OPEN_TRANSACTION_TIMEOUT {
            self.pending_error.get_or_insert(ClientError::invalid(
                format!("read {}-{}", partition.0, partition.1),
                &format!(
                    "the transaction at offset {offset} is still open after {} s, so the output is incomplete",
                    OPEN_TRANSACTION_TIMEOUT.as_secs()
                ),
            ));
        }
    }
}
