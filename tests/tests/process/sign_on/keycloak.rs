//! A real Keycloak, whose archive `CHRONIK_KEYCLOAK` names.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use chronik_tests::cluster::free_ports;
use chronik_tests::console::HttpResponse;
use chronik_tests::java::{self, JavaProgram};
use chronik_tests::{Node, WAIT_TIMEOUT, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{CONSOLE_URL, GROUPS_CLAIM, cookies, grant_orders, settings, sign_on, topic_status};

/// Keycloak builds itself at its first start.
const START_TIMEOUT: Duration = Duration::from_mins(15);
const FORM: &str = "content-type: application/x-www-form-urlencoded";

/// Alice and the application of the client `kafka` are in the group `sales`. A refresh token works only once.
fn realm() -> Value {
    let mappers = json!([{
        "name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper",
        "config": {"claim.name": "groups", "full.path": "false", "id.token.claim": "true", "access.token.claim": "true"},
    }]);
    json!({
        "realm": "shop", "enabled": true, "accessTokenLifespan": 10, "revokeRefreshToken": true,
        "groups": [{"id": "sales", "name": "sales"}],
        "users": [{
            "id": "alice", "username": "alice", "enabled": true, "groups": ["/sales"],
            "email": "alice@example.org", "firstName": "Alice", "lastName": "Example",
            "credentials": [{"type": "password", "value": "secret"}],
        }, {
            "id": "application", "username": "service-account-kafka", "serviceAccountClientId": "kafka",
            "enabled": true, "groups": ["/sales"],
        }],
        "clients": [
            {"clientId": "kafka", "secret": "secret", "serviceAccountsEnabled": true, "protocolMappers": mappers},
            {
                "clientId": "console", "secret": "secret", "protocolMappers": mappers,
                "redirectUris": [format!("{CONSOLE_URL}/login/callback")],
            },
        ],
    })
}

struct Keycloak {
    process: Child,
    api: Api,
    dir: TempDir,
}

impl Keycloak {
    fn start() -> Self {
        let archive = std::env::var("CHRONIK_KEYCLOAK").expect("make keycloak-test sets it");
        let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(1)[0]);
        let mut tar = Command::new("tar");
        tar.args(["-xzf", &archive, "--strip-components=1"])
            .current_dir(&dir);
        assert!(tar.status().unwrap().success());
        let imports = dir.path().join("data/import");
        std::fs::create_dir_all(&imports).unwrap();
        std::fs::write(imports.join("shop-realm.json"), realm().to_string()).unwrap();
        let process = Command::new(dir.path().join("bin/kc.sh"))
            .args([
                "start-dev",
                "--import-realm",
                "--http-host=127.0.0.1",
                &format!("--http-port={port}"),
            ])
            .envs([
                ("KC_BOOTSTRAP_ADMIN_USERNAME", "admin"),
                ("KC_BOOTSTRAP_ADMIN_PASSWORD", "secret"),
            ])
            .spawn()
            .unwrap();
        let api = Api(format!("127.0.0.1:{port}"));
        let mut keycloak = Self { process, api, dir };
        let deadline = Instant::now() + START_TIMEOUT;
        while keycloak
            .api
            .try_send("GET /realms/shop", FORM, "")
            .is_none_or(|it| it.status != 200)
        {
            assert!(
                Instant::now() < deadline && keycloak.process.try_wait().unwrap().is_none(),
                "Keycloak has not started"
            );
            std::thread::sleep(Duration::from_millis(200));
        }
        keycloak
    }
}

