//! `spec.restore` in the pods, and its removal.
//!
//! Only the node that forms the cluster reads the variables, so their removal must restart no pod. The
//! template loses them at once, and keeps its hash until something else changes. An annotation remembers
//! what that hash was made of.

use k8s_openapi::api::core::v1::Container;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::DesiredCluster;
use crate::crd::Restore;
use crate::names;

const BACKUP: &str = "CHRONIK_RESTORE_BACKUP";
const READ_ONLY: &str = "CHRONIK_RESTORE_READ_ONLY";
const TAKE_OVER: &str = "CHRONIK_RESTORE_TAKE_OVER";
const URL: &str = "CHRONIK_RESTORE_URL";
/// Annotation of a pod: the `spec.restore` that was removed, as JSON.
const FORMER_RESTORE: &str = "chronik.io/former-restore";

/// `false` is left out: as a value of `CHRONIK_RESTORE_READ_ONLY` it would ask for a takeover.
pub(super) fn variables(restore: &Restore) -> Vec<(&'static str, String)> {
    let on_if = |is_on: bool| is_on.then(|| "true".to_owned());
    let all = [
        (BACKUP, Some(restore.backup.clone())),
        (READ_ONLY, on_if(restore.read_only)),
        (TAKE_OVER, on_if(restore.take_over == Some(true))),
        (URL, restore.url.clone()),
    ];
    let set = all
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    set.collect()
}

/// The restore that is in the hash of a pod or a template.
pub(super) fn read(metadata: Option<&ObjectMeta>, broker: &Container) -> Option<Restore> {
    let annotations = metadata.and_then(|it| it.annotations.as_ref());
    if let Some(former) = annotations.and_then(|all| all.get(FORMER_RESTORE)) {
        // Without it the pods count as outdated.
        return serde_json::from_str(former).ok();
    }
    let value = |name| {
        broker
            .env
            .iter()
            .flatten()
            .find(|it| it.name == name)?
            .value
            .clone()
    };
    Some(Restore {
        backup: value(BACKUP)?,
        read_only: value(READ_ONLY).is_some(),
        take_over: value(TAKE_OVER).map(|_| true),
        url: value(URL),
    })
}

/// The cluster as it was before `spec.restore` was removed, if its pods may still be from then.
pub(super) fn before_removal(desired: &DesiredCluster) -> Option<DesiredCluster> {
    let former = desired
        .existing
        .restore()
        .filter(|_| desired.spec.restore.is_none())?;
    let mut before = desired.clone();
    before.spec.restore = Some(former.clone());
    Some(before)
}

/// Takes the variables of a removed `spec.restore` out of a template whose hash is computed, so that they
/// can't bring an old state back. A cluster that has not formed still needs them.
pub(super) fn drop_if_removed(desired: &DesiredCluster, template: &mut Value) {
    let is_removed = desired.spec.restore.is_none() && desired.cluster_version.is_some();
    let Some(former) = desired.existing.restore().filter(|_| is_removed) else {
        return;
    };
    let mut containers = template["spec"]["containers"]
        .as_array_mut()
        .into_iter()
        .flatten();
    let broker = containers.find(|it| it["name"] == names::BROKER_CONTAINER);
    let Some(variables) = broker.and_then(|it| it["env"].as_array_mut()) else {
        return;
    };
    let count = variables.len();
    variables.retain(|it| {
        [BACKUP, READ_ONLY, TAKE_OVER, URL]
            .iter()
            .all(|name| it["name"] != *name)
    });
    if variables.len() < count {
        template["metadata"]["annotations"][FORMER_RESTORE] = json!(json!(former).to_string());
    }
}
