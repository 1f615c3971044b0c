//! Checks which requests overlap, and that responses are sent in order.

use tokio::io::AsyncWriteExt;

use super::manual_handler::{CLOSE, ECHO, FETCH, JOIN, MALFORMED, PRODUCE, SILENT, Server, frame};
use crate::network::limits::ConnectionLimits;

#[tokio::test]
async fn produce_requests_overlap_and_are_answered_in_order() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    let requests = [
        frame(PRODUCE, 0, 1, b"a"),
        frame(PRODUCE, 0, 2, b"b"),
        frame(PRODUCE, 0, 3, b"c"),
    ];
    client.send(&requests.concat()).await;
    server.handler.wait_for_event("+c").await;
    for settled in ["c", "b", "a"] {
        server.handler.complete(settled);
    }
    for (id, body) in [(1, b"a"), (2, b"b"), (3, b"c")] {
        assert_eq!(client.response().await, (id, body.to_vec()));
    }
}

#[tokio::test]
async fn what_takes_effect_later_keeps_its_order_and_overlaps_only_with_what_came_before() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    let requests = [
        frame(PRODUCE, 0, 1, b"a"),
        frame(PRODUCE, 0, 2, b"deferred b"),
        frame(PRODUCE, 0, 3, b"c"),
    ];
    client.send(&requests.concat()).await;
    server.handler.wait_for_event("+deferred b").await;
    assert_eq!(
        server.handler.events(),
        ["+a", "+deferred b"],
        "the next one waits for the effect"
    );
    server.handler.complete("deferred b");
    server.handler.wait_for_event("+c").await;
    for settled in ["c", " b", "a"] {
        server.handler.complete(settled);
    }
    for (id, body) in [(1, "a"), (2, " b"), (3, "c")] {
        assert_eq!(client.response().await, (id, body.as_bytes().to_vec()));
    }
}

#[tokio::test]
async fn what_takes_effect_later_does_so_without_its_client() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    client.send(&frame(PRODUCE, 0, 1, b"deferred b")).await;
    server.handler.wait_for_event("+deferred b").await;
    server.stop.cancel();
    drop(client);
    server.handler.complete("deferred b");
    server.handler.wait_for_event("+ b").await;
    server.handler.complete(" b");
    server.task.await.unwrap().unwrap();
    assert_eq!(
        server.handler.events(),
        ["+deferred b", "+ b"],
        "never dropped"
    );
}

#[tokio::test]
async fn other_requests_run_alone_as_in_kafka() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    let requests = [
        frame(PRODUCE, 0, 1, b"before"),
        frame(JOIN, 0, 2, b"join"),
        frame(PRODUCE, 0, 3, b"after"),
    ];
    client.send(&requests.concat()).await;
    server.handler.wait_for_event("+before").await;
    server.handler.complete("before");
    assert_eq!(client.response().await.0, 1);
    server.handler.wait_for_event("+join").await;
    assert_eq!(server.handler.events(), ["+before", "+join"]);
    server.handler.complete("join");
    assert_eq!(client.response().await.0, 2);
    server.handler.wait_for_event("+after").await;
    server.handler.complete("after");
    assert_eq!(client.response().await.0, 3);
}

#[tokio::test]
async fn acks_0_gets_no_response_at_all() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    client
        .send(&[frame(PRODUCE, 0, 1, SILENT), frame(ECHO, 0, 2, b"next")].concat())
        .await;
    assert_eq!(client.response().await, (2, b"next".to_vec()));
}

#[tokio::test]
async fn what_was_asked_before_a_malformed_request_is_answered() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    let requests = [
        frame(PRODUCE, 0, 1, b"good"),
        frame(ECHO, 0, 2, MALFORMED),
        frame(ECHO, 0, 3, b"never"),
    ];
    client.send(&requests.concat()).await;
    server.handler.wait_for_event("+good").await;
    server.handler.complete("good");
    assert_eq!(client.response().await.0, 1);
    client.wait_for_close().await;
}

#[tokio::test]
async fn a_handler_may_close_the_connection() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    client
        .send(
            &[
                frame(ECHO, 0, 1, b"first"),
                frame(ECHO, 0, 2, CLOSE),
                frame(ECHO, 0, 3, b"never"),
            ]
            .concat(),
        )
        .await;
    assert_eq!(client.response().await.0, 1);
    client.wait_for_close().await;
}

#[tokio::test]
async fn a_client_that_leaves_cancels_its_long_poll() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    client.send(&frame(FETCH, 0, 1, b"poll")).await;
    server.handler.wait_for_event("+poll").await;
    drop(client);
    server.handler.wait_for_event("-poll").await;
    server.wait_for_connections(0).await;
}

#[tokio::test]
async fn a_request_with_effects_runs_to_its_end_without_its_client() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    client.send(&frame(JOIN, 0, 1, b"join")).await;
    server.handler.wait_for_event("+join").await;
    drop(client);
    server.wait_for_connections(0).await;
    server.handler.complete("join");
    server.stop.cancel();
    server.task.await.unwrap().unwrap();
    assert_eq!(server.handler.events(), ["+join"], "never dropped");
}

#[tokio::test]
async fn what_a_client_sent_before_it_closed_takes_effect() {
    let server = Server::start(ConnectionLimits::default());
    let mut client = server.client().await;
    client
        .send(&[frame(PRODUCE, 0, 1, SILENT), frame(PRODUCE, 0, 2, b"last")].concat())
        .await;
    client.stream.shutdown().await.unwrap();
    server.handler.wait_for_event("+last").await;
    server.handler.complete("last");
    assert_eq!(
        client.response().await.0,
        2,
        "a client that only sends no more still gets its answers"
    );
    client.wait_for_close().await;
}

#[tokio::test]
async fn stopping_finishes_what_is_under_way_and_starts_nothing() {
    let server = Server::start(ConnectionLimits::default());
    let (mut client, mut idle, mut polling) = (
        server.client().await,
        server.client().await,
        server.client().await,
    );
    client.send(&frame(PRODUCE, 0, 1, b"a")).await;
    polling.send(&frame(FETCH, 0, 1, b"poll")).await;
    server.handler.wait_for_event("+a").await;
    server.handler.wait_for_event("+poll").await;
    server.wait_for_connections(3).await;
    server.stop.cancel();
    idle.wait_for_close().await;
    polling.wait_for_close().await;
    client.send(&frame(PRODUCE, 0, 2, b"late")).await;
    server.handler.complete("a");
    assert_eq!(client.response().await, (1, b"a".to_vec()));
    client.wait_for_close().await;
    server.task.await.unwrap().unwrap();
    assert!(!server.handler.events().contains(&"+late".to_owned()));
}

#[tokio::test]
async fn new_apis_close_the_existing_connections_after_their_responses() {
    let server = Server::start(ConnectionLimits::default());
    let (mut busy, mut idle) = (server.client().await, server.client().await);
    idle.check_works().await;
    busy.send(&frame(PRODUCE, 0, 1, b"a")).await;
    server.handler.wait_for_event("+a").await;
    server.handler.change_apis();
    idle.wait_for_close().await;
    let mut later = server.client().await;
    later.check_works().await;
    server.handler.complete("a");
    assert_eq!(busy.response().await, (1, b"a".to_vec()));
    busy.wait_for_close().await;
    later.check_works().await;
    server.stop.cancel();
    later.wait_for_close().await;
}
