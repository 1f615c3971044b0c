//! Remote reads and searches return what local ones do.

use std::collections::BTreeMap;

use chronik_base::ids::ProducerId;
use chronik_base::io::rng::Rng;
use chronik_base::record::TransactionResult;
use chronik_base::record::batch::NO_TIMESTAMP;
use chronik_base::testing::short_or_long;

use super::*;
use crate::format::batches;
use crate::read::testing::{append_in_transaction, end_transaction};

const MAX_TIMESTAMP: u64 = 2000;

fn below(rng: &Rng, bound: usize) -> usize {
    rng.below(bound as u64) as usize
}

/// Appends batches of any size, with timestamps that only tend to grow, and overlapping transactions.
/// Returns the offsets at which they begin, and the end of the last.
fn append_random_batches(rng: &Rng, partition: &Partition) -> Vec<Offset> {
    // The next sequence of each producer, and whether it has a transaction.
    let mut producers: BTreeMap<ProducerId, (i32, bool)> = BTreeMap::new();
    let mut borders = vec![Offset::FIRST];
    let count = 20 + rng.below(100);
    for number in 0..count {
        let codec = [Compression::None, Compression::Lz4][below(rng, 2)];
        let mut batch = BatchBuilder::new(codec);
        for _ in 0..=rng.below(4) {
            let timestamp =
                number * MAX_TIMESTAMP / 2 / count + rng.below(MAX_TIMESTAMP / 2) / 20 * 20;
            let most = [20, 20, 100, 900][below(rng, 4)];
            batch = batch.record(timestamp as i64, None, Some(&vec![7; below(rng, most)]));
        }
        let producer = ProducerId::new(rng.below(3) as i64);
        let (sequence, is_open) = producers.entry(producer).or_default();
        match rng.below(5) {
            0 if *is_open => {
                let result = [TransactionResult::Commit, TransactionResult::Abort][below(rng, 2)];
                end_transaction(partition, producer, result);
                *is_open = false;
            }
            0 | 1 => drop(append(partition, batch.build(), Acks::Leader).expect("the node leads")),
            _ => {
                let records = batch.count() as i32;
                append_in_transaction(partition, producer, *sequence, batch);
                (*sequence, *is_open) = (*sequence + records, true);
            }
        }
        borders.push(partition.offsets().log_end);
    }
    for (producer, _) in producers.into_iter().filter(|(_, it)| it.1) {
        end_transaction(partition, producer, TransactionResult::Abort);
        borders.push(partition.offsets().log_end);
    }
    borders
}

/// Continues a read until its limits end it, as a fetch does.
async fn fetch_all(reader: &RemoteReader, mut request: RemoteReadRequest) -> ReadBatches {
    let mut all = ReadBatches::default();
    while request.from < request.local_start {
        let read = fetch(reader, &request).await.expect("the store works");
        let Some(end) = read.end else { break };
        let bytes = read.data.concat();
        request.max_bytes = request.max_bytes.saturating_sub(bytes.len());
        (request.from, request.at_least_one, all.end) = (end, false, Some(end));
        all.data.push(bytes.into());
        all.aborted.extend(read.aborted);
    }
    all
}

/// The remote log begins at `uploaded_from`. It learns of a transaction that began earlier only from the
/// transaction's next batch. A consumer needs it in the list only if the read has one of its batches.
fn comparable(
    mut read: ReadBatches,
    uploaded_from: Offset,
) -> (Option<Offset>, Vec<(ProducerId, Offset)>, Vec<u8>) {
    let data = read.data.concat();
    let continues_transaction = |producer| {
        let mut headers = batches(&data).map(|batch| batch.expect("it is valid").0);
        let first = headers.find(|header| header.producer() == Some(producer));
        first.is_some_and(|header| !header.is_control())
    };
    read.aborted
        .retain(|&(producer, first)| first >= uploaded_from || continues_transaction(producer));
    read.aborted.sort_unstable();
    read.aborted.dedup();
    (read.end, read.aborted, data)
}

