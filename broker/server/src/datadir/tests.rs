//! Opening data directories: new, used, foreign and of other formats.

use chronik_base::io::disk::sim::{Operation, SimDisk};

use super::files::read;
use super::*;

const NODE: NodeId = NodeId::new(3);
const COPY: &str = "node.json.copy";

fn path() -> &'static Path {
    Path::new("/srv/data")
}

fn open_as(
    disk: &SimDisk,
    node: NodeId,
    cluster_id: Option<&str>,
) -> Result<DataDir, DataDirError> {
    // The first UUID would result in a cluster id that starts with a dash.
    let mut drawn = 0xfa_u128 << 120;
    let new_uuid = || {
        drawn += 1 << 120;
        Uuid::from_u128(drawn)
    };
    DataDir::open(Arc::new(disk.clone()), path(), node, cluster_id, new_uuid)
}

fn open(disk: &SimDisk) -> Result<DataDir, DataDirError> {
    open_as(disk, NODE, None)
}

fn used_as(disk: &SimDisk, cluster_id: Option<&str>) -> Result<DataDir, DataDirError> {
    let mut dir = open_as(disk, NODE, cluster_id)?;
    dir.begin_use(Durability::Fsync)?;
    Ok(dir)
}

fn used(disk: &SimDisk) -> Result<DataDir, DataDirError> {
    used_as(disk, None)
}

fn refusal(result: Result<DataDir, DataDirError>) -> String {
    result.err().expect("the directory is refused").to_string()
}

fn form(disk: &SimDisk) -> DataDir {
    form_as(disk, None)
}

fn form_as(disk: &SimDisk, cluster_id: Option<&str>) -> DataDir {
    let mut dir = used_as(disk, cluster_id).expect("a new directory");
    disk.create_dir_all(&dir.meta_dir()).expect("no faults");
    replace(disk, &dir.meta_dir(), "log", b"metadata").expect("no faults");
    dir.set_formed().expect("no faults");
    dir
}

#[test]
fn the_identity_is_born_once_and_survives_a_power_loss() {
    let disk = SimDisk::new();
    let dir = used(&disk).expect("a new directory");
    let born = dir.identity().clone();
    assert_eq!(born.cluster_id.len(), 22, "as Kafka writes UUIDs");
    drop(dir);
    let disk = disk.crash(1);
    let dir = open(&disk).expect("the same directory");
    assert_eq!(*dir.identity(), born);
    assert!(!dir.is_formed());
}

#[test]
fn a_folder_in_use_is_refused() {
    let disk = SimDisk::new();
    let dir = open(&disk).expect("a new directory");
    assert_eq!(
        refusal(open(&disk)),
        "the data directory /srv/data is in use by another process"
    );
    drop(dir);
    open(&disk).expect("free again");
}

#[test]
fn a_folder_keeps_the_first_format_until_it_is_raised() {
    let format = |disk: &SimDisk| {
        let text = read(disk, &path().join(IDENTITY_FILE)).expect("no faults");
        let file: serde_json::Value =
            serde_json::from_slice(&text.expect("written")).expect("JSON");
        file["format_version"].clone()
    };
    let disk = SimDisk::new();
    let identity = form(&disk).identity().clone();
    assert_eq!(format(&disk), 1);
    raise_format(&disk, path(), 2).expect("no faults");
    let disk = disk.crash(1);
    let dir = used(&disk).expect("its own");
    assert_eq!((dir.identity(), dir.is_formed()), (&identity, true));
    assert_eq!(format(&disk), 2);
    for raised_to in [3, 2] {
        raise_format(&disk, path(), raised_to).expect("no faults");
        assert_eq!(format(&disk), 3);
    }
}

#[test]
fn a_newer_format_is_refused_whatever_else_it_holds() {
    let disk = SimDisk::new();
    drop(used(&disk).expect("a new directory"));
    replace(
        &disk,
        path(),
        IDENTITY_FILE,
        br#"{"format_version": 8, "anything": []}"#,
    )
    .expect("no faults");
    let text = "the data directory /srv/data has format 8, written by a newer version; this one reads up to 7";
    assert_eq!(refusal(open(&disk)), text);
}

