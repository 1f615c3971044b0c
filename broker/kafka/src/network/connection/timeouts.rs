//! Closes connections that take too long, and frees the buffers of idle ones.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use chronik_base::io::rate_limited_log::RateLimitedLog;
use tokio::time::Instant;

use super::progress::{ConnectionProgress, PartialRequest};
use super::requests::MemoryRequest;
use super::transport::Transport;
use super::{BUFFER_RELEASE_TIMEOUT, Connection};
use crate::close_reason::CloseReason;
use crate::request_handler::ApiRequestHandler;

static MEMORY_HOLDERS: RateLimitedLog =
    RateLimitedLog::new("slow clients that hold memory which others wait for");

impl<H: ApiRequestHandler, T: Transport> Connection<H, T> {
    fn progress(&self) -> ConnectionProgress {
        let has_requests = !self.pipelined.is_empty()
            || self.deferred.is_some()
            || self.serial.is_some()
            || self.throttled.is_some()
            || matches!(self.memory, MemoryRequest::Waiting(_));
        ConnectionProgress {
            receiving: self.receiving_since.map(|since| PartialRequest {
                since,
                last_received: self.last_activity,
                received: self.received.len(),
            }),
            request_memory_contended: match &self.memory {
                MemoryRequest::Granted(held) => Some(self.listener.memory.is_contended(held)),
                MemoryRequest::None | MemoryRequest::Waiting(_) => None,
            },
            unread_since: self.unread_since,
            response_memory_contended: self
                .unsent
                .has_reservation()
                .then(|| self.unsent.is_contended()),
            idle_since: (!has_requests && self.unread_since.is_none())
                .then_some(self.last_activity),
        }
    }

    /// Names the client, once, if it is the reason that others wait.
    fn report_held_memory(&mut self, progress: &ConnectionProgress, now: Instant) {
        if let Some(cause) = progress.delays_others(&self.listener.limits, now)
            && !std::mem::replace(&mut self.is_reported, true)
            && let Some(line) = MEMORY_HOLDERS.line()
        {
            tracing::warn!(
                peer = %self.session.peer,
                principal = %self.session.principal,
                client_id = self.client_id.as_str(),
                left_out = line.left_out(),
                "{cause}"
            );
        }
    }

    /// Returns a reason to close the connection if it is too slow or idle. Frees the buffers of a
    /// connection without traffic.
    ///
    /// The timer is only reset if it would fire too late. On a busy connection it therefore fires
    /// every two seconds without effect, which is cheaper than a reset for each request.
    pub(super) fn poll_timeouts(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        loop {
            let now = Instant::now();
            let progress = self.progress();
            self.report_held_memory(&progress, now);
            let next_check = match progress.check(&self.listener.limits, now) {
                Ok(next_check) => next_check,
                Err(reason) => return Poll::Ready(reason),
            };
            let release_at = self.last_activity + BUFFER_RELEASE_TIMEOUT;
            if release_at <= now {
                self.received.release();
                self.unsent.release();
                self.session.idle_partitions.lock().clear();
                if self.pipelined.is_empty() {
                    self.pipelined = VecDeque::new();
                }
            }
            let deadlines = [next_check, Some(release_at).filter(|at| *at > now)];
            let Some(deadline) = deadlines.into_iter().flatten().min() else {
                // No timeout is running. The next event may start one.
                return Poll::Pending;
            };
            if self.timer.deadline() > now && self.timer.deadline() <= deadline {
                return Poll::Pending;
            }
            self.timer.as_mut().reset(deadline);
            if self.timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
    }
}
