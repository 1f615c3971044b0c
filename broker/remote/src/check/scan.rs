//! Finds the lost objects of a backup: it reads the manifests, compares them with a listing of the store,
//! and downloads some of the objects. It holds the lists of only a few partitions at a time.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::metadata::{LostObject, ObjectId, RemoteLog};
use futures::future::join_all;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use super::sample::newest_losses;
use super::{Key, LostObjects};
use crate::backup::{VerifyDepth, read_object};
use crate::keys;
use crate::manifest::{self, ObjectEntry, ObjectError};
use crate::store::{ObjectInfo, Store, StoreError};

const MANIFESTS_AT_ONCE: usize = 16;
/// Each download takes up to 8 MiB.
const OBJECTS_AT_ONCE: usize = 4;
/// Of so many lost objects, only the newer half is remembered.
const MAX_LOST: usize = 100_000;
/// After more requests have failed although they were repeated, the store counts as down.
const MAX_TRANSIENT_ERRORS: u32 = 8;

/// What is known about a remote log or a backup, from good to bad.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Whole,
    /// The store has not given out an object, which says nothing about that.
    Unread,
    Damaged,
}

#[derive(Default)]
pub(super) struct Scan {
    /// For each remote log, by its manifest.
    pub(super) verdicts: BTreeMap<Key, Verdict>,
    pub(super) intact_manifests: BTreeSet<Key>,
    pub(super) lost: LostObjects,
    /// Those of `lost` whose manifest can't be read.
    pub(super) lost_manifests: BTreeSet<Key>,
    pub(super) first_reason: Option<String>,
    /// For each partition whose manifest can be read, the oldest object that it names.
    pub(super) oldest_objects: BTreeMap<TopicPartition, ObjectId>,
    /// The objects that the store has not given out, up to `MAX_LOST`.
    pub(super) unread: BTreeSet<Key>,
    /// The error of the first.
    pub(super) error: Option<ObjectError>,
    /// The partitions that may have further ones: a list is unread, or there are too many.
    uncertain: BTreeSet<TopicPartition>,
    transient_errors: u32,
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

    /// Whether an object that is not in `lost` may be needed and lost all the same.
    pub(super) fn may_have_missed(&self, key: Key) -> bool {
        self.unread.contains(&key) || self.uncertain.contains(&key.0)
    }

    pub(super) fn verdict(&self) -> Verdict {
        let worst = self.verdicts.values().copied().max();
        worst.unwrap_or(Verdict::Whole)
    }

    /// Notes that an object of the remote log with this manifest could not be read. Fails if the store is
    /// down.
    fn note(
        &mut self,
        manifest: Key,
        object: ObjectId,
        start: Offset,
        error: ObjectError,
    ) -> Result<(), ObjectError> {
        let partition = manifest.0;
        let verdict = self.verdicts.entry(manifest).or_insert(Verdict::Whole);
        if !error.is_lost() {
            *verdict = Verdict::Unread.max(*verdict);
            if matches!(&error, ObjectError::Store(it) if it.kind.is_outage()) {
                self.transient_errors += 1;
            }
            if self.transient_errors > MAX_TRANSIENT_ERRORS {
                return Err(error);
            }
            if self.unread.len() < MAX_LOST {
                self.unread.insert((partition, object));
            } else {
                self.uncertain.insert(partition);
            }
            self.error.get_or_insert(error);
            return Ok(());
        }
        *verdict = Verdict::Damaged;
        self.first_reason.get_or_insert_with(|| error.to_string());
        let lost = LostObject {
            partition,
            object,
            start,
            earlier: None,
        };
        self.lost.insert((partition, object), lost);
        if self.lost.len() >= MAX_LOST {
            let newest = newest_losses(&self.lost, MAX_LOST / 2, 0).into_iter();
            self.lost = newest.map(|it| ((it.partition, it.object), it)).collect();
        }
        Ok(())
    }
}

