//! The cluster's claim to its prefix in the object store, and its last backups.
//!
//! Each cluster that writes to a prefix has a timeline of its own there, as in PostgreSQL. The rules
//! that comments here cite are those in `docs/internals/object-storage.md`.

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;

use uuid::Uuid;

use super::image::Image;

/// The number of a history in a prefix. Each restore begins the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timeline(NonZeroU32);

impl Timeline {
    pub const FIRST: Self = Self(NonZeroU32::MIN);

    /// `None` for 0, which is not a timeline.
    pub const fn new(number: u32) -> Option<Self> {
        match NonZeroU32::new(number) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    pub const fn get(self) -> u32 {
        self.0.get()
    }

    /// The last timeline is its own successor, so a claim of it fails.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies a backup, and is displayed as its name. Later backups are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BackupId {
    pub timeline: Timeline,
    /// The Raft index of the backup's metadata.
    pub index: u64,
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{:06}-{:016}", self.timeline, self.index))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not the name of a backup, which looks like 000001-0000000000004711")]
pub struct InvalidBackupName(String);

impl FromStr for BackupId {
    type Err = InvalidBackupName;

    /// The leading zeros may be left out.
    fn from_str(name: &str) -> Result<Self, InvalidBackupName> {
        let parse = || {
            let (timeline, index) = name.split_once('-').filter(|_| !name.contains('+'))?;
            Some(Self {
                timeline: Timeline::new(timeline.parse().ok()?)?,
                index: index.parse().ok()?,
            })
        };
        parse().ok_or_else(|| InvalidBackupName(name.to_owned()))
    }
}

/// A backup that is in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupRecord {
    pub id: BackupId,
    pub time_ms: i64,
    /// How many partitions had not uploaded their records in time (rule 18).
    pub partitions_behind: u32,
}

impl BackupRecord {
    pub fn is_complete(&self) -> bool {
        self.partitions_behind == 0
    }
}

/// The timeline that the cluster has, or is about to take (rule 21).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimelineClaim {
    pub timeline: Timeline,
    /// The random value by which the cluster recognises its object in `timelines/`. The cluster id
    /// can't serve for that, because people give a new cluster the id of an old one.
    pub token: Uuid,
    pub state: ClaimState,
    pub restored_from: Option<BackupId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimState {
    /// The timeline's object may not exist yet.
    Pending,
    /// The object was created, and the cluster may write.
    Confirmed,
    /// A restore that changes nothing in the store. The timeline is that of its backup.
    ReadOnly,
    /// The store has a backup of this timeline that is newer than the metadata was. So the data
    /// directories were rolled back, or another cluster runs on a copy of them.
    Diverged,
    /// The timeline is from before a quorum recovery, so the lost voters claim it too. The cluster writes
    /// nothing until it has begun the next one.
    Inherited,
}

/// A change of the cluster's claim. Each names the claim that its proposer saw.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimelineCommand {
    /// Makes a pending claim. It is committed before the object is created, so that a node that
    /// crashes in between finds out that the object is its cluster's.
    ///
    /// A claim that replaces another is for a new, empty prefix: it gets the next timeline, and the
    /// cluster forgets its objects and backups. That is refused while a topic is tiered.
    Begin { token: Uuid, replaces: Option<Uuid> },
    /// The object of the pending claim exists. Its own id becomes the token: if nodes have different
    /// stores by mistake, each may have created an object, and only one must count.
    Confirm { token: Uuid, object: Uuid },
    /// The store has a backup of the timeline with this index. The claim diverges unless the command's
    /// own index is higher, which it is if this cluster has written the backup.
    CheckBackup { token: Uuid, index: u64 },
}

impl Image {
    pub fn timeline_claim(&self) -> Option<&TimelineClaim> {
        self.claim.as_ref()
    }

    /// The timeline in which uploads and backups are accepted.
    pub fn writable_timeline(&self) -> Option<Timeline> {
        let claim = self.claim.filter(|it| it.state == ClaimState::Confirmed);
        claim.map(|claim| claim.timeline)
    }

    /// The newest backup that the cluster has taken. It is of an earlier timeline after a reclaim.
    pub fn last_backup(&self) -> Option<&BackupRecord> {
        self.last_backup.as_ref()
    }

    pub fn last_complete_backup(&self) -> Option<&BackupRecord> {
        self.last_complete_backup.as_ref()
    }
}
