//! Data directories that mix two moments, as after a copy in two passes that deletes nothing.

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::sim::{Damage, DiskCopy};
use proptest::prelude::*;

use super::*;
use crate::log::EndState;
use crate::log::files::{segment_path, swap_path};
use crate::log::offline_check::{Finding, FindingKind, check_logs};

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 600,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 1,
        ..compacted()
    }
}

fn start() -> (Node, Arc<Log>) {
    let node = Node::start(SimDisk::new());
    let log = node.log(config());
    node.use_format(6);
    (node, log)
}

fn put(node: &Node, log: &Log, key: u8, value: Option<&[u8]>) {
    let record = BatchBuilder::new(Compression::None).record(START_MS, Some(&[b'0' + key]), value);
    append_flushed(node, log, record.build());
}

fn compact_all(node: &Node) {
    node.manager.checkpoint(false).expect("checkpointed");
    node.clock.advance(10);
    node.manager.compact_due().expect("compacted");
}

fn stop(node: &Node, is_clean: bool) -> SimDisk {
    if is_clean {
        node.manager.close().expect("closed");
        node.wal.shutdown().expect("shut down");
    }
    node.disk.kill()
}

/// The files of the log at one moment.
struct FirstPass(DiskCopy, Vec<(PathBuf, u64)>);

impl FirstPass {
    fn take(node: &Node) -> Self {
        Self(node.disk.copy(), node.disk.files(folder()))
    }

    /// Adds the files that the disk no longer has. Returns the number of segments among them.
    fn leave_on(&self, disk: &SimDisk) -> usize {
        let mut gone = self.1.clone();
        gone.retain(|(path, _)| !disk.exists(path).expect("no faults"));
        for (path, _) in &gone {
            (disk.damage(path, &Damage::Restore(self.0.clone()))).expect("restored");
        }
        gone.retain(|(path, length)| *length > 0 && path.extension() == Some("log".as_ref()));
        gone.len()
    }
}

fn verify(disk: &SimDisk, is_clean: bool) -> Vec<Finding> {
    let (before, disk_arc): (_, Arc<dyn Disk>) =
        (disk.files(Path::new("data")), Arc::new(disk.clone()));
    let report = check_logs(&disk_arc, Path::new("data"), is_clean, &mut |_, _| {});
    assert_eq!(disk.files(Path::new("data")), before, "nothing is changed");
    report.findings
}

fn set_aside(disk: &SimDisk, suffix: &str) -> usize {
    let files = disk.files(Path::new("data/damaged")).into_iter();
    files
        .filter(|it| it.0.extension() == Some(suffix.as_ref()))
        .count()
}

/// A log of 40 keys whose first segments were merged after the first pass.
fn merged_after_first_pass() -> (Node, Arc<Log>, FirstPass) {
    let (node, log) = start();
    for number in 0..60 {
        let key = if number % 4 == 0 { 1 + number / 4 } else { 0 };
        put(&node, &log, key, Some(b"v"));
    }
    let first_pass = FirstPass::take(&node);
    for key in 16..40 {
        put(&node, &log, key, Some(b"v"));
        compact_all(&node);
    }
    (node, log, first_pass)
}

#[test]
fn leftovers_of_merged_segments_displace_no_record() {
    for is_clean in [true, false] {
        let (node, log, first_pass) = merged_after_first_pass();
        let expected = read_all(&log);
        let disk = stop(&node, is_clean);
        let leftovers = first_pass.leave_on(&disk);
        assert!(leftovers > 0);
        let findings = verify(&disk, is_clean);
        assert!(findings.iter().all(|it| it.kind == FindingKind::Note));
        let named = findings.iter().filter(|it| it.what.contains("leftover"));
        assert_eq!(named.count(), leftovers);

        let node = Node::try_start(disk, is_clean).expect("starts");
        let log = node.log(config());
        assert_eq!((read_all(&log), log.is_damaged()), (expected, false));
        assert_eq!(set_aside(&node.disk, "leftover"), leftovers);
    }
}

#[test]
fn without_a_checkpoint_a_merged_segment_shows_its_leftovers() {
    let (node, log, first_pass) = merged_after_first_pass();
    let expected = read_all(&log);
    let disk = stop(&node, true);
    first_pass.leave_on(&disk);
    for name in ["data/log-checkpoint", "data/log-checkpoint.copy"] {
        disk.remove_file(Path::new(name)).expect("there");
    }
    let log = Node::try_start(disk, true).expect("starts").log(config());
    let found = read_all(&log);
    // Nothing tells a leftover in a gap from a segment.
    assert!(expected.iter().all(|it| found.contains(it)), "{found:?}");
    assert!(!log.is_damaged());
}

