//! Prints a segment's index of aborted transactions.

use std::path::Path;

use chronik_core::log::segment::transaction_index::{AbortedTransaction, ENTRY_BYTES};
use serde::Serialize;

use crate::Failure;
use crate::args::GlobalArgs;

#[derive(Serialize)]
struct AbortedRow {
    producer_id: i64,
    first_offset: i64,
    last_offset: i64,
    last_stable_offset: i64,
}

pub(super) fn dump(path: &Path, file: &[u8], global: &GlobalArgs) -> Result<(), Failure> {
    let entries = file
        .as_chunks()
        .0
        .iter()
        .map_while(AbortedTransaction::decode);
    let rows: Vec<AbortedRow> = entries
        .map(|aborted| AbortedRow {
            producer_id: aborted.producer_id.get(),
            first_offset: aborted.first.get(),
            last_offset: aborted.last.get(),
            last_stable_offset: aborted.last_stable.get(),
        })
        .collect();
    let headings = ["PRODUCER", "FIRST OFFSET", "MARKER", "LAST STABLE OFFSET"];
    global.stdout().print_table(&headings, &rows, |row| {
        let cells = [
            row.producer_id,
            row.first_offset,
            row.last_offset,
            row.last_stable_offset,
        ];
        cells.iter().map(ToString::to_string).collect()
    })?;
    let valid_bytes = rows.len() * ENTRY_BYTES;
    if valid_bytes < file.len() {
        return Err(Failure::Failed(format!(
            "{}: after {valid_bytes} bytes: an entry is damaged",
            path.display()
        )));
    }
    Ok(())
}
