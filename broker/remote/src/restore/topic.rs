//! Finds a single topic in the backups, for its restore into the running cluster (rule 23).

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_base::io::printable::escape;
use chronik_config::ConfigLayers;
use chronik_config::check::ConfigOverrides;
use chronik_core::metadata::{
    BackupId, ConfigResource, Image, NewTopic, RemoteLog, RestoreCommand, Topic,
};

use crate::backup::{self, Backup, BackupError};
use crate::store::Store;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FindTopicError {
    #[error("{0}; name another backup with --backup; see: chronik backup list --config FILE")]
    Backup(#[from] BackupError),
    #[error("there is no backup {0}, or it has expired; see: chronik backup list --config FILE")]
    NoSuchBackup(BackupId),
    #[error("backup {0} has no topic {name}", name = escape(.1))]
    NotInBackup(BackupId, String),
    #[error("no kept backup has a topic {}", escape(.0))]
    NotInAnyBackup(String),
    #[error(
        "the topic was itself being restored during backup {0}; name another one with --backup"
    )]
    Unfinished(BackupId),
    #[error(
        "several deleted topics had this name; choose the last backup of one with --backup: {}; for their times, see: chronik backup list --config FILE",
        .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    )]
    Ambiguous(Vec<LastBackup>),
    #[error(
        "{damage}; it may have newer records of the topic; to do without them, add --backup {readable}"
    )]
    NewerIsDamaged {
        damage: BackupError,
        readable: BackupId,
    },
}

/// The last backup that has one of the deleted topics of a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastBackup {
    pub id: BackupId,
    pub partitions: usize,
    pub bytes: u64,
}

impl fmt::Display for LastBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, partitions, bytes) = (self.id, self.partitions, self.bytes);
        write!(f, "{id} (partitions: {partitions}, bytes: {bytes})")
    }
}

/// A topic in a backup.
#[derive(Debug)]
pub struct BackedUpTopic {
    pub backup: Backup,
    pub topic: Arc<Topic>,
    /// Only if no backup was named.
    pub longer: Option<LongerBackup>,
}

/// An earlier backup in which a topic has more than twice as many offsets: the last before it was shortened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LongerBackup {
    pub id: BackupId,
    /// For each partition.
    lengths: Vec<u64>,
}

impl LongerBackup {
    pub fn offsets(&self) -> u64 {
        self.lengths.iter().sum()
    }
}

impl BackedUpTopic {
    /// Reads the `wanted` backup, or else the newest that has the deleted topic of this name: a client may
    /// have created it again at once. If there is none, it is the newest that has the existing topic.
    pub async fn find(
        store: &Store,
        present: &Image,
        name: &str,
        wanted: Option<BackupId>,
    ) -> Result<Self, FindTopicError> {
        let kept = backup::expected(store).await?;
        let found = match wanted {
            Some(id) if !kept.contains(&id) => return Err(FindTopicError::NoSuchBackup(id)),
            Some(id) => Self::of(backup::read(store, id).await?, name)
                .ok_or_else(|| FindTopicError::NotInBackup(id, name.to_owned()))?,
            None => Self::search(store, present, name, &kept).await?,
        };
        if found.backup.image.is_being_copied(&found.topic) {
            return Err(FindTopicError::Unfinished(found.backup.header.id));
        }
        Ok(found)
    }

