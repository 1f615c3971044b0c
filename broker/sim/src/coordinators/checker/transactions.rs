//! What producers and readers have seen of transactions. These rules must hold:
//! - A transaction is committed everywhere or aborted everywhere, its offsets included.
//! - It is committed if its commit was acknowledged. It is aborted if its producer did not ask for the
//!   commit, or asked after a newer epoch had been given out.
//! - Committed records are in the log once, in the order in which they were sent.
//! - `read_committed` returns exactly the committed records, in the order of the log.
//! - No epoch is given out twice (rule unique-epochs).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_base::ids::TopicPartition;
use chronik_base::record::TransactionResult;

use super::committed_log::{CommittedLog, LogEntry};
use super::logs::Logs;
use super::{ProducerIdAndEpoch, WriteId};
use crate::coordinators::client::CoordinatorType;
use crate::coordinators::plan::TOPIC;

/// What a reader has got from one Fetch.
pub(crate) struct RecordsRead {
    pub(crate) node: i32,
    pub(crate) partition: TopicPartition,
    pub(crate) offsets: Range<i64>,
    pub(crate) writes: Vec<WriteId>,
}

struct Transaction {
    transactional_id: String,
    producer: ProducerIdAndEpoch,
    /// How it must end. `None` if a commit was asked for, but not confirmed.
    expected: Option<TransactionResult>,
    writes: Vec<WriteId>,
    is_exempt: bool,
}

/// Where each write is in the logs.
type WriteLocations<'a> = BTreeMap<WriteId, (&'a CommittedLog, &'a LogEntry)>;

#[derive(Default)]
pub(crate) struct Transactions {
    /// By their numbers.
    begun: Vec<Transaction>,
    /// The client that has got each epoch.
    epochs: BTreeMap<ProducerIdAndEpoch, String>,
    acked_records: BTreeSet<WriteId>,
    reads: Vec<RecordsRead>,
}

impl Transactions {
    pub(crate) fn record_epoch(
        &mut self,
        producer: ProducerIdAndEpoch,
        client: &str,
    ) -> Result<(), String> {
        match self.epochs.insert(producer, client.to_owned()) {
            None => Ok(()),
            Some(first) => Err(format!(
                "producer id and epoch {producer:?} are given out twice: to {first}, then to {client}"
            )),
        }
    }

    /// Returns the number of the new transaction.
    pub(crate) fn begin(&mut self, id: &str, producer: ProducerIdAndEpoch) -> usize {
        self.begun.push(Transaction {
            transactional_id: id.to_owned(),
            producer,
            expected: Some(TransactionResult::Abort),
            writes: Vec::new(),
            is_exempt: false,
        });
        self.begun.len() - 1
    }

    /// Demands no outcome and no order of a transaction, because TV1 does not promise any. It must
    /// still end, and readers must agree with the log.
    pub(crate) fn exempt(&mut self, number: usize) {
        self.begun[number].is_exempt = true;
    }

    pub(crate) fn add_write(&mut self, number: usize, write: WriteId) {
        self.begun[number].writes.push(write);
    }

    pub(crate) fn record_acked(&mut self, record: WriteId) {
        self.acked_records.insert(record);
    }

    pub(crate) fn request_commit(&mut self, number: usize) {
        let transaction = &mut self.begun[number];
        let (id, epoch) = transaction.producer;
        let mut newer_epochs = self.epochs.range((id, epoch + 1)..=(id, i16::MAX));
        if newer_epochs.next().is_none() {
            transaction.expected = None;
        }
    }

    pub(crate) fn confirm_commit(&mut self, number: usize) -> Result<(), String> {
        let transaction = &mut self.begun[number];
        let before = transaction.expected.replace(TransactionResult::Commit);
        if before.is_some() && !transaction.is_exempt {
            return Err(format!("a fenced producer commits transaction {number}"));
        }
        Ok(())
    }

    pub(crate) fn record_read(&mut self, read: RecordsRead) {
        self.reads.push(read);
    }

    pub(super) fn check(&self, logs: &Logs) -> Result<(), String> {
        let locations = locate_writes(logs);
        let mut authors = BTreeMap::new();
        for (number, transaction) in self.begun.iter().enumerate() {
            if transaction.is_exempt {
                continue;
            }
            let (id, producer) = (&transaction.transactional_id, transaction.producer);
            self.check_outcome(transaction, &locations)
                .map_err(|problem| {
                    format!("transaction {number} of {id} {producer:?} {problem}")
                })?;
            authors.extend(transaction.writes.iter().map(|write| (*write, id.as_str())));
        }
        for log in logs.of_topic(TOPIC) {
            check_order(log, &authors)?;
        }
        self.reads.iter().try_for_each(|it| check_read(it, logs))
    }

    fn check_outcome(
        &self,
        transaction: &Transaction,
        locations: &WriteLocations<'_>,
    ) -> Result<(), String> {
        let writes = || transaction.writes.iter();
        let found: Vec<_> = writes()
            .filter_map(|write| locations.get(write))
            .map(|(log, entry)| (&log.name, entry.record.offset, entry.result))
            .collect();
        let result = found.first().map_or(transaction.expected, |first| first.2);
        if found.iter().any(|(_, _, other)| *other != result) {
            return Err(format!("is not atomic: {found:?}"));
        }
        if let Some(expected) = transaction.expected.filter(|it| Some(*it) != result) {
            return Err(format!("must end with {expected:?}, but has {found:?}"));
        }
        let is_lost =
            |it: &&WriteId| self.acked_records.contains(it) && !locations.contains_key(it);
        match writes().find(is_lost) {
            Some(lost) if result == Some(TransactionResult::Commit) => {
                Err(format!("is committed without its record {lost}"))
            }
            _ => Ok(()),
        }
    }
}

/// Finds the first copy of each write. TxnOffsetCommit has no sequence, so it can have more.
fn locate_writes(logs: &Logs) -> WriteLocations<'_> {
    let mut locations = BTreeMap::new();
    for log in logs.of_topic(TOPIC) {
        for entry in &log.entries {
            let write = entry.record.write();
            locations.entry(write).or_insert((log, entry));
        }
    }
    for log in logs.of_topic(CoordinatorType::Group.topic()) {
        for entry in &log.entries {
            if let Some((_, write)) = entry.record.offset_commit() {
                locations.entry(write).or_insert((log, entry));
            }
        }
    }
    locations
}

/// `authors` has the transactional id of each write.
fn check_order(log: &CommittedLog, authors: &BTreeMap<WriteId, &str>) -> Result<(), String> {
    let mut last_writes = BTreeMap::new();
    for entry in log.entries.iter().filter(|entry| entry.is_committed()) {
        let write = entry.record.write();
        if let Some(id) = authors.get(&write)
            && let Some(last) = last_writes.insert(id, write)
            && last >= write
        {
            return Err(format!(
                "{}: record {write} of {id} at offset {} follows its record {last}",
                log.name, entry.record.offset
            ));
        }
    }
    Ok(())
}

fn check_read(read: &RecordsRead, logs: &Logs) -> Result<(), String> {
    let log = logs.get(read.partition);
    let committed: Vec<_> = (log.entries.iter())
        .filter(|entry| entry.is_committed() && read.offsets.contains(&entry.record.offset))
        .map(|entry| entry.record.write())
        .collect();
    if committed == read.writes {
        return Ok(());
    }
    Err(format!(
        "{}: read_committed has got {:?} from node {} for the offsets {:?}, but {committed:?} are committed",
        log.name, read.writes, read.node, read.offsets
    ))
}
