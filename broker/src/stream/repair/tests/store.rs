//! Compacted logs that are repaired from the object store, whose copy is compacted more, less or as much.

use chronik_base::io::rng::Rng;
use chronik_base::testing::short_or_long;

use super::random::{random_batches, table};
use super::*;

fn tombstone(key: i64) -> Bytes {
    let key = format!("{key:02}");
    let batch = BatchBuilder::new(Compression::None);
    batch.record(1000, Some(key.as_bytes()), None).build()
}

/// A replica that has purged the tombstone of key 0, and a store that has its first `uploaded` batches.
/// The first segment is damaged.
async fn with_a_purged_tombstone(uploaded: usize) -> (Cluster, Cluster) {
    let cluster = Cluster::start(1, compacted()).await;
    let store = Cluster::start(1, plain()).await;
    let mut batches: Vec<_> = (0..60).map(|it| keyed(it, it)).collect();
    batches[15] = tombstone(0);
    for part in batches.chunks(30) {
        cluster.append(part);
        cluster.compact(0);
    }
    assert!(cluster.log(0).purged_end() > Offset::new(15));
    store.append(&batches[..uploaded]);
    cluster.upload(store.log(0));
    cluster.damage(0, &segment(0), &Damage::Zero(0..200));
    cluster.scrub(0);
    (cluster, store)
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_value_returns_from_the_store_only_with_its_tombstone() {
    let (cluster, store) = with_a_purged_tombstone(60).await;
    cluster.until("repair", Cluster::is_intact).await;
    let (records, uploaded) = (cluster.consume(0, 0).0, store.consume(0, 0).0);
    assert_eq!(table(&records), table(&uploaded));
    assert_eq!(table(&records).len(), 58);
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_store_that_lacks_a_purged_tombstone_repairs_nothing() {
    let (cluster, _store) = with_a_purged_tombstone(12).await;
    let is_lost = |it: &Cluster| it.log(0).is_unrepairable();
    cluster.until("verdict", is_lost).await;
    let is_reported = |it: &Cluster| !it.registration().damaged.is_empty();
    cluster.until("report", is_reported).await;
    cluster.command(Command::AcceptLoss(cluster.id, None));
    cluster.until("repair", Cluster::is_intact).await;
    let (records, error) = cluster.consume(0, 0);
    assert!(error.is_none() && !table(&records).contains_key(&b"00"[..]));
}

async fn run_seed(seed: u64) {
    let rng = Rng::seeded(seed);
    let cluster = Cluster::start(1, compacted()).await;
    let store = Cluster::start(1, compacted()).await;
    let model = Cluster::start(1, plain()).await;
    let (mut sequences, mut counter) = ([0; 2], 0);
    for _ in 0..2 + rng.below(5) {
        let batches = random_batches(&rng, &mut sequences, &mut counter);
        model.append(&batches);
        for copy in [&cluster, &store] {
            copy.append(&batches);
            if rng.below(2) == 0 {
                copy.compact(0);
            }
        }
    }
    cluster.logs(0).close().expect("checkpointed");
    cluster.upload(store.log(0));
    let segments = cluster.segments(0);
    let (path, length) = &segments[rng.below(segments.len() as u64) as usize];
    let position = rng.below(*length);
    // Not a flipped bit, which may move a batch within its gaps.
    let damage = match rng.below(2) {
        0 => Damage::CutTo(position),
        _ => Damage::Unreadable(position..position + 1),
    };
    cluster.damage(0, path, &damage);
    cluster.scrub(0);
    let context = format!("seed {seed}: {damage:?} of {}", path.display());
    assert!(cluster.log(0).is_damaged(), "{context}");
    assert!(cluster.run(Cluster::is_intact).await, "{context}");
    let expected = model.consume(0, 0).0;
    for step in 0..3 {
        let (records, error) = cluster.consume(0, 0);
        assert!(error.is_none(), "{context}: {error:?}");
        assert_eq!(table(&records), table(&expected), "{context}, step {step}");
        let wrong = records.iter().find(|it| !expected.contains(it));
        assert_eq!(wrong, None, "{context}, step {step}");
        cluster.compact(0);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_the_only_replica_of_a_compacted_log_is_repaired_from_the_store_in_each_seed() {
    for seed in 0..short_or_long(100, 3000) {
        run_seed(seed).await;
    }
}
