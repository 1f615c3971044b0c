//! What every platform must do. On Linux, each test runs with Linux's calls and with the portable ones.

use super::*;
use crate::io::disk::aligned::AlignedBuffer;

fn disks() -> [&'static dyn Disk; 2] {
    [&RealDisk, &PortableDisk]
}

#[test]
fn vectored_writes_of_any_number_of_parts_arrive_whole() {
    for disk in disks() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = disk
            .open(&folder.path().join("f"), OpenMode::CreateNew)
            .expect("made");
        let parts: Vec<Vec<u8>> = (0..3000_u32)
            .map(|n| vec![n as u8; (n % 7) as usize])
            .collect();
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        file.write_all_at(&slices, 5).expect("written");
        let expected: Vec<u8> = std::iter::repeat_n(0, 5).chain(parts.concat()).collect();
        let mut read = vec![0; expected.len()];
        file.read_exact_at(&mut read, 0).expect("read");
        assert_eq!(read, expected);
        assert_eq!(file.len().expect("length"), expected.len() as u64);
        let end = file
            .read_exact_at(&mut [0; 8], expected.len() as u64 - 4)
            .expect_err("beyond the end");
        assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
    }
}

#[test]
fn a_file_keeps_the_time_that_is_set_until_it_is_changed() {
    for disk in disks() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = disk
            .open(&folder.path().join("f"), OpenMode::CreateNew)
            .expect("made");
        let written_ms = file.modified_ms().expect("read");
        file.set_modified_ms(1_234_567).expect("set");
        assert_eq!(file.modified_ms().expect("read"), 1_234_567);
        file.write_all_at(&[IoSlice::new(b"a")], 0)
            .expect("written");
        assert!(file.modified_ms().expect("read") >= written_ms);
    }
}

#[test]
fn a_direct_file_takes_whole_blocks_and_reads_them_back_through_the_cache_too() {
    for disk in disks() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("f");
        let missing = disk
            .open(&path, OpenMode::Direct)
            .err()
            .expect("it must exist");
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
        let cached = disk.open(&path, OpenMode::CreateNew).expect("made");
        cached
            .write_all_at(&[IoSlice::new(&[1; 12288])], 0)
            .and_then(|()| cached.sync_all())
            .expect("written");
        let direct = disk.open(&path, OpenMode::Direct).expect("opened");
        let mut memory = AlignedBuffer::default();
        let block = memory.gather(std::iter::once([2; 4000].as_slice()));
        direct
            .write_all_at(&[IoSlice::new(block)], 4096)
            .and_then(|()| direct.sync_data())
            .expect("written");
        let mut read = vec![9; 12288];
        cached.read_exact_at(&mut read, 0).expect("read");
        assert_eq!(
            read,
            [vec![1; 4096], vec![2; 4000], vec![0; 96], vec![1; 4096]].concat()
        );
    }
}

#[test]
fn a_lock_is_held_until_its_guard_goes() {
    let _no_children = crate::io::process::SPAWN_LOCK.lock();
    for disk in disks() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("lock");
        let guard = disk.lock(&path).expect("the first gets it");
        let refused = disk.lock(&path).err().expect("the second does not");
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
        drop(guard);
        drop(disk.lock(&path).expect("free again"));
    }
}

#[test]
fn a_file_that_was_removed_is_known_from_the_one_that_has_its_name() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("lock");
    let removed = File::create(&path).expect("made");
    assert!(has_path(&removed, &path).expect("looked"));
    fs::remove_file(&path).expect("removed");
    assert!(!has_path(&removed, &path).expect("looked"));
    let named = File::create(&path).expect("made");
    assert!(
        !has_path(&removed, &path).expect("looked") && has_path(&named, &path).expect("looked")
    );
}

#[test]
fn folders_are_listed_synced_and_removed() {
    for disk in disks() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let nested = folder.path().join("a/b");
        disk.create_dir_all(&nested).expect("made");
        disk.open(&nested.join("x"), OpenMode::Create)
            .expect("made");
        disk.rename(&nested.join("x"), &nested.join("y"))
            .expect("renamed");
        assert_eq!(
            disk.list(&nested).expect("listed"),
            [DirEntry {
                name: "y".into(),
                is_dir: false
            }]
        );
        disk.sync_dir(&nested).expect("synced");
        disk.sync_filesystem(&nested).expect("synced");
        assert!(disk.free_bytes(&nested).expect("known") > 0);
        let filled = disk.remove_dir(&nested).expect_err("it has a file");
        assert_eq!(filled.kind(), io::ErrorKind::DirectoryNotEmpty);
        let file = disk.list(&nested.join("y")).expect_err("it is a file");
        assert_eq!(file.kind(), io::ErrorKind::NotADirectory);
        disk.remove_dir_all(&folder.path().join("a"))
            .expect("removed");
        assert!(!disk.exists(&nested).expect("known"));
        let missing = disk
            .open(&nested.join("y"), OpenMode::Read)
            .err()
            .expect("gone");
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }
}

#[test]
fn a_tree_is_synced_without_following_links_and_must_exist() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let nested = root.path().join("topic/0");
    fs::create_dir_all(&nested).expect("made");
    fs::write(nested.join("0.log"), "a").expect("written");
    std::os::unix::fs::symlink(root.path(), nested.join("loop")).expect("linked");
    sync_tree(root.path()).expect("synced");
    let missing = sync_tree(&root.path().join("missing")).expect_err("it is missing");
    assert_eq!(missing.kind(), io::ErrorKind::NotFound);
}

#[test]
fn loading_and_evicting_change_no_data() {
    for disk in disks() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("f");
        fs::write(&path, "abc").expect("written");
        let file = disk.open(&path, OpenMode::Write).expect("there");
        file.evict_before(4096).expect("evicted");
        file.load(1, 4096).expect("loaded");
        let mut read = [0; 3];
        file.read_exact_at(&mut read, 0).expect("read");
        assert_eq!(&read, b"abc");
    }
}
