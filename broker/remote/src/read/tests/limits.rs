//! Memory, sharing, read-ahead and the quota.

use futures::future::join_all;
use tokio::time::sleep;

use super::*;

const BATCHES_PER_BLOCK: i64 = (BLOCK_BYTES / BATCH_BYTES) as i64;

fn blocks(range: Range<i64>) -> Range<i64> {
    range.start * BATCHES_PER_BLOCK..range.end * BATCHES_PER_BLOCK
}

fn assert_stayed_within(fixture: &Fixture, reader: &RemoteReader, options: &ReadOptions) {
    let peak = fixture.meter.peak.load(Ordering::Relaxed);
    assert!(peak <= options.memory_bytes, "{peak} of {options:?}");
    assert!(reader.stats().peak_memory_bytes <= options.memory_bytes as u64);
}

#[tokio::test(start_paused = true)]
async fn readers_of_a_block_share_one_download_that_outlives_them() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 4);
    let reader = fixture.reader(room_for(100));
    for offset in blocks(1..2) {
        let read = reader.read(&request(&partition, offset));
        assert!(matches!(read, Ok(RemoteRead::Downloading(_))));
    }
    sleep(4 * LATENCY).await;
    assert_eq!(fixture.gets(), 3, "manifest, index and block");
    for offset in blocks(1..2).rev() {
        let read = reader.read(&request(&partition, offset));
        assert!(matches!(read, Ok(RemoteRead::Batches(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_sequential_reader_gets_read_ahead_in_few_requests() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 256);
    let reader = fixture.reader(room_for(100));
    let started = Instant::now();
    consume(&reader, &partition, blocks(0..256)).await;
    let round_trips = started.elapsed().as_millis() / LATENCY.as_millis();
    assert!(round_trips < 256 / 4, "{round_trips}");
    assert!(fixture.gets() < 256 / 2, "{}", fixture.gets());
    assert_eq!(reader.stats().downloaded_bytes, 256 * BLOCK_BYTES as u64);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_read_ahead_of_single_reads_or_beyond_the_local_start() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 64);
    let reader = fixture.reader(room_for(100));
    for offset in [200, 100, 150] {
        consume(&reader, &partition, offset..offset + 1).await;
    }
    for offset in blocks(0..8) {
        let request = RemoteReadRequest {
            local_start: Offset::new(blocks(0..8).end),
            ..request(&partition, offset)
        };
        fetch(&reader, &request).await.unwrap();
    }
    sleep(10 * LATENCY).await;
    assert_eq!(reader.stats().downloaded_bytes, 11 * BLOCK_BYTES as u64);
}

#[tokio::test(start_paused = true)]
async fn ten_times_as_many_readers_as_fit_download_each_block_once() {
    let fixture = Fixture::new();
    let logs: Vec<_> = (0..10)
        .map(|topic| fixture.uniform_log(&format!("t{topic}"), 30).0)
        .collect();
    let options = room_for(10);
    let reader = fixture.reader(options.clone());
    let started = Instant::now();
    let readers = (0..100).map(async |number| {
        let first = number / 10 * 3;
        for offset in blocks(first..first + 3) {
            consume(&reader, &logs[number as usize % 10], offset..offset + 1).await;
            // The consumer processes its records.
            sleep(Duration::from_millis(number as u64)).await;
        }
        started.elapsed()
    });
    let times = join_all(readers).await;
    assert_stayed_within(&fixture, &reader, &options);
    let downloaded = reader.stats().downloaded_bytes / BLOCK_BYTES as u64;
    assert!((300..=310).contains(&downloaded), "{downloaded} blocks");
    let (first, last) = (times.iter().min().unwrap(), times.iter().max().unwrap());
    assert!(*last < *first * 2, "they take turns: {first:?}, {last:?}");
}

#[tokio::test(start_paused = true)]
async fn responses_that_are_never_sent_count_but_stop_nobody() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 100);
    let options = room_for(10);
    let reader = fixture.reader(options.clone());
    let mut unsent = Vec::new();
    for offset in (0..50).rev().map(|block| block * BATCHES_PER_BLOCK) {
        let request = RemoteReadRequest {
            max_bytes: BLOCK_BYTES,
            ..request(&partition, offset)
        };
        unsent.push(fetch(&reader, &request).await.unwrap());
    }
    consume(&reader, &partition, blocks(50..100)).await;
    assert_stayed_within(&fixture, &reader, &options);

    sleep(Duration::from_mins(2)).await;
    let pinned = fixture.meter.bytes.load(Ordering::Relaxed);
    assert_eq!(pinned, 2 * BLOCK_BYTES, "the other responses have copies");
    assert!(reader.stats().memory_bytes >= pinned as u64);
    drop(unsent);
    assert_eq!(reader.cache.lock().memory().used(), 0);
}

