//! The task of a share partition. It makes one call to the share coordinator at a time, so the
//! acknowledgements of all members that arrive during a write share the next one.

use std::time::Duration;

use chronik_base::ids::Offset;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_config::OffsetReset;
use chronik_coordinator::runtime::respond;
use chronik_coordinator::share_state::{ShareState, StateEpoch};
use chronik_core::stream::PartitionError;
use chronik_protocol::ErrorCode;
use tokio::time::sleep;

use super::{PartitionState, Phase, SharePartition};
use crate::common::errors::ReadFailure;
use crate::common::time_search::TimeSearch;
use crate::share_partition::ShareError;
use crate::share_partition::in_flight::InFlightRecords;

static STATE_FAILURES: RateLimitedLog =
    RateLimitedLog::new("failed reads and writes of share partitions");

/// A share partition that no member has used for this long is unloaded.
const IDLE_TIMEOUT: Duration = Duration::from_mins(5);
/// The same for one that could not be loaded. Clients can name any group, so these must not pile up.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a share partition without work checks whether it is idle or has lost its leadership.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl PartitionState {
    /// Waiting acknowledgements get NOT_LEADER_OR_FOLLOWER.
    fn close(&mut self, error: ShareError) {
        self.phase = Phase::Closed(error);
        self.queued_replies.clear();
        self.wake_fetches();
    }

    /// Ends a read, unless another was requested meanwhile.
    fn end_read(&mut self, next: Phase) {
        if self.phase == Phase::Reading {
            self.phase = next;
        }
    }
}

impl SharePartition {
    /// Runs until the share partition is fenced or idle, or this node's leadership has ended.
    pub(in crate::share_partition) async fn run(&self) {
        let steps = async {
            loop {
                if let Err(error) = self.step().await {
                    return error;
                }
            }
        };
        let error = tokio::select! {
            biased;
            error = steps => error,
            error = self.write_dead_letters() => error,
        };
        self.state.lock().close(error);
    }

    async fn step(&self) -> Result<(), ShareError> {
        self.check_leader()?;
        let has_written = self.write().await?;
        let has_read = self.read().await?;
        let now = self.context.clock.monotonic();
        let next_expiry = {
            let mut state = self.state.lock();
            let timeout = state.state_epoch.map_or(LOAD_TIMEOUT, |_| IDLE_TIMEOUT);
            if now >= state.last_used + timeout
                && state.records.acquired_count() == 0
                && state
                    .waiting_fetches
                    .iter()
                    .all(|it| it.strong_count() == 0)
            {
                // Under this lock, so that the next request opens a new share partition.
                state.close(ShareError::NotLeader);
                return Err(ShareError::NotLeader);
            }
            state.records.next_expiry()
        };
        if !has_written || !has_read {
            sleep(RETRY_DELAY).await;
            return Ok(());
        }
        let until_expiry = next_expiry.map_or(Duration::MAX, |at| at.saturating_sub(now));
        tokio::select! {
            biased;
            () = self.wake_task.notified() => {}
            () = sleep(until_expiry.min(CHECK_INTERVAL)) => {}
        }
        Ok(())
    }

    /// Lets locks expire, and stores all queued transitions. Returns false if they were undone.
    async fn write(&self) -> Result<bool, ShareError> {
        let (state_epoch, change, replies) = {
            let state = &mut *self.state.lock();
            let now = self.context.clock.monotonic();
            let expired = state.records.expire_locks(now, &state.options.limits);
            self.context.counters.lock().expired += expired as u64;
            let Some((state_epoch, change)) = state.state_epoch.zip(state.records.start_write())
            else {
                return Ok(true);
            };
            (
                state_epoch,
                change,
                std::mem::take(&mut state.queued_replies),
            )
        };
        let has_archiving = change.batches.iter().any(|it| it.state.is_archiving());
        let is_committed = self.store(state_epoch, change).await?;
        let mut state = self.state.lock();
        let before = state.records.next_fetch_offset(0, &state.options.limits);
        state.records.finish_write(is_committed);
        if state.records.next_fetch_offset(0, &state.options.limits) != before {
            state.wake_fetches();
        }
        if has_archiving {
            self.wake_archiving.notify_one();
        }
        for reply in replies {
            respond(
                reply,
                is_committed
                    .then_some(())
                    .ok_or(ShareError::CoordinatorNotAvailable),
            );
        }
        Ok(is_committed)
    }

