//! The state of one partition of `__transaction_state`.
//!
//! A new state is applied when its record is queued, so the next request builds on it. Responses
//! and markers wait until the record is committed (rules commit-first and unique-epochs).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, ProducerId, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::limit::{Charge, Client, Growth, Limit};
use chronik_base::record::TransactionResult;
use chronik_core::metadata::Image;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_protocol::ErrorCode;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::metadata::{ID_BYTES, TransactionMetadata, TransactionState};
use super::options::TransactionOptions;
use super::record::{TransactionRecord, max_batch_bytes};
use super::requests::{OperationRequest, TransactionRequest};
use super::transitions::{
    Decision, DecisionContext, Operation, OperationResponse, decide, prepare_with_next_epoch,
};
use crate::runtime::{
    CoordinatorShard, CurrentTime, LogWrite, RecordPosition, Reply, Timer, Timers,
    TransactionMarker, WriteError, WriteKind, respond,
};

static TIMED_OUT: RateLimitedLog = RateLimitedLog::new("transactions that timed out");
static TOO_LARGE: RateLimitedLog = RateLimitedLog::new("transactions with too many partitions");

/// Maximum number of ids that expire at once, so that their tombstones do not fill the write queue.
const MAX_EXPIRED_IDS: usize = 10_000;
/// The pause before more ids expire.
const EXPIRATION_PAUSE: Duration = Duration::from_secs(1);

/// The work of a shard that needs other nodes.
pub(super) trait TransactionIo: Send + Sync {
    /// Resolves when the marker is committed in all these partitions.
    fn write_markers(
        &self,
        marker: TransactionMarker,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'static, ()>;

    /// `None` if the metadata plane has no id now.
    fn new_producer_id(&self) -> BoxFuture<'static, Option<ProducerId>>;
}

#[derive(Debug)]
pub enum WriteCompletion {
    Respond(
        Reply<Result<OperationResponse, ErrorCode>>,
        Result<OperationResponse, ErrorCode>,
    ),
    WriteMarkers(Arc<str>),
    Record(Arc<str>),
}

/// Identifies a waiting request: its transactional id, and a number in the order of arrival.
type WaitKey = (Arc<str>, u64);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum TransactionTimer {
    AbortTimedOut,
    ExpireIds,
    EndWait(WaitKey),
}

impl Timer for TransactionTimer {
    type Key = Self;

    fn key(&self) -> Self {
        self.clone()
    }
}

pub struct TransactionShard {
    options: TransactionOptions,
    coordinator_epoch: LeaderEpoch,
    /// `max.message.bytes` of the topic.
    max_batch_bytes: usize,
    io: Arc<dyn TransactionIo>,
    image: Arc<Image>,
    transactions: BTreeMap<Arc<str>, Arc<TransactionMetadata>>,
    /// When each ongoing transaction times out, on the monotonic clock.
    deadlines: BTreeMap<Arc<str>, Duration>,
    /// The number of records of each id that are not committed yet.
    uncommitted: BTreeMap<Arc<str>, usize>,
    /// The requests that wait for markers.
    waiting: BTreeMap<WaitKey, OperationRequest>,
    wait_count: u64,
    timers: Timers<TransactionTimer>,
    writes: Vec<LogWrite<TransactionRecord, WriteCompletion>>,
    tasks: Vec<BoxFuture<'static, TransactionRequest>>,
    /// The memory of `transactions`.
    charge: Charge,
}

impl TransactionShard {
    pub(super) fn new(
        options: TransactionOptions,
        coordinator_epoch: LeaderEpoch,
        max_batch_bytes: usize,
        io: Arc<dyn TransactionIo>,
    ) -> Self {
        Self {
            options,
            coordinator_epoch,
            max_batch_bytes,
            io,
            image: Arc::new(Image::empty("")),
            transactions: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            uncommitted: BTreeMap::new(),
            waiting: BTreeMap::new(),
            wait_count: 0,
            timers: Timers::default(),
            writes: Vec::new(),
            tasks: Vec::new(),
            charge: Charge::default(),
        }
    }

    /// Counts the shard's memory towards this limit.
    pub(super) fn limited_by(mut self, limit: &Arc<Limit>) -> Self {
        self.charge = Charge::new(limit);
        self
    }

