//! A disk that shows a data directory, and keeps all changes of it in memory. The directory itself is
//! only read.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Bound;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::disk::{BLOCK_BYTES, DirEntry, Disk, DiskFile, OpenMode, PageWrite, ReadAt};
use parking_lot::Mutex;

pub(super) struct OverlayDisk {
    below: Arc<dyn Disk>,
    /// What is written to files in this directory is dropped.
    sink: PathBuf,
    names: Mutex<BTreeMap<PathBuf, Node>>,
}

#[derive(Clone)]
enum Node {
    Dir,
    File(Arc<Mutex<Content>>),
}

#[derive(Default)]
struct Content {
    /// The file below, if there is one.
    original: Option<PathBuf>,
    /// `None` until the file is opened.
    length: Option<u64>,
    /// So many bytes of the original have not been cut off.
    original_bytes: u64,
    /// The changed blocks, by position.
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl OverlayDisk {
    /// Shows the files in `root`, and the directories below it that `is_wanted` selects.
    pub(super) fn new(
        below: Arc<dyn Disk>,
        root: &Path,
        sink: PathBuf,
        is_wanted: impl Fn(&Path) -> bool,
    ) -> io::Result<Self> {
        let mut names: BTreeMap<_, _> = dirs_up_to(root).collect();
        let mut unlisted = vec![root.to_owned()];
        while let Some(dir) = unlisted.pop() {
            for entry in below.list(&dir)? {
                let path = dir.join(&entry.name);
                if !entry.is_dir {
                    let content = Content {
                        original: Some(path.clone()),
                        ..Content::default()
                    };
                    names.insert(path, Node::File(Arc::new(Mutex::new(content))));
                } else if is_wanted(&path) {
                    names.insert(path.clone(), Node::Dir);
                    unlisted.push(path);
                }
            }
        }
        Ok(Self {
            below,
            sink,
            names: Mutex::new(names),
        })
    }

    /// Removes a file, or a directory with all that is in it, and returns that.
    fn take(&self, path: &Path) -> io::Result<Vec<(PathBuf, Node)>> {
        let mut names = self.names.lock();
        let paths: Vec<PathBuf> = at_or_below(&names, path).map(|it| it.0.clone()).collect();
        if paths.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(paths
            .iter()
            .filter_map(|it| names.remove_entry(it))
            .collect())
    }
}

fn dirs_up_to(path: &Path) -> impl Iterator<Item = (PathBuf, Node)> {
    path.ancestors().map(|it| (it.to_owned(), Node::Dir))
}

fn at_or_below<'a>(
    names: &'a BTreeMap<PathBuf, Node>,
    path: &'a Path,
) -> impl Iterator<Item = (&'a PathBuf, &'a Node)> {
    let from = names.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
    from.take_while(move |it| it.0.starts_with(path))
}

