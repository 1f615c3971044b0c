//! A client of a node's web console, which sends exactly the headers that a test gives it.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::{Node, WAIT_TIMEOUT};

/// The setting that turns the console on, at any free port.
pub const CONSOLE: (&str, &str) = ("console_addr", "127.0.0.1:0");

#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    pub body: String,
}

impl HttpResponse {
    /// Reads a response up to the end of its connection. `None` if there is none.
    pub fn read(stream: &mut impl Read) -> Option<Self> {
        let mut bytes = Vec::new();
        // An error after a complete response does not matter, and an incomplete one has no status.
        let _ = stream.read_to_end(&mut bytes);
        let text = String::from_utf8_lossy(&bytes);
        let (head, body) = text.split_once("\r\n\r\n")?;
        Some(Self {
            status: head.split(' ').nth(1)?.parse().ok()?,
            head: head.to_owned(),
            body: body.to_owned(),
        })
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// Asserts that the request has succeeded, and parses the body.
    pub fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        serde_json::from_str(&self.body).unwrap_or_else(|why| panic!("{why}: {self:?}"))
    }
}

#[derive(Debug, Clone)]
pub struct ConsoleClient {
    address: String,
    headers: Vec<(&'static str, String)>,
}

impl ConsoleClient {
    /// A browser on the console's own page, without a session.
    pub fn new(node: &Node) -> Self {
        let address = node.console_address();
        let headers = vec![
            ("host", address.clone()),
            ("sec-fetch-site", "same-origin".to_owned()),
        ];
        Self { address, headers }
    }

    /// The same client with this header, instead of an earlier one of that name.
    #[must_use]
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.retain(|(other, _)| *other != name);
        client.headers.push((name, value.to_owned()));
        client
    }

    /// The same client, with its session, at another node.
    #[must_use]
    pub fn at(&self, node: &Node) -> Self {
        let mut client = self.with("host", &node.console_address());
        client.address = node.console_address();
        client
    }

    /// Logs in with the form. `None` if that is refused.
    pub fn log_in(&self, user: &str, password: &str) -> Option<Self> {
        let response = self.post("/login", &format!("user={user}&password={password}"));
        let (cookie, _) = response.header("set-cookie")?.split_once(';')?;
        Some(self.with("cookie", cookie))
    }

    pub fn get(&self, path: &str) -> HttpResponse {
        self.send(&mut self.connect(), "GET", path, "")
            .expect("the console answers")
    }

    pub fn post(&self, path: &str, form: &str) -> HttpResponse {
        self.send(&mut self.connect(), "POST", path, form)
            .expect("the console answers")
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.address).expect("the console's port is open");
        stream
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .expect("it is not zero");
        stream
    }

    /// Sends a request over a connection, which may have TLS. `None` if it gets no response.
    pub fn send(
        &self,
        stream: &mut (impl Read + Write),
        method: &str,
        path: &str,
        form: &str,
    ) -> Option<HttpResponse> {
        let mut lines = vec![format!("{method} {path} HTTP/1.1")];
        lines.extend(
            self.headers
                .iter()
                .map(|(name, value)| format!("{name}: {value}")),
        );
        lines.push(
            "connection: close\r\ncontent-type: application/x-www-form-urlencoded".to_owned(),
        );
        lines.push(format!("content-length: {}\r\n\r\n{form}", form.len()));
        stream.write_all(lines.join("\r\n").as_bytes()).ok()?;
        HttpResponse::read(stream)
    }
}
