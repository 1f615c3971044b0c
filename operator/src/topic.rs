//! The requests that make a topic what its `ChronikTopic` says, without I/O.

use std::collections::BTreeSet;

use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use crate::admin::proto::{ApplyTopicRequest, DeleteTopicRequest};
use crate::crd::{
    ChronikTopic, ChronikTopicSpec, MIN_RETENTION_MS, TopicDeletionPolicy, setting_text,
};

/// Settings for old record formats. Kafka 4 has removed them, but many manifests still have them.
pub const OBSOLETE_SETTINGS: [&str; 2] =
    ["message.format.version", "message.downconversion.enable"];

/// The topic's name in the cluster.
pub fn name(topic: &ChronikTopic) -> String {
    let name = topic.spec.topic_name.clone();
    name.unwrap_or_else(|| topic.name_any())
}

/// What the operator remembers of a topic beyond the life of its resource.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicRecord {
    /// The topic's id. `None` until the resource was applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// Whether the topic is deleted with its resource.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    delete: bool,
    /// The settings that the operator has set, or was about to set for an earlier spec.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    settings: BTreeSet<String>,
    /// The further settings of the present spec, until it was applied.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    added: BTreeSet<String>,
    /// Whether that spec was refused. Its further settings were not set then, and are not reset when it is
    /// taken back: their values are those of another tool.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    refused: bool,
}

impl TopicRecord {
    /// The id of the topic that the resource was last applied to.
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Notes a spec that is about to be applied.
    pub fn prepare(&mut self, spec: &ChronikTopicSpec) {
        self.delete = spec.deletion_policy == TopicDeletionPolicy::Delete;
        let added = |settings: &BTreeSet<String>| -> BTreeSet<String> {
            let names = spec.config.keys();
            names
                .filter(|it| !settings.contains(*it))
                .cloned()
                .collect()
        };
        if added(&self.settings) != self.added {
            if !std::mem::take(&mut self.refused) {
                self.settings.append(&mut self.added);
            }
            self.added = added(&self.settings);
        }
    }

    /// Notes whether the last attempt to apply the spec was refused as a whole.
    pub fn set_refused(&mut self, refused: bool) {
        self.refused = refused && !self.added.is_empty();
    }

    /// Notes a spec that was applied.
    pub fn complete(&mut self, spec: &ChronikTopicSpec, topic_id: &str) {
        self.id = Some(topic_id.to_owned());
        self.settings = spec.config.keys().cloned().collect();
        self.added.clear();
        self.refused = false;
    }

    /// The request without the operator epoch. The error says which setting has no valid value.
    pub fn apply_request(&self, topic: &ChronikTopic) -> Result<ApplyTopicRequest, String> {
        let spec = &topic.spec;
        let configs = spec.config.iter();
        let configs = configs.filter(|(name, _)| !OBSOLETE_SETTINGS.contains(&name.as_str()));
        let configs = configs.map(|(name, value)| {
            let text = setting_text(value).ok_or_else(|| {
                format!(
                    "The value of {name} in spec.config must be a string, a number, a boolean, or a list of these."
                )
            })?;
            let is_brief = |ms: u64| ms < MIN_RETENTION_MS;
            if name == "retention.ms" && text.trim().parse().is_ok_and(is_brief) {
                return Err(format!(
                    "retention.ms in spec.config is {text} milliseconds, which deletes all records. A week is \
                     604800000, and -1 keeps them. To empty the topic, use `chronik topic delete-records`."
                ));
            }
            Ok((name.clone(), text))
        });
        let removed = self.settings.iter();
        let removed = removed.filter(|name| !spec.config.contains_key(*name));
        Ok(ApplyTopicRequest {
            operator_epoch: None,
            topic: name(topic),
            partitions: spec.partitions.map(i32::unsigned_abs),
            replication_factor: spec.replicas.map(i32::unsigned_abs),
            configs: configs.collect::<Result<_, String>>()?,
            reset: removed.cloned().collect(),
            // A new resource with fewer partitions may name an existing topic by mistake.
            keep_surplus_partitions: self.id.is_some(),
        })
    }

    /// The request for a topic whose resource is gone, without the operator epoch. `None` if the topic
    /// is kept. A resource that was never applied deletes nothing: it may have named an existing topic
    /// by mistake.
    pub fn delete_request(&self, topic: &str) -> Option<DeleteTopicRequest> {
        let id = self.id.clone().filter(|_| self.delete)?;
        Some(DeleteTopicRequest {
            operator_epoch: None,
            topic: topic.to_owned(),
            topic_id: Some(id),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn topic(mut spec: Value) -> ChronikTopic {
        spec["cluster"] = json!("events");
        ChronikTopic::new("orders", serde_json::from_value(spec).expect("a spec"))
    }

    #[test]
    fn values_are_written_as_kafka_reads_them() {
        for (value, text) in [
            (json!("compact"), Some("compact")),
            (json!(["compact", "delete"]), Some("compact,delete")),
            (json!(i64::MAX), Some("9223372036854775807")),
            (json!(-1), Some("-1")),
            (json!(6.048e8), Some("604800000")),
            (json!(0.25), Some("0.25")),
            (json!(true), Some("true")),
            (json!({ "ms": 1 }), None),
            (json!([[1]]), None),
        ] {
            assert_eq!(setting_text(&value).as_deref(), text, "{value}");
        }
    }

    #[test]
    fn a_setting_that_may_have_been_set_is_reset_until_that_has_succeeded() {
        let mut record = TopicRecord::default();
        record.prepare(&topic(json!({ "config": { "retention.ms": 1 } })).spec);
        let next = topic(json!({ "config": { "segment.ms": 2 } }));
        record.prepare(&next.spec);
        let reset = |record: &TopicRecord| record.apply_request(&next).expect("valid").reset;
        assert_eq!(reset(&record), ["retention.ms"]);
        record.complete(&next.spec, "id");
        assert_eq!(reset(&record), [""; 0]);
    }

    #[test]
    fn only_the_topic_that_was_applied_is_deleted() {
        let (spec, mut record) = (
            topic(json!({ "deletionPolicy": "Delete" })).spec,
            TopicRecord::default(),
        );
        record.prepare(&spec);
        assert_eq!(record.delete_request("orders"), None);
        record.complete(&spec, "id");
        let request = record.delete_request("orders").expect("a deletion");
        assert_eq!(request.topic_id.as_deref(), Some("id"));
        record.prepare(&topic(json!({})).spec);
        assert_eq!(record.delete_request("orders"), None);
    }
}
