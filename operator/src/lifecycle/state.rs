//! The observed and the desired state of a cluster, as far as decisions depend on it.

use std::collections::{BTreeMap, BTreeSet};

use super::balancing::{BalancingState, RunningRebalance};
use super::decision::{Problem, Step};
use super::evictions::StopCheck;
use super::kinds;
use super::machines::Machine;
use crate::crd::DeletionPolicy;
use crate::names;

#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct ClusterState {
    /// The cluster id that every broker must report.
    pub cluster_id: String,
    /// The pools of the spec, and removed pools that still have a StatefulSet.
    pub pools: Vec<PoolState>,
    /// The nodes that belong to one of the pools, by id. A node may lack its pod, its claim or its
    /// membership.
    pub nodes: BTreeMap<i32, NodeState>,
    /// Volume claims of the cluster's other nodes, such as those of a removed pool. By the id of
    /// the node whose data they hold.
    pub other_claims: BTreeMap<i32, String>,
    /// What the Raft leader reports. `None` if no leader answers.
    pub metadata: Option<ClusterMetadata>,
    /// Dynamic settings that differ from the spec. `None` if no broker reports its settings, or none may change.
    pub config_changes: Option<ConfigChanges>,
    /// Steps that were refused a short while ago, each with the problem to report. They are not taken again
    /// now, and hold up no others.
    pub refused_steps: Vec<(Step, Problem)>,
    /// How many nodes should be voters.
    pub desired_voters: usize,
    pub deletion_policy: DeletionPolicy,
    /// Whether the operator replaces the local volumes of machines that are gone.
    pub replaces_lost_volumes: bool,
    /// Whether new nodes get a share of the existing partitions.
    pub rebalances: bool,
    /// Nodes for which this operator has asked the brokers to plan moves. The StatefulSets may not say so
    /// yet.
    pub filled: BTreeSet<i32>,
    /// Whether the status reports empty nodes that were added under `rebalance: Manual`. They count as new
    /// ones if the spec has changed since.
    pub fills_empty_nodes: bool,
    pub balancing: BalancingState,
    /// How many more times the operator may ask for preferred leaders before it goes on without them. 0 if
    /// the spec turns the brokers' own elections off, because somebody else then chooses the leaders.
    pub elections_left: u32,
    /// The kind of the operation in the status.
    pub previous_operation: Option<String>,
    /// Whether the cluster ever had a Raft leader.
    pub formed: bool,
    /// Whether the spec asks for all nodes to be stopped.
    pub suspended: bool,
}

/// Dynamic settings to change in running brokers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigChanges {
    pub values: BTreeMap<String, String>,
    /// Settings that the operator has set, and that are no longer in the spec.
    pub reset: BTreeSet<String>,
    /// Such settings that can't be reset at this cluster version.
    pub reset_later: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolState {
    pub name: String,
    /// The replicas in the spec; 0 if the pool was removed from it.
    pub desired_replicas: i32,
    /// The replicas of the StatefulSet, or those that it had before the cluster was suspended. `None`
    /// without a StatefulSet.
    pub current_replicas: Option<i32>,
    /// Whether the StatefulSet has no pods because the cluster was suspended.
    pub stopped: bool,
    pub first_node_id: i32,
    /// The ordinal from which nodes are surplus, as the StatefulSet says. The operator cancels only
    /// drains of nodes from this ordinal on.
    pub surplus_from: Option<i32>,
    /// New nodes that still need their share of partitions, as the StatefulSet says.
    pub fill: Option<Fill>,
    /// The hash of the template that pods should have.
    pub template_hash: String,
    /// The volumes that its nodes should have now, beginning with the first one.
    pub volumes: Vec<VolumeState>,
    /// The names of the StatefulSet's claim templates, or those of `volumes` without a StatefulSet.
    pub template_volumes: BTreeSet<String>,
    /// Why its nodes can't use the volumes of the spec.
    pub volume_obstacle: Option<VolumeObstacle>,
    /// Why Kubernetes would not create a pod from the template. It is asked only while pods are to be replaced.
    pub pod_refusal: Option<Problem>,
}

impl PoolState {
    pub fn node_id(&self, ordinal: i32) -> i32 {
        self.first_node_id + ordinal
    }
}

