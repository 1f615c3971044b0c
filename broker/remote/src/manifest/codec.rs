//! The encoding of manifests and pages. Only the end of each entry is stored, so entries cannot have
//! gaps or overlap.

use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::log::{EpochEntry, LeaderEpochCache};
use chronik_core::metadata::{ObjectId, PackId, PackSlot, Timeline};

use super::{Manifest, ObjectEntry, PageEntry};
use crate::format::part::{Reader, Writer};
use crate::format::{Extent, FormatError, read_open_transactions, write_open_transactions};

const MANIFEST: [u8; 4] = *b"MNFT";
const PAGE: [u8; 4] = *b"PAGE";
const VERSION: u16 = 1;
/// That of a manifest in a pack. It ends with the slots of the objects that have one.
const PACKED_VERSION: u16 = 2;

const OBJECT_BYTES: usize = 52;
const PAGE_BYTES: usize = 60;
const EPOCH_BYTES: usize = 12;
const SLOT_BYTES: usize = 36;

/// The largest index or page that a manifest may name, because readers allocate that much. An index
/// is smaller than its object's batches, which are at most 256 MiB.
const MAX_PART_BYTES: u32 = 256 << 20;

impl Manifest {
    pub fn encode(&self) -> Vec<u8> {
        let is_packed = self.packed().next().is_some();
        let mut writer = Writer::new(MANIFEST, if is_packed { PACKED_VERSION } else { VERSION });
        writer.partition(self.partition);
        writer.offset(self.start);
        writer.i64(self.created_ms);
        writer.count(self.pages.len());
        for page in &self.pages {
            write_id(&mut writer, page.id);
            writer.offset(page.first_end);
            writer.offset(page.end);
            writer.extent(page.extent);
            writer.u64(page.bytes);
            writer.i64(page.max_timestamp);
        }
        write_objects(&mut writer, &self.objects);
        writer.count(self.epochs.entries().len());
        for entry in self.epochs.entries() {
            writer.i32(entry.epoch.get());
            writer.offset(entry.start);
        }
        write_open_transactions(&mut writer, &self.open);
        if is_packed {
            write_slots(&mut writer, &self.objects);
        }
        writer.finish()
    }

    /// The size of the encoding once the last object has got a slot.
    pub(super) fn bytes_in_pack(&self) -> usize {
        let count_bytes = if self.packed().next().is_none() { 4 } else { 0 };
        self.encode().len() + count_bytes + SLOT_BYTES
    }

    /// Divides bytes into the manifest at their front, and the rest.
    pub(super) fn split_first(bytes: &[u8]) -> Result<(&[u8], &[u8]), FormatError> {
        let (_, rest) = Reader::new(bytes, MANIFEST, "manifest", PACKED_VERSION)?;
        Ok(bytes.split_at(bytes.len() - rest.len()))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let mut reader = Reader::whole(bytes, MANIFEST, "manifest", PACKED_VERSION)?;
        let (partition, start, created_ms) = (reader.partition()?, reader.offset()?, reader.i64()?);
        let pages = read_pages(&mut reader, start)?;
        let pages_end = pages.last().map_or(start, |page| page.end);
        let objects = read_objects(&mut reader, pages_end)?;
        let mut manifest = Self {
            partition,
            start,
            end: objects.last().map_or(pages_end, |object| object.end),
            pages,
            objects,
            epochs: read_epochs(&mut reader)?,
            open: read_open_transactions(&mut reader)?,
            created_ms,
        };
        if reader.version() == PACKED_VERSION {
            read_slots(&mut reader, &mut manifest.objects)?;
        }
        reader.finish()?;
        Ok(manifest)
    }
}

/// Encodes the page that lists these neighbouring objects. There is at least one.
pub fn encode_page(partition: TopicPartition, objects: &[ObjectEntry]) -> Vec<u8> {
    assert!(
        objects.iter().all(|it| it.id.slot.is_none()),
        "a page names no pack"
    );
    let mut writer = Writer::new(PAGE, VERSION);
    writer.partition(partition);
    writer.offset(objects[0].start);
    write_objects(&mut writer, objects);
    writer.finish()
}

/// All objects that a page lists. A manifest may name fewer: see [`PageEntry::decode`].
pub fn decode_page(bytes: &[u8]) -> Result<(TopicPartition, Vec<ObjectEntry>), FormatError> {
    let mut reader = Reader::whole(bytes, PAGE, "page", VERSION)?;
    let (partition, start) = (reader.partition()?, reader.offset()?);
    let objects = read_objects(&mut reader, start)?;
    reader.check(!objects.is_empty(), "lists no object")?;
    reader.finish()?;
    Ok((partition, objects))
}

