//! The public keys of an identity provider, as a JSON Web Key Set (RFC 7517).

use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    self, EcdsaVerificationAlgorithm, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::Deserialize;
use serde_json::Value;

use super::JwtError;

/// The most keys that are tried for one token. Only a token without a key id fits several.
const MAX_KEYS_TRIED: usize = 8;
/// The lengths of an RSA modulus that are accepted: 2048 to 8192 bits.
const RSA_MODULUS_BYTES: RangeInclusive<usize> = 256..=1024;

/// A signature algorithm of RFC 7518.
#[derive(Clone, Copy)]
pub(super) struct Algorithm {
    name: &'static str,
    verifier: Verifier,
}

#[derive(Clone, Copy)]
enum Verifier {
    Rsa(&'static RsaParameters),
    Ecdsa(Curve, &'static EcdsaVerificationAlgorithm),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Curve {
    P256,
    P384,
}

impl Algorithm {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        use Verifier::{Ecdsa, Rsa};
        let algorithms = [
            ("RS256", Rsa(&signature::RSA_PKCS1_2048_8192_SHA256)),
            ("RS384", Rsa(&signature::RSA_PKCS1_2048_8192_SHA384)),
            ("RS512", Rsa(&signature::RSA_PKCS1_2048_8192_SHA512)),
            ("PS256", Rsa(&signature::RSA_PSS_2048_8192_SHA256)),
            ("PS384", Rsa(&signature::RSA_PSS_2048_8192_SHA384)),
            ("PS512", Rsa(&signature::RSA_PSS_2048_8192_SHA512)),
            (
                "ES256",
                Ecdsa(Curve::P256, &signature::ECDSA_P256_SHA256_FIXED),
            ),
            (
                "ES384",
                Ecdsa(Curve::P384, &signature::ECDSA_P384_SHA384_FIXED),
            ),
        ];
        let (name, verifier) = algorithms.into_iter().find(|(known, _)| *known == name)?;
        Some(Self { name, verifier })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PublicKey {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// The point is uncompressed, as in SEC 1.
    Ec {
        curve: Curve,
        point: Vec<u8>,
    },
}

impl PublicKey {
    /// Whether the signature is right. `None` if the algorithm needs another type of key.
    fn verify(&self, algorithm: Algorithm, signed: &[u8], signature: &[u8]) -> Option<bool> {
        let verified = match (self, algorithm.verifier) {
            (Self::Rsa { modulus, exponent }, Verifier::Rsa(parameters)) => {
                let key = RsaPublicKeyComponents {
                    n: modulus,
                    e: exponent,
                };
                key.verify(parameters, signed, signature)
            }
            (Self::Ec { curve, point }, Verifier::Ecdsa(needed, ecdsa)) if *curve == needed => {
                UnparsedPublicKey::new(ecdsa, point).verify(signed, signature)
            }
            _ => return None,
        };
        Some(verified.is_ok())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct SigningKey {
    id: Option<String>,
    /// The only algorithm for which the key may be used.
    algorithm: Option<String>,
    key: PublicKey,
}

impl SigningKey {
    /// The error says why the key cannot check signatures.
    fn parse(jwk: &Value) -> Result<Self, &'static str> {
        let text = |name: &str| jwk.get(name).and_then(Value::as_str);
        let bytes = |name: &str| {
            let encoded = text(name).ok_or("a parameter is missing")?;
            URL_SAFE_NO_PAD
                .decode(encoded.trim_end_matches('='))
                .map_err(|_| "a parameter is not base64url")
        };
        let operations = jwk.get("key_ops").and_then(Value::as_array);
        if text("use").is_some_and(|purpose| purpose != "sig")
            || operations.is_some_and(|all| !all.iter().any(|operation| operation == "verify"))
        {
            return Err("it is not for signatures");
        }
        let ec = |curve, len| -> Result<PublicKey, &'static str> {
            let (x, y) = (padded(bytes("x")?, len)?, padded(bytes("y")?, len)?);
            let point = [&[4][..], &x, &y].concat();
            Ok(PublicKey::Ec { curve, point })
        };
        let key = match (text("kty"), text("crv")) {
            (Some("RSA"), _) => {
                let modulus = without_leading_zeros(bytes("n")?);
                if !RSA_MODULUS_BYTES.contains(&modulus.len()) {
                    return Err("an RSA key must have 2048 to 8192 bits");
                }
                let exponent = without_leading_zeros(bytes("e")?);
                PublicKey::Rsa { modulus, exponent }
            }
            (Some("EC"), Some("P-256")) => ec(Curve::P256, 32)?,
            (Some("EC"), Some("P-384")) => ec(Curve::P384, 48)?,
            _ => return Err("its type is not RSA, P-256 or P-384"),
        };
        Ok(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            key,
        })
    }
}

/// Providers that are written in Java often put a zero before a number, for its sign.
fn without_leading_zeros(mut number: Vec<u8>) -> Vec<u8> {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number.drain(..zeros);
    number
}

fn padded(number: Vec<u8>, len: usize) -> Result<Vec<u8>, &'static str> {
    let number = without_leading_zeros(number);
    let zeros = len.checked_sub(number.len());
    Ok([vec![0; zeros.ok_or("a coordinate is too long")?], number].concat())
}

/// The keys with which tokens may be signed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySet {
    keys: Vec<SigningKey>,
    /// The keys of the document that cannot be used, each with the reason.
    skipped: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("it is not a JSON Web Key Set: {0}")]
pub struct InvalidKeySet(#[from] serde_json::Error);

impl KeySet {
    /// Skips keys that cannot be used (RFC 7517, section 5). A set without keys is valid, because
    /// that is how a provider withdraws its last key.
    pub fn parse(document: &[u8]) -> Result<Self, InvalidKeySet> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        let document: Document = serde_json::from_slice(document)?;
        let mut set = Self::default();
        for jwk in &document.keys {
            match SigningKey::parse(jwk) {
                Ok(key) => set.keys.push(key),
                Err(reason) => set.skipped.push(format!("{}: {reason}", jwk["kid"])),
            }
        }
        Ok(set)
    }

    /// The number of keys that can be used.
    pub fn usable(&self) -> usize {
        self.keys.len()
    }

    /// The id of each key that cannot be used, with the reason.
    pub fn skipped(&self) -> &[String] {
        &self.skipped
    }

    pub(super) fn verify(
        &self,
        algorithm: Algorithm,
        id: Option<String>,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), JwtError> {
        let mut results = (self.keys.iter())
            .filter(|key| id.is_none() || key.id == id)
            .filter(|key| (key.algorithm.as_deref()).is_none_or(|only| only == algorithm.name))
            .filter_map(|key| key.key.verify(algorithm, signed, signature))
            .take(MAX_KEYS_TRIED);
        match results.next() {
            None => Err(JwtError::UnknownKey {
                algorithm: algorithm.name,
                id: id.clone(),
            }),
            Some(first) if first || results.any(|is_right| is_right) => Ok(()),
            Some(_) => Err(JwtError::WrongSignature),
        }
    }
}
