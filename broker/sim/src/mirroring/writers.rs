//! Idempotent and transactional writers. They go to the new source after each takeover, the
//! idempotent ones without a restart. A writer that is there before has its batches forwarded.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use chronik_base::record::{BatchBuilder, Compression, TransactionResult};
use chronik_protocol::{ErrorCode, StrBytes, message};
use kafka_wire::{EndTxnRequest, InitProducerIdRequest, ProduceRequest};
use tokio::time::Instant;

use super::Run;
use super::history::{Ack, PartitionHistory};
use super::site::Side;
use crate::clock::START_MS;
use crate::requests::{TRANSACTIONS_TOPIC, is_retriable, produce_request};
use crate::trace::note;

const TRANSACTIONAL_ID: &str = "copier";
const TRANSACTION_TIMEOUT_MS: i32 = 1_500;
const MAX_BACKOFF_MS: u64 = 100;
/// How often a batch of a transaction is sent before the transaction is aborted.
const MAX_ATTEMPTS: u32 = 3;

/// A batch that may be sent several times.
struct Write {
    id: TopicPartition,
    request: ProduceRequest,
    /// The keys and the values.
    records: Vec<(Bytes, Bytes)>,
}

/// Why a batch is not acknowledged.
enum Failure {
    /// It may have been written.
    Retriable,
    Refused(i16),
}

pub(super) struct Writer {
    run: Arc<Run>,
    /// Makes its values unique.
    name: String,
    records: u64,
    /// It begins at the side that is the source after so many takeovers.
    first_round: usize,
    /// The round in which it has last sent a batch.
    last_round: usize,
    /// Whether it writes to a mirror topic, too.
    writes_early: bool,
    transactional_id: Option<StrBytes>,
    /// The producer id and the epoch. `None` at first, and after a failure.
    producer: Option<(i64, i16)>,
    next_sequence: BTreeMap<TopicPartition, i32>,
    /// How old its next record claims to be. Another one follows it in its batch.
    backdates_ms: i64,
}

impl Writer {
    pub(super) fn idempotent(run: &Arc<Run>, first_round: usize) -> Self {
        Self {
            run: run.clone(),
            name: format!("writer{first_round}"),
            records: 0,
            first_round,
            writes_early: run.plan.forwards_produce || run.chance(30),
            transactional_id: None,
            producer: None,
            last_round: first_round,
            next_sequence: BTreeMap::new(),
            backdates_ms: 0,
        }
    }

    pub(super) fn transactional(run: &Arc<Run>) -> Self {
        Self {
            name: TRANSACTIONAL_ID.to_owned(),
            transactional_id: Some(TRANSACTIONAL_ID.into()),
            ..Self::idempotent(run, 0)
        }
    }

    /// A writer with a producer id of the first destination, which has no mirror yet (rule 19).
    pub(super) async fn early(run: &Arc<Run>) -> Self {
        let mut writer = Self {
            name: "early".to_owned(),
            writes_early: run.chance(30),
            ..Self::idempotent(run, 1)
        };
        while writer.init(Side::West).await.is_none() {}
        writer
    }

    /// Writes a few batches to a partition of the first source.
    pub(super) async fn fill(run: &Arc<Run>, id: TopicPartition, name: &str, batches: u64) {
        let mut writer = Self {
            name: name.to_owned(),
            ..Self::idempotent(run, 0)
        };
        while writer.init(Side::East).await.is_none() {}
        for _ in 0..batches {
            let write = writer.prepare(id, false);
            writer.deliver(&write).await;
        }
    }

    /// Writes a batch to the first source whose first record is old. The others keep it from expiring.
    pub(super) async fn backdate(run: &Arc<Run>, id: TopicPartition, age_ms: i64) {
        let mut writer = Self {
            name: "old".to_owned(),
            backdates_ms: age_ms,
            ..Self::idempotent(run, 0)
        };
        while writer.init(Side::East).await.is_none() {}
        let write = writer.prepare(id, false);
        writer.deliver(&write).await;
    }

    /// Writes until the run ends.
    pub(super) async fn run(mut self) {
        let run = self.run.clone();
        let mut last: Option<(Side, Write)> = None;
        while !run.stop.is_cancelled() {
            run.pause(200).await;
            let side = self.side();
            if (self.is_at_mirror() && !self.writes_early) || self.init(side).await.is_none() {
                continue;
            }
            let write = match last.take() {
                // As if the last response of the old source had been lost.
                Some((earlier, write)) if earlier != side || run.chance(5) => write,
                _ => self.prepare_any(),
            };
            if let Some(side) = self.deliver(&write).await {
                last = Some((side, write));
            }
        }
    }

