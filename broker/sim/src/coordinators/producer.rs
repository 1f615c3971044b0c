//! Transactional producers of both protocol versions. They write records and offsets, and then
//! commit, abort, crash, or stall beyond the timeout of the transaction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use chronik_base::record::{BatchBuilder, Compression, TransactionResult};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_wire::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_wire::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    ProduceRequest, RequestResponsePair, TxnOffsetCommitRequest,
};
use tokio::time::{Instant, timeout};

use super::Workload;
use super::checker::{ProducerIdAndEpoch, WriteId};
use super::client::{Client, CoordinatorType, Destination};
use super::plan::{SCRATCH_TOPIC, TOPIC};
use super::reader::fetch_offsets;
use crate::clock::START_MS;

/// The name under which a run counts confirmed commits.
pub(super) const COMMITS: &str = "transactions committed";
const TRANSACTION_TIMEOUT_MS: u64 = 1_000;
/// How long a request is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(3);
/// What a new producer sends in InitProducerId.
const NO_PRODUCER: ProducerIdAndEpoch = (-1, -1);

/// A transactional id. It is also the name of the group whose offsets its transactions commit.
pub(super) fn transactional_id(number: u64) -> String {
    format!("copier-{number}")
}

pub(super) struct TransactionalProducer {
    workload: Arc<Workload>,
    client: Client,
    id: String,
    is_tv2: bool,
    producer: ProducerIdAndEpoch,
    /// Whether InitProducerId must come before the next transaction.
    needs_epoch: bool,
    /// Whether the producer has kept its epoch although a request was late. In TV1 such a request
    /// can become part of a later transaction, or end it, and no broker can tell.
    is_exposed: bool,
    next_sequence: BTreeMap<TopicPartition, i32>,
}

impl TransactionalProducer {
    pub(super) fn new(workload: &Arc<Workload>, number: u64, role: &str) -> Self {
        let id = transactional_id(number);
        Self {
            workload: workload.clone(),
            client: Client::new(workload.clone(), format!("the {role} of {id}")),
            id,
            is_tv2: false,
            producer: NO_PRODUCER,
            needs_epoch: true,
            is_exposed: false,
            next_sequence: BTreeMap::new(),
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            self.workload.pause(200).await;
            self.attempt().await;
        }
    }

    pub(super) async fn run_rarely(mut self) {
        loop {
            self.workload.pause(1_200).await;
            self.attempt().await;
        }
    }

    /// Runs transactions until one has committed.
    pub(super) async fn commit_one(mut self) {
        while self.attempt().await != Some(TransactionResult::Commit) {}
    }

    /// Runs a transaction. If that fails, the producer either asks for the epoch after its own, or
    /// starts again as a new one.
    async fn attempt(&mut self) -> Option<TransactionResult> {
        let result = self.transact().await;
        if result.is_none() {
            self.needs_epoch = true;
            if self.workload.cluster.chance(50) {
                self.producer = NO_PRODUCER;
            }
        }
        result
    }

    async fn transact(&mut self) -> Option<TransactionResult> {
        let workload = self.workload.clone();
        if self.needs_epoch {
            self.init().await?;
        }
        let number = (workload.history.lock().transactions).begin(&self.id, self.producer);
        self.report_exposure(number);
        let text = format!("begins transaction {number} as {:?}", self.producer);
        self.client.note(&text);
        let is_written = self.write(number).await.is_some();
        if workload.fault(5) {
            self.client.note("stalls");
            workload.stall(2 * TRANSACTION_TIMEOUT_MS).await;
        }
        if workload.fault(5) {
            self.client.note("abandons its transaction");
            return None;
        }
        let result = if is_written && !workload.fault(20) {
            TransactionResult::Commit
        } else {
            TransactionResult::Abort
        };
        let had_late_requests = self.client.has_late_requests();
        if workload.fault(8) {
            let patience = Duration::from_millis(workload.cluster.rng.below(20));
            timeout(patience, self.end(number, result)).await.ok()??;
        } else {
            self.end(number, result).await?;
        }
        if !self.is_tv2 {
            let is_at_risk = had_late_requests || self.client.has_late_requests();
            // After a failed write the next sequence is unknown.
            self.needs_epoch = !is_written || (is_at_risk && !workload.fault(20));
            self.is_exposed |= is_at_risk && !self.needs_epoch;
            self.report_exposure(number);
        }
        if workload.cluster.chance(30) {
            fetch_offsets(&mut self.client, &self.id).await;
        }
        Some(result)
    }

