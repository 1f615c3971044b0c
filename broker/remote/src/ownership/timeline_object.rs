//! An object in `timelines/`, which says whose timeline that is. It is one part of the object format.

use chronik_core::metadata::{BackupId, Timeline};
use uuid::Uuid;

use crate::format::FormatError;
use crate::format::part::{Reader, Writer};
use crate::keys;
use crate::store::{ErrorKind, Store, StoreError};

const KIND: [u8; 4] = *b"CKTL";
const VERSION: u16 = 1;
const MAX_BYTES: u64 = 64 << 10;
/// How often the object is downloaded before it counts as damaged. The damage may have happened on the way.
const ATTEMPTS: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TimelineError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot read {store}/{key}: {reason}")]
    Damaged {
        store: String,
        key: String,
        reason: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimelineObject {
    pub timeline: Timeline,
    /// Random for each put. It becomes the token of the confirmed claim.
    pub id: Uuid,
    /// The token of the pending claim, or `id` for a restore.
    pub claim: Uuid,
    pub cluster_id: String,
    pub restored_from: Option<BackupId>,
}

impl TimelineObject {
    /// Whether the bytes begin like such an object.
    pub fn is_one(bytes: &[u8]) -> bool {
        bytes.starts_with(&KIND)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut part = Writer::new(KIND, VERSION);
        part.u32(self.timeline.get());
        part.raw(self.id.as_bytes());
        part.raw(self.claim.as_bytes());
        part.u32(self.restored_from.map_or(0, |it| it.timeline.get()));
        part.u64(self.restored_from.map_or(0, |it| it.index));
        part.count(self.cluster_id.len());
        part.raw(self.cluster_id.as_bytes());
        part.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let mut part = Reader::whole(bytes, KIND, "timeline", VERSION)?;
        let timeline = Timeline::new(part.u32()?).ok_or_else(|| part.error("has the number 0"))?;
        let mut uuid = || {
            part.raw(16)
                .map(|it| Uuid::from_slice(it).expect("16 bytes were taken"))
        };
        let (id, claim) = (uuid()?, uuid()?);
        let (source, index) = (Timeline::new(part.u32()?), part.u64()?);
        let len = part.count(1)?;
        let cluster_id = String::from_utf8_lossy(part.raw(len)?).into_owned();
        part.finish()?;
        Ok(Self {
            timeline,
            id,
            claim,
            cluster_id,
            restored_from: source.map(|timeline| BackupId { timeline, index }),
        })
    }

    pub(crate) async fn read(store: &Store, timeline: Timeline) -> Result<Self, TimelineError> {
        let key = keys::timeline(timeline);
        let mut reason = String::new();
        for _ in 0..ATTEMPTS {
            reason = match store.get(&key, MAX_BYTES).await.map(|it| Self::decode(&it)) {
                Ok(Ok(object)) if object.timeline == timeline => return Ok(object),
                Ok(Ok(object)) => format!("it is a copy of timeline {}", object.timeline),
                Ok(Err(error)) => error.to_string(),
                Err(error) if error.kind == ErrorKind::Invalid => error.reason,
                Err(error) => return Err(error.into()),
            };
        }
        let store = store.name().to_owned();
        Err(TimelineError::Damaged { store, key, reason })
    }

    /// Puts the object unless the timeline exists, and returns the one that is in the store.
    pub(crate) async fn create(&self, store: &Store) -> Result<Self, TimelineError> {
        let key = keys::timeline(self.timeline);
        match store.put(&key, vec![self.encode().into()]).await {
            Ok(()) => Ok(self.clone()),
            Err(error) if error.kind == ErrorKind::AlreadyExists => {
                Self::read(store, self.timeline).await
            }
            Err(error) => Err(error.into()),
        }
    }
}
