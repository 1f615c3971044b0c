//! Logs that are repaired from the object store. Its copy may have epochs that recovery could not see, and
//! may be compacted more, less or as much.

use chronik_base::ids::LeaderEpoch;
use chronik_base::io::rng::Rng;

use super::cluster::Record;
use super::crashes::{append_epochs, restore_first_segment};
use super::random::{random_batches, seeds, table};
use super::*;

fn tombstone(key: i64) -> Bytes {
    let key = format!("{key:02}");
    let batch = BatchBuilder::new(Compression::None);
    batch.record(1000, Some(key.as_bytes()), None).build()
}

/// The only replica and the store have three batches of each of these epochs. The replica's first segment
/// and its checkpoint are then replaced by copies with six records, and the second segment is cut to a length.
async fn with_lost_epochs(own: &[i32], uploaded: &[i32], length: u64) -> (Cluster, Cluster) {
    let mut cluster = Cluster::start(1, plain()).await;
    let store = Cluster::start(1, plain()).await;
    append_epochs(&cluster, 0, &own[..2]);
    cluster.logs(0).close().expect("checkpointed");
    let older = Damage::Restore(cluster.disks[0].copy());
    append_epochs(&cluster, 0, &own[2..]);
    append_epochs(&store, 0, uploaded);
    cluster.upload(store.log(0));
    cluster.stop(0, Stop::Clean);
    restore_first_segment(&cluster, &older);
    cluster.damage(0, &segment(10), &Damage::CutTo(length));
    cluster.restart(0);
    let hole = Offset::new(6)..Offset::new(10);
    assert_eq!(cluster.log(0).damage().ranges, [hole]);
    assert_eq!(
        cluster
            .log(0)
            .epoch_at(Offset::new(9))
            .map(LeaderEpoch::get),
        Some(own[1])
    );
    (cluster, store)
}

