//! Retries of failed requests, and notices to the user when they take long.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{ClientError, NetworkClient};

/// The pause before a retry.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a request is retried before its error is returned.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Retries and missing responses are reported after this time. Shorter interruptions are normal, for
/// example while a leader moves.
pub(super) const REPORT_THRESHOLD: Duration = Duration::from_secs(3);
/// After this time without a retry, the next retry belongs to a new outage. While no broker can be
/// reached, retries are up to `PROMPT_TIMEOUT` apart for each bootstrap server.
const OUTAGE_END: Duration = Duration::from_secs(20);

/// Is called with the cause when the client has been retrying, or waiting for a response, for more
/// than `REPORT_THRESHOLD`, or for longer during a rebalance, and when a quota throttles it. The
/// command line then prints a notice.
pub type DelayCallback = Arc<dyn Fn(&ClientError) + Send + Sync>;

/// Decides when retries have lasted long enough to be reported. Each outage is reported once.
#[derive(Debug, Default)]
pub(super) struct RetryMonitor {
    /// The first and the last retry of the current outage.
    outage: Option<(Instant, Instant)>,
    reported: bool,
}

impl RetryMonitor {
    /// Records a retry. Returns whether to report it.
    pub(super) fn record(&mut self, now: Instant) -> bool {
        let since = match self.outage {
            Some((since, last)) if now.saturating_duration_since(last) < OUTAGE_END => since,
            _ => {
                self.reported = false;
                now
            }
        };
        self.outage = Some((since, now));
        now.saturating_duration_since(since) >= REPORT_THRESHOLD
            && !std::mem::replace(&mut self.reported, true)
    }
}

/// Retries retriable errors until the timeout. The client's `on_delay` is called if that takes
/// long.
pub(super) fn retry<T, F, A>(
    client: &NetworkClient,
    attempt: A,
) -> impl Future<Output = Result<T, ClientError>>
where
    A: Fn() -> F,
    F: Future<Output = Result<T, ClientError>>,
{
    retry_while(
        RETRY_TIMEOUT,
        move |why| record_if_retriable(client, why),
        attempt,
    )
}

fn record_if_retriable(client: &NetworkClient, why: &ClientError) -> bool {
    let retriable = why.is_retriable();
    if retriable {
        client.record_retry(why);
    }
    retriable
}

/// Retries until the timeout only if a group's coordinator was loading or had moved. The request
/// then had no effect, so that even requests that must not run twice can be retried.
pub(super) fn retry_coordinator<T, F, A>(attempt: A) -> impl Future<Output = Result<T, ClientError>>
where
    A: Fn() -> F,
    F: Future<Output = Result<T, ClientError>>,
{
    retry_while(
        RETRY_TIMEOUT,
        ClientError::is_coordinator_unavailable,
        attempt,
    )
}

/// Retries an attempt until the timeout, as long as its error should be retried.
pub(super) async fn retry_while<T, F, A>(
    timeout: Duration,
    should_retry: impl Fn(&ClientError) -> bool,
    attempt: A,
) -> Result<T, ClientError>
where
    A: Fn() -> F,
    F: Future<Output = Result<T, ClientError>>,
{
    let deadline = Instant::now() + timeout;
    loop {
        match attempt().await {
            Err(why) if should_retry(&why) && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use chronik_protocol::ErrorCode;

    use super::*;

    #[test]
    fn each_outage_that_lasts_is_reported_once() {
        let (mut monitor, start) = (RetryMonitor::default(), Instant::now());
        let mut reported = Vec::new();
        // Two outages of ten seconds, and then some that are too short, soon after each other.
        let short_outages = [400, 401, 430, 431, 460, 461];
        for seconds in (0..10).chain(130..140).chain(short_outages) {
            for ms in [0, 500] {
                if monitor.record(start + Duration::from_millis(1000 * seconds + ms)) {
                    reported.push(seconds);
                }
            }
        }
        assert_eq!(reported, [3, 133]);
    }

    /// Retries a request that fails with `code` the first `times` times. Returns the outcome and
    /// the number of attempts.
    async fn retry_failing(code: ErrorCode, times: u32) -> (Result<(), ClientError>, u32) {
        let attempts = AtomicU32::new(0);
        let outcome = retry_coordinator(|| async {
            let failed = attempts.fetch_add(1, Ordering::Relaxed) < times;
            if failed {
                Err(ClientError::refused("try", code.code(), None))
            } else {
                Ok(())
            }
        });
        let outcome = outcome.await;
        (outcome, attempts.into_inner())
    }

    #[tokio::test(start_paused = true)]
    async fn a_coordinator_that_loads_or_moves_is_asked_again_for_a_while() {
        for code in [
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::NotCoordinator,
            ErrorCode::CoordinatorNotAvailable,
        ] {
            assert!(
                matches!(retry_failing(code, 3).await, (Ok(()), 4)),
                "{code:?}"
            );
            let start = Instant::now();
            let (outcome, _) = retry_failing(code, u32::MAX).await;
            assert!(
                outcome.expect_err("every attempt fails").is(code)
                    && start.elapsed() >= RETRY_TIMEOUT
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_may_have_had_an_effect_is_not_repeated() {
        assert!(matches!(
            retry_failing(ErrorCode::RequestTimedOut, 1).await,
            (Err(_), 1)
        ));
        assert!(matches!(
            retry_failing(ErrorCode::NonEmptyGroup, 1).await,
            (Err(_), 1)
        ));
    }
}
