//! ListOffsets: finds the start and the end of a partition, or the record at a time.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::security::acl::AclOperation;
use chronik_core::log::{LogOffsets, TimestampOffset};
use chronik_core::metadata::RemoteLog;
use chronik_core::stream::Partition;
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use futures::{StreamExt, stream};
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_wire::{ListOffsetsRequest, ListOffsetsResponse};

use crate::RequestContext;
use crate::common::controller_client::RequestDeadline;
use crate::common::errors::{ReadFailure, ToErrorCode, log_storage_error};
use crate::common::missed_records::take_reset;
use crate::common::replica_lookup::find_replica_by_name;
use crate::common::time_search::TimeSearch;

/// First version with leader epochs (KIP-320).
const LEADER_EPOCH_VERSION: i16 = 4;
/// First version with the error OFFSET_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_VERSION: i16 = 5;
/// The replica id with which tools ask for the end of the log, instead of the readable end.
const DEBUGGING_REPLICA_ID: i32 = -2;
/// So many partitions of a request are searched in the object store at once.
const MAX_REMOTE_SEARCHES: usize = 16;

/// The meaning of the timestamp in a request. Negative values are special.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OffsetSpec {
    /// The end offset: one past the last record that can be read.
    Latest,
    /// One past the last record of the log, even if that is not committed yet.
    LogEnd,
    /// `Latest` from a consumer that has lost its position, with the first record that it has not read.
    Unread(Offset),
    /// The log start offset.
    Earliest,
    /// The record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The first offset on local storage (KIP-405).
    EarliestLocal,
    /// The last offset in tiered storage (KIP-1005).
    LatestTiered,
    /// The first offset that is not in tiered storage yet (KIP-1023).
    EarliestPendingUpload,
    /// The first record with this timestamp or a later one, in ms.
    At(i64),
}

impl OffsetSpec {
    /// Fails if the version does not have the special value.
    fn from_timestamp(timestamp: i64, version: i16) -> Result<Self, ErrorCode> {
        let (spec, since) = match timestamp {
            -1 => (Self::Latest, 1),
            -2 => (Self::Earliest, 1),
            -3 => (Self::MaxTimestamp, 7),
            -4 => (Self::EarliestLocal, 8),
            -5 => (Self::LatestTiered, 9),
            -6 => (Self::EarliestPendingUpload, 11),
            time if time >= 0 => (Self::At(time), 1),
            _ => return Err(ErrorCode::UnsupportedVersion),
        };
        if version < since {
            Err(ErrorCode::UnsupportedVersion)
        } else {
            Ok(spec)
        }
    }
}

/// The offset for a partition. Fields without a value are −1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct OffsetResult {
    timestamp: i64,
    offset: i64,
    leader_epoch: i32,
}

impl OffsetResult {
    const NONE: Self = Self {
        timestamp: -1,
        offset: -1,
        leader_epoch: -1,
    };

    fn at(offset: Offset, leader_epoch: Option<LeaderEpoch>) -> Self {
        Self {
            offset: offset.get(),
            leader_epoch: leader_epoch.map_or(-1, LeaderEpoch::get),
            timestamp: -1,
        }
    }

    fn record(found: TimestampOffset) -> Self {
        Self {
            timestamp: found.timestamp_ms,
            ..Self::at(found.offset, found.leader_epoch)
        }
    }
}

