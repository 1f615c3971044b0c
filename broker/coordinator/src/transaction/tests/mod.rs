//! Tests of a shard, with a clock that the test moves, and a `Vec` as its log.

mod mirroring;

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch};
use chronik_base::record::TransactionResult::{self, Abort, Commit};
use chronik_base::record::TransactionVersion::{V1, V2};
use chronik_config::{Settings, load};
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::{Command, NewTopic};
use chronik_protocol::ErrorCode::{InvalidProducerIdMapping, InvalidTxnState, ProducerFenced};
use futures::FutureExt as _;
use parking_lot::Mutex;
use proptest::prelude::*;
use tokio::sync::oneshot;

use super::record::TransactionRecord;
use super::transitions::FENCING_EPOCH;
use super::*;
use crate::runtime::{CoordinatorShard, CurrentTime, LogRecord, Producer, RecordPosition};

const ID: &str = "id";
const TIMEOUT_MS: i32 = 60_000;
/// The timeout, and the interval at which it is checked.
const PAST_TIMEOUT: Duration = Duration::from_secs(71);
const PARTITIONS: i32 = 100;
/// Too small for a transaction with all partitions.
const MAX_BATCH_BYTES: usize = 500;

type PendingResponse = oneshot::Receiver<Result<OperationResponse, ErrorCode>>;

#[derive(Default)]
struct RecordingIo {
    markers: Mutex<Vec<(TransactionMarker, Vec<TopicPartition>)>>,
    last_id: Mutex<i64>,
}

impl TransactionIo for RecordingIo {
    fn write_markers(
        &self,
        marker: TransactionMarker,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'static, ()> {
        self.markers.lock().push((marker, partitions));
        async {}.boxed()
    }

    fn new_producer_id(&self) -> BoxFuture<'static, Option<ProducerId>> {
        let mut id = self.last_id.lock();
        *id += 1;
        std::future::ready(Some(ProducerId::new(*id))).boxed()
    }
}

struct Harness {
    shard: TransactionShard,
    io: Arc<RecordingIo>,
    epoch: LeaderEpoch,
    now: CurrentTime,
    /// The committed records.
    log: Vec<TransactionRecord>,
}

fn new_shard(epoch: LeaderEpoch, io: &Arc<RecordingIo>) -> TransactionShard {
    static OPTIONS: std::sync::LazyLock<TransactionOptions> = std::sync::LazyLock::new(|| {
        TransactionOptions::of(&Settings::new(
            load(None, [], []).expect("the defaults are valid"),
        ))
    });
    TransactionShard::new(*OPTIONS, epoch, MAX_BATCH_BYTES, io.clone())
}

impl Harness {
    /// A shard in which the transactional id has producer id 1 and this epoch.
    fn at_epoch(epoch: i16) -> Self {
        let io = Arc::default();
        let mut harness = Self {
            shard: new_shard(LeaderEpoch::FIRST, &io),
            io,
            epoch: LeaderEpoch::FIRST,
            now: CurrentTime {
                monotonic: Duration::ZERO,
                wall_ms: 1000,
                expiry_ms: Some(1000),
            },
            log: Vec::new(),
        };
        assert_eq!(harness.run(init(None)), Ok(producer(1, 0)));
        let first = harness.log[0].metadata.as_mut().expect("no tombstone");
        Arc::make_mut(first).producer = producer(1, epoch);
        harness.fail_over();
        harness
    }

    /// Loads the committed records into a new shard.
    fn fail_over(&mut self) {
        self.epoch = self.epoch.next();
        self.shard = new_shard(self.epoch, &self.io);
        for record in &self.log {
            let read = TransactionRecord::parse(record.key(), record.value());
            assert_eq!(read.as_ref(), Ok(record));
            let position = RecordPosition {
                offset: Offset::FIRST,
                transaction: None,
            };
            self.shard.replay(record.clone(), position, self.now);
        }
        let mut cluster = Cluster::of(1);
        cluster.done(Command::CreateTopic(NewTopic {
            name: "t".to_owned(),
            id: Cluster::topic_id(1),
            assignment: vec![vec![NodeId::FIRST]; PARTITIONS as usize],
            configs: vec![],
        }));
        self.shard.on_loaded(cluster.image(), self.now);
    }

