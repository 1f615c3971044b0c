//! Prints the commit rounds of a journal file, as a replay reads them.

use std::collections::HashMap;
use std::fmt::Write;

use chronik_core::wal::journal::{self, Entry};
use serde::Serialize;

use crate::Failure;
use crate::args::GlobalArgs;

#[derive(Serialize)]
struct JsonRound {
    position: u64,
    generation: u64,
    number: u64,
    bytes: u64,
    /// Generation and byte position. Everything before them is already in the segments.
    spent: (u64, u64),
    clean_shutdown: bool,
    entries: Vec<JsonEntry>,
}

#[derive(Serialize)]
struct JsonEntry {
    kind: &'static str,
    file: u64,
    path: Option<String>,
    position: Option<u64>,
    bytes: Option<u64>,
}

pub(super) fn dump(bytes: &[u8], global: &GlobalArgs) -> Result<(), Failure> {
    global
        .stdout()
        .print(&read_rounds(bytes), |rounds| to_text(rounds))
}

fn read_rounds(bytes: &[u8]) -> Vec<JsonRound> {
    let mut paths = HashMap::new();
    journal::read(bytes)
        .map(|round| JsonRound {
            position: round.position.byte,
            generation: round.position.generation,
            number: round.number,
            bytes: round.bytes,
            spent: (round.spent.generation, round.spent.byte),
            clean_shutdown: round.clean,
            entries: round
                .entries()
                .map(|entry| json_entry(entry, &mut paths))
                .collect(),
        })
        .collect()
}

fn json_entry(entry: Entry<'_>, paths: &mut HashMap<u64, String>) -> JsonEntry {
    let (kind, file, position, bytes) = match entry {
        Entry::Registered { file, path } => {
            paths.insert(file.0, path.display().to_string());
            ("registered", file, None, None)
        }
        Entry::Appended {
            file,
            position,
            data,
        } => ("appended", file, Some(position), Some(data.len() as u64)),
        Entry::Synced {
            file,
            position,
            length,
        } => ("synced", file, Some(position), Some(length)),
        Entry::Retired { file } => ("retired", file, None, None),
    };
    JsonEntry {
        kind,
        file: file.0,
        path: paths.get(&file.0).cloned(),
        position,
        bytes,
    }
}

fn to_text(rounds: &[JsonRound]) -> String {
    let mut out = String::new();
    for round in rounds {
        let _ = writeln!(
            out,
            "{:>10}  round {}  generation {}  {} bytes  spent before {}:{}{}",
            round.position,
            round.number,
            round.generation,
            round.bytes,
            round.spent.0,
            round.spent.1,
            if round.clean_shutdown {
                "  clean shutdown"
            } else {
                ""
            }
        );
        for entry in &round.entries {
            let path = entry.path.as_deref().unwrap_or("?");
            let place = match (entry.position, entry.bytes) {
                (Some(position), Some(bytes)) => format!(" {bytes} bytes at {position}"),
                _ => String::new(),
            };
            let _ = writeln!(
                out,
                "            {} {} {path}{place}",
                entry.kind, entry.file
            );
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_bytes_contain_no_rounds() {
        assert!(read_rounds(&[0; 8192]).is_empty());
        assert!(read_rounds(b"noise").is_empty());
    }
}
