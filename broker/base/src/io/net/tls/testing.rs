use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};

/// A CA for tests.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}

impl Authority {
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self::self_signed(params)
    }

    /// The holder of any self-signed certificate, who signs others whether it is a CA or not.
    pub fn self_signed(params: CertificateParams) -> Self {
        let key = KeyPair::generate().expect("a key can be made");
        Self(CertifiedIssuer::self_signed(params, key).expect("an authority can be made"))
    }

    /// The CA's certificate.
    pub fn pem(&self) -> String {
        self.0.pem()
    }

    pub fn key_pem(&self) -> String {
        self.0.key().serialize_pem()
    }

    /// Writes credentials to `dir`: a certificate with these URIs, its key, and this CA as
    /// the trusted one.
    pub fn issue(&self, dir: &Path, uris: &[&str]) {
        let name = |uri: &&str| SanType::URI((*uri).try_into().expect("a URI is ASCII"));
        let mut params = CertificateParams::default();
        params.subject_alt_names = uris.iter().map(name).collect();
        let (certificate, key) = self.sign(&params);
        write(dir, "ca.crt", &self.pem());
        write(dir, "tls.crt", &certificate);
        write(dir, "tls.key", &key);
    }

    /// Returns a certificate and its new key.
    pub fn sign(&self, params: &CertificateParams) -> (String, String) {
        let key = KeyPair::generate().expect("a key can be made");
        let certificate = params.signed_by(&key, &self.0).expect("an authority signs");
        (certificate.pem(), key.serialize_pem())
    }
}

pub fn write(dir: &Path, name: &str, content: &str) {
    std::fs::write(dir.join(name), content).expect("a temporary directory can be written");
}
