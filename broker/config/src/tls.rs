//! The TLS settings of a listener.

use chronik_base::io::keystore::StoreSource;
use chronik_base::io::net::tls::CertificateSource;
use chronik_base::io::net::tls::acceptor::{AcceptorConfig, ClientAuth};
use chronik_base::security::principal_mapper::SslPrincipalMapper;
use rustls::crypto::ring::ALL_CIPHER_SUITES;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::{ListenerSettings, SecurityProtocol};

/// The TLS settings of a listener. The files have not been read yet.
#[derive(Debug, Clone, PartialEq)]
pub struct TlsConfig {
    pub acceptor: AcceptorConfig,
    pub principal_mapper: SslPrincipalMapper,
}

impl TlsConfig {
    pub(super) fn read(
        settings: &ListenerSettings,
        protocol: SecurityProtocol,
    ) -> Result<Self, String> {
        settings.require_default_class("ssl.engine.factory.class")?;
        let effective = settings.effective(None);
        let key = source(
            settings,
            "ssl.keystore.key",
            &["ssl.key.location", KEYSTORE],
        );
        let chain = "ssl.keystore.certificate.chain";
        let chain = source(settings, chain, &["ssl.certificate.location", KEYSTORE]);
        let (Some(key), Some(chain)) = (key, chain) else {
            return Err(format!(
                "TLS needs a certificate and its key: set {KEYSTORE}, or ssl.certificate.location \
                 and ssl.key.location"
            ));
        };
        let [chain, key] = [chain, key].map(|source| {
            source.with_key_passwords(
                effective.ssl_keystore_password.as_deref(),
                effective.ssl_key_password.as_deref(),
            )
        });
        let mut acceptor = AcceptorConfig::new(CertificateSource { chain, key });
        acceptor.protocols = protocols(&effective.ssl_enabled_protocols)?;
        if !effective.ssl_cipher_suites.is_empty() {
            acceptor.cipher_suites = cipher_suites(&effective.ssl_cipher_suites)?;
        }
        // As in Kafka, which ignored this setting on SASL listeners before it had prefixes.
        let applies = !protocol.has_sasl() || settings.is_own("ssl.client.auth");
        if applies && effective.ssl_client_auth != "none" {
            let truststore = source(settings, "ssl.truststore.certificates", &[TRUSTSTORE]);
            let password = effective.ssl_truststore_password.as_deref();
            let truststore = truststore.map(|it| it.with_password(password));
            acceptor.client_auth = Some(ClientAuth {
                // Kafka falls back to Java's public CAs, which sign certificates for anyone.
                truststore: truststore.ok_or_else(|| {
                    format!("ssl.client.auth needs the authorities of clients: set {TRUSTSTORE}")
                })?,
                required: effective.ssl_client_auth == "required",
            });
        }
        let rules = effective.ssl_principal_mapping_rules.parse();
        Ok(Self {
            acceptor,
            principal_mapper: rules.map_err(|why| format!("ssl.principal.mapping.rules: {why}"))?,
        })
    }
}

const KEYSTORE: &str = "ssl.keystore.location";
const TRUSTSTORE: &str = "ssl.truststore.location";

/// Returns the first of the settings that is given. Those with the listener's prefix come first.
fn source(
    settings: &ListenerSettings,
    text: &'static str,
    files: &[&'static str],
) -> Option<StoreSource> {
    let names = [text].into_iter().chain(files.iter().copied());
    let given = names.filter_map(|name| Some((name, settings.given(None, name)?)));
    let (name, value) = given.min_by_key(|(name, _)| !settings.is_own(name))?;
    Some(if name == text {
        StoreSource::text(name, value)
    } else {
        StoreSource::file(value)
    })
}

/// Older versions in the list are left out, because many configurations still name them.
fn protocols(names: &[String]) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let mut protocols = Vec::new();
    for name in names {
        match name.as_str() {
            "TLSv1.3" => protocols.push(&TLS13),
            "TLSv1.2" => protocols.push(&TLS12),
            "TLSv1.1" | "TLSv1" => {}
            _ => {
                return Err(format!(
                    "ssl.enabled.protocols: {name} is not a version of TLS"
                ));
            }
        }
    }
    if protocols.is_empty() {
        return Err("ssl.enabled.protocols must include TLSv1.2 or TLSv1.3".to_owned());
    }
    Ok(protocols)
}

/// Suites that Chronik lacks are left out, which never weakens a connection.
fn cipher_suites(names: &[String]) -> Result<Vec<SupportedCipherSuite>, String> {
    let standard_name =
        |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    let named = |name: &String| {
        ALL_CIPHER_SUITES
            .iter()
            .find(|it| standard_name(it) == *name)
    };
    let suites: Vec<_> = names.iter().filter_map(named).copied().collect();
    if suites.is_empty() {
        let all: Vec<String> = ALL_CIPHER_SUITES.iter().map(standard_name).collect();
        return Err(format!(
            "ssl.cipher.suites must include one of {}",
            all.join(", ")
        ));
    }
    Ok(suites)
}
