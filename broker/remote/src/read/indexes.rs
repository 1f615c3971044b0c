//! Loads manifests, their pages and the indexes of objects, and keeps the most recently used. An
//! object never changes, so no entry gets stale: a new manifest has another key.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{ManifestLocation, ObjectId};
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};

use super::memory::{Lease, MemoryPool};
use crate::format::ObjectIndex;
use crate::manifest::{self, Manifest, ObjectEntry, ObjectError, PageEntry};
use crate::store::Store;

/// While a part is decoded, it takes at most so many times its stored size.
const LOAD_FACTOR: usize = 3;
/// The memory of an entry besides its part, bytes.
const ENTRY_BYTES: usize = 256;

/// A part of an object: partition, object, position and kind. A wrong manifest may name one position
/// as two kinds.
type PartKey = (TopicPartition, ObjectId, u64, PartKind);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PartKind {
    Manifest,
    Page,
    Index,
}

struct Part {
    decoded: Box<dyn Any + Send + Sync>,
    _memory: Lease,
}

/// All that need a part share its cell, and so its download.
type PartCell = Arc<OnceCell<Result<Part, ObjectError>>>;

#[derive(Default)]
struct Parts {
    /// Each with the value of `uses` at its last use.
    cells: BTreeMap<PartKey, (PartCell, u64)>,
    uses: u64,
}

/// Callers look at a part in a closure. So none holds memory while it waits for more.
pub(super) struct IndexCache {
    store: Store,
    parts: Mutex<Parts>,
    memory: Arc<MemoryPool>,
    /// Held by the load that is first in line for memory.
    queue: tokio::sync::Mutex<()>,
    use_ended: Notify,
}

impl IndexCache {
    pub(super) fn new(store: Store, memory_bytes: usize) -> Self {
        Self {
            store,
            parts: Mutex::default(),
            memory: MemoryPool::new(memory_bytes),
            queue: tokio::sync::Mutex::default(),
            use_ended: Notify::new(),
        }
    }

    pub(super) fn memory(&self) -> &MemoryPool {
        &self.memory
    }

    pub(super) async fn with_manifest<T>(
        &self,
        partition: TopicPartition,
        at: ManifestLocation,
        look: impl FnOnce(&Manifest) -> T,
    ) -> Result<T, ObjectError> {
        let load = async {
            let manifest = manifest::load_first_level(&self.store, partition, at).await?;
            Ok((manifest.memory_bytes(), manifest))
        };
        let key = (partition, at.object, at.position, PartKind::Manifest);
        self.with_part(key, at.len, load, look).await
    }

    pub(super) async fn with_page<T>(
        &self,
        partition: TopicPartition,
        page: &PageEntry,
        look: impl FnOnce(&[ObjectEntry]) -> T,
    ) -> Result<T, ObjectError> {
        let load = async {
            let objects = manifest::load_page(&self.store, partition, page).await?;
            Ok((vec_bytes(&objects), objects))
        };
        let key = (partition, page.id, page.extent.position, PartKind::Page);
        let look = |objects: &Vec<ObjectEntry>| look(objects);
        self.with_part(key, page.extent.len, load, look).await
    }

    pub(super) async fn with_index<T>(
        &self,
        partition: TopicPartition,
        object: &ObjectEntry,
        look: impl FnOnce(&ObjectIndex) -> T,
    ) -> Result<T, ObjectError> {
        let load = async {
            let mut index = manifest::load_index(&self.store, partition, object).await?;
            index.open = Vec::new();
            Ok((vec_bytes(&index.blocks) + vec_bytes(&index.aborted), index))
        };
        let key = (partition, object.id, object.index.position, PartKind::Index);
        self.with_part(key, object.index.len, load, look).await
    }

    /// `load` returns the part with its size in memory. It runs only if the part is missing.
    async fn with_part<P: Any + Send + Sync, T>(
        &self,
        key: PartKey,
        stored_bytes: u32,
        load: impl Future<Output = Result<(usize, P), ObjectError>>,
        look: impl FnOnce(&P) -> T,
    ) -> Result<T, ObjectError> {
        let part_use = PartUse::begin(self, key);
        let loading = part_use.cell().get_or_init(|| async {
            let bytes = stored_bytes as usize * LOAD_FACTOR + ENTRY_BYTES;
            let mut memory = self.reserve(bytes).await;
            let (bytes, decoded) = load.await?;
            memory.shrink_to(bytes + ENTRY_BYTES);
            Ok(Part {
                decoded: Box::new(decoded),
                _memory: memory,
            })
        });
        let part = loading.await.as_ref().map_err(Clone::clone)?;
        let decoded = part.decoded.downcast_ref();
        Ok(look(decoded.expect("a key has the kind of its part")))
    }

    /// Waits for memory. A part that is larger than all of it is loaded when nothing else is there.
    async fn reserve(&self, bytes: usize) -> Lease {
        let _first_in_line = self.queue.lock().await;
        loop {
            let use_ended = self.use_ended.notified();
            while !self.memory.has_room(bytes) && self.evict_one() {}
            if self.memory.has_room(bytes) || self.memory.used() == 0 {
                return self.memory.lease(bytes);
            }
            use_ended.await;
        }
    }

    /// Evicts the least recently used part. Returns false if all are in use.
    fn evict_one(&self) -> bool {
        let cells = &mut self.parts.lock().cells;
        let unused = cells.iter().filter(|(_, it)| Arc::strong_count(&it.0) == 1);
        let oldest = unused.min_by_key(|(_, it)| it.1).map(|(key, _)| *key);
        oldest.is_some_and(|key| cells.remove(&key).is_some())
    }
}

fn vec_bytes<T>(items: &Vec<T>) -> usize {
    items.capacity() * size_of::<T>()
}

/// Keeps a part from being evicted. It cleans up when it is dropped, because a search by time can be
/// cancelled at any point.
struct PartUse<'a> {
    cache: &'a IndexCache,
    key: PartKey,
    /// `None` only while it is dropped.
    cell: Option<PartCell>,
}

impl<'a> PartUse<'a> {
    fn begin(cache: &'a IndexCache, key: PartKey) -> Self {
        let parts = &mut *cache.parts.lock();
        parts.uses += 1;
        let (cell, last_use) = parts.cells.entry(key).or_default();
        if matches!(cell.get(), Some(Err(_))) {
            *cell = PartCell::default();
        }
        *last_use = parts.uses;
        Self {
            cache,
            key,
            cell: Some(Arc::clone(cell)),
        }
    }

    fn cell(&self) -> &PartCell {
        self.cell.as_ref().expect("it is not being dropped")
    }
}

impl Drop for PartUse<'_> {
    fn drop(&mut self) {
        let cells = &mut self.cache.parts.lock().cells;
        self.cell = None;
        let is_garbage = cells.get(&self.key).is_some_and(|(cell, _)| {
            Arc::strong_count(cell) == 1 && !matches!(cell.get(), Some(Ok(_)))
        });
        if is_garbage {
            cells.remove(&self.key);
        }
        self.cache.use_ended.notify_waiters();
    }
}
