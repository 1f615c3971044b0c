//! Tokens of an identity provider: their groups, and the console's single sign-on. `tests/console` has the tests
//! with a browser.

mod groups;
mod keycloak;
mod mock;
mod providers;
mod refresh;

use std::collections::BTreeMap;

use chronik_tests::Node;
use chronik_tests::console::{CONSOLE, ConsoleClient, HttpResponse};
use chronik_tests::secured::{AUTHORIZER, as_operator};
use percent_encoding::percent_decode_str;

/// Nothing connects to it. The tests take the provider's redirects to a node themselves.
const CONSOLE_URL: &str = "http://console.invalid";
const GROUPS_CLAIM: (&str, &str) = ("chronik.sasl.oauthbearer.groups.claim.name", "groups");

/// The settings of a node that has an authorizer, and accepts the tokens of a provider. Later ones replace
/// earlier ones.
fn settings<'a>(
    issuer: &'a str,
    keys: &'a str,
    changes: &[(&'a str, &'a str)],
) -> Vec<(&'a str, &'a str)> {
    let defaults = [
        CONSOLE,
        ("console_url", CONSOLE_URL),
        ("console_oidc_client_id", "console"),
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
        ("authorizer.class.name", AUTHORIZER),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", keys),
        ("sasl.oauthbearer.expected.issuer", issuer),
        ("sasl.oauthbearer.expected.audience", "kafka,console"),
    ];
    let all: BTreeMap<_, _> = defaults.iter().chain(changes).copied().collect();
    all.into_iter().collect()
}

/// Each of `acls` has the flags of one `chronik acl add`.
fn add_acls(node: &Node, acls: &[&str]) {
    for acl in acls {
        as_operator(node, &format!("acl add --principal {acl}"), "").expect_success();
    }
}

/// Lets a principal do everything with the topic `orders`.
fn grant_orders(node: &Node, principal: &str) {
    add_acls(
        node,
        &[&format!("{principal} --topic orders --operation all")],
    );
}

/// The fields of a query or a form.
fn fields(encoded: &str) -> BTreeMap<String, String> {
    let pairs = encoded.split('&').filter_map(|it| it.split_once('='));
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    pairs
        .map(|(name, value)| (decode(name), decode(value)))
        .collect()
}

/// The cookies that a response sets, as a browser sends them back.
fn cookies(response: &HttpResponse) -> String {
    let headers = response.head.lines().filter_map(|it| it.split_once(": "));
    let set = headers.filter(|(name, _)| name.eq_ignore_ascii_case("set-cookie"));
    let cookies: Vec<_> = set
        .filter_map(|(_, value)| value.split(';').next())
        .collect();
    cookies.join("; ")
}

/// Logs in to the console. `visit` gets the provider's URL, and returns the query of its answer. The error is the
/// console's page.
fn sign_on(node: &Node, visit: impl FnOnce(&str) -> String) -> Result<ConsoleClient, String> {
    let browser = ConsoleClient::new(node);
    let begun = browser.get("/login/oidc");
    let answer = visit(begun.header("location").ok_or_else(|| begun.body.clone())?);
    let finished = browser
        .with("cookie", &cookies(&begun))
        .get(&format!("/login/callback?{answer}"));
    if finished.status == 303 {
        Ok(browser.with("cookie", &cookies(&finished)))
    } else {
        Err(finished.body)
    }
}

/// The status of the page of a topic: 404 with the right to describe one that does not exist, 403 without that
/// right, and 401 without a session.
fn topic_status(browser: &ConsoleClient, topic: &str) -> u16 {
    browser.get(&format!("/api/v1/topic?topic={topic}")).status
}
