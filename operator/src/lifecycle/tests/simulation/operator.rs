//! The operator: what it sees, and how its decisions are executed and checked.

use std::collections::BTreeSet;

use super::{
    Crash, Objects, POOL_DISTANCE, Pod, Round, Simulation, StatefulSet, first_node_id, pool_name,
    pool_of, volume_name,
};
use crate::crd::Balancing;
use crate::lifecycle::tests::fixture::{self, settled};
use crate::lifecycle::{
    BalancingState, ClaimState, ClusterMember, ClusterMetadata, ClusterState, Decision,
    MAX_ELECTIONS, NodeState, PodRef, PodState, PoolState, RunningRebalance, Step, StopGrant,
    VolumeState, decide,
};

impl Simulation {
    pub(super) fn reconcile(&mut self, Round { late, crash }: Round) -> Decision {
        let [sets, pods, claims] = late;
        if !sets {
            self.cached.stateful_sets = self.live.stateful_sets.clone();
        }
        // While a StatefulSet is missing, the operator asks the API server for the StatefulSets and the pods.
        let mut pools = self.pools().into_iter();
        let is_missing = pools.any(|pool| !self.cached.stateful_sets.contains_key(&pool));
        if is_missing {
            self.cached.stateful_sets = self.live.stateful_sets.clone();
        }
        if !pods || is_missing {
            self.cached.pods = self.live.pods.clone();
        }
        if !claims {
            self.cached.claims = self.live.claims.clone();
        }
        let state = self.state();
        let decision = decide(&state);
        if crash.is_some() || decision.operation.is_none() {
            self.elections_left = MAX_ELECTIONS;
        }
        if matches!(crash, Some(Crash::BeforeWrites)) {
            return decision;
        }
        assert!(
            !self.suspended || decision.step.is_none(),
            "{decision:?} for a suspended cluster"
        );
        let is_applied = self.apply(&state, &decision);
        if let (None | Some(Crash::BeforeStatus), true, Some(step)) =
            (crash, is_applied, &decision.step)
        {
            self.take(step);
        }
        if crash.is_none() && is_applied {
            self.reported = decision.operation.as_ref().map(|it| it.kind);
        }
        decision
    }

    /// The pools that the operator sees: those of the spec, of StatefulSets, and of pods.
    fn pools(&self) -> BTreeSet<i32> {
        let of_pods = self.cached.pods.keys().map(|id| pool_of(*id));
        let others = self.spec.keys().chain(self.cached.stateful_sets.keys());
        others.copied().chain(of_pods).collect()
    }

    /// What the operator sees.
    fn state(&self) -> ClusterState {
        let Objects {
            stateful_sets,
            pods,
            claims,
        } = &self.cached;
        let pools = self.pools();
        let desired = |pool: &i32| self.spec.get(pool).copied().unwrap_or(0);
        let mut ids: BTreeSet<i32> = pods.keys().copied().collect();
        ids.extend(claims.keys().map(|(id, _)| *id));
        ids.extend(self.members.keys().filter(|_| self.leader.is_some()));
        for pool in &pools {
            let current = stateful_sets.get(pool).map_or(0, StatefulSet::size);
            ids.extend(*pool..*pool + current.max(desired(pool)));
        }
        ids.retain(|id| pools.contains(&pool_of(*id)));
        let nodes = ids.into_iter().map(|id| (id, self.node_state(id)));
        let metadata = self.leader.map(|leader| ClusterMetadata {
            leader,
            cluster_version: 1,
            members: self.members.iter().map(|(id, it)| (*id, *it)).collect(),
            degraded: [].into(),
            stop_grant: self.grant.map(|(node, _, _)| StopGrant {
                node,
                obstacle: None,
            }),
            stop_check: None,
            under_replicated: 0,
            offline: 0,
            leaderless: Vec::new(),
            damaged: 0,
            recovering: 0,
            only_copies: [].into(),
            rebalance: self.is_rebalancing.then(|| RunningRebalance {
                by_operator: true,
                ..RunningRebalance::default()
            }),
        });
        let replicas: i32 = self.spec.values().sum();
        let template = settled(1).pools.remove(0);
        let pools = pools.iter().map(|pool| {
            let set = stateful_sets.get(pool);
            let templates = set.map_or(self.volumes, |set| set.volumes);
            let volume = |number: u32| VolumeState {
                size: format!("{}Gi", self.volume_size),
                template_size: set
                    .filter(|_| number < templates)
                    .map(|set| format!("{}Gi", set.volume_size)),
                ..fixture::volume(&volume_name(number))
            };
            PoolState {
                name: pool_name(*pool),
                first_node_id: *pool,
                desired_replicas: desired(pool),
                current_replicas: set.map(StatefulSet::size),
                stopped: set.is_some_and(|set| set.former_size.is_some()),
                surplus_from: set.and_then(|set| set.surplus_from),
                template_hash: format!("{}/{templates}", self.template),
                volumes: (0..self.volumes).map(volume).collect(),
                template_volumes: (0..templates).map(volume_name).collect(),
                ..template.clone()
            }
        });
        ClusterState {
            pools: pools.collect(),
            nodes: nodes.collect(),
            metadata,
            suspended: self.suspended,
            balancing: BalancingState {
                options: self.is_continuous.then(Balancing::default),
                is_check_due: true,
                spread_over: Vec::new(),
            },
            elections_left: self.elections_left,
            previous_operation: self.reported.map(str::to_owned),
            desired_voters: if replicas < 3 { 1 } else { 3 },
            ..settled(0)
        }
    }

