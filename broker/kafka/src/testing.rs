//! A complete broker on a test node, for the tests of the APIs that read and write records.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_base::ids::TopicId;
use chronik_base::security::quota::{QuotaAlteration, QuotaEntity};
use chronik_coordinator::Coordinators;
use chronik_core::metadata::controller::ProbeResult;
use chronik_core::metadata::testing::{InMemoryMetadata, LeaderlessMetadata, TestMember};
use chronik_core::metadata::{ClusterVersion, Command, MetadataPlane};
use chronik_core::stream::testing::{NODE, TestNode};
use chronik_protocol::response_memory::ResponseMemory;
pub use chronik_protocol::testing::decoded;
use chronik_protocol::{StrBytes, Uuid};
use chronik_remote::read::{ReadOptions, RemoteReader};
use chronik_remote::store::Store;
use kafka_wire::KafkaRequest;
use kafka_wire_core::{ApiVersion, KafkaEncode};
use tokio_util::sync::CancellationToken;

use crate::audit_log::AuditLog;
use crate::common::fenced_brokers::FencedBrokers;
use crate::common::fetch_session::FetchSessionCache;
use crate::common::offload::OffloadPools;
use crate::schema_ids::SchemaIds;
use crate::session::Session;
use crate::share_partition::SharePartitions;
use crate::throttling::{RequestThrottle, Throttler};
use crate::{Broker, RequestContext, api_spec};

/// A broker whose WAL is flushed by the test. Must be created within a runtime.
pub struct TestBroker {
    pub node: TestNode,
    pub broker: Arc<Broker>,
    pub coordinators: Coordinators,
}

impl TestBroker {
    pub fn start() -> Self {
        Self::with(&[])
    }

    pub fn with(settings: &[(&str, &str)]) -> Self {
        let node = TestNode::stepped();
        let metadata = Arc::clone(&node.plane);
        Self::on(node, metadata, settings, None)
    }

    /// A broker whose WAL has its own threads, so that it can delete logs.
    pub fn running() -> Self {
        let node = TestNode::running();
        let metadata = Arc::clone(&node.plane);
        Self::on(node, metadata, &[], None)
    }

    /// A broker that reads tiered topics from this store.
    pub fn with_store(store: Store, settings: &[(&str, &str)]) -> Self {
        let node = TestNode::stepped();
        let metadata = Arc::clone(&node.plane);
        Self::on(node, metadata, settings, Some(store))
    }

    /// A broker that cannot change any metadata.
    pub fn without_metadata_leader() -> Self {
        let node = TestNode::stepped();
        let metadata = Arc::new(LeaderlessMetadata(Arc::clone(&node.plane)));
        Self::on(node, metadata, &[], None)
    }

    /// A broker whose cluster was not upgraded yet.
    pub fn at_first_version() -> Self {
        let metadata = InMemoryMetadata::at(ClusterVersion::FIRST);
        Self::on(TestNode::stepped(), metadata, &[], None)
    }

    fn on(
        node: TestNode,
        metadata: Arc<dyn MetadataPlane>,
        settings: &[(&str, &str)],
        store: Option<Store>,
    ) -> Self {
        let context = chronik_coordinator::testing::context(&node, Arc::clone(&metadata), settings);
        let (settings, clock) = (Arc::clone(&context.settings), Arc::clone(&context.clock));
        let coordinators = Coordinators::start(&context);
        let remote = store.map(|store| {
            let (metadata, settings) = (Arc::clone(&metadata), Arc::clone(&settings));
            let reader = RemoteReader::new(store, metadata, settings, ReadOptions::default());
            tokio::spawn(Arc::clone(&reader).run(CancellationToken::new()));
            reader
        });
        let shares = SharePartitions::new(
            &context,
            &coordinators.share_groups.coordinator,
            remote.clone(),
        );
        let throttler = Throttler::new(
            &*metadata,
            &settings.static_broker_config(),
            Arc::clone(&clock),
        );
        let sizes = settings.config().pool_sizes();
        let broker = Broker {
            node: NODE,
            groups: Arc::clone(&coordinators.groups),
            transactions: Arc::clone(&coordinators.transactions),
            share_groups: Arc::clone(&coordinators.share_groups),
            shares,
            producer_ids: coordinators.producer_ids.clone(),
            metadata,
            quorum: TestMember::for_nodes(&node.plane, [NODE].into_iter()).remove(0),
            partitions: Arc::clone(&node.partitions),
            logs: Arc::clone(&node.dirs),
            remote,
            forwarder: None,
            schema_ids: SchemaIds::default(),
            settings,
            withdrawn: tokio::sync::watch::channel(false).1,
            audit: AuditLog::default(),
            diagnostics: None,
            fetch_sessions: Arc::new(FetchSessionCache::new(10)),
            offload: OffloadPools::new(&sizes),
            response_memory: ResponseMemory::new(sizes.response_bytes),
            fenced_brokers: FencedBrokers::probing_as(ProbeResult::Refused),
            resetting_sessions: Default::default(),
            throttler,
            clock,
        };
        Self {
            node,
            broker: Arc::new(broker),
            coordinators,
        }
    }

    /// Sets or removes a quota. `entity` has its types and names.
    pub fn set_quota(&self, entity: &[(&str, Option<&str>)], key: &str, value: Option<f64>) {
        let alteration = QuotaEntity::from_parts(entity.iter().copied())
            .and_then(|entity| QuotaAlteration::validate(entity, key, value))
            .expect("the test's quota is valid");
        self.node
            .command(Command::AlterClientQuotas(vec![alteration]));
    }

    /// Handles a request that waits for its records to be flushed.
    pub async fn flushed<T>(&self, request: impl Future<Output = T>) -> T {
        let flush = async {
            loop {
                self.node.flush();
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            response = request => response,
            () = flush => unreachable!("it has no end"),
        }
    }

    /// Deletes a topic, which waits for a flush.
    pub fn delete_topic(&self, id: TopicId) {
        std::thread::scope(|scope| {
            let node = &self.node;
            let deletion = scope.spawn(move || node.command(Command::DeleteTopic(id)));
            while !deletion.is_finished() {
                node.flush();
                std::thread::yield_now();
            }
        });
    }

    /// The context of a request of type `R`.
    pub fn context<R: KafkaRequest>(&self, version: i16) -> RequestContext {
        RequestContext {
            broker: Arc::clone(&self.broker),
            api: api_spec::find(R::API_KEY.value()).expect("the API is served"),
            version,
            throttle: RequestThrottle::default(),
            client_id: StrBytes::default(),
            session: Session::anonymous(SocketAddr::from((Ipv4Addr::LOCALHOST, 9))),
        }
    }
}

/// Encodes a request as a client does.
pub fn encoded(request: &impl KafkaEncode, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    request
        .encode_into(&mut bytes, ApiVersion::new(version))
        .expect("the test's request fits the version");
    bytes.freeze()
}

/// Converts a topic id to its type on the wire.
pub fn wire_id(id: TopicId) -> Uuid {
    Uuid::from_bytes(id.to_bytes())
}
