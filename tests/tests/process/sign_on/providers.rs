//! What the common providers do by default.

use chronik_base::security::jwt::testing::TestIssuer;
use chronik_tests::console::ConsoleClient;
use chronik_tests::{Node, wait_for};
use serde_json::{Value, json};

use super::mock::MockProvider;
use super::{GROUPS_CLAIM, grant_orders, topic_status};

fn accepts(node: &Node, token: &str) -> bool {
    let client = ConsoleClient::new(node).with("authorization", &format!("Bearer {token}"));
    client.get("/api/v1/topics").status == 200
}

fn wait_for_log(node: &Node, text: &str) -> Value {
    wait_for(text, || node.log_lines_containing(text).pop())
}

/// As those of Amazon Cognito.
#[test]
fn a_token_may_name_its_client_instead_of_an_audience() {
    let provider = MockProvider::start();
    let token = |client| provider.token(&json!({"aud": null, "client_id": client}));
    let node = Node::start_with(&provider.settings(&[]));
    assert!(!accepts(&node, &token("kafka")));
    wait_for_log(&node, "the token's audience is null");
    let claim = ("chronik.sasl.oauthbearer.audience.claim.name", "client_id");
    let node = Node::start_with(&provider.settings(&[claim]));
    assert!(accepts(&node, &token("kafka")));
    assert!(!accepts(&node, &token("billing")));
    provider.sign_on(&node).unwrap();
}

/// As the managed rules of AWS WAF do.
#[test]
fn the_provider_may_refuse_requests_without_a_user_agent() {
    let provider = MockProvider::start();
    provider.state().needs_user_agent = true;
    let node = Node::start_with(&provider.settings(&[]));
    provider.sign_on(&node).unwrap();
}

/// As that of Microsoft Entra ID, which is for Microsoft Graph.
#[test]
fn the_log_has_a_hint_if_the_access_token_is_for_another_service() {
    let provider = MockProvider::start();
    let node =
        Node::start_with(&provider.settings(&[("sasl.oauthbearer.expected.audience", "kafka")]));
    provider.sign_on(&node).unwrap();
    for (token, cause) in [
        (
            TestIssuer::new("k").token("alice", i32::MAX.into(), json!({})),
            "wrong signature",
        ),
        (
            provider.token(&json!({"aud": "graph"})),
            "the token's audience is",
        ),
        ("opaque".to_owned(), "not a JWT"),
    ] {
        provider.state().access_token = Some(token);
        provider.sign_on(&node).unwrap_err();
        let line = wait_for_log(&node, cause).to_string();
        assert!(line.contains("add console_oidc_client_id to"), "{line}");
    }
}

/// As Authelia and Zitadel have it.
#[test]
fn the_name_may_be_only_at_the_user_info_endpoint() {
    let provider = MockProvider::start();
    let node =
        Node::start_with(&provider.settings(&[("sasl.oauthbearer.sub.claim.name", "email")]));
    grant_orders(&node, "User:a@example.org");
    provider.state().user_info = json!({"sub": "alice", "email": "a@example.org"});
    assert_eq!(
        topic_status(&provider.sign_on(&node).unwrap(), "orders"),
        404
    );
    assert_eq!(provider.state().scope, "openid profile email");
    for (user_info, cause) in [
        (
            json!({"sub": "bob", "email": "a@example.org"}),
            "is about another person",
        ),
        (
            json!({"sub": "alice", "email": "a@example.org", "email_verified": false}),
            "has not verified",
        ),
        (json!({"sub": "alice"}), "is missing or invalid"),
    ] {
        provider.state().user_info = user_info;
        provider.sign_on(&node).unwrap_err();
        wait_for_log(&node, cause);
    }
}

#[test]
fn the_groups_may_be_only_at_the_user_info_endpoint() {
    let provider = MockProvider::start();
    let node = Node::start_with(&provider.settings(&[GROUPS_CLAIM]));
    grant_orders(&node, "Group:sales");
    assert_eq!(
        topic_status(&provider.sign_on(&node).unwrap(), "orders"),
        403
    );
    provider.state().user_info = json!({"sub": "alice", "groups": ["sales"]});
    assert_eq!(
        topic_status(&provider.sign_on(&node).unwrap(), "orders"),
        404
    );
    assert_eq!(provider.state().scope, "openid profile groups");
}

/// Everybody with an account at Google can get a token for any client.
#[test]
fn a_required_claim_keeps_other_domains_out() {
    let provider = MockProvider::start();
    let required = ("chronik.sasl.oauthbearer.required.claims", "hd=example.org");
    let node = Node::start_with(&provider.settings(&[required]));
    for (domain, is_accepted) in [
        (json!("example.org"), true),
        (json!("example.com"), false),
        (Value::Null, false),
    ] {
        provider.state().claims = json!({"hd": domain});
        assert_eq!(provider.sign_on(&node).is_ok(), is_accepted, "{domain}");
        assert_eq!(
            accepts(&node, &provider.token(&json!({}))),
            is_accepted,
            "{domain}"
        );
    }
    wait_for_log(&node, "not in chronik.sasl.oauthbearer.required.claims");
}
