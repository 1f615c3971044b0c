//! Every roll ends, however often the spec changes meanwhile, as long as the nodes are up.
//!
//! The simulated brokers answer as real ones do, with and without support for `CancelStop`.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::fixture::*;
use crate::admin::proto::{
    DescribeClusterResponse, IsSafeToStopResponse, Node, RaftGroup, RaftMember, RaftRole, StopGrant,
};
use crate::admin::{AdminResponses, cluster_metadata};
use crate::cases::cases;
use crate::lifecycle::{ClusterState, Decision, Step, decide};

/// Brokers end an unused stop grant after this many reconciliations.
const GRANT_TIMEOUT: u32 = 30;
/// A roll must end within this many reconciliations.
const MAX_RECONCILIATIONS: u32 = 300;

/// A cluster whose nodes execute each step at once.
#[derive(Debug, Clone)]
struct Cluster {
    nodes: i32,
    leader: i32,
    outdated: BTreeSet<i32>,
    /// The node that has the stop grant, and how many reconciliations ago it got it.
    grant: Option<(i32, u32)>,
    /// How many partitions with one replica each node has.
    single_replica: u32,
    /// Whether the brokers support `CancelStop`.
    can_cancel: bool,
    /// Whether the former template keeps its pods from being ready.
    is_former_unready: bool,
}

impl Cluster {
    fn responses(&self) -> AdminResponses {
        let ids = 0..self.nodes;
        let members = ids.clone().map(|node| RaftMember {
            node,
            role: if node == self.leader {
                RaftRole::Leader.into()
            } else {
                RaftRole::Voter.into()
            },
            wants_vote: true,
            ..RaftMember::default()
        });
        let nodes = ids.map(|id| Node {
            id,
            leaders: self.single_replica,
            replicas: self.single_replica,
            ..Node::default()
        });
        let stop = self.grant.map(|(node, _)| StopGrant {
            node,
            leaders_left: if self.can_cancel {
                0
            } else {
                self.single_replica
            },
        });
        AdminResponses {
            cluster: Some(DescribeClusterResponse {
                cluster_version: 1,
                raft: Some(RaftGroup {
                    leader: Some(self.leader),
                    members: members.collect(),
                    ..RaftGroup::default()
                }),
                nodes: nodes.collect(),
                stop,
                ..DescribeClusterResponse::default()
            }),
            can_stop: stop.map(|_| IsSafeToStopResponse {
                safe: true,
                truncated: self.single_replica > 1000,
                ..IsSafeToStopResponse::default()
            }),
            ..AdminResponses::default()
        }
    }

    fn state(&self) -> ClusterState {
        let mut state = settled(self.nodes);
        state.metadata = cluster_metadata(&self.responses());
        state.desired_voters = usize::try_from(self.nodes).expect("a few");
        for id in &self.outdated {
            state.pod_mut(*id).template_hash = Some(OLD.to_owned());
            state.pod_mut(*id).ready = !self.is_former_unready;
        }
        state
    }

    /// Decides once, and executes the step.
    fn reconcile(&mut self) -> Decision {
        let decision = decide(&self.state());
        self.grant = self
            .grant
            .map(|(node, age)| (node, age + 1))
            .filter(|(_, age)| *age < GRANT_TIMEOUT);
        match &decision.step {
            None => {}
            Some(Step::PrepareStop(node)) => {
                assert_eq!(self.grant, None, "one stop grant at a time");
                self.grant = Some((*node, 0));
            }
            Some(Step::CancelStop(_)) => {
                self.grant = self.grant.filter(|_| !self.can_cancel);
            }
            Some(Step::TransferRaftLeadership) => self.leader = (self.leader + 1) % self.nodes,
            Some(Step::Evict(pod) | Step::DeletePod(pod)) => {
                self.outdated.remove(&pod.node);
                self.grant = self.grant.filter(|(node, _)| *node != pod.node);
            }
            Some(step) => panic!("a roll does not need {step:?}"),
        }
        decision
    }
}

prop_compose! {
    fn any_cluster()(
        nodes in 1..6_i32,
        leader in 0..5_i32,
        outdated in prop::collection::btree_set(0..5_i32, 0..5),
        grant in prop::option::of(prop_oneof![0..5_i32, Just(100)]),
        single_replica in prop_oneof![Just(0_u32), Just(1), Just(5000)],
        can_cancel in any::<bool>(),
        is_former_unready in any::<bool>(),
    ) -> Cluster {
        Cluster {
            nodes,
            leader: leader % nodes,
            outdated: outdated.into_iter().filter(|id| *id < nodes).collect(),
            grant: grant.filter(|id| *id < nodes || *id == 100).map(|id| (id, 0)),
            single_replica,
            can_cancel,
            is_former_unready,
        }
    }
}

proptest! {
    #![proptest_config(cases(200, 1000))]

    #[test]
    fn every_roll_ends_also_when_the_spec_changes_in_the_middle(
        mut cluster in any_cluster(),
        changes in prop::collection::vec((0..12_u32, prop::collection::btree_set(0..5_i32, 0..5)), 0..3),
    ) {
        for (reconciliations, outdated) in changes {
            for _ in 0..reconciliations {
                cluster.reconcile();
            }
            cluster.outdated = outdated.into_iter().filter(|id| *id < cluster.nodes).collect();
        }
        let settled = (0..MAX_RECONCILIATIONS).any(|_| {
            let decision = cluster.reconcile();
            decision.step.is_none() && decision.operation.is_none()
        });
        prop_assert!(settled, "{cluster:?} does not settle: {:?}", decide(&cluster.state()));
        prop_assert!(cluster.outdated.is_empty());
    }
}
