//! Tests of the settings, and of connections that use them with a mock broker.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::message;
use futures::FutureExt as _;
use kafka_wire::{
    KafkaRequest, MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::mock_broker::{MockBroker, MockRequest, Reaction};
use crate::{ClientError, NetworkClient};

const PLAIN: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=secret\n";
const OAUTH: &str = "security.protocol=sasl_plaintext\nsasl.mechanisms=OAUTHBEARER\n";

fn security(text: &str) -> Result<ClientSecurity, PropertyError> {
    ClientSecurity::new(&Properties::parse(text.as_bytes())?)
}

/// Connects, and sends a request.
async fn connect(broker: &MockBroker, properties: &str) -> Result<Arc<NetworkClient>, ClientError> {
    let security = security(properties).unwrap();
    let client = NetworkClient::connect_with(&broker.address(), security, Arc::new(|_| ())).await?;
    client.metadata(None).await?;
    Ok(client)
}

async fn assert_refused(broker: &MockBroker, properties: &str, why: &str) {
    let error = connect(broker, properties).await.err().expect(why);
    assert!(
        !error.is_retriable() && error.to_string().contains(why),
        "{why}: {error}"
    );
}

/// A property whose value is PEM, on continued lines.
fn pem_property(name: &str, pem: &str) -> String {
    format!("{name}={}\r\n", pem.trim().replace('\n', " \\\r\n  "))
}

type Authority = CertifiedIssuer<'static, KeyPair>;

/// A self-signed certificate that may issue others, as `openssl req -x509` makes it.
fn authority() -> Authority {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap()
}

fn issue(authority: &Authority, host: &str) -> (rcgen::Certificate, KeyPair) {
    let (params, key) = (
        CertificateParams::new([host.to_owned()]).unwrap(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    (params.signed_by(&key, authority).unwrap(), key)
}

fn trusting(authority: &Authority) -> String {
    format!(
        "security.protocol=SSL\n{}",
        pem_property("ssl.truststore.certificates", &authority.pem())
    )
}

async fn tls_broker(
    certificate: &rcgen::Certificate,
    key: &KeyPair,
    clients: Option<&Authority>,
) -> MockBroker {
    let provider = Arc::new(chronik_base::io::net::tls::crypto_provider());
    let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |authority| {
        let mut roots = RootCertStore::empty();
        roots.add(authority.der().clone()).unwrap();
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone())
            .build()
            .unwrap()
    });
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        )
        .unwrap();
    MockBroker::start_with(
        Some(TlsAcceptor::from(Arc::new(config))),
        false,
        MockRequest::respond_with_metadata,
    )
    .await
}

type Log = Arc<Mutex<Vec<String>>>;

