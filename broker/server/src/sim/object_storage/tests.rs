//! The seeds with object storage that `make test` runs.

use chronik_base::testing::short_or_long;
use chronik_core::planted_bugs::PlantedBug;

use crate::sim::scenario::Scenario;
use crate::sim::tests::{assert_found, assert_holds};
use crate::sim::trace::EventCounts;

#[test]
fn the_first_seeds_find_no_bug() {
    let mut counts = EventCounts::default();
    for seed in 0..short_or_long(4, 100) {
        counts += assert_holds(seed, Scenario::with_store).counts;
    }
    for event in [
        "remote reads",
        "remote searches by time",
        "replicas that begin above the log start",
        "unclean leaders below the remote end",
        "transactions aborted",
        "views compared",
        "complete backups",
        "objects deleted",
        "buckets without orphans",
        "offsets restored",
    ] {
        assert!(counts.get(event) > 0, "no {event}: {counts}");
    }
}

#[test]
fn planted_bugs_are_found() {
    let bugs = PlantedBug::OF_OBJECT_STORAGE.into_iter();
    for bug in bugs.take(short_or_long(1, usize::MAX)) {
        assert_found(bug, Scenario::with_store, None);
    }
}
