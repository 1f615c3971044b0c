//! Random logs with random damage. Consumers never get a wrong record, and after the repair each
//! replica has what an undamaged log gives.

use std::collections::BTreeMap;

use chronik_base::io::rng::Rng;
use chronik_base::record::batch::BatchHeader;
use chronik_base::testing::short_or_long;

use super::cluster::Record;
use super::*;
use crate::log::files::{offset_of, read_small};

/// `SEEDS` seeds from `SEED` on, or else the first ones of a short or a long run.
pub(super) fn seeds(short: u64, long: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).map(|it| it.parse::<u64>().expect("a number"));
    let first = number("SEED").unwrap_or(0);
    first..first + number("SEEDS").unwrap_or(short_or_long(short, long))
}

/// Keyed records, tombstones, and transactions that overlap. None is left open.
pub(super) fn random_batches(rng: &Rng, sequences: &mut [i32; 2], counter: &mut u32) -> Vec<Bytes> {
    let (mut batches, mut is_open) = (Vec::new(), [false; 2]);
    let result = || [TransactionResult::Abort, TransactionResult::Commit][rng.below(2) as usize];
    for _ in 0..5 + rng.below(20) {
        let mut batch = BatchBuilder::new(Compression::None);
        let (producer, count) = (rng.below(5) as usize, 1 + rng.below(2) as i32);
        if producer < 2 {
            if is_open[producer] && rng.below(2) == 0 {
                is_open[producer] = false;
                batches.push(marker(producer as i64, result()));
                continue;
            }
            let id = ProducerId::new(producer as i64);
            batch = batch.transactional(id, ProducerEpoch::FIRST, sequences[producer]);
            (sequences[producer], is_open[producer]) = (sequences[producer] + count, true);
        }
        for _ in 0..count {
            *counter += 1;
            let value = (rng.below(4) > 0).then(|| counter.to_string());
            let key = [rng.below(25) as u8];
            batch = batch.record(1000, Some(&key), value.as_deref().map(str::as_bytes));
        }
        batches.push(batch.build());
    }
    let open = (0..2).filter(|producer| is_open[*producer]);
    batches.extend(open.map(|producer| marker(producer as i64, result())));
    batches
}

pub(super) fn table(records: &[Record]) -> BTreeMap<&[u8], &[u8]> {
    let mut table = BTreeMap::new();
    for record in records {
        match &record.value {
            Some(value) => table.insert(&record.key[..], &value[..]),
            None => table.remove(&record.key[..]),
        };
    }
    table
}

fn content(cluster: &Cluster, at: usize, path: &Path) -> Vec<u8> {
    let read = read_small(&cluster.disks[at], path, u64::MAX);
    read.expect("it is readable").expect("it exists")
}

fn segment_base(path: &Path) -> Option<i64> {
    offset_of(path.file_name()?.to_str()?, ".log").map(Offset::get)
}

/// The end position of a batch that the damage has only moved within the gaps beside it. No checksum
/// covers that (decision 36).
fn moved_within_gaps(cluster: &Cluster, at: usize, path: &Path, intact: &[u8]) -> Option<u64> {
    let (mut gap_start, damaged) = (segment_base(path)?, content(cluster, at, path));
    let files = cluster.disks[at].files(Path::new(FOLDER));
    let bases = files.iter().filter_map(|(path, _)| segment_base(path));
    let next_segment = bases.filter(|base| *base > gap_start).min()?;
    let mut position = 0;
    while let Ok(header) = BatchHeader::read(&intact[position..]) {
        let (rest, end) = (position + 8, position + header.size());
        let base = i64::from_be_bytes(*damaged.get(position..)?.first_chunk()?);
        if base != header.base_offset {
            let next = BatchHeader::read(&intact[end..]).map_or(next_segment, |it| it.base_offset);
            let fits = (gap_start..next - i64::from(header.last_offset_delta)).contains(&base);
            return (fits && damaged[rest..] == intact[rest..]).then_some(end as u64);
        }
        (gap_start, position) = (header.end().get(), end);
    }
    None
}

fn damage_any_file(cluster: &Cluster, at: usize, rng: &Rng) -> String {
    let mut files = cluster.segments(at);
    if rng.below(3) == 0 {
        files = cluster.disks[at].files(Path::new(FOLDER));
        files.extend(cluster.disks[at].files(Path::new("data/log-checkpoint")));
        files.retain(|(_, length)| *length > 0);
    }
    let (path, length) = &files[rng.below(files.len() as u64) as usize];
    let position = rng.below(*length);
    let damage = match rng.below(6) {
        0 | 1 => Damage::FlipBit(position * 8 + rng.below(8)),
        2 => Damage::Zero(position..position + 1 + rng.below(400)),
        3 => Damage::CutTo(position),
        4 => Damage::Delete,
        _ => Damage::Unreadable(position..position + 1),
    };
    let can_move_a_batch =
        matches!(damage, Damage::FlipBit(_) | Damage::Zero(_)) && segment_base(path).is_some();
    let intact = can_move_a_batch.then(|| content(cluster, at, path));
    cluster.damage(at, path, &damage);
    let mut damages = vec![damage];
    if let Some(end) = intact.and_then(|it| moved_within_gaps(cluster, at, path, &it)) {
        let in_its_records = Damage::FlipBit((end - 1) * 8);
        cluster.damage(at, path, &in_its_records);
        damages.push(in_its_records);
    }
    format!("{damages:?} of {}", path.display())
}

