//! What a `ChronikUser` means for the brokers and for the user's Secret, without I/O.
//!
//! Reading order: [`permissions`] (ACLs and quotas), [`credentials`] (passwords and certificates),
//! [`secret`] (the Secret that holds them), [`connection`] (the Secret of a `ChronikAccess`).

pub mod connection;
pub mod credentials;
pub mod permissions;
pub mod secret;
#[cfg(test)]
mod tests;

use kube::ResourceExt;

use crate::crd::{ChronikUser, SecretKeyRef, UserAuthenticationType};

/// What the [`name`] of a group begins with. No user's name can.
const GROUP_PREFIX: &str = "(group) ";

pub fn is_group(name: &str) -> bool {
    name.starts_with(GROUP_PREFIX)
}

/// The principal in ACLs, for a [`name`].
pub fn principal(name: &str) -> String {
    match name.strip_prefix(GROUP_PREFIX) {
        Some(group) => format!("Group:{group}"),
        None => format!("User:{name}"),
    }
}

/// The reverse of [`principal`].
pub fn name_of_principal(principal: &str) -> Option<String> {
    match principal.split_once(':')? {
        ("Group", group) => Some(format!("{GROUP_PREFIX}{group}")),
        ("User", user) => Some(user.to_owned()),
        _ => None,
    }
}

/// The user's name in ACLs and quotas, without `User:`. Groups have names that differ from those of all users.
pub fn name(user: &ChronikUser) -> String {
    if let Some(group) = &user.spec.group_name {
        return format!("{GROUP_PREFIX}{group}");
    }
    match authentication_type(user) {
        Some(UserAuthenticationType::Tls | UserAuthenticationType::TlsExternal) => {
            format!("CN={}", login_name(user))
        }
        Some(UserAuthenticationType::ScramSha512) | None => login_name(user),
    }
}

/// The name that the user logs in with: that for SASL, or the common name of the certificate.
fn login_name(user: &ChronikUser) -> String {
    let name = user.spec.user_name.clone();
    name.unwrap_or_else(|| user.name_any())
}

pub fn authentication_type(user: &ChronikUser) -> Option<UserAuthenticationType> {
    user.spec.authentication.as_ref().map(|it| it.kind)
}

/// Where a password is that the operator does not generate.
pub fn password_source(user: &ChronikUser) -> Option<&SecretKeyRef> {
    let password = user.spec.authentication.as_ref()?.password.as_ref()?;
    Some(&password.value_from.secret_key_ref)
}
