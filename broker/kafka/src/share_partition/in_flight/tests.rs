//! Examples of deliveries, and random histories against a model that knows each offset.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::AcknowledgeType::{Accept, Reject, Release, Renew};
use super::AcquireMode::{BatchOptimized, RecordLimit};
use super::*;
use crate::share_partition::ShareError;

const LIMITS: DeliveryLimits = DeliveryLimits {
    lock_duration: Duration::from_secs(30),
    delivery_count: 5,
    in_flight_records: 20,
    may_renew: true,
    has_dead_letter_queue: false,
};

/// A leader with its log and its share coordinator.
struct Leader {
    log: Vec<LogBatch>,
    records: InFlightRecords,
    stored: ShareState,
    now: Duration,
    limits: DeliveryLimits,
}

impl Leader {
    /// Each batch is given by the gap before it, its length, and whether it is deliverable.
    fn new(batches: &[(i64, i64, bool)]) -> Self {
        let mut end = 0;
        let log = batches.iter().map(|&(gap, len, is_deliverable)| {
            end += gap + len;
            LogBatch {
                first_offset: end - len,
                last_offset: end - 1,
                is_deliverable,
            }
        });
        Self {
            log: log.collect(),
            records: InFlightRecords::load(0, &[]),
            stored: ShareState::starting_at(Some(Offset::new(0))),
            now: Duration::ZERO,
            limits: LIMITS,
        }
    }

    /// Reads two batches at a time. Returns first offset, last offset and delivery count.
    fn fetch(&mut self, member: &str, mode: AcquireMode, max_records: i64) -> Vec<(i64, i64, i16)> {
        let request = AcquireRequest {
            member: member.into(),
            mode,
            max_records,
            batch_size: 10,
        };
        let mut got = Acquisition::default();
        let mut next = 0;
        while !got.is_complete
            && let Some(from) = self.records.next_fetch_offset(next, &self.limits)
        {
            let rest = self.log.iter().filter(|batch| batch.last_offset >= from);
            let read: Vec<_> = rest.take(2).copied().collect();
            let Some(last) = read.last() else { break };
            next = last.last_offset + 1;
            self.records
                .acquire(from, &read, &request, &self.limits, self.now, &mut got);
        }
        got.ranges
            .iter()
            .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
            .collect()
    }

    fn acknowledge(
        &mut self,
        member: &str,
        ranges: &[(i64, i64, AcknowledgeType)],
    ) -> Result<bool, ShareError> {
        let acknowledgements: Vec<_> = ranges
            .iter()
            .map(|&(first_offset, last_offset, kind)| Acknowledgement {
                first_offset,
                last_offset,
                kind,
            })
            .collect();
        self.records
            .acknowledge(member, &acknowledgements, &self.limits, self.now)
    }

    fn write(&mut self) {
        if let Some(change) = self.records.start_write() {
            self.stored.merge(&change);
            self.records.finish_write(true);
        }
    }

    fn pass(&mut self, seconds: u64) -> i64 {
        self.now += Duration::from_secs(seconds);
        self.records.expire_locks(self.now, &self.limits)
    }

    fn reloaded(&self) -> InFlightRecords {
        InFlightRecords::load(
            self.stored.start_offset.expect("it is set").get(),
            &self.stored.batches,
        )
    }
}

#[test]
fn batches_are_acquired_whole_unless_the_member_limits_records() {
    let mut leader = Leader::new(&[(0, 6, true); 5]);
    assert_eq!(leader.fetch("a", RecordLimit, 2), [(0, 1, 1)]);
    assert_eq!(leader.fetch("b", BatchOptimized, 1), [(2, 5, 1)]);
    assert_eq!(
        leader.fetch("c", BatchOptimized, 99),
        [(6, 17, 1), (18, 23, 1)]
    );
    assert_eq!(
        leader.fetch("a", BatchOptimized, 99),
        [],
        "too many are in flight"
    );
    assert_eq!(
        leader.acknowledge("b", &[(2, 4, Accept), (5, 5, Release)]),
        Ok(true)
    );
    assert_eq!(
        leader.fetch("a", BatchOptimized, 99),
        [],
        "the release is not written"
    );
    leader.write();
    assert_eq!(leader.fetch("a", BatchOptimized, 99), [(5, 5, 2)]);
}

