//! A heartbeat and its result, and the checks that need no group.

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::{
    Endpoint, EndpointPartitions, KeyValues, Status, StreamsMemberMetadata, TaskOffsets, Tasks,
    TopicInfo, Topology, topology,
};
use crate::group::modern::{GroupError, JOIN_EPOCH, STATIC_LEAVE_EPOCH};

/// `None` means that a field is the same as in the last heartbeat (rule heartbeat-epochs).
#[derive(Debug, Clone, Default)]
pub struct StreamsHeartbeat {
    pub group_id: Arc<str>,
    pub member_id: Arc<str>,
    pub epoch: i32,
    /// The epoch of the endpoints that the member knows.
    pub endpoint_epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<Arc<Topology>>,
    pub owned: Option<Tasks>,
    pub process_id: Option<Arc<str>>,
    pub endpoint: Option<Endpoint>,
    pub client_tags: Option<KeyValues>,
    pub offsets: Option<TaskOffsets>,
    pub end_offsets: Option<TaskOffsets>,
    pub shutdown_application: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsHeartbeatResult {
    pub epoch: i32,
    pub heartbeat_interval_ms: i32,
    pub statuses: Vec<Status>,
    /// `None` if the member knows its tasks.
    pub tasks: Option<Tasks>,
    pub endpoint_epoch: i32,
    /// `None` if the member knows them.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// The repartition and changelog topics that the caller must create.
    pub missing_topics: Arc<[TopicInfo]>,
}

impl StreamsHeartbeat {
    pub fn is_join(&self) -> bool {
        self.epoch == JOIN_EPOCH
    }

    /// Must pass before the heartbeat is given to a group.
    pub fn validate(&self) -> Result<(), GroupError> {
        let is_blank = |text: &str| text.trim().is_empty();
        let joins = self.is_join();
        let mistakes = [
            (is_blank(&self.member_id), "MemberId is empty."),
            (is_blank(&self.group_id), "GroupId is empty."),
            (
                self.instance_id.as_deref().is_some_and(is_blank),
                "InstanceId is empty.",
            ),
            (
                self.rack_id.as_deref().is_some_and(is_blank),
                "RackId is empty.",
            ),
            (self.epoch < STATIC_LEAVE_EPOCH, "MemberEpoch is below -2."),
            (
                self.epoch == STATIC_LEAVE_EPOCH && self.instance_id.is_none(),
                "MemberEpoch -2 needs an InstanceId.",
            ),
            (
                joins && self.rebalance_timeout_ms.is_none(),
                "A joining member must send RebalanceTimeoutMs.",
            ),
            (
                joins && !self.owned.as_ref().is_some_and(Tasks::is_empty),
                "A joining member must send empty lists of tasks.",
            ),
            (
                joins != self.topology.is_some(),
                "A member must send its topology when it joins, and only then.",
            ),
        ];
        if let Some((_, message)) = mistakes.into_iter().find(|(is_made, _)| *is_made) {
            return Err(GroupError::new(ErrorCode::InvalidRequest, message));
        }
        self.topology.as_deref().map_or(Ok(()), topology::validate)
    }

    /// Returns the metadata of the member after this heartbeat.
    pub(super) fn update(&self, old: StreamsMemberMetadata) -> StreamsMemberMetadata {
        StreamsMemberMetadata {
            instance_id: self.instance_id.clone().or(old.instance_id),
            rack_id: self.rack_id.clone().or(old.rack_id),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self
                .rebalance_timeout_ms
                .unwrap_or(old.rebalance_timeout_ms),
            topology_epoch: self
                .topology
                .as_ref()
                .map_or(old.topology_epoch, |it| it.epoch),
            process_id: self.process_id.clone().unwrap_or(old.process_id),
            // A member that joins without an endpoint has none.
            endpoint: self
                .endpoint
                .clone()
                .or(old.endpoint.filter(|_| !self.is_join())),
            client_tags: self.client_tags.clone().unwrap_or(old.client_tags),
        }
    }
}
