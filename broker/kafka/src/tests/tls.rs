//! Listeners with TLS: which clients are accepted, their principals, and renewed certificates.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::net::tls::acceptor::ReloadingAcceptor;
use chronik_base::io::net::tls::testing::{Authority, write};
use chronik_base::io::pem;
use chronik_config::{ListenerConfig, load};
use rcgen::{CertificateParams, DistinguishedName, DnType, date_time_ymd};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::manual_handler::{
    ECHO, LARGE_RESPONSE, LARGE_RESPONSE_BYTES, Server, frame, with_timeout,
};
use crate::network::handshake::Handshake;
use crate::network::limits::ConnectionLimits;

/// A CA, and a directory with the files of a listener whose certificate it has signed.
struct Fixture {
    authority: Authority,
    dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let (authority, dir) = (Authority::new(), TempDir::new().unwrap());
        write(dir.path(), "store.pem", &issue(&authority, "broker", 2100));
        write(dir.path(), "ca.pem", &authority.pem());
        Self { authority, dir }
    }

    fn config(&self, settings: &[(&str, &str)]) -> ListenerConfig {
        let file = |name| self.dir.path().join(name).display().to_string();
        let (store, trusted) = (file("store.pem"), file("ca.pem"));
        let base = [
            ("listeners", "SSL://:0"),
            ("ssl.keystore.location", &store),
            ("ssl.truststore.location", &trusted),
        ];
        let all = base.iter().chain(settings);
        let all = all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        load(None, [], all).unwrap().listeners.remove(0)
    }

    async fn server(&self, limits: ConnectionLimits, settings: &[(&str, &str)]) -> Server {
        Server::with_handshake(
            limits,
            Handshake::open(&self.config(settings)).await.unwrap(),
        )
    }

    /// Returns the principal of a client, or why it is refused.
    async fn principal(&self, settings: &[(&str, &str)], client: Option<&str>) -> String {
        let handshake = Handshake::open(&self.config(settings)).await.unwrap();
        let (server, _client) = exchange(&self.authority, client, async |stream, peer| {
            handshake
                .run(stream, peer)
                .await
                .map(|(_, session, _)| session.principal)
        })
        .await;
        server.map_or_else(
            |reason| reason.to_string(),
            |principal| principal.to_string(),
        )
    }
}

/// Returns a key and a certificate for `localhost`, which expires in the given year.
fn issue(authority: &Authority, name: &str, year: i32) -> String {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::OrganizationName, "Shop");
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(year, 1, 1);
    let (certificate, key) = authority.sign(&params);
    key + &certificate
}

async fn connect(
    addr: SocketAddr,
    trusted: &Authority,
    own: Option<&str>,
) -> io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pem::certificates(trusted.pem().as_bytes()).unwrap());
    let provider = Arc::new(chronik_base::io::net::tls::crypto_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.unwrap().with_root_certificates(roots);
    let config = match own.map(str::as_bytes) {
        Some(own) => builder
            .with_client_auth_cert(
                pem::certificates(own).unwrap(),
                pem::private_key(own).unwrap(),
            )
            .unwrap(),
        None => builder.with_no_client_auth(),
    };
    let name = ServerName::try_from("localhost").unwrap();
    let stream = TcpStream::connect(addr).await?;
    with_timeout(TlsConnector::from(Arc::new(config)).connect(name, stream)).await
}

/// Runs `accept` for one client, which closes its connection after its side of the handshake.
async fn exchange<T>(
    trusted: &Authority,
    own: Option<&str>,
    accept: impl AsyncFnOnce(TcpStream, SocketAddr) -> T,
) -> (T, io::Result<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let server = async {
        let (stream, peer) = listener.accept().await.unwrap();
        accept(stream, peer).await
    };
    let client = async {
        let mut stream = connect(addr, trusted, own).await?;
        stream.shutdown().await?;
        drop(stream.read_to_end(&mut Vec::new()).await);
        Ok(())
    };
    tokio::join!(server, client)
}

async fn echo(client: &mut TlsStream<TcpStream>, body: &[u8]) -> io::Result<()> {
    client.write_all(&frame(ECHO, 0, 1, body)).await?;
    client.flush().await?;
    let mut response = vec![0; 8 + body.len()];
    with_timeout(client.read_exact(&mut response)).await?;
    assert!(response[8..] == *body);
    Ok(())
}

