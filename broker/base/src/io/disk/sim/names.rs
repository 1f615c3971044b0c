//! The simulated directory tree. Changes become durable, in order, when their directory is synced.

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};

use rand::rngs::SmallRng;

use super::super::DirEntry;

/// Identifies a file or directory independently of its name.
pub(super) type Inode = u64;

/// What an inode is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeKind {
    File,
    Dir,
}

type Entries = BTreeMap<Inode, BTreeMap<String, Inode>>;

/// A set of entries that change atomically.
type Change = Vec<(Inode, String, Option<Inode>)>;

const ROOT: Inode = 0;

/// Directories and their entries.
#[derive(Clone)]
pub(super) struct DirectoryTree {
    kinds: BTreeMap<Inode, NodeKind>,
    current: Entries,
    durable: Entries,
    pending: Vec<Change>,
    next: Inode,
}

fn apply(tree: &mut Entries, change: &Change) {
    for (folder, name, value) in change {
        let entries = tree.entry(*folder).or_default();
        match value {
            Some(inode) => entries.insert(name.clone(), *inode),
            None => entries.remove(name),
        };
    }
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl DirectoryTree {
    pub(super) fn new() -> Self {
        Self {
            kinds: BTreeMap::from([(ROOT, NodeKind::Dir)]),
            current: Entries::new(),
            durable: Entries::new(),
            pending: Vec::new(),
            next: ROOT + 1,
        }
    }

    /// The file or directory at a path.
    pub(super) fn find(&self, path: &Path) -> io::Result<Option<(Inode, NodeKind)>> {
        let mut at = ROOT;
        for component in path.components() {
            let name = match component {
                Component::Normal(name) => name.to_str().ok_or(io::ErrorKind::InvalidInput)?,
                Component::RootDir | Component::CurDir => continue,
                Component::ParentDir | Component::Prefix(_) => {
                    return Err(io::ErrorKind::InvalidInput.into());
                }
            };
            if self.kinds[&at] == NodeKind::File {
                return Err(io::ErrorKind::NotADirectory.into());
            }
            match self.current.get(&at).and_then(|entries| entries.get(name)) {
                Some(&inode) => at = inode,
                None => return Ok(None),
            }
        }
        Ok(Some((at, self.kinds[&at])))
    }

    fn folder(&self, path: &Path) -> io::Result<Inode> {
        match self.find(path)? {
            Some((inode, NodeKind::Dir)) => Ok(inode),
            Some((_, NodeKind::File)) => Err(io::ErrorKind::NotADirectory.into()),
            None => Err(not_found()),
        }
    }

    /// The parent directory of a path, which need not exist itself, and the path's last component.
    fn parent_and_name(&self, path: &Path) -> io::Result<(Inode, String)> {
        let parent = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .ok_or(io::ErrorKind::InvalidInput)?;
        Ok((self.folder(parent)?, name.to_owned()))
    }

    fn change(&mut self, change: Change) {
        apply(&mut self.current, &change);
        self.pending.push(change);
    }

    pub(super) fn make(&mut self, path: &Path, kind: NodeKind) -> io::Result<Inode> {
        let (folder, name) = self.parent_and_name(path)?;
        let inode = self.next;
        self.next += 1;
        self.kinds.insert(inode, kind);
        self.change(vec![(folder, name, Some(inode))]);
        Ok(inode)
    }

    pub(super) fn remove(&mut self, path: &Path, kind: NodeKind) -> io::Result<Inode> {
        let (inode, found) = self.find(path)?.ok_or_else(not_found)?;
        if found != kind {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let (folder, name) = self.parent_and_name(path)?;
        self.change(vec![(folder, name, None)]);
        Ok(inode)
    }

    /// Renames a file or directory. Returns the file that was replaced.
    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<Option<Inode>> {
        let (inode, _) = self.find(from)?.ok_or_else(not_found)?;
        let replaced = self
            .find(to)?
            .map(|(inode, _)| inode)
            .filter(|replaced| *replaced != inode);
        let (old_folder, old_name) = self.parent_and_name(from)?;
        let (new_folder, new_name) = self.parent_and_name(to)?;
        if replaced.is_some() || self.find(to)?.is_none() {
            self.change(vec![
                (old_folder, old_name, None),
                (new_folder, new_name, Some(inode)),
            ]);
        }
        Ok(replaced)
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let folder = self.folder(path)?;
        let entries = self.current.get(&folder).into_iter().flatten();
        Ok(entries
            .map(|(name, inode)| DirEntry {
                name: name.clone(),
                is_dir: self.kinds[inode] == NodeKind::Dir,
            })
            .collect())
    }

    pub(super) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let folder = self.folder(path)?;
        let durable = &mut self.durable;
        self.pending.retain(|change| {
            let touches = change.iter().any(|(touched, _, _)| *touched == folder);
            if touches {
                apply(durable, change);
            }
            !touches
        });
        Ok(())
    }

    pub(super) fn sync_all(&mut self) {
        self.durable.clone_from(&self.current);
        self.pending.clear();
    }

    /// The tree after a power loss, with a random subset of the unsynced changes.
    pub(super) fn after_power_loss(&self, random: &mut SmallRng) -> Self {
        let mut tree = self.durable.clone();
        for (change, survives) in self
            .pending
            .iter()
            .zip(super::survivors(random, self.pending.len()))
        {
            if survives {
                apply(&mut tree, change);
            }
        }
        Self {
            kinds: self.kinds.clone(),
            current: tree.clone(),
            durable: tree,
            pending: Vec::new(),
            next: self.next,
        }
    }

    /// What is at and below `path`, each directory before its entries.
    pub(super) fn walk(&self, path: &Path) -> Vec<(PathBuf, Inode)> {
        let Ok(Some((inode, _))) = self.find(path) else {
            return Vec::new();
        };
        let mut nodes = vec![(path.to_owned(), inode)];
        for name in self
            .current
            .get(&inode)
            .into_iter()
            .flat_map(BTreeMap::keys)
        {
            nodes.extend(self.walk(&path.join(name)));
        }
        nodes
    }

    /// All files that have a path.
    pub(super) fn file_inodes(&self) -> Vec<Inode> {
        let mut files = Vec::new();
        let mut folders = vec![ROOT];
        while let Some(folder) = folders.pop() {
            for &inode in self
                .current
                .get(&folder)
                .into_iter()
                .flat_map(BTreeMap::values)
            {
                match self.kinds[&inode] {
                    NodeKind::File => files.push(inode),
                    NodeKind::Dir => folders.push(inode),
                }
            }
        }
        files.sort_unstable();
        files.dedup();
        files
    }
}
