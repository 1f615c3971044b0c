//! Connections without a socket, for the web console. They are served like all others, so ACLs, quotas
//! and the audit log apply to them.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use chronik_base::security::Identity;
use chronik_core::metadata::ListenerId;
use tokio::io::DuplexStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::connection::Connection;
use super::limits::ConnectionLimits;
use super::listener_context::ListenerContext;
use super::request_memory::RequestMemory;
use crate::Broker;
use crate::close_reason::ListenerEvent;
use crate::metrics::ListenerMetrics;
use crate::session::Session;

const MAX_CONNECTIONS: usize = 1024;
/// The memory for the requests of all connections, and the longest request.
const REQUEST_BYTES: usize = 16 << 20;
/// The buffer of each direction of a connection.
const BUFFER_BYTES: usize = 64 << 10;

/// Why no connection is opened.
#[derive(Debug, thiserror::Error)]
pub enum InProcessError {
    #[error("{}", ListenerEvent::DiskStalled)]
    Withdrawn,
    #[error("its console has too many requests")]
    TooManyConnections,
}

/// Serves clients that someone else has authenticated.
pub struct InProcessListener {
    context: Arc<ListenerContext<Arc<Broker>>>,
    listener: ListenerId,
    slots: Arc<Semaphore>,
    runtime: Handle,
}

impl InProcessListener {
    /// Its clients see the cluster as those of `listener` do. They are served by `runtime`, and count in
    /// the metrics of requests.
    pub fn new(
        broker: Arc<Broker>,
        listener: ListenerId,
        metrics: Arc<ListenerMetrics>,
        runtime: Handle,
    ) -> Self {
        let limits = ConnectionLimits {
            max_request_bytes: REQUEST_BYTES,
            max_queued_bytes: REQUEST_BYTES,
            max_queued_large_bytes: REQUEST_BYTES,
            ..ConnectionLimits::default()
        };
        let context = Arc::new(ListenerContext {
            handler: broker,
            memory: RequestMemory::new(&limits),
            limits,
            metrics,
            close_signal: Default::default(),
        });
        Self {
            context,
            listener,
            slots: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            runtime,
        }
    }

    /// Opens a connection, which ends when the stream is dropped.
    pub fn connect(
        &self,
        Identity { principal, groups }: Identity,
        address: IpAddr,
    ) -> Result<DuplexStream, InProcessError> {
        if *self.context.handler.withdrawn.borrow() {
            return Err(InProcessError::Withdrawn);
        }
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        let slot = slot.map_err(|_| InProcessError::TooManyConnections)?;
        // No socket has port 0. The end of a connection ends the share sessions of its address.
        let peer = SocketAddr::new(address, 0);
        let session = Arc::new(Session::new(self.listener.clone(), peer, principal));
        session.set_groups(groups);
        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let context = Arc::clone(&self.context);
        self.runtime.spawn(async move {
            let (reason, unfinished) = Connection::new(context, server, session).serve().await;
            tracing::trace!(%address, "connection of the console closed: {reason}");
            if let Some(unfinished) = unfinished {
                unfinished.await;
            }
            drop(slot);
        });
        Ok(client)
    }
}
