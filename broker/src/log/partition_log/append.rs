//! Appending as the leader. Batches are validated before the log is locked. Under the lock they get
//! their offsets and are queued to the WAL, in the same order.

use bytes::{Bytes, BytesMut};
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::record::batch::{self, BatchHeader, NO_TIMESTAMP};
use parking_lot::MutexGuard;
use smallvec::SmallVec;

use super::Log;
use crate::log::broker_topic_stats::TopicCounter;
use crate::log::error::AppendError;
use crate::log::producer_state::BatchCheck;
use crate::log::state::{AppendSize, AppendState, LogState, PlacedBatch, WalWrite};
use crate::log::types::{
    AppendOrigin, LogAppendInfo, LogAppendRequest, Offloadable, RecordCheck, VerificationGuard,
};
use crate::log::validation::{ValidBatch, ValidBatches, ValidationRules, validate};
use crate::wal::{Admission, Append};

impl Log {
    /// Validates batches, gives them offsets, and queues them to the WAL. Returns before they are
    /// durable, which `LogListener::flushed` reports.
    ///
    /// Fails with [`AppendError::Closed`] if a newer leader epoch has begun.
    pub fn append(
        &self,
        request: LogAppendRequest,
        check: Option<&dyn RecordCheck>,
    ) -> Result<Offloadable<LogAppendInfo>, AppendError> {
        let LogAppendRequest {
            records,
            leader_epoch,
            origin,
            admission,
            may_block,
        } = request;
        let config = self.config.load();
        let rules = ValidationRules {
            config: &config,
            origin,
            now_ms: self.context.clock.wall_ms(),
            name: &self.name,
            may_block,
            check,
        };
        validate(records, &rules)?
            .try_map(|valid| self.append_valid(valid, leader_epoch, admission, &rules))
    }

    /// Whether the log has state of this producer.
    pub fn has_producer(&self, producer_id: ProducerId) -> bool {
        self.state.lock().producers().contains(producer_id.get())
    }

    /// Sets a guard, before the coordinator is asked whether a batch belongs to a transaction
    /// (rule txn-verification). `None` if there is no need to ask, because a transaction of this
    /// epoch is open.
    ///
    /// `base_sequence` is that of the batch, −1 for a coordinator's.
    pub fn start_verification(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        base_sequence: i32,
    ) -> Result<Option<VerificationGuard>, AppendError> {
        let mut state = self.state.lock();
        if state
            .producers()
            .has_open_transaction(producer_id, epoch.get())?
        {
            return Ok(None);
        }
        let now_ms = self.context.clock.monotonic().as_millis() as u64;
        // A batch without a sequence holds no other batch back.
        let sequence = if base_sequence < 0 {
            i32::MAX
        } else {
            base_sequence
        };
        let number = (state.guards_mut()).set(producer_id, epoch.get(), sequence, now_ms);
        state.count_producers();
        Ok(Some(VerificationGuard {
            number,
            coordinator_epoch: state.producers().coordinator_epoch(producer_id),
        }))
    }

    fn append_valid(
        &self,
        valid: ValidBatches,
        epoch: LeaderEpoch,
        admission: Admission,
        rules: &ValidationRules<'_>,
    ) -> Result<LogAppendInfo, AppendError> {
        let ValidBatches {
            mut batches,
            log_append_time_ms,
        } = valid;
        let mut state = self.lock_as_leader(epoch)?;
        self.skip_discarded(&mut state, epoch);
        self.write_takeover(&mut state, epoch);
        if let Some(duplicate) = self.check_producers(&mut state, &batches, rules.origin)? {
            return Ok(duplicate);
        }
        for valid in batches.iter().filter(|valid| valid.marker.is_some()) {
            state
                .guards_mut()
                .end_transaction(&valid.header, rules.origin);
        }
        let base = state.log_end();
        self.roll_if_needed(&mut state, append_size(&batches, base), rules.config);
        let mut next_offset = base;
        let placed = batches.iter_mut().map(|valid| {
            batch::set_offset_and_epoch(&mut valid.bytes, next_offset, epoch);
            valid.header.base_offset = next_offset.get();
            valid.header.leader_epoch = epoch.get();
            next_offset = valid.header.end();
            PlacedBatch {
                header: valid.header,
                marker: valid.marker,
                reset: None,
            }
        });
        let write = state.append(placed, rules.config.index_interval_bytes, rules.now_ms);
        let owns_data = batches.iter().all(|valid| valid.is_copy);
        let data = concatenate(batches);
        self.count_appended(data.len(), state.log_end().since(base));
        self.queue_as_leader(&state, base, &write, (data, owns_data), admission);
        Ok(LogAppendInfo {
            base_offset: base,
            end_offset: state.log_end(),
            log_append_time_ms,
            duplicate: false,
        })
    }

    /// Locks the state, if the log accepts appends of the leader of this epoch.
    pub(super) fn lock_as_leader(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<MutexGuard<'_, LogState>, AppendError> {
        if self.is_offline() || self.context.wal.is_full() {
            return Err(AppendError::DiskFull);
        }
        let mut state = self.state.lock();
        self.check_appendable(&mut state, epoch)?;
        if state.observer().is_some_and(|it| !it.allows_append()) {
            return Err(AppendError::DiskFull);
        }
        Ok(state)
    }

