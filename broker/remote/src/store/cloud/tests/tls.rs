//! The real transport, against a server with TLS on 127.0.0.1.

use chronik_base::io::disk::real::RealDisk;
use chronik_base::io::net::tls::testing::Authority;
use chronik_base::io::pem;
use chronik_base::io::rng::Rng;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

/// Answers each request with the object `x`, and returns its port.
async fn serve(authority: &Authority) -> u16 {
    let params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = authority.sign(&params);
    let provider = Arc::new(chronik_base::io::net::tls::crypto_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            pem::certificates(certificate.as_bytes()).unwrap(),
            pem::private_key(key.as_bytes()).unwrap(),
        );
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let Ok(stream) = acceptor.accept(socket).await else {
                continue;
            };
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nConnection: close\r\n\r\nx";
            stream.write_all(answer).await.unwrap();
            stream.flush().await.unwrap();
        }
    });
    port
}

#[tokio::test]
async fn the_store_must_have_a_certificate_from_the_ca_in_the_file_as_it_is_now() {
    let (right, wrong) = (Authority::new(), Authority::new());
    let endpoint = format!("https://127.0.0.1:{}", serve(&right).await);
    let cloud = Cloud::with_files(S3_KEYS);
    let open = || {
        let config = store_config(&[
            ("url", "s3://bucket"),
            ("endpoint", &endpoint),
            ("credentials", "keys"),
            ("keys.dir", &cloud.path("")),
            ("ca.file", &cloud.path("ca.crt")),
        ]);
        let StoreLocation::Cloud(location) = &config.location else {
            panic!("it is a cloud");
        };
        let environment = Environment {
            reload_interval: Duration::ZERO,
            ..Environment::of_process()
        };
        CloudStore::open_in(&config.url, location, environment)
    };
    let refusal = open().err().unwrap().to_string();
    assert!(refusal.contains("chronik.remote.ca.file"), "{refusal}");

    std::fs::write(cloud.path("ca.crt"), wrong.pem()).unwrap();
    let store = Store::new(Arc::new(open().unwrap()), StoreOptions::default());
    let error = store.get("a", 1).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Denied, "{error}");
    std::fs::write(cloud.path("ca.crt"), right.pem()).unwrap();
    assert_eq!(store.get("a", 1).await.unwrap(), "x");
}

#[tokio::test]
async fn a_server_without_tls_is_named_as_the_cause() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        // They stay open, so that the client reads the response and not a reset.
        let mut sockets = Vec::new();
        loop {
            let (mut socket, _) = listener.accept().await.unwrap();
            let response = b"HTTP/1.1 400 Bad Request\r\n\r\n";
            socket.write_all(response).await.unwrap();
            sockets.push(socket);
        }
    });
    let cloud = Cloud::with_files(S3_KEYS);
    std::fs::write(cloud.path("ca.crt"), Authority::new().pem()).unwrap();
    let config = store_config(&[
        ("url", "s3://bucket"),
        ("endpoint", &endpoint),
        ("credentials", "keys"),
        ("keys.dir", &cloud.path("")),
        ("ca.file", &cloud.path("ca.crt")),
    ]);
    let store = Store::open(&config, Arc::new(RealDisk), Rng::seeded(1)).unwrap();
    let error = store.get("a", 1).await.unwrap_err().to_string();
    assert!(error.contains("must begin with http://"), "{error}");
}

#[tokio::test]
async fn a_proxy_gets_only_the_address_of_the_store_and_passes_tls_on() {
    let authority = Authority::new();
    let server = format!("127.0.0.1:{}", serve(&authority).await);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = format!("http://{}", listener.local_addr().unwrap());
    let (target, (seen, mut request)) = (server.clone(), tokio::sync::oneshot::channel());
    tokio::spawn(async move {
        let (socket, _) = listener.accept().await.unwrap();
        let (mut client, mut head) = (BufReader::new(socket), String::new());
        while client.read_line(&mut head).await.unwrap() > 2 {}
        seen.send(head).unwrap();
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let mut server = tokio::net::TcpStream::connect(target).await.unwrap();
        // Either side may close first.
        drop(tokio::io::copy_bidirectional(&mut client, &mut server).await);
    });
    let cloud = Cloud::with_files(S3_KEYS);
    std::fs::write(cloud.path("ca.crt"), authority.pem()).unwrap();
    let config = store_config(&[
        ("url", "s3://bucket"),
        ("endpoint", &format!("https://{server}")),
        ("proxy", &proxy),
        ("credentials", "keys"),
        ("keys.dir", &cloud.path("")),
        ("ca.file", &cloud.path("ca.crt")),
    ]);
    let store = Store::open(&config, Arc::new(RealDisk), Rng::seeded(1)).unwrap();
    assert_eq!(store.get("a", 1).await.unwrap(), "x");
    let expected = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n\r\n");
    assert_eq!(request.try_recv(), Ok(expected));
}
