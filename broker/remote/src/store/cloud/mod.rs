//! S3, Google Cloud Storage and Azure Blob Storage, through the crate `object_store`.
//!
//! The library builds and signs requests, and parses the answers. `client` sets it up, with the
//! credentials that the settings name. All its requests pass `gate`, which lets them reach only the
//! store and its token service, and then `transport`. `answer` says what a refusal means.
//! `token_service` limits and repeats the requests for tokens.
//!
//! All of this runs on threads of its own, so that TLS and hashing don't delay the node's clients.

mod answer;
mod client;
mod credentials;
mod gate;
#[cfg(test)]
mod tests;
mod token_service;
mod transport;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use chronik_base::io::propagate_panic;
use chronik_config::CloudConfig;
use futures::{StreamExt as _, stream};
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, PutMode};
use tokio::runtime::Runtime;
use tokio_util::task::AbortOnDropHandle;

use self::client::{Client, ClientCache, Environment};
use self::gate::BodyLimit;
use super::{Backend, ErrorKind, Failure, ObjectInfo, OpenError, Page, is_valid_key};

/// One thread can hash an object while the other serves downloads.
const THREADS: usize = 2;

pub(super) struct CloudStore {
    url: String,
    prefix: String,
    clients: Arc<ClientCache>,
    /// `None` only while the store is dropped.
    runtime: Option<Runtime>,
}

impl CloudStore {
    pub(super) fn open(url: &str, config: &CloudConfig) -> Result<Self, OpenError> {
        Self::open_in(url, config, Environment::of_process())
    }

    fn open_in(
        url: &str,
        config: &CloudConfig,
        environment: Environment,
    ) -> Result<Self, OpenError> {
        let error = |reason| OpenError {
            store: url.to_owned(),
            reason,
        };
        let clients = ClientCache::new(config.clone(), environment).map_err(error)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            // For lookups of host names, and for the files of keys.
            .max_blocking_threads(4)
            .thread_name("store")
            .on_thread_start(lower_priority)
            .enable_all()
            .build()
            .map_err(|why| error(format!("cannot start its threads: {why}")))?;
        Ok(Self {
            url: url.to_owned(),
            prefix: config.prefix.clone(),
            clients: Arc::new(clients),
            runtime: Some(runtime),
        })
    }

    fn path(&self, key: &str) -> Path {
        Path::parse(format!("{}{key}", self.prefix)).expect("prefixes and keys are checked")
    }

    /// Runs a request on the store's threads. It is cancelled if the future is dropped.
    async fn run<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send>(
        &self,
        request: impl FnOnce(Arc<dyn Client>) -> F + Send + 'static,
    ) -> Result<T, Failure> {
        let runtime = self.runtime.as_ref().expect("the store is not dropped");
        let clients = Arc::clone(&self.clients);
        let task = runtime.spawn(async move { request(clients.current().await).await });
        propagate_panic(AbortOnDropHandle::new(task).await)
            .unwrap_or_else(|| Err(Failure::transient("the store is closed")))
    }

    async fn download(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        max_bytes: u64,
    ) -> Result<Bytes, Failure> {
        let path = self.path(key);
        let mut options = GetOptions {
            range: range.clone().map(Into::into),
            ..GetOptions::default()
        };
        options.extensions.insert(BodyLimit(max_bytes));
        self.run(move |client| async move {
            let object = client.get_opts(&path, options).await?;
            let size = object.meta.size;
            let range = range.unwrap_or(0..size);
            if size < range.end {
                return Err(Failure::too_short(size, range.end));
            }
            let bytes = object.bytes().await?;
            if bytes.len() as u64 != range.end - range.start {
                return Err(Failure::transient("the answer has a wrong length"));
            }
            Ok(bytes)
        })
        .await
    }
}

impl Drop for CloudStore {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which a task must not.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// On busy cores, producers and consumers come first. Only Linux has a priority for each thread.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::getpriority_process(None)
        .and_then(|priority| rustix::process::setpriority_process(None, priority + 5))
    {
        tracing::debug!(%error, "cannot lower the priority of the store's threads");
    }
}

#[async_trait]
impl Backend for CloudStore {
    fn name(&self) -> &str {
        &self.url
    }

    async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), Failure> {
        let path = self.path(key);
        let payload = chunks.into_iter().filter(|it| !it.is_empty()).collect();
        self.run(move |client| async move {
            client
                .put_opts(&path, payload, PutMode::Create.into())
                .await?;
            Ok(())
        })
        .await
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Failure> {
        self.download(key, None, max_bytes).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        let length = range.end - range.start;
        self.download(key, Some(range), length).await
    }

    async fn list(&self, prefix: &str, start_after: &str, limit: usize) -> Result<Page, Failure> {
        let listing = Listing {
            own_prefix_bytes: self.prefix.len(),
            prefix: format!("{}{prefix}", self.prefix),
            start_after: (start_after > prefix).then(|| format!("{}{start_after}", self.prefix)),
            limit,
        };
        if listing.is_past_its_end() {
            return Ok(Page::default());
        }
        self.run(move |client| listing.first_page(client)).await
    }

    async fn delete(&self, keys: &[String]) -> Result<(), Failure> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let own_prefix_bytes = self.prefix.len();
        self.run(move |client| async move {
            let mut results = client.delete_stream(stream::iter(paths).boxed());
            let (mut first_failure, mut deleted) = (None, Vec::new());
            while let Some(result) = results.next().await {
                match result.map_err(Failure::from) {
                    Ok(path) => {
                        deleted.extend(path.as_ref().get(own_prefix_bytes..).map(str::to_owned));
                    }
                    Err(failure) if failure.kind == ErrorKind::NotFound => {}
                    Err(failure) => first_failure = first_failure.or(Some(failure)),
                }
            }
            first_failure.map_or(Ok(()), |failure| Err(Failure { deleted, ..failure }))
        })
        .await
    }
}

/// A request for a page. Its keys are those of the bucket, so they begin with the store's own prefix.
struct Listing {
    own_prefix_bytes: usize,
    prefix: String,
    start_after: Option<String>,
    limit: usize,
}

impl Listing {
    fn is_past_its_end(&self) -> bool {
        let start_after = self.start_after.as_ref();
        start_after.is_some_and(|key| !key.starts_with(&self.prefix))
    }

    /// The service's pages may be empty, or have only keys that are not ours.
    async fn first_page(self, client: Arc<dyn Client>) -> Result<Page, Failure> {
        let prefix = Some(self.prefix.as_str()).filter(|it| !it.is_empty());
        let mut page_token = None;
        loop {
            let options = PaginatedListOptions {
                offset: self.start_after.clone(),
                max_keys: Some(self.limit),
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = client.list_paginated(prefix, options).await?;
            let objects = page.result.objects.iter();
            let mut objects: Vec<_> = objects.filter_map(|it| self.own_object(it)).collect();
            objects.sort_unstable_by(|one, other| one.key.cmp(&other.key));
            page_token = page.page_token.filter(|token| !token.is_empty());
            if !objects.is_empty() || page_token.is_none() {
                return Ok(Page {
                    objects,
                    has_more: page_token.is_some(),
                });
            }
        }
    }

    fn own_object(&self, object: &object_store::ObjectMeta) -> Option<ObjectInfo> {
        let key = object.location.as_ref();
        let is_listed = key.starts_with(&self.prefix) && Some(key) > self.start_after.as_deref();
        let key = is_listed.then(|| &key[self.own_prefix_bytes..])?;
        is_valid_key(key).then(|| ObjectInfo {
            key: key.to_owned(),
            size: object.size,
        })
    }
}
