//! The follower's end of links: receives the records of the partitions that this node follows.
//!
//! `inbound_link` drives one link from a leader; `pending_acks` collects its acknowledgements.

mod inbound_link;
mod pending_acks;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::net::{Connection, Listener, PeerIdentity};
use chronik_base::io::propagate_panic;
use futures::future::BoxFuture;
use inbound_link::InboundLink;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::codec::FrameError;
use super::error::LinkError;
use super::frame::{Frame, Hello, Lane, MAX_LIVE_LANES};
use super::frame_io::{FrameReader, FrameWriter, framed};
use super::handshake::{BrokerRegistry, LocalBroker, PeerVerifier};
use super::liveness::Liveness;
use super::metrics::LinkMetrics;
use crate::metadata::Image;
use crate::stream::replication::FollowerReplicas;

/// While this many connections are open, besides the live lanes that the registered nodes may have,
/// no more are accepted.
const MAX_OTHER_CONNECTIONS: usize = 1_024;
/// The pause after a connection could not be accepted. The process may be out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts connections from leaders.
pub struct WalReceiver {
    listener: Box<dyn Listener>,
    context: Arc<ReceiverContext>,
}

/// What all links from leaders share.
struct ReceiverContext {
    local_broker: LocalBroker,
    followers: Arc<dyn FollowerReplicas>,
    images: watch::Receiver<Arc<Image>>,
    metrics: LinkMetrics,
    newest_links: NewestLinks,
}

impl WalReceiver {
    pub fn new(
        listener: Box<dyn Listener>,
        local_broker: LocalBroker,
        followers: Arc<dyn FollowerReplicas>,
        images: watch::Receiver<Arc<Image>>,
        metrics: LinkMetrics,
    ) -> Self {
        let context = ReceiverContext {
            local_broker,
            followers,
            images,
            metrics,
            newest_links: NewestLinks::default(),
        };
        Self {
            listener,
            context: Arc::new(context),
        }
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.listener.local_addr()
    }

    /// Serves until `stop`, which closes all links. The `runtimes` get the connections in turn. There
    /// must be at least one.
    ///
    /// Boxed, so that the links are compiled and optimised with this crate, and not with the caller's.
    pub fn serve(self, runtimes: Vec<Handle>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(self.accept_links(runtimes, stop))
    }

    async fn accept_links(mut self, runtimes: Vec<Handle>, stop: CancellationToken) {
        let mut connections = JoinSet::new();
        let mut turn = 0;
        loop {
            let runtime = &runtimes[turn];
            let nodes = self.context.images.borrow().nodes().count();
            let has_room =
                connections.len() < MAX_OTHER_CONNECTIONS + nodes * usize::from(MAX_LIVE_LANES);
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(ended) = connections.join_next() => drop(propagate_panic(ended)),
                accepted = accept_on(runtime, &mut *self.listener), if has_room => match accepted {
                    Ok(connection) => {
                        let link = serve_connection(Arc::clone(&self.context), connection);
                        connections.spawn_on(link, runtime);
                        turn = (turn + 1) % runtimes.len();
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection from a leader");
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    }
                },
            }
        }
    }
}

/// Accepts a connection whose socket `runtime` polls, so that no other thread wakes up for its bytes.
/// Cancel safe.
async fn accept_on(runtime: &Handle, listener: &mut dyn Listener) -> io::Result<Connection> {
    let mut accepting = listener.accept();
    poll_fn(|context| {
        let _entered = runtime.enter();
        accepting.as_mut().poll(context)
    })
    .await
}

