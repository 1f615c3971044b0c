//! Heartbeats, and the detection of dead links.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

use super::error::LinkError;
use super::frame::Frame;
use super::frame_io::FrameWriter;
use super::timeouts::LinkTimeouts;

/// A link on which nothing was sent for this long carries a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(300);

/// When bytes were last received and sent on a link.
#[derive(Debug)]
pub(super) struct Liveness {
    last_received: Instant,
    last_sent: Instant,
    last_checked: Instant,
    /// Of the current silence.
    timeout: Duration,
    shortest_timeout: Duration,
    timeouts: LinkTimeouts,
}

impl Liveness {
    /// The state of a link that is established at `now`.
    pub(super) fn new(now: Instant, timeouts: LinkTimeouts) -> Self {
        Self {
            last_received: now,
            last_sent: now,
            last_checked: now,
            timeout: timeouts.shortest(),
            shortest_timeout: timeouts.shortest(),
            timeouts,
        }
    }

    /// Restarts the link's timeout. Called when bytes arrived, and after a time in which this end
    /// did not read.
    pub(super) fn record_received(&mut self, now: Instant) {
        self.last_received = now;
        self.timeout = self.shortest_timeout;
    }

    pub(super) fn record_sent(&mut self, now: Instant) {
        self.last_sent = now;
    }

    /// Sends a heartbeat if it is due. Other frames in the queue serve as well.
    pub(super) fn keep_alive(&mut self, writer: &mut FrameWriter, now: Instant) {
        if self.is_heartbeat_due(now) {
            if writer.is_idle() {
                writer.push(&Frame::Heartbeat);
            }
            self.record_sent(now);
        }
    }

    fn is_heartbeat_due(&self, now: Instant) -> bool {
        now >= self.last_sent + HEARTBEAT_INTERVAL
    }

    /// Fails if the link has been silent for too long. The link's task calls this whenever it runs, which is at least
    /// once for each heartbeat unless this node is short of CPU time.
    pub(super) fn check(&mut self, now: Instant) -> Result<(), LinkError> {
        let due = std::mem::replace(&mut self.last_checked, now) + HEARTBEAT_INTERVAL;
        if now > due {
            self.timeouts.record_delay(now - due, now);
        }
        let silence = now.saturating_duration_since(self.last_received);
        if silence >= self.timeout {
            self.timeout = self.timeouts.link(now);
            if silence >= self.timeout {
                return Err(LinkError::TimedOut(silence));
            }
        }
        Ok(())
    }

    /// Whether the link is still open only because this node has run late. It then does not show that the peer can
    /// be reached.
    pub(super) fn is_overdue(&self) -> bool {
        self.timeout > self.shortest_timeout
    }

    /// When a heartbeat is due or the link times out, whichever is first.
    pub(super) fn deadline(&self) -> Instant {
        (self.last_sent + HEARTBEAT_INTERVAL).min(self.last_received + self.timeout)
    }
}

/// The timer of a link's task. Deadlines move with each frame, and setting a timer may cost a system
/// call. So it is only set again for an earlier deadline, or after it has expired.
pub(super) struct LinkTimer(Pin<Box<Sleep>>);

impl LinkTimer {
    pub(super) fn new(deadline: Instant) -> Self {
        Self(Box::pin(sleep_until(deadline)))
    }

    /// Waits until `deadline`, or until an earlier call's deadline. Cancel safe.
    pub(super) async fn wait_at_most_until(&mut self, deadline: Instant) {
        if self.0.is_elapsed() || deadline < self.0.deadline() {
            self.0.as_mut().reset(deadline);
        }
        self.0.as_mut().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::links::timeouts::LINK_TIMEOUT;

    /// Checks the link at each of its deadlines, as its task does. Returns when it has timed out.
    fn end_of_silence(link: &mut Liveness) -> Instant {
        loop {
            let now = link.deadline();
            link.record_sent(now);
            if link.check(now).is_err() {
                return now;
            }
        }
    }

    #[test]
    fn an_idle_link_needs_heartbeats_and_a_silent_one_times_out() {
        let start = Instant::now();
        let mut link = Liveness::new(start, LinkTimeouts::default());
        assert_eq!(link.deadline(), start + HEARTBEAT_INTERVAL);
        let later = start + HEARTBEAT_INTERVAL;
        assert!(link.is_heartbeat_due(later) && link.check(later).is_ok());
        link.record_sent(later);
        assert!(!link.is_heartbeat_due(later));
        let end = start + LINK_TIMEOUT;
        assert_eq!(end_of_silence(&mut link), end);
        assert_eq!(link.deadline(), end);
        link.record_received(end);
        assert!(link.check(end).is_ok());
    }

    #[test]
    fn all_links_of_a_node_wait_longer_after_one_has_run_late() {
        let (timeouts, start) = (LinkTimeouts::default(), Instant::now());
        let mut late = Liveness::new(start, timeouts.clone());
        let now = start + LINK_TIMEOUT;
        assert!(late.check(now).is_ok() && late.is_overdue());
        late.record_received(now);
        assert!(!late.is_overdue());
        let waited = end_of_silence(&mut Liveness::new(now, timeouts)) - now;
        assert!(
            LINK_TIMEOUT * 3 / 2 < waited && waited <= 2 * LINK_TIMEOUT,
            "{waited:?}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_timer_may_expire_early_but_never_late() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut timer = LinkTimer::new(at(10));
        for (deadline, expires) in [(5, 5), (20, 20)] {
            timer.wait_at_most_until(at(deadline)).await;
            assert_eq!(Instant::now(), at(expires));
        }
        let mut timer = LinkTimer::new(at(30));
        for expires in [30, 40] {
            timer.wait_at_most_until(at(40)).await;
            assert_eq!(Instant::now(), at(expires));
        }
    }

    #[test]
    fn a_link_survives_a_few_late_or_lost_heartbeats() {
        assert!(LINK_TIMEOUT >= HEARTBEAT_INTERVAL * 4);
    }
}
