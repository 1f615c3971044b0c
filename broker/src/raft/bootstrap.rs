//! How a node becomes part of a cluster: [`decide`] for a node without metadata, [`rejoin`] for one
//! that was a member before, and [`recover`] for a member whose metadata is damaged.
//!
//! Only the initial voter that is listed first may form a group, and only after all other initial
//! voters have answered that they have no metadata either. All other nodes look for the leader and
//! ask it to join. So there is only one cluster, in whatever order the nodes start. If another initial
//! voter has metadata, a group exists already, and the first one has lost its disk: it joins like
//! the others. If only one initial voter is listed, all seeds must have answered instead.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::net::Network;
use chronik_base::io::rng::Rng;
use futures::future::{join, join_all};
use tokio::time::Instant;

use super::discovery::{
    DiscoveryClient, JoinAnswer, ProbeAnswer, Readmission, RequestFailure, probe_interval,
};
use super::node::RaftNode;
use super::peers::{LocalNode, MemberId};
use crate::metadata::{
    ClusterVersion, Command, Image, Member, MetadataPlane as _, Outcome, ProposeError, VotingRole,
    generation_at,
};

/// The shortest pause between two rounds of requests.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// How long another process may be heard with this node's id before this one gives up. After a
/// restart, the leader still considers the previous process alive for a while.
const ID_IN_USE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member waits for its leader before it doubts that it is still a member. A leader
/// tries to connect to a missing member about once a second.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before a leader of an earlier release is asked again to replace lost metadata. Each
/// request costs it an entry.
const OLD_LEADER_PAUSE: Duration = Duration::from_secs(5);
/// How often a node logs again what it is waiting for.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// What a new node waits for if no other node belongs to a cluster.
const NOT_FORMED: &str = "no node has formed the cluster yet";
/// What a member waits for if no other node belongs to a cluster.
const WAITING_FOR_MAJORITY: &str =
    "no other member has started yet, and the cluster needs a majority of its voters";

/// The nodes that a node asks about its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapPeers {
    /// The cluster's first voters with their addresses, in the same order on all of them.
    pub initial_voters: Vec<(NodeId, String)>,
    /// Addresses (`host:port`) of members, for nodes that join later. A name may stand for many
    /// nodes.
    pub seeds: Vec<String>,
}

impl BootstrapPeers {
    fn is_initial_voter(&self, node: NodeId) -> bool {
        self.initial_voters.iter().any(|(voter, _)| *voter == node)
    }

    /// The initial voters other than `local`.
    fn other_voters(&self, local: NodeId) -> impl Iterator<Item = &(NodeId, String)> {
        self.initial_voters
            .iter()
            .filter(move |(voter, _)| *voter != local)
    }

    fn has_others(&self, local: NodeId) -> bool {
        self.other_voters(local).next().is_some() || self.other_seeds().next().is_some()
    }

    /// The seeds that are not initial voters.
    fn other_seeds(&self) -> impl Iterator<Item = &String> {
        self.seeds.iter().filter(|seed| {
            !self
                .initial_voters
                .iter()
                .any(|(_, address)| address == *seed)
        })
    }

    /// Adds the addresses that the members had when this node last took part.
    fn with_members_of(&self, image: &Image, local: NodeId) -> Self {
        let mut all = self.clone();
        for member in image.all_members().filter(|member| member.node != local) {
            if !all.seeds.contains(&member.address) {
                all.seeds.push(member.address.clone());
            }
        }
        all
    }
}

/// How a node without metadata becomes part of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootstrapAction {
    /// It forms a new group of this version, with itself as the only member.
    Form(ClusterVersion),
    /// A group has admitted it. These are the group's members.
    Join(Vec<Member>),
}

