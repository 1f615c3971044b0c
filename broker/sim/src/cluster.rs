//! All machines of a run, and how clients and administrators reach the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::rng::Rng;
use chronik_core::metadata::{Command, Image, MetadataPlane as _, NewTopic, Outcome};
use chronik_core::stream::Partition;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::checker::{Checker, RecordValue, read_records};
use super::machine::{Machine, ServingNode, SimEnvironment};
use super::scenario::{CleanupPolicy, Scenario, TopicPlan};
use super::trace::note;

/// How long an administrator waits for a response.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two attempts of an administrator.
const COMMAND_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A call got no response: the node has ended, or the response was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NoResponse;

pub(super) struct Cluster {
    pub(super) env: SimEnvironment,
    pub(super) machines: Vec<Arc<Machine>>,
    pub(super) checker: Checker,
    /// The random choices of clients, faults and administrators.
    pub(super) rng: Rng,
    /// The topics that should exist, by name, each with its newest id.
    topics: Mutex<BTreeMap<String, (TopicId, TopicPlan)>>,
}

impl Cluster {
    pub(super) fn new(env: SimEnvironment) -> Arc<Self> {
        let machines = (0..env.scenario.nodes)
            .map(|id| Machine::new(id, env.clone()))
            .collect();
        Arc::new(Self {
            checker: Checker::new(env.trace.clone()),
            rng: Rng::seeded(env.seed ^ 0xc105_7e12),
            machines,
            env,
            topics: Mutex::default(),
        })
    }

    pub(super) fn random_machine(&self) -> &Arc<Machine> {
        &self.machines[self.rng.below(self.machines.len() as u64) as usize]
    }

