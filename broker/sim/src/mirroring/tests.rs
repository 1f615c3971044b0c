//! The seeds with mirrors that `make test` runs.
//!
//! Without `tokio_unstable` a seed fixes the scenario, but not the order of the tasks. So these seeds
//! are those that do their job in most orders, and further ones are run if they don't.

use chronik_core::planted_bugs::PlantedBug;

use super::plan::SourceFault;
use crate::scenario::Scenario;
use crate::tests::{assert_found_by_pinned_seeds, assert_pinned_seeds_do};

/// A seed that finds each of the first of `PlantedBug::OF_MIRRORS`.
const FINDING_SEEDS: [u64; 5] = [5, 5, 10, 5, 8];
/// The faults with which a seed finds the others.
const FINDING_FAULTS: [SourceFault; 3] = [
    SourceFault::CompactingDefault,
    SourceFault::LossAfterFailover,
    SourceFault::ExpiryAfterFailover,
];
/// With these, the seeds above do every kind of work.
const FURTHER_SEEDS: [u64; 1] = [11];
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

fn finding_seeds() -> Vec<u64> {
    let first_with = |fault: SourceFault| {
        let has_fault = |seed: &u64| {
            let plan = Scenario::with_mirrors(*seed).mirrors;
            plan.is_some_and(|it| it.source_fault == Some(fault))
        };
        (0..1000).find(has_fault).expect("some seed has each fault")
    };
    let further = FINDING_FAULTS.map(first_with);
    FINDING_SEEDS.into_iter().chain(further).collect()
}

#[test]
fn the_pinned_seeds_find_no_bug_and_do_every_kind_of_work() {
    let scenario = Scenario::with_mirrors;
    assert_pinned_seeds_do(&KINDS_OF_WORK, scenario, &finding_seeds(), &FURTHER_SEEDS);
}

#[test]
fn planted_bugs_are_found() {
    let scenario = Scenario::with_mirrors;
    assert_found_by_pinned_seeds(&PlantedBug::OF_MIRRORS, scenario, &finding_seeds());
}
