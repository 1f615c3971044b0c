//! The objects that hold logs in the object store, and their keys.

use chronik_base::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicPartition,
};
use chronik_base::record::batch::set_offset_and_epoch;
use chronik_base::record::{BatchBuilder, Compression};
use chronik_core::metadata::{ObjectId, Timeline};
use chronik_remote::format::part::Writer;
use chronik_remote::format::{
    Extent, Footer, Object, ObjectBuilder, ObjectIndex, TransactionTracker,
};
use chronik_remote::keys;
use chronik_remote::manifest::{Manifest, ObjectEntry, PageEntry, decode_page, encode_page};

use super::seeds::Seed;

/// The bytes before and after the fields of a part.
const FRAME: (usize, usize) = (10, 4);

fn partition() -> TopicPartition {
    TopicPartition {
        topic: TopicId::from_bytes([7; 16]).expect("not zero"),
        partition: PartitionIndex::FIRST,
    }
}

/// The part with these fields, and a valid length and checksum.
fn part(kind: [u8; 4], fields: &[u8]) -> Vec<u8> {
    let mut writer = Writer::new(kind, 1);
    writer.raw(fields);
    writer.finish()
}

fn fields(part: &[u8]) -> &[u8] {
    &part[FRAME.0..part.len() - FRAME.1]
}

/// The first byte chooses what the rest is: the fields of a part, batches, a key, or anything.
pub fn log_object(data: &[u8]) {
    let Some((&choice, rest)) = data.split_first() else {
        return;
    };
    match choice % 7 {
        0 => {
            // The next byte divides the fields among the two parts.
            let Some((&at, rest)) = rest.split_first() else {
                return;
            };
            let (blocks, transactions) = rest.split_at(rest.len().min(at.into()));
            index(&[part(*b"INDX", blocks), part(*b"TXNS", transactions)].concat());
        }
        1 => {
            manifest(&part(*b"MNFT", rest));
            // That of a manifest in a pack.
            let mut packed = Writer::new(*b"MNFT", 2);
            packed.raw(rest);
            manifest(&packed.finish());
        }
        2 => page(&part(*b"PAGE", rest)),
        3 => drop(Footer::decode(&part(*b"CHRK", rest))),
        4 => {
            let mut batch = rest.to_vec();
            super::fix_batch(&mut batch);
            if let Some(object) = object(batch) {
                assert_eq!(
                    ObjectIndex::decode(&object.index.encode()),
                    Ok(object.index)
                );
            }
        }
        5 => key(&String::from_utf8_lossy(rest)),
        _ => {
            index(rest);
            manifest(rest);
            page(rest);
            drop(Footer::decode(rest));
            drop(chronik_remote::manifest::unpack(rest));
        }
    }
}

fn index(bytes: &[u8]) {
    if let Ok(index) = ObjectIndex::decode(bytes) {
        assert_eq!(index.encode(), bytes);
        index.aborted_between(index.start, index.end);
        for block in &index.blocks {
            drop(block.verify(bytes));
        }
    }
}

fn manifest(bytes: &[u8]) {
    if let Ok(manifest) = Manifest::decode(bytes) {
        assert_eq!(manifest.encode(), bytes);
        assert!(manifest.first_end().is_some() || manifest.bytes() == 0);
    }
}

fn page(bytes: &[u8]) {
    if let Ok((partition, objects)) = decode_page(bytes) {
        assert_eq!(encode_page(partition, &objects), bytes);
        drop(PAGE.decode(partition, bytes));
    }
}

fn key(key: &str) {
    if let Some((partition, id)) = keys::parse_log_object(key) {
        assert_eq!(keys::log_object(partition, id), key);
    }
    assert!(keys::parse_timeline(key).is_none() || keys::parse_backup(key).is_none());
}

/// The object that an upload makes of a log with these bytes.
fn object(batches: Vec<u8>) -> Option<Object> {
    let (start, mut transactions) = (Offset::new(1), TransactionTracker::default());
    let mut builder = ObjectBuilder::new(partition(), start, start, 100, &mut transactions);
    let aborted = [(ProducerId::FIRST, Offset::FIRST)];
    builder.add(&[batches.into()], &aborted).ok()?;
    builder.finish()
}

const ID: ObjectId = ObjectId {
    timeline: Timeline::FIRST,
    leader_epoch: LeaderEpoch::FIRST,
    sequence: 1,
    slot: None,
};
const EXTENT: Extent = Extent {
    position: 100,
    len: 50,
};
const PAGE: PageEntry = PageEntry {
    id: ID,
    start: Offset::FIRST,
    first_end: Offset::new(2),
    end: Offset::new(2),
    extent: EXTENT,
    bytes: 100,
    max_timestamp: 1000,
};

pub(super) fn seeds() -> Vec<Seed> {
    let mut batch = BatchBuilder::new(Compression::None)
        .transactional(ProducerId::FIRST, ProducerEpoch::FIRST, 0)
        .record(1000, None, Some(b"value"))
        .build_vec();
    set_offset_and_epoch(&mut batch, Offset::new(1), LeaderEpoch::FIRST);
    let index = object(batch.clone()).expect("the batch is valid").index;
    let entry = |start, end| ObjectEntry {
        id: ID,
        start: Offset::new(start),
        end: Offset::new(end),
        index: EXTENT,
        max_timestamp: 1000,
        uploaded_ms: 2000,
    };
    let mut manifest = Manifest::empty(partition(), Offset::FIRST, 2000);
    (manifest.pages, manifest.objects) = (vec![PAGE], vec![entry(2, 5), entry(5, 9)]);
    manifest.epochs.assign(LeaderEpoch::FIRST, Offset::FIRST);
    manifest.open.clone_from(&index.open);
    let (manifest, index) = (manifest.encode(), index.encode());
    let len = index[6];
    let (blocks, transactions) = index.split_at(FRAME.0 + usize::from(len) + FRAME.1);
    let inputs = [
        (
            "index",
            [&[len], fields(blocks), fields(transactions)].concat(),
        ),
        ("manifest", fields(&manifest).to_vec()),
        (
            "page",
            fields(&encode_page(partition(), &[entry(0, 2)])).to_vec(),
        ),
        ("footer", fields(&Footer::default().encode()).to_vec()),
        ("batch", batch),
        ("key", keys::log_object(partition(), ID).into_bytes()),
        ("whole", manifest),
    ];
    let seed = |(choice, (name, rest)): (u8, (&str, Vec<u8>))| Seed {
        target: "log_object",
        name: name.to_owned(),
        bytes: [vec![choice], rest].concat(),
    };
    (0..).zip(inputs).map(seed).collect()
}
