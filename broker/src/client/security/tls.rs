//! The client's side of TLS: which brokers it trusts, and its own certificate.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore,
    SignatureScheme, SupportedProtocolVersion,
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{Properties, PropertyError};
use crate::io::pem::{self, PemError};

// Java's names come first, then those of librdkafka. A name that ends in `.location` is that of a
// file; the others hold PEM themselves.
const TRUSTED: &[&str] = &[
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.ca.pem",
    "ssl.ca.location",
];
const CHAIN: &[&str] = &[
    "ssl.keystore.certificate.chain",
    "ssl.keystore.location",
    "ssl.certificate.pem",
    "ssl.certificate.location",
];
const KEY: &[&str] = &[
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.key.pem",
    "ssl.key.location",
];
const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

type Certificates = Vec<CertificateDer<'static>>;

pub(in crate::client) struct TlsConfig(pub(super) Arc<ClientConfig>);

impl TlsConfig {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let verification = "enable.ssl.certificate.verification";
        if properties
            .get(verification)
            .is_some_and(|it| it.eq_ignore_ascii_case("false"))
        {
            let why = "certificates are always verified; put the broker's certificate into ssl.ca.location";
            return Err(PropertyError::new(verification, why));
        }
        let verifier = BrokerVerifier::new(trusted(properties)?, checks_host_name(properties)?);
        let builder = builder(&versions(properties)?, verifier);
        let config = match own_certificate(properties)? {
            None => builder.with_no_client_auth(),
            Some((name, chain, key)) => {
                builder.with_client_auth_cert(chain, key).map_err(|why| {
                    let why = match why {
                        rustls::Error::InconsistentKeys(_) => {
                            "the key is not that of the first certificate".to_owned()
                        }
                        rustls::Error::InvalidCertificate(why) => format!(
                            "the certificate must be X.509 version 3, which it is with any extension: {why}"
                        ),
                        other => format!("the key or its certificate can't be used: {other}"),
                    };
                    PropertyError::new(name, why)
                })?
            }
        };
        Ok(Self(Arc::new(config)))
    }

    /// Trusts no broker. A handshake only shows whether the other side speaks TLS.
    pub(in crate::client) fn without_trust() -> Self {
        let builder = builder(rustls::DEFAULT_VERSIONS, BrokerVerifier::new(vec![], true));
        Self(Arc::new(builder.with_no_client_auth()))
    }

    /// Makes the handshake with the broker at `HOST:PORT`.
    pub(in crate::client) async fn handshake(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
        TlsConnector::from(Arc::clone(&self.0))
            .connect(name, stream)
            .await
    }
}

fn builder(
    versions: &[&'static SupportedProtocolVersion],
    verifier: BrokerVerifier,
) -> rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
    ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_protocol_versions(versions)
        .expect("ring supports TLS 1.2 and 1.3, and there is at least one version")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
}

fn versions(
    properties: &Properties,
) -> Result<Vec<&'static SupportedProtocolVersion>, PropertyError> {
    let name = "ssl.enabled.protocols";
    let enabled = properties.get(name).unwrap_or("TLSv1.2,TLSv1.3").split(',');
    let versions: Vec<_> = enabled
        .filter_map(|version| match version.trim() {
            "TLSv1.2" => Some(&rustls::version::TLS12),
            "TLSv1.3" => Some(&rustls::version::TLS13),
            _ => None,
        })
        .collect();
    if versions.is_empty() {
        return Err(PropertyError::new(
            name,
            "it must include TLSv1.2 or TLSv1.3",
        ));
    }
    Ok(versions)
}

fn checks_host_name(properties: &Properties) -> Result<bool, PropertyError> {
    let algorithm = properties
        .get_even_if_empty(IDENTIFICATION)
        .unwrap_or("https");
    match algorithm.to_ascii_lowercase().as_str() {
        "https" => Ok(true),
        "" | "none" => Ok(false),
        _ => Err(PropertyError::new(
            IDENTIFICATION,
            "it must be https, or empty to accept any host name",
        )),
    }
}

