//! Rule 26: followers delete only what their leader has deleted.

use chronik_base::ids::Offset;

use super::Cluster;
use crate::log::LogConfig;
use crate::metadata::ClusterVersion;
use crate::stream::Acks;
use crate::stream::replication::{FollowerReplicas as _, LeaderOffsets, SessionId};

/// The records of these tests are from 1970, so this keeps them.
const CENTURY_MS: u64 = 100 * 365 * 86_400_000;

/// Three nodes with 60 committed records in several segments. Node 0 leads. The cluster version is that
/// of 0.3.
fn filled(min_insync: usize, retention_ms: u64, retention_bytes: Option<u64>) -> Cluster {
    let version = ClusterVersion::INTEGRITY;
    filled_at(version, min_insync, retention_ms, retention_bytes)
}

fn filled_at(
    version: ClusterVersion,
    min_insync: usize,
    retention_ms: u64,
    retention_bytes: Option<u64>,
) -> Cluster {
    let config = LogConfig {
        segment_bytes: 1000,
        retention_ms: Some(retention_ms),
        retention_bytes,
        ..LogConfig::default()
    };
    let mut cluster = Cluster::with_config(version, 3, min_insync, 1, &config);
    cluster.settle();
    for _ in 0..60 {
        cluster.produce(0, Acks::All).expect("it is accepted");
    }
    cluster.settle();
    cluster.settle();
    let offsets = cluster.replica(2).expect("it runs").offsets();
    assert_eq!(offsets.high_watermark.get(), 60);
    cluster
}

fn log_starts(cluster: &Cluster) -> [i64; 3] {
    [0, 1, 2].map(|it| (cluster.replica(it).expect("it runs").offsets().log_start).get())
}

fn size(cluster: &Cluster, member: usize) -> u64 {
    cluster.replica(member).expect("it runs").log().size_bytes()
}

#[test]
fn rule_26_a_follower_deletes_nothing_before_its_leader_and_frees_its_disk_right_after() {
    for (retention_ms, retention_bytes) in [(1, None), (CENTURY_MS, Some(0))] {
        let mut cluster = filled(2, retention_ms, retention_bytes);
        cluster.members[1].apply_retention();
        assert_eq!(log_starts(&cluster), [0, 0, 0]);
        cluster.members[0].apply_retention();
        cluster.run(4);
        assert_eq!(log_starts(&cluster), [60, 60, 60]);
        // Its next check of the retention is minutes away.
        cluster.members[1].apply_retention();
        assert_eq!(size(&cluster, 1), 0);
    }
}

#[test]
fn rule_26_a_follower_whose_session_has_ended_still_takes_the_log_start() {
    let mut cluster = filled(2, CENTURY_MS, None);
    let epoch = (cluster.replica(0).expect("it runs").led_epoch()).expect("it leads");
    // As after a refused batch.
    let follower = cluster.replica(1).expect("it runs");
    crate::log::LogListener::refused(&*follower, Offset::new(60));
    cluster.cut(0, 1);
    let offsets = LeaderOffsets {
        high_watermark: Offset::new(60),
        log_start: Offset::new(40),
    };
    let replicas = cluster.members[1].partitions().expect("it runs");
    for (epoch, expected) in [(epoch.next(), 0), (epoch, 40)] {
        let session = SessionId {
            epoch,
            number: u64::MAX,
        };
        let outcome = replicas.update_leader_offsets(cluster.partition, session, offsets);
        assert!(outcome.is_err());
        assert_eq!(log_starts(&cluster)[1], expected);
    }
}

#[test]
fn rule_26_a_follower_that_has_deleted_unexpired_records_copies_them_again() {
    for kept in [0, 7, 55] {
        let mut cluster = filled(2, CENTURY_MS, None);
        cluster.expire(1, kept);
        cluster.expire(2, kept);
        cluster.cut(0, 1);
        cluster.cut(0, 2);
        for _ in 0..300 {
            cluster.run(1);
            assert!(cluster.isr().len() >= 2, "one follower after the other");
        }
        assert_eq!(log_starts(&cluster), [0, 0, 0], "{kept}");
        cluster.check_converged();
    }
}

#[test]
fn rule_26_no_follower_drops_its_log_for_expired_or_deleted_records_or_below_the_minimum() {
    let clusters = [
        filled(2, 1, None),
        filled(2, CENTURY_MS, Some(100)),
        filled(3, CENTURY_MS, None),
        filled_at(ClusterVersion::NEWEST, 2, CENTURY_MS, None),
    ];
    for mut cluster in clusters {
        cluster.expire(1, 7);
        cluster.cut(0, 1);
        for _ in 0..20 {
            cluster.run(1);
            assert_eq!(cluster.isr(), [0, 1, 2]);
        }
        assert_eq!(log_starts(&cluster), [0, 53, 0]);
    }
}
