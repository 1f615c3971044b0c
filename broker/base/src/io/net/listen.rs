//! Listening sockets for TCP.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket};

/// An idle connection is probed this often. The system's default is two hours, but a NAT or a load balancer
/// may forget a connection after four minutes.
const KEEPALIVE_IDLE: Duration = Duration::from_mins(1);

/// The options of a listening socket. Accepted connections inherit all but the backlog.
#[derive(Debug, Clone, Copy)]
pub struct ListenOptions {
    /// The number of established connections that may wait to be accepted.
    pub backlog: u32,
    /// `None` leaves the size to the system, which adapts it to the connection.
    pub receive_buffer_bytes: Option<u32>,
    /// As `receive_buffer_bytes`.
    pub send_buffer_bytes: Option<u32>,
    /// Whether the system probes idle connections, to detect peers that have vanished.
    pub keepalive: bool,
}

impl Default for ListenOptions {
    fn default() -> Self {
        Self {
            backlog: 1024,
            receive_buffer_bytes: None,
            send_buffer_bytes: None,
            keepalive: false,
        }
    }
}

/// A socket that holds its address, and refuses connections until it listens.
#[derive(Debug)]
pub struct BoundSocket {
    socket: TcpSocket,
    addr: SocketAddr,
    backlog: u32,
}

impl BoundSocket {
    /// With port 0 the system chooses a free port.
    ///
    /// `[::]` stands for all addresses of the machine, IPv6 and IPv4. On a machine without IPv6 it
    /// stands for all IPv4 addresses.
    pub fn bind(addr: SocketAddr, options: &ListenOptions) -> io::Result<Self> {
        let socket = match bind(addr, options) {
            Err(error) if is_any_ipv6(addr) && is_ipv6_missing(&error) => {
                let any_ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, addr.port()));
                bind(any_ipv4, options)
            }
            bound => bound,
        }?;
        Ok(Self {
            addr: socket.local_addr()?,
            socket,
            backlog: options.backlog,
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    pub fn listen(self) -> io::Result<TcpListener> {
        // Linux checks the address again, which connections of an earlier process may still have.
        self.socket.set_reuseaddr(true)?;
        self.socket.listen(self.backlog)
    }
}

/// Binds an address as [`BoundSocket::bind`] does, and listens at once.
pub fn listen(addr: SocketAddr, options: &ListenOptions) -> io::Result<TcpListener> {
    BoundSocket::bind(addr, options)?.listen()
}

fn bind(addr: SocketAddr, options: &ListenOptions) -> io::Result<TcpSocket> {
    let socket = if addr.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    if is_any_ipv6(addr) {
        // The system's default may be IPv6 only.
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    if options.keepalive {
        socket.set_keepalive(true)?;
        sockopt::set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
    }
    // The size of the receive buffer decides about the TCP window scale, which is fixed when a
    // connection is established. Therefore it must be set before.
    if let Some(bytes) = options.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    if let Some(bytes) = options.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    // Sockets with SO_REUSEADDR share an address until one of them listens, and Linux remembers if a port's first
    // socket had it. So it is set only to pass the connections that an earlier process has left.
    if socket.bind(addr).is_err() {
        socket.set_reuseaddr(true)?;
        socket.bind(addr)?;
        socket.set_reuseaddr(false)?;
    }
    Ok(socket)
}

fn is_any_ipv6(addr: SocketAddr) -> bool {
    addr.is_ipv6() && addr.ip().is_unspecified()
}

fn is_ipv6_missing(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL)
    )
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv6Addr};

    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_ipv6_wildcard_is_reached_over_both_families() {
        let any = SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0));
        let listener = listen(any, &ListenOptions::default()).expect("a port is free");
        let addr = listener.local_addr().expect("it is bound");
        let mut clients = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
        if addr.is_ipv6() {
            clients.push(IpAddr::from(Ipv6Addr::LOCALHOST));
        }
        for client in clients {
            let connecting = TcpStream::connect((client, addr.port()));
            let (connected, accepted) = tokio::join!(connecting, listener.accept());
            connected.expect("the address is served");
            let (_, peer) = accepted.expect("a client has connected");
            assert_eq!(peer.ip().to_canonical(), client);
        }
    }

    #[test]
    fn a_bound_socket_holds_a_fresh_address() {
        let options = ListenOptions::default();
        let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let socket = BoundSocket::bind(local, &options).expect("a port is free");
        let error = BoundSocket::bind(socket.local_addr(), &options).expect_err("it is held");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn a_bound_socket_holds_an_address_that_still_has_a_connection() {
        let options = ListenOptions::default();
        let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let earlier = listen(local, &options).expect("a port is free");
        let addr = earlier.local_addr().expect("it is bound");
        let (client, accepted) = tokio::join!(TcpStream::connect(addr), earlier.accept());
        let _connection = (client.expect("it listens"), accepted.expect("it listens"));
        drop(earlier);

        let socket = BoundSocket::bind(addr, &options).expect("the earlier listener is closed");
        let error = BoundSocket::bind(addr, &options).expect_err("the address is held");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        let _listener = socket.listen().expect("the address was held");
        TcpStream::connect(addr).await.expect("it listens");
    }

    #[tokio::test]
    async fn accepted_connections_have_the_options() {
        let options = ListenOptions {
            backlog: 1,
            receive_buffer_bytes: Some(30_000),
            send_buffer_bytes: Some(20_000),
            keepalive: true,
        };
        let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listener = listen(local, &options).expect("a port is free");
        let addr = listener.local_addr().expect("it is bound");
        let (client, accepted) = tokio::join!(TcpStream::connect(addr), listener.accept());
        client.expect("the address is served");
        let (accepted, _) = accepted.expect("a client has connected");
        assert!(sockopt::socket_keepalive(&accepted).expect("the socket is open"));
        let received = sockopt::socket_recv_buffer_size(&accepted).expect("the socket is open");
        let sent = sockopt::socket_send_buffer_size(&accepted).expect("the socket is open");
        if cfg!(target_os = "linux") {
            let idle = sockopt::tcp_keepidle(&accepted).expect("the socket is open");
            assert_eq!(idle, Duration::from_mins(1));
            // Linux doubles the sizes, for its own bookkeeping.
            assert_eq!((received, sent), (60_000, 40_000));
        } else {
            // macOS rounds them up to whole segments.
            assert!(received >= 30_000 && sent >= 20_000, "{received} {sent}");
        }
    }
}
