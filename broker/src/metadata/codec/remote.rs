//! Encodes and decodes the commands and the state of object storage.

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, TopicPartition};

use super::command::{each_from, new_topic_from, new_topic_to, required_partition};
use super::{
    DecodeError, directory_from, directory_to, replicas_from, replicas_to, topic_id_from,
    topic_id_to, topic_partition_to,
};
use crate::metadata::backup_check::{BackupCheck, LostObject};
use crate::metadata::command::TopicPlacement;
use crate::metadata::image::Image;
use crate::metadata::proto;
use crate::metadata::remote::{
    LeaderRecovery, ManifestLocation, ObjectId, PackId, PackSlot, RemoteChange, RemoteCommit,
    RemoteLog,
};
use crate::metadata::restore::{Origin, Restore, RestoreCommand, UnplacedTopic};
use crate::metadata::timeline::{
    BackupId, BackupRecord, ClaimState, Timeline, TimelineClaim, TimelineCommand,
};

fn timeline_from(number: u32) -> Result<Timeline, DecodeError> {
    Timeline::new(number).ok_or_else(|| DecodeError::Invalid("timeline 0".to_owned()))
}

fn object_to(object: ObjectId) -> proto::ObjectId {
    proto::ObjectId {
        timeline: object.timeline.get(),
        leader_epoch: object.leader_epoch.get(),
        sequence: object.sequence,
        slot: object.slot.map(|slot| proto::PackSlot {
            index: slot.pack.index,
            node: slot.pack.node.get(),
            number: slot.pack.number,
            pack_bytes: slot.pack_bytes,
            position: slot.position,
            oldest_index: slot.oldest_index,
        }),
    }
}

fn object_from(message: proto::ObjectId) -> Result<ObjectId, DecodeError> {
    Ok(ObjectId {
        timeline: timeline_from(message.timeline)?,
        leader_epoch: message.leader_epoch.try_into()?,
        sequence: message.sequence,
        slot: message.slot.map(slot_from).transpose()?,
    })
}

fn slot_from(message: proto::PackSlot) -> Result<PackSlot, DecodeError> {
    Ok(PackSlot {
        pack: PackId {
            index: message.index,
            node: message.node.try_into()?,
            number: message.number,
        },
        pack_bytes: message.pack_bytes,
        position: message.position,
        oldest_index: message.oldest_index,
    })
}

fn log_to(log: &RemoteLog) -> proto::RemoteLog {
    proto::RemoteLog {
        log_start: log.log_start.get(),
        end: log.end.get(),
        last_epoch: log.last_epoch.map(LeaderEpoch::get),
        bytes: log.bytes,
        manifest: log.manifest.map(manifest_to),
    }
}

fn manifest_to(manifest: ManifestLocation) -> proto::ManifestLocation {
    proto::ManifestLocation {
        object: Some(object_to(manifest.object)),
        position: manifest.position,
        len: manifest.len,
    }
}

fn log_from(message: Option<proto::RemoteLog>) -> Result<RemoteLog, DecodeError> {
    let message = message.ok_or(DecodeError::Missing("remote log"))?;
    Ok(RemoteLog {
        log_start: message.log_start.try_into()?,
        end: message.end.try_into()?,
        last_epoch: message.last_epoch.map(TryInto::try_into).transpose()?,
        bytes: message.bytes,
        manifest: message.manifest.map(manifest_from).transpose()?,
    })
}

fn manifest_from(message: proto::ManifestLocation) -> Result<ManifestLocation, DecodeError> {
    Ok(ManifestLocation {
        object: object_from(message.object.ok_or(DecodeError::Missing("object"))?)?,
        position: message.position,
        len: message.len,
    })
}

pub(super) fn commit_to(commit: &RemoteCommit) -> proto::RemoteCommit {
    use proto::remote_commit::Change;
    let change = match commit.change {
        RemoteChange::Upload { previous, log } => Change::Upload(proto::RemoteUpload {
            previous: previous.map(object_to),
            log: Some(log_to(&log)),
        }),
        RemoteChange::LogStart(offset) => Change::LogStart(offset.get()),
        RemoteChange::Drop {
            previous,
            log_start,
        } => Change::Drop(proto::RemoteDrop {
            previous: previous.map(object_to),
            log_start: log_start.get(),
        }),
        RemoteChange::Recovered => Change::Recovered(proto::LeaderRecovered {}),
    };
    proto::RemoteCommit {
        partition: Some(topic_partition_to(commit.partition)),
        leader_epoch: commit.leader_epoch.get(),
        change: Some(change),
    }
}