/// One of the volumes that each node of a pool has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeState {
    /// Its name in pods and claim templates.
    pub name: String,
    /// The size that it should have.
    pub size: String,
    /// The size in the StatefulSet's claim template, if there is one.
    pub template_size: Option<String>,
    /// Why it can't grow, if that is known.
    pub growth_obstacle: Option<String>,
    /// The storage class in the spec; `None` for the default class.
    pub storage_class: Option<String>,
    /// The storage class in the StatefulSet's claim template, or the one in the spec if there is none.
    pub template_storage_class: Option<String>,
}

/// Why the nodes of a pool can't use the volumes of the spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumeObstacle {
    /// The spec lacks this entry of `storage.additionalVolumes`, and the claim may hold data.
    InUse { entry: String, claim: String },
    /// The cluster's version is not known to allow several data directories.
    ClusterVersion,
}

/// New nodes of a pool that get a share of the existing partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fill {
    /// The ordinal of the first new node.
    pub from: i32,
    /// Whether the brokers have planned the moves. They are asked only once.
    pub begun: bool,
}

/// Follows the ordinal in the annotation once the moves are planned.
const BEGUN: &str = ",begun";

impl std::fmt::Display for Fill {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.from, if self.begun { BEGUN } else { "" })
    }
}

impl std::str::FromStr for Fill {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let begun = text.strip_suffix(BEGUN);
        Ok(Self {
            from: begun.unwrap_or(text).parse()?,
            begun: begun.is_some(),
        })
    }
}

/// The Kubernetes objects of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeState {
    pub pool: String,
    pub ordinal: i32,
    pub pod: Option<PodState>,
    /// The claim of its first volume, which has the metadata. A node can't return without it.
    pub claim: Option<ClaimState>,
    /// The claims of its other volumes, by volume.
    pub additional_claims: BTreeMap<String, ClaimState>,
}

impl NodeState {
    /// All its claims, each with the name of its volume. That of the first volume comes last, so that it is
    /// deleted last.
    pub fn claims(&self) -> impl Iterator<Item = (&str, &ClaimState)> {
        let others = self.additional_claims.iter();
        let first = self.claim.iter().map(|it| (names::DATA_VOLUME, it));
        others.map(|(name, it)| (name.as_str(), it)).chain(first)
    }

    pub fn claim_of(&self, volume: &str) -> Option<&ClaimState> {
        let found = self.claims().find(|(name, _)| *name == volume);
        found.map(|(_, claim)| claim)
    }

    /// Whether a person has marked one of its claims as lost.
    pub fn has_marked_claim(&self) -> bool {
        self.claims().any(|(_, claim)| claim.replace_volume)
    }

    /// Whether a person has marked a volume as lost, and the pod that uses it still exists.
    pub fn is_marked(&self) -> bool {
        self.pod
            .as_ref()
            .is_some_and(|pod| pod.replace_volume || self.has_marked_claim())
    }

    /// The next claim to delete of those that are marked as lost. A mark on the pod or on the first volume
    /// counts for all volumes, because the others are of no use without the metadata. That ends when the
    /// first claim is being deleted: the others may be new ones by then.
    ///
    /// It does not count for a volume that was added after the pod was created. That one is still empty, and
    /// the StatefulSet controller would create its claim again at once, so the first claim would never be next.
    /// The same goes for a claim without a volume, which may be the new one already.
    pub fn next_lost_claim(&self) -> Option<&ClaimState> {
        let is_pod_marked = self.pod.as_ref().is_some_and(|pod| pod.replace_volume);
        let first = self.claim.as_ref().filter(|claim| !claim.terminating);
        let are_all_lost = first.is_some_and(|claim| claim.replace_volume || is_pod_marked);
        let is_used = |volume: &str| {
            let pod = self.pod.as_ref();
            volume == names::DATA_VOLUME || pod.is_none_or(|pod| pod.volumes.contains(volume))
        };
        let lost = self.claims().find(|(volume, claim)| {
            let is_new = *volume != names::DATA_VOLUME && claim.phase == ClaimPhase::Pending;
            let is_included = are_all_lost && is_used(volume) && !is_new;
            !claim.terminating && (claim.replace_volume || is_included)
        });
        lost.map(|(_, claim)| claim)
    }
}

