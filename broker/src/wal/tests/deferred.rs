//! Tests of deferred writes: appends that are in the journal and not yet in their file.

use chronik_base::io::disk::ReadAt;
use chronik_base::io::disk::sim::Operation;

use super::*;

const RESERVE_FILE: &str = "/data/wal/__commit/ballast";
const DEFERRED: u64 = 64 << 10;

/// Opens a WAL, waits until it has its reserve file, and writes `before` to its file.
fn fixture(before: &[u8]) -> Fixture {
    scaled_fixture(before, 1)
}

/// The same with a journal and a reserve file that are so many times larger.
fn scaled_fixture(before: &[u8], scale: u64) -> Fixture {
    let options = WalOptions {
        deferred_bytes: scale * DEFERRED,
        journal_file_bytes: scale * (128 << 10),
        open_files: 64,
        ..options()
    };
    let mut f = Fixture::open(&SimDisk::new(), options);
    // The reserve file is created only after some load.
    let other = f.wal.file(
        PathBuf::from("/data/wal/topic/1/0.log"),
        Weak::<RecordingListener>::new(),
    );
    for token in 0..10 * scale {
        append(&f.wal, &other, token * 8000, &[9; 8000], token);
        f.stepper.run().expect("committed");
    }
    assert_eq!(
        contents(&f.disk, Path::new(RESERVE_FILE)).map(|bytes| bytes.len() as u64),
        Some(scale * DEFERRED)
    );
    f.append(0, before, 1);
    f.stepper.sync_all().expect("synced");
    f
}

fn on_disk(f: &Fixture) -> Vec<u8> {
    contents(&f.disk, f.file.path()).expect("there")
}

#[test]
fn small_appends_are_flushed_and_read_before_their_file_has_them() {
    let mut f = fixture(b"first ");
    f.append(6, b"second ", 2);
    f.append(13, b"third", 3);
    f.stepper.commit().expect("committed");
    assert_eq!(f.recorder.received().flushed, [1, 3]);
    assert_eq!(on_disk(&f), b"first ");
    let whole = b"first second third";
    assert_eq!(f.file.len().expect("a length"), whole.len() as u64);
    for from in 0..=whole.len() {
        for to in from..=whole.len() {
            let mut read = vec![0; to - from];
            f.file.read_exact_at(&mut read, from as u64).expect("read");
            assert_eq!(read, whole[from..to], "{from}..{to}");
        }
    }
    assert_eq!(
        f.file
            .read_at(&mut [0; 9], whole.len() as u64)
            .expect("the end"),
        0
    );

    f.stepper.sync_all().expect("synced");
    assert_eq!(on_disk(&f), whole);
}

#[test]
fn what_was_put_off_is_there_after_any_power_loss() {
    for seed in 0..50 {
        let mut f = fixture(&[1; 700]);
        f.append(700, &[2; 700], 2);
        f.stepper.commit().expect("committed");
        assert_eq!(on_disk(&f).len(), 700);
        let after = f.disk.crash(seed);
        Fixture::open(&after, options());
        assert_eq!(
            contents(&after, f.file.path()).expect("there"),
            [[1; 700], [2; 700]].concat()
        );
    }
}

#[test]
fn what_was_put_off_is_written_with_what_is_too_large_to_be() {
    let mut f = fixture(b"first ");
    f.append(6, b"second ", 2);
    f.stepper.commit().expect("committed");
    let large = [b'x'; 15 << 10];
    let mut position = 13;
    for token in 3..8 {
        f.append(position, &large, token);
        f.stepper.commit().expect("committed");
        position += large.len() as u64;
    }
    let written = on_disk(&f);
    assert!(
        written.len() as u64 > position - (64 << 10),
        "{} of {position} bytes are written",
        written.len()
    );
    assert!(written.starts_with(b"first second xxx"));
}

#[test]
fn retiring_writes_what_was_put_off() {
    let mut f = fixture(b"first ");
    f.append(6, b"second ", 2);
    f.stepper.commit().expect("committed");
    f.stepper.retire(&f.file.clone()).expect("retired");
    assert_eq!(on_disk(&f), b"first second ");
}

#[test]
fn on_a_full_disk_the_ballast_makes_room_for_what_was_acknowledged() {
    let mut f = fixture(b"first ");
    let other = f.wal.file(
        PathBuf::from("/data/wal/topic/2/0.log"),
        Weak::<RecordingListener>::new(),
    );
    append(&f.wal, &other, 0, b"one ", 1);
    f.stepper.commit().expect("committed");
    append(&f.wal, &other, 4, b"two ", 2);
    f.append(6, b"second ", 2);
    f.stepper.commit().expect("committed");
    // Another process takes all the free space.
    f.disk.set_capacity(Some(f.disk.used()));
    f.append(13, &vec![3; 64 << 10], 3);
    f.stepper.commit().expect("a full disk is not the end");
    assert_eq!(
        f.recorder.received(),
        Notifications {
            flushed: vec![1, 2],
            refused: vec![3]
        }
    );
    // Deleting the reserve file writes the deferred writes of all files, not only of this one,
    // because ordinary writes might take the rest of its space.
    f.stepper
        .retire(&other)
        .expect("the reserve file makes room");
    assert_eq!(on_disk(&f), b"first second ");
    assert!(contents(&f.disk, Path::new(RESERVE_FILE)).is_none());

    // Without a reserve file nothing is deferred. It is created again once there is room.
    f.disk.set_capacity(None);
    f.wal.resume(&f.file);
    f.append(13, b"third ", 4);
    f.stepper.commit().expect("committed");
    assert_eq!(on_disk(&f), b"first second third ");
    let mut position = 19;
    for token in 5..60 {
        f.append(position, &[5; 5000], token);
        f.stepper.run().expect("committed");
        position += 5000;
    }
    assert_eq!(
        contents(&f.disk, Path::new(RESERVE_FILE)).map(|bytes| bytes.len() as u64),
        Some(DEFERRED)
    );
}

