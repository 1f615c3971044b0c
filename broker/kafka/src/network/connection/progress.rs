//! Decides whether a connection has been waiting for too long. This part does no I/O: it takes what
//! a connection waits for and since when, and returns a reason to close it, or when to check again.

use tokio::time::Instant;

use crate::close_reason::CloseReason;
use crate::network::limits::ConnectionLimits;

/// A request of which only a part has been received.
#[derive(Debug, Clone, Copy)]
pub(super) struct PartialRequest {
    pub(super) since: Instant,
    /// When the last bytes arrived.
    pub(super) last_received: Instant,
    /// The number of bytes that have arrived.
    pub(super) received: usize,
}

/// What a connection waits for.
#[derive(Debug, Default)]
pub(super) struct ConnectionProgress {
    pub(super) receiving: Option<PartialRequest>,
    /// Whether other requests wait for the memory of the next request. `None` if it has reserved none.
    pub(super) request_memory_contended: Option<bool>,
    /// When the client last read something. `None` if it reads its responses as fast as they are
    /// sent.
    pub(super) unread_since: Option<Instant>,
    /// Whether other responses wait for the memory of the unread ones. `None` if they have reserved
    /// none.
    pub(super) response_memory_contended: Option<bool>,
    /// Set if the connection has no requests and no responses.
    pub(super) idle_since: Option<Instant>,
}

/// When to close the connection, and why.
struct Timeout {
    at: Instant,
    /// For a timeout that only applies while others wait for the memory: whether they do.
    memory_contended: Option<bool>,
    reason: CloseReason,
}

