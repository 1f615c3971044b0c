//! Finds the files of a case, and damages them.

use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_tests::volume::Volume;
use chronik_tests::{Node, SeededRng};
use tempfile::TempDir;

use super::case::{Case, Harm, Target, one_of};
use super::supervised::{NODES, Supervised};

const BLOCK_BYTES: usize = 4096;
/// How often a node is halted to find it with the target, which compaction or local retention can
/// remove for a while.
pub(super) const ATTEMPTS: usize = 5;

/// The file or directory that has the target, relative to the data directory.
fn place(target: Target, topic: &str) -> PathBuf {
    match target {
        Target::DataDir => PathBuf::new(),
        Target::LogCheckpoint => "log-checkpoint".into(),
        Target::NodeJson => "node.json".into(),
        Target::CleanShutdown => "clean-shutdown".into(),
        Target::Journal => "wal/__commit".into(),
        Target::RaftLog | Target::RaftSnapshot => "wal/__meta".into(),
        _ => format!("wal/{topic}/0").into(),
    }
}

/// The files of a directory whose names end like this, in the order of their names.
pub(super) fn files_ending_with(dir: &Path, end: &str) -> Vec<PathBuf> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
        entries => entries.expect("the directory can be read"),
    };
    let paths = entries.map(|entry| entry.expect("the directory can be read").path());
    let mut paths: Vec<_> = paths
        .filter(|path| path.to_string_lossy().ends_with(end))
        .collect();
    paths.sort();
    paths
}

pub(super) fn segments(node: &Node, topic: &str) -> Vec<PathBuf> {
    files_ending_with(
        &node.data_dir().join(place(Target::PartitionDir, topic)),
        ".log",
    )
}

/// Waits until each node has only later segments of a topic.
pub(super) fn wait_until_first_segment_is_gone(cluster: &mut Supervised, topic: &str) {
    for id in 0..NODES {
        cluster.wait_for(|nodes| match segments(&nodes[id], topic).first() {
            Some(path) if !path.ends_with("00000000000000000000.log") => Ok(()),
            first => Err(format!("{topic} still begins with {first:?} on node {id}")),
        });
    }
}

/// What could be damaged. Files with nothing but zeros are left out.
fn candidates(data_dir: &Path, target: Target, topic: &str) -> Vec<PathBuf> {
    let place = data_dir.join(place(target, topic));
    let files = |end| {
        let mut files = files_ending_with(&place, end);
        files.retain(|path| fs::read(path).is_ok_and(|bytes| bytes.iter().any(|it| *it != 0)));
        files
    };
    match target {
        Target::SealedSegment | Target::ActiveSegment => {
            let mut sealed = files(".log");
            let active = sealed.split_off(sealed.len().saturating_sub(1));
            match target {
                Target::SealedSegment => sealed,
                _ => active,
            }
        }
        Target::Index => files(".index"),
        Target::TransactionIndex => files(".txnindex"),
        Target::ProducerSnapshot | Target::RaftSnapshot => files(".snapshot"),
        Target::PartitionJson => [files("partition.json"), files("local-start")].concat(),
        Target::Journal => [files(".journal"), files(".journal"), files("progress")].concat(),
        Target::RaftLog => files(".log"),
        _ => vec![place],
    }
}

pub(super) fn has_target(data_dir: &Path, target: Target, topic: &str) -> bool {
    !candidates(data_dir, target, topic).is_empty()
}

/// Some files are only written by a checkpoint.
pub(super) fn wait_for_target(cluster: &mut Supervised, node: usize, target: Target, topic: &str) {
    cluster.wait_for(|nodes| {
        let found = candidates(nodes[node].data_dir(), target, topic);
        let exists = target == Target::CleanShutdown || found.iter().any(|path| path.exists());
        exists
            .then_some(())
            .ok_or_else(|| format!("node {node} has no {target:?} of {topic}"))
    });
}

/// Copies of the target on all nodes, because it is not known yet which one will be damaged.
pub(super) struct OlderCopies(TempDir);

impl OlderCopies {
    /// Compaction can remove the target just before it is copied. Then the next one is copied.
    pub(super) fn take(cluster: &mut Supervised, case: Case, topic: &str) -> Self {
        let is_complete =
            |copies: &Self| (0..NODES).all(|node| has_target(&copies.of(node), case.target, topic));
        let mut attempts = (0..ATTEMPTS).map(|_| Self::copy_now(cluster, case, topic));
        attempts.find(is_complete).expect("a copy has the target")
    }

    fn copy_now(cluster: &mut Supervised, case: Case, topic: &str) -> Self {
        let copies = Self(TempDir::new().expect("a temporary directory can be created"));
        for node in 0..NODES {
            wait_for_target(cluster, node, case.target, topic);
        }
        if case.copies_when_stopped {
            cluster.stop(&[0, 1, 2]);
        }
        let place = place(case.target, topic);
        for (id, node) in cluster.nodes.nodes().enumerate() {
            let signal = |name| node.is_running().then(|| node.signal(name));
            signal("STOP");
            copy(&node.data_dir().join(&place), &copies.of(id).join(&place));
            signal("CONT");
        }
        copies
    }

    /// It has the layout of a data directory.
    pub(super) fn of(&self, node: usize) -> PathBuf {
        self.0.path().join(node.to_string())
    }
}

