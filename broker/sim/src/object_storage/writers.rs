//! Idempotent and transactional writers. Each commits the end of what it has written as the offset of
//! a group, so that a backup with newer offsets than records shows.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_kafka::testing::wire_id;
use chronik_protocol::message;
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_wire::{
    EndTxnRequest, InitProducerIdRequest, OffsetCommitRequest, ProduceRequest,
    TxnOffsetCommitRequest,
};

use super::client::RequestError;
use super::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, Workload};
use crate::clock::START_MS;
use crate::requests::produce_request;
use crate::scenario::{CleanupPolicy, TopicPlan};

/// Longer than a backup waits for a partition.
const MAX_TRANSACTION_MS: u64 = 2_500;
const TRANSACTION_TIMEOUT_MS: i32 = 20_000;
/// Long enough for another replica to start above the batch, and to become the leader.
const MAX_RESEND_DELAY_MS: u64 = 3_000;

/// A batch that may be sent several times.
struct Write {
    id: TopicPartition,
    request: ProduceRequest,
    values: Vec<Bytes>,
}

pub(super) struct Writer {
    workload: Arc<Workload>,
    transactional_id: Option<String>,
    /// The producer id and the epoch. `None` at first, and after a failure.
    producer: Option<(i64, i16)>,
    next_sequence: BTreeMap<TopicPartition, i32>,
}

impl Writer {
    pub(super) fn idempotent(workload: &Arc<Workload>) -> Self {
        Self {
            workload: workload.clone(),
            transactional_id: None,
            producer: None,
            next_sequence: BTreeMap::new(),
        }
    }

    pub(super) fn transactional(workload: &Arc<Workload>, number: u64) -> Self {
        Self {
            transactional_id: Some(format!("copier-{number}")),
            ..Self::idempotent(workload)
        }
    }

    /// Writes to one partition of a topic, also after the topic was created again.
    pub(super) async fn write_to(mut self, topic: TopicPlan, index: usize) {
        let workload = self.workload.clone();
        loop {
            workload.pause(260).await;
            let partitions = workload.cluster.partitions_of_topic(&topic.name);
            let Some(&id) = partitions.get(index) else {
                continue;
            };
            if let Ok(end) = self.write(id, &topic).await
                && workload.cluster.chance(40)
            {
                self.commit_offset(id, end).await;
            }
        }
    }

    /// Sends each batch again, long after it was acknowledged.
    pub(super) async fn write_twice(mut self) {
        let workload = self.workload.clone();
        loop {
            workload.pause(500).await;
            let Some((id, topic)) = workload.random_partition() else {
                continue;
            };
            let Ok(write) = self.prepare(id, &topic).await else {
                continue;
            };
            if self.produce(&write).await.is_ok() {
                workload.pause(MAX_RESEND_DELAY_MS).await;
                if self.produce(&write).await.is_ok() {
                    workload.count("batches sent again");
                }
            }
        }
    }

    pub(super) async fn run_transactions(mut self) {
        let workload = self.workload.clone();
        let cluster = &workload.cluster;
        loop {
            workload.pause(400).await;
            let count = 1 + cluster.rng.below(3);
            let partitions = (0..count).filter_map(|_| workload.random_partition());
            let partitions: Vec<_> = partitions.collect();
            let max_ms = match cluster.rng.below(8) {
                0 => MAX_TRANSACTION_MS,
                1..4 => 500,
                _ => 1,
            };
            let result = self.transact(&partitions, max_ms, cluster.chance(55)).await;
            if result.is_err() {
                self.producer = None;
            }
        }
    }

    /// Aborts the transaction that an earlier writer with this id has left open. Then commits one in
    /// `partitions`, which also ends those whose markers an unclean election has lost.
    pub(super) async fn finish(mut self, partitions: Vec<(TopicPartition, TopicPlan)>) {
        while self.transact(&partitions, 1, true).await.is_err() {
            self.producer = None;
            self.workload.pause(200).await;
        }
    }

