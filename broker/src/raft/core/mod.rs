//! One Raft node without a thread, a socket or a clock of its own: [`RaftCore`].
//!
//! The driver gives it inputs (`tick`, `step`, `propose`, …). [`RaftCore::process`] (in `ready`)
//! then makes durable what raft-rs asks for, applies committed entries in order, and returns what
//! the driver has to do.
//!
//! `election` decides when the node stands for election, `snapshots` when a snapshot is taken, and
//! `conf_change` how the members change. `leader` has what only a leader does, and `failover` what
//! the others do when it is dead. `old_copy` says when a node that has just started does not vote.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::disk::Disk;
use chronik_base::timeouts::TimeoutScale;
use election::{ELECTION_TICKS, FailoverCampaigns, HEARTBEAT_TICKS};
use futures::future::BoxFuture;
use raft::eraftpb::{Message, MessageType};
use raft::{Config, RawNode, SnapshotStatus, StateRole, Storage as _};

use super::error::RaftError;
use super::message_check::{InvalidMessage, check_committed_entries, check_message};
use super::observer::ObserverSlot;
use super::proposals::{PendingProposals, ProposalId};
use super::raft_id::{RaftId, voting_roles};
use super::stats::RaftStats;
use super::storage::reserve_file::ReserveFile;
use super::storage::{FileList, RaftLimits, RaftWalStorage};
use crate::metadata::{Image, State, snapshot};

mod conf_change;
mod election;
mod failover;
mod leader;
mod logger;
mod old_copy;
mod output;
mod ready;
mod snapshots;
#[cfg(test)]
mod tests;

pub use output::CoreOutput;
pub use snapshots::{SnapshotJob, SnapshotWritten};

/// The interval at which `tick` must be called.
pub const TICK: Duration = Duration::from_millis(50);

/// Append messages that may be on their way to one follower.
const MAX_APPENDS_IN_FLIGHT: usize = 64;
/// Committed entries that are applied at a time.
const MAX_APPLY_BYTES: u64 = 16 << 20;
/// A leader's entries that are not committed yet. While there are more, it refuses proposals.
const MAX_UNCOMMITTED_BYTES: u64 = 128 << 20;
/// For this long after the start, messages may arrive that were sent before it: 5 s.
const LATE_MESSAGE_TICKS: u64 = 100;

/// When a leader last heard of a member, in the leader's ticks.
#[derive(Debug, Clone, Copy, Default)]
struct MemberContact {
    last_heard: Option<u64>,
    /// When the member last had all of the leader's entries.
    last_caught_up: Option<u64>,
}

/// One Raft node. `W` is the type of a proposal's waiter.
pub struct RaftCore<W> {
    raw: RawNode<RaftWalStorage>,
    node: NodeId,
    /// A random number that the process drew at its start. It is part of the ids of proposals and
    /// ReadIndex requests, and the seed of the election timeouts.
    process: u64,
    disk: Arc<dyn Disk>,
    limits: RaftLimits,
    state: State,
    proposals: PendingProposals<W>,
    last_read: u64,
    /// Whether a ReadIndex request has completed. Only then does a node begin to act on its image.
    has_caught_up: bool,
    /// ReadIndex requests, as (number, index), that the leader has answered with an index that the
    /// image has not reached yet.
    pending_reads: Vec<(u64, u64)>,
    /// Present after the leader's death.
    campaigns: Option<FailoverCampaigns>,
    /// The last pre-vote request of each member that came while this node had a leader, and its tick.
    early_pre_votes: BTreeMap<u64, (u64, Message)>,
    ticks: u64,
    /// Present until this node has had a leader.
    first_election: Option<old_copy::FirstElection>,
    /// The tick in which this node became the leader.
    leader_since: u64,
    contacts: BTreeMap<NodeId, MemberContact>,
    stats: Arc<RaftStats>,
    pub(super) observer: ObserverSlot,
    /// Size of the entries since the last snapshot was begun.
    log_bytes: u64,
    snapshot_bytes: u64,
    is_snapshot_running: bool,
    /// The first tick in which a snapshot may begin, after one was postponed.
    next_snapshot: u64,
}

