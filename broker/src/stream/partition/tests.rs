//! Tests of one replica with a real log and WAL on a simulated disk. `TestNode::flush` flushes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, NodeId, Offset, ProducerEpoch, ProducerId};
use chronik_base::logging::testing::CapturedLog;
use chronik_base::record::{BatchBuilder, Compression};

use super::*;
use crate::log::{
    AppendError, AppendOrigin, EndState, EpochEntry, FetchIsolation, LogConfig, LogListener,
    LogReadRequest, ReadError,
};
use crate::metadata::MinInsync;
use crate::metadata::testing::InMemoryMetadata;
use crate::metadata::{
    ClusterVersion, Command, MetadataPlane as _, PartitionRegistration, Reassignment,
};
use crate::stream::replication::{
    AckSink, FollowerOffsets, LeaderOffsets, NotLeading, RejectReason, ReplicatedBatch,
    ResumePoint, SessionId,
};
use crate::stream::testing::{
    self, NODE, RecordingWaiter, SentRecords, TestNode, batch, broker_epoch, changed, follow, lead,
    lead_with, registration,
};
use crate::stream::{DataWaiter, PartitionError};
use crate::wal::Admission;

fn append(
    partition: &Partition,
    acks: Acks,
    records: usize,
) -> Result<AppendReceipt, PartitionError> {
    testing::append(partition, batch(records), acks)
}

/// Appends two records and registers the waiter for their acknowledgement.
fn append_with_waiter(partition: &Partition, acks: Acks, waiter: &Arc<RecordingWaiter>, slot: u32) {
    let receipt = append(partition, acks, 2).expect("it is accepted");
    partition.when_acked(&receipt, acks, Arc::clone(waiter) as _, slot);
}

fn acknowledged(slots: &[u32]) -> Vec<(u32, String)> {
    slots
        .iter()
        .map(|slot| (*slot, "acknowledged".to_owned()))
        .collect()
}

fn failed(slot: u32, error: &PartitionError) -> Vec<(u32, String)> {
    vec![(slot, error.to_string())]
}

#[test]
fn acks_1_and_acks_all_both_wait_for_the_flush() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::Leader, &waiter, 0);
    append_with_waiter(&partition, Acks::All, &waiter, 1);
    assert_eq!(waiter.outcomes(), []);
    assert_eq!(partition.offsets().high_watermark.get(), 0);
    node.flush();
    assert_eq!(waiter.outcomes(), acknowledged(&[0, 1]));
    assert_eq!(partition.offsets().high_watermark.get(), 4);
}

#[test]
fn what_is_flushed_already_is_acknowledged_at_once() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    let receipt = append(&partition, Acks::All, 2).expect("it is accepted");
    node.flush();
    partition.when_acked(&receipt, Acks::All, Arc::clone(&waiter) as _, 7);
    assert_eq!(waiter.outcomes(), acknowledged(&[7]));
}

#[test]
fn acks_all_waits_for_every_member_of_the_isr_and_acks_1_for_none() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    lead(&partition, &registration(1, &[0, 1], &[0, 1]));
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::Leader, &waiter, 0);
    append_with_waiter(&partition, Acks::All, &waiter, 1);
    node.flush();
    assert_eq!(waiter.outcomes(), acknowledged(&[0]));
    lead(&partition, &changed(registration(1, &[0, 1], &[0])));
    assert_eq!(
        waiter.outcomes(),
        acknowledged(&[0, 1]),
        "the follower has left the ISR, and one is the minimum"
    );
}

/// For a partition with two replicas.
fn set_min_insync(partition: &Partition, minimum: usize) {
    let replicas = (&registration(1, &[0, 1], &[0]), MinInsync::Set(minimum));
    partition.configure(partition.log().config(), Some(replicas));
}

#[test]
fn after_a_quorum_recovery_clients_need_the_minimum_and_coordinators_only_the_survivors() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let mut refill = registration(1, &[0, 1, 2], &[0]);
    refill.reassignment = Some(Box::new(crate::metadata::Reassignment {
        original: refill.isr.clone(),
        target: refill.replicas.clone(),
        is_refill: true,
    }));
    partition.register(&refill, None, true, MinInsync::Default);
    assert!(matches!(
        append(&partition, Acks::All, 1),
        Err(PartitionError::NotEnoughReplicas)
    ));
    let isr = partition
        .state
        .lock()
        .leader()
        .expect("it leads")
        .isr
        .clone();
    assert!(isr.has_minimum(), "what the survivor has is committed");

    let lowered = Some((&refill, MinInsync::Set(1)));
    partition.configure(partition.log().config(), lowered);
    assert!(append(&partition, Acks::All, 1).is_ok());
}

#[test]
fn too_small_an_isr_is_refused_before_the_append() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    lead(&partition, &registration(1, &[0, 1], &[0]));
    set_min_insync(&partition, 2);
    assert!(matches!(
        append(&partition, Acks::All, 1),
        Err(PartitionError::NotEnoughReplicas)
    ));
    assert_eq!(partition.offsets().log_end.get(), 0, "nothing was appended");
    assert!(append(&partition, Acks::Leader, 1).is_ok());
}

#[test]
fn fewer_replicas_than_the_minimum_are_enough() {
    let node = TestNode::stepped();
    node.settings.min_insync.store(3, Ordering::Relaxed);
    let partition = node.partition("t");
    assert!(append(&partition, Acks::All, 1).is_ok());
}

#[test]
fn rule_9_replicas_that_are_still_being_filled_do_not_raise_the_minimum() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    lead_with(&partition, &registration(1, &[0], &[0]), 2);
    let ids = crate::metadata::testing::ids;
    let moving = Reassignment {
        original: ids(&[0]),
        target: ids(&[0, 1, 2]),
        is_refill: false,
    };
    let moved = PartitionRegistration {
        reassignment: Some(Box::new(moving)),
        ..changed(registration(1, &[0, 1, 2], &[0]))
    };
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::All, &waiter, 0);
    lead_with(&partition, &moved, 2);
    append_with_waiter(&partition, Acks::All, &waiter, 1);
    node.flush();
    assert_eq!(waiter.outcomes(), acknowledged(&[0, 1]));
    lead_with(
        &partition,
        &changed(changed(registration(1, &[0, 1, 2], &[0]))),
        2,
    );
    assert!(
        matches!(
            append(&partition, Acks::All, 1),
            Err(PartitionError::NotEnoughReplicas)
        ),
        "now there are three"
    );
}

