//! The spec, the machines and the Kubernetes objects, and what happens to them.

use std::collections::BTreeMap;

use super::brokers::Brokers;
use crate::crd::DeletionPolicy;
use crate::lifecycle::{Problem, Step};

const ZONES: usize = 3;
/// Kubernetes deletes the pods of a machine that has been silent for this many rounds.
const TOLERATION: u32 = 8;

/// What the pods of a template do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    Works,
    FitsNowhere,
    CannotStart,
    /// The broker runs, and reaches no other.
    Isolated,
    /// The broker serves, and another container fails.
    NeverReady,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Template {
    pub(super) number: u32,
    pub(super) behaviour: Behaviour,
}

/// A pool in the spec, or its StatefulSet. Pools are known by their first node id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pool {
    pub(super) replicas: i32,
    pub(super) template: Template,
    /// Only a StatefulSet has it.
    pub(super) surplus_from: Option<i32>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Machine {
    pub(super) zone: usize,
    /// For how many rounds it has been off, up to [`TOLERATION`].
    pub(super) off: Option<u32>,
    pub(super) never_returns: bool,
    /// Whether its Node is deleted.
    pub(super) deleted: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pod {
    pub(super) pool: i32,
    pub(super) uid: u32,
    pub(super) template: Template,
    pub(super) machine: Option<usize>,
    pub(super) started: bool,
    pub(super) terminating: bool,
    pub(super) marked: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Claim {
    pub(super) pool: i32,
    pub(super) uid: u32,
    /// The machine on which its volume was first used. A zonal volume can move to others in the zone.
    pub(super) machine: Option<usize>,
    pub(super) terminating: bool,
    pub(super) marked: bool,
    pub(super) held: bool,
}

/// What stays the same in the life of a cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Setup {
    pub(super) nodes: i32,
    pub(super) replication_factor: usize,
    pub(super) has_local_volumes: bool,
    pub(super) replaces_lost_volumes: bool,
    pub(super) deletion_policy: DeletionPolicy,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    /// Changes the size of one of the pools. 0 removes it.
    Scale(usize, i32),
    AddPool(i32, Behaviour),
    /// Removes a pool, and adds one of the same size.
    ReplacePool(usize, Behaviour),
    /// Makes a pool smaller by this many nodes, and adds one that has their ids.
    HandOverIds(usize, i32),
    Template(usize, Behaviour),
    Voters(usize),
    /// A person drains a node.
    Drain(usize),
    MachineFails(usize),
    MachineDies(usize),
    /// The cloud deletes the Nodes of machines that have died.
    NodesDeleted,
    MachinesReturn,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct World {
    pub(super) setup: Setup,
    pub(super) spec: BTreeMap<i32, Pool>,
    pub(super) voters: usize,
    pub(super) stateful_sets: BTreeMap<i32, Pool>,
    pub(super) machines: Vec<Machine>,
    /// Pods and claims are listed by node id.
    pub(super) pods: BTreeMap<i32, Pod>,
    pub(super) claims: BTreeMap<i32, Claim>,
    pub(super) brokers: Brokers,
    /// The claims whose loss a person has confirmed, by UID.
    pub(super) given_up: Vec<u32>,
    /// The kind of the operation in the status.
    pub(super) reported: Option<&'static str>,
    pub(super) refused_steps: Vec<(Step, Problem)>,
    next_number: u32,
}

pub(super) fn pool_name(pool: i32) -> String {
    format!("p{pool}")
}

pub(super) fn pod_name(pool: i32, id: i32) -> String {
    format!("c-{}-{}", pool_name(pool), id - pool)
}

pub(super) fn machine_name(machine: usize) -> String {
    format!("machine-{machine:03}")
}

/// One of the keys, whatever their number.
fn pick<T>(map: &BTreeMap<i32, T>, index: usize) -> Option<i32> {
    map.keys().copied().cycle().nth(index)
}

impl World {
    /// A cluster with one pool, whose pods are starting.
    pub(super) fn new(setup: Setup) -> Self {
        let mut world = Self {
            setup,
            spec: BTreeMap::new(),
            voters: 3,
            stateful_sets: BTreeMap::new(),
            machines: Vec::new(),
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            brokers: Brokers::default(),
            given_up: Vec::new(),
            reported: None,
            refused_steps: Vec::new(),
            next_number: 0,
        };
        world.add_pool(0, setup.nodes, Behaviour::Works);
        world.stateful_sets = world.spec.clone();
        world.run_kubernetes();
        world.form_cluster();
        world
    }

    fn number(&mut self) -> u32 {
        self.next_number += 1;
        self.next_number
    }

    pub(super) fn new_template(&mut self, behaviour: Behaviour) -> Template {
        let number = self.number();
        Template { number, behaviour }
    }

    pub(super) fn unused_ids(&mut self) -> i32 {
        100 * i32::try_from(self.number()).expect("a small number")
    }

    pub(super) fn add_pool(&mut self, first: i32, replicas: i32, behaviour: Behaviour) {
        let pool = Pool {
            replicas,
            template: self.new_template(behaviour),
            surplus_from: None,
        };
        self.spec.insert(first, pool);
    }

    pub(super) fn desired_nodes(&self) -> Vec<i32> {
        let pools = self.spec.iter();
        let ids = pools.flat_map(|(first, pool)| *first..first + pool.replicas);
        ids.collect()
    }

    /// Whether the API server and the operator's validation accept the spec, and it has room for the topics.
    pub(super) fn is_spec_valid(&self) -> bool {
        let mut ids = self.desired_nodes();
        let is_large_enough = ids.len() >= self.voters.max(self.setup.replication_factor);
        let sets = self.stateful_sets.iter();
        let removed = sets.filter(|(first, _)| !self.spec.contains_key(first));
        ids.extend(removed.flat_map(|(first, set)| *first..first + set.replicas));
        ids.sort_unstable();
        is_large_enough && ids.windows(2).all(|pair| pair[0] != pair[1])
    }

    /// An event that would make the spec invalid does not happen.
    pub(super) fn happen(&mut self, event: Event) {
        let before = (self.spec.clone(), self.voters);
        let pool = |index| pick(&before.0, index).expect("a spec has a pool");
        match event {
            Event::Scale(index, replicas) => self.scale(pool(index), replicas),
            Event::AddPool(replicas, behaviour) => {
                let first = self.unused_ids();
                self.add_pool(first, replicas, behaviour);
            }
            Event::ReplacePool(index, behaviour) => self.replace_pool(pool(index), behaviour),
            Event::HandOverIds(index, nodes) => {
                let (old, left) = (pool(index), before.0[&pool(index)].replicas - nodes);
                if left > 0 {
                    self.scale(old, left);
                    self.add_pool(old + left, nodes, Behaviour::Works);
                }
            }
            Event::Template(index, behaviour) => self.change_template(pool(index), behaviour),
            Event::Voters(voters) => self.voters = voters,
            Event::Drain(index) => {
                let node = pick(&self.brokers.members, index);
                if let Some(id) = node.filter(|id| self.can_drain(*id)) {
                    self.brokers.member(id).draining = true;
                }
            }
            Event::MachineFails(index) => self.switch_off(index, false),
            Event::MachineDies(index) => self.switch_off(index, true),
            Event::NodesDeleted => {
                for machine in &mut self.machines {
                    machine.deleted = machine.never_returns;
                }
            }
            Event::MachinesReturn => {
                for machine in self.machines.iter_mut().filter(|it| !it.never_returns) {
                    machine.off = None;
                }
            }
        }
        if !self.is_spec_valid() {
            (self.spec, self.voters) = before;
        }
    }

    fn scale(&mut self, first: i32, replicas: i32) {
        self.spec.get_mut(&first).expect("a pool").replicas = replicas;
        self.spec.retain(|_, pool| pool.replicas > 0);
    }

    pub(super) fn replace_pool(&mut self, old: i32, behaviour: Behaviour) {
        let replicas = self.spec.remove(&old).expect("a pool").replicas;
        let first = self.unused_ids();
        self.add_pool(first, replicas, behaviour);
    }

    pub(super) fn change_template(&mut self, first: i32, behaviour: Behaviour) {
        let template = self.new_template(behaviour);
        self.spec.get_mut(&first).expect("a pool").template = template;
    }

    /// The last volume with the metadata is never lost, because only a backup could help then.
    fn switch_off(&mut self, index: usize, never_returns: bool) {
        let Some(id) = pick(&self.pods, index) else {
            return;
        };
        let mut others = self.brokers.members.keys().filter(|it| **it != id);
        let never_returns = never_returns && others.any(|it| self.can_survive(*it));
        if let Some(machine) = self.pods[&id].machine {
            let machine = &mut self.machines[machine];
            machine.off = machine.off.or(Some(0));
            machine.never_returns |= never_returns;
        }
    }

    pub(super) fn is_destroyed(&self, claim: &Claim) -> bool {
        let has_died = |machine: usize| self.machines[machine].never_returns;
        self.setup.has_local_volumes && claim.machine.is_some_and(has_died)
    }

    pub(super) fn is_on(&self, pod: &Pod) -> bool {
        pod.machine
            .is_some_and(|it| self.machines[it].off.is_none())
    }

    /// The controllers of Kubernetes, its scheduler and the kubelets. A pod takes a round to start.
    pub(super) fn run_kubernetes(&mut self) {
        for machine in &mut self.machines {
            machine.off = machine.off.map(|rounds| TOLERATION.min(rounds + 1));
        }
        for (id, mut pod) in std::mem::take(&mut self.pods) {
            let machine = pod.machine.map(|it| &self.machines[it]);
            let has_stopped = pod.terminating && machine.is_none_or(|it| it.off.is_none());
            if has_stopped || machine.is_some_and(|it| it.deleted) {
                continue;
            }
            let size = self
                .stateful_sets
                .get(&pod.pool)
                .map_or(0, |it| it.replicas);
            if id >= pod.pool + size {
                assert!(!self.is_needed(id), "node {id} loses its pod too early");
                pod.terminating = true;
            }
            pod.terminating |= machine.is_some_and(|it| it.off == Some(TOLERATION));
            pod.started |= self.is_on(&pod) && pod.template.behaviour != Behaviour::CannotStart;
            self.pods.insert(id, pod);
        }
        let pods = &self.pods;
        self.claims
            .retain(|id, claim| !claim.terminating || pods.contains_key(id));
        for (first, set) in self.stateful_sets.clone() {
            for id in first..first + set.replicas {
                self.create_pod(first, id, set.template);
                self.schedule(id);
            }
        }
    }

    fn create_pod(&mut self, pool: i32, id: i32, template: Template) {
        let owners = [
            self.claims.get(&id).map(|it| it.pool),
            self.brokers.members.get(&id).map(|it| it.pool),
        ];
        let is_own = owners.into_iter().flatten().all(|it| it == pool);
        assert!(is_own, "pool {pool} takes the id {id} from another one");
        if self.pods.contains_key(&id) {
            return;
        }
        let uid = self.number();
        self.claims.entry(id).or_insert(Claim {
            pool,
            uid,
            machine: None,
            terminating: false,
            marked: false,
            held: false,
        });
        let pod = Pod {
            pool,
            uid,
            template,
            machine: None,
            started: false,
            terminating: false,
            marked: false,
        };
        self.pods.insert(id, pod);
    }

    /// There is always a free machine, but a local volume is only on its own.
    fn schedule(&mut self, id: i32) {
        let pod = self.pods.get_mut(&id).expect("it was created");
        let claim = self.claims.get_mut(&id).expect("it was created");
        if pod.machine.is_some()
            || claim.terminating
            || pod.template.behaviour == Behaviour::FitsNowhere
        {
            return;
        }
        if let Some(own) = claim.machine.filter(|_| self.setup.has_local_volumes) {
            pod.machine = self.machines[own].off.is_none().then_some(own);
            return;
        }
        let next = self.machines.len();
        self.machines.push(Machine {
            zone: claim
                .machine
                .map_or(next % ZONES, |it| self.machines[it].zone),
            off: None,
            never_returns: false,
            deleted: false,
        });
        pod.machine = Some(next);
        claim.machine.get_or_insert(next);
    }
}
