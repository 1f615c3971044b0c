//! The producer. Each partition has a `RecordAccumulator`, which collects records into batches,
//! and a `Sender`, which sends the batches to the partition's leader in order.
//!
//! With acks=all the producer is idempotent (KIP-98), so that a batch that is sent twice is stored
//! once.

mod accumulator;
mod report;
mod rules;
mod sender;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use accumulator::RecordAccumulator;
use chronik_base::ids::{InvalidId, ProducerEpoch, ProducerId};
use chronik_base::record::Compression;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::InitProducerIdRequest;
use parking_lot::Mutex;
pub use report::DeliveryReport;
use report::Failures;
pub use rules::{TopicRules, is_missing_key};
use sender::Sender;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;

use super::error::check;
use super::records::ProducerRecord;
use super::retry::retry;
use super::{ClientError, NetworkClient, TopicMetadata};

/// The size of the buffer for unacknowledged records, in bytes.
const BUFFER_BYTES: usize = 32 << 20;
/// The size of the records without a key that go to the same partition in a row. It is the default
/// of Kafka's `batch.size`.
const STICKY_BYTES: usize = 16 << 10;

/// Which replicas must acknowledge a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequiredAcks {
    /// No replica. Lost batches are not noticed.
    None,
    Leader,
    /// All in-sync replicas. The producer is idempotent.
    All,
}

impl RequiredAcks {
    /// The value in a Produce request.
    pub const fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct ProducerOptions {
    pub acks: RequiredAcks,
    pub compression: Compression,
    /// The approximate size of a batch before compression, in bytes. Batches are smaller if the
    /// topic's `max.message.bytes` is.
    pub batch_bytes: usize,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: RequiredAcks::All,
            compression: Compression::None,
            batch_bytes: 256 << 10,
        }
    }
}

/// An acknowledged batch.
#[derive(Debug)]
pub struct Delivery {
    pub partition: i32,
    /// The offset of the first record; −1 with acks=0.
    pub base_offset: i64,
    /// When each record was passed to the producer.
    pub queued_at: Vec<Instant>,
}

/// Is called for each acknowledged batch.
pub type DeliveryCallback = Arc<dyn Fn(&Delivery) + Send + Sync>;

/// The state that the senders of a producer share.
struct ProducerContext {
    client: Arc<NetworkClient>,
    topic: String,
    options: ProducerOptions,
    /// Set if the producer is idempotent.
    producer_id: Option<(ProducerId, ProducerEpoch)>,
    /// The free bytes of the buffer.
    buffer: Arc<Semaphore>,
    failures: Mutex<Failures>,
    /// Notified when a sender fails.
    failed: Notify,
    on_delivery: DeliveryCallback,
    metadata: tokio::sync::Mutex<CachedMetadata>,
}

/// The topic's metadata. The senders share it, because one response has the leaders of all
/// partitions.
struct CachedMetadata {
    /// When the request was sent.
    fetched_at: Instant,
    topic: Arc<TopicMetadata>,
}

/// The partition for records without a key (KIP-480).
struct StickyPartition {
    partition: usize,
    /// The size of the records that it has received in a row.
    bytes: usize,
}

impl StickyPartition {
    /// Returns the partition of a record. Moves on to the next partition after `STICKY_BYTES`, even
    /// if the records are sent in small batches (KIP-794).
    fn next(&mut self, record_bytes: usize, partitions: usize) -> usize {
        if self.bytes >= STICKY_BYTES {
            self.partition = (self.partition + 1) % partitions;
            self.bytes = 0;
        }
        self.bytes += record_bytes;
        self.partition
    }
}

/// A producer to one topic.
pub struct Producer {
    context: Arc<ProducerContext>,
    /// The accumulator of each partition.
    accumulators: Vec<Arc<RecordAccumulator>>,
    senders: JoinSet<()>,
    sticky: Mutex<StickyPartition>,
    rules: TopicRules,
    has_created_topic: bool,
    /// The number of accepted records.
    records: AtomicU64,
}

