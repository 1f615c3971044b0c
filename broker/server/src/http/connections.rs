//! Accepts HTTP connections and enforces limits on them, so that slow or many clients cannot
//! exhaust the node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{Extensions, Request};
use chronik_base::io::net::Stream;
use chronik_base::io::net::tls::acceptor::ReloadingAcceptor;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_kafka::network::connection_quotas::{ConnectionQuotas, ConnectionSlot};
use chronik_kafka::network::limits::ConnectionLimits;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

static ACCEPT_FAILURES: RateLimitedLog =
    RateLimitedLog::new("HTTP connections that could not be accepted");

/// Limits on HTTP connections. They can be low, because the only clients are probes, metrics
/// collectors and administrators.
#[derive(Debug, Clone)]
pub(crate) struct HttpLimits {
    pub(crate) max_connections: usize,
    /// Keeps one address from taking the connections that probes need.
    pub(crate) max_connections_per_ip: usize,
    /// Maximum size of a request line with its headers.
    pub(crate) max_head_bytes: usize,
    /// Maximum time until the request line and headers have arrived, for each request of a
    /// connection.
    pub(crate) head_timeout: Duration,
    /// Time after which a connection is closed. A request in progress then gets `shutdown_grace`.
    pub(crate) max_lifetime: Duration,
    /// How long a closing connection waits for the client to finish its request and to read the
    /// response.
    pub(crate) shutdown_grace: Duration,
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            max_connections: 256,
            max_connections_per_ip: 64,
            max_head_bytes: 16 << 10,
            head_timeout: Duration::from_secs(10),
            max_lifetime: Duration::from_mins(2),
            shutdown_grace: Duration::from_secs(1),
        }
    }
}

/// How long to wait after an accept that failed.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Prepares a new connection, within a limited time. Returns the stream for HTTP, and what each of its
/// requests gets to know about the client.
pub(crate) type Acceptor = Arc<
    dyn Fn(
            TcpStream,
            SocketAddr,
        ) -> BoxFuture<'static, Result<(Box<dyn Stream>, Extensions), String>>
        + Send
        + Sync,
>;

/// The acceptor of a port that does not ask who its clients are.
pub(super) fn acceptor(tls: Option<Arc<ReloadingAcceptor>>) -> Acceptor {
    Arc::new(move |stream, _| {
        let tls = tls.clone();
        Box::pin(async move {
            let stream: Box<dyn Stream> = match tls {
                Some(tls) => Box::new(tls.accept(stream).await.map_err(|why| why.to_string())?),
                None => Box::new(stream),
            };
            Ok((stream, Extensions::new()))
        })
    })
}

/// Accepts connections until `stop` is cancelled, and waits for them to end.
pub(crate) async fn serve(
    listener: TcpListener,
    acceptor: Acceptor,
    router: Router,
    limits: HttpLimits,
    stop: CancellationToken,
) {
    let quotas = ConnectionQuotas::new(&ConnectionLimits {
        max_connections: limits.max_connections,
        max_connections_per_ip: limits.max_connections_per_ip,
        ..ConnectionLimits::default()
    });
    let limits = Arc::new(limits);
    let connections = TaskTracker::new();
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, client) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Both causes are temporary: no file descriptor is free, or the client has
                // disconnected.
                if let Some(line) = ACCEPT_FAILURES.line() {
                    let left_out = line.left_out();
                    tracing::warn!(%error, left_out, "failed to accept an HTTP connection");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        match quotas.acquire(client.ip()) {
            Ok(slot) => {
                let connection = HttpConnection {
                    router: router.clone(),
                    limits: limits.clone(),
                    client,
                    _slot: slot,
                };
                connections.spawn(connection.accept(stream, acceptor.clone(), stop.clone()));
            }
            Err(_too_many) => {
                tracing::debug!(%client, "HTTP connection rejected: too many are open");
            }
        }
    }
    connections.close();
    connections.wait().await;
}

struct HttpConnection {
    router: Router,
    limits: Arc<HttpLimits>,
    client: SocketAddr,
    _slot: ConnectionSlot,
}

impl HttpConnection {
    async fn accept(self, stream: TcpStream, acceptor: Acceptor, stop: CancellationToken) {
        match stop
            .run_until_cancelled(acceptor(stream, self.client))
            .await
        {
            Some(Ok((stream, extensions))) => self.serve(stream, extensions, stop).await,
            Some(Err(error)) => {
                tracing::debug!(client = %self.client, "HTTP connection failed: {error}");
            }
            None => {}
        }
    }

