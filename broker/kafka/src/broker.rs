//! The parts of a node that serve Kafka clients.

use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock;
use chronik_config::Settings;
use chronik_coordinator::producer_ids::ProducerIds;
use chronik_coordinator::{GroupCoordinator, ShareGroups, TransactionCoordinator};
use chronik_core::log::LogDirs;
use chronik_core::metadata::MetadataPlane;
use chronik_core::metadata::quorum::QuorumView;
use chronik_core::metadata::topic_names::SCHEMAS_TOPIC;
use chronik_core::stream::ReplicaManager;
use chronik_protocol::response_memory::ResponseMemory;
use chronik_remote::read::RemoteReader;
use tokio::sync::watch;

use crate::audit_log::AuditLog;
use crate::common::fenced_brokers::FencedBrokers;
use crate::common::fetch_session::FetchSessionCache;
use crate::common::missed_records::ResettingSessions;
use crate::common::offload::OffloadPools;
use crate::diagnostics::Diagnostics;
use crate::forwarding::ProduceForwarder;
use crate::schema_ids::SchemaIds;
use crate::share_partition::SharePartitions;
use crate::throttling::Throttler;

/// The parts of this node that the API handlers use.
pub struct Broker {
    /// The id of this node.
    pub node: NodeId,
    /// The metadata plane.
    pub metadata: Arc<dyn MetadataPlane>,
    /// The state of the metadata plane's Raft group, as reported by its leader.
    pub quorum: Arc<dyn QuorumView>,
    /// The replicas on this node.
    pub partitions: Arc<ReplicaManager>,
    /// The data directories of this node, with their logs.
    pub logs: Arc<LogDirs>,
    /// Reads the records of tiered topics that are no longer on the disks. `None` without an object
    /// store.
    pub remote: Option<Arc<RemoteReader>>,
    /// Takes the records for mirror topics whose mirror forwards them. Without it they are refused.
    pub forwarder: Option<Arc<dyn ProduceForwarder>>,
    /// The schemas that topics with validation accept.
    pub schema_ids: SchemaIds,
    /// True while the node serves no clients, because its disk has stalled and other nodes have taken
    /// over.
    pub withdrawn: watch::Receiver<bool>,
    /// The coordinator of consumer groups.
    pub groups: Arc<GroupCoordinator>,
    /// The coordinator of transactions.
    pub transactions: Arc<TransactionCoordinator>,
    /// The members and offsets of share groups.
    pub share_groups: Arc<ShareGroups>,
    /// The records that this node delivers to share groups.
    pub shares: Arc<SharePartitions>,
    /// Ids for idempotent producers.
    pub producer_ids: ProducerIds,
    /// Static and dynamic settings.
    pub settings: Arc<Settings>,
    /// What the authorizer has denied.
    pub audit: AuditLog,
    /// `None` unless the web console is on.
    pub diagnostics: Option<Arc<Diagnostics>>,
    /// Fetch sessions (KIP-227).
    pub fetch_sessions: Arc<FetchSessionCache>,
    /// Threads for work that would block a network thread.
    pub offload: OffloadPools,
    /// The memory for Fetch responses.
    pub response_memory: ResponseMemory,
    /// The fenced brokers that Metadata still lists for some clients.
    pub fenced_brokers: FencedBrokers,
    /// The consumers that are about to reset their positions.
    pub resetting_sessions: ResettingSessions,
    /// Applies client quotas.
    pub throttler: Arc<Throttler>,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
}

impl Broker {
    /// Whether only the schema registry may write to the topic.
    pub(crate) fn is_kept_by_registry(&self, topic: &str) -> bool {
        // Produce asks for each batch, so other topics don't pay for the image.
        topic == SCHEMAS_TOPIC
            && self
                .settings
                .is_kept_by_registry(&self.metadata.image(), topic)
    }
}
