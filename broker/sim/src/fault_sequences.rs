//! Faults that build on each other. Independent random faults rarely cause these situations, so the
//! rules of the replication protocol for them would hardly be tested. Each step waits for the
//! effect of the previous one.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_core::metadata::{
    Command, ElectionKind, MetadataPlane as _, Move, PartitionRegistration, VotingRole,
};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use tokio::time::{Instant, sleep};

use super::nemesis::Nemesis;
use super::network::{METADATA_PORT, WAL_PORT};
use super::scenario::{CleanupPolicy, Scenario};
use super::trace::note;

/// A sequence of faults. It is repeated as long as there are faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultSequence {
    /// A replica joins the ISR, but the leader does not learn of it and cannot replicate the next
    /// records to it. Then the leader fails (rule 6).
    LeaderMissesIsrJoin,
    /// A leader without followers fills its log, another replica takes over, and later the first
    /// one leads again (rules 3 and 9).
    DeposedLeaderReturns,
    /// A leader without followers continues until its log is due for compaction. Then another
    /// replica takes over.
    IsolatedLeaderCompacts,
    /// One of the two replicas that can be elected loses its disk, and then the other one fails
    /// (rule 10).
    EligibleReplicaWiped,
    /// A leader's disk refuses records that followers have flushed, and has space again soon. Or the
    /// leader loses them in a crash (rule 18).
    LeaderLosesSentRecords,
    /// The record that prepares the end of a transaction reaches one follower only. That follower
    /// takes over, and then the other one (rule commit-first).
    PrepareNotCommitted,
    /// A leader restarts while a marker in its log is not committed (rule stable-offset).
    MarkerNotCommitted,
    /// The only replica of a partition fails while a transaction is open in it
    /// (rule marker-retries).
    OfflineInTransaction,
    /// The ISR of a coordinator becomes too small during a write, and grows again
    /// (rule accepted-records).
    CoordinatorLosesIsr,
    /// Responses of coordinators to leaders are so slow that markers overtake them
    /// (rule txn-verification).
    SlowVerification,
    /// A node is away until compaction has purged what it missed (rule 17).
    LongAbsence,
    /// Partitions get new leaders while the share coordinator can't commit what the former ones have
    /// written (rule share-state).
    ShareStateNotCommitted,
}

/// Interval at which the metadata is checked for the effect of a step.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum time for the effect of a step if nothing else is wrong.
pub(super) const REACTION_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time until a wiped node serves again, and votes again if it did before.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);

impl FaultSequence {
    pub(super) const OF_REPLICATION: [Self; 4] = [
        Self::LeaderMissesIsrJoin,
        Self::DeposedLeaderReturns,
        Self::IsolatedLeaderCompacts,
        Self::EligibleReplicaWiped,
    ];

    /// Changes the scenario so that the sequence is possible.
    pub(super) fn prepare(self, scenario: &mut Scenario, rng: &mut SmallRng) {
        match self {
            Self::LeaderMissesIsrJoin | Self::EligibleReplicaWiped | Self::CoordinatorLosesIsr => {
                scenario.lag_max_ms = 1_000;
            }
            Self::PrepareNotCommitted
            | Self::MarkerNotCommitted
            | Self::ShareStateNotCommitted
            | Self::LeaderLosesSentRecords => {
                scenario.lag_max_ms = 3_000;
            }
            Self::OfflineInTransaction => scenario.topics[0].replicas = 1,
            Self::SlowVerification | Self::LongAbsence => {}
            // Followers that the leader cannot reach should stay in the ISR for a while.
            Self::DeposedLeaderReturns => {
                scenario.lag_max_ms = if rng.random_bool(0.7) { 10_000 } else { 3_000 }
            }
            Self::IsolatedLeaderCompacts => {
                scenario.lag_max_ms = 10_000;
                // With many keys, few records are replaced by later ones. So the checker notices
                // records that should not have been removed.
                scenario.keys = 200;
                scenario.topics.truncate(1);
                let topic = &mut scenario.topics[0];
                (topic.partitions, topic.cleanup, topic.segment_ms) =
                    (1, CleanupPolicy::Compaction, Some(400));
            }
        }
    }
}

