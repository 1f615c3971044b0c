//! A broker's side of the controller protocol: it registers, sends heartbeats, and leaves the
//! cluster in an orderly way. Apache Kafka's `BrokerLifecycleManager` does the same.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::isolation::{Contact, Isolation, IsolationDetector, leads_only_unreplicated};
use super::{ControllerOptions, NodeProber, ProbeResult};
use crate::metadata::command::{Command, DirectoryReport};
use crate::metadata::heartbeat::{
    DiskState, Heartbeat, HeartbeatLink, HeartbeatReply, LinkReport, SyncReport,
};
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::topology::Node;
use crate::metadata::{Image, MetadataPlane, ProposeError, VotingRole};

/// How long a node waits to register once it knows that its id is registered with another data
/// directory. This is longer than that registration's session can last, even if the controller
/// changes meanwhile.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(15);
/// The time between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    /// `apply` refused the registration.
    #[error("the registration of node {node} was refused: {why}")]
    Refused { node: NodeId, why: Refused },
    /// The registration has no outcome.
    #[error("the registration of node {node} failed: {why}")]
    Failed { node: NodeId, why: ProposeError },
}

/// Registers this node and returns its broker epoch. All partitions that it led before get a new
/// leader epoch. The node's image should have caught up before, because the node may become a
/// leader at once.
///
/// Retries while there is no metadata leader. If the node id is registered with another data
/// directory and that node is alive, this waits for its session to end. If the session does not
/// end, another process runs with this node id, and the registration is refused.
///
/// `acked_may_be_lost`: the node's last run acknowledged records before flushing them
/// (`chronik.durability=os`) and then stopped uncleanly.
pub async fn register_node(
    plane: &dyn MetadataPlane,
    node: Node,
    acked_may_be_lost: bool,
) -> Result<BrokerEpoch, RegisterError> {
    register_with_directories(plane, node, acked_may_be_lost, None).await
}

