//! A small file system that a test can fill up. Needs root.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

const WRITE_BYTES: usize = 64 << 10;

/// A tmpfs. Unmounted when dropped.
#[derive(Debug)]
pub struct SmallDisk {
    mount_point: TempDir,
}

impl SmallDisk {
    /// Mounts a file system of this size. Where that is not allowed, reports that the test is
    /// skipped and returns `None`.
    pub fn new(mebibytes: u32) -> Option<Self> {
        let mount_point = TempDir::new().expect("a temporary directory can be created");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "tmpfs"])
            .arg(mount_point.path())
            .stderr(Stdio::null())
            .status();
        if mounted.is_ok_and(|status| status.success()) {
            return Some(Self { mount_point });
        }
        crate::skip("needs root to mount a small file system");
        None
    }

    /// A data directory on this disk.
    pub fn data_dir(&self) -> PathBuf {
        self.mount_point.path().join("data")
    }

    /// Fills the disk until this many bytes are free.
    pub fn fill(&self, free: u64) {
        let mut filler = File::options()
            .create(true)
            .append(true)
            .open(self.filler_path())
            .expect("a file can be created");
        let zeros = vec![0; WRITE_BYTES];
        loop {
            let excess = free_bytes(self.mount_point.path()).saturating_sub(free);
            let bytes = usize::try_from(excess).map_or(WRITE_BYTES, |it| it.min(WRITE_BYTES));
            match filler.write_all(&zeros[..bytes]) {
                Ok(()) if bytes == 0 => return,
                Ok(()) => {}
                Err(why) if why.kind() == ErrorKind::StorageFull => return,
                Err(why) => panic!("the disk can't be filled: {why}"),
            }
        }
    }

    /// Frees the space that [`fill`](Self::fill) has taken.
    pub fn free(&self) {
        std::fs::remove_file(self.filler_path()).expect("the disk was filled");
    }

    fn filler_path(&self) -> PathBuf {
        self.mount_point.path().join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily, because a node that is being killed may still have files open.
        let _ = Command::new("umount")
            .arg("--lazy")
            .arg(self.mount_point.path())
            .status();
    }
}

fn free_bytes(path: &Path) -> u64 {
    let stat = rustix::fs::statvfs(path).expect("a file system has statistics");
    stat.f_bavail * stat.f_frsize
}
