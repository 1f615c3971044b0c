//! What the cluster knows about each partition's objects in the object store.
//!
//! These records are in a map beside the partitions. An upload therefore changes no [`Topic`], and
//! costs those who watch the topics nothing. The rules that comments here cite are those in
//! `docs/internals/object-storage.md`.
//!
//! [`Topic`]: super::Topic

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, TopicPartition};
use imbl::ordmap::DiffItem;

use super::image::Image;
use super::timeline::Timeline;
use super::topic_names::has_group_offsets;
use super::topology::ConfigResource;

/// The most partitions that a proposer puts into one `CommitRemoteLogs`, which then has about 500 KB.
pub const MAX_REMOTE_COMMITS: usize = 5000;

/// Identifies an object among those of its partition. Later objects are greater (rule 3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    pub timeline: Timeline,
    pub leader_epoch: LeaderEpoch,
    pub sequence: u64,
    /// `None` if it has a key of its own.
    pub slot: Option<PackSlot>,
}

/// Identifies a pack, in which small objects of many partitions share one key (rule 27), among those of
/// its timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PackId {
    /// The Raft index of its node's image when it was written.
    pub index: u64,
    pub node: NodeId,
    pub number: u32,
}

/// The place of an object in a pack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PackSlot {
    pub pack: PackId,
    pub pack_bytes: u32,
    /// Positions in the object count from here.
    pub position: u32,
    /// The lowest [`PackId::index`] among the objects that this object's manifest names.
    pub oldest_index: u64,
}

/// The object and the range of bytes that hold a partition's manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManifestLocation {
    pub object: ObjectId,
    pub position: u64,
    pub len: u32,
}

/// The part of a partition's log that is in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteLog {
    /// It may be above `end`, if records were deleted before their upload. It goes back only when a
    /// mirror partition is reset.
    pub log_start: Offset,
    /// The remote end: the first offset that was not uploaded. It goes back only when the cluster
    /// gives up the objects.
    pub end: Offset,
    /// The leader epoch of the record before `end`.
    pub last_epoch: Option<LeaderEpoch>,
    pub bytes: u64,
    /// `None` if only the log start is known.
    pub manifest: Option<ManifestLocation>,
}

impl RemoteLog {
    /// The state of a partition without a record.
    pub const EMPTY: Self = Self::without_objects(Offset::FIRST);

    pub(super) const fn without_objects(log_start: Offset) -> Self {
        Self {
            log_start,
            end: log_start,
            last_epoch: None,
            bytes: 0,
            manifest: None,
        }
    }

    /// Where the next upload begins.
    pub fn next_offset(&self) -> Offset {
        self.end.max(self.log_start)
    }

    /// The number of uploaded offsets from the log start on.
    pub fn offset_count(&self) -> u64 {
        self.next_offset().since(self.log_start)
    }

    /// No leader of a later epoch has uploaded anything. So a record of a later epoch below `end` is not
    /// the one in the store.
    pub fn uploader_epoch(&self) -> Option<LeaderEpoch> {
        // The records of a mirror have the source's epochs.
        let of_manifest = self.manifest_object().map(|it| it.leader_epoch);
        of_manifest.max(self.last_epoch)
    }

    /// The object with the manifest.
    pub fn manifest_object(&self) -> Option<ObjectId> {
        self.manifest.map(|manifest| manifest.object)
    }
}

/// A change that the leader of a partition makes to its remote log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteCommit {
    pub partition: TopicPartition,
    /// The epoch in which the proposer leads. The change is refused in any other.
    pub leader_epoch: LeaderEpoch,
    pub change: RemoteChange,
}