    fn send(&mut self, operation: Operation) -> PendingResponse {
        self.send_from_leader(operation, -1)
    }

    fn send_from_leader(
        &mut self,
        operation: Operation,
        seen_coordinator_epoch: i32,
    ) -> PendingResponse {
        let (reply, response) = oneshot::channel();
        let request = OperationRequest {
            transactional_id: ID.into(),
            operation,
            max_wait: CLIENT_MAX_WAIT,
            seen_coordinator_epoch,
            reply,
        };
        self.shard
            .handle(TransactionRequest::Execute(request), self.now);
        response
    }

    fn commit_writes(&mut self) {
        for write in self.shard.take_writes() {
            self.log.extend(write.records);
            self.shard
                .complete_write(write.completion, Ok(()), self.now);
        }
    }

    /// Returns whether there were any.
    fn finish_tasks(&mut self) -> bool {
        let tasks = self.shard.take_tasks();
        let any = !tasks.is_empty();
        for task in tasks {
            self.shard
                .handle(task.now_or_never().expect("it is ready"), self.now);
        }
        any
    }

    fn settle(&mut self) {
        self.commit_writes();
        while self.finish_tasks() {
            self.commit_writes();
        }
    }

    fn run(&mut self, operation: Operation) -> Result<Producer, ErrorCode> {
        let mut response = self.send(operation);
        self.settle();
        let response = response.try_recv().expect("it was answered");
        response.map(|response| response.producer)
    }

    fn begin(&mut self, producer: Producer) {
        assert_eq!(self.run(add(producer, 0..1)), Ok(producer));
    }

    fn advance(&mut self, time: Duration) {
        self.now.advance(time);
        self.shard.fire_timers(self.now);
    }

    fn committed(&self) -> Option<&TransactionMetadata> {
        self.log.last()?.metadata.as_deref()
    }

    fn markers(&self) -> Vec<(Producer, TransactionResult)> {
        let markers = self.io.markers.lock();
        markers
            .iter()
            .map(|(marker, _)| (marker.producer, marker.result))
            .collect()
    }
}

fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(epoch),
    }
}

fn partitions(indexes: std::ops::Range<i32>) -> Vec<TopicPartition> {
    let id = |index| TopicPartition {
        topic: Cluster::topic_id(1),
        partition: PartitionIndex::new(index),
    };
    indexes.map(id).collect()
}

fn init(producer: Option<Producer>) -> Operation {
    Operation::InitProducerId {
        producer: producer.map(Into::into),
        timeout_ms: TIMEOUT_MS,
    }
}

fn add(producer: Producer, indexes: std::ops::Range<i32>) -> Operation {
    Operation::AddPartitions {
        producer: producer.into(),
        partitions: partitions(indexes),
        version: V1,
    }
}

fn end(producer: Producer, result: TransactionResult, version: TransactionVersion) -> Operation {
    Operation::End {
        producer: producer.into(),
        result,
        version,
    }
}

/// A shard in this state, with epoch 5, after the same client had epoch 4.
fn in_state(state: TransactionState) -> Harness {
    let mut h = Harness::at_epoch(4);
    let next = if let TransactionState::Complete(result) = state {
        h.begin(producer(1, 4));
        h.run(end(producer(1, 4), result, V2))
    } else {
        h.run(init(Some(producer(1, 4))))
    };
    assert_eq!(next, Ok(producer(1, 5)));
    if state == TransactionState::Ongoing {
        h.begin(producer(1, 5));
    }
    h.fail_over();
    h
}

