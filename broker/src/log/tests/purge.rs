//! Rule 17 of the replication: a follower that copies a compacted log ends with its leader's keys,
//! whatever the leader purges meanwhile.

use chronik_base::ids::NodeId;
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::compaction::{keyed, newest_values};
use super::*;
use crate::log::{files, trim_empty_batch};

const FOLLOWER: NodeId = NodeId::new(1);
const DELETE_RETENTION_MS: u64 = 1_000;

fn open(node: &Node) -> Arc<Log> {
    node.log(LogConfig {
        segment_bytes: 300,
        segment_ms: 1_000,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: DELETE_RETENTION_MS,
        ..compacted()
    })
}

/// A node of a cluster with version 4.
fn start() -> Node {
    let node = Node::start(SimDisk::new());
    node.use_format(4);
    node
}

/// Compacts once, after all delete horizons have passed.
fn compact_later(node: &Node, log: &Log) {
    append_flushed(node, log, keyed(9, Some(0)));
    node.clock.advance(10_000);
    node.maintain();
}

fn purged_end(log: &Log) -> i64 {
    log.with_purge_state(|purge| purge.end()).get()
}

/// A log with a record at offset 0, and its tombstone at offset 1.
fn with_tombstone(node: &Node) -> Arc<Log> {
    let log = open(node);
    append_flushed(node, &log, keyed(0, Some(1)));
    append_flushed(node, &log, keyed(0, None));
    log
}

fn has_tombstone(log: &Log) -> bool {
    read_all(log).iter().any(|record| record.value.is_none())
}

/// Copies one batch. Returns false if the leader must not send it.
fn copy_batch(leader: &Log, node: &Node, follower: &Log) -> bool {
    let from = follower.offsets().log_end;
    let read = read(leader, from, leader.offsets().flushed_end, 1).expect("readable");
    if !leader.with_purge_state(|purge| purge.may_send(FOLLOWER, from)) {
        return false;
    }
    for batch in read.data {
        let batch = trim_empty_batch(&batch, from).unwrap_or(batch);
        let end = follower.append_as_follower(from, batch, Admission::unbounded());
        node.wal.sync_all().expect("synced");
        let end = end.expect("it continues");
        follower.advance_high_watermark(end);
        leader.with_purge_state(|purge| purge.advance_hold(FOLLOWER, end));
    }
    true
}

/// Begins a session. Returns false if the follower had to drop its log.
fn resume(leader: &Log, follower: &Log) -> bool {
    let end = follower.offsets().log_end;
    let keeps_log = leader.with_purge_state(|purge| {
        let keeps_log = purge.may_resume(FOLLOWER, end);
        purge.hold(
            FOLLOWER,
            if keeps_log { end } else { Offset::FIRST },
            keeps_log,
        );
        keeps_log
    });
    if !keeps_log {
        follower
            .truncate_to(Offset::FIRST, TruncationReason::Recopy)
            .expect("truncated");
    }
    keeps_log
}

fn expire_holds(log: &Log) {
    let high_watermark = log.offsets().high_watermark;
    for now in [Duration::ZERO, Duration::MAX] {
        log.with_purge_state(|purge| purge.expire_holds(now, Duration::ZERO, high_watermark));
    }
}

#[test]
fn rule_17_a_tombstone_is_kept_for_a_follower_until_its_hold_expires() {
    let node = start();
    let log = with_tombstone(&node);
    log.with_purge_state(|purge| purge.hold(FOLLOWER, offset(1), true));
    (0..3).for_each(|_| compact_later(&node, &log));
    assert!(has_tombstone(&log));
    assert_eq!(purged_end(&log), 0);
    expire_holds(&log);
    compact_later(&node, &log);
    assert!(!has_tombstone(&log));
    assert_eq!(purged_end(&log), 2);
    assert!(!log.with_purge_state(|purge| purge.may_resume(FOLLOWER, offset(1))));
}

