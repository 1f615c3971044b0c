//! Membership in a share group: heartbeats, which return the member's partitions.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::{ErrorCode, message};
use kafka_wire::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_wire_core::{StrBytes, Uuid};
use tokio::sync::watch;

use crate::error::check;
use crate::retry::{RETRY_PAUSE, retry};
use crate::{ClientError, NetworkClient};

/// The member epochs with which a member joins and leaves.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The interval of heartbeats until the first partitions arrive. The group's own is seconds.
const JOIN_INTERVAL: Duration = Duration::from_millis(200);

/// Partitions by the id of their topic and their index.
pub(super) type Assignment = Vec<(Uuid, i32)>;

/// A member of a share group.
pub(super) struct ShareMember {
    pub(super) client: Arc<NetworkClient>,
    pub(super) group: String,
    /// The member chooses its own id.
    pub(super) id: StrBytes,
    pub(super) topics: Vec<String>,
}

impl ShareMember {
    /// Joins the group and stays in it. Ends only with an error that a retry can't fix.
    pub(super) async fn run(
        &self,
        assignment: watch::Sender<Assignment>,
    ) -> Result<Infallible, ClientError> {
        let (mut epoch, mut was_assigned) = (JOIN_EPOCH, false);
        loop {
            let pause = match self.heartbeat(epoch).await {
                Ok(response) => {
                    epoch = response.member_epoch;
                    if let Some(assigned) = response.assignment {
                        let partitions = assigned.topic_partitions.into_iter().flat_map(|topic| {
                            let id = topic.topic_id;
                            topic.partitions.into_iter().map(move |index| (id, index))
                        });
                        let partitions: Assignment = partitions.collect();
                        was_assigned |= !partitions.is_empty();
                        assignment.send_replace(partitions);
                    }
                    let interval = response.heartbeat_interval_ms.unsigned_abs();
                    if was_assigned {
                        Duration::from_millis(interval.into()).max(JOIN_INTERVAL)
                    } else {
                        JOIN_INTERVAL
                    }
                }
                Err(why) if is_fenced(&why) => {
                    (epoch, was_assigned) = (JOIN_EPOCH, false);
                    RETRY_PAUSE
                }
                Err(why) if why.is_retriable() => {
                    self.client.record_retry(&why);
                    RETRY_PAUSE
                }
                Err(why) => return Err(why),
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Leaves the group, so that the other members need not wait for the session timeout.
    pub(super) async fn leave(&self) -> Result<(), ClientError> {
        match retry(&self.client, || self.heartbeat(LEAVE_EPOCH)).await {
            // The member has not joined yet, or was removed.
            Err(why) if is_fenced(&why) || why.is(ErrorCode::GroupIdNotFound) => Ok(()),
            left => left.map(drop),
        }
    }

    async fn heartbeat(
        &self,
        member_epoch: i32,
    ) -> Result<ShareGroupHeartbeatResponse, ClientError> {
        // With the topics, the response has the whole assignment, even if an earlier one was lost.
        let topics = self.topics.iter().map(|it| StrBytes::from(it.as_str()));
        let request = message!(ShareGroupHeartbeatRequest {
            group_id: StrBytes::from(self.group.as_str()),
            member_id: self.id.clone(),
            member_epoch,
            subscribed_topic_names: Some(topics.collect()),
        });
        let attempt = async {
            let coordinator = self.client.coordinator(&self.group).await?;
            let response = coordinator.send(&request).await?;
            check(
                || format!("share group {}", self.group),
                response.error_code,
                response.error_message.as_deref(),
            )?;
            Ok(response)
        };
        attempt.await.map_err(|why| self.needs_read(why))
    }

    pub(super) fn needs_read(&self, why: ClientError) -> ClientError {
        why.needs(AclOperation::Read, ResourceType::Group, &self.group)
    }
}

fn is_fenced(why: &ClientError) -> bool {
    why.is(ErrorCode::UnknownMemberId) || why.is(ErrorCode::FencedMemberEpoch)
}
