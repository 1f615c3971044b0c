//! The annotations from which a cloud's webhook gives pods an identity.
//!
//! The webhook reads them from the ServiceAccount, and only when a pod is created, so a change has to
//! replace the pods. Templates of earlier operators say nothing about them, and must stay as they are.
//! So a template has their hash only while they differ from the first ones that were seen. The ConfigMap
//! tells which those were: it inherits the annotations, and the write that changes them adds a note. The
//! ServiceAccount can't tell, because other tools annotate it, too.

use std::collections::BTreeMap;

use serde_json::json;

use super::{DesiredCluster, hash};

/// Annotation of a pod: the hash of the identity annotations, unless they are the first ones.
pub(super) const IDENTITY_HASH: &str = "chronik.io/identity-hash";
/// Annotation of the ConfigMap: the hash of the first identity annotations, while the spec has others.
const FIRST_IDENTITY: &str = "chronik.io/first-identity";

/// GKE has no webhook. Its metadata server reads the ServiceAccount while pods run.
const PREFIXES: [&str; 2] = ["eks.amazonaws.com/", "azure.workload.identity/"];

fn hash_of(annotations: &BTreeMap<String, String>) -> String {
    let is_identity = |name: &str| PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    let identity = annotations.iter().filter(|(name, _)| is_identity(name));
    hash(&json!(identity.collect::<BTreeMap<_, _>>()))
}

/// The hash of the first identity annotations, from the annotations of the existing ConfigMap.
pub(super) fn first_hash(config_map: &BTreeMap<String, String>) -> String {
    let noted = config_map.get(FIRST_IDENTITY).cloned();
    noted.unwrap_or_else(|| hash_of(config_map))
}

/// The hashes of the first and of the present annotations, if they differ.
fn change(desired: &DesiredCluster) -> Option<(&str, String)> {
    let first = desired.existing.first_identity()?;
    let inherited = desired.spec.inherited_metadata.clone().unwrap_or_default();
    let present = hash_of(&inherited.annotations);
    (first != present).then_some((first, present))
}

pub(super) fn pod_annotation(desired: &DesiredCluster) -> Option<(String, String)> {
    change(desired).map(|(_, present)| (IDENTITY_HASH.to_owned(), present))
}

pub(super) fn config_map_annotation(desired: &DesiredCluster) -> Option<(String, String)> {
    change(desired).map(|(first, _)| (FIRST_IDENTITY.to_owned(), first.to_owned()))
}
