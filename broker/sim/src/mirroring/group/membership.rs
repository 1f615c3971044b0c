//! How the only member of the group joins and leaves, with either protocol. It sends no heartbeats,
//! because its session outlasts the run.

use bytes::Bytes;
use chronik_protocol::{StrBytes, message};
use kafka_wire::join_group_request::JoinGroupRequestProtocol;
use kafka_wire::leave_group_request::MemberIdentity;
use kafka_wire::{
    ConsumerGroupHeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};

use super::{GROUP, MAX_BACKOFF_MS, Member};
use crate::mirroring::plan::{ORDERS_TOPIC, SESSION_TIMEOUT_MS};

const LEAVE_EPOCH: i32 = -1;
const REBALANCE_TIMEOUT_MS: i32 = 1_000;

impl Member {
    /// A classic member is static, so that a lost response leaves no second member behind.
    pub(super) fn instance_id(&self) -> Option<StrBytes> {
        (self.is_classic).then(|| format!("instance-{}", self.number).into())
    }

    pub(super) async fn join(&mut self) {
        loop {
            let has_joined = if self.is_classic {
                self.join_classic().await
            } else {
                self.join_consumer().await
            };
            if has_joined {
                return;
            }
            self.run.pause(MAX_BACKOFF_MS).await;
        }
    }

    async fn join_consumer(&mut self) -> bool {
        let request = message!(ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![ORDERS_TOPIC.into()]),
            topic_partitions: Some(Vec::new()),
        });
        let (response, code) = self.ask(1, &request, |it| it.error_code).await;
        self.epoch = response.member_epoch;
        code == 0
    }

    async fn join_classic(&mut self) -> bool {
        let request = message!(JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: SESSION_TIMEOUT_MS as i32,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            group_instance_id: self.instance_id(),
            protocol_type: "reader".into(),
            protocols: vec![message!(JoinGroupRequestProtocol {
                name: "all".into(),
                metadata: Bytes::new(),
            })],
        });
        let (joined, code) = self.ask(9, &request, |it| it.error_code).await;
        if code != 0 {
            return false;
        }
        (self.id, self.epoch) = (joined.member_id, joined.generation_id);
        let request = message!(SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol_name,
        });
        self.ask(5, &request, |it| it.error_code).await.1 == 0
    }

    /// An error means that an earlier attempt has succeeded.
    pub(super) async fn leave(&self) {
        if self.is_classic {
            let group_instance_id = self.instance_id();
            let request = message!(LeaveGroupRequest {
                group_id: GROUP.into(),
                members: vec![message!(MemberIdentity { group_instance_id })],
            });
            self.ask(5, &request, |it| it.error_code).await;
        } else {
            let request = message!(ConsumerGroupHeartbeatRequest {
                group_id: GROUP.into(),
                member_id: self.id.clone(),
                member_epoch: LEAVE_EPOCH,
            });
            self.ask(1, &request, |it| it.error_code).await;
        }
    }
}
