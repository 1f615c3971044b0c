//! Runs in which the clock of one node is set forwards or backwards, by up to a year. This rule must
//! hold:
//! - No replica's log start passes a record that has not expired by the true time, unless an
//!   administrator has deleted it. `object_storage` checks that by itself.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::io::rng::Rng;
use chronik_core::log::{FetchIsolation, LogReadRequest};
use chronik_core::metadata::MetadataPlane as _;
use chronik_core::stream::Partition;
use tokio::time::{Instant, sleep, sleep_until};

use super::CHECK_INTERVAL;
use super::batches::parse_batches;
use super::clock::START_MS;
use super::cluster::Cluster;
use super::machine::Machine;
use super::scenario::{CleanupPolicy, Fault, Scenario};
use super::trace::note;

const DAY_MS: i64 = 86_400_000;
/// The first is too small to be doubted, and must not expire anything early either.
const ERRORS_MS: [i64; 5] = [60_000, DAY_MS / 12, 8 * DAY_MS, 30 * DAY_MS, 365 * DAY_MS];
/// `retention.ms` of the topics with retention, unless the kind of run has its own.
pub(super) const RETENTION_MS: u64 = 4_000;

impl Scenario {
    /// Gives a quarter of the runs a wrong clock. In those of [`Fault::ClockJump`] several are wrong, and
    /// may be the majority.
    pub(super) fn draw_wrong_clock(&mut self, seed: u64) {
        let is_drawn = Rng::seeded(seed ^ 0xc10c_c10c).below(4) == 0;
        self.has_wrong_clock = is_drawn && !self.faults.contains(&Fault::ClockJump);
    }

    /// Whether each time that a node writes down is about right.
    pub(super) fn has_right_clocks(&self) -> bool {
        !self.has_wrong_clock && !self.faults.contains(&Fault::ClockJump)
    }
}

/// Sets the clock of one node during the faults, and checks the log starts. Ends only with a violation.
pub(super) async fn run(cluster: &Arc<Cluster>) -> Result<Infallible, String> {
    if !cluster.env.scenario.has_wrong_clock {
        return std::future::pending().await;
    }
    let faults = async {
        set_clock(cluster).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        result = check_log_starts(cluster) => result,
        result = faults => result,
    }
}

async fn set_clock(cluster: &Cluster) {
    let (scenario, trace) = (&cluster.env.scenario, &cluster.env.trace);
    let rng = Rng::seeded(cluster.env.seed ^ 0x7137_c10c);
    let pause = |max_ms| Duration::from_millis(rng.below(max_ms));
    let end = Instant::now() + Duration::from_millis(scenario.fault_period_ms);
    sleep(pause(scenario.fault_period_ms / 2)).await;
    let machine = choose_machine(cluster, &rng);
    while Instant::now() < end {
        let sign = if rng.below(3) == 0 { -1 } else { 1 };
        let error_ms = sign * ERRORS_MS[rng.below(ERRORS_MS.len() as u64) as usize];
        note!(
            trace,
            "the clock of node {} is {error_ms} ms ahead",
            machine.id
        );
        machine.set_clock_offset(error_ms);
        trace.count("clocks set wrong", 1);
        // A sequence of faults decides by itself which nodes run.
        if rng.below(3) == 0 && scenario.fault_sequence.is_none() && machine.is_running() {
            machine.kill(false);
            machine.restart_in(rng.below(300));
            trace.count("starts with a wrong clock", 1);
        }
        let max_ms = [300, 3_000, 20_000][rng.below(3) as usize];
        sleep_until(end.min(Instant::now() + pause(max_ms))).await;
        note!(trace, "the clock of node {} is right", machine.id);
        machine.set_clock_offset(0);
        sleep(pause(2_000)).await;
    }
}

/// The controller, the leader of a partition, or any node.
fn choose_machine<'a>(cluster: &'a Cluster, rng: &Rng) -> &'a Arc<Machine> {
    let nodes = cluster.serving_nodes();
    let chosen = nodes.first().and_then(|node| match rng.below(3) {
        0 => node.raft.leader(),
        1 => {
            node.raft
                .image()
                .partition(&cluster.partitions().first()?.0)?
                .leader
        }
        _ => None,
    });
    let any = || rng.below(cluster.machines.len() as u64) as usize;
    &cluster.machines[chosen.map_or_else(any, |node| node.get() as usize)]
}

async fn check_log_starts(cluster: &Cluster) -> Result<Infallible, String> {
    let mut partitions: BTreeMap<TopicPartition, Timestamps> = BTreeMap::new();
    while cluster.env.scenario.store.is_none() {
        sleep(CHECK_INTERVAL).await;
        let now_ms = START_MS + cluster.env.trace.elapsed().as_millis() as i64;
        let mut with_retention = cluster.partitions();
        with_retention.retain(|(_, plan)| plan.cleanup == CleanupPolicy::Retention);
        for node in cluster.serving_nodes() {
            for (id, plan) in &with_retention {
                let Some(replica) = node.partitions.get(id) else {
                    continue;
                };
                let timestamps = partitions.entry(*id).or_default();
                timestamps.add_committed(&replica);
                let deleted_end = cluster.checker.deleted_end(*id);
                let count = timestamps
                    .check(&replica, deleted_end, now_ms)
                    .map_err(|why| {
                        let (name, machine) = (&plan.name, node.process.machine);
                        format!("{name}-{} at node {machine}: {why}", id.partition)
                    })?;
                cluster.env.trace.count("batches expired on time", count);
            }
        }
    }
    std::future::pending().await
}

