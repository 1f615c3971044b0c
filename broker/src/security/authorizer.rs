//! Decides whether a client may do an operation, as Kafka's `StandardAuthorizer` does.

use super::Principal;

/// The settings of the authorizer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    /// `super.users`.
    pub super_users: Vec<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone_if_no_acl_found: bool,
}
