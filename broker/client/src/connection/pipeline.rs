//! Carries the requests of one connection. They are pipelined; the broker answers them in order.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use chronik_protocol::message;
use kafka_wire::{
    ApiVersionsRequest, FindCoordinatorRequest, JoinGroupRequest, KafkaRequest, MetadataRequest,
    OutboundFrameLimits, RequestResponsePair, SyncGroupRequest, encode_request,
    response_header_version_for,
};
use kafka_wire_core::{ApiVersion, DecodeLimits, KafkaDecode, KafkaEncode, StrBytes};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::PROMPT_TIMEOUT;
use super::connect::{self, Reader, Writer};
use crate::ClientError;
use crate::frame::{MAX_FRAME_BYTES, read_frame, skip_tagged_fields};
use crate::retry::{DelayCallback, REPORT_THRESHOLD};
use crate::security::tls::{self, TlsConfig};

/// The timeout of requests that may wait. It exceeds the time that the requests themselves allow a
/// broker to wait, which is 30 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);
/// A rebalance that takes longer is reported. That of a new group takes at least 3 s, because the
/// coordinator waits for more members.
const REBALANCE_REPORT_THRESHOLD: Duration = Duration::from_secs(10);
/// The name of this client in the broker's logs.
const CLIENT_ID: &str = "chronik-cli";
/// The capacity of the write queue, in requests.
const WRITE_QUEUE: usize = 16;

type SharedInFlightRequests = Arc<Mutex<InFlightRequests>>;

/// A request in the write queue.
struct QueuedRequest {
    frame: BytesMut,
    /// Notified when the frame is written. Requests with a response do not need this.
    written: Option<oneshot::Sender<()>>,
}

/// Requests without a response yet.
#[derive(Default)]
struct InFlightRequests {
    /// The correlation id of each request, and where its response goes. The oldest is first.
    requests: VecDeque<(i32, oneshot::Sender<Bytes>)>,
    /// Why the connection ended. After that there are no requests.
    closed: Option<String>,
    /// Set if it ended because the broker refused the client's certificate. With TLS 1.3 the client
    /// learns that only after the handshake.
    tls_refusal: Option<String>,
}

/// An open connection, with the API versions that the broker supports.
pub(super) struct RequestPipeline {
    address: String,
    write_queue: mpsc::Sender<QueuedRequest>,
    in_flight: SharedInFlightRequests,
    next_correlation_id: AtomicI32,
    /// The oldest and the newest version of each API, by API key.
    api_versions: HashMap<i16, (i16, i16)>,
    on_delay: DelayCallback,
    /// Whether `on_delay` was called because a response takes long. It is called again only after
    /// another response has come in time.
    delay_reported: AtomicBool,
    /// The reading and the writing task. Dropping the connection ends them.
    _tasks: JoinSet<()>,
}

impl RequestPipeline {
    /// Connects to `HOST:PORT` and fetches the API versions.
    pub(super) async fn open(
        address: &str,
        tls: Option<&TlsConfig>,
        on_delay: DelayCallback,
    ) -> Result<Self, ClientError> {
        let (reader, writer) = connect::open(address, tls).await?;
        let (write_queue, queued) = mpsc::channel(WRITE_QUEUE);
        let in_flight = SharedInFlightRequests::default();
        let mut tasks = JoinSet::new();
        tasks.spawn(read_responses(reader, in_flight.clone()));
        tasks.spawn(write_requests(writer, queued, in_flight.clone()));
        let mut connection = Self {
            address: address.to_owned(),
            write_queue,
            in_flight,
            next_correlation_id: AtomicI32::new(0),
            api_versions: HashMap::new(),
            on_delay,
            delay_reported: AtomicBool::new(false),
            _tasks: tasks,
        };
        connection.api_versions = connection.fetch_api_versions().await?;
        Ok(connection)
    }

    /// The address that the connection was opened to.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Whether the connection has ended.
    pub(super) fn is_closed(&self) -> bool {
        self.in_flight.lock().closed.is_some()
    }

    /// Sends a request at the newest version that both sides support, and waits for the response.
    pub(super) async fn send<R: RequestResponsePair + KafkaEncode>(
        &self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let version = self.version_for::<R>(i16::MAX)?;
        let response = self.enqueue(request, version).await?;
        self.receive::<R>(response, version).await
    }

