//! The small requests with which a partition is compared with its source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use chronik_base::io::blocking;
use chronik_base::record::batch::BatchHeader;
use chronik_client::BrokerConnection;
use chronik_core::log::{FetchIsolation, Log, LogReadRequest, ReadError};
use chronik_core::metadata::mirror::Mirror;
use chronik_protocol::{ErrorCode, StrBytes, message};
use kafka_wire::fetch_request::FetchPartition;
use kafka_wire::fetch_response::PartitionData;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{FetchRequest, ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::RetryReason;
use super::comparison::{Logs, SourceRead};
use super::session::{FETCH_BY_NAME, TopicKey, push_partition, topic_key};
use crate::source::leaders::refusal;
use crate::source::{SourceError, Sources};

/// The special timestamps of ListOffsets, and the version that has the second (KIP-405).
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LIST_EARLIEST_LOCAL: i16 = 8;
/// How often a fetch is sent if a quota makes the source leave its response empty.
const THROTTLED_ATTEMPTS: usize = 8;
/// A log that began above this offset would overflow when it grows.
const MAX_SOURCE_OFFSET: i64 = 1 << 62;

/// A partition as the source knows it, in one leader epoch.
#[derive(Debug, Clone)]
pub(super) struct SourcePartition {
    pub(super) topic: Arc<str>,
    pub(super) topic_id: Option<TopicId>,
    pub(super) index: PartitionIndex,
    pub(super) epoch: Option<LeaderEpoch>,
}

impl SourcePartition {
    fn current_leader_epoch(&self) -> i32 {
        self.epoch.map_or(-1, LeaderEpoch::get)
    }
}

/// A second connection to a broker, so that checks don't wait behind a fetch.
pub(super) struct ProbeConnection {
    sources: Arc<Sources>,
    mirror: Arc<Mirror>,
    broker: i32,
    connection: Mutex<Option<Arc<BrokerConnection>>>,
}

impl ProbeConnection {
    pub(super) fn new(sources: Arc<Sources>, mirror: Arc<Mirror>, broker: i32) -> Self {
        Self {
            sources,
            mirror,
            broker,
            connection: Mutex::default(),
        }
    }

    /// Gives `work` the connection for a limited time. If that is not enough, the next call opens
    /// another one, because a firewall may have dropped this one silently while it was idle.
    pub(super) async fn lend<T, F: Future<Output = Result<T, RetryReason>>>(
        &self,
        limit: Duration,
        work: impl FnOnce(Arc<BrokerConnection>) -> F,
    ) -> Result<T, RetryReason> {
        let outcome = timeout(limit, async { work(self.get().await?).await }).await;
        outcome.unwrap_or_else(|_| {
            // The lock is held for long only while the connection is being replaced.
            if let Ok(mut connection) = self.connection.try_lock() {
                *connection = None;
            }
            Err(SourceError::Silent(limit).into())
        })
    }

    async fn get(&self) -> Result<Arc<BrokerConnection>, RetryReason> {
        let mut connection = self.connection.lock().await;
        if let Some(open) = connection.as_ref().filter(|it| !it.is_closed()) {
            return Ok(Arc::clone(open));
        }
        // The credentials may have changed since the link was opened (mirroring rule 18).
        let source = self.sources.of(&self.mirror).await?;
        let opened = source.client().own_connection(self.broker).await?;
        Ok(Arc::clone(connection.insert(Arc::new(opened))))
    }
}

pub(super) struct Probes {
    pub(super) log: Arc<Log>,
    pub(super) partition: SourcePartition,
    pub(super) connection: Arc<BrokerConnection>,
}

impl Probes {
    /// Fails if the answers so far may have been about another topic of the same name.
    pub(super) async fn confirm_topic(&self, offset: Offset) -> Result<(), RetryReason> {
        let Some(id) = self.partition.topic_id else {
            return Ok(());
        };
        if self.connection.version_of::<FetchRequest>()? > FETCH_BY_NAME {
            return self.source_batch(offset).await.map(drop);
        }
        let ids = topic_ids(&self.connection, [&*self.partition.topic]).await?;
        confirm_id(&ids, &self.partition.topic, id)
    }

    async fn list_offset(&self, timestamp: i64) -> Result<Offset, RetryReason> {
        let partition = message!(ListOffsetsPartition {
            partition_index: self.partition.index.get(),
            current_leader_epoch: self.partition.current_leader_epoch(),
            timestamp,
        });
        let request = message!(ListOffsetsRequest {
            replica_id: -1,
            topics: vec![message!(ListOffsetsTopic {
                name: StrBytes::from(&*self.partition.topic),
                partitions: vec![partition]
            })],
        });
        let topics = self.connection.send(&request).await?.topics;
        let listed = topics.into_iter().flat_map(|it| it.partitions).next();
        let listed = listed.ok_or_else(left_out)?;
        if listed.error_code != 0 {
            return Err(refusal("list offsets at the source", listed.error_code).into());
        }
        source_offset(listed.offset)
    }
}

impl Logs for Probes {
    async fn local_batch(&self, offset: Offset) -> Result<Option<BatchHeader>, RetryReason> {
        Ok(local_batch(&self.log, offset).await?)
    }

    async fn source_batch(&self, offset: Offset) -> Result<SourceRead, RetryReason> {
        let mut read = read_batches(&self.connection, &[(&self.partition, offset, 1)]).await?;
        read.pop().ok_or_else(left_out)?
    }

    async fn source_epoch_end(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, RetryReason> {
        let partition = message!(OffsetForLeaderPartition {
            partition: self.partition.index.get(),
            current_leader_epoch: self.partition.current_leader_epoch(),
            leader_epoch: epoch.get(),
        });
        let request = message!(OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![message!(OffsetForLeaderTopic {
                topic: StrBytes::from(&*self.partition.topic),
                partitions: vec![partition]
            })],
        });
        let topics = self.connection.send(&request).await?.topics;
        let found = topics.into_iter().flat_map(|it| it.partitions).next();
        let found = found.ok_or_else(left_out)?;
        match ErrorCode::from_code(found.error_code) {
            Some(ErrorCode::None) => {
                let epoch = LeaderEpoch::try_from(found.leader_epoch).ok();
                Ok(epoch.zip(Offset::try_from(found.end_offset).ok()))
            }
            // Kafka before 2.3 tells only brokers. The batches are compared all the same.
            Some(ErrorCode::ClusterAuthorizationFailed) => Ok(None),
            _ => Err(refusal("look up a leader epoch at the source", found.error_code).into()),
        }
    }

    async fn source_start(&self) -> Result<Offset, RetryReason> {
        self.list_offset(EARLIEST).await
    }

    async fn source_local_start(&self) -> Result<Offset, RetryReason> {
        let is_known = self.connection.version_of::<ListOffsetsRequest>()? >= LIST_EARLIEST_LOCAL;
        let timestamp = if is_known { EARLIEST_LOCAL } else { EARLIEST };
        self.list_offset(timestamp).await
    }
}

/// The header of the durable batch that has this offset. `None` if it is not on this disk.
pub(crate) async fn local_batch(
    log: &Arc<Log>,
    offset: Offset,
) -> Result<Option<BatchHeader>, ReadError> {
    let log = Arc::clone(log);
    let read = blocking(move || {
        log.read(LogReadRequest {
            from: offset,
            upto: log.offsets().log_end,
            max_bytes: 1,
            at_least_one: true,
            isolation: FetchIsolation::LogEnd,
            may_block: true,
            min_region_bytes: None,
        })
    });
    match read.await {
        Ok(read) => Ok((read.data.first()).and_then(|batch| BatchHeader::read(batch).ok())),
        Err(ReadError::OutOfRange { .. } | ReadError::Remote { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads one batch of each partition, at an offset. All but the first come only if they have at
/// most the given size.
pub(super) async fn read_batches(
    connection: &BrokerConnection,
    wanted: &[(&SourcePartition, Offset, usize)],
) -> Result<Vec<Result<SourceRead, RetryReason>>, RetryReason> {
    let mut version = connection.version_of::<FetchRequest>()?;
    if wanted.iter().any(|it| it.0.topic_id.is_none()) {
        version = version.min(FETCH_BY_NAME);
    }
    let key = |it: &SourcePartition| topic_key(&it.topic, it.topic_id, version);
    let mut request = message!(FetchRequest {
        max_bytes: wire_size(wanted.iter().map(|it| it.2).sum())
    });
    for (partition, offset, bytes) in wanted {
        let fetched = message!(FetchPartition {
            partition: partition.index.get(),
            current_leader_epoch: partition.current_leader_epoch(),
            fetch_offset: offset.get(),
            partition_max_bytes: wire_size(*bytes),
        });
        push_partition(&mut request, key(partition), fetched);
    }
    let mut response = connection.send_up_to(version, &request).await?;
    for _ in 1..THROTTLED_ATTEMPTS {
        if response.throttle_time_ms <= 0 || !response.responses.is_empty() {
            break;
        }
        response = connection.send_up_to(version, &request).await?;
    }
    if response.error_code != 0 {
        return Err(fetch_refusal(response.error_code));
    }
    let mut answers: BTreeMap<(TopicKey, i32), PartitionData> = BTreeMap::new();
    for topic in response.responses {
        for data in topic.partitions {
            let key = (topic.topic.clone(), topic.topic_id);
            answers.insert((key, data.partition_index), data);
        }
    }
    let read = |partition: &SourcePartition| {
        let data = answers.get(&(key(partition), partition.index.get()));
        source_read(data.ok_or_else(left_out)?)
    };
    Ok(wanted.iter().map(|it| read(it.0)).collect())
}

fn source_read(data: &PartitionData) -> Result<SourceRead, RetryReason> {
    if data.error_code == ErrorCode::OffsetOutOfRange.code() {
        return Ok(SourceRead::OutOfRange);
    }
    let high_watermark = high_watermark(data)?;
    Ok(match data.records.as_deref().unwrap_or_default() {
        [] => SourceRead::Nothing { high_watermark },
        records => BatchHeader::read(records).map_or(SourceRead::Unreadable, SourceRead::Batch),
    })
}

/// The high watermark in a response, if the leader has served the partition.
pub(super) fn high_watermark(data: &PartitionData) -> Result<Offset, RetryReason> {
    if data.error_code != 0 {
        return Err(fetch_refusal(data.error_code));
    }
    if data.preferred_read_replica >= 0 {
        return Err(RetryReason::new(
            "the source sends the mirror to a follower; its replica.selector.class must leave clients without a rack at the leader",
        ));
    }
    source_offset(data.high_watermark)
}

/// The ids that a broker knows for these topics.
pub(super) async fn topic_ids<'a>(
    connection: &BrokerConnection,
    names: impl IntoIterator<Item = &'a str>,
) -> Result<BTreeMap<String, TopicId>, RetryReason> {
    let topic = |name: &str| {
        message!(MetadataRequestTopic {
            name: Some(name.into())
        })
    };
    let request = message!(MetadataRequest {
        topics: Some(names.into_iter().map(topic).collect()),
        allow_auto_topic_creation: false
    });
    let topics = connection.send(&request).await?.topics.into_iter();
    let ids = topics.filter_map(|topic| {
        let id = TopicId::from_bytes(topic.topic_id.to_bytes())?;
        Some((topic.name?.into_string(), id))
    });
    Ok(ids.collect())
}

pub(super) fn confirm_id(
    ids: &BTreeMap<String, TopicId>,
    name: &str,
    id: TopicId,
) -> Result<(), RetryReason> {
    if ids.get(name) == Some(&id) {
        return Ok(());
    }
    Err(RetryReason::new("the source no longer has the topic's id"))
}

pub(super) fn fetch_refusal(code: i16) -> RetryReason {
    refusal("fetch from the source", code).into()
}

pub(super) fn wire_size(bytes: usize) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}

fn source_offset(offset: i64) -> Result<Offset, RetryReason> {
    if !(0..=MAX_SOURCE_OFFSET).contains(&offset) {
        return Err(RetryReason(format!("the source names the offset {offset}")));
    }
    Ok(Offset::new(offset))
}

fn left_out() -> RetryReason {
    RetryReason::new("the source has left the partition out of its response")
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicU64, Ordering};

    use chronik_client::NetworkClient;
    use chronik_core::metadata::testing::Cluster;
    use chronik_core::metadata::testing::mirror::create_mirror;
    use futures::FutureExt;
    use futures::future::BoxFuture;

    use super::*;
    use crate::groups::tests::source::FakeSource;
    use crate::source::{SourceConnector, existing_mirror};

    const LIMIT: Duration = Duration::from_secs(30);

    /// Settings that can change. `used` is the revision of the last client.
    #[derive(Default)]
    struct Settings {
        source: FakeSource,
        revision: AtomicU64,
        used: AtomicU64,
    }

    impl SourceConnector for Settings {
        fn client<'a>(
            &'a self,
            mirror: &'a str,
        ) -> BoxFuture<'a, Result<Arc<NetworkClient>, SourceError>> {
            let revision = self.revision.load(Ordering::Relaxed);
            self.used.store(revision, Ordering::Relaxed);
            self.source.client(mirror)
        }

        fn revision<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<u64, SourceError>> {
            ready(Ok(self.revision.load(Ordering::Relaxed))).boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn mirror_rule_18_a_silent_connection_is_replaced_by_one_with_the_current_settings() {
        let (settings, mut cluster) = (Arc::new(Settings::default()), Cluster::of(1));
        cluster.done(create_mirror("m", "t"));
        let mirror = existing_mirror(&cluster.image(), "m").unwrap();
        let probes = ProbeConnection::new(Sources::new(settings.clone(), "own"), mirror, 0);
        let lent = async || probes.lend(LIMIT, |it| ready(Ok(it))).await.unwrap();
        let first = lent().await;
        settings.revision.store(1, Ordering::Relaxed);
        assert!(Arc::ptr_eq(&first, &lent().await));

        let silent: Result<(), _> = probes.lend(LIMIT, |_| pending()).await;
        assert_eq!(silent, Err(SourceError::Silent(LIMIT).into()));
        assert!(!Arc::ptr_eq(&first, &lent().await));
        assert_eq!(settings.used.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn mirror_rule_9_no_log_begins_where_it_could_not_grow() {
        assert_eq!(source_offset(0), Ok(Offset::FIRST));
        assert!(source_offset(-1).is_err() && source_offset(i64::MAX - 1).is_err());
    }
}
