//! Puts the parts of an object together. Each function returns the bytes to upload, and what names
//! them afterwards.

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{ManifestLocation, ObjectId};

use super::{Manifest, ObjectEntry, PageEntry, encode_page};
use crate::format::{Extent, Footer, Object};

/// The parts of an object so far.
#[derive(Default)]
struct Parts {
    chunks: Vec<Bytes>,
    footer: Footer,
}

impl Parts {
    fn add(&mut self, part: Vec<u8>) -> Extent {
        let position = self.chunks.iter().map(|chunk| chunk.len() as u64).sum();
        let extent = Extent::of(&part, position);
        self.chunks.push(part.into());
        extent
    }

    fn add_batches(&mut self, id: ObjectId, object: &Object, now_ms: i64) -> ObjectEntry {
        let index = object.index.encode();
        let entry = ObjectEntry::new(id, object, &index, now_ms);
        self.chunks.push(object.data.clone());
        self.footer.index = Some(self.add(index));
        entry
    }

    fn finish(mut self) -> Vec<Bytes> {
        self.add(self.footer.encode());
        self.chunks
    }
}

/// An object with batches that is not the last of its upload.
pub(crate) fn data_object(id: ObjectId, object: &Object, now_ms: i64) -> (Vec<Bytes>, ObjectEntry) {
    let mut parts = Parts::default();
    let entry = parts.add_batches(id, object, now_ms);
    (parts.finish(), entry)
}

/// A page that lists these objects.
pub(crate) fn page_object(
    id: ObjectId,
    partition: TopicPartition,
    objects: &[ObjectEntry],
) -> (Vec<Bytes>, PageEntry) {
    let mut parts = Parts::default();
    let extent = parts.add(encode_page(partition, objects));
    parts.footer.page = Some(extent);
    (parts.finish(), PageEntry::new(id, extent, objects))
}

/// The last object of an upload. Its manifest is `manifest`, with the object itself if it has batches.
pub(crate) fn last_object(
    id: ObjectId,
    object: Option<&Object>,
    mut manifest: Manifest,
    now_ms: i64,
) -> (Vec<Bytes>, (Manifest, ManifestLocation)) {
    let mut parts = Parts::default();
    if let Some(object) = object {
        manifest.push(parts.add_batches(id, object, now_ms));
        manifest.open.clone_from(&object.index.open);
    }
    let extent = parts.add(manifest.encode());
    parts.footer.manifest = Some(extent);
    let location = ManifestLocation {
        object: id,
        position: extent.position,
        len: extent.len,
    };
    (parts.finish(), (manifest, location))
}
