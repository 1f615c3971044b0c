//! Copies the records of the mirror partitions that this node leads (mirroring rules 1 to 11).
//!
//! Each mirror has a `copier`: one task that owns a `slot` for each partition, and a `link` to each
//! broker of the source. A partition goes round between three phases:
//!
//! 1. It **waits** for a leader at the source, a connection, the minimum ISR, or the end of a pause.
//! 2. It is **checked**: `comparison` decides whether the source's log continues the local one. It
//!    asks through `probes`, and `check` acts on its result.
//! 3. It is **fetched** in its link's `session`, and `delivery` appends what arrives. Each request
//!    names the leader epoch of the check, so it reads the log that was checked.
//!
//! Whatever goes wrong, the partition goes back to the first phase. `proposals` changes the metadata.
//! `batches`, `comparison`, `lag`, `session` and `throttle` do no I/O.

mod batches;
mod check;
mod comparison;
mod copier;
mod delivery;
mod lag;
mod link;
mod probes;
mod proposals;
mod session;
mod slot;
mod throttle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::io::backoff::Backoff;
use chronik_base::io::propagate_panic;
use chronik_client::ClientError;
use chronik_core::log::ReadError;
use chronik_core::metadata::Image;
use chronik_core::stream::PartitionError;
use parking_lot::Mutex;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use self::copier::Copier;
pub(crate) use self::probes::local_batch;
use self::slot::Slots;
use self::throttle::Throttle;
use crate::MirrorContext;
use crate::source::SourceError;

#[derive(Debug, Clone)]
pub struct FetcherOptions {
    /// How long the source may hold a fetch back. A new partition waits no longer for its first.
    pub max_wait: Duration,
    /// The shortest time between two fetches from a broker that has little to send.
    pub min_interval: Duration,
    /// The most bytes in a response, and those of one partition in it. One batch may be larger.
    pub max_bytes: usize,
    pub partition_max_bytes: usize,
    /// From this number of partitions on, a broker is asked for a fetch session.
    pub min_session_partitions: usize,
    /// How often the leaders are looked up while nothing fails.
    pub metadata_interval: Duration,
    /// How long a lookup waits for one broker before it asks another.
    pub metadata_timeout: Duration,
    /// The time limit of connecting, of a fetch, and of a partition's check.
    pub request_timeout: Duration,
    /// How long a response waits for room in the WAL, before the rest of it is dropped.
    pub admission_timeout: Duration,
    pub backoff: Backoff,
    /// Counts instead of a shorter `delete.retention.ms` (mirroring rule 6). Otherwise a topic with
    /// the value 0 could never be copied.
    pub min_delete_retention: Duration,
}

impl Default for FetcherOptions {
    fn default() -> Self {
        Self {
            max_wait: Duration::from_millis(500),
            min_interval: Duration::from_millis(5),
            max_bytes: 16 << 20,
            partition_max_bytes: 4 << 20,
            min_session_partitions: 8,
            metadata_interval: Duration::from_secs(3),
            metadata_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(30),
            admission_timeout: Duration::from_secs(2),
            backoff: Backoff {
                min: Duration::from_millis(50),
                max: Duration::from_secs(3),
            },
            // Kafka purges a tombstone in a later pass of its cleaner, which pauses this long.
            min_delete_retention: Duration::from_secs(15),
        }
    }
}

/// What a mirror partition's leader knows of its copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStatus {
    /// The source's high watermark in its last response. `None` before the first, like the lags.
    pub source_end: Option<Offset>,
    pub lag_records: Option<u64>,
    /// The time since the source first reported an offset that is not committed here. It also grows
    /// while the source does not answer.
    pub lag: Option<Duration>,
    /// Whether the lag is above half of the topic's retention (mirroring rule 9).
    pub is_near_retention: bool,
    /// The last error, if several attempts in a row have failed.
    pub error: Option<String>,
}

/// Counts since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FetcherTotals {
    /// The appended bytes, and their offsets.
    pub bytes: u64,
    pub records: u64,
    pub fetches: u64,
    /// How often a partition had to pause because of an error.
    pub errors: u64,
}

