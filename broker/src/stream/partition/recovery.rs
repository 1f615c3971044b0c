//! The recovery of a leader whose log may not continue the records in the object store (rule
//! continue-store).
//!
//! Such a replica does not lead until it has recovered. After an unclean election or a restore the metadata
//! says so. Otherwise its log does, for as long as it lacks an uploaded record or a marker. Both survive
//! crashes and elections, and each step can be repeated, so a recovery may be interrupted anywhere.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::blocking;
use chronik_base::record::batch::BatchHeader;

use super::Partition;
use super::continuation::Continuation;
use super::role::Prerequisite;
use crate::log::{
    AppendError, LeaderEpochCache, LocalStart, Log, LogError, OpenTransaction, trim_empty_batch,
};
use crate::log::{TruncationReason, producer_state::ProducerStateManager};
use crate::metadata::RemoteLog;
use crate::stream::PartitionError;
use crate::wal::Admission;

/// Why a leader's log may not continue its remote log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryCause {
    /// An eligible replica lacks committed records, as in an old copy of its data directory. The metadata
    /// has no mark of this.
    LostEnd,
    UncleanElection,
    ClusterRestore,
    /// The restore of a single topic, whose producers may still run.
    TopicRestore,
}

impl RecoveryCause {
    pub fn is_restore(self) -> bool {
        matches!(self, Self::ClusterRestore | Self::TopicRestore)
    }
}

/// One attempt to make a leader's log continue its remote log.
///
/// Each step fails with [`PartitionError::NotLeader`] once the leader epoch has ended. After any error
/// the next attempt needs a new `LogRecovery`.
pub struct LogRecovery {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    remote: RemoteLog,
    cause: RecoveryCause,
    /// After `restart` or `resume`, where the log must end. If it ends below, the disk has refused batches.
    end: Option<Offset>,
}

