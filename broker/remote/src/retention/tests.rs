use chronik_base::io::clock::{Clock as _, SystemClock};

use super::*;
use crate::ownership::NotOwner;
use crate::store::Operation;
use crate::test_leader::{
    LeaderSetup, RETENTION_CHECK_INTERVAL, TestLeader, append, pass, records,
};

const HOUR_MS: i64 = 3_600_000;

fn start(ms: Option<u64>, bytes: Option<u64>, segment_bytes: u32) -> (TestLeader, Arc<Partition>) {
    let mut setup = LeaderSetup::tiered();
    (setup.log.retention_ms, setup.log.retention_bytes) = (ms, bytes);
    setup.log.segment_bytes = segment_bytes;
    setup.log.segment_ms = i64::MAX;
    let leader = setup.start();
    let partition = leader.node.partition("orders");
    (leader, partition)
}

/// The log start after the next checks, in batches.
async fn log_start(leader: &TestLeader, partition: &Partition) -> i64 {
    pass(3 * RETENTION_CHECK_INTERVAL).await;
    let log_start = leader.record(partition).log_start;
    assert_eq!(partition.offsets().log_start, log_start);
    log_start.get() / 2
}

#[tokio::test(start_paused = true)]
async fn rule_13_records_that_are_both_local_and_remote_count_once() {
    let (leader, partition) = start(None, Some(35_000), 1 << 20);
    append(&partition, records(1000), 44).await;
    assert_eq!(log_start(&leader, &partition).await, 0);
    assert_eq!(leader.record(&partition).bytes, 40_000);
    // The local ones above the remote end count, too.
    append(&partition, records(1000), 1).await;
    assert_eq!(log_start(&leader, &partition).await, 10);
    assert_eq!(
        log_start(&leader, &partition).await,
        10,
        "an expired object no longer counts"
    );
}

#[tokio::test(start_paused = true)]
async fn rule_13_objects_expire_by_age_from_the_oldest_on_and_idle_partitions_download_nothing() {
    let (leader, partition) = start(Some(HOUR_MS as u64), None, 1 << 20);
    let now_ms = SystemClock::start().wall_ms();
    for (age_hours, batches) in [(3, 50), (0, 10), (3, 20), (0, 1)] {
        append(&partition, records(now_ms - age_hours * HOUR_MS), batches).await;
    }
    assert_eq!(log_start(&leader, &partition).await, 50);
    let gets = leader.bucket.requests(Operation::Get);
    assert_eq!(log_start(&leader, &partition).await, 50);
    assert_eq!(leader.bucket.requests(Operation::Get), gets);
}

#[tokio::test(start_paused = true)]
async fn rule_13_local_segments_expire_although_they_are_not_uploaded() {
    let (leader, partition) = start(None, Some(3000), 2000);
    append(&partition, records(1000), 8).await;
    assert_eq!(log_start(&leader, &partition).await, 4);
    assert_eq!(leader.bucket.requests(Operation::Put), 0);
}

#[tokio::test(start_paused = true)]
async fn rule_13_nothing_expires_without_the_manifest_or_the_ownership() {
    let (leader, partition) = start(None, Some(10_000), 1 << 20);
    append(&partition, records(1000), 30).await;
    assert_eq!(leader.back_up(&partition).await, None);
    let owner = leader.ownership.send_replace(Err(NotOwner::ReadOnly));
    assert_eq!(log_start(&leader, &partition).await, 0);

    leader.bucket.set_down(true);
    leader.ownership.send_replace(owner).unwrap_err();
    assert_eq!(log_start(&leader, &partition).await, 0);
    leader.bucket.set_down(false);
    pass(Duration::from_mins(5)).await;
    assert_eq!(log_start(&leader, &partition).await, 20);
}
