use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex, ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_base::testing::short_or_long;
use chronik_core::metadata::{PackId, RemoteLog, Timeline};
use proptest::prelude::*;

use super::*;
use crate::format::Footer;
use crate::keys;
use crate::store::sim::{Faults, SimStore};
use crate::testing::{self, partition, put_log, stored};
use crate::upload::UploadOptions;

fn id(sequence: u64) -> ObjectId {
    ObjectId {
        timeline: Timeline::FIRST,
        leader_epoch: LeaderEpoch::new(5),
        sequence,
        slot: None,
    }
}

/// The batches of one aborted transaction, with a record each.
fn batches(count: i64) -> Vec<Bytes> {
    let batch = |offset| {
        let builder = BatchBuilder::new(Compression::None)
            .transactional(ProducerId::new(9), ProducerEpoch::new(1), offset as i32)
            .record(1000 + offset, None, Some(b"v"));
        stored(builder.build(), Offset::new(offset), LeaderEpoch::new(5))
    };
    (0..count).map(batch).collect()
}

const ABORTED: [(ProducerId, Offset); 1] = [(ProducerId::new(9), Offset::FIRST)];

/// An object for each batch, and a page for each two objects.
fn tiny() -> UploadOptions {
    UploadOptions {
        object_bytes: 1,
        manifest_entries: 4,
        ..UploadOptions::default()
    }
}

async fn uploaded(count: i64) -> (SimStore, RemoteLog) {
    let bucket = SimStore::new(1);
    let log = put_log(
        &bucket.store(),
        partition(),
        &batches(count),
        &ABORTED,
        &tiny(),
    )
    .await;
    (bucket, log)
}

/// Buckets outlive releases: a change of this snapshot needs a new version of the part.
#[tokio::test]
async fn each_kind_of_object_has_its_golden_bytes() {
    let (bucket, _) = uploaded(5).await;
    let (keys, mut text) = (bucket.keys(keys::LOGS), String::new());
    for (kind, key) in [
        ("batches", &keys[1]),
        ("page", &keys[4]),
        ("last", &keys[5]),
    ] {
        writeln!(text, "{kind}: {key}").unwrap();
        for line in bucket.object(key).unwrap().chunks(48) {
            for byte in line {
                write!(text, "{byte:02x}").unwrap();
            }
            text.push('\n');
        }
    }
    insta::assert_snapshot!(text);
}

#[test]
fn a_pack_has_its_golden_bytes() {
    let object = &testing::objects(partition(), &batches(1), &ABORTED, &tiny())[0];
    let member = Member::new(
        id(3),
        object,
        Manifest::empty(partition(), Offset::FIRST, 7),
        8,
    );
    let id = PackId {
        index: 40,
        node: NodeId::new(2),
        number: 6,
    };
    let (chunks, named) = pack(id, vec![member]);
    assert_eq!(Manifest::decode(&chunks[2]).as_ref(), Ok(&named[0].0));
    insta::assert_snapshot!(chunks.concat().escape_ascii().to_string());
}

#[tokio::test]
async fn the_footer_of_each_object_finds_its_parts() {
    let (bucket, log) = uploaded(9).await;
    let full = load(&bucket.store(), partition(), log.manifest.unwrap())
        .await
        .unwrap();
    let footer = |id| {
        let object = bucket.object(&keys::log_object(partition(), id)).unwrap();
        Footer::decode(&object).unwrap()
    };
    for object in &full.objects {
        assert_eq!(footer(object.id).index, Some(object.index));
        assert_eq!(footer(object.id).manifest.is_some(), object.id == full.id);
    }
    assert_eq!(full.manifest.pages.len(), 3);
    for page in &full.manifest.pages {
        let expected = Footer {
            page: Some(page.extent),
            ..Footer::default()
        };
        assert_eq!(footer(page.id), expected);
    }
}

#[tokio::test]
async fn a_manifest_with_pages_names_every_object_and_leads_to_every_batch() {
    let (bucket, log) = uploaded(50).await;
    let store = bucket.store();
    let full = load(&store, partition(), log.manifest.unwrap())
        .await
        .unwrap();
    let named = full
        .named()
        .into_iter()
        .map(|id| keys::log_object(partition(), id));
    assert_eq!(named.collect::<Vec<_>>(), bucket.keys(keys::LOGS));
    let mut read = Vec::new();
    for object in &full.objects {
        let index = load_index(&store, partition(), object).await.unwrap();
        read.push(
            load_blocks(&store, partition(), object.id, &index.blocks)
                .await
                .unwrap(),
        );
    }
    assert_eq!(read, batches(50));
    assert_eq!(log.bytes, read.concat().len() as u64);
}