impl LogRecovery {
    pub(in crate::stream) fn new(
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        remote: RemoteLog,
        cause: RecoveryCause,
    ) -> Self {
        Self {
            partition,
            epoch,
            remote,
            cause,
            end: None,
        }
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The partition's record in the metadata when the attempt began.
    pub fn remote_log(&self) -> RemoteLog {
        self.remote
    }

    pub fn cause(&self) -> RecoveryCause {
        self.cause
    }

    fn continuation(&self) -> Continuation {
        let is_unclean = self.cause != RecoveryCause::LostEnd;
        self.partition.continuation(&self.remote, is_unclean)
    }

    /// Whether the log ends below the remote end, or has records there that a later leader has replaced.
    /// Then it needs `restart` or `resume`.
    pub fn is_behind(&self) -> bool {
        self.continuation() == Continuation::Behind
    }

    /// Whether the recovery needs anything from the store.
    pub fn needs_manifest(&self) -> bool {
        let log = self.partition.log();
        let needs_markers = || {
            !self.partition.is_mirror() && !log.transactions_open_below(self.remote.end).is_empty()
        };
        self.remote.manifest.is_some()
            && match self.continuation() {
                Continuation::Continues => needs_markers(),
                Continuation::Behind => true,
                Continuation::Diverged => false,
            }
    }

    /// Whether the log is an intact beginning of the remote log, which has these epochs.
    pub fn is_prefix(&self, epochs: &LeaderEpochCache) -> bool {
        let (log, remote) = (self.partition.log(), &self.remote);
        let offsets = log.offsets();
        let end = offsets.log_end;
        let has_same_epoch = |last| {
            log.epoch_at(last)
                .is_some_and(|it| Some(it) == epochs.epoch_at(last))
        };
        // A restore may have skipped objects, and the leaders of a mirror may have had other batches in
        // the same epoch.
        !self.cause.is_restore()
            && !self.partition.is_mirror()
            && !log.is_damaged()
            && offsets.log_start.max(remote.log_start) < end
            && end < remote.end
            && has_same_epoch(Offset::new(end.get() - 1))
    }

    /// Keeps a log that `is_prefix`, instead of `restart`. Returns the offset from which `append` has to
    /// get the batches, and the transactions that are open there. Their outcome is unknown, so they count
    /// as aborted.
    pub async fn resume(&mut self) -> Result<(Offset, Vec<OpenTransaction>), PartitionError> {
        let prepare = |log: &Log| {
            log.flush()?;
            // This node may have led without appending anything.
            log.forget_empty_epochs();
            let end = log.offsets().log_end;
            let open = log.transactions_open_below(end).into_iter();
            let open = open.filter_map(|it| {
                Some(OpenTransaction {
                    producer_id: it.producer_id,
                    producer_epoch: it.epoch,
                    first: it.transaction_start?,
                    is_aborted: true,
                })
            });
            Ok((end, open.collect()))
        };
        let (end, open) = self.change_log(prepare).await?;
        self.end = Some(end);
        Ok((end, open))
    }

    /// Drops the log. That of a tiered topic begins again at the remote end, with the epochs and the
    /// open transactions of the manifest. Any other begins at the log start. Returns the offset from
    /// which `append` has to get the batches up to the remote end.
    pub async fn restart(
        &mut self,
        epochs: &LeaderEpochCache,
        open: &[OpenTransaction],
    ) -> Result<Offset, PartitionError> {
        let remote = self.remote;
        let is_tiered = self.partition.log().config().tiering.is_tiered;
        let start = if is_tiered && remote.log_start < remote.end {
            LocalStart {
                log_start: remote.log_start,
                offset: remote.end,
                epochs: epochs.clone(),
                producers: ProducerStateManager::with_open_transactions(open),
            }
        } else {
            LocalStart::at(remote.log_start)
        };
        let (partition, offset) = (&self.partition, start.offset);
        let offsets = partition.offsets();
        // An empty log, as after a restore, loses nothing.
        if offsets.log_end > offsets.log_start {
            tracing::warn!(
                topic = %partition.topic(), partition = %partition.index(), log_end = %offsets.log_end,
                remote_end = %remote.end, "the leader's log does not continue the one in the object store, and is replaced with it"
            );
        }
        self.change_log(|log| {
            Ok(log.truncate_fully_and_start_at(start, TruncationReason::RemoteLog)?)
        })
        .await?;
        self.end = Some(offset);
        Ok(offset)
    }

    /// Appends whole batches from the store, as they are. There may be gaps between them. Returns
    /// before they are durable.
    ///
    /// # Panics
    ///
    /// Before `restart` or `resume`.
    pub async fn append(&mut self, batches: Bytes) -> Result<(), PartitionError> {
        let end = self
            .end
            .expect("a download begins with `restart` or `resume`");
        let admission = self.partition.log().admit(batches.len()).await;
        let remote = self.remote;
        let append = move |log: &Log| append_batches(log, end, batches, &remote, admission);
        self.end = Some(self.change_log(append).await?);
        Ok(())
    }

    /// Leaves out the offsets up to `hole_end`, whose batches are lost. The markers of the open
    /// transactions may be among them, and a later marker of the same producer would give such a
    /// transaction a wrong outcome. So each is ended here, as `open` says.
    ///
    /// # Panics
    ///
    /// Before `restart` or `resume`.
    pub async fn skip(
        &mut self,
        hole_end: Offset,
        open: Vec<OpenTransaction>,
    ) -> Result<(), PartitionError> {
        let end = self
            .end
            .expect("a download begins with `restart` or `resume`");
        let end_transactions = move |log: &Log| {
            flush_to(log, end)?;
            let count = log.transactions_open_below(end).len() as u64;
            if count == 0 {
                return Ok(end);
            }
            if count > hole_end.since(end) {
                let why = format!(
                    "the lost offsets of {} have no room for the markers of {count} open transactions",
                    log.name()
                );
                return Err(AppendError::Corrupt(why).into());
            }
            let epoch = log.epoch_at(Offset::new(end.get() - 1));
            Ok(log.end_transactions_below(end, &open, epoch.unwrap_or(LeaderEpoch::FIRST))?)
        };
        self.end = Some(self.change_log(end_transactions).await?);
        Ok(())
    }

    /// Gives up all records of the remote log, whose manifest is lost, instead of `restart`. The log
    /// begins after them, so that no offset is used twice.
    pub async fn skip_all(&self) -> Result<(), PartitionError> {
        let start = LocalStart::at(self.remote.next_offset());
        self.change_log(|log| {
            Ok(log.truncate_fully_and_start_at(start, TruncationReason::RemoteLog)?)
        })
        .await
    }

    /// Ends the transactions that are open at the remote end, as `open` says, and makes the log
    /// durable. Afterwards the metadata may be told.
    pub async fn finish(self, open: &[OpenTransaction]) -> Result<(), PartitionError> {
        if self.end.is_none() && self.continuation() == Continuation::Diverged {
            // The store knows nothing of its records and transactions.
            return self.keep_local_log().await;
        }
        let (remote, epoch, downloaded_end) = (self.remote, self.epoch, self.end);
        let forgets_producers = self.cause == RecoveryCause::TopicRestore;
        let open = open.to_vec();
        // The source of a mirror sends the markers itself, and has lower epochs (mirroring rule 4).
        let is_mirror = self.partition.is_mirror();
        let fallback = if is_mirror { LeaderEpoch::FIRST } else { epoch };
        let finish = move |log: &Log| {
            // No batch counts as durable before this file.
            log.write_metadata_file()?;
            if let Some(end) = downloaded_end {
                // Before the gap is filled, which would hide the loss of batches.
                flush_to(log, end)?;
                // Compaction may have removed the last batches.
                log.fill_to(remote.end, remote.last_epoch.unwrap_or(fallback))?;
            }
            flush_to(log, log.offsets().log_end.max(remote.next_offset()))?;
            if !is_mirror {
                flush_to(log, log.end_transactions_below(remote.end, &open, epoch)?)?;
                if forgets_producers {
                    // They have gone on since the backup, and would get a fatal error for their next batch.
                    flush_to(log, log.forget_producers(epoch)?)?;
                }
            }
            // These records are committed, also while the ISR is too small to commit more.
            log.advance_high_watermark(remote.next_offset());
            Ok(())
        };
        self.change_log(finish).await
    }

    /// Prepares the log for leading without the remote log, instead of all other steps. One that ends
    /// below the log start in the metadata begins again there. Otherwise new records would get offsets
    /// that are deleted as soon as they are committed.
    pub async fn keep_local_log(&self) -> Result<(), PartitionError> {
        let log_start = self.remote.log_start;
        if self.partition.offsets().flushed_end >= log_start {
            // A download may have begun.
            return self.change_log(|log| Ok(log.flush()?)).await;
        }
        let start = LocalStart::at(log_start);
        self.change_log(|log| {
            Ok(log.truncate_fully_and_start_at(start, TruncationReason::RemoteLog)?)
        })
        .await
    }

    /// Changes the log on a thread that may block. The replica keeps its role meanwhile.
    async fn change_log<T: Send + 'static>(
        &self,
        change: impl FnOnce(&Log) -> Result<T, PartitionError> + Send + 'static,
    ) -> Result<T, PartitionError> {
        let (partition, epoch) = (Arc::clone(&self.partition), self.epoch);
        let log = self.partition.log();
        let changed = blocking(move || {
            let _session = partition.session.lock();
            if partition.epoch_awaiting(Prerequisite::RemoteRecovery) != Some(epoch) {
                return Err(PartitionError::NotLeader);
            }
            let changed = change(&partition.log);
            partition.log_changed();
            changed
        });
        tokio::select! {
            biased;
            // The change may never end.
            () = log.until_offline() => Err(LogError::DirOffline(log.folder().to_owned()).into()),
            changed = changed => changed,
        }
    }
}

