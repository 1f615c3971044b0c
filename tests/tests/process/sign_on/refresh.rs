//! Sessions of the console outlast their first token.

use std::time::Duration;

use chronik_tests::{Cluster, Node, wait_until};
use serde_json::json;

use super::mock::MockProvider;
use super::{GROUPS_CLAIM, grant_orders, topic_status};

const EVERY_SECOND: (&str, &str) = ("connections.max.reauth.ms", "1000");

#[test]
fn a_session_outlasts_its_token_and_an_outage_and_ends_when_the_provider_refuses() {
    let provider = MockProvider::start();
    let node =
        Node::start_with(&provider.settings(&[("sasl.oauthbearer.clock.skew.seconds", "0")]));
    grant_orders(&node, "User:alice");
    provider.state().lifetime_seconds = 4;
    let browser = provider.sign_on(&node).unwrap();
    wait_until("two refreshes", || {
        assert_eq!(topic_status(&browser, "orders"), 404);
        provider.state().answers >= 3
    });

    provider.state().failure = Some(503);
    wait_until("the token to expire", || {
        topic_status(&browser, "orders") == 401
    });
    provider.state().failure = None;
    wait_until("the session to work again", || {
        topic_status(&browser, "orders") == 404
    });

    provider.state().failure = Some(400);
    wait_until("the refusal", || topic_status(&browser, "orders") == 401);
    wait_until("its log line", || {
        !node.log_lines_containing("invalid_grant").is_empty()
    });
    provider.state().failure = None;
    assert_eq!(topic_status(&browser, "orders"), 401);
}

#[test]
fn groups_follow_on_every_node_and_a_slow_refresh_runs_only_once() {
    let provider = MockProvider::start();
    let cluster = Cluster::start(3, &provider.settings(&[GROUPS_CLAIM, EVERY_SECOND]));
    cluster.administer(&["upgrade"]).expect_success();
    grant_orders(&cluster[0], "Group:sales");
    provider.state().claims = json!({"groups": ["sales"]});
    let browser = provider.sign_on(&cluster[0]).unwrap();
    // That is longer than a node waits for another.
    provider.state().token_delay = Duration::from_millis(1200);
    for (groups, expected) in [("sales", 404), ("other", 403), ("sales", 404)] {
        provider.state().claims = json!({"groups": [groups]});
        std::thread::scope(|scope| {
            for node in [0, 0, 1, 2] {
                let browser = browser.at(&cluster[node]);
                scope.spawn(move || {
                    wait_until("the new rights", || {
                        topic_status(&browser, "orders") == expected
                    });
                });
            }
        });
    }
    assert_eq!(provider.state().failed_requests, 0);
}

#[test]
fn a_refresh_cannot_change_the_user() {
    let provider = MockProvider::start();
    let name = ("sasl.oauthbearer.sub.claim.name", "name");
    let node = Node::start_with(&provider.settings(&[name, EVERY_SECOND]));
    grant_orders(&node, "User:admin");
    provider.state().claims = json!({"name": "alice"});
    let browser = provider.sign_on(&node).unwrap();
    provider.state().claims = json!({"name": "admin"});
    wait_until("the end of the session", || {
        let status = topic_status(&browser, "orders");
        assert_ne!(status, 404);
        status == 401
    });
}

/// Without its groups, a session would escape what ACLs deny them.
#[test]
fn a_session_ends_if_a_refresh_does_not_get_its_groups_from_user_info() {
    let provider = MockProvider::start();
    let node = Node::start_with(&provider.settings(&[GROUPS_CLAIM, EVERY_SECOND]));
    grant_orders(&node, "Group:sales");
    provider.state().user_info = json!({"sub": "alice", "groups": ["sales"]});
    let browser = provider.sign_on(&node).unwrap();
    provider.state().user_info = json!(null);
    wait_until("the end of the session", || {
        let status = topic_status(&browser, "orders");
        assert_ne!(status, 403);
        status == 401
    });
}
