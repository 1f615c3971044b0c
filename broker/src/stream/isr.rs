//! The in-sync replicas of a partition that this node leads, and the high watermark that follows
//! from them. The rules are those in `docs/internals/replication.md`.
//!
//! The input is what the followers acknowledged and what the controller committed. The minimum is
//! that of KIP-966.

use chronik_base::ids::{NodeId, Offset};
use smallvec::SmallVec;

/// What the leader knows of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Replica {
    node: NodeId,
    /// One past the last record that the replica has on disk; `None` before its first
    /// acknowledgement in this epoch.
    flushed_end: Option<Offset>,
    /// The replica's first offset; `None` before its first acknowledgement in this epoch.
    log_start: Option<Offset>,
    /// Whether the replica is in the ISR that Raft committed.
    is_member: bool,
    /// Whether the leader has proposed to add the replica to the ISR, and does not know the outcome
    /// yet.
    is_joining: bool,
}

/// The replicas of one leader epoch. Each epoch starts with a new `Isr`, because acknowledgements
/// never outlive their epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Isr {
    replicas: SmallVec<Replica, 3>,
    /// The smallest ISR that may commit records (`PartitionRegistration::minimum_isr`).
    minimum: usize,
    /// `PartitionRegistration::minimum_for_clients`.
    minimum_for_clients: usize,
    /// A follower outside the ISR for which the high watermark waits, so that it can reach it and join.
    awaited: Option<NodeId>,
}

impl Isr {
    /// The replicas as the controller registered them, without any acknowledgement yet.
    pub(super) fn new(replicas: &[NodeId], isr: &[NodeId], minimum: usize) -> Self {
        let mut new = Self {
            replicas: SmallVec::new(),
            minimum,
            minimum_for_clients: 0,
            awaited: None,
        };
        new.commit(replicas, isr);
        new
    }

    /// Applies a newer partition registration of the same leader epoch. It decides any open proposal.
    pub(super) fn commit(&mut self, replicas: &[NodeId], isr: &[NodeId]) {
        debug_assert!(
            isr.iter().all(|node| replicas.contains(node)),
            "the ISR is a subset of the replicas"
        );
        self.awaited = None;
        let known = std::mem::take(&mut self.replicas);
        self.replicas = replicas
            .iter()
            .map(|&node| {
                let known = known.iter().find(|replica| replica.node == node);
                Replica {
                    node,
                    flushed_end: known.and_then(|replica| replica.flushed_end),
                    log_start: known.and_then(|replica| replica.log_start),
                    is_member: isr.contains(&node),
                    is_joining: false,
                }
            })
            .collect();
    }

    /// Notes that the leader has proposed this ISR. Replicas that would join count at once.
    /// Replicas that would leave count until `commit` brings the outcome. Either may already be
    /// committed if the reply was lost.
    pub(super) fn propose(&mut self, isr: &[NodeId]) {
        for replica in &mut self.replicas {
            replica.is_joining = !replica.is_member && isr.contains(&replica.node);
        }
    }

    /// Lasts until the next `commit`. Returns whether another follower was awaited, so that the high watermark may move.
    pub(super) fn await_follower(&mut self, node: Option<NodeId>) -> bool {
        std::mem::replace(&mut self.awaited, node).is_some_and(|it| Some(it) != node)
    }

    pub(super) fn minimum(&self) -> usize {
        self.minimum
    }

    pub(super) fn set_minimum(&mut self, minimum: usize) {
        self.minimum = minimum;
    }

    pub(super) fn set_minimum_for_clients(&mut self, minimum: usize) {
        self.minimum_for_clients = minimum;
    }

    /// Notes how far a replica, or the leader itself, has flushed. The offset never goes back.
    /// Nodes that are not replicas are ignored.
    pub(super) fn flushed(&mut self, node: NodeId, end: Offset) {
        if let Some(replica) = self.replica_mut(node) {
            replica.flushed_end = replica.flushed_end.max(Some(end));
        }
    }

