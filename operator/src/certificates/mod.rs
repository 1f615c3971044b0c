//! The certificate authorities (CAs) of a cluster, and the certificates of its nodes, of the operator,
//! of its listeners and of its users.
//!
//! A node's certificate contains the cluster id and the node id, so that the other end of a
//! connection can verify both. All certificates and keys are stored in Secrets. This module does no
//! I/O: its functions take the current data of a Secret and the time, and return the data that the
//! Secret should have.
//!
//! Reading order: [`certificate`] (issue and parse one certificate), [`authority`] (the CA and its
//! rotation), [`nodes`] (the certificates of nodes and of the operator), [`provided`] (the checks
//! of a person's certificate), [`listeners_ca`], [`listeners`], [`clients`], [`keystore`] (PKCS#12).

mod authority;
mod certificate;
pub mod clients;
pub mod keystore;
pub mod listeners;
mod listeners_ca;
mod nodes;
mod provided;
#[cfg(test)]
mod tests;

pub use authority::{CaPurpose, ClusterCa, ROTATE_ANNOTATION};
pub use certificate::{CertificateError, Lifetime, expiry, only_certificates, tls_server_name};
pub use listeners_ca::{ListenersCa, ListenersCaError};
pub use nodes::{node_certificates, operator_certificate};
pub use provided::{CHECK_NAMES_ANNOTATION, CertificateProblem, ProvidedSecret};

/// The data of a Secret.
pub type SecretData = std::collections::BTreeMap<String, Vec<u8>>;

/// The Secret's entry with the certificates of all trusted CAs.
pub const CA: &str = "ca.crt";
/// The Secret's entry with the certificate.
pub const CERTIFICATE: &str = "tls.crt";
/// The Secret's entry with the private key.
pub const KEY: &str = "tls.key";
