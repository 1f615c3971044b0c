//! A group member that commits offsets but reads no records, so that hundreds fit into one test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use chronik_client::group::decode_assignment;
use chronik_client::{BrokerConnection, ClientError, NetworkClient, admin};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes, Uuid};
use kafka_wire::consumer_group_heartbeat_request::TopicPartitions;
use kafka_wire::join_group_request::JoinGroupRequestProtocol;
use kafka_wire::join_group_response::JoinGroupResponseMember;
use kafka_wire::sync_group_request::SyncGroupRequestAssignment;
use kafka_wire::{
    ConsumerGroupHeartbeatRequest, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
    consumer_protocol_assignment, consumer_protocol_subscription,
};
use kafka_wire_core::{ApiVersion, DecodeLimits};
use tokio::sync::oneshot;
use tokio::time::MissedTickBehavior;

use super::ledger::Ledger;
use super::{GROUP, TOPIC};

/// So long that only the session timeout removes members.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Consumer,
    /// Classic; gives up all partitions before it joins.
    Eager,
    /// Classic; keeps its partitions while it joins.
    Cooperative,
}

/// What all members share.
pub(crate) struct Setup {
    pub bootstrap: String,
    pub topic_id: Uuid,
    pub partitions: i32,
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    pub ledger: Mutex<Ledger>,
}

impl Setup {
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no member has panicked")
    }
}

struct Member {
    setup: Arc<Setup>,
    client: Arc<NetworkClient>,
    number: usize,
    protocol: Protocol,
    id: StrBytes,
    epoch: i32,
    owned: BTreeSet<i32>,
    must_join: bool,
}

/// Runs a member. It leaves when `leave` is sent, and crashes when the sender is dropped.
pub(crate) async fn run(
    setup: Arc<Setup>,
    client: Arc<NetworkClient>,
    number: usize,
    protocol: Protocol,
    leave: oneshot::Receiver<()>,
) {
    let id = if protocol == Protocol::Consumer {
        format!("member-{number}").into()
    } else {
        StrBytes::default()
    };
    let mut member = Member {
        setup,
        client,
        number,
        protocol,
        id,
        epoch: 0,
        owned: BTreeSet::new(),
        must_join: true,
    };
    let leaves = tokio::select! {
        sent = leave => sent.is_ok(),
        () = member.consume() => unreachable!("a member consumes until it is stopped"),
    };
    member.release_all();
    if leaves && let Err(why) = member.leave().await {
        member.on_error(&why);
    }
}

fn check(code: i16) -> Result<(), ClientError> {
    match code {
        0 => Ok(()),
        _ => Err(ClientError::refused("take part in the group", code, None)),
    }
}

