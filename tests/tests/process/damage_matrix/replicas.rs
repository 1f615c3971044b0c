//! Compares the replicas by their files.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;

use super::case::Topic;
use super::files::files_ending_with;
use super::load::{Ledger, Load};
use super::supervised::Supervised;

/// Waits until the segments of each replica have all acknowledged records, and are the same as those
/// of the others. Each replica compacts on its own, so there only the records are checked.
pub(super) fn wait_until_identical(cluster: &mut Supervised, load: &Load) {
    for topic in Topic::ALL {
        let name = load.topic_name(topic);
        cluster.wait_for(|nodes| {
            let mut logs = Vec::new();
            for (id, node) in nodes.nodes().enumerate() {
                let log = read_log(&node.data_dir().join(format!("wal/{name}/0")))
                    .and_then(|log| check_log(&log, load.ledger(topic)).map(|()| log));
                logs.push(log.map_err(|why| format!("{name} on node {id}: {why}"))?);
            }
            if topic == Topic::Compacted || logs.iter().all(|log| *log == logs[0]) {
                return Ok(());
            }
            // A repair may seal a segment of an internal topic, which only that replica then compacts.
            let has_same_keys = |log: &Vec<u8>| newest_records(log) == newest_records(&logs[0]);
            if load.ledger(topic).is_none() && logs.iter().all(has_same_keys) {
                return Ok(());
            }
            let sizes: Vec<usize> = logs.iter().map(Vec::len).collect();
            Err(format!("the replicas of {name} differ: {sizes:?} bytes"))
        });
    }
}

/// All segments, one after the other. Replicas may roll them at different offsets.
fn read_log(dir: &Path) -> Result<Vec<u8>, String> {
    let mut log = Vec::new();
    for path in files_ending_with(dir, ".log") {
        log.extend(fs::read(&path).map_err(|why| format!("{}: {why}", path.display()))?);
    }
    Ok(log)
}

/// The offset and value of the last record of each key, in a log that has passed `check_log`.
fn newest_records(mut log: &[u8]) -> BTreeMap<&[u8], (i64, Option<&[u8]>)> {
    let mut newest = BTreeMap::new();
    while let Ok(header) = BatchHeader::read_stored(log) {
        let (batch, rest) = log.split_at(header.size());
        for record in Records::new(&batch[HEADER_BYTES..], header.count) {
            let record = record.expect("its batch is intact");
            let offset = header.base_offset + i64::from(record.offset_delta);
            newest.insert(record.key.unwrap_or_default(), (offset, record.value));
        }
        log = rest;
    }
    newest
}

fn check_log(mut log: &[u8], ledger: Option<&Ledger>) -> Result<(), String> {
    let mut records = BTreeMap::new();
    let (mut end, mut epoch) = (0, 0);
    while !log.is_empty() {
        let damaged = |why: &dyn std::fmt::Debug| format!("the batch after offset {end}: {why:?}");
        let header = BatchHeader::read_stored(log).map_err(|why| damaged(&why))?;
        let (batch, rest) = log.split_at(header.size());
        if header.base_offset < end || header.leader_epoch < epoch {
            return Err(damaged(&header));
        }
        if ledger.is_some() && !header.is_control() {
            for record in Records::new(&batch[HEADER_BYTES..], header.count) {
                let record = record.map_err(|why| damaged(&why))?;
                let offset = header.base_offset + i64::from(record.offset_delta);
                records.insert(offset, (record.key, record.value));
            }
        }
        (log, end, epoch) = (rest, header.last_offset() + 1, header.leader_epoch);
    }
    let Some(ledger) = ledger else { return Ok(()) };
    for (offset, (key, value)) in &records {
        ledger.check(*offset, *key, *value)?;
    }
    match ledger.required(false).find(|it| !records.contains_key(it)) {
        Some(offset) => Err(format!("offset {offset} is missing")),
        None => Ok(()),
    }
}

#[test]
fn the_comparison_of_keys_allows_for_compaction_and_finds_a_lost_record() {
    use chronik_base::record::{BatchBuilder, Compression};
    let log = |offsets: &[usize]| -> Vec<u8> {
        let batches = offsets.iter().flat_map(|&offset| {
            let key = [b"a", b"b", b"a"][offset];
            let builder = BatchBuilder::new(Compression::None).record(0, Some(key), Some(b"v"));
            let mut batch = builder.build_vec();
            batch[..8].copy_from_slice(&(offset as i64).to_be_bytes());
            batch[12..16].fill(0); // The leader epoch.
            batch
        });
        batches.collect()
    };
    let whole = log(&[0, 1, 2]);
    assert_eq!(newest_records(&log(&[1, 2])), newest_records(&whole));
    assert_ne!(newest_records(&log(&[0, 1])), newest_records(&whole));
    assert_ne!(newest_records(&log(&[0, 2])), newest_records(&whole));
}
