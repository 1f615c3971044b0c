//! The metadata plane's replicated state and its controller. There is no I/O here: `raft/`
//! replicates the commands and stores the state.
//!
//! In reading order:
//! - [`topology`]: the nodes, topics and partitions of a cluster
//! - [`partitions`]: how a topic keeps its partitions
//! - [`damage`]: the replicas that are damaged
//! - [`degradation`]: the nodes on which no application should wait
//! - [`topic_names`]: the names that topics may have
//! - [`command`] and [`outcome`]: the changes that can be proposed, and their results
//! - `propose`: proposes a command and waits for its outcome
//! - `audit`: does the same for changes of credentials, ACLs and quotas, and logs them
//! - [`state`]: the state machine that applies commands
//! - [`image`]: the immutable snapshot of the state that the rest of the broker reads
//! - [`endpoints`]: the addresses of the nodes for the clients of each listener
//! - [`features`]: the feature levels, by which clients choose their protocol
//! - [`membership`] and [`quorum`]: the members of the Raft group
//! - [`quorum_recovery`]: what remains of the loss of most voters
//! - [`timeline`], [`remote`] and [`restore`]: backups, the logs in the object store, and the image
//!   that is made from a backup
//! - `backup_check`: what the last check of the backups has found
//! - [`mirror`]: the topics that copy another cluster
//! - [`codec`] and [`snapshot`]: the encoding of commands and of the whole state
//! - [`spread`]: the rule by which replicas are spread over racks
//! - [`safety`], [`placement`] and [`fill`]: decisions that are made before a command is proposed
//! - [`balance`] and [`rebalance`]: a plan that balances the load, and its state while it is executed
//! - [`rebuild`]: the absent node whose replicas move to other nodes
//! - [`heartbeat`] and [`controller`]: failure detection, elections and drains
//! - [`clocks`]: compares the clocks that heartbeats report
//! - [`replication_quota`]: the rate limits of replication, which are dynamic settings
//!
//! The rules that comments cite by their number are those in `docs/internals/replication.md`.

use std::pin::Pin;
use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::timeouts::TimeoutScale;

pub mod audit;
mod backup_check;
pub mod balance;
mod capability;
pub mod clocks;
pub mod codec;
pub mod command;
pub mod controller;
pub mod damage;
pub mod degradation;
pub mod deletion_protection;
mod election;
pub mod endpoints;
pub mod features;
pub mod fill;
mod first_epochs;
pub mod heartbeat;
pub mod image;
pub mod membership;
pub mod mirror;
pub mod outcome;
pub mod partitions;
pub mod placement;
pub mod propose;
mod proto;
pub mod quorum;
pub mod quorum_recovery;
pub mod rebalance;
pub mod rebuild;
pub mod remote;
mod replica_limit;
pub mod replication;
pub mod replication_quota;
pub mod restore;
pub mod safety;
pub mod snapshot;
pub mod spread;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod timeline;
pub mod topic_names;
pub mod topology;

pub use backup_check::{BackupCheck, LostObject};
pub use capability::Capability;
pub use command::{
    AlterPartition, Command, ConfigChange, DirectoryReport, ElectionKind, Move, NewTopic,
    TopicPlacement,
};
pub use damage::{Damage, DamagedReplica, MAX_DAMAGED_RANGES};
pub use degradation::Degradation;
pub use endpoints::{ListenerEndpoints, ListenerId};
pub use features::{Feature, FeatureUpdate};
pub use heartbeat::{
    BrokenLinks, DiskState, FullDisks, Heartbeat, HeartbeatLink, HeartbeatReply, HeartbeatSink,
};
pub use image::{Image, TopicChange};
pub use membership::{
    Member, Members, Membership, MembershipError, PeerStatus, RaftRole, RaftStatus, TargetRole,
    VotingRole,
};
pub use outcome::{Outcome, Refused};
pub use quorum_recovery::{PartitionRisk, QuorumRecovery, generation_at};
pub use remote::{
    LeaderRecovery, MAX_REMOTE_COMMITS, ManifestLocation, ObjectId, PackId, PackSlot, RemoteChange,
    RemoteCommit, RemoteLog,
};
pub use replication::{DEFAULT_REPLICAS, MIN_INSYNC_REPLICAS, MinInsync};
pub use restore::RestoreCommand;
pub use safety::{QuorumSafety, StopSafety, is_safe_to_stop, leaders_left};
pub use state::State;
pub use timeline::{BackupId, BackupRecord, ClaimState, Timeline, TimelineClaim, TimelineCommand};
pub use topology::{
    ClusterVersion, ConfigResource, Drain, Endpoint, Node, OperatorLease, PartitionRegistration,
    Reassignment, StopGrant, Topic,
};

/// The reason for which a proposed command has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader answered in time. The command may or may not take effect.
    #[error("no metadata leader answered in time")]
    TimedOut,
    /// Another leader took over before the command was committed. The command has no effect and
    /// never will.
    #[error("the metadata leader changed before the command was committed")]
    LeaderChanged,
    /// The encoded command is larger than an entry of the metadata log may be.
    #[error("the command has {bytes} bytes, but the metadata log allows only {limit}")]
    TooLarge {
        /// The size of the encoded command.
        bytes: usize,
        /// The largest allowed size.
        limit: usize,
    },
    #[error("the node is stopping")]
    Stopping,
}

/// The future that `MetadataPlane::propose` returns.
pub type Proposal<'a> = Pin<Box<dyn Future<Output = Result<Outcome, ProposeError>> + Send + 'a>>;

/// The interface to the metadata for the rest of the broker: it reads the image and proposes
/// commands. Implemented by `raft::RaftNode`.
pub trait MetadataPlane: Send + Sync {
    /// This node's current image.
    fn image(&self) -> Arc<Image>;
    /// Receives the latest image after each change. Intermediate images may be skipped, so use
    /// `Image::changed_topics` to find out what has changed.
    fn subscribe(&self) -> tokio::sync::watch::Receiver<Arc<Image>>;
    /// Proposes a command. Resolves once the command is applied on this node.
    fn propose(&self, command: Command) -> Proposal<'_>;
    /// Proposes a command on behalf of the leader of `term`. If another leader has taken over, this
    /// fails with `LeaderChanged` instead of forwarding the command, because the new leader may
    /// have newer information.
    fn propose_in(&self, term: u64, command: Command) -> Proposal<'_>;
    /// The node that leads the metadata plane, as far as this node knows.
    fn leader(&self) -> Option<NodeId>;
    /// If this node leads the metadata plane, the time since it last heard from a majority of the voters.
    fn quorum_silence(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// The nodes whose disks are full, as of this node's last heartbeat.
    fn full_disks(&self) -> Arc<FullDisks> {
        Arc::default()
    }

    /// For calls to other nodes.
    fn timeout_scale(&self) -> TimeoutScale {
        TimeoutScale::default()
    }

    /// As the controller last told this node.
    fn broken_links(&self) -> Arc<BrokenLinks> {
        Arc::default()
    }
}
