//! Logins with tokens, whose keys are in a file.

use std::ops::Range;

use chronik_base::security::jwt::testing::TestIssuer;
use chronik_config::{JwksConfig, JwksEndpoint};
use kafka_wire::SaslAuthenticateResponse;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::sleep;

use super::client::{error, token_request};
use super::*;
use crate::{Grant, ProviderTokens, WebAuthenticator, WebLogin, WebLoginError};

const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
const BACKOFF: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(1);

struct Provider {
    listener: TestListener,
    dir: TempDir,
}

impl Provider {
    /// The file of keys does not exist yet.
    async fn start(max_session_lifetime: Option<Duration>) -> Self {
        Self::start_with(config(max_session_lifetime), BACKOFF).await
    }

    /// The claim `email` names the user.
    async fn start_with_email_names() -> Self {
        let mut config = config(None);
        config.token_rules.subject_claim = "email".to_owned();
        Self::start_with(config, BACKOFF).await
    }

    async fn start_with(mut config: SaslConfig, backoff: Range<Duration>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        config.jwks = Some(JwksConfig {
            endpoint: JwksEndpoint::File(dir.path().join("keys.json")),
            refresh_interval: Duration::from_hours(1),
            backoff: backoff.start,
            max_backoff: backoff.end,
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

    /// Asserts that a login ends without an answer, after which clients retry.
    async fn assert_undecided(&self, issuer: &TestIssuer) {
        let mut client = self.listener.connect();
        client.handshake("OAUTHBEARER").await;
        client
            .send(&token_request(&self.message(issuer, 3600)), 2)
            .await;
        assert_eq!(client.closed().await, "authentication failed");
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
    provider.assert_undecided(&TestIssuer::new("k")).await;
    let issuer = provider.publish("k");
    provider.login(&issuer, 3600).await.0.assert_served().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_not_called_invalid_during_a_long_back_off() {
    let provider =
        Provider::start_with(config(None), Duration::from_secs(9)..Duration::from_secs(9)).await;
    let old = provider.publish("1");
    sleep(Duration::from_mins(1)).await;
    // This causes a download, with which the back-off begins.
    let (_, withdrawn) = provider.login(&TestIssuer::new("0"), 3600).await;
    assert_eq!(withdrawn.auth_bytes, INVALID_TOKEN);
    let new = provider.publish("2");
    provider.assert_undecided(&new).await;
    provider.login(&new, 3600).await.0.assert_served().await;
    // A client with a withdrawn key learns that when it retries.
    provider.assert_undecided(&old).await;
    assert_eq!(provider.login(&old, 3600).await.1.auth_bytes, INVALID_TOKEN);
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_not_called_invalid_while_the_provider_is_down() {
    let provider = Provider::start(None).await;
    let old = provider.publish("1");
    provider.login(&old, 3600).await.0.assert_served().await;
    std::fs::remove_file(provider.dir.path().join("keys.json")).unwrap();
    provider.assert_undecided(&TestIssuer::new("2")).await;
    provider.login(&old, 3600).await.0.assert_served().await;
    assert_eq!(provider.login(&old, -60).await.1.auth_bytes, INVALID_TOKEN);
}

#[tokio::test(start_paused = true)]
async fn a_browser_logs_in_with_a_token_for_as_long_as_that_is_valid() {
    use crate::{WebAuthenticator, WebLoginError};
    let provider = Provider::start(None).await;
    let issuer = provider.publish("key");
    let authenticator = WebAuthenticator(Arc::clone(&provider.listener.acceptor));
    let now = provider.listener.test.broker.clock.wall_ms() / 1000;
    let address = Ipv4Addr::LOCALHOST.into();
    let token = issuer.token("service", now + 600, json!({}));
    let login = authenticator.check_token(&token, address).await.unwrap();
    assert_eq!(login.identity.principal.as_str(), "User:service");
    assert!((500..700).contains(&login.valid_for.unwrap().as_secs()));
    let expired = issuer.token("service", now - 600, json!({}));
    let refused = authenticator.check_token(&expired, address).await;
    assert_eq!(refused.err(), Some(WebLoginError::Refused));
}

async fn sign_on(
    authenticator: &WebAuthenticator,
    tokens: &ProviderTokens<'_>,
) -> Result<WebLogin, WebLoginError> {
    let address = Ipv4Addr::LOCALHOST.into();
    let signed = authenticator
        .verify_provider_tokens(tokens, address)
        .await?;
    authenticator
        .accept_provider_token(signed, None, address)
        .await
}

#[tokio::test]
async fn a_refresh_is_for_the_same_subject_and_needs_an_id_token_only_if_that_counts() {
    let provider = Provider::start(None).await;
    let issuer = provider.publish("k");
    let authenticator = WebAuthenticator(Arc::clone(&provider.listener.acceptor));
    let exp = provider.listener.test.broker.clock.wall_ms() / 1000 + 600;
    for (client_id, subject, is_accepted) in [
        ("kafka", Some("alice"), true),
        ("kafka", Some("bob"), false),
        ("kafka", None, false),
        ("console", Some("bob"), false),
        ("console", None, true),
    ] {
        let id_token = subject.map(|it| issuer.token(it, exp, json!({"aud": client_id})));
        let tokens = ProviderTokens {
            id_token: &id_token.unwrap_or_default(),
            access_token: &issuer.token("alice", exp, json!({})),
            client_id,
            grant: Grant::Refresh { subject: "alice" },
        };
        let login = sign_on(&authenticator, &tokens).await;
        assert_eq!(login.is_ok(), is_accepted, "{client_id} {subject:?}");
    }
}

#[tokio::test]
async fn an_id_token_counts_only_for_this_client_and_this_login() {
    let provider = Provider::start(None).await;
    let (issuer, stranger) = (provider.publish("k"), TestIssuer::new("k"));
    let authenticator = WebAuthenticator(Arc::clone(&provider.listener.acceptor));
    let now = provider.listener.test.broker.clock.wall_ms() / 1000;
    let access_token = issuer.token("by-access-token", now + 600, json!({}));
    for (signer, client_id, mut claims, user) in [
        (&issuer, "console", json!({}), Some("by-access-token")),
        (&issuer, "kafka", json!({}), Some("by-id-token")),
        (&issuer, "console", json!({"aud": "kafka"}), None),
        (
            &issuer,
            "console",
            json!({"aud": ["console", "b"], "azp": "b"}),
            None,
        ),
        (&issuer, "console", json!({"iss": "other"}), None),
        (&issuer, "console", json!({"nonce": "other"}), None),
        (&issuer, "console", json!({"nonce": null}), None),
        (&issuer, "console", json!({"exp": now - 600}), None),
        (&stranger, "console", json!({}), None),
    ] {
        for (name, default) in [("aud", client_id), ("nonce", "n")] {
            claims
                .as_object_mut()
                .unwrap()
                .entry(name)
                .or_insert(default.into());
        }
        let tokens = ProviderTokens {
            id_token: &signer.token("by-id-token", now + 600, claims.clone()),
            access_token: &access_token,
            client_id,
            grant: Grant::Login { nonce: "n" },
        };
        let login = sign_on(&authenticator, &tokens).await;
        let expected = user.map(str::to_owned).ok_or(WebLoginError::Refused);
        assert_eq!(
            login.map(|it| it.identity.principal.name().to_owned()),
            expected,
            "{claims}"
        );
    }
}

#[tokio::test]
async fn an_unverified_email_address_logs_in_on_no_path() {
    let provider = Provider::start_with_email_names().await;
    let issuer = provider.publish("k");
    let authenticator = WebAuthenticator(Arc::clone(&provider.listener.acceptor));
    let exp = provider.listener.test.broker.clock.wall_ms() / 1000 + 600;
    let address = Ipv4Addr::LOCALHOST.into();
    let token = |audience: &str, flag: &Value| {
        let claims = json!({"email": "a@b", "email_verified": flag, "aud": audience, "nonce": "n"});
        issuer.token("1", exp, claims)
    };
    let absent = Value::Null;
    for (flag, is_accepted) in [
        (json!(true), true),
        (json!("true"), true),
        (absent.clone(), true),
        (json!(false), false),
        (json!("false"), false),
    ] {
        let bearer = token("kafka", &flag);
        let mut client = provider.listener.connect();
        client.handshake("OAUTHBEARER").await;
        let message = format!("n,,\x01auth=Bearer {bearer}\x01\x01");
        let response = client.token(&message).await;
        assert_eq!(response.auth_bytes != INVALID_TOKEN, is_accepted, "{flag}");
        let login = authenticator.check_token(&bearer, address).await;
        assert_eq!(login.is_ok(), is_accepted, "{flag}");
        // With the client "console", the access token names the user. Either token may have the flag.
        for (client_id, of_id_token, of_access_token) in [
            ("kafka", &flag, &absent),
            ("console", &flag, &absent),
            ("console", &absent, &flag),
        ] {
            let tokens = ProviderTokens {
                id_token: &token(client_id, of_id_token),
                access_token: &token("kafka", of_access_token),
                client_id,
                grant: Grant::Login { nonce: "n" },
            };
            let login = sign_on(&authenticator, &tokens).await;
            assert_eq!(
                login.is_ok(),
                is_accepted,
                "{client_id} {of_id_token} {of_access_token}"
            );
        }
    }
}
