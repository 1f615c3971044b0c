//! Prints the index of a segment, which maps offsets and times to byte positions.

use std::path::Path;
use std::sync::Arc;

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::real::RealDisk;
use chronik_core::log::segment::index::read_all;
use serde::Serialize;

use crate::Failure;
use crate::args::GlobalArgs;
use crate::output::cell_or_dash;

#[derive(Serialize)]
struct IndexEntryRow {
    relative_offset: u32,
    position: u32,
    /// `None` if no batch is before this entry.
    max_timestamp_before: Option<i64>,
}

pub(super) fn dump(path: &Path, global: &GlobalArgs) -> Result<(), Failure> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let entries = read_all(&disk, path)
        .map_err(|why| Failure::Failed(format!("{}: {why}", path.display())))?;
    let rows: Vec<IndexEntryRow> = entries
        .iter()
        .map(|entry| IndexEntryRow {
            relative_offset: entry.relative_offset,
            position: entry.position,
            max_timestamp_before: (entry.max_timestamp_before != i64::MIN)
                .then_some(entry.max_timestamp_before),
        })
        .collect();
    global.stdout().print_table(
        &["RELATIVE OFFSET", "POSITION", "MAX TIME BEFORE"],
        &rows,
        |row| {
            vec![
                row.relative_offset.to_string(),
                row.position.to_string(),
                cell_or_dash(row.max_timestamp_before),
            ]
        },
    )
}
