//! The Secret with the files that listeners read: a certificate and a key for each listener with TLS,
//! and the clients CA.
//!
//! What comes from a person's Secret is checked and copied. So brokers never see the key of the
//! clients CA, and they still start if that Secret is deleted or damaged. All nodes share a
//! listener's certificate, because clients trust them equally.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::SecretData;
use super::certificate::{self, CertificateError, CertifiedKey, Subject};
use super::clients::{self, ClientsCaError};
use super::listeners_ca::{ListenersCa, ListenersCaError};
use super::provided::{CertificateProblem, ProvidedSecret, missing_names};

/// Takes the place of a listener's name in the entries for the clients CA. Names of listeners
/// have no `_`.
pub const CLIENTS_CA: &str = "clients_ca";

/// The time after which brokers use a new certificate, if their pods are changed, too.
const RELOAD_SECONDS: i64 = 10;

/// Where a certificate comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The operator issues it for these host names and IP addresses.
    Issued(BTreeSet<String>),
    /// It is copied from the Secret with this name.
    Copied(String),
}

/// What a listener's certificate is needed for.
pub struct CertificateUsage {
    /// The names that clients connect to. `None` if the spec does not say: then those of the current
    /// certificate count.
    pub hosts: Option<BTreeSet<String>>,
    /// Whether pods have the listener already, and would not start without a certificate.
    pub is_served: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("it does not exist")]
    NoSecret,
    #[error(transparent)]
    Certificate(#[from] CertificateProblem),
    #[error(transparent)]
    ClientsCa(#[from] ClientsCaError),
    #[error(transparent)]
    ListenersCa(#[from] ListenersCaError),
}

/// The entry with a listener's certificate.
pub fn certificate_entry(listener: &str) -> String {
    format!("{listener}.crt")
}

/// The entry with a listener's private key.
pub fn key_entry(listener: &str) -> String {
    format!("{listener}.key")
}

/// The entry with the name of the Secret that a certificate was copied from.
fn source_entry(listener: &str) -> String {
    format!("{listener}.source")
}

/// The entry with the name of the person's Secret whose CA has issued a certificate.
fn issuer_entry(listener: &str) -> String {
    format!("{listener}.issuer")
}

/// The data of the Secret, by listener.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ListenerFiles {
    data: SecretData,
}

impl ListenerFiles {
    pub fn new(data: SecretData) -> Self {
        Self { data }
    }

    pub fn data(&self) -> &SecretData {
        &self.data
    }

    pub fn has(&self, listener: &str) -> bool {
        self.data.contains_key(&certificate_entry(listener))
    }

    /// All certificates as PEM, without the keys.
    pub fn certificates(&self) -> impl Iterator<Item = &[u8]> {
        let entries = self.data.iter();
        entries.filter_map(|(entry, pem)| entry.strip_suffix(".crt").map(|_| pem.as_slice()))
    }

    /// The listeners that have a certificate, each with its source. With these the certificates are
    /// renewed without the spec.
    pub fn sources(&self) -> impl Iterator<Item = (String, Source)> {
        self.data.iter().filter_map(|(entry, pem)| {
            let listener = entry.strip_suffix(".crt")?;
            let source = match self.data.get(&source_entry(listener)) {
                Some(secret) => Source::Copied(String::from_utf8_lossy(secret).into_owned()),
                None => Source::Issued(certificate::parse(pem)?.hosts),
            };
            Some((listener.to_owned(), source))
        })
    }

    /// The name of the person's Secret whose CA has issued the certificates.
    pub fn issuer_secret(&self) -> Option<String> {
        let mut entries = self.data.iter();
        let name = entries.find_map(|(entry, name)| entry.strip_suffix(".issuer").map(|_| name))?;
        Some(String::from_utf8_lossy(name).into_owned())
    }

    /// Removes the entries of all other listeners.
    pub fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.data
            .retain(|entry, _| entry.split_once('.').is_some_and(|(it, _)| is_kept(it)));
    }

    /// Issues a certificate, unless the current one has all `hosts` and needs no renewal.
    pub fn issue(
        &mut self,
        listener: &str,
        ca: &ListenersCa,
        hosts: &BTreeSet<String>,
        now: Timestamp,
    ) -> Result<(), CertificateError> {
        let (certificate, key) = (certificate_entry(listener), key_entry(listener));
        let current = CertifiedKey::read(&self.data, &certificate, &key);
        // A CA may be renewed with the same key, and clients need its current certificate.
        let current = current.filter(|it| it.certificate.ends_with(&ca.chain));
        let current = current.and_then(|it| it.if_current(&ca.issuer, now));
        if !current.is_some_and(|it| it.hosts.is_superset(hosts)) {
            let issued = certificate::issue(&ca.issuer, &Subject::Listener(hosts), now)?;
            let chain = [issued.certificate, ca.chain.clone()].concat();
            self.data.insert(certificate, chain);
            self.data.insert(key, issued.key);
        }
        self.data.remove(&source_entry(listener));
        self.data.remove(&issuer_entry(listener));
        let secret = ca.secret.clone();
        self.data
            .extend(secret.map(|it| (issuer_entry(listener), it.into_bytes())));
        Ok(())
    }

    /// Copies a listener's certificate from the Secret `name`.
    ///
    /// After an error the current certificate stays. One that only lacks names is copied nevertheless if the
    /// nodes have no better one. So a new address does not end the renewals.
    pub fn copy(
        &mut self,
        listener: &str,
        name: &str,
        secret: &ProvidedSecret,
        usage: &CertificateUsage,
        now: Timestamp,
    ) -> Result<(), CopyError> {
        let provided = CertifiedKey::provided(secret)?;
        let parsed = provided.if_usable(now)?;
        let (certificate, key) = (certificate_entry(listener), key_entry(listener));
        let current = CertifiedKey::read(&self.data, &certificate, &key);
        let usable = current.as_ref().and_then(|it| it.if_usable(now).ok());
        let hosts = usage.hosts.as_ref().or(usable.as_ref().map(|it| &it.hosts));
        let missing = hosts.map_or_else(Vec::new, |it| missing_names(secret, &parsed, it));
        let loses_name = usable.is_some_and(|it| missing.iter().any(|host| it.has_name(host)));
        if missing.is_empty() || ((current.is_some() || usage.is_served) && !loses_name) {
            self.data.insert(certificate, provided.certificate);
            self.data.insert(key, provided.key);
            self.data.insert(source_entry(listener), name.into());
            self.data.remove(&issuer_entry(listener));
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(CertificateProblem::MissingNames(missing).into())
    }

    /// Copies the CAs that listeners trust from the Secret `name`. After an error the current ones
    /// stay. Returns the subjects of [those that a person must decide about](clients::TrustBundle::undecided).
    pub fn copy_clients_ca(
        &mut self,
        name: &str,
        secret: &ProvidedSecret,
    ) -> Result<Vec<String>, CopyError> {
        let entry = certificate_entry(CLIENTS_CA);
        let current = self.data.get(&entry).map_or(&[][..], Vec::as_slice);
        let trust = clients::trust(secret, current)?;
        self.data.insert(entry, trust.bundle);
        self.data.insert(source_entry(CLIENTS_CA), name.into());
        Ok(trust.undecided)
    }

    /// Whether clients can be sent to `host`: the brokers have had the time to load a certificate with
    /// that name. The names in a copied certificate are its owner's choice.
    pub fn is_valid_for(&self, listener: &str, host: &str, now: Timestamp) -> bool {
        let pem = self.data.get(&certificate_entry(listener));
        let parsed = pem.and_then(|pem| certificate::parse(pem));
        self.data.contains_key(&source_entry(listener))
            || parsed
                .is_some_and(|it| it.hosts.contains(host) && it.age_seconds(now) >= RELOAD_SECONDS)
    }
}
