//! `partition.json`, the file with the id of the topic that a partition's directory belongs to.
//!
//! It is queued to the WAL before the first record, and no record counts as durable before it. So
//! creating a partition needs no sync of its own.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use chronik_base::ids::TopicId;

use crate::log::files;
use crate::log::segment::SegmentListenerCell;
use crate::wal::{Admission, Append, FlushListener, GroupCommitWal, Refusal, WalFile};

/// The `partition.json` of a log.
pub(crate) struct PartitionMetadataFile {
    wal_file: Arc<WalFile>,
    status: Arc<WriteStatus>,
    content: Bytes,
}

/// Whether the file is durable, or the WAL refused to write it.
struct WriteStatus {
    is_durable: AtomicBool,
    is_refused: AtomicBool,
    listener: Arc<SegmentListenerCell>,
}

impl FlushListener for WriteStatus {
    fn flushed(&self, _token: u64) {
        self.is_durable.store(true, Ordering::Release);
        if let Some(log) = self.listener.get() {
            log.metadata_file_flushed();
        }
    }

    fn refused(&self, _token: u64, _why: &Refusal) {
        self.is_refused.store(true, Ordering::Release);
    }
}

impl PartitionMetadataFile {
    /// The file of a directory that already has one.
    pub(crate) fn existing(
        wal: &GroupCommitWal,
        folder: &Path,
        topic: TopicId,
        listener: Arc<SegmentListenerCell>,
    ) -> Self {
        Self::register(wal, folder, topic, listener, true)
    }

    /// The file of a new directory. It is queued to the WAL.
    pub(crate) fn create(
        wal: &GroupCommitWal,
        folder: &Path,
        topic: TopicId,
        listener: Arc<SegmentListenerCell>,
    ) -> Self {
        let file = Self::register(wal, folder, topic, listener, false);
        file.queue(wal);
        file
    }

    fn register(
        wal: &GroupCommitWal,
        folder: &Path,
        topic: TopicId,
        listener: Arc<SegmentListenerCell>,
        is_durable: bool,
    ) -> Self {
        let status = Arc::new(WriteStatus {
            is_durable: is_durable.into(),
            is_refused: false.into(),
            listener,
        });
        let flush_listener: Arc<dyn FlushListener> = Arc::clone(&status) as _;
        let path = folder.join(files::METADATA_FILE);
        Self {
            wal_file: wal.file(path, Arc::downgrade(&flush_listener)),
            status,
            content: files::encode_metadata(topic).into(),
        }
    }

    pub(super) fn wal_file(&self) -> &Arc<WalFile> {
        &self.wal_file
    }

    /// Whether the file is durable. No record counts as durable before it.
    pub(super) fn is_durable(&self) -> bool {
        self.status.is_durable.load(Ordering::Acquire)
    }

    fn queue(&self, wal: &GroupCommitWal) {
        let append = Append {
            owns_data: false,
            position: 0,
            data: self.content.clone(),
            token: 1,
            admission: Admission::unbounded(),
        };
        wal.append(&self.wal_file, append);
    }

    /// Queues the file again if it was refused.
    pub(super) fn retry_if_refused(&self, wal: &GroupCommitWal) {
        if self.status.is_refused.swap(false, Ordering::AcqRel) {
            wal.resume(&self.wal_file);
            self.queue(wal);
        }
    }
}