    fn node_state(&self, id: i32) -> NodeState {
        let Objects { pods, claims, .. } = &self.cached;
        let mut node = fixture::node(&pool_name(pool_of(id)), id - pool_of(id), id);
        node.pod = node
            .pod
            .and_then(|it| Some(self.pod_state(id, pods.get(&id)?, it)));
        let claim_state = |volume: u32| {
            let claim = claims.get(&(id, volume))?;
            let size = format!("{}Gi", claim.size);
            Some(ClaimState {
                uid: claim.uid.to_string(),
                capacity: Some(size.clone()),
                size,
                terminating: claim.terminating,
                replace_volume: claim.marked,
                ..fixture::claim(&volume_name(volume), &id.to_string())
            })
        };
        node.claim = claim_state(0);
        node.additional_claims = (1..self.volumes)
            .filter_map(|it| Some((volume_name(it), claim_state(it)?)))
            .collect();
        node
    }

    fn pod_state(&self, id: i32, pod: &Pod, template: PodState) -> PodState {
        let starts = !self.broken_templates.contains(&pod.template);
        let has_joined = self.members.contains_key(&id);
        PodState {
            uid: pod.uid.to_string(),
            // The version changes when the broker starts, and when its machine dies.
            resource_version: format!("{}{}", pod.dead, pod.terminating),
            template_hash: Some(format!("{}/{}", pod.template, pod.volumes)),
            volumes: (0..pod.volumes).map(volume_name).collect(),
            running: starts,
            ready: starts && !pod.dead && has_joined,
            terminating: pod.terminating,
            replace_volume: pod.marked,
            report: None,
            ..template
        }
    }

    /// Writes the StatefulSets that differ. Returns false if one has changed since the operator has seen it.
    /// Then nothing else is done in this reconciliation.
    fn apply(&mut self, state: &ClusterState, decision: &Decision) -> bool {
        for pool in &state.pools {
            let (first, replicas) = (pool.first_node_id, decision.replicas[&pool.name]);
            let cached = self.cached.stateful_sets.get(&first);
            let desired = StatefulSet {
                replicas,
                former_size: decision.former_sizes.get(&pool.name).copied(),
                surplus_from: decision.surplus_from.get(&pool.name).copied(),
                template: self.template,
                volume_size: cached.map_or(self.volume_size, |set| set.volume_size),
                volumes: cached.map_or(self.volumes, |set| set.volumes),
            };
            if cached == Some(&desired) {
                continue;
            }
            let live = self.live.stateful_sets.get(&first);
            if live != cached {
                return false;
            }
            let pods = self.live.pods.range(first..first + POOL_DISTANCE);
            let present = live.map_or(0, StatefulSet::size);
            let present = present.max(pods.map(|(id, _)| id - first + 1).max().unwrap_or(0));
            assert!(
                desired.size() <= present.max(pool.desired_replicas),
                "{} grows to {replicas}, though the spec has {}",
                pool.name,
                pool.desired_replicas
            );
            // The claim template can't be changed.
            let volume_size = live.map_or(desired.volume_size, |set| set.volume_size);
            let desired = StatefulSet {
                volume_size,
                ..desired
            };
            self.live.stateful_sets.insert(first, desired);
        }
        true
    }