impl RemoteCommit {
    pub(super) fn names_pack(&self) -> bool {
        let RemoteChange::Upload { log, .. } = self.change else {
            return false;
        };
        log.manifest_object().is_some_and(|it| it.slot.is_some())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteChange {
    /// Rule 4: replaces the record, if its manifest is still in `previous`. A higher log start stays.
    Upload {
        previous: Option<ObjectId>,
        log: RemoteLog,
    },
    /// Rule 13: raises the log start. A lower offset changes nothing.
    LogStart(Offset),
    /// Rule 16: gives up the objects, so that a later upload begins at the log start. Begins a new
    /// leader epoch, because the partition's first upload would otherwise be accepted a second time.
    /// Refused while the topic is tiered.
    Drop {
        previous: Option<ObjectId>,
        log_start: Offset,
    },
    /// Rule 8: the leader's flushed log continues the remote log.
    Recovered,
}

/// Why a leader must compare its log with the store before it serves (rule 8).
///
/// The mark stays through later elections until a leader has recovered. Meanwhile no follower may
/// join the ISR, so no replica can inherit an unchecked log (as in KIP-704).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderRecovery {
    /// The leader came from outside the ISR and the ELR, and may lack committed records.
    Unclean,
    /// All replicas are new. Any of them may be elected, because each would begin with the store.
    Restore,
}

impl Image {
    pub fn remote_log(&self, id: &TopicPartition) -> Option<&RemoteLog> {
        self.remote_logs.get(id)
    }

    /// The partitions that have a record, by id.
    pub fn remote_logs(&self) -> impl Iterator<Item = (TopicPartition, &RemoteLog)> {
        self.remote_logs.iter().map(|(&id, log)| (id, log))
    }

    /// The records that differ from those of an `earlier` image of the same cluster, with `None` for
    /// those of deleted topics. The cost depends only on the differences.
    pub fn changed_remote_logs<'a>(
        &'a self,
        earlier: &'a Image,
    ) -> impl Iterator<Item = (TopicPartition, Option<&'a RemoteLog>)> {
        let differences = earlier.remote_logs.diff(&self.remote_logs);
        differences.map(|item| match item {
            DiffItem::Add(id, log) | DiffItem::Update { new: (id, log), .. } => (*id, Some(log)),
            DiffItem::Remove(id, _) => (*id, None),
        })
    }

    /// The image for a backup (rule 18): the topics with the groups' offsets have the records that
    /// they had in `earlier`, or none.
    #[must_use]
    pub fn with_group_offsets_of(&self, earlier: Option<&Image>) -> Image {
        self.with_remote_logs_of(earlier, has_group_offsets)
    }

    /// This image, but these topics have the remote logs that they have in another one.
    #[must_use]
    pub fn with_remote_logs_of(
        &self,
        other: Option<&Self>,
        includes: impl Fn(&str) -> bool,
    ) -> Self {
        let mut image = self.clone();
        let topics = self.topics().filter(|it| includes(&it.name));
        for (id, _) in topics.flat_map(|topic| topic.indexed()) {
            match other.and_then(|other| other.remote_log(&id)) {
                Some(log) => image.remote_logs.insert(id, *log),
                None => image.remote_logs.remove(&id),
            };
        }
        image
    }

    /// Whether the topic has `remote.storage.enable=true`, so that replicas may have removed records.
    pub fn is_tiered(&self, topic: &Arc<str>) -> bool {
        let resource = ConfigResource::Topic(Arc::clone(topic));
        self.config(&resource, "remote.storage.enable")
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Whether the uploads of a tiered topic have records on both sides of `offset`. The partition can't be
    /// truncated there, because objects are only given up all together.
    pub fn has_tiered_records_around(&self, partition: &TopicPartition, offset: Offset) -> bool {
        let (topic, remote) = (
            self.topic_by_id(partition.topic),
            self.remote_log(partition),
        );
        topic.is_some_and(|it| self.is_tiered(&it.name))
            && remote.is_some_and(|it| it.log_start < offset && offset < it.end)
    }

    /// The names of the tiered topics, in order.
    pub fn tiered_topics(&self) -> impl Iterator<Item = &str> {
        let tiered = self.topics().filter(|topic| self.is_tiered(&topic.name));
        tiered.map(|topic| &*topic.name)
    }
}