#[test]
fn a_start_on_a_full_disk_replays_into_the_space_of_the_ballast() {
    let mut f = fixture(b"first ");
    f.append(6, &[2; 10_000], 2);
    f.stepper.commit().expect("committed");
    assert_eq!(on_disk(&f), b"first ");
    let after = f.disk.kill();
    after.set_capacity(Some(after.used()));
    let options = WalOptions {
        deferred_bytes: DEFERRED,
        journal_file_bytes: 128 << 10,
        ..options()
    };
    Fixture::open(&after, options);
    let replayed = contents(&after, f.file.path());
    assert_eq!(replayed, Some([&b"first "[..], &[2; 10_000]].concat()));
}

#[test]
fn deferred_writes_count_as_used_space() {
    let mut f = fixture(b"first ");
    f.append(6, &[2; 10_000], 2);
    f.stepper.commit().expect("committed");
    f.disk.set_capacity(Some(f.disk.used() + 25_000));
    assert!(f.wal.has_space_to_spare(5000).expect("known"));
    assert!(!f.wal.has_space_to_spare(20_000).expect("known"));
}

#[test]
fn no_more_is_put_off_than_the_ballast_has_room_for() {
    let mut f = fixture(b"first ");
    let files: Vec<_> = (2..30)
        .map(|n| {
            f.wal.file(
                PathBuf::from(format!("/data/wal/topic/{n}/0.log")),
                Weak::<RecordingListener>::new(),
            )
        })
        .collect();
    for position in [0, 1] {
        for file in &files {
            append(&f.wal, file, position, b"x", position);
        }
        f.stepper.commit().expect("committed");
    }
    let put_off = files
        .iter()
        .filter(|file| contents(&f.disk, file.path()).expect("there").len() == 1)
        .count();
    // Each byte counts as two blocks: its own, and one that it may begin.
    assert_eq!(put_off as u64, DEFERRED / (2 * 4096));
}

#[test]
fn a_ballast_that_was_cut_short_is_made_again() {
    let f = fixture(b"first ");
    let after = f.disk.kill();
    let half = after
        .open(Path::new(RESERVE_FILE), OpenMode::Write)
        .expect("there");
    half.set_len(DEFERRED / 2).expect("cut");
    let options = WalOptions {
        deferred_bytes: DEFERRED,
        ..options()
    };
    Fixture::open(&after, options);
    assert!(contents(&after, Path::new(RESERVE_FILE)).is_none());
}

#[test]
fn a_failed_write_of_what_was_put_off_is_final() {
    const EIO: i32 = 5;
    let mut f = fixture(b"first ");
    f.append(6, b"second ", 2);
    f.stepper.commit().expect("committed");
    f.disk.fail(Operation::Write, "topic/0/0.log", 1, EIO);
    let error = f.stepper.sync_all().expect_err("the write failed");
    assert!(
        error.to_string().contains("0.log"),
        "{error} names the file"
    );
}

#[test]
fn writes_end_at_multiples_of_64_kib_and_the_rest_is_deferred() {
    let mut f = scaled_fixture(b"first ", 8);
    let mut expected = b"first ".to_vec();
    for token in 2..120 {
        let data = vec![token as u8; token as usize * 1777 % 7000 + 1];
        f.append(expected.len() as u64, &data, token);
        expected.extend(data);
        // Rounds have one append or two. Background jobs would write what is deferred.
        if token % 3 == 0 {
            continue;
        }
        while f.stepper.commit().expect("committed") {}
        let written = on_disk(&f);
        let flushed = f.file.len().expect("a length") as usize;
        assert_eq!(written.len(), (flushed - flushed % (64 << 10)).max(6));
        assert_eq!(flushed, expected.len());
        let mut read = vec![0; flushed];
        f.file.read_exact_at(&mut read, 0).expect("read");
        assert_eq!(read, expected);
    }
    assert!(on_disk(&f).len() >= 64 << 10, "a write unit was filled");
    f.stepper.run().expect("committed");
    let after = f.disk.crash(1);
    Fixture::open(&after, options());
    assert_eq!(contents(&after, f.file.path()), Some(expected));
}

#[test]
fn writes_end_at_multiples_of_32_kib_while_half_of_the_ballast_is_used() {
    let written_beside = |others: usize| {
        let mut f = scaled_fixture(b"first ", 8);
        for n in 0..others {
            let path = PathBuf::from(format!("/data/wal/other/{n}/0.log"));
            let file = f.wal.file(path, Weak::<RecordingListener>::new());
            for (position, length) in [(0, 1), (1, 10 << 10)] {
                append(&f.wal, &file, position, &vec![1; length], position);
                while f.stepper.commit().expect("committed") {}
            }
        }
        for count in 0..4 {
            f.append(6 + count * 10_000, &[2; 10_000], count + 2);
            while f.stepper.commit().expect("committed") {}
        }
        on_disk(&f).len()
    };
    // Each of the others reserves 16 of the 512 KiB.
    assert_eq!((written_beside(8), written_beside(17)), (6, 32 << 10));
}
