//! The StatefulSet controller and the brokers.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{Claim, GRANT_TIMEOUT, POOL_DISTANCE, Pod, Simulation, StatefulSet};
use crate::lifecycle::ClusterMember;
use crate::lifecycle::tests::fixture;

impl Simulation {
    /// The StatefulSet controller and the protection of claims that are in use.
    pub(super) fn run_stateful_sets(&mut self) {
        for (first, set) in self.live.stateful_sets.clone() {
            let end = first + set.replicas;
            if !self.create_pods(first..end, &set) {
                continue;
            }
            let surplus: Vec<i32> = self
                .live
                .pods
                .range(end..first + POOL_DISTANCE)
                .map(|(id, _)| *id)
                .collect();
            for id in surplus {
                let member = self.members.get(&id);
                let holds = member.is_some_and(|it| it.replicas > 0 || it.votes);
                let comes_back = id < first + set.size();
                assert!(
                    !holds || comes_back,
                    "node {id} holds something, and loses its pod"
                );
                self.delete_pod(id);
            }
        }
        let pods = &self.live.pods;
        let is_used =
            |(id, volume): &(i32, u32)| pods.get(id).is_some_and(|it| *volume < it.volumes);
        self.live
            .claims
            .retain(|key, claim| !claim.terminating || is_used(key));
    }

    /// Creates the missing pods. Returns false if the controller gives up, which it does at the first pod that
    /// lacks a volume.
    fn create_pods(&mut self, ids: Range<i32>, set: &StatefulSet) -> bool {
        for id in ids {
            self.create_pod(id, set);
            if self
                .live
                .pods
                .get(&id)
                .is_some_and(|it| it.volumes < set.volumes)
            {
                return false;
            }
        }
        true
    }

    /// Creates the missing claims of a node, and its pod if that is missing.
    pub(super) fn create_pod(&mut self, id: i32, set: &StatefulSet) {
        let mut has_claims = true;
        for volume in 0..set.volumes {
            let claim = Claim {
                uid: self.new_uid(),
                size: set.volume_size,
                terminating: false,
                marked: false,
            };
            has_claims &= !self
                .live
                .claims
                .entry((id, volume))
                .or_insert(claim)
                .terminating;
        }
        if has_claims && !self.live.pods.contains_key(&id) {
            assert!(
                !self.live.claims.contains_key(&(id, set.volumes)),
                "node {id} starts without one of its volumes"
            );
            let pod = Pod {
                uid: self.new_uid(),
                template: set.template,
                volumes: set.volumes,
                terminating: false,
                dead: false,
                marked: false,
            };
            self.live.pods.insert(id, pod);
        }
    }

    pub(super) fn delete_pod(&mut self, id: i32) {
        match self.live.pods.get_mut(&id) {
            Some(pod) if pod.dead => pod.terminating = true,
            _ => {
                self.live.pods.remove(&id);
            }
        }
    }

    pub(super) fn runs(&self, id: i32) -> bool {
        let pod = self.live.pods.get(&id).filter(|_| self.crashed != Some(id));
        pod.is_some_and(|pod| !pod.dead && !self.broken_templates.contains(&pod.template))
    }

    pub(super) fn run_brokers(&mut self) {
        let pods = self.live.pods.keys().copied();
        let running: BTreeSet<i32> = pods.filter(|id| self.runs(*id)).collect();
        if self.leader.is_some() {
            for id in &running {
                let joining = ClusterMember {
                    replicas: 0,
                    ..fixture::member(false)
                };
                self.members.entry(*id).or_insert(joining);
            }
        }
        let voters = self.members.iter().filter(|(_, member)| member.votes);
        let (alive, dead): (Vec<i32>, Vec<i32>) = voters
            .map(|(id, _)| *id)
            .partition(|id| running.contains(id));
        let former = self.leader.filter(|id| alive.contains(id));
        self.leader = former
            .or(alive.first().copied())
            .filter(|_| alive.len() > dead.len());
        if self.leader.is_none() {
            return;
        }
        // The replicas of a drained node move to these.
        let has_targets = self
            .members
            .iter()
            .any(|(id, member)| running.contains(id) && !member.draining);
        for (id, state) in &mut self.members {
            state.fenced = !running.contains(id);
            if state.fenced {
                state.leaders = 0;
            }
            if !state.wants_vote || running.contains(id) {
                state.votes = state.wants_vote;
            }
            if state.draining && has_targets {
                state.replicas = 0;
            } else if !state.draining && running.contains(id) {
                state.replicas = 3;
            }
        }
        self.grant = self.grant.and_then(|(id, pod, age)| {
            let has_returned = self.runs(id) && self.live.pods[&id].uid != pod;
            (!has_returned && age < GRANT_TIMEOUT).then_some((id, pod, age + 1))
        });
        self.run_rebalance();
        let members = &self.members;
        let is_back = |id: &i32| {
            let member = members.get(id);
            member.is_none_or(|member| !member.fenced || member.replicas == 0)
        };
        self.stopped.retain(|id| !is_back(id));
    }

    /// Whichever node is the controller makes the next move, unless a node is down or about to stop.
    fn run_rebalance(&mut self) {
        let is_held = self.grant.is_some() || self.members.values().any(|it| it.fenced);
        if self.is_rebalancing && !is_held {
            self.moves_needed -= 1;
            self.is_rebalancing = self.moves_needed > 0;
        }
    }
}