/// Why a node cannot become part of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    #[error(
        "another process takes part in the cluster as node {node} at {address}; the leader heard from it {heard_ms_ago} ms ago"
    )]
    NodeIdInUse {
        node: NodeId,
        heard_ms_ago: u64,
        address: String,
    },
    #[error(
        "node {0} is not in `initial_voters` and no `seeds` are set: it cannot find its cluster"
    )]
    NoPeers(NodeId),
    #[error("no other voter is known that has the metadata")]
    OnlyVoter,
    #[error(
        "the cluster was recovered without this node (chronik recover-quorum), so its data directory can't be used \
         any more: to use this machine again, move its data directories away"
    )]
    Excluded,
    /// This node's own Raft driver has stopped.
    #[error("the metadata plane has ended")]
    Ended,
}

/// What a round of probes leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
enum NextStep {
    Form,
    /// Ask the leader at this address to join.
    AskLeader(String),
    /// Probe again. The text says what is missing.
    Wait(String),
    /// Probe again, although all nodes that answer refuse this one.
    Refused(String),
    /// The quorum recovery at this index has given up this node's data directory.
    Excluded(u64),
}

/// Logs what a node is waiting for: the first reason, the first warning, and then one line per
/// [`LOG_INTERVAL`].
struct WaitLog {
    node: NodeId,
    /// When the last line was written, and whether it was a warning.
    last: Option<(Instant, bool)>,
}

impl WaitLog {
    fn new(node: NodeId) -> Self {
        Self { node, last: None }
    }

    fn info(&mut self, what: &str) {
        if self.is_due(false) {
            let node = self.node.get();
            tracing::info!(node, "waiting to become part of the cluster: {what}");
        }
    }

    fn warn(&mut self, what: &str) {
        if self.is_due(true) {
            let node = self.node.get();
            tracing::warn!(node, "waiting to become part of the cluster: {what}");
        }
    }

    fn is_due(&mut self, is_warning: bool) -> bool {
        let is_repeated = self.last.is_some_and(|(at, was_warning)| {
            at.elapsed() < LOG_INTERVAL && (was_warning || !is_warning)
        });
        if !is_repeated {
            self.last = Some((Instant::now(), is_warning));
        }
        !is_repeated
    }
}

/// Waits before the next round. The random part keeps nodes from asking all at once.
async fn pause(rng: &Rng) {
    let jitter = rng.below(ROUND_PAUSE.as_millis() as u64);
    tokio::time::sleep(ROUND_PAUSE + Duration::from_millis(jitter)).await;
}

/// Asks the group's leader to admit this node, which has no metadata, and returns once it is a
/// member. Returns `Form` if there is no group and this node must form it. Takes as long as the other
/// nodes need to start. Meanwhile this node must answer its peers' probes.
pub async fn decide(
    local: &LocalNode,
    peers: &BootstrapPeers,
    network: &Arc<dyn Network>,
    rng: &Rng,
) -> Result<BootstrapAction, BootstrapError> {
    let is_first = peers
        .initial_voters
        .first()
        .is_some_and(|(node, _)| *node == local.node);
    if !peers.has_others(local.node) && !is_first {
        return Err(BootstrapError::NoPeers(local.node));
    }
    let client = DiscoveryClient { local, network };
    let mut vote = peers.is_initial_voter(local.node);
    let mut id_in_use_since = None;
    let mut log = WaitLog::new(local.node);
    loop {
        let (next_step, answers) = probe_all(&client, peers, 0, NOT_FORMED).await;
        match next_step {
            NextStep::Form => return Ok(BootstrapAction::Form(common_version(&answers))),
            NextStep::Wait(what) => {
                // A new leader considers all members alive at first.
                id_in_use_since = None;
                log.info(&what);
            }
            NextStep::Refused(what) => log.warn(&what),
            NextStep::Excluded(_) => return Err(BootstrapError::Excluded),
            NextStep::AskLeader(address) => match client.join(&address, vote).await {
                Ok(JoinAnswer::Admitted(members)) => return Ok(BootstrapAction::Join(members)),
                Ok(JoinAnswer::NodeIdInUse {
                    heard_ms_ago,
                    address,
                }) => {
                    let since = *id_in_use_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > local.timeout_scale.of(ID_IN_USE_TIMEOUT) {
                        return Err(BootstrapError::NodeIdInUse {
                            node: local.node,
                            heard_ms_ago,
                            address,
                        });
                    }
                    log.info(&format!(
                        "another process is running as node {} at {address}",
                        local.node
                    ));
                }
                other => {
                    id_in_use_since = None;
                    log_retry(&mut log, other, &mut vote);
                }
            },
        }
        pause(rng).await;
    }
}

