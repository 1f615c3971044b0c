//! Clients with a slow network or a busy process are served. The clock is paused, so these tests do
//! not wait.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance};

use super::manual_handler::{
    ECHO, JOIN, LARGE_RESPONSE, LARGE_RESPONSE_BYTES, ManualHandler, PRODUCE, WORK, frame,
    with_timeout,
};
use crate::close_reason::CloseReason;
use crate::metrics::ListenerMetrics;
use crate::network::connection::Connection;
use crate::network::limits::ConnectionLimits;
use crate::network::listener_context::ListenerContext;
use crate::network::request_memory::RequestMemory;
use crate::request_handler::TURN;
use crate::session::Session;

/// The most bytes between a client and the server.
const PIPE_BYTES: usize = 1 << 20;
/// The pause between two steps of a client.
const PAUSE: Duration = Duration::from_secs(25);

fn listener(limits: ConnectionLimits) -> Arc<ListenerContext<ManualHandler>> {
    Arc::new(ListenerContext {
        handler: ManualHandler::default(),
        memory: RequestMemory::new(&limits),
        limits,
        metrics: Arc::new(ListenerMetrics::default()),
        close_signal: Default::default(),
    })
}

/// Serves one client. The task ends with the connection.
fn connect(
    listener: &Arc<ListenerContext<ManualHandler>>,
) -> (DuplexStream, JoinHandle<CloseReason>) {
    let (client, server) = tokio::io::duplex(PIPE_BYTES);
    let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
    let connection = Connection::new(Arc::clone(listener), server, Session::anonymous(peer));
    let task = tokio::spawn(async move { connection.serve().await.0 });
    (client, task)
}

#[tokio::test(start_paused = true)]
async fn a_client_may_read_slowly_but_not_stop() {
    let (mut client, connection) = connect(&listener(ConnectionLimits::default()));
    let request = frame(LARGE_RESPONSE, 0, 1, b"");
    client.write_all(&request).await.expect("it is received");
    let mut response = vec![0; 8 + LARGE_RESPONSE_BYTES];
    for part in response.chunks_mut(PIPE_BYTES) {
        advance(PAUSE).await;
        let read = client.read_exact(part).await;
        read.expect("the connection is still open");
    }
    client.write_all(&request).await.expect("it is received");
    let since = Instant::now();
    let reason = connection.await.expect("the connection does not panic");
    assert!(matches!(reason, CloseReason::SlowReader), "{reason}");
    assert_eq!(since.elapsed().as_secs(), 600);
}

#[tokio::test(start_paused = true)]
async fn a_client_may_send_slowly_but_not_stop() {
    let (mut client, connection) = connect(&listener(ConnectionLimits::default()));
    let request = frame(ECHO, 0, 1, &[7; 1000]);
    for part in request.chunks(100) {
        advance(PAUSE).await;
        let sent = client.write_all(part).await;
        sent.expect("the connection is still open");
    }
    let mut response = vec![0; 8 + 1000];
    let read = client.read_exact(&mut response).await;
    read.expect("the request is answered");
    client.write_all(&request[..100]).await.expect("it is open");
    let since = Instant::now();
    let reason = connection.await.expect("the connection does not panic");
    assert!(matches!(reason, CloseReason::SlowRequest), "{reason}");
    assert_eq!(since.elapsed().as_secs(), 30);
}

/// Returns a body that a test can complete.
fn body(prefix: &str, bytes: usize) -> &'static str {
    Box::leak(format!("{prefix}{}", "x".repeat(bytes)).into_boxed_str())
}

