//! The ready loop, in the order that raft-rs demands: entries are made durable before messages that
//! depend on them are sent, and applied after they are committed.

use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use protobuf::Message as _;
use raft::eraftpb::{
    ConfChange, ConfChangeV2, ConfState, Entry, EntryType, HardState, Message, Snapshot,
};
use raft::{INVALID_ID, StateRole};

use super::{CoreOutput, RaftCore};
use crate::metadata::{Command, ElectionKind, Outcome, ProposeError, State, codec, snapshot};
use crate::raft::error::RaftError;
use crate::raft::observer::AppliedEntry;
use crate::raft::proposals::ProposalId;
use crate::raft::raft_id::voting_roles;
use crate::raft::storage::entry_bytes;

impl<W> RaftCore<W> {
    /// Handles everything that is ready, and sends messages to peers as early as possible. After an
    /// error it is unknown what is durable, so the process must end.
    pub fn process(
        &mut self,
        now: Duration,
        send: &mut dyn FnMut(Message),
    ) -> Result<CoreOutput<W>, RaftError> {
        let mut output = CoreOutput::default();
        let applied_before = self.state.index();
        loop {
            while self.raw.has_ready() {
                self.process_ready(now, send, &mut output)?;
            }
            if !self.propose_next_conf_change() {
                break;
            }
        }
        if self.state.index() > applied_before {
            output.image = Some(self.state.image());
        }
        output.snapshot = self.due_snapshot()?;
        let applied = self.state.index();
        output.completed_reads.extend(
            self.pending_reads
                .extract_if(.., |(_, index)| *index <= applied)
                .map(|(number, _)| number),
        );
        self.has_caught_up |= !output.completed_reads.is_empty();
        if self.leader().is_some() {
            self.first_election = None;
        }
        self.note_caught_up_members();
        self.stats.set_position(self.raw.raft.term, applied);
        Ok(output)
    }

    fn process_ready(
        &mut self,
        now: Duration,
        send: &mut dyn FnMut(Message),
        output: &mut CoreOutput<W>,
    ) -> Result<(), RaftError> {
        let mut ready = self.raw.ready();
        // A leader sends its entries to the followers while it writes them itself. Messages that
        // depend on the write are sent after it.
        ready.take_messages().into_iter().for_each(&mut *send);
        self.accept_read_states(ready.take_read_states());
        let snapshot = ready.snapshot().clone();
        let entries = ready.take_entries();
        self.persist(ready.hs(), &snapshot, entries, ready.must_sync(), output)?;
        ready
            .take_persisted_messages()
            .into_iter()
            .map(|message| self.with_registration_index(message))
            .for_each(&mut *send);
        self.apply_all(ready.take_committed_entries(), now, output)?;
        let mut light = self.raw.advance_append(ready);
        if let Some(commit) = light.commit_index() {
            self.raw.mut_store().set_commit(commit);
        }
        light.take_messages().into_iter().for_each(&mut *send);
        self.apply_all(light.take_committed_entries(), now, output)?;
        self.raw.advance_apply();
        Ok(())
    }

    /// Takes the leader's answers to this node's ReadIndex requests.
    fn accept_read_states(&mut self, states: Vec<raft::ReadState>) {
        for state in states {
            let id =
                ProposalId::from_bytes(&state.request_ctx).filter(|id| id.process == self.process);
            self.pending_reads
                .extend(id.map(|id| (id.number, state.index)));
        }
    }

    fn persist(
        &mut self,
        hard_state: Option<&HardState>,
        snapshot: &Snapshot,
        entries: Vec<Entry>,
        must_sync: bool,
        output: &mut CoreOutput<W>,
    ) -> Result<(), RaftError> {
        self.log_bytes += entries.iter().map(entry_bytes).sum::<u64>();
        if !snapshot.is_empty() {
            self.raw
                .mut_store()
                .install_snapshot(hard_state, snapshot, entries)?;
            self.restore(snapshot, output)?;
        } else if must_sync {
            self.raw.mut_store().persist(hard_state, entries)?;
        } else if let Some(hard_state) = hard_state {
            // Only the commit index has changed.
            self.raw.mut_store().set_commit(hard_state.commit);
        }
        Ok(())
    }

    /// Replaces the state by that of a leader's snapshot. Whether it contains this node's pending
    /// proposals is unknown.
    fn restore(
        &mut self,
        snapshot: &Snapshot,
        output: &mut CoreOutput<W>,
    ) -> Result<(), RaftError> {
        let metadata = snapshot.get_metadata();
        let index = metadata.index;
        let image = snapshot::decode(snapshot.data.clone())
            .map_err(|source| RaftError::Undecodable { index, source })?;
        if self.has_caught_up && !image.lineage().eq(self.state.image().lineage()) {
            return Err(RaftError::QuorumRecovered);
        }
        self.state = State::new(image);
        self.state
            .set_voting_roles(voting_roles(metadata.get_conf_state()));
        let unknown = self.proposals.remove_all(metadata.term);
        output.decided.extend(
            unknown
                .into_iter()
                .map(|waiter| (waiter, Err(ProposeError::TimedOut))),
        );
        Ok(())
    }