/// A partition that the request has twice is answered once, with an error.
pub async fn handle(context: &RequestContext, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let duplicates = find_duplicates(&request.topics);
    let mut answered = HashSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut remote_searches = Vec::new();
    for topic in &request.topics {
        let allowed = context
            .access()
            .authorize_topic(AclOperation::Describe, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition_index);
            let found = if let Err(error) = allowed {
                Err(error)
            } else if duplicates.contains(&key) {
                if !answered.insert(key) {
                    continue;
                }
                Err(ErrorCode::InvalidRequest)
            } else {
                match Lookup::new(context, &request, &topic.name, partition) {
                    Ok(lookup) if lookup.needs_store() => {
                        remote_searches.push((topics.len(), partitions.len(), lookup));
                        // Unless the search ends in time.
                        Err(ErrorCode::RequestTimedOut)
                    }
                    Ok(lookup) => lookup.run(context).await,
                    Err(error) => Err(error),
                }
            };
            partitions.push(respond(context.version, partition.partition_index, found));
        }
        topics.push(message!(ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions
        }));
    }
    if !remote_searches.is_empty() {
        let deadline = remote_deadline(context, request.timeout_ms);
        let searches = search_remote(context, remote_searches, &mut topics);
        deadline.wait_for(Box::pin(searches)).await;
    }
    message!(ListOffsetsResponse { topics })
}

/// Requests have a timeout from version 10 on (KIP-1075). As in Kafka, it applies only to searches in
/// the object store.
fn remote_deadline(context: &RequestContext, timeout_ms: i32) -> RequestDeadline {
    let timeout_ms = if timeout_ms > 0 {
        timeout_ms.into()
    } else {
        let broker = &context.broker;
        let settings = broker.settings.broker(&broker.metadata.image());
        (settings.remote_list_offsets_request_timeout_ms).clamp(0, i32::MAX.into())
    };
    RequestDeadline::after(Duration::from_millis(timeout_ms.unsigned_abs()))
}

/// Runs searches, each with the place of its topic and its partition in the response.
async fn search_remote(
    context: &RequestContext,
    searches: Vec<(usize, usize, Lookup)>,
    topics: &mut [ListOffsetsTopicResponse],
) {
    let search = |(topic, partition, lookup): (usize, usize, Lookup)| async move {
        (topic, partition, lookup.run(context).await)
    };
    let mut results = stream::iter(searches)
        .map(search)
        .buffer_unordered(MAX_REMOTE_SEARCHES);
    while let Some((topic, partition, found)) = results.next().await {
        let response = &mut topics[topic].partitions[partition];
        *response = respond(context.version, response.partition_index, found);
    }
}

fn find_duplicates(topics: &[ListOffsetsTopic]) -> HashSet<(StrBytes, i32)> {
    let mut once = HashSet::new();
    let all = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (topic.name.clone(), partition.partition_index))
    });
    all.filter(|key| !once.insert(key.clone())).collect()
}

fn respond(
    version: i16,
    index: i32,
    found: Result<OffsetResult, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let (error, found) = match found {
        Ok(found) => (ErrorCode::None, found),
        Err(error) => (error, OffsetResult::NONE),
    };
    message!(ListOffsetsPartitionResponse {
        partition_index: index,
        error_code: error.code(),
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: if version >= LEADER_EPOCH_VERSION {
            found.leader_epoch
        } else {
            -1
        },
    })
}

/// A question about a partition that this node leads.
struct Lookup {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    spec: OffsetSpec,
    read_committed: bool,
}

impl Lookup {
    fn new(
        context: &RequestContext,
        request: &ListOffsetsRequest,
        topic: &str,
        requested: &ListOffsetsPartition,
    ) -> Result<Self, ErrorCode> {
        let spec = match OffsetSpec::from_timestamp(requested.timestamp, context.version)? {
            OffsetSpec::Latest if request.replica_id == DEBUGGING_REPLICA_ID => OffsetSpec::LogEnd,
            spec => spec,
        };
        let partition = find_replica_by_name(&context.broker, topic, requested.partition_index)?;
        let leader_epoch = partition
            .check_leader(Some(requested.current_leader_epoch))
            .map_err(|error| error.error_code())?;
        let spec = match (take_reset(context, &partition), spec) {
            (Some(first), OffsetSpec::Latest) => OffsetSpec::Unread(first),
            _ => spec,
        };
        Ok(Self {
            partition,
            leader_epoch,
            spec,
            read_committed: request.isolation_level == 1,
        })
    }

