//! A member of the share group. It joins, works on records, and leaves or crashes. Then a new
//! member takes its place.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_coordinator::group::{JOIN_EPOCH, LEAVE_EPOCH};
use chronik_core::metadata::MetadataPlane as _;
use chronik_kafka::request_handler::ApiRequestHandler as _;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::ShareGroupHeartbeatRequest;

use super::session::Session;
use super::{COORDINATOR, LOCK_DURATION_MS, SHARE_GROUP};
use crate::coordinators::Workload;
use crate::coordinators::client::Client;
use crate::coordinators::plan::{HEARTBEAT_INTERVAL_MS, TOPIC};

/// The probability that a member ends after a fetch, mostly with records that it holds.
const END_PERCENT: u64 = 4;
/// The probability that it stalls then, maybe until its locks have expired.
const STALL_PERCENT: u64 = 4;

struct Member {
    /// Its name is the member id.
    client: Client,
    epoch: i32,
    /// Whether the last heartbeat got a response. Otherwise the next one asks for the assignment.
    is_informed: bool,
    partitions: BTreeSet<i32>,
    /// By node.
    sessions: BTreeMap<i32, Session>,
}

pub(super) async fn run(workload: Arc<Workload>, number: u64) {
    for life in 0..u16::MAX / 10 {
        workload.pause(200).await;
        let mut client = Client::new(workload.clone(), format!("worker-{number}.{life}"));
        client.address.set_port(10 + 10 * life + number as u16);
        let mut member = Member {
            client,
            epoch: JOIN_EPOCH,
            is_informed: false,
            partitions: BTreeSet::new(),
            sessions: BTreeMap::new(),
        };
        while !workload.fault(END_PERCENT) {
            member.work().await;
        }
        member.end().await;
    }
}

impl Member {
    async fn work(&mut self) {
        let workload = self.client.workload.clone();
        let stalls = workload.fault(STALL_PERCENT);
        for session in self.sessions.values_mut() {
            if stalls && workload.cluster.chance(50) {
                session.renew(&self.client).await;
            }
        }
        if stalls {
            self.client.note("stalls");
            workload.stall(2 * LOCK_DURATION_MS).await;
        }
        // The other acknowledgements go with the next fetch.
        for session in self.sessions.values_mut() {
            if workload.cluster.chance(50) {
                session.acknowledge(&self.client).await;
            }
        }
        self.heartbeat().await;
        let mut by_leader = self.partitions_by_leader();
        for node in by_leader.keys() {
            let new_session = || Session::new(*node);
            self.sessions.entry(*node).or_insert_with(new_session);
        }
        for (node, session) in &mut self.sessions {
            let partitions = by_leader.remove(node).unwrap_or_default();
            session.fetch(&self.client, partitions).await;
        }
        workload.pause(HEARTBEAT_INTERVAL_MS).await;
    }

    async fn heartbeat(&mut self) {
        let request = message!(ShareGroupHeartbeatRequest {
            group_id: SHARE_GROUP.into(),
            member_id: self.client.name.as_str().into(),
            member_epoch: self.epoch,
            subscribed_topic_names: (!self.is_informed).then(|| vec![TOPIC.into()]),
        });
        self.is_informed = false;
        let answer = self
            .client
            .request(COORDINATOR, 1, &request, |it| it.error_code);
        let Some(answer) = answer.await else { return };
        if answer.error != ErrorCode::None {
            self.epoch = JOIN_EPOCH;
            return self.partitions.clear();
        }
        self.epoch = answer.response.member_epoch;
        self.is_informed = answer.exchange.was_alone;
        if let Some(assignment) = answer.response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.partitions = topics.flat_map(|topic| topic.partitions).collect();
        }
    }

    /// As a random node knows the leaders.
    fn partitions_by_leader(&self) -> BTreeMap<i32, BTreeSet<i32>> {
        let workload = &self.client.workload;
        let mut by_leader: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let Some(node) = workload.cluster.random_serving_node() else {
            return by_leader;
        };
        let image = node.raft.image();
        for index in &self.partitions {
            let partition = image.partition(&workload.partition_at(*index));
            if let Some(leader) = partition.and_then(|partition| partition.leader) {
                by_leader.entry(leader.get()).or_default().insert(*index);
            }
        }
        by_leader
    }

    async fn end(mut self) {
        let workload = self.client.workload.clone();
        if workload.cluster.chance(30) {
            return self.client.note("loses its machine");
        }
        let name = &self.client.name;
        workload.history.lock().deliveries.record_member_end(name);
        if workload.cluster.chance(50) {
            self.client.note("crashes");
        } else {
            self.client.note("leaves");
            for session in self.sessions.values_mut() {
                session.close(&self.client).await;
            }
            self.epoch = LEAVE_EPOCH;
            self.heartbeat().await;
        }
        for node in workload.cluster.serving_nodes() {
            node.broker.connection_closed(self.client.address);
        }
    }
}
