//! The share partitions of one partition of `__share_group_state`. A state machine without I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;

use super::records::{ShareRecord, ShareSnapshot, ShareUpdate, ShareValue};
use super::state::{SharePartitionKey, ShareState, StateEpoch};
use crate::runtime::{
    CoordinatorShard, CurrentTime, LogWrite, RecordPosition, Reply, WriteError, WriteKind, respond,
};

/// Every operation may arrive late or twice. Those that name a state epoch fail with
/// FENCED_STATE_EPOCH unless it is the current one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StateOperation {
    /// Creates the state if there is none.
    Initialize {
        start_offset: Option<Offset>,
    },
    /// Replaces the state with an initial one.
    Reset {
        state_epoch: StateEpoch,
        start_offset: Option<Offset>,
    },
    Delete {
        state_epoch: StateEpoch,
    },
    /// Returns the state, if there is one.
    Describe,
    /// Like `Describe`, and fences the former leaders of the partition.
    Read {
        leader_epoch: LeaderEpoch,
    },
    Write {
        state_epoch: StateEpoch,
        leader_epoch: LeaderEpoch,
        change: ShareState,
    },
}

/// The state of a share partition with its epochs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredState {
    pub state_epoch: StateEpoch,
    pub leader_epoch: LeaderEpoch,
    pub state: ShareState,
}

pub(super) type StateResult = Result<Option<StoredState>, ErrorCode>;

pub(super) enum ShareRequest {
    Operation(SharePartitionKey, StateOperation, Reply<StateResult>),
    /// Writes a snapshot of every share partition if that is worth it for a log of so many records.
    /// Responds with whether all records before the request are redundant now.
    SnapshotAll {
        log_records: u64,
        reply: Reply<bool>,
    },
    /// Lists the share partitions that have records in the state `Archiving`.
    ListArchiving(Reply<Vec<SharePartitionKey>>),
}

