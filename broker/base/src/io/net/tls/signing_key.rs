//! Turns a private key into one that signs handshakes, and checks that it belongs to its certificate.

use std::sync::Arc;

use p521::ecdsa::signature::Signer as _;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivateSec1KeyDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use x509_parser::asn1_rs::FromDer as _;
use x509_parser::x509::SubjectPublicKeyInfo;
use yasna::Tag;

use super::algorithms::{Curve, KeyKind, PSS_KEY_SCHEMES, SUPPORTED_KEYS, without_leading_zeros};

#[derive(Debug, thiserror::Error)]
pub(super) enum KeyError {
    /// No conversion changes the kind of a key.
    #[error(
        "its key is {0}, which is not supported. It must be {SUPPORTED_KEYS}. Make a new key, and a request for \
         your CA to sign, with: openssl req -new -newkey rsa:3072 -nodes -keyout key.pem -out request.csr"
    )]
    Unsupported(String),
    #[error("the key does not belong to the first certificate")]
    OfAnotherCertificate,
}

/// `public` is the key in the certificate.
pub(super) fn load(
    key: &PrivateKeyDer<'_>,
    public: &SubjectPublicKeyInfo<'_>,
) -> Result<Arc<dyn SigningKey>, KeyError> {
    let (kind, public) = (KeyKind::of(public), &*public.subject_public_key.data);
    let loaded = match kind {
        KeyKind::Ec(curve) => ec_key(key, curve, public),
        // ring signs only with these, and verifies more.
        KeyKind::Rsa { bits } | KeyKind::RsaPss { bits }
            if !matches!(bits.next_multiple_of(8), 2048 | 3072 | 4096) =>
        {
            return Err(KeyError::Unsupported(kind.to_string()));
        }
        KeyKind::Rsa { .. } if has_small_exponent(public) => {
            let name = "RSA with an exponent below 65537";
            return Err(KeyError::Unsupported(name.to_owned()));
        }
        KeyKind::Ed25519 | KeyKind::Rsa { .. } => ring_key(key, public),
        KeyKind::RsaPss { .. } => without_pkcs8(key)
            .and_then(|key| ring_key(&PrivatePkcs1KeyDer::from(key).into(), public))
            .map(|key| Arc::new(PssKey(key)) as Arc<dyn SigningKey>),
        KeyKind::Other(name) => return Err(KeyError::Unsupported(name)),
    };
    loaded.ok_or(KeyError::OfAnotherCertificate)
}

fn has_small_exponent(public: &[u8]) -> bool {
    let key = x509_parser::public_key::RSAPublicKey::from_der(public);
    key.is_ok_and(|(_, it)| it.try_exponent().is_ok_and(|it| it < 65537))
}

fn ring_key(key: &PrivateKeyDer<'_>, public: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let key = any_supported_type(key).ok()?;
    let own = key.public_key()?.to_vec();
    let (_, own) = SubjectPublicKeyInfo::from_der(&own).ok()?;
    (*own.subject_public_key.data == *public).then_some(key)
}

/// Java stores an EC key without its public part, which ring needs. So that is taken from the
/// certificate, and ring checks that it belongs to the private part.
fn ec_key(key: &PrivateKeyDer<'_>, curve: Curve, public: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let stored = octet_string(&without_pkcs8(key)?, 1)?;
    let stored = without_leading_zeros(&stored);
    // The public part is one byte and two coordinates, each as long as the private part.
    let padding = (public.len() / 2).checked_sub(stored.len())?;
    let private = [&vec![0; padding], stored].concat();
    if curve == Curve::P521 {
        let key = p521::ecdsa::SigningKey::from_slice(&private).ok()?;
        let is_own = key.verifying_key().to_sec1_point(false).as_bytes() == public;
        return is_own.then(|| Arc::new(P521Key(key)) as Arc<dyn SigningKey>);
    }
    let complete = yasna::construct_der(|writer| {
        writer.write_sequence(|fields| {
            fields.next().write_u8(1);
            fields.next().write_bytes(&private);
            fields.next().write_tagged(Tag::context(1), |it| {
                it.write_bitvec_bytes(public, public.len() * 8);
            });
        });
    });
    ring_key(&PrivateSec1KeyDer::from(complete).into(), public)
}

/// Returns the key in the format of its algorithm: PKCS#1 or SEC1.
fn without_pkcs8(key: &PrivateKeyDer<'_>) -> Option<Vec<u8>> {
    match key {
        PrivateKeyDer::Pkcs8(key) => octet_string(key.secret_pkcs8_der(), 2),
        other => Some(other.secret_der().to_vec()),
    }
}

/// Returns a field of an ASN.1 sequence.
#[allow(
    clippy::redundant_closure_for_method_calls,
    reason = "the method fits only one lifetime"
)]
fn octet_string(sequence: &[u8], index: usize) -> Option<Vec<u8>> {
    let fields = yasna::parse_der(sequence, |it| it.collect_sequence_of(|it| it.read_der()));
    yasna::parse_der(fields.ok()?.get(index)?, |it| it.read_bytes()).ok()
}

/// Its `Debug` shows nothing of the key.
#[derive(Debug, Clone)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let is_offered = offered.contains(&self.scheme());
        is_offered.then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Result<p521::ecdsa::Signature, _> = self.0.try_sign(message);
        let signature = signature.map_err(|why| Error::General(why.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

/// A key that is only for RSA-PSS. It signs as an ordinary RSA key does, under other names.
#[derive(Debug)]
struct PssKey(Arc<dyn SigningKey>);

#[derive(Debug)]
struct PssSigner(Box<dyn Signer>, SignatureScheme);

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let mut schemes = PSS_KEY_SCHEMES.into_iter();
        let (scheme, ordinary) = schemes.find(|(scheme, _)| offered.contains(scheme))?;
        Some(Box::new(PssSigner(
            self.0.choose_scheme(&[ordinary])?,
            scheme,
        )))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.0.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}

/// A key that fails the handshake if the server offers none of its schemes.
#[derive(Debug)]
pub(super) struct ClientKey {
    pub(super) key: Arc<dyn SigningKey>,
    pub(super) kind: KeyKind,
}

#[derive(Debug)]
struct FailingSigner(KeyKind);

impl SigningKey for ClientKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let signer = self.key.choose_scheme(offered);
        Some(signer.unwrap_or_else(|| Box::new(FailingSigner(self.kind.clone()))))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.key.algorithm()
    }
}

impl Signer for FailingSigner {
    fn sign(&self, _message: &[u8]) -> Result<Vec<u8>, Error> {
        Err(Error::General(format!(
            "the server accepts no client certificate whose key is {}",
            self.0
        )))
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::Unknown(0)
    }
}
