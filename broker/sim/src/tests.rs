//! The seeds that are run: the first few by `make test`, more and the recorded ones by `make test-long`,
//! and any number of random ones by `make sim`.

use std::collections::BTreeSet;

use chronik_base::testing::short_or_long;

use super::fault_sequences::FaultSequence;
use super::*;

/// Number of seeds that must be enough to find a planted bug.
pub(super) const MAX_SEEDS_PER_BUG: u64 = 2_000;

/// Creates the scenario of a seed, in the version in which the seed was recorded.
type ScenarioVersion = fn(u64) -> Scenario;

/// Seeds that have found a bug. The bugs are fixed.
const RECORDED_SEEDS: [(u64, ScenarioVersion, &str); 16] = [
    (
        1476,
        Scenario::from_seed_v1,
        "a wiped voter got a snapshot from the time before its removal, in which it was the only voter, and became the leader of a group of its own",
    ),
    (
        2691,
        Scenario::from_seed_v1,
        "a node that was down for a while rejected its leader, which had lost its disk in the meantime",
    ),
    (
        900_603,
        Scenario::from_seed_v1,
        "a replica whose log ended within a hole that the leader had filled never caught up",
    ),
    (
        900_777,
        Scenario::from_seed_v1,
        "like the previous one, but after the whole cluster had lost power",
    ),
    (
        4_002_031,
        Scenario::from_seed_v2,
        "a bug of the simulation: administrators with old images left two voters, and one of them lost its disk",
    ),
    (
        101_000,
        Scenario::from_seed_v3,
        "a wiped replica had to start at the leader's log start, which was within a batch",
    ),
    (
        100_616,
        Scenario::from_seed_v3,
        "like the previous one, but with replicas that a reassignment had added, so that the reassignment did not end",
    ),
    (
        203_646,
        Scenario::from_seed_v3,
        "a checkpoint had an empty segment that a truncation had removed, so that a start after a crash dropped the later records",
    ),
    (
        204_288,
        Scenario::from_seed_v3,
        "a stop was marked as clean although the disk of the metadata had been full, so that the node could not start again",
    ),
    (
        6_007_250,
        Scenario::from_seed_v3,
        "a repeated batch was acknowledged with offsets that were deleted, although another leader had appended it again",
    ),
    (
        7_001_422,
        Scenario::from_seed_v3,
        "a start dropped the Raft entries after a snapshot that contradicted an entry of the old log",
    ),
    (
        7_007_426,
        Scenario::from_seed_v3,
        "a full disk rejected the first records of a log, and the node failed because the directory of the log was missing",
    ),
    (
        8_001_467,
        Scenario::from_seed_v3,
        "a bug of the simulation: a power loss that was planned for a stopped node happened after the end of all faults",
    ),
    (
        11_005_942,
        Scenario::from_seed_v3,
        "a wiped voter that was made a learner before its return waited to become a voter, and never served",
    ),
    (
        12_001_716,
        Scenario::from_seed_v3,
        "a power loss left only the first of several segments that were not synced, so that the log started after its log start",
    ),
    (
        13_001_417,
        Scenario::from_seed_v3,
        "like the previous one, but with a log that was in no checkpoint yet",
    ),
];

/// Runs a seed. Panics with the report of the run if a rule is violated.
pub(super) fn assert_holds(seed: u64, scenario: ScenarioVersion) -> RunResult {
    let result = run_scenario(seed, scenario(seed), None);
    if let Some(violation) = &result.violation {
        panic!("{}", report(seed, scenario, violation, &result.last_notes));
    }
    result
}

/// The report of a failed run.
fn report(seed: u64, scenario: ScenarioVersion, violation: &str, last_notes: &str) -> String {
    let scenario = scenario(seed);
    let load = match scenario.coordinators {
        Some(_) if scenario.damage.is_some() => " COORDINATORS=1 DAMAGE=1",
        Some(_) => " COORDINATORS=1",
        None if scenario.has_key_writers => " ABSENCES=1",
        None if scenario.store.as_ref().is_some_and(|it| it.has_recreations) => " RECREATIONS=1",
        None if scenario.store.is_some() => " STORE=1",
        None if scenario.mirrors.is_some() => " MIRRORS=1",
        None if scenario.has_accidents() => " ACCIDENTS=1",
        None if scenario.damage.is_some() => " DAMAGE=1",
        None => "",
    };
    format!(
        "seed {seed}: {violation}\n\n\
         The last events, with the simulated time in seconds:\n{last_notes}\n\
         To repeat this run: make sim{load} SEED={seed}\n\
         To see the log of the nodes too: SIM_LOG=debug make sim{load} SEED={seed}"
    )
}

