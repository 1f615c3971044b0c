//! Periodic work on one log, called by `LogManager::maintain`: new segments by age, retention,
//! idle producers, and appends after a full disk.

use std::io;
use std::path::Path;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{is_full_error, remove_if_there};

use super::Log;
use crate::log::context::LogCounters;
use crate::log::deletion::StartReason;
use crate::log::error::LogError;
use crate::log::files::{self, DELETED_SUFFIX};
use crate::log::segment::{Segment, remove_index_files, remove_segment_files, total_size};
use crate::log::state::{AppendState, LogState};
#[cfg(any(test, feature = "testing"))]
use crate::planted_bugs::{PlantedBug, is_planted};

/// Records that expire within this time are not worth copying a log again.
const EXPIRES_SOON_MS: u64 = 600_000;

impl Log {
    /// Adds a new segment if the active one is too old. Needed for logs that get no appends,
    /// because otherwise an append does it.
    pub(crate) fn roll_by_age(&self, now_ms: i64) {
        let config = self.config.load();
        let max_segment_ms = self.max_segment_ms(&config);
        let mut state = self.state.lock();
        let active = state.active();
        let is_old = now_ms.saturating_sub(active.opened_ms()) > max_segment_ms;
        // The segment may have been opened long after its first record was written.
        let must_be_compacted = config.cleanup_policy.compact
            && active.oldest_age_ms(now_ms) > config.max_compaction_lag_ms;
        if state.append_state() == AppendState::Open
            && active.size() > 0
            && (is_old || must_be_compacted)
        {
            self.roll(&mut state);
        }
    }

