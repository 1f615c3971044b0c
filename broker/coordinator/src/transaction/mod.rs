//! The transaction coordinator (KIP-98, KIP-890). Its state is in `__transaction_state`.
//! `docs/internals/coordinators.md` has the life of a transaction, and the rules.
//!
//! In reading order:
//! - `metadata`: the state of a transactional id, and `record`: its encoding
//! - `transitions`: what each request does to this state
//! - `shard`: all ids of one partition, with their timeouts and waiting requests
//! - `markers`: writes the result of a transaction to its partitions
//! - `messages` and `service`: the calls between nodes

mod markers;
mod messages;
mod metadata;
mod options;
mod record;
mod requests;
mod service;
mod shard;
#[cfg(test)]
mod tests;
mod transitions;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{ProducerId, TopicPartition};
use chronik_base::limit::{Client, Limit, LimitKind};
use chronik_base::record::TransactionVersion;
use chronik_core::metadata::Capability;
use chronik_protocol::ErrorCode;
use futures::future::BoxFuture;

use self::markers::MarkerWriter;
pub use self::messages::{MarkerTarget, VerificationRequest};
pub use self::metadata::{TransactionMetadata, TransactionState};
pub use self::options::TRANSACTION_STATE_TOPIC;
use self::options::{TransactionOptions, WRITE_TIMEOUT};
pub use self::requests::Transactions;
use self::requests::{OperationRequest, TransactionRequest};
pub use self::service::TransactionService;
use self::shard::{TransactionIo, TransactionShard};
pub use self::transitions::{ClaimedProducer, Operation, OperationResponse};
use super::context::CoordinatorContext;
use super::group::GroupCoordinator;
use super::peers::proto::transactions_client::TransactionsClient;
use super::producer_ids::ProducerIds;
use super::runtime::{CoordinatorRuntime, TransactionMarker};

/// How long the request of a client waits for the markers of its previous transaction. Some clients
/// fail after CONCURRENT_TRANSACTIONS, and the others pause for longer than markers take.
const CLIENT_MAX_WAIT: Duration = Duration::from_secs(1);

/// Coordinates the transactional ids whose partition of `__transaction_state` this node leads.
pub struct TransactionCoordinator {
    context: CoordinatorContext,
    options: TransactionOptions,
    markers: Arc<MarkerWriter>,
    pub runtime: Arc<CoordinatorRuntime<TransactionShard>>,
    /// `chronik.transaction.memory.bytes`, and its use by all shards.
    pub limit: Arc<Limit>,
}

/// The transactions that a node coordinates.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TransactionMetrics {
    pub transactional_ids: u64,
    /// Transactions that are ongoing or wait for markers.
    pub open: u64,
    pub oldest_open_age: Duration,
    pub pending_markers: u64,
}

impl TransactionCoordinator {
    pub(super) fn start(
        context: &CoordinatorContext,
        groups: Arc<GroupCoordinator>,
        producer_ids: ProducerIds,
    ) -> Arc<Self> {
        let options = TransactionOptions::of(&context.settings);
        let markers = Arc::new(MarkerWriter::new(context, groups));
        let io = Arc::new(ClusterIo {
            markers: Arc::clone(&markers),
            producer_ids,
        });
        let topic = options::state_topic(&context.settings);
        let limit = context.limit(LimitKind::TransactionBytes, |it| it.transaction_bytes);
        let shard_limit = Arc::clone(&limit);
        let runtime = CoordinatorRuntime::start(context, topic, move |partition, epoch| {
            let max_batch_bytes = partition.log().config().max_message_bytes as usize;
            TransactionShard::new(options, epoch, max_batch_bytes, io.clone())
                .limited_by(&shard_limit)
        });
        Arc::new(Self {
            context: context.clone(),
            options,
            markers,
            runtime,
            limit,
        })
    }

    /// Whether all nodes of the cluster know transactions.
    pub fn is_enabled(&self) -> bool {
        self.context
            .metadata
            .image()
            .supports(Capability::Coordinators)
    }

    /// Executes the request of a client. Responds when its effect is committed.
    pub async fn execute(
        &self,
        transactional_id: &str,
        operation: Operation,
    ) -> Result<OperationResponse, ErrorCode> {
        self.request(transactional_id, operation, CLIENT_MAX_WAIT, -1, None)
            .await
    }

    /// Like [`Self::execute`], but refused if this client may add no more to the node's transactional ids.
    pub async fn execute_limited(
        &self,
        client: Client,
        transactional_id: &str,
        operation: Operation,
    ) -> Result<OperationResponse, ErrorCode> {
        self.request(
            transactional_id,
            operation,
            CLIENT_MAX_WAIT,
            -1,
            Some(client),
        )
        .await
    }

