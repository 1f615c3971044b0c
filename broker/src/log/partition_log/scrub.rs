//! Reads a log's files only to check them, so that damage is found while other copies are intact.

use std::ops::Range;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{ReadAt as _, create_dir_durably};

use super::Log;
use crate::log::context::LogCounters;
use crate::log::deletion::SetAsideReason;
use crate::log::digest::{DigestBuilder, RangeDigest};
use crate::log::error::{LogError, is_lost_content};
use crate::log::producer_state::load_snapshot;
use crate::log::segment::transaction_index::TransactionIndex;
use crate::log::segment::{BatchVerifier, Boundary, Hole, ReadSource, Segment, index};
use crate::log::{files, set_aside};
use crate::wal::IoClass;

/// What another replica's request may read.
const MAX_DIGEST_BYTES: u64 = 16 << 20;
const MAX_DIGEST_SEGMENTS: usize = 1000;

impl Log {
    /// Checks about `max_bytes` of batches from an offset on. Returns the offset at which to go on, and
    /// the number of bytes. A damaged segment becomes suspect. Blocks.
    pub(in crate::log) fn scrub(
        &self,
        from: Offset,
        max_bytes: u64,
    ) -> Result<(Offset, u64), LogError> {
        let (segment, end) = {
            let state = self.state.lock();
            let from = from.max(state.local_start());
            let mut segments = state.segments_from(from).iter();
            let segment = segments.find(|it| it.flushed_size() > 0 && it.end() > from);
            let Some(segment) = segment.filter(|_| !state.is_closed()) else {
                return Ok((state.log_end().max(from), 0));
            };
            (segment.clone(), segment.end().min(state.flushed_end()))
        };
        let from = from.max(segment.base());
        let scrubbed = self.scrub_segment(&segment, from, max_bytes);
        match self.unless_replaced(&segment, scrubbed) {
            Ok((Some(next), bytes)) => Ok((next, bytes)),
            Ok((None, bytes)) => Ok((end.max(from), bytes)),
            Err(LogError::Replaced(_)) => Ok((from, max_bytes)),
            Err(error) if error.is_unreadable() => {
                // The survey reads all of it, and also finds out whether known holes are readable again.
                self.suspect_offsets(&(segment.base()..segment.end()));
                Ok((segment.end(), segment.size().into()))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns no offset at the end of the segment.
    fn scrub_segment(
        &self,
        segment: &Segment,
        from: Offset,
        max_bytes: u64,
    ) -> Result<(Option<Offset>, u64), LogError> {
        let mut digest = DigestBuilder::new(from..self.offsets().high_watermark);
        let wanted = from..Offset::new(i64::MAX);
        let (at, bytes) = self.read_to_check(segment, wanted, max_bytes, &mut digest)?;
        if let Some(digest) = digest.finish() {
            self.context.status.node.digests.push(self.id, digest);
        }
        if at.position < segment.flushed_size().into() {
            return Ok((Some(at.offset.max(from)), bytes));
        }
        self.scrub_files_of(segment)?;
        Ok((None, bytes))
    }

    /// Verifies about `max_bytes` of a segment's batches with these offsets, up to the next hole.
    /// Returns where it has ended, and the number of bytes.
    fn read_to_check(
        &self,
        segment: &Segment,
        offsets: Range<Offset>,
        max_bytes: u64,
        digest: &mut DigestBuilder,
    ) -> Result<(Boundary, u64), LogError> {
        let file = segment.file();
        let (first, limit) = self.intact_part(segment, ReadSource::Disk, offsets.start)?;
        let was_cached = file.wal_file().read_cached_at(&mut [0], first.position);
        let end = Boundary {
            position: segment.flushed_size().into(),
            offset: segment.end(),
        };
        let epochs = |offset| self.epoch_span_at(offset);
        let mut verifier = BatchVerifier::new(&**file.wal_file(), ReadSource::Disk, end, &epochs);
        let mut at = first;
        while at.offset <= offsets.start && at.position < limit {
            let until = Boundary {
                position: limit.min(at.position + max_bytes),
                offset: offsets.end,
            };
            let range = at.position..until.position;
            (self.context.wal).load_in_steps(IoClass::Maintenance, file.wal_file(), range);
            let verified = verifier.visit(&mut at, until, |position, it| digest.add(position, it));
            verified.map_err(|error| file.scan_error(error))?;
        }
        segment.check_end(at)?;
        if was_cached.is_err() {
            // Otherwise a pass would push out of the page cache what consumers need.
            let evicted = file.handle()?.evict_before(at.position);
            evicted.map_err(LogError::io("evicting", file.path()))?;
        }
        Ok((at, at.position - first.position))
    }

    /// The digest of the beginning of these offsets, for another replica's scrubber. Blocks.
    pub fn digest(&self, offsets: Range<Offset>) -> Result<Option<RangeDigest>, LogError> {
        Ok(self.build_digest(offsets)?.finish())
    }

    fn build_digest(&self, offsets: Range<Offset>) -> Result<DigestBuilder, LogError> {
        let (segments, end) = {
            let state = self.state.lock();
            let end = offsets.end.min(state.high_watermark());
            let segments = state.segments_from(offsets.start).iter();
            let segments = segments.take_while(|it| it.base() < end);
            (
                segments
                    .take(MAX_DIGEST_SEGMENTS)
                    .cloned()
                    .collect::<Vec<_>>(),
                end,
            )
        };
        let (mut digest, mut left) = (DigestBuilder::new(offsets.start..end), MAX_DIGEST_BYTES);
        for segment in &segments {
            let wanted = offsets.start.max(segment.base())..end.min(segment.end());
            if left > 0 && !wanted.is_empty() {
                let read = self.read_to_check(segment, wanted, left, &mut digest);
                let read = self.unless_replaced(segment, read);
                left = left.saturating_sub(read.inspect_err(|it| self.note_failure(it))?.1);
            }
        }
        Ok(digest)
    }

    pub fn count_mismatch(&self) {
        LogCounters::add(&self.context.counters.replica_mismatches, 1);
    }

    /// Makes a hole of scrubbed batches, unless they have changed since. They are set aside. Blocks.
    pub fn discard(&self, scrubbed: &RangeDigest) -> Result<(), LogError> {
        let _maintenance = self.lock_maintenance_urgently();
        let offsets = scrubbed.offsets.clone();
        let digest = self.build_digest(offsets.clone())?;
        let segment = self
            .state
            .lock()
            .segments_from(offsets.start)
            .first()
            .cloned();
        let is_unchanged = digest.finish().as_ref() == Some(scrubbed);
        let segment = segment.filter(|it| is_unchanged && offsets.end <= it.end());
        let Some((segment, bytes)) = segment.zip(digest.bytes) else {
            return Ok(());
        };
        let file = segment.file();
        set_aside::keep_copy(
            &self.context,
            file.path(),
            bytes.clone(),
            SetAsideReason::Damaged,
        );
        set_aside::enforce_limits(&self.context);
        let hole = Hole {
            bytes: bytes.start as u32..bytes.end as u32,
            offsets,
        };
        LogCounters::add(&self.context.counters.holes_found, 1);
        file.log_hole(&hole);
        {
            let holes = &mut file.damage().holes;
            holes.insert(
                holes.partition_point(|it| it.bytes.start < hole.bytes.start),
                hole,
            );
        }
        self.update_damage();
        Ok(())
    }

    /// Checks that a segment's file is the right one, and writes its indexes again if they are damaged.
    fn scrub_files_of(&self, segment: &Segment) -> Result<(), LogError> {
        let Some(_maintenance) = self.maintenance.try_lock() else {
            return Ok(());
        };
        let (disk, file) = (&self.context.disk, segment.file());
        let (segment, is_sealed) = {
            let state = self.state.lock();
            let current = state.segments().iter().find(|it| it.base() == file.base());
            let Some(current) = current.filter(|_| state.has_file(file)) else {
                return Ok(());
            };
            (current.clone(), state.active().base() != file.base())
        };
        let size = segment.size();
        if file.is_unlinked(&**disk)? || (is_sealed && file.length()? > size.into()) {
            return Err(file.corrupt(size.into(), "it is not the file that was written"));
        }
        match index::read_all(disk, &files::index_path(&self.folder, segment.base())) {
            // It is built when it is needed.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) if is_lost_content(&error) => {
                tracing::warn!(path = %file.path().display(), "a damaged segment index is rebuilt");
                let interval = self.config.load().index_interval_bytes;
                file.rebuild_index(&**disk, segment.flushed_size(), interval)?;
            }
            other => drop(other.map_err(LogError::io("reading the index of", file.path()))?),
        }
        let aborted = segment.aborted();
        let path = files::transaction_index_path(&self.folder, segment.base());
        if aborted.is_stored()
            && TransactionIndex::load(&**disk, &path, aborted.checkpoint())?.is_none()
        {
            tracing::warn!(path = %path.display(), "a damaged index of aborted transactions is written again");
            aborted.forget_file();
        }
        Ok(())
    }

    /// Checks `partition.json` and the newest producer snapshot, and has damaged ones replaced. Blocks.
    pub(in crate::log) fn scrub_small_files(&self) -> Result<(), LogError> {
        self.restore_metadata_file()?;
        let Some(maintenance) = self.maintenance.try_lock() else {
            return Ok(());
        };
        if let Some(at) = maintenance.snapshots.latest()
            && !self.state.lock().is_closed()
            && load_snapshot(&self.context, &self.folder, at)?.is_none()
        {
            self.state.lock().request_producer_snapshot();
        }
        Ok(())
    }

    /// Writes `partition.json` again if it is missing or damaged. Blocks.
    pub(in crate::log) fn restore_metadata_file(&self) -> Result<(), LogError> {
        let disk = &*self.context.disk;
        let is_damaged = || {
            self.metadata_file.is_durable()
                && self.metadata_file.wal_file().deferred_from().is_none()
                && !self.state.lock().is_closed()
                && !files::read_topic_id(disk, &self.folder)
                    .is_ok_and(|it| it == Some(self.id.topic))
        };
        if !is_damaged() {
            return Ok(());
        }
        // The deletion of the log takes the lock too.
        let _maintenance = self.lock_maintenance_urgently();
        if !is_damaged() {
            return Ok(());
        }
        create_dir_durably(disk, &self.folder).map_err(LogError::io("creating", &self.folder))?;
        files::replace_metadata(disk, &self.folder, self.id.topic)
    }
}
