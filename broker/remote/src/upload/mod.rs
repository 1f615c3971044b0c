//! Uploads the committed records of the partitions that this node leads (rules 1 to 5, 15, 17, 26, 27).
//!
//! - `options`, `error`: sizes and intervals, and what can go wrong
//! - `plan`: what one upload contains. No I/O.
//! - `schedule`: when a partition needs an upload. No I/O.
//! - `quota`: `remote.log.manager.copy.max.bytes.per.second`
//! - `source`: reads a log into objects
//! - `job`: one upload, from the previous manifest to the commit
//! - `heal`: an upload of what the store has lost
//! - `packer`: one object for the small uploads of many partitions
//! - [`Uploader`]: looks at all partitions, and runs their jobs

mod error;
mod heal;
mod job;
mod options;
#[cfg(test)]
mod pack_tests;
mod packer;
mod plan;
mod quota;
mod schedule;
mod source;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_base::io::propagate_panic;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::log::LogConfig;
use chronik_core::metadata::{BackupId, Image, MAX_REMOTE_COMMITS};
use chronik_core::stream::Partition;
use error::UploadError;
use job::{Job, JobOutcome, Resources};
pub use options::UploadOptions;
use parking_lot::Mutex;
pub use plan::UploadMode;
pub(crate) use plan::rewritten_from;
use plan::{JobKind, LogFacts};
use schedule::Schedule;
pub use schedule::UploadDelay;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};

use crate::commit::Committer;
use crate::context::{RemoteContext, remote_log};
use crate::memory::MemoryBudget;

static FAILED_UPLOADS: RateLimitedLog = RateLimitedLog::new("failed uploads");

/// How far a partition is with what a backup has asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadProgress {
    /// The offset up to which it is uploaded. `None` while the high watermark is unknown.
    pub target: Option<Offset>,
    /// `None` once this node's image has the target.
    pub behind: Option<UploadDelay>,
}

/// Numbers for the metrics. The counters begin with the process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UploadStats {
    /// Committed batches that are not uploaded, of the partitions that this node leads.
    pub pending_bytes: u64,
    /// Uploads that Raft has committed.
    pub uploads: u64,
    pub objects: u64,
    pub uploaded_bytes: u64,
    pub failures: u64,
    /// In use by uploads and recoveries.
    pub memory_bytes: u64,
    pub peak_memory_bytes: u64,
}

/// A partition that this node leads, in one leader epoch.
struct Leadership {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    schedule: Schedule,
    job: Option<AbortHandle>,
    pending_bytes: u64,
    /// While the high watermark and the settings stay like this, there is nothing to do.
    idle_at: Option<(Offset, Arc<LogConfig>)>,
}

impl Leadership {
    fn is_idle(&self) -> bool {
        self.idle_at.as_ref().is_some_and(|(offset, config)| {
            let log = self.partition.log();
            log.offsets().high_watermark == *offset && Arc::ptr_eq(&log.config(), config)
        })
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        if let Some(job) = &self.job {
            job.abort();
        }
    }
}

#[derive(Default)]
struct State {
    leaderships: BTreeMap<TopicPartition, Leadership>,
    /// The partitions that are looked at before the next check of all.
    requested: BTreeSet<TopicPartition>,
}

impl State {
    /// The present leadership of a partition. It replaces an earlier one.
    fn leadership(&mut self, partition: &Arc<Partition>, epoch: LeaderEpoch) -> &mut Leadership {
        let new = || Leadership {
            partition: Arc::clone(partition),
            epoch,
            schedule: Schedule::default(),
            job: None,
            pending_bytes: 0,
            idle_at: None,
        };
        let leadership = self.leaderships.entry(partition.id()).or_insert_with(new);
        // An epoch that has ended gets no job, because `check` asks the partition.
        if leadership.epoch < epoch {
            *leadership = new();
        }
        leadership
    }
}

/// The backup of the last check, if that has found objects lost whose records this replica has.
fn replaceable_loss(image: &Image, partition: &Partition) -> Option<BackupId> {
    let check = image.backup_check()?;
    let mut lost = check.lost_in(partition.id()).iter();
    let is_local = lost.any(|it| heal::is_local(&partition.log().offsets(), it.start));
    is_local.then_some(check.backup)
}

/// Whether so many partitions have lost objects that the last check may not name all of them.
fn has_unnamed_losses(image: &Image) -> bool {
    let lost = image.backup_check().map_or(&[][..], |it| &it.lost[..]);
    lost.chunk_by(|a, b| a.partition == b.partition).count() >= MAX_REMOTE_COMMITS
}

type Jobs = JoinSet<(TopicPartition, LeaderEpoch, JobOutcome)>;

