//! Logins with tokens, whose keys are in a file.

use kafka_wire::SaslAuthenticateResponse;
use serde_json::json;
use tempfile::TempDir;
use tokio::time::sleep;

use super::client::{error, token_request};
use super::*;
use crate::config::{JwksConfig, JwksEndpoint};
use crate::security::jwt::testing::TestIssuer;

const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

struct Provider {
    listener: TestListener,
    dir: TempDir,
}

impl Provider {
    /// The file of keys does not exist yet.
    async fn start(max_session_lifetime: Option<Duration>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut config = config(max_session_lifetime);
        config.jwks = Some(JwksConfig {
            endpoint: JwksEndpoint::File(dir.path().join("keys.json")),
            refresh_interval: Duration::from_hours(1),
            backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(1),
        });
        let listener = TestListener::start(config).await;
        let acceptor = Arc::clone(&listener.acceptor);
        tokio::spawn(async move { acceptor.refresh_keys().await });
        Self { listener, dir }
    }

    /// Replaces the key.
    fn publish(&self, id: &'static str) -> TestIssuer {
        let issuer = TestIssuer::new(id);
        std::fs::write(self.dir.path().join("keys.json"), issuer.jwks()).unwrap();
        issuer
    }

    /// The client's message, with a token that is valid for this many seconds.
    fn message(&self, issuer: &TestIssuer, seconds: i64) -> String {
        let now = self.listener.test.broker.clock.wall_ms() / 1000;
        let token = issuer.token("service", now + seconds, json!({}));
        format!("n,,\x01auth=Bearer {token}\x01\x01")
    }

    async fn login(
        &self,
        issuer: &TestIssuer,
        seconds: i64,
    ) -> (TestClient, SaslAuthenticateResponse) {
        let mut client = self.listener.connect();
        client.handshake("OAUTHBEARER").await;
        let response = client.token(&self.message(issuer, seconds)).await;
        (client, response)
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_its_token_or_at_the_limit_of_the_listener() {
    let provider = Provider::start(Some(Duration::from_secs(400))).await;
    let issuer = provider.publish("k");
    let (_, long) = provider.login(&issuer, 3600).await;
    assert_eq!(long.session_lifetime_ms, 400_000);
    let (mut client, short) = provider.login(&issuer, 200).await;
    assert!(
        (100_000..=200_000).contains(&short.session_lifetime_ms),
        "{short:?}"
    );
    client.assert_served().await;
    sleep(Duration::from_secs(200)).await;
    let reason = client.closed_by_request().await;
    assert!(
        reason.starts_with("User:service: the session has expired"),
        "{reason}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_bad_token_gets_a_challenge_and_then_the_error() {
    let provider = Provider::start(None).await;
    let issuer = provider.publish("k");
    // Not even a good token is accepted after the challenge.
    for answer in ["\x01".to_owned(), provider.message(&issuer, 3600)] {
        let (mut client, challenge) = provider.login(&issuer, -60).await;
        assert_eq!(
            (challenge.error_code, &*challenge.auth_bytes),
            (0, INVALID_TOKEN.as_bytes())
        );
        assert_eq!(error(&client.token(&answer).await), (58, INVALID_TOKEN));
        assert_eq!(client.closed().await, "authentication failed");
    }
    let (client, _) = provider.login(&issuer, -60).await;
    assert!(
        client
            .closed_by_request()
            .await
            .contains("unexpected Metadata")
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_key_works_at_the_first_attempt_and_the_old_one_no_longer() {
    let provider = Provider::start(None).await;
    let mut old = provider.publish("1");
    provider.login(&old, 3600).await.0.assert_served().await;
    for id in ["2", "2"] {
        let new = provider.publish(id);
        provider.login(&new, 3600).await.0.assert_served().await;
        assert_eq!(provider.login(&old, 3600).await.1.auth_bytes, INVALID_TOKEN);
        old = new;
    }
}

#[tokio::test(start_paused = true)]
async fn without_keys_passwords_work_and_token_clients_can_retry() {
    let provider = Provider::start(None).await;
    let mut client = provider.listener.connect();
    assert_eq!(client.login("PLAIN", "bob", "secret").await.error_code, 0);
    let mut client = provider.listener.connect();
    client.handshake("OAUTHBEARER").await;
    client
        .send(
            &token_request(&provider.message(&TestIssuer::new("k"), 3600)),
            2,
        )
        .await;
    assert_eq!(client.closed().await, "authentication failed");
    let issuer = provider.publish("k");
    provider.login(&issuer, 3600).await.0.assert_served().await;
}