#[test]
fn a_leftover_swap_file_replaces_nothing() {
    let (node, log, _) = merged_after_first_pass();
    let expected = read_all(&log);
    let disk = stop(&node, true);
    let first = crate::log::files::read_small(&disk, &segment_path(folder(), offset(0)), 1 << 20);
    let swap = swap_path(folder(), offset(0), offset(70));
    let bytes = first.expect("read").expect("there");
    crate::log::files::replace_file(&disk, &swap, &bytes).expect("written");
    let node = Node::try_start(disk, true).expect("starts");
    assert_eq!(read_all(&node.log(config())), expected);
    assert_eq!(set_aside(&node.disk, "leftover"), 1);
}

#[test]
fn a_leftover_from_before_a_truncation_displaces_nothing_after_the_checkpoint() {
    let (node, log) = start();
    for key in 0..20 {
        put(&node, &log, key, Some(b"short"));
    }
    let first_pass = FirstPass::take(&node);
    (log.truncate_to(offset(2), TruncationReason::Recopy)).expect("truncated");
    for key in 0..20 {
        put(&node, &log, key, Some(&[b'x'; 70]));
    }
    let expected = read_all(&log);
    let disk = stop(&node, false);
    assert!(first_pass.leave_on(&disk) > 0);
    assert_eq!(read_all(&Node::start(disk).log(config())), expected);
}

#[test]
fn a_leftover_beyond_an_empty_last_segment_makes_no_hole() {
    let (node, log) = start();
    (0..40).for_each(|key| put(&node, &log, key, Some(b"v")));
    let first_pass = FirstPass::take(&node);
    (log.truncate_to(offset(2), TruncationReason::Recopy)).expect("truncated");
    put(&node, &log, 2, Some(b"other"));
    log.roll(&mut log.state());
    let expected = read_all(&log);
    let disk = stop(&node, true);
    assert!(first_pass.leave_on(&disk) > 0);
    let log = Node::try_start(disk, true).expect("starts").log(config());
    assert_eq!((read_all(&log), log.is_damaged()), (expected, false));
    assert_eq!(log.offsets().log_end, offset(3));
}

#[test]
fn an_older_checkpoint_after_a_crash_costs_no_later_segment() {
    let expiring = LogConfig {
        retention_bytes: Some(3000),
        ..small_segments()
    };
    let node = Node::start(SimDisk::new());
    let log = node.log(expiring.clone());
    let fill = |count| {
        for _ in 0..count {
            append_flushed(&node, &log, batch(&[&"x".repeat(300)]));
        }
    };
    fill(3);
    node.manager.checkpoint(false).expect("checkpointed");
    let older = Damage::Restore(node.disk.copy());
    fill(40);
    node.maintain();
    let offsets = log.offsets();
    assert!(offsets.log_start > offset(3));
    let disk = stop(&node, false);
    (disk.damage(Path::new("data/log-checkpoint"), &older)).expect("restored");
    let log = Node::start(disk).log(expiring);
    assert_eq!(log.offsets().log_end, offsets.log_end);
    let deleted = Offset::FIRST..offsets.log_start;
    assert_eq!(log.damage().ranges, Vec::from_iter(Some(deleted)));
}

/// A log of 40 keys that is stopped cleanly, and whose named files are put back from when it had 30.
fn stopped_with_older(names: &[&str]) -> (SimDisk, Offset) {
    let (node, log) = start();
    (0..30).for_each(|key| put(&node, &log, key, Some(b"v")));
    node.manager.checkpoint(false).expect("checkpointed");
    let older = Damage::Restore(node.disk.copy());
    (30..40).for_each(|key| put(&node, &log, key, Some(b"v")));
    let second_segment = log.state().segments()[1].base();
    let disk = stop(&node, true);
    for name in names {
        disk.damage(Path::new(name), &older).expect("restored");
    }
    (disk, second_segment)
}

