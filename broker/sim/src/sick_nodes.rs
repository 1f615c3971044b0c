//! Nodes that are alive but unwell. A trial at the start of a run makes one node sick, and checks liveness *while the
//! fault lasts*: each partition that has enough other replicas takes writes, and no other node is blamed.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::io::disk::sim::Speed;
use chronik_core::metadata::{Command, Degradation, Outcome};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::Cluster;
use super::disk_faults::DiskFaultPlan;
use super::machine::ServingNode;
use super::nemesis::Nemesis;
use super::network::{Uplink, WAL_PORT};
use super::scenario::{Fault, Scenario, one_of};
use super::trace::note;
use super::trials::{self, write_to_each};
use super::wait_until_resolved;

/// The cluster has dealt with a fault within this time. A client of the simulation may wait as long again for a
/// request that it sent before.
const REACTION_TIME: Duration = Duration::from_secs(6);
/// After that, a write only has to outlast the responses that the simulation loses.
const WRITE_TIME: Duration = Duration::from_secs(3);
const ROUNDS: u64 = 8;
/// A node that flaps is away for this time, and then present for as long.
const FLAP_TIME: Duration = Duration::from_secs(3);
/// The longest that the manual allows, for each unit of `chronik.timeout.scale`.
const ROUND_TRIP: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sickness {
    SlowDisk,
    /// Replication fails between the node and all others. Raft and heartbeats work.
    BlockedPort,
    /// To one other node, in one direction or both.
    BrokenLink,
    /// From the other nodes, but not from clients.
    CutOff,
    Flapping,
    PacketLoss,
    Maintenance,
    /// No sickness: the longest supported round trip must not get a node fenced or degraded.
    Distance,
}