pub(super) enum Completion {
    None,
    Operation(Reply<StateResult>, StateResult),
    SnapshotAll(Reply<bool>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct SharePartitionState {
    /// The last snapshot with the later updates.
    current: ShareSnapshot,
    updates: i32,
}

pub(super) struct ShareCoordinatorShard {
    updates_per_snapshot: i32,
    partitions: BTreeMap<SharePartitionKey, SharePartitionState>,
    /// The highest of all share partitions. So a group that is deleted and created again does not
    /// get a state epoch that a leader still uses.
    last_state_epoch: StateEpoch,
    image: Option<Arc<Image>>,
    writes: Vec<LogWrite<ShareRecord, Completion>>,
}

impl ShareCoordinatorShard {
    pub(super) fn new(updates_per_snapshot: i32) -> Self {
        Self {
            updates_per_snapshot,
            partitions: BTreeMap::new(),
            last_state_epoch: StateEpoch::NONE,
            image: None,
            writes: Vec::new(),
        }
    }

    /// The record that an operation writes.
    fn decide(
        &self,
        key: &SharePartitionKey,
        operation: StateOperation,
        now: CurrentTime,
    ) -> Result<Option<ShareValue>, ErrorCode> {
        let stored = self.partitions.get(key);
        let in_epoch = |state_epoch| {
            let current = stored.filter(|it| it.current.state_epoch == state_epoch);
            current.ok_or(ErrorCode::FencedStateEpoch)
        };
        // A start offset that is chosen now refers to the records that the partition has now.
        let partition = self
            .image
            .as_ref()
            .and_then(|it| it.partition(&key.partition));
        let leader_epoch =
            (stored.map(|it| it.current.leader_epoch)).max(partition.map(|it| it.leader_epoch));
        let initial = |start_offset| {
            ShareValue::Snapshot(ShareSnapshot {
                snapshot_epoch: stored.map_or(0, |it| it.current.snapshot_epoch.wrapping_add(1)),
                state_epoch: self.last_state_epoch.next(),
                leader_epoch: leader_epoch.unwrap_or(LeaderEpoch::FIRST),
                create_timestamp_ms: now.wall_ms,
                write_timestamp_ms: now.wall_ms,
                state: ShareState::starting_at(start_offset),
            })
        };
        match operation {
            StateOperation::Initialize { start_offset } => {
                Ok(stored.is_none().then(|| initial(start_offset)))
            }
            StateOperation::Reset {
                state_epoch,
                start_offset,
            } => in_epoch(state_epoch).map(|_| Some(initial(start_offset))),
            StateOperation::Delete { state_epoch } => {
                in_epoch(state_epoch).map(|_| Some(ShareValue::Tombstone))
            }
            StateOperation::Describe => Ok(None),
            // A read always writes, so a deposed coordinator cannot answer it with an old state.
            StateOperation::Read { leader_epoch } => stored
                .map(|stored| self.update(stored, leader_epoch, ShareState::default(), now))
                .transpose(),
            StateOperation::Write {
                state_epoch,
                leader_epoch,
                change,
            } => self
                .update(in_epoch(state_epoch)?, leader_epoch, change, now)
                .map(Some),
        }
    }

    fn update(
        &self,
        stored: &SharePartitionState,
        leader_epoch: LeaderEpoch,
        change: ShareState,
        now: CurrentTime,
    ) -> Result<ShareValue, ErrorCode> {
        if leader_epoch < stored.current.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if stored.updates < self.updates_per_snapshot {
            let snapshot_epoch = stored.current.snapshot_epoch;
            return Ok(ShareValue::Update(ShareUpdate {
                snapshot_epoch,
                leader_epoch,
                change,
            }));
        }
        let mut snapshot = next_snapshot(&stored.current, now);
        snapshot.leader_epoch = leader_epoch;
        snapshot.state.merge(&change);
        Ok(ShareValue::Snapshot(snapshot))
    }

    fn apply(&mut self, ShareRecord { key, value }: &ShareRecord) {
        match value {
            ShareValue::Snapshot(snapshot) => {
                self.last_state_epoch = self.last_state_epoch.max(snapshot.state_epoch);
                let state = SharePartitionState {
                    current: snapshot.clone(),
                    updates: 0,
                };
                self.partitions.insert(key.clone(), state);
            }
            ShareValue::Update(update) => {
                // A pruned log can begin with updates. A later snapshot includes them.
                if let Some(stored) = self.partitions.get_mut(key) {
                    stored.current.leader_epoch = update.leader_epoch;
                    stored.current.state.merge(&update.change);
                    stored.updates += 1;
                }
            }
            ShareValue::Tombstone => {
                self.partitions.remove(key);
            }
        }
    }

    fn write(&mut self, record: ShareRecord) {
        self.apply(&record);
        self.queue(vec![record], Completion::None);
    }

    fn queue(&mut self, records: Vec<ShareRecord>, completion: Completion) {
        self.writes.push(LogWrite {
            records,
            completion,
            kind: WriteKind::Applied,
        });
    }

    fn operate(
        &mut self,
        key: SharePartitionKey,
        operation: StateOperation,
        now: CurrentTime,
    ) -> StateResult {
        let returns_state = matches!(
            operation,
            StateOperation::Describe | StateOperation::Read { .. }
        );
        if let Some(value) = self.decide(&key, operation, now)? {
            self.write(ShareRecord {
                key: key.clone(),
                value,
            });
        }
        let stored = self.partitions.get(&key).filter(|_| returns_state);
        Ok(stored.map(|stored| StoredState {
            state_epoch: stored.current.state_epoch,
            leader_epoch: stored.current.leader_epoch,
            state: stored.current.state.clone(),
        }))
    }

    /// Writes a record for each share partition for which `value` returns one.
    fn write_each(
        &mut self,
        value: impl Fn(&SharePartitionKey, &ShareSnapshot) -> Option<ShareValue>,
    ) {
        let records: Vec<_> = (self.partitions.iter())
            .filter_map(|(key, stored)| {
                Some(ShareRecord {
                    value: value(key, &stored.current)?,
                    key: key.clone(),
                })
            })
            .collect();
        for record in records {
            self.write(record);
        }
    }
}

fn next_snapshot(current: &ShareSnapshot, now: CurrentTime) -> ShareSnapshot {
    ShareSnapshot {
        snapshot_epoch: current.snapshot_epoch.wrapping_add(1),
        write_timestamp_ms: now.wall_ms,
        ..current.clone()
    }
}

impl CoordinatorShard for ShareCoordinatorShard {
    type Request = ShareRequest;
    type Record = ShareRecord;
    type Completion = Completion;

    fn replay(&mut self, record: ShareRecord, _position: RecordPosition, _now: CurrentTime) {
        self.apply(&record);
    }

    fn on_loaded(&mut self, image: Arc<Image>, now: CurrentTime) {
        self.on_new_image(image, now);
    }

    /// Drops the state of deleted topics. A topic that is only unknown may be newer than the image.
    fn on_new_image(&mut self, image: Arc<Image>, _now: CurrentTime) {
        self.write_each(|key, _| {
            let topic = key.partition.topic;
            let is_deleted =
                image.topic_by_id(topic).is_none() && image.deleted_topics().any(|id| id == topic);
            is_deleted.then_some(ShareValue::Tombstone)
        });
        self.image = Some(image);
    }

    fn handle(&mut self, request: ShareRequest, now: CurrentTime) {
        match request {
            ShareRequest::Operation(key, operation, reply) => {
                let result = self.operate(key, operation, now);
                self.queue(Vec::new(), Completion::Operation(reply, result));
            }
            ShareRequest::SnapshotAll { log_records, reply } => {
                if log_records <= 2 * self.partitions.len() as u64 {
                    return respond(reply, false);
                }
                self.write_each(|_, current| {
                    Some(ShareValue::Snapshot(next_snapshot(current, now)))
                });
                self.queue(Vec::new(), Completion::SnapshotAll(reply));
            }
            ShareRequest::ListArchiving(reply) => {
                let archiving = self.partitions.iter().filter(|(_, stored)| {
                    let batches = &stored.current.state.batches;
                    batches.iter().any(|batch| batch.state.is_archiving())
                });
                respond(reply, archiving.map(|(key, _)| key.clone()).collect());
            }
        }
    }

    fn reject_write(request: ShareRequest, error: ErrorCode) -> Option<ShareRequest> {
        match request {
            ShareRequest::Operation(_, _, reply) => respond(reply, Err(error)),
            ShareRequest::SnapshotAll { reply, .. } => respond(reply, false),
            ShareRequest::ListArchiving(reply) => respond(reply, Vec::new()),
        }
        None
    }

    fn next_deadline(&self) -> Option<Duration> {
        None
    }

    fn fire_timers(&mut self, _now: CurrentTime) {}

    fn take_writes(&mut self) -> Vec<LogWrite<ShareRecord, Completion>> {
        std::mem::take(&mut self.writes)
    }

    fn complete_write(
        &mut self,
        completion: Completion,
        written: Result<(), WriteError>,
        _now: CurrentTime,
    ) {
        match completion {
            Completion::None => {}
            Completion::Operation(reply, result) => {
                respond(reply, written.map_err(WriteError::code).and(result));
            }
            Completion::SnapshotAll(reply) => respond(reply, written.is_ok()),
        }
    }
}

#[cfg(test)]
mod tests;
