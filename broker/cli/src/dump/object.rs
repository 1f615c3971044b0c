//! Prints an object from `logs/` in an object store: its index, its manifest, and its batches.

use std::fmt::{self, Display};
use std::path::Path;

use chronik_base::ids::TopicPartition;
use chronik_remote::format::{Extent, Footer, FormatError, ObjectIndex};
use chronik_remote::keys;
use chronik_remote::manifest::{Manifest, ObjectEntry, PageEntry, decode_page, unpack};
use serde::Serialize;

use super::segment::SegmentDump;
use crate::Failure;
use crate::args::GlobalArgs;

#[derive(Serialize)]
struct ObjectDump<'a> {
    index: Option<IndexDump>,
    /// The objects that its manifest or its page lists.
    entries: Vec<EntryRow>,
    records: SegmentDump<&'a [u8]>,
}

#[derive(Serialize)]
struct IndexDump {
    topic_id: String,
    partition: i32,
    start: i64,
    end: i64,
    blocks: usize,
    aborted_transactions: Vec<TransactionRow>,
    /// Those that are open at its end.
    open_transactions: Vec<TransactionRow>,
}

#[derive(Serialize)]
struct TransactionRow {
    producer_id: i64,
    first_offset: i64,
    aborted: bool,
}

#[derive(Serialize)]
struct EntryRow {
    /// `object` or `page`.
    kind: &'static str,
    key: String,
    start: i64,
    end: i64,
    bytes: u64,
}

impl From<&ObjectIndex> for IndexDump {
    fn from(index: &ObjectIndex) -> Self {
        let aborted = index.aborted.iter().map(|it| TransactionRow {
            producer_id: it.producer_id.get(),
            first_offset: it.first.get(),
            aborted: true,
        });
        let open = index.open.iter().map(|it| TransactionRow {
            producer_id: it.producer_id.get(),
            first_offset: it.first.get(),
            aborted: it.is_aborted,
        });
        Self {
            topic_id: index.partition.topic.to_string(),
            partition: index.partition.partition.get(),
            start: index.start.get(),
            end: index.end.get(),
            blocks: index.blocks.len(),
            aborted_transactions: aborted.collect(),
            open_transactions: open.collect(),
        }
    }
}

impl EntryRow {
    fn of_object(partition: TopicPartition, object: &ObjectEntry) -> Self {
        Self {
            kind: "object",
            key: keys::log_object(partition, object.id),
            start: object.start.get(),
            end: object.end.get(),
            bytes: object.bytes(),
        }
    }

    fn of_page(partition: TopicPartition, page: &PageEntry) -> Self {
        Self {
            kind: "page",
            key: keys::log_object(partition, page.id),
            start: page.start.get(),
            end: page.end.get(),
            bytes: page.bytes,
        }
    }
}

/// Prints all that is whole, and then fails with all that is not.
pub(super) fn dump(
    path: &Path,
    object: &[u8],
    footer: Footer,
    with_records: bool,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let mut damage = Vec::new();
    let index = decode_part(object, footer.index, ObjectIndex::decode, &mut damage);
    for block in index.iter().flat_map(|index| &index.blocks) {
        decode_part(
            object,
            Some(block.extent),
            |it| block.verify(it),
            &mut damage,
        );
    }
    let mut entries = Vec::new();
    if let Some(manifest) = decode_part(object, footer.manifest, Manifest::decode, &mut damage) {
        let id = manifest.partition;
        entries.extend(manifest.pages.iter().map(|it| EntryRow::of_page(id, it)));
        entries.extend(
            manifest
                .objects
                .iter()
                .map(|it| EntryRow::of_object(id, it)),
        );
    }
    if let Some((id, objects)) = decode_part(object, footer.page, decode_page, &mut damage) {
        entries.extend(objects.iter().map(|it| EntryRow::of_object(id, it)));
    }
    let batches_end = footer.index.map_or(0, |it| it.position as usize);
    let dump = ObjectDump {
        index: index.as_ref().map(IndexDump::from),
        entries,
        records: SegmentDump::new(&object[..batches_end.min(object.len())], with_records),
    };
    global.stdout().print(&dump, |_| &dump)?;
    damage.extend(dump.records.into_damage());
    if damage.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "{}: {}",
        path.display(),
        damage.join("\n")
    )))
}

/// Prints each object of a pack, and then fails with the first that is not whole.
pub(super) fn dump_pack(
    path: &Path,
    pack: &[u8],
    with_records: bool,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let objects =
        unpack(pack).map_err(|why| Failure::Failed(format!("{}: {why}", path.display())))?;
    let mut result = Ok(());
    for (object, footer) in objects {
        result = result.and(dump(path, object, footer, with_records, global));
    }
    result
}

fn decode_part<T>(
    object: &[u8],
    extent: Option<Extent>,
    decode: impl FnOnce(&[u8]) -> Result<T, FormatError>,
    damage: &mut Vec<String>,
) -> Option<T> {
    let range = extent?.range();
    let bytes = object.get(range.start as usize..range.end as usize);
    let bytes = bytes.ok_or_else(|| FormatError::new("a part ends after the object"));
    let decoded = bytes.and_then(decode);
    decoded.map_err(|why| damage.push(why.to_string())).ok()
}

impl Display for ObjectDump<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(index) = &self.index {
            let (topic, partition) = (&index.topic_id, index.partition);
            let (start, last, blocks) = (index.start, index.end - 1, index.blocks);
            writeln!(
                f,
                "topic {topic}  partition {partition}  offsets {start}..{last}  {blocks} blocks"
            )?;
            let aborted = index.aborted_transactions.iter().map(|it| ("aborted", it));
            let open = index.open_transactions.iter().map(|it| ("open", it));
            for (state, it) in aborted.chain(open) {
                let (producer, first) = (it.producer_id, it.first_offset);
                writeln!(
                    f,
                    "{state} transaction of producer {producer} from offset {first}"
                )?;
            }
        }
        for it in &self.entries {
            let (start, last) = (it.start, it.end - 1);
            writeln!(
                f,
                "lists {} {}  offsets {start}..{last}  {} bytes",
                it.kind, it.key, it.bytes
            )?;
        }
        self.records.fmt(f)
    }
}
