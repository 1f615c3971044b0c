//! Prints a backup from an object store: what it lacks, and the remote log of each partition. Users and
//! settings are left out, because they have secrets.

use std::path::Path;

use bytes::Bytes;
use chronik_core::metadata::{Image, RemoteLog};
use chronik_remote::backup::Backup;
use chronik_remote::keys;
use serde::Serialize;

use crate::Failure;
use crate::args::GlobalArgs;
use crate::backup::BackupReport;
use crate::output::{cell_or_dash, count_of, table};
use chronik_server::admin::describe_backup;

#[derive(Serialize)]
struct BackupDump {
    backup: BackupReport,
    cluster_id: String,
    /// The earlier backups that were kept when this one was taken.
    kept: Vec<String>,
    partitions: Vec<PartitionRow>,
}

#[derive(Serialize)]
struct PartitionRow {
    topic: String,
    topic_id: String,
    partition: i32,
    log_start: i64,
    end: i64,
    bytes: u64,
    /// The key of the object with the manifest.
    manifest: Option<String>,
}

pub(super) fn dump(path: &Path, bytes: &Bytes, global: &GlobalArgs) -> Result<(), Failure> {
    let backup = Backup::decode(&path.display().to_string(), bytes)?;
    let kept = backup.header.kept.iter().map(|it| it.id.to_string());
    let dump = BackupDump {
        backup: describe_backup(&backup).into(),
        cluster_id: backup.header.cluster_id.clone(),
        kept: kept.collect(),
        partitions: partition_rows(&backup.image),
    };
    global.stdout().print(&dump, to_text)
}

fn partition_rows(image: &Image) -> Vec<PartitionRow> {
    let rows = image.topics().flat_map(|topic| {
        topic.indexed().map(|(id, _)| {
            let log = image.remote_log(&id).unwrap_or(&RemoteLog::EMPTY);
            PartitionRow {
                topic: topic.name.to_string(),
                topic_id: topic.id.to_string(),
                partition: id.partition.get(),
                log_start: log.log_start.get(),
                end: log.next_offset().get(),
                bytes: log.bytes,
                manifest: log.manifest.map(|it| keys::log_object(id, it.object)),
            }
        })
    });
    rows.collect()
}

fn to_text(dump: &BackupDump) -> String {
    let rows = dump.partitions.iter().map(|it| {
        vec![
            it.topic.clone(),
            it.partition.to_string(),
            it.log_start.to_string(),
            it.end.to_string(),
            it.bytes.to_string(),
            cell_or_dash(it.manifest.as_ref()),
        ]
    });
    let headings = ["TOPIC", "PARTITION", "START", "END", "BYTES", "MANIFEST"];
    format!(
        "{}cluster {}; keeps {}\n{}",
        dump.backup.to_text(),
        dump.cluster_id,
        count_of(dump.kept.len() as u64, "earlier backup"),
        table(&headings, rows)
    )
}
