//! A pool's pod template. A pod that was created from another template is outdated.

use serde_json::{Value, json};

use super::containers::{
    ADDRESSES_FILE, LISTENERS_VOLUME, POD_INFO_VOLUME, POOL_TLS_VOLUME, TLS_VOLUME, broker,
    certificate,
};
use super::listener_settings::jwks_volume;
use super::object_storage::DesiredStore;
use super::{
    DesiredCluster, DesiredPool, cloud_identity, config, earlier, hash, mirrors, profile, restore,
    template_hash,
};
use crate::certificates::CA;
use crate::crd::{PoolTemplate, SecretRef};
use crate::names;

/// The user id and group id of the containers.
const USER_ID: i64 = 65532;
/// How long a broker may take for a clean stop.
const TERMINATION_GRACE_SECONDS: i64 = 60;
/// The label that tells Kubernetes nodes apart.
const HOST_NAME: &str = "kubernetes.io/hostname";
/// Annotation of a pod: the hash of the configuration file, whose settings need a restart.
pub(super) const CONFIG_HASH: &str = "chronik.io/config-hash";

/// The template as it is hashed. It may still have a `spec.restore` that was removed.
pub(super) fn template(desired: &DesiredCluster, pool: &DesiredPool) -> Value {
    let is_needed = |template: &Value| {
        desired.cluster_version.is_none() || desired.existing.has_template(&template_hash(template))
    };
    let before = restore::before_removal(desired).map(|before| template_of_spec(&before, pool));
    before
        .filter(is_needed)
        .unwrap_or_else(|| template_of_spec(desired, pool))
}

/// An upgrade of the operator must not restart pods. So existing pods keep the template of earlier
/// operators as long as nothing else in it changes.
fn template_of_spec(desired: &DesiredCluster, pool: &DesiredPool) -> Value {
    let current = current_template(desired, pool);
    let exists = |template: &Value| desired.existing.has_template(&template_hash(template));
    let earlier = earlier::templates(&current, desired, pool);
    earlier.into_iter().find(exists).unwrap_or(current)
}

/// The value of the annotation [`CONFIG_HASH`].
pub(super) fn config_hash(config_file: String) -> String {
    hash(&Value::String(config_file))
}

fn current_template(desired: &DesiredCluster, pool: &DesiredPool) -> Value {
    let overrides = pool.pool.template.clone().unwrap_or_default();
    let mut labels = overrides.labels.clone();
    labels.extend(names::pool_labels(&desired.name, &pool.pool.name));
    labels.extend(DesiredStore::of(desired).and_then(|store| store.label()));
    let listeners = desired.listeners();
    if listeners.named {
        let all = listeners.all.iter();
        labels.extend(all.map(|it| (names::listener_label(&it.name), profile(it))));
    }
    let mut annotations = overrides.annotations.clone();
    let config_hash = config_hash(config::config_file(desired));
    annotations.insert(CONFIG_HASH.to_owned(), config_hash);
    annotations.extend(cloud_identity::pod_annotation(desired));
    json!({
        "metadata": { "labels": labels, "annotations": annotations },
        "spec": spec(desired, pool, &overrides),
    })
}

fn spec(desired: &DesiredCluster, pool: &DesiredPool, overrides: &PoolTemplate) -> Value {
    let grace_seconds = overrides.termination_grace_period_seconds;
    let mut containers = vec![broker(desired, pool, overrides)];
    containers.extend(overrides.containers.iter().map(|it| json!(it)));
    let mut volumes = own_volumes(desired, pool);
    volumes.extend(mirrors::volume(desired, overrides));
    volumes.extend(overrides.volumes.iter().map(|it| json!(it)));
    let mut spec = json!({
        "serviceAccountName": desired.policy_name(super::Kind::ServiceAccount),
        "automountServiceAccountToken": false,
        // Otherwise Kubernetes sets `CHRONIK_…` variables for Services named `chronik-…`, which the
        // broker would read as settings.
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": grace_seconds.unwrap_or(TERMINATION_GRACE_SECONDS),
        "securityContext": security_context(desired, overrides),
        "affinity": affinity(desired, overrides),
        "topologySpreadConstraints": spread_constraints(desired, overrides),
        "initContainers": [certificate(desired, overrides)],
        "containers": containers,
        "volumes": volumes,
    });
    let mut set = |field: &str, value: Option<Value>| {
        if let Some(value) = value {
            spec[field] = value;
        }
    };
    set("nodeSelector", unless_empty(&overrides.node_selector));
    set("tolerations", unless_empty(&overrides.tolerations));
    set(
        "priorityClassName",
        unless_empty(&overrides.priority_class_name),
    );
    let secrets = overrides.image_pull_secrets.iter();
    let secrets: Vec<Value> = secrets.map(|name| json!({ "name": name })).collect();
    set("imagePullSecrets", unless_empty(&secrets));
    set("dnsPolicy", unless_empty(&overrides.dns_policy));
    set("dnsConfig", unless_empty(&overrides.dns_config));
    spec
}