    /// A transaction can always end, and a known id can always get its next epoch. No id is removed to
    /// make room, because its producer could not be fenced any more.
    fn execute_within_limit(
        &mut self,
        client: &Client,
        request: OperationRequest,
        now: CurrentTime,
    ) {
        let id = &request.transactional_id;
        let growth = match request.operation {
            Operation::InitProducerId { .. } if !self.transactions.contains_key(id) => {
                Some(Growth::New)
            }
            Operation::AddPartitions { .. } => Some(Growth::Change),
            _ => None,
        };
        if let Some((limit, growth)) = self.charge.limit().zip(growth) {
            if limit.admit(client, growth, now.monotonic).is_err() {
                return respond(request.reply, Err(ErrorCode::PolicyViolation));
            }
            // Partitions go when their transaction ends, so a busy producer is no careless one.
            if growth == Growth::New {
                limit.record(client, (ID_BYTES + id.len()) as u64, now.monotonic);
            }
        }
        self.execute(request, None, now);
    }

    fn execute(
        &mut self,
        request: OperationRequest,
        new_producer_id: Option<ProducerId>,
        now: CurrentTime,
    ) {
        if request.seen_coordinator_epoch > self.coordinator_epoch.get() {
            // Another node has taken over, and may have ended a transaction that is open here.
            return respond(request.reply, Err(ErrorCode::NotCoordinator));
        }
        let id = &request.transactional_id;
        let cx = DecisionContext {
            image: &self.image,
            now_ms: now.wall_ms,
            new_producer_id,
        };
        let current = self.transactions.get(id).map(Arc::as_ref);
        let (next, response) = match decide(current, &request.operation, &cx) {
            Ok(Decision::Respond(Some(next), _)) if self.is_too_large(id, &next) => {
                (None, Err(WriteError::TooLarge.code()))
            }
            Ok(Decision::Respond(next, response)) => (next, Ok(response)),
            Ok(Decision::Wait(next)) => {
                if next.is_some() {
                    self.write(id, next, now);
                }
                return self.wait_for_markers(request, now);
            }
            Ok(Decision::NeedsProducerId) => {
                let allocated = |id| TransactionRequest::ProducerIdAllocated(request, id);
                return self
                    .tasks
                    .push(self.io.new_producer_id().map(allocated).boxed());
            }
            Err(error) => (None, Err(error)),
        };
        let is_verified = matches!(request.operation, Operation::VerifyPartitions { .. })
            && response
                .as_ref()
                .is_ok_and(|response| response.missing.is_empty());
        if !is_verified {
            // A coordinator may not know yet that another node has taken over. It can commit nothing
            // then, so writing even an unchanged state proves that the response is right.
            self.write(id, next.or_else(|| current.cloned()), now);
        } else if !self.uncommitted.contains_key(id) {
            // `seen_coordinator_epoch` protects a verification, so it needs no write.
            return respond(request.reply, response);
        }
        self.queue(
            Vec::new(),
            WriteCompletion::Respond(request.reply, response),
        );
    }

    fn is_too_large(&self, id: &str, next: &TransactionMetadata) -> bool {
        let is_too_large = max_batch_bytes(id, next) > self.max_batch_bytes;
        if is_too_large && let Some(line) = TOO_LARGE.line() {
            tracing::warn!(
                transactional_id = id,
                left_out = line.left_out(),
                "the partitions of a transaction exceed max.message.bytes of __transaction_state"
            );
        }
        is_too_large
    }

    fn wait_for_markers(&mut self, request: OperationRequest, now: CurrentTime) {
        self.wait_count += 1;
        let key = (request.transactional_id.clone(), self.wait_count);
        let deadline = now.monotonic + request.max_wait;
        self.timers
            .set(TransactionTimer::EndWait(key.clone()), deadline);
        self.waiting.insert(key, request);
    }

    /// Applies a new state, and queues its record. `None` deletes the id.
    fn write(&mut self, id: &Arc<str>, metadata: Option<TransactionMetadata>, now: CurrentTime) {
        let completion = match metadata.as_ref().map(|metadata| metadata.state) {
            Some(TransactionState::Prepare(_)) => WriteCompletion::WriteMarkers(id.clone()),
            _ => WriteCompletion::Record(id.clone()),
        };
        let record = TransactionRecord {
            transactional_id: id.clone(),
            metadata: metadata.map(Arc::new),
        };
        *self.uncommitted.entry(id.clone()).or_default() += 1;
        self.apply(record.clone(), now);
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::MarkerBeforePrepare)
            && let WriteCompletion::WriteMarkers(id) = completion
        {
            self.write_markers(id.clone());
            return self.queue(vec![record], WriteCompletion::Record(id));
        }
        self.queue(vec![record], completion);
    }