    /// Sends a request that has no response, and waits until it is written.
    pub(super) async fn send_without_response<R: KafkaRequest + KafkaEncode>(
        &self,
        newest: i16,
        request: &R,
    ) -> Result<(), ClientError> {
        let version = self.version_for::<R>(newest)?;
        let correlation_id = self.next_correlation_id.fetch_add(1, Ordering::Relaxed);
        let frame = self.encode(request, version, correlation_id)?;
        // The system accepts bytes for a connection that the broker has closed, and drops them.
        if self.is_closed() {
            return Err(self.closed_error());
        }
        let (sender, written) = oneshot::channel();
        let queued = QueuedRequest {
            frame,
            written: Some(sender),
        };
        self.write_queue
            .send(queued)
            .await
            .map_err(|_| self.closed_error())?;
        self.wait_in_time::<R, ()>(written).await
    }

    async fn fetch_api_versions(&self) -> Result<HashMap<i16, (i16, i16)>, ClientError> {
        let request = message!(ApiVersionsRequest {
            client_software_name: StrBytes::from("chronik"),
            client_software_version: StrBytes::from(env!("CARGO_PKG_VERSION")),
        });
        let version = ApiVersion::new(3);
        let response = self.enqueue(&request, version).await?;
        let response = self
            .receive::<ApiVersionsRequest>(response, version)
            .await?;
        Ok(response
            .api_keys
            .iter()
            .map(|api| (api.api_key, (api.min_version, api.max_version)))
            .collect())
    }

    /// The newest version that both sides support and that is not newer than `newest`.
    pub(super) fn version_for<R: KafkaRequest>(
        &self,
        newest: i16,
    ) -> Result<ApiVersion, ClientError> {
        let supported = R::SUPPORTED_VERSIONS;
        let unsupported = || ClientError::Unsupported {
            api: R::NAME,
            address: self.address.clone(),
        };
        let (broker_min, broker_max) = self
            .api_versions
            .get(&R::API_KEY.value())
            .copied()
            .ok_or_else(unsupported)?;
        let version = broker_max.min(supported.max().value()).min(newest);
        if version < broker_min || version < supported.min().value() {
            return Err(unsupported());
        }
        Ok(ApiVersion::new(version))
    }

    fn encode<R: KafkaRequest + KafkaEncode>(
        &self,
        request: &R,
        version: ApiVersion,
        correlation_id: i32,
    ) -> Result<BytesMut, ClientError> {
        let mut frame = BytesMut::new();
        let limits = OutboundFrameLimits::new(MAX_FRAME_BYTES);
        encode_request(
            &mut frame,
            correlation_id,
            Some(StrBytes::from(CLIENT_ID)),
            request,
            version,
            limits,
        )
        .map_err(|why| self.connection_error(&format!("can't encode {}: {why}", R::NAME)))?;
        Ok(frame)
    }

    /// Queues a request to be written. Returns the receiver of its response.
    pub(super) async fn enqueue<R: KafkaRequest + KafkaEncode>(
        &self,
        request: &R,
        version: ApiVersion,
    ) -> Result<oneshot::Receiver<Bytes>, ClientError> {
        let correlation_id = self.next_correlation_id.fetch_add(1, Ordering::Relaxed);
        let frame = self.encode(request, version, correlation_id)?;
        let (sender, receiver) = oneshot::channel();
        // The request enters both queues without an await in between. So both have the same order,
        // even if this future is dropped.
        let permit = self
            .write_queue
            .reserve()
            .await
            .map_err(|_| self.closed_error())?;
        let mut in_flight = self.in_flight.lock();
        if in_flight.closed.is_some() {
            drop(in_flight);
            return Err(self.closed_error());
        }
        in_flight.requests.push_back((correlation_id, sender));
        permit.send(QueuedRequest {
            frame,
            written: None,
        });
        Ok(receiver)
    }

    pub(super) async fn receive<R: RequestResponsePair>(
        &self,
        response: oneshot::Receiver<Bytes>,
        version: ApiVersion,
    ) -> Result<R::Response, ClientError> {
        let mut frame = self.wait_in_time::<R, Bytes>(response).await?;
        let header = response_header_version_for::<R>(version)
            .map_err(|why| self.connection_error(&why.to_string()))?;
        if header >= 1 {
            skip_tagged_fields(&mut frame)
                .ok_or_else(|| self.connection_error("it sent a malformed response header"))?;
        }
        R::Response::decode_from_bytes(frame, version, DecodeLimits::default()).map_err(|why| {
            self.connection_error(&format!("can't decode the response to {}: {why}", R::NAME))
        })
    }