impl<W> RaftCore<W> {
    /// Continues from what the directory holds. A group of one elects itself at once. `process` is a
    /// random number that no other process has.
    pub fn open(
        node: NodeId,
        process: u64,
        disk: Arc<dyn Disk>,
        dir: &Path,
        limits: RaftLimits,
        scale: TimeoutScale,
    ) -> Result<Self, RaftError> {
        let (storage, snapshot) = RaftWalStorage::open(Arc::clone(&disk), dir, limits)?;
        let index = storage.snapshot_index();
        let snapshot_bytes = snapshot.len() as u64;
        let image = snapshot::decode(snapshot)
            .map_err(|source| RaftError::Undecodable { index, source })?;
        if image.index() != index {
            return Err(RaftError::corrupt(
                dir,
                format!("the snapshot at {index} holds {}", image.index()),
            ));
        }
        let id = RaftId::of(node).0;
        let config = config(id, index, &limits, scale);
        let members = storage.initial_state()?.conf_state;
        let applied_term = storage.term(index)?;
        // Entries of earlier processes count too. Otherwise a node that restarts often would never
        // compact its log.
        let log_bytes = storage.bytes_since_snapshot();
        let mut state = State::new(image);
        state.set_voting_roles(voting_roles(&members));
        let mut raw = RawNode::new(&config, storage, &logger::logger())?;
        if members.voters == [id] && !raw.store().is_catching_up() {
            raw.campaign()?;
        }
        let mut core = Self {
            raw,
            node,
            process,
            disk,
            limits,
            state,
            proposals: PendingProposals::new(process, applied_term),
            last_read: 0,
            has_caught_up: false,
            pending_reads: Vec::new(),
            campaigns: None,
            early_pre_votes: BTreeMap::new(),
            ticks: 0,
            first_election: Some(old_copy::FirstElection::default()),
            leader_since: 0,
            contacts: BTreeMap::new(),
            stats: Arc::default(),
            observer: ObserverSlot::default(),
            log_bytes,
            snapshot_bytes,
            is_snapshot_running: false,
            next_snapshot: 0,
        };
        core.set_election_timeout();
        Ok(core)
    }

    pub fn image(&self) -> Arc<Image> {
        self.state.image()
    }

    /// The leader, as far as this node knows. `None` after the leader was silent for long. raft-rs
    /// itself would let a learner believe in a silent leader forever, because a learner never
    /// stands for election.
    pub fn leader(&self) -> Option<NodeId> {
        let is_silent =
            !self.is_leader() && self.raw.raft.election_elapsed >= self.max_silent_ticks();
        RaftId(self.raw.raft.leader_id)
            .node()
            .filter(|_| !is_silent)
    }

    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// The term in which this node leads. `None` until it has applied everything that was committed
    /// before its term.
    pub fn leading_term(&self) -> Option<u64> {
        let leads = self.is_leader() && self.raw.raft.apply_to_current_term();
        leads.then_some(self.raw.raft.term)
    }

    pub fn stats(&self) -> &Arc<RaftStats> {
        &self.stats
    }

