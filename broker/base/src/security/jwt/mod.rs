//! Validates JSON Web Tokens (RFC 7519) that are signed with RSA or ECDSA (RFC 7515, RFC 7518).
//!
//! Unsigned tokens and HMAC are never accepted. Keys come only from the configured key set, never
//! from the token's header.

mod keys;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use self::keys::Algorithm;
pub use self::keys::{InvalidKeySet, KeySet};
use super::{Groups, TooManyGroups};

/// The longest header in base64. It is parsed before the signature is checked.
const MAX_HEADER_BYTES: usize = 16 << 10;

/// The claims of a token, or of a provider's UserInfo endpoint.
pub type Claims = Map<String, Value>;

/// What the claims of a token must be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtRules {
    /// `None` accepts any issuer.
    pub issuer: Option<String>,
    /// A token must name one of these. An empty list accepts any audience.
    pub audiences: Vec<String>,
    /// A claim that may name the audience instead of `aud`.
    pub audience_claim: Option<String>,
    /// The claim that has the name of the user.
    pub subject_claim: String,
    /// The claim that has the groups of the user.
    pub groups_claim: Option<String>,
    /// A token must have each of these claims, with one of its values.
    pub required_claims: BTreeMap<String, Vec<String>>,
    /// How far the clocks of the issuer and the broker may differ.
    pub clock_skew_ms: i64,
}

impl Default for JwtRules {
    fn default() -> Self {
        Self {
            issuer: None,
            audiences: Vec::new(),
            audience_claim: None,
            subject_claim: "sub".to_owned(),
            groups_claim: None,
            required_claims: BTreeMap::new(),
            clock_skew_ms: 0,
        }
    }
}

impl JwtRules {
    /// The claims that say who the user is.
    pub fn user_claims(&self) -> impl Iterator<Item = &str> {
        let claims = [&self.subject_claim].into_iter().chain(&self.groups_claim);
        claims
            .chain(self.required_claims.keys())
            .map(String::as_str)
    }
}

/// Why a token is not accepted. No text contains the token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    #[error("the token is not a JWT: {0}")]
    Malformed(&'static str),
    #[error("the token's signature algorithm {0:?} is not supported")]
    UnsupportedAlgorithm(String),
    #[error("the token is signed with an unknown key: the key set has no {algorithm} key{}", with_id(.id.as_deref()))]
    UnknownKey {
        algorithm: &'static str,
        id: Option<String>,
    },
    #[error("the token has a wrong signature")]
    WrongSignature,
    #[error("the token's claim {0:?} is missing or invalid")]
    InvalidClaim(String),
    #[error("the token expired {seconds} s ago")]
    Expired { seconds: i64 },
    #[error("the token is not valid yet, but in {seconds} s")]
    NotYetValid { seconds: i64 },
    #[error("the token's issuer is {0}, which is not sasl.oauthbearer.expected.issuer")]
    WrongIssuer(String),
    #[error("the token's audience is {0}, which is not in sasl.oauthbearer.expected.audience")]
    WrongAudience(String),
    #[error(
        "the token's claim {name:?} is {value}, which is not in chronik.sasl.oauthbearer.required.claims"
    )]
    WrongClaim { name: String, value: String },
    #[error("the token has too many groups: {0}")]
    TooManyGroups(TooManyGroups),
    #[error("the provider has left the groups out of the token, because they are too many")]
    GroupsLeftOut,
    #[error("the provider has not verified the user name {name}: the token's {flag} is {value}")]
    UnverifiedName {
        name: String,
        flag: String,
        value: String,
    },
}

fn with_id(id: Option<&str>) -> String {
    id.map_or_else(String::new, |id| format!(" with the id {id:?}"))
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that a recipient must understand.
    crit: Option<Vec<String>>,
}

/// A token whose signature is right.
#[derive(Debug)]
pub struct Jwt {
    claims: Claims,
}

impl Jwt {
    /// Checks the signature of a token in compact form.
    pub fn verify(token: &str, keys: &KeySet) -> Result<Self, JwtError> {
        let parts: Vec<&str> = token.splitn(4, '.').collect();
        let [header, claims, signature] = parts[..] else {
            return Err(JwtError::Malformed("it does not have three parts"));
        };
        let signed = &token[..header.len() + 1 + claims.len()];
        if header.len() > MAX_HEADER_BYTES {
            return Err(JwtError::Malformed("its header is too long"));
        }
        let header: Header = json(header).ok_or(JwtError::Malformed("its header is invalid"))?;
        if header.crit.is_some() {
            return Err(JwtError::Malformed("its header has critical extensions"));
        }
        let Some(algorithm) = Algorithm::from_name(&header.alg) else {
            return Err(JwtError::UnsupportedAlgorithm(header.alg));
        };
        let signature = URL_SAFE_NO_PAD
            .decode(signature)
            .map_err(|_| JwtError::Malformed("its signature is not base64url"))?;
        keys.verify(algorithm, header.kid, signed.as_bytes(), &signature)?;
        let claims = json(claims).ok_or(JwtError::Malformed("its claims are invalid"))?;
        Ok(Self { claims })
    }

    /// The name of the user.
    pub fn subject(&self, rules: &JwtRules) -> Result<&str, JwtError> {
        let subject = self.claim(&rules.subject_claim).as_str();
        subject
            .filter(|subject| !subject.trim().is_empty())
            .ok_or_else(|| JwtError::InvalidClaim(rules.subject_claim.clone()))
    }

