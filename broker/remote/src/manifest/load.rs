//! Downloads the parts of a remote log, and checks them (rule 5).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{ManifestLocation, ObjectId};
use futures::future::try_join_all;

use super::{Manifest, ObjectEntry, PageEntry};
use crate::format::{Block, Extent, FormatError, Object, ObjectIndex};
use crate::keys;
use crate::store::{ErrorKind, Store, StoreError};

/// How often a damaged part is downloaded. The damage may have happened on the way.
const ATTEMPTS: u32 = 3;
/// Number of pages that are downloaded at once.
const PAGES_AT_ONCE: usize = 16;

/// Why a part of an object could not be read. The message names the object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot read {store}/{key}: {cause}")]
    Damaged {
        store: Arc<str>,
        key: String,
        cause: FormatError,
    },
}

impl ObjectError {
    /// Whether the store has answered, and the object is missing, too short or damaged.
    pub fn is_lost(&self) -> bool {
        match self {
            Self::Store(error) => matches!(error.kind, ErrorKind::NotFound | ErrorKind::Invalid),
            Self::Damaged { cause, .. } => !cause.is_newer(),
        }
    }
}

/// A manifest with the contents of its pages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FullManifest {
    /// The object that contains the manifest.
    pub id: ObjectId,
    pub manifest: Manifest,
    /// The objects of both levels, in the order of their offsets.
    pub objects: Vec<ObjectEntry>,
}

impl FullManifest {
    /// All objects that the remote log needs: that of the manifest, its pages, and those with batches.
    pub fn named(&self) -> BTreeSet<ObjectId> {
        let pages = self.manifest.pages.iter().map(|page| page.id);
        let objects = self.objects.iter().map(|object| object.id);
        pages.chain(objects).chain([self.id]).collect()
    }
}

/// Downloads a manifest with all its pages.
pub async fn load(
    store: &Store,
    partition: TopicPartition,
    at: ManifestLocation,
) -> Result<FullManifest, ObjectError> {
    let manifest = load_first_level(store, partition, at).await?;
    let mut objects = Vec::new();
    for pages in manifest.pages.chunks(PAGES_AT_ONCE) {
        let mut downloads = Vec::new();
        for page in pages {
            downloads.push(load_page(store, partition, page));
        }
        objects.extend(try_join_all(downloads).await?.into_iter().flatten());
    }
    objects.extend_from_slice(&manifest.objects);
    Ok(FullManifest {
        id: at.object,
        manifest,
        objects,
    })
}

/// Downloads a manifest without its pages.
pub async fn load_first_level(
    store: &Store,
    partition: TopicPartition,
    at: ManifestLocation,
) -> Result<Manifest, ObjectError> {
    let extent = Extent {
        position: at.position,
        len: at.len,
    };
    download(store, partition, at.object, extent.range(), |bytes| {
        let manifest = Manifest::decode(&bytes)?;
        if manifest.partition != partition {
            return Err(FormatError::new(
                "the manifest is that of another partition",
            ));
        }
        Ok(manifest)
    })
    .await
}

/// Downloads a page, and returns the objects that are still named.
pub async fn load_page(
    store: &Store,
    partition: TopicPartition,
    page: &PageEntry,
) -> Result<Vec<ObjectEntry>, ObjectError> {
    let decode = |bytes: Bytes| page.decode(partition, &bytes);
    download(store, partition, page.id, page.extent.range(), decode).await
}

pub async fn load_index(
    store: &Store,
    partition: TopicPartition,
    entry: &ObjectEntry,
) -> Result<ObjectIndex, ObjectError> {
    let decode = |bytes: Bytes| entry.decode_index(partition, &bytes);
    download(store, partition, entry.id, entry.index.range(), decode).await
}

/// Downloads neighbouring blocks of an object with one request.
pub async fn load_blocks(
    store: &Store,
    partition: TopicPartition,
    id: ObjectId,
    blocks: &[Block],
) -> Result<Bytes, ObjectError> {
    let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else {
        return Ok(Bytes::new());
    };
    let range = first.extent.position..last.extent.end();
    download(store, partition, id, range, |bytes| {
        let mut rest = &bytes[..];
        for block in blocks {
            let (own, after) = rest.split_at(rest.len().min(block.extent.len as usize));
            block.verify(own)?;
            rest = after;
        }
        Ok(bytes)
    })
    .await
}

/// Downloads a whole object with batches.
pub async fn load_object(
    store: &Store,
    partition: TopicPartition,
    entry: &ObjectEntry,
) -> Result<Object, ObjectError> {
    let index = load_index(store, partition, entry).await?;
    let data = load_blocks(store, partition, entry.id, &index.blocks).await?;
    Ok(Object { data, index })
}

async fn download<T>(
    store: &Store,
    partition: TopicPartition,
    id: ObjectId,
    range: Range<u64>,
    decode: impl Fn(Bytes) -> Result<T, FormatError>,
) -> Result<T, ObjectError> {
    let key = keys::log_object(partition, id);
    let position = id.slot.map_or(0, |slot| u64::from(slot.position));
    let range = range.start.saturating_add(position)..range.end.saturating_add(position);
    let mut attempt = 1;
    loop {
        let bytes = match id.slot.filter(|_| attempt == 1) {
            Some(slot) => {
                store
                    .get_shared_range(&key, slot.pack_bytes.into(), range.clone())
                    .await
            }
            None => store.get_range(&key, range.clone()).await,
        };
        match decode(bytes?) {
            Ok(decoded) => return Ok(decoded),
            Err(cause) if attempt < ATTEMPTS && !cause.is_newer() => {
                tracing::debug!(key, %cause, "a download is damaged, and is repeated");
                attempt += 1;
            }
            Err(cause) => {
                let store = store.name().into();
                return Err(ObjectError::Damaged { store, key, cause });
            }
        }
    }
}