impl Nemesis {
    /// Repeats a fault sequence until `end`.
    pub(super) async fn run_sequence(&self, sequence: FaultSequence, end: Instant) {
        while Instant::now() < end && self.wait_for_progress(end).await {
            sleep(self.random_duration(0, 500)).await;
            note!(self.cluster.env.trace, "fault sequence {sequence:?} begins");
            let completed = match sequence {
                FaultSequence::LeaderMissesIsrJoin => self.leader_misses_isr_join().await,
                FaultSequence::DeposedLeaderReturns => self.deposed_leader_returns().await,
                FaultSequence::IsolatedLeaderCompacts => self.isolated_leader_compacts().await,
                FaultSequence::EligibleReplicaWiped => self.eligible_replica_wiped().await,
                FaultSequence::LeaderLosesSentRecords => self.leader_loses_sent_records().await,
                FaultSequence::PrepareNotCommitted => self.prepare_not_committed().await,
                FaultSequence::MarkerNotCommitted => self.marker_not_committed().await,
                FaultSequence::OfflineInTransaction => self.offline_in_transaction().await,
                FaultSequence::CoordinatorLosesIsr => self.coordinator_loses_isr().await,
                FaultSequence::SlowVerification => self.slow_verification().await,
                FaultSequence::LongAbsence => self.long_absence(end).await,
                FaultSequence::ShareStateNotCommitted => self.share_state_not_committed().await,
            };
            note!(
                self.cluster.env.trace,
                "fault sequence {sequence:?} {}",
                if completed.is_some() {
                    "is complete"
                } else {
                    "is abandoned, because a step had no effect"
                }
            );
            self.cluster.env.net.heal();
        }
    }

    async fn leader_misses_isr_join(&self) -> Option<()> {
        let (id, partition) = self.fully_replicated_partition().await?;
        let leader = partition.leader?;
        let controller = self.controller()?;
        let followers = other_replicas(&partition, leader);
        if controller == leader {
            // The controller learns of all changes first. Try again with another leader.
            return self
                .transfer_leadership(id, self.random_node_of(&followers))
                .await;
        }
        // Mostly choose the replica that is elected next.
        let joining = if self.cluster.chance(70) {
            followers[0]
        } else {
            self.random_node_of(&followers)
        };
        self.cut_replication(leader, joining);
        self.wait_for_registration(id, self.lag_max() + REACTION_TIMEOUT, |now| {
            now.leader == Some(leader) && !now.isr.contains(&joining)
        })
        .await?;
        sleep(self.random_duration(0, 300)).await;
        let net = &self.cluster.env.net;
        let before_join = self.cluster.chance(30);
        if before_join {
            net.cut_port(controller.get(), leader.get(), METADATA_PORT);
        }
        net.heal_port(leader.get(), joining.get(), WAL_PORT);
        self.wait_for_registration(id, REACTION_TIMEOUT, |now| {
            now.leader == Some(leader) && now.isr.contains(&joining)
        })
        .await?;
        net.cut_port(controller.get(), leader.get(), METADATA_PORT);
        self.cut_replication(leader, joining);
        sleep(self.random_duration(100, 1_000)).await;
        self.kill_until_fenced(leader);
        for follower in followers.into_iter().filter(|node| *node != joining) {
            if self.cluster.chance(30) {
                self.kill_until_fenced(follower);
            }
        }
        sleep(self.random_duration(0, 3_000)).await;
        Some(())
    }

    async fn deposed_leader_returns(&self) -> Option<()> {
        let (id, leader) = self
            .depose_isolated_leader(self.random_duration(100, 2_500))
            .await?;
        sleep(self.random_duration(0, 1_000)).await;
        self.cluster.env.net.heal();
        let next_leader = self
            .wait_for_registration(id, 2 * REACTION_TIMEOUT, |now| now.isr.contains(&leader))
            .await?
            .leader?;
        sleep(self.random_duration(0, 500)).await;
        if self.cluster.chance(70) {
            self.transfer_leadership(id, leader).await?;
        } else {
            self.kill_until_fenced(next_leader);
        }
        sleep(self.random_duration(0, 2_000)).await;
        Some(())
    }

    async fn isolated_leader_compacts(&self) -> Option<()> {
        // Compaction includes only records below the last checkpoint, which is written every five
        // seconds.
        self.depose_isolated_leader(self.random_duration(5_500, 9_000))
            .await?;
        sleep(self.random_duration(0, 500)).await;
        Some(())
    }

