//! Appends the records of a response. They stay slices of its buffer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{Offset, TopicPartition};
use chronik_client::BrokerConnection;
use chronik_core::metadata::mirror::{LogReset, PartitionFailure};
use chronik_core::stream::{MirrorStop, Partition};
use kafka_wire::fetch_response::PartitionData;
use tokio::time::{Instant, timeout_at};

use super::batches::{BatchMatch, compare, first_gap, headers};
use super::comparison::SourceRead;
use super::probes::{SourcePartition, confirm_id, read_batches, topic_ids};
use super::proposals::Proposal;
use super::slot::{Cursor, Phase, Slot, UnconfirmedError};
use super::{RetryReason, Shared};
use crate::source::within;

/// How often the same batch has to arrive unusable. The network may have damaged it.
const CONFIRMATIONS: u32 = 3;

/// What a response has for one partition.
pub(super) struct Delivery {
    partition: Arc<Partition>,
    source: SourcePartition,
    cursor: Cursor,
    records: Bytes,
    source_start: Offset,
    /// Whether `records` were cut before a gap that may hide a purged tombstone.
    misses_tombstones: bool,
}

/// What has become of a delivery.
pub(super) struct DeliveryResult {
    pub(super) id: TopicPartition,
    pub(super) attempt: u64,
    outcome: Result<AppendedBatches, RetryReason>,
}

struct AppendedBatches {
    cursor: Cursor,
    stop: Option<MirrorStop>,
    misses_tombstones: bool,
}

impl Delivery {
    /// `None` if there is nothing to do.
    pub(super) fn new(
        slot: &mut Slot,
        cursor: Cursor,
        data: PartitionData,
        shared: &Shared,
        now: Instant,
    ) -> Option<Self> {
        let mut records = data.records.unwrap_or_default();
        let source_start = Offset::new(data.log_start_offset.clamp(0, cursor.next.get()));
        let log_start = slot.partition.offsets().log_start;
        if records.is_empty() && source_start <= log_start.max(cursor.source_start) {
            return None;
        }
        if log_start >= cursor.end {
            slot.lag.begin_copy(now);
        }
        let is_compacted = slot.delete_retention(&shared.options).is_some();
        let gap = is_compacted
            .then(|| first_gap(&records, cursor.end))
            .flatten();
        let gap =
            gap.filter(|it| slot.may_miss_tombstones(cursor.end, it.timestamp_ms, shared, now));
        if let Some(gap) = gap {
            records.truncate(gap.position);
        }
        Some(Self {
            partition: Arc::clone(&slot.partition),
            source: slot.source_partition(),
            cursor,
            records,
            source_start,
            misses_tombstones: gap.is_some(),
        })
    }

    async fn append(
        &self,
        shared: &Shared,
        deadline: Instant,
    ) -> Result<AppendedBatches, RetryReason> {
        let Self {
            partition, records, ..
        } = self;
        let (mut cursor, mut stop) = (self.cursor, None);
        cursor.source_start = self.source_start;
        if !records.is_empty() {
            let admission = timeout_at(deadline, partition.log().admit_mirrored(records.len()));
            let admission = admission.await;
            let admission =
                admission.map_err(|_| RetryReason::new("the local disk is too slow"))?;
            if !shared.context.metadata.image().is_copied(&partition.id()) {
                return Err(RetryReason::new("the partition is no longer copied"));
            }
            let appended =
                partition.append_mirrored(cursor.epoch, cursor.end, records.clone(), admission)?;
            let mut totals = shared.totals.lock();
            totals.bytes += appended.bytes as u64;
            totals.records += appended.end.since(cursor.end);
            drop(totals);
            advance(&mut cursor, records, appended.end);
            stop = appended.stop;
        }
        Ok(AppendedBatches {
            cursor,
            stop,
            misses_tombstones: self.misses_tombstones,
        })
    }
}

/// Moves a cursor over the batches of `records` that were appended.
fn advance(cursor: &mut Cursor, records: &[u8], end: Offset) {
    if end <= cursor.end {
        return;
    }
    (cursor.end, cursor.next, cursor.last_epoch) = (end, end, None);
    for (_, header) in headers(records).take_while(|it| it.1.last_offset() < end.get()) {
        let has_records = header.count > 0 && header.base_offset >= 0;
        let is_last = header.last_offset() == end.get() - 1;
        cursor.last_epoch = header.epoch().filter(|_| has_records && is_last);
        if has_records {
            cursor.anchor = Some(header);
        }
    }
}

