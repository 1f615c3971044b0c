//! One upload of a partition: it reads the previous manifest, writes objects, and commits the new
//! manifest in Raft.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::{blocking, propagate_panic};
use chronik_core::metadata::{ManifestLocation, ObjectId, RemoteChange, RemoteLog};
use chronik_core::stream::Partition;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::UploadOptions;
use super::error::UploadError;
use super::plan::{
    JobKind, LogFacts, ManifestSummary, Plan, Replacement, UploadMode, epoch_before, plan,
};
use super::quota::CopyQuota;
use super::schedule::is_short;
use super::source::{LogSource, ObjectRead};
use crate::commit::Committer;
use crate::context::{RemoteContext, remote_log};
use crate::format::{FormatError, Object};
use crate::keys;
use crate::manifest::{self, Manifest, ObjectEntry, ObjectError};
use crate::memory::{MemoryBudget, Reservation};
use crate::store::ErrorKind;

/// The number of objects of one partition that are sent at once, if there is memory for them.
const PUTS_AT_ONCE: usize = 4;
/// How often an object is tried before the upload fails, if that would waste other objects.
const PUT_ATTEMPTS: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub uploads: AtomicU64,
    pub objects: AtomicU64,
    pub bytes: AtomicU64,
    pub failures: AtomicU64,
}

/// What all jobs of a node share.
pub(super) struct Resources {
    pub context: RemoteContext,
    pub options: UploadOptions,
    pub memory: Arc<MemoryBudget>,
    pub counters: Counters,
    committer: Arc<Committer>,
    /// A job holds one while it uses the store. They are handed out in order.
    turns: Semaphore,
    quota: CopyQuota,
    /// One counter serves all partitions, because a leader epoch ends with its process (rule 3).
    next_sequence: AtomicU64,
}

impl Resources {
    pub(super) fn new(
        context: RemoteContext,
        options: UploadOptions,
        committer: Arc<Committer>,
        memory: Arc<MemoryBudget>,
    ) -> Self {
        Self {
            turns: Semaphore::new(options.max_uploads),
            context,
            options,
            memory,
            counters: Counters::default(),
            committer,
            quota: CopyQuota::default(),
            next_sequence: AtomicU64::new(0),
        }
    }

    fn copy_rate(&self) -> f64 {
        let config = self.context.settings.broker(&self.context.metadata.image());
        config.remote_log_manager_copy_max_bytes_per_second as f64
    }
}

pub(super) struct JobOutcome {
    /// The manifest that is committed afterwards, if there is one.
    pub result: Result<Option<ManifestSummary>, UploadError>,
    /// Whether it has sent an object, which may exist even if that failed.
    pub has_written: bool,
}

/// An object in memory.
struct ReservedObject {
    object: Object,
    _memory: Reservation,
}

pub(super) struct Job {
    resources: Arc<Resources>,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    has_written: AtomicBool,
}

