//! Tests that reads from the page cache wait for no other thread's disk operation.

use std::io::ErrorKind;

use chronik_base::io::disk::ReadAt as _;
use chronik_base::io::disk::sim::Operation;

use super::*;

/// Blocks the first such operation of `work` on the file, and calls `read` meanwhile. The disk panics
/// if `read` does not return.
fn while_blocked(
    f: &mut Fixture,
    operation: Operation,
    work: impl FnOnce(&mut Stepper) + Send,
    read: impl FnOnce(&WalFile),
) {
    std::thread::scope(|threads| {
        let blocked = f.disk.block(operation, FILE);
        let stepper = &mut f.stepper;
        threads.spawn(move || work(stepper));
        blocked.wait_until_reached();
        read(&f.file);
    });
}

fn read_cached(file: &WalFile, position: u64, len: usize) -> Result<Vec<u8>, ErrorKind> {
    let mut bytes = vec![0; len];
    let read = file.read_cached_at(&mut bytes, position);
    bytes.truncate(read.map_err(|error| error.kind())?);
    Ok(bytes)
}

#[test]
fn a_blocked_write_holds_up_no_read_of_written_or_deferred_bytes() {
    let options = WalOptions {
        deferred_bytes: 64 << 10,
        ..options()
    };
    let mut f = Fixture::open(&SimDisk::new(), options);
    // The reserve file is created once the journal is in use.
    let (mut end, mut token) = (0, 0);
    let mut append_deferred = |f: &mut Fixture| loop {
        token += 1;
        f.append(end, &[7; 100], token);
        end += 100;
        f.stepper.run().expect("committed");
        if f.file.deferred_from().is_some() {
            break (end, token);
        }
        assert!(token < 10_000, "nothing is deferred");
    };
    let read_both = |end: u64| {
        move |file: &WalFile| {
            assert!(file.deferred_from().is_some());
            assert_eq!(read_cached(file, 0, 100), Ok(vec![7; 100]));
            assert_eq!(read_cached(file, end - 100, 100), Ok(vec![7; 100]));
        }
    };
    let (end, _) = append_deferred(&mut f);
    let sync = |stepper: &mut Stepper| stepper.sync_all().expect("synced");
    while_blocked(&mut f, Operation::Write, sync, read_both(end));

    let (end, token) = append_deferred(&mut f);
    f.append(end, &vec![8; 64 << 10], token + 1);
    let commit = |stepper: &mut Stepper| stepper.run().expect("committed");
    while_blocked(&mut f, Operation::Write, commit, read_both(end));
    assert_eq!(read_cached(&f.file, end - 1, 2), Ok(vec![7, 8]));
}

#[test]
fn a_blocked_open_holds_up_no_read() {
    let mut f = Fixture::open(&SimDisk::new(), options());
    f.append(0, b"a", 1);
    let commit = |stepper: &mut Stepper| stepper.run().expect("committed");
    while_blocked(&mut f, Operation::Create, commit, |file| {
        assert_eq!(read_cached(file, 0, 1), Err(ErrorKind::WouldBlock));
    });
}

#[test]
fn a_cached_read_opens_no_file_whose_path_is_not_in_memory() {
    let mut f = Fixture::open(&SimDisk::new(), options());
    f.append(0, b"a", 1);
    f.stepper.retire(&f.file).expect("it is closed");
    f.disk.set_cold(true);
    assert_eq!(read_cached(&f.file, 0, 1), Err(ErrorKind::WouldBlock));
    assert!(f.file.handle_if_open().is_none());
    f.disk.set_cold(false);
    assert_eq!(read_cached(&f.file, 0, 1), Ok(b"a".to_vec()));
}
