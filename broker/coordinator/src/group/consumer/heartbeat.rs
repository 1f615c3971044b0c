//! ConsumerGroupHeartbeat: a member joins, shows that it is alive, or leaves
//! (rule heartbeat-epochs).

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_config::BrokerConfig;
use chronik_protocol::ErrorCode;

use super::assignor::Assignor;
use super::membership::{MemberUpdate, given_or_new_id};
use super::{ConsumerGroup, Record, TopicFilter, assignment_of, partitions_of};
use crate::group::modern::{
    GroupError, JOIN_EPOCH, LEAVE_EPOCH, Membership, ModernContext, STATIC_LEAVE_EPOCH,
};
use crate::group::records::Assignment;
use crate::group::records::consumer::{ConsumerMemberMetadata, CurrentAssignment};

/// A ConsumerGroupHeartbeat request. `None` stands for a value that has not changed.
#[derive(Debug, Clone, Default)]
pub struct ConsumerHeartbeatRequest {
    pub group: Arc<str>,
    /// Empty if the coordinator is to choose it, which only version 0 allows.
    pub member_id: Arc<str>,
    pub epoch: i32,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// An empty expression removes the former one.
    pub regex: Option<Arc<str>>,
    /// `None` if there is no authorizer.
    pub topic_filter: Option<TopicFilter>,
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member owns.
    pub owned: Option<Assignment>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerHeartbeatResponse {
    pub member_id: Arc<str>,
    pub epoch: i32,
    /// 0 if the member has left.
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member may use. `None` if they have not changed.
    pub assignment: Option<Assignment>,
}

impl ConsumerHeartbeatRequest {
    /// Makes the checks that do not depend on the group.
    pub fn validate(&self, version: i16, broker: &BrokerConfig) -> Result<(), GroupError> {
        let is_blank = |text: &Arc<str>| text.trim().is_empty();
        let needs_id = version >= 1 || self.epoch > JOIN_EPOCH || self.epoch == LEAVE_EPOCH;
        let is_join = self.epoch == JOIN_EPOCH;
        let refuse_if = |is_invalid: bool, message: &str| {
            if is_invalid {
                Err(GroupError::new(ErrorCode::InvalidRequest, message))
            } else {
                Ok(())
            }
        };
        refuse_if(
            needs_id && is_blank(&self.member_id),
            "The member id is empty.",
        )?;
        refuse_if(is_blank(&self.group), "The group id is empty.")?;
        refuse_if(
            self.instance_id.iter().any(is_blank),
            "The instance id is empty.",
        )?;
        refuse_if(self.rack_id.iter().any(is_blank), "The rack id is empty.")?;
        refuse_if(
            is_join && !self.is_full(),
            "A member must join with a rebalance timeout, a subscription and a list of partitions.",
        )?;
        refuse_if(
            is_join && self.owned.iter().any(|owned| !owned.is_empty()),
            "A member that joins must not own partitions.",
        )?;
        refuse_if(
            self.epoch == STATIC_LEAVE_EPOCH && self.instance_id.is_none(),
            "Member epoch -2 needs an instance id.",
        )?;
        refuse_if(
            self.epoch < STATIC_LEAVE_EPOCH,
            "The member epoch is below -2.",
        )?;
        let Some(assignor) = self.assignor.as_deref() else {
            return Ok(());
        };
        let enabled: Vec<_> = Assignor::enabled(broker)
            .into_iter()
            .map(Assignor::name)
            .collect();
        if enabled.contains(&assignor) {
            return Ok(());
        }
        let message = format!(
            "There is no assignor {assignor}. Use one of: {}.",
            enabled.join(", ")
        );
        Err(GroupError::new(ErrorCode::UnsupportedAssignor, message))
    }

    /// Whether the request has all fields. Clients send them to join, and after an error.
    fn is_full(&self) -> bool {
        self.rebalance_timeout_ms.is_some()
            && (self.topics.is_some() || self.regex.is_some())
            && self.owned.is_some()
    }

    fn check_epoch(&self, current: &CurrentAssignment) -> Result<(), GroupError> {
        let is_assigned = |owned| partitions_of(owned).all(|it| current.assigned.contains_key(&it));
        let has_missed_response = self.epoch < current.epoch
            && self.epoch == current.previous_epoch
            && self.owned.as_ref().is_some_and(is_assigned);
        if self.epoch == current.epoch || has_missed_response {
            return Ok(());
        }
        let message = format!(
            "The member's epoch is {}, not {}. It must give up its partitions and join again.",
            current.epoch, self.epoch
        );
        Err(GroupError::new(ErrorCode::FencedMemberEpoch, message))
    }

    /// The member's metadata after this request.
    fn updated(&self, former: ConsumerMemberMetadata) -> ConsumerMemberMetadata {
        ConsumerMemberMetadata {
            instance_id: self.instance_id.clone().or(former.instance_id),
            rack_id: self.rack_id.clone().or(former.rack_id),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics: self.topics.clone().unwrap_or(former.topics),
            regex: self.regex.clone().unwrap_or(former.regex),
            rebalance_timeout_ms: self
                .rebalance_timeout_ms
                .unwrap_or(former.rebalance_timeout_ms),
            assignor: self.assignor.clone().or(former.assignor),
            classic: None,
        }
    }
}

impl ConsumerGroup {
    /// Handles a validated request. Changes nothing if it fails.
    pub(crate) fn heartbeat(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &ConsumerHeartbeatRequest,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        if request.epoch < JOIN_EPOCH {
            return self.leave(cx, request);
        }
        let id = given_or_new_id(cx, &request.member_id);
        let instance = request.instance_id.as_deref();
        self.check_room(cx, &id, instance)?;
        let replaced = if request.epoch == JOIN_EPOCH {
            self.replaced_member(&id, instance)?
        } else {
            request.check_epoch(&self.requester(&id, instance)?.current)?;
            None
        };
        let former = self
            .members
            .get(replaced.as_ref().unwrap_or(&id))
            .cloned()
            .unwrap_or_default();
        let update = MemberUpdate {
            id: &id,
            replaced,
            metadata: request.updated(former.metadata),
            owned: request.owned.as_ref(),
            topic_filter: request.topic_filter.clone(),
        };
        self.update_member(cx, update)?;
        let CurrentAssignment {
            epoch, assigned, ..
        } = &self.members[&id].current;
        let needs_assignment = request.is_full() || *assigned != former.current.assigned;
        Ok(ConsumerHeartbeatResponse {
            member_id: id,
            epoch: *epoch,
            heartbeat_interval_ms: cx.config.consumer_heartbeat_interval_ms,
            assignment: needs_assignment.then(|| assignment_of(assigned.keys())),
        })
    }

    fn leave(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &ConsumerHeartbeatRequest,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        let id = &request.member_id;
        let member = self.requester(id, request.instance_id.as_deref())?;
        if request.epoch == STATIC_LEAVE_EPOCH {
            // The successor owns the assigned partitions from its first epoch on.
            let mut current = member.current.clone();
            current.epoch = STATIC_LEAVE_EPOCH;
            current.pending_revocation.clear();
            current
                .assigned
                .values_mut()
                .for_each(|since| *since = JOIN_EPOCH);
            self.write(cx, Record::Current(id.clone(), Some(current)));
            self.update_revocation_timer(cx, id);
        } else {
            self.remove_member(cx, id);
            self.raise_epoch(cx);
        }
        Ok(ConsumerHeartbeatResponse {
            member_id: id.clone(),
            epoch: request.epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }
}