impl Member {
    async fn consume(&mut self) {
        let mut heartbeats = tokio::time::interval(self.setup.heartbeat_interval);
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            heartbeats.tick().await;
            if let Err(why) = self.step().await {
                self.on_error(&why);
            }
        }
    }

    async fn step(&mut self) -> Result<(), ClientError> {
        let coordinator = self.client.coordinator(GROUP).await?;
        let before = self.owned.clone();
        if self.protocol == Protocol::Consumer {
            self.consumer_heartbeat(&coordinator).await?;
        } else {
            self.classic_heartbeat(&coordinator).await?;
        }
        self.check_offsets(self.owned.difference(&before).copied().collect())
            .await?;
        self.commit().await
    }

    fn on_error(&mut self, why: &ClientError) {
        use ErrorCode::{
            FencedMemberEpoch, GroupIdNotFound, IllegalGeneration, MemberIdRequired,
            RebalanceInProgress, StaleMemberEpoch, UnknownMemberId,
        };
        let is_any = |codes: &[ErrorCode]| codes.iter().any(|code| why.is(*code));
        if is_any(&[
            FencedMemberEpoch,
            GroupIdNotFound,
            IllegalGeneration,
            UnknownMemberId,
        ]) {
            self.release_all();
            (self.epoch, self.must_join) = (0, true);
            if why.is(UnknownMemberId) && self.protocol != Protocol::Consumer {
                self.id = StrBytes::default();
            }
        } else if !(why.is_retriable()
            || why.is_coordinator_unavailable()
            || is_any(&[MemberIdRequired, RebalanceInProgress, StaleMemberEpoch]))
        {
            self.setup
                .ledger()
                .violations
                .push(format!("member {}: {why}", self.number));
        }
    }

    /// `asked_at` is when the request was sent that renewed the session.
    fn set_owned(&mut self, owned: BTreeSet<i32>, asked_at: Instant) {
        self.setup
            .ledger()
            .set_owned(self.number, &owned, asked_at + self.setup.session_timeout);
        self.owned = owned;
    }

    fn release_all(&mut self) {
        self.set_owned(BTreeSet::new(), Instant::now());
    }

    async fn consumer_heartbeat(
        &mut self,
        coordinator: &BrokerConnection,
    ) -> Result<(), ClientError> {
        let owned = message!(TopicPartitions {
            topic_id: self.setup.topic_id,
            partitions: self.owned.iter().copied().collect()
        });
        let request = message!(ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            topic_partitions: Some(Vec::from_iter((self.epoch > 0).then_some(owned))),
        });
        let asked_at = Instant::now();
        let response = coordinator.send(&request).await?;
        check(response.error_code)?;
        self.epoch = response.member_epoch;
        let topics = response.assignment.unwrap_or_default().topic_partitions;
        self.set_owned(
            topics
                .into_iter()
                .flat_map(|topic| topic.partitions)
                .collect(),
            asked_at,
        );
        Ok(())
    }

    async fn classic_heartbeat(
        &mut self,
        coordinator: &BrokerConnection,
    ) -> Result<(), ClientError> {
        if !self.must_join {
            let request = message!(HeartbeatRequest {
                group_id: GROUP.into(),
                generation_id: self.epoch,
                member_id: self.id.clone()
            });
            let code = coordinator.send(&request).await?.error_code;
            self.must_join = code == ErrorCode::RebalanceInProgress.code();
            if !self.must_join {
                check(code)?;
            }
        }
        let mut assignments = Vec::new();
        if self.must_join {
            assignments = self.join(coordinator).await?;
        }
        // Heartbeat also succeeds at a coordinator that is loading, so only SyncGroup proves that
        // the session lasts.
        let request = message!(SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            assignments
        });
        let asked_at = Instant::now();
        let response = coordinator.send_up_to(4, &request).await?;
        check(response.error_code)?;
        let assigned = decode_assignment(response.assignment)
            .into_values()
            .flatten()
            .collect();
        self.must_join = !self.owned.is_subset(&assigned);
        self.set_owned(assigned, asked_at);
        Ok(())
    }

    /// Returns the assignments of all members if this one is the leader.
    async fn join(
        &mut self,
        coordinator: &BrokerConnection,
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        if self.protocol == Protocol::Eager {
            self.release_all();
        }
        let owned = message!(consumer_protocol_subscription::TopicPartition {
            topic: TOPIC.into(),
            partitions: self.owned.iter().copied().collect()
        });
        let subscription = message!(ConsumerProtocolSubscription {
            topics: vec![TOPIC.into()],
            owned_partitions: vec![owned]
        });
        let mut metadata = BytesMut::new();
        kafka_wire::encode_consumer_protocol_subscription(
            &mut metadata,
            &subscription,
            ApiVersion::new(1),
        )
        .expect("valid");
        let request = message!(JoinGroupRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            session_timeout_ms: self.setup.session_timeout.as_millis() as i32,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            protocol_type: "consumer".into(),
            protocols: vec![message!(JoinGroupRequestProtocol {
                name: "in-turn".into(),
                metadata: metadata.freeze()
            })],
        });
        let response = coordinator.send(&request).await?;
        if !response.member_id.is_empty() {
            self.id = response.member_id;
        }
        check(response.error_code)?;
        self.epoch = response.generation_id;
        Ok(assign_in_turn(&response.members, self.setup.partitions))
    }

    async fn leave(&mut self) -> Result<(), ClientError> {
        // A JoinGroup request may still block the connection.
        self.client.reconnect();
        let coordinator = self.client.coordinator(GROUP).await?;
        if self.protocol == Protocol::Consumer {
            self.epoch = -1;
            return self.consumer_heartbeat(&coordinator).await;
        }
        let request = message!(LeaveGroupRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone()
        });
        check(coordinator.send_up_to(2, &request).await?.error_code)
    }

    /// Checks that new partitions continue where their former owners have stopped.
    async fn check_offsets(&self, partitions: Vec<i32>) -> Result<(), ClientError> {
        if partitions.is_empty() {
            return Ok(());
        }
        let acknowledged = self.acknowledged_offsets(&partitions);
        let wanted = BTreeMap::from([(TOPIC.to_owned(), partitions)]);
        let found = admin::committed_offsets(&self.client, GROUP, Some(&wanted)).await?;
        let mut ledger = self.setup.ledger();
        for (partition, offset) in acknowledged {
            ledger.handovers += 1;
            if found.get(&partition).copied().unwrap_or(0) < offset {
                ledger.violations.push(format!(
                    "offset {offset} of {partition:?} is lost: {found:?}"
                ));
            }
        }
        Ok(())
    }

    fn acknowledged_offsets<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a i32>,
    ) -> BTreeMap<(String, i32), i64> {
        let ledger = self.setup.ledger();
        partitions
            .into_iter()
            .map(|index| ((TOPIC.to_owned(), *index), ledger.committed_offset(*index)))
            .collect()
    }

    async fn commit(&self) -> Result<(), ClientError> {
        if self.owned.is_empty() {
            return Ok(());
        }
        let mut offsets = self.acknowledged_offsets(&self.owned);
        for offset in offsets.values_mut() {
            *offset += 1;
        }
        admin::commit_offsets(
            &self.client,
            GROUP,
            Some((self.epoch, self.id.clone())),
            &offsets,
        )
        .await?;
        let mut ledger = self.setup.ledger();
        for ((_, partition), offset) in offsets {
            let highest = ledger.committed.entry(partition).or_default();
            *highest = offset.max(*highest);
        }
        Ok(())
    }
}

