//! Tests of a journal whose synced bytes were damaged. `crash` checks that a mere crash never counts
//! as damage.

use std::io::IoSlice;

use chronik_base::io::disk::sim::Damage;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::wal::check_journal;
use crate::wal::journal::{self, ALIGNMENT, Encoder, FileId, Position, RoundHeader};

const FIRST: &str = "/data/wal/__commit/00000001.journal";
const SECOND: &str = "/data/wal/__commit/00000002.journal";
const PROGRESS: &str = "/data/wal/__commit/progress";
const APPEND_BYTES: u64 = 100;

/// What the file holds after so many appends.
fn expected(appends: u64) -> Vec<u8> {
    (0..appends)
        .flat_map(|token| [token as u8 + 1; APPEND_BYTES as usize])
        .collect()
}

/// Commits each append in a round of one block. No file is synced.
fn commit_each(f: &mut Fixture, tokens: std::ops::Range<u64>) {
    for token in tokens {
        let data = [token as u8 + 1; APPEND_BYTES as usize];
        f.append(token * APPEND_BYTES, &data, token);
        while f.stepper.commit().expect("committed") {}
        assert_eq!(f.recorder.received().flushed.last(), Some(&token));
    }
}

fn with_appends(count: u64) -> Fixture {
    let mut f = Fixture::open(&SimDisk::new(), options());
    commit_each(&mut f, 0..count);
    f
}

/// The first file has 14 live rounds, and the second one 6.
fn with_two_files() -> Fixture {
    let mut f = with_appends(6);
    f.stepper.run_job().expect("prepared another file");
    commit_each(&mut f, 6..20);
    let second = contents(&f.disk, Path::new(SECOND)).expect("there");
    assert!(journal::read(&second).count() >= 5);
    f
}

fn flip_in_block(block: u64) -> Damage {
    Damage::FlipBit((block * ALIGNMENT + 30) * 8)
}

fn block(block: u64) -> std::ops::Range<u64> {
    block * ALIGNMENT..(block + 1) * ALIGNMENT
}

fn damaged(disk: SimDisk, path: &str, damage: &Damage) -> SimDisk {
    disk.damage(Path::new(path), damage).expect("damaged");
    disk
}

fn after_clean_shutdown() -> WalOptions {
    WalOptions {
        was_clean_shutdown: true,
        ..options()
    }
}

/// Opens the WAL, and returns the file's contents and whether appends may be lost.
fn recovered(disk: &SimDisk, options: WalOptions) -> (Vec<u8>, bool) {
    let f = Fixture::open(disk, options);
    let bytes = contents(disk, Path::new(FILE)).unwrap_or_default();
    (bytes, f.wal.may_lack_end())
}

fn kept_files(disk: &SimDisk) -> usize {
    disk.files(Path::new("/data/damaged")).len()
}

fn replace_contents(f: &mut Fixture, bytes: &[u8]) {
    f.stepper.retire(&f.file).expect("retired");
    let handle = f.file.handle().expect("open");
    handle.set_len(0).expect("truncated");
    let written = handle.write_all_at(&[IoSlice::new(bytes)], 0);
    written.and_then(|()| handle.sync_data()).expect("written");
}

#[test]
fn damage_after_a_clean_shutdown_costs_nothing() {
    let damages = [
        flip_in_block(0),
        flip_in_block(3),
        flip_in_block(10),
        Damage::CutTo(3 * ALIGNMENT),
        Damage::Unreadable(block(3)),
        Damage::Delete,
    ];
    for damage in &damages {
        for has_progress_file in [true, false] {
            let mut f = with_appends(10);
            f.stepper.shutdown().expect("closed");
            let disk = damaged(f.disk.crash(1), FIRST, damage);
            if !has_progress_file && disk.exists(Path::new(PROGRESS)).expect("looked for") {
                disk.remove_file(Path::new(PROGRESS)).expect("removed");
            }
            let found = recovered(&disk, after_clean_shutdown());
            assert_eq!(found, (expected(10), false), "{damage:?}");
            let found = recovered(&disk.crash(2), options());
            assert_eq!(found, (expected(10), false), "{damage:?}");
        }
    }
}

#[test]
fn a_stale_record_of_a_clean_shutdown_does_not_prevent_the_replay() {
    for seed in 0..10 {
        let disk = with_appends(10).disk.crash(seed);
        let found = recovered(&disk, after_clean_shutdown());
        assert_eq!(found, (expected(10), false));
    }
}

