//! Sequences of changes and failures, in which the operator crashes and sees objects late. [`simulation`] checks
//! each of its steps.
//!
//! [`simulation`]: super::simulation

use proptest::prelude::*;

use super::simulation::{Crash, Event, Round, Simulation};
use crate::cases::cases;
use crate::lifecycle::Decision;

/// A cluster must be as its spec says after this many reconciliations without events.
const MAX_ROUNDS: usize = 200;
/// An operation that shows no progress for this many reconciliations is reported as stalled.
const DEADLINE: usize = 40;

const CALM: Round = Round {
    late: [false; 3],
    crash: None,
};

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => (1..6_i32).prop_map(|replicas| Event::Scale { pool: 0, replicas }),
        2 => (0..4_i32).prop_map(|replicas| Event::Scale { pool: 100, replicas }),
        3 => prop::bool::weighted(0.7).prop_map(|works| Event::Template { works }),
        1 => Just(Event::Grow),
        2 => Just(Event::AddVolume),
        2 => (0..6_usize).prop_map(Event::MachineDies),
        1 => Just(Event::MachinesReturn),
        1 => Just(Event::MachinesDeleted),
        1 => (0..6_usize).prop_map(Event::MarkVolume),
        1 => (0..9_usize).prop_map(Event::MarkClaim),
        2 => any::<bool>().prop_map(Event::Suspend),
        2 => prop::bool::weighted(0.8).prop_map(Event::Balance),
        2 => (1..10_u32).prop_map(Event::Skew),
        1 => Just(Event::ControllerDies),
    ]
}

fn any_round() -> impl Strategy<Value = Round> {
    let crash = prop_oneof![
        8 => Just(None),
        1 => Just(Some(Crash::BeforeWrites)),
        1 => Just(Some(Crash::BeforeStep)),
        1 => Just(Some(Crash::BeforeStatus)),
    ];
    let late = prop::array::uniform3(prop::bool::weighted(0.2));
    (late, crash).prop_map(|(late, crash)| Round { late, crash })
}

/// Events, each with the reconciliations that follow it.
fn any_history() -> impl Strategy<Value = History> {
    let rounds = prop::collection::vec(any_round(), 0..15);
    prop::collection::vec((any_event(), rounds), 1..8)
}

type History = Vec<(Event, Vec<Round>)>;

fn play(history: &History) -> Simulation {
    let mut simulation = Simulation::new();
    continue_with(&mut simulation, history);
    simulation
}

fn continue_with(simulation: &mut Simulation, history: &History) {
    for (event, rounds) in history {
        simulation.happen(*event);
        for round in rounds {
            simulation.run(*round);
        }
    }
}

/// Whether the cluster becomes what its spec says, with nothing left to do.
fn settles(simulation: &mut Simulation) -> bool {
    (0..MAX_ROUNDS).any(|_| {
        let decision = simulation.run(CALM);
        decision.operation.is_none() && simulation.differences().is_empty()
    })
}