#[tokio::test]
async fn a_client_is_the_subject_of_its_certificate() {
    let fixture = Fixture::new();
    let alice = issue(&fixture.authority, "Alice", 2100);
    let expired = issue(&fixture.authority, "Alice", 2001);
    let foreign = issue(&Authority::new(), "Alice", 2100);
    let rule = "RULE:CN=(.*),O=Shop/$1/L";
    for (client_auth, rules, client, expected) in [
        ("none", "DEFAULT", Some(&alice), "User:ANONYMOUS"),
        ("requested", "DEFAULT", None, "User:ANONYMOUS"),
        ("requested", "DEFAULT", Some(&alice), "User:CN=Alice,O=Shop"),
        (
            "requested",
            "DEFAULT",
            Some(&foreign),
            "is not signed by a trusted authority",
        ),
        (
            "required",
            "DEFAULT",
            None,
            "the client sent no certificate",
        ),
        (
            "required",
            "DEFAULT",
            Some(&expired),
            "the client's certificate has expired",
        ),
        ("required", rule, Some(&alice), "User:alice"),
        (
            "required",
            "RULE:CN=(.*),O=Bank/$1/",
            Some(&alice),
            "certificate, \"CN=Alice,O=Shop\"",
        ),
    ] {
        let settings = [
            ("ssl.client.auth", client_auth),
            ("ssl.principal.mapping.rules", rules),
        ];
        let outcome = fixture
            .principal(&settings, client.map(String::as_str))
            .await;
        assert!(outcome.ends_with(expected), "{settings:?}: {outcome}");
    }
}

#[tokio::test]
async fn a_refused_client_reads_the_alert_although_it_has_sent_a_request() {
    let fixture = Fixture::new();
    let server = fixture
        .server(
            ConnectionLimits::default(),
            &[("ssl.client.auth", "required")],
        )
        .await;
    let expired = issue(&fixture.authority, "alice", 2001);
    let mut client = connect(server.addr, &fixture.authority, Some(&expired))
        .await
        .unwrap();
    let error = echo(&mut client, &vec![0; 20_000]).await.unwrap_err();
    assert!(error.to_string().contains("CertificateExpired"), "{error}");
}

#[tokio::test]
async fn a_plaintext_client_gets_no_alert() {
    let fixture = Fixture::new();
    let server = fixture.server(ConnectionLimits::default(), &[]).await;
    let mut client = server.client().await;
    client.send(&frame(ECHO, 0, 1, b"")).await;
    client.wait_for_close().await;
}

#[tokio::test]
async fn large_requests_and_responses_arrive_whole_with_each_version() {
    let fixture = Fixture::new();
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let settings = [("ssl.enabled.protocols", protocol)];
        let server = fixture.server(ConnectionLimits::default(), &settings).await;
        let mut client = connect(server.addr, &fixture.authority, None)
            .await
            .unwrap();
        let version = format!("{:?}", client.get_ref().1.protocol_version().unwrap());
        assert_eq!(version, protocol.replace('.', "_"));
        let body: Vec<u8> = (0..1_000_000).map(|index| (index % 251) as u8).collect();
        echo(&mut client, &body).await.unwrap();
        client
            .write_all(&frame(LARGE_RESPONSE, 0, 2, b""))
            .await
            .unwrap();
        let mut response = vec![0; 8 + LARGE_RESPONSE_BYTES];
        with_timeout(client.read_exact(&mut response))
            .await
            .unwrap();
        echo(&mut client, b"last").await.unwrap();
    }
}

