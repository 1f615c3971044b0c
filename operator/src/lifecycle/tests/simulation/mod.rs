//! A simulated Kubernetes cluster with brokers, and an operator that sees the Kubernetes objects late and may
//! crash. Each step of the operator is checked: it never takes down two nodes, never enlarges a pool beyond
//! its spec, never deletes data, stops no node while another lacks its leaders, and moves nothing for load
//! during other work.

mod controllers;
mod operator;

use std::collections::{BTreeMap, BTreeSet};

use super::fixture;
use crate::lifecycle::{ClusterMember, Decision, MAX_ELECTIONS};
use crate::names;

/// The distance between the first node ids of two pools.
const POOL_DISTANCE: i32 = 100;
/// Brokers end an unused stop grant after this many rounds.
const GRANT_TIMEOUT: u32 = 20;

#[derive(Debug, Clone, PartialEq)]
struct StatefulSet {
    replicas: i32,
    /// The replicas before the cluster was suspended. `None` unless it is.
    former_size: Option<i32>,
    surplus_from: Option<i32>,
    template: u32,
    /// In Gi, for all volumes.
    volume_size: u32,
    /// The number of claim templates.
    volumes: u32,
}

impl StatefulSet {
    /// The size that the pool counts as having.
    fn size(&self) -> i32 {
        self.former_size.unwrap_or(self.replicas)
    }
}

#[derive(Debug, Clone, PartialEq)]
struct Pod {
    uid: u32,
    template: u32,
    /// The number of its volumes.
    volumes: u32,
    terminating: bool,
    /// Whether its machine has died. Kubernetes keeps the pod until the machine is back or deleted.
    dead: bool,
    marked: bool,
}

#[derive(Debug, Clone, PartialEq)]
struct Claim {
    uid: u32,
    size: u32,
    terminating: bool,
    marked: bool,
}

/// Kubernetes objects. StatefulSets are listed by their first node id, the others by node id, and claims
/// also by the number of their volume.
#[derive(Debug, Clone, Default, PartialEq)]
struct Objects {
    stateful_sets: BTreeMap<i32, StatefulSet>,
    pods: BTreeMap<i32, Pod>,
    claims: BTreeMap<(i32, u32), Claim>,
}

/// How one reconciliation goes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Round {
    /// Whether the caches of StatefulSets, pods and claims are outdated.
    pub(super) late: [bool; 3],
    pub(super) crash: Option<Crash>,
}

#[derive(Debug, Clone, Copy)]
#[expect(clippy::enum_variant_names, reason = "they name moments")]
pub(super) enum Crash {
    BeforeWrites,
    BeforeStep,
    BeforeStatus,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    /// The replicas of a pool in the spec; 0 removes the pool.
    Scale {
        pool: i32,
        replicas: i32,
    },
    /// A new pod template, whose brokers may be unable to start.
    Template {
        works: bool,
    },
    Grow,
    AddVolume,
    MachineDies(usize),
    MachinesReturn,
    /// A person deletes the dead machines, and Kubernetes deletes their pods.
    MachinesDeleted,
    /// Marks a pod, which stands for all its volumes.
    MarkVolume(usize),
    MarkClaim(usize),
    /// `spec.suspend`.
    Suspend(bool),
    /// Whether `spec.rebalance` is `Continuous`.
    Balance(bool),
    /// The load becomes uneven, so that this many more moves are needed.
    Skew(u32),
    /// The process of the Raft leader, which is the controller, dies and starts again.
    ControllerDies,
}

#[derive(Debug, Clone)]
pub(super) struct Simulation {
    /// The replicas in the spec, by the first node id of the pool.
    spec: BTreeMap<i32, i32>,
    suspended: bool,
    template: u32,
    volume_size: u32,
    volumes: u32,
    broken_templates: BTreeSet<u32>,
    live: Objects,
    cached: Objects,
    members: BTreeMap<i32, ClusterMember>,
    leader: Option<i32>,
    /// The node with the stop grant, its pod, and the age of the grant.
    grant: Option<(i32, u32, u32)>,
    next_uid: u32,
    /// Nodes that the operator has stopped, until they serve again or hold nothing.
    stopped: BTreeSet<i32>,
    is_continuous: bool,
    /// How many moves would balance the load.
    moves_needed: u32,
    is_rebalancing: bool,
    /// How many rebalances have begun.
    pub(super) rebalances: u64,
    /// The node whose process is dead for one round.
    crashed: Option<i32>,
    /// The kind of the operation in the status of the resource.
    reported: Option<&'static str>,
    /// This is in the memory of the operator.
    elections_left: u32,
}

fn pool_of(id: i32) -> i32 {
    id / POOL_DISTANCE * POOL_DISTANCE
}

fn pool_name(first_node_id: i32) -> String {
    format!("pool-{first_node_id}")
}

fn volume_name(number: u32) -> String {
    match number {
        0 => names::DATA_VOLUME.to_owned(),
        _ => names::additional_volume(&number.to_string()),
    }
}

fn first_node_id(pool: &str) -> i32 {
    let id = pool
        .strip_prefix("pool-")
        .expect("a pool of this simulation");
    id.parse().expect("a number")
}