    fn queue(&mut self, records: Vec<TransactionRecord>, completion: WriteCompletion) {
        self.writes.push(LogWrite {
            records,
            completion,
            kind: WriteKind::Applied,
        });
    }

    fn apply(&mut self, record: TransactionRecord, now: CurrentTime) {
        let id = record.transactional_id;
        let deadline = self.deadlines.remove(&id);
        let bytes =
            |state: Option<&Arc<TransactionMetadata>>| state.map_or(0, |it| it.memory_bytes(&id));
        let before = bytes(self.transactions.get(&id));
        self.charge.replace(before, bytes(record.metadata.as_ref()));
        let Some(metadata) = record.metadata else {
            self.transactions.remove(&id);
            return;
        };
        if metadata.state == TransactionState::Ongoing {
            // Compaction may have removed the records between two ongoing transactions.
            let deadline =
                deadline.filter(|_| self.transactions[&id].start_ms == metadata.start_ms);
            let age_ms = now.known_age_ms(metadata.start_ms).unwrap_or(0);
            let remaining_ms = i64::from(metadata.timeout_ms).saturating_sub(age_ms).max(0);
            let remaining = Duration::from_millis(remaining_ms as u64);
            self.deadlines
                .insert(id.clone(), deadline.unwrap_or(now.monotonic + remaining));
        }
        self.transactions.insert(id, metadata);
    }

    /// The state and the result of a transaction whose markers are being written.
    fn prepared(&self, id: &str) -> (&TransactionMetadata, TransactionResult) {
        let metadata = &self.transactions[id];
        let TransactionState::Prepare(result) = metadata.state else {
            unreachable!("a prepared transaction does not change until its markers are written")
        };
        (metadata, result)
    }

    fn write_markers(&mut self, id: Arc<str>) {
        let (metadata, result) = self.prepared(&id);
        let marker = TransactionMarker {
            producer: metadata.producer,
            result,
            coordinator_epoch: self.coordinator_epoch.get(),
            version: metadata.version,
        };
        let written = self
            .io
            .write_markers(marker, metadata.partitions().collect());
        self.tasks.push(
            written
                .map(|()| TransactionRequest::MarkersWritten(id))
                .boxed(),
        );
    }

    fn complete_transaction(&mut self, id: &Arc<str>, now: CurrentTime) {
        let (metadata, result) = self.prepared(id);
        self.write(id, Some(metadata.completed(result, now.wall_ms)), now);
        let keys = (id.clone(), 0)..=(id.clone(), u64::MAX);
        let waiting: Vec<_> = self.waiting.extract_if(keys, |_, _| true).collect();
        for (key, request) in waiting {
            self.timers.cancel(&TransactionTimer::EndWait(key));
            self.execute(request, None, now);
        }
    }

    /// Rule txn-timeout.
    fn abort_timed_out(&mut self, now: CurrentTime) {
        let timed_out = self
            .deadlines
            .iter()
            .filter(|(_, deadline)| **deadline < now.monotonic);
        for id in timed_out.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            let current = &self.transactions[&id];
            if let Some(line) = TIMED_OUT.line() {
                tracing::info!(
                    transactional_id = &*id,
                    timeout_ms = current.timeout_ms,
                    left_out = line.left_out(),
                    "aborting a transaction that timed out"
                );
            }
            let abort = prepare_with_next_epoch(current, TransactionResult::Abort, now.wall_ms);
            self.write(&id, Some(abort), now);
        }
        let next = now.monotonic + self.options.timeout_check_interval;
        self.timers.set(TransactionTimer::AbortTimedOut, next);
    }

    fn expire_ids(&mut self, now: CurrentTime) {
        let expired = self.transactions.iter().filter(|(_, metadata)| {
            let unused_ms = now.known_age_ms(metadata.update_ms);
            !metadata.state.is_open() && unused_ms >= Some(self.options.id_expiration_ms)
        });
        let expired: Vec<_> = expired
            .map(|(id, _)| id.clone())
            .take(MAX_EXPIRED_IDS)
            .collect();
        for id in &expired {
            self.write(id, None, now);
        }
        let pause = if expired.len() == MAX_EXPIRED_IDS {
            EXPIRATION_PAUSE
        } else {
            self.options.expiration_check_interval
        };
        self.timers
            .set(TransactionTimer::ExpireIds, now.monotonic + pause);
    }
}

