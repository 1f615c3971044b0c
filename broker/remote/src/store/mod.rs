//! Object stores: a bucket in a cloud, a directory, and a simulated one.
//!
//! [`Store`] is what all other code uses. It checks keys, limits the time of each request, repeats
//! those that can be repeated, and counts them. A [`Backend`] only sends single requests.
//!
//! A key is relative to the store's URL. Its segments are letters, digits and `._=-`, don't begin
//! with a dot, and are joined by slashes. No key may be a directory of another, as `a` is of `a/b`.
//! Nor may a name be that of a directory beside it, followed by `-` or `.`: SeaweedFS lists `a/b`
//! before `a-1`.

mod cloud;
mod directory;
mod error;
mod identity;
#[cfg(test)]
pub(crate) mod obstacles;
mod shared;
#[cfg(any(test, feature = "testing"))]
pub mod sim;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chronik_base::io::disk::Disk;
use chronik_base::io::rng::Rng;
use chronik_config::{StoreConfig, StoreLocation};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use self::cloud::CloudStore;
use self::directory::DirectoryStore;
pub use self::error::{ErrorKind, Failure, OpenError, Operation, StoreError};
pub(crate) use self::identity::Identity;
use self::identity::{MAX_UNSEEN, Verifier};
use self::shared::ChunkCache;

/// The most keys that are deleted within one time-out.
pub(crate) const DELETE_BATCH: usize = 100;
/// The pause before the second attempt. It grows with each further one.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// With the longest prefix, a key stays within the 1024 bytes that the clouds allow.
const MAX_KEY_BYTES: usize = 512;
/// The directory store adds to a segment to name a temporary file, and names have 255 bytes at most.
const MAX_SEGMENT_BYTES: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectInfo {
    pub key: String,
    pub size: u64,
}

/// A part of a listing. It is empty only if nothing follows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    pub objects: Vec<ObjectInfo>,
    /// Whether more objects may follow.
    pub has_more: bool,
}

/// One kind of store. Each call is one attempt, and may be dropped at any time. Keys are valid, and
/// the promises are those of the methods of [`Store`].
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// The URL.
    fn name(&self) -> &str;
    async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), Failure>;
    async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Failure>;
    /// The range is not empty.
    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure>;
    /// Leaves out objects whose keys are not valid. `start_after` is empty at the beginning.
    async fn list(&self, prefix: &str, start_after: &str, limit: usize) -> Result<Page, Failure>;
    async fn delete(&self, keys: &[String]) -> Result<(), Failure>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreOptions {
    /// How long one attempt may take.
    pub timeout: Duration,
    /// The most attempts of a get, list or delete whose errors are transient. A delete resets the
    /// count whenever it removes some of its keys.
    pub attempts: u32,
    /// The most objects in a page of a listing.
    pub page_size: usize,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            timeout: Duration::from_mins(1),
            attempts: 3,
            page_size: 1000,
        }
    }
}

/// What a store was asked for since it was opened. Each attempt counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OperationStats {
    pub requests: u64,
    pub errors: u64,
    /// The bytes of objects that were sent or received in successful requests.
    pub bytes: u64,
}

/// An object store. Clones share their connections and their counters.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn Backend>,
    options: StoreOptions,
    stats: Arc<Mutex<[OperationStats; Operation::ALL.len()]>>,
    chunks: Arc<ChunkCache>,
    verifier: Option<Arc<Verifier>>,
}

impl Store {
    /// Opens the store of a node's settings. It sends no request, so it only fails for a local
    /// cause, such as a missing key file. `disk` and `rng` are for a directory.
    pub fn open(config: &StoreConfig, disk: Arc<dyn Disk>, rng: Rng) -> Result<Self, OpenError> {
        let backend: Arc<dyn Backend> = match &config.location {
            StoreLocation::Directory(root) => {
                Arc::new(DirectoryStore::new(&config.url, root, disk, rng))
            }
            StoreLocation::Cloud(cloud) => Arc::new(CloudStore::open(&config.url, cloud)?),
        };
        let options = StoreOptions {
            timeout: config.timeout,
            ..StoreOptions::default()
        };
        Ok(Self::new(backend, options))
    }