impl Job {
    pub(super) fn new(
        resources: Arc<Resources>,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Arc<Self> {
        Arc::new(Self {
            resources,
            partition,
            epoch,
            has_written: AtomicBool::new(false),
        })
    }

    pub(super) async fn run(self: Arc<Self>, kind: JobKind) -> JobOutcome {
        let result = self.upload_and_commit(kind).await;
        JobOutcome {
            result,
            has_written: self.has_written.load(Ordering::Relaxed),
        }
    }

    async fn upload_and_commit(
        self: &Arc<Self>,
        kind: JobKind,
    ) -> Result<Option<ManifestSummary>, UploadError> {
        let resources = &self.resources;
        let (change, summary) = {
            let _turn = resources.turns.acquire().await;
            self.upload(kind).await?
        };
        let Some(change) = change else {
            return Ok(summary);
        };
        #[cfg(any(test, feature = "testing"))]
        self.run_planted_bug(&change);
        let is_upload = matches!(change, RemoteChange::Upload { .. });
        let id = self.partition.id();
        resources.committer.commit(id, self.epoch, change).await?;
        let uploads = &resources.counters.uploads;
        uploads.fetch_add(is_upload.into(), Ordering::Relaxed);
        Ok(summary)
    }

    /// Writes what is needed. Returns what has to be committed, and the manifest after that.
    async fn upload(
        self: &Arc<Self>,
        kind: JobKind,
    ) -> Result<(Option<RemoteChange>, Option<ManifestSummary>), UploadError> {
        let Resources {
            context, options, ..
        } = &*self.resources;
        let (id, log) = (self.partition.id(), self.partition.log());
        let record = remote_log(&context.metadata.image(), id);
        let previous = record.manifest.map(|at| at.object);
        let manifest = match record.manifest {
            Some(at) if !matches!(kind, JobKind::Repair | JobKind::Drop) => {
                Some(self.load_manifest(at, record.end).await?)
            }
            _ => None,
        };
        let summary = previous.zip(manifest.as_ref());
        let summary = summary.map(|(id, manifest)| ManifestSummary::of(id, manifest));

        let facts = LogFacts::of(log, &record, context.is_backup_enabled());
        let (log_start, now_ms) = (facts.log_start(&record), context.clock.wall_ms());
        if is_short(&facts, &record) {
            return Err(UploadError::ShortLog {
                log_end: facts.offsets.log_end,
                remote_end: record.end,
            });
        }
        // The settings or the log may have changed while the job waited for its turn.
        match kind {
            _ if facts.mode == UploadMode::Off => {
                let drop = RemoteChange::Drop {
                    previous,
                    log_start,
                };
                return Ok((previous.map(|_| drop), None));
            }
            JobKind::Drop => return Ok((None, None)),
            JobKind::Repair if !facts.can_replace(&record) => return Ok((None, None)),
            JobKind::Repair => {
                let (topic, partition) = (self.partition.topic(), id.partition);
                tracing::warn!(%topic, %partition, "the manifest is lost, so the whole log is uploaded anew");
            }
            JobKind::Rewrite => {
                if !summary.is_some_and(|it| it.is_rewrite_due(&facts, &record, options, now_ms)) {
                    return Ok((None, summary));
                }
            }
            JobKind::FullObjects | JobKind::Everything | JobKind::NewManifest => {}
        }
        let Some(plan) = plan(kind, &facts, &record, manifest.as_ref(), options) else {
            let has_moved = log_start > record.log_start;
            return Ok((
                has_moved.then_some(RemoteChange::LogStart(log_start)),
                summary,
            ));
        };
        let kept = self.kept_objects(manifest, plan).await?;
        let (manifest, at) = self.write(kept, plan, record.end).await?;
        let log = RemoteLog {
            log_start,
            end: manifest.end,
            last_epoch: epoch_before(log, manifest.end),
            bytes: manifest.bytes(),
            manifest: Some(at),
        };
        let summary = ManifestSummary::of(at.object, &manifest);
        Ok((Some(RemoteChange::Upload { previous, log }), Some(summary)))
    }

    async fn load_manifest(
        &self,
        at: ManifestLocation,
        end: Offset,
    ) -> Result<Manifest, ObjectError> {
        let (store, id) = (&self.resources.context.store, self.partition.id());
        let manifest = manifest::load_first_level(store, id, at).await?;
        if manifest.end != end {
            let cause = format!("the manifest ends at offset {}, not at {end}", manifest.end);
            return Err(ObjectError::Damaged {
                store: store.name().into(),
                key: keys::log_object(id, at.object),
                cause: FormatError::new(cause),
            });
        }
        Ok(manifest)
    }

    /// The previous manifest without the objects that have expired or are replaced.
    async fn kept_objects(
        &self,
        previous: Option<Manifest>,
        plan: Plan,
    ) -> Result<Manifest, UploadError> {
        let (context, id) = (&self.resources.context, self.partition.id());
        let Some(mut manifest) = previous.filter(|_| plan.replaces != Replacement::WholeLog) else {
            return Ok(Manifest::empty(id, plan.from, context.clock.wall_ms()));
        };
        if plan.replaces == Replacement::LastObject {
            manifest.pop();
        }
        let page = match manifest.partly_expired_page(plan.log_start) {
            Some(page) => manifest::load_page(&context.store, id, page).await?,
            None => Vec::new(),
        };
        manifest.expire(plan.log_start, &page);
        Ok(manifest)
    }

    /// Writes the objects of the plan after those of `manifest`. The new manifest ends at or after
    /// `remote_end`.
    async fn write(
        self: &Arc<Self>,
        mut manifest: Manifest,
        plan: Plan,
        remote_end: Offset,
    ) -> Result<(Manifest, ManifestLocation), UploadError> {
        let Resources {
            context, options, ..
        } = &*self.resources;
        let log = self.partition.log();
        let open = manifest.open.clone();
        let source = LogSource::new(Arc::clone(log), plan, open, options.block_bytes);
        let (entries, last) = self.write_all_but_last(source, plan, remote_end).await?;
        let attempts = if entries.is_empty() { 1 } else { PUT_ATTEMPTS };
        for entry in entries {
            manifest.push(entry);
        }
        let last = last.as_ref().map(|reserved| &reserved.object);
        while let Some(objects) = last.and(manifest.next_page(options.manifest_entries)) {
            let encode = |id| manifest::page_object(id, manifest.partition, objects);
            let page = self.put(attempts, encode).await?;
            manifest.add_page(page);
        }
        manifest.epochs = log.epochs_below(last.map_or(manifest.end, |it| it.index.end));
        let now_ms = context.clock.wall_ms();
        let encode = |id| manifest::last_object(id, last, manifest.clone(), now_ms);
        self.put(attempts, encode).await
    }

    /// Returns the objects that were written, in order, and the last one. That has to wait for them,
    /// because its manifest names their keys.
    async fn write_all_but_last(
        self: &Arc<Self>,
        mut source: LogSource,
        plan: Plan,
        remote_end: Offset,
    ) -> Result<(Vec<ObjectEntry>, Option<ReservedObject>), UploadError> {
        let (mut puts, mut entries) = (JoinSet::new(), Vec::new());
        let (mut new_objects, mut last) = (0, None);
        while !source.is_done() {
            let reserved;
            (source, reserved) = self.read_object(source).await?;
            new_objects += usize::from(reserved.object.index.end > remote_end);
            if source.is_done() || new_objects >= plan.max_objects {
                last = Some(reserved);
                break;
            }
            puts.spawn(Arc::clone(self).put_data(reserved));
            while let Some(put) = puts.try_join_next() {
                entries.extend(propagate_panic(put).transpose()?);
            }
            if puts.len() >= PUTS_AT_ONCE
                && let Some(put) = puts.join_next().await
            {
                entries.extend(propagate_panic(put).transpose()?);
            }
        }
        // Compaction may go on.
        drop(source);
        while let Some(put) = puts.join_next().await {
            entries.extend(propagate_panic(put).transpose()?);
        }
        entries.sort_unstable_by_key(|entry| entry.start);
        Ok((entries, last))
    }

    /// Reads the next object, when the quota allows it and there is memory for it.
    async fn read_object(
        &self,
        mut source: LogSource,
    ) -> Result<(LogSource, ReservedObject), UploadError> {
        let resources = &self.resources;
        let estimate = source.next_bytes(resources.options.object_bytes);
        resources
            .quota
            .take(estimate, || resources.copy_rate())
            .await;
        let (mut limit, mut buffer_bytes) = (estimate, LogSource::buffer_bytes(estimate));
        loop {
            let memory = resources.memory.reserve(limit + buffer_bytes).await;
            // The reservation stays here. A job whose disk hangs is aborted, and the partitions on
            // other disks need the memory.
            let (returned, read) = blocking(move || {
                let read = source.read(limit);
                (source, read)
            })
            .await;
            source = returned;
            match read? {
                ObjectRead::LargeBatch(bytes) => (limit, buffer_bytes) = (bytes, bytes),
                ObjectRead::Object(object) => {
                    resources.quota.correct(estimate, object.data.len());
                    let reserved = ReservedObject {
                        object,
                        _memory: memory,
                    };
                    return Ok((source, reserved));
                }
            }
        }
    }

    async fn put_data(
        self: Arc<Self>,
        reserved: ReservedObject,
    ) -> Result<ObjectEntry, UploadError> {
        let now_ms = self.resources.context.clock.wall_ms();
        let encode = |id| manifest::data_object(id, &reserved.object, now_ms);
        self.put(PUT_ATTEMPTS, encode).await
    }

    /// Writes the object that `encode` makes for a new key. Each attempt takes another key, because one
    /// that has failed may still take effect (rule 3).
    async fn put<T>(
        &self,
        attempts: u32,
        encode: impl Fn(ObjectId) -> (Vec<Bytes>, T),
    ) -> Result<T, UploadError> {
        let Resources {
            context,
            options,
            counters,
            ..
        } = &*self.resources;
        let mut attempt = 1;
        loop {
            let id = self.next_id()?;
            let (chunks, named) = encode(id);
            let bytes: usize = chunks.iter().map(Bytes::len).sum();
            let key = keys::log_object(self.partition.id(), id);
            self.has_written.store(true, Ordering::Relaxed);
            match context.store.put(&key, chunks).await {
                Ok(()) => {
                    counters.objects.fetch_add(1, Ordering::Relaxed);
                    counters.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                    return Ok(named);
                }
                Err(error) if attempt < attempts && error.kind == ErrorKind::Transient => {
                    tracing::debug!(%error, "an object is tried again");
                    tokio::time::sleep(options.backoff.delay(attempt, &context.rng)).await;
                    attempt += 1;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// The id of the next object, if this node may still write one.
    fn next_id(&self) -> Result<ObjectId, UploadError> {
        let timeline = self.resources.context.ownership.borrow().clone()?;
        if self.partition.led_epoch() != Some(self.epoch) {
            return Err(UploadError::NotLeader);
        }
        Ok(ObjectId {
            timeline,
            leader_epoch: self.epoch,
            sequence: self.resources.next_sequence.fetch_add(1, Ordering::Relaxed),
        })
    }

    #[cfg(any(test, feature = "testing"))]
    fn run_planted_bug(&self, change: &RemoteChange) {
        use chronik_core::log::RemoteBounds;
        use chronik_core::planted_bugs::{PlantedBug, is_planted};
        if let RemoteChange::Upload { log, .. } = change
            && is_planted(PlantedBug::RemovalBeforeCommit)
        {
            self.partition.log().set_remote_bounds(Some(RemoteBounds {
                log_start: log.log_start,
                end: log.end,
            }));
        }
    }
}