#[test]
fn recorded_seeds_find_no_bug_any_more() {
    for (seed, scenario, bug) in RECORDED_SEEDS {
        println!("seed {seed}: {bug}");
        let result = run_scenario(seed, scenario(seed), None);
        assert_eq!(result.violation, None, "{}", result.last_notes);
    }
}

#[test]
fn the_first_seeds_find_no_bug() {
    for seed in 0..short_or_long(8, 60) {
        assert_holds(seed, Scenario::from_seed);
    }
}

/// Runs a seed twice, and describes the first difference between the events. `None` if there is
/// none.
fn first_difference(seed: u64, scenario: ScenarioVersion) -> Option<String> {
    let run = || run_scenario(seed, scenario(seed), None).events;
    let (one, other) = (run(), run());
    let shorter = one.len().min(other.len());
    let index = (0..shorter)
        .find(|index| one[*index] != other[*index])
        .or((one.len() != other.len()).then_some(shorter))?;
    let events_before = |events: &[(Duration, Event)]| {
        format!(
            "{:?}",
            &events[index.saturating_sub(5)..events.len().min(index + 1)]
        )
    };
    Some(format!(
        "seed {seed} differs at event {index}:\n{}\n{}",
        events_before(&one),
        events_before(&other)
    ))
}

/// This needs `tokio_unstable`, as in `make sim`, because otherwise the random choices of the
/// runtime have no seed.
#[cfg(tokio_unstable)]
#[test]
fn a_seed_repeats_its_whole_run() {
    for seed in 0..40 {
        assert_eq!(first_difference(seed, Scenario::from_seed), None);
        assert_eq!(first_difference(seed, Scenario::with_coordinators), None);
        assert_eq!(first_difference(seed, Scenario::with_absences), None);
        assert_eq!(first_difference(seed, Scenario::with_store), None);
        assert_eq!(first_difference(seed, Scenario::with_mirrors), None);
    }
}

/// Runs seeds with a planted bug. Returns those that find it, each with the violation.
pub(super) fn findings(
    bug: PlantedBug,
    scenario: ScenarioVersion,
    seeds: impl Iterator<Item = u64>,
) -> impl Iterator<Item = (u64, String)> {
    seeds.filter_map(move |seed| {
        Some((
            seed,
            run_scenario(seed, scenario(seed), Some(bug)).violation?,
        ))
    })
}

/// Runs the seeds that have this fault sequence, or all seeds, until one finds a planted bug. That
/// seed must hold without the bug. Otherwise it could have found something else.
pub(super) fn assert_found(
    bug: PlantedBug,
    scenario: ScenarioVersion,
    sequence: Option<FaultSequence>,
) {
    let seeds = (0..MAX_SEEDS_PER_BUG)
        .filter(|seed| sequence.is_none() || scenario(*seed).fault_sequence == sequence);
    let found = findings(bug, scenario, seeds).next();
    println!("{bug:?}: {found:?}");
    let (seed, _) =
        found.unwrap_or_else(|| panic!("{MAX_SEEDS_PER_BUG} seeds do not find {bug:?}"));
    assert_holds(seed, scenario);
}

/// Runs the seeds that find planted bugs and some further ones, all without a bug. Then runs more,
/// until each of these kinds of work was done.
pub(super) fn assert_pinned_seeds_do(
    kinds_of_work: &[&str],
    scenario: ScenarioVersion,
    finding_seeds: &[u64],
    further_seeds: &[u64],
) {
    let pinned = finding_seeds.iter().chain(further_seeds).copied();
    let seeds: BTreeSet<u64> = pinned.chain(0..short_or_long(0, 100)).collect();
    let mut counts = EventCounts::default();
    for seed in seeds {
        counts += assert_holds(seed, scenario).counts;
    }
    let mut spare_seeds = further_seeds.iter().copied().chain(100..400);
    while let Some(work) = kinds_of_work.iter().find(|work| counts.get(work) == 0) {
        let seed = spare_seeds.next();
        let seed = seed.unwrap_or_else(|| panic!("no {work} in: {counts}"));
        counts += assert_holds(seed, scenario).counts;
    }
}

