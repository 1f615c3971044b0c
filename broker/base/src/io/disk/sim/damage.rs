//! Damage to data that was synced: what a failing device, a faulty file system or a careless person
//! does. It may be applied while the disk is in use, and after it has crashed.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file::FileData;
use super::names::{DirectoryTree, Inode, NodeKind};
use super::{SimDisk, State};

/// What happens to a file. It is durable at once, and the page cache does not hide it.
#[derive(Debug, Clone)]
pub enum Damage {
    /// Flips this bit, counted from the lowest one of the first byte.
    FlipBit(u64),
    /// Fills the part of these bytes that the file has with zeros.
    Zero(Range<u64>),
    /// Cuts the file to at most this length.
    CutTo(u64),
    /// Deletes the file, or a directory with all that is in it. Open handles keep working.
    Delete,
    /// Replaces the file, or a directory with all that is in it, by what the copy has at that path.
    /// Open handles keep the replaced files.
    Restore(DiskCopy),
    /// Reads of the sectors with these bytes fail with `EIO`, also after a restart, until the sector
    /// is written again.
    Unreadable(Range<u64>),
}

/// The files of a disk at one moment, with their unsynced writes.
#[derive(Clone)]
pub struct DiskCopy {
    names: Arc<DirectoryTree>,
    files: Arc<BTreeMap<Inode, FileData>>,
}

impl fmt::Debug for DiskCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a copy of {} files", self.files.len())
    }
}

impl SimDisk {
    /// The files at or below `path` with their lengths, in the order of their paths.
    pub fn files(&self, path: &Path) -> Vec<(PathBuf, u64)> {
        let state = self.state.lock();
        let nodes = state.names.walk(path).into_iter();
        nodes
            .filter_map(|(path, inode)| Some((path, state.files.get(&inode)?.len())))
            .collect()
    }

    /// A copy for [`Damage::Restore`].
    pub fn copy(&self) -> DiskCopy {
        let state = self.state.lock();
        let inodes = state.names.file_inodes().into_iter();
        let files = inodes.map(|inode| (inode, state.files[&inode].copied()));
        DiskCopy {
            names: Arc::new(state.names.clone()),
            files: Arc::new(files.collect()),
        }
    }

    /// Damages what is at `path`. Fails with `NotFound` if there is nothing to damage.
    pub fn damage(&self, path: &Path, damage: &Damage) -> io::Result<()> {
        let mut state = self.state.lock();
        match damage {
            Damage::FlipBit(bit) => {
                let (file, byte) = (state.file_at(path)?, bit / 8);
                if byte >= file.len() {
                    return Err(io::ErrorKind::NotFound.into());
                }
                file.alter(byte..byte + 1, |old| old ^ (1 << (bit % 8)));
            }
            Damage::Zero(bytes) => state.file_at(path)?.alter(bytes.clone(), |_| 0),
            Damage::CutTo(length) => {
                let file = state.file_at(path)?;
                let lost = file.len().saturating_sub(*length);
                file.cut(*length);
                state.used -= lost;
            }
            Damage::Delete => state.delete(path)?,
            Damage::Restore(copy) => state.restore(path, copy)?,
            Damage::Unreadable(bytes) => state.file_at(path)?.make_unreadable(bytes.clone()),
        }
        Ok(())
    }
}

