//! Encodes and decodes the changes of one mirror.

use chronik_base::ids::TopicId;

use super::{
    numbers_from, spec_from, spec_to, topic_failure_from, topic_failure_to, topic_ids_from,
    topic_ids_to,
};
use crate::metadata::codec::command::{
    assignment_from, assignment_to, each_from, new_topic_from, new_topic_to,
};
use crate::metadata::codec::security::{acl_from, acl_to, quota_from, quota_to};
use crate::metadata::codec::{DecodeError, setting_to, topic_id_from, topic_id_to};
use crate::metadata::mirror::{MirrorChange, NewMirrorTopic, VerifiedTopic};
use crate::metadata::proto::{self, change_mirror::Change};

pub(super) fn change_to(change: &MirrorChange) -> Change {
    let list = |ids: &[TopicId]| proto::TopicIds {
        ids: topic_ids_to(ids),
    };
    match change {
        MirrorChange::SetSpec(spec) => Change::SetSpec(spec_to(spec)),
        MirrorChange::SetPaused(is_paused) => Change::SetPaused(*is_paused),
        MirrorChange::Delete => Change::Delete(proto::DeleteMirror {}),
        MirrorChange::CreateTopics(topics) => Change::CreateTopics(proto::CreateMirrorTopics {
            topics: topics.iter().map(new_mirror_topic_to).collect(),
        }),
        MirrorChange::CreatePartitions {
            topic,
            existing,
            assignment,
            leader_epochs,
        } => Change::CreatePartitions(proto::CreateMirrorPartitions {
            topic: topic_id_to(*topic),
            existing: existing.get(),
            assignment: assignment_to(assignment),
            leader_epochs: leader_epochs.iter().map(|epoch| epoch.get()).collect(),
        }),
        MirrorChange::SetTopicConfigs { topic, changes } => {
            let changes = changes.iter().map(|it| setting_to(&it.0, it.1.as_ref()));
            Change::SetTopicConfigs(proto::SetMirrorTopicConfigs {
                topic: topic_id_to(*topic),
                changes: changes.collect(),
            })
        }
        MirrorChange::AdoptTopics(ids) => Change::AdoptTopics(list(ids)),
        MirrorChange::PauseTopics(ids) => Change::PauseTopics(list(ids)),
        MirrorChange::ResumeTopics(ids) => Change::ResumeTopics(list(ids)),
        MirrorChange::NoteAclFences(ids) => Change::NoteAclFences(list(ids)),
        MirrorChange::ForgetAclFences(ids) => Change::ForgetAclFences(list(ids)),
        MirrorChange::FailTopics(failures) => {
            let topics = failures.iter().map(|&(id, failure)| proto::FailedTopic {
                topic: topic_id_to(id),
                failure: topic_failure_to(failure),
            });
            Change::FailTopics(proto::FailMirrorTopics {
                topics: topics.collect(),
            })
        }
        MirrorChange::SyncSecurity {
            create_acls,
            delete_acls,
            quotas,
        } => Change::SyncSecurity(proto::SyncSecurity {
            create_acls: create_acls.iter().map(acl_to).collect(),
            delete_acls: delete_acls.iter().map(acl_to).collect(),
            quotas: quotas
                .iter()
                .map(|it| quota_to(&it.entity, it.key, it.value))
                .collect(),
        }),
        MirrorChange::BeginPromotion {
            topics,
            deadline_ms,
            ends_mirror,
            fences_with_acl,
            fences_at_end,
            accepts_loss,
        } => Change::BeginPromotion(proto::BeginPromotion {
            topics: topic_ids_to(topics),
            deadline_ms: *deadline_ms,
            ends_mirror: *ends_mirror,
            fences_with_acl: *fences_with_acl,
            fences_at_end: *fences_at_end,
            accepts_loss: *accepts_loss,
        }),
        MirrorChange::CompletePromotion {
            promotion,
            topics,
            at_ms,
            notes,
        } => Change::CompletePromotion(proto::CompletePromotion {
            promotion: *promotion,
            topics: topics.iter().map(verified_to).collect(),
            at_ms: *at_ms,
            notes: notes.clone(),
        }),
        MirrorChange::AbortPromotion {
            promotion,
            obstacles,
        } => Change::AbortPromotion(proto::AbortPromotion {
            promotion: *promotion,
            obstacles: obstacles.clone(),
        }),
        MirrorChange::FailOver { topics, at_ms } => Change::FailOver(proto::FailOver {
            topics: topics.as_deref().map(list),
            at_ms: *at_ms,
        }),
    }
}

