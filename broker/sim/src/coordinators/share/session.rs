//! The share session of a member with one node: fetches, and the acknowledgements of their records.

use std::collections::{BTreeMap, BTreeSet};

use chronik_kafka::share_partition::{AcknowledgeType, FINAL_EPOCH, INITIAL_EPOCH};
use chronik_kafka::testing::wire_id;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_wire::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_wire::{
    RequestResponsePair, ShareAcknowledgeRequest, ShareFetchRequest, share_acknowledge_request,
    share_fetch_request,
};

use super::{SHARE_GROUP, acquired_records};
use crate::batches::Record;
use crate::coordinators::client::Client;

const VERSION: i16 = 2;
/// No member can process a record whose value is a multiple of this.
const POISON: i64 = 11;

const SESSION_ERRORS: [ErrorCode; 2] = [
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::ShareSessionNotFound,
];
const FETCH_ERRORS: [ErrorCode; 4] = [
    ErrorCode::KafkaStorageError,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];
/// After these an acknowledgement has had no effect.
const REFUSALS: [ErrorCode; 4] = [
    ErrorCode::InvalidRecordState,
    ErrorCode::InvalidRequest,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];
/// After these it may have been stored.
const UNCERTAIN: [ErrorCode; 3] = [
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::KafkaStorageError,
    ErrorCode::NotLeaderOrFollower,
];

/// By the index of the partition, and the offset.
type Acknowledgements = BTreeMap<i32, BTreeMap<i64, AcknowledgeType>>;

pub(super) struct Session {
    node: i32,
    /// That of the next request.
    epoch: i32,
    partitions: BTreeSet<i32>,
    /// What the member has yet to say about the records that it holds.
    held: Acknowledgements,
}

impl Session {
    pub(super) fn new(node: i32) -> Self {
        Self {
            node,
            epoch: INITIAL_EPOCH,
            partitions: BTreeSet::new(),
            held: Acknowledgements::new(),
        }
    }

