//! Network connections: TCP, TLS or simulated. Both planes use this trait, so that the simulation
//! runs them unchanged.

pub mod listen;
mod names;
mod packets;
pub mod plain;
pub mod real;
pub mod tls;
pub mod unsent;

use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

pub use packets::{PacketCounter, PacketCounts};
use tokio::io::{AsyncRead, AsyncWrite};

/// The future that [`Network`] and [`Listener`] return.
pub type NetworkFuture<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// An established connection.
pub struct Connection {
    pub stream: Box<dyn Stream>,
    /// The peer's address, for messages.
    pub peer: SocketAddr,
    /// The peer's authenticated identity; `None` if the network does not authenticate peers.
    pub identity: Option<PeerIdentity>,
    /// `None` if the network has no packets.
    pub packets: Option<Arc<dyn PacketCounter>>,
}

/// The identity in a peer's certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The cluster's id.
    pub cluster: String,
    /// The node's id; `None` for the operator, which is not a node.
    pub node: Option<i32>,
}

impl fmt::Display for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "node {node} of {}", self.cluster),
            None => write!(f, "an operator of {}", self.cluster),
        }
    }
}

/// The identity that a dialled peer must have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expected {
    /// The cluster's id.
    pub cluster: String,
    /// The node's id; `None` for any node of the cluster.
    pub node: Option<i32>,
}

impl Expected {
    /// Checks the identity of the peer at `address`. `proven` is `None` if the network does not
    /// authenticate peers; then the check passes.
    ///
    /// Returns `PermissionDenied` if the peer has another identity.
    pub fn check(&self, address: &str, proven: Option<&PeerIdentity>) -> io::Result<()> {
        let Some(proven) = proven else { return Ok(()) };
        let expected = self
            .node
            .map_or(proven.node.is_some(), |node| proven.node == Some(node));
        if expected && proven.cluster == self.cluster {
            return Ok(());
        }
        let what = format!("{address} answers with the certificate of {proven}, not of {self}");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, what))
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "node {node} of {}", self.cluster),
            None => write!(f, "a node of {}", self.cluster),
        }
    }
}

/// A network that can listen and connect.
pub trait Network: Send + Sync + 'static {
    /// Listens at `host:port`; port 0 chooses a free port.
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>>;

    /// Connects to `host:port`. The caller must set a timeout.
    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection>;

    /// Resolves `host:port` to all its addresses: one DNS name may stand for many nodes. Networks
    /// without names return `address` itself.
    fn resolve<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Vec<String>> {
        Box::pin(std::future::ready(Ok(vec![address.to_owned()])))
    }
}

/// A listener for incoming connections.
pub trait Listener: Send + 'static {
    fn local_addr(&self) -> SocketAddr;

    /// Accepts the next connection. An error concerns only one connection, and the listener stays
    /// usable. The future is cancel safe.
    fn accept(&mut self) -> NetworkFuture<'_, Connection>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_the_expected_nodes_or_refused() {
        let expected = |node| Expected {
            cluster: "c".to_owned(),
            node,
        };
        let check = |node, cluster: &str, proven| {
            let proven = PeerIdentity {
                cluster: cluster.to_owned(),
                node: proven,
            };
            expected(node)
                .check("a:1", Some(&proven))
                .map_err(|why| why.to_string())
        };
        assert!(
            expected(Some(1)).check("a:1", None).is_ok(),
            "nothing is proven"
        );
        assert_eq!(
            (check(Some(1), "c", Some(1)), check(None, "c", Some(7))),
            (Ok(()), Ok(()))
        );
        let other = "a:1 answers with the certificate of node 2 of c, not of node 1 of c";
        assert_eq!(check(Some(1), "c", Some(2)), Err(other.to_owned()));
        for (node, cluster, proven) in [
            (Some(1), "d", Some(1)),
            (Some(1), "c", None),
            (None, "d", Some(1)),
            (None, "c", None),
        ] {
            assert!(
                check(node, cluster, proven).is_err(),
                "{node:?} {cluster} {proven:?}"
            );
        }
    }
}
