//! Mirrors: which topics copy another cluster, and the commands that change this.
//!
//! Raft sees only changes of state. A partition's progress is the end of its log, and the source's
//! address and credentials are in files. The rules that comments here cite are those in
//! `docs/internals/mirroring.md`.
//!
//! - `spec`: what a mirror copies, and the names that it may have
//! - `topic`: the state of a mirror topic
//! - `marks`: what mirroring adds to a partition's registration
//! - `command`: the changes that can be proposed
//! - `image`: all of this in an image

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, ProducerId, TopicId};
use chronik_base::security::acl::AclBinding;
use chronik_base::security::quota::{QuotaEntity, QuotaKey};

mod command;
mod image;
mod marks;
mod spec;
mod topic;

pub use command::{
    MirrorChange, MirrorCommand, NewMirrorTopic, PartitionChange, PartitionChangeKind,
    VerifiedTopic,
};
pub(super) use image::Mirrors;
pub use marks::{LogReset, MirrorMarks, Takeover, WriteFence};
pub use spec::{InvalidMirror, MirrorSpec, NameFilter, check_mirror_name, is_local_setting};
pub use topic::{MirrorState, MirrorTopic, PartitionFailure, TopicFailure};

/// How far a mirror partition's leader epoch is raised above the source's (rule 5).
pub const EPOCH_MARGIN: i32 = 10;
/// What a promotion or a failover adds to the leader epoch (rule 22).
pub const TAKEOVER_EPOCHS: i32 = 10_000;
/// The highest leader epoch that a source can cause. The rest is for elections, takeovers and restores.
pub const MAX_RAISED_EPOCH: LeaderEpoch = LeaderEpoch::new(2_000_000_000);
/// How many mirrors a cluster can have.
pub const MAX_MIRRORS: usize = 100;
/// How many ACLs one mirror can create, and how many quotas.
pub const MAX_MIRRORED_RIGHTS: usize = 100_000;

/// The leader epoch for a partition whose source has this one (rule 5). `None` if it is too high.
pub fn epoch_above(source: LeaderEpoch) -> Option<LeaderEpoch> {
    let epoch = LeaderEpoch::new(source.get().checked_add(EPOCH_MARGIN)?);
    (epoch <= MAX_RAISED_EPOCH).then_some(epoch)
}

const LOWEST_RANDOM_PRODUCER_ID: u64 = 1 << 40;

/// Whether the id is from a cluster that counts from 0, so that others give it out too (rule 19).
pub fn is_low_producer_id(id: ProducerId) -> bool {
    id.get().unsigned_abs() < LOWEST_RANDOM_PRODUCER_ID
}

/// Turns random bits into a producer id between 2^40 and 2^53 (rule 19).
pub fn random_first_producer_id(random: u64) -> ProducerId {
    const LOWEST: u64 = LOWEST_RANDOM_PRODUCER_ID;
    // JavaScript's numbers end at 2^53. The ids that follow the first have to fit too.
    const HIGHEST: u64 = (1 << 53) - LOWEST;
    ProducerId::new((LOWEST + random % (HIGHEST - LOWEST)) as i64)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorPhase {
    Running,
    /// Copies nothing, but keeps its names and its groups.
    Paused,
    /// All its topics and groups were promoted or failed over.
    Ended,
    /// Kept only while it has topics that are not stopped.
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    pub name: Arc<str>,
    /// Grows each time a mirror is created, or begun again. Groups are promoted for one id.
    pub id: u64,
    /// Rule 18.
    pub source_cluster_id: Arc<str>,
    pub spec: MirrorSpec,
    pub phase: MirrorPhase,
    /// Whether it has adopted a topic (rule 24). Then the source has its ACLs and quotas from here.
    pub has_adopted: bool,
    /// The ACLs and quotas that the mirror has created or claimed, and so may remove (rule 17).
    pub acls: Arc<BTreeSet<AclBinding>>,
    pub quotas: Arc<BTreeSet<(QuotaEntity, QuotaKey)>>,
    /// The topics for which an ACL may deny writes at the source. One that is not `Stopping` was not
    /// promoted, and its ACL has to be removed (rule 20).
    pub acl_fences: Arc<BTreeSet<TopicId>>,
    /// The running promotion, or else the last one.
    pub promotion: Option<Promotion>,
}

/// One attempt to promote the topics that are `Stopping` (rule 21).
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are the options of a request"
)]
pub struct Promotion {
    /// Grows with each promotion.
    pub id: u64,
    pub deadline_ms: i64,
    /// Whether it includes the groups, and ends the mirror.
    pub ends_mirror: bool,
    /// Whether an ACL denies writes at the source, which a refusal has to remove (rule 20).
    pub fences_with_acl: bool,
    /// Whether such ACLs are created when the source's logs stand still, for the topics that can have one.
    pub fences_at_end: bool,
    /// Whether the logs may start above the source's (rule 21).
    pub accepts_loss: bool,
    pub state: PromotionState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PromotionState {
    Verifying,
    Promoted { notes: Vec<String> },
    Refused { obstacles: Vec<String> },
    Cancelled,
}

impl Mirror {
    /// The promotion that has neither succeeded nor failed yet.
    pub fn running_promotion(&self) -> Option<&Promotion> {
        let promotion = self.promotion.as_ref();
        promotion.filter(|it| it.state == PromotionState::Verifying)
    }

    /// Whether it is running or paused. Only then does it reserve the names that it includes.
    pub fn is_active(&self) -> bool {
        matches!(self.phase, MirrorPhase::Running | MirrorPhase::Paused)
    }

    /// Gives the running promotion, if there is one, its result.
    pub(super) fn end_promotion(&mut self, result: PromotionState) {
        let promotion = self.promotion.as_mut();
        if let Some(running) = promotion.filter(|it| it.state == PromotionState::Verifying) {
            running.state = result;
        }
    }
}