    pub fn new(backend: Arc<dyn Backend>, options: StoreOptions) -> Self {
        assert!(options.page_size > 0, "a listing must make progress");
        Self {
            backend,
            options,
            stats: Arc::default(),
            chunks: Arc::default(),
            verifier: None,
        }
    }

    /// The same store, in which no attempt takes longer than this.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        let mut store = self.clone();
        store.options.timeout = timeout.min(self.options.timeout);
        store
    }

    /// The URL.
    pub fn name(&self) -> &str {
        self.backend.name()
    }

    pub fn stats(&self, operation: Operation) -> OperationStats {
        self.stats.lock()[operation as usize]
    }

    /// Creates an object, atomically and durably, unless the key exists.
    ///
    /// There is one attempt, so [`ErrorKind::AlreadyExists`] never means this call's own object.
    /// After another error, or if the future is dropped, the object may appear all the same, also
    /// later.
    pub async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), StoreError> {
        self.check_key(Operation::Put, key)?;
        let bytes = chunks.iter().map(Bytes::len).sum();
        let seen = self.verify_before(Operation::Put, key).await?;
        self.attempt(Operation::Put, key, self.backend.put(key, chunks))
            .await?;
        self.verify(Operation::Put, key).await?;
        if seen.is_some_and(|it| it.elapsed() > MAX_UNSEEN) && bytes > 0 {
            self.read_back(key).await?;
        }
        self.count_bytes(Operation::Put, bytes);
        Ok(())
    }

    /// Returns a whole object. One of more than `max_bytes` is [`ErrorKind::Invalid`].
    pub async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, StoreError> {
        self.check_key(Operation::Get, key)?;
        self.download(key, || self.backend.get(key, max_bytes))
            .await
    }

    /// Returns exactly these bytes of an object. One that ends before is [`ErrorKind::Invalid`]. An
    /// empty range needs no request.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.check_key(Operation::Get, key)?;
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let request = || self.backend.get_range(key, range.clone());
        self.download(key, request).await
    }

    /// Returns the first objects below `prefix`, at any depth, in the order of their keys' bytes.
    /// `prefix` is empty or ends with a slash. `start_after` is a whole key, which need not exist.
    pub async fn list_page(
        &self,
        prefix: &str,
        start_after: Option<&str>,
    ) -> Result<Page, StoreError> {
        if !prefix.is_empty() && !prefix.strip_suffix('/').is_some_and(is_valid_key) {
            let failure = Failure::invalid("the prefix is not a key and a slash");
            return Err(self.error(Operation::List, prefix, failure));
        }
        let (start_after, limit) = (start_after.unwrap_or_default(), self.options.page_size);
        let request = || self.backend.list(prefix, start_after, limit);
        self.verify_before(Operation::List, prefix).await?;
        let page = self.with_retries(Operation::List, prefix, request).await?;
        // Otherwise the last page of the listing is verified.
        if !page.has_more {
            self.verify(Operation::List, prefix).await?;
        }
        Ok(page)
    }

    /// Returns all objects of [`Self::list_page`], and holds one page at a time. It ends after an
    /// error.
    pub fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
    ) -> BoxStream<'static, Result<ObjectInfo, StoreError>> {
        let first = (
            self.clone(),
            prefix.to_owned(),
            start_after.map(str::to_owned),
        );
        let pages = stream::try_unfold(Some(first), |next| async move {
            let Some((store, prefix, start_after)) = next else {
                return Ok::<_, StoreError>(None);
            };
            let page = store.list_page(&prefix, start_after.as_deref()).await?;
            let last = page.objects.last().filter(|_| page.has_more);
            let next = last.map(|last| (store, prefix, Some(last.key.clone())));
            Ok(Some((stream::iter(page.objects).map(Ok), next)))
        });
        pages.try_flatten().boxed()
    }

    /// Deletes objects. Those that don't exist are no error. After an error, any of them may be
    /// deleted, also later.
    pub async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        for key in keys {
            self.check_key(Operation::Delete, key)?;
        }
        for batch in keys.chunks(DELETE_BATCH) {
            self.verify_before(Operation::Delete, &batch[0]).await?;
            self.delete_batch(batch.to_vec()).await?;
            self.verify(Operation::Delete, &batch[0]).await?;
        }
        Ok(())
    }

    /// A store that is asked too much refuses some of the keys. Only those are repeated.
    async fn delete_batch(&self, mut keys: Vec<String>) -> Result<(), StoreError> {
        let (mut attempts, mut futile) = (0, 0);
        loop {
            let mut deleted = Vec::new();
            let request = self.backend.delete(&keys);
            let request = request.inspect_err(|failure| deleted.clone_from(&failure.deleted));
            let Err(mut error) = self.attempt(Operation::Delete, &keys[0], request).await else {
                return Ok(());
            };
            let before = keys.len();
            keys.retain(|key| !deleted.contains(key));
            let Some(first) = keys.first() else {
                return Ok(());
            };
            attempts += 1;
            futile = if keys.len() < before { 0 } else { futile + 1 };
            if error.kind != ErrorKind::Transient || futile >= self.options.attempts {
                error.key.clone_from(first);
                if keys.len() > 1 {
                    let more = keys.len() - 1;
                    error.reason = format!("{} (in a batch with {more} more)", error.reason);
                }
                return Err(error);
            }
            tracing::debug!(%error, "repeating a request to the store");
            tokio::time::sleep(RETRY_PAUSE * attempts).await;
        }
    }

    async fn with_retries<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        operation: Operation,
        key: &str,
        request: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        for attempt in 1..self.options.attempts {
            match self.attempt(operation, key, request()).await {
                Err(error) if error.kind == ErrorKind::Transient => {
                    tracing::debug!(%error, "repeating a request to the store");
                }
                result => return result,
            }
            tokio::time::sleep(RETRY_PAUSE * attempt).await;
        }
        self.attempt(operation, key, request()).await
    }

    async fn attempt<T>(
        &self,
        operation: Operation,
        key: &str,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, StoreError> {
        self.stats.lock()[operation as usize].requests += 1;
        let timeout = self.options.timeout;
        let result = tokio::time::timeout(timeout, request).await;
        result
            .unwrap_or_else(|_| Err(Failure::transient(format!("no answer within {timeout:?}"))))
            .map_err(|failure| {
                self.stats.lock()[operation as usize].errors += 1;
                self.error(operation, key, failure)
            })
    }

    fn count_bytes(&self, operation: Operation, bytes: usize) {
        self.stats.lock()[operation as usize].bytes += bytes as u64;
    }

    fn check_key(&self, operation: Operation, key: &str) -> Result<(), StoreError> {
        if is_valid_key(key) {
            Ok(())
        } else {
            Err(self.error(operation, key, Failure::invalid("the key is not valid")))
        }
    }

    fn error(&self, operation: Operation, key: &str, failure: Failure) -> StoreError {
        StoreError {
            kind: failure.kind,
            operation,
            store: self.name().into(),
            key: key.to_owned(),
            reason: failure.reason,
        }
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.name()).finish()
    }
}

/// Such a key means the same in a URL and as a path, and can't lead out of a directory.
fn is_valid_key(key: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._=-".contains(&byte);
    key.len() <= MAX_KEY_BYTES
        && key.split('/').all(|segment| {
            (1..=MAX_SEGMENT_BYTES).contains(&segment.len())
                && !segment.starts_with('.')
                && segment.bytes().all(is_allowed)
        })
}
