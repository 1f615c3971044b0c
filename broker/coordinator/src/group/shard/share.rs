//! Requests to share groups.

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::GroupCoordinatorShard;
use crate::group::modern::{GroupError, JOIN_EPOCH};
use crate::group::share::{
    ShareGroup, ShareGroupDescription, ShareHeartbeatRequest, ShareHeartbeatResponse, StateChange,
    StateRequest,
};
use crate::runtime::{CurrentTime, Reply, respond};

type GroupReply<T> = Reply<Result<T, GroupError>>;

#[derive(Debug)]
pub enum ShareGroupRequest {
    Heartbeat(ShareHeartbeatRequest, GroupReply<ShareHeartbeatResponse>),
    Describe(GroupReply<ShareGroupDescription>),
    StartStateChange(StateRequest, GroupReply<StateChange>),
    FinishStateChange {
        change: StateChange,
        has_succeeded: bool,
        reply: GroupReply<()>,
    },
}

impl ShareGroupRequest {
    pub(super) fn reject(self, error: ErrorCode) {
        match self {
            Self::Heartbeat(_, reply) => respond(reply, Err(error.into())),
            Self::Describe(reply) => respond(reply, Err(error.into())),
            Self::StartStateChange(_, reply) => respond(reply, Err(error.into())),
            Self::FinishStateChange { reply, .. } => respond(reply, Err(error.into())),
        }
    }
}

impl GroupCoordinatorShard {
    pub(super) fn share_request(
        &mut self,
        id: &Arc<str>,
        request: ShareGroupRequest,
        now: CurrentTime,
    ) {
        match request {
            ShareGroupRequest::Heartbeat(request, reply) => {
                let create = request.epoch == JOIN_EPOCH;
                if let Err(error) = self.admit_heartbeat(id, create, &request.member_id, now) {
                    return respond(reply, Err(error));
                }
                self.write_modern(id, create, now, reply, |group: &mut ShareGroup, cx| {
                    group.heartbeat(cx, &request)
                });
            }
            ShareGroupRequest::Describe(reply) => {
                self.write_modern(id, false, now, reply, |group: &mut ShareGroup, _| {
                    Ok(group.describe())
                });
            }
            ShareGroupRequest::StartStateChange(request, reply) => {
                let create =
                    matches!(&request, StateRequest::Reset(offsets) if !offsets.is_empty());
                let result =
                    self.with_modern_group(id, create, now, |group: &mut ShareGroup, cx| {
                        group.request_state_change(cx, request)
                    });
                // Like a commit without membership. Otherwise a mirror would undo the change.
                if create && result.is_ok() {
                    self.promote_used(id, now);
                }
                self.respond_when_committed(reply, result);
            }
            ShareGroupRequest::FinishStateChange {
                change,
                has_succeeded,
                reply,
            } => {
                self.write_modern(id, false, now, reply, |group: &mut ShareGroup, cx| {
                    group.finish_state_change(cx, &change, has_succeeded)
                });
            }
        }
    }
}
