//! Runs with two clusters, of which one mirrors the other, takes over, and is mirrored in turn. The
//! rules are those of `docs/internals/mirroring.md`.
//!
//! In reading order:
//! - `plan`: what the seed decides
//! - `site`: the two sides, and the network between them
//! - `writers`, `reader` and `group`: the load, as Kafka's requests
//! - `admin`: what the administrator does, over gRPC
//! - `faults` and `source_faults`: faults of both sides, and what may go wrong at a source
//! - `stale_settings`: retentions, policies and clocks by which a copy would delete its records
//! - `losses`: logs that start at different offsets, and the refusals that follow from that
//! - `committed_log` and `history`: what the checker knows about a partition
//! - `observer` and `ending`: the rules for replicas during a run, and at its end

mod admin;
mod committed_log;
mod ending;
mod faults;
mod group;
mod history;
mod losses;
mod observer;
mod plan;
mod reader;
mod site;
mod source_faults;
mod stale_settings;
mod tests;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::record::TransactionResult;
use chronik_core::metadata::Command;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::group::{GroupHistory, MemberHandle};
use self::history::PartitionHistory;
use self::observer::{Observer, observe};
pub(super) use self::plan::MirrorPlan;
use self::plan::{Round, SCRATCH_TOPIC, Takeover};
use self::reader::Reader;
use self::site::Side;
pub(super) use self::site::{Site, Uplink};
use self::writers::Writer;
use super::cluster::Cluster;
use super::machine::SimEnvironment;
use super::monitor;
use super::nemesis::Nemesis;
use super::network::SimNetwork;
use super::requests::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use super::trace::{Trace, note};

/// Maximum time for each step. It needs far less, also with faults.
const STEP_TIMEOUT: Duration = Duration::from_secs(40);
/// Between two looks at the replicas, and at what a step waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Both clusters with their clients, and what these have seen.
struct Run {
    plan: MirrorPlan,
    /// Of each side.
    clusters: [Arc<Cluster>; 2],
    nemeses: [Arc<Nemesis>; 2],
    trace: Trace,
    /// How many takeovers the clients know of. It decides which side is the source for them.
    takeovers: AtomicUsize,
    /// A writer holds it while it writes to the source. The administrator takes it to stop them.
    source_writers: RwLock<()>,
    /// Ends the writers and the consumer.
    stop: CancellationToken,
    partitions: Mutex<Vec<PartitionHistory>>,
    /// What writers were told about their transactions, for each value in them.
    outcomes: Mutex<BTreeMap<Bytes, TransactionResult>>,
    /// The producer ids that have moved to a side that has given them out too.
    shared_ids: Mutex<BTreeSet<i64>>,
    group: Mutex<GroupHistory>,
}

/// Starts the first source and a second cluster, and runs the load, the faults and the takeovers.
pub(super) async fn run(east: &Arc<Cluster>) -> Result<(), String> {
    let run = Run::new(east);
    let west = run.cluster(Side::West);
    let watch = async {
        loop {
            sleep(POLL_INTERVAL).await;
            run.observe();
        }
    };
    let result = tokio::select! {
        biased;
        violation = monitor(west) => Err(format!("West: {violation}")),
        () = watch => unreachable!("it never ends"),
        result = run.run() => result,
    };
    west.checker.violation().map_or(result, Err)
}

/// Fails with `problem` if the work takes too long.
async fn step<T>(problem: &str, work: impl Future<Output = T>) -> Result<T, String> {
    let result = timeout(STEP_TIMEOUT, work).await;
    result.map_err(|_elapsed| problem.to_owned())
}