#[test]
fn an_isr_that_shrinks_below_the_minimum_fails_those_who_wait() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    lead_with(&partition, &registration(1, &[0, 1], &[0, 1]), 2);
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::All, &waiter, 0);
    node.flush();
    lead_with(&partition, &changed(registration(1, &[0, 1], &[0])), 2);
    assert_eq!(
        waiter.outcomes(),
        failed(0, &PartitionError::NotEnoughReplicasAfterAppend)
    );
    assert_eq!(
        partition.offsets().high_watermark.get(),
        0,
        "and nothing is committed"
    );
}

#[test]
fn rule_6_a_registration_that_is_known_already_ends_no_proposal() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let follower = NodeId::new(1);
    let known = registration(1, &[0, 1], &[0]);
    lead(&partition, &known);
    partition.on_follower_ack(
        known.leader_epoch,
        follower,
        BrokerEpoch::FIRST,
        FollowerOffsets::flushed_to(Offset::FIRST),
    );
    let propose = |partition: &Partition| {
        let mut state = partition.state.lock();
        let leader = state.leader_mut().expect("it leads");
        leader.isr.propose(&[NODE, follower]);
        leader.isr_planner.open_proposal(known.partition_epoch);
    };
    let is_open = |partition: &Partition| {
        let mut state = partition.state.lock();
        let leader = state.leader_mut().expect("it leads");
        leader.isr_planner.is_proposal_open(known.partition_epoch)
    };
    propose(&partition);
    lead(&partition, &known);
    assert!(is_open(&partition));
    append(&partition, Acks::All, 1).expect("it is accepted");
    node.flush();
    assert_eq!(
        partition.offsets().high_watermark.get(),
        0,
        "the follower may have joined the ISR, so it counts"
    );
    lead(&partition, &changed(known.clone()));
    assert!(!is_open(&partition), "the registration is its outcome");
    assert_eq!(partition.offsets().high_watermark.get(), 1);
}

#[test]
fn rule_7_a_follower_that_has_all_that_the_leader_has_flushed_does_not_lag() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let follower = NodeId::new(1);
    node.command(Command::RegisterNode {
        node: crate::metadata::testing::node(1),
        acked_may_be_lost: false,
    });
    let registration = registration(1, &[0, 1], &[0, 1]);
    lead(&partition, &registration);
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    partition.on_follower_ack(
        registration.leader_epoch,
        follower,
        BrokerEpoch::FIRST,
        FollowerOffsets::flushed_to(Offset::new(2)),
    );
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    let (image, lag_max) = (node.plane.image(), Duration::from_secs(10));
    let wanted = |now: u64| {
        let now = Duration::from_secs(now);
        partition.tick(now, lag_max);
        partition
            .propose_isr(now, lag_max, &image, broker_epoch(&node.plane))
            .map(|change| change.isr.len())
    };
    assert!(
        (0..60).all(|now| wanted(now).is_none()),
        "the leader's disk hangs, so the follower does not lag"
    );
    node.flush();
    let left = (60..80).find_map(|now| wanted(now).map(|members| (now, members)));
    assert_eq!(left, Some((70, 1)), "now the follower lacks records");
}

#[test]
fn the_end_of_an_epoch_fails_its_waiters() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::All, &waiter, 0);
    node.command(Command::FenceNode {
        node: NODE,
        epoch: broker_epoch(&node.plane),
    });
    assert_eq!(waiter.outcomes(), failed(0, &PartitionError::NotLeader));
    assert!(matches!(
        append(&partition, Acks::Leader, 1),
        Err(PartitionError::NotLeader)
    ));
    node.flush();
    assert_eq!(waiter.outcomes().len(), 1, "the flush notifies no waiter");
}

#[test]
fn an_append_is_never_acknowledged_after_another_node_may_have_led() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    let receipt = append(&partition, Acks::Leader, 2).expect("it is accepted");
    lead(&partition, &registration(2, &[0], &[0]));
    node.flush();
    partition.when_acked(&receipt, Acks::Leader, Arc::clone(&waiter) as _, 0);
    assert_eq!(waiter.outcomes(), failed(0, &PartitionError::NotLeader));
}

#[test]
fn no_consumer_is_sent_to_a_follower_out_of_sync() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let led = registration(1, &[0, 1, 2], &[0, 1]);
    lead(&partition, &led);
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    for follower in [1, 2] {
        let offsets = FollowerOffsets::flushed_to(Offset::new(2));
        partition.on_follower_ack(
            led.leader_epoch,
            NodeId::new(follower),
            BrokerEpoch::FIRST,
            offsets,
        );
    }
    assert_eq!(
        partition.followers_with(Offset::new(1)),
        [(NodeId::new(1), Offset::new(2))]
    );
}

#[test]
fn a_leader_that_goes_on_in_the_next_epoch_acknowledges_what_it_took_before() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    lead(&partition, &registration(1, &[0, 1, 2], &[0, 1]));
    append_with_waiter(&partition, Acks::Leader, &waiter, 0);
    append_with_waiter(&partition, Acks::All, &waiter, 1);
    let receipt = append(&partition, Acks::All, 2).expect("it is accepted");
    let moved = registration(2, &[0, 1], &[0, 1]);
    lead(&partition, &moved);
    partition.when_acked(&receipt, Acks::All, Arc::clone(&waiter) as _, 2);
    assert_eq!(waiter.outcomes(), []);
    node.flush();
    assert_eq!(waiter.outcomes(), acknowledged(&[0]));
    partition.on_follower_ack(
        moved.leader_epoch,
        NodeId::new(1),
        BrokerEpoch::FIRST,
        FollowerOffsets::flushed_to(Offset::new(6)),
    );
    assert_eq!(waiter.outcomes(), acknowledged(&[0, 1, 2]));
}

