//! The Raft group, the controller and the replicas of a few partitions.

use std::collections::{BTreeMap, BTreeSet};

use super::world::{Behaviour, World};

const PARTITIONS: i32 = 4;
/// Brokers end an unused stop grant after this many rounds.
const GRANT_TIMEOUT: u32 = 20;
/// For how many rounds a node lacks the metadata and its records after it has started.
const CATCH_UP: u32 = 2;

#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Member {
    pub(super) pool: i32,
    /// The UID of the claim with which it has joined.
    pub(super) volume: u32,
    pub(super) fenced: bool,
    pub(super) draining: bool,
    pub(super) wants_vote: bool,
    pub(super) votes: bool,
    /// In how many rounds it has caught up.
    pub(super) behind: u32,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Partition {
    pub(super) replicas: BTreeSet<i32>,
    /// The replicas that have all records. If all of them are fenced, there is no leader.
    pub(super) complete: BTreeSet<i32>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Brokers {
    pub(super) members: BTreeMap<i32, Member>,
    pub(super) leader: Option<i32>,
    pub(super) partitions: Vec<Partition>,
    /// The node with the stop grant, the UID of its pod, and the age of the grant.
    pub(super) grant: Option<(i32, u32, u32)>,
}

impl Brokers {
    pub(super) fn member(&mut self, id: i32) -> &mut Member {
        self.members.get_mut(&id).expect("a member")
    }

    pub(super) fn voters(&self) -> Vec<i32> {
        let voters = self.members.iter().filter(|(_, it)| it.votes);
        voters.map(|(id, _)| *id).collect()
    }

    pub(super) fn in_sync(&self, partition: &Partition) -> BTreeSet<i32> {
        let complete = partition.complete.iter().copied();
        complete.filter(|id| !self.members[id].fenced).collect()
    }
}

impl World {
    pub(super) fn form_cluster(&mut self) {
        for id in 0..self.setup.nodes {
            self.admit(id, id < 3);
            self.brokers.member(id).votes = id < 3;
        }
        let partition = |first: i32| {
            let ids = (first..).map(|it| it % self.setup.nodes);
            let replicas: BTreeSet<i32> = ids.take(self.setup.replication_factor).collect();
            let complete = replicas.clone();
            Partition { replicas, complete }
        };
        self.brokers.partitions = (0..PARTITIONS).map(partition).collect();
    }

    /// A node with an empty volume is a learner at first, whatever it was before.
    fn admit(&mut self, id: i32, wants_vote: bool) {
        let member = Member {
            pool: self.claims[&id].pool,
            volume: self.claims[&id].uid,
            fenced: false,
            draining: self.brokers.members.get(&id).is_some_and(|it| it.draining),
            wants_vote,
            votes: false,
            behind: CATCH_UP,
        };
        self.brokers.members.insert(id, member);
        for partition in &mut self.brokers.partitions {
            partition.complete.remove(&id);
        }
    }

    /// Whether a node's broker runs, and reaches the others.
    fn is_connected(&self, id: i32) -> bool {
        self.pods.get(&id).is_some_and(|pod| {
            let is_isolated = pod.template.behaviour == Behaviour::Isolated;
            pod.started && self.is_on(pod) && !pod.terminating && !is_isolated
        })
    }

    /// Whether a member still has the volume with which it has joined.
    pub(super) fn has_metadata(&self, id: i32) -> bool {
        let both = self.claims.get(&id).zip(self.brokers.members.get(&id));
        both.is_some_and(|(claim, member)| claim.uid == member.volume && !self.is_destroyed(claim))
    }

    /// Whether the cluster could continue from this node alone.
    pub(super) fn can_survive(&self, id: i32) -> bool {
        let pool = self.brokers.members[&id].pool;
        let size = self.stateful_sets.get(&pool).map_or(0, |it| it.replicas);
        self.has_metadata(id) && id < pool + size
    }

    pub(super) fn runs(&self, id: i32) -> bool {
        self.is_connected(id) && self.has_metadata(id)
    }

    /// Whether a node has a vote or a replica.
    pub(super) fn is_needed(&self, id: i32) -> bool {
        let mut partitions = self.brokers.partitions.iter();
        self.brokers.voters().contains(&id) || partitions.any(|it| it.replicas.contains(&id))
    }

    pub(super) fn is_majority(&self, voters: &[i32]) -> bool {
        voters.iter().filter(|id| self.runs(**id)).count() * 2 > voters.len()
    }

    pub(super) fn can_drain(&self, id: i32) -> bool {
        let members = self.brokers.members.iter();
        let others = members.filter(|(other, it)| **other != id && !it.draining);
        self.brokers.leader.is_some() && others.count() >= self.setup.replication_factor
    }

    /// What a stop would make unavailable, unless any stop would.
    pub(super) fn stop_obstacle(&self, id: i32) -> Option<String> {
        let voters = self.brokers.voters();
        let others = voters.iter().filter(|it| **it != id && self.runs(**it));
        if voters.len() > 2 && others.count() * 2 <= voters.len() {
            return Some("the metadata would lose its quorum".to_owned());
        }
        let is_blocking = |partition: &Partition| {
            let in_sync = self.brokers.in_sync(partition);
            in_sync.contains(&id) && in_sync.len() < self.setup.replication_factor
        };
        let mut partitions = self.brokers.partitions.iter();
        let obstacle = "a partition would have too few in-sync replicas";
        partitions.any(is_blocking).then(|| obstacle.to_owned())
    }

    pub(super) fn run_brokers(&mut self) {
        let voters = self.brokers.voters();
        let can_lead = |id: &i32| voters.contains(id) && self.runs(*id);
        let mut leaders = self
            .brokers
            .leader
            .into_iter()
            .chain(voters.iter().copied());
        let leader = leaders.find(can_lead).filter(|_| self.is_majority(&voters));
        self.brokers.leader = leader;
        if leader.is_none() {
            return;
        }
        for id in self.pods.keys().copied().collect::<Vec<_>>() {
            if self.is_connected(id) && !self.has_metadata(id) {
                let former = self.brokers.members.get(&id);
                self.admit(id, former.is_some_and(|it| it.wants_vote));
            }
        }
        for id in self.brokers.members.keys().copied().collect::<Vec<_>>() {
            let runs = self.runs(id);
            let member = self.brokers.member(id);
            member.fenced = !runs;
            member.behind = if runs {
                member.behind.saturating_sub(1)
            } else {
                CATCH_UP
            };
        }
        self.change_a_role();
        self.replicate();
        self.brokers.grant = self.brokers.grant.and_then(|(id, pod, age)| {
            let has_returned = self.runs(id) && self.pods[&id].uid != pod;
            (!has_returned && age < GRANT_TIMEOUT).then_some((id, pod, age + 1))
        });
    }

    /// The Raft leader makes one change at a time, and only if the voters that run are a majority afterwards.
    fn change_a_role(&mut self) {
        let is_possible = |(id, member): &(&i32, &Member)| {
            let mut voters = self.brokers.voters();
            voters.retain(|it| it != *id);
            voters.extend(member.wants_vote.then_some(**id));
            let is_fit = !member.wants_vote || member.behind == 0;
            member.votes != member.wants_vote && is_fit && self.is_majority(&voters)
        };
        if let Some((&id, _)) = self.brokers.members.iter().find(is_possible) {
            let member = self.brokers.member(id);
            member.votes = member.wants_vote;
            if self.brokers.leader == Some(id) && !self.brokers.members[&id].votes {
                self.transfer_leadership();
            }
        }
    }

    pub(super) fn transfer_leadership(&mut self) {
        let mut voters = self.brokers.voters().into_iter();
        let other = voters.find(|id| Some(*id) != self.brokers.leader && self.runs(*id));
        self.brokers.leader = other.or(self.brokers.leader);
    }

    /// Replicas catch up, and one replica of each partition moves away from a drained node.
    fn replicate(&mut self) {
        let mut partitions = std::mem::take(&mut self.brokers.partitions);
        let members = &self.brokers.members;
        for partition in &mut partitions {
            if self.brokers.in_sync(partition).is_empty() {
                continue;
            }
            let is_target = |(id, it): &(&i32, &Member)| {
                it.behind == 0 && !it.draining && !partition.replicas.contains(id)
            };
            let to = members.iter().find(is_target).map(|(id, _)| *id);
            let drained = partition.replicas.iter().filter(|id| members[id].draining);
            let from = drained.max_by_key(|id| members[id].fenced).copied();
            partition.complete = self.brokers.in_sync(partition);
            if let (Some(from), Some(to)) = (from, to) {
                partition.replicas.remove(&from);
                partition.complete.remove(&from);
                partition.replicas.insert(to);
            }
            let current = partition
                .replicas
                .iter()
                .filter(|id| members[id].behind == 0);
            partition.complete.extend(current);
        }
        self.brokers.partitions = partitions;
    }
}
