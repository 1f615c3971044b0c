//! Settings under Kafka's names. A resource may write their values as YAML does, but Kafka knows only text.

use std::collections::BTreeMap;

use kube::core::Rule;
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

/// The broker settings whose numbers the schema checks.
const NUMBER_SETTINGS: [&str; 3] = [
    "default.replication.factor",
    "log.retention.ms",
    "min.insync.replicas",
];

/// A shorter retention deletes all records, and was meant in days or hours.
pub const MIN_RETENTION_MS: u64 = 1000;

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
/// that it checks are declared as fields.
pub(super) fn settings_schema(_: &mut SchemaGenerator) -> Schema {
    let field =
        json!({ "description": "Set by the operator.", "x-kubernetes-int-or-string": true });
    let fields = OPERATOR_SETTINGS.map(|name| (name.to_owned(), field.clone()));
    let number =
        json!({ "description": "A number.", "nullable": true, "x-kubernetes-int-or-string": true });
    let numbers = NUMBER_SETTINGS.map(|name| (name.to_owned(), number.clone()));
    let absent = OPERATOR_SETTINGS.map(|name| format!("!has(self.{})", escaped(name)));
    json_schema!({
        "type": "object",
        "maxProperties": 100,
        "properties": fields.into_iter().chain(numbers).collect::<Map<_, _>>(),
        "x-kubernetes-preserve-unknown-fields": true,
        "x-kubernetes-validations": [{
            "rule": absent.join(" && "),
            "message": "Node ids, racks, listeners and folders are the operator's. Remove node.id, broker.id, \
                broker.rack, listeners, advertised.listeners, log.dir and log.dirs from config.",
        }],
    })
}

/// The name of a field in a rule.
fn escaped(name: &str) -> String {
    name.replace('.', "__dot__")
}

/// A rule for the spec: a setting of [`NUMBER_SETTINGS`] that is not negative meets `condition`. The brokers judge
/// other values. One that stays is not checked, so that it keeps no existing cluster from changing.
fn number_rule(name: &str, condition: &str) -> Rule {
    let new = format!("self.config.{}", escaped(name));
    let old = format!("oldSelf.value().config.{}", escaped(name));
    // Up to 1.34 at least, an optional `oldSelf` lacks its schema, so that its fields have their unescaped names.
    let raw = "dyn(oldSelf.value().config)";
    Rule::new(format!(
        "!has(self.config) || !has({new}) || (type({new}) == int ? {new} < 0 : !{new}.matches('^[0-9]{{1,18}}$')) \
         || int({new}) {condition} \
         || oldSelf.hasValue() && has(oldSelf.value().config) \
         && (has({old}) ? {old} == {new} : {raw}[?'{name}'].orValue('') == {new})"
    ))
    .optional_old_self(true)
}

/// A rule for the spec: a setting asks for no more replicas than there are nodes.
pub(super) fn replicas_rule(name: &str) -> Rule {
    let condition = "<= self.pools.map(p, p.?replicas.orValue(self.?replicas.orValue(0))).sum()";
    let message =
        format!("{name} in config is more than the cluster has nodes. Lower it, or remove it.");
    number_rule(name, condition).message(message.as_str())
}

pub(super) fn retention_rule() -> Rule {
    number_rule("log.retention.ms", &format!(">= {MIN_RETENTION_MS}"))
        .message("log.retention.ms in config is less than a second, which deletes all records. A week is 604800000, and -1 keeps them.")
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
