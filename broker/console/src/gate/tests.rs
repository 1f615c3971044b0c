//! The gate in front of a node that has one user, and no cluster behind it.

use std::io;

use chronik_base::io::net::Stream;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::{Connector, NetworkClient};
use futures::future::{BoxFuture, ready};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::login::MAX_LOGIN_BYTES;
use super::*;
use crate::backend::{
    About, Credentials, DecodedRecords, Encoded, LoginMethods, ProviderAnswer, ProviderLogin,
    QueryError, ResolvedSchema, SchemaRegistry, SessionTicket,
};
use crate::facts::{Answer, Query};

const SESSION: &str = "0.secret";
const COOKIE: (&str, &str) = ("cookie", "other=1; chronik_a%3Bb=0.secret");
const HOST: (&str, &str) = ("host", "localhost:9591");
const SAME_ORIGIN: (&str, &str) = ("sec-fetch-site", "same-origin");
const JSON: (&str, &str) = ("content-type", "application/json");
/// The site answers it without asking the cluster.
const UNKNOWN: &str = "/api/v1/unknown";

struct LoneNode(LoginMethods);

impl Connector for LoneNode {
    fn client_id(&self) -> &'static str {
        "test"
    }

    fn connect(&self, _: i32) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(ready(Err(io::ErrorKind::ConnectionRefused.into())))
    }
}

fn check(credentials: &Credentials) -> Result<Principal, LoginError> {
    match credentials {
        Credentials::Password { user, password } if password == "p:ä ss" => {
            Ok(Principal::user(user))
        }
        Credentials::Token(token) if token == "token" => Ok(Principal::user("service")),
        _ => Err(LoginError::Refused),
    }
}

impl Backend for LoneNode {
    fn about(&self) -> About {
        About {
            cluster_id: "a;b".to_owned(),
            ..About::default()
        }
    }

    fn nodes(&self) -> Vec<i32> {
        vec![0]
    }

    fn client(&self, _: &Caller) -> Arc<NetworkClient> {
        NetworkClient::through(Arc::new(Self(self.0)), &[0])
    }

    fn ask<'a>(
        &'a self,
        _: i32,
        _: &'a Caller,
        _: &'a Query,
    ) -> BoxFuture<'a, Result<Answer, QueryError>> {
        Box::pin(std::future::pending())
    }

    fn allows(&self, _: &Caller, _: AclOperation, _: Resource<'_>) -> bool {
        true
    }

    fn topic_default(&self, _: &str) -> Option<String> {
        None
    }

    fn schema_registry(&self, _: &Caller) -> Option<SchemaRegistry> {
        None
    }

    fn decode<'a>(
        &'a self,
        _: &'a ResolvedSchema,
        _: &'a [Encoded<'a>],
    ) -> BoxFuture<'a, Result<DecodedRecords, String>> {
        unreachable!("there is no registry")
    }

    fn begin_provider_login(&self) -> BoxFuture<'_, Result<ProviderLogin, String>> {
        let (url, secret) = ("https://id.example/?state=s".to_owned(), "s".to_owned());
        Box::pin(ready(Ok(ProviderLogin { url, secret })))
    }

    fn finish_provider_login<'a>(
        &'a self,
        answer: ProviderAnswer<'a>,
        address: IpAddr,
    ) -> BoxFuture<'a, Result<SessionTicket, LoginError>> {
        let token = if answer.secret == answer.state {
            answer.code
        } else {
            ""
        };
        self.open_session(Credentials::Token(token.to_owned()), address)
    }

    fn login_methods(&self) -> LoginMethods {
        self.0
    }

    fn authenticate(
        &self,
        credentials: Credentials,
        _: IpAddr,
    ) -> BoxFuture<'_, Result<Identity, LoginError>> {
        Box::pin(ready(check(&credentials).map(Identity::from)))
    }

    fn open_session(
        &self,
        credentials: Credentials,
        _: IpAddr,
    ) -> BoxFuture<'_, Result<SessionTicket, LoginError>> {
        Box::pin(ready(check(&credentials).map(|_| SessionTicket {
            id: SESSION.to_owned(),
            lifetime: Duration::from_mins(1),
        })))
    }

    fn find_session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<Identity, LoginError>> {
        let found = (id == SESSION).then(|| Principal::user("alice").into());
        Box::pin(ready(found.ok_or(LoginError::Refused)))
    }

    fn end_session<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(ready(Ok(())))
    }
}

fn gate(has_login: bool, options: GateOptions) -> Gate {
    let methods = LoginMethods {
        password: has_login,
        token: has_login,
        provider: has_login,
    };
    Gate::new(Arc::new(LoneNode(methods)), options)
}