#[test]
fn a_duplicate_waits_for_its_original() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    let batch = || {
        let batch = BatchBuilder::new(Compression::None).record(1000, None, Some(b"value"));
        batch
            .idempotent(ProducerId::new(9), ProducerEpoch::new(0), 0)
            .build()
    };
    for (slot, duplicate) in [(0, false), (1, true)] {
        let receipt = testing::append(&partition, batch(), Acks::All).expect("it is accepted");
        assert_eq!(receipt.appended.duplicate, duplicate);
        partition.when_acked(&receipt, Acks::All, Arc::clone(&waiter) as _, slot);
    }
    assert_eq!(waiter.outcomes(), []);
    node.flush();
    assert_eq!(waiter.outcomes(), acknowledged(&[0, 1]));
    assert_eq!(partition.offsets().log_end.get(), 1);
}

#[test]
fn a_full_disk_fails_those_whose_records_it_lost() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::All, &waiter, 0);
    node.flush();
    node.disk.set_capacity(Some(node.disk.used()));
    append_with_waiter(&partition, Acks::All, &waiter, 1);
    let late = append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    let full = PartitionError::from(AppendError::DiskFull);
    assert_eq!(
        waiter.outcomes(),
        [acknowledged(&[0]), failed(1, &full)].concat()
    );
    assert_eq!(partition.offsets().log_end.get(), 2);
    partition.when_acked(&late, Acks::Leader, Arc::clone(&waiter) as _, 2);
    assert_eq!(
        waiter.outcomes()[2..],
        failed(2, &full),
        "a late waiter is not acknowledged because of other records"
    );
}

/// Passes a refusal on late: after there was room again, and another append was accepted.
struct DelayedRefusal {
    node: TestNode,
    partition: Arc<Partition>,
}

impl LogListener for DelayedRefusal {
    fn flushed(&self, end: Offset) {
        self.partition.flushed(end);
    }

    fn refused(&self, from: Offset) {
        self.node.disk.set_capacity(None);
        append(&self.partition, Acks::Leader, 1).expect("there is room again");
        self.partition.refused(from);
    }

    fn is_leader(&self) -> bool {
        self.partition.is_leader()
    }
}

#[test]
fn rule_18_the_epoch_is_sealed_before_the_partition_hears_of_the_refusal() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    lead(&partition, &registration(1, &[0, 1], &[0, 1]));
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    let sent = Arc::new(SentRecords::default());
    partition
        .subscribe(LeaderEpoch::new(1), NodeId::new(1), Arc::clone(&sent) as _)
        .expect("the follower is a replica");
    node.disk.set_capacity(Some(node.disk.used()));
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    partition.log().set_listener(Weak::<Partition>::new());
    node.flush();
    node.disk.set_capacity(None);
    assert_eq!(partition.offsets().log_end.get(), 2, "it was refused");
    assert!(append(&partition, Acks::Leader, 1).is_err());
    assert_eq!(sent.take(), [(2, 4)]);
}

#[test]
fn an_acknowledgement_counts_whole_though_it_overtakes_the_word_of_the_leaders_own_flush() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let led = registration(1, &[0, 1], &[0, 1]);
    lead_with(&partition, &led, 2);
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::All, &waiter, 0);
    partition.log().set_listener(Weak::<Partition>::new());
    node.flush();
    partition.on_follower_ack(
        led.leader_epoch,
        NodeId::new(1),
        BrokerEpoch::FIRST,
        FollowerOffsets::flushed_to(Offset::new(2)),
    );
    assert_eq!(waiter.outcomes(), []);
    partition.flushed(Offset::new(2));
    assert_eq!(waiter.outcomes(), acknowledged(&[0]));
}

#[test]
fn a_follower_that_was_full_joins_though_the_leaders_disk_refuses_what_was_next() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let led = registration(1, &[0, 1], &[0]);
    lead_with(&partition, &led, 1);
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    append(&partition, Acks::Leader, 1).expect("it is accepted");
    let follower = NodeId::new(1);
    partition.on_session_end(led.leader_epoch, follower, Some(&RejectReason::DiskFull));
    node.disk.set_capacity(Some(0));
    node.flush();
    assert_eq!(partition.offsets().log_end.get(), 2, "it was refused");
    node.disk.set_capacity(None);
    partition.on_follower_ack(
        led.leader_epoch,
        follower,
        BrokerEpoch::FIRST,
        FollowerOffsets::flushed_to(Offset::new(2)),
    );
    let log_end = partition.offsets().log_end;
    let mut state = partition.state.lock();
    let (planner, inputs) = state.isr_planner(log_end, Duration::MAX).expect("it leads");
    planner.set_leader_is_full(false);
    assert!(planner.may_join(follower, inputs));
}

#[test]
fn followers_are_told_of_an_append_that_overtakes_the_word_of_a_refusal() {
    // In later versions the refusal seals the epoch (rule 18).
    let mut node = TestNode::stepped();
    node.plane = InMemoryMetadata::at(ClusterVersion::SECURITY);
    let partition = node.partition("t");
    lead(&partition, &registration(1, &[0, 1], &[0, 1]));
    let follower = NodeId::new(1);
    let sent = Arc::new(SentRecords::default());
    partition
        .subscribe(LeaderEpoch::new(1), follower, Arc::clone(&sent) as _)
        .expect("the follower is a replica");
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    node.disk.set_capacity(Some(node.disk.used()));
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    let late = Arc::new(DelayedRefusal {
        node,
        partition: Arc::clone(&partition),
    });
    let listener: Arc<dyn LogListener> = Arc::clone(&late) as _;
    partition.log().set_listener(Arc::downgrade(&listener));
    late.node.flush();
    late.node.flush();
    assert_eq!(partition.offsets().flushed_end.get(), 3);
    assert_eq!(sent.take(), [(0, 2), (2, 3)]);
    assert!(partition.led_partition_for(follower).is_some());
}