    fn report_exposure(&self, number: usize) {
        if self.is_exposed {
            self.workload.history.lock().transactions.exempt(number);
        }
    }

    async fn init(&mut self) -> Option<()> {
        if self.producer == NO_PRODUCER {
            self.is_tv2 = self.workload.cluster.chance(self.workload.plan.tv2_percent);
        }
        let request = message!(InitProducerIdRequest {
            transactional_id: Some(self.id.as_str().into()),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS as i32,
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
        });
        let response = self.ask_coordinator(&request, |it| it.error_code).await?;
        self.enter_epoch((response.producer_id, response.producer_epoch));
        let version = if self.is_tv2 { 2 } else { 1 };
        let text = format!("is initialised as {:?} with TV{version}", self.producer);
        self.client.note(&text);
        Some(())
    }

    fn enter_epoch(&mut self, producer: ProducerIdAndEpoch) {
        let name = &self.client.name;
        self.workload
            .check(|history| history.transactions.record_epoch(producer, name));
        self.producer = producer;
        (self.needs_epoch, self.is_exposed) = (false, false);
        self.next_sequence.clear();
    }

    /// Writes the records and offsets of a transaction. `None` if it must be aborted.
    async fn write(&mut self, number: usize) -> Option<()> {
        let workload = self.workload.clone();
        let cluster = &workload.cluster;
        let mut partitions: Vec<_> = (0..=cluster.rng.below(3))
            .map(|_| (TOPIC, workload.random_partition()))
            .collect();
        if workload.fault(50) {
            let scratch = cluster.partitions_of_topic(SCRATCH_TOPIC);
            partitions.extend(scratch.into_iter().map(|id| (SCRATCH_TOPIC, id)));
        }
        let aborts_early = workload.fault(workload.plan.early_abort_percent);
        for (index, &(topic, partition)) in partitions.iter().enumerate() {
            if !self.is_tv2 && !partitions[..index].contains(&(topic, partition)) {
                self.add_partition(topic, partition).await?;
            }
            let produce = self.produce(number, topic, partition);
            if aborts_early && index + 1 == partitions.len() {
                let patience = Duration::from_millis(cluster.rng.below(10));
                timeout(patience, produce).await.ok()??;
            } else {
                produce.await?;
            }
        }
        if cluster.chance(60) {
            self.commit_offset(number).await?;
        }
        Some(())
    }

