//! Limits the lines of the audit log. Each principal has its own limit, so that a noisy client
//! hides no other.

use std::collections::HashMap;
use std::time::Duration;

use super::Principal;

/// The most lines about one principal in each [`WINDOW`].
const MAX_LINES: u32 = 100;
const WINDOW: Duration = Duration::from_secs(10);
/// The most principals with a limit of their own. All further ones share a limit.
const MAX_PRINCIPALS: usize = 10_000;

/// Counts the lines about each principal.
#[derive(Debug, Default)]
pub struct AuditLimiter {
    windows: HashMap<Principal, Window>,
    shared: Window,
    /// When windows that have ended may be removed again.
    next_cleanup: Duration,
}

#[derive(Debug, Default)]
struct Window {
    end: Duration,
    written: u32,
    left_out: u64,
}

impl AuditLimiter {
    /// `None` if a line about `principal` must be left out. Otherwise the number of lines that were
    /// left out before it. `now` is monotonic.
    pub fn admit(&mut self, principal: &Principal, now: Duration) -> Option<u64> {
        if self.windows.len() >= MAX_PRINCIPALS && now >= self.next_cleanup {
            self.windows.retain(|_, window| now < window.end);
            self.next_cleanup = now + WINDOW;
        }
        let has_room = self.windows.len() < MAX_PRINCIPALS || self.windows.contains_key(principal);
        let window = if has_room {
            self.windows.entry(principal.clone()).or_default()
        } else {
            &mut self.shared
        };
        if now >= window.end {
            window.end = now + WINDOW;
            window.written = 0;
        }
        if window.written == MAX_LINES {
            window.left_out += 1;
            return None;
        }
        window.written += 1;
        Some(std::mem::take(&mut window.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_noisy_principal_hides_no_other_and_its_lines_are_counted() {
        let mut limiter = AuditLimiter::default();
        let (noisy, quiet) = (Principal::user("noisy"), Principal::user("quiet"));
        let admitted = (0..MAX_LINES + 7).filter_map(|_| limiter.admit(&noisy, Duration::ZERO));
        assert_eq!(admitted.count(), MAX_LINES as usize);
        assert_eq!(limiter.admit(&quiet, Duration::ZERO), Some(0));
        assert_eq!(limiter.admit(&noisy, WINDOW), Some(7));
        assert_eq!(limiter.admit(&noisy, WINDOW), Some(0));
    }

    #[test]
    fn the_number_of_principals_is_bounded() {
        let mut limiter = AuditLimiter::default();
        let users = (0..2 * MAX_PRINCIPALS).map(|index| Principal::user(&index.to_string()));
        let admitted = users.filter_map(|user| limiter.admit(&user, Duration::ZERO));
        assert_eq!(admitted.count(), MAX_PRINCIPALS + MAX_LINES as usize);
        assert_eq!(limiter.windows.len(), MAX_PRINCIPALS);
        assert_eq!(limiter.admit(&Principal::user("late"), WINDOW), Some(0));
        assert_eq!(limiter.windows.len(), 1);
    }
}
