//! The deterministic simulation: a cluster of whole nodes under random load and random faults, and a
//! checker of what they do. `make sim` runs it.
//!
//! The nodes run the same code as in production (`node::Planes`), but in one thread, and with
//! simulated disks, clocks and network. All random choices come from a seed, so a seed reproduces a
//! run.
//!
//! In reading order:
//! - `scenario`: what the seed decides before a run begins
//! - `machine`, `network` and `clock`: the simulated environment of a node
//! - `cluster`: all machines, and the access of clients and administrators to them
//! - `producers` and `consumers`: the load
//! - `nemesis` and `voters`: random faults, and the work of administrators
//! - `fault_sequences`: faults that build on each other
//! - `batches`: record batches, as clients and checkers read them
//! - `checker` and `views`: the rules that must hold
//! - `absences`: runs in which a node is away for longer than records and producers are kept
//! - `wrong_clock`: one node's clock is far off, and records must expire by the true time
//! - `disk_faults`: disks that are slow or hang, and what the cluster must do then
//! - `sick_nodes`: nodes that are slow, half reachable or flapping, and the writes that must succeed meanwhile
//! - `trials`: how those two check the reaction to a single fault
//! - `data_dirs`: nodes with several data directories, which fail and exchange replicas
//! - `rebuilds`: runs in which the replicas of absent nodes move to others
//! - `damage`: runs in which synced files are damaged
//! - `coordinators`: runs with transactions and groups, which have their own load and rules
//! - `object_storage`: runs with tiered topics, backups and a restore, likewise
//! - `mirroring`: runs with two clusters that mirror each other and take over, likewise
//! - `requests`: Kafka's requests, which the clients of those three send
//! - `panics`: a panic in any task fails the run
//! - `trace`: the events of a run, for the report of a failed seed

#![cfg(test)]

mod absences;
mod accidents;
mod batches;
mod checker;
mod clock;
mod cluster;
mod consumers;
mod coordinators;
mod damage;
mod data_dirs;
mod disk_faults;
mod fault_sequences;
mod machine;
mod mirroring;
mod nemesis;
mod network;
mod object_storage;
mod panics;
mod producers;
mod rebuilds;
mod requests;
mod scenario;
mod sick_nodes;
mod tests;
mod trace;
mod trials;
mod views;
mod voters;
mod wrong_clock;

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::rng::Rng;
use chronik_base::io::simulated;
use chronik_core::planted_bugs::{self, PlantedBug};
use chronik_core::stream::Acks;
use cluster::Cluster;
use consumers::{consume, read_to_end};
use machine::SimEnvironment;
use mirroring::Site;
use nemesis::Nemesis;
use network::SimNetwork;
use object_storage::BucketAccess;
use parking_lot::Mutex;
use producers::Producer;
use scenario::Scenario;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use trace::{Event, EventCounts, Trace, note};

/// Maximum time until the cluster has formed, or has recovered after the last fault. It needs far
/// less.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum time for a write without faults.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of notes in the report of a failed run.
const MAX_REPORTED_NOTES: usize = 300;
/// Interval at which the state of the nodes is checked during a run.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

thread_local! {
    /// The random numbers of the simulation that runs on this thread.
    static RUN_RNG: RefCell<Option<Rng>> = const { RefCell::new(None) };
}

/// Returns the duration of each blocking operation: mostly 0, and otherwise up to `max_us`.
fn random_durations(rng: Rng, max_us: u64) -> Box<dyn FnMut() -> Duration> {
    Box::new(move || {
        Duration::from_micros(if rng.below(3) > 0 {
            0
        } else {
            rng.below(max_us + 1)
        })
    })
}

/// Decides whether the reply to a proposal is lost if it takes longer than the returned time. This
/// happens to one proposal of four.
fn lost_reply_timeout() -> Option<Duration> {
    RUN_RNG.with_borrow(|rng| {
        let rng = rng.as_ref()?;
        (rng.below(4) == 0).then(|| Duration::from_micros(rng.below(50_000)))
    })
}