/// The certificates of the trust store, or else those of the system.
fn trusted(properties: &Properties) -> Result<Certificates, PropertyError> {
    let found = match properties.first(TRUSTED) {
        None | Some(("ssl.ca.location", "probe")) => rustls_native_certs::load_native_certs(),
        Some(("ssl.ca.location", folder)) if Path::new(folder).is_dir() => {
            rustls_native_certs::load_certs_from_paths(None, Some(Path::new(folder)))
        }
        Some(property) => return read_pem(property, pem::certificates),
    };
    if found.certs.is_empty() {
        let cause = found.errors.first().map(|why| format!(" ({why})"));
        return Err(PropertyError(format!(
            "found no certificate authority to trust{}; set ssl.truststore.location to a PEM file",
            cause.unwrap_or_default()
        )));
    }
    Ok(found.certs)
}

/// The name of the property with the key, the certificate chain, and the key.
fn own_certificate(
    properties: &Properties,
) -> Result<Option<(&'static str, Certificates, PrivateKeyDer<'static>)>, PropertyError> {
    match (properties.first(CHAIN), properties.first(KEY)) {
        (None, None) => Ok(None),
        (Some(chain), Some(key)) => Ok(Some((
            key.0,
            read_pem(chain, pem::certificates)?,
            read_pem(key, pem::private_key)?,
        ))),
        (Some((name, _)), None) => Err(PropertyError::new(
            name,
            "its key is missing; set ssl.keystore.key or ssl.key.location",
        )),
        (None, Some((name, _))) => Err(PropertyError::new(
            name,
            "its certificate is missing; set ssl.keystore.certificate.chain or ssl.certificate.location",
        )),
    }
}

fn read_pem<T>(
    (name, value): (&str, &str),
    parse: fn(&[u8]) -> Result<T, PemError>,
) -> Result<T, PropertyError> {
    if !name.ends_with(".location") {
        return parse(value.as_bytes()).map_err(|why| PropertyError::new(name, why));
    }
    if value.contains("-----BEGIN") {
        return Err(PropertyError::new(
            name,
            "it must be the path of a file, but it is PEM",
        ));
    }
    let error = |why: String| PropertyError::new(name, format!("{value}: {why}"));
    let bytes = std::fs::read(value).map_err(|why| error(why.to_string()))?;
    parse(&bytes).map_err(|why| error(why.to_string()))
}

/// Verifies a broker's certificate. It differs from the verifier of rustls as Java's does: the check
/// of the host name can be turned off, and a certificate that is in the trust store itself needs no
/// issuer.
#[derive(Debug)]
struct BrokerVerifier {
    trusted: Certificates,
    roots: RootCertStore,
    checks_host_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl BrokerVerifier {
    fn new(trusted: Certificates, checks_host_name: bool) -> Self {
        let mut roots = RootCertStore::empty();
        // Systems have old authorities that can't be parsed. They vouch for no broker.
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self {
            trusted,
            roots,
            checks_host_name,
            algorithms: ring::default_provider().signature_verification_algorithms,
        }
    }
}

impl ServerCertVerifier for BrokerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        if self
            .trusted
            .iter()
            .any(|trusted| trusted[..] == end_entity[..])
        {
            check_validity(end_entity, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(
                &certificate,
                &self.roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        if self.checks_host_name {
            verify_server_name(&certificate, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn check_validity(certificate: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (certificate.validity(), now.as_secs() as i64);
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else {
        Ok(())
    }
}

/// If one side has refused the other, says why and what to do. `None` for errors of the network,
/// and if the other side does not speak TLS.
pub(in crate::client) fn refusal(error: &io::Error) -> Option<String> {
    use AlertDescription as Alert;
    use CertificateError as Certificate;
    Some(match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(why) => match why {
            Certificate::UnknownIssuer | Certificate::BadSignature | Certificate::Other(_) => format!(
                "the broker's certificate is not trusted ({why}); set ssl.truststore.location to the PEM file of its authority"
            ),
            Certificate::NotValidForName | Certificate::NotValidForNameContext { .. } => format!(
                "the broker's certificate is for another host ({why}); connect by one of its names, or accept any with {IDENTIFICATION}="
            ),
            _ => format!("the broker's certificate is not valid: {why}"),
        },
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            "the broker requires a client certificate; set ssl.keystore.location to a PEM file with the key and the certificate".to_owned()
        }
        rustls::Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::DecryptError),
        ) => format!(
            "the broker refuses this client's certificate ({alert:?}); it must be valid, and from an authority that the broker trusts"
        ),
        why @ (rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion)) => format!(
            "{why}; check ssl.enabled.protocols, and whether the broker requires a client certificate"
        ),
        _ => return None,
    })
}
