//! Requests to consumer groups, and the change between classic and consumer groups
//! (rule group-migration).

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::GroupCoordinatorShard;
use super::group::Group;
use crate::group::classic::ClassicGroupState;
use crate::group::consumer::{
    ConsumerGroup, ConsumerGroupDescription, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse,
};
use crate::group::modern::{GroupError, JOIN_EPOCH, ModernContext};
use crate::runtime::{CurrentTime, Reply, respond};

impl GroupCoordinatorShard {
    pub(super) fn consumer_heartbeat(
        &mut self,
        request: &ConsumerHeartbeatRequest,
        reply: Reply<Result<ConsumerHeartbeatResponse, GroupError>>,
        now: CurrentTime,
    ) {
        let id = &request.group;
        let is_join = request.epoch == JOIN_EPOCH;
        if let Err(error) = self.admit_heartbeat(id, is_join, &request.member_id, now) {
            return respond(reply, Err(error));
        }
        if is_join
            && let Some(Some(result)) =
                self.with_context(id, now, |group, cx| group.maybe_upgrade(cx, request))
        {
            return self.respond_when_committed(reply, result);
        }
        self.write_modern(id, is_join, now, reply, |group: &mut ConsumerGroup, cx| {
            group.heartbeat(cx, request)
        });
    }

    pub(super) fn consumer_describe(
        &mut self,
        id: &Arc<str>,
        reply: Reply<Result<ConsumerGroupDescription, GroupError>>,
        now: CurrentTime,
    ) {
        self.write_modern(id, false, now, reply, |group: &mut ConsumerGroup, cx| {
            Ok(group.describe(cx))
        });
    }

    /// Passes a request of the classic protocol to a consumer group. `refusal` makes the response
    /// for an error.
    pub(super) fn classic_request_to_consumer_group<T: Send + 'static>(
        &mut self,
        id: &Arc<str>,
        now: CurrentTime,
        reply: Reply<T>,
        call: impl FnOnce(&mut ConsumerGroup, &mut ModernContext<'_>) -> Result<T, GroupError>,
        refusal: impl FnOnce(ErrorCode) -> T,
    ) {
        if self.has_too_many_waiting() {
            return respond(reply, refusal(ErrorCode::CoordinatorNotAvailable));
        }
        let result = self.with_modern_group(id, false, now, call);
        self.respond_when_committed(reply, result.unwrap_or_else(|error| refusal(error.code)));
    }
}

impl Group {
    /// Handles the heartbeat that joins a classic group with members. The group stays classic if
    /// the heartbeat is refused. `None` for any other group.
    fn maybe_upgrade(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &ConsumerHeartbeatRequest,
    ) -> Option<Result<ConsumerHeartbeatResponse, GroupError>> {
        let Self::Classic(classic) = self else {
            return None;
        };
        if matches!(
            classic.state(),
            ClassicGroupState::Empty | ClassicGroupState::Dead
        ) {
            return None;
        }
        Some(
            ConsumerGroup::upgrade(cx, classic, request).map(|(group, response)| {
                *self = Self::Modern(Box::new(group));
                response
            }),
        )
    }

    /// Makes a consumer group classic if only classic members are left. Returns whether it did.
    pub(super) fn maybe_downgrade(&mut self, cx: &mut ModernContext<'_>) -> bool {
        let consumer = self.downcast_mut::<ConsumerGroup>();
        let Some(classic) = consumer.and_then(|group| group.downgrade(cx)) else {
            return false;
        };
        *self = classic.into();
        true
    }
}
