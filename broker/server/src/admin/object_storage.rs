//! Describes the object store and the backups. The backups are in the metadata; what keeps a node from
//! uploading is known only to that node, so all are asked.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_base::io::clock::Clock as _;
use chronik_config::RemoteConfig;
use chronik_core::metadata::{BackupCheck, BackupRecord, Capability, Image, Timeline};
use chronik_remote::keys;
use chronik_remote::ownership::NotOwner;
use futures::future::join_all;

use super::backups::{ObjectStorage, address_of};
use super::proto::{self, BackupHealth};
use super::service::AdminService;

/// How long a description waits for another node. The operator waits only a few seconds for all of it.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

impl AdminService {
    /// `None` if this node has no object store, and no topic is tiered.
    pub(crate) async fn object_storage(&self) -> Option<proto::ObjectStorage> {
        let image = self.image();
        let config = self.options.settings.config().remote.as_ref();
        if config.is_none() && image.tiered_topics().next().is_none() {
            return None;
        }
        let active = image.nodes().filter(|node| !node.fenced);
        let reports = active.map(|node| async move {
            if node.id == self.options.node {
                return Some(self.own_uploads());
            }
            let address = address_of(&*self.options.metadata, node.id).ok()?;
            let report = self.options.nodes.uploads(node.id, &address);
            // The cluster's description says elsewhere that a node is down or has an older release.
            tokio::time::timeout(
                self.options.metadata.timeout_scale().of(REPORT_TIMEOUT),
                report,
            )
            .await
            .ok()?
            .ok()
        });
        let reports = join_all(reports.collect::<Vec<_>>()).await;
        let reports = reports.into_iter().flatten().collect();
        Some(describe(
            &image,
            config,
            reports,
            self.options.metadata.leader().is_some(),
            self.options.clock.wall_ms(),
        ))
    }

    pub(super) fn own_uploads(&self) -> proto::NodeUploads {
        let config = self.options.settings.config().remote.as_ref();
        let storage = self.storage.get();
        let (health, message) = match (config, storage) {
            (None, _) => (
                BackupHealth::Failing,
                "it has no chronik.remote.url".to_owned(),
            ),
            (_, storage) => storage
                .and_then(own_problem)
                .unwrap_or((BackupHealth::Healthy, String::new())),
        };
        proto::NodeUploads {
            node: self.options.node.get(),
            url: config.map_or_default(|it| it.store.url.clone()),
            pending_bytes: storage.map_or(0, |it| it.remote.uploader.stats().pending_bytes),
            health: health.into(),
            message,
            deletion_error: storage.and_then(|it| it.deletion.last_error()),
        }
    }
}

fn own_problem(storage: &ObjectStorage) -> Option<(BackupHealth, String)> {
    let failing = |message: Option<String>| message.map(|it| (BackupHealth::Failing, it));
    let ownership = &storage.backups.context().ownership;
    let not_owner = ownership.state().err().and_then(|why| {
        let health = match why {
            NotOwner::Unchecked => return None,
            NotOwner::ClusterVersionTooOld => BackupHealth::ClusterVersion,
            NotOwner::ReadOnly => BackupHealth::ReadOnly,
            _ if why.is_stopped() => BackupHealth::NotOwner,
            _ => BackupHealth::Failing,
        };
        Some((health, why.to_string()))
    });
    // A partition that can't load is down, which matters more, also after a read-only restore.
    failing(storage.remote.recovery.last_error())
        .or(not_owner)
        .or_else(|| failing(storage.backups.last_error()))
        .or_else(|| failing(storage.remote.uploader.last_error()))
        .or_else(|| failing(ownership.last_error()))
        .or_else(|| {
            let error = storage.checks.last_error();
            failing(error.map(|why| format!("cannot check the backups: {why}")))
        })
}