impl Disk for OverlayDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let may_create = matches!(mode, OpenMode::Create | OpenMode::CreateNew);
        let mut names = self.names.lock();
        let content = match names.get(path) {
            Some(Node::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            Some(_) if mode == OpenMode::CreateNew => {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            Some(Node::File(content)) => Arc::clone(content),
            None if may_create && path.parent().is_some_and(|it| names.contains_key(it)) => {
                let content = Arc::default();
                names.insert(path.to_owned(), Node::File(Arc::clone(&content)));
                content
            }
            None => return Err(io::ErrorKind::NotFound.into()),
        };
        drop(names);
        let original = {
            let mut content = content.lock();
            let original = content.original.as_deref();
            let original = original.map(|it| self.below.open(it, OpenMode::Read));
            let original = original.transpose()?;
            if content.length.is_none() {
                content.original_bytes = original.as_ref().map_or(Ok(0), |it| it.len())?;
                content.length = Some(content.original_bytes);
            }
            original
        };
        Ok(Arc::new(OverlayFile {
            original,
            content,
            drops_writes: path.starts_with(&self.sink),
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut names = self.names.lock();
        for (path, dir) in dirs_up_to(path) {
            names.entry(path).or_insert(dir);
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        for (path, node) in self.take(from)? {
            let rest = path.components().skip(from.components().count());
            let path = to.components().chain(rest).collect();
            self.names.lock().insert(path, node);
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.take(path).map(drop)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        if !self.list(path)?.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        self.take(path).map(drop)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.take(path).map(drop)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let names = self.names.lock();
        match names.get(path) {
            Some(Node::Dir) => {}
            Some(Node::File(_)) => return Err(io::ErrorKind::NotADirectory.into()),
            None => return Err(io::ErrorKind::NotFound.into()),
        }
        let children = at_or_below(&names, path).filter(|it| it.0.parent() == Some(path));
        let entry = |(child, node): (&PathBuf, &Node)| DirEntry {
            name: (child.file_name().unwrap_or_default().to_string_lossy()).into_owned(),
            is_dir: matches!(node, Node::Dir),
        };
        Ok(children.map(entry).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.names.lock().contains_key(path))
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_filesystem(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(u64::MAX / 2)
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.free_bytes(path)
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn Send + Sync>> {
        Ok(Box::new(()))
    }
}

struct OverlayFile {
    original: Option<Arc<dyn DiskFile>>,
    content: Arc<Mutex<Content>>,
    drops_writes: bool,
}

impl OverlayFile {
    /// Fills `buffer` with the bytes at this position, whatever the length of the file.
    fn fill(&self, content: &Content, buffer: &mut [u8], position: u64) -> io::Result<()> {
        let end = position + buffer.len() as u64;
        let mut at = position;
        while at < end {
            let start = at - at % BLOCK_BYTES;
            let rest = &mut buffer[(at - position) as usize..];
            let next_changed = content.blocks.range(start..).next();
            let count = if let Some((_, block)) = next_changed.filter(|it| *it.0 == start) {
                let block = &block[(at - start) as usize..];
                let count = block.len().min(rest.len());
                rest[..count].copy_from_slice(&block[..count]);
                count
            } else {
                let until = next_changed.map_or(end, |it| end.min(*it.0));
                let in_original = content.original_bytes.clamp(at, until) - at;
                let part = &mut rest[..(until - at) as usize];
                let (original_part, zeros) = part.split_at_mut(in_original as usize);
                if let Some(original) = &self.original {
                    original.read_exact_at(original_part, at)?;
                }
                zeros.fill(0);
                part.len()
            };
            at += count as u64;
        }
        Ok(())
    }

    /// Writes bytes that are in one block. A replay of the journal mostly writes what is there already,
    /// which takes no memory.
    fn write_in_block(&self, content: &mut Content, bytes: &[u8], at: u64) -> io::Result<()> {
        let start = at - at % BLOCK_BYTES;
        let mut block = vec![0; BLOCK_BYTES as usize];
        let is_read = match self.fill(content, &mut block, start) {
            // As on a real disk, an unreadable block can be overwritten as a whole.
            Err(_) if bytes.len() == block.len() => false,
            read => read.map(|()| true)?,
        };
        let part = &mut block[(at - start) as usize..][..bytes.len()];
        if !is_read || part != bytes {
            part.copy_from_slice(bytes);
            content.blocks.insert(start, block);
        }
        Ok(())
    }
}

impl ReadAt for OverlayFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().length.unwrap_or(0))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let content = self.content.lock();
        let left = content.length.unwrap_or(0).saturating_sub(position);
        let count = left.min(buffer.len() as u64) as usize;
        self.fill(&content, &mut buffer[..count], position)?;
        Ok(count)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(buffer, position)
    }
}

impl DiskFile for OverlayFile {
    fn write_all_at(&self, parts: &[IoSlice<'_>], mut at: u64) -> io::Result<()> {
        let mut content = self.content.lock();
        for part in parts.iter().filter(|_| !self.drops_writes) {
            let mut rest: &[u8] = part;
            while !rest.is_empty() {
                let room = (BLOCK_BYTES - at % BLOCK_BYTES) as usize;
                let (bytes, after) = rest.split_at(room.min(rest.len()));
                self.write_in_block(&mut content, bytes, at)?;
                (rest, at) = (after, at + bytes.len() as u64);
                content.length = content.length.max(Some(at));
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut content = self.content.lock();
        content.blocks.retain(|start, _| *start < length);
        if let Some(last) = content.blocks.get_mut(&(length - length % BLOCK_BYTES)) {
            last[(length % BLOCK_BYTES) as usize..].fill(0);
        }
        content.original_bytes = content.original_bytes.min(length);
        content.length = Some(length);
        Ok(())
    }

    fn send_to(&self, _: BorrowedFd<'_>, _: u64, _: usize) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn load(&self, _: u64, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn evict_before(&self, end: u64) -> io::Result<()> {
        (self.original.as_ref()).map_or(Ok(()), |it| it.evict_before(end))
    }

    fn write_pages(&self, _: PageWrite) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        (self.original.as_ref()).map_or(Ok(0), |it| it.modified_ms())
    }

    fn set_modified_ms(&self, _: i64) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::SimDisk;
    use proptest::prelude::*;

    use super::*;
    use crate::log::files::read_small;

    proptest! {
        /// A step without bytes sets the length.
        #[test]
        fn a_file_changes_as_a_real_one_does_and_the_original_stays(
            original_length in 0..10_000_usize,
            steps in prop::collection::vec((0..13_000_usize, prop::option::of((1..6_000_usize, 0..3_u8))), 0..8),
        ) {
            let (below, dir) = (SimDisk::new(), Path::new("data/wal"));
            let (path, moved) = (dir.join("file"), Path::new("data/moved"));
            let original: Vec<u8> = (0..original_length).map(|at| at as u8).collect();
            below.create_dir_all(dir)?;
            below.open(&path, OpenMode::Create)?.write_all_at(&[IoSlice::new(&original)], 0)?;
            let disk = OverlayDisk::new(Arc::new(below.clone()), Path::new("data"), "sink".into(), |_| true)?;
            let (file, mut expected) = (disk.open(&path, OpenMode::Write)?, original.clone());
            for (at, bytes) in steps {
                if let Some((count, byte)) = bytes {
                    file.write_all_at(&[IoSlice::new(&vec![byte; count])], at as u64)?;
                    expected.resize(expected.len().max(at + count), 0);
                    expected[at..at + count].fill(byte);
                } else {
                    file.set_len(at as u64)?;
                    expected.resize(at, 0);
                }
            }
            disk.rename(dir, moved)?;
            prop_assert!(!disk.exists(&path)?);
            prop_assert_eq!(read_small(&disk, &moved.join("file"), 1 << 20)?, Some(expected));
            prop_assert_eq!(read_small(&below, &path, 1 << 20)?, Some(original));
        }
    }
}