    /// Takes a step, unless the object has changed since the operator has seen it.
    fn take(&mut self, step: &Step) {
        assert!(
            !(self.is_continuous
                && self.is_rebalancing
                && matches!(step, Step::PrepareStop(_) | Step::Drain(_))),
            "{step:?} during a rebalance"
        );
        match step {
            Step::GrowClaims { claims, .. } => {
                for claim in claims {
                    if let Some(id) = self.claim(&claim.uid) {
                        let size = self.volume_size;
                        self.live.claims.get_mut(&id).expect("found").size = size;
                    }
                }
            }
            Step::RecreateStatefulSet { pool } | Step::DeleteStatefulSet { pool } => {
                let first = first_node_id(pool);
                let cached = self.cached.stateful_sets.get(&first);
                if self.live.stateful_sets.get(&first) == cached {
                    self.live.stateful_sets.remove(&first);
                }
            }
            Step::CreatePod { pool, ordinal } => {
                let first = first_node_id(pool);
                let set = self.live.stateful_sets.get(&first).cloned();
                if let Some(set) = set.filter(|set| *ordinal < set.replicas) {
                    self.create_pod(first + ordinal, &set);
                }
            }
            Step::ReplaceDead(pods) => {
                for pod in pods {
                    self.evict(pod);
                }
            }
            Step::Evict(pod) | Step::DeletePod(pod) => self.evict(pod),
            Step::MarkClaim(claim) => {
                if let Some(id) = self.claim(&claim.uid) {
                    self.live.claims.get_mut(&id).expect("found").marked = true;
                }
            }
            Step::DeleteClaim(claim) => {
                if let Some(id) = self.claim(&claim.uid) {
                    let first = self.live.claims.get(&(id.0, 0));
                    let are_all_lost = first.is_some_and(|it| it.marked);
                    let claim = self.live.claims.get_mut(&id).expect("found");
                    assert!(
                        claim.marked || are_all_lost,
                        "claim {id:?} was deleted, but its volume was not marked as lost"
                    );
                    claim.terminating = true;
                }
            }
            Step::PrepareStop(id) => {
                self.assert_replaced_nodes_lead();
                let is_free = self.grant.is_none_or(|(node, _, _)| node == *id);
                if let Some(pod) = self.live.pods.get(id).filter(|_| is_free) {
                    self.grant = Some((*id, pod.uid, 0));
                    self.change(*id, |it| it.leaders = 0);
                }
            }
            Step::ElectLeaders => {
                self.elections_left -= 1;
                for member in self.members.values_mut().filter(|it| !it.fenced) {
                    member.leaders = member.preferred_leaders;
                }
            }
            Step::StartRebalance(_) => self.start_rebalance(),
            Step::CancelRebalance => self.is_rebalancing = false,
            Step::CancelStop(id) => self.grant = self.grant.filter(|(node, _, _)| node != id),
            Step::TransferRaftLeadership => {
                let mut voters = self.members.iter().filter(|(_, it)| it.votes);
                let other = voters.find(|(id, _)| Some(**id) != self.leader && self.runs(**id));
                self.leader = other.map(|(id, _)| *id).or(self.leader);
            }
            Step::Drain(id) => self.change(*id, |it| it.draining = true),
            Step::CancelDrain(id) => self.change(*id, |it| it.draining = false),
            Step::Promote(id) => self.change(*id, |it| it.wants_vote = true),
            Step::Demote(id) => self.change(*id, |it| it.wants_vote = false),
            Step::Remove(id) => {
                let state = self.members[id];
                assert!(state.fenced && state.replicas == 0 && !state.votes);
                self.members.remove(id);
            }
            Step::HoldClaim { .. }
            | Step::Fill(_)
            | Step::RepairSpread(_)
            | Step::SetConfigs { .. }
            | Step::SetClusterVersion(_) => {
                panic!("{step:?} is not needed")
            }
        }
    }

    /// Checks the nodes of the spec that the operator knows to have the newest pod.
    fn assert_replaced_nodes_lead(&self) {
        let state = self.state();
        for id in self.lacking_leaders() {
            let stays = state.is_desired(id) && !self.members[&id].draining;
            assert!(
                !stays || state.is_outdated(&state.nodes[&id]) || self.elections_left == 0,
                "another node stops before node {id} has its leaders back"
            );
        }
    }

    fn start_rebalance(&mut self) {
        let is_calm = |it: &ClusterMember| !it.fenced && !it.draining;
        let is_current = |it: &Pod| it.template == self.template;
        assert!(
            self.is_continuous
                && self.grant.is_none()
                && self.members.values().all(is_calm)
                && self.live.pods.values().all(is_current),
            "a rebalance is asked for while the cluster is unhealthy or changing: {self:?}"
        );
        if !self.is_rebalancing && self.moves_needed > 0 {
            self.rebalances += 1;
            self.is_rebalancing = true;
        }
    }

    fn claim(&self, uid: &str) -> Option<(i32, u32)> {
        let mut claims = self.live.claims.iter();
        let found = claims.find(|(_, claim)| claim.uid.to_string() == uid);
        found.map(|(id, _)| *id)
    }

    fn change(&mut self, id: i32, change: impl FnOnce(&mut ClusterMember)) {
        change(self.members.get_mut(&id).expect("a member"));
    }

    fn evict(&mut self, pod: &PodRef) {
        let id = pod.node;
        let Some(live) = self.live.pods.get(&id) else {
            return;
        };
        let version = format!("{}{}", live.dead, live.terminating);
        if live.uid.to_string() != pod.uid
            || pod
                .resource_version
                .as_ref()
                .is_some_and(|it| *it != version)
        {
            return;
        }
        let holds = self.members.get(&id).is_some_and(|it| it.replicas > 0);
        if self.runs(id) && holds && self.leader.is_some() {
            assert!(
                self.stopped.is_empty(),
                "node {id} is stopped while {:?} are not back",
                self.stopped
            );
            self.stopped.insert(id);
            self.elections_left = MAX_ELECTIONS;
        }
        self.delete_pod(id);
    }
}
