//! [`RaftNode`]: this node's member of the metadata plane, as the rest of the broker uses it.
//!
//! This file starts and stops it. `proposing` proposes commands, `membership` has the requests
//! about leadership and heartbeats, `admission` lets other nodes join, `known_members` decides
//! whose messages are accepted, and `files` deals with damage.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use arc_swap::ArcSwap;
use bytes::Bytes;
use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock;
use chronik_base::io::disk::Disk;
use chronik_base::io::net::Network;
use chronik_base::io::rng::Rng;
use known_members::KnownMembers;
use parking_lot::Mutex;
use raft::eraftpb::Message;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::core::RaftCore;
use super::driver::{Driver, FatalHandler, LeaderAndTerm, PublishedState, RaftRunMode};
use super::driver_input::{DriverInput, DriverInputSender};
use super::error::RaftError;
use super::member_list::MemberList;
use super::observer::{ApplyObserver, ObserverSlot};
use super::peers::LocalNode;
use super::raft_id::RaftId;
use super::stats::RaftStats;
use super::storage::{RaftLimits, RaftWalStorage};
use super::transport::Transport;
use crate::metadata::{
    BrokenLinks, ClusterVersion, Command, FullDisks, HeartbeatSink, Image, Member, Outcome,
    RaftStatus, State, snapshot,
};

pub(super) mod admission;
pub(super) mod files;
mod known_members;
mod membership;
pub(super) mod proposing;

/// Budgets are counted in units of this size, because semaphores have at most `u32` permits.
const UNIT_BYTES: usize = 1 << 10;
/// Budget of all undecided proposals. Further ones wait.
const MAX_PROPOSAL_UNITS: usize = 64 << 10;
/// Budget of peers' messages that wait for the driver. Further ones are dropped.
const MAX_INBOX_UNITS: usize = 128 << 10;

/// What a Raft node is started with.
pub struct RaftOptions {
    pub local: LocalNode,
    /// `data/wal/__meta`.
    pub dir: PathBuf,
    /// `data`. It gets the file with the end of the log, and logs that are set aside.
    pub data_dir: PathBuf,
    /// Whether the node has run before, and not ended with a clean shutdown.
    pub has_crashed: bool,
    pub limits: RaftLimits,
    pub disk: Arc<dyn Disk>,
    pub clock: Arc<dyn Clock>,
    /// For election timeouts, pauses, and the ids of proposals.
    pub rng: Rng,
    pub network: Arc<dyn Network>,
    pub run_mode: RaftRunMode,
    pub fatal: FatalHandler,
}

