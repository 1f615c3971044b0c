//! Applies a `ChronikUser`, and removes its user. [`crate::user`] makes the decisions.

use std::collections::BTreeSet;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::brokers::{Brokers, REFUSED};
use super::outcome::{Drift, Outcome};
use super::passwords::SavedPasswords;
use super::user_secrets::{UserSecrets, cached_version};
use super::{ClusterName, Entity};
use crate::admin::proto::{DescribeAclsRequest, ListUsersRequest, SetUserPasswordRequest};
use crate::certificates::{SecretData, keystore};
use crate::crd::{AclRule, ChronikUser, UserAuthenticationType, UserQuotas};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::user::{self, credentials, password_source, permissions, secret};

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
    const TAKEOVER: &'static str = "its credentials, ACLs and quotas replace those of the user";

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
        drift: &mut Drift,
        brokers: &Brokers<'_>,
    ) -> Result<Outcome, Outcome> {
        let name = user::name(self);
        let authorization = self.spec.authorization.as_ref();
        let rules = authorization.map_or(&[][..], |it| &it.acls);
        let quotas = self.spec.quotas.clone().unwrap_or_default();
        // A problem with the credentials must not keep a permission from being revoked, nor the reverse. But a
        // spec whose ACLs are refused changes nothing: the user would get a login without its DENY rules and
        // quotas. A user without a login in the spec still loses the one that it had.
        let is_enforced = match set_permissions(&name, rules, &quotas, drift, brokers).await {
            Err(refusal) if refusal.reason == REFUSED && self.spec.authentication.is_some() => {
                return Err(refusal);
            }
            outcome => outcome,
        };
        let warning = apply_credentials(self, record, drift, brokers).await;
        let (is_enforced, warning) = (is_enforced?, warning?);
        let outcome = if let Some(warning) = warning {
            warning
        } else if is_enforced || rules.is_empty() {
            Outcome::ready("Applied", "")
        } else {
            let message = "The ACLs have no effect until the cluster has spec.authorization.";
            Outcome::ready("AclsNotEnforced", message)
        };
        let has_secret = has_password(self)
            || user::authentication_type(self) == Some(UserAuthenticationType::Tls);
        let secret = has_secret.then(|| self.name_any());
        Ok(outcome.with_fields(json!({ "username": name, "secret": secret })))
    }

    async fn remove(user: &str, record: &UserRecord, brokers: &Brokers<'_>) -> Result<(), Outcome> {
        // The permissions go first, because that stops the user's open connections, too.
        let (quotas, mut drift) = (UserQuotas::default(), Drift::default());
        let revoked = set_permissions(user, &[], &quotas, &mut drift, brokers).await;
        if record.password {
            set_password(user, None, brokers).await?;
        }
        revoked?;
        SavedPasswords::new(brokers).forget_deleted(user).await?;
        log(brokers, user, "removed a user");
        Ok(())
    }

    async fn with_access(brokers: &Brokers<'_>) -> Result<BTreeSet<String>, Outcome> {
        let mut client = brokers.client();
        let users = client.list_users(ListUsersRequest {});
        let users = brokers.write("the users", users).await?.users;
        let acls = client.describe_acls(DescribeAclsRequest::default());
        let acls = brokers.write("the ACLs", acls).await?.acls;
        let principals = acls
            .iter()
            .filter_map(|it| user::name_of_principal(&it.principal));
        let users = users.into_iter().map(|it| it.name);
        Ok(users.chain(principals).collect())
    }
}

fn has_password(user: &ChronikUser) -> bool {
    user::authentication_type(user) == Some(UserAuthenticationType::ScramSha512)
}

/// Returns a warning about credentials that work now.
async fn apply_credentials(
    user: &ChronikUser,
    record: &mut UserRecord,
    drift: &mut Drift,
    brokers: &Brokers<'_>,
) -> Result<Option<Outcome>, Outcome> {
    let name = user::name(user);
    let secrets = UserSecrets::new(brokers.context, &brokers.name.namespace);
    let saved = SavedPasswords::new(brokers);
    if record.password && !has_password(user) {
        set_password(&name, None, brokers).await?;
        record.password = false;
    }
    let (generated, warning) = match user::authentication_type(user) {
        Some(UserAuthenticationType::ScramSha512) => {
            // The Secret comes first, so that the brokers never have a password that is stored nowhere.
            let stored = store_password(user, &secrets, &saved).await?;
            let has_changed = set_password(&name, Some(stored.password.clone()), brokers).await?;
            if has_changed && !stored.may_be_new {
                drift.changed.push("the password");
            }
            let is_generated = password_source(user).is_none();
            let warning = stored.warning.or_else(|| invisible_part(&stored.password));
            (is_generated.then_some(stored.password), warning)
        }
        Some(UserAuthenticationType::Tls) => {
            let authority = secrets.clients_authority(brokers.cluster).await?;
            let own = secrets.read_own(user).await?;
            let key = keystore::KEYSTORE_PASSWORD;
            let current = current_entries(user, own.as_ref(), key, &saved).await?;
            let entries =
                credentials::certificate_entries(user, &authority, &current, Timestamp::now())?;
            secrets.write(user, own, &entries).await?;
            (
                credentials::read_password(&entries, key).map(str::to_owned),
                None,
            )
        }
        Some(UserAuthenticationType::TlsExternal) | None => {
            secrets.delete_own(user).await?;
            (None, None)
        }
    };
    match generated {
        Some(password) => saved.save(user, password).await?,
        None => saved.forget(&name).await?,
    }
    Ok(warning)
}