    /// Acknowledges the held records, and acquires new ones of these partitions.
    pub(super) async fn fetch(&mut self, client: &Client, partitions: BTreeSet<i32>) -> Option<()> {
        if partitions.is_empty() && self.partitions.is_empty() {
            return None;
        }
        let cluster = &client.workload.cluster;
        let sent = self.take_held(client);
        let mut named = &partitions - &self.partitions;
        named.extend(sent.keys());
        let named = named.into_iter().map(|partition_index| {
            let records = sent.get(&partition_index).into_iter().flatten();
            let batches = records.map(|(offset, kind)| {
                message!(share_fetch_request::AcknowledgementBatch {
                    first_offset: *offset,
                    last_offset: *offset,
                    acknowledge_types: vec![*kind as i8],
                })
            });
            message!(FetchPartition {
                partition_index,
                acknowledgement_batches: batches.collect(),
            })
        });
        let topic_id = wire_id(client.workload.partition_at(0).topic);
        let request = message!(ShareFetchRequest {
            group_id: Some(SHARE_GROUP.into()),
            member_id: Some(client.name.as_str().into()),
            share_session_epoch: self.epoch,
            max_wait_ms: 30,
            min_bytes: 1,
            max_bytes: 1 + cluster.rng.below(3_000) as i32,
            max_records: 1 + cluster.rng.below(10) as i32,
            batch_size: 5,
            share_acquire_mode: cluster.rng.below(2) as i8,
            topics: vec![message!(FetchTopic {
                topic_id,
                partitions: named.collect(),
            })],
            forgotten_topics_data: vec![message!(ForgottenTopic {
                topic_id,
                partitions: self.partitions.difference(&partitions).copied().collect(),
            })],
        });
        let response = self
            .send(client, &request, &sent, |it| it.error_code)
            .await?;
        self.partitions = partitions;
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            let index = data.partition_index;
            let has_damage = client.workload.cluster.env.scenario.damage.is_some();
            if !(has_damage && data.error_code == ErrorCode::CorruptMessage.code()) {
                expect_code(client, "a fetch", data.error_code, &FETCH_ERRORS);
            }
            record_outcome(client, &sent, index, data.acknowledge_error_code);
            for (offset, _, record) in acquired_records(data) {
                let kind = process(client, record.as_ref());
                self.held.entry(index).or_default().insert(offset, kind);
            }
        }
        Some(())
    }

    pub(super) async fn acknowledge(&mut self, client: &Client) {
        if !self.held.is_empty() {
            let sent = self.take_held(client);
            self.send_acknowledgements(client, &sent, false).await;
        }
    }

    pub(super) async fn renew(&mut self, client: &Client) {
        if !self.held.is_empty() {
            let mut sent = self.held.clone();
            for kind in sent.values_mut().flat_map(BTreeMap::values_mut) {
                *kind = AcknowledgeType::Renew;
            }
            self.send_acknowledgements(client, &sent, true).await;
        }
    }

    /// Half of the members leave it to the node to release their records.
    pub(super) async fn close(&mut self, client: &Client) {
        if client.workload.cluster.chance(50) {
            self.held.clear();
        }
        let sent = self.take_held(client);
        self.epoch = FINAL_EPOCH;
        self.send_acknowledgements(client, &sent, false).await;
    }

    /// Tells the checker that the acknowledgements are going to be sent.
    fn take_held(&mut self, client: &Client) -> Acknowledgements {
        for (index, records) in &self.held {
            let partition = client.workload.partition_at(*index);
            let deliveries = &mut client.workload.history.lock().deliveries;
            for (offset, kind) in records {
                if completes(*kind) {
                    let is_accepted = *kind == AcknowledgeType::Accept;
                    deliveries.record_completion((partition, *offset), is_accepted);
                } else {
                    deliveries.record_release((partition, *offset), &client.name);
                }
            }
        }
        std::mem::take(&mut self.held)
    }

    async fn send_acknowledgements(
        &mut self,
        client: &Client,
        sent: &Acknowledgements,
        is_renew_ack: bool,
    ) -> Option<()> {
        let partitions = sent.iter().map(|(index, records)| {
            let batches = records.iter().map(|(offset, kind)| {
                message!(share_acknowledge_request::AcknowledgementBatch {
                    first_offset: *offset,
                    last_offset: *offset,
                    acknowledge_types: vec![*kind as i8],
                })
            });
            message!(AcknowledgePartition {
                partition_index: *index,
                acknowledgement_batches: batches.collect(),
            })
        });
        let request = message!(ShareAcknowledgeRequest {
            group_id: Some(SHARE_GROUP.into()),
            member_id: Some(client.name.as_str().into()),
            share_session_epoch: self.epoch,
            is_renew_ack,
            topics: vec![message!(AcknowledgeTopic {
                topic_id: wire_id(client.workload.partition_at(0).topic),
                partitions: partitions.collect(),
            })],
        });
        let response = self
            .send(client, &request, sent, |it| it.error_code)
            .await?;
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            record_outcome(client, sent, data.partition_index, data.error_code);
        }
        Some(())
    }

    /// Sends the session's next request. After a failure the session begins again. As in Java's
    /// client, its records are then left to their locks.
    async fn send<R: RequestResponsePair>(
        &mut self,
        client: &Client,
        request: &R,
        sent: &Acknowledgements,
        error_code: fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        let node = client.workload.cluster.machines[self.node as usize].serving_node();
        let (response, has_no_effect) = match node {
            Some(node) => match client.send(&node, VERSION, request).await {
                Some(response) if error_code(&response) != 0 => {
                    expect_code(client, R::NAME, error_code(&response), &SESSION_ERRORS);
                    (None, true)
                }
                response => (response, false),
            },
            None => (None, true),
        };
        if has_no_effect {
            for index in sent.keys() {
                record_outcome(client, sent, *index, REFUSALS[0].code());
            }
        }
        match response {
            Some(_) => self.epoch += 1,
            None => *self = Self::new(self.node),
        }
        response
    }
}

/// What the application makes of a record.
fn process(client: &Client, record: Option<&Record>) -> AcknowledgeType {
    match (record, client.workload.cluster.rng.below(10)) {
        (None, _) => AcknowledgeType::Gap,
        (Some(record), _) if record.write() % POISON == 0 => AcknowledgeType::Release,
        (_, 0) => AcknowledgeType::Reject,
        (_, 1 | 2) => AcknowledgeType::Release,
        _ => AcknowledgeType::Accept,
    }
}

fn completes(kind: AcknowledgeType) -> bool {
    matches!(kind, AcknowledgeType::Accept | AcknowledgeType::Reject)
}

/// Tells the checker what has become of the acknowledgements of a partition.
fn record_outcome(client: &Client, sent: &Acknowledgements, index: i32, code: i16) {
    if UNCERTAIN.iter().any(|error| error.code() == code) {
        return;
    }
    expect_code(client, "an acknowledgement", code, &REFUSALS);
    let workload = &client.workload;
    let partition = workload.partition_at(index);
    let records = sent.get(&index).into_iter().flatten();
    for (offset, _) in records.filter(|(_, kind)| completes(**kind)) {
        tracing::debug!(member = client.name, index, offset, code, "completion");
        let mut history = workload.history.lock();
        history
            .deliveries
            .record_outcome((partition, *offset), code == 0);
        if code == 0 {
            workload.count("records accepted or rejected");
        }
    }
}

/// Reports an error that faults can't cause for a correct client.
fn expect_code(client: &Client, request: &str, code: i16, errors: &[ErrorCode]) {
    if code != 0 && errors.iter().all(|error| error.code() != code) {
        let violation = format!("{} gets error {code} for {request}", client.name);
        client.workload.cluster.checker.report_violation(violation);
    }
}
