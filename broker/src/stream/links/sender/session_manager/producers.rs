//! The producers' state for a follower that begins above the log start. It comes from the disk, so the
//! session waits for it before it sends its resume point.

use bytes::Bytes;
use chronik_base::ids::Offset;
use tokio::time::Instant;

use super::{SessionManager, SessionOutput, find_current};
use crate::stream::links::frame::{Frame, PartitionSession};
use crate::stream::links::sender::session::SessionPhase;
use crate::stream::replication::{LedPartition, NotLeading};

/// A read of the producers for one session. The link runs it, and passes the result to
/// `SessionManager::handle_producers`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProducerRead {
    pub(crate) led: LedPartition,
    session: PartitionSession,
    pub(crate) at: Offset,
}

impl SessionManager {
    pub(crate) fn next_producer_read(&mut self) -> Option<ProducerRead> {
        let partition = self.producer_reads.pop_first()?;
        let session = &self.sessions[&partition];
        let SessionPhase::ReadingProducers(point) = &session.phase else {
            unreachable!("a session that ends leaves the list");
        };
        Some(ProducerRead {
            led: session.led,
            session: PartitionSession {
                partition,
                id: session.id,
            },
            at: point.start_at,
        })
    }

    /// Sends the resume point, unless the session has ended meanwhile.
    pub(crate) fn handle_producers(
        &mut self,
        read: ProducerRead,
        producers: Result<Bytes, NotLeading>,
        now: Instant,
        output: &mut SessionOutput,
    ) {
        let Some(current) = find_current(&mut self.sessions, read.session) else {
            return;
        };
        let Ok(producers) = producers else {
            return self.back_off(read.session.partition, now);
        };
        let next = SessionPhase::AwaitingReady { start_at: read.at };
        let SessionPhase::ReadingProducers(mut point) = std::mem::replace(&mut current.phase, next)
        else {
            unreachable!("only this read ends the phase");
        };
        if let Some(prefix) = &mut point.remote_prefix {
            prefix.producers = producers;
        }
        output.frames.push(Frame::ResumePoint(read.session, *point));
    }
}