/// Why a partition pauses and begins again. The text is for users.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RetryReason(String);

impl RetryReason {
    fn new(why: impl ToString) -> Self {
        Self(why.to_string())
    }
}

impl From<SourceError> for RetryReason {
    fn from(error: SourceError) -> Self {
        Self::new(error)
    }
}

impl From<ClientError> for RetryReason {
    fn from(error: ClientError) -> Self {
        SourceError::from(error).into()
    }
}

impl From<PartitionError> for RetryReason {
    fn from(error: PartitionError) -> Self {
        Self(format!("can't write to the local log: {error}"))
    }
}

impl From<ReadError> for RetryReason {
    fn from(error: ReadError) -> Self {
        Self(format!("can't read the local log: {error}"))
    }
}

/// What the copiers of a node share.
struct Shared {
    context: MirrorContext,
    options: FetcherOptions,
    throttle: Mutex<Throttle>,
    totals: Mutex<FetcherTotals>,
}

pub struct Fetcher {
    shared: Arc<Shared>,
    /// The partitions of each mirror that has a copier.
    slots: Mutex<BTreeMap<Arc<str>, Arc<Mutex<Slots>>>>,
}

impl Fetcher {
    pub fn new(context: MirrorContext, options: FetcherOptions) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::new(Shared {
                context,
                options,
                throttle: Mutex::default(),
                totals: Mutex::default(),
            }),
            slots: Mutex::default(),
        })
    }

    /// Copies until the future is dropped, or the metadata plane stops.
    pub async fn run(&self) {
        let mut images = self.shared.context.metadata.subscribe();
        let (mut tasks, mut copiers) = (JoinSet::new(), BTreeMap::new());
        let mut seen: Option<Arc<Image>> = None;
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            if seen.is_none_or(|seen| !image.has_same_mirrors(&seen)) {
                self.follow_mirrors(&image, &mut tasks, &mut copiers);
            }
            seen = Some(image);
            tokio::select! {
                biased;
                Some(ended) = tasks.join_next() => {
                    propagate_panic(ended);
                }
                changed = images.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }

    /// Runs a copier for each mirror that has mirror topics.
    fn follow_mirrors(
        &self,
        image: &Image,
        tasks: &mut JoinSet<()>,
        copiers: &mut BTreeMap<Arc<str>, AbortHandle>,
    ) {
        self.shared.context.sources.forget_deleted(image);
        let topics = image.mirror_topics().filter(|(_, it)| !it.is_stopped());
        let names: BTreeSet<&Arc<str>> = topics.map(|(_, topic)| &topic.mirror).collect();
        let mut slots = self.slots.lock();
        for (name, copier) in copiers.extract_if(.., |name, _| !names.contains(name)) {
            copier.abort();
            slots.remove(&name);
        }
        for name in names {
            copiers.entry(Arc::clone(name)).or_insert_with(|| {
                let own = Arc::default();
                slots.insert(Arc::clone(name), Arc::clone(&own));
                tasks.spawn(Copier::new(Arc::clone(&self.shared), Arc::clone(name)).run(own))
            });
        }
    }

    /// `None` unless this node leads the partition, and it belongs to a mirror topic.
    pub fn status(&self, id: &TopicPartition) -> Option<PartitionStatus> {
        let (now, options) = (Instant::now(), &self.shared.options);
        let mirrors = self.slots.lock();
        let mut mirrors = mirrors.values();
        mirrors.find_map(|slots| Some(slots.lock().get(id)?.status(now, options)))
    }

    /// The status of all partitions that have one.
    pub fn statuses(&self) -> BTreeMap<TopicPartition, PartitionStatus> {
        let (now, options) = (Instant::now(), &self.shared.options);
        let mut statuses = BTreeMap::new();
        for slots in self.slots.lock().values() {
            let slots = slots.lock();
            statuses.extend(slots.iter().map(|(id, it)| (*id, it.status(now, options))));
        }
        statuses
    }

    pub fn totals(&self) -> FetcherTotals {
        *self.shared.totals.lock()
    }
}