/// Uploads the logs of all partitions that this node leads.
pub struct Uploader {
    resources: Arc<Resources>,
    state: Mutex<State>,
    requests: Notify,
    /// A rewrite of a compacted log holds one. They are long and often due together, and would otherwise
    /// take all turns from the uploads that backups wait for.
    rewrites: Arc<Semaphore>,
}

impl Uploader {
    pub(crate) fn new(
        context: RemoteContext,
        options: UploadOptions,
        committer: Arc<Committer>,
        memory: Arc<MemoryBudget>,
    ) -> Self {
        Self {
            rewrites: Arc::new(Semaphore::new(options.max_uploads.div_ceil(8))),
            resources: Arc::new(Resources::new(context, options, committer, memory)),
            state: Mutex::default(),
            requests: Notify::new(),
        }
    }

    /// Asks for an upload up to the present high watermark, and tells how far it is (rule 18). To be
    /// repeated with the returned target until the partition is no longer behind. An idle partition
    /// causes no request to the store.
    ///
    /// A leader of an epoch before `min_leader_epoch` may have been deposed, and does not answer.
    pub fn request(
        &self,
        id: &TopicPartition,
        min_leader_epoch: LeaderEpoch,
        target: Option<Offset>,
    ) -> UploadProgress {
        let context = &self.resources.context;
        let behind = |behind| UploadProgress {
            target,
            behind: Some(behind),
        };
        let partition = context.partitions.get(id);
        let led = partition.and_then(|it| Some((it.led_epoch()?, it)));
        let Some((epoch, partition)) = led.filter(|(epoch, _)| *epoch >= min_leader_epoch) else {
            return behind(UploadDelay::NotLeader);
        };
        let image = context.metadata.image();
        let record = remote_log(&image, *id);
        let facts = LogFacts::of(partition.log(), &record, context.is_backup_enabled());
        // Replication rule 12. But all of a log may be uploaded although its ISR is too small.
        let is_known = partition.latest_offsets().is_ok()
            || facts.offsets.log_end <= record.next_offset()
            || facts.mode == UploadMode::Off;
        if !is_known {
            return behind(UploadDelay::Uncommitted);
        }
        // After the check, because the high watermark may have just reached the epoch's start.
        let latest = partition.offsets().high_watermark.max(record.next_offset());
        let end = target.map_or(latest, |target| target.min(latest));
        let mut state = self.state.lock();
        let leadership = state.leadership(&partition, epoch);
        let schedule = &mut leadership.schedule;
        schedule.ask(end, target.is_none(), &facts, &record, Instant::now());
        schedule.set_lost(replaceable_loss(&image, &partition));
        let mut behind = schedule.behind(end, &facts, &record);
        if behind == Some(UploadDelay::Slow) && !context.is_owner() {
            behind = Some(UploadDelay::NotOwner);
        }
        leadership.idle_at = None;
        if behind.is_some() {
            state.requested.insert(*id);
            self.requests.notify_one();
        }
        UploadProgress {
            target: Some(end),
            behind,
        }
    }

    pub fn stats(&self) -> UploadStats {
        let Resources {
            counters, memory, ..
        } = &*self.resources;
        let state = self.state.lock();
        UploadStats {
            pending_bytes: state.leaderships.values().map(|it| it.pending_bytes).sum(),
            uploads: counters.uploads.load(Ordering::Relaxed),
            objects: counters.objects.load(Ordering::Relaxed),
            uploaded_bytes: counters.bytes.load(Ordering::Relaxed),
            failures: counters.failures.load(Ordering::Relaxed),
            memory_bytes: memory.used() as u64,
            peak_memory_bytes: memory.peak() as u64,
        }
    }

    /// Why the last upload of some partition has failed. `None` if none has.
    pub fn last_error(&self) -> Option<String> {
        let state = self.state.lock();
        state.leaderships.values().find_map(|leadership| {
            let error = leadership.schedule.error()?;
            let partition = &leadership.partition;
            Some(format!(
                "{}-{}: {error}",
                partition.topic(),
                partition.index()
            ))
        })
    }

    /// Runs the uploads. Never returns; they end when the future is dropped.
    pub(crate) async fn run(&self) {
        tokio::join!(biased; self.run_jobs(), self.resources.packer.run(&self.resources));
    }

