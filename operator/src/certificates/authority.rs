//! A certificate authority (CA) of a cluster, and its rotation without a broken connection. First the
//! next CA is trusted as well, then it issues all certificates, and at last the previous CA is no
//! longer trusted.

use jiff::Timestamp;

use super::certificate::{self, CertificateError, CertifiedKey};
use super::{CA, SecretData};

/// Annotation of the CA's Secret, set by a person: rotate the CA now.
pub const ROTATE_ANNOTATION: &str = "chronik.io/rotate-authority";

pub(super) const CA_KEY: &str = "ca.key";
pub(super) const NEXT_CA: &str = "next.crt";
const NEXT_CA_KEY: &str = "next.key";
pub(super) const PREVIOUS_CA: &str = "former.crt";
/// When the current phase of a rotation began, in seconds since 1970.
const PHASE_START: &str = "since";
/// Present during a rotation that a person has asked for.
const REQUESTED: &str = "requested";
/// Present if a request came during a rotation. The new key of that rotation was in the Secret
/// already, and may be stolen too, so another rotation follows.
const ROTATE_AGAIN: &str = "rotate-again";

/// A CA is valid for five years. It is rotated when a third of that is left.
const LIFETIME_SECONDS: i64 = 5 * 365 * 24 * 3600;
/// The time after which all brokers use the new data of a Secret. Kubelets update mounted Secrets
/// within two minutes, and brokers notice that within seconds.
pub(super) const PROPAGATION_SECONDS: i64 = 180;
/// The time after which all applications use the new data of a Secret. Many read it only when they
/// start.
pub(super) const APPLICATION_SECONDS: i64 = 365 * 24 * 3600;

/// Which certificates a CA issues. Each purpose has its own CA, so that a certificate for one is of no
/// use for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaPurpose {
    /// Those of the nodes and of the operator.
    Nodes,
    /// Those of the listeners. Applications trust this CA.
    Listeners,
    /// Those of the users. Listeners trust this CA.
    Clients,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RotationPhase {
    /// There is one CA.
    Idle,
    /// The next CA is trusted, but does not issue certificates yet.
    NextTrusted,
    /// The next CA has become the current one. The previous one is still trusted.
    PreviousTrusted,
}

/// A CA of a cluster, with the next or the previous CA during a rotation.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterCa {
    purpose: CaPurpose,
    data: SecretData,
}

impl ClusterCa {
    /// Loads the CA from its Secret's data, or creates one if there is none that is valid. Moves a
    /// rotation to its next phase when that is due. `rotate` requests a rotation.
    pub fn load_or_create(
        purpose: CaPurpose,
        secret: Option<&SecretData>,
        cluster_id: &str,
        now: Timestamp,
        rotate: bool,
    ) -> Result<Self, CertificateError> {
        let is_valid = |data: &&SecretData| {
            let certificate = data.get(CA).and_then(|pem| certificate::parse(pem));
            data.contains_key(CA_KEY)
                && certificate.is_some_and(|it| it.not_after > now.as_second())
        };
        let mut ca = match secret.filter(is_valid) {
            Some(data) => Self {
                purpose,
                data: data.clone(),
            },
            None => Self::new(purpose, cluster_id, now)?,
        };
        ca.advance_rotation(cluster_id, now, rotate)?;
        Ok(ca)
    }

    fn new(purpose: CaPurpose, cluster_id: &str, now: Timestamp) -> Result<Self, CertificateError> {
        let ca = issue_ca(purpose, cluster_id, now)?;
        Ok(Self {
            purpose,
            data: [(CA.to_owned(), ca.certificate), (CA_KEY.to_owned(), ca.key)].into(),
        })
    }

    pub(super) fn phase(&self) -> RotationPhase {
        if self.data.contains_key(NEXT_CA) {
            RotationPhase::NextTrusted
        } else if self.data.contains_key(PREVIOUS_CA) {
            RotationPhase::PreviousTrusted
        } else {
            RotationPhase::Idle
        }
    }