    /// Sends a batch until it is acknowledged, and returns by whom. `None` if the writer needs a new
    /// producer id.
    async fn deliver(&mut self, write: &Write) -> Option<Side> {
        let run = self.run.clone();
        loop {
            let permit = if self.is_at_mirror() {
                None
            } else {
                Some(run.source_writers.read().await)
            };
            let side = self.side();
            let round = self.round();
            let is_known = run.cluster(side).newest_image().is_some();
            if is_known && std::mem::replace(&mut self.last_round, round) != round {
                self.note_shared_id(side);
            }
            let result = self.produce(side, write).await;
            // A source that has become a mirror forwards the batch before the clients know of the move.
            let image = run.cluster(side).newest_image();
            if permit.is_some() && image.is_some_and(|it| it.is_mirror_topic(write.id.topic)) {
                self.note_shared_id(side.other());
            }
            drop(permit);
            match result {
                Ok(()) => return Some(side),
                Err(Failure::Retriable) => {}
                // A mirror that does not forward. It may have taken over by the next attempt.
                Err(Failure::Refused(code)) if code == ErrorCode::PolicyViolation.code() => {}
                Err(Failure::Refused(code)) => {
                    self.check_refusal(side, write.id, code);
                    self.producer = None;
                    return None;
                }
            }
            run.pause(MAX_BACKOFF_MS).await;
        }
    }

    /// Notes its producer id if the side that it has moved to has given out that id too (rule 19).
    fn note_shared_id(&self, side: Side) {
        let Some(image) = self.run.cluster(side).newest_image() else {
            return;
        };
        let ids = self.producer.zip(image.ambiguous_producer_ids());
        if let Some(((id, _), end)) = ids
            && id < end.get()
        {
            self.run.count("moves with shared ids");
            self.run.shared_ids.lock().insert(id);
        }
    }

    /// An idempotent writer gets no error, unless its records or its state are lost for a reason, or
    /// another writer may have its id.
    fn check_refusal(&self, side: Side, id: TopicPartition, code: i16) {
        let (name, producer) = (&self.name, self.producer.map_or(0, |(id, _)| id));
        note!(self.run.trace, "{name} gets error {code} from {side:?}");
        self.run.count("writers that start again");
        if self.run.shared_ids.lock().contains(&producer) {
            return;
        }
        self.run.check_partition(id, |partition| {
            // Rule 9 drops the producers with the log, and compaction may have removed their batches.
            let has_gaps = partition.deleted_end > 0 || partition.is_compacted();
            let is_out_of_order = code == ErrorCode::OutOfOrderSequenceNumber.code();
            let is_explained = is_out_of_order && (partition.was_lossy || has_gaps);
            is_explained.then_some(()).ok_or_else(|| {
                format!(
                    "{side:?} refuses a batch of {name}, producer {producer}, with error {code}"
                )
            })
        });
    }

    /// Runs transactions until the run ends, and then one that commits.
    pub(super) async fn run_transactions(mut self) {
        let run = self.run.clone();
        let mut side = self.side();
        loop {
            run.pause(300).await;
            let _permit = run.source_writers.read().await;
            if std::mem::replace(&mut side, self.side()) != side {
                self.producer = None;
            }
            let is_last = run.stop.is_cancelled();
            match self.transact(side, is_last || run.chance(65)).await {
                Some(TransactionResult::Commit) if is_last => return,
                Some(_) => {}
                // It stays open until the next start, or until it times out.
                None => self.producer = None,
            }
        }
    }

    async fn transact(&mut self, side: Side, mut commits: bool) -> Option<TransactionResult> {
        let run = self.run.clone();
        let (producer_id, producer_epoch) = self.init(side).await?;
        let mut values = Vec::new();
        for _ in 0..=run.below(2) {
            let write = self.prepare_any();
            values.extend(write.records.iter().map(|(_, value)| value.clone()));
            if !self.write_in_transaction(side, &write).await {
                commits = false;
                break;
            }
        }
        run.pause(if run.chance(25) { 400 } else { 20 }).await;
        let request = message!(EndTxnRequest {
            transactional_id: TRANSACTIONAL_ID.into(),
            producer_id,
            producer_epoch,
            committed: commits,
        });
        let cluster = run.cluster(side);
        let response = loop {
            match cluster
                .ask_coordinator(TRANSACTIONS_TOPIC, 5, &request)
                .await
            {
                Some(response) if response.error_code == 0 => break response,
                Some(response) if !is_retriable(response.error_code) => return None,
                _ if self.side() != side => return None,
                _ => run.pause(MAX_BACKOFF_MS).await,
            }
        };
        self.producer = Some((response.producer_id, response.producer_epoch));
        self.next_sequence.clear();
        let (result, event) = if commits {
            (TransactionResult::Commit, "transactions committed")
        } else {
            (TransactionResult::Abort, "transactions aborted")
        };
        run.count(event);
        values.retain(|value| !value.is_empty());
        let outcomes = values.into_iter().map(|value| (value, result));
        run.outcomes.lock().extend(outcomes);
        Some(result)
    }

