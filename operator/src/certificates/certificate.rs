//! Issues and parses single certificates.

use std::collections::BTreeSet;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use time::OffsetDateTime;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::pem::parse_x509_pem;

use super::SecretData;

/// New certificates are valid from this time ago, so that machines whose clocks are slow accept
/// them.
const CLOCK_SKEW_SECONDS: i64 = 300;

const DAY_SECONDS: i64 = 24 * 3600;

/// The length of a line of base64 in PEM (RFC 7468).
const PEM_LINE_BYTES: usize = 64;

/// How long a certificate is valid, unless it is that of a CA.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lifetime {
    /// One year by default.
    pub validity_days: Option<i32>,
    /// The days before its expiry at which it is renewed. A third of the lifetime by default.
    pub renewal_days: Option<i32>,
}

impl Lifetime {
    fn seconds(self) -> i64 {
        i64::from(self.validity_days.unwrap_or(365)) * DAY_SECONDS
    }

    /// Whether a certificate was issued with this lifetime, and is not due for renewal.
    pub(super) fn allows(self, certificate: &CertificateInfo, now: Timestamp) -> bool {
        let valid = certificate.not_after - certificate.not_before - CLOCK_SKEW_SECONDS;
        let renewal = self.renewal_days.map(|days| i64::from(days) * DAY_SECONDS);
        // With an earlier renewal, each new certificate would be due at once.
        let is_due = match renewal.filter(|it| *it < valid) {
            Some(renewal) => certificate.not_after - now.as_second() < renewal,
            None => certificate.is_due_for_renewal(now),
        };
        valid == self.seconds() && !is_due
    }
}

/// A certificate could not be issued.
#[derive(Debug, thiserror::Error)]
#[error("cannot issue the certificate of {subject}: {source}")]
pub struct CertificateError {
    subject: String,
    source: rcgen::Error,
}

/// A certificate and its private key, both as PEM.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct CertifiedKey {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
}

impl CertifiedKey {
    /// Reads the two entries of a Secret. `None` if one of them is missing.
    pub(super) fn read(data: &SecretData, certificate: &str, key: &str) -> Option<Self> {
        Some(Self {
            certificate: data.get(certificate)?.clone(),
            key: data.get(key)?.clone(),
        })
    }

    /// The parsed certificate, if `ca` has issued it, its key belongs to it, and it is not due for
    /// renewal.
    pub(super) fn if_current(&self, ca: &Self, now: Timestamp) -> Option<CertificateInfo> {
        self.if_issued_by(ca)
            .filter(|it| !it.is_due_for_renewal(now))
    }

    /// The parsed certificate, if `ca` has issued it, and its key belongs to it.
    pub(super) fn if_issued_by(&self, ca: &Self) -> Option<CertificateInfo> {
        let (own, ca) = (parse(&self.certificate)?, parse(&ca.certificate)?);
        (own.is_issued_by(&ca) && self.has_matching_key()).then_some(own)
    }

    /// Whether the private key belongs to the certificate.
    pub(super) fn has_matching_key(&self) -> bool {
        let key = std::str::from_utf8(&self.key).ok();
        let Some(key) = key.and_then(|pem| KeyPair::from_pem(pem).ok()) else {
            return false;
        };
        parse_x509_pem(&self.certificate).is_ok_and(|(_, pem)| {
            pem.parse_x509()
                .is_ok_and(|it| it.public_key().raw == key.subject_public_key_info())
        })
    }
}

/// The fields of a parsed certificate that the operator needs. Times are in seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CertificateInfo {
    pub(super) subject: String,
    pub(super) issuer: String,
    pub(super) not_before: i64,
    pub(super) not_after: i64,
    pub(super) uris: Vec<String>,
    /// The host names and IP addresses among the subject alternative names.
    pub(super) hosts: BTreeSet<String>,
    pub(super) is_ca: bool,
    /// Whether its extended key usage, if it has one, allows TLS servers.
    pub(super) is_for_servers: bool,
    common_name: Option<String>,
    key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
}

/// The host name in a node's certificate. It can't be resolved with DNS. A client passes it to TLS to
/// verify that it has reached this node.
pub fn tls_server_name(cluster_id: &str, node: i32) -> String {
    format!("node-{node}.{cluster_id}.chronik.internal")
}

