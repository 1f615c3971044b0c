//! Faults that aim at coordinators, and at the short moments in which a transaction ends.
//! `FaultSequence` describes the sequences.

use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_core::stream::Partition;
use tokio::time::{Instant, sleep};

use super::client::CoordinatorType;
use super::plan::TOPIC;
use super::producer::COMMITS;
use super::records::TransactionState;
use crate::batches::{Batch, Record, uncommitted_batches};
use crate::fault_sequences::{REACTION_TIMEOUT, other_replicas};
use crate::nemesis::Nemesis;
use crate::scenario::Fault;
use crate::trace::note;
use crate::{CHECK_INTERVAL, wait_until_resolved};

/// Less than a record needs to be committed.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A partition and its replicas.
struct Replicas {
    id: TopicPartition,
    leader: NodeId,
    followers: Vec<NodeId>,
}

impl Nemesis {
    /// In a run with coordinators, mostly waits for the next commit of a transaction. Otherwise most
    /// faults would hit a cluster that is down already. Returns `false` if `end` comes first.
    pub(crate) async fn wait_for_progress(&self, end: Instant) -> bool {
        let env = &self.cluster.env;
        if env.scenario.coordinators.is_none() {
            return true;
        }
        let commits = || env.trace.counts().get(COMMITS);
        let before = commits();
        if before > 0 && self.cluster.chance(35) {
            return true;
        }
        while commits() == before && Instant::now() < end {
            sleep(CHECK_INTERVAL).await;
        }
        Instant::now() < end
    }

    /// Kills, isolates or moves a random coordinator.
    pub(crate) async fn disturb_coordinator(&self, fault: Fault) -> Option<()> {
        let cluster = &self.cluster;
        let replicas = self.random_coordinator()?;
        let leader = replicas.leader.get();
        match fault {
            Fault::KillCoordinator => {
                let machine = &cluster.machines[leader as usize];
                machine.kill(cluster.chance(30));
                machine.restart_in(cluster.rng.below(1_000));
            }
            Fault::IsolateCoordinator => {
                self.cluster.isolate(leader);
                sleep(self.random_duration(500, 3_000)).await;
                cluster.env.net.heal();
            }
            _ => {
                let successor = cluster.choose(replicas.followers)?;
                self.transfer_leadership(replicas.id, successor).await?;
            }
        }
        Some(())
    }

    pub(crate) async fn prepare_not_committed(&self) -> Option<()> {
        let is_prepare = |batch: &Batch| {
            let mut states = batch.records.iter().filter_map(Record::transaction_state);
            states.any(|(_, state)| matches!(state, TransactionState::Prepare(_)))
        };
        let topic = CoordinatorType::Transaction.topic();
        let replicas = self
            .wait_for_leader(topic, |leader| has_uncommitted(leader, is_prepare))
            .await?;
        let [informed, uninformed] = *replicas.followers.first_chunk()?;
        self.cut_replication(replicas.leader, uninformed);
        self.cut_replication(informed, uninformed);
        sleep(self.random_duration(50, 200)).await;
        for successor in [informed, uninformed] {
            self.transfer_leadership(replicas.id, successor).await?;
            sleep(self.random_duration(100, 400)).await;
        }
        Some(())
    }

    pub(crate) async fn marker_not_committed(&self) -> Option<()> {
        let ends_transaction = |leader: &Partition| {
            has_unstable_records(leader) && has_uncommitted(leader, |it| it.marker.is_some())
        };
        let replicas = self.wait_for_leader(TOPIC, ends_transaction).await?;
        let [one, other] = *replicas.followers.first_chunk()?;
        self.cut_replication(replicas.leader, one);
        self.cut_replication(replicas.leader, other);
        self.cut_replication(one, other);
        let machine = &self.cluster.machines[replicas.leader.get() as usize];
        let stopped = machine.serving_node()?.process;
        // An orderly stop writes a snapshot of the producers, so the start does not read the marker.
        machine.stop();
        machine.restart_in(0);
        let restart = wait_until_resolved(2 * REACTION_TIMEOUT, || {
            let node = machine.serving_node();
            node.is_none_or(|it| it.process == stopped)
                .then(String::new)
        });
        restart.await.ok()?;
        sleep(self.random_duration(100, 300)).await;
        Some(())
    }