/// Appends the deliveries of one response. `by_name` is its connection, if it named topics by name.
pub(super) async fn deliver(
    deliveries: Vec<Delivery>,
    by_name: Option<Arc<BrokerConnection>>,
    shared: &Shared,
) -> Result<Vec<DeliveryResult>, RetryReason> {
    let options = &shared.options;
    let confirmed = match by_name {
        Some(it) => within(options.request_timeout, confirm_topics(&it, &deliveries)).await?,
        None => vec![Ok(()); deliveries.len()],
    };
    let deadline = Instant::now() + options.admission_timeout;
    let mut delivered = Vec::with_capacity(deliveries.len());
    for (delivery, confirmed) in deliveries.into_iter().zip(confirmed) {
        delivered.push(DeliveryResult {
            id: delivery.partition.id(),
            attempt: delivery.cursor.attempt,
            outcome: match confirmed {
                Ok(()) => delivery.append(shared, deadline).await,
                Err(why) => Err(why),
            },
        });
    }
    Ok(delivered)
}

/// Before Kafka 3.1 a fetch names no topic id, and may have read a new topic of the same name
/// (mirroring rule 12). It has not if the broker still has the id afterwards, or else the last batch
/// that was copied before.
async fn confirm_topics(
    connection: &BrokerConnection,
    deliveries: &[Delivery],
) -> Result<Vec<Result<(), RetryReason>>, RetryReason> {
    let anchor = |it: &Delivery| it.cursor.anchor.filter(|_| it.source.topic_id.is_none());
    let (mut names, mut anchors) = (BTreeSet::new(), Vec::new());
    for delivery in deliveries {
        if delivery.source.topic_id.is_some() {
            names.insert(&*delivery.source.topic);
        } else if let Some(anchor) = anchor(delivery) {
            let last = Offset::new(anchor.last_offset().max(0));
            anchors.push((&delivery.source, last, anchor.size()));
        }
    }
    let (mut ids, mut reads) = (BTreeMap::new(), Vec::new());
    if !names.is_empty() {
        ids = topic_ids(connection, names).await?;
    }
    if !anchors.is_empty() {
        reads = read_batches(connection, &anchors).await?;
    }
    let mut reads = reads.into_iter();
    let confirm = |delivery: &Delivery| match (delivery.source.topic_id, anchor(delivery)) {
        (Some(id), _) => confirm_id(&ids, &delivery.source.topic, id),
        (None, None) => Ok(()),
        (None, Some(ours)) => match reads.next().transpose()? {
            Some(SourceRead::Batch(theirs))
                if compare(&ours, &theirs, true) == BatchMatch::Same =>
            {
                Ok(())
            }
            _ => Err(RetryReason::new(
                "the source no longer has the last copied batch",
            )),
        },
    };
    Ok(deliveries.iter().map(confirm).collect())
}

impl DeliveryResult {
    /// The partition's next phase. `before` is its cursor.
    pub(super) fn conclude(self, slot: &mut Slot, before: Cursor) -> Result<Phase, RetryReason> {
        let appended = self.outcome?;
        let Cursor { epoch, end, .. } = appended.cursor;
        if end > before.end {
            slot.recover();
        }
        let failure = match appended.stop {
            None if appended.misses_tombstones => PartitionFailure::MissedTombstones(end),
            None => return Ok(Phase::Fetching(appended.cursor)),
            Some(MirrorStop::NeedsEpoch(needed)) => {
                return Proposal::raise_above(needed).map(Phase::Proposing);
            }
            Some(MirrorStop::Overlap(base)) if slot.partition.offsets().log_start >= end => {
                let restart = Proposal::reset(epoch, LogReset::RestartAt(base), 0);
                return Ok(Phase::Proposing(restart));
            }
            Some(MirrorStop::Overlap(base)) => PartitionFailure::Diverged(base),
            Some(MirrorStop::OldFormat(offset)) => PartitionFailure::OldFormat(offset),
            Some(MirrorStop::Corrupt(offset)) => PartitionFailure::Corrupt(offset),
        };
        if appended.stop.is_some() {
            let why = format!("the source's batch at offset {end} can't be appended");
            slot.confirm(UnconfirmedError::Failure(failure), CONFIRMATIONS, why)?;
        }
        Ok(Phase::Proposing(Proposal::fail(epoch, failure)))
    }
}
