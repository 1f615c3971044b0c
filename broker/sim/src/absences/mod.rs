//! Runs in which a node is away for longer than every retention and expiry time of the logs, while
//! writers change and delete keys, in transactions too. These rules must hold:
//! - No replica ever gives a `read_committed` consumer an aborted record.
//! - At the end no replica has an open transaction, and each has exactly the keys and values that
//!   the writers have committed (rule 17).

mod tests;
mod writer;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_core::metadata::{Command, ConfigResource};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::writer::{ABORTED, Writer};
use super::cluster::Cluster;
use super::fault_sequences::FaultSequence;
use super::nemesis::Nemesis;
use super::scenario::{CleanupPolicy, Fault, Scenario, TopicPlan, one_of};
use super::trace::note;
use super::views::{View, committed_records};
use super::{CHECK_INTERVAL, CONVERGENCE_TIMEOUT, wait_for_recovery, wait_until_resolved};

const TABLE_TOPIC: &str = "table";
/// Has `cleanup.policy=delete` or `compact,delete`.
const WINDOW_TOPIC: &str = "window";
const WRITERS_PER_PARTITION: i64 = 2;
const READ_INTERVAL: Duration = Duration::from_millis(700);

impl Scenario {
    /// The scenario of a seed with long absences. Two of three runs have other faults as well.
    pub(super) fn with_absences(seed: u64) -> Self {
        let rng = &mut SmallRng::seed_from_u64(seed ^ 0x0ab5_e9ce);
        let topic = |name: &str, cleanup| TopicPlan {
            name: name.to_owned(),
            partitions: 1,
            replicas: 3,
            cleanup,
            segment_ms: Some(400),
        };
        let mut scenario = Self {
            nodes: one_of(rng, [3, 3, 3, 4]),
            voters: 3,
            min_insync: 2,
            topics: vec![topic(TABLE_TOPIC, CleanupPolicy::Compaction)],
            producers: 0,
            consumers: 0,
            small_raft_limits: rng.random_bool(0.5),
            max_fault_interval_ms: one_of(rng, [2_500, 6_000]),
            max_outage_ms: 1_500,
            has_key_writers: true,
            ..Self::from_seed_v1(seed)
        };
        if rng.random_bool(0.5) {
            let cleanup = one_of(rng, [CleanupPolicy::Retention, CleanupPolicy::Compaction]);
            scenario.topics.push(topic(WINDOW_TOPIC, cleanup));
        }
        let has_other_faults = rng.random_ratio(2, 3);
        // The writers expect their records to stay.
        let is_allowed = |fault: &Fault| *fault != Fault::RecreateTopic;
        (scenario.faults).retain(|fault| has_other_faults && is_allowed(fault));
        scenario.add_long_absence(rng);
        scenario.draw_wrong_clock(seed);
        scenario
    }

    /// Makes a node stay away for most of the run, and shortens `delete.retention.ms`. Compaction
    /// follows the checkpoints, five seconds apart, and purges in its second pass.
    pub(super) fn add_long_absence(&mut self, rng: &mut SmallRng) {
        self.fault_sequence = Some(FaultSequence::LongAbsence);
        self.fault_period_ms = rng.random_range(14_000..18_000);
        self.lag_max_ms = 1_000;
        self.delete_retention_ms = Some(one_of(rng, [0, 500, 2_000]));
    }

    /// The settings of the nodes that make records and producers expire within a run.
    pub(super) fn expiry_settings(&self) -> Vec<(&'static str, String)> {
        let mut settings = Vec::new();
        if let Some(ms) = self.delete_retention_ms {
            settings.push(("log.cleaner.delete.retention.ms", ms));
        }
        if self.has_key_writers {
            settings.push(("log.retention.ms", 6_000));
            settings.push(("producer.id.expiration.ms", 2_000));
        } else if self.has_wrong_clock && self.store.is_none() {
            settings.push(("log.retention.ms", super::wrong_clock::RETENTION_MS));
        }
        let as_text = |(name, ms): (_, u64)| (name, ms.to_string());
        settings.into_iter().map(as_text).collect()
    }
}