fn describe(
    image: &Image,
    config: Option<&RemoteConfig>,
    nodes: Vec<proto::NodeUploads>,
    has_leader: bool,
    now_ms: i64,
) -> proto::ObjectStorage {
    let interval = config.map_or(Duration::ZERO, |it| it.backup.interval);
    let check_interval = interval + config.map_or(Duration::ZERO, |it| it.backup.deletion_interval);
    let (health, message) = health(
        image,
        &nodes,
        has_leader,
        (interval, check_interval),
        now_ms,
    );
    let check = image.backup_check();
    let damaged = check.iter().flat_map(|it| &it.damaged);
    let backup = |record: &BackupRecord| proto::Backup {
        name: record.id.to_string(),
        time_ms: record.time_ms,
        partitions_behind: record.partitions_behind,
        ..proto::Backup::default()
    };
    let restored_from = image.timeline_claim().and_then(|it| it.restored_from);
    let recovering = image.partitions().filter(|(_, it)| it.recovery.is_some());
    proto::ObjectStorage {
        url: config.map_or_default(|it| it.store.url.clone()),
        health: health.into(),
        message,
        backup_enabled: config.is_some_and(|it| it.backup.is_enabled),
        backup_interval_ms: interval.as_millis() as u64,
        backup_retention_ms: config.map_or(0, |it| it.backup.retention.as_millis() as u64),
        last_backup: image.last_backup().map(backup),
        last_complete_backup: image.last_complete_backup().map(backup),
        last_verified_backup: check
            .and_then(BackupCheck::newest_whole)
            .as_ref()
            .map(backup),
        checked_time_ms: check.map(|it| it.time_ms),
        lost_objects: check.map_or(0, |it| it.lost.len() as u32),
        damaged_backups: damaged.map(ToString::to_string).collect(),
        pending_bytes: nodes.iter().map(|node| node.pending_bytes).sum(),
        remote_bytes: image.remote_logs().map(|(_, log)| log.bytes).sum(),
        tiered_topics: image.tiered_topics().count() as u32,
        timeline: image.writable_timeline().map(Timeline::get),
        restored_from: restored_from.map(|id| id.to_string()),
        recovering_partitions: recovering.count() as u32,
        nodes,
    }
}

/// The worst problem, with its description.
fn health(
    image: &Image,
    nodes: &[proto::NodeUploads],
    has_leader: bool,
    (interval, check_interval): (Duration, Duration),
    now_ms: i64,
) -> (BackupHealth, String) {
    if !image.supports(Capability::ObjectStorage) {
        let why = NotOwner::ClusterVersionTooOld.to_string();
        return (BackupHealth::ClusterVersion, why);
    }
    // All nodes of a read-only restore say so, which must not hide one that fails to load a partition.
    let rank = |health| match health {
        BackupHealth::ReadOnly => 1,
        BackupHealth::Failing => 2,
        BackupHealth::NotOwner => 3,
        _ => 0,
    };
    let troubled = nodes.iter().rev().filter(|node| rank(node.health()) > 0);
    if let Some(node) = troubled.max_by_key(|node| rank(node.health())) {
        let message = match node.health() {
            BackupHealth::ReadOnly => node.message.clone(),
            _ => format!("node {}: {}", node.node, node.message),
        };
        return (node.health(), message);
    }
    if !has_leader {
        let why = "no backup is taken while the metadata has no leader";
        return (BackupHealth::Failing, why.to_owned());
    }
    let Some(last) = image.last_backup() else {
        let why = "the first backup has not been taken yet";
        return (BackupHealth::NoBackup, why.to_owned());
    };
    let age_if_late = |time_ms: i64, interval: Duration| {
        let age = Duration::from_millis(now_ms.saturating_sub(time_ms).max(0) as u64);
        (age > interval.saturating_mul(3) + Duration::from_mins(1)).then_some(age.as_secs())
    };
    let check = image.backup_check();
    if let Some(check) = check.filter(|it| !it.is_whole()) {
        (BackupHealth::Failing, damage(image, check))
    } else if !last.is_complete() {
        let why = format!(
            "partitions behind in the last backup: {} (`chronik backup verify` names them)",
            last.partitions_behind
        );
        (BackupHealth::Incomplete, why)
    } else if let Some(age) = age_if_late(last.time_ms, interval) {
        (
            BackupHealth::Late,
            format!("the last backup is {age} s old"),
        )
    } else if let Some(age) = check.and_then(|it| age_if_late(it.time_ms, check_interval)) {
        let why = format!("the backups were last checked {age} s ago");
        (BackupHealth::Late, why)
    } else if check.is_none() && image.supports(Capability::BackupChecks) {
        let why =
            "none has been checked since the cluster began to use the store, or was recovered";
        (BackupHealth::NoBackup, why.to_owned())
    } else {
        (BackupHealth::Healthy, String::new())
    }
}

