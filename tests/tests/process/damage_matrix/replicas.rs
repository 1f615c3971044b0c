//! Compares the replicas by their files, and asks each one for its log start.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_client::BrokerConnection;
use chronik_protocol::message;
use chronik_tests::Node;
use kafka_wire::FetchRequest;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};

use super::case::Topic;
use super::files::segments;
use super::load::{CALL_TIMEOUT, Ledger, Load};
use super::supervised::{NODES, Supervised};

/// The last version of Fetch with names of topics. Followers answer it too.
const FETCH_VERSION: i16 = 12;
const OFFSET_OUT_OF_RANGE: i16 = 1;

/// Checks that no replica has moved its log start. The files of a tiered topic don't show that.
pub(super) fn check_log_starts(cluster: &mut Supervised, load: &Load) {
    for topic in load.topics() {
        let name = load.topic_name(topic);
        for id in 0..NODES {
            let is_whole = cluster.wait_for(|nodes| starts_at_zero(&nodes[id], &name));
            assert!(is_whole, "node {id} has moved the log start of {name}");
        }
    }
}

/// A node that has just been started may still count as in sync before its ports are open.
pub(super) fn wait_until_serving(cluster: &mut Supervised) {
    for id in 0..NODES {
        cluster.wait_for(|nodes| starts_at_zero(&nodes[id], "__consumer_offsets"));
    }
}

/// Fetches offset 0 from a node's own replica.
fn starts_at_zero(node: &Node, topic: &str) -> Result<bool, String> {
    let partitions = vec![message!(FetchPartition { fetch_offset: 0 })];
    let topics = vec![message!(FetchTopic {
        topic: topic.into(),
        partitions
    })];
    let request = message!(FetchRequest {
        session_epoch: -1,
        topics
    });
    let address = node.bootstrap();
    let fetch = async {
        let connection = BrokerConnection::open(&address, Arc::default(), Arc::new(|_| ())).await?;
        connection.send_up_to(FETCH_VERSION, &request).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.expect("a runtime can be built");
    let response = runtime.block_on(async { tokio::time::timeout(CALL_TIMEOUT, fetch).await });
    let failure = |why: String| format!("fetching {topic} from {address}: {why}");
    let response = response
        .map_err(|why| failure(why.to_string()))?
        .map_err(|why| failure(why.to_string()))?;
    let partition = &response.responses[0].partitions[0];
    match partition.error_code {
        0 => Ok(partition.log_start_offset == 0),
        OFFSET_OUT_OF_RANGE => Ok(false),
        code => Err(failure(format!("error {code}"))),
    }
}

/// Waits until the segments of each replica have all acknowledged records, and are the same as those
/// of the others. Each replica compacts on its own, so there only the records are checked. Those of
/// a tiered topic may begin at different offsets.
///
/// The segments in `unseen` have appeared under a running node, which need not notice them before its
/// next start.
pub(super) fn wait_until_identical(cluster: &mut Supervised, load: &Load, unseen: &[PathBuf]) {
    for topic in load.topics() {
        let name = load.topic_name(topic);
        let is_tiered = topic == Topic::Tiered;
        let read_checked = |paths: &[PathBuf]| {
            let log = read_log(paths)?;
            check_log(&log, load.ledger(topic), is_tiered).map(|()| log)
        };
        cluster.wait_for(|nodes| {
            let mut logs = Vec::new();
            for (id, node) in nodes.nodes().enumerate() {
                let mut paths = segments(node, &name);
                let log = read_checked(&paths).or_else(|_| {
                    paths.retain(|path| !unseen.contains(path));
                    read_checked(&paths)
                });
                logs.push(log.map_err(|why| format!("{name} on node {id}: {why}"))?);
            }
            if topic == Topic::Compacted || logs.iter().all(|log| *log == logs[0]) {
                return Ok(());
            }
            if is_tiered
                && logs
                    .iter()
                    .any(|longest| logs.iter().all(|log| longest.ends_with(log)))
            {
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
fn read_log(paths: &[PathBuf]) -> Result<Vec<u8>, String> {
    let mut log = Vec::new();
    for path in paths {
        log.extend(fs::read(path).map_err(|why| format!("{}: {why}", path.display()))?);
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

fn check_log(mut log: &[u8], ledger: Option<&Ledger>, is_tiered: bool) -> Result<(), String> {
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
    let first = records.keys().next().copied();
    let local_start = first.filter(|_| is_tiered).unwrap_or(0);
    let mut required = ledger.required(false).filter(|it| *it >= local_start);
    match required.find(|it| !records.contains_key(it)) {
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
