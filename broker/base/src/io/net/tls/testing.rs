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
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key can be made");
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
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key can be made");
        let certificate = params.signed_by(&key, &self.0).expect("an authority signs");
        (certificate.pem(), key.serialize_pem())
    }
}

pub fn write(dir: &Path, name: &str, content: &str) {
    std::fs::write(dir.join(name), content).expect("a temporary directory can be written");
}

/// Whether these programs are in `PATH`.
pub fn are_installed(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed = |name: &&str| std::env::split_paths(&path).any(|it| it.join(name).is_file());
    programs.iter().all(is_installed)
}

/// Runs commands of `openssl` and `keytool` in `dir`, and asserts that they succeed. They can use:
///
/// - `ec CURVE NAME`, which makes the key `NAME.key`;
/// - `root NAME OPTIONS…`, which makes the self-signed CA `NAME.crt` for that key;
/// - `issue NAME CA EXTENSIONS OPTIONS…`, which makes `NAME.crt` for that key and `CN=NAME`. Without
///   extensions it is version 1, before OpenSSL 3.2.
pub fn run_tools(dir: &Path, script: &str) {
    const FUNCTIONS: &str = r#"
        keytool() { command keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt "$@"; }
        ec() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$1" -out "$2.key"; }
        root() { name=$1; shift; openssl req -x509 -key "$name.key" -subj "/CN=$name" -out "$name.crt" "$@"; }
        issue() {
            name=$1 ca=$2 extensions=$3; shift 3
            if [ -n "$extensions" ]; then printf '%b\n' "$extensions" >extensions; set -- -extfile extensions "$@"; fi
            openssl req -new -key "$name.key" -subj "/CN=$name" -out "$name.csr"
            openssl x509 -req -in "$name.csr" -CA "$ca.crt" -CAkey "$ca.key" -out "$name.crt" "$@"
        }
    "#;
    let mut shell = std::process::Command::new("sh");
    shell.current_dir(dir).env("LC_ALL", "C.UTF-8");
    shell.args(["-ec", &format!("{FUNCTIONS}\n{script}")]);
    let output = shell.output().expect("there is a shell");
    let text = String::from_utf8_lossy;
    assert!(
        output.status.success(),
        "{script}\n{}\n{}",
        text(&output.stdout),
        text(&output.stderr)
    );
}
