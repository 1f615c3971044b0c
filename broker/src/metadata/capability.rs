//! What a cluster can do only from a certain cluster version on, because nodes of earlier releases could
//! not take part. Code asks for a capability, so this table is the only place that knows the versions.
//! `log::format` has the same for the files of logs.

use super::image::Image;
use super::topology::ClusterVersion;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Capability {
    /// Feature levels, transactions, and consumer, share and streams groups.
    Coordinators,

    /// ACLs, SCRAM credentials, client quotas, and the addresses of named listeners.
    Security,
    /// A node tells another the latest offsets of its partitions through gRPC.
    PeerOffsets,

    /// A node that lacks the address of a listener says so, and is not preferred as a leader.
    AwaitedAddresses,
    /// A leader sends records before its own flush.
    EarlySend,
    FurtherDataDirs,
    Mirrors,
    ObjectStorage,
    Rebalances,
    SeveralLiveLanes,

    BackupChecks,
    /// Small uploads of many partitions share an object.
    BackupPacks,
    /// A backup has its pinned predecessors, its retention time, and the defaults of the topics.
    BackupPins,
    /// A data directory records its last run, which tells an old copy.
    LastRun,
    /// Replicas report damage, and compare their logs before they lead.
    DamageReports,
    /// A promotion can accept a loss, and a paused mirror topic can have a retention of its own.
    MirrorLosses,
    /// Blocks of producer ids begin at random distances, far from the ids of other clusters.
    RandomProducerIds,
    SchemaRegistry,
    /// The owner of a prefix in the object store shows that it runs, and can take the prefix back.
    SignsOfLife,
    TopicRestore,

    /// Share groups have dead-letter queues, and their state has records that wait for one.
    DeadLetterQueues,
    /// The metadata marks nodes as degraded.
    DegradedNodes,
    /// No node is left whose followers apply retention themselves.
    LeaderRetention,
    /// Every leader of the schema registry finds the Protobuf texts that keep the entries of maps.
    ProtobufMapEntries,
    /// The nodes keep out the voters that a quorum recovery has given up.
    QuorumRecovery,
    /// The controller moves the replicas of a node that stays away.
    Rebuilds,
    /// The metadata has the highest schema id, so that no loss in `_schemas` takes it along.
    ReservedSchemaIds,
    /// All nodes refuse records without a registered schema, if their topic asks for that.
    SchemaValidation,
    /// All nodes enforce the rules for topics, and the protection against deletion.
    TopicRules,

    /// `min.insync.replicas` may be unset, and topics get their default replicas when nodes join.
    DefaultReplication,
    /// A topic that is created again or restored begins above the leader epochs that clients may know.
    FirstEpochs,
    /// A mirror copies `min.insync.replicas`, holds back topics whose ACLs would not apply, and fences its
    /// source at the end of a promotion.
    MirrorProtection,
}

impl Capability {
    /// The first cluster version that has it.
    pub const fn since(self) -> ClusterVersion {
        match self {
            Self::Coordinators => ClusterVersion::COORDINATORS,
            Self::Security | Self::PeerOffsets => ClusterVersion::SECURITY,
            Self::AwaitedAddresses
            | Self::EarlySend
            | Self::FurtherDataDirs
            | Self::Mirrors
            | Self::ObjectStorage
            | Self::Rebalances
            | Self::SeveralLiveLanes => ClusterVersion::OPERATIONS,
            Self::BackupChecks
            | Self::BackupPacks
            | Self::BackupPins
            | Self::LastRun
            | Self::DamageReports
            | Self::MirrorLosses
            | Self::RandomProducerIds
            | Self::SchemaRegistry
            | Self::SignsOfLife
            | Self::TopicRestore => ClusterVersion::INTEGRITY,
            Self::DeadLetterQueues
            | Self::DegradedNodes
            | Self::LeaderRetention
            | Self::ProtobufMapEntries
            | Self::QuorumRecovery
            | Self::Rebuilds
            | Self::ReservedSchemaIds
            | Self::SchemaValidation
            | Self::TopicRules => ClusterVersion::SELF_HEALING,
            Self::DefaultReplication | Self::FirstEpochs | Self::MirrorProtection => {
                ClusterVersion::SAFE_DEFAULTS
            }
        }
    }
}

impl ClusterVersion {
    pub fn supports(self, capability: Capability) -> bool {
        self >= capability.since()
    }
}

impl Image {
    /// Whether the cluster's version has the capability.
    pub fn supports(&self, capability: Capability) -> bool {
        self.cluster_version.supports(capability)
    }
}