impl Producer {
    /// Opens a producer to a topic. If the topic does not exist, the broker may create it.
    pub async fn open(
        client: Arc<NetworkClient>,
        topic: &str,
        mut options: ProducerOptions,
        on_delivery: DeliveryCallback,
    ) -> Result<Self, ClientError> {
        let fetched_at = Instant::now();
        let needs_write =
            |why: ClientError| why.needs(AclOperation::Write, ResourceType::Topic, topic);
        let (metadata, has_created_topic) = match client.topic(topic).await {
            Err(why) if why.is_retriable() => {
                let found = client.topic_or_create(topic).await;
                let is_new = why.is(ErrorCode::UnknownTopicOrPartition);
                (
                    found.map_err(|error| explain_failed_creation(topic, error))?,
                    is_new,
                )
            }
            found => (found.map_err(needs_write)?, false),
        };
        // Before its settings are checked: they would only ask for keys.
        if metadata.internal {
            return Err(ClientError::internal_topic(format!("topic {topic}")));
        }
        let metadata = Arc::new(metadata);
        let rules = TopicRules::fetch(&client, topic).await?;
        options.batch_bytes = (options.batch_bytes).min(rules.batch_bytes(options.compression));
        let producer_id = match options.acks {
            RequiredAcks::All => Some(init_producer_id(&client).await.map_err(needs_write)?),
            RequiredAcks::None | RequiredAcks::Leader => None,
        };
        let context = Arc::new(ProducerContext {
            client,
            topic: topic.to_owned(),
            options,
            producer_id,
            buffer: Arc::new(Semaphore::new(BUFFER_BYTES)),
            failures: Mutex::default(),
            failed: Notify::new(),
            on_delivery,
            metadata: tokio::sync::Mutex::new(CachedMetadata {
                fetched_at,
                topic: metadata.clone(),
            }),
        });
        let mut accumulators = Vec::with_capacity(metadata.partitions.len());
        let mut senders = JoinSet::new();
        for partition in &metadata.partitions {
            let accumulator = Arc::<RecordAccumulator>::default();
            let sender = Sender::new(partition.index, accumulator.clone(), context.clone());
            senders.spawn(sender.run(fetched_at));
            accumulators.push(accumulator);
        }
        let sticky = StickyPartition {
            // So that short-lived producers together fill all partitions.
            partition: rand::random_range(0..accumulators.len().max(1)),
            bytes: 0,
        };
        Ok(Self {
            context,
            accumulators,
            senders,
            sticky: Mutex::new(sticky),
            rules,
            has_created_topic,
            records: AtomicU64::new(0),
        })
    }

    /// The number of partitions of the topic.
    pub fn partitions(&self) -> usize {
        self.accumulators.len()
    }

    pub fn rules(&self) -> &TopicRules {
        &self.rules
    }

    /// Whether the topic did not exist before `open`.
    pub fn has_created_topic(&self) -> bool {
        self.has_created_topic
    }

    /// Queues a record for the partition of its key. Waits while the buffer is full. Refuses a
    /// record that breaks the topic's rules. If an earlier record failed, this returns its error.
    pub async fn send(&self, record: ProducerRecord) -> Result<(), ClientError> {
        let partition = match &record.key {
            Some(key) => partition_for_key(key, self.partitions()),
            None => self.sticky.lock().next(record.size(), self.partitions()),
        };
        self.send_to(partition as i32, record).await
    }

    /// Like `send`, to a given partition.
    pub async fn send_to(&self, partition: i32, record: ProducerRecord) -> Result<(), ClientError> {
        let ProducerContext {
            topic,
            options,
            buffer,
            failures,
            ..
        } = &*self.context;
        let refuse = |(code, why): (ErrorCode, String)| {
            ClientError::refused(format!("produce to {topic}"), code.code(), Some(&why))
        };
        let index = usize::try_from(partition).ok();
        let Some(accumulator) = index.and_then(|index| self.accumulators.get(index)) else {
            let last = self.partitions().saturating_sub(1);
            let why = format!("the topic has no partition {partition}: its last is {last}");
            return Err(refuse((ErrorCode::InvalidPartitions, why)));
        };
        self.rules
            .check(&record, options.compression)
            .map_err(refuse)?;
        let size = record.size().min(BUFFER_BYTES) as u32;
        let permit = buffer.clone().acquire_many_owned(size).await;
        if let Some((error, _)) = &failures.lock().first {
            return Err(error.clone());
        }
        let permit = permit
            .expect("the buffer's semaphore is never closed, because only the producer has it");
        let number = self.records.fetch_add(1, Ordering::Relaxed) + 1;
        accumulator.append(record, number, permit, options.batch_bytes);
        Ok(())
    }

