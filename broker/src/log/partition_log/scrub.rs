//! Reads a log's files only to check them, so that damage is found while other copies are intact.

use chronik_base::ids::Offset;
use chronik_base::io::disk::{ReadAt as _, create_dir_durably};

use super::Log;
use crate::log::error::{LogError, is_lost_content};
use crate::log::files;
use crate::log::producer_state::load_snapshot;
use crate::log::segment::transaction_index::TransactionIndex;
use crate::log::segment::{ReadSource, Segment, index};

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
        let (file, size) = (segment.file(), u64::from(segment.flushed_size()));
        let (first, limit) = self.intact_part(segment, ReadSource::Disk, from)?;
        let was_cached = file.wal_file().read_cached_at(&mut [0], first.position);
        let mut at = first;
        while at.offset <= from && at.position < limit {
            let until = limit.min(at.position + max_bytes);
            self.verify(segment, ReadSource::Disk, (&[], 0), &mut at, until)?;
        }
        if was_cached.is_err() {
            // Otherwise a pass would push out of the page cache what consumers need.
            let evicted = file.handle()?.evict_before(at.position);
            evicted.map_err(LogError::io("evicting", file.path()))?;
        }
        let bytes = at.position - first.position;
        if at.position < size {
            return Ok((Some(at.offset.max(from)), bytes));
        }
        self.scrub_files_of(segment)?;
        Ok((None, bytes))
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
