//! Disks that are slow, hang for a while, or hang for good. They are random faults among the others,
//! and the subject of a trial at the start of a run, where nothing else is wrong and so the reaction
//! of the cluster can be checked.
//!
//! Commit rounds, the Raft log's writes and the maintenance of the logs wait for such a disk. Reads
//! don't, because the page cache has everything.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, TopicPartition};
use chronik_base::io::disk::sim::Speed;
use chronik_core::metadata::Membership as _;
use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use super::machine::Machine;
use super::nemesis::Nemesis;
use super::scenario::{Fault, Scenario};
use super::trials::{self, SETTLE_TIME, write_to_each};
use super::wait_until_resolved;

/// The default of `chronik.disk.stall.timeout.ms`.
const DEFAULT_TIMEOUT_MS: u64 = 5_000;
/// Writes with acks=all resume within this time while a minority's disks hang.
const RESUME_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum time for a write that has to wait for slow or stalled disks.
const DELAYED_WRITE_TIMEOUT: Duration = Duration::from_secs(90);
/// How long all disks hang together.
const COMMON_STALL: Duration = Duration::from_secs(20);
/// The Raft leadership may leave a node whose disk is slow. A split vote takes one more term.
const MAX_NEW_TERMS: u64 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trial {
    /// The disks of a minority hang for good. Writes must resume.
    HungMinority,
    /// One disk needs up to 3 s for everything. Without health checks, no partition may get another leader.
    SlowDisk,
    /// All disks hang for a while. No partition may get another leader.
    CommonStall,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct DiskFaultPlan {
    stall_timeout_ms: u64,
    trial: Option<Trial>,
}

impl Default for DiskFaultPlan {
    fn default() -> Self {
        Self {
            stall_timeout_ms: DEFAULT_TIMEOUT_MS,
            trial: None,
        }
    }
}

impl DiskFaultPlan {
    pub(super) fn has_trial(self) -> bool {
        self.trial.is_some()
    }

    pub(super) fn setting(self) -> (&'static str, String) {
        let value = self.stall_timeout_ms.to_string();
        ("chronik.disk.stall.timeout.ms", value)
    }
}

impl Scenario {
    /// Gives some runs a trial, and others stalls among their random faults. Those have a short
    /// timeout, because their faults are short.
    pub(super) fn draw_disk_faults(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0xd15c_fa17);
        if self.coordinators.is_none() && rng.random_ratio(1, 6) {
            let trials = [
                Trial::HungMinority,
                Trial::HungMinority,
                Trial::SlowDisk,
                Trial::CommonStall,
            ];
            self.disk_faults.trial = trials.choose(&mut rng).copied();
        } else if !self.faults.is_empty() && rng.random_ratio(1, 3) {
            self.disk_faults.stall_timeout_ms = 1_000;
            self.faults.push(Fault::StalledDisk);
        }
    }
}

impl Nemesis {
    /// Makes a disk slow or lets it hang, for a while or as long as there are faults. Sometimes all
    /// disks hang.
    pub(super) fn stall_disks(self: &Arc<Self>) {
        let cluster = &self.cluster;
        let one = vec![cluster.random_machine().clone()];
        let slow = Speed::Slow(Duration::from_millis(cluster.rng.below(1_500)));
        let (machines, speed, ends) = match cluster.rng.below(8) {
            0 => (cluster.machines.clone(), Speed::Hung, true),
            1 => (one, Speed::Hung, false),
            2 | 3 => (one, slow, true),
            _ => (one, Speed::Hung, true),
        };
        set_speeds(&machines, speed);
        if ends {
            let max_ms = 2_000 + cluster.env.scenario.max_outage_ms;
            self.after_random_delay(max_ms, move |_| set_speeds(&machines, Speed::Normal));
        }
    }
}

fn set_speeds(machines: &[Arc<Machine>], speed: Speed) {
    for machine in machines {
        machine.set_disk_speed(speed);
    }
}

/// Runs the trial of the scenario, if it has one, and waits until the cluster has recovered.
pub(super) async fn run_trial(cluster: &Arc<Cluster>) -> Result<(), String> {
    let Some(trial) = cluster.env.scenario.disk_faults.trial else {
        return Ok(());
    };
    let fault = async {
        match trial {
            Trial::HungMinority => hung_minority(cluster).await,
            Trial::SlowDisk if !cluster.env.scenario.health.is_disabled => slow_disk(cluster).await,
            Trial::SlowDisk => without_elections(cluster, slow_disk(cluster)).await,
            Trial::CommonStall => without_elections(cluster, common_stall(cluster)).await,
        }
    };
    trials::run(cluster, trial, fault).await?;
    cluster.env.trace.count("trials of disks", 1);
    Ok(())
}

