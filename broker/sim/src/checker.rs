//! The checker knows what clients and nodes have seen, and finds contradictions. These rules must
//! hold:
//! - Acknowledged records stay, each one once and in order.
//! - No record of an idempotent producer is stored unless all its earlier ones are.
//! - A record that a consumer has read never changes or disappears.
//! - Records whose deletion was acknowledged never return.
//! - The replicas of a partition are equal up to their high watermarks.
//! - There is one leader in each leader epoch.
//! - Each replica that can be elected has all committed records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_core::log::{FetchIsolation, LogAppendInfo, LogReadRequest};
use chronik_core::stream::Partition;
use parking_lot::Mutex;

use super::network::ProcessId;
use super::scenario::CleanupPolicy;
use super::trace::{Trace, note};

/// The value of a record. It identifies the record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordValue {
    pub(super) producer: u64,
    /// The position of the record among those of the same producer and partition.
    pub(super) number: u64,
    pub(super) key: u8,
}

impl RecordValue {
    pub(super) fn encode(self, padding: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(17 + padding);
        bytes.extend(self.producer.to_be_bytes());
        bytes.extend(self.number.to_be_bytes());
        bytes.push(self.key);
        bytes.resize(17 + padding, b'.');
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let number =
            |range: Range<usize>| Some(u64::from_be_bytes(bytes.get(range)?.try_into().ok()?));
        Some(Self {
            producer: number(0..8)?,
            number: number(8..16)?,
            key: *bytes.get(16)?,
        })
    }
}

/// What is known about a partition.
struct PartitionHistory {
    name: String,
    cleanup: CleanupPolicy,
    /// The highest log start of any replica.
    log_start: i64,
    /// The end of the records that administrators have deleted.
    deleted_end: i64,
    /// The end of the last deletion that was acknowledged, and the newest leader epoch at that time.
    acked_deletion: Option<(i64, LeaderEpoch)>,
    /// The newest leader epoch in which a record was acknowledged.
    last_acked_epoch: Option<LeaderEpoch>,
    acked: BTreeMap<i64, RecordValue>,
    read: BTreeMap<i64, RecordValue>,
    /// The offset of each acknowledged or read record.
    offsets: BTreeMap<RecordValue, i64>,
    /// The highest high watermark of any replica.
    high_watermark: i64,
    /// Offsets that a repair may leave out: deleted ones, and those that were not committed when an
    /// administrator gave them up.
    given_up: BTreeSet<i64>,
}

#[derive(Default)]
struct ClusterHistory {
    partitions: BTreeMap<TopicPartition, PartitionHistory>,
    leaders: BTreeMap<(TopicPartition, LeaderEpoch), ProcessId>,
    /// The first violation.
    violation: Option<String>,
    /// The index of the newest metadata image of any node.
    newest_image: u64,
}

pub(super) struct Checker {
    history: Mutex<ClusterHistory>,
    trace: Trace,
}

impl Checker {
    pub(super) fn new(trace: Trace) -> Self {
        Self {
            history: Mutex::default(),
            trace,
        }
    }

    /// The first violation of a rule.
    pub(super) fn violation(&self) -> Option<String> {
        self.history.lock().violation.clone()
    }

    /// The newest epoch in which a node was seen to lead a partition.
    pub(super) fn newest_epoch(&self, partition: TopicPartition) -> Option<LeaderEpoch> {
        let history = self.history.lock();
        let newest = history.leaders.keys().rfind(|(id, _)| *id == partition);
        newest.map(|(_, epoch)| *epoch)
    }

    /// The offset after the last acknowledged record.
    pub(super) fn acked_end(&self, partition: TopicPartition) -> i64 {
        self.with_partition(partition, |partition| {
            let last = partition.acked.last_key_value();
            last.map_or(0, |(offset, _)| offset + 1)
        })
        .unwrap_or(0)
    }

    /// The end of the records that administrators have deleted.
    pub(super) fn deleted_end(&self, partition: TopicPartition) -> i64 {
        self.with_partition(partition, |partition| partition.deleted_end)
            .unwrap_or(0)
    }

    /// Whether batches may have been deleted from the log.
    pub(super) fn has_deleted(&self, partition: TopicPartition) -> bool {
        self.with_partition(partition, |partition| {
            partition.log_start > 0 || partition.cleanup == CleanupPolicy::Compaction
        })
        .unwrap_or(false)
    }

    pub(super) fn has_acked(&self, partition: TopicPartition) -> bool {
        self.with_partition(partition, |partition| !partition.acked.is_empty())
            .unwrap_or(false)
    }