    /// Whether retention is this log's to apply. A replica that does not lead deletes only what its
    /// leader has deleted (rule 26 of the replication).
    fn applies_retention(&self) -> bool {
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::FollowerAppliesRetention) {
            return true;
        }
        // The lock is released first, because the listener has locks of its own.
        let listener = self.listener.read().clone();
        listener.is_none_or(|it| it.upgrade().is_some_and(|it| it.is_leader()))
    }

    /// On a leader, moves the log start by age and size, but not past the high watermark. Returns whether
    /// there are segments below it, which `remove_old_segments` can remove. A tiered topic has
    /// `apply_local_retention` instead, and gets its log start from the metadata.
    pub(crate) fn apply_retention(&self) -> bool {
        let config = self.config.load();
        if config.tiering.is_tiered || !self.applies_retention() {
            return false;
        }
        let now_ms = self.context.clock.expiry_ms();
        #[cfg(any(test, feature = "testing"))]
        let now_ms = if is_planted(PlantedBug::FollowerAppliesRetention) {
            // As in 0.3. The right time would hide the bug.
            let is_follower = self.listener().is_some_and(|it| !it.is_leader());
            is_follower
                .then(|| self.context.clock.system_ms())
                .or(now_ms)
        } else {
            now_ms
        };
        let mut state = self.state.lock();
        if state.is_closed() {
            return false;
        }
        if config.cleanup_policy.delete {
            let age_ms = |segment: &Segment| now_ms.map_or(0, |ms| segment.newest_age_ms(ms));
            let expired =
                expired_segments(&state, config.retention_bytes, config.retention_ms, age_ms);
            if expired == state.segments().len() && state.append_state() == AppendState::Open {
                self.roll(&mut state);
            }
            let new_start = state.segments().get(expired).map(Segment::base);
            // If compaction has removed records before the next segment, its base may be above the
            // high watermark.
            if let Some(new_start) =
                new_start.filter(|base| expired > 0 && *base <= state.high_watermark())
            {
                state.advance_log_start(new_start, StartReason::Retention);
            }
        }
        removable_segments(&state, state.local_start()) > 0
    }

    /// On a replica that does not lead, returns whether there are segments below the log start, which
    /// `remove_old_segments` can remove. Adds a new segment if all records are below it.
    pub(crate) fn release_deleted_segments(&self) -> bool {
        if self.config.load().tiering.is_tiered || self.applies_retention() {
            return false;
        }
        let mut state = self.state.lock();
        if state.is_closed() {
            return false;
        }
        let is_all_deleted = state.active().size() > 0 && state.log_start() == state.log_end();
        if is_all_deleted && state.append_state() == AppendState::Open {
            self.roll(&mut state);
        }
        removable_segments(&state, state.local_start()) > 0
    }

    /// Whether a replica whose log starts at `start` lacks records of this one that no retention by
    /// time can have deleted, nor will soon. Segments end at other offsets on each replica, so only the
    /// first batch counts of the one that contains `start`.
    pub(crate) fn has_unexpired_records_below(&self, start: Offset) -> bool {
        let (config, state) = (self.config.load(), self.state.lock());
        let log_start = state.log_start();
        if start <= log_start || config.tiering.is_tiered || !config.cleanup_policy.delete {
            return false;
        }
        let Some((limit_ms, now_ms)) = config.retention_ms.zip(self.context.clock.expiry_ms())
        else {
            return false;
        };
        let rest = state.segments().iter().filter(|it| it.end() > start);
        let rest_bytes = total_size(rest);
        if config.retention_bytes.is_some_and(|it| rest_bytes >= it) {
            return false;
        }
        let stays = |age_ms: u64| age_ms.saturating_add(EXPIRES_SOON_MS) <= limit_ms;
        let mut below = state.segments().iter().take_while(|it| it.base() < start);
        below.any(|it| {
            let has_first = it.base() >= log_start && stays(it.oldest_age_ms(now_ms));
            let has_newest = it.end() <= start && stays(it.newest_age_ms(now_ms));
            it.size() > 0 && it.end() > log_start && (has_first || has_newest)
        })
    }

    /// Removes the state of producers that have been idle for long. `now_ms` is of the monotonic
    /// clock.
    pub(crate) fn expire_producers(&self, now_ms: u64, expiration_ms: u64) {
        self.state.lock().expire_producers(now_ms, expiration_ms);
    }

    /// The number of producers, or 0 if they write to this node.
    pub(crate) fn followed_producers(&self) -> u64 {
        let state = self.state.lock();
        if state.is_written_by_clients() {
            return 0;
        }
        state.producers().len() as u64
    }

    /// Evicts the oldest producers beyond `count`, unless they write to this node. Returns their number.
    pub(crate) fn evict_followed_producers(&self, count: usize) -> u64 {
        let mut state = self.state.lock();
        if state.is_written_by_clients() {
            return 0;
        }
        state.evict_producers_beyond(count, self.context.monotonic_ms())
    }

    /// Removes the segments below the local start that is stored in the checkpoint file. If the node
    /// crashes meanwhile, the next start reads the same offset and removes the rest. Blocks.
    pub(crate) fn remove_old_segments(&self) -> Result<(), LogError> {
        let Some(mut maintenance) = self.maintenance.try_lock() else {
            return Ok(());
        };
        let Some((log_start, local_start)) = self
            .context
            .checkpoints
            .current()
            .get(&self.id)
            .map(|checkpoint| (checkpoint.log_start, checkpoint.local_start))
        else {
            return Ok(());
        };
        let (removed, base) = {
            let state = self.state.lock();
            let count = removable_segments(&state, local_start);
            if count == 0 || state.is_closed() {
                return Ok(());
            }
            let (removed, kept) = state.segments().split_at(count);
            (removed.to_vec(), kept[0].base())
        };
        // A segment that is in the checkpoint file and does not exist would count as lost.
        self.context.checkpoints.save_changes(&*self.context.disk)?;
        // An active segment without records has no file yet. Without any file, the next start would
        // not know where the log ends.
        self.create_empty_segment_file(base)?;
        let disk = &*self.context.disk;
        maintenance.snapshots.sync_latest(disk, &self.folder)?;
        self.state.lock().remove_oldest_segments(removed.len());
        let delay_ms = self.config.load().file_delete_delay_ms;
        for segment in &removed {
            self.context.wal.retire(segment.file().wal_file())?;
            let path = segment.file().path();
            if segment.end() > log_start {
                // The store has the records, and the point of tiering is a small disk.
                remove_if_there(disk, path).map_err(LogError::io("removing", path))?;
            } else {
                self.delete_file_later(path, delay_ms)?;
            }
            remove_index_files(disk, &self.folder, segment.base())?;
        }
        let last_unneeded = if log_start < base {
            // The snapshot at the local start stays.
            Offset::new(base.get() - 1)
        } else {
            // The local start may have moved since the checkpoint.
            if !self.state.lock().has_remote_records() {
                self.remove_local_start_file(&mut maintenance)?;
            }
            base
        };
        maintenance
            .snapshots
            .remove_below(disk, &self.folder, last_unneeded)?;
        LogCounters::add(
            &self.context.counters.segments_deleted,
            removed.len() as u64,
        );
        tracing::info!(log = %self.name, segments = removed.len(), %log_start, local_start = %base, "old segments were removed");
        Ok(())
    }

    /// Renames a file, and deletes it after a delay, so that current reads can finish.
    fn delete_file_later(&self, path: &Path, delay_ms: u64) -> Result<(), LogError> {
        let mut renamed = path.as_os_str().to_owned();
        renamed.push(DELETED_SUFFIX);
        let disk = &*self.context.disk;
        match disk.rename(path, renamed.as_ref()) {
            Ok(()) => self.context.delete_later(renamed.into(), delay_ms, 0),
            // Nothing was ever appended to the segment.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // Not later, because then a segment of a new log could have this name.
            Err(error) if is_full_error(&error) => {
                remove_if_there(disk, path).map_err(LogError::io("removing", path))?;
            }
            Err(error) => return Err(LogError::io("renaming", path)(error)),
        }
        Ok(())
    }

    /// Removes the files of segments after the log's end, which were left when the disk was full. The
    /// log accepts appends only without them.
    pub(crate) fn remove_orphans(&self) -> Result<(), LogError> {
        let Some(_maintenance) = self.maintenance.try_lock() else {
            return Ok(());
        };
        let orphans = {
            let state = self.state.lock();
            if state.orphans().is_empty() || state.is_closed() {
                return Ok(());
            }
            state.orphans().to_vec()
        };
        let disk = &*self.context.disk;
        for file in &orphans {
            self.context.wal.retire(file.wal_file())?;
            remove_segment_files(disk, &self.folder, file.base())?;
        }
        files::sync_folder_if_exists(disk, &self.folder)?;
        self.state.lock().forget_orphans(&orphans);
        Ok(())
    }

    /// Accepts appends again after the disk was full. It may still be full. But retention can remove
    /// the active segment only if the log accepts appends, and that may free the space. Also writes
    /// `partition.json` again if that had failed, because appended records wait for it.
    pub(crate) fn resume_after_full_disk(&self) {
        let mut state = self.state.lock();
        if !state.is_closed() {
            self.reopen(&mut state);
            self.metadata_file.retry_if_refused(&self.context.wal);
        }
    }
}