/// The kind of an operation, its progress, and the replicas left to copy. The deadline of the operation begins
/// again when they change.
type Progress = (&'static str, Option<(usize, usize)>, Option<u32>);

fn progress(decision: &Decision) -> Option<Progress> {
    let operation = decision.operation.as_ref()?;
    Some((operation.kind, operation.progress, operation.to_copy))
}

/// The StatefulSet changes for another reason before the operator sees its own note on it.
#[test]
fn a_drain_is_cancelled_though_its_note_is_seen_late() {
    let late = Round {
        late: [true, false, false],
        crash: None,
    };
    let scale = |replicas| Event::Scale { pool: 0, replicas };
    let mut simulation = play(&vec![
        (scale(1), vec![CALM]),
        (Event::Template { works: true }, vec![]),
        (scale(3), vec![late]),
    ]);
    assert!(settles(&mut simulation), "{:?}", simulation.differences());
}

/// The roll begins with the last node, whose pod the StatefulSet controller does not create again.
#[test]
fn a_volume_is_added_though_the_controller_gives_up_at_the_first_pod() {
    let mut simulation = play(&vec![(Event::AddVolume, vec![])]);
    assert!(settles(&mut simulation), "{:?}", simulation.differences());
}

/// The StatefulSet controller creates the claims that an old pod lacks, as often as they are deleted.
#[test]
fn a_lost_volume_is_replaced_while_volumes_are_added() {
    let second_pool = Event::Scale {
        pool: 100,
        replicas: 1,
    };
    let mut simulation = play(&vec![
        (Event::AddVolume, vec![]),
        (second_pool, vec![CALM]),
        (Event::AddVolume, vec![]),
        (Event::MarkClaim(0), vec![]),
    ]);
    assert!(settles(&mut simulation), "{:?}", simulation.differences());
}

/// Each combination of a round in which the operator dies, and one in which the controller does.
#[test]
fn a_rebalance_ends_whenever_the_operator_or_the_controller_dies() {
    const MOVES: u32 = 4;
    let rounds = || 0..MOVES + 3;
    let crashes = [Crash::BeforeWrites, Crash::BeforeStep, Crash::BeforeStatus];
    for (operator, controller) in rounds().flat_map(|it| rounds().map(move |other| (it, other))) {
        for crash in crashes {
            let mut simulation = play(&vec![
                (Event::Balance(true), vec![]),
                (Event::Skew(MOVES), vec![]),
            ]);
            for round in rounds() {
                if round == controller {
                    simulation.happen(Event::ControllerDies);
                }
                let crash = (round == operator).then_some(crash);
                simulation.run(Round { crash, ..CALM });
            }
            let case =
                format!("{crash:?} in round {operator}, the controller dies in round {controller}");
            assert!(
                settles(&mut simulation),
                "{case}: {:?}",
                simulation.differences()
            );
            assert_eq!(simulation.rebalances, 1, "{case}");
        }
    }
}

proptest! {
    #![proptest_config(cases(40, 300))]

    #[test]
    fn a_roll_ends_with_all_leaders_back(rounds in prop::collection::vec(any_round(), 0..30)) {
        // The first round writes the status, which tells the next operators that a roll is to be ended.
        let rounds = [vec![CALM], rounds].concat();
        let mut simulation = play(&vec![(Event::Template { works: true }, rounds)]);
        prop_assert!(settles(&mut simulation), "{:?}", simulation.differences());
        prop_assert_eq!(simulation.lacking_leaders(), [0; 0]);
    }

    #[test]
    fn a_cluster_becomes_what_its_spec_says_once_its_machines_are_back(history in any_history()) {
        let mut simulation = play(&history);
        simulation.happen(Event::MachinesReturn);
        simulation.happen(Event::Template { works: true });
        simulation.happen(Event::Suspend(false));
        let settled = settles(&mut simulation);
        let decision = simulation.run(CALM);
        prop_assert!(settled, "{:?}: {decision:?}", simulation.differences());
        prop_assert_eq!(decision.problems, []);
    }

    /// Whatever was under way, and whatever the spec asks for meanwhile.
    #[test]
    fn a_suspended_cluster_keeps_all_that_it_has_until_it_starts_again(
        history in any_history(),
        mut changes in any_history(),
    ) {
        let mut simulation = play(&history);
        simulation.happen(Event::MachinesReturn);
        simulation.happen(Event::Suspend(true));
        prop_assert!(settles(&mut simulation), "{:?}", simulation.differences());
        let kept = simulation.kept();
        changes.retain(|(event, _)| !matches!(event, Event::Suspend(_)));
        continue_with(&mut simulation, &changes);
        prop_assert_eq!(simulation.kept(), kept);
        prop_assert_eq!(simulation.differences(), [""; 0]);
        simulation.happen(Event::Template { works: true });
        simulation.happen(Event::Suspend(false));
        prop_assert!(settles(&mut simulation), "{:?}", simulation.differences());
    }
}

proptest! {
    #![proptest_config(cases(16, 300))]

    /// Whatever stays broken, the status says so: by a problem, or by an operation without progress.
    #[test]
    fn every_wait_ends_or_is_reported(history in any_history()) {
        let mut simulation = play(&history);
        for _ in 0..MAX_ROUNDS {
            simulation.run(CALM);
        }
        let last: Vec<Decision> = (0..DEADLINE).map(|_| simulation.run(CALM)).collect();
        if simulation.differences().is_empty() {
            return Ok(());
        }
        let has_problems = last.iter().all(|decision| !decision.problems.is_empty());
        let first = progress(&last[0]);
        let is_stalled = first.is_some() && last.iter().all(|decision| progress(decision) == first);
        prop_assert!(
            has_problems || is_stalled,
            "{:?}: {:?}", simulation.differences(), last.last()
        );
    }
}