#[test]
fn a_huge_batch_is_cut() {
    let mut leader = Leader::new(&[(0, 1_000_000, true)]);
    assert_eq!(leader.fetch("a", BatchOptimized, 1), [(0, 20_019, 1)]);
}

#[test]
fn one_refused_acknowledgement_leaves_all_records_as_they_were() {
    let mut leader = Leader::new(&[(0, 4, true); 2]);
    leader.fetch("a", BatchOptimized, 4);
    leader.fetch("b", BatchOptimized, 4);
    let before = leader.records.clone();
    for (second, error) in [
        ((3, 4, Accept), ShareError::NotAcquired),
        ((1, 2, Accept), ShareError::NotAcquired),
        ((2, i64::MAX, Accept), ShareError::BeyondAcquired),
    ] {
        assert_eq!(
            leader.acknowledge("a", &[(0, 1, Accept), second]),
            Err(error)
        );
        assert_eq!(leader.records, before);
    }
}

#[test]
fn a_renewed_lock_lasts_another_lock_duration() {
    let mut leader = Leader::new(&[(0, 4, true)]);
    leader.fetch("a", BatchOptimized, 4);
    assert_eq!(leader.pass(29), 0);
    assert_eq!(leader.acknowledge("a", &[(0, 0, Renew)]), Ok(false));
    assert_eq!([leader.pass(1), leader.pass(28), leader.pass(1)], [3, 0, 1]);
}

#[test]
fn a_record_that_crashes_its_consumers_is_archived_alone() {
    const POISON: i64 = 5;
    let mut leader = Leader::new(&[(0, 8, true)]);
    let mut deliveries = Vec::new();
    while let [(first, last, count)] = leader.fetch("a", BatchOptimized, 99)[..] {
        deliveries.push((first, last, count));
        if !(first..=last).contains(&POISON) {
            assert_eq!(leader.acknowledge("a", &[(first, last, Accept)]), Ok(true));
        }
        leader.records.release_member("a", &LIMITS);
        leader.write();
    }
    assert_eq!(
        deliveries[..5],
        [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (4, 7, 4)]
    );
    assert_eq!(deliveries[5..], [4, 5, 6, 7].map(|it| (it, it, 5)));
    assert_eq!(leader.stored, ShareState::starting_at(Some(Offset::new(8))));
}

