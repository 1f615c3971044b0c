//! An OpenID provider with one person, whose claims and faults a test sets.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};

use chronik_base::security::jwt::testing::TestIssuer;
use chronik_tests::console::ConsoleClient;
use chronik_tests::{Node, WAIT_TIMEOUT};
use serde_json::{Value, json};

use super::{fields, sign_on};

pub(super) struct MockProvider {
    issuer: String,
    keys_url: String,
    state: Arc<Mutex<State>>,
}

pub(super) struct State {
    /// In both tokens, besides the standard ones.
    pub(super) claims: Value,
    /// `null` refuses the request.
    pub(super) user_info: Value,
    pub(super) lifetime_seconds: i64,
    /// Instead of a token of this provider.
    pub(super) access_token: Option<String>,
    /// The status with which requests for tokens fail.
    pub(super) failure: Option<u16>,
    pub(super) token_delay: Duration,
    pub(super) needs_user_agent: bool,
    /// Of the last login.
    pub(super) scope: String,
    pub(super) failed_requests: usize,
    /// Each answer has a new refresh token, and only the last one is valid.
    pub(super) answers: usize,
    issuer: String,
    signer: TestIssuer,
}

impl MockProvider {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State {
            claims: json!({}),
            user_info: json!({"sub": "alice"}),
            lifetime_seconds: 3600,
            access_token: None,
            failure: None,
            token_delay: Duration::ZERO,
            needs_user_agent: false,
            scope: String::new(),
            failed_requests: 0,
            answers: 0,
            issuer: issuer.clone(),
            signer: TestIssuer::new("k"),
        }));
        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let Some(state) = weak.upgrade() else { return };
                // A node may be killed during its request.
                let _ = stream.and_then(|it| serve(&it, &state));
            }
        });
        let keys_url = format!("{issuer}/keys");
        Self {
            issuer,
            keys_url,
            state,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(super) fn settings<'a>(
        &'a self,
        changes: &[(&'a str, &'a str)],
    ) -> Vec<(&'a str, &'a str)> {
        super::settings(&self.issuer, &self.keys_url, changes)
    }

    /// An access token of alice. `changes` replaces claims, or removes them if they are null.
    pub(super) fn token(&self, changes: &Value) -> String {
        self.state().token(changes)
    }

    pub(super) fn sign_on(&self, node: &Node) -> Result<ConsoleClient, String> {
        sign_on(node, |url| {
            let query = fields(url.split_once('?').unwrap().1);
            self.state().scope.clone_from(&query["scope"]);
            format!("code={}&state={}", query["nonce"], query["state"])
        })
    }
}

impl State {
    fn token(&self, changes: &Value) -> String {
        let mut claims = json!({"iss": self.issuer});
        for more in [&self.claims, changes] {
            claims
                .as_object_mut()
                .unwrap()
                .extend(more.as_object().unwrap().clone());
        }
        let now = UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
        self.signer
            .token("alice", now + self.lifetime_seconds, claims)
    }

    fn respond(
        &mut self,
        path: &str,
        headers: &BTreeMap<String, String>,
        form: &str,
    ) -> (u16, Value) {
        let issuer = &self.issuer;
        match path {
            _ if self.needs_user_agent && !headers.contains_key("user-agent") => (403, json!({})),
            "/keys" => (200, json!({"keys": [self.signer.jwk()]})),
            "/.well-known/openid-configuration" => {
                let metadata = json!({
                    "issuer": issuer,
                    "authorization_endpoint": format!("{issuer}/authorize"),
                    "token_endpoint": format!("{issuer}/token"),
                    "userinfo_endpoint": format!("{issuer}/userinfo"),
                    "scopes_supported": ["openid", "profile", "email", "groups"],
                });
                (200, metadata)
            }
            "/userinfo" if self.user_info.is_null() => (403, json!({})),
            "/userinfo" if headers.contains_key("authorization") => (200, self.user_info.clone()),
            "/token" => self.issue(&fields(form)),
            _ => (404, json!({})),
        }
    }

    /// The code is the nonce.
    fn issue(&mut self, form: &BTreeMap<String, String>) -> (u16, Value) {
        let is_spent = form
            .get("refresh_token")
            .is_some_and(|it| *it != self.answers.to_string());
        if let Some(status) = self.failure.or(is_spent.then_some(400)) {
            self.failed_requests += 1;
            return (status, json!({"error": "invalid_grant"}));
        }
        self.answers += 1;
        let tokens = json!({
            "id_token": self.token(&json!({"aud": "console", "nonce": form.get("code")})),
            "access_token": self.access_token.clone().unwrap_or_else(|| self.token(&json!({}))),
            "refresh_token": self.answers.to_string(),
        });
        (200, tokens)
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> std::io::Result<()> {
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    let mut reader = BufReader::new(stream);
    let head = (&mut reader).lines().map_while(Result::ok);
    let head: Vec<String> = head.take_while(|it| !it.is_empty()).collect();
    let headers = head.iter().filter_map(|it| it.split_once(": "));
    let headers: BTreeMap<_, _> = headers
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let length = headers
        .get("content-length")
        .map_or(0, |it| it.parse().unwrap());
    let mut form = String::new();
    reader.take(length).read_to_string(&mut form)?;
    let path = head
        .first()
        .and_then(|it| it.split(' ').nth(1))
        .unwrap_or_default();
    let mut state = state.lock().unwrap();
    let ((status, body), delay) = (state.respond(path, &headers, &form), state.token_delay);
    drop(state);
    if path == "/token" {
        std::thread::sleep(delay);
    }
    let body = body.to_string();
    let response = format!(
        "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes())
}
