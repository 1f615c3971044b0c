//! A partition as one share group sees it, during one leadership of this node. Requests change its
//! in-flight records under a lock. Its `task` loads and stores them, and lets locks expire.
//! Beside it, `archiving` writes its dead letters.

mod archiving;
mod task;

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::ids::LeaderEpoch;
use chronik_base::io::clock::Clock;
use chronik_coordinator::runtime::Reply;
use chronik_coordinator::share_state::{ShareCoordinator, SharePartitionKey, StateEpoch};
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_core::stream::{DataWaiter, Partition};
use chronik_remote::read::RemoteReader;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::dead_letters::DeadLetterWriter;
use super::in_flight::InFlightRecords;
use super::{
    Acknowledgement, AcquireRequest, Acquisition, LogBatch, ShareCounters, ShareError,
    ShareOptions, SharePartitionMetrics,
};

/// What all share partitions of a node use.
pub(super) struct PartitionContext {
    pub coordinator: Arc<ShareCoordinator>,
    pub clock: Arc<dyn Clock>,
    pub remote: Option<Arc<RemoteReader>>,
    pub dead_letters: DeadLetterWriter,
    pub counters: Mutex<ShareCounters>,
}

pub struct SharePartition {
    context: Arc<PartitionContext>,
    key: SharePartitionKey,
    replica: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    state: Mutex<PartitionState>,
    wake_task: Notify,
    wake_archiving: Notify,
    /// Held from the choice of an offset until its records are acquired, so that members do not
    /// read the same records and acquire none. Has the average bytes of a record in the last read.
    pub fetch_lock: tokio::sync::Mutex<Option<usize>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The state is to be read from the share coordinator.
    ReadRequested,
    Reading,
    /// Only now can records be acquired.
    Active,
    Closed(ShareError),
}

struct PartitionState {
    phase: Phase,
    options: ShareOptions,
    /// `None` before the first read, when there are no records either.
    state_epoch: Option<StateEpoch>,
    records: InFlightRecords,
    /// Acknowledgements that wait for the next write.
    queued_replies: Vec<Reply<Result<(), ShareError>>>,
    waiting_fetches: Vec<Weak<dyn DataWaiter>>,
    last_used: Duration,
}

impl PartitionState {
    fn is_active(&self) -> Result<bool, ShareError> {
        match self.phase {
            Phase::Closed(error) => Err(error),
            phase => Ok(phase == Phase::Active),
        }
    }

    fn wake_fetches(&mut self) {
        for fetch in self.waiting_fetches.drain(..).filter_map(|it| it.upgrade()) {
            fetch.changed();
        }
    }
}