    /// Disconnects a leader from its followers, and makes another replica the leader after
    /// `isolation`. Returns the partition and its previous leader.
    async fn depose_isolated_leader(
        &self,
        isolation: Duration,
    ) -> Option<(TopicPartition, NodeId)> {
        let (id, partition) = self.fully_replicated_partition().await?;
        let leader = partition.leader?;
        let followers = other_replicas(&partition, leader);
        for follower in &followers {
            self.cut_replication(leader, *follower);
        }
        sleep(isolation).await;
        match self.cluster.rng.below(4) {
            0 => self.kill_until_fenced(leader),
            1 => self.cluster.isolate(leader.get()),
            _ => {
                self.transfer_leadership(id, self.random_node_of(&followers))
                    .await?;
            }
        }
        self.wait_for_registration(id, 2 * REACTION_TIMEOUT, |now| {
            now.leader.is_some_and(|node| node != leader)
        })
        .await?;
        Some((id, leader))
    }

    async fn eligible_replica_wiped(&self) -> Option<()> {
        let (id, partition) = self.fully_replicated_partition().await?;
        let leader = partition.leader?;
        let mut followers = other_replicas(&partition, leader);
        let wiped = self.random_node_of(&followers);
        followers.retain(|node| *node != wiped);
        for follower in followers {
            self.cut_replication(leader, follower);
        }
        self.wait_for_registration(id, self.lag_max() + REACTION_TIMEOUT, |now| {
            now.leader == Some(leader) && now.isr.len() == 2
        })
        .await?;
        let machine = self.cluster.machines.get(wiped.get() as usize)?;
        let image = self.cluster.newest_image()?;
        let (was_voter, old_directory) = (
            image.voting_role(wiped)? == VotingRole::Voter,
            image.node(wiped)?.directory,
        );
        if !self.claim_wipe() {
            return None;
        }
        // The wiped replica must not get its records back from the leader.
        self.cut_replication(leader, wiped);
        machine.wipe();
        machine.restart_in(self.cluster.rng.below(500));
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        let has_recovered = || {
            let image = self.cluster.newest_image()?;
            let node = image.node(wiped)?;
            let is_voter = image.voting_role(wiped)? == VotingRole::Voter;
            Some(!node.fenced && node.directory != old_directory && is_voter == was_voter)
        };
        while has_recovered() != Some(true) && Instant::now() < deadline {
            sleep(CHECK_INTERVAL).await;
        }
        sleep(self.random_duration(0, 500)).await;
        self.kill_until_fenced(leader);
        sleep(self.random_duration(1_500, 3_000)).await;
        Some(())
    }

    async fn leader_loses_sent_records(&self) -> Option<()> {
        let cluster = &self.cluster;
        let (id, partition) = self.fully_replicated_partition().await?;
        let leader = partition.leader?;
        let machine = &cluster.machines[leader.get() as usize];
        let followers = other_replicas(&partition, leader);
        if cluster.chance(60) {
            // This follower lacks records, so the leader cannot hand the partition over.
            self.cut_replication(leader, self.random_node_of(&followers));
            sleep(self.random_duration(0, 200)).await;
        }
        machine.set_max_flush_us(200_000);
        let is_behind = self
            .wait_until_follower_is_ahead(id, leader, &followers)
            .await;
        machine.set_max_flush_us(cluster.env.scenario.max_flush_us);
        is_behind?;
        cluster
            .env
            .trace
            .count("followers ahead of their leader", 1);
        if cluster.chance(20) {
            machine.kill(cluster.chance(50));
            machine.restart_in(cluster.rng.below(300));
            return Some(());
        }
        if let Some(controller) = self.controller().filter(|it| *it != leader)
            && cluster.chance(30)
        {
            // The leader gets its next epoch late, or not at all.
            let net = &cluster.env.net;
            net.cut_port(leader.get(), controller.get(), METADATA_PORT);
        }
        for _ in 0..=cluster.rng.below(3) {
            machine.set_free_bytes(Some(0));
            sleep(self.random_duration(20, 250)).await;
            machine.set_free_bytes(None);
            sleep(self.random_duration(0, 400)).await;
        }
        if cluster.chance(30) {
            self.kill_until_fenced(leader);
        }
        sleep(self.random_duration(0, 500)).await;
        Some(())
    }

    /// Waits until a follower has flushed records that its leader has not.
    async fn wait_until_follower_is_ahead(
        &self,
        id: TopicPartition,
        leader: NodeId,
        followers: &[NodeId],
    ) -> Option<()> {
        let flushed_end = |node: NodeId| {
            let node = self.cluster.machines[node.get() as usize].serving_node()?;
            Some(node.partitions.get(&id)?.offsets().flushed_end)
        };
        let deadline = Instant::now() + REACTION_TIMEOUT;
        while Instant::now() < deadline {
            let leaders_end = Some(flushed_end(leader)?);
            if followers.iter().any(|it| flushed_end(*it) > leaders_end) {
                return Some(());
            }
            sleep(CHECK_INTERVAL).await;
        }
        None
    }