/// Rules unique-epochs and end-txn-retries. Each cell is the epoch in the response.
#[test]
fn each_request_has_its_response_in_each_state() {
    const FENCED: Result<i16, ErrorCode> = Err(ProducerFenced);
    const INVALID: Result<i16, ErrorCode> = Err(InvalidTxnState);
    let states = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::Complete(Commit),
        TransactionState::Complete(Abort),
    ];
    let (current, before, other) = (producer(1, 5), producer(1, 4), producer(9, 5));
    for (operation, row) in [
        (init(None), [Ok(6), Ok(7), Ok(6), Ok(6)]),
        (init(Some(current)), [Ok(6); 4]),
        (init(Some(before)), [Ok(5), FENCED, Ok(5), Ok(5)]),
        (init(Some(producer(1, 3))), [FENCED; 4]),
        (init(Some(other)), [FENCED; 4]),
        (add(current, 0..2), [Ok(5); 4]),
        (add(before, 0..2), [FENCED; 4]),
        (add(other, 0..2), [Err(InvalidProducerIdMapping); 4]),
        (end(current, Commit, V2), [Ok(6); 4]),
        (end(current, Abort, V2), [Ok(6); 4]),
        (end(before, Commit, V2), [FENCED, FENCED, Ok(5), FENCED]),
        (end(before, Abort, V2), [FENCED, FENCED, INVALID, Ok(5)]),
        (end(producer(1, 6), Abort, V2), [FENCED; 4]),
        (end(other, Abort, V2), [Err(InvalidProducerIdMapping); 4]),
        (end(current, Commit, V1), [INVALID, Ok(5), Ok(5), INVALID]),
        (end(current, Abort, V1), [INVALID, Ok(5), INVALID, Ok(5)]),
        (end(before, Commit, V1), [FENCED; 4]),
    ] {
        for (state, expected) in states.into_iter().zip(row) {
            let mut h = in_state(state);
            let records = h.log.len();
            let response = h.run(operation.clone());
            assert_eq!(
                response,
                expected.map(|epoch| producer(1, epoch)),
                "{operation:?} in {state:?}"
            );
            assert!(h.log.len() > records, "a deposed coordinator could respond");
        }
    }
}

#[test]
fn markers_follow_the_committed_decision_and_a_new_coordinator_repeats_them() {
    let mut h = in_state(TransactionState::Ongoing);
    let mut response = h.send(end(producer(1, 5), Commit, V2));
    assert!(response.try_recv().is_err() && h.markers().is_empty());
    h.commit_writes();
    assert!(response.try_recv().is_ok_and(|response| response.is_ok()));
    h.fail_over();
    assert_eq!(h.markers(), [(producer(1, 6), Commit); 2]);
    assert_eq!(h.io.markers.lock()[1].0.coordinator_epoch, h.epoch.get());
}

#[test]
fn the_next_transaction_waits_for_the_markers_for_a_limited_time() {
    let mut h = in_state(TransactionState::Ongoing);
    h.send(end(producer(1, 5), Commit, V1));
    let mut early = h.send(add(producer(1, 5), 1..2));
    h.commit_writes();
    assert!(early.try_recv().is_err());
    h.advance(CLIENT_MAX_WAIT);
    assert_eq!(early.try_recv(), Ok(Err(ErrorCode::ConcurrentTransactions)));
    assert_eq!(h.run(add(producer(1, 5), 2..3)), Ok(producer(1, 5)));
    assert!(
        h.committed()
            .expect("it exists")
            .partitions()
            .eq(partitions(2..3))
    );
}

#[test]
fn a_verification_names_missing_partitions_unless_the_coordinator_is_deposed() {
    let mut h = in_state(TransactionState::Ongoing);
    let verify = Operation::VerifyPartitions {
        producer: producer(1, 5).into(),
        partitions: partitions(0..2),
    };
    let mut current = h.send_from_leader(verify.clone(), h.epoch.get());
    let mut deposed = h.send_from_leader(verify, h.epoch.get() + 1);
    h.settle();
    let missing = current
        .try_recv()
        .expect("answered")
        .expect("no error")
        .missing;
    assert!(missing.into_iter().eq(partitions(1..2)));
    assert_eq!(deposed.try_recv(), Ok(Err(ErrorCode::NotCoordinator)));
}

