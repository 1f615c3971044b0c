//! The description of a group, for DescribeGroups.

use std::sync::Arc;

use bytes::Bytes;

use super::{ClassicGroup, ClassicGroupState};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub state: &'static str,
    pub protocol_type: Arc<str>,
    /// The protocol if the group is stable, and otherwise empty.
    pub protocol: Arc<str>,
    pub members: Vec<MemberDescription>,
}

/// A member. The metadata is empty unless the group is stable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDescription {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

impl ClassicGroup {
    pub(crate) fn describe(&self) -> GroupDescription {
        let protocol = self
            .protocol
            .clone()
            .filter(|_| self.state == ClassicGroupState::Stable);
        let members = self.members.values().map(|member| MemberDescription {
            member_id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: protocol
                .as_deref()
                .map_or_default(|name| member.metadata(name)),
            assignment: member.assignment.clone(),
        });
        GroupDescription {
            state: self.state.name(),
            protocol_type: self.protocol_type.clone().unwrap_or_else(|| "".into()),
            members: members.collect(),
            protocol: protocol.unwrap_or_else(|| "".into()),
        }
    }
}