#[test]
fn subscribers_of_an_earlier_epoch_are_sent_nothing() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let (follower, sent) = (NodeId::new(1), Arc::new(SentRecords::default()));
    let subscribe = |epoch| {
        let subscriber = Arc::clone(&sent) as _;
        partition.subscribe(LeaderEpoch::new(epoch), follower, subscriber)
    };
    lead(&partition, &registration(1, &[0, 1], &[0, 1]));
    subscribe(1).expect("the follower is a replica");
    lead(&partition, &registration(2, &[0, 1], &[0, 1]));
    append(&partition, Acks::Leader, 1).expect("it is accepted");
    node.flush();
    assert_eq!(sent.take(), []);
    assert_eq!(subscribe(1), Err(NotLeading));
    assert_eq!(subscribe(2), Ok(Offset::new(1)));
}

#[test]
fn readers_are_called_once_when_more_is_committed() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    let reader: Arc<dyn DataWaiter> = Arc::clone(&waiter) as _;
    partition.when_readable(Offset::FIRST, false, Arc::downgrade(&reader));
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    assert_eq!(waiter.changes(), 0, "appended is not committed");
    node.flush();
    assert_eq!(waiter.changes(), 1);
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    assert_eq!(waiter.changes(), 1);
    partition.when_readable(Offset::FIRST, false, Arc::downgrade(&reader));
    assert_eq!(waiter.changes(), 2, "there is more than it has seen");
}

#[test]
fn a_replica_that_is_added_to_a_leadership_is_sent_what_comes() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let follower = NodeId::new(1);
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    let mut grown = changed(registration(0, &[0, 1], &[0]));
    grown.leader_broker_epoch = Some(broker_epoch(&node.plane));
    assert_eq!(partition.led_partition_for(follower), None);
    lead(&partition, &grown);
    assert_eq!(
        partition.led_partition_for(follower),
        None,
        "the records from before are not flushed yet"
    );
    node.flush();
    assert!(partition.led_partition_for(follower).is_some());
}

#[test]
fn readers_of_a_follower_wait_for_its_leader() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let led_by_1 = PartitionRegistration {
        leader: Some(NodeId::new(1)),
        ..registration(1, &[0, 1], &[0, 1])
    };
    follow(&partition, &led_by_1);
    let waiter = Arc::new(RecordingWaiter::default());
    let reader: Arc<dyn DataWaiter> = Arc::clone(&waiter) as _;
    partition.when_readable(Offset::FIRST, false, Arc::downgrade(&reader));
    assert_eq!(waiter.changes(), 0);
    follow(
        &partition,
        &PartitionRegistration {
            leader: None,
            ..registration(2, &[0, 1], &[0, 1])
        },
    );
    assert_eq!(waiter.changes(), 1);
    partition.when_readable(Offset::FIRST, false, Arc::downgrade(&reader));
    assert_eq!(waiter.changes(), 1, "there may be a leader again");
    let led_again = PartitionRegistration {
        leader: Some(NodeId::new(1)),
        ..registration(3, &[0, 1], &[0, 1])
    };
    follow(&partition, &led_again);
    assert_eq!(waiter.changes(), 2);
}

#[test]
fn readers_are_called_when_leadership_ends() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let waiter = Arc::new(RecordingWaiter::default());
    let reader: Arc<dyn DataWaiter> = Arc::clone(&waiter) as _;
    partition.when_readable(Offset::FIRST, false, Arc::downgrade(&reader));
    partition.close();
    assert_eq!(waiter.changes(), 1);
    partition.when_readable(Offset::FIRST, false, Arc::downgrade(&reader));
    assert_eq!(
        waiter.changes(),
        2,
        "no data will come, so the waiter is notified at once"
    );
}

#[test]
fn between_the_high_watermark_and_the_end_there_is_nothing_yet_and_beyond_it_an_error() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    let read = |from| -> Result<bool, PartitionError> {
        let read = testing::read(&partition, from)?;
        Ok(!read.data.is_empty())
    };
    assert!(matches!(read(0), Ok(true)));
    assert!(matches!(read(2), Ok(false)));
    assert!(matches!(read(4), Ok(false)));
    for from in [5, -1, i64::MIN, i64::MAX] {
        assert!(
            matches!(
                read(from),
                Err(PartitionError::Read(ReadError::OutOfRange { .. }))
            ),
            "{from}"
        );
    }
}

#[test]
fn clients_are_held_to_the_epoch_they_know() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    lead(&partition, &registration(5, &[0], &[0]));
    assert_eq!(partition.check_leader(None).ok(), Some(LeaderEpoch::new(5)));
    assert_eq!(
        partition.check_leader(Some(-1)).ok(),
        Some(LeaderEpoch::new(5))
    );
    assert_eq!(
        partition.check_leader(Some(5)).ok(),
        Some(LeaderEpoch::new(5))
    );
    assert!(matches!(
        partition.check_leader(Some(4)),
        Err(PartitionError::FencedLeaderEpoch)
    ));
    assert!(matches!(
        partition.check_leader(Some(6)),
        Err(PartitionError::UnknownLeaderEpoch)
    ));
    partition.close();
    assert!(matches!(
        partition.check_leader(Some(5)),
        Err(PartitionError::NotLeader)
    ));
    assert!(
        matches!(
            partition.check_leader(Some(4)),
            Err(PartitionError::FencedLeaderEpoch)
        ),
        "the epoch is checked first"
    );
}

#[test]
fn a_new_leader_tells_no_latest_offset_before_its_epoch_is_committed() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    lead(&partition, &registration(1, &[0, 1], &[0, 1]));
    assert!(
        partition.latest_offsets().is_ok(),
        "everything that the new leader found was committed"
    );
    append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    lead(&partition, &registration(2, &[0, 1], &[0, 1]));
    assert!(matches!(
        partition.latest_offsets(),
        Err(PartitionError::OffsetNotAvailable)
    ));
    lead(&partition, &changed(registration(2, &[0, 1], &[0])));
    assert!(partition.latest_offsets().is_ok());
}

#[tokio::test]
async fn a_coordinator_waits_for_its_append() {
    let node = TestNode::running();
    let partition = node.partition("t");
    let appended = partition
        .append_and_wait(batch(3), LeaderEpoch::FIRST, AppendOrigin::Coordinator)
        .await
        .expect("it is acknowledged");
    assert_eq!(appended.end_offset.get(), 3);
    assert_eq!(partition.offsets().high_watermark.get(), 3);
}