#[test]
fn a_folder_that_was_never_part_of_a_cluster_takes_the_ids_that_are_given() {
    let disk = SimDisk::new();
    let directory = used_as(&disk, Some("bleu"))
        .expect("a new directory")
        .identity()
        .directory;
    let mut dir =
        open_as(&disk, NodeId::new(4), Some("blue")).expect("it was never part of a cluster");
    dir.begin_use(Durability::Fsync).expect("no faults");
    let given = DataDirIdentity {
        cluster_id: "blue".to_owned(),
        node: NodeId::new(4),
        directory,
    };
    assert_eq!(*dir.identity(), given);
    drop(dir);
    assert_eq!(
        *open_as(&disk.crash(8), NodeId::new(4), None)
            .expect("its own")
            .identity(),
        given
    );
}

#[test]
fn a_folder_of_another_node_or_cluster_is_refused() {
    let disk = SimDisk::new();
    drop(form_as(&disk, Some("blue")));
    let text = "the data directory /srv/data belongs to node 3, not to node 4";
    assert_eq!(refusal(open_as(&disk, NodeId::new(4), None)), text);
    let text = "the data directory /srv/data belongs to cluster blue, not to cluster green";
    assert_eq!(refusal(open_as(&disk, NODE, Some("green"))), text);
    open_as(&disk, NODE, Some("blue")).expect("its own");
}

#[test]
fn a_formed_node_without_metadata_refuses_to_start() {
    let disk = SimDisk::new();
    let meta_dir = form(&disk).meta_dir();
    assert!(open(&disk).expect("whole").is_formed());
    disk.remove_dir_all(&meta_dir).expect("no faults");
    assert!(matches!(open(&disk), Err(DataDirError::NoMetadata(_))));
}

#[test]
fn data_without_an_identity_is_refused() {
    let disk = SimDisk::new();
    drop(form(&disk));
    for name in [IDENTITY_FILE, COPY] {
        disk.remove_file(&path().join(name)).expect("no faults");
    }
    assert!(matches!(open(&disk), Err(DataDirError::NoIdentity(_))));
    replace(&disk, path(), IDENTITY_FILE, b"{").expect("no faults");
    assert!(matches!(open(&disk), Err(DataDirError::Damaged { .. })));
}

#[test]
fn a_clean_shutdown_counts_for_one_start() {
    let disk = SimDisk::new();
    let dir = used(&disk).expect("a new directory");
    assert_eq!(dir.clean_shutdown(), None);
    dir.set_clean_shutdown(BrokerEpoch::new(17))
        .expect("no faults");
    drop(dir);
    assert_eq!(
        open(&disk.crash(2)).expect("its own").clean_shutdown(),
        Some(BrokerEpoch::new(17))
    );
    let disk = disk.kill();
    let mut dir = open(&disk).expect("its own");
    assert_eq!(dir.clean_shutdown(), Some(BrokerEpoch::new(17)));
    dir.begin_use(Durability::Fsync).expect("no faults");
    assert_eq!(
        open(&disk.crash(3)).expect("its own").clean_shutdown(),
        None,
        "this start may have crashed"
    );
}

#[test]
fn what_was_acknowledged_unflushed_may_be_lost_whatever_the_next_run_does() {
    let disk = SimDisk::new();
    let mut dir = open(&disk).expect("a new directory");
    dir.begin_use(Durability::Os).expect("no faults");
    assert!(!dir.acked_may_be_lost(), "there was nothing before");
    drop(dir);
    let disk = disk.crash(4);
    drop(used(&disk).expect("its own"));
    let disk = disk.crash(5);
    let mut dir = used(&disk).expect("its own");
    assert!(
        dir.acked_may_be_lost(),
        "the run between did not come so far as to tell anybody"
    );
    dir.set_flushed().expect("no faults");
    drop(dir);
    assert!(!open(&disk.crash(6)).expect("its own").acked_may_be_lost());
}

