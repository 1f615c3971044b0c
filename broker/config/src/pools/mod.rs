//! The sizes of a node's pools of threads and memory, computed from its cores, its memory and its
//! settings. Nothing here does I/O, and no other code looks at the size of the machine.
//!
//! Each pool has a standard size, for machines with up to 8 cores and at least 2 GiB. With less
//! memory the pools shrink in proportion, so that together they take at most half of it. The rest
//! is for connections, partitions, groups and the page cache. With more cores they grow, if there
//! are 2 GiB for each core.

mod limits;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

use chronik_core::log::MAX_CONCURRENT_DECOMPRESSED_BYTES;
use chronik_core::stream::links::frame::MAX_LIVE_LANES;

use self::limits::LimitSettings;
pub use self::limits::StateLimits;
use super::ConfigLayers;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// A node does not start with less memory, because an idle one needs most of this.
const MIN_MEMORY_BYTES: u64 = 32 * MIB;
/// Pools do not shrink further with less memory than this.
const SMALL_MEMORY_BYTES: u64 = 128 * MIB;
/// With this much memory the pools have their standard sizes.
const STANDARD_MEMORY_BYTES: u64 = 2 * GIB;
/// The standard sizes are for the lower number of cores, and pools grow up to the higher one.
const GROWTH_CORES: RangeInclusive<u64> = 8..=32;
/// A core makes the pools grow only if there is this much memory for it.
const GROWTH_BYTES_PER_CORE: u64 = 2 * GIB;

/// The most threads of a pool that computes, unless a setting asks for more. The disks and the
/// network are the limit before so many are busy.
const MAX_BUSY_THREADS: usize = 16;
/// Each thread has a heap and buffers of its own, so a pool gets one for this much memory.
const BYTES_PER_BUSY_THREAD: u64 = 128 * MIB;
/// The transaction coordinator does little work for a request, so a few threads are enough.
const MAX_TRANSACTION_THREADS: usize = 4;
/// With fewer, the links have no thread of their own.
const BUSY_THREADS_FOR_LINK_THREAD: usize = 4;

/// The most threads for blocking work in the process. They start on demand, and each kind of
/// frequent work has a lower limit of its own. So work that waits for a stalled disk leaves threads
/// to all other work.
pub const MAX_BLOCKING_THREADS: usize = 512;
/// The bytes that a coordinator reads at once when it loads a partition. `offsets.load.buffer.size`
/// in Kafka.
pub const COORDINATOR_LOAD_BYTES: usize = 5 << 20;
/// The number of followers whose queues are expected to be full at the same time. A queue only
/// fills while its follower is slower than the producers.
const SLOW_FOLLOWERS: usize = 4;

// What settings can ask for. Other values count as the nearest of these, because earlier releases
// accepted them.
const NETWORK_THREADS: RangeInclusive<u64> = 1..=64;
const IO_THREADS: RangeInclusive<u64> = 1..=128;
const RECOVERY_THREADS: RangeInclusive<u64> = 1..=64;
const LIVE_LANES: RangeInclusive<u64> = 1..=MAX_LIVE_LANES as u64;
const REQUEST_BYTES: RangeInclusive<u64> = MIB..=u32::MAX as u64;

/// The cores and the memory that a node may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resources {
    pub cores: usize,
    pub memory_bytes: u64,
}

impl Default for Resources {
    /// An ordinary machine, on which all pools have their standard sizes.
    fn default() -> Self {
        Self {
            cores: 2,
            memory_bytes: 8 * GIB,
        }
    }
}

impl Resources {
    /// Fails if a node cannot run with these resources.
    pub fn check(self) -> Result<(), String> {
        if self.memory_bytes >= MIN_MEMORY_BYTES {
            return Ok(());
        }
        Err(format!(
            "the node may use only {} MiB of memory, and cannot run in less than {} MiB: raise the \
             memory limit of its container or cgroup, or chronik.memory.bytes, to at least {} MiB",
            self.memory_bytes / MIB,
            MIN_MEMORY_BYTES / MIB,
            SMALL_MEMORY_BYTES / MIB
        ))
    }

