//! Reads the Secrets that a user needs, and writes its own. A Secret that the operator has not made is
//! never changed.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions};
use kube::runtime::reflector::ObjectRef;

use super::outcome::Outcome;
use crate::build::Kind;
use crate::certificates::SecretData;
use crate::certificates::clients::{self, ClientsCa, ClientsCaError};
use crate::crd::{ChronikCluster, ChronikUser, SecretKeyRef};
use crate::reconcile::apply::FOREIGN_OBJECT;
use crate::reconcile::error::{Attempt, is_conflict};
use crate::reconcile::{Context, ReconcileError, stores};
use crate::user::credentials::read_password;
use crate::user::secret::{self, Ownership};

const NO_AUTHORITY: &str = "NoClientsAuthority";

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

pub(super) struct UserSecrets<'a> {
    context: &'a Context,
    user: &'a ChronikUser,
    namespace: String,
    api: Api<Secret>,
}

impl<'a> UserSecrets<'a> {
    pub(super) fn new(context: &'a Context, user: &'a ChronikUser) -> Self {
        let namespace = user.namespace().unwrap_or_default();
        Self {
            context,
            user,
            api: Api::namespaced(context.client.clone(), &namespace),
            namespace,
        }
    }

    fn read_cached(&self, name: &str) -> Result<Option<Secret>, ReconcileError> {
        let decode =
            |object: Arc<DynamicObject>| serde_json::from_value(serde_json::to_value(&*object)?);
        let decoded = cached(self.context, &self.namespace, name).map(decode);
        decoded
            .transpose()
            .map_err(|source| ReconcileError::Unreadable {
                object: format!("Secret {name}"),
                source,
            })
    }

    /// Asks the API server if the cache lacks the Secret. It has only those of the operator.
    async fn read(&self, name: &str) -> Result<Option<Secret>, ReconcileError> {
        if let Some(secret) = self.read_cached(name)? {
            return Ok(Some(secret));
        }
        let found = self.api.get_opt(name).await;
        found.attempt(|| format!("read the Secret {name}"))
    }

    pub(super) async fn password(&self, source: &SecretKeyRef) -> Result<String, Outcome> {
        let SecretKeyRef { name, key } = source;
        let missing = |message| Outcome::failed("PasswordNotFound", message);
        // The password is copied to the user's Secret.
        if key
            .rsplit_once('.')
            .is_some_and(|(_, extension)| extension == "key")
        {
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
        password.ok_or_else(|| {
            missing(format!(
                "The entry {key} of the Secret {name} is missing, empty, or not UTF-8."
            ))
        })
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
    pub(super) async fn read_own(&self) -> Result<Option<Secret>, Outcome> {
        let name = self.user.name_any();
        let Some(found) = self.read(&name).await? else {
            return Ok(None);
        };
        match secret::ownership(&found, self.user) {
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
    /// it was read.
    pub(super) async fn write(
        &self,
        own: Option<Secret>,
        credentials: &SecretData,
    ) -> Result<(), ReconcileError> {
        let (name, exists) = (self.user.name_any(), own.is_some());
        let Some(patch) = secret::patch(&own.unwrap_or_default(), self.user, credentials) else {
            return Ok(());
        };
        let written = if exists {
            let patch = Patch::Merge(patch);
            self.api.patch(&name, &PatchParams::default(), &patch).await
        } else {
            let secret =
                serde_json::from_value(patch).expect("the patch of an empty Secret is a Secret");
            self.api.create(&PostParams::default(), &secret).await
        };
        written.attempt(|| format!("write the Secret {name}"))?;
        tracing::info!(
            namespace = self.namespace,
            secret = name,
            "wrote the Secret of a user"
        );
        self.context.metrics.record_apply(Kind::Secret.as_str());
        Ok(())
    }

    /// Deletes the Secret of a user that no longer has credentials from the operator.
    pub(super) async fn delete_own(&self) -> Result<(), ReconcileError> {
        let name = self.user.name_any();
        let is_own = |it: &Secret| secret::ownership(it, self.user) == Ownership::Own;
        let Some(own) = self.read_cached(&name)?.filter(is_own) else {
            return Ok(());
        };
        let params = DeleteParams::default().preconditions(Preconditions {
            uid: own.metadata.uid,
            resource_version: own.metadata.resource_version,
        });
        match self.api.delete(&name, &params).await {
            // The watch delivers the new version of the Secret.
            Err(why) if is_conflict(&why) => Ok(()),
            deleted => deleted
                .map(drop)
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
