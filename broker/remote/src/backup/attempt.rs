//! Takes one backup (rule 18).
//!
//! The groups' offsets are taken first, and then the records. A consumer commits only offsets that it has
//! read, so they are below the high watermarks of the second step. That step waits for open transactions,
//! because a consumer with `read_uncommitted` has read their records. Offsets that were committed in a
//! transaction are uploaded only after its end, when all its records are below the high watermarks, too.
//!
//! The schemas are taken last, when the ends of all other topics are fixed. A producer registers a schema
//! before it uses it, so each record in the backup has its schema.
//!
//! A topic that is created after the first step has no offsets in the backup. One that is deleted may have
//! some, even if another topic has taken its name: they carry the topic's id, and a coordinator drops them
//! when it loads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_base::io::clock::Clock;
use chronik_config::{BackupConfig, Settings};
use chronik_core::metadata::topic_names::{
    OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC, has_group_offsets,
};
use chronik_core::metadata::{
    BackupId, Capability, Command, Image, Membership, MembershipError, ProposeError, Refused,
};
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use tokio::time::Instant;

use super::catalog;
use super::expiry::{self, Retention};
use super::format::{Backup, BackupError, PartitionBehind};
use super::shortening::{self, DeletedRecords};
use super::step::{self, Leaders, Step, StepTimeouts};
use crate::keys;
use crate::manifest::ObjectError;
use crate::ownership::{NotOwner, Ownership};
use crate::store::{Store, StoreError};

#[derive(Debug, Clone)]
pub struct BackupOptions {
    /// Whether backups have all topics and the groups' offsets. Otherwise they have the tiered topics.
    pub is_enabled: bool,
    pub interval: Duration,
    pub retention: Duration,
    /// How often backups are checked, and objects deleted. Of the backups that are older than this, one
    /// is kept for each such period.
    pub deletion_interval: Duration,
    /// About the most bytes of records that a check downloads.
    pub check_bytes: u64,
    /// The fewest checks that it takes to download all objects.
    pub check_slices: u64,
    /// How long a backup waits for uploads.
    pub timeout: Duration,
    /// How long a step waits for partitions without a leader, when all others are uploaded.
    pub offline_timeout: Duration,
    /// How often a step asks the leaders at first.
    pub poll_interval: Duration,
    /// The time until a failed backup is tried again, unless the interval is shorter.
    pub retry_delay: Duration,
}

impl BackupOptions {
    pub fn new(config: &BackupConfig) -> Self {
        Self {
            is_enabled: config.is_enabled,
            interval: config.interval,
            retention: config.retention,
            deletion_interval: config.deletion_interval,
            check_bytes: config.check_bytes,
            // A week, at the default of one check an hour.
            check_slices: 7 * 24,
            timeout: config.interval.max(Duration::from_mins(1)),
            offline_timeout: Duration::from_secs(20),
            poll_interval: Duration::from_millis(200),
            retry_delay: Duration::from_secs(30),
        }
    }
}

/// What backups need from their node.
#[derive(Clone)]
pub struct BackupContext {
    pub store: Store,
    pub metadata: Arc<dyn Membership>,
    pub ownership: Arc<Ownership>,
    pub leaders: Arc<dyn Leaders>,
    pub clock: Arc<dyn Clock>,
    pub settings: Arc<Settings>,
    pub options: BackupOptions,
}

