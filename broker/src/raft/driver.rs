//! The loop around [`RaftCore`]: it passes inputs and ticks to the core, and carries out the core's
//! output.
//!
//! All proposals that have arrived since the last round become one write and one sync. The loop
//! blocks on files, so it has a thread of its own. Only the simulation runs it as a task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::core::{CoreOutput, RaftCore, SnapshotJob, TICK};
use super::driver_input::{DriverInput, DriverInputSender, ProposalWaiter};
use super::error::RaftError;
use super::transport::Transport;
use crate::metadata::{Image, ProposeError, RaftStatus};

/// Inputs that are handled in one round.
const MAX_INPUTS_PER_ROUND: usize = 4096;
/// How often the driver checks whether the reserve file is missing. The first check is not at the
/// start, because the disk has enough to do then.
const RESERVE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Called once, when the metadata plane cannot continue. Must end the process.
pub type FatalHandler = Arc<dyn Fn(&RaftError) + Send + Sync>;

/// Where the driver runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftRunMode {
    /// On its own thread, which may block on the disk.
    Thread,
    /// As a task of the caller's runtime, snapshots included. For the simulation, whose disk never
    /// blocks.
    Task,
}

/// The leader that a node knows, if any, and the term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LeaderAndTerm {
    pub(super) leader: Option<NodeId>,
    pub(super) term: u64,
}

/// State that the driver publishes to the rest of the node.
pub(super) struct PublishedState {
    pub(super) images: watch::Sender<Arc<Image>>,
    pub(super) leader: watch::Sender<LeaderAndTerm>,
    /// The term in which this node leads.
    pub(super) leadership: watch::Sender<Option<u64>>,
    pub(super) status: Arc<Mutex<RaftStatus>>,
}

pub(super) struct Driver {
    pub(super) core: RaftCore<ProposalWaiter>,
    pub(super) input_sender: DriverInputSender,
    pub(super) inputs: mpsc::UnboundedReceiver<DriverInput>,
    pub(super) published: PublishedState,
    pub(super) transport: Arc<Transport>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) fatal: FatalHandler,
    pub(super) run_mode: RaftRunMode,
    /// Callers that wait for a ReadIndex request, by its number.
    pub(super) readers: BTreeMap<u64, oneshot::Sender<()>>,
    /// Callers that have found damaged files in this round.
    pub(super) rewrites: Vec<oneshot::Sender<bool>>,
}

impl Driver {
    /// Runs until [`DriverInput::Stop`], or until an error, which it passes to the fatal handler.
    pub(super) async fn run(mut self) {
        if let Err(error) = self.run_rounds().await {
            (self.fatal)(&error);
        }
    }

    async fn run_rounds(&mut self) -> Result<(), RaftError> {
        let mut next_tick = Instant::now() + TICK;
        let mut next_reserve_check = Instant::now() + RESERVE_CHECK_INTERVAL;
        loop {
            let first = tokio::select! {
                biased;
                input = self.inputs.recv() => input,
                () = tokio::time::sleep_until(next_tick) => None,
            };
            let mut next = first;
            for _ in 0..MAX_INPUTS_PER_ROUND {
                let Some(input) = next else { break };
                if !self.handle(input)? {
                    return Ok(());
                }
                next = self.inputs.try_recv().ok();
            }
            if let Some(input) = next
                && !self.handle(input)?
            {
                return Ok(());
            }
            let now = Instant::now();
            let ticked = now >= next_tick;
            if ticked {
                self.core.tick();
                next_tick = now + TICK;
                self.readers.retain(|_, reader| !reader.is_closed());
            }
            if now >= next_reserve_check {
                next_reserve_check = now + RESERVE_CHECK_INTERVAL;
                self.keep_reserve_file();
            }
            if let Some(delay) = self.core.simulated_write_delay() {
                delay.await;
            }
            let output = self.core.process(self.clock.monotonic(), &mut |message| {
                self.transport.send(message);
            })?;
            self.carry_out(output, ticked)?;
            for answer in std::mem::take(&mut self.rewrites) {
                // The caller may have gone.
                let _ = answer.send(self.core.rewrite_files()?);
            }
        }
    }

