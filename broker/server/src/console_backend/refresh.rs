//! Opens and looks up this node's sessions. One that has a refresh token gets new tokens, and so new groups,
//! with its first request after its token is due. Nothing is sent for a session that is not in use, so the
//! provider's limit for idle sessions applies.
//!
//! Many providers accept a refresh token only once. So a session has one refresh at a time, which runs in a
//! task that outlasts the request.

use std::time::Duration;

use chronik_base::security::Identity;
use chronik_console::NODE_TIMEOUT;
use chronik_console::backend::{LoginError, SessionTicket};
use chronik_kafka::WebLogin;
use tokio_util::sync::CancellationToken;

use super::NodeBackend;
use super::provider::RefreshGrant;
use super::sessions::HeapSize;

/// The pause after a refresh that got no answer, and the shortest that the listener's settings can ask for.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum SessionState {
    Open(Identity),
    /// It waits for the provider. The look-up has waited for a while, so the next one can follow at once.
    Refreshing,
    /// It has ended, or its token has expired and the provider can't be reached.
    Closed,
}

/// The latest credentials of a session. Times are those of the monotonic clock.
pub(super) struct Login {
    checked: WebLogin,
    expires_at: Duration,
    refresh: Option<Refresh>,
}

struct Refresh {
    grant: RefreshGrant,
    due_at: Duration,
    /// Set while a refresh runs, and cancelled at its end.
    running: Option<CancellationToken>,
    /// Whether the last one got no answer. Requests then wait only once the token has expired.
    has_failed: bool,
}

impl Login {
    fn new(checked: WebLogin, grant: Option<RefreshGrant>, now: Duration) -> Self {
        let valid_for = checked.valid_for.unwrap_or(Duration::MAX);
        let refresh = grant.map(|grant| Refresh {
            // The rest of the token's lifetime bridges an outage of the provider.
            due_at: now.saturating_add((valid_for / 4 * 3).min(grant.max_age.max(MIN_INTERVAL))),
            grant,
            running: None,
            has_failed: false,
        });
        Self {
            checked,
            expires_at: now.saturating_add(valid_for),
            refresh,
        }
    }
}

impl HeapSize for Login {
    fn heap_size(&self) -> usize {
        let grant = self.refresh.as_ref().map_or(0, |it| it.grant.heap_size());
        self.checked.identity.groups.bytes() + grant
    }
}

impl NodeBackend {
    pub(super) fn open_own_session(
        &self,
        login: WebLogin,
        grant: Option<RefreshGrant>,
    ) -> SessionTicket {
        let principal = login.identity.principal.clone();
        let valid_for = login.valid_for.filter(|_| grant.is_none());
        let now = self.broker.clock.monotonic();
        let login = Login::new(login, grant, now);
        self.sessions.lock().open(principal, login, valid_for, now)
    }

    /// Returns well within the time for which another node waits.
    pub(super) async fn own_session(&self, id: &str) -> SessionState {
        let Some(running) = self.refresh_if_due(id) else {
            return self.current_state(id);
        };
        match tokio::time::timeout(NODE_TIMEOUT / 4, running.cancelled()).await {
            Ok(()) => self.current_state(id),
            Err(_elapsed) => SessionState::Refreshing,
        }
    }

    fn current_state(&self, id: &str) -> SessionState {
        let (image, now) = (self.broker.metadata.image(), self.broker.clock.monotonic());
        match self.sessions.lock().find(id, now) {
            Some(login)
                if now < login.expires_at && !login.checked.is_revoked(image.scram_users()) =>
            {
                SessionState::Open(login.checked.identity.clone())
            }
            _ => SessionState::Closed,
        }
    }

    /// Returns the refresh that the session waits for.
    fn refresh_if_due(&self, id: &str) -> Option<CancellationToken> {
        let (this, now) = (self.this.upgrade()?, self.broker.clock.monotonic());
        let mut sessions = self.sessions.lock();
        let login = sessions.find(id, now)?;
        let refresh = login.refresh.as_mut()?;
        if refresh.running.is_none() && now >= refresh.due_at {
            let done = refresh.running.insert(CancellationToken::new()).clone();
            let (id, grant) = (id.to_owned(), refresh.grant.clone());
            self.runtime.spawn(async move {
                this.refresh(&id, grant).await;
                done.cancel();
            });
        }
        let waits = !refresh.has_failed || now >= login.expires_at;
        refresh.running.clone().filter(|_| waits)
    }

    async fn refresh(&self, id: &str, mut grant: RefreshGrant) {
        let provider = self
            .provider
            .as_ref()
            .expect("only a provider issues refresh tokens");
        let result = provider.refresh(&mut grant).await;
        let (mut sessions, now) = (self.sessions.lock(), self.broker.clock.monotonic());
        let Some(login) = sessions.find(id, now) else {
            return;
        };
        match result {
            Ok(checked) => *login = Login::new(checked, Some(grant), now),
            Err(LoginError::Unavailable(_)) => {
                login.refresh = Some(Refresh {
                    grant,
                    due_at: now + MIN_INTERVAL,
                    running: None,
                    has_failed: true,
                });
            }
            Err(LoginError::Refused | LoginError::Invalid(_)) => sessions.end(id),
        }
        sessions.limit_memory();
    }
}
