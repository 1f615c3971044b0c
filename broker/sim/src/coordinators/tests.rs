//! The seeds with coordinators that `make test` runs.

use chronik_base::testing::short_or_long;
use chronik_core::planted_bugs::PlantedBug;

use crate::fault_sequences::FaultSequence;
use crate::scenario::Scenario;
use crate::tests::{assert_found, assert_holds};
use crate::trace::EventCounts;

const SEEDS: u64 = 6;

#[test]
fn the_first_seeds_find_no_bug_and_do_every_kind_of_work() {
    let mut counts = EventCounts::default();
    for seed in 0..SEEDS {
        counts += assert_holds(seed, Scenario::with_coordinators).counts;
    }
    for event in [
        "transactions committed",
        "transactions aborted",
        "offsets committed",
        "reads of records",
        "reads of offsets",
        "classic assignments",
        "assignments by KIP-848",
        "redeliveries",
        "records accepted or rejected",
        "dead letters",
    ] {
        assert!(counts.get(event) > 0, "no {event} in: {counts}");
    }
}

#[test]
fn planted_bugs_are_found() {
    let count = short_or_long(3, usize::MAX);
    for bug in PlantedBug::OF_COORDINATORS.into_iter().take(count) {
        let sequence = match bug {
            PlantedBug::MarkerBeforePrepare | PlantedBug::LoadAboveHighWatermark => {
                Some(FaultSequence::PrepareNotCommitted)
            }
            PlantedBug::GuardSurvivesMarker => Some(FaultSequence::SlowVerification),
            PlantedBug::OfflineIsDeleted => Some(FaultSequence::OfflineInTransaction),
            PlantedBug::EndedLostAtRestart => Some(FaultSequence::MarkerNotCommitted),
            PlantedBug::AcceptedRecordForgotten => Some(FaultSequence::CoordinatorLosesIsr),
            _ => None,
        };
        assert_found(bug, Scenario::with_coordinators, sequence);
    }
}

#[test]
fn planted_bugs_of_share_groups_are_found() {
    for bug in PlantedBug::OF_SHARE_GROUPS {
        let sequence = Some(FaultSequence::ShareStateNotCommitted);
        assert_found(bug, Scenario::with_coordinators, sequence);
    }
}

#[test]
fn transactions_keep_their_outcomes_when_files_are_damaged_and_markers_lost() {
    let mut counts = EventCounts::default();
    for seed in 0..short_or_long(4, 100) {
        counts += assert_holds(seed, Scenario::with_damaged_transactions).counts;
    }
    for event in ["damaged files", "lost markers", "accepted losses"] {
        assert!(counts.get(event) > 0, "no {event} in: {counts}");
    }
}

#[test]
fn a_commit_marker_that_is_given_up_is_found() {
    let bug = PlantedBug::CommitMarkerGivenUp;
    assert_found(bug, Scenario::with_damaged_transactions, None);
}
