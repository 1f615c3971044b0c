//! Applies a `ChronikUser`, and removes its user. [`crate::user`] makes the decisions.

use jiff::Timestamp;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::brokers::Brokers;
use super::outcome::Outcome;
use super::user_secrets::{UserSecrets, cached_version};
use super::{ClusterName, Entity};
use crate::admin::proto::SetUserPasswordRequest;
use crate::crd::{AclRule, ChronikUser, UserAuthenticationType, UserQuotas};
use crate::names;
use crate::reconcile::Context;
use crate::user::{self, credentials, rights, secret};

const MECHANISM: &str = "SCRAM-SHA-512";

/// What the operator remembers of a user beyond the life of its resource.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::reconcile) struct UserRecord {
    /// Whether the operator has set a password, or was about to. It deletes no other password.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    password: bool,
}

impl Entity for ChronikUser {
    type Record = UserRecord;

    const NOUN: &'static str = "user";

    fn entity_name(&self) -> String {
        user::name(self)
    }

    fn prepare(&self, record: &mut UserRecord) {
        record.password |= has_password(self);
    }

    fn input_versions(&self, context: &Context, cluster: &ClusterName) -> Vec<Option<String>> {
        let version = |secret: &str| cached_version(context, &cluster.namespace, secret);
        vec![
            self.annotations().get(secret::ROTATE).cloned(),
            version(&self.name_any()),
            version(&names::clients_authority_secret(&cluster.name)),
        ]
    }

    async fn apply(
        &self,
        record: &mut UserRecord,
        brokers: &Brokers<'_>,
    ) -> Result<Outcome, Outcome> {
        let name = user::name(self);
        let authorization = self.spec.authorization.as_ref();
        let rules = authorization.map_or(&[][..], |it| &it.acls);
        let quotas = self.spec.quotas.clone().unwrap_or_default();
        // A problem with the credentials must not keep a right from being revoked, nor the reverse.
        let is_enforced = set_rights(&name, rules, &quotas, brokers).await;
        let has_secret = apply_credentials(self, record, brokers).await;
        let (is_enforced, has_secret) = (is_enforced?, has_secret?);
        let outcome = if is_enforced || rules.is_empty() {
            Outcome::ready("Applied", "")
        } else {
            let message = "The ACLs have no effect until the cluster has spec.authorization.";
            Outcome::ready("AclsNotEnforced", message)
        };
        let secret = has_secret.then(|| self.name_any());
        Ok(outcome.with_fields(json!({ "username": name, "secret": secret })))
    }

    async fn remove(user: &str, record: &UserRecord, brokers: &Brokers<'_>) -> Result<(), Outcome> {
        // The rights go first, because that stops the user's open connections, too.
        let revoked = set_rights(user, &[], &UserQuotas::default(), brokers).await;
        if record.password {
            set_password(user, None, brokers).await?;
        }
        revoked?;
        log(brokers, user, "removed a user");
        Ok(())
    }
}

fn has_password(user: &ChronikUser) -> bool {
    user::authentication_type(user) == Some(UserAuthenticationType::ScramSha512)
}

/// Returns whether the user has a Secret.
async fn apply_credentials(
    user: &ChronikUser,
    record: &mut UserRecord,
    brokers: &Brokers<'_>,
) -> Result<bool, Outcome> {
    let name = user::name(user);
    let secrets = UserSecrets::new(brokers.context, user);
    if record.password && !has_password(user) {
        set_password(&name, None, brokers).await?;
        record.password = false;
    }
    match user::authentication_type(user) {
        Some(UserAuthenticationType::ScramSha512) => {
            // The Secret comes first, so that the brokers never have a password that is stored nowhere.
            let password = store_password(user, &secrets).await?;
            set_password(&name, Some(password), brokers).await?;
        }
        Some(UserAuthenticationType::Tls) => {
            let authority = secrets.clients_authority(brokers.cluster).await?;
            let own = secrets.read_own().await?;
            let current = secret::current_entries(own.as_ref(), user);
            let entries =
                credentials::certificate_entries(user, &authority, &current, Timestamp::now())?;
            secrets.write(own, &entries).await?;
        }
        Some(UserAuthenticationType::TlsExternal) | None => {
            secrets.delete_own().await?;
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the user's password, after it was written to the user's Secret.
async fn store_password(user: &ChronikUser, secrets: &UserSecrets<'_>) -> Result<String, Outcome> {
    let authentication = user.spec.authentication.as_ref();
    let source = authentication.and_then(|it| it.password.as_ref());
    let given = match source.map(|it| &it.value_from.secret_key_ref) {
        // Applications read this Secret already, so there is nothing to write.
        Some(source) if source.name == user.name_any() => return secrets.password(source).await,
        Some(source) => Some(secrets.password(source).await?),
        None => None,
    };
    let own = secrets.read_own().await?;
    let password = given.unwrap_or_else(|| {
        let current = secret::current_entries(own.as_ref(), user);
        credentials::kept_or_new_password(&current, credentials::PASSWORD)
    });
    let entries = credentials::password_entries(user, &password);
    secrets.write(own, &entries).await?;
    Ok(password)
}

/// `None` deletes the password.
async fn set_password(
    user: &str,
    password: Option<String>,
    brokers: &Brokers<'_>,
) -> Result<(), Outcome> {
    let request = SetUserPasswordRequest {
        operator_epoch: Some(brokers.epoch()),
        user: user.to_owned(),
        mechanisms: password.iter().map(|_| MECHANISM.to_owned()).collect(),
        password,
        iterations: None,
    };
    let mut client = brokers.client();
    let response = brokers.write("the password", client.set_user_password(request));
    if response.await?.changed {
        log(brokers, user, "changed the password of a user");
    }
    Ok(())
}

/// Returns whether the brokers enforce ACLs.
async fn set_rights(
    user: &str,
    rules: &[AclRule],
    quotas: &UserQuotas,
    brokers: &Brokers<'_>,
) -> Result<bool, Outcome> {
    let mut client = brokers.client();
    let request = rights::acls_request(user, rules, brokers.epoch());
    let acls = brokers
        .write("the ACLs", client.alter_acls(request))
        .await?;
    if !(acls.created.is_empty() && acls.deleted.is_empty()) {
        log(brokers, user, "changed the ACLs of a user");
    }
    let request = rights::quotas_request(user, quotas, brokers.epoch());
    let response = brokers.write("the quotas", client.set_user_quotas(request));
    if response.await?.changed {
        log(brokers, user, "changed the quotas of a user");
    }
    Ok(acls.authorizer_enabled)
}

fn log(brokers: &Brokers<'_>, user: &str, change: &str) {
    let ClusterName { namespace, name } = brokers.name;
    tracing::info!(cluster = name, namespace, user, "{change}");
}
