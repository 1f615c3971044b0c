//! Lets webpki check certificates that are valid, and that Java accepts, but that webpki refuses for their
//! form: X.509 version 1, a critical `certificatePolicies`, and RSA-PSS with other parameters.
//!
//! webpki gets a copy in the form that it knows, with the same names, dates, key and other extensions. It
//! builds the chain and checks all that. Each signature is still verified for the original bytes.

use std::sync::atomic::{AtomicUsize, Ordering};

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::asn1_rs::FromDer as _;
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;
use x509_parser::signature_algorithm::RsaSsaPssParams;
use yasna::Tag;

use crate::io::net::tls::algorithms::{ALGORITHMS, Algorithm, Hash, PssParameters};

const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];
/// Serial number, signature algorithm, issuer, dates, subject and key.
const VERSION_1_FIELDS: usize = 6;
/// The index of the signature algorithm among the signed fields of version 3.
const ALGORITHM_FIELD: usize = 2;
const EXTENSIONS_TAG: Tag = Tag {
    tag_class: yasna::TagClass::ContextSpecific,
    tag_number: 3,
};
/// The id of the extension `certificatePolicies`, and `critical`.
const CRITICAL_POLICIES: [&[u8]; 2] = [&[6, 3, 0x55, 0x1d, 0x20], &[1, 1, 0xff]];
const MGF1: &str = "1.2.840.113549.1.1.8";

/// A certificate in the form for webpki.
pub(super) struct NormalizedCertificate {
    pub(super) der: CertificateDer<'static>,
    /// The part of `der` that webpki takes for the signed one.
    signed: Vec<u8>,
    /// What the issuer has really signed.
    original_signed: Vec<u8>,
    /// The parameters of an RSA-PSS signature, which `der` may not show.
    pss: Option<PssParameters>,
}

impl NormalizedCertificate {
    /// `None` if `der` does not have the structure of a certificate.
    pub(super) fn new(der: &[u8]) -> Option<Self> {
        let [original_signed, mut algorithm, signature] = items(der)?.try_into().ok()?;
        let mut fields = items(&original_signed)?;
        if fields.len() == VERSION_1_FIELDS {
            fields.insert(0, VERSION_3.to_vec());
        } else if let Some(extensions) = fields.last().and_then(|it| without_policies(it)) {
            *fields.last_mut()? = extensions;
        }
        if *fields.get(ALGORITHM_FIELD)? != algorithm {
            return None;
        }
        let pss = pss_parameters(&algorithm);
        if let Some(PssParameters { hash, .. }) = pss {
            algorithm = sequence(&[hash.pss().signature_alg_id().to_vec()]);
            fields[ALGORITHM_FIELD].clone_from(&algorithm);
        }
        let signed = sequence(&fields);
        Some(Self {
            der: sequence(&[signed.clone(), algorithm, signature]).into(),
            signed,
            original_signed,
            pss,
        })
    }

    /// Whether `public_key` has signed it. `None` if the algorithm is not supported.
    pub(super) fn is_signed_by(&self, public_key: &[u8], signature: &[u8]) -> Option<bool> {
        let id = items(&self.der)?.swap_remove(1);
        let has_id = |it: &&Algorithm| sequence(&[it.signature_alg_id().to_vec()]) == id;
        let mut algorithms = ALGORITHMS.all.iter().filter(has_id).peekable();
        algorithms.peek()?;
        Some(algorithms.any(|it| self.verify(*it, public_key, signature).is_ok()))
    }

    fn verify(
        &self,
        algorithm: Algorithm,
        public_key: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let message = &self.original_signed;
        match self.pss {
            // ring knows only one length of the salt.
            Some(pss) if !pss.has_usual_salt() => pss.verify(public_key, message, signature),
            _ => algorithm.verify_signature(public_key, message, signature),
        }
    }
}

/// An algorithm that verifies the signatures of a peer's certificates for their original bytes.
pub(super) struct OriginalBytesAlgorithm<'a> {
    pub(super) algorithm: Algorithm,
    pub(super) certificates: &'a [NormalizedCertificate],
    /// Counts down with each wrong signature. At zero, all are refused without being verified.
    pub(super) failures_left: &'a AtomicUsize,
}

impl std::fmt::Debug for OriginalBytesAlgorithm<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.algorithm.fmt(f)
    }
}

impl SignatureVerificationAlgorithm for OriginalBytesAlgorithm<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let mut meant = self.certificates.iter().filter(|it| it.signed == message);
        let first = meant.next().ok_or(InvalidSignature)?;
        // A changed certificate must not pass with the signature of another that has the same copy.
        if meant.any(|it| it.original_signed != first.original_signed) {
            return Err(InvalidSignature);
        }
        let failures_left = self.failures_left.load(Ordering::Relaxed);
        let after_failure = failures_left.checked_sub(1).ok_or(InvalidSignature)?;
        first
            .verify(self.algorithm, public_key, signature)
            .inspect_err(|_| self.failures_left.store(after_failure, Ordering::Relaxed))
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

/// No policy is asked for, so any is acceptable (RFC 5280, 6.1.1). The extensions that would demand one,
/// such as `policyConstraints`, stay, and webpki refuses them if they are critical.
#[allow(
    clippy::redundant_closure_for_method_calls,
    reason = "the method fits only one lifetime"
)]
fn without_policies(field: &[u8]) -> Option<Vec<u8>> {
    let list = yasna::parse_der(field, |it| {
        it.read_tagged(EXTENSIONS_TAG, |it| it.read_der())
    });
    let mut extensions = items(&list.ok()?)?;
    extensions.retain(|extension| {
        !items(extension).is_some_and(|it| it.len() == 3 && it[..2] == CRITICAL_POLICIES)
    });
    Some(yasna::construct_der(|writer| {
        writer.write_tagged(EXTENSIONS_TAG, |it| it.write_der(&sequence(&extensions)));
    }))
}

/// `None` unless it is RSA-PSS with a supported hash, which also generates the mask.
fn pss_parameters(algorithm: &[u8]) -> Option<PssParameters> {
    let (_, algorithm) = x509_parser::x509::AlgorithmIdentifier::from_der(algorithm).ok()?;
    if algorithm.algorithm != OID_PKCS1_RSASSAPSS {
        return None;
    }
    let parameters = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?;
    let (hash, mask) = (
        parameters.hash_algorithm_oid(),
        parameters.mask_gen_algorithm().ok()?,
    );
    if mask.mgf.to_id_string() != MGF1 || mask.hash != *hash || parameters.trailer_field() != 1 {
        return None;
    }
    Some(PssParameters {
        hash: Hash::with_id(hash)?,
        salt_bytes: parameters.salt_length().try_into().ok()?,
    })
}

/// The items of an ASN.1 sequence, each in DER.
#[allow(
    clippy::redundant_closure_for_method_calls,
    reason = "the method fits only one lifetime"
)]
pub(super) fn items(sequence: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |it| it.collect_sequence_of(|it| it.read_der())).ok()
}

pub(super) fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            for item in items {
                writer.next().write_der(item);
            }
        });
    })
}
