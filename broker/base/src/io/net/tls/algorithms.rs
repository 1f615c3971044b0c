//! The kinds of keys and signatures that are supported, and their names.
//!
//! `ring` verifies what it can. P-521, ECDSA with SHA-512, and RSA-PSS with other lengths of the salt
//! come from the RustCrypto crates.

use std::fmt;

use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rsa::{BoxedUint, Pss};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};
use webpki::ring as by_ring;
use x509_parser::asn1_rs::{FromDer as _, Oid};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

pub(super) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The schemes of keys that are only for RSA-PSS (RFC 8446, 4.2.3), each with that of an ordinary RSA
/// key which signs in the same way. rustls has no names for them, and uses them only in TLS 1.3.
pub(super) const PSS_KEY_SCHEMES: [(SignatureScheme, SignatureScheme); 3] = [
    (
        SignatureScheme::Unknown(0x0809),
        SignatureScheme::RSA_PSS_SHA256,
    ),
    (
        SignatureScheme::Unknown(0x080a),
        SignatureScheme::RSA_PSS_SHA384,
    ),
    (
        SignatureScheme::Unknown(0x080b),
        SignatureScheme::RSA_PSS_SHA512,
    ),
];

const MIN_RSA_BITS: usize = 2048;
const MAX_RSA_BITS: usize = 8192;

/// The kinds of keys that are supported, for errors.
pub(super) const SUPPORTED_KEYS: &str =
    "RSA of 2048, 3072 or 4096 bits, EC with P-256, P-384 or P-521, or Ed25519";

pub(super) static ALGORITHMS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[
        by_ring::ECDSA_P256_SHA256,
        by_ring::ECDSA_P256_SHA384,
        &Ecdsa(Curve::P256, Hash::Sha512),
        by_ring::ECDSA_P384_SHA256,
        by_ring::ECDSA_P384_SHA384,
        &Ecdsa(Curve::P384, Hash::Sha512),
        &Ecdsa(Curve::P521, Hash::Sha256),
        &Ecdsa(Curve::P521, Hash::Sha384),
        &Ecdsa(Curve::P521, Hash::Sha512),
        by_ring::ED25519,
        by_ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
        by_ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
        by_ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
        &PssKey(Hash::Sha256),
        &PssKey(Hash::Sha384),
        &PssKey(Hash::Sha512),
        by_ring::RSA_PKCS1_2048_8192_SHA256,
        by_ring::RSA_PKCS1_2048_8192_SHA384,
        by_ring::RSA_PKCS1_2048_8192_SHA512,
        by_ring::RSA_PKCS1_2048_8192_SHA256_ABSENT_PARAMS,
        by_ring::RSA_PKCS1_2048_8192_SHA384_ABSENT_PARAMS,
        by_ring::RSA_PKCS1_2048_8192_SHA512_ABSENT_PARAMS,
    ],
    // In the order of preference. TLS 1.3 allows only the first algorithm of a scheme; in TLS 1.2 a scheme
    // says nothing about the curve.
    mapping: &[
        (
            SignatureScheme::ECDSA_NISTP384_SHA384,
            &[
                by_ring::ECDSA_P384_SHA384,
                by_ring::ECDSA_P256_SHA384,
                &Ecdsa(Curve::P521, Hash::Sha384),
            ],
        ),
        (
            SignatureScheme::ECDSA_NISTP256_SHA256,
            &[
                by_ring::ECDSA_P256_SHA256,
                by_ring::ECDSA_P384_SHA256,
                &Ecdsa(Curve::P521, Hash::Sha256),
            ],
        ),
        (SignatureScheme::ED25519, &[by_ring::ED25519]),
        (
            SignatureScheme::RSA_PSS_SHA512,
            &[by_ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY],
        ),
        (
            SignatureScheme::RSA_PSS_SHA384,
            &[by_ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY],
        ),
        (
            SignatureScheme::RSA_PSS_SHA256,
            &[by_ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY],
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA512,
            &[by_ring::RSA_PKCS1_2048_8192_SHA512],
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA384,
            &[by_ring::RSA_PKCS1_2048_8192_SHA384],
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA256,
            &[by_ring::RSA_PKCS1_2048_8192_SHA256],
        ),
        (
            SignatureScheme::ECDSA_NISTP521_SHA512,
            &[
                &Ecdsa(Curve::P521, Hash::Sha512),
                &Ecdsa(Curve::P384, Hash::Sha512),
                &Ecdsa(Curve::P256, Hash::Sha512),
            ],
        ),
        (PSS_KEY_SCHEMES[0].0, &[&PssKey(Hash::Sha256)]),
        (PSS_KEY_SCHEMES[1].0, &[&PssKey(Hash::Sha384)]),
        (PSS_KEY_SCHEMES[2].0, &[&PssKey(Hash::Sha512)]),
    ],
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    pub(super) fn with_id(id: &Oid<'_>) -> Option<Self> {
        match id.to_id_string().as_str() {
            "2.16.840.1.101.3.4.2.1" => Some(Self::Sha256),
            "2.16.840.1.101.3.4.2.2" => Some(Self::Sha384),
            "2.16.840.1.101.3.4.2.3" => Some(Self::Sha512),
            _ => None,
        }
    }

    fn algorithm(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &SHA256,
            Self::Sha384 => &SHA384,
            Self::Sha512 => &SHA512,
        }
    }

    fn digest(self, message: &[u8]) -> digest::Digest {
        digest::digest(self.algorithm(), message)
    }

    /// RSA-PSS with a salt as long as this hash.
    pub(super) fn pss(self) -> Algorithm {
        match self {
            Self::Sha256 => by_ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
            Self::Sha384 => by_ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
            Self::Sha512 => by_ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
        }
    }
}

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let digest = self.1.digest(message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(public_key).and_then(|key| {
                    let signature = $curve::ecdsa::Signature::from_der(signature)?;
                    key.verify_prehash(digest.as_ref(), &signature)
                })
            };
        }
        let verified = match self.0 {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}