/// The number of segments, from the oldest on, that are too old or too many. All their records are
/// committed.
pub(super) fn expired_segments(
    state: &LogState,
    max_bytes: Option<u64>,
    max_age_ms: Option<u64>,
    age_ms: impl Fn(&Segment) -> u64,
) -> usize {
    let sizes = state.segments().iter().map(|it| u64::from(it.size()));
    let mut remaining_bytes: u64 = sizes.sum();
    let mut expired = 0;
    for (at, segment) in state.segments().iter().enumerate() {
        if segment.end() > state.high_watermark() {
            break;
        }
        // The active segment before its first record, or one that compaction has emptied.
        if segment.size() == 0 {
            continue;
        }
        let size = u64::from(segment.size());
        let is_old = max_age_ms.is_some_and(|limit| age_ms(segment) > limit);
        let is_surplus =
            max_bytes.is_some_and(|limit| remaining_bytes.saturating_sub(size) >= limit);
        if !is_old && !is_surplus {
            break;
        }
        remaining_bytes -= size;
        expired = at + 1;
    }
    expired
}

/// The number of segments that are completely below `start`. The active segment always stays.
pub(super) fn removable_segments(state: &LogState, start: Offset) -> usize {
    state
        .segments()
        .windows(2)
        .take_while(|pair| pair[1].base() <= start)
        .count()
}
