//! A member that uses the classic protocol. It gives up all partitions before it joins again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use chronik_client::assignor::assign_ranges;
use chronik_client::group::{decode_assignment, encode_assignment};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::join_group_request::JoinGroupRequestProtocol;
use kafka_wire::leave_group_request::MemberIdentity;
use kafka_wire::sync_group_request::SyncGroupRequestAssignment;
use kafka_wire::{
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, SyncGroupRequest, encode_consumer_protocol_subscription,
};
use kafka_wire_core::ApiVersion;

use super::{COORDINATOR, END_PERCENT, Member};
use crate::coordinators::plan::{GROUP, SESSION_TIMEOUT_MS, TOPIC};

impl Member {
    /// Takes part in the group until the member leaves or crashes.
    pub(super) async fn run_classic(&mut self) {
        self.id = StrBytes::default();
        let text = format!("starts as classic with instance {:?}", self.instance_id);
        self.client.note(&text);
        while !self.workload.fault(END_PERCENT) {
            if self.has_lease() {
                self.work().await;
                self.classic_heartbeat().await;
            } else if self.rebalance().await.is_none() || !self.has_lease() {
                self.workload.pause(100).await;
            }
        }
        if self.end() && self.instance_id.is_none() {
            let member_id = self.id.clone();
            let request = message!(LeaveGroupRequest {
                group_id: GROUP.into(),
                members: vec![message!(MemberIdentity { member_id })],
            });
            self.client
                .request(COORDINATOR, 5, &request, |it| it.error_code)
                .await;
        }
    }

    fn has_lease(&self) -> bool {
        let history = self.workload.history.lock();
        history.owners.has_lease(&self.client.name)
    }

    async fn classic_heartbeat(&mut self) {
        let request = message!(HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
        });
        let answer = (self.client).request(COORDINATOR, 4, &request, |it| it.error_code);
        let Some(answer) = answer.await else { return };
        if answer.error != ErrorCode::None {
            self.commit_offset().await;
            self.set_partitions(BTreeSet::new());
        } else if self.has_lease() {
            // A coordinator that is loading accepts any heartbeat. So this only extends a lease.
            self.renew_lease(answer.exchange);
        }
    }

    /// Joins and gets an assignment, with one attempt.
    async fn rebalance(&mut self) -> Option<()> {
        self.set_partitions(BTreeSet::new());
        let joined = self.join().await?;
        let request = message!(SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            assignments: self.assign(&joined),
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol_name,
        });
        let answer = (self.client).request(COORDINATOR, 5, &request, |it| it.error_code);
        let answer = answer.await.filter(|it| it.error == ErrorCode::None)?;
        let assignment = decode_assignment(answer.response.assignment);
        self.set_partitions(assignment.into_values().flatten().collect());
        self.renew_lease(answer.exchange);
        self.workload.count("classic assignments");
        Some(())
    }

    async fn join(&mut self) -> Option<JoinGroupResponse> {
        let topics = vec![TOPIC.into()];
        let subscription = message!(ConsumerProtocolSubscription { topics });
        let mut metadata = BytesMut::new();
        encode_consumer_protocol_subscription(&mut metadata, &subscription, ApiVersion::new(3))
            .expect("the subscription is valid");
        let request = message!(JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: SESSION_TIMEOUT_MS as i32,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS as i32,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![message!(JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: metadata.freeze(),
            })],
        });
        let answer = (self.client).request(COORDINATOR, 9, &request, |it| it.error_code);
        let answer = answer.await?;
        match answer.error {
            ErrorCode::None | ErrorCode::MemberIdRequired => {
                self.id = answer.response.member_id.clone();
                self.epoch = answer.response.generation_id;
            }
            ErrorCode::RebalanceInProgress => {}
            _ => self.id = StrBytes::default(),
        }
        (answer.error == ErrorCode::None).then_some(answer.response)
    }

    /// The assignments that the leader sends. Empty for other members, which get no list of members.
    fn assign(&self, joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
        let members = joined.members.iter().filter(|_| !joined.skip_assignment);
        let subscriptions = members
            .map(|member| (member.member_id.as_str().to_owned(), vec![TOPIC.to_owned()]))
            .collect();
        let partitions = self.workload.cluster.partitions_of_topic(TOPIC).len() as i32;
        let topics = BTreeMap::from([(TOPIC.to_owned(), partitions)]);
        assign_ranges(&subscriptions, &topics)
            .into_iter()
            .map(|(member, assignment)| encode_assignment(&member, assignment))
            .collect()
    }
}
