//! The rules about members that consumer groups and streams groups share (rules offset-fencing and
//! heartbeat-epochs).

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_config::BrokerConfig;
use chronik_protocol::ErrorCode;

use super::{Committer, GroupError, ModernContext, ModernGroup, STATIC_LEAVE_EPOCH};

pub(crate) trait ModernMember {
    fn instance_id(&self) -> Option<&str>;

    fn epoch(&self) -> i32;

    /// Whether the member uses the classic protocol.
    fn is_classic(&self) -> bool;
}

pub(crate) trait Membership: ModernGroup {
    type Member: ModernMember;

    fn members(&self) -> &BTreeMap<Arc<str>, Self::Member>;

    fn max_size(broker: &BrokerConfig) -> i32;

    /// The id of the member with an instance id.
    fn static_member(&self, instance: Option<&str>) -> Option<&Arc<str>> {
        let instance = instance?;
        let mut members = self.members().iter();
        members.find_map(|(id, member)| (member.instance_id() == Some(instance)).then_some(id))
    }

    /// The member that a request comes from. With an instance id, it must be the newest member of
    /// this instance.
    fn requester(&self, id: &str, instance: Option<&str>) -> Result<&Self::Member, GroupError> {
        if let Some(member) = self.members().get(id)
            && (instance.is_none() || member.instance_id() == instance)
        {
            return Ok(member);
        }
        Err(match self.static_member(instance) {
            Some(newer) => GroupError::new(
                ErrorCode::FencedInstanceId,
                format!("Member {newer} has taken over the instance id of member {id}."),
            ),
            None => GroupError::new(
                ErrorCode::UnknownMemberId,
                format!("The group has no member {id}."),
            ),
        })
    }

    fn check_room(
        &self,
        cx: &ModernContext<'_>,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), GroupError> {
        let max_size = Self::max_size(cx.broker) as usize;
        if self.members().len() < max_size
            || self.members().contains_key(id)
            || self.static_member(instance).is_some()
        {
            return Ok(());
        }
        let name = self.group_type().name();
        let message = format!("The group is full: group.{name}.max.size is {max_size}.");
        Err(GroupError::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// The static member whose place a joining member takes. It must have left, unless it uses the
    /// classic protocol, in which static members never say so.
    fn replaced_member(
        &self,
        id: &Arc<str>,
        instance: Option<&str>,
    ) -> Result<Option<Arc<str>>, GroupError> {
        let Some(holder) = self.static_member(instance) else {
            return Ok(None);
        };
        let member = &self.members()[holder];
        if member.is_classic() || member.epoch() == STATIC_LEAVE_EPOCH {
            Ok(Some(holder.clone()))
        } else if holder == id {
            // The member was fenced, or has missed the response to its join. Kafka refuses it, which
            // ends the consumer.
            Ok(None)
        } else {
            let message =
                format!("Member {holder} has this instance id, and has not left the group.");
            Err(GroupError::new(ErrorCode::UnreleasedInstanceId, message))
        }
    }

    /// The member whose epoch a commit must be checked against. `None` if the commit needs none.
    fn committing_member(
        &self,
        committer: &Committer<'_>,
    ) -> Result<Option<&Self::Member>, ErrorCode> {
        if (committer.epoch < 0 && self.members().is_empty())
            || (committer.is_transactional && committer.is_anonymous())
        {
            return Ok(None);
        }
        let member = self
            .members()
            .get(committer.member_id)
            .ok_or(ErrorCode::UnknownMemberId)?;
        if committer.is_transactional || member.is_classic() || committer.supports_member_epoch {
            Ok(Some(member))
        } else {
            Err(ErrorCode::UnsupportedVersion)
        }
    }
}