    /// Resolves when a record has failed for good. Only one task may wait for that.
    pub async fn failed(&self) {
        self.context.failed.notified().await;
    }

    /// Waits until each record is acknowledged or has failed, and tells which.
    pub async fn finish(mut self) -> DeliveryReport {
        for accumulator in &self.accumulators {
            accumulator.close();
        }
        while let Some(ended) = self.senders.join_next().await {
            if let Err(why) = ended
                && why.is_panic()
            {
                std::panic::resume_unwind(why.into_panic());
            }
        }
        let mut failures = std::mem::take(&mut *self.context.failures.lock());
        for accumulator in &self.accumulators {
            while let Some(batch) = accumulator.pop() {
                failures.unwritten.extend(batch.numbers);
            }
        }
        failures.into_report(self.records.load(Ordering::Relaxed))
    }

    /// Like `finish`, but returns only the first error.
    pub async fn close(self) -> Result<(), ClientError> {
        self.finish().await.error.map_or(Ok(()), Err)
    }
}

/// To a client that may not create topics, a misspelt name would look like a missing permission.
fn explain_failed_creation(topic: &str, error: ClientError) -> ClientError {
    match error.needs(AclOperation::Create, ResourceType::Topic, topic) {
        ClientError::Refused { code, message, .. }
            if code == ErrorCode::TopicAuthorizationFailed.code() =>
        {
            ClientError::Refused {
                attempt: format!("topic {topic} does not exist, and can't be created"),
                code,
                message,
            }
        }
        other => other,
    }
}

/// Gets a new producer id for an idempotent producer.
async fn init_producer_id(
    client: &Arc<NetworkClient>,
) -> Result<(ProducerId, ProducerEpoch), ClientError> {
    let request = message!(InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX
    });
    retry(client, || async {
        let response = client.any_broker().await?.send(&request).await?;
        // A client that may write to no topic gets this error, although it needs an ACL for one.
        let code = match response.error_code {
            code if code == ErrorCode::ClusterAuthorizationFailed.code() => {
                ErrorCode::TopicAuthorizationFailed.code()
            }
            code => code,
        };
        check(|| "get a producer id".to_owned(), code, None)?;
        let invalid = |why: InvalidId| {
            ClientError::refused(
                "get a producer id",
                ErrorCode::UnknownServerError.code(),
                Some(&why.to_string()),
            )
        };
        let id = ProducerId::try_from(response.producer_id).map_err(invalid)?;
        let epoch = ProducerEpoch::try_from(response.producer_epoch).map_err(invalid)?;
        Ok((id, epoch))
    })
    .await
}

/// The partition of a key. Apache Kafka's producer chooses the same one.
fn partition_for_key(key: &[u8], partitions: usize) -> usize {
    (murmur2(key) & 0x7fff_ffff) as usize % partitions
}

/// The Murmur2 hash with Kafka's seed.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ data.len() as u32;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k = (k ^ (k >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ k;
    }
    if !rest.is_empty() {
        let tail = rest
            .iter()
            .rev()
            .fold(0, |tail, byte| (tail << 8) | u32::from(*byte));
        hash = (hash ^ tail).wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_without_a_key_reach_all_partitions_in_turn() {
        let mut sticky = StickyPartition {
            partition: 2,
            bytes: 0,
        };
        let chosen: Vec<usize> = (0..80).map(|_| sticky.next(1 << 10, 3)).collect();
        let expected = [2, 0, 1, 2, 0].map(|partition| [partition; 16]).concat();
        assert_eq!(chosen, expected);
    }

    /// The cases are those of Apache Kafka's test of `Utils.murmur2`.
    #[test]
    fn keys_hash_as_in_java() {
        let cases: [(&str, i32); 6] = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            (
                "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58_897_971,
            ),
            ("abc", 479_470_107),
        ];
        for (key, hash) in cases {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
