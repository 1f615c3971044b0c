//! Requests about the leadership and the metadata's freshness, and heartbeats to the controller.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use chronik_base::ids::NodeId;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::{broadcast, oneshot, watch};

use super::RaftNode;
use crate::metadata::heartbeat::{HeartbeatError, HeartbeatFuture};
use crate::metadata::membership::MembershipFuture;
use crate::metadata::{
    Heartbeat, HeartbeatLink, HeartbeatReply, Membership, MembershipError, MetadataPlane as _,
    RaftStatus, VotingRole, codec,
};
use crate::raft::driver_input::DriverInput;
use crate::raft::peers::HeartbeatRequest;
use crate::raft::peers::peers_client::PeersClient;

/// For a transfer of the leadership, and for a ReadIndex request.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// A request to the leader may be lost, so it is retried after this time.
const REPEAT_INTERVAL: Duration = Duration::from_millis(250);

impl RaftNode {
    fn send_to_driver(&self, input: DriverInput) -> Result<(), MembershipError> {
        self.inputs
            .send(input)
            .map_err(|_stopped| MembershipError::Stopping)
    }

    async fn transfer_until_done(&self, to: NodeId) -> Result<(), MembershipError> {
        let mut leader = self.leader.clone();
        loop {
            self.send_to_driver(DriverInput::TransferLeadership(to))?;
            let leads = leader.wait_for(|known| known.leader == Some(to));
            match tokio::time::timeout(REPEAT_INTERVAL, leads).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(_stopped)) => return Err(MembershipError::Stopping),
                Err(_elapsed) => {}
            }
        }
    }

    async fn read_index_until_done(&self) -> Result<(), MembershipError> {
        let mut reads = FuturesUnordered::new();
        loop {
            let (answer, answered) = oneshot::channel();
            self.send_to_driver(DriverInput::ReadIndex(answer))?;
            reads.push(answered);
            match tokio::time::timeout(REPEAT_INTERVAL, reads.select_next_some()).await {
                Ok(answered) => return answered.map_err(|_stopped| MembershipError::Stopping),
                // Either the request was lost or there is no leader, and a new request helps. Or
                // the answer is only slow, so the earlier requests are kept.
                Err(_elapsed) => {}
            }
        }
    }
}

impl Membership for RaftNode {
    fn status(&self) -> RaftStatus {
        self.status.lock().clone()
    }

    fn transfer_leadership(&self, to: NodeId) -> MembershipFuture<'_, ()> {
        Box::pin(async move {
            if self.image().voting_role(to) != Some(VotingRole::Voter) {
                return Err(MembershipError::NotAVoter(to));
            }
            tokio::time::timeout(LEADER_TIMEOUT, self.transfer_until_done(to))
                .await
                .unwrap_or_else(|_elapsed| {
                    Err(if self.leader().is_some() {
                        let what = format!("the transfer of the leadership to node {to}");
                        MembershipError::Unfinished(what)
                    } else {
                        MembershipError::NoLeader
                    })
                })
        })
    }

    fn barrier(&self) -> MembershipFuture<'_, u64> {
        Box::pin(async move {
            tokio::time::timeout(LEADER_TIMEOUT, self.read_index_until_done())
                .await
                .unwrap_or(Err(MembershipError::NoLeader))?;
            self.known_members.note_caught_up();
            Ok(self.image().index())
        })
    }

    fn leadership(&self) -> watch::Receiver<Option<u64>> {
        self.leadership.clone()
    }

    fn lost_peers(&self) -> broadcast::Receiver<NodeId> {
        self.transport.subscribe_to_lost_peers()
    }

    fn suspect(&self, node: NodeId) {
        // Sending fails only if the driver has stopped.
        let _ = self.inputs.send(DriverInput::PeerDied(node));
    }
}

impl RaftNode {
    async fn exchange_heartbeat(
        &self,
        to: NodeId,
        heartbeat: &Heartbeat,
    ) -> Result<HeartbeatReply, HeartbeatError> {
        let lost = |why: &str| HeartbeatError {
            to,
            why: why.to_owned(),
        };
        if to == self.local.node {
            let sink = self
                .heartbeat_sink
                .get()
                .ok_or_else(|| lost("this node is starting"))?;
            return Ok(sink.heartbeat(heartbeat));
        }
        let (channel, id) = self
            .transport
            .channel(to)
            .ok_or_else(|| lost("not connected"))?;
        let request = HeartbeatRequest {
            envelope: Some(self.local.envelope(Some(id))),
            heartbeat: Bytes::from(codec::encode_heartbeat(heartbeat)),
        };
        let reply = PeersClient::new(channel).heartbeat(request).await;
        let reply = reply
            .map_err(|status| lost(status.message()))?
            .into_inner()
            .reply;
        codec::decode_reply(reply).map_err(|why| lost(&why.to_string()))
    }
}

impl HeartbeatLink for RaftNode {
    fn send<'a>(&'a self, to: NodeId, heartbeat: &'a Heartbeat) -> HeartbeatFuture<'a> {
        Box::pin(async move {
            let reply = self.exchange_heartbeat(to, heartbeat).await?;
            if let HeartbeatReply::Alive {
                full_disks,
                broken_links,
                ..
            } = &reply
            {
                store_if_changed(&self.full_disks, full_disks);
                store_if_changed(&self.broken_links, broken_links);
            }
            Ok(reply)
        })
    }
}

/// A store waits for the readers on all threads, and nearly each reply repeats the one before.
fn store_if_changed<T: Clone + PartialEq>(known: &ArcSwap<T>, new: &T) {
    if **known.load() != *new {
        known.store(Arc::new(new.clone()));
    }
}
