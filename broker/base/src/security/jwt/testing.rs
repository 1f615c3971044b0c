//! An identity provider for tests.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};

use super::{JwtRules, KeySet};

/// The rules that the tokens of a [`TestIssuer`] meet.
pub fn rules() -> JwtRules {
    JwtRules {
        issuer: Some("issuer".to_owned()),
        audiences: vec!["kafka".to_owned()],
        clock_skew_ms: 30_000,
        ..JwtRules::default()
    }
}

/// Signs tokens with a new ES256 key.
pub struct TestIssuer {
    id: &'static str,
    key: EcdsaKeyPair,
}

impl TestIssuer {
    pub fn new(id: &'static str) -> Self {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).unwrap();
        Self { id, key }
    }

    pub fn jwk(&self) -> Value {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
        json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": x, "y": y})
    }

    pub fn jwks(&self) -> String {
        json!({"keys": [self.jwk()]}).to_string()
    }

    pub fn key_set(&self) -> KeySet {
        KeySet::parse(self.jwks().as_bytes()).unwrap()
    }

    /// A token that expires at `exp`, in seconds. `changes` replaces claims, or removes them if they
    /// are null.
    pub fn token(&self, subject: &str, exp: i64, changes: Value) -> String {
        let mut claims =
            json!({"sub": subject, "iss": "issuer", "aud": "kafka", "iat": 0, "exp": exp});
        let all = claims.as_object_mut().unwrap();
        all.extend(changes.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        self.sign(&json!({"alg": "ES256", "kid": self.id}), &claims)
    }

    pub fn sign(&self, header: &Value, claims: &Value) -> String {
        let encode = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let signed = format!("{}.{}", encode(header), encode(claims));
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.unwrap()))
    }
}
