//! The interface between the runtime and the state machine of a coordinator.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{Offset, ProducerId};
use chronik_base::record::TransactionResult;
use chronik_core::log::{AppendOrigin, Verification};
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;
use futures::future::BoxFuture;

use super::marker::{Producer, TransactionMarker};
use super::timers::CurrentTime;
use super::write_error::WriteError;
use crate::record_codec::CoordinatorRecordError;

/// The state of a coordinator for one partition of its topic. It does no I/O. Requests, the time
/// and the results of writes go in; responses, writes and tasks come out.
pub trait CoordinatorShard: Send + 'static {
    type Request: Send + 'static;
    type Record: LogRecord;
    /// What the shard does once a write is committed or has failed.
    type Completion: Send + 'static;

    /// Applies a record while the shard is being loaded. Records come in the order of the log.
    fn replay(&mut self, record: Self::Record, position: RecordPosition, now: CurrentTime);

    /// Applies the end of a transaction while the shard is being loaded.
    fn replay_marker(&mut self, _producer: ProducerId, _result: TransactionResult) {}

    /// Called after the last record of the log.
    fn on_loaded(&mut self, image: Arc<Image>, now: CurrentTime);

    /// Called when the metadata has changed, before any request that has seen the change.
    fn on_new_image(&mut self, image: Arc<Image>, now: CurrentTime);

    /// Handles a request. The response may have to wait for a write, a timer or other requests.
    fn handle(&mut self, request: Self::Request, now: CurrentTime);

    /// Responds with `error` if the request would queue a write, and returns the request otherwise.
    /// Called while too many writes wait to be appended.
    fn reject_write(request: Self::Request, error: ErrorCode) -> Option<Self::Request>;

    /// The time at which [`Self::fire_timers`] must be called next.
    fn next_deadline(&self) -> Option<Duration>;

    /// Fires the timers that are due.
    fn fire_timers(&mut self, now: CurrentTime);

    /// Takes the new writes. They are appended to the log in this order.
    fn take_writes(&mut self) -> Vec<LogWrite<Self::Record, Self::Completion>>;

    /// Completes a write that is committed or has failed. Called in the order of the writes.
    fn complete_write(
        &mut self,
        completion: Self::Completion,
        result: Result<(), WriteError>,
        now: CurrentTime,
    );

    /// Recomputes the shard's memory use. Called after the load, and a few seconds after any other call.
    fn measure_memory(&mut self) {}

    /// Takes new work that needs I/O or much time. Its result goes to [`Self::handle`]. It is
    /// cancelled when the shard is unloaded. It is polled by the shard's task, so it must not block.
    fn take_tasks(&mut self) -> Vec<BoxFuture<'static, Self::Request>> {
        Vec::new()
    }
}

/// A record of a coordinator's topic.
pub trait LogRecord: Sized + Send + 'static {
    fn key(&self) -> Bytes;

    /// `None` for a tombstone.
    fn value(&self) -> Option<Bytes>;

    fn parse(key: Bytes, value: Option<Bytes>) -> Result<Self, CoordinatorRecordError>;
}

/// Where a loaded record is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordPosition {
    pub offset: Offset,
    /// The producer whose transaction the record belongs to.
    pub transaction: Option<ProducerId>,
}

/// Records that are written together, in one batch. A write without records is a response that has
/// to wait for the writes before it.
#[derive(Debug)]
pub struct LogWrite<R, C> {
    pub records: Vec<R>,
    pub completion: C,
    pub kind: WriteKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteKind {
    /// The shard applies the records when the write is complete, so the write may fail.
    Deferred,
    /// The shard has applied the records already. The write waits while the partition has too few
    /// replicas or a full disk. If it fails, the shard is loaded again (rule accepted-records).
    Applied,
    /// Like `Deferred`, for records in a producer's transaction. They get a batch of their own.
    Transactional(Producer, Verification),
    /// Like `Deferred`, for the end of a transaction. The write has no other records.
    Marker(TransactionMarker),
}

impl WriteKind {
    pub(super) fn origin(self) -> AppendOrigin {
        match self {
            Self::Deferred | Self::Applied => AppendOrigin::Coordinator,
            Self::Transactional(_, verification) => {
                AppendOrigin::TransactionalCoordinator(verification)
            }
            Self::Marker(marker) => AppendOrigin::Marker(marker.version),
        }
    }
}
