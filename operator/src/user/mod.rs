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

/// The user's name in ACLs and quotas, without `User:`.
pub fn name(user: &ChronikUser) -> String {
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
