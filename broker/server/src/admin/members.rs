//! Changes of the Raft group: voters and learners, removed nodes, and the next leader.

use chronik_base::ids::NodeId;
use chronik_core::metadata::{Command, Refused, VotingRole};
use tonic::Status;
use uuid::Uuid;

use super::proposals::node_id;
use super::proto;
use super::refusal::refusal;
use super::service::AdminService;

impl AdminService {
    /// Makes a member a voter.
    pub(super) async fn promote(&self, request: proto::PromoteVoterRequest) -> Result<(), Status> {
        let node = node_id(request.node)?;
        let attempt = format!("promote node {node}");
        let directory = match &request.directory {
            Some(text) => Uuid::parse_str(text).map_err(|why| {
                Status::invalid_argument(format!(
                    "{attempt}: {text} is not the UUID of a data directory: {why}"
                ))
            })?,
            None => self.directory_of(&attempt, node)?,
        };
        let role = VotingRole::Voter;
        self.set_voting_role(&attempt, node, directory, role, request.operator_epoch)
            .await
    }

    /// Makes a member a learner.
    pub(super) async fn demote(&self, request: proto::DemoteVoterRequest) -> Result<(), Status> {
        let node = node_id(request.node)?;
        let attempt = format!("demote node {node}");
        let directory = self.directory_of(&attempt, node)?;
        let role = VotingRole::Learner;
        self.set_voting_role(&attempt, node, directory, role, request.operator_epoch)
            .await
    }

    /// Changes the role of a member, and waits until it has the new one.
    async fn set_voting_role(
        &self,
        attempt: &str,
        node: NodeId,
        directory: Uuid,
        role: VotingRole,
        operator_epoch: Option<u64>,
    ) -> Result<(), Status> {
        let command = Command::SetMemberVote {
            node,
            directory,
            vote: role == VotingRole::Voter,
        };
        self.propose(attempt, operator_epoch, command).await?;
        self.wait_for_members(attempt, |image| image.voting_role(node) == Some(role))
            .await
    }

    fn directory_of(&self, attempt: &str, node: NodeId) -> Result<Uuid, Status> {
        let image = self.image();
        let member = image
            .member(node)
            .ok_or_else(|| refusal(attempt, Refused::UnknownMember))?;
        Ok(member.directory)
    }

    /// Unregisters a node, then removes it from the Raft group. If an earlier request failed after
    /// the first step, this one makes the second. `operator_epoch` is the epoch of the Kubernetes
    /// operator's lease, if the operator is the caller.
    pub(super) async fn remove(
        &self,
        node: NodeId,
        operator_epoch: Option<u64>,
    ) -> Result<(), Status> {
        let attempt = format!("remove node {node}");
        let unregister = Command::UnregisterNode {
            node,
            only_if_empty: true,
        };
        let unregistered = self
            .try_propose(&attempt, operator_epoch, unregister)
            .await?;
        let image = self.image();
        let Some(member) = image.member(node) else {
            // The node is not in the Raft group, so there is no second step.
            return unregistered.map(drop).map_err(|why| refusal(&attempt, why));
        };
        match unregistered {
            Ok(_) | Err(Refused::UnknownNode) => {}
            Err(why) => return Err(refusal(&attempt, why)),
        }
        let remove = Command::RemoveMember {
            node,
            directory: member.directory,
        };
        self.propose(&attempt, operator_epoch, remove).await?;
        self.wait_for_members(&attempt, |image| image.member(node).is_none())
            .await
    }

    /// Chooses the target of a leadership transfer that names none.
    pub(super) async fn successor(&self, attempt: &str) -> Result<NodeId, Status> {
        let status = self.options.quorum.describe().await;
        status.successor(&self.image()).ok_or_else(|| {
            Status::failed_precondition(format!(
                "{attempt}: no other voter is alive; see: chronik cluster voters"
            ))
        })
    }
}