#[test]
fn a_verification_waits_only_for_the_records_of_its_own_id() {
    let mut h = in_state(TransactionState::Ongoing);
    let verify = Operation::VerifyPartitions {
        producer: producer(1, 5).into(),
        partitions: partitions(0..2),
    };
    h.send(add(producer(1, 5), 1..2));
    assert!(h.send(verify.clone()).try_recv().is_err());
    h.commit_writes();
    assert!(h.send(verify).try_recv().is_ok());
}

/// A deposed coordinator does not know the ids that its successor has created.
#[test]
fn an_unknown_id_is_reported_only_after_a_write() {
    let mut h = Harness::at_epoch(0);
    h.log.clear();
    h.fail_over();
    assert_eq!(
        h.run(add(producer(1, 0), 0..1)),
        Err(InvalidProducerIdMapping)
    );
    assert_eq!((h.log.len(), h.committed()), (1, None));
}

#[test]
fn a_timeout_aborts_only_its_own_transaction_and_the_producer_can_continue() {
    let mut h = in_state(TransactionState::Ongoing);
    h.advance(PAST_TIMEOUT / 2);
    assert!(h.run(end(producer(1, 5), Commit, V1)).is_ok());
    h.begin(producer(1, 5));
    h.advance(PAST_TIMEOUT / 2);
    h.fail_over();
    h.settle();
    assert_eq!(h.markers(), [(producer(1, 5), Commit)]);
    h.advance(PAST_TIMEOUT / 2);
    assert_eq!(h.run(end(producer(1, 5), Commit, V1)), Err(ProducerFenced));
    assert_eq!(h.markers()[1..], [(producer(1, 6), Abort)]);
    assert_eq!(h.run(init(Some(producer(1, 5)))), Ok(producer(1, 6)));
}

#[test]
fn after_the_last_epoch_comes_a_new_producer_id_also_for_a_repeated_request() {
    let last = producer(1, i16::MAX - 1);
    for (operation, pause) in [
        (init(Some(last)), Duration::ZERO),
        (init(Some(last)), PAST_TIMEOUT),
        (end(last, Abort, V2), Duration::ZERO),
        (end(last, Abort, V2), PAST_TIMEOUT),
    ] {
        let mut h = Harness::at_epoch(last.epoch.get());
        h.begin(last);
        h.advance(pause);
        assert_eq!(h.run(operation.clone()), Ok(producer(2, 0)));
        assert_eq!(h.markers(), [(producer(1, i16::MAX), Abort)]);
        h.fail_over();
        assert_eq!(h.run(operation), Ok(producer(2, 0)));
        h.begin(producer(2, 0));
    }
}

#[test]
fn only_ids_without_an_open_transaction_expire() {
    let week = Duration::from_hours(7 * 24);
    let mut h = in_state(TransactionState::Ongoing);
    h.send(end(producer(1, 5), Commit, V1));
    h.advance(week);
    h.settle();
    assert!(h.committed().is_some());
    h.advance(week);
    assert_eq!(
        h.run(add(producer(1, 5), 0..1)),
        Err(InvalidProducerIdMapping)
    );
    assert_eq!(h.committed(), None);
}

#[test]
fn no_id_expires_while_the_node_does_not_know_the_time() {
    let mut h = in_state(TransactionState::Ongoing);
    h.send(end(producer(1, 5), Commit, V1));
    h.settle();
    h.now.expiry_ms = None;
    h.advance(Duration::from_hours(365 * 24));
    h.settle();
    assert!(h.committed().is_some());
}

#[test]
fn partitions_that_do_not_fit_into_a_record_are_refused_and_the_transaction_can_end() {
    let mut h = in_state(TransactionState::Ongoing);
    assert_eq!(
        h.run(add(producer(1, 5), 0..PARTITIONS)),
        Err(ErrorCode::UnknownServerError)
    );
    assert_eq!(h.run(end(producer(1, 5), Abort, V2)), Ok(producer(1, 6)));
}