/// Makes sure that this node, which has metadata, is still a member: tells the cluster its current
/// address, and joins again if it was removed while it was away. Returns when the node hears a
/// leader, or when a leader has admitted it.
///
/// If another process has its node id, it waits instead of failing: its directory may hold data that
/// no other node has.
pub async fn rejoin(
    node: &RaftNode,
    peers: &BootstrapPeers,
    network: &Arc<dyn Network>,
    rng: &Rng,
) -> Result<(), BootstrapError> {
    let local = &node.local;
    let is_current =
        |member: &Member| member.directory == local.directory && member.address == local.address;
    let mut leader = node.leader.clone();
    let mut vote = peers.is_initial_voter(local.node);
    let mut log = WaitLog::new(local.node);
    let mut has_probed = false;
    loop {
        // Without the driver this node would never hear a leader.
        if leader.has_changed().is_err() {
            return Err(BootstrapError::Ended);
        }
        let image = node.image();
        let interval = probe_interval(&image, local.node);
        if image.member(local.node).is_some_and(is_current) {
            // The image may be outdated. But a leader only sends messages to members, so hearing
            // one proves the membership.
            let heard = leader.wait_for(|known| known.leader.is_some());
            let limit = local.timeout_scale.of(LEADER_TIMEOUT).max(interval);
            match tokio::time::timeout(limit, heard).await {
                Ok(heard) => return heard.map(drop).map_err(|_stopped| BootstrapError::Ended),
                Err(_elapsed) => {}
            }
        } else if has_probed && image.voting_role(local.node) != Some(VotingRole::Voter) {
            // Voters that have moved must find each other soon, but no election waits for this node.
            let heard = leader.wait_for(|known| known.leader.is_some());
            drop(tokio::time::timeout(interval, heard).await);
        }
        if node.leader().is_some() {
            let admission = Command::AdmitMember {
                node: local.node,
                directory: local.directory,
                address: local.address.clone(),
                vote,
            };
            match node.propose(admission).await {
                Ok(Outcome::Refused { why, .. }) => log.info(&format!(
                    "the leader did not record this node's address: {why}"
                )),
                Ok(_) => log.info("the leader has recorded this node's address"),
                Err(ProposeError::Stopping) => return Err(BootstrapError::Ended),
                Err(why) => log.info(&format!(
                    "asked the leader to record this node's address, without success: {why}"
                )),
            }
        } else {
            let all_peers = peers.with_members_of(&image, local.node);
            let client = DiscoveryClient { local, network };
            let (next_step, answers) =
                probe_all(&client, &all_peers, image.index(), WAITING_FOR_MAJORITY).await;
            node.known_members.learn_from(answers);
            has_probed = true;
            match next_step {
                NextStep::Form => log.info("no node knows a leader"),
                NextStep::Excluded(index) => node.report_exclusion(index),
                NextStep::Wait(what) => log.info(&what),
                NextStep::Refused(what) => log.warn(&what),
                NextStep::AskLeader(address) => match client.join(&address, vote).await {
                    Ok(JoinAnswer::Admitted(_)) => return Ok(()),
                    Ok(JoinAnswer::NodeIdInUse { address, .. }) => log.warn(&format!(
                        "another process, with another data directory, takes part as node {} at {address}: stop that one",
                        local.node
                    )),
                    other => log_retry(&mut log, other, &mut vote),
                },
            }
        }
        pause(rng).await;
    }
}

