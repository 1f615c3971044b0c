//! The last write before a crash is damaged, which looks as if the crash had interrupted it.

use chronik_base::io::disk::sim::Damage;

use super::*;
use crate::log::files::read_small;
use crate::wal::journal::ALIGNMENT;

const LAST: &str = "the last record";

fn contents(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let bytes = read_small(disk, path, u64::MAX).expect("readable");
    bytes.expect("it exists")
}

/// The file below `dir` that has the last record, and the position of its value.
fn find_last(disk: &SimDisk, dir: &str) -> Option<(PathBuf, u64)> {
    disk.files(Path::new(dir))
        .into_iter()
        .find_map(|(path, _)| {
            let bytes = contents(disk, &path);
            let at = bytes
                .windows(LAST.len())
                .position(|it| it == LAST.as_bytes());
            Some((path, at? as u64))
        })
}

/// The disk of a node that was killed after it had acknowledged the offsets 0 and 1, and then 2 to 4.
fn killed_after(filler: &str) -> SimDisk {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig::default());
    append_flushed(&node, &log, batch(&["a", "b"]));
    append(&log, batch(&["c", filler, LAST]), 0).expect("appended");
    // A flush of the log would sync its segment, and make the journal's rounds spent.
    super::cleaner::wait_until("the round", || log.offsets().flushed_end == offset(5));
    node.disk.kill()
}

/// Starts the node as the leader. Returns it with the offset of its next record.
fn next_offset(disk: SimDisk, is_alone: bool) -> (Node, i64) {
    let node = Node::start(disk);
    let (log, epoch) = (node.log(LogConfig::default()), LeaderEpoch::new(1));
    log.begin_epoch(epoch);
    log.settle_discarded(epoch, is_alone).expect("written");
    let end = log.offsets().log_end;
    let appended = append(&log, batch(&["next"]), 1).expect("appended");
    assert_eq!(appended.base_offset, end);
    node.wal.sync_all().expect("synced");
    (node, end.get())
}

/// The last batch is only in the journal, as after a power loss. Returns the file and the position of the
/// last record's value.
fn only_in_journal() -> (SimDisk, PathBuf, u64) {
    let disk = killed_after("d");
    let first_bytes = batch(&["a", "b"]).len() as u64;
    let segment = crate::log::files::segment_path(folder(), Offset::FIRST);
    (disk.damage(&segment, &Damage::CutTo(first_bytes))).expect("cut");
    let (path, at) = find_last(&disk, "data/wal/__commit").expect("it is in the journal");
    (disk, path, at)
}

#[test]
fn the_offsets_of_a_damaged_last_round_are_skipped_and_its_batch_is_set_aside() {
    for (is_alone, expected) in [(true, 5), (false, 2)] {
        let (disk, path, at) = only_in_journal();
        // In the value before the last one.
        (disk.damage(&path, &Damage::FlipBit((at - 8) * 8))).expect("flipped");
        let (node, next) = next_offset(disk, is_alone);
        assert_eq!(next, expected);
        assert!(find_last(&node.disk, "data/damaged/logs").is_some());
        let log = node.restart().log(LogConfig::default());
        assert_eq!(values(&log), ["a", "b", "next"]);
        assert_eq!(log.offsets().log_end, offset(expected + 1));
    }
}

#[test]
fn no_offset_is_used_twice_whichever_byte_of_the_last_round_is_damaged() {
    let (_, _, value) = only_in_journal();
    for byte in 0..value % ALIGNMENT + LAST.len() as u64 {
        let (disk, path, value) = only_in_journal();
        // The number of earlier rounds depends on the timing of the WAL's threads.
        let at = value - value % ALIGNMENT + byte;
        (disk.damage(&path, &Damage::FlipBit(at * 8 + byte % 8))).expect("flipped");
        let (_, next) = next_offset(disk, true);
        assert!(next >= 5, "byte {byte}: offset {next}");
    }
}

#[test]
fn an_intact_journal_skips_nothing() {
    let (disk, ..) = only_in_journal();
    let (node, next) = next_offset(disk, true);
    assert_eq!(next, 5);
    assert_eq!(values(&node.log(LogConfig::default())).len(), 6);
}

/// Bulk data goes only to its segment.
#[test]
fn a_damaged_last_batch_of_a_segment_is_skipped_but_not_one_that_was_never_complete() {
    let flip: fn(u64) -> Damage = |at| Damage::FlipBit(at * 8);
    for (damage, expected) in [(flip, 5), (Damage::CutTo, 2)] {
        let disk = killed_after(&"d".repeat(20_000));
        assert_eq!(find_last(&disk, "data/wal/__commit"), None);
        let (path, at) = find_last(&disk, "data/wal/topic").expect("it is in the segment");
        disk.damage(&path, &damage(at)).expect("damaged");
        assert_eq!(next_offset(disk, true).1, expected);
    }
}
