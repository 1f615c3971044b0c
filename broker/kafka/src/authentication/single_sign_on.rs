//! Checks the tokens with which an OpenID provider answers a login or a refresh (OpenID Connect Core 1.0,
//! sections 3.1.3.7 and 12.2), with the keys and the rules of a listener.
//!
//! The ID token names the user if the listener accepts its audience, because some providers' access tokens
//! are opaque. Otherwise the access token does.

use std::net::IpAddr;
use std::time::Duration;

use chronik_base::security::jwt::{Claims, Jwt, JwtError, JwtRules};
use chronik_base::security::sasl::{Authenticated, FailureCause, SaslMechanism};

use super::{SaslAcceptor, WebAuthenticator, WebLogin, WebLoginError};

const MECHANISM: SaslMechanism = SaslMechanism::OAuthBearer;

/// The answer of a provider, and what was asked of it.
pub struct ProviderTokens<'a> {
    /// Empty if the answer to a refresh has none.
    pub id_token: &'a str,
    pub access_token: &'a str,
    pub client_id: &'a str,
    pub grant: Grant<'a>,
}

/// What ties the tokens to the request for them.
#[derive(Clone, Copy)]
pub enum Grant<'a> {
    Login {
        nonce: &'a str,
    },
    /// With the claim `sub` of the login's ID token.
    Refresh {
        subject: &'a str,
    },
}

/// The token that names the user. Its signature is right, but its claims are not checked yet.
pub struct SignedToken {
    token: Jwt,
    is_access_token: bool,
    /// The claim `sub` of the ID token.
    pub subject: String,
    /// Whether it lacks a claim about the user, which the provider's UserInfo endpoint may have.
    pub is_incomplete: bool,
}

impl WebAuthenticator {
    pub fn token_rules(&self) -> &JwtRules {
        &self.0.config.token_rules
    }

    /// The time after which a client must present a token again, even if its last one is still valid.
    pub fn max_token_age(&self) -> Option<Duration> {
        self.0.config.max_session_lifetime(MECHANISM)
    }

    /// The first half of the check. [`Self::accept_provider_token`] is the second.
    pub async fn verify_provider_tokens(
        &self,
        tokens: &ProviderTokens<'_>,
        address: IpAddr,
    ) -> Result<SignedToken, WebLoginError> {
        match self.0.verify_provider_tokens(tokens).await {
            Ok(token) => Ok(token),
            Err(cause) => Err(self.refuse(Some(MECHANISM), cause.into(), address).await),
        }
    }

    /// The caller has checked that `user_info` is about the token's subject.
    pub async fn accept_provider_token(
        &self,
        mut signed: SignedToken,
        user_info: Option<&Claims>,
        address: IpAddr,
    ) -> Result<WebLogin, WebLoginError> {
        let rules = self.token_rules();
        if let Some(user_info) = user_info {
            signed.token.complete(rules, user_info);
        }
        match Authenticated::by_token(&signed.token, rules, self.0.broker.clock.system_ms()) {
            Ok(done) => Ok(self.accept(MECHANISM, done, None, address)),
            Err(mut failure) => {
                if signed.is_access_token {
                    failure.cause = of_access_token(failure.cause);
                }
                Err(self.refuse(Some(MECHANISM), failure, address).await)
            }
        }
    }
}

impl SaslAcceptor {
    async fn verify_provider_tokens(
        &self,
        tokens: &ProviderTokens<'_>,
    ) -> Result<SignedToken, FailureCause> {
        let rules = &self.config.token_rules;
        let is_access_token =
            !rules.audiences.is_empty() && !rules.audiences.iter().any(|it| it == tokens.client_id);
        let (id_token, subject) = match tokens.grant {
            Grant::Refresh { subject } if tokens.id_token.is_empty() => (None, subject.to_owned()),
            _ => {
                let token = self.verify(tokens.id_token).await?;
                let subject = check_id_token(&token, tokens, rules, self.broker.clock.system_ms());
                (Some(token), subject.map_err(FailureCause::Token)?)
            }
        };
        let token = if is_access_token {
            self.verify(tokens.access_token)
                .await
                .map_err(of_access_token)?
        } else {
            let missing = JwtError::Malformed("the provider's answer to a refresh has no ID token");
            id_token.ok_or(FailureCause::Token(missing))?
        };
        Ok(SignedToken {
            is_incomplete: token.is_incomplete(rules),
            token,
            is_access_token,
            subject,
        })
    }

    /// As for other tokens, only the provider's current keys can prove a signature wrong.
    async fn verify(&self, token: &str) -> Result<Jwt, FailureCause> {
        let verify = || {
            let keys = self.keys.current().ok_or(FailureCause::NoKeySet)?;
            Jwt::verify(token, &keys).map_err(FailureCause::Token)
        };
        match verify() {
            Err(cause) if cause.depends_on_keys() => {}
            decided => return decided,
        }
        let has_current_keys = self.keys.request_download().await;
        verify().map_err(|cause| match &cause {
            FailureCause::Token(error) if cause.depends_on_keys() && !has_current_keys => {
                FailureCause::OutdatedKeySet(error.clone())
            }
            _ => cause,
        })
    }
}

/// Adds the hint that the ID token can count instead, unless the fault is about the user.
fn of_access_token(cause: FailureCause) -> FailureCause {
    match cause {
        FailureCause::Token(
            JwtError::WrongClaim { .. }
            | JwtError::TooManyGroups(_)
            | JwtError::GroupsLeftOut
            | JwtError::UnverifiedName { .. },
        ) => cause,
        FailureCause::Token(error) => FailureCause::AccessToken(error),
        _ => cause,
    }
}

/// Returns the claim `sub`.
fn check_id_token(
    token: &Jwt,
    expected: &ProviderTokens<'_>,
    listener_rules: &JwtRules,
    now_ms: i64,
) -> Result<String, JwtError> {
    let invalid = |claim: &str| JwtError::InvalidClaim(claim.to_owned());
    let rules = |subject_claim: &str| JwtRules {
        issuer: listener_rules.issuer.clone(),
        audiences: vec![expected.client_id.to_owned()],
        subject_claim: subject_claim.to_owned(),
        clock_skew_ms: listener_rules.clock_skew_ms,
        ..JwtRules::default()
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
    let (name, value) = match expected.grant {
        Grant::Login { nonce } => ("nonce", nonce),
        Grant::Refresh { subject } => ("sub", subject),
    };
    if claim(name) != Some(value) {
        return Err(invalid(name));
    }
    claim("sub")
        .map(str::to_owned)
        .ok_or_else(|| invalid("sub"))
}
