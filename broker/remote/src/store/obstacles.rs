//! A simulated store in which a test lets chosen requests fail or hang.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::sim::SimStore;
use super::{Backend, ErrorKind, Failure, Operation, Page, Store, StoreOptions};

/// What a request meets before it has any effect.
pub(crate) enum Obstacle {
    Error(ErrorKind),
    Hang,
}

pub(crate) struct Request<'a> {
    pub operation: Operation,
    /// The prefix of a listing, or the first key of a deletion.
    pub key: &'a str,
    pub range: Option<Range<u64>>,
}

type Choice = Box<dyn Fn(&Request<'_>) -> Option<Obstacle> + Send + Sync>;

struct Obstructed {
    store: SimStore,
    choose: Choice,
}

/// A handle that calls `choose` for each attempt.
pub(crate) fn with_obstacles(
    store: &SimStore,
    choose: impl Fn(&Request<'_>) -> Option<Obstacle> + Send + Sync + 'static,
) -> Store {
    let backend = Obstructed {
        store: store.clone(),
        choose: Box::new(choose),
    };
    Store::new(Arc::new(backend), StoreOptions::default())
}

impl Obstructed {
    async fn pass(
        &self,
        operation: Operation,
        key: &str,
        range: Option<Range<u64>>,
    ) -> Result<(), Failure> {
        let request = Request {
            operation,
            key,
            range,
        };
        let obstacle = (self.choose)(&request);
        match obstacle {
            None => Ok(()),
            Some(Obstacle::Error(kind)) => Err(Failure::new(kind, "an obstacle")),
            Some(Obstacle::Hang) => std::future::pending().await,
        }
    }
}

#[async_trait]
impl Backend for Obstructed {
    fn name(&self) -> &str {
        self.store.name()
    }

    async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), Failure> {
        self.pass(Operation::Put, key, None).await?;
        self.store.put(key, chunks).await
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Failure> {
        self.pass(Operation::Get, key, None).await?;
        self.store.get(key, max_bytes).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        self.pass(Operation::Get, key, Some(range.clone())).await?;
        self.store.get_range(key, range).await
    }

    async fn list(&self, prefix: &str, start_after: &str, limit: usize) -> Result<Page, Failure> {
        self.pass(Operation::List, prefix, None).await?;
        self.store.list(prefix, start_after, limit).await
    }

    async fn delete(&self, keys: &[String]) -> Result<(), Failure> {
        self.pass(Operation::Delete, &keys[0], None).await?;
        self.store.delete(keys).await
    }
}
