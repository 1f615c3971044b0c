//! Copies a backup into the empty prefix of the cluster that is restored from it. The source's prefix is
//! only read, and is not needed afterwards.
//!
//! The copy is a verification of the backup in the new prefix, which fetches each object that it misses.
//! So exactly the needed objects are copied, each copy is checked, and an interrupted one is continued.
//! The records are checked in a second pass, because a source that runs lets its backup expire.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chronik_base::io::blocking;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::{BackupId, Timeline};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use uuid::Uuid;

use super::{RETRY_DELAY, Restore, RestoreError, may_retry};
use crate::backup::{self, Backup, Problem, Verification, VerifyDepth};
use crate::keys;
use crate::ownership::{SignOfLife, TimelineError, TimelineObject, backup_ids, timelines};
use crate::proof::{ObjectReason, delete_proven};
use crate::store::{Backend, ErrorKind, Failure, Identity, Page, Store, StoreError, StoreOptions};

/// Each is in memory as a whole.
const OBJECTS_AT_ONCE: usize = 4;
/// More than `chronik.remote.object.bytes` and the largest batch together.
const MAX_OBJECT_BYTES: u64 = 3 << 30;
const LOG_INTERVAL: Duration = Duration::from_secs(10);

static FAILURES: RateLimitedLog = RateLimitedLog::new("failed copies of objects");

impl Restore<'_> {
    /// The timeline that an earlier attempt has reserved the new prefix with, if there was one. Fails if
    /// the prefix has anything but what such attempts leave.
    pub(super) async fn reserved_timeline(
        &self,
        source: &Store,
    ) -> Result<Option<Timeline>, RestoreError> {
        let backups = backup_ids(self.store).await?;
        let is_unused = SignOfLife::list(self.store).await?.is_empty();
        let first = timelines(self.store).await?.first().copied();
        let is_free = if let Some(first) = first {
            let object = TimelineObject::read(self.store, first).await?;
            (object.claim, &object.cluster_id) == (mark_of(source), &self.request.cluster_id)
                && backups.iter().all(|id| id.timeline < first)
        } else {
            let logs = self.store.list_page(keys::LOGS, None).await?;
            backups.is_empty() && logs.objects.is_empty()
        };
        if is_free && is_unused {
            Ok(first)
        } else {
            Err(RestoreError::NotEmpty(self.store.name().to_owned()))
        }
    }

    /// Keeps other clusters out of the new prefix during the copy.
    pub(super) async fn reserve(
        &self,
        source: &Store,
        backup: &Backup,
        timeline: Timeline,
    ) -> Result<(), RestoreError> {
        let object = TimelineObject {
            timeline,
            id: self.rng.uuid(),
            claim: mark_of(source),
            cluster_id: self.request.cluster_id.clone(),
            restored_from: Some(backup.header.id),
        };
        object.create(self.store).await?;
        // Another cluster may have been faster.
        self.reserved_timeline(source).await.map(drop)
    }

    /// Objects that are lost in the source stay lost, and their partitions say so when they load.
    pub(super) async fn copy(
        &self,
        source: &Store,
        backup: &Backup,
        reserved: Timeline,
    ) -> Result<(), RestoreError> {
        let id = backup.header.id;
        let target = &self.store.with_identity(Arc::new(Reservation {
            store: self.store.clone(),
            object: TimelineObject::read(self.store, reserved).await?,
        }));
        let pass = |depth| Self::copy_objects(source, target, backup, depth);
        check_is_kept(source, id, &pass(VerifyDepth::Indexes).await?).await?;
        let mut problems = pass(VerifyDepth::Everything).await?;
        if problems.iter().any(|it| !it.is_missing) {
            // The damage may have happened on the way, or have been repaired since an earlier attempt.
            let damaged = problems.into_iter().map(|it| (it.key, 0));
            let reserved = self.reserved_timeline(source).await?;
            delete_proven(target, damaged, ObjectReason::DamagedCopy { reserved }).await?;
            problems = pass(VerifyDepth::Everything).await?;
        }
        check_is_kept(source, id, &problems).await?;
        for problem in problems {
            tracing::error!(
                key = problem.key,
                reason = problem.reason,
                "an object of the backup is lost"
            );
        }
        let mut copy = backup.clone();
        copy.header.kept.clear();
        let parts = blocking(move || copy.encode()).await;
        let parts = parts.ok_or(RestoreError::TooLarge(id))?;
        match target.put(&keys::backup(id), parts).await {
            Err(error) if error.kind != ErrorKind::AlreadyExists => Err(error.into()),
            _ => Ok(()),
        }
    }

    async fn copy_objects(
        source: &Store,
        target: &Store,
        backup: &Backup,
        depth: VerifyDepth,
    ) -> Result<Vec<Problem>, StoreError> {
        let copier = Copier {
            source: source.clone(),
            target: target.without_identity(),
            verified_target: target.clone(),
            turns: Semaphore::new(OBJECTS_AT_ONCE),
        };
        let options = StoreOptions {
            // Each request to the two stores has its own limit, and the copier repeats them.
            timeout: Duration::from_hours(24),
            attempts: 1,
            ..StoreOptions::default()
        };
        let (store, mut logged) = (Store::new(Arc::new(copier), options), Instant::now());
        let step = match depth {
            VerifyDepth::Indexes => "copying the backup",
            VerifyDepth::Everything => "checking the copy of the backup",
        };
        let log = |done: &Verification| {
            if logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                tracing::info!(bytes = done.bytes, of = backup.header.bytes, "{step}");
            }
        };
        let verification = backup::verify(&store, backup, depth, log).await?;
        Ok(verification.problems)
    }
}

