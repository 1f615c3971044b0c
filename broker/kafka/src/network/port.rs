//! The socket of a listener, which refuses connections while the node cannot serve them.
//!
//! Closing each new connection would not do: franz-go looks for another coordinator only if it cannot connect.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use chronik_base::io::net::listen::{BoundSocket, ListenOptions, listen};
use chronik_config::BrokerConfig;
use tokio::net::{TcpListener, TcpStream};

use super::handshake::Handshake;

/// The socket options that the settings of the node define. As in Kafka, −1 leaves the size of a
/// buffer to the system, and idle connections are probed.
pub fn listen_options(settings: &BrokerConfig) -> ListenOptions {
    ListenOptions {
        backlog: settings.socket_listen_backlog_size.max(1) as u32,
        receive_buffer_bytes: u32::try_from(settings.socket_receive_buffer_bytes).ok(),
        send_buffer_bytes: u32::try_from(settings.socket_send_buffer_bytes).ok(),
        keepalive: true,
    }
}

enum Socket {
    Bound(BoundSocket),
    Listening(TcpListener),
}

/// A port for Kafka clients.
pub struct KafkaPort {
    address: SocketAddr,
    options: ListenOptions,
    /// `None` if the address could not be kept.
    socket: Option<Socket>,
    pub handshake: Arc<Handshake>,
}

impl KafkaPort {
    /// The port refuses connections until it listens.
    pub fn bind(
        address: SocketAddr,
        options: ListenOptions,
        handshake: Handshake,
    ) -> io::Result<Self> {
        let socket = BoundSocket::bind(address, &options)?;
        Ok(Self {
            address: socket.local_addr(),
            options,
            socket: Some(Socket::Bound(socket)),
            handshake: Arc::new(handshake),
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    pub fn listen(&mut self) -> io::Result<()> {
        let address = self.address;
        let listener = match self.socket.take() {
            Some(Socket::Listening(listener)) => Ok(listener),
            Some(Socket::Bound(socket)) => socket.listen(),
            None => listen(address, &self.options),
        };
        let listener = listener.map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
        })?;
        self.socket = Some(Socket::Listening(listener));
        Ok(())
    }

    /// Refuses connections, and keeps other processes from taking the address.
    pub(super) fn stop_listening(&mut self) {
        let address = self.address;
        // The old socket must be closed before a new one can have its address.
        self.socket = None;
        match BoundSocket::bind(address, &self.options) {
            Ok(socket) => self.socket = Some(Socket::Bound(socket)),
            Err(error) => tracing::warn!(%address, %error, "cannot reserve a listener's address"),
        }
    }

    /// Registers no waker while the port does not listen.
    pub(super) fn poll_accept(
        &self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        match &self.socket {
            Some(Socket::Listening(listener)) => listener.poll_accept(cx),
            _ => Poll::Pending,
        }
    }
}