fn own_volumes(desired: &DesiredCluster, pool: &DesiredPool) -> Vec<Value> {
    let listeners = desired.listeners();
    let file = |path: &str, annotation: &str| {
        let field = format!("metadata.annotations['{annotation}']");
        json!({ "path": path, "fieldRef": { "apiVersion": "v1", "fieldPath": field } })
    };
    let mut files = vec![file("rack", names::RACK)];
    if listeners.external().next().is_some() {
        files.push(file(ADDRESSES_FILE, names::ADVERTISED_LISTENERS));
    }
    let mut volumes = vec![
        json!({ "name": "config", "configMap": { "name": names::config_map(&desired.name) } }),
        json!({ "name": POOL_TLS_VOLUME, "secret": { "secretName": names::pool_secret(&desired.name, &pool.pool.name) } }),
        json!({ "name": TLS_VOLUME, "emptyDir": { "medium": "Memory", "sizeLimit": "1Mi" } }),
        json!({ "name": POD_INFO_VOLUME, "downwardAPI": { "items": files } }),
    ];
    if listeners.has_tls() {
        let secret = names::listeners_secret(&desired.name);
        volumes.push(json!({ "name": LISTENERS_VOLUME, "secret": { "secretName": secret } }));
    }
    for listener in &listeners.all {
        let (name, _) = jwks_volume(listener);
        // The Secret may also have the server's key, which brokers must not see.
        let volume = |it: &SecretRef| json!({ "name": name, "secret": { "secretName": it.secret_name, "items": [{ "key": CA, "path": CA }] } });
        volumes.extend(listener.jwks_ca().map(volume));
    }
    if let Some(store) = DesiredStore::of(desired) {
        volumes.extend(store.volumes().map(|(volume, _)| volume));
    }
    volumes
}

/// The value as JSON; `None` if it is missing, or an empty list or map.
fn unless_empty(value: &impl serde::Serialize) -> Option<Value> {
    let value = json!(value);
    let is_empty = value.is_null() || value == json!([]) || value == json!({});
    (!is_empty).then_some(value)
}

/// The affinity in the spec. Unless it has an anti-affinity to other pods, pods of the cluster prefer
/// different Kubernetes nodes.
fn affinity(desired: &DesiredCluster, overrides: &PoolTemplate) -> Value {
    let mut affinity = json!(overrides.affinity.clone().unwrap_or_default());
    if affinity["podAntiAffinity"].is_null() {
        affinity["podAntiAffinity"] = json!({ "preferredDuringSchedulingIgnoredDuringExecution": [{
            "weight": 100,
            "podAffinityTerm": {
                "topologyKey": overrides.topology_key.as_deref().unwrap_or(HOST_NAME),
                "labelSelector": { "matchLabels": names::selector(&desired.name) },
            },
        }] });
    }
    affinity
}

/// The constraints in the spec. Without any, pods of the cluster prefer different zones. They can't insist,
/// because there may be only one, and their volumes may be bound to it.
fn spread_constraints(desired: &DesiredCluster, overrides: &PoolTemplate) -> Value {
    unless_empty(&overrides.topology_spread_constraints).unwrap_or_else(|| {
        json!([{
            "maxSkew": 1,
            "topologyKey": names::ZONE,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": { "matchLabels": names::selector(&desired.name) },
        }])
    })
}

fn security_context(desired: &DesiredCluster, overrides: &PoolTemplate) -> Value {
    if let Some(context) = &overrides.security_context {
        return json!(context);
    }
    let context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    if desired.assigned_ids {
        context
    } else {
        with_fixed_ids(context)
    }
}

/// Adds the user id and the group ids to a security context.
pub(super) fn with_fixed_ids(mut context: Value) -> Value {
    for field in ["runAsUser", "runAsGroup", "fsGroup"] {
        context[field] = json!(USER_ID);
    }
    context
}
