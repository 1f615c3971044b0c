//! Several data directories: placement, failures, and moves.

use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_base::io::clock::SystemClock;
use chronik_base::io::disk::Disk as _;
use chronik_base::io::disk::sim::{Damage, Operation, SimDisk};
use chronik_base::testing::short_or_long;
use uuid::Uuid;

use super::*;
use crate::log::{
    Assignments, CopyStep, DirState, DirStatus, LogCopy, LogDir, LogDirs, MoveError, NodeLogState,
};
use crate::wal::WalRunMode;

/// A directory's id, and its disk unless that is unreadable.
type Mount = (u128, Option<SimDisk>);

fn path() -> PathBuf {
    PathBuf::from("data")
}

/// The first directory has the metadata.
fn path_of(at: usize) -> PathBuf {
    if at == 0 {
        path()
    } else {
        format!("data{at}").into()
    }
}

fn mounts(disks: &[SimDisk]) -> Vec<Mount> {
    (1..).zip(disks.iter().cloned().map(Some)).collect()
}

fn new_disks(count: usize) -> Vec<SimDisk> {
    (0..count).map(|_| SimDisk::new()).collect()
}

fn after_power_loss(disks: &[SimDisk], seed: u64) -> Vec<SimDisk> {
    disks.iter().map(|disk| disk.crash(seed)).collect()
}

fn open_dirs(mounts: Vec<Mount>) -> Arc<LogDirs> {
    let node = NodeLogState::default();
    let assignments =
        Assignments::load(mounts[0].1.as_ref().expect("mounted"), &path()).expect("readable");
    let open = |(at, (id, disk)): (usize, Mount)| {
        let (id, path, status) = (Uuid::from_u128(id), path_of(at), DirStatus::new(&node));
        let Some(disk) = disk.map(Arc::new) else {
            status.fail(&path, &"unreadable");
            return LogDir::failed(Some(id), path, status);
        };
        let journal = path.join("wal/__commit");
        let wal = GroupCommitWal::open_with(
            disk.clone(),
            journal,
            wal_options(),
            WalRunMode::Threads,
            Box::new(|_| {}),
        );
        let (wal, clock) = (wal.expect("opens"), Arc::new(SystemClock::start()));
        let logs = LogManager::open(
            disk,
            path.clone(),
            wal,
            clock,
            manager_options(),
            false,
            status,
        );
        LogDir::open(id, path, &logs.expect("opens")).expect("opens")
    };
    LogDirs::new(
        mounts.into_iter().enumerate().map(open).collect(),
        assignments,
    )
}

fn start(disks: &[SimDisk]) -> Arc<LogDirs> {
    let dirs = open_dirs(mounts(disks));
    dirs.use_all_dirs().expect("saved");
    dirs
}

fn open(dirs: &LogDirs, id: TopicPartition) -> Result<Arc<Log>, LogError> {
    let config = LogConfig {
        retention_ms: None,
        ..small_segments()
    };
    dirs.open_or_create(&"topic".into(), id, Arc::new(config))
}

fn create_in(dirs: &LogDirs, id: TopicPartition, at: usize) -> Arc<Log> {
    assert_eq!(
        dirs.request_move(id, &path_of(at)),
        Err(MoveError::NoReplica)
    );
    dirs.place(&[id]);
    let log = open(dirs, id).expect("created");
    assert_eq!(index(dirs, id), at);
    log
}

fn index(dirs: &LogDirs, id: TopicPartition) -> usize {
    let dir = dirs.dir_of(&id).expect("not lost");
    dirs.dirs()
        .iter()
        .position(|it| Arc::ptr_eq(it, dir))
        .expect("one of them")
}

/// Appends `count` records of an idempotent producer, and waits until they are committed.
fn write(log: &Log, count: usize) -> Result<(), LogError> {
    for _ in 0..count {
        let sequence = log.offsets().log_end.get() as i32;
        append(log, idempotent_batch(sequence), 0).map_err(|_| WalError::Ended)?;
    }
    log.context().wal.sync_all()?;
    log.advance_high_watermark(log.offsets().flushed_end);
    Ok(())
}

fn catch_up(dirs: &LogDirs, copy: &mut LogCopy) -> Result<(), LogError> {
    while matches!(dirs.continue_move(copy, 1500)?, CopyStep::Copied(_)) {}
    Ok(())
}

fn begin(dirs: &LogDirs, to: usize) -> Result<LogCopy, LogError> {
    dirs.request_move(id(1, 0), &path_of(to)).expect("accepted");
    assert_eq!(dirs.next_move(), Some(id(1, 0)));
    Ok(dirs.begin_move(&id(1, 0))?.expect("wanted"))
}

