//! Tests the WAL's guarantees under random crashes. Flushed data is there, in order and without
//! gaps. Truncated, replaced or deleted data does not come back, and old data never overwrites
//! newer data.
//!
//! Each case runs a WAL on a simulated disk several times, with random appends, overlapping rounds
//! and direct syncs that end in any order, background jobs, truncations, replacements and deletions, and with a full disk. Each run ends with a crash
//! at a random fault point, which may also be in the next recovery. Then every file is compared
//! with its allowed contents. `CHRONIK_CASES` sets the number of cases. `CHRONIK_SEED` runs only
//! the case with this seed, which a failure prints.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::wal::journal::{self, ring::file_number};
use crate::wal::{WalError, check_journal};

const FILES: usize = 4;

/// Identifies a record. Unique among all records of a case.
type Uid = u64;

/// Encodes a record: uid, length, data that depends on the uid, checksum.
fn frame(uid: Uid) -> Vec<u8> {
    // Fibonacci hashing gives a mix of sizes.
    let dice = (uid.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize;
    let length = match dice % 20 {
        0 => 2000 + dice % 4000,
        1..5 => 300 + dice % 900,
        _ => 1 + dice % 120,
    };
    let mut bytes = Vec::with_capacity(20 + length);
    bytes.extend_from_slice(&uid.to_le_bytes());
    bytes.extend_from_slice(&(length as u64).to_le_bytes());
    bytes.resize(16 + length, uid as u8 | 1);
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &bytes) as u32;
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes
}

/// The valid frames at the start of `bytes` and their total size, like the recovery of a log.
fn scan(bytes: &[u8]) -> (Vec<Uid>, usize) {
    let (mut uids, mut at) = (Vec::new(), 0);
    while let Some(header) = bytes.get(at..at + 16) {
        let uid = u64::from_le_bytes(header[..8].try_into().expect("8 bytes"));
        let length = u64::from_le_bytes(header[8..].try_into().expect("8 bytes"));
        let Some(end) = usize::try_from(length)
            .ok()
            .and_then(|length| (at + 20).checked_add(length))
        else {
            break;
        };
        let Some(whole) = bytes.get(at..end) else {
            break;
        };
        if crc_fast::checksum(
            crc_fast::CrcAlgorithm::Crc32Iscsi,
            &whole[..whole.len() - 4],
        ) as u32
            != u32::from_le_bytes(whole[whole.len() - 4..].try_into().expect("4 bytes"))
        {
            break;
        }
        uids.push(uid);
        at = end;
    }
    (uids, at)
}

fn bytes_of(uids: &[Uid]) -> Vec<u8> {
    uids.iter().flat_map(|uid| frame(*uid)).collect()
}

/// Allowed contents of a file after a crash: at least the first `at_least` of these frames.
#[derive(Debug, Clone)]
struct AllowedContents {
    frames: Vec<Uid>,
    at_least: usize,
}

/// The expected state of a file.
struct FileModel {
    path: PathBuf,
    file: Arc<WalFile>,
    recorder: Arc<RecordingListener>,
    frames: Vec<Uid>,
    length: u64,
    flushed: usize,
    /// Number of frames after each unflushed append, by token.
    pending: BTreeMap<u64, usize>,
    /// Contents of deleted files with this name. They may come back until the removal is durable.
    deleted_contents: Vec<Vec<Uid>>,
    /// Further allowed contents, while the file is changed by anything but an append.
    alternatives: Vec<AllowedContents>,
}

impl FileModel {
    fn allowed(&self) -> Vec<AllowedContents> {
        let mut allowed = vec![AllowedContents {
            frames: self.frames.clone(),
            at_least: self.flushed,
        }];
        allowed.extend(self.deleted_contents.iter().map(|frames| AllowedContents {
            frames: frames.clone(),
            at_least: frames.len(),
        }));
        allowed.extend(self.alternatives.iter().cloned());
        allowed
    }
}