#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent observations"
)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodState {
    pub name: String,
    pub uid: String,
    pub resource_version: String,
    /// The hash of the template that the pod was created from.
    pub template_hash: Option<String>,
    /// Whether the broker's container is running.
    pub running: bool,
    pub ready: bool,
    /// Whether its containers have ended for good.
    pub ended: bool,
    /// The names of its volumes that have a claim of their own.
    pub volumes: BTreeSet<String>,
    /// Whether all replicas of the cluster were in sync after the pod had started, as the operator has
    /// noted.
    pub in_sync: bool,
    pub terminating: bool,
    /// Whether Kubernetes finds no machine for the pod.
    pub unschedulable: bool,
    /// Whether it is terminating, and its machine is off: the Kubernetes Node was deleted, or has the taint
    /// `out-of-service`.
    pub machine_lost: bool,
    /// The machine that it is on. It is looked up only while the pod is not ready or terminating.
    pub machine: Option<Machine>,
    /// The zone of the pod's machine.
    pub zone: Option<String>,
    /// Whether a person has marked the pod's volume as lost.
    pub replace_volume: bool,
    /// Whether a person has allowed to replace its volume even with the only copy of partitions.
    pub accepts_data_loss: bool,
    /// Whether one of its external listeners has no address yet.
    pub awaits_addresses: bool,
    /// Why the pod can't start, as Kubernetes reports it.
    pub start_error: Option<String>,
    /// What the broker reports about itself; `None` if it does not answer.
    pub report: Option<BrokerReport>,
}

/// What a broker reports about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerReport {
    pub node_id: i32,
    pub cluster_id: String,
    /// The highest cluster version that it supports.
    pub supported_version: u32,
}

/// The phase of a volume claim in Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimPhase {
    /// It has never had a volume, so it holds no data. Its size can't change.
    Pending,
    Bound,
    /// For example, its volume is lost, or is still being bound.
    Other,
}

/// The claim of a node's volume.
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent observations"
)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimState {
    pub name: String,
    pub uid: String,
    pub resource_version: String,
    /// The requested size.
    pub size: String,
    /// The size of the volume, if it is known.
    pub capacity: Option<String>,
    pub phase: ClaimPhase,
    pub storage_class: Option<String>,
    /// Whether it is older than the StatefulSet, and may differ from its claim template.
    pub outdated: bool,
    pub terminating: bool,
    /// Whether a person has marked the volume as lost.
    pub replace_volume: bool,
    /// Whether a person has allowed to replace it even with the only copy of partitions.
    pub accepts_data_loss: bool,
    /// Whether it had the only copy of partitions when it was last known to be intact, after it was marked.
    pub held: bool,
    /// The machine of a local volume. It is looked up only while that may be why the pod does not run.
    pub machine: Option<Machine>,
}

/// The cluster's metadata, as the Raft leader reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterMetadata {
    /// The node that leads the Raft group.
    pub leader: i32,
    pub cluster_version: u32,
    /// Registered nodes and members of the Raft group, by id.
    pub members: BTreeMap<i32, ClusterMember>,
    /// Why nodes are degraded, by id.
    pub degraded: BTreeMap<i32, String>,
    pub stop_grant: Option<StopGrant>,
    /// `None` unless only one node lags, and the brokers have answered.
    pub stop_check: Option<StopCheck>,
    /// Partitions that lack in-sync replicas.
    pub under_replicated: u32,
    /// Partitions without a leader.
    pub offline: u32,
    /// Those of them that the brokers have listed.
    pub leaderless: Vec<LeaderlessPartition>,
    /// Partitions with a damaged replica.
    pub damaged: u32,
    /// Partitions whose leaders still load their records from the object store.
    pub recovering: u32,
    /// What would be lost with each volume that a person has marked, by node.
    pub only_copies: BTreeMap<i32, OnlyCopies>,
    pub rebalance: Option<RunningRebalance>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderlessPartition {
    /// `TOPIC:PARTITION`.
    pub name: String,
    pub replicas: Vec<i32>,
}

/// The partitions of a node that no other node could take over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OnlyCopies {
    Nothing,
    /// `names` has the first of them, as `TOPIC:PARTITION`.
    Partitions {
        names: Vec<String>,
        total: usize,
    },
    /// So many partitions have damaged replicas, and a node that is away may have the intact ones.
    Damaged(u32),
    /// The brokers did not answer.
    Unknown,
}