    async fn serve(self, stream: Box<dyn Stream>, extensions: Extensions, stop: CancellationToken) {
        let Self {
            router,
            limits,
            client,
            _slot,
        } = self;
        let router = TowerToHyperService::new(router);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(ConnectInfo(client));
            request.extensions_mut().extend(extensions.clone());
            router.call(request)
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.head_timeout)
            .max_buf_size(limits.max_head_bytes)
            .serve_connection(TokioIo::new(stream), service);
        tokio::pin!(connection);
        let result = tokio::select! {
            result = connection.as_mut() => Some(result),
            () = stop.cancelled() => None,
            () = tokio::time::sleep(limits.max_lifetime) => None,
        };
        let result = if let Some(result) = result {
            result
        } else {
            connection.as_mut().graceful_shutdown();
            tokio::time::timeout(limits.shutdown_grace, connection)
                .await
                .unwrap_or(Ok(()))
        };
        if let Err(error) = result {
            tracing::debug!(%client, %error, "HTTP connection failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::task::JoinHandle;

    use super::*;

    struct TestServer {
        address: SocketAddr,
        stop: CancellationToken,
        task: JoinHandle<()>,
    }

    impl TestServer {
        async fn start(limits: HttpLimits) -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let address = listener.local_addr().expect("it is bound");
            let router = Router::new().route("/", get(|| async { "page" }));
            let stop = CancellationToken::new();
            let task = tokio::spawn(serve(
                listener,
                acceptor(None),
                router,
                limits,
                stop.clone(),
            ));
            Self {
                address,
                stop,
                task,
            }
        }

        async fn connect(&self) -> TcpStream {
            TcpStream::connect(self.address)
                .await
                .expect("the port is open")
        }

        /// Sends bytes on a new connection, and returns everything that the server sends until the
        /// connection ends.
        async fn send(&self, bytes: &[u8]) -> String {
            let mut stream = self.connect().await;
            // The write may fail, because the server may reject the request before it has read all.
            drop(stream.write_all(bytes).await);
            read_to_end(&mut stream).await
        }

        async fn assert_serves(&self) {
            let response = self
                .send(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
                .await;
            assert!(
                response.starts_with("HTTP/1.1 200") && response.ends_with("page"),
                "{response}"
            );
        }
    }

    /// Reads until the connection is closed or reset.
    async fn read_to_end(stream: &mut TcpStream) -> String {
        let mut bytes = Vec::new();
        let result =
            tokio::time::timeout(Duration::from_mins(1), stream.read_to_end(&mut bytes)).await;
        let _: std::io::Result<usize> = result.expect("the connection ends in time");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    #[tokio::test]
    async fn connections_over_the_limit_are_rejected_until_another_one_ends() {
        let server = TestServer::start(HttpLimits {
            max_connections_per_ip: 2,
            ..HttpLimits::default()
        })
        .await;
        let (mut first, mut second) = (server.connect().await, server.connect().await);
        for stream in [&mut first, &mut second] {
            stream
                .write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n")
                .await
                .expect("the server reads the request");
            stream
                .read_exact(&mut [0; 12])
                .await
                .expect("the server responds");
        }
        assert_eq!(server.send(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await, "");
        first
            .write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
            .await
            .expect("the server reads the request");
        read_to_end(&mut first).await;
        // The task of the first connection may end a moment later.
        while server
            .send(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
            .await
            .is_empty()
        {}
    }

    #[tokio::test]
    async fn a_request_with_too_long_headers_is_rejected() {
        let server = TestServer::start(HttpLimits::default()).await;
        let long = format!(
            "GET / HTTP/1.1\r\nhost: x\r\nlong: {}\r\n\r\n",
            "x".repeat(20 << 10)
        );
        let response = server.send(long.as_bytes()).await;
        assert!(
            response.starts_with("HTTP/1.1 431") || response.is_empty(),
            "{response}"
        );
        server.assert_serves().await;
    }

    #[tokio::test]
    async fn a_connection_without_a_complete_request_is_closed_after_the_timeout() {
        let server = TestServer::start(HttpLimits {
            head_timeout: Duration::from_millis(50),
            ..HttpLimits::default()
        })
        .await;
        for part in ["", "GET / HT", "GET / HTTP/1.1\r\nhost: x\r\n"] {
            let mut stream = server.connect().await;
            stream
                .write_all(part.as_bytes())
                .await
                .expect("the server reads the request");
            read_to_end(&mut stream).await;
        }
        server.assert_serves().await;
    }

    #[tokio::test]
    async fn a_connection_is_closed_after_its_maximum_lifetime() {
        let brief = Duration::from_millis(50);
        let limits = HttpLimits {
            max_lifetime: brief,
            shutdown_grace: brief,
            ..HttpLimits::default()
        };
        let server = TestServer::start(limits).await;
        let mut stream = server.connect().await;
        stream
            .write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n")
            .await
            .expect("the server reads the request");
        let response = read_to_end(&mut stream).await;
        assert!(response.ends_with("page"), "{response}");
    }

    #[tokio::test]
    async fn an_incomplete_request_does_not_prevent_the_server_from_stopping() {
        let server = TestServer::start(HttpLimits::default()).await;
        let mut stream = server.connect().await;
        stream
            .write_all(b"GET / HT")
            .await
            .expect("the server reads the request");
        server.assert_serves().await;
        server.stop.cancel();
        tokio::time::timeout(Duration::from_mins(1), server.task)
            .await
            .expect("the server stops in time")
            .expect("the server does not panic");
    }
}