#[tokio::test]
async fn clients_that_send_nothing_do_not_keep_others_out() {
    let fixture = Fixture::new();
    for (max_connections, max_pending_connections) in [(4, usize::MAX), (usize::MAX, 3)] {
        let limits = ConnectionLimits {
            max_connections,
            max_pending_connections,
            ..ConnectionLimits::default()
        };
        let server = fixture.server(limits, &[]).await;
        let mut first = connect(server.addr, &fixture.authority, None)
            .await
            .unwrap();
        echo(&mut first, b"before").await.unwrap();
        let mut silent = Vec::new();
        for _ in 0..3 {
            silent.push(server.client().await);
        }
        server.wait_for_connections(4).await;
        let mut last = connect(server.addr, &fixture.authority, None)
            .await
            .unwrap();
        echo(&mut last, b"in").await.unwrap();
        echo(&mut first, b"after").await.unwrap();
        silent[0].wait_for_close().await;
        // Only one has made room. It is counted a moment after its socket is closed.
        server.wait_for_connections(4).await;
    }
}

#[tokio::test]
async fn only_good_files_replace_those_in_use() {
    let fixture = Fixture::new();
    let dir: &Path = fixture.dir.path();
    let config = fixture
        .config(&[("ssl.client.auth", "required")])
        .tls
        .unwrap();
    let acceptor = ReloadingAcceptor::open(config.acceptor).await.unwrap();
    let (old, new) = (&fixture.authority, &Authority::new());
    let connects = async |trusted: &Authority, signer: &Authority| {
        let own = issue(signer, "alice", 2100);
        let accept = async |stream, _| acceptor.accept(stream).await.is_ok();
        exchange(trusted, Some(&own), accept).await.0
    };
    assert_eq!(acceptor.reload().await, Ok(false));

    let (one, other) = (issue(new, "broker", 2100), issue(new, "broker", 2100));
    let mark = "-----BEGIN CERTIFICATE";
    let mixed = one[..one.find(mark).unwrap()].to_owned() + &other[other.find(mark).unwrap()..];
    for (content, reason) in [
        (one[..one.len() - 100].to_owned(), "an END line is missing"),
        (mixed, "the key does not belong to the first certificate"),
        (issue(new, "broker", 2001), "the certificate has expired"),
    ] {
        write(dir, "store.pem", &content);
        let error = acceptor.reload().await.unwrap_err().to_string();
        assert!(
            error.contains("store.pem") && error.contains(reason),
            "{error}"
        );
        assert!(connects(old, old).await);
    }

    write(dir, "store.pem", &one);
    assert_eq!(acceptor.reload().await, Ok(true));
    assert!(connects(new, old).await && !connects(old, old).await);
    write(dir, "ca.pem", &new.pem());
    assert_eq!(acceptor.reload().await, Ok(true));
    assert!(connects(new, new).await && !connects(new, old).await);
}

#[tokio::test]
async fn a_damaged_trust_store_is_not_taken_but_a_new_certificate_is() {
    let (fixture, new) = (Fixture::new(), Authority::new());
    let config = fixture.config(&[("ssl.client.auth", "required")]);
    let acceptor = ReloadingAcceptor::open(config.tls.unwrap().acceptor);
    let acceptor = acceptor.await.unwrap();
    write(
        fixture.dir.path(),
        "store.pem",
        &issue(&new, "broker", 2100),
    );
    write(fixture.dir.path(), "ca.pem", &new.pem()[..100]);
    let error = acceptor.reload().await.unwrap_err().to_string();
    assert!(
        error.contains("ca.pem") && error.contains("stays in use"),
        "{error}"
    );
    let alice = issue(&fixture.authority, "alice", 2100);
    let accept = async |stream, _| acceptor.accept(stream).await.is_ok();
    assert!(exchange(&new, Some(&alice), accept).await.0);
}

#[tokio::test]
async fn a_listener_is_not_opened_without_the_trust_store_for_its_key_set() {
    let fixture = Fixture::new();
    for (file, is_opened) in [("ca.pem", true), ("missing.pem", false)] {
        let jaas = format!(
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.location=\"{}\";",
            fixture.dir.path().join(file).display()
        );
        let config = fixture.config(&[
            ("listeners", "SASL_SSL://:0"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            (
                "sasl.oauthbearer.jwks.endpoint.url",
                "https://127.0.0.1:1/keys",
            ),
            ("sasl.oauthbearer.expected.issuer", "issuer"),
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("sasl.jaas.config", &jaas),
        ]);
        match Handshake::open(&config).await {
            Ok(_) => assert!(is_opened),
            Err(error) => assert!(!is_opened && error.to_string().contains(file), "{error}"),
        }
    }
}