#[test]
fn txn_rule_1_a_coordinator_waits_through_a_small_isr_for_the_commit_or_another_leader() {
    use std::task::{Context, Poll, Waker};

    for is_deposed in [false, true] {
        let node = TestNode::stepped();
        let partition = node.partition("t");
        lead_with(&partition, &registration(1, &[0, 1], &[0, 1]), 2);
        let append =
            partition.append_and_wait(batch(3), LeaderEpoch::new(1), AppendOrigin::Coordinator);
        let mut append = std::pin::pin!(append);
        let mut poll = || {
            append
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
        };
        assert!(poll().is_pending());
        lead_with(&partition, &changed(registration(1, &[0, 1], &[0])), 2);
        node.flush();
        assert!(poll().is_pending());
        if is_deposed {
            partition.register(
                &registration(2, &[0, 1], &[1]),
                None,
                false,
                MinInsync::Set(2),
            );
            assert!(matches!(
                poll(),
                Poll::Ready(Err(PartitionError::NotLeader))
            ));
        } else {
            set_min_insync(&partition, 1);
            assert!(matches!(poll(), Poll::Ready(Ok(_))));
        }
    }
}

/// A batch as it is stored in a leader's log.
fn placed(records: usize, base: i64, epoch: i32) -> Bytes {
    let mut bytes = batch(records).to_vec();
    chronik_base::record::batch::set_offset_and_epoch(
        &mut bytes,
        Offset::new(base),
        LeaderEpoch::new(epoch),
    );
    bytes.into()
}

fn follow_on(partition: &Partition, previous: i64, batch: Bytes) -> Result<Offset, AppendError> {
    partition
        .log()
        .append_as_follower(Offset::new(previous), batch, Admission::unbounded())
}

#[test]
fn a_follower_that_ends_within_what_its_leader_filled_goes_on_there() {
    let node = TestNode::stepped();
    let (leader, follower) = (node.partition("t"), node.partition("other"));
    // Compaction has left different batches in the two logs.
    follow_on(&leader, 0, placed(1, 9, 1)).expect("a hole is filled");
    follow_on(&leader, 10, placed(2, 10, 1)).expect("it continues");
    lead(&leader, &registration(3, &[0, 1], &[0, 1]));
    follow_on(&follower, 0, placed(1, 4, 1)).expect("a hole is filled");
    node.flush();
    for max_bytes in [1, 1 << 20] {
        let records = leader
            .read_records(
                LeaderEpoch::new(3),
                NodeId::new(1),
                Offset::new(5),
                max_bytes,
            )
            .expect("this node still leads")
            .batches;
        let first = &records[0];
        assert_eq!(
            (first.previous.get(), first.base.get(), first.end.get()),
            (5, 5, 9)
        );
    }
    let mut end = 5;
    while end < 12 {
        for batch in leader
            .read_records(LeaderEpoch::new(3), NodeId::new(1), Offset::new(end), 1)
            .expect("this node still leads")
            .batches
        {
            end = follow_on(&follower, batch.previous.get(), batch.bytes)
                .expect("it continues")
                .get();
        }
    }
    node.flush();
    let read = |from: i64| {
        let read = |partition: &Partition| {
            let (from, upto) = (Offset::new(from), Offset::new(12));
            partition
                .log()
                .read(LogReadRequest {
                    from,
                    upto,
                    max_bytes: 1 << 20,
                    at_least_one: true,
                    isolation: FetchIsolation::HighWatermark,
                    may_block: true,
                    min_region_bytes: None,
                })
                .expect("readable")
                .data
                .concat()
        };
        (read(&leader), read(&follower))
    };
    let (leaders, followers) = read(9);
    assert_eq!(leaders, followers);
}

#[test]
fn a_read_that_ends_with_a_segment_is_not_the_last() {
    let node = TestNode::stepped();
    *node.settings.log.lock() = Arc::new(LogConfig {
        segment_bytes: 200,
        ..LogConfig::default()
    });
    let partition = node.partition("t");
    let registration = registration(1, &[0, 1], &[0]);
    lead(&partition, &registration);
    for _ in 0..4 {
        append(&partition, Acks::Leader, 2).expect("it is accepted");
    }
    node.flush();
    let (mut from, mut last) = (Offset::FIRST, Vec::new());
    while from < Offset::new(8) {
        let read = partition
            .read_records(registration.leader_epoch, NodeId::new(1), from, 1 << 20)
            .expect("this node leads");
        from = read.batches.last().expect("there is more").end;
        last.push(read.is_last);
    }
    let (end, before) = last.split_last().expect("there are records");
    assert!(
        *end && !before.is_empty() && !before.contains(&true),
        "{last:?}"
    );
}

#[test]
fn a_read_that_outlasts_the_leadership_returns_nothing() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let led_by_0 = registration(1, &[0, 1], &[0, 1]);
    lead(&partition, &led_by_0);
    let led_by_1 = PartitionRegistration {
        leader: Some(NodeId::new(1)),
        ..registration(2, &[0, 1], &[0, 1])
    };
    let read = partition.while_leading(led_by_0.leader_epoch, || {
        follow(&partition, &led_by_1);
        Ok("maybe records of the next leader")
    });
    assert_eq!(read, Err(NotLeading));
}

struct DiscardAcks;

impl AckSink for DiscardAcks {
    fn flushed(&self, _partition: TopicPartition, _session: SessionId, _offsets: FollowerOffsets) {}
    fn rejected(&self, _partition: TopicPartition, _session: SessionId, _why: RejectReason) {}
}

