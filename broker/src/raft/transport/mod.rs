//! Sends Raft's messages to the other members, over one connection to each of them.
//!
//! Voters are connected in advance, so that an election waits for no connection. Two learners have nothing to
//! tell each other, and the pings of their connections would grow with the square of the nodes. They connect
//! only for a message, which happens if one has become a voter and the other does not know that yet.
//!
//! Each peer has a bounded queue. If it is full, or the peer cannot be reached, messages are
//! dropped and raft-rs is informed; Raft resends what matters. The `connection` module has the task
//! that keeps a peer connected.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use chronik_base::ids::NodeId;
use chronik_base::io::net::Network;
use chronik_base::io::rng::Rng;
use connection::{ConnectionContext, PeerConnection};
use parking_lot::Mutex;
use raft::eraftpb::{Message, MessageType};
use tokio::sync::{Notify, broadcast, mpsc};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::driver_input::DriverInputSender;
use super::member_list::MemberList;
use super::peers::{LocalNode, MemberId};
use super::raft_id::RaftId;
use crate::metadata::{Image, Member, TargetRole};

mod connection;
#[cfg(test)]
mod tests;

/// Messages in one peer's queue. Each has at most 1 MiB, unless it carries a larger proposal.
const MAX_QUEUED_MESSAGES: usize = 256;
/// Reports of lost peers that are kept for a slow subscriber.
const MAX_QUEUED_LOST_PEERS: usize = 256;

/// The connections of one node to its peers.
pub(super) struct Transport {
    context: Arc<ConnectionContext>,
    peers: Mutex<BTreeMap<NodeId, PeerHandle>>,
    stop: CancellationToken,
}

struct PeerHandle {
    id: MemberId,
    /// The address in the member list.
    address: String,
    /// Another address, at which the peer has answered a probe.
    discovered_address: Arc<ArcSwapOption<String>>,
    queue: mpsc::Sender<Message>,
    /// Present while the peer is connected.
    channel: Arc<ArcSwapOption<Channel>>,
    /// The first notification begins the connection, which is kept from then on.
    needed: Arc<Notify>,
    stop: CancellationToken,
}

impl Transport {
    pub(super) fn new(
        local: LocalNode,
        network: Arc<dyn Network>,
        rng: Rng,
        inputs: DriverInputSender,
    ) -> Self {
        let context = Arc::new(ConnectionContext {
            local,
            lineage: ArcSwap::default(),
            network,
            rng,
            inputs,
            lost_peers: broadcast::Sender::new(MAX_QUEUED_LOST_PEERS),
        });
        Self {
            context,
            peers: Mutex::default(),
            stop: CancellationToken::new(),
        }
    }

    /// Receives each peer whose connection closed and that then refused a new one.
    pub(super) fn subscribe_to_lost_peers(&self) -> broadcast::Receiver<NodeId> {
        self.context.lost_peers.subscribe()
    }

    /// To be called before `set_members`. A stream names the lineage only when it begins, so a change closes
    /// all connections.
    pub(super) fn set_lineage(&self, image: &Image) {
        let ids = image
            .lineage()
            .map(|id| Bytes::copy_from_slice(id.as_bytes()));
        let lineage: Vec<_> = ids.collect();
        if lineage != **self.context.lineage.load() {
            self.context.lineage.store(Arc::new(lineage));
            for (node, peer) in std::mem::take(&mut *self.peers.lock()) {
                peer.stop.cancel();
                self.context.report_dropped(node, true);
            }
        }
    }

    /// Makes all members in the list the peers, except this node, and no other node. Spawns tasks in
    /// the caller's runtime.
    pub(super) fn set_members(&self, list: &MemberList) {
        let mut peers = self.peers.lock();
        peers.retain(|&node, peer| {
            let stays = list.members.get(&node).is_some_and(|member| {
                member.directory == peer.id.directory && member.address == peer.address
            });
            if !stays {
                peer.stop.cancel();
                // A snapshot may be on its way. raft-rs sends nothing else before it knows the
                // result.
                self.context.report_dropped(node, true);
            }
            stays
        });
        let local = self.context.local.node;
        let is_learner = |member: &Member| member.target == TargetRole::Learner;
        let is_local_learner = list.members.get(&local).is_some_and(is_learner);
        for member in list.members.values().filter(|it| it.node != local) {
            let peer = peers.entry(member.node);
            let peer = peer.or_insert_with(|| self.add_peer(member));
            if !(is_local_learner && is_learner(member)) {
                peer.needed.notify_one();
            }
        }
    }

    /// Called when a member has answered a probe at `address`, which may differ from the one in the
    /// member list. From then on both addresses are dialled alternately.
    pub(super) fn note_address(&self, id: MemberId, address: &str) {
        if let Some(peer) = self.peers.lock().get(&id.node).filter(|peer| peer.id == id) {
            peer.discovered_address
                .store(Some(Arc::new(address.to_owned())));
        }
    }

    /// Sends a message, or drops it if the peer's queue is full.
    pub(super) fn send(&self, message: Message) {
        let Some(node) = RaftId(message.to).node() else {
            return;
        };
        let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
        let is_queued = self.peers.lock().get(&node).is_some_and(|peer| {
            peer.needed.notify_one();
            peer.queue.try_send(message).is_ok()
        });
        if !is_queued {
            self.context.report_dropped(node, is_snapshot);
        }
    }

    /// The gRPC channel to a peer, while it is connected. Proposals are forwarded to the leader over
    /// it.
    pub(super) fn channel(&self, node: NodeId) -> Option<(Channel, MemberId)> {
        let peers = self.peers.lock();
        let peer = peers.get(&node)?;
        peer.needed.notify_one();
        Some((Channel::clone(peer.channel.load().as_deref()?), peer.id))
    }

    /// Closes all connections.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }

    fn add_peer(&self, member: &Member) -> PeerHandle {
        let (queue, messages) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let stop = self.stop.child_token();
        let channel = Arc::new(ArcSwapOption::empty());
        let discovered_address = Arc::new(ArcSwapOption::empty());
        let needed = Arc::new(Notify::new());
        let id = MemberId::from(member);
        let connection = PeerConnection {
            context: self.context.clone(),
            id,
            address: member.address.clone(),
            discovered_address: discovered_address.clone(),
            messages,
            channel: channel.clone(),
            stop: stop.clone(),
        };
        tokio::spawn(connection.run(needed.clone()));
        PeerHandle {
            id,
            address: member.address.clone(),
            discovered_address,
            queue,
            channel,
            needed,
            stop,
        }
    }
}
