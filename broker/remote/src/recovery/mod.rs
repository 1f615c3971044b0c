//! Makes the log of a new leader continue its remote log: after an unclean election or a restore, and
//! if it has lost its end (rule 8).
//!
//! Such a leader serves no clients or followers until recovery is done. The log is changed by
//! [`LogRecovery`]. This module gets their input from the store, and retries for as long as the leader
//! epoch lasts.

mod download;
mod holes;
mod losses;
#[cfg(test)]
mod lost_end_tests;
#[cfg(test)]
mod mirror_tests;
mod origin;
#[cfg(test)]
mod restore_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_base::io::propagate_panic;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::{Capability, ProposeError, Refused, RemoteChange, RemoteLog};
use chronik_core::stream::{LogRecovery, Partition, PartitionError, RecoveryCause};
use download::FailedPiece;
use futures::StreamExt as _;
use futures::stream::BoxStream;
pub use losses::Losses;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::commit::Committer;
use crate::context::{RemoteContext, remote_log};
use crate::format::OpenTransaction;
use crate::manifest::{Manifest, ObjectError};
use crate::memory::MemoryBudget;
use crate::ownership::NotOwner;
use crate::proof::{GivenUp, RecordReason, count_given_up};
use crate::store::ErrorKind;
use crate::upload::UploadOptions;

static FAILED_RECOVERIES: RateLimitedLog = RateLimitedLog::new("failed recoveries");

/// The end of [`Recovery::last_error`] if a restore needs an object that is missing or damaged.
pub const LOST_IN_RESTORE: &str = "; put the object back, restore an earlier backup, or do without its records (see: chronik backup skip-lost)";
/// Likewise, if that object has the manifest.
pub const MANIFEST_LOST_IN_RESTORE: &str = "; put the object back, restore an earlier backup, or give up all these records (see: chronik backup skip-lost --whole-partitions)";
/// Likewise, for a leader that has lost its end.
const LOST_ON_DISK_TOO: &str =
    "; put the object back, or do without its records (see: chronik cluster accept-loss)";
/// Likewise, in a cluster version without that command.
const LOST_BEFORE_UPGRADE: &str = "; put the object back, or finish the upgrade and do without its records (see: chronik cluster upgrade, chronik cluster accept-loss)";

/// Numbers for the metrics. The counters begin with the process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecoveryStats {
    /// The partitions that this node will lead after their recovery.
    pub partitions: u64,
    pub downloaded_bytes: u64,
    pub failures: u64,
}