#[test]
fn a_truncation_warns_only_if_it_removes_committed_records_that_were_not_deleted() {
    // Four records are committed. The follower shares no epoch with its leader, and starts over.
    for (own_start, leader_start, warns) in
        [(4, 4, false), (0, 4, false), (4, 0, false), (0, 2, true)]
    {
        let node = TestNode::running();
        let partition = node.partition("t");
        follow_on(&partition, 0, placed(4, 0, 0)).expect("it continues");
        node.wal.sync_all().expect("synced");
        partition.log().advance_high_watermark(Offset::new(4));
        (partition.log().delete_records(Offset::new(own_start))).expect("they are committed");
        let led_by_1 = PartitionRegistration {
            leader: Some(NodeId::new(1)),
            ..registration(7, &[0, 1], &[1])
        };
        follow(&partition, &led_by_1);
        let session = SessionId {
            epoch: LeaderEpoch::new(7),
            number: 0,
        };
        let acks: Arc<dyn AckSink> = Arc::new(DiscardAcks);
        partition
            .open_session(NodeId::new(1), session, Arc::downgrade(&acks))
            .expect("it comes from the leader");
        let resume_point = ResumePoint {
            epochs: Vec::new(),
            truncate_to: Offset::FIRST,
            start_at: Offset::new(leader_start),
            remote_prefix: None,
            leader_log: None,
        };
        let log = CapturedLog::json();
        partition
            .resume_session(session, &resume_point)
            .expect("truncated");
        let has_warned = log.text().contains("truncated below its high watermark");
        assert_eq!(has_warned, warns, "{own_start}, {leader_start}");
    }
}

#[test]
fn a_last_batch_with_a_raised_epoch_does_not_keep_a_follower_from_catching_up() {
    let node = TestNode::running();
    let partition = node.partition("t");
    follow_on(&partition, 0, placed(1, 0, 2)).expect("it continues");
    let led_by_1 = PartitionRegistration {
        leader: Some(NodeId::new(1)),
        ..registration(7, &[0, 1], &[1])
    };
    follow(&partition, &led_by_1);
    node.wal.sync_all().expect("synced");
    let acks: Arc<dyn AckSink> = Arc::new(DiscardAcks);
    let (epoch, end) = (LeaderEpoch::new(7), Offset::new(1));
    let [first, second] = [0, 1].map(|number| SessionId { epoch, number });
    let open = |session| partition.open_session(NodeId::new(1), session, Arc::downgrade(&acks));
    assert_eq!(open(first).expect("opened").epochs.len(), 1);
    let epochs = [(0, 0), (2, 5)].map(|(epoch, start): (i32, i64)| EpochEntry {
        epoch: LeaderEpoch::new(epoch),
        start: Offset::new(start),
    });
    let point = ResumePoint {
        epochs: epochs.to_vec(),
        truncate_to: end,
        start_at: end,
        remote_prefix: None,
        leader_log: None,
    };
    assert!(partition.resume_session(first, &point).is_err());
    assert_eq!(open(second).expect("opened").epochs, []);
}

#[test]
fn rule_4_a_cut_within_a_hole_takes_what_follows_in_older_epochs() {
    // With and without records before the offset to which the log is truncated.
    for first in [1, 9] {
        let node = TestNode::running();
        let partition = node.partition("t");
        if first < 9 {
            follow_on(&partition, 0, placed(1, 0, 0)).expect("it continues");
        }
        follow_on(&partition, i64::from(first % 9), placed(1, 9, 1)).expect("a hole is filled");
        let led_by_1 = PartitionRegistration {
            leader: Some(NodeId::new(1)),
            ..registration(7, &[0, 1], &[0, 1])
        };
        follow(&partition, &led_by_1);
        node.wal.sync_all().expect("synced");
        let session = SessionId {
            epoch: LeaderEpoch::new(7),
            number: 0,
        };
        let acks: Arc<dyn AckSink> = Arc::new(DiscardAcks);
        partition
            .open_session(NodeId::new(1), session, Arc::downgrade(&acks))
            .expect("it comes from the leader");
        let epochs = [(0, 0), (2, 5)].map(|(epoch, start): (i32, i64)| EpochEntry {
            epoch: LeaderEpoch::new(epoch),
            start: Offset::new(start),
        });
        let (truncate_to, start_at) = (Offset::new(5), Offset::new(5));
        partition
            .resume_session(
                session,
                &ResumePoint {
                    epochs: epochs.to_vec(),
                    truncate_to,
                    start_at,
                    remote_prefix: None,
                    leader_log: None,
                },
            )
            .expect("truncated");
        let bytes = placed(1, 5, 2);
        let batch = ReplicatedBatch {
            previous: start_at,
            base: start_at,
            end: Offset::new(6),
            bytes,
        };
        partition
            .append_from_leader(session, batch, Admission::unbounded())
            .expect("a batch may be older than the session");
        let known: Vec<_> = (0..6)
            .map(|at| {
                partition
                    .log()
                    .epoch_at(Offset::new(at))
                    .map(LeaderEpoch::get)
            })
            .collect();
        assert_eq!(
            known,
            [0, 0, 0, 0, 0, 2].map(Some),
            "the epochs are those of the leader"
        );
    }
}

/// The follower's log ends in a hole that compaction left in another replica's log.
#[test]
fn a_follower_goes_on_within_a_hole_that_its_leader_has_filled() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    for (previous, records, base) in [(0, 2, 0), (2, 1, 7)] {
        follow_on(&partition, previous, placed(records, base, 0)).expect("it continues");
    }
    node.flush();
    lead(&partition, &registration(1, &[0, 1], &[0, 1]));
    let epoch = partition.led_epoch().expect("it leads");
    for from in 2..=7 {
        let mut sent = Vec::new();
        let mut at = Offset::new(from);
        while at < Offset::new(8) {
            let records = partition
                .read_records(epoch, NodeId::new(1), at, 1 << 20)
                .expect("the records exist")
                .batches;
            sent.extend(
                records
                    .iter()
                    .map(|batch| (batch.previous.get(), batch.base.get(), batch.end.get())),
            );
            at = records.last().expect("there is more").end;
        }
        let rest = (from < 7).then_some((from, from, 7));
        assert_eq!(
            sent,
            rest.into_iter().chain([(7, 7, 8)]).collect::<Vec<_>>(),
            "from {from}"
        );
    }
    assert!(
        partition
            .read_records(epoch, NodeId::new(1), Offset::new(1), 1 << 20)
            .is_err(),
        "a batch with records is not split"
    );
}

