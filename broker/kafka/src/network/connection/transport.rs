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
}

impl Transport for TcpStream {
    fn socket(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Transport for Box<TlsStream> {}

impl Transport for tokio::io::DuplexStream {}

#[cfg(test)]
impl Transport for tokio::io::BufWriter<tokio::io::DuplexStream> {}