pub(super) fn commit_from(message: proto::RemoteCommit) -> Result<RemoteCommit, DecodeError> {
    use proto::remote_commit::Change;
    let change = match message.change.ok_or(DecodeError::UnknownKind)? {
        Change::Upload(upload) => RemoteChange::Upload {
            previous: upload.previous.map(object_from).transpose()?,
            log: log_from(upload.log)?,
        },
        Change::LogStart(offset) => RemoteChange::LogStart(offset.try_into()?),
        Change::Drop(drop) => RemoteChange::Drop {
            previous: drop.previous.map(object_from).transpose()?,
            log_start: drop.log_start.try_into()?,
        },
        Change::Recovered(proto::LeaderRecovered {}) => RemoteChange::Recovered,
    };
    Ok(RemoteCommit {
        partition: required_partition(message.partition.as_ref())?,
        leader_epoch: message.leader_epoch.try_into()?,
        change,
    })
}

pub(in crate::metadata) fn recovery_to(recovery: LeaderRecovery) -> i32 {
    i32::from(match recovery {
        LeaderRecovery::Unclean => proto::LeaderRecovery::Unclean,
        LeaderRecovery::Restore => proto::LeaderRecovery::Restore,
    })
}

pub(in crate::metadata) fn recovery_from(number: i32) -> Result<LeaderRecovery, DecodeError> {
    match proto::LeaderRecovery::try_from(number) {
        Ok(proto::LeaderRecovery::Unclean) => Ok(LeaderRecovery::Unclean),
        Ok(proto::LeaderRecovery::Restore) => Ok(LeaderRecovery::Restore),
        Ok(proto::LeaderRecovery::Unspecified) | Err(_) => Err(DecodeError::UnknownKind),
    }
}

fn backup_id_to(id: BackupId) -> proto::BackupId {
    proto::BackupId {
        timeline: id.timeline.get(),
        index: id.index,
    }
}

fn backup_id_from(message: proto::BackupId) -> Result<BackupId, DecodeError> {
    Ok(BackupId {
        timeline: timeline_from(message.timeline)?,
        index: message.index,
    })
}

pub(super) fn backup_to(backup: BackupRecord) -> proto::BackupRecord {
    proto::BackupRecord {
        id: Some(backup_id_to(backup.id)),
        time_ms: backup.time_ms,
        partitions_behind: backup.partitions_behind,
    }
}

pub(super) fn backup_from(message: proto::BackupRecord) -> Result<BackupRecord, DecodeError> {
    Ok(BackupRecord {
        id: backup_id_from(message.id.ok_or(DecodeError::Missing("backup"))?)?,
        time_ms: message.time_ms,
        partitions_behind: message.partitions_behind,
    })
}

pub(super) fn check_to(check: &BackupCheck) -> proto::BackupCheck {
    let lost = check.lost.iter().map(|it| proto::LostObject {
        partition: Some(topic_partition_to(it.partition)),
        object: Some(object_to(it.object)),
        start: it.start.get(),
        earlier: it.earlier.map(manifest_to),
    });
    proto::BackupCheck {
        backup: Some(backup_id_to(check.backup)),
        time_ms: check.time_ms,
        verified: check.verified.map(backup_to),
        damaged: check.damaged.iter().copied().map(backup_id_to).collect(),
        lost: lost.collect(),
    }
}

pub(super) fn check_from(message: proto::BackupCheck) -> Result<BackupCheck, DecodeError> {
    let lost = message.lost.into_iter().map(|it| {
        Ok(LostObject {
            partition: required_partition(it.partition.as_ref())?,
            object: object_from(it.object.ok_or(DecodeError::Missing("object"))?)?,
            start: it.start.try_into()?,
            earlier: it.earlier.map(manifest_from).transpose()?,
        })
    });
    let damaged = message.damaged.into_iter().map(backup_id_from);
    Ok(BackupCheck {
        backup: backup_id_from(message.backup.ok_or(DecodeError::Missing("backup"))?)?,
        time_ms: message.time_ms,
        verified: message.verified.map(backup_from).transpose()?,
        damaged: damaged.collect::<Result<_, _>>()?,
        lost: lost.collect::<Result<_, DecodeError>>()?,
    })
}

pub(super) fn timeline_command_to(command: TimelineCommand) -> proto::TimelineCommand {
    use proto::timeline_command::Kind;
    let (token, kind) = match command {
        TimelineCommand::Begin { token, replaces } => {
            let replaces = replaces.map(directory_to);
            (token, Kind::Begin(proto::BeginTimeline { replaces }))
        }
        TimelineCommand::Confirm { token, object } => (token, Kind::Confirm(directory_to(object))),
        TimelineCommand::CheckBackup { token, index } => (token, Kind::CheckBackup(index)),
    };
    proto::TimelineCommand {
        token: directory_to(token),
        kind: Some(kind),
    }
}

