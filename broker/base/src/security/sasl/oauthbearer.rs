//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): the client sends a token that an identity provider has
//! signed.

use super::{Authenticated, FailureCause, Gs2Header, LoginFailure, SaslContext};
use crate::security::jwt::{Jwt, JwtRules};

const SEPARATOR: char = '\x01';

pub(super) fn authenticate(
    message: &str,
    context: &SaslContext<'_>,
) -> Result<Authenticated, LoginFailure> {
    let (header, pairs) = Gs2Header::parse(message)?;
    let token = bearer_token(pairs)?;
    let keys = context.keys.ok_or(FailureCause::NoKeySet)?;
    let jwt = Jwt::verify(token, keys).map_err(FailureCause::Token)?;
    let done = Authenticated::by_token(&jwt, context.token_rules, context.now_ms)?;
    if let Some(id) = header.authorization_id.filter(|id| *id != done.user) {
        let cause = FailureCause::OtherAuthorizationId(id);
        return Err(LoginFailure::of_user(&done.user, cause));
    }
    Ok(done)
}

impl Authenticated {
    /// Checks the claims of a token.
    pub fn by_token(token: &Jwt, rules: &JwtRules, now_ms: i64) -> Result<Self, LoginFailure> {
        let user = token.subject(rules).map_err(FailureCause::Token)?;
        let failure = |error| LoginFailure::of_user(user, FailureCause::Token(error));
        let valid_for_ms = token.check_claims(rules, now_ms).map_err(failure)?;
        Ok(Self {
            user: user.to_owned(),
            groups: token.groups(rules).map_err(failure)?,
            response: Vec::new(),
            valid_for_ms: Some(valid_for_ms),
        })
    }
}

/// Finds the token among the key-value pairs. The others are extensions (KIP-342), which are
/// ignored.
fn bearer_token(pairs: &str) -> Result<&str, LoginFailure> {
    let pairs = pairs
        .strip_prefix(SEPARATOR)
        .and_then(|pairs| pairs.strip_suffix("\x01\x01"))
        .ok_or_else(|| LoginFailure::malformed("it lacks the separators of OAUTHBEARER"))?;
    pairs
        .split(SEPARATOR)
        .find_map(|pair| pair.strip_prefix("auth="))
        .and_then(|auth| auth.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .map(|(_, token)| token.trim_matches(' '))
        .ok_or_else(|| LoginFailure::malformed("it has no bearer token"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::security::jwt::testing::{TestIssuer, rules};
    use crate::security::sasl::testing::users;

    #[test]
    fn the_token_is_found_among_extensions() {
        for (pairs, token) in [
            ("\x01auth=Bearer t\x01\x01", Some("t")),
            (
                "\x01host=h\x01port=1\x01auth=bearer  t\x01x=y\x01\x01",
                Some("t"),
            ),
            ("\x01auth=Basic t\x01\x01", None),
            ("\x01auth=\x01\x01", None),
            ("\x01auth=Bearer t\x01", None),
            ("\x01\x01", None),
        ] {
            assert_eq!(bearer_token(pairs).ok(), token, "{pairs:?}");
        }
    }

    #[test]
    fn the_user_is_the_subject_of_the_token() {
        let issuer = TestIssuer::new("k");
        let keys = issuer.key_set();
        let token = issuer.token("alice", 1000, json!({}));
        let login = |header: &str, now_ms| {
            let context = SaslContext {
                users: &users(&[]),
                nonce: "",
                keys: Some(&keys),
                token_rules: &rules(),
                now_ms,
            };
            authenticate(
                &format!("{header}\x01auth=Bearer {token}\x01\x01"),
                &context,
            )
        };
        for header in ["n,,", "n,a=alice,"] {
            let done = login(header, 400_000).unwrap();
            assert_eq!((&*done.user, done.valid_for_ms), ("alice", Some(600_000)));
        }
        let other = login("n,a=admin,", 400_000).unwrap_err();
        assert_eq!(
            other.cause,
            FailureCause::OtherAuthorizationId("admin".into())
        );
        let expired = login("n,,", 2_000_000).unwrap_err();
        assert_eq!(expired.user.as_deref(), Some("alice"));
        assert_eq!(expired.challenge(), Some(r#"{"status":"invalid_token"}"#));
    }
}
