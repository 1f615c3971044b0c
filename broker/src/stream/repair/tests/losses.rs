//! Losses that are accepted among transactions. A new replica must read from the batches what the damaged
//! one knew.

use std::time::Duration;

use chronik_base::io::rng::Rng;
use chronik_base::record::batch::HEADER_BYTES;

use super::random::{random_batches, seeds};
use super::*;

fn in_transaction(producer: i64, sequence: i32) -> Bytes {
    let batch = BatchBuilder::new(Compression::None);
    let batch = batch.transactional(ProducerId::new(producer), ProducerEpoch::FIRST, sequence);
    batch.record(1000, None, Some(&[0; 32])).build()
}

async fn accept_loss(cluster: &Cluster) {
    let nodes = cluster.disks.len();
    (0..nodes).for_each(|at| cluster.scrub(at));
    let is_known = |it: &Cluster| {
        let damaged = it.registration().damaged;
        damaged.len() == nodes && damaged.iter().all(|it| it.damage.is_unrepairable)
    };
    cluster.until("report", is_known).await;
    cluster.command(Command::AcceptLoss(cluster.id, None));
    cluster.until("repair", Cluster::is_intact).await;
}

/// A new replica that has copied the log of a node.
async fn moved(cluster: &Cluster, at: usize) -> Cluster {
    let new = Cluster::start(1, plain()).await;
    cluster.copy_log(at, &new, 0);
    new
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_lost_commit_marker_is_written_again_on_each_replica() {
    let [abort, commit] = [TransactionResult::Abort, TransactionResult::Commit];
    let next_aborts = vec![in_transaction(7, 1), marker(7, abort)];
    for (nodes, later) in [(1, Vec::new()), (3, Vec::new()), (3, next_aborts)] {
        let cluster = Cluster::start(nodes, plain()).await;
        // The offset has room for one marker, and the transaction of producer 6 ends later.
        let first = [
            in_transaction(6, 0),
            in_transaction(7, 0),
            marker(7, commit),
        ];
        cluster.append(&first);
        cluster.append(&[marker(6, commit)]);
        cluster.append(&later);
        (0..nodes).for_each(|at| flip(&cluster, at, 2, 70, 0));
        accept_loss(&cluster).await;
        for at in 0..nodes {
            let new = moved(&cluster, at).await;
            assert_eq!(offsets(&new, 0, 0).0, [0, 1], "node {at} of {nodes}");
            let offsets = new.log(0).offsets();
            assert_eq!(offsets.last_stable, offsets.log_end);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_aborted_records_that_a_repair_brings_back_stay_aborted() {
    // After offset 9, the marker is in the next segment.
    for (aborted, is_own_marker_lost) in [(1, true), (1, false), (9, false)] {
        let cluster = Cluster::start(2, compacted()).await;
        cluster.append(&numbered(0..aborted));
        cluster.append_to(&[0], &[in_transaction(7, 0)]);
        // Like a replica that has copied a compacted log, this one gets only the transaction's marker.
        let filler = BatchBuilder::new(Compression::None).record(1000, None, Some(&[0; 20]));
        cluster.append_to(&[1], &[filler.build()]);
        cluster.append(&[marker(7, TransactionResult::Abort)]);
        cluster.append(&numbered(aborted + 2..aborted + 3));
        flip(&cluster, 0, aborted + 1, 70, 0);
        flip(&cluster, 1, aborted, 70, 0);
        if is_own_marker_lost {
            flip(&cluster, 1, aborted + 1, 58, 0);
            accept_loss(&cluster).await;
        } else {
            (0..2).for_each(|at| cluster.scrub(at));
            cluster.until("repair", Cluster::is_intact).await;
        }
        let expected: Vec<i64> = (0..aborted).chain([aborted + 2]).collect();
        for at in 0..2 {
            let context = format!("node {at}, {aborted}, {is_own_marker_lost}");
            assert_eq!(offsets(&cluster, at, 0).0, expected, "{context}");
            let new = moved(&cluster, at).await;
            assert_eq!(offsets(&new, 0, 0).0, expected, "{context}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_compacted_replica_that_gives_a_marker_up_first_aborts_the_records_of_the_others()
{
    let leader = Cluster::start(1, compacted()).await;
    let mut cluster = Cluster::start(2, compacted()).await;
    let mut batches = vec![
        keyed(0, 0),
        in_transaction(7, 0),
        marker(7, TransactionResult::Abort),
    ];
    batches.extend((3..12).map(|it| keyed(it, it)));
    // Otherwise compaction would keep the producer's batch, without its record.
    batches.extend([in_transaction(7, 1), marker(7, TransactionResult::Commit)]);
    leader.append(&batches);
    leader.compact(0);
    leader.copy_log(0, &cluster, 1);
    cluster.log(1).advance_high_watermark(Offset::new(14));
    cluster.append_to(&[0], &batches);
    flip(&cluster, 0, 2, 70, 0);
    // An empty batch has taken the place of the aborted one.
    flip(&cluster, 1, 1, HEADER_BYTES as u64 + 70, 0);
    cluster.scrub(0);
    // Node 0 retries seldom by then, and node 1 at once.
    tokio::time::sleep(Duration::from_secs(10)).await;
    cluster.stop(1, Stop::Clean);
    cluster.restart(1);
    accept_loss(&cluster).await;
    let expected: Vec<i64> = [0].into_iter().chain(3..13).collect();
    for at in 0..2 {
        assert_eq!(offsets(&cluster, at, 0).0, expected, "node {at}");
        let new = moved(&cluster, at).await;
        assert_eq!(offsets(&new, 0, 0).0, expected, "node {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_follower_serves_no_consumer_until_it_knows_its_transactions_again() {
    let mut cluster = Cluster::start(2, plain()).await;
    cluster.append(&[in_transaction(7, 0)]);
    cluster.stop(1, Stop::Clean);
    cluster.damage(1, std::path::Path::new(FOLDER), &Damage::Delete);
    cluster.restart(1);
    let follower = cluster.replica(1);
    assert_eq!(
        follower.offsets().last_stable,
        Offset::new(1),
        "it is wrong"
    );
    assert!(follower.check_replica(None).is_err());
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(follower.offsets().last_stable, Offset::FIRST);
    assert!(follower.check_replica(None).is_ok());
}

#[tokio::test(start_paused = true)]
async fn rule_22_no_marker_is_guessed_for_a_transaction_that_is_open() {
    let cluster = Cluster::start(1, plain()).await;
    cluster.append(&[in_transaction(7, 0), in_transaction(7, 1)]);
    cluster.append(&numbered(2..3));
    flip(&cluster, 0, 1, 70, 0);
    accept_loss(&cluster).await;
    let new = moved(&cluster, 0).await;
    assert_eq!(offsets(&new, 0, 0).0, [0; 0]);
    assert_eq!(new.log(0).producers()[0].last_sequence, 1);
    new.append(&[marker(7, TransactionResult::Abort)]);
    assert_eq!(offsets(&new, 0, 0).0, [2]);
}

async fn run_seed(seed: u64) {
    let rng = Rng::seeded(seed);
    let mut cluster = Cluster::start(1, plain()).await;
    let (mut sequences, mut counter) = ([0; 2], 0);
    for _ in 0..3 {
        cluster.append(&random_batches(&rng, &mut sequences, &mut counter));
        if rng.below(2) == 0 {
            cluster.logs(0).close().expect("checkpointed");
        }
    }
    let mut expected = cluster.consume(0, 0).0;
    let last_sequences = |it: &Cluster| {
        let producers = it.log(0).producers().into_iter();
        let sequences = producers.map(|it| (it.producer_id, it.last_sequence));
        sequences.collect::<Vec<_>>()
    };
    let sequences = last_sequences(&cluster);
    if rng.below(2) == 0 {
        cluster.stop(0, Stop::Clean);
        cluster.restart(0);
    }
    let segments = cluster.segments(0);
    for _ in 0..=rng.below(4) {
        let (path, length) = &segments[rng.below(segments.len() as u64) as usize];
        let position = rng.below(*length - 30);
        let end = (position + 30 + rng.below(2) * rng.below(400)).min(*length);
        cluster.damage(0, path, &Damage::Zero(position..end));
    }
    cluster.scrub(0);
    let is_lost = |it: &Cluster| it.log(0).is_unrepairable();
    cluster.until("verdict", is_lost).await;
    let holes = cluster.log(0).damage().ranges;
    expected.retain(|record| {
        !holes
            .iter()
            .any(|it| it.contains(&Offset::new(record.offset)))
    });
    accept_loss(&cluster).await;
    let new = moved(&cluster, 0).await;
    for replica in [&cluster, &new] {
        let records = replica.consume(0, 0).0.into_iter().map(|it| it.offset);
        let expected: Vec<_> = expected.iter().map(|it| it.offset).collect();
        assert_eq!(
            records.collect::<Vec<_>>(),
            expected,
            "seed {seed}: {holes:?}"
        );
        assert_eq!(last_sequences(replica), sequences, "seed {seed}: {holes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_an_accepted_loss_changes_no_intact_record_in_each_seed() {
    for seed in seeds(100, 3000) {
        run_seed(seed).await;
    }
}
