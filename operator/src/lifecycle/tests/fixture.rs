//! States of healthy clusters, which tests then change.

use std::collections::{BTreeMap, BTreeSet};

use crate::crd::DeletionPolicy;
use crate::lifecycle::{
    BalancingState, BrokerReport, ClaimPhase, ClaimState, ClusterMember, ClusterMetadata,
    ClusterState, Decision, MAX_ELECTIONS, NodeState, PodState, PoolState, Step, StopGrant,
    VolumeState, decide,
};
use crate::names::{self, DATA_VOLUME};

/// The template hash of outdated pods.
pub(super) const OLD: &str = "old";
/// The template hash that pods should have.
pub(super) const NEW: &str = "new";

/// A cluster with one pool, `main`. All nodes serve, the first three are voters, and node 0 leads
/// the Raft group.
pub(super) fn settled(replicas: i32) -> ClusterState {
    let pool = PoolState {
        name: "main".to_owned(),
        desired_replicas: replicas,
        first_node_id: 0,
        current_replicas: Some(replicas),
        stopped: false,
        surplus_from: None,
        fill: None,
        template_hash: NEW.to_owned(),
        volumes: vec![volume(DATA_VOLUME)],
        template_volumes: [DATA_VOLUME.to_owned()].into(),
        volume_obstacle: None,
        pod_refusal: None,
    };
    let metadata = ClusterMetadata {
        leader: 0,
        cluster_version: 1,
        members: (0..replicas).map(|id| (id, member(id < 3))).collect(),
        degraded: [].into(),
        stop_grant: None,
        stop_check: None,
        under_replicated: 0,
        offline: 0,
        leaderless: Vec::new(),
        damaged: 0,
        recovering: 0,
        only_copies: [].into(),
        rebalance: None,
    };
    ClusterState {
        cluster_id: "c".to_owned(),
        pools: vec![pool],
        nodes: (0..replicas)
            .map(|ordinal| (ordinal, node("main", ordinal, ordinal)))
            .collect(),
        other_claims: BTreeMap::new(),
        metadata: Some(metadata),
        config_changes: None,
        refused_steps: Vec::new(),
        desired_voters: usize::try_from(replicas.min(3)).expect("a few"),
        deletion_policy: DeletionPolicy::Retain,
        replaces_lost_volumes: false,
        rebalances: false,
        filled: BTreeSet::new(),
        fills_empty_nodes: false,
        balancing: BalancingState::default(),
        elections_left: MAX_ELECTIONS,
        previous_operation: None,
        formed: true,
        suspended: false,
    }
}

/// A volume that is as its claim template says.
pub(super) fn volume(name: &str) -> VolumeState {
    VolumeState {
        name: name.to_owned(),
        size: "1Gi".to_owned(),
        template_size: Some("1Gi".to_owned()),
        growth_obstacle: None,
        storage_class: None,
        template_storage_class: None,
    }
}

pub(super) fn member(votes: bool) -> ClusterMember {
    ClusterMember {
        registered: true,
        fenced: false,
        draining: false,
        replicas: 5,
        out_of_sync: 0,
        disk_full: false,
        adding: 0,
        offline_replicas: 0,
        leaders: 1,
        preferred_leaders: 1,
        wants_vote: votes,
        votes,
        lacks_metadata: false,
    }
}

/// A node that serves, with an up-to-date pod.
pub(super) fn node(pool: &str, ordinal: i32, id: i32) -> NodeState {
    let name = format!("c-{pool}-{ordinal}");
    let pod = PodState {
        uid: format!("uid-{name}"),
        resource_version: "1".to_owned(),
        template_hash: Some(NEW.to_owned()),
        running: true,
        ready: true,
        ended: false,
        volumes: [DATA_VOLUME.to_owned()].into(),
        in_sync: true,
        terminating: false,
        unschedulable: false,
        machine_lost: false,
        machine: None,
        zone: None,
        replace_volume: false,
        accepts_data_loss: false,
        awaits_addresses: false,
        start_error: None,
        report: Some(BrokerReport {
            node_id: id,
            cluster_id: "c".to_owned(),
            supported_version: 1,
        }),
        name: name.clone(),
    };
    NodeState {
        pool: pool.to_owned(),
        ordinal,
        pod: Some(pod),
        claim: Some(claim(DATA_VOLUME, &name)),
        additional_claims: BTreeMap::new(),
    }
}

/// The bound claim for a volume of a pod.
pub(super) fn claim(volume: &str, pod: &str) -> ClaimState {
    let name = names::claim(volume, pod);
    ClaimState {
        storage_class: None,
        uid: format!("uid-{name}"),
        name,
        resource_version: "1".to_owned(),
        size: "1Gi".to_owned(),
        capacity: Some("1Gi".to_owned()),
        phase: ClaimPhase::Bound,
        outdated: false,
        terminating: false,
        replace_volume: false,
        accepts_data_loss: false,
        held: false,
        machine: None,
    }
}

impl ClusterState {
    pub(super) fn pod_mut(&mut self, id: i32) -> &mut PodState {
        self.nodes
            .get_mut(&id)
            .and_then(|node| node.pod.as_mut())
            .expect("the node has a pod")
    }

    pub(super) fn claim_mut(&mut self, id: i32) -> &mut ClaimState {
        self.nodes
            .get_mut(&id)
            .and_then(|node| node.claim.as_mut())
            .expect("the node has a claim")
    }

    /// Marks a node's volume as lost, as it is after the mark on the pod was copied to the claim.
    pub(super) fn mark_volume(&mut self, id: i32) {
        self.pod_mut(id).replace_volume = true;
        self.claim_mut(id).replace_volume = true;
    }

    pub(super) fn member_mut(&mut self, id: i32) -> &mut ClusterMember {
        self.metadata_mut()
            .members
            .get_mut(&id)
            .expect("the node is a member")
    }

    pub(super) fn metadata_mut(&mut self) -> &mut ClusterMetadata {
        self.metadata.as_mut().expect("there is a Raft leader")
    }

    /// Makes all pods outdated.
    pub(super) fn outdated_all(mut self) -> Self {
        for node in self.nodes.values_mut() {
            if let Some(pod) = &mut node.pod {
                pod.template_hash = Some(OLD.to_owned());
            }
        }
        self
    }

    /// Grants a node's stop.
    pub(super) fn granted(mut self, node: i32) -> Self {
        self.metadata_mut().stop_grant = Some(StopGrant {
            node,
            obstacle: None,
        });
        self
    }
}

pub(super) fn step(state: &ClusterState) -> Option<Step> {
    decide(state).step
}

/// The message of the operation under way.
pub(super) fn message(decision: &Decision) -> &str {
    decision
        .operation
        .as_ref()
        .map_or("", |operation| operation.step.as_str())
}

/// The first sentence of that message, which says what is done or waited for.
pub(super) fn headline(decision: &Decision) -> &str {
    let message = message(decision);
    message.split_once(". ").map_or(message, |(first, _)| first)
}

/// The names of the pods that a step evicts.
pub(super) fn evicted_pods(step: Option<Step>) -> Vec<String> {
    match step {
        Some(Step::Evict(pod) | Step::DeletePod(pod)) => vec![pod.name],
        Some(Step::ReplaceDead(pods)) => pods.into_iter().map(|pod| pod.name).collect(),
        _ => Vec::new(),
    }
}

/// The sizes of the StatefulSets.
pub(super) fn sizes(state: &ClusterState) -> BTreeMap<String, i32> {
    decide(state).replicas
}
