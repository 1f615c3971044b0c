//! A member that uses the consumer protocol (KIP-848).

use std::collections::BTreeSet;

use chronik_kafka::testing::wire_id;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::consumer_group_heartbeat_request::TopicPartitions;
use kafka_wire::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::{COORDINATOR, END_PERCENT, Member};
use crate::coordinators::client::Answer;
use crate::coordinators::plan::{GROUP, SESSION_TIMEOUT_MS, TOPIC};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;

impl Member {
    /// Takes part in the group until the member leaves or crashes.
    pub(super) async fn run_consumer(&mut self) {
        let workload = self.workload.clone();
        self.id = workload.cluster.rng.uuid().to_string().into();
        self.epoch = JOIN_EPOCH;
        let text = format!("starts with KIP-848 and instance {:?}", self.instance_id);
        self.client.note(&text);
        let uses_regex = workload.cluster.chance(20);
        let mut assigned = BTreeSet::new();
        // A full heartbeat follows each change, and each response that may have been lost.
        let mut is_full = true;
        while !workload.fault(END_PERCENT) {
            let mut request = self.short_heartbeat();
            if std::mem::replace(&mut is_full, true) {
                self.add_state(&mut request, uses_regex);
            }
            let Some(answer) = self.send_heartbeat(&request).await else {
                continue;
            };
            if answer.error != ErrorCode::None {
                self.set_partitions(BTreeSet::new());
                assigned.clear();
                self.epoch = JOIN_EPOCH;
                workload.pause(100).await;
                continue;
            }
            self.epoch = answer.response.member_epoch;
            if let Some(assignment) = answer.response.assignment {
                let topics = assignment.topic_partitions.into_iter();
                assigned = topics.flat_map(|topic| topic.partitions).collect();
            }
            is_full = !answer.exchange.was_alone || assigned != self.partitions;
            if assigned.is_superset(&self.partitions) {
                if assigned != self.partitions {
                    self.set_partitions(assigned.clone());
                    workload.count("assignments by KIP-848");
                }
                self.renew_lease(answer.exchange);
                self.work().await;
            } else {
                // The rebalance timeout runs, so the lease is not renewed. A slow member sends more
                // heartbeats before it has revoked.
                self.work().await;
                if !workload.fault(40) {
                    self.set_partitions(&self.partitions & &assigned);
                }
            }
        }
        if self.end() {
            self.epoch = match self.instance_id {
                Some(_) => STATIC_LEAVE_EPOCH,
                None => LEAVE_EPOCH,
            };
            self.send_heartbeat(&self.short_heartbeat()).await;
        }
    }

    /// A heartbeat that says that nothing has changed.
    fn short_heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        message!(ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance_id.clone(),
        })
    }

    fn add_state(&self, request: &mut ConsumerGroupHeartbeatRequest, uses_regex: bool) {
        request.rebalance_timeout_ms = SESSION_TIMEOUT_MS as i32;
        if uses_regex {
            request.subscribed_topic_regex = Some(format!("{TOPIC}.*").into());
        } else {
            request.subscribed_topic_names = Some(vec![TOPIC.into()]);
        }
        let owned = message!(TopicPartitions {
            topic_id: wire_id(self.workload.random_partition().topic),
            partitions: self.partitions.iter().copied().collect(),
        });
        let owned = (!self.partitions.is_empty()).then_some(owned);
        request.topic_partitions = Some(owned.into_iter().collect());
    }

    async fn send_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Option<Answer<ConsumerGroupHeartbeatResponse>> {
        self.client
            .request(COORDINATOR, 1, request, |it| it.error_code)
            .await
    }
}
