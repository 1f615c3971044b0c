//! What the operator sees, and how its decisions are executed and checked.

use std::collections::{BTreeMap, BTreeSet};

use super::brokers::{Member, Partition};
use super::world::{Behaviour, Claim, Pod, Pool, World, machine_name, pod_name, pool_name};
use crate::lifecycle::tests::fixture::{self, settled};
use crate::lifecycle::{
    ClaimPhase, ClaimRef, ClaimState, ClusterMember, ClusterMetadata, ClusterState, Decision,
    LeaderlessPartition, Machine, MachineState, NodeState, OnlyCopies, PodRef, PodState, PoolState,
    Problem, Step, StopGrant, decide,
};
use crate::names::{self, DATA_VOLUME};

pub(super) fn claim_name(pool: i32, id: i32) -> String {
    names::claim(DATA_VOLUME, &pod_name(pool, id))
}

impl World {
    /// The pools of the spec, and removed ones that still have a StatefulSet.
    fn pools(&self) -> BTreeMap<i32, Pool> {
        let mut pools = self.stateful_sets.clone();
        for pool in pools.values_mut() {
            pool.replicas = 0;
        }
        pools.extend(&self.spec);
        pools
    }

    /// The pool of each node. If several could have an id, the first in the operator's order counts.
    fn places(&self) -> BTreeMap<i32, i32> {
        let ids = |(first, pool): (&i32, &Pool)| {
            let first = *first;
            (first..first + pool.replicas).map(move |id| (id, first))
        };
        let has_leader = self.brokers.leader.is_some();
        let members = self.brokers.members.iter().filter(|_| has_leader);
        let places = (self.pods.iter().map(|(id, it)| (*id, it.pool)))
            .chain(self.stateful_sets.iter().flat_map(ids))
            .chain(members.map(|(id, it)| (*id, it.pool)))
            .chain(self.claims.iter().map(|(id, it)| (*id, it.pool)))
            .chain(self.spec.iter().flat_map(ids));
        let mut found = BTreeMap::new();
        for (id, pool) in places {
            found.entry(id).or_insert(pool);
        }
        let pools = self.pools();
        found.retain(|_, pool| pools.contains_key(pool));
        found
    }

    fn state(&self) -> ClusterState {
        let template = settled(1).pools.remove(0);
        let pools = self.pools().into_iter().map(|(first, pool)| {
            let set = self.stateful_sets.get(&first);
            PoolState {
                name: pool_name(first),
                first_node_id: first,
                desired_replicas: pool.replicas,
                current_replicas: set.map(|it| it.replicas),
                surplus_from: set.and_then(|it| it.surplus_from),
                template_hash: pool.template.number.to_string(),
                ..template.clone()
            }
        });
        let places = self.places();
        let nodes = places.iter().map(|(&id, &pool)| {
            let mut node = fixture::node(&pool_name(pool), id - pool, id);
            let both = self.pods.get(&id).zip(node.pod);
            node.pod = both.map(|(pod, template)| self.pod_state(id, pod, template));
            let claim = self.claims.get(&id);
            let claim = claim.map(|it| self.claim_state(id, it, node.pod.as_ref()));
            (id, NodeState { claim, ..node })
        });
        let other_claims = self.claims.iter().filter(|it| !places.contains_key(it.0));
        ClusterState {
            pools: pools.collect(),
            nodes: nodes.collect(),
            other_claims: other_claims
                .map(|(id, claim)| (*id, claim_name(claim.pool, *id)))
                .collect(),
            metadata: self.brokers.leader.map(|leader| self.metadata(leader)),
            refused_steps: self.refused_steps.clone(),
            desired_voters: self.voters,
            deletion_policy: self.setup.deletion_policy,
            replaces_lost_volumes: self.setup.replaces_lost_volumes,
            previous_operation: self.reported.map(str::to_owned),
            ..settled(0)
        }
    }

    fn machine(&self, number: usize) -> Machine {
        let machine = &self.machines[number];
        let state = match machine.off {
            None => MachineState::Ready,
            Some(_) if machine.deleted => MachineState::Gone,
            Some(_) => MachineState::Unreachable {
                since: "noon".to_owned(),
            },
        };
        let name = machine_name(number);
        Machine { name, state }
    }