    /// The number of threads of a pool that computes.
    fn busy_threads(self) -> usize {
        let by_memory = (self.memory_bytes / BYTES_PER_BUSY_THREAD).max(2);
        self.cores
            .min(to_usize(by_memory))
            .clamp(1, MAX_BUSY_THREADS)
    }

    /// The number of cores that the pools grow for.
    fn growth_cores(self) -> u64 {
        (self.cores as u64)
            .min(self.memory_bytes / GROWTH_BYTES_PER_CORE)
            .clamp(*GROWTH_CORES.start(), *GROWTH_CORES.end())
    }

    /// The memory that the pools are sized for.
    fn sizing_bytes(self) -> u64 {
        self.memory_bytes.max(SMALL_MEMORY_BYTES)
    }

    /// A standard size, or less with little memory.
    fn shrunk(self, standard: u64) -> u64 {
        standard * self.sizing_bytes().min(STANDARD_MEMORY_BYTES) / STANDARD_MEMORY_BYTES
    }

    /// A standard size, or less with little memory, or more on a large machine.
    fn scaled(self, standard: u64) -> u64 {
        self.shrunk(standard) * self.growth_cores() / GROWTH_CORES.start()
    }
}

/// The settings that decide the size of a pool. `None` leaves it to the machine: Kafka's default
/// does not apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolSettings {
    /// `num.network.threads`.
    network_threads: Option<u64>,
    /// `num.io.threads`.
    io_threads: Option<u64>,
    /// `num.recovery.threads.per.data.dir`.
    recovery_threads: Option<u64>,
    /// `num.replica.fetchers`.
    live_lanes: Option<u64>,
    /// `queued.max.request.bytes`.
    request_bytes: Option<u64>,
    /// `socket.request.max.bytes`.
    max_request_bytes: u64,
    /// `chronik.response.memory.bytes`.
    response_bytes: Option<usize>,
    /// `log.cleaner.dedupe.buffer.size`.
    compaction_bytes: Option<u64>,
    /// Whether `chronik.remote.url` is set.
    has_store: bool,
    /// `chronik.remote.memory.bytes`.
    remote_bytes: Option<usize>,
    limits: LimitSettings,
}

impl PoolSettings {
    /// Reads Kafka's settings from `layers`. `response_bytes` is `chronik.response.memory.bytes`.
    pub fn new(layers: &ConfigLayers, response_bytes: Option<usize>) -> Self {
        let broker = layers.broker_config();
        let given = |name, value: i64| layers.is_set(name).then_some(value.max(0) as u64);
        Self {
            network_threads: given("num.network.threads", broker.num_network_threads.into()),
            io_threads: given("num.io.threads", broker.num_io_threads.into()),
            recovery_threads: given(
                "num.recovery.threads.per.data.dir",
                broker.num_recovery_threads_per_data_dir.into(),
            ),
            live_lanes: given("num.replica.fetchers", broker.num_replica_fetchers.into()),
            // In Kafka, 0 and less mean that there is no limit.
            request_bytes: given("queued.max.request.bytes", broker.queued_max_request_bytes)
                .filter(|bytes| *bytes > 0),
            max_request_bytes: broker.socket_request_max_bytes.max(0) as u64,
            response_bytes,
            compaction_bytes: given(
                "log.cleaner.dedupe.buffer.size",
                broker.log_cleaner_dedupe_buffer_size,
            ),
            has_store: layers.has_store(),
            remote_bytes: None,
            limits: LimitSettings::new(layers),
        }
    }

    pub(super) fn with_remote_bytes(self, remote_bytes: Option<usize>) -> Self {
        Self {
            remote_bytes,
            ..self
        }
    }
}

