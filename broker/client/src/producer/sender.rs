//! Sends the batches of one partition to its leader. At most five are in flight. After an error,
//! all of them are sent again in the same order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_base::record::batch::{BatchHeader, sequence_after};
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use kafka_wire::ProduceRequest;
use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_wire::produce_response::PartitionProduceResponse;
use kafka_wire_core::StrBytes;
use tokio::sync::OwnedSemaphorePermit;

use super::super::records::{self, ProducerPosition};
use super::super::retry::{RETRY_PAUSE, RETRY_TIMEOUT};
use super::super::{BrokerConnection, ClientError};
use super::accumulator::RecordAccumulator;
use super::rules::MISSING_KEY;
use super::{CachedMetadata, Delivery, ProducerContext, RequiredAcks};

/// The number of batches in flight. A broker detects duplicates among the last five batches of a
/// producer (KIP-98).
const MAX_IN_FLIGHT: usize = 5;
/// The newest Produce version with topic names. Newer versions have topic ids.
const NEWEST_VERSION_WITH_NAMES: i16 = 12;
/// How long the leader may wait for the other replicas, in ms.
const ACK_TIMEOUT_MS: i32 = 30_000;
/// If no response arrives for this time, the sender checks whether the leader has changed.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Sends the batches of one partition.
pub(super) struct Sender {
    partition: i32,
    accumulator: Arc<RecordAccumulator>,
    context: Arc<ProducerContext>,
}

/// An encoded batch that is not acknowledged yet.
struct InFlightBatch {
    data: Bytes,
    delivery: Delivery,
    /// The number that the producer has given each record.
    numbers: Vec<u64>,
    /// Whether an earlier attempt may have stored it.
    is_in_doubt: bool,
    /// Returned to the producer's buffer when the batch is acknowledged.
    _buffer: Option<OwnedSemaphorePermit>,
}

/// Why a batch was not acknowledged.
struct BatchError {
    error: ClientError,
    /// The index of the record in the batch that has caused it, if one has.
    record: Option<usize>,
}

impl From<ClientError> for BatchError {
    fn from(error: ClientError) -> Self {
        Self {
            error,
            record: None,
        }
    }
}

impl Sender {
    pub(super) fn new(
        partition: i32,
        accumulator: Arc<RecordAccumulator>,
        context: Arc<ProducerContext>,
    ) -> Self {
        Self {
            partition,
            accumulator,
            context,
        }
    }

    /// Sends batches until the accumulator is closed and empty, or until an error that a retry
    /// can't fix. The cached metadata is used for the first leader if it is as new as `opened`.
    pub(super) async fn run(self, opened: Instant) {
        let mut in_flight = VecDeque::new();
        if let Err(why) = self.send_all(opened, &mut in_flight).await {
            for batch in in_flight {
                self.give_up(batch, why.clone().into());
            }
            self.context
                .failures
                .lock()
                .first
                .get_or_insert((why, None));
            self.context.failed.notify_one();
            // Calls of `Producer::send` that wait for the buffer continue now, and return the
            // error.
            self.context.buffer.add_permits(super::BUFFER_BYTES);
        }
    }