    async fn request(
        &self,
        id: &str,
        operation: Operation,
        max_wait: Duration,
        seen_coordinator_epoch: i32,
        client: Option<Client>,
    ) -> Result<OperationResponse, ErrorCode> {
        if id.is_empty() || i16::try_from(id.len()).is_err() {
            return Err(ErrorCode::InvalidRequest);
        }
        if let Operation::InitProducerId { timeout_ms, .. } = operation
            && !(1..=self.options.max_timeout_ms).contains(&timeout_ms)
        {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        if !self.is_enabled() {
            // Clients do not retry after this error.
            return Err(ErrorCode::InvalidRequest);
        }
        let request = |reply| {
            let request = OperationRequest {
                transactional_id: id.into(),
                operation,
                max_wait,
                seen_coordinator_epoch,
                reply,
            };
            match client {
                Some(client) => TransactionRequest::Limited(client, request),
                None => TransactionRequest::Execute(request),
            }
        };
        self.runtime
            .request_with_timeout(id, max_wait + WRITE_TIMEOUT, request)
            .await?
    }

    /// For the leader of partitions: asks the coordinator, on any node, whether they are in a
    /// transaction. Returns the error code of each. It is TRANSACTION_ABORTABLE for one that is not,
    /// and COORDINATOR_NOT_AVAILABLE if no coordinator has decided.
    pub async fn verify(&self, request: VerificationRequest) -> Vec<ErrorCode> {
        let (count, unavailable) = (request.partitions.len(), ErrorCode::CoordinatorNotAvailable);
        match self.runtime.coordinator_of(&request.transactional_id) {
            None => vec![unavailable; count],
            Some(node) if node == self.context.node => self.verify_here(request).await,
            Some(node) => {
                let request = request.encode();
                let send = |channel| async move {
                    TransactionsClient::new(channel)
                        .add_partitions(request)
                        .await
                };
                let response = self.context.peers.call(node, send).await;
                messages::error_codes(node, response, count, unavailable)
            }
        }
    }

    async fn verify_here(&self, request: VerificationRequest) -> Vec<ErrorCode> {
        let (producer, partitions) = (request.producer.into(), request.partitions.clone());
        let operation = match request.version {
            TransactionVersion::V1 => Operation::VerifyPartitions {
                producer,
                partitions,
            },
            version @ TransactionVersion::V2 => Operation::AddPartitions {
                producer,
                partitions,
                version,
            },
        };
        let (id, max_wait) = (&request.transactional_id, self.options.leader_max_wait);
        let response = self
            .request(
                id,
                operation,
                max_wait,
                request.seen_coordinator_epoch,
                None,
            )
            .await;
        let error = |id| match &response {
            Ok(response) if response.missing.contains(id) => ErrorCode::TransactionAbortable,
            Ok(_) => ErrorCode::None,
            Err(ErrorCode::ProducerFenced) => ErrorCode::InvalidProducerEpoch,
            Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress) => {
                ErrorCode::CoordinatorNotAvailable
            }
            Err(error) => *error,
        };
        request.partitions.iter().map(error).collect()
    }

    /// Appends a marker to partitions that this node leads. Returns the error code of each.
    pub async fn append_markers(
        &self,
        marker: TransactionMarker,
        targets: &[MarkerTarget],
    ) -> Vec<ErrorCode> {
        self.markers.append_all(marker, targets).await
    }

    pub async fn describe(&self, id: &str) -> Result<Arc<TransactionMetadata>, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let request = |reply| TransactionRequest::Describe(id.into(), reply);
        self.runtime
            .request(id, request)
            .await?
            .ok_or(ErrorCode::TransactionalIdNotFound)
    }

    /// All transactional ids that this node coordinates.
    pub async fn list(&self) -> Result<Transactions, ErrorCode> {
        let mut transactions = Vec::new();
        for shard in self.runtime.request_all(TransactionRequest::List).await {
            transactions.extend(shard?);
        }
        Ok(transactions)
    }

    /// The metrics of all loaded shards.
    pub async fn metrics(&self) -> TransactionMetrics {
        let mut metrics = TransactionMetrics {
            pending_markers: self.markers.pending(),
            ..TransactionMetrics::default()
        };
        let shards = self.runtime.request_all(TransactionRequest::List).await;
        let now_ms = self.context.clock.wall_ms();
        for (_, metadata) in shards.iter().flatten().flatten() {
            metrics.transactional_ids += 1;
            if metadata.state.is_open() {
                let age =
                    Duration::from_millis(now_ms.saturating_sub(metadata.start_ms).max(0) as u64);
                metrics.open += 1;
                metrics.oldest_open_age = metrics.oldest_open_age.max(age);
            }
        }
        metrics
    }
}

/// Does the I/O of the shards in a cluster.
struct ClusterIo {
    markers: Arc<MarkerWriter>,
    producer_ids: ProducerIds,
}

impl TransactionIo for ClusterIo {
    fn write_markers(
        &self,
        marker: TransactionMarker,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'static, ()> {
        let markers = Arc::clone(&self.markers);
        Box::pin(async move { markers.write_all(marker, partitions).await })
    }

    fn new_producer_id(&self) -> BoxFuture<'static, Option<ProducerId>> {
        let producer_ids = self.producer_ids.clone();
        // `ProducerIds` logs the error.
        Box::pin(async move { producer_ids.next().await.ok() })
    }
}