#[test]
fn a_segment_that_is_missing_beside_older_checkpoints_is_no_gap_of_compaction() {
    let both = ["data/log-checkpoint", "data/log-checkpoint.copy"];
    for names in [&both[..1], &both[1..], &both[..]] {
        let (disk, _) = stopped_with_older(names);
        let log = Node::try_start(disk, true).expect("starts").log(config());
        assert_eq!((read_all(&log).len(), log.is_damaged()), (40, false));

        let (disk, base) = stopped_with_older(names);
        (disk.remove_file(&segment_path(folder(), base))).expect("there");
        let findings = verify(&disk, true);
        let is_reported = findings.iter().any(|it| it.kind == FindingKind::Damaged);
        assert!(is_reported, "{names:?}: {findings:?}");
        let log = Node::try_start(disk, true).expect("starts").log(config());
        let holes: Vec<_> = log.damage().ranges.iter().map(|it| it.start).collect();
        assert_eq!(holes, [base], "{names:?}");
    }
}

#[test]
fn a_log_that_ends_below_its_recovery_point_is_damaged() {
    let (node, log) = start();
    for key in 0..20 {
        put(&node, &log, key, Some(b"v"));
    }
    node.manager.checkpoint(false).expect("checkpointed");
    // As a repair does before it replaces the file.
    let last = log.state().active().base();
    let checkpoints = &node.manager.context().checkpoints;
    (checkpoints.invalidate(&node.disk, &log.id(), |it| it.base == last, None)).expect("saved");
    let disk = stop(&node, false);
    disk.damage(Path::new("data/wal/__commit"), &Damage::Delete)
        .expect("there");
    disk.remove_file(&segment_path(folder(), last))
        .expect("there");
    let log = Node::start(disk).log(config());
    assert_eq!(log.damage().ranges, Vec::from_iter(Some(last..offset(20))));
}

#[test]
fn what_nothing_explains_is_reported_and_never_deleted() {
    let (node, log) = start();
    node.manager.checkpoint(false).expect("checkpointed");
    let older = Damage::Restore(node.disk.copy());
    for key in 0..20 {
        put(&node, &log, key, Some(b"v"));
    }
    let segments = log.segment_count();
    let disk = stop(&node, true);
    (disk.damage(Path::new("data/log-checkpoint"), &older)).expect("restored");
    disk.damage(Path::new("data/wal/__commit"), &Damage::Delete)
        .expect("there");
    disk.remove_file(&segment_path(folder(), offset(0)))
        .expect("there");
    let findings = verify(&disk, false).into_iter();
    let damaged = findings.filter(|it| it.kind == FindingKind::Damaged);
    assert_eq!(damaged.count(), segments - 1);

    let node = Node::start(disk);
    assert_eq!(node.log(config()).end_state(), EndState::MayLackEnd);
    for number in 0..1001 {
        let newer = PathBuf::from(format!("data/damaged/logs/9999999999999.{number}"));
        crate::log::files::replace_file(&node.disk, &newer, b"x").expect("written");
    }
    assert_eq!(set_aside(&node.crash(1).disk, "unexplained"), segments - 1);
}

#[test]
fn logs_stay_unverified_although_a_copy_lacks_the_files_that_say_so() {
    for (has_crashed, missing, expected) in [
        (false, &[][..], EndState::Verified),
        (true, &[], EndState::Unverified),
        (true, &["unverified-logs"], EndState::Unverified),
        (true, &["log-checkpoint-seal"], EndState::Unverified),
        (
            true,
            &["unverified-logs", "log-checkpoint-seal"],
            EndState::Unverified,
        ),
    ] {
        let (mut node, log) = start();
        put(&node, &log, 0, Some(b"v"));
        if has_crashed {
            node = node.crash(1);
            node.use_format(6);
        } else {
            log.set_end_state(EndState::Verified);
            node.manager
                .finish_start(&std::collections::BTreeSet::new());
        }
        let disk = stop(&node, true);
        for name in missing {
            disk.remove_file(&Path::new("data").join(name))
                .expect("there");
        }
        let node = Node::try_start(disk, true).expect("starts");
        assert_eq!(node.log(config()).end_state(), expected, "{missing:?}");
    }
}

#[test]
fn a_truncation_needs_a_reason_that_holds_and_keeps_what_may_be_the_last_copy() {
    let (node, log) = start();
    for key in 0..20 {
        put(&node, &log, key, Some(b"v"));
    }
    let (all, reason) = (read_all(&log), TruncationReason::Uncommitted);
    let refusals = [
        log.truncate_to(offset(19), reason),
        log.truncate_fully_and_start_at(LocalStart::at(offset(19)), reason),
    ];
    for refusal in refusals {
        assert!(matches!(refusal, Err(LogError::Unproven(_))), "{refusal:?}");
    }
    assert_eq!(read_all(&log), all);

    let (before, reason) = (log.size_bytes(), TruncationReason::UncleanElection);
    log.truncate_to(offset(3), reason).expect("truncated");
    let kept = || node.disk.files(Path::new("data/damaged")).into_iter();
    assert_eq!(
        kept().map(|it| it.1).sum::<u64>(),
        before - log.size_bytes()
    );
    (log.truncate_fully_and_start_at(LocalStart::at(offset(0)), reason)).expect("dropped");
    assert_eq!(kept().map(|it| it.1).sum::<u64>(), before);
}