#[tokio::test(start_paused = true)]
async fn readers_that_are_gone_delay_another_by_a_second() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 100);
    let reader = fixture.reader(room_for(10));
    for offset in blocks(0..90).step_by(BATCHES_PER_BLOCK as usize) {
        reader.read(&request(&partition, offset)).unwrap();
    }
    let started = Instant::now();
    consume(&reader, &partition, blocks(95..96)).await;
    assert!(started.elapsed() < Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn many_readers_that_stop_within_a_block_delay_each_other_only_at_first() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 400);
    let options = room_for(10);
    let reader = fixture.reader(options.clone());
    let started = Instant::now();
    let readers = (0..200).map(async |number| {
        let first = 2 * number * BATCHES_PER_BLOCK;
        consume(&reader, &partition, first..first + 1).await;
        // Some fetches have room for the next block, and ask for it.
        if number % 2 == 0 {
            reader
                .read(&request(&partition, first + BATCHES_PER_BLOCK))
                .unwrap();
        }
    });
    join_all(readers).await;
    assert!(
        started.elapsed() < Duration::from_secs(4),
        "{:?}",
        started.elapsed()
    );
    assert_stayed_within(&fixture, &reader, &options);

    // Readers that come back get their blocks held again.
    sleep(Duration::from_mins(2)).await;
    let before = reader.stats().downloaded_bytes;
    let readers = (0..30).map(async |number| {
        for offset in blocks(10 * number..10 * number + 10) {
            consume(&reader, &partition, offset..offset + 1).await;
            sleep(Duration::from_millis(100)).await;
        }
    });
    join_all(readers).await;
    let downloaded = (reader.stats().downloaded_bytes - before) / BLOCK_BYTES as u64;
    assert!(downloaded < 400, "{downloaded} blocks");
}

/// It never waits, because some of its partitions always have records.
#[tokio::test(start_paused = true)]
async fn a_slow_consumer_of_many_partitions_wastes_no_download() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 100);
    let reader = fixture.reader(room_for(10));
    let mut unread: Vec<i64> = (0..50).map(|it| 2 * it * BATCHES_PER_BLOCK).collect();
    for _ in 0..20 {
        let mut room = 3;
        unread.retain(|offset| {
            let request = RemoteReadRequest {
                max_bytes: if room > 0 { BLOCK_BYTES } else { 0 },
                at_least_one: false,
                ..request(&partition, *offset)
            };
            let read = reader.read(&request).unwrap();
            let has_records = matches!(read, RemoteRead::Batches(it) if it.end.is_some());
            room -= i32::from(has_records);
            !has_records
        });
        sleep(Duration::from_secs(3)).await;
    }
    assert_eq!(unread, [0; 0]);
    assert_eq!(reader.stats().downloaded_bytes, 50 * BLOCK_BYTES as u64);
}

#[tokio::test(start_paused = true)]
async fn the_quota_limits_fetches_but_not_searches() {
    let fixture = Fixture::new();
    let (partition, _) = fixture.uniform_log("t", 100);
    let reader = fixture.reader(room_for(100));
    fixture.set_quota(2 * BLOCK_BYTES);
    let started = Instant::now();
    consume(&reader, &partition, blocks(0..40)).await;
    let seconds = started.elapsed().as_secs();
    assert!((17..=21).contains(&seconds), "{seconds}");

    fixture.set_quota(1);
    let starved = consume(&reader, &partition, blocks(50..60));
    let mut starved = std::pin::pin!(starved);
    assert!(timeout(Duration::from_mins(1), &mut starved).await.is_err());
    let search = reader.offset_for_timestamp(whole(&partition), 390);
    let found = timeout(4 * LATENCY, search).await.unwrap().unwrap();
    assert_eq!(found.map(|it| it.offset.get()), Some(390));
    fixture.set_quota(1 << 30);
    timeout(Duration::from_secs(1), starved).await.unwrap();
}
