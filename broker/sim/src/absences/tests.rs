//! The seeds with long absences that `make test` runs.

use chronik_base::testing::short_or_long;
use chronik_core::planted_bugs::PlantedBug;

use crate::scenario::Scenario;
use crate::tests::{assert_found, assert_holds};

#[test]
fn rule_17_the_first_seeds_find_no_bug() {
    for seed in 0..short_or_long(3, 8) {
        let counts = assert_holds(seed, Scenario::with_absences).counts;
        assert!(counts.get("views compared") >= 3, "{counts}");
    }
}

#[test]
fn rule_17_a_stale_replica_that_resumes_is_found() {
    let bug = PlantedBug::StaleReplicaResumes;
    assert_found(bug, Scenario::with_absences, None);
}
