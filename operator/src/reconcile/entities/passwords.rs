//! The Secret with copies of the passwords that the operator has generated for a cluster's users.
//!
//! A user's own Secret goes with its resource. The volume claims own this one, so users that are deleted
//! and created again together with their cluster get the passwords that their applications have.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::brokers::Brokers;
use super::outcome::Outcome;
use super::user_secrets::UserSecrets;
use crate::crd::ChronikUser;
use crate::reconcile::common::reasons::FOREIGN_OBJECT;
use crate::user::secret::ROTATE;
use crate::{build, names, user};

/// An entry of the Secret, as JSON.
#[derive(PartialEq, Serialize, Deserialize)]
struct SavedPassword {
    password: String,
    /// The UIDs of the resources that it was saved for.
    cluster: Option<String>,
    user: Option<String>,
    /// The user's annotation [`ROTATE`] at that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rotation: Option<String>,
}

/// The key of a user's entry. Names of users have characters that keys can't have.
fn key(user: &str) -> String {
    build::hash(&json!(user))
}

pub(super) struct SavedPasswords<'a> {
    brokers: &'a Brokers<'a>,
    secrets: UserSecrets<'a>,
    name: String,
}

impl<'a> SavedPasswords<'a> {
    pub(super) fn new(brokers: &'a Brokers<'a>) -> Self {
        Self {
            brokers,
            secrets: UserSecrets::new(brokers.context, &brokers.name.namespace),
            name: names::passwords_secret(&brokers.name.name),
        }
    }

    fn entry(&self, user: &ChronikUser, password: String) -> SavedPassword {
        SavedPassword {
            password,
            cluster: self.brokers.cluster.uid(),
            user: user.uid(),
            rotation: user.annotations().get(ROTATE).cloned(),
        }
    }

    /// The password that a user without a Secret had before it was created again with its cluster. If only
    /// the user or its Secret was deleted, a person wants a new password.
    pub(super) async fn former(&self, user: &ChronikUser) -> Result<Option<String>, Outcome> {
        let secret = self.secrets.read(&self.name).await?;
        let saved = secret.filter(|it| self.brokers.is_own(it));
        let saved = saved.and_then(|it| read_entry(&it, &user::name(user)));
        let now = self.entry(user, String::new());
        let is_restored = |it: &SavedPassword| {
            it.cluster != now.cluster && it.user != now.user && it.rotation == now.rotation
        };
        Ok(saved.filter(is_restored).map(|it| it.password))
    }

    /// Saves a user's generated password, unless the Secret has it and the right owners.
    pub(super) async fn save(&self, user: &ChronikUser, password: String) -> Result<(), Outcome> {
        let (name, cluster) = (&self.name, self.brokers.name);
        let secret = self.secrets.read(name).await?;
        if secret.as_ref().is_some_and(|it| !self.brokers.is_own(it)) {
            let message = format!(
                "The operator needs the name {name} for a Secret with copies of generated passwords, and does not change the \
                 one that has it. Rename that Secret."
            );
            return Err(Outcome::failed(FOREIGN_OBJECT, message));
        }
        let owners = self.brokers.claims_as_owners();
        let (user_name, entry) = (user::name(user), self.entry(user, password));
        let is_saved = |it: &Secret| {
            it.owner_references() == owners && read_entry(it, &user_name).as_ref() == Some(&entry)
        };
        if secret.as_ref().is_some_and(is_saved) {
            return Ok(());
        }
        // No resource version: the cache lags behind the entries of other users, which this leaves alone.
        let patch = json!({
            "metadata": { "name": name, "labels": names::entity_labels(&cluster.name), "ownerReferences": owners },
            "data": { key(&user_name): ByteString(json!(entry).to_string().into_bytes()) },
        });
        Ok(self.secrets.merge(name, secret.is_some(), patch).await?)
    }

    /// Removes the password of a user that no longer has a generated one.
    pub(super) async fn forget(&self, user: &str) -> Result<(), Outcome> {
        self.forget_if(user, |_| true).await
    }

    /// Removes the password of a user without a resource, unless it is from before the cluster was created
    /// again: that user's resource may be applied later than the cluster's.
    pub(super) async fn forget_deleted(&self, user: &str) -> Result<(), Outcome> {
        let cluster = self.brokers.cluster.uid();
        self.forget_if(user, |it| it.cluster == cluster).await
    }

    async fn forget_if(
        &self,
        user: &str,
        is_obsolete: impl FnOnce(&SavedPassword) -> bool,
    ) -> Result<(), Outcome> {
        let secret = self.secrets.read_cached(&self.name)?;
        let saved = secret.filter(|it| self.brokers.is_own(it));
        let saved = saved.and_then(|it| read_entry(&it, user));
        if saved.as_ref().is_some_and(is_obsolete) {
            let patch = json!({ "data": { key(user): null } });
            self.secrets.merge(&self.name, true, patch).await?;
        }
        Ok(())
    }
}

/// `None` also for a damaged entry, which the next write replaces.
fn read_entry(secret: &Secret, user: &str) -> Option<SavedPassword> {
    serde_json::from_slice(&secret.data.as_ref()?.get(&key(user))?.0).ok()
}
