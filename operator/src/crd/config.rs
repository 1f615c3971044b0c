//! Settings under Kafka's names. A resource may write their values as YAML does, but Kafka knows only text.

use std::collections::BTreeMap;

use schemars::{Schema, SchemaGenerator, json_schema};
use serde::de::{Deserialize, Deserializer, Error};
use serde_json::{Map, Value, json};

/// The broker settings that follow from other fields of a cluster.
const OPERATOR_SETTINGS: [&str; 7] = [
    "node.id",
    "broker.id",
    "broker.rack",
    "listeners",
    "advertised.listeners",
    "log.dir",
    "log.dirs",
];

/// A value as Kafka writes it. `None` unless it is a string, a number, a boolean, or a list of these.
pub fn setting_text(value: &Value) -> Option<String> {
    let scalar = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(value) => Some(value.to_string()),
        // Helm writes large integers as 6.048e+08. Rust prints such a number without an exponent.
        Value::Number(number) if number.is_f64() => number.as_f64().map(|it| it.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    match value {
        Value::Array(items) => {
            let items: Option<Vec<String>> = items.iter().map(scalar).collect();
            Some(items?.join(","))
        }
        _ => scalar(value),
    }
}

/// Reads broker settings as text, so that `3` and `"3"` give the same pods. As everywhere in Kubernetes,
/// `null` is the same as no entry.
pub(super) fn read_settings<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let settings = BTreeMap::<String, Value>::deserialize(deserializer)?;
    let read = |(name, value): (String, Value)| match setting_text(&value) {
        Some(text) => Ok((name, text)),
        None => Err(D::Error::custom(format!(
            "the value of {name} must be a string, a number, a boolean, or a list of these"
        ))),
    };
    let present = settings.into_iter().filter(|(_, value)| !value.is_null());
    present.map(read).collect()
}

/// The schema of broker settings. A rule can't read a map whose values have no type, so the settings
/// that it refuses are declared as fields.
pub(super) fn settings_schema(_: &mut SchemaGenerator) -> Schema {
    let field =
        json!({ "description": "Set by the operator.", "x-kubernetes-int-or-string": true });
    let fields = OPERATOR_SETTINGS.map(|name| (name.to_owned(), field.clone()));
    let absent =
        OPERATOR_SETTINGS.map(|name| format!("!has(self.{})", name.replace('.', "__dot__")));
    json_schema!({
        "type": "object",
        "maxProperties": 100,
        "properties": Map::from_iter(fields),
        "x-kubernetes-preserve-unknown-fields": true,
        "x-kubernetes-validations": [{
            "rule": absent.join(" && "),
            "message": "Node ids, racks, listeners and folders are the operator's. Remove node.id, broker.id, \
                broker.rack, listeners, advertised.listeners, log.dir and log.dirs from config.",
        }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::{ChronikClusterSpec, yaml};

    fn spec(config: Value) -> Result<ChronikClusterSpec, String> {
        serde_json::from_value(json!({ "pools": [], "config": config }))
            .map_err(|why| why.to_string())
    }

    #[test]
    fn a_cluster_takes_the_same_values_as_a_topic() {
        let typed = json!({
            "log.retention.ms": 3_600_000, "log.roll.ms": 6.048e8, "auto.create.topics.enable": false,
            "log.cleanup.policy": ["compact", "delete"], "num.partitions": null,
        });
        let quoted = json!({
            "log.retention.ms": "3600000", "log.roll.ms": "604800000", "auto.create.topics.enable": "false",
            "log.cleanup.policy": "compact,delete",
        });
        assert_eq!(spec(typed), Ok(spec(quoted).expect("text is valid")));
        let refused = spec(json!({ "log": { "retention.ms": 1 } })).expect_err("a map is no value");
        assert!(
            refused.contains("the value of log must be a string"),
            "{refused}"
        );

        let definition = serde_json::to_value(&yaml::definitions()[0]).expect("JSON");
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let config = &schema["properties"]["spec"]["properties"]["config"];
        assert_eq!(config["x-kubernetes-preserve-unknown-fields"], true);
        assert_eq!(config["additionalProperties"], Value::Null);
    }
}
