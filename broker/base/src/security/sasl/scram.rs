//! The broker's side of SCRAM (RFC 5802, RFC 7677): the client proves that it knows the password,
//! and the broker that it has the credential.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use subtle::ConstantTimeEq as _;

use super::mock_credential::mock_credential;
use super::{Authenticated, FailureCause, Gs2Header, LoginFailure, SaslContext, unescape_name};
use crate::security::Groups;
use crate::security::scram::{ScramMechanism, ScramUsers};

/// The longest first message. It is kept until the second one arrives.
const MAX_FIRST_MESSAGE_BYTES: usize = 4 << 10;
/// The channel binding of the header `n,,`.
const DEFAULT_BINDING: &str = "biws";

/// An exchange after the client's first message.
#[derive(Debug, Clone)]
pub(super) struct ScramChallenge {
    mechanism: ScramMechanism,
    user: String,
    /// The GS2 header in base64, which the client repeats.
    binding: String,
    client_first_bare: String,
    client_nonce: String,
    /// The client's nonce, followed by the broker's.
    nonce: String,
    server_first: String,
}

impl ScramChallenge {
    /// Reads the client's first message. An unknown user gets a challenge too.
    pub(super) fn new(
        mechanism: ScramMechanism,
        message: &str,
        context: &SaslContext<'_>,
    ) -> Result<Self, LoginFailure> {
        if message.len() > MAX_FIRST_MESSAGE_BYTES {
            return Err(LoginFailure::malformed("it is longer than 4096 bytes"));
        }
        let (header, bare) = Gs2Header::parse(message)?;
        let mut attributes = bare.split(',');
        let user = attribute(attributes.next(), "n=", "it has no user name")?;
        let user = unescape_name(user)?;
        let client_nonce = attribute(attributes.next(), "r=", "it has no nonce")?;
        // Other extensions are ignored, as in Kafka.
        if attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
            return Err(LoginFailure::of_user(&user, FailureCause::DelegationToken));
        }
        if let Some(id) = header.authorization_id.filter(|id| *id != user) {
            let cause = FailureCause::OtherAuthorizationId(id);
            return Err(LoginFailure::of_user(&user, cause));
        }
        let mock = mock_credential(context.users, &user, mechanism);
        let stored = context.users.credential(&user, mechanism);
        let credential = stored.map_or(&mock, |stored| &**stored);
        let nonce = format!("{client_nonce}{}", context.nonce);
        let salt = BASE64.encode(&credential.salt);
        Ok(Self {
            mechanism,
            binding: BASE64.encode(header.text),
            client_first_bare: bare.to_owned(),
            client_nonce: client_nonce.to_owned(),
            server_first: format!("r={nonce},s={salt},i={}", credential.iterations),
            nonce,
            user,
        })
    }

    pub(super) fn server_first(&self) -> &str {
        &self.server_first
    }

    /// Checks the client's final message. The credential is looked up again, so that a client cannot
    /// outlast its deletion by delaying this message.
    pub(super) fn verify(
        &self,
        message: &str,
        users: &ScramUsers,
    ) -> Result<Authenticated, LoginFailure> {
        let (mechanism, user) = (self.mechanism, self.user.as_str());
        let (without_proof, proof) = self
            .parse_final(message)
            .map_err(|failure| LoginFailure::of_user(user, failure.cause))?;
        let mock = mock_credential(users, user, mechanism);
        let stored = users.credential(user, mechanism);
        let credential = stored.map_or(&mock, |stored| &**stored);
        let signed = format!(
            "{},{},{without_proof}",
            self.client_first_bare, self.server_first
        );
        let signature = mechanism.hmac(&credential.stored_key, signed.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(signature).map(|(a, b)| a ^ b).collect();
        let is_right = mechanism.hash(&client_key).ct_eq(&credential.stored_key);
        if stored.is_none() {
            return Err(LoginFailure::without_credential(user, mechanism, users));
        }
        if !bool::from(is_right) {
            return Err(LoginFailure::of_user(user, FailureCause::WrongPassword));
        }
        let server_signature = mechanism.hmac(&credential.server_key, signed.as_bytes());
        Ok(Authenticated {
            user: self.user.clone(),
            groups: Groups::default(),
            response: format!("v={}", BASE64.encode(server_signature)).into(),
            valid_for_ms: None,
        })
    }

    /// Returns the message without its proof, and the proof.
    fn parse_final<'a>(&self, message: &'a str) -> Result<(&'a str, Vec<u8>), LoginFailure> {
        let (without_proof, proof) = message
            .rsplit_once(",p=")
            .ok_or_else(|| LoginFailure::malformed("it has no proof"))?;
        let mut attributes = without_proof.split(',');
        let binding = attribute(attributes.next(), "c=", "it has no channel binding")?;
        // Kafka does not compare it, and some clients always send the default.
        if binding != self.binding && binding != DEFAULT_BINDING {
            return Err(LoginFailure::malformed("it has another channel binding"));
        }
        let nonce = attribute(attributes.next(), "r=", "it has no nonce")?;
        // librdkafka before 2.6.1 puts its own nonce in front a second time.
        if nonce != self.nonce && nonce.strip_prefix(&self.client_nonce) != Some(&self.nonce) {
            return Err(LoginFailure::malformed("it has another nonce"));
        }
        match BASE64.decode(proof) {
            Ok(proof) if proof.len() == self.mechanism.hash_len() => Ok((without_proof, proof)),
            _ => Err(LoginFailure::malformed("its proof is not a hash in base64")),
        }
    }
}

