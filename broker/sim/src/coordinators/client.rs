//! Sends Kafka's requests to the handlers of a node. A request can be lost, late or doubled, and its
//! response can be lost. Clients reach all nodes, also those that are cut off from the others.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_coordinator::internal_topic::partition_for;
use chronik_core::metadata::MetadataPlane as _;
use chronik_kafka::testing::{decoded, encoded};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, ResponseBody};
use kafka_wire::{
    FindCoordinatorRequest, KafkaRequest as _, RequestResponsePair, ShareFetchRequest,
};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::Workload;
use super::plan::SESSION_TIMEOUT_MS;
use crate::machine::ServingNode;
use crate::requests::{RETRIABLE_ERRORS, handle};
use crate::trace::note;

/// Long enough for a JoinGroup that waits for a member that has crashed.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(SESSION_TIMEOUT_MS + 300);
/// Maximum delay of a late request.
const MAX_LATE_MS: u64 = 600;
/// Maximum pause before a request is sent again.
const MAX_BACKOFF_MS: u64 = 150;

/// The codes that faults can cause for a correct client, beside the retriable ones. Any further one
/// is a violation.
const FINAL_CODES: [ErrorCode; 16] = [
    ErrorCode::None,
    ErrorCode::FencedInstanceId,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::GroupIdNotFound,
    ErrorCode::IllegalGeneration,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::MemberIdRequired,
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::ProducerFenced,
    ErrorCode::RebalanceInProgress,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::TransactionAbortable,
    ErrorCode::UnknownMemberId,
    ErrorCode::UnreleasedInstanceId,
];

/// The key types of FindCoordinator.
#[derive(Debug, Clone, Copy)]
pub(super) enum CoordinatorType {
    Group = 0,
    Transaction = 1,
    Share = 2,
}

impl CoordinatorType {
    pub(super) fn topic(self) -> &'static str {
        match self {
            Self::Group => "__consumer_offsets",
            Self::Transaction => "__transaction_state",
            Self::Share => "__share_group_state",
        }
    }
}

/// The node that a request is for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Destination<'a> {
    Leader(TopicPartition),
    Coordinator(CoordinatorType, &'a str),
}

/// A response without a retriable error.
pub(super) struct Answer<T> {
    pub(super) response: T,
    pub(super) error: ErrorCode,
    pub(super) exchange: Exchange,
}

/// The circumstances of a request. A real client does not know them, but the checker needs them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Exchange {
    pub(super) sent_at: Instant,
    /// No other request of the client was on its way, not even a copy of this one.
    pub(super) was_alone: bool,
    /// The node led the destination's partition when the request was sent, and had no successor.
    pub(super) was_newest_leader: bool,
    /// The node's high watermark of that partition at that time, if it took itself for the leader.
    pub(super) high_watermark: Option<i64>,
}

pub(super) struct Client {
    pub(super) workload: Arc<Workload>,
    pub(super) name: String,
    /// Nodes tell connections apart by it.
    pub(super) address: SocketAddr,
    /// The supposed leaders of partitions, also of the internal ones.
    leaders: BTreeMap<TopicPartition, i32>,
    /// Each request holds a clone until a node has handled it.
    in_flight: Arc<()>,
}

