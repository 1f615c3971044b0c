//! Makes a stopped node the only voter of its cluster, after a majority of the voters is gone for good.
//!
//! The change is one snapshot, far ahead of the log in index and term. A snapshot gets its name by a
//! rename, so a crash leaves the directory either as it was, or recovered.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use chronik_base::ids::{NodeId, PartitionIndex};
use chronik_base::io::disk::Disk;
use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType};
use uuid::Uuid;

use super::error::RaftError;
use super::peers::MemberId;
use super::raft_id::{RaftId, voting_roles};
use super::storage::snapshot_file::{self, SnapshotFile};
use super::storage::{RaftWalStorage, StoredLog};
use crate::metadata::restore::EpochsExhausted;
use crate::metadata::{ClusterVersion, Image, PartitionRisk, State, VotingRole, codec, snapshot};

/// How far the term jumps, so that the other survivors follow this node, whomever the lost voters elect.
const TERM_JUMP: u64 = 1_000_000;

/// Why a node can't become the only voter.
#[derive(Debug, thiserror::Error)]
pub enum QuorumRecoveryError {
    #[error("{0}; recover another survivor, if there is one")]
    Metadata(#[from] RaftError),
    #[error(
        "node {0} has not received its cluster's metadata as a member yet; recover another survivor"
    )]
    NotAMember(NodeId),
    #[error("node {0} is the survivor, so it can't be lost")]
    SurvivorLost(NodeId),
    #[error("node {0} is not a member of the cluster, as far as this node knows")]
    UnknownNode(NodeId),
    #[error("the cluster can't be recovered: {0}")]
    EpochsExhausted(#[from] EpochsExhausted),
}

/// What a recovery does, and what it may lose.
#[derive(Debug)]
pub struct RecoveryPlan {
    /// The term and the index of the node's last entry. The survivor with the highest knows most.
    pub last_entry: (u64, u64),
    pub lost: BTreeSet<NodeId>,
    /// The other members, which keep their data.
    pub kept: BTreeSet<NodeId>,
    pub partitions: usize,
    /// By risk, topic and partition.
    pub at_risk: Vec<(PartitionRisk, Arc<str>, PartitionIndex)>,
    /// The mirrors that are paused afterwards.
    pub mirrors: Vec<Arc<str>>,
    pub has_object_store: bool,
    /// The cluster version, if the recovery raises it.
    pub raised_version: Option<ClusterVersion>,
    snapshot: SnapshotFile,
}

impl RecoveryPlan {
    /// Checks the log in `dir`, and plans the recovery of its node. Reads only. `lost` are the nodes that are
    /// gone: by default all other voters. `id` is random. Returns `None` if the node is the only voter
    /// already.
    pub fn read(
        disk: &dyn Disk,
        (dir, data_dir): (&Path, &Path),
        was_clean_shutdown: bool,
        local: MemberId,
        lost: Option<BTreeSet<NodeId>>,
        id: Uuid,
    ) -> Result<Option<Self>, QuorumRecoveryError> {
        let log = RaftWalStorage::read_checked(disk, dir, data_dir, was_clean_shutdown)?;
        let (last_entry, term) = (log.last_entry(), log.term + TERM_JUMP);
        let mut state = replay(log)?;
        let before = state.image();
        let member = before.member(local.node).map(|it| it.directory);
        if before.index() == 0 || member != Some(local.directory) {
            return Err(QuorumRecoveryError::NotAMember(local.node));
        }
        let mut other_voters = nodes_with(&before, VotingRole::Voter);
        if other_voters.remove(&local.node) && other_voters.is_empty() {
            return Ok(None);
        }
        let lost = lost.unwrap_or(other_voters);
        if lost.contains(&local.node) {
            return Err(QuorumRecoveryError::SurvivorLost(local.node));
        }
        let is_unknown =
            |it: &&NodeId| before.member(**it).is_none() && before.node(**it).is_none();
        if let Some(unknown) = lost.iter().find(is_unknown) {
            return Err(QuorumRecoveryError::UnknownNode(*unknown));
        }
        let risks = state.recover_quorum(local.node, &lost, id)?;
        let after = state.image();
        let named = risks.into_iter().filter_map(|(id, risk)| {
            let topic = Arc::clone(&after.topic_by_id(id.topic)?.name);
            Some((risk, topic, id.partition))
        });
        let mut at_risk: Vec<_> = named.collect();
        at_risk.sort();
        let kept = nodes_with(&after, VotingRole::Learner);
        let active_mirrors = after.mirrors().filter(|it| it.is_active());
        Ok(Some(Self {
            last_entry,
            lost,
            partitions: after.partitions().count(),
            at_risk,
            mirrors: active_mirrors.map(|it| Arc::clone(&it.name)).collect(),
            has_object_store: after.timeline_claim().is_some() && !after.is_read_only_restore(),
            raised_version: Some(after.cluster_version())
                .filter(|it| *it > before.cluster_version()),
            snapshot: SnapshotFile {
                index: after.index(),
                term,
                members: ConfState {
                    voters: vec![RaftId::of(local.node).0],
                    learners: kept.iter().map(|it| RaftId::of(*it).0).collect(),
                    ..ConfState::default()
                },
                state: snapshot::encode(&after).into(),
            },
            kept,
        }))
    }

    /// Makes the recovery durable. The node must have been stopped since the log was read.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), RaftError> {
        snapshot_file::write(disk, dir, &self.snapshot)
    }
}

fn nodes_with(image: &Image, role: VotingRole) -> BTreeSet<NodeId> {
    let roles = image.voting_roles().filter(|it| it.1 == role);
    roles.map(|(node, _)| node).collect()
}

/// Applies all entries, also those that the node does not know to be committed. The lost voters may have
/// committed them, and answered their proposers.
fn replay(log: StoredLog) -> Result<State, RaftError> {
    let index = log.snapshot.index;
    let image = snapshot::decode(log.snapshot.state)
        .map_err(|source| RaftError::Undecodable { index, source })?;
    let mut state = State::new(image);
    let mut roles: BTreeMap<_, _> = voting_roles(&log.snapshot.members).into_iter().collect();
    state.set_voting_roles(roles.clone());
    for entry in log.entries {
        let index = entry.index;
        if entry.entry_type == EntryType::EntryNormal && !entry.data.is_empty() {
            let command = codec::decode(entry.data)
                .map_err(|source| RaftError::Undecodable { index, source })?;
            state.apply(index, command);
            continue;
        }
        state.skip(index);
        for (kind, id) in member_changes(&entry).map_err(raft::Error::CodecError)? {
            let Some(node) = RaftId(id).node() else {
                continue;
            };
            match kind {
                ConfChangeType::AddNode => roles.insert(node, VotingRole::Voter),
                ConfChangeType::AddLearnerNode => roles.insert(node, VotingRole::Learner),
                ConfChangeType::RemoveNode => roles.remove(&node),
            };
            state.set_voting_roles(roles.clone());
        }
    }
    Ok(state)
}

fn member_changes(entry: &Entry) -> protobuf::ProtobufResult<Vec<(ConfChangeType, u64)>> {
    Ok(match entry.entry_type {
        EntryType::EntryNormal => Vec::new(),
        EntryType::EntryConfChange => {
            let change = ConfChange::parse_from_bytes(&entry.data)?;
            vec![(change.change_type, change.node_id)]
        }
        EntryType::EntryConfChangeV2 => {
            let changes = ConfChangeV2::parse_from_bytes(&entry.data)?.changes;
            let changes = changes.iter().map(|it| (it.change_type, it.node_id));
            changes.collect()
        }
    })
}