/// Appends batches to a log that ends at `end`, and returns its new end. Blocks.
fn append_batches(
    log: &Log,
    mut end: Offset,
    mut batches: Bytes,
    remote: &RemoteLog,
    admission: Admission,
) -> Result<Offset, PartitionError> {
    let corrupt = |what: &dyn std::fmt::Display| {
        AppendError::Corrupt(format!("{what}, in the remote log of {}", log.name()))
    };
    let mut admission = Some(admission);
    while !batches.is_empty() {
        let header = BatchHeader::read_stored(&batches).map_err(|error| corrupt(&error))?;
        let mut batch = batches.split_to(header.size());
        if header.end() <= end.max(remote.log_start) {
            continue;
        }
        if header.end() > remote.end {
            return Err(corrupt(&"a batch reaches beyond the remote end").into());
        }
        if let Some(trimmed) = trim_empty_batch(&batch, end) {
            batch = trimmed;
        } else if header.base() < end && end == remote.log_start {
            // The log starts within this batch. Its log start follows the metadata later.
            end = header.base();
            log.truncate_fully_and_start_at(LocalStart::at(end), TruncationReason::RemoteLog)?;
        }
        // The WAL has room again when the last batch is durable.
        let admission = admission.take_if(|_| batches.is_empty());
        end = log.append_as_follower(end, batch, admission.unwrap_or_else(Admission::unbounded))?;
    }
    Ok(end)
}

/// Makes the log durable, and fails if the disk has refused anything below `end`. Blocks.
fn flush_to(log: &Log, end: Offset) -> Result<(), PartitionError> {
    log.flush()?;
    if log.offsets().flushed_end < end {
        return Err(AppendError::DiskFull.into());
    }
    Ok(())
}