/// A key that is only for RSA-PSS, with any parameters. It differs from an ordinary one only in its id.
#[derive(Debug)]
struct PssKey(Hash);

impl SignatureVerificationAlgorithm for PssKey {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.0
            .pss()
            .verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(&[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 10])
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.pss().signature_alg_id()
    }
}

/// The parameters of an RSA-PSS signature. OpenSSL 3.0 makes the salt as long as the key allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PssParameters {
    pub(super) hash: Hash,
    pub(super) salt_bytes: u16,
}

impl PssParameters {
    pub(super) fn has_usual_salt(self) -> bool {
        usize::from(self.salt_bytes) == self.hash.algorithm().output_len()
    }

    pub(super) fn verify(
        self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let (_, key) = RSAPublicKey::from_der(public_key).map_err(|_| InvalidSignature)?;
        let [modulus, exponent] = [key.modulus, key.exponent]
            .map(|number| BoxedUint::from_be_slice_vartime(without_leading_zeros(number)));
        let key =
            rsa::PublicKey::new_with_size_limits(modulus, exponent, MIN_RSA_BITS..=MAX_RSA_BITS);
        let key = key.map_err(|_| InvalidSignature)?;
        let (digest, salt) = (self.hash.digest(message), self.salt_bytes.into());
        let digest = digest.as_ref();
        let verified = match self.hash {
            Hash::Sha256 => key.verify(Pss::<sha2::Sha256>::new_with_salt(salt), digest, signature),
            Hash::Sha384 => key.verify(Pss::<sha2::Sha384>::new_with_salt(salt), digest, signature),
            Hash::Sha512 => key.verify(Pss::<sha2::Sha512>::new_with_salt(salt), digest, signature),
        };
        verified.map_err(|_| InvalidSignature)
    }
}

pub(super) fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

/// The kind of the key in a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum KeyKind {
    Rsa {
        bits: usize,
    },
    RsaPss {
        bits: usize,
    },
    Ec(Curve),
    Ed25519,
    /// With its name.
    Other(String),
}

