//! Describes the object store and the backups. The backups are in the metadata; what keeps a node from
//! uploading is known only to that node, so all are asked.

use std::time::Duration;

use chronik_config::RemoteConfig;
use chronik_core::metadata::{BackupRecord, ClusterVersion, Image, Timeline};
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
            tokio::time::timeout(REPORT_TIMEOUT, report)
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
            url: config.map(|it| it.store.url.clone()).unwrap_or_default(),
            pending_bytes: storage.map_or(0, |it| it.remote.uploader.stats().pending_bytes),
            health: health.into(),
            message,
            deletion_error: storage.and_then(|it| it.deletion.last_error()),
        }
    }
}

fn own_problem(storage: &ObjectStorage) -> Option<(BackupHealth, String)> {
    let failing = |message: Option<String>| message.map(|it| (BackupHealth::Failing, it));
    let not_owner = storage.backups.context().ownership.state().err();
    let not_owner = not_owner.and_then(|why| {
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
}

fn describe(
    image: &Image,
    config: Option<&RemoteConfig>,
    nodes: Vec<proto::NodeUploads>,
    now_ms: i64,
) -> proto::ObjectStorage {
    let interval = config.map_or(Duration::ZERO, |it| it.backup.interval);
    let (health, message) = health(image, &nodes, interval, now_ms);
    let backup = |record: &BackupRecord| proto::Backup {
        name: record.id.to_string(),
        time_ms: record.time_ms,
        partitions_behind: record.partitions_behind,
        ..proto::Backup::default()
    };
    let restored_from = image.timeline_claim().and_then(|it| it.restored_from);
    let recovering = image.partitions().filter(|(_, it)| it.recovery.is_some());
    proto::ObjectStorage {
        url: config.map(|it| it.store.url.clone()).unwrap_or_default(),
        health: health.into(),
        message,
        backup_enabled: config.is_some_and(|it| it.backup.is_enabled),
        backup_interval_ms: interval.as_millis() as u64,
        backup_retention_ms: config.map_or(0, |it| it.backup.retention.as_millis() as u64),
        last_backup: image.last_backup().map(backup),
        last_complete_backup: image.last_complete_backup().map(backup),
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
    interval: Duration,
    now_ms: i64,
) -> (BackupHealth, String) {
    if image.cluster_version() < ClusterVersion::OPERATIONS {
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
    let Some(last) = image.last_backup() else {
        let why = "the first backup has not been taken yet";
        return (BackupHealth::NoBackup, why.to_owned());
    };
    let age = Duration::from_millis(now_ms.saturating_sub(last.time_ms).max(0) as u64);
    if !last.is_complete() {
        let why = format!(
            "partitions behind in the last backup: {} (`chronik backup verify` names them)",
            last.partitions_behind
        );
        (BackupHealth::Incomplete, why)
    } else if age > interval.saturating_mul(3) + Duration::from_mins(1) {
        let why = format!("the last backup is {} s old", age.as_secs());
        (BackupHealth::Late, why)
    } else {
        (BackupHealth::Healthy, String::new())
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::Cluster;
    use chronik_core::metadata::{BackupId, Command};

    use super::*;

    const MINUTE_MS: i64 = 60_000;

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
            health(image, nodes, Duration::from_mins(5), minutes * MINUTE_MS)
        };
        let mut cluster = Cluster::of(1);
        let timeline = cluster.own_store();
        assert_eq!(at(&cluster.image(), 0, &[]).0, NoBackup);
        let mut record = |index, partitions_behind| {
            cluster.done(Command::RecordBackup(BackupRecord {
                id: BackupId { timeline, index },
                time_ms: 0,
                partitions_behind,
            }));
            cluster.image()
        };
        let image = record(1, 0);
        assert_eq!(
            at(&image, 16, &[report(0, Healthy)]),
            (Healthy, String::new())
        );
        assert_eq!(at(&image, 17, &[]).0, Late);
        let nodes = [report(0, ReadOnly), report(1, Failing), report(2, Failing)];
        assert_eq!(at(&image, 0, &nodes), (Failing, "node 1: why".to_owned()));
        let nodes = [report(0, Failing), report(1, NotOwner)];
        assert_eq!(at(&image, 0, &nodes).0, NotOwner);
        assert_eq!(at(&record(2, 3), 0, &[]).0, Incomplete);
        let old = Image::empty_at("c", ClusterVersion::SECURITY);
        assert_eq!(at(&old, 0, &[]).0, BackupHealth::ClusterVersion);
    }
}
