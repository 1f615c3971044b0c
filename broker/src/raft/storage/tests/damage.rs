//! Damage to the files is noticed, a crash is not taken for it, and a new start survives crashes.

use super::*;
use crate::raft::storage::CatchUp;

const CATCH_UP: CatchUp = CatchUp { term: 9, index: 99 };
const APPEND: Step = Step::Append {
    replaced: 0,
    count: 1,
    new_term: false,
    size: 40,
};

fn data_dir() -> &'static Path {
    Path::new("/data")
}

fn check(disk: &SimDisk) -> Result<(), RaftError> {
    RaftWalStorage::check(disk, dir(), data_dir(), false)
}

fn open_tracked(disk: &SimDisk) -> RaftWalStorage {
    let mut storage = open(disk).expect("formed");
    storage.track_end(data_dir()).expect("no faults");
    storage
}

/// Several segments. The last record is a vote, and the first segment ends with one.
fn written() -> (SimDisk, Model, RaftWalStorage) {
    let disk = SimDisk::new();
    let mut model = form(&disk);
    let mut storage = open_tracked(&disk);
    let votes = std::iter::repeat_n(Step::Vote(2), 12);
    let steps = [APPEND].into_iter().chain(votes).chain([APPEND; 6]);
    for step in steps.chain([Step::Vote(3)]) {
        let after = next(&model, &step);
        storage = carry_out(&disk, storage, &model, &after, &step).expect("no faults");
        model = after;
    }
    (disk, model, storage)
}

fn names(disk: &SimDisk, dir: &Path) -> Vec<String> {
    let entries = disk.list(dir).expect("no faults");
    entries.into_iter().map(|entry| entry.name).collect()
}

fn contents(disk: &SimDisk, name: &str) -> Vec<u8> {
    let file = disk.open(&dir().join(name), OpenMode::Read).expect("there");
    crate::raft::storage::segments::read_whole(file.as_ref(), dir()).expect("no faults")
}

/// `None` deletes the file.
fn put(disk: &SimDisk, name: &str, bytes: Option<&[u8]>) {
    disk.remove_file(&dir().join(name)).expect("there");
    if let Some(bytes) = bytes {
        write(disk, name, bytes);
    }
}

fn start_over(disk: &SimDisk) -> Result<(), RaftError> {
    RaftWalStorage::start_over(disk, dir(), data_dir(), CATCH_UP, Bytes::new())
}

#[test]
fn a_lost_vote_does_not_pass_for_a_torn_write_after_a_power_loss() {
    for seed in 0..8 {
        let disk = written().0.crash(seed);
        let mut logs = names(&disk, dir());
        logs.retain(|name| name.contains(".log"));
        let newest = logs.iter().max().expect("there is one");
        let bytes = contents(&disk, newest);
        put(&disk, newest, Some(&bytes[..bytes.len() - 1]));
        assert!(check(&disk).is_err_and(|it| it.is_damage()), "seed {seed}");
    }
}

#[test]
fn a_lost_last_segment_is_noticed_after_a_power_loss() {
    for seed in 0..8 {
        let (disk, mut model, mut storage) = written();
        let newest = |disk: &SimDisk| {
            let logs = names(disk, dir()).into_iter();
            logs.filter(|name| name.contains(".log")).max()
        };
        let before = newest(&disk);
        while newest(&disk) == before {
            let after = next(&model, &APPEND);
            storage = carry_out(&disk, storage, &model, &after, &APPEND).expect("no faults");
            model = after;
        }
        let disk = disk.crash(seed);
        put(&disk, &newest(&disk).expect("there is one"), None);
        assert!(check(&disk).is_err_and(|it| it.is_damage()), "seed {seed}");
    }
}

#[test]
fn each_flip_cut_and_deletion_is_noticed_after_a_kill_and_while_running() {
    let (disk, _, storage) = written();
    check(&disk).expect("intact");
    storage.file_list().check(&disk).expect("intact");
    assert!(names(&disk, dir()).len() >= 4);
    for name in names(&disk, dir()) {
        let intact = contents(&disk, &name);
        let damaged = (0..intact.len()).flat_map(|at| {
            let (mut flipped, mut zeroed) = (intact.clone(), intact.clone());
            flipped[at] ^= 1 << (at % 8);
            zeroed[at..].fill(0);
            [flipped, zeroed, intact[..at].to_vec()]
        });
        for bytes in damaged.filter(|it| *it != intact).map(Some).chain([None]) {
            put(&disk, &name, bytes.as_deref());
            for checked in [check(&disk), storage.file_list().check(&disk)] {
                assert!(checked.is_err_and(|it| it.is_damage()), "{name}: {bytes:?}");
            }
        }
        write(&disk, &name, &intact);
        disk.fail(Operation::Read, &name, 1, 5);
        assert!(check(&disk).is_err_and(|it| it.is_damage()), "{name}");
    }
}

#[test]
fn a_damaged_end_mark_is_replaced() {
    let (disk, _, storage) = written();
    drop(storage);
    write(&disk, "/data/metadata-end", &[0xff; 30]);
    check(&disk).expect("the log is intact");
    RaftWalStorage::check_end_mark(&disk, data_dir()).expect_err("damaged");
    drop(open_tracked(&disk));
    RaftWalStorage::check_end_mark(&disk, data_dir()).expect("replaced");
}

#[test]
fn a_full_disk_leaves_no_end_mark_that_looks_damaged() {
    let (disk, _, storage) = written();
    drop(storage);
    put(&disk, "/data/metadata-end", None);
    disk.set_capacity(Some(disk.used()));
    drop(open_tracked(&disk));
    RaftWalStorage::check_end_mark(&disk, data_dir()).expect("there is none");
}

