//! A complete broker on a test node, for the tests of the APIs that read and write records.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_wire::{KafkaRequest, KafkaResponse};
use kafka_wire_core::{ApiVersion, DecodeLimits, KafkaEncode};
use tokio::sync::watch;

use super::authorization::AuditLog;
use super::fenced_brokers::FencedBrokers;
use super::fetch_session::FetchSessionCache;
use super::offload::OffloadPools;
use super::session::Session;
use super::throttling::{RequestThrottle, Throttler};
use super::{Broker, RequestContext, api};
use crate::config::{Settings, load};
use crate::coordinator::peers::Peers;
use crate::coordinator::{CoordinatorContext, CoordinatorTasks, Coordinators};
use crate::ids::{NodeId, TopicId};
use crate::io::clock::{Clock, SystemClock};
use crate::io::net::real::RealNetwork;
use crate::io::rng::Rng;
use crate::metadata::controller::ProbeResult;
use crate::metadata::testing::{InMemoryMetadata, TestMember};
use crate::metadata::{ClusterVersion, Command, Image, MetadataPlane, Proposal, ProposeError};
use crate::protocol::response_memory::ResponseMemory;
use crate::protocol::{ResponseBody, StrBytes, Uuid};
use crate::security::quota::{QuotaAlteration, QuotaEntity};
use crate::share::SharePartitions;
use crate::stream::testing::{NODE, TestNode};

/// A broker whose WAL is flushed by the test. Must be created within a runtime.
pub(crate) struct TestBroker {
    pub(crate) node: TestNode,
    pub(crate) broker: Arc<Broker>,
    pub(crate) coordinators: Coordinators,
}

impl TestBroker {
    pub(crate) fn start() -> Self {
        Self::with(&[])
    }

    pub(crate) fn with(settings: &[(&str, &str)]) -> Self {
        let node = TestNode::stepped();
        let metadata = Arc::clone(&node.plane);
        Self::on(node, metadata, settings)
    }

    /// A broker that cannot change any metadata.
    pub(crate) fn without_metadata_leader() -> Self {
        let node = TestNode::stepped();
        let metadata = Arc::new(LeaderlessMetadata(Arc::clone(&node.plane)));
        Self::on(node, metadata, &[])
    }

    /// A broker whose cluster was not upgraded yet.
    pub(crate) fn at_first_version() -> Self {
        let metadata = InMemoryMetadata::at(ClusterVersion::FIRST);
        Self::on(TestNode::stepped(), metadata, &[])
    }

    fn on(node: TestNode, metadata: Arc<dyn MetadataPlane>, settings: &[(&str, &str)]) -> Self {
        let given = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let settings = Arc::new(Settings::new(
            load(None, [], given).expect("the test's settings are valid"),
        ));
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
        let partitions = Arc::clone(&node.partitions);
        let context = CoordinatorContext {
            node: NODE,
            clock: Arc::clone(&clock),
            rng: Rng::seeded(0),
            metadata: Arc::clone(&metadata),
            partitions: Arc::clone(&partitions),
            settings: Arc::clone(&settings),
            peers: Peers::new(Arc::new(RealNetwork), Arc::clone(&metadata)),
            tasks: CoordinatorTasks::on_current_runtime(),
            transaction_runtimes: vec![tokio::runtime::Handle::current()],
        };
        let coordinators = Coordinators::start(&context);
        let shares = SharePartitions::new(&context, &coordinators.share_groups.coordinator);
        let throttler = Throttler::new(
            &*metadata,
            &settings.static_broker_config(),
            Arc::clone(&clock),
        );
        let response_memory = ResponseMemory::new(settings.config().response_memory_bytes);
        let broker = Broker {
            node: NODE,
            groups: Arc::clone(&coordinators.groups),
            transactions: Arc::clone(&coordinators.transactions),
            share_groups: Arc::clone(&coordinators.share_groups),
            shares,
            producer_ids: coordinators.producer_ids.clone(),
            metadata,
            quorum: TestMember::for_nodes(&node.plane, [NODE].into_iter()).remove(0),
            partitions,
            logs: Arc::clone(&node.logs),
            wal: Arc::clone(&node.wal),
            settings,
            withdrawn: tokio::sync::watch::channel(false).1,
            audit: AuditLog::default(),
            fetch_sessions: Arc::new(FetchSessionCache::new(10)),
            offload: OffloadPools::default(),
            response_memory,
            fenced_brokers: FencedBrokers::probing_as(ProbeResult::Refused),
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
    pub(crate) fn set_quota(&self, entity: &[(&str, Option<&str>)], key: &str, value: Option<f64>) {
        let alteration = QuotaEntity::from_parts(entity.iter().copied())
            .and_then(|entity| QuotaAlteration::validate(entity, key, value))
            .expect("the test's quota is valid");
        self.node
            .command(Command::AlterClientQuotas(vec![alteration]));
    }

    /// Handles a request that waits for its records to be flushed.
    pub(crate) async fn flushed<T>(&self, request: impl Future<Output = T>) -> T {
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

    /// The context of a request of type `R`.
    pub(crate) fn context<R: KafkaRequest>(&self, version: i16) -> RequestContext {
        RequestContext {
            broker: Arc::clone(&self.broker),
            api: api::find(R::API_KEY.value()).expect("the API is served"),
            version,
            throttle: RequestThrottle::default(),
            client_id: StrBytes::default(),
            session: Session::anonymous(SocketAddr::from((Ipv4Addr::LOCALHOST, 9))),
        }
    }
}

/// A metadata plane without a leader. Proposals time out, as those of `RaftNode` do.
struct LeaderlessMetadata(Arc<InMemoryMetadata>);

impl MetadataPlane for LeaderlessMetadata {
    fn image(&self) -> Arc<Image> {
        self.0.image()
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.0.subscribe()
    }

    fn propose(&self, _command: Command) -> Proposal<'_> {
        Box::pin(async {
            tokio::time::sleep(Duration::from_secs(30)).await;
            Err(ProposeError::TimedOut)
        })
    }

    fn propose_in(&self, _term: u64, command: Command) -> Proposal<'_> {
        self.propose(command)
    }

    fn leader(&self) -> Option<NodeId> {
        None
    }
}

/// Encodes a request as a client does.
pub(crate) fn encoded(request: &impl KafkaEncode, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    request
        .encode_into(&mut bytes, ApiVersion::new(version))
        .expect("the test's request fits the version");
    bytes.freeze()
}

/// Decodes a response as a client does.
pub(crate) fn decoded<R: KafkaResponse>(body: &ResponseBody, version: i16) -> R {
    R::decode_from_bytes(
        body.to_bytes(),
        ApiVersion::new(version),
        DecodeLimits::default(),
    )
    .expect("it can be decoded")
}

/// Converts a topic id to its type on the wire.
pub(crate) fn wire_id(id: TopicId) -> Uuid {
    Uuid::from_bytes(id.to_bytes())
}