#[test]
fn rule_17_no_crash_leaves_a_purge_without_its_record() {
    for point in 1.. {
        let node = start();
        let log = with_tombstone(&node);
        compact_later(&node, &log);
        append_flushed(&node, &log, keyed(9, Some(0)));
        node.clock.advance(10_000);
        node.manager.maintain().expect("maintained");
        node.disk.crash_at(point);
        let is_complete = node.manager.compact_due().is_ok() && !node.disk.has_crashed();
        drop(log);
        let log = open(&node.crash(point));
        assert!(has_tombstone(&log) || purged_end(&log) == 2, "at {point}");
        if is_complete {
            assert!(!has_tombstone(&log));
            break;
        }
    }
}

#[test]
fn rule_17_a_copy_lacks_what_its_leader_has_purged_also_after_a_crash() {
    let (leader_node, node) = (start(), start());
    let leader = with_tombstone(&leader_node);
    (0..2).for_each(|_| compact_later(&leader_node, &leader));
    let follower = open(&node);
    resume(&leader, &follower);
    assert!(copy_batch(&leader, &node, &follower));
    assert!(purged_end(&follower) >= 2);
    drop(follower);
    assert!(purged_end(&open(&node.crash(1))) >= 2);
}

#[test]
fn rule_17_without_a_record_a_compacted_log_may_have_purged_anything() {
    let node = Node::start(SimDisk::new());
    drop(with_tombstone(&node));
    let node = node.restart();
    let checkpoint = files::read_small(&node.disk, Path::new("data/log-checkpoint"), 1 << 20);
    let version = checkpoint.expect("readable").expect("it exists")[0];
    assert_eq!(version, 1, "release 0.1 can read it");
    assert_eq!(purged_end(&node.log(small_segments())), 0);
    assert_eq!(purged_end(&open(&node)), 2);

    node.use_format(4);
    append_flushed(&node, &open(&node), keyed(1, Some(1)));
    assert_eq!(purged_end(&open(&node.restart())), 2);
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Write(u8, Option<u16>),
    Compact,
    CompactFollower,
    Copy(usize),
    NewSession,
    ExpireHold,
    RestartLeader(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..6u8, prop::option::of(any::<u16>())).prop_map(|(key, value)| Step::Write(key, value)),
        6 => Just(Step::Compact),
        1 => Just(Step::CompactFollower),
        4 => (1..4usize).prop_map(Step::Copy),
        2 => Just(Step::NewSession),
        2 => Just(Step::ExpireHold),
        1 => any::<u64>().prop_map(Step::RestartLeader),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(12, 32)))]
    #[test]
    fn rule_17_a_follower_ends_with_the_keys_of_its_leader(steps in prop::collection::vec(step(), 20..60)) {
        let (mut leader_node, node) = (start(), start());
        let (mut leader, follower) = (open(&leader_node), open(&node));
        resume(&leader, &follower);
        for step in steps {
            match step {
                Step::Write(key, value) => drop(append_flushed(&leader_node, &leader, keyed(key, value))),
                Step::Compact => compact_later(&leader_node, &leader),
                Step::CompactFollower => {
                    node.clock.advance(10_000);
                    node.maintain();
                }
                Step::Copy(batches) => {
                    if !(0..batches).all(|_| copy_batch(&leader, &node, &follower)) {
                        resume(&leader, &follower);
                    }
                }
                Step::NewSession => drop(resume(&leader, &follower)),
                Step::ExpireHold => expire_holds(&leader),
                Step::RestartLeader(seed) => {
                    drop(leader);
                    leader_node = leader_node.crash(seed);
                    leader_node.use_format(4);
                    leader = open(&leader_node);
                    leader.advance_high_watermark(leader.offsets().flushed_end);
                    resume(&leader, &follower);
                }
            }
        }
        // However long the copy takes and however often its session ends, it does not start over.
        resume(&leader, &follower);
        let end = leader.offsets().log_end;
        while follower.offsets().log_end < end {
            prop_assert!(copy_batch(&leader, &node, &follower));
            compact_later(&leader_node, &leader);
            prop_assert!(resume(&leader, &follower));
        }
        while follower.offsets().log_end < leader.offsets().log_end {
            prop_assert!(copy_batch(&leader, &node, &follower));
        }
        prop_assert_eq!(newest_values(&follower), newest_values(&leader));
    }
}
