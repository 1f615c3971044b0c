//! A store in a directory that all nodes share. An object is a file, and its key is the path.
//!
//! A put writes a temporary file, syncs it, and renames it. A rename would replace an object, so the
//! put holds a lock for its key while it looks for one. Temporary files and locks are beside the
//! object, and their names begin with a dot, which no key does.
//!
//! The directory itself is never created: if it is missing, a volume is probably not mounted.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use chronik_base::io::blocking;
use chronik_base::io::clock::unix_ms;
use chronik_base::io::disk::{Disk, OpenMode, remove_if_there};
use chronik_base::io::propagate_panic;
use chronik_base::io::rng::Rng;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::{Backend, ErrorKind, Failure, ObjectInfo, Page, is_valid_key};

/// The most threads that wait for the file system. One that hangs keeps its thread after the
/// request's time-out.
const MAX_THREADS: usize = 16;
/// A temporary file of this age was left by a process that has died.
const ABANDONED_AFTER: Duration = Duration::from_hours(24);
/// How often a put creates its directories, which a delete removes when they are empty.
const CREATE_ATTEMPTS: u32 = 8;

const TEMPORARY: &str = ".tmp";
const LOCK: &str = ".lock";

pub(super) struct DirectoryStore {
    url: String,
    files: Arc<Files>,
    threads: Arc<Semaphore>,
}

impl DirectoryStore {
    pub(super) fn new(url: &str, root: &Path, disk: Arc<dyn Disk>, rng: Rng) -> Self {
        let root = root.to_owned();
        Self {
            url: url.to_owned(),
            files: Arc::new(Files { root, disk, rng }),
            threads: Arc::new(Semaphore::new(MAX_THREADS)),
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let (threads, files) = (Arc::clone(&self.threads), Arc::clone(&self.files));
        // In a task, because a caller that reads ahead may not poll this for a long time. It would get
        // its turn meanwhile, and keep it.
        let request = AbortOnDropHandle::new(tokio::spawn(async move {
            let permit = threads.acquire_owned().await;
            let permit = permit.expect("the semaphore is never closed");
            blocking(move || {
                let _permit = permit;
                files.check_root()?;
                work(&files)
            })
            .await
        }));
        let stopped = || {
            Err(Failure::new(
                ErrorKind::Transient,
                "the process is stopping",
            ))
        };
        propagate_panic(request.await).unwrap_or_else(stopped)
    }
}

#[async_trait]
impl Backend for DirectoryStore {
    fn name(&self) -> &str {
        &self.url
    }

    async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), Failure> {
        let key = key.to_owned();
        self.run(move |files| files.put(&key, &chunks)).await
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Failure> {
        let key = key.to_owned();
        let range = move |size| match size {
            size if size > max_bytes => Err(Failure::too_long(max_bytes)),
            size => Ok(0..size),
        };
        self.run(move |files| files.read(&key, range)).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        let key = key.to_owned();
        let range = move |size| match size {
            size if size < range.end => Err(Failure::too_short(size, range.end)),
            _ => Ok(range),
        };
        self.run(move |files| files.read(&key, range)).await
    }

    async fn list(&self, prefix: &str, start_after: &str, limit: usize) -> Result<Page, Failure> {
        let (prefix, start_after) = (prefix.to_owned(), start_after.to_owned());
        self.run(move |files| {
            let mut page = Page::default();
            files.list(&prefix, &start_after, limit, &mut page)?;
            Ok(page)
        })
        .await
    }

    async fn delete(&self, keys: &[String]) -> Result<(), Failure> {
        let keys = keys.to_vec();
        self.run(move |files| Ok(files.delete(&keys)?)).await
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::PermissionDenied
            | io::ErrorKind::ReadOnlyFilesystem
            | io::ErrorKind::NotADirectory => ErrorKind::Denied,
            _ => ErrorKind::Transient,
        };
        Self::new(kind, error.to_string())
    }
}

/// The operations on files. They block.
struct Files {
    root: PathBuf,
    disk: Arc<dyn Disk>,
    rng: Rng,
}

impl Files {
    fn check_root(&self) -> Result<(), Failure> {
        if self.disk.exists(&self.root)? {
            return Ok(());
        }
        Err(Failure::denied(format!(
            "the directory {} does not exist; create it, or mount its volume",
            self.root.display()
        )))
    }