    async fn transact(
        &mut self,
        partitions: &[(TopicPartition, TopicPlan)],
        max_ms: u64,
        commits: bool,
    ) -> Result<(), RequestError> {
        let workload = self.workload.clone();
        let (producer_id, producer_epoch) = self.init().await?;
        let mut last = None;
        for (id, topic) in partitions {
            last = Some((*id, self.write(*id, topic).await?));
        }
        let Some((id, end)) = last else { return Ok(()) };
        if workload.cluster.chance(50) {
            self.commit_offset_in_transaction(id, end).await?;
        }
        workload.pause(max_ms).await;
        let request = message!(EndTxnRequest {
            transactional_id: self.transactional_id.as_deref().unwrap_or("").into(),
            producer_id,
            producer_epoch,
            committed: commits,
        });
        let coordinator = workload.coordinator(TRANSACTIONS_TOPIC);
        let response = workload.ask_leader(coordinator, 5, &request, |it| it.error_code);
        let response = response.await?;
        self.producer = Some((response.producer_id, response.producer_epoch));
        self.next_sequence.clear();
        workload.count(if commits {
            "transactions committed"
        } else {
            "transactions aborted"
        });
        Ok(())
    }

    async fn init(&mut self) -> Result<(i64, i16), RequestError> {
        if let Some(producer) = self.producer {
            return Ok(producer);
        }
        let workload = &self.workload;
        let request = message!(InitProducerIdRequest {
            transactional_id: self.transactional_id.as_deref().map(Into::into),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
        });
        let coordinator = workload.coordinator(TRANSACTIONS_TOPIC);
        let response = workload.ask_leader(coordinator, 5, &request, |it| it.error_code);
        let response = response.await?;
        workload.record_producer_id(response.producer_id);
        self.next_sequence.clear();
        let producer = (response.producer_id, response.producer_epoch);
        Ok(*self.producer.insert(producer))
    }

    /// Writes a few records, and returns the offset after them.
    async fn write(&mut self, id: TopicPartition, topic: &TopicPlan) -> Result<i64, RequestError> {
        let write = self.prepare(id, topic).await?;
        self.produce(&write).await
    }

    async fn prepare(
        &mut self,
        id: TopicPartition,
        topic: &TopicPlan,
    ) -> Result<Write, RequestError> {
        let (producer, epoch) = self.init().await?;
        let (producer, epoch) = (ProducerId::new(producer), ProducerEpoch::new(epoch));
        let cluster = &self.workload.cluster;
        let sequence = self.next_sequence.entry(id).or_insert(0);
        let mut batch = BatchBuilder::new(Compression::None);
        batch = match self.transactional_id {
            Some(_) => batch.transactional(producer, epoch, *sequence),
            None => batch.idempotent(producer, epoch, *sequence),
        };
        let elapsed_ms = cluster.env.trace.elapsed().as_millis() as i64;
        // Not in the order of the offsets, which a search by time must cope with.
        let timestamp_ms = START_MS + elapsed_ms - cluster.rng.below(300) as i64;
        let mut values = Vec::new();
        for _ in 0..=cluster.rng.below(3) {
            // Keys go out of use, so that nothing repairs a lost value or a lost tombstone.
            let key = (elapsed_ms / 500 + cluster.rng.below(3) as i64).to_string();
            let is_tombstone = topic.cleanup == CleanupPolicy::Compaction && cluster.chance(30);
            let value = format!("{producer}.{epoch}.{sequence}");
            let value = (!is_tombstone).then(|| Bytes::from(value));
            batch = batch.record(timestamp_ms, Some(key.as_bytes()), value.as_deref());
            values.push(value.unwrap_or_default());
            *sequence += 1;
        }
        let transactional_id = self.transactional_id.as_deref().map(Into::into);
        let request = produce_request(id, transactional_id, batch.build());
        Ok(Write {
            id,
            request,
            values,
        })
    }