async fn wait_until(condition: impl Fn() -> bool) {
    with_timeout(async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_arrived_during_another_one_starts_when_the_long_response_is_sent() {
    let listener = listener(ConnectionLimits::default());
    let (mut client, _connection) = connect(&listener);
    let long = body("long", 100 << 10);
    let requests = [
        frame(JOIN, 0, 1, long.as_bytes()),
        frame(ECHO, 0, 2, b"next"),
    ]
    .concat();
    client.write_all(&requests).await.expect("it is received");
    wait_until(|| listener.metrics.received_bytes.get() == requests.len() as u64).await;
    let since = Instant::now();
    listener.handler.complete(long);
    let mut responses = vec![0; 8 + long.len() + 8 + 4];
    let read = client.read_exact(&mut responses).await;
    read.expect("both are answered");
    assert!(responses.ends_with(b"next"));
    assert_eq!(since.elapsed(), Duration::ZERO);
}

/// Its next request waits for memory when the client stops reading.
#[tokio::test(start_paused = true)]
async fn a_client_that_reads_nothing_is_not_given_memory_that_others_wait_for() {
    let listener = listener(ConnectionLimits {
        max_queued_bytes: 200_000,
        ..ConnectionLimits::default()
    });
    let handler = &listener.handler;
    let [
        (mut stuck, _stuck),
        (mut holder, _holder),
        (mut other, _other),
    ] = [(); 3].map(|()| connect(&listener));
    let unread = body("unread", PIPE_BYTES + 100_000);
    let sent = stuck
        .write_all(&frame(PRODUCE, 0, 1, unread.as_bytes()))
        .await;
    sent.expect("it is received");
    handler.wait_for_event(&format!("+{unread}")).await;
    let held = body("deferred", 150_000);
    let sent = holder
        .write_all(&frame(PRODUCE, 0, 1, held.as_bytes()))
        .await;
    sent.expect("it is received");
    handler.wait_for_event(&format!("+{held}")).await;

    let sent = stuck.write_all(&frame(ECHO, 0, 2, &vec![7; 60_000])).await;
    sent.expect("there is room in the pipe");
    wait_until(|| listener.memory.usage()[0].waiting > 0).await;
    handler.complete(unread);
    let begun = stuck.read_u8().await;
    begun.expect("the first response has begun to arrive");

    handler.complete(held);
    let needed = body("other", 150_000);
    let sent = other
        .write_all(&frame(PRODUCE, 0, 1, needed.as_bytes()))
        .await;
    sent.expect("there is room in the pipe");
    handler.wait_for_event(&format!("+{needed}")).await;
}

/// A client sends many requests at once, and each takes a tenth of a turn.
#[tokio::test(start_paused = true)]
async fn a_connection_yields_after_its_turn_and_goes_on_by_itself() {
    let listener = listener(ConnectionLimits::default());
    let [(mut busy, _busy), (mut other, _other)] = [(); 2].map(|()| connect(&listener));
    let sent = busy.write_all(&frame(ECHO, 0, 1, WORK).repeat(100)).await;
    sent.expect("there is room in the pipe");
    let sent = other.write_all(&frame(JOIN, 0, 1, b"other")).await;
    sent.expect("there is room in the pipe");
    let since = Instant::now();
    let mut responses = vec![0; 100 * (8 + WORK.len())];
    let read = busy.read_exact(&mut responses).await;
    read.expect("all are answered");
    assert_eq!(since.elapsed(), 10 * TURN);
    let events = listener.handler.events();
    assert_eq!(events.iter().position(|it| it == "+other"), Some(10));
}

/// TLS keeps what the socket does not take, as this buffer does.
#[tokio::test(start_paused = true)]
async fn the_end_of_a_response_is_flushed_when_the_client_reads() {
    let (mut client, server) = tokio::io::duplex(64);
    let session = Session::anonymous(SocketAddr::from((Ipv4Addr::LOCALHOST, 9)));
    let stream = tokio::io::BufWriter::new(server);
    let connection = Connection::new(listener(ConnectionLimits::default()), stream, session);
    tokio::spawn(connection.serve());
    let request = frame(ECHO, 0, 1, &[7; 1000]);
    client.write_all(&request).await.expect("it is received");
    let mut response = [0; 8 + 1000];
    let read = with_timeout(client.read_exact(&mut response)).await;
    read.expect("the connection is still open");
    assert_eq!(response[8..], [7; 1000]);
}