impl Sickness {
    const ALL: [Self; 8] = [
        Self::SlowDisk,
        Self::BlockedPort,
        Self::BrokenLink,
        Self::CutOff,
        Self::Flapping,
        Self::PacketLoss,
        Self::Maintenance,
        Self::Distance,
    ];
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct HealthPlan {
    /// Whether `chronik.health.enable` is false.
    pub(super) is_disabled: bool,
    trial: Option<Sickness>,
    /// `chronik.timeout.scale`, if it is set.
    timeout_scale: Option<u32>,
    /// Of a distant node.
    round_trip: Duration,
}

impl HealthPlan {
    /// Most runs have a short recovery time, so that a node with many relapses returns before they end.
    pub(super) fn settings(self) -> [(&'static str, String); 3] {
        let has_lulls = matches!(self.trial, Some(Sickness::Flapping | Sickness::PacketLoss));
        let recovery_ms = if has_lulls { 10_000 } else { 1_000 };
        [
            (
                "chronik.timeout.scale",
                self.timeout_scale.unwrap_or(1).to_string(),
            ),
            ("chronik.health.enable", (!self.is_disabled).to_string()),
            ("chronik.health.recovery.ms", recovery_ms.to_string()),
        ]
    }
}

impl Scenario {
    /// Gives some runs a trial, and some blocked ports and maintenance among their random faults.
    pub(super) fn draw_sick_nodes(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x51c_40de);
        if self.disk_faults.has_trial() {
            self.health.is_disabled = rng.random_bool(0.5);
        } else if rng.random_ratio(1, 4) {
            self.health.trial = Some(one_of(&mut rng, Sickness::ALL));
        } else {
            self.health.is_disabled = rng.random_ratio(1, 10);
        }
        match self.health.trial {
            Some(Sickness::Flapping | Sickness::PacketLoss) => self.fault_period_ms = 0,
            Some(Sickness::Distance) => {
                let scale = one_of(&mut rng, [1, 1, 2, 5]);
                (self.health.timeout_scale, self.health.round_trip) =
                    (Some(scale), ROUND_TRIP * scale);
                // The checks after other faults expect the default timeouts.
                if scale > 1 {
                    self.fault_period_ms = 0;
                }
            }
            // With a short timeout, the slow disk would count as stalled.
            Some(Sickness::SlowDisk) => self.disk_faults = DiskFaultPlan::default(),
            _ => {}
        }
        if !self.faults.is_empty() {
            let more = [Fault::BlockedPort, Fault::Maintenance];
            self.faults
                .extend(more.into_iter().filter(|_| rng.random_bool(0.3)));
        }
    }
}

impl Nemesis {
    /// Blocks the replication port of a node, often for long enough to get it degraded.
    pub(super) fn block_port(self: &Arc<Self>) {
        block_port(&self.cluster, self.cluster.random_machine().id);
        let max_ms = 2 * self.cluster.env.scenario.max_outage_ms;
        self.after_random_delay(max_ms, |nemesis| nemesis.cluster.env.net.heal());
    }
}

/// The command that begins or ends the maintenance of a node.
pub(super) fn maintenance(node: NodeId, begins: bool) -> Command {
    if begins {
        let cause = Degradation::Maintenance;
        Command::DegradeNode { node, cause }
    } else {
        let is_manual = true;
        Command::EndDegradation { node, is_manual }
    }
}

fn block_port(cluster: &Cluster, node: i32) {
    note!(cluster.env.trace, "node {node} can't replicate");
    for other in cluster.machines.iter().filter(|it| it.id != node) {
        cluster.env.net.cut_port(node, other.id, WAL_PORT);
        cluster.env.net.cut_port(other.id, node, WAL_PORT);
    }
}

/// Runs the trial of the scenario, if it has one, and waits until the cluster has recovered.
pub(super) async fn run_trial(cluster: &Arc<Cluster>) -> Result<(), String> {
    let Some(sickness) = cluster.env.scenario.health.trial else {
        return Ok(());
    };
    let trial = async { Trial::new(cluster, sickness)?.run().await };
    trials::run(cluster, sickness, trial).await?;
    cluster.env.trace.count("trials of sick nodes", 1);
    Ok(())
}

struct Trial<'a> {
    cluster: &'a Arc<Cluster>,
    sickness: Sickness,
    /// The sick node, or the two ends of the broken link.
    suspects: Vec<NodeId>,
    /// The partitions that have enough replicas without one suspect.
    writable: Vec<TopicPartition>,
}

impl<'a> Trial<'a> {
    fn new(cluster: &'a Arc<Cluster>, sickness: Sickness) -> Result<Self, String> {
        let suspects = cluster.random_nodes(1 + usize::from(sickness == Sickness::BrokenLink));
        let image = cluster.newest_image().ok_or("no node serves")?;
        let needed = cluster.env.scenario.min_insync.max(2);
        let partitions = image.partitions().filter(|(_, it)| {
            let is_affected = it.replicas.iter().any(|node| suspects.contains(node));
            it.replicas.len() - usize::from(is_affected) >= needed
        });
        let writable = partitions.map(|(id, _)| id).collect();
        Ok(Self {
            cluster,
            sickness,
            suspects,
            writable,
        })
    }

    async fn run(&self) -> Result<(), String> {
        let (cluster, sick) = (self.cluster, self.suspects[0]);
        note!(cluster.env.trace, "the suspects are {:?}", self.suspects);
        let (machine, net) = (&cluster.machines[sick.get() as usize], &cluster.env.net);
        match self.sickness {
            Sickness::SlowDisk => {
                let delay = Duration::from_millis(200 + cluster.rng.below(2_800));
                machine.set_disk_speed(Speed::Slow(delay));
            }
            Sickness::BlockedPort => block_port(cluster, machine.id),
            Sickness::BrokenLink => {
                net.cut(machine.id, self.suspects[1].get());
                if cluster.chance(50) {
                    net.cut(self.suspects[1].get(), machine.id);
                }
            }
            Sickness::CutOff => cluster.isolate(machine.id),
            Sickness::Flapping => return self.flap().await,
            Sickness::PacketLoss => {
                let loss_percent = 20;
                net.set_uplink(
                    machine.id,
                    Uplink {
                        loss_percent,
                        ..Uplink::default()
                    },
                );
            }
            Sickness::Maintenance => self.set_maintenance(true).await?,
            Sickness::Distance => return self.be_distant().await,
        }
        self.check_liveness().await?;
        let has_clients = |it: Arc<ServingNode>| !*it.broker.withdrawn.borrow();
        if self.sickness == Sickness::CutOff && machine.serving_node().is_some_and(has_clients) {
            return Err(format!("node {sick} still serves clients"));
        }
        machine.set_disk_speed(Speed::Normal);
        net.heal();
        if self.sickness == Sickness::Maintenance {
            self.set_maintenance(false).await?;
        }
        Ok(())
    }