    async fn run_jobs(&self) {
        let mut jobs = Jobs::new();
        let interval = self.resources.options.check_interval;
        let mut checks = tokio::time::interval_at(Instant::now() + interval, interval);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                _ = checks.tick() => self.check_all(&mut jobs),
                Some(ended) = jobs.join_next() => {
                    if let Some((id, epoch, outcome)) = propagate_panic(ended) {
                        self.finish(id, epoch, outcome);
                    }
                }
                () = self.requests.notified() => self.check_requested(&mut jobs),
            }
        }
    }

    fn check_all(&self, jobs: &mut Jobs) {
        let context = &self.resources.context;
        let image = context.metadata.image();
        let mut state = self.state.lock();
        let is_current = |it: &Leadership| it.partition.led_epoch() == Some(it.epoch);
        state.leaderships.retain(|_, it| is_current(it));
        let has_unnamed = has_unnamed_losses(&image);
        for partition in context.partitions.all() {
            let is_lost = replaceable_loss(&image, &partition).is_some();
            let may_be_lost =
                is_lost || (has_unnamed && image.lost_objects(partition.id()).is_empty());
            let Some(epoch) = partition.led_epoch() else {
                partition.log().set_last_copy(may_be_lost);
                continue;
            };
            let leadership = state.leadership(&partition, epoch);
            let has_lost_manifest = leadership.schedule.has_lost_manifest();
            partition
                .log()
                .set_last_copy(may_be_lost || has_lost_manifest);
            if is_lost || !leadership.is_idle() {
                self.check(leadership, &image, jobs);
            }
        }
    }

    fn check_requested(&self, jobs: &mut Jobs) {
        let image = self.resources.context.metadata.image();
        let mut state = self.state.lock();
        for id in std::mem::take(&mut state.requested) {
            if let Some(leadership) = state.leaderships.get_mut(&id) {
                self.check(leadership, &image, jobs);
            }
        }
    }

    /// Starts a job for the partition if it needs one.
    fn check(&self, leadership: &mut Leadership, image: &Image, jobs: &mut Jobs) {
        let Resources {
            context, options, ..
        } = &*self.resources;
        let (partition, epoch) = (&leadership.partition, leadership.epoch);
        let (id, log) = (partition.id(), partition.log());
        let (record, config) = (remote_log(image, id), log.config());
        let facts = LogFacts::of(log, &record, context.is_backup_enabled());
        leadership.pending_bytes = facts.pending_bytes;
        if leadership.job.is_some() || partition.led_epoch() != Some(epoch) {
            return;
        }
        let schedule = &mut leadership.schedule;
        let registration = image.partition(&id);
        schedule.set_reassigning(registration.is_some_and(|it| it.reassignment.is_some()));
        schedule.set_lost(replaceable_loss(image, partition));
        let now = (Instant::now(), context.clock.wall_ms());
        let rewrite = Arc::clone(&self.rewrites).try_acquire_owned().ok();
        let kind = context
            .is_owner()
            .then(|| schedule.next_job(&facts, &record, options, rewrite.is_some(), now))
            .flatten();
        let is_idle = kind.is_none() && schedule.is_idle(&facts, &record);
        leadership.idle_at = is_idle.then_some((facts.offsets.high_watermark, config));
        if let Some(kind) = kind {
            let job = Job::new(Arc::clone(&self.resources), Arc::clone(partition), epoch);
            let rewrite = rewrite.filter(|_| kind == JobKind::Rewrite);
            let task = async move {
                let _rewrite = rewrite;
                (id, epoch, job.run(kind).await)
            };
            leadership.job = Some(jobs.spawn(task));
        }
    }

    fn finish(&self, id: TopicPartition, epoch: LeaderEpoch, outcome: JobOutcome) {
        let mut state = self.state.lock();
        let Some(leadership) = state
            .leaderships
            .get_mut(&id)
            .filter(|it| it.epoch == epoch)
        else {
            return;
        };
        leadership.job = None;
        let (topic, partition) = (leadership.partition.topic(), id.partition);
        let schedule = &mut leadership.schedule;
        match outcome.result {
            Ok(summary) => {
                if schedule.error().is_some() {
                    tracing::info!(%topic, %partition, "uploads work again");
                }
                schedule.succeeded(summary);
                state.requested.insert(id);
                self.requests.notify_one();
            }
            Err(error) => {
                self.report(&error, &leadership.partition);
                let Resources {
                    context, options, ..
                } = &*self.resources;
                let failures = schedule.failures() + 1;
                let retry_at = Instant::now() + options.backoff.with_jitter(failures, &context.rng);
                schedule.failed(&error, outcome.has_written, retry_at);
            }
        }
    }

    fn report(&self, error: &UploadError, partition: &Partition) {
        let (topic, partition) = (partition.topic(), partition.index());
        if error.is_outdated() {
            tracing::debug!(%topic, %partition, %error, "an upload is outdated");
            return;
        }
        let failures = &self.resources.counters.failures;
        failures.fetch_add(1, Ordering::Relaxed);
        if let Some(line) = FAILED_UPLOADS.line() {
            let left_out = line.left_out();
            tracing::warn!(%topic, %partition, %error, left_out, "an upload failed, and will be retried");
        }
    }
}
