//! Why a login fails. The log gets the true cause. The client gets Kafka's text, which never shows
//! whether a user exists.

use super::SaslMechanism;
use crate::security::jwt::JwtError;
use crate::security::scram::{ScramMechanism, ScramUsers};

/// The error of OAUTHBEARER for a token that is not accepted (RFC 7628, section 3.2.2).
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginFailure {
    /// The user that the client claimed to be, if the exchange got that far.
    pub user: Option<String>,
    pub cause: FailureCause,
}

/// The texts are for the log. They quote and escape what the client has sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FailureCause {
    #[error("the mechanism {0:?} is not enabled on this listener")]
    MechanismNotEnabled(String),
    #[error("malformed message: {0}")]
    Malformed(&'static str),
    #[error("malformed message: it has {0} fields instead of 3")]
    PlainFieldCount(usize),
    #[error("the user name is empty")]
    EmptyUser,
    #[error("the password is empty")]
    EmptyPassword,
    #[error("unknown user")]
    UnknownUser,
    #[error("the user has no {0} credential")]
    NoCredential(ScramMechanism),
    #[error("wrong password")]
    WrongPassword,
    #[error("the client asked to act as another user, {0:?}")]
    OtherAuthorizationId(String),
    #[error("delegation tokens are not supported")]
    DelegationToken,
    #[error("the token cannot be checked, because the key set could not be loaded yet")]
    NoKeySet,
    #[error(transparent)]
    Token(JwtError),
    /// Of single sign-on. The hint comes first, because a long text is cut.
    #[error(
        "the provider's access token is refused; if it is opaque or meant for another service, add console_oidc_client_id to sasl.oauthbearer.expected.audience, so that its ID tokens count: {0}"
    )]
    AccessToken(JwtError),
    /// The known keys don't verify the token, but they may be outdated.
    #[error(
        "the token cannot be checked, because the current key set could not be loaded in time; with the known keys: {0}"
    )]
    OutdatedKeySet(JwtError),
    #[error("the connection was authenticated with {0}, and cannot change its mechanism")]
    MechanismChanged(SaslMechanism),
    #[error("the connection belongs to {0:?}, and cannot change its user")]
    UserChanged(String),
}

impl FailureCause {
    /// Whether a newer key set might accept the token. A key can be replaced without a new id.
    pub fn depends_on_keys(&self) -> bool {
        matches!(
            self,
            Self::NoKeySet | Self::Token(JwtError::UnknownKey { .. } | JwtError::WrongSignature)
        )
    }

    /// Whether the credentials may be right, so that the client should try again.
    pub fn is_undecided(&self) -> bool {
        matches!(self, Self::NoKeySet | Self::OutdatedKeySet(_))
    }
}

impl LoginFailure {
    pub fn of_user(user: &str, cause: FailureCause) -> Self {
        Self {
            user: Some(user.to_owned()),
            cause,
        }
    }

    pub(super) fn malformed(reason: &'static str) -> Self {
        FailureCause::Malformed(reason).into()
    }

    /// The failure of a user who has no credential for `mechanism`.
    pub(super) fn without_credential(
        user: &str,
        mechanism: ScramMechanism,
        users: &ScramUsers,
    ) -> Self {
        let has_credential = |other| users.credential(user, other).is_some();
        let cause = if ScramMechanism::VALUES.into_iter().any(has_credential) {
            FailureCause::NoCredential(mechanism)
        } else {
            FailureCause::UnknownUser
        };
        Self::of_user(user, cause)
    }

    /// The challenge that the client gets before the failure, if the mechanism has one. The
    /// exchange fails at the client's answer to it.
    pub fn challenge(&self) -> Option<&'static str> {
        matches!(self.cause, FailureCause::Token(_)).then_some(INVALID_TOKEN)
    }

    /// The error message for the client.
    pub fn client_message(&self, mechanism: SaslMechanism, is_reauthentication: bool) -> String {
        use FailureCause as Cause;
        let user = self.user.as_deref().unwrap_or_default();
        let failed = |reason: &str| format!("Authentication failed: {reason}");
        match (&self.cause, mechanism) {
            (Cause::Token(_), _) => INVALID_TOKEN.to_owned(),
            (Cause::PlainFieldCount(count), _) => {
                format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}")
            }
            (Cause::EmptyUser, SaslMechanism::Plain) => failed("username not specified"),
            (Cause::EmptyPassword, _) => failed("password not specified"),
            (Cause::UnknownUser | Cause::WrongPassword, SaslMechanism::Plain) => {
                failed("Invalid username or password")
            }
            (Cause::OtherAuthorizationId(id), SaslMechanism::OAuthBearer) => failed(&format!(
                "Client requested an authorization id ({id}) that is different from the token's \
                 principal name ({user})"
            )),
            (Cause::OtherAuthorizationId(_), _) => {
                failed("Client requested an authorization id that is different from username")
            }
            (Cause::MechanismChanged(previous), _) => format!(
                "SASL mechanism '{mechanism}' requested by client is not supported for \
                 re-authentication of mechanism '{previous}'"
            ),
            (Cause::UserChanged(previous), _) => format!(
                "Cannot change principals during re-authentication from User.{previous}: User.{user}"
            ),
            _ => format!(
                "Authentication failed during {}authentication due to invalid credentials with \
                 SASL mechanism {mechanism}",
                if is_reauthentication { "re-" } else { "" }
            ),
        }
    }
}

impl From<FailureCause> for LoginFailure {
    fn from(cause: FailureCause) -> Self {
        Self { user: None, cause }
    }
}
