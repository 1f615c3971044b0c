//! The object of a backup: `preamble | header | body`.
//!
//! The preamble has a fixed size, and the length and CRC-32C of the two other parts. So the header can be
//! read without the body, which has the snapshot of the metadata. Both are protobuf messages, like that
//! snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};
use chronik_base::ids::{PartitionIndex, TopicId};
use chronik_config::{TopicDefaults, without_passwords};
use chronik_core::metadata::codec::DecodeError;
use chronik_core::metadata::{BackupId, BackupRecord, Image, Timeline, snapshot};
use crc_fast::crc32_iscsi as crc32c;
use prost::Message as _;

use super::shortening::Shortening;
use crate::store::{ErrorKind, StoreError};

const MAGIC: [u8; 4] = *b"CKBK";
const VERSION: u32 = 1;
/// The magic, the version, length and checksum of the header and of the body, and its own checksum.
pub(super) const PREAMBLE_BYTES: u64 = 28;
/// Room for the longest list of kept backups.
const MAX_HEADER_BYTES: u32 = 4 << 20;
/// Room for the metadata of several million partitions.
const MAX_BODY_BYTES: u32 = 1 << 30;
pub(super) const MAX_OBJECT_BYTES: u64 =
    PREAMBLE_BYTES + MAX_HEADER_BYTES as u64 + MAX_BODY_BYTES as u64;

/// Why a backup could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{key} is damaged: {reason}")]
    Damaged { key: String, reason: String },
    #[error("{key} was written by a newer release of Chronik: {reason}")]
    Newer { key: String, reason: String },
}

impl BackupError {
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Store(error) if error.kind == ErrorKind::NotFound)
    }

    /// Whether the object is missing or damaged, so that trying again does not help.
    pub fn is_lost(&self) -> bool {
        self.is_missing() || matches!(self, Self::Damaged { .. })
    }
}

pub(super) fn damaged(key: &str, reason: impl ToString) -> BackupError {
    BackupError::Damaged {
        key: key.to_owned(),
        reason: reason.to_string(),
    }
}

/// What a list of backups shows of each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupHeader {
    pub id: BackupId,
    pub cluster_id: String,
    /// When the backup began. It has all records that were committed by then, except in the partitions
    /// that are behind.
    pub time_ms: i64,
    /// The backup includes all group offsets committed before this time. `None` if it has no group
    /// offsets, or if no backup so far has had all of them.
    pub group_offsets_time_ms: Option<i64>,
    pub topics: u32,
    pub partitions: u32,
    pub partitions_behind: u32,
    /// The size of its records.
    pub bytes: u64,
    /// The earlier backups that are kept, oldest first. Any other one has expired, or never counted.
    pub kept: Vec<KeptBackup>,
    /// Those of them, and perhaps this one, that are kept for the whole retention time.
    pub pinned: BTreeSet<BackupId>,
    /// The retention time by which `kept` was chosen. Like `pinned`, it needs cluster version 5.
    pub retention_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeptBackup {
    pub id: BackupId,
    /// The time from which its retention counts, by the clock of the backup that lists it.
    pub time_ms: i64,
}

/// A partition whose upload a backup did not wait for any longer. The backup has its earlier records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionBehind {
    pub topic: String,
    pub partition: PartitionIndex,
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    pub header: BackupHeader,
    pub image: Image,
    pub behind: Vec<PartitionBehind>,
    /// The topics whose newer records it lacks because of `remote.log.copy.disable`.
    pub topics_not_copied: Vec<String>,
    /// Those of the controller's node. Empty before cluster version 5.
    pub topic_defaults: TopicDefaults,
    /// The topics that have lately deleted records which only one backup had. Releases before 0.4 ignore it.
    pub shortenings: BTreeMap<TopicId, Shortening>,
}

impl Backup {
    /// A complete backup of an image, which keeps no earlier one.
    pub fn new(timeline: Timeline, image: Image, time_ms: i64) -> Self {
        let header = BackupHeader {
            id: BackupId {
                timeline,
                index: image.index(),
            },
            cluster_id: image.cluster_id().to_owned(),
            time_ms,
            group_offsets_time_ms: Some(time_ms),
            topics: image.topic_count() as u32,
            partitions: image.partitions().count() as u32,
            partitions_behind: 0,
            bytes: image.remote_logs().map(|(_, log)| log.bytes).sum(),
            kept: Vec::new(),
            pinned: BTreeSet::new(),
            retention_ms: None,
        };
        Self {
            header,
            image,
            behind: Vec::new(),
            topics_not_copied: Vec::new(),
            topic_defaults: TopicDefaults::new(),
            shortenings: BTreeMap::new(),
        }
    }