/// Fails if the objects with `problems` may have gone with their backup.
async fn check_is_kept(
    source: &Store,
    id: BackupId,
    problems: &[Problem],
) -> Result<(), RestoreError> {
    if problems.is_empty() || backup::kept(source).await?.contains(&id) {
        return Ok(());
    }
    Err(RestoreError::Transient(format!(
        "backup {id} has expired while it was copied; one of `chronik backup now` is kept for longer"
    )))
}

/// Tells a reservation for a copy of this store from others. Two prefixes may have different objects
/// with the same key, so a copy is only continued from the same one.
fn mark_of(source: &Store) -> Uuid {
    Uuid::from_u128(crc_fast::crc32_iscsi(source.name().as_bytes()).into())
}

/// The new prefix is the place that has the object with which it was reserved (rule 28).
struct Reservation {
    store: Store,
    object: TimelineObject,
}

#[async_trait]
impl Identity for Reservation {
    async fn verify(&self) -> Result<(), Failure> {
        let (store, key) = (self.store.name(), keys::timeline(self.object.timeline));
        let reason = match TimelineObject::read(&self.store, self.object.timeline).await {
            Ok(object) if object == self.object => return Ok(()),
            Err(TimelineError::Store(error)) if error.kind != ErrorKind::NotFound => {
                return Err(Failure::new(error.kind, error.to_string()));
            }
            Ok(_) => format!("{store}/{key} is not the object that this restore has written"),
            Err(error) => error.to_string(),
        };
        let reason = format!("this is not the store in which the copy began: {reason}");
        Err(Failure::new(ErrorKind::WrongStore, reason))
    }
}

/// Reads from the target, after copying the object to it if necessary.
struct Copier {
    source: Store,
    /// For reads, which mostly find nothing at first.
    target: Store,
    /// For puts.
    verified_target: Store,
    turns: Semaphore,
}

impl Copier {
    /// Outlasts an outage, because a verification that fails begins again.
    async fn read<F: Future<Output = Result<Bytes, StoreError>>>(
        &self,
        key: &str,
        request: impl Fn() -> F,
    ) -> Result<Bytes, Failure> {
        let mut deadline = None;
        loop {
            let read = match request().await {
                Err(error) if error.kind == ErrorKind::NotFound => match self.copy(key).await {
                    Err(error) if error.kind != ErrorKind::AlreadyExists => Err(error),
                    _ => request().await,
                },
                read => read,
            };
            match read {
                Err(error) if error.kind.is_outage() && may_retry(&mut deadline) => {
                    if let Some(line) = FAILURES.line() {
                        tracing::warn!(%error, left_out = line.left_out(), "cannot copy an object yet; retrying");
                    }
                }
                read => return read.map_err(|error| Failure::new(error.kind, error.to_string())),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn copy(&self, key: &str) -> Result<(), StoreError> {
        let _turn = self.turns.acquire().await;
        // Another request may have needed the same object.
        match self.target.get_range(key, 0..1).await {
            Err(error) if error.kind == ErrorKind::NotFound => {}
            found => return found.map(drop),
        }
        let object = self.source.get(key, MAX_OBJECT_BYTES).await?;
        self.verified_target.put(key, vec![object]).await
    }
}

fn only_reads() -> Failure {
    Failure::new(ErrorKind::Denied, "the copy of a backup only reads objects")
}

#[async_trait]
impl Backend for Copier {
    fn name(&self) -> &str {
        self.target.name()
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Failure> {
        self.read(key, || self.target.get(key, max_bytes)).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        self.read(key, || self.target.get_range(key, range.clone()))
            .await
    }

    async fn put(&self, _: &str, _: Vec<Bytes>) -> Result<(), Failure> {
        Err(only_reads())
    }

    async fn list(&self, _: &str, _: &str, _: usize) -> Result<Page, Failure> {
        Err(only_reads())
    }

    async fn delete(&self, _: &[String]) -> Result<(), Failure> {
        Err(only_reads())
    }
}
