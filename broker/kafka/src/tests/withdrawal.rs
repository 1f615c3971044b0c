//! A node whose disk has stalled, and that others have replaced, sends its clients away.

use std::io::ErrorKind;

use chronik_base::io::net::listen::{ListenOptions, listen};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::manual_handler::{BLOCKING, ECHO, JOIN, PRODUCE, Server, frame, with_timeout};
use crate::network::limits::ConnectionLimits;

#[tokio::test]
async fn waiting_requests_and_new_connections_end_at_once_until_the_node_is_back() {
    // Without spare descriptors, the connections must close themselves.
    let server = Server::start(ConnectionLimits {
        max_descriptors: 0,
        ..ConnectionLimits::default()
    });
    let (mut producer, mut member) = (server.client().await, server.client().await);
    producer.send(&frame(PRODUCE, 0, 1, b"a")).await;
    member.send(&frame(JOIN, 0, 1, b"b")).await;
    server.handler.wait_for_event("+a").await;
    server.handler.wait_for_event("+b").await;
    server.handler.set_withdrawn(true);
    producer.wait_for_close().await;
    member.wait_for_close().await;
    // franz-go keeps its coordinator for as long as it can connect to it.
    let error = TcpStream::connect(server.addr).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    let error = listen(server.addr, &ListenOptions::default()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    server.wait_for_connections(0).await;
    server.handler.set_withdrawn(false);
    with_timeout(async { while TcpStream::connect(server.addr).await.is_err() {} }).await;
    server.client().await.check_works().await;
}

#[tokio::test]
async fn a_connection_that_waits_for_room_is_reset() {
    let server = Server::start(ConnectionLimits {
        max_connections: 1,
        ..ConnectionLimits::default()
    });
    let (mut served, mut waiting) = (server.client().await, server.client().await);
    served.check_works().await;
    server.handler.set_withdrawn(true);
    let error = with_timeout(waiting.stream.read_u8()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn a_connection_ends_although_its_thread_waits_for_the_disk() {
    let server = Server::start(ConnectionLimits::default());
    let _hung = server.handler.disk().lock().await;
    let mut client = server.client().await;
    client.send(&frame(ECHO, 0, 1, BLOCKING)).await;
    server.handler.wait_for_event("+blocking").await;
    server.handler.set_withdrawn(true);
    client.wait_for_close().await;
}