impl Simulation {
    /// A settled cluster with one pool of three nodes.
    pub(super) fn new() -> Self {
        let mut simulation = Self {
            spec: [(0, 3)].into(),
            suspended: false,
            template: 0,
            volume_size: 1,
            volumes: 1,
            broken_templates: BTreeSet::new(),
            live: Objects::default(),
            cached: Objects::default(),
            members: BTreeMap::new(),
            leader: None,
            grant: None,
            next_uid: 0,
            stopped: BTreeSet::new(),
            is_continuous: false,
            moves_needed: 0,
            is_rebalancing: false,
            rebalances: 0,
            crashed: None,
            reported: None,
            elections_left: MAX_ELECTIONS,
        };
        let set = StatefulSet {
            replicas: 3,
            former_size: None,
            surplus_from: None,
            template: 0,
            volume_size: 1,
            volumes: 1,
        };
        simulation.live.stateful_sets.insert(0, set);
        simulation.run_stateful_sets();
        simulation.members = (0..3).map(|id| (id, fixture::member(true))).collect();
        simulation.run_brokers();
        simulation.cached = simulation.live.clone();
        simulation
    }

    fn new_uid(&mut self) -> u32 {
        self.next_uid += 1;
        self.next_uid
    }

    pub(super) fn happen(&mut self, event: Event) {
        match event {
            Event::Scale { pool, replicas: 0 } => {
                self.spec.remove(&pool);
            }
            Event::Scale { pool, replicas } => {
                self.spec.insert(pool, replicas);
            }
            Event::Template { works } => {
                self.template += 1;
                if !works {
                    self.broken_templates.insert(self.template);
                }
            }
            Event::Grow => self.volume_size += 1,
            Event::AddVolume => self.volumes += 1,
            Event::MarkClaim(index) => {
                if let Some(claim) = self.live.claims.values_mut().nth(index) {
                    claim.marked = true;
                }
            }
            Event::MachineDies(index) => {
                if let Some(pod) = self.live.pods.values_mut().nth(index) {
                    pod.dead = true;
                }
            }
            Event::MachinesReturn => {
                self.live
                    .pods
                    .retain(|_, pod| !(pod.dead && pod.terminating));
                for pod in self.live.pods.values_mut() {
                    pod.dead = false;
                }
            }
            Event::MachinesDeleted => self.live.pods.retain(|_, pod| !pod.dead),
            Event::MarkVolume(index) => {
                if let Some(pod) = self.live.pods.values_mut().nth(index) {
                    pod.marked = true;
                }
            }
            Event::Suspend(suspended) => self.suspended = suspended,
            Event::Balance(is_continuous) => self.is_continuous = is_continuous,
            Event::Skew(moves) => self.moves_needed += moves,
            Event::ControllerDies => self.crashed = self.leader,
        }
    }

    /// One second: the controllers and brokers act, then the operator.
    pub(super) fn run(&mut self, round: Round) -> Decision {
        self.run_stateful_sets();
        self.run_brokers();
        let decision = self.reconcile(round);
        self.crashed = None;
        decision
    }

    /// The nodes that lead fewer partitions than prefer them.
    pub(super) fn lacking_leaders(&self) -> Vec<i32> {
        let members = self.members.iter();
        let lacking = members.filter(|(_, it)| it.leaders < it.preferred_leaders);
        lacking.map(|(id, _)| *id).collect()
    }

    /// What must not change while the cluster is suspended: the cluster's metadata, and the volumes.
    pub(super) fn kept(&self) -> (BTreeMap<i32, ClusterMember>, Vec<(i32, u32)>) {
        let volumes = self.live.claims.keys().copied();
        (self.members.clone(), volumes.collect())
    }

    /// What differs from the spec.
    pub(super) fn differences(&self) -> Vec<String> {
        if self.suspended {
            let pods = self.live.pods.keys();
            return pods.map(|id| format!("pod {id} is still there")).collect();
        }
        let desired: Vec<i32> = self
            .spec
            .iter()
            .flat_map(|(pool, replicas)| *pool..*pool + replicas)
            .collect();
        let mut differences = Vec::new();
        let members: Vec<i32> = self.members.keys().copied().collect();
        if members != desired {
            differences.push(format!("the members are {members:?}, not {desired:?}"));
        }
        let pods: Vec<i32> = self.live.pods.keys().copied().collect();
        if pods != desired {
            differences.push(format!("there are the pods {pods:?}"));
        }
        for (id, pod) in &self.live.pods {
            if !self.runs(*id) || pod.terminating || pod.template != self.template {
                differences.push(format!("pod {id} does not run as it should"));
            }
            if pod.volumes != self.volumes {
                differences.push(format!("pod {id} has {} volumes", pod.volumes));
            }
        }
        if !self.live.stateful_sets.keys().eq(self.spec.keys()) {
            differences.push("there are StatefulSets of removed pools".to_owned());
        }
        let mut claims = self.live.claims.iter();
        if claims.any(|((id, _), claim)| desired.contains(id) && claim.size != self.volume_size) {
            differences.push("volumes have another size".to_owned());
        }
        if self.is_rebalancing || (self.is_continuous && self.moves_needed > 0) {
            differences.push(format!("{} moves are left", self.moves_needed));
        }
        let voters = self.members.values().filter(|it| it.votes).count();
        if voters != if desired.len() < 3 { 1 } else { 3 } {
            differences.push(format!("there are {voters} voters"));
        }
        differences
    }
}