fn damage(image: &Image, check: &BackupCheck) -> String {
    if !check.damaged.contains(&check.backup) {
        return format!("not all objects of backup {} could be read", check.backup);
    }
    let Some(first) = check.lost.first() else {
        return format!("{} is missing or damaged", keys::backup(check.backup));
    };
    let id = first.partition;
    let topic = image.topic_by_id(id.topic);
    // Many partitions may share an object.
    let lost = check.lost.iter();
    let objects: BTreeSet<_> = lost
        .map(|it| keys::log_object(it.partition, it.object))
        .collect();
    format!(
        "missing or damaged objects in backup {}: {}, such as {} of {}-{}; leaders upload again what they still have",
        check.backup,
        objects.len(),
        keys::log_object(id, first.object),
        topic.map_or_else(|| id.topic.to_string(), |it| it.name.to_string()),
        id.partition
    )
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicPartition};
    use chronik_core::metadata::ClusterVersion;
    use chronik_core::metadata::testing::Cluster;
    use chronik_core::metadata::{BackupId, Command, LostObject, ObjectId, PackId, PackSlot};

    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const INTERVALS: (Duration, Duration) = (Duration::from_mins(5), Duration::from_mins(65));

    fn check(backup: BackupRecord, time_ms: i64, is_whole: bool) -> Command {
        Command::RecordBackupCheck(BackupCheck {
            backup: backup.id,
            time_ms,
            verified: is_whole.then_some(backup),
            damaged: Vec::new(),
            lost: Vec::new(),
        })
    }

    #[test]
    fn backups_are_healthy_only_after_a_recent_check_that_has_found_them_whole() {
        let mut cluster = Cluster::of(1);
        let (timeline, now_ms) = (cluster.own_store(), 200 * MINUTE_MS);
        let backup = BackupRecord {
            id: BackupId { timeline, index: 1 },
            time_ms: now_ms,
            partitions_behind: 0,
        };
        for (command, expected) in [
            (Command::RecordBackup(backup), BackupHealth::NoBackup),
            (check(backup, now_ms, false), BackupHealth::Failing),
            (check(backup, 0, true), BackupHealth::Late),
            (check(backup, now_ms, true), BackupHealth::Healthy),
        ] {
            cluster.done(command);
            assert_eq!(
                health(&cluster.image(), &[], true, INTERVALS, now_ms).0,
                expected
            );
        }
    }

    #[test]
    fn a_lost_pack_counts_as_one_object() {
        let timeline = Timeline::FIRST;
        let slot = PackSlot {
            pack: PackId {
                index: 1,
                node: NodeId::FIRST,
                number: 0,
            },
            pack_bytes: 100,
            position: 0,
            oldest_index: 1,
        };
        let lost = |index| LostObject {
            partition: TopicPartition {
                topic: Cluster::topic_id(1),
                partition: PartitionIndex::new(index),
            },
            object: ObjectId {
                timeline,
                leader_epoch: LeaderEpoch::FIRST,
                sequence: 0,
                slot: Some(slot),
            },
            start: Offset::FIRST,
            earlier: None,
        };
        let backup = BackupId { timeline, index: 2 };
        let check = BackupCheck {
            backup,
            time_ms: 0,
            verified: None,
            damaged: vec![backup],
            lost: vec![lost(0), lost(1)],
        };
        let text = damage(&Cluster::of(1).image(), &check);
        assert!(text.contains(": 1, such as logs/packs/"), "{text}");
    }

    fn report(node: i32, health: BackupHealth) -> proto::NodeUploads {
        proto::NodeUploads {
            node,
            health: health.into(),
            message: "why".to_owned(),
            ..proto::NodeUploads::default()
        }
    }

    #[test]
    fn the_health_follows_the_last_backup_unless_a_node_has_a_problem() {
        use BackupHealth::{Failing, Healthy, Incomplete, Late, NoBackup, NotOwner, ReadOnly};
        let at = |image: &Image, minutes: i64, nodes: &[proto::NodeUploads]| {
            health(image, nodes, true, INTERVALS, minutes * MINUTE_MS)
        };
        let mut cluster = Cluster::of(1);
        let timeline = cluster.own_store();
        assert_eq!(at(&cluster.image(), 0, &[]).0, NoBackup);
        let mut record = |index, partitions_behind| {
            let backup = BackupRecord {
                id: BackupId { timeline, index },
                time_ms: 0,
                partitions_behind,
            };
            cluster.done(Command::RecordBackup(backup));
            cluster.done(check(backup, 0, true));
            cluster.image()
        };
        let image = record(1, 0);
        assert_eq!(
            at(&image, 16, &[report(0, Healthy)]),
            (Healthy, String::new())
        );
        assert_eq!(at(&image, 17, &[]).0, Late);
        let without_leader = health(&image, &[report(0, Healthy)], false, INTERVALS, 0);
        assert_eq!(without_leader.0, Failing);
        let nodes = [report(0, ReadOnly), report(1, Failing), report(2, Failing)];
        assert_eq!(at(&image, 0, &nodes), (Failing, "node 1: why".to_owned()));
        let nodes = [report(0, Failing), report(1, NotOwner)];
        assert_eq!(at(&image, 0, &nodes).0, NotOwner);
        assert_eq!(at(&record(2, 3), 0, &[]).0, Incomplete);
        let old = Image::empty_at("c", ClusterVersion::SECURITY);
        assert_eq!(at(&old, 0, &[]).0, BackupHealth::ClusterVersion);
    }
}
