//! The producers of a run. Like those of Kafka, they are idempotent, and send a batch again until it
//! is acknowledged.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, NodeId, ProducerEpoch, ProducerId, TopicPartition};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_core::log::{AppendError, LogAppendInfo};
use chronik_core::stream::{AckWaiter, Acks, Partition, PartitionError};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::checker::RecordValue;
use super::clock::START_MS;
use super::cluster::Cluster;
use super::machine::ServingNode;
use super::trace::note;

/// Maximum random addition to the timeout of a produce request.
const MAX_ACK_TIMEOUT_MS: u64 = 8_000;

pub(super) struct Producer {
    cluster: Arc<Cluster>,
    id: u64,
    acks: Acks,
    /// The next sequence number of each partition.
    next_sequence: BTreeMap<TopicPartition, u64>,
    /// The partitions that have acknowledged a batch. Before, the leader does not know the
    /// producer, and accepts any first sequence number. So the producer sends one batch at a time,
    /// as in Kafka.
    initialized: BTreeSet<TopicPartition>,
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
    result: Result<LogAppendInfo, PartitionError>,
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
            initialized: BTreeSet::new(),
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
            let id = ProducerId::new(self.id as i64);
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
    fn max_in_flight(&self, partition: TopicPartition) -> usize {
        if self.acks == Acks::All && self.initialized.contains(&partition) {
            self.cluster.env.scenario.max_in_flight
        } else {
            1
        }
    }

