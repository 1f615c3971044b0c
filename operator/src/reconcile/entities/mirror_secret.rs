//! The Secret with the files for the sources of a cluster's mirrors, which the nodes mount.
//!
//! The volume claims own it, because the mirrors are in the data on them. It stays when the last mirror is
//! deleted.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use serde_json::json;

use super::brokers::Brokers;
use super::outcome::Outcome;
use super::user_secrets::{UserSecrets, is_password_source};
use crate::crd::MirrorSource;
use crate::mirror::source::{self, SourceSecret};
use crate::names;
use crate::reconcile::common::reasons::FOREIGN_OBJECT;
use crate::user::secret::entries;

pub(super) struct MirrorSecret<'a> {
    brokers: &'a Brokers<'a>,
    /// Those of the cluster's namespace, which is that of the resources. No others can be named.
    secrets: UserSecrets<'a>,
    name: String,
}

impl<'a> MirrorSecret<'a> {
    pub(super) fn new(brokers: &'a Brokers<'a>) -> Self {
        Self {
            brokers,
            secrets: UserSecrets::new(brokers.context, &brokers.name.namespace),
            name: names::mirrors_secret(&brokers.name.name),
        }
    }

    /// Writes a mirror's file, unless the Secret has it. Returns whether the file has changed. After an error the
    /// former file stays, so the mirror goes on.
    pub(super) async fn save(&self, mirror: &str, source: &MirrorSource) -> Result<bool, Outcome> {
        let file = ByteString(self.file(source).await?.into_bytes());
        let (name, key) = (&self.name, source::file_name(mirror));
        let secret = self.secrets.read(name).await?;
        if secret.as_ref().is_some_and(|it| !self.brokers.is_own(it)) {
            let message = format!(
                "The operator needs the name {name} for a Secret with the sources of mirrors, and does not change the one \
                 that has it. Rename that Secret."
            );
            return Err(Outcome::failed(FOREIGN_OBJECT, message));
        }
        let owners = self.brokers.claims_as_owners();
        let has_changed = secret.as_ref().and_then(|it| entry(it, &key)) != Some(&file);
        let has_owners = |it: &Secret| it.owner_references() == owners;
        if has_changed || !secret.as_ref().is_some_and(has_owners) {
            // No resource version: the cache lags behind the entries of other mirrors, which this leaves alone.
            let labels = names::entity_labels(&self.brokers.name.name);
            let patch = json!({
                "metadata": { "name": name, "labels": labels, "ownerReferences": owners },
                "data": { key: file },
            });
            self.secrets.merge(name, secret.is_some(), patch).await?;
        }
        Ok(has_changed)
    }

    async fn file(&self, source: &MirrorSource) -> Result<String, Outcome> {
        let mut secrets = BTreeMap::new();
        for name in source::secret_names(source) {
            if let Some(found) = self.secrets.read(name).await? {
                let secret = SourceSecret {
                    entries: entries(&found),
                    is_password_source: is_password_source(&found),
                };
                secrets.insert(name.clone(), secret);
            }
        }
        source::properties(source, &secrets).map_err(|why| Outcome::failed(why.reason, why.message))
    }

    /// Removes a mirror's file. This happens only once, so it does not rely on the cache.
    pub(super) async fn forget(&self, mirror: &str) -> Result<(), Outcome> {
        let key = source::file_name(mirror);
        let secret = self.secrets.read_uncached(&self.name).await?;
        if secret.is_some_and(|it| self.brokers.is_own(&it) && entry(&it, &key).is_some()) {
            let patch = json!({ "data": { key: null } });
            self.secrets.merge(&self.name, true, patch).await?;
        }
        Ok(())
    }
}

fn entry<'a>(secret: &'a Secret, key: &str) -> Option<&'a ByteString> {
    secret.data.as_ref()?.get(key)
}
