//! The last time that the operator asked the brokers to balance their load, and their answer.

use jiff::{SignedDuration, Timestamp};

use crate::admin::proto::StartRebalanceResponse;

/// The brokers measure their traffic over minutes, so more frequent checks would find nothing new.
const INTERVAL: SignedDuration = SignedDuration::from_mins(1);

#[derive(Debug, Clone)]
pub(crate) struct BalanceCheck {
    pub(crate) at: Timestamp,
    /// The generation of the spec whose options were sent.
    pub(crate) generation: Option<i64>,
    /// The response without the list of moves, or why there is none.
    pub(crate) answer: Result<StartRebalanceResponse, String>,
}

/// Whether it is time for the next check.
pub(crate) fn is_due(last: Option<&BalanceCheck>, generation: Option<i64>, now: Timestamp) -> bool {
    last.is_none_or(|it| it.generation != generation || now.duration_since(it.at) >= INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_due_once_a_minute_and_for_each_new_spec() {
        let after = |seconds| Timestamp::UNIX_EPOCH + SignedDuration::from_secs(seconds);
        let last = BalanceCheck {
            at: after(0),
            generation: Some(1),
            answer: Err("no answer".to_owned()),
        };
        assert!(is_due(None, Some(1), after(0)));
        assert!(!is_due(Some(&last), Some(1), after(59)));
        assert!(is_due(Some(&last), Some(1), after(60)));
        assert!(is_due(Some(&last), Some(2), after(1)));
    }
}
