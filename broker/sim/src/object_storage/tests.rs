//! The seeds with object storage that the tests run.
//!
//! Without `tokio_unstable` a seed fixes the scenario, but not the order of the tasks. So the pinned seeds
//! are those that do their job in most orders, and further ones are run if they don't.

use chronik_core::planted_bugs::PlantedBug;

use crate::scenario::Scenario;
use crate::tests::{assert_found_by_pinned_seeds, assert_holds, assert_pinned_seeds_do};

/// A seed that finds each of `PlantedBug::OF_OBJECT_STORAGE`.
const FINDING_SEEDS: [u64; 6] = [2, 2, 7, 17, 3, 5];
/// With these, the seeds above do every kind of work.
const FURTHER_SEEDS: [u64; 2] = [46, 8];
const KINDS_OF_WORK: [&str; 16] = [
    "packs written",
    "objects lost or damaged",
    "buckets that are verified",
    "remote reads",
    "remote searches by time",
    "replicas that begin above the log start",
    "unclean leaders below the remote end",
    "old copies of data directories",
    "lost journals",
    "leaders deposed during an upload",
    "transactions aborted",
    "views compared",
    "complete backups",
    "objects deleted",
    "buckets without orphans",
    "offsets restored",
];

#[test]
fn the_first_seeds_find_no_bug() {
    for seed in 0..2 {
        assert_holds(seed, Scenario::with_store);
    }
}

#[test]
fn the_pinned_seeds_find_no_bug_and_do_every_kind_of_work() {
    let scenario = Scenario::with_store;
    assert_pinned_seeds_do(&KINDS_OF_WORK, scenario, &FINDING_SEEDS, &FURTHER_SEEDS);
}

#[test]
fn planted_bugs_are_found() {
    let scenario = Scenario::with_store;
    assert_found_by_pinned_seeds(&PlantedBug::OF_OBJECT_STORAGE, scenario, &FINDING_SEEDS);
}

#[test]
fn a_last_copy_of_deleted_records_that_is_thinned_out_is_found() {
    let bug = PlantedBug::LastCopyThinnedOut;
    assert_found_by_pinned_seeds(&[bug], Scenario::with_store, &[12]);
    assert_holds(12, Scenario::with_store);
}
