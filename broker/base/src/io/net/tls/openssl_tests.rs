//! Handshakes with the kinds of certificates that OpenSSL makes.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::version::{TLS12, TLS13};
use rustls::{SignatureScheme, SupportedProtocolVersion};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::CertificateSource;
use super::acceptor::{AcceptorConfig, ClientAuth, ReloadingAcceptor};
use super::testing::{are_installed, run_tools};
use super::trust::{ServerVerifier, TrustStore};
use crate::io::keystore::StoreSource;
use crate::testing::skip;

/// What `openssl s_client` signs with. Its default differs between systems.
const SCHEMES: &str =
    "ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:RSA-PSS+SHA256:rsa_pss_pss_sha256:ed448";
const LEAF: &str = "basicConstraints=CA:FALSE";

/// A directory with `NAME.crt` and `NAME.key` for each name. `ca` has issued `server`.
struct Files(TempDir);

impl Files {
    fn new(script: &str) -> Option<Self> {
        if !are_installed(&["openssl"]) {
            skip("it needs openssl");
            return None;
        }
        let files = Self(TempDir::new().unwrap());
        files.run(&format!(
            "ec P-256 ca; root ca; ec P-256 server; issue server ca {LEAF}\n{script}"
        ));
        Some(files)
    }

    fn run(&self, script: &str) {
        run_tools(self.0.path(), script);
    }

    fn file(&self, name: &str, ending: &str) -> StoreSource {
        StoreSource::file(self.0.path().join(format!("{name}.{ending}")))
    }

    fn own(&self, name: &str) -> CertificateSource {
        CertificateSource {
            chain: self.file(name, "crt"),
            key: self.file(name, "key"),
        }
    }

    /// With `ssl.client.auth=requested`.
    fn config(
        &self,
        own: &str,
        trusted: &str,
        version: &'static SupportedProtocolVersion,
    ) -> AcceptorConfig {
        AcceptorConfig {
            client_auth: Some(ClientAuth {
                truststore: self.file(trusted, "crt"),
                required: false,
            }),
            protocols: vec![version],
            ..AcceptorConfig::new(self.own(own))
        }
    }

    /// Connects with `openssl s_client`. Returns whether the server has got a certificate, or its error.
    async fn accept_openssl(
        &self,
        config: AcceptorConfig,
        own: &str,
        trusted: &str,
    ) -> Result<bool, String> {
        let acceptor = ReloadingAcceptor::open(config).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let arguments = format!(
            "s_client -connect {} -cert {own}.crt -key {own}.key -cert_chain {own}.crt -CAfile {trusted}.crt \
             -verify_return_error -purpose any -auth_level 0 -cipher DEFAULT@SECLEVEL=0 -client_sigalgs {SCHEMES}",
            listener.local_addr().unwrap()
        );
        let mut command = tokio::process::Command::new("openssl");
        command
            .current_dir(self.0.path())
            .args(arguments.split(' '));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut client = command.kill_on_drop(true).spawn().unwrap();
        let _open = client.stdin.take();
        let stream = tokio::select! {
            accepted = listener.accept() => accepted.unwrap().0,
            status = client.wait() => panic!("{arguments}: {status:?}"),
        };
        let stream = acceptor
            .accept(stream)
            .await
            .map_err(|why| why.to_string())?;
        Ok(stream.get_ref().1.peer_certificates().is_some())
    }

    /// Connects to the host `host` with Chronik's client. Returns the certificate that the server has got.
    async fn connect(
        &self,
        acceptor: &ReloadingAcceptor,
        [own, trusted, host]: [&str; 3],
    ) -> Result<Option<CertificateDer<'static>>, String> {
        let verifier = ServerVerifier {
            trust: Arc::new(TrustStore::load(&self.file(trusted, "crt")).unwrap()),
            checks_host_name: true,
        };
        let own = self.own(own).load().unwrap().for_client();
        let client = verifier
            .client_builder(rustls::ALL_VERSIONS)
            .with_client_cert_resolver(own);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let (client, server) = tokio::join!(
            TlsConnector::from(Arc::new(client)).connect(host.to_owned().try_into().unwrap(), near),
            acceptor.accept(listener.accept().await.unwrap().0)
        );
        let server = match (client, server) {
            (Ok(_), Ok(server)) => server,
            (client, server) => {
                return Err(format!(
                    "{:?} {:?}",
                    client.err(),
                    server.err().map(|it| it.to_string())
                ));
            }
        };
        Ok(server
            .get_ref()
            .1
            .peer_certificates()
            .map(|it| it[0].clone()))
    }
}