/// Copies a file or a directory. A file that exists is overwritten in place, as `cp` does.
fn copy(from: &Path, to: &Path) {
    let copied = || -> std::io::Result<()> {
        if !from.is_dir() {
            fs::create_dir_all(to.parent().expect("a file is in a directory"))?;
            return fs::copy(from, to).map(drop);
        }
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name));
        }
        Ok(())
    };
    copied().unwrap_or_else(|why| panic!("copying {}: {why}", from.display()));
}

/// Damages a data directory whose node is down or suspended. Returns what it has done.
pub(super) fn damage(
    (data_dir, volume): (&Path, Option<&Volume>),
    older: Option<&Path>,
    case: Case,
    topic: &str,
    rng: &mut SeededRng,
) -> String {
    if case.target == Target::Nothing {
        return "nothing is damaged".to_owned();
    }
    let mut paths = candidates(data_dir, case.target, topic);
    assert!(!paths.is_empty(), "there is no {:?} any more", case.target);
    if let Some(older) = older {
        if case.harm != Harm::OlderCopy {
            let place = place(case.target, topic);
            let count = mix(&older.join(&place), &data_dir.join(&place), case.harm, rng);
            return format!("{} has {count} files of an older copy", paths[0].display());
        }
        return restore(data_dir, older, &paths, case, topic, rng);
    }
    let path = paths.swap_remove(rng.below(paths.len()));
    let what = if case.harm == Harm::Delete {
        remove(&path);
        "is deleted".to_owned()
    } else {
        change(&path, volume, case, rng)
    };
    format!("{} {what}", path.display())
}

fn remove(path: &Path) {
    let removed = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    removed.expect("it can be removed");
}

/// Puts an older copy back: of one of `paths` that has changed since, or else of any file of the kind.
fn restore(
    data_dir: &Path,
    older: &Path,
    paths: &[PathBuf],
    case: Case,
    topic: &str,
    rng: &mut SeededRng,
) -> String {
    let relative =
        |dir: &Path, path: &PathBuf| path.strip_prefix(dir).expect("it is in there").to_owned();
    let has_changed = |path: &PathBuf| {
        let old = older.join(path);
        old.exists() && fs::read(old).ok() != fs::read(data_dir.join(path)).ok()
    };
    let current = paths.iter().map(|path| relative(data_dir, path));
    let mut choices: Vec<PathBuf> = current.filter(has_changed).collect();
    if choices.is_empty() {
        let old = candidates(older, case.target, topic);
        choices = old.iter().map(|path| relative(older, path)).collect();
    }
    let path = one_of(rng, &choices);
    let to = data_dir.join(&path);
    if to.is_dir() {
        remove(&to);
    }
    copy(&older.join(&path), &to);
    format!("{} is an older copy", to.display())
}

/// Copies some files of an older directory into the present one. Returns their number.
fn mix(older: &Path, present: &Path, harm: Harm, rng: &mut SeededRng) -> usize {
    let mut count = 0;
    for from in files_ending_with(older, "") {
        let to = present.join(from.file_name().expect("it has a name"));
        if from.is_dir() {
            count += mix(&from, &to, harm, rng);
        } else if (harm == Harm::Leftovers && !to.exists())
            || (harm == Harm::TwoMoments && rng.below(2) == 0)
        {
            copy(&from, &to);
            count += 1;
        }
    }
    count
}

fn change(path: &Path, volume: Option<&Volume>, case: Case, rng: &mut SeededRng) -> String {
    let bytes = fs::read(path).expect("the file can be read");
    // Some files are filled with zeros before they are used.
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    let is_segment = matches!(case.target, Target::SealedSegment | Target::ActiveSegment);
    // Few bytes of a segment are in headers, but a part of those has no checksum.
    let at = if is_segment && rng.below(2) == 0 {
        one_of(rng, &batch_positions(&bytes)) + rng.below(HEADER_BYTES)
    } else {
        rng.below(used)
    };
    if case.harm == Harm::BadBlock {
        volume.expect("the node has a volume").spoil_block(path, at);
        return format!("of {} bytes has a bad block at byte {at}", bytes.len());
    }
    let file = OpenOptions::new().write(true).open(path);
    let file = file.expect("the file can be opened");
    let (changed, what) = match case.harm {
        Harm::FlipBit => {
            let bit = rng.below(8);
            let written = file.write_all_at(&[bytes[at] ^ (1 << bit)], at as u64);
            (written, format!("has bit {bit} of byte {at} flipped"))
        }
        Harm::ZeroBlock => {
            let from = at - at % BLOCK_BYTES;
            let zeros = vec![0; BLOCK_BYTES.min(bytes.len() - from)];
            let written = file.write_all_at(&zeros, from as u64);
            (written, format!("has the block at byte {from} zeroed"))
        }
        _ => (file.set_len(at as u64), format!("is cut at byte {at}")),
    };
    changed
        .and_then(|()| file.sync_all())
        .expect("the file can be written");
    format!("of {} bytes {what}", bytes.len())
}

/// The positions of the whole batches of a segment.
fn batch_positions(segment: &[u8]) -> Vec<usize> {
    let (mut positions, mut at) = (Vec::new(), 0);
    while let Ok(header) = BatchHeader::read_stored(&segment[at..]) {
        positions.push(at);
        at += header.size();
    }
    positions
}
