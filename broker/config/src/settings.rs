//! The effective settings of a node: its static configuration, overridden by the dynamic settings
//! in the metadata image.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_core::log::{LogConfig, LogManagerOptions};
use chronik_core::metadata::topic_names::SCHEMAS_TOPIC;
use chronik_core::metadata::{ConfigResource, Image, MinInsync};
use chronik_core::stream::TopicSettings;
use parking_lot::Mutex;

use super::{
    BrokerConfig, ConfigLayers, GroupConfig, NodeConfig, PoolSizes, TopicConfig, registry,
};

/// The effective settings of a node. Broker and topic settings depend on the metadata image, so
/// their methods take the image that the caller works with.
pub struct Settings {
    config: NodeConfig,
    static_layers: ConfigLayers,
    cache: Mutex<Option<CachedSettings>>,
}

/// The settings that were computed from one image.
struct CachedSettings {
    image_revision: u64,
    layers: Arc<ConfigLayers>,
    broker: Arc<BrokerConfig>,
    pool_sizes: PoolSizes,
    /// The settings of groups that set none themselves.
    default_group: GroupConfig,
    topics: HashMap<Arc<str>, CachedTopicSettings>,
}

struct CachedTopicSettings {
    log_config: Arc<LogConfig>,
    min_insync_replicas: MinInsync,
}

impl Settings {
    pub fn new(config: NodeConfig) -> Self {
        Self {
            static_layers: ConfigLayers::from_static(&config),
            config,
            cache: Mutex::new(None),
        }
    }

    /// The configuration that the node was started with.
    pub fn config(&self) -> &NodeConfig {
        &self.config
    }

    /// The id of this node.
    pub fn node(&self) -> NodeId {
        self.config.node_id
    }

    /// Returns the broker settings without dynamic changes. For use while no image is known yet,
    /// and for settings that cannot change dynamically.
    pub fn static_broker_config(&self) -> BrokerConfig {
        self.static_layers.broker_config()
    }

    /// Returns the effective broker settings. They are computed once for each image.
    pub fn broker(&self, image: &Image) -> Arc<BrokerConfig> {
        self.with_cache(image, |cache| Arc::clone(&cache.broker))
    }

    /// Returns the broker settings in all their layers.
    pub fn layers(&self, image: &Image) -> Arc<ConfigLayers> {
        self.with_cache(image, |cache| Arc::clone(&cache.layers))
    }

    /// Returns the effective sizes of the pools of threads and memory.
    pub fn pool_sizes(&self, image: &Image) -> PoolSizes {
        self.with_cache(image, |cache| cache.pool_sizes.clone())
    }

    /// Returns the effective settings that all logs of the node share.
    pub fn log_manager_options(&self, image: &Image) -> LogManagerOptions {
        self.broker(image)
            .log_manager_options(&self.pool_sizes(image))
    }

    /// Returns how many bytes per second this node may copy for mirrors. `None` means no limit.
    pub fn mirror_throttled_rate(&self, image: &Image) -> Option<u64> {
        let rate = self.broker(image).chronik_mirror_throttled_rate;
        rate.map(i64::unsigned_abs)
    }

    /// Fails with the reason if the schema registry is off.
    pub fn check_registry_is_on(&self, image: &Image) -> Result<(), String> {
        registry::check_is_on(&self.broker(image), Some(image.cluster_version()))
    }

    /// Whether only the schema registry may create, change or delete the topic's partitions and records.
    pub fn is_kept_by_registry(&self, image: &Image, topic: &str) -> bool {
        topic == SCHEMAS_TOPIC && self.check_registry_is_on(image).is_ok()
    }

    /// Returns the effective settings of a topic.
    pub fn topic(&self, image: &Image, topic: &str) -> TopicConfig {
        let mut config = topic_config(&self.layers(image), image, topic);
        if let Some(topic) = image.topic(topic) {
            let minimum = image.min_insync_replicas(&topic.name);
            config.min_insync_replicas = minimum.value(topic.replication_factor()) as i32;
        }
        config
    }

    /// Returns the effective settings of a group.
    pub fn group(&self, image: &Image, group: &str) -> GroupConfig {
        let resource = ConfigResource::Group(group.into());
        if image.configs(&resource).next().is_none() {
            return self.with_cache(image, |cache| cache.default_group.clone());
        }
        self.layers(image)
            .group_config(|name| image.config(&resource, name))
    }

    fn with_cache<T>(&self, image: &Image, read: impl FnOnce(&mut CachedSettings) -> T) -> T {
        let mut cache = self.cache.lock();
        if let Some(current) = cache
            .as_mut()
            .filter(|cache| cache.image_revision == image.revision())
        {
            return read(current);
        }
        let layers = Arc::new(self.static_layers.with_image(image, self.config.node_id));
        // Few commands change a broker's settings, and parsing all of them takes long.
        if let Some(current) = cache.as_mut().filter(|cache| cache.layers == layers) {
            current.image_revision = image.revision();
            current.topics.clear();
            return read(current);
        }
        let broker = Arc::new(layers.broker_config());
        read(cache.insert(CachedSettings {
            image_revision: image.revision(),
            default_group: layers.group_config(|_| None),
            pool_sizes: self.config.pool_sizes_with(&layers),
            layers,
            broker,
            topics: HashMap::new(),
        }))
    }