impl State {
    fn file_at(&mut self, path: &Path) -> io::Result<&mut FileData> {
        let found = self.names.find(path)?;
        let file = found.and_then(|(inode, _)| self.files.get_mut(&inode));
        file.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn delete(&mut self, path: &Path) -> io::Result<()> {
        let nodes = self.names.walk(path);
        let (_, kind) = self.names.find(path)?.ok_or(io::ErrorKind::NotFound)?;
        self.names.remove(path, kind)?;
        for (_, inode) in nodes {
            self.unlink(Some(inode));
        }
        self.sync_name(path)
    }

    fn restore(&mut self, path: &Path, copy: &DiskCopy) -> io::Result<()> {
        if self.names.find(path)?.is_some() {
            self.delete(path)?;
        }
        for (path, inode) in copy.names.walk(path) {
            if let Some(file) = copy.files.get(&inode) {
                let inode = self.names.make(&path, NodeKind::File)?;
                self.used += file.len();
                self.files.insert(inode, file.clone());
            } else {
                self.names.make(&path, NodeKind::Dir)?;
            }
            self.sync_name(&path)?;
        }
        Ok(())
    }

    fn sync_name(&mut self, path: &Path) -> io::Result<()> {
        let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        self.names.sync_dir(folder)
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;
    use crate::io::disk::{Disk, DiskFile, OpenMode};

    const FILE: &str = "/data/a/f";

    fn write(disk: &SimDisk, bytes: &[u8], position: u64) -> Arc<dyn DiskFile> {
        let file = disk.open(FILE.as_ref(), OpenMode::Create).expect("opened");
        file.write_all_at(&[IoSlice::new(bytes)], position)
            .expect("written");
        file
    }

    fn read(disk: &SimDisk) -> io::Result<Vec<u8>> {
        let file = disk.open(FILE.as_ref(), OpenMode::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(&mut bytes, 0).map(|()| bytes)
    }

    fn disk_with(bytes: &[u8]) -> SimDisk {
        let disk = SimDisk::new();
        disk.create_dir_all("/data/a".as_ref()).expect("created");
        write(&disk, bytes, 0);
        disk.sync_filesystem("/".as_ref()).expect("synced");
        disk
    }

    #[test]
    fn damage_outlasts_syncs_and_power_losses() {
        for (damage, expected) in [
            (Damage::FlipBit(9), Some([1, 3, 1].as_slice())),
            (Damage::Zero(1..9), Some(&[1, 0, 0])),
            (Damage::CutTo(1), Some(&[1])),
            (Damage::Delete, None),
        ] {
            for seed in 0..20 {
                let disk = disk_with(&[1; 3]);
                write(&disk, &[1], 2);
                disk.damage(FILE.as_ref(), &damage).expect("damaged");
                assert_eq!(read(&disk).ok().as_deref(), expected);
                assert_eq!(disk.used(), expected.map_or(0, <[u8]>::len) as u64);
                let killed = disk.kill();
                killed.sync_filesystem("/".as_ref()).expect("synced");
                for after in [killed.crash(seed), disk.crash(seed)] {
                    assert_eq!(read(&after).ok().as_deref(), expected, "{damage:?}");
                }
            }
        }
    }

    #[test]
    fn an_older_copy_replaces_a_file_or_a_directory_of_a_stopped_disk() {
        for (path, files) in [(FILE, 2), ("/data", 1)] {
            let disk = disk_with(b"old");
            let copy = disk.copy();
            write(&disk, b"newer", 0);
            disk.open("/data/g".as_ref(), OpenMode::Create)
                .expect("created");
            disk.sync_filesystem("/".as_ref()).expect("synced");
            drop(disk.kill());
            disk.damage(path.as_ref(), &Damage::Restore(copy))
                .expect("restored");
            let after = disk.crash(1);
            assert_eq!(read(&after).expect("there"), b"old");
            let listed = after.files("/data".as_ref());
            assert_eq!((listed.len(), &listed[0]), (files, &(FILE.into(), 3)));
        }
    }

    #[test]
    fn a_sector_is_unreadable_until_it_is_written() {
        let disk = disk_with(&[1; 2000]);
        disk.damage(FILE.as_ref(), &Damage::Unreadable(600..601))
            .expect("damaged");
        let disk = disk.crash(1);
        assert_eq!(read(&disk).map_err(|it| it.raw_os_error()), Err(Some(5)));
        let file = write(&disk, &[2], 0);
        file.read_exact_at(&mut [0; 512], 0).expect("intact");
        read(&disk).expect_err("another sector was written");
        write(&disk, &[2; 512], 512).sync_data().expect("synced");
        read(&disk.crash(1)).expect("healed");
    }

    #[test]
    fn a_failed_writeback_leaves_clean_pages_that_the_disk_lacks() {
        let disk = disk_with(&[1; 512]);
        disk.fail_writeback(FILE, 1);
        let file = write(&disk, &[2; 1000], 512);
        file.sync_data().expect_err("the device refuses");
        write(&disk, &[2; 512], 512).sync_data().expect("synced");
        let cached = [vec![1; 512], vec![2; 1000]].concat();
        let stored = [vec![1; 512], vec![2; 512], vec![0; 488]].concat();
        let killed = disk.kill();
        assert_eq!(read(&killed).expect("there"), cached);
        assert_eq!(read(&disk.crash(1)).expect("there"), stored);
        let file = killed.open(FILE.as_ref(), OpenMode::Read).expect("there");
        file.evict_before(1512).expect("evicted");
        assert_eq!(read(&killed).expect("there"), stored);
    }
}