/// `logs` are in the order of the partitions. `downloads` chooses the objects whose records are checked.
/// After an error, `scan` has what was found until then.
pub(super) async fn run(
    scan: &mut Scan,
    store: &Store,
    logs: Vec<(TopicPartition, RemoteLog)>,
    downloads: &mut (impl FnMut(TopicPartition, &ObjectEntry) -> bool + Send),
) -> Result<(), ObjectError> {
    if logs.is_empty() {
        return Ok(());
    }
    let mut listing = Listing::begin(store).await?;
    for logs in logs.chunks(MANIFESTS_AT_ONCE) {
        let lists: Vec<_> = logs.iter().map(|(id, log)| list(store, *id, log)).collect();
        let mut reads = Vec::new();
        for (&(partition, log), list) in logs.iter().zip(join_all(lists).await) {
            let at = log.manifest_object().expect("each has a manifest");
            let manifest = (partition, at);
            scan.verdicts.insert(manifest, Verdict::Whole);
            let list = match list {
                Ok(list) => list,
                Err(error) => {
                    if error.is_lost() {
                        scan.lost_manifests.insert(manifest);
                    } else {
                        scan.uncertain.insert(partition);
                    }
                    scan.note(manifest, at, log.log_start, error)?;
                    continue;
                }
            };
            scan.intact_manifests.insert(manifest);
            let oldest = scan.oldest_objects.entry(partition).or_insert(at);
            let ids = list.objects.iter().map(|it| it.id);
            *oldest = ids.fold(*oldest, ObjectId::min);
            for (id, start, error) in list.failed_pages {
                if !error.is_lost() {
                    scan.uncertain.insert(partition);
                }
                scan.note(manifest, id, start, error)?;
            }
            listing.advance_to(partition).await?;
            for object in list.objects.into_iter().filter(|it| it.end > log.log_start) {
                // What the listing lacks counts as lost only if it can't be downloaded either.
                if !listing.has(partition, &object) || downloads(partition, &object) {
                    reads.push(read(store, manifest, object));
                }
            }
        }
        let mut reads = stream::iter(reads).buffered(OBJECTS_AT_ONCE);
        while let Some((manifest, object, result)) = reads.next().await {
            if let Err(error) = result {
                scan.note(manifest, object.id, object.start, error)?;
            }
        }
    }
    Ok(())
}

async fn read(
    store: &Store,
    manifest: Key,
    object: ObjectEntry,
) -> (Key, ObjectEntry, Result<(), ObjectError>) {
    let result = read_object(store, manifest.0, &object, VerifyDepth::Everything).await;
    (manifest, object, result)
}

/// What a manifest names.
struct List {
    objects: Vec<ObjectEntry>,
    failed_pages: Vec<(ObjectId, Offset, ObjectError)>,
}

async fn list(
    store: &Store,
    partition: TopicPartition,
    log: &RemoteLog,
) -> Result<List, ObjectError> {
    let at = log.manifest.expect("each has a manifest");
    let manifest = manifest::load_first_level(store, partition, at).await?;
    let (mut objects, mut failed_pages) = (Vec::new(), Vec::new());
    for page in &manifest.pages {
        match manifest::load_page(store, partition, page).await {
            Ok(listed) => objects.extend(listed),
            Err(error) => {
                let is_lost = error.is_lost();
                failed_pages.push((page.id, page.start, error));
                // In an outage, each further page would take as long.
                if !is_lost {
                    break;
                }
            }
        }
    }
    objects.extend(manifest.objects);
    Ok(List {
        objects,
        failed_pages,
    })
}

/// The sizes of the objects in `logs/`.
struct Listing {
    packs: BTreeMap<String, u64>,
    /// The partition whose objects are in `sizes`.
    partition: Option<TopicPartition>,
    sizes: BTreeMap<ObjectId, u64>,
    rest: BoxStream<'static, Result<ObjectInfo, StoreError>>,
    /// One that was taken from `rest`, and is of a later partition.
    next: Option<ObjectInfo>,
}

impl Listing {
    async fn begin(store: &Store) -> Result<Self, StoreError> {
        let packs = store.list(keys::PACKS, None).map_ok(|it| (it.key, it.size));
        Ok(Self {
            packs: packs.try_collect().await?,
            partition: None,
            sizes: BTreeMap::new(),
            rest: store.list(keys::LOGS, None).fuse().boxed(),
            next: None,
        })
    }

    /// The partitions must come in their order.
    async fn advance_to(&mut self, partition: TopicPartition) -> Result<(), StoreError> {
        if self.partition.replace(partition) != Some(partition) {
            self.sizes.clear();
        }
        let prefix = keys::partition_prefix(partition);
        loop {
            if self.next.is_none() {
                self.next = self.rest.try_next().await?;
            }
            let is_due = |it: &mut ObjectInfo| it.key < prefix || it.key.starts_with(&prefix);
            let Some(object) = self.next.take_if(is_due) else {
                return Ok(());
            };
            let parsed = keys::parse_log_object(&object.key).filter(|it| it.0 == partition);
            self.sizes.extend(parsed.map(|(_, id)| (id, object.size)));
        }
    }

    /// Whether an object of the present partition exists, and is not cut short.
    fn has(&self, partition: TopicPartition, object: &ObjectEntry) -> bool {
        match object.id.slot {
            Some(slot) => {
                let size = self.packs.get(&keys::log_object(partition, object.id));
                size == Some(&u64::from(slot.pack_bytes))
            }
            None => self.sizes.get(&object.id) >= Some(&object.index.end()),
        }
    }
}