const RSA: &str = "openssl genpkey -algorithm RSA -out rsa.key";
const PSS: &str = "-sigopt rsa_padding_mode:pss";

/// Each case makes `localhost`, and the `issuer` that vouches for it.
fn accepted_kinds() -> Vec<String> {
    let issued = |keys: &str, extensions: &str, options: &str| {
        format!("{keys}; root issuer; issue localhost issuer '{extensions}' {options}")
    };
    let (p256, rsa) = (
        "ec P-256 issuer; ec P-256 localhost",
        "cp rsa.key issuer.key; ec P-256 localhost",
    );
    vec![
        issued(p256, "", ""),
        issued("ec P-256 issuer; ec P-521 localhost", LEAF, ""),
        issued("ec P-521 issuer; ec P-384 localhost", LEAF, "-sha256"),
        issued("ec P-521 issuer; ec P-256 localhost", LEAF, "-sha384"),
        issued("ec P-521 issuer; ec P-256 localhost", "", "-sha512"),
        issued("ec P-384 issuer; ec P-256 localhost", LEAF, "-sha512"),
        issued(p256, LEAF, "-sha512"),
        issued(rsa, LEAF, PSS),
        issued(
            rsa,
            "",
            &format!("{PSS} -sha512 -sigopt rsa_pss_saltlen:20"),
        ),
        issued(
            rsa,
            LEAF,
            &format!("{PSS} -sha384 -sigopt rsa_pss_saltlen:digest"),
        ),
        issued("cp pss.key issuer.key; cp rsa.key localhost.key", LEAF, ""),
        issued(p256, "certificatePolicies=critical,1.2.3.4", ""),
        issued(p256, "extendedKeyUsage=anyExtendedKeyUsage", ""),
        "ec P-256 localhost; root localhost; cp localhost.crt issuer.crt".to_owned(),
    ]
}

#[tokio::test]
async fn certificates_that_kafka_accepts_work_but_not_with_another_issuer_or_after_a_change() {
    let Some(files) = Files::new(&format!(
        "{RSA}; openssl genpkey -algorithm RSA-PSS -out pss.key"
    )) else {
        return;
    };
    for kind in accepted_kinds() {
        files.run(&kind);
        let own = files.own("localhost").load().expect(&kind);
        for version in [&TLS12, &TLS13] {
            let config = files.config("localhost", "issuer", version);
            let accepted = files
                .accept_openssl(config.clone(), "localhost", "issuer")
                .await;
            assert_eq!(accepted, Ok(true), "{kind} {version:?}");
            let acceptor = ReloadingAcceptor::open(config).await.unwrap();
            let shown = files
                .connect(&acceptor, ["localhost", "issuer", "localhost"])
                .await;
            assert_eq!(
                shown,
                Ok(Some(own.certificate().clone())),
                "{kind} {version:?}"
            );
        }

        files.run("openssl x509 -in localhost.crt -outform der -out changed.crt; cp localhost.key changed.key");
        let path = files.0.path().join("changed.crt");
        let mut der = std::fs::read(&path).unwrap();
        let subject = der.windows(9).rposition(|it| it == b"localhost").unwrap();
        der[subject] = b'v';
        std::fs::write(path, der).unwrap();
        for (own, trusted) in [("changed", "issuer"), ("localhost", "ca")] {
            let acceptor = ReloadingAcceptor::open(files.config("server", trusted, &TLS13))
                .await
                .unwrap();
            let error = files
                .connect(&acceptor, [own, "ca", "server"])
                .await
                .expect_err(&kind);
            assert!(
                error.contains("the client's certificate"),
                "{kind}: {error}"
            );
        }
    }
}

