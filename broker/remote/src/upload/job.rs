//! One upload of a partition: it reads the previous manifest, writes objects, and commits the new
//! manifest in Raft.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::{blocking, propagate_panic};
use chronik_core::metadata::{Capability, ManifestLocation, ObjectId, RemoteChange, RemoteLog};
use chronik_core::stream::Partition;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::UploadOptions;
use super::error::UploadError;
use super::heal::Healing;
use super::packer::Packer;
use super::plan::{
    JobKind, LogFacts, ManifestSummary, Plan, Replacement, UploadMode, epoch_before, plan,
    plan_replacement,
};
use super::quota::CopyQuota;
use super::schedule::is_short;
use super::source::{LogSource, ObjectRead};
use crate::commit::Committer;
use crate::context::{RemoteContext, remote_log};
use crate::format::{FormatError, Object};
use crate::keys;
use crate::manifest::{self, Manifest, Member, ObjectEntry, ObjectError};
use crate::memory::{MemoryBudget, Reservation};
use crate::proof::RecordReason;
use crate::store::{ErrorKind, StoreError};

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
    pub packer: Packer,
    /// The number of jobs that exist.
    jobs: AtomicUsize,
    committer: Arc<Committer>,
    /// A job holds one while it uses the store. They are handed out in order.
    turns: Arc<Semaphore>,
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
            turns: Arc::new(Semaphore::new(options.max_uploads)),
            context,
            options,
            memory,
            counters: Counters::default(),
            packer: Packer::default(),
            jobs: AtomicUsize::new(0),
            committer,
            quota: CopyQuota::default(),
            next_sequence: AtomicU64::new(0),
        }
    }

    /// One attempt to write an object.
    pub(super) async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), StoreError> {
        let bytes: usize = chunks.iter().map(Bytes::len).sum();
        self.context.store.put(key, chunks).await?;
        self.counters.objects.fetch_add(1, Ordering::Relaxed);
        self.counters
            .bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(())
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
pub(super) struct ReservedObject {
    pub object: Object,
    memory: Reservation,
}

pub(super) struct Job {
    pub resources: Arc<Resources>,
    pub partition: Arc<Partition>,
    epoch: LeaderEpoch,
    has_written: AtomicBool,
    turn: Mutex<Option<OwnedSemaphorePermit>>,
}

impl Drop for Job {
    fn drop(&mut self) {
        self.resources.jobs.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Job {
    pub(super) fn new(
        resources: Arc<Resources>,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Arc<Self> {
        resources.jobs.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self {
            resources,
            partition,
            epoch,
            has_written: AtomicBool::new(false),
            turn: Mutex::default(),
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
        let turn = Arc::clone(&resources.turns).acquire_owned().await;
        *self.turn.lock() = Some(turn.expect("the semaphore is never closed"));
        let uploaded = self.upload(kind).await;
        self.end_turn();
        let (change, summary) = uploaded?;
        let Some((change, reason)) = change else {
            return Ok(summary);
        };
        #[cfg(any(test, feature = "testing"))]
        self.run_planted_bug(&change);
        let is_upload = matches!(change, RemoteChange::Upload { .. });
        let commit =
            (resources.committer).commit_deleting(&self.partition, self.epoch, change, reason);
        commit.await?;
        let uploads = &resources.counters.uploads;
        uploads.fetch_add(is_upload.into(), Ordering::Relaxed);
        Ok(summary)
    }

    fn end_turn(&self) {
        *self.turn.lock() = None;
    }

    /// Writes what is needed. Returns what has to be committed, with the reason for the records that it
    /// may delete, and the manifest after that.
    async fn upload(
        self: &Arc<Self>,
        mut kind: JobKind,
    ) -> Result<
        (
            Option<(RemoteChange, RecordReason)>,
            Option<ManifestSummary>,
        ),
        UploadError,
    > {
        let Resources {
            context, options, ..
        } = &*self.resources;
        let (id, log) = (self.partition.id(), self.partition.log());
        let record = remote_log(&context.metadata.image(), id);
        let previous = record.manifest.map(|at| at.object);
        let mut manifest = match record.manifest {
            Some(at) if !matches!(kind, JobKind::Repair | JobKind::Heal | JobKind::Drop) => {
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
        let uploaded = |(manifest, at): (Manifest, ManifestLocation), reason| {
            let log = RemoteLog {
                log_start,
                end: manifest.end,
                last_epoch: epoch_before(log, manifest.end),
                bytes: manifest.bytes(),
                manifest: Some(at),
            };
            let summary = ManifestSummary::of(at.object, &manifest);
            let change = RemoteChange::Upload { previous, log };
            (Some((change, reason)), Some(summary))
        };
        if kind == JobKind::Heal && facts.mode == UploadMode::On {
            match self.plan_healing(&record, &facts).await? {
                Healing::Nothing => return Ok((None, None)),
                Healing::WholeLog => kind = JobKind::Repair,
                Healing::Objects(manifest, lost) => {
                    let healed = self.heal(manifest, &lost, log_start, record.end).await?;
                    return Ok(uploaded(healed, RecordReason::LeaderLogStart));
                }
            }
        }
        // The settings or the log may have changed while the job waited for its turn.
        match kind {
            _ if facts.mode == UploadMode::Off => {
                let drop = RemoteChange::Drop {
                    previous,
                    log_start,
                };
                let is_backup_enabled = context.is_backup_enabled();
                let reason = RecordReason::UploadsOff { is_backup_enabled };
                return Ok((previous.map(|_| (drop, reason)), None));
            }
            JobKind::Drop | JobKind::Heal => return Ok((None, None)),
            JobKind::Repair if !facts.can_replace(&record) => return Ok((None, None)),
            JobKind::Repair => {
                let (topic, partition) = (self.partition.topic(), id.partition);
                tracing::warn!(%topic, %partition, "the store has lost objects, so the whole log is uploaded again");
            }
            JobKind::Rewrite => match summary {
                Some(it) if it.is_rewrite_due(&facts, &record, options, now_ms) => {}
                Some(it) if it.is_unpacking_due(options, now_ms) => kind = JobKind::NewManifest,
                _ => return Ok((None, summary)),
            },
            JobKind::FullObjects | JobKind::Everything | JobKind::NewManifest => {}
        }
        let Some(plan) = self.plan(kind, &facts, &record, manifest.as_mut()).await? else {
            let change = (
                RemoteChange::LogStart(log_start),
                RecordReason::LeaderLogStart,
            );
            return Ok(((log_start > record.log_start).then_some(change), summary));
        };
        let kept = self.kept_objects(manifest, plan).await?;
        let written = self.write(kept, plan, record.end, kind == JobKind::Everything);
        let reason = match facts.rewritten_from {
            Some(from) if plan.replaces != Replacement::Nothing => RecordReason::Diverged { from },
            _ => RecordReason::LeaderLogStart,
        };
        Ok(uploaded(written.await?, reason))
    }

    async fn plan(
        &self,
        kind: JobKind,
        facts: &LogFacts,
        record: &RemoteLog,
        manifest: Option<&mut Manifest>,
    ) -> Result<Option<Plan>, UploadError> {
        let Resources {
            context, options, ..
        } = &*self.resources;
        // A new manifest would have the log's epochs, and local retention would take its records for uploaded.
        let (from, manifest) = match (facts.rewritten_from, manifest) {
            (Some(from), Some(manifest)) if facts.is_tiered => (from, manifest),
            (_, manifest) => return Ok(plan(kind, facts, record, manifest.as_deref(), options)),
        };
        // The objects that the disk may replace move to the first level.
        let local_start = facts.offsets.local_start;
        while let Some(page) = manifest.pages.pop_if(|it| it.end > local_start) {
            let mut objects =
                manifest::load_page(&context.store, manifest.partition, &page).await?;
            objects.append(&mut manifest.objects);
            manifest.objects = objects;
        }
        let epochs = self.partition.log().epochs_below(from);
        let plan = plan_replacement(from, facts, record, manifest, &epochs);
        let (plan, end) = (plan.filter(|_| facts.mode == UploadMode::On), record.end);
        plan.map(Some).ok_or(UploadError::Rewritten { from, end })
    }

    pub(super) async fn load_manifest(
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
        if plan.replaces == Replacement::LastObjects {
            while manifest.objects.last().is_some_and(|it| it.end > plan.from) {
                manifest.pop();
            }
        }
        self.expire(&mut manifest, plan.log_start).await?;
        Ok(manifest)
    }

    pub(super) async fn expire(
        &self,
        manifest: &mut Manifest,
        log_start: Offset,
    ) -> Result<(), ObjectError> {
        let store = &self.resources.context.store;
        let page = match manifest.partly_expired_page(log_start) {
            Some(page) => manifest::load_page(store, manifest.partition, page).await?,
            None => Vec::new(),
        };
        manifest.expire(log_start, &page);
        Ok(())
    }

    /// Writes the objects of the plan after those of `manifest`. The new manifest ends at or after
    /// `remote_end`.
    async fn write(
        self: &Arc<Self>,
        mut manifest: Manifest,
        plan: Plan,
        remote_end: Offset,
        may_pack: bool,
    ) -> Result<(Manifest, ManifestLocation), UploadError> {
        let log = self.partition.log();
        let (open, block_bytes) = (manifest.open.clone(), self.resources.options.block_bytes);
        let source = LogSource::new(Arc::clone(log), plan, open, block_bytes);
        let (entries, last) = self.write_all_but_last(source, plan, remote_end).await?;
        let is_alone = entries.is_empty();
        for entry in entries {
            manifest.push(entry);
        }
        match last {
            Some(last) if may_pack && is_alone && self.packs(&manifest, &last.object) => {
                self.write_into_pack(manifest, last).await
            }
            last => {
                let last = last.as_ref().map(|reserved| &reserved.object);
                self.write_manifest(manifest, last, !is_alone).await
            }
        }
    }

    /// Whether an object that follows those of `manifest` goes into a pack (rule 27).
    fn packs(&self, manifest: &Manifest, object: &Object) -> bool {
        let Resources {
            context,
            options,
            jobs,
            ..
        } = &*self.resources;
        let image = context.metadata.image();
        // Otherwise a lost pack could block uploads for a log that can't be re-uploaded in full.
        let may_name_packs = |oldest: &ObjectEntry| {
            self.partition.log().config().cleanup_policy.compact
                && Some(oldest.id.timeline) == image.writable_timeline()
        };
        let is_one_of_many = || jobs.load(Ordering::Relaxed) >= options.pack_min_uploads;
        image.supports(Capability::BackupPacks)
            && object.data.len() < options.small_object_bytes
            && manifest.next_page(options.manifest_entries).is_none()
            && manifest
                .packed()
                .next()
                .map_or_else(is_one_of_many, may_name_packs)
    }

    async fn write_into_pack(
        &self,
        mut manifest: Manifest,
        reserved: ReservedObject,
    ) -> Result<(Manifest, ManifestLocation), UploadError> {
        let resources = &self.resources;
        let ReservedObject { object, mut memory } = reserved;
        manifest.epochs = self.partition.log().epochs_below(object.index.end);
        let id = self.next_id()?;
        let member = Member::new(id, &object, manifest, resources.context.clock.wall_ms());
        // A pack needs many members, so each holds as little as it can while it waits.
        drop(object);
        drop(memory.split(memory.num_permits().saturating_sub(member.bytes())));
        self.end_turn();
        let max_bytes = resources.options.pack_bytes;
        resources
            .packer
            .write(id.timeline, member, memory, max_bytes)
            .await
    }

    /// Writes the last object of an upload, after the pages that it needs. `has_written` says whether a
    /// failure would waste other objects.
    pub(super) async fn write_manifest(
        &self,
        mut manifest: Manifest,
        last: Option<&Object>,
        has_written: bool,
    ) -> Result<(Manifest, ManifestLocation), UploadError> {
        let Resources {
            context, options, ..
        } = &*self.resources;
        let (store, partition) = (&context.store, manifest.partition);
        let mut uploaded_ms = context.clock.wall_ms();
        // Objects leave their packs. They are small, so these copies need no reservation.
        let is_packed = |it: &ObjectEntry| it.id.slot.is_some();
        let mut copy = None;
        if let Some(tail) = manifest
            .objects
            .pop_if(|it| last.is_none() && is_packed(it))
        {
            copy = Some(manifest::load_object(store, partition, &tail).await?);
            (manifest.end, uploaded_ms) = (tail.start, tail.uploaded_ms);
        }
        let last = last.or(copy.as_ref());
        let has_written = has_written || manifest.packed().next().is_some();
        let attempts = if has_written { PUT_ATTEMPTS } else { 1 };
        for entry in manifest.objects.iter_mut().filter(|it| is_packed(it)) {
            *entry = self.copy_object(entry, attempts).await?;
        }
        let max_entries = options.manifest_entries + usize::from(last.is_none());
        while let Some(objects) = manifest.next_page(max_entries) {
            let encode = |id| manifest::page_object(id, partition, objects);
            let page = self.put(attempts, encode).await?;
            manifest.add_page(page);
        }
        let end = last.map_or(manifest.end, |it| it.index.end);
        manifest.epochs = self.partition.log().epochs_below(end);
        let encode = |id| manifest::last_object(id, last, manifest.clone(), uploaded_ms);
        self.put(attempts, encode).await
    }

    /// Writes a small object again, under a new key of its own.
    pub(super) async fn copy_object(
        &self,
        entry: &ObjectEntry,
        attempts: u32,
    ) -> Result<ObjectEntry, UploadError> {
        let store = &self.resources.context.store;
        let object = manifest::load_object(store, self.partition.id(), entry).await?;
        let encode = |id| manifest::data_object(id, &object, entry.uploaded_ms);
        self.put(attempts, encode).await
    }

    /// Returns the objects that were written, in order, and the last one. That has to wait for them,
    /// because its manifest names their keys.
    pub(super) async fn write_all_but_last(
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
                    return Ok((source, ReservedObject { object, memory }));
                }
            }
        }
    }

    pub(super) async fn put_data(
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
            context, options, ..
        } = &*self.resources;
        let mut attempt = 1;
        loop {
            let id = self.next_id()?;
            let (chunks, named) = encode(id);
            let key = keys::log_object(self.partition.id(), id);
            self.has_written.store(true, Ordering::Relaxed);
            match self.resources.put(&key, chunks).await {
                Ok(()) => return Ok(named),
                Err(error) if attempt < attempts && error.kind == ErrorKind::Transient => {
                    tracing::debug!(%error, "an object is tried again");
                    tokio::time::sleep(options.backoff.with_jitter(attempt, &context.rng)).await;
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
            slot: None,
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
                last_epoch: log.last_epoch,
            }));
        }
    }
}
