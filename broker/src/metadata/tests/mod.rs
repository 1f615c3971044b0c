//! Tests of the replicated state: what each command does, and properties that hold for any log.

mod addresses;
mod damage;
mod defaults;
mod degradation;
mod directories;
mod large_topics;
mod mirror;
mod operations;
mod partitions;
mod properties;
mod quorum_recovery;
mod recorded_log;
mod remote;
mod remote_properties;
mod replica_limit;
mod restore;
mod security;
mod spread;
mod versions;
