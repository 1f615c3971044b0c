//! The task that keeps one peer connected and sends it the messages of its queue.
//!
//! A snapshot is sent on a stream of its own, so that heartbeats do not wait for it. If a
//! connection ends and the next one is refused, no process listens at the address any more: the peer
//! is dead, and this is reported at once.
//!
//! Between two attempts to connect, messages are dropped. A message of an election ends the pause
//! instead: the peer may have just restarted, and without its vote there may be no leader.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use chronik_base::ids::NodeId;
use chronik_base::io::backoff::Backoff;
use chronik_base::io::grpc;
use chronik_base::io::net::Network;
use chronik_base::io::rng::Rng;
use raft::eraftpb::{Message, MessageType};
use tokio::sync::{Notify, broadcast, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::raft::driver_input::{DriverInput, DriverInputSender};
use crate::raft::peers::peers_client::PeersClient;
use crate::raft::peers::{
    Envelope, LocalNode, MemberId, RaftFrame, exclusion_in, frames_of, is_refusal,
};

/// Frames between a peer's queue and its connection.
const MAX_QUEUED_FRAMES: usize = 8;
const DIAL_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause before the second attempt to connect. It doubles with each attempt.
const RECONNECT_BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(25),
    max: Duration::from_secs(1),
};
/// A connection that ends earlier has probably never worked, so the next attempt comes after a pause.
/// For example, the peer may reject this node's certificate, or a proxy may listen in its place.
const MIN_CONNECTION_AGE: Duration = Duration::from_secs(1);
/// A peer's death is reported with each refusal in this time. Its last messages come over another
/// connection, so they may arrive after the first report, and make it seem alive again.
const DEATH_REPORT_TIME: Duration = Duration::from_millis(200);

/// What all connections of a node share.
pub(super) struct ConnectionContext {
    pub(super) local: LocalNode,
    /// See [`Envelope::lineage`].
    pub(super) lineage: ArcSwap<Vec<Bytes>>,
    pub(super) network: Arc<dyn Network>,
    pub(super) rng: Rng,
    pub(super) inputs: DriverInputSender,
    pub(super) lost_peers: broadcast::Sender<NodeId>,
}

impl ConnectionContext {
    /// Informs raft-rs that a message was not delivered.
    pub(super) fn report_dropped(&self, node: NodeId, is_snapshot: bool) {
        // Sending fails only if the driver has stopped.
        let _ = self.inputs.send(DriverInput::Unreachable(node));
        if is_snapshot {
            let _ = self.inputs.send(DriverInput::SnapshotSent {
                to: node,
                delivered: false,
            });
        }
    }
}

pub(super) struct PeerConnection {
    pub(super) context: Arc<ConnectionContext>,
    pub(super) id: MemberId,
    /// The address in the member list.
    pub(super) address: String,
    /// Another address at which the peer has answered.
    pub(super) discovered_address: Arc<ArcSwapOption<String>>,
    pub(super) messages: mpsc::Receiver<Message>,
    /// Set while the peer is connected.
    pub(super) channel: Arc<ArcSwapOption<Channel>>,
    pub(super) stop: CancellationToken,
}

impl PeerConnection {
    pub(super) async fn run(self, needed: Arc<Notify>) {
        let stop = self.stop.clone();
        let connected = async {
            needed.notified().await;
            self.stay_connected().await;
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = connected => {}
        }
    }

