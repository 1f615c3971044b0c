//! The way to a mirror's source (mirroring rule 18).
//!
//! A [`SourceConnector`] knows addresses and credentials. [`Sources`] keeps one client for each
//! mirror, which is pinned to the cluster id in the metadata. `leaders` follows the leaders of the
//! source's partitions.

mod error;
pub(crate) mod leaders;
mod properties;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_client::NetworkClient;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::Mirror;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::error::{SourceError, source_text};
pub use self::properties::PropertiesDirectory;

/// The `client.id` of a mirror, for the source's logs and quotas.
pub const CLIENT_ID: &str = "chronik-mirror";

/// How long a client is handed out before its settings are checked for a change.
const RECHECK_AFTER: Duration = Duration::from_secs(1);
/// Apache Kafka's cluster ids have 22 characters, those of others a few more.
const MAX_CLUSTER_ID_BYTES: usize = 255;

/// Knows how to reach the source of each mirror.
pub trait SourceConnector: Send + Sync {
    /// A client of the mirror's source. It need not be connected.
    fn client<'a>(
        &'a self,
        mirror: &'a str,
    ) -> BoxFuture<'a, Result<Arc<NetworkClient>, SourceError>>;

    /// A number that changes when `client` would return one with other settings.
    fn revision<'a>(&'a self, _mirror: &'a str) -> BoxFuture<'a, Result<u64, SourceError>> {
        Box::pin(std::future::ready(Ok(0)))
    }
}

/// A source cluster. Don't keep it for long: another one replaces it when its settings change.
pub struct Source {
    client: Arc<NetworkClient>,
    cluster_id: Arc<str>,
}

impl Source {
    /// It refuses brokers of other clusters.
    pub fn client(&self) -> &Arc<NetworkClient> {
        &self.client
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }
}

struct KnownSource {
    source: Arc<Source>,
    revision: u64,
    checked_at: Instant,
}

/// The sources of a node's mirrors.
pub struct Sources {
    connector: Arc<dyn SourceConnector>,
    own_cluster_id: Arc<str>,
    known: Mutex<BTreeMap<Arc<str>, KnownSource>>,
}

impl Sources {
    pub fn new(connector: Arc<dyn SourceConnector>, own_cluster_id: &str) -> Arc<Self> {
        Arc::new(Self {
            connector,
            own_cluster_id: own_cluster_id.into(),
            known: Mutex::default(),
        })
    }

    /// The source of a mirror. This is cheap, and does not connect.
    pub async fn of(&self, mirror: &Mirror) -> Result<Arc<Source>, SourceError> {
        let is_recent = |known: &KnownSource| known.checked_at.elapsed() < RECHECK_AFTER;
        if let Some(source) = self.known_source(mirror, |known| is_recent(known)) {
            return Ok(source);
        }
        // Read before the client, so that a change in between is noticed by the next call.
        let revision = self.connector.revision(&mirror.name).await?;
        let confirm = |known: &mut KnownSource| {
            if known.revision == revision {
                known.checked_at = Instant::now();
            }
            known.revision == revision
        };
        if let Some(source) = self.known_source(mirror, confirm) {
            return Ok(source);
        }
        let client = self.connector.client(&mirror.name).await?;
        // Another task may have been faster.
        if let Some(source) = self.known_source(mirror, confirm) {
            return Ok(source);
        }
        let source = self.pin(&client, Arc::clone(&mirror.source_cluster_id))?;
        let known = KnownSource {
            source: Arc::clone(&source),
            revision,
            checked_at: Instant::now(),
        };
        self.known.lock().insert(Arc::clone(&mirror.name), known);
        Ok(source)
    }

    /// The cluster that the settings of this name lead to now, for a mirror that is not created yet.
    pub async fn unpinned(&self, name: &str) -> Result<Arc<Source>, SourceError> {
        let client = self.connector.client(name).await?;
        let id = client.metadata(Some(&[])).await?.cluster_id;
        let is_valid = |id: &&str| {
            (1..=MAX_CLUSTER_ID_BYTES).contains(&id.len())
                && id.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
        };
        let id = id.as_deref().filter(is_valid);
        self.pin(&client, id.ok_or(SourceError::NoClusterId)?.into())
    }

    /// Like `of`, for the mirror that has this name in the image.
    pub(crate) async fn named(
        &self,
        image: &Image,
        name: &str,
    ) -> Result<Arc<Source>, SourceError> {
        self.of(&*existing_mirror(image, name)?).await
    }

    /// Closes the connections of mirrors that no longer exist.
    pub(crate) fn forget_deleted(&self, image: &Image) {
        let mut known = self.known.lock();
        known.retain(|name, _| image.mirror(name).is_some());
    }

    fn known_source(
        &self,
        mirror: &Mirror,
        is_current: impl FnOnce(&mut KnownSource) -> bool,
    ) -> Option<Arc<Source>> {
        let mut sources = self.known.lock();
        let known = sources.get_mut(&mirror.name)?;
        (known.source.cluster_id == mirror.source_cluster_id && is_current(known))
            .then(|| Arc::clone(&known.source))
    }

    fn pin(&self, client: &NetworkClient, id: Arc<str>) -> Result<Arc<Source>, SourceError> {
        if id == self.own_cluster_id {
            return Err(SourceError::OwnCluster);
        }
        Ok(Arc::new(Source {
            client: client.pinned_to(Arc::clone(&id)),
            cluster_id: id,
        }))
    }
}

/// The mirror that has this name in the image.
pub(crate) fn existing_mirror(image: &Image, name: &str) -> Result<Arc<Mirror>, SourceError> {
    let deleted = || SourceError::Settings(format!("the mirror {name} no longer exists"));
    image.mirror(name).cloned().ok_or_else(deleted)
}

/// Gives the source a limited time for something.
pub(crate) async fn within<T, E: From<SourceError>>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let outcome = tokio::time::timeout(limit, work).await;
    outcome.unwrap_or_else(|_| Err(SourceError::Silent(limit).into()))
}
