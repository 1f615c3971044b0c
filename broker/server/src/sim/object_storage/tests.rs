//! The seeds with object storage that `make test` runs.
//!
//! Without `tokio_unstable` a seed fixes the scenario, but not the order of the tasks. So these seeds
//! are those that do their job in most orders, and further ones are run if they don't.

use std::collections::BTreeSet;

use chronik_base::testing::short_or_long;
use chronik_core::planted_bugs::PlantedBug;

use crate::sim::scenario::Scenario;
use crate::sim::tests::{MAX_SEEDS_PER_BUG, assert_holds, findings};
use crate::sim::trace::EventCounts;

/// A seed that finds each of `PlantedBug::OF_OBJECT_STORAGE`.
const FINDING_SEEDS: [u64; 5] = [17, 17, 17, 7, 7];
/// With these, the seeds above do every kind of work.
const FURTHER_SEEDS: [u64; 1] = [46];
const KINDS_OF_WORK: [&str; 11] = [
    "remote reads",
    "remote searches by time",
    "replicas that begin above the log start",
    "unclean leaders below the remote end",
    "leaders deposed during an upload",
    "transactions aborted",
    "views compared",
    "complete backups",
    "objects deleted",
    "buckets without orphans",
    "offsets restored",
];

#[test]
fn the_pinned_seeds_find_no_bug_and_do_every_kind_of_work() {
    let pinned = FINDING_SEEDS.into_iter().chain(FURTHER_SEEDS);
    let seeds: BTreeSet<u64> = pinned.chain(0..short_or_long(0, 100)).collect();
    let mut counts = EventCounts::default();
    for seed in seeds {
        counts += assert_holds(seed, Scenario::with_store).counts;
    }
    let mut spare_seeds = FURTHER_SEEDS.into_iter().chain(100..400);
    while let Some(work) = KINDS_OF_WORK.iter().find(|work| counts.get(work) == 0) {
        let seed = spare_seeds.next();
        let seed = seed.unwrap_or_else(|| panic!("no {work} in: {counts}"));
        counts += assert_holds(seed, Scenario::with_store).counts;
    }
}

#[test]
fn planted_bugs_are_found() {
    for (bug, pinned) in PlantedBug::OF_OBJECT_STORAGE.into_iter().zip(FINDING_SEEDS) {
        let seeds = [pinned; 3].into_iter().chain(0..MAX_SEEDS_PER_BUG);
        let found = findings(bug, Scenario::with_store, seeds).next();
        println!("{bug:?}: {found:?}");
        let (seed, _) = found.unwrap_or_else(|| panic!("no seed finds {bug:?}"));
        // The test above runs the pinned one without the bug.
        if seed != pinned {
            assert_holds(seed, Scenario::with_store);
        }
    }
}
