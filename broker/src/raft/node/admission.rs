//! How the leader decides whether a node may join the metadata plane.
//!
//! The node may come with another data directory than the member that has its id. Then either the
//! member's disk was wiped, or this is a second process with the same id. The leader distinguishes
//! them by whether it still hears the member: as long as it does, the other process is refused. A
//! wiped voter must be removed before it can join again, because the entries and votes in its old
//! directory are lost.
//!
//! A node that has lost only its log comes with the same directory, and stays a member. The leader
//! commits an entry without it, which the node must have before it votes again ([`CatchUp`]).

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use tokio::sync::oneshot;

use super::RaftNode;
use crate::metadata::{
    Command, Member, MetadataPlane as _, Outcome, ProposeError, Refused, TargetRole,
};
use crate::raft::discovery::Readmission;
use crate::raft::driver_input::DriverInput;
use crate::raft::peers::MemberId;
use crate::raft::storage::CatchUp;

static DUPLICATE_IDS: RateLimitedLog = RateLimitedLog::new("node ids that are in use");

/// A member that was silent for this long is considered gone when its id comes with another data
/// directory.
const GONE_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::raft) enum JoinDecision {
    /// The node is a member now. These are all members.
    Admitted(Vec<Member>),
    /// The same for a node that has lost its log.
    Readmitted(Readmission),
    /// This node does not lead. The leader that it knows, if any.
    NotLeader(Option<Member>),
    /// Another process with this node id is running.
    NodeIdInUse {
        heard_ago: Duration,
        address: String,
    },
    /// The member that had this node id is being removed. The node should ask again.
    OldMemberLeaving {
        /// Whether that member was to vote. If so, the new one should ask to vote.
        was_voter: bool,
    },
    /// The member that had this node id cannot be removed.
    Refused(Refused),
}

impl RaftNode {
    pub(in crate::raft) async fn admit(
        &self,
        id: MemberId,
        address: String,
        vote: bool,
    ) -> Result<JoinDecision, ProposeError> {
        let image = self.image();
        if self.leadership.borrow().is_none() {
            let leader = self.leader().and_then(|leader| image.member(leader));
            return Ok(JoinDecision::NotLeader(
                leader
                    .filter(|leader| leader.node != self.local.node)
                    .cloned(),
            ));
        }
        match image.member(id.node) {
            Some(member) if member.target == TargetRole::Removed => {
                return Ok(JoinDecision::OldMemberLeaving { was_voter: false });
            }
            Some(member) if member.directory != id.directory => {
                return self.replace_member(member, id, address).await;
            }
            _ => {}
        }
        let admitted = self
            .propose(Command::AdmitMember {
                node: id.node,
                directory: id.directory,
                address,
                vote,
            })
            .await?;
        if admitted != Outcome::Done {
            // Another command has changed this member meanwhile.
            return Ok(JoinDecision::OldMemberLeaving { was_voter: false });
        }
        Ok(JoinDecision::Admitted(
            self.image().all_members().cloned().collect(),
        ))
    }

    /// Like `admit`, for a node that has lost its log, and sends no Raft messages until it has the
    /// answer.
    pub(in crate::raft) async fn readmit(
        &self,
        id: MemberId,
        address: String,
        vote: bool,
    ) -> Result<JoinDecision, ProposeError> {
        let (answer, answered) = oneshot::channel();
        let node = id.node;
        self.inputs
            .send(DriverInput::ForgetProgress { node, answer })
            .map_err(|_stopped| ProposeError::Stopping)?;
        let Some(term) = answered.await.map_err(|_stopped| ProposeError::Stopping)? else {
            return Ok(JoinDecision::NotLeader(None));
        };
        Ok(match self.admit(id, address, vote).await? {
            JoinDecision::Admitted(members) if *self.leadership.borrow() == Some(term) => {
                tracing::warn!(
                    node = node.get(),
                    "a node has lost its metadata, and gets it again"
                );
                let index = self.image().index();
                let catch_up = CatchUp { term, index };
                JoinDecision::Readmitted(Readmission { members, catch_up })
            }
            // Another leader may have committed the entry, and still counts on the lost log.
            JoinDecision::Admitted(_) => JoinDecision::NotLeader(None),
            other => other,
        })
    }

    /// Removes a member whose id now comes with another data directory, unless its process is still
    /// running.
    async fn replace_member(
        &self,
        member: &Member,
        id: MemberId,
        address: String,
    ) -> Result<JoinDecision, ProposeError> {
        let node = id.node.get();
        let heard_ago = self.silence_of(id.node).await?;
        if heard_ago < self.local.timeout_scale.of(GONE_AFTER) || id.node == self.local.node {
            if let Some(line) = DUPLICATE_IDS.line() {
                let left_out = line.left_out();
                tracing::warn!(
                    node,
                    address,
                    left_out,
                    "refused a second process with the same node id"
                );
            }
            return Ok(JoinDecision::NodeIdInUse {
                heard_ago,
                address: member.address.clone(),
            });
        }
        let removal = Command::RemoveMember {
            node: id.node,
            directory: member.directory,
        };
        if let Some(why) = self.propose(removal).await?.refused() {
            return Ok(JoinDecision::Refused(why));
        }
        tracing::warn!(
            node,
            address,
            "a node came back with another data directory: removing its old member"
        );
        Ok(JoinDecision::OldMemberLeaving {
            was_voter: member.target == TargetRole::Voter,
        })
    }

    async fn silence_of(&self, node: NodeId) -> Result<Duration, ProposeError> {
        let (answer, answered) = oneshot::channel();
        self.inputs
            .send(DriverInput::SilenceOf { node, answer })
            .map_err(|_stopped| ProposeError::Stopping)?;
        let silence = answered.await.map_err(|_stopped| ProposeError::Stopping)?;
        // Without the leadership this node does not know. Zero makes the joining node ask again.
        Ok(silence.unwrap_or(Duration::ZERO))
    }
}