    async fn send_all(
        &self,
        opened: Instant,
        in_flight: &mut VecDeque<InFlightBatch>,
    ) -> Result<(), ClientError> {
        let mut sequence = 0_i32;
        // A partition without records needs no leader.
        if !self.accumulator.wait_for_record().await {
            return Ok(());
        }
        let mut connection = match self.leader(opened).await {
            Err(why) if why.is_retriable() => self.find_leader(Instant::now(), why).await?,
            outcome => outcome?,
        };
        // When the first attempt failed since the last acknowledgement.
        let mut failing_since = None;
        loop {
            let mut responses = FuturesOrdered::new();
            let mut leader_check = tokio::time::Instant::now() + LEADER_CHECK_INTERVAL;
            for batch in &*in_flight {
                responses.push_back(self.produce(&connection, batch.data.clone()));
            }
            let failure: BatchError = loop {
                while in_flight.len() < MAX_IN_FLIGHT
                    && let Some(batch) = self.next_batch(&mut sequence)
                {
                    responses.push_back(self.produce(&connection, batch.data.clone()));
                    in_flight.push_back(batch);
                }
                if in_flight.is_empty() && self.accumulator.is_finished() {
                    return Ok(());
                }
                tokio::select! {
                    Some(response) = responses.next() => match response {
                        Ok(base_offset) => {
                            self.acknowledge(in_flight.pop_front(), base_offset);
                            failing_since = None;
                            leader_check = tokio::time::Instant::now() + LEADER_CHECK_INTERVAL;
                        }
                        Err(why) => break why,
                    },
                    () = tokio::time::sleep_until(leader_check), if !in_flight.is_empty() => {
                        if self.has_new_leader(&connection).await {
                            break ClientError::TimedOut {
                                request: "Produce",
                                address: connection.address().to_owned(),
                            }.into();
                        }
                        leader_check = tokio::time::Instant::now() + LEADER_CHECK_INTERVAL;
                    }
                    () = self.accumulator.changed(), if in_flight.len() < MAX_IN_FLIGHT => {}
                }
            };
            let error = failure.error.clone();
            if !error.is_retriable() {
                // The batches after a refused one are on their way, and may be stored.
                let mut next = Some(Err(failure));
                while let Some(outcome) = next {
                    match (in_flight.pop_front(), outcome) {
                        (batch, Ok(base_offset)) => self.acknowledge(batch, base_offset),
                        (Some(batch), Err(why)) => self.give_up(batch, why),
                        (None, Err(_)) => break,
                    }
                    next = responses.next().await;
                }
                return Err(error);
            }
            // The next iteration sends all batches in flight again. The leader ignores those that
            // it has already stored, because the producer is idempotent.
            drop(responses);
            for batch in &mut *in_flight {
                batch.is_in_doubt = true;
            }
            let since = *failing_since.get_or_insert_with(Instant::now);
            connection = self.find_leader(since, error).await?;
        }
    }

    /// Reports an acknowledged batch. Dropping it frees its part of the buffer.
    fn acknowledge(&self, batch: Option<InFlightBatch>, base_offset: i64) {
        let mut batch = batch
            .expect("a response belongs to the oldest batch in flight, because they are ordered");
        batch.delivery.base_offset = base_offset;
        (self.context.on_delivery)(&batch.delivery);
    }

    /// Reports a batch that will not be sent again.
    fn give_up(&self, batch: InFlightBatch, BatchError { error, record }: BatchError) {
        let is_refused = matches!(error, ClientError::Refused { .. }) && !error.is_retriable();
        let record = record.and_then(|index| batch.numbers.get(index).copied());
        let mut failures = self.context.failures.lock();
        failures.first.get_or_insert((error, record));
        if is_refused && !batch.is_in_doubt {
            failures.unwritten.extend(batch.numbers);
        } else {
            failures.in_doubt.extend(batch.numbers);
        }
    }

    /// Encodes the next batch of the accumulator.
    fn next_batch(&self, sequence: &mut i32) -> Option<InFlightBatch> {
        let batch = self.accumulator.pop()?;
        let producer = self
            .context
            .producer_id
            .map(|(id, epoch)| ProducerPosition {
                id,
                epoch,
                sequence: *sequence,
            });
        let data = records::encode(&batch.records, self.context.options.compression, producer);
        *sequence = sequence_after(*sequence, batch.records.len() as i32);
        Some(InFlightBatch {
            data,
            delivery: Delivery {
                partition: self.partition,
                base_offset: -1,
                queued_at: batch.queued_at,
            },
            numbers: batch.numbers,
            is_in_doubt: false,
            _buffer: batch.buffer,
        })
    }

