//! Remote logs for tests that have no node.

use bytes::{Bytes, BytesMut};
use chronik_base::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, TopicPartition};
use chronik_base::record::batch::{BatchHeader, set_offset_and_epoch};
use chronik_core::metadata::{ObjectId, RemoteLog, Timeline};

use crate::format::{Object, ObjectBuilder, TransactionTracker};
use crate::keys;
use crate::manifest::{self, Manifest};
use crate::store::Store;
use crate::upload::UploadOptions;

/// Some partition.
pub(crate) fn partition() -> TopicPartition {
    TopicPartition {
        topic: TopicId::from_bytes([7; 16]).expect("not zero"),
        partition: PartitionIndex::new(3),
    }
}

/// A batch as a log stores it.
pub(crate) fn stored(batch: Bytes, offset: Offset, epoch: LeaderEpoch) -> Bytes {
    let mut batch = BytesMut::from(batch);
    set_offset_and_epoch(&mut batch, offset, epoch);
    batch.freeze()
}

/// Divides stored batches into objects. `aborted` has the producer and the first offset of each aborted
/// transaction.
pub(crate) fn objects(
    partition: TopicPartition,
    batches: &[Bytes],
    aborted: &[(ProducerId, Offset)],
    sizes: &UploadOptions,
) -> Vec<Object> {
    let header = |batch: &Bytes| BatchHeader::read_stored(batch).expect("a stored batch");
    let log_start = header(&batches[0]).base();
    let (mut batches, mut aborted) = (batches.iter().peekable(), aborted.to_vec());
    let (mut objects, mut transactions) = (Vec::<Object>::new(), TransactionTracker::default());
    while batches.peek().is_some() {
        let start = objects.last().map_or(log_start, |last| last.index.end);
        let mut builder = ObjectBuilder::new(
            partition,
            start,
            log_start,
            sizes.block_bytes,
            &mut transactions,
        );
        while let Some(batch) = batches
            .next_if(|it| builder.bytes() == 0 || builder.bytes() + it.len() <= sizes.object_bytes)
        {
            let added = builder.add(std::slice::from_ref(batch), &aborted);
            added.expect("the batches are in order");
            let header = header(batch);
            if header.is_control() {
                aborted
                    .retain(|(id, first)| header.producer() != Some(*id) || *first > header.base());
            }
        }
        objects.extend(builder.finish());
    }
    objects
}

/// Writes a remote log with these stored batches, as one upload in the first timeline would. There is
/// at least one. Returns its record for the metadata.
pub(crate) async fn put_log(
    store: &Store,
    partition: TopicPartition,
    batches: &[Bytes],
    aborted: &[(ProducerId, Offset)],
    sizes: &UploadOptions,
) -> RemoteLog {
    let mut objects = objects(partition, batches, aborted, sizes);
    let mut manifest = Manifest::empty(partition, objects[0].index.start, 0);
    for batch in batches {
        let header = BatchHeader::read_stored(batch).expect("a stored batch");
        manifest.epochs.assign(header.stored_epoch(), header.base());
    }
    let last_epoch = manifest.epochs.newest().map(|entry| entry.epoch);
    let mut ids = (0..).map(|sequence| ObjectId {
        timeline: Timeline::FIRST,
        leader_epoch: last_epoch.expect("there is a batch"),
        sequence,
        slot: None,
    });
    let mut next_id = || ids.next().expect("the numbers don't end");
    let put = async |id, chunks| {
        let key = keys::log_object(partition, id);
        store.put(&key, chunks).await.expect("the store works");
    };
    let last = objects.pop();
    for object in &objects {
        let (chunks, entry) = manifest::data_object(next_id(), object, 0);
        put(entry.id, chunks).await;
        manifest.push(entry);
    }
    while let Some(entries) = manifest.next_page(sizes.manifest_entries) {
        let (chunks, page) = manifest::page_object(next_id(), partition, entries);
        put(page.id, chunks).await;
        manifest.add_page(page);
    }
    let (chunks, (manifest, at)) = manifest::last_object(next_id(), last.as_ref(), manifest, 0);
    put(at.object, chunks).await;
    RemoteLog {
        log_start: manifest.start,
        end: manifest.end,
        last_epoch,
        bytes: manifest.bytes(),
        manifest: Some(at),
    }
}