    fn apply_all(
        &mut self,
        entries: Vec<Entry>,
        now: Duration,
        output: &mut CoreOutput<W>,
    ) -> Result<(), RaftError> {
        for entry in entries {
            let failed = self.proposals.enter_term(entry.term);
            output.decided.extend(
                failed
                    .into_iter()
                    .map(|waiter| (waiter, Err(ProposeError::LeaderChanged))),
            );
            let context = entry.context.clone();
            let outcome = self.apply_and_report(entry)?;
            if let Some((waiter, proposed_at)) = self.proposals.complete(&context) {
                self.stats.committed(now.saturating_sub(proposed_at));
                output.decided.push((waiter, Ok(outcome)));
            }
        }
        Ok(())
    }

    /// Applies an entry, and shows it to the observer if there is one.
    fn apply_and_report(&mut self, entry: Entry) -> Result<Outcome, RaftError> {
        let Some(observer) = self.observer.get().cloned() else {
            return self.apply(entry);
        };
        let has_command = entry.entry_type == EntryType::EntryNormal && !entry.data.is_empty();
        // `apply` fails if the command can't be decoded.
        let command = has_command.then(|| codec::decode(entry.data.clone()).ok());
        let (term, before) = (entry.term, self.state.image());
        let outcome = self.apply(entry)?;
        observer.applied(&AppliedEntry {
            term,
            leader: self.leader().filter(|_| self.term() == term),
            command: command.flatten().as_ref(),
            outcome: &outcome,
            before: &before,
            after: &self.state.image(),
        });
        Ok(outcome)
    }

    fn apply(&mut self, entry: Entry) -> Result<Outcome, RaftError> {
        let index = entry.index;
        match entry.entry_type {
            EntryType::EntryNormal if !entry.data.is_empty() => {
                // A command that this version does not know stops the node. If it skipped the
                // command, its state would differ from the others'.
                let command = codec::decode(entry.data)
                    .map_err(|source| RaftError::Undecodable { index, source })?;
                let partitions = unclean_elections(&command).to_vec();
                let outcome = self.state.apply(index, command);
                if let Outcome::Partitions(results) = &outcome {
                    let elected = partitions.iter().zip(results);
                    let elected = elected.filter(|(_, result)| result.is_ok());
                    self.report_unclean_elections(entry.term, elected.map(|(id, _)| id));
                }
                return Ok(outcome);
            }
            // A new leader's first entry, or a configuration change that raft-rs refused.
            EntryType::EntryNormal => self.state.skip(index),
            EntryType::EntryConfChange => {
                let change =
                    ConfChange::parse_from_bytes(&entry.data).map_err(raft::Error::CodecError)?;
                let members = self.raw.apply_conf_change(&change)?;
                self.apply_members(index, &members);
            }
            EntryType::EntryConfChangeV2 => {
                let change =
                    ConfChangeV2::parse_from_bytes(&entry.data).map_err(raft::Error::CodecError)?;
                let members = self.raw.apply_conf_change(&change)?;
                self.apply_members(index, &members);
            }
        }
        Ok(Outcome::Done)
    }

    /// Logs and counts the partitions for which a command of this term has elected a leader
    /// uncleanly. Only the controller of that term does this, and not again when it replays its log.
    fn report_unclean_elections<'a>(
        &self,
        term: u64,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader || raft.term != term {
            return;
        }
        let image = self.state.image();
        for id in partitions {
            let topic = image.topic_by_id(id.topic).map(|topic| &*topic.name);
            let leader = image.partition(id).and_then(|partition| partition.leader);
            tracing::warn!(
                topic,
                partition = id.partition.get(),
                leader = leader.map(NodeId::get),
                "unclean leader election: acknowledged records may be lost"
            );
            self.stats.leader_elected_uncleanly();
        }
    }

    /// Applies a new configuration. A leader without a vote in it steps down (Raft's dissertation,
    /// section 4.2.2).
    ///
    /// A leader transfers its leadership before it proposes to remove itself, so this only happens
    /// if an earlier leader proposed the change. raft-rs would let it continue to lead, and would
    /// panic at its next entry if it was removed.
    fn apply_members(&mut self, index: u64, members: &ConfState) {
        self.raw.mut_store().note_members_changed(index);
        self.state.skip(index);
        self.state.set_voting_roles(voting_roles(members));
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader && !raft.promotable() {
            tracing::info!(
                term = raft.term,
                "this node is no longer a voter: it steps down as the metadata leader"
            );
            raft.become_follower(raft.term, INVALID_ID);
            // These are a leader's messages, which may be lost. raft-rs panics if a follower has
            // them.
            raft.msgs.clear();
        }
    }
}

/// The partitions for which a command elects leaders uncleanly.
fn unclean_elections(command: &Command) -> &[TopicPartition] {
    match command {
        Command::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions,
        } => partitions,
        Command::UnderLease { command, .. } => unclean_elections(command),
        _ => &[],
    }
}