/// A node in the cluster's metadata.
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent observations"
)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClusterMember {
    /// Whether it is registered as a broker. A node may also be in the Raft group only.
    pub registered: bool,
    /// Whether the controller considers it dead.
    pub fenced: bool,
    pub draining: bool,
    /// How many replicas it holds.
    pub replicas: u32,
    /// How many of its replicas are not in sync.
    pub out_of_sync: u32,
    /// How many of its replicas a reassignment is adding.
    pub adding: u32,
    /// How many of its replicas are in a data directory that has failed or stalled.
    pub offline_replicas: u32,
    /// How many partitions it leads.
    pub leaders: u32,
    /// How many partitions have it as their preferred leader.
    pub preferred_leaders: u32,
    /// Whether its disk is full.
    pub disk_full: bool,
    /// Whether it should be a voter of the Raft group.
    pub wants_vote: bool,
    /// Whether it is a voter of the Raft group.
    pub votes: bool,
    /// Whether the Raft leader reports that it is silent, or far behind in the log.
    pub lacks_metadata: bool,
}

impl ClusterMember {
    /// Whether it is registered as a broker, and the controller considers it alive.
    pub fn is_active(&self) -> bool {
        self.registered && !self.fenced
    }
}

/// The cluster's permission for one node to stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopGrant {
    pub node: i32,
    /// Why the node can't stop now, although it could when the grant was given.
    pub obstacle: Option<String>,
}