    async fn stay_connected(mut self) {
        let mut was_connected = false;
        let mut pause = RECONNECT_BACKOFF.min;
        let (mut use_discovered, mut has_warned) = (false, false);
        let mut lost_at = None;
        let mut vote = None;
        let dial_timeout = self.context.local.timeout_scale.of(DIAL_TIMEOUT);
        loop {
            match tokio::time::timeout(dial_timeout, self.dial(use_discovered)).await {
                Ok(Ok(channel)) => {
                    self.channel.store(Some(Arc::new(channel.clone())));
                    let connected = Instant::now();
                    let end = self.send_messages(channel, vote.take()).await;
                    self.channel.store(None);
                    if let Some(index) = end.excluded_at {
                        // Sending fails only if the driver has stopped.
                        let _ = self.context.inputs.send(DriverInput::Excluded(index));
                    }
                    let (peer, why) = (self.id.node.get(), end.why);
                    was_connected = end.kind != EndKind::Rejected;
                    match end.kind {
                        EndKind::Closed if connected.elapsed() >= MIN_CONNECTION_AGE => {
                            (pause, has_warned) = (RECONNECT_BACKOFF.min, false);
                            tracing::debug!(peer, why, "the connection to a peer has ended");
                            // The next attempt shows whether the peer is dead, or only the
                            // connection.
                            continue;
                        }
                        EndKind::PeerStarting => {
                            tracing::debug!(peer, why, "a peer does not accept messages yet");
                        }
                        // A peer that has not received the newest member list yet rejects messages
                        // at first, so this is worth a warning only if it lasts.
                        EndKind::Closed | EndKind::Rejected
                            if pause == RECONNECT_BACKOFF.max && !has_warned =>
                        {
                            has_warned = true;
                            tracing::warn!(peer, why, "a peer accepts no messages from this node");
                        }
                        EndKind::Closed | EndKind::Rejected => {
                            tracing::debug!(peer, why, "a peer accepts no messages from this node");
                        }
                    }
                }
                // A machine or a pod that is gone has no route.
                Ok(Err(why))
                    if matches!(
                        why.kind(),
                        io::ErrorKind::ConnectionRefused | io::ErrorKind::HostUnreachable
                    ) =>
                {
                    let peer = self.id.node;
                    if was_connected {
                        tracing::info!(peer = peer.get(), %why, "lost a peer: it can't be reached");
                        lost_at = Some(Instant::now());
                        // There may be no subscriber.
                        let _ = self.context.lost_peers.send(peer);
                    }
                    if lost_at.is_some_and(|it| it.elapsed() < DEATH_REPORT_TIME) {
                        let _ = self.context.inputs.send(DriverInput::PeerDied(peer));
                    }
                    was_connected = false;
                }
                // This does not show whether the peer is dead. The cause may be on this node, for
                // example if it has no free file descriptor.
                Ok(Err(why)) => {
                    tracing::debug!(peer = self.id.node.get(), %why, "cannot connect to a peer");
                }
                Err(_elapsed) => was_connected = false,
            }
            if vote.is_some() {
                self.context.report_dropped(self.id.node, false);
            }
            vote = self.drop_messages_for(pause).await;
            if vote.is_none() {
                pause = RECONNECT_BACKOFF.next(pause);
            }
            use_discovered = !use_discovered;
        }
    }

    async fn dial(&self, use_discovered: bool) -> io::Result<Channel> {
        let expected = self.context.local.expected_certificate(Some(self.id.node));
        let discovered = self
            .discovered_address
            .load_full()
            .filter(|_| use_discovered);
        let address = discovered.as_deref().unwrap_or(&self.address);
        let scale = self.context.local.timeout_scale;
        let dialled = grpc::dial(self.context.network.as_ref(), address, &expected, scale).await?;
        Ok(dialled.channel)
    }

    /// Waits until the next attempt to connect, and drops the messages that arrive meanwhile.
    /// Returns early with a request for a vote, or an answer to one.
    async fn drop_messages_for(&mut self, pause: Duration) -> Option<Message> {
        // The random part keeps nodes from reconnecting all at once.
        let jitter = self.context.rng.below(pause.as_millis() as u64 / 2 + 1);
        let end = tokio::time::sleep(pause + Duration::from_millis(jitter));
        tokio::pin!(end);
        loop {
            tokio::select! {
                biased;
                () = &mut end => return None,
                Some(message) = self.messages.recv() => {
                    if is_of_election(&message) {
                        return Some(message);
                    }
                    let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
                    self.context.report_dropped(self.id.node, is_snapshot);
                }
            }
        }
    }

