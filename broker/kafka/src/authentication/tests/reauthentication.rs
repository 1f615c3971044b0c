//! Sessions that expire, and their renewal.

use kafka_wire::{
    MetadataRequest, MetadataResponse, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use tokio::time::{Instant, sleep};

use super::client::{error, handshake_request, token_request};
use super::*;
use crate::authentication::reauthentication::HANDSHAKE_DELAY;

const LIFETIME: Duration = Duration::from_mins(1);

async fn logged_in(mechanism: &str) -> (TestListener, TestClient) {
    let listener = TestListener::start(config(Some(LIFETIME))).await;
    let mut client = listener.connect();
    let done = client.login(mechanism, "alice", "secret").await;
    assert_eq!((done.error_code, done.session_lifetime_ms), (0, 60_000));
    (listener, client)
}

#[tokio::test(start_paused = true)]
async fn a_session_lasts_as_long_as_it_is_renewed() {
    for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
        let (listener, mut client) = logged_in(mechanism).await;
        // An idle client may renew its session after the expiry.
        for pause in [LIFETIME / 2, LIFETIME * 2] {
            sleep(pause).await;
            let done = client.login(mechanism, "alice", "secret").await;
            assert_eq!((done.error_code, done.session_lifetime_ms), (0, 60_000));
        }
        sleep(Duration::from_millis(59_999)).await;
        client.assert_served().await;
        sleep(Duration::from_millis(1)).await;
        assert!(
            client
                .closed_by_request()
                .await
                .contains("session has expired")
        );
        listener.assert_metric(&format!(
            r#"kafka_reauthentications_total{{listener="TEST",mechanism="{mechanism}",result="success"}} 2"#
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn the_response_to_a_handshake_arrives_apart_from_earlier_responses() {
    let (_listener, mut client) = logged_in("PLAIN").await;
    client.send(&MetadataRequest::default(), 4).await;
    client.send(&handshake_request("PLAIN"), 1).await;
    let _: MetadataResponse = client.receive::<MetadataRequest, _>(4).await;
    let start = Instant::now();
    let response: SaslHandshakeResponse = client.receive::<SaslHandshakeRequest, _>(1).await;
    assert_eq!((response.error_code, start.elapsed()), (0, HANDSHAKE_DELAY));
}

#[tokio::test(start_paused = true)]
async fn the_session_of_an_old_client_expires_too() {
    let listener = TestListener::start(config(Some(LIFETIME))).await;
    let mut client = listener.connect();
    client.handshake("PLAIN").await;
    let done: SaslAuthenticateResponse = client.call(&token_request("\0bob\0secret"), 0).await;
    assert_eq!(done.error_code, 0);
    let refused: SaslHandshakeResponse = client.call(&handshake_request("PLAIN"), 0).await;
    assert_eq!(refused.error_code, 34);
    sleep(LIFETIME).await;
    assert!(
        client
            .closed_by_request()
            .await
            .contains("session has expired")
    );
}

#[tokio::test(start_paused = true)]
async fn a_changed_password_ends_a_session_at_its_renewal() {
    let (listener, mut client) = logged_in("SCRAM-SHA-256").await;
    listener
        .alter(upsertion("alice", ScramMechanism::Sha256, "new"))
        .await;
    client.assert_served().await;
    let start = Instant::now();
    let failed = client.login("SCRAM-SHA-256", "alice", "secret").await;
    let (code, message) = error(&failed);
    assert!(
        code == 58 && message.contains("during re-authentication"),
        "{message}"
    );
    assert_eq!(client.closed().await, "User:alice: authentication failed");
    assert_eq!(start.elapsed(), HANDSHAKE_DELAY + FAILURE_DELAY);
}

#[tokio::test(start_paused = true)]
async fn user_and_mechanism_cannot_change() {
    let (_listener, mut client) = logged_in("PLAIN").await;
    let failed = client.login("PLAIN", "bob", "secret").await;
    let message = "Cannot change principals during re-authentication from User.alice: User.bob";
    assert_eq!(error(&failed), (58, message));
    assert_eq!(client.closed().await, "User:alice: authentication failed");

    let (_listener, mut client) = logged_in("SCRAM-SHA-256").await;
    let failed = client.login("PLAIN", "alice", "secret").await;
    let (code, message) = error(&failed);
    assert!(
        code == 58 && message.starts_with("SASL mechanism 'PLAIN'"),
        "{message}"
    );
    assert_eq!(client.closed().await, "User:alice: authentication failed");
}

#[tokio::test(start_paused = true)]
async fn a_session_is_renewed_at_most_once_a_second() {
    let (_listener, mut client) = logged_in("PLAIN").await;
    assert_eq!(client.login("PLAIN", "alice", "secret").await.error_code, 0);
    sleep(Duration::from_millis(999).saturating_sub(HANDSHAKE_DELAY)).await;
    assert_eq!(client.handshake("PLAIN").await.error_code, 34);
    assert_eq!(client.token("\0alice\0secret").await.error_code, 34);
    sleep(Duration::from_millis(1)).await;
    assert_eq!(client.login("PLAIN", "alice", "secret").await.error_code, 0);
}

#[tokio::test(start_paused = true)]
async fn only_a_token_within_the_limit_may_follow_the_handshake() {
    let (_listener, mut client) = logged_in("PLAIN").await;
    client.handshake("PLAIN").await;
    assert!(
        client
            .closed_by_request()
            .await
            .contains("unexpected Metadata request")
    );

    let (_listener, mut client) = logged_in("PLAIN").await;
    client.handshake("PLAIN").await;
    client.send(&token_request(&"x".repeat(65_537)), 2).await;
    assert!(
        client
            .closed()
            .await
            .contains("sasl.server.max.receive.size")
    );
}