    /// Whether a record was acknowledged in an epoch after this one.
    pub(super) fn has_acked_since(&self, partition: TopicPartition, epoch: LeaderEpoch) -> bool {
        self.with_partition(partition, |partition| {
            partition.last_acked_epoch.is_some_and(|last| last > epoch)
        })
        .unwrap_or(false)
    }

    fn with_partition<T>(
        &self,
        id: TopicPartition,
        function: impl FnOnce(&mut PartitionHistory) -> T,
    ) -> Option<T> {
        self.history.lock().partitions.get_mut(&id).map(function)
    }

    pub(super) fn report_violation(&self, violation: String) {
        note!(self.trace, "VIOLATION: {violation}");
        self.history.lock().violation.get_or_insert(violation);
    }

    fn check(&self, check: impl FnOnce(&mut ClusterHistory) -> Result<(), String>) {
        let result = check(&mut self.history.lock());
        if let Err(violation) = result {
            self.report_violation(violation);
        }
    }

    /// Starts to check a new partition.
    pub(super) fn add_partition(
        &self,
        partition: TopicPartition,
        topic: &str,
        cleanup: CleanupPolicy,
    ) {
        let history = PartitionHistory {
            name: format!("{topic}-{}", partition.partition),
            cleanup,
            log_start: 0,
            deleted_end: 0,
            acked_deletion: None,
            last_acked_epoch: None,
            acked: BTreeMap::new(),
            read: BTreeMap::new(),
            offsets: BTreeMap::new(),
            high_watermark: 0,
            given_up: BTreeSet::new(),
        };
        self.history.lock().partitions.insert(partition, history);
    }

    /// Records the log start of a replica.
    pub(super) fn record_log_start(&self, partition: TopicPartition, log_start: Offset) {
        self.with_partition(partition, |partition| {
            partition.log_start = partition.log_start.max(log_start.get());
        });
    }

    /// Records that an administrator deletes the records before `end`.
    pub(super) fn record_deletion(&self, partition: TopicPartition, end: i64) {
        self.with_partition(partition, |partition| {
            partition.deleted_end = partition.deleted_end.max(end);
        });
    }

    /// Records that the deletion of the records before `end` was acknowledged.
    pub(super) fn record_acked_deletion(&self, partition: TopicPartition, end: i64) {
        let deletion = self.newest_epoch(partition).map(|epoch| (end, epoch));
        self.with_partition(partition, |partition| {
            partition.acked_deletion = partition.acked_deletion.max(deletion);
        });
    }

    /// Checks that a leader serves no records whose deletion was acknowledged before its epoch.
    pub(super) fn check_log_start(&self, id: TopicPartition, epoch: LeaderEpoch, start: Offset) {
        self.check(|history| {
            let Some(partition) = history.partitions.get(&id) else {
                return Ok(());
            };
            match partition.acked_deletion {
                Some((end, deleted_in)) if deleted_in < epoch && start.get() < end => Err(format!(
                    "{} starts at offset {start} in epoch {epoch}, but the deletion up to {end} was acknowledged",
                    partition.name
                )),
                _ => Ok(()),
            }
        });
    }

    /// Records that an administrator gives up these offsets. That excuses only the loss of those that
    /// no client knows of, and that no replica has committed.
    pub(super) fn record_accepted_loss(&self, partition: TopicPartition, offsets: &Range<Offset>) {
        let acked_end = self.acked_end(partition);
        self.with_partition(partition, |partition| {
            let read_end = partition.read.last_key_value().map_or(0, |it| it.0 + 1);
            let committed_end = partition.high_watermark.max(acked_end).max(read_end);
            (partition.given_up).extend(offsets.start.get().max(committed_end)..offsets.end.get());
        });
    }

    /// A repair drops deleted records that are damaged, and a crash may then take the log start back.
    pub(super) fn allow_gaps_below(&self, partition: TopicPartition, end: i64) {
        self.with_partition(partition, |partition| partition.given_up.extend(0..end));
    }

    /// Records the high watermark of a replica.
    pub(super) fn record_high_watermark(&self, partition: TopicPartition, high_watermark: i64) {
        self.with_partition(partition, |partition| {
            partition.high_watermark = partition.high_watermark.max(high_watermark);
        });
    }