#[test]
fn a_clean_stop_loses_nothing_that_was_acknowledged() {
    let disk = SimDisk::new();
    let mut dir = open(&disk).expect("a new directory");
    dir.begin_use(Durability::Os).expect("no faults");
    dir.set_clean_shutdown(BrokerEpoch::new(17))
        .expect("no faults");
    drop(dir);
    let mut dir = open(&disk.crash(7)).expect("its own");
    dir.begin_use(Durability::Os).expect("no faults");
    assert!(!dir.acked_may_be_lost());
}

#[test]
fn a_start_that_fails_before_it_changes_anything_leaves_the_mark() {
    let disk = SimDisk::new();
    used(&disk)
        .expect("a new directory")
        .set_clean_shutdown(BrokerEpoch::new(17))
        .expect("no faults");
    drop(open(&disk).expect("its own"));
    assert_eq!(
        open(&disk).expect("its own").clean_shutdown(),
        Some(BrokerEpoch::new(17))
    );
}

#[test]
fn a_crash_at_any_point_of_the_first_start_leaves_a_folder_that_starts() {
    for point in 1.. {
        let disk = SimDisk::new();
        disk.crash_at(point);
        let finished = used(&disk).is_ok();
        for seed in 0..8 {
            used(&disk.crash(seed)).expect("whatever was written, the directory starts");
        }
        if finished {
            assert!(point > 10, "the crash points were passed");
            break;
        }
    }
}

#[test]
fn a_start_that_fails_before_it_uses_the_folder_leaves_none_that_it_made() {
    let disk = SimDisk::new();
    drop(open(&disk).expect("a new directory"));
    assert!(!disk.exists(path()).expect("no faults"), "nothing is left");
    disk.create_dir_all(path()).expect("no faults");
    drop(open(&disk).expect("an empty directory"));
    assert!(
        disk.exists(path()).expect("no faults"),
        "it was there before"
    );
    assert!(
        !disk.exists(&path().join(IDENTITY_FILE)).expect("no faults"),
        "and is anybody's"
    );
    drop(used(&disk).expect("an empty directory"));
    assert!(
        disk.exists(&path().join(IDENTITY_FILE)).expect("no faults"),
        "now it is this node's"
    );
}

#[test]
fn a_refused_start_removes_nothing_of_the_folder_that_another_uses() {
    let disk = SimDisk::new();
    let _used = open(&disk).expect("a new directory");
    assert!(matches!(open(&disk), Err(DataDirError::InUse(_))));
    assert!(disk.exists(&path().join(LOCK_FILE)).expect("no faults"));
}

fn contents(disk: &SimDisk, name: &str) -> Vec<u8> {
    let found = read(disk, &path().join(name)).expect("no faults");
    found.expect("it exists")
}

/// The bytes with each bit flipped in turn, cut at each length, and zeroed.
fn damaged_versions(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let flipped = (0..bytes.len() * 8).map(|bit| {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        flipped
    });
    let cut = (0..bytes.len()).map(|length| bytes[..length].to_vec());
    flipped.chain(cut).chain([vec![0; bytes.len()]])
}

#[test]
fn a_damaged_identity_is_replaced_by_its_copy() {
    let disk = SimDisk::new();
    let identity = form(&disk).identity().clone();
    raise_format(&disk, path(), FORMAT_VERSION).expect("no faults");
    let intact = contents(&disk, IDENTITY_FILE);
    for name in [IDENTITY_FILE, COPY] {
        for damaged in damaged_versions(&intact).map(Some).chain([None]) {
            match &damaged {
                Some(bytes) => replace(&disk, path(), name, bytes).expect("no faults"),
                None => disk.remove_file(&path().join(name)).expect("no faults"),
            }
            let dir = used(&disk).expect("one of the two is intact");
            assert_eq!((dir.identity(), dir.is_formed()), (&identity, true));
            assert_eq!(contents(&disk, name), intact, "{damaged:?}");
        }
    }
    disk.fail(Operation::Read, IDENTITY_FILE, 1, 5);
    assert_eq!(*used(&disk).expect("the copy is read").identity(), identity);
}