    /// Waits for the response to a request, or until it is written, but not longer than the
    /// request's timeout. A timeout closes the connection, so that no further request is sent to a
    /// broker that hangs.
    async fn wait_in_time<R: KafkaRequest, T>(
        &self,
        mut event: oneshot::Receiver<T>,
    ) -> Result<T, ClientError> {
        let timeout = if is_answered_from_memory::<R>() {
            PROMPT_TIMEOUT
        } else {
            REQUEST_TIMEOUT
        };
        let threshold = if waits_for_members::<R>() {
            REBALANCE_REPORT_THRESHOLD
        } else {
            REPORT_THRESHOLD
        };
        if let Ok(received) = tokio::time::timeout(threshold, &mut event).await {
            self.delay_reported.store(false, Ordering::Relaxed);
            return received.map_err(|_| self.closed_error());
        }
        if !self.delay_reported.swap(true, Ordering::Relaxed) {
            (self.on_delay)(&ClientError::Unanswered {
                request: R::NAME,
                address: self.address.clone(),
            });
        }
        let remaining = timeout.saturating_sub(threshold);
        if let Ok(received) = tokio::time::timeout(remaining, event).await {
            return received.map_err(|_| self.closed_error());
        }
        let error = ClientError::TimedOut {
            request: R::NAME,
            address: self.address.clone(),
        };
        self.close(&error.to_string());
        Err(error)
    }

    /// Fails all requests in flight, and all further ones.
    pub(super) fn close(&self, why: &str) {
        close(&self.in_flight, why);
    }

    fn closed_error(&self) -> ClientError {
        let in_flight = self.in_flight.lock();
        match &in_flight.tls_refusal {
            Some(why) => ClientError::Tls {
                address: self.address.clone(),
                why: why.clone(),
            },
            None => self.connection_error(in_flight.closed.as_deref().unwrap_or("closed")),
        }
    }

    pub(super) fn connection_error(&self, why: &str) -> ClientError {
        ClientError::Connection {
            address: self.address.clone(),
            why: why.to_owned(),
        }
    }
}

/// Whether a broker answers this request from memory, without a disk or another node.
fn is_answered_from_memory<R: KafkaRequest>() -> bool {
    [
        ApiVersionsRequest::API_KEY,
        MetadataRequest::API_KEY,
        FindCoordinatorRequest::API_KEY,
    ]
    .contains(&R::API_KEY)
}

/// Whether a broker answers this request only when the other members of the group have sent theirs.
fn waits_for_members<R: KafkaRequest>() -> bool {
    [JoinGroupRequest::API_KEY, SyncGroupRequest::API_KEY].contains(&R::API_KEY)
}

/// Marks the connection as closed. Dropping the senders fails all requests in flight.
fn close(in_flight: &SharedInFlightRequests, why: &str) {
    let mut in_flight = in_flight.lock();
    in_flight.closed.get_or_insert_with(|| why.to_owned());
    in_flight.requests.clear();
}

/// Writes queued requests. This is a task of its own, so that a caller can drop its request without
/// leaving half a frame on the connection.
async fn write_requests(
    mut stream: Writer,
    mut queued: mpsc::Receiver<QueuedRequest>,
    in_flight: SharedInFlightRequests,
) {
    while let Some(QueuedRequest { frame, written }) = queued.recv().await {
        let write = async {
            stream.write_all(&frame).await?;
            // TLS may hold the last bytes back.
            stream.flush().await
        };
        if let Err(why) = write.await {
            close(&in_flight, &why.to_string());
            return;
        }
        if let Some(written) = written {
            // This fails if the caller has dropped its request, which is no error.
            let _ = written.send(());
        }
    }
}

/// Passes each response to the oldest request in flight, until the connection ends.
async fn read_responses(mut stream: Reader, in_flight: SharedInFlightRequests) {
    let why = loop {
        let mut frame = match read_frame(&mut stream).await {
            Ok(frame) => frame,
            Err(why) if why.kind() == std::io::ErrorKind::UnexpectedEof => {
                break "closed by the broker".to_owned();
            }
            Err(why) => {
                in_flight.lock().tls_refusal = tls::refusal(&why);
                break why.to_string();
            }
        };
        if frame.len() < 4 {
            break "it sent a response without a header".to_owned();
        }
        let correlation_id = frame.get_i32();
        let oldest = in_flight.lock().requests.pop_front();
        match oldest {
            // If the caller has dropped its request, the response is dropped too.
            Some((expected, response)) if expected == correlation_id => drop(response.send(frame)),
            _ => {
                break format!(
                    "it answered a request that was not sent (correlation id {correlation_id})"
                );
            }
        }
    };
    close(&in_flight, &why);
}
