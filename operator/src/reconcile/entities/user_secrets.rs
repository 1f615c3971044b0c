//! Reads the Secrets that a user needs, and writes its own. A Secret that the operator has not made is
//! never changed.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions};
use kube::runtime::reflector::ObjectRef;
use serde_json::Value;

use super::outcome::Outcome;
use crate::build::Kind;
use crate::certificates::SecretData;
use crate::certificates::clients::{self, ClientsCa, ClientsCaError};
use crate::crd::{ChronikCluster, ChronikUser, SecretKeyRef};
use crate::decode::decode;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, is_conflict};
use crate::reconcile::common::reasons::FOREIGN_OBJECT;
use crate::reconcile::common::stores;
use crate::user::credentials::{PASSWORD, is_private_key, read_password};
use crate::user::secret::{self, Ownership};

const NO_AUTHORITY: &str = "NoClientsAuthority";
pub(super) const SOURCE_UNLABELLED: &str = "PasswordSourceUnlabelled";

fn cached(context: &Context, namespace: &str, name: &str) -> Option<Arc<DynamicObject>> {
    let reference = ObjectRef::new_with(name, stores::resource(Kind::Secret));
    context
        .stores
        .of(Kind::Secret)
        .get(&reference.within(namespace))
}

/// The version of a Secret that the operator has made.
pub(super) fn cached_version(context: &Context, namespace: &str, name: &str) -> Option<String> {
    cached(context, namespace, name)?.resource_version()
}

/// Whether a person allows copies of a password in this Secret.
pub(super) fn is_password_source(secret: &Secret) -> bool {
    let label = secret.labels().get(names::PASSWORD_SOURCE);
    label.is_some_and(|it| it == "true")
}

pub(super) struct UserSecrets<'a> {
    context: &'a Context,
    namespace: &'a str,
    api: Api<Secret>,
}

impl<'a> UserSecrets<'a> {
    pub(super) fn new(context: &'a Context, namespace: &'a str) -> Self {
        Self {
            context,
            api: Api::namespaced(context.client.clone(), namespace),
            namespace,
        }
    }

    pub(super) fn read_cached(&self, name: &str) -> Result<Option<Secret>, ReconcileError> {
        let decoded = cached(self.context, self.namespace, name).map(|it| decode(it.as_ref()));
        decoded
            .transpose()
            .map_err(|source| ReconcileError::Unreadable {
                object: format!("Secret {name}"),
                source,
            })
    }

    /// Asks the API server if the cache lacks the Secret. It has only those of the operator.
    pub(super) async fn read(&self, name: &str) -> Result<Option<Secret>, ReconcileError> {
        if let Some(secret) = self.read_cached(name)? {
            return Ok(Some(secret));
        }
        self.read_uncached(name).await
    }

    pub(super) async fn read_uncached(&self, name: &str) -> Result<Option<Secret>, ReconcileError> {
        let found = self.api.get_opt(name).await;
        found.attempt(|| format!("read the Secret {name}"))
    }

    /// The password in a person's Secret, and a warning if that Secret needs its label.
    ///
    /// The password is copied to the user's Secret, so without the label the permission to create users would be
    /// the permission to read all Secrets. Users from before that rule keep the password that was copied already.
    /// Nothing is copied from a Secret with the user's own name.
    pub(super) async fn password(
        &self,
        user: &ChronikUser,
        source: &SecretKeyRef,
    ) -> Result<(String, Option<Outcome>), Outcome> {
        let SecretKeyRef { name, key } = source;
        let missing = |message| Outcome::failed("PasswordNotFound", message);
        if is_private_key(key) {
            let message =
                format!("The entry {key} is a private key by its name, and can't be a password.");
            return Err(Outcome::failed("InvalidPassword", message));
        }
        let found = self.read(name).await?;
        let found = found.ok_or_else(|| {
            missing(format!(
                "The Secret {name} with the password does not exist."
            ))
        })?;
        let entries = secret::entries(&found);
        let password = read_password(&entries, key).map(str::to_owned);
        let label = names::PASSWORD_SOURCE;
        if *name == user.name_any() || is_password_source(&found) {
            let message =
                format!("The entry {key} of the Secret {name} is missing, empty, or not UTF-8.");
            return Ok((password.ok_or_else(|| missing(message))?, None));
        }
        let own = self.read_own(user).await?;
        let own = own.as_ref().map_or_default(secret::entries);
        let advice = format!("Allow it with `kubectl label secret {name} {label}=true`.");
        let Some(copied) = password.filter(|it| read_password(&own, PASSWORD) == Some(it.as_str()))
        else {
            let message = format!(
                "The operator may not copy a password from the Secret {name}, and keeps the one that the user has, if any. {advice}"
            );
            return Err(Outcome::failed(SOURCE_UNLABELLED, message));
        };
        let message = format!(
            "The password works, but the operator may not copy the next one from the Secret {name}. {advice}"
        );
        Ok((copied, Some(Outcome::at_risk(SOURCE_UNLABELLED, message))))
    }

