//! The seeds with mirrors that the tests run.
//!
//! Without `tokio_unstable` a seed fixes the scenario, but not the order of the tasks. So the pinned seeds
//! are those that do their job in most orders, and further ones are run if they don't.

use chronik_core::planted_bugs::PlantedBug;

use crate::scenario::Scenario;
use crate::tests::{assert_found_by_pinned_seeds, assert_holds, assert_pinned_seeds_do};

/// A seed that finds each of `PlantedBug::OF_MIRRORS`.
const FINDING_SEEDS: [u64; 8] = [5, 5, 10, 5, 12, 5, 0, 38];
/// With these, the seeds above do every kind of work.
const FURTHER_SEEDS: [u64; 2] = [8, 11];
const KINDS_OF_WORK: [&str; 18] = [
    "promotions",
    "reversals",
    "crashes of reverse",
    "failovers",
    "truncations",
    "unclean elections",
    "topics created again",
    "topics deleted",
    "retentions raised",
    "defaults lowered",
    "policies changed",
    "deletions at one side",
    "losses accepted",
    "faults in takeovers",
    "batches forwarded",
    "rolling moves",
    "positions validated",
    "replicas compared",
];

#[test]
fn the_first_seeds_find_no_bug() {
    for seed in 0..2 {
        assert_holds(seed, Scenario::with_mirrors);
    }
}

#[test]
fn the_pinned_seeds_find_no_bug_and_do_every_kind_of_work() {
    let scenario = Scenario::with_mirrors;
    assert_pinned_seeds_do(&KINDS_OF_WORK, scenario, &FINDING_SEEDS, &FURTHER_SEEDS);
}

#[test]
fn planted_bugs_are_found() {
    let scenario = Scenario::with_mirrors;
    assert_found_by_pinned_seeds(&PlantedBug::OF_MIRRORS, scenario, &FINDING_SEEDS);
}