/// Runs the pinned seed of each bug a few times, and then others, until one finds the bug.
pub(super) fn assert_found_by_pinned_seeds(
    bugs: &[PlantedBug],
    scenario: ScenarioVersion,
    finding_seeds: &[u64],
) {
    for (&bug, &pinned) in bugs.iter().zip(finding_seeds) {
        let seeds = [pinned; 3].into_iter().chain(0..MAX_SEEDS_PER_BUG);
        let found = findings(bug, scenario, seeds).next();
        println!("{bug:?}: {found:?}");
        let (seed, _) = found.unwrap_or_else(|| panic!("no seed finds {bug:?}"));
        // `assert_pinned_seeds_do` runs the pinned one without the bug.
        if seed != pinned {
            assert_holds(seed, scenario);
        }
    }
}

#[test]
fn planted_bugs_are_found() {
    let bugs = [
        (PlantedBug::AckBeforeFlush, None),
        (PlantedBug::NoTruncation, None),
        (
            PlantedBug::CommittedIsrOnly,
            Some(FaultSequence::LeaderMissesIsrJoin),
        ),
        (
            PlantedBug::LostReplyIsRefusal,
            Some(FaultSequence::LeaderMissesIsrJoin),
        ),
        (
            PlantedBug::WaiterSurvivesEpoch,
            Some(FaultSequence::DeposedLeaderReturns),
        ),
        (
            PlantedBug::CompactionAboveHighWatermark,
            Some(FaultSequence::IsolatedLeaderCompacts),
        ),
        (
            PlantedBug::WipedElectable,
            Some(FaultSequence::EligibleReplicaWiped),
        ),
    ];
    for (bug, sequence) in bugs.into_iter().take(short_or_long(3, usize::MAX)) {
        assert_found(bug, Scenario::from_seed, sequence);
    }
}

#[test]
fn a_batch_that_overtakes_the_first_one_of_its_producer_is_found() {
    assert_found(PlantedBug::AnyFirstSequence, Scenario::from_seed, None);
}

#[test]
fn rule_18_an_offset_that_is_used_twice_in_an_epoch_is_found() {
    let sequence = Some(FaultSequence::LeaderLosesSentRecords);
    assert_found(PlantedBug::SentOffsetReused, Scenario::from_seed, sequence);
}

#[test]
fn rule_18_leaders_may_lose_records_that_their_followers_have() {
    let sequence = Some(FaultSequence::LeaderLosesSentRecords);
    let seeds = (1_000..).filter(|seed| Scenario::from_seed(*seed).fault_sequence == sequence);
    let count = number("SEEDS").map_or(short_or_long(2, 20), |count| count as usize);
    let ahead: u64 = seeds
        .take(count)
        .map(|seed| assert_holds(seed, Scenario::from_seed).counts)
        .map(|counts| counts.get("followers ahead of their leader"))
        .sum();
    assert!(ahead > 0, "followers get records before the leader's flush");
}

/// Prints which seeds find each planted bug: the first `FINDINGS`, or one. `PLANT` selects one bug.
#[test]
#[ignore = "by hand"]
fn plants_by_hand() {
    let first = number("SEED").unwrap_or(0);
    let count = number("SEEDS").unwrap_or(MAX_SEEDS_PER_BUG);
    let wanted = number("FINDINGS").unwrap_or(1) as usize;
    let selected = std::env::var("PLANT").ok();
    let scenario = selected_scenario();
    let mut of_coordinators = PlantedBug::OF_COORDINATORS.to_vec();
    of_coordinators.extend(PlantedBug::OF_SHARE_GROUPS);
    let bugs: &[PlantedBug] = match scenario(first).coordinators {
        Some(_) => &of_coordinators,
        None if scenario(first).has_key_writers => &[PlantedBug::StaleReplicaResumes],
        None if scenario(first).store.is_some() => &PlantedBug::OF_OBJECT_STORAGE,
        None if scenario(first).mirrors.is_some() => &PlantedBug::OF_MIRRORS,
        None if scenario(first).has_accidents() => &[PlantedBug::LeftoverEndsLog],
        None if scenario(first).damage.is_some() => &[PlantedBug::DamagedLeaderTruncates],
        None => &PlantedBug::OF_REPLICATION,
    };
    for &bug in bugs
        .iter()
        .filter(|bug| selected.as_ref().is_none_or(|it| *it == format!("{bug:?}")))
    {
        println!("{bug:?}:");
        for (seed, violation) in findings(bug, scenario, first..first + count).take(wanted) {
            println!("  seed {seed}: {violation}");
        }
    }
}

