//! Limits connections, memory and time, so that one client cannot disturb the others.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::manual_handler::{
    ECHO, FETCH, IS_UNIQUE, JOIN, LARGE_RESPONSE, LARGE_RESPONSE_BYTES, ManualHandler, PRODUCE,
    Server, frame, with_timeout,
};
use crate::network::connection::Connection;
use crate::network::limits::ConnectionLimits;

/// Timeouts that are short enough for a test.
fn short_timeouts() -> ConnectionLimits {
    ConnectionLimits {
        receive_timeout: Duration::from_millis(50),
        max_idle: Some(Duration::from_millis(500)),
        ..ConnectionLimits::default()
    }
}

#[tokio::test]
async fn a_request_that_does_not_arrive_in_time_ends_the_connection() {
    let server = Server::start(short_timeouts());
    let whole = frame(ECHO, 0, 1, b"half");
    for part in [1, 4, 6, 20] {
        let mut client = server.client().await;
        client.check_works().await;
        client.send(&whole[..part]).await;
        client.wait_for_close().await;
    }
}

/// Otherwise the log would copy its batch. The request has a client id, as those of real clients do.
#[tokio::test]
async fn the_handler_gets_the_only_reference_to_a_large_produce_request() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    let body = [IS_UNIQUE, &vec![0; 200 << 10]].concat();
    for id in 0..2 {
        client.send(&frame(PRODUCE, 0, id, &body)).await;
        assert_eq!(client.response().await, (id, vec![1]));
    }
}