/// Opens a session of `leader`, which leads in epoch 7, on `follower`, and resumes it.
fn resume_with(leader: &Partition, follower: &Partition) -> Result<SessionId, RejectReason> {
    static NUMBERS: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    let (node_1, epoch) = (NodeId::new(1), LeaderEpoch::new(7));
    let led_by_1 = PartitionRegistration {
        leader: Some(node_1),
        ..registration(7, &[0, 1], &[1])
    };
    follow(follower, &led_by_1);
    let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
    let session = SessionId { epoch, number };
    let acks: Arc<dyn AckSink> = Arc::new(DiscardAcks);
    let state = follower.open_session(node_1, session, Arc::downgrade(&acks))?;
    let point = leader.resume_point(epoch, node_1, &state);
    follower.resume_session(session, &point.map_err(|_| RejectReason::NotYetKnown)?)?;
    Ok(session)
}

#[test]
fn a_follower_whose_log_ends_within_a_batch_of_its_leader_resumes_before_that_batch() {
    let node = TestNode::running();
    let (leader, follower) = (node.partition("t"), node.partition("other"));
    for (partition, records) in [(&leader, 4), (&follower, 2)] {
        follow_on(partition, 0, placed(1, 0, 1)).expect("it continues");
        follow_on(partition, 1, placed(records, 1, 1)).expect("it continues");
    }
    node.wal.sync_all().expect("synced");
    lead(&leader, &registration(7, &[0, 1], &[0]));
    resume_with(&leader, &follower).expect("the epochs agree");
    let end = follower.log().offsets().log_end;
    let read = leader.read_records(LeaderEpoch::new(7), NodeId::new(1), end, 1);
    assert!(read.is_err());
    resume_with(&leader, &follower).expect("it resumes");
    assert_eq!(follower.log().offsets().log_end.get(), 1);
}

#[test]
fn an_eligible_follower_without_records_resumes_before_the_batch_with_its_log_start() {
    let node = TestNode::running();
    let (leader, follower) = (node.partition("t"), node.partition("other"));
    follow_on(&leader, 0, placed(4, 0, 1)).expect("it continues");
    node.wal.sync_all().expect("synced");
    let start = Offset::new(2);
    (follower.log())
        .truncate_fully_and_start_at(
            crate::log::LocalStart::at(start),
            crate::log::TruncationReason::Recopy,
        )
        .expect("no faults");
    lead(&leader, &registration(7, &[0, 1], &[0, 1]));
    resume_with(&leader, &follower).expect("it resumes");
    let read = leader.read_records(LeaderEpoch::new(7), NodeId::new(1), start, 1);
    assert!(read.is_err());
    resume_with(&leader, &follower).expect("it resumes");
    assert_eq!(follower.log().offsets().log_end, Offset::FIRST);
}

#[test]
fn an_eligible_follower_on_an_old_copy_keeps_no_uncommitted_records_of_a_deposed_leader() {
    let node = TestNode::running();
    node.partitions.expect_repairs();
    let (leader, follower) = (node.partition("t"), node.partition("other"));
    // With a gap in the leader's log, the epochs can't prove that the follower has other records.
    follow_on(&leader, 0, placed(1, 0, 1)).expect("it continues");
    follow_on(&leader, 1, placed(1, 3, 2)).expect("a hole is filled");
    let led_by_1 = PartitionRegistration {
        leader: Some(NodeId::new(1)),
        ..registration(7, &[0, 1], &[1])
    };
    follow(&follower, &led_by_1);
    follow_on(&follower, 0, placed(1, 0, 1)).expect("it continues");
    follow_on(&follower, 1, placed(3, 1, 1)).expect("it continues");
    node.wal.sync_all().expect("synced");
    leader.log().advance_high_watermark(Offset::new(4));
    follower.log().advance_high_watermark(Offset::new(1));
    follower.log().set_end_state(EndState::MayLackEnd);
    lead(&leader, &registration(7, &[0, 1], &[0, 1]));
    let resumed = resume_with(&leader, &follower);
    assert_eq!(follower.log().offsets().log_end.get(), 1, "{resumed:?}");
    // The gap may have had a tombstone, so it waits until it is no longer eligible (rule 17).
    let resumed = resume_with(&leader, &follower);
    assert_eq!(resumed, Err(RejectReason::NotYetKnown));
}

#[test]
fn rule_24_a_gap_that_compaction_has_left_in_the_leaders_log_is_no_conflict() {
    let node = TestNode::running();
    node.partitions.expect_repairs();
    let (leader, follower) = (node.partition("t"), node.partition("other"));
    // The leader has copied a compacted log, so its gap has the epoch of the batch after it.
    follow_on(&leader, 0, placed(1, 9, 2)).expect("a hole is filled");
    follow_on(&follower, 0, placed(5, 0, 1)).expect("it continues");
    node.wal.sync_all().expect("synced");
    follower.log().advance_high_watermark(Offset::new(5));
    lead(&leader, &registration(7, &[0, 1], &[0]));
    // The follower has to drop its log, so the leader first makes sure that it can read its own.
    assert_eq!(
        resume_with(&leader, &follower),
        Err(RejectReason::NotYetKnown)
    );
    leader.log().survey_suspects().expect("no faults");
    resume_with(&leader, &follower).expect("it follows");
}

#[test]
fn rule_23_a_follower_is_verified_only_when_it_has_all_that_its_leader_had() {
    let node = TestNode::running();
    node.partitions.expect_repairs();
    let (leader, follower) = (node.partition("t"), node.partition("other"));
    follow_on(&leader, 0, placed(1, 0, 1)).expect("it continues");
    node.wal.sync_all().expect("synced");
    lead(&leader, &registration(7, &[0, 1], &[0, 1]));
    follower.state.lock().epoch = None;
    follower.log().set_end_state(EndState::Unverified);
    let session = resume_with(&leader, &follower).expect("it follows");
    // After a crash the leader's high watermark is an old one.
    let offsets = LeaderOffsets {
        high_watermark: Offset::FIRST,
        log_start: Offset::FIRST,
    };
    (follower.update_leader_offsets(session, offsets)).expect("it streams");
    assert_eq!(follower.log().end_state(), EndState::Unverified);
    let batch = ReplicatedBatch {
        previous: Offset::FIRST,
        base: Offset::FIRST,
        end: Offset::new(1),
        bytes: placed(1, 0, 1),
    };
    (follower.append_from_leader(session, batch, Admission::unbounded())).expect("it continues");
    node.wal.sync_all().expect("synced");
    assert_eq!(follower.log().end_state(), EndState::Verified);

    // A replay ends the session, because its frames must not wait for the lock.
    follower.replay_repaired().expect("no faults");
    assert!(follower.update_leader_offsets(session, offsets).is_err());
}