impl ClusterState {
    pub fn pool(&self, name: &str) -> Option<&PoolState> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// The kind of the operation in the status, unless only another version of the operator knows it.
    pub fn previous_kind(&self) -> Option<&'static str> {
        let previous = self.previous_operation.as_deref()?;
        kinds::ALL.into_iter().find(|kind| *kind == previous)
    }

    /// Nodes of the spec without any replica, although another node has some to spare.
    pub fn empty_nodes(&self) -> Vec<i32> {
        let members = || self.metadata.iter().flat_map(|it| &it.members);
        if members().all(|(_, member)| member.replicas <= 1) {
            return Vec::new();
        }
        let empty = members().filter(|(id, member)| {
            member.registered && !member.draining && member.replicas == 0 && self.is_desired(**id)
        });
        empty.map(|(id, _)| *id).collect()
    }

    /// The pool of a node, and its ordinal there.
    pub fn place(&self, id: i32) -> Option<(&PoolState, i32)> {
        let node = self.nodes.get(&id)?;
        Some((self.pool(&node.pool)?, node.ordinal))
    }

    /// Whether the spec asks for a node.
    pub fn is_desired(&self, id: i32) -> bool {
        self.place(id)
            .is_some_and(|(pool, ordinal)| ordinal < pool.desired_replicas)
    }

    /// A node in the cluster's metadata. `None` if it is not there, or if there is no Raft leader.
    pub fn member(&self, id: i32) -> Option<&ClusterMember> {
        self.metadata.as_ref()?.members.get(&id)
    }

    /// Whether a node's StatefulSet says that the node needs its share of partitions, and the moves
    /// are not planned yet.
    pub fn needs_fill(&self, id: i32) -> bool {
        let is_pending = |(pool, ordinal): (&PoolState, i32)| {
            pool.fill
                .is_some_and(|fill| !fill.begun && ordinal >= fill.from)
        };
        self.place(id).is_some_and(is_pending)
    }

    /// Whether a node's pod was created from another template than it should have.
    pub fn is_outdated(&self, node: &NodeState) -> bool {
        let desired = self
            .pool(&node.pool)
            .map(|pool| pool.template_hash.as_str());
        node.pod
            .as_ref()
            .is_some_and(|pod| !pod.terminating && pod.template_hash.as_deref() != desired)
    }

    /// The nodes with an outdated pod.
    pub fn outdated(&self) -> BTreeSet<i32> {
        self.nodes
            .iter()
            .filter(|(_, node)| self.is_outdated(node))
            .map(|(id, _)| *id)
            .collect()
    }

    /// What would be lost with the marked volume of a node. `None` unless something shows that the volume is
    /// not lost yet: its broker runs and takes part in the cluster, or its pod was drained off a machine that is
    /// ready.
    pub fn only_copies(&self, id: i32) -> Option<OnlyCopies> {
        let node = self.nodes.get(&id)?;
        if node.vacated_machine().is_some() {
            return Some(self.only_copies_of_absent(id));
        }
        let is_alive = node.pod.as_ref()?.running && self.member(id)?.is_active();
        let found = self.metadata.as_ref()?.only_copies.get(&id);
        is_alive.then(|| found.cloned().unwrap_or(OnlyCopies::Nothing))
    }

    /// What may be lost with the volume of a node that does not run. Once it is fenced, the partitions that no
    /// other node could take over have no leader.
    pub fn only_copies_of_absent(&self, id: i32) -> OnlyCopies {
        let is_active = self.member(id).is_some_and(ClusterMember::is_active);
        let Some(metadata) = self.metadata.as_ref().filter(|_| !is_active) else {
            return OnlyCopies::Unknown;
        };
        let leaderless = metadata.leaderless.iter();
        let own = leaderless.filter(|it| it.replicas.contains(&id));
        let names: Vec<String> = own.map(|it| it.name.clone()).collect();
        if !names.is_empty() {
            let total = names.len();
            OnlyCopies::Partitions { names, total }
        } else if metadata.offline as usize > metadata.leaderless.len() {
            OnlyCopies::Unknown
        } else if metadata.damaged > 0 {
            OnlyCopies::Damaged(metadata.damaged)
        } else {
            OnlyCopies::Nothing
        }
    }

    /// Whether a marked volume may have the only copy of partitions, or did when its node last served.
    pub fn has_only_copies(&self, id: i32) -> bool {
        let claim = self.nodes.get(&id).and_then(|node| node.claim.as_ref());
        let is_held = claim.is_some_and(|claim| claim.held);
        self.only_copies(id)
            .map_or(is_held, |it| it != OnlyCopies::Nothing)
    }

    /// Whether a marked volume is kept, because it may have the only copy of partitions.
    pub fn is_volume_needed(&self, id: i32) -> bool {
        let Some(node @ NodeState { pod: Some(pod), .. }) = self.nodes.get(&id) else {
            return false;
        };
        let is_given_up = node.next_lost_claim().is_none()
            || pod.accepts_data_loss
            || node.claims().any(|(_, claim)| claim.accepts_data_loss);
        node.is_marked() && !is_given_up && self.has_only_copies(id)
    }

    /// Whether a node's volume is marked as lost, and is not needed.
    pub fn has_lost_volume(&self, id: i32) -> bool {
        self.nodes.get(&id).is_some_and(NodeState::is_marked) && !self.is_volume_needed(id)
    }

    /// The nodes whose volume a person has marked as lost, until both the volume and the pod that
    /// uses it are replaced.
    ///
    /// A terminating pod may still use the volume, unless its machine is gone. Then only the claim is
    /// left to delete, because Kubernetes removes the pod.
    pub fn lost_volumes(&self) -> BTreeSet<i32> {
        let is_lost = |id: i32, node: &NodeState| {
            let has_claim = node.next_lost_claim().is_some();
            let can_be_replaced =
                |pod: &PodState| !pod.terminating || (pod.machine_lost && has_claim);
            self.has_lost_volume(id) && node.pod.as_ref().is_some_and(can_be_replaced)
        };
        self.nodes
            .iter()
            .filter(|(id, node)| is_lost(**id, node))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Whether a member of the cluster does not serve: its pod is missing, terminating or not
    /// ready, or it is fenced or not registered as a broker. A node that never joined is not down.
    pub fn is_down(&self, id: i32) -> bool {
        let Some(member) = self.member(id) else {
            return false;
        };
        let serves = |pod: &PodState| pod.running && pod.ready && !pod.terminating;
        !member.is_active()
            || !self
                .nodes
                .get(&id)
                .and_then(|node| node.pod.as_ref())
                .is_some_and(serves)
    }

    /// The nodes that are down. Released nodes don't count, because they hold nothing any more.
    pub fn down(&self) -> BTreeSet<i32> {
        let members = self
            .metadata
            .iter()
            .flat_map(|metadata| metadata.members.keys().copied());
        members
            .filter(|id| self.nodes.contains_key(id) && self.is_down(*id) && !self.is_released(*id))
            .collect()
    }

    /// Whether all nodes that are down have lost their volumes. Only then may these volumes be replaced:
    /// while another node is down, a marked volume may hold the last copy of some data.
    pub fn can_replace_volumes(&self) -> bool {
        self.down().iter().all(|id| self.has_lost_volume(*id))
    }

    /// Whether a node can be removed: it holds no replica, is not a voter, and does not lead the Raft
    /// group. Unknown, and therefore false, without a Raft leader.
    pub fn is_released(&self, id: i32) -> bool {
        let Some(metadata) = &self.metadata else {
            return false;
        };
        let Some(member) = metadata.members.get(&id) else {
            return true;
        };
        let is_drained = !member.registered || (member.draining && member.replicas == 0);
        is_drained && !member.votes && !member.wants_vote && metadata.leader != id
    }
}