async fn hung_minority(cluster: &Arc<Cluster>) -> Result<(), String> {
    let scenario = &cluster.env.scenario;
    let count = 1 + cluster.rng.below(scenario.voters as u64 / 2);
    let hung = cluster.random_nodes(count as usize);
    let machine = |node: &NodeId| cluster.machines[node.get() as usize].clone();
    let machines: Vec<_> = hung.iter().map(machine).collect();
    let image = cluster.newest_image().ok_or("no node serves")?;
    let (mut writable, mut replaceable) = (Vec::new(), Vec::new());
    for (id, _) in cluster.partitions() {
        let replicas = &image.partition(&id).ok_or("a topic is missing")?.replicas;
        let (lost, left): (Vec<NodeId>, Vec<NodeId>) =
            replicas.iter().partition(|it| hung.contains(it));
        if left.len() >= scenario.min_insync {
            writable.push(id);
            replaceable.extend(lost.iter().map(machine));
        }
    }
    set_speeds(&machines, Speed::Hung);
    let end = Instant::now() + RESUME_TIMEOUT;
    write_to_each(cluster, &writable, 0, RESUME_TIMEOUT).await?;
    let still_serving = || {
        let mut nodes = replaceable.iter().filter_map(|it| it.serving_node());
        let node = nodes.find(|node| !*node.broker.withdrawn.borrow())?;
        Some(format!(
            "node {} still serves clients",
            node.process.machine
        ))
    };
    wait_until_resolved(end.saturating_duration_since(Instant::now()), still_serving).await?;
    // The hung nodes must not come back into the ISRs.
    sleep(SETTLE_TIME).await;
    write_to_each(cluster, &writable, 1, RESUME_TIMEOUT).await?;
    for machine in &machines {
        if cluster.chance(50) {
            machine.kill(true);
            machine.restart_in(0);
        }
    }
    set_speeds(&machines, Speed::Normal);
    Ok(())
}

async fn slow_disk(cluster: &Arc<Cluster>) -> Result<(), String> {
    let machine = cluster.random_machine();
    let delay = Duration::from_millis(100 + cluster.rng.below(2_900));
    machine.set_disk_speed(Speed::Slow(delay));
    let (end, partitions) = (Instant::now() + RESUME_TIMEOUT, all_partitions(cluster));
    let mut round = 0;
    while Instant::now() < end {
        write_to_each(cluster, &partitions, round, DELAYED_WRITE_TIMEOUT).await?;
        sleep(Duration::from_secs(1)).await;
        round += 1;
    }
    machine.set_disk_speed(Speed::Normal);
    Ok(())
}

/// The stalls begin up to 4 s apart, so that the first is reported before the last is noticed. With health checks it
/// is 1 s: a disk that stalls while the others work for seconds is rightly degraded.
async fn common_stall(cluster: &Arc<Cluster>) -> Result<(), String> {
    let end = Instant::now() + COMMON_STALL;
    let max_spread_ms = if cluster.env.scenario.health.is_disabled {
        4_000
    } else {
        1_000
    };
    let spread_ms = if cluster.chance(50) { 1 } else { max_spread_ms };
    let stalls = cluster.machines.iter().map(|machine| async move {
        sleep(Duration::from_millis(cluster.rng.below(spread_ms))).await;
        machine.set_disk_speed(Speed::Hung);
        tokio::time::sleep_until(end + Duration::from_millis(cluster.rng.below(200))).await;
        machine.set_disk_speed(Speed::Normal);
    });
    let writes = async {
        sleep(Duration::from_millis(cluster.rng.below(5_000))).await;
        write_to_each(cluster, &all_partitions(cluster), 0, DELAYED_WRITE_TIMEOUT).await
    };
    tokio::join!(biased; join_all(stalls), writes).1
}

/// Fails if a partition gets another leader because of the fault, or the Raft group many.
async fn without_elections(
    cluster: &Cluster,
    fault: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    let (epochs, term) = epochs_and_term(cluster);
    fault.await?;
    sleep(2 * SETTLE_TIME).await;
    let (new_epochs, new_term) = epochs_and_term(cluster);
    if new_epochs != epochs || new_term > term + MAX_NEW_TERMS {
        return Err(format!(
            "the leader epochs went from {epochs:?} to {new_epochs:?}, and the Raft term from {term} to {new_term}"
        ));
    }
    Ok(())
}

fn epochs_and_term(cluster: &Cluster) -> (Vec<Option<LeaderEpoch>>, u64) {
    let epochs = all_partitions(cluster).into_iter();
    let nodes = cluster.serving_nodes();
    let term = nodes.iter().map(|node| node.raft.status().term).max();
    let epochs = epochs.map(|id| cluster.newest_epoch(id)).collect();
    (epochs, term.unwrap_or(0))
}

fn all_partitions(cluster: &Cluster) -> Vec<TopicPartition> {
    cluster.partitions().into_iter().map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use chronik_base::testing::short_or_long;

    use super::*;
    use crate::tests::assert_holds;

    /// The scenario of a seed, without the faults after its trial.
    fn trial_only(seed: u64) -> Scenario {
        Scenario {
            fault_period_ms: 0,
            ..Scenario::from_seed(seed)
        }
    }

    #[test]
    fn each_trial_of_disks_holds() {
        let count = std::env::var("CHRONIK_DISK_TRIALS");
        let count = count.map_or(short_or_long(1, 2), |text| {
            text.parse().expect("it is a number")
        });
        for (trial, is_health_disabled) in [
            (Trial::HungMinority, false),
            (Trial::SlowDisk, true),
            (Trial::CommonStall, true),
            (Trial::CommonStall, false),
        ] {
            let has_trial = |seed: &u64| {
                let scenario = trial_only(*seed);
                scenario.disk_faults.trial == Some(trial)
                    && scenario.health.is_disabled == is_health_disabled
            };
            for seed in (1_000..).filter(has_trial).take(count) {
                let counts = assert_holds(seed, trial_only).counts;
                assert_eq!(counts.get("trials of disks"), 1, "seed {seed}");
            }
        }
    }
}