/// Deals the partitions out. One that another member still owns waits for the next rebalance.
fn assign_in_turn(
    members: &[JoinGroupResponseMember],
    partitions: i32,
) -> Vec<SyncGroupRequestAssignment> {
    let mut owners = BTreeMap::new();
    for (position, member) in members.iter().enumerate() {
        let (_, subscription) = kafka_wire::decode_consumer_protocol_subscription(
            member.metadata.clone(),
            DecodeLimits::default(),
        )
        .expect("valid");
        owners.extend(
            subscription.owned_partitions[0]
                .partitions
                .iter()
                .map(|partition| (*partition, position)),
        );
    }
    let assign = |(position, member): (usize, &JoinGroupResponseMember)| {
        let dealt = (0..partitions).skip(position).step_by(members.len());
        let free = dealt.filter(|it| owners.get(it).is_none_or(|owner| *owner == position));
        let topic = message!(consumer_protocol_assignment::TopicPartition {
            topic: TOPIC.into(),
            partitions: free.collect()
        });
        let assignment = message!(ConsumerProtocolAssignment {
            assigned_partitions: vec![topic]
        });
        let mut bytes = BytesMut::new();
        kafka_wire::encode_consumer_protocol_assignment(
            &mut bytes,
            &assignment,
            ApiVersion::new(1),
        )
        .expect("valid");
        message!(SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: bytes.freeze()
        })
    };
    members.iter().enumerate().map(assign).collect()
}