fn date_time(seconds: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn params(subject: &str, now: Timestamp, lifetime_seconds: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, subject);
    params.distinguished_name = name;
    params.not_before = date_time(now.as_second() - CLOCK_SKEW_SECONDS);
    params.not_after = date_time(now.as_second() + lifetime_seconds);
    params
}

/// Issues a self-signed certificate of a certificate authority (CA).
pub(super) fn issue_ca(
    subject: &str,
    now: Timestamp,
    lifetime_seconds: i64,
) -> Result<CertifiedKey, CertificateError> {
    let failed = |source| CertificateError {
        subject: subject.to_owned(),
        source,
    };
    let mut params = params(subject, now, lifetime_seconds);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = new_key().map_err(failed)?;
    let certificate = params.self_signed(&key).map_err(failed)?;
    Ok(CertifiedKey {
        certificate: certificate.pem().into_bytes(),
        key: key.serialize_pem().into_bytes(),
    })
}

/// What a certificate is issued for.
pub(super) enum Subject<'a> {
    /// A node or the operator, on both ends of the links between them.
    Peer {
        uri: &'a str,
        host_name: Option<&'a str>,
    },
    /// A listener, with the host names and IP addresses that clients connect to.
    Listener(&'a BTreeSet<String>),
    /// A Kafka client with this user name.
    User(&'a str, Lifetime),
}

impl Subject<'_> {
    fn params(&self, now: Timestamp) -> Result<CertificateParams, rcgen::Error> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let host = |host: &str| match host.parse() {
            Ok(address) => Ok(SanType::IpAddress(address)),
            Err(_) => host.try_into().map(SanType::DnsName),
        };
        let (common_name, names, usages) = match *self {
            Self::Peer { uri, host_name } => {
                let mut names = vec![SanType::URI(uri.try_into()?)];
                names.extend(host_name.map(host).transpose()?);
                ("chronik", names, vec![ServerAuth, ClientAuth])
            }
            Self::Listener(hosts) => {
                let names: Result<_, _> = hosts.iter().map(|it| host(it)).collect();
                ("chronik", names?, vec![ServerAuth])
            }
            Self::User(name, _) => (name, Vec::new(), vec![ClientAuth]),
        };
        let lifetime = match *self {
            Self::User(_, lifetime) => lifetime,
            Self::Peer { .. } | Self::Listener(_) => Lifetime::default(),
        };
        let mut params = params(common_name, now, lifetime.seconds());
        params.subject_alt_names = names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        Ok(params)
    }

    fn description(&self) -> String {
        match *self {
            Self::Peer { uri, .. } => uri.to_owned(),
            Self::Listener(_) => "a listener".to_owned(),
            Self::User(name, _) => format!("user {name}"),
        }
    }
}

/// Issues a certificate that is signed by `ca`.
pub(super) fn issue(
    ca: &CertifiedKey,
    subject: &Subject<'_>,
    now: Timestamp,
) -> Result<CertifiedKey, CertificateError> {
    let failed = |source| CertificateError {
        subject: subject.description(),
        source,
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let signer = KeyPair::from_pem(&text(&ca.key)).map_err(failed)?;
    let issuer = Issuer::from_ca_cert_pem(&text(&ca.certificate), signer).map_err(failed)?;
    let params = subject.params(now).map_err(failed)?;
    let key = new_key().map_err(failed)?;
    let certificate = params.signed_by(&key, &issuer).map_err(failed)?;
    Ok(CertifiedKey {
        certificate: certificate.pem().into_bytes(),
        key: key.serialize_pem().into_bytes(),
    })
}

/// Parses the first certificate in `pem`. Returns `None` if there is none.
pub(super) fn parse(pem: &[u8]) -> Option<CertificateInfo> {
    let (_, pem) = parse_x509_pem(pem).ok()?;
    let certificate = pem.parse_x509().ok()?;
    let mut info = CertificateInfo {
        subject: certificate.subject().to_string(),
        issuer: certificate.issuer().to_string(),
        not_before: certificate.validity().not_before.timestamp(),
        not_after: certificate.validity().not_after.timestamp(),
        uris: Vec::new(),
        hosts: BTreeSet::new(),
        is_ca: certificate.is_ca(),
        is_for_servers: true,
        common_name: certificate
            .subject()
            .iter_common_name()
            .find_map(|it| it.as_str().ok())
            .map(str::to_owned),
        key_id: None,
        issuer_key_id: None,
    };
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::SubjectAlternativeName(names) => {
                for name in &names.general_names {
                    info.add_name(name);
                }
            }
            ParsedExtension::ExtendedKeyUsage(usage) => {
                info.is_for_servers = usage.server_auth || usage.any;
            }
            ParsedExtension::SubjectKeyIdentifier(id) => info.key_id = Some(id.0.to_vec()),
            ParsedExtension::AuthorityKeyIdentifier(id) => {
                info.issuer_key_id = id.key_identifier.as_ref().map(|id| id.0.to_vec());
            }
            _ => {}
        }
    }
    Some(info)
}

