//! Makes the log of a new leader continue its remote log, after an unclean election or a restore
//! (rule 8).
//!
//! The metadata marks such a leader, and it serves nobody until the mark is cleared here. The steps on
//! the log are those of [`LogRecovery`]. This module gets their input from the store, and retries for
//! as long as the leader epoch lasts.

mod download;
#[cfg(test)]
mod mirror_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_base::io::propagate_panic;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::{LeaderRecovery, Refused, RemoteChange};
use chronik_core::stream::{LogRecovery, Partition, PartitionError};
use futures::TryStreamExt as _;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::commit::Committer;
use crate::context::RemoteContext;
use crate::manifest::{self, Manifest, ObjectError};
use crate::memory::MemoryBudget;
use crate::upload::UploadOptions;

static FAILED_RECOVERIES: RateLimitedLog = RateLimitedLog::new("failed recoveries");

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
    #[error("cannot write the log: {0}")]
    Log(#[from] PartitionError),
    #[error("the end of the recovery was refused: {0}")]
    Refused(#[from] Refused),
}

/// How far an attempt has got. A failure of the store doesn't lose that.
struct Attempt {
    log: LogRecovery,
    manifest: Option<Manifest>,
    /// The next offset to download, once the log is dropped.
    next: Option<Offset>,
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
        let leadership = (partition.id(), epoch);
        let (mut attempt, mut failures) = (Some(Attempt::new(log)), 0_u32);
        loop {
            let before = attempt.as_ref().and_then(|attempt| attempt.next);
            let error = match self.try_to_recover(leadership, &mut attempt).await {
                Ok(()) => break,
                Err(error) => error,
            };
            let has_advanced = attempt.as_ref().is_some_and(|it| it.next > before);
            failures = if has_advanced {
                1
            } else {
                failures.saturating_add(1)
            };
            self.report(&partition, leadership, &error);
            tokio::time::sleep(self.options.backoff.delay(failures, &self.context.rng)).await;
        }
        let (topic, partition) = (partition.topic(), partition.index());
        tracing::info!(%topic, %partition, "the log continues the one in the object store");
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
        let mut attempt = kept.take().or_else(new).ok_or(PartitionError::NotLeader)?;
        match self.copy(&mut attempt).await {
            Ok(()) => {
                let open = attempt.manifest.map(|manifest| manifest.open);
                attempt.log.finish(&open.unwrap_or_default()).await?;
            }
            Err(RecoveryError::Object(error)) if self.may_skip(&attempt, &error) => {
                attempt.log.keep_local_log().await?;
                let partition = attempt.log.partition();
                let (topic, partition) = (partition.topic(), partition.index());
                tracing::warn!(%topic, %partition, %error, "the object store is not this cluster's, so the leader keeps its log");
            }
            Err(error @ RecoveryError::Object(_)) => {
                *kept = Some(attempt);
                return Err(error);
            }
            Err(error) => return Err(error),
        }
        Ok(self
            .committer
            .commit(id, epoch, RemoteChange::Recovered)
            .await?)
    }

    /// Whether a leader may serve with the log that it has, as without a store: its remote log went
    /// with the bucket, and the local one is whole.
    fn may_skip(&self, attempt: &Attempt, error: &ObjectError) -> bool {
        let (partition, image) = (attempt.log.partition(), self.context.metadata.image());
        let recovery = image.partition(&partition.id()).and_then(|it| it.recovery);
        let ownership = self.context.ownership.borrow();
        error.is_lost()
            && ownership
                .as_ref()
                .is_err_and(|it| it.is_stopped() && !it.is_undecided())
            && attempt.next.is_none()
            && recovery == Some(LeaderRecovery::Unclean)
            && !partition.log().config().tiering.is_tiered
    }

    /// Replaces the log with the remote log, if it does not continue that.
    async fn copy(&self, attempt: &mut Attempt) -> Result<(), RecoveryError> {
        let (id, remote) = (attempt.log.partition().id(), attempt.log.remote_log());
        let store = &self.context.store;
        if attempt.next.is_none() && !attempt.log.needs_manifest() && !attempt.log.needs_restart() {
            // Without a turn, which others may hold for as long as the store is down.
            return Ok(());
        }
        let _turn = self.turns.acquire().await;
        if let Some(at) = remote.manifest.filter(|_| attempt.manifest.is_none()) {
            attempt.manifest = Some(manifest::load_first_level(store, id, at).await?);
        }
        let empty = Manifest::empty(id, remote.next_offset(), 0);
        let manifest = attempt.manifest.as_ref().unwrap_or(&empty);
        if attempt.next.is_none() && attempt.log.needs_restart() {
            attempt.next = Some(
                attempt
                    .log
                    .restart(&manifest.epochs, &manifest.open)
                    .await?,
            );
        }
        let Some((next, at)) = attempt
            .next
            .filter(|it| *it < remote.end)
            .zip(remote.manifest)
        else {
            return Ok(());
        };
        let objects = if manifest.pages.is_empty() {
            manifest.objects.clone()
        } else {
            manifest::load(store, id, at).await?.objects
        };
        let mut pieces = download::pieces(store, &self.memory, id, objects, next);
        while let Some(piece) = pieces.try_next().await? {
            let bytes = piece.batches.len() as u64;
            attempt.log.append(piece.batches).await?;
            attempt.next = Some(piece.end);
            self.downloaded_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        Ok(())
    }

    fn report(&self, partition: &Partition, leadership: Leadership, error: &RecoveryError) {
        if matches!(
            error,
            RecoveryError::Log(PartitionError::NotLeader)
                | RecoveryError::Refused(Refused::FencedLeaderEpoch | Refused::UnknownTopic)
        ) {
            // The task is about to be ended.
            return;
        }
        let (topic, partition) = (partition.topic(), partition.index());
        let remedy = match error {
            RecoveryError::Object(error) if error.is_lost() => {
                "; put the object back, or delete the topic"
            }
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
            next: None,
        }
    }
}