#[test]
fn records_that_wait_for_their_dead_letters_stay_in_flight() {
    let mut leader = Leader::new(&[(0, 20, true); 2]);
    leader.limits.has_dead_letter_queue = true;
    leader.fetch("a", BatchOptimized, 20);
    let acknowledgements = [
        (0, 1, Reject),
        (2, 2, AcknowledgeType::Gap),
        (3, 19, Accept),
    ];
    assert_eq!(leader.acknowledge("a", &acknowledgements), Ok(true));
    assert_eq!(leader.records.archiving(9), [], "it is not stored yet");
    leader.write();
    let waiting = leader.records.archiving(9);
    let rejected = ArchivingRecords {
        first_offset: 0,
        last_offset: 1,
        delivery_count: 1,
        cause: ArchiveCause::Rejected,
    };
    assert_eq!(waiting, [rejected]);
    assert_eq!(leader.reloaded().archiving(9), [rejected]);
    assert_eq!(leader.fetch("a", RecordLimit, 9), []);
    assert_eq!(leader.records.lag(40), 22);
    leader.records.archive(&waiting, 1);
    leader.write();
    assert_eq!(leader.fetch("a", RecordLimit, 9), [(20, 20, 1)]);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteOutcome {
    Committed,
    Lost,
    /// The leader gives up, and the write arrives after later ones.
    Late,
}

#[derive(Debug, Clone)]
enum Step {
    Fetch(&'static str, AcquireMode, i64),
    /// The member, which of all held offsets is the first, and how many follow.
    Acknowledge(&'static str, usize, i64, AcknowledgeType),
    Disconnect(&'static str),
    Pass(u64),
    StartWrite,
    FinishWrite(WriteOutcome),
    /// The most records.
    StartDeadLetters(i64),
    /// How many of them fit into the batch.
    FinishDeadLetters(usize, WriteOutcome),
    Failover,
}

fn any_step() -> impl Strategy<Value = Step> {
    use WriteOutcome::{Committed, Late, Lost};
    use prop::sample::select;
    let member = || select(vec!["a", "b"]);
    let kind = select(vec![Accept, Accept, Release, Release, Reject, Renew]);
    prop_oneof![
        8 => (member(), select(vec![BatchOptimized, RecordLimit]), 1..12_i64)
            .prop_map(|(member, mode, most)| Step::Fetch(member, mode, most)),
        12 => (member(), 0..20_usize, 0..3_i64, kind)
            .prop_map(|(member, index, more, kind)| Step::Acknowledge(member, index, more, kind)),
        2 => member().prop_map(Step::Disconnect),
        3 => (1..35_u64).prop_map(Step::Pass),
        8 => Just(Step::StartWrite),
        8 => select(vec![Committed, Committed, Committed, Lost, Late]).prop_map(Step::FinishWrite),
        4 => (1..9_i64).prop_map(Step::StartDeadLetters),
        4 => (1..9_usize, select(vec![Committed, Committed, Lost, Late]))
            .prop_map(|(count, outcome)| Step::FinishDeadLetters(count, outcome)),
        1 => Just(Step::Failover),
    ]
}

/// What the members of the group know.
#[derive(Default)]
struct Model {
    /// The holder of each offset, and the end of its lock.
    held: BTreeMap<i64, (&'static str, Duration)>,
    queued: Vec<(i64, AcknowledgeType)>,
    writing: Option<(ShareState, Vec<(i64, AcknowledgeType)>)>,
    late: Vec<ShareState>,
    /// Accepted or rejected, and the member got a response without an error.
    confirmed: BTreeSet<i64>,
    /// A member tried to accept or reject them, or they had their last delivery.
    may_be_done: BTreeSet<i64>,
    /// A member tried to accept them.
    may_be_accepted: BTreeSet<i64>,
    /// Offsets whose ACCEPT was confirmed to a member.
    accepted: BTreeSet<i64>,
    /// Each offset, cause and delivery count with which the group may have given up a record.
    may_be_given_up: BTreeSet<(i64, ArchiveCause, i16)>,
    deliveries: BTreeMap<i64, i16>,
    /// What is being written to the dead-letter topic.
    sending: Vec<ArchivingRecords>,
    dead_letters: BTreeSet<i64>,
    /// Those of them that this leader knows to be written.
    known_dead_letters: BTreeSet<i64>,
}

impl Model {
    fn step(&mut self, leader: &mut Leader, step: Step) {
        match step {
            Step::Fetch(member, mode, most) => self.fetch(leader, member, mode, most),
            Step::Acknowledge(member, index, more, kind) => {
                if let Some(&first) = self.held.keys().cycle().nth(index) {
                    self.acknowledge(leader, member, first, first + more, kind);
                }
            }
            Step::Disconnect(member) => {
                leader.records.release_member(member, &leader.limits);
                let locks = self.held.values_mut().filter(|lock| lock.0 == member);
                locks.for_each(|lock| lock.1 = Duration::ZERO);
            }
            Step::Pass(seconds) => {
                leader.pass(seconds);
            }
            Step::StartWrite if self.writing.is_some() => {}
            Step::StartWrite => {
                let change = leader.records.start_write();
                self.writing = change.map(|change| (change, std::mem::take(&mut self.queued)));
                assert_eq!(self.queued, [], "an acknowledgement is never written");
            }
            Step::FinishWrite(outcome) => self.finish_write(leader, outcome),
            Step::StartDeadLetters(most) if self.sending.is_empty() => {
                self.sending = leader.records.archiving(most);
            }
            Step::StartDeadLetters(_) => {}
            Step::FinishDeadLetters(count, outcome) => {
                self.finish_dead_letters(leader, count, outcome);
            }
            Step::Failover => {
                self.finish_dead_letters(leader, 1, WriteOutcome::Late);
                self.known_dead_letters.clear();
                self.finish_write(leader, WriteOutcome::Late);
                for change in self.late.drain(..) {
                    leader.stored.merge(&change);
                }
                leader.records = leader.reloaded();
                self.held.clear();
                self.queued.clear();
            }
        }
    }

    fn fetch(&mut self, leader: &mut Leader, member: &'static str, mode: AcquireMode, most: i64) {
        let deliverable = deliverable_offsets(leader);
        let mut count = 0;
        for (first, last, deliveries) in leader.fetch(member, mode, most) {
            assert!((1..=LIMITS.delivery_count).contains(&deliveries));
            for offset in first..=last {
                count += 1;
                assert!(deliverable.contains(&offset), "{offset} is no record");
                assert!(!self.confirmed.contains(&offset), "{offset} came again");
                assert!(!self.dead_letters.contains(&offset), "{offset} is dead");
                self.deliveries.insert(offset, deliveries);
                let lock = self
                    .held
                    .insert(offset, (member, leader.now + LIMITS.lock_duration));
                assert!(
                    lock.is_none_or(|it| it.1 <= leader.now),
                    "{offset} has two holders"
                );
                if deliveries == LIMITS.delivery_count {
                    self.may_be_done.insert(offset);
                    let cause = ArchiveCause::DeliveryLimit;
                    self.may_be_given_up.insert((offset, cause, deliveries));
                }
            }
        }
        assert!(mode == BatchOptimized || count <= most);
    }

    fn acknowledge(
        &mut self,
        leader: &mut Leader,
        member: &str,
        first: i64,
        last: i64,
        kind: AcknowledgeType,
    ) {
        let mut offsets = first.max(leader.records.start_offset())..=last;
        if leader.acknowledge(member, &[(first, last, kind)]).is_err() {
            let pending = self
                .queued
                .iter()
                .chain(self.writing.iter().flat_map(|it| &it.1));
            let holds = |offset| {
                self.held
                    .get(&offset)
                    .is_some_and(|it| it.0 == member && it.1 > leader.now)
                    && pending.clone().all(|it| it.0 != offset)
            };
            assert!(!offsets.all(holds), "the holder was refused");
            return;
        }
        for offset in offsets {
            let lock = self.held.get_mut(&offset).expect("somebody holds it");
            assert_eq!(lock.0, member);
            if kind == Renew {
                lock.1 = leader.now + LIMITS.lock_duration;
                continue;
            }
            self.queued.push((offset, kind));
            if kind == Accept {
                self.may_be_accepted.insert(offset);
            } else if kind == Reject {
                let (cause, deliveries) = (ArchiveCause::Rejected, self.deliveries[&offset]);
                self.may_be_given_up.insert((offset, cause, deliveries));
            }
            if kind != Release {
                self.may_be_done.insert(offset);
            }
        }
    }

    fn finish_write(&mut self, leader: &mut Leader, outcome: WriteOutcome) {
        let Some((change, acknowledged)) = self.writing.take() else {
            return;
        };
        assert!(change.is_valid());
        leader
            .records
            .finish_write(outcome == WriteOutcome::Committed);
        match outcome {
            WriteOutcome::Committed => {
                leader.stored.merge(&change);
                for (offset, kind) in acknowledged {
                    self.held.remove(&offset);
                    if kind != Release {
                        self.confirmed.insert(offset);
                    }
                    if kind == Accept {
                        self.accepted.insert(offset);
                    }
                }
            }
            WriteOutcome::Lost => {}
            WriteOutcome::Late => self.late.push(change),
        }
    }

    fn finish_dead_letters(&mut self, leader: &mut Leader, count: usize, outcome: WriteOutcome) {
        let sent = std::mem::take(&mut self.sending);
        let letters = (sent.iter())
            .flat_map(|it| (it.first_offset..=it.last_offset).map(move |offset| (offset, it)));
        let mut end_offset = 0;
        for (offset, it) in letters.take(count) {
            let letter = (offset, it.cause, it.delivery_count);
            assert!(
                self.may_be_given_up.contains(&letter),
                "{letter:?} is untrue"
            );
            assert!(!self.accepted.contains(&offset), "{offset} was accepted");
            assert!(
                !self.known_dead_letters.contains(&offset),
                "{offset} is sent again"
            );
            if outcome != WriteOutcome::Lost {
                self.dead_letters.insert(offset);
            }
            if outcome == WriteOutcome::Committed {
                self.known_dead_letters.insert(offset);
                end_offset = offset + 1;
            }
        }
        leader.records.archive(&sent, end_offset);
    }

    /// Lost records: finished, but neither processed nor dead-lettered.
    fn lost(&self, leader: &Leader) -> BTreeSet<i64> {
        let stored = &leader.stored;
        let mut lost = deliverable_offsets(leader);
        lost.retain(|offset| {
            let mut done = stored.batches.iter().filter(|it| it.state.is_terminal());
            let is_done = Some(Offset::new(*offset)) < stored.start_offset
                || done.any(|it| (it.first_offset..=it.last_offset).contains(offset));
            is_done && !self.may_be_accepted.contains(offset) && !self.dead_letters.contains(offset)
        });
        lost
    }
}

fn deliverable_offsets(leader: &Leader) -> BTreeSet<i64> {
    let batches = leader.log.iter().filter(|batch| batch.is_deliverable);
    batches
        .flat_map(|it| it.first_offset..=it.last_offset)
        .collect()
}

/// The state of the records without the deliveries and transitions that are under way.
fn durable_state(records: &InFlightRecords) -> ShareState {
    let mut state = ShareState::starting_at(Some(Offset::new(records.start_offset)));
    let mut next = records.start_offset;
    for (&first_offset, batch) in &records.batches {
        assert_eq!(first_offset, next, "the batches have no gaps");
        next = batch.last_offset + 1;
        let delivery_count = batch.delivery_count - i16::from(batch.lock.is_some());
        if delivery_count > 0 || batch.state.is_terminal() {
            state.push(StateBatch {
                first_offset,
                last_offset: batch.last_offset,
                state: batch.state,
                delivery_count,
            });
        }
    }
    state
}

proptest! {
    #[test]
    fn no_record_is_held_twice_lost_or_delivered_after_its_acknowledgement(
        log in prop::collection::vec(
            (prop::sample::select(vec![0, 0, 0, 2, 50]), 1..8_i64, prop::bool::weighted(0.8)),
            1..16,
        ),
        steps in prop::collection::vec(any_step(), 0..250),
        has_dead_letter_queue in any::<bool>(),
    ) {
        let (mut leader, mut model) = (Leader::new(&log), Model::default());
        leader.limits.has_dead_letter_queue = has_dead_letter_queue;
        for step in steps {
            model.step(&mut leader, step);
            prop_assert_eq!(&durable_state(&leader.records), &leader.stored);
            if has_dead_letter_queue {
                prop_assert_eq!(model.lost(&leader), BTreeSet::new());
            }
            // The last batch in flight may reach beyond the limit.
            prop_assert!(leader.records.archiving_count() < LIMITS.in_flight_records + 8);
        }
        // The faults end, and a new member accepts everything.
        model.finish_write(&mut leader, WriteOutcome::Committed);
        leader.pass(30);
        let end = leader.log.last().map(|batch| Offset::new(batch.last_offset + 1));
        for _ in 0..200 {
            model.step(&mut leader, Step::StartDeadLetters(99));
            model.finish_dead_letters(&mut leader, 99, WriteOutcome::Committed);
            model.step(&mut leader, Step::StartWrite);
            model.finish_write(&mut leader, WriteOutcome::Committed);
            if leader.stored.start_offset == end {
                break;
            }
            model.held.clear();
            model.fetch(&mut leader, "c", BatchOptimized, 99);
            for offset in model.held.clone().into_keys() {
                model.acknowledge(&mut leader, "c", offset, offset, Accept);
            }
        }
        prop_assert_eq!(&leader.stored, &ShareState::starting_at(end));
        if has_dead_letter_queue {
            prop_assert_eq!(model.lost(&leader), BTreeSet::new());
        } else {
            prop_assert_eq!(&model.dead_letters, &BTreeSet::new());
        }
        prop_assert_eq!(model.may_be_done, deliverable_offsets(&leader));
    }
}