#[test]
fn damage_in_spent_rounds_costs_nothing() {
    for damage in [flip_in_block(2), Damage::Unreadable(block(2))] {
        for seed in 0..10 {
            let mut f = with_appends(5);
            f.stepper.sync_all().expect("synced");
            commit_each(&mut f, 5..10);
            let disk = damaged(f.disk.crash(seed), FIRST, &damage);
            let findings = check_journal(&disk, Path::new(DIR), false).expect("checked");
            assert!(
                findings.iter().any(|it| it.what.contains(FIRST)),
                "{findings:?}"
            );
            assert!(findings.iter().all(|it| !it.is_loss), "{findings:?}");
            assert_eq!(recovered(&disk, options()), (expected(10), false));
            assert_eq!(kept_files(&disk), 0);
        }
    }
}

#[test]
fn damage_in_live_rounds_is_reported_and_cuts_nothing() {
    for (path, damage) in [
        (FIRST, flip_in_block(0)),
        (FIRST, flip_in_block(3)),
        (FIRST, flip_in_block(13)),
        (FIRST, Damage::Zero(block(2).start..block(7).end)),
        (FIRST, Damage::Unreadable(block(3))),
        (FIRST, Damage::CutTo(5000)),
        (FIRST, Damage::Delete),
        (SECOND, flip_in_block(0)),
        (SECOND, Damage::Unreadable(block(4))),
        (SECOND, Damage::CutTo(2 * ALIGNMENT)),
        (SECOND, Damage::CutTo(0)),
        (SECOND, Damage::Delete),
        (DIR, Damage::Delete),
    ] {
        let disk = damaged(with_two_files().disk.kill(), path, &damage);
        let mut findings = Vec::new();
        let operations = disk.record(|| {
            findings = check_journal(&disk, Path::new(DIR), false).expect("checked");
        });
        let found = recovered(&disk, options());
        assert_eq!(found, (expected(20), true), "{path}: {damage:?}");
        assert!(findings.iter().any(|it| it.is_loss), "{path}: {damage:?}");
        let is_read = |it: &chronik_base::io::disk::sim::RecordedOperation| {
            it.operation == chronik_base::io::disk::sim::Operation::Read
        };
        assert!(operations.iter().all(is_read), "the check changes nothing");
    }
}

#[test]
fn an_older_copy_of_a_journal_file_cuts_nothing() {
    let mut f = with_appends(3);
    let copy = f.disk.copy();
    commit_each(&mut f, 3..10);
    let disk = damaged(f.disk.kill(), FIRST, &Damage::Restore(copy));
    assert_eq!(recovered(&disk, options()).0, expected(10));
}

#[test]
fn the_rounds_behind_a_damaged_one_are_replayed() {
    let disk = damaged(with_appends(10).disk.kill(), FIRST, &flip_in_block(3));
    let disk = damaged(disk, FILE, &Damage::CutTo(4 * APPEND_BYTES));
    assert_eq!(recovered(&disk, options()), (expected(10), true));
}

#[test]
fn a_lost_registration_is_a_loss_even_in_a_spent_round() {
    let mut f = with_appends(5);
    f.stepper.sync_all().expect("synced");
    commit_each(&mut f, 5..10);
    let disk = damaged(f.disk.kill(), FIRST, &flip_in_block(0));
    assert_eq!(recovered(&disk, options()), (expected(10), true));
}

#[test]
fn a_file_whose_retirement_is_lost_is_neither_overwritten_nor_revived() {
    for replacement in [Some([0xee; 150].as_slice()), None] {
        let mut f = with_appends(3);
        replace_contents(&mut f, replacement.unwrap_or_default());
        if replacement.is_none() {
            f.disk.remove_file(Path::new(FILE)).expect("removed");
        }
        let other = "/data/wal/other/0/0.log";
        let other = f.wal.file(other.into(), Weak::<RecordingListener>::new());
        for token in 0..5 {
            append(&f.wal, &other, token, b"a", token);
            f.stepper.commit().expect("committed");
        }
        let disk = damaged(f.disk.kill(), FIRST, &flip_in_block(3));
        assert!(recovered(&disk, options()).1);
        assert_eq!(contents(&disk, Path::new(FILE)).as_deref(), replacement);
    }
}

#[test]
fn a_missing_newest_file_does_not_revive_the_rounds_of_the_run_before() {
    let mut f = with_appends(6);
    f.stepper.run_job().expect("prepared another file");
    let mut f = Fixture::open(&f.disk.kill(), options());
    replace_contents(&mut f, b"new");
    let disk = damaged(f.disk.kill(), SECOND, &Damage::Delete);
    assert_eq!(recovered(&disk, options()), (b"new".to_vec(), true));
}

#[test]
fn a_loss_is_remembered_through_crashes_until_it_is_forgotten() {
    for point in 1..80 {
        let disk = damaged(with_appends(10).disk.kill(), FIRST, &flip_in_block(3));
        disk.crash_at(point);
        let opened = GroupCommitWal::open_stepped(Arc::new(disk.clone()), DIR.into(), options());
        assert!(opened.is_ok() || disk.has_crashed());
        let mut f = Fixture::open(&disk.crash(point), options());
        assert!(f.wal.may_lack_end(), "fault point {point}");
        f.stepper.shutdown().expect("closed");
        let f = Fixture::open(&f.disk.crash(point), after_clean_shutdown());
        assert!(f.wal.may_lack_end(), "fault point {point}");
        f.wal.forget_lost_appends().expect("stored");
        assert!(!f.wal.may_lack_end());
        assert!(!recovered(&f.disk.crash(point), options()).1);
    }
}

