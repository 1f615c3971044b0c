//! The broker's side of a SASL exchange (RFC 4422). A message of the client goes in, and the next
//! step comes out. Each mechanism has a file here.

mod failure;
mod mock_credential;
mod oauthbearer;
mod plain;
mod scram;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::fmt;

pub use self::failure::{FailureCause, LoginFailure};
use self::scram::ScramChallenge;
use super::Groups;
use super::jwt::{JwtRules, KeySet};
use super::scram::{ScramMechanism, ScramUsers};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SaslMechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
}

impl SaslMechanism {
    pub const VALUES: [Self; 4] = [
        Self::Plain,
        Self::Scram(ScramMechanism::Sha256),
        Self::Scram(ScramMechanism::Sha512),
        Self::OAuthBearer,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(mechanism) => mechanism.name(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::VALUES.into_iter().find(|value| value.name() == name)
    }
}

impl fmt::Display for SaslMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a step of an exchange depends on, besides the client's message.
#[derive(Debug, Clone, Copy)]
pub struct SaslContext<'a> {
    pub users: &'a ScramUsers,
    /// The broker's part of a SCRAM nonce: random, printable, and without commas.
    pub nonce: &'a str,
    /// The keys that may sign tokens. `None` while they could not be loaded yet.
    pub keys: Option<&'a KeySet>,
    pub token_rules: &'a JwtRules,
    /// Milliseconds since the Unix epoch.
    pub now_ms: i64,
}

/// An exchange that waits for a message of the client.
#[derive(Debug, Clone)]
pub struct Exchange(State);

#[derive(Debug, Clone)]
enum State {
    New(SaslMechanism),
    ScramChallenged(ScramChallenge),
}

/// The result of one message of the client.
#[derive(Debug)]
pub enum Step {
    /// Send the challenge. The client's answer belongs to `next`.
    Challenge {
        challenge: Vec<u8>,
        next: Exchange,
    },
    Authenticated(Authenticated),
    Failed(LoginFailure),
}

/// A successful exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authenticated {
    pub user: String,
    pub groups: Groups,
    /// The broker's last message, which may be empty.
    pub response: Vec<u8>,
    /// For how many more milliseconds the credential is valid, if it expires. Always positive.
    pub valid_for_ms: Option<u64>,
}

impl Exchange {
    pub fn new(mechanism: SaslMechanism) -> Self {
        Self(State::New(mechanism))
    }

    /// Whether the next step hashes a password, which takes milliseconds.
    pub fn hashes_password(&self) -> bool {
        matches!(self.0, State::New(SaslMechanism::Plain))
    }

    pub fn step(&self, message: &[u8], context: &SaslContext<'_>) -> Step {
        let Ok(message) = std::str::from_utf8(message) else {
            return Step::Failed(LoginFailure::malformed("it is not UTF-8"));
        };
        let step = match &self.0 {
            State::New(SaslMechanism::Plain) => {
                plain::authenticate(message, context.users).map(Step::Authenticated)
            }
            State::New(SaslMechanism::OAuthBearer) => {
                oauthbearer::authenticate(message, context).map(Step::Authenticated)
            }
            State::New(SaslMechanism::Scram(mechanism)) => {
                ScramChallenge::new(*mechanism, message, context).map(|scram| Step::Challenge {
                    challenge: scram.server_first().into(),
                    next: Self(State::ScramChallenged(scram)),
                })
            }
            State::ScramChallenged(scram) => scram
                .verify(message, context.users)
                .map(Step::Authenticated),
        };
        step.unwrap_or_else(Step::Failed)
    }
}

/// The start of the first message of SCRAM and OAUTHBEARER (RFC 5801, section 4).
struct Gs2Header<'a> {
    /// The whole header, with both commas.
    text: &'a str,
    /// The authorization identity (RFC 4422): the user whose permissions the client asks for.
    authorization_id: Option<String>,
}

impl<'a> Gs2Header<'a> {
    /// Returns the header and the rest of the message.
    fn parse(message: &'a str) -> Result<(Self, &'a str), LoginFailure> {
        let mut parts = message.splitn(3, ',');
        let (Some(binding), Some(id), Some(rest)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err(LoginFailure::malformed("it has no GS2 header"));
        };
        // With `y` the client could bind the channel, but has seen that the broker cannot.
        if !matches!(binding, "n" | "y") {
            return Err(LoginFailure::malformed("channel binding is not supported"));
        }
        let authorization_id = match id.strip_prefix("a=") {
            None if id.is_empty() => None,
            None => return Err(LoginFailure::malformed("it has an invalid GS2 header")),
            Some("") => None,
            Some(name) => Some(unescape_name(name)?),
        };
        let header = Self {
            text: &message[..message.len() - rest.len()],
            authorization_id,
        };
        Ok((header, rest))
    }
}

/// Decodes a `saslname`, in which `=2C` is a comma and `=3D` an equals sign.
fn unescape_name(escaped: &str) -> Result<String, LoginFailure> {
    let mut parts = escaped.split('=');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (character, rest) = match part.split_at_checked(2) {
            Some(("2C", rest)) => (',', rest),
            Some(("3D", rest)) => ('=', rest),
            _ => return Err(LoginFailure::malformed("a name has an invalid escape")),
        };
        name.push(character);
        name.push_str(rest);
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::testing::{step, users};
    use super::*;

    proptest! {
        #[test]
        fn an_escaped_name_is_decoded_to_itself(name in "[a-c,=2CD3é]{0,12}") {
            let escaped = name.replace('=', "=3D").replace(',', "=2C");
            prop_assert_eq!(unescape_name(&escaped), Ok(name));
        }

        #[test]
        fn a_message_without_a_credential_never_authenticates(
            message in "(n,,|y,a=u,|)([nrpc]=[a-c=é]{0,4}|auth=Bearer a.b.c|[,\\x01])*"
        ) {
            let users = users(&[]);
            for mechanism in SaslMechanism::VALUES {
                let mut last = step(&Exchange::new(mechanism), &message, &users);
                if let Step::Challenge { next, .. } = last {
                    last = step(&next, &message, &users);
                }
                prop_assert!(matches!(last, Step::Failed(_)), "{last:?}");
            }
        }
    }
}