    /// The parts of the object. `None` if one of them is too large to be read again.
    pub fn encode(&self) -> Option<Vec<Bytes>> {
        let behind = self.behind.iter().map(|it| BehindMessage {
            topic: it.topic.clone(),
            partition: it.partition.get(),
            reason: it.reason.clone(),
        });
        let shortenings = self.shortenings.iter().map(|(id, it)| ShorteningMessage {
            topic_id: id.to_bytes().to_vec(),
            pins: it.pins,
            quiet_backups: it.quiet_backups,
        });
        let body = BodyMessage {
            snapshot: snapshot::encode(&without_passwords(&self.image)).into(),
            behind: behind.collect(),
            topics_not_copied: self.topics_not_copied.clone(),
            topic_defaults: self.topic_defaults.clone(),
            shortenings: shortenings.collect(),
        };
        let (header, body) = (self.header.message().encode_to_vec(), body.encode_to_vec());
        let mut preamble = MAGIC.to_vec();
        preamble.put_u32(VERSION);
        for (part, limit) in [(&header, MAX_HEADER_BYTES), (&body, MAX_BODY_BYTES)] {
            preamble.put_u32(u32::try_from(part.len()).ok().filter(|len| *len <= limit)?);
            preamble.put_u32(crc32c(part));
        }
        preamble.put_u32(crc32c(&preamble));
        Some(vec![preamble.into(), header.into(), body.into()])
    }

    /// Decodes a whole object. `key` is for errors.
    pub fn decode(key: &str, object: &Bytes) -> Result<Self, BackupError> {
        let preamble = Preamble::decode(key, object)?;
        let range = preamble.header_range();
        let size = range.end + u64::from(preamble.body.len);
        if object.len() as u64 != size {
            let reason = format!("it has {} bytes instead of {size}", object.len());
            return Err(damaged(key, reason));
        }
        let (start, end) = (range.start as usize, range.end as usize);
        let header = preamble.decode_header(key, &object[start..end])?;
        preamble.body.check(key, "body", &object[end..])?;
        let body = BodyMessage::decode(object.slice(end..)).map_err(|why| damaged(key, why))?;
        let image = snapshot::decode(body.snapshot).map_err(|why| match why {
            DecodeError::NewerClusterVersion(_) => BackupError::Newer {
                key: key.to_owned(),
                reason: why.to_string(),
            },
            why => damaged(key, why),
        })?;
        let behind = body.behind.into_iter().map(|it| {
            Ok(PartitionBehind {
                topic: it.topic,
                partition: PartitionIndex::try_from(it.partition)
                    .map_err(|why| damaged(key, why))?,
                reason: it.reason,
            })
        });
        let shortenings = body.shortenings.into_iter().map(|it| {
            let id = it.topic_id.try_into().ok().and_then(TopicId::from_bytes);
            let shortening = Shortening {
                pins: it.pins,
                quiet_backups: it.quiet_backups,
            };
            Ok((
                id.ok_or_else(|| damaged(key, "a topic id is not valid"))?,
                shortening,
            ))
        });
        Ok(Self {
            header,
            image,
            behind: behind.collect::<Result<_, BackupError>>()?,
            topics_not_copied: body.topics_not_copied,
            topic_defaults: body.topic_defaults,
            shortenings: shortenings.collect::<Result<_, BackupError>>()?,
        })
    }
}

/// Whether these are the first bytes of a backup.
pub fn is_backup(start: &[u8]) -> bool {
    start.starts_with(&MAGIC)
}

#[derive(Debug, Clone, Copy)]
struct Part {
    len: u32,
    crc: u32,
}

