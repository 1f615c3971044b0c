//! Checks the objects that a backup needs.

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{ManifestLocation, ObjectId};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::format::Backup;
use crate::format::{Block, batches};
use crate::keys;
use crate::manifest::{self, ObjectEntry, ObjectError};
use crate::store::{ErrorKind, Store, StoreError};

/// How many manifests, and how many objects, are read at the same time.
const CONCURRENCY: usize = 16;
/// The most blocks that one request downloads. A block has about 1 MiB.
const BLOCKS_PER_REQUEST: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerifyDepth {
    /// Reads the manifests, and the index of each object. An index follows the records, so this also
    /// finds objects that were cut short.
    Indexes,
    /// Also downloads all records, and checks their checksums.
    Everything,
}

/// An object that is missing or damaged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub partition: TopicPartition,
    pub key: String,
    pub is_missing: bool,
    /// What is wrong, in a sentence that names the object.
    pub reason: String,
}

/// What has been checked so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verification {
    /// The objects with records.
    pub objects: u64,
    /// The size of the records in them.
    pub bytes: u64,
    /// Ordered by partition.
    pub problems: Vec<Problem>,
}

/// Checks all objects of a backup, and calls `progress` after each. Fails if the store does not answer,
/// which says nothing about the backup.
pub async fn verify(
    store: &Store,
    backup: &Backup,
    depth: VerifyDepth,
    mut progress: impl FnMut(&Verification),
) -> Result<Verification, StoreError> {
    let store = &store.without_earlier_downloads();
    let manifests = backup.image.needed_logs().into_iter();
    let manifests = manifests.filter_map(|(partition, log)| Some((partition, log.manifest?)));
    // Not `buffered`: nothing polls the manifests while all checks are running. The reads that had
    // begun would keep their turns at the store, and the checks would wait for these for ever.
    let mut results = stream::iter(manifests.collect::<Vec<_>>())
        .map(|(partition, at)| entries(store, partition, at))
        .chunks(CONCURRENCY)
        .then(try_join_all)
        .map_ok(|entries| stream::iter(entries.into_iter().flatten()).map(Ok::<_, StoreError>))
        .try_flatten()
        .map_ok(|entry| check(store, entry, depth))
        .try_buffered(CONCURRENCY)
        .boxed();
    let mut verification = Verification::default();
    while let Some((bytes, problem)) = results.try_next().await? {
        verification.objects += u64::from(bytes.is_some());
        verification.bytes += bytes.unwrap_or(0);
        verification.problems.extend(problem);
        progress(&verification);
    }
    Ok(verification)
}

/// An object that a manifest names, or the reason why a part of the manifest can't be read.
type Entry = Result<(TopicPartition, ObjectEntry), Problem>;

async fn entries(
    store: &Store,
    partition: TopicPartition,
    at: ManifestLocation,
) -> Result<Vec<Entry>, StoreError> {
    let manifest = match manifest::load_first_level(store, partition, at).await {
        Ok(manifest) => manifest,
        Err(error) => return Ok(vec![Err(problem(partition, at.object, error)?)]),
    };
    let mut entries = Vec::new();
    for page in &manifest.pages {
        match manifest::load_page(store, partition, page).await {
            Ok(objects) => entries.extend(objects.into_iter().map(|it| Ok((partition, it)))),
            Err(error) => entries.push(Err(problem(partition, page.id, error)?)),
        }
    }
    entries.extend(manifest.objects.iter().map(|it| Ok((partition, *it))));
    Ok(entries)
}

/// Returns the size of the object's records, and its problem.
async fn check(
    store: &Store,
    entry: Entry,
    depth: VerifyDepth,
) -> Result<(Option<u64>, Option<Problem>), StoreError> {
    let (partition, entry) = match entry {
        Ok(entry) => entry,
        Err(problem) => return Ok((None, Some(problem))),
    };
    let error = read_object(store, partition, &entry, depth).await.err();
    let problem = error.map(|error| problem(partition, entry.id, error));
    Ok((Some(entry.bytes()), problem.transpose()?))
}

pub(crate) async fn read_object(
    store: &Store,
    partition: TopicPartition,
    entry: &ObjectEntry,
    depth: VerifyDepth,
) -> Result<(), ObjectError> {
    let index = manifest::load_index(store, partition, entry).await?;
    let blocks: &[Block] = match depth {
        VerifyDepth::Indexes => &[],
        VerifyDepth::Everything => &index.blocks,
    };
    for blocks in blocks.chunks(BLOCKS_PER_REQUEST) {
        let bytes = manifest::load_blocks(store, partition, entry.id, blocks).await?;
        if let Some(cause) = batches(&bytes).find_map(Result::err) {
            return Err(ObjectError::Damaged {
                store: store.name().into(),
                key: keys::log_object(partition, entry.id),
                cause,
            });
        }
    }
    Ok(())
}

/// The problem of an object, or the error if it is one of the store.
fn problem(
    partition: TopicPartition,
    id: ObjectId,
    error: ObjectError,
) -> Result<Problem, StoreError> {
    let is_missing = match &error {
        ObjectError::Store(cause) if !error.is_lost() => return Err(cause.clone()),
        ObjectError::Store(cause) => cause.kind == ErrorKind::NotFound,
        ObjectError::Damaged { .. } => false,
    };
    Ok(Problem {
        partition,
        key: keys::log_object(partition, id),
        is_missing,
        reason: error.to_string(),
    })
}
