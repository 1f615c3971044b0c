//! No wait lacks a way out. The spec changes and machines are lost at random. Once that stops, the cluster
//! becomes what its spec says, or the status names a step, which a simulated [`person`] takes.
//!
//! Unlike [`super::simulation`], this has machines, partitions and pools that compete for node ids, and an
//! operator that neither crashes nor sees anything late. [`operator`] checks each step: it costs no quorum, and
//! deletes no last copy.

mod brokers;
mod operator;
mod person;
mod world;

use proptest::prelude::*;

use crate::cases::cases;
use crate::crd::DeletionPolicy;
use crate::lifecycle::Decision;
use world::{Behaviour, Event, Setup, World};

/// A cluster that still changes after this many rounds never stops.
const MAX_ROUNDS: usize = 600;
/// After this many manual steps, the test concludes that the advice in the status loops.
const MAX_STEPS: usize = 30;

/// Events, each with the number of rounds that follow it.
type History = Vec<(Event, usize)>;

fn any_setup() -> impl Strategy<Value = Setup> {
    let flags = prop::array::uniform3(any::<bool>());
    (3..=5_i32, 2..=3_usize, flags).prop_map(|(nodes, replication_factor, flags)| Setup {
        nodes,
        replication_factor,
        has_local_volumes: flags[0],
        replaces_lost_volumes: flags[1],
        deletion_policy: if flags[2] {
            DeletionPolicy::Delete
        } else {
            DeletionPolicy::Retain
        },
    })
}

fn any_behaviour() -> impl Strategy<Value = Behaviour> {
    prop_oneof![
        5 => Just(Behaviour::Works),
        1 => Just(Behaviour::FitsNowhere),
        1 => Just(Behaviour::CannotStart),
        1 => Just(Behaviour::Isolated),
        2 => Just(Behaviour::NeverReady),
    ]
}

fn any_history() -> impl Strategy<Value = History> {
    let index = || 0..8_usize;
    let event = prop_oneof![
        3 => (index(), 0..6_i32).prop_map(|(pool, size)| Event::Scale(pool, size)),
        1 => (1..4_i32, any_behaviour()).prop_map(|(size, it)| Event::AddPool(size, it)),
        2 => (index(), any_behaviour()).prop_map(|(pool, it)| Event::ReplacePool(pool, it)),
        1 => (index(), 1..3_i32).prop_map(|(pool, nodes)| Event::HandOverIds(pool, nodes)),
        3 => (index(), any_behaviour()).prop_map(|(pool, it)| Event::Template(pool, it)),
        1 => prop::sample::select(&[1_usize, 3, 5][..]).prop_map(Event::Voters),
        1 => index().prop_map(Event::Drain),
        2 => index().prop_map(Event::MachineFails),
        3 => index().prop_map(Event::MachineDies),
        1 => Just(Event::NodesDeleted),
        1 => Just(Event::MachinesReturn),
    ];
    let rounds = prop_oneof![0..4_usize, 0..40_usize];
    prop::collection::vec((event, rounds), 1..8)
}

impl World {
    fn run(&mut self) -> Decision {
        self.run_kubernetes();
        self.run_brokers();
        self.reconcile()
    }

    /// Runs until nothing changes any more, and returns the last decision.
    fn come_to_rest(&mut self) -> Result<Decision, String> {
        for _ in 0..MAX_ROUNDS {
            let before = self.clone();
            let decision = self.run();
            if *self == before {
                return Ok(decision);
            }
        }
        Err(format!("it never ends: {}", person::status(&self.run())))
    }

