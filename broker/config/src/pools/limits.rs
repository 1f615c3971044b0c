//! The limits for what clients make a node hold. Their defaults follow its memory.

use crate::ConfigLayers;

/// A producer's state in one partition takes 250 to 500 bytes, and as much while a checkpoint has a
/// copy. So these get about a fifth of the memory.
const MEMORY_PER_PRODUCER_STATE: u64 = 4 << 10;
/// An empty replica takes 5 KiB, and one that is written and replicated 13 KiB.
const MEMORY_PER_REPLICA: u64 = 20 << 10;
/// A connection takes 7 to 32 KiB, and up to 20 in its socket. Requests and responses have pools.
const MEMORY_PER_CONNECTION: u64 = 48 << 10;
/// The coordinators' estimates are not copied, but a failover can double them.
const GROUP_FRACTION: u64 = 8;
const TRANSACTION_FRACTION: u64 = 16;

/// The settings of the limits. `None` leaves one to the memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LimitSettings {
    producer_states: Option<i64>,
    replicas: Option<i32>,
    connections: Option<i32>,
    group_bytes: Option<i64>,
    transaction_bytes: Option<i64>,
}

impl LimitSettings {
    pub(super) fn new(layers: &ConfigLayers) -> Self {
        let broker = layers.broker_config();
        Self {
            producer_states: broker.chronik_max_producer_states,
            replicas: broker.chronik_max_replicas,
            // Kafka's default is no choice, also where a file repeats it.
            connections: Some(broker.max_connections).filter(|max| *max < i32::MAX),
            group_bytes: broker.chronik_group_memory_bytes,
            transaction_bytes: broker.chronik_transaction_memory_bytes,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateLimits {
    /// Pairs of a producer and a partition.
    pub producer_states: u64,
    pub replicas: u32,
    pub connections: usize,
    /// Groups, their members and their offsets.
    pub group_bytes: u64,
    /// Transactional ids and their transactions.
    pub transaction_bytes: u64,
}

impl StateLimits {
    pub(super) fn new(memory_bytes: u64, settings: LimitSettings) -> Self {
        let limit = |given: Option<i64>, divisor: u64| {
            given.map_or(memory_bytes / divisor, i64::unsigned_abs)
        };
        let replicas = limit(settings.replicas.map(i64::from), MEMORY_PER_REPLICA);
        let connections = limit(settings.connections.map(i64::from), MEMORY_PER_CONNECTION);
        Self {
            producer_states: limit(settings.producer_states, MEMORY_PER_PRODUCER_STATE),
            replicas: u32::try_from(replicas).unwrap_or(u32::MAX),
            connections: super::to_usize(connections),
            group_bytes: limit(settings.group_bytes, GROUP_FRACTION),
            transaction_bytes: limit(settings.transaction_bytes, TRANSACTION_FRACTION),
        }
    }
}