    /// Returns `true` with a probability of `percent`.
    pub(super) fn chance(&self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    /// Returns a random one of the choices, if there are any.
    pub(super) fn choose<T>(
        &self,
        choices: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    ) -> Option<T> {
        let mut choices = choices.into_iter();
        choices.nth(self.rng.below(choices.len() as u64) as usize)
    }

    pub(super) fn serving_nodes(&self) -> Vec<Arc<ServingNode>> {
        self.machines
            .iter()
            .filter_map(|machine| machine.serving_node())
            .collect()
    }

    pub(super) fn random_serving_node(&self) -> Option<Arc<ServingNode>> {
        self.choose(self.serving_nodes())
    }

    /// The newest metadata image of the serving nodes.
    pub(super) fn newest_image(&self) -> Option<Arc<Image>> {
        self.serving_nodes()
            .iter()
            .map(|node| node.raft.image())
            .max_by_key(|image| image.index())
    }

    /// Calls a node as a client does: the request and the response take time, and can get lost.
    pub(super) async fn call<T, F>(&self, node: &Arc<ServingNode>, work: F) -> Result<T, NoResponse>
    where
        F: AsyncFnOnce(&ServingNode) -> T,
    {
        sleep(self.env.net.delay()).await;
        if node.has_ended() || self.chance(1) {
            return Err(NoResponse);
        }
        let mut withdrawn = node.broker.withdrawn.clone();
        let response = tokio::select! {
            biased;
            true = async { withdrawn.wait_for(|it| *it).await.is_ok() } => return Err(NoResponse),
            response = work(node) => response,
        };
        sleep(self.env.net.delay()).await;
        if node.has_ended() || self.chance(1) {
            Err(NoResponse)
        } else {
            Ok(response)
        }
    }

    /// Proposes a command at a random node. `None` if there is no response.
    pub(super) async fn propose(&self, command: Command) -> Option<Outcome> {
        let node = self.random_serving_node()?;
        let outcome = timeout(COMMAND_TIMEOUT, node.raft.propose(command)).await;
        outcome.ok()?.ok().filter(|_| !node.has_ended())
    }

    /// The partitions of all topics that should exist.
    pub(super) fn partitions(&self) -> Vec<(TopicPartition, TopicPlan)> {
        let topics = self.topics.lock();
        let partitions_of = |(id, plan): &(TopicId, TopicPlan)| {
            let plan = plan.clone();
            partitions_of(*id, &plan).map(move |partition| (partition, plan.clone()))
        };
        topics.values().flat_map(partitions_of).collect()
    }

    /// The partitions of a topic. Empty while it is being deleted.
    pub(super) fn partitions_of_topic(&self, name: &str) -> Vec<TopicPartition> {
        let topics = self.topics.lock();
        let topic = topics.get(name).into_iter();
        topic
            .flat_map(|(id, plan)| partitions_of(*id, plan))
            .collect()
    }

    /// Creates a topic, and tries again until it exists.
    pub(super) async fn create_topic(&self, plan: &TopicPlan) {
        // The ids of all attempts. A node with an old image may still have another topic with this
        // name.
        let mut proposed = BTreeSet::new();
        loop {
            let id = TopicId::from_uuid(self.rng.uuid()).expect("a random id is not zero");
            let assignment = (0..plan.partitions)
                .map(|_| self.random_nodes(plan.replicas))
                .collect();
            let topic = NewTopic {
                name: plan.name.clone(),
                id,
                assignment,
                configs: configs(plan, &self.env.scenario),
            };
            // Even without a response, the topic may have been created. So look into the image.
            let outcome = self.propose(Command::CreateTopic(topic)).await;
            proposed.insert(id);
            let found = self
                .newest_image()
                .and_then(|image| image.topic(&plan.name).map(|topic| topic.id));
            if let Some(id) = found.filter(|id| proposed.contains(id)) {
                return self.add_topic(id, plan);
            }
            note!(
                self.env.trace,
                "topic {} does not exist yet. The outcome of the last attempt: {outcome:?}",
                plan.name
            );
            sleep(COMMAND_RETRY_INTERVAL).await;
        }
    }

    /// Makes a topic known to the clients, the nemesis and the checker.
    pub(super) fn add_topic(&self, id: TopicId, plan: &TopicPlan) {
        note!(self.env.trace, "topic {} exists with id {id:?}", plan.name);
        // The checker's rules don't hold for a topic that may lose committed records.
        let store = self.env.scenario.store.as_ref();
        let is_mirrored = self.env.site.is_some() && !plan.name.starts_with("__");
        let is_checked =
            !is_mirrored && !store.is_some_and(|store| store.has_unclean_elections(&plan.name));
        for partition in partitions_of(id, plan).filter(|_| is_checked) {
            self.checker
                .add_partition(partition, &plan.name, plan.cleanup);
        }
        self.topics
            .lock()
            .insert(plan.name.clone(), (id, plan.clone()));
    }

    /// Deletes a topic, and creates it again.
    pub(super) async fn recreate_topic(&self, name: &str) {
        if let Some(plan) = self.delete_topic(name).await {
            self.create_topic(&plan).await;
        }
    }

    /// `None` if there is no such topic.
    pub(super) async fn delete_topic(&self, name: &str) -> Option<TopicPlan> {
        let (id, plan) = self.topics.lock().remove(name)?;
        note!(self.env.trace, "topic {name} is being deleted");
        loop {
            let outcome = self.propose(Command::DeleteTopic(id)).await;
            if outcome.is_some()
                && self
                    .newest_image()
                    .is_some_and(|image| image.topic_by_id(id).is_none())
            {
                break;
            }
            sleep(COMMAND_RETRY_INTERVAL).await;
        }
        Some(plan)
    }

    /// The names of the topics that should exist.
    pub(super) fn topic_names(&self) -> Vec<String> {
        self.topics.lock().keys().cloned().collect()
    }

    /// Returns `count` different nodes in random order.
    pub(super) fn random_nodes(&self, count: usize) -> Vec<NodeId> {
        let mut nodes: Vec<_> = self
            .machines
            .iter()
            .map(|machine| NodeId::new(machine.id))
            .collect();
        while nodes.len() > count {
            nodes.remove(self.rng.below(nodes.len() as u64) as usize);
        }
        let first = self.rng.below(nodes.len() as u64) as usize;
        nodes.rotate_left(first);
        nodes
    }

    /// Cuts all links of a machine.
    pub(super) fn isolate(&self, isolated: i32) {
        note!(self.env.trace, "node {isolated} is isolated");
        let net = &self.env.net;
        for machine in self
            .machines
            .iter()
            .filter(|machine| machine.id != isolated)
        {
            net.cut(isolated, machine.id);
            net.cut(machine.id, isolated);
        }
    }

    /// Reports all nodes that take themselves for a leader to the checker.
    pub(super) fn record_leaders(&self) {
        for node in self.serving_nodes() {
            for partition in node.partitions.all() {
                if let Some(epoch) = partition.led_epoch() {
                    self.checker
                        .record_leader(partition.id(), epoch, node.process);
                    let log_start = partition.offsets().log_start;
                    self.checker
                        .check_log_start(partition.id(), epoch, log_start);
                }
            }
        }
    }

    /// The newest epoch in which a node has led a partition.
    pub(super) fn newest_epoch(&self, id: TopicPartition) -> Option<LeaderEpoch> {
        let nodes = self.serving_nodes();
        let current = nodes
            .iter()
            .filter_map(|node| node.partitions.get(&id)?.led_epoch());
        current.chain(self.checker.newest_epoch(id)).max()
    }

    /// Checks that each replica that can be elected has all committed records on its disk.
    pub(super) fn check_electable_replicas(&self) {
        let Some(image) = self
            .newest_image()
            .filter(|image| self.checker.is_newest_image(image.index()))
        else {
            return;
        };
        for (partition, _) in self.partitions() {
            // A leader that recovers is in the ISR while it gets its records from the store.
            let registration = image.partition(&partition);
            let Some(registration) = registration.filter(|it| it.recovery.is_none()) else {
                continue;
            };
            let replicas: Vec<_> = self
                .serving_nodes()
                .iter()
                .filter_map(|node| {
                    Some((
                        node.process.machine,
                        node.partitions.get(&partition)?.offsets(),
                    ))
                })
                .collect();
            for (_, offsets) in &replicas {
                self.checker
                    .record_high_watermark(partition, offsets.high_watermark.get());
            }
            for (machine, offsets) in replicas {
                let node = NodeId::new(machine);
                let is_electable = registration.is_eligible(node);
                // Some damage leaves no trace on its node, which learns of it from the others.
                if is_electable && !self.machines[machine as usize].is_damaged() {
                    self.checker
                        .check_electable(partition, machine, offsets.flushed_end.get());
                }
            }
        }
    }

    /// Reads all replicas up to their high watermarks, and checks the records.
    pub(super) fn check_replicas(&self) {
        for node in self.serving_nodes() {
            for (partition, _) in self.partitions() {
                if let Some(replica) = node.partitions.get(&partition) {
                    self.check_replica(&node, &replica);
                }
            }
        }
    }

    fn check_replica(&self, node: &ServingNode, replica: &Partition) {
        let offsets = replica.offsets();
        self.checker
            .record_log_start(replica.id(), offsets.log_start);
        let mut from = offsets.log_start;
        while from < offsets.high_watermark {
            match read_records(replica, from, offsets.high_watermark, 1 << 20) {
                Ok(chunk) => {
                    self.checker.check_records(
                        replica.id(),
                        node.process.machine,
                        from.get(),
                        &chunk.records,
                    );
                    let Some(end) = chunk.end else { break };
                    from = end;
                }
                Err(error) => return self.report_read_error(node, replica.id(), &error),
            }
        }
    }

    /// Reports a read error as a violation, unless the node has ended or one of its disks has failed
    /// or is damaged.
    pub(super) fn report_read_error(
        &self,
        node: &ServingNode,
        partition: TopicPartition,
        error: &dyn std::fmt::Display,
    ) {
        let machine = &self.machines[node.process.machine as usize];
        let has_bad_disk = machine.has_failed_disk() || machine.is_damaged();
        if !node.has_ended() && !machine.has_lost_power() && !has_bad_disk {
            self.checker.report_violation(format!(
                "node {} cannot read {partition:?}: {error}",
                machine.id
            ));
        }
    }

    /// Checks the complete logs of all replicas at the end of a run.
    pub(super) fn check_final_logs(&self) {
        for node in self.serving_nodes() {
            for (partition, _) in self.partitions() {
                let Some(replica) = node.partitions.get(&partition) else {
                    continue;
                };
                let offsets = replica.offsets();
                self.checker.record_log_start(partition, offsets.log_start);
                match read_all(&replica, offsets.log_start, offsets.high_watermark) {
                    Ok(records) => self.checker.check_final_log(
                        partition,
                        node.process.machine,
                        offsets.log_start.get(),
                        offsets.high_watermark.get(),
                        &records,
                    ),
                    Err(error) => self.report_read_error(&node, partition, &error),
                }
            }
        }
    }

    /// Whether a partition is offline for good, because the only member of its ISR was wiped before
    /// a record was acknowledged. Only an administrator can bring it back (rule 10).
    pub(super) fn is_offline(&self, partition: TopicPartition) -> bool {
        let image = self.newest_image();
        let registration = image.as_ref().and_then(|image| image.partition(&partition));
        registration.is_some_and(|it| it.isr.is_empty() && it.elr.is_empty())
            && !self.checker.has_acked(partition)
    }

    /// The first reason for which the cluster is not in its normal state: all nodes serve, and all
    /// replicas are in sync and equal.
    pub(super) fn convergence_problem(&self) -> Option<String> {
        let nodes = self.serving_nodes();
        if let Some(machine) = self
            .machines
            .iter()
            .find(|machine| machine.serving_node().is_none())
        {
            return Some(format!("node {} does not serve", machine.id));
        }
        let Some(image) = self.newest_image() else {
            return Some("no node serves".to_owned());
        };
        if let Some(late) = nodes
            .iter()
            .find(|node| node.raft.image().index() < image.index())
        {
            return Some(format!(
                "node {} has an old metadata image",
                late.process.machine
            ));
        }
        if let Some(node) = nodes.iter().find(|node| {
            let logs = &node.broker.logs;
            logs.has_offline_dir() || !logs.future_replicas().is_empty()
        }) {
            return Some(format!(
                "node {} has an offline data directory, or moves a replica",
                node.process.machine
            ));
        }
        if let Some(fenced) = image.nodes().find(|node| node.fenced) {
            return Some(format!("node {} is fenced", fenced.id));
        }
        if let Some((node, cause)) = image.degraded_nodes().next() {
            return Some(format!("node {node} is degraded: {cause}"));
        }
        for (id, plan) in self.partitions() {
            let name = format!("{}-{}", plan.name, id.partition);
            let Some(registration) = image.partition(&id) else {
                return Some(format!("{name} does not exist"));
            };
            let mut isr = registration.isr.clone();
            let mut replicas = registration.replicas.clone();
            isr.sort_unstable();
            replicas.sort_unstable();
            if self.is_offline(id) {
                continue;
            }
            if registration.leader.is_none()
                || registration.recovery.is_some()
                || registration.reassignment.is_some()
                || isr != replicas
            {
                return Some(format!(
                    "{name} has no leader, is being reassigned, or has a replica that is not in sync: {registration:?}"
                ));
            }
            let ends: Vec<(i32, Offset, Offset)> = nodes
                .iter()
                .filter(|node| replicas.contains(&NodeId::new(node.process.machine)))
                .filter_map(|node| {
                    Some((node.process.machine, node.partitions.get(&id)?.offsets()))
                })
                .map(|(machine, offsets)| (machine, offsets.log_end, offsets.high_watermark))
                .collect();
            let are_equal = ends.iter().all(|(_, log_end, high_watermark)| {
                *log_end == ends[0].1 && *high_watermark == ends[0].1
            });
            if ends.len() != replicas.len() || !are_equal {
                return Some(format!(
                    "the replicas of {name} differ. Node, log end and high watermark of each: {ends:?}"
                ));
            }
        }
        None
    }
}

fn partitions_of(topic: TopicId, plan: &TopicPlan) -> impl Iterator<Item = TopicPartition> + use<> {
    (0..plan.partitions).map(move |index| TopicPartition {
        topic,
        partition: PartitionIndex::new(index as i32),
    })
}

/// Reads all records of a replica from `from` up to, but not including, `end`. This takes several
/// reads, because each one ends with a segment.
pub(super) fn read_all(
    replica: &Partition,
    mut from: Offset,
    end: Offset,
) -> Result<Vec<(i64, RecordValue)>, String> {
    let mut records = Vec::new();
    while from < end {
        let chunk = read_records(replica, from, end, usize::MAX >> 1)?;
        records.extend(chunk.records);
        let Some(next) = chunk.end else { break };
        from = next;
    }
    Ok(records)
}

fn configs(plan: &TopicPlan, scenario: &Scenario) -> Vec<(String, String)> {
    let store = scenario.store.as_ref();
    let mut configs = Vec::new();
    if let Some(ms) = plan.segment_ms {
        configs.push(("segment.ms", ms.to_string()));
    }
    match plan.cleanup {
        CleanupPolicy::Never => configs.push(("retention.ms", "-1".to_owned())),
        CleanupPolicy::Retention if scenario.has_wrong_clock && store.is_none() => {}
        CleanupPolicy::Retention => configs.push(("retention.bytes", "5000".to_owned())),
        CleanupPolicy::Compaction => configs.push(("cleanup.policy", "compact".to_owned())),
    }
    for (name, value) in store.iter().flat_map(|store| store.topic_configs(plan)) {
        configs.retain(|(other, _)| *other != name);
        configs.push((name, value));
    }
    configs
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}
