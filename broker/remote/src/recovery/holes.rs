//! What a restore does with objects that are missing or damaged, if the administrator lets it do without
//! them (rule 24).

use std::ops::Range;

use chronik_base::ids::{Offset, ProducerEpoch, TopicPartition};
use chronik_core::metadata::{ManifestLocation, RemoteLog};
use chronik_core::stream::Partition;

use crate::format::{FormatError, ObjectIndex, OpenTransaction};
use crate::keys;
use crate::manifest::{self, Manifest, ObjectEntry, ObjectError};
use crate::store::Store;

/// The first level of a log's manifest. One that ends elsewhere is another log's, and would leave a gap.
pub(super) async fn load_manifest(
    store: &Store,
    partition: TopicPartition,
    log: &RemoteLog,
    at: ManifestLocation,
) -> Result<Manifest, ObjectError> {
    let manifest = manifest::load_first_level(store, partition, at).await?;
    if manifest.end == log.end {
        return Ok(manifest);
    }
    let cause = format!(
        "the manifest ends at offset {}, not at {}",
        manifest.end, log.end
    );
    Err(ObjectError::Damaged {
        store: store.name().into(),
        key: keys::log_object(partition, at.object),
        cause: FormatError::new(cause),
    })
}

/// The objects of both levels of a manifest. If `skips`, a lost page stands for one lost object.
pub(super) async fn load_objects(
    store: &Store,
    manifest: &Manifest,
    at: ManifestLocation,
    skips: bool,
) -> Result<Vec<ObjectEntry>, ObjectError> {
    if !skips && !manifest.pages.is_empty() {
        return Ok(manifest::load(store, manifest.partition, at).await?.objects);
    }
    let mut objects = Vec::new();
    for page in &manifest.pages {
        match manifest::load_page(store, manifest.partition, page).await {
            Ok(listed) => objects.extend(listed),
            Err(error) if error.is_lost() => objects.push(ObjectEntry {
                id: page.id,
                start: page.start,
                end: page.end,
                index: page.extent,
                max_timestamp: page.max_timestamp,
                uploaded_ms: manifest.created_ms,
            }),
            Err(error) => return Err(error),
        }
    }
    objects.extend_from_slice(&manifest.objects);
    Ok(objects)
}

/// The transactions that are open at `offset` and abort later. `index` is that of the object with the
/// offset before it.
pub(super) fn aborted_across(index: &ObjectIndex, offset: Offset) -> Vec<OpenTransaction> {
    let aborted = index.aborted.iter();
    let across = aborted.filter(|it| it.first < offset && offset <= it.last);
    let open = across.map(|it| OpenTransaction {
        producer_id: it.producer_id,
        // Only the producer and the outcome are needed to end it.
        producer_epoch: ProducerEpoch::FIRST,
        first: it.first,
        is_aborted: true,
    });
    open.collect()
}

/// Never limited by rate: these lines are the list of what is lost.
pub(super) fn report(partition: &Partition, offsets: Range<Offset>, error: &ObjectError) {
    let (topic, partition) = (partition.topic(), partition.index());
    let (first, last) = (offsets.start.get(), offsets.end.get() - 1);
    tracing::error!(%topic, %partition, first, last, %error, "the restore leaves out lost records, as requested");
}