fn writable() -> GateOptions {
    GateOptions {
        origin: Some("https://kafka.example".to_owned()),
        prefix: String::new(),
        read_only: Some(false),
        is_loopback: false,
    }
}

fn browser(principal: Principal) -> Browser {
    Browser {
        address: [127, 0, 0, 1].into(),
        is_tls: false,
        principal,
    }
}

/// `line` is the method and the path.
async fn send(
    gate: &Gate,
    line: &str,
    headers: &[(&str, &str)],
    body: impl Into<Body>,
) -> Response<Bytes> {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    let request = request.body(body.into()).unwrap();
    let response = gate
        .respond(request, &browser(Principal::anonymous()))
        .await;
    for name in [
        "content-security-policy",
        "x-content-type-options",
        "referrer-policy",
        "cache-control",
    ] {
        assert!(response.headers().contains_key(name), "{line}: {name}");
    }
    assert!(
        !response
            .headers()
            .contains_key("access-control-allow-origin")
    );
    response
}

/// Whether a request gets through to the site.
async fn passes(gate: &Gate, method: &str, headers: &[(&str, &str)]) -> bool {
    let response = send(gate, &format!("{method} {UNKNOWN}"), headers, "").await;
    response.status() == StatusCode::NOT_FOUND
}

#[tokio::test]
async fn only_localhost_addresses_and_the_configured_name_are_served() {
    let gate = gate(false, writable());
    for host in [
        "localhost",
        "LOCALHOST:1",
        "127.0.0.1:9591",
        "[::1]:9591",
        "Kafka.Example",
    ] {
        assert!(passes(&gate, "GET", &[("host", host)]).await, "{host}");
    }
    for host in [
        "",
        "other.example",
        "localhost.other.example",
        "127.0.0.1.other.example",
        "kafka.example.other.example",
        "other.example@localhost",
        "localhost:other.example",
        "[other.example]",
    ] {
        let response = send(&gate, "GET /", &[("host", host)], "").await;
        assert_eq!(response.status(), StatusCode::FORBIDDEN, "{host}");
        assert!(String::from_utf8_lossy(response.body()).contains("console_url"));
    }
    assert!(!passes(&gate, "GET", &[]).await);
    assert!(!passes(&gate, "GET", &[HOST, ("host", "other.example")]).await);
}

#[tokio::test]
async fn other_sites_can_only_link_to_the_console() {
    let gate = gate(false, writable());
    let (site, origin) = (|it| ("sec-fetch-site", it), |it| ("origin", it));
    let link = ("sec-fetch-mode", "navigate");
    for (method, headers, expected) in [
        ("POST", &[SAME_ORIGIN][..], true),
        ("POST", &[origin("http://localhost:9591")], true),
        (
            "POST",
            &[origin("https://kafka.example"), SAME_ORIGIN],
            true,
        ),
        ("POST", &[JSON], true),
        ("POST", &[], false),
        (
            "POST",
            &[("content-type", "text/plain; application/json")],
            false,
        ),
        ("POST", &[site("same-site"), link, JSON], false),
        ("POST", &[site("cross-site"), link], false),
        ("POST", &[origin("null"), JSON], false),
        ("POST", &[origin("http://localhost:9592"), JSON], false),
        (
            "POST",
            &[origin("http://kafka.example"), SAME_ORIGIN],
            false,
        ),
        ("OPTIONS", &[origin("https://other.example")], false),
        ("GET", &[site("cross-site"), link], true),
        ("GET", &[site("none"), link], true),
        (
            "GET",
            &[site("cross-site"), ("sec-fetch-mode", "no-cors")],
            false,
        ),
        ("GET", &[origin("https://other.example")], false),
    ] {
        let all = [&[HOST], headers].concat();
        assert_eq!(
            passes(&gate, method, &all).await,
            expected,
            "{method} {headers:?}"
        );
    }
}

#[tokio::test]
async fn by_default_strangers_change_nothing_unless_the_console_is_only_on_loopback() {
    for (is_loopback, has_url, read_only, expected) in [
        (true, false, None, true),
        (true, true, None, false),
        (false, false, None, false),
        (false, false, Some(false), true),
        (true, false, Some(true), false),
    ] {
        let origin = writable().origin.filter(|_| has_url);
        let gate = gate(
            false,
            GateOptions {
                origin,
                prefix: String::new(),
                read_only,
                is_loopback,
            },
        );
        assert_eq!(
            passes(&gate, "POST", &[HOST, JSON]).await,
            expected,
            "{:?}",
            gate.options
        );
        assert!(passes(&gate, "GET", &[HOST]).await);
        let known = browser(Principal::user("CN=alice"));
        let viewer = gate.viewer(known.principal.clone().into(), false, &known);
        assert_eq!(viewer.read_only, read_only == Some(true));
    }
}