struct WalRun<'a> {
    disk: SimDisk,
    wal: Arc<GroupCommitWal>,
    stepper: Stepper,
    files: Vec<FileModel>,
    random: &'a mut SmallRng,
    next: &'a mut u64,
}

type Step = Result<(), WalError>;

fn test_io(result: std::io::Result<()>) -> Step {
    result.map_err(|source| WalError::Io {
        action: "the test's own",
        path: PathBuf::new(),
        source,
    })
}

fn path(index: usize) -> PathBuf {
    PathBuf::from(format!("/data/wal/topic-{}/{index}/0.log", index % 2))
}

fn register(wal: &GroupCommitWal, path: PathBuf) -> (Arc<WalFile>, Arc<RecordingListener>) {
    let recorder = Arc::new(RecordingListener::default());
    let listener: Weak<dyn FlushListener> =
        Arc::downgrade(&(recorder.clone() as Arc<dyn FlushListener>));
    (wal.file(path, listener), recorder)
}

impl WalRun<'_> {
    fn uid(&mut self) -> u64 {
        *self.next += 1;
        *self.next
    }

    /// Runs one random operation.
    fn act(&mut self) -> Step {
        let index = self.random.random_range(0..FILES);
        match self.random.random_range(0..100) {
            0..45 => {
                self.append(index);
                Ok(())
            }
            45..53 => self.commit(),
            53..62 => self.begin(),
            62..70 => self.run_task(),
            70..80 => self.stepper.run_job().map(|_| ()),
            80..88 => self.truncate(index),
            88..92 => self.delete(index),
            92..95 => self.replace(index),
            95..97 => self.stepper.sync_all(),
            97 => test_io(self.disk.sync_dir(Path::new("/data/wal"))),
            98 => {
                let room = self.random.random_range(0..20_000);
                self.disk.set_capacity(Some(self.disk.used() + room));
                Ok(())
            }
            _ => {
                self.disk.set_capacity(None);
                Ok(())
            }
        }
    }

    fn append(&mut self, index: usize) {
        for _ in 0..self.random.random_range(1..4) {
            let uids: Vec<Uid> = (0..self.random.random_range(1..4))
                .map(|_| self.uid())
                .collect();
            let token = self.uid();
            let data = bytes_of(&uids);
            let model = &mut self.files[index];
            model.frames.extend(uids);
            model.pending.insert(token, model.frames.len());
            let admission = if self.random.random_ratio(1, 5) {
                catch_up()
            } else {
                Admission::unbounded()
            };
            append_admitted(
                &self.wal,
                &model.file,
                (model.length, &data, token),
                admission,
            );
            model.length += data.len() as u64;
        }
    }

    fn commit(&mut self) -> Step {
        let done = self.stepper.commit().map(|_| ());
        self.listen();
        done
    }

    /// Begins rounds and direct syncs that overlap with those before.
    fn begin(&mut self) -> Step {
        let seed = self.random.random();
        (self.stepper).draw_pacing(&chronik_base::io::rng::Rng::seeded(seed));
        let done = self.stepper.begin().map(drop);
        self.listen();
        done
    }

    fn run_task(&mut self) -> Step {
        let done = self.stepper.run_task(self.random.random_range(0..60));
        self.listen();
        done.map(drop)
    }

    /// Applies the listeners' notifications to the expected state.
    fn listen(&mut self) {
        for model in &mut self.files {
            let received = std::mem::take(&mut *model.recorder.received.lock());
            for token in received.flushed {
                model.flushed = model.pending[&token];
                model.pending = model.pending.split_off(&(token + 1));
                model.deleted_contents.clear();
            }
            for token in received.refused {
                // The log now ends before the refused append.
                let at = model
                    .pending
                    .range(..token)
                    .next_back()
                    .map_or(model.flushed, |(_, frames)| *frames);
                model.frames.truncate(at);
                model.pending.clear();
                model.length = bytes_of(&model.frames).len() as u64;
                self.wal.resume(&model.file);
            }
        }
    }

    fn retire(&mut self, index: usize) -> Step {
        let file = self.files[index].file.clone();
        let done = self.stepper.retire(&file);
        self.listen();
        done?;
        // If an append was refused meanwhile, everything before it was flushed.
        let model = &mut self.files[index];
        assert_eq!(
            (model.flushed, model.pending.len()),
            (model.frames.len(), 0),
            "retiring commits what is queued"
        );
        Ok(())
    }

    fn truncate(&mut self, index: usize) -> Step {
        self.retire(index)?;
        let keep = self.random.random_range(0..=self.files[index].frames.len());
        let model = &mut self.files[index];
        if model.frames.is_empty() {
            return Ok(());
        }
        let kept = model.frames[..keep].to_vec();
        let length = bytes_of(&kept).len() as u64;
        model.alternatives.push(AllowedContents {
            frames: kept.clone(),
            at_least: kept.len(),
        });
        let handle = model.file.handle();
        let handle = handle.map_err(|source| WalError::Io {
            action: "open",
            path: PathBuf::new(),
            source,
        })?;
        test_io(handle.set_len(length))?;
        test_io(handle.sync_data())?;
        (model.frames, model.length, model.flushed) = (kept, length, keep);
        model.alternatives.clear();
        Ok(())
    }

    fn delete(&mut self, index: usize) -> Step {
        self.retire(index)?;
        let synced = self.random.random();
        let model = &mut self.files[index];
        if model.frames.is_empty() {
            return Ok(());
        }
        model.alternatives.push(AllowedContents {
            frames: Vec::new(),
            at_least: 0,
        });
        test_io(self.disk.remove_file(&model.path))?;
        model
            .deleted_contents
            .push(std::mem::take(&mut model.frames));
        (model.length, model.flushed) = (0, 0);
        model.alternatives.clear();
        if synced {
            test_io(
                self.disk
                    .sync_dir(model.path.parent().expect("a directory")),
            )?;
            model.deleted_contents.clear();
        }
        (model.file, model.recorder) = register(&self.wal, model.path.clone());
        Ok(())
    }

    fn replace(&mut self, index: usize) -> Step {
        self.retire(index)?;
        if self.files[index].frames.is_empty()
            || self
                .disk
                .free_bytes(Path::new("/"))
                .is_ok_and(|free| free < 100_000)
        {
            return Ok(());
        }
        let uids: Vec<Uid> = (0..self.random.random_range(1..4))
            .map(|_| self.uid())
            .collect();
        let bytes = bytes_of(&uids);
        let model = &mut self.files[index];
        model.alternatives.push(AllowedContents {
            frames: uids.clone(),
            at_least: uids.len(),
        });
        let swap = model.path.with_extension("swap");
        let file = self.disk.open(&swap, OpenMode::Create);
        let file = file.map_err(|source| WalError::Io {
            action: "open",
            path: swap.clone(),
            source,
        })?;
        test_io(file.set_len(0))?;
        test_io(file.write_all_at(&[std::io::IoSlice::new(&bytes)], 0))?;
        test_io(file.sync_all())?;
        test_io(self.disk.rename(&swap, &model.path))?;
        test_io(
            self.disk
                .sync_dir(model.path.parent().expect("a directory")),
        )?;
        (model.flushed, model.length, model.frames) = (uids.len(), bytes.len() as u64, uids);
        model.alternatives.clear();
        model.deleted_contents.clear();
        (model.file, model.recorder) = register(&self.wal, model.path.clone());
        Ok(())
    }
}