    /// The directories from that of a file up to the root.
    fn directories_above<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        let above = path.ancestors().skip(1);
        above.take_while(|dir| dir.starts_with(&self.root))
    }

    fn put(&self, key: &str, chunks: &[Bytes]) -> Result<(), Failure> {
        let path = self.root.join(key);
        let temporary = hidden_beside(&path, &format!(".{:016x}{TEMPORARY}", self.rng.u64()));
        let created = self
            .write(&temporary, chunks)
            .map_err(Failure::from)
            .and_then(|()| self.rename_if_absent(&temporary, &path));
        if created.is_err()
            && let Err(error) = remove_if_there(&*self.disk, &temporary)
        {
            tracing::debug!(%error, path = %temporary.display(), "cannot remove a temporary file");
        }
        created?;
        // Also directories that were there: another node may have created them, and not synced yet.
        for dir in self.directories_above(&path) {
            self.disk.sync_dir(dir)?;
        }
        Ok(())
    }

    fn write(&self, path: &Path, chunks: &[Bytes]) -> io::Result<()> {
        let dir = path.parent().expect("the file is below the root");
        let create = || {
            self.disk.create_dir_all(dir)?;
            self.disk.open(path, OpenMode::CreateNew)
        };
        let mut attempts = 1;
        let file = loop {
            match create() {
                Err(error) if is_removed_meanwhile(&error) && attempts < CREATE_ATTEMPTS => {
                    attempts += 1;
                }
                result => break result?,
            }
        };
        let chunks = chunks.iter().filter(|chunk| !chunk.is_empty());
        let parts: Vec<_> = chunks.map(|chunk| IoSlice::new(chunk)).collect();
        file.write_all_at(&parts, 0)?;
        file.sync_all()?;
        // The logs need the page cache more.
        file.evict_before(file.len()?)
    }

    fn rename_if_absent(&self, from: &Path, to: &Path) -> Result<(), Failure> {
        let lock = hidden_beside(to, LOCK);
        let _guard = self.disk.lock(&lock).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => Failure::transient("another put of it is under way"),
            _ => error.into(),
        })?;
        let exists = self.disk.exists(to)?;
        if !exists {
            self.disk.rename(from, to)?;
        }
        self.disk.remove_file(&lock)?;
        if exists {
            return Err(Failure::already_exists());
        }
        Ok(())
    }

    /// Reads the range that `range` returns for the object's size.
    fn read(
        &self,
        key: &str,
        range: impl FnOnce(u64) -> Result<Range<u64>, Failure>,
    ) -> Result<Bytes, Failure> {
        let file = if_there(self.disk.open(&self.root.join(key), OpenMode::Read))?;
        let file = file.ok_or_else(Failure::not_found)?;
        let range = range(file.len()?)?;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start)?;
        Ok(bytes.into())
    }

    /// Adds the objects below a directory to `page`. `prefix` is the directory's part of their keys.
    fn list(&self, prefix: &str, after: &str, limit: usize, page: &mut Page) -> io::Result<()> {
        let entries = if_there(self.disk.list(&self.root.join(prefix)))?;
        let mut names = Vec::new();
        for entry in entries.unwrap_or_default() {
            let mut name = format!("{prefix}{}", entry.name);
            if !is_valid_key(&name) {
                continue;
            }
            // With its slash, a directory sorts as the keys in it do.
            if entry.is_dir {
                name.push('/');
            }
            if name.as_str() > after || entry.is_dir && after.starts_with(&name) {
                names.push(name);
            }
        }
        names.sort_unstable();
        for name in names {
            if page.objects.len() == limit {
                page.has_more = true;
                break;
            }
            if name.ends_with('/') {
                self.list(&name, after, limit, page)?;
            } else if let Some(file) =
                if_there(self.disk.open(&self.root.join(&name), OpenMode::Read))?
            {
                let size = file.len()?;
                page.objects.push(ObjectInfo { key: name, size });
            }
        }
        Ok(())
    }

    fn delete(&self, keys: &[String]) -> io::Result<()> {
        let paths: Vec<PathBuf> = keys.iter().map(|key| self.root.join(key)).collect();
        for path in &paths {
            remove_if_there(&*self.disk, path)?;
        }
        let dirs: BTreeSet<&Path> = paths.iter().filter_map(|path| path.parent()).collect();
        for dir in dirs {
            // An expired backup must not come back once its objects are gone.
            if_there(self.disk.sync_dir(dir))?;
            if_there(self.remove_abandoned_files(dir))?;
            for empty in dir.ancestors().take_while(|it| *it != self.root) {
                match if_there(self.disk.remove_dir(empty)) {
                    Err(error) if is_in_use(&error) => break,
                    removed => drop(removed?),
                }
            }
        }
        Ok(())
    }

    fn remove_abandoned_files(&self, dir: &Path) -> io::Result<()> {
        let limit_ms = unix_ms(SystemTime::now() - ABANDONED_AFTER);
        for entry in self.disk.list(dir)? {
            let is_lock = entry.name.ends_with(LOCK);
            if !entry.name.starts_with('.') || !(is_lock || entry.name.ends_with(TEMPORARY)) {
                continue;
            }
            let path = dir.join(&entry.name);
            if self.disk.open(&path, OpenMode::Read)?.modified_ms()? > limit_ms {
                continue;
            }
            // Only its holder may remove a lock.
            match is_lock.then(|| self.disk.lock(&path)).transpose() {
                Ok(_guard) => self.disk.remove_file(&path)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns the path of a file that listings leave out, in the same directory as `path`.
fn hidden_beside(path: &Path, suffix: &str) -> PathBuf {
    let name = path.file_name().expect("a key ends with a name");
    path.with_file_name(format!(".{}{suffix}", name.display()))
}

/// Returns `None` for what does not exist. Another node may have deleted it a moment ago.
fn if_there<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// `create_dir_all` reports that a directory exists if it is removed right after that was so.
fn is_removed_meanwhile(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists
    )
}

/// Whether a directory can't be removed because it has entries, or is a mount point or a link.
fn is_in_use(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::DirectoryNotEmpty
            | io::ErrorKind::ResourceBusy
            | io::ErrorKind::NotADirectory
    )
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::SimDisk;
    use futures::FutureExt as _;

    use super::*;

    /// A stream that reads ahead is not polled while its consumer waits for another request.
    #[tokio::test(start_paused = true)]
    async fn requests_that_are_not_polled_keep_no_thread_from_others() {
        let (disk, root) = (Arc::new(SimDisk::new()), Path::new("/store"));
        disk.create_dir_all(root).unwrap();
        let store = DirectoryStore::new("file:///store", root, disk, Rng::seeded(1));
        let all_busy = store.threads.try_acquire_many(MAX_THREADS as u32).unwrap();
        let request = || Box::pin(store.run(|_| Ok(())));
        let mut suspended: Vec<_> = (0..MAX_THREADS).map(|_| request()).collect();
        for request in &mut suspended {
            assert!(request.now_or_never().is_none());
        }
        drop(all_busy);
        let answer = tokio::time::timeout(Duration::from_mins(1), request()).await;
        assert!(matches!(answer, Ok(Ok(()))));
    }
}