/// The sizes of all pools of a node. Memory is only allocated while it is in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolSizes {
    /// What the sizes were computed from.
    pub resources: Resources,
    /// Event loops for client connections.
    pub network_threads: usize,
    /// Workers of the main runtime: the group and share coordinators, gRPC and HTTP.
    pub runtime_threads: usize,
    /// Event loops for the shards of the transaction coordinator.
    pub transaction_threads: usize,
    /// Event loops for the links to leaders and followers.
    pub link_threads: usize,
    /// Connections that carry new records to each follower.
    pub live_lanes: usize,
    /// Threads that share a large commit round, in each data directory.
    pub wal_round_threads: usize,
    /// Concurrent reads for consumers that wait for the disk.
    pub disk_read_threads: usize,
    /// Concurrent long computations, such as the decompression of large batches.
    pub compute_threads: usize,
    /// Concurrent hashing of passwords. Any client can cause it, so it gets half of the cores.
    pub password_threads: usize,
    /// Concurrent reads of coordinators that load their partitions.
    pub coordinator_load_threads: usize,
    /// Threads that open and recover the logs of one data directory at the start.
    pub recovery_threads: usize,
    /// Requests that are being received or handled.
    pub request_bytes: usize,
    /// The same for large requests. One that exceeds this waits until it is the only one.
    pub large_request_bytes: usize,
    /// Records in responses that are not sent yet.
    pub response_bytes: usize,
    /// Appends that wait for their commit, in all data directories together.
    pub wal_queue_bytes: usize,
    /// Appends that are in the journal and not yet in their segments, in all data directories
    /// together.
    pub wal_deferred_bytes: usize,
    /// New records that wait to be sent, for each follower.
    pub follower_queue_bytes: usize,
    /// The offset maps of all compactions.
    pub compaction_bytes: usize,
    /// Uploads to the object store and reads from it, half each. 0 if the node has no store, so it is
    /// not among [`Self::bytes`].
    pub remote_bytes: usize,
    /// What is read ahead of sequential readers. It is in the page cache, so it is not among
    /// [`Self::bytes`]; but pages that are evicted before their use are read twice.
    pub read_ahead_bytes: u64,
    /// For what clients make the node hold outside of the pools.
    pub limits: StateLimits,
    /// Settings that were not followed, and sizes that endanger the node. For the log.
    pub warnings: Vec<String>,
}

impl PoolSizes {
    pub fn new(resources: Resources, settings: &PoolSettings) -> Self {
        let mut warnings = Vec::new();
        let mut size = |name: &str, given: Option<u64>, range: RangeInclusive<u64>, default| {
            let Some(given) = given else {
                return to_usize(default);
            };
            let (min, max) = range.into_inner();
            let used = given.clamp(min, max);
            if used != given {
                warnings.push(format!(
                    "{name}={given} counts as {used}, because the range is {min} to {max}"
                ));
            }
            to_usize(used)
        };
        let busy_threads = resources.busy_threads();
        // A link does less for a record than a network thread, and fewer links make larger rounds.
        let link_threads = (busy_threads / 2).saturating_sub(1).max(1);
        let scaled = |standard| to_usize(resources.scaled(standard));
        let memory_bytes = resources.sizing_bytes();
        let mut sizes = Self {
            resources,
            network_threads: size(
                "num.network.threads",
                settings.network_threads,
                NETWORK_THREADS,
                busy_threads as u64,
            ),
            runtime_threads: busy_threads,
            transaction_threads: busy_threads.min(MAX_TRANSACTION_THREADS),
            link_threads,
            live_lanes: size(
                "num.replica.fetchers",
                settings.live_lanes,
                LIVE_LANES,
                link_threads as u64,
            ),
            wal_round_threads: (busy_threads / 2).max(1),
            // These threads mostly wait. Eight keep an NVMe disk busy.
            disk_read_threads: size(
                "num.io.threads",
                settings.io_threads,
                IO_THREADS,
                resources.growth_cores(),
            ),
            compute_threads: busy_threads,
            password_threads: (busy_threads / 2).max(1),
            coordinator_load_threads: to_usize(resources.shrunk(8)).max(2),
            recovery_threads: size(
                "num.recovery.threads.per.data.dir",
                settings.recovery_threads,
                RECOVERY_THREADS,
                resources.growth_cores(),
            ),
            request_bytes: size(
                "queued.max.request.bytes",
                settings.request_bytes,
                REQUEST_BYTES,
                resources.scaled(128 * MIB),
            ),
            large_request_bytes: to_usize(settings.max_request_bytes.min(memory_bytes / 16)),
            response_bytes: settings.response_bytes.unwrap_or(scaled(128 * MIB)),
            wal_queue_bytes: scaled(64 * MIB),
            // It does not grow, because the WAL sets aside as much space on the disk.
            wal_deferred_bytes: to_usize(resources.shrunk(32 * MIB)),
            follower_queue_bytes: scaled(32 * MIB),
            // It shrinks later than the others, because a smaller map costs more passes over a log.
            compaction_bytes: to_usize(match settings.compaction_bytes {
                Some(given) => given.min(memory_bytes / 4),
                None => (128 * MIB).min(memory_bytes / 8),
            }),
            remote_bytes: match settings.remote_bytes {
                Some(given) => given,
                None if settings.has_store => to_usize(resources.shrunk(256 * MIB)),
                None => 0,
            },
            read_ahead_bytes: (memory_bytes / 16).min(256 * MIB),
            limits: StateLimits::new(memory_bytes, settings.limits),
            warnings,
        };
        sizes.warnings.extend(sizes.memory_warning());
        sizes
    }