    async fn set_maintenance(&self, begins: bool) -> Result<(), String> {
        // A response can be lost.
        for _ in 0..10 {
            let command = maintenance(self.suspects[0], begins);
            if self.cluster.propose(command).await == Some(Outcome::Done) {
                return Ok(());
            }
        }
        Err("the command for maintenance fails".to_owned())
    }

    async fn check_liveness(&self) -> Result<(), String> {
        let deadline = Instant::now() + 2 * REACTION_TIME;
        let mut round = 0;
        // A disk shows that it is slow only while it has work.
        while round == 0 || self.awaited_partition().is_some() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(self.awaited_partition().unwrap_or_default());
            }
            write_to_each(self.cluster, &self.writable, round, left.max(WRITE_TIME)).await?;
            sleep(Duration::from_millis(100)).await;
            round += 1;
        }
        sleep_until(deadline - REACTION_TIME).await;
        for round in round..round + ROUNDS {
            write_to_each(self.cluster, &self.writable, round, WRITE_TIME).await?;
            sleep(Duration::from_secs(1)).await;
            if let Some(problem) = self.awaited_partition().or_else(|| self.wrong_blame()) {
                return Err(problem);
            }
        }
        Ok(())
    }

    /// After its first outages, no partition waits for the node any more, whether it is present or not.
    async fn flap(&self) -> Result<(), String> {
        let (cluster, sick) = (self.cluster, self.suspects[0]);
        let is_degraded = || (cluster.newest_image()).is_some_and(|it| it.is_degraded(sick));
        // A controller does not witness its own first outage, and its successor may be elected too late.
        let learning_rounds = 3;
        for round in 0..learning_rounds + 3 {
            let end = Instant::now() + FLAP_TIME;
            cluster.isolate(sick.get());
            if round >= learning_rounds {
                write_to_each(cluster, &self.writable, round, WRITE_TIME).await?;
            }
            sleep_until(end).await;
            cluster.env.net.heal();
            sleep(FLAP_TIME).await;
            if round + 1 >= learning_rounds {
                let problem = (!is_degraded()).then(|| format!("node {sick} is not degraded"));
                let problem = problem.or_else(|| self.awaited_partition());
                (problem.or_else(|| self.wrong_blame())).map_or(Ok(()), Err)?;
            }
        }
        let problem = || is_degraded().then(|| format!("node {sick} stays degraded"));
        wait_until_resolved(Duration::from_secs(15), problem).await
    }

    /// No node is blamed, and each gets back into the ISRs after a restart, the controller too.
    async fn be_distant(&self) -> Result<(), String> {
        let (cluster, distant) = (self.cluster, self.suspects[0].get());
        let round_trip = cluster.env.scenario.health.round_trip;
        let delay = round_trip / 2;
        cluster.env.net.set_uplink(
            distant,
            Uplink {
                delay,
                ..Uplink::default()
            },
        );
        for round in 0..ROUNDS {
            write_to_each(cluster, &self.writable, round, WRITE_TIME + 10 * round_trip).await?;
            sleep(Duration::from_secs(1)).await;
            let image = cluster.newest_image().ok_or("no node serves")?;
            if let Some(node) = image
                .nodes()
                .find(|it| it.fenced || image.is_degraded(it.id))
            {
                return Err(format!("node {} is fenced or degraded", node.id));
            }
        }
        for machine in &cluster.machines {
            machine.kill(false);
            machine.restart_in(100);
            wait_until_resolved(Duration::from_mins(1), || cluster.convergence_problem()).await?;
        }
        cluster.env.net.heal();
        Ok(())
    }

    /// A partition that could do without a suspect, but has all of them in its ISR.
    fn awaited_partition(&self) -> Option<String> {
        let image = self.cluster.newest_image()?;
        // A leader has no links between its followers.
        let is_link = self.sickness == Sickness::BrokenLink;
        self.writable.iter().find_map(|id| {
            let partition = image.partition(id)?;
            let is_led = (partition.leader).is_some_and(|it| self.suspects.contains(&it));
            let is_awaited = self.suspects.iter().all(|it| partition.isr.contains(it));
            // With a minimum of 1, followers may lag before the leader is blamed. It then has the only copy.
            let is_alone = partition.isr.len() == 1 && self.cluster.env.scenario.min_insync == 1;
            let has_lagged = is_alone && self.cluster.env.scenario.lag_max_ms <= 3_000;
            (is_awaited && (is_led || !is_link) && !has_lagged)
                .then(|| format!("{id:?} waits for {:?}: {partition:?}", self.suspects))
        })
    }

    fn wrong_blame(&self) -> Option<String> {
        let image = self.cluster.newest_image()?;
        let mut degraded = image.degraded_nodes();
        let (node, cause) = degraded.find(|(node, _)| !self.suspects.contains(node))?;
        Some(format!("the healthy node {node} is degraded: {cause}"))
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::testing::short_or_long;

    use super::*;
    use crate::run_scenario;
    use crate::tests::{assert_holds, number};

    /// The scenario of a seed, without the faults after its trial.
    fn trial_only(seed: u64) -> Scenario {
        Scenario {
            fault_period_ms: 0,
            ..Scenario::from_seed(seed)
        }
    }

    fn seeds_with(sickness: Sickness) -> impl Iterator<Item = u64> {
        (1_000..).filter(move |seed| trial_only(*seed).health.trial == Some(sickness))
    }

    #[test]
    fn writes_go_on_while_a_node_is_sick() {
        let count = number("SEEDS").map_or(short_or_long(1, 10), |count| count as usize);
        for sickness in Sickness::ALL {
            for seed in seeds_with(sickness).take(count) {
                let counts = assert_holds(seed, trial_only).counts;
                assert_eq!(counts.get("trials of sick nodes"), 1, "seed {seed}");
            }
        }
    }

    #[test]
    fn a_round_trip_of_half_a_second_needs_longer_timeouts() {
        let is_far = |seed: &u64| trial_only(*seed).health.timeout_scale == Some(5);
        let seed = seeds_with(Sickness::Distance)
            .find(is_far)
            .expect("there is no last seed");
        assert_holds(seed, trial_only);
        let mut scenario = trial_only(seed);
        scenario.health.timeout_scale = None;
        let violation = run_scenario(seed, scenario, None)
            .violation
            .unwrap_or_default();
        assert!(violation.starts_with("Distance: "), "{violation}");
    }

    #[test]
    fn the_trials_fail_if_the_health_checks_are_off() {
        use Sickness::{BlockedPort, CutOff, Flapping, PacketLoss, SlowDisk};
        for sickness in [SlowDisk, BlockedPort, CutOff, Flapping, PacketLoss] {
            let violation = seeds_with(sickness).take(20).find_map(|seed| {
                let mut scenario = trial_only(seed);
                scenario.health.is_disabled = true;
                run_scenario(seed, scenario, None).violation
            });
            let violation = violation.unwrap_or_default();
            assert!(
                violation.starts_with(&format!("{sickness:?}: ")),
                "{sickness:?}: {violation}"
            );
        }
    }
}