/// Asks the leader to take this node back, whose metadata is damaged. Changes nothing here, and never
/// forms a group. Waits until the other voters have a majority without this node. Meanwhile this node
/// must answer its peers' probes, and say that it has metadata.
///
/// `known_index` is one that the lost metadata had reached, or 0.
pub async fn recover(
    local: &LocalNode,
    known_index: u64,
    peers: &BootstrapPeers,
    network: &Arc<dyn Network>,
    rng: &Rng,
) -> Result<Readmission, BootstrapError> {
    const NEEDS_MAJORITY: &str = "this node's metadata is damaged, and only a majority of the voters without it can replace that";
    if !peers.has_others(local.node) {
        return Err(BootstrapError::OnlyVoter);
    }
    let client = DiscoveryClient { local, network };
    let mut vote = peers.is_initial_voter(local.node);
    let mut log = WaitLog::new(local.node);
    loop {
        let (next_step, answers) =
            probe_all(&client, peers, known_index, WAITING_FOR_MAJORITY).await;
        match next_step {
            NextStep::Form => return Err(BootstrapError::OnlyVoter),
            NextStep::Excluded(_) => return Err(BootstrapError::Excluded),
            NextStep::Wait(_) if is_only_voter(local.node, peers, &answers) => {
                return Err(BootstrapError::OnlyVoter);
            }
            NextStep::Wait(what) | NextStep::Refused(what) => {
                log.warn(&format!("{NEEDS_MAJORITY}: {what}"));
            }
            NextStep::AskLeader(address) => match client.join_without_log(&address, vote).await {
                Ok(JoinAnswer::Readmitted(readmission)) => return Ok(readmission),
                Ok(JoinAnswer::Admitted(_)) => {
                    log.warn(&format!(
                        "this node's metadata is damaged, and the leader at {address} runs a release that can't replace \
                         it: upgrade that node, or start this one with an empty data directory"
                    ));
                    tokio::time::sleep(OLD_LEADER_PAUSE).await;
                }
                Ok(JoinAnswer::NodeIdInUse { address, .. }) => log.warn(&format!(
                    "another process, with another data directory, takes part as node {} at {address}: stop that one",
                    local.node
                )),
                other => log_retry(&mut log, other, &mut vote),
            },
        }
        pause(rng).await;
    }
}

/// Whether the newest answer says that no other node votes. One with another initial voter among the
/// members may be from before that node's promotion.
fn is_only_voter(local: NodeId, peers: &BootstrapPeers, answers: &[ProbeAnswer]) -> bool {
    let lists = answers
        .iter()
        .filter_map(|answer| Some((answer.members.as_ref()?, &answer.voters)));
    lists
        .max_by_key(|(list, _)| list.index)
        .is_some_and(|(list, voters)| {
            let mut others = peers.other_voters(local);
            *voters == [local.get()] && !others.any(|(node, _)| list.members.contains_key(node))
        })
}

/// The newest cluster version that this node and all that have answered understand.
fn common_version(answers: &[ProbeAnswer]) -> ClusterVersion {
    let versions = answers.iter().map(|answer| answer.newest_version);
    versions.fold(ClusterVersion::NEWEST, Ord::min)
}

/// Handles the answers after which a node simply asks to join again.
fn log_retry(log: &mut WaitLog, answer: Result<JoinAnswer, RequestFailure>, vote: &mut bool) {
    match answer {
        Ok(JoinAnswer::OldMemberLeaving { was_voter }) => {
            *vote |= was_voter;
            log.info("the member that had this node id is being removed");
        }
        Ok(_) => log.info("the leader is changing"),
        Err(why) => log.info(&format!("asked to join, without success: {why}")),
    }
}

