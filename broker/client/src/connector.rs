//! Another way to the brokers than TCP, for a client that runs inside a node or behind a tunnel.

use std::io;

use chronik_base::io::net::Stream;
use futures::future::BoxFuture;

/// Opens streams on which a broker serves Kafka requests, without TLS and without a login.
pub trait Connector: Send + Sync {
    /// The `client.id` of the requests.
    fn client_id(&self) -> &'static str;

    /// Opens a stream to a broker, within a limited time.
    fn connect(&self, node: i32) -> BoxFuture<'_, io::Result<Box<dyn Stream>>>;
}

/// What stands for the address of a broker that a connector reaches.
pub(crate) fn address_of(node: i32) -> String {
    format!("node {node}")
}

pub(crate) fn node_of(address: &str) -> Option<i32> {
    address.strip_prefix("node ")?.parse().ok()
}
