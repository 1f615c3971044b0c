//! Keeps the keys of the identity provider up to date. They are downloaded at start, at a fixed
//! interval, and when a token has an unknown key. If a download fails, the last keys stay valid.

mod download;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::backoff::Backoff;
use chronik_base::security::jwt::KeySet;
use chronik_config::JwksConfig;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use self::download::DownloadError;
pub(super) use self::download::{download, provider_client};

/// How long a login waits for a download. It must leave time for the rest of the login.
const MAX_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct SigningKeys {
    downloads: watch::Sender<Downloads>,
    requested: Notify,
}

#[derive(Debug, Default)]
struct Downloads {
    /// The result of the last download that succeeded.
    keys: Option<Arc<KeySet>>,
    started: u64,
    finished: u64,
    /// The value of `finished` after the last download that succeeded.
    succeeded: u64,
    /// Whether a login has asked for a download since the last one started.
    is_requested: bool,
}

impl SigningKeys {
    /// `None` until a download has succeeded.
    pub(super) fn current(&self) -> Option<Arc<KeySet>> {
        self.downloads.borrow().keys.clone()
    }

    /// Asks for a download, and waits for one that starts after this call, but at most `MAX_WAIT`.
    /// Returns whether one has succeeded, so that the keys are the provider's current ones.
    pub(super) async fn request_download(&self) -> bool {
        let mut started = 0;
        self.downloads.send_if_modified(|downloads| {
            downloads.is_requested = true;
            started = downloads.started;
            false
        });
        self.requested.notify_one();
        let mut downloads = self.downloads.subscribe();
        let finished = downloads.wait_for(|downloads| downloads.finished > started);
        let has_finished = timeout(MAX_WAIT, finished).await.is_ok();
        has_finished && self.downloads.borrow().succeeded > started
    }

    /// Downloads the keys whenever that is due. There is a back-off between any two downloads. It
    /// doubles while they fail, or logins ask for them and they bring nothing new, so that clients
    /// cannot flood the provider.
    pub(super) async fn refresh<F>(
        &self,
        config: &JwksConfig,
        download: impl Fn() -> F,
    ) -> Infallible
    where
        F: Future<Output = Result<KeySet, DownloadError>>,
    {
        let mut backoff = config.backoff;
        loop {
            self.downloads.send_modify(|downloads| {
                downloads.started += 1;
                downloads.is_requested = false;
            });
            let result = download().await;
            let succeeded = result.is_ok();
            if self.finish(config, result) {
                backoff = config.backoff;
            }
            sleep(backoff).await;
            let idle_since = tokio::time::Instant::now();
            let until_due = config.refresh_interval.saturating_sub(backoff);
            let is_periodic =
                succeeded && timeout(until_due, self.wait_for_request()).await.is_err();
            backoff = if is_periodic || idle_since.elapsed() >= config.max_backoff {
                config.backoff
            } else {
                let (min, max) = (config.backoff, config.max_backoff);
                Backoff { min, max }.next(backoff)
            };
        }
    }

    async fn wait_for_request(&self) {
        while !self.downloads.borrow().is_requested {
            self.requested.notified().await;
        }
    }

    /// Publishes the result of a download. Returns whether the keys have changed.
    fn finish(&self, config: &JwksConfig, result: Result<KeySet, DownloadError>) -> bool {
        let (url, known) = (&config.endpoint, self.current());
        let succeeded = result.is_ok();
        let new_keys = match result {
            Ok(keys) if known.as_deref() == Some(&keys) => None,
            Ok(keys) => {
                let (usable, skipped) = (keys.usable(), keys.skipped());
                if usable == 0 {
                    tracing::warn!(%url, ?skipped, "the key set has no usable key, so every OAuth token is refused");
                } else {
                    tracing::info!(%url, usable, ?skipped, "loaded the keys that sign OAuth tokens");
                }
                Some(Arc::new(keys))
            }
            Err(error) => {
                let has_earlier_keys = known.is_some();
                tracing::warn!(%url, has_earlier_keys, "failed to load the keys that sign OAuth tokens: {error}");
                None
            }
        };
        let has_changed = new_keys.is_some();
        self.downloads.send_modify(|downloads| {
            downloads.keys = new_keys.or(known);
            downloads.finished += 1;
            if succeeded {
                downloads.succeeded = downloads.finished;
            }
        });
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use chronik_base::security::jwt::testing::TestIssuer;
    use chronik_config::JwksEndpoint;
    use tokio::time::Instant;

    use super::*;

    /// A provider that is down while it has no keys.
    #[derive(Default)]
    struct Provider {
        keys: RefCell<Option<KeySet>>,
        downloads: Cell<u32>,
        known: SigningKeys,
    }

    impl Provider {
        fn rotate(&self) -> KeySet {
            let keys = TestIssuer::new("k").key_set();
            self.keys.replace(Some(keys.clone()));
            keys
        }

        async fn serve_during(&self, test: impl Future<Output = ()>) {
            self.serve_every(Duration::from_hours(1), test).await;
        }

        async fn serve_every(&self, refresh_interval: Duration, test: impl Future<Output = ()>) {
            let config = JwksConfig {
                endpoint: JwksEndpoint::File("unused".into()),
                refresh_interval,
                backoff: Duration::from_millis(100),
                max_backoff: Duration::from_secs(10),
            };
            let download = || {
                self.downloads.set(self.downloads.get() + 1);
                std::future::ready(self.keys.borrow().clone().ok_or(DownloadError::TimedOut))
            };
            tokio::select! {
                biased;
                never = self.known.refresh(&config, download) => match never {},
                () = test => {}
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn keys_are_refreshed_and_outlast_a_provider_that_is_down() {
        let provider = Provider::default();
        let test = async {
            sleep(Duration::from_mins(1)).await;
            assert_eq!(
                (provider.known.current(), provider.downloads.get()),
                (None, 12)
            );
            let first = provider.rotate();
            sleep(Duration::from_secs(10)).await;
            assert_eq!(provider.known.current().as_deref(), Some(&first));
            let second = provider.rotate();
            sleep(Duration::from_mins(59)).await;
            assert_eq!(provider.downloads.get(), 13);
            sleep(Duration::from_mins(1)).await;
            provider.keys.take();
            sleep(Duration::from_hours(2)).await;
            assert_eq!(provider.known.current().as_deref(), Some(&second));
        };
        provider.serve_during(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_refresh_interval_does_not_make_logins_wait() {
        let provider = Provider::default();
        provider.rotate();
        let test = async {
            sleep(Duration::from_mins(1)).await;
            let asked_at = Instant::now();
            assert!(provider.known.request_download().await);
            assert!(asked_at.elapsed() <= Duration::from_millis(100));
        };
        provider.serve_every(Duration::from_secs(1), test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_gets_a_new_key_at_once_but_cannot_flood_the_provider() {
        let provider = Provider::default();
        provider.rotate();
        let test = async {
            let start = Instant::now();
            while start.elapsed() < Duration::from_mins(1) {
                let asked_at = Instant::now();
                provider.known.request_download().await;
                assert!(asked_at.elapsed() <= MAX_WAIT);
            }
            assert!(provider.downloads.get() <= 13, "{:?}", provider.downloads);
            sleep(Duration::from_mins(1)).await;
            let (rotated, asked_at) = (provider.rotate(), Instant::now());
            assert!(provider.known.request_download().await);
            assert_eq!(provider.known.current().as_deref(), Some(&rotated));
            assert_eq!(asked_at.elapsed(), Duration::ZERO);
        };
        provider.serve_during(test).await;
    }
}
