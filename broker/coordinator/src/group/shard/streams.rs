//! Requests to streams groups.

use std::sync::Arc;

use super::GroupCoordinatorShard;
use crate::group::modern::GroupError;
use crate::group::streams::{
    StreamsGroup, StreamsGroupDescription, StreamsHeartbeat, StreamsHeartbeatResult,
};
use crate::runtime::{CurrentTime, Reply, respond};

impl GroupCoordinatorShard {
    pub(super) fn streams_heartbeat(
        &mut self,
        request: &StreamsHeartbeat,
        reply: Reply<Result<StreamsHeartbeatResult, GroupError>>,
        now: CurrentTime,
    ) {
        let (id, create) = (&request.group_id, request.is_join());
        if let Err(error) = self.admit_heartbeat(id, create, &request.member_id, now) {
            return respond(reply, Err(error));
        }
        self.write_modern(id, create, now, reply, |group: &mut StreamsGroup, cx| {
            group.heartbeat(cx, request)
        });
    }

    pub(super) fn streams_describe(
        &mut self,
        id: &Arc<str>,
        reply: Reply<Result<StreamsGroupDescription, GroupError>>,
        now: CurrentTime,
    ) {
        self.write_modern(id, false, now, reply, |group: &mut StreamsGroup, cx| {
            Ok(group.describe(cx.image))
        });
    }
}
