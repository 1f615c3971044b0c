//! Validates an ID token (OpenID Connect Core 1.0, section 3.1.3.7) with the keys and the issuer of a listener.

use chronik_base::security::jwt::{Jwt, JwtError, JwtRules};
use chronik_base::security::sasl::FailureCause;

use super::SaslAcceptor;

/// The answer of a provider to a login, and what the login has asked for.
pub struct ProviderTokens<'a> {
    pub id_token: &'a str,
    pub access_token: &'a str,
    pub client_id: &'a str,
    pub nonce: &'a str,
}

impl SaslAcceptor {
    /// As for other tokens, only the provider's current keys can prove a signature wrong.
    pub(super) async fn check_id_token(
        &self,
        tokens: &ProviderTokens<'_>,
    ) -> Result<(), FailureCause> {
        match self.check_id_token_now(tokens) {
            Err(cause) if cause.depends_on_keys() => {}
            decided => return decided,
        }
        let has_current_keys = self.keys.request_download().await;
        self.check_id_token_now(tokens)
            .map_err(|cause| match &cause {
                FailureCause::Token(error) if cause.depends_on_keys() && !has_current_keys => {
                    FailureCause::OutdatedKeySet(error.clone())
                }
                _ => cause,
            })
    }

    fn check_id_token_now(&self, tokens: &ProviderTokens<'_>) -> Result<(), FailureCause> {
        let keys = self.keys.current().ok_or(FailureCause::NoKeySet)?;
        let now_ms = self.broker.clock.system_ms();
        Jwt::verify(tokens.id_token, &keys)
            .and_then(|token| check_claims(&token, tokens, &self.config.token_rules, now_ms))
            .map_err(FailureCause::Token)
    }
}

fn check_claims(
    token: &Jwt,
    expected: &ProviderTokens<'_>,
    listener_rules: &JwtRules,
    now_ms: i64,
) -> Result<(), JwtError> {
    let invalid = |claim: &str| JwtError::InvalidClaim(claim.to_owned());
    let rules = |subject_claim: &str| JwtRules {
        audiences: vec![expected.client_id.to_owned()],
        subject_claim: subject_claim.to_owned(),
        ..listener_rules.clone()
    };
    // If the access token names the user, the ID token may be alone in calling that name unverified.
    match token.check_claims(&rules(&listener_rules.subject_claim), now_ms) {
        // Its text would name the listener's audiences.
        Err(JwtError::WrongAudience(_)) => return Err(invalid("aud")),
        checked => checked?,
    };
    let claim = |name: &str| token.subject(&rules(name)).ok();
    if claim("azp").is_some_and(|it| it != expected.client_id) {
        return Err(invalid("azp"));
    }
    if claim("nonce") != Some(expected.nonce) {
        return Err(invalid("nonce"));
    }
    Ok(())
}