impl ConnectionProgress {
    /// Returns an error if the connection must be closed. Otherwise returns when to check again, if
    /// a timeout is running.
    pub(super) fn check(
        &self,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> Result<Option<Instant>, CloseReason> {
        let mut next_check = None;
        for timeout in self.timeouts(limits).into_iter().flatten() {
            if timeout.at <= now && timeout.memory_contended != Some(false) {
                return Err(timeout.reason);
            }
            // Contention can begin at any time, so it is checked once per grace period.
            let check_at = if timeout.memory_contended.is_some() {
                timeout.at.max(now + limits.contended_receive_grace)
            } else {
                timeout.at
            };
            next_check = Some(next_check.map_or(check_at, |next: Instant| next.min(check_at)));
        }
        Ok(next_check)
    }

    /// Describes the memory that others wait for, if the client has held it for the grace period.
    pub(super) fn delays_others(
        &self,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> Option<&'static str> {
        let holds = |contended: Option<bool>, since: Option<Instant>| {
            contended == Some(true)
                && since.is_some_and(|since| since + limits.contended_receive_grace <= now)
        };
        let receiving_since = self.receiving.map(|request| request.since);
        if holds(self.request_memory_contended, receiving_since) {
            Some(
                "requests wait for memory (queued.max.request.bytes), and this client holds some while it sends slowly",
            )
        } else if holds(self.response_memory_contended, self.unread_since) {
            Some(
                "responses wait for memory (chronik.response.memory.bytes), and this client holds some while it does not read",
            )
        } else {
            None
        }
    }

    /// Whether others wait for memory of this connection. `None` if it has reserved none.
    fn memory_contended(&self) -> Option<bool> {
        let contended = [
            self.request_memory_contended,
            self.response_memory_contended,
        ];
        contended
            .into_iter()
            .flatten()
            .reduce(|one, other| one || other)
    }

    fn timeouts(&self, limits: &ConnectionLimits) -> [Option<Timeout>; 5] {
        let always = |at: Instant, reason: CloseReason| Timeout {
            at,
            memory_contended: None,
            reason,
        };
        let if_contended = |at: Instant, contended: bool, reason: CloseReason| Timeout {
            at,
            memory_contended: Some(contended),
            reason,
        };
        [
            self.receiving.map(|request| {
                let at = request.last_received + limits.receive_timeout;
                always(at, CloseReason::SlowRequest)
            }),
            self.receiving.and_then(|request| {
                let at = request.since + limits.contended_receive_time(request.received);
                let contended = self.request_memory_contended?;
                Some(if_contended(at, contended, CloseReason::SlowRequest))
            }),
            limits
                .max_idle
                .zip(self.unread_since)
                .map(|(max, since)| always(since + max, CloseReason::SlowReader)),
            self.unread_since
                .zip(self.memory_contended())
                .map(|(since, contended)| {
                    let at = since + limits.contended_read_timeout;
                    if_contended(at, contended, CloseReason::SlowReader)
                }),
            limits
                .max_idle
                .zip(self.idle_since)
                .map(|(max, since)| always(since + max, CloseReason::Idle)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The slowest transfer is one byte per millisecond.
    fn limits() -> ConnectionLimits {
        ConnectionLimits {
            receive_timeout: 30 * SECOND,
            contended_receive_grace: SECOND,
            contended_read_timeout: 5 * SECOND,
            min_bytes_per_second: 1000,
            max_idle: Some(600 * SECOND),
            ..ConnectionLimits::default()
        }
    }

    fn start() -> Instant {
        Instant::now()
    }

    fn close_reason(progress: &ConnectionProgress, at: Instant) -> Option<String> {
        progress
            .check(&limits(), at)
            .err()
            .map(|reason| reason.to_string())
    }

    fn reader(unread_since: Instant, contended: Option<bool>) -> ConnectionProgress {
        ConnectionProgress {
            unread_since: Some(unread_since),
            response_memory_contended: contended,
            ..ConnectionProgress::default()
        }
    }

    #[test]
    fn a_reader_is_closed_when_it_reads_nothing_for_too_long() {
        let since = start();
        let slow = Some(CloseReason::SlowReader.to_string());
        for contended in [None, Some(false)] {
            let reader = reader(since, contended);
            assert_eq!(close_reason(&reader, since + 599 * SECOND), None);
            assert_eq!(close_reason(&reader, since + 600 * SECOND), slow);
        }
        let reader = reader(since, Some(true));
        assert_eq!(close_reason(&reader, since + 4 * SECOND), None);
        assert_eq!(close_reason(&reader, since + 5 * SECOND), slow);
    }

    #[test]
    fn a_reader_delays_others_if_they_wait_and_it_has_paused_for_the_grace_period() {
        let since = start();
        let cause = |contended, now| reader(since, contended).delays_others(&limits(), now);
        assert_eq!(cause(Some(true), since), None);
        assert_eq!(cause(Some(false), since + SECOND), None);
        assert!(cause(Some(true), since + SECOND).is_some_and(|it| it.starts_with("responses")));
    }

    /// Its next request has reserved memory before it stopped reading.
    #[test]
    fn a_client_that_reads_nothing_does_not_keep_the_memory_of_its_next_request() {
        let since = start();
        for responses in [None, Some(false)] {
            let reader = ConnectionProgress {
                request_memory_contended: Some(true),
                ..reader(since, responses)
            };
            assert_eq!(close_reason(&reader, since + 4 * SECOND), None);
            assert!(close_reason(&reader, since + 5 * SECOND).is_some());
        }
    }

    #[test]
    fn contention_is_checked_once_per_grace_period() {
        let since = start();
        let held = reader(since, Some(false));
        let next = |now| {
            held.check(&limits(), now)
                .expect("the memory is not contended")
        };
        assert_eq!(
            next(since),
            Some(since + 5 * SECOND),
            "the first check is at the deadline"
        );
        assert_eq!(next(since + 7 * SECOND), Some(since + 8 * SECOND));
        let free = reader(since, None);
        assert_eq!(
            free.check(&limits(), since).expect("it has time"),
            Some(since + 600 * SECOND)
        );
    }

    #[test]
    fn a_request_may_arrive_slowly_unless_others_need_its_memory() {
        let since = start();
        let request = |last_received, contended| ConnectionProgress {
            receiving: Some(PartialRequest {
                since,
                last_received,
                received: 2000,
            }),
            request_memory_contended: contended,
            ..ConnectionProgress::default()
        };
        for contended in [None, Some(false)] {
            let last_received = since + 1000 * SECOND;
            let request = request(last_received, contended);
            assert_eq!(close_reason(&request, last_received + 29 * SECOND), None);
            assert!(close_reason(&request, last_received + 30 * SECOND).is_some());
        }
        let contended = request(since + 2 * SECOND, Some(true));
        assert_eq!(close_reason(&contended, since + 2 * SECOND), None);
        assert!(
            close_reason(&contended, since + 3 * SECOND).is_some(),
            "1 s, and 2 s for the 2,000 bytes received"
        );
    }

    #[test]
    fn a_connection_without_requests_is_closed_when_it_was_idle_for_too_long() {
        let since = start();
        assert_eq!(
            ConnectionProgress::default()
                .check(&limits(), since)
                .expect("no timeout is running"),
            None
        );
        let idle = ConnectionProgress {
            idle_since: Some(since),
            ..ConnectionProgress::default()
        };
        assert_eq!(
            idle.check(&limits(), since).expect("it is not over yet"),
            Some(since + 600 * SECOND)
        );
        assert_eq!(
            close_reason(&idle, since + 600 * SECOND),
            Some(CloseReason::Idle.to_string())
        );
        let without_limit = ConnectionLimits {
            max_idle: None,
            ..limits()
        };
        assert_eq!(
            idle.check(&without_limit, since + 600 * SECOND)
                .expect("it may idle"),
            None
        );
    }
}
