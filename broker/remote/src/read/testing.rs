//! Remote logs for the tests of reads.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};
use chronik_base::record::{
    BatchBuilder, EndTransactionMarker, TransactionResult, TransactionVersion,
};
use chronik_core::log::{AppendOrigin, Verification};
use chronik_core::metadata::testing::claim_commands;
use chronik_core::metadata::{
    Command, MetadataPlane, ObjectId, RemoteChange, RemoteCommit, RemoteLog, Timeline,
};
use chronik_core::stream::testing::TestNode;
use chronik_core::stream::{Acks, AppendRequest, Partition, ReadRequest};
use chronik_core::wal::Admission;

use crate::format::{ObjectBuilder, TransactionTracker};
use crate::keys;
use crate::manifest::{Manifest, data_object, last_object, page_object};
use crate::store::sim::SimStore;

/// The sizes of a remote log.
#[derive(Debug, Clone, Copy)]
pub struct Layout {
    pub block_bytes: usize,
    pub object_bytes: usize,
    pub manifest_entries: usize,
}

/// Writes a partition's log up to its last stable offset into new objects, and commits them: the whole
/// log if it is local, or else what follows the remote end. Returns the keys of those with batches, in
/// the order of their offsets.
pub fn upload_log(
    node: &TestNode,
    store: &SimStore,
    partition: &Arc<Partition>,
    layout: Layout,
) -> Vec<String> {
    if node.plane.image().writable_timeline().is_none() {
        for command in claim_commands() {
            node.command(command);
        }
    }
    let (id, offsets) = (partition.id(), partition.offsets());
    let leader_epoch = partition.led_epoch().expect("the node leads");
    let previous = node
        .plane
        .image()
        .remote_log(&id)
        .and_then(|it| it.manifest);
    let mut object_id = ObjectId {
        timeline: Timeline::FIRST,
        leader_epoch,
        sequence: previous.map_or(0, |it| it.object.sequence),
        slot: None,
    };
    let mut next_id = || {
        object_id.sequence += 1;
        object_id
    };
    let put = |object, parts: Vec<Bytes>| {
        let key = keys::log_object(id, object);
        store.insert(&key, parts.concat().into());
        key
    };
    let mut manifest = match previous.filter(|_| offsets.local_start > offsets.log_start) {
        Some(at) => {
            let object = store.object(&keys::log_object(id, at.object));
            let object = object.expect("the manifest exists");
            let bytes = &object[at.position as usize..][..at.len as usize];
            Manifest::decode(bytes).expect("the manifest is whole")
        }
        None => Manifest::empty(id, offsets.log_start, 0),
    };
    let (mut transactions, mut keys) = (TransactionTracker::new([]), Vec::new());
    while manifest.end < offsets.last_stable {
        if let Some(objects) = manifest.next_page(layout.manifest_entries) {
            let (parts, page) = page_object(next_id(), id, objects);
            put(page.id, parts);
            manifest.add_page(page);
        }
        let read = partition.read(&ReadRequest {
            offsets,
            from: manifest.end.get(),
            max_bytes: layout.object_bytes,
            at_least_one: true,
            read_committed: true,
            may_block: true,
            min_region_bytes: None,
        });
        let read = read.expect("the log is local");
        let (start, block_bytes) = (manifest.end, layout.block_bytes);
        let mut builder =
            ObjectBuilder::new(id, start, offsets.log_start, block_bytes, &mut transactions);
        builder
            .add(&read.data, &read.aborted)
            .expect("the batches are valid");
        let object = builder.finish().expect("there is a batch");
        let (parts, entry) = data_object(next_id(), &object, 0);
        keys.push(put(entry.id, parts));
        manifest.push(entry);
    }
    let (parts, (manifest, location)) = last_object(next_id(), None, manifest, 0);
    put(location.object, parts);
    let log = RemoteLog {
        log_start: offsets.log_start,
        end: manifest.end,
        last_epoch: partition
            .log()
            .epoch_at(Offset::new(manifest.end.get() - 1)),
        bytes: manifest.bytes(),
        manifest: Some(location),
    };
    let previous = previous.map(|it| it.object);
    commit(node, partition, RemoteChange::Upload { previous, log });
    keys
}

/// Changes a partition's record in the metadata.
pub fn commit(node: &TestNode, partition: &Partition, change: RemoteChange) {
    let before = node.plane.image().remote_log(&partition.id()).copied();
    node.command(Command::CommitRemoteLogs(vec![RemoteCommit {
        partition: partition.id(),
        leader_epoch: partition.led_epoch().expect("the node leads"),
        change,
    }]));
    let after = node.plane.image().remote_log(&partition.id()).copied();
    assert_ne!(before, after, "the change is accepted");
}

/// Appends a batch of a transaction, which it begins if necessary.
pub fn append_in_transaction(
    partition: &Partition,
    producer: ProducerId,
    sequence: i32,
    batch: BatchBuilder,
) {
    let origin = AppendOrigin::TransactionalClient {
        verification: Verification::Disabled,
        version: TransactionVersion::V1,
    };
    let batch = batch.transactional(producer, ProducerEpoch::FIRST, sequence);
    append(partition, batch, origin);
}

pub fn end_transaction(partition: &Partition, producer: ProducerId, result: TransactionResult) {
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 0,
    };
    let batch = BatchBuilder::transaction_marker(0, producer, ProducerEpoch::FIRST, marker);
    let origin = AppendOrigin::Marker(TransactionVersion::V1);
    append(partition, batch, origin);
}

fn append(partition: &Partition, batch: BatchBuilder, origin: AppendOrigin) {
    let request = AppendRequest {
        records: batch.build(),
        acks: Acks::Leader,
        origin,
        admission: Admission::unbounded(),
        may_block: true,
    };
    partition.append(request).expect("the batch is valid");
}