/// Probes all peers once. Returns their answers, too. `known_index` is one that this node's metadata has
/// reached.
async fn probe_all(
    client: &DiscoveryClient<'_>,
    peers: &BootstrapPeers,
    known_index: u64,
    without_cluster: &str,
) -> (NextStep, Vec<ProbeAnswer>) {
    let local = client.local.member_id();
    let voters = peers
        .other_voters(local.node)
        .map(|(voter, address)| client.probe(Some(*voter), address));
    let seeds = peers.other_seeds().map(|seed| client.probe_seed(seed));
    let (from_voters, from_seeds) = join(join_all(voters), join_all(seeds)).await;
    let (mut answers, mut failures) = (Vec::new(), Vec::new());
    for probed in from_voters
        .into_iter()
        .chain(from_seeds.into_iter().flatten())
    {
        match probed {
            Ok(answer) => answers.push(answer),
            Err(why) => failures.push(why),
        }
    }
    let exclusion = failures
        .iter()
        .filter_map(RequestFailure::excluded_at)
        .max();
    if let Some(index) = exclusion.filter(|it| *it > known_index) {
        return (NextStep::Excluded(index), answers);
    }
    // Voters that a quorum recovery has given up may have a leader of their own.
    let generations = answers.iter().map(ProbeAnswer::generation);
    let newest = generations.fold(generation_at(known_index), Ord::max);
    for answer in answers.iter_mut().filter(|it| it.generation() < newest) {
        answer.leader = None;
    }
    let what = match next_step(local, peers, &answers, without_cluster) {
        step if failures.is_empty() => return (step, answers),
        step @ (NextStep::AskLeader(_) | NextStep::Excluded(_)) => return (step, answers),
        // All other initial voters have answered. Seeds may be nodes that do not exist yet.
        NextStep::Form if peers.initial_voters.len() > 1 => return (NextStep::Form, answers),
        // This node may have lost its metadata. No other initial voter can rule that out.
        NextStep::Form => "a node that has not answered may belong to a cluster".to_owned(),
        NextStep::Wait(what) | NextStep::Refused(what) => what,
    };
    let is_refused = answers.iter().all(|answer| answer.id == local)
        && failures.iter().any(RequestFailure::is_refusal);
    let failures: Vec<String> = failures.iter().map(ToString::to_string).collect();
    let what = format!("{what} ({})", failures.join("; "));
    let step = if is_refused {
        NextStep::Refused(what)
    } else {
        NextStep::Wait(what)
    };
    (step, answers)
}

