//! The producers of a run. Like those of Kafka, they are idempotent, and send a batch again until it
//! is acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId, TopicPartition};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_core::log::LogAppendInfo;
use chronik_core::stream::Acks;
use chronik_kafka::session::Session;
use chronik_kafka::testing::{decoded, encoded};
use chronik_protocol::{ErrorCode, ResponseBody};
use futures::future::BoxFuture;
use kafka_wire::{KafkaRequest as _, ProduceRequest, ProduceResponse};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::checker::RecordValue;
use super::clock::START_MS;
use super::cluster::Cluster;
use super::machine::ServingNode;
use super::requests::{CLIENT_ADDRESS, is_retriable, produce_request, start};
use super::trace::note;

/// Maximum random addition to the timeout of a produce request.
const MAX_ACK_TIMEOUT_MS: u64 = 8_000;
const PRODUCE_VERSION: i16 = 13;
/// No other cluster gives out the producer ids from here on.
const FIRST_PRODUCER_ID: i64 = 1 << 41;
/// A producer that starts again adds this to its id.
const RESTART_STEP: u64 = 10_000;

pub(super) struct Producer {
    cluster: Arc<Cluster>,
    id: u64,
    acks: Acks,
    /// The next sequence number of each partition.
    next_sequence: BTreeMap<TopicPartition, u64>,
    /// The supposed leader of each partition.
    leaders: BTreeMap<TopicPartition, i32>,
}

/// What a producer concludes from the response to a batch, or from the lack of one.
enum SendResult {
    Acknowledged(LogAppendInfo, LeaderEpoch),
    /// The batch may have been appended or not, so it must be sent again.
    Retry,
    /// The batch cannot be acknowledged any more, for example because its topic was deleted.
    GiveUp,
}

/// The response of a node to a batch.
struct BatchResponse {
    /// The epoch in which the node was the leader when it received the batch.
    epoch: Option<LeaderEpoch>,
    /// An error is its code.
    result: Result<LogAppendInfo, i16>,
}

struct ProducerBatch {
    values: Vec<RecordValue>,
    bytes: Bytes,
}

impl Producer {
    pub(super) fn new(cluster: Arc<Cluster>, id: u64, acks: Acks) -> Self {
        Self {
            cluster,
            id,
            acks,
            next_sequence: BTreeMap::new(),
            leaders: BTreeMap::new(),
        }
    }

