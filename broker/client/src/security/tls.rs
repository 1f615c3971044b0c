//! The client's side of TLS: which brokers it trusts, and its own certificate.

use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::keystore::{StoreError, StoreSource};
use chronik_base::io::net::tls::trust::{ServerVerifier, TrustStore, describe_refusal};
use chronik_base::io::net::tls::{CertificateSource, OwnCertificate};
use chronik_base::io::path;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig, SupportedProtocolVersion};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{Properties, PropertyError};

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
const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";
const KEY_PASSWORDS: [&str; 2] = ["ssl.keystore.password", "ssl.key.password"];

pub(crate) struct TlsConfig(pub(super) Arc<ClientConfig>);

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
        let verifier = ServerVerifier {
            trust: Arc::new(trusted(properties)?),
            checks_host_name: checks_host_name(properties)?,
        };
        let builder = verifier.client_builder(&versions(properties)?);
        let config = match own_certificate(properties)? {
            None => builder.with_no_client_auth(),
            Some(own) => builder.with_client_cert_resolver(own.for_client()),
        };
        Ok(Self(Arc::new(config)))
    }

    /// Trusts no broker. A handshake only shows whether the other side speaks TLS.
    pub(crate) fn without_trust() -> Self {
        let verifier = ServerVerifier {
            trust: Arc::default(),
            checks_host_name: true,
        };
        let builder = verifier.client_builder(rustls::DEFAULT_VERSIONS);
        Self(Arc::new(builder.with_no_client_auth()))
    }

    /// Makes the handshake with the broker at `HOST:PORT`.
    pub(crate) async fn handshake(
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
fn trusted(properties: &Properties) -> Result<TrustStore, PropertyError> {
    let found = match properties.first(TRUSTED) {
        None | Some(("ssl.ca.location", "probe")) => rustls_native_certs::load_native_certs(),
        Some(("ssl.ca.location", folder)) if Path::new(folder).is_dir() => {
            rustls_native_certs::load_certs_from_paths(None, Some(Path::new(folder)))
        }
        Some(property) => {
            let source = source(property)?.with_password(properties.get(TRUSTSTORE_PASSWORD));
            let store = TrustStore::load_usable(&source);
            return store.map_err(|why| store_error(&why, properties, &[TRUSTSTORE_PASSWORD]));
        }
    };
    if found.certs.is_empty() {
        let cause = found.errors.first().map(|why| format!(" ({why})"));
        return Err(PropertyError(format!(
            "found no certificate authority to trust{}; set ssl.truststore.location",
            cause.unwrap_or_default()
        )));
    }
    Ok(TrustStore::new(found.certs))
}

fn own_certificate(properties: &Properties) -> Result<Option<OwnCertificate>, PropertyError> {
    match (properties.first(CHAIN), properties.first(KEY)) {
        (None, None) => Ok(None),
        (Some(chain), Some(key)) => {
            let [of_store, of_key] = KEY_PASSWORDS.map(|name| properties.get(name));
            let source = CertificateSource {
                chain: source(chain)?.with_key_passwords(of_store, of_key),
                key: source(key)?.with_key_passwords(of_store, of_key),
            };
            let own = source.load().map(Some);
            own.map_err(|why| store_error(&why, properties, &KEY_PASSWORDS))
        }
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

fn source((name, value): (&str, &str)) -> Result<StoreSource, PropertyError> {
    if !name.ends_with(".location") {
        return Ok(StoreSource::text(name, value));
    }
    path::check(value).map_err(|why| PropertyError::new(name, why))?;
    Ok(StoreSource::file(value).named_by(name))
}

fn store_error(error: &StoreError, properties: &Properties, passwords: &[&str]) -> PropertyError {
    let mut text = error.to_string();
    let named = passwords.iter().copied().filter(|name| text.contains(name));
    text += &properties.note_on_escapes(&named.collect::<Vec<_>>());
    PropertyError(text)
}

/// If one side has refused the other, says why and what to do. `None` for errors of the network,
/// and if the other side does not speak TLS.
pub(crate) fn refusal(error: &io::Error) -> Option<String> {
    use AlertDescription as Alert;
    use CertificateError as Certificate;
    Some(match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(why) => match why {
            Certificate::UnknownIssuer | Certificate::BadSignature | Certificate::Other(_) => format!(
                "the broker's certificate is not trusted: it {}; set ssl.truststore.location to a file with its authority",
                describe_refusal(why)
            ),
            Certificate::NotValidForName | Certificate::NotValidForNameContext { .. } => format!(
                "the broker's certificate is for another host ({why}); connect by one of its names, or accept any with {IDENTIFICATION}="
            ),
            _ => format!("the broker's certificate is not valid: it {}", describe_refusal(why)),
        },
        rustls::Error::General(why) => why.clone(),
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            "the broker requires a client certificate; set ssl.keystore.location to a file with the key and the certificate".to_owned()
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