    /// What the next `process` must wait for in the simulation, if it writes to the disk.
    pub fn simulated_write_delay(&self) -> Option<BoxFuture<'static, ()>> {
        let raft = &self.raw.raft;
        let (stored, unstable) = (self.raw.store().hard_state(), &raft.raft_log.unstable);
        let writes = !unstable.entries.is_empty()
            || unstable.snapshot.is_some()
            || (stored.term, stored.vote) != (raft.term, raft.vote);
        writes.then(|| self.disk.simulated_delay()).flatten()
    }

    pub fn reserve_file(&self) -> &Arc<ReserveFile> {
        self.raw.store().reserve_file()
    }

    /// See [`RaftWalStorage::track_end`].
    pub fn track_end(&mut self, data_dir: &Path) -> Result<(), RaftError> {
        self.raw.mut_store().track_end(data_dir)
    }

    pub fn file_list(&self) -> FileList {
        self.raw.store().file_list()
    }

    /// To be called every [`TICK`].
    pub fn tick(&mut self) {
        self.ticks += 1;
        if self.is_catching_up() {
            // raft-rs would stand for election.
            self.raw.raft.election_elapsed += 1;
        } else {
            self.raw.tick();
        }
        self.tick_failover();
        self.set_election_timeout();
    }

    /// Handles a peer's message. An invalid message is dropped, as if the network had lost it. The
    /// exception is a message that proves that a data directory was restored from an old copy: after
    /// that error the process must end.
    pub fn step(&mut self, message: Message) -> Result<(), RaftError> {
        let raft = &self.raw.raft;
        let log = &raft.raft_log;
        let checked = check_message(&message, raft.id, log.last_index()).and_then(|()| {
            check_committed_entries(&message, raft.term, log.committed, |index| {
                log.term(index).unwrap_or(0)
            })
        });
        match checked {
            Ok(()) => {}
            Err(InvalidMessage::MissingAcknowledgedEntries)
                if self.may_be_for_lost_log(&message) =>
            {
                return Ok(());
            }
            Err(source) if source.proves_data_loss() => {
                // Otherwise it is the leader that lacks entries, and this may be their last copy.
                if source == InvalidMessage::MissingAcknowledgedEntries {
                    self.raw.store().mark_as_old_copy()?;
                }
                return Err(RaftError::OldCopy {
                    path: self.raw.store().dir().to_owned(),
                    source,
                });
            }
            Err(why) => {
                tracing::error!(from = ?RaftId(message.from).node(), kind = ?message.get_msg_type(), %why, "dropped an invalid Raft message");
                return Ok(());
            }
        }
        let is_of_election = matches!(
            message.get_msg_type(),
            MessageType::MsgRequestPreVote
                | MessageType::MsgRequestVote
                | MessageType::MsgTimeoutNow
        );
        if (is_of_election && self.is_catching_up()) || self.abstains_as_old_copy(&message) {
            return Ok(());
        }
        let is_for_leader = matches!(
            message.get_msg_type(),
            MessageType::MsgTransferLeader | MessageType::MsgReadIndex
        );
        if is_for_leader && !self.is_leader() {
            // raft-rs would forward it to the leader. But it panics on the term of a forwarded
            // leadership transfer, and peers close a stream on which a ReadIndex request arrives in
            // another node's name. The sender retries both requests.
            return Ok(());
        }
        if message.get_msg_type() == MessageType::MsgTransferLeader {
            self.raw.transfer_leader(message.from);
            return Ok(());
        }
        if let Some(from) = RaftId(message.from).node() {
            self.contacts.entry(from).or_default().last_heard = Some(self.ticks);
        }
        if message.get_msg_type() == MessageType::MsgRequestPreVote {
            self.step_pre_vote(message);
        } else {
            self.step_checked(message);
        }
        self.set_election_timeout();
        Ok(())
    }

    /// To be called when a peer says that the quorum recovery at `index` has excluded this node. After an error
    /// the process must end. A node that was recovered itself, as late or later, does not give way.
    pub fn on_exclusion(&self, index: u64) -> Result<(), RaftError> {
        if self.state.index() < index {
            return Err(self.raw.store().mark_as_excluded());
        }
        Ok(())
    }

    fn is_catching_up(&self) -> bool {
        self.raw.store().is_catching_up()
    }

    /// Whether a leader may have sent the message before it knew that this node has lost its log.
    fn may_be_for_lost_log(&self, message: &Message) -> bool {
        self.is_catching_up()
            && (message.term < self.raw.raft.term || self.ticks < LATE_MESSAGE_TICKS)
    }

    fn step_checked(&mut self, message: Message) {
        if let Err(error) = self.raw.step(message) {
            tracing::debug!(%error, "dropped a Raft message");
        }
    }

    /// Proposes an encoded command. Returns the waiter if this node does not lead. `number` must
    /// not be used for another proposal of this process.
    pub fn propose(
        &mut self,
        number: u64,
        command: Vec<u8>,
        waiter: W,
        now: Duration,
    ) -> Result<(), W> {
        let id = ProposalId {
            process: self.process,
            number,
        };
        match self.propose_for_peer(self.raw.raft.term, id, command) {
            Some(_) => self.register_waiter(number, self.raw.raft.term, waiter, now),
            None => Err(waiter),
        }
    }

    /// Proposes another node's command, if this node leads in `term`. Returns the entry's index.
    pub fn propose_for_peer(&mut self, term: u64, id: ProposalId, command: Vec<u8>) -> Option<u64> {
        if !self.is_leader() || self.raw.raft.term != term {
            return None;
        }
        self.raw.propose(id.to_bytes().to_vec(), command).ok()?;
        Some(self.raw.raft.raft_log.last_index())
    }

    /// Registers the waiter of a proposal that is made in `term`, here or on another node. Returns the
    /// waiter if that term is over.
    pub fn register_waiter(
        &mut self,
        number: u64,
        term: u64,
        waiter: W,
        now: Duration,
    ) -> Result<(), W> {
        self.proposals.insert(number, term, now, waiter)
    }

    /// Removes the waiter of a proposal that the leader did not accept, or whose caller has gone.
    pub fn cancel_proposal(&mut self, number: u64) -> Option<W> {
        self.proposals.remove(number)
    }

    /// Starts a ReadIndex request (Raft's dissertation, section 6.4) and returns its number, which
    /// appears in [`CoreOutput::completed_reads`] when the image is as new as the cluster's state
    /// is now. The request may be lost with a message or a leader; the caller must retry it then.
    pub fn read_index(&mut self) -> u64 {
        self.last_read += 1;
        // The context must be unique in the whole group. Otherwise raft-rs takes the request for an
        // earlier one.
        let context = ProposalId {
            process: self.process,
            number: self.last_read,
        };
        self.raw.read_index(context.to_bytes().to_vec());
        self.last_read
    }

    /// Asks the leader to transfer its leadership to a voter.
    pub fn transfer_leadership(&mut self, to: NodeId) {
        self.raw.transfer_leader(RaftId::of(to).0);
    }

    /// To be called when a message could not be delivered.
    pub fn report_unreachable(&mut self, node: NodeId) {
        self.raw.report_unreachable(RaftId::of(node).0);
    }

    /// To be called when a snapshot was delivered, or could not be.
    pub fn report_snapshot(&mut self, node: NodeId, delivered: bool) {
        let status = if delivered {
            SnapshotStatus::Finish
        } else {
            SnapshotStatus::Failure
        };
        self.raw.report_snapshot(RaftId::of(node).0, status);
    }

    /// A member or a leader that was silent for longer does not count.
    fn max_silent_ticks(&self) -> usize {
        2 * self.raw.raft.election_timeout()
    }

    fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Replaces the random election timeout, which raft-rs draws whenever it resets, by the
    /// repeatable one.
    fn set_election_timeout(&mut self) {
        let least = self.raw.raft.election_timeout();
        let ticks = election::election_timeout_ticks(least, self.process, self.raw.raft.term);
        self.raw.raft.set_randomized_election_timeout(ticks);
    }
}

fn config(id: u64, applied: u64, limits: &RaftLimits, scale: TimeoutScale) -> Config {
    Config {
        id,
        applied,
        election_tick: ELECTION_TICKS * usize::from(scale.factor()),
        heartbeat_tick: HEARTBEAT_TICKS,
        max_size_per_msg: limits.message_bytes,
        max_inflight_msgs: MAX_APPENDS_IN_FLIGHT,
        max_committed_size_per_ready: MAX_APPLY_BYTES,
        max_uncommitted_size: MAX_UNCOMMITTED_BYTES,
        check_quorum: true,
        pre_vote: true,
        ..Config::default()
    }
}