/// Why no backup was taken, or checked.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum BackupFailure {
    #[error("this node is not the controller any more")]
    NotController,
    #[error(transparent)]
    NotOwner(#[from] NotOwner),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot read the last backup: {0}")]
    LastBackup(#[from] BackupError),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Barrier(#[from] MembershipError),
    #[error(transparent)]
    NotCommitted(#[from] ProposeError),
    #[error("the metadata refused it: {0}")]
    Refused(Refused),
    #[error("another backup was recorded, or another timeline begun, in the meantime")]
    Overtaken,
    #[error("the metadata is too large for a backup")]
    TooLarge,
}

/// A backup that is in the store, and that Raft has recorded.
#[derive(Debug)]
pub struct NewBackup {
    pub backup: Backup,
    /// The metadata at its end. Unlike the backup's own image, it has the present remote logs of the
    /// groups' offsets.
    pub image: Arc<Image>,
}

/// What a new backup has to know of the others.
#[derive(Clone, Copy)]
pub(super) struct Succession<'a> {
    /// The last backup of this node, which saves reading it.
    pub(super) last: Option<&'a Backup>,
    /// One that must not expire, because it is being checked.
    pub(super) in_check: Option<BackupId>,
    /// Whether somebody has asked for the new one.
    pub(super) is_requested: bool,
}

/// The outcome of a backup's steps.
pub(super) struct Uploads {
    time_ms: i64,
    /// The metadata before the first step.
    first_image: Arc<Image>,
    /// An image whose groups' offsets are not ahead of the records. `None` if there is none, because
    /// records are behind or backups are disabled.
    group_offsets: Option<Arc<Image>>,
    /// Whether the first step has uploaded all offsets that were committed before it.
    has_all_offsets: bool,
    steps: Vec<Step>,
    /// How long the step for the schemas may take.
    schemas_timeout: Duration,
}

impl BackupContext {
    /// Has the leaders upload everything. It may be cancelled at any time.
    pub(super) async fn upload(&self, timeout: Duration) -> Result<Uploads, BackupFailure> {
        let (time_ms, started) = (self.clock.wall_ms(), Instant::now());
        let first_image = self.latest_image().await?;
        // The offsets may take half of the time. Partitions that miss it do no harm: their older offsets
        // aren't ahead of the records either.
        let mut steps = Vec::new();
        // The state of share groups comes second, because a group's records refer to it.
        for topic in [OFFSETS_TOPIC, SHARE_STATE_TOPIC] {
            let deadline = started + timeout / 2;
            steps.push(self.step(&first_image, |it| it == topic, deadline).await);
        }
        let has_all_offsets = steps.iter().all(|step| step.behind().next().is_none());
        let offsets = self.latest_image().await?;
        let has_records = |it: &str| {
            !has_group_offsets(it) && ![TRANSACTION_STATE_TOPIC, SCHEMAS_TOPIC].contains(&it)
        };
        let records = self.step(&offsets, has_records, started + timeout).await;
        #[cfg(any(test, feature = "testing"))]
        let offsets = self.with_planted_bug(offsets, started + timeout).await?;
        let is_consistent = self.options.is_enabled && records.behind().next().is_none();
        steps.push(records);
        Ok(Uploads {
            time_ms,
            first_image,
            group_offsets: is_consistent.then_some(offsets),
            has_all_offsets,
            steps,
            schemas_timeout: timeout / 2,
        })
    }

    #[cfg(any(test, feature = "testing"))]
    async fn with_planted_bug(
        &self,
        offsets: Arc<Image>,
        deadline: Instant,
    ) -> Result<Arc<Image>, BackupFailure> {
        if !is_planted(PlantedBug::GroupOffsetsLast) {
            return Ok(offsets);
        }
        self.step(&offsets, has_group_offsets, deadline).await;
        self.latest_image().await
    }

    async fn step(
        &self,
        image: &Image,
        includes: impl Fn(&str) -> bool,
        deadline: Instant,
    ) -> Step {
        let topics = image.topics().filter(|topic| includes(&topic.name));
        let step = Step::new(topics.flat_map(|topic| topic.indexed().map(|(id, _)| id)));
        let timeouts = StepTimeouts {
            deadline,
            offline_timeout: self.options.offline_timeout,
            poll_interval: self.options.poll_interval,
        };
        step::run(step, &*self.metadata, &*self.leaders, timeouts).await
    }

    /// Writes the backup and records it.
    pub(super) async fn write(
        &self,
        term: u64,
        mut uploads: Uploads,
        succession: Succession<'_>,
    ) -> Result<NewBackup, BackupFailure> {
        let timeline = self.ownership.check().await?;
        // An empty command is the barrier. It gives each attempt an index, and so a key, of its own.
        self.propose(term, Command::CommitRemoteLogs(Vec::new()))
            .await?;
        let image = self.metadata.image();
        let is_schemas = |topic: &str| topic == SCHEMAS_TOPIC;
        if image.topic(SCHEMAS_TOPIC).is_some() {
            let deadline = Instant::now() + uploads.schemas_timeout;
            uploads
                .steps
                .push(self.step(&image, is_schemas, deadline).await);
        }
        // A backup's index must say how new all its parts are, because deletion relies on the newest one.
        // So it must not be of a later term, in which another controller may have deleted objects.
        self.metadata.barrier().await?;
        let latest = self.metadata.image();
        if *self.metadata.leadership().borrow() != Some(term) {
            return Err(BackupFailure::NotController);
        }
        let first = &uploads.first_image;
        let is_unchanged = image.last_backup() == first.last_backup()
            && [first, &image].map(|it| it.writable_timeline()) == [Some(timeline); 2];
        if !is_unchanged {
            return Err(BackupFailure::Overtaken);
        }

        let restored_from = image.timeline_claim().and_then(|it| it.restored_from);
        let previous_id = image.last_backup().map(|it| it.id).or(restored_from);
        let cached = succession
            .last
            .filter(|it| Some(it.header.id) == previous_id);
        let read = match (cached, previous_id) {
            (None, Some(id)) => self.read_or_earlier(id).await?,
            _ => None,
        };
        let previous = cached.or(read.as_ref());
        let (offsets, offsets_time_ms) = match (&uploads.group_offsets, previous) {
            (Some(offsets), _) if uploads.has_all_offsets => {
                (Some(&**offsets), Some(uploads.time_ms))
            }
            // Those of the partitions that are behind may be as old as in the backup before.
            (Some(offsets), _) => (
                Some(&**offsets),
                previous.and_then(|it| it.header.group_offsets_time_ms),
            ),
            // Each backup carries the last offsets that were not ahead of the records.
            (None, Some(it)) if self.options.is_enabled => {
                (Some(&it.image), it.header.group_offsets_time_ms)
            }
            (None, _) => (None, None),
        };
        let mut content = image.with_group_offsets_of(offsets);
        // They are newer than the index, which does no harm: no deletion touches newer objects of this term.
        if image
            .topic(SCHEMAS_TOPIC)
            .is_some_and(|it| latest.topic_by_id(it.id).is_some())
        {
            content = content.with_remote_logs_of(Some(&latest), is_schemas);
        }
        let mut backup = Backup::new(timeline, content, uploads.time_ms);
        backup.header.group_offsets_time_ms = offsets_time_ms;
        name_missing_records(&mut backup, &uploads.steps);
        if image.supports(Capability::BackupPins) {
            backup.topic_defaults = self.settings.layers(&image).deleting_defaults();
        }

        self.list_kept(&mut backup, previous, succession).await?;

        let (parts, backup) = blocking(move || (backup.encode(), backup)).await;
        let id = backup.header.id;
        let parts = parts.ok_or(BackupFailure::TooLarge)?;
        self.store.put(&keys::backup(id), parts).await?;
        let record = backup.header.record();
        self.propose(term, Command::RecordBackup(record)).await?;
        Ok(NewBackup { backup, image })
    }

    /// Notes in a new backup which earlier ones it keeps.
    async fn list_kept(
        &self,
        backup: &mut Backup,
        previous: Option<&Backup>,
        succession: Succession<'_>,
    ) -> Result<(), BackupFailure> {
        let previous = previous.filter(|it| it.header.id.timeline == backup.header.id.timeline);
        let has_last_copy = match previous {
            Some(previous) => {
                self.has_deleted_records(previous, backup).await
                    || expiry::has_last_copy(&previous.image, &backup.image)
            }
            None => true,
        };
        let Backup { header, image, .. } = backup;
        let newest = match previous {
            Some(previous) => Some(previous.header.clone()),
            None => catalog::list(&self.store).await?.1,
        };
        let retention = Retention {
            total: self.options.retention,
            spacing: self.options.deletion_interval,
            interval: self.options.interval,
        };
        header.retention_ms = Some(expiry::ms(retention.total));
        if let Some(mut newest) = newest {
            if newest.id >= header.id {
                return Err(BackupFailure::Overtaken);
            }
            if has_last_copy {
                newest.pinned.insert(newest.id);
            }
            let verified = image.backup_check().and_then(|it| it.verified);
            let spared = [verified.map(|it| it.id), succession.in_check];
            expiry::inherit(header, &newest, retention, &spared);
        }
        header
            .pinned
            .extend(succession.is_requested.then_some(header.id));
        if !image.supports(Capability::BackupPins) {
            (header.pinned, header.retention_ms) = (BTreeSet::new(), None);
        }
        Ok(())
    }

    /// Whether `previous` is pinned because the `new` backup has deleted records that the others lack.
    /// Notes in the new one which topics have done so.
    async fn has_deleted_records(&self, previous: &Backup, new: &mut Backup) -> bool {
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::LastCopyThinnedOut) {
            return false;
        }
        let (spacing, interval) = (self.options.deletion_interval, self.options.interval);
        let deleted = DeletedRecords::between(&previous.image, &new.image);
        let lasting = expiry::newest_lasting(&previous.header, spacing);
        let earlier = match lasting.filter(|_| deleted.depend_on_earlier()) {
            Some(id) => catalog::read(&self.store, id).await.map(Some),
            None => Ok(None),
        };
        let earlier = earlier.unwrap_or_else(|error| {
            tracing::warn!(%error, "a backup that cannot be read counts as no copy of deleted records");
            None
        });
        let shortened = deleted.shortened_topics(earlier.as_ref().map(|it| &it.image));
        let memory = spacing.as_millis().div_ceil(interval.as_millis().max(1));
        let memory = u32::try_from(memory).unwrap_or(u32::MAX);
        new.shortenings.clone_from(&previous.shortenings);
        let topics = shortening::pinning_topics(&mut new.shortenings, shortened, memory);
        if let Some(first) = topics.first().and_then(|id| new.image.topic_by_id(*id)) {
            let (backup, topics) = (previous.header.id.to_string(), topics.len());
            tracing::info!(backup, topics, first = %first.name, "a backup is kept for the whole retention time, because it is the last one with records that were deleted");
        }
        !topics.is_empty()
    }

    /// Reads a backup. If it is lost, the one before it has the next best offsets of groups. That must be
    /// of the same timeline, because others have other records.
    async fn read_or_earlier(&self, mut id: BackupId) -> Result<Option<Backup>, BackupError> {
        loop {
            match catalog::read(&self.store, id).await {
                Err(error) if error.is_lost() => tracing::warn!(%error, "a backup is lost"),
                result => return result.map(Some),
            }
            let mut kept = catalog::kept(&self.store).await?.into_iter();
            match kept.rfind(|it| *it < id && it.timeline == id.timeline) {
                Some(earlier) => id = earlier,
                None => return Ok(None),
            }
        }
    }

    async fn latest_image(&self) -> Result<Arc<Image>, BackupFailure> {
        self.metadata.barrier().await?;
        Ok(self.metadata.image())
    }

    pub(crate) async fn propose(&self, term: u64, command: Command) -> Result<(), BackupFailure> {
        let refused = self.metadata.propose_in(term, command).await?.refused();
        refused.map_or(Ok(()), |why| Err(BackupFailure::Refused(why)))
    }
}

/// Notes the partitions that are behind and the topics that are not copied, unless they were deleted.
fn name_missing_records(backup: &mut Backup, steps: &[Step]) {
    let name = |topic| Some(backup.image.topic_by_id(topic)?.name.to_string());
    let behind = steps.iter().flat_map(Step::behind);
    let behind = behind.filter_map(|(id, reason)| {
        Some(PartitionBehind {
            topic: name(id.topic)?,
            partition: id.partition,
            reason: reason.to_owned(),
        })
    });
    backup.behind = behind.collect();
    backup
        .behind
        .sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    backup.header.partitions_behind = backup.behind.len() as u32;
    let not_copied = steps.iter().flat_map(|step| &step.topics_not_copied);
    let not_copied: BTreeSet<String> = not_copied.copied().filter_map(name).collect();
    backup.topics_not_copied = not_copied.into_iter().collect();
}