    /// The groups of the user. The claim is a list of names, or one name. Providers omit the claim for a user
    /// without groups.
    pub fn groups(&self, rules: &JwtRules) -> Result<Groups, JwtError> {
        let Some(name) = &rules.groups_claim else {
            return Ok(Groups::default());
        };
        let claim = self.claim(name);
        if claim.is_null() {
            // OpenID Connect Core 1.0, section 5.6.2, and Entra ID's short form of it.
            let is_elsewhere = self.claim("_claim_names").get(name).is_some()
                || (name == "groups" && self.claims.contains_key("hasgroups"));
            return (!is_elsewhere)
                .then(Groups::default)
                .ok_or(JwtError::GroupsLeftOut);
        }
        let names: Option<Vec<&str>> = items(claim).iter().map(Value::as_str).collect();
        let names = names.ok_or_else(|| JwtError::InvalidClaim(name.clone()))?;
        Groups::new(&names).map_err(JwtError::TooManyGroups)
    }

    /// Whether a claim about the user is missing.
    pub fn is_incomplete(&self, rules: &JwtRules) -> bool {
        rules.user_claims().any(|name| self.claim(name).is_null())
    }

    /// Adds the missing claims about the user, each with the flag that says whether it is verified.
    pub fn complete(&mut self, rules: &JwtRules, user_info: &Claims) {
        for name in rules.user_claims() {
            if self.claim(name).is_null() {
                for name in [name.to_owned(), format!("{name}_verified")] {
                    if let Some(value) = find(user_info, &name) {
                        self.claims.insert(name, value.clone());
                    }
                }
            }
        }
    }

    /// Checks issuer, audience, required claims and times, and that the user name is not marked as
    /// unverified. Returns the milliseconds until the token expires. For a token that only the clock skew
    /// keeps valid, that is the rest of the skew.
    pub fn check_claims(&self, rules: &JwtRules, now_ms: i64) -> Result<u64, JwtError> {
        let issuer = self.claim("iss");
        if rules.issuer.is_some() && issuer.as_str() != rules.issuer.as_deref() {
            return Err(JwtError::WrongIssuer(issuer.to_string()));
        }
        let is_audience = |it: &Value| rules.audiences.iter().any(|own| it.as_str() == Some(own));
        let mut claims = ["aud"].into_iter().chain(rules.audience_claim.as_deref());
        if !rules.audiences.is_empty()
            && !claims.any(|name| items(self.claim(name)).iter().any(is_audience))
        {
            return Err(JwtError::WrongAudience(self.claim("aud").to_string()));
        }
        for (name, allowed) in &rules.required_claims {
            self.check_required(name, allowed)?;
        }
        self.check_verified(&rules.subject_claim)?;
        self.time_ms("iat")?;
        if self.claims.contains_key("nbf") {
            let early_ms = self.time_ms("nbf")?.saturating_sub(now_ms);
            if early_ms > rules.clock_skew_ms {
                let seconds = early_ms / 1000;
                return Err(JwtError::NotYetValid { seconds });
            }
        }
        let left_ms = self.time_ms("exp")?.saturating_sub(now_ms);
        [left_ms, left_ms.saturating_add(rules.clock_skew_ms)]
            .into_iter()
            .find(|ms| *ms > 0)
            .map(i64::unsigned_abs)
            .ok_or(JwtError::Expired {
                seconds: -(left_ms / 1000),
            })
    }

    fn check_required(&self, name: &str, allowed: &[String]) -> Result<(), JwtError> {
        let is_allowed = |value: &Value| match value {
            Value::String(text) => allowed.contains(text),
            Value::Bool(_) | Value::Number(_) => allowed.contains(&value.to_string()),
            _ => false,
        };
        match self.claim(name) {
            value if items(value).iter().any(is_allowed) => Ok(()),
            Value::Null => Err(JwtError::InvalidClaim(name.to_owned())),
            value => Err(JwtError::WrongClaim {
                name: name.to_owned(),
                value: value.to_string(),
            }),
        }
    }

    /// Many providers let people enter any e-mail address or phone number, and say in `email_verified`
    /// or `phone_number_verified` whether it is theirs (OpenID Connect Core 1.0, section 5.1). Some send
    /// that flag as a string, and some never send it.
    fn check_verified(&self, claim: &str) -> Result<(), JwtError> {
        let flag = format!("{claim}_verified");
        match self.claims.get(&flag) {
            None | Some(Value::Bool(true)) => Ok(()),
            Some(Value::String(text)) if text.eq_ignore_ascii_case("true") => Ok(()),
            Some(value) => Err(JwtError::UnverifiedName {
                name: self.claim(claim).to_string(),
                flag,
                value: value.to_string(),
            }),
        }
    }

    fn claim(&self, name: &str) -> &Value {
        find(&self.claims, name).unwrap_or(&Value::Null)
    }

    /// A claim that has seconds since the Unix epoch, possibly with a fraction.
    fn time_ms(&self, name: &str) -> Result<i64, JwtError> {
        let seconds = self.claim(name).as_f64();
        seconds
            .map(|seconds| (seconds * 1000.0) as i64)
            .ok_or_else(|| JwtError::InvalidClaim(name.to_owned()))
    }
}

/// If no claim has the name, its dots lead into objects, as in `realm_access.roles`.
fn find<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        let mut inner = name.match_indices('.');
        inner.find_map(|(at, _)| find(claims.get(&name[..at])?.as_object()?, &name[at + 1..]))
    })
}

/// The items of a list, or else the value itself.
fn items(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn json<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}
