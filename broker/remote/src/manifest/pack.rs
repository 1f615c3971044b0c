//! A pack: the last objects of many small uploads under one key (rule 27).
//!
//! ```text
//! blocks │ index │ transactions │ … the same for each other partition │ all manifests │ trailer
//! ```
//!
//! The manifests are together because the next uploads read all of them, and nothing else.

use bytes::Bytes;
use chronik_core::metadata::{ManifestLocation, ObjectId, PackId, PackSlot};

use super::{Manifest, ObjectEntry};
use crate::format::part::{Reader, Writer};
use crate::format::{Extent, Footer, FormatError, Object};

const TRAILER: [u8; 4] = *b"PACK";
const VERSION: u16 = 1;
const TRAILER_BYTES: usize = crate::format::part::FRAME_BYTES + 12;

/// One partition's part of a pack.
pub(crate) struct Member {
    data: Bytes,
    index: Bytes,
    /// Its last object is this one. That lacks only its slot.
    manifest: Manifest,
    manifest_bytes: usize,
}

impl Member {
    /// Adds the object to the manifest. `id` has no slot yet.
    pub(crate) fn new(id: ObjectId, object: &Object, mut manifest: Manifest, now_ms: i64) -> Self {
        let index = object.index.encode();
        manifest.push(ObjectEntry::new(id, object, &index, now_ms));
        manifest.open.clone_from(&object.index.open);
        Self {
            // The object's buffer has room to spare.
            data: Bytes::copy_from_slice(&object.data),
            index: index.into(),
            manifest_bytes: manifest.bytes_in_pack(),
            manifest,
        }
    }

    /// What it adds to the size of a pack.
    pub(crate) fn bytes(&self) -> usize {
        self.data.len() + self.index.len() + self.manifest_bytes
    }
}

/// The bytes of a pack, which must have less than 4 GiB, and the manifest of each member.
pub(crate) fn pack(
    pack: PackId,
    members: Vec<Member>,
) -> (Vec<Bytes>, Vec<(Manifest, ManifestLocation)>) {
    let size = |bytes: usize| u32::try_from(bytes).expect("a pack has less than 4 GiB");
    let pack_bytes = size(members.iter().map(Member::bytes).sum::<usize>() + TRAILER_BYTES);
    let objects_end = size(
        members
            .iter()
            .map(|it| it.data.len() + it.index.len())
            .sum(),
    );
    let (mut chunks, mut manifests, mut named) = (Vec::new(), Vec::new(), Vec::new());
    let mut position = 0;
    for member in members {
        let mut manifest = member.manifest;
        let slots = manifest.objects.iter().filter_map(|it| it.id.slot);
        let oldest_index = slots.map(|it| it.pack.index).fold(pack.index, u64::min);
        let own = manifest.objects.last_mut().expect("`new` has added it");
        own.id.slot = Some(PackSlot {
            pack,
            pack_bytes,
            position,
            oldest_index,
        });
        let location = ManifestLocation {
            object: own.id,
            position: u64::from(objects_end - position) + manifests.len() as u64,
            len: size(member.manifest_bytes),
        };
        let encoded = manifest.encode();
        assert_eq!(encoded.len(), member.manifest_bytes, "sizes are fixed");
        manifests.extend(encoded);
        position += size(member.data.len() + member.index.len());
        chunks.extend([member.data, member.index]);
        named.push((manifest, location));
    }
    let mut trailer = Writer::new(TRAILER, VERSION);
    trailer.extent(Extent::of(&manifests, objects_end.into()));
    chunks.extend([manifests, trailer.finish()].map(Bytes::from));
    (chunks, named)
}

/// Where the manifests are, if `tail` is the end of a pack.
fn manifests_extent(tail: &[u8]) -> Result<Extent, FormatError> {
    let bytes = &tail[tail.len().saturating_sub(TRAILER_BYTES)..];
    let mut reader = Reader::whole(bytes, TRAILER, "trailer", VERSION)?;
    let extent = reader.extent()?;
    reader.finish().map(|()| extent)
}

/// Whether these are the last bytes of a pack.
pub fn is_pack(tail: &[u8]) -> bool {
    manifests_extent(tail).is_ok()
}

/// For tools that have only a pack: the bytes from each of its objects on, and where the parts are in
/// those.
pub fn unpack(pack: &[u8]) -> Result<Vec<(&[u8], Footer)>, FormatError> {
    let range = manifests_extent(pack)?.range();
    let misplaced = || FormatError::new("a part of the pack is not where it should be");
    let manifests = pack.get(range.start as usize..range.end as usize);
    let (mut manifests, mut objects) = (manifests.ok_or_else(misplaced)?, Vec::new());
    while !manifests.is_empty() {
        let at = range.end - manifests.len() as u64;
        let part;
        (part, manifests) = Manifest::split_first(manifests)?;
        let own = Manifest::decode(part)?.objects.pop();
        let (own, slot) = own
            .and_then(|it| Some((it, it.id.slot?)))
            .filter(|(_, slot)| u64::from(slot.position) <= at)
            .ok_or_else(misplaced)?;
        let footer = Footer {
            index: Some(own.index),
            manifest: Some(Extent::of(part, at - u64::from(slot.position))),
            page: None,
        };
        objects.push((&pack[slot.position as usize..], footer));
    }
    Ok(objects)
}
