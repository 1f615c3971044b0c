//! Runs consumer, share and streams groups: loads, finds and creates them, and queues their records.

use std::sync::Arc;

use chronik_core::stream::TopicSettings as _;
use chronik_protocol::ErrorCode;

use super::GroupCoordinatorShard;
use super::group::Group;
use super::writes::{LogWrite, WaitingResponse, WriteCompletion, split_by_size};
use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::modern::{GroupError, GroupType, ModernContext, RecordEffect, ReplayedGroup};
use crate::group::options::OFFSETS_TOPIC;
use crate::group::records::CoordinatorRecord;
use crate::runtime::{CurrentTime, Reply, WriteKind, respond};

/// Upper bound for the size of a batch without its records.
const BATCH_OVERHEAD: usize = 128;
/// Bounds the responses that pile up while the log takes no writes.
const MAX_WAITING_RESPONSES: usize = 20_000;

impl GroupCoordinatorShard {
    /// Applies a record while the shard is being loaded (rule replay-order).
    pub(super) fn replay_modern<G: ReplayedGroup>(
        &mut self,
        id: Arc<str>,
        record: G::Record,
        now: CurrentTime,
    ) {
        let slot = &mut self.get_or_create(&id, now).group;
        match (slot.downcast_mut::<G>(), G::effect(&record)) {
            (Some(_), RecordEffect::GroupTombstone) => *slot = ClassicGroup::new(id, now).into(),
            (Some(group), _) => group.apply(record),
            (None, RecordEffect::Value) => {
                let mut group = G::new(id);
                group.apply(record);
                *slot = Group::Modern(Box::new(group));
            }
            (None, _) => {}
        }
    }

    /// Calls [`Self::with_modern_group`], and responds once the state that the call saw is committed.
    pub(super) fn write_modern<G: ReplayedGroup, T: Send + 'static>(
        &mut self,
        id: &Arc<str>,
        create: bool,
        now: CurrentTime,
        reply: Reply<Result<T, GroupError>>,
        call: impl FnOnce(&mut G, &mut ModernContext<'_>) -> Result<T, GroupError>,
    ) {
        let result = self.with_modern_group(id, create, now, call);
        self.respond_when_committed(reply, result);
    }

    /// Calls a group of the type `G`, and queues its records. With `create`, a new group takes the
    /// place of a missing one or of an empty classic one, if the call writes a record.
    pub(super) fn with_modern_group<G: ReplayedGroup, T>(
        &mut self,
        id: &Arc<str>,
        create: bool,
        now: CurrentTime,
        call: impl FnOnce(&mut G, &mut ModernContext<'_>) -> Result<T, GroupError>,
    ) -> Result<T, GroupError> {
        // As in Kafka, a share group replaces no group, because it has no use for its offsets.
        let may_replace = create && (G::TYPE != GroupType::Share || self.existing(id).is_none());
        if create {
            self.get_or_create(id, now);
        }
        let result = self.with_context(id, now, |slot, cx| {
            if let Some(group) = slot.downcast_mut() {
                return call(group, cx);
            }
            if slot.is_being_deleted() {
                return Err(ErrorCode::CoordinatorNotAvailable.into());
            }
            match slot {
                Group::Classic(classic)
                    if may_replace && classic.state() == ClassicGroupState::Empty =>
                {
                    let mut group = G::new(id.clone());
                    let result = call(&mut group, cx);
                    if !cx.records.is_empty() {
                        cx.records.splice(..0, classic.tombstone());
                        classic.dissolve(cx.timers);
                        *slot = Group::Modern(Box::new(group));
                    }
                    result
                }
                _ => Err(GroupError::wrong_type(id, G::TYPE)),
            }
        });
        self.remove_if_unused(id);
        result.unwrap_or_else(|| Err(GroupError::not_found(id)))
    }

    /// Calls a function with a group and its context, and queues the records of the call. `None` if
    /// there is no such group.
    pub(super) fn with_context<T>(
        &mut self,
        id: &Arc<str>,
        now: CurrentTime,
        call: impl FnOnce(&mut Group, &mut ModernContext<'_>) -> T,
    ) -> Option<T> {
        let max_write_bytes = self.max_write_bytes();
        let group = &mut self.groups.get_mut(id)?.group;
        let mut records = Vec::new();
        let mut cx = ModernContext {
            group: id,
            now,
            image: &self.image,
            broker: &self.settings.broker(&self.image),
            config: &self.settings.group(&self.image, id),
            records: &mut records,
            max_write_bytes,
            timers: &mut self.timers,
            new_id: &mut *self.new_id,
            completed_rebalances: &mut self.completed_rebalances,
        };
        let result = call(group, &mut cx);
        let is_downgraded = !cx.records.is_empty() && group.maybe_downgrade(&mut cx);
        self.write_applied(records, max_write_bytes);
        if is_downgraded {
            self.with_classic_group(id, now, ClassicGroup::on_loaded);
        }
        Some(result)
    }

    /// The maximum size of the records of one write.
    pub(super) fn max_write_bytes(&self) -> usize {
        let log_config = self.settings.log_config(&self.image, OFFSETS_TOPIC);
        (log_config.max_message_bytes as usize).saturating_sub(BATCH_OVERHEAD)
    }

    /// Queues records that are applied already.
    pub(super) fn write_applied(
        &mut self,
        records: Vec<CoordinatorRecord>,
        max_write_bytes: usize,
    ) {
        for records in split_by_size(records, max_write_bytes, CoordinatorRecord::size) {
            self.writes.push(LogWrite {
                kind: WriteKind::Applied,
                records,
                completion: WriteCompletion::Nothing,
            });
        }
    }

    /// Turns a modern group without members into an empty classic one. It keeps its offsets.
    pub(super) fn delete_modern(&mut self, id: &Arc<str>, now: CurrentTime) {
        self.with_context(id, now, |slot, cx| {
            if let Group::Modern(group) = slot {
                cx.records.extend(group.tombstones());
                *slot = ClassicGroup::new(id.clone(), now).into();
            }
        });
    }

    pub(super) fn has_too_many_waiting(&self) -> bool {
        self.waiting_responses >= MAX_WAITING_RESPONSES
    }

    /// Responds once all writes so far are committed. If one fails, the shard is loaded again, and
    /// the client gets NOT_COORDINATOR.
    pub(super) fn respond_when_committed<T: Send + 'static>(
        &mut self,
        reply: Reply<T>,
        response: T,
    ) {
        self.waiting_responses += 1;
        let response = WaitingResponse(Box::new(move || respond(reply, response)));
        self.writes.push(LogWrite {
            kind: WriteKind::Applied,
            records: Vec::new(),
            completion: WriteCompletion::Respond(response),
        });
    }
}
