//! A store in memory, with the faults of a real one. They come from a seed, and its time is Tokio's.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chronik_base::io::rng::Rng;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::{Backend, ErrorKind, Failure, ObjectInfo, Operation, Page, Store, StoreOptions};

/// What goes wrong. A rate is a share of the requests, from 0 to 1.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    /// A request takes between these two, half before its effect and half after it.
    pub min_delay: Duration,
    pub max_delay: Duration,
    /// A request fails without an effect.
    pub error_rate: f64,
    /// A put or a delete takes effect, and fails.
    pub lost_reply_rate: f64,
    /// A put or a delete fails or hangs, and takes effect up to `max_lateness` later.
    pub late_rate: f64,
    pub max_lateness: Duration,
    /// A get returns a flipped bit. The object stays whole.
    pub damage_rate: f64,
}

/// A change of the objects by a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Put(String),
    Delete(String),
}

enum Write {
    Put(String, Bytes),
    Delete(Vec<String>),
}

/// A simulated store. Clones share the objects and the faults.
#[derive(Clone)]
pub struct SimStore(Arc<Mutex<State>>);

struct State {
    rng: Rng,
    faults: Faults,
    is_down: bool,
    objects: BTreeMap<String, Bytes>,
    unreadable: BTreeMap<String, ErrorKind>,
    /// Requests that are still under way, with the time of their arrival, the earliest first. No task
    /// carries them, so that they outlive the process that has sent them.
    late: Vec<(Instant, Write)>,
    requests: [u64; Operation::ALL.len()],
    changes: Vec<Change>,
}

impl State {
    fn happens(&self, rate: f64) -> bool {
        const SCALE: u64 = 1_000_000;
        rate > 0.0 && (self.rng.below(SCALE) as f64) < rate * SCALE as f64
    }

    fn up_to(&self, max: Duration) -> Duration {
        Duration::from_micros(self.rng.below(max.as_micros() as u64 + 1))
    }

    fn apply(&mut self, write: Write) -> Result<(), Failure> {
        match write {
            Write::Put(key, _) if self.objects.contains_key(&key) => {
                return Err(Failure::already_exists());
            }
            Write::Put(key, bytes) => {
                self.objects.insert(key.clone(), bytes);
                self.changes.push(Change::Put(key));
            }
            Write::Delete(keys) => {
                for key in keys {
                    if self.objects.remove(&key).is_some() {
                        self.changes.push(Change::Delete(key));
                    }
                }
            }
        }
        Ok(())
    }

    fn apply_late(&mut self, count: usize) {
        let arrived: Vec<_> = self.late.drain(..count).collect();
        for (_, write) in arrived {
            // Nobody waits for the answer any more.
            drop(self.apply(write));
        }
    }

    fn objects_after<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a Bytes)> {
        let start = Bound::Excluded(after.max(prefix));
        let objects = self.objects.range::<str, _>((start, Bound::Unbounded));
        objects.take_while(move |(key, _)| key.starts_with(prefix))
    }

    fn read(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        if let Some(kind) = self.unreadable.get(key) {
            return Err(Failure::new(*kind, "simulated refusal"));
        }
        let object = self.objects.get(key).ok_or_else(Failure::not_found)?;
        if (object.len() as u64) < range.end {
            return Err(Failure::too_short(object.len() as u64, range.end));
        }
        let bytes = object.slice(range.start as usize..range.end as usize);
        if bytes.is_empty() || !self.happens(self.faults.damage_rate) {
            return Ok(bytes);
        }
        let mut damaged = bytes.to_vec();
        damaged[self.rng.below(bytes.len() as u64) as usize] ^= 1 << self.rng.below(8);
        Ok(damaged.into())
    }
}

