//! When a link sends new high watermarks. Each send costs the follower a wake-up, and no producer
//! waits for a `Progress`. So it goes with the next frame that is sent for another reason.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time that a `Progress` waits for another frame. Consumers that read from the follower
/// wait as long.
const MAX_DELAY: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(super) struct ProgressDelay {
    /// Set while a `Progress` waits.
    due_at: Option<Instant>,
}

impl ProgressDelay {
    /// Whether to send a `Progress` now. `is_needed` says whether it has any content, `is_sending`
    /// whether other frames are being sent.
    pub(super) fn is_due(&mut self, is_needed: bool, is_sending: bool, now: Instant) -> bool {
        let due_at = self.due_at.unwrap_or(now + MAX_DELAY);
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
        let (mut delay, now) = (ProgressDelay::default(), Instant::now());
        assert!(!delay.is_due(false, true, now));
        assert!(!delay.is_due(true, false, now));
        assert!(delay.is_due(true, true, now));
        assert_eq!(delay.deadline(), None);
        assert!(!delay.is_due(true, false, now));
        assert!(!delay.is_due(true, false, now + MAX_DELAY / 2));
        assert_eq!(delay.deadline(), Some(now + MAX_DELAY));
        assert!(delay.is_due(true, false, now + MAX_DELAY));
    }
}