    /// Reads all backups, because several deleted topics may have had the name.
    async fn search(
        store: &Store,
        present: &Image,
        name: &str,
        kept: &BTreeSet<BackupId>,
    ) -> Result<Self, FindTopicError> {
        let restored_from = present.timeline_claim().and_then(|it| it.restored_from);
        let (mut seen, mut deleted) = (BTreeSet::new(), Vec::new());
        let (mut chosen, mut why_none): (Option<(Self, _)>, _) = (None, None);
        // That of a backup which directly follows the next one that is read.
        let mut damage = None;
        for &id in kept.iter().rev() {
            let backup = match backup::read(store, id).await {
                Err(error) if error.is_lost() => {
                    // It may have expired since the listing.
                    if error.is_missing() && !backup::expected(store).await?.contains(&id) {
                        continue;
                    }
                    tracing::warn!(%error, "the search for a topic leaves out a backup");
                    why_none = why_none.or(Some(FindTopicError::Backup(error.clone())));
                    damage = Some(error);
                    continue;
                }
                read => read?,
            };
            // The others are of clusters that went their own way, such as a drill that took the prefix.
            let is_of_this_history = backup.header.cluster_id == present.cluster_id()
                || restored_from.is_some_and(|source| id.timeline == source.timeline);
            if !is_of_this_history {
                continue;
            }
            let newer_damage = damage.take();
            let Some(found) = Self::of(backup, name) else {
                continue;
            };
            if !seen.insert(found.topic.id) {
                if let Some((chosen, _)) = &mut chosen {
                    chosen.compare_with_earlier(&found);
                }
                continue;
            }
            if found.backup.image.is_being_copied(&found.topic) {
                why_none = why_none.or(Some(FindTopicError::Unfinished(id)));
                continue;
            }
            if present.topic_by_id(found.topic.id).is_none() {
                deleted.push(LastBackup {
                    id,
                    partitions: found.topic.partitions.len(),
                    bytes: found.logs().iter().map(|(_, log)| log.bytes).sum(),
                });
            } else if chosen.is_some() {
                continue;
            }
            chosen = Some((found, newer_damage));
        }
        match chosen {
            _ if deleted.len() > 1 => Err(FindTopicError::Ambiguous(deleted)),
            Some((found, None)) => Ok(found),
            Some((found, Some(damage))) => Err(FindTopicError::NewerIsDamaged {
                damage,
                readable: found.backup.header.id,
            }),
            None => {
                Err(why_none.unwrap_or_else(|| FindTopicError::NotInAnyBackup(name.to_owned())))
            }
        }
    }

    fn of(backup: Backup, name: &str) -> Option<Self> {
        let topic = Arc::clone(backup.image.topic(name)?);
        Some(Self {
            backup,
            topic,
            longer: None,
        })
    }

    /// Takes the earlier backups from new to old.
    fn compare_with_earlier(&mut self, earlier: &Self) {
        if earlier.topic.id != self.topic.id {
            return;
        }
        let candidate = LongerBackup {
            id: earlier.backup.header.id,
            lengths: earlier.lengths(),
        };
        let is_better = match &self.longer {
            None => candidate.offsets() > self.offsets().saturating_mul(2),
            // Partitions may have been emptied one after the other.
            Some(later) => {
                let mut lengths = candidate.lengths.iter().zip(&later.lengths);
                candidate.offsets() > later.offsets()
                    && lengths.any(|(earlier, later)| *earlier > later.saturating_mul(2))
            }
        };
        if is_better {
            self.longer = Some(candidate);
        }
    }

    /// The number of offsets of all partitions.
    pub fn offsets(&self) -> u64 {
        self.lengths().iter().sum()
    }

    fn lengths(&self) -> Vec<u64> {
        let length = |(id, _)| {
            let log = self.backup.image.remote_log(&id);
            log.map_or(0, |it| it.next_offset().since(it.log_start))
        };
        self.topic.indexed().map(length).collect()
    }

    /// The settings with which the topic behaves as it did, in a cluster that has these defaults.
    pub fn settings(&self, layers: &ConfigLayers) -> ConfigOverrides {
        let resource = ConfigResource::Topic(Arc::clone(&self.topic.name));
        let own = self.backup.image.configs(&resource);
        // Throttles name the replicas of a reassignment.
        let own = own.filter(|(name, _)| !name.ends_with(".throttled.replicas"));
        let mut settings = layers.defaults_to_keep(&self.backup.topic_defaults);
        settings.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        settings
    }

    pub fn logs(&self) -> Vec<(TopicPartition, RemoteLog)> {
        let log = |(id, _)| Some((id, *self.backup.image.remote_log(&id)?));
        self.topic.indexed().filter_map(log).collect()
    }

    /// The command that creates `topic` with these records.
    pub fn command(&self, topic: NewTopic) -> RestoreCommand {
        let logs = self.logs();
        let of_leaders = self.topic.partitions.iter().map(|it| it.leader_epoch);
        let epochs = of_leaders.chain(logs.iter().filter_map(|(_, log)| log.last_epoch));
        RestoreCommand::Topic {
            topic,
            leader_epoch: epochs.max().unwrap_or(LeaderEpoch::FIRST).next(),
            logs,
        }
    }
}
