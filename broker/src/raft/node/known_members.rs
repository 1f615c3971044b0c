//! The members that a node accepts messages from: those in its image, or in a newer list that a
//! peer has sent.
//!
//! A node may need the newer list to hear its leader. Suppose that while it was away, another node
//! was wiped, joined again and became the leader. The returning node refuses this leader's
//! messages, because it does not know the leader's new data directory, and so it would never learn of
//! it. That is why a node without a leader asks all members that it knows for their lists. All
//! lists contain only committed changes, so the newest one counts until the image has caught up
//! with it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::io::net::Network;
use futures::future::join_all;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::metadata::{Image, Member};
use crate::raft::discovery::{DiscoveryClient, ProbeAnswer, probe_interval};
use crate::raft::driver::{FatalHandler, LeaderAndTerm};
use crate::raft::error::RaftError;
use crate::raft::member_list::MemberList;
use crate::raft::peers::{LocalNode, MemberId, PeerRefusal, check_member};
use crate::raft::transport::Transport;

/// How often a node checks whether it has a leader. An election takes less time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::raft) struct KnownMembers {
    local: LocalNode,
    images: watch::Receiver<Arc<Image>>,
    /// The newest list that a peer has sent.
    received: watch::Sender<Option<Arc<MemberList>>>,
    transport: Arc<Transport>,
    /// Whether the image was once as new as the cluster's state.
    has_caught_up: AtomicBool,
}

/// The received list, unless the image is at least as new.
fn if_newer<'a>(received: Option<&'a MemberList>, image: &Image) -> Option<&'a MemberList> {
    received.filter(|received| received.index > image.index())
}

impl KnownMembers {
    pub(super) fn new(
        local: LocalNode,
        images: watch::Receiver<Arc<Image>>,
        transport: Arc<Transport>,
    ) -> Self {
        Self {
            local,
            images,
            received: watch::Sender::new(None),
            transport,
            has_caught_up: AtomicBool::new(false),
        }
    }

    pub(super) fn note_caught_up(&self) {
        self.has_caught_up.store(true, Ordering::Relaxed);
    }

    /// Refuses a sender that is not a member, as far as this node knows.
    pub(in crate::raft) fn check_sender(&self, from: MemberId) -> Result<(), PeerRefusal> {
        let image = self.images.borrow().clone();
        let received = self.received.borrow();
        let member: Option<&Member> = match if_newer(received.as_deref(), &image) {
            Some(list) => list.members.get(&from.node),
            None => image.member(from.node),
        };
        check_member(from, member)
    }

    /// Remembers the addresses at which nodes have answered, and the newest list in their answers.
    pub(in crate::raft) fn learn_from(&self, answers: Vec<ProbeAnswer>) {
        for answer in &answers {
            self.transport.note_address(answer.id, &answer.address);
        }
        let newest = answers
            .into_iter()
            .filter_map(|answer| answer.members)
            .max_by_key(|list| list.index);
        if let Some(newest) = newest {
            self.accept(newest);
        }
    }

    /// Uses a peer's list from now on, if it is newer than all that this node knows.
    pub(in crate::raft) fn accept(&self, list: MemberList) {
        let (index, image) = (list.index, self.images.borrow().clone());
        let is_accepted = self.received.send_if_modified(|received| {
            let known =
                if_newer(received.as_deref(), &image).map_or(image.index(), |list| list.index);
            if index > known {
                *received = Some(Arc::new(list));
            }
            index > known
        });
        if is_accepted {
            tracing::info!(
                node = self.local.node.get(),
                index,
                "received a newer list of the metadata plane's members from a peer"
            );
        }
    }

    #[cfg(test)]
    pub(in crate::raft) fn subscribe_to_received(
        &self,
    ) -> watch::Receiver<Option<Arc<MemberList>>> {
        self.received.subscribe()
    }

    /// Whether this node was a member after its start and is not any more.
    fn was_removed(&self) -> bool {
        self.has_caught_up.load(Ordering::Relaxed)
            && self.check_sender(self.local.member_id()).is_err()
    }

    /// Spawns the task that keeps the transport connected to the known members.
    pub(super) fn spawn_transport_updates(&self, stop: CancellationToken) {
        let mut images = self.images.clone();
        let mut received = self.received.subscribe();
        let transport = self.transport.clone();
        tokio::spawn(async move {
            loop {
                let image = images.borrow_and_update().clone();
                let newest = received.borrow_and_update().clone();
                transport.set_lineage(&image);
                match if_newer(newest.as_deref(), &image) {
                    Some(list) => transport.set_members(list),
                    None => transport.set_members(&MemberList::from(image.as_ref())),
                }
                tokio::select! {
                    biased;
                    () = stop.cancelled() => return,
                    changed = images.changed() => if changed.is_err() { return },
                    changed = received.changed() => if changed.is_err() { return },
                }
            }
        });
    }
}

/// Asks the known members for newer lists whenever there is no leader. Ends the process if this
/// node was removed, because removed nodes get no messages and it would wait forever.
pub(super) async fn refresh_without_leader(
    known: Weak<KnownMembers>,
    leader: watch::Receiver<LeaderAndTerm>,
    network: Arc<dyn Network>,
    fatal: FatalHandler,
    stop: CancellationToken,
) {
    let mut without_leader = Duration::ZERO;
    while stop
        .run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL))
        .await
        .is_some()
    {
        let Some(members) = known.upgrade() else {
            return;
        };
        if leader.borrow().leader.is_some() {
            without_leader = Duration::ZERO;
            continue;
        }
        let local = members.local.clone();
        let image = members.images.borrow().clone();
        without_leader += CHECK_INTERVAL;
        if without_leader < probe_interval(&image, local.node) {
            continue;
        }
        without_leader = Duration::ZERO;
        // The node may be dropped while the requests are under way.
        drop(members);
        let client = DiscoveryClient {
            local: &local,
            network: &network,
        };
        let others = image
            .all_members()
            .filter(|member| member.node != local.node);
        let answers =
            join_all(others.map(|member| client.probe(Some(member.node), &member.address))).await;
        let Some(members) = known.upgrade() else {
            return;
        };
        members.learn_from(answers.into_iter().flatten().collect());
        if members.was_removed() {
            return fatal(&RaftError::Removed(local.node));
        }
    }
}