#[test]
fn an_identity_that_an_earlier_release_has_written_replaces_the_copy() {
    let disk = SimDisk::new();
    drop(form(&disk));
    let mut json: serde_json::Map<_, _> =
        serde_json::from_slice(&contents(&disk, IDENTITY_FILE)).expect("JSON");
    json.remove("checksum").expect("it has one");
    json["format_version"] = 3.into();
    let rewritten = serde_json::to_vec(&json).expect("JSON");
    replace(&disk, path(), IDENTITY_FILE, &rewritten).expect("no faults");
    assert_eq!(findings_of(&disk, IDENTITY_FILE), 0);
    drop(used(&disk).expect("its own"));
    disk.remove_file(&path().join(IDENTITY_FILE))
        .expect("no faults");
    assert_eq!(
        identity::read_format(&disk, path()).expect("the copy"),
        Some(3)
    );
}

#[test]
fn the_copy_does_not_give_an_emptied_folder_its_old_id() {
    let disk = SimDisk::new();
    let old = form(&disk).identity().directory;
    disk.remove_dir_all(&path().join(WAL_DIR))
        .expect("no faults");
    disk.remove_file(&path().join(IDENTITY_FILE))
        .expect("no faults");
    let dir = DataDir::open(Arc::new(disk), path(), NODE, None, Uuid::new_v4).expect("empty");
    assert!(!dir.is_formed() && dir.identity().directory != old);
}

#[test]
fn a_damaged_mark_counts_as_a_crash_and_never_as_another_epoch() {
    let disk = SimDisk::new();
    let epoch = BrokerEpoch::new(170);
    let written = form(&disk).set_clean_shutdown(epoch);
    written.expect("no faults");
    let intact = contents(&disk, CLEAN_SHUTDOWN_FILE);
    let text = String::from_utf8(intact.clone()).expect("text");
    assert_eq!(text.trim(), "170", "as earlier releases read it");
    for damaged in damaged_versions(&intact) {
        replace(&disk, path(), CLEAN_SHUTDOWN_FILE, &damaged).expect("no faults");
        let expected = (damaged == b"170\n").then_some(epoch);
        let findings = findings_of(&disk, CLEAN_SHUTDOWN_FILE);
        assert_eq!(findings == 0, expected.is_some(), "{damaged:?}");
        assert_eq!(used(&disk).expect("its own").clean_shutdown(), expected);
    }
    replace(&disk, path(), CLEAN_SHUTDOWN_FILE, &intact).expect("no faults");
    disk.fail(Operation::Read, CLEAN_SHUTDOWN_FILE, 1, 5);
    assert_eq!(used(&disk).expect("its own").clean_shutdown(), None);
    assert_eq!(open(&disk).expect("its own").clean_shutdown(), None);
}

#[test]
fn a_file_that_may_not_be_read_is_unchecked_and_not_damaged() {
    use chronik_core::log::offline_check::FindingKind;
    const EACCES: i32 = 13;
    let disk = SimDisk::new();
    drop(form(&disk));
    let name = "replica-dirs.json";
    replace(&disk, path(), name, b"{}").expect("no faults");
    // A read that fails is repeated once.
    disk.fail(Operation::Read, name, 1, EACCES);
    disk.fail(Operation::Read, name, 2, EACCES);
    let findings = verify_node_files(&disk, path());
    let finding = findings.iter().find(|it| it.path.ends_with(name));
    assert_eq!(finding.map(|it| it.kind), Some(FindingKind::Unchecked));
}

fn findings_of(disk: &SimDisk, file: &str) -> usize {
    let findings = verify_node_files(disk, path());
    findings.iter().filter(|it| it.path.ends_with(file)).count()
}