fn crash_options(random: &mut SmallRng) -> WalOptions {
    let pick = |random: &mut SmallRng, from: &[u64]| from[random.random_range(0..from.len())];
    WalOptions {
        journal_file_bytes: pick(random, &[32 << 10, 64 << 10]),
        journal_files: pick(random, &[1, 2, 3, 5]) as usize,
        direct_sync_bytes: pick(random, &[1 << 10, 4 << 10, 1 << 30]) as usize,
        writeback_bytes: pick(random, &[0, 512, 4 << 10]),
        deferred_bytes: pick(random, &[0, 9 << 10, 64 << 10]),
        open_files: pick(random, &[1, 2, 8]) as usize,
        ..options()
    }
}

/// An open WAL.
struct Opened {
    wal: Arc<GroupCommitWal>,
    stepper: Stepper,
    /// Whether the last run ended with a clean shutdown. Then opening the WAL has synced nothing.
    was_clean: bool,
}

/// Whether the last run ended with a clean shutdown.
fn is_clean(disk: &SimDisk) -> bool {
    let files = disk.list(Path::new(DIR)).unwrap_or_default();
    let journals = files
        .iter()
        .filter(|entry| file_number(&entry.name).is_some());
    let bytes = journals.filter_map(|entry| contents(disk, &Path::new(DIR).join(&entry.name)));
    let newest = bytes.filter_map(|bytes| {
        journal::read(&bytes)
            .last()
            .map(|round| (round.number, round.clean))
    });
    newest.max().is_some_and(|(_, clean)| clean)
}