fn finish(dirs: &LogDirs, copy: LogCopy) -> Result<Arc<Log>, LogError> {
    dirs.finish_move(copy)?;
    let log = open(dirs, id(1, 0))?;
    dirs.remove_leftovers()?;
    Ok(log)
}

fn logs_in_each(dirs: &LogDirs) -> Vec<usize> {
    let count = |dir: &Arc<LogDir>| dir.logs().map_or(0, |logs| logs.logs().len());
    dirs.dirs().iter().map(count).collect()
}

fn create_twelve(dirs: &LogDirs, topic: u8) {
    let ids: Vec<_> = (0..12).map(|partition| id(topic, partition)).collect();
    dirs.place(&ids);
    for id in ids {
        let name = format!("topic-{topic}").into();
        dirs.open_or_create(&name, id, Arc::default())
            .expect("created");
    }
}

#[test]
fn a_move_keeps_the_log_start_of_a_tiered_log_whose_segments_go_meanwhile() {
    let disks = new_disks(2);
    let dirs = start(&disks);
    dirs.raise_format(4).expect("raised");
    dirs.set_has_topic_settings();
    dirs.set_remote_policy(owner());
    let log = create_in(&dirs, id(1, 0), 0);
    log.set_config(Arc::new(tiered()));
    write(&log, 60).expect("written");
    upload_to(&log, 7);
    dirs.dirs()[0].maintain().expect("maintained");
    let mut copy = begin(&dirs, 1).expect("begun");
    catch_up(&dirs, &mut copy).expect("copied");
    upload_to(&log, 30);
    dirs.dirs()[0].maintain().expect("maintained");
    dirs.finish_move(copy).expect("moved");
    dirs.save().expect("saved");
    let has_file = disks[1].exists(&path_of(1).join("wal/topic/0/local-start"));
    assert!(has_file.expect("readable"));
    let dirs = start(&after_power_loss(&disks, 1));
    let moved = dirs.open_or_create(&"topic".into(), id(1, 0), Arc::new(tiered()));
    let moved = moved.expect("opened");
    assert_eq!(index(&dirs, id(1, 0)), 1);
    let offsets = moved.offsets();
    assert_eq!(
        (offsets.log_start, offsets.local_start),
        (offset(0), offset(28))
    );
    assert_eq!(moved.epoch_at(offset(0)), Some(LeaderEpoch::new(0)));
    moved
        .truncate_to(offset(28), TruncationReason::Recopy)
        .expect("truncated");
    assert_eq!(moved.producers()[0].last_sequence, 27);
}

#[test]
fn new_replicas_are_spread_by_free_space_once_all_directories_may_be_used() {
    let disks = new_disks(2);
    let dirs = open_dirs(mounts(&disks));
    create_twelve(&dirs, 1);
    assert_eq!(logs_in_each(&dirs), [12, 0]);
    assert_eq!(
        dirs.request_move(id(1, 0), &path_of(1)),
        Err(MoveError::ClusterVersionTooOld)
    );
    dirs.use_all_dirs().expect("saved");
    create_twelve(&dirs, 2);
    assert_eq!(logs_in_each(&dirs), [18, 6]);
    disks[0].set_capacity(Some(1 << 30));
    dirs.dirs()[0].maintain().expect("maintained");
    create_twelve(&dirs, 3);
    assert_eq!(logs_in_each(&dirs), [18, 18]);
}

#[test]
fn a_node_with_one_directory_writes_no_assignments() {
    let disks = new_disks(1);
    let dirs = start(&disks);
    create_twelve(&dirs, 1);
    dirs.delete(&id(1, 0), RemovalReason::TopicDeleted)
        .expect("deleted");
    dirs.save().expect("nothing to save");
    assert!(
        !disks[0]
            .exists(&path().join("replica-dirs.json"))
            .expect("readable")
    );
}

