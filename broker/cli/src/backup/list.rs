//! `chronik backup list`: the backups in an object store.

use chronik_client::units::format_size;
use chronik_core::metadata::BackupId;
use chronik_remote::backup::{self, BackupError, BackupHeader};
use chronik_remote::store::Store;
use futures::{StreamExt as _, stream};
use serde::Serialize;

use crate::Failure;
use crate::output::{Output, cell_or_dash, format_time};

/// How many headers are read at the same time.
const CONCURRENCY: usize = 16;

/// If the header can't be read, only the name, the timeline and the error are known.
#[derive(Default, Serialize)]
struct BackupRow {
    name: String,
    timeline: u32,
    cluster_id: Option<String>,
    time_ms: Option<i64>,
    group_offsets_time_ms: Option<i64>,
    topics: Option<u32>,
    partitions: Option<u32>,
    partitions_behind: Option<u32>,
    bytes: Option<u64>,
    error: Option<String>,
}

impl BackupRow {
    fn new(id: BackupId, header: Result<BackupHeader, BackupError>) -> Self {
        let row = Self {
            name: id.to_string(),
            timeline: id.timeline.get(),
            ..Self::default()
        };
        match header {
            Ok(header) => Self {
                cluster_id: Some(header.cluster_id),
                time_ms: Some(header.time_ms),
                group_offsets_time_ms: header.group_offsets_time_ms,
                topics: Some(header.topics),
                partitions: Some(header.partitions),
                partitions_behind: Some(header.partitions_behind),
                bytes: Some(header.bytes),
                ..row
            },
            Err(error) => Self {
                error: Some(error.to_string()),
                ..row
            },
        }
    }

    fn cells(&self) -> Vec<String> {
        let state = match self.partitions_behind {
            None => "unreadable".to_owned(),
            Some(0) if self.group_offsets_time_ms.is_none() => "tiered topics only".to_owned(),
            Some(0) => "complete".to_owned(),
            Some(count) => format!("{count} behind"),
        };
        vec![
            self.name.clone(),
            cell_or_dash(self.time_ms.map(format_time)),
            cell_or_dash(self.cluster_id.as_ref()),
            cell_or_dash(self.topics),
            cell_or_dash(self.partitions),
            cell_or_dash(self.bytes.map(format_size)),
            state,
        ]
    }
}

pub(super) async fn run(store: &Store, out: Output) -> Result<(), Failure> {
    let mut headers = stream::iter(backup::kept(store).await?)
        .map(|id| async move { (id, backup::read_header(store, id).await) })
        .buffered(CONCURRENCY);
    let mut rows = Vec::new();
    while let Some((id, header)) = headers.next().await {
        match header {
            // It has expired since the listing.
            Err(error) if error.is_missing() => {}
            Err(error @ BackupError::Store(_)) => return Err(error.into()),
            header => rows.push(BackupRow::new(id, header)),
        }
    }
    let headings = [
        "NAME",
        "TIME",
        "CLUSTER",
        "TOPICS",
        "PARTITIONS",
        "SIZE",
        "STATE",
    ];
    out.if_empty("there are no backups under this prefix; is the URL that of the cluster?")
        .print_table(&headings, &rows, BackupRow::cells)?;
    let errors: Vec<String> = rows.into_iter().filter_map(|row| row.error).collect();
    if errors.is_empty() {
        Ok(())
    } else {
        Err(Failure::Failed(errors.join("\n")))
    }
}