/// The value of an attribute that must have this prefix and must not be empty.
fn attribute<'a>(
    text: Option<&'a str>,
    prefix: &str,
    missing: &'static str,
) -> Result<&'a str, LoginFailure> {
    text.and_then(|text| text.strip_prefix(prefix))
        .filter(|value| !value.is_empty())
        .ok_or_else(|| LoginFailure::malformed(missing))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::security::sasl::testing::{scram_final, step, users};
    use crate::security::sasl::{Exchange, SaslMechanism, Step};
    use crate::security::scram::ScramMechanism::{Sha256, Sha512};
    use crate::security::scram::{ScramAlteration, ScramCredential};

    // The example of RFC 7677, section 3.
    const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                         p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn rfc_users() -> &'static ScramUsers {
        static USERS: std::sync::LazyLock<ScramUsers> = std::sync::LazyLock::new(|| {
            let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
            let mut users = users(&[]);
            users.alter(ScramAlteration {
                user: "user".into(),
                mechanism: Sha256,
                credential: Some(ScramCredential::from_password(
                    Sha256, b"pencil", salt, 4096,
                )),
            });
            users
        });
        &USERS
    }

    fn challenge(mechanism: ScramMechanism, first: &str, users: &ScramUsers) -> (String, Exchange) {
        match step(
            &Exchange::new(SaslMechanism::Scram(mechanism)),
            first,
            users,
        ) {
            Step::Challenge { challenge, next } => (String::from_utf8(challenge).unwrap(), next),
            other => panic!("{other:?}"),
        }
    }

    fn outcome(step: Step) -> Result<String, FailureCause> {
        match step {
            Step::Authenticated(authenticated) => Ok(authenticated.user),
            Step::Failed(failure) => Err(failure.cause),
            Step::Challenge { .. } => panic!("another challenge"),
        }
    }

    #[test]
    fn the_example_of_rfc_7677() {
        let (server_first, next) = challenge(Sha256, FIRST, rfc_users());
        assert_eq!(
            server_first,
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
        );
        let Step::Authenticated(done) = step(&next, FINAL, rfc_users()) else {
            panic!("the proof is right")
        };
        assert_eq!(
            done.response,
            b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        );
    }

    #[test]
    fn users_fail_only_at_the_last_step() {
        let users = users(&[("a,b=c", Sha512, "right")]);
        for (mechanism, name, password, expected) in [
            (Sha512, "a=2Cb=3Dc", "right", Ok("a,b=c".to_owned())),
            (
                Sha512,
                "a=2Cb=3Dc",
                "wrong",
                Err(FailureCause::WrongPassword),
            ),
            (
                Sha256,
                "a=2Cb=3Dc",
                "right",
                Err(FailureCause::NoCredential(Sha256)),
            ),
            (Sha512, "other", "right", Err(FailureCause::UnknownUser)),
        ] {
            let bare = format!("n={name},r=abc,unknown=ignored");
            let (server_first, next) = challenge(mechanism, &format!("n,,{bare}"), &users);
            let last = scram_final(mechanism, password, &bare, &server_first, "");
            assert_eq!(outcome(step(&next, &last, &users)), expected);
        }
    }

    #[test]
    fn only_the_nonce_of_old_librdkafka_may_differ() {
        let (server_first, next) = challenge(Sha256, "n,,n=user,r=abc", rfc_users());
        for (prefix, is_accepted) in [("abc", true), ("xyz", false)] {
            let last = scram_final(Sha256, "pencil", "n=user,r=abc", &server_first, prefix);
            assert_eq!(
                outcome(step(&next, &last, rfc_users())).is_ok(),
                is_accepted
            );
        }
    }

    #[test]
    fn a_credential_that_is_deleted_during_the_exchange_is_not_accepted() {
        let (_, next) = challenge(Sha256, FIRST, rfc_users());
        let last = step(&next, FINAL, &users(&[]));
        assert_eq!(outcome(last), Err(FailureCause::UnknownUser));
    }

    #[test]
    fn invalid_first_messages_are_refused() {
        let long = format!("n,,n=user,r={}", "x".repeat(MAX_FIRST_MESSAGE_BYTES));
        for (first, cause) in [
            ("", "no GS2 header"),
            ("p=tls-unique,,n=user,r=abc", "channel binding"),
            ("n,,m=required,n=user,r=abc", "no user name"),
            ("n,,n=us=er,r=abc", "invalid escape"),
            ("n,,n=user,r=", "no nonce"),
            ("n,a=admin,n=user,r=abc", "another user"),
            ("n,,n=user,r=abc,tokenauth=true", "delegation tokens"),
            (long.as_str(), "longer than"),
        ] {
            let exchange = Exchange::new(SaslMechanism::Scram(Sha256));
            let found = outcome(step(&exchange, first, rfc_users())).unwrap_err();
            assert!(found.to_string().contains(cause), "{found}");
        }
    }

    proptest! {
        #[test]
        fn a_final_message_with_any_other_character_fails(at in 0..FINAL.len(), other in "[ -~]") {
            let mut changed = FINAL.to_owned();
            changed.replace_range(at..=at, &other);
            let (_, next) = challenge(Sha256, FIRST, rfc_users());
            let is_accepted = outcome(step(&next, &changed, rfc_users())).is_ok();
            prop_assert_eq!(is_accepted, changed == FINAL);
        }
    }
}