    /// Sends some batches to a partition. With acks=all, each is sent again until it is
    /// acknowledged. Otherwise it is sent once.
    async fn send_batches(&mut self, partition: TopicPartition, stop: &CancellationToken) {
        let max_in_flight = self.max_in_flight(partition);
        let mut remaining = if max_in_flight > 1 {
            1 + self.cluster.rng.below(3 * max_in_flight as u64)
        } else {
            1
        };
        // The batches in flight, in order. `None` for those that are done.
        let mut in_flight: VecDeque<Option<ProducerBatch>> = VecDeque::new();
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
            let results = self.send(partition, &unacknowledged).await;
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
        &mut self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        appended: LogAppendInfo,
        batch: Option<ProducerBatch>,
    ) {
        if let Some(ProducerBatch { values, .. }) = batch.filter(|_| self.acks == Acks::All) {
            self.initialized.insert(partition);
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
            match self.send(partition, &[&batch]).await.pop() {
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

    /// Sends batches to the leader, one after the other. Returns a result for each.
    async fn send(
        &mut self,
        partition: TopicPartition,
        batches: &[&ProducerBatch],
    ) -> Vec<SendResult> {
        let Some(leader) = self.leader(partition) else {
            self.leaders.remove(&partition);
            return self.results_without_response(partition, batches);
        };
        let (acks, cluster) = (self.acks, self.cluster.clone());
        let timeout = Duration::from_millis(500 + cluster.rng.below(MAX_ACK_TIMEOUT_MS));
        let produce = async |node: &ServingNode| {
            produce(&cluster, node, partition, batches, acks, timeout).await
        };
        let Ok(responses) = cluster.call(&leader, produce).await else {
            return self.results_without_response(partition, batches);
        };
        let lost_percent = cluster.env.scenario.lost_response_percent;
        let results = responses.into_iter().enumerate().map(|(index, response)| {
            if lost_percent > 0 && cluster.chance(lost_percent) {
                return self.retry_if_partition_exists(partition);
            }
            self.evaluate(partition, &leader, index == 0, response)
        });
        results.collect()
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
        match result {
            Ok(appended) => SendResult::Acknowledged(appended, epoch),
            // A deposed leader that does not know of its successor lacks the batches that the
            // successor has acknowledged.
            Err(PartitionError::Append(AppendError::OutOfOrderSequence { .. }))
                if !is_first || cluster.checker.has_acked_since(partition, epoch) =>
            {
                self.retry_if_partition_exists(partition)
            }
            // As in Kafka, a node forgets producers with its next start if their batches were
            // deleted from the log.
            Err(PartitionError::Append(AppendError::OutOfOrderSequence { .. }))
                if cluster.env.scenario.max_in_flight > 1
                    && cluster.checker.has_deleted(partition) =>
            {
                SendResult::GiveUp
            }
            Err(PartitionError::Append(AppendError::OutOfOrderSequence { expected, got })) => {
                if cluster.partitions().iter().any(|(it, _)| *it == partition) {
                    let violation = format!(
                        "node {} rejects sequence number {got} of producer {} for {partition:?} and expects {expected}, but all earlier batches were acknowledged",
                        leader.process.machine, self.id
                    );
                    cluster.checker.report_violation(violation);
                }
                SendResult::GiveUp
            }
            Err(PartitionError::Append(error @ (AppendError::DiskFull | AppendError::Closed))) => {
                note!(
                    cluster.env.trace,
                    "producer {} gets an error from node {}: {error}",
                    self.id,
                    leader.process.machine
                );
                self.retry_if_partition_exists(partition)
            }
            Err(PartitionError::Append(error)) => {
                cluster
                    .checker
                    .report_violation(format!("a valid batch is rejected: {error}"));
                SendResult::GiveUp
            }
            Err(_) => self.retry_if_partition_exists(partition),
        }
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

/// Passes the acknowledgement of a batch to the request that waits for it.
struct AckSender(Mutex<Option<oneshot::Sender<Result<(), PartitionError>>>>);

impl AckWaiter for AckSender {
    fn settled(&self, _slot: u32, outcome: Result<(), PartitionError>) {
        if let Some(sender) = self.0.lock().take() {
            // The request may have timed out.
            let _ = sender.send(outcome);
        }
    }
}

/// A batch that a node has received, and that waits for its acknowledgement unless it was rejected.
struct ReceivedBatch {
    epoch: Option<LeaderEpoch>,
    appended:
        Result<(LogAppendInfo, oneshot::Receiver<Result<(), PartitionError>>), PartitionError>,
    deadline: Instant,
}

impl ReceivedBatch {
    fn append(partition: &Partition, batch: &ProducerBatch, acks: Acks, timeout: Duration) -> Self {
        let epoch = partition.led_epoch();
        let accepted = chronik_core::stream::testing::append(partition, batch.bytes.clone(), acks);
        let appended = accepted.map(|accepted| {
            let (sender, acked) = oneshot::channel();
            let waiter = Arc::new(AckSender(Mutex::new(Some(sender))));
            partition.when_acked(&accepted, acks, waiter, 0);
            (accepted.appended, acked)
        });
        Self {
            epoch,
            appended,
            deadline: Instant::now() + timeout,
        }
    }

    async fn response(self) -> BatchResponse {
        let result = match self.appended {
            Err(error) => Err(error),
            Ok((appended, acked)) => match timeout_at(self.deadline, acked).await {
                Ok(Ok(outcome)) => outcome.map(|()| appended),
                // The request has timed out, or the partition was removed. For the producer this is
                // the same as NOT_LEADER, because it sends the batch again.
                Ok(Err(_)) | Err(_) => Err(PartitionError::NotLeader),
            },
        };
        BatchResponse {
            epoch: self.epoch,
            result,
        }
    }
}

/// Appends batches at a node, with a pause before each but the first, and waits for the
/// acknowledgements.
async fn produce(
    cluster: &Cluster,
    node: &ServingNode,
    id: TopicPartition,
    batches: &[&ProducerBatch],
    acks: Acks,
    timeout: Duration,
) -> Vec<BatchResponse> {
    let mut received = Vec::new();
    for (index, batch) in batches.iter().enumerate() {
        if index > 0 {
            let max_us = if cluster.chance(10) { 500_000 } else { 20_000 };
            sleep(Duration::from_micros(cluster.rng.below(max_us))).await;
        }
        let partition = node.partitions.get(&id).filter(|_| !node.has_ended());
        received.push(match partition {
            Some(partition) => ReceivedBatch::append(&partition, batch, acks, timeout),
            None => ReceivedBatch {
                epoch: None,
                appended: Err(PartitionError::NotLeader),
                deadline: Instant::now(),
            },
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
