//! A request handler that the test controls, a server for it, and a client that sends frames.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::net::listen::ListenOptions;
use chronik_protocol::response_memory::ResponseMemory;
use chronik_protocol::{DecodeError, ResponseBody};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::api_spec::ApiSpec;
use crate::metrics::ListenerMetrics;
use crate::network::connection_quotas::ConnectionQuotas;
use crate::network::handshake::Handshake;
use crate::network::limits::ConnectionLimits;
use crate::network::listener;
use crate::network::port::KafkaPort;
use crate::request_handler::{ApiRequest, ApiRequestHandler, ApiResponse, StartedRequest, TURN};

/// A pipelined API. Its requests are answered with their body when the test completes them, in any
/// order.
pub(super) const PRODUCE: i16 = 0;
/// The same as a cancellable API.
pub(super) const FETCH: i16 = 1;
/// The same as a serial API.
pub(super) const JOIN: i16 = 11;
/// A `PRODUCE` request with this prefix is deferred. The test first lets it take effect, and then
/// completes it.
pub(super) const DEFERRED: &[u8] = b"deferred";
/// A `PRODUCE` request with this prefix is answered with one byte: whether the body is the only
/// reference to its memory.
pub(super) const IS_UNIQUE: &[u8] = b"is unique";
/// A serial API whose responses have `LARGE_RESPONSE_BYTES` and reserve all of the response memory.
pub(super) const LARGE_RESPONSE: i16 = 2;
/// A serial API that answers with the body of the request. The bodies below have a special effect.
pub(super) const ECHO: i16 = 3;

/// More than the buffers of the sockets between a server and a client can hold.
pub(super) const LARGE_RESPONSE_BYTES: usize = 32 << 20;

/// The request has no response.
pub(super) const SILENT: &[u8] = b"silent";
/// The handler closes the connection.
pub(super) const CLOSE: &[u8] = b"close";
/// The handler panics.
pub(super) const PANIC: &[u8] = b"panic";
/// The handler blocks its thread while the test holds `ManualHandler::disk`.
pub(super) const BLOCKING: &[u8] = b"blocking";
/// The handler takes a tenth of a turn. The clock must be paused.
pub(super) const WORK: &[u8] = b"work";
/// The request cannot be decoded.
pub(super) const MALFORMED: &[u8] = b"malformed";

static APIS: [ApiSpec; 6] = [
    ApiSpec::for_test(PRODUCE, "ProduceRequest"),
    ApiSpec::for_test(FETCH, "FetchRequest"),
    ApiSpec::for_test(LARGE_RESPONSE, "ListOffsetsRequest"),
    ApiSpec::for_test(ECHO, "MetadataRequest"),
    ApiSpec::for_test(JOIN, "JoinGroupRequest"),
    ApiSpec::for_test(crate::api_spec::API_VERSIONS_KEY, "ApiVersionsRequest"),
];

/// A request handler whose requests are completed by the test.
#[derive(Clone, Default)]
pub(super) struct ManualHandler(Arc<HandlerState>);

#[derive(Default)]
struct HandlerState {
    /// The running requests by their body.
    running: Mutex<HashMap<Bytes, oneshot::Sender<ApiResponse>>>,
    /// `+body` when a request has started, and `-body` when it was dropped before its response.
    events: Mutex<Vec<String>>,
    changed: Mutex<Option<watch::Sender<usize>>>,
    response_memory: OnceLock<ResponseMemory>,
    apis_changed: Arc<Notify>,
    withdrawn: watch::Sender<bool>,
    disk: tokio::sync::Mutex<()>,
}

impl ManualHandler {
    fn add_event(&self, event: String) {
        self.0.events.lock().push(event);
        let mut changed = self.0.changed.lock();
        changed
            .get_or_insert_with(|| watch::channel(0).0)
            .send_modify(|count| *count += 1);
    }

    /// Memory for a single response.
    pub(super) fn response_memory(&self) -> &ResponseMemory {
        self.0
            .response_memory
            .get_or_init(|| ResponseMemory::new(1))
    }

    pub(super) fn change_apis(&self) {
        self.0.apis_changed.notify_one();
    }

    pub(super) fn set_withdrawn(&self, is_withdrawn: bool) {
        self.0.withdrawn.send_replace(is_withdrawn);
    }

    pub(super) fn disk(&self) -> &tokio::sync::Mutex<()> {
        &self.0.disk
    }

