//! Runs with coordinators: transactions and groups under faults. The clients send Kafka's requests
//! to the real handlers.
//!
//! In reading order:
//! - `plan`: what the seed decides
//! - `client`: requests that get lost, late and doubled
//! - `producer`, `reader` and `member`: the load
//! - `share`: the share group that a third of the runs have
//! - `faults`: faults that aim at coordinators
//! - `damage`: runs in which files are damaged, too
//! - `records`: the coordinators' records, as the checker reads them
//! - `checker`: the rules that must hold

mod checker;
mod client;
mod damage;
mod faults;
mod member;
pub(super) mod plan;
mod producer;
mod reader;
mod records;
mod share;
mod tests;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{Command, ConfigResource};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::checker::History;
use self::client::{Client, CoordinatorType};
use self::plan::{CoordinatorPlan, GROUP, TOPIC};
use self::producer::TransactionalProducer;
use super::cluster::Cluster;
use super::damage::wait_until_repaired;
use super::nemesis::Nemesis;
use super::scenario::{CleanupPolicy, TopicPlan};
use super::trace::note;
use super::{CHECK_INTERVAL, wait_for_recovery, wait_until_resolved};

/// Maximum time for each step before and after the faults. It needs far less.
const STEP_TIMEOUT: Duration = Duration::from_secs(40);

/// What the clients of a run share.
struct Workload {
    cluster: Arc<Cluster>,
    plan: CoordinatorPlan,
    history: Mutex<History>,
    /// Cancelled when the faults end. From then on, clients and their requests have none either.
    faults_ended: CancellationToken,
}

/// Runs the load and the faults on a cluster that has formed, and checks the result.
pub(super) async fn run(cluster: &Arc<Cluster>, plan: CoordinatorPlan) -> Result<(), String> {
    let workload = Arc::new(Workload {
        cluster: cluster.clone(),
        plan,
        history: Mutex::default(),
        faults_ended: CancellationToken::new(),
    });
    for &coordinator in plan.coordinator_types() {
        let creation = workload.create_internal_topic(coordinator);
        step("an internal topic is not created", creation).await?;
    }
    step(
        "the share group is not configured",
        workload.configure_share_group(),
    )
    .await?;
    wait_until_resolved(STEP_TIMEOUT, || cluster.convergence_problem()).await?;
    tokio::select! {
        biased;
        Err(violation) = workload.monitor_logs() => Err(violation),
        result = workload.run_clients() => result,
    }
}

/// Fails with `problem` if the work takes too long.
async fn step(problem: &str, work: impl Future<Output = ()>) -> Result<(), String> {
    let result = timeout(STEP_TIMEOUT, work).await;
    result.map_err(|_elapsed| problem.to_owned())
}

impl Workload {
    /// Makes the nodes create the topic of a coordinator, and exposes it to the nemesis.
    async fn create_internal_topic(self: &Arc<Self>, coordinator: CoordinatorType) {
        let cluster = &self.cluster;
        let client = Client::new(self.clone(), "administrator".to_owned());
        let name = coordinator.topic();
        let topic = loop {
            if matches!(coordinator, CoordinatorType::Share) {
                share::find_share_coordinator(&client).await;
            } else {
                client.find_coordinator(coordinator, GROUP).await;
            }
            let image = cluster.newest_image();
            if let Some(topic) = image.and_then(|image| image.topic(name).cloned()) {
                break topic;
            }
            sleep(CHECK_INTERVAL).await;
        };
        let segment_ms = self.plan.internal_segment_ms;
        if let Some(ms) = segment_ms {
            let command = Command::SetConfigs {
                resource: ConfigResource::Topic(name.into()),
                changes: vec![("segment.ms".to_owned(), Some(ms.to_string()))],
            };
            cluster.propose(command).await;
        }
        let plan = TopicPlan {
            name: name.to_owned(),
            partitions: topic.partitions.len(),
            replicas: topic.partitions[0].replicas.len(),
            cleanup: CleanupPolicy::Compaction,
            segment_ms,
        };
        cluster.add_topic(topic.id, &plan);
    }

