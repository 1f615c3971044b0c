//! The mirrors in an image.

use std::sync::Arc;

use chronik_base::ids::{ProducerId, TopicId, TopicPartition};
use imbl::OrdMap;

use super::{Mirror, MirrorPhase, MirrorState, MirrorTopic, PromotionState, is_local_setting};
use crate::metadata::capability::Capability;
use crate::metadata::deletion_protection::DELETION_PROTECTION;
use crate::metadata::image::Image;

/// All that concerns mirrors, but for the marks of partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::metadata) struct Mirrors {
    pub by_name: OrdMap<Arc<str>, Arc<Mirror>>,
    /// Each belongs to a mirror in `by_name`.
    pub topics: OrdMap<TopicId, Arc<MirrorTopic>>,
    /// The next producer id before the ids were moved (rule 19).
    pub producer_ids_moved_from: Option<ProducerId>,
    /// The last id of a mirror or a promotion. A Raft index would not do, because a restored cluster
    /// counts those from 0, and has the groups that were promoted for earlier ids.
    pub last_id: u64,
}

impl Mirrors {
    /// The mirrors of a restored cluster. They are paused, because the original may have promoted their
    /// topics since the backup, or may still be running. So its fences at the source are left alone too.
    pub(in crate::metadata) fn restored(&self) -> Self {
        let mut restored = self.clone();
        for (name, mirror) in &self.by_name {
            let mut mirror = Mirror::clone(mirror);
            if mirror.phase == MirrorPhase::Running {
                mirror.phase = MirrorPhase::Paused;
            }
            mirror.end_promotion(PromotionState::Cancelled);
            mirror.acl_fences = Arc::default();
            restored.by_name.insert(Arc::clone(name), Arc::new(mirror));
        }
        for (&id, topic) in &self.topics {
            if topic.state == MirrorState::Stopping {
                restored.change_topic(id, |topic| topic.state = MirrorState::Mirroring);
            }
        }
        restored
    }

    pub(in crate::metadata) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(in crate::metadata) fn change(&mut self, name: &str, change: impl FnOnce(&mut Mirror)) {
        if let Some(mirror) = self.by_name.get_mut(name) {
            change(Arc::make_mut(mirror));
        }
    }

    pub(in crate::metadata) fn change_topic(
        &mut self,
        id: TopicId,
        change: impl FnOnce(&mut MirrorTopic),
    ) {
        if let Some(topic) = self.topics.get_mut(&id) {
            change(Arc::make_mut(topic));
        }
    }
}

impl Image {
    /// All mirrors, by name, in any phase.
    pub fn mirrors(&self) -> impl Iterator<Item = &Arc<Mirror>> {
        self.mirrors.by_name.values()
    }

    pub fn mirror(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.mirrors.by_name.get(name)
    }

    /// The record of a topic that is a mirror topic, or was one of a mirror that still exists.
    pub fn mirror_topic(&self, id: TopicId) -> Option<&Arc<MirrorTopic>> {
        self.mirrors.topics.get(&id)
    }

    /// All such records, by topic id.
    pub fn mirror_topics(&self) -> impl Iterator<Item = (TopicId, &Arc<MirrorTopic>)> {
        self.mirrors.topics.iter().map(|(&id, topic)| (id, topic))
    }

    /// The records of one mirror, by topic id.
    pub fn topics_of_mirror<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = (TopicId, &'a Arc<MirrorTopic>)> + use<'a> {
        let name = self.mirror(name).map(|mirror| &mirror.name);
        self.mirror_topics()
            .filter(move |(_, topic)| Some(&topic.mirror) == name)
    }

    /// Whether the topic is read-only, because it was neither promoted nor failed over.
    pub fn is_mirror_topic(&self, id: TopicId) -> bool {
        self.mirror_topic(id).is_some_and(|it| !it.is_stopped())
    }

    /// Whether the topic is a mirror topic whose records and settings follow the source's.
    pub fn follows_source(&self, id: TopicId) -> bool {
        self.mirror_topic(id).is_some_and(|topic| {
            let phase = self.mirror(&topic.mirror).map(|mirror| mirror.phase);
            phase == Some(MirrorPhase::Running)
                && matches!(topic.state, MirrorState::Mirroring | MirrorState::Stopping)
                && topic.failure.is_none()
        })
    }

    /// Whether all partitions of the topic are fetched from the source. Otherwise they may have records
    /// that exist nowhere else.
    pub fn is_copied_entirely(&self, id: TopicId) -> bool {
        self.follows_source(id) && self.mirror_topic(id).is_some_and(|it| !it.has_failed())
    }

    /// Whether the partition's leader is to fetch from the source.
    pub fn is_copied(&self, id: &TopicPartition) -> bool {
        let topic = self.mirror_topic(id.topic);
        self.follows_source(id.topic)
            && topic.is_some_and(|it| !it.failed_partitions.contains_key(&id.partition))
    }

    /// Whether users may change this setting of a topic (rule 13). They can raise the retention of a copy
    /// that no longer follows its source, so that a failover does not delete its records.
    pub fn may_change_setting(&self, id: TopicId, name: &str) -> bool {
        let is_retention = matches!(name, "retention.ms" | "retention.bytes");
        !self.is_mirror_topic(id)
            || is_local_setting(name)
            // Otherwise a protected copy whose source is gone could never be deleted.
            || name == DELETION_PROTECTION && self.supports(Capability::TopicRules)
            || is_retention && !self.follows_source(id) && self.supports(Capability::MirrorLosses)
    }

    /// Whether a mirror may make an ACL or a quota its own that is the same here and at the source
    /// (rule 17). `owns` says whether a mirror has it already.
    pub fn may_claim(&self, mirror: &Mirror, owns: impl Fn(&Mirror) -> bool) -> bool {
        mirror.has_adopted
            && !owns(mirror)
            && (self.mirrors()).all(|it| it.phase == MirrorPhase::Ended || !owns(it))
    }

    /// Whether the mirrors and the records of their topics are those of another image. Registrations
    /// are not compared. This is cheap if one image was derived from the other.
    pub fn has_same_mirrors(&self, other: &Image) -> bool {
        self.mirrors == other.mirrors
    }

    /// Whether new producer ids come from a range that no other cluster is likely to use (rule 19).
    pub fn has_moved_producer_ids(&self) -> bool {
        self.mirrors.producer_ids_moved_from.is_some()
    }

    /// Whether a block of producer ids was allocated, or the ids were moved.
    pub fn has_given_producer_ids(&self) -> bool {
        self.next_producer_id > ProducerId::FIRST
    }

    /// The ids below this one were given out before the move, so a source may have given them out too.
    /// `None` if there are none.
    pub fn ambiguous_producer_ids(&self) -> Option<ProducerId> {
        let end = self.mirrors.producer_ids_moved_from;
        end.filter(|&end| end > ProducerId::FIRST)
    }
}