    pub(crate) async fn offline_in_transaction(&self) -> Option<()> {
        let replicas = self.wait_for_leader(TOPIC, has_unstable_records).await?;
        let machine = &self.cluster.machines[replicas.leader.get() as usize];
        let outage = self.random_duration(500, 2_500);
        machine.kill(self.cluster.chance(30));
        machine.restart_in(outage.as_millis() as u64);
        sleep(outage).await;
        Some(())
    }

    pub(crate) async fn coordinator_loses_isr(&self) -> Option<()> {
        let topic = self.random_coordinator_topic()?;
        let is_writing = |leader: &Partition| has_uncommitted(leader, |it| it.marker.is_none());
        let replicas = self.wait_for_leader(topic, is_writing).await?;
        for follower in replicas.followers {
            self.cut_replication(replicas.leader, follower);
        }
        self.wait_for_registration(replicas.id, REACTION_TIMEOUT, |now| now.isr.len() == 1)
            .await?;
        sleep(self.random_duration(50, 300)).await;
        Some(())
    }

    pub(crate) async fn slow_verification(&self) -> Option<()> {
        let delay = self.random_duration(30, 150);
        self.cluster.env.net.delay_grpc_responses(delay);
        sleep(self.random_duration(1_000, 2_000)).await;
        Some(())
    }

    pub(crate) async fn share_state_not_committed(&self) -> Option<()> {
        let is_writing = |leader: &Partition| has_uncommitted(leader, |_| true);
        let topic = CoordinatorType::Share.topic();
        let coordinator = self.wait_for_leader(topic, is_writing).await?;
        let follower = self.cluster.choose(coordinator.followers)?;
        self.cut_replication(coordinator.leader, follower);
        sleep(self.random_duration(200, 600)).await;
        for id in self.cluster.partitions_of_topic(TOPIC) {
            let successor = self.cluster.choose(self.aim_at(TOPIC, id)?.followers)?;
            self.transfer_leadership(id, successor).await?;
        }
        // Its log may lack the waiting writes.
        if self.cluster.chance(50) {
            self.transfer_leadership(coordinator.id, follower).await?;
        }
        Some(())
    }

    fn random_coordinator_topic(&self) -> Option<&'static str> {
        let types = self.cluster.env.scenario.coordinators?.coordinator_types();
        Some(self.cluster.choose(types)?.topic())
    }

    fn random_coordinator(&self) -> Option<Replicas> {
        let cluster = &self.cluster;
        let topic = self.random_coordinator_topic()?;
        self.aim_at(topic, cluster.choose(cluster.partitions_of_topic(topic))?)
    }

    /// Waits until the leader of one of a topic's partitions meets a condition.
    async fn wait_for_leader(
        &self,
        topic: &str,
        condition: impl Fn(&Partition) -> bool,
    ) -> Option<Replicas> {
        let partitions = self.cluster.partitions_of_topic(topic);
        let deadline = Instant::now() + REACTION_TIMEOUT / 2;
        while Instant::now() < deadline {
            for node in self.cluster.serving_nodes() {
                let mut replicas = partitions.iter().filter_map(|id| node.partitions.get(id));
                if let Some(leader) = replicas.find(|it| it.led_epoch().is_some() && condition(it))
                {
                    return self.aim_at(topic, leader.id());
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    fn aim_at(&self, topic: &str, id: TopicPartition) -> Option<Replicas> {
        let image = self.cluster.newest_image()?;
        let registration = image.partition(&id)?;
        let (leader, index) = (registration.leader?, id.partition);
        let trace = &self.cluster.env.trace;
        note!(trace, "the fault hits {topic}-{index} at node {leader}");
        Some(Replicas {
            id,
            leader,
            followers: other_replicas(registration, leader),
        })
    }
}

fn has_unstable_records(replica: &Partition) -> bool {
    let offsets = replica.offsets();
    offsets.last_stable < offsets.high_watermark
}

fn has_uncommitted(replica: &Partition, condition: impl Fn(&Batch) -> bool) -> bool {
    uncommitted_batches(replica).is_ok_and(|batches| batches.iter().any(condition))
}
