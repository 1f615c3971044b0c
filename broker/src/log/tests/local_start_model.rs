//! A tiered log behaves like one that keeps all records, whatever is uploaded, removed and lost in
//! crashes, and wherever it is copied from.

use chronik_base::record::TransactionResult;
use proptest::prelude::*;

use super::local_start::{
    catch_up, commit, end_transaction, local_start_from, open, transactional,
};
use super::*;

#[derive(Debug, Clone)]
enum Step {
    Write {
        producer: usize,
    },
    End {
        producer: usize,
        is_commit: bool,
    },
    NewEpoch,
    /// Up to this many offsets below the last stable one.
    Upload(i64),
    Maintain,
    Crash(u64),
    /// The log is dropped, and copied from the remote end on.
    Replace,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..3_usize).prop_map(|producer| Step::Write { producer }),
        6 => (0..3_usize, any::<bool>()).prop_map(|(producer, is_commit)| Step::End { producer, is_commit }),
        1 => Just(Step::NewEpoch),
        4 => (0..5_i64).prop_map(Step::Upload),
        4 => Just(Step::Maintain),
        1 => any::<u64>().prop_map(Step::Crash),
        1 => Just(Step::Replace),
    ]
}

fn assert_same(whole: &Log, tiered: &Log, remote_end: i64) {
    let (expected, offsets) = (whole.offsets(), tiered.offsets());
    assert!(offsets.local_start <= offset(remote_end));
    assert_eq!(
        (offsets.log_start, offsets.log_end, offsets.last_stable),
        (expected.log_start, expected.log_end, expected.last_stable)
    );
    let (start, end) = (offsets.local_start, offsets.log_end);
    assert_eq!(tiered.epochs_below(end), whole.epochs_below(end));
    assert_eq!(tiered.producers(), whole.producers());
    let aborted = |log: &Log| log.state().aborted_transactions(start, end);
    assert_eq!(aborted(tiered), aborted(whole));
    for at in [start, offset(remote_end)] {
        let producers = |log| local_start_from(log, at).producers.describe();
        assert_eq!(producers(tiered), producers(whole), "at {at}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn rule_19_a_tiered_log_knows_what_a_whole_one_knows(steps in prop::collection::vec(step(), 1..90)) {
        let whole_node = Node::start(SimDisk::new());
        let whole = whole_node.log(small_segments());
        let mut node = Node::start(SimDisk::new());
        let (mut sequences, mut epoch, mut remote_end) = ([0; 3], 0, 0);
        for step in steps {
            let id = |producer: usize| ProducerId::new(producer as i64);
            match step {
                Step::Write { producer } => {
                    append(&whole, transactional(id(producer), sequences[producer]), epoch).expect("appended");
                    sequences[producer] += 1;
                }
                Step::End { producer, is_commit } => {
                    end_transaction(&whole, id(producer), TransactionResult::from_is_commit(is_commit), epoch);
                }
                Step::NewEpoch => epoch += 1,
                Step::Upload(lag) => remote_end = remote_end.max(whole.offsets().last_stable.get() - lag),
                Step::Maintain => {
                    node.clock.advance(5_000);
                    node.maintain();
                }
                Step::Crash(seed) => node = node.crash(seed),
                Step::Replace => {
                    let start = local_start_from(&whole, offset(remote_end));
                    open(&node, tiered()).truncate_fully_and_start_at(start, TruncationReason::Recopy).expect("started");
                }
            }
            commit(&whole_node, &whole);
            let log = open(&node, tiered());
            upload_to(&log, remote_end);
            catch_up(&whole, &node, &log);
            assert_same(&whole, &log, remote_end);
        }
    }
}