impl SimStore {
    /// An empty store without faults or delays.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            rng: Rng::seeded(seed),
            faults: Faults::default(),
            is_down: false,
            objects: BTreeMap::new(),
            unreadable: BTreeMap::new(),
            late: Vec::new(),
            requests: [0; Operation::ALL.len()],
            changes: Vec::new(),
        })))
    }

    /// A handle with counters of its own.
    pub fn store(&self) -> Store {
        self.store_with(StoreOptions::default())
    }

    pub fn store_with(&self, options: StoreOptions) -> Store {
        Store::new(Arc::new(self.clone()), options)
    }

    pub fn set_faults(&self, faults: Faults) {
        self.state().faults = faults;
    }

    /// While the store is down, requests fail, or hang until their time-out.
    pub fn set_down(&self, is_down: bool) {
        self.state().is_down = is_down;
    }

    /// Gets of these keys fail, and of no others.
    pub fn set_unreadable(&self, keys: &[String], kind: ErrorKind) {
        self.state().unreadable = keys.iter().map(|key| (key.clone(), kind)).collect();
    }

    /// Lets the late puts and deletes that are still under way take effect now.
    pub fn settle(&self) {
        let mut state = self.state();
        let count = state.late.len();
        state.apply_late(count);
    }

    pub fn keys(&self, prefix: &str) -> Vec<String> {
        let state = self.state();
        let keys = state.objects.keys().filter(|key| key.starts_with(prefix));
        keys.cloned().collect()
    }

    pub fn object(&self, key: &str) -> Option<Bytes> {
        self.state().objects.get(key).cloned()
    }

    /// Creates or replaces an object. This is not among the [`Self::changes`].
    pub fn insert(&self, key: &str, bytes: Bytes) {
        self.state().objects.insert(key.to_owned(), bytes);
    }

    /// Returns whether the object was there. This is not among the [`Self::changes`].
    pub fn remove(&self, key: &str) -> bool {
        self.state().objects.remove(key).is_some()
    }

    /// Exchanges the objects of two stores, as if each one's URL led to the other.
    pub fn swap_objects(&self, other: &Self) {
        std::mem::swap(&mut self.state().objects, &mut other.state().objects);
    }

    /// The attempts of all handles.
    pub fn requests(&self, operation: Operation) -> u64 {
        self.state().requests[operation as usize]
    }

    /// The puts and deletes that have taken effect, in their order.
    pub fn changes(&self) -> Vec<Change> {
        self.state().changes.clone()
    }

    /// Likewise, without the first `count`.
    pub fn changes_after(&self, count: usize) -> Vec<Change> {
        self.state().changes[count..].to_vec()
    }

    /// An independent store with the same objects, and without faults.
    #[must_use]
    pub fn snapshot(&self) -> Self {
        let copy = Self::new(0);
        copy.state().objects = self.state().objects.clone();
        copy
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        let now = Instant::now();
        let arrived = state.late.partition_point(|(arrival, _)| *arrival <= now);
        state.apply_late(arrived);
        state
    }

    /// Runs `effect`, which returns `None` if its answer is lost, between the two halves of the delay.
    async fn request<T>(
        &self,
        operation: Operation,
        effect: impl FnOnce(&mut State) -> Option<Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let delay = {
            let mut state = self.state();
            state.requests[operation as usize] += 1;
            let spread = state
                .faults
                .max_delay
                .saturating_sub(state.faults.min_delay);
            state.faults.min_delay + state.up_to(spread)
        };
        pause(delay / 2).await;
        let answer = {
            let mut state = self.state();
            let answer = if state.is_down {
                None
            } else if state.happens(state.faults.error_rate) {
                Some(Err(Failure::transient("simulated error")))
            } else {
                effect(&mut state)
            };
            // Half of the requests without an answer learn that at once.
            answer.or_else(|| {
                let reset = Failure::transient("simulated reset of the connection");
                state.happens(0.5).then_some(Err(reset))
            })
        };
        pause(delay / 2).await;
        match answer {
            Some(answer) => answer,
            None => std::future::pending().await,
        }
    }

    async fn write(&self, operation: Operation, write: Write) -> Result<(), Failure> {
        self.request(operation, |state| {
            if state.happens(state.faults.late_rate) {
                let arrival = Instant::now() + state.up_to(state.faults.max_lateness);
                let position = state.late.partition_point(|(other, _)| *other <= arrival);
                state.late.insert(position, (arrival, write));
                return None;
            }
            let result = state.apply(write);
            if state.happens(state.faults.lost_reply_rate) {
                return Some(Err(Failure::transient("simulated loss of the answer")));
            }
            Some(result)
        })
        .await
    }
}

/// Without a delay, no time passes.
async fn pause(time: Duration) {
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}

#[async_trait]
impl Backend for SimStore {
    fn name(&self) -> &'static str {
        "sim://store"
    }

    async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), Failure> {
        let write = Write::Put(key.to_owned(), chunks.concat().into());
        self.write(Operation::Put, write).await
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Failure> {
        self.request(Operation::Get, |state| {
            Some(match state.objects.get(key).map_or(0, Bytes::len) as u64 {
                size if size > max_bytes => Err(Failure::too_long(max_bytes)),
                size => state.read(key, 0..size),
            })
        })
        .await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        self.request(Operation::Get, |state| Some(state.read(key, range)))
            .await
    }

    async fn list(&self, prefix: &str, start_after: &str, limit: usize) -> Result<Page, Failure> {
        self.request(Operation::List, |state| {
            let mut rest = state.objects_after(prefix, start_after);
            let info = |(key, bytes): (&String, &Bytes)| ObjectInfo {
                key: key.clone(),
                size: bytes.len() as u64,
            };
            Some(Ok(Page {
                objects: rest.by_ref().take(limit).map(info).collect(),
                has_more: rest.next().is_some(),
            }))
        })
        .await
    }

    async fn delete(&self, keys: &[String]) -> Result<(), Failure> {
        self.write(Operation::Delete, Write::Delete(keys.to_vec()))
            .await
    }
}