pub(super) fn change_from(message: Change) -> Result<MirrorChange, DecodeError> {
    let list = |list: proto::TopicIds| topic_ids_from(&list.ids);
    Ok(match message {
        Change::SetSpec(spec) => MirrorChange::SetSpec(spec_from(Some(spec))?),
        Change::SetPaused(is_paused) => MirrorChange::SetPaused(is_paused),
        Change::Delete(proto::DeleteMirror {}) => MirrorChange::Delete,
        Change::CreateTopics(message) => {
            MirrorChange::CreateTopics(each_from(message.topics, new_mirror_topic_from)?)
        }
        Change::CreatePartitions(message) => MirrorChange::CreatePartitions {
            topic: topic_id_from(&message.topic)?,
            existing: message.existing.try_into()?,
            assignment: assignment_from(message.assignment)?,
            leader_epochs: numbers_from(message.leader_epochs)?,
        },
        Change::SetTopicConfigs(message) => MirrorChange::SetTopicConfigs {
            topic: topic_id_from(&message.topic)?,
            changes: each_from(message.changes, |it| Ok((it.name, it.value)))?,
        },
        Change::AdoptTopics(ids) => MirrorChange::AdoptTopics(list(ids)?),
        Change::PauseTopics(ids) => MirrorChange::PauseTopics(list(ids)?),
        Change::ResumeTopics(ids) => MirrorChange::ResumeTopics(list(ids)?),
        Change::NoteAclFences(ids) => MirrorChange::NoteAclFences(list(ids)?),
        Change::ForgetAclFences(ids) => MirrorChange::ForgetAclFences(list(ids)?),
        Change::FailTopics(message) => MirrorChange::FailTopics(each_from(message.topics, |it| {
            Ok((topic_id_from(&it.topic)?, topic_failure_from(it.failure)?))
        })?),
        Change::SyncSecurity(message) => MirrorChange::SyncSecurity {
            create_acls: each_from(message.create_acls, acl_from)?,
            delete_acls: each_from(message.delete_acls, acl_from)?,
            quotas: each_from(message.quotas, quota_from)?,
        },
        Change::BeginPromotion(message) => MirrorChange::BeginPromotion {
            topics: topic_ids_from(&message.topics)?,
            deadline_ms: message.deadline_ms,
            ends_mirror: message.ends_mirror,
            fences_with_acl: message.fences_with_acl,
            fences_at_end: message.fences_at_end,
            accepts_loss: message.accepts_loss,
        },
        Change::CompletePromotion(message) => MirrorChange::CompletePromotion {
            promotion: message.promotion,
            topics: each_from(message.topics, verified_from)?,
            at_ms: message.at_ms,
            notes: message.notes,
        },
        Change::AbortPromotion(message) => MirrorChange::AbortPromotion {
            promotion: message.promotion,
            obstacles: message.obstacles,
        },
        Change::FailOver(message) => MirrorChange::FailOver {
            topics: message.topics.map(list).transpose()?,
            at_ms: message.at_ms,
        },
    })
}

fn new_mirror_topic_to(new: &NewMirrorTopic) -> proto::NewMirrorTopic {
    proto::NewMirrorTopic {
        topic: Some(new_topic_to(&new.topic)),
        source_id: new.source_id.map(topic_id_to),
        leader_epochs: new.leader_epochs.iter().map(|epoch| epoch.get()).collect(),
    }
}

fn new_mirror_topic_from(message: proto::NewMirrorTopic) -> Result<NewMirrorTopic, DecodeError> {
    let source_id = message.source_id.as_deref().map(topic_id_from);
    Ok(NewMirrorTopic {
        topic: new_topic_from(message.topic.ok_or(DecodeError::Missing("topic"))?)?,
        source_id: source_id.transpose()?,
        leader_epochs: numbers_from(message.leader_epochs)?,
    })
}

fn verified_to(verified: &VerifiedTopic) -> proto::VerifiedTopic {
    let partitions = verified.partitions.iter();
    let partitions = partitions.map(|(epoch, end)| proto::VerifiedPartition {
        leader_epoch: epoch.get(),
        end: end.get(),
    });
    proto::VerifiedTopic {
        topic: topic_id_to(verified.topic),
        partitions: partitions.collect(),
    }
}

fn verified_from(message: proto::VerifiedTopic) -> Result<VerifiedTopic, DecodeError> {
    Ok(VerifiedTopic {
        topic: topic_id_from(&message.topic)?,
        partitions: each_from(message.partitions, |it| {
            Ok((it.leader_epoch.try_into()?, it.end.try_into()?))
        })?,
    })
}
