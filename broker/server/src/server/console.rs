//! The port and the thread of the web console. All its work is done on that thread, so it takes at most
//! one core from the node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Extension, Request};
use axum::http::Extensions;
use chronik_base::io::net::Stream;
use chronik_base::security::Principal;
use chronik_config::{ConsoleConfig, ListenerConfig};
use chronik_console::{Browser, Gate, GateOptions, REQUEST_TIMEOUT};
use chronik_kafka::Broker;
use chronik_kafka::metrics::ListenerMetrics;
use chronik_kafka::network::handshake::Handshake;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::http::connections::{self, Acceptor, HttpLimits};
use crate::node::tasks::TaskGroup;
use crate::node::{NodeError, Planes, failed};

/// Pages are deeply nested futures.
const STACK_BYTES: usize = 8 << 20;
/// The first byte that a TLS client sends.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);
const USE_HTTPS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
    This console uses TLS. Open it with https://.\n";

/// The console's port. It is bound, and not served yet.
pub(super) struct ConsolePort {
    socket: std::net::TcpListener,
    pub(super) address: SocketAddr,
    config: ConsoleConfig,
    listener: ListenerConfig,
    handshake: Arc<Handshake>,
}

impl ConsolePort {
    /// `listener` and `handshake` are those of `console_listener`.
    pub(super) fn new(
        socket: TcpListener,
        config: &ConsoleConfig,
        listener: &ListenerConfig,
        handshake: &Arc<Handshake>,
    ) -> Result<Self, NodeError> {
        Ok(Self {
            address: socket.local_addr().map_err(failed)?,
            socket: socket.into_std().map_err(failed)?,
            config: config.clone(),
            listener: listener.clone(),
            handshake: Arc::clone(handshake),
        })
    }

    fn is_loopback(&self) -> bool {
        self.address.ip().to_canonical().is_loopback()
    }

    /// Loopback traffic stays on the host, and the certificate rarely names `localhost`.
    fn accepts_plain_http(&self) -> bool {
        self.listener.tls.as_ref().is_none_or(|tls| {
            let client_auth = tls.acceptor.client_auth.as_ref();
            self.is_loopback() && !client_auth.is_some_and(|it| it.required)
        })
    }

    /// Where a browser finds the console.
    pub(super) fn url(&self) -> String {
        let scheme = if self.accepts_plain_http() {
            "http"
        } else {
            "https"
        };
        match &self.config.url {
            Some(url) => url.origin.clone(),
            None if self.address.ip().is_unspecified() => {
                format!("{scheme}://localhost:{}", self.address.port())
            }
            None => format!("{scheme}://{}", self.address),
        }
    }

    /// Starts the thread. It ends with `tasks`.
    pub(super) fn serve(
        self,
        planes: &Planes,
        broker: &Arc<Broker>,
        metrics: &Arc<ListenerMetrics>,
        tasks: &mut TaskGroup,
    ) -> Result<(), NodeError> {
        let cannot_start = |error| failed(format!("cannot start the console: {error}"));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime.map_err(cannot_start)?;
        self.handshake.attach(broker, metrics);
        let backend = planes.console_backend(
            broker,
            self.listener.id.clone(),
            self.handshake.web_authenticator(),
            Arc::clone(metrics),
            runtime.handle().clone(),
        );
        let options = GateOptions {
            origin: self.config.url.as_ref().map(|url| url.origin.clone()),
            read_only: self.config.read_only,
            is_loopback: self.is_loopback(),
        };
        let router = router(Gate::new(backend.clone(), options));
        let (acceptor, socket, stop) = (self.acceptor(), self.socket, tasks.stop_token());
        let serve = async move {
            let socket = TcpListener::from_std(socket)?;
            // Requests are not waited for at the end. The runtime drops them.
            let serving =
                connections::serve(socket, acceptor, router, limits(), CancellationToken::new());
            tokio::select! {
                never = backend.collect() => match never {},
                () = serving => {}
                () = stop.cancelled() => {}
            }
            std::io::Result::Ok(())
        };
        let (ended, end) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().name("console".to_owned());
        let spawned = thread.stack_size(STACK_BYTES).spawn(move || {
            let result = runtime.block_on(serve);
            runtime.shutdown_background();
            // The node may have ended without waiting.
            let _ = ended.send(result);
        });
        spawned.map_err(cannot_start)?;
        tasks.spawn("serve the console", |_| async move { Ok(end.await??) });
        Ok(())
    }

    fn acceptor(&self) -> Acceptor {
        let tls = self
            .listener
            .tls
            .as_ref()
            .map(|_| Arc::clone(&self.handshake));
        let accepts_plain_http = self.accepts_plain_http();
        Arc::new(move |stream, client| {
            Box::pin(accept(stream, client, tls.clone(), accepts_plain_http))
        })
    }
}

fn limits() -> HttpLimits {
    HttpLimits {
        // A proxy brings all browsers from one address.
        max_connections_per_ip: 192,
        // Tokens are long, and the cookies of other programs on the same host come along.
        max_head_bytes: 64 << 10,
        shutdown_grace: REQUEST_TIMEOUT * 2,
        ..HttpLimits::default()
    }
}

fn router(gate: Gate) -> Router {
    let gate = Arc::new(gate);
    Router::new().fallback(
        move |Extension(browser): Extension<Browser>, request: Request| {
            let gate = Arc::clone(&gate);
            async move { gate.respond(request, &browser).await.map(Body::from) }
        },
    )
}

/// Runs the TLS handshake if there is one, and notes who the browser is.
async fn accept(
    mut stream: TcpStream,
    client: SocketAddr,
    tls: Option<Arc<Handshake>>,
    accepts_plain_http: bool,
) -> Result<(Box<dyn Stream>, Extensions), String> {
    stream.set_nodelay(true).map_err(|why| why.to_string())?;
    let mut first = [0];
    let peeked = timeout(FIRST_BYTE_TIMEOUT, stream.peek(&mut first)).await;
    peeked
        .map_err(|why| why.to_string())?
        .map_err(|why| why.to_string())?;
    let mut browser = Browser {
        address: client.ip().to_canonical(),
        is_tls: false,
        principal: Principal::anonymous(),
    };
    let stream: Box<dyn Stream> = match tls.filter(|_| first == [TLS_HANDSHAKE_RECORD]) {
        Some(tls) => {
            let (stream, principal) = tls.accept_browser(stream, client).await?;
            (browser.is_tls, browser.principal) = (true, principal);
            Box::new(stream)
        }
        None if accepts_plain_http => Box::new(stream),
        None => {
            // Unread bytes would reset the connection before the browser has the answer.
            let answer = async {
                stream.write_all(USE_HTTPS).await?;
                stream.shutdown().await?;
                tokio::io::copy(&mut stream.take(64 << 10), &mut tokio::io::sink()).await
            };
            // The connection ends in any case.
            let _ = timeout(Duration::from_secs(1), answer).await;
            return Err("the client does not use TLS".to_owned());
        }
    };
    let mut extensions = Extensions::new();
    extensions.insert(browser);
    Ok((stream, extensions))
}