    /// The connection to the leader, by metadata that was fetched at `not_before` or later.
    async fn leader(&self, not_before: Instant) -> Result<Arc<BrokerConnection>, ClientError> {
        let topic = {
            // Another sender may fetch the metadata while this one waits for the lock.
            let mut metadata = self.context.metadata.lock().await;
            if metadata.fetched_at < not_before {
                let fetched_at = Instant::now();
                *metadata = CachedMetadata {
                    fetched_at,
                    topic: Arc::new(self.context.client.topic(&self.context.topic).await?),
                };
            }
            metadata.topic.clone()
        };
        let leader = topic
            .partitions
            .binary_search_by_key(&self.partition, |partition| partition.index)
            .ok()
            .and_then(|position| topic.partitions[position].leader)
            .ok_or_else(|| ClientError::NoLeader {
                topic: self.context.topic.clone(),
                partition: self.partition,
            })?;
        self.context.client.leader(leader).await
    }

    /// Whether the partition's leader is another node than that of `connection`.
    async fn has_new_leader(&self, connection: &Arc<BrokerConnection>) -> bool {
        self.leader(Instant::now())
            .await
            .is_ok_and(|current| !Arc::ptr_eq(&current, connection))
    }

    /// Looks for the leader after an error. Gives up when sending has failed for the retry timeout.
    /// The time that records have waited in the queue does not count, because the input may be
    /// faster than the network.
    async fn find_leader(
        &self,
        failing_since: Instant,
        mut why: ClientError,
    ) -> Result<Arc<BrokerConnection>, ClientError> {
        while failing_since.elapsed() < RETRY_TIMEOUT {
            self.context.client.record_retry(&why);
            let failed_at = Instant::now();
            tokio::time::sleep(RETRY_PAUSE).await;
            match self.leader(failed_at).await {
                Ok(connection) => return Ok(connection),
                Err(error) if error.is_retriable() => why = error,
                Err(error) => return Err(error),
            }
        }
        Err(why)
    }