    pub(super) fn events(&self) -> Vec<String> {
        self.0.events.lock().clone()
    }

    pub(super) async fn wait_for_event(&self, event: &str) {
        let mut changed = self
            .0
            .changed
            .lock()
            .get_or_insert_with(|| watch::channel(0).0)
            .subscribe();
        while !self.events().iter().any(|seen| seen == event) {
            with_timeout(changed.changed()).await.unwrap();
        }
    }

    /// Completes the request with this body.
    pub(super) fn complete(&self, body: &'static str) {
        let request = self
            .0
            .running
            .lock()
            .remove(body.as_bytes())
            .expect("the request is running");
        let _ = request.send(echo(Bytes::from_static(body.as_bytes())));
    }

    fn start_manual(&self, body: Bytes) -> ManualResponse {
        let (complete, completed) = oneshot::channel();
        self.0.running.lock().insert(body.clone(), complete);
        self.add_event(format!("+{}", String::from_utf8_lossy(&body)));
        ManualResponse {
            completed,
            handler: self.clone(),
            body: Some(body),
        }
    }
}

fn echo(data: Bytes) -> ApiResponse {
    let mut body = ResponseBody::default();
    body.push_data(data);
    ApiResponse::Send(body)
}

/// A response that is ready when the test completes the request.
pub(super) struct ManualResponse {
    completed: oneshot::Receiver<ApiResponse>,
    handler: ManualHandler,
    body: Option<Bytes>,
}

impl Future for ManualResponse {
    type Output = ApiResponse;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<ApiResponse> {
        let response = std::task::ready!(Pin::new(&mut self.completed).poll(cx)).unwrap();
        self.body = None;
        Poll::Ready(response)
    }
}

impl Drop for ManualResponse {
    fn drop(&mut self) {
        if let Some(body) = &self.body {
            self.handler
                .add_event(format!("-{}", String::from_utf8_lossy(body)));
        }
    }
}

impl ApiRequestHandler for ManualHandler {
    type PipelinedResponse = ManualResponse;

    fn api(&self, key: i16) -> Option<&'static ApiSpec> {
        APIS.iter().find(|api| api.key == key)
    }

    fn apis_changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(Arc::clone(&self.0.apis_changed).notified_owned())
    }

    fn withdrawn(&self) -> watch::Receiver<bool> {
        self.0.withdrawn.subscribe()
    }

    fn start(&self, request: ApiRequest) -> Result<StartedRequest<ManualResponse>, DecodeError> {
        let ApiRequest { api, body, .. } = request;
        if body == MALFORMED {
            return Err(DecodeError::InvalidBoolean {
                offset: 0,
                value: 2,
            });
        }
        if body == WORK {
            self.add_event("+work".to_owned());
            // The first poll moves the clock.
            let _: Option<()> = tokio::time::advance(TURN / 10).now_or_never();
        }
        if body == BLOCKING {
            self.add_event("+blocking".to_owned());
            while self.0.disk.try_lock().is_err() {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        let handler = self.clone();
        Ok(match api.key {
            PRODUCE if body == SILENT => {
                let silent = self.start_manual(body.clone());
                let request = self.0.running.lock().remove(&body).unwrap();
                let _ = request.send(ApiResponse::NoOp);
                StartedRequest::Pipelined(silent)
            }
            #[expect(
                clippy::async_yields_async,
                reason = "a deferred request resolves to a pipelined one"
            )]
            PRODUCE if body.starts_with(DEFERRED) => {
                StartedRequest::Deferred(Box::pin(async move {
                    handler.start_manual(body.clone()).await;
                    handler.start_manual(body.slice(DEFERRED.len()..))
                }))
            }
            PRODUCE if body.starts_with(IS_UNIQUE) => {
                let answer = echo(vec![u8::from(body.is_unique())].into());
                StartedRequest::Serial(Box::pin(std::future::ready(answer)))
            }
            PRODUCE => StartedRequest::Pipelined(self.start_manual(body)),
            // These requests may wait for long, so their handlers do not keep the frame.
            FETCH => {
                let body = Bytes::copy_from_slice(&body);
                StartedRequest::Cancellable(Box::pin(
                    async move { handler.start_manual(body).await },
                ))
            }
            JOIN => {
                let body = Bytes::copy_from_slice(&body);
                StartedRequest::Serial(Box::pin(async move { handler.start_manual(body).await }))
            }
            LARGE_RESPONSE => {
                let mut reservation = self.response_memory().reservation();
                StartedRequest::Serial(Box::pin(async move {
                    reservation.wait_for(1).await;
                    let mut body = ResponseBody::default();
                    body.push_data(Bytes::from(vec![7; LARGE_RESPONSE_BYTES]));
                    body.set_reservation(Some(reservation));
                    ApiResponse::Send(body)
                }))
            }
            _ => StartedRequest::Serial(Box::pin(async move {
                assert!(body != PANIC, "the test asked for a panic");
                if body == CLOSE {
                    ApiResponse::CloseConnection
                } else {
                    echo(body)
                }
            })),
        })
    }
}