    fn advance_rotation(
        &mut self,
        cluster_id: &str,
        now: Timestamp,
        rotate: bool,
    ) -> Result<(), CertificateError> {
        if rotate {
            self.data.insert(REQUESTED.to_owned(), b"true".to_vec());
            if self.phase() != RotationPhase::Idle {
                self.data.insert(ROTATE_AGAIN.to_owned(), b"true".to_vec());
            }
        }
        let is_propagated = self
            .phase_start()
            .is_none_or(|start| now.as_second() - start >= self.phase_seconds());
        match self.phase() {
            RotationPhase::Idle => {
                let is_due = certificate::parse(&self.data[CA])
                    .is_none_or(|certificate| certificate.is_due_for_renewal(now));
                if is_due || rotate {
                    let next = issue_ca(self.purpose, cluster_id, now)?;
                    self.data.insert(NEXT_CA.to_owned(), next.certificate);
                    self.data.insert(NEXT_CA_KEY.to_owned(), next.key);
                    self.start_phase(now);
                }
            }
            RotationPhase::NextTrusted if is_propagated => {
                let next = self.data.remove(NEXT_CA).unwrap_or_default();
                let next_key = self.data.remove(NEXT_CA_KEY).unwrap_or_default();
                let previous = self.data.insert(CA.to_owned(), next).unwrap_or_default();
                self.data.insert(CA_KEY.to_owned(), next_key);
                self.data.insert(PREVIOUS_CA.to_owned(), previous);
                self.start_phase(now);
            }
            RotationPhase::PreviousTrusted if is_propagated => {
                self.data.remove(PREVIOUS_CA);
                self.data.remove(PHASE_START);
                self.data.remove(REQUESTED);
                if self.data.remove(ROTATE_AGAIN).is_some() {
                    self.advance_rotation(cluster_id, now, true)?;
                }
            }
            RotationPhase::NextTrusted | RotationPhase::PreviousTrusted => {}
        }
        Ok(())
    }

    /// How long the current phase lasts. A rotation on request does not wait for applications, because
    /// the key may be stolen.
    fn phase_seconds(&self) -> i64 {
        let awaits_applications = matches!(
            (self.purpose, self.phase()),
            (CaPurpose::Listeners, RotationPhase::NextTrusted)
                | (CaPurpose::Clients, RotationPhase::PreviousTrusted)
        );
        if awaits_applications && !self.data.contains_key(REQUESTED) {
            APPLICATION_SECONDS
        } else {
            PROPAGATION_SECONDS
        }
    }

    fn phase_start(&self) -> Option<i64> {
        String::from_utf8_lossy(self.data.get(PHASE_START)?)
            .parse()
            .ok()
    }

    fn start_phase(&mut self, now: Timestamp) {
        self.data.insert(
            PHASE_START.to_owned(),
            now.as_second().to_string().into_bytes(),
        );
    }

    /// Adds an entry to the Secret's data that the CA itself does not use.
    pub fn note(&mut self, key: &str, value: Vec<u8>) {
        self.data.insert(key.to_owned(), value);
    }

    /// The data that the CA's Secret should have.
    pub fn data(&self) -> &SecretData {
        &self.data
    }

    /// The CA that issues certificates now.
    pub(super) fn issuer(&self) -> CertifiedKey {
        CertifiedKey {
            certificate: self.data[CA].clone(),
            key: self.data[CA_KEY].clone(),
        }
    }

    /// The certificates of all CAs that are trusted now, as PEM.
    pub fn trust_bundle(&self) -> Vec<u8> {
        let trusted = [CA, NEXT_CA, PREVIOUS_CA]
            .into_iter()
            .filter_map(|name| self.data.get(name));
        trusted.flat_map(|pem| pem.iter().copied()).collect()
    }
}

fn issue_ca(
    purpose: CaPurpose,
    cluster_id: &str,
    now: Timestamp,
) -> Result<CertifiedKey, CertificateError> {
    let name = match purpose {
        CaPurpose::Nodes => "chronik",
        CaPurpose::Listeners => "chronik listeners",
        CaPurpose::Clients => "chronik clients",
    };
    // The time distinguishes the CAs of one cluster.
    let subject = format!("{name} {cluster_id} {}", now.as_millisecond());
    certificate::issue_ca(&subject, now, LIFETIME_SECONDS)
}