impl SharePartition {
    pub(super) fn new(
        context: &Arc<PartitionContext>,
        key: SharePartitionKey,
        replica: Arc<Partition>,
        leader_epoch: LeaderEpoch,
        options: ShareOptions,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: Arc::clone(context),
            key,
            replica,
            leader_epoch,
            state: Mutex::new(PartitionState {
                phase: Phase::ReadRequested,
                options,
                state_epoch: None,
                records: InFlightRecords::load(0, &[]),
                queued_replies: Vec::new(),
                waiting_fetches: Vec::new(),
                last_used: context.clock.monotonic(),
            }),
            wake_task: Notify::new(),
            wake_archiving: Notify::new(),
            fetch_lock: tokio::sync::Mutex::default(),
        })
    }

    pub fn replica(&self) -> &Arc<Partition> {
        &self.replica
    }

    /// Prepares for another request. Returns false if a new share partition is needed.
    pub(super) fn reuse(&self, leader_epoch: LeaderEpoch, options: ShareOptions) -> bool {
        let mut state = self.state.lock();
        state.options = options;
        state.last_used = self.context.clock.monotonic();
        leader_epoch <= self.leader_epoch && state.is_active().is_ok()
    }

    pub fn check_leader(&self) -> Result<(), ShareError> {
        let is_leader = self.replica.led_epoch() == Some(self.leader_epoch);
        is_leader.then_some(()).ok_or(ShareError::NotLeader)
    }

    /// Compares the state with the share coordinator's before more is delivered. This is for a
    /// member's first fetch: before it joined, the group's offsets may have been changed or deleted.
    pub fn revalidate(&self) {
        let mut state = self.state.lock();
        if state.is_active().is_ok() {
            state.phase = Phase::ReadRequested;
            self.wake_task.notify_one();
        }
    }

    /// Notifies the waiter once, when records may have become available for another reason than
    /// an append.
    pub fn when_available(&self, waiter: Weak<dyn DataWaiter>) {
        let mut state = self.state.lock();
        state.last_used = self.context.clock.monotonic();
        state.waiting_fetches.retain(|it| it.strong_count() > 0);
        state.waiting_fetches.push(waiter);
    }

    /// The first offset from `from` on that can be acquired now, if the log has it.
    pub fn next_fetch_offset(&self, from: i64) -> Result<Option<i64>, ShareError> {
        self.check_leader()?;
        let log_start = self.replica.offsets().log_start.get();
        let mut state = self.state.lock();
        if !state.is_active()? {
            return Ok(None);
        }
        if state.records.start_offset() < log_start {
            // Retention has deleted records that the group is not done with.
            state.records.skip(0, log_start - 1);
            self.wake_task.notify_one();
        }
        Ok(state.records.next_fetch_offset(from, &state.options.limits))
    }

    /// Acquires records of `batches`, which are what the log has from the offset `from` on.
    pub fn acquire(
        &self,
        from: i64,
        batches: &[LogBatch],
        request: &AcquireRequest,
        acquisition: &mut Acquisition,
    ) {
        let now = self.context.clock.monotonic();
        let state = &mut *self.state.lock();
        // The state may have been replaced during the read.
        if state.phase == Phase::Active && from <= state.records.end_offset() {
            state.records.acquire(
                from,
                batches,
                request,
                &state.options.limits,
                now,
                acquisition,
            );
            self.wake_task.notify_one();
        } else {
            acquisition.is_complete = true;
        }
    }

    /// Applies ordered acknowledgements at once. The future resolves when they are stored or
    /// undone. They are completed even if it is dropped.
    pub fn acknowledge(
        &self,
        member: &str,
        acknowledgements: &[Acknowledgement],
    ) -> Result<impl Future<Output = Result<(), ShareError>> + use<>, ShareError> {
        let now = self.context.clock.monotonic();
        let state = &mut *self.state.lock();
        if state.state_epoch.is_none() && !acknowledgements.is_empty() {
            return Err(ShareError::NotFetched);
        }
        state.is_active()?;
        let must_write =
            state
                .records
                .acknowledge(member, acknowledgements, &state.options.limits, now)?;
        let mut counters = self.context.counters.lock();
        for it in acknowledgements {
            let first = it.first_offset.max(state.records.start_offset());
            counters.acknowledged[it.kind as usize] += (first..=it.last_offset).count() as u64;
        }
        #[cfg(any(test, feature = "testing"))]
        let must_write = must_write && !is_planted(PlantedBug::ConfirmedBeforeStored);
        let written = must_write.then(|| {
            let (reply, written) = oneshot::channel();
            state.queued_replies.push(reply);
            written
        });
        self.wake_task.notify_one();
        Ok(async {
            match written {
                Some(written) => written.await.unwrap_or(Err(ShareError::NotLeader)),
                None => Ok(()),
            }
        })
    }

    pub(super) fn release_member(&self, member: &str) {
        let state = &mut *self.state.lock();
        state.records.release_member(member, &state.options.limits);
        self.wake_task.notify_one();
    }

    /// `None` before the state is loaded, and after the leadership has ended.
    pub(super) fn metrics(&self) -> Option<SharePartitionMetrics> {
        self.check_leader().ok()?;
        let high_watermark = self.replica.offsets().high_watermark.get();
        let state = self.state.lock();
        state.state_epoch.map(|_| SharePartitionMetrics {
            group: Arc::clone(&self.key.group),
            topic: Arc::clone(self.replica.topic()),
            partition: self.replica.index().get(),
            lag: state.records.lag(high_watermark),
            acquired: state.records.acquired_count(),
            archiving: state.records.archiving_count(),
        })
    }
}
