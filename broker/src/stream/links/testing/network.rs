//! A network without sockets, for tests with a paused clock.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use chronik_base::io::net::{Connection, Listener, Network, NetworkFuture};
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A network in memory that can silently drop the traffic of its connections.
#[derive(Clone, Default)]
pub(crate) struct MemoryNetwork(Arc<Mutex<MemoryState>>);

#[derive(Default)]
struct MemoryState {
    listening: BTreeMap<SocketAddr, mpsc::UnboundedSender<DuplexStream>>,
    connection_count: usize,
    /// Cancelled to drop the traffic of all connections made so far.
    blackout: CancellationToken,
}

impl MemoryNetwork {
    pub(crate) fn connection_count(&self) -> usize {
        self.0.lock().connection_count
    }

    /// Drops all further traffic of the existing connections, without closing them.
    pub(crate) fn black_out(&self) {
        std::mem::take(&mut self.0.lock().blackout).cancel();
    }
}

struct MemoryListener {
    address: SocketAddr,
    connections: mpsc::UnboundedReceiver<DuplexStream>,
}

fn memory_connection(stream: DuplexStream, peer: SocketAddr) -> Connection {
    Connection {
        stream: Box::new(stream),
        peer,
        identity: None,
        packets: None,
    }
}

impl Network for MemoryNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        let address = address.parse().expect("an address in memory is numeric");
        let (sender, connections) = mpsc::unbounded_channel();
        self.0.lock().listening.insert(address, sender);
        let listener: Box<dyn Listener> = Box::new(MemoryListener {
            address,
            connections,
        });
        Box::pin(std::future::ready(Ok(listener)))
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        let address: SocketAddr = address.parse().expect("an address in memory is numeric");
        let mut state = self.0.lock();
        let (near, mut near_wire) = tokio::io::duplex(1 << 16);
        let (far, mut far_wire) = tokio::io::duplex(1 << 16);
        let sent = state
            .listening
            .get(&address)
            .is_some_and(|listening| listening.send(far).is_ok());
        if !sent {
            return Box::pin(std::future::ready(Err(
                io::ErrorKind::ConnectionRefused.into()
            )));
        }
        state.connection_count += 1;
        let blackout = state.blackout.clone();
        tokio::spawn(async move {
            tokio::select! {
                // Ends when either end closes.
                _ = tokio::io::copy_bidirectional(&mut near_wire, &mut far_wire) => {}
                () = blackout.cancelled() => std::future::pending().await,
            }
        });
        Box::pin(std::future::ready(Ok(memory_connection(near, address))))
    }
}

impl Listener for MemoryListener {
    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn accept(&mut self) -> NetworkFuture<'_, Connection> {
        Box::pin(async {
            let stream = self
                .connections
                .recv()
                .await
                .ok_or(io::ErrorKind::NotConnected)?;
            Ok(memory_connection(stream, self.address))
        })
    }
}