/// What the answers to the probes lead to, without regard to the probes that failed.
///
/// `without_cluster` says what it means if no other node belongs to a cluster.
fn next_step(
    local: MemberId,
    peers: &BootstrapPeers,
    answers: &[ProbeAnswer],
    without_cluster: &str,
) -> NextStep {
    let answers = || answers.iter().filter(|answer| answer.id != local);
    if let Some(leader) = answers().find_map(|answer| answer.leader.clone()) {
        return NextStep::AskLeader(leader);
    }
    if let Some(member) = answers().find(|answer| !answer.is_empty) {
        return NextStep::Wait(format!("node {} knows no leader yet", member.id.node));
    }
    let first = peers.initial_voters.first().map(|(node, _)| *node);
    if first != Some(local.node) {
        return NextStep::Wait(without_cluster.to_owned());
    }
    let is_known_empty = |node: NodeId| {
        answers().any(|answer| answer.expected == Some(node) && answer.id.node == node)
    };
    let mut missing = peers
        .other_voters(local.node)
        .filter(|(node, _)| !is_known_empty(*node));
    match missing.next() {
        Some((node, address)) => {
            NextStep::Wait(format!("node {node} has not answered at {address}"))
        }
        None => NextStep::Form,
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn member_id(node: i32) -> MemberId {
        MemberId {
            node: NodeId::new(node),
            directory: Uuid::from_u128(node as u128),
        }
    }

    fn peers() -> BootstrapPeers {
        let initial_voters = (0..3)
            .map(|node| (NodeId::new(node), format!("node{node}:9391")))
            .collect();
        BootstrapPeers {
            initial_voters,
            seeds: Vec::new(),
        }
    }

    fn answer(node: i32, is_empty: bool, leader: Option<i32>) -> ProbeAnswer {
        ProbeAnswer {
            expected: Some(NodeId::new(node)),
            address: format!("node{node}:9391"),
            id: member_id(node),
            is_empty,
            leader: leader.map(|leader| format!("node{leader}:9391")),
            members: None,
            voters: Vec::new(),
            newest_version: ClusterVersion::NEWEST,
        }
    }

    #[test]
    fn the_first_listed_forms_the_group_once_all_others_are_empty() {
        let all = [answer(1, true, None), answer(2, true, None)];
        assert_eq!(
            next_step(member_id(0), &peers(), &all, NOT_FORMED),
            NextStep::Form
        );
        let waits = NextStep::Wait("node 2 has not answered at node2:9391".to_owned());
        assert_eq!(
            next_step(member_id(0), &peers(), &all[..1], NOT_FORMED),
            waits,
            "a node that does not answer may have metadata"
        );
    }

    #[test]
    fn no_other_node_ever_forms_a_group() {
        let all = [answer(0, true, None), answer(2, true, None)];
        assert!(matches!(
            next_step(member_id(1), &peers(), &all, NOT_FORMED),
            NextStep::Wait(_)
        ));
        assert!(matches!(
            next_step(member_id(7), &peers(), &all, NOT_FORMED),
            NextStep::Wait(_)
        ));
    }

    #[test]
    fn a_first_voter_that_lost_its_data_joins_the_existing_group() {
        let formed = [answer(1, false, None), answer(2, true, None)];
        assert_eq!(
            next_step(member_id(0), &peers(), &formed, NOT_FORMED),
            NextStep::Wait("node 1 knows no leader yet".to_owned())
        );
        let led = [answer(1, false, Some(1)), answer(2, true, None)];
        assert_eq!(
            next_step(member_id(0), &peers(), &led, NOT_FORMED),
            NextStep::AskLeader("node1:9391".to_owned())
        );
    }

    #[test]
    fn another_node_at_a_listed_address_does_not_count() {
        let misled = ProbeAnswer {
            expected: Some(NodeId::new(2)),
            ..answer(1, true, None)
        };
        assert!(matches!(
            next_step(
                member_id(0),
                &peers(),
                &[answer(1, true, None), misled],
                NOT_FORMED
            ),
            NextStep::Wait(_)
        ));
    }

    #[test]
    fn an_answer_of_this_node_itself_does_not_count() {
        let peers = BootstrapPeers {
            initial_voters: Vec::new(),
            seeds: vec!["cluster:9391".to_owned()],
        };
        let own = ProbeAnswer {
            expected: None,
            leader: None,
            ..answer(3, false, None)
        };
        assert!(
            matches!(next_step(member_id(3), &peers, &[own], NOT_FORMED), NextStep::Wait(what) if what.contains("no node has formed"))
        );
        let leader = ProbeAnswer {
            expected: None,
            ..answer(0, false, Some(1))
        };
        assert_eq!(
            next_step(member_id(3), &peers, &[leader], NOT_FORMED),
            NextStep::AskLeader("node1:9391".to_owned())
        );
        assert!(!peers.is_initial_voter(NodeId::new(3)));
    }

    #[test]
    fn a_new_cluster_has_the_version_of_its_oldest_node() {
        let mut answers = [answer(1, true, None), answer(2, true, None)];
        assert_eq!(common_version(&answers), ClusterVersion::NEWEST);
        answers[1].newest_version = ClusterVersion::FIRST;
        assert_eq!(common_version(&answers), ClusterVersion::FIRST);
    }
}
