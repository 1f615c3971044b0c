//! The Secrets with a user's credentials. Each has the name of its `ChronikUser` or `ChronikAccess`.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::credentials::ENTRIES;
use crate::certificates::{SecretData, keystore};
use crate::crd::{ChronikUser, SecretMetadata, UserTemplate};
use crate::names;

/// Annotation of a `ChronikUser`, set by a person: replace the password or the certificate, once for each
/// new value. On the Secret it has the last value that was followed.
pub const ROTATE: &str = "chronik.io/rotate-credentials";
/// Annotation of the Secret: the `ChronikUser` that the operator made it for.
pub const USER: &str = "chronik.io/user";
/// Annotation of the Secret: the labels and annotations from the resource's template. It shows when one was
/// removed from the template.
const TEMPLATE: &str = "chronik.io/template";

/// A resource that has a Secret with its own name.
pub trait SecretOwner: Resource<DynamicType = ()> + Sized {
    /// The annotation of the Secret with the name of the resource that the operator made it for.
    const ANNOTATION: &'static str;
    /// All entries that the operator writes.
    const ENTRIES: &'static [&'static str];

    fn template(&self) -> Option<&UserTemplate>;

    /// The operator's other labels and annotations of the Secret.
    fn secret_metadata(&self) -> SecretMetadata;
}

impl SecretOwner for ChronikUser {
    const ANNOTATION: &'static str = USER;
    const ENTRIES: &'static [&'static str] = &ENTRIES;

    fn template(&self) -> Option<&UserTemplate> {
        self.spec.template.as_ref()
    }

    fn secret_metadata(&self) -> SecretMetadata {
        let rotation = self.annotations().get(ROTATE);
        SecretMetadata {
            labels: names::entity_labels(&self.spec.cluster),
            annotations: rotation
                .map(|it| (ROTATE.to_owned(), it.clone()))
                .into_iter()
                .collect(),
        }
    }
}

/// Whose the Secret with a resource's name is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ownership {
    Own,
    /// It is being deleted, or Kubernetes will delete it with an earlier resource of this name.
    Leaving,
    Foreign,
}

pub fn ownership<O: SecretOwner>(secret: &Secret, resource: &O) -> Ownership {
    let name = resource.name_any();
    if secret.annotations().get(O::ANNOTATION) != Some(&name) {
        return Ownership::Foreign;
    }
    let owners = secret.owner_references();
    // A Secret without owners was restored from a backup, or left by `--cascade=orphan`.
    let is_own = owners.is_empty()
        || owners
            .iter()
            .any(|it| Some(&it.uid) == resource.meta().uid.as_ref());
    let mut owners = owners.iter();
    if is_own && secret.metadata.deletion_timestamp.is_none() {
        Ownership::Own
    } else if is_own || owners.any(|it| it.kind == O::kind(&()) && it.name == name) {
        Ownership::Leaving
    } else {
        Ownership::Foreign
    }
}

pub fn entries(secret: &Secret) -> SecretData {
    let data = secret.data.iter().flatten();
    data.map(|(key, value)| (key.clone(), value.0.clone()))
        .collect()
}

/// The entries, without PKCS#12 files that must be written again.
pub fn intact_entries(secret: &Secret) -> SecretData {
    keystore::without_stale_files(entries(secret), secret.annotations())
}

/// The credentials that may be kept. There are none if a rotation was requested.
pub fn current_entries(secret: Option<&Secret>, user: &ChronikUser) -> SecretData {
    let requested = user.annotations().get(ROTATE);
    let is_current =
        |it: &&Secret| requested.is_none() || it.annotations().get(ROTATE) == requested;
    secret.filter(is_current).map_or_default(intact_entries)
}

/// The merge patch that gives a Secret these credentials. `None` if it needs no change. Entries, labels
/// and annotations that others have added stay. For an empty Secret the patch is the whole object.
pub fn patch<O: SecretOwner>(
    secret: &Secret,
    resource: &O,
    credentials: &SecretData,
) -> Option<Value> {
    let template = resource.template();
    let template = template.and_then(|it| it.secret.as_ref()?.metadata.clone());
    let former: SecretMetadata = secret
        .annotations()
        .get(TEMPLATE)
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    let SecretMetadata {
        mut labels,
        mut annotations,
    } = template.clone().unwrap_or_default();
    let own = resource.secret_metadata();
    labels.extend(own.labels);
    annotations.extend(own.annotations);
    annotations.insert(O::ANNOTATION.to_owned(), resource.name_any());
    annotations.extend(template.map(|it| (TEMPLATE.to_owned(), json!(it).to_string())));
    let checksum = keystore::checksum(credentials);
    annotations.extend(checksum.map(|it| (keystore::CHECKSUM.to_owned(), it)));
    let data = credentials.iter();
    let data = data.map(|(key, value)| (key.clone(), ByteString(value.clone())));

    let former_labels = former.labels.keys().map(String::as_str);
    let labels = changes(secret.labels(), &labels, former_labels);
    let former_annotations = former.annotations.keys().map(String::as_str);
    let annotations = changes(
        secret.annotations(),
        &annotations,
        former_annotations.chain([TEMPLATE, keystore::CHECKSUM]),
    );
    let data = changes(
        &secret.data.clone().unwrap_or_default(),
        &data.collect(),
        O::ENTRIES.iter().copied(),
    );
    let has_owner = !secret.owner_references().is_empty();
    if has_owner && labels.is_empty() && annotations.is_empty() && data.is_empty() {
        return None;
    }
    let mut metadata = json!({
        "name": resource.name_any(),
        "resourceVersion": secret.metadata.resource_version,
        "labels": labels,
        "annotations": annotations,
    });
    if !has_owner {
        let mut owner = resource.owner_ref(&())?;
        owner.controller = Some(true);
        metadata["ownerReferences"] = json!([owner]);
    }
    Some(json!({ "metadata": metadata, "data": data }))
}

/// The merge patch of a map. Those of the `owned` keys that are not desired are removed.
fn changes<'a, V: PartialEq + Serialize>(
    present: &BTreeMap<String, V>,
    desired: &BTreeMap<String, V>,
    owned: impl IntoIterator<Item = &'a str>,
) -> Map<String, Value> {
    let removed = owned
        .into_iter()
        .filter(|key| present.contains_key(*key) && !desired.contains_key(*key))
        .map(|key| (key.to_owned(), Value::Null));
    let changed = desired
        .iter()
        .filter(|(key, value)| present.get(*key) != Some(value))
        .map(|(key, value)| (key.clone(), json!(value)));
    removed.chain(changed).collect()
}
