//! A member of a classic group.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{JoinResponse, SyncResponse};
use crate::group::records::MemberMetadata;
use crate::runtime::{Reply, respond};

/// A member, with its requests that wait for a response.
#[derive(Debug)]
pub(crate) struct ClassicGroupMember {
    pub id: Arc<str>,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    /// The address in the form in which Java prints it: `/127.0.0.1`.
    pub client_host: Arc<str>,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    /// The protocols that the member supports, in order of preference, with its metadata for each.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    pub assignment: Bytes,
    /// Whether the member has not completed its first join yet. Until then it sends no heartbeats.
    pub is_new: bool,
    pub awaiting_join: Option<Reply<JoinResponse>>,
    pub awaiting_sync: Option<Reply<SyncResponse>>,
}

impl ClassicGroupMember {
    pub(crate) fn from_record(record: MemberMetadata, protocol: Arc<str>) -> Self {
        Self {
            id: record.member_id,
            instance_id: record.instance_id,
            client_id: record.client_id,
            client_host: record.client_host,
            session_timeout: millis(record.session_timeout_ms),
            rebalance_timeout: millis(record.rebalance_timeout_ms),
            protocols: vec![(protocol, record.subscription)],
            assignment: record.assignment,
            is_new: false,
            awaiting_join: None,
            awaiting_sync: None,
        }
    }

    pub(crate) fn to_record(&self, protocol: &str, assignment: Bytes) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout.as_millis() as i32,
            session_timeout_ms: self.session_timeout.as_millis() as i32,
            subscription: self.metadata(protocol),
            assignment,
        }
    }

    /// The metadata for a protocol. Empty if the member does not support the protocol.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols
            .iter()
            .find(|(name, _)| **name == *protocol)
            .map_or_default(|(_, bytes)| bytes.clone())
    }

    pub(crate) fn supports_protocol(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| **name == *protocol)
    }

    /// Whether the session can expire. It cannot while the member waits in a rebalance, unless the
    /// member is new.
    pub(crate) fn can_expire(&self) -> bool {
        self.is_new || (self.awaiting_join.is_none() && self.awaiting_sync.is_none())
    }

    /// Responds to the member's waiting JoinGroup request, if it has one.
    pub(crate) fn respond_to_join(&mut self, response: JoinResponse) {
        if let Some(reply) = self.awaiting_join.take() {
            respond(reply, response);
        }
    }

    /// Responds to the member's waiting SyncGroup request. Returns `false` if it has none.
    pub(crate) fn respond_to_sync(&mut self, response: SyncResponse) -> bool {
        let Some(reply) = self.awaiting_sync.take() else {
            return false;
        };
        respond(reply, response);
        true
    }
}

/// Converts a timeout from a request or a record. As in Kafka, a negative one counts as 0.
pub fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
