//! The nemesis causes faults, and does the work of administrators at the same time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_core::log::LogOffsets;
use chronik_core::metadata::{Command, ConfigResource, Degradation, ElectionKind, Move, Outcome};
use chronik_kafka::testing::{decoded, encoded};
use kafka_wire::{DeleteRecordsRequest, DeleteRecordsResponse, KafkaRequest as _};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use super::coordinators::plan::SCRATCH_TOPIC;
use super::damage::DamageState;
use super::network::Latency;
use super::requests::{CLIENT_ADDRESS, delete_records_request, handle};
use super::scenario::{CleanupPolicy, Fault, TopicPlan};
use super::sick_nodes::maintenance;
use super::trace::note;
use super::voters::VoterChanges;

pub(super) struct Nemesis {
    pub(super) cluster: Arc<Cluster>,
    /// Whether a disk can still be wiped in this run.
    is_wipe_allowed: AtomicBool,
    voter_changes: Mutex<VoterChanges>,
    pub(super) damage: Mutex<DamageState>,
}

impl Nemesis {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        let scenario = &cluster.env.scenario;
        let voter_changes = Mutex::new(VoterChanges::new(scenario.nodes, scenario.voters));
        Self {
            cluster,
            is_wipe_allowed: AtomicBool::new(true),
            voter_changes,
            damage: Mutex::default(),
        }
    }

    /// Causes the faults of the scenario for this time.
    pub(super) async fn run(self: Arc<Self>, duration_ms: u64) {
        let end = Instant::now() + Duration::from_millis(duration_ms);
        let sequence = async {
            if let Some(sequence) = self.cluster.env.scenario.fault_sequence {
                self.run_sequence(sequence, end).await;
            }
        };
        tokio::join!(biased; self.clone().cause_random_faults(end), sequence);
    }

    /// Starts one random fault after the other. A fault that takes time continues in the
    /// background.
    async fn cause_random_faults(self: Arc<Self>, end: Instant) {
        let scenario = self.cluster.env.scenario.clone();
        if scenario.faults.is_empty() {
            return;
        }
        while Instant::now() < end && self.wait_for_progress(end).await {
            sleep(Duration::from_millis(
                self.cluster.rng.below(scenario.max_fault_interval_ms),
            ))
            .await;
            self.start_random_fault();
            if scenario.producers > 0 && self.cluster.chance(30) {
                self.cluster.check_replicas();
            }
        }
    }

    /// Starts one of the scenario's faults.
    pub(super) fn start_random_fault(self: &Arc<Self>) {
        let faults = &self.cluster.env.scenario.faults;
        let fault = faults[self.cluster.rng.below(faults.len() as u64) as usize];
        note!(self.cluster.env.trace, "fault: {fault:?}");
        self.start_fault(fault);
    }

    fn start_fault(self: &Arc<Self>, fault: Fault) {
        let cluster = &self.cluster;
        let (rng, max_outage_ms) = (&cluster.rng, cluster.env.scenario.max_outage_ms);
        match fault {
            Fault::Kill | Fault::PowerLoss => {
                let machine = cluster.random_machine();
                machine.kill(fault == Fault::PowerLoss);
                machine.restart_in(rng.below(max_outage_ms));
            }
            Fault::PowerLossOfAll => {
                for machine in &cluster.machines {
                    machine.kill(true);
                    machine.restart_in(rng.below(max_outage_ms / 2));
                }
            }
            Fault::TornWrite => cluster
                .random_machine()
                .lose_power_at_operation(1 + rng.below(60)),
            Fault::Stop => cluster.random_machine().stop(),
            Fault::Wipe => self.wipe_random_machine(),
            Fault::Cut | Fault::OneWayCut => {
                let (one, other) = (cluster.random_machine().id, cluster.random_machine().id);
                if one != other {
                    note!(cluster.env.trace, "node {other} gets no data from {one}");
                    cluster.env.net.cut(one, other);
                    if fault == Fault::Cut {
                        note!(cluster.env.trace, "node {one} gets no data from {other}");
                        cluster.env.net.cut(other, one);
                    }
                    self.after_random_delay(max_outage_ms, |nemesis| {
                        nemesis.cluster.env.net.heal();
                    });
                }
            }
            Fault::Isolate => {
                self.cluster.isolate(cluster.random_machine().id);
                self.after_random_delay(max_outage_ms, |nemesis| nemesis.cluster.env.net.heal());
            }
            Fault::BlockedPort => self.block_port(),
            Fault::LateMessages => {
                let normal = cluster.env.scenario.latency;
                cluster.env.net.set_latency(Latency {
                    late_one_in: 20,
                    ..normal
                });
                self.after_random_delay(2_000, move |nemesis| {
                    nemesis.cluster.env.net.set_latency(normal);
                });
            }
            Fault::SlowDisk => {
                let machine = cluster.random_machine().clone();
                let normal_us = cluster.env.scenario.max_flush_us;
                machine.set_max_flush_us(50_000 + rng.below(1_000_000));
                self.after_random_delay(3_000, move |_| machine.set_max_flush_us(normal_us));
            }
            Fault::StalledDisk => self.stall_disks(),
            Fault::MoveReplica => self.move_replicas(),
            Fault::FurtherDir => self.disturb_further_dir(),
            Fault::ReplaceDir => self.replace_further_dir(),
            Fault::Damage => drop(tokio::spawn(self.clone().damage_disk())),
            Fault::FullDisk => {
                let machine = cluster.random_machine().clone();
                machine.set_free_bytes(Some(rng.below(20_000)));
                self.after_random_delay(3_000, move |_| machine.set_free_bytes(None));
            }
            Fault::ClockJump => cluster
                .random_machine()
                .set_clock_offset(rng.below(3_000_000) as i64 - 1_500_000),
            Fault::KillCoordinator | Fault::MoveCoordinator | Fault::IsolateCoordinator => {
                let nemesis = self.clone();
                tokio::spawn(async move { nemesis.disturb_coordinator(fault).await });
            }
            Fault::Reassign
            | Fault::CancelReassignments
            | Fault::Drain
            | Fault::Maintenance
            | Fault::Voters
            | Fault::PreferredLeaders
            | Fault::RecreateTopic
            | Fault::MinInsync
            | Fault::DeleteRecords => {
                let nemesis = self.clone();
                tokio::spawn(async move { nemesis.administrate(fault).await });
            }
        }
    }

    /// Calls a function after a random time of less than `max_ms`.
    pub(super) fn after_random_delay(
        self: &Arc<Self>,
        max_ms: u64,
        function: impl FnOnce(&Self) + Send + 'static,
    ) {
        let (nemesis, delay) = (
            self.clone(),
            Duration::from_millis(self.cluster.rng.below(max_ms)),
        );
        tokio::spawn(async move {
            sleep(delay).await;
            function(&nemesis);
        });
    }

    fn wipe_random_machine(&self) {
        if self.claim_wipe() {
            let machine = self.cluster.random_machine();
            machine.wipe();
            machine.restart_in(
                self.cluster
                    .rng
                    .below(self.cluster.env.scenario.max_outage_ms),
            );
        }
    }

    /// Returns `true` once in a run. Then the caller can wipe a disk, because acknowledged records
    /// have another copy. A second lost disk could have the last one.
    pub(super) fn claim_wipe(&self) -> bool {
        self.is_wipe_allowed.swap(false, Ordering::Relaxed)
    }

    /// Does one of the operations of an administrator.
    async fn administrate(&self, operation: Fault) {
        let cluster = &self.cluster;
        let partitions = cluster.partitions();
        if partitions.is_empty() {
            return;
        }
        let (partition, plan) =
            partitions[cluster.rng.below(partitions.len() as u64) as usize].clone();
        let all_partitions = || {
            partitions
                .iter()
                .map(|(partition, _)| *partition)
                .collect::<Vec<_>>()
        };
        let node = NodeId::new(cluster.random_machine().id);
        let command = match operation {
            Fault::Reassign => {
                let target = cluster.random_nodes(plan.replicas);
                Command::BeginReassignment(vec![Move {
                    partition,
                    target,
                    partition_epoch: None,
                }])
            }
            Fault::CancelReassignments => Command::CancelReassignment(all_partitions()),
            Fault::Drain if cluster.chance(50) => Command::BeginDrain(node),
            Fault::Drain => Command::CancelDrain(node),
            Fault::Maintenance => maintenance(node, cluster.chance(50)),
            Fault::PreferredLeaders => Command::ElectLeaders {
                kind: ElectionKind::Preferred,
                partitions: all_partitions(),
            },
            Fault::Voters => return self.change_voter(node).await,
            Fault::DeleteRecords => return self.delete_records(partition, &plan).await,
            Fault::MinInsync => {
                let lowest = cluster.env.scenario.lowest_min_insync();
                let min_insync = lowest + cluster.rng.below(4 - lowest);
                let value = Some(min_insync.to_string());
                Command::SetConfigs {
                    resource: ConfigResource::Topic(plan.name.into()),
                    changes: vec![("min.insync.replicas".to_owned(), value)],
                }
            }
            _ if cluster.env.scenario.coordinators.is_some() => {
                return cluster.recreate_topic(SCRATCH_TOPIC).await;
            }
            _ => {
                let names = cluster.topic_names();
                let name = names[cluster.rng.below(names.len() as u64) as usize].clone();
                return cluster.recreate_topic(&name).await;
            }
        };
        let outcome = cluster.propose(command).await;
        note!(
            cluster.env.trace,
            "the outcome of {operation:?}: {outcome:?}"
        );
    }

    /// Deletes the records of a partition up to a random committed offset.
    async fn delete_records(&self, id: TopicPartition, plan: &TopicPlan) {
        let cluster = &self.cluster;
        let leader = cluster
            .newest_image()
            .and_then(|image| image.partition(&id)?.leader);
        let Some(node) =
            leader.and_then(|leader| cluster.machines[leader.get() as usize].serving_node())
        else {
            return;
        };
        let result = cluster.call(&node, async |node| {
            // The DeleteRecords API rejects compacted topics.
            let partition = node
                .partitions
                .get(&id)
                .filter(|_| plan.cleanup != CleanupPolicy::Compaction)?;
            let LogOffsets {
                log_start,
                high_watermark,
                ..
            } = partition.offsets();
            let end =
                log_start.get() + cluster.rng.below(high_watermark.since(log_start) + 1) as i64;
            cluster.checker.record_deletion(id, end);
            if cluster.env.scenario.damage.is_some() {
                cluster.checker.allow_gaps_below(id, end);
            }
            // Not through the network, because the topic's name may mean another topic by then.
            let request = encoded(&delete_records_request(&plan.name, id, end), 2);
            let key = DeleteRecordsRequest::API_KEY.value();
            let body = handle(node, CLIENT_ADDRESS, key, 2, request).await?;
            let response: DeleteRecordsResponse = decoded(&body, 2);
            let error = response.topics[0].partitions[0].error_code;
            if error == 0 {
                cluster.checker.record_acked_deletion(id, end);
            }
            Some((end, error))
        });
        let result = result.await;
        note!(
            cluster.env.trace,
            "records of {}-{} are deleted up to an offset: {result:?}",
            plan.name,
            id.partition
        );
    }

    /// Makes a voter a learner, or a learner a voter.
    async fn change_voter(&self, node: NodeId) {
        let Some(directory) = self
            .cluster
            .newest_image()
            .and_then(|image| Some(image.member(node)?.directory))
        else {
            return;
        };
        let Some(change) = self.voter_changes.lock().start_change(node) else {
            return;
        };
        let outcome = self
            .cluster
            .propose(Command::SetMemberVote {
                node: change.node,
                directory,
                vote: change.vote,
            })
            .await;
        note!(
            self.cluster.env.trace,
            "the outcome of {change:?}: {outcome:?}"
        );
        if let Some(outcome) = outcome {
            self.voter_changes
                .lock()
                .complete_change(change, outcome == Outcome::Done);
        }
    }

    /// Ends all faults, and starts the nodes that are not running.
    pub(super) fn end_faults(&self) {
        let cluster = &self.cluster;
        self.damage.lock().is_over = true;
        cluster.env.net.heal();
        cluster.env.net.set_latency(Latency {
            late_one_in: 0,
            ..cluster.env.scenario.latency
        });
        for machine in &cluster.machines {
            machine.end_faults();
            if !machine.is_running() {
                machine.restart_in(0);
            }
        }
    }

    /// Ends the maintenance of all nodes. Any other degraded node must return by itself.
    pub(super) async fn end_maintenance(&self) {
        let Some(image) = self.cluster.newest_image() else {
            return;
        };
        let degraded = image.degraded_nodes();
        let nodes = degraded.filter(|(_, cause)| **cause == Degradation::Maintenance);
        for node in nodes.map(|(node, _)| node).collect::<Vec<_>>() {
            self.cluster.propose(maintenance(node, false)).await;
        }
    }

    /// Cancels all drains. Returns `true` if there were none.
    pub(super) async fn cancel_drains(&self) -> bool {
        let Some(image) = self.cluster.newest_image() else {
            return false;
        };
        let drained: Vec<_> = image.drains().map(|(node, _)| node).collect();
        for node in &drained {
            self.cluster.propose(Command::CancelDrain(*node)).await;
        }
        drained.is_empty()
    }
}
