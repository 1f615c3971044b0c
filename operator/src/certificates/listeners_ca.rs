//! The CA that issues the certificates of listeners. It is the operator's own, or the one in the Secret
//! that `spec.listenersCa` names.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::authority::ClusterCa;
use super::certificate::{self, CertificateError, CertifiedKey, Subject, only_certificates, pem};
use super::provided::provided_issuer;
use super::{CA, SecretData};

#[derive(Debug, thiserror::Error)]
pub enum ListenersCaError {
    #[error(
        "it has no certificate of a CA with its private key, in tls.crt and tls.key or in ca.crt and ca.key"
    )]
    NoIssuer,
    #[error("one of its certificates is damaged")]
    Damaged,
    #[error(
        "its private key does not belong to its certificate, or is not in the format PKCS#8 (cert-manager: set \
         privateKey.encoding to PKCS8)"
    )]
    UnusableKey,
    #[error("its certificate is expired, or not valid yet")]
    NotValid,
    #[error(
        "the operator can't issue certificates for a subject that repeats an attribute, such as {0:?}"
    )]
    UnsupportedSubject(String),
    #[error(transparent)]
    Certificate(#[from] CertificateError),
}

pub struct ListenersCa {
    pub(super) issuer: CertifiedKey,
    /// The intermediate CAs, which listeners send after their certificate, as PEM.
    pub(super) chain: Vec<u8>,
    /// The name of the person's Secret that it is from.
    pub(super) secret: Option<String>,
    trusted: Vec<u8>,
}

impl ListenersCa {
    pub fn own(ca: &ClusterCa) -> Self {
        Self {
            issuer: ca.issuer(),
            chain: Vec::new(),
            secret: None,
            trusted: ca.trust_bundle(),
        }
    }

    /// Reads the person's Secret `name`, and checks that certificates can be issued with it.
    pub fn provided(
        name: &str,
        data: &SecretData,
        now: Timestamp,
    ) -> Result<Self, ListenersCaError> {
        let issuer = provided_issuer(data).ok_or(ListenersCaError::NoIssuer)?;
        let all = certificate::parse_all(&issuer.certificate);
        let all: Vec<Vec<u8>> = all.iter().flatten().map(|it| pem(it)).collect();
        let first = all.first().ok_or(ListenersCaError::Damaged)?;
        let parsed = certificate::parse(first).ok_or(ListenersCaError::Damaged)?;
        if !(parsed.not_before..=parsed.not_after).contains(&now.as_second()) {
            return Err(ListenersCaError::NotValid);
        }
        if !issuer.has_matching_key() {
            return Err(ListenersCaError::UnusableKey);
        }
        let hosts = BTreeSet::from(["localhost".to_owned()]);
        let sample = certificate::issue(&issuer, &Subject::Listener(&hosts), now)?;
        if sample.if_issued_by(&issuer).is_none() {
            return Err(ListenersCaError::UnsupportedSubject(parsed.subject));
        }
        let trusted = match data.get(CA).filter(|it| !it.trim_ascii().is_empty()) {
            Some(file) => only_certificates(file).ok_or(ListenersCaError::Damaged)?,
            None => first.clone(),
        };
        let is_intermediate =
            |it: &&Vec<u8>| certificate::parse(it).is_some_and(|it| it.subject != it.issuer);
        Ok(Self {
            chain: all
                .iter()
                .take_while(is_intermediate)
                .flatten()
                .copied()
                .collect(),
            issuer,
            secret: Some(name.to_owned()),
            trusted,
        })
    }

    /// The certificates that clients trust, as PEM.
    pub fn trust_bundle(&self) -> &[u8] {
        &self.trusted
    }
}
