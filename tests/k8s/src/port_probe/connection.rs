//! Connections of the probe: under TLS with or without a client certificate, or in plaintext.
//!
//! The probe accepts every server certificate. It tests whether the node accepts the caller, also
//! one with a certificate of another authority, and a normal client would end that connection
//! itself.

use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::net::{Connection, Listener, Network, NetworkFuture};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio_rustls::TlsConnector;

/// Opens connections with the caller's credentials. It can't listen.
pub(super) struct ProbeNetwork {
    /// `None`: plaintext.
    tls: Option<Arc<ClientConfig>>,
}

impl ProbeNetwork {
    /// Reads `tls.crt` and `tls.key` in `tls_dir`. Without a folder there is no client certificate.
    pub(super) fn new(tls_dir: Option<&Path>, plaintext: bool) -> Result<Self, String> {
        if plaintext {
            return Ok(Self { tls: None });
        }
        let config = ClientConfig::builder_with_provider(Arc::new(
            chronik_base::io::net::tls::crypto_provider(),
        ))
        .with_protocol_versions(&[&TLS13])
        .map_err(|why| why.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate));
        let mut config = match tls_dir {
            None => config.with_no_client_auth(),
            Some(dir) => {
                let chain =
                    CertificateDer::pem_file_iter(dir.join("tls.crt")).and_then(Iterator::collect);
                let chain: Vec<_> = chain.map_err(|why| format!("tls.crt: {why}"))?;
                let key = PrivateKeyDer::from_pem_file(dir.join("tls.key"))
                    .map_err(|why| format!("tls.key: {why}"))?;
                config
                    .with_client_auth_cert(chain, key)
                    .map_err(|why| why.to_string())?
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        Ok(Self {
            tls: Some(Arc::new(config)),
        })
    }
}

impl Network for ProbeNetwork {
    fn listen<'a>(&'a self, _: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        Box::pin(async move {
            let connection = RealNetwork.dial(address).await?;
            let Some(config) = &self.tls else {
                return Ok(connection);
            };
            let name = ServerName::IpAddress(connection.peer.ip().into());
            let stream = TlsConnector::from(Arc::clone(config))
                .connect(name, connection.stream)
                .await?;
            Ok(Connection {
                stream: Box::new(stream),
                peer: connection.peer,
                identity: None,
                packets: None,
            })
        })
    }
}

#[derive(Debug)]
struct AcceptAnyCertificate;

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        chronik_base::io::net::tls::crypto_provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}