#[test]
fn an_offline_replica_is_not_created_elsewhere_and_a_lost_one_only_when_it_is_placed() {
    let disks = new_disks(2);
    write(&create_in(&start(&disks), id(1, 0), 1), 5).expect("written");
    let disks = after_power_loss(&disks, 1);
    let is_refused = |dirs: &LogDirs| matches!(open(dirs, id(1, 0)), Err(LogError::DirOffline(_)));

    let dirs = open_dirs(vec![(1, Some(disks[0].clone())), (2, None)]);
    dirs.place(&[id(1, 0)]);
    assert!(is_refused(&dirs) && dirs.lost_replicas().is_empty());
    assert_eq!(dirs.offline_replicas(), [id(1, 0)]);
    drop(dirs);

    let replaced = || open_dirs(vec![(1, Some(disks[0].clone())), (9, Some(SimDisk::new()))]);
    let dirs = replaced();
    dirs.use_all_dirs().expect("saved");
    assert!(is_refused(&dirs) && dirs.offline_replicas().is_empty());
    assert_eq!(dirs.lost_replicas(), [(id(1, 0), Uuid::from_u128(2))]);
    drop(dirs);
    assert_eq!(
        values(&open(&start(&disks), id(1, 0)).expect("back")).len(),
        5
    );

    let dirs = replaced();
    write(&create_in(&dirs, id(1, 0), 0), 1).expect("written");
    drop(dirs);
    // The old disk returns too late. Its log may be the only copy of some records.
    let dirs = start(&disks);
    dirs.remove_leftovers().expect("removed");
    assert_eq!(values(&open(&dirs, id(1, 0)).expect("open")).len(), 1);
    assert_eq!(
        disks[1]
            .list(Path::new("data1/stray/topic"))
            .expect("set aside")
            .len(),
        1
    );
}

#[test]
fn the_source_of_a_move_replaces_a_lost_target_only_when_the_replica_is_placed() {
    for is_placed in [false, true] {
        let disks = new_disks(3);
        let dirs = start(&disks);
        write(&create_in(&dirs, id(1, 0), 1), 5).expect("written");
        let mut copy = begin(&dirs, 2).expect("begun");
        catch_up(&dirs, &mut copy).expect("copied");
        dirs.finish_move(copy).expect("moved");
        // The log in the source is not deleted, as if its directory had stalled.
        write(&open(&dirs, id(1, 0)).expect("open"), 3).expect("written");
        let disks = after_power_loss(&disks, 1);

        let mut replaced = mounts(&disks);
        replaced[2] = (9, Some(SimDisk::new()));
        let mut dirs = open_dirs(replaced);
        dirs.use_all_dirs().expect("saved");
        if is_placed {
            dirs.place(&[id(1, 0)]);
        } else {
            drop(dirs);
            dirs = start(&disks);
        }
        let count = values(&open(&dirs, id(1, 0)).expect("open")).len();
        assert_eq!(count, if is_placed { 5 } else { 8 });
    }
}

#[test]
fn a_replica_is_deleted_while_the_end_of_its_move_waits_for_the_target() {
    let disks = new_disks(2);
    let dirs = start(&disks);
    let log = create_in(&dirs, id(1, 0), 0);
    write(&log, 5).expect("written");
    let mut copy = begin(&dirs, 1).expect("begun");
    catch_up(&dirs, &mut copy).expect("copied");
    std::thread::scope(|threads| {
        let blocked = disks[1].block(Operation::SyncDir, "future");
        threads.spawn(|| dirs.finish_move(copy).expect("ended"));
        blocked.wait_until_reached();
        dirs.delete(&id(1, 0), RemovalReason::TopicDeleted)
            .expect("deleted");
    });
    dirs.remove_leftovers().expect("removed");
    assert_eq!(logs_in_each(&dirs), [0, 0]);
}

#[test]
fn an_error_takes_a_further_directory_offline_and_ends_the_node_in_the_first() {
    let disks = new_disks(2);
    let dirs = start(&disks);
    let logs = [0, 1].map(|at| create_in(&dirs, id(1, at as i32), at));
    for (disk, log) in disks.iter().zip(&logs) {
        write(log, 1).expect("written");
        disk.fail(Operation::Rename, "log-checkpoint", 1, EIO);
    }
    dirs.dirs()[1].maintain().expect("the error is not fatal");
    assert_eq!(dirs.offline_replicas(), [id(1, 1)]);
    assert_eq!(
        append(&logs[1], batch(&["a"]), 0),
        Err(AppendError::DiskFull)
    );
    write(&logs[0], 1).expect("written");
    create_twelve(&dirs, 2);
    assert_eq!(logs_in_each(&dirs), [13, 1]);
    assert!(dirs.dirs()[0].maintain().is_err());
}

#[test]
fn a_deletion_does_not_wait_for_a_directory_that_has_stalled_and_is_made_up_for() {
    let disks = new_disks(2);
    let dirs = start(&disks);
    write(&create_in(&dirs, id(1, 0), 1), 1).expect("written");
    let (blocked, status) = (
        disks[1].block(Operation::Rename, ".deleted"),
        dirs.dirs()[1].status(),
    );
    std::thread::scope(|scope| {
        let deletion = scope.spawn(|| dirs.delete(&id(1, 0), RemovalReason::TopicDeleted));
        blocked.wait_until_reached();
        status.set(DirState::Stalled);
        deletion.join().expect("no panic").expect("postponed");
    });
    drop(blocked);
    status.set(DirState::Online);
    dirs.remove_leftovers().expect("removed");
    assert_eq!(logs_in_each(&dirs), [0, 0]);
}

