//! Decides which objects nothing needs any more (rule 14). There is no I/O here.
//!
//! Each manifest of a partition names only objects that the one before it names, and newer ones. So of
//! the objects below the oldest manifest that anything refers to, only those that it names can be needed,
//! now or later. A plan therefore stays right however late it is carried out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, TopicId, TopicPartition};
use chronik_core::metadata::{Image, ManifestLocation, ObjectId, PackId, Timeline};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeletionDecision {
    Keep,
    DeleteWithTopic,
    /// The object of a failed upload.
    DeleteOrphan,
    DeleteUnlessNamedBy(ManifestLocation),
}

/// What the kept backups need. Its size depends on the number of partitions, not on that of objects.
#[derive(Debug)]
pub(super) struct Plan {
    timeline: Timeline,
    present: Arc<Image>,
    /// The topics that had objects before `present`, and are neither in it nor in a kept backup.
    deleted_topics: BTreeSet<TopicId>,
    oldest_manifests: BTreeMap<TopicPartition, ManifestLocation>,
    /// The partitions from which a topic is restored. They keep all objects, because the origin may be of
    /// another timeline, whose manifests don't lead to the present one.
    origins: BTreeSet<TopicPartition>,
    /// The packs with manifests.
    packs: BTreeSet<(Timeline, PackId)>,
    /// The first and the last index of the packs that a manifest names besides its own.
    pack_ranges: BTreeMap<(Timeline, u64), u64>,
}

impl Plan {
    /// `present` is the metadata at the end of a backup that Raft has recorded. `listed_topics` had objects
    /// before that. The plan is complete once it was given each kept backup, including that one.
    pub(super) fn new(
        timeline: Timeline,
        listed_topics: BTreeSet<TopicId>,
        present: Arc<Image>,
    ) -> Self {
        let mut plan = Self {
            timeline,
            present: present.clone(),
            deleted_topics: listed_topics,
            oldest_manifests: BTreeMap::new(),
            origins: BTreeSet::new(),
            packs: BTreeSet::new(),
            pack_ranges: BTreeMap::new(),
        };
        plan.keep(&present);
        plan
    }

    /// Keeps all that the image of a backup of this timeline needs. The order does not matter: a newer
    /// backup may have older offsets of groups.
    pub(super) fn keep(&mut self, image: &Image) {
        self.deleted_topics
            .retain(|topic| image.topic_by_id(*topic).is_none());
        for (partition, log) in image.remote_logs() {
            if let Some(manifest) = log.manifest {
                let oldest = self.oldest_manifests.entry(partition).or_insert(manifest);
                if manifest.object < oldest.object {
                    *oldest = manifest;
                }
                self.keep_packs(manifest.object);
            }
        }
        for origin in image.origins() {
            self.origins.insert(origin.partition);
            if let Some(manifest) = origin.log.manifest_object() {
                self.keep_packs(manifest);
            }
        }
    }

    fn keep_packs(&mut self, manifest: ObjectId) {
        let Some(slot) = manifest.slot else { return };
        self.packs.insert((manifest.timeline, slot.pack));
        if slot.oldest_index < slot.pack.index {
            let last = self
                .pack_ranges
                .entry((manifest.timeline, slot.oldest_index));
            let last = last.or_default();
            *last = slot.pack.index.max(*last);
        }
    }

    /// Rule 27. A pack from before the backup that `present` knows can't be committed any more.
    pub(super) fn needs_pack(&self, timeline: Timeline, pack: PackId) -> bool {
        let last_backup = self.present.last_backup().map(|it| it.id);
        let last_backup = last_backup.filter(|it| it.timeline == self.timeline);
        let mut ranges = self
            .pack_ranges
            .range((timeline, 0)..=(timeline, pack.index));
        (timeline, pack.index) >= (self.timeline, last_backup.map_or(0, |it| it.index))
            || self.packs.contains(&(timeline, pack))
            || ranges.any(|(_, last)| *last >= pack.index)
    }

    pub(super) fn decide(&self, partition: TopicPartition, object: ObjectId) -> DeletionDecision {
        if object.timeline > self.timeline || self.origins.contains(&partition) {
            return DeletionDecision::Keep;
        }
        if self.deleted_topics.contains(&partition.topic) {
            return DeletionDecision::DeleteWithTopic;
        }
        let oldest = self.oldest_manifests.get(&partition).copied();
        let present = self.present.remote_log(&partition);
        // If nothing was uploaded since the oldest backup, no later manifest overtakes the objects of
        // failed uploads. But those of an earlier leader epoch can't be committed any more.
        let is_idle = oldest == present.and_then(|log| log.manifest);
        let registration = self.present.partition(&partition);
        let epoch = registration.map_or(LeaderEpoch::FIRST, |it| it.leader_epoch);
        let is_fenced = (object.timeline, object.leader_epoch) < (self.timeline, epoch);
        match oldest {
            Some(manifest) if object == manifest.object => DeletionDecision::Keep,
            Some(manifest) if object < manifest.object => {
                DeletionDecision::DeleteUnlessNamedBy(manifest)
            }
            _ if is_idle && is_fenced => DeletionDecision::DeleteOrphan,
            _ => DeletionDecision::Keep,
        }
    }
}