    /// Returns false if the driver must stop.
    fn handle(&mut self, input: DriverInput) -> Result<bool, RaftError> {
        let core = &mut self.core;
        let now = self.clock.monotonic();
        match input {
            DriverInput::Propose {
                number,
                command,
                waiter,
            } => {
                let proposed = core.propose(number, command, waiter, now);
                proposed.unwrap_or_else(|waiter| waiter.resolve(Err(ProposeError::LeaderChanged)));
            }
            DriverInput::AwaitForwarded {
                number,
                term,
                waiter,
            } => {
                let registered = core.register_waiter(number, term, waiter, now);
                registered
                    .unwrap_or_else(|waiter| waiter.resolve(Err(ProposeError::LeaderChanged)));
            }
            DriverInput::CancelProposal { number } => drop(core.cancel_proposal(number)),
            DriverInput::ProposeForPeer {
                term,
                id,
                command,
                accepted,
                permit,
            } => {
                // The request may have been cancelled.
                let _ = accepted.send(core.propose_for_peer(term, id, command));
                drop(permit);
            }
            DriverInput::ReadIndex(reader) => {
                drop(self.readers.insert(core.read_index(), reader));
            }
            DriverInput::Message { message, permit } => {
                core.step(message)?;
                drop(permit);
            }
            DriverInput::Unreachable(node) => core.report_unreachable(node),
            DriverInput::SnapshotSent { to, delivered } => core.report_snapshot(to, delivered),
            DriverInput::PeerDied(node) => core.on_peer_death(node),
            DriverInput::Excluded(index) => core.on_exclusion(index)?,
            DriverInput::TransferLeadership(to) => core.transfer_leadership(to),
            DriverInput::SilenceOf { node, answer } => drop(answer.send(core.silence_of(node))),
            DriverInput::ForgetProgress { node, answer } => {
                // The request may have been cancelled.
                let _ = answer.send(core.forget_progress(node));
            }
            DriverInput::ListFiles(answer) => drop(answer.send(core.file_list())),
            DriverInput::RewriteFiles(answer) => self.rewrites.push(answer),
            DriverInput::SnapshotEnded(written) => core.snapshot_ended(written?)?,
            DriverInput::Stop => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn carry_out(
        &mut self,
        output: CoreOutput<ProposalWaiter>,
        ticked: bool,
    ) -> Result<(), RaftError> {
        if let Some(image) = output.image {
            self.published.images.send_replace(image);
        }
        self.publish_leader(ticked);
        for (waiter, outcome) in output.decided {
            waiter.resolve(outcome);
        }
        for number in output.completed_reads {
            if let Some(reader) = self.readers.remove(&number) {
                // The caller may have gone.
                let _ = reader.send(());
            }
        }
        output
            .snapshot
            .map_or(Ok(()), |job| self.write_snapshot(job))
    }

    fn publish_leader(&self, ticked: bool) {
        let leader = LeaderAndTerm {
            leader: self.core.leader(),
            term: self.core.term(),
        };
        let has_changed = self
            .published
            .leader
            .send_if_modified(|known| std::mem::replace(known, leader) != leader);
        let leads = self.core.leading_term();
        self.published
            .leadership
            .send_if_modified(|known| std::mem::replace(known, leads) != leads);
        if ticked || has_changed {
            *self.published.status.lock() = self.core.status();
        }
    }

    /// Creates the reserve file of the metadata if there is none: on a new node, and after a full
    /// disk.
    fn keep_reserve_file(&self) {
        let reserve_file = self.core.reserve_file();
        if !reserve_file.is_missing() {
            return;
        }
        match self.run_mode {
            RaftRunMode::Task => reserve_file.create(),
            RaftRunMode::Thread => {
                let reserve_file = Arc::clone(reserve_file);
                tokio::task::spawn_blocking(move || reserve_file.create());
            }
        }
    }

    fn write_snapshot(&mut self, job: SnapshotJob) -> Result<(), RaftError> {
        match self.run_mode {
            RaftRunMode::Task => self.core.snapshot_ended(job.run()?),
            RaftRunMode::Thread => {
                let inputs = self.input_sender.clone();
                tokio::task::spawn_blocking(move || {
                    // Sending fails only if the driver has stopped.
                    let _ = inputs.send(DriverInput::SnapshotEnded(job.run()));
                });
                Ok(())
            }
        }
    }
}