#[test]
fn the_two_newest_damaged_files_are_kept() {
    let mut disk = SimDisk::new();
    for run in 0..4 {
        let mut f = Fixture::open(&disk, options());
        commit_each(&mut f, run * 10..run * 10 + 10);
        let files = f.disk.files(Path::new(DIR));
        let path = files[0].0.to_str().expect("text");
        disk = damaged(f.disk.kill(), path, &flip_in_block(3));
        let bytes = contents(&disk, Path::new(path));
        let mut f = Fixture::open(&disk, options());
        let kept = disk.files(Path::new("/data/damaged"));
        assert_eq!(kept.len(), 2.min(run as usize + 1));
        assert_eq!(contents(&disk, &kept[kept.len() - 1].0), bytes);
        f.stepper.shutdown().expect("closed");
        disk = disk.kill();
    }
}

#[test]
fn a_full_disk_does_not_prevent_the_recovery_from_damage() {
    let disk = damaged(with_appends(10).disk.kill(), FIRST, &flip_in_block(3));
    disk.set_capacity(Some(disk.used()));
    assert_eq!(recovered(&disk, options()), (expected(10), true));
}

/// Records are written to the journal as they are, and stay there when the file is reused.
#[test]
fn bytes_that_look_like_a_round_are_not_taken_for_one() {
    for (generation, number) in [(9, 6), (1, 1), (1, 500)] {
        let f = with_appends(3);
        let mut encoder = Encoder::default();
        encoder.retired(FileId(1));
        let header = RoundHeader {
            generation,
            number,
            spent: Position::START,
            clean: true,
        };
        let round = encoder.finish(header, std::iter::empty());
        let journal = f.disk.open(FIRST.as_ref(), OpenMode::Write).expect("there");
        let written = journal.write_all_at(&[IoSlice::new(round)], 8 * ALIGNMENT);
        written.expect("written");
        let disk = damaged(f.disk.kill(), FILE, &Damage::Delete);
        assert_eq!(recovered(&disk, options()), (expected(3), false));
    }
}

/// The exception is damage that looks like a torn end: the newest four rounds are left alone.
#[test]
fn whatever_is_damaged_the_wal_starts_and_either_loses_nothing_or_says_so() {
    for seed in 0..chronik_base::testing::short_or_long(100, 5000) {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut f = Fixture::open(&SimDisk::new(), options());
        let appends = random.random_range(5..70);
        for token in 0..appends {
            if f.wal.stats().journalled_bytes.is_multiple_of(8 * ALIGNMENT)
                || random.random_ratio(1, 4)
            {
                f.stepper.run().expect("the jobs have run");
            }
            let data = [token as u8 + 1; APPEND_BYTES as usize];
            f.append(token * APPEND_BYTES, &data, token);
            while f.recorder.received().flushed.last() != Some(&token) {
                if !f.stepper.commit().expect("committed") {
                    f.stepper.run_job().expect("done");
                }
            }
        }
        let disk = f.disk.crash(seed);
        let files = disk.files(Path::new(DIR));
        let rounds_in = |path: &Path| -> Vec<u64> {
            let bytes = contents(&disk, path).expect("there");
            journal::read(&bytes).map(|round| round.number).collect()
        };
        let newest = files.iter().flat_map(|(path, _)| rounds_in(path)).max();
        let (path, length) = &files[random.random_range(0..files.len())];
        let at = random.random_range(0..*length) / ALIGNMENT;
        let hit = rounds_in(path).get(at as usize).copied();
        let is_in_tail = hit.is_some_and(|number| Some(number + 4) > newest);
        let damage = match random.random_range(0..5) {
            0 if !is_in_tail => flip_in_block(at),
            1 if !is_in_tail => Damage::Zero(block(at)),
            2 => Damage::CutTo(random.random_range(0..*length)),
            3 => Damage::Delete,
            _ => Damage::Unreadable(block(at)),
        };
        disk.damage(path, &damage).expect("damaged");
        let (bytes, may_have_lost) = recovered(&disk, options());
        let case = format!("seed {seed}: {damage:?} in {}", path.display());
        assert!(may_have_lost || bytes == expected(appends), "{case}");
        let mut pairs = bytes.iter().zip(expected(appends));
        assert!(pairs.all(|(found, it)| [0, it].contains(found)), "{case}");
        let again = recovered(&disk.crash(seed), options());
        assert_eq!(again, (bytes, may_have_lost), "{case}");
    }
}
