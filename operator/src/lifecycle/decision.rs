//! The result of a lifecycle decision: the sizes of the StatefulSets, the next step, and what to
//! report.

use std::collections::{BTreeMap, BTreeSet};

use super::state::{ClaimState, Fill, PodState};
use crate::crd::Balancing;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// The replicas of each pool's StatefulSet.
    pub replicas: BTreeMap<String, i32>,
    /// For each pool of a suspended cluster, the size that its StatefulSet had before. It is written to
    /// the StatefulSet together with the size 0.
    pub former_sizes: BTreeMap<String, i32>,
    /// For each pool, the ordinal from which its nodes are surplus. It is written to the
    /// StatefulSet before the drains begin.
    pub surplus_from: BTreeMap<String, i32>,
    /// For each pool, the new nodes that still need their share of partitions. It is written to the
    /// StatefulSet together with the larger size, and removed once the partitions have moved.
    pub fill: BTreeMap<String, Fill>,
    /// The one step to take now.
    pub step: Option<Step>,
    /// The operation under way.
    pub operation: Option<Operation>,
    /// Problems that only a person can solve.
    pub problems: Vec<Problem>,
    /// How many pods the disruption budget lets others evict.
    pub max_unavailable: i32,
    /// The pod that others may evict while the budget allows no eviction.
    pub evictable: Option<PodRef>,
}

/// One step of an operation. Each is safe to retry. Steps on Kubernetes objects name the object
/// that the decision was based on, and fail if it has changed since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Changes the requested size of a pool's claims for one volume.
    GrowClaims {
        pool: String,
        volume: String,
        claims: Vec<ClaimRef>,
        size: String,
    },
    /// Deletes a pool's StatefulSet and leaves its pods running. The StatefulSet is created again
    /// with new claim templates, because that field is immutable.
    RecreateStatefulSet { pool: String },
    /// Deletes the StatefulSet of a removed pool, which has no pods.
    DeleteStatefulSet { pool: String },
    /// Creates a missing pod and its claims from the StatefulSet, whose controller does not get to it.
    CreatePod { pool: String, ordinal: i32 },
    /// Deletes pods whose brokers are not running. The disruption budgets may refuse their eviction.
    ReplaceDead(Vec<PodRef>),
    /// Asks the cluster for a stop grant for a node.
    PrepareStop(i32),
    /// Cancels a node's stop grant.
    CancelStop(i32),
    /// Makes another voter lead the Raft group.
    TransferRaftLeadership,
    /// Evicts a pod whose broker may be running.
    Evict(PodRef),
    /// Deletes a pod whose broker may be running, because the disruption budget refuses its eviction.
    DeletePod(PodRef),
    /// Marks a claim whose pod a person has marked: its volume is lost.
    MarkClaim(ClaimRef),
    /// Notes on a marked claim that it has the only copy of partitions, or removes that note.
    HoldClaim { claim: ClaimRef, held: bool },
    /// Deletes a volume claim.
    DeleteClaim(ClaimRef),
    /// Starts to move all replicas away from a node.
    Drain(i32),
    /// Cancels the drain of a node.
    CancelDrain(i32),
    /// Moves a share of the partitions to new nodes.
    Fill(Vec<i32>),
    /// Moves replicas that share a zone to these nodes.
    RepairSpread(Vec<i32>),
    /// Makes the preferred replicas the leaders of their partitions.
    ElectLeaders,
    /// Asks the brokers to balance their load. They change nothing if it is even. A rebalance in progress
    /// gets these limits.
    StartRebalance(Balancing),
    /// Ends the rebalance in progress.
    CancelRebalance,
    /// Makes a node a voter of the Raft group.
    Promote(i32),
    /// Makes a voter a learner.
    Demote(i32),
    /// Removes a node from the cluster.
    Remove(i32),
    /// Changes dynamic settings of running brokers.
    SetConfigs {
        values: BTreeMap<String, String>,
        /// Settings that are reset to the value that the brokers were started with.
        reset: BTreeSet<String>,
    },
    /// Raises the cluster version.
    SetClusterVersion(u32),
}

impl Step {
    /// The running node that this step stops, or prepares to stop.
    pub fn takes_down(&self) -> Option<i32> {
        match self {
            Self::Evict(pod) | Self::DeletePod(pod) => Some(pod.node),
            Self::PrepareStop(node) => Some(*node),
            _ => None,
        }
    }
}

/// A pod that a step is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodRef {
    pub node: i32,
    pub name: String,
    pub uid: String,
    /// If set, the step fails if the pod has changed since this version.
    pub resource_version: Option<String>,
}

impl PodRef {
    /// The pod of a node, in whatever version.
    pub(super) fn new(node: i32, pod: &PodState) -> Self {
        Self {
            node,
            name: pod.name.clone(),
            uid: pod.uid.clone(),
            resource_version: None,
        }
    }

    /// The pod of a node, in the observed version only. Used for a pod without a running broker: if
    /// one has started meanwhile, the eviction would stop it.
    pub(super) fn unchanged(node: i32, pod: &PodState) -> Self {
        Self {
            resource_version: Some(pod.resource_version.clone()),
            ..Self::new(node, pod)
        }
    }
}

/// A volume claim that a step is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimRef {
    pub name: String,
    pub uid: String,
    /// If set, the step fails if the claim has changed since this version.
    pub resource_version: Option<String>,
}

impl ClaimRef {
    /// A claim in the observed version only. Used for a claim without a volume: it may have got one
    /// meanwhile.
    pub(super) fn unchanged(claim: &ClaimState) -> Self {
        Self {
            resource_version: Some(claim.resource_version.clone()),
            ..Self::from(claim)
        }
    }
}

impl From<&ClaimState> for ClaimRef {
    fn from(claim: &ClaimState) -> Self {
        Self {
            name: claim.name.clone(),
            uid: claim.uid.clone(),
            resource_version: None,
        }
    }
}

/// An operation under way, as the status shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Operation {
    /// Its kind in CamelCase, such as `Roll`. Also the reason of conditions and events.
    pub kind: &'static str,
    /// What is being done or waited for, as a sentence for people.
    pub step: String,
    /// How many of its nodes are done, and how many there are.
    pub progress: Option<(usize, usize)>,
    /// How many replicas are still to be copied between nodes. Such a copy takes as long as there
    /// is data, so it has a longer deadline.
    pub to_copy: Option<u32>,
}

impl Operation {
    /// The progress as the status shows it, such as `1/3`.
    pub fn progress_text(&self) -> Option<String> {
        self.progress.map(|(done, total)| format!("{done}/{total}"))
    }
}

/// A problem that only a person can solve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The reason of conditions and events, in CamelCase.
    pub reason: &'static str,
    /// What is wrong, and what to do.
    pub message: String,
}