impl CoordinatorShard for TransactionShard {
    type Request = TransactionRequest;
    type Record = TransactionRecord;
    type Completion = WriteCompletion;

    fn replay(&mut self, record: TransactionRecord, _: RecordPosition, now: CurrentTime) {
        self.apply(record, now);
    }

    fn on_loaded(&mut self, image: Arc<Image>, now: CurrentTime) {
        self.image = image;
        let prepared = self
            .transactions
            .iter()
            .filter(|(_, metadata)| matches!(metadata.state, TransactionState::Prepare(_)));
        for id in prepared.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.write_markers(id);
        }
        self.abort_timed_out(now);
        let expiration = now.monotonic + self.options.expiration_check_interval;
        self.timers.set(TransactionTimer::ExpireIds, expiration);
    }

    fn on_new_image(&mut self, image: Arc<Image>, _: CurrentTime) {
        self.image = image;
    }

    fn handle(&mut self, request: TransactionRequest, now: CurrentTime) {
        match request {
            TransactionRequest::Execute(request) => self.execute(request, None, now),
            TransactionRequest::Limited(client, request) => {
                self.execute_within_limit(&client, request, now);
            }
            TransactionRequest::Describe(id, reply) => {
                respond(reply, self.transactions.get(&id).cloned());
            }
            TransactionRequest::List(reply) => {
                respond(reply, self.transactions.clone().into_iter().collect());
            }
            // A client that has stopped waiting tries again. This request must not fence it then.
            TransactionRequest::ProducerIdAllocated(request, id)
                if id.is_none() || request.reply.is_closed() =>
            {
                respond(request.reply, Err(ErrorCode::CoordinatorLoadInProgress));
            }
            TransactionRequest::ProducerIdAllocated(request, id) => self.execute(request, id, now),
            TransactionRequest::MarkersWritten(id) => self.complete_transaction(&id, now),
        }
    }

    fn reject_write(request: TransactionRequest, error: ErrorCode) -> Option<TransactionRequest> {
        let (TransactionRequest::Execute(request) | TransactionRequest::Limited(_, request)) =
            request
        else {
            return Some(request);
        };
        respond(request.reply, Err(error));
        None
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.timers.next_deadline()
    }

    fn fire_timers(&mut self, now: CurrentTime) {
        while let Some(timer) = self.timers.pop_due(now.monotonic) {
            match timer {
                TransactionTimer::AbortTimedOut => self.abort_timed_out(now),
                TransactionTimer::ExpireIds => self.expire_ids(now),
                TransactionTimer::EndWait(key) => {
                    let request = self
                        .waiting
                        .remove(&key)
                        .expect("a timer ends with its wait");
                    respond(request.reply, Err(ErrorCode::ConcurrentTransactions));
                }
            }
        }
    }

    fn take_writes(&mut self) -> Vec<LogWrite<TransactionRecord, WriteCompletion>> {
        std::mem::take(&mut self.writes)
    }

    fn complete_write(
        &mut self,
        completion: WriteCompletion,
        result: Result<(), WriteError>,
        _: CurrentTime,
    ) {
        if let WriteCompletion::WriteMarkers(id) | WriteCompletion::Record(id) = &completion
            && let Some(count @ 2..) = self.uncommitted.remove(id)
        {
            self.uncommitted.insert(id.clone(), count - 1);
        }
        match completion {
            WriteCompletion::Respond(reply, response) => {
                respond(reply, result.map_err(WriteError::code).and(response));
            }
            WriteCompletion::WriteMarkers(id) if result.is_ok() => self.write_markers(id),
            // After a failed write the runtime loads the shard again.
            WriteCompletion::WriteMarkers(_) | WriteCompletion::Record(_) => {}
        }
    }

    fn take_tasks(&mut self) -> Vec<BoxFuture<'static, TransactionRequest>> {
        std::mem::take(&mut self.tasks)
    }
}