#[tokio::test]
async fn a_key_that_is_only_for_pss_works_with_tls_1_3() {
    let Some(files) = Files::new(&format!(
        "openssl genpkey -algorithm RSA-PSS -out pss.key; issue pss ca {LEAF}"
    )) else {
        return;
    };
    let config = files.config("pss", "ca", &TLS13);
    assert_eq!(
        files.accept_openssl(config.clone(), "pss", "ca").await,
        Ok(true)
    );
    let acceptor = ReloadingAcceptor::open(config).await.unwrap();
    assert!(
        files
            .connect(&acceptor, ["pss", "ca", "pss"])
            .await
            .unwrap()
            .is_some()
    );

    let acceptor = ReloadingAcceptor::open(files.config("server", "ca", &TLS12))
        .await
        .unwrap();
    let error = files
        .connect(&acceptor, ["pss", "ca", "server"])
        .await
        .unwrap_err();
    assert!(
        error.contains("no client certificate whose key is RSA-PSS"),
        "{error}"
    );
    let error = ReloadingAcceptor::open(AcceptorConfig::new(files.own("pss")))
        .await
        .err()
        .unwrap();
    assert!(
        error.to_string().contains("ssl.enabled.protocols=TLSv1.3"),
        "{error}"
    );
}

#[tokio::test]
async fn a_client_with_what_is_not_supported_is_refused_in_words_and_is_not_anonymous() {
    let Some(files) = Files::new("") else {
        return;
    };
    let with = |extensions: &str| format!("ec P-256 a; issue a ca '{extensions}'");
    for (script, cause) in [
        ("openssl genpkey -algorithm ED448 -out a.key; issue a ca ''".to_owned(), "key that is Ed448"),
        (
            "openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:1024 -out a.key; issue a ca ''".to_owned(),
            "key that is RSA of 1024 bits",
        ),
        (with("") + " -sha1", "signed with ECDSA with SHA-1"),
        (with("") + " -days -1", "has expired"),
        (with("extendedKeyUsage=serverAuth"), "is not for this use"),
        (with("certificatePolicies=critical,1.2.3\\n1.2.3.4=critical,ASN1:NULL"), "critical extension"),
        (with("policyConstraints=critical,requireExplicitPolicy:0"), "critical extension"),
        (with("basicConstraints=CA:TRUE"), "is that of a CA"),
        (
            "ec P-256 b; issue b ca ''; ec P-256 a; issue a b ''; cat b.crt >>a.crt".to_owned(),
            "not signed by a trusted authority",
        ),
    ] {
        files.run(&script);
        let error = files.accept_openssl(files.config("server", "ca", &TLS13), "a", "ca").await;
        assert!(error.as_ref().is_err_and(|it| it.contains(cause)), "{cause}: {error:?}");
    }
}

#[tokio::test]
async fn keys_that_are_not_supported_are_named_at_the_start() {
    let Some(files) = Files::new("") else {
        return;
    };
    let mut error = String::new();
    for (key, name) in [
        ("ec secp256k1 a", "EC with secp256k1"),
        ("openssl genpkey -algorithm ED448 -out a.key", "Ed448"),
        ("openssl dsaparam -genkey -noout -out a.key 1024", "DSA"),
        (
            "openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:1024 -out a.key",
            "RSA of 1024 bits",
        ),
    ] {
        files.run(&format!("{key}; root a"));
        for (own, trusted) in [("server", "a"), ("a", "ca")] {
            let opened = ReloadingAcceptor::open(files.config(own, trusted, &TLS13)).await;
            error = opened.err().expect(name).to_string();
            assert!(
                error.contains("a.crt: ") && error.contains(&format!("key is {name},")),
                "{error}"
            );
        }
    }
    let (_, command) = error.split_once(" with: ").unwrap();
    files.run(&format!(
        "{command} -subj /CN=a; mv key.pem a.key; openssl x509 -req -in request.csr -CA ca.crt -CAkey ca.key -out a.crt"
    ));
    assert!(files.own("a").load().is_ok());
}

#[test]
fn an_ec_key_without_its_public_part_must_still_belong_to_the_certificate() {
    let Some(files) = Files::new("") else {
        return;
    };
    for curve in ["P-256", "P-384", "P-521"] {
        files.run(&format!(
            "for name in a b; do ec {curve} $name; root $name; openssl ec -in $name.key -no_public -out $name.bare; done"
        ));
        let load = |key| {
            let (chain, key) = (files.file("a", "crt"), files.file(key, "bare"));
            CertificateSource { chain, key }
                .load()
                .map(drop)
                .map_err(|why| why.to_string())
        };
        assert_eq!(load("a"), Ok(()), "{curve}");
        assert!(
            load("b").unwrap_err().contains("does not belong"),
            "{curve}"
        );
    }
}