/// Opens the WAL. Sometimes the machine crashes during the recovery, which is then tried again.
fn reopen(disk: &mut SimDisk, options: &WalOptions, random: &mut SmallRng) -> Opened {
    loop {
        let was_clean = is_clean(disk);
        let findings = check_journal(disk, Path::new(DIR), false).expect("checked");
        assert_eq!(findings, [], "a crash is no damage");
        if random.random_range(0..3) == 0 {
            disk.crash_at(random.random_range(1..60));
        }
        match GroupCommitWal::open_stepped(
            Arc::new(disk.clone()),
            PathBuf::from(DIR),
            options.clone(),
        ) {
            Ok((wal, stepper)) if !disk.has_crashed() => {
                assert!(!wal.may_lack_end(), "a crash is no damage");
                return Opened {
                    wal,
                    stepper,
                    was_clean,
                };
            }
            Ok(_) => {}
            Err(error) => assert!(
                disk.has_crashed(),
                "recovery fails only when the machine does: {error}"
            ),
        }
        *disk = end(disk, random);
    }
}

/// Ends a run, mostly with a power loss, sometimes by killing only the process.
fn end(disk: &SimDisk, random: &mut SmallRng) -> SimDisk {
    let after = if random.random_range(0..5) == 0 {
        disk.kill()
    } else {
        disk.crash(random.random())
    };
    after.set_capacity(None);
    after
}

/// Recovers a file like a log does after a crash: checks its contents and truncates an incomplete
/// last frame.
fn recover_file(
    disk: &SimDisk,
    opened: &mut Opened,
    path: PathBuf,
    allowed: &[AllowedContents],
) -> Result<FileModel, WalError> {
    let bytes = match disk.open(&path, OpenMode::Read) {
        Ok(_) => contents(disk, &path).unwrap_or_default(),
        Err(_) => Vec::new(),
    };
    if disk.has_crashed() {
        return Err(WalError::Ended);
    }
    let (frames, length) = scan(&bytes);
    let fits = |allowed: &AllowedContents| {
        frames.len() >= allowed.at_least && allowed.frames.starts_with(&frames)
    };
    assert!(
        allowed.iter().any(fits),
        "{} holds {frames:?} and may hold {allowed:?}",
        path.display()
    );
    let (file, recorder) = register(&opened.wal, path.clone());
    if bytes.len() > length {
        opened.stepper.retire(&file)?;
        let handle = file.handle().map_err(|source| WalError::Io {
            action: "open",
            path: path.clone(),
            source,
        })?;
        test_io(handle.set_len(length as u64))?;
        test_io(handle.sync_data())?;
    }
    let flushed = frames.len();
    // A start after a kill syncs everything, but a start after a clean shutdown syncs nothing. So
    // in the latter case a power loss may still undo an unsynced removal.
    let removed =
        |allowed: &&AllowedContents| opened.was_clean && bytes.is_empty() && allowed.at_least > 0;
    let deleted_contents = allowed
        .iter()
        .filter(removed)
        .map(|allowed| allowed.frames.clone())
        .collect();
    let (pending, alternatives) = (BTreeMap::new(), Vec::new());
    Ok(FileModel {
        path,
        file,
        recorder,
        frames,
        length: length as u64,
        flushed,
        pending,
        deleted_contents,
        alternatives,
    })
}

