//! The description of a group, for ConsumerGroupDescribe.

use std::sync::Arc;

use super::{ConsumerGroup, assignment_of};
use crate::group::modern::{ModernContext, ModernGroup as _};
use crate::group::records::Assignment;
use crate::group::records::consumer::ConsumerMemberMetadata;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<ConsumerMemberDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    pub id: Arc<str>,
    pub epoch: i32,
    pub metadata: ConsumerMemberMetadata,
    /// Includes the partitions that the member has not revoked yet.
    pub assignment: Assignment,
    pub target: Assignment,
}

impl ConsumerGroup {
    pub(crate) fn describe(&self, cx: &ModernContext<'_>) -> ConsumerGroupDescription {
        let members = self
            .members
            .iter()
            .map(|(id, member)| ConsumerMemberDescription {
                id: id.clone(),
                epoch: member.current.epoch,
                metadata: member.metadata.clone(),
                assignment: assignment_of(member.current.owned()),
                target: self.target_of(id).clone(),
            });
        ConsumerGroupDescription {
            state: self.state_name(),
            epoch: self.metadata.epoch,
            assignment_epoch: self.target_metadata.epoch,
            assignor: self.assignor(cx).name(),
            members: members.collect(),
        }
    }
}
