//! Commands of object storage: uploads, backups, and the claim to a timeline. The rules that comments
//! here cite are those in `docs/internals/object-storage.md`.

use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use uuid::Uuid;

use super::State;
use crate::metadata::backup_check::BackupCheck;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::remote::{ObjectId, RemoteChange, RemoteCommit, RemoteLog};
use crate::metadata::timeline::{
    BackupRecord, ClaimState, Timeline, TimelineClaim, TimelineCommand,
};

impl State {
    pub(super) fn commit_remote_logs(&mut self, commits: &[RemoteCommit]) -> Outcome {
        let results = commits.iter().map(|it| self.commit_remote_log(it));
        Outcome::Partitions(results.collect())
    }

    fn commit_remote_log(&mut self, commit: &RemoteCommit) -> Result<(), Refused> {
        let id = commit.partition;
        let topic = self.image.topic_by_id(id.topic);
        let topic = topic.ok_or(Refused::UnknownTopic)?;
        let partition = self.image.partition(&id);
        let partition = partition.ok_or(Refused::UnknownPartition)?;
        let is_fenced = partition.leader.is_none() || partition.leader_epoch != commit.leader_epoch;
        // The simulation can plant a bug here, to see whether it finds it.
        #[cfg(any(test, feature = "testing"))]
        let is_fenced = is_fenced && !crate::metadata::testing::NO_UPLOAD_EPOCH_CHECK.get();
        if is_fenced {
            return Err(Refused::FencedLeaderEpoch);
        }
        // A recovery comes after the reset, which would otherwise cut into what it has downloaded.
        if partition.pending_reset().is_some() {
            return Err(Refused::ResetPending);
        }
        let present = *self.image.remote_log(&id).unwrap_or(&RemoteLog::EMPTY);
        match commit.change {
            RemoteChange::Recovered if self.image.origin(&id).is_some() => {
                Err(Refused::LeaderRecovering)
            }
            RemoteChange::Recovered => self.update_partition(id, |_, _, partition| {
                partition.recovery = None;
                Ok(())
            }),
            _ if partition.recovery.is_some() => Err(Refused::LeaderRecovering),
            RemoteChange::Upload { previous, log } => {
                self.commit_upload(id, present, previous, log)
            }
            RemoteChange::LogStart(log_start) => {
                if log_start > present.log_start {
                    let log = RemoteLog {
                        log_start,
                        ..present
                    };
                    self.image.remote_logs.insert(id, log);
                }
                Ok(())
            }
            RemoteChange::Drop { .. } if self.image.is_tiered(&topic.name) => {
                Err(Refused::TopicTiered)
            }
            RemoteChange::Drop {
                previous,
                log_start,
            } => {
                if present.manifest_object() != previous {
                    return Err(Refused::ManifestChanged);
                }
                let log = RemoteLog::without_objects(log_start.max(present.log_start));
                self.image.remote_logs.insert(id, log);
                self.update_partition(id, |_, _, partition| {
                    partition.leader_epoch = partition.leader_epoch.next();
                    Ok(())
                })
            }
        }
    }

    /// Rule 4. The deletion of objects relies on the order of the manifests' keys (rule 14).
    fn commit_upload(
        &mut self,
        id: TopicPartition,
        present: RemoteLog,
        previous: Option<ObjectId>,
        log: RemoteLog,
    ) -> Result<(), Refused> {
        let object = log.manifest_object().ok_or(Refused::InvalidRemoteLog)?;
        if self.image.writable_timeline() != Some(object.timeline) {
            return Err(Refused::WrongTimeline);
        }
        let log = RemoteLog {
            log_start: log.log_start.max(present.log_start),
            ..log
        };
        // The proposer repeats a command whose outcome it has not learnt.
        if log == present {
            return Ok(());
        }
        if present.manifest_object() != previous {
            return Err(Refused::ManifestChanged);
        }
        if log.end < present.end || Some(object) <= previous {
            return Err(Refused::InvalidRemoteLog);
        }
        // Rule 27: the deletion takes a pack for an orphan if nothing has named it by then.
        let backup = self
            .image
            .last_backup
            .map(|it| (it.id.timeline, it.id.index));
        if let Some(slot) = object.slot
            && Some((object.timeline, slot.pack.index)) < backup
        {
            return Err(Refused::PackTooOld);
        }
        self.image.remote_logs.insert(id, log);
        Ok(())
    }