impl Client {
    pub(super) fn new(workload: Arc<Workload>, name: String) -> Self {
        Self {
            workload,
            name,
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 9)),
            leaders: BTreeMap::new(),
            in_flight: Arc::default(),
        }
    }

    /// Adds a line about this client to the report.
    pub(super) fn note(&self, text: &str) {
        note!(self.workload.cluster.env.trace, "{} {text}", self.name);
    }

    /// Whether a request that the client no longer waits for can still take effect.
    pub(super) fn has_late_requests(&self) -> bool {
        Arc::strong_count(&self.in_flight) > 1
    }

    /// Sends a request once. Returns `None`, after a pause, if it should be sent again.
    pub(super) async fn request<R: RequestResponsePair>(
        &mut self,
        to: Destination<'_>,
        version: i16,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> Option<Answer<R::Response>> {
        let partition = self.partition_of(to);
        if let Some(node) = self.find_node(to, partition).await {
            let machine = node.process.machine;
            let is_doubled = self.has_fault();
            let exchange = self.begin_exchange(&node, partition, is_doubled);
            if is_doubled {
                self.deliver(&node, version, request, true);
            }
            if let Some(response) = self.send(&node, version, request).await
                && let Some(error) = self.final_code(R::NAME, machine, error_code(&response))
            {
                self.leaders.insert(partition, machine);
                return Some(Answer {
                    response,
                    error,
                    exchange,
                });
            }
        }
        self.workload.pause(MAX_BACKOFF_MS).await;
        None
    }

    /// Sends a request to a node. `None` if no response arrives.
    pub(super) async fn send<R: RequestResponsePair>(
        &self,
        node: &Arc<ServingNode>,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let (is_lost, is_late) = (self.has_fault(), self.has_fault());
        if is_lost {
            return None;
        }
        let delivery = self.deliver(node, version, request, is_late);
        if is_late {
            return None;
        }
        let body = timeout(REQUEST_TIMEOUT, delivery).await.ok()?.ok()??;
        sleep(self.workload.cluster.env.net.delay()).await;
        (!self.has_fault()).then(|| decoded(&body, version))
    }

    /// Asks a random node for the id of a coordinator.
    pub(super) async fn find_coordinator(&self, kind: CoordinatorType, key: &str) -> Option<i32> {
        let node = self.workload.cluster.random_serving_node()?;
        let request = message!(FindCoordinatorRequest {
            key: key.into(),
            key_type: kind as i8
        });
        let response = self.send(&node, 3, &request).await?;
        (response.error_code == 0).then_some(response.node_id)
    }

    fn has_fault(&self) -> bool {
        let workload = &self.workload;
        workload.fault(workload.plan.request_fault_percent)
    }

    fn partition_of(&self, destination: Destination<'_>) -> TopicPartition {
        match destination {
            Destination::Leader(partition) => partition,
            Destination::Coordinator(kind, key) => {
                let partitions = self.workload.cluster.partitions_of_topic(kind.topic());
                partitions[partition_for(key, partitions.len())]
            }
        }
    }

    /// The supposed leader of a partition. It is forgotten until it has answered again.
    async fn find_node(
        &mut self,
        destination: Destination<'_>,
        partition: TopicPartition,
    ) -> Option<Arc<ServingNode>> {
        let cluster = &self.workload.cluster;
        let id = match (self.leaders.remove(&partition), destination) {
            (Some(id), _) => id,
            (None, Destination::Coordinator(kind, key)) => self.find_coordinator(kind, key).await?,
            (None, Destination::Leader(_)) => {
                let image = cluster.random_serving_node()?.raft.image();
                image.partition(&partition)?.leader?.get()
            }
        };
        cluster.machines[id as usize].serving_node()
    }

    fn begin_exchange(&self, node: &ServingNode, id: TopicPartition, is_doubled: bool) -> Exchange {
        let replica = node.partitions.get(&id);
        let epoch = replica.as_ref().and_then(|replica| replica.led_epoch());
        let leader = replica.filter(|_| epoch.is_some());
        Exchange {
            sent_at: Instant::now(),
            was_alone: !is_doubled && !self.has_late_requests(),
            was_newest_leader: epoch.is_some() && epoch >= self.workload.cluster.newest_epoch(id),
            high_watermark: leader.map(|leader| leader.offsets().high_watermark.get()),
        }
    }

    /// Puts a request on its way. It takes effect even if the client stops waiting, or crashes.
    fn deliver<R: RequestResponsePair>(
        &self,
        node: &Arc<ServingNode>,
        version: i16,
        request: &R,
        is_late: bool,
    ) -> JoinHandle<Option<ResponseBody>> {
        let (key, body) = (R::API_KEY.value(), encoded(request, version));
        let (workload, node) = (self.workload.clone(), node.clone());
        let in_flight = self.in_flight.clone();
        let (name, address) = (self.name.clone(), self.address);
        let late_request = is_late.then(|| format!("{} of {}", R::NAME, self.name));
        tokio::spawn(async move {
            let env = &workload.cluster.env;
            sleep(env.net.delay()).await;
            if let Some(request) = late_request {
                workload.stall(MAX_LATE_MS).await;
                let machine = node.process.machine;
                note!(env.trace, "a late {request} reaches node {machine}");
            }
            let began_at = Instant::now();
            let response = tokio::select! {
                biased;
                () = node.listener_closed.cancelled() => None,
                response = handle(&node, address, key, version, body) => response,
            };
            if let Some(body) = response
                .as_ref()
                .filter(|_| key == ShareFetchRequest::API_KEY.value())
            {
                workload.record_deliveries(&node, &name, began_at, &decoded(body, version));
            }
            drop(in_flight);
            response
        })
    }

    /// Returns `None` for a retriable error.
    fn final_code(&self, request: &str, node: i32, code: i16) -> Option<ErrorCode> {
        let mut known = FINAL_CODES.into_iter().chain(RETRIABLE_ERRORS);
        let Some(error) = known.find(|error| error.code() == code) else {
            let name = &self.name;
            let violation = format!("node {node} answers {request} of {name} with error {code}");
            self.workload.cluster.checker.report_violation(violation);
            return None;
        };
        let is_final = FINAL_CODES.contains(&error);
        if is_final && error != ErrorCode::None {
            self.note(&format!("gets {error:?} for {request} from node {node}"));
        }
        tracing::debug!(client = self.name, request, node, ?error, "response");
        is_final.then_some(error)
    }
}