    pub(super) async fn clients_authority(
        &self,
        cluster: &ChronikCluster,
    ) -> Result<ClientsCa, Outcome> {
        let name = clients::secret_name(&cluster.name_any(), &cluster.spec);
        let Some(found) = self.read(&name).await? else {
            let advice = if cluster.spec.clients_ca.is_some() {
                "Create it, or correct spec.clientsCa of the cluster"
            } else {
                "The operator creates it when a listener of the cluster has authentication of type Tls"
            };
            let message =
                format!("The Secret {name} with the clients' authority does not exist. {advice}.");
            return Err(Outcome::failed(NO_AUTHORITY, message));
        };
        Ok(ClientsCa::read(&secret::entries(&found))?)
    }

    /// The user's own Secret. Fails if another Secret has its name.
    pub(super) async fn read_own(&self, user: &ChronikUser) -> Result<Option<Secret>, Outcome> {
        let name = user.name_any();
        let Some(found) = self.read(&name).await? else {
            return Ok(None);
        };
        match secret::ownership(&found, user) {
            Ownership::Own => Ok(Some(found)),
            Ownership::Leaving => Err(Outcome::waiting(
                "SecretDeleting",
                format!("An earlier Secret {name} is not deleted yet."),
            )),
            Ownership::Foreign => Err(Outcome::failed(
                FOREIGN_OBJECT,
                format!(
                    "The Secret {name} exists, and the operator has not made it for this user. Delete it, use its password with \
                     spec.authentication.password, or give the ChronikUser another name."
                ),
            )),
        }
    }

    /// Writes the credentials unless `own` has them. Fails if the Secret has changed, or was created, since
    /// it was read. Returns whether it was written.
    pub(super) async fn write(
        &self,
        user: &ChronikUser,
        own: Option<Secret>,
        credentials: &SecretData,
    ) -> Result<bool, ReconcileError> {
        let (name, exists) = (user.name_any(), own.is_some());
        let Some(patch) = secret::patch(&own.unwrap_or_default(), user, credentials) else {
            return Ok(false);
        };
        self.merge(&name, exists, patch).await?;
        Ok(true)
    }

    /// Applies a merge patch to a Secret, or creates the Secret from it.
    pub(super) async fn merge(
        &self,
        name: &str,
        exists: bool,
        patch: Value,
    ) -> Result<(), ReconcileError> {
        let written = if exists {
            let patch = Patch::Merge(patch);
            self.api.patch(name, &PatchParams::default(), &patch).await
        } else {
            let secret =
                serde_json::from_value(patch).expect("the patch of an empty Secret is a Secret");
            self.api.create(&PostParams::default(), &secret).await
        };
        written.attempt(|| format!("write the Secret {name}"))?;
        tracing::info!(
            namespace = self.namespace,
            secret = name,
            "wrote a Secret with credentials"
        );
        self.context.metrics.record_apply(Kind::Secret.as_str());
        Ok(())
    }

    /// Deletes the Secret of a user that no longer has credentials from the operator.
    pub(super) async fn delete_own(&self, user: &ChronikUser) -> Result<(), ReconcileError> {
        let name = user.name_any();
        let is_own = |it: &Secret| secret::ownership(it, user) == Ownership::Own;
        let Some(own) = self.read_cached(&name)?.filter(is_own) else {
            return Ok(());
        };
        self.delete(own).await.map(drop)
    }

    /// Deletes a Secret, unless it has changed since it was read. Returns whether it did.
    pub(super) async fn delete(&self, own: Secret) -> Result<bool, ReconcileError> {
        let name = own.name_any();
        let params = DeleteParams::default().preconditions(Preconditions {
            uid: own.metadata.uid,
            resource_version: own.metadata.resource_version,
        });
        match self.api.delete(&name, &params).await {
            // The watch delivers the new version of the Secret.
            Err(why) if is_conflict(&why) => Ok(false),
            deleted => deleted
                .map(|_| true)
                .attempt(|| format!("delete the Secret {name}")),
        }
    }
}

impl From<ClientsCaError> for Outcome {
    fn from(error: ClientsCaError) -> Self {
        Self::failed(
            NO_AUTHORITY,
            format!("The operator can't issue the certificate: {error}."),
        )
    }
}