/// A broker that answers each SASL message with an error code and a message. Its log has these
/// messages, and the other requests. Sessions last for a minute.
async fn sasl_broker(verdict: fn(&[u8]) -> (i16, &'static str)) -> (MockBroker, Log) {
    let log = Log::default();
    let written = log.clone();
    let broker = MockBroker::start_with(None, true, move |request| {
        if request.api == SaslHandshakeRequest::API_KEY {
            written.lock().push("handshake".to_owned());
            request.respond::<SaslHandshakeRequest>(&SaslHandshakeResponse::default())
        } else if request.api == SaslAuthenticateRequest::API_KEY {
            let message = request.auth_bytes();
            written
                .lock()
                .push(String::from_utf8_lossy(&message).into_owned());
            let (error_code, answer) = verdict(&message);
            request.respond::<SaslAuthenticateRequest>(&message!(SaslAuthenticateResponse {
                error_code,
                auth_bytes: Bytes::from(answer),
                session_lifetime_ms: 60_000,
            }))
        } else {
            written.lock().push("metadata".to_owned());
            request.respond_with_metadata()
        }
    });
    (broker.await, log)
}

#[test]
fn a_wrong_property_is_named_and_no_secret_is_quoted() {
    let folder = tempfile::tempdir().unwrap();
    let jks = folder.path().join("store.jks");
    std::fs::write(&jks, [0xfe, 0xed, 0xfe, 0xed, 0]).unwrap();
    let authority = authority();
    let (tls, sasl) = (trusting(&authority), "security.protocol=SASL_PLAINTEXT\n");
    let chain = pem_property("ssl.certificate.pem", &issue(&authority, "a").0.pem());
    let other_key = pem_property("ssl.key.pem", &issue(&authority, "a").1.serialize_pem());
    for (text, why) in [
        (
            "security.protocol=TLS".to_owned(),
            "security.protocol: \"TLS\" is not",
        ),
        ("a=b\nc=\\user".to_owned(), "line 2"),
        (
            format!(
                "security.protocol=SSL\nssl.truststore.location={}",
                jks.display()
            ),
            "keytool",
        ),
        (
            format!(
                "security.protocol=SSL\nssl.ca.location={}.gone",
                jks.display()
            ),
            "store.jks.gone",
        ),
        (format!("{tls}{chain}"), "its key is missing"),
        (format!("{tls}{other_key}"), "its certificate is missing"),
        (
            format!("{tls}{chain}{other_key}"),
            "does not belong to the first certificate",
        ),
        (
            format!("{tls}{chain}ssl.key.location=-----BEGIN secret"),
            "path of a file",
        ),
        (
            format!("{tls}{chain}ssl.key.location=MII{}", "secret".repeat(20)),
            "path of a file",
        ),
        (
            format!(
                "{OAUTH}sasl.oauthbearer.token.endpoint.url=file:eyJ{}",
                "secret.".repeat(20)
            ),
            "path of a file",
        ),
        (format!("{tls}ssl.enabled.protocols=TLSv1.1"), "TLSv1.2"),
        (
            format!("{tls}enable.ssl.certificate.verification=false"),
            "always verified",
        ),
        (sasl.to_owned(), "sasl.mechanism: it is missing"),
        (
            format!("{sasl}sasl.mechanism=GSSAPI"),
            "GSSAPI is not supported",
        ),
        (
            format!("{sasl}sasl.mechanism=PLAIN\nsasl.password=secret"),
            "username is missing",
        ),
        (
            format!("{PLAIN}sasl.jaas.config=M required password=\"secret;"),
            "closing quote",
        ),
        (
            format!("{PLAIN}config.providers=env\nsasl.password=${{env:secret}}"),
            "config.providers",
        ),
        (OAUTH.to_owned(), "token.endpoint.url"),
        (
            format!("{OAUTH}sasl.oauthbearer.token.endpoint.url=http://127.0.0.1/"),
            "client.id",
        ),
    ] {
        let error = security(&text).err().expect(why).to_string();
        assert!(
            error.contains(why) && !error.contains("secret"),
            "{why}: {error}"
        );
    }
}

#[tokio::test]
async fn a_broker_needs_a_trusted_certificate_for_its_host() {
    let (ours, theirs) = (authority(), authority());
    let any_host = "ssl.endpoint.identification.algorithm=\n";
    let (certificate, key) = issue(&ours, "127.0.0.1");
    let broker = tls_broker(&certificate, &key, None).await;
    connect(&broker, &trusting(&ours)).await.unwrap();
    connect(
        &broker,
        &(trusting(&ours) + "ssl.enabled.protocols=TLSv1.2"),
    )
    .await
    .unwrap();
    assert_refused(&broker, &(trusting(&theirs) + any_host), "not trusted").await;

    let (certificate, key) = issue(&ours, "broker.example");
    let broker = tls_broker(&certificate, &key, None).await;
    assert_refused(&broker, &trusting(&ours), "for another host").await;
    connect(&broker, &(trusting(&ours) + any_host))
        .await
        .unwrap();

    let self_signed = tls_broker(ours.as_ref(), ours.key(), None).await;
    connect(&self_signed, &trusting(&ours)).await.unwrap();
    assert_refused(&self_signed, &trusting(&theirs), "not trusted").await;
}

#[tokio::test]
async fn a_server_whose_own_certificate_is_trusted_cannot_issue_one_for_another_host() {
    let params = CertificateParams::new(["broker.example".to_owned()]).unwrap();
    let holder = CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap();
    let (certificate, key) = issue(&holder, "127.0.0.1");
    let broker = tls_broker(&certificate, &key, None).await;
    assert_refused(&broker, &trusting(&holder), "not trusted").await;
}

#[tokio::test]
async fn an_expired_certificate_is_refused_even_if_it_is_in_the_trust_store() {
    let (mut params, key) = (
        CertificateParams::new(["127.0.0.1".to_owned()]).unwrap(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let certificate = params.self_signed(&key).unwrap();
    let trusted = format!(
        "security.protocol=SSL\n{}",
        pem_property("ssl.ca.pem", &certificate.pem())
    );
    assert_refused(
        &tls_broker(&certificate, &key, None).await,
        &trusted,
        "not valid",
    )
    .await;
}

#[tokio::test]
async fn a_refused_client_certificate_is_named() {
    let (ours, theirs) = (authority(), authority());
    let (certificate, key) = issue(&ours, "127.0.0.1");
    let broker = tls_broker(&certificate, &key, Some(&ours)).await;
    let with_certificate = |authority| {
        let (certificate, key) = issue(authority, "alice");
        trusting(&ours)
            + &pem_property("ssl.keystore.certificate.chain", &certificate.pem())
            + &pem_property("ssl.keystore.key", &key.serialize_pem())
    };
    connect(&broker, &with_certificate(&ours)).await.unwrap();
    assert_refused(
        &broker,
        &with_certificate(&theirs),
        "refuses this client's certificate",
    )
    .await;
    assert_refused(&broker, &trusting(&ours), "requires a client certificate").await;
}

#[tokio::test]
async fn another_protocol_is_named_but_a_closed_connection_alone_is_retried() {
    let ours = authority();
    let (certificate, key) = issue(&ours, "127.0.0.1");
    assert_refused(
        &tls_broker(&certificate, &key, None).await,
        "",
        "requires TLS",
    )
    .await;
    let open = MockBroker::start(MockRequest::respond_with_metadata).await;
    assert_refused(&open, &trusting(&ours), "has no TLS").await;
    assert_refused(&open, PLAIN, "has no SASL").await;

    let closing = |error_code: i16| {
        MockBroker::start_with(None, true, move |request| {
            if request.api != SaslHandshakeRequest::API_KEY {
                return Reaction::CloseConnection;
            }
            let mechanisms = vec!["SCRAM-SHA-512".into()];
            request.respond::<SaslHandshakeRequest>(&message!(SaslHandshakeResponse {
                error_code,
                mechanisms
            }))
        })
    };
    let (with_sasl, without_sasl) = (closing(33).await, closing(34).await);
    assert_refused(
        &with_sasl,
        "",
        "SASL_PLAINTEXT, sasl.mechanism=SCRAM-SHA-512",
    )
    .await;
    assert_refused(&with_sasl, PLAIN, "set sasl.mechanism to SCRAM-SHA-512").await;
    assert_refused(&without_sasl, PLAIN, "has no SASL").await;
    assert!(
        connect(&without_sasl, "")
            .await
            .err()
            .unwrap()
            .is_retriable()
    );
}

#[tokio::test]
async fn a_refused_password_is_not_sent_to_the_next_server() {
    let ((first, _), (second, log)) = (
        sasl_broker(|_| (58, "")).await,
        sasl_broker(|_| (0, "")).await,
    );
    let servers = format!("{},{}", first.address(), second.address());
    let connected =
        NetworkClient::connect_with(&servers, security(PLAIN).unwrap(), Arc::new(|_| ())).await;
    let error = connected.err().unwrap();
    assert!(
        !error.is_retriable() && error.to_string().contains("password of user alice"),
        "{error}"
    );
    assert!(log.lock().is_empty());
}

#[tokio::test]
async fn a_session_is_renewed_once_and_whole_even_if_the_request_is_dropped() {
    let (broker, log) = sasl_broker(|_| (0, "")).await;
    let client = connect(&broker, PLAIN).await.unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(50)).await;
    tokio::time::resume();
    assert!(client.metadata(None).now_or_never().is_none());
    let (connection, request) = (
        client.any_broker().await.unwrap(),
        MetadataRequest::default(),
    );
    tokio::try_join!(connection.send(&request), connection.send(&request)).unwrap();
    let login = ["handshake", "\0alice\0secret", "metadata"];
    assert_eq!(*log.lock(), [&login[..], &login, &["metadata"]].concat());
}

#[tokio::test]
async fn a_token_file_is_read_for_each_login() {
    let (broker, log) = sasl_broker(|message| match message {
        b"\x01" => (58, ""),
        b"n,,\x01auth=Bearer good\x01pool=a\x01\x01" => (0, ""),
        _ => (0, r#"{"status":"invalid_token"}"#),
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let properties = format!(
        "{OAUTH}sasl.oauthbearer.token.endpoint.url=file://{}\nsasl.jaas.config=M required extension_pool=a;",
        file.path().display()
    );
    assert_refused(&broker, &properties, "one token").await;
    std::fs::write(&file, "\u{feff}good\r\n").unwrap();
    let client = connect(&broker, &properties).await.unwrap();
    std::fs::write(&file, "bad").unwrap();
    client.reconnect();
    let error = client.metadata(None).await.unwrap_err();
    assert!(
        matches!(error, ClientError::Authentication { .. }),
        "{error}"
    );
    assert_eq!(log.lock().last().unwrap(), "\x01");
}

/// Answers one request of a client with the scope `a b`. Returns the request.
async fn serve_token(listener: &TcpListener, status: u16, body: &str) -> String {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut request = Vec::new();
    while !request.ends_with(b"grant_type=client_credentials&scope=a%20b") {
        assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
    }
    let response = format!(
        "HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await.unwrap();
    String::from_utf8(request).unwrap()
}

#[tokio::test]
async fn a_token_is_fetched_with_the_clients_credentials_and_used_again() {
    let (broker, log) = sasl_broker(|_| (0, "")).await;
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let properties = format!(
        "{OAUTH}sasl.oauthbearer.token.endpoint.url=http://{}/token\nsasl.jaas.config=M required clientId=id clientSecret=pw scope='a b';",
        server.local_addr().unwrap()
    );
    let attempt = async |status, body| {
        let both = async {
            tokio::join!(
                connect(&broker, &properties),
                serve_token(&server, status, body)
            )
        };
        tokio::time::timeout(Duration::from_secs(30), both)
            .await
            .unwrap()
    };
    let error = attempt(401, r#"{"error":"invalid_client"}"#)
        .await
        .0
        .err()
        .unwrap();
    assert!(
        !error.is_retriable() && error.to_string().contains("401, invalid_client"),
        "{error}"
    );
    assert!(attempt(503, "").await.0.err().unwrap().is_retriable());

    let (client, request) = attempt(200, r#"{"access_token":"t","expires_in":300}"#).await;
    assert!(
        request.starts_with("POST /token ") && request.contains("Basic aWQ6cHc="),
        "{request}"
    );
    let client = client.unwrap();
    drop(server);
    client.reconnect();
    client.metadata(None).await.unwrap();
    assert_eq!(
        log.lock()
            .iter()
            .filter(|it| it.contains("Bearer t\x01"))
            .count(),
        2
    );
}
