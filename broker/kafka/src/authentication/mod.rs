//! SASL on client connections (KIP-43, KIP-152, KIP-368).
//!
//! `login` runs on a new connection, before any other request is read. `reauthentication` renews or
//! ends the session later. Both pass the client's messages to an `Authenticator`, which drives the
//! mechanisms of `security::sasl`. `jwks` downloads the keys that sign tokens. `web_login` checks the
//! passwords and tokens of browsers, and `single_sign_on` those of single sign-on.

mod address_locks;
mod audit;
mod authenticator;
mod jwks;
mod login;
mod reauthentication;
mod single_sign_on;
#[cfg(test)]
mod tests;
mod web_login;

use std::convert::Infallible;
use std::sync::Arc;

use chronik_config::SaslConfig;
use tokio::sync::Semaphore;

use self::address_locks::AddressLocks;
use self::jwks::SigningKeys;
use self::login::MAX_LARGE_FRAMES;
pub(super) use self::reauthentication::Reauthentication;
pub use self::single_sign_on::{Grant, ProviderTokens, SignedToken};
pub use self::web_login::{WebAuthenticator, WebLogin, WebLoginError};
use crate::Broker;
use crate::metrics::ListenerMetrics;

/// Authenticates the clients of one listener.
pub(super) struct SaslAcceptor {
    /// The name of the listener, for logs and metrics.
    listener: String,
    config: SaslConfig,
    broker: Arc<Broker>,
    metrics: Arc<ListenerMetrics>,
    keys: SigningKeys,
    /// Limits the memory of clients that have not logged in.
    large_frames: Semaphore,
    /// An address has one password hashed at a time.
    hashing: AddressLocks,
}

impl SaslAcceptor {
    pub(super) fn new(
        listener: &str,
        config: SaslConfig,
        broker: Arc<Broker>,
        metrics: Arc<ListenerMetrics>,
    ) -> Arc<Self> {
        metrics.authentication.add_listener(listener, &config);
        Arc::new(Self {
            listener: listener.to_owned(),
            config,
            broker,
            metrics,
            keys: SigningKeys::default(),
            large_frames: Semaphore::new(MAX_LARGE_FRAMES),
            hashing: AddressLocks::default(),
        })
    }

    /// Keeps the keys that sign tokens up to date. Must run for as long as the listener does.
    pub(super) async fn refresh_keys(&self) -> Infallible {
        let Some(config) = &self.config.jwks else {
            std::future::pending::<Infallible>().await;
        };
        let download = || async {
            let keys = jwks::download(&config.endpoint).await;
            let metrics = &self.metrics.authentication;
            metrics.key_set_downloaded(&self.listener, keys.is_ok());
            keys
        };
        self.keys.refresh(config, download).await
    }
}