fn write_id(writer: &mut Writer, id: ObjectId) {
    writer.u32(id.timeline.get());
    writer.i32(id.leader_epoch.get());
    writer.u64(id.sequence);
}

fn read_id(reader: &mut Reader<'_>) -> Result<ObjectId, FormatError> {
    Ok(ObjectId {
        timeline: Timeline::new(reader.u32()?).ok_or_else(|| reader.error("names timeline 0"))?,
        leader_epoch: reader.id(Reader::i32)?,
        sequence: reader.u64()?,
        slot: None,
    })
}

fn write_slots(writer: &mut Writer, objects: &[ObjectEntry]) {
    let slots = objects.iter().enumerate();
    let slots: Vec<_> = slots
        .filter_map(|(at, it)| Some((at, it.id.slot?)))
        .collect();
    writer.count(slots.len());
    for (at, slot) in slots {
        writer.count(at);
        writer.u64(slot.pack.index);
        writer.i32(slot.pack.node.get());
        writer.u32(slot.pack.number);
        writer.u32(slot.pack_bytes);
        writer.u32(slot.position);
        writer.u64(slot.oldest_index);
    }
}

fn read_slots(reader: &mut Reader<'_>, objects: &mut [ObjectEntry]) -> Result<(), FormatError> {
    let (count, mut next) = (reader.count(SLOT_BYTES)?, 0);
    for _ in 0..count {
        let at = reader.u32()? as usize;
        reader.check(
            (next..objects.len()).contains(&at),
            "has a slot for no object",
        )?;
        objects[at].id.slot = Some(PackSlot {
            pack: PackId {
                index: reader.u64()?,
                node: reader.id(Reader::i32)?,
                number: reader.u32()?,
            },
            pack_bytes: reader.u32()?,
            position: reader.u32()?,
            oldest_index: reader.u64()?,
        });
        next = at + 1;
    }
    reader.check(count > 0, "has no slot")
}

fn read_part_extent(reader: &mut Reader<'_>) -> Result<Extent, FormatError> {
    let extent = reader.extent()?;
    let is_possible = (1..=MAX_PART_BYTES).contains(&extent.len);
    reader.check(is_possible, "names a part of an impossible size")?;
    Ok(extent)
}

fn write_objects(writer: &mut Writer, objects: &[ObjectEntry]) {
    writer.count(objects.len());
    for object in objects {
        write_id(writer, object.id);
        writer.offset(object.end);
        writer.extent(object.index);
        writer.i64(object.max_timestamp);
        writer.i64(object.uploaded_ms);
    }
}

fn read_objects(
    reader: &mut Reader<'_>,
    mut start: Offset,
) -> Result<Vec<ObjectEntry>, FormatError> {
    let count = reader.count(OBJECT_BYTES)?;
    let mut objects = Vec::with_capacity(count);
    for _ in 0..count {
        let object = ObjectEntry {
            id: read_id(reader)?,
            start,
            end: reader.offset_after(start)?,
            index: read_part_extent(reader)?,
            max_timestamp: reader.i64()?,
            uploaded_ms: reader.i64()?,
        };
        start = object.end;
        objects.push(object);
    }
    Ok(objects)
}

fn read_pages(reader: &mut Reader<'_>, mut start: Offset) -> Result<Vec<PageEntry>, FormatError> {
    let count = reader.count(PAGE_BYTES)?;
    let mut pages = Vec::with_capacity(count);
    for _ in 0..count {
        let page = PageEntry {
            id: read_id(reader)?,
            start,
            first_end: reader.offset_after(start)?,
            end: reader.offset()?,
            extent: read_part_extent(reader)?,
            bytes: reader.u64()?,
            max_timestamp: reader.i64()?,
        };
        reader.check(page.first_end <= page.end, "has a page that ends too early")?;
        start = page.end;
        pages.push(page);
    }
    Ok(pages)
}

fn read_epochs(reader: &mut Reader<'_>) -> Result<LeaderEpochCache, FormatError> {
    let count = reader.count(EPOCH_BYTES)?;
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        entries.push(EpochEntry {
            epoch: reader.id(Reader::i32)?,
            start: reader.offset()?,
        });
    }
    LeaderEpochCache::from_entries(entries)
        .ok_or_else(|| reader.error("has leader epochs that are out of order"))
}
