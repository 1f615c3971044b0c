//! The manifest: the list of the objects that make up a partition's remote log. The last object of
//! each upload has one, and Raft knows where the newest is.
//!
//! A manifest has two levels. The newest objects are listed in the manifest itself. Older ones are
//! listed in *pages*: objects without batches, which later manifests name again. So the size of an
//! upload hardly depends on the size of the log.
//!
//! - `codec`: the encoding
//! - `layout`: the bytes of whole objects
//! - `pack`: the bytes of a pack, which many partitions share
//! - `load`: downloads of manifests, pages, indexes and blocks

mod codec;
mod layout;
mod load;
mod pack;
#[cfg(test)]
mod tests;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::record::batch::NO_TIMESTAMP;
use chronik_core::log::LeaderEpochCache;
use chronik_core::metadata::ObjectId;
pub use codec::{decode_page, encode_page};
pub(crate) use layout::{data_object, last_object, page_object};
pub use load::{
    FullManifest, ObjectError, load, load_blocks, load_first_level, load_index, load_object,
    load_page,
};
pub(crate) use pack::{Member, pack};
pub use pack::{is_pack, unpack};

use crate::format::{Extent, FormatError, Object, ObjectIndex, OpenTransaction};

/// An object with batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObjectEntry {
    pub id: ObjectId,
    pub start: Offset,
    pub end: Offset,
    /// Its index and transactions, which follow the batches.
    pub index: Extent,
    /// The largest timestamp of the batches, ms.
    pub max_timestamp: i64,
    /// When it was uploaded, ms. Retention uses this if the batches have no timestamps.
    pub uploaded_ms: i64,
}

impl ObjectEntry {
    /// `index` is the object's, encoded.
    fn new(id: ObjectId, object: &Object, index: &[u8], now_ms: i64) -> Self {
        let timestamps = object.index.blocks.iter().map(|block| block.max_timestamp);
        Self {
            id,
            start: object.index.start,
            end: object.index.end,
            index: Extent::of(index, object.data.len() as u64),
            max_timestamp: timestamps.max().unwrap_or(NO_TIMESTAMP),
            uploaded_ms: now_ms,
        }
    }

    /// The size of the batches.
    pub fn bytes(&self) -> u64 {
        self.index.position
    }

    /// Decodes the bytes at [`Self::index`], and checks that they are this object's.
    pub fn decode_index(
        &self,
        partition: TopicPartition,
        bytes: &[u8],
    ) -> Result<ObjectIndex, FormatError> {
        let index = ObjectIndex::decode(bytes)?;
        let found = (index.partition, index.start, index.end, index.bytes());
        if found != (partition, self.start, self.end, self.bytes()) {
            return Err(FormatError::new("the index is that of another object"));
        }
        Ok(index)
    }
}

/// A page: an object that lists older objects. It never changes, so it may list some before `start`,
/// which have expired and are no longer named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageEntry {
    pub id: ObjectId,
    pub start: Offset,
    /// The end of the oldest object that is still named.
    pub first_end: Offset,
    pub end: Offset,
    /// The list in the page's object.
    pub extent: Extent,
    /// The size of the batches of all named objects.
    pub bytes: u64,
    /// Their largest timestamp, ms.
    pub max_timestamp: i64,
}

impl PageEntry {
    /// The entry that names these objects of a page. There is at least one.
    fn new(id: ObjectId, extent: Extent, objects: &[ObjectEntry]) -> Self {
        let timestamps = objects.iter().map(|object| object.max_timestamp);
        Self {
            id,
            start: objects[0].start,
            first_end: objects[0].end,
            end: objects[objects.len() - 1].end,
            extent,
            bytes: total(objects.iter().map(ObjectEntry::bytes)),
            max_timestamp: timestamps.max().unwrap_or(NO_TIMESTAMP),
        }
    }

    /// An entry that stands for all objects of a lost page, until they are replaced.
    pub(crate) fn as_object(&self) -> ObjectEntry {
        ObjectEntry {
            id: self.id,
            start: self.start,
            end: self.end,
            index: self.extent,
            max_timestamp: self.max_timestamp,
            uploaded_ms: 0,
        }
    }

    /// Decodes the bytes at [`Self::extent`], and returns the objects that are still named.
    pub fn decode(
        &self,
        partition: TopicPartition,
        bytes: &[u8],
    ) -> Result<Vec<ObjectEntry>, FormatError> {
        let (found, mut objects) = decode_page(bytes)?;
        objects.retain(|object| object.end > self.start);
        let is_this_page = found == partition
            && !objects.is_empty()
            && Self::new(self.id, self.extent, &objects) == *self;
        if !is_this_page {
            return Err(FormatError::new("the page is not the one in the manifest"));
        }
        Ok(objects)
    }
}