async fn run_seed(seed: u64) {
    let rng = Rng::seeded(seed);
    let is_compacted = rng.below(2) == 0;
    let mut cluster = Cluster::start(3, if is_compacted { compacted() } else { plain() }).await;
    let model = Cluster::start(1, plain()).await;
    let (mut sequences, mut counter) = ([0; 2], 0);
    let mut history = Vec::new();
    for _ in 0..3 {
        for _ in 0..=rng.below(3) {
            let batches = random_batches(&rng, &mut sequences, &mut counter);
            cluster.append(&batches);
            model.append(&batches);
            for _ in 0..rng.below(4) {
                cluster.compact(rng.below(3) as usize);
            }
        }
        let without_epochs = |records: Vec<Record>| {
            let records = records.into_iter().map(|it| Record { epoch: 0, ..it });
            records.collect::<Vec<_>>()
        };
        let expected = without_epochs(model.consume(0, 0).0);
        let victim = rng.below(3) as usize;
        let stop = [None, Some(Stop::Clean), Some(Stop::Crash)][rng.below(3) as usize];
        if let Some(stop) = stop {
            // Without links, what a crash loses after the checkpoint would not come back.
            cluster.logs(victim).close().expect("checkpointed");
            cluster.stop(victim, stop);
        }
        history.push((victim, stop, damage_any_file(&cluster, victim, &rng)));
        if stop.is_some() {
            cluster.restart(victim);
        }
        let context = format!("seed {seed}: {history:?}");
        if !cluster.log(victim).damage().needs_replay {
            let served = without_epochs(cluster.consume(victim, 0).0);
            let wrong = served.iter().find(|it| !expected.contains(it));
            assert_eq!(wrong, None, "{context}");
            assert!(is_compacted || expected.starts_with(&served), "{context}");
        }
        cluster.scrub(victim);
        assert!(
            cluster.run(Cluster::is_intact).await,
            "{context}: {:?}",
            cluster.registration()
        );
        for step in 0..3 {
            let (records, error) = cluster.consume(victim, 0);
            assert!(error.is_none(), "{context}: {error:?}");
            let records = without_epochs(records);
            assert_eq!(table(&records), table(&expected), "{context}, step {step}");
            assert!(
                records.iter().all(|it| expected.contains(it)),
                "{context}, step {step}"
            );
            assert!(
                is_compacted || records == expected,
                "{context}, step {step}"
            );
            if step == 0 {
                cluster.stop(victim, [Stop::Clean, Stop::Crash][rng.below(2) as usize]);
                cluster.restart(victim);
                assert!(
                    !cluster.log(victim).is_damaged(),
                    "{context}: the repair is durable"
                );
                cluster.until("leader", Cluster::is_intact).await;
            } else {
                cluster.compact(victim);
            }
        }
        cluster.rejoin_isr();
        (0..3).for_each(|at| cluster.scrub(at));
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        assert!((0..3).all(|at| cluster.mismatches(at) == 0), "{context}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_has_moved_within_its_gaps_keeps_its_order_and_content() {
    let cluster = Cluster::start(1, compacted()).await;
    let batch = |offset: u8| {
        let key = [if [3, 6].contains(&offset) { offset } else { 0 }];
        let batch = BatchBuilder::new(Compression::None);
        batch.record(1000, Some(&key), Some(&[offset; 31])).build()
    };
    cluster.append(&(0..30).map(batch).collect::<Vec<_>>());
    cluster.compact(0);
    let (mut expected, _) = cluster.consume(0, 0);
    assert_eq!((expected[0].offset, expected[1].offset), (3, 6));
    let intact = content(&cluster, 0, &segment(0));
    // Offset 35 is beyond the next batch, and offset 2 is in the gap.
    for (bit, is_moved) in [(5, false), (0, true)] {
        let damage = Damage::FlipBit(7 * 8 + bit);
        cluster.damage(0, &segment(0), &damage);
        let moved = moved_within_gaps(&cluster, 0, &segment(0), &intact);
        assert_eq!(moved.is_some(), is_moved);
        if !is_moved {
            cluster.damage(0, &segment(0), &damage);
        }
    }
    expected[0].offset = 2;
    let (records, error) = cluster.consume(0, 0);
    assert!(error.is_none(), "{error:?}");
    assert_eq!(records, expected);
}

#[tokio::test(start_paused = true)]
async fn rule_22_any_damage_of_one_replica_is_repaired_in_each_seed() {
    for seed in seeds(16, 2000) {
        run_seed(seed).await;
    }
}