impl Drop for Keycloak {
    fn drop(&mut self) {
        // These fail only if it has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Keycloak at an address.
struct Api(String);

impl Api {
    /// `line` is a method and a target.
    fn try_send(&self, line: &str, headers: &str, body: &str) -> Option<HttpResponse> {
        let mut stream = TcpStream::connect(&self.0).ok()?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).ok()?;
        let (host, length) = (&self.0, body.len());
        let request = format!(
            "{line} HTTP/1.0\r\nhost: {host}\r\n{headers}\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).ok()?;
        HttpResponse::read(&mut stream)
    }

    fn send(&self, line: &str, headers: &str, body: &str) -> HttpResponse {
        self.try_send(line, headers, body)
            .expect("Keycloak answers")
    }

    /// `path` begins with the id of a user.
    fn administer(&self, method: &str, path: &str) {
        let form = "grant_type=password&client_id=admin-cli&username=admin&password=secret";
        let tokens = self
            .send(
                "POST /realms/master/protocol/openid-connect/token",
                FORM,
                form,
            )
            .json();
        let header = format!(
            "authorization: Bearer {}",
            tokens["access_token"].as_str().unwrap()
        );
        let response = self.send(
            &format!("{method} /admin/realms/shop/users/{path}"),
            &header,
            "",
        );
        assert_eq!(response.status, 204, "{response:?}");
    }

    /// Fills in the login form at a URL, and returns the query of the redirect.
    fn log_in(&self, url: &str) -> String {
        let target = |url: &str| url.split_once(&self.0).unwrap().1.replace("&amp;", "&");
        let page = self.send(&format!("GET {}", target(url)), FORM, "");
        let action = page
            .body
            .split("action=\"")
            .nth(1)
            .and_then(|it| it.split('"').next());
        let line = format!(
            "POST {}",
            target(action.unwrap_or_else(|| panic!("{page:?}")))
        );
        let headers = format!("{FORM}\r\ncookie: {}", cookies(&page));
        let answer = self.send(&line, &headers, "username=alice&password=secret");
        let location = answer.header("Location").and_then(|it| it.split_once('?'));
        location
            .unwrap_or_else(|| panic!("{answer:?}"))
            .1
            .to_owned()
    }
}

#[test]
#[ignore = "needs Keycloak: make keycloak-test"]
fn with_keycloak_a_member_has_the_rights_of_a_group_until_leaving_it() {
    let keycloak = Keycloak::start();
    let api = &keycloak.api;
    let issuer = format!("http://{}/realms/shop", api.0);
    let keys = format!("{issuer}/protocol/openid-connect/certs");
    let changes = [
        GROUPS_CLAIM,
        ("chronik.sasl.oauthbearer.audience.claim.name", "azp"),
        ("sasl.oauthbearer.sub.claim.name", "preferred_username"),
        ("console_oidc_client_secret", "secret"),
    ];
    let node = Node::start_with(&settings(&issuer, &keys, &changes));
    grant_orders(&node, "Group:sales");

    assert!(java::prepare_or_skip());
    let outcome = keycloak.dir.path().join("outcome").display().to_string();
    let endpoint = format!("{issuer}/protocol/openid-connect/token");
    let arguments = [
        &node.bootstrap(),
        "orders",
        &endpoint,
        "kafka",
        "secret",
        &outcome,
    ];
    let producer = JavaProgram::start("TokenProducer", &arguments);
    let wait_for_producer = |expected: &str| {
        wait_until(expected, || {
            std::fs::read_to_string(&outcome).is_ok_and(|it| it == expected)
        });
    };
    wait_for_producer("allowed");
    let browser = sign_on(&node, |url| api.log_in(url)).unwrap();
    assert_eq!(topic_status(&browser, "orders"), 200);

    for (method, outcome, status) in [("DELETE", "denied", 403), ("PUT", "allowed", 200)] {
        api.administer(method, "application/groups/sales");
        api.administer(method, "alice/groups/sales");
        wait_for_producer(outcome);
        wait_until("the console's rights to follow", || {
            topic_status(&browser, "orders") == status
        });
    }
    producer.stop();
    assert!(node.metrics().lines().any(|it| {
        it.starts_with("chronik_kafka_reauthentications_total")
            && it.contains("success")
            && !it.ends_with(" 0")
    }));

    api.administer("POST", "alice/logout");
    wait_until("the session to end", || {
        topic_status(&browser, "orders") == 401
    });
}