pub(super) fn timeline_command_from(
    message: proto::TimelineCommand,
) -> Result<TimelineCommand, DecodeError> {
    use proto::timeline_command::Kind;
    let token = directory_from(&message.token)?;
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::Begin(begin) => TimelineCommand::Begin {
            token,
            replaces: begin.replaces.as_deref().map(directory_from).transpose()?,
        },
        Kind::Confirm(object) => TimelineCommand::Confirm {
            token,
            object: directory_from(&object)?,
        },
        Kind::CheckBackup(index) => TimelineCommand::CheckBackup { token, index },
    })
}

pub(super) fn placement_to(placement: &TopicPlacement) -> proto::TopicPlacement {
    proto::TopicPlacement {
        topic: topic_id_to(placement.topic),
        assignment: super::command::assignment_to(&placement.assignment),
    }
}

pub(super) fn placement_from(
    message: proto::TopicPlacement,
) -> Result<TopicPlacement, DecodeError> {
    Ok(TopicPlacement {
        topic: topic_id_from(&message.topic)?,
        assignment: super::command::assignment_from(message.assignment)?,
    })
}

fn partition_log_to(partition: TopicPartition, log: &RemoteLog) -> proto::PartitionRemoteLog {
    proto::PartitionRemoteLog {
        partition: Some(topic_partition_to(partition)),
        log: Some(log_to(log)),
    }
}

fn partition_log_from(
    message: proto::PartitionRemoteLog,
) -> Result<(TopicPartition, RemoteLog), DecodeError> {
    let partition = required_partition(message.partition.as_ref())?;
    Ok((partition, log_from(message.log)?))
}

pub(super) fn restore_command_to(command: &RestoreCommand) -> proto::RestoreCommand {
    use proto::restore_command::Kind;
    let kind = match command {
        RestoreCommand::Topic {
            topic,
            leader_epoch,
            logs,
        } => Kind::Topic(proto::RestoreTopic {
            topic: Some(new_topic_to(topic)),
            leader_epoch: leader_epoch.get(),
            logs: logs
                .iter()
                .map(|(id, log)| partition_log_to(*id, log))
                .collect(),
        }),
        RestoreCommand::Copied {
            partition,
            leader_epoch,
            log,
        } => Kind::Copied(proto::RestoredObjectsCopied {
            partition: Some(topic_partition_to(*partition)),
            leader_epoch: leader_epoch.get(),
            log: Some(log_to(log)),
        }),
        RestoreCommand::SkipLost(topic) => Kind::SkipLost(topic_id_to(*topic)),
        RestoreCommand::SkipLostManifests(topic) => Kind::SkipLostManifests(topic_id_to(*topic)),
        &RestoreCommand::Reclaim {
            replaces,
            timeline,
            object,
            uploads_anew,
        } => Kind::Reclaim(proto::ReclaimPrefix {
            replaces: directory_to(replaces),
            timeline: timeline.get(),
            object: directory_to(object),
            uploads_anew,
        }),
    };
    proto::RestoreCommand { kind: Some(kind) }
}

pub(super) fn restore_command_from(
    message: proto::RestoreCommand,
) -> Result<RestoreCommand, DecodeError> {
    use proto::restore_command::Kind;
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::Topic(message) => RestoreCommand::Topic {
            topic: new_topic_from(message.topic.ok_or(DecodeError::Missing("topic"))?)?,
            leader_epoch: message.leader_epoch.try_into()?,
            logs: each_from(message.logs, partition_log_from)?,
        },
        Kind::Copied(message) => RestoreCommand::Copied {
            partition: required_partition(message.partition.as_ref())?,
            leader_epoch: message.leader_epoch.try_into()?,
            log: log_from(message.log)?,
        },
        Kind::SkipLost(topic) => RestoreCommand::SkipLost(topic_id_from(&topic)?),
        Kind::SkipLostManifests(topic) => RestoreCommand::SkipLostManifests(topic_id_from(&topic)?),
        Kind::Reclaim(message) => RestoreCommand::Reclaim {
            replaces: directory_from(&message.replaces)?,
            timeline: timeline_from(message.timeline)?,
            object: directory_from(&message.object)?,
            uploads_anew: message.uploads_anew,
        },
    })
}

fn claim_to(claim: TimelineClaim) -> proto::TimelineClaim {
    use proto::timeline_claim::State;
    let state = match claim.state {
        ClaimState::Pending => State::Pending,
        ClaimState::Confirmed => State::Confirmed,
        ClaimState::ReadOnly => State::ReadOnly,
        ClaimState::Diverged => State::Diverged,
        ClaimState::Inherited => State::Inherited,
    };
    proto::TimelineClaim {
        timeline: claim.timeline.get(),
        token: directory_to(claim.token),
        state: state.into(),
        restored_from: claim.restored_from.map(backup_id_to),
    }
}