/// When the first certificate in `pem` expires, as Unix time.
pub fn expiry(pem: &[u8]) -> Option<i64> {
    parse(pem).map(|it| it.not_after)
}

/// All certificates in `pem`, as DER. `None` if one is damaged, because brokers then refuse the file.
pub(super) fn parse_all(pem: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let is_valid = |der: &CertificateDer<'_>| x509_parser::parse_x509_certificate(der).is_ok();
    all.ok().filter(|all| all.iter().all(is_valid))
}

/// A certificate as PEM.
pub(super) fn pem(der: &[u8]) -> Vec<u8> {
    let text = STANDARD.encode(der);
    let lines: Vec<&[u8]> = text.as_bytes().chunks(PEM_LINE_BYTES).collect();
    let (begin, end) = (
        "-----BEGIN CERTIFICATE-----\n",
        "\n-----END CERTIFICATE-----\n",
    );
    [begin.as_bytes(), &lines.join(&b'\n')[..], end.as_bytes()].concat()
}

/// Whether the first certificate in `pem` is that of a CA.
pub(super) fn is_ca(pem: &[u8]) -> bool {
    parse(pem).is_some_and(|it| it.is_ca)
}

/// The certificates in a person's file as PEM, without whatever else it has. `None` if there are none, or
/// if one is damaged.
pub fn only_certificates(file: &[u8]) -> Option<Vec<u8>> {
    let all = parse_all(file).filter(|it| !it.is_empty())?;
    Some(all.iter().flat_map(|it| pem(it)).collect())
}

impl CertificateInfo {
    fn add_name(&mut self, name: &GeneralName<'_>) {
        match *name {
            GeneralName::URI(uri) => self.uris.push(uri.to_owned()),
            GeneralName::DNSName(host) => {
                self.hosts.insert(host.to_owned());
            }
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                self.hosts.extend(address.ok().map(|it| it.to_string()));
            }
            _ => {}
        }
    }

    /// Whether a client that connects to `host` accepts the certificate's names. A wildcard stands for one
    /// label. Java and OpenSSL use the common name if there is no other host name.
    pub(super) fn has_name(&self, host: &str) -> bool {
        let is_address = |name: &str| name.parse::<IpAddr>().is_ok();
        if is_address(host) {
            return self.hosts.contains(host);
        }
        let has_no_names = self.hosts.iter().all(|it| is_address(it));
        let common_name = self.common_name.iter().filter(|_| has_no_names);
        let wildcard = host
            .split_once('.')
            .map(|(_, domain)| format!("*.{domain}"));
        self.hosts.iter().chain(common_name).any(|name| {
            name.eq_ignore_ascii_case(host)
                || wildcard
                    .as_ref()
                    .is_some_and(|it| name.eq_ignore_ascii_case(it))
        })
    }

    /// A CA that is renewed with a new key may keep its name, so the ids of the keys count, too.
    fn is_issued_by(&self, ca: &Self) -> bool {
        self.issuer == ca.subject && (ca.key_id.is_none() || ca.key_id == self.issuer_key_id)
    }

    /// The seconds since the operator has issued the certificate.
    pub(super) fn age_seconds(&self, now: Timestamp) -> i64 {
        now.as_second() - self.not_before - CLOCK_SKEW_SECONDS
    }

    /// Whether less than a third of the certificate's lifetime is left.
    pub(super) fn is_due_for_renewal(&self, now: Timestamp) -> bool {
        let lifetime = self.not_after - self.not_before;
        self.not_after - now.as_second() < lifetime / 3
    }
}

/// P-256, because each handshake with rcgen's default curve takes several times the CPU time.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}
