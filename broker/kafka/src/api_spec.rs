//! Describes the supported APIs: their keys, names and versions, and the permissions that they need.
//!
//! This file imports no handler, so connections, metrics and authentication can use it without
//! depending on [`crate::api`].

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_core::metadata::{ClusterVersion, Image};
use kafka_wire::{KafkaMessage, KafkaRequest};
use kafka_wire_core::{ApiKey, ApiVersion};

// The APIs that a client may use before its login.
pub(crate) const API_VERSIONS_KEY: i16 = kafka_wire::ApiVersionsRequest::API_KEY.value();
pub(crate) const SASL_HANDSHAKE_KEY: i16 = kafka_wire::SaslHandshakeRequest::API_KEY.value();
pub(crate) const SASL_AUTHENTICATE_KEY: i16 = kafka_wire::SaslAuthenticateRequest::API_KEY.value();

/// Creates an entry of [`APIS`].
macro_rules! api {
    ($request:ident, $min:literal..=$max:literal $(; $($resource:ident: $operation:ident),+)?) => {
        ApiSpec::new::<kafka_wire::$request>(
            $min,
            $max,
            &[$($((ResourceType::$resource, AclOperation::$operation)),+)?],
        )
    };
}

/// The supported APIs, ordered by key, with the supported versions.
///
/// After the semicolon, an entry lists the operations that the authorizer may be asked about, as
/// `RESOURCE: OPERATION`. An API without any is open to all clients.
pub static APIS: &[ApiSpec] = &[
    api!(ProduceRequest, 3..=13; Topic: Write, TransactionalId: Write),
    api!(FetchRequest, 4..=18; Topic: Read, Cluster: ClusterAction),
    api!(ListOffsetsRequest, 1..=11; Topic: Describe),
    api!(MetadataRequest, 0..=13;
        Topic: Describe, Topic: Create, Cluster: Create, Cluster: Describe),
    api!(OffsetCommitRequest, 2..=10; Group: Read, Topic: Read),
    api!(OffsetFetchRequest, 1..=10; Group: Describe, Topic: Describe),
    api!(FindCoordinatorRequest, 0..=6;
        Group: Describe, TransactionalId: Describe, Cluster: ClusterAction),
    api!(JoinGroupRequest, 0..=9; Group: Read),
    api!(HeartbeatRequest, 0..=4; Group: Read),
    api!(LeaveGroupRequest, 0..=5; Group: Read),
    api!(SyncGroupRequest, 0..=5; Group: Read),
    api!(DescribeGroupsRequest, 0..=6; Group: Describe),
    api!(ListGroupsRequest, 0..=5; Cluster: Describe, Group: Describe),
    api!(SaslHandshakeRequest, 0..=1),
    api!(ApiVersionsRequest, 0..=5),
    api!(CreateTopicsRequest, 2..=7; Cluster: Create, Topic: Create, Topic: DescribeConfigs),
    api!(DeleteTopicsRequest, 1..=6; Cluster: Delete, Topic: Delete, Topic: Describe),
    api!(DeleteRecordsRequest, 0..=2; Topic: Delete),
    api!(InitProducerIdRequest, 0..=5;
        TransactionalId: Write, Topic: Write, Cluster: IdempotentWrite),
    api!(OffsetForLeaderEpochRequest, 2..=4; Cluster: ClusterAction, Topic: Describe),
    api!(AddPartitionsToTxnRequest, 0..=5;
        TransactionalId: Write, Topic: Write, Cluster: ClusterAction)
    .since(ClusterVersion::COORDINATORS),
    api!(AddOffsetsToTxnRequest, 0..=4; TransactionalId: Write, Group: Read)
        .since(ClusterVersion::COORDINATORS),
    api!(EndTxnRequest, 0..=5; TransactionalId: Write).since(ClusterVersion::COORDINATORS),
    api!(WriteTxnMarkersRequest, 1..=2; Cluster: Alter, Cluster: ClusterAction)
        .since(ClusterVersion::COORDINATORS),
    api!(TxnOffsetCommitRequest, 0..=6; TransactionalId: Write, Group: Read, Topic: Read)
        .since(ClusterVersion::COORDINATORS),
    api!(DescribeAclsRequest, 1..=3; Cluster: Describe),
    api!(CreateAclsRequest, 1..=3; Cluster: Alter),
    api!(DeleteAclsRequest, 1..=3; Cluster: Alter),
    api!(DescribeConfigsRequest, 1..=4;
        Topic: DescribeConfigs, Group: DescribeConfigs, Cluster: DescribeConfigs),
    api!(AlterConfigsRequest, 0..=2;
        Topic: AlterConfigs, Group: AlterConfigs, Cluster: AlterConfigs),
    api!(AlterReplicaLogDirsRequest, 1..=2; Cluster: Alter),
    api!(DescribeLogDirsRequest, 1..=5; Cluster: Describe),
    api!(SaslAuthenticateRequest, 0..=2),
    api!(CreatePartitionsRequest, 0..=3; Topic: Alter),
    api!(DeleteGroupsRequest, 0..=3; Group: Delete),
    api!(ElectLeadersRequest, 0..=2; Cluster: Alter),
    api!(IncrementalAlterConfigsRequest, 0..=1;
        Topic: AlterConfigs, Group: AlterConfigs, Cluster: AlterConfigs),
    api!(AlterPartitionReassignmentsRequest, 0..=1; Cluster: Alter),
    api!(ListPartitionReassignmentsRequest, 0..=0; Cluster: Describe),
    api!(OffsetDeleteRequest, 0..=0; Group: Delete, Topic: Read),
    api!(DescribeClientQuotasRequest, 0..=1; Cluster: DescribeConfigs),
    api!(AlterClientQuotasRequest, 0..=1; Cluster: AlterConfigs),
    api!(DescribeUserScramCredentialsRequest, 0..=0; Cluster: Describe),
    api!(AlterUserScramCredentialsRequest, 0..=0; Cluster: Alter),
    api!(DescribeQuorumRequest, 0..=2; Cluster: Describe),
    api!(UpdateFeaturesRequest, 0..=2; Cluster: Alter),
    api!(DescribeClusterRequest, 0..=2; Cluster: Describe),
    api!(DescribeProducersRequest, 0..=0; Topic: Read).since(ClusterVersion::COORDINATORS),
    api!(UnregisterBrokerRequest, 0..=0; Cluster: Alter),
    api!(DescribeTransactionsRequest, 0..=0; TransactionalId: Describe, Topic: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(ListTransactionsRequest, 0..=2; TransactionalId: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(ConsumerGroupHeartbeatRequest, 0..=1; Group: Read, Topic: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(ConsumerGroupDescribeRequest, 0..=1; Group: Describe, Topic: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(ListConfigResourcesRequest, 0..=1; Cluster: DescribeConfigs),
    api!(DescribeTopicPartitionsRequest, 0..=0; Topic: Describe),
    api!(ShareGroupHeartbeatRequest, 1..=1; Group: Read, Topic: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(ShareGroupDescribeRequest, 1..=1; Group: Describe, Topic: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(ShareFetchRequest, 1..=2; Group: Read, Topic: Read).since(ClusterVersion::COORDINATORS),
    api!(ShareAcknowledgeRequest, 1..=2; Group: Read, Topic: Read)
        .since(ClusterVersion::COORDINATORS),
    api!(StreamsGroupHeartbeatRequest, 0..=1;
        Group: Read, Topic: Describe, Cluster: Create, Topic: Create)
    .since(ClusterVersion::COORDINATORS),
    api!(StreamsGroupDescribeRequest, 0..=1; Group: Describe, Topic: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(DescribeShareGroupOffsetsRequest, 0..=1; Group: Describe, Topic: Describe)
        .since(ClusterVersion::COORDINATORS),
    api!(AlterShareGroupOffsetsRequest, 0..=0; Group: Read, Topic: Read)
        .since(ClusterVersion::COORDINATORS),
    api!(DeleteShareGroupOffsetsRequest, 0..=0; Group: Delete, Topic: Read)
        .since(ClusterVersion::COORDINATORS),
    api!(StreamsGroupTopologyDescriptionUpdateRequest, 0..=0; Group: Read)
        .since(ClusterVersion::COORDINATORS),
];

/// A supported API.
pub struct ApiSpec {
    /// The API key on the wire.
    pub key: i16,
    /// The lowest supported version.
    pub min: i16,
    /// The highest supported version.
    pub max: i16,
    /// The operations that the authorizer may be asked about. Empty if the API is open to all.
    pub operations: &'static [(ResourceType, AclOperation)],
    /// The first cluster version in which the API is advertised and served.
    since: ClusterVersion,
    request_name: &'static str,
    flexible_from: Option<i16>,
}

impl ApiSpec {
    const fn new<R: KafkaRequest + KafkaMessage>(
        min: i16,
        max: i16,
        operations: &'static [(ResourceType, AclOperation)],
    ) -> Self {
        Self {
            key: R::API_KEY.value(),
            min,
            max,
            operations,
            since: ClusterVersion::FIRST,
            request_name: R::NAME,
            flexible_from: match R::FLEXIBLE_VERSIONS {
                Some(versions) => Some(versions.min().value()),
                None => None,
            },
        }
    }

    /// Hides the API while the cluster's version is below `version`.
    #[must_use]
    pub const fn since(mut self, version: ClusterVersion) -> Self {
        self.since = version;
        self
    }

    /// Whether the API is served in every cluster version.
    pub(crate) fn is_always_enabled(&self) -> bool {
        self.since == ClusterVersion::FIRST
    }

    pub(crate) fn is_enabled(&self, image: &Image) -> bool {
        self.since <= image.cluster_version()
    }

    /// The name of the API in the protocol, such as `Produce`.
    pub fn name(&self) -> &'static str {
        self.request_name.trim_end_matches("Request")
    }

    /// The lowest version that `ApiVersions` advertises. For Produce this is 0, as in Kafka,
    /// because librdkafka disables compression otherwise (KAFKA-18659).
    pub fn advertised_min(&self) -> i16 {
        if self.key == <kafka_wire::ProduceRequest as KafkaRequest>::API_KEY.value() {
            0
        } else {
            self.min
        }
    }

    pub fn supports(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// Whether requests of `version` have tagged fields (KIP-482).
    pub fn is_flexible(&self, version: i16) -> bool {
        self.flexible_from.is_some_and(|from| version >= from)
    }

    /// The header version of responses: 0, or 1 with tagged fields.
    pub fn response_header_version(&self, version: i16) -> i16 {
        kafka_wire::response_header_version(
            ApiKey::new(self.key),
            ApiVersion::new(version),
            self.is_flexible(version),
        )
    }
}

#[cfg(test)]
impl ApiSpec {
    /// An API for a test's own request handler, without tagged fields.
    pub(crate) const fn for_test(key: i16, request_name: &'static str) -> Self {
        Self {
            key,
            min: 0,
            max: 3,
            operations: &[],
            since: ClusterVersion::FIRST,
            request_name,
            flexible_from: None,
        }
    }
}

impl std::fmt::Debug for ApiSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the API with this key. The search is short for Produce and Fetch, which come first.
pub fn find(key: i16) -> Option<&'static ApiSpec> {
    APIS.iter().find(|api| api.key == key)
}