#[derive(Debug, thiserror::Error)]
enum RecoveryError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(
        "{error}; it has the manifest, without which all offsets from {first} to {last} are lost"
    )]
    LostManifest {
        error: Box<ObjectError>,
        first: i64,
        last: i64,
    },
    #[error(
        "the object store has lost records from offset {0} on that the log still has, and the log would have to be replaced"
    )]
    LastCopy(Offset),
    #[error("cannot write the log: {0}")]
    Log(#[from] PartitionError),
    #[error("the end of the recovery was refused: {0}")]
    Refused(#[from] Refused),
    #[error("cannot copy the objects of the backup: {0}")]
    NotOwner(#[from] NotOwner),
    #[error(transparent)]
    NotCommitted(#[from] ProposeError),
}

/// How far an attempt has got. A failure of the store doesn't lose that.
struct Attempt {
    log: LogRecovery,
    manifest: Option<Manifest>,
    /// Below this offset the remote log was found intact, before the local one is dropped.
    verified_end: Offset,
    /// The next offset to download, once the log is dropped or resumed.
    next: Option<Offset>,
    /// The transactions that are open at `next`, and abort later.
    aborted: Vec<OpenTransaction>,
}

/// Logs the success of a recovery when it is dropped. The task can't wait for the answer to its commit,
/// because the commit itself ends the task.
struct EndReport<'a> {
    context: &'a RemoteContext,
    partition: &'a Partition,
    epoch: LeaderEpoch,
    had_origin: bool,
    cause: RecoveryCause,
}

impl Drop for EndReport<'_> {
    fn drop(&mut self) {
        let (image, id) = (self.context.metadata.image(), self.partition.id());
        let Some(state) = image.partition(&id) else {
            return;
        };
        let (topic, partition) = (self.partition.topic(), self.partition.index());
        let is_recovered = match self.cause {
            RecoveryCause::LostEnd => self.partition.led_epoch() == Some(self.epoch),
            _ => state.leader_epoch == self.epoch && state.recovery.is_none(),
        };
        if self.had_origin && image.origin(&id).is_none() {
            tracing::info!(%topic, %partition, "copied the objects of the backup");
        } else if is_recovered {
            tracing::info!(%topic, %partition, "the log continues the one in the object store");
        }
    }
}

/// A partition in one leader epoch.
type Leadership = (TopicPartition, LeaderEpoch);

/// Recovers the logs of this node's leaders.
pub struct Recovery {
    context: RemoteContext,
    options: UploadOptions,
    committer: Arc<Committer>,
    memory: Arc<MemoryBudget>,
    /// A partition holds one while it downloads.
    turns: Semaphore,
    /// The recoveries that are under way, each with the error of its last attempt.
    errors: Mutex<BTreeMap<Leadership, Option<String>>>,
    downloaded_bytes: AtomicU64,
    failures: AtomicU64,
    /// For the keys of copied objects (rule 3).
    next_sequence: AtomicU64,
}

impl Recovery {
    pub(crate) fn new(
        context: RemoteContext,
        options: UploadOptions,
        committer: Arc<Committer>,
        memory: Arc<MemoryBudget>,
    ) -> Self {
        Self {
            turns: Semaphore::new(options.max_uploads),
            context,
            options,
            committer,
            memory,
            errors: Mutex::default(),
            downloaded_bytes: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            next_sequence: AtomicU64::new(0),
        }
    }

    pub fn stats(&self) -> RecoveryStats {
        RecoveryStats {
            partitions: self.errors.lock().len() as u64,
            downloaded_bytes: self.downloaded_bytes.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }

    /// Why the last attempt of some partition has failed. `None` if none has.
    pub fn last_error(&self) -> Option<String> {
        self.errors.lock().values().find_map(Clone::clone)
    }

    /// The batches of any remote log, in the memory of the recoveries.
    pub async fn read(
        &self,
        partition: TopicPartition,
        log: &RemoteLog,
    ) -> Result<BoxStream<'static, Result<Bytes, ObjectError>>, ObjectError> {
        let (store, mut objects) = (&self.context.store, Vec::new());
        if let Some(at) = log.manifest {
            let manifest = holes::load_manifest(store, partition, log, at).await?;
            objects = holes::load_objects(store, &manifest, at, false).await?;
        }
        let pieces = download::pieces(
            store,
            &self.memory,
            partition,
            objects,
            log.log_start,
            false,
        );
        let batches = pieces.map(|it| it.map(|piece| piece.batches).map_err(|failed| failed.error));
        Ok(batches.boxed())
    }

    /// Runs a task for each leader that waits. Never returns; they end when the future is dropped.
    pub(crate) async fn run(self: &Arc<Self>) {
        let mut changes = self.context.partitions.recovery_changes();
        let mut running: BTreeMap<Leadership, DropGuard> = BTreeMap::new();
        let mut tasks = JoinSet::new();
        loop {
            changes.mark_unchanged();
            let mut before = std::mem::take(&mut running);
            for log in self.context.partitions.recoveries() {
                let leadership = (log.partition().id(), log.epoch());
                let task = before.remove(&leadership).unwrap_or_else(|| {
                    self.errors.lock().insert(leadership, None);
                    let stop = CancellationToken::new();
                    let recovery = Arc::clone(self).recover(log);
                    tasks.spawn(stop.clone().run_until_cancelled_owned(recovery));
                    stop.drop_guard()
                });
                running.insert(leadership, task);
            }
            // This ends the tasks of the others.
            drop(before);
            self.errors.lock().retain(|it, _| running.contains_key(it));
            loop {
                tokio::select! {
                    biased;
                    Some(ended) = tasks.join_next() => drop(propagate_panic(ended)),
                    // Cannot fail, because `self` holds the sender's owner.
                    _ = changes.changed() => break,
                }
            }
        }
    }

    /// Tries until the recovery is committed, or the replica no longer waits in this epoch.
    async fn recover(self: Arc<Self>, log: LogRecovery) {
        let (partition, epoch) = (Arc::clone(log.partition()), log.epoch());
        let (leadership, cause) = ((partition.id(), epoch), log.cause());
        let image = self.context.metadata.image();
        let _report = EndReport {
            context: &self.context,
            partition: &partition,
            epoch,
            had_origin: image.origin(&partition.id()).is_some(),
            cause,
        };
        drop(image);
        let (mut attempt, mut failures) = (Some(Attempt::new(log)), 0_u32);
        loop {
            let progress = |attempt: &Attempt| (attempt.next, attempt.verified_end);
            let before = attempt.as_ref().map_or((None, Offset::FIRST), progress);
            let error = match self.try_to_recover(leadership, &mut attempt).await {
                Ok(()) => break,
                Err(error) => error,
            };
            let has_advanced = attempt.as_ref().is_some_and(|it| progress(it) > before);
            failures = if has_advanced {
                1
            } else {
                failures.saturating_add(1)
            };
            self.report(&partition, leadership, cause, &error);
            tokio::time::sleep(
                self.options
                    .backoff
                    .with_jitter(failures, &self.context.rng),
            )
            .await;
        }
    }

    /// Goes on with the `kept` attempt, or begins a new one. Leaves it there if it can be continued.
    async fn try_to_recover(
        &self,
        (id, epoch): Leadership,
        kept: &mut Option<Attempt>,
    ) -> Result<(), RecoveryError> {
        let new = || {
            let waiting = self.context.partitions.recoveries().into_iter();
            let mut own = waiting.filter(|it| (it.partition().id(), it.epoch()) == (id, epoch));
            own.next().map(Attempt::new)
        };
        let image = self.context.metadata.image();
        // A cluster that takes its prefix back may forget the remote log.
        let is_current = |it: &Attempt| it.log.remote_log() == remote_log(&image, id);
        let attempt = kept.take().filter(is_current).or_else(new);
        let mut attempt = attempt.ok_or(PartitionError::NotLeader)?;
        if image
            .partition(&id)
            .is_none_or(|it| it.leader_epoch != epoch)
        {
            // The origin may be gone already, which must not let this epoch recover an empty log.
            return Err(PartitionError::NotLeader.into());
        }
        let origin = image.origin(&id).copied();
        drop(image);
        if let Some(origin) = origin {
            let result = self.copy_origin(&mut attempt, &origin).await;
            *kept = Some(attempt);
            return result;
        }
        let (partition, cause) = (Arc::clone(attempt.log.partition()), attempt.log.cause());
        match self.copy(&mut attempt).await {
            Ok(()) => {
                let open = attempt.manifest.map(|manifest| manifest.open);
                attempt.log.finish(&open.unwrap_or_default()).await?;
            }
            Err(RecoveryError::Object(error)) if self.may_skip(&attempt, &error) => {
                attempt.log.keep_local_log().await?;
                let (topic, partition) = (partition.topic(), partition.index());
                tracing::warn!(%topic, %partition, %error, "the object store is not this cluster's, so the leader keeps its log");
            }
            Err(RecoveryError::Object(error)) if self.gives_up_manifest(&attempt, &error) => {
                attempt.log.keep_local_log().await?;
                let (topic, index) = (partition.topic(), partition.index());
                tracing::warn!(%topic, partition = %index, %error, "the loss is accepted, so the leader keeps its log");
                if !partition.log().config().tiering.is_tiered {
                    // This starts a new leader epoch, in which the whole log is re-uploaded.
                    let drop = RemoteChange::Drop {
                        previous: attempt.log.remote_log().manifest_object(),
                        log_start: partition.offsets().log_start,
                    };
                    let reason = RecordReason::LostManifest {
                        is_loss_accepted: self.is_loss_accepted(&attempt.log),
                    };
                    let committer = &self.committer;
                    let dropped = committer.commit_deleting(&partition, epoch, drop, reason);
                    return Ok(dropped.await?);
                }
            }
            Err(error @ (RecoveryError::Object(_) | RecoveryError::LostManifest { .. })) => {
                *kept = Some(attempt);
                return Err(error);
            }
            Err(error) => return Err(error),
        }
        self.context.partitions.end_recovery(partition, epoch).await;
        if cause != RecoveryCause::LostEnd {
            let recovered = self.committer.commit(id, epoch, RemoteChange::Recovered);
            recovered.await?;
        }
        Ok(())
    }

    /// Whether a leader may serve with the log that it has, as without a store, because its remote log
    /// went with the bucket. A mistyped URL looks the same, so an administrator must have agreed to a loss.
    fn may_skip(&self, attempt: &Attempt, error: &ObjectError) -> bool {
        let is_loss_allowed = attempt.log.cause() == RecoveryCause::UncleanElection
            || self.is_loss_accepted(&attempt.log);
        self.went_with_store(error)
            && attempt.next.is_none()
            && is_loss_allowed
            && !attempt.log.partition().log().config().tiering.is_tiered
    }

    /// Whether an object is not there, and a check has found that the store is not the cluster's any more.
    fn went_with_store(&self, error: &ObjectError) -> bool {
        let is_wrong_store =
            matches!(error, ObjectError::Store(it) if it.kind == ErrorKind::WrongStore);
        let ownership = self.context.ownership.borrow();
        (error.is_lost() || is_wrong_store)
            && (ownership.as_ref()).is_err_and(|it| it.is_stopped() && !it.is_undecided())
    }

    /// Whether a leader that has lost its end may do without the remote log, whose manifest is lost.
    fn gives_up_manifest(&self, attempt: &Attempt, error: &ObjectError) -> bool {
        (error.is_lost() || self.went_with_store(error))
            && attempt.manifest.is_none()
            && self.is_loss_accepted(&attempt.log)
    }

    /// Whether an administrator has given up what neither the store nor a replica has.
    fn is_loss_accepted(&self, recovery: &LogRecovery) -> bool {
        let image = self.context.metadata.image();
        let registration = image.partition(&recovery.partition().id());
        let reported = registration.and_then(|it| it.damaged_replica(self.context.node));
        recovery.cause() == RecoveryCause::LostEnd && reported.is_some_and(|it| it.is_loss_accepted)
    }

    fn skips_lost_objects(&self, recovery: &LogRecovery) -> bool {
        let image = self.context.metadata.image();
        image.skips_lost_objects(&recovery.partition().id()) || self.is_loss_accepted(recovery)
    }

    /// Fails unless a restore may do without all records of `log`, whose manifest is lost. Their objects
    /// may be intact, and are deleted when the backup has expired, so this needs its own permission.
    fn give_up_log(
        &self,
        recovery: &LogRecovery,
        log: &RemoteLog,
        error: ObjectError,
    ) -> Result<(), RecoveryError> {
        let (partition, image) = (recovery.partition(), self.context.metadata.image());
        let (id, has_records) = (partition.id(), log.log_start < log.end);
        if image.skips_lost_manifest(&id) || (!has_records && image.skips_lost_objects(&id)) {
            holes::report(partition, log.log_start..log.end, &error);
            count_given_up(GivenUp::LostManifest(log));
            Ok(())
        } else if has_records && image.is_being_restored(&id) {
            Err(RecoveryError::LostManifest {
                error: Box::new(error),
                first: log.log_start.get(),
                last: log.end.get() - 1,
            })
        } else {
            Err(error.into())
        }
    }

    /// Gets what the log lacks of the remote log.
    async fn copy(&self, attempt: &mut Attempt) -> Result<(), RecoveryError> {
        let (id, remote) = (attempt.log.partition().id(), attempt.log.remote_log());
        let store = &self.context.store;
        if attempt.next.is_none() && !attempt.log.needs_manifest() && !attempt.log.is_behind() {
            // Without a turn, which others may hold for as long as the store is down.
            return Ok(());
        }
        let _turn = self.turns.acquire().await;
        let skips = self.skips_lost_objects(&attempt.log);
        if let Some(at) = remote.manifest.filter(|_| attempt.manifest.is_none()) {
            match holes::load_manifest(store, id, &remote, at).await {
                // Never for a log that an earlier attempt has downloaded, which is the last copy then.
                Err(error) if error.is_lost() && attempt.log.is_behind() => {
                    self.give_up_log(&attempt.log, &remote, error)?;
                    return Ok(attempt.log.skip_all().await?);
                }
                loaded => attempt.manifest = Some(loaded?),
            }
        }
        if attempt.next.is_none() && attempt.log.is_behind() {
            self.prepare_log(attempt, skips).await?;
        }
        let Some(manifest) = &attempt.manifest else {
            return Ok(());
        };
        let Some((next, at)) = attempt
            .next
            .filter(|it| *it < remote.end)
            .zip(remote.manifest)
        else {
            return Ok(());
        };
        let objects = holes::load_objects(store, manifest, at, skips).await?;
        let mut pieces = download::pieces(store, &self.memory, id, objects, next, skips);
        while let Some(piece) = pieces.next().await {
            match piece {
                Ok(piece) => {
                    let bytes = piece.batches.len() as u64;
                    attempt.log.append(piece.batches).await?;
                    (attempt.next, attempt.aborted) = (Some(piece.end), piece.aborted);
                    self.downloaded_bytes.fetch_add(bytes, Ordering::Relaxed);
                }
                Err(FailedPiece { offsets, error }) if skips && error.is_lost() => {
                    let aborted = std::mem::take(&mut attempt.aborted);
                    attempt.log.skip(offsets.end, aborted).await?;
                    attempt.next = Some(offsets.end);
                    holes::report(attempt.log.partition(), offsets, &error);
                }
                Err(failed) => return Err(failed.error.into()),
            }
        }
        Ok(())
    }

    /// Keeps or drops a log that is behind, and notes where the download begins.
    async fn prepare_log(&self, attempt: &mut Attempt, skips: bool) -> Result<(), RecoveryError> {
        let (partition, remote) = (attempt.log.partition(), attempt.log.remote_log());
        let (config, empty) = (
            partition.log().config(),
            Manifest::empty(partition.id(), remote.next_offset(), 0),
        );
        let is_prefix =
            (attempt.manifest.as_ref()).is_some_and(|it| attempt.log.is_prefix(&it.epochs));
        // A tiered topic needs no download. A compacted one may have keys whose tombstones are purged.
        let is_resumable = !config.tiering.is_tiered && !config.cleanup_policy.compact;
        let last_copy = if is_prefix && is_resumable {
            None
        } else {
            self.last_copy_start(attempt, skips).await?
        };
        // After an unclean election, the administrator has agreed to a loss already.
        let may_lose = skips || attempt.log.cause() != RecoveryCause::LostEnd;
        if let Some(start) = last_copy.filter(|_| !is_prefix && !may_lose) {
            return Err(RecoveryError::LastCopy(start));
        }
        if is_prefix && (is_resumable || last_copy.is_some()) {
            let (next, open) = attempt.log.resume().await?;
            (attempt.next, attempt.aborted) = (Some(next), open);
        } else {
            let manifest = attempt.manifest.as_ref().unwrap_or(&empty);
            let next = attempt.log.restart(&manifest.epochs, &manifest.open);
            attempt.next = Some(next.await?);
        }
        Ok(())
    }

    /// The first offset that the store has lost and the log may have. To find out, this reads the remote log
    /// of a topic that is not tiered. Its lost objects are an error, unless `skips`.
    async fn last_copy_start(
        &self,
        attempt: &mut Attempt,
        skips: bool,
    ) -> Result<Option<Offset>, ObjectError> {
        let (partition, remote) = (attempt.log.partition(), attempt.log.remote_log());
        let (store, id, offsets) = (&self.context.store, partition.id(), partition.offsets());
        let has_records = offsets.log_end > offsets.local_start.max(remote.log_start);
        // The log of a restore came from the store.
        let is_at_stake = has_records && !attempt.log.cause().is_restore();
        let Some((manifest, at)) = attempt
            .manifest
            .as_ref()
            .zip(remote.manifest)
            .filter(|_| is_at_stake)
        else {
            return Ok(None);
        };
        if partition.log().config().tiering.is_tiered {
            let lost = self.context.metadata.image().lost_objects(id).to_vec();
            if lost.iter().all(|it| it.start >= offsets.log_end) {
                return Ok(None);
            }
            let objects = holes::load_objects(store, manifest, at, true).await?;
            let first = objects.iter().find(|entry| {
                (entry.start < offsets.log_end && entry.end > offsets.local_start)
                    && lost.iter().any(|it| it.object == entry.id)
            });
            return Ok(first.map(|it| it.start.max(offsets.local_start)));
        }
        let objects = holes::load_objects(store, manifest, at, skips).await?;
        let from = attempt.verified_end.max(remote.log_start);
        let mut pieces = download::pieces(store, &self.memory, id, objects, from, false);
        while let Some(piece) = pieces.next().await {
            match piece {
                Ok(piece) => attempt.verified_end = piece.end,
                Err(failed) if skips && failed.error.is_lost() => {
                    return Ok(Some(failed.offsets.start));
                }
                Err(failed) => return Err(failed.error),
            }
        }
        Ok(None)
    }

    fn report(
        &self,
        partition: &Partition,
        leadership: Leadership,
        cause: RecoveryCause,
        error: &RecoveryError,
    ) {
        if matches!(
            error,
            RecoveryError::Log(PartitionError::NotLeader)
                | RecoveryError::Refused(Refused::FencedLeaderEpoch | Refused::UnknownTopic)
        ) {
            // The task is about to be ended.
            return;
        }
        let (topic, partition) = (partition.topic(), partition.index());
        let can_accept_loss = (self.context.metadata.image()).supports(Capability::DamageReports);
        let for_lost_object = match cause {
            RecoveryCause::ClusterRestore | RecoveryCause::TopicRestore => LOST_IN_RESTORE,
            RecoveryCause::LostEnd if can_accept_loss => LOST_ON_DISK_TOO,
            RecoveryCause::LostEnd => LOST_BEFORE_UPGRADE,
            RecoveryCause::UncleanElection => "; put the object back, or delete the topic",
        };
        let remedy = match error {
            RecoveryError::LostManifest { .. } => MANIFEST_LOST_IN_RESTORE,
            RecoveryError::Object(error) if error.is_lost() => for_lost_object,
            RecoveryError::LastCopy(_) => for_lost_object,
            _ => "",
        };
        self.failures.fetch_add(1, Ordering::Relaxed);
        if let Some(last) = self.errors.lock().get_mut(&leadership) {
            *last = Some(format!("cannot load {topic}-{partition}: {error}{remedy}"));
        }
        if let Some(line) = FAILED_RECOVERIES.line() {
            let left_out = line.left_out();
            tracing::error!(%topic, %partition, %error, left_out, "the partition has no leader until its log is recovered from the object store; retrying{remedy}");
        }
    }
}

impl Attempt {
    fn new(log: LogRecovery) -> Self {
        Self {
            log,
            manifest: None,
            verified_end: Offset::FIRST,
            next: None,
            aborted: Vec::new(),
        }
    }
}
