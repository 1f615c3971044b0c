//! The pod templates that earlier operators built. Pods keep theirs until something else in it changes.

use serde_json::{Value, json};

use super::containers::ANY_IPV4;
use super::pod::{CONFIG_HASH, config_hash, with_fixed_ids};
use super::{DesiredCluster, DesiredPool, config, mirrors};
use crate::names;

/// The addresses that earlier operators left to the broker's defaults.
const DEFAULT_ADDRESSES: [&str; 3] = [
    "CHRONIK_GRPC_ADDR",
    "CHRONIK_HTTP_ADDR",
    "CHRONIK_WAL_RECEIVER_ADDR",
];

/// The dynamic settings that earlier operators wrote into the configuration file, in the order in which
/// they have become dynamic. So each operator wrote one of these lists and all after it. When such a value
/// changes, the pods that they have created are replaced once.
const FORMERLY_STATIC: [&[&str]; 7] = [
    &["log.roll.jitter.ms"],
    &[
        "max.connection.creation.rate",
        "max.connections.per.ip.overrides",
    ],
    &["log.cleaner.threads"],
    &[
        "num.io.threads",
        "num.network.threads",
        "num.recovery.threads.per.data.dir",
        "num.replica.fetchers",
    ],
    &[
        "follower.fetch.last.tiered.offset.enable",
        "log.local.retention.bytes",
        "log.local.retention.ms",
        "remote.fetch.max.wait.ms",
        "remote.list.offsets.request.timeout.ms",
        "remote.log.manager.copy.max.bytes.per.second",
        "remote.log.manager.fetch.max.bytes.per.second",
    ],
    &["chronik.mirror.throttled.rate"],
    &[
        "errors.deadletterqueue.auto.create.topics.enable",
        "errors.deadletterqueue.topic.name.prefix",
    ],
];

/// The templates that earlier operators built in place of `current`. Those without the volume for mirrors
/// are left out if the cluster has one.
pub(super) fn templates(
    current: &Value,
    desired: &DesiredCluster,
    pool: &DesiredPool,
) -> Vec<Value> {
    let unspread = without_zone_spread(current.clone(), pool);
    // The operators with mirrors wrote only the last list.
    let last_list = FORMERLY_STATIC.len() - 1;
    let mut templates = with_former_settings([current, &unspread], desired, last_list);
    if !desired.existing.has_mirrors() {
        let last = without_mirrors(unspread.clone(), pool);
        let oldest = with_former_fields(last.clone(), desired, pool);
        for first in 0..FORMERLY_STATIC.len() {
            templates.extend(with_former_settings([&oldest, &last], desired, first));
        }
        templates.extend([oldest, last]);
    }
    templates.push(unspread);
    templates
}

/// The templates with the lists of [`FORMERLY_STATIC`] from `first` on in the configuration file. Empty if the
/// cluster has no such setting.
fn with_former_settings(
    templates: [&Value; 2],
    desired: &DesiredCluster,
    first: usize,
) -> Vec<Value> {
    let formerly_static = FORMERLY_STATIC[first..].concat();
    let mut settings = desired.spec.config.clone();
    settings.retain(|name, _| formerly_static.contains(&name.as_str()));
    if settings.is_empty() {
        return Vec::new();
    }
    settings.extend(config::static_settings(&desired.spec.config));
    let hash = config_hash(config::file_with(&settings));
    let mut templates = templates.map(Value::clone);
    for template in &mut templates {
        template["metadata"]["annotations"][CONFIG_HASH] = json!(hash);
    }
    templates.into()
}

/// Operators up to commit f23af196 had no default for the spread over zones.
pub(super) fn without_zone_spread(mut template: Value, pool: &DesiredPool) -> Value {
    let overrides = pool.pool.template.as_ref();
    if overrides.is_none_or(|it| it.topology_spread_constraints.is_empty()) {
        let spec = template["spec"].as_object_mut().expect("a pod's spec");
        spec.remove("topologySpreadConstraints");
    }
    template
}

/// Operators up to 0.2 had no volume for mirrors.
pub(super) fn without_mirrors(mut template: Value, pool: &DesiredPool) -> Value {
    let overrides = pool.pool.template.clone().unwrap_or_default();
    let Some(name) = mirrors::volume_name(&overrides) else {
        return template;
    };
    let remove = |list: &mut Value| {
        let list = list.as_array_mut().expect("a list of volumes or mounts");
        list.retain(|it| it["name"] != name);
    };
    let spec = &mut template["spec"];
    remove(&mut spec["volumes"]);
    remove(&mut container(&mut spec["containers"], names::BROKER_CONTAINER)["volumeMounts"]);
    template
}

/// Undoes what has changed in the fields of `template`, which is the current one. What the spec says stays,
/// even in fields that earlier operators did not know.
fn with_former_fields(mut template: Value, desired: &DesiredCluster, pool: &DesiredPool) -> Value {
    let overrides = pool.pool.template.clone().unwrap_or_default();
    let spec = &mut template["spec"];
    if let (Some(affinity), None) = (&overrides.affinity, &overrides.topology_key) {
        spec["affinity"] = json!(affinity);
    }
    if overrides.security_context.is_none() {
        spec["securityContext"] = with_fixed_ids(spec["securityContext"].take());
    }
    if overrides.certificate_resources.is_none() {
        let certificate = container(&mut spec["initContainers"], names::CERTIFICATE_CONTAINER);
        certificate["resources"]["limits"] = json!({ "memory": "64Mi" });
    }
    let broker = container(&mut spec["containers"], names::BROKER_CONTAINER);
    let variables = broker["env"].as_array_mut().expect("a list of variables");
    variables.retain(|it| !DEFAULT_ADDRESSES.iter().any(|name| it["name"] == *name));
    for variable in variables {
        if variable["name"] == "CHRONIK_KAFKA_ADDR" {
            let port = desired.listeners().all[0].port;
            variable["value"] = json!(format!("{ANY_IPV4}:{port}"));
        }
    }
    template
}

fn container<'a>(containers: &'a mut Value, name: &str) -> &'a mut Value {
    let mut containers = containers.as_array_mut().into_iter().flatten();
    let found = containers.find(|it| it["name"] == name);
    found.expect("the template has the container")
}