pub(super) fn listening_port(handshake: Handshake) -> KafkaPort {
    let local = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut port = KafkaPort::bind(local, ListenOptions::default(), handshake).unwrap();
    port.listen().unwrap();
    port
}

/// A listener that serves a `ManualHandler`.
pub(super) struct Server {
    pub(super) handler: ManualHandler,
    pub(super) addr: SocketAddr,
    pub(super) stop: CancellationToken,
    pub(super) quotas: Arc<ConnectionQuotas>,
    pub(super) metrics: Arc<ListenerMetrics>,
    pub(super) task: JoinHandle<std::io::Result<()>>,
}

impl Server {
    pub(super) fn start(limits: ConnectionLimits) -> Self {
        Self::with_handshake(limits, Handshake::plaintext())
    }

    pub(super) fn with_handshake(limits: ConnectionLimits, handshake: Handshake) -> Self {
        let port = listening_port(handshake);
        let (addr, handler, stop) = (
            port.local_addr(),
            ManualHandler::default(),
            CancellationToken::new(),
        );
        let metrics = Arc::new(ListenerMetrics::default());
        let quotas = ConnectionQuotas::new(&limits);
        let task = tokio::spawn(listener::serve(
            vec![port],
            handler.clone(),
            limits,
            Arc::clone(&quotas),
            listener::NetworkThreads {
                count: tokio::sync::watch::channel(2).1,
                shared: None,
            },
            Arc::clone(&metrics),
            stop.clone(),
        ));
        Self {
            handler,
            addr,
            stop,
            quotas,
            metrics,
            task,
        }
    }

    pub(super) async fn client(&self) -> Client {
        Client {
            stream: TcpStream::connect(self.addr).await.unwrap(),
        }
    }

    /// Waits until the number of open connections is `count`.
    pub(super) async fn wait_for_connections(&self, count: i64) {
        with_timeout(async {
            while self.metrics.connections.get() != count {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

/// A client connection.
pub(super) struct Client {
    pub(super) stream: TcpStream,
}

impl Client {
    pub(super) async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// Receives a response. Returns its correlation id and its body.
    pub(super) async fn response(&mut self) -> (i32, Vec<u8>) {
        with_timeout(async {
            let size = self.stream.read_i32().await.unwrap();
            let id = self.stream.read_i32().await.unwrap();
            let mut body = vec![0; size as usize - 4];
            self.stream.read_exact(&mut body).await.unwrap();
            (id, body)
        })
        .await
    }

    /// Waits until the server closes the connection, which must not send anything before.
    pub(super) async fn wait_for_close(&mut self) {
        let mut rest = Vec::new();
        // The result may be a connection reset, if the server has not read everything.
        let _ = with_timeout(self.stream.read_to_end(&mut rest)).await;
        assert_eq!(
            rest, b"",
            "the server sent nothing before it closed the connection"
        );
    }

    /// Checks that the connection works.
    pub(super) async fn check_works(&mut self) {
        self.send(&frame(ECHO, 0, 77, b"still here")).await;
        assert_eq!(self.response().await, (77, b"still here".to_vec()));
    }
}

/// A request frame with a header of version 1.
pub(super) fn frame(api: i16, version: i16, id: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    frame.extend_from_slice(&(8 + 6 + body.len() as i32).to_be_bytes());
    frame.extend_from_slice(&api.to_be_bytes());
    frame.extend_from_slice(&version.to_be_bytes());
    frame.extend_from_slice(&id.to_be_bytes());
    frame.extend_from_slice(&[0, 4]);
    frame.extend_from_slice(b"test");
    frame.extend_from_slice(body);
    frame
}

/// Fails instead of waiting forever. The timeout is much longer than any wait in these tests.
pub(super) async fn with_timeout<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_mins(1), wait)
        .await
        .expect("timed out")
}