/// The result of a run.
struct RunResult {
    events: Vec<(Duration, Event)>,
    /// The first rule that did not hold.
    violation: Option<String>,
    last_notes: String,
    counts: EventCounts,
    /// The simulated duration.
    duration: Duration,
}

impl RunResult {
    fn summary(&self) -> String {
        let (seconds, events) = (self.duration.as_secs_f64(), self.events.len());
        format!("{}, {seconds:.1} s simulated, {events} events", self.counts)
    }
}

fn run_scenario(seed: u64, scenario: Scenario, bug: Option<PlantedBug>) -> RunResult {
    panics::record();
    planted_bugs::plant(bug);
    planted_bugs::lose_replies(lost_reply_timeout);
    let rng = Rng::seeded(seed ^ 0xb10c);
    simulated::set(Some(random_durations(rng.clone(), scenario.max_file_io_us)));
    RUN_RNG.set(Some(rng));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    // The runtime chooses at random in which order the receivers of a watch channel wake up.
    // `SCHEDULE` selects another order, like those that `make test` gets.
    #[cfg(tokio_unstable)]
    {
        let seed = seed ^ tests::number("SCHEDULE").unwrap_or(0);
        runtime.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_be_bytes()));
    }
    let runtime = runtime
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime needs nothing but memory");
    let result = runtime.block_on(simulate(seed, scenario));
    drop(runtime);
    RUN_RNG.set(None);
    simulated::set(None);
    planted_bugs::plant(None);
    result
}

async fn simulate(seed: u64, scenario: Scenario) -> RunResult {
    let trace = Trace::begin();
    note!(trace, "{scenario:?}");
    let site = Site::first(seed, &scenario, &trace);
    let net = SimNetwork::new(seed ^ 0x0e77, scenario.latency, trace.clone());
    let env = SimEnvironment {
        seed,
        store: (scenario.store.as_ref()).map(|plan| BucketAccess::first(seed, plan, &trace)),
        scenario: Arc::new(scenario),
        net,
        trace: trace.labelled(site.as_ref().map_or("", Site::label)),
        site,
        unexpected_exits: Arc::new(Mutex::default()),
    };
    let cluster = Cluster::new(env);
    let failure = {
        let monitor = monitor(&cluster);
        let workload = run_workload(&cluster);
        tokio::select! {
            biased;
            violation = monitor => Some(violation),
            result = workload => result.err(),
        }
    };
    let violation = cluster.checker.violation().or(failure);
    let counts = trace.counts();
    RunResult {
        events: trace.events(),
        violation,
        last_notes: trace.last_notes(MAX_REPORTED_NOTES),
        counts,
        duration: trace.elapsed(),
    }
}

/// Checks the nodes during the run, and restarts those that have crashed. Resolves with the first
/// violation of a rule.
async fn monitor(cluster: &Cluster) -> String {
    loop {
        sleep(CHECK_INTERVAL).await;
        cluster.record_leaders();
        cluster.check_electable_replicas();
        cluster.count_rebuilds();
        for machine in &cluster.machines {
            if machine.is_running() && machine.has_lost_power() {
                machine.kill(true);
                machine.restart_in(cluster.rng.below(3_000));
            }
            machine.start_if_due();
            if let Some(failure) = machine.unexplained_dir_failure() {
                return failure;
            }
        }
        if let Some(violation) = cluster.checker.violation().or_else(panics::first) {
            return violation;
        }
        if let Some(exit) = cluster.env.unexpected_exits.lock().first() {
            return exit.clone();
        }
    }
}