#[test]
fn a_log_that_is_lost_together_with_its_end_mark_is_not_taken_for_a_new_one() {
    for is_deleted in [false, true] {
        let (disk, ..) = written();
        let logs = names(&disk, dir()).into_iter();
        for name in logs.filter(|name| name.contains(".log")) {
            put(&disk, &name, None);
        }
        put(&disk, "/data/metadata-end", (!is_deleted).then_some(b"x"));
        assert!(check(&disk).is_err_and(|it| it.is_damage()));
    }
}

#[test]
fn a_cut_record_does_not_pass_for_a_torn_write_if_the_end_mark_is_damaged_too() {
    let (disk, ..) = written();
    let logs = names(&disk, dir()).into_iter();
    let newest = logs.filter(|name| name.contains(".log")).max();
    let newest = newest.expect("there is one");
    let bytes = contents(&disk, &newest);
    put(&disk, &newest, Some(&bytes[..bytes.len() - 1]));
    put(&disk, "/data/metadata-end", Some(b"x"));
    assert!(check(&disk).is_err_and(|it| it.is_damage()));
}

#[test]
fn a_crash_while_it_starts_over_neither_makes_it_a_voter_nor_loses_the_old_log() {
    let segment = "00000000000000000000.log";
    for point in 1.. {
        let mut is_done = false;
        for seed in 0..8 {
            let (disk, ..) = written();
            put(&disk, segment, Some(b"damaged"));
            disk.sync_filesystem(dir()).expect("no faults");
            let mut disk = disk.kill();
            for _ in 0..3 {
                if check(&disk).is_err() {
                    disk.crash_at(point);
                    is_done |= start_over(&disk).is_ok();
                    disk = disk.crash(seed);
                }
            }
            if let Err(error) = check(&disk) {
                assert!(error.is_damage(), "{error}");
                start_over(&disk).expect("no faults");
            }
            let storage = open(&disk).expect("empty");
            assert!(storage.is_catching_up(), "point {point}, seed {seed}");
            assert_eq!(storage.hard_state().term, CATCH_UP.term);
            let kept = contents(&disk, &format!("/data/damaged/__meta/1/{segment}"));
            assert_eq!(kept, b"damaged");
        }
        if is_done && point > 60 {
            break;
        }
    }
}

#[test]
fn only_the_newest_two_logs_stay_set_aside() {
    let (disk, ..) = written();
    for _ in 0..11 {
        start_over(&disk).expect("no faults");
        open_tracked(&disk)
            .persist(None, Vec::new())
            .expect("no faults");
    }
    assert_eq!(
        names(&disk, Path::new("/data/damaged/__meta")),
        ["10", "11"]
    );
}

#[test]
fn a_crash_during_a_rewrite_leaves_everything_or_noticed_damage() {
    for point in 1.. {
        let mut is_done = false;
        for seed in 0..8 {
            let (disk, mut model, mut storage) = written();
            put(&disk, "00000000000000000001.log", None);
            disk.sync_filesystem(dir()).expect("no faults");
            model.snapshot = (4, model.term_at(4));
            let file = SnapshotFile {
                index: model.snapshot.0,
                term: model.snapshot.1,
                members: ConfState::default(),
                state: Bytes::new(),
            };
            disk.crash_at(point);
            is_done = snapshot_file::write(&disk, dir(), &file)
                .and_then(|()| storage.rewrite_log(file.index, ConfState::default()))
                .is_ok();
            let disk = disk.crash(seed);
            match check(&disk) {
                Ok(()) => assert!(holds(&open(&disk).expect("checked"), &model)),
                Err(error) => assert!(error.is_damage() && !is_done, "{error}"),
            }
        }
        if is_done {
            break;
        }
    }
}

proptest! {
    #[test]
    fn a_power_loss_is_never_taken_for_damage(
        steps in prop::collection::vec(step(), 1..40),
        crash_after in 1_u64..200,
        size in 0_usize..2000,
        seed: u64,
    ) {
        let disk = SimDisk::new();
        let mut model = form(&disk);
        let mut storage = open_tracked(&disk);
        disk.crash_at(crash_after);
        let large = Step::Append { replaced: 0, count: 1, new_term: false, size };
        for step in steps.iter().flat_map(|step| [step, &large]) {
            let after = next(&model, step);
            let Ok(done) = carry_out(&disk, storage, &model, &after, step) else {
                break;
            };
            (storage, model) = (done, after);
        }
        let checked = check(&disk.crash(seed));
        prop_assert!(checked.is_ok(), "{checked:?}");
    }
}

#[test]
fn segments_that_a_snapshot_has_replaced_are_no_damage_when_a_copy_brings_them_back() {
    for later_appends in [0, 3] {
        let (disk, mut model, mut storage) = written();
        let first_pass = names(&disk, dir()).into_iter();
        let first_pass: Vec<_> = first_pass.map(|it| (contents(&disk, &it), it)).collect();
        let steps = [APPEND; 12].into_iter().chain([Step::Compact(255)]);
        for step in steps.chain(std::iter::repeat_n(APPEND, later_appends)) {
            let after = next(&model, &step);
            storage = carry_out(&disk, storage, &model, &after, &step).expect("no faults");
            model = after;
        }
        let own = names(&disk, dir());
        let leftovers = first_pass.iter().filter(|it| !own.contains(&it.1));
        for (bytes, name) in leftovers {
            write(&disk, name, bytes);
        }
        assert!(names(&disk, dir()).len() > own.len() + 1);
        check(&disk).expect("intact");
        assert_eq!(open_tracked(&disk).last_index(), Ok(model.last()));
        assert_eq!(names(&disk, dir()), own);
    }
}
