//! Measures the traffic of each replica over a sliding window, for balancing.
//!
//! Requests only add to their log's counters. The meter collects those a few times in each window.
//!
//! It counts what clients send to and get from this node. So the rate of a partition is the sum over
//! all nodes, and that sum does not change when the leader moves. For the same reason a replica that
//! is gone stays here until its traffic has left the window.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_base::io::clock::Clock;
use parking_lot::Mutex;

use super::ReplicaManager;
use crate::log::ClientBytes;
use crate::metadata::balance::DiskSpace;

const SAMPLES_PER_WINDOW: u32 = 20;

/// The size and the traffic of a replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaLoad {
    /// `None` if the node no longer has the replica.
    pub bytes: Option<u64>,
    /// The bytes per second from producers, and to consumers.
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// The load of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadReport {
    pub replicas: HashMap<TopicPartition, ReplicaLoad>,
    /// The sum over the data directories that work. `None` if it is unknown.
    pub space: Option<DiskSpace>,
    /// How much longer the node must run until the rates cover a whole window.
    pub warm_up: Duration,
}

/// Reports the load of this node.
pub trait LoadSource: Send + Sync + 'static {
    fn report(&self) -> LoadReport;
}

pub struct LoadMeter {
    replicas: Arc<ReplicaManager>,
    clock: Arc<dyn Clock>,
    history: Mutex<TrafficHistory>,
}

impl LoadMeter {
    pub fn new(replicas: Arc<ReplicaManager>, clock: Arc<dyn Clock>, window: Duration) -> Self {
        Self {
            replicas,
            history: Mutex::new(TrafficHistory::new(window, clock.monotonic())),
            clock,
        }
    }

    /// Takes samples for ever.
    pub async fn run(&self) {
        let interval = self.history.lock().window / SAMPLES_PER_WINDOW;
        loop {
            tokio::time::sleep(interval).await;
            let mut history = self.history.lock();
            history.collect(self.counters());
            history.sample(self.clock.monotonic());
        }
    }

    fn counters(&self) -> impl Iterator<Item = (TopicPartition, Arc<ClientBytes>)> {
        let replicas = self.replicas.all().into_iter();
        replicas.map(|replica| (replica.id(), Arc::clone(replica.log().client_bytes())))
    }

    /// Replicas that have just moved away count as free space, though their files are deleted only
    /// after a delay. Otherwise the next plan would relieve the same disk again.
    fn space(&self) -> Option<DiskSpace> {
        let (mut capacity, mut free) = (0, 0);
        for dir in self.replicas.logs.dirs() {
            if let (Some(space), Some(logs)) = (dir.space(), dir.logs()) {
                capacity += space.total_bytes;
                free += (space.free_bytes + logs.deleted_log_bytes()).min(space.total_bytes);
            }
        }
        (capacity > 0).then_some(DiskSpace { capacity, free })
    }
}

impl LoadSource for LoadMeter {
    fn report(&self) -> LoadReport {
        let mut report = {
            let mut history = self.history.lock();
            history.collect(self.counters());
            history.rates(self.clock.monotonic())
        };
        for replica in self.replicas.all() {
            let load = report.replicas.entry(replica.id()).or_default();
            load.bytes = Some(replica.log().size_bytes());
        }
        report.space = self.space();
        report
    }
}

/// The bytes in and out of the replicas at recent times.
struct TrafficHistory {
    window: Duration,
    started: Duration,
    /// The times of the samples. Only the first may be older than the window at the last one.
    times: VecDeque<Duration>,
    replicas: HashMap<TopicPartition, ReplicaHistory>,
}

#[derive(Default)]
struct ReplicaHistory {
    counters: Arc<ClientBytes>,
    total: [u64; 2],
    /// The totals at the last samples. At earlier ones they were 0. Empty while there is no traffic.
    samples: VecDeque<[u64; 2]>,
}

impl ReplicaHistory {
    fn collect(&mut self) {
        for (total, bytes) in self.total.iter_mut().zip(self.counters.take()) {
            *total += bytes;
        }
    }
}

impl TrafficHistory {
    fn new(window: Duration, now: Duration) -> Self {
        Self {
            window,
            started: now,
            times: VecDeque::from([now]),
            replicas: HashMap::new(),
        }
    }

    /// Adds up the counters of the current logs, and of the former ones.
    fn collect(&mut self, logs: impl Iterator<Item = (TopicPartition, Arc<ClientBytes>)>) {
        for replica in self.replicas.values_mut() {
            replica.collect();
        }
        for (id, counters) in logs {
            let replica = self.replicas.entry(id).or_default();
            if !Arc::ptr_eq(&replica.counters, &counters) {
                replica.counters = counters;
                replica.collect();
            }
        }
    }

