//! The Secret with the files for the sources of mirrors, in pods.
//!
//! Every new pod has the volume, whether or not the Secret exists, so that the first mirror restarts no node.
//! It is at the default of `chronik.mirror.config.dir`, because brokers of earlier releases don't start with
//! that setting.
//!
//! Earlier operators let a pool's template use the volume's name and its path. The volume then takes another
//! name, but it can't take another path: such a pool goes without it.

use std::path::Path;

use serde_json::{Value, json};

use super::DesiredCluster;
use crate::crd::PoolTemplate;
use crate::names;

/// The brokers' setting with the directory.
pub const MIRRORS_SETTING: &str = "chronik.mirror.config.dir";
pub const MIRRORS_PATH: &str = "/etc/chronik/mirrors";
const MIRRORS_VOLUME: &str = "chronik-mirrors";

/// Whether a pool mounts a volume of its own at [`MIRRORS_PATH`] or below it.
pub fn takes_mirrors_path(overrides: &PoolTemplate) -> bool {
    let mut mounts = overrides.volume_mounts.iter();
    mounts.any(|it| Path::new(&it.mount_path).starts_with(MIRRORS_PATH))
}

/// The name of the volume in a pool's pods. `None` if they can't have it.
pub(super) fn volume_name(overrides: &PoolTemplate) -> Option<String> {
    if takes_mirrors_path(overrides) {
        return None;
    }
    let (mut name, mut number) = (MIRRORS_VOLUME.to_owned(), 1);
    while overrides.volumes.iter().any(|it| it.name == name) {
        number += 1;
        name = format!("{MIRRORS_VOLUME}-{number}");
    }
    Some(name)
}

pub(super) fn volume(desired: &DesiredCluster, overrides: &PoolTemplate) -> Option<Value> {
    let secret = json!({ "secretName": names::mirrors_secret(&desired.name), "optional": true });
    Some(json!({ "name": volume_name(overrides)?, "secret": secret }))
}

pub(super) fn mount(overrides: &PoolTemplate) -> Option<Value> {
    Some(json!({ "name": volume_name(overrides)?, "mountPath": MIRRORS_PATH, "readOnly": true }))
}

/// Whether a pod or a pod template of this cluster has the volume.
pub(super) fn has_volume(pod: &Value, cluster: &str) -> bool {
    let secret = names::mirrors_secret(cluster);
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    volumes.any(|it| it["secret"]["secretName"] == secret)
}