    /// Notes where a follower's log starts. The offset never goes back. Returns whether it moved.
    pub(super) fn set_log_start(&mut self, node: NodeId, log_start: Offset) -> bool {
        let Some(replica) = self.replica_mut(node) else {
            return false;
        };
        let has_moved = replica.log_start < Some(log_start);
        replica.log_start = replica.log_start.max(Some(log_start));
        has_moved
    }

    /// The low watermark of KIP-107: the lowest log start of all replicas that are alive. The
    /// leader's own is `log_start`. A replica without an acknowledgement in this epoch may still
    /// have all records.
    pub(super) fn low_watermark(
        &self,
        leader: NodeId,
        log_start: Offset,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Offset {
        let followers = self
            .replicas
            .iter()
            .filter(|replica| replica.node != leader && is_alive(replica.node));
        followers
            .map(|replica| replica.log_start.unwrap_or(Offset::FIRST))
            .fold(log_start, Offset::min)
    }

    /// Forgets a replica's acknowledgements, because it starts a new session.
    pub(super) fn reset(&mut self, node: NodeId) {
        if let Some(replica) = self.replica_mut(node) {
            replica.flushed_end = None;
            replica.log_start = None;
        }
    }

    /// How far a replica has flushed, by its acknowledgements in this epoch.
    pub(super) fn flushed_end(&self, node: NodeId) -> Option<Offset> {
        self.replica(node)?.flushed_end
    }

    /// Where a replica's log starts, by its acknowledgements in this epoch.
    pub(super) fn log_start(&self, node: NodeId) -> Option<Offset> {
        self.replica(node)?.log_start
    }

    /// All replicas, in the order of the partition's replica assignment.
    pub(super) fn replicas(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().map(|replica| replica.node)
    }

    /// Whether a node is in the ISR that Raft committed.
    pub(super) fn is_member(&self, node: NodeId) -> bool {
        self.replica(node).is_some_and(|replica| replica.is_member)
    }

    /// Whether the leader has proposed to add a node to the ISR, and does not know the outcome.
    pub(super) fn is_joining(&self, node: NodeId) -> bool {
        self.replica(node).is_some_and(|replica| replica.is_joining)
    }

    /// Whether the committed ISR is large enough to commit records.
    pub(super) fn has_minimum(&self) -> bool {
        self.member_count() >= self.minimum
    }

    /// Whether it is also large enough for a client's write with acks=all.
    pub(super) fn has_minimum_for_clients(&self) -> bool {
        self.member_count() >= self.minimum.max(self.minimum_for_clients)
    }

    fn member_count(&self) -> usize {
        self.replicas.iter().filter(|it| it.is_member).count()
    }

    /// Whether only one replica counts for the high watermark.
    pub(super) fn is_leader_alone(&self) -> bool {
        self.replicas.iter().filter(|it| self.counts(it)).count() == 1
    }

    fn counts(&self, replica: &Replica) -> bool {
        replica.is_member || replica.is_joining || self.awaited == Some(replica.node)
    }

    /// The offset up to which every member of the maximal ISR has flushed. The maximal ISR is the
    /// committed one, with the replicas that the leader has proposed to add (rule 6). An awaited follower counts too.
    ///
    /// `None` while the committed ISR is below the minimum, or a member has not acknowledged
    /// anything in this epoch. The result can go back, so the caller keeps the highest one.
    pub(super) fn high_watermark(&self) -> Option<Offset> {
        if !self.has_minimum() {
            return None;
        }
        let counts = |replica: &&Replica| self.counts(replica);
        #[cfg(any(test, feature = "testing"))]
        let counts = |replica: &&Replica| {
            counts(replica)
                && (replica.is_member
                    || !crate::planted_bugs::is_planted(
                        crate::planted_bugs::PlantedBug::CommittedIsrOnly,
                    ))
        };
        let mut lowest = None;
        for replica in self.replicas.iter().filter(counts) {
            let end = replica.flushed_end?;
            lowest = Some(lowest.map_or(end, |lowest: Offset| lowest.min(end)));
        }
        lowest
    }

    fn replica(&self, node: NodeId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node)
    }