    /// The first frame of a stream, which names the sender.
    fn first_frame(&self) -> RaftFrame {
        RaftFrame {
            envelope: Some(Envelope {
                lineage: self.context.lineage.load().to_vec(),
                ..self.context.local.envelope(Some(self.id))
            }),
            ..RaftFrame::default()
        }
    }

    /// Sends `first`, and then the messages of the queue until the connection ends.
    async fn send_messages(
        &mut self,
        channel: Channel,
        mut first: Option<Message>,
    ) -> ConnectionEnd {
        let mut client = PeersClient::new(channel.clone());
        let (frames, outgoing) = mpsc::channel(MAX_QUEUED_FRAMES);
        let _ = frames
            .try_send(self.first_frame())
            .inspect_err(|_| unreachable!("a new channel has room"));
        let call = client.raft(ReceiverStream::new(outgoing));
        tokio::pin!(call);
        loop {
            let message = if let Some(message) = first.take() {
                message
            } else {
                tokio::select! {
                    biased;
                    end = &mut call => return ConnectionEnd::new(end.map(|_| ())),
                    Some(message) = self.messages.recv() => message,
                }
            };
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.send_snapshot(channel.clone(), &message);
                continue;
            }
            let Ok(parts) = frames_of(&message) else {
                unreachable!("raft-rs's own messages can be encoded")
            };
            for part in parts {
                tokio::select! {
                    biased;
                    end = &mut call => return ConnectionEnd::new(end.map(|_| ())),
                    // If this fails, `call` has ended too, and the next round returns.
                    _ = frames.send(part) => {}
                }
            }
        }
    }

    /// Sends a snapshot in the background, on a stream of its own. raft-rs sends no other one to
    /// this peer until the result is reported.
    fn send_snapshot(&self, channel: Channel, message: &Message) {
        let Ok(parts) = frames_of(message) else {
            unreachable!("raft-rs's own messages can be encoded")
        };
        let frames = tokio_stream::iter(std::iter::once(self.first_frame()).chain(parts));
        let (context, to, stop) = (self.context.clone(), self.id.node, self.stop.clone());
        tokio::spawn(async move {
            let mut client = PeersClient::new(channel);
            let sent = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                sent = client.raft(frames) => sent,
            };
            if let Err(why) = &sent {
                tracing::info!(peer = to.get(), %why, "a metadata snapshot was not delivered");
            }
            // Sending fails only if the driver has stopped.
            let _ = context.inputs.send(DriverInput::SnapshotSent {
                to,
                delivered: sent.is_ok(),
            });
        });
    }
}

fn is_of_election(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
    )
}

/// Why a connection accepts no more messages.
struct ConnectionEnd {
    kind: EndKind,
    why: String,
    /// See [`exclusion_in`].
    excluded_at: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EndKind {
    /// The connection closed or failed.
    Closed,
    /// The peer's process is running, but has no Raft node yet.
    PeerStarting,
    /// The peer rejected this node's messages, for example because this node is not a member.
    Rejected,
}

impl ConnectionEnd {
    fn new(call: Result<(), tonic::Status>) -> Self {
        match call {
            Ok(()) => Self {
                kind: EndKind::Closed,
                why: "the peer is stopping".to_owned(),
                excluded_at: None,
            },
            Err(status) => {
                let kind = if is_refusal(&status) {
                    EndKind::Rejected
                } else if status.code() == tonic::Code::Unavailable
                    && grpc::innermost(&status).is_none()
                {
                    // The peer itself answered so. If the connection breaks, the status has a
                    // cause.
                    EndKind::PeerStarting
                } else {
                    EndKind::Closed
                };
                Self {
                    kind,
                    why: status.message().to_owned(),
                    excluded_at: exclusion_in(&status),
                }
            }
        }
    }
}
