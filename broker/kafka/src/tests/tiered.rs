//! The APIs that read and delete records, on a tiered topic with a simulated store.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{Offset, ProducerId};
use chronik_base::io::simulated;
use chronik_base::record::{BatchBuilder, Compression, TransactionResult};
use chronik_core::log::{LogConfig, RemotePolicy, TieringConfig};
use chronik_core::metadata::{Command, MetadataPlane, RemoteChange, RemoteCommit};
use chronik_core::stream::testing::{append, lead, registration, timed_batch};
use chronik_core::stream::{Acks, Partition};
use chronik_protocol::fetch::{FetchPartition, FetchRequest, PartitionData};
use chronik_protocol::fields::TopicRef;
use chronik_protocol::{Chunk, ErrorCode, StrBytes, message};
use chronik_remote::read::testing::{Layout, append_in_transaction, end_transaction, upload_log};
use chronik_remote::store::sim::{Faults, SimStore};
use futures::FutureExt as _;
use kafka_wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{DeleteRecordsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use tokio::time::{Instant, sleep};

use crate::api::{delete_records, fetch, list_offsets, offset_for_leader_epoch};
use crate::common::partition_reads::{PartitionRead, PartitionReader};
use crate::testing::TestBroker;

const LATENCY: Duration = Duration::from_millis(50);
const PRODUCER: ProducerId = ProducerId::new(7);

/// Makes the topics that are created from now on tiered, without any local retention.
pub(super) fn enable_tiering(test: &TestBroker) {
    *test.node.settings.log.lock() = Arc::new(LogConfig {
        tiering: TieringConfig {
            is_tiered: true,
            local_retention_bytes: Some(0),
            ..TieringConfig::default()
        },
        ..LogConfig::default()
    });
    test.node.logs.raise_format(4);
    test.node.logs.set_has_topic_settings();
    test.node.partitions.set_remote_policy(RemotePolicy {
        may_remove: true,
        ..RemotePolicy::default()
    });
}

/// It waits for the WAL, which only the test flushes.
fn apply_local_retention(test: &TestBroker) {
    std::thread::scope(|scope| {
        let logs = &test.node.logs;
        let maintenance = scope.spawn(|| logs.maintain().expect("the disk works"));
        while !maintenance.is_finished() {
            test.node.flush();
            std::thread::yield_now();
        }
    });
}

/// Uploads all records of a partition, and removes them from the disk. Returns the objects' keys.
pub(super) fn move_to_store(
    test: &TestBroker,
    store: &SimStore,
    partition: &Arc<Partition>,
) -> Vec<String> {
    let layout = Layout {
        block_bytes: 1,
        object_bytes: 200,
        manifest_entries: 512,
    };
    let keys = upload_log(&test.node, store, partition, layout);
    apply_local_retention(test);
    let offsets = partition.offsets();
    assert_eq!(offsets.local_start, offsets.high_watermark);
    keys
}

/// The topic `t`. Partition 0 has these records, of which only the last is on the disk:
///
/// | offsets | timestamps | |
/// | --- | --- | --- |
/// | 0, 1 | 100, 110 | |
/// | 2 | 120 | aborted by the marker at 5 |
/// | 3, 4 | 900, 130 | |
/// | 6 | 200 | |
///
/// Partition 1 has one record, which is not uploaded.
struct Tiered {
    test: TestBroker,
    store: SimStore,
    partition: Arc<Partition>,
    keys: Vec<String>,
    /// The batches of partition 0, as they were read from the disk.
    batches: Vec<u8>,
}

impl Tiered {
    async fn start() -> Self {
        simulated::set(Some(Box::new(|| Duration::ZERO)));
        let store = SimStore::new(1);
        let test = TestBroker::with_store(store.store(), &[]);
        enable_tiering(&test);
        test.node.create("t", 2);
        let [partition, other] = [0, 1].map(|it| test.node.partitions.by_name("t", it).unwrap());
        let produce = |partition: &Partition, times: &[i64]| {
            append(partition, timed_batch(times), Acks::Leader).expect("the node leads");
            test.node.flush();
        };
        produce(&other, &[1]);
        produce(&partition, &[100, 110]);
        let aborted = BatchBuilder::new(Compression::None).record(120, None, Some(b"aborted"));
        append_in_transaction(&partition, PRODUCER, 0, aborted);
        produce(&partition, &[900, 130]);
        end_transaction(&partition, PRODUCER, TransactionResult::Abort);
        test.node.flush();
        let mut batches = bytes(&fetch_from(&test, 0, &[(0, 0)]).await[0]);
        let keys = move_to_store(&test, &store, &partition);
        produce(&partition, &[200]);
        batches.extend(bytes(&fetch_from(&test, 0, &[(0, 6)]).await[0]));
        let tiered = Self {
            test,
            store,
            partition,
            keys,
            batches,
        };
        tiered.set_latency(LATENCY);
        tiered
    }

    fn set_latency(&self, latency: Duration) {
        self.store.set_faults(Faults {
            min_delay: latency,
            max_delay: latency,
            ..Faults::default()
        });
    }

    /// The error, the timestamp and the offset for each timestamp, which is asked of the partition with
    /// its index.
    async fn list(&self, version: i16, timeout_ms: i32, times: &[i64]) -> Vec<(i16, i64, i64)> {
        let partitions = (0..).zip(times).map(|(partition_index, timestamp)| {
            message!(ListOffsetsPartition {
                partition_index,
                current_leader_epoch: -1,
                timestamp: *timestamp
            })
        });
        let request = message!(ListOffsetsRequest {
            replica_id: -1,
            timeout_ms,
            topics: vec![message!(ListOffsetsTopic {
                name: "t".into(),
                partitions: partitions.collect()
            })]
        });
        let context = self.test.context::<ListOffsetsRequest>(version);
        let response = list_offsets::handle(&context, request).await;
        let partitions = response.topics[0].partitions.iter();
        partitions
            .map(|it| (it.error_code, it.timestamp, it.offset))
            .collect()
    }

    /// Returns the error and the low watermark.
    async fn delete_before(&self, offset: i64) -> (i16, i64) {
        let request = message!(DeleteRecordsRequest {
            timeout_ms: 1000,
            topics: vec![message!(DeleteRecordsTopic {
                name: "t".into(),
                partitions: vec![message!(DeleteRecordsPartition { offset })]
            })]
        });
        let context = self.test.context::<DeleteRecordsRequest>(2);
        let response = delete_records::handle(&context, request).await;
        let result = &response.topics[0].partitions[0];
        (result.error_code, result.low_watermark)
    }

    fn committed_log_start(&self) -> i64 {
        let image = self.test.node.plane.image();
        let log = image.remote_log(&self.partition.id());
        log.expect("it is uploaded").log_start.get()
    }
}

/// Fetches partitions of `t` from offsets, with `read_committed`.
async fn fetch_from(
    test: &TestBroker,
    max_wait_ms: i32,
    offsets: &[(i32, i64)],
) -> Vec<PartitionData> {
    fetch_at_least(test, 1, max_wait_ms, offsets).await
}

async fn fetch_at_least(
    test: &TestBroker,
    min_bytes: i32,
    max_wait_ms: i32,
    offsets: &[(i32, i64)],
) -> Vec<PartitionData> {
    let partition = |&(index, fetch_offset): &(i32, i64)| FetchPartition {
        topic: TopicRef::Name("t".into()),
        index,
        current_leader_epoch: -1,
        fetch_offset,
        last_fetched_epoch: -1,
        max_bytes: 1 << 20,
    };
    let request = FetchRequest {
        replica_id: -1,
        max_wait_ms,
        min_bytes,
        max_bytes: 1 << 20,
        read_committed: true,
        session_id: 0,
        session_epoch: -1,
        partitions: offsets.iter().map(partition).collect(),
        forgotten: Vec::new(),
        rack_id: StrBytes::default(),
    };
    let response = fetch::handle(&test.context::<kafka_wire::FetchRequest>(12), request).await;
    response.partitions.into_iter().map(|it| it.1).collect()
}

fn bytes(data: &PartitionData) -> Vec<u8> {
    let bytes = |chunk: &Chunk| match chunk {
        Chunk::Memory(bytes) => bytes.to_vec(),
        Chunk::File(_) => unreachable!("the records are few"),
    };
    data.records.iter().flat_map(bytes).collect()
}

#[tokio::test(start_paused = true)]
async fn leaders_and_followers_read_across_both_tiers() {
    for is_leader in [true, false] {
        let tiered = Tiered::start().await;
        if !is_leader {
            let registration = registration(1, &[0, 1], &[0, 1]);
            chronik_core::stream::testing::follow(&tiered.partition, &registration);
        }
        for offset in [0, 2, 3, 5] {
            let data = fetch_from(&tiered.test, 0, &[(0, offset)]).await.remove(0);
            assert!(data.size() > 0, "it waits for the download of {offset}");
        }
        let data = fetch_from(&tiered.test, 0, &[(0, 1)]).await.remove(0);
        assert_eq!(bytes(&data), tiered.batches);
        assert_eq!(data.aborted, Some(vec![(PRODUCER, Offset::new(2))]));
        assert_eq!((data.log_start_offset, data.high_watermark), (0, 7));
    }
}

#[tokio::test(start_paused = true)]
async fn a_local_partition_never_waits_for_a_remote_one() {
    let tiered = &Tiered::start().await;
    let fetch = |local_offset| async move {
        let both = [(0, 0), (1, local_offset)];
        let data = fetch_from(&tiered.test, 60_000, &both).await;
        assert!(data.iter().all(|it| it.error == ErrorCode::None));
        [data[0].size() > 0, data[1].size() > 0]
    };
    assert_eq!(fetch(0).now_or_never(), Some([false, true]));
    let produce = async {
        sleep(LATENCY).await;
        let local = tiered.test.node.partitions.by_name("t", 1).unwrap();
        append(&local, timed_batch(&[2]), Acks::Leader).expect("the node leads");
        tiered.test.node.flush();
    };
    assert_eq!(tokio::join!(fetch(1), produce).0, [false, true]);
    // The download goes on without a fetch.
    sleep(3 * LATENCY).await;
    assert_eq!(fetch(2).now_or_never(), Some([true, false]));
}

#[tokio::test(start_paused = true)]
async fn min_bytes_makes_no_local_record_wait_for_the_store_in_either_order() {
    let tiered = Tiered::start().await;
    for both in [[(0, 0), (1, 0)], [(1, 0), (0, 0)]] {
        let data = fetch_at_least(&tiered.test, 1 << 20, 60_000, &both).now_or_never();
        let data = data.expect("it does not wait");
        assert!(data.iter().any(|it| it.index == 1 && it.size() > 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_a_slow_store_for_the_longer_of_both_timeouts() {
    let tiered = Tiered::start().await;
    tiered.set_latency(Duration::from_secs(10));
    for (max_wait_ms, waited_ms) in [(0, 500), (2000, 2000)] {
        let started = Instant::now();
        let data = fetch_from(&tiered.test, max_wait_ms, &[(0, 0)]).await;
        assert_eq!((data[0].error, data[0].size()), (ErrorCode::None, 0));
        assert_eq!(started.elapsed().as_millis(), waited_ms);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_object_is_a_storage_error_and_is_named_in_the_log() {
    let tiered = Tiered::start().await;
    tiered.store.remove(&tiered.keys[0]);
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().expect("it exists"));
    let _guard = tracing::subscriber::set_default(subscriber.finish());
    for _ in 0..2 {
        let started = Instant::now();
        let data = fetch_from(&tiered.test, 60_000, &[(0, 0)]).await;
        assert_eq!(data[0].error, ErrorCode::KafkaStorageError);
        let waited_ms = started.elapsed().as_millis();
        assert!((100..200).contains(&waited_ms), "clients don't spin");
    }
    let failed = (ErrorCode::KafkaStorageError.code(), -1, -1);
    assert_eq!(tiered.list(11, 0, &[105]).await, [failed]);
    let lines = std::fs::read_to_string(log.path()).expect("text");
    assert!(lines.contains(&tiered.keys[0]), "{lines}");
}

#[tokio::test(start_paused = true)]
async fn a_read_turns_to_the_store_if_its_segment_has_just_left_the_disk() {
    let tiered = Tiered::start().await;
    let mut offsets = tiered.partition.offsets();
    offsets.local_start = Offset::FIRST;
    let request = chronik_core::stream::ReadRequest {
        offsets,
        from: 3,
        max_bytes: 1000,
        at_least_one: true,
        read_committed: false,
        may_block: false,
        min_region_bytes: None,
    };
    let reader = PartitionReader::new(&tiered.test.broker);
    let read = reader.read(&tiered.partition, request).await;
    assert!(matches!(read, Ok(PartitionRead::Downloading(at)) if at.get() == 3));
}

#[tokio::test(start_paused = true)]
async fn offsets_are_listed_across_both_tiers() {
    let tiered = Tiered::start().await;
    for (timestamp, [tiered_one, local_one]) in [
        (-1, [(-1, 7), (-1, 1)]),
        (-2, [(-1, 0), (-1, 0)]),
        (-3, [(900, 3), (1, 0)]),
        (-4, [(-1, 6), (-1, 0)]),
        (-5, [(-1, 5), (-1, -1)]),
        (-6, [(-1, 6), (-1, 0)]),
        (0, [(100, 0), (1, 0)]),
        (105, [(110, 1), (-1, -1)]),
        (200, [(900, 3), (-1, -1)]),
        (901, [(-1, -1), (-1, -1)]),
    ] {
        let expected = [tiered_one, local_one].map(|(time, offset)| (0, time, offset));
        assert_eq!(
            tiered.list(11, 0, &[timestamp; 2]).await,
            expected,
            "{timestamp}"
        );
    }
    assert_eq!(tiered.delete_before(4).await, (0, 4));
    assert_eq!(tiered.list(11, 0, &[0]).await, [(0, 130, 4)]);
    assert_eq!(tiered.list(11, 0, &[131]).await, [(0, 200, 6)]);
    assert_eq!(tiered.delete_before(5).await, (0, 5));
    assert_eq!(tiered.list(11, 0, &[-3]).await, [(0, 200, 6)]);
}

#[tokio::test(start_paused = true)]
async fn a_search_finds_records_that_leave_the_disk_meanwhile() {
    let tiered = Tiered::start().await;
    append(&tiered.partition, timed_batch(&[950]), Acks::Leader).expect("the node leads");
    tiered.test.node.flush();
    let remove = async {
        sleep(LATENCY / 2).await;
        move_to_store(&tiered.test, &tiered.store, &tiered.partition);
    };
    let (found, ()) = tokio::join!(tiered.list(11, 0, &[901]), remove);
    assert_eq!(found, [(0, 950, 7)]);
}

#[tokio::test(start_paused = true)]
async fn only_a_search_in_the_store_times_out() {
    let tiered = Tiered::start().await;
    tiered.set_latency(Duration::from_secs(50));
    let timed_out = (ErrorCode::RequestTimedOut.code(), -1, -1);
    for (version, timeout_ms, seconds) in [(10, 2000, 2), (9, 0, 30)] {
        let started = Instant::now();
        let found = tiered.list(version, timeout_ms, &[105, 0]).await;
        assert_eq!(found, [timed_out, (0, 1, 0)]);
        assert_eq!(started.elapsed().as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_epoch_is_known_after_its_records_have_left_the_disk() {
    let tiered = Tiered::start().await;
    let test = &tiered.test;
    lead(&tiered.partition, &registration(3, &[0], &[0]));
    append(&tiered.partition, timed_batch(&[1]), Acks::Leader).expect("the node leads");
    test.node.flush();
    let bounds = tiered.partition.log().remote_bounds();
    let end = Offset::new(8);
    let uploaded = bounds.map(|it| chronik_core::log::RemoteBounds {
        end,
        last_epoch: Some(chronik_base::ids::LeaderEpoch::new(3)),
        ..it
    });
    tiered.partition.log().set_remote_bounds(uploaded);
    apply_local_retention(test);
    assert_eq!(tiered.partition.offsets().local_start, end);
    let request = message!(OffsetForLeaderEpochRequest {
        topics: vec![message!(OffsetForLeaderTopic {
            topic: "t".into(),
            partitions: vec![message!(OffsetForLeaderPartition {
                current_leader_epoch: -1,
                leader_epoch: 0
            })]
        })]
    });
    let context = test.context::<OffsetForLeaderEpochRequest>(4);
    let response = offset_for_leader_epoch::handle(&context, request).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!((found.leader_epoch, found.end_offset), (0, 7));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_committed_first_and_a_deposed_leader_deletes_nothing() {
    let tiered = Tiered::start().await;
    let refused = |error: ErrorCode| (error.code(), -1);
    assert_eq!(
        tiered.delete_before(8).await,
        refused(ErrorCode::OffsetOutOfRange)
    );
    assert_eq!(tiered.committed_log_start(), 0);
    assert_eq!(tiered.delete_before(2).await, (0, 2));
    assert_eq!(tiered.committed_log_start(), 2);
    let below = fetch_from(&tiered.test, 0, &[(0, 1)]).await;
    assert_eq!(below[0].error, ErrorCode::OffsetOutOfRange);

    // The metadata has another epoch than the replica.
    lead(&tiered.partition, &registration(1, &[0], &[0]));
    assert_eq!(
        tiered.delete_before(3).await,
        refused(ErrorCode::NotLeaderOrFollower)
    );
    assert_eq!(tiered.partition.offsets().log_start.get(), 2);
}

#[tokio::test(start_paused = true)]
async fn records_that_retention_has_passed_are_out_of_range_before_the_replica_knows() {
    let tiered = Tiered::start().await;
    let retention = Command::CommitRemoteLogs(vec![RemoteCommit {
        partition: tiered.partition.id(),
        leader_epoch: tiered.partition.led_epoch().unwrap(),
        change: RemoteChange::LogStart(Offset::new(3)),
    }]);
    tiered.test.node.plane.propose(retention).await.unwrap();
    let data = fetch_from(&tiered.test, 0, &[(0, 0)]).await;
    assert_eq!(data[0].error, ErrorCode::OffsetOutOfRange);
}