#[tokio::test(start_paused = true)]
async fn remote_reads_and_searches_equal_local_ones() {
    let (mut aborted, mut found) = (0, 0);
    let fixture = Fixture::new();
    for seed in 0..short_or_long(30, 2000) {
        let rng = Rng::seeded(seed);
        let partition = fixture.node.partition(&format!("t{seed}"));
        let borders = append_random_batches(&rng, &partition);
        fixture.node.flush();
        // The remote log begins below the log start, or with a batch that does.
        let delete_some = || {
            let start = partition.offsets().log_start;
            partition.delete_records(start.plus(rng.below(3) * rng.below(4)))
        };
        let uploaded_from = delete_some().expect("they are committed");
        let layout = Layout {
            block_bytes: 100 + below(&rng, 1000),
            object_bytes: 200 + below(&rng, 3000),
            manifest_entries: 2 + below(&rng, 8),
        };
        upload_log(&fixture.node, &fixture.store, &partition, layout);
        let log_start = delete_some().expect("they are committed");
        let reader = fixture.reader(ReadOptions {
            memory_bytes: [1, 4000, 1 << 20][below(&rng, 3)],
            read_ahead_bytes: below(&rng, 5000),
            download_bytes: below(&rng, 2000),
            max_downloads: 1 + below(&rng, 4),
        });
        let borders: Vec<_> = borders.into_iter().filter(|it| *it > log_start).collect();
        let any_border = || borders[below(&rng, borders.len())];
        for _ in 0..30 {
            let (local_start, upto) = (any_border(), any_border().max(any_border()));
            let request = RemoteReadRequest {
                partition: partition.id(),
                from: log_start.plus(rng.below(local_start.since(log_start))),
                upto,
                local_start,
                max_bytes: [0, 100, 1000, 100_000][below(&rng, 4)],
                at_least_one: rng.below(2) == 0,
                read_committed: rng.below(4) > 0,
            };
            let local = comparable(read_locally(&partition, &request), uploaded_from);
            aborted += local.1.len();
            let remote = comparable(fetch_all(&reader, request).await, uploaded_from);
            assert_eq!(remote, local, "seed {seed}: {request:?}");

            let range = SearchRange {
                upto,
                local_start,
                ..whole(&partition)
            };
            let (log, end) = (partition.log(), upto.min(local_start));
            let time = rng.below(MAX_TIMESTAMP) as i64;
            let remote = reader.offset_for_timestamp(range, time).await.unwrap();
            let local = log.offset_for_timestamp(time, end).unwrap();
            assert_eq!(remote, local, "seed {seed}: {time} in {range:?}");
            found += usize::from(local.is_some());

            let largest = reader.max_timestamp(range).await.unwrap();
            let remote = reader.offset_for_timestamp(range, largest).await.unwrap();
            let remote = remote.filter(|_| largest != NO_TIMESTAMP);
            let local = log.offset_of_max_timestamp(end).unwrap();
            assert_eq!(remote, local, "seed {seed}: the largest in {range:?}");
        }
    }
    assert!(aborted > 100 && found > 100, "{aborted}, {found}");
}

#[tokio::test(start_paused = true)]
async fn a_search_by_time_downloads_the_manifest_one_index_and_one_block() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 64);
    let reader = fixture.reader(room_for(100));
    assert_eq!(reader.max_timestamp(whole(&partition)).await.unwrap(), 255);
    assert_eq!(fixture.gets(), 1, "the manifest has the largest timestamp");
    let found = reader.offset_for_timestamp(whole(&partition), 150).await;
    assert_eq!(found.unwrap().map(|it| it.offset.get()), Some(150));
    consume(&reader, &partition, 150..151).await;
    assert_eq!(fixture.gets(), 3, "and the fetch after it finds the block");
}