    /// Sends one batch. Returns the offset of its first record, or −1 with acks=0.
    async fn produce(
        &self,
        connection: &Arc<BrokerConnection>,
        data: Bytes,
    ) -> Result<i64, BatchError> {
        let partition_data = vec![message!(PartitionProduceData {
            index: self.partition,
            records: Some(data.clone())
        })];
        let name = StrBytes::from(self.context.topic.as_str());
        let acks = self.context.options.acks;
        let request = message!(ProduceRequest {
            acks: acks.code(),
            timeout_ms: ACK_TIMEOUT_MS,
            topic_data: vec![message!(TopicProduceData {
                name,
                partition_data
            })],
        });
        if acks == RequiredAcks::None {
            connection
                .send_without_response(NEWEST_VERSION_WITH_NAMES, &request)
                .await?;
            return Ok(-1);
        }
        let response = connection
            .send_up_to(NEWEST_VERSION_WITH_NAMES, &request)
            .await?;
        let mut partitions = response
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses);
        match partitions.next() {
            // A duplicate was stored by an earlier attempt.
            Some(partition)
                if [ErrorCode::None, ErrorCode::DuplicateSequenceNumber]
                    .map(ErrorCode::code)
                    .contains(&partition.error_code) =>
            {
                Ok(partition.base_offset)
            }
            Some(partition) => Err(self.refusal(partition, &data)),
            None => {
                let why = "the response has no partition";
                Err(self
                    .refused(ErrorCode::UnknownServerError.code(), Some(why))
                    .into())
            }
        }
    }

    fn refused(&self, code: i16, message: Option<&str>) -> ClientError {
        let topic = &self.context.topic;
        ClientError::refused(
            format!("produce to {topic}-{}", self.partition),
            code,
            message,
        )
        .needs(AclOperation::Write, ResourceType::Topic, topic)
    }

    /// Explains why the broker has refused a batch, and finds the record that is to blame.
    fn refusal(&self, response: &PartitionProduceResponse, batch: &Bytes) -> BatchError {
        let error = |message| self.refused(response.error_code, message);
        if let Some(first) = response.record_errors.first() {
            let message = first.batch_index_error_message.as_deref();
            let lacks_key = message.is_some_and(|it| it.starts_with("Compacted topic"));
            return BatchError {
                error: error(if lacks_key {
                    Some(MISSING_KEY)
                } else {
                    message
                }),
                record: usize::try_from(first.batch_index).ok(),
            };
        }
        if response.error_code != ErrorCode::MessageTooLarge.code() {
            return error(response.error_message.as_deref()).into();
        }
        let count = BatchHeader::read(batch).map_or(0, |header| header.count);
        let what = match count {
            1 => "the record".to_owned(),
            _ => format!("a batch of {count} records"),
        };
        let message = format!(
            "{what} takes {} bytes, which is more than the topic's max.message.bytes",
            batch.len()
        );
        BatchError {
            error: self.refused(response.error_code, Some(&message)),
            record: (count == 1).then_some(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use kafka_wire::describe_configs_response::DescribeConfigsResult;
    use kafka_wire::produce_response::TopicProduceResponse;
    use kafka_wire::{
        DescribeConfigsRequest, DescribeConfigsResponse, KafkaRequest, MetadataRequest,
        ProduceResponse,
    };

    use super::super::super::NetworkClient;
    use super::super::super::mock_broker::{MockBroker, MockRequest, Reaction};
    use super::super::super::records::ProducerRecord;
    use super::super::{Producer, ProducerOptions};
    use super::*;

    /// Answers the Produce requests with these codes in turn, or closes the connection for `None`.
    fn answer(codes: Vec<Option<ErrorCode>>) -> impl Fn(&MockRequest) -> Reaction {
        let next = AtomicUsize::new(0);
        move |request| {
            if request.api == MetadataRequest::API_KEY {
                request.respond_with_metadata()
            } else if request.api == DescribeConfigsRequest::API_KEY {
                let results = vec![DescribeConfigsResult::default()];
                request.respond::<DescribeConfigsRequest>(&message!(DescribeConfigsResponse {
                    results
                }))
            } else if let Some(code) = codes[next.fetch_add(1, Ordering::Relaxed)] {
                let partition_responses = vec![message!(PartitionProduceResponse {
                    error_code: code.code()
                })];
                let responses = vec![message!(TopicProduceResponse {
                    partition_responses
                })];
                request.respond::<ProduceRequest>(&message!(ProduceResponse { responses }))
            } else {
                Reaction::CloseConnection
            }
        }
    }

    #[tokio::test]
    async fn the_batches_after_a_refused_one_are_reported_with_their_own_outcomes() {
        let (stored, refused) = (Some(ErrorCode::None), Some(ErrorCode::MessageTooLarge));
        let broker = MockBroker::start(answer(vec![stored, refused, stored, refused, None])).await;
        let client = NetworkClient::connect(&broker.address()).await;
        let client = client.expect("the mock broker accepts connections");
        let options = ProducerOptions {
            acks: RequiredAcks::Leader,
            batch_bytes: 0,
            ..ProducerOptions::default()
        };
        let producer = Producer::open(client, "t", options, Arc::new(|_| ())).await;
        let producer = producer.expect("the mock broker has the topic");
        // The sender runs only afterwards, on the same thread, and sends five batches at once.
        for _ in 0..5 {
            let sent = producer.send(ProducerRecord::default()).await;
            sent.expect("the buffer has room");
        }
        let report = producer.finish().await;
        assert_eq!(report.invalid_record, Some(2));
        assert_eq!(report.written, [1..=1, 3..=3]);
        assert_eq!(report.in_doubt, std::slice::from_ref(&(5..=5)));
    }

    #[tokio::test]
    async fn records_that_have_waited_long_are_sent_again_after_a_failure() {
        let broker = MockBroker::start(answer(vec![None, Some(ErrorCode::None)])).await;
        let client = NetworkClient::connect(&broker.address()).await;
        let client = client.expect("the mock broker accepts connections");
        let options = ProducerOptions {
            acks: RequiredAcks::Leader,
            ..ProducerOptions::default()
        };
        let producer = Producer::open(client, "t", options, Arc::new(|_| ())).await;
        let producer = producer.expect("the mock broker has the topic");
        let sent = producer.send(ProducerRecord::default()).await;
        sent.expect("the buffer has room");
        producer.accumulators[0].age(RETRY_TIMEOUT);
        let closed = producer.close().await;
        closed.expect("the second attempt succeeds");
    }
}
