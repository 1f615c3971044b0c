//! Validates JSON Web Tokens (RFC 7519) that are signed with RSA or ECDSA (RFC 7515, RFC 7518).
//!
//! Unsigned tokens and HMAC are never accepted. Keys come only from the configured key set, never
//! from the token's header.

mod keys;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use self::keys::Algorithm;
pub use self::keys::{InvalidKeySet, KeySet};

/// The longest header in base64. It is parsed before the signature is checked.
const MAX_HEADER_BYTES: usize = 16 << 10;

/// What the claims of a token must be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtRules {
    /// `None` accepts any issuer.
    pub issuer: Option<String>,
    /// A token must name one of these. An empty list accepts any audience.
    pub audiences: Vec<String>,
    /// The claim that has the name of the user.
    pub subject_claim: String,
    /// How far the clocks of the issuer and the broker may differ.
    pub clock_skew_ms: i64,
}

impl Default for JwtRules {
    fn default() -> Self {
        Self {
            issuer: None,
            audiences: Vec::new(),
            subject_claim: "sub".to_owned(),
            clock_skew_ms: 0,
        }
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
    claims: Map<String, Value>,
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

    /// Checks issuer, audience and times, and that the user name is not marked as unverified. Returns the
    /// milliseconds until the token expires. For a token that only the clock skew keeps valid, that is
    /// the rest of the skew.
    pub fn check_claims(&self, rules: &JwtRules, now_ms: i64) -> Result<u64, JwtError> {
        let issuer = self.claim("iss");
        if rules.issuer.is_some() && issuer.as_str() != rules.issuer.as_deref() {
            return Err(JwtError::WrongIssuer(issuer.to_string()));
        }
        let audience = self.claim("aud");
        let named = match audience {
            Value::Array(audiences) => audiences.as_slice(),
            one => std::slice::from_ref(one),
        };
        let is_named = |expected: &String| named.iter().any(|it| it.as_str() == Some(expected));
        if !rules.audiences.is_empty() && !rules.audiences.iter().any(is_named) {
            return Err(JwtError::WrongAudience(audience.to_string()));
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
        self.claims.get(name).unwrap_or(&Value::Null)
    }

    /// A claim that has seconds since the Unix epoch, possibly with a fraction.
    fn time_ms(&self, name: &str) -> Result<i64, JwtError> {
        let seconds = self.claim(name).as_f64();
        seconds
            .map(|seconds| (seconds * 1000.0) as i64)
            .ok_or_else(|| JwtError::InvalidClaim(name.to_owned()))
    }
}

fn json<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}