    /// Whether the link thread of a node in a cluster is also its first network thread. A small machine
    /// has no core for it, and would spend much of its time switching between the two.
    pub fn shares_link_thread(&self) -> bool {
        self.resources.busy_threads() < BUSY_THREADS_FOR_LINK_THREAD
    }

    /// The name and the number of threads of each pool.
    pub fn threads(&self) -> [(&'static str, usize); 10] {
        [
            ("network", self.network_threads),
            ("runtime", self.runtime_threads),
            ("transaction", self.transaction_threads),
            ("link", self.link_threads),
            ("wal_round", self.wal_round_threads),
            ("disk_read", self.disk_read_threads),
            ("compute", self.compute_threads),
            ("password", self.password_threads),
            ("coordinator_load", self.coordinator_load_threads),
            ("recovery", self.recovery_threads),
        ]
    }

    /// The name and the bytes of each pool of memory.
    pub fn bytes(&self) -> [(&'static str, usize); 7] {
        [
            ("request", self.request_bytes),
            ("large_request", self.large_request_bytes),
            ("response", self.response_bytes),
            ("wal_queue", self.wal_queue_bytes),
            ("wal_deferred", self.wal_deferred_bytes),
            ("follower_queue", self.follower_queue_bytes),
            ("compaction", self.compaction_bytes),
        ]
    }

    /// The memory of all pools when they are full, with the buffers of their threads.
    pub fn total_bytes(&self) -> u64 {
        let others = [
            (SLOW_FOLLOWERS - 1) * self.follower_queue_bytes,
            self.compute_threads * MAX_CONCURRENT_DECOMPRESSED_BYTES,
            self.coordinator_load_threads * COORDINATOR_LOAD_BYTES,
            self.remote_bytes,
        ];
        let pools = self.bytes().map(|(_, bytes)| bytes);
        pools.iter().chain(&others).map(|it| *it as u64).sum()
    }

    fn memory_warning(&self) -> Option<String> {
        let (memory, total) = (self.resources.memory_bytes, self.total_bytes());
        if memory < SMALL_MEMORY_BYTES {
            Some(format!(
                "the node may use only {} MiB of memory, and can be killed under load: raise its \
                 memory limit to at least {} MiB",
                memory / MIB,
                SMALL_MEMORY_BYTES / MIB
            ))
        } else if total > memory / 4 * 3 {
            Some(format!(
                "the pools can take {} MiB of the {} MiB that the node may use, so it can be killed \
                 under load: raise its memory limit, or lower queued.max.request.bytes, \
                 chronik.response.memory.bytes, chronik.remote.memory.bytes or \
                 log.cleaner.dedupe.buffer.size",
                total / MIB,
                memory / MIB
            ))
        } else {
            None
        }
    }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