    /// Returns whether the change is known to be stored.
    async fn store(&self, state_epoch: StateEpoch, change: ShareState) -> Result<bool, ShareError> {
        let coordinator = &self.context.coordinator;
        let written = coordinator
            .write(&self.key, state_epoch, self.leader_epoch, change)
            .await;
        Ok(self.unless_fenced(written)?.is_some())
    }

    /// `None` for an error after which the share partition continues.
    fn unless_fenced<T>(&self, result: Result<T, ErrorCode>) -> Result<Option<T>, ShareError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch) => {
                Err(ShareError::NotLeader)
            }
            Err(error) => {
                self.context.counters.lock().coordinator_failures += 1;
                self.log_failure(&format_args!("the share coordinator answered {error:?}"));
                Ok(None)
            }
        }
    }

    fn log_failure(&self, error: &dyn std::fmt::Display) {
        if let Some(line) = STATE_FAILURES.line() {
            let (group, topic, partition) =
                (&self.key.group, self.replica.topic(), self.replica.index());
            tracing::warn!(?group, %topic, %partition, %error, left_out = line.left_out(), "the state of a share partition is not available");
        }
    }

    /// Reads the state if that is requested. Returns false if it has to be tried again. Fetches get
    /// no records meanwhile, and no error: consumers treat those of coordinators as fatal.
    async fn read(&self) -> Result<bool, ShareError> {
        {
            let mut state = self.state.lock();
            if state.phase != Phase::ReadRequested {
                return Ok(true);
            }
            state.phase = Phase::Reading;
        }
        let loaded = self.load().await?;
        let mut state = self.state.lock();
        let Some((state_epoch, records)) = loaded else {
            state.end_read(Phase::ReadRequested);
            return Ok(false);
        };
        // An epoch can recur for a group that was deleted, once that is pruned from the log.
        if state.state_epoch != Some(state_epoch)
            || records.start_offset() < state.records.start_offset()
        {
            state.state_epoch = Some(state_epoch);
            state.records = records;
            state.queued_replies.clear();
            self.wake_task.notify_one();
            self.wake_archiving.notify_one();
        }
        state.end_read(Phase::Active);
        state.wake_fetches();
        Ok(true)
    }

    /// Returns the state epoch and the records, or `None` if that is not possible now.
    async fn load(&self) -> Result<Option<(StateEpoch, InFlightRecords)>, ShareError> {
        let read = self
            .context
            .coordinator
            .read(&self.key, self.leader_epoch)
            .await;
        let Some(stored) = self.unless_fenced(read)? else {
            return Ok(None);
        };
        let stored = stored.ok_or(ShareError::NotInitialized)?;
        let start_offset = match stored.state.start_offset {
            Some(offset) => Some(offset),
            None => self.store_start_offset(stored.state_epoch).await?,
        };
        let records = start_offset.map(|it| InFlightRecords::load(it.get(), &stored.state.batches));
        Ok(records.map(|records| (stored.state_epoch, records)))
    }

    /// Chooses where the group starts. That is stored before the first delivery, because the next
    /// leader would choose a later `latest` and skip the records in between.
    async fn store_start_offset(
        &self,
        state_epoch: StateEpoch,
    ) -> Result<Option<Offset>, ShareError> {
        let offset = match self.reset_offset().await {
            Ok(offset) => Some(offset),
            Err(ReadFailure::Local(
                PartitionError::NotLeader | PartitionError::OffsetNotAvailable,
            )) => return Ok(None),
            Err(error) => {
                self.log_failure(&error);
                return Ok(None);
            }
        };
        let is_stored = self
            .store(state_epoch, ShareState::starting_at(offset))
            .await?;
        Ok(offset.filter(|_| is_stored))
    }

    async fn reset_offset(&self) -> Result<Offset, ReadFailure> {
        let offsets = self.replica.latest_offsets()?;
        let reset = self.state.lock().options.offset_reset;
        match reset {
            OffsetReset::Latest => Ok(offsets.high_watermark),
            OffsetReset::Earliest => Ok(offsets.log_start),
            OffsetReset::ByDuration(age) => {
                let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                let since_ms = self.context.clock.wall_ms().saturating_sub(age_ms).max(0);
                let search = TimeSearch {
                    partition: &self.replica,
                    remote: self.context.remote.as_deref(),
                    upto: offsets.high_watermark,
                };
                let found = search.offset_for_timestamp(since_ms).await?;
                Ok(found.map_or(offsets.high_watermark, |it| it.offset))
            }
        }
    }
}