#[tokio::test]
async fn rule_5_an_error_names_the_damaged_or_missing_object() {
    let (bucket, log) = uploaded(9).await;
    let (store, at) = (bucket.store(), log.manifest.unwrap());
    let pages = load_first_level(&store, partition(), at)
        .await
        .unwrap()
        .pages;
    let key = |page: usize| keys::log_object(partition(), pages[page].id);
    let mut damaged = bucket.object(&key(1)).unwrap().to_vec();
    damaged[20] ^= 1;
    let other_page = bucket.object(&key(0)).unwrap();
    for (bytes, cause) in [
        (Some(damaged.into()), "the page has a wrong checksum"),
        (Some(other_page), "the page is not the one in the manifest"),
        (Some(Bytes::from_static(b"short")), ""),
        (None, ""),
    ] {
        bucket.remove(&key(1));
        if let Some(bytes) = bytes {
            bucket.insert(&key(1), bytes);
        }
        let error = load(&store, partition(), at).await.unwrap_err();
        let message = error.to_string();
        assert!(
            message.contains(&key(1)) && message.ends_with(cause),
            "{message}"
        );
        assert!(error.is_lost(), "{message}");
    }
}

#[tokio::test]
async fn rule_5_a_download_that_was_damaged_on_the_way_is_repeated() {
    let (bucket, log) = uploaded(1).await;
    let (store, at) = (bucket.store(), log.manifest.unwrap());
    let whole = load(&store, partition(), at).await.unwrap();
    bucket.set_faults(Faults {
        damage_rate: 0.1,
        ..Faults::default()
    });
    for _ in 0..40 {
        assert_eq!(load(&store, partition(), at).await.as_ref(), Ok(&whole));
    }
    assert!(bucket.requests(crate::store::Operation::Get) > 41);
}

#[test]
fn the_index_of_another_object_is_refused() {
    let objects = testing::objects(partition(), &batches(2), &ABORTED, &tiny());
    let (_, entry) = data_object(id(0), &objects[0], 0);
    let (own, other) = (objects[0].index.encode(), objects[1].index.encode());
    assert_eq!(
        entry.decode_index(partition(), &own).as_ref(),
        Ok(&objects[0].index)
    );
    assert!(entry.decode_index(partition(), &other).is_err());
    let other_partition = TopicPartition {
        partition: PartitionIndex::FIRST,
        ..partition()
    };
    assert!(entry.decode_index(other_partition, &own).is_err());
}

#[derive(Debug, Clone, Copy)]
enum Change {
    Add { records: u64, replaces_last: bool },
    Expire { records: u64 },
}

fn changes() -> impl Strategy<Value = Vec<Change>> {
    let add = (1..5_u64, prop::bool::weighted(0.2));
    let change = prop_oneof![
        6 => add.prop_map(|(records, replaces_last)| Change::Add { records, replaces_last }),
        1 => (1..16_u64).prop_map(|records| Change::Expire { records }),
    ];
    prop::collection::vec(change, 1..80)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(48, 2000)))]

    #[test]
    fn both_levels_together_are_the_list_of_objects(changes in changes(), max_entries in 1..7_usize) {
        let mut manifest = Manifest::empty(partition(), Offset::FIRST, 0);
        let (mut model, mut pages) = (Vec::<ObjectEntry>::new(), BTreeMap::<ObjectId, Vec<u8>>::new());
        let (mut log_start, mut sequence) = (Offset::FIRST, 0);
        for change in changes {
            let read = |page: &PageEntry, pages: &BTreeMap<_, Vec<u8>>| {
                page.decode(partition(), &pages[&page.id]).unwrap()
            };
            match change {
                Change::Add { records, replaces_last } => {
                    let end = manifest.end.plus(records);
                    if replaces_last {
                        manifest.pop();
                        model.pop();
                    }
                    while let Some(objects) = manifest.next_page(max_entries) {
                        sequence += 1;
                        let (chunks, page) = page_object(id(sequence), partition(), objects);
                        pages.insert(page.id, chunks[0].to_vec());
                        manifest.add_page(page);
                    }
                    sequence += 1;
                    let object = ObjectEntry {
                        id: id(sequence),
                        start: manifest.end,
                        end,
                        index: Extent { position: 100 * records, len: 50 },
                        max_timestamp: sequence as i64 * 37 % 11,
                        uploaded_ms: 0,
                    };
                    manifest.push(object);
                    model.push(object);
                }
                Change::Expire { records } => {
                    log_start = log_start.plus(records);
                    let page = manifest.partly_expired_page(log_start).map(|it| read(it, &pages));
                    manifest.expire(log_start, &page.unwrap_or_default());
                    model.retain(|object| object.end > log_start);
                }
            }
            prop_assert_eq!(&Manifest::decode(&manifest.encode()).unwrap(), &manifest);
            prop_assert!(manifest.objects.len() <= max_entries);
            let mut listed: Vec<_> = manifest.pages.iter().flat_map(|it| read(it, &pages)).collect();
            listed.extend(&manifest.objects);
            prop_assert_eq!(&listed, &model);
            prop_assert_eq!(manifest.bytes(), model.iter().map(ObjectEntry::bytes).sum::<u64>());
            prop_assert_eq!(manifest.first_end(), model.first().map(|object| object.end));
            prop_assert!(manifest.start <= log_start && log_start <= manifest.end);
        }
    }
}
