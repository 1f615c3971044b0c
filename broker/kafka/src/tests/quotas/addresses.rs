//! `connection_creation_rate`, with a real listener.

use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::network::handshake::Handshake;
use crate::tests::manual_handler::{self, frame, listening_port, with_timeout};

#[tokio::test]
async fn a_connection_beyond_the_quota_of_its_address_is_held_and_closed() {
    // In such a long window, the quota stays exceeded however slow the test is.
    let test = TestBroker::with(&[("quota.window.num", "1000")]);
    let (entity, key) = ([("ip", Some("127.0.0.1"))], "connection_creation_rate");
    test.set_quota(&entity, key, Some(1.0));
    let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let throttler = &test.broker.throttler;
    assert!((0..2000).any(|_| throttler.admit_connection(local.ip()).is_err()));

    let port = listening_port(Handshake::plaintext());
    let (addr, stop) = (port.local_addr(), CancellationToken::new());
    let (broker, metrics) = (Arc::clone(&test.broker), Arc::default());
    let serving = crate::serve(vec![port], broker, 10, None, metrics, stop.clone());
    let clients = async {
        let ask_for_versions = async || {
            let stream = TcpStream::connect(addr).await.unwrap();
            let mut client = manual_handler::Client { stream };
            client
                .send(&frame(api_spec::API_VERSIONS_KEY, 0, 7, b""))
                .await;
            client
        };
        let since = Instant::now();
        ask_for_versions().await.wait_for_close().await;
        assert!(since.elapsed() >= SECOND);
        test.set_quota(&entity, key, None);
        assert_eq!(ask_for_versions().await.response().await.0, 7);
        stop.cancel();
    };
    let (served, ()) = with_timeout(async { tokio::join!(serving, clients) }).await;
    served.unwrap();
}