impl Part {
    fn check(self, key: &str, name: &str, bytes: &[u8]) -> Result<(), BackupError> {
        if crc32c(bytes) == self.crc {
            Ok(())
        } else {
            Err(damaged(key, format!("its {name} has a wrong checksum")))
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Preamble {
    header: Part,
    body: Part,
}

impl Preamble {
    /// Decodes the start of an object.
    pub(super) fn decode(key: &str, start: &[u8]) -> Result<Self, BackupError> {
        let preamble = start.get(..PREAMBLE_BYTES as usize);
        let Some(preamble) = preamble.filter(|it| is_backup(it)) else {
            return Err(damaged(key, "it does not begin like a backup"));
        };
        let (checked, mut crc) = preamble.split_at(preamble.len() - 4);
        // The checksum comes first, or a damaged version would look like a newer one.
        if crc32c(checked) != crc.get_u32() {
            return Err(damaged(key, "its preamble has a wrong checksum"));
        }
        let mut fields = &checked[MAGIC.len()..];
        let version = fields.get_u32();
        if version != VERSION {
            return Err(BackupError::Newer {
                key: key.to_owned(),
                reason: format!("it has format {version}, and this release reads format {VERSION}"),
            });
        }
        let mut part = || Part {
            len: fields.get_u32(),
            crc: fields.get_u32(),
        };
        let (header, body) = (part(), part());
        if header.len == 0 || header.len > MAX_HEADER_BYTES || body.len > MAX_BODY_BYTES {
            return Err(damaged(key, "its preamble has an impossible length"));
        }
        Ok(Self { header, body })
    }

    pub(super) fn header_range(self) -> Range<u64> {
        PREAMBLE_BYTES..PREAMBLE_BYTES + u64::from(self.header.len)
    }

    pub(super) fn decode_header(
        self,
        key: &str,
        bytes: &[u8],
    ) -> Result<BackupHeader, BackupError> {
        self.header.check(key, "header", bytes)?;
        let message = HeaderMessage::decode(bytes).map_err(|why| damaged(key, why))?;
        let id = |timeline, index| {
            let timeline = Timeline::new(timeline).ok_or_else(|| damaged(key, "timeline 0"))?;
            Ok::<_, BackupError>(BackupId { timeline, index })
        };
        let kept = message.kept.iter().map(|it| {
            Ok(KeptBackup {
                id: id(it.timeline, it.index)?,
                time_ms: it.time_ms,
            })
        });
        let pinned = message.kept.iter().filter(|it| it.is_pinned);
        let pinned = pinned.map(|it| id(it.timeline, it.index));
        let own = id(message.timeline, message.index)?;
        let pinned = pinned.chain(message.is_pinned.then_some(Ok(own)));
        Ok(BackupHeader {
            id: own,
            pinned: pinned.collect::<Result<_, BackupError>>()?,
            retention_ms: message.retention_ms,
            kept: kept.collect::<Result<_, BackupError>>()?,
            cluster_id: message.cluster_id,
            time_ms: message.time_ms,
            group_offsets_time_ms: message.group_offsets_time_ms,
            topics: message.topics,
            partitions: message.partitions,
            partitions_behind: message.partitions_behind,
            bytes: message.bytes,
        })
    }
}

impl BackupHeader {
    /// Whether that earlier backup is kept.
    pub fn keeps(&self, id: BackupId) -> bool {
        self.kept.binary_search_by_key(&id, |it| it.id).is_ok()
    }

    /// What the metadata has of the backup.
    pub(crate) fn record(&self) -> BackupRecord {
        BackupRecord {
            id: self.id,
            time_ms: self.time_ms,
            partitions_behind: self.partitions_behind,
        }
    }

    fn message(&self) -> HeaderMessage {
        let kept = self.kept.iter().map(|it| KeptMessage {
            timeline: it.id.timeline.get(),
            index: it.id.index,
            time_ms: it.time_ms,
            is_pinned: self.pinned.contains(&it.id),
        });
        HeaderMessage {
            timeline: self.id.timeline.get(),
            index: self.id.index,
            cluster_id: self.cluster_id.clone(),
            time_ms: self.time_ms,
            group_offsets_time_ms: self.group_offsets_time_ms,
            topics: self.topics,
            partitions: self.partitions,
            partitions_behind: self.partitions_behind,
            bytes: self.bytes,
            kept: kept.collect(),
            is_pinned: self.pinned.contains(&self.id),
            retention_ms: self.retention_ms,
        }
    }
}

// Field numbers are never reused.
#[derive(prost::Message)]
struct HeaderMessage {
    #[prost(uint32, tag = "1")]
    timeline: u32,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(string, tag = "3")]
    cluster_id: String,
    #[prost(int64, tag = "4")]
    time_ms: i64,
    #[prost(int64, optional, tag = "5")]
    group_offsets_time_ms: Option<i64>,
    #[prost(uint32, tag = "6")]
    topics: u32,
    #[prost(uint32, tag = "7")]
    partitions: u32,
    #[prost(uint32, tag = "8")]
    partitions_behind: u32,
    #[prost(uint64, tag = "9")]
    bytes: u64,
    #[prost(message, repeated, tag = "10")]
    kept: Vec<KeptMessage>,
    #[prost(bool, tag = "14")]
    is_pinned: bool,
    #[prost(int64, optional, tag = "15")]
    retention_ms: Option<i64>,
}

#[derive(prost::Message)]
struct KeptMessage {
    #[prost(uint32, tag = "1")]
    timeline: u32,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(int64, tag = "3")]
    time_ms: i64,
    #[prost(bool, tag = "4")]
    is_pinned: bool,
}

#[derive(prost::Message)]
struct BodyMessage {
    #[prost(bytes = "bytes", tag = "1")]
    snapshot: Bytes,
    #[prost(message, repeated, tag = "2")]
    behind: Vec<BehindMessage>,
    #[prost(string, repeated, tag = "3")]
    topics_not_copied: Vec<String>,
    #[prost(btree_map = "string, string", tag = "10")]
    topic_defaults: TopicDefaults,
    #[prost(message, repeated, tag = "11")]
    shortenings: Vec<ShorteningMessage>,
}

#[derive(prost::Message)]
struct ShorteningMessage {
    #[prost(bytes = "vec", tag = "1")]
    topic_id: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pins: u32,
    #[prost(uint32, tag = "3")]
    quiet_backups: u32,
}

#[derive(prost::Message)]
struct BehindMessage {
    #[prost(string, tag = "1")]
    topic: String,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(string, tag = "3")]
    reason: String,
}