/// The password is used as it is, because applications that read the Secret get the same one.
fn invisible_part(password: &str) -> Option<Outcome> {
    let message = format!(
        "The password {}, which clients must send, too. If that is not intended, write the Secret again, for example with \
         `kubectl create secret generic --from-literal` or `echo -n`.",
        credentials::invisible_part(password)?
    );
    Some(Outcome::at_risk("PasswordHasWhitespace", message))
}

/// The credentials that may be kept. Without a Secret, that is a password from before the cluster was created
/// again, as the entry `key`.
async fn current_entries(
    user: &ChronikUser,
    own: Option<&Secret>,
    key: &str,
    saved: &SavedPasswords<'_>,
) -> Result<SecretData, Outcome> {
    if own.is_some() {
        return Ok(secret::current_entries(own, user));
    }
    let former = saved.former(user).await?;
    Ok(former
        .map(|it| (key.to_owned(), it.into_bytes()))
        .into_iter()
        .collect())
}

/// A password that applications can read.
struct StoredPassword {
    password: String,
    /// Whether the brokers may have another one without the fault of another tool.
    may_be_new: bool,
    warning: Option<Outcome>,
}

/// Returns the user's password, after it was written to the user's Secret.
async fn store_password(
    user: &ChronikUser,
    secrets: &UserSecrets<'_>,
    saved: &SavedPasswords<'_>,
) -> Result<StoredPassword, Outcome> {
    let (given, warning) = match password_source(user) {
        Some(source) => {
            let (password, warning) = secrets.password(user, source).await?;
            // Applications read this Secret already, so there is nothing to write.
            if source.name == user.name_any() {
                return Ok(StoredPassword {
                    password,
                    may_be_new: true,
                    warning,
                });
            }
            (Some(password), warning)
        }
        None => (None, None),
    };
    let own = secrets.read_own(user).await?;
    let password = if let Some(given) = given {
        given
    } else {
        let current = current_entries(user, own.as_ref(), credentials::PASSWORD, saved).await?;
        credentials::kept_or_new_password(&current, credentials::PASSWORD)
    };
    let entries = credentials::password_entries(user, &password);
    let may_be_new = secrets.write(user, own, &entries).await?;
    Ok(StoredPassword {
        password,
        may_be_new,
        warning,
    })
}

/// `None` deletes the password. Returns whether the brokers had another one.
async fn set_password(
    user: &str,
    password: Option<String>,
    brokers: &Brokers<'_>,
) -> Result<bool, Outcome> {
    let request = SetUserPasswordRequest {
        operator_epoch: Some(brokers.epoch()),
        user: user.to_owned(),
        mechanisms: password.iter().map(|_| MECHANISM.to_owned()).collect(),
        password,
        iterations: None,
    };
    let mut client = brokers.client();
    let response = brokers.write("the password", client.set_user_password(request));
    let changed = response.await?.changed;
    if changed {
        log(brokers, user, "changed the password of a user");
    }
    Ok(changed)
}

/// Returns whether the brokers enforce ACLs.
async fn set_permissions(
    user: &str,
    rules: &[AclRule],
    quotas: &UserQuotas,
    drift: &mut Drift,
    brokers: &Brokers<'_>,
) -> Result<bool, Outcome> {
    let mut client = brokers.client();
    let request = permissions::acls_request(user, rules, brokers.epoch());
    let acls = brokers
        .write("the ACLs", client.alter_acls(request))
        .await?;
    if !(acls.created.is_empty() && acls.deleted.is_empty()) {
        log(brokers, user, "changed the ACLs of a user");
        drift.changed.push("the ACLs");
    }
    if user::is_group(user) {
        return Ok(acls.authorizer_enabled);
    }
    let request = permissions::quotas_request(user, quotas, brokers.epoch());
    let response = brokers.write("the quotas", client.set_user_quotas(request));
    if response.await?.changed {
        log(brokers, user, "changed the quotas of a user");
        drift.changed.push("the quotas");
    }
    Ok(acls.authorizer_enabled)
}

fn log(brokers: &Brokers<'_>, user: &str, change: &str) {
    let ClusterName { namespace, name } = brokers.name;
    tracing::info!(cluster = name, namespace, user, "{change}");
}
