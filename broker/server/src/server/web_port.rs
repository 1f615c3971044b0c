//! A port for HTTP with the logins and the TLS of a listener: that of the console, or of the schema registry.
//! Each has a thread of its own, so it takes at most one core from the node.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Extensions;
use chronik_base::io::net::Stream;
use chronik_base::io::net::listen::BoundSocket;
use chronik_base::security::Principal;
use chronik_config::ListenerConfig;
use chronik_console::Browser;
use chronik_kafka::network::handshake::Handshake;
use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::http::connections::{self, Acceptor, HttpLimits};
use crate::node::tasks::TaskGroup;
use crate::node::{NodeError, failed};

/// The console's pages are deeply nested futures.
const STACK_BYTES: usize = 8 << 20;
/// The first byte that a TLS client sends.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);
const USE_HTTPS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
    This port uses TLS. Open it with https://.\n";

/// A port that is bound, and does not listen yet.
pub(super) struct WebPort {
    socket: BoundSocket,
    pub(super) listener: ListenerConfig,
    pub(super) handshake: Arc<Handshake>,
}

/// What runs on a port's thread.
pub(super) struct Site {
    pub(super) router: Router,
    pub(super) limits: HttpLimits,
    /// Work besides the requests.
    pub(super) background: BoxFuture<'static, Infallible>,
}

impl WebPort {
    pub(super) fn new(
        socket: BoundSocket,
        listener: &ListenerConfig,
        handshake: &Arc<Handshake>,
    ) -> Self {
        Self {
            socket,
            listener: listener.clone(),
            handshake: Arc::clone(handshake),
        }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.socket.local_addr()
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.address().ip().to_canonical().is_loopback()
    }

    /// Loopback traffic stays on the host, and the certificate rarely names `localhost`.
    fn accepts_plain_http(&self) -> bool {
        self.listener.tls.as_ref().is_none_or(|tls| {
            let client_auth = tls.acceptor.client_auth.as_ref();
            self.is_loopback() && !client_auth.is_some_and(|it| it.required)
        })
    }

    /// Where a client on this machine finds the port.
    pub(super) fn url(&self) -> String {
        let scheme = if self.accepts_plain_http() {
            "http"
        } else {
            "https"
        };
        let address = self.address();
        if address.ip().is_unspecified() {
            format!("{scheme}://localhost:{}", address.port())
        } else {
            format!("{scheme}://{address}")
        }
    }

    /// Starts the thread, and the task that ends with it. `build` gets the thread's runtime.
    pub(super) fn serve(
        self,
        (thread, task): (&'static str, &'static str),
        tasks: &mut TaskGroup,
        build: impl FnOnce(Handle) -> Site,
    ) -> Result<(), NodeError> {
        let cannot_start = |error| failed(format!("cannot {task}: {error}"));
        let (acceptor, stop) = (self.acceptor(), tasks.stop_token());
        // The port listens when the node reports that it is ready, whether or not its thread runs by then.
        let socket = self.socket.listen().and_then(TcpListener::into_std);
        let socket = socket.map_err(cannot_start)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime.map_err(cannot_start)?;
        let site = build(runtime.handle().clone());
        let serve = async move {
            let socket = TcpListener::from_std(socket)?;
            // Requests are not waited for at the end. The runtime drops them.
            let serving = connections::serve(
                socket,
                acceptor,
                site.router,
                site.limits,
                CancellationToken::new(),
            );
            tokio::select! {
                never = site.background => match never {},
                () = serving => {}
                () = stop.cancelled() => {}
            }
            std::io::Result::Ok(())
        };
        let (ended, end) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().name(thread.to_owned());
        let spawned = thread.stack_size(STACK_BYTES).spawn(move || {
            let result = runtime.block_on(serve);
            runtime.shutdown_background();
            // The node may have ended without waiting.
            let _ = ended.send(result);
        });
        spawned.map_err(cannot_start)?;
        tasks.spawn(task, |_| async move { Ok(end.await??) });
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

/// Runs the TLS handshake if there is one, and notes who the client is.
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
            // Unread bytes would reset the connection before the client has the answer.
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