#[tokio::test(start_paused = true)]
async fn rule_22_the_store_fills_a_hole_in_which_an_epoch_began() {
    for epochs in [[1, 1, 2, 2], [1, 1, 2, 3], [1, 1, 3, 3]] {
        let (cluster, store) = with_lost_epochs(&epochs, &epochs, u64::MAX).await;
        cluster.until("repair", Cluster::is_intact).await;
        assert_eq!(cluster.consume(0, 0).0, store.consume(0, 0).0);
        let epoch = cluster.log(0).epoch_at(Offset::new(6));
        assert_eq!(epoch.map(LeaderEpoch::get), Some(epochs[2]));
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_store_of_another_history_repairs_nothing_and_the_other_records_are_served() {
    // It has other records before the hole, or newer ones in it than those that follow it.
    for uploaded in [[1, 2, 2, 2], [1, 1, 3, 3]] {
        let (cluster, _store) = with_lost_epochs(&[1, 1, 2, 2, 3], &uploaded, u64::MAX).await;
        cluster.until("leader", |it| it.serving().is_some()).await;
        assert!(cluster.log(0).is_unrepairable());
        assert_eq!(offsets(&cluster, 0, 10).0, [10, 11, 12, 13, 14]);
        let is_reported = |it: &Cluster| it.registration().is_unrepairable(NodeId::new(0));
        cluster.until("report", is_reported).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_the_store_fills_such_a_hole_at_the_end_of_the_log_too() {
    let (cluster, store) = with_lost_epochs(&[1, 1, 2, 2], &[1, 1, 2, 2], 0).await;
    cluster.until("repair", |it| !it.log(0).is_damaged()).await;
    assert_eq!(cluster.consume(0, 0).0, store.consume(0, 0).0[..10]);
}

#[tokio::test(start_paused = true)]
async fn rule_22_an_accepted_loss_spares_the_part_of_such_a_hole_that_the_store_has() {
    let (cluster, store) = with_lost_epochs(&[1, 1, 2, 2], &[1, 1, 2], u64::MAX).await;
    let is_reported = |it: &Cluster| it.registration().is_unrepairable(NodeId::new(0));
    cluster.until("report", is_reported).await;
    cluster.command(Command::AcceptLoss(cluster.id, None));
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(cluster.consume(0, 0).0[..9], store.consume(0, 0).0);
}

#[tokio::test(start_paused = true)]
async fn rule_22_records_whose_epoch_is_known_are_not_replaced_by_those_of_another() {
    let cluster = Cluster::start(1, plain()).await;
    let store = Cluster::start(1, plain()).await;
    append_epochs(&cluster, 0, &[1, 1, 1, 3]);
    append_epochs(&store, 0, &[1, 1, 2, 2]);
    cluster.upload(store.log(0));
    cluster.damage(0, &segment(0), &Damage::Zero(600..900));
    cluster.scrub(0);
    let is_lost = |it: &Cluster| it.log(0).is_unrepairable();
    cluster.until("verdict", is_lost).await;
    let is_reported = |it: &Cluster| it.registration().is_unrepairable(NodeId::new(0));
    cluster.until("report", is_reported).await;
    cluster.command(Command::AcceptLoss(cluster.id, None));
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(offsets(&cluster, 0, 5).0, [5, 9, 10, 11]);
}

#[tokio::test(start_paused = true)]
async fn rule_22_the_store_fills_a_hole_with_a_log_start_that_it_does_not_know_yet() {
    let cluster = with_30_records(1).await;
    let store = with_30_records(1).await;
    cluster.upload(store.log(0));
    let deleted = cluster.log(0).delete_records(Offset::new(5));
    deleted.expect("it is below the high watermark");
    cluster.damage(0, &segment(0), &Damage::Zero(300..800));
    cluster.scrub(0);
    assert!(cluster.log(0).is_damaged());
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(cluster.consume(0, 5).0, store.consume(0, 5).0);
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_compacted_log_reports_a_hole_whose_upload_has_a_batch_across_its_start() {
    let cluster = Cluster::start(1, compacted()).await;
    let store = Cluster::start(1, plain()).await;
    let batches: Vec<_> = (0..8).map(|it| keyed(it, it)).collect();
    let pair = BatchBuilder::new(Compression::None).record(1000, Some(b"03"), None);
    let pair = pair.record(1000, Some(b"04"), None).build();
    cluster.append(&batches);
    store.append(&[&batches[..3], &[pair], &batches[5..]].concat());
    cluster.upload(store.log(0));
    flip(&cluster, 0, 4, 80, 0);
    cluster.scrub(0);
    let is_lost = |it: &Cluster| it.log(0).is_unrepairable();
    cluster.until("verdict", is_lost).await;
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

/// Two replicas have copied the log of a third, which is down, after it had purged the tombstone of key 2.
/// The store has the key's value, and its tombstone after a gap in the replicas' second segment.
async fn with_copied_logs() -> (Cluster, Cluster) {
    let mut cluster = Cluster::start(3, compacted()).await;
    let mut config = compacted();
    config.segment_bytes /= 2;
    let store = Cluster::start(1, config).await;
    let mut batches: Vec<_> = (0..40).map(|it| keyed(it, it)).collect();
    (batches[13], batches[15]) = (keyed(13, 14), tombstone(2));
    for part in batches.chunks(25) {
        cluster.append_to(&[2], part);
        cluster.compact(2);
    }
    assert!(cluster.log(2).purged_end() > Offset::new(15));
    for at in 0..2 {
        cluster.copy_log(2, &cluster, at);
        cluster.logs(at).close().expect("checkpointed");
    }
    cluster.stop(2, Stop::Clean);
    store.append(&batches[..16]);
    store.compact(0);
    store.append(&batches[16..]);
    cluster.upload(store.log(0));
    (cluster, store)
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_value_from_the_store_does_not_stay_if_a_replica_finishes_without_its_tombstone()
{
    for reads in 1.. {
        let (mut cluster, _store) = with_copied_logs().await;
        let expected = cluster.consume(0, 0).0;
        cluster.stop(1, Stop::Clean);
        cluster.limit_store_reads(reads);
        // From the gap to the tombstone's place, which is small enough to be repaired in place.
        cluster.damage(0, &segment(10), &Damage::Zero(300..500));
        cluster.scrub(0);
        let is_over = |it: &Cluster| it.is_store_down() || !it.log(0).is_damaged();
        cluster.until("the store's failure", is_over).await;
        if !cluster.log(0).is_damaged() {
            break;
        }
        cluster.restart(1);
        cluster.until("repair", Cluster::is_intact).await;
        let records = cluster.consume(0, 0).0;
        assert_eq!(table(&records), table(&expected), "{reads} reads");
    }
}

/// Replicas and a store that have compacted the same random batches at different times, and the
/// records that were written.
async fn compacted_copies(rng: &Rng, replicas: usize) -> (Cluster, Cluster, Vec<Record>) {
    let cluster = Cluster::start(replicas, compacted()).await;
    let store = Cluster::start(1, compacted()).await;
    let model = Cluster::start(1, plain()).await;
    let (mut sequences, mut counter) = ([0; 2], 0);
    for _ in 0..2 + rng.below(5) {
        let batches = random_batches(rng, &mut sequences, &mut counter);
        model.append(&batches);
        for (copy, nodes) in [(&cluster, replicas), (&store, 1)] {
            copy.append(&batches);
            for at in (0..nodes).filter(|_| rng.below(2) == 0) {
                copy.compact(at);
            }
        }
    }
    cluster.logs(0).close().expect("checkpointed");
    cluster.upload(store.log(0));
    (cluster, store, model.consume(0, 0).0)
}

/// Damages a segment of the first replica, and describes how.
fn damage_a_segment(cluster: &Cluster, rng: &Rng) -> String {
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
    let description = format!("{damage:?} of {}", path.display());
    assert!(cluster.log(0).is_damaged(), "{description}");
    description
}

async fn assert_repaired(cluster: &Cluster, expected: &[Record], context: &str) {
    assert!(cluster.run(Cluster::is_intact).await, "{context}");
    for step in 0..3 {
        let (records, error) = cluster.consume(0, 0);
        assert!(error.is_none(), "{context}: {error:?}");
        assert_eq!(table(&records), table(expected), "{context}, step {step}");
        let wrong = records.iter().find(|it| !expected.contains(it));
        assert_eq!(wrong, None, "{context}, step {step}");
        cluster.compact(0);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_the_only_replica_of_a_compacted_log_is_repaired_from_the_store_in_each_seed() {
    for seed in seeds(100, 3000) {
        let rng = Rng::seeded(seed);
        let (cluster, _store, expected) = compacted_copies(&rng, 1).await;
        let context = format!("seed {seed}: {}", damage_a_segment(&cluster, &rng));
        assert_repaired(&cluster, &expected, &context).await;
    }
}

/// The store fails in the middle of a repair, up to three times, and then a replica finishes it.
async fn interrupt_repair(seed: u64) {
    let rng = Rng::seeded(seed);
    let (mut cluster, _store, expected) = compacted_copies(&rng, 2).await;
    cluster.stop(1, Stop::Clean);
    let context = format!("seed {seed}: {}", damage_a_segment(&cluster, &rng));
    for _ in 0..=rng.below(3) {
        cluster.limit_store_reads(rng.below(60));
        let is_over = |it: &Cluster| it.is_store_down() || !it.log(0).is_damaged();
        assert!(cluster.run(is_over).await, "{context}");
    }
    cluster.limit_store_reads(0);
    cluster.restart(1);
    assert_repaired(&cluster, &expected, &context).await;
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_replica_finishes_an_interrupted_repair_from_the_store_in_each_seed() {
    for seed in seeds(30, 3000) {
        interrupt_repair(seed).await;
    }
}