    async fn produce(&mut self, write: &Write) -> Result<i64, RequestError> {
        let workload = &self.workload;
        let response = workload.ask_leader(write.id, 13, &write.request, |it| {
            it.responses[0].partition_responses[0].error_code
        });
        let response = response.await.inspect_err(|_| self.producer = None)?;
        let base = response.responses[0].partition_responses[0].base_offset;
        workload.check_acknowledged(write.id, base, &write.values);
        Ok(base + write.values.len() as i64)
    }

    async fn commit_offset(&self, id: TopicPartition, offset: i64) {
        let workload = &self.workload;
        let partition = message!(OffsetCommitRequestPartition {
            partition_index: id.partition.get(),
            committed_offset: offset,
        });
        let request = message!(OffsetCommitRequest {
            group_id: self.group(id).as_str().into(),
            topics: vec![message!(OffsetCommitRequestTopic {
                topic_id: wire_id(id.topic),
                partitions: vec![partition],
            })],
        });
        let response =
            workload.ask_leader(workload.coordinator(OFFSETS_TOPIC), 10, &request, |it| {
                it.topics[0].partitions[0].error_code
            });
        if response.await.is_ok() {
            workload.count("offsets committed");
        }
    }

    async fn commit_offset_in_transaction(
        &mut self,
        id: TopicPartition,
        offset: i64,
    ) -> Result<(), RequestError> {
        let (producer_id, producer_epoch) = self.init().await?;
        let workload = &self.workload;
        let partition = message!(TxnOffsetCommitRequestPartition {
            partition_index: id.partition.get(),
            committed_offset: offset,
        });
        let request = message!(TxnOffsetCommitRequest {
            transactional_id: self.transactional_id.as_deref().unwrap_or("").into(),
            group_id: self.group(id).as_str().into(),
            producer_id,
            producer_epoch,
            topics: vec![message!(TxnOffsetCommitRequestTopic {
                topic_id: wire_id(id.topic),
                partitions: vec![partition],
            })],
        });
        let response =
            workload.ask_leader(workload.coordinator(OFFSETS_TOPIC), 6, &request, |it| {
                it.topics[0].partitions[0].error_code
            });
        response.await.map(drop)
    }

    /// The group for this partition. The records of offsets name a topic, and the group tells the
    /// checker which of the topics with that name.
    fn group(&self, id: TopicPartition) -> String {
        let role = self.transactional_id.as_deref().unwrap_or("writer");
        let group = format!("{role}-{}", &id.topic.uuid().simple().to_string()[..8]);
        let groups = &mut self.workload.history.lock().groups;
        groups.insert(group.clone(), id.topic);
        group
    }
}

impl Workload {
    /// Checks that the committed log has an acknowledged batch. Readers then check that it stays.
    fn check_acknowledged(&self, id: TopicPartition, base: i64, values: &[Bytes]) {
        let trace = &self.cluster.env.trace;
        trace.count("records acknowledged", values.len() as u64);
        self.check_partition(id, |partition| {
            let log = &partition.log;
            let is_known = log.has(base..base + values.len() as i64) && !partition.is_unclean;
            let mut acknowledged = (base..).zip(values).filter(|_| is_known);
            match acknowledged.find(|(offset, value)| log.value_at(*offset) != Some(value)) {
                Some((offset, value)) => Err(format!(
                    "{value:?} is acknowledged at offset {offset}, which has {:?}",
                    log.value_at(offset)
                )),
                None => Ok(()),
            }
        });
        self.history.lock().written.insert(id);
    }

    /// A restored cluster must not give out the ids of its source again (rule 20).
    fn record_producer_id(&self, id: i64) {
        self.history.lock().producer_ids.insert(id);
        if let Some(source) = &self.source
            && source.history.lock().producer_ids.contains(&id)
        {
            let violation = format!("the restored cluster gives out producer id {id} again");
            self.cluster.checker.report_violation(violation);
        }
    }
}