/// Like [`register_node`]. A node that has, or had, several data directories also reports on them.
pub async fn register_with_directories(
    plane: &dyn MetadataPlane,
    node: Node,
    acked_may_be_lost: bool,
    directories: Option<DirectoryReport>,
) -> Result<BrokerEpoch, RegisterError> {
    let id = node.id;
    let command = match directories {
        None => Command::RegisterNode {
            node,
            acked_may_be_lost,
        },
        Some(directories) => Command::RegisterWithDirectories {
            node,
            acked_may_be_lost,
            directories,
        },
    };
    let mut id_in_use_since = None;
    loop {
        match plane.propose(command.clone()).await {
            Ok(Outcome::Registered(epoch)) => return Ok(epoch),
            Ok(Outcome::Refused { why, .. }) => {
                // Without a controller the old session does not end. So the time before the first
                // refusal does not count.
                let may_end = why == Refused::NodeIdInUse
                    && id_in_use_since.get_or_insert_with(Instant::now).elapsed()
                        < plane.timeout_scale().of(REGISTRATION_TIMEOUT);
                if !may_end {
                    return Err(RegisterError::Refused { node: id, why });
                }
            }
            Ok(other) => unreachable!("RegisterNode answers Registered or Refused, not {other:?}"),
            Err(why @ (ProposeError::TimedOut | ProposeError::LeaderChanged)) => {
                tracing::warn!(node = id.get(), %why, "the node is not registered yet; retrying");
            }
            Err(why) => return Err(RegisterError::Failed { node: id, why }),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// This node's registration is no longer the current one, because another process has replaced it
/// or the node was unregistered. The process must exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the registration of node {node} with broker epoch {epoch} has ended: another process replaced it, or the node was removed"
)]
pub struct RegistrationSuperseded {
    pub node: NodeId,
    pub epoch: BrokerEpoch,
}

/// This node's disks and links, as the heartbeats report them. No method may block.
pub trait LocalHealth: Sync {
    fn is_disk_full(&self) -> bool;
    /// Of the disk with the metadata.
    fn disk_state(&self) -> DiskState;
    fn sync_times(&self) -> Option<SyncReport>;
    fn links(&self) -> Option<LinkReport>;
    /// Whether any leader or follower is connected.
    fn has_links(&self) -> bool;
    /// Receives what the heartbeats have found out. A node whose disk has stalled, or that is cut off, can't learn
    /// it from its image.
    fn set_standing(&self, is_fenced: bool, isolation: Option<Isolation>);
    /// Receives the time until which no other node can have taken over a partition of this one. `None` if
    /// leaders need not care.
    fn set_lease(&self, end: Option<Instant>);
}

/// Sends heartbeats as long as the node is registered. A fenced node continues to send them: the
/// controller unfences it once its heartbeats arrive, its image has caught up, and its disk works.
pub async fn send_heartbeats(
    plane: Arc<dyn MetadataPlane>,
    link: Arc<dyn HeartbeatLink>,
    prober: &dyn NodeProber,
    (node, epoch): (&Node, BrokerEpoch),
    options: &ControllerOptions,
    health: &dyn LocalHealth,
) -> RegistrationSuperseded {
    // The leader that the last reply named.
    let mut leader_hint = None;
    let mut was_fenced = false;
    let (mut detector, mut last_round) = (IsolationDetector::default(), Instant::now());
    loop {
        let sent = Instant::now();
        let (image, state) = (plane.image(), health.disk_state());
        let heartbeat = Heartbeat {
            node: node.id,
            directory: node.directory,
            epoch,
            // Controllers of 0.1 and 0.2 unfence a node as soon as its image has caught up.
            applied: if state.keeps_fenced() {
                0
            } else {
                image.index()
            },
            disk_full: health.is_disk_full(),
            disk: state,
            // The link reads the clock, when it sends.
            time_ms: None,
            syncs: health.sync_times(),
            links: health.links(),
        };
        let leader = leader_hint.take().or_else(|| plane.leader());
        // A node whose Raft log waits for the disk does not notice a new leader.
        let asks_all = state != DiskState::Working || detector.doubts_controller(options);
        let receivers: BTreeSet<_> = voters(&image).filter(|_| asks_all).chain(leader).collect();
        let sends = receivers.into_iter();
        let sends = sends.map(|to| send_heartbeat(&*link, to, &heartbeat, options));
        let replies = join_all(sends).await.into_iter().flatten();
        let Some(mut replies) = Replies::combine(node.id, &plane.image(), replies) else {
            return RegistrationSuperseded {
                node: node.id,
                epoch,
            };
        };
        leader_hint = replies.leader_hint;
        let is_health_enabled = options.is_health_enabled(&image);
        let lease = replies.lease(node.id, &*plane, options);
        health.set_lease(is_health_enabled.then_some(sent + lease));
        match replies.is_fenced {
            Some(true) if !was_fenced => {
                tracing::warn!(
                    "the controller has fenced this node, so it leads no partitions and is in no ISR"
                );
                was_fenced = true;
            }
            Some(false) if was_fenced && !state.keeps_fenced() => {
                tracing::info!("the controller has unfenced this node");
                was_fenced = false;
            }
            _ => {}
        }
        if replies.contact == Contact::Nothing && health.has_links() {
            replies.contact = Contact::Peers;
        } else if replies.contact == Contact::Nothing && asks_all {
            replies.contact = probe_voters(node.id, &image, prober, options).await;
        }
        let elapsed = std::mem::replace(&mut last_round, Instant::now()).elapsed();
        let isolation = detector.update(replies.contact, elapsed, options);
        health.set_standing(was_fenced, isolation.filter(|_| is_health_enabled));
        if replies.is_disk_state_ignored && replies.is_fenced == Some(false) {
            be_silent_while_stalled(health, options).await;
        }
        tokio::time::sleep_until(sent + options.heartbeat_interval).await;
    }
}

/// What the replies to one heartbeat say together.
struct Replies {
    contact: Contact,
    leader_hint: Option<NodeId>,
    /// `None` if no controller has answered.
    is_fenced: Option<bool>,
    is_disk_state_ignored: bool,
    /// Whether the controller that has answered is another node.
    is_controller_remote: bool,
    /// Whether a node that is not the controller says that this one is fenced.
    reports_fence: bool,
    /// The nodes that know no controller.
    leaderless: Vec<NodeId>,
}

impl Replies {
    /// `None` if the registration is superseded.
    fn combine(
        node: NodeId,
        image: &Image,
        replies: impl Iterator<Item = (NodeId, HeartbeatReply)>,
    ) -> Option<Self> {
        let mut all = Self {
            contact: Contact::Nothing,
            leader_hint: None,
            is_fenced: None,
            is_disk_state_ignored: false,
            is_controller_remote: false,
            reports_fence: false,
            leaderless: Vec::new(),
        };
        for (from, reply) in replies {
            let contact = match reply {
                HeartbeatReply::Alive {
                    fenced,
                    degraded,
                    reads_disk_state,
                    ..
                } => {
                    // This node may still take itself for the controller, and know nothing.
                    all.is_fenced = all.is_fenced.max(Some(fenced));
                    all.is_disk_state_ignored |= !reads_disk_state;
                    all.is_controller_remote |= from != node;
                    let is_behind = (fenced && image.active_epoch(node).is_some())
                        || (degraded && !image.is_degraded(node));
                    Contact::Controller { is_behind }
                }
                HeartbeatReply::NotLeader { leader, fenced } => {
                    let leader = leader.filter(|leader| *leader != from);
                    all.leader_hint = leader.or(all.leader_hint);
                    all.leaderless.extend(leader.is_none().then_some(from));
                    all.reports_fence |= fenced;
                    match (from == node, fenced) {
                        (true, _) => Contact::Nothing,
                        (false, false) => Contact::Peers,
                        (false, true) => Contact::PeerReportsFence,
                    }
                }
                HeartbeatReply::Superseded => return None,
            };
            all.contact = all.contact.max(contact);
        }
        Some(all)
    }

    /// For how long after the heartbeat no other node can have taken over (rule leader-lease). Refused
    /// connections prove nothing here, because a firewall may have refused them.
    fn lease(
        &self,
        node: NodeId,
        plane: &dyn MetadataPlane,
        options: &ControllerOptions,
    ) -> Duration {
        let image = plane.image();
        let may_elect = |it: &NodeId| *it != node && !self.leaderless.contains(it);
        let has_rivals = voters(&image).filter(may_elect).count() * 2 > voters(&image).count();
        match self.contact {
            _ if self.reports_fence || self.is_fenced == Some(true) => Duration::ZERO,
            Contact::Controller { is_behind: true } => Duration::ZERO,
            _ if self.is_controller_remote || !has_rivals => options.lease(),
            // A controller that is cut off takes longer to notice than the others.
            Contact::Controller { .. } => options.lease().saturating_sub(plane.quorum_silence()),
            _ => Duration::ZERO,
        }
    }
}

fn voters(image: &Image) -> impl Iterator<Item = NodeId> {
    let voters = image.voting_roles();
    voters.filter_map(|(node, role)| (role == VotingRole::Voter).then_some(node))
}

/// Finds out whether the other nodes may have a controller, and have taken over a partition of this one. A
/// silent voter may be well.
async fn probe_voters(
    node: NodeId,
    image: &Image,
    prober: &dyn NodeProber,
    options: &ControllerOptions,
) -> Contact {
    let others = voters(image).filter(|it| *it != node);
    let probes = others.filter_map(|it| image.node(it));
    let probes = probes.map(|it| timeout(options.probe_timeout(), prober.probe_node(it)));
    let results = join_all(probes).await.into_iter();
    let results: Vec<_> = results
        .map(|it| it.unwrap_or(ProbeResult::Silent))
        .collect();
    let count = |result| results.iter().filter(|it| **it == result).count();
    let (silent, refused) = (count(ProbeResult::Silent), count(ProbeResult::Refused));
    let is_majority = |count| count * 2 > voters(image).count();
    if !is_majority(silent + refused) || leads_only_unreplicated(node, image) {
        Contact::Peers
    } else if is_majority(silent) {
        Contact::Nothing
    } else {
        Contact::Refusals
    }
}

async fn send_heartbeat(
    link: &dyn HeartbeatLink,
    to: NodeId,
    heartbeat: &Heartbeat,
    options: &ControllerOptions,
) -> Option<(NodeId, HeartbeatReply)> {
    match timeout(options.probe_after / 2, link.send(to, heartbeat)).await {
        Ok(Ok(reply)) => return Some((to, reply)),
        Ok(Err(why)) => tracing::debug!(%why, "a heartbeat failed"),
        Err(_) => tracing::debug!(to = to.get(), "a heartbeat got no reply in time"),
    }
    None
}

/// Makes a controller of 0.1 or 0.2 fence this node if its disk has stalled. They act on silence only.
async fn be_silent_while_stalled(health: &dyn LocalHealth, options: &ControllerOptions) {
    let end = Instant::now() + options.max_silence + 2 * options.heartbeat_interval;
    while health.disk_state() == DiskState::Stalled && Instant::now() < end {
        sleep(options.heartbeat_interval).await;
    }
}

/// The reason for which a node could not announce its stop. The other nodes will notice when its
/// connections close.
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    /// The command has no outcome.
    #[error("{0}")]
    Propose(#[from] ProposeError),
    /// `apply` refused the command.
    #[error("{0}")]
    Refused(Refused),
    #[error("no metadata leader answered in time")]
    TimedOut,
}

/// The first step of an orderly stop: moves the partitions that this node leads to other leaders
/// where possible. When this returns, the node's image shows the new leaders. The node stays in the
/// ISRs, so it delays no writes. Does nothing if no other node is alive.
pub async fn move_leaders_away(
    plane: &dyn MetadataPlane,
    node: NodeId,
    epoch: BrokerEpoch,
    time_limit: Duration,
) -> Result<(), LeaveError> {
    if is_only_active_node(plane, node) {
        Ok(())
    } else {
        propose_until_applied(plane, Command::BeginStop { node, epoch }, time_limit).await
    }
}

/// The second step, once the node serves no more requests: fences the node, so that it leaves all
/// ISRs at once. Otherwise writes would wait until the controller notices its silence. Stop the
/// heartbeats first, because they would unfence the node.
pub async fn leave_isrs(
    plane: &dyn MetadataPlane,
    node: NodeId,
    epoch: BrokerEpoch,
    time_limit: Duration,
) -> Result<(), LeaveError> {
    if is_only_active_node(plane, node) {
        Ok(())
    } else {
        propose_until_applied(plane, Command::FenceNode { node, epoch }, time_limit).await
    }
}

fn is_only_active_node(plane: &dyn MetadataPlane, node: NodeId) -> bool {
    plane
        .image()
        .nodes()
        .all(|other| other.id == node || other.fenced)
}

async fn propose_until_applied(
    plane: &dyn MetadataPlane,
    command: Command,
    time_limit: Duration,
) -> Result<(), LeaveError> {
    let attempts = async {
        loop {
            match plane.propose(command.clone()).await {
                Ok(Outcome::Refused { why, .. }) => return Err(LeaveError::Refused(why)),
                Ok(_) => return Ok(()),
                Err(ProposeError::LeaderChanged) => sleep(RETRY_INTERVAL).await,
                Err(why) => return Err(why.into()),
            }
        }
    };
    timeout(time_limit, attempts)
        .await
        .unwrap_or(Err(LeaveError::TimedOut))
}