/// The phases of a run: start, load with faults, recovery, and the final checks.
async fn run_workload(cluster: &Arc<Cluster>) -> Result<(), String> {
    let scenario = cluster.env.scenario.clone();
    if scenario.mirrors.is_some() {
        return mirroring::run(cluster).await;
    }
    for machine in &cluster.machines {
        machine.start();
    }
    wait_until_resolved(CONVERGENCE_TIMEOUT, || cluster.convergence_problem())
        .await
        .map_err(|problem| format!("the cluster does not form: {problem}"))?;
    for plan in &scenario.topics {
        cluster.create_topic(plan).await;
    }
    disk_faults::run_trial(cluster).await?;
    sick_nodes::run_trial(cluster).await?;
    tokio::select! {
        biased;
        Err(violation) = wrong_clock::run(cluster) => Err(violation),
        result = run_load(cluster) => result,
    }
}

/// The load with faults, the recovery and the final checks, on a cluster that has its topics.
async fn run_load(cluster: &Arc<Cluster>) -> Result<(), String> {
    let scenario = cluster.env.scenario.clone();
    if let Some(plan) = scenario.coordinators {
        return coordinators::run(cluster, plan).await;
    }
    if scenario.store.is_some() {
        return object_storage::run(cluster).await;
    }
    if scenario.has_key_writers {
        return absences::run(cluster).await;
    }
    let stop = CancellationToken::new();
    let mut clients = tokio::task::JoinSet::new();
    for id in 0..scenario.producers {
        clients.spawn(Producer::new(cluster.clone(), id, Acks::All).run(stop.clone()));
    }
    clients.spawn(Producer::new(cluster.clone(), 1_000, Acks::Leader).run(stop.clone()));
    for _ in 0..scenario.consumers {
        clients.spawn(consume(cluster.clone(), stop.clone()));
    }
    let nemesis = Arc::new(Nemesis::new(cluster.clone()));
    nemesis.clone().run(scenario.fault_period_ms).await;
    note!(
        cluster.env.trace,
        "all faults end, the cluster must recover"
    );
    nemesis.end_faults();
    sleep(Duration::from_secs(1)).await;
    stop.cancel();
    while clients.join_next().await.is_some() {}
    wait_for_recovery(cluster, &nemesis).await?;
    let mut last_producer = Producer::new(cluster.clone(), 2_000, Acks::All);
    for (partition, plan) in cluster.partitions() {
        if cluster.is_offline(partition) {
            continue;
        }
        if !last_producer.write_within(partition, WRITE_TIMEOUT).await {
            return Err(format!(
                "{}-{} accepts no write after the recovery",
                plan.name, partition.partition
            ));
        }
    }
    wait_for_recovery(cluster, &nemesis).await?;
    if scenario.damage.is_some() {
        damage::wait_until_repaired(cluster).await?;
    }
    cluster.check_final_logs();
    cluster.check_views(|_| None)?;
    for (partition, plan) in cluster.partitions() {
        if !cluster.is_offline(partition) {
            read_to_end(cluster, partition, &plan).await?;
        }
    }
    cluster.checker.violation().map_or(Ok(()), Err)
}

/// Waits until all nodes and partitions are in their normal state.
async fn wait_for_recovery(cluster: &Cluster, nemesis: &Nemesis) -> Result<(), String> {
    let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
    loop {
        let has_no_drains = nemesis.cancel_drains().await;
        nemesis.end_maintenance().await;
        // A fault that began earlier may still be active.
        nemesis.end_faults();
        if cluster.env.scenario.damage.is_some() {
            damage::accept_losses(cluster).await;
        }
        match cluster.convergence_problem() {
            None if has_no_drains => return Ok(()),
            problem if Instant::now() > deadline => {
                return Err(format!(
                    "the cluster does not recover: {}",
                    problem.unwrap_or_else(|| "a drain does not end".to_owned())
                ));
            }
            _ => sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Waits until there is no problem any more. Fails with the last problem after `timeout`.
async fn wait_until_resolved(
    timeout: Duration,
    mut problem: impl FnMut() -> Option<String>,
) -> Result<(), String> {
    let deadline = Instant::now() + timeout;
    while let Some(problem) = problem() {
        if Instant::now() > deadline {
            return Err(problem);
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
