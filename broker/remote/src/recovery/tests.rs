use std::time::Duration;

use chronik_base::ids::ProducerId;
use chronik_base::record::batch::HEADER_BYTES;
use chronik_base::record::{EndTransactionMarker, TransactionResult};
use chronik_core::metadata::MetadataPlane as _;

use super::*;
use crate::ownership::NotOwner;
use crate::store::sim::Faults;
use crate::test_leader::{
    LeaderSetup, TestLeader, append, append_in_transaction, end_transaction, local, pass, records,
};
use crate::{format, keys};

const MINUTE: Duration = Duration::from_mins(1);

pub(super) fn orders(leader: &TestLeader) -> Arc<Partition> {
    leader.node.partitions.by_name("orders", 0).unwrap()
}

/// A node whose remote log ends within an aborted transaction of producer 7, and a committed one of
/// producer 8.
pub(super) async fn start_with_open_transactions(setup: LeaderSetup) -> TestLeader {
    let leader = setup.start();
    let partition = leader.node.partition("orders");
    append(&partition, records(1000), 75).await;
    for producer in [7, 8, 9] {
        append_in_transaction(&partition, producer).await;
    }
    end_transaction(&partition, 7, TransactionResult::Abort).await;
    end_transaction(&partition, 8, TransactionResult::Commit).await;
    leader.back_up(&partition).await;
    assert_eq!(leader.record(&partition).end.get(), 154);
    leader
}

pub(super) fn markers(batches: &[u8]) -> Vec<(i64, TransactionResult)> {
    let marker = |(header, batch): (_, &[u8])| {
        let marker = EndTransactionMarker::from_batch(&header, &batch[HEADER_BYTES..])?;
        Some((header.producer_id, marker.result))
    };
    format::batches(batches)
        .map(Result::unwrap)
        .filter_map(marker)
        .collect()
}

pub(super) const OUTCOMES: [(i64, TransactionResult); 2] = [
    (7, TransactionResult::Abort),
    (8, TransactionResult::Commit),
];

#[tokio::test(start_paused = true)]
async fn rule_8_a_leader_without_a_log_downloads_it_and_ends_the_open_transactions() {
    let leader = start_with_open_transactions(LeaderSetup::default()).await;
    let uploaded = leader.uploaded(&orders(&leader)).await;
    leader.bucket.set_faults(Faults {
        max_delay: Duration::from_millis(100),
        error_rate: 0.4,
        damage_rate: 0.3,
        ..Faults::default()
    });
    let leader = leader.lose_logs();
    let partition = orders(&leader);
    assert_eq!(partition.led_epoch(), None);
    pass(10 * MINUTE).await;

    assert!(partition.led_epoch().is_some());
    let (batches, aborted) = local(&partition);
    assert_eq!(markers(batches.strip_prefix(&*uploaded).unwrap()), OUTCOMES);
    assert_eq!(aborted, [(ProducerId::new(7), Offset::new(150))]);
    let stats = leader.recovery.stats();
    assert!(stats.failures > 0);
    assert_eq!(stats.partitions, 0);
    assert_eq!(
        stats.downloaded_bytes,
        uploaded.len() as u64,
        "no failure began it again"
    );

    leader.bucket.set_faults(Faults::default());
    assert_eq!(leader.back_up(&partition).await, None);
    assert_eq!(leader.uploaded(&partition).await, batches);
}

#[tokio::test(start_paused = true)]
async fn rule_8_the_leader_of_a_tiered_topic_starts_at_the_remote_end() {
    let leader = start_with_open_transactions(LeaderSetup::tiered()).await;
    let epoch = orders(&leader).led_epoch();
    let leader = leader.lose_logs();
    pass(MINUTE).await;

    let partition = orders(&leader);
    let offsets = partition.offsets();
    assert_eq!(
        (offsets.log_start.get(), offsets.local_start.get()),
        (0, 154)
    );
    assert_eq!(markers(&local(&partition).0), OUTCOMES);
    assert_eq!(partition.log().epoch_at(Offset::FIRST), epoch);
    assert_eq!(leader.recovery.stats().downloaded_bytes, 0);
    assert_eq!(leader.back_up(&partition).await, None);
    assert_eq!(markers(&leader.uploaded(&partition).await), OUTCOMES);
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_missing_object_is_named_and_keeps_only_its_own_partition_waiting() {
    let mut setup = LeaderSetup::default();
    setup.options.max_uploads = 1;
    let leader = start_with_open_transactions(setup).await;
    let other = leader.node.partition("other");
    append(&other, records(1000), 30).await;
    assert_eq!(leader.back_up(&other).await, None);
    let partition = orders(&leader);
    let uploaded = leader.uploaded(&partition).await;
    let key = keys::log_object(
        partition.id(),
        leader.manifest(&partition).await.objects[3].id,
    );
    let object = leader.bucket.object(&key).unwrap();
    leader.bucket.remove(&key);

    let leader = leader.lose_logs();
    pass(MINUTE).await;
    assert_eq!(orders(&leader).led_epoch(), None);
    let error = leader.recovery.last_error().unwrap();
    assert!(
        error.starts_with("cannot load orders-0: ") && error.contains(&key),
        "{error}"
    );
    assert!(error.ends_with("or delete the topic"), "{error}");
    let recovered = leader.node.partitions.get(&other.id()).unwrap();
    assert!(recovered.led_epoch().is_some());
    assert_eq!(local(&recovered), local(&other));

    leader.bucket.insert(&key, object);
    pass(MINUTE).await;
    assert!(local(&orders(&leader)).0.starts_with(&uploaded));
    assert_eq!(leader.recovery.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_leader_whose_log_continues_the_remote_log_needs_no_store() {
    let leader = LeaderSetup::default().start();
    let partition = leader.node.partition("orders");
    append(&partition, records(1000), 25).await;
    pass(MINUTE).await;
    let before = local(&partition);
    leader.bucket.set_down(true);
    let leader = leader.restart(None);
    let image = leader.node.plane.image();
    assert!(image.partition(&partition.id()).unwrap().recovery.is_some());
    pass(Duration::from_secs(1)).await;
    assert!(orders(&leader).led_epoch().is_some());
    assert_eq!(local(&orders(&leader)), before);
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_leader_does_not_wait_for_a_bucket_that_is_no_longer_its_own() {
    let leader = start_with_open_transactions(LeaderSetup::default()).await;
    for key in leader.bucket.keys(keys::LOGS) {
        leader.bucket.remove(&key);
    }
    let leader = leader.lose_logs();
    pass(MINUTE).await;
    assert_eq!(orders(&leader).led_epoch(), None);
    // Whatever damages the downloads of the timeline may damage those of the manifest, too.
    let damaged = NotOwner::Damaged {
        store: "store".to_owned(),
        key: "timelines/000001".to_owned(),
        reason: "wrong checksum".to_owned(),
    };
    leader.ownership.send_replace(Err(damaged)).unwrap();
    pass(MINUTE).await;
    assert_eq!(orders(&leader).led_epoch(), None);
    leader
        .ownership
        .send_replace(Err(NotOwner::Diverged))
        .unwrap_err();
    pass(MINUTE).await;
    assert!(orders(&leader).led_epoch().is_some());
}