impl Nemesis {
    /// Keeps a random node down, or cut off, until shortly before `end`. Then it may lead.
    pub(super) async fn long_absence(&self, end: Instant) -> Option<()> {
        let cluster = &self.cluster;
        // It must have records, and transactions that are open, before it leaves.
        sleep(self.random_duration(500, 1_500)).await;
        let machine = cluster.random_machine();
        let returns_at = end - self.random_duration(0, 2_500);
        let (is_cut_off, is_orderly) = (cluster.chance(25), cluster.chance(30));
        note!(cluster.env.trace, "node {} goes away", machine.id);
        // Again and again, because the end of another fault would bring it back.
        while Instant::now() < returns_at {
            if is_cut_off {
                self.cluster.isolate(machine.id);
            } else if is_orderly && machine.serving_node().is_some() {
                machine.stop();
            } else if machine.is_running() {
                machine.kill(cluster.chance(30));
            }
            let left = returns_at - Instant::now();
            machine.restart_in(left.as_millis() as u64);
            sleep(left.min(10 * CHECK_INTERVAL)).await;
        }
        cluster.env.net.heal();
        let (id, _) = cluster.choose(cluster.partitions())?;
        let node = NodeId::new(machine.id);
        let left = end.saturating_duration_since(Instant::now());
        self.wait_for_registration(id, left, |now| now.isr.contains(&node))
            .await?;
        self.transfer_leadership(id, node).await
    }
}

/// Runs the writers and the faults on a cluster that has formed, and checks the result.
pub(super) async fn run(cluster: &Arc<Cluster>) -> Result<(), String> {
    let mut plans = cluster.env.scenario.topics.iter();
    if plans.any(|it| it.name == WINDOW_TOPIC && it.cleanup == CleanupPolicy::Compaction) {
        let policy = (
            "cleanup.policy".to_owned(),
            Some("compact,delete".to_owned()),
        );
        let command = Command::SetConfigs {
            resource: ConfigResource::Topic(WINDOW_TOPIC.into()),
            changes: vec![policy],
        };
        cluster.propose(command).await;
    }
    wait_until_resolved(CONVERGENCE_TIMEOUT, || cluster.convergence_problem()).await?;
    tokio::select! {
        biased;
        Err(violation) = look_for_aborted_records(cluster) => Err(violation),
        result = run_writers(cluster) => result,
    }
}

async fn run_writers(cluster: &Arc<Cluster>) -> Result<(), String> {
    let (stop, mut writers) = (CancellationToken::new(), JoinSet::new());
    for (partition, _) in cluster.partitions() {
        for number in 0..WRITERS_PER_PARTITION {
            writers.spawn(Writer::new(cluster.clone(), partition, number).run(stop.clone()));
        }
    }
    let nemesis = Arc::new(Nemesis::new(cluster.clone()));
    let fault_period_ms = cluster.env.scenario.fault_period_ms;
    nemesis.clone().run(fault_period_ms).await;

    note!(cluster.env.trace, "all faults end, and the writers finish");
    stop.cancel();
    wait_for_recovery(cluster, &nemesis).await?;
    let written = timeout(CONVERGENCE_TIMEOUT, writers.join_all()).await;
    let mut expected: BTreeMap<TopicPartition, View> = BTreeMap::new();
    for (partition, view) in written.map_err(|_elapsed| "a write is never acknowledged")? {
        expected.entry(partition).or_default().extend(view);
    }
    wait_for_recovery(cluster, &nemesis).await?;
    cluster.check_views(|partition| expected.get(&partition).cloned())
}

async fn look_for_aborted_records(cluster: &Cluster) -> Result<Infallible, String> {
    loop {
        sleep(READ_INTERVAL).await;
        let Some(node) = cluster.random_serving_node() else {
            continue;
        };
        for replica in node.partitions.all() {
            let records = committed_records(&replica).unwrap_or_else(|error| {
                cluster.report_read_error(&node, replica.id(), &error);
                Vec::new()
            });
            if let Some(record) = records.iter().find(|it| it.value == ABORTED) {
                return Err(format!(
                    "node {} returns the aborted record at offset {} of {}",
                    node.process.machine,
                    record.offset,
                    replica.topic()
                ));
            }
        }
    }
}
