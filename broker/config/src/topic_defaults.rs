//! The defaults that decide which records a topic deletes. They are settings of nodes, so a backup notes
//! them, and a restored topic keeps them in a cluster that has others.

use std::collections::BTreeMap;

use super::{ConfigLayers, ConfigSource, topic_definition};

const RETENTION_MS: &str = "retention.ms";
const DELETING_SETTINGS: [&str; 6] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
    "retention.bytes",
    RETENTION_MS,
];

/// Names of topic settings, with their values.
pub type TopicDefaults = BTreeMap<String, String>;

impl ConfigLayers {
    /// The values that topics have unless they set their own.
    pub fn deleting_defaults(&self) -> TopicDefaults {
        let default = |name: &str| {
            let value = self.topic_default(topic_definition(name)?)?;
            Some((name.to_owned(), value.to_string()))
        };
        DELETING_SETTINGS.into_iter().filter_map(default).collect()
    }

    /// The defaults of a backup that differ from this broker's.
    ///
    /// `of_backup` is empty if the backup is of an earlier release. Its topics may have had any retention,
    /// so they have no limit in time, unless this broker was given one.
    pub fn defaults_to_keep(&self, of_backup: &TopicDefaults) -> TopicDefaults {
        if of_backup.is_empty() {
            let source = topic_definition(RETENTION_MS).map(|it| self.topic_default_source(it));
            let unlimited = (RETENTION_MS.to_owned(), "-1".to_owned());
            let is_guess = source == Some(ConfigSource::Default);
            return is_guess.then_some(unlimited).into_iter().collect();
        }
        let (own, mut kept) = (self.deleting_defaults(), of_backup.clone());
        kept.retain(|name, value| own.get(name).is_some_and(|own| own != value));
        kept
    }
}