    /// Appends batches of one leader epoch that have their offsets already, and continue the log.
    /// `data` has them back to back.
    pub(super) fn append_placed(
        &self,
        state: &mut LogState,
        headers: &[BatchHeader],
        data: Bytes,
        admission: Admission,
    ) {
        let (config, base) = (self.config.load(), state.log_end());
        let timestamps = headers.iter().map(|header| header.max_timestamp);
        let size = AppendSize {
            bytes: data.len(),
            end: headers.last().map_or(base, BatchHeader::end),
            max_timestamp: timestamps.max().unwrap_or(NO_TIMESTAMP),
        };
        self.roll_if_needed(state, size, &config);
        let mut rest = &data[..];
        let placed = headers.iter().map(|header| {
            let (batch, later) = rest.split_at(header.size());
            rest = later;
            PlacedBatch::read(*header, batch)
        });
        let now_ms = self.context.clock.wall_ms();
        let write = state.append(placed, config.index_interval_bytes, now_ms);
        self.queue_as_leader(state, base, &write, (data, false), admission);
    }

    /// Counts records for the topic's metrics and for balancing.
    pub(super) fn count_appended(&self, bytes: usize, records: u64) {
        let metrics = self.topic_metrics();
        metrics.add(TopicCounter::BytesIn, bytes as u64);
        self.client_bytes.add_in(bytes as u64);
        metrics.add(TopicCounter::MessagesIn, records);
    }

    /// Hands the batches that were just appended at `base` to the followers and to the WAL.
    fn queue_as_leader(
        &self,
        state: &LogState,
        base: Offset,
        write: &WalWrite,
        (data, owns_data): (Bytes, bool),
        admission: Admission,
    ) {
        // Consumers read from the leader.
        write.file.keep_cached();
        if let Some(observer) = state.observer() {
            observer.appended(base, data.clone());
        }
        self.context.wal.append(
            &write.file,
            Append {
                position: u64::from(write.position),
                data,
                owns_data,
                token: write.token,
                admission,
            },
        );
    }

    /// Checks whether the log accepts appends of this leader epoch. After a full disk it may accept
    /// them again.
    pub(super) fn check_appendable(
        &self,
        state: &mut LogState,
        epoch: LeaderEpoch,
    ) -> Result<(), AppendError> {
        self.reopen(state);
        match state.append_state() {
            AppendState::Open => {}
            AppendState::Refused => return Err(AppendError::DiskFull),
            AppendState::Closed => return Err(AppendError::Closed),
        }
        let newest = state.epochs().newest();
        if newest.is_some_and(|newest| newest.epoch > epoch) {
            return Err(AppendError::Closed);
        }
        // A duplicate needs this too, because no record is durable before the metadata file.
        self.metadata_file.retry_if_refused(&self.context.wal);
        Ok(())
    }

    /// Accepts appends again after a full disk, if all orphaned segments were removed.
    pub(super) fn reopen(&self, state: &mut LogState) {
        if let Some(file) = state.reopen() {
            self.context.wal.resume(&file);
        }
    }

    /// Checks the batches against the state of their producers. If one is a retry, returns what the original
    /// append returned. Only a single batch can be one.
    fn check_producers(
        &self,
        state: &mut LogState,
        batches: &[ValidBatch],
        origin: AppendOrigin,
    ) -> Result<Option<LogAppendInfo>, AppendError> {
        for valid in batches {
            match state
                .producers()
                .check(&valid.header, valid.marker, origin, state.guards())?
            {
                BatchCheck::New => {}
                BatchCheck::PossibleGap => {
                    let now_ms = self.context.monotonic_ms() as u64;
                    if !state.first_batches_mut().confirm(&valid.header, now_ms) {
                        state.count_producers();
                        return Err(AppendError::UnconfirmedSequence(valid.header.base_sequence));
                    }
                }
                BatchCheck::Duplicate {
                    base,
                    end,
                    timestamp_ms,
                } => {
                    return Ok(Some(LogAppendInfo {
                        base_offset: base,
                        end_offset: end,
                        log_append_time_ms: Some(timestamp_ms),
                        duplicate: true,
                    }));
                }
            }
            state.first_batches_mut().forget(&valid.header);
        }
        Ok(None)
    }
}

fn append_size(batches: &[ValidBatch], log_end: Offset) -> AppendSize {
    let records: u64 = batches.iter().map(|valid| valid.header.count as u64).sum();
    let timestamps = batches.iter().map(|valid| valid.header.max_timestamp);
    AppendSize {
        bytes: batches.iter().map(|valid| valid.bytes.len()).sum(),
        end: log_end.plus(records),
        max_timestamp: timestamps.max().unwrap_or(NO_TIMESTAMP),
    }
}

/// One buffer for the WAL. A single batch is not copied.
fn concatenate(mut batches: SmallVec<ValidBatch, 1>) -> Bytes {
    if batches.len() == 1 {
        let only = batches.pop().expect("the length is 1");
        return only.bytes.freeze();
    }
    let buffers: Vec<BytesMut> = batches.into_iter().map(|valid| valid.bytes).collect();
    buffers.concat().into()
}
