//! Makes sure that requests reach the intended store (rule 28 in `docs/internals/object-storage.md`).
//!
//! A URL may lead elsewhere for a while: to the empty directory below a volume that is not mounted, or to
//! a bucket that was replaced. Such a place accepts puts, and answers that objects don't exist.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::{ErrorKind, Failure, Operation, Store, StoreError};

/// The least time between two verifications. The requests that end within it share one.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// A request needs no verification before it if the store was seen this recently.
const RECENT: Duration = Duration::from_millis(500);
/// A store that was not seen for longer may have been away, and have come back.
pub(super) const MAX_UNSEEN: Duration = Duration::from_secs(1);

/// Tells the intended store from any other.
#[async_trait]
pub(crate) trait Identity: Send + Sync + 'static {
    /// Fails with [`ErrorKind::WrongStore`] if the URL leads to another one now.
    async fn verify(&self) -> Result<(), Failure>;
}

/// Results in the time at which it began.
type Verification = BoxFuture<'static, Result<Instant, Failure>>;

/// The verifications that the clones of a store share.
pub(super) struct Verifier {
    identity: Arc<dyn Identity>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The verification that has not begun yet. Any of its callers drives it, and none holds a lock: one
    /// that reads ahead may not be polled for a long time.
    next: Option<WeakShared<Verification>>,
    last_began: Option<Instant>,
    /// When the last request began that found an object of the intended store.
    seen: Option<Instant>,
}

impl Verifier {
    /// A verification that begins after this call.
    fn verify(self: &Arc<Self>) -> Shared<Verification> {
        let mut state = self.state.lock();
        if let Some(next) = state.next.as_ref().and_then(WeakShared::upgrade) {
            return next;
        }
        let due = state.last_began.map(|it| it + MIN_INTERVAL);
        let next = Arc::clone(self).verify_at(due).boxed().shared();
        state.next = next.downgrade();
        next
    }

    async fn verify_at(self: Arc<Self>, due: Option<Instant>) -> Result<Instant, Failure> {
        if let Some(due) = due.filter(|it| *it > Instant::now()) {
            sleep_until(due).await;
        }
        let began = Instant::now();
        {
            let mut state = self.state.lock();
            (state.next, state.last_began) = (None, Some(began));
        }
        let result = self.identity.verify().await;
        match result {
            Ok(()) => self.note_seen(began),
            Err(_) => self.state.lock().seen = None,
        }
        result.map(|()| began)
    }

    fn note_seen(&self, time: Instant) {
        let mut state = self.state.lock();
        state.seen = state.seen.max(Some(time));
    }
}

impl Store {
    /// The same store, in which a put, a listing or a deletion succeeds, and an object counts as missing,
    /// only if the request has reached the place with this identity.
    pub(crate) fn with_identity(&self, identity: Arc<dyn Identity>) -> Self {
        let state = Mutex::default();
        Self {
            verifier: Some(Arc::new(Verifier { identity, state })),
            ..self.clone()
        }
    }

    /// The same store, whatever its URL leads to.
    pub(crate) fn without_identity(&self) -> Self {
        Self {
            verifier: None,
            ..self.clone()
        }
    }

    /// Verifies the store before a request, unless it was seen a moment ago. Returns when it was seen.
    pub(super) async fn verify_before(
        &self,
        operation: Operation,
        key: &str,
    ) -> Result<Option<Instant>, StoreError> {
        let Some(verifier) = &self.verifier else {
            return Ok(None);
        };
        let seen = verifier.state.lock().seen;
        match seen.filter(|it| it.elapsed() <= RECENT) {
            None => self.verify(operation, key).await,
            recent => Ok(recent),
        }
    }

    /// Verifies the store now, for this request. Returns when that began.
    pub(super) async fn verify(
        &self,
        operation: Operation,
        key: &str,
    ) -> Result<Option<Instant>, StoreError> {
        let Some(verifier) = &self.verifier else {
            return Ok(None);
        };
        let verified = verifier.verify().await;
        verified
            .map(Some)
            .map_err(|failure| self.error(operation, key, failure))
    }

    /// Fails unless the store has an object that was just put, and is not empty.
    pub(super) async fn read_back(&self, key: &str) -> Result<(), StoreError> {
        let request = || self.backend.get_range(key, 0..1);
        match self.with_retries(Operation::Get, key, request).await {
            Err(error) if error.kind == ErrorKind::NotFound => {
                let reason = "the put succeeded, but the store does not have the object";
                let failure = Failure::new(ErrorKind::WrongStore, reason);
                Err(self.error(Operation::Put, key, failure))
            }
            read => read.map(drop),
        }
    }

    /// Downloads something. An object that is found needs no verification, because its key says whose it is.
    pub(super) async fn download<F: Future<Output = Result<Bytes, Failure>>>(
        &self,
        key: &str,
        request: impl Fn() -> F,
    ) -> Result<Bytes, StoreError> {
        let began = Instant::now();
        let result = self.with_retries(Operation::Get, key, &request).await;
        let bytes = match (&self.verifier, result) {
            (Some(verifier), Ok(bytes)) => {
                verifier.note_seen(began);
                bytes
            }
            (Some(_), Err(error)) if error.kind == ErrorKind::NotFound => {
                self.verify(Operation::Get, key).await?;
                // The store may have come back just before the verification.
                self.with_retries(Operation::Get, key, &request).await?
            }
            (_, result) => result?,
        };
        self.count_bytes(Operation::Get, bytes.len());
        Ok(bytes)
    }
}