    /// Writes to random partitions until `stop`.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let partitions = self.cluster.partitions();
            if !partitions.is_empty() {
                let index = self.cluster.rng.below(partitions.len() as u64) as usize;
                self.send_batches(partitions[index].0, &stop).await;
            }
            if self.max_in_flight() > 1 && self.cluster.chance(10) {
                // So that faults meet the first batches of producers.
                self.id += RESTART_STEP;
                self.next_sequence.clear();
            }
            let pause = Duration::from_micros(self.cluster.rng.below(80_000));
            if stop.run_until_cancelled(sleep(pause)).await.is_none() {
                return;
            }
        }
    }

    fn next_batch(&mut self, partition: TopicPartition) -> ProducerBatch {
        let rng = &self.cluster.rng;
        let sequence = self.next_sequence.entry(partition).or_insert(0);
        let count = 1 + rng.below(3);
        let values: Vec<_> = (*sequence..*sequence + count)
            .map(|number| RecordValue {
                producer: self.id,
                number,
                key: rng.below(self.cluster.env.scenario.keys) as u8,
            })
            .collect();
        let now_ms = START_MS + self.cluster.env.trace.elapsed().as_millis() as i64;
        let mut builder = BatchBuilder::new(Compression::None);
        if self.acks == Acks::All {
            let id = ProducerId::new(FIRST_PRODUCER_ID + self.id as i64);
            builder = builder.idempotent(id, ProducerEpoch::new(0), *sequence as i32);
        }
        for value in &values {
            let bytes = value.encode(rng.below(150) as usize);
            builder = builder.record(now_ms, Some(&[value.key]), Some(&bytes));
        }
        *sequence += count;
        ProducerBatch {
            values,
            bytes: builder.build(),
        }
    }

    /// Maximum number of unacknowledged batches of a partition.
    fn max_in_flight(&self) -> usize {
        if self.acks == Acks::All {
            self.cluster.env.scenario.max_in_flight
        } else {
            1
        }
    }

    /// Sends some batches to a partition. With acks=all, each is sent again until it is
    /// acknowledged. Otherwise it is sent once.
    async fn send_batches(&mut self, partition: TopicPartition, stop: &CancellationToken) {
        let max_in_flight = self.max_in_flight();
        let mut remaining = if max_in_flight > 1 {
            1 + self.cluster.rng.below(3 * max_in_flight as u64)
        } else {
            1
        };
        // The batches in flight, in order. `None` for those that are done.
        let mut in_flight: VecDeque<Option<ProducerBatch>> = VecDeque::new();
        // Java's producer sends new batches to a new leader while an earlier one waits at the old leader.
        let is_new = !self.next_sequence.contains_key(&partition);
        let mut is_first_lost = is_new && remaining > 1 && self.cluster.chance(20);
        loop {
            while in_flight.pop_front_if(|batch| batch.is_none()).is_some() {}
            while remaining > 0 && in_flight.len() < max_in_flight {
                in_flight.push_back(Some(self.next_batch(partition)));
                remaining -= 1;
            }
            if in_flight.is_empty() {
                return;
            }
            let unacknowledged: Vec<_> = in_flight.iter().flatten().collect();
            let lost = usize::from(std::mem::take(&mut is_first_lost));
            let results = self.send(partition, &unacknowledged, lost).await;
            let mut needs_retry = false;
            for (batch, result) in in_flight
                .iter_mut()
                .filter(|batch| batch.is_some())
                .zip(results)
            {
                match result {
                    SendResult::Acknowledged(appended, epoch) => {
                        self.record_acked(partition, epoch, appended, batch.take());
                    }
                    SendResult::GiveUp => *batch = None,
                    SendResult::Retry if self.acks != Acks::All => return,
                    SendResult::Retry => needs_retry = true,
                }
            }
            if needs_retry {
                self.leaders.remove(&partition);
                let pause = Duration::from_millis(20 + self.cluster.rng.below(200));
                // If the producer stops now, the batches stay unacknowledged.
                if stop.run_until_cancelled(sleep(pause)).await.is_none() {
                    return;
                }
            }
        }
    }

    fn record_acked(
        &self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        appended: LogAppendInfo,
        batch: Option<ProducerBatch>,
    ) {
        if let Some(ProducerBatch { values, .. }) = batch.filter(|_| self.acks == Acks::All) {
            self.cluster
                .checker
                .record_acked(partition, epoch, appended, &values);
        }
    }

    /// Sends one batch until it is acknowledged. Returns `false` if this takes longer than
    /// `timeout`.
    pub(super) async fn write_within(
        &mut self,
        partition: TopicPartition,
        timeout: Duration,
    ) -> bool {
        let batch = self.next_batch(partition);
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            match self.send(partition, &[&batch], 0).await.pop() {
                Some(SendResult::Acknowledged(appended, epoch)) => {
                    self.record_acked(partition, epoch, appended, Some(batch));
                    return true;
                }
                Some(SendResult::GiveUp) | None => return false,
                Some(SendResult::Retry) => {
                    self.leaders.remove(&partition);
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
        false
    }

    /// The supposed leader of a partition. If none is known, a random node is asked.
    fn leader(&mut self, partition: TopicPartition) -> Option<Arc<ServingNode>> {
        let cluster = &self.cluster;
        let leader = self.leaders.get(&partition).copied().or_else(|| {
            let node = cluster.random_serving_node()?;
            let image = chronik_core::metadata::MetadataPlane::image(&*node.raft);
            image.partition(&partition)?.leader.map(NodeId::get)
        })?;
        let node = cluster.machines.get(leader as usize)?.serving_node()?;
        self.leaders.insert(partition, leader);
        Some(node)
    }

    /// Sends batches to the leader, one after the other, except the first `lost` ones. Returns a result for
    /// each.
    async fn send(
        &mut self,
        partition: TopicPartition,
        batches: &[&ProducerBatch],
        lost: usize,
    ) -> Vec<SendResult> {
        let Some(leader) = self.leader(partition) else {
            self.leaders.remove(&partition);
            return self.results_without_response(partition, batches);
        };
        let (acks, cluster) = (self.acks, self.cluster.clone());
        let timeout = Duration::from_millis(500 + cluster.rng.below(MAX_ACK_TIMEOUT_MS));
        let produce = async |node: &ServingNode| {
            produce(&cluster, node, partition, &batches[lost..], acks, timeout).await
        };
        let Ok(responses) = cluster.call(&leader, produce).await else {
            return self.results_without_response(partition, batches);
        };
        let lost_percent = cluster.env.scenario.lost_response_percent;
        let results = responses.into_iter().enumerate().map(|(index, response)| {
            if lost_percent > 0 && cluster.chance(lost_percent) {
                return self.retry_if_partition_exists(partition);
            }
            self.evaluate(partition, &leader, lost + index == 0, response)
        });
        let mut all = self.results_without_response(partition, &batches[..lost]);
        all.extend(results);
        all
    }

    /// Decides what a response means. `is_first` if all earlier batches were acknowledged.
    fn evaluate(
        &self,
        partition: TopicPartition,
        leader: &ServingNode,
        is_first: bool,
        response: BatchResponse,
    ) -> SendResult {
        let cluster = &self.cluster;
        let BatchResponse {
            epoch: Some(epoch),
            result,
        } = response
        else {
            return self.retry_if_partition_exists(partition);
        };
        let code = match result {
            Ok(appended) => return SendResult::Acknowledged(appended, epoch),
            Err(code) => code,
        };
        let (node, id) = (leader.process.machine, self.id);
        if code == ErrorCode::KafkaStorageError.code() {
            note!(
                cluster.env.trace,
                "producer {id} gets a storage error from node {node}"
            );
        }
        if is_retriable(code) {
            return self.retry_if_partition_exists(partition);
        }
        if code != ErrorCode::OutOfOrderSequenceNumber.code() {
            let violation = format!("a valid batch is rejected with error {code}");
            cluster.checker.report_violation(violation);
            return SendResult::GiveUp;
        }
        // A deposed leader that does not know of its successor lacks the batches that the successor has
        // acknowledged.
        if !is_first || cluster.checker.has_acked_since(partition, epoch) {
            return self.retry_if_partition_exists(partition);
        }
        // A replica that begins at the log start knows only the later ones of a producer's batches.
        let may_be_deleted = self.max_in_flight() > 1 && cluster.checker.has_deleted(partition);
        if !may_be_deleted && cluster.partitions().iter().any(|(it, _)| *it == partition) {
            cluster.checker.report_violation(format!(
                "node {node} rejects a batch of producer {id} for {partition:?} as out of order, but all earlier batches were acknowledged"
            ));
        }
        SendResult::GiveUp
    }

    fn results_without_response(
        &self,
        partition: TopicPartition,
        batches: &[&ProducerBatch],
    ) -> Vec<SendResult> {
        batches
            .iter()
            .map(|_| self.retry_if_partition_exists(partition))
            .collect()
    }

    fn retry_if_partition_exists(&self, partition: TopicPartition) -> SendResult {
        let exists = self
            .cluster
            .partitions()
            .iter()
            .any(|(it, _)| *it == partition);
        if exists {
            SendResult::Retry
        } else {
            SendResult::GiveUp
        }
    }
}

/// A batch that a node has received, and whose response may wait for the acknowledgement.
struct ReceivedBatch {
    epoch: Option<LeaderEpoch>,
    records: u64,
    response: Option<BoxFuture<'static, Option<ResponseBody>>>,
    deadline: Instant,
}

impl ReceivedBatch {
    async fn response(self) -> BatchResponse {
        let body = match self.response {
            Some(response) => timeout_at(self.deadline, response).await.ok().flatten(),
            None => None,
        };
        let result = body.map_or(Err(ErrorCode::RequestTimedOut.code()), |body| {
            let response: ProduceResponse = decoded(&body, PRODUCE_VERSION);
            let partition = &response.responses[0].partition_responses[0];
            if partition.error_code != 0 {
                return Err(partition.error_code);
            }
            let base_offset = Offset::new(partition.base_offset);
            // The topics have their producers' timestamps, so only a retry gets one.
            let log_append_time_ms = Some(partition.log_append_time_ms).filter(|ms| *ms >= 0);
            Ok(LogAppendInfo {
                base_offset,
                end_offset: base_offset.plus(self.records),
                log_append_time_ms,
                duplicate: log_append_time_ms.is_some(),
            })
        });
        BatchResponse {
            epoch: self.epoch,
            result,
        }
    }
}

/// Sends batches to a node on one connection, with a pause before each but the first, and waits for the
/// responses.
async fn produce(
    cluster: &Cluster,
    node: &ServingNode,
    id: TopicPartition,
    batches: &[&ProducerBatch],
    acks: Acks,
    timeout: Duration,
) -> Vec<BatchResponse> {
    let (session, mut received) = (Session::anonymous(CLIENT_ADDRESS), Vec::new());
    for (index, batch) in batches.iter().enumerate() {
        if index > 0 {
            let max_us = if cluster.chance(10) { 500_000 } else { 20_000 };
            sleep(Duration::from_micros(cluster.rng.below(max_us))).await;
        }
        let epoch = node.partitions.get(&id).and_then(|it| it.led_epoch());
        let mut request = produce_request(id, None, batch.bytes.clone());
        request.acks = if acks == Acks::All { -1 } else { 1 };
        request.timeout_ms = timeout.as_millis() as i32;
        let (key, body) = (
            ProduceRequest::API_KEY.value(),
            encoded(&request, PRODUCE_VERSION),
        );
        let response = if node.has_ended() {
            None
        } else {
            start(node, session.clone(), key, PRODUCE_VERSION, body).await
        };
        received.push(ReceivedBatch {
            epoch,
            records: batch.values.len() as u64,
            response,
            deadline: Instant::now() + timeout,
        });
    }
    let mut responses = Vec::new();
    for batch in received {
        responses.push(batch.response().await);
    }
    if let Some(partition) = node.partitions.get(&id) {
        cluster
            .checker
            .record_log_start(id, partition.offsets().log_start);
    }
    responses
}