#[tokio::test]
async fn a_trickle_of_bytes_does_not_keep_memory_that_others_need() {
    const BYTES: usize = 1 << 20;
    let server = Server::start(ConnectionLimits {
        max_request_bytes: BYTES + 100,
        contended_receive_grace: Duration::from_millis(50),
        min_bytes_per_second: 1 << 30,
        ..ConnectionLimits::default()
    });
    let (client, mut other) = (server.client().await, server.client().await);
    let (mut receive, mut send) = client.stream.into_split();
    let trickle = tokio::spawn(async move {
        let mut bytes = frame(ECHO, 0, 1, &vec![0; BYTES]).into_iter();
        while let Some(byte) = bytes.next()
            && send.write_all(&[byte]).await.is_ok()
        {
            tokio::task::yield_now().await;
        }
        bytes.len()
    });
    with_timeout(async {
        while server.metrics.received_bytes.get() < 100 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    other.send(&frame(ECHO, 0, 2, &vec![0; BYTES])).await;
    assert_eq!(other.response().await.1.len(), BYTES);
    let _ = with_timeout(receive.read_to_end(&mut Vec::new())).await;
    assert!(
        trickle.await.unwrap() > 0,
        "it ended before the request was whole"
    );
}

#[tokio::test]
async fn responses_that_are_not_taken_end_the_connection() {
    let server = Server::start(short_timeouts());
    let mut client = server.client().await;
    server.wait_for_connections(1).await;
    // Requests far more than the buffers of the socket can hold, and reads nothing.
    let request = frame(ECHO, 0, 1, &vec![7; 1 << 20]);
    while client.stream.write_all(&request).await.is_ok() {}
    server.wait_for_connections(0).await;
}

/// A consumer that stops reading keeps the memory of its records until another connection needs it.
#[tokio::test]
async fn a_reader_that_does_not_take_its_responses_loses_their_memory_to_those_who_wait_for_it() {
    let timeout = Duration::from_millis(50);
    let server = Server::start(ConnectionLimits {
        contended_read_timeout: timeout,
        contended_receive_grace: timeout,
        ..ConnectionLimits::default()
    });
    let (mut stuck, mut other) = (server.client().await, server.client().await);
    stuck.send(&frame(LARGE_RESPONSE, 0, 1, b"")).await;
    // The response has begun to arrive, so its memory is reserved.
    with_timeout(stuck.stream.readable()).await.unwrap();
    other.send(&frame(LARGE_RESPONSE, 0, 2, b"")).await;
    assert_eq!(other.response().await.1.len(), LARGE_RESPONSE_BYTES);
    server.wait_for_connections(1).await;
}

#[tokio::test]
async fn an_idle_connection_is_closed() {
    let server = Server::start(ConnectionLimits {
        max_idle: Some(Duration::from_millis(50)),
        ..ConnectionLimits::default()
    });
    let (mut idle, mut waiting) = (server.client().await, server.client().await);
    waiting.send(&frame(JOIN, 0, 1, b"join")).await;
    server.handler.wait_for_event("+join").await;
    idle.wait_for_close().await;
    server.handler.complete("join");
    assert_eq!(
        waiting.response().await.0,
        1,
        "waiting for an answer is not idling"
    );
    waiting.wait_for_close().await;
}

#[tokio::test]
async fn connections_beyond_the_limit_of_their_address_are_closed() {
    let server = Server::start(ConnectionLimits {
        max_connections_per_ip: 2,
        ..ConnectionLimits::default()
    });
    let (mut first, mut second) = (server.client().await, server.client().await);
    first.check_works().await;
    second.check_works().await;
    server.client().await.wait_for_close().await;
    drop(first);
    server.wait_for_connections(1).await;
    server.client().await.check_works().await;
    second.check_works().await;
}

/// As in Kafka, a client that cannot be served yet waits instead of failing.
#[tokio::test]
async fn connections_beyond_the_limit_wait_until_there_is_room() {
    let limits = |max_connections| ConnectionLimits {
        max_connections,
        ..ConnectionLimits::default()
    };
    let server = Server::start(limits(1));
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(server.client().await);
    }
    let mut clients = clients.into_iter();
    let mut next = || clients.next().expect("there are four");
    let mut first = next();
    first.check_works().await;
    drop(first);
    let (mut second, mut third, mut fourth) = (next(), next(), next());
    second.check_works().await;
    server.quotas.set_limits(&limits(2));
    third.check_works().await;
    drop(second);
    fourth.check_works().await;
    third.check_works().await;
    server.wait_for_connections(2).await;
}

#[tokio::test]
async fn requests_wait_for_memory_and_all_are_answered() {
    let server = Server::start(ConnectionLimits {
        max_queued_bytes: 10_000,
        ..ConnectionLimits::default()
    });
    let (mut holder, mut large) = (server.client().await, server.client().await);
    // It holds its memory until it takes effect.
    holder.send(&frame(PRODUCE, 0, 1, b"deferred held")).await;
    server.handler.wait_for_event("+deferred held").await;
    // Larger than the normal memory, so it uses the memory for large requests.
    large.send(&frame(ECHO, 0, 2, &vec![7; 20_000])).await;
    let mut others = Vec::new();
    for _ in 0..20 {
        let mut other = server.client().await;
        other.send(&frame(ECHO, 0, 3, &[7; 4_000])).await;
        others.push(other);
    }
    server.handler.complete("deferred held");
    server.handler.wait_for_event("+ held").await;
    server.handler.complete(" held");
    assert_eq!(holder.response().await.0, 1);
    assert_eq!(large.response().await.1.len(), 20_000);
    for other in &mut others {
        assert_eq!(other.response().await.1.len(), 4_000);
    }
}

#[tokio::test]
async fn a_connection_whose_request_waits_for_memory_is_not_idle() {
    let server = Server::start(ConnectionLimits {
        max_queued_bytes: 1_000,
        max_idle: Some(Duration::from_millis(100)),
        ..ConnectionLimits::default()
    });
    let (mut holder, mut waiting) = (server.client().await, server.client().await);
    let body: &'static str = Box::leak("h".repeat(900).into_boxed_str());
    holder.send(&frame(PRODUCE, 0, 1, body.as_bytes())).await;
    server.handler.wait_for_event(&format!("+{body}")).await;
    waiting.send(&frame(ECHO, 0, 2, &[7; 500])).await;
    // These connections idle for as long as the other one waits.
    for _ in 0..2 {
        server.client().await.wait_for_close().await;
    }
    server.handler.complete(body);
    assert_eq!(waiting.response().await.1.len(), 500);
}

#[tokio::test]
async fn half_requests_that_stall_lose_their_memory_to_those_who_wait_for_it() {
    let grace = Duration::from_millis(50);
    let server = Server::start(ConnectionLimits {
        max_queued_bytes: 10_000,
        contended_receive_grace: grace,
        ..ConnectionLimits::default()
    });
    let mut stalled = Vec::new();
    for _ in 0..5 {
        let mut client = server.client().await;
        client.send(&frame(ECHO, 0, 1, &[7; 6_000])[..100]).await;
        stalled.push(client);
    }
    let mut other = server.client().await;
    other.send(&frame(ECHO, 0, 2, &[7; 6_000])).await;
    assert_eq!(other.response().await.1.len(), 6_000);
    // No request waits for memory any more, so the remaining connections stay open.
    server.client().await.check_works().await;
}

/// A Produce or a Fetch may have a timeout of weeks, and a JoinGroup may wait for members that never
/// join.
#[tokio::test]
async fn large_requests_that_wait_long_do_not_keep_the_memory_that_others_need() {
    for api in [PRODUCE, FETCH, JOIN] {
        let server = Server::start(ConnectionLimits {
            max_queued_bytes: 10_000,
            contended_receive_grace: Duration::from_millis(50),
            ..ConnectionLimits::default()
        });
        let mut waiting = server.client().await;
        let body: &'static str = Box::leak("w".repeat(6_000).into_boxed_str());
        waiting.send(&frame(api, 0, 1, body.as_bytes())).await;
        server.handler.wait_for_event(&format!("+{body}")).await;
        let mut other = server.client().await;
        other.send(&frame(ECHO, 0, 2, &[7; 6_000])).await;
        assert_eq!(other.response().await.1.len(), 6_000);
        server.handler.complete(body);
        assert_eq!(waiting.response().await, (1, body.as_bytes().to_vec()));
    }
}

/// Not only Produce requests may be long: the leader of a large group sends all assignments at once.
#[tokio::test]
async fn every_request_may_be_as_long_as_the_setting_says() {
    const BYTES: usize = 17 << 20;
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    client.send(&frame(ECHO, 0, 1, &vec![7; BYTES])).await;
    assert_eq!(client.response().await.1.len(), BYTES);
}

#[tokio::test]
async fn a_client_may_leave_while_it_waits_for_memory() {
    let server = Server::start(ConnectionLimits {
        max_queued_bytes: 10_000,
        ..ConnectionLimits::default()
    });
    let (mut holder, mut leaving) = (server.client().await, server.client().await);
    let body: &'static str = Box::leak(format!("deferred{}", "h".repeat(8_900)).into_boxed_str());
    let deferred_body = &body["deferred".len()..];
    holder.send(&frame(PRODUCE, 0, 1, body.as_bytes())).await;
    server.handler.wait_for_event(&format!("+{body}")).await;
    leaving.send(&frame(ECHO, 0, 2, &[7; 5_000])[..200]).await;
    server.wait_for_connections(2).await;
    drop(leaving);
    server.wait_for_connections(1).await;
    drop(holder);
    server.handler.complete(body);
    server
        .handler
        .wait_for_event(&format!("+{deferred_body}"))
        .await;
    server.handler.complete(deferred_body);
    server.wait_for_connections(0).await;
    server.client().await.check_works().await;
}

#[tokio::test]
async fn pipelining_is_bounded_and_goes_on_when_answers_leave() {
    const BODIES: [&str; 4] = ["0", "1", "2", "3"];
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    // Far more requests than a connection may have in flight. The others wait in the socket.
    let silent = frame(PRODUCE, 0, 1, super::manual_handler::SILENT);
    for body in BODIES {
        client.send(&frame(PRODUCE, 0, 2, body.as_bytes())).await;
        client.send(&silent.repeat(500)).await;
    }
    for body in BODIES {
        server.handler.wait_for_event(&format!("+{body}")).await;
        server.handler.complete(body);
        assert_eq!(client.response().await, (2, body.as_bytes().to_vec()));
    }
}

#[tokio::test]
async fn a_thousand_idle_connections_cost_little_and_all_work() {
    const CONNECTIONS: usize = 1_000;
    // Buffers are allocated when data arrives, and freed when the connection is idle.
    assert!(size_of::<Connection<ManualHandler, tokio::net::TcpStream>>() <= 1 << 10);
    let server = Server::start(ConnectionLimits::default());
    let mut clients = Vec::with_capacity(CONNECTIONS);
    for _ in 0..CONNECTIONS {
        clients.push(server.client().await);
    }
    server.wait_for_connections(CONNECTIONS as i64).await;
    for client in &mut clients {
        client.check_works().await;
    }
    drop(clients);
    server.wait_for_connections(0).await;
}