    /// The status of a pod on a machine that is off still says that it runs.
    fn pod_state(&self, id: i32, pod: &Pod, template: PodState) -> PodState {
        let behaviour = pod.template.behaviour;
        let has_joined = self.has_metadata(id) && self.is_on(pod);
        let ready = pod.started && has_joined && behaviour == Behaviour::Works;
        let fails = behaviour == Behaviour::CannotStart && pod.machine.is_some();
        let machine = pod.machine.filter(|_| !ready || pod.terminating);
        PodState {
            uid: pod.uid.to_string(),
            template_hash: Some(pod.template.number.to_string()),
            running: pod.started,
            ready,
            terminating: pod.terminating,
            unschedulable: pod.machine.is_none(),
            machine: machine.map(|it| self.machine(it)),
            zone: pod.machine.map(|it| self.machines[it].zone.to_string()),
            replace_volume: pod.marked,
            start_error: fails.then(|| "CrashLoopBackOff".to_owned()),
            report: None,
            ..template
        }
    }

    fn claim_state(&self, id: i32, claim: &Claim, pod: Option<&PodState>) -> ClaimState {
        let is_in_question =
            |pod: &PodState| !pod.machine.as_ref().is_some_and(Machine::is_ready) && !pod.ready;
        let is_looked_up = self.setup.has_local_volumes && pod.is_some_and(is_in_question);
        let machine = claim.machine.filter(|_| is_looked_up);
        ClaimState {
            uid: claim.uid.to_string(),
            phase: claim
                .machine
                .map_or(ClaimPhase::Pending, |_| ClaimPhase::Bound),
            terminating: claim.terminating,
            replace_volume: claim.marked,
            held: claim.held,
            machine: machine.map(|it| self.machine(it)),
            ..fixture::claim(DATA_VOLUME, &pod_name(claim.pool, id))
        }
    }

    fn metadata(&self, leader: i32) -> ClusterMetadata {
        let brokers = &self.brokers;
        let count = |condition: &dyn Fn(&Partition, BTreeSet<i32>) -> bool| {
            let partitions = brokers.partitions.iter();
            let found = partitions.filter(|it| condition(it, brokers.in_sync(it)));
            u32::try_from(found.count()).expect("a few")
        };
        let member = |(id, it): (&i32, &Member)| {
            let member = ClusterMember {
                registered: true,
                fenced: it.fenced,
                draining: it.draining,
                replicas: count(&|it, _| it.replicas.contains(id)),
                out_of_sync: count(&|it, in_sync| {
                    it.replicas.contains(id) && !in_sync.contains(id)
                }),
                wants_vote: it.wants_vote,
                votes: it.votes,
                lacks_metadata: it.behind > 0,
                ..ClusterMember::default()
            };
            (*id, member)
        };
        let only_copies = |id: &i32| {
            let total = count(&|_, in_sync| in_sync.iter().eq([id])) as usize;
            let names = vec!["orders:0".to_owned()];
            (total > 0).then_some((*id, OnlyCopies::Partitions { names, total }))
        };
        let partitions = brokers.partitions.iter().enumerate();
        let leaderless = partitions.filter(|(_, it)| brokers.in_sync(it).is_empty());
        let leaderless = leaderless.map(|(index, it)| LeaderlessPartition {
            name: format!("orders:{index}"),
            replicas: it.replicas.iter().copied().collect(),
        });
        ClusterMetadata {
            leader,
            members: brokers.members.iter().map(member).collect(),
            stop_grant: brokers.grant.map(|(node, ..)| StopGrant {
                node,
                obstacle: self.stop_obstacle(node),
            }),
            under_replicated: count(&|it, in_sync| in_sync != it.replicas),
            offline: count(&|_, in_sync| in_sync.is_empty()),
            leaderless: leaderless.collect(),
            only_copies: brokers.members.keys().filter_map(only_copies).collect(),
            ..settled(0).metadata.expect("it has a leader")
        }
    }