#[tokio::test]
async fn a_login_leads_back_to_the_page_and_never_to_another_site() {
    let gate = gate(true, writable());
    let response = send(&gate, "GET /topic?topic=a", &[HOST], "").await;
    assert_eq!(
        response.headers()["location"],
        "/login?next=%2Ftopic%3Ftopic%3Da"
    );
    for (next, location) in [
        ("%2Ftopic%3Ftopic%3Da", "/topic?topic=a"),
        ("//other.example", "/"),
        ("/%5Cother.example", "/"),
        ("/%09/other.example", "/"),
        ("https://other.example", "/"),
    ] {
        let form = format!("user=alice&password=p%3A%C3%A4+ss&next={next}");
        let response = send(&gate, "POST /login", &[HOST, SAME_ORIGIN], form).await;
        assert_eq!(response.headers()["location"], location);
        assert_eq!(
            response.headers()["set-cookie"],
            "chronik_a%3Bb=0.secret; Path=/; Max-Age=60; HttpOnly; SameSite=Lax"
        );
    }
    let proxied = [HOST, ("origin", "https://kafka.example")];
    let response = send(&gate, "POST /login", &proxied, "token=+token%0D%0A").await;
    assert!(
        response.headers()["set-cookie"]
            .as_bytes()
            .ends_with(b"; Secure")
    );

    let response = send(
        &gate,
        "POST /login",
        &[HOST, SAME_ORIGIN],
        "user=alice&password=typo",
    )
    .await;
    assert_eq!(response.status(), StatusCode::FORBIDDEN);
    assert!(!response.headers().contains_key("set-cookie"));
    let page = String::from_utf8_lossy(response.body());
    assert!(page.contains("alice") && !page.contains("typo"), "{page}");
}

fn below_a_path() -> Gate {
    let prefix = "/tools/kafka".to_owned();
    gate(
        true,
        GateOptions {
            prefix,
            ..writable()
        },
    )
}

