//! The configuration of a node: Chronik's own settings, and the broker, topic and group settings of
//! Apache Kafka.
//!
//! [`load_on`] reads the static configuration at start: the file, then `CHRONIK_*` variables, then
//! flags. A later source overrides the same name in an earlier one. Two names of one setting, such
//! as `data_dir` and `log.dirs`, must have the same value. [`Settings`] adds the dynamic settings
//! from the metadata image.
//!
//! `node` defines Chronik's own settings, and `broker`, `topic` and `group` those of Kafka.
//! `listeners` describes the ports for clients, with `security_settings` and `tls`. `check`
//! validates dynamic changes, and `describe` lists settings with their sources, both for the admin
//! APIs. `pools` computes the sizes of all pools of threads and memory. `remote` describes the object
//! store, and `tiering` has the rules for the settings of tiered topics. `topic_rules` has those that
//! administrators set for all topics, and `schema_validation` those for the schemas of records.

mod broker;
mod broker_without_effect;
pub mod check;
mod cluster;
mod connection_overrides;
mod console;
mod definition;
pub mod describe;
mod environment;
mod error;
mod group;
mod layers;
mod listeners;
mod load;
mod log_config;
mod machine;
mod node;
mod offset_reset;
mod origin;
mod pools;
mod rebuild;
pub mod reference;
mod registry;
mod remote;
mod safeguards;
mod sasl;
pub mod schema_validation;
mod security_settings;
mod settings;
mod tiering;
mod tls;
mod topic;
mod topic_defaults;
pub mod topic_rules;
mod value;

pub use broker::{
    BrokerConfig, ReplicaSelector, broker_definition, broker_definitions, dynamic_broker_definition,
};
pub use cluster::{ClusterConfig, InitialVoter, LinkSecurity};
pub use connection_overrides::parse_connection_overrides;
pub use console::{ConsoleConfig, ConsoleUrl, ExternalRegistry, OidcConfig};
pub use definition::{ConfigDefinition, InvalidValue, UpdateMode, Validator};
pub use environment::environment;
pub use error::ConfigError;
pub use group::{
    CLIENT_METRICS_DEFINITIONS, GroupConfig, group_definition, group_definitions, group_synonym,
};
pub use layers::{ConfigLayers, ConfigSource, ConfigSynonym};
pub use listeners::{ListenerConfig, NamedAddress, SecurityProtocol};
pub use load::{canonical_name, check_file, load, load_on, load_store, node_id_in_environment};
pub use machine::{DirContent, Machine};
pub use node::{HostPort, NODE_SETTINGS, NodeConfig, NodeSetting};
pub use offset_reset::OffsetReset;
pub use pools::{
    COORDINATOR_LOAD_BYTES, MAX_BLOCKING_THREADS, PoolSettings, PoolSizes, Resources, StateLimits,
};
pub use registry::RegistryConfig;
pub use remote::{
    BackupChoice, BackupConfig, CloudConfig, CloudCredentials, CloudService, RemoteConfig,
    RestoreConfig, RestoreMode, S3Checksum, StoreConfig, StoreLocation,
};
pub use safeguards::without_passwords;
pub use sasl::{EnabledMechanism, JwksConfig, JwksEndpoint, JwksTrust, SaslConfig};
pub use security_settings::{ListenerSettings, SecuritySettings};
pub use settings::Settings;
pub use tls::TlsConfig;
pub use topic::{
    TopicConfig, broker_synonym, topic_definition, topic_definitions, usable_segment_bytes,
};
pub use topic_defaults::TopicDefaults;
pub use value::{ConfigType, ConfigValue};