/// Moves a log while it gets records. `acked` counts those that were reported as durable.
fn move_under_load(dirs: &LogDirs, to: usize, acked: &mut usize) -> Result<(), LogError> {
    let mut write = |log: &Log, count| write(log, count).map(|()| *acked += count);
    let log = open(dirs, id(1, 0))?;
    let mut copy = begin(dirs, to)?;
    dirs.continue_move(&mut copy, 1500)?;
    write(&log, 10)?;
    catch_up(dirs, &mut copy)?;
    write(&log, 2)?;
    write(&*finish(dirs, copy)?, 3)
}

#[test]
fn a_move_loses_nothing_whenever_a_disk_fails_and_the_power_with_it() {
    let mut crashes = 0;
    for (from, to, failing) in [
        (0, 1, 0),
        (0, 1, 1),
        (1, 0, 0),
        (1, 0, 1),
        (1, 2, 0),
        (1, 2, 1),
        (1, 2, 2),
    ] {
        for (step, round) in
            (1..).flat_map(|step| (0..short_or_long(1, 10)).map(move |round| (step, round)))
        {
            let disks = new_disks(1 + from.max(to));
            let (dirs, mut acked) = (start(&disks), 50);
            write(&create_in(&dirs, id(1, 0), from), acked).expect("written");
            disks[failing].crash_at(step);
            let moved = move_under_load(&dirs, to, &mut acked);
            let has_crashed = disks[failing].has_crashed();
            let dirs = start(&after_power_loss(&disks, step * 10 + round));
            dirs.remove_leftovers().expect("removed");
            let case = format!("{from} to {to}, disk {failing} at {step}: {moved:?}");
            let log = open(&dirs, id(1, 0)).expect("open");
            let count = values(&log).len();
            assert!(count >= acked, "{count} of {acked}; {case}");
            assert_eq!(logs_in_each(&dirs).iter().sum::<usize>(), 1, "{case}");
            let retry = append(&log, idempotent_batch(count as i32 - 1), 0);
            assert!(retry.expect("accepted").duplicate, "{case}");
            if !has_crashed {
                assert!(moved.is_ok() && index(&dirs, id(1, 0)) == to, "{case}");
                break;
            }
            crashes += 1;
        }
    }
    assert!(crashes > 200, "{crashes}");
}

#[test]
fn a_copy_follows_truncation_and_retention_and_a_move_resumes_after_a_restart() {
    let disks = new_disks(2);
    let dirs = start(&disks);
    write(&create_in(&dirs, id(1, 0), 0), 100).expect("written");
    let unfinished = begin(&dirs, 1).expect("begun");
    let disks = after_power_loss(&disks, 0);
    drop(unfinished);

    let dirs = start(&disks);
    let log = open(&dirs, id(1, 0)).expect("open");
    assert_eq!(dirs.future_replicas()[0].lag, 100);
    let mut copy = dirs
        .begin_move(&id(1, 0))
        .expect("begun")
        .expect("still wanted");
    catch_up(&dirs, &mut copy).expect("copied");
    log.truncate_to(offset(60), TruncationReason::Recopy)
        .expect("truncated");
    for _ in 0..60 {
        append(&log, batch(&["other"]), 1).expect("appended");
    }
    log.context().wal.sync_all().expect("synced");
    log.advance_high_watermark(offset(110));
    log.delete_records(offset(40)).expect("deleted");
    dirs.dirs()[0].maintain().expect("maintained");
    log.delete_records(offset(45)).expect("deleted");
    let before = (read_all(&log), log.offsets(), log.epochs_below(offset(120)));
    let moved = finish(&dirs, copy).expect("moved");
    assert_eq!(
        (
            read_all(&moved),
            moved.offsets(),
            moved.epochs_below(offset(120))
        ),
        before
    );
    assert_eq!(logs_in_each(&dirs), [0, 1]);
    assert!(dirs.future_replicas().is_empty());
}