    /// Checks that a process is the only leader in its epoch.
    pub(super) fn record_leader(
        &self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        process: ProcessId,
    ) {
        self.check(|history| {
            let first = *history.leaders.entry((partition, epoch)).or_insert(process);
            if first == process {
                return Ok(());
            }
            Err(format!(
                "{partition:?} has two leaders in epoch {epoch}: {first:?} and {process:?}"
            ))
        });
    }

    /// Whether no node has had a newer metadata image. If all nodes with a newer one are down, the
    /// others do not know which replicas have left the ISR. But they cannot elect a leader either.
    pub(super) fn is_newest_image(&self, index: u64) -> bool {
        let newest = &mut self.history.lock().newest_image;
        *newest = index.max(*newest);
        *newest == index
    }

    /// Checks that a replica that can be elected has all committed records on its disk. Otherwise
    /// it would give their offsets to other records.
    pub(super) fn check_electable(&self, partition: TopicPartition, node: i32, flushed_end: i64) {
        self.check(|history| {
            let Some(partition) = history.partitions.get(&partition) else {
                return Ok(());
            };
            let (name, high_watermark) = (&partition.name, partition.high_watermark);
            if flushed_end >= high_watermark {
                return Ok(());
            }
            Err(format!(
                "node {node} can be elected as leader of {name}, but has records up to {flushed_end} only, and the high watermark is {high_watermark}"
            ))
        });
    }

    /// Checks the records of a batch that a leader has acknowledged with acks=all.
    pub(super) fn record_acked(
        &self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        appended: LogAppendInfo,
        values: &[RecordValue],
    ) {
        let (base, end) = (appended.base_offset.get(), appended.end_offset.get());
        self.check(|history| {
            let count = values.len() as u64;
            self.trace.count("records acknowledged", count);
            if appended.duplicate { self.trace.count("records acknowledged as duplicates", count); }
            if end - base != values.len() as i64 {
                return Err(format!(
                    "a batch with the records {values:?} is acknowledged with the offsets {base} to {end}"
                ));
            }
            let Some(partition) = history.partitions.get_mut(&partition) else {
                return Ok(());
            };
            partition.last_acked_epoch = partition.last_acked_epoch.max(Some(epoch));
            for (offset, value) in (base..).zip(values) {
                partition.check_offset(offset, *value, "acknowledged")?;
                partition.acked.insert(offset, *value);
            }
            Ok(())
        });
    }

    /// Checks records that were read from a replica, below its high watermark. `from` is the offset
    /// at which the read began.
    pub(super) fn check_records(
        &self,
        partition: TopicPartition,
        node: i32,
        from: i64,
        records: &[(i64, RecordValue)],
    ) {
        self.check(|history| {
            self.trace.count("records read", records.len() as u64);
            let Some(partition) = history.partitions.get_mut(&partition) else {
                return Ok(());
            };
            let mut next = from;
            for (offset, value) in records {
                let is_given_up = || (next..*offset).all(|it| partition.given_up.contains(&it));
                if (*offset < next || !is_given_up())
                    && partition.cleanup != CleanupPolicy::Compaction
                {
                    return Err(format!(
                        "{} at node {node} lacks the records from offset {next} to {offset}",
                        partition.name
                    ));
                }
                partition.check_offset(*offset, *value, &format!("read from node {node}"))?;
                partition.read.insert(*offset, *value);
                next = offset + 1;
            }
            Ok(())
        });
    }

    /// Checks the complete log of a replica up to its high watermark, at the end of a run.
    pub(super) fn check_final_log(
        &self,
        partition: TopicPartition,
        node: i32,
        start: i64,
        end: i64,
        records: &[(i64, RecordValue)],
    ) {
        self.check_records(partition, node, start, records);
        self.check(|history| {
            let Some(partition) = history.partitions.get(&partition) else {
                return Ok(());
            };
            partition.check_completeness(node, start, end, records)
        });
    }
}

impl PartitionHistory {
    /// Checks that a record is the only one at its offset, and that it has no other offset. `event`
    /// is `acknowledged` or `read from node N`.
    fn check_offset(&mut self, offset: i64, value: RecordValue, event: &str) -> Result<(), String> {
        let name = &self.name;
        for (earlier_event, records) in [("acknowledged", &self.acked), ("read", &self.read)] {
            if let Some(other) = records.get(&offset)
                && *other != value
            {
                return Err(format!(
                    "{name}: {value:?} is {event} at offset {offset}, where {other:?} was {earlier_event} before"
                ));
            }
        }
        let first = self.offsets.entry(value).or_insert(offset);
        // As in Kafka, a replica that had to start at the leader's log start does not know the
        // batches before it. If a producer sends a batch again after it was deleted by retention,
        // the batch can be appended a second time.
        if *first < self.log_start {
            *first = offset;
        }
        let first = *first;
        if first != offset {
            return Err(format!(
                "{name}: {value:?} is {event} at offset {offset}, but was at offset {first} before"
            ));
        }
        Ok(())
    }