    fn replica_mut(&mut self, node: NodeId) -> Option<&mut Replica> {
        self.replicas
            .iter_mut()
            .find(|replica| replica.node == node)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    fn nodes(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().map(|&id| NodeId::new(id)).collect()
    }

    fn at(offset: i64) -> Offset {
        Offset::new(offset)
    }

    #[test]
    fn a_cluster_of_one_commits_what_it_flushed() {
        let mut isr = Isr::new(&nodes(&[0]), &nodes(&[0]), 1);
        assert_eq!(
            isr.high_watermark(),
            None,
            "nothing is flushed in this epoch"
        );
        isr.flushed(NodeId::new(0), at(7));
        assert_eq!(isr.high_watermark(), Some(at(7)));
    }

    #[test]
    fn a_replica_that_is_proposed_to_join_counts_at_once() {
        let mut isr = Isr::new(&nodes(&[0, 1]), &nodes(&[0]), 1);
        isr.flushed(NodeId::new(0), at(9));
        isr.flushed(NodeId::new(1), at(4));
        assert_eq!(isr.high_watermark(), Some(at(9)));
        isr.propose(&nodes(&[0, 1]));
        assert_eq!(isr.high_watermark(), Some(at(4)));
    }

    #[test]
    fn a_proposed_removal_counts_until_raft_commits_it() {
        let mut isr = Isr::new(&nodes(&[0, 1]), &nodes(&[0, 1]), 1);
        isr.flushed(NodeId::new(0), at(9));
        isr.flushed(NodeId::new(1), at(4));
        isr.propose(&nodes(&[0]));
        assert_eq!(isr.high_watermark(), Some(at(4)));
        isr.commit(&nodes(&[0, 1]), &nodes(&[0]));
        assert_eq!(isr.high_watermark(), Some(at(9)));
    }

    #[test]
    fn nothing_is_committed_while_the_committed_isr_is_below_the_minimum() {
        let mut isr = Isr::new(&nodes(&[0, 1, 2]), &nodes(&[0]), 2);
        isr.flushed(NodeId::new(0), at(9));
        isr.flushed(NodeId::new(1), at(9));
        isr.propose(&nodes(&[0, 1]));
        assert_eq!(isr.high_watermark(), None, "a proposal is not a commitment");
        isr.set_minimum(1);
        assert_eq!(isr.high_watermark(), Some(at(9)));
    }

    #[test]
    fn acknowledgements_go_forward_only_and_only_replicas_have_a_say() {
        let mut isr = Isr::new(&nodes(&[0]), &nodes(&[0]), 1);
        isr.flushed(NodeId::new(0), at(9));
        isr.flushed(NodeId::new(0), at(3));
        isr.flushed(NodeId::new(5), at(1));
        assert_eq!(isr.high_watermark(), Some(at(9)));
    }

    #[test]
    fn the_low_watermark_is_the_lowest_log_start_of_replicas_that_are_alive() {
        let mut isr = Isr::new(&nodes(&[0, 1, 2]), &nodes(&[0, 1]), 1);
        let low = |isr: &Isr, dead: i32| {
            isr.low_watermark(NodeId::new(0), at(9), |node| node != NodeId::new(dead))
                .get()
        };
        assert!(isr.set_log_start(NodeId::new(1), at(7)));
        assert_eq!(low(&isr, 5), 0, "node 2 has not acknowledged anything yet");
        assert_eq!(low(&isr, 2), 7);
        assert!(isr.set_log_start(NodeId::new(2), at(12)));
        assert!(
            !isr.set_log_start(NodeId::new(1), at(3)),
            "it never goes back"
        );
        assert_eq!(low(&isr, 5), 7);
        assert_eq!(low(&isr, 1), 9, "the leader's own log start counts too");
        isr.commit(&nodes(&[0, 1]), &nodes(&[0, 1]));
        assert_eq!(
            low(&isr, 5),
            7,
            "a newer registration keeps the acknowledgements"
        );
        isr.reset(NodeId::new(1));
        assert_eq!(low(&isr, 5), 0, "the new session may have another log");
    }

    /// Rule 6 in its own words, on plain sets.
    #[derive(Default)]
    struct Reference {
        replicas: BTreeSet<NodeId>,
        committed: BTreeSet<NodeId>,
        joining: BTreeSet<NodeId>,
        flushed: BTreeMap<NodeId, Offset>,
        minimum: usize,
    }

    impl Reference {
        fn high_watermark(&self) -> Option<Offset> {
            if self.committed.len() < self.minimum {
                return None;
            }
            let maximal: Vec<_> = self.committed.union(&self.joining).collect();
            let ends: Option<Vec<_>> = maximal
                .iter()
                .map(|node| self.flushed.get(*node).copied())
                .collect();
            ends?.into_iter().min()
        }
    }

    #[derive(Debug, Clone)]
    enum Step {
        Commit(BTreeSet<i32>, BTreeSet<i32>),
        Propose(BTreeSet<i32>),
        Flushed(i32, i64),
        Minimum(usize),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let set = || proptest::collection::btree_set(0..5, 0..=5);
        let step = prop_oneof![
            (set(), set()).prop_map(|(replicas, isr)| {
                let isr = isr.intersection(&replicas).copied().collect();
                Step::Commit(replicas, isr)
            }),
            set().prop_map(Step::Propose),
            (0..6, 0..50_i64).prop_map(|(node, end)| Step::Flushed(node, end)),
            (1..4_usize).prop_map(Step::Minimum),
        ];
        proptest::collection::vec(step, 0..60)
    }

    fn set(ids: &BTreeSet<i32>) -> BTreeSet<NodeId> {
        ids.iter().map(|&id| NodeId::new(id)).collect()
    }

    fn list(ids: &BTreeSet<i32>) -> Vec<NodeId> {
        set(ids).into_iter().collect()
    }

    proptest! {
        #[test]
        fn the_high_watermark_is_that_of_the_plain_reference(steps in steps()) {
            let mut isr = Isr::new(&nodes(&[0, 1, 2]), &nodes(&[0]), 1);
            let mut reference = Reference {
                replicas: nodes(&[0, 1, 2]).into_iter().collect(),
                committed: nodes(&[0]).into_iter().collect(),
                minimum: 1,
                ..Reference::default()
            };
            for step in steps {
                match step {
                    Step::Commit(replicas, committed) => {
                        isr.commit(&list(&replicas), &list(&committed));
                        reference.replicas = set(&replicas);
                        reference.committed = set(&committed);
                        reference.joining.clear();
                        reference.flushed.retain(|node, _| replicas.contains(&node.get()));
                    }
                    Step::Propose(proposed) => {
                        isr.propose(&list(&proposed));
                        let proposed: BTreeSet<_> = set(&proposed).intersection(&reference.replicas).copied().collect();
                        reference.joining = proposed.difference(&reference.committed).copied().collect();
                    }
                    Step::Flushed(node, end) => {
                        let node = NodeId::new(node);
                        isr.flushed(node, at(end));
                        if reference.replicas.contains(&node) {
                            let known = reference.flushed.entry(node).or_insert(at(end));
                            *known = (*known).max(at(end));
                        }
                    }
                    Step::Minimum(minimum) => {
                        isr.set_minimum(minimum);
                        reference.minimum = minimum;
                    }
                }
                prop_assert_eq!(isr.high_watermark(), reference.high_watermark());
            }
        }
    }
}
