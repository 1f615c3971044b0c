//! The first login of a connection, and what a client can do before it.

use kafka_wire::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, MetadataResponse,
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeResponse,
};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep};

use super::client::{error, handshake_request, token_request};
use super::*;
use crate::api_spec::{API_VERSIONS_KEY, APIS, SASL_HANDSHAKE_KEY};
use crate::authentication::login::{
    LOGIN_TIMEOUT, MAX_LARGE_FRAMES, SMALL_FRAME_BYTES, TIME_TO_READ_ERROR,
};

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

#[tokio::test(start_paused = true)]
async fn the_right_password_opens_a_session_that_does_not_expire() {
    let listener = TestListener::start(config(None)).await;
    for mechanism in MECHANISMS {
        let mut client = listener.connect();
        let versions: ApiVersionsResponse = client.call(&ApiVersionsRequest::default(), 2).await;
        assert!(versions.api_keys.iter().any(|it| it.api_key == 36));
        let done = client.login(mechanism, "alice", "secret").await;
        assert_eq!((done.error_code, done.session_lifetime_ms), (0, 0));
        assert_eq!(client.handshake(mechanism).await.error_code, 34);
        assert_eq!(client.token("").await.error_code, 34);
        client.assert_served().await;
        client.stream.shutdown().await.unwrap();
        assert_eq!(client.closed().await, "User:alice: closed by the client");
        listener.assert_metric(&format!(
            r#"kafka_authentications_total{{listener="TEST",mechanism="{mechanism}",result="success"}} 1"#
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_password_and_an_unknown_user_get_the_same_answer_after_the_delay() {
    let listener = TestListener::start(config(None)).await;
    listener.assert_metric(
        r#"kafka_authentications_total{listener="TEST",mechanism="PLAIN",result="failure"} 0"#,
    );
    for mechanism in MECHANISMS {
        let expected = match mechanism {
            "PLAIN" => "Authentication failed: Invalid username or password".to_owned(),
            _ => format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
            ),
        };
        for (user, password) in [("alice", "wrong"), ("carol", "secret")] {
            let (mut client, start) = (listener.connect(), Instant::now());
            let failed = client.login(mechanism, user, password).await;
            assert_eq!(error(&failed), (58, expected.as_str()));
            assert_eq!(start.elapsed(), FAILURE_DELAY);
            assert_eq!(client.closed().await, "authentication failed");
        }
        listener.assert_metric(&format!(
            r#"kafka_authentications_total{{listener="TEST",mechanism="{mechanism}",result="failure"}} 2"#
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_client_has_time_to_read_the_error_but_no_second_try() {
    let listener = TestListener::start(config(None)).await;
    for (tries_again, open_for) in [(false, TIME_TO_READ_ERROR), (true, Duration::ZERO)] {
        let mut client = listener.connect();
        assert_eq!(client.login("PLAIN", "alice", "wrong").await.error_code, 58);
        let start = Instant::now();
        if tries_again {
            client.send(&token_request("\0alice\0secret"), 2).await;
        }
        assert_eq!(client.closed().await, "authentication failed");
        assert_eq!(start.elapsed(), open_for);
    }
}

#[tokio::test(start_paused = true)]
async fn a_mechanism_that_is_not_enabled_gets_the_list_of_the_others() {
    let mut config = config(None);
    config.mechanisms.drain(..2);
    let listener = TestListener::start(config).await;
    for mechanism in ["PLAIN", "GSSAPI"] {
        let mut client = listener.connect();
        let response = client.handshake(mechanism).await;
        let listed: Vec<&str> = response.mechanisms.iter().map(|it| &**it).collect();
        assert_eq!(
            (response.error_code, listed),
            (33, vec!["SCRAM-SHA-512", "OAUTHBEARER"])
        );
        assert_eq!(client.closed().await, "authentication failed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_of_version_0_is_followed_by_bare_tokens() {
    let listener = TestListener::start(config(None)).await;
    for is_right in [true, false] {
        let mut client = listener.connect();
        let _: SaslHandshakeResponse = client.call(&handshake_request("PLAIN"), 0).await;
        if is_right {
            client.write_frame(b"\0alice\0secret").await;
            assert!(client.read_frame().await.is_empty());
            client.assert_served().await;
        } else {
            client.write_frame(b"\0alice\0wrong").await;
            assert_eq!(client.closed().await, "authentication failed");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_right_behind_the_last_token_is_only_served_after_a_success() {
    let listener = TestListener::start(config(None)).await;
    for (token, code) in [("\0alice\0secret", 0), ("\0alice\0wrong", 58)] {
        let mut client = listener.connect();
        client.handshake("PLAIN").await;
        client.send(&token_request(token), 0).await;
        client.send(&MetadataRequest::default(), 4).await;
        let response = client.receive::<SaslAuthenticateRequest, SaslAuthenticateResponse>(0);
        assert_eq!(response.await.error_code, code);
        if code == 0 {
            client.receive::<MetadataRequest, MetadataResponse>(4).await;
        } else {
            assert_eq!(client.closed().await, "authentication failed");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_other_api_is_answered_before_the_login() {
    let listener = TestListener::start(config(None)).await;
    for api in APIS {
        let header = [api.key.to_be_bytes(), api.min.to_be_bytes(), [0; 2], [0; 2]].concat();
        if ![API_VERSIONS_KEY, SASL_HANDSHAKE_KEY].contains(&api.key) {
            let mut client = listener.connect();
            client.write_frame(&header).await;
            let reason = client.closed().await;
            assert!(reason.contains(&format!("{api:?} request")), "{reason}");
        }
        if api.name() != "SaslAuthenticate" {
            let mut client = listener.connect();
            client.handshake("PLAIN").await;
            client.write_frame(&header).await;
            let expected = format!("unexpected {api:?} request during a SASL exchange");
            assert_eq!(client.closed().await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn api_versions_may_only_be_repeated_after_an_error() {
    let listener = TestListener::start(config(None)).await;
    let too_new = [0, 18, 0, 99, 0, 0, 0, 7];
    let mut client = listener.connect();
    client.write_frame(&too_new).await;
    let response = client.receive::<ApiVersionsRequest, ApiVersionsResponse>(0);
    assert_eq!(response.await.error_code, 35);
    let response: ApiVersionsResponse = client.call(&ApiVersionsRequest::default(), 0).await;
    assert_eq!(response.error_code, 0);
    client.send(&ApiVersionsRequest::default(), 0).await;
    assert!(client.closed().await.starts_with("unexpected ApiVersions"));

    let mut client = listener.connect();
    for _ in 0..16 {
        client.write_frame(&too_new).await;
        client.read_frame().await;
    }
    assert!(client.closed().await.contains("too many requests"));
}

#[tokio::test(start_paused = true)]
async fn a_login_is_limited_in_time_and_size() {
    let listener = TestListener::start(config(None)).await;
    let (mut slow, start) = (listener.connect(), Instant::now());
    slow.stream.write_i32(100).await.unwrap();
    for _ in 0..9 {
        sleep(Duration::from_secs(1)).await;
        slow.stream.write_u8(0).await.unwrap();
    }
    assert_eq!(slow.closed().await, "the client did not log in within 10 s");
    assert_eq!(start.elapsed(), LOGIN_TIMEOUT + FAILURE_DELAY);

    for (size, reason) in [
        (-1, "size -1"),
        (65_537, "limit is 65536"),
        (0x1603_0100, "use TLS"),
    ] {
        let mut client = listener.connect();
        client.stream.write_i32(size).await.unwrap();
        assert!(client.closed().await.contains(reason), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_frames_wait_for_each_other_but_delay_no_ordinary_login() {
    let listener = TestListener::start(config(None)).await;
    let mut stalled = Vec::new();
    for _ in 0..MAX_LARGE_FRAMES {
        let mut client = listener.connect();
        client.stream.write_i32(60_000).await.unwrap();
        client
            .stream
            .write_all(&vec![0; SMALL_FRAME_BYTES])
            .await
            .unwrap();
        stalled.push(client);
    }
    sleep(Duration::from_secs(5)).await;
    let start = Instant::now();
    assert_eq!(
        listener
            .connect()
            .login("PLAIN", "bob", "secret")
            .await
            .error_code,
        0
    );
    assert_eq!(start.elapsed(), Duration::ZERO);
    let long = "x".repeat(SMALL_FRAME_BYTES);
    assert_eq!(
        listener
            .connect()
            .login("PLAIN", "bob", &long)
            .await
            .error_code,
        58
    );
    assert!(start.elapsed() > Duration::from_secs(5));
}