    /// Checks that a log from which nothing was removed lacks no record of an idempotent producer, up to its
    /// last one.
    fn check_sequences(&self, node: i32, records: &[(i64, RecordValue)]) -> Result<(), String> {
        // Only their records count as acknowledged.
        let producers = self.acked.values().map(|it| (it.producer, 0));
        let mut next_numbers: BTreeMap<u64, u64> = producers.collect();
        for (offset, value) in records {
            if let Some(next) = next_numbers.get_mut(&value.producer) {
                if value.number != *next {
                    return Err(format!(
                        "{} at node {node}: {value:?} at offset {offset} has overtaken record {next} of its producer",
                        self.name
                    ));
                }
                *next += 1;
            }
        }
        Ok(())
    }

    /// Checks that a log has all acknowledged and read records, in the order of each producer.
    fn check_completeness(
        &self,
        node: i32,
        start: i64,
        end: i64,
        records: &[(i64, RecordValue)],
    ) -> Result<(), String> {
        let name = &self.name;
        if start > self.deleted_end && self.cleanup != CleanupPolicy::Retention {
            return Err(format!(
                "{name} at node {node} starts at offset {start}, but records were deleted up to {} only",
                self.deleted_end
            ));
        }
        let log: BTreeMap<i64, RecordValue> = records.iter().copied().collect();
        let mut newest_by_key: BTreeMap<u8, i64> = BTreeMap::new();
        let mut last_by_producer: BTreeMap<u64, u64> = BTreeMap::new();
        for (offset, value) in records {
            newest_by_key.insert(value.key, *offset);
            if last_by_producer
                .insert(value.producer, value.number)
                .is_some_and(|previous| previous >= value.number)
            {
                return Err(format!(
                    "{name} at node {node}: {value:?} at offset {offset} is out of order"
                ));
            }
        }
        if self.cleanup != CleanupPolicy::Compaction && start == 0 && self.given_up.is_empty() {
            self.check_sequences(node, records)?;
        }
        for (event, known) in [("acknowledged", &self.acked), ("read", &self.read)] {
            for (offset, value) in known.range(start..) {
                let is_compacted = self.cleanup == CleanupPolicy::Compaction
                    && newest_by_key
                        .get(&value.key)
                        .is_some_and(|newest| newest > offset);
                if log.get(offset) != Some(value)
                    && !is_compacted
                    && !self.given_up.contains(offset)
                {
                    return Err(format!(
                        "{name} at node {node}: {value:?} was {event} at offset {offset} and is lost (the log has the offsets from {start} to {end})"
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Records that were read from a replica.
pub(super) struct RecordChunk {
    pub(super) records: Vec<(i64, RecordValue)>,
    /// Where the next read begins, or `None` if nothing was read.
    pub(super) end: Option<Offset>,
}

/// Reads the records of a replica from `from` up to, but not including, `end`, or fewer if they have
/// more than `max_bytes`.
pub(super) fn read_records(
    replica: &Partition,
    from: Offset,
    end: Offset,
    max_bytes: usize,
) -> Result<RecordChunk, String> {
    let read = replica
        .log()
        .read(LogReadRequest {
            from,
            upto: end,
            max_bytes,
            at_least_one: true,
            isolation: FetchIsolation::HighWatermark,
            may_block: true,
            min_region_bytes: None,
        })
        .map_err(|error| error.to_string())?;
    let mut records = Vec::new();
    for data in &read.data {
        let mut batches = &data[..];
        while !batches.is_empty() {
            let header = BatchHeader::read_stored(batches).map_err(|error| format!("{error:?}"))?;
            for record in Records::new(&batches[HEADER_BYTES..header.size()], header.count) {
                let record = record.map_err(|error| format!("{error:?}"))?;
                let offset = header.base_offset + i64::from(record.offset_delta);
                let value = record
                    .value
                    .and_then(RecordValue::decode)
                    .ok_or("no producer has sent this record")?;
                if offset >= from.get() && offset < end.get() {
                    records.push((offset, value));
                }
            }
            batches = &batches[header.size()..];
        }
    }
    Ok(RecordChunk {
        records,
        end: read.end,
    })
}