/// Waits until there is no problem any more. Fails with the last one if that takes too long.
async fn wait_for(mut problem: impl FnMut() -> Option<String>) -> Result<(), String> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    while let Some(problem) = problem() {
        if Instant::now() > deadline {
            return Err(problem);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

impl Run {
    fn new(east: &Arc<Cluster>) -> Arc<Self> {
        let (env, scenario) = (&east.env, east.env.scenario.at(Side::West));
        let site = env.site.as_ref().expect("this run has mirrors").opposite();
        let (seed, trace) = (
            env.seed ^ 0x3e57_0000_0000,
            env.trace.labelled(site.label()),
        );
        let plan = scenario.mirrors.clone().expect("this run has mirrors");
        let west = Cluster::new(SimEnvironment {
            seed,
            net: SimNetwork::new(seed, scenario.latency, trace.clone()),
            scenario: Arc::new(scenario),
            store: None,
            site: Some(site),
            trace,
            unexpected_exits: Arc::default(),
        });
        let clusters = [east.clone(), west];
        Arc::new(Self {
            plan,
            nemeses: clusters.clone().map(|it| Arc::new(Nemesis::new(it))),
            clusters,
            trace: env.trace.labelled(""),
            takeovers: AtomicUsize::new(0),
            source_writers: RwLock::new(()),
            stop: CancellationToken::new(),
            partitions: Mutex::default(),
            outcomes: Mutex::default(),
            shared_ids: Mutex::default(),
            group: Mutex::default(),
        })
    }

    async fn run(self: &Arc<Self>) -> Result<(), String> {
        let formed = join_all(Side::BOTH.map(|side| self.form(side))).await;
        formed.into_iter().collect::<Result<(), _>>()?;
        let partitions = self.cluster(Side::East).partitions().into_iter();
        let partitions = partitions.filter(|(_, topic)| !topic.name.starts_with("__"));
        let partitions = partitions.map(|(id, topic)| PartitionHistory::new(id, topic));
        *self.partitions.lock() = partitions.collect();

        self.write_expired_record().await?;
        let mut clients = self.start_clients().await?;
        let mut member = MemberHandle::start(self, 0);
        self.prepare_source().await?;
        step("the group has no member", member.admitted()).await?;
        self.create_first_mirror().await?;
        let mut recovery = JoinSet::new();
        recovery.spawn(self.clone().recover_diverged_partitions());
        for (number, round) in self.plan.rounds.iter().enumerate() {
            clients.spawn(Writer::idempotent(self, number + 1).run());
            self.run_round(number, *round, &mut member).await?;
        }
        self.cause_faults(self.plan.last_faults).await?;

        note!(self.trace, "all faults and writes end");
        self.end_faults();
        self.stop.cancel();
        step("a client does not end", clients.join_all()).await?;
        step("the last member cannot leave", member.leave()).await?;
        wait_for(|| {
            self.end_faults();
            self.convergence_problem()
        })
        .await?;
        self.check_final_logs()?;
        let violation = self.cluster(Side::East).checker.violation();
        violation.map_or(Ok(()), Err)
    }

    /// Starts a cluster, and creates its topics.
    async fn form(&self, side: Side) -> Result<(), String> {
        let cluster = self.cluster(side);
        for machine in &cluster.machines {
            machine.start();
        }
        let formed = wait_for(|| cluster.convergence_problem()).await;
        formed.map_err(|problem| format!("{side:?} does not form: {problem}"))?;
        let create = async {
            if self.plan.has_old_producer_ids {
                self.take_producer_ids(cluster).await;
            }
            let topics = cluster.env.scenario.topics.iter();
            let topics = topics.filter(|_| side == Side::East);
            tokio::join!(
                biased;
                join_all(topics.map(|topic| cluster.create_topic(topic))),
                cluster.create_internal_topic(OFFSETS_TOPIC, None),
                cluster.create_internal_topic(TRANSACTIONS_TOPIC, None),
            );
        };
        step("a topic is not created", create).await
    }

    /// A cluster that has given out producer ids continues from there, like one of an earlier release.
    async fn take_producer_ids(&self, cluster: &Cluster) {
        while let Some(first) = cluster.machines[0].serving_node() {
            let (node, epoch) = (NodeId::FIRST, first.epoch);
            let command = Command::AllocateProducerIds {
                node,
                epoch,
                skipped: 0,
            };
            if cluster.propose(command).await.is_some() {
                return;
            }
        }
    }

    async fn start_clients(self: &Arc<Self>) -> Result<JoinSet<()>, String> {
        let mut clients = JoinSet::new();
        if self.plan.has_early_writer {
            let writer = step("there is no producer id", Writer::early(self)).await?;
            clients.spawn(writer.run());
        }
        clients.spawn(Writer::idempotent(self, 0).run());
        clients.spawn(Writer::transactional(self).run_transactions());
        clients.spawn(Reader::new(self, Side::East, self.random_partition()).run());
        Ok(clients)
    }

    /// Mirrors under faults, lets the destination take over, and mirrors in the other direction.
    async fn run_round(
        self: &Arc<Self>,
        number: usize,
        round: Round,
        member: &mut MemberHandle,
    ) -> Result<(), String> {
        let source = Side::after(number);
        note!(self.trace, "{source:?} is the source: {round:?}");
        if let Some(source_fault) = self.plan.source_fault.filter(|_| number == 0) {
            self.cause_source_fault(source_fault).await?;
        }
        let move_group = self.move_group(number, round, member);
        let ((), successor) =
            tokio::try_join!(biased; self.cause_faults(round.faults), move_group)?;

        let is_fenced = matches!(round.takeover, Takeover::Reverse { .. });
        for partition in self.partitions.lock().iter_mut() {
            partition.may_part |= !is_fenced;
        }
        tokio::select! {
            biased;
            () = self.hit_steps(source, round.step_faults) => unreachable!("it never ends"),
            result = self.take_over(source, round.takeover) => result?,
        }
        let successor = successor.unwrap_or_else(|| MemberHandle::start(self, number + 1));
        step("the group is not promoted", successor.admitted()).await?;
        self.wait_for_agreement(source.other(), |_| true).await?;
        step("a member cannot leave", member.leave()).await?;
        *member = successor;
        Ok(())
    }

    /// Waits until the mirror has copied new records in these partitions, and has dropped its own.
    async fn wait_for_agreement(
        &self,
        source: Side,
        is_awaited: fn(&PartitionHistory) -> bool,
    ) -> Result<(), String> {
        self.observe();
        let end_of = |it: &PartitionHistory| {
            (is_awaited(it) && it.topic.name != SCRATCH_TOPIC).then_some(it.at(source).log.end)
        };
        let mut ends: Vec<_> = self.partitions.lock().iter().map(end_of).collect();
        wait_for(|| {
            let mut problem = None;
            for (partition, awaited) in self.partitions.lock().iter_mut().zip(&mut ends) {
                let Some(end) = *awaited else {
                    continue;
                };
                if partition.has_copied(source, end) {
                    *awaited = None;
                    partition.require_agreement();
                    continue;
                }
                let (parted_at, ends) = (partition.parted_at, &partition.sides);
                let ends = ends.each_ref().map(|it| it.log.end);
                problem = Some(format!(
                    "{partition} is not copied from {source:?}: it ends at {ends:?}, and parts at {parted_at:?}"
                ));
            }
            problem
        })
        .await
    }

    /// Checks what has changed in all partitions.
    fn observe(&self) {
        let observers = Side::BOTH.map(|side| Observer::new(side, self.cluster(side)));
        for partition in self.partitions.lock().iter_mut() {
            let result = observe(&observers, partition);
            if let Err(problem) = result {
                self.report(format!("{partition}: {problem}"));
            }
        }
    }

    /// Checks something against the present state of a partition.
    fn check_partition(
        &self,
        id: TopicPartition,
        check: impl FnOnce(&mut PartitionHistory) -> Result<(), String>,
    ) {
        let observers = Side::BOTH.map(|side| Observer::new(side, self.cluster(side)));
        let mut partitions = self.partitions.lock();
        // A topic that was created again is not mirrored.
        if let Some(partition) = partitions.iter_mut().find(|it| it.id == id)
            && let Err(problem) = observe(&observers, partition).and_then(|()| check(partition))
        {
            self.report(format!("{partition}: {problem}"));
        }
    }

    fn with_partition<T>(
        &self,
        id: TopicPartition,
        read: impl FnOnce(&PartitionHistory) -> T,
    ) -> T {
        let partitions = self.partitions.lock();
        read((partitions.iter().find(|it| it.id == id)).expect("it is a known partition"))
    }

    fn report(&self, violation: String) {
        self.cluster(Side::East).checker.report_violation(violation);
    }

    fn cluster(&self, side: Side) -> &Arc<Cluster> {
        &self.clusters[side as usize]
    }

    fn nemesis(&self, side: Side) -> &Arc<Nemesis> {
        &self.nemeses[side as usize]
    }

    fn takeovers(&self) -> usize {
        self.takeovers.load(Ordering::Relaxed)
    }

    /// The side to which the clients write.
    fn source(&self) -> Side {
        Side::after(self.takeovers())
    }

    /// The first partition of a topic at the first source.
    fn first_partition(&self, topic: &str) -> TopicPartition {
        self.cluster(Side::East).partitions_of_topic(topic)[0]
    }

    /// Of the topics that have clients.
    fn random_partition(&self) -> TopicPartition {
        let partitions = self.partitions.lock();
        let with_clients = partitions
            .iter()
            .filter(|it| it.topic.name != SCRATCH_TOPIC);
        let ids: Vec<_> = with_clients.map(|it| it.id).collect();
        ids[self.below(ids.len() as u64) as usize]
    }

    fn below(&self, bound: u64) -> u64 {
        self.cluster(Side::East).rng.below(bound)
    }

    fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Sleeps for a random time of up to `max_ms`.
    async fn pause(&self, max_ms: u64) {
        sleep(Duration::from_millis(1 + self.below(max_ms))).await;
    }

    /// Counts an event for the summary of the run.
    fn count(&self, event: &'static str) {
        self.trace.count(event, 1);
    }
}
