//! The map for what a link keeps of each partition.

use chronik_base::ids::TopicPartition;

/// Each batch looks up several of them. Its order does not depend on the hashes, so the simulation
/// repeats itself.
pub(super) type PartitionMap<T> =
    indexmap::IndexMap<TopicPartition, T, foldhash::fast::RandomState>;
