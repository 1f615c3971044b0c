//! The files with the divergent records of a topic, in the export format.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use chronik_client::json_record::write_record;
use chronik_client::offsets::TopicPartition;
use chronik_client::records::{ConsumerRecord, decode};
use serde::Serialize;

use super::batches::TopicReader;
use super::outcomes::Outcomes;
use crate::Failure;

/// The subdirectory for the records of aborted and open transactions. Written to a topic again, they would
/// count as committed.
pub(super) const UNCOMMITTED_DIR: &str = "uncommitted";

/// How many records of a partition each file has got.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Saved {
    pub(super) saved_records: u64,
    pub(super) uncommitted_records: u64,
}

pub(super) struct TopicFiles {
    committed: RecordFile,
    uncommitted_path: PathBuf,
    /// Created for its first record.
    uncommitted: Option<RecordFile>,
}

impl TopicFiles {
    pub(super) fn create(directory: &Path, topic: &str) -> Result<Self, Failure> {
        let name = format!("{topic}.jsonl");
        Ok(Self {
            committed: RecordFile::create(&directory.join(&name))?,
            uncommitted_path: directory.join(UNCOMMITTED_DIR).join(name),
            uncommitted: None,
        })
    }

    /// Reads the range twice, because a transaction's outcome follows its records.
    pub(super) async fn save(
        &mut self,
        reader: &mut TopicReader<'_>,
        partition: &TopicPartition,
        range: Range<i64>,
    ) -> Result<Saved, Failure> {
        let (topic, index) = partition;
        let mut outcomes = Outcomes::default();
        let observed = reader.for_each_batch(*index, range.clone(), |header, payload| {
            outcomes.observe(header, payload);
            Ok(())
        });
        observed.await?;
        let mut saved = Saved::default();
        let written = reader.for_each_batch(*index, range.clone(), |header, payload| {
            if header.is_control() {
                return Ok(());
            }
            let records = decode(header, payload).map_err(|why| {
                let offset = header.base_offset;
                Failure::Failed(format!("{topic}-{index} at offset {offset}: {why}"))
            })?;
            let (file, count) = if outcomes.is_committed(header) {
                (&mut self.committed, &mut saved.saved_records)
            } else {
                (self.uncommitted()?, &mut saved.uncommitted_records)
            };
            for record in records.iter().filter(|it| range.contains(&it.offset)) {
                file.write(partition, record)?;
                *count += 1;
            }
            Ok(())
        });
        written.await?;
        Ok(saved)
    }

    fn uncommitted(&mut self) -> Result<&mut RecordFile, Failure> {
        let file = match self.uncommitted.take() {
            Some(file) => file,
            None => RecordFile::create(&self.uncommitted_path)?,
        };
        Ok(self.uncommitted.insert(file))
    }

    /// Returns when the files would survive a loss of power.
    pub(super) fn finish(self) -> Result<(), Failure> {
        self.committed.finish()?;
        self.uncommitted.map_or(Ok(()), RecordFile::finish)
    }
}

struct RecordFile {
    path: PathBuf,
    out: BufWriter<File>,
}

impl RecordFile {
    /// Creates a new file that only its owner can read, and the directories that it needs.
    fn create(path: &Path) -> Result<Self, Failure> {
        let create = || {
            let path = std::path::absolute(path)?;
            let directory = path.parent().unwrap_or(&path);
            let new = directory.ancestors().take_while(|it| !it.exists()).count();
            std::fs::create_dir_all(directory)?;
            let mut options = OpenOptions::new();
            let file = options
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)?;
            for changed in directory.ancestors().take(new + 1) {
                File::open(changed)?.sync_all()?;
            }
            Ok(file)
        };
        Ok(Self {
            path: path.to_owned(),
            out: BufWriter::new(create().map_err(|why| file_failure(path, &why))?),
        })
    }

    fn write(
        &mut self,
        partition: &TopicPartition,
        record: &ConsumerRecord,
    ) -> Result<(), Failure> {
        write_record(partition, record, &mut self.out)
            .and_then(|()| self.out.write_all(b"\n"))
            .map_err(|why| file_failure(&self.path, &why))
    }

    fn finish(mut self) -> Result<(), Failure> {
        let flushed = self.out.flush();
        flushed
            .and_then(|()| self.out.get_ref().sync_all())
            .map_err(|why| file_failure(&self.path, &why))
    }
}

fn file_failure(path: &Path, why: &io::Error) -> Failure {
    let path = path.display();
    Failure::Failed(match why.kind() {
        io::ErrorKind::AlreadyExists => {
            format!("{path} exists, and is not overwritten; name another directory with --save-to")
        }
        _ => format!("{path}: {why}"),
    })
}