#[tokio::test]
async fn no_link_or_redirect_leaves_the_prefix_whether_or_not_a_proxy_removes_it() {
    let gate = below_a_path();
    for sent in ["/tools/kafka", ""] {
        let response = send(&gate, &format!("GET {sent}/topic?topic=a"), &[HOST], "").await;
        assert_eq!(
            response.headers()["location"],
            "/tools/kafka/login?next=%2Ftopic%3Ftopic%3Da"
        );
        assert!(passes(&gate, "GET", &[HOST, COOKIE]).await);
        for page in ["/login", "/schemas", "/unknown"] {
            let response = send(&gate, &format!("GET {sent}{page}"), &[HOST, COOKIE], "").await;
            let page = String::from_utf8_lossy(response.body()).replace(r#"value="/""#, "");
            assert!(page.contains("=\"/tools/kafka/assets/console.js"));
            assert_eq!(
                page.matches("=\"/").count(),
                page.matches("=\"/tools/kafka/").count(),
                "{page}"
            );
        }
    }
    let response = send(&gate, "GET /tools/kafka?a=b", &[HOST], "").await;
    assert_eq!(
        response.headers()["location"],
        "/tools/kafka/login?next=%2F%3Fa%3Db"
    );
    let response = send(&gate, "GET /tools/kafkas/schemas", &[HOST, COOKIE], "").await;
    assert_eq!(response.status(), StatusCode::NOT_FOUND);
    assert_eq!(
        ["", "/kafka/topics", "/topics", "/api"].map(is_own_path),
        [false, false, true, true]
    );
}

#[tokio::test]
async fn single_sign_on_leads_back_to_the_page_and_never_to_another_site() {
    let gate = below_a_path();
    for (next, location) in [
        ("%2Fgroups", "/tools/kafka/groups"),
        ("//other.example", "/tools/kafka/"),
    ] {
        let response = send(&gate, &format!("GET /login/oidc?next={next}"), &[HOST], "").await;
        assert_eq!(
            response.headers()["location"],
            "https://id.example/?state=s"
        );
        let (cookie, attributes) = text(response.headers(), "set-cookie")
            .unwrap()
            .split_once("; ")
            .unwrap();
        assert_eq!(
            attributes,
            "Path=/tools/kafka; Max-Age=900; HttpOnly; SameSite=Lax; Secure"
        );

        let callback = "GET /login/callback?state=s&code=token";
        assert_eq!(
            send(&gate, callback, &[HOST], "").await.status(),
            StatusCode::FORBIDDEN
        );
        let response = send(&gate, callback, &[HOST, ("cookie", cookie)], "").await;
        assert_eq!(response.headers()["location"], location);
        let cookies: Vec<_> = response
            .headers()
            .get_all("set-cookie")
            .iter()
            .map(|it| it.to_str().unwrap())
            .collect();
        assert!(
            cookies[0].contains(SESSION) && cookies[0].ends_with("Secure"),
            "{cookies:?}"
        );
        assert!(
            cookies[1].contains("_login=; Path=/tools/kafka; Max-Age=0"),
            "{cookies:?}"
        );
    }
}

#[tokio::test]
async fn a_request_needs_a_session_a_password_or_a_token() {
    let gate = gate(true, writable());
    for (header, expected) in [
        (COOKIE, true),
        (("authorization", "Basic YWxpY2U6cDrDpCBzcw=="), true),
        (("authorization", "bearer token"), true),
        (("cookie", "chronik_a%3Bb=0.guess"), false),
        (("cookie", "chronik_other=0.secret"), false),
        (("authorization", "Basic YWxpY2U6"), false),
        (("authorization", "Bearer other"), false),
        (("x-forwarded-user", "alice"), false),
    ] {
        assert_eq!(
            passes(&gate, "GET", &[HOST, header]).await,
            expected,
            "{header:?}"
        );
    }
    for route in site::ROUTES {
        let line = format!("{} /api/v1{}", route.method, route.path);
        let response = send(&gate, &line, &[HOST, JSON], "").await;
        assert_eq!(response.status(), StatusCode::UNAUTHORIZED, "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_misspelt_parameter_does_not_select_all_partitions() {
    let gate = gate(false, writable());
    for line in [
        "POST /api/v1/topic/delete-records?topic=t&confirm=t&before=end&partitions=1",
        "POST /api/v1/group/reset?group=g&topic=t&to=latest&partitions=1",
    ] {
        let response = send(&gate, line, &[HOST, JSON], "").await;
        assert_eq!(response.status(), StatusCode::BAD_REQUEST, "{line}");
        assert!(String::from_utf8_lossy(response.body()).contains("partitions"));
    }
}

#[tokio::test(start_paused = true)]
async fn bodies_are_limited_in_size_and_time() {
    let gate = gate(true, writable());
    let headers = [HOST, COOKIE, SAME_ORIGIN];
    for (path, limit) in [("/login", MAX_LOGIN_BYTES), (UNKNOWN, MAX_BODY_BYTES)] {
        let line = format!("POST {path}");
        let response = send(&gate, &line, &headers, vec![b'a'; limit + 1]).await;
        assert_eq!(response.status(), StatusCode::PAYLOAD_TOO_LARGE);
        let endless = Body::from_stream(futures::stream::pending::<io::Result<Bytes>>());
        let response = send(&gate, &line, &headers, endless).await;
        assert_eq!(response.status(), StatusCode::REQUEST_TIMEOUT);
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_console_turns_requests_away_and_a_silent_node_is_named() {
    let gate = gate(false, writable());
    let busy = gate.requests.acquire_many(MAX_REQUESTS as u32).await;
    let response = send(&gate, "GET /", &[HOST], "").await;
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    drop(busy);

    let viewer = gate.viewer(
        Principal::anonymous().into(),
        false,
        &browser(Principal::anonymous()),
    );
    let missing = viewer.topics(None).await.missing;
    assert_eq!(
        (missing[0].node, &*missing[0].reason),
        (0, "it did not answer within 1 s")
    );
}

proptest! {
    #[test]
    fn no_headers_get_past_the_login_or_cause_a_panic(
        line in select(&["GET /api/v1/", "POST /api/v1/topic/create", "POST /login", "GET /login?next=%ff", "POST /logout", "GET /login/callback?state=%ff"][..]),
        headers in vec((
            select(&["host", "origin", "cookie", "authorization", "content-type", "sec-fetch-site"][..]),
            "(Basic |Bearer |chronik_a%3Bb=|http://|localhost|\\[)?[ -~é]{0,12}",
        ), 0..4),
        body in "((user|password|token|next)=[ -~]{0,8}&){0,3}",
    ) {
        let mut headers: Vec<_> = headers.iter().map(|(name, value)| (*name, &**value)).collect();
        if headers.iter().all(|(name, _)| *name != "host") {
            headers.extend([HOST, SAME_ORIGIN]);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let response = runtime.block_on(send(&gate(true, writable()), line, &headers, body));
        let status = response.status().as_u16();
        prop_assert!(matches!(status, 400 | 401 | 403) || line.contains("/log"), "{status}");
        let cookie = text(response.headers(), "set-cookie").unwrap_or_default();
        prop_assert!(!cookie.contains(SESSION));
    }
}