#[test]
fn a_record_has_its_golden_bytes() {
    let h = in_state(TransactionState::Ongoing);
    let record = h.log.last().expect("there are records");
    assert_eq!(&record.key()[..], b"\0\0\0\x02id");
    let fields: [&[u8]; 8] = [
        b"\0\x01\0\0\0\0\0\0\0\x01\0\x05\0\0\xea\x60\x01",
        b"\x02\x02t\x02\0\0\0\0\x01\x90\x4e\x10",
        &Cluster::topic_id(1).to_bytes(),
        &1000_i64.to_be_bytes(),
        &1000_i64.to_be_bytes(),
        b"\x03\0\x08\0\0\0\0\0\0\0\x01",
        b"\x02\x02\0\x01",
        b"\x90\x4e\x02\0\x04",
    ];
    assert_eq!(record.value(), Some(fields.concat().into()));
}

proptest! {
    #[test]
    fn any_value_is_read_or_rejected(tail in prop::collection::vec(prop_oneof![0..3_u8, any::<u8>()], 0..80)) {
        let value = [&[0, 1], &tail[..]].concat().into();
        if let Ok(record) = TransactionRecord::parse(Bytes::from_static(b"\0\0\0\0"), Some(value)) {
            prop_assert!(TransactionRecord::parse(record.key(), record.value()).is_ok());
        }
    }

    /// Requests of current and former producers, in any order with commits, markers and failovers.
    #[test]
    fn epochs_are_given_out_once_and_each_added_partition_gets_its_committed_marker(
        first_epoch in prop_oneof![Just(0), Just(i16::MAX - 3)],
        steps in prop::collection::vec((0..14_u8, 0..3_usize, any::<bool>()), 0..60),
    ) {
        let mut h = Harness::at_epoch(first_epoch);
        let mut given = VecDeque::from([producer(1, first_epoch)]);
        let mut pending = Vec::new();
        for (step, number, is_commit) in steps {
            let client = given[(number / 2).min(given.len() - 1)];
            let result = TransactionResult::from_is_commit(is_commit);
            match step {
                0 => pending.push((true, h.send(init(None)))),
                1 => pending.push((false, h.send(init(Some(client))))),
                2 | 3 => pending.push((false, h.send(add(client, 0..number as i32 + 1)))),
                4 => pending.push((false, h.send(end(client, result, V1)))),
                5 => pending.push((false, h.send(end(client, result, V2)))),
                6 => h.fail_over(),
                7 => h.advance(PAST_TIMEOUT / 2),
                8 | 9 => drop(h.finish_tasks()),
                _ => h.commit_writes(),
            }
            for (is_new_client, response) in &mut pending {
                if let Ok(Ok(OperationResponse { producer, .. })) = response.try_recv() {
                    prop_assert_ne!(producer.epoch, FENCING_EPOCH);
                    prop_assert!(!(*is_new_client && given.contains(&producer)));
                    given.push_front(producer);
                }
            }
        }
        h.settle();
        h.advance(PAST_TIMEOUT);
        h.settle();
        let mut added = BTreeSet::new();
        let mut decided = BTreeSet::new();
        for state in h.log.iter().filter_map(|record| record.metadata.as_ref()) {
            added.extend(state.partitions());
            match state.state {
                TransactionState::Ongoing => {}
                TransactionState::Prepare(result) => {
                    decided.insert((state.producer, result == Commit, std::mem::take(&mut added)));
                }
                _ => prop_assert!(added.is_empty()),
            }
        }
        prop_assert!(added.is_empty(), "a transaction stays open");
        let markers = h.io.markers.lock();
        let written = markers.iter().map(|(marker, ids)| {
            (marker.producer, marker.result == Commit, ids.iter().copied().collect())
        });
        prop_assert_eq!(written.collect::<BTreeSet<_>>(), decided);
    }
}
