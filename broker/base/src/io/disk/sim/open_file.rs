//! An open file of a simulated disk: its reads, writes and syncs, with their faults.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::PathBuf;

use rustix::io::Errno;

use super::file::FileData;
use super::names::Inode;
use super::{Operation, SimDisk, State, crash_error};
use crate::io::disk::{BLOCK_BYTES, Disk, DiskFile, PageWrite, ReadAt};

pub(super) struct SimFile {
    pub(super) disk: SimDisk,
    pub(super) inode: Inode,
    pub(super) path: PathBuf,
    pub(super) direct: bool,
}

impl SimFile {
    /// Checks the alignment that direct I/O requires. A real disk returns EINVAL for a violation.
    fn check_alignment(&self, memory: &[u8], position: u64) {
        let aligned = [position, memory.len() as u64, memory.as_ptr().addr() as u64]
            .map(|n| n % BLOCK_BYTES)
            == [0; 3];
        assert!(
            aligned || !self.direct,
            "{} bytes at {position} of {} keep to whole blocks, in memory too",
            memory.len(),
            self.path.display()
        );
    }

    fn change<T>(
        &self,
        operation: Operation,
        body: impl FnOnce(&mut State, Inode) -> io::Result<T>,
    ) -> io::Result<T> {
        self.disk
            .change(operation, &self.path, |state| body(state, self.inode))
    }
}

impl State {
    /// The file, which is going to be changed.
    fn changed_file(&mut self, inode: Inode) -> &mut FileData {
        let now_ms = self.clock.as_ref().map_or(0, |clock| clock.wall_ms());
        let file = self.file(inode);
        file.modified_ms = now_ms;
        file
    }

    fn file(&mut self, inode: Inode) -> &mut FileData {
        self.files
            .get_mut(&inode)
            .expect("an inode lives as long as its disk, because it is never freed")
    }

    /// Writes as much as fits on the disk.
    fn write(&mut self, inode: Inode, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let free = self.free();
        let file = self.changed_file(inode);
        let length = file.len();
        let whole: u64 = parts.iter().map(|part| part.len() as u64).sum();
        let growth = (position + whole).saturating_sub(length);
        let fits = if growth <= free {
            whole
        } else {
            (length + free).saturating_sub(position).min(whole)
        };
        let mut left = fits as usize;
        let mut at = position;
        for part in parts {
            let taken = &part[..part.len().min(left)];
            file.write(taken, at);
            at += taken.len() as u64;
            left -= taken.len();
        }
        let (unlinked, grown) = (file.unlinked, file.len() - length);
        if !unlinked {
            self.used += grown;
        }
        if fits < whole {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }
}

impl ReadAt for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.disk
            .read_state(|state| Ok(state.files[&self.inode].len()))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.check_alignment(buffer, position);
        self.disk
            .run_hook(|state| &mut state.before_read, &self.path);
        // A read changes nothing, so it has no fault points.
        let mut state = self.disk.state.lock();
        if state.crashed {
            return Err(crash_error());
        }
        state.take_injected_fault(Operation::Read, &self.path)?;
        let file = state.file(self.inode);
        if file.is_unreadable(position, buffer.len()) {
            return Err(Errno::IO.into());
        }
        file.load(position, buffer.len());
        let count = file.read(buffer, position);
        state.note(Operation::Read, &self.path);
        state.note_bytes(count);
        Ok(count)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let state = self.disk.state.lock();
        let cached = state.files[&self.inode].cached_bytes(position);
        if state.cold || cached == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        drop(state);
        let len = buffer.len().min(cached);
        self.read_at(&mut buffer[..len], position)
    }
}

impl DiskFile for SimFile {
    fn write_all_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        for part in parts {
            self.check_alignment(part, position);
        }
        self.change(Operation::Write, |state, inode| {
            state.note_bytes(parts.iter().map(|part| part.len()).sum());
            state.write(inode, parts, position)
        })
    }

    fn send_to(&self, _: BorrowedFd<'_>, _: u64, _: usize) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn load(&self, position: u64, len: usize) -> io::Result<()> {
        self.read_at(&mut vec![0; len], position).map(drop)
    }

    fn evict_before(&self, end: u64) -> io::Result<()> {
        self.disk.state.lock().file(self.inode).evict_before(end);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.change(Operation::SetLen, |state, inode| {
            let free = state.free();
            let file = state.changed_file(inode);
            let before = file.len();
            if length.saturating_sub(before) > free {
                return Err(io::ErrorKind::StorageFull.into());
            }
            file.set_len(length);
            if !file.unlinked {
                state.used = state.used - before + length;
            }
            Ok(())
        })
    }

    fn write_pages(&self, step: PageWrite) -> io::Result<()> {
        let PageWrite::StartBefore(end) = step else {
            return Ok(());
        };
        self.change(Operation::WritePages, |state, inode| {
            let bytes = state.file(inode).write_back(end);
            state.note_bytes(bytes);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync_all()
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        let synced = self.disk.sync_filesystem(&self.path);
        if self.disk.syncfs_reports_errors() {
            synced
        } else {
            Ok(())
        }
    }

    fn sync_all(&self) -> io::Result<()> {
        self.change(Operation::Sync, |state, inode| {
            let bytes = state.file(inode).write_back(u64::MAX);
            state.note_bytes(bytes);
            state.file(inode).sync();
            Ok(())
        })
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.disk
            .read_state(|state| Ok(state.files[&self.inode].modified_ms))
    }

    fn set_modified_ms(&self, ms: i64) -> io::Result<()> {
        self.change(Operation::Write, |state, inode| {
            state.file(inode).modified_ms = ms;
            Ok(())
        })
    }
}
