//! Damaged, missing and replaced objects, and a store that is down.

use chronik_core::metadata::RemoteChange;
use tokio::time::sleep;

use super::*;
use crate::manifest::Manifest;
use crate::read::testing::commit;

async fn error_at(reader: &RemoteReader, partition: &Partition, offset: i64) -> RemoteReadError {
    let read = fetch(reader, &request(partition, offset)).await;
    read.expect_err("the records can't be read")
}

#[tokio::test(start_paused = true)]
async fn a_damaged_block_stops_a_reader_exactly_there_until_it_is_repaired() {
    let fixture = Fixture::new();
    let (partition, keys) = fixture.uniform_log("t", 48);
    let intact = fixture.store.object(&keys[1]).unwrap();
    let mut damaged = intact.to_vec();
    // The base offset of a batch, which only the checksum of its block covers.
    damaged[6 * BLOCK_BYTES + BATCH_BYTES + 7] ^= 1;
    fixture.store.insert(&keys[1], damaged.into());
    let reader = fixture.reader(room_for(100));
    let first_lost = (16 + 6) * 4;
    consume(&reader, &partition, 0..first_lost).await;
    let error = error_at(&reader, &partition, first_lost).await.to_string();
    assert!(
        error.contains(&keys[1]) && error.contains("checksum"),
        "{error}"
    );
    assert!(reader.stats().damaged_downloads > 0);

    sleep(10 * LATENCY).await;
    let gets = fixture.gets();
    error_at(&reader, &partition, first_lost + 1).await;
    assert_eq!(
        fixture.gets(),
        gets,
        "readers that retry at once cost no request"
    );

    fixture.store.insert(&keys[1], intact);
    sleep(Duration::from_secs(1)).await;
    consume(&reader, &partition, first_lost..48 * 4).await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_object_is_named_to_reads_and_searches() {
    let fixture = Fixture::new();
    let (partition, keys) = fixture.uniform_log("t", 48);
    fixture.store.remove(&keys[1]);
    let reader = fixture.reader(room_for(100));
    consume(&reader, &partition, 0..64).await;
    let read = error_at(&reader, &partition, 64).await;
    let search = reader.offset_for_timestamp(whole(&partition), 100).await;
    for error in [read, search.unwrap_err()] {
        assert!(error.to_string().contains(&keys[1]), "{error}");
    }
    consume(&reader, &partition, 128..192).await;
}

#[tokio::test(start_paused = true)]
async fn a_manifest_that_names_itself_as_an_index_is_an_error() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 4);
    let image = fixture.node.plane.image();
    let at = image.remote_log(&partition.id()).unwrap().manifest.unwrap();
    let key = crate::keys::log_object(partition.id(), at.object);
    let object = fixture.store.object(&key).unwrap();
    let mut manifest = Manifest::decode(&object[..at.len as usize]).unwrap();
    manifest.objects[0].id = at.object;
    manifest.objects[0].index.position = at.position;
    fixture.store.insert(&key, manifest.encode().into());
    let reader = fixture.reader(room_for(100));
    let error = error_at(&reader, &partition, 0).await.to_string();
    assert!(error.contains(&key), "{error}");
}

#[tokio::test(start_paused = true)]
async fn no_fault_of_the_store_changes_or_skips_a_record() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 100);
    fixture.store.set_faults(Faults {
        max_delay: Duration::from_secs(2),
        error_rate: 0.4,
        damage_rate: 0.4,
        ..Faults::default()
    });
    let reader = fixture.reader(room_for(20));
    let (mut offset, mut errors) = (0, 0);
    while offset < 400 {
        let request = request(&partition, offset);
        match fetch(&reader, &request).await {
            Ok(read) => {
                assert_eq!(read.data, read_locally(&partition, &request).data);
                offset += 1;
            }
            Err(RemoteReadError::Object(_)) if errors < 1000 => {
                errors += 1;
                sleep(Duration::from_secs(1)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
    assert!(errors > 0 && reader.stats().failed_reads >= errors);
}

#[tokio::test(start_paused = true)]
async fn objects_that_are_replaced_during_a_read_are_no_failure() {
    // The objects go while the manifest, the index or the block is on its way.
    for round_trips in 0..3 {
        let fixture = Fixture::new();
        let (partition, _) = fixture.uniform_log("t", 20);
        let old = fixture.store.keys("logs/");
        let reader = fixture.reader(room_for(100));
        let replace = async {
            sleep(LATENCY * round_trips + Duration::from_millis(1)).await;
            let layout = Layout {
                block_bytes: 3 * BATCH_BYTES,
                ..UNIFORM
            };
            upload_log(&fixture.node, &fixture.store, &partition, layout);
            assert!(old.iter().all(|key| fixture.store.remove(key)));
        };
        tokio::join!(consume(&reader, &partition, 5..80), replace);
        consume(&reader, &partition, 0..80).await;
        assert_eq!(reader.stats().failed_reads, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_records_are_told_from_those_that_the_metadata_lacks() {
    let fixture = Fixture::new();
    let (partition, keys) = fixture.uniform_log("t", 32);
    let range = whole(&partition);
    let log_start = Offset::new(70);
    commit(&fixture.node, &partition, RemoteChange::LogStart(log_start));
    fixture.store.remove(&keys[0]);
    let reader = fixture.reader(room_for(100));
    let deleted = error_at(&reader, &partition, 3).await;
    assert!(matches!(deleted, RemoteReadError::Deleted { log_start: at } if at == log_start));
    let found = reader.offset_for_timestamp(range, 0).await.unwrap();
    assert_eq!(found.map(|it| it.offset), Some(log_start));
    assert_eq!(reader.stats().failed_reads, 0);

    // A new replica can know of a later remote end than its metadata.
    let beyond = RemoteReadRequest {
        local_start: Offset::new(200),
        ..request(&partition, 128)
    };
    let error = fetch(&reader, &beyond).await.unwrap_err();
    assert!(matches!(error, RemoteReadError::NoObject(_)), "{error}");
}