    pub(super) fn random_duration(&self, min_ms: u64, max_ms: u64) -> Duration {
        Duration::from_millis(min_ms + self.cluster.rng.below(max_ms - min_ms))
    }

    fn lag_max(&self) -> Duration {
        Duration::from_millis(self.cluster.env.scenario.lag_max_ms)
    }

    fn random_node_of(&self, nodes: &[NodeId]) -> NodeId {
        nodes[self.cluster.rng.below(nodes.len() as u64) as usize]
    }

    /// Cuts the replication between two nodes, but not their Raft connections.
    pub(super) fn cut_replication(&self, one: NodeId, other: NodeId) {
        let net = &self.cluster.env.net;
        net.cut_port(one.get(), other.get(), WAL_PORT);
        net.cut_port(other.get(), one.get(), WAL_PORT);
    }

    /// Kills a node for so long that the controller fences it.
    pub(super) fn kill_until_fenced(&self, node: NodeId) {
        let machine = &self.cluster.machines[node.get() as usize];
        machine.kill(self.cluster.chance(50));
        machine.restart_in(1_000 + self.cluster.rng.below(4_000));
    }

    /// The leader of the metadata plane, according to the node with the newest image.
    fn controller(&self) -> Option<NodeId> {
        self.cluster
            .serving_nodes()
            .iter()
            .max_by_key(|node| node.raft.image().index())?
            .raft
            .leader()
    }

    /// Waits for a partition that has a leader, and three replicas that are all in sync.
    async fn fully_replicated_partition(
        &self,
    ) -> Option<(TopicPartition, Arc<PartitionRegistration>)> {
        let deadline = Instant::now() + REACTION_TIMEOUT;
        loop {
            let partitions = self.cluster.partitions();
            let image = self.cluster.newest_image();
            let found: Vec<_> = partitions
                .iter()
                .filter_map(|(id, _)| Some((*id, image.as_ref()?.partition(id)?.clone())))
                .filter(|(_, partition)| partition.replicas.len() == 3 && partition.isr.len() == 3)
                .filter(|(_, partition)| partition.leader.is_some())
                .collect();
            if !found.is_empty() {
                return Some(found[self.cluster.rng.below(found.len() as u64) as usize].clone());
            }
            if Instant::now() > deadline {
                return None;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until the registration of a partition meets a condition, and returns it.
    pub(super) async fn wait_for_registration(
        &self,
        id: TopicPartition,
        timeout: Duration,
        condition: impl Fn(&PartitionRegistration) -> bool,
    ) -> Option<Arc<PartitionRegistration>> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            let image = self.cluster.newest_image();
            if let Some(partition) = image
                .as_ref()
                .and_then(|image| image.partition(&id))
                .filter(|now| condition(now))
            {
                return Some(partition.clone());
            }
            sleep(CHECK_INTERVAL).await;
        }
        None
    }

    /// Makes another replica the leader as an administrator does: it becomes the preferred leader,
    /// and is then elected.
    pub(super) async fn transfer_leadership(&self, id: TopicPartition, to: NodeId) -> Option<()> {
        let mut target = self
            .cluster
            .newest_image()?
            .partition(&id)?
            .replicas
            .clone();
        target.sort_by_key(|node| *node != to);
        let reorder = Move {
            partition: id,
            target: target.clone(),
            partition_epoch: None,
        };
        self.cluster
            .propose(Command::BeginReassignment(vec![reorder]))
            .await?;
        self.wait_for_registration(id, REACTION_TIMEOUT, |now| {
            now.reassignment.is_none() && now.replicas == target
        })
        .await?;
        self.cluster
            .propose(Command::ElectLeaders {
                kind: ElectionKind::Preferred,
                partitions: vec![id],
            })
            .await?;
        self.wait_for_registration(id, REACTION_TIMEOUT, |now| now.leader == Some(to))
            .await
            .map(drop)
    }
}

pub(super) fn other_replicas(partition: &PartitionRegistration, leader: NodeId) -> Vec<NodeId> {
    let replicas = partition.replicas.iter().copied();
    replicas.filter(|node| *node != leader).collect()
}
