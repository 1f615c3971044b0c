//! The state of one replication session, on the leader.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::ids::Offset;
use tokio::time::Instant;

use crate::stream::links::backoff::Retries;
use crate::stream::replication::{LedPartition, ReplicatedBatch, ResumePoint, SessionId};

/// Numbers the sessions of this process. A broker that restarts never resumes a leader epoch (rule
/// 14), so the numbers within an epoch only grow.
#[derive(Debug, Default)]
pub(super) struct SessionNumbers(AtomicU64);

impl SessionNumbers {
    /// The next number. The first one is 1.
    pub(super) fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }
}

/// The replication of one partition over one lane.
pub(super) struct ReplicationSession {
    pub(super) led: LedPartition,
    pub(super) id: SessionId,
    pub(super) phase: SessionPhase,
    /// The follower's flushed end, as acknowledged in this session.
    pub(super) acked_end: Offset,
    /// Counts failed sessions since the follower last acknowledged new records.
    pub(super) backoff: Retries,
}

/// ```text
/// AwaitingState → (ReadingProducers) → AwaitingReady → ReadingLog → Streaming      (live lane)
///       ▲                                                         → AwaitingFlush  (catch-up lane)
///       └─────────── BackingOff ◄── any phase
/// ```
pub(super) enum SessionPhase {
    /// The session failed. The next one opens at `until`.
    BackingOff { until: Instant },
    /// `OpenSession` was sent, `FollowerState` is the answer.
    AwaitingState,
    /// The follower begins above the log start. This is sent once it has the producers' state.
    ReadingProducers(Box<ResumePoint>),
    /// `ResumePoint` was sent, `Ready` is the answer.
    AwaitingReady { start_at: Offset },
    /// Records are read from the log and sent.
    ReadingLog(ReadProgress),
    /// The live lane sends records as they are appended. `position` is the end of the last one.
    Streaming { position: Offset },
    /// The catch-up lane has sent nearly everything. When the follower has flushed it, the
    /// partition moves to the live lane.
    AwaitingFlush { position: Offset },
}

/// How far a session has read the log, and what it sends afterwards.
pub(super) struct ReadProgress {
    /// The next read starts here.
    pub(super) position: Offset,
    /// The place in the order in which partitions read: the lowest number is next.
    pub(super) turn: u64,
    /// Bytes read in this session.
    pub(super) bytes: usize,
    /// On the live lane, the offset from which appended records arrive through the live queue.
    pub(super) live_from: Option<Offset>,
    /// Batches that arrived through the live queue. They are sent after those before `live_from`.
    pub(super) live_batches: VecDeque<ReplicatedBatch>,
}

impl ReplicationSession {
    /// The end of what was sent, beyond which the follower can't acknowledge. `None` before the
    /// session has a start.
    pub(super) fn position(&self) -> Option<Offset> {
        match &self.phase {
            SessionPhase::BackingOff { .. }
            | SessionPhase::AwaitingState
            | SessionPhase::ReadingProducers(_) => None,
            SessionPhase::AwaitingReady { start_at } => Some(*start_at),
            SessionPhase::ReadingLog(reading) => Some(reading.position),
            SessionPhase::Streaming { position } | SessionPhase::AwaitingFlush { position } => {
                Some(*position)
            }
        }
    }

    /// Whether the follower is ready for records.
    pub(super) fn is_ready(&self) -> bool {
        match self.phase {
            SessionPhase::BackingOff { .. }
            | SessionPhase::AwaitingState
            | SessionPhase::ReadingProducers(_)
            | SessionPhase::AwaitingReady { .. } => false,
            SessionPhase::ReadingLog(_)
            | SessionPhase::Streaming { .. }
            | SessionPhase::AwaitingFlush { .. } => true,
        }
    }

    /// Records sent and not acknowledged.
    pub(super) fn in_flight(&self) -> u64 {
        self.position()
            .filter(|_| self.is_ready())
            .map_or(0, |position| position.since(self.acked_end))
    }

    /// Whether appended records arrive through the live queue.
    pub(super) fn is_subscribed(&self) -> bool {
        match &self.phase {
            SessionPhase::ReadingLog(reading) => reading.live_from.is_some(),
            SessionPhase::Streaming { .. } => true,
            _ => false,
        }
    }
}