    fn with_cached_topic<T>(
        &self,
        image: &Image,
        topic: &str,
        read: impl FnOnce(&CachedTopicSettings) -> T,
    ) -> T {
        self.with_cache(image, |cache| {
            if let Some(settings) = cache.topics.get(topic) {
                return read(settings);
            }
            let config = topic_config(&cache.layers, image, topic);
            let mut log_config =
                config.log_config(&cache.broker, self.config.max_decompressed_batch_bytes);
            log_config.schema_validation = config.schema_validation(topic).map(Arc::new);
            // A drill must show all records of its backup, however old that is.
            if image.is_read_only_restore() {
                (log_config.retention_ms, log_config.retention_bytes) = (None, None);
            }
            let settings = CachedTopicSettings {
                log_config: Arc::new(log_config),
                min_insync_replicas: image.min_insync_replicas(&topic.into()),
            };
            let result = read(&settings);
            // Callers may ask for any name, so the cache only holds topics that exist.
            if image.topic(topic).is_some() {
                cache.topics.insert(topic.into(), settings);
            }
            result
        })
    }
}

fn topic_config(layers: &ConfigLayers, image: &Image, topic: &str) -> TopicConfig {
    let overrides: HashMap<&str, &str> = image
        .configs(&ConfigResource::Topic(topic.into()))
        .collect();
    layers.topic_config(|name| overrides.get(name).copied())
}

impl TopicSettings for Settings {
    fn log_config(&self, image: &Image, topic: &str) -> Arc<LogConfig> {
        self.with_cached_topic(image, topic, |settings| Arc::clone(&settings.log_config))
    }

    fn min_insync_replicas(&self, image: &Image, topic: &str) -> MinInsync {
        self.with_cached_topic(image, topic, |settings| settings.min_insync_replicas)
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::Command;
    use chronik_core::metadata::testing::Cluster;

    use super::*;
    use crate::describe::broker_entries;
    use crate::load;

    #[test]
    fn mirror_rule_11_the_rate_is_unlimited_unless_it_is_set_at_the_start_or_later() {
        const NAME: &str = "chronik.mirror.throttled.rate";
        let settings = |rate: Option<&str>| {
            let variable = rate.map(|it| ("CHRONIK_MIRROR_THROTTLED_RATE".into(), it.into()));
            load(None, variable, []).map(Settings::new)
        };
        let is_listed = |settings: &Settings, image: &Image| {
            let entries = broker_entries(&settings.layers(image));
            entries.iter().any(|it| it.definition.name == NAME)
        };
        let mut cluster = Cluster::of(1);
        let (plain, limited) = (settings(None).unwrap(), settings(Some("70")).unwrap());
        assert_eq!(plain.mirror_throttled_rate(&cluster.image()), None);
        assert_eq!(limited.mirror_throttled_rate(&cluster.image()), Some(70));
        assert!(!is_listed(&plain, &cluster.image()));
        assert!(settings(Some("0")).is_err());
        cluster.done(Command::SetConfigs {
            resource: ConfigResource::BrokerDefault,
            changes: vec![(NAME.to_owned(), Some("9".to_owned()))],
        });
        assert_eq!(limited.mirror_throttled_rate(&cluster.image()), Some(9));
        assert!(is_listed(&plain, &cluster.image()));
    }

    #[test]
    fn mirror_rule_18_the_directory_has_a_default_and_can_be_turned_off() {
        for (given, directory) in [
            (None, Some("/etc/chronik/mirrors")),
            (Some("/run/mirrors"), Some("/run/mirrors")),
            (Some(""), None),
        ] {
            let variable = given.map(|it| ("CHRONIK_MIRROR_CONFIG_DIR".into(), it.into()));
            let config = load(None, variable, []).expect("valid");
            assert_eq!(config.mirror_config_dir, directory.map(Into::into));
        }
    }

    #[test]
    fn the_logs_of_all_topics_have_the_nodes_limit_for_decompressed_batches() {
        let variable = "CHRONIK_MAX_DECOMPRESSED_BATCH_BYTES".to_owned();
        let config = load(None, [(variable, "1000000000".to_owned())], []).expect("valid");
        let image = Image::empty("cluster");
        let log_config = Settings::new(config).log_config(&image, "topic");
        assert_eq!(log_config.max_decompressed_batch_bytes, 1_000_000_000);
        assert_eq!(log_config.decompressed_size_limit(), 1_000_000_000);
    }
}
