//! The Secret with the files for the sources of mirrors, in pods.
//!
//! Every new pod has the volume, whether or not the Secret exists, so that the first mirror restarts no node.
//! It is at the default of `chronik.mirror.config.dir`, because brokers of earlier releases don't start with
//! that setting.

use serde_json::{Value, json};

use super::DesiredCluster;
use crate::names;

/// The brokers' setting with the directory.
pub const MIRRORS_SETTING: &str = "chronik.mirror.config.dir";
pub const MIRRORS_PATH: &str = "/etc/chronik/mirrors";
pub const MIRRORS_VOLUME: &str = "chronik-mirrors";

pub(super) fn volume(desired: &DesiredCluster) -> Value {
    let secret = json!({ "secretName": names::mirrors_secret(&desired.name), "optional": true });
    json!({ "name": MIRRORS_VOLUME, "secret": secret })
}

pub(super) fn mount() -> Value {
    json!({ "name": MIRRORS_VOLUME, "mountPath": MIRRORS_PATH, "readOnly": true })
}

/// Whether a pod or a pod template has the volume.
pub(super) fn has_volume(pod: &Value) -> bool {
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    volumes.any(|it| it["name"] == MIRRORS_VOLUME)
}