impl KeyKind {
    pub(super) fn of(key: &SubjectPublicKeyInfo<'_>) -> Self {
        let (parameters, content) = (&key.algorithm.parameters, &*key.subject_public_key.data);
        let bits = || {
            let modulus = RSAPublicKey::from_der(content).map(|(_, it)| it.modulus);
            match without_leading_zeros(modulus.unwrap_or_default()) {
                [] => 0,
                modulus => modulus.len() * 8 - modulus[0].leading_zeros() as usize,
            }
        };
        let other = |name: &str| Self::Other(name.to_owned());
        match name(&key.algorithm.algorithm).as_str() {
            "RSA" => Self::Rsa { bits: bits() },
            "RSA-PSS" if parameters.is_none() => Self::RsaPss { bits: bits() },
            "RSA-PSS" => other("RSA-PSS with fixed parameters"),
            "Ed25519" => Self::Ed25519,
            "EC" if content.first() != Some(&4) => other("EC with a compressed point"),
            "EC" => {
                let curve = parameters.clone().and_then(|it| Oid::try_from(it).ok());
                match curve.as_ref().map(name).as_deref() {
                    Some("P-256") => Self::Ec(Curve::P256),
                    Some("P-384") => Self::Ec(Curve::P384),
                    Some("P-521") => Self::Ec(Curve::P521),
                    Some(curve) => Self::Other(format!("EC with {curve}")),
                    None => other("EC with a curve that is given by its parameters"),
                }
            }
            name => other(name),
        }
    }

    /// Whether signatures of such a key can be verified.
    pub(super) fn is_supported(&self) -> bool {
        match self {
            Self::Rsa { bits } | Self::RsaPss { bits } => {
                // ring rounds the length up to whole bytes.
                (MIN_RSA_BITS..=MAX_RSA_BITS).contains(&bits.next_multiple_of(8))
            }
            Self::Ec(_) | Self::Ed25519 => true,
            Self::Other(_) => false,
        }
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rsa { bits } => write!(f, "RSA of {bits} bits"),
            Self::RsaPss { bits } => write!(f, "RSA-PSS of {bits} bits"),
            Self::Ec(Curve::P256) => f.write_str("EC with P-256"),
            Self::Ec(Curve::P384) => f.write_str("EC with P-384"),
            Self::Ec(Curve::P521) => f.write_str("EC with P-521"),
            Self::Ed25519 => f.write_str("Ed25519"),
            Self::Other(name) => f.write_str(name),
        }
    }
}

/// The name of a kind of key, a curve or a signature algorithm.
pub(super) fn name(id: &Oid<'_>) -> String {
    let id = id.to_id_string();
    let name = match id.as_str() {
        "1.2.840.113549.1.1.1" => "RSA",
        "1.2.840.113549.1.1.4" => "RSA with MD5",
        "1.2.840.113549.1.1.5" => "RSA with SHA-1",
        "1.2.840.113549.1.1.10" => "RSA-PSS",
        "1.2.840.113549.1.1.14" => "RSA with SHA-224",
        "1.2.840.10040.4.1" => "DSA",
        "1.2.840.10040.4.3" => "DSA with SHA-1",
        "2.16.840.1.101.3.4.3.2" => "DSA with SHA-256",
        "1.2.840.10045.2.1" => "EC",
        "1.2.840.10045.4.1" => "ECDSA with SHA-1",
        "1.2.840.10045.4.3.1" => "ECDSA with SHA-224",
        "1.2.840.10045.3.1.1" => "P-192",
        "1.3.132.0.33" => "P-224",
        "1.2.840.10045.3.1.7" => "P-256",
        "1.3.132.0.34" => "P-384",
        "1.3.132.0.35" => "P-521",
        "1.3.132.0.10" => "secp256k1",
        "1.2.156.10197.1.301" => "SM2",
        "1.3.101.112" => "Ed25519",
        "1.3.101.113" => "Ed448",
        "2.16.840.1.101.3.4.3.17" | "2.16.840.1.101.3.4.3.18" | "2.16.840.1.101.3.4.3.19" => {
            "ML-DSA"
        }
        "2.16.840.1.101.3.4.3.10" | "2.16.840.1.101.3.4.3.11" | "2.16.840.1.101.3.4.3.12" => {
            "ECDSA with SHA-3"
        }
        "2.16.840.1.101.3.4.3.14" | "2.16.840.1.101.3.4.3.15" | "2.16.840.1.101.3.4.3.16" => {
            "RSA with SHA-3"
        }
        _ if id.starts_with("1.3.36.3.3.2.8.1.1.") => "a Brainpool curve",
        _ => return format!("the algorithm {id}"),
    };
    name.to_owned()
}