/// This node's member of the metadata plane.
pub struct RaftNode {
    pub(super) local: LocalNode,
    /// A random number that identifies this process in proposals.
    process: u64,
    disk: Arc<dyn Disk>,
    next_proposal: AtomicU64,
    inputs: DriverInputSender,
    proposal_budget: Arc<Semaphore>,
    inbox_budget: Arc<Semaphore>,
    images: watch::Receiver<Arc<Image>>,
    pub(super) leader: watch::Receiver<LeaderAndTerm>,
    leadership: watch::Receiver<Option<u64>>,
    status: Arc<Mutex<RaftStatus>>,
    transport: Arc<Transport>,
    /// The controller, which receives heartbeats.
    pub(super) heartbeat_sink: OnceLock<Arc<dyn HeartbeatSink>>,
    /// From the last reply to a heartbeat.
    full_disks: ArcSwap<FullDisks>,
    broken_links: ArcSwap<BrokenLinks>,
    stats: Arc<RaftStats>,
    observer: ObserverSlot,
    pub(super) known_members: Arc<KnownMembers>,
    stop: CancellationToken,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl RaftNode {
    /// Whether the directory holds the metadata of a group that was formed or joined.
    pub fn is_formed(options: &RaftOptions) -> Result<bool, RaftError> {
        RaftWalStorage::is_formed(options.disk.as_ref(), &options.dir)
    }

    /// Forms a group of this node alone. Does nothing if the directory holds metadata already. The
    /// caller must do this only once for each data directory: if a formed directory is empty later,
    /// its data is lost.
    pub fn form(options: &RaftOptions, version: ClusterVersion) -> Result<(), RaftError> {
        Self::form_from(options, Image::empty_at(&options.local.cluster_id, version))
    }

    /// Like [`Self::form`], but the group begins with this image, which is at index 0 and has no members.
    pub fn form_from(options: &RaftOptions, image: Image) -> Result<(), RaftError> {
        let local = &options.local;
        let mut state = State::new(image);
        let admitted = state.apply(
            RaftWalStorage::first_snapshot_index(),
            Command::AdmitMember {
                node: local.node,
                directory: local.directory,
                address: local.address.clone(),
                vote: true,
            },
        );
        assert_eq!(
            admitted,
            Outcome::Done,
            "a group's first member is admitted"
        );
        let state = Bytes::from(snapshot::encode(&state.image()));
        let voters = vec![RaftId::of(local.node).0];
        RaftWalStorage::mark_as_new(options.disk.as_ref(), &options.data_dir)?;
        RaftWalStorage::form(options.disk.as_ref(), &options.dir, voters, state)
    }

    /// Prepares the directory of a node that a group has admitted. The node starts with the group's
    /// members and gets the rest of the metadata from the leader. Does nothing if the directory holds
    /// metadata already.
    pub fn join(
        options: &RaftOptions,
        members: impl IntoIterator<Item = Member>,
    ) -> Result<(), RaftError> {
        let image = Image::with_members(&options.local.cluster_id, members);
        let state = Bytes::from(snapshot::encode(&image));
        RaftWalStorage::mark_as_new(options.disk.as_ref(), &options.data_dir)?;
        RaftWalStorage::join(options.disk.as_ref(), &options.dir, state)
    }

    /// Opens the directory and starts the driver. Must be called in a Tokio runtime, which then also
    /// runs the connections. Blocks on files.
    ///
    /// In a group of one, everything that was ever committed is applied when this returns. The
    /// exception is a group whose members have changed since the last snapshot, which elects its
    /// leader a little later.
    pub fn start(options: RaftOptions) -> Result<Arc<Self>, RaftError> {
        let process = options.rng.u64();
        let mut core = RaftCore::open(
            options.local.node,
            process,
            Arc::clone(&options.disk),
            &options.dir,
            options.limits,
            options.local.timeout_scale,
        )?;
        core.track_end(&options.data_dir)?;
        if options.has_crashed {
            core.note_crash();
        }
        let (input_sender, inputs) = mpsc::unbounded_channel();
        let transport = Arc::new(Transport::new(
            options.local.clone(),
            options.network.clone(),
            options.rng,
            input_sender.clone(),
        ));
        let published = PublishedState {
            images: watch::Sender::new(core.image()),
            leader: watch::Sender::new(LeaderAndTerm::default()),
            leadership: watch::Sender::new(None),
            status: Arc::new(Mutex::new(core.status())),
        };
        let known_members = Arc::new(KnownMembers::new(
            options.local.clone(),
            published.images.subscribe(),
            transport.clone(),
        ));
        let node = Arc::new(Self {
            local: options.local,
            process,
            disk: options.disk,
            next_proposal: AtomicU64::new(0),
            inputs: input_sender.clone(),
            proposal_budget: Arc::new(Semaphore::new(MAX_PROPOSAL_UNITS)),
            inbox_budget: Arc::new(Semaphore::new(MAX_INBOX_UNITS)),
            images: published.images.subscribe(),
            leader: published.leader.subscribe(),
            leadership: published.leadership.subscribe(),
            status: published.status.clone(),
            transport: transport.clone(),
            heartbeat_sink: OnceLock::new(),
            full_disks: ArcSwap::default(),
            broken_links: ArcSwap::default(),
            stats: Arc::clone(core.stats()),
            observer: Arc::clone(&core.observer),
            known_members,
            stop: CancellationToken::new(),
            thread: Mutex::new(None),
        });
        transport.set_lineage(&core.image());
        transport.set_members(&MemberList::from(core.image().as_ref()));
        let output = core.process(options.clock.monotonic(), &mut |message| {
            transport.send(message);
        })?;
        let mut driver = Driver {
            core,
            input_sender,
            inputs,
            published,
            transport,
            clock: options.clock,
            fatal: options.fatal.clone(),
            run_mode: options.run_mode,
            readers: BTreeMap::new(),
            rewrites: Vec::new(),
        };
        driver.carry_out(output, true)?;
        node.known_members
            .spawn_transport_updates(node.stop.clone());
        tokio::spawn(known_members::refresh_without_leader(
            Arc::downgrade(&node.known_members),
            node.leader.clone(),
            options.network,
            options.fatal,
            node.stop.clone(),
        ));
        match options.run_mode {
            RaftRunMode::Task => drop(tokio::spawn(driver.run())),
            RaftRunMode::Thread => {
                let thread = spawn_thread(driver)
                    .map_err(RaftError::io("start a thread for", &options.dir))?;
                *node.thread.lock() = Some(thread);
            }
        }
        Ok(node)
    }

    /// Starts to accept heartbeats, for the controller. To be called once.
    pub fn set_heartbeat_sink(&self, sink: Arc<dyn HeartbeatSink>) {
        assert!(
            self.heartbeat_sink.set(sink).is_ok(),
            "a process has one controller"
        );
    }

    /// Shows all further entries to an observer. To be called once.
    pub fn set_observer(&self, observer: Arc<dyn ApplyObserver>) {
        assert!(
            self.observer.set(observer).is_ok(),
            "a node has one observer"
        );
    }

    pub fn node(&self) -> NodeId {
        self.local.node
    }

    pub fn stats(&self) -> &Arc<RaftStats> {
        &self.stats
    }

    /// Stops the driver and closes the connections. Undecided proposals fail. Blocks until the
    /// driver's thread, if it has one, has ended.
    pub fn shutdown(&self) {
        self.stop.cancel();
        self.proposal_budget.close();
        self.transport.stop();
        // Sending fails only if the driver has stopped by itself.
        let _ = self.inputs.send(DriverInput::Stop);
        if let Some(thread) = self.thread.lock().take()
            && let Err(panic) = thread.join()
        {
            std::panic::resume_unwind(panic);
        }
    }

    /// Ends the node, because a peer says that the quorum recovery at `index` has excluded it.
    pub(super) fn report_exclusion(&self, index: u64) {
        // Sending fails only if the driver has stopped.
        let _ = self.inputs.send(DriverInput::Excluded(index));
    }

    /// Passes a peer's message, which has this size, to the driver. Drops it if too many wait.
    pub(super) fn deliver(&self, message: Message, bytes: usize) {
        let units = units_of(bytes).min(MAX_INBOX_UNITS as u32);
        let Ok(permit) = Arc::clone(&self.inbox_budget).try_acquire_many_owned(units) else {
            tracing::debug!("dropped a Raft message, because too many wait");
            return;
        };
        // Sending fails only if the driver has stopped.
        let _ = self.inputs.send(DriverInput::Message { message, permit });
    }
}

fn units_of(bytes: usize) -> u32 {
    1 + (bytes / UNIT_BYTES) as u32
}

fn spawn_thread(driver: Driver) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    std::thread::Builder::new()
        .name("raft".to_owned())
        .spawn(move || {
            runtime.block_on(driver.run());
            // This does not wait for a snapshot that is being written. The next start ignores
            // incomplete snapshots.
            runtime.shutdown_background();
        })
}