    async fn write_in_transaction(&self, side: Side, write: &Write) -> bool {
        for _ in 0..MAX_ATTEMPTS {
            match self.produce(side, write).await {
                Ok(()) => return true,
                Err(Failure::Retriable) => self.run.pause(MAX_BACKOFF_MS).await,
                Err(Failure::Refused(_)) => break,
            }
        }
        false
    }

    fn is_at_mirror(&self) -> bool {
        self.run.takeovers() < self.first_round
    }

    fn round(&self) -> usize {
        self.run.takeovers().max(self.first_round)
    }

    fn side(&self) -> Side {
        Side::after(self.round())
    }

    /// Asks once for a producer id, unless it has one.
    async fn init(&mut self, side: Side) -> Option<(i64, i16)> {
        if self.producer.is_some() {
            return self.producer;
        }
        let request = message!(InitProducerIdRequest {
            transactional_id: self.transactional_id.clone(),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
        });
        let cluster = self.run.cluster(side);
        let response = cluster.ask_coordinator(TRANSACTIONS_TOPIC, 5, &request);
        let Some(response) = response.await.filter(|it| it.error_code == 0) else {
            self.run.pause(MAX_BACKOFF_MS).await;
            return None;
        };
        let (name, id) = (&self.name, response.producer_id);
        note!(self.run.trace, "{name} is producer {id} of {side:?}");
        self.next_sequence.clear();
        self.producer = Some((id, response.producer_epoch));
        self.producer
    }

    fn prepare_any(&mut self) -> Write {
        let id = self.run.random_partition();
        let is_compacted = self.run.with_partition(id, PartitionHistory::is_compacted);
        self.prepare(id, is_compacted)
    }

    fn prepare(&mut self, id: TopicPartition, has_tombstones: bool) -> Write {
        let (producer, epoch) = self.producer.expect("it has asked for an id");
        let (producer, epoch) = (ProducerId::new(producer), ProducerEpoch::new(epoch));
        let (run, sequence) = (&self.run, self.next_sequence.entry(id).or_insert(0));
        let mut batch = BatchBuilder::new(Compression::None);
        batch = match self.transactional_id {
            Some(_) => batch.transactional(producer, epoch, *sequence),
            None => batch.idempotent(producer, epoch, *sequence),
        };
        let elapsed_ms = run.trace.elapsed().as_millis() as i64;
        let mut records = Vec::new();
        for _ in 0..=run.below(3).max(u64::from(self.backdates_ms > 0)) {
            // Keys go out of use, so that nothing repairs a lost value or a lost tombstone.
            let key = Bytes::from((elapsed_ms / 1_000 + run.below(2) as i64).to_string());
            self.records += 1;
            let value = Bytes::from(format!("{}.{}", self.name, self.records));
            let value = (!(has_tombstones && run.chance(15))).then_some(value);
            let timestamp_ms = START_MS + elapsed_ms - std::mem::take(&mut self.backdates_ms);
            batch = batch.record(timestamp_ms, Some(&key), value.as_deref());
            records.push((key, value.unwrap_or_default()));
            *sequence += 1;
        }
        Write {
            id,
            request: produce_request(id, self.transactional_id.clone(), batch.build()),
            records,
        }
    }

    /// Sends a batch once.
    async fn produce(&self, side: Side, write: &Write) -> Result<(), Failure> {
        let (run, sent_at, was_at_mirror) = (&self.run, Instant::now(), self.is_at_mirror());
        let response = run.cluster(side).ask_once(write.id, 13, &write.request);
        let response = response.await.ok_or(Failure::Retriable)?;
        let response = &response.responses[0].partition_responses[0];
        let (name, code, base) = (&self.name, response.error_code, response.base_offset);
        tracing::debug!(name, ?side, code, base, records = ?write.records, "produced");
        match code {
            0 => {}
            code if is_retriable(code) => return Err(Failure::Retriable),
            code => return Err(Failure::Refused(code)),
        }
        run.check_partition(write.id, |partition| {
            let mut records = (base..).zip(write.records.iter().cloned());
            records.try_for_each(|(offset, (key, value))| {
                let ack = Ack {
                    offset,
                    key,
                    value,
                    sent_at,
                };
                partition.record_ack(side, ack)
            })
        });
        run.count("batches acknowledged");
        run.trace.count("batches forwarded", was_at_mirror.into());
        Ok(())
    }
}
