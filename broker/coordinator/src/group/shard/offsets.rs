//! Requests about committed offsets.

use std::sync::Arc;

use chronik_core::log::Verification;
use chronik_protocol::ErrorCode;

use super::group::Group;
use super::requests::FetchedOffsets;
use super::writes::{LogWrite, OffsetDeleteResponse, WriteCompletion, offset_deletion};
use super::{CommitOffsetsRequest, FetchOffsetsRequest, FetchingMember, GroupCoordinatorShard};
use crate::group::modern::Committer;
use crate::group::records::{CommittedOffset, OffsetKey};
use crate::runtime::{CurrentTime, Producer, Reply, WriteKind, respond};

impl GroupCoordinatorShard {
    pub(super) fn commit_offsets(
        &mut self,
        request: CommitOffsetsRequest,
        transaction: Option<(Producer, Verification)>,
        reply: Reply<Result<(), ErrorCode>>,
        now: CurrentTime,
    ) {
        let CommitOffsetsRequest {
            group: id,
            generation,
            member_id,
            instance_id,
            mut offsets,
            supports_member_epoch,
        } = request;
        let committer = Committer {
            member_id: &member_id,
            instance_id: instance_id.as_deref(),
            epoch: generation,
            is_transactional: transaction.is_some(),
            supports_member_epoch,
        };
        if self.is_moved_member(&id, &committer) {
            return respond(reply, Err(ErrorCode::UnknownMemberId));
        }
        if generation >= 0 && !self.groups.contains_key(&id) {
            let error = if supports_member_epoch {
                ErrorCode::GroupIdNotFound
            } else {
                ErrorCode::IllegalGeneration
            };
            respond(reply, Err(error));
            return;
        }
        let group = &self.get_or_create(&id, now).group;
        if let Err(error) = group.validate_commit(&committer, &offsets) {
            respond(reply, Err(error));
            return;
        }
        if generation < 0 && !offsets.is_empty() {
            self.promote_used(&id, now);
        }
        self.with_classic_group(&id, now, |group, cx| {
            group.renew_session_after_commit(cx, &member_id);
        });
        let (kind, transaction) = match transaction {
            Some((producer, verification)) => (
                WriteKind::Transactional(producer, verification),
                Some(producer.id),
            ),
            None => (WriteKind::Deferred, None),
        };
        let image = Arc::clone(&self.image);
        let entry = self.get_or_create(&id, now);
        for (key, value) in &mut offsets {
            let is_from_before = entry.group.has_old_position(&committer, key, value);
            value.note_epochs(&image, key, entry.offsets.get(key), is_from_before);
            entry.offsets.add_pending_commit(key, transaction);
        }
        let record =
            |(key, value): &(OffsetKey, CommittedOffset)| key.record(&id, Some(value.clone()));
        self.writes.push(LogWrite {
            kind,
            records: offsets.iter().map(record).collect(),
            completion: WriteCompletion::OffsetCommit {
                group: id,
                offsets,
                transaction,
                reply,
            },
        });
    }

    pub(super) fn validate_fetch(&self, member: &FetchingMember) -> Result<(), ErrorCode> {
        match self.groups.get(&member.group).map(|entry| &entry.group) {
            Some(Group::Modern(group)) => {
                group.validate_fetch(member.member_id.as_deref(), member.epoch)
            }
            Some(Group::Classic(_)) | None => Ok(()),
        }
    }

    pub(super) fn fetch_offsets(&self, request: FetchOffsetsRequest) -> FetchedOffsets {
        match request {
            FetchOffsetsRequest::All { group } => {
                let entry = self.groups.get(&group).into_iter();
                let offsets = entry.flat_map(|entry| {
                    entry.offsets.iter().filter_map(|(key, _)| {
                        Some((key.clone(), Some(entry.visible_offset(&self.image, key)?)))
                    })
                });
                offsets.collect()
            }
            FetchOffsetsRequest::Some { group, keys } => {
                let entry = self.groups.get(&group);
                let with_offset = |key: OffsetKey| {
                    let value = entry.and_then(|entry| entry.visible_offset(&self.image, &key));
                    (key, value)
                };
                keys.into_iter().map(with_offset).collect()
            }
        }
    }

    pub(super) fn delete_offsets(
        &mut self,
        id: &Arc<str>,
        keys: Vec<OffsetKey>,
        reply: Reply<Result<Vec<ErrorCode>, ErrorCode>>,
    ) {
        let Some(entry) = self.existing(id) else {
            respond(reply, Err(ErrorCode::GroupIdNotFound));
            return;
        };
        if let Err(error) = entry.group.validate_offset_deletion() {
            respond(reply, Err(error));
            return;
        }
        let is_subscribed = |key: &OffsetKey| entry.group.is_subscribed_to(&key.topic);
        let error = |key| {
            if is_subscribed(key) {
                ErrorCode::GroupSubscribedToTopic
            } else {
                ErrorCode::None
            }
        };
        let errors = keys.iter().map(error).collect();
        let deleted = keys
            .into_iter()
            .filter(|key| !is_subscribed(key) && entry.offsets.may_contain(key))
            .collect();
        let response = OffsetDeleteResponse { errors, reply };
        self.writes
            .push(offset_deletion(id, deleted, Some(response)));
    }
}