    pub(super) fn record_backup(&mut self, backup: BackupRecord) -> Result<Outcome, Refused> {
        if self.image.writable_timeline() != Some(backup.id.timeline) {
            return Err(Refused::WrongTimeline);
        }
        let is_newer = |last: Option<BackupRecord>| last.is_none_or(|last| last.id < backup.id);
        if is_newer(self.image.last_backup) {
            self.image.last_backup = Some(backup);
        }
        if backup.is_complete() && is_newer(self.image.last_complete_backup) {
            self.image.last_complete_backup = Some(backup);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn record_backup_check(&mut self, check: BackupCheck) -> Result<Outcome, Refused> {
        if self.image.writable_timeline() != Some(check.backup.timeline) {
            return Err(Refused::WrongTimeline);
        }
        self.image.backup_check = Some(Arc::new(check));
        Ok(Outcome::Done)
    }

    pub(super) fn change_timeline(&mut self, command: TimelineCommand) -> Result<Outcome, Refused> {
        match command {
            TimelineCommand::Begin { token, replaces } => self.begin_timeline(token, replaces)?,
            TimelineCommand::Confirm { token, object } => {
                let claim = self.claim(token, ClaimState::Pending)?;
                (claim.token, claim.state) = (object, ClaimState::Confirmed);
            }
            TimelineCommand::CheckBackup { token, index } => {
                let is_from_the_future = index >= self.image.index;
                let claim = self.claim(token, ClaimState::Confirmed)?;
                if is_from_the_future {
                    claim.state = ClaimState::Diverged;
                }
            }
        }
        Ok(Outcome::Done)
    }

    pub(super) fn reclaim(
        &mut self,
        replaces: Uuid,
        timeline: Timeline,
        object: Uuid,
        uploads_anew: bool,
    ) -> Result<(), Refused> {
        let is_inherited = self.claim(replaces, ClaimState::Inherited).is_ok();
        let state = if is_inherited {
            ClaimState::Inherited
        } else {
            ClaimState::Confirmed
        };
        let claim = self.claim(replaces, state)?;
        if timeline <= claim.timeline {
            return Err(Refused::WrongTimeline);
        }
        (claim.timeline, claim.token, claim.state) = (timeline, object, ClaimState::Confirmed);
        if uploads_anew {
            let image = &self.image;
            // The store may have the only copy of a partition that is tiered, or not recovered yet.
            let untiered = image.topics().filter(|it| !image.is_tiered(&it.name));
            let partitions = untiered.flat_map(|topic| topic.indexed());
            let on_disks = partitions.filter(|(_, it)| it.recovery.is_none());
            let forgotten: Vec<_> = on_disks
                .filter_map(|(id, _)| Some((id, image.remote_log(&id)?.log_start)))
                .collect();
            for (id, log_start) in forgotten {
                let log = RemoteLog::without_objects(log_start);
                self.image.remote_logs.insert(id, log);
            }
            (self.image.last_backup, self.image.last_complete_backup) = (None, None);
            self.image.backup_check = None;
        }
        Ok(())
    }

    /// The claim, if it is the one that the proposer saw.
    fn claim(&mut self, token: Uuid, state: ClaimState) -> Result<&mut TimelineClaim, Refused> {
        let claim = self.image.claim.as_mut();
        claim
            .filter(|claim| claim.token == token && claim.state == state)
            .ok_or(Refused::WrongTimeline)
    }

    fn begin_timeline(&mut self, token: Uuid, replaces: Option<Uuid>) -> Result<(), Refused> {
        let before = self.image.claim;
        if before.map(|claim| claim.token) != replaces {
            return Err(Refused::WrongTimeline);
        }
        if before.is_some() {
            if self.image.tiered_topics().next().is_some() {
                return Err(Refused::TopicTiered);
            }
            let logs = self.image.remote_logs();
            self.image.remote_logs = logs
                .map(|(id, log)| (id, RemoteLog::without_objects(log.log_start)))
                .collect();
            (self.image.last_backup, self.image.last_complete_backup) = (None, None);
            self.image.backup_check = None;
        }
        self.image.claim = Some(TimelineClaim {
            timeline: before.map_or(Timeline::FIRST, |claim| claim.timeline.next()),
            token,
            state: ClaimState::Pending,
            restored_from: None,
        });
        Ok(())
    }
}