    async fn add_partition(&mut self, topic: &str, partition: TopicPartition) -> Option<()> {
        let request = message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.as_str().into(),
            v3_and_below_producer_id: self.producer.0,
            v3_and_below_producer_epoch: self.producer.1,
            v3_and_below_topics: vec![message!(AddPartitionsToTxnTopic {
                name: topic.into(),
                partitions: vec![partition.partition.get()],
            })],
        });
        let response = self.ask_coordinator(&request, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        response.await.map(drop)
    }

    async fn produce(&mut self, number: usize, topic: &str, id: TopicPartition) -> Option<()> {
        let write = self.next_write(number);
        let sequence = self.next_sequence.entry(id).or_insert(0);
        let (producer, epoch) = self.producer;
        let now_ms = START_MS + self.workload.cluster.env.trace.elapsed().as_millis() as i64;
        let bytes = write.to_be_bytes();
        let batch = BatchBuilder::new(Compression::None)
            .transactional(
                ProducerId::new(producer),
                ProducerEpoch::new(epoch),
                *sequence,
            )
            .record(now_ms, Some(&bytes), Some(&bytes));
        *sequence += 1;
        let partition = message!(PartitionProduceData {
            index: id.partition.get(),
            records: Some(batch.build()),
        });
        let request = message!(ProduceRequest {
            transactional_id: Some(self.id.as_str().into()),
            acks: -1,
            timeout_ms: 1_000,
            topic_data: vec![message!(TopicProduceData {
                name: topic.into(),
                partition_data: vec![partition],
            })],
        });
        let version = if self.is_tv2 { 12 } else { 10 };
        let leader = Destination::Leader(id);
        repeat(&mut self.client, leader, version, &request, |it| {
            it.responses[0].partition_responses[0].error_code
        })
        .await?;
        if topic == TOPIC {
            let mut history = self.workload.history.lock();
            history.transactions.record_acked(write);
        }
        Some(())
    }

    async fn commit_offset(&mut self, number: usize) -> Option<()> {
        if !self.is_tv2 {
            let request = message!(AddOffsetsToTxnRequest {
                transactional_id: self.id.as_str().into(),
                producer_id: self.producer.0,
                producer_epoch: self.producer.1,
                group_id: self.id.as_str().into(),
            });
            self.ask_coordinator(&request, |it| it.error_code).await?;
        }
        let write = self.next_write(number);
        let partition = message!(TxnOffsetCommitRequestPartition {
            partition_index: self.workload.random_partition().partition.get(),
            committed_offset: write,
        });
        let request = message!(TxnOffsetCommitRequest {
            transactional_id: self.id.as_str().into(),
            group_id: self.id.as_str().into(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            topics: vec![message!(TxnOffsetCommitRequestTopic {
                name: TOPIC.into(),
                partitions: vec![partition],
            })],
        });
        let version = self.version();
        let group = Destination::Coordinator(CoordinatorType::Group, &self.id);
        repeat(&mut self.client, group, version, &request, |it| {
            it.topics[0].partitions[0].error_code
        })
        .await?;
        self.workload.history.lock().offsets.record_acked(write);
        Some(())
    }

    async fn end(&mut self, number: usize, result: TransactionResult) -> Option<()> {
        let workload = self.workload.clone();
        let committed = result == TransactionResult::Commit;
        if committed {
            workload.history.lock().transactions.request_commit(number);
        }
        let text = format!("{result:?} of transaction {number}");
        self.client.note(&format!("asks for the {text}"));
        let request = message!(EndTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            committed,
        });
        let response = self.ask_coordinator(&request, |it| it.error_code).await?;
        self.client.note(&format!("is told of the {text}"));
        if committed {
            workload.check(|history| history.transactions.confirm_commit(number));
            workload.count(COMMITS);
        } else {
            workload.count("transactions aborted");
        }
        if self.is_tv2 {
            self.enter_epoch((response.producer_id, response.producer_epoch));
        }
        Some(())
    }

    fn next_write(&self, number: usize) -> WriteId {
        let mut history = self.workload.history.lock();
        let write = history.next_write();
        history.transactions.add_write(number, write);
        write
    }

    /// The version of the requests to coordinators.
    fn version(&self) -> i16 {
        if self.is_tv2 { 5 } else { 3 }
    }

    async fn ask_coordinator<R: RequestResponsePair>(
        &mut self,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        let version = self.version();
        let coordinator = Destination::Coordinator(CoordinatorType::Transaction, &self.id);
        repeat(&mut self.client, coordinator, version, request, error_code).await
    }
}

/// Sends a request until it succeeds. `None` if it is refused, or takes too long.
async fn repeat<R: RequestResponsePair>(
    client: &mut Client,
    to: Destination<'_>,
    version: i16,
    request: &R,
    error_code: fn(&R::Response) -> i16,
) -> Option<R::Response> {
    let deadline = Instant::now() + DELIVERY_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(answer) = client.request(to, version, request, error_code).await {
            return (answer.error == ErrorCode::None).then_some(answer.response);
        }
    }
    None
}