    /// Whether the answer may have to come from the object store.
    fn needs_store(&self) -> bool {
        matches!(self.spec, OffsetSpec::At(_) | OffsetSpec::MaxTimestamp) && self.is_tiered()
    }

    fn is_tiered(&self) -> bool {
        self.partition.log().config().tiering.is_tiered
    }

    async fn run(self, context: &RequestContext) -> Result<OffsetResult, ErrorCode> {
        self.find(context).await.map_err(|error| {
            log_storage_error(&self.partition, &error);
            match error.error_code() {
                ErrorCode::OffsetNotAvailable if context.version < OFFSET_NOT_AVAILABLE_VERSION => {
                    ErrorCode::LeaderNotAvailable
                }
                error => error,
            }
        })
    }

    async fn find(&self, context: &RequestContext) -> Result<OffsetResult, ReadFailure> {
        let partition = &self.partition;
        // A topic that is only backed up has no tiered records for clients.
        let remote_log = || {
            let image = context.broker.metadata.image();
            let log = image.remote_log(&partition.id()).copied();
            self.is_tiered().then(|| log.unwrap_or(RemoteLog::EMPTY))
        };
        Ok(match self.spec {
            OffsetSpec::Latest => {
                let end = self.readable_end(&partition.latest_offsets()?);
                self.at_end(end)
            }
            OffsetSpec::Unread(first) => self.with_epoch(first),
            OffsetSpec::LogEnd => self.at_end(partition.offsets().log_end),
            OffsetSpec::Earliest => self.with_epoch(partition.offsets().log_start),
            OffsetSpec::EarliestLocal => self.with_epoch(partition.offsets().local_start),
            OffsetSpec::LatestTiered => remote_log()
                .filter(|log| log.manifest.is_some() && log.end > Offset::FIRST)
                .map_or(OffsetResult::NONE, |log| {
                    OffsetResult::at(Offset::new(log.end.get() - 1), log.last_epoch)
                }),
            OffsetSpec::EarliestPendingUpload => remote_log().map_or(OffsetResult::NONE, |log| {
                self.with_epoch(log.next_offset().max(partition.offsets().log_start))
            }),
            OffsetSpec::MaxTimestamp => Box::pin(self.search(context, None)).await?,
            OffsetSpec::At(time) => Box::pin(self.search(context, Some(time))).await?,
        })
    }

    /// Finds the first record at or after a time, or without one, that with the largest timestamp.
    async fn search(
        &self,
        context: &RequestContext,
        time: Option<i64>,
    ) -> Result<OffsetResult, ReadFailure> {
        // A new leader does not know the high watermark yet, so there may be more committed records
        // than the search can find.
        let latest = self.partition.latest_offsets();
        let search = TimeSearch {
            partition: &self.partition,
            remote: context.broker.remote.as_deref(),
            upto: self.readable_end(&self.partition.offsets()),
        };
        let found = match time {
            Some(time) => search.offset_for_timestamp(time).await?,
            None if latest.is_ok() => search.offset_of_max_timestamp().await?,
            None => None,
        };
        match found {
            Some(found) => Ok(OffsetResult::record(found)),
            None => Ok(latest.map(|_| OffsetResult::NONE)?),
        }
    }

    fn readable_end(&self, offsets: &LogOffsets) -> Offset {
        if self.read_committed {
            offsets.last_stable
        } else {
            offsets.high_watermark
        }
    }

    /// The records of a mirror partition never have the local epoch (mirroring rule 4).
    fn at_end(&self, end: Offset) -> OffsetResult {
        if self.partition.is_mirror() {
            self.with_epoch(end)
        } else {
            OffsetResult::at(end, Some(self.leader_epoch))
        }
    }

