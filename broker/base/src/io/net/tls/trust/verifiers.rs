//! Lets rustls ask a trust store. Whichever way a certificate is trusted, the peer must sign the
//! handshake with its key.

use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    SupportedProtocolVersion,
};

use super::{TrustStore, normalize};
use crate::io::net::tls::algorithms::ALGORITHMS;

/// Ed448, the Brainpool curves and ML-DSA. A client sends no certificate if the server offers no scheme for
/// its key, and may then be served as an anonymous one. So these are offered, and refused by name.
const UNSUPPORTED_SCHEMES: [u16; 7] = [0x0808, 0x081a, 0x081b, 0x081c, 0x0904, 0x0905, 0x0906];

/// The methods that the traits of both verifiers have.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(
                message,
                &normalize(certificate)?.der,
                signature,
                &ALGORITHMS,
            )
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(
                message,
                &normalize(certificate)?.der,
                signature,
                &ALGORITHMS,
            )
        }
    };
}

/// Verifies the certificates of clients.
#[derive(Debug)]
pub struct ClientVerifier {
    pub trust: Arc<TrustStore>,
    /// Whether a client without a certificate is refused.
    pub required: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify_client(end_entity, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = ALGORITHMS.supported_schemes();
        schemes.extend(UNSUPPORTED_SCHEMES.map(SignatureScheme::from));
        schemes
    }

    handshake_signatures!();
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub struct ServerVerifier {
    pub trust: Arc<TrustStore>,
    pub checks_host_name: bool,
}

impl ServerVerifier {
    /// Begins the configuration of a client that verifies its servers with this.
    pub fn client_builder(
        self,
        versions: &[&'static SupportedProtocolVersion],
    ) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(Arc::new(crate::io::net::tls::crypto_provider()))
            .with_protocol_versions(versions)
            .expect("ring supports TLS 1.2 and 1.3, and there is at least one version")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify_server(end_entity, intermediates, now)?;
        if self.checks_host_name {
            self.trust
                .verify_host(end_entity, intermediates, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }

    handshake_signatures!();
}
