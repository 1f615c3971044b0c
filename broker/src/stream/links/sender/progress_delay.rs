//! When a link sends new high watermarks. Each send costs the follower a wake-up, and no producer
//! waits for a `Progress`. So it goes with the next frame that is sent for another reason.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time that a `Progress` waits for another frame.
const MAX_DELAY: Duration = Duration::from_millis(10);
/// The same for a follower in a rack. Consumers may be sent to it, and they wait as long.
const MAX_DELAY_IN_RACK: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct ProgressDelay {
    max_delay: Duration,
    /// Set while a `Progress` waits.
    due_at: Option<Instant>,
}

impl ProgressDelay {
    pub(super) fn new(has_rack: bool) -> Self {
        Self {
            max_delay: if has_rack {
                MAX_DELAY_IN_RACK
            } else {
                MAX_DELAY
            },
            due_at: None,
        }
    }

    /// Whether to send a `Progress` now. `is_needed` says whether it has any content, `is_sending`
    /// whether other frames are being sent.
    pub(super) fn is_due(&mut self, is_needed: bool, is_sending: bool, now: Instant) -> bool {
        let due_at = self.due_at.unwrap_or(now + self.max_delay);
        let is_due = is_needed && (is_sending || due_at <= now);
        self.due_at = (is_needed && !is_due).then_some(due_at);
        is_due
    }

    /// When the `Progress` that waits is sent by itself.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_waits_for_another_frame_or_a_limited_time() {
        for (has_rack, max_delay) in [(false, MAX_DELAY), (true, MAX_DELAY_IN_RACK)] {
            let (mut delay, now) = (ProgressDelay::new(has_rack), Instant::now());
            assert!(!delay.is_due(false, true, now));
            assert!(!delay.is_due(true, false, now));
            assert!(delay.is_due(true, true, now));
            assert_eq!(delay.deadline(), None);
            assert!(!delay.is_due(true, false, now));
            assert!(!delay.is_due(true, false, now + max_delay / 2));
            assert_eq!(delay.deadline(), Some(now + max_delay));
            assert!(delay.is_due(true, false, now + max_delay));
        }
    }
}