    async fn monitor_logs(&self) -> Result<Infallible, String> {
        loop {
            self.history.lock().logs.observe(&self.cluster)?;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The phases of a run: load with faults, recovery, and the final checks.
    async fn run_clients(self: &Arc<Self>) -> Result<(), String> {
        let cluster = &self.cluster;
        let (mut clients, mut members) = (JoinSet::new(), JoinSet::new());
        for id in 0..self.plan.transactional_ids {
            clients.spawn(TransactionalProducer::new(self, id, "producer").run());
        }
        if self.plan.has_rival {
            clients.spawn(TransactionalProducer::new(self, 0, "rival").run_rarely());
        }
        clients.spawn(reader::run(self.clone()));
        for number in 0..self.plan.members {
            members.spawn(member::run(self.clone(), number));
        }
        self.spawn_share_group(&mut members);
        let nemesis = Arc::new(Nemesis::new(cluster.clone()));
        let fault_period_ms = cluster.env.scenario.fault_period_ms;
        nemesis.clone().run(fault_period_ms).await;

        note!(cluster.env.trace, "all faults end, and the producers crash");
        clients.shutdown().await;
        self.faults_ended.cancel();
        wait_for_recovery(cluster, &nemesis).await?;
        if cluster.env.scenario.damage.is_some() {
            wait_until_repaired(cluster).await?;
            self.wait_for_transactions().await?;
            self.lose_markers(&nemesis).await?;
        }
        let partitions = cluster.partitions_of_topic(TOPIC).len();
        let unowned = || self.history.lock().owners.unowned_partition(partitions);
        wait_until_resolved(STEP_TIMEOUT, unowned).await?;
        // This comes before the next producers start, because they would end what is open.
        self.wait_for_transactions().await?;
        for id in 0..self.plan.transactional_ids {
            let commit = TransactionalProducer::new(self, id, "last producer").commit_one();
            step("no transaction commits after the recovery", commit).await?;
        }
        self.wait_for_transactions().await?;
        self.finish_share_group().await?;
        let reads = reader::read_everything(self);
        step("records or offsets cannot be read", reads).await?;
        self.wait_for_transactions().await?;
        cluster.check_views(|_| None)?;
        let history = self.history.lock();
        if !history.logs.is_complete(CoordinatorType::Group.topic()) {
            self.count("runs without a check of offsets");
        }
        history.check_at_end()
    }

    /// Waits until no transaction is open, and the checker knows all records.
    async fn wait_for_transactions(&self) -> Result<(), String> {
        wait_until_resolved(STEP_TIMEOUT, || {
            self.check(|history| history.logs.observe(&self.cluster));
            let open = self.history.lock().logs.open_transaction(&self.cluster);
            self.cluster.convergence_problem().or(open)
        })
        .await
    }

    fn check(&self, check: impl FnOnce(&mut History) -> Result<(), String>) {
        let result = check(&mut self.history.lock());
        if let Err(violation) = result {
            self.cluster.checker.report_violation(violation);
        }
    }

    /// Counts an event for the summary of the run.
    fn count(&self, event: &'static str) {
        self.cluster.env.trace.count(event, 1);
    }

    /// Returns `true` with a probability of `percent`, but never after the faults have ended.
    fn fault(&self, percent: u64) -> bool {
        !self.faults_ended.is_cancelled() && self.cluster.chance(percent)
    }

    /// Sleeps for a random time of less than `max_ms`, at most until the faults end.
    async fn stall(&self, max_ms: u64) {
        let pause = self.pause(max_ms);
        self.faults_ended.run_until_cancelled(pause).await;
    }

    /// Sleeps for a random time of up to `max_ms`.
    async fn pause(&self, max_ms: u64) {
        sleep(Duration::from_millis(1 + self.cluster.rng.below(max_ms))).await;
    }

    /// A partition of [`TOPIC`].
    fn random_partition(&self) -> TopicPartition {
        let partitions = self.cluster.partitions_of_topic(TOPIC);
        let partition = self.cluster.choose(partitions);
        partition.expect("this topic is never deleted")
    }
}
