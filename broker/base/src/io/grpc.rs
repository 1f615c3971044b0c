//! gRPC over [`Network`], which provides TLS and peer identities instead of tonic, and which the
//! simulation replaces.

use std::error::Error as _;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream as FuturesStream;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Server};

use super::net::{Connection, Expected, Listener, Network, PeerIdentity, Stream};
use crate::timeouts::TimeoutScale;

/// Interval between keepalive pings on an idle connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection is closed if a ping is not answered within this time.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// HTTP/2 flow control: maximum number of bytes in flight on one stream.
const STREAM_WINDOW: u32 = 1 << 20;
/// HTTP/2 flow control: maximum number of bytes in flight on one connection.
const CONNECTION_WINDOW: u32 = 4 << 20;
/// Maximum number of concurrent streams on one connection. Each transaction that waits for a
/// partition takes one, and must not keep others waiting.
const MAX_STREAMS: u32 = 4096;
/// Delay after a failed accept, for example when no file descriptor was left.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A connection to a gRPC server, and the server's identity.
pub struct GrpcConnection {
    /// The channel for requests. It never reconnects: after the connection has ended, requests
    /// fail.
    pub channel: Channel,
    /// The server's identity; `None` if the network does not authenticate peers.
    pub identity: Option<PeerIdentity>,
}

/// Connects to `host:port` and checks the server's identity. The caller must set a timeout.
///
/// Returns `PermissionDenied` if the server has another identity than `expected`.
pub async fn dial(
    network: &dyn Network,
    address: &str,
    expected: &Expected,
    scale: TimeoutScale,
) -> io::Result<GrpcConnection> {
    let Connection {
        stream, identity, ..
    } = network.dial(address).await?;
    expected.check(address, identity.as_ref())?;
    let stream = Arc::new(Mutex::new(Some(stream)));
    let take_stream =
        tower::service_fn(move |_| {
            let taken = stream.lock().take().map(TokioIo::new);
            std::future::ready(taken.ok_or_else(|| {
                io::Error::new(io::ErrorKind::NotConnected, "the connection has ended")
            }))
        });
    // The name is not used, because the connection exists already.
    let channel = Endpoint::from_static("http://peer")
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(scale.of(KEEPALIVE_TIMEOUT))
        .keep_alive_while_idle(true)
        .executor(SerialExecutor::default())
        .connect_with_connector(take_stream)
        .await
        .map_err(io::Error::other)?;
    Ok(GrpcConnection { channel, identity })
}

/// Spawns the tasks of one connection, and polls only one of them at a time.
///
/// One task puts requests into hyper's queue, and another empties that queue when the connection
/// ends. If they run in parallel, a request can get in after that, and never gets a result. The
/// stream of Raft's messages has no timeout, so it would never be opened again.
#[derive(Default)]
struct SerialExecutor {
    turn: Arc<Mutex<()>>,
}

impl hyper::rt::Executor<BoxFuture<'static, ()>> for SerialExecutor {
    fn execute(&self, mut task: BoxFuture<'static, ()>) {
        let turn = Arc::clone(&self.turn);
        tokio::spawn(std::future::poll_fn(move |context| {
            let _turn = turn.lock();
            task.as_mut().poll(context)
        }));
    }
}

/// The innermost cause of a failed request. `None` if the status has no cause, as when the server
/// itself has returned it.
pub fn innermost(status: &Status) -> Option<String> {
    let mut cause = status.source()?;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    Some(cause.to_string())
}

/// Serves requests until `stop`, and then waits for the running ones. Long-running requests must
/// end by themselves.
pub async fn serve(
    listener: Box<dyn Listener>,
    routes: Routes,
    scale: TimeoutScale,
    stop: CancellationToken,
) -> Result<(), tonic::transport::Error> {
    Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(MAX_STREAMS)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(scale.of(KEEPALIVE_TIMEOUT)))
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming(listener), stop.cancelled_owned())
        .await
}

/// The connections that a listener accepts, without the failed ones.
fn incoming(
    listener: Box<dyn Listener>,
) -> impl FuturesStream<Item = io::Result<AcceptedConnection>> {
    futures::stream::unfold(listener, |mut listener| async move {
        loop {
            match listener.accept().await {
                Ok(connection) => {
                    let link = Link {
                        peer: connection.peer,
                        identity: connection.identity,
                    };
                    return Some((
                        Ok(AcceptedConnection {
                            stream: connection.stream,
                            link,
                        }),
                        listener,
                    ));
                }
                Err(why) => {
                    tracing::debug!(%why, "failed to accept a gRPC connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    })
}

/// The connection of a request, from the request's extensions.
#[derive(Debug, Clone)]
pub struct Link {
    /// The client's address, for messages.
    pub peer: SocketAddr,
    /// The client's identity; `None` if the network does not authenticate peers.
    pub identity: Option<PeerIdentity>,
}

struct AcceptedConnection {
    stream: Box<dyn Stream>,
    link: Link,
}

impl Connected for AcceptedConnection {
    type ConnectInfo = Link;

    fn connect_info(&self) -> Link {
        self.link.clone()
    }
}

impl AsyncRead for AcceptedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for AcceptedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use tower::ServiceExt as _;

    use super::*;
    use crate::io::net::real::RealNetwork;
    use crate::testing::short_or_long;

    /// The race needs real threads. Without [`SerialExecutor`], about one request in 10,000 hangs.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_request_fails_if_the_server_closes_the_connection_at_once() {
        const TLS_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 50];
        let connections = short_or_long(2_000, 60_000);
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            for _ in 0..connections {
                let (mut stream, _) = listener.accept().unwrap();
                // A reset leaves no port in TIME_WAIT.
                rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO)).unwrap();
                stream.read_exact(&mut [0; 5]).unwrap();
                stream.write_all(&TLS_ALERT).unwrap();
            }
        });
        let expected = Expected {
            cluster: "test".to_owned(),
            node: None,
        };
        for attempt in 0..connections {
            let Ok(connection) =
                dial(&RealNetwork, &address, &expected, TimeoutScale::default()).await
            else {
                continue;
            };
            // A client keeps its channel while it waits. Dropping that would end the request too.
            let request = hyper::Request::new(tonic::body::Body::empty());
            let response = connection.channel.clone().oneshot(request);
            let result = tokio::time::timeout(Duration::from_secs(30), response).await;
            assert!(matches!(result, Ok(Err(_))), "{attempt}: {result:?}");
        }
        server.join().unwrap();
    }
}
