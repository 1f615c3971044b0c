//! Metrics of the object store and of backups. Only a node with a store has them.

use std::fmt;

use chronik_core::metadata::{BackupCheck, Capability};
use chronik_remote::ownership::NotOwner;
use chronik_remote::store::{Operation, OperationStats, Store};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::encode::{NameAndHelp, encode_counter, encode_gauge};
use crate::admin::ObjectStorage;

pub(super) struct ObjectStorageCollector(pub(super) ObjectStorage);

impl fmt::Debug for ObjectStorageCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ObjectStorageCollector")
    }
}

impl Collector for ObjectStorageCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_backups(&mut encoder)?;
        self.encode_checks(&mut encoder)?;
        self.encode_gauges(&mut encoder)?;
        self.encode_counters(&mut encoder)?;
        encode_requests(&self.0.backups.context().store, &mut encoder)
    }
}

impl ObjectStorageCollector {
    fn encode_backups(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let context = self.0.backups.context();
        let image = context.metadata.image();
        // A read-only restore takes no backups, so no alert should wait for one.
        if context.ownership.state() != Err(NotOwner::ReadOnly) {
            let age = match image.last_complete_backup() {
                Some(last) => context.clock.wall_ms().saturating_sub(last.time_ms) as f64 / 1e3,
                None => context.clock.monotonic().as_secs_f64(),
            };
            let metric = (
                "chronik_backup_age_seconds",
                "Time since the last complete backup began, or without one since the node started",
            );
            encode_gauge(encoder, metric, age.max(0.0))?;
        }
        let metric = (
            "chronik_backup_interval_seconds",
            "The time between two backups",
        );
        encode_gauge(encoder, metric, context.options.interval.as_secs_f64())?;
        let metric = (
            "chronik_backup_partitions_behind",
            "Partitions that are behind in the last backup",
        );
        let behind = image.last_backup().map_or(0, |it| it.partitions_behind);
        encode_gauge(encoder, metric, behind.into())
    }

    fn encode_checks(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let context = self.0.backups.context();
        let (image, options) = (context.metadata.image(), &context.options);
        let check = image.backup_check();
        if context.ownership.state() != Err(NotOwner::ReadOnly)
            && image.supports(Capability::BackupChecks)
        {
            let age = match check.and_then(BackupCheck::newest_whole) {
                Some(last) => context.clock.wall_ms().saturating_sub(last.time_ms) as f64 / 1e3,
                None => context.clock.monotonic().as_secs_f64(),
            };
            let metric = (
                "chronik_backup_verified_age_seconds",
                "Time since the newest backup began that is known to restore, or without one since the node started",
            );
            encode_gauge(encoder, metric, age.max(0.0))?;
        }
        let gauges = [
            (
                "chronik_backup_check_interval_seconds",
                "The longest time from one check of the backups to the start of the next",
                (options.deletion_interval + options.interval).as_secs_f64(),
            ),
            (
                "chronik_backup_lost_objects",
                "Missing or damaged objects in the last backup that was checked, up to 5000",
                check.map_or(0, |it| it.lost.len()) as f64,
            ),
            (
                "chronik_backup_damaged_backups",
                "Kept backups that are known not to restore whole",
                check.map_or(0, |it| it.damaged.len()) as f64,
            ),
        ];
        gauges
            .into_iter()
            .try_for_each(|(name, help, value)| encode_gauge(encoder, (name, help), value))
    }

    fn encode_gauges(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (remote, context) = (&self.0.remote, self.0.backups.context());
        let (image, ownership) = (context.metadata.image(), context.ownership.state());
        let led = image.remote_logs().filter(|(id, _)| {
            let leader = image.partition(id).and_then(|it| it.leader);
            leader == Some(remote.context.node)
        });
        let gauges = [
            (
                "chronik_remote_owner",
                "1 while this node may write to the object store, otherwise 0",
                u64::from(ownership.is_ok()),
            ),
            (
                "chronik_remote_stopped",
                "1 while the cluster does not own its prefix and an administrator must act, otherwise 0",
                u64::from(ownership.as_ref().is_err_and(NotOwner::is_stopped)),
            ),
            (
                "chronik_remote_deletion_failing",
                "1 if this node is the controller and its last round of deletion has failed, otherwise 0",
                u64::from(self.0.deletion.last_error().is_some()),
            ),
            (
                "chronik_remote_pending_bytes",
                "Committed records that are not uploaded, of the partitions that this node leads",
                remote.uploader.stats().pending_bytes,
            ),
            (
                "chronik_remote_log_bytes",
                "Uploaded records of the partitions that this node leads",
                led.map(|(_, log)| log.bytes).sum(),
            ),
            (
                "chronik_remote_recovering_partitions",
                "Partitions that this node loads from the object store before it leads them",
                remote.recovery.stats().partitions,
            ),
            (
                "chronik_remote_upload_memory_bytes",
                "Memory that uploads use",
                remote.uploader.stats().memory_bytes,
            ),
            (
                "chronik_remote_cache_bytes",
                "Memory that reads from the object store use",
                remote.reader.stats().memory_bytes,
            ),
        ];
        gauges
            .into_iter()
            .try_for_each(|(name, help, value)| encode_gauge(encoder, (name, help), value as f64))
    }

    fn encode_counters(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (reads, deletion) = (self.0.remote.reader.stats(), self.0.deletion.stats());
        let counters = [
            (
                "chronik_backup_failures",
                "Attempts at a backup that failed",
                self.0.backups.failures(),
            ),
            (
                "chronik_backup_check_failures",
                "Checks of the backups that could not be finished",
                self.0.checks.failures(),
            ),
            (
                "chronik_remote_upload_failures",
                "Uploads that failed",
                self.0.remote.uploader.stats().failures,
            ),
            (
                "chronik_remote_deleted_objects",
                "Expired objects that were deleted",
                deletion.deleted_objects,
            ),
            (
                "chronik_remote_deletion_failures",
                "Rounds of deletion that failed",
                deletion.failures,
            ),
            (
                "chronik_remote_cache_hits",
                "Reads of tiered records that found their data in memory",
                reads.cache_hits,
            ),
            (
                "chronik_remote_cache_misses",
                "Reads of tiered records that needed a download",
                reads.cache_misses,
            ),
            (
                "chronik_remote_read_failures",
                "Downloads for consumers that failed",
                reads.failed_reads,
            ),
            (
                "chronik_remote_damaged_downloads",
                "Downloads for consumers whose object is missing or damaged",
                reads.damaged_downloads,
            ),
        ];
        counters
            .into_iter()
            .try_for_each(|(name, help, value)| encode_counter(encoder, (name, help), value as f64))
    }
}

fn encode_requests(store: &Store, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let mut encode = |(name, help): NameAndHelp<'_>, value: fn(OperationStats) -> u64| {
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        Operation::ALL.into_iter().try_for_each(|operation| {
            let labels = [("operation", operation.name())];
            ConstCounter::new(value(store.stats(operation))).encode(metric.encode_family(&labels)?)
        })
    };
    let requests = ("chronik_remote_requests", "Requests to the object store");
    encode(requests, |it| it.requests)?;
    let errors = (
        "chronik_remote_request_errors",
        "Requests to the object store that failed",
    );
    encode(errors, |it| it.errors)?;
    let bytes = (
        "chronik_remote_transferred_bytes",
        "Bytes of objects that were sent or received",
    );
    encode(bytes, |it| it.bytes)
}