#[test]
fn a_crash_within_a_truncation_leaves_nothing_unexplained() {
    for drops_all in [false, true] {
        for point in 1.. {
            let (node, log) = start();
            for key in 0..30 {
                put(&node, &log, key, Some(b"v"));
            }
            node.manager.checkpoint(true).expect("checkpointed");
            log.delete_records(offset(9)).expect("deleted");
            node.maintain();
            node.disk.crash_at(point);
            let truncated = if drops_all {
                let start = LocalStart::at(offset(50));
                log.truncate_fully_and_start_at(start, TruncationReason::Recopy)
            } else {
                log.truncate_to(offset(10), TruncationReason::Recopy)
            };
            for seed in 0..3 {
                let node = Node::start(node.disk.crash(seed));
                assert_eq!(set_aside(&node.disk, "unexplained"), 0, "point {point}");
            }
            if truncated.is_ok() {
                break;
            }
        }
    }
}

/// Puts a key, deletes it, or compacts the log.
fn steps() -> impl Strategy<Value = Vec<Option<(u8, bool)>>> {
    let change = (0..12_u8, prop::bool::weighted(0.8));
    prop::collection::vec(prop::option::weighted(0.9, change), 20..60)
}

fn carry_out(node: &Node, log: &Log, steps: &[Option<(u8, bool)>]) {
    for step in steps {
        match step {
            Some((key, has_value)) => put(node, log, *key, has_value.then_some(b"v")),
            None => compact_all(node),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(chronik_base::testing::short_or_long(32, 1000)))]

    #[test]
    fn leftovers_change_nothing_that_is_read(before in steps(), between in steps(), is_clean: bool) {
        let (node, log) = start();
        carry_out(&node, &log, &before);
        let first_pass = FirstPass::take(&node);
        carry_out(&node, &log, &between);
        let expected = read_all(&log);
        let disk = stop(&node, is_clean);
        first_pass.leave_on(&disk);
        let log = Node::try_start(disk, is_clean).expect("starts").log(config());
        prop_assert_eq!((read_all(&log), log.is_damaged()), (expected, false));
    }

    /// Each file is of the first moment or of the second, and is missing if that moment lacks it.
    #[test]
    fn the_check_of_a_stopped_node_agrees_with_its_start(
        before in steps(),
        between in steps(),
        is_clean: bool,
        is_older in prop::collection::vec(prop::bool::weighted(0.2), 64),
    ) {
        let (node, log) = start();
        carry_out(&node, &log, &before);
        let (older, mut files) = (node.disk.copy(), node.disk.files(Path::new("data")));
        carry_out(&node, &log, &between);
        let disk = stop(&node, is_clean);
        files.extend(disk.files(Path::new("data")));
        for ((path, _), _) in files.iter().zip(is_older).filter(|it| it.1) {
            disk.damage(path, &Damage::Restore(older.clone())).expect("restored");
        }
        let findings = verify(&disk, is_clean);
        let options = WalOptions { was_clean_shutdown: is_clean, ..wal_options() };
        let node = Node::start_with(disk, is_clean, options).expect("starts");
        let Some(log) = node.manager.get(&id(1, 0)) else { return Ok(()) };
        log.suspect_offsets(&(Offset::FIRST..log.offsets().log_end));
        log.survey_suspects().expect("surveyed");
        let damaged = findings.iter().filter(|it| it.kind == FindingKind::Damaged);
        let offsets = |ranges: Vec<std::ops::Range<Offset>>| -> Vec<i64> {
            ranges.into_iter().flat_map(|it| it.start.get()..it.end.get()).collect()
        };
        prop_assert_eq!(
            offsets(damaged.filter_map(|it| it.offsets.clone()).collect()),
            offsets(log.damage().ranges),
            "{:?}",
            findings
        );
        let moved = findings.iter().filter(|it| it.what.contains("a start moves it"));
        prop_assert_eq!(moved.count(), node.manager.context().set_aside_by_recovery.lock().len());
    }
}
