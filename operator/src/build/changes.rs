//! Which fields of the spec make a pod outdated, for people. Whether it is outdated depends only on the
//! hash of its template: the API server and webhooks change pods, so they can't be compared as a whole.

use std::collections::BTreeMap;

use serde_json::Value;

use super::cloud_identity::IDENTITY_HASH;
use super::object_storage::{CA_VOLUME, KEYS_VOLUME};
use super::pod::CONFIG_HASH;
use super::{DesiredCluster, DesiredPool, mirrors, pod};
use crate::{names, quantity};

/// The fields of the spec in which an outdated pod differs from its pool's template. At least one.
pub fn changed_fields(desired: &DesiredCluster, pool: &DesiredPool, pod: &Value) -> Vec<String> {
    let template = pod::template(desired, pool);
    let (old, new) = (broker(pod), broker(&template));
    let variables_differ = |parts: &[&str]| variables(old, parts) != variables(new, parts);
    let config_hash = |it: &Value| it["metadata"]["annotations"][CONFIG_HASH].clone();
    let identity = |it: &Value| it["metadata"]["annotations"][IDENTITY_HASH].clone();
    let of_pool = |field: &str| format!("spec.pools[{}].{field}", pool.pool.name);
    let has_mirrors = |it: &Value| mirrors::has_volume(it, &desired.name);
    let listeners = [
        "CHRONIK_LISTENER",
        "ADVERTISED_LISTENERS",
        "CHRONIK_KAFKA_ADDR",
    ];
    let fields = [
        ("spec.image".to_owned(), old["image"] != new["image"]),
        (
            "spec.config".to_owned(),
            config_hash(pod) != config_hash(&template),
        ),
        ("spec.listeners".to_owned(), variables_differ(&listeners)),
        (
            "spec.authorization".to_owned(),
            variables_differ(&["AUTHORIZER", "SUPER_USERS"]),
        ),
        (
            "spec.console".to_owned(),
            variables_differ(&["CHRONIK_CONSOLE_"]),
        ),
        (
            "spec.schemaRegistry".to_owned(),
            variables_differ(&["CHRONIK_SCHEMA_REGISTRY_"]),
        ),
        (
            "spec.objectStorage".to_owned(),
            variables_differ(&["CHRONIK_REMOTE_"])
                || store_secrets(pod) != store_secrets(&template),
        ),
        (
            "spec.backup".to_owned(),
            variables_differ(&["CHRONIK_BACKUP_"]),
        ),
        (
            "spec.inheritedMetadata".to_owned(),
            identity(pod) != identity(&template),
        ),
        (
            "the volumes for the first ChronikMirror".to_owned(),
            desired.existing.has_mirrors() && has_mirrors(&template) && !has_mirrors(pod),
        ),
        (of_pool("storage"), variables_differ(&["CHRONIK_LOG_DIRS"])),
        (of_pool("resources"), resources_differ(old, new)),
    ];
    let changed = fields.into_iter().filter(|(_, differs)| *differs);
    let changed: Vec<String> = changed.map(|(field, _)| field).collect();
    if changed.is_empty() {
        return vec![of_pool("template")];
    }
    changed
}

fn broker(pod: &Value) -> &Value {
    let mut containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    let found = containers.find(|it| it["name"] == names::BROKER_CONTAINER);
    found.unwrap_or(&Value::Null)
}

/// The names of the Secrets for the object store.
fn store_secrets(pod: &Value) -> Vec<&Value> {
    let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    let own = volumes.filter(|it| it["name"] == KEYS_VOLUME || it["name"] == CA_VOLUME);
    own.map(|it| &it["secret"]["secretName"]).collect()
}

/// The variables whose names contain one of `parts`. The API server leaves empty values out.
fn variables<'a>(container: &'a Value, parts: &[&str]) -> BTreeMap<&'a str, &'a str> {
    let all = container["env"].as_array().into_iter().flatten();
    all.filter_map(|it| {
        Some((
            it["name"].as_str()?,
            it["value"].as_str().unwrap_or_default(),
        ))
    })
    .filter(|(name, _)| parts.iter().any(|part| name.contains(part)))
    .collect()
}

/// Whether the old container lacks a request or limit of the new one. It may have more: Kubernetes adds
/// defaults.
fn resources_differ(old: &Value, new: &Value) -> bool {
    ["requests", "limits"].into_iter().any(|kind| {
        let mut wanted = new["resources"][kind].as_object().into_iter().flatten();
        wanted.any(|(name, amount)| {
            let amounts = amount.as_str().zip(old["resources"][kind][name].as_str());
            !amounts.is_some_and(|(wanted, present)| quantity::same(wanted, present))
        })
    })
}