fn run_case(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let options = crash_options(&mut random);
    let mut next = 0;
    let mut disk = SimDisk::new();
    let mut allowed: Vec<Vec<AllowedContents>> = vec![
        vec![AllowedContents {
            frames: Vec::new(),
            at_least: 0
        }];
        FILES
    ];
    for _ in 0..random.random_range(2..5) {
        let mut opened = reopen(&mut disk, &options, &mut random);
        let files: Result<Vec<FileModel>, WalError> = (0..FILES)
            .map(|index| recover_file(&disk, &mut opened, path(index), &allowed[index]))
            .collect();
        let Ok(files) = files else {
            assert!(disk.has_crashed());
            disk = end(&disk, &mut random);
            continue;
        };
        let Opened { wal, stepper, .. } = opened;
        let mut run = WalRun {
            disk: disk.clone(),
            wal,
            stepper,
            files,
            random: &mut random,
            next: &mut next,
        };
        if run.random.random_range(0..10) > 0 {
            let fault_point = run.random.random_range(1..500);
            run.disk.crash_at(fault_point);
        }
        let mut result = Ok(());
        for _ in 0..150 {
            result = run.act();
            if result.is_err() {
                break;
            }
        }
        if result.is_ok() && run.random.random() {
            run.disk.set_capacity(None);
            result = run.stepper.shutdown();
            run.listen();
        }
        if let Err(error) = result {
            assert!(
                run.disk.has_crashed(),
                "the WAL fails only when the machine does: {error}"
            );
        }
        allowed = run.files.iter().map(FileModel::allowed).collect();
        drop(run);
        disk = end(&disk, &mut random);
    }
    let mut opened = reopen(&mut disk, &options, &mut random);
    disk.crash_at(u64::MAX / 2);
    for (index, allowed) in allowed.iter().enumerate() {
        recover_file(&disk, &mut opened, path(index), allowed).expect("nothing crashes here");
    }
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|value| value.parse().expect("a number"))
}

/// A file is removed without syncing its directory, and the process is killed. One run later there is
/// a power loss.
#[test]
fn an_unsynced_removal_may_be_undone_by_a_later_power_loss() {
    run_case(3_033_400_160);
}

/// The journal's only file is reused, and a power loss destroys its first round. Its old rounds
/// must not follow those of the next run.
#[test]
fn rounds_of_a_journal_that_was_begun_anew_do_not_come_back() {
    run_case(769_042_082);
}

#[test]
fn flushed_means_present_after_any_crash() {
    if let Some(seed) = from_environment("CHRONIK_SEED") {
        return run_case(seed);
    }
    let first: u64 = rand::random::<u32>().into();
    let cases =
        from_environment("CHRONIK_CASES").unwrap_or(chronik_base::testing::short_or_long(100, 300));
    let threads = std::thread::available_parallelism().map_or(1, |threads| threads.get() as u64);
    std::thread::scope(|scope| {
        for thread in 0..threads {
            scope.spawn(move || {
                for seed in (first + thread..first + cases).step_by(threads as usize) {
                    let case = std::panic::catch_unwind(|| run_case(seed));
                    assert!(case.is_ok(), "failed with CHRONIK_SEED={seed}");
                }
            });
        }
    });
}
