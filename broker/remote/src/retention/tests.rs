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

#[tokio::test(start_paused = true)]
async fn rule_13_local_segments_expire_while_the_store_is_down() {
    for is_noticed in [false, true] {
        let (leader, partition) = start(None, Some(5000), 2000);
        append(&partition, records(1000), 4).await;
        assert_eq!(leader.back_up(&partition).await, None);
        leader.bucket.set_down(true);
        if is_noticed {
            let unreachable = Err(NotOwner::Unreachable("down".to_owned()));
            leader.ownership.send_replace(unreachable).unwrap();
        }
        append(&partition, records(1000), 16).await;
        pass(Duration::from_mins(5)).await;
        assert_eq!(log_start(&leader, &partition).await, 14);
    }
}

#[test]
fn rule_13_without_the_manifest_old_timestamps_do_not_expire_the_newer_records_before_them() {
    let limits = Limits {
        ms: Some(1000),
        bytes: None,
    };
    let log_start = |newest_age_ms, appended_age_ms| {
        let segment = SegmentSummary {
            base: Offset::new(50),
            end: Offset::new(60),
            bytes: 1,
            newest_age_ms,
            appended_age_ms,
        };
        let log_start = limits.expired_without_objects(vec![segment], Offset::FIRST, segment.end);
        log_start.get()
    };
    assert_eq!(
        [
            log_start(2000, 10),
            log_start(10, 2000),
            log_start(2000, 2000)
        ],
        [0, 0, 60]
    );
}