/// The runs by hand have coordinators if `COORDINATORS` is 1, long absences if `ABSENCES` is 1, object
/// storage if `STORE` is 1, two clusters if `MIRRORS` is 1, and damaged files if `DAMAGE` is 1. The first
/// and the last can be combined.
fn selected_scenario() -> ScenarioVersion {
    if number("COORDINATORS") == Some(1) && number("DAMAGE") == Some(1) {
        Scenario::with_damaged_transactions
    } else if number("COORDINATORS") == Some(1) {
        Scenario::with_coordinators
    } else if number("ABSENCES") == Some(1) {
        Scenario::with_absences
    } else if number("STORE") == Some(1) {
        Scenario::with_store
    } else if number("RECREATIONS") == Some(1) {
        Scenario::with_recreations
    } else if number("MIRRORS") == Some(1) {
        Scenario::with_mirrors
    } else if number("DAMAGE") == Some(1) {
        Scenario::with_damage
    } else if number("ACCIDENTS") == Some(1) {
        Scenario::with_accidents
    } else {
        Scenario::from_seed
    }
}

/// Prints the log of the nodes if `SIM_LOG` is set. It has the format of `RUST_LOG`.
fn init_node_log() {
    struct SimulatedTime(Mutex<Option<Instant>>);

    impl tracing_subscriber::fmt::time::FormatTime for SimulatedTime {
        fn format_time(
            &self,
            w: &mut tracing_subscriber::fmt::format::Writer<'_>,
        ) -> std::fmt::Result {
            let now = Instant::now();
            let start = *self.0.lock().get_or_insert(now);
            write!(
                w,
                "{:>10.3}",
                now.saturating_duration_since(start).as_secs_f64()
            )
        }
    }

    if let Ok(filter) = std::env::var("SIM_LOG") {
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_timer(SimulatedTime(Mutex::default()))
            .with_ansi(false)
            .with_writer(std::io::stdout)
            .init();
    }
}

pub(super) fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

/// `make sim` runs this test: `SEEDS` seeds from `SEED` on. It prints the violation of each failed
/// seed, and the report of the last one.
#[test]
#[ignore = "by hand: make sim"]
fn by_hand() {
    let first = number("SEED").unwrap_or_else(|| Rng::from_os().below(1 << 32));
    let count = number("SEEDS").unwrap_or(1);
    let scenario = selected_scenario();
    init_node_log();
    let started = std::time::Instant::now();
    let (mut counts, mut simulated) = (EventCounts::default(), Duration::ZERO);
    let (mut failed, mut last_failure) = (0, None);
    for seed in first..first + count {
        let result = run_scenario(seed, scenario(seed), None);
        counts += result.counts.clone();
        simulated += result.duration;
        if let Some(violation) = result.violation {
            println!("seed {seed}: {violation}");
            failed += 1;
            last_failure = Some((seed, violation, result.last_notes));
        } else if count <= 50 {
            println!("seed {seed}: {}", result.summary());
        }
    }
    println!(
        "{count} seeds from {first} in {:.1} s: {counts}, {:.0} s simulated, {failed} failed",
        started.elapsed().as_secs_f64(),
        simulated.as_secs_f64(),
    );
    if let Some((seed, violation, last_notes)) = &last_failure {
        panic!("{}", report(*seed, scenario, violation, last_notes));
    }
}

/// Finds seeds that do not reproduce their run, among `SEEDS` seeds from `SEED` on.
#[test]
#[ignore = "by hand"]
fn repeats_by_hand() {
    let first = number("SEED").unwrap_or(0);
    let differing: Vec<_> = (first..first + number("SEEDS").unwrap_or(100))
        .filter_map(|seed| first_difference(seed, selected_scenario()))
        .collect();
    assert!(differing.is_empty(), "{}", differing.join("\n"));
}