fn claim_from(message: &proto::TimelineClaim) -> Result<TimelineClaim, DecodeError> {
    use proto::timeline_claim::State;
    Ok(TimelineClaim {
        timeline: timeline_from(message.timeline)?,
        token: directory_from(&message.token)?,
        state: match message.state() {
            State::Unspecified => return Err(DecodeError::UnknownKind),
            State::Pending => ClaimState::Pending,
            State::Confirmed => ClaimState::Confirmed,
            State::ReadOnly => ClaimState::ReadOnly,
            State::Diverged => ClaimState::Diverged,
            State::Inherited => ClaimState::Inherited,
        },
        restored_from: message.restored_from.map(backup_id_from).transpose()?,
    })
}

/// Includes the narrow topics, which only restores had at first.
fn restore_to(image: &Image) -> proto::Restore {
    let restore = &image.restore;
    let unplaced = restore.unplaced.iter();
    let unplaced = unplaced.map(|(&id, topic)| proto::UnplacedTopic {
        id: topic_id_to(id),
        name: topic.name.to_string(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        leader_epoch: topic.leader_epoch.get(),
    });
    let narrowed = image.narrow_topics.iter();
    let narrowed = narrowed.map(|(&id, &replication_factor)| proto::NarrowedTopic {
        id: topic_id_to(id),
        replication_factor,
    });
    let origins = restore.origins.iter();
    let origins = origins.map(|(&id, origin)| proto::RestoreOrigin {
        partition: Some(topic_partition_to(id)),
        topic: topic_id_to(origin.partition.topic),
        log: Some(log_to(&origin.log)),
    });
    let skips_lost_manifests = restore.skips_lost_manifests.iter().copied();
    proto::Restore {
        origins: origins.collect(),
        skips_lost_manifests: skips_lost_manifests.map(topic_id_to).collect(),
        skips_lost: restore
            .skips_lost
            .iter()
            .copied()
            .map(topic_id_to)
            .collect(),
        initial_voters: replicas_to(&restore.initial_voters),
        source_nodes: restore.source_nodes,
        unplaced: unplaced.collect(),
        narrowed: narrowed.collect(),
    }
}

fn load_restore(image: &mut Image, message: proto::Restore) -> Result<(), DecodeError> {
    let mut restore = Restore {
        initial_voters: replicas_from(&message.initial_voters)?,
        source_nodes: message.source_nodes,
        ..Restore::default()
    };
    for topic in message.unplaced {
        let unplaced = UnplacedTopic {
            name: topic.name.into(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            leader_epoch: topic.leader_epoch.try_into()?,
        };
        restore.unplaced.insert(topic_id_from(&topic.id)?, unplaced);
    }
    for topic in message.narrowed {
        let id = topic_id_from(&topic.id)?;
        image.narrow_topics.insert(id, topic.replication_factor);
    }
    for origin in message.origins {
        let id = required_partition(origin.partition.as_ref())?;
        let (topic, log) = (topic_id_from(&origin.topic)?, log_from(origin.log)?);
        let partition = TopicPartition { topic, ..id };
        restore.origins.insert(id, Origin { partition, log });
    }
    for topic in message.skips_lost {
        restore.skips_lost.insert(topic_id_from(&topic)?);
    }
    for topic in message.skips_lost_manifests {
        restore.skips_lost_manifests.insert(topic_id_from(&topic)?);
    }
    image.restore = restore;
    Ok(())
}

/// The part of a snapshot for object storage. `None` for a cluster that has never used it.
pub(in crate::metadata) fn state_to(image: &Image) -> Option<proto::RemoteState> {
    let logs = image.remote_logs();
    let logs = logs.map(|(id, log)| partition_log_to(id, log));
    let state = proto::RemoteState {
        logs: logs.collect(),
        claim: image.claim.map(claim_to),
        last_backup: image.last_backup.map(backup_to),
        last_complete_backup: image.last_complete_backup.map(backup_to),
        restore: Some(restore_to(image)).filter(|it| *it != proto::Restore::default()),
        since_revision: image.since_revision,
        backup_check: image.backup_check.as_deref().map(check_to),
    };
    (state != proto::RemoteState::default()).then_some(state)
}

pub(in crate::metadata) fn load_state(
    image: &mut Image,
    message: proto::RemoteState,
) -> Result<(), DecodeError> {
    for entry in message.logs {
        let (id, log) = partition_log_from(entry)?;
        image.remote_logs.insert(id, log);
    }
    image.claim = message.claim.as_ref().map(claim_from).transpose()?;
    image.last_backup = message.last_backup.map(backup_from).transpose()?;
    image.last_complete_backup = message.last_complete_backup.map(backup_from).transpose()?;
    image.backup_check = message
        .backup_check
        .map(check_from)
        .transpose()?
        .map(Arc::new);
    load_restore(image, message.restore.unwrap_or_default())?;
    image.since_revision = message.since_revision.min(image.index);
    Ok(())
}