/// The timestamps of the committed batches of a partition that no replica has deleted yet.
#[derive(Default)]
struct Timestamps {
    by_last_offset: BTreeMap<i64, i64>,
    end: i64,
}

impl Timestamps {
    fn add_committed(&mut self, replica: &Partition) {
        let offsets = replica.offsets();
        let from = offsets.log_start.max(Offset::new(self.end));
        if from >= offsets.high_watermark {
            return;
        }
        let read = replica.log().read(LogReadRequest {
            from,
            upto: offsets.high_watermark,
            max_bytes: 1 << 20,
            at_least_one: true,
            isolation: FetchIsolation::HighWatermark,
            may_block: true,
            min_region_bytes: None,
        });
        // The replica's disk may have failed. Then another one has the batches.
        let data = read.iter().flat_map(|read| &read.data);
        for header in data.flat_map(|it| parse_batches(it)).map(|it| it.header) {
            self.end = header.end().get();
            // The others only fill gaps.
            if header.count > 0 && !header.is_control() {
                (self.by_last_offset).insert(header.last_offset(), header.max_timestamp);
            }
        }
    }

    /// Returns how many more batches have expired.
    fn check(&mut self, replica: &Partition, deleted_end: i64, now_ms: i64) -> Result<u64, String> {
        let log_start = replica.offsets().log_start.get();
        let retention_ms = replica.log().config().retention_ms.unwrap_or(u64::MAX);
        let kept = self.by_last_offset.split_off(&log_start);
        let mut expired = 0;
        for (offset, timestamp_ms) in std::mem::replace(&mut self.by_last_offset, kept) {
            let age_ms = (now_ms - timestamp_ms).unsigned_abs();
            if offset >= deleted_end && age_ms <= retention_ms {
                return Err(format!(
                    "the log starts at {log_start}, but the record at {offset} is only {age_ms} ms old"
                ));
            }
            expired += u64::from(offset >= deleted_end);
        }
        Ok(expired)
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::testing::short_or_long;
    use chronik_core::planted_bugs::PlantedBug;

    use super::*;
    use crate::tests::{MAX_SEEDS_PER_BUG, assert_holds, findings};
    use crate::trace::EventCounts;

    /// The seeds with a wrong clock, and with records that expire by their age.
    fn seeds(scenario: fn(u64) -> Scenario) -> impl Iterator<Item = u64> {
        (0..MAX_SEEDS_PER_BUG).filter(move |seed| {
            let it = scenario(*seed);
            let mut policies = it.topics.iter().map(|topic| topic.cleanup);
            it.has_wrong_clock
                && policies.any(|policy| policy == CleanupPolicy::Retention)
                && (it.store).is_none_or(|plan| plan.expires_by_age())
        })
    }

    #[test]
    fn records_expire_by_the_true_time() {
        let count = crate::tests::number("SEEDS").map_or(short_or_long(2, 20), |it| it as usize);
        let mut counts = EventCounts::default();
        for scenario in [
            Scenario::from_seed,
            Scenario::with_absences,
            Scenario::with_store,
        ] {
            for seed in seeds(scenario).take(count) {
                counts += assert_holds(seed, scenario).counts;
            }
        }
        println!("{counts}");
        for work in ["clocks set wrong", "batches expired on time"] {
            assert!(counts.get(work) > 0, "no {work} in: {counts}");
        }
    }

    #[test]
    fn a_new_node_accepts_records_although_its_clock_goes_back_before_the_first_comparison() {
        assert_holds(85_901_603, Scenario::from_seed);
    }

    /// Begins with a seed that has found the bug before. It must hold without the bug.
    fn assert_found(bug: PlantedBug, scenario: fn(u64) -> Scenario, first_seed: u64) {
        let seeds = seeds(scenario).skip_while(|seed| *seed < first_seed);
        let found = findings(bug, scenario, seeds).next();
        println!("{bug:?}: {found:?}");
        let (seed, _) = found.unwrap_or_else(|| panic!("no seed finds {bug:?}"));
        assert_holds(seed, scenario);
    }

    #[test]
    fn a_follower_that_applies_retention_is_found() {
        let bug = PlantedBug::FollowerAppliesRetention;
        assert_found(bug, Scenario::from_seed, 60);
    }

    #[test]
    fn a_leader_that_trusts_its_clock_is_found() {
        assert_found(PlantedBug::TrustsOwnClock, Scenario::from_seed, 100);
    }

    #[test]
    fn a_leader_that_trusts_its_clock_is_found_with_a_store() {
        assert_found(PlantedBug::TrustsOwnClock, Scenario::with_store, 93);
    }
}
