//! The streams that a connection can use.

use chronik_base::io::net::tls::acceptor::TlsStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A stream to a client.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin {
    /// The socket, if the stream passes its bytes to it unchanged and at once.
    fn socket(&self) -> Option<&TcpStream> {
        None
    }

    /// The socket that the bytes reach in the end, changed or not.
    fn underlying_socket(&self) -> Option<&TcpStream> {
        self.socket()
    }
}

impl Transport for TcpStream {
    fn socket(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Transport for Box<TlsStream> {
    fn underlying_socket(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0.get_ref())
    }
}

impl Transport for tokio::io::DuplexStream {}

#[cfg(test)]
impl Transport for tokio::io::BufWriter<tokio::io::DuplexStream> {}
