//! The tests with real `chronik` processes and real clients. They are one program, so that the harness
//! and librdkafka are linked once, and so that a test that waits leaves its core to any other.
//!
//! `cargo test --test process NAME` runs some of them, after `make test-binary`.

mod admin_port;
mod administration;
mod authorization;
mod bad_input;
mod cluster;
mod command_line;
mod compaction;
mod console;
mod consume;
mod consumer_groups;
mod containers;
mod damage;
mod damage_commands;
mod damage_matrix;
mod damaged_metadata;
mod damaged_replicas;
mod data_dirs;
mod deletion;
mod dev;
mod disks;
mod drain;
mod exactly_once;
mod full_disk;
mod kafka_files;
mod kill;
mod librdkafka;
mod links;
mod listeners;
mod metrics;
mod mirroring;
mod mixed;
mod object_storage;
mod offsets_topic;
mod partitions;
mod portable_io;
mod rebalance;
mod records;
mod sasl;
mod schema_commands;
mod schema_registry;
mod secured_commands;
mod share_groups;
mod shared_rounds;
mod silent_broker;
mod sizing;
mod soak;
mod start;
mod status;
mod stopping;
mod streams_groups;
mod tls;
mod transactions;
mod upgrade;
