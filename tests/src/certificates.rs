//! Certificate authorities, and certificates for listeners and for the links between nodes.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};

#[derive(Debug)]
pub struct CertificateAuthority(CertifiedIssuer<'static, KeyPair>);

impl Default for CertificateAuthority {
    fn default() -> Self {
        Self::new()
    }
}

impl CertificateAuthority {
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key can be generated");
        Self(CertifiedIssuer::self_signed(params, key).expect("a certificate can be signed"))
    }

    /// The authority's own certificate.
    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Writes what a `tls_dir` needs: a new key, a certificate for this URI, and as `ca.crt` the
    /// certificates of the trusted authorities.
    pub fn issue(&self, dir: &Path, uri: &str, trusted: &str) {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(uri.try_into().expect("a URI is ASCII"))];
        self.write_signed(dir, &params);
        replace_file(dir, "ca.crt", trusted);
    }

    /// Writes a new key, and a certificate for a server with this host name.
    pub fn issue_for_host(&self, dir: &Path, host: &str) {
        let params = CertificateParams::new([host.to_owned()]).expect("a host name is ASCII");
        self.write_signed(dir, &params);
    }

    fn write_signed(&self, dir: &Path, params: &CertificateParams) {
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key can be generated");
        let certificate = params
            .signed_by(&key, &self.0)
            .expect("a certificate can be signed");
        std::fs::create_dir_all(dir).expect("a directory can be created");
        replace_file(dir, "tls.crt", &certificate.pem());
        replace_file(dir, "tls.key", &key.serialize_pem());
    }
}

/// Replaces a file atomically, so that a running node never reads half of it.
pub fn replace_file(dir: &Path, name: &str, content: &str) {
    let new = dir.join(format!(".{name}.new"));
    std::fs::write(&new, content).expect("the directory can be written");
    std::fs::rename(&new, dir.join(name)).expect("a file can be renamed");
}