#[test]
fn rule_3_an_eligible_follower_drops_records_that_an_old_copy_has_brought_back() {
    let node = TestNode::running();
    node.partitions.expect_repairs();
    let (leader, follower) = (node.partition("t"), node.partition("other"));
    let without_leader = PartitionRegistration {
        leader: None,
        ..registration(6, &[0, 1], &[0, 1])
    };
    follow(&follower, &without_leader);
    for (partition, second_epoch) in [(&leader, 2), (&follower, 1)] {
        follow_on(partition, 0, placed(1, 0, 1)).expect("it continues");
        follow_on(partition, 1, placed(1, 1, second_epoch)).expect("it continues");
    }
    node.wal.sync_all().expect("synced");
    leader.log().advance_high_watermark(Offset::new(2));
    lead(&leader, &registration(7, &[0, 1], &[0, 1]));
    resume_with(&leader, &follower).expect("it follows");
    assert_eq!(follower.offsets().log_end, Offset::new(1));
}

#[test]
fn rule_3_the_same_holds_for_a_compacted_log_without_another_sign_of_an_old_copy() {
    // The follower ends below the high watermark, or the leader's gap is before the other record.
    for (leader_batch, leader_end) in [(4, 5), (2, 3)] {
        let node = TestNode::running();
        node.partitions.expect_repairs();
        let (leader, follower) = (node.partition("t"), node.partition("other"));
        let without_leader = PartitionRegistration {
            leader: None,
            ..registration(6, &[0, 1], &[0, 1])
        };
        follow(&follower, &without_leader);
        for (partition, base, epoch) in [(&leader, leader_batch, 2), (&follower, 2, 1)] {
            follow_on(partition, 0, placed(1, 1, 1)).expect("a hole is filled");
            follow_on(partition, 2, placed(1, base, epoch)).expect("it continues");
        }
        node.wal.sync_all().expect("synced");
        leader.log().advance_high_watermark(Offset::new(leader_end));
        follower.state.lock().epoch = None;
        follower.log().set_end_state(EndState::Unverified);
        lead(&leader, &registration(7, &[0, 1], &[0, 1]));
        let resumed = resume_with(&leader, &follower);
        assert_eq!(follower.log().offsets().log_end.get(), 2, "{resumed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_lease_acks_1_waits_for_its_renewal_or_for_the_followers() {
    const LEASE: Duration = Duration::from_millis(500);
    let node = TestNode::stepped();
    let (partition, alone) = (node.partition("t"), node.partition("alone"));
    let registration = registration(1, &[0, 1], &[0, 1]);
    lead(&partition, &registration);
    let waiter = Arc::new(RecordingWaiter::default());
    let write = |partition, slot| {
        append_with_waiter(partition, Acks::Leader, &waiter, slot);
        node.flush();
    };
    let renew = || (node.partitions).set_lease(Some(tokio::time::Instant::now() + LEASE));
    renew();
    write(&partition, 0);
    tokio::time::advance(LEASE).await;
    write(&partition, 1);
    write(&alone, 2);
    assert_eq!(waiter.outcomes(), acknowledged(&[0, 2]));

    let flushed = FollowerOffsets::flushed_to(Offset::new(4));
    let (epoch, follower) = (registration.leader_epoch, NodeId::new(1));
    partition.on_follower_ack(epoch, follower, BrokerEpoch::FIRST, flushed);
    let receipt = append(&partition, Acks::Leader, 2).expect("it is accepted");
    node.flush();
    partition.when_acked(&receipt, Acks::Leader, Arc::clone(&waiter) as _, 3);
    assert_eq!(waiter.outcomes(), acknowledged(&[0, 2, 1]));
    renew();
    assert_eq!(waiter.outcomes(), acknowledged(&[0, 2, 1, 3]));
}

#[tokio::test(start_paused = true)]
async fn without_a_lease_an_eligible_replica_outside_the_isr_holds_acks_1_back() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let mut shrunk = registration(1, &[0, 1], &[0]);
    shrunk.elr = vec![NodeId::new(1)];
    lead_with(&partition, &shrunk, 2);
    (node.partitions).set_lease(Some(tokio::time::Instant::now()));
    let waiter = Arc::new(RecordingWaiter::default());
    append_with_waiter(&partition, Acks::Leader, &waiter, 0);
    node.flush();
    assert_eq!(waiter.outcomes(), []);
    follow(&partition, &registration(2, &[0, 1], &[1]));
    assert_eq!(waiter.outcomes(), failed(0, &PartitionError::NotLeader));
}

#[test]
fn a_deposed_leader_sets_aside_only_what_it_has_acknowledged() {
    for (acks, is_kept) in [(Acks::Leader, true), (Acks::All, false)] {
        let node = TestNode::running();
        let (leader, deposed) = (node.partition("t"), node.partition("other"));
        follow_on(&leader, 0, placed(2, 0, 1)).expect("it continues");
        lead(&deposed, &registration(1, &[0, 1], &[0, 1]));
        append(&deposed, acks, 2).expect("it is accepted");
        let receipt = append(&deposed, acks, 3).expect("it is accepted");
        node.wal.sync_all().expect("synced");
        deposed.when_acked(&receipt, acks, Arc::new(RecordingWaiter::default()), 0);
        lead(&leader, &registration(7, &[0, 1], &[0, 1]));
        let log = CapturedLog::json();
        resume_with(&leader, &deposed).expect("it resumes");
        assert_eq!(deposed.log().offsets().log_end.get(), 2);
        let files = node.disk.files(std::path::Path::new("data"));
        let kept = files
            .iter()
            .filter(|it| it.0.extension() == Some("unreplicated".as_ref()));
        let sizes: Vec<u64> = kept.map(|it| it.1).collect();
        let expected = is_kept.then_some(batch(3).len() as u64);
        assert_eq!(sizes, Vec::from_iter(expected));
        assert_eq!(log.text().contains("has acknowledged with acks=1"), is_kept);
    }
}