    pub(super) fn reconcile(&mut self) -> Decision {
        // The operator asks again after a while, which only matters once the answer is another.
        let mut refused = std::mem::take(&mut self.refused_steps);
        refused.retain(|(step, _)| matches!(step, Step::Drain(id) if !self.can_drain(*id)));
        self.refused_steps = refused;
        let decision = decide(&self.state());
        for (first, pool) in self.pools() {
            let name = pool_name(first);
            let set = Pool {
                replicas: decision.replicas[&name],
                surplus_from: decision.surplus_from.get(&name).copied(),
                ..pool
            };
            self.stateful_sets.insert(first, set);
        }
        if let Some(step) = &decision.step {
            self.take(step);
        }
        self.reported = decision.operation.as_ref().map(|it| it.kind);
        decision
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::DeleteStatefulSet { pool } => {
                self.stateful_sets.retain(|it, _| pool_name(*it) != *pool);
            }
            Step::ReplaceDead(pods) => {
                for pod in pods {
                    self.evict(pod);
                }
            }
            Step::Evict(pod) | Step::DeletePod(pod) => self.evict(pod),
            Step::MarkClaim(claim) => self.claim(claim).1.marked = true,
            Step::HoldClaim { claim, held } => self.claim(claim).1.held = *held,
            Step::DeleteClaim(claim) => self.delete_claim(claim),
            Step::PrepareStop(id) => {
                if self.stop_obstacle(*id).is_none() {
                    self.brokers.grant = Some((*id, self.pods[id].uid, 0));
                }
            }
            Step::CancelStop(_) => self.brokers.grant = None,
            Step::TransferRaftLeadership => self.transfer_leadership(),
            Step::Drain(id) if self.can_drain(*id) => self.brokers.member(*id).draining = true,
            Step::Drain(id) => {
                let message = format!(
                    "drain node {id}: too few nodes would be left. To keep it, restore the former replicas of the pool."
                );
                let reason = "DrainRefused";
                self.refused_steps
                    .push((step.clone(), Problem { reason, message }));
            }
            Step::CancelDrain(id) => self.brokers.member(*id).draining = false,
            Step::Promote(id) => self.set_vote(*id, true),
            Step::Demote(id) => self.set_vote(*id, false),
            Step::Remove(id) => {
                assert!(!self.is_needed(*id), "node {id} is removed too early");
                self.brokers.members.remove(id);
            }
            _ => panic!("{step:?} is not needed"),
        }
    }

    fn claim(&mut self, claim: &ClaimRef) -> (i32, &mut Claim) {
        let mut claims = self.claims.iter_mut();
        let found = claims.find(|(_, it)| it.uid.to_string() == claim.uid);
        let (id, claim) = found.expect("the claim exists");
        (*id, claim)
    }

    /// Even a volume that is destroyed counts as a copy, because the operator can't know that.
    fn delete_claim(&mut self, claim: &ClaimRef) {
        let (id, claim) = self.claim(claim);
        claim.terminating = true;
        let uid = claim.uid;
        let is_used = self
            .brokers
            .members
            .get(&id)
            .is_some_and(|it| it.volume == uid);
        if is_used && !self.given_up.contains(&uid) {
            let mut partitions = self.brokers.partitions.iter();
            assert!(
                !partitions.any(|it| it.complete.iter().eq([&id])),
                "the last copy of a partition is deleted with the volume of node {id}"
            );
            assert!(
                self.brokers.leader.is_some(),
                "the volume of node {id} is deleted without a quorum"
            );
        }
    }

    fn set_vote(&mut self, id: i32, wants_vote: bool) {
        let member = self.brokers.member(id);
        member.wants_vote = wants_vote;
        let member = member.clone();
        let members = self.brokers.members.iter();
        let voters = members.filter(|(other, it)| it.wants_vote && (it.votes || **other == id));
        let voters: Vec<i32> = voters.map(|(id, _)| *id).collect();
        if wants_vote {
            let stays = self.desired_nodes().contains(&id) && !member.draining;
            let is_fit = self.runs(id) && member.behind == 0;
            assert!(stays && is_fit, "node {id} is promoted: {member:?}");
        } else if member.votes {
            assert!(voters.len() >= self.voters, "only {voters:?} are left");
        } else {
            return;
        }
        assert!(self.is_majority(&voters), "{voters:?} have no quorum");
    }

    fn evict(&mut self, pod: &PodRef) {
        let id = pod.node;
        if self.runs(id) && self.brokers.leader.is_some() {
            assert_eq!(self.stop_obstacle(id), None, "node {id} is stopped");
        }
        self.pods.get_mut(&id).expect("the pod exists").terminating = true;
    }
}
