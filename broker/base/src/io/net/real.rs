//! Unencrypted TCP: for loopback, and as the transport for TLS.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream, lookup_host};

use super::listen::{ListenOptions, listen};
use super::names::Resolver;
use super::packets::CountedStream;
use super::{Connection, Listener, Network, NetworkFuture};

/// An idle connection is probed after this time. That detects a peer whose machine has vanished,
/// where no higher protocol sends heartbeats.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
/// Interval between unanswered probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of unanswered probes after which a connection is closed.
const KEEPALIVE_PROBES: u32 = 3;

static RESOLVER: LazyLock<Arc<Resolver>> = LazyLock::new(Resolver::of_system);

/// The TCP network of this machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealNetwork;

impl Network for RealNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        Box::pin(async move {
            let socket = bind_first(lookup_host(address).await?)?;
            let addr = socket.local_addr()?;
            Ok(Box::new(RealListener { socket, addr }) as Box<dyn Listener>)
        })
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        Box::pin(async move {
            let stream = TcpStream::connect(&RESOLVER.resolve(address).await?[..]).await?;
            let peer = stream.peer_addr()?;
            connection(stream, peer)
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Vec<String>> {
        Box::pin(async move {
            let found = RESOLVER.resolve(address).await?;
            Ok(found.iter().map(SocketAddr::to_string).collect())
        })
    }
}

/// Listens on the first of the addresses that a name has which can be bound.
fn bind_first(addrs: impl Iterator<Item = SocketAddr>) -> io::Result<TcpListener> {
    let mut outcome = Err(io::Error::new(
        io::ErrorKind::InvalidInput,
        "the name has no address",
    ));
    for addr in addrs {
        outcome = listen(addr, &ListenOptions::default());
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

#[derive(Debug)]
struct RealListener {
    socket: TcpListener,
    addr: SocketAddr,
}

impl Listener for RealListener {
    fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    fn accept(&mut self) -> NetworkFuture<'_, Connection> {
        Box::pin(async move {
            let (stream, peer) = self.socket.accept().await?;
            connection(stream, peer)
        })
    }
}

/// Configures a TCP connection. Both planes send small messages that their receivers wait for, so
/// Nagle's algorithm is off.
fn connection(stream: TcpStream, peer: SocketAddr) -> io::Result<Connection> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&stream, KEEPALIVE_PROBES)?;
    let stream = CountedStream::new(stream);
    Ok(Connection {
        packets: Some(stream.counter()),
        stream: Box::new(stream),
        peer,
        identity: None,
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn bytes_go_both_ways_between_who_dials_and_who_listens() {
        let mut listener = RealNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().to_string();
        let (dialled, accepted) = tokio::join!(RealNetwork.dial(&address), listener.accept());
        let (mut dialled, mut accepted) = (dialled.unwrap(), accepted.unwrap());
        assert_eq!(dialled.peer, listener.local_addr());
        assert_eq!(accepted.identity, None);
        dialled.stream.write_all(b"ping").await.unwrap();
        let mut four = [0; 4];
        accepted.stream.read_exact(&mut four).await.unwrap();
        accepted.stream.write_all(&four).await.unwrap();
        dialled.stream.read_exact(&mut four).await.unwrap();
        assert_eq!(&four, b"ping");
    }

    #[tokio::test]
    async fn a_name_is_resolved_and_an_address_without_a_port_is_an_error() {
        let found = RealNetwork
            .resolve("localhost:7")
            .await
            .expect("every machine knows itself");
        assert!(
            found
                .iter()
                .any(|address| ["127.0.0.1:7", "[::1]:7"].contains(&address.as_str())),
            "{found:?}"
        );
        assert!(RealNetwork.resolve("localhost").await.is_err());
    }

    #[tokio::test]
    async fn an_address_that_nobody_serves_is_an_error() {
        let free = RealNetwork
            .listen("127.0.0.1:0")
            .await
            .unwrap()
            .local_addr()
            .to_string();
        let refused = RealNetwork
            .dial(&free)
            .await
            .err()
            .map(|error| error.kind());
        assert_eq!(refused, Some(io::ErrorKind::ConnectionRefused));
    }
}
