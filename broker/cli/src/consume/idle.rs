//! Ends `chronik consume` if no record arrives for some time (`--timeout`).

use std::time::Duration;

use chronik_client::NetworkClient;
use tokio::time::Instant;

pub(super) struct IdleTimeout {
    limit: Option<Duration>,
    since: Instant,
}

impl IdleTimeout {
    pub(super) fn new(limit: Option<Duration>) -> Self {
        Self {
            limit,
            since: Instant::now(),
        }
    }

    pub(super) fn restart(&mut self) {
        self.since = Instant::now();
    }

    /// Resolves at the limit; never without one. The time in which a quota holds records back does
    /// not count.
    pub(super) async fn elapsed(&self, client: &NetworkClient) {
        let Some(limit) = self.limit else {
            return std::future::pending().await;
        };
        loop {
            let since = client
                .throttled_until()
                .map_or(self.since, |it| it.max(self.since));
            let Some(deadline) = since.checked_add(limit) else {
                return std::future::pending().await;
            };
            if deadline <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(deadline).await;
        }
    }
}