    fn sample(&mut self, now: Duration) {
        self.times.push_back(now);
        while self.times[1] + self.window <= now {
            self.times.pop_front();
        }
        let count = self.times.len();
        self.replicas.retain(|_, replica| {
            if replica.total != [0; 2] {
                replica.samples.push_back(replica.total);
                let outdated = replica.samples.len().saturating_sub(count);
                replica.samples.drain(..outdated);
            }
            if replica.samples.len() == count && replica.samples[0] == replica.total {
                (replica.total, replica.samples) = Default::default();
            }
            let has_log = Arc::strong_count(&replica.counters) > 1;
            has_log || replica.total != [0; 2]
        });
    }

    /// The rates in the window that ends now. Its beginning is interpolated between two samples, so
    /// that it is the same on all nodes, whenever each takes its samples.
    fn rates(&self, now: Duration) -> LoadReport {
        let from = now.saturating_sub(self.window).max(self.times[0]);
        let before = self.times.partition_point(|time| *time <= from) - 1;
        let next_time = self.times.get(before + 1).copied().unwrap_or(now);
        let seconds = |from: Duration, to: Duration| to.saturating_sub(from).as_secs_f64();
        let part =
            seconds(self.times[before], from) / seconds(self.times[before], next_time).max(1e-9);
        let rates = |replica: &ReplicaHistory| {
            let total_at = |sample: usize| {
                let own = (sample + replica.samples.len()).checked_sub(self.times.len());
                own.map_or([0; 2], |own| {
                    *replica.samples.get(own).unwrap_or(&replica.total)
                })
            };
            let (older, newer) = (total_at(before), total_at(before + 1));
            let [bytes_in, bytes_out] = [0, 1].map(|it| {
                let earlier = part * (newer[it] - older[it]) as f64;
                let bytes = (replica.total[it] - older[it]) as f64 - earlier;
                (bytes / seconds(from, now).max(1e-3)).round() as u64
            });
            ReplicaLoad {
                bytes: None,
                bytes_in,
                bytes_out,
            }
        };
        let busy = self.replicas.iter().filter(|(_, it)| it.total != [0; 2]);
        LoadReport {
            replicas: busy.map(|(id, replica)| (*id, rates(replica))).collect(),
            space: None,
            warm_up: (self.started + self.window).saturating_sub(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{PartitionIndex, TopicId};

    use super::*;

    const WINDOW: u64 = 100;

    /// A node that samples every five seconds, `phase` seconds after the full ones.
    struct Meter {
        history: TrafficHistory,
        log: Option<Arc<ClientBytes>>,
        phase: u64,
    }

    impl Meter {
        fn new(phase: u64) -> Self {
            Self {
                history: TrafficHistory::new(Duration::from_secs(WINDOW), Duration::ZERO),
                log: Some(Arc::default()),
                phase,
            }
        }

        /// Ends a second in which so many bytes came in, and twice as many went out.
        fn pass(&mut self, second: u64, bytes: u64) -> (u64, u64) {
            let id = TopicPartition {
                topic: TopicId::from_bytes([1; 16]).expect("not zero"),
                partition: PartitionIndex::FIRST,
            };
            if let Some(log) = &self.log {
                log.add_in(bytes);
                log.add_out(2 * bytes);
            }
            let now = Duration::from_secs(second);
            self.history
                .collect(self.log.iter().map(|it| (id, Arc::clone(it))));
            if second % 5 == self.phase {
                self.history.sample(now);
            }
            let rates = self.history.rates(now).replicas;
            rates
                .get(&id)
                .map_or((0, 0), |it| (it.bytes_in, it.bytes_out))
        }
    }

    #[test]
    fn a_steady_rate_is_exact_from_the_start_and_across_a_new_log() {
        let mut meter = Meter::new(2);
        for second in 1..=3 * WINDOW {
            if second == 133 {
                meter.log = Some(Arc::default());
            }
            assert_eq!(meter.pass(second, 1000), (1000, 2000), "at {second} s");
            let warm_up = meter.history.rates(Duration::from_secs(second)).warm_up;
            assert_eq!(warm_up.as_secs(), WINDOW.saturating_sub(second));
            assert!(meter.history.times.len() <= 22);
        }
    }

    #[test]
    fn a_burst_is_spread_over_the_window_and_then_forgotten() {
        let mut meter = Meter::new(0);
        let rates: Vec<u64> = (1..=400)
            .map(|second| {
                meter
                    .pass(second, 50_000 * u64::from(second % 200 == 150))
                    .0
            })
            .collect();
        let at = |second: usize| rates[second - 1];
        assert_eq!(
            [149, 150, 245, 250, 349, 350].map(at),
            [0, 500, 500, 0, 0, 500]
        );
    }

    #[test]
    fn the_sum_of_two_nodes_stays_when_the_replica_moves_from_one_to_the_other() {
        let (mut old, mut new) = (Meter::new(1), Meter::new(4));
        for second in 1..=4 * WINDOW {
            let has_moved = second > 152;
            if has_moved {
                old.log = None;
            }
            let sum = old.pass(second, 1000).0 + new.pass(second, 1000 * u64::from(has_moved)).0;
            assert!(sum.abs_diff(1000) <= 20, "{sum} at {second} s");
        }
        assert!(old.history.replicas.is_empty());
    }
}
