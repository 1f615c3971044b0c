//! What a restore does with objects that are missing or damaged, if the administrator lets it do without
//! them (rule 24).

use std::ops::Range;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, TopicPartition};
use chronik_base::record::batch::{self, BatchHeader, HEADER_BYTES, NO_TIMESTAMP};
use chronik_base::record::{BatchBuilder, EndTransactionMarker, TransactionResult};
use chronik_core::metadata::{ManifestLocation, RemoteLog};
use chronik_core::stream::Partition;

use crate::format::{
    FormatError, Object, ObjectBuilder, ObjectIndex, OpenTransaction, TransactionTracker,
};
use crate::keys;
use crate::manifest::{self, Manifest, ObjectEntry, ObjectError};
use crate::store::Store;

/// The first level of a log's manifest. One that ends elsewhere is another log's, and would leave a gap.
pub(super) async fn load_manifest(
    store: &Store,
    partition: TopicPartition,
    log: &RemoteLog,
    at: ManifestLocation,
) -> Result<Manifest, ObjectError> {
    let manifest = manifest::load_first_level(store, partition, at).await?;
    if manifest.end == log.end {
        return Ok(manifest);
    }
    let cause = format!(
        "the manifest ends at offset {}, not at {}",
        manifest.end, log.end
    );
    Err(ObjectError::Damaged {
        store: store.name().into(),
        key: keys::log_object(partition, at.object),
        cause: FormatError::new(cause),
    })
}

/// The objects of both levels of a manifest. If `skips`, a lost page stands for one lost object.
pub(super) async fn load_objects(
    store: &Store,
    manifest: &Manifest,
    at: ManifestLocation,
    skips: bool,
) -> Result<Vec<ObjectEntry>, ObjectError> {
    if !skips && !manifest.pages.is_empty() {
        return Ok(manifest::load(store, manifest.partition, at).await?.objects);
    }
    let mut objects = Vec::new();
    for page in &manifest.pages {
        match manifest::load_page(store, manifest.partition, page).await {
            Ok(listed) => objects.extend(listed),
            Err(error) if error.is_lost() => objects.push(ObjectEntry {
                id: page.id,
                start: page.start,
                end: page.end,
                index: page.extent,
                max_timestamp: page.max_timestamp,
                uploaded_ms: manifest.created_ms,
            }),
            Err(error) => return Err(error),
        }
    }
    objects.extend_from_slice(&manifest.objects);
    Ok(objects)
}

/// The transactions that are open at `offset` and abort later. `index` is that of the object with the
/// offset before it.
pub(super) fn aborted_across(index: &ObjectIndex, offset: Offset) -> Vec<OpenTransaction> {
    let aborted = index.aborted.iter();
    let across = aborted.filter(|it| it.first < offset && offset <= it.last);
    let open = across.map(|it| OpenTransaction {
        producer_id: it.producer_id,
        // Only the producer and the outcome are needed to end it.
        producer_epoch: ProducerEpoch::FIRST,
        first: it.first,
        is_aborted: true,
    });
    open.collect()
}

/// An object for the lost offsets from the end of `before` up to `end`: a marker for each open transaction,
/// whose own may be lost, and an empty batch. `None` if the offsets are too few for the markers.
pub(super) fn filler(before: &Manifest, end: Offset) -> Option<Object> {
    let (start, last) = (before.end, Offset::new(end.get() - 1));
    if before.open.len() as u64 > end.since(start) {
        return None;
    }
    let epoch = before.epochs.epoch_at(last).unwrap_or(LeaderEpoch::FIRST);
    let mut batches = Vec::new();
    for (offset, open) in (start.get()..).zip(&before.open) {
        let marker = EndTransactionMarker {
            result: TransactionResult::from_is_commit(!open.is_aborted),
            coordinator_epoch: 0,
        };
        let (producer, producer_epoch) = (open.producer_id, open.producer_epoch);
        let builder =
            BatchBuilder::transaction_marker(NO_TIMESTAMP, producer, producer_epoch, marker);
        let mut bytes = builder.build_vec();
        batch::set_offset_and_epoch(&mut bytes, Offset::new(offset), epoch);
        batches.push(Bytes::from(bytes));
    }
    // Offsets that one batch can't span stay a gap, as after compaction.
    let span = (end.since(start) - batches.len() as u64).min(i32::MAX as u64) as i32;
    if span > 0 {
        let header = BatchHeader {
            base_offset: end.get() - i64::from(span),
            length: 0,
            leader_epoch: epoch.get(),
            crc: 0,
            attributes: 0,
            last_offset_delta: span - 1,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            count: 0,
        };
        let mut bytes = vec![0; HEADER_BYTES];
        header.write(&mut bytes);
        batches.push(Bytes::from(bytes));
    }
    let mut open = TransactionTracker::new(before.open.iter().copied());
    let mut builder = ObjectBuilder::new(before.partition, start, start, usize::MAX, &mut open);
    builder
        .add(&batches, &[])
        .expect("the batches are whole, and in order");
    builder.finish()
}

/// Never limited by rate: these lines are the list of what is lost.
pub(super) fn report(partition: &Partition, offsets: Range<Offset>, error: &ObjectError) {
    let (topic, partition) = (partition.topic(), partition.index());
    let (first, last) = (offsets.start.get(), offsets.end.get() - 1);
    tracing::error!(%topic, %partition, first, last, %error, "the restore leaves out lost records, as requested");
}
