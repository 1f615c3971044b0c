//! A proxy in front of an S3 server, which can be down or slow, and counts the requests.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

#[derive(Debug, Default)]
struct State {
    is_down: bool,
    delay: Duration,
    /// By method.
    requests: BTreeMap<String, u64>,
}

/// Listens on 127.0.0.1 until the test process ends.
#[derive(Debug, Clone)]
pub struct StoreProxy {
    pub(super) address: String,
    state: Arc<Mutex<State>>,
}

impl StoreProxy {
    pub(super) fn start(server: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let proxy = Self {
            address: address.to_string(),
            state: Arc::default(),
        };
        let shared = proxy.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let (proxy, server) = (shared.clone(), server.clone());
                // The node sees each error as a closed connection.
                thread::spawn(move || drop(proxy.serve(&client, &server)));
            }
        });
        proxy
    }

    /// While it is down, each request's connection is closed.
    pub fn set_down(&self, is_down: bool) {
        self.state().is_down = is_down;
    }

    /// Holds each request back for this long.
    pub fn set_delay(&self, delay: Duration) {
        self.state().delay = delay;
    }

    /// The requests with this method so far, also those while it was down. A listing is a `GET`.
    pub fn requests(&self, method: &str) -> u64 {
        self.state().requests.get(method).copied().unwrap_or(0)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panicked")
    }

    fn serve(&self, client: &TcpStream, server: &str) -> io::Result<()> {
        let server = &TcpStream::connect(server)?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let close = || {
            // Either may be closed already.
            let _ = client.shutdown(Shutdown::Both);
            let _ = server.shutdown(Shutdown::Both);
        };
        thread::scope(|scope| {
            scope.spawn(|| {
                drop(io::copy(&mut { server }, &mut { client }));
                close();
            });
            let forwarded = self.forward_requests(client, server);
            close();
            forwarded
        })
    }

    fn forward_requests(&self, client: &TcpStream, mut server: &TcpStream) -> io::Result<()> {
        let mut client = BufReader::with_capacity(256 << 10, client);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if client.read_line(&mut head)? == 0 {
                    return Ok(());
                }
            }
            let method = head.split(' ').next().unwrap_or_default();
            let delay = {
                let mut state = self.state();
                *state.requests.entry(method.to_owned()).or_default() += 1;
                if state.is_down {
                    return Ok(());
                }
                state.delay
            };
            thread::sleep(delay);
            server.write_all(head.as_bytes())?;
            let mut headers = head.lines().filter_map(|line| line.split_once(": "));
            let length = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
            let length = length.map_or(0, |(_, value)| value.parse().expect("it is a number"));
            io::copy(&mut client.by_ref().take(length), &mut server)?;
        }
    }
}