    /// What differs from the spec.
    fn difference(&self) -> Option<&'static str> {
        let desired = self.desired_nodes();
        let members = &self.brokers.members;
        let serves = |id: &i32| {
            let template = self.pods[id].template;
            let is_current = template == self.spec[&self.pods[id].pool].template;
            self.runs(*id) && is_current && template.behaviour == Behaviour::Works
        };
        let voters = self.brokers.voters().len();
        let has_learner = members.values().any(|it| !it.votes && !it.draining);
        let mut partitions = self.brokers.partitions.iter();
        if !self.stateful_sets.keys().eq(self.spec.keys()) {
            Some("a removed pool is left")
        } else if !members.keys().eq(&desired) || !self.pods.keys().eq(&desired) {
            Some("there are other nodes")
        } else if !desired.iter().all(serves) {
            Some("a node does not serve as it should")
        } else if voters > self.voters || (voters < self.voters && has_learner) {
            Some("there are other voters")
        } else if partitions.any(|it| self.brokers.in_sync(it) != it.replicas) {
            Some("replicas are missing")
        } else {
            None
        }
    }
}

/// Returns what the status said each time that a person had to act.
fn converge(setup: Setup, history: &[(Event, usize)]) -> Result<Vec<String>, String> {
    let mut world = World::new(setup);
    world.come_to_rest()?;
    for (event, rounds) in history {
        world.happen(*event);
        for _ in 0..*rounds {
            world.run();
        }
    }
    world.happen(Event::MachinesReturn);
    let mut followed = Vec::new();
    while followed.len() < MAX_STEPS {
        let status = person::status(&world.come_to_rest()?);
        let difference = world.difference();
        if status.is_empty() && difference.is_none() {
            return Ok(followed);
        }
        if !world.follow(&status) {
            return Err(format!(
                "no way out of \"{status}\": {difference:?}, after {followed:?}, in {world:?}"
            ));
        }
        followed.push(status);
    }
    Err(format!("the steps lead nowhere: {followed:?}"))
}

const LOCAL: Setup = Setup {
    nodes: 3,
    replication_factor: 2,
    has_local_volumes: true,
    replaces_lost_volumes: true,
    deletion_policy: DeletionPolicy::Delete,
};

#[test]
fn a_dead_voter_leaves_once_the_template_of_its_replacement_is_corrected() {
    let history = [
        (Event::ReplacePool(0, Behaviour::NeverReady), 36),
        (Event::MachineDies(0), 0),
        (Event::NodesDeleted, 12),
        (Event::Template(0, Behaviour::Works), 0),
    ];
    assert_eq!(converge(LOCAL, &history), Ok(Vec::new()));
}

#[test]
fn a_pool_that_takes_the_id_of_a_voter_needs_one_step() {
    let followed = converge(LOCAL, &[(Event::HandOverIds(0, 1), 0)]).expect("it converges");
    let is_told = matches!(&followed[..], [status] if status.contains("Replace pool p2 with"));
    assert!(is_told, "{followed:?}");
}

#[test]
fn without_a_raft_leader_nobody_is_told_to_delete_the_claim_of_a_member() {
    let setup = Setup {
        nodes: 4,
        replaces_lost_volumes: false,
        deletion_policy: DeletionPolicy::Retain,
        ..LOCAL
    };
    let history = [
        (Event::MachineDies(0), 0),
        (Event::HandOverIds(0, 1), 2),
        (Event::MachineDies(1), 0),
        (Event::Template(0, Behaviour::Works), 0),
    ];
    let followed = converge(setup, &history).expect("it converges");
    assert!(!followed[0].contains("delete the claim"), "{followed:?}");
}

#[test]
fn without_a_raft_leader_no_pool_takes_the_id_of_a_surplus_node() {
    let setup = Setup {
        nodes: 4,
        replaces_lost_volumes: false,
        deletion_policy: DeletionPolicy::Retain,
        ..LOCAL
    };
    let history = [
        (Event::MachineDies(0), 0),
        (Event::HandOverIds(0, 2), 1),
        (Event::MachineDies(2), 0),
        (Event::Template(0, Behaviour::Works), 0),
    ];
    converge(setup, &history).expect("it converges");
}

proptest! {
    #![proptest_config(cases(50, 4000))]

    #[test]
    fn a_cluster_converges_or_its_status_names_a_step_after_which_it_does(
        setup in any_setup(),
        history in any_history(),
    ) {
        converge(setup, &history).map_err(TestCaseError::fail)?;
    }
}
