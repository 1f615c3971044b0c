//! Completes writes: applies them to the shard's state, and responds to the clients that wait.

use std::sync::Arc;

use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_protocol::ErrorCode;

use super::GroupCoordinatorShard;
use super::writes::{OffsetDeleteResponse, WriteCompletion};
use crate::group::classic::{ClassicGroup, LeaveResponse};
use crate::group::records::{CommittedOffset, OffsetKey};
use crate::runtime::{CurrentTime, Reply, WriteError, respond};

static OFFSETS_NOT_DELETED: RateLimitedLog = RateLimitedLog::new("failed deletions of offsets");

type WriteResult = Result<(), WriteError>;

impl GroupCoordinatorShard {
    pub(super) fn complete(
        &mut self,
        completion: WriteCompletion,
        result: WriteResult,
        now: CurrentTime,
    ) {
        match completion {
            WriteCompletion::Respond(response) => {
                self.waiting_responses -= 1;
                if result.is_ok() {
                    response.0();
                }
            }
            WriteCompletion::Nothing => {}
            WriteCompletion::Group { group, completion } => {
                self.with_classic_group(&group, now, |group, cx| {
                    group.complete_write(cx, completion, result);
                });
            }
            WriteCompletion::Leave { response, reply } => {
                let with_error = |error: WriteError| LeaveResponse::with_error(error.code());
                respond(reply, result.map_or_else(with_error, |()| response));
            }
            WriteCompletion::OffsetCommit {
                group,
                offsets,
                transaction,
                reply,
            } => {
                if let (Some(producer), Ok(())) = (transaction, result) {
                    self.add_group_to_transaction(producer, &group);
                }
                self.complete_commit(&group, offsets, reply, result);
            }
            WriteCompletion::Marker { marker, reply } => {
                if result.is_ok() {
                    self.end_transaction(marker.producer.id, marker.result);
                }
                respond(reply, result.map_err(WriteError::code));
            }
            WriteCompletion::OffsetDeletion {
                group,
                keys,
                response,
            } => self.complete_offset_deletion(&group, &keys, response, result),
            WriteCompletion::GroupDeletion { group, keys, reply } => {
                self.complete_group_deletion(&group, &keys, reply, result, now);
            }
        }
    }

    fn complete_commit(
        &mut self,
        group: &Arc<str>,
        offsets: Vec<(OffsetKey, CommittedOffset)>,
        reply: Reply<Result<(), ErrorCode>>,
        result: WriteResult,
    ) {
        if result.is_ok() {
            self.commits += offsets.len() as u64;
        }
        // A commit without offsets does not keep its group. Such a commit is left if the metadata of
        // all its offsets was too large.
        if let Some(entry) = self.groups.get_mut(group) {
            for (key, value) in offsets {
                entry
                    .offsets
                    .complete_commit(&key, result.is_ok().then_some(value));
            }
        }
        respond(reply, result.map_err(WriteError::offset_error));
        self.remove_if_unused(group);
    }

    fn complete_offset_deletion(
        &mut self,
        group: &Arc<str>,
        keys: &[OffsetKey],
        response: Option<OffsetDeleteResponse>,
        result: WriteResult,
    ) {
        if result.is_ok()
            && let Some(entry) = self.groups.get_mut(group)
        {
            for key in keys {
                entry.offsets.remove(key);
            }
        }
        match (response, result) {
            (Some(OffsetDeleteResponse { errors, reply }), result) => {
                respond(
                    reply,
                    result.map(|()| errors).map_err(WriteError::offset_error),
                );
            }
            (None, Err(error)) => {
                if let Some(line) = OFFSETS_NOT_DELETED.line() {
                    let left_out = line.left_out();
                    tracing::warn!(
                        left_out,
                        "could not delete offsets of group {group}: {error}"
                    );
                }
            }
            (None, Ok(())) => {}
        }
        self.remove_if_unused(group);
    }

    fn complete_group_deletion(
        &mut self,
        group: &Arc<str>,
        keys: &[OffsetKey],
        reply: Option<Reply<ErrorCode>>,
        result: WriteResult,
        now: CurrentTime,
    ) {
        let entry = self
            .groups
            .get_mut(group)
            .expect("a group stays until its deletion is written");
        if result.is_ok() {
            for key in keys {
                entry.offsets.remove(key);
            }
            self.mirrored.set_mark(group, None);
        }
        // A large deletion takes several writes. If there are offsets left, an earlier write failed,
        // and they are still in the log.
        let result = if entry.offsets.is_empty() {
            result
        } else {
            result.and(Err(WriteError::Unavailable))
        };
        if result.is_ok() {
            self.groups.remove(group);
        } else {
            self.with_classic_group(group, now, ClassicGroup::abort_deletion);
        }
        if let Some(reply) = reply {
            respond(
                reply,
                result.map_or_else(WriteError::code, |()| ErrorCode::None),
            );
        }
    }
}