    fn with_epoch(&self, offset: Offset) -> OffsetResult {
        OffsetResult::at(offset, self.partition.epoch_for_offset(offset))
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::Operation;
    use chronik_core::stream::Acks;
    use chronik_core::stream::testing::{lead, registration, timed_batch};

    use super::*;
    use crate::testing::TestBroker;

    /// Creates topic `t`. Partition 0 has records at 1000, 1010, 1020 and 2000 ms. Partition 1 is
    /// empty.
    fn with_data() -> TestBroker {
        let broker = TestBroker::start();
        broker.node.create("t", 2);
        let partition = broker
            .node
            .partitions
            .by_name("t", 0)
            .expect("it was created");
        for times in [&[1000, 1010, 1020][..], &[2000]] {
            chronik_core::stream::testing::append(&partition, timed_batch(times), Acks::Leader)
                .expect("it is taken");
        }
        broker.node.flush();
        broker
    }

    fn partition_request(index: i32, timestamp: i64) -> ListOffsetsPartition {
        message!(ListOffsetsPartition {
            partition_index: index,
            current_leader_epoch: -1,
            timestamp
        })
    }

    /// Returns error code, timestamp, offset and leader epoch of each partition.
    async fn offsets(
        broker: &TestBroker,
        version: i16,
        topic: &str,
        partitions: Vec<ListOffsetsPartition>,
    ) -> Vec<(i16, i64, i64, i32)> {
        let topic = message!(ListOffsetsTopic {
            name: StrBytes::from(topic),
            partitions
        });
        let request = message!(ListOffsetsRequest {
            replica_id: -1,
            topics: vec![topic]
        });
        let response = handle(&broker.context::<ListOffsetsRequest>(version), request).await;
        let partitions = response
            .topics
            .into_iter()
            .flat_map(|topic| topic.partitions);
        partitions
            .map(|one| (one.error_code, one.timestamp, one.offset, one.leader_epoch))
            .collect()
    }

    #[tokio::test]
    async fn every_spec_is_answered_as_kafka_does() {
        let broker = with_data();
        for (timestamp, found) in [
            (-1, (0, -1, 4, 0)),
            (-2, (0, -1, 0, 0)),
            (-3, (0, 2000, 3, 0)),
            (-4, (0, -1, 0, 0)),
            (-5, (0, -1, -1, -1)),
            (-6, (0, -1, -1, -1)),
            (1000, (0, 1000, 0, 0)),
            (1005, (0, 1010, 1, 0)),
            (1500, (0, 2000, 3, 0)),
            (5000, (0, -1, -1, -1)),
            (-42, (ErrorCode::UnsupportedVersion.code(), -1, -1, -1)),
        ] {
            assert_eq!(
                offsets(&broker, 11, "t", vec![partition_request(0, timestamp)]).await,
                [found],
                "{timestamp}"
            );
        }
        assert_eq!(
            offsets(&broker, 3, "t", vec![partition_request(0, -1)]).await,
            [(0, -1, 4, -1)],
            "no epochs before version 4"
        );
    }

    #[tokio::test]
    async fn an_empty_partition_begins_and_ends_at_0() {
        let broker = with_data();
        let all = offsets(&broker, 11, "t", vec![partition_request(1, -1)]).await;
        assert_eq!(all, [(0, -1, 0, 0)]);
        assert_eq!(
            offsets(&broker, 11, "t", vec![partition_request(1, -2)]).await,
            [(0, -1, 0, 0)]
        );
        assert_eq!(
            offsets(&broker, 11, "t", vec![partition_request(1, -3)]).await,
            [(0, -1, -1, -1)]
        );
    }

    #[tokio::test]
    async fn a_partition_that_is_asked_for_twice_is_answered_once_as_an_error() {
        let broker = with_data();
        let found = offsets(
            &broker,
            11,
            "t",
            vec![
                partition_request(0, -1),
                partition_request(0, -2),
                partition_request(1, -1),
            ],
        )
        .await;
        assert_eq!(
            found,
            [
                (ErrorCode::InvalidRequest.code(), -1, -1, -1),
                (0, -1, 0, 0)
            ]
        );
    }

    #[tokio::test]
    async fn unknown_partitions_and_newer_epochs_are_errors() {
        let broker = with_data();
        let unknown = (ErrorCode::UnknownTopicOrPartition.code(), -1, -1, -1);
        assert_eq!(
            offsets(&broker, 11, "t", vec![partition_request(9, -1)]).await,
            [unknown]
        );
        assert_eq!(
            offsets(&broker, 11, "u", vec![partition_request(0, -1)]).await,
            [unknown]
        );
        let newer = message!(ListOffsetsPartition {
            partition_index: 0,
            current_leader_epoch: 99,
            timestamp: -1
        });
        let newer = offsets(&broker, 11, "t", vec![newer]).await;
        assert_eq!(newer, [(ErrorCode::UnknownLeaderEpoch.code(), -1, -1, -1)]);
    }

    #[tokio::test]
    async fn what_a_new_leader_does_not_know_yet_has_an_older_name_for_older_clients() {
        let broker = with_data();
        let partition = broker
            .node
            .partitions
            .by_name("t", 0)
            .expect("it was created");
        lead(&partition, &registration(1, &[0, 1], &[0, 1]));
        chronik_core::stream::testing::append(&partition, timed_batch(&[3000]), Acks::Leader)
            .expect("it is taken");
        broker.node.flush();
        lead(&partition, &registration(2, &[0, 1], &[0, 1]));
        for (version, error) in [
            (4, ErrorCode::LeaderNotAvailable),
            (5, ErrorCode::OffsetNotAvailable),
        ] {
            for spec in [-1, 2500] {
                assert_eq!(
                    offsets(&broker, version, "t", vec![partition_request(0, spec)]).await,
                    [(error.code(), -1, -1, -1)]
                );
            }
        }
        assert_eq!(
            offsets(&broker, 7, "t", vec![partition_request(0, -3)]).await,
            [(ErrorCode::OffsetNotAvailable.code(), -1, -1, -1)]
        );
        assert_eq!(
            offsets(&broker, 7, "t", vec![partition_request(0, 1005)]).await,
            [(0, 1010, 1, 0)],
            "committed before"
        );
    }

    #[tokio::test]
    async fn a_disk_that_cannot_be_read_is_logged() {
        const EIO: i32 = 5;
        let broker = with_data();
        let log = tempfile::NamedTempFile::new().expect("a temporary file");
        let writer = log.reopen().expect("it exists");
        let subscriber = tracing_subscriber::fmt().with_writer(writer).finish();
        let guard = tracing::subscriber::set_default(subscriber);
        broker.node.disk.fail(Operation::Read, "", 1, EIO);
        let failed = offsets(&broker, 7, "t", vec![partition_request(0, 1005)]).await;
        drop(guard);
        assert_eq!(failed, [(ErrorCode::KafkaStorageError.code(), -1, -1, -1)]);
        let lines = std::fs::read_to_string(log.path()).expect("text");
        assert!(lines.contains("failed to read a partition"), "{lines}");
    }

    #[test]
    fn special_timestamps_came_one_by_one() {
        for (timestamp, since) in [
            (-1, 1),
            (-2, 1),
            (-3, 7),
            (-4, 8),
            (-5, 9),
            (-6, 11),
            (0, 1),
            (1_700_000_000_000, 1),
        ] {
            for version in 1..=11 {
                assert_eq!(
                    OffsetSpec::from_timestamp(timestamp, version).is_ok(),
                    version >= since,
                    "{timestamp} at version {version}"
                );
            }
        }
        assert_eq!(
            OffsetSpec::from_timestamp(-42, 11),
            Err(ErrorCode::UnsupportedVersion)
        );
        assert_eq!(
            OffsetSpec::from_timestamp(i64::MIN, 11),
            Err(ErrorCode::UnsupportedVersion)
        );
    }
}
