//! Finds the lost objects of a backup: it reads the manifests, compares them with a listing of the store,
//! and downloads some of the objects. It holds the lists of only a few partitions at a time.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::metadata::{LostObject, ObjectId, RemoteLog};
use futures::future::try_join_all;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use super::LostObjects;
use crate::backup::{VerifyDepth, read_object};
use crate::keys;
use crate::manifest::{self, ObjectEntry, ObjectError};
use crate::store::{ObjectInfo, Store, StoreError};

const MANIFESTS_AT_ONCE: usize = 16;
/// Each download takes up to 8 MiB.
const OBJECTS_AT_ONCE: usize = 4;
/// The most lost objects that are remembered. A later check finds the others.
const MAX_LOST: usize = 100_000;

#[derive(Default)]
pub(super) struct Scan {
    pub(super) lost: LostObjects,
    /// Those of `lost` whose manifest can't be read.
    pub(super) lost_manifests: BTreeSet<(TopicPartition, ObjectId)>,
    pub(super) first_reason: Option<String>,
    /// For each partition whose manifest can be read, the oldest object that it names.
    pub(super) oldest_objects: BTreeMap<TopicPartition, ObjectId>,
}

impl Scan {
    /// Whether a manifest is lost for which no earlier one is known.
    pub(super) fn lacks_earlier_manifest(&self) -> bool {
        let mut manifests = self
            .lost_manifests
            .iter()
            .filter_map(|key| self.lost.get(key));
        manifests.any(|it| it.earlier.is_none())
    }

    /// Fails with an error that says nothing about the object.
    fn note(
        &mut self,
        (partition, object): (TopicPartition, ObjectId),
        start: Offset,
        error: ObjectError,
    ) -> Result<(), ObjectError> {
        if !error.is_lost() {
            return Err(error);
        }
        self.first_reason.get_or_insert_with(|| error.to_string());
        if self.lost.len() < MAX_LOST {
            let lost = LostObject {
                partition,
                object,
                start,
                earlier: None,
            };
            self.lost.insert((partition, object), lost);
        }
        Ok(())
    }
}

/// `logs` are in the order of the partitions. `downloads` chooses the objects whose records are checked.
pub(super) async fn run(
    store: &Store,
    logs: Vec<(TopicPartition, RemoteLog)>,
    downloads: &mut (impl FnMut(TopicPartition, &ObjectEntry) -> bool + Send),
) -> Result<Scan, ObjectError> {
    let mut scan = Scan::default();
    if logs.is_empty() {
        return Ok(scan);
    }
    let mut listing = Listing::begin(store).await?;
    for logs in logs.chunks(MANIFESTS_AT_ONCE) {
        let lists: Vec<_> = logs.iter().map(|(id, log)| list(store, *id, log)).collect();
        let mut reads = Vec::new();
        for (&(partition, log), list) in logs.iter().zip(try_join_all(lists).await?) {
            let at = log.manifest_object().expect("each has a manifest");
            let list = match list {
                Ok(list) => list,
                Err(error) => {
                    scan.note((partition, at), log.log_start, error)?;
                    scan.lost_manifests.insert((partition, at));
                    continue;
                }
            };
            let oldest = list.objects.iter().map(|it| it.id).fold(at, ObjectId::min);
            scan.oldest_objects.insert(partition, oldest);
            for (id, start, error) in list.lost_pages {
                scan.note((partition, id), start, error)?;
            }
            let sizes = listing.sizes_of(partition).await?;
            for object in list.objects.into_iter().filter(|it| it.end > log.log_start) {
                let is_listed = match object.id.slot {
                    Some(slot) => {
                        let size = listing.packs.get(&keys::log_object(partition, object.id));
                        size == Some(&u64::from(slot.pack_bytes))
                    }
                    None => sizes.get(&object.id) >= Some(&object.index.end()),
                };
                // What the listing lacks counts as lost only if it can't be downloaded either.
                if !is_listed || downloads(partition, &object) {
                    reads.push(read(store, partition, object));
                }
            }
        }
        let mut reads = stream::iter(reads).buffered(OBJECTS_AT_ONCE);
        while let Some((partition, object, result)) = reads.next().await {
            if let Err(error) = result {
                scan.note((partition, object.id), object.start, error)?;
            }
        }
    }
    Ok(scan)
}

async fn read(
    store: &Store,
    partition: TopicPartition,
    object: ObjectEntry,
) -> (TopicPartition, ObjectEntry, Result<(), ObjectError>) {
    let result = read_object(store, partition, &object, VerifyDepth::Everything).await;
    (partition, object, result)
}

/// What a manifest names.
struct List {
    objects: Vec<ObjectEntry>,
    lost_pages: Vec<(ObjectId, Offset, ObjectError)>,
}

/// The inner error is that of a manifest that is lost.
async fn list(
    store: &Store,
    partition: TopicPartition,
    log: &RemoteLog,
) -> Result<Result<List, ObjectError>, ObjectError> {
    let at = log.manifest.expect("each has a manifest");
    let manifest = match manifest::load_first_level(store, partition, at).await {
        Err(error) if error.is_lost() => return Ok(Err(error)),
        loaded => loaded?,
    };
    let (mut objects, mut lost_pages) = (Vec::new(), Vec::new());
    for page in &manifest.pages {
        match manifest::load_page(store, partition, page).await {
            Err(error) if error.is_lost() => lost_pages.push((page.id, page.start, error)),
            loaded => objects.extend(loaded?),
        }
    }
    objects.extend(manifest.objects);
    Ok(Ok(List {
        objects,
        lost_pages,
    }))
}

/// The sizes of the objects in `logs/`.
struct Listing {
    packs: BTreeMap<String, u64>,
    rest: BoxStream<'static, Result<ObjectInfo, StoreError>>,
    /// One that was taken from `rest`, and is of a later partition.
    next: Option<ObjectInfo>,
}

impl Listing {
    async fn begin(store: &Store) -> Result<Self, StoreError> {
        let packs = store.list(keys::PACKS, None).map_ok(|it| (it.key, it.size));
        Ok(Self {
            packs: packs.try_collect().await?,
            rest: store.list(keys::LOGS, None).fuse().boxed(),
            next: None,
        })
    }

    /// The partitions must be asked for in their order.
    async fn sizes_of(
        &mut self,
        partition: TopicPartition,
    ) -> Result<BTreeMap<ObjectId, u64>, StoreError> {
        let (prefix, mut sizes) = (keys::partition_prefix(partition), BTreeMap::new());
        loop {
            if self.next.is_none() {
                self.next = self.rest.try_next().await?;
            }
            let is_due = |it: &mut ObjectInfo| it.key < prefix || it.key.starts_with(&prefix);
            let Some(object) = self.next.take_if(is_due) else {
                return Ok(sizes);
            };
            let parsed = keys::parse_log_object(&object.key).filter(|it| it.0 == partition);
            sizes.extend(parsed.map(|(_, id)| (id, object.size)));
        }
    }
}