#[test]
fn a_client_fails_rather_than_go_on_without_its_certificate() {
    use rustls::client::ResolvesClientCert as _;
    let Some(files) = Files::new("ec P-521 a; root a") else {
        return;
    };
    let offered = [SignatureScheme::ECDSA_NISTP256_SHA256];
    let own = files.own("a").load().unwrap().for_client();
    let signer = own
        .resolve(&[], &offered)
        .unwrap()
        .key
        .choose_scheme(&offered);
    let error = signer.unwrap().sign(b"").unwrap_err().to_string();
    assert!(
        error.contains("no client certificate whose key is EC with P-521"),
        "{error}"
    );
}

#[tokio::test]
async fn a_common_name_is_a_host_name_only_without_alternative_names_and_name_constraints() {
    let Some(files) = Files::new(
        "ec P-256 named; issue named ca subjectAltName=DNS:other
         ec P-256 narrow; root narrow -addext 'nameConstraints=permitted;DNS:example'
         ec P-256 outside; issue outside narrow ''
         ec P-256 middle; issue middle ca 'basicConstraints=CA:TRUE\\nnameConstraints=permitted;DNS:example'
         ec P-256 below; issue below middle ''; cat middle.crt >>below.crt",
    ) else {
        return;
    };
    for (server, trusted, host, is_accepted) in [
        ("server", "ca", "SERVER", true),
        ("server", "ca", "other", false),
        ("named", "ca", "other", true),
        ("named", "ca", "named", false),
        ("outside", "narrow", "outside", false),
        ("below", "ca", "below", false),
    ] {
        let acceptor = ReloadingAcceptor::open(files.config(server, "ca", &TLS13))
            .await
            .unwrap();
        match files.connect(&acceptor, ["server", trusted, host]).await {
            Ok(_) => assert!(is_accepted, "{server} {host}"),
            Err(error) => assert!(
                !is_accepted && error.contains("NotValidForName"),
                "{server} {host}: {error}"
            ),
        }
    }
}

#[tokio::test]
async fn stores_with_passwords_are_reloaded() {
    let export = |own: &str, trusted: &str, password: &str| {
        format!(
            "openssl pkcs12 -export -in {own}.crt -inkey {own}.key -passout pass:{password} -out own.p12
             openssl pkcs12 -export -nokeys -in {trusted}.crt -passout pass:{password} -out trust.p12"
        )
    };
    let Some(files) = Files::new(&format!(
        "ec P-256 new; root new; {}",
        export("server", "ca", "a")
    )) else {
        return;
    };
    let own = files.file("own", "p12").with_key_passwords(Some("a"), None);
    let (chain, key) = (own.clone(), own);
    let mut config = AcceptorConfig::new(CertificateSource { chain, key });
    config.client_auth = Some(ClientAuth {
        truststore: files.file("trust", "p12").with_password(Some("a")),
        required: true,
    });
    let acceptor = ReloadingAcceptor::open(config).await.unwrap();
    assert_eq!(acceptor.reload().await, Ok(false));
    files.run(&export("new", "new", "b"));
    let error = acceptor.reload().await.unwrap_err().to_string();
    assert!(
        error.contains("ssl.keystore.password is wrong")
            && error.contains("ssl.truststore.password is wrong")
    );
    assert!(
        files
            .connect(&acceptor, ["server", "ca", "server"])
            .await
            .is_ok()
    );
    files.run(&export("new", "new", "a"));
    assert_eq!(acceptor.reload().await, Ok(true));
    assert!(
        files
            .connect(&acceptor, ["new", "new", "new"])
            .await
            .is_ok()
    );
    assert!(
        files
            .connect(&acceptor, ["server", "new", "new"])
            .await
            .is_err()
    );
}

#[tokio::test]
async fn a_slow_client_has_ten_seconds() {
    let Some(files) = Files::new("") else {
        return;
    };
    let acceptor = ReloadingAcceptor::open(files.config("server", "ca", &TLS13))
        .await
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    client.write_all(&[0x16]).await.unwrap();
    let (stream, _) = listener.accept().await.unwrap();
    tokio::time::pause();
    let start = tokio::time::Instant::now();
    assert!(acceptor.accept(stream).await.is_err());
    assert!(start.elapsed() >= Duration::from_secs(10));
}