/// The first level of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    pub partition: TopicPartition,
    /// May be below the log start.
    pub start: Offset,
    pub end: Offset,
    /// Oldest first. With `objects` after them, they cover `start..end` without gaps.
    pub pages: Vec<PageEntry>,
    pub objects: Vec<ObjectEntry>,
    /// The leader epochs that begin below `end`.
    pub epochs: LeaderEpochCache,
    /// The transactions that are open at `end`.
    pub open: Vec<OpenTransaction>,
    /// When the log was last uploaded from its start, ms (rule 15).
    pub created_ms: i64,
}

impl Manifest {
    /// The manifest of a remote log that begins at `start`, and has no objects yet.
    pub fn empty(partition: TopicPartition, start: Offset, now_ms: i64) -> Self {
        Self {
            partition,
            start,
            end: start,
            pages: Vec::new(),
            objects: Vec::new(),
            epochs: LeaderEpochCache::default(),
            open: Vec::new(),
            created_ms: now_ms,
        }
    }

    /// The size of the batches of all objects.
    pub fn bytes(&self) -> u64 {
        let pages = self.pages.iter().map(|page| page.bytes);
        total(pages.chain(self.objects.iter().map(ObjectEntry::bytes)))
    }

    /// About the memory that this value takes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(&*self.pages)
            + size_of_val(&*self.objects)
            + size_of_val(self.epochs.entries())
            + size_of_val(&*self.open)
    }

    /// The objects that are in packs. Only a manifest that is in a pack itself has any, and no page.
    pub(crate) fn packed(&self) -> impl Iterator<Item = &ObjectEntry> {
        self.objects.iter().filter(|it| it.id.slot.is_some())
    }

    /// The end of the oldest object, which expires when the log start gets there.
    pub fn first_end(&self) -> Option<Offset> {
        let in_page = self.pages.first().map(|page| page.first_end);
        in_page.or(self.objects.first().map(|object| object.end))
    }

    /// The page of which some objects end at or below `log_start`, but not all.
    pub(crate) fn partly_expired_page(&self, log_start: Offset) -> Option<&PageEntry> {
        let is_split = |page: &&PageEntry| (page.first_end..page.end).contains(&log_start);
        self.pages.iter().find(is_split)
    }

    /// Drops the objects that end at or below `log_start`. `page` has the objects of
    /// [`Self::partly_expired_page`], if there is one.
    pub(crate) fn expire(&mut self, log_start: Offset, page: &[ObjectEntry]) {
        self.pages.retain(|page| page.end > log_start);
        self.objects.retain(|object| object.end > log_start);
        if let Some(first) = self.pages.first_mut()
            && first.first_end <= log_start
        {
            let expired = page.partition_point(|object| object.end <= log_start);
            *first = PageEntry::new(first.id, first.extent, &page[expired..]);
        }
        if log_start > self.end {
            // The records in between are never uploaded, and may end these transactions.
            self.open.clear();
            self.end = log_start;
        }
        let in_page = self.pages.first().map(|page| page.start);
        let first_start = in_page.or(self.objects.first().map(|object| object.start));
        self.start = first_start.unwrap_or(self.end);
    }

    /// Adds an object at the end.
    pub(crate) fn push(&mut self, object: ObjectEntry) {
        assert_eq!(object.start, self.end, "a remote log has no gaps");
        self.end = object.end;
        self.objects.push(object);
    }

    /// Drops the last object, because a longer one replaces it (rule 2).
    pub(crate) fn pop(&mut self) {
        if let Some(last) = self.objects.pop() {
            self.end = last.start;
            // The others are found again in the batches.
            self.open.retain(|open| open.first < last.start);
        }
    }

    /// The objects that have to move to a page, so that there are at most `max_entries` after one
    /// more is added.
    pub(crate) fn next_page(&self, max_entries: usize) -> Option<&[ObjectEntry]> {
        let is_full = self.objects.len() >= max_entries.max(1);
        is_full.then(|| &self.objects[..max_entries.div_ceil(2).max(1)])
    }

    /// Replaces the oldest objects with the page that lists them.
    pub(crate) fn add_page(&mut self, page: PageEntry) {
        assert_eq!(page.start, self.objects[0].start, "pages have no gaps");
        self.objects.retain(|object| object.end > page.end);
        self.pages.push(page);
    }
}

fn total(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}