#[test]
fn a_move_that_is_cancelled_or_finds_no_room_leaves_nothing_behind() {
    let disks = new_disks(2);
    let dirs = start(&disks);
    write(&create_in(&dirs, id(1, 0), 0), 100).expect("written");
    let mut copy = begin(&dirs, 1).expect("begun");
    catch_up(&dirs, &mut copy).expect("copied");
    dirs.request_move(id(1, 0), &path()).expect("cancelled");
    assert_eq!(
        dirs.continue_move(&mut copy, 1).expect("no error"),
        CopyStep::Cancelled
    );
    assert_eq!(values(&finish(&dirs, copy).expect("open")).len(), 100);
    disks[1].set_capacity(Some(disks[1].used() + 1000));
    assert!(begin(&dirs, 1).err().expect("no room").is_retriable());
    dirs.dirs()[1].maintain().expect("maintained");
    assert_eq!(
        disks[1].list(Path::new("data1/future")).expect("readable"),
        []
    );
    assert_eq!(logs_in_each(&dirs), [1, 0]);
}

#[test]
fn a_missing_log_that_cannot_be_restored_at_the_start_does_not_begin_again_as_empty() {
    let disks = new_disks(2);
    let dirs = start(&disks);
    write(&create_in(&dirs, id(1, 0), 0), 5).expect("written");
    dirs.dirs()[0].close().expect("closed");
    let disks = after_power_loss(&disks, 1);
    disks[0].damage(folder(), &Damage::Delete).expect("deleted");
    let dirs = start(&disks);
    let fill_disk = || disks[0].fail(Operation::Create, "wal/topic", 1, background::ENOSPC);
    fill_disk();
    dirs.restore_missing(|_| Some("topic".into()))
        .expect("postponed");
    let preferred = dirs.request_move(id(1, 0), &path_of(1));
    assert_eq!(preferred, Err(MoveError::NoReplica));
    dirs.place(&[id(1, 0)]);
    dirs.finish_start();
    fill_disk();
    assert!(open(&dirs, id(1, 0)).is_err_and(|error| error.is_retriable()));
    let log = open(&dirs, id(1, 0)).expect("restored");
    let lost = offset(0)..offset(5);
    assert_eq!(log.damage().ranges, std::slice::from_ref(&lost));
}

#[test]
fn records_that_were_written_to_a_deleted_directory_are_kept() {
    let disks = new_disks(1);
    let dirs = start(&disks);
    write(&create_in(&dirs, id(1, 0), 0), 5).expect("written");
    dirs.dirs()[0].close().expect("closed");
    let disks = after_power_loss(&disks, 1);
    let dirs = start(&disks);
    let log = open(&dirs, id(1, 0)).expect("opened");
    for sequence in 5..10 {
        append(&log, idempotent_batch(sequence), 0).expect("appended");
    }
    let deadline = std::time::Instant::now() + std::time::Duration::from_mins(1);
    while log.offsets().flushed_end < offset(10) {
        assert!(std::time::Instant::now() < deadline, "the journal has them");
        std::thread::yield_now();
    }
    disks[0].damage(folder(), &Damage::Delete).expect("deleted");
    let dirs = start(&after_power_loss(&disks, 1));
    dirs.restore_missing(|_| Some("topic".into()))
        .expect("restored");
    let log = open(&dirs, id(1, 0)).expect("opened");
    log.survey_suspects().expect("no faults");
    let lost = offset(0)..offset(5);
    assert_eq!(log.offsets().log_end, offset(10));
    assert_eq!(log.damage().ranges, std::slice::from_ref(&lost));
    assert_eq!(log.end_state(), crate::log::EndState::MayLackEnd);
}

#[test]
fn a_move_does_not_forget_damage() {
    for is_repaired in [true, false] {
        let disks = new_disks(2);
        let dirs = start(&disks);
        let log = create_in(&dirs, id(1, 0), 0);
        write(&log, 60).expect("written");
        let intact = log.read_piece(offset(0), 1).expect("intact");
        let first = crate::log::files::segment_path(folder(), offset(0));
        let flipped = disks[0].damage(&first, &Damage::FlipBit(65 * 8));
        flipped.expect("damaged");
        let mut copy = begin(&dirs, 1).expect("begun");
        catch_up(&dirs, &mut copy).expect("copied");
        log.suspect_offsets(&(offset(0)..offset(1)));
        log.survey_suspects().expect("surveyed");
        if is_repaired {
            let hole = log.segment_holes().remove(0).holes.remove(0);
            assert!(log.patch(offset(0), &hole, &[intact]).expect("patched"));
            log.update_damage();
            assert_eq!(values(&finish(&dirs, copy).expect("moved")).len(), 60);
        } else {
            assert!(finish(&dirs, copy).is_err());
            assert_eq!(logs_in_each(&dirs), [1, 0]);
        }
    }
}