async fn serve_connection(context: Arc<ReceiverContext>, connection: Connection) {
    let peer = connection.peer;
    let (mut reader, mut writer) = framed(connection.stream);
    let certificate = connection.identity.as_ref();
    let handshake = accept_hello(&context, certificate, &mut reader, &mut writer);
    let time_limit = context.local_broker.timeouts.handshake(Instant::now());
    let result = timeout(time_limit, handshake).await;
    let hello = match result.unwrap_or(Err(LinkError::TimedOut(time_limit))) {
        Ok(hello) => hello,
        Err(error) => return tracing::debug!(%peer, "handshake with a leader failed: {error}"),
    };
    let (leader, lane) = (hello.from.node, hello.lane);
    tracing::info!(%leader, %lane, %peer, "leader connected");
    let counters = context.metrics.link_from_leader(leader, lane);
    context.metrics.count_packets(leader, connection.packets);
    let replaced = context.newest_links.register(leader, lane);
    let followers = Arc::clone(&context.followers);
    let liveness = Liveness::new(Instant::now(), context.local_broker.timeouts.clone());
    let link = InboundLink::new(
        (leader, lane),
        followers,
        reader,
        writer,
        counters,
        liveness,
    );
    let error = tokio::select! {
        biased;
        () = replaced.cancelled() => LinkError::Replaced,
        error = link.serve() => error,
    };
    context.newest_links.unregister(leader, lane, &replaced);
    tracing::info!(%leader, %lane, %peer, "connection from leader ended: {error}");
}

/// Receives a `Hello`, verifies the leader, and answers.
async fn accept_hello(
    context: &ReceiverContext,
    certificate: Option<&PeerIdentity>,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
) -> Result<Hello, LinkError> {
    let verified = match reader.read_frame().await {
        Ok(Frame::Hello(hello)) => {
            let verifier = PeerVerifier {
                local: &context.local_broker,
                registry: BrokerRegistry::from_image(&context.images.borrow()),
                certificate,
            };
            match verifier.verify_leader(&hello) {
                Ok(()) => Ok(hello),
                Err(error) => Err(LinkError::from(error)),
            }
        }
        Ok(other) => return Err(LinkError::UnexpectedFrame(other.name())),
        // The answer names the version that this node has.
        Err(error @ LinkError::Frame(FrameError::Version(_))) => Err(error),
        Err(error) => return Err(error),
    };
    writer.push(&match &verified {
        Ok(_) => Frame::HelloAck(context.local_broker.identity()),
        Err(error) => Frame::HelloRefused(error.to_string()),
    });
    writer.write_all().await?;
    reader.allow_large_frames();
    verified
}

/// The newest link of each leader and lane, which replaces the one before. When the network drops
/// packets, the leader may reconnect before this node notices that the old link is dead.
///
/// The token of a link is cancelled when the link is replaced.
#[derive(Default)]
struct NewestLinks(Mutex<BTreeMap<(NodeId, Lane), CancellationToken>>);

impl NewestLinks {
    fn register(&self, leader: NodeId, lane: Lane) -> CancellationToken {
        let replaced = CancellationToken::new();
        let mut links = self.0.lock();
        if let Some(older) = links.insert((leader, lane), replaced.clone()) {
            older.cancel();
        }
        replaced
    }

    fn unregister(&self, leader: NodeId, lane: Lane, replaced: &CancellationToken) {
        let mut links = self.0.lock();
        if !replaced.is_cancelled() {
            links.remove(&(leader, lane));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_link_replaces_the_older_one_of_its_lane() {
        let links = NewestLinks::default();
        let leader = NodeId::new(2);
        let first = links.register(leader, Lane::Live(0));
        let catch_up = links.register(leader, Lane::CatchUp);
        let other_live = links.register(leader, Lane::Live(1));
        let second = links.register(leader, Lane::Live(0));
        assert!(first.is_cancelled());
        assert!(!second.is_cancelled() && !catch_up.is_cancelled());
        assert!(!other_live.is_cancelled());
        links.unregister(leader, Lane::Live(1), &other_live);
        links.unregister(leader, Lane::Live(0), &first);
        let third = links.register(leader, Lane::Live(0));
        assert!(
            second.is_cancelled(),
            "the end of a replaced link leaves the newer one registered"
        );
        links.unregister(leader, Lane::Live(0), &third);
        links.unregister(leader, Lane::CatchUp, &catch_up);
        assert!(links.0.lock().is_empty());
    }
}
